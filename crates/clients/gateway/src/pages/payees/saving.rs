//! Saves the people of a payment run as payees. The node judges each name and address.

use std::collections::{BTreeSet, HashMap};

use futures_util::future::join_all;
use maud::{Markup, html};
use quorate_invoice::named::{self, NamedMemo};
use quorate_invoice::{Finding, Status, quoted};
use quorate_protocol::wire::{
    ListPayeeProposalsRequest, ListPayeeProposalsResponse as List, PayeeProposal, PayeeReview,
    PayeeVerdict, Payment, ReviewPayeesRequest, RunId, ShownPayee, Warning,
};
use quorate_protocol::words::span;
use quorate_review::{exact, is_open};

use super::{adding, ticks};
use crate::error::Problem;
use crate::pages::drafts::Sent;
use crate::pages::words::{self, count, run_url, sentence};
use crate::pages::{Accounts, Page, View, passkeys, run};

/// The most payees that a node reviews at once.
const MOST_REVIEWED: usize = 1_000;

/// The name in a row's note. A row that a colleague has declined or cancelled may have had a wrong
/// wallet, and an address that needs a chain memo belongs to an exchange, so those have none. A row that
/// the policy has refused keeps its name, because many policies refuse a payee until it is saved.
fn name_in(row: &Payment) -> Option<&str> {
    let request = row.request.as_ref()?;
    let is_rejected = matches!(Status::of(row), Status::Cancelled | Status::Superseded)
        || !row.declined_by_person.is_empty()
        || !row.stops.is_empty();
    if is_rejected || row.payee.is_empty() || !row.chain_memo.is_empty() {
        return None;
    }
    Some(NamedMemo::read(&request.memo).name).filter(|name| !name.is_empty())
}

fn is_in_book(row: &Payment) -> bool {
    !row.payee_name.is_empty()
}

/// The link from a run to this page, or nothing if the run has no payee to save.
pub(in crate::pages) fn save_payees_button(id: &RunId, rows: &[(&View, &Payment)]) -> Markup {
    let new = rows
        .iter()
        .filter(|(view, row)| view.requests() && !is_in_book(row) && name_in(row).is_some());
    let wallets = BTreeSet::from_iter(new.map(|(view, row)| (&view.node.account, &row.payee)));
    html! {
        @if let Some((view, _)) = rows.first().filter(|_| !wallets.is_empty()) {
            a .button href=(view.top(&run_url(id).replacen("./run", "./save-payees", 1))) {
                @if wallets.len() == 1 { "Save this payee…" } @else { "Save these " (wallets.len()) " payees…" }
            }
        }
    }
}

/// Each different name and address among some rows, in the order of the rows.
fn payees_of<'a>(rows: impl Iterator<Item = &'a Payment>) -> Vec<ShownPayee> {
    let (mut seen, mut payees) = (BTreeSet::new(), Vec::new());
    for row in rows {
        if let Some(name) = name_in(row)
            && seen.insert((named::key(name), &row.payee))
        {
            payees.push(ShownPayee {
                name: name.to_owned(),
                address: row.payee.clone(),
                id: String::new(),
            });
        }
    }
    payees
}

/// Warns of a payee whose payment was declined, because the wallet may be the reason. A refusal by this
/// trustee's own policy says nothing about the wallet.
fn warn_of_decline(view: &View, rows: &[Payment], payee: &mut PayeeProposal) {
    let mut own_rows = rows.iter().filter(|row| row.payee == payee.address);
    let decline = own_rows.find_map(|row| {
        let is_refused = row.policy.iter().any(|ruling| ruling.result == "refuse");
        let mut declines = row.request.iter().flat_map(|request| &request.declines);
        declines.find(|decline| !is_refused || decline.node_id != view.rules.node_id)
    });
    if let Some(decline) = decline {
        let message = format!(
            "{} has declined the payment to this wallet, with the reason {}",
            decline.node_id,
            quoted(&decline.reason)
        );
        payee.warnings.push(Warning {
            message,
            ..Warning::default()
        });
    }
}

/// The node's doubt about each open row whose name was last paid at another address, by the row's
/// address. Saving such a payee would end that doubt.
async fn wallet_doubts(view: &View, rows: &[Payment]) -> Result<HashMap<String, Warning>, Problem> {
    let open = rows
        .iter()
        .filter(|row| is_open(row) && !is_in_book(row) && name_in(row).is_some());
    let items = Vec::from_iter(open.map(|row| exact(row, "")).take(MOST_REVIEWED));
    let reviews = view.node.session().review(&items).await?.reviews;
    let doubts = reviews.into_iter().filter_map(|review| {
        let Payment {
            payee, warnings, ..
        } = review.payment?;
        let doubt = warnings
            .into_iter()
            .find(|it| it.reason == Finding::OtherAddress)?;
        Some((payee, doubt))
    });
    Ok(doubts.collect())
}

