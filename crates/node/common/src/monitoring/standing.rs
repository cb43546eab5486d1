//! Answers "Can this account pay now?" from what is known about each trustee.
//!
//! | the first that applies | answer |
//! |---|---|
//! | Too few are left, but the others may pay where this node does not see it. | CUT_OFF |
//! | Too few are left, but those that cannot read the chain may still sign. | CUT_OFF |
//! | Fewer than t trustees may be able to sign, or none may be able to send. | CANNOT_PAY |
//! | A payment is stuck, or payments wait for a change of the rules. | DELAYED |
//! | t trustees say that they can sign, and one says that it can send. | CAN_PAY |
//! | The answer depends on trustees that do not say, or this node is starting. | not known |

use quorate_protocol::NodeId;
use quorate_protocol::wire::{AccountStanding, SigningState, StandingKind, TrusteeAbility};

use crate::shared::human;

/// The most trustees that one sentence names for one cause.
const NAMED: usize = 6;

/// What is known about one trustee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trustee {
    /// Its name.
    pub node_id: NodeId,
    /// Whether it can sign.
    pub state: SigningState,
    /// Since when it has been unable to sign, in milliseconds since the Unix epoch, or 0.
    pub since_ms: u64,
    /// Whether it says that it can send a signed payment.
    pub sends: bool,
}

impl Trustee {
    /// Whether it signs, as far as anybody has said otherwise.
    pub fn may_sign(&self) -> bool {
        matches!(self.state, SigningState::Signs | SigningState::Unspecified)
    }

    fn may_send(&self) -> bool {
        self.sends || self.state == SigningState::Unspecified
    }
}

/// Why payments wait although enough trustees can sign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holdup {
    /// A payment is stuck. The text names it.
    Stuck(String),
    /// New rules are decided, and are not in force yet.
    ChangeOfRules,
}

/// Everything that the answer depends on.
#[derive(Clone, Debug)]
pub struct Facts {
    /// This node's trustee.
    pub own: NodeId,
    /// All trustees, including this one.
    pub trustees: Vec<Trustee>,
    /// How many of them a payment needs.
    pub threshold: usize,
    /// Whether decisions go to a chain. Otherwise the cluster only issues decision certificates.
    pub has_chain: bool,
    /// Whether this node is still starting, so that it has not met its peers yet.
    pub is_starting: bool,
    /// Why payments wait, if they do.
    pub holdup: Option<Holdup>,
    /// Whether approved requests wait for money or for their simulation.
    pub lacks_money: bool,
}

/// The answer of a node that has left the rules. The others refuse such a node, so what it knows
/// about them is out of date.
pub fn standing_after_leaving() -> AccountStanding {
    AccountStanding {
        summary: "This node has left the rules, so it does not know whether the account can pay."
            .to_owned(),
        ..AccountStanding::default()
    }
}

/// The state's name in JSON and in metrics.
pub fn state_word(state: SigningState) -> String {
    match state {
        SigningState::Unspecified => "not_known".to_owned(),
        known => known.as_str_name()["SIGNING_STATE_".len()..].to_lowercase(),
    }
}

/// What a state says about one trustee and about several. No text has the word "paused", because
/// probes search `/ready` for that word to find their own node's pause.
fn predicate(state: SigningState, count: usize) -> &'static str {
    let [one, several] = match state {
        SigningState::Unspecified => [
            "does not say whether it can sign",
            "do not say whether they can sign",
        ],
        SigningState::Signs => ["can sign"; 2],
        SigningState::Pause => ["is on pause", "are on pause"],
        SigningState::Quarantine => ["is in quarantine", "are in quarantine"],
        SigningState::Clock => ["has a wrong clock", "have a wrong clock"],
        SigningState::Policy => [
            "has no valid policy or address book",
            "have no valid policy or address book",
        ],
        SigningState::Chain => ["cannot read the chain"; 2],
        SigningState::Account => [
            "finds the account on the chain wrong",
            "find the account on the chain wrong",
        ],
        SigningState::Key => [
            "has a key that does not sign",
            "have a key that does not sign",
        ],
        SigningState::Log => ["cannot use the replicated log"; 2],
        SigningState::Disk => ["has a full disk", "have a full disk"],
        SigningState::Starting => ["is starting or stopping", "are starting or stopping"],
        SigningState::Stopped => ["has stopped signing", "have stopped signing"],
        SigningState::Unreachable => ["is unreachable", "are unreachable"],
        SigningState::Silent => [
            "is connected but signs nothing",
            "are connected but sign nothing",
        ],
        SigningState::Banned => ["is banned", "are banned"],
    };
    if count == 1 { one } else { several }
}

