//! Times the conditions, and turns them into the node's alerts and into metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_node_common::monitoring::alerts::{Alerts, Found, Lasting, Name};
use quorate_node_common::monitoring::conditions::Condition;
use quorate_node_common::monitoring::health::{Age, HealthLimits, Readiness};
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::monitoring::standing::state_word;
use quorate_node_common::shared::clock::wall_ms;
use quorate_protocol::wire::StandingKind;
use quorate_protocol::words::standing_word;

use super::trustees::RELAPSE;

/// For so long after its start, a node may still be connecting to its stores and its endpoints.
const CONNECTING: Duration = Duration::from_secs(60);

/// These conditions are part of every start.
const OF_A_START: [Condition; 4] = [
    Condition::LogUnavailable,
    Condition::WritesStalled,
    Condition::AuditUnavailable,
    Condition::ChainUnavailable,
];

/// When this process first found a condition.
struct Beginning {
    at: Instant,
    wall_ms: u64,
    last_seen: Instant,
}

/// Decides which conditions have lasted long enough, and raises their alerts.
pub(super) struct Alarm {
    alerts: Arc<Alerts>,
    lasting: Lasting,
    limits: HealthLimits,
    beginnings: BTreeMap<Condition, Beginning>,
    /// When the checks began, until the node is first ready.
    started: Option<Instant>,
}

impl Alarm {
    pub(super) fn new(alerts: Arc<Alerts>, limits: HealthLimits) -> Self {
        Self {
            lasting: Lasting::new(alerts.clone()),
            alerts,
            limits,
            beginnings: BTreeMap::new(),
            started: Some(Instant::now()),
        }
    }

    /// Fills in the age of each condition.
    pub(super) fn time(&mut self, readiness: &mut Readiness) {
        if readiness.is_ready() {
            self.started = None;
        }
        let connecting = self.limits.hold(CONNECTING);
        let is_connecting = self.started.is_some_and(|at| at.elapsed() < connecting);
        let relapse = self.limits.hold(RELAPSE);
        self.beginnings.retain(|condition, beginning| {
            let may_relapse =
                *condition == Condition::CannotPay && beginning.last_seen.elapsed() < relapse;
            may_relapse || readiness.has(*condition)
        });
        for finding in &readiness.findings {
            let condition = finding.condition;
            let beginning = self
                .beginnings
                .entry(condition)
                .or_insert_with(|| Beginning {
                    at: Instant::now(),
                    wall_ms: wall_ms(),
                    last_seen: Instant::now(),
                });
            beginning.last_seen = Instant::now();
            let alerting = condition.row().alerting;
            let has_lasted = alerting
                .is_some_and(|alerting| beginning.at.elapsed() >= self.limits.hold(alerting.after));
            let age = Age {
                since_ms: beginning.wall_ms,
                is_alerting: has_lasted && !(is_connecting && OF_A_START.contains(&condition)),
            };
            readiness.ages.insert(condition, age);
        }
    }

    /// Raises one alert for all the findings that share its name, and ends the others.
    pub(super) fn raise(&mut self, readiness: &Readiness, is_on_etcd: bool) {
        let mut all = Vec::<Found>::new();
        for finding in &readiness.findings {
            let condition = finding.condition;
            let Some(alerting) = condition.row().alerting else {
                continue;
            };
            if !is_alerting(readiness, condition) {
                continue;
            }
            let mut about = self.alerts.this_node();
            if alerting.name == Name::NeedsAttention {
                about.push(("condition", condition.word().to_owned()));
            }
            about.extend(finding.peer().map(|peer| ("trustee", peer.to_string())));
            let is_same = |found: &&mut Found| found.name == alerting.name && found.about == about;
            match all.iter_mut().find(is_same) {
                Some(same) => same.detail = format!("{}; {}", same.detail, finding.detail),
                None => all.push(Found {
                    name: alerting.name,
                    about,
                    detail: finding.detail.clone(),
                    after: Duration::ZERO,
                }),
            }
        }
        if is_on_etcd && let Some(log) = all.iter().find(|found| found.name == Name::LogUnavailable)
        {
            all.push(Found {
                name: Name::EtcdUnhealthy,
                ..log.clone()
            });
        }
        self.lasting.now(Instant::now(), all);
    }
}

fn is_alerting(readiness: &Readiness, condition: Condition) -> bool {
    readiness
        .ages
        .get(&condition)
        .is_some_and(|age| age.is_alerting)
}

/// Sets the metrics of all conditions. `account` is the value of that label.
pub(super) fn measure(meter: &Meter, account: &str, readiness: &Readiness) {
    meter.ready.set(f64::from(readiness.is_ready()));
    for condition in Condition::ALL {
        let row = condition.row();
        let word = condition.word();
        let holds = f64::from(readiness.has(*condition));
        let labels = [account, word, row.severity.as_str()].map(str::to_owned);
        meter.condition.of(labels).set(holds);
        if let Some(alerting) = row.alerting {
            let labels = [account, alerting.name.word(), word].map(str::to_owned);
            let fires = f64::from(is_alerting(readiness, *condition));
            meter.alert_firing.of(labels).set(fires);
        }
        // The rules files of earlier releases ask for these series.
        match condition {
            _ if condition.is_cause() => meter.not_ready.of([word]).set(holds),
            Condition::Paused | Condition::PolicyInvalid | Condition::AutomationStopped => {
                meter.policy_trouble.of([word]).set(holds)
            }
            Condition::PaymentStuck => meter.chain_trouble.of([word]).set(holds),
            _ => continue,
        };
    }

    let kind = readiness.standing.kind();
    meter.can_pay.of([account.to_owned()]).set(match kind {
        StandingKind::CanPay => 1.0,
        StandingKind::CannotPay | StandingKind::CutOff | StandingKind::Delayed => 0.0,
        StandingKind::Unspecified => -1.0,
    });
    for other in [
        StandingKind::Unspecified,
        StandingKind::CanPay,
        StandingKind::CannotPay,
        StandingKind::CutOff,
        StandingKind::Delayed,
    ] {
        let labels = [account.to_owned(), standing_word(other).to_lowercase()];
        meter
            .account_standing
            .of(labels)
            .set(f64::from(other == kind));
    }
    meter.trustee_state.clear();
    for trustee in &readiness.standing.trustees {
        let state = state_word(trustee.state());
        let labels = [account.to_owned(), trustee.node_id.clone(), state];
        meter.trustee_state.of(labels).set(1.0);
    }
}