/// What one account says about the run's people that its book lacks.
struct Part {
    run_name: String,
    list: List,
    reviews: Vec<PayeeReview>,
    /// How many more payees people can propose.
    room: usize,
    caveats: Vec<String>,
}

impl Part {
    async fn read(view: &View, id: &RunId) -> Result<Self, Problem> {
        let rows = run::rows(view, id).await?;
        let mut part = Self {
            run_name: rows.label.name,
            list: List::default(),
            reviews: Vec::new(),
            room: 0,
            caveats: rows.found.caveats,
        };
        let rows = rows.found.payments;
        let mut payees = payees_of(rows.iter().filter(|row| !is_in_book(row)));
        let unknown = payees.len();
        if unknown == 0 {
            return Ok(part);
        }
        if unknown > MOST_REVIEWED {
            part.caveats.push(format!(
                "These are the first {MOST_REVIEWED} of {unknown} new payees. The others appear once these are saved."
            ));
        }
        // A run that also pays a name's known wallet has a namesake or a second wallet, and no change.
        payees.extend(payees_of(rows.iter().filter(|row| is_in_book(row))));
        payees.truncate(MOST_REVIEWED);
        let client = &view.node.client;
        let reviewed = client.review_payees(ReviewPayeesRequest { payees }).await?;
        part.reviews
            .extend(reviewed.reviews.into_iter().take(unknown));
        let doubts = wallet_doubts(view, &rows).await?;
        for review in &mut part.reviews {
            let is_new = review.verdict() == PayeeVerdict::New;
            let Some(payee) = &mut review.payee else {
                continue;
            };
            warn_of_decline(view, &rows, payee);
            payee
                .warnings
                .extend(doubts.get(&payee.address).filter(|_| is_new).cloned());
        }
        part.room = reviewed.room as usize;
        part.list = client
            .list_payee_proposals(ListPayeeProposalsRequest {})
            .await?;
        Ok(part)
    }

    fn with(&self, verdicts: &[PayeeVerdict]) -> Vec<(&PayeeProposal, &PayeeReview)> {
        let wanted = self
            .reviews
            .iter()
            .filter(|review| verdicts.contains(&review.verdict()));
        wanted
            .filter_map(|review| Some((review.payee.as_ref()?, review)))
            .collect()
    }
}

pub(super) async fn page(mut accounts: Accounts, sent: Sent) -> Page {
    let id = run::named(&sent)
        .ok_or_else(|| Problem::invalid("this link to a payment run is incomplete"))?;
    // An address must not change while a person compares it.
    accounts.is_live = false;
    let answered = join_all(accounts.views.iter().map(|view| Part::read(view, &id))).await;
    let mut parts = Vec::new();
    for (at, answer) in answered.into_iter().enumerate() {
        match answer {
            Ok(part) => parts.push((at, part)),
            Err(problem) => accounts.fail(at, problem),
        }
    }
    let mut names = parts.iter().map(|(_, part)| &part.run_name);
    let run_name = names.find(|name| !name.is_empty()).cloned();
    parts.retain(|(_, part)| !part.reviews.is_empty() || !part.caveats.is_empty());
    let back = accounts.views[0].top(&run_url(&id));
    let main = html! { div .saving {
        p .lead { "From " a href=(back) { @if let Some(name) = run_name { bdi { (name) } } @else { "a payment run" } } }
        @if parts.is_empty() && accounts.is_whole() {
            (words::empty("There is nobody to save", &html! { "No row of this run has both a name and a new wallet." }))
        } @else {
            p {
                strong { "Nobody has verified these names. " } "They come from the requester's notes. "
                "Confirm each wallet with its owner first, in person or on a phone number that you already had."
            }
        }
        @for (at, part) in &parts {
            @let view = &accounts.views[*at];
            @if !view.accounts.is_empty() { h2 { "Paid from " (view.node.account) } }
            @for caveat in &part.caveats { p .notice.warn { (caveat) } }
            (proposed(view, part))
            (changed(part))
            @if adding::may_add(view, &part.list) { (to_propose(view, part, &id)) } @else { (for_operator(view, part)) }
            (unsaved(view, part))
        }
        p .faint.small { "Rows that a colleague has declined or cancelled, and rows with a chain memo, are left out. Other trustees keep their own payees." }
    } };
    accounts.show("Save payees", &main)
}

fn proposed(view: &View, part: &Part) -> Markup {
    let pending = part.with(&[PayeeVerdict::Pending]).len();
    html! {
        @if pending > 0 {
            p .notice.good.proposed role="status" {
                strong { (count(pending, "payee")) @if pending == 1 { " is" } @else { " are" } " proposed. " }
                "A proposal takes effect " (span(part.list.delay_ms)) " after a second person has confirmed it. "
                a href=(view.top("./payees")) { "See the proposals" }
            }
        }
    }
}