/// Joins texts as in "a, b and c".
fn joined(mut parts: Vec<String>, conjunction: &str) -> String {
    let last = parts.pop().unwrap_or_default();
    match parts.is_empty() {
        true => last,
        false => format!("{}{conjunction}{last}", parts.join(", ")),
    }
}

fn names(trustees: &[&Trustee]) -> String {
    let first = trustees.iter().take(NAMED);
    let mut parts = Vec::from_iter(first.map(|trustee| trustee.node_id.to_string()));
    if trustees.len() > NAMED {
        parts.push(format!("{} more", trustees.len() - NAMED));
    }
    joined(parts, " and ")
}

/// Says what is the matter with these trustees, as in "bob is on pause, and carol is unreachable".
pub fn describe(trustees: &[&Trustee]) -> String {
    let mut sorted = trustees.to_vec();
    // A trustee that says nothing is not the cause, so it comes last.
    sorted.sort_by_key(|trustee| (trustee.may_sign(), trustee.state));
    let clause = |alike: &[&Trustee]| {
        let mut text = format!(
            "{} {}",
            names(alike),
            predicate(alike[0].state, alike.len())
        );
        if let [one] = alike
            && one.since_ms > 0
        {
            text += &format!(" (since {})", human::utc(one.since_ms));
        }
        text
    };
    let groups = sorted.chunk_by(|one, other| one.state == other.state);
    joined(groups.map(clause).collect(), ", and ")
}

impl Facts {
    fn those(&self, applies: impl Fn(&Trustee) -> bool) -> Vec<&Trustee> {
        Vec::from_iter(self.trustees.iter().filter(|trustee| applies(trustee)))
    }

    /// The trustees that are known not to sign.
    pub fn missing(&self) -> Vec<&Trustee> {
        self.those(|trustee| !trustee.may_sign())
    }

    /// How many trustees sign, as far as this node knows.
    pub fn at_work(&self) -> usize {
        self.those(Trustee::may_sign).len()
    }

    /// Whether the trustees that this node does not reach may be running, and may pay without it.
    fn may_pay_unseen(&self) -> bool {
        let unseen = self
            .those(|trustee| trustee.state == SigningState::Unreachable)
            .len();
        let own_signs = self
            .trustees
            .iter()
            .any(|trustee| trustee.node_id == self.own && trustee.may_sign());
        // Whoever has paused must not take one broken link for a standstill. Otherwise a few
        // unreachable nodes count as down, or no answer would ever name a node that is down.
        let partners = if own_signs { 0 } else { self.at_work() };
        unseen > 0 && unseen + partners >= self.threshold
    }

    /// Whether a payment may be made that too few trustees could confirm. A node that has lost its
    /// endpoints can still sign what another trustee has checked.
    fn may_pay_blindly(&self) -> bool {
        let blind = self
            .those(|trustee| trustee.state == SigningState::Chain)
            .len();
        let has_sender = self.trustees.iter().any(Trustee::may_send);
        blind > 0 && has_sender && self.at_work() + blind >= self.threshold
    }

    fn kind(&self) -> StandingKind {
        let may_send = !self.has_chain || self.trustees.iter().any(Trustee::may_send);
        if self.at_work() < self.threshold || !may_send {
            return match self.may_pay_unseen() || self.may_pay_blindly() {
                true => StandingKind::CutOff,
                false => StandingKind::CannotPay,
            };
        }
        let signers = self.those(|trustee| trustee.state == SigningState::Signs);
        let sends = !self.has_chain || self.trustees.iter().any(|trustee| trustee.sends);
        if self.holdup.is_some() {
            StandingKind::Delayed
        } else if signers.len() >= self.threshold && sends {
            StandingKind::CanPay
        } else {
            StandingKind::Unspecified
        }
    }

