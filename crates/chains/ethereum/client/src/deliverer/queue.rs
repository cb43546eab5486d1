//! Decides what a node sends and when. For each new head, call [`Queue::see`] and then
//! [`Queue::next`]. Waits are counted in steps, which take at least a block and two seconds.
//!
//! | under way, at the wallet's nonce n | the wallet's next nonce | then |
//! |-|-|-|
//! | nothing | | send what can go, if it is this node's turn |
//! | a transaction | above n | it is in a block; as with nothing |
//! | the same, and the account's nonce has not moved | above n | wait twice as long as the last time, and send with more gas |
//! | a transaction | below n | a reorganisation undid what was before it; as with nothing |
//! | a transaction | n, for fewer than 2 steps | wait |
//! | one that was refused | n, after 1 step | send another; its fee is only higher if the fee was the cause |
//! | one that no endpoint has, and that could still go | n, for longer | send the same bytes, once |
//! | a transaction | n, for longer | send another with what has come since, if there is a reason for a higher fee; else repeat it or wait |
//! | one with a payment that was given up | n | replace it at once |
//! | one with a payment that was recalled | n | never send those bytes again |
//!
//! What can go are the approvals from the account's next nonce on, without a gap. The node
//! whose wallet moved that nonce last sends at once. The others send when the first approval
//! has waited for 5, 10, 15 … steps, by their places among the members.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_engine::Delivery;
use quorate_ethereum_rules::Word;

use crate::Head;
use crate::fees::Fees;
use crate::refusal::{Refusal, is_known};
use crate::rpc::RpcError;
use crate::wallet::{Signed, Standing};

/// Steps that each node leaves to those before it.
pub(super) const PATIENCE: u64 = 5;

/// Steps after which a transaction that is in no block pays more.
const LATE: u64 = 2;

/// Steps after which operators are told that accepted transactions reach no block.
const LINGERS: u64 = 25;

/// Plain payments in one bundle: those behind them could not have gone yet.
const AT_ONCE: usize = 260;

/// The approvals in hand, and the one transaction that carries some of them.
pub(super) struct Queue {
    /// This node's place among the members, from 0.
    place: u64,
    approvals: BTreeMap<u64, Waiting>,
    /// The approvals that the engine has taken back. A cancellation must still displace them from pools.
    recalled: BTreeMap<u64, Waiting>,
    under_way: Option<UnderWay>,
    /// The account's next nonce at the head before.
    nonce: Option<u64>,
    /// This node's wallet moved it there.
    was_last: bool,
    gap: Option<Gap>,
    futile: Option<Futile>,
}

/// A nonce without an approval. The Safe executes in order, so later approvals wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    pub(super) nonce: u64,
    /// The step since which they wait.
    pub(super) since: u64,
}

/// Transactions of this node that were executed and did not move the account's nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Futile {
    /// The account's nonce.
    nonce: u64,
    pub(super) times: u32,
    /// The extra gas of the last one.
    pub(super) extra: u64,
    /// The step before which nothing is sent.
    pub(super) until: u64,
}

/// Transactions in a row that no endpoint took.
#[derive(Clone, Debug)]
pub(super) struct Refused {
    pub(super) kind: Refusal,
    /// What the endpoint said last.
    pub(super) words: String,
    pub(super) times: u32,
}

impl Refused {
    pub(super) fn after(before: Option<&Self>, error: &RpcError) -> Self {
        Self {
            kind: Refusal::of(error),
            words: error.to_string(),
            times: before.map_or(0, |before| before.times).saturating_add(1),
        }
    }
}

/// How many hashes of replaced or refused transactions are remembered for one nonce.
const HASHES: usize = 64;

struct Waiting {
    delivery: Delivery,
    /// The first step at which nothing stood in its way.
    free_since: Option<u64>,
}

