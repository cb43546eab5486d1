//! Implements `SearchPayments`. Another thread scans the index, and only the payments of the page are
//! then looked up.

use std::cmp::Reverse;
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use prost::Message as _;
use quorate_invoice::amount::{self, Mark, Written};
use quorate_protocol::TxId;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::wire::{PaymentStage, SearchPaymentsRequest, SearchPaymentsResponse};
use rusqlite::Connection;

use super::list::{UNKNOWN, bad_token, page_size};
use crate::payments::book::Book;
use crate::payments::facts::Viewer;
use crate::payments::index::{fold, payments_of, tag, unsearchable};
use crate::payments::sums::{self, Sums, UNSUMMED};
use crate::record::journal::JournalError;
use crate::record::replica::search::{Progress, scan};
use crate::serve::service::{Api, MAX_RESPONSE};
use crate::shared::status::{ApiError, invalid};

/// How many scans are remembered, because open pages repeat their searches.
const REMEMBERED: usize = 32;

const INCOMPLETE: &str = "The search is still being prepared, so payments may be missing or out of \
                          date. Search again in a minute before you conclude that anything is unpaid.";
const HAS_CALLS: &str = "Some matches, such as contract calls, may move money that the sums do not \
                         show. The statement has everything that has left the account.";

/// The time, the id and the tag of a payment.
type Place = (Reverse<u64>, TxId, i64);

/// The places of a page, and the response without its payments.
type Found = (Vec<Place>, SearchPaymentsResponse);

/// The latest scans. The lock also lets only one scan run at a time.
pub(crate) type Searches =
    tokio::sync::Mutex<VecDeque<(SearchPaymentsRequest, Progress, Arc<Book>, Found)>>;

fn read_token(token: &str) -> Option<Place> {
    let (time_ms, rest) = token.split_once('.')?;
    let (tag, tx_id) = rest.split_once('.')?;
    let time = Reverse(time_ms.parse().ok()?);
    Some((time, TxId::new(tx_id).ok()?, tag.parse().ok()?))
}

fn token_text(token: Token) -> String {
    token.iter().map(Address::as_str).collect()
}

/// Each token and number of units that a text can mean. "1,250" has two meanings in each asset.
fn amounts(book: &Book, text: &str) -> Vec<(String, String)> {
    let (written, mut all) = (text.parse::<Written>().ok(), Vec::new());
    for asset in book.assets() {
        let fits = |it: &&Written| amount::check_unit(&it.unit, &asset.symbol).is_ok();
        all.extend([Mark::Point, Mark::Comma].into_iter().filter_map(|mark| {
            let number = written.as_ref().filter(fits)?.with(mark)?;
            let units = amount::read(number, "", asset.decimals).ok()?;
            Some((token_text(asset.token.clone()), units.to_string()))
        }));
    }
    all
}

/// A word or an amount of the search text. A payment must match every term.
struct Term<'a> {
    text: String,
    amounts: Vec<(String, String)>,
    /// The addresses whose names contain the text.
    named: HashSet<&'a str>,
}

impl Term<'_> {
    fn is_in(&self, [to, of, units]: [&str; 3]) -> bool {
        // Many addresses contain a short text or an amount by chance.
        let may_be_address = self.text.len() >= 6 && self.amounts.is_empty();
        self.named.contains(to)
            || self.amounts.iter().any(|it| it.1 == units && it.0 == of)
            || may_be_address && to.to_ascii_uppercase().contains(&self.text)
    }
}

/// Splits a text at its spaces, except within an amount such as "1 250.50 USD".
fn terms<'a>(book: &'a Book, text: &str) -> Vec<Term<'a>> {
    let names = Vec::from_iter(book.all_names().map(|it| (fold(it.0), it.1.as_str())));
    let (mut words, mut all) = (
        Vec::from_iter(text.split_ascii_whitespace()),
        Vec::<Term<'a>>::new(),
    );
    while !words.is_empty() {
        let is_amount = |len: &usize| !amounts(book, &words[..*len].join(" ")).is_empty();
        let len = (2..=words.len().min(8)).rfind(is_amount).unwrap_or(1);
        let text = Vec::from_iter(words.drain(..len)).join(" ");
        let (amounts, text) = (amounts(book, &text), fold(&text));
        if all.iter().all(|it| it.text != text) {
            let named = names.iter().filter(|it| it.0.contains(&text));
            let named = named.map(|it| it.1).collect();
            all.push(Term {
                text,
                amounts,
                named,
            });
        }
    }
    all
}

