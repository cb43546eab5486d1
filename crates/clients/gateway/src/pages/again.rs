//! Pays the paid rows of a run again, under a new name and to the payees' current addresses.
//!
//! The form becomes a file, which then takes the same way as an upload.

mod added;

use std::collections::{HashMap, HashSet};

use axum::http::StatusCode;
use maud::{Markup, html};
use quorate_invoice::named::{self, NamedMemo};
use quorate_invoice::{Status, id};
use quorate_protocol::wire::{FindRunsRequest, GetAddressBookRequest, Payee, Payment, RunId};
use quorate_review::WholeRun;
use quorate_sheet::{Note, Options};

use self::added::Added;
use super::drafts::Sent;
use super::review::Intent;
use super::run_list::Series;
use super::upload::{self, Reviewed, Step, blocking};
use super::words::{badge, count, days_field, empty, memo, run_url};
use super::{Accounts, Page, View, correction, names, payment, review, run, wording};
use crate::error::Problem;

const UNKNOWN_ASSET: &str = "Its asset is not in your address book. Ask your operator to add it, and then open this form again.";
const OLD_MEMO: &str = "The payee has a new address, which may need another chain memo. Ask the payee, and request this payment by itself.";

/// A paid row of the earlier run.
struct Row<'a> {
    view: &'a View,
    paid: Payment,
    /// The payee as a file would name it now and its address, or why the row is left out.
    payee: Result<(String, String), &'static str>,
    /// The payee list's entry for the row's name, if that has never had the row's address. The payee may
    /// have moved, or be a namesake.
    listed: Option<Payee>,
    /// Whether its id is a number of its own, and not derived from the name of its run.
    has_number: bool,
    /// Whether a corrected file has dropped or changed it too late.
    is_late: bool,
}

impl Row<'_> {
    /// The name of one of its fields.
    fn field(&self, what: &str) -> String {
        format!("{what}.{}.{}", self.view.node.account, self.paid.tx_id)
    }

    fn memo(&self) -> NamedMemo<'_> {
        let memo = self
            .paid
            .request
            .as_ref()
            .map_or("", |request| &request.memo);
        match (NamedMemo::read(memo), &self.listed) {
            // Release 0.3.0 had the name alone as the note.
            (NamedMemo { name: "", note }, Some(_)) => NamedMemo {
                name: note,
                note: "",
            },
            (parts, _) => parts,
        }
    }

    /// What the new file has as its payee.
    fn next_payee(&self, form: &Typed<'_>) -> &str {
        match &self.listed {
            Some(listed) if typed(form, &self.field("wallet")) != "old" => &listed.name,
            _ => self.payee.as_ref().map_or("", |(payee, _)| payee),
        }
    }
}

struct Earlier<'a> {
    name: String,
    rows: Vec<Row<'a>>,
    /// How many rows were neither cancelled nor paid as a plain transfer.
    others: usize,
}

type Typed<'a> = HashMap<&'a str, &'a str>;

fn typed<'a>(all: &Typed<'a>, name: &str) -> &'a str {
    all.get(name).copied().unwrap_or_default().trim()
}

/// The name and the address that a paid row is paid to next, or why the form leaves it out. `owners`
/// are the payees that have or had the address that was paid.
fn next_payee(paid: &Payment, owners: &[&Payee]) -> Result<(String, String), &'static str> {
    // The amount of an unknown token is in base units. Once the token is added, the form would send
    // that number as whole tokens.
    if !paid.token.is_empty() && paid.asset == paid.token {
        return Err(UNKNOWN_ASSET);
    }
    match owners {
        // An exchange credits the customer whose number is in the memo, and another exchange has
        // other numbers.
        [only] if only.address != paid.payee && !paid.chain_memo.is_empty() => Err(OLD_MEMO),
        [only] => Ok((only.name.clone(), only.address.clone())),
        [] if paid.payee_name.is_empty() => Ok((paid.payee.clone(), paid.payee.clone())),
        _ => Err("Its address no longer belongs to one payee in your list."),
    }
}

