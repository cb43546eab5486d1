//! Remembers the chain's answers for lists and callbacks, which ask about the same requests again and
//! again. A review or an approval always asks the chain anew.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use quorate_protocol::TxId;
use quorate_protocol::payment::Token;
use quorate_protocol::wire::PaymentSum;
use quorate_tasks::{Task, spawn};
use tokio::time::{Instant, sleep, timeout};

use super::assess::{SIMULATING, SIMULATING_MANY};
use super::book::Book;
use super::examine::{Depth, Examined, examine};
use super::facts::Viewer;
use super::item::Item;
use super::known::{Decoded, Known, Stage};
use super::{Assessor, answer_within};

/// How long an answer waits for a balance, and after how long a list has it read again.
const BALANCE: Duration = Duration::from_secs(3);
pub(super) const BALANCE_AGE: Duration = Duration::from_secs(30);

/// How long an answer without findings is used, and one with findings.
const CLEAN_AGE: Duration = Duration::from_secs(24 * 3_600);
const DOUBTED_AGE: Duration = Duration::from_secs(600);

/// How long a list remembers a failure.
const SHORT_AGE: Duration = Duration::from_secs(15);

/// How long a list waits for the checks that it has started.
const LIST_WAITS: Duration = Duration::from_millis(100);

/// Those checks pause so long for each request to an endpoint, to leave its rate limit to payments.
const PAUSE: Duration = Duration::from_millis(250);

/// The most items that those checks examine together.
const LARGEST_CHUNK: usize = 50;

/// The most answers of each kind. All are forgotten when there are more.
const MOST: usize = 25_000;

pub(super) type Balance = Result<u128, String>;

/// A balance that the node has read for some purpose.
pub struct LastBalance {
    /// The amount in the asset's smallest unit.
    pub units: u128,
    /// How long ago it was read.
    pub age: Duration,
}

#[derive(Default)]
pub(crate) struct Recent {
    answers: Mutex<Answers>,
    /// Only one list is checked at a time.
    checking: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
pub(super) struct Answers {
    examined: HashMap<[u8; 32], (Instant, Examined)>,
    balances: HashMap<Token, (Instant, Balance)>,
    /// Why a callback has left a request to a person.
    pub(super) holds: HashMap<[u8; 32], String>,
    /// The payments that were pending in the last search, which take long to decode.
    pub(super) decoded: HashMap<TxId, Vec<Arc<Decoded>>>,
}

impl Recent {
    pub(super) fn answers(&self) -> MutexGuard<'_, Answers> {
        let mut all = self.answers.lock();
        if all
            .examined
            .len()
            .max(all.balances.len())
            .max(all.holds.len())
            > MOST
        {
            *all = Answers::default();
        }
        all
    }

    pub(super) fn remember(&self, item: &Known, found: &Examined) {
        let mut found = found.clone();
        found.effects = None;
        self.answers()
            .examined
            .insert(item.digest, (Instant::now(), found));
    }

    fn examined(&self, item: &Known) -> Option<Examined> {
        let (at, found) = self.answers().examined.get(&item.digest)?.clone();
        let age = match (found.is_complete, found.has_findings()) {
            (false, _) => SHORT_AGE,
            (true, true) => DOUBTED_AGE,
            (true, false) => CLEAN_AGE,
        };
        (at.elapsed() < age).then_some(found)
    }

    pub(super) fn balance(&self, token: &Token, most_age: Duration) -> Option<Balance> {
        let (at, balance) = self.answers().balances.get(token)?.clone();
        (at.elapsed() < most_age).then_some(balance)
    }
}

impl Assessor {
    /// Shows a callback's reason for a hold to the person who must now decide.
    pub(crate) fn note_hold(&self, digest: [u8; 32], callback: &str, reason: &str) {
        let said = format!(". The answer of {callback} was to leave it to a person: {reason}");
        self.recent
            .answers()
            .holds
            .insert(digest, said.trim_end_matches([':', ' ']).into());
    }

    /// Reads a balance of the account from the chain.
    pub async fn balance(&self, token: Token) -> Balance {
        let balance = answer_within(BALANCE, self.chain.balance(token.clone())).await;
        let read = (Instant::now(), balance.clone());
        self.recent.answers().balances.insert(token, read);
        balance
    }

    /// The latest reading of a balance, unless that has failed.
    pub fn last_balance(&self, token: &Token) -> Option<LastBalance> {
        let (at, balance) = self.recent.answers().balances.get(token)?.clone();
        Some(LastBalance {
            units: balance.ok()?,
            age: at.elapsed(),
        })
    }

