//! Finds the nodes whose answers may be out of date, for example because they are cut off.

use std::time::Duration;

use futures_util::future::{join, join_all};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use crate::client::channel;
use crate::failure::Outcome;
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};

/// How long a silent node may delay a command's end for the sake of a warning.
const PATIENCE: Duration = Duration::from_secs(5);

/// Every role may ask this. A node takes votes only while it follows the replicated log.
pub(crate) async fn takes_votes(target: &Target, limit: Duration) -> Option<bool> {
    let mut health = HealthClient::new(channel(&target.context).ok()?);
    let service = "quorate.v1.VoteService".to_owned();
    let call = health.check(HealthCheckRequest { service });
    let answer = quorate_net::timeout_besides_lookups(limit, |_| true, call);
    Some(answer.await.ok()?.ok()?.get_ref().status() == ServingStatus::Serving)
}

/// Names the nodes that say that they take no votes. The command itself reports any failure.
pub(crate) async fn doubtful_nodes(remote: &RemoteArgs) -> Vec<String> {
    let trustees = remote.named().unwrap_or_default();
    let targets = remote.on_every_account(trustees).unwrap_or_default();
    let checks = targets.into_iter().map(|target| async move {
        let answer = takes_votes(&target, target.timeout.min(PATIENCE)).await;
        (answer == Some(false)).then_some(target.name)
    });
    join_all(checks).await.into_iter().flatten().collect()
}

/// Runs a command that shows payments, and then warns of each node that may be out of date. It also
/// warns after a failure, because such a node may not know an id that the others have paid.
pub(crate) async fn with_warnings(
    remote: &RemoteArgs,
    out: Out,
    command: impl Future<Output = Outcome>,
) -> Outcome {
    let (outcome, doubtful) = join(command, doubtful_nodes(remote)).await;
    for name in doubtful {
        out.note(format!(
            "warning: {name}: the node takes no votes now, so it may be out of date. The other \
             trustees may have made payments that it does not show as paid, so ask them"
        ));
    }
    outcome
}