    /// The trustees whose operators can help.
    fn to_call(&self, kind: StandingKind) -> Vec<&Trustee> {
        if !matches!(kind, StandingKind::CannotPay | StandingKind::CutOff) {
            return Vec::new();
        }
        if self.at_work() >= self.threshold {
            return self.those(|trustee| trustee.state != SigningState::Banned);
        }
        // A node with a full disk or a ban has no streams, so its peers are not to blame.
        let is_isolating = |state| matches!(state, SigningState::Disk | SigningState::Banned);
        let isolated =
            self.those(|trustee| trustee.node_id == self.own && is_isolating(trustee.state));
        if !isolated.is_empty() {
            return isolated;
        }
        // With PBFT, the nodes that are left lose the replicated log through no fault of theirs.
        let at_fault =
            self.those(|trustee| !trustee.may_sign() && trustee.state != SigningState::Log);
        let has_absent = at_fault
            .iter()
            .any(|trustee| trustee.state == SigningState::Unreachable);
        if has_absent { at_fault } else { self.missing() }
    }

    fn advice(&self, call: &[&Trustee]) -> String {
        let mut others = call.to_vec();
        others.retain(|trustee| trustee.node_id != self.own);
        match (others.is_empty(), others.len() < call.len()) {
            (true, _) => "Your own operator must act.".to_owned(),
            (false, true) => format!("Call {}. Your own operator must act too.", names(&others)),
            (false, false) => format!("Call {}.", names(&others)),
        }
    }

    fn summary(&self, kind: StandingKind, call: &[&Trustee]) -> String {
        let (subject, verb) = match self.has_chain {
            true => ("account", "pay"),
            false => ("cluster", "decide"),
        };
        let total = self.trustees.len();
        let needs = format!("It needs {} of {total} trustees", self.threshold);
        let others = self.those(|trustee| trustee.state != SigningState::Signs);
        let count = match others.is_empty() {
            true => format!("{needs}, and all can sign."),
            false => format!(
                "{needs}, and {} can sign. Of the others, {}.",
                total - others.len(),
                describe(&others)
            ),
        };
        let advice = self.advice(call);
        let lack = match self.at_work() >= self.threshold {
            true => {
                "No node can send a payment. One is enough, so run `quorate doctor`, which says \
                     whether your node lacks gas or a working endpoint, or call the other trustees."
                    .to_owned()
            }
            false => format!("{count} {advice}"),
        };
        match (kind, &self.holdup) {
            (StandingKind::CannotPay, _) => format!("The {subject} cannot {verb} now. {lack}"),
            (StandingKind::CutOff, _) if !self.may_pay_unseen() => format!(
                "The {subject} cannot complete a payment now. It may still pay, but the payment \
                 then stays unconfirmed. {lack}"
            ),
            (StandingKind::CutOff, _) => format!(
                "The {subject} cannot {verb} with the trustees that this node reaches, although the \
                 others may still {verb} without it. {lack}"
            ),
            (StandingKind::Delayed, Some(Holdup::Stuck(payment))) => format!(
                "The {subject} has enough trustees, but a payment is stuck, and later ones may wait \
                 behind it. The cause is this: {payment}"
            ),
            (StandingKind::Delayed, _) => format!(
                "New payments wait until a change of the rules is complete. The {subject} has \
                 enough trustees. {count}"
            ),
            (StandingKind::CanPay, _) if self.lacks_money => format!(
                "The {subject} can {verb} now, but an approved request waits for money or for its \
                 simulation. {count}"
            ),
            (StandingKind::CanPay, _) => format!("The {subject} can {verb} now. {count}"),
            (StandingKind::Unspecified, _) if self.is_starting => {
                format!(
                    "This node is starting, so it does not know yet whether the {subject} can {verb}."
                )
            }
            (StandingKind::Unspecified, _) => format!(
                "This node does not know whether the {subject} can {verb}. {count} A node says \
                 so only over a direct connection, and never with version 0.3.0."
            ),
        }
    }

