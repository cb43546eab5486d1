//! Groups the payments of a result by what became of them, so that 1,000 rows are a few notices.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_protocol::prospect::kind_word;
use quorate_protocol::wire::{PaymentOutcome, Prospect, ProspectKind};

use super::words::count;
use super::{View, prospect, run};

/// The tones, gravest first.
const TONES: [&str; 5] = ["bad", "warn", "good", "open", ""];

/// The most rows that a red notice with a prospect lists without being opened.
const MOST_UNFOLDED: usize = 20;

/// One payment of a result.
pub(super) struct Row<'a> {
    pub(super) view: &'a View,
    pub(super) tx_id: String,
    /// A further explanation.
    why: String,
}

/// What the rows of a group have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The place of its tone in [`TONES`].
    gravity: usize,
    text: String,
    /// The sentences of the prospect, without the id.
    prospect: String,
    /// Whether the act was carried out. A recorded stop may not be enough to stop the payment.
    is_done: bool,
}

struct Group<'a> {
    /// The prospect of the first row.
    prospect: Option<Prospect>,
    rows: Vec<Row<'a>>,
}

#[derive(Default)]
pub(super) struct Results<'a> {
    groups: BTreeMap<Key, Group<'a>>,
}

fn gravity(tone: &str) -> usize {
    TONES.iter().position(|known| *known == tone).unwrap_or(0)
}

impl<'a> Results<'a> {
    /// Adds a payment. The tone `good` means that the act was carried out.
    pub(super) fn add(
        &mut self,
        (tone, text): (&str, impl ToString),
        view: &'a View,
        tx_id: &str,
        why: &str,
    ) {
        let key = Key {
            gravity: gravity(tone),
            text: text.to_string(),
            prospect: String::new(),
            is_done: tone == "good",
        };
        self.insert(key, None, view, tx_id, why);
    }

    /// Adds a payment that somebody wanted to stop. Its prospect decides whether that looks like a
    /// success. An older node gives no prospect, so its stops are never green.
    pub(super) fn add_stop(
        &mut self,
        (tone, text): (&str, impl ToString),
        view: &'a View,
        tx_id: &str,
        why: &str,
        outcome: Option<&PaymentOutcome>,
    ) {
        let mut outcome = outcome.cloned().unwrap_or_default();
        prospect::leave_other_accounts_unchecked(view, &mut outcome);
        let mut key = Key {
            gravity: gravity(""),
            text: text.to_string(),
            prospect: String::new(),
            is_done: tone == "good",
        };
        let mut why = why.to_owned();
        if let Some(said) = &mut outcome.prospect {
            // What a row waits for can name its amount, so it is not a part of the group.
            let waits_for = std::mem::take(&mut said.waits_for);
            if why.is_empty() {
                why = waits_for;
            }
            let summary = said.summary.replace(tx_id, "");
            key.prospect = format!("{summary} {} {}", said.advice, said.refund_advice);
            key.gravity = gravity(prospect::tone_after_stop(said.kind()));
        }
        if !key.is_done {
            key.gravity = key.gravity.min(gravity(tone));
        }
        self.insert(key, outcome.prospect, view, tx_id, &why);
    }

    fn insert(
        &mut self,
        key: Key,
        prospect: Option<Prospect>,
        view: &'a View,
        tx_id: &str,
        why: &str,
    ) {
        let group = self.groups.entry(key).or_insert_with(|| Group {
            prospect,
            rows: Vec::new(),
        });
        group.rows.push(Row {
            view,
            tx_id: tx_id.to_owned(),
            why: why.to_owned(),
        });
    }

    pub(super) fn total(&self) -> usize {
        self.groups.values().map(|group| group.rows.len()).sum()
    }

    /// The payments for which the act was carried out.
    pub(super) fn done(&self) -> Vec<&Row<'a>> {
        let done = self.groups.iter().filter(|(key, _)| key.is_done);
        Vec::from_iter(done.flat_map(|(_, group)| &group.rows))
    }

    /// Whether a group has this text.
    pub(super) fn says(&self, text: &str) -> bool {
        self.groups.keys().any(|key| key.text == text)
    }

    /// How many stopped payments have a prospect of this kind.
    pub(super) fn count_of(&self, kind: ProspectKind) -> usize {
        let groups = self.groups.values();
        let alike =
            groups.filter(|group| group.prospect.as_ref().map(Prospect::kind) == Some(kind));
        alike.map(|group| group.rows.len()).sum()
    }

    pub(super) fn show(&self, names_accounts: bool) -> Markup {
        html! {
            @for (key, Group { prospect: said, rows }) in &self.groups {
                @let tone = TONES[key.gravity];
                @let is_short = said.is_none() || rows.len() <= MOST_UNFOLDED;
                div .outcome.notice.(tone) data-kind=[said.as_ref().map(|said| kind_word(said.kind()))] data-refund=[said.as_ref().map(|said| prospect::refund_word(said.refund()))] {
                    strong { (key.text) @if let Some(said) = said { " " (prospect::headline(said.kind())) } }
                    @if let Some(said) = said {
                        (prospect::paragraphs(said))
                        @if rows.len() > 1 { p { "The same is true of " (count(rows.len() - 1, "more payment")) "." } }
                    }
                    details open[tone == "bad" && is_short || rows.len() < 4] {
                        summary { (count(rows.len(), "payment")) }
                        @for Row { view, tx_id, why } in rows {
                            p { (run::link(view, tx_id)) @if names_accounts { " from " (view.node.account) } @if !why.is_empty() { ": " bdi { (why) } } }
                        }
                    }
                }
            }
        }
    }
}
