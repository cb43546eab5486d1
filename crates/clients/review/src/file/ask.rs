//! Finds the rows of a file that may be earlier payments, so that none is skipped or paid on a guess.
//!
//! The node guesses for a file with an id prefix. A file with ids of its own is in doubt where a paid
//! id comes with another note, as when a payroll has employee numbers in its column `id`. Such a
//! file may be for a new period, so the other paid rows of that run are then in doubt too.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quorate_client::Error;
use quorate_invoice::named::{self, NamedMemo};
use quorate_invoice::{Finding, id};
use quorate_protocol::compose;
use quorate_protocol::wire::{Payment, RequestAct, RequestItem};

use super::compare::run_of;
use super::unrequested::CHECK_THE_NAME;
use super::{Choices, Draft};
use crate::earlier::{has_value, original_id, review_as};
use crate::questions::{Question, Verdict};
use crate::session::{Session, has_threshold, is_open};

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

/// The notes of a file that differ from those with which their rows were paid, on all accounts.
#[derive(Default)]
pub(super) struct NewNotes {
    notes: BTreeSet<String>,
    /// The expiries of the runs that have paid those rows.
    runs: BTreeSet<u64>,
    /// Whether one of those rows is not yet requested as a further payment.
    is_unanswered: bool,
}

impl NewNotes {
    pub(super) async fn add(&mut self, draft: &Draft<'_>) -> Result<(), Error> {
        let mut ids = Vec::new();
        for (at, earlier) in draft.paid_rows() {
            if let Some(note) = draft.new_note(at, earlier) {
                ids.push(id::of_further(&earlier.tx_id, note));
                self.notes.insert(note.to_owned());
                self.runs.insert(run_of(earlier));
            }
        }
        if !ids.is_empty() {
            let known = look_up(draft.session, ids.clone()).await?;
            self.is_unanswered |= ids.iter().any(|id| draft.answer(&known, id).is_none());
        }
        Ok(())
    }

    /// Stands for the period in the id of a row whose own note is the same every time.
    fn period(&self) -> String {
        let notes = Vec::from_iter(self.notes.iter().map(String::as_str));
        id::of_further("\n", &notes.join("\n"))
    }
}

