//! Accepts [attempts](crate::attempt) and records their signatures, so that every observer knows
//! what the chain may execute. Attempts change no ballot, and therefore make no entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::LogState;
use crate::ids::NodeId;
use crate::rules::attempt::{Attempt, AttemptId, Draft, Exclusion, Item, Task, Work};
use crate::statement::{AttemptBody, AttemptSignatureBody, Signed};
use crate::wire::{BallotState, ChainOutcome};

/// How many attempts a member can propose for one nonce. With an anchor, the count is for all nonces,
/// and starts again when any attempt is completed or a ballot is given up.
pub const FREE_ATTEMPTS: u64 = 16;

/// After those, a member can propose one attempt in this many milliseconds.
pub const SLOW_ATTEMPT_MS: u64 = 60 * 60 * 1_000;

const HOUR_MS: u64 = 60 * 60 * 1_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The attempts of the replicated state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Attempts {
    /// The accepted attempts, oldest first.
    pub(super) all: Vec<Arc<Attempt>>,
    pub(super) proposers: BTreeMap<NodeId, Proposer>,
    /// The nonce for which the current starting point stands.
    pub(super) start_nonce: u64,
    /// A nonce since then whose ballot has ended as NONCE_TAKEN.
    pub(super) lost_nonce: Option<u64>,
    /// The fees of dropped attempts, by the hour of the last two days and by the member they concern.
    pub(super) spent: BTreeMap<(u64, NodeId), u64>,
    /// The lowest nonce that was confirmed on each day, on a chain that pays in any order.
    pub(super) lowest_paid: BTreeMap<u64, u64>,
}

/// What one member has proposed in this epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Proposer {
    pub(super) number: u64,
    /// How many of its [`FREE_ATTEMPTS`] it has used.
    pub(super) used: u64,
    pub(super) last_ms: u64,
}

impl Attempts {
    /// Only t members together can cause this, so a liar cannot renew its own quota.
    pub(super) fn renew_quotas(&mut self) {
        self.proposers
            .values_mut()
            .for_each(|proposer| proposer.used = 0);
    }
}

impl LogState {
    /// The accepted attempts, oldest first.
    pub fn attempts(&self) -> &[Arc<Attempt>] {
        &self.attempts.all
    }

    /// An accepted attempt.
    pub fn attempt(&self, id: &AttemptId) -> Option<&Arc<Attempt>> {
        self.attempts
            .all
            .iter()
            .rfind(|attempt| attempt.built.id == *id)
    }

    /// The number for a member's next attempt, or `None` if it may not propose one at this time.
    pub fn next_attempt(&self, by: &NodeId, now_ms: u64) -> Option<u64> {
        let own = self.attempts.proposers.get(by).copied().unwrap_or_default();
        // The log's time goes back when all clocks were ahead.
        let has_quota = own.used < FREE_ATTEMPTS || now_ms.abs_diff(own.last_ms) >= SLOW_ATTEMPT_MS;
        // Every node keeps the accepted attempts, so a liar without a quota could fill the state.
        if !has_quota || self.is_banned(by) {
            return None;
        }
        own.number.checked_add(1)
    }

    /// Whether the proposer's quota for the attempt's nonce has room.
    pub fn has_room_for(&self, attempt: &Attempt, now_ms: u64) -> bool {
        let is_alike = |rival: &&Arc<Attempt>| {
            rival.slot() == attempt.slot()
                && rival.by == attempt.by
                && rival.cancelled == attempt.cancelled
        };
        let earlier = || self.attempts.all.iter().filter(is_alike);
        self.keeps_attempts()
            || (earlier().count() as u64) < FREE_ATTEMPTS
            || earlier().all(|rival| now_ms.abs_diff(rival.time_ms) >= SLOW_ATTEMPT_MS)
    }

    fn keeps_attempts(&self) -> bool {
        self.rules.exclusion() == Some(Exclusion::Anchor)
    }

    /// The fees that count towards a member's ceiling, of the attempts that were dropped since a time.
    pub fn spent_since(&self, member: &NodeId, from_ms: u64) -> u64 {
        let all = self.attempts.spent.iter();
        let own = all.filter(|((hour, payer), _)| *hour >= from_ms / HOUR_MS && payer == member);
        own.fold(0, |sum, (_, fee)| sum.saturating_add(*fee))
    }

    /// On a chain that pays in any order, no lower nonce than this was confirmed since a time.
    pub fn lowest_paid_since(&self, from_ms: u64) -> Option<u64> {
        let days = self.attempts.lowest_paid.range(from_ms / DAY_MS..);
        days.map(|(_, nonce)| *nonce).min()
    }

    /// What the chain still has to execute, and the attempts that were made.
    pub fn work(&self) -> Work {
        let first = self.submitted_nonces().min();
        let mut items = BTreeMap::new();
        let end = self.reserved_nonces().end;
        if let Some(first) = first {
            let item = |nonce| Some((nonce, self.item(nonce, first)?));
            if self.keeps_attempts() {
                // A given-up ballot can fail without a transaction, and its nonce may still be open.
                // Such a chain pays in order, so no history gathers after a waiting nonce.
                items.extend((self.attempts.start_nonce..first).rev().map_while(item));
                items.extend((first..end).filter_map(item));
            } else {
                items.extend(self.submitted_nonces().filter_map(item));
            }
        }
        self.work_on(items)
    }

