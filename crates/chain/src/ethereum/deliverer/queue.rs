//! What a node sends, and when: it decides from what the chain shows, never from what an
//! endpoint says of a transaction. For each new head [`Queue::see`], then [`Queue::next`].
//!
//! | under way, at the wallet's nonce n | the wallet's next nonce | then |
//! |-|-|-|
//! | nothing | | what can go, if it is this node's turn |
//! | a transaction | above n | it is in a block; as with nothing |
//! | a transaction | below n | a reorganisation undid what was before it; as with nothing |
//! | a transaction | n, for fewer than 2 blocks | wait; 1 if it was refused |
//! | one that no endpoint has, and that could still go | n, for longer | the same bytes, once |
//! | a transaction | n, for longer | another for a higher fee, with what has come since |
//! | one with a payment that was given up | n | the same, at once |
//!
//! What can go are the approvals from the account's next nonce on, without a gap. It is the
//! turn of whose wallet moved that nonce last, and of the others when the first of them could
//! have gone 5, 10, 15 … blocks ago, by their places among the members.

use std::collections::BTreeMap;

use quorate_engine::Delivery;
use quorate_protocol::evm::Word;

use crate::ethereum::Head;
use crate::ethereum::fees::Fees;
use crate::ethereum::wallet::{Signed, Standing};

/// Blocks that each node leaves to those before it.
pub(super) const PATIENCE: u64 = 5;

/// Blocks after which a transaction that is in none of them pays more.
const LATE: u64 = 2;

/// Plain payments in one bundle: those behind them could not have gone yet.
const AT_ONCE: usize = 260;

/// The approvals in hand, and the one transaction that carries some of them.
pub(super) struct Queue {
    /// This node's place among the members, from 0.
    place: u64,
    approvals: BTreeMap<u64, Waiting>,
    under_way: Option<UnderWay>,
    /// The account's next nonce at the head before.
    nonce: Option<u64>,
    /// This node's wallet moved it there.
    was_last: bool,
    /// What is missing, and since which block others wait for it.
    gap: Option<(u64, u64)>,
}

struct Waiting {
    delivery: Delivery,
    /// The first block at which nothing stood in its way.
    free_since: Option<u64>,
}

/// A wallet transaction that may be in the next block.
#[derive(Clone, Debug)]
pub(super) struct UnderWay {
    /// The wallet's nonce.
    pub(super) nonce: u64,
    /// The account's nonces of the first approval in it, and behind the last.
    pub(super) carries: (u64, u64),
    pub(super) fees: Fees,
    pub(super) signed: Signed,
    /// What was sent at this nonce before.
    pub(super) before: Vec<Word>,
    /// The head when it was sent.
    pub(super) since: u64,
    /// The endpoint would not have it, for whatever reason.
    pub(super) was_refused: bool,
    /// It was sent twice.
    pub(super) is_repeated: bool,
    /// Something else is to go at a nonce that it carries.
    pub(super) is_outdated: bool,
}

impl UnderWay {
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
    /// What is under way is lost, and nothing is left of it to deliver.
    Forget,
}

impl Queue {
    pub(super) fn new(place: u64) -> Self {
        Self {
            place,
            approvals: BTreeMap::new(),
            under_way: None,
            nonce: None,
            was_last: false,
            gap: None,
        }
    }

    /// Takes an approval; the latest for a nonce counts.
    pub(super) fn take(&mut self, delivery: Delivery) {
        let before = self.approvals.get(&delivery.nonce);
        let free_since = before.and_then(|before| before.free_since);
        if let Some(sent) = &mut self.under_way
            && (sent.carries.0..sent.carries.1).contains(&delivery.nonce)
            && before.is_some_and(|before| before.delivery.call != delivery.call)
        {
            sent.is_outdated = true;
        }
        let waiting = Waiting {
            delivery,
            free_since,
        };
        self.approvals.insert(waiting.delivery.nonce, waiting);
    }

