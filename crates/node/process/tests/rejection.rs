//! Tests that a whole cluster obeys the owners' rejection in their Safe, although its logs lag.

use quorate_crypto::EthereumKey;
use quorate_ethereum_rules::SafeRules as _;
use quorate_protocol::wire::{BallotState, ChainOutcome, SubmitRequest, WaitFor};
use quorate_testkit::servers::Anvil;

use crate::common::paying::{self, ETHER, payee, payment};
use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs anvil"]
async fn a_rejected_payment_gets_no_new_nonce_while_the_logs_lag() {
    let anvil = paying::chain();
    let mut cluster = Cluster::paying(3, 2);
    let endpoint = paying::open(&mut cluster, &anvil);
    let mut nodes = Vec::new();
    for at in 0..3 {
        nodes.push(cluster.start_with(at, |parts| parts.submits = false).await);
    }
    for node in &nodes {
        connected(node, 2).await;
    }
    let vote = SubmitRequest {
        wait: WaitFor::Unspecified.into(),
        ..payment("rent", payee("rent"), 5 * ETHER)
    };
    submit_at(&cluster, 0..3, vote).await;
    ballot_in(&nodes[0], "rent", &[BallotState::Submitted]).await;

    endpoint.set(|behaviour| behaviour.hides_logs = true);
    let safe = cluster.rules.safe().unwrap();
    let rejection = safe.cancellation(0);
    let mut owners = [0, 1].map(|at| cluster.chain_key(at));
    owners.sort_by_key(EthereumKey::address);
    let signatures = owners.map(|owner| owner.sign(&safe.message(&rejection)));
    let call = safe.execution(&rejection, &signatures.concat());
    anvil
        .send(&Anvil::wallet(9), safe.account, 0, &call)
        .unwrap();
    for node in &nodes {
        let named =
            node.until_found(|ready| format!("{ready:?}").contains("they lag or are incomplete"));
        soon("the warning about the logs", named).await.unwrap();
    }

    endpoint.set(|behaviour| behaviour.hides_logs = false);
    let ballot = ballot_in(&nodes[0], "rent", &[BallotState::Failed]).await;
    let submission = ballot.submission.unwrap();
    assert_eq!(submission.outcome(), ChainOutcome::Cancelled);
    assert_eq!(submission.reservation.unwrap().nonce, 0);
}
