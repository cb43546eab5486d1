//! The check of `quorate doctor` that names recent payments which have failed and were not repeated.

use std::collections::BTreeSet;

use quorate_invoice::Status;
use quorate_protocol::TxId;
use quorate_wire::v1::{BallotState, ListRequest};

use super::Findings;
use crate::client::{Client, current};
use crate::failure::Outcome;
use crate::output::{clock, clock_ms};
use crate::remote::Target;
use crate::repeats::{Failed, with_markers};

/// A failure is named for a week, because a payment may have been cancelled on purpose.
const RECENT_MS: u64 = 7 * 86_400_000;

/// How many of the latest failed ballots are looked at.
const MOST: u32 = 100;

pub(super) async fn examine(target: &Target, findings: &mut Findings) {
    if let Err(failure) = failed(target, findings).await {
        let found = format!("the failed payments could not be checked: {failure}");
        findings.warn(
            "payments",
            (&target.name, found),
            "run `quorate list --state failed`",
        );
    }
}

async fn replacement_has_ended(client: &Client, failed: &TxId) -> Outcome<bool> {
    let Ok(next) = TxId::new(&quorate_engine::replacements::successor(failed)) else {
        return Ok(false);
    };
    let payments = match client.get_payment(next.as_str()).await {
        Err(failure) if failure.reason() == Some("UNKNOWN_TRANSACTION") => return Ok(false),
        answer => answer?.payments,
    };
    Ok(payments
        .iter()
        .any(|payment| matches!(Status::of(payment), Status::Confirmed | Status::Failed)))
}

async fn failed(target: &Target, findings: &mut Findings) -> Outcome {
    let client = Client::connect(target)?;
    let rules = with_markers(&client).await?;
    let has_replacements = current(&client.rules().await?)?
        .settlement()
        .attempts()
        .is_some();
    let request = ListRequest {
        states: vec![BallotState::Failed.into()],
        page_size: MOST,
        ..ListRequest::default()
    };
    let mut named = BTreeSet::new();
    for ballot in client.list(request).await?.ballots {
        let is_recent = clock_ms().saturating_sub(ballot.since_ms) < RECENT_MS;
        let tx_id = TxId::new(&ballot.tx_id)
            .ok()
            .filter(|it| is_recent && !it.is_rules());
        let Some(tx_id) = tx_id.map(|it| it.user_id()) else {
            continue;
        };
        let sequel = if rules.is_none() && ballot.continued_as.is_empty() {
            // A replacement that has failed too is named by itself.
            if has_replacements && replacement_has_ended(&client, &tx_id).await? {
                continue;
            }
            None
        } else if let Some(rules) = &rules
            && let Some(failed) = Failed::find(&client, rules, &tx_id).await?
            && named.insert(failed.first.clone())
        {
            failed.sequel(&client).await?
        } else {
            continue;
        };
        let advice = match sequel {
            Some(sequel) if sequel.status == Status::Confirmed => continue,
            Some(sequel) => sequel.advice,
            // An older node gives no advice.
            None if ballot.advice.is_empty() => "follow docs/pay/repeat.md".to_owned(),
            None => ballot.advice,
        };
        let found = format!("FAILED at {}: {}", clock(ballot.since_ms), ballot.reason);
        let advice = format!(
            "{}. If it is no longer owed, do nothing, because this warning ends after a week",
            advice.trim_end_matches('.')
        );
        findings.warn("payments", (tx_id, found), &advice);
    }
    Ok(())
}