fn find(
    connection: &Connection,
    book: &Book,
    wanted: &SearchPaymentsRequest,
    (after, size): (Option<Place>, usize),
) -> Result<Found, JournalError> {
    let [text, payee, asset] = [&wanted.text, &wanted.payee, &wanted.asset].map(|it| it.trim());
    let terms = terms(book, text);
    let payees = Vec::from_iter(book.former(payee).into_iter().chain(book.payee(payee)));
    let token = book.asset(asset).map(|it| token_text(it.token));
    let is_selected = |[to, of, _]: &[&str; 3]| {
        let is_unlisted = || asset.is_empty() || of.eq_ignore_ascii_case(asset);
        (payee.is_empty() || payees.iter().any(|it| it.as_str() == *to))
            && token.as_ref().map_or_else(is_unlisted, |it| it == of)
    };
    let after = after.as_ref().map(|it| (it.0, it.1.as_str(), it.2));
    let (mut places, mut page) = Found::default();
    let (mut sums, mut is_unsummed) = (Sums::default(), false);
    scan(connection, wanted, |row| {
        let in_words = |it: &Term<'_>| row.words.contains(&it.text);
        let unmet = terms.iter().position(|it| !in_words(it));
        let mut matches = unmet.is_none() && payee.is_empty() && asset.is_empty();
        for movement in sums::read(book, row.movements).filter(is_selected) {
            let is_met = |it: &Term<'_>| it.is_in(movement) || in_words(it);
            if unmet
                .is_none_or(|at| terms[at].is_in(movement) && terms[at + 1..].iter().all(is_met))
            {
                matches = true;
                is_unsummed |= !sums.add(row.stage, movement);
            }
        }
        page.total += u32::from(matches);
        is_unsummed |= matches && row.movements.starts_with(UNSUMMED);
        let time = Reverse(row.time_ms);
        if matches && places.len() <= size && Some((time, row.tx_id, row.tag)) > after {
            places.extend(TxId::new(row.tx_id).map(|it| (time, it, row.tag)));
        }
    })?;
    (page.sums, page.more) = (sums.named(book), places.len() > size);
    page.caveats.extend(is_unsummed.then(|| HAS_CALLS.into()));
    places.truncate(size);
    Ok((places, page))
}

pub(super) async fn search(
    api: &Api,
    wanted: SearchPaymentsRequest,
) -> Result<SearchPaymentsResponse, ApiError> {
    let size = page_size(wanted.page_size)?;
    PaymentStage::try_from(wanted.stage).map_err(|_| invalid("stage", UNKNOWN))?;
    if wanted.encoded_len() > 2_048 {
        return Err(invalid("text", "is too long: search for a part of it"));
    }
    let after = match &*wanted.page_token {
        "" => None,
        token => Some(read_token(token).ok_or_else(bad_token)?),
    };
    // People stop a run from the list of its rows, so a broken address book must not hide them.
    let (mut viewer, broken) = match wanted.run {
        Some(_) => Viewer::lenient(&api.assessor),
        None => (Viewer::new(&api.assessor)?, None),
    };
    let revision = api.look(|engine| engine.state().revision()).await?;
    viewer.catch_up().await?;
    let (progress, book) = (api.indexed(revision).await?, viewer.book.clone());
    let (mut latest, file) = (api.searches.clone().lock_owned().await, api.kept.copy());
    let found = file.read(move |connection| {
        latest.retain(|it| it.1 == progress && Arc::ptr_eq(&it.2, &book));
        if let Some((.., found)) = latest.iter().find(|it| it.0 == wanted) {
            return Ok(Some(found.clone()));
        }
        let found = find(connection, &book, &wanted, (after, size))?;
        latest.push_front((wanted, progress, book, found.clone()));
        latest.truncate(REMEMBERED);
        Ok(Some(found))
    });
    let found = found.await.map_err(unsearchable)?;
    let (places, mut page) = found.ok_or_else(|| unsearchable("log.db is missing"))?;
    let (ids, mut len) = (Vec::from_iter(places.iter().map(|it| it.1.clone())), 0);
    for ((time, tx_id, own), all) in places.iter().zip(payments_of(&mut viewer, &ids).await?) {
        if len >= MAX_RESPONSE {
            page.more = true;
        } else if let Some(facts) = all.into_iter().find(|it| tag(it) == *own) {
            let mut payment = viewer.payment(tx_id, facts);
            (payment.calls, payment.attachment) = (Vec::new(), None);
            len += payment.encoded_len();
            page.payments.push(payment);
            page.page_tokens.push(format!("{}.{own}.{tx_id}", time.0));
            tokio::task::coop::consume_budget().await;
        }
    }
    viewer.add_people(&mut page.payments).await?;
    let lags = progress.after > 0 || progress.until < revision;
    let caveats = lags
        .then_some(INCOMPLETE)
        .into_iter()
        .chain(api.payments.doubt());
    page.caveats.splice(..0, caveats.map(str::to_owned));
    page.caveats.extend(broken.map(|warning| warning.message));
    Ok(page)
}
