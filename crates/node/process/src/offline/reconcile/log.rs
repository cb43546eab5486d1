//! Compares a node's own copy of the replicated log with the store's copy, and lists the
//! conflicts between them.

use std::collections::BTreeSet;

use quorate_protocol::TxId;
use quorate_protocol::attempt::Exclusion;
use quorate_protocol::ballot::{is_final, state_name};
use quorate_protocol::state::{LogState, subject};
use quorate_protocol::statement::{EndingBody, parse};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BallotState, BoardEntry, BoardOp, EndingAct, SignedStatement};

use crate::offline::audit::Log;
use crate::offline::reconcile::{ReconcileError, Stores};

/// Two logs: the same up to a segment, and each derived to its end.
pub(super) struct Compared {
    /// The last segment that both have.
    pub(super) number: u64,
    /// The revision that it led to.
    pub(super) same: u64,
    /// By what this node holds.
    pub(super) own: LogState,
    /// By what the store has.
    pub(super) found: LogState,
    /// What only this node has.
    pub(super) lost: Vec<BoardEntry>,
    /// On a chain with attempts, whether this node and the store have segments that the other lacks.
    /// Attempts make no entries, so the revisions do not show that.
    pub(super) has_more: (bool, bool),
    /// Ballots that have left this node's log.
    collected: BTreeSet<TxId>,
}

/// One side, derived on.
struct Side {
    state: LogState,
    next: u64,
    waiting: std::vec::IntoIter<Vec<u8>>,
}

impl Side {
    fn from(state: &LogState, next: u64) -> Self {
        Self {
            state: state.clone(),
            next,
            waiting: Vec::new().into_iter(),
        }
    }

    /// The next segment; `more` reads some from a number on.
    async fn segment(
        &mut self,
        more: impl AsyncFn(u64) -> Result<Vec<Vec<u8>>, ReconcileError>,
    ) -> Result<Option<Vec<u8>>, ReconcileError> {
        if self.waiting.len() == 0 {
            self.waiting = more(self.next).await?.into_iter();
        }
        let segment = self.waiting.next();
        self.next += u64::from(segment.is_some());
        Ok(segment)
    }
}

/// Compares the segments that follow the entries of an earlier version, which `log` has
/// read.
pub(super) async fn compare(stores: &Stores, log: &Log) -> Result<Compared, ReconcileError> {
    let state = log.state();
    let verifier = stores.verifier.as_ref();
    let kept = async |from| Ok(stores.journal.segments(from)?);
    let there = async |from| Ok(log.segments(from).await?);
    let (mut own, mut found) = (Side::from(state, 1), Side::from(state, 1));
    let (mut number, mut same) = (0, state.revision());
    let mut collected = BTreeSet::new();
    let (mut ours, mut theirs) = loop {
        let ours = own.segment(kept).await?;
        let theirs = found.segment(there).await?;
        match (ours, theirs) {
            (Some(ours), Some(theirs)) if ours == theirs => {
                let applied = own.state.apply_segment(&ours, verifier);
                collected.extend(applied.entries.iter().filter_map(collects));
                (number, same) = (number + 1, own.state.revision());
            }
            other => break other,
        }
    };
    found.state = own.state.clone();
    let has_attempts = state.rules().settlement().attempts().is_some();
    let has_more = (
        has_attempts && ours.is_some(),
        has_attempts && theirs.is_some(),
    );
    let mut lost = Vec::new();
    while let Some(segment) = ours {
        let applied = own.state.apply_segment(&segment, verifier);
        collected.extend(applied.entries.iter().filter_map(collects));
        lost.extend(applied.entries);
        ours = own.segment(kept).await?;
    }
    while let Some(segment) = theirs {
        found.state.apply_segment(&segment, verifier);
        theirs = found.segment(there).await?;
    }
    Ok(Compared {
        number,
        same,
        own: own.state,
        found: found.state,
        lost,
        has_more,
        collected,
    })
}

fn collects(entry: &BoardEntry) -> Option<TxId> {
    let op = entry.op.as_ref()?;
    matches!(op.op, Some(Op::Collect(_)))
        .then(|| subject(op))
        .flatten()
}

impl Compared {
    /// Lists where the store's log contradicts what this node has applied. Signing under the
    /// store's log could then pay twice or contradict a proof.
    pub(super) fn conflicts(&self) -> Vec<String> {
        contradictions(&self.own, &self.collected, &self.found)
    }
}

/// Lists every reservation and final state in `believed` that `state` does not have,
/// including those of `collected` ballots.
fn contradictions(
    believed: &LogState,
    collected: &BTreeSet<TxId>,
    state: &LogState,
) -> Vec<String> {
    let mut conflicts = Vec::new();
    let mut named = BTreeSet::new();
    let first = believed.rules().chain().first_nonce;
    for nonce in first..first.saturating_add(believed.reservations()) {
        let Some(tx_id) = believed.reserved_for(nonce) else {
            continue;
        };
        let holder = match state.reserved_for(nonce) {
            None => "now it is not reserved".to_owned(),
            Some(other) if other != tx_id => format!("now it is reserved for {other}"),
            Some(_) if is_reserved_alike(believed, state, tx_id, nonce) => continue,
            Some(_) => "now its reservation is different".to_owned(),
        };
        conflicts.push(format!("nonce {nonce} was reserved for {tx_id}; {holder}"));
        named.insert(tx_id);
    }
    let stayed = believed.ballots().map(|ballot| &ballot.tx_id);
    for tx_id in stayed.chain(collected).filter(|id| !named.contains(id)) {
        let (was, now) = (state_text(believed, tx_id), state_text(state, tx_id));
        if let Some(was) = was.filter(|was| is_final(*was) && now != Some(*was)) {
            let was = state_name(was);
            let says = now.map_or("unknown", state_name);
            conflicts.push(format!("{tx_id} was {was}; now it is {says}"));
        }
    }
    conflicts.extend(lost_endings(believed, collected, state));
    if believed.rules().settlement().attempts().is_some() {
        conflicts.extend(lost_approvals(believed, state));
    }
    conflicts
}

