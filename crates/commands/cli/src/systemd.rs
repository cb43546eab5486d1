//! Tells systemd how the node or the gateway is. Without `NOTIFY_SOCKET` nothing is sent.

use quorate_node::{NodeHandle, Readiness};
use sd_notify::NotifyState;

fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        // Manual: The node could not write to the socket in `NOTIFY_SOCKET`, so systemd does not
        // learn that it has started or is ready.
        tracing::warn!(%error, "systemd.not_notified");
    }
}

fn status(readiness: &Readiness) -> String {
    let causes: Vec<_> = readiness
        .causes()
        .map(|finding| finding.condition.word())
        .collect();
    match (readiness.is_ready(), causes.is_empty()) {
        (true, _) => "ready".into(),
        (false, true) => "starting".into(),
        (false, false) => format!("not ready: {}", causes.join(", ")),
    }
}

/// Reports that the start is complete, and then keeps the text of `systemctl status` current. The
/// future never completes.
///
/// The start is complete when the node listens. If it waited for `/ready`, systemd would restart a
/// node that waits for its peers or is in quarantine, and a restart begins the quarantine again.
pub(crate) async fn report(node: &NodeHandle) {
    let mut told = status(&node.readiness());
    tell(&[NotifyState::Ready, NotifyState::Status(&told)]);
    while let Some(readiness) = node.until_found(|it| status(it) != told).await {
        told = status(&readiness);
        tell(&[NotifyState::Status(&told)]);
    }
    std::future::pending().await
}

/// Reports that the gateway listens.
pub(crate) fn serving() {
    tell(&[NotifyState::Ready, NotifyState::Status("ready")]);
}

/// Reports that the node has begun to shut down.
pub(crate) fn stopping() {
    tell(&[NotifyState::Stopping, NotifyState::Status("draining")]);
}
