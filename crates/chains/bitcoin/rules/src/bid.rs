//! Chooses which of the signed rivals to send, and finds what a replacement must and may pay.
//!
//! A node begins with the cheapest rival, and moves to a dearer one only on its own evidence. Rates are
//! in satoshis for 1,000 vB.

use quorate_protocol::attempt::{Attempt, Cause, Ceilings, Work};
use quorate_protocol::multisig::Wait;
use quorate_protocol::sends::{Sends, Sent};

use crate::account::Account;
use crate::payments::btc;
use crate::transaction::{FIXED_OUTPUTS, txid_of, vsize};

/// The lowest target, which is 2 sat/vB. Every node relays half of it.
pub const LEAST_RATE: u64 = 2_000;

/// The lowest rate that every node relays.
pub(crate) const RELAY_RATE: u64 = LEAST_RATE / 2;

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

/// A rate for a message.
pub(crate) fn per_vbyte(rate: u64) -> String {
    format!("{}.{} sat/vB", rate / 1_000, rate % 1_000 / 100)
}

/// The small fee for one anchor.
#[derive(Clone, Copy)]
pub(crate) struct SmallFee {
    pub(crate) limit: u64,
    /// Whether a block has passed since a rival was completed. Only then may a replacement pay it.
    pub(crate) is_due: bool,
}

/// An attempt whose inputs are unspent.
#[derive(Clone, Copy)]
pub(crate) struct Rival<'a> {
    pub(crate) attempt: &'a Attempt,
    pub(crate) fee: u64,
    pub(crate) size: u64,
    /// See [`Work::is_outdated`].
    pub(crate) is_outdated: bool,
    /// See [`Work::signed_here`].
    is_signed_here: bool,
}

impl<'a> Rival<'a> {
    pub(crate) fn of(attempt: &'a Attempt, work: &Work) -> Option<Self> {
        Some(Self {
            attempt,
            fee: attempt.built.fee,
            size: vsize(attempt)?,
            is_outdated: work.is_outdated(attempt),
            is_signed_here: work.signed_here.contains(&attempt.built.id),
        })
    }

    /// A replacement must raise the rate by a quarter, and must add 1 sat/vB to the total fee, even if
    /// it is smaller.
    fn outbid(&self, size: u64) -> u64 {
        (self.fee + size).max(self.fee.saturating_mul(5 * size).div_ceil(4 * self.size))
    }

    pub(crate) fn rate(&self) -> u64 {
        self.fee.saturating_mul(1_000) / self.size
    }

    fn replaces(&self, other: &Self) -> bool {
        self.fee >= other.outbid(self.size)
    }
}

/// The lowest fee with which a transaction of this size replaces all these rivals.
fn outbid(rivals: &[Rival<'_>], size: u64) -> u64 {
    rivals
        .iter()
        .map(|rival| rival.outbid(size))
        .max()
        .unwrap_or(0)
}

/// What a transaction waits for.
pub(crate) struct Obstacle {
    pub(crate) cause: Cause,
    /// A human-readable sentence, with the remedy if there is one.
    pub(crate) detail: String,
}

/// Why a rival will not do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// It has waited in a mempool. Empty blocks or an endpoint without peers can cause that too.
    Waited,
    /// The estimate or the mempool demands more.
    Underpriced,
}

/// The dearest rival that [`Bid::among`] has chosen so far.
#[derive(Clone, Copy)]
struct JudgedRival<'a> {
    rival: Rival<'a>,
    evidence: Option<Evidence>,
}

/// What a node concludes about the rivals for one anchor.
pub(crate) struct Bid<'a> {
    /// This node's target.
    pub(crate) rate: u64,
    /// The highest rate that waiting alone can justify.
    reach: u64,
    small_fee: SmallFee,
    /// The incomplete rivals that make a given-up payment, at a fee that this node could have
    /// signed too. Their signers will want to outbid them.
    plausible: Vec<Rival<'a>>,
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
    /// Whether the mempool may have refused the rival to send for a given-up payment that the log
    /// shows as unsigned. The log drops the signatures that arrive after a give-up, but whoever has
    /// seen them can still send that payment.
    meets_hidden_payment: bool,
}