/// A wallet transaction that may be in the next block.
#[derive(Clone, Debug)]
pub(super) struct UnderWay {
    /// The wallet's nonce.
    pub(super) nonce: u64,
    /// The account's nonces of the approvals in it.
    pub(super) carries: Range<u64>,
    pub(super) fees: Fees,
    /// The gas that each approval gets beside its floor.
    extra: u64,
    /// The fees of the last transaction with this nonce that an endpoint took.
    taken: Option<Fees>,
    pub(super) signed: Signed,
    /// What was sent at this nonce before.
    pub(super) before: Vec<Word>,
    /// The step at which it was sent.
    pub(super) since: u64,
    pub(super) refused: Option<Refused>,
    /// It was sent twice.
    is_repeated: bool,
    /// Since which step endpoints have accepted transactions for its first approval.
    accepted: u64,
    /// It was refused, and the one that it is to replace is outdated.
    is_urgent: bool,
    /// Something else is to go at a nonce that it carries.
    pub(super) is_outdated: bool,
}

impl UnderWay {
    pub(super) fn new(
        nonce: u64,
        carries: Range<u64>,
        fees: Fees,
        extra: u64,
        signed: Signed,
        step: u64,
    ) -> Self {
        Self {
            nonce,
            carries,
            fees,
            extra,
            taken: Some(fees),
            signed,
            before: Vec::new(),
            since: step,
            refused: None,
            is_repeated: false,
            accepted: step,
            is_urgent: false,
            is_outdated: false,
        }
    }

    /// Records that the same bytes were sent again, and the error if no endpoint took them.
    pub(super) fn repeated(&mut self, step: u64, error: Option<&RpcError>) {
        self.is_repeated = true;
        self.since = step;
        // An endpoint that already has these bytes has not refused them.
        let error = error.filter(|error| !is_known(error));
        self.refused = error.map(|error| Refused::after(self.refused.as_ref(), error));
    }

    /// Any of them may be in a block.
    pub(super) fn hashes(&self) -> Vec<Word> {
        let mut all = self.before.clone();
        all.push(self.signed.hash);
        all
    }
}

/// What to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Nothing before the next head.
    Wait,
    /// Send the same bytes once more.
    Repeat,
    /// Send a bundle of what can go, for this much.
    Send(Fees),
    /// Something could go, and the ceiling does not allow what it costs.
    TooDear,
    /// A transaction with these fees waits, and the ceiling allows no replacement.
    Stuck(Fees),
    /// What is under way is lost, and nothing is left of it to deliver.
    Forget,
}

impl Queue {
    pub(super) fn new(place: u64) -> Self {
        Self {
            place,
            approvals: BTreeMap::new(),
            recalled: BTreeMap::new(),
            under_way: None,
            nonce: None,
            was_last: false,
            gap: None,
            futile: None,
        }
    }

    /// Takes an approval; the latest for a nonce counts. Returns whether it replaces another one.
    pub(super) fn take(&mut self, delivery: Delivery) -> bool {
        // An approval that merely returns waits for its turn again, or all nodes would send it at once.
        let recalled = self.recalled.remove(&delivery.nonce);
        let recalled = recalled.filter(|before| before.delivery.call != delivery.call);
        let before = self.approvals.get(&delivery.nonce).or(recalled.as_ref());
        let free_since = before.and_then(|before| before.free_since);
        let replaces = before.is_some_and(|before| before.delivery.call != delivery.call);
        if replaces {
            // A cancellation must not wait because the payment that it replaces had too little gas.
            self.futile.take_if(|futile| futile.nonce == delivery.nonce);
            if let Some(sent) = &mut self.under_way {
                sent.is_outdated |= sent.carries.contains(&delivery.nonce);
            }
        }
        let waiting = Waiting {
            delivery,
            free_since,
        };
        self.approvals.insert(waiting.delivery.nonce, waiting);
        replaces
    }

    /// Forgets the transaction under way, as a start of the node does. Recalled approvals stay recalled.
    pub(super) fn keep_only_approvals(&mut self) {
        *self = Self {
            approvals: std::mem::take(&mut self.approvals),
            recalled: std::mem::take(&mut self.recalled),
            ..Self::new(self.place)
        };
    }

