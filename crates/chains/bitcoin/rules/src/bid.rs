//! Chooses which of the signed rivals to send, and finds what a replacement must and may pay.
//!
//! A node begins with the cheapest rival, and moves to a dearer one only on its own evidence. Rates are
//! in satoshis for 1,000 vB.

use quorate_protocol::attempt::{Attempt, Cause, Ceilings, Work};
use quorate_protocol::sends::{Sends, Sent};

use crate::account::Account;
use crate::payments::btc;
use crate::transaction::{FIXED_OUTPUTS, txid_of, vsize};

/// The lowest target, which is 2 sat/vB. Every node relays half of it.
pub const LEAST_RATE: u64 = 2_000;

/// Bitcoin Core refuses more than 10,000 sat/vB, and a signer accepts twice its target.
pub(crate) const HIGHEST_RATE: u64 = 5_000_000;

/// A transaction that a mempool has held for so many blocks is replaced.
const PATIENCE_BLOCKS: u64 = 3;

/// A trustee's settings, and the current fee rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The endpoint's estimate, or the operator's own rate. Without either, a node proposes
    /// [`LEAST_RATE`], and only its ceilings limit the fees that it signs.
    pub rate: Option<u64>,
    /// The fees of the latest block, divided by the size of a full block. It shows when an estimate is
    /// too low.
    pub block_rate: u64,
    /// How long a payment waits for others to share its transaction.
    pub gather_ms: u64,
    /// The limits on fees.
    pub ceilings: Ceilings,
}

/// The fee of a transaction with this size.
pub(crate) fn at_rate(size: u64, rate: u64) -> u64 {
    rate.saturating_mul(size).div_ceil(1_000)
}

/// An attempt whose inputs are unspent.
#[derive(Clone, Copy)]
pub(crate) struct Rival<'a> {
    pub(crate) attempt: &'a Attempt,
    pub(crate) fee: u64,
    pub(crate) size: u64,
    /// See [`Work::is_outdated`].
    pub(crate) is_outdated: bool,
}

impl<'a> Rival<'a> {
    pub(crate) fn of(attempt: &'a Attempt, work: &Work) -> Option<Self> {
        Some(Self {
            attempt,
            fee: attempt.built.fee,
            size: vsize(attempt)?,
            is_outdated: work.is_outdated(attempt),
        })
    }

    /// A replacement must raise the rate by a quarter, and must add 1 sat/vB to the total fee, even if
    /// it is smaller.
    fn outbid(&self, size: u64) -> u64 {
        (self.fee + size).max(self.fee.saturating_mul(5 * size).div_ceil(4 * self.size))
    }

    fn rate(&self) -> u64 {
        self.fee.saturating_mul(1_000) / self.size
    }

    fn replaces(&self, other: &Self) -> bool {
        self.fee >= other.outbid(self.size)
    }
}

fn outbid(rivals: &[Rival<'_>], size: u64) -> u64 {
    rivals.iter().map(|it| it.outbid(size)).max().unwrap_or(0)
}

/// Why a rival will not do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// It has waited in a mempool. Empty blocks or an endpoint without peers can cause that too.
    Waited,
    /// The estimate or the mempool demands more.
    Underpriced,
}

/// What a node concludes about the rivals for one anchor.
pub(crate) struct Bid<'a> {
    /// This node's target.
    pub(crate) rate: u64,
    /// The highest rate that waiting alone can justify.
    reach: u64,
    /// The rival to send.
    pub(crate) sent: Option<Rival<'a>>,
    /// Whether that rival will do.
    pub(crate) is_settled: bool,
    /// The rivals that a new attempt must replace, whatever rate that takes.
    forced: Vec<Rival<'a>>,
    /// The rivals that it must replace within `reach`.
    pub(crate) waited: Vec<Rival<'a>>,
    /// What it would cost to replace a given-up payment, if that is above the ceiling.
    unaffordable: Option<u64>,
}

