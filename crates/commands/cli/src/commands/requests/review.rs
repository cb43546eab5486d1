//! Shows a review on the terminal, and asks for its confirmation.

use quorate_review::{
    AccountError, Choices, Entry, FilePart, Group, Interrupted, Notice, NoticeKind, Plan, Skipped,
    Source, groups, plan_file,
};
use quorate_sheet::Sheet;
use quorate_wire::v1::{Payment, Request, RequestAct, RequestItem};
use serde_json::{Value, json};

use super::{correction, count, file, progress, show};
use crate::accounts::Results;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone, message_json};
use crate::prompt;
use crate::remote::{RemoteArgs, Target};

/// After a review with more payments and notices than this, its first lines are off the screen.
const ONE_SCREEN: usize = 10;

/// What an act would do on one account.
pub(super) struct Part {
    pub(super) client: Client,
    pub(super) sheet: Option<Sheet>,
    pub(super) plan: Plan,
}

impl Part {
    pub(super) async fn of_items(
        client: Client,
        act: RequestAct,
        items: &[RequestItem],
        out: Out,
    ) -> Outcome<Vec<Self>> {
        let plan = Plan::new(
            client.session(&progress(out, "checking")),
            act,
            Source::Named(items),
        )
        .await;
        let plan = plan.or_else(|error| explained(&client, error))?;
        Ok(vec![Self {
            client,
            sheet: None,
            plan,
        }])
    }

    /// Reviews the rows of every account, before anything is signed on any of them.
    pub(super) async fn of_file(
        rows: &[(Target, Sheet)],
        act: RequestAct,
        choices: &Choices,
        out: Out,
    ) -> Outcome<Vec<Self>> {
        let clients = rows.iter().map(|(target, _)| Client::connect(target));
        let clients = clients.collect::<Outcome<Vec<_>>>()?;
        let progress = progress(out, "checking");
        let parts = Vec::from_iter(
            clients
                .iter()
                .zip(rows)
                .map(|(client, (_, sheet))| FilePart {
                    account: client.account().unwrap_or_default(),
                    session: client.session(&progress),
                    sheet,
                }),
        );
        let has_several = rows
            .iter()
            .filter(|(_, sheet)| !sheet.rows.is_empty())
            .count()
            > 1;
        let plans = plan_file(&parts, act, choices).await;
        let plans = plans.or_else(|AccountError { at, error }| explained(&clients[at], error));
        let plans = plans.map_err(|failure| match has_several {
            true => failure.hint("nothing was signed. Repeat the command later, or use --account for each account that works"),
            false => failure,
        })?;
        let mut all = Vec::new();
        for ((client, (_, sheet)), plan) in clients.into_iter().zip(rows).zip(plans) {
            if !sheet.rows.is_empty() || plan.correction.is_some() {
                all.push(Self {
                    client,
                    sheet: Some(sheet.clone()),
                    plan,
                });
            }
        }
        Ok(all)
    }

    /// Collects the results of parts. They form a list if the file has chosen the accounts.
    pub(super) fn results(parts: &[Self], remote: &RemoteArgs) -> Results {
        let mut rows = parts
            .iter()
            .flat_map(|it| &it.sheet)
            .flat_map(|it| &it.rows);
        Results::new(remote.account.is_none() && rows.any(|it| it.account.is_some()))
    }

    /// What a line about this part begins with.
    pub(super) fn label(&self) -> String {
        self.client
            .account()
            .map(|it| format!("{it}: "))
            .unwrap_or_default()
    }
}

fn explained<T>(client: &Client, error: quorate_client::Error) -> Outcome<T> {
    let failed = client.interrupted(Interrupted { done: 0, error });
    failed.map_err(|failure| failure.on_account(client.account()))
}

/// Prints the plans, and has the user confirm them unless `yes` does. `yes` cannot accept a doubt.
pub(super) async fn confirm(out: Out, parts: &[Part], verb: &str, yes: bool) -> Outcome {
    let doubts = Vec::from_iter(parts.iter().flat_map(|it| &it.plan.doubts));
    let is_refused = !doubts.is_empty() && (yes || !prompt::can_ask(out));
    for part in parts.iter().filter(|_| !(is_refused && yes)) {
        part.client.announce(out).await?;
        correction::print(out, part);
        print(out, &part.plan);
    }
    if is_refused {
        let advice =
            correction::advice(parts).map_or(String::new(), |advice| format!("\n{advice}"));
        let cause = match parts.iter().any(|part| part.sheet.is_some()) {
            true => "it is not certain what the file means",
            false => "a person must decide about these doubts",
        };
        let message = format!("{cause}:{}{advice}", file::lines(&doubts));
        return Err(Failure::named("DOUBTFUL_FILE", message).hint(
            "follow the advice above, or confirm the review yourself in a terminal, without --yes \
             and --json. Nothing was signed",
        ));
    }
    let entries = parts.iter().map(|it| it.plan.entries.len()).sum();
    let place = match parts {
        [only] => only
            .client
            .account()
            .map(|it| format!(" on {it}"))
            .unwrap_or_default(),
        _ => format!(" on {} accounts", parts.len()),
    };
    let outdated: usize = parts.iter().map(|part| part.plan.outdated.len()).sum();
    let requests = count(entries, "request");
    let late: usize = parts.iter().map(|part| part.plan.late_rows()).sum();
    let marks = format!("{} as corrected too late", count(late, "payment"));
    let question = match (outdated, late) {
        (0, 0) => format!("{verb} {requests}{place}?"),
        (0, _) => format!("Mark {marks}?"),
        (_, 1..) => format!("Cancel {}, and mark {marks}?", count(outdated, "request")),
        _ => format!(
            "Cancel {}, and then create {requests}{place}?",
            count(outdated, "request")
        ),
    };
    prompt::confirm(out, &question, yes || entries + outdated + late == 0)
}

