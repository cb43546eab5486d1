//! A trustee's own policy: ordered rules that say what it signs, and rolling limits on what the
//! cluster pays. The node reads the file, and this module evaluates it.
//!
//! A policy sees only an [`Action`], which is decoded from the bytes that would be signed. It never
//! sees a memo, or the functions that a requester claims to call.

mod batches;
mod usage;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::payment::{Address, ContractCall};
use quorate_protocol::wire::{Mention, PolicyRuling};
use quorate_protocol::words::duration;

pub use quorate_protocol::payment::{Action, Asset, Kind};
pub(crate) use usage::Place;
pub use usage::Usage;

/// One encoded argument of a contract call. A number is big-endian.
pub type Word = [u8; 32];

/// Something unusual about a value, on which a rule can depend.
#[derive(Clone, Debug, PartialEq)]
pub struct Signal {
    /// A stable, upper-case name.
    pub reason: &'static str,
    /// A human-readable description.
    pub message: String,
    /// The facts that the message mentions.
    pub mentions: Vec<Mention>,
}

impl Signal {
    pub(crate) fn new(reason: &'static str, message: Message) -> Self {
        Self {
            reason,
            message: message.text,
            mentions: message.mentions,
        }
    }
}

/// The content of a policy file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Policy {
    /// Whether rulings are only recorded, and the node acts as if it had no policy.
    pub only_reports: bool,
    /// The first rule that matches decides. A value that matches no rule is refused.
    pub rules: Vec<Rule>,
    /// Every limit applies, whichever rule decides.
    pub limits: Vec<Limit>,
}

/// Conditions on what is paid to whom. A missing condition always holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scope {
    /// The asset.
    pub asset: Option<Asset>,
    /// The payee must be in one of these sets. Rules share the sets of named lists.
    pub payees: Option<Vec<Arc<BTreeSet<Address>>>>,
    /// For a limit whose payees depend on the journal, the addresses that need no journal. Any
    /// other address may have been one of those payees before the journal was lost.
    pub remembered: Option<Arc<BTreeSet<Address>>>,
    /// The amount must be more than this, in the asset's smallest unit.
    pub above: Option<u128>,
    /// The amount must be at most this.
    pub up_to: Option<u128>,
}

/// One rule. A missing condition always holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rule {
    /// The name that answers and the audit record show.
    pub name: String,
    /// What happens to a value that matches.
    pub verdict: Verdict,
    /// The kind of value.
    pub kind: Option<Kind>,
    /// What is paid to whom.
    pub scope: Scope,
    /// The payees whose chain memo a person must check. The rule does not match them.
    pub except: BTreeSet<Address>,
    /// One of the clients that ask must have one of these names.
    pub clients: Option<BTreeSet<String>>,
    /// The contract that is called.
    pub contract: Option<Address>,
    /// The function that is called.
    pub function: Option<Function>,
    /// The value must show one of these anomaly signals.
    pub signals: Option<BTreeSet<String>>,
    /// The rule stops matching at this time, in milliseconds since the Unix epoch.
    pub until_ms: Option<u64>,
    /// The same rule for further payees, whom it does not permit. If a later rule permits a payment
    /// to one of them, this one applies too, so that the payment cannot get past a hold.
    pub wider: Option<Box<Rule>>,
}

/// A contract function, and conditions on its arguments.
#[derive(Clone, Debug, PartialEq)]
pub struct Function {
    /// The first four bytes of the call data.
    pub selector: [u8; 4],
    /// How many bytes the encoded arguments can have.
    pub len: RangeInclusive<usize>,
    /// The arguments that have a condition.
    pub args: Vec<Argument>,
}

/// A condition on an argument that is encoded in one word.
#[derive(Clone, Debug, PartialEq)]
pub struct Argument {
    /// The index of the word.
    pub at: usize,
    /// The bits that its type uses. Old contracts ignore the other bits, so a word that sets them
    /// could get past a rule that refuses its real value.
    pub mask: Word,
    /// The words that are accepted.
    pub one_of: Option<BTreeSet<Word>>,
    /// The range that is accepted, as 256-bit numbers.
    pub range: RangeInclusive<Word>,
}

