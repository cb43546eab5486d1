//! Compares a column of addresses that is not read with the addresses that would be paid.

use std::collections::{HashMap, HashSet};

use quorate_invoice::quoted;
use quorate_protocol::wire::ItemReview;

use super::{Payer, is_same};
use crate::labels::{Label, Topic};
use crate::names::is_address;
use crate::note::Note;
use crate::rows::Row;

/// Whether a cell is one address. The hash of a transaction and a link to it are not.
fn is_only_an_address(text: &str) -> bool {
    let digits = text.trim_start_matches("0x");
    let is_hash = digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_one_word = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b':');
    is_address(text) && is_one_word && !is_hash
}

pub(super) fn doubts(
    labels: &[Label],
    rows: &[Row],
    reviews: &[ItemReview],
    payer: &Payer,
) -> Vec<Note> {
    let mut paid = HashMap::new();
    for (row, review) in rows.iter().zip(reviews) {
        if let Some(payment) = &review.payment
            && !payment.payee.is_empty()
        {
            paid.insert(row.line, payment);
        }
    }
    let payees = HashSet::<_>::from_iter(paid.values().map(|payment| payment.payee.to_lowercase()));
    let mut doubts = Vec::new();
    for label in labels {
        for (text, ranges) in &label.texts {
            let may_be_a_payee = match label.topic {
                Topic::Names | Topic::Unknown => true,
                // Any other address in such a column is reported as another account.
                Topic::Account => payees.contains(&text.to_lowercase()),
                _ => false,
            };
            let is_known = is_same(&payer.chain.account, text) || payer.asset(text).is_some();
            if !may_be_a_payee || is_known || !is_only_an_address(text) {
                continue;
            }
            for line in ranges.iter().map(|rows| rows.start) {
                let Some(payment) = paid.get(&line) else {
                    continue;
                };
                if text.eq_ignore_ascii_case(&payment.payee) || is_same(&payment.payee, text) {
                    continue;
                }
                doubts.push(Note::at(line, None, format!(
                    "{} has the address {}, but the row would be paid to {}. Ask the payee which address \
                     is right. If the payment is right as it is, correct or remove that cell",
                    label.place,
                    quoted(text),
                    payment.payee
                )));
            }
        }
    }
    Note::sort_by_row(&mut doubts);
    doubts
}
