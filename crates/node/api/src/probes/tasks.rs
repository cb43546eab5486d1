//! Reports the background tasks that have failed, in `/ready`, in a metric and as an alert.

use std::time::Duration;

use quorate_node_common::monitoring::alerts::{Found, Name};
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::monitoring::metrics::Meter;
use quorate_tasks::Supervisor;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The name of the task that makes these reports.
pub(crate) const HEALTH_CHECKS: &str = "health checks";

/// How long a failure is reported. That is longer than any pause before a restart, so a task that
/// keeps failing is reported without a gap.
const REPORTED_FOR: Duration = Duration::from_secs(15 * 60);

/// Adds a warning for each task that has failed lately, and returns their alerts.
///
/// The node stays ready, because a load balancer would otherwise keep declines away from it.
pub(super) fn report(
    supervisor: &Supervisor,
    meter: &Meter,
    readiness: &mut Readiness,
) -> Vec<Found> {
    let mut alerts = Vec::new();
    for failure in supervisor.failures() {
        let is_recent = failure.at.elapsed() < REPORTED_FOR;
        meter
            .task_failed
            .of([failure.task])
            .set(f64::from(is_recent));
        if is_recent {
            let detail = failure.to_string();
            readiness
                .warnings
                .push((Name::TaskFailed.word(), detail.clone()));
            alerts.push(Found {
                name: Name::TaskFailed,
                about: vec![("task", failure.task.to_owned())],
                detail,
                after: Duration::ZERO,
            });
        }
    }
    alerts
}

/// Lets the health checks report their own failure, which they could otherwise do only after a
/// restart that succeeds.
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
        let warning = (Name::TaskFailed.word(), detail);
        self.readiness.send_modify(|readiness| {
            if !readiness.warnings.contains(&warning) {
                readiness.warnings.push(warning);
            }
        });
    }
}
