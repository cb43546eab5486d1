//! The checks of a file whose reader runs several accounts.

use std::collections::HashMap;

use quorate_invoice::Finding;
use quorate_invoice::{id, quoted};

use crate::note::{Note, Warnings};
use crate::rows::Row;

/// Warns of similar ids on different accounts. Each account's review compares its own rows.
pub(crate) fn compare_ids(rows: &[Row], warnings: &mut Warnings) {
    let mut seen = HashMap::new();
    for row in rows.iter().filter(|it| it.account.is_some()) {
        let first = *seen.entry(id::folded(&row.item.tx_id)).or_insert(row);
        if first.account != row.account {
            warnings.push((Finding::SimilarId, Note::at(row.line, None, format!(
                "the id {} differs only in leading zeros or letter case from that of row {}. If they are \
                 one invoice, remove the duplicate. Otherwise give them clearly different ids",
                quoted(&row.item.tx_id),
                first.line
            ))));
        }
    }
}
