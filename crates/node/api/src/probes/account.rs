//! Adds to a health check whether the account can pay, and tells the peers whether this node can sign.

use std::time::Instant;

use quorate_engine::Event;
use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::monitoring::payments::Shortage;
use quorate_node_common::monitoring::standing::{Facts, Holdup, describe, standing_after_leaving};
use quorate_protocol::NodeId;
use quorate_protocol::wire::{Ability, SigningState, StandingKind};

use super::engine::EngineView;
use super::monitor::Monitor;
use super::progress::{self, GREETING_TIME};
use super::trustees::{LONGEST_RESTART, Outages, Own, RELAPSE, Told, unheard};

/// What the judgement of the account remembers between two checks.
#[derive(Default)]
pub(super) struct AccountWatch {
    outages: Outages,
    told: Told,
    in_service_since: Option<Instant>,
}

/// Why this node cannot sign, by the first condition that says so.
fn own_state(readiness: &Readiness, engine: &EngineView) -> SigningState {
    let conditions = readiness.findings.iter().map(|finding| finding.condition);
    let first = conditions
        .filter(|condition| condition.row().obstacle.is_some())
        .min();
    match first.and_then(|condition| condition.row().obstacle) {
        Some(SigningState::Stopped) if readiness.facts.quarantined => SigningState::Quarantine,
        Some(obstacle) => obstacle,
        None if readiness.facts.lacks_quorum => SigningState::Log,
        // A mistake in the policy stops the node only if no earlier policy is in force.
        None if engine.lacks_policy => SigningState::Policy,
        None => SigningState::Signs,
    }
}

fn holdup(readiness: &Readiness, engine: &EngineView) -> Option<Holdup> {
    let stuck = [Condition::PaymentStuck, Condition::FeeTooHigh];
    match stuck
        .into_iter()
        .find_map(|condition| readiness.detail(condition))
    {
        Some(detail) => Some(Holdup::Stuck(detail.to_owned())),
        None => engine.is_changing_rules.then_some(Holdup::ChangeOfRules),
    }
}

impl Monitor {
    fn own_ability(&self, readiness: &Readiness, engine: &EngineView) -> Ability {
        let state = own_state(readiness, engine);
        // The gate lets a node send what others have signed, although it signs nothing itself.
        let may_send = matches!(
            state,
            SigningState::Signs
                | SigningState::Quarantine
                | SigningState::Policy
                | SigningState::Key
        );
        let wallet = self.node.chain.report().and_then(|report| report.wallet);
        let lacks_gas = readiness.has(Condition::WalletLow)
            && wallet.is_some_and(|wallet| wallet.payments == 0);
        let awaits_audit = self.audits_first && readiness.has(Condition::AuditUnavailable);
        let is_held = lacks_gas || awaits_audit || readiness.has(Condition::EndpointRefuses);
        Ability {
            state: state.into(),
            lasted_ms: 0,
            sends: engine.submits && may_send && !is_held,
        }
    }

    /// Adds the standing, and the conditions that depend on the other trustees.
    pub(super) async fn judge_account(
        &self,
        watch: &mut AccountWatch,
        engine: &EngineView,
        readiness: &mut Readiness,
    ) {
        let ability = self.own_ability(readiness, engine);
        self.tell_peers(&mut watch.told, ability).await;

        if readiness.facts.left_rules {
            readiness.standing = standing_after_leaving();
            return;
        }
        let is_in_service = !readiness.has(Condition::NotInService);
        if is_in_service {
            watch.in_service_since.get_or_insert_with(Instant::now);
        }
        let is_greeting = watch
            .in_service_since
            .is_some_and(|since| since.elapsed() < GREETING_TIME);
        let own = Own {
            node_id: &self.node.node_id,
            ability,
            is_starting: is_greeting || ability.state() == SigningState::Starting,
        };
        let rules = self.node.rules.get();
        let now_ms = self.clocks.likely_wall_ms();
        let facts = Facts {
            own: self.node.node_id.clone(),
            trustees: watch.outages.update(
                &engine.members,
                &own,
                now_ms,
                self.limits.hold(RELAPSE),
            ),
            threshold: rules.threshold(),
            has_chain: rules.settlement().is_observed(),
            is_starting: own.is_starting,
            holdup: holdup(readiness, engine),
            lacks_money: readiness.has(Condition::WaitsForMoney),
        };
        readiness.standing = facts.standing();

        let cannot_pay = matches!(
            readiness.standing.kind(),
            StandingKind::CannotPay | StandingKind::CutOff
        );
        if cannot_pay {
            let call = readiness.standing.call.iter();
            let others = call.filter_map(|name| NodeId::new(name).ok());
            readiness.findings.push(Finding {
                condition: Condition::CannotPay,
                detail: readiness.standing.summary.clone(),
                trustees: others.filter(|trustee| *trustee != facts.own).collect(),
            });
        }
        let missing = (facts.at_work() < facts.threshold).then(|| {
            let missing = facts.missing();
            Shortage {
                description: format!(
                    "this node sees too few trustees that can sign: {}",
                    describe(&missing)
                ),
                has_pause: missing
                    .iter()
                    .any(|trustee| trustee.state == SigningState::Pause),
            }
        });
        self.node.reports.lacks_trustees(missing);

        // A node with a full disk has closed its streams, so its peers are not to blame.
        if !is_in_service || readiness.has(Condition::NoRoom) {
            return;
        }
        if !readiness.has(Condition::TrusteeBanned) {
            let patience = self.limits.hold(LONGEST_RESTART);
            readiness
                .findings
                .extend(watch.outages.findings(&facts, patience));
        }
        if readiness.standing.kind() == StandingKind::Unspecified {
            readiness
                .findings
                .extend(unheard(&engine.members, &facts.own));
        }
        if let Some(at_work) = progress::nodes_at_work(&facts, self.streams.status().as_ref()) {
            if engine.has_too_few {
                readiness
                    .findings
                    .push(Finding::new(Condition::TooFewAtWork, &at_work));
            }
            let detail = format!("{at_work}. Start any node that is down, and stop no other");
            readiness
                .findings
                .push(Finding::new(Condition::NoNodeToSpare, detail));
            readiness.facts.nodes_at_work = at_work;
        }
    }

    async fn tell_peers(&self, told: &mut Told, ability: Ability) {
        let Some(news) = told.news(ability) else {
            return;
        };
        // A driver that is stuck must not stop the check that reports it. The next check tries again.
        let sent = self.node.mailbox.event(Event::Ability(news));
        if let Ok(Ok(())) = tokio::time::timeout(self.limits.answer, sent).await {
            told.note(ability);
        }
    }
}
