//! Follows each deposit until its payment is decided.
//!
//! The trustee whose watcher was first owns the request, and can cancel it or let it expire early. The
//! cursor has passed the deposit by then, so the journal remembers what is still owed.

use quorate_engine::Engine;
use quorate_node_driver::record::journal::Duty;
use quorate_protocol::request::{MAX_LIFETIME_MS, RequestError};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::{self, RequestState};
use quorate_protocol::{TxId, Value, command};

use super::requests::{CHECKS, block_in, was_decided};
use super::{Failure, Running, Source};
use crate::payments::facts::Viewer;
use crate::policy::program::Waiting;

const DAY_MS: u64 = 86_400_000;

enum Progress {
    Open,
    Decided,
    /// The trustees have ended its id on purpose, so it needs no report.
    GivenUp,
    UsedOtherwise,
    Ended,
}

fn progress(engine: &Engine, (tx_id, duty): &(TxId, Duty)) -> Progress {
    let state = engine.state();
    match Value::try_from(&duty.value) {
        Ok(value) if was_decided(engine, tx_id, &value) => Progress::Decided,
        _ if state.is_given_up_for_good(tx_id) => Progress::GivenUp,
        _ if state.is_used(tx_id) => Progress::UsedOtherwise,
        Ok(value)
            if state
                .requested(tx_id)
                .is_some_and(|it| it.of_value(&value).is_some()) =>
        {
            Progress::Open
        }
        _ => Progress::Ended,
    }
}

fn duty(watcher: &str, value: &Value, memo: &str) -> Option<Duty> {
    Some(Duty {
        watcher: watcher.to_owned(),
        value: value.into(),
        block: block_in(memo),
    })
}

/// Why a request has ended for good, unless another trustee has ended it early.
fn final_reason(own: &str, ended: &wire::Request) -> Option<&'static str> {
    let is_cancelled = ended.state() == RequestState::Cancelled;
    if is_cancelled && ended.requested_by == own {
        Some(
            "this trustee has cancelled its request. Other trustees' watchers may request it again",
        )
    } else if ended.declines.iter().any(|it| it.node_id == own) {
        Some("this trustee has declined it, and its request has ended")
    } else {
        let has_lasted =
            ended.expires_ms.saturating_sub(ended.opened_ms) > MAX_LIFETIME_MS - DAY_MS;
        (has_lasted && !is_cancelled).then_some("its request has expired after 90 days")
    }
}

impl Running {
    async fn keep(&self, all: Vec<(TxId, Option<Duty>)>) -> Result<(), Failure> {
        if !all.is_empty() {
            self.context
                .assessor
                .journal
                .run(move |it| it.set_duties(&all))
                .await?;
            self.memory.lock().pursued = None;
        }
        Ok(())
    }

