//! Gives a row the id under which it is already requested or paid, so that reading a file in a new
//! way never pays a row twice.
//!
//! Releases before protocol 9 read the number that an id's cell stores, such as `417` for a cell
//! that shows `000417`. While any trustee still runs such a release, new rows get that id too.

use std::collections::HashMap;

use quorate_client::Error;
use quorate_invoice::id;
use quorate_protocol::state::WITH_SHOWN_IDS;
use quorate_protocol::wire::{ItemReview, RequestItem};
use quorate_sheet::Row;

use crate::notices::Notice;
use crate::session::{Session, has_threshold, refusal};

/// Whether the reviewed value is requested or paid under the reviewed id.
fn has_value(review: &ItemReview) -> bool {
    review
        .payment
        .as_ref()
        .is_some_and(|it| !it.status.is_empty())
}

/// The same for any value, because a row's amount or address may have been corrected since.
fn is_taken(review: &ItemReview) -> bool {
    has_value(review)
        || !review.others.is_empty()
        || review
            .error
            .as_ref()
            .is_some_and(|it| it.reason == "ID_USED")
}

/// Reviews the rows for which `ids` has another id, and returns each review with its row's index.
async fn review_as(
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

/// Replaces the reviews of the rows that have an earlier id. Returns a notice for each such row.
pub(crate) async fn adopt(
    session: Session<'_>,
    rows: &[Row],
    protocol: u32,
    reviews: &mut [ItemReview],
) -> Result<Vec<Notice>, Error> {
    let mut reasons = HashMap::new();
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
                shown.error = Some(refusal(
                    "SAME_INVOICE",
                    format!(
                        "this row's cell stores {id}, and both that id and the shown one are in use. \
                     Compare the two with `quorate status`. If they are one invoice, all trustees \
                     must decline one of them"
                    ),
                ));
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
    let (mut notices, mut firsts) = (Vec::new(), HashMap::new());
    for (at, (row, review)) in rows.iter().zip(reviews).enumerate() {
        let Some(id) = review.payment.as_ref().map(|it| &it.tx_id) else {
            continue;
        };
        let first = *firsts.entry(id).or_insert(row.line);
        if first != row.line {
            review.error = Some(refusal(
                "SAME_INVOICE",
                format!("row {first} has the id {id} too. If this row is a duplicate, delete it"),
            ));
        }
        if let Some(why) = reasons.get(&at) {
            let message = format!("{} is read as {id}, because {why}", row.item.tx_id);
            if let Some(error) = &mut review.error {
                error.message += &format!(". {message}");
            }
            notices.push(Notice {
                row: Some(row.line),
                tx_id: id.clone(),
                ..Notice::new(quorate_invoice::Finding::EarlierId, message)
            });
        }
    }
    Ok(notices)
}
