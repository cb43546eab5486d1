//! Gets a vote for a change of the rules past the trustee's own policy, in the same way for every
//! command: with the TLS certificate that the policy accepts, or else with `--allow`.

use std::path::{Path, PathBuf};

use quorate_console::configs;
use quorate_node::policy::permit;
use quorate_protocol::{RulesDigest, TxId, Value};
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{
    Abstention, BallotState, ExplainPolicyRequest, GetPolicyRequest, PolicyMode, RequestItem,
    Standing, SubmitRequest,
};

use crate::client::Client;
use crate::commands::chain::configured;
use crate::commands::policy::install::{check_node, install};
use crate::failure::{Exit, Failure, Outcome};
use crate::operator::as_operator;
use crate::output::{Out, clock_ms};
use crate::remote::Target;
use crate::waiting::until_some;

/// What to do when the policy refuses a change.
pub(super) const ALLOW: &str = "to allow exactly this change, repeat the command with --allow on \
    the node's machine, as a user who may replace its policy. To decline it, use --abstain";

/// A trustee's node, called with the certificate that votes for one change.
pub(super) struct Voter {
    pub(super) target: Target,
    /// Why the policy would refuse the vote.
    pub(super) refusal: Option<String>,
    tx_id: TxId,
    digest: RulesDigest,
}

/// The file that allows a change. It is removed when this is dropped.
pub(super) struct Permit(PathBuf);

impl Drop for Permit {
    fn drop(&mut self) {
        // A permit that stays behind ends by itself.
        let _ = std::fs::remove_file(&self.0);
    }
}

async fn refusal(target: &Target, tx_id: &TxId, digest: RulesDigest) -> Outcome<Option<String>> {
    let item = Some(RequestItem {
        tx_id: tx_id.to_string(),
        what: Some(What::Value((&Value::Data(digest.0.into())).into())),
        memo: String::new(),
    });
    let request = ExplainPolicyRequest {
        item,
        client: String::new(),
    };
    let ruling = Client::connect(target)?
        .explain_policy(request)
        .await?
        .direct_vote;
    Ok(ruling
        .filter(|it| it.enforced && it.result == "refuse")
        .map(|it| it.message))
}

impl Voter {
    /// Votes as the context's operator, unless only its client may. If the node cannot say what its
    /// policy would do, the vote itself reports the cause.
    pub(super) async fn new(target: &Target, tx_id: TxId, digest: RulesDigest) -> Self {
        let mut voter = Self {
            target: target.clone(),
            refusal: None,
            tx_id,
            digest,
        };
        for target in as_operator(target.clone())
            .into_iter()
            .chain([target.clone()])
        {
            match refusal(&target, &voter.tx_id, digest).await {
                Ok(None) => {
                    return Self {
                        target,
                        refusal: None,
                        ..voter
                    };
                }
                Ok(why) if voter.refusal.is_none() => (voter.target, voter.refusal) = (target, why),
                _ => {}
            }
        }
        voter
    }

    /// Fails if the policy would refuse the vote. Returns the file of the permit, if the vote needs one.
    pub(super) async fn check(
        &self,
        allow: bool,
        config: Option<&Path>,
    ) -> Outcome<Option<PathBuf>> {
        let client = Client::connect(&self.target)?;
        // The oldest nodes have no policy.
        let state = client
            .get_policy(GetPolicyRequest {})
            .await
            .unwrap_or_default();
        let refused = |reason, why: String| Failure::named(reason, why).ending(Exit::Failed);
        if state.mode() == PolicyMode::Unusable || !state.error.is_empty() && self.refusal.is_some()
        {
            let why = format!("the policy must be fixed first: {}", state.error);
            return Err(refused("POLICY_UNUSABLE", why));
        }
        let Some(why) = &self.refusal else {
            return Ok(None);
        };
        if !allow {
            let why = format!("nothing was proposed or signed, because {why}");
            return Err(refused("POLICY_REFUSED", why).hint(ALLOW));
        }
        let path = config
            .map(Path::to_owned)
            .or_else(|| configs::of_context(&self.target.context));
        let (config, rules) = configured(&path.ok_or_else(|| {
            Failure::usage("--allow needs the node's configuration, and none was found")
                .hint("run the command on the node's machine, with --config FILE")
        })?)?;
        check_node(&client, &config, &rules).await?;
        let path = permit::path(&config.node.policy.path);
        // An empty permit allows nothing, and shows that this user can write one.
        install(&path, b"")?;
        drop(Permit(path.clone()));
        Ok(Some(path))
    }

    /// Whether the voting has ended without this trustee's vote. A node whose policy refuses the
    /// change then abstains by itself.
    pub(super) async fn is_too_late(&self) -> Outcome<bool> {
        let client = Client::connect(&self.target)?;
        let own = client.rules().await?.node_id;
        // A proposal has no ballot before its first vote.
        let ballot = client.status(self.tx_id.as_str()).await.unwrap_or_default();
        let choices = ballot.trustees.iter().filter(|it| it.node_id == own);
        let has_voted = choices
            .flat_map(|it| &it.choice)
            .any(|it| Value::try_from(it).is_ok());
        Ok(!has_voted
            && !matches!(
                ballot.state(),
                BallotState::Unspecified | BallotState::Collecting
            ))
    }

    /// Writes the permit that [`Self::check`] has asked for, and waits until the node has read it.
    pub(super) async fn allow(&self, path: Option<PathBuf>, out: Out) -> Outcome<Option<Permit>> {
        let Some(path) = path else { return Ok(None) };
        let Self {
            target,
            tx_id,
            digest,
            ..
        } = self;
        install(&path, permit::text(tx_id, *digest, clock_ms()).as_bytes())?;
        let (what, permit) = (
            format!("the node to accept {}", path.display()),
            Permit(path),
        );
        let is_read = async || {
            Ok(refusal(target, tx_id, *digest)
                .await?
                .is_none()
                .then_some(()))
        };
        until_some(&what, target.timeout, is_read).await?;
        out.line(format!(
            "  allowed  only this digest in {tx_id}. Your policy is unchanged"
        ));
        Ok(Some(permit))
    }
}

/// Answers a ballot that is already decided, if this trustee would otherwise count as silent. Without
/// a digest it abstains, which needs neither a review nor the policy.
pub(super) async fn answer_late(
    client: &Client,
    own: &str,
    tx_id: &str,
    digest: Option<RulesDigest>,
    out: Out,
) {
    let all = client.status(tx_id).await.unwrap_or_default().trustees;
    if !all
        .iter()
        .any(|it| it.node_id == own && it.standing() == Standing::Missing)
    {
        return;
    }
    if let Err(why) = client.submit(request(tx_id, digest)).await {
        out.note(format!(
            "warning: {tx_id} was decided without you, and your late answer was not recorded: {why}"
        ));
    }
}

/// A vote for a digest, or an abstention.
pub(super) fn request(tx_id: &str, digest: Option<RulesDigest>) -> SubmitRequest {
    let abstention = Vote::Abstention(Abstention {});
    SubmitRequest {
        tx_id: tx_id.to_owned(),
        vote: Some(digest.map_or(abstention, |it| Vote::Data(it.0.to_vec()))),
        ..SubmitRequest::default()
    }
}
