//! Finds the rows of a file that may be earlier payments, so that none is skipped or paid on a guess.
//!
//! The node guesses for a file with an id prefix. A file with ids of its own is in doubt where a paid
//! id comes with another note, as when a payroll has employee numbers in its column `id`.

use std::collections::{BTreeMap, HashMap};

use quorate_client::Error;
use quorate_invoice::{Finding, id};
use quorate_protocol::compose;
use quorate_protocol::wire::{Payment, RequestAct, RequestItem};

use super::{Choices, Draft};
use crate::earlier::{has_value, review_as};
use crate::questions::{Question, Verdict};
use crate::session::{Session, has_threshold, is_open};

/// An id without the ending that [`id::of_further`] adds.
pub(super) fn original_id(id: &str) -> &str {
    let is_hash = |text: &str| text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    match id.rsplit_once(".n") {
        Some((original, hash)) if is_hash(hash) => original,
        _ => id,
    }
}

/// What is paid or can still be paid under each of some ids.
async fn look_up(
    session: Session<'_>,
    ids: Vec<String>,
) -> Result<HashMap<String, Payment>, Error> {
    let items = Vec::from_iter(ids.into_iter().map(|tx_id| RequestItem {
        tx_id,
        ..RequestItem::default()
    }));
    let reviews = session.review(&items).await?.reviews;
    let found = reviews.into_iter().flat_map(|review| review.others);
    Ok(found
        .map(|payment| (payment.tx_id.clone(), payment))
        .collect())
}

impl Draft<'_> {
    /// The rows whose ids this trustee has paid with another note, each with that payment.
    fn with_other_notes(&self) -> BTreeMap<usize, Payment> {
        let paid = self
            .runs
            .rows
            .iter()
            .filter(|payment| has_threshold(payment));
        let paid = HashMap::<_, _>::from_iter(paid.map(|payment| (&payment.tx_id, payment)));
        let mut found = BTreeMap::new();
        for (at, (row, review)) in self
            .sheet
            .rows
            .iter()
            .zip(&self.reviewed.reviews)
            .enumerate()
        {
            let Some(own) = &review.payment else { continue };
            let earlier = match has_value(review) {
                true => Some(own).filter(|own| has_threshold(own)),
                false => paid.get(&own.tx_id).copied(),
            };
            // A copy of the file without its notes says nothing against the payment.
            if let Some(earlier) = earlier
                && let Some(request) = &earlier.request
                && request.requested_by == self.trustee
                && !row.item.memo.is_empty()
                && row.item.memo != request.memo
                && !self.guesses.contains_key(&at)
            {
                found.insert(at, earlier.clone());
            }
        }
        found
    }

    fn question(&self, at: usize, earlier: Payment, further_id: String) -> Question {
        let row = &self.sheet.rows[at];
        let own = self.reviewed.reviews[at].payment.as_ref();
        Question {
            row: row.line,
            description: own.map(|own| own.description.clone()).unwrap_or_default(),
            memo: row.item.memo.clone(),
            earlier,
            further_id,
            verdict: None,
        }
    }

    /// Finds the questions, and gives each row the id that its verdict calls for.
    pub(crate) async fn ask(&mut self, act: RequestAct, choices: &Choices) -> Result<(), Error> {
        let noted = self.with_other_notes();
        // The row is most likely the latest further payment under its id, with a corrected note.
        let mut further = Vec::from_iter(self.runs.rows.iter().filter(|row| {
            original_id(&row.tx_id) != row.tx_id && (is_open(row) || has_threshold(row))
        }));
        further.sort_by_key(|row| row.request.as_ref().map(|request| request.expires_ms));
        let latest = further
            .into_iter()
            .map(|row| (original_id(&row.tx_id), row));
        let latest = HashMap::<_, _>::from_iter(latest);
        let further_ids = BTreeMap::from_iter(noted.iter().map(|(at, earlier)| {
            (
                *at,
                id::of_further(&earlier.tx_id, &self.sheet.rows[*at].item.memo),
            )
        }));
        let ids = Vec::from_iter(self.guesses.values().chain(further_ids.values()).cloned());
        let known = look_up(self.session, ids).await?;
        let mut new_ids = vec![None; self.sheet.rows.len()];
        let mut questions = BTreeMap::new();
        for (at, guessed) in &self.guesses {
            // A request that has ended meanwhile pays nothing.
            if let Some(earlier) = known.get(guessed)
                && let Some(own) = &self.reviewed.reviews[*at].payment
            {
                questions.insert(*at, self.question(*at, earlier.clone(), own.tx_id.clone()));
            }
        }
        for ((at, earlier), further_id) in noted.into_iter().zip(further_ids.into_values()) {
            // Another trustee's open request under that id does not answer the question.
            let is_answered = known.get(&further_id).is_some_and(|further| {
                let mut requests = further.request.iter();
                has_threshold(further)
                    || requests.any(|request| request.requested_by == self.trustee)
            });
            match is_answered {
                true => new_ids[at] = Some(further_id),
                false => {
                    let shown = latest.get(earlier.tx_id.as_str()).copied();
                    let shown = shown.unwrap_or(&earlier).clone();
                    questions.insert(at, self.question(at, shown, further_id));
                }
            }
        }
        for (at, mut question) in questions {
            let review = &mut self.reviewed.reviews[at];
            if act != RequestAct::Request {
                let advice = ". If the row is a further payment, it must be requested as one";
                let message = compose!(question.message(), advice);
                review.error = Some(Finding::PossibleRepeat.refusal(message));
                continue;
            }
            let earlier = &question.earlier;
            let key = (question.row, earlier.tx_id.clone());
            question.verdict = choices.verdicts.get(&key).copied();
            match question.verdict {
                Some(Verdict::Further) => new_ids[at] = Some(question.further_id.clone()),
                Some(Verdict::Same) if !has_threshold(earlier) => {
                    new_ids[at] = Some(earlier.tx_id.clone());
                }
                Some(Verdict::Same) | None => drop(self.left_out.insert(at, earlier.clone())),
            }
            self.plan.notices.push(question.notice());
            self.plan.questions.push(question);
        }
        for (at, _, review) in review_as(self.session, &self.sheet.rows, new_ids).await? {
            self.reviewed.reviews[at] = review;
            self.has_new_ids = true;
        }
        Ok(())
    }
}
