//! Explains why a payment is waiting, by comparing what the replicated log has decided with
//! what the chain shows.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_chain::{Report, TroubleKind};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::BallotState;

/// How many nonce changes are remembered. Payments in older blocks are final.
const REMEMBERED: usize = 512;

/// The problems that delay a payment that is not in a block yet.
const BEFORE: [TroubleKind; 8] = [
    TroubleKind::AccountWrong,
    TroubleKind::Away,
    TroubleKind::Stale,
    TroubleKind::Refused,
    TroubleKind::RateLimited,
    TroubleKind::FeeTooHigh,
    TroubleKind::NonceBlocked,
    TroubleKind::WalletLow,
];

/// The problems that delay a payment that is already in a block.
const AFTERWARDS: [TroubleKind; 7] = [
    TroubleKind::FinalityBroken,
    TroubleKind::Away,
    TroubleKind::EndpointsDisagree,
    TroubleKind::Stale,
    TroubleKind::Refused,
    TroubleKind::RateLimited,
    TroubleKind::FinalityLate,
];

/// Each value of the account's next nonce, with the time at which it was first seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Passed(VecDeque<(u64, u64)>);

impl Passed {
    /// The next nonce at the latest block, at this time: milliseconds since the Unix epoch.
    pub(super) fn note(&mut self, next: u64, now_ms: u64) {
        // A reorganisation takes nonces back.
        while self.0.back().is_some_and(|(known, _)| *known > next) {
            self.0.pop_back();
        }
        if self.0.back().is_none_or(|(known, _)| *known < next) {
            self.0.push_back((next, now_ms));
        }
        if self.0.len() > REMEMBERED {
            self.0.pop_front();
        }
    }

    /// Since when a nonce is used.
    fn used_since(&self, nonce: u64) -> Option<u64> {
        let used = self.0.iter().find(|(next, _)| *next > nonce);
        used.map(|(_, at)| *at)
    }
}

/// Says which trustees do not sign, while too few are left for a payment.
#[derive(Clone, Debug)]
pub struct Shortage {
    /// Names those trustees and their reasons.
    pub description: String,
    /// Whether one of them is paused.
    pub has_pause: bool,
}

/// The information needed to explain why a payment waits.
pub struct Waits {
    pub(super) report: Report,
    pub(super) passed: Passed,
    pub(super) missing: Option<Shortage>,
}

impl Waits {
    /// The payments before this nonce are in blocks.
    pub fn next_nonce(&self) -> u64 {
        self.report.next_nonce
    }

    /// Names the trustees without which a SUBMITTED ballot cannot be signed or confirmed.
    pub fn missing_for(&self, ballot: &Ballot) -> Option<String> {
        if ballot.state != BallotState::Submitted {
            return None;
        }
        let shortage = self.missing.as_ref()?;
        // A resume during the removal of a stolen key would let policies approve the thief's requests.
        let exception = match shortage.has_pause && ballot.tx_id.is_rules() {
            true => {
                ". But a paused trustee signs a change that its operator has let through, so nobody \
                 needs to resume for this change"
            }
            false => "",
        };
        Some(format!("{}{exception}", shortage.description))
    }

