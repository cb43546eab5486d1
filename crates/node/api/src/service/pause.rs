//! Pauses a running node for a client, for an operator's mark, or instead of a stop that has failed.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{Engine, OperatorAct};
use quorate_node_common::monitoring::notify::{Kind, Notice};
use quorate_node_common::shared::status::ApiError;
use quorate_node_common::shared::ticks;
use quorate_node_driver::record::pause_marks::Mark;
use quorate_protocol::wire::Paused;

use super::{Api, in_time};

/// How often the node looks for an operator's mark.
const LOOK_EVERY: Duration = Duration::from_secs(1);

const UNPUBLISHED: &str = "The node obeys the pause, also after a restart. But its disk is full, so the \
    other trustees still see its approvals until the operator has made room.";

const REASON_NOT_KEPT: &str = "The node is paused, but has not stored your reason, because it holds \
    too many pauses already. Tell your operator, who will not see your reason before resuming.";

impl Api {
    pub(super) async fn set_paused(&self, paused: Option<Paused>) -> Result<(), ApiError> {
        let acts = vec![OperatorAct::Pause(paused)];
        for verdict in in_time(self.node.mailbox.operate(&self.node.next_request, acts)).await?? {
            verdict?;
        }
        Ok(())
    }

    pub(super) async fn begin_pause(&self, paused: Paused) -> Result<(), ApiError> {
        let Paused { client, reason, .. } = paused.clone();
        // Manual: A client paused this trustee. The event gives the client and its reason.
        tracing::warn!(client, reason, "policy.paused");
        self.services.people.challenges.cancel_all();
        self.services.people.codes.stop_all();
        self.set_paused(Some(paused)).await?;
        let text = format!("{client} has paused {}. {reason}", self.node.node_id);
        self.services
            .oversight
            .notices
            .add(|| Notice::new(Kind::Paused, Default::default(), text));
        Ok(())
    }

    /// What the node cannot do for a pause now.
    pub(super) fn pause_warning(&self, wanted: &Paused, in_force: Option<&Paused>) -> String {
        let mut warnings = Vec::new();
        if in_force.is_some_and(|pauses| !pauses.includes(wanted)) {
            warnings.push(REASON_NOT_KEPT);
        }
        if !self.node.disks.has_room() {
            warnings.push(UNPUBLISHED);
        }
        warnings.join(" ")
    }

    /// Obeys an operator's mark. Clearing it tells the operator's command that the node has paused.
    pub(crate) async fn obey_marks(self: Arc<Self>) {
        let data_dir = &self.node.data_dir;
        loop {
            let pauses = Mark::Requested.pauses(data_dir, self.node.clock.wall_ms());
            let mut is_stored = !pauses.is_empty();
            for paused in pauses {
                is_stored &= self.begin_pause(paused).await.is_ok();
            }
            if is_stored {
                Mark::Requested.clear(data_dir);
            }
            tokio::time::sleep(ticks::until_next(LOOK_EVERY)).await;
        }
    }

    /// Pauses if a stop could not be stored, and adds that to its error. A payee or a person is
    /// stopped only by a write, so a pause is the one other way to obey.
    pub(super) async fn pause_unless_stored<T>(
        &self,
        stop: &str,
        stored: Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let mut error = match stored {
            Ok(stored) => return Ok(stored),
            Err(error) => error,
        };
        let reason = format!(
            "The node could not store {stop}, so it has paused this account instead. Repeat that \
             step before the operator resumes."
        );
        if let ApiError::NotPossible { why, .. }
        | ApiError::Unavailable { why, .. }
        | ApiError::Internal(why) = &mut error
        {
            *why = format!("{why}. {reason}");
        }
        let paused = Paused {
            client: Engine::THE_NODE.to_owned(),
            reason,
            since_ms: self.node.clock.wall_ms(),
            later: Vec::new(),
        };
        self.begin_pause(paused).await?;
        Err(error)
    }
}