/// The result of a rule.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Verdict {
    /// The node approves a request by itself, and signs a direct vote.
    Approve,
    /// One client may approve a request, or vote directly.
    Allow,
    /// A request needs named approvers, a delay, or both. A direct vote is refused.
    Hold(Hold),
    /// The node declines a request, and refuses a direct vote.
    #[default]
    Refuse,
}

/// What a held request waits for.
#[derive(Clone, Debug, PartialEq)]
pub struct Hold {
    /// The clients whose approvals count. If there are none, every client's approval counts.
    pub approvers: BTreeSet<String>,
    /// How many of them must approve. It is at least 1.
    pub needed: usize,
    /// How long the node waits after the last needed approval.
    pub delay_ms: u64,
    /// Whether an approval counts only if the node has verified a passkey's assertion for it.
    pub needs_passkeys: bool,
}

/// The most that the cluster may pay in any window of time.
#[derive(Clone, Debug, PartialEq)]
pub struct Limit {
    /// The name that answers and the audit record show.
    pub name: String,
    /// The payments that count.
    pub scope: Scope,
    /// Their largest sum, in the asset's smallest unit. It is below `u128::MAX`.
    pub most: u128,
    /// The length of the window.
    pub window_ms: u64,
}

/// Everything that a rule can depend on.
#[derive(Clone, Copy)]
pub struct Case<'a> {
    /// The value.
    pub action: &'a Action,
    /// The clients that ask for it. `None` asks whether any client could get it signed.
    pub clients: Option<&'a [&'a str]>,
    /// Milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// Computes the anomaly signals of a value or of one call. It is called only if a rule needs
    /// them.
    pub signals: &'a dyn Fn(&Action) -> Vec<Signal>,
}

/// What a policy does with a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ruling<'a> {
    /// The name of the rule or limit that decides. It is empty if no rule matches.
    pub rule: &'a str,
    /// The result.
    pub verdict: &'a Verdict,
    /// The cause of a refusal that is not the rule's own result.
    because: Option<RefusalCause>,
    /// The number of the call of a batch that this is about, from 1 on.
    pub(crate) call: Option<usize>,
}

/// The rulings for a value that is not a batch, or for one call of a batch.
struct ValueRulings<'a> {
    ruling: Ruling<'a>,
    /// A hold of a [`Rule::wider`] that applies beside the hold in `ruling`.
    second_hold: Option<Ruling<'a>>,
}

impl<'a> ValueRulings<'a> {
    fn only(ruling: Ruling<'a>) -> Self {
        Self {
            ruling,
            second_hold: None,
        }
    }

    fn all(self) -> impl Iterator<Item = Ruling<'a>> {
        [self.ruling].into_iter().chain(self.second_hold)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum RefusalCause {
    NoRuleMatches,
    LargerThanLimit,
    /// The rule or limit, which `noun` tells apart, does what `predicate` says.
    Other {
        noun: &'static str,
        predicate: &'static str,
    },
}

impl Scope {
    fn mismatch(&self, action: &Action) -> Option<&'static str> {
        let is_listed = |lists: &Vec<Arc<BTreeSet<Address>>>| {
            let payee = action.payee.as_ref();
            payee.is_some_and(|payee| lists.iter().any(|list| list.contains(payee)))
        };
        if self.asset.is_some() && self.asset != action.asset {
            Some("it is for another asset")
        } else if self.above.is_some_and(|above| action.units <= above) {
            Some("it is for larger amounts")
        } else if self.up_to.is_some_and(|up_to| action.units > up_to) {
            Some("it is for smaller amounts")
        } else if !self.payees.as_ref().is_none_or(is_listed) {
            Some("it is for other payees")
        } else {
            None
        }
    }
}