    fn work_on(&self, items: BTreeMap<u64, Item>) -> Work {
        Work {
            start_nonce: self.attempts.start_nonce,
            next_nonce: Some(self.reserved_nonces().end),
            lost_nonce: self.attempts.lost_nonce,
            items,
            attempts: self.attempts.all.clone(),
            ..Work::unknown(self.rules.clone())
        }
    }

    fn submitted_nonces(&self) -> impl Iterator<Item = u64> {
        let submitted = self.submitted();
        submitted.filter_map(|ballot| Some(ballot.reservation.as_ref()?.nonce))
    }

    fn item(&self, nonce: u64, first_submitted: u64) -> Option<Item> {
        let ballot = self.observable(self.reserved_for(nonce)?)?;
        let reservation = ballot.reservation.as_ref()?;
        let is_certified = ballot.certificate.is_some();
        let is_unused = ballot
            .observed
            .as_ref()
            .is_some_and(|seen| seen.tx_hash.is_empty());
        let (task, is_approved) = match ballot.state {
            BallotState::Submitted if ballot.given_up => (Task::Cancel, true),
            BallotState::Failed if ballot.given_up && is_unused && self.keeps_attempts() => {
                (Task::Cancel, true)
            }
            BallotState::Submitted if ballot.tx_id.is_rules() => {
                // A handover moves the money away, so every earlier payment must have ended first.
                (Task::HandOver, is_certified && nonce == first_submitted)
            }
            BallotState::Submitted => (Task::Pay, is_certified),
            _ => return None,
        };
        // An attempt from another starting point would not exclude the earlier ones.
        let is_current =
            nonce >= self.attempts.start_nonce && reservation.account == self.rules.chain().account;
        Some(Item {
            task,
            payload: reservation.payload.clone(),
            rules: ballot.rules.clone(),
            is_ready: is_approved && is_current,
            waited_ms: 0,
        })
    }

    /// The attempt that a draft would become now.
    ///
    /// # Errors
    /// A human-readable reason why the state would refuse it.
    pub fn build_attempt(&self, by: &NodeId, draft: Draft) -> Result<Attempt, String> {
        let chain = self
            .rules
            .settlement()
            .attempts()
            .ok_or("this chain has no attempts")?;
        let nonces = draft.nonces.clone();
        if nonces
            .end
            .checked_sub(nonces.start)
            .is_none_or(|count| count > chain.most_nonces())
        {
            return Err(format!(
                "an attempt covers 0 to {} nonces",
                chain.most_nonces()
            ));
        }
        // Finding the first nonce takes time, and a single payment does not depend on it.
        let is_change = self
            .reserved_for(nonces.start)
            .is_some_and(|tx_id| tx_id.is_rules());
        let first = match self.keeps_attempts() || is_change {
            true => self.submitted_nonces().min(),
            false => Some(nonces.start),
        };
        let first = first.ok_or("no ballot is SUBMITTED")?;
        // Members sign what the state accepts, so an attempt may cover only ballots that t members
        // have certified or given up.
        let ready = |nonce| match self.item(nonce, first) {
            Some(item) if item.is_ready => Ok((nonce, item)),
            _ => Err(format!("nonce {nonce} does not wait for an attempt")),
        };
        ready(nonces.start)?;
        let work = self.work_on(nonces.map(ready).collect::<Result<_, _>>()?);
        let with = |task| {
            work.items
                .iter()
                .filter(move |(_, item)| item.task == task)
                .map(|(nonce, _)| *nonce)
        };
        let is_handover = with(Task::HandOver).next().is_some();
        if is_handover && work.items.len() > 1 {
            return Err("a handover needs an attempt of its own".into());
        }
        let mut built = chain.build(&draft, &work)?;
        if chain.proposer_pays() {
            // Otherwise a liar could copy a draft, take its place, and never send it.
            built.id = blake3::keyed_hash(&built.id, by.as_str().as_bytes()).into();
        }
        Ok(Attempt {
            built,
            draft,
            by: by.clone(),
            rules: self.rules.clone(),
            cancelled: with(Task::Cancel).collect(),
            is_handover,
            segment: self.head.number,
            time_ms: self.time_ms,
            signatures: BTreeMap::new(),
        })
    }

    /// Whether everything that an attempt pays is still SUBMITTED, and has not been given up.
    pub fn still_wants(&self, attempt: &Attempt) -> bool {
        let mut paid = attempt
            .draft
            .nonces
            .clone()
            .filter(|nonce| attempt.pays(*nonce));
        paid.all(|nonce| {
            let ballot = self
                .reserved_for(nonce)
                .and_then(|tx_id| self.ballot(tx_id));
            ballot.is_some_and(|ballot| ballot.state == BallotState::Submitted && !ballot.given_up)
        })
    }

