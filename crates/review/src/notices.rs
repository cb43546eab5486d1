//! Groups and orders what a review says, so that many routine warnings cannot bury a grave one.

use std::collections::BTreeMap;
use std::fmt;

use quorate_invoice::Finding;
use quorate_invoice::listed;
use quorate_invoice::warning::{Rank, rank};
use quorate_protocol::wire::{Payment, Warning};

/// A warning, an anomaly signal or a ruling of the policy.
#[derive(Clone, Debug)]
pub struct Notice {
    /// `warning`, `doubt`, `signal`, `cost`, or words that begin with `policy`.
    pub kind: &'static str,
    /// A stable reason.
    pub reason: String,
    /// The payment's id. It is empty if the notice is about the file or the totals.
    pub tx_id: String,
    /// The row of the file, if it is about one.
    pub row: Option<usize>,
    /// A human-readable description.
    pub message: String,
}

impl Notice {
    pub(crate) fn new(reason: impl ToString, message: impl ToString) -> Self {
        Self {
            kind: "warning",
            reason: reason.to_string(),
            tx_id: String::new(),
            row: None,
            message: message.to_string(),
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
                kind: "cost",
                ..Self::new(
                    Finding::Cost,
                    format!("for {each}{}, {cost}", listed(ids, 5)),
                )
            }
        };
        all.into_iter().map(notice).collect()
    }

    /// Everything that the node says against a payment.
    pub fn about(payment: &Payment, row: Option<usize>) -> Vec<Self> {
        let notice = |kind, reason, message| Self {
            kind,
            tx_id: payment.tx_id.clone(),
            row,
            ..Self::new(reason, message)
        };
        let warnings = warnings_of(payment).into_iter().map(|it| {
            notice(
                if payment.signals.contains(it) {
                    "signal"
                } else {
                    "warning"
                },
                &it.reason,
                &it.message,
            )
        });
        let rulings = payment
            .policy
            .iter()
            .filter(|it| it.result != "allow")
            .map(|it| {
                notice(
                    if it.enforced {
                        "policy"
                    } else {
                        "policy (only reported)"
                    },
                    &it.result,
                    &it.message,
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

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&*self.tx_id, self.row) {
            ("", _) => f.write_str(&self.message),
            (id, None) => write!(f, "{id}: {}", self.message),
            (id, Some(row)) => write!(f, "row {row}, {id}: {}", self.message),
        }
    }
}

/// The notices with one reason.
pub struct Group<'a> {
    /// The reason.
    pub reason: &'a str,
    /// Whether they could change the decision.
    pub is_decisive: bool,
    /// The notices that are shown in full.
    pub shown: Vec<&'a Notice>,
    /// The other notices.
    pub more: Vec<&'a Notice>,
}

impl Group<'_> {
    /// A sentence about the notices that are not shown, if there are any.
    pub fn rest(&self) -> Option<String> {
        let place = |it: &&Notice| {
            it.row
                .map_or_else(|| it.tx_id.clone(), |row| format!("row {row}"))
        };
        let mut places = Vec::from_iter(self.more.iter().map(place));
        places.dedup();
        let places = listed(places.iter(), if self.is_decisive { 100 } else { 10 });
        (!self.more.is_empty()).then(|| format!("{} also applies to {places}", self.reason))
    }
}

/// Groups notices by their reasons, gravest first.
pub fn groups(notices: &[Notice]) -> Vec<Group<'_>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for notice in notices {
        all.entry((rank(&notice.reason), &*notice.reason))
            .or_default()
            .push(notice);
    }
    let groups = all.into_iter().map(|((rank, reason), mut shown)| {
        let most = match (rank, Finding::of(reason)) {
            (
                _,
                Some(
                    Finding::Declined
                    | Finding::DeclinedBefore
                    | Finding::DuplicateRow
                    | Finding::SimilarId,
                ),
            ) => usize::MAX,
            (Rank::Routine, _)
            | (
                _,
                Some(
                    Finding::LimitWait
                    | Finding::LikelyDuplicate
                    | Finding::EarlierId
                    | Finding::AmbiguousAmount,
                ),
            ) => 5,
            _ => 50,
        };
        // A notice about a whole column or worksheet cannot be named by a row.
        let more = shown
            .extract_if(most.min(shown.len()).., |it| {
                it.row.is_some() || !it.tx_id.is_empty()
            })
            .collect();
        Group {
            reason,
            is_decisive: matches!(rank, Rank::Decisive(_)),
            shown,
            more,
        }
    });
    groups.collect()
}
