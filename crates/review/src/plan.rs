//! Works out what requesting or answering would do with each item, before anything is signed.

use quorate_client::Error;
use quorate_invoice::Finding;
use quorate_invoice::warning::{compare, decisive, message_of, rank};
use quorate_protocol::message::Message;
use quorate_protocol::wire::{
    GetCallerRequest, ItemError, ItemReview, Payment, RequestAct, RequestItem, ShownWarnings, Total,
};
use quorate_protocol::{compose, reasons};
use quorate_sheet::{Note, Sheet};

use crate::notices::{Notice, NoticeKind};
use crate::session::{Pick, Session, Skipped, exact, has_threshold, is_open, refusal};
use crate::{accounts, earlier, stops};

/// Where the items come from.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// The rows of a spreadsheet.
    File(&'a Sheet),
    /// The rows of a payment run.
    Run(&'a [RequestItem]),
    /// Items that a person has typed or selected one by one.
    Named(&'a [RequestItem]),
}

/// A reviewed item.
pub struct Entry {
    /// Its row, if it is from a file.
    pub row: Option<usize>,
    /// The memo for a new request.
    pub memo: String,
    /// What the node says about it.
    pub payment: Payment,
}

impl Entry {
    /// The item for exactly the reviewed value.
    pub fn item(&self) -> RequestItem {
        exact(&self.payment, &self.memo)
    }
}

/// What an act would do.
#[derive(Default)]
pub struct Plan {
    /// The items to which the act applies.
    pub entries: Vec<Entry>,
    /// The items that need no act, because they are already requested or paid.
    pub done: Vec<Entry>,
    /// The other items. If the act is a request and there are any, then there are no entries.
    pub skipped: Vec<Skipped>,
    /// The sums of the entries.
    pub totals: Vec<Total>,
    /// Everything that a person should know about the file and the entries, gravest first.
    pub notices: Vec<Notice>,
    /// The notices that leave doubt about what a file means. Only a person may accept them.
    pub doubts: Vec<Notice>,
}

impl Plan {
    /// Has the node review the items, and sorts them.
    pub async fn new(
        session: Session<'_>,
        act: RequestAct,
        source: Source<'_>,
    ) -> Result<Self, Error> {
        let (mut plan, mut matches) = (Self::default(), Vec::new());
        let (mut file, items) = match source {
            Source::File(sheet) => {
                let (mut sheet, payer) = (sheet.clone(), accounts::payer(session).await?);
                sheet.round(&payer);
                let account = Some(&*payer.account).filter(|name| !name.is_empty());
                matches =
                    earlier::under_prefix(session, &sheet, account, &mut plan.notices).await?;
                let mut items = Vec::from_iter(sheet.rows.iter().map(|it| it.item.clone()));
                for (item, found) in items.iter_mut().zip(&matches) {
                    item.tx_id.clone_from(&found.tx_id);
                }
                (Some((sheet, payer)), items)
            }
            Source::Run(items) | Source::Named(items) => (None, items.to_vec()),
        };
        let mut reviewed = session.review(&items).await?;
        let sheet = file.as_mut().map(|(sheet, payer)| {
            sheet.compare(payer, &mut reviewed.reviews);
            &*sheet
        });
        if let Some(sheet) = sheet {
            let adopted = earlier::adopt(
                session,
                sheet,
                &matches,
                reviewed.protocol,
                &mut reviewed.reviews,
            );
            plan.notices.extend(adopted.await?);
        }
        if act == RequestAct::Approve && !matches!(source, Source::Named(_)) {
            leave_out_stopped(session, &mut reviewed.reviews).await?;
        }
        for (at, (item, review)) in items
            .into_iter()
            .zip(reviewed.reviews.drain(..))
            .enumerate()
        {
            let row = sheet.map(|sheet| sheet.rows[at].line);
            let obstacle = obstacle(act, &review);
            let entry = Entry {
                row,
                memo: item.memo,
                payment: review.payment.unwrap_or_default(),
            };
            match obstacle {
                Some(error) => plan.skipped.push(Skipped {
                    tx_id: sheet.map_or(item.tx_id, |it| it.rows[at].item.tx_id.clone()),
                    row,
                    error,
                }),
                None if has_threshold(&entry.payment)
                    || act == RequestAct::Request && is_open(&entry.payment) =>
                {
                    plan.done.push(entry)
                }
                // An approval that this trustee has given is sent again, which a restored node needs.
                None => plan.entries.push(entry),
            }
        }
        if act == RequestAct::Request && !plan.skipped.is_empty() {
            plan.entries.clear();
        }
        let counts_others =
            !plan.entries.is_empty() && plan.done.iter().any(|it| !has_threshold(&it.payment));
        if counts_others || !plan.skipped.is_empty() || !plan.notices.is_empty() {
            // The totals and the limits must cover exactly what is confirmed.
            let items: Vec<_> = plan.entries.iter().map(Entry::item).collect();
            reviewed = session.review(&items).await?;
            for (entry, review) in plan.entries.iter_mut().zip(reviewed.reviews) {
                if let Some(payment) = review.payment {
                    entry.payment.warnings = payment.warnings;
                }
            }
        }
        plan.totals = reviewed.totals;
        plan.notices.extend(
            reviewed
                .warnings
                .iter()
                .map(|it| Notice::new(&it.reason, message_of(it))),
        );
        if matches!(act, RequestAct::Request | RequestAct::Approve) {
            let payments = Vec::from_iter(plan.entries.iter_mut().map(|it| &mut it.payment));
            plan.notices
                .extend(accounts::compare(session, payments).await);
        }
        plan.collect_notices(sheet);
        Ok(plan)
    }

    fn collect_notices(&mut self, sheet: Option<&Sheet>) {
        compare(
            self.entries
                .iter_mut()
                .chain(&mut self.done)
                .map(|it| &mut it.payment),
        );
        for Entry { payment, row, .. } in &mut self.entries {
            // The reader has judged a file's amounts together, which the node cannot do.
            payment
                .warnings
                .retain(|it| sheet.is_none() || it.reason != Finding::AmbiguousAmount);
            self.notices.extend(Notice::about(payment, *row));
        }
        self.notices
            .extend(Notice::of_costs(self.entries.iter().map(|it| &it.payment)));
        let known = self
            .done
            .iter()
            .flat_map(|it| Notice::about(&it.payment, it.row));
        self.notices
            .extend(known.filter(|it| it.reason == Finding::Declined));
        if let Some(sheet) = sheet {
            let warnings = sheet.warnings.iter();
            self.notices.extend(warnings.map(|(reason, note)| Notice {
                row: note.line,
                kind: if reason.is_doubt() {
                    NoticeKind::Doubt
                } else {
                    NoticeKind::Warning
                },
                ..Notice::new(reason, note.with_place())
            }));
            self.doubts = self
                .notices
                .iter()
                .filter(|it| Finding::of(&it.reason).is_some_and(Finding::is_doubt))
                .cloned()
                .collect();
        }
        self.notices.sort_by_key(|it| rank(&it.reason));
    }

    /// The requests to answer, each with the decisive warnings that this plan shows for it.
    pub fn picks(&self) -> Vec<Pick> {
        let of_totals = Vec::from_iter(
            self.notices
                .iter()
                .filter(|it| it.tx_id.is_empty() && it.reason == Finding::BalanceTooLow)
                .take(1),
        );
        let pick = |Entry { payment, .. }: &Entry| {
            let own = decisive(payment).map(|it| &it.reason);
            let reasons = own
                .chain(of_totals.iter().map(|it| &it.reason))
                .cloned()
                .collect();
            let mut pick = Pick::from(payment);
            pick.name.shown = Some(ShownWarnings { reasons });
            pick
        };
        self.entries.iter().map(pick).collect()
    }

    /// The skipped rows as errors of their file, and then the disagreements that may explain them.
    pub fn errors(&self, sheet: &Sheet) -> Vec<Note> {
        let doubts = self
            .doubts
            .iter()
            .filter(|it| it.reason == Finding::FileDisagrees);
        self.skipped
            .iter()
            .filter_map(|it| Some(sheet.locate(it.row?, &it.error)))
            .chain(doubts.map(|it| Note {
                line: None,
                column: None,
                message: it.message.clone(),
            }))
            .collect()
    }
}

/// Refuses the rows of a file or a run whose approval would undo a decision about that one row.
async fn leave_out_stopped(session: Session<'_>, reviews: &mut [ItemReview]) -> Result<(), Error> {
    let mut caller = String::new();
    for review in reviews {
        let Some(payment) = &review.payment else {
            continue;
        };
        if caller.is_empty() && !payment.stops.is_empty() {
            caller = session.client.get_caller(GetCallerRequest {}).await?.name;
        }
        if is_open(payment) && !has_threshold(payment) && stops::needs_own_review(payment, &caller)
        {
            review.error.get_or_insert_with(|| stopped_row(payment));
        }
    }
    Ok(())
}

fn stopped_row(payment: &Payment) -> ItemError {
    let cause = if payment.stops.is_empty() {
        let declines = payment.request.iter().flat_map(|request| &request.declines);
        let quoted = declines.map(|decline| format!("{}: \"{}\"", decline.node_id, decline.reason));
        format!(
            "this trustee has declined the request ({})",
            Vec::from_iter(quoted).join(", ")
        )
    } else {
        Vec::from_iter(payment.stops.iter().map(stops::words)).join(", and ")
    };
    let tx_id = &payment.tx_id;
    let message =
        format!("{cause}. A file or a run never overrules that, so review {tx_id} by itself");
    refusal(reasons::DECLINED, message)
}

/// Why an act does not apply to a reviewed item, if it does not.
fn obstacle(act: RequestAct, review: &ItemReview) -> Option<ItemError> {
    // The node keeps the stop of an ended request too, in case that request is made again.
    if review.payment.is_some() && matches!(act, RequestAct::Decline | RequestAct::Withdraw) {
        return None;
    }
    let own = review
        .payment
        .as_ref()
        .filter(|_| review.error.is_none() && act != RequestAct::Request);
    let Some(own) = own.filter(|it| !has_threshold(it)) else {
        return review.error.clone();
    };
    if is_open(own) {
        return None;
    }
    if !review.others.is_empty() {
        let line = |it: &Payment| {
            format!(
                "\n    requested: {}{}",
                it.description,
                first_difference(own, it)
            )
        };
        let (own, others) = (
            &own.description,
            review.others.iter().map(line).collect::<String>(),
        );
        return Some(refusal(
            "DIFFERENT",
            format!("the request differs from yours\n    expected:  {own}{others}"),
        ));
    }
    Some(match own.request {
        Some(_) => refusal(
            "ENDED",
            compose!("the request has ended as ", Message::status(&own.status)),
        ),
        None => refusal(
            "NOT_REQUESTED",
            "this id has no open request: check its spelling in the inbox",
        ),
    })
}

/// Names the first call in which a requested batch differs from the expected one.
fn first_difference(expected: &Payment, requested: &Payment) -> String {
    if expected.gas == 0 || requested.gas == 0 {
        return String::new();
    }
    let call = |of: &Payment, at: usize| match of.calls.get(at) {
        Some(it) if it.claim.is_empty() => it.description.clone(),
        Some(it) => format!("{} (unverified: {})", it.description, it.claim),
        None => "no such call".to_owned(),
    };
    let mut places = 0..expected.calls.len().max(requested.calls.len());
    match places.find(|at| call(expected, *at) != call(requested, *at)) {
        Some(at) => format!(
            "\n    call {} differs\n      expected:  {}\n      requested: {}",
            at + 1,
            call(expected, at),
            call(requested, at)
        ),
        None => "\n    its gas or its payment marker differs, so review it by its id".to_owned(),
    }
}
