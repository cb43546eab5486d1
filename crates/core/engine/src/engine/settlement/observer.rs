//! Watches the chain through this node's own endpoint, and turns what it sees into observations.

use std::sync::Arc;

use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::ObservationBody;
use quorate_protocol::wire::{BallotState, ChainOutcome};
use quorate_protocol::{Rules, TxId};

use crate::api::{Alert, ChainAnswer, ChainAsk, Effect, LookHint, Now, Record, Sighting, Ticket};
use crate::engine::local::Journal;
use crate::engine::tickets::AwaitedAnswer;
use crate::engine::{Engine, Pending, Signing, WATCHED_AFTERWARDS};

/// How long the chain's answer is waited for before the request is repeated, in milliseconds.
pub(crate) const ANSWER_MS: u64 = 10_000;

/// The first pause between two looks at the chain.
const FIRST_LOOK_PAUSE_MS: u64 = 50;

/// The longest pause between two looks at a transaction that is not concluded.
const LONGEST_LOOK_PAUSE_MS: u64 = 2_000;

/// Between two looks at a transaction that is concluded.
const LOOK_AFTERWARDS_MS: u64 = 15_000;

/// The results of so many milliseconds are checked again together, which saves waking up for each.
const TOGETHER_MS: u64 = 500;

/// How many payments on each side of an undone ballot are checked next.
const NEIGHBOURS: usize = 8;

impl Engine {
    /// Whether this node's observations of a ballot count.
    pub(crate) fn observes(&self, ballot: &Ballot) -> bool {
        let observers = self.state.observers(ballot);
        ballot.reservation.is_some() && observers.keeps(&self.config.rules, &self.config.node_id)
    }

    /// The rules under which an observation is signed.
    pub(crate) fn observers_of(&self, tx_id: &TxId) -> Arc<Rules> {
        let ballot = self.state.observable(tx_id);
        Arc::clone(ballot.map_or(self.state.rules(), |ballot| self.state.observers(ballot)))
    }

    /// Discards the observations in hand, because they must be signed under other rules now.
    pub(crate) fn observe_afresh(&mut self) {
        self.locals.change_each(|local| {
            local.observations.clear();
            local.own_observation = None;
            local.written.clear();
        });
        self.touched.extend(self.locals.keys().cloned());
    }

    /// Checks the ballots around one that was undone. A node watches only the latest results, but
    /// the chain may have undone many more, and the oldest of those blocks all the others.
    pub(crate) fn watch_neighbours(&mut self, now: Now, undone: &TxId) {
        let ballot = self.state.ballot(undone);
        let Some(nonce) = ballot.and_then(|ballot| Some(ballot.reservation.as_ref()?.nonce)) else {
            return;
        };
        let side = |step: fn(u64, u64) -> Option<u64>| {
            let nonces = (1..=WATCHED_AFTERWARDS as u64).map_while(move |by| step(nonce, by));
            let nonces = nonces.take_while(|nonce| self.state.reserved_nonces().contains(nonce));
            let all = nonces.filter_map(|nonce| {
                let ballot = self.state.observable(self.state.reserved_for(nonce)?)?;
                // A ballot that lost this nonce to an unexpected transaction has its result, and
                // its neighbours, elsewhere.
                (ballot.reservation.as_ref()?.nonce == nonce).then_some(ballot)
            });
            // A failure often stays as it is, so only payments lead the search further.
            let mut payments = 0;
            all.take_while(move |ballot| {
                payments += usize::from(ballot.state != BallotState::Failed);
                // An undone ballot leads the search further by itself.
                payments <= NEIGHBOURS && !ballot.is_undone()
            })
        };
        let near = side(u64::checked_sub).chain(side(u64::checked_add));
        for tx_id in Vec::from_iter(near.map(|ballot| ballot.tx_id.clone())) {
            if !self.locals.contains_key(&tx_id) {
                self.local(now, &tx_id);
                self.touch(&tx_id);
            }
            // The search would end here if other results took this one's place before it is checked.
            if let Some(local) = self.locals.get_mut(&tx_id) {
                local.may_be_undone = true;
            }
        }
    }

    /// Watches the collected ballots that any deep reorganisation would undo first.
    pub(crate) fn watch_collected(&mut self, now: Now) {
        // A failure that names no transaction is never seen as undone, so it cannot stand for
        // older results. The nearest result that can be seen as undone is watched as well.
        let witness = |ballot: &Ballot| {
            let first = self.state.reserved_nonces().start;
            let nonce = ballot.observed.as_ref()?.nonce;
            let mut nonces = (first..=nonce).rev().take(WATCHED_AFTERWARDS);
            nonces.find_map(|nonce| self.state.sent_with(nonce))
        };
        let last = self.state.last_collected();
        let last = last
            .flat_map(|ballot| [Some(ballot), witness(ballot)])
            .flatten();
        let mut last: Vec<_> = last.map(|ballot| ballot.tx_id.clone()).collect();
        last.dedup();
        let before = std::mem::replace(&mut self.last_collected, last.clone());
        for tx_id in before.iter().filter(|tx_id| !last.contains(tx_id)) {
            self.unwatch(tx_id);
        }
        for tx_id in last {
            if !self.locals.contains_key(&tx_id) {
                self.local(now, &tx_id);
                self.touch(&tx_id);
            }
        }
    }