impl<'a> Bid<'a> {
    /// The rivals must ascend by their fees.
    pub(crate) fn among(rivals: &[Rival<'a>], sends: &Sends, terms: Terms) -> Self {
        let rate = terms.rate.unwrap_or(0).clamp(LEAST_RATE, HIGHEST_RATE);
        let high = 2 * terms.rate.map_or(HIGHEST_RATE, |_| rate);
        let complete = rivals.iter().filter(|it| it.attempt.is_complete());
        let (mut outdated, current): (Vec<Rival<'a>>, Vec<_>) =
            complete.partition(|it| it.is_outdated);
        // Such a rival may be in no mempool, so a cheaper cancellation is still worth sending.
        let cost = |it: &Rival<'_>| {
            Some(it.outbid(Account::of(&it.attempt.rules)?.vsize(1, FIXED_OUTPUTS)))
        };
        let too_dear = outdated.extract_if(.., |it| cost(it) > Some(terms.ceilings.max_fee));
        let mut bid = Self {
            rate,
            reach: (rate * 5 / 2).max(terms.block_rate.min(HIGHEST_RATE)),
            sent: current.first().copied(),
            is_settled: false,
            unaffordable: too_dear.map(|it| it.outbid(it.size)).max(),
            forced: outdated.clone(),
            waited: Vec::new(),
        };
        let mut last: Option<(Rival<'a>, Option<Evidence>)> = None;
        for rival in current {
            let answer = sends.last(&rival.attempt.built.id);
            let evidence = match last {
                _ if rival.fee < outbid(&outdated, rival.size) => Some(Evidence::Underpriced),
                // A rival with about the same fee gains nothing, but a mempool may have it instead.
                // If its rate is much higher, then it needs no replacement there.
                Some((before, evidence)) if !rival.replaces(&before) => {
                    evidence.filter(|_| rival.rate() < before.rate() * 5 / 4)
                }
                Some(_)
                    if rival.fee > bid.most(rival.size, high) && answer != Some(&Sent::Held) =>
                {
                    None
                }
                _ => {
                    let evidence = bid.judge(&rival, rivals, sends);
                    (bid.sent, bid.is_settled, last) =
                        (Some(rival), evidence.is_none(), Some((rival, evidence)));
                    // After a restart, the mempool may already have a later replacement.
                    if bid.is_settled && !matches!(answer, Some(Sent::RivalHeld(_))) {
                        bid.waited.push(rival);
                        break;
                    }
                    evidence.or(Some(Evidence::Waited))
                }
            };
            match evidence {
                Some(Evidence::Underpriced) => bid.forced.push(rival),
                Some(Evidence::Waited) => bid.waited.push(rival),
                None => {}
            }
        }
        bid
    }

    fn judge(&self, rival: &Rival<'_>, all: &[Rival<'_>], sends: &Sends) -> Option<Evidence> {
        let id = &rival.attempt.built.id;
        let is_twin = |it: &Rival<'_>| {
            it.attempt.built.id != *id
                && !it.is_outdated
                && !it.attempt.signatures.is_empty()
                && !it.replaces(rival)
                && !rival.replaces(it)
        };
        // A payee's child transaction raises the price of a replacement by an unknown amount. But the
        // mempool may also hold a twin that liars have completed, and they could do that at every step.
        let is_pinned =
            !self.forced.is_empty() && self.unaffordable.is_none() && !all.iter().any(is_twin);
        match sends.last(id) {
            _ if rival.fee <= self.rate * rival.size / 1_250 => Some(Evidence::Underpriced),
            Some(Sent::TooCheap(_)) => Some(Evidence::Underpriced),
            // Any block could make the payment that was given up.
            Some(Sent::RivalHeld(_)) if is_pinned && self.cancels() => Some(Evidence::Underpriced),
            _ if sends.held_for(id) < PATIENCE_BLOCKS => None,
            Some(Sent::RivalHeld(_)) if is_pinned => Some(Evidence::Underpriced),
            _ => Some(Evidence::Waited),
        }
    }

    /// Whether a signed rival makes a payment that was given up.
    pub(crate) fn cancels(&self) -> bool {
        self.forced.iter().any(|it| it.is_outdated)
    }

    /// If a rival forces an unusual rate, the fee of a replacement with that rival's size. Nothing forces
    /// that rate on further payments and deposits.
    pub(crate) fn cap(&self) -> Option<u64> {
        let dear = self
            .forced
            .iter()
            .filter(|it| it.rate() * 5 / 4 > self.reach);
        Some(self.fee(dear.map(|it| it.size).min()?, 0))
    }

    /// The fee at a rate, or what a replacement must pay if that is more.
    pub(crate) fn fee(&self, size: u64, rate: u64) -> u64 {
        at_rate(size, rate)
            .max(outbid(&self.forced, size))
            .max(outbid(&self.waited, size))
    }

    /// The highest fee that this node's evidence justifies, if it accepts rates up to `high` anyway.
    pub(crate) fn most(&self, size: u64, high: u64) -> u64 {
        let waited = outbid(&self.waited, size).min(at_rate(size, self.reach));
        at_rate(size, high)
            .max(outbid(&self.forced, size))
            .max(waited)
    }

    /// What the rival that is sent waits for.
    pub(crate) fn wait(&self, sends: &Sends) -> Option<(Cause, String)> {
        let sent = &self.sent?.attempt.built;
        let subject = format!(
            "transaction {} with a fee of {}",
            txid_of(sent.id),
            btc(sent.fee)
        );
        let (cause, detail) = sends.wait(&sent.id, &subject);
        let is_refused = matches!(sends.last(&sent.id), Some(Sent::RivalHeld(_)));
        let danger = format!("{detail}. That rival may make a payment that was given up");
        Some(match self.unaffordable.map(btc) {
            Some(fee) if is_refused => (
                Cause::Fee,
                format!(
                    "{danger}. To replace it, have t trustees raise chain.max_fee to {fee} and restart their nodes at once"
                ),
            ),
            _ if is_refused && self.cancels() => (Cause::Unsent, danger),
            _ => (cause, detail),
        })
    }
}