    /// Sets all approvals aside, until [`Self::take`] gets them again.
    pub(super) fn recall(&mut self) {
        self.recalled.append(&mut self.approvals);
    }

    /// Whether the transaction under way has an approval that must not be sent now.
    pub(super) fn carries_recalled(&self) -> bool {
        let sent = self.under_way.as_ref();
        sent.is_some_and(|sent| self.recalled.range(sent.carries.clone()).next().is_some())
    }

    /// Looks at a head. Forgets what is final; what a reorganisation undid can go again.
    pub(super) fn see(&mut self, head: &Head) {
        self.approvals = self.approvals.split_off(&head.final_nonce);
        self.recalled = self.recalled.split_off(&head.final_nonce);
        if self.nonce.is_some_and(|before| before < head.nonce) {
            self.was_last = false;
        }
        self.nonce = Some(head.nonce);
        for (_, done) in self.approvals.range_mut(..head.nonce) {
            done.free_since = None;
        }
        let at_once = self.approvals.range_mut(head.nonce..).take(AT_ONCE);
        for ((nonce, waiting), expected) in at_once.zip(head.nonce..) {
            if *nonce != expected {
                break;
            }
            waiting.free_since.get_or_insert(head.step);
        }
        let behind = self.approvals.range(head.nonce..).next_back();
        let missing = (head.nonce..).find(|nonce| !self.approvals.contains_key(nonce));
        self.gap = match (behind, missing) {
            (Some((last, _)), Some(missing)) if *last > missing => {
                let known = self.gap.filter(|gap| gap.nonce == missing);
                Some(Gap {
                    nonce: missing,
                    since: known.map_or(head.step, |gap| gap.since),
                })
            }
            _ => None,
        };
    }

    /// The transaction under way, if the wallet's next nonce shows that it is in a block.
    /// Whose wallet moved the account's nonce last is guessed by that, until
    /// [`Queue::moved_nothing`].
    pub(super) fn settle(&mut self, head: &Head, wallet_nonce: u64) -> Option<UnderWay> {
        let done = self.under_way.take_if(|sent| sent.nonce != wallet_nonce)?;
        let from = done.carries.start;
        let until = done.carries.end;
        // A lower nonce of the wallet means that a reorganisation has undone an earlier transaction.
        let is_in_a_block = done.nonce < wallet_nonce;
        if is_in_a_block && from < head.nonce && head.nonce <= until {
            self.was_last = true;
        }
        // The failure of a given-up payment says nothing about the gas that its cancellation needs.
        if is_in_a_block && head.nonce == from && !done.is_outdated {
            // Each such transaction costs gas, so the pause doubles.
            let times = self.futile(head).map_or(0, |futile| futile.times) + 1;
            self.futile = Some(Futile {
                nonce: from,
                times,
                extra: done.extra,
                until: head.step + (PATIENCE << (times - 1).min(16)),
            });
        }
        is_in_a_block.then_some(done)
    }

    /// Records a transaction that was sent, and the error if no endpoint took it.
    pub(super) fn sent(&mut self, mut sent: UnderWay, error: Option<&RpcError>) {
        let before = self.under_way.take();
        if let Some(error) = error {
            let refused = before.as_ref().and_then(|before| before.refused.as_ref());
            sent.refused = Some(Refused::after(refused, error));
            sent.taken = before.as_ref().and_then(|before| before.taken);
            sent.is_urgent = before
                .as_ref()
                .is_some_and(|replaced| replaced.is_outdated || replaced.is_urgent);
        } else if let Some(replaced) = &before
            && replaced.refused.is_none()
            && replaced.carries.start == sent.carries.start
        {
            // The same payment still waits, so a replacement must not put off the warning.
            sent.accepted = replaced.accepted;
        }
        sent.before = before.map(|before| before.hashes()).unwrap_or_default();
        sent.before.retain(|hash| *hash != sent.signed.hash);
        sent.before
            .drain(..sent.before.len().saturating_sub(HASHES));
        self.under_way = Some(sent);
    }

