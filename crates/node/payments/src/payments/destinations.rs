//! Verifies the account of proposed rules at this node's own endpoints, and tells the engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_chain::StartChecks;
use quorate_engine::{Destination, Engine, Event, Verification};
use quorate_node_common::shared::mailbox::{EngineStatus, Gone};
use quorate_protocol::TxId;
use quorate_protocol::wire::BallotState;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::{Assessor, answer_within};

/// How long the endpoints may take for one check.
const ANSWER: Duration = Duration::from_secs(15);

/// The bounds of the pause between two checks, which grows with their age. A proposal without a
/// ballot can stay for ever, and must not use up an endpoint's quota.
const SOONEST: Duration = Duration::from_secs(2);
const LATEST: Duration = Duration::from_secs(20);
const LATEST_WITHOUT_BALLOT: Duration = Duration::from_secs(3_600);

const EVERY: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct Destinations {
    pub(crate) assessor: Arc<Assessor>,
    pub(crate) starts: StartChecks,
}

impl Destinations {
    async fn verify(&self, it: &Destination) -> Verification {
        if self.assessor.skips_destinations {
            return Verification::Right(None);
        }
        let check = self.starts.check_destination(&it.rules);
        match answer_within(ANSWER, check).await {
            Ok(found) => found
                .is
                .map_or_else(Verification::Wrong, |_| Verification::Right(None)),
            Err(why) => Verification::Unknown(why),
        }
    }

    /// Checks the destination of a ballot now, because a client is about to vote for it.
    pub async fn before_vote(&self, tx_id: TxId) -> Result<(), Gone> {
        let look = move |engine: &Engine, _| {
            (
                engine.destination(&tx_id),
                engine.verification(&tx_id).cloned(),
            )
        };
        let (wanted, before) = self.assessor.mailbox.look(look).await?;
        if let Some(it) = wanted.filter(|it| it.state != BallotState::Submitted) {
            let found = match (self.verify(&it).await, before) {
                (Verification::Right(_), Some(warned @ Verification::Right(_))) => warned,
                (found, _) => found,
            };
            self.assessor
                .mailbox
                .event(Event::Destination(it, found))
                .await?;
        }
        Ok(())
    }

    async fn check(&self, it: Destination) -> Result<(), Gone> {
        let mut found = self.verify(&it).await;
        if found.problem().is_none()
            && it.state != BallotState::Submitted
            && it.rules.handover().is_some()
        {
            let check = self.starts.check_start(&it.rules);
            let failure = match timeout(ANSWER, check).await {
                Ok(Ok(start)) => start.is.err(),
                _ => Some("this node could not check whether the handover would succeed".into()),
            };
            found = Verification::Right(failure);
        }
        self.assessor
            .mailbox
            .event(Event::Destination(it, found))
            .await
    }

    /// Checks each proposal until it is verified, and a handover for as long as it waits.
    pub(crate) async fn run(
        self,
        mut engine_status: watch::Receiver<EngineStatus>,
    ) -> Result<(), Gone> {
        let mut times = BTreeMap::new();
        let look = |engine: &Engine, _| {
            let all = engine.destinations().into_iter();
            Vec::from_iter(all.map(|it| (engine.verification(&it.tx_id).cloned(), it)))
        };
        loop {
            engine_status
                .wait_for(|it| it.in_service)
                .await
                .map_err(|_| Gone)?;
            let (all, now) = (self.assessor.mailbox.look(look).await?, Instant::now());
            let mut voted = all
                .iter()
                .filter(|(_, it)| it.state != BallotState::Unspecified);
            self.assessor
                .reports
                .unverified(voted.find_map(|(found, it)| {
                    Some(format!("{}: {}", it.tx_id, found.as_ref()?.problem()?))
                }));
            let (mut before, mut due) = (std::mem::take(&mut times), Vec::new());
            for (found, it) in all {
                let key = (it.tx_id.clone(), it.state);
                let (since, mut next) = before.remove(&key).unwrap_or((now, now));
                let is_right = found == Some(Verification::Right(None));
                if next <= now && (!is_right || it.state == BallotState::Submitted) {
                    let latest = match it.state {
                        BallotState::Unspecified => LATEST_WITHOUT_BALLOT,
                        _ => LATEST,
                    };
                    next = now + (since.elapsed() / 4).clamp(SOONEST, latest);
                    due.push(self.check(it));
                }
                times.insert(key, (since, next));
            }
            join_all(due).await;
            sleep(EVERY).await;
            if times.is_empty() {
                engine_status.changed().await.map_err(|_| Gone)?;
            }
        }
    }
}