    /// Looks at a head. Forgets what is final; what a reorganisation undid can go again.
    pub(super) fn see(&mut self, head: &Head) {
        self.approvals = self.approvals.split_off(&head.final_nonce);
        if self.nonce.is_some_and(|before| before < head.nonce) {
            self.was_last = false;
        }
        self.nonce = Some(head.nonce);
        for (_, done) in self.approvals.range_mut(..head.nonce) {
            done.free_since = None;
        }
        let at_once = self.approvals.range_mut(head.nonce..).take(AT_ONCE);
        let at_once = at_once.zip(head.nonce..);
        for ((_, waiting), _) in at_once.take_while(|((nonce, _), next)| *nonce == next) {
            waiting.free_since.get_or_insert(head.number);
        }
        let behind = self.approvals.range(head.nonce..).next_back();
        let missing = (head.nonce..).find(|nonce| !self.approvals.contains_key(nonce));
        self.gap = match (behind, missing) {
            (Some((last, _)), Some(missing)) if *last > missing => {
                let since = self.gap.filter(|(nonce, _)| *nonce == missing);
                Some(since.unwrap_or((missing, head.number)))
            }
            _ => None,
        };
    }

    /// The transaction under way, if the wallet's next nonce shows that it is in a block.
    /// Whose wallet moved the account's nonce last is guessed by that, until
    /// [`Queue::moved_nothing`].
    pub(super) fn settle(&mut self, head: &Head, wallet_nonce: u64) -> Option<UnderWay> {
        let done = self.under_way.take_if(|sent| sent.nonce != wallet_nonce)?;
        let (from, until) = done.carries;
        let is_in_a_block = done.nonce < wallet_nonce;
        if is_in_a_block && from < head.nonce && head.nonce <= until {
            self.was_last = true;
        }
        is_in_a_block.then_some(done)
    }

    /// A transaction of this node did nothing: another one's came first, or an endpoint
    /// lies. The next one waits as if nobody had tried, for each costs gas.
    pub(super) fn moved_nothing(&mut self, head: &Head) {
        self.was_last = false;
        if let Some(first) = self.approvals.get_mut(&head.nonce) {
            first.free_since = Some(head.number);
        }
    }

    /// What can go, in order.
    pub(super) fn free(&self, head: &Head) -> impl Iterator<Item = &Delivery> {
        let from = self.approvals.range(head.nonce..).zip(head.nonce..);
        from.take_while(|((nonce, _), expected)| *nonce == expected)
            .map(|((_, waiting), _)| &waiting.delivery)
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
        let patience = match () {
            () if self.was_last => 0,
            // Nobody has delivered anything yet.
            () if head.nonce == 0 => PATIENCE * self.place,
            () => PATIENCE * (self.place + 1),
        };
        head.number.saturating_sub(since) >= patience
    }

    /// The transaction under way, if it should have been in a block by now.
    pub(super) fn late(&self, head: &Head) -> Option<&UnderWay> {
        let sent = self.under_way.as_ref()?;
        let patience = match sent {
            sent if sent.is_outdated => 0,
            sent if sent.was_refused => 1,
            _ => LATE,
        };
        (head.number.saturating_sub(sent.since) >= patience).then_some(sent)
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
        let market = wallet.market;
        let is_too_dear = wallet.base_fee.saturating_add(market.tip) > ceiling;
        let Some(sent) = &self.under_way else {
            return match () {
                () if !self.is_our_turn(head) => Next::Wait,
                () if is_too_dear => Next::TooDear,
                () => Next::Send(market.up_to(ceiling)),
            };
        };
        if self.late(head).is_none() {
            return Next::Wait;
        }
        let could_go = sent.carries.0 == first.nonce && sent.fees.max >= wallet.base_fee;
        let repeats = is_lost && could_go && !sent.was_refused && !sent.is_outdated;
        match sent.fees.raised(market, ceiling) {
            _ if repeats && !sent.is_repeated => Next::Repeat,
            Some(fees) => Next::Send(fees),
            None if repeats => Next::Repeat,
            None if is_too_dear => Next::TooDear,
            None => Next::Wait,
        }
    }

    /// What is under way, to be changed when something was sent.
    pub(super) fn under_way(&mut self) -> &mut Option<UnderWay> {
        &mut self.under_way
    }

    /// The nonce for which approvals are missing while others wait behind it, and since
    /// which block.
    pub(super) fn gap(&self) -> Option<(u64, u64)> {
        self.gap
    }

    /// How many approvals wait.
    pub(super) fn waiting(&self, head: &Head) -> usize {
        self.approvals.range(head.nonce..).count()
    }
}

#[cfg(test)]
mod tests;