impl<'a> Bid<'a> {
    /// Goes through the complete rivals until one will do. They must ascend by their fees.
    pub(crate) fn among(
        rivals: &[Rival<'a>],
        sends: &Sends,
        terms: Terms,
        small: SmallFee,
    ) -> Self {
        let rate = terms.rate.unwrap_or(0).clamp(LEAST_RATE, HIGHEST_RATE);
        // Without an estimate, this node cannot call any rate that a mempool takes too high.
        let high = 2 * if terms.rate.is_some() {
            rate
        } else {
            HIGHEST_RATE
        };
        // The endpoint may not pass transactions on, so waiting justifies only 2.5 times the
        // target, or the replacement of a rival that pays less than the latest block has paid.
        let reach = (rate * 5 / 2).max(terms.block_rate.min(HIGHEST_RATE) * 5 / 4);
        let mut current = Vec::new();
        let mut outdated = Vec::new();
        let mut plausible = Vec::new();
        for &rival in rivals {
            let is_complete = rival.attempt.is_complete();
            if !rival.is_outdated {
                current.extend(is_complete.then_some(rival));
            } else if is_complete || rival.is_signed_here {
                // Liars can complete in secret what this node has signed.
                outdated.push(rival);
            } else if rival.fee <= at_rate(rival.size, reach).max(small.limit) {
                plausible.push(rival);
            }
        }
        // A cancellation must outbid every rival that makes a given-up payment, unless the ceiling
        // forbids that. Such a rival may be in no mempool, so a cheaper cancellation is still sent.
        let cost = |rival: &Rival<'_>| {
            Some(rival.outbid(Account::of(&rival.attempt.rules)?.vsize(1, FIXED_OUTPUTS)))
        };
        let too_dear = outdated.extract_if(.., |rival| cost(rival) > Some(terms.ceilings.max_fee));
        let mut bid = Self {
            rate,
            reach,
            small_fee: small,
            plausible,
            sent: current.first().copied(),
            is_settled: false,
            unaffordable: too_dear.map(|rival| rival.outbid(rival.size)).max(),
            forced: outdated.clone(),
            waited: Vec::new(),
            meets_hidden_payment: false,
        };
        let mut last: Option<JudgedRival<'a>> = None;
        for rival in current {
            let answer = sends.last(&rival.attempt.built.id);
            let evidence = match last {
                // This rival could not displace a given-up payment from a mempool. It is better than
                // none, and wherever it is held instead, it needs no replacement.
                None if rival.fee < outbid(&outdated, rival.size) => {
                    bid.sent = Some(rival);
                    None
                }
                Some(_) if rival.fee < outbid(&outdated, rival.size) => None,
                // A rival with about the same fee gains nothing, but a mempool may have it instead.
                // If its rate is much higher, then it needs no replacement there.
                Some(before) if !rival.replaces(&before.rival) => {
                    let has_similar_rate = rival.rate() < before.rival.rate() * 5 / 4;
                    if has_similar_rate {
                        before.evidence
                    } else {
                        None
                    }
                }
                // That others have signed a dearer rival is no evidence that its fee is needed.
                Some(_)
                    if rival.fee > bid.most(rival.size, high) && answer != Some(&Sent::Held) =>
                {
                    None
                }
                _ => {
                    bid.meets_hidden_payment = matches!(answer, Some(Sent::RivalHeld(_)))
                        && rivals.iter().any(|other| {
                            other.is_outdated
                                && !other.attempt.is_complete()
                                && !rival.replaces(other)
                        });
                    let evidence = bid.judge(&rival, rivals, sends);
                    bid.sent = Some(rival);
                    bid.is_settled = evidence.is_none();
                    last = Some(JudgedRival { rival, evidence });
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

    /// This node's own evidence against a rival, or `None` if the rival will do.
    fn judge(&self, rival: &Rival<'_>, all: &[Rival<'_>], sends: &Sends) -> Option<Evidence> {
        let id = &rival.attempt.built.id;
        let is_twin = |other: &Rival<'_>| {
            other.attempt.built.id != *id
                && !other.is_outdated
                && !other.attempt.signatures.is_empty()
                && !other.replaces(rival)
                && !rival.replaces(other)
        };
        // A payee's child transaction raises the price of a replacement by an unknown amount. But the
        // mempool may also hold a twin that liars have completed, and they could do that at every step.
        let is_pinned = (self.cancels() || !self.forced.is_empty())
            && self.unaffordable.is_none()
            && !all.iter().any(is_twin);
        match sends.last(id) {
            // The target is a quarter above the rival's rate, which is the least step of a replacement.
            _ if rival.fee <= self.rate * rival.size / 1_250 => Some(Evidence::Underpriced),
            Some(Sent::TooCheap(_)) => Some(Evidence::Underpriced),
            // Any block could make the payment that was given up.
            Some(Sent::RivalHeld(_)) if is_pinned && self.cancels() => Some(Evidence::Underpriced),
            _ if sends.held_for(id) < PATIENCE_BLOCKS => None,
            Some(Sent::RivalHeld(_)) if is_pinned => Some(Evidence::Underpriced),
            _ => Some(Evidence::Waited),
        }
    }

    /// Whether a signed rival may make a payment that was given up.
    pub(crate) fn cancels(&self) -> bool {
        self.meets_hidden_payment || self.forced.iter().any(|rival| rival.is_outdated)
    }

    /// If a rival forces an unusual rate, the fee of a replacement with that rival's size. Nothing forces
    /// that rate on further payments and deposits.
    pub(crate) fn cap(&self) -> Option<u64> {
        let dear = self
            .forced
            .iter()
            .filter(|rival| rival.rate() * 5 / 4 > self.reach);
        Some(self.replacement_fee(dear.map(|rival| rival.size).min()?))
    }

    /// The lowest fee with which a transaction of this size replaces the rivals that will not do.
    pub(crate) fn replacement_fee(&self, size: u64) -> u64 {
        outbid(&self.forced, size).max(outbid(&self.waited, size))
    }

    /// The fee at a rate, or what a replacement must pay if that is more.
    pub(crate) fn fee(&self, size: u64, rate: u64) -> u64 {
        at_rate(size, rate).max(self.replacement_fee(size))
    }

    /// The highest fee that this node's evidence justifies, if it accepts rates up to `high` anyway.
    pub(crate) fn most(&self, size: u64, high: u64) -> u64 {
        let waited = outbid(&self.waited, size).min(at_rate(size, self.reach));
        at_rate(size, high)
            .max(outbid(&self.forced, size))
            .max(waited)
            .max(self.without_evidence(size))
    }

    /// The highest fee that this node signs even if it sees no need for a replacement.
    pub(crate) fn without_evidence(&self, size: u64) -> u64 {
        let SmallFee { limit, is_due } = self.small_fee;
        // A liar chooses the size of its unsigned rival, so only one of this size counts in full.
        let step_above_reach = at_rate(size, self.reach).max(limit) * 5 / 4 + size;
        let cancelling = outbid(&self.plausible, size).min(step_above_reach);
        cancelling.max(if is_due { limit } else { 0 })
    }

    /// What the rival that is sent waits for.
    pub(crate) fn wait(&self, sends: &Sends) -> Option<Obstacle> {
        let sent = &self.sent?.attempt.built;
        let subject = format!(
            "transaction {} with a fee of {}",
            txid_of(sent.id),
            btc(sent.fee)
        );
        let Wait { cause, detail } = sends.wait(&sent.id, &subject);
        let is_refused = matches!(sends.last(&sent.id), Some(Sent::RivalHeld(_)));
        let danger = format!("{detail}. That rival may make a payment that was given up");
        Some(match self.unaffordable.map(btc) {
            Some(fee) if is_refused => Obstacle {
                cause: Cause::Fee,
                detail: format!(
                    "{danger}. To replace it, have t trustees raise chain.max_fee to {fee} and restart their nodes at once"
                ),
            },
            _ if is_refused && self.cancels() => Obstacle {
                cause: Cause::Unsent,
                detail: danger,
            },
            _ => Obstacle { cause, detail },
        })
    }
}