    /// The answer.
    pub fn standing(&self) -> AccountStanding {
        let kind = self.kind();
        let call = self.to_call(kind);
        let ability = |trustee: &Trustee| TrusteeAbility {
            node_id: trustee.node_id.to_string(),
            state: trustee.state.into(),
            since_ms: trustee.since_ms,
        };
        AccountStanding {
            kind: kind.into(),
            summary: self.summary(kind, &call),
            call: Vec::from_iter(call.iter().map(|trustee| trustee.node_id.to_string())),
            threshold: self.threshold.try_into().unwrap_or(u32::MAX),
            trustees: self.trustees.iter().map(ability).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use SigningState::{
        Banned, Chain, Disk, Log, Pause, Signs, Starting, Unreachable, Unspecified,
    };
    use StandingKind::{CanPay, CannotPay, CutOff, Delayed};

    use super::*;

    /// The trustee `a` is the node's own.
    fn facts(threshold: usize, states: &[SigningState]) -> Facts {
        let trustee = |(name, state): (char, &SigningState)| Trustee {
            node_id: NodeId::new(&name.to_string()).unwrap(),
            state: *state,
            since_ms: 0,
            sends: *state == Signs,
        };
        Facts {
            own: NodeId::new("a").unwrap(),
            trustees: ('a'..).zip(states).map(trustee).collect(),
            threshold,
            has_chain: true,
            is_starting: states[0] == Starting,
            holdup: None,
            lacks_money: false,
        }
    }

    #[test]
    fn the_answer_and_the_trustees_to_call_follow_from_the_states() {
        let not_known = StandingKind::Unspecified;
        for (threshold, states, kind, call) in [
            (2, &[Signs, Signs, Unreachable][..], CanPay, ""),
            (2, &[Pause, Signs, Signs], CanPay, ""),
            (3, &[Signs, Signs, Unreachable], CannotPay, "c"),
            (2, &[Signs, Pause, Unreachable], CannotPay, "b c"),
            (2, &[Pause, Signs, Unreachable], CutOff, "a c"),
            (2, &[Pause, Pause, Unreachable], CannotPay, "a b c"),
            (2, &[Chain, Chain, Signs], CutOff, "a b"),
            (2, &[Chain, Chain, Chain], CannotPay, "a b c"),
            (2, &[Signs, Unreachable, Unreachable], CutOff, "b c"),
            (2, &[Disk, Unreachable, Unreachable], CutOff, "a"),
            (2, &[Banned, Unreachable, Unreachable], CutOff, "a"),
            (
                3,
                &[Log, Log, Log, Unreachable, Unreachable],
                CannotPay,
                "d e",
            ),
            (2, &[Log, Log, Log], CannotPay, "a b c"),
            (2, &[Signs, Signs, Unspecified], CanPay, ""),
            (2, &[Signs, Unspecified, Unreachable], not_known, ""),
            (3, &[Signs, Unspecified, Pause], CannotPay, "c"),
            (2, &[Starting, Unspecified, Unspecified], not_known, ""),
        ] {
            let standing = facts(threshold, states).standing();
            assert_eq!(standing.kind(), kind, "{threshold} of {states:?}");
            assert_eq!(standing.call.join(" "), call, "{threshold} of {states:?}");
            assert!(!standing.summary.contains("paused"), "{}", standing.summary);
        }
    }

    #[test]
    fn the_first_line_says_what_is_missing_and_whom_to_call() {
        assert_eq!(
            facts(2, &[Signs, Pause, Unreachable]).standing().summary,
            "The account cannot pay now. It needs 2 of 3 trustees, and 1 can sign. Of the others, b \
             is on pause, and c is unreachable. Call b and c."
        );
    }

    #[test]
    fn signatures_are_not_enough_without_a_sender_or_behind_a_stuck_payment() {
        let mut facts = facts(2, &[Signs; 3]);
        facts.holdup = Some(Holdup::Stuck("rent".into()));
        assert_eq!(facts.standing().kind(), Delayed);
        for trustee in &mut facts.trustees {
            trustee.sends = false;
        }
        assert_eq!(facts.standing().kind(), CannotPay);
        facts.holdup = None;
        facts.has_chain = false;
        assert_eq!(facts.standing().kind(), CanPay);
    }
}
