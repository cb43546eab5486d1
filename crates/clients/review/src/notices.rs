//! Groups and orders what a review says, so that many routine warnings cannot bury a grave one.

use std::collections::BTreeMap;
use std::fmt;

use quorate_invoice::Finding;
use quorate_invoice::id;
use quorate_invoice::listed;
use quorate_invoice::warning::{Rank, message_of, rank, warning};
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::wire::{CallLine, CallReview, NameSource, Payment, Warning};

/// Where a notice comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoticeKind {
    /// A finding about a payment, a file or the totals.
    Warning,
    /// A finding that leaves doubt about what a file means.
    Doubt,
    /// An anomaly signal.
    Signal,
    /// What payments cost beside their amounts and fees.
    Cost,
    /// A ruling of a policy that is enforced.
    Policy,
    /// A ruling that has no effect, because the policy only reports.
    ReportedPolicy,
}

/// A warning, an anomaly signal or a ruling of the policy.
#[derive(Clone, Debug)]
pub struct Notice {
    /// Where it comes from.
    pub kind: NoticeKind,
    /// A stable reason.
    pub reason: String,
    /// The payment's id. It is empty if the notice is about the file or the totals.
    pub tx_id: String,
    /// The row of the file, if it is about one.
    pub row: Option<usize>,
    /// The payee's name, if the id is only made up from it.
    pub payee: String,
    /// A human-readable description.
    pub message: Message,
}

impl Notice {
    pub(crate) fn new(reason: impl ToString, message: impl Into<Message>) -> Self {
        Self {
            kind: NoticeKind::Warning,
            reason: reason.to_string(),
            tx_id: String::new(),
            row: None,
            payee: String::new(),
            message: message.into(),
        }
    }

    /// What payments cost beside their amounts and fees, with one notice for each kind of cost.
    pub(crate) fn of_costs<'a>(payments: impl Iterator<Item = &'a Payment>) -> Vec<Self> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for payment in payments.filter(|it| !it.cost.is_empty()) {
            all.entry(&payment.cost).or_default().push(&payment.tx_id);
        }
        let notice = |(cost, ids): (_, Vec<_>)| {
            let each = if ids.len() > 1 { "each of " } else { "" };
            Self {
                kind: NoticeKind::Cost,
                ..Self::new(
                    Finding::Cost,
                    format!("for {each}{}, {cost}", listed(ids, 5)),
                )
            }
        };
        all.into_iter().map(notice).collect()
    }

    /// The row and the id that come before the message in a list of several payments.
    pub fn place(&self) -> String {
        match (&*self.tx_id, self.row) {
            ("", _) => String::new(),
            (id, None) => format!("{id}: "),
            (id, Some(row)) => format!("row {row}, {id}: "),
        }
    }

    /// Everything that the node says against a payment.
    pub fn about(payment: &Payment, row: Option<usize>) -> Vec<Self> {
        let payee = match derived_from(payment) {
            None => "",
            Some(_) if payment.payee_name.is_empty() => &payment.stated_name,
            Some(_) => &payment.payee_name,
        };
        let notice = |kind, reason, message| Self {
            kind,
            payee: payee.to_owned(),
            tx_id: payment.tx_id.clone(),
            row,
            ..Self::new(reason, message)
        };
        let warnings = warnings_of(payment).into_iter().map(|it| {
            notice(
                if payment.signals.contains(it) {
                    NoticeKind::Signal
                } else {
                    NoticeKind::Warning
                },
                &it.reason,
                message_of(it),
            )
        });
        let rulings = payment
            .policy
            .iter()
            .filter(|it| it.result != "allow")
            .map(|it| {
                notice(
                    if it.enforced {
                        NoticeKind::Policy
                    } else {
                        NoticeKind::ReportedPolicy
                    },
                    &it.result,
                    Message::new(&it.message, &it.mentions),
                )
            });
        warnings.chain(rulings).collect()
    }
}

/// The warnings and signals of a payment, gravest first, without one that another repeats.
pub fn warnings_of(payment: &Payment) -> Vec<&Warning> {
    let is_likely = payment
        .warnings
        .iter()
        .any(|it| it.reason == Finding::DuplicateRow || it.reason == Finding::LikelyDuplicate);
    let all = payment.warnings.iter().chain(&payment.signals);
    let mut all: Vec<_> = all
        .filter(|it| !(is_likely && it.reason == Finding::SameCall))
        .collect();
    all.sort_by_key(|it| rank(&it.reason));
    all
}

