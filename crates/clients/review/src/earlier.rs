//! Gives a row the id under which it is already requested or paid, so that reading a file in a new
//! way never pays a row twice.
//!
//! The node matches the rows of a file with an id prefix, whose ids depend on how it spells its payees.
//!
//! Releases before protocol 9 read the number that an id's cell stores, such as `417` for a cell
//! that shows `000417`. While any trustee still runs such a release, new rows get that id too.

use std::collections::HashMap;
use std::time::Duration;

use quorate_client::Error;
use quorate_invoice::{Finding, id};
use quorate_protocol::message::Message;
use quorate_protocol::state::WITH_SHOWN_IDS;
use quorate_protocol::wire::{ItemReview, MatchRowsRequest, RequestItem, RowMatch};
use quorate_protocol::{compose, reasons};
use quorate_sheet::{Row, Sheet};

use crate::accounts::{PATIENCE, unchecked_account};
use crate::notices::Notice;
use crate::session::{Session, has_threshold, is_unknown_method};

/// Whether the reviewed value is requested or paid under the reviewed id.
pub(crate) fn has_value(review: &ItemReview) -> bool {
    review
        .payment
        .as_ref()
        .is_some_and(|it| !it.status.is_empty())
}

/// Whether a payment with another value has used the reviewed id up.
pub(crate) fn is_used(review: &ItemReview) -> bool {
    let mut errors = review.error.iter();
    errors.any(|error| error.reason == reasons::ID_USED)
}

/// Whether the id is requested or paid with any value, because a row may have been corrected since.
fn is_taken(review: &ItemReview) -> bool {
    has_value(review) || !review.others.is_empty() || is_used(review)
}

/// Reviews the rows for which `ids` has another id, and returns each review with its row's index.
pub(crate) async fn review_as(
    session: Session<'_>,
    rows: &[Row],
    ids: Vec<Option<String>>,
) -> Result<Vec<(usize, String, ItemReview)>, Error> {
    let renamed = |(at, id): (usize, Option<String>)| {
        Some((
            at,
            RequestItem {
                tx_id: id?,
                ..rows[at].item.clone()
            },
        ))
    };
    let (places, items): (Vec<_>, Vec<_>) = ids.into_iter().enumerate().filter_map(renamed).unzip();
    let reviews = session.review(&items).await?.reviews;
    Ok(places
        .into_iter()
        .zip(items)
        .zip(reviews)
        .map(|((at, item), review)| (at, item.tx_id, review))
        .collect())
}

/// A row cannot take the id that another account has guessed, so that id is only a similar one.
fn without_guess(found: RowMatch) -> RowMatch {
    if found.guessed_tx_id.is_empty() {
        return found;
    }
    RowMatch {
        requested: found.requested && found.tx_id != found.guessed_tx_id,
        tx_id: found.further_tx_id,
        similar_tx_id: found.guessed_tx_id,
        ..RowMatch::default()
    }
}

/// Has the node find the earlier requests under a file's id prefix.
pub(crate) async fn under_prefix(
    session: Session<'_>,
    sheet: &Sheet,
    account: Option<&str>,
    notices: &mut Vec<Notice>,
) -> Result<Vec<RowMatch>, Error> {
    let Some(id_prefix) = sheet.id_prefix.clone() else {
        return Ok(Vec::new());
    };
    let item = |it: &Row| RequestItem {
        memo: String::new(),
        ..it.item.clone()
    };
    let request = MatchRowsRequest {
        id_prefix: id_prefix.clone(),
        items: sheet.rows.iter().map(item).collect(),
    };
    let mut all = match session.client.match_rows(request).await {
        Err(error) if is_unknown_method(&error) => {
            let why = "your node is too old to find rows that were paid under another spelling of their \
                       payee or asset. Use the same copy of the file as before, or upgrade the node";
            notices.push(Notice::new(Finding::EarlierId, why));
            return Ok(Vec::new());
        }
        answer => answer?.matches,
    };
    // For each row, the other account that has its similar request.
    let mut places = vec![None; all.len()];
    for (name, other) in session.others {
        // A file that names its accounts may pay one payee on several, so the other account's own
        // rows compete for its requests.
        let is_theirs = |row: &Row| row.account.as_ref() == Some(name);
        let mut rows = Vec::from_iter(sheet.all_rows.iter().filter(|it| is_theirs(it)));
        rows.extend(&sheet.rows);
        rows.sort_by_key(|it| it.line);
        let request = MatchRowsRequest {
            id_prefix: id_prefix.clone(),
            items: rows.iter().copied().map(item).collect(),
        };
        let patience = PATIENCE + Duration::from_millis(rows.len() as u64);
        let Ok(found) = other.within(patience).match_rows(request).await else {
            let why = "did not answer or is too old, so rows that it has paid under another \
                       spelling are not found";
            notices.push(unchecked_account(name, why));
            continue;
        };
        let found = rows
            .into_iter()
            .zip(found.matches.into_iter().map(without_guess));
        let found = found.filter(|it| !is_theirs(it.0));
        for ((own, place), (row, found)) in all.iter_mut().zip(&mut places).zip(found) {
            let id = match found.requested {
                true => &found.tx_id,
                false => &found.similar_tx_id,
            };
            if own.requested || id.is_empty() {
                continue;
            }
            if row.account.is_none() {
                // With the id that it has on another account, a row is refused here.
                (*own, *place) = (found, Some(name));
            } else if *id != own.tx_id {
                (own.similar_tx_id, *place) = (id.clone(), Some(name));
            }
        }
    }
    for ((row, found), place) in sheet.rows.iter().zip(&all).zip(places) {
        let id = &found.similar_tx_id;
        // A guess on this account becomes a question.
        if id.is_empty() || *id == found.guessed_tx_id {
            continue;
        }
        let on = place.map_or(String::new(), |name| format!(" on the account {name}"));
        let message = compose!(
            format!("{id}{on} pays the same payee in the same asset, "),
            "and may be this row under another name. If it is, leave the row out, because both \
             would be paid. See ",
            Message::lookup(id, place.map(String::as_str).or(account))
        );
        notices.push(Notice {
            row: Some(row.line),
            tx_id: found.tx_id.clone(),
            ..Notice::new(Finding::SimilarId, message)
        });
    }
    Ok(all)
}