    fn viewer(&self) -> Viewer<'_> {
        Viewer::lenient(&self.context.assessor).0
    }

    /// Stores that these requests are for confirmed deposits.
    pub(super) async fn owe(&self, wanted: &[RequestBody]) -> Result<(), Failure> {
        let (name, wanted) = (self.name.clone(), wanted.to_vec());
        let undecided = self.context.node.mailbox.look(move |engine, _| {
            let all = wanted.into_iter().filter(|it| {
                matches!(
                    engine.state().takes_request(engine.node_id(), it),
                    Ok(_) | Err(RequestError::Cancelled(_) | RequestError::TooMany)
                )
            });
            all.map(|it| (it.tx_id, duty(&name, &it.value, &it.memo)))
                .collect()
        });
        self.keep(undecided.await?).await
    }

    /// Reports the verified deposits that wait because of a loss of the journal, and returns the
    /// requests that must still be verified before an operator can let them continue.
    pub(super) async fn unverified_after_loss(&self) -> Result<Vec<Waiting>, Failure> {
        let context = &self.context;
        let prefix = self.ids.prefix.clone();
        let held = context.node.mailbox.look(move |engine, _| {
            let own = engine.held_after_loss().filter(|(tx_id, request)| {
                tx_id.as_str().starts_with(&prefix) && engine.known_stop(tx_id, request).is_none()
            });
            Vec::from_iter(own.map(|(tx_id, request)| (tx_id.clone(), request.clone())))
        });
        let mut unverified = held.await?;
        let held_count = unverified.len();
        if held_count > 0 {
            let duties = context
                .assessor
                .journal
                .run(|journal| journal.duties())
                .await?;
            unverified.retain(|(tx_id, request)| {
                let value = wire::Choice::from(&request.value);
                duties.get(tx_id).is_none_or(|duty| duty.value != value)
            });
        }
        let mut warning = None;
        if unverified.len() < held_count {
            let advice = context.node.mailbox.look(|engine, _| {
                format!(
                    "deposits from before this node was restored or replaced wait until an operator runs {}",
                    command!(on engine.account_name(), "quorate policy continue")
                )
            });
            warning = Some(advice.await?);
        }
        context.oversight.hold_deposits(&self.name, warning);
        Ok(unverified)
    }

    /// Raises an alert for each request that repeats an ended one. A trustee could otherwise restart
    /// a delay for ever, by cancelling its request and making it again at once.
    pub(super) async fn report_repeated(&self, waiting: &[Waiting]) -> Result<(), Failure> {
        let mut viewer = self.viewer();
        viewer.catch_up().await.map_err(tonic::Status::from)?;
        for (tx_id, request) in waiting {
            if let Some(ended) = viewer
                .closed(tx_id)
                .iter()
                .find(|it| it.digest == request.digest)
            {
                self.context.oversight.pursued(&self.name, ended);
            }
        }
        Ok(())
    }

    pub(super) async fn pursue(&self, source: &Source) -> Result<(), Failure> {
        let revision = self.context.node.engine_status.borrow().revision;
        if self.memory.lock().pursued.replace(revision) == Some(revision) {
            return Ok(());
        }
        let (ended, mut result) = (self.ended().await, Ok(()));
        if !ended.as_ref().is_ok_and(Vec::is_empty) {
            self.memory.lock().pursued = None;
        }
        for (tx_id, block) in ended?.into_iter().take(CHECKS) {
            let read = match self.ids.transaction(&tx_id) {
                Some(hash) => source.events_of(hash, block).await,
                None => Ok(Vec::new()),
            };
            let is_own = |it: &_| self.ids.id(it).as_ref() == Some(&tx_id);
            let failure = match read.map(|all| all.into_iter().find(is_own)) {
                Err(error) => Some(error.to_string()),
                Ok(Some(event)) if event.value.is_ok() => {
                    self.pay(&[event]).await?.into_values().next()
                }
                Ok(_) => {
                    let why = "its request has ended, and the endpoints no longer confirm it";
                    self.context.oversight.unpaid(&self.name, &tx_id, why);
                    self.keep(vec![(tx_id, None)]).await?;
                    continue;
                }
            };
            if let Some(why) = failure {
                result = Err(format!(
                    "the request for {tx_id} has ended, and cannot be made again: {why}"
                ));
            }
        }
        Ok(result?)
    }

    /// Brings the duties up to date, and returns the deposits that need a new request.
    async fn ended(&self) -> Result<Vec<(TxId, Option<u64>)>, Failure> {
        let (_turn, context, name) = (self.paying.lock().await, &self.context, self.name.clone());
        let stored = context.assessor.journal.run(|it| it.duties()).await?;
        let is_own = |(_, it): &(TxId, Duty)| it.watcher == name;
        let own = Vec::from_iter(stored.clone().into_iter().filter(is_own));
        // A deposit that an earlier version has approved has no duty yet.
        let unstored = context.node.mailbox.look(move |engine, _| {
            let open = engine
                .state()
                .requests()
                .filter(|(id, _)| stored.get(*id).is_none_or(|it| it.watcher != name));
            Vec::from_iter(open.filter_map(|(id, open)| {
                let it = open
                    .all
                    .iter()
                    .find(|it| engine.has_approved(&name, id, it))?;
                (!engine.state().is_used(id))
                    .then(|| (id.clone(), duty(&name, &it.value, &it.memo)))
            }))
        });
        let (mut changes, mut ended, mut viewer) = (unstored.await?, Vec::new(), self.viewer());
        let found = viewer
            .look_up(&own, progress)
            .await
            .map_err(tonic::Status::from)?;
        viewer.catch_up().await.map_err(tonic::Status::from)?;
        for ((tx_id, duty), found) in own.into_iter().zip(found) {
            let unpaid = match found {
                Progress::Open => continue,
                Progress::Decided | Progress::GivenUp => None,
                Progress::UsedOtherwise => Some("its id was used for another value"),
                Progress::Ended => {
                    let last = viewer
                        .closed(&tx_id)
                        .into_iter()
                        .find(|it| it.value.as_ref() == Some(&duty.value));
                    let reason =
                        last.and_then(|it| final_reason(context.node.node_id.as_str(), &it));
                    if reason.is_none() {
                        ended.push((tx_id, duty.block));
                        continue;
                    }
                    reason
                }
            };
            if let Some(why) = unpaid {
                context.oversight.unpaid(&self.name, &tx_id, why);
            }
            changes.push((tx_id, None));
        }
        self.keep(changes).await?;
        Ok(ended)
    }
}