fn to_propose(view: &View, part: &Part, id: &RunId) -> Markup {
    let mut new = Vec::from_iter(
        part.with(&[PayeeVerdict::New])
            .into_iter()
            .map(|(payee, _)| payee),
    );
    let beyond = new.split_off(new.len().min(part.room)).len();
    new.sort_by_key(|payee| payee.warnings.is_empty());
    html! {
        @if beyond > 0 {
            p .notice.warn {
                "Only a limited number of payees can be proposed at a time, so this page leaves out " (beyond) " more. "
                "Come back when the proposed ones have been added, or ask your operator."
            }
        }
        @if !new.is_empty() {
            form .card.plain.payee-list method="post" action=(view.link("./payees")) data-keep="payee-list" data-passkey=(view.link(ticks::CHALLENGE)) {
                h2 { (count(new.len(), "new payee")) }
                input type="hidden" name="by" value=(id.requested_by);
                input type="hidden" name="expires" value=(id.expires_ms);
                (ticks::list(&new, |_| html! {}))
                p .faint.small {
                    "After a colleague has confirmed them, the addresses are announced on your notification channel, and take effect "
                    (span(part.list.delay_ms)) " later."
                }
                (passkeys::trouble())
                div .actions { button { "Propose the ticked payees" } }
            }
        }
    }
}

/// Lines of the address book's file, with a button that copies them.
fn book_lines(lines: &str) -> Markup {
    html! { div .book-lines { pre { (lines) } (words::copy(lines, "lines for the address book")) } }
}

fn for_operator(view: &View, part: &Part) -> Markup {
    let new = part.with(&[PayeeVerdict::New]);
    // A payee with a warning is not among the lines that are copied together.
    let (plain, doubtful): (Vec<_>, Vec<_>) = new
        .iter()
        .copied()
        .partition(|(payee, _)| payee.warnings.is_empty());
    let lines = Vec::from_iter(plain.iter().map(|(_, review)| review.book_line.as_str()));
    html! {
        @if !new.is_empty() {
            section .card.payee-list {
                h2 { (count(new.len(), "new payee")) }
                p {
                    "Once the wallets are confirmed, your operator adds these lines under " code { "[payees]" }
                    " in the file " code { "address-book.toml" } ". They take effect at once."
                }
                @if !lines.is_empty() { (book_lines(&lines.join("\n"))) }
                @for (payee, review) in doubtful { div .doubtful { (book_lines(&review.book_line)) (ticks::warnings(payee)) } }
                @if !part.list.people.is_empty() { (adding::offer(view, &part.list)) }
            }
        }
    }
}

fn changed(part: &Part) -> Markup {
    html! {
        @for (payee, review) in part.with(&[PayeeVerdict::Changed]) {
            @let current = review.current.clone().unwrap_or_default();
            section .card.payee-list.changed {
                h2 { bdi { (current.name) } " " (words::badge("bad", "Another wallet")) }
                dl .facts {
                    dt { "Saved wallet" } dd { span .address { (current.address) } }
                    dt { "In this run" } dd { span .address { (payee.address) } }
                }
                (ticks::warnings(payee))
                p {
                    "Thieves often claim that a wallet has changed. Call this person on a number that you already had, "
                    "and do not rely on the message that gave you the new wallet."
                }
                p {
                    "If the person confirms the change, your operator "
                    @if current.added { "adds this line" } @else { "replaces the person's entry with this line" }
                    " under " code { "[payees]" } " in the file " code { "address-book.toml" } ":"
                }
                (book_lines(&review.book_line))
                p .faint.small { "For a namesake or a second wallet, keep the saved payee. Add another with a remark in brackets after the name." }
            }
        }
    }
}

fn unsaved(view: &View, part: &Part) -> Markup {
    let all = part.with(&[PayeeVerdict::Conflict, PayeeVerdict::Refused]);
    let by_hand = |payee: &PayeeProposal| {
        words::url(
            "./add-payee",
            &[("name", &payee.name), ("address", &payee.address)],
        )
    };
    html! {
        @if !all.is_empty() {
            section .card.payee-list.unsaved {
                h2 { (all.len()) " cannot be saved from this run" }
                ul .items { @for (payee, review) in all { li {
                    (ticks::shown(payee))
                    p .small {
                        bdi { (sentence(&review.detail)) }
                        @if review.verdict() == PayeeVerdict::Conflict && adding::may_add(view, &part.list) {
                            " " a href=(view.link(&by_hand(payee))) { "Add by hand" }
                        }
                    }
                } } }
            }
        }
    }
}