/// Takes the reviews of the rows under their matched ids, and replaces those that have yet another
/// earlier id. Returns a notice for each row whose id has changed.
pub(crate) async fn adopt(
    session: Session<'_>,
    sheet: &Sheet,
    matches: &[RowMatch],
    protocol: u32,
    reviews: &mut [ItemReview],
) -> Result<Vec<Notice>, Error> {
    let (rows, mut reasons, mut notices) = (&sheet.rows, HashMap::new(), Vec::new());
    for at in
        (0..matches.len().min(rows.len())).filter(|at| matches[*at].tx_id != rows[*at].item.tx_id)
    {
        let why = match matches[at].requested {
            true => {
                "that id begins with the same prefix, and pays the same payee in the same asset. Only if \
                 this row is a further payment, list both in one file, or use a clearly different prefix"
            }
            false => "an earlier file with this prefix has given other ids to this payee's rows",
        };
        reasons.insert(at, why);
    }
    let stored_ids = rows.iter().map(|it| it.stored_id.clone()).collect();
    for (at, id, stored) in review_as(session, rows, stored_ids).await? {
        let (shown, is_derived) = (
            &mut reviews[at],
            id::invoice_number(&rows[at].item.tx_id).is_some(),
        );
        let [is_shown_paid, is_stored_paid] =
            [&*shown, &stored].map(|it| it.payment.as_ref().is_some_and(has_threshold));
        let why = match (is_taken(shown), is_taken(&stored)) {
            // Another payee may have an invoice with the same number.
            _ if is_shown_paid || is_derived && !has_value(&stored) => continue,
            (true, true) if !is_stored_paid => {
                shown.error = Some(Finding::SameInvoice.refusal(format!(
                    "this row's cell stores {id}, and both that id and the shown one are in use. \
                     Look both up and compare them. If they are one invoice, all trustees \
                     must decline one of them"
                )));
                continue;
            }
            (_, true) => {
                "its cell stores that id, which is already requested or paid. Only if that \
                          is another invoice, type this row's id as text"
            }
            (false, false) if protocol < WITH_SHOWN_IDS => {
                "its cell stores that id, and trustees that have not upgraded read it in that way"
            }
            (_, false) => continue,
        };
        *shown = stored;
        reasons.insert(at, why);
    }
    let found = reviews
        .iter()
        .map(|it| Some(it.earlier_tx_id.clone()).filter(|id| !id.is_empty()))
        .collect();
    for (at, _, review) in review_as(session, rows, found).await? {
        reviews[at] = review;
        reasons.insert(
            at,
            "the same invoice is already requested or paid under that id",
        );
    }
    let mut firsts = HashMap::new();
    for (at, (row, review)) in rows.iter().zip(reviews).enumerate() {
        let Some(id) = review.payment.as_ref().map(|it| &it.tx_id) else {
            continue;
        };
        let first = *firsts.entry(id).or_insert(row.line);
        if first != row.line {
            review.error = Some(Finding::SameInvoice.refusal(format!(
                "row {first} has the id {id} too. If this row is a duplicate, delete it"
            )));
        }
        if let Some(why) = reasons.get(&at) {
            let message = format!("{} is read as {id}, because {why}", row.item.tx_id);
            if let Some(error) = &mut review.error {
                error.message += &format!(". {message}");
            }
            notices.push(Notice {
                row: Some(row.line),
                tx_id: id.clone(),
                ..Notice::new(Finding::EarlierId, message)
            });
        }
    }
    Ok(notices)
}

/// An id without the ending that [`quorate_invoice::id::of_further`] adds.
pub(crate) fn original_id(id: &str) -> &str {
    let is_hash = |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    match id.rsplit_once(".n") {
        Some((original, hash)) if is_hash(hash) => original,
        _ => id,
    }
}