    /// Where the payment of a SUBMITTED ballot is, and what holds it up.
    pub fn of(&self, ballot: &Ballot, state: &LogState) -> Option<String> {
        let nonce = ballot.reservation.as_ref()?.nonce;
        let approved = ballot.certificate.is_some() || ballot.given_up;
        if ballot.state != BallotState::Submitted || !ballot.rules.settlement().has_owners() {
            return None;
        }
        let next = self.report.next_nonce;
        let held = |by: &[TroubleKind]| {
            let troubles = self.report.troubles.iter();
            let troubles = troubles.filter(|trouble| by.contains(&trouble.kind));
            troubles
                .map(|trouble| format!("; {}", trouble.detail))
                .collect::<String>()
        };
        if !approved {
            // This node approves nothing while it cannot read the chain or the account is wrong.
            let held = held(&[
                TroubleKind::FinalityBroken,
                TroubleKind::AccountWrong,
                TroubleKind::Away,
                TroubleKind::EndpointsDisagree,
            ]);
            return held.strip_prefix("; ").map(str::to_owned);
        }
        if ballot.rules.settlement().attempts().is_some() {
            // The engine says where such a payment is.
            return held(&AFTERWARDS).strip_prefix("; ").map(str::to_owned);
        }
        let (stands, held) = if nonce < next {
            let stands = format!("nonce {nonce} is used on the chain{}", self.is_final(nonce));
            (stands, held(&AFTERWARDS))
        } else if nonce > next {
            let first = match state.reserved_for(next) {
                Some(tx_id) => format!(
                    "its nonce is {nonce}, and it waits for nonce {next}, which belongs to {tx_id}"
                ),
                None => format!("its nonce is {nonce}, and it waits for nonce {next}"),
            };
            (first, held(&BEFORE))
        } else {
            let stands = format!("its nonce, {nonce}, is the next on the chain");
            (stands, held(&BEFORE))
        };
        Some(stands + &held)
    }

    /// Describes when the transaction that used a nonce is expected to be final.
    fn is_final(&self, nonce: u64) -> String {
        let takes = Duration::try_from_secs_f64(self.report.finality_seconds);
        let takes = takes.ok().filter(|takes| !takes.is_zero());
        let since = self.passed.used_since(nonce).map(Duration::from_millis);
        let until = since.zip(takes).and_then(|(since, takes)| {
            quorate_date::Style::Iso.format((since + takes).as_millis().try_into().ok()?)
        });
        match until {
            Some(until) => format!(", and final at about {until}"),
            None => ", and not final yet".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_chain::Trouble;

    use super::*;
    use quorate_testkit::Script;

    const AT: u64 = 1_795_000_000_000;

    fn fee() -> Trouble {
        Trouble {
            kind: TroubleKind::FeeTooHigh,
            detail: "gas costs 130 gwei, and max_fee_gwei is 100".into(),
        }
    }

    #[test]
    fn a_payment_says_where_it_is_and_what_holds_it() {
        let mut script = Script::paying();
        let first = script.submitted("first", 1);
        let second = script.submitted("second", 2);
        let mut waits = Waits {
            report: Report {
                troubles: vec![fee()],
                ..Report::default()
            },
            passed: Passed::default(),
            missing: None,
        };
        let of = |waits: &Waits, tx_id| {
            let ballot = script.state.ballot(tx_id).unwrap();
            waits.of(ballot, &script.state).unwrap()
        };
        let held = "; gas costs 130 gwei, and max_fee_gwei is 100";
        waits.passed.note(0, AT - 60_000);
        assert_eq!(
            of(&waits, &first),
            format!("its nonce, 0, is the next on the chain{held}")
        );
        assert_eq!(
            of(&waits, &second),
            format!("its nonce is 1, and it waits for nonce 0, which belongs to first{held}")
        );
        // Both are in one block. What a fee is matters no more.
        waits.report.next_nonce = 2;
        waits.passed.note(2, AT);
        let not_final = "nonce 1 is used on the chain, and not final yet";
        assert_eq!(of(&waits, &second), not_final);
        waits.report.finality_seconds = 900.4;
        assert_eq!(
            of(&waits, &second),
            "nonce 1 is used on the chain, and final at about 2026-11-18T11:21:40Z"
        );
        // The block is undone, and the first is in another one.
        waits.passed.note(1, AT + 12_000);
        waits.report.next_nonce = 1;
        assert!(of(&waits, &first).ends_with("at about 2026-11-18T11:21:52Z"));
        assert!(of(&waits, &second).starts_with("its nonce, 1, is the next"));
    }

    #[test]
    fn nothing_is_said_of_a_ledger() {
        let mut script = Script::on_ledger();
        let tx_id = script.submitted("a", 1);
        let waits = Waits {
            report: Report::default(),
            passed: Passed::default(),
            missing: None,
        };
        let ballot = script.state.ballot(&tx_id).unwrap();
        assert_eq!(waits.of(ballot, &script.state), None);
    }
}