impl Function {
    /// Whether the arguments meet the conditions. Returns `None` if they are not encoded exactly.
    fn accepts(&self, call: &ContractCall) -> Option<bool> {
        let bytes = call
            .data
            .get(4..)
            .filter(|bytes| self.len.contains(&bytes.len()))?;
        let (words, []) = bytes.as_chunks::<32>() else {
            return None;
        };
        self.args.iter().try_fold(true, |accepted, arg| {
            let word = words.get(arg.at)?;
            let is_clean = word
                .iter()
                .zip(arg.mask)
                .all(|(byte, mask)| byte & !mask == 0);
            if !is_clean {
                return None;
            }
            let is_listed = arg.one_of.as_ref().is_none_or(|all| all.contains(word));
            Some(accepted && is_listed && arg.range.contains(word))
        })
    }
}

impl Rule {
    fn mismatch(
        &self,
        case: &Case<'_>,
        signals: &LazyCell<Vec<Signal>, impl FnOnce() -> Vec<Signal>>,
    ) -> Option<&'static str> {
        let action = case.action;
        let call = action.call.as_ref();
        let is_asking = |named: &BTreeSet<String>| match case.clients {
            Some(clients) => clients.iter().any(|client| named.contains(*client)),
            None => self.verdict != Verdict::Refuse,
        };
        let is_called = |function: &Function| {
            call.is_some_and(|call| call.data.starts_with(&function.selector))
        };
        let is_shown =
            |named: &BTreeSet<String>| signals.iter().any(|signal| named.contains(signal.reason));
        if self.kind.is_some_and(|kind| kind != action.kind) {
            Some("it is for another kind of value")
        } else if self
            .until_ms
            .is_some_and(|until_ms| case.now_ms >= until_ms)
        {
            Some("it has ended")
        } else if self.contract.is_some() && self.contract.as_ref() != call.map(|call| &call.to) {
            Some("it is for another contract")
        } else if !self.function.as_ref().is_none_or(is_called) {
            Some("it is for another function")
        } else if self.accepts_arguments(action) == Some(false) {
            Some("it is for other arguments")
        } else if !self.clients.as_ref().is_none_or(is_asking) {
            Some("it is for other clients")
        } else if action
            .payee
            .as_ref()
            .is_some_and(|payee| self.except.contains(payee))
        {
            Some("a person must check the chain memo for this payee")
        } else if let Some(why) = self.scope.mismatch(action) {
            Some(why)
        } else if !self.signals.as_ref().is_none_or(is_shown) {
            Some("the value shows none of its signals")
        } else {
            None
        }
    }

    fn accepts_arguments(&self, action: &Action) -> Option<bool> {
        let called = self.function.as_ref().zip(action.call.as_ref());
        called.map_or(Some(true), |(function, call)| function.accepts(call))
    }
}

impl Limit {
    /// Like [`Self::counts`]. If `predates_loss`, the payees that may have been forgotten count too.
    pub(crate) fn counts_past(&self, action: &Action, predates_loss: bool) -> Option<u128> {
        if !predates_loss {
            return self.counts(action);
        }
        let Some(known) = &self.scope.remembered else {
            return self.counts(action);
        };
        let calls = action
            .batch
            .iter()
            .flat_map(|batch| &batch.calls)
            .chain([action]);
        let payees = calls.filter_map(|call| call.payee.clone());
        let unknown = BTreeSet::from_iter(payees.filter(|payee| !known.contains(payee)));
        let mut wider = self.clone();
        if let Some(lists) = &mut wider.scope.payees {
            lists.push(Arc::new(unknown));
        }
        wider.counts(action)
    }

    /// How much an action counts against this limit, if it falls under it. An unknown call of the
    /// token's contract could move any amount, so it counts as more than every limit.
    pub fn counts(&self, action: &Action) -> Option<u128> {
        if let Some(batch) = &action.batch {
            // A batch whose calls are not known could move any amount.
            if batch.calls.is_empty() {
                return Some(u128::MAX);
            }
            let each = batches::with_totals(&batch.calls).zip(&batch.calls);
            // The total decides whether a call falls under the limit, and its own amount counts.
            let each = each.filter_map(|(total, own)| match self.counts(&total)? {
                u128::MAX => Some(u128::MAX),
                _ => Some(own.units),
            });
            return each.reduce(u128::saturating_add);
        }
        let call = action.call.as_ref().filter(|call| !call.data.is_empty());
        let is_of_token =
            call.is_some_and(|call| self.scope.asset == Some(Asset::Money(Some(call.to.clone()))));
        if is_of_token && action.asset != self.scope.asset {
            return Some(u128::MAX);
        }
        if self.scope.mismatch(action).is_some() {
            return None;
        }
        Some(action.units)
    }
}

