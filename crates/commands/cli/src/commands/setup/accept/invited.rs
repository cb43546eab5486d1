//! Compares the rules in a cluster file with the invitation that the trustee has agreed to.

use std::sync::Arc;

use quorate_chains::genesis::make_genesis;
use quorate_protocol::Rules;
use quorate_protocol::rules::Member;

use crate::setup_files::Invitation;

/// Checks that these are the rules that the trustee was invited to.
pub(super) fn check_rules(
    rules: &Arc<Rules>,
    invitation: &Invitation,
    own: &Member,
) -> Result<(), String> {
    if rules.member(&own.node_id) != Some(own) {
        let advice = match invitation.terms {
            Some(_) => "",
            None => {
                ". If your keys are new, the file may be outdated. Ask the founder for a new file \
                 once the trustees have voted for your keys"
            }
        };
        return Err(format!(
            "its rules do not have your keys for {}{advice}",
            own.node_id
        ));
    }
    let genesis = rules.first();
    let is_as_invited = match &invitation.terms {
        None => {
            invitation.cluster_id == Some(rules.cluster_id().to_string())
                && invitation.is_on(rules.chain())
        }
        Some(terms) => {
            let params = terms.params(invitation);
            let expected = make_genesis(&params, genesis.records().into_values().collect());
            let names = genesis.members().map(|it| it.node_id.as_str());
            names.eq(&invitation.trustees) && expected.is_ok_and(|it| it == genesis.document())
        }
    };
    match is_as_invited {
        true => Ok(()),
        false => Err(
            "its trustees, threshold, chain, timeouts or first protocol differ from your \
             invitation. If the founder has sent a new invitation, read it and repeat \
             `setup join` with it"
                .into(),
        ),
    }
}