/// The entry that has a paid row's name with another address, unless an entry of that name has the
/// row's own address. `entries` has the payees by the key of each name that they answer to.
fn moved_to(paid: &Payment, entries: &HashMap<String, Vec<&Payee>>) -> Option<Payee> {
    let memo = NamedMemo::read(&paid.request.as_ref()?.memo);
    let name = [memo.name, memo.note]
        .into_iter()
        .find(|it| !it.is_empty())?;
    let namesakes = entries.get(&named::key(name))?;
    let has_had = |payee: &&Payee| {
        payee.address == paid.payee || payee.former_addresses.contains(&paid.payee)
    };
    // A plain note that names another payee says nothing about a payee of the list.
    let is_listed = memo.name.is_empty() && !paid.payee_name.is_empty();
    if is_listed || namesakes.iter().any(has_had) {
        return None;
    }
    namesakes.first().map(|payee| (*payee).clone())
}

async fn earlier<'a>(accounts: &'a Accounts, id: &RunId) -> Result<Earlier<'a>, Problem> {
    let sessions = Vec::from_iter(accounts.views.iter().map(|view| view.node.session()));
    let run = WholeRun::read(&sessions, id).await?;
    if run.may_lack_rows {
        return Err(Problem::invalid(
            "the run changed while it was read. Load this page again",
        ));
    }
    let found: usize = run.rows.iter().map(Vec::len).sum();
    if !accounts.is_whole() && found < run.label.file_rows as usize {
        let why = format!(
            "the account {} does not answer, so the new run would leave its payees out. Try again \
             when it is back",
            accounts.missing().join(", ")
        );
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "ACCOUNT_UNREACHABLE",
            why,
        ));
    }
    let mut earlier = Earlier {
        name: run.label.name,
        rows: Vec::new(),
        others: 0,
    };
    for (view, rows) in accounts.views.iter().zip(run.rows) {
        let book = view
            .node
            .client
            .get_address_book(GetAddressBookRequest::default());
        let payees = book.await?.payees;
        let mut owners = HashMap::<&String, Vec<&Payee>>::new();
        let mut entries = HashMap::<String, Vec<&Payee>>::new();
        for payee in &payees {
            for name in [&payee.name, named::without_remark(&payee.name)] {
                entries.entry(named::key(name)).or_default().push(payee);
            }
            for address in payee.former_addresses.iter().chain([&payee.address]) {
                owners.entry(address).or_default().push(payee);
            }
        }
        // Another trustee's label is not verified, and an older run has none.
        let is_vouched = id.requested_by == view.me.name && !run.label.tx_ids.is_empty();
        let prefix = &run.label.id_prefix;
        for paid in rows {
            if !payment::can_repeat(&paid) {
                earlier.others += usize::from(Status::of(&paid) != Status::Cancelled);
                continue;
            }
            let known = owners.get(&paid.payee).map(Vec::as_slice);
            let listed = moved_to(&paid, &entries);
            let payee = match next_payee(&paid, known.unwrap_or_default()) {
                Ok(_) if listed.is_some() && !paid.chain_memo.is_empty() => Err(OLD_MEMO),
                payee => payee,
            };
            let stem = id::occurrence(&paid.tx_id).0;
            let names_payee =
                |payee: &String| stem.ends_with(&id::of_batch("", payee, &paid.asset));
            let has_number = match is_vouched {
                true => prefix.is_empty() || !paid.tx_id.starts_with(&id::batch_start(prefix)),
                false => !names_payee(&paid.payee_name) && !names_payee(&paid.payee),
            };
            earlier.rows.push(Row {
                is_late: run.late_ids.contains(&paid.tx_id),
                view,
                paid,
                payee,
                listed,
                has_number,
            });
        }
    }
    Ok(earlier)
}

/// One line of the new file.
struct Line<'a> {
    payee: &'a str,
    memo: NamedMemo<'a>,
    amount: &'a str,
    asset: &'a str,
    chain_memo: &'a str,
    account: &'a str,
    /// Its own id. Without one, the name of the run gives it.
    tx_id: Option<String>,
}

