//! Chooses when this node proposes an attempt, with which fee, and with which signers.

use std::collections::BTreeSet;

use prost::Message as _;
use quorate_protocol::NodeId;
use quorate_protocol::attempt::{Attempt, Cause, Draft, Plan, Task};
use quorate_protocol::multisig::Wait;
use quorate_protocol::wire::SolanaAttempt;

use super::{Conditions, Planner, Prospect, Signer, fee_at};
use crate::payments::sol;

/// A member's wait before its next attempt grows by three fifths, from the first of these up to the
/// second. Its quota of attempts then lasts until the wait is as long as the log demands anyway.
const FIRST_REST_MS: u64 = 4_000;
const LONGEST_REST_MS: u64 = 3_600_000;

/// While the endpoints take no transactions, the wait doubles from this. It matters only if their
/// answer to an expired transaction is not recognised as a rejection.
const OUTAGE_MS: u64 = 60_000;

impl Planner {
    /// The priority fee to offer. It is bounded, because an endpoint may lose what it has accepted.
    pub(super) fn priority(&self, next: &Conditions<'_>) -> u64 {
        let usual = next.usual();
        let doubled = self.missed(next).max().unwrap_or(0).saturating_mul(2);
        let small = next
            .small_fee
            .saturating_sub(fee_at(0, next.work.rules.threshold()));
        let most = small.max(usual.saturating_mul(5) / 2);
        doubled.min(most).max(usual)
    }

    /// Whether it is time for a further own attempt.
    fn is_due(&self, next: &Conditions<'_>, sent: Option<&Attempt>) -> bool {
        let mut proposers = BTreeSet::new();
        // Each member holds the others off only once, because a liar may never send.
        let is_held_off = next.rivals.iter().any(|rival| {
            let is_first_of_member = proposers.insert(&rival.by);
            (is_first_of_member || rival.by == *next.own) && self.is_live(next, rival)
        });
        // Once sending works again, the attempts that were never sent prolong no wait.
        let tries = next
            .own_rivals()
            .filter(|rival| !self.is_unsent(rival))
            .count();
        let rest_ms = match sent.is_some_and(|attempt| self.is_unsent(attempt)) {
            true => OUTAGE_MS << (next.own_rivals().count() - tries).min(10),
            false => (1..tries).fold(FIRST_REST_MS, |ms, _| LONGEST_REST_MS.min(ms * 8 / 5)),
        };
        let latest = next.own_rivals().next_back();
        !is_held_off && latest.is_none_or(|attempt| self.age(attempt, next.now_ms) >= rest_ms)
    }

    /// Adds a proposal if one is due. Returns the obstacle if the ceiling or the wallet is one.
    pub(super) fn propose(
        &self,
        next: &Conditions<'_>,
        prospect: &Prospect,
        sent: Option<&Attempt>,
        plan: &mut Plan,
        spare: &mut u64,
    ) -> Option<Wait> {
        let wallet = next.wallet()?.address;
        let FeeLimit { max_fee, setting } = next.ceiling();
        // Only the priority fee can give way to a ceiling or to the wallet's balance.
        let fixed = fee_at(0, next.work.rules.threshold()).saturating_add(prospect.rent);
        let most = max_fee.min(*spare);
        let needed = fixed.saturating_add(next.usual());
        let offer = most
            .checked_sub(fixed)
            .map(|room| room.min(self.priority(next)));
        // A fee far below the usual one gets one try, so that the quota is left for a lower price.
        let offer = offer.filter(|fee| sent.is_none() || !next.is_outbid(*fee));
        if let Some(priority_fee) = offer
            && self.is_due(next, sent)
        {
            *spare -= fixed + priority_fee;
            let parameters = SolanaAttempt {
                payer: wallet.0.into(),
                signers: self.signers(next),
                blockhash: next.view.blockhash.0.into(),
                priority_fee,
                rent: prospect.rent,
                cancels: next.item.task == Task::Cancel,
                tokens: prospect.tokens.clone(),
            };
            plan.propose.push(Draft {
                nonces: next.nonce..next.nonce + 1,
                parameters: parameters.encode_to_vec(),
            });
        }
        let is_blocked =
            offer.is_none() && !next.rivals.iter().any(|rival| self.is_live(next, rival));
        let has_missed = self.missed(next).next().is_some();
        // A lowered fee may still land, so the limit is named only once it has held the payment up.
        let is_obstacle = needed > most && (is_blocked || has_missed);
        if !is_obstacle {
            return None;
        }
        let fee = sol(needed);
        if needed > max_fee {
            let why = format!(
                "its fee and its rent of {fee} would exceed {setting}: wait, or raise that setting"
            );
            return Some(Wait::new(Cause::Fee, why));
        }
        let why = format!(
            "this node's gas wallet {wallet} cannot pay {fee} for its fee and its rent: send it SOL"
        );
        Some(Wait::new(Cause::Signatures, why))
    }

    /// The t members that are most likely to sign.
    fn signers(&self, next: &Conditions<'_>) -> Vec<String> {
        let Conditions {
            work, own, item, ..
        } = *next;
        let silent = |member: &NodeId| {
            self.silent.get(&Signer {
                member: member.clone(),
                cancels: item.task == Task::Cancel,
            })
        };
        let mut all = Vec::from_iter(work.rules.members().map(|member| &member.node_id));
        // Every named member must sign, so those that are absent or were silent lately come last.
        all.sort_by_key(|member| (work.absent.contains(member), silent(member), *member != own));
        all.truncate(work.rules.threshold());
        all.sort();
        all.into_iter().map(NodeId::to_string).collect()
    }
}

/// The highest fee that this node's ceilings allow.
struct FeeLimit {
    max_fee: u64,
    /// The setting that it follows from, for a message.
    setting: &'static str,
}

impl Conditions<'_> {
    /// Cancellations and handovers are exempt from the daily ceiling, so that payments cannot use up
    /// what is needed to stop them or to remove a member.
    fn ceiling(&self) -> FeeLimit {
        // Only the dearest rival of a nonce counts, so a new attempt does not add to this fee.
        let counted = self.work.daily_fees.by_slot.get(&(self.nonce, None));
        let others = self.spent - counted.copied().unwrap_or(0);
        let left = self.ceilings.max_daily_fees.saturating_sub(others);
        match self.item.task == Task::Pay && left < self.ceilings.max_fee {
            true => FeeLimit {
                max_fee: left,
                setting: "what is left of chain.max_daily_fees for 24 h",
            },
            false => FeeLimit {
                max_fee: self.ceilings.max_fee,
                setting: "chain.max_fee",
            },
        }
    }
}
