//! Implements `SearchPayments`. Another thread scans the index, and only the payments of the page are
//! then looked up. If the result depends on blocks that the index lacks, the node reads them, and the
//! scan is repeated.

use std::cmp::Reverse;
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_invoice::amount::{self, Mark, Written};
use quorate_invoice::search::fold;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_driver::record::journal::JournalError;
use quorate_node_driver::record::replica::details::Confirmed;
use quorate_node_driver::record::replica::search::{Block, CLOCKS_MS, Progress, RowKey, scan};
use quorate_node_driver::record::runs::labels::NamedRun;
use quorate_node_payments::payments::book::Book;
use quorate_node_payments::payments::facts::Viewer;
use quorate_node_payments::payments::index::{payments_of, tag, unsearchable};
use quorate_node_payments::payments::sums::{self, Sums, UNSUMMED};
use quorate_protocol::TxId;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::wire::{PaymentStage, SearchPaymentsRequest, SearchPaymentsResponse};
use rusqlite::Connection;
use tokio::time::Instant;

use super::list::{UNKNOWN, bad_token, page_size};
use crate::service::{Api, MAX_RESPONSE};

/// How many scans are remembered, because open pages repeat their searches.
const REMEMBERED: usize = 32;

/// The most blocks that one search has the node read, and how long the search waits for them.
const MOST_BLOCKS: usize = 1_000;
const BLOCKS_PATIENCE: Duration = Duration::from_secs(1);

/// Whoever compares a file lists whole runs, and needs no dates. Only a run of up to so many payments
/// therefore has its blocks read just because it is listed.
const LARGEST_DATED_RUN: u32 = 100;

/// No chain writes a transaction's hash with fewer characters.
const SHORTEST_HASH: usize = 64;

const INCOMPLETE: &str = "The search is still being prepared, so payments may be missing or out of \
                          date. Search again in a minute before you conclude that anything is unpaid.";
const UNREAD: &str = "The chain has not shown some paid payments yet. Until it does, they count at the \
                      time of their confirmation, and their transaction hashes are not found. Search \
                      again in a minute. If this notice stays, ask your operator to check that the \
                      node's endpoints work and still have those payments.";
const NO_RUN_NAMES: &str = "The names of the runs could not be read, so they were not searched.";
const HAS_CALLS: &str = "Some matches, such as contract calls, may move money that the sums do not \
                         show. The statement has everything that has left the account.";

/// The time, the id and the tag of a payment.
type Place = (Reverse<u64>, TxId, i64);

/// The result of a scan.
#[derive(Clone, Default)]
struct Found {
    /// The rows of the page.
    rows: Vec<(RowKey, Option<Block<String>>)>,
    /// The paid rows whose blocks the index lacks, and the search needs.
    unread: Vec<Confirmed>,
    /// The response without its payments.
    page: SearchPaymentsResponse,
}

/// A scan, and all that its result depends on.
pub(crate) struct Scan {
    wanted: SearchPaymentsRequest,
    progress: Progress,
    blocks_version: u64,
    book: Arc<Book>,
    found: Found,
}

/// The latest scans. The lock also lets only one scan run at a time.
pub(crate) type Searches = tokio::sync::Mutex<VecDeque<Scan>>;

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
    /// The expiry and the trustee of each run whose name contains the text.
    runs: HashSet<(u64, &'a str)>,
}

impl Term<'_> {
    fn may_be_hash(&self) -> bool {
        self.text.len() >= SHORTEST_HASH
            && self.text.bytes().all(|byte| byte.is_ascii_alphanumeric())
    }

    /// Whether the term is this whole hash, with or without its 0x.
    fn is_hash(&self, hash: &str) -> bool {
        let own = self.text.strip_prefix("0X").unwrap_or(&self.text);
        !hash.is_empty() && own.eq_ignore_ascii_case(hash.strip_prefix("0x").unwrap_or(hash))
    }

    fn is_in(&self, [to, of, units]: [&str; 3]) -> bool {
        // Many addresses contain a short text or an amount by chance.
        let may_be_address = self.text.len() >= 6 && self.amounts.is_empty();
        self.named.contains(to)
            || self.amounts.iter().any(|it| it.1 == units && it.0 == of)
            || may_be_address && to.to_ascii_uppercase().contains(&self.text)
    }
}

