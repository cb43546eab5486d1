//! Chooses the events of the replicated log that a trustee is told of, and describes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::Engine;
use quorate_node_common::monitoring::notify::{Batch, Kind, Notice};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::mailbox::Gone;
use quorate_node_driver::record::replica::history::closed_by;
use quorate_protocol::ballot::is_final;
use quorate_protocol::outcome::stands_for;
use quorate_protocol::wire::{
    Ballot, BallotState, BoardEntry, BoardEvent, EndingStep, Payment, Request, RequestChange,
    board_event::Event,
};
use quorate_protocol::{TxId, Value};

use super::Notifier;
use crate::payments::outcome::{Tries, advice};

/// The ballots that have failed, were given up or were reopened, by id. Their `failure` covers all tries.
type Troubled = BTreeMap<String, Ballot>;

/// The ballot whose result an event reports or takes back.
fn ballot_in(event: &BoardEvent) -> Option<TxId> {
    let id = match event.event.as_ref()? {
        Event::StateChanged(it) if is_final(it.from()) || is_final(it.to()) => &event.tx_id,
        Event::EndingChanged(changed) if changed.step() == EndingStep::Ended => &event.tx_id,
        _ => closed_by(event)?.tries.last().unwrap_or(&event.tx_id),
    };
    TxId::new(id).ok().filter(|it| !it.is_rules())
}

/// When the chain first undid a result of this ballot.
fn reopened_ms(ballot: &Ballot) -> Option<u64> {
    let mut moves = ballot.path.windows(2);
    Some(moves.find(|it| is_final(it[0].state()))?[1].at_ms)
}

fn troubled(engine: &Engine, tx_id: &TxId) -> Option<(String, Ballot)> {
    let state = engine.state();
    let mut ballot = state.view_of_any_age(tx_id)?;
    if ballot.state() == BallotState::Confirmed {
        reopened_ms(&ballot)?;
    }
    ballot.advice = advice(engine, tx_id, &ballot).message.text;
    ballot.set_failure(Tries::of(state, tx_id).failure());
    Some((tx_id.to_string(), ballot))
}

impl Notifier {
    /// Asks the engine, because an event does not say whether its ballot had ended before.
    pub(super) async fn troubled(&self, entries: &[Arc<BoardEntry>]) -> Result<Troubled, Gone> {
        let events = entries.iter().flat_map(|it| &it.events);
        let ids: Vec<_> = events.filter_map(ballot_in).collect();
        if ids.is_empty() {
            return Ok(Troubled::new());
        }
        let look =
            move |engine: &Engine, _| ids.iter().filter_map(|it| troubled(engine, it)).collect();
        self.node.mailbox.look(look).await
    }

    pub(super) fn add(&self, entry: &BoardEntry, troubled: &Troubled, batch: &mut Batch) {
        for (index, event) in entry.events.iter().enumerate() {
            let ballot = ballot_in(event).and_then(|it| troubled.get(it.as_str()));
            let Some((kind, request)) = self.news(event, ballot) else {
                continue;
            };
            let describe = || {
                let mut payment = self.describe(&request).unwrap_or_default();
                // Advice is about the present, so it does not fit an event that is out of date.
                if let Some(ballot) = ballot.filter(|it| it.since_ms <= event.time_ms) {
                    payment.failure = ballot.failure;
                    payment.advice.clone_from(&ballot.advice);
                }
                if let (Kind::Withdrawn, Some(Event::RequestChanged(changed))) =
                    (kind, &event.event)
                {
                    payment.advice = format!("{} has withdrawn its answer.", changed.node_id);
                }
                payment
            };
            let mut id = format!("{}-{index}", entry.revision);
            if entry.revision > self.old_ids_until {
                id = self.unique(&id);
            }
            batch.add((id, entry.time_ms), kind, &request, describe);
        }
    }

    /// Puts a part of the cluster id before an id, because each account counts its own revisions.
    fn unique(&self, id: &str) -> String {
        let cluster_id = self.node.rules.get().cluster_id();
        format!("{}-{id}", hex::encode(&cluster_id.0[..8]))
    }