    /// Stops watching a collected ballot, unless its result still has to be checked. After a long
    /// outage, a ballot can be collected before the node's first look at the chain, or before the
    /// log has the node's report that the result was undone.
    pub(crate) fn unwatch(&mut self, tx_id: &TxId) {
        let has_result = self.state.observable(tx_id).is_some();
        if self.state.ballot(tx_id).is_none()
            && self
                .locals
                .get(tx_id)
                .is_some_and(|local| local.is_idle() && (local.is_checked || !has_result))
        {
            self.drop_local(tx_id);
        }
    }

    /// Notes from which segment on a ballot has its last nonce.
    pub(crate) fn note_last_nonce(&mut self, ballot: &Ballot) {
        if ballot.has_last_nonce
            && let Some(local) = self.locals.get_mut(&ballot.tx_id)
            && !std::mem::replace(&mut local.knows_last_nonce, true)
        {
            self.decided_here(&ballot.tx_id);
        }
    }

    /// Makes it durable that this node signs no decision for another nonce. Returns false if it has
    /// signed one on another branch, or if t members do not hold this branch yet.
    fn promise_last_nonce(&mut self, tx_id: &TxId, nonce: u64) -> bool {
        let may_promise = self.locals.get(tx_id).is_some_and(|local| {
            // Until the journal is read, it may hold a decision for another nonce.
            local.journal == Journal::Known
                && local.last_nonce.is_none_or(|last| last == nonce)
                && local
                    .outcome
                    .as_ref()
                    .is_none_or(|outcome| self.is_of_this_log(tx_id, &outcome.statement))
        });
        if !may_promise || !self.is_held(tx_id, self.state.rules().threshold()) {
            return false;
        }
        if self
            .locals
            .get_mut(tx_id)
            .is_some_and(|local| local.last_nonce.replace(nonce).is_none())
        {
            let tx_id = tx_id.clone();
            self.persist(Record::LastNonce { tx_id, nonce });
        }
        true
    }

    /// Looks at the chain for a reservation, through this node's own endpoint.
    pub(crate) fn watch_chain(&mut self, now: Now, ballot: &Ballot) -> Option<u64> {
        let tx_id = &ballot.tx_id;
        let reservation = ballot.reservation.as_ref()?;
        let concluded = ballot.state != BallotState::Submitted;
        if !self.is_in_service() || !ballot.rules.settlement().is_observed() {
            return None;
        }
        let local = self.locals.get_mut(tx_id)?;
        if let Some(looking) = local.looking
            && looking.repeat_mono > now.mono_ms
        {
            return Some(looking.repeat_mono);
        }
        local.looking = None;
        let at = *local.look_mono.get_or_insert(now.mono_ms);
        if at > now.mono_ms {
            return Some(at);
        }
        local.look_after_ms = if concluded {
            LOOK_AFTERWARDS_MS
        } else {
            (local.look_after_ms * 3 / 2).clamp(FIRST_LOOK_PAUSE_MS, LONGEST_LOOK_PAUSE_MS)
        };
        local.look_mono = Some(now.mono_ms + local.look_after_ms);
        let reservation = reservation.clone();
        let hint = LookHint::of(ballot);
        let ask = ChainAsk::Look { reservation, hint };
        let ticket = self.ask(now, Pending::ObserverLook(tx_id.clone()));
        self.out.push(Effect::Chain { ticket, ask });
        // An endpoint that lags still shows the neighbours as paid, so one check is not enough.
        if ballot.is_undone() {
            self.watch_neighbours(now, tx_id);
        }
        let again = now.mono_ms + ANSWER_MS;
        self.locals.get_mut(tx_id)?.looking = Some(AwaitedAnswer {
            ticket,
            repeat_mono: again,
        });
        Some(again)
    }