    /// The transactions that did not move the account's current nonce.
    pub(super) fn futile(&self, head: &Head) -> Option<Futile> {
        self.futile.filter(|futile| futile.nonce == head.nonce)
    }

    /// Why the transaction under way was not taken.
    pub(super) fn refused(&self) -> Option<&Refused> {
        self.under_way.as_ref()?.refused.as_ref()
    }

    /// The fees of the transaction under way, if it was accepted long ago.
    pub(super) fn lingering(&self, head: &Head) -> Option<Fees> {
        let sent = self
            .under_way
            .as_ref()
            .filter(|sent| sent.refused.is_none())?;
        (head.step.saturating_sub(sent.accepted) >= LINGERS).then_some(sent.fees)
    }

    /// An endpoint shows the transaction under way, whatever it has answered to the send.
    pub(super) fn found(&mut self) {
        if let Some(sent) = &mut self.under_way {
            sent.refused = None;
            sent.taken = Some(sent.fees);
            sent.is_urgent = false;
        }
    }

    /// A transaction of this node did nothing: another one's came first, or an endpoint
    /// lies. The next one waits as if nobody had tried, for each costs gas.
    pub(super) fn moved_nothing(&mut self, head: &Head) {
        self.was_last = false;
        if let Some(first) = self.approvals.get_mut(&head.nonce) {
            first.free_since = Some(head.step);
        }
    }

    /// What can go, in order.
    pub(super) fn free(&self, head: &Head) -> impl Iterator<Item = &Delivery> {
        let from = self.approvals.range(head.nonce..).zip(head.nonce..);
        from.take_while(|((nonce, _), expected)| *nonce == expected)
            .map(|((_, waiting), _)| &waiting.delivery)
    }

    /// What can go in one transaction. A change of owners and a batch travel alone, because their
    /// gas is measured when they are the account's next transaction.
    pub(super) fn bundle(&self, head: &Head) -> impl Iterator<Item = &Delivery> {
        let change = self
            .free(head)
            .position(|delivery| delivery.changes_owners || delivery.is_batch);
        let most = match &self.under_way {
            // More cancellations may follow, and each would raise the fee of a bundle with its nonce.
            Some(sent) if sent.is_outdated && !sent.before.is_empty() => 1,
            _ => change.map_or(usize::MAX, |at| at.max(1)),
        };
        self.free(head).take(most)
    }

    /// Whether there is anything to do that needs to know how the wallet is.
    pub(super) fn is_busy(&self, head: &Head) -> bool {
        self.under_way.is_some() || self.is_our_turn(head)
    }

    fn is_our_turn(&self, head: &Head) -> bool {
        let first = self.approvals.get(&head.nonce);
        let Some(since) = first.and_then(|first| first.free_since) else {
            return false;
        };
        // Nodes take turns, because every wallet that sends the same approval pays for gas.
        let patience = if self.was_last {
            0
        } else if head.nonce == 0 {
            // Nobody has delivered anything yet.
            PATIENCE * self.place
        } else {
            PATIENCE * (self.place + 1)
        };
        let rests = self
            .futile(head)
            .is_some_and(|futile| head.step < futile.until);
        !rests && head.step.saturating_sub(since) >= patience
    }

    /// The transaction under way, if it should have been in a block by now.
    pub(super) fn late(&self, head: &Head) -> Option<&UnderWay> {
        let sent = self.under_way.as_ref()?;
        let patience = match sent {
            // The next block could make the payment that was given up.
            sent if sent.is_outdated => 0,
            sent if sent.refused.is_some() => 1,
            _ => LATE,
        };
        (head.step.saturating_sub(sent.since) >= patience).then_some(sent)
    }