fn line<'a>(row: &'a Row<'_>, form: &Typed<'a>) -> Result<Line<'a>, String> {
    let Row { paid, view, .. } = row;
    let payee = row.next_payee(form);
    let number = typed(form, &row.field("number"));
    let tx_id = match id::invoice_number(&paid.tx_id) {
        Some(_) => id::of_invoice(payee, number),
        None => id::typed(number),
    };
    let is_old = id::folded_number(&tx_id) == id::folded_number(&paid.tx_id);
    if row.has_number && (number.is_empty() || is_old) {
        return Err(format!(
            "{} for {payee} needs a new number. Give it one, or leave it out",
            paid.tx_id
        ));
    }
    Ok(Line {
        payee,
        memo: row.memo(),
        amount: typed(form, &row.field("amount")),
        asset: &paid.asset,
        chain_memo: &paid.chain_memo,
        account: &view.node.account,
        tx_id: row.has_number.then_some(tx_id),
    })
}

/// Writes the lines as CSV. It has a column for the id unless the name gives all of them.
fn file(lines: &[Line<'_>], name: &str, new_note: &str, has_accounts: bool) -> String {
    let has_ids = lines.iter().any(|line| line.tx_id.is_some());
    let mut text = "payee,name,amount,asset,memo,chain_memo".to_owned();
    text += if has_accounts { ",account" } else { "" };
    text += if has_ids { ",id\n" } else { "\n" };
    let mut counts = HashMap::new();
    for line in lines {
        let tx_id = line.tx_id.clone().unwrap_or_else(|| {
            let stem = id::of_batch(&id::prefix_for(name), line.payee, line.asset);
            let count = counts.entry(stem.clone()).or_insert(0);
            *count += 1;
            id::numbered(&stem, *count)
        });
        let note = match new_note {
            "" => line.memo.note,
            note => note,
        };
        let mut cells = vec![
            line.payee,
            line.memo.name,
            line.amount,
            line.asset,
            note,
            line.chain_memo,
        ];
        cells.extend(has_accounts.then_some(line.account));
        cells.extend(has_ids.then_some(&*tx_id));
        let quoted = cells
            .iter()
            .map(|cell| format!("\"{}\"", cell.replace('"', "\"\"")));
        text += &(Vec::from_iter(quoted).join(",") + "\n");
    }
    text
}

/// Whether this trustee has a run with this name, or with the ids that it gives, on any account. An
/// interrupted repetition of the same run does not count, because it must be finished under its name.
async fn is_used(step: &Step<'_>, name: &str) -> Result<bool, Problem> {
    let mut file_rows = None;
    let mut requested = HashSet::new();
    for view in &step.accounts.views {
        let wanted = FindRunsRequest {
            name: name.to_owned(),
            id_prefix: id::prefix_for(name),
            await_search: true,
            ..FindRunsRequest::default()
        };
        let session = view.node.session();
        for run in session.find_runs(wanted).await? {
            let label = run.label.unwrap_or_default();
            if label.repeats != step.repeats {
                return Ok(true);
            }
            file_rows = file_rows.max(Some(label.file_rows as usize));
            let rows = session.run(&run.id.unwrap_or_default()).await?;
            requested.extend(rows.found.payments.into_iter().map(|row| row.tx_id));
        }
    }
    Ok(file_rows.is_some_and(|rows| requested.len() >= rows))
}

/// Returns the title and the content of the next step, or else what is wrong with the form.
async fn submit(
    step: &Step<'_>,
    earlier: &Earlier<'_>,
    form: &Typed<'_>,
) -> Result<Result<(String, Markup), Vec<String>>, Problem> {
    let name = typed(form, "name");
    let is_ticked = |row: &&Row<'_>| row.payee.is_ok() && form.contains_key(&*row.field("pay"));
    let rows = Vec::from_iter(earlier.rows.iter().filter(is_ticked));
    let added = Added::all(form);
    // An added person follows the first ticked row, or else the earlier run's first.
    let first = match (rows.first(), earlier.rows.first()) {
        (Some(&ticked), _) => ticked,
        (None, Some(unticked)) if !added.is_empty() => unticked,
        _ => return Ok(Err(vec!["No row is ticked".to_owned()])),
    };
    if name.is_empty() {
        return Ok(Err(vec!["The new run needs a name".to_owned()]));
    }
    if is_used(step, name).await? {
        return Ok(Err(vec![format!(
            "“{name}” is taken. Choose a name that no run has had"
        )]));
    }
    let old_lines = rows.iter().map(|row| line(row, form));
    let new_lines = added.iter().map(|person| person.line(first));
    let mut lines = Vec::new();
    let mut errors = Vec::new();
    for line in old_lines.chain(new_lines) {
        match line {
            Ok(line) => lines.push(line),
            Err(error) => errors.push(error),
        }
    }
    if !errors.is_empty() {
        return Ok(Err(errors));
    }
    let has_accounts = !first.view.accounts.is_empty();
    let text = file(&lines, name, typed(form, "note"), has_accounts);
    let options = Options {
        name: Some(name.to_owned()),
        headings: vec![("payee_name", "name".to_owned())],
        accounts: first.view.accounts.clone(),
        ..Options::default()
    };
    let reviewed = match blocking(move || quorate_sheet::read(text.as_bytes(), &options)).await? {
        Ok(sheet) => step.review(&first.view.node.account, sheet).await?,
        Err(errors) => Reviewed::Errors(errors),
    };
    let tell = |error: Note| {
        // The header is the file's first row.
        let place = error.line.and_then(|number| {
            let at = number.checked_sub(2)?;
            let who = match (lines.get(at)?, rows.get(at)) {
                (line, _) if !line.memo.name.is_empty() => line.memo.name,
                (_, Some(row)) => &row.paid.tx_id,
                (line, None) => line.payee,
            };
            Some(format!("{who}: "))
        });
        place.unwrap_or_default() + &wording::message(&error.message)
    };
    Ok(match reviewed {
        Reviewed::Errors(errors) => Err(errors.into_iter().map(tell).collect()),
        Reviewed::Question(title, main) => Ok((title.to_owned(), main)),
        Reviewed::Review(title, main) => Ok((title, main)),
    })
}

/// Asks which wallet is meant, because the name alone does not say that it is the same person.
fn other_wallet(row: &Row<'_>, old: &str, form: &Typed<'_>) -> Markup {
    let field = row.field("wallet");
    let is_old = typed(form, &field) == "old";
    html! {
        @if let Some(listed) = &row.listed {
            p .small { (badge("bad", "Another wallet")) " Your payee list has another address for this name. Choose the right one, and tick the row." }
            label .small { input type="radio" name=(field) value="listed" checked[!is_old]; span { "From your list: " span .address { (listed.address) } } }
            label .small { input type="radio" name=(field) value="old" checked[is_old]; span { "As last time: " span .address { (old) } } }
        }
    }
}

fn row(row: &Row<'_>, form: &Typed<'_>, is_sent: bool) -> Markup {
    let paid = &row.paid;
    let amount = match is_sent {
        true => typed(form, &row.field("amount")).to_owned(),
        false => payment::retyped(paid),
    };
    let who = match &row.payee {
        Ok(_) if !row.memo().name.is_empty() => row.memo().name,
        Ok((payee, _)) => payee,
        Err(_) => &paid.tx_id,
    };
    let starts_ticked = !row.is_late && row.listed.is_none();
    html! {
        li {
            div .grow {
                label {
                    @if row.payee.is_ok() { input type="checkbox" name=(row.field("pay")) checked[!is_sent && starts_ticked || form.contains_key(&*row.field("pay"))]; }
                    span { (row.view.prefix()) strong { @if row.listed.is_some() { bdi { (who) } } @else { (names::payee(paid)) } } " " @if let Some(request) = &paid.request { (memo(names::note(paid, &request.memo))) } }
                }
                @if row.is_late { (correction::late_mark()) }
                @match &row.payee {
                    Err(why) => p .small { (badge("warn", "Left out")) " " (why) },
                    Ok((_, address)) if row.listed.is_some() => (other_wallet(row, address, form)),
                    Ok((_, address)) if *address != paid.payee => p .small { (badge("warn", "New address")) " " span .address { (address) } },
                    Ok(_) => {},
                }
            }
            @if row.payee.is_ok() {
                @if row.has_number {
                    input name=(row.field("number")) value=(typed(form, &row.field("number"))) aria-label={ "New number after " (paid.tx_id) }
                        placeholder={ "New number after " (id::invoice_number(&paid.tx_id).unwrap_or(&paid.tx_id)) } autocapitalize="off" autocomplete="off";
                }
                label .sum { input name=(row.field("amount")) value=(amount) aria-label={ "Amount for " (who) " in " (paid.asset) } inputmode="decimal" autocomplete="off"; (paid.asset) }
            }
        }
    }
}

pub(super) async fn page(mut accounts: Accounts, sent: Sent) -> Page {
    accounts.is_live = false;
    let id = run::named(&sent)
        .ok_or_else(|| Problem::invalid("this link to a payment run is incomplete"))?;
    let earlier = earlier(&accounts, &id).await?;
    let back = review::back(&run_url(&id), "Back to the run");
    if earlier.rows.is_empty() {
        let hint = html! { "Only paid transfers can be paid again. A new reference could pay any other row twice." };
        return accounts.show(
            "Pay this run again",
            &html! { (empty("No row of this run is paid", &hint)) (back) },
        );
    }
    let form = Typed::from_iter(sent.form.iter().map(|(name, value)| (&**name, &**value)));
    let is_sent = sent.url.is_some();
    let mut errors = Vec::new();
    if is_sent {
        let step = Step {
            accounts: &accounts,
            sent: &sent,
            intent: Intent::read("request", sent.get("days"))?,
            action: "./again".to_owned(),
            repeats: Some(id.clone()),
            columns: None,
        };
        match Box::pin(submit(&step, &earlier, &form)).await? {
            Ok((title, main)) => return accounts.show(&title, &main),
            Err(found) => errors = found,
        }
    }
    let mut notes = earlier.rows.iter().map(|row| row.memo().note);
    let old_note = notes.find(|note| !note.is_empty());
    let series = Series::of(&accounts.views, &id).await;
    let main = html! {
        p .lead {
            @if earlier.rows.len() == 1 { "This row was paid" } @else { "These " (count(earlier.rows.len(), "row")) " were paid" }
            @if !earlier.name.is_empty() { " as " (memo(&earlier.name)) } ". "
            "A payee in your list is paid at their current address, and anybody else at the same address as last time."
        }
        (series.notice("bad"))
        details #from-file { summary { "Take the rows from a file instead" } div .card { (upload::form_after(earlier.rows[0].view, &id)) } }
        @if earlier.others > 0 { p .notice.warn { "This list leaves out " (count(earlier.others, "row")) " of the run, because only a paid transfer can be paid again." } }
        @if !errors.is_empty() { div #errors .notice.bad role="alert" { @for error in &errors { p { bdi { (error) } "." } } } }
        form #again .plain method="post" action="./again" data-keep={ "new again " (id.requested_by) " " (id.expires_ms) } {
            input type="hidden" name="by" value=(id.requested_by);
            input type="hidden" name="expires" value=(id.expires_ms);
            div .fields {
                label { "Name of the new run" input name="name" value=(sent.get("name")) required maxlength="80" autocomplete="off"; }
                (days_field(sent.get("days")))
                label {
                    "New note for all rows (optional)" input name="note" value=(sent.get("note")) maxlength="256" autocomplete="off";
                    @if let Some(note) = old_note { span .faint.small { "If you leave this empty, each row keeps its old note, such as " (memo(note)) "." } }
                }
            }
            ul .items.card { @for paid in &earlier.rows { (row(paid, &form, is_sent)) } }
            (added::fields(&earlier.rows[0], &form))
            div .actions { button { "Review" } }
        }
        (back)
    };
    accounts.show("Pay this run again", &main)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acme(address: &str) -> Payee {
        Payee {
            name: "acme".into(),
            address: address.into(),
            ..Payee::default()
        }
    }

    #[test]
    fn an_amount_in_base_units_is_not_offered_again() {
        let is_offered = |asset: &str, token: &str| {
            let paid = Payment {
                payee: "old".into(),
                asset: asset.into(),
                token: token.into(),
                ..Payment::default()
            };
            next_payee(&paid, &[&acme("old")]).is_ok()
        };
        assert!(is_offered("ETH", ""));
        assert!(is_offered("USDC", "0xa0b8"));
        assert!(!is_offered("0xa0b8", "0xa0b8"));
    }

    #[test]
    fn a_chain_memo_does_not_follow_its_payee_to_a_new_address() {
        let is_offered = |chain_memo: &str, address: &str| {
            let paid = Payment {
                payee: "old".into(),
                chain_memo: chain_memo.into(),
                ..Payment::default()
            };
            next_payee(&paid, &[&acme(address)]).is_ok()
        };
        assert!(is_offered("", "new"));
        assert!(is_offered("104729", "old"));
        assert!(!is_offered("104729", "new"));
    }
}
