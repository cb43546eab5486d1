//! Reports on payments when the chain is reached over a network.
//!
//! The chain describes its condition in a [`Report`]. This module turns the report into
//! conditions ([`trouble`]) and metrics, and into the reason why a payment
//! waits ([`waits`] and [`attempts`]).

pub mod attempts;
pub(crate) mod funds;
mod transactions;
pub mod trouble;
pub mod waits;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_chain::{Chain, ChainError, Report, Trouble, TroubleKind};
use quorate_protocol::Rules;

use crate::monitoring::conditions::{Condition, Finding};
use crate::monitoring::metrics::Meter;
use crate::shared::clock::Clock;
use attempts::{Delay, Delays};
pub use waits::Shortage;
use waits::{Passed, Waits};

/// A failed approval is forgotten after this time without another request. The engine asks
/// every second for as long as it needs an approval.
const WITHHELD: Duration = Duration::from_secs(60);

/// Turns the chain's reports into conditions and metrics.
pub struct PaymentReports {
    chain: Arc<dyn Chain>,
    meter: Arc<Meter>,
    clock: Clock,
    /// What two clocks may differ by.
    skew_ms: u64,
    has_attempts: bool,
    explorer_url: Option<String>,
    seen: Mutex<Seen>,
}

struct Seen {
    passed: Passed,
    delays: Delays,
    /// When the chain key did not sign last, and why.
    withheld: Option<(Instant, String)>,
    /// The latest block, and whether this node's clock was far from its time when it came.
    head: Option<(u64, Option<String>)>,
    /// Why the audit record does not take transaction hashes.
    unrecorded: Option<String>,
    /// Which requests wait for money.
    unfunded: Option<String>,
    /// Whether a wrong account kept the balances from being read for those requests.
    was_blocked: bool,
    /// Sentences about money that the balance does not include.
    uncounted: String,
    /// Why this node signs nothing for a change of the rules that has votes.
    unverified: Option<String>,
    /// The consequences of such a change that no operator has accepted.
    unaccepted: Option<String>,
    /// A sentence for each asset at an earlier address.
    left_behind: Vec<String>,
    /// Which trustees do not sign, while too few are left.
    missing: Option<Shortage>,
}

impl PaymentReports {
    /// Begins with nothing to report.
    pub fn new(
        chain: Arc<dyn Chain>,
        meter: Arc<Meter>,
        (clock, rules): (Clock, &Rules),
        explorer_url: Option<String>,
    ) -> Self {
        for kind in trouble::KINDS {
            meter.chain_trouble.of([trouble::word(kind)]);
        }
        let seen = Seen {
            passed: Passed::default(),
            delays: Delays::default(),
            withheld: None,
            head: None,
            unrecorded: None,
            unfunded: None,
            was_blocked: false,
            uncounted: String::new(),
            unverified: None,
            unaccepted: None,
            left_behind: Vec::new(),
            missing: None,
        };
        Self {
            chain,
            meter,
            clock,
            skew_ms: rules.clock_skew_ms(),
            has_attempts: rules.settlement().attempts().is_some(),
            explorer_url,
            seen: Mutex::new(seen),
        }
    }

    /// Updates the chain's metrics, and returns what is wrong with the chain. Returns `None` for the
    /// embedded ledger.
    pub fn look(&self) -> Option<Vec<Finding>> {
        let report = self.report()?;
        self.measure(&report);
        let mut seen = self.seen.lock();
        seen.passed.note(report.next_nonce, self.clock.wall_ms());
        let troubles = report.troubles.iter();
        let mut found = Vec::from_iter(
            troubles.map(|trouble| Finding::new(trouble::condition(trouble.kind), &trouble.detail)),
        );
        // On a chain with attempts, the time of a block can be hours off.
        if !self.has_attempts {
            let off = self.clock_off(&mut seen, &report);
            found.extend(Finding::of(Condition::ClockOffChain, off));
        }
        if let Some((at, why)) = &seen.withheld
            && at.elapsed() < WITHHELD
        {
            found.push(Finding::new(Condition::ApprovalsWithheld, why));
        }
        Some(found)
    }

    /// What payments and changes of the rules wait for.
    pub fn findings(&self) -> Vec<Finding> {
        let finality_seconds = self.chain.report().as_ref().map_or(0.0, time_to_finality);
        let seen = self.seen.lock();
        let mut found = seen.delays.judged(Instant::now(), finality_seconds);
        for (condition, why) in [
            (Condition::ConsentRequired, &seen.unaccepted),
            (Condition::WaitsForMoney, &seen.unfunded),
            (Condition::DestinationUnverified, &seen.unverified),
            (Condition::TransactionsUnrecorded, &seen.unrecorded),
        ] {
            found.extend(Finding::of(condition, why.clone()));
        }
        found
    }

