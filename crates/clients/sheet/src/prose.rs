//! Reads the words of a title or a note together with their neighbours, which say whether a word such
//! as `Base` or `USD` describes the payments.

use crate::names::{FILLERS, has, is_address, mentions, words};

/// What a title says about payments and their period.
const PLAIN: &str = "( [ payments payouts payout payroll salaries invoices bills grants transfers fees \
    expenses rewards refunds contributors vendors suppliers batch run list airdrop budget only for q1 \
    q2 q3 q4 january february march april may june july august september october november december \
    jan feb mar apr jun jul aug sep oct nov dec";

/// A unit after one of these words belongs to it, as in "ETH price in USD".
pub(crate) const OTHER_SUBJECTS: &str = "price rate kurs gas converted";

/// With one of these words, a unit belongs to the figure beside it, as in "Budget: $50 000".
pub(crate) const OTHER_FIGURES: &str =
    "= ≈ rates fee fees budget balance limit worth equivalent over exceeding";

/// Whether a neighbour leaves a name its meaning. `payroll` does, and `Denver` after ETH does not.
pub(crate) fn is_plain(word: &str) -> bool {
    word.chars().all(|it| it.is_ascii_digit()) || has(PLAIN, word) || has(FILLERS, word)
}

/// A word of a text, with the words around it in lower case.
pub(crate) struct Word<'a> {
    pub(crate) written: &'a str,
    pub(crate) lower: String,
    pub(crate) before: String,
    pub(crate) after: String,
    /// Whether it speaks of something other than the amounts.
    pub(crate) is_aside: bool,
    is_bracketed: bool,
}

impl<'a> Word<'a> {
    pub(crate) fn all(text: &'a str) -> Vec<Self> {
        // The letters of an address can spell anything.
        let parts = text
            .split([' ', ':', ')'])
            .map(|it| if is_address(it) { "address" } else { it });
        let all = Vec::from_iter(parts.flat_map(words).take(1_000));
        let lower = |at: usize| all.get(at).map(|it| it.to_lowercase()).unwrap_or_default();
        let is_of_amounts = mentions(text, "amounts currency");
        let (has_figures, is_advisory) = (
            mentions(text, OTHER_FIGURES),
            mentions(text, "information indicative"),
        );
        let subject = (0..all.len()).find(|at| has(OTHER_SUBJECTS, &lower(*at)));
        // Neither a year nor the zeros for thousands are a figure.
        let is_figure = |it: &str| {
            it.parse::<u64>()
                .is_ok_and(|it| it > 0 && !(2020..2050).contains(&it))
        };
        let word = |at: usize| {
            let (before, after) = (lower(at.wrapping_sub(1)), lower(at + 1));
            let has_subject = subject.is_some_and(|it| it < at || it == at + 1 && before != "in");
            Self {
                written: all[at],
                lower: lower(at),
                is_aside: (has_subject || is_advisory) && !is_of_amounts
                    || (has_figures || has_subject)
                        && before != "in"
                        && (is_figure(&before) || is_figure(&after)),
                is_bracketed: has("( [", &before)
                    && (is_plain(&after) || text.contains(&format!("({})", all[at]))),
                before,
                after,
            }
        };
        (0..all.len())
            .map(word)
            .filter(|it| !has("( [", it.written))
            .collect()
    }

    /// Whether the word stands alone, in brackets, or after a word of this list.
    pub(crate) fn follows(&self, list: &str) -> bool {
        self.before.is_empty() && self.after.is_empty()
            || self.is_bracketed
            || has(list, &self.before)
    }
}