    /// Handles the chain's answer, and signs an observation if there is one to make.
    pub(crate) fn looked(&mut self, now: Now, ticket: Ticket, tx_id: &TxId, answer: ChainAnswer) {
        let pause_ms = LONGEST_LOOK_PAUSE_MS + self.slack_ms();
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        // The answer to an earlier look may be about another nonce or round, so it could report a
        // result that this reservation does not have.
        if local.looking.is_none_or(|looking| looking.ticket != ticket) {
            return;
        }
        local.looking = None;
        // A node that has stopped signing may follow a wrong log, or may no longer speak for its
        // trustee.
        if matches!(self.signing, Signing::Stopped(_)) {
            return;
        }
        let ChainAnswer::Seen(seen) = answer else {
            return;
        };
        let Some(ballot) = self.state.observable(tx_id) else {
            return;
        };
        match seen {
            Sighting::Nothing => local.handover.not_seen(now),
            Sighting::Included { .. } => local.handover.seen(now, ballot),
            Sighting::Pending { .. } | Sighting::Unused { .. } | Sighting::Final { .. } => {}
        }
        let body = observation_of(ballot, &seen);
        local.is_checked = body.is_none();
        if local.is_checked {
            local.may_be_undone = false;
        }
        let Some(body) = body else {
            self.reports.forget(tx_id);
            return;
        };
        let is_last = ballot.has_last_nonce && body.outcome == ChainOutcome::NonceTaken;
        // Only a reorganisation changes what it is about to say.
        let again = (now.mono_ms + pause_ms) / TOGETHER_MS * TOGETHER_MS;
        local.look_mono = local.look_mono.max(Some(again));
        if body.outcome == ChainOutcome::NonceTaken {
            let nonce = body.nonce;
            let news = local
                .own_observation
                .as_ref()
                .is_none_or(|own| own.body != body);
            if news {
                let tx_id = tx_id.clone();
                self.alert(Alert::NonceTaken { tx_id, nonce });
            }
        }
        // This observation fails the ballot for good. Without the durable promise, this node could
        // also sign a decision for a new nonce on another branch, and a failed payment would be
        // made.
        if is_last && !self.promise_last_nonce(tx_id, body.nonce) {
            return;
        }
        self.observe(now, tx_id, body);
    }
}

/// The observation to sign for a sighting. Returns `None` while the transaction is not deep enough,
/// or if the ballot already has this result.
fn observation_of(ballot: &Ballot, seen: &Sighting) -> Option<ObservationBody> {
    let reservation = ballot.reservation.as_ref()?;
    let confirmations = u64::from(ballot.rules.chain().confirmations);
    let concluded = matches!(ballot.state, BallotState::Confirmed | BallotState::Failed);
    let body = |outcome, tx_hash: &[u8], block_number, block_hash: &[u8]| ObservationBody {
        tx_id: ballot.tx_id.clone(),
        account: reservation.account.clone(),
        nonce: reservation.nonce,
        outcome,
        tx_hash: tx_hash.to_vec(),
        block_number,
        block_hash: block_hash.to_vec(),
        round: ballot.round_for(outcome),
    };
    match seen {
        Sighting::Included {
            tx_hash,
            payload,
            succeeded,
            block_number,
            block_hash,
            depth,
        } => {
            let observed = ballot.observed.as_ref();
            if concluded && observed.is_some_and(|observed| observed.block_hash == *block_hash) {
                return None;
            }
            if concluded {
                // It is there, in another block: it was undone in between.
                return undone(ballot);
            }
            // A shallow block can still be undone. The ballot would then count as paid, or get a
            // second nonce, although its first nonce is free again.
            if *depth < confirmations {
                return None;
            }
            // Another transaction may have used the nonce. Only the payload shows that this
            // ballot's payment was made.
            let outcome = match (*payload == reservation.payload, succeeded) {
                (true, true) => ChainOutcome::Confirmed,
                (true, false) => ChainOutcome::Reverted,
                // A cancellation carries nothing.
                (false, _) if ballot.given_up && payload.is_empty() => ChainOutcome::Cancelled,
                (false, _) => ChainOutcome::NonceTaken,
            };
            Some(body(outcome, tx_hash, *block_number, block_hash))
        }
        Sighting::Final {
            outcome,
            tx_hash,
            block_number,
            block_hash,
        } => {
            let before = if concluded {
                ballot.observed.as_ref()
            } else {
                None
            };
            match before.map(|before| before.outcome) {
                None => Some(body(*outcome, tx_hash, *block_number, block_hash)),
                Some(ChainOutcome::Confirmed) => {
                    let same = *outcome == ChainOutcome::Confirmed
                        && before.is_some_and(|before| before.block_hash == *block_hash);
                    if same { None } else { undone(ballot) }
                }
                // A failure stands, even if an endpoint without events reports something else. The
                // exception is a confirmation, because anyone who kept the approvals may still get
                // the payment executed.
                Some(_) if *outcome == ChainOutcome::Confirmed => undone(ballot),
                Some(_) => None,
            }
        }
        Sighting::Unused { final_block } if concluded => {
            // If another payment set the marker, its block says nothing about this nonce.
            let observed = ballot.observed.as_ref();
            let ours = observed.filter(|seen| !seen.tx_hash.is_empty())?;
            let has_reached = match *final_block {
                // An endpoint that is behind shows a paid nonce as unused, which must not undo the
                // payment.
                Some(height) => height >= ours.block_number,
                // Where results name no block, the chain's client has ruled out a lag itself.
                None => ours.block_number == 0,
            };
            if has_reached { undone(ballot) } else { None }
        }
        Sighting::Unused { .. } => None,
        Sighting::Nothing | Sighting::Pending { .. } if concluded => undone(ballot),
        Sighting::Nothing | Sighting::Pending { .. } => None,
    }
}

/// The observation that a concluded transaction is no longer on the chain.
fn undone(ballot: &Ballot) -> Option<ObservationBody> {
    let observed = ballot.observed.clone()?;
    Some(ObservationBody {
        outcome: ChainOutcome::Undone,
        round: ballot.round,
        ..observed
    })
}
