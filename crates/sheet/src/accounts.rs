//! The checks of a file whose reader runs several accounts.

use std::collections::HashMap;

use quorate_invoice::Finding;
use quorate_invoice::{id, quoted};

use crate::header::Layout;
use crate::note::{Note, Warnings, letter};
use crate::rows::Row;

/// Refuses a column of accounts under another heading, because its rows would go to one account.
pub(crate) fn check_is_read(layout: &Layout<'_>) -> Result<(), Note> {
    let Layout {
        columns,
        options,
        header,
        body,
        ..
    } = layout;
    let is_account = |text: &str| {
        options
            .accounts
            .iter()
            .any(|it| it.eq_ignore_ascii_case(text.trim()))
    };
    let has_accounts = |column| {
        let cells = || body.iter().filter_map(|it| it.get(column));
        columns.name(column).is_none()
            && 2 * cells().filter(|it| is_account(&it.text)).count() > cells().count()
    };
    let may_have = !columns.has("account") && !options.accounts.is_empty();
    match header
        .cells
        .iter()
        .find(|it| may_have && has_accounts(it.column))
    {
        None => Ok(()),
        Some(cell) => Err(Note::at(
            header.number,
            Some(letter(cell.column)),
            format!(
                "the column {} has the names of accounts, but is not read. Rename it to account, or name it \
             with --column account=HEADING",
                quoted(&cell.text)
            ),
        )),
    }
}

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
