//! Reports on payments when the chain is reached over a network.
//!
//! The chain describes its condition in a [`Report`]. This module turns the report into
//! readiness causes, metrics and alerts ([`trouble`]), and into the reason why a payment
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

use crate::monitoring::alerts::{Alerts, Found, Lasting, Name};
use crate::monitoring::health::{Cause, Finding};
use crate::monitoring::metrics::Meter;
use crate::shared::clock::Clock;
use attempts::{Delay, Delays, STUCK};
use waits::{Passed, Waits};

/// A failed approval is forgotten after this time without another request. The engine asks
/// every second for as long as it needs an approval.
const WITHHELD: Duration = Duration::from_secs(60);

/// How long requests wait for money before that raises an alert.
const UNFUNDED: Duration = Duration::from_secs(60);

/// Turns the chain's reports into readiness causes, metrics and alerts.
pub struct PaymentReports {
    chain: Arc<dyn Chain>,
    meter: Arc<Meter>,
    alerts: Arc<Alerts>,
    clock: Clock,
    /// What two clocks may differ by.
    skew_ms: u64,
    has_attempts: bool,
    explorer_url: Option<String>,
    seen: Mutex<Seen>,
}

struct Seen {
    lasting: Lasting,
    passed: Passed,
    delays: Delays,
    /// When the chain key did not sign last, and why.
    withheld: Option<(Instant, String)>,
    /// The latest block, and whether this node's clock was far from its time when it came.
    head: Option<(u64, Option<Found>)>,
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
}

impl PaymentReports {
    /// Begins with nothing to report.
    pub fn new(
        chain: Arc<dyn Chain>,
        meter: Arc<Meter>,
        alerts: Arc<Alerts>,
        (clock, rules): (Clock, &Rules),
        explorer_url: Option<String>,
    ) -> Self {
        for kind in trouble::KINDS {
            meter.chain_trouble.of([trouble::word(kind)]);
        }
        let seen = Seen {
            lasting: Lasting::new(alerts.clone()),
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
        };
        Self {
            chain,
            meter,
            alerts,
            clock,
            skew_ms: rules.clock_skew_ms(),
            has_attempts: rules.settlement().attempts().is_some(),
            explorer_url,
            seen: Mutex::new(seen),
        }
    }

    /// Updates the chain's metrics and alerts, and returns what makes this node unready.
    /// Returns `None` for the embedded ledger.
    pub fn look(&self) -> Option<Vec<Finding>> {
        let report = self.report()?;
        self.measure(&report);
        let mut seen = self.seen.lock();
        seen.passed.note(report.next_nonce, self.clock.wall_ms());
        let mut found = trouble::alerts(&report, &self.alerts.this_node());
        found.extend(match self.has_attempts {
            // The time of a block can be hours off there, so it cannot check this node's clock.
            true => self.stuck(&seen, &report),
            false => self.clock_off(&mut seen, &report),
        });
        found.extend(seen.unfunded.clone().map(|detail| Found {
            name: Name::WaitsForMoney,
            about: self.alerts.this_node(),
            detail,
            after: UNFUNDED,
        }));
        seen.lasting.now(Instant::now(), found);
        let withheld = seen.withheld.as_ref();
        let withheld = withheld.filter(|(at, _)| at.elapsed() < WITHHELD);
        let withheld = withheld.map(|(_, why)| Finding::new(Cause::ApprovalsWithheld, why));
        Some(trouble::causes(&report).chain(withheld).collect())
    }

    /// Returns the problems that do not make this node unready, each as a stable name and a
    /// description.
    pub fn warnings(&self) -> Vec<(&'static str, String)> {
        let troubles = self.report().into_iter().flat_map(|report| {
            let delays = self
                .seen
                .lock()
                .delays
                .judged(Instant::now(), report.finality_seconds);
            trouble::warnings(report).chain(delays)
        });
        let unrecorded = self.seen.lock().unrecorded.clone();
        let unfunded = self.seen.lock().unfunded.clone();
        let unverified = self.seen.lock().unverified.clone();
        let unaccepted = self.seen.lock().unaccepted.clone();
        troubles
            .chain(unaccepted.map(|why| ("consent_required", why)))
            .chain(unfunded.map(|why| (Name::WaitsForMoney.word(), why)))
            .chain(unverified.map(|why| ("destination_unverified", why)))
            .chain(unrecorded.map(|why| ("transactions_unrecorded", why)))
            .collect()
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

    /// Updates the metric of stuck payments, and returns the alert for the first one.
    fn stuck(&self, seen: &Seen, report: &Report) -> Option<Found> {
        let delays = seen.delays.judged(Instant::now(), report.finality_seconds);
        let stuck = delays.into_iter().find(|(word, _)| *word == STUCK);
        self.meter
            .chain_trouble
            .of([STUCK])
            .set(f64::from(stuck.is_some()));
        Some(Found {
            name: Name::SubmissionStuck,
            about: self.alerts.this_node(),
            detail: stuck?.1,
            after: trouble::WORTH_AN_ALERT,
        })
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
        let passed = self.seen.lock().passed.clone();
        Some(Waits { report, passed })
    }

    /// Compares this node's clock with the time of a block that has just arrived. Payments do
    /// not depend on the clock, but votes do.
    fn clock_off(&self, seen: &mut Seen, report: &Report) -> Option<Found> {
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
        let off = is_off.then(|| Found {
            name: Name::Clock,
            about: self.alerts.this_node(),
            detail: format!(
                "this node's clock differs by {} from the time of the chain's latest block: \
                 check this machine's time service (NTP, chrony)",
                crate::shared::human::duration(Duration::from_millis(off_ms))
            ),
            after: Duration::ZERO,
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

/// Wei in a unit with so many decimals.
fn of_wei(wei: u128, decimals: i32) -> f64 {
    wei as f64 / 10_f64.powi(decimals)
}