/// Lists the ids that t members have given up only in `believed`. Their last ballot may be aborted in
/// both logs, but under `state` another try could pay an id that somebody has refunded.
fn lost_endings(believed: &LogState, collected: &BTreeSet<TxId>, state: &LogState) -> Vec<String> {
    let stayed = believed.ballots().map(|ballot| &ballot.tx_id);
    let ids = BTreeSet::from_iter(stayed.chain(collected).map(TxId::user_id));
    let lost = ids
        .iter()
        .filter(|id| believed.is_given_up_for_good(id) && !state.is_given_up_for_good(id));
    lost.map(|id| {
        format!("{id} was given up for good, and may have been refunded; now it is not given up")
    })
    .collect()
}

/// Lists the decision certificates and the attempts that only `believed` has. Under `state`, nodes
/// would take such an attempt for an unknown transaction, and could report its payments as failed.
fn lost_approvals(believed: &LogState, state: &LogState) -> Vec<String> {
    let certified = believed.ballots().filter(|it| it.certificate.is_some());
    let uncertified = certified.filter(|it| {
        state
            .ballot(&it.tx_id)
            .is_some_and(|it| it.certificate.is_none())
    });
    let mut lost: Vec<_> = uncertified
        .map(|it| format!("{} had a decision certificate; now it has none", it.tx_id))
        .collect();
    // A tag or a marker identifies a payment without its attempt. Signatures are not counted, because
    // the store can hide them.
    let needs_attempts = believed.rules().exclusion() == Some(Exclusion::Anchor);
    for attempt in believed.attempts().iter().filter(|_| needs_attempts) {
        let ids = attempt
            .draft
            .nonces
            .clone()
            .filter_map(|it| believed.reserved_for(it));
        let is_forgotten = ids
            .clone()
            .next()
            .is_some_and(|it| state.collected(it) == Some(BallotState::Confirmed));
        if state.attempt(&attempt.built.id).is_none() && !is_forgotten {
            lost.push(format!(
                "the transaction {} for [{}] can still be executed; now it is unknown. If you \
                 accept this loss, check the account's history before you replace any payment or \
                 name a new starting point, because either could pay twice",
                hex::encode(attempt.built.id),
                quorate_invoice::listed(ids, 5)
            ));
        }
    }
    lost
}

/// Whether two logs that gave a nonce to the same transaction hold the same reservation for
/// it. A collected ballot's reservation is unknown, so its final state is compared instead.
fn is_reserved_alike(believed: &LogState, state: &LogState, tx_id: &TxId, nonce: u64) -> bool {
    let (Some(was), Some(now)) = (believed.ballot(tx_id), state.ballot(tx_id)) else {
        return true;
    };
    match &was.reservation {
        Some(reserved) if reserved.nonce == nonce => now.reservation.as_ref() == Some(reserved),
        // Another nonce was reserved since, and that one is compared.
        _ => true,
    }
}

/// The state of a ballot, collected or not.
fn state_text(state: &LogState, tx_id: &TxId) -> Option<BallotState> {
    let ballot = state.ballot(tx_id).map(|ballot| ballot.state);
    ballot.or_else(|| state.collected(tx_id))
}

/// An operation in a few words.
pub(super) fn describe(op: &BoardOp) -> String {
    let name = match op.op.as_ref() {
        None => "nothing",
        Some(Op::RecordVote(_)) => "record a vote on",
        Some(Op::Advance(_)) => "move",
        Some(Op::Reserve(_)) => "reserve for",
        Some(Op::Certify(_)) => "certify",
        Some(Op::Conclude(_)) => "conclude",
        Some(Op::ProveAbort(_)) => "prove the abort of",
        Some(Op::Ban(_)) => "ban",
        Some(Op::Unban(_)) => "unban",
        Some(Op::GiveUp(_)) => "give up",
        Some(Op::Accuse(_)) => "accuse",
        Some(Op::MarkSilent(_)) => "mark the silent trustees of",
        Some(Op::Expire(_)) => "expire",
        Some(Op::Boot(_)) => "start of a node",
        Some(Op::Lease(_)) => "lease",
        Some(Op::Release(_)) => "release",
        Some(Op::Propose(_)) => "propose rules",
        Some(Op::Enact(_)) => "enact",
        Some(Op::Supersede(_)) => "supersede",
        Some(Op::Request(_) | Op::AttachedRequest(_)) => "request",
        Some(Op::Ending(signed)) => return describe_ending(signed),
        Some(Op::AdvanceRequest(_)) => "advance_request",
        Some(Op::Collect(_)) => "collect",
    };
    let about = match op.op.as_ref() {
        Some(Op::Ban(ban)) => Some(ban.node_id.clone()),
        Some(Op::Unban(unban)) => Some(unban.node_id.clone()),
        _ => subject(op).map(|tx_id| tx_id.to_string()),
    };
    match about {
        Some(about) => format!("{name} {about}"),
        None => name.to_owned(),
    }
}

fn describe_ending(signed: &SignedStatement) -> String {
    let Ok((header, body)) = parse::<EndingBody>(&signed.statement) else {
        return "ending".to_owned();
    };
    match body.act {
        EndingAct::Promise => format!("promise of {} to end {}", header.node_id, body.tx_id),
        _ => format!("give-up of {} by {}", body.tx_id, header.node_id),
    }
}

#[cfg(test)]
mod tests;