    /// Whether a member's signatures would bring an attempt closer to completion.
    pub fn awaits_signature(&self, id: &AttemptId, by: &NodeId) -> bool {
        self.attempt(id).is_some_and(|attempt| {
            attempt.rules.keeps(&self.rules, by)
                && !attempt.is_complete()
                && !attempt.signatures.contains_key(by)
                && self.still_wants(attempt)
        })
    }

    pub(super) fn take_attempt(&mut self, said: Signed<AttemptBody>) -> Option<()> {
        // Released nodes ignore these statements, so they must have no effect on other chains.
        self.rules.settlement().attempts()?;
        let by = said.node_id;
        let AttemptBody { number, draft } = said.body;
        // Anybody can write an old proposal again, which must not use up its signer's quota.
        if number < self.next_attempt(&by, self.time_ms)? {
            return None;
        }
        // With an anchor, a refused draft counts too, because building a large one takes time.
        let cost = u64::from(self.keeps_attempts());
        let own = self.attempts.proposers.entry(by.clone()).or_default();
        own.number = number;
        own.used += cost;
        own.last_ms = self.time_ms;
        let attempt = self.build_attempt(&by, draft).ok()?;
        if self.attempt(&attempt.built.id).is_none() && self.has_room_for(&attempt, self.time_ms) {
            self.forget_attempts();
            self.attempts.all.push(Arc::new(attempt));
        }
        Some(())
    }

    pub(super) fn take_attempt_signature(
        &mut self,
        said: Signed<AttemptSignatureBody>,
    ) -> Option<()> {
        let by = said.node_id;
        let AttemptSignatureBody {
            attempt: id,
            signatures,
        } = said.body;
        if !self.awaits_signature(&id, &by) {
            return None;
        }
        let attempt = self
            .attempts
            .all
            .iter_mut()
            .rfind(|attempt| attempt.built.id == id)?;
        let chain = attempt.rules.settlement().attempts()?;
        // An attempt takes only t signatures, so a false one would leave it complete but invalid.
        if !chain.verifies(attempt, &by, &signatures) {
            return None;
        }
        let attempt = Arc::make_mut(attempt);
        attempt.signatures.insert(by, signatures);
        attempt.time_ms = self.time_ms;
        if attempt.is_complete() {
            self.attempts.renew_quotas();
        }
        Some(())
    }

    /// Drops the attempts after which the chain paid a ballot more than a day ago. Until then a
    /// reorganisation can bring a losing rival back, and the next attempt may need its parent.
    fn forget_attempts(&mut self) {
        if !self.keeps_attempts() {
            return;
        }
        let paid = self.last_collected.get(&BallotState::Confirmed).copied();
        let waiting = self.submitted_nonces().min().unwrap_or(u64::MAX);
        self.attempts.all.retain(|attempt| {
            Some(attempt.draft.nonces.end) > paid || attempt.draft.nonces.end >= waiting
        });
    }

    /// Drops the attempts of a ballot that has ended, unless observers need them. Their fees still
    /// count towards the ceilings.
    pub(super) fn end_attempts(&mut self, nonce: u64, outcome: ChainOutcome) {
        let Some(exclusion) = self.rules.exclusion() else {
            return;
        };
        if self.keeps_attempts() {
            return;
        }
        let own = &mut self.attempts;
        let hour = self.time_ms / HOUR_MS;
        match outcome {
            ChainOutcome::NonceTaken if nonce >= own.start_nonce => own.lost_nonce = Some(nonce),
            ChainOutcome::Undone => drop(own.lost_nonce.take_if(|lost| *lost == nonce)),
            ChainOutcome::Confirmed if exclusion == Exclusion::Marker => {
                let lowest = own
                    .lowest_paid
                    .entry(self.time_ms / DAY_MS)
                    .or_insert(nonce);
                *lowest = nonce.min(*lowest);
            }
            _ => {}
        }
        let ended = own
            .all
            .extract_if(.., |attempt| attempt.draft.nonces.start == nonce);
        let ended =
            Vec::from_iter(ended.filter(|attempt| !attempt.only_cancels() && !attempt.is_handover));
        for member in self.rules.members().map(|member| &member.node_id) {
            let signed = ended
                .iter()
                .filter(|attempt| attempt.is_complete() || attempt.signatures.contains_key(member));
            if let Some(fee) = signed
                .filter(|attempt| attempt.concerns(member))
                .map(|attempt| attempt.built.fee)
                .max()
            {
                let sum = own.spent.entry((hour, member.clone())).or_default();
                *sum = sum.saturating_add(fee);
            }
        }
        own.spent.retain(|(at, _), _| at + 48 > hour);
    }

    /// Follows the rules that have just taken effect.
    pub(super) fn restart_attempts(&mut self) {
        self.attempts.proposers.clear();
        if self.rules.starts_afresh() {
            self.attempts.start_nonce = self.reserved_nonces().end;
            self.attempts.lost_nonce = None;
        }
    }
}