    pub(super) fn add_notices(&self, batch: &mut Batch) {
        for Notice {
            kind,
            request,
            text,
        } in self.notices.take()
        {
            let describe = || Payment {
                advice: text,
                ..self.describe(&request).unwrap_or_default()
            };
            let now_ms = wall_ms();
            batch.add(
                (self.unique(&format!("local-{now_ms}")), now_ms),
                kind,
                &request,
                describe,
            );
        }
    }

    fn news(&self, event: &BoardEvent, ballot: Option<&Ballot>) -> Option<(Kind, Request)> {
        match event.event.as_ref()? {
            Event::RequestChanged(changed) => {
                let request = changed.request.as_ref()?;
                let kind = match changed.change() {
                    RequestChange::Requested => Kind::Created,
                    RequestChange::Closed => Kind::Closed(request.state()),
                    RequestChange::Released if self.must_vote(request) => Kind::VoteDue,
                    RequestChange::Declined => Kind::Declined,
                    RequestChange::Withdrawn => Kind::Withdrawn,
                    _ => return None,
                };
                let mut request = request.clone();
                // The decline that is news comes first.
                request
                    .declines
                    .sort_by_key(|it| it.node_id != changed.node_id);
                Some((kind, request))
            }
            Event::StateChanged(changed) => {
                let kind = match changed.from() {
                    BallotState::Confirmed => Kind::Undone,
                    BallotState::Failed => Kind::Reopened,
                    _ if reopened_ms(ballot?)? <= event.time_ms => Kind::Ended(changed.to()),
                    _ => return None,
                };
                Some((kind, self.request_of(ballot?)?))
            }
            Event::EndingChanged(changed) if changed.step() == EndingStep::Ended => {
                Some((Kind::EndedForGood, self.last_request(&event.tx_id)?))
            }
            _ => None,
        }
    }

    /// The ended request of a ballot. Without one, only the id, the value and the try are set.
    fn request_of(&self, ballot: &Ballot) -> Option<Request> {
        let tx_id = TxId::new(&ballot.tx_id).ok()?.user_id();
        let mut closed = self.closed(&tx_id).into_iter();
        let found = closed.find(|request| stands_for(ballot, request));
        Some(Request {
            tx_id: tx_id.to_string(),
            value: ballot.value.clone(),
            tries: vec![ballot.tx_id.clone()],
            ..found.unwrap_or_default()
        })
    }

    /// The latest request of an id that was given up. Without one, only the id and the try are set.
    fn last_request(&self, ballot_id: &str) -> Option<Request> {
        let tx_id = TxId::new(ballot_id).ok()?.user_id();
        let latest = self.closed(&tx_id).into_iter().next();
        Some(Request {
            tx_id: tx_id.to_string(),
            tries: vec![ballot_id.to_owned()],
            ..latest.unwrap_or_default()
        })
    }

    /// The ended requests of an id, newest first. Some may be there twice.
    fn closed(&self, tx_id: &TxId) -> Vec<Request> {
        let unkept = self.node.feed.unkept(usize::MAX);
        let events = unkept.iter().flat_map(|(entry, _)| &entry.events);
        let recent = events.filter_map(closed_by);
        let recent = recent.filter(|request| request.tx_id == tx_id.as_str());
        let mut all = Vec::from_iter(recent.cloned());
        all.reverse();
        all.extend(self.node.kept.closed_requests(tx_id));
        all
    }

    fn describe(&self, request: &Request) -> Option<Payment> {
        let tx_id = TxId::new(&request.tx_id).ok()?;
        let value = Value::try_from(request.value.as_ref()?).ok()?;
        // A broken address book has its own warning, and must not hold notifications up.
        let book = self.node.book.current_or_empty();
        Some(book.describe(&self.node.rules.get(), &tx_id, &value, None))
    }

    fn must_vote(&self, request: &Request) -> bool {
        !self.signs_votes
            && request
                .approved_by
                .iter()
                .any(|id| id == self.node.own.as_str())
    }
}