    /// Notes which trustees do not sign, while too few are left for a payment.
    pub fn lacks_trustees(&self, missing: Option<Shortage>) {
        self.seen.lock().missing = missing;
    }

    /// Notes why the account of proposed rules is not verified.
    pub fn unverified(&self, why: Option<String>) {
        self.seen.lock().unverified = why;
    }

    /// Notes which consequences of proposed rules no operator has accepted.
    pub fn unaccepted(&self, why: Option<String>) {
        self.seen.lock().unaccepted = why;
    }

    /// Notes the money at earlier addresses.
    pub fn left_behind(&self, reports: Vec<String>) {
        self.seen.lock().left_behind = reports;
    }

    /// The chain's report, with the money at earlier addresses among its troubles.
    pub fn report(&self) -> Option<Report> {
        let mut report = self.chain.report()?;
        let seen = self.seen.lock();
        let left = seen.left_behind.iter();
        report
            .troubles
            .extend(left.map(|detail| Trouble::new(TroubleKind::MoneyLeftBehind, detail)));
        Some(report)
    }

    /// Notes what the SUBMITTED ballots wait for.
    pub fn delayed(&self, found: Vec<Delay>) {
        self.seen.lock().delays.note(found, Instant::now());
    }

    /// The chain key has signed, or not.
    pub fn approved<T>(&self, result: &Result<T, ChainError>) {
        self.seen.lock().withheld = match result {
            Err(ChainError::Key(why)) => Some((Instant::now(), why.clone())),
            // What is wrong with the chain or the account is found without that.
            Ok(_) | Err(_) => None,
        };
    }

    /// What tells why a payment waits.
    pub fn waits(&self) -> Option<Waits> {
        let report = self.chain.report()?;
        let seen = self.seen.lock();
        Some(Waits {
            report,
            passed: seen.passed.clone(),
            missing: seen.missing.clone(),
        })
    }

    /// Compares this node's clock with the time of a block that has just arrived. Payments do
    /// not depend on the clock, but votes do.
    fn clock_off(&self, seen: &mut Seen, report: &Report) -> Option<String> {
        let head = report.latest_block;
        match &seen.head {
            Some((known, off)) if *known == head => return off.clone(),
            // The age of the first block that the node sees is unknown.
            None => {
                seen.head = Some((head, None));
                return None;
            }
            Some(_) => {}
        }
        let block_ms = report.latest_seconds.saturating_mul(1_000);
        let off_ms = self.clock.wall_ms().abs_diff(block_ms);
        // Allow for the time that a block takes to reach this node.
        let most = Duration::try_from_secs_f64(2.0 * report.block_seconds).unwrap_or_default();
        let is_off =
            off_ms > self.skew_ms + u64::try_from(most.as_millis()).unwrap_or(u64::MAX / 2);
        let off = is_off.then(|| {
            format!(
                "this node's clock differs by {} from the time of the chain's latest block",
                crate::shared::human::duration(Duration::from_millis(off_ms))
            )
        });
        seen.head = Some((head, off.clone()));
        off
    }

    fn measure(&self, report: &Report) {
        let meter = &self.meter;
        meter.chain_finality.set(report.finality_seconds);
        meter.chain_base_fee.set(of_wei(report.base_fee, 9));
        for (block, height) in [
            ("latest", report.latest_block),
            ("final", report.final_block),
        ] {
            meter.chain_height.of([block]).set(height as f64);
        }
        for (method, sent) in &report.requests {
            let counter = meter.chain_requests.of([method.clone()]);
            counter.inc_by(sent.saturating_sub(counter.get()));
        }
        if let Some(wallet) = &report.wallet {
            let label = || [wallet.address.clone()];
            meter
                .wallet_balance
                .of(label())
                .set(of_wei(wallet.balance, 18));
            meter
                .wallet_payments
                .of(label())
                .set(wallet.payments as f64);
        }
        for kind in trouble::KINDS {
            let is_so = report.troubles.iter().any(|trouble| trouble.kind == kind);
            let gauge = meter.chain_trouble.of([trouble::word(kind)]);
            gauge.set(f64::from(is_so));
        }
    }
}

/// How long a block takes to become final, in seconds. A node that has just started has not measured
/// that yet, and must not take an ordinary wait for a stuck payment.
fn time_to_finality(report: &Report) -> f64 {
    if report.finality_seconds > 0.0 {
        return report.finality_seconds;
    }
    // While finality stalls, the lag grows as fast as a payment ages, which would then never be late.
    const LONGEST_USUAL_LAG_S: f64 = 1_800.0;
    let lag = report.latest_block.saturating_sub(report.final_block);
    (lag as f64 * report.block_seconds).min(LONGEST_USUAL_LAG_S)
}

/// Wei in a unit with so many decimals.
fn of_wei(wei: u128, decimals: i32) -> f64 {
    wei as f64 / 10_f64.powi(decimals)
}
