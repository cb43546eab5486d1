//! Says who could sign under proposed rules, and whether the replicated log would keep running.

use std::collections::BTreeSet;

use quorate_engine::{Engine, Now};
use quorate_invoice::listed;
use quorate_pbft::quorum;
use quorate_protocol::wire::{ConsequenceKind, RulesConsequence};
use quorate_protocol::{NodeId, Rules};

use super::{Accepted, Answer, NAMED, flag};

/// The members of proposed rules, as this node sees them.
pub(super) struct Signers {
    running: Vec<NodeId>,
    /// An enrolment proves that its keys exist, but their node can start only after the change.
    newcomers: Vec<NodeId>,
    /// Those that are unreachable or banned.
    missing: Vec<NodeId>,
    /// The running ones that have signed nothing lately, as in a quarantine.
    idle: Vec<NodeId>,
    /// So many of the staying members must sign for the change to be decided at all, whether or not
    /// this node reaches them.
    least_voters: usize,
    threshold: usize,
    /// How many nodes PBFT needs, if it orders the log.
    quorum: Option<usize>,
}

impl Signers {
    pub(super) fn of(engine: &Engine, time: Now, next: &Rules, has_pbft: bool) -> Self {
        let log = engine.state();
        let now = log.rules();
        let new = BTreeSet::from_iter(
            next.members_not_in(now)
                .map(|member| member.node_id.clone()),
        );
        let members = next.members().map(|member| member.node_id.clone());
        let (running, missing): (Vec<_>, _) = members
            .filter(|id| !new.contains(id))
            .partition(|id| engine.reaches(id) && !log.is_banned(id));
        let mut idle = engine.absent(time);
        idle.retain(|id| running.contains(id));
        Self {
            idle,
            running,
            newcomers: Vec::from_iter(new),
            missing,
            least_voters: now
                .threshold()
                .saturating_sub(now.members_not_in(next).count()),
            threshold: next.threshold(),
            quorum: has_pbft.then(|| quorum(next.total())),
        }
    }

    pub(super) fn accept(&self, name: &str, accepted: &mut Accepted) -> bool {
        let named = self.missing.iter().find(|id| id.as_str() == name);
        accepted.missing_keys.extend(named.cloned());
        named.is_some()
    }

    /// Without PBFT's quorum, the rules could never be changed back either.
    fn needed(&self) -> usize {
        self.threshold.max(self.quorum.unwrap_or(0))
    }

    /// How many keys are lacking, if so many of the missing trustees still have theirs.
    fn shortfall(&self, vouched: usize) -> usize {
        let staying = self.least_voters.max(self.running.len() + vouched);
        self.needed().saturating_sub(staying + self.newcomers.len())
    }

    pub(super) fn lacks_keys(&self) -> bool {
        self.shortfall(0) > 0
    }

    fn summary(&self) -> String {
        let mut text = format!("a decision needs {} of the trustees", self.threshold);
        if let Some(quorum) = self.quorum {
            text += &format!(", and the replicated log needs {quorum}");
        }
        for (label, group) in [
            ("Running now", &self.running),
            ("Enrolled, but not running yet", &self.newcomers),
            ("Unreachable or banned", &self.missing),
        ] {
            if !group.is_empty() {
                text += &format!(". {label} ({}): {}", group.len(), listed(group, NAMED));
            }
        }
        text
    }

    fn warning(&self) -> Option<String> {
        let running = self.running.len();
        let total = running + self.newcomers.len() + self.missing.len();
        match self.quorum {
            Some(quorum) if running < quorum => Some(format!(
                "the replicated log will stop: PBFT needs {quorum} of {total} nodes, and only {running} of them \
                 run now. Nothing is decided, and no rules can change, until more of them run"
            )),
            _ if running < self.threshold && !self.missing.is_empty() => Some(format!(
                "payments will stop: a decision needs {} of {total} trustees, and only {running} of them \
                 run now. Nothing is decided, and no rules can change, until more of them run",
                self.threshold
            )),
            _ if running - self.idle.len() < self.threshold && !self.idle.is_empty() => {
                Some(format!(
                    "payments may have to wait for {}, from which this node has seen no signature lately. \
                 A node signs nothing while it starts or is in quarantine",
                    listed(&self.idle, NAMED)
                ))
            }
            _ => None,
        }
    }

