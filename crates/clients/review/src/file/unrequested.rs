//! Tells an approver why a row of their file has no open request.

use quorate_invoice::Status;
use quorate_protocol::wire::GetPaymentRequest;

use super::Draft;
use crate::accounts::PATIENCE;
use crate::session::{Session, refusal};

/// The most rows of a file whose history is read. Each takes a call.
const MOST_LOOKUPS: usize = 50;

/// The advice for an approver whose file gets its ids from the name of its run.
pub(super) const CHECK_THE_NAME: &str = "First check that you have written the run's name exactly as the inbox shows it, with the same capital letters";

/// Says how the latest request under an id has ended. The row is refused even if this call fails.
async fn ending(session: Session<'_>, tx_id: &str) -> Option<&'static str> {
    let wanted = GetPaymentRequest {
        tx_id: tx_id.to_owned(),
        compare: false,
    };
    let found = session
        .client
        .within(PATIENCE)
        .get_payment(wanted)
        .await
        .ok()?;
    let latest = found
        .payments
        .iter()
        .max_by_key(|payment| payment.ended_ms)?;
    match Status::of(latest) {
        Status::Cancelled => Some("was cancelled"),
        Status::Expired => Some("has expired"),
        _ => None,
    }
}

impl Draft<'_> {
    /// A review does not show a request that has ended without a decision.
    pub(super) async fn explain_unrequested(&mut self) {
        let advice = match self.sheet.id_prefix {
            Some(_) => CHECK_THE_NAME,
            None => "First check its spelling in the inbox",
        };
        let mut lookups = 0..MOST_LOOKUPS;
        for review in &mut self.reviewed.reviews {
            let Some(own) = &review.payment else { continue };
            if review.error.is_some()
                || !review.others.is_empty()
                || own.request.is_some()
                || !own.status.is_empty()
            {
                continue;
            }
            let ended = match lookups.next() {
                Some(_) => ending(self.session, &own.tx_id).await,
                None => None,
            };
            let cause = match ended {
                Some(how) => format!("the request {how}. Ask"),
                None => format!("this id has no open request. {advice}. Then ask"),
            };
            let message = format!("{cause} the requester whether there is a newer file");
            review.error = Some(refusal("NOT_REQUESTED", message));
        }
    }
}
