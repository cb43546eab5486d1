//! Judges the cluster by what this node has observed: whether its statements reach the replicated
//! log, and how many other nodes are at work.

use std::time::{Duration, Instant};

use quorate_engine::{Engine, Now};
use quorate_node_common::monitoring::health::{Cause, Finding, Readiness};
use quorate_node_common::shared::human;
use quorate_protocol::wire::PbftStatus;

/// The warning that fewer than t trustees are at work.
pub(super) const TOO_FEW: &str = "too_few_at_work";

/// How long nodes that start together may take to hear from each other.
const GREETING_TIME: Duration = Duration::from_secs(3);

/// Remembers since when fewer than t trustees have been at work.
#[derive(Default)]
pub(super) struct Shortfall(Option<Instant>);

impl Shortfall {
    pub(super) fn hide_while_brief(&mut self, readiness: &mut Readiness) {
        let warnings = &mut readiness.warnings;
        let Some(place) = warnings.iter().position(|(word, _)| *word == TOO_FEW) else {
            self.0 = None;
            return;
        };
        if self.0.get_or_insert_with(Instant::now).elapsed() < GREETING_TIME {
            warnings.remove(place);
        }
    }
}

/// Whether absent trustees keep the cluster from deciding. Bans alone have a cause of their own.
pub(super) fn has_too_few(engine: &Engine, now: Now) -> bool {
    let absent = engine.absent(now).len();
    absent > 0 && engine.able_trustees() < engine.state().rules().threshold() + absent
}

/// Reports a statement that has waited for the replicated log for longer than `limit`.
pub(super) fn writes(engine: &Engine, now: Now, limit: Duration) -> Option<Finding> {
    let waited = Duration::from_millis(engine.unwritten_ms(now));
    (waited > limit && !engine.is_stopped()).then(|| {
        let waited = human::duration(waited);
        let detail = format!(
            "this node has tried to write to the replicated log for {waited}, without success"
        );
        Finding::new(Cause::WritesStalled, detail)
    })
}

/// Counts the nodes at work, if so many are missing that the cluster cannot lose another one.
pub(super) fn nodes_at_work(
    engine: &Engine,
    now: Now,
    pbft: Option<&PbftStatus>,
) -> Option<String> {
    let (absent, rules) = (engine.absent(now), engine.state().rules());
    let (working, threshold) = (
        engine.able_trustees().saturating_sub(absent.len()),
        rules.threshold(),
    );
    let mut detail = if !absent.is_empty() && working <= threshold {
        format!(
            "this node sees {working} of {} trustees at work, and a decision needs {threshold}",
            rules.total()
        )
    } else {
        let pbft = pbft?;
        let (voting, quorum) = (pbft.reached.saturating_sub(pbft.quiet.into()), pbft.quorum);
        if voting > quorum || voting as usize >= rules.total() {
            return None;
        }
        format!(
            "this node sees {voting} of {} nodes at work, and PBFT needs {quorum}",
            rules.total()
        )
    };
    if !absent.is_empty() {
        detail += &format!(
            ". These are unreachable or do not sign: {}",
            quorate_invoice::listed(&absent, 10)
        );
    }
    engine.is_in_service().then_some(detail)
}