impl Draft<'_> {
    /// The rows whose ids this trustee has paid, each with that payment.
    fn paid_rows(&self) -> BTreeMap<usize, &Payment> {
        let paid = self
            .runs
            .rows
            .iter()
            .filter(|payment| has_threshold(payment));
        let paid = HashMap::<_, _>::from_iter(paid.map(|payment| (&payment.tx_id, payment)));
        let mut found = BTreeMap::new();
        for (at, review) in self.reviewed.reviews.iter().enumerate() {
            let Some(own) = &review.payment else { continue };
            let earlier = match has_value(review) {
                true => Some(own).filter(|own| has_threshold(own)),
                false => paid.get(&own.tx_id).copied(),
            };
            if let Some(earlier) = earlier
                && let Some(request) = &earlier.request
                && request.requested_by == self.trustee
                && !self.guesses.contains_key(&at)
            {
                found.insert(at, earlier);
            }
        }
        found
    }

    /// A copy of the file without its notes says nothing against the payment. A payee's name is no
    /// note, even if one of the two readings of the file has taken that column for the note.
    fn new_note(&self, at: usize, earlier: &Payment) -> Option<&str> {
        let new = NamedMemo::read(&self.sheet.rows[at].item.memo);
        let old = NamedMemo::read(&earlier.request.as_ref()?.memo);
        let was_name = old.name.is_empty() && named::is_same(new.name, old.note);
        let is_name = new.name.is_empty() && named::is_same(new.note, old.name);
        let is_new = !new.note.is_empty() && new.note != old.note;
        (is_new && !was_name && !is_name).then_some(new.note)
    }

    /// The further payment under an id. Another trustee's open request does not answer the question.
    fn answer<'a>(&self, known: &'a HashMap<String, Payment>, id: &str) -> Option<&'a Payment> {
        known.get(id).filter(|further| {
            let mut requests = further.request.iter();
            has_threshold(further) || requests.any(|request| request.requested_by == self.trustee)
        })
    }

    /// Whether a paid row is in one run with a row that has a new note. A corrected run has several parts.
    fn shares_run(&self, earlier: &Payment, notes: &NewNotes) -> bool {
        let own = run_of(earlier);
        let continues = |later: u64, former: u64| {
            let label = self
                .runs
                .read
                .get(&later)
                .and_then(|run| run.label.as_ref());
            label.is_some_and(|label| label.continues_ms.contains(&former))
        };
        let is_linked =
            |other: &u64| *other == own || continues(own, *other) || continues(*other, own);
        self.sheet.id_prefix.is_some() || self.is_namesake(own) || notes.runs.iter().any(is_linked)
    }

    fn advice_for_new_period(&self) -> &'static str {
        match self.sheet.id_prefix {
            Some(_) => {
                "If the file is for a new period, give the run a new name instead, and a new prefix \
                 if you have set one. Every row is then paid again"
            }
            None => {
                "If the file is for a new period and its ids are the numbers of employees, leave that \
                 column unread and give the run a new name instead. Every row is then paid again"
            }
        }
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
            advice: None,
            verdict: None,
        }
    }

    /// Finds the questions that new notes raise. A row whose further payment exists gets its id in `new_ids`.
    async fn ask_about_notes(
        &self,
        act: RequestAct,
        notes: &NewNotes,
        new_ids: &mut [Option<String>],
    ) -> Result<BTreeMap<usize, Question>, Error> {
        let mut questions = BTreeMap::new();
        if notes.notes.is_empty() {
            return Ok(questions);
        }
        // The row is most likely the latest further payment under its id, with a corrected note.
        let mut further = Vec::from_iter(self.runs.rows.iter().filter(|row| {
            original_id(&row.tx_id) != row.tx_id && (is_open(row) || has_threshold(row))
        }));
        further.sort_by_key(|row| row.request.as_ref().map(|request| request.expires_ms));
        let latest = further
            .into_iter()
            .map(|row| (original_id(&row.tx_id), row));
        let latest = HashMap::<_, _>::from_iter(latest);
        let period = notes.period();
        let further_ids = |at: usize, earlier: &Payment| {
            let id_for = |note| id::of_further(&earlier.tx_id, note);
            (self.new_note(at, earlier).map(id_for), id_for(&period))
        };
        let paid = self.paid_rows();
        let mut ids = Vec::new();
        for (at, earlier) in &paid {
            let (by_note, by_period) = further_ids(*at, earlier);
            ids.extend(by_note);
            ids.push(by_period);
        }
        let known = look_up(self.session, ids).await?;
        // An interrupted request may have reached only the rows with new notes.
        let asks_all = notes.is_unanswered || act == RequestAct::Request;
        for (at, earlier) in paid {
            let (by_note, by_period) = further_ids(at, earlier);
            let noted = by_note.as_ref().and_then(|id| self.answer(&known, id));
            // A paid further payment may itself belong to the period before.
            let current = noted.filter(|further| !(notes.is_unanswered && has_threshold(further)));
            if let Some(further) = self.answer(&known, &by_period).or(current) {
                new_ids[at] = Some(further.tx_id.clone());
            } else if by_note.is_some() || asks_all && self.shares_run(earlier, notes) {
                let further_id = by_note.filter(|_| noted.is_none()).unwrap_or(by_period);
                let shown = latest.get(earlier.tx_id.as_str()).copied();
                let mut question = self.question(at, shown.unwrap_or(earlier).clone(), further_id);
                question.advice = Some(self.advice_for_new_period());
                questions.insert(at, question);
            }
        }
        Ok(questions)
    }

    /// Finds the questions, and gives each row the id that its verdict calls for.
    pub(super) async fn ask(
        &mut self,
        act: RequestAct,
        choices: &Choices,
        notes: &NewNotes,
    ) -> Result<(), Error> {
        let mut new_ids = vec![None; self.sheet.rows.len()];
        let mut questions = self.ask_about_notes(act, notes, &mut new_ids).await?;
        let guessed_ids = Vec::from_iter(self.guesses.values().cloned());
        let known = look_up(self.session, guessed_ids).await?;
        for (at, guessed) in &self.guesses {
            // A request that has ended meanwhile pays nothing.
            if let Some(earlier) = known.get(guessed)
                && let Some(own) = &self.reviewed.reviews[*at].payment
            {
                questions.insert(*at, self.question(*at, earlier.clone(), own.tx_id.clone()));
            }
        }
        for (at, mut question) in questions {
            let review = &mut self.reviewed.reviews[at];
            if act != RequestAct::Request {
                let advice = match self.sheet.id_prefix {
                    Some(_) => CHECK_THE_NAME,
                    None => "Ask the requester whether this row is still due",
                };
                let message = compose!(question.message(), ". ", advice);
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
