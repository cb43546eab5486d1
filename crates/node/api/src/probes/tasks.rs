//! Reports the background tasks that have failed, in `/ready`, in a metric and as an alert.

use std::time::{Duration, Instant};

use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::alerts::{Found, Lasting, Name};
use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::shared::ticks;
use quorate_tasks::{Failure, Supervisor};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The name of the task that keeps `/ready` up to date.
pub(crate) const HEALTH_CHECKS: &str = "health checks";

const EVERY: Duration = Duration::from_secs(1);

/// How long a failure is reported. That is longer than any pause before a restart, so a task that
/// keeps failing is reported without a gap.
const REPORTED_FOR: Duration = Duration::from_secs(15 * 60);

fn is_recent(failure: &Failure) -> bool {
    failure.at.elapsed() < REPORTED_FOR
}

/// A warning for each task that has failed lately.
///
/// The node stays ready, because a load balancer would otherwise keep declines away from it.
pub(super) fn findings(supervisor: &Supervisor) -> impl Iterator<Item = Finding> {
    let recent = supervisor.failures().into_iter().filter(is_recent);
    recent.map(|failure| Finding::new(Condition::TaskFailed, failure.to_string()))
}

/// Keeps the metric and the alerts up to date. This is no part of the health checks, so that each of
/// the two reports a failure of the other.
pub(crate) async fn keep_alerting(node: NodeContext) {
    let mut lasting = Lasting::new(node.alerts);
    loop {
        let mut alerts = Vec::new();
        for failure in node.supervisor.failures() {
            let gauge = node.meter.task_failed.of([failure.task]);
            gauge.set(f64::from(is_recent(&failure)));
            if is_recent(&failure) {
                alerts.push(Found {
                    name: Name::TaskFailed,
                    about: vec![("task", failure.task.to_owned())],
                    detail: failure.to_string(),
                    after: Duration::ZERO,
                });
            }
        }
        lasting.now(Instant::now(), alerts);
        tokio::time::sleep(ticks::until_next(EVERY)).await;
    }
}

/// Lets the health checks report their own failure in `/ready`, which they could otherwise do only
/// after a restart that succeeds.
pub(super) struct WarnsWhenDropped {
    pub(super) readiness: watch::Sender<Readiness>,
    pub(super) stopping: CancellationToken,
}

impl Drop for WarnsWhenDropped {
    fn drop(&mut self) {
        if self.stopping.is_cancelled() {
            return;
        }
        let detail = format!(
            "the task \"{HEALTH_CHECKS}\" has failed, so this answer is out of date until it runs again"
        );
        let warning = Finding::new(Condition::TaskFailed, detail);
        self.readiness.send_modify(|readiness| {
            if !readiness.findings.contains(&warning) {
                readiness.findings.push(warning);
            }
        });
    }
}