    /// Whether a sum is more than the account had when its balance was read recently.
    pub fn exceeds_balance(&self, book: &Book, sum: &PaymentSum) -> bool {
        let asset = book.asset_of(&book.format.token(&sum.token).ok());
        let balance = self.recent.balance(&asset.token, 4 * BALANCE_AGE);
        let units = quorate_invoice::amount::read(&sum.amount, "", asset.decimals);
        matches!((units, balance), (Ok(units), Some(Ok(balance))) if units > balance)
    }

    /// Fetches all answers that a list of these items lacks, while other lists keep their turn.
    pub async fn check_for_list(self: &Arc<Self>, items: Vec<Item>) {
        let (viewer, stage) = (Viewer::lenient(self).0, Stage::Open(0));
        let known =
            |it: Item| Known::new(&viewer.rules, it.tx_id, (it.value, it.attachment), stage);
        let (tokens, items) = lacking(&viewer, &Vec::from_iter(items.into_iter().map(known)));
        self.check_slowly(tokens, items).await;
    }

    async fn check_slowly(self: &Arc<Self>, tokens: BTreeSet<Token>, items: Vec<Known>) {
        let viewer = Viewer::lenient(self).0;
        let sent = || {
            self.chain
                .report()
                .map_or(0, |it| it.requests.values().sum::<u64>())
        };
        let mut before = sent();
        let mut pause = || {
            let count = sent().saturating_sub(before).min(8) as u32;
            before = sent();
            sleep(PAUSE * count)
        };
        for (at, token) in tokens.into_iter().enumerate() {
            if at > 2 {
                pause().await;
            }
            let _ = self.balance(token).await;
        }
        let mut items = items.into_iter();
        let mut size = 1;
        let mut is_first = true;
        while items.len() > 0 {
            if !std::mem::take(&mut is_first) {
                pause().await;
            }
            // Another list may have asked meanwhile.
            let lacking = items
                .by_ref()
                .filter(|item| self.recent.examined(item).is_none());
            let chunk = Vec::from_iter(lacking.take(size));
            let all = examine(&viewer, &chunk, Depth::Outcome, SIMULATING).await;
            // An item with findings costs requests of its own, so the chunks grow only while there are none.
            let has_findings = all.iter().any(Examined::has_findings);
            size = if has_findings {
                1
            } else {
                LARGEST_CHUNK.min(4 * size)
            };
            for (item, found) in chunk.iter().zip(all) {
                self.recent.remember(item, &found);
            }
        }
    }
}

/// Examines the items that have no recent answer.
pub(super) async fn for_callback(viewer: &Viewer<'_>, items: &[Known]) -> Vec<Examined> {
    let known = Vec::from_iter(items.iter().map(|it| viewer.node.recent.examined(it)));
    let lacking = items.iter().zip(&known).filter(|(_, it)| it.is_none());
    let lacking = Vec::from_iter(lacking.map(|(it, _)| it.clone()));
    let mut new = examine(viewer, &lacking, Depth::Outcome, SIMULATING_MANY)
        .await
        .into_iter();
    known
        .into_iter()
        .filter_map(|it| it.or_else(|| new.next()))
        .collect()
}

fn answer(viewer: &Viewer<'_>, item: &Known) -> Option<Examined> {
    match viewer.rules.settlement().words(&item.value) {
        Some(_) => viewer.node.recent.examined(item),
        None => Some(Examined::nothing()),
    }
}

/// The balances and the items that have no recent answer.
fn lacking(viewer: &Viewer<'_>, items: &[Known]) -> (BTreeSet<Token>, Vec<Known>) {
    let movements = items.iter().flat_map(|it| &it.movements);
    let mut tokens = BTreeSet::from_iter(movements.map(|it| it.transfer.token.clone()));
    tokens.retain(|it| it.iter().all(|it| viewer.book.has_token(it)));
    tokens.retain(|it| viewer.node.recent.balance(it, BALANCE_AGE).is_none());
    let items = items.iter().filter(|it| answer(viewer, it).is_none());
    (tokens, items.cloned().collect())
}

/// Returns the answers that are there, and has the others fetched in the background.
pub(super) async fn for_list(viewer: &Viewer<'_>, items: &[Known]) -> Vec<Examined> {
    let (recent, (tokens, mut lacking)) = (&viewer.node.recent, lacking(viewer, items));
    // A short turn keeps the balances fresh while a long list is checked.
    lacking.truncate(LARGEST_CHUNK);
    if !(lacking.is_empty() && tokens.is_empty())
        && let Ok(turn) = recent.checking.clone().try_lock_owned()
    {
        let node = viewer.node.clone();
        let check = async move {
            node.check_slowly(tokens, lacking).await;
            drop(turn);
        };
        let task = spawn("checks of a list", Task::job(check));
        quorate_tasks::turn::end();
        let _ = timeout(LIST_WAITS, task).await;
    }
    items
        .iter()
        .map(|it| answer(viewer, it).unwrap_or_default())
        .collect()
}