fn print(out: Out, plan: &Plan) {
    let with_memo = |it: &Entry| {
        let mut payment = it.payment.clone();
        payment.request.get_or_insert_with(|| Request {
            memo: it.memo.clone(),
            ..Request::default()
        });
        payment
    };
    print_around(out, &plan.notices, || {
        for Entry { row, payment, .. } in &plan.done {
            let place = row.map(|row| format!("row {row}, ")).unwrap_or_default();
            let standing = quorate_invoice::status::standing(payment);
            let memo = payment.request.as_ref().map_or("", |request| &request.memo);
            let memo = match memo {
                "" => String::new(),
                memo => format!(" (memo, unverified: {memo:?})"),
            };
            out.line(format!(
                "left out: {place}{} {standing}{memo}",
                payment.tx_id
            ));
        }
        show::print_table(out, &plan.entries.iter().map(with_memo).collect::<Vec<_>>());
        plan.entries
            .iter()
            .for_each(|it| show::print_calls(out, &it.payment));
        for total in plan
            .totals
            .iter()
            .filter(|it| it.count > 0 && !plan.entries.is_empty())
        {
            let balance = match total.balance.as_str() {
                "" => "unknown",
                known => known,
            };
            let sum = out.bold(format!("{} {}", total.amount, total.asset));
            out.line(format!(
                "total: {sum} in {} (balance {balance}, committed to other payments {})",
                count(total.count as usize, "payment"),
                total.committed
            ));
            if !total.fee.is_empty() {
                out.line(format!(
                    "fee: about {} {}, which the account pays too",
                    total.fee, total.asset
                ));
            }
        }
    });
    print_skipped(out, &plan.skipped);
    let decisive = groups(&plan.notices)
        .into_iter()
        .filter(|it| it.is_decisive);
    let decisive: Vec<_> = decisive
        .map(|it| format!("{} {}", it.count, it.reason))
        .collect();
    if !decisive.is_empty()
        && plan.entries.len() + plan.done.len() + plan.notices.len() + plan.skipped.len()
            > ONE_SCREEN
    {
        out.line(out.paint(
            Tone::Bad,
            format!(
                "Read the warnings at the top of this review: {}.",
                decisive.join(", ")
            ),
        ));
    }
}

pub(super) fn print_skipped(out: Out, all: &[Skipped]) {
    for Skipped {
        tx_id, row, error, ..
    } in all
    {
        let place = row.map(|row| format!("row {row}, ")).unwrap_or_default();
        out.line(out.paint(
            Tone::Bad,
            format!(
                "skipped: {place}{}: {}",
                tx_id.escape_debug(),
                error.message
            ),
        ));
    }
}

pub(super) fn notices(payments: &[Payment]) -> Vec<Notice> {
    payments
        .iter()
        .flat_map(|it| Notice::about(it, None))
        .collect()
}

/// The word with which the line of a notice begins.
fn label(kind: NoticeKind) -> &'static str {
    match kind {
        NoticeKind::Warning => "warning",
        NoticeKind::Doubt => "doubt",
        NoticeKind::Signal => "signal",
        NoticeKind::Cost => "cost",
        NoticeKind::Policy => "policy",
        NoticeKind::ReportedPolicy => "policy (only reported)",
    }
}

/// Prints the notices that could change a decision, then the payments, and then the other notices.
pub(super) fn print_around(out: Out, notices: &[Notice], print_payments: impl FnOnce()) {
    let print = |group: &Group<'_>| {
        let tone = if group.is_decisive {
            Tone::Bad
        } else {
            Tone::Warn
        };
        let shown = group
            .shown
            .iter()
            .map(|it| format!("{}: {it}", label(it.kind)));
        for line in shown.chain(group.rest().map(|it| format!("warning: {it}"))) {
            out.line(out.paint(tone, line));
        }
    };
    let groups = groups(notices);
    groups.iter().filter(|it| it.is_decisive).for_each(print);
    print_payments();
    groups.iter().filter(|it| !it.is_decisive).for_each(print);
}

/// Adds a review to a command's JSON. `warnings` has what is about the totals or the file, and
/// `notices` has everything.
pub(super) fn add_to(mut json: Value, plan: &Plan) -> Value {
    let general = plan
        .notices
        .iter()
        .filter(|it| it.tx_id.is_empty() && it.kind != NoticeKind::Cost);
    let notice = |it: &Notice| json!({ "tx_id": it.tx_id, "row": it.row, "reason": it.reason, "message": it.message.text });
    json["totals"] = plan
        .totals
        .iter()
        .map(|it| message_json("Total", it))
        .collect();
    json["warnings"] = general
        .map(|it| json!({ "reason": it.reason, "message": it.message.text }))
        .collect();
    let calls = plan
        .entries
        .iter()
        .map(|it| &it.payment)
        .filter(|it| !it.calls.is_empty());
    if let reviewed @ [_, ..] = &Vec::from_iter(calls)[..] {
        json["reviewed_calls"] = super::payments_json(reviewed.iter().copied());
    }
    let left_out = |Entry {
                        row, payment: it, ..
                    }: &Entry| {
        let message = format!("it {}", quorate_invoice::status::standing(it));
        json!({ "tx_id": it.tx_id, "row": row, "status": it.status, "message": message })
    };
    json["left_out"] = plan.done.iter().map(left_out).collect();
    if let Some(compared) = &plan.correction {
        json["compared"] = correction::to_json(compared);
        json["cancelled"] = plan.outdated.len().into();
    }
    json["notices"] = plan.notices.iter().map(notice).collect();
    json
}