    pub(super) fn answer(&self, accepted: &Accepted) -> Answer {
        let mut answer = Answer {
            summary: self.summary(),
            warning: self.warning(),
            ..Answer::default()
        };
        if !self.lacks_keys() {
            return answer;
        }
        let is_vouched = |id: &NodeId| accepted.missing_keys.contains(id);
        let is_short = self.shortfall(self.missing.iter().filter(|id| is_vouched(id)).count()) > 0;
        answer
            .consequences
            .extend(self.missing.iter().map(|id| RulesConsequence {
                kind: ConsequenceKind::MissingKey.into(),
                name: id.to_string(),
                description: format!(
                    "if {id} does not return with its keys, the money can be locked for good"
                ),
                holds_vote: is_short && !is_vouched(id),
                ..RulesConsequence::default()
            }));
        if is_short {
            let seen = self.running.len() + self.newcomers.len();
            let (who, flags) = match self.needed() - seen {
                lacking if lacking < self.missing.len() => (
                    format!("{lacking} of them"),
                    "--missing-key and their names".to_owned(),
                ),
                _ => (
                    listed(&self.missing, NAMED),
                    flag("--missing-key", self.missing.iter().map(NodeId::as_str)),
                ),
            };
            answer.objection = Some(format!(
                "The new rules need the keys of {} trustees, but this node sees only {seen}, so the change \
                 can lock the money for good. Unreachable or banned: {}. Wait until they take part, or propose \
                 rules that work without them. Only if you know that {who} can still sign, vote \
                 with {flags}",
                self.needed(),
                listed(&self.missing, NAMED),
            ));
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signers([running, newcomers, missing]: [&str; 3], threshold: usize) -> Signers {
        let ids = |names: &str| {
            names
                .split_whitespace()
                .map(|name| NodeId::new(name).unwrap())
                .collect()
        };
        Signers {
            running: ids(running),
            newcomers: ids(newcomers),
            missing: ids(missing),
            idle: Vec::new(),
            least_voters: 0,
            threshold,
            quorum: None,
        }
    }

    fn holds(signers: &Signers, named: &[&str]) -> bool {
        let mut accepted = Accepted::default();
        for name in named {
            signers.accept(name, &mut accepted);
        }
        signers.answer(&accepted).objection.is_some()
    }

    #[test]
    fn an_operator_must_vouch_for_as_many_keys_as_are_lacking() {
        let with = |threshold| signers(["a b c d", "", "e f"], threshold);
        assert!(!holds(&with(4), &[]));
        assert!(holds(&with(5), &["a", "nobody"]));
        assert!(!holds(&with(5), &["f"]));
        assert!(holds(&with(6), &["f", "f"]));
        assert!(!holds(&with(6), &["e", "f"]));
    }

    #[test]
    fn a_newcomer_counts_as_a_key_but_not_as_a_running_node() {
        let mut change = signers(["a b", "d", "c"], 3);
        assert!(change.warning().unwrap().starts_with("payments will stop"));
        change.quorum = Some(3);
        assert!(
            change
                .warning()
                .unwrap()
                .contains("PBFT needs 3 of 4 nodes, and only 2")
        );
        assert!(!holds(&change, &[]));
        assert_eq!(signers(["a b c", "d", ""], 3).warning(), None);
    }

    #[test]
    fn the_log_can_need_more_keys_than_a_decision() {
        let mut change = signers(["a b c", "", "d e"], 3);
        assert!(!holds(&change, &[]));
        change.quorum = Some(4);
        assert!(holds(&change, &[]));
    }

    #[test]
    fn the_votes_that_decide_a_change_prove_their_keys() {
        let mut change = signers(["a", "", "b c d"], 3);
        change.least_voters = 3;
        assert!(!holds(&change, &[]));
        change.threshold = 4;
        assert!(holds(&change, &["b"]));
    }
}