impl Policy {
    /// The ruling for a request. It does not depend on how much of the limits is used, because a
    /// request that fits later can wait. A batch gets the strictest of its [`Self::rulings`].
    pub fn rule(&self, case: &Case<'_>) -> Ruling<'_> {
        if case.action.batch.is_some() {
            return batches::strictest(self.rulings(case));
        }
        self.rule_one(case).ruling
    }

    fn rule_one(&self, case: &Case<'_>) -> ValueRulings<'_> {
        let action = case.action;
        let signals = LazyCell::new(|| (case.signals)(case.action));
        let matches = |rule: &Rule| rule.mismatch(case, &signals).is_none();
        let Some(at) = self.rules.iter().position(matches) else {
            return ValueRulings::only(Ruling::unmatched());
        };
        let own = self.apply(&self.rules[at], action);
        let mut earlier = self.rules[..at]
            .iter()
            .filter_map(|rule| rule.wider.as_deref());
        let Some(wider) = earlier.find(|wider| matches(wider)) else {
            return ValueRulings::only(own);
        };
        let other = self.apply(wider, action);
        match (own.verdict, other.verdict) {
            (Verdict::Hold(_), Verdict::Hold(_)) => ValueRulings {
                ruling: own,
                second_hold: Some(other),
            },
            _ => ValueRulings::only(batches::strictest(vec![own, other])),
        }
    }

    /// The ruling of a rule that matches.
    fn apply<'a>(&'a self, rule: &'a Rule, action: &Action) -> Ruling<'a> {
        let is_for_calls =
            rule.kind == Some(Kind::Call) || rule.function.is_some() || rule.contract.is_some();
        let takes_marker = action.again.is_some();
        let verdict = match (&rule.verdict, self.exceeded(action)) {
            (Verdict::Refuse, _) => &rule.verdict,
            // The contract could read other arguments from these bytes than the rule has checked.
            _ if rule.accepts_arguments(action).is_none() => {
                let why = "names this function, but the arguments are not encoded exactly";
                return Ruling::refusal("rule", &rule.name, why);
            }
            // A rule for calls that names no asset does not bound the ether that a call sends.
            _ if is_for_calls
                && action.asset == Some(Asset::Money(None))
                && rule.scope.asset.is_none() =>
            {
                let why = "matches this call, but does not allow ether to be sent with it";
                return Ruling::refusal("rule", &rule.name, why);
            }
            // The value would never fit the limit, and all later requests would wait behind it.
            (_, Some(refusal)) => return refusal,
            // It would use up another payment's marker, so a client must look at it.
            (Verdict::Approve, _) if takes_marker => &Verdict::Allow,
            (verdict, None) => verdict,
        };
        Ruling {
            rule: &rule.name,
            verdict,
            because: None,
            call: None,
        }
    }

    /// The refusal of a value that is larger than a whole limit.
    fn exceeded(&self, action: &Action) -> Option<Ruling<'_>> {
        let mut limits = self.limits.iter();
        let limit = limits.find(|limit| limit.counts(action) > Some(limit.most))?;
        Some(Ruling::refused(&limit.name, RefusalCause::LargerThanLimit))
    }

    /// The ruling for a direct vote. Only requests have an order in the replicated log, so a value
    /// under a rolling limit cannot be voted for directly.
    pub fn rule_direct(&self, case: &Case<'_>) -> Ruling<'_> {
        let ruling = self.rule(case);
        let limit = self
            .limits
            .iter()
            .find(|limit| limit.counts(case.action).is_some());
        let why =
            "applies to this value, so it must be paid with a request and not by a direct vote";
        match (ruling.verdict, limit) {
            (Verdict::Refuse | Verdict::Hold(_), _) if case.action.kind == Kind::Rules => {
                let why = "does not allow a vote for a change of the rules. The first rule that \
                           matches it needs kind = \"rules\" and result = \"allow\"";
                Ruling::refusal("rule", ruling.rule, why)
            }
            (Verdict::Refuse, _) => ruling,
            // Only a request collects approvers and waits for a delay.
            (Verdict::Hold(_), _) => Ruling::refusal("rule", ruling.rule, why),
            (_, Some(limit)) => Ruling::refusal("limit", &limit.name, why),
            (_, None) => Ruling {
                verdict: &Verdict::Allow,
                ..ruling
            },
        }
    }

    /// Says for each rule before the deciding one why it does not match.
    pub fn skipped(&self, case: &Case<'_>) -> Vec<String> {
        if let Some(batch) = &case.action.batch {
            let decisive = self.rule(case).call;
            let call =
                decisive.and_then(|number| batches::with_totals(&batch.calls).nth(number - 1));
            let skipped = call.map(|action| {
                self.skipped(&Case {
                    action: &action,
                    ..*case
                })
            });
            return skipped.unwrap_or_default();
        }
        let signals = LazyCell::new(|| (case.signals)(case.action));
        let sentence = |rule: &Rule| {
            let why = rule.mismatch(case, &signals)?;
            let why = match rule
                .wider
                .as_ref()
                .map(|wider| wider.mismatch(case, &signals))
            {
                Some(None) => "it cannot permit an added payee. It can still restrict a later rule",
                _ => why,
            };
            Some(format!(
                "the rule \"{}\" does not match, because {why}",
                rule.name
            ))
        };
        self.rules.iter().map_while(sentence).collect()
    }

    /// A ruling as clients and the audit record see it.
    pub fn view(&self, ruling: Ruling<'_>) -> PolicyRuling {
        let value = Message::this_value;
        let (result, does) = match ruling.verdict {
            Verdict::Approve => ("approve", compose!("approves ", value(), " automatically")),
            Verdict::Allow => ("allow", compose!("allows ", value())),
            Verdict::Hold(hold) => ("hold", compose!("holds ", value(), " for ", hold.words())),
            Verdict::Refuse => ("refuse", compose!("refuses ", value())),
        };
        let decider = |noun: &str| match ruling.rule {
            "" => "the policy ".to_owned(),
            name => format!("the policy's {noun} \"{name}\" "),
        };
        let mut message = match ruling.because {
            None => compose!(decider("rule"), does),
            Some(RefusalCause::NoRuleMatches) => compose!("no rule of the policy allows ", value()),
            Some(RefusalCause::LargerThanLimit) => compose!(
                decider("limit"),
                "is smaller than what ",
                value(),
                " alone can move"
            ),
            Some(RefusalCause::Other { noun, predicate }) => compose!(decider(noun), predicate),
        };
        if let Some(number) = ruling.call {
            message = Message::of_call(number as u32, message);
        }
        PolicyRuling {
            result: result.to_owned(),
            rule: ruling.rule.to_owned(),
            message: message.text,
            mentions: message.mentions,
            uncounted_people: Vec::new(),
            enforced: !self.only_reports,
        }
    }
}

impl<'a> Ruling<'a> {
    fn refusal(noun: &'static str, rule: &'a str, predicate: &'static str) -> Self {
        Self::refused(rule, RefusalCause::Other { noun, predicate })
    }

    fn unmatched() -> Self {
        Self::refused("", RefusalCause::NoRuleMatches)
    }

    fn refused(rule: &'a str, cause: RefusalCause) -> Self {
        Self {
            rule,
            verdict: &Verdict::Refuse,
            because: Some(cause),
            call: None,
        }
    }
}

impl Hold {
    fn words(&self) -> String {
        let names: Vec<_> = self.approvers.iter().map(String::as_str).collect();
        let mut who = match names.is_empty() {
            true => "an approval".to_owned(),
            false => format!("approval by {} of {}", self.needed, names.join(", ")),
        };
        if self.needs_passkeys {
            who += " with a passkey";
        }
        match self.delay_ms {
            0 => who,
            ms => format!("{who}, and then for {}", duration(ms)),
        }
    }
}