/// Splits a text at its spaces, except within an amount such as "1 250.50 USD".
fn terms<'a>(book: &'a Book, runs: &'a [NamedRun], text: &str) -> Vec<Term<'a>> {
    let runs = Vec::from_iter(runs.iter().map(|run| (fold(&run.name), &run.id)));
    let names = Vec::from_iter(book.all_names().map(|it| (fold(it.0), it.1.as_str())));
    let (mut words, mut all) = (
        Vec::from_iter(text.split_whitespace()),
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
            let runs = runs.iter().filter(|(name, _)| name.contains(&text));
            let runs = runs.map(|(_, id)| (id.expires_ms, &*id.requested_by));
            let runs = runs.collect();
            all.push(Term {
                text,
                amounts,
                named,
                runs,
            });
        }
    }
    all
}

fn find(
    connection: &Connection,
    book: &Book,
    runs: &[NamedRun],
    wanted: &SearchPaymentsRequest,
    (after, size): (Option<Place>, usize),
) -> Result<Found, JournalError> {
    let [text, payee, asset] = [&wanted.text, &wanted.payee, &wanted.asset].map(|it| it.trim());
    let terms = terms(book, runs, text);
    let payees = Vec::from_iter(book.former(payee).into_iter().chain(book.payee(payee)));
    let token = book.asset(asset).map(|it| token_text(it.token));
    let is_selected = |[to, of, _]: &[&str; 3]| {
        let is_unlisted = || asset.is_empty() || of.eq_ignore_ascii_case(asset);
        (payee.is_empty() || payees.iter().any(|it| it.as_str() == *to))
            && token.as_ref().map_or_else(is_unlisted, |it| it == of)
    };
    let after = after.as_ref().map(|it| (it.0, it.1.as_str(), it.2));
    let is_in_period = |time_ms: u64| {
        time_ms >= wanted.from_ms && (wanted.until_ms == 0 || time_ms < wanted.until_ms)
    };
    let wants_hash = terms.iter().any(Term::may_be_hash);
    let mut found = Found::default();
    let (mut sums, mut is_unsummed) = (Sums::default(), false);
    let mut is_in_doubt = false;
    scan(connection, wanted, |row, block, run| {
        let is_counted = match &block {
            Some(block) if block.time_ms > 0 => is_in_period(block.time_ms),
            _ => is_in_period(row.time_ms),
        };
        let hash = block.as_ref().map_or("", |block| block.transaction_hash);
        let in_words = |term: &Term<'_>| {
            row.words.contains(&term.text) || term.is_hash(hash) || term.runs.contains(&run)
        };
        let unmet = terms.iter().position(|term| !in_words(term));
        let mut matches = unmet.is_none() && payee.is_empty() && asset.is_empty();
        for movement in sums::read(book, row.movements).filter(is_selected) {
            let is_met = |term: &Term<'_>| term.is_in(movement) || in_words(term);
            if unmet
                .is_none_or(|at| terms[at].is_in(movement) && terms[at + 1..].iter().all(is_met))
            {
                matches = true;
                if is_counted {
                    is_unsummed |= !sums.add(row.stage, movement);
                }
            }
        }
        let key = || {
            Some(RowKey {
                time_ms: row.time_ms,
                tx_id: TxId::new(row.tx_id).ok()?,
                tag: row.tag,
            })
        };
        let mut is_listed = false;
        if matches && is_counted {
            found.page.total += 1;
            is_unsummed |= row.movements.starts_with(UNSUMMED);
            if Some((Reverse(row.time_ms), row.tx_id, row.tag)) > after {
                is_listed = found.rows.len() < size;
                found.page.more |= !is_listed;
            }
        }
        let lacks_block = match &block {
            Some(block) => wants_hash && block.time_ms > 0 && block.transaction_hash.is_empty(),
            None => true,
        };
        if row.stage == i32::from(PaymentStage::Paid) && lacks_block {
            // The block lies between the opening of the ballot and its confirmation.
            let is_surely_within = is_in_period(row.opened_ms.saturating_sub(CLOCKS_MS))
                && is_in_period(row.time_ms.saturating_add(CLOCKS_MS));
            let may_change_result = wants_hash || matches && !is_surely_within;
            is_in_doubt |= may_change_result;
            if (may_change_result || is_listed) && found.unread.len() < MOST_BLOCKS {
                found.unread.extend(key().map(|key| Confirmed {
                    confirmed_ms: key.time_ms,
                    tx_id: key.tx_id,
                }));
            }
        }
        if is_listed && let Some(key) = key() {
            let block = block.map(|block| Block {
                time_ms: block.time_ms,
                transaction_hash: block.transaction_hash.to_owned(),
            });
            found.rows.push((key, block));
        }
    })?;
    if wanted.run.is_some() && found.page.total > LARGEST_DATED_RUN && !is_in_doubt {
        found.unread.clear();
    }
    found.page.sums = sums.named(book);
    let caveats = &mut found.page.caveats;
    caveats.extend(is_in_doubt.then(|| UNREAD.into()));
    caveats.extend(is_unsummed.then(|| HAS_CALLS.into()));
    Ok(found)
}

