//! Recognises the rows that hold a total, and compares each with the payments.

use std::collections::HashMap;
use std::ops::Range;

use quorate_invoice::quoted;

use crate::grid::Line;
use crate::header::Columns;
use crate::labels::ALL;
use crate::note::Note;

const LABELS: [&str; 14] = [
    "total",
    "totals",
    "subtotal",
    "sub-total",
    "sum",
    "summe",
    "gesamt",
    "gesamtsumme",
    "zwischensumme",
    "totale",
    "totaal",
    "somme",
    "suma",
    "合计",
];

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split([' ', ':', '(', ')'])
        .take(20)
        .map(str::to_lowercase)
}

pub(crate) fn is_label(text: &str) -> bool {
    words(text).any(|word| LABELS.contains(&&*word))
}

/// Whether a row has an amount, and nothing but a label in place of its id and its payee. A payment
/// to a company named Total has both an id and a payee.
pub(crate) fn is_total(columns: &Columns, line: &Line) -> bool {
    let names = [columns.key(), "payee"].map(|name| columns.text(line, name));
    // In a file without ids, only the name tells a total from a company such as Total Energies.
    let is_name = |word: String| {
        !is_label(&word)
            && !["", "grand", &columns.text(line, "asset").to_lowercase()].contains(&&*word)
    };
    let is_company = !columns.has(columns.key())
        && !columns.text(line, "asset").is_empty()
        && words(names[1]).any(is_name);
    // A person whose wallet is missing can be owed exactly the sum of the rows above.
    let person = columns.text(line, "payee_name");
    columns.cell(line, "amount").is_some()
        && (person.is_empty() || is_label(person))
        && !is_company
        && names.contains(&"")
        && names.iter().all(|it| it.is_empty() || is_label(it))
}

/// The sum of each asset in lower case. The empty name has the sum of all assets.
///
/// Floating point is enough here, because no sum is paid, and the spreadsheet has used it too.
type Sums = HashMap<String, f64>;

#[derive(Default)]
pub(crate) struct Totals {
    all: Sums,
    /// The payments since the total before them.
    block: Sums,
    is_block_closed: bool,
    /// The first row of those payments.
    block_start: usize,
    /// The row, asset and amount of each total that must be that of the whole file, and the sum
    /// above that row.
    unmatched: Vec<(usize, String, f64, f64)>,
}

fn sum(sums: &Sums, asset: &str) -> f64 {
    sums.get(asset).copied().unwrap_or(0.0)
}

fn agree(total: f64, sum: f64) -> bool {
    (total - sum).abs() <= total * 1e-12
}

impl Totals {
    pub(crate) fn add_payment(&mut self, line: &Line, asset: &str, amount: &str) {
        if std::mem::take(&mut self.is_block_closed) {
            self.block.clear();
            self.block_start = line.number;
        }
        for sums in [&mut self.all, &mut self.block] {
            for asset in [asset.to_lowercase(), String::new()] {
                *sums.entry(asset).or_default() += amount.parse().unwrap_or(f64::NAN);
            }
        }
    }

    /// Returns the rows that the total adds up, and their asset if it names one.
    pub(crate) fn add_total(
        &mut self,
        columns: &Columns,
        line: &Line,
        amount: &str,
    ) -> (Range<usize>, String) {
        let named = || {
            line.texts()
                .flat_map(words)
                .find(|it| !it.is_empty() && self.all.contains_key(it))
        };
        let asset = match columns.text(line, "asset") {
            asset if asset.is_empty() || is_label(asset) => named().unwrap_or_default(),
            asset => asset.to_lowercase(),
        };
        let (total, above) = (amount.parse().unwrap_or(f64::NAN), sum(&self.all, &asset));
        self.is_block_closed = true;
        if agree(total, above) {
            (0..line.number, asset)
        } else if agree(total, sum(&self.block, &asset)) {
            (self.block_start..line.number, asset)
        } else {
            self.unmatched
                .push((line.number, asset.clone(), total, above));
            (ALL, asset)
        }
    }

    /// The errors for the totals that are the sum of neither the rows above them nor all rows.
    pub(crate) fn errors(&self, columns: &Columns) -> impl Iterator<Item = Note> {
        let wrong = self
            .unmatched
            .iter()
            .filter(|(_, asset, total, _)| !agree(*total, sum(&self.all, asset)));
        wrong.map(|(line, asset, total, above)| {
            let found = if *above > 0.0 {
                *above
            } else {
                sum(&self.all, asset)
            };
            let found: f64 = format!("{found:.12e}").parse().unwrap_or(found);
            let of = if asset.is_empty() {
                String::new()
            } else {
                format!(" in {}", quoted(&asset.to_uppercase()))
            };
            let mixed = match asset.is_empty() && self.all.len() > 2 {
                true => " Amounts are not converted, so give each asset or unit its own total.",
                false => "",
            };
            columns.note(*line, "amount", format!(
                "the total is {total}, but the payments{of} add up to {found}.{mixed} Look for a row \
                 that is missing, hidden or changed. If this row is a payment, give it an id and a payee"
            ))
        })
    }
}