    /// What to do now. `is_lost`: no endpoint has the transaction that is late.
    pub(super) fn next(
        &self,
        head: &Head,
        wallet: &Standing,
        ceiling: u128,
        is_lost: bool,
    ) -> Next {
        let Some(first) = self.free(head).next() else {
            return if is_lost { Next::Forget } else { Next::Wait };
        };
        let bid = wallet.bidding(ceiling);
        let is_too_dear = wallet.price() > ceiling;
        let afresh = match is_too_dear {
            true => Next::TooDear,
            false => Next::Send(bid.first()),
        };
        let sent = match self.late(head) {
            Some(sent) => sent,
            None if self.under_way.is_none() && self.is_our_turn(head) => return afresh,
            None => return Next::Wait,
        };
        let refusal = sent.refused.as_ref().map(|refused| refused.kind);
        let is_fair = |fees: &Fees| fees.tip <= bid.most_tip();
        let is_short = bid.exceeds(sent.fees);
        // The same bytes will do only if they are still wanted, and a block could still include them.
        let repeats = is_lost
            && sent.carries.start == first.nonce
            && !sent.is_outdated
            && !self.carries_recalled()
            && sent.fees.max >= wallet.base_fee;
        let raised = match refusal {
            // The pool holds an earlier transaction of this wallet, for example after a restart.
            // That justifies no more than a fair tip.
            Some(Refusal::Rival) if !sent.is_urgent => bid
                .after(sent.fees, refusal)
                .or_else(|| bid.tip_only(sent.fees, bid.most_tip())),
            // The rival makes a given-up payment, so it is outbid even above a fair tip.
            Some(Refusal::Rival) => bid
                .over(sent.fees)
                .or_else(|| bid.tip_only(sent.fees, bid.most_tip())),
            // The pool demands more than the reported price, so only the ceiling limits the fee.
            Some(Refusal::Underpriced) => bid
                .over(sent.fees)
                .or_else(|| bid.tip_only(sent.fees, ceiling)),
            // These failures say nothing about the fee, so they must not raise it.
            Some(Refusal::Unanswered | Refusal::Forbidden | Refusal::Other)
                if repeats && sent.is_repeated && !is_short && is_fair(&sent.fees) =>
            {
                return Next::Repeat;
            }
            // This one is in no pool, so only the one before it has to be outbid.
            Some(_) => sent
                .taken
                .and_then(|taken| bid.over(taken))
                .filter(|fees| sent.is_urgent || is_fair(fees)),
            // A cancellation must displace the payment. If no pool shows that, a fair tip is the limit.
            None if sent.is_outdated => {
                bid.over(sent.fees).filter(|fees| !is_lost || is_fair(fees))
            }
            // One loss is no evidence that the fee was too low.
            None if repeats && !sent.is_repeated => return Next::Repeat,
            // Another wallet has delivered, which says nothing about this one's fee.
            None if is_lost && sent.carries.start != first.nonce => None,
            // A transaction that was not repeated because of a pause has not failed to get in.
            None if is_lost && self.carries_recalled() => None,
            None => bid.after(sent.fees, None),
        };
        match raised {
            Some(fees) => Next::Send(fees),
            // The pool may have dropped what it held, so the fee starts again at the market's.
            None if refusal.is_some() => afresh,
            None if repeats && !is_short && is_fair(&sent.fees) => Next::Repeat,
            None if is_lost || is_too_dear => afresh,
            None if is_short || sent.is_outdated => Next::Stuck(sent.fees),
            None => Next::Wait,
        }
    }

    /// What is under way, to be changed when something was sent.
    pub(super) fn under_way(&mut self) -> &mut Option<UnderWay> {
        &mut self.under_way
    }

    /// The nonce for which approvals are missing while others wait behind it, and since
    /// which step.
    pub(super) fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// How many approvals wait.
    pub(super) fn waiting(&self, head: &Head) -> usize {
        self.approvals.range(head.nonce..).count()
    }
}

#[cfg(test)]
mod tests;