/// The lines that a person reads about a call. The first is always the node's own.
pub fn lines_of(call: &CallReview) -> Vec<CallLine> {
    if !call.lines.is_empty() {
        return call.lines.clone();
    }
    let both = [
        (&call.description, NameSource::Book),
        (&call.claim, NameSource::Requester),
    ];
    let line = |(text, source): (&String, NameSource)| CallLine {
        depth: 0,
        text: text.clone(),
        source: source.into(),
    };
    both.into_iter()
        .filter(|it| !it.0.is_empty())
        .map(line)
        .collect()
}

/// Gathers the items with equal keys, in the order of their first appearance. No list is empty.
fn gather<T, K: Ord>(items: impl IntoIterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<Vec<T>> {
    let (mut places, mut all) = (BTreeMap::new(), Vec::new());
    for item in items {
        let at = *places.entry(key(&item)).or_insert(all.len());
        all.resize_with(places.len(), Vec::new);
        all[at].push(item);
    }
    all
}

/// What a message says, whichever call it is about.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Gist {
    is_about_a_call: bool,
    text: String,
}

fn gist(message: &Message) -> Gist {
    Gist {
        is_about_a_call: message.call().is_some(),
        text: message.without_call().text,
    }
}

/// Counts and numbers the calls that messages are about, as in "5 calls (1 to 4, 7)".
fn calls<'a>(messages: impl Iterator<Item = &'a Message>) -> Option<String> {
    let mut numbers = Vec::from_iter(messages.filter_map(Message::call));
    numbers.sort_unstable();
    numbers.dedup();
    let runs = numbers
        .chunk_by(|one, next| one + 1 == *next)
        .map(|run| match run {
            [first, _, .., last] => format!("{first} to {last}"),
            _ => listed(run, 2),
        });
    match numbers[..] {
        [] => None,
        [only] => Some(format!("call {only}")),
        _ => Some(format!(
            "{} calls ({})",
            numbers.len(),
            listed(runs, usize::MAX)
        )),
    }
}

/// One message for several with the same gist.
fn once<'a>(mut messages: impl Iterator<Item = &'a Message> + Clone) -> Message {
    let calls = calls(messages.clone()).map(|it| it + ": ");
    let gist = messages.next().map(Message::without_call);
    compose!(calls.unwrap_or_default(), gist.unwrap_or_default())
}

/// The warnings of one payment, with one warning for what several of its calls repeat. This is only
/// for display, because `ShownWarnings` must count every repetition.
pub fn merged<'a>(warnings: impl IntoIterator<Item = &'a Warning>) -> Vec<Warning> {
    let all = gather(warnings, |&it| (&it.reason, gist(&message_of(it))));
    Vec::from_iter(all.iter().map(|same| {
        let messages = Vec::from_iter(same.iter().copied().map(message_of));
        warning(&same[0].reason, once(messages.iter()))
    }))
}

/// Names the rows or payments that notices are about, with their calls.
fn places<'a>(notices: impl IntoIterator<Item = &'a Notice>, most: usize) -> String {
    let place = |own: Vec<&Notice>| {
        let name = own[0]
            .row
            .map_or_else(|| own[0].tx_id.clone(), |row| format!("row {row}"));
        let calls = calls(own.iter().map(|it| &it.message)).map(|it| it + " of ");
        calls.unwrap_or_default() + &name
    };
    listed(
        gather(notices, |&it| (it.row, &it.tx_id))
            .into_iter()
            .map(place),
        most,
    )
}

/// The start of a reference that Quorate has made up from the name of a run, the payee and the asset.
/// The rest of such a reference only repeats its row.
pub fn derived_from(payment: &Payment) -> Option<&str> {
    let stem = id::occurrence(&payment.tx_id).0;
    let spellings = [&payment.payee, &payment.payee_name, &payment.stated_name];
    let mut spellings = spellings
        .into_iter()
        .filter(|spelling| !spelling.is_empty());
    let start = spellings.find_map(|it| stem.strip_suffix(&id::of_batch("", it, &payment.asset)));
    start.filter(|start| !start.is_empty())
}

/// One notice for several with the same gist. It names up to `most` further payments.
fn merge(same: &[&Notice], most: usize) -> Notice {
    let (own, others): (Vec<&Notice>, Vec<_>) =
        same.iter().partition(|it| it.tx_id == same[0].tx_id);
    let mut message = once(own.iter().map(|it| &it.message));
    if !others.is_empty() {
        message.push(format!(
            " ({} times, also for {})",
            same.len(),
            places(others, most)
        ));
    }
    Notice {
        message,
        ..same[0].clone()
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.place(), self.message.text)
    }
}

