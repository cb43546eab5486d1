//! Asks the engine, in one query, for everything that the health checks need from it.

use std::time::Duration;

use quorate_engine::{Engine, Now};
use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::health::ahead_of;
use quorate_protocol::command;
use quorate_protocol::wire::HealthFacts;

use super::progress;
use super::trustees::{self, Member};

/// What the engine has said about itself and the cluster.
#[derive(Clone, Default)]
pub(super) struct EngineView {
    pub(super) findings: Vec<Finding>,
    pub(super) facts: HealthFacts,
    pub(super) members: Vec<Member>,
    /// Whether absent trustees keep the cluster from deciding.
    pub(super) has_too_few: bool,
    pub(super) lacks_policy: bool,
    pub(super) submits: bool,
    pub(super) is_changing_rules: bool,
}

impl EngineView {
    /// `retirement` says that a peer has proven this node's removal. `silence` is how long a write
    /// may take.
    pub(super) fn of(
        engine: &Engine,
        now: Now,
        retirement: Option<String>,
        silence: Duration,
    ) -> Self {
        let facts = HealthFacts {
            quarantined: retirement.is_none() && engine.is_quarantined(now),
            left_rules: retirement.is_some() || engine.has_left_rules(),
            paused_by_restore: engine.is_paused_by_restore(),
            ..HealthFacts::default()
        };
        let overload = engine.is_overloaded(now).then(|| {
            "clients offer more ballots than the cluster can decide, so their votes wait at this \
             node, or are turned away"
                .to_owned()
        });
        let ahead = engine
            .log_is_ahead(now)
            .map(|until| ahead_of(until, now.wall_ms));
        let mut findings = Vec::new();
        for (condition, why) in [
            (
                Condition::SigningStopped,
                retirement.or(engine.signing_stopped(now)),
            ),
            (Condition::LogAhead, ahead),
            (Condition::TooFewTrustees, engine.too_few_trustees()),
            (
                Condition::WritesStalled,
                progress::stalled_write(engine, now, silence),
            ),
            (Condition::TrusteeBanned, own_ban(engine)),
            (Condition::NoTrusteeToSpare, last_ban(engine)),
            (Condition::Overloaded, overload),
            (
                Condition::Paused,
                engine.pause_refusal().map(|refusal| refusal.to_string()),
            ),
        ] {
            findings.extend(Finding::of(condition, why));
        }
        Self {
            findings,
            facts,
            members: trustees::members(engine, now),
            has_too_few: progress::has_too_few(engine, now),
            lacks_policy: engine.lacks_policy(),
            submits: engine.submits(),
            is_changing_rules: engine.state().changing().is_some(),
        }
    }
}

fn own_ban(engine: &Engine) -> Option<String> {
    let own = engine.node_id();
    engine.state().is_banned(own).then(|| {
        format!(
            "this trustee is banned, so its votes do not count and other nodes refuse its \
             connections. `quorate violations` says why. The ban ends when {} trustees have run {}",
            engine.state().rules().threshold(),
            command!(on engine.account_name(), "quorate unban {}", own)
        )
    })
}

fn last_ban(engine: &Engine) -> Option<String> {
    let able = engine.able_trustees();
    let rules = engine.state().rules();
    (able == rules.threshold() && able < rules.total())
        .then(|| "exactly t trustees are not banned, so every one of them must vote".to_owned())
}
