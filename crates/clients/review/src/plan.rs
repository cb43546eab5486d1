//! Works out what requesting or answering would do with each item, before anything is signed.

use quorate_client::Error;
use quorate_invoice::warning::{compare, decisive, message_of, rank};
use quorate_invoice::{Finding, text};
use quorate_protocol::message::Message;
use quorate_protocol::wire::{
    CreateRunRequest, GetCallerRequest, ItemError, ItemReview, Payment, RequestAct, RequestItem,
    ReviewResponse, RunLabel, SaveUsedColumnsRequest, ShownWarnings, Total,
};
use quorate_protocol::{compose, reasons};
use quorate_sheet::{Note, Sheet};

use crate::correction::Correction;
use crate::entry::Entry;
use crate::notices::{Notice, NoticeKind};
use crate::questions::Question;
use crate::session::{Pick, Session, Skipped, has_threshold, is_open, refusal};
use crate::{accounts, stops};

/// Where the items come from, if they are not from [a file](crate::plan_file).
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// The rows of a payment run.
    Run(&'a [RequestItem]),
    /// Items that a person has typed or selected one by one.
    Named(&'a [RequestItem]),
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
    /// The rows of a file that may be earlier payments. There are no entries until all have a verdict.
    pub questions: Vec<Question>,
    /// How a file differs from the trustee's earlier runs that have its name or its ids.
    pub correction: Option<Correction>,
    /// Whether the maker must first choose a [`crate::Mode`]. There are no entries until then.
    pub needs_mode: bool,
    /// The error of a file that is to replace a run, if there is no such run. There are no entries then.
    pub missing_run: Option<String>,
    /// The requests that must be cancelled, on all accounts, before any entry is requested.
    pub outdated: Vec<Payment>,
    /// The label and the accepted doubts that go with the entries, for [`Session::create_in`].
    pub run: CreateRunRequest,
    /// What a replacement without entries says of the rows that it drops or changes too late, for
    /// [`Session::mark_late_rows`]. At most one account has it.
    pub late_label: Option<RunLabel>,
    /// The columns that a person has chosen for the file, for [`Session::remember_columns`].
    pub columns: Option<SaveUsedColumnsRequest>,
}

impl Plan {
    /// Has the node review the items, and sorts them.
    pub async fn new(
        session: Session<'_>,
        act: RequestAct,
        source: Source<'_>,
    ) -> Result<Self, Error> {
        let (Source::Run(items) | Source::Named(items)) = source;
        let mut plan = Self::default();
        let mut reviewed = session.review(items).await?;
        if act == RequestAct::Approve && matches!(source, Source::Run(_)) {
            leave_out_stopped(session, &mut reviewed.reviews).await?;
        }
        for (item, review) in items.iter().zip(reviewed.reviews.drain(..)) {
            plan.add(act, item, None, review);
        }
        if act == RequestAct::Request && !plan.skipped.is_empty() {
            plan.entries.clear();
        }
        if plan.has_left_items_out() {
            reviewed = plan.review_entries(session).await?;
        }
        plan.conclude(session, act, reviewed, None).await;
        Ok(plan)
    }

    /// Sorts one reviewed item.
    pub(crate) fn add(
        &mut self,
        act: RequestAct,
        item: &RequestItem,
        row: Option<usize>,
        review: ItemReview,
    ) {
        let obstacle = obstacle(act, &review);
        let entry = Entry {
            row,
            memo: item.memo.clone(),
            payment: review.payment.unwrap_or_default(),
        };
        match obstacle {
            Some(error) => self.skipped.push(Skipped {
                tx_id: item.tx_id.clone(),
                row,
                payee: quorate_invoice::named::NamedMemo::read(&item.memo)
                    .name
                    .to_owned(),
                error,
            }),
            None if has_threshold(&entry.payment)
                || act == RequestAct::Request && is_open(&entry.payment) =>
            {
                self.done.push(entry)
            }
            // An approval that this trustee has given is sent again, which a restored node needs.
            None => self.entries.push(entry),
        }
    }

    /// Whether the node's totals count items that are not among the entries.
    pub(crate) fn has_left_items_out(&self) -> bool {
        let counts_open = !self.entries.is_empty()
            && self.done.iter().any(|entry| !has_threshold(&entry.payment));
        counts_open || !self.skipped.is_empty()
    }

    /// Reviews the entries alone, because the totals and the limits must cover exactly what is confirmed.
    pub(crate) async fn review_entries(
        &mut self,
        session: Session<'_>,
    ) -> Result<ReviewResponse, Error> {
        let items: Vec<_> = self.entries.iter().map(Entry::item).collect();
        let mut reviewed = session.review(&items).await?;
        for (entry, review) in self.entries.iter_mut().zip(reviewed.reviews.drain(..)) {
            if let Some(payment) = review.payment {
                entry.payment.warnings = payment.warnings;
            }
        }
        Ok(reviewed)
    }

    /// Adds the totals of the entries, and all notices.
    pub(crate) async fn conclude(
        &mut self,
        session: Session<'_>,
        act: RequestAct,
        reviewed: ReviewResponse,
        sheet: Option<&Sheet>,
    ) {
        self.totals = reviewed.totals;
        self.notices.extend(
            reviewed
                .warnings
                .iter()
                .map(|it| Notice::new(&it.reason, message_of(it))),
        );
        if matches!(act, RequestAct::Request | RequestAct::Approve) {
            let payments = Vec::from_iter(self.entries.iter_mut().map(|it| &mut it.payment));
            self.notices
                .extend(accounts::compare(session, payments).await);
        }
        self.collect_notices(act, sheet);
    }

    /// How many rows [`Self::late_label`] marks.
    pub fn late_rows(&self) -> usize {
        let label = self.late_label.as_ref();
        label.map_or(0, |label| label.late_tx_ids.len())
    }

    /// The questions that have no verdict yet.
    pub fn open_questions(&self) -> impl Iterator<Item = &Question> {
        let all = self.questions.iter();
        all.filter(|question| question.verdict.is_none())
    }

    fn collect_notices(&mut self, act: RequestAct, sheet: Option<&Sheet>) {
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
        }
        let pays = matches!(act, RequestAct::Request | RequestAct::Approve);
        let is_doubt = |finding: Finding| match sheet {
            Some(_) => finding.is_doubt(),
            None => pays && finding.is_doubt_without_file(),
        };
        let notices = self.notices.iter();
        let doubts = notices.filter(|it| Finding::of(&it.reason).is_some_and(is_doubt));
        self.doubts = doubts.cloned().collect();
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
pub(crate) async fn leave_out_stopped(
    session: Session<'_>,
    reviews: &mut [ItemReview],
) -> Result<(), Error> {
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
                text::value_of(it, text::WHOLE),
                first_difference(own, it)
            )
        };
        let (own, others) = (
            text::value_of(own, text::WHOLE),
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