/// The notices with one reason.
pub struct Group<'a> {
    /// The reason.
    pub reason: &'a str,
    /// Whether they could change the decision.
    pub is_decisive: bool,
    /// How many there are, with all repetitions.
    pub count: usize,
    /// The notices that are shown in full, each once however often it is repeated.
    pub shown: Vec<Notice>,
    /// The other notices.
    pub more: Vec<&'a Notice>,
}

impl Group<'_> {
    /// A sentence about the notices that are not shown, if there are any.
    pub fn rest(&self) -> Option<String> {
        let places = places(
            self.more.iter().copied(),
            if self.is_decisive { 100 } else { 10 },
        );
        (!self.more.is_empty()).then(|| format!("{} also applies to {places}", self.reason))
    }
}

/// How many different notices with this reason are shown in full.
fn most_shown(reason: &str) -> usize {
    use Finding::*;
    match Finding::of(reason) {
        Some(Declined | DeclinedBefore | DuplicateRow | RoundedDown | SimilarId) => usize::MAX,
        Some(LimitWait | LikelyDuplicate | EarlierId | AmbiguousAmount) => 5,
        _ if rank(reason) == Rank::Routine => 5,
        _ => 50,
    }
}

/// The rank at which a review shows a reason. A row that would fail must not be overlooked. Its finding
/// is not decisive, because a node would then refuse the approvals of programs that do not name it.
fn place_of(reason: &str) -> Rank {
    match Finding::of(reason) {
        Some(Finding::WouldFail | Finding::GasTooSmall) => Rank::Decisive(usize::MAX),
        Some(finding) if finding.is_doubt_without_file() => Rank::Decisive(0),
        _ => rank(reason),
    }
}

/// Groups notices by their reasons, gravest first.
pub fn groups(notices: &[Notice]) -> Vec<Group<'_>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for notice in notices {
        all.entry((place_of(&notice.reason), &*notice.reason))
            .or_default()
            .push(notice);
    }
    let groups = all.into_iter().map(|((rank, reason), all)| {
        let (count, is_decisive) = (all.len(), matches!(rank, Rank::Decisive(_)));
        let mut shown = gather(all, |&it| {
            (
                it.kind,
                it.tx_id.is_empty().then_some(it.row),
                gist(&it.message),
            )
        });
        let most = most_shown(reason);
        // A notice about a whole column or worksheet cannot be named by a row.
        let more = shown
            .extract_if(most.min(shown.len()).., |it| {
                it[0].row.is_some() || !it[0].tx_id.is_empty()
            })
            .flatten()
            .collect();
        let named = most.max(if is_decisive { 100 } else { 10 });
        Group {
            reason,
            is_decisive,
            count,
            shown: shown.iter().map(|it| merge(it, named)).collect(),
            more,
        }
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_would_fail_comes_before_unknown_payees() {
        let payment = Payment {
            signals: Vec::from(
                [Finding::UnknownPayee, Finding::WouldFail].map(|it| it.warning("x")),
            ),
            ..Payment::default()
        };
        let notices = Notice::about(&payment, None);
        let all = Vec::from_iter(
            groups(&notices)
                .iter()
                .map(|it| (it.reason, it.is_decisive)),
        );
        assert_eq!(all, [("WOULD_FAIL", true), ("UNKNOWN_PAYEE", false)]);
    }

    #[test]
    fn a_repeated_warning_appears_once_and_hides_no_other() {
        let payment = |tx_id: &str, calls: &[(u32, &str)]| Payment {
            tx_id: tx_id.into(),
            signals: Vec::from_iter(calls.iter().map(|(number, text)| {
                Finding::LookalikePayee.warning(Message::of_call(*number, text))
            })),
            ..Payment::default()
        };
        let first = payment("a", &[(1, "x"), (2, "x"), (3, "x"), (4, "y"), (5, "x")]);
        let messages = merged(warnings_of(&first)).into_iter().map(|it| it.message);
        assert_eq!(
            Vec::from_iter(messages),
            ["4 calls (1 to 3, 5): x", "call 4: y"]
        );
        let notices = [first, payment("b", &[(7, "y")])]
            .map(|it| Notice::about(&it, None))
            .concat();
        let group = &groups(&notices)[0];
        assert_eq!((notices.len(), group.count), (6, 6));
        assert_eq!(
            Vec::from_iter(group.shown.iter().map(Notice::to_string)),
            [
                "a: 4 calls (1 to 3, 5): x",
                "a: call 4: y (2 times, also for call 7 of b)"
            ]
        );
    }
}
