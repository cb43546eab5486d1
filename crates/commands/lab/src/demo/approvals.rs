//! The demo scenario in which people approve a request instead of voting.

use quorate_wire::v1::{BallotState, Payment, RequestAct};

use super::check::Report;
use super::honest::tx;
use super::theatre::{Records, Theatre};
use crate::failure::{Failure, Outcome};
use crate::local::{Cluster, Mode};
use crate::requests::{Requester, number_item};
use crate::waiting::{PATIENCE, is_banned, is_final, until_ballot};

/// Scenario 8.
pub(super) async fn declined_and_paid(report: &mut Report, theatre: &Theatre) -> Outcome {
    let cluster = Cluster::start(&theatre.plan("request"), Mode::Inside).await?;
    let shown = declined_and_paid_on(report, &cluster).await;
    cluster.stop().await;
    shown
}

async fn declined_and_paid_on(report: &mut Report, cluster: &Cluster) -> Outcome {
    const ID: &str = "demo-8";
    const REASON: &str = "I have not seen this invoice";
    let (node_ids, trustees) = (cluster.node_ids(), Requester::all(cluster)?);
    let [first, second, third, fourth, decliner] = &trustees[..] else {
        return Err(Failure::failed("the scenario needs five trustees"));
    };
    let item = number_item(ID, 1250, "March hosting");
    report.restart_clock();
    first.create(vec![item.clone()]).await?;
    decliner.answer(ID, RequestAct::Decline, REASON).await?;
    for trustee in [first, second, third] {
        trustee.answer(ID, RequestAct::Approve, "").await?;
    }
    let has_three = |payment: &Payment| payment.approved_by.len() == 3;
    let waiting = first.until(ID, "three approvals", has_three).await?;
    let declines = waiting.request.unwrap_or_default().declines;
    let reason = declines.first().map_or("none", |it| it.reason.as_str());
    report.equal("the others see the reason for the decline", reason, REASON);
    report.claim(
        "three approvals open no ballot",
        waiting.ballot_id.is_empty(),
        waiting.status,
    );

    fourth.answer(ID, RequestAct::Approve, "").await?;
    let client = cluster.client(&node_ids[0])?;
    let ended = until_ballot(&client, ID, "the payment to end", PATIENCE, is_final).await?;
    report.ended(&ended);
    report.state(&ended, BallotState::Confirmed);
    let is_blamed = is_banned(&ended, node_ids[4].as_str()) || !ended.violations.is_empty();
    report.claim(
        format!("{} is not blamed for declining", node_ids[4]),
        !is_blamed,
        format!("{} violations", ended.violations.len()),
    );
    let again = first.create(vec![item]).await?;
    report.equal("new requests when it is requested again", again.created, 0);
    let entries = Records::open(cluster)?.entries(&tx(ID)?).await?;
    report.equal("ledger entries", entries, 1);
    Ok(())
}