/// Scans the index on another thread, unless an earlier scan still holds.
async fn scanned(
    api: &Api,
    wanted: SearchPaymentsRequest,
    progress: Progress,
    book: Arc<Book>,
    page: (Option<Place>, usize),
) -> Result<Found, ApiError> {
    // One scan runs at a time, and lists must not wait behind those that wait for it.
    quorate_tasks::turn::end();
    let mut latest = api.searches.clone().lock_owned().await;
    let blocks_version = api.services.assessor.blocks.version();
    let file = api.storage.replica.copy();
    let labels = api.services.assessor.runs.clone();
    let cluster_id = api.node.rules.get().cluster_id();
    let found = file.read(move |connection| {
        latest.retain(|earlier| {
            earlier.progress == progress
                && earlier.blocks_version == blocks_version
                && Arc::ptr_eq(&earlier.book, &book)
        });
        if let Some(same) = latest.iter().find(|earlier| earlier.wanted == wanted) {
            return Ok(Some(same.found.clone()));
        }
        // The payments must be found even if the names of their runs cannot be read.
        let runs = (!wanted.text.is_empty()).then(|| labels.names(cluster_id));
        let lacks_runs = matches!(runs, Some(Err(_)));
        let runs = runs.and_then(Result::ok).unwrap_or_default();
        let mut found = find(connection, &book, &runs, &wanted, page)?;
        if lacks_runs {
            found.page.caveats.push(NO_RUN_NAMES.into());
            return Ok(Some(found));
        }
        latest.push_front(Scan {
            wanted,
            progress,
            blocks_version,
            book,
            found: found.clone(),
        });
        latest.truncate(REMEMBERED);
        Ok(Some(found))
    });
    let found = found.await.map_err(unsearchable)?;
    found.ok_or_else(|| unsearchable("log.db is missing"))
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
        Some(_) => Viewer::lenient(&api.services.assessor),
        None => (Viewer::new(&api.services.assessor)?, None),
    };
    let revision = api.look(|engine| engine.state().revision()).await?;
    viewer.catch_up().await?;
    let progress = api.services.assessor.indexed(revision).await?;
    let book = viewer.book.clone();
    let scan_index = || {
        let page = (after.clone(), size);
        scanned(api, wanted.clone(), progress, book.clone(), page)
    };
    let mut found = scan_index().await?;
    if !found.unread.is_empty() {
        let deadline = Instant::now() + BLOCKS_PATIENCE;
        api.services
            .assessor
            .read_blocks(found.unread, deadline)
            .await;
        found = scan_index().await?;
    }
    let Found { rows, mut page, .. } = found;
    if let Some(over) = api.services.assessor.blocks.over_budget()
        && let Some(caveat) = page.caveats.iter_mut().find(|caveat| *caveat == UNREAD)
    {
        *caveat = format!(
            "Some paid payments count at the time of their confirmation, and their transaction \
             hashes are not found. The node has not read their blocks, because {over}."
        );
    }
    let ids = Vec::from_iter(rows.iter().map(|(row, _)| row.tx_id.clone()));
    let mut len = 0;
    for ((row, block), all) in rows.into_iter().zip(payments_of(&mut viewer, &ids).await?) {
        if len >= MAX_RESPONSE {
            page.more = true;
        } else if let Some(facts) = all.into_iter().find(|facts| tag(facts) == row.tag) {
            let mut payment = viewer.payment(&row.tx_id, facts);
            (payment.calls, payment.attachment) = (Vec::new(), None);
            // The chain may have undone the payment since it was indexed.
            if let Some(block) = block
                && payment.ended_ms == row.time_ms
            {
                payment.block_time_ms = block.time_ms;
                payment.transaction_hash = block.transaction_hash;
            }
            len += payment.encoded_len();
            page.payments.push(payment);
            let token = format!("{}.{}.{}", row.time_ms, row.tag, row.tx_id);
            page.page_tokens.push(token);
            tokio::task::coop::consume_budget().await;
        }
    }
    viewer.add_people(&mut page.payments).await?;
    let lags = !progress.covers(revision);
    page.lags = lags;
    let caveats = lags
        .then_some(INCOMPLETE)
        .into_iter()
        .chain(api.node.reports.doubt());
    page.caveats.splice(..0, caveats.map(str::to_owned));
    page.caveats.extend(broken.map(|warning| warning.message));
    Ok(page)
}
