//! Asks the chain about payments: it inspects their payees and tokens together, and simulates them in
//! chunks. A payment that does not pass there is simulated by itself, as far as the time allows. A check
//! that could not run is a warning, and refuses nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_chain::{ChainError, Decimals, Inspection};
use quorate_invoice::{Finding, amount};
use quorate_protocol::rules::batches::calls_of;
use quorate_protocol::wire::{Effects, Warning};
use tokio::time::{Instant, timeout, timeout_at};

use super::assess::Row;
use super::book::Book;
use super::facts::Viewer;
use super::known::Known;
use super::{AT_ONCE, Assessor};

/// How long the chain may take to inspect the payments of one call.
const INSPECTING: Duration = Duration::from_secs(10);

/// The same for the tokens of the address book.
const INSPECTING_BOOK: Duration = Duration::from_secs(3);

/// How many payments are simulated together, and how long all chunks of one call may take.
const CHUNK: usize = 100;
const SIMULATING_CHUNKS: Duration = Duration::from_secs(8);

/// What the chain is asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Depth {
    /// Only batches are simulated.
    Batches,
    /// Only payees and tokens are inspected.
    Payees,
    /// Payees and tokens are inspected, and every value is simulated.
    Outcome,
    /// The simulation of contract calls also shows what they change.
    Effects,
}

/// What the chain has said about one payment.
#[derive(Clone, Default)]
pub(super) struct Examined {
    /// One for each movement, or none.
    inspections: Vec<Inspection>,
    simulated: Vec<Warning>,
    pub(super) effects: Option<Effects>,
    /// Whether the chain has answered every question.
    pub(super) is_complete: bool,
}

impl Examined {
    /// The answer for a value about which no chain has anything to say.
    pub(super) fn nothing() -> Self {
        Self {
            is_complete: true,
            ..Self::default()
        }
    }

    /// Whether it has findings that a later answer may lack.
    pub(super) fn has_findings(&self) -> bool {
        let mut doubts = self.inspections.iter().flat_map(|it| &it.doubt);
        !self.simulated.is_empty() || doubts.any(|it| it.reason != Finding::NotEther)
    }

    pub(super) fn add_to(self, book: &Book, item: &Known, row: &mut Row) {
        for it in self.simulated {
            // Bitcoin finds this too, and also knows the address of the decided next rules.
            match it.reason == Finding::OwnAddress {
                true => row.add(it),
                false => row.payment.warnings.push(it),
            }
        }
        row.payment.effects = self.effects;
        let mut named = BTreeSet::new();
        for (movement, found) in item.movements.iter().zip(self.inspections) {
            row.payment.cost = found.cost;
            row.add(found.doubt.map(Warning::from));
            let listed = book.assets().find(|it| it.token == movement.transfer.token);
            if let Some((asset, decimals)) = listed.zip(found.decimals)
                && asset.decimals != decimals
                && named.insert(&movement.transfer.token)
                && let Some(token) = book
                    .tokens()
                    .iter()
                    .find(|token| token.symbol == asset.symbol)
            {
                let transfers = item.movements.iter().map(|it| &it.transfer);
                let same = transfers.filter(|it| it.token == asset.token);
                let units = same.map(|it| it.units).fold(0, u128::saturating_add);
                let [real, shown] = [decimals, asset.decimals].map(|it| amount::write(units, it));
                let symbol = &asset.symbol;
                let why = token.contradiction(decimals);
                let message = format!(
                    "this would really pay {real} {symbol}, and not {shown} {symbol}. {why}: correct the book"
                );
                row.payment
                    .warnings
                    .push(Finding::WrongDecimals.warning(message));
            }
        }
    }
}

impl Assessor {
    /// Names the book's tokens that have other decimals on the chain, or about which the chain has
    /// never answered. A contradiction ends with its reason, by which the commands of older releases
    /// select it.
    pub async fn check_decimals(&self, book: &Book) -> Vec<Warning> {
        let until = Instant::now() + INSPECTING_BOOK;
        let asking = stream::iter(book.tokens()).for_each_concurrent(AT_ONCE, |token| async move {
            let answer = timeout_at(until, self.chain.decimals(&token.address)).await;
            if let Ok(Ok(decimals)) = answer {
                self.decimals.note(&token.address, decimals);
            }
        });
        asking.await;
        let mut warnings = Vec::new();
        let mut unknown = Vec::new();
        for token in book.tokens() {
            match self.decimals.of(&token.address) {
                Some(Decimals::Stated(real)) if real != token.decimals => {
                    let finding = Finding::WrongDecimals;
                    let why = format!("{} ({finding})", token.contradiction(real));
                    warnings.push(finding.warning(why));
                }
                Some(_) => {}
                None => unknown.push(token.symbol),
            }
        }
        if !unknown.is_empty() {
            warnings.push(Finding::PartlySimulated.warning(format!(
                "the decimals of {} were not compared with the chain, because the endpoints have \
                 failed or were too slow. If this lasts, check the node's endpoints",
                quorate_invoice::listed(unknown.iter(), 5)
            )));
        }
        warnings
    }
}

/// Examines each item. `time` is for all simulations of single items together.
pub(super) async fn examine(
    viewer: &Viewer<'_>,
    items: &[Known],
    depth: Depth,
    time: Duration,
) -> Vec<Examined> {
    quorate_tasks::turn::end();
    let asked = Vec::from_iter(
        items
            .iter()
            .flat_map(|it| &it.movements)
            .map(|it| it.transfer.clone()),
    );
    let inspected = match depth == Depth::Batches || asked.is_empty() {
        true => Some(Vec::new()),
        false => timeout(INSPECTING, viewer.node.chain.inspect(&asked))
            .await
            .ok()
            .and_then(Result::ok),
    };
    let is_wanted = |item: &Known| match depth {
        Depth::Payees => false,
        Depth::Batches => viewer.rules.batch_rules(&item.value).is_some(),
        _ => viewer.rules.settlement().words(&item.value).is_some(),
    };
    let wanted = Vec::from_iter(items.iter().filter(|item| is_wanted(item)));
    let mut listed = ask_in_chunks(viewer, &wanted).await.into_iter();
    let until = Instant::now() + time;
    let each = items.iter().map(|item| {
        let listed = if is_wanted(item) { listed.next() } else { None };
        (item, listed)
    });
    let all = each.map(|(item, listed)| async move {
        let mut found = Examined::default();
        let result = match listed {
            None => Ok(()),
            Some(listed) => {
                let mut result = Ok(());
                if !listed.passes || shows_effects(item, depth) {
                    let single = simulate(viewer, item, depth, listed.passes, &mut found);
                    result = answer_by(until, time, single).await;
                }
                if listed.was_paid_earlier == Ok(true) {
                    found.simulated.push(paid_earlier(item));
                }
                result.and(listed.was_paid_earlier.map(drop))
            }
        };
        found.is_complete = result.is_ok();
        if let Err(why) = result {
            let why = format!("the call was not simulated: {why}");
            found.simulated.push(Finding::NotSimulated.warning(why));
        }
        found
    });
    let mut all: Vec<_> = stream::iter(Vec::from_iter(all))
        .buffered(AT_ONCE)
        .collect()
        .await;
    let mut inspected = inspected.map(Vec::into_iter);
    for (found, item) in all.iter_mut().zip(items) {
        if let Some(inspected) = &mut inspected {
            found
                .inspections
                .extend(inspected.take(item.movements.len()));
        } else if std::mem::take(&mut found.is_complete) {
            let why = "the payee and the token were not checked, because no endpoint answered";
            found.simulated.push(Finding::PartlySimulated.warning(why));
        }
        if found.is_complete && depth >= Depth::Outcome {
            viewer.node.recent.remember(item, found);
        }
    }
    all
}

/// The chain's answer, or why there was none by the end of a time that several questions share.
async fn answer_by<T>(
    until: Instant,
    time: Duration,
    question: impl Future<Output = Result<T, ChainError>>,
) -> Result<T, String> {
    if Instant::now() >= until {
        return Err(used_up(time));
    }
    let answer = timeout_at(until, question)
        .await
        .map_err(|_| used_up(time))?;
    answer.map_err(|error| error.to_string())
}

fn used_up(time: Duration) -> String {
    format!("the {} s for simulations were used up", time.as_secs())
}

/// What the questions about a chunk have shown about one of its items.
struct Listed {
    /// Nothing speaks against its value. Otherwise its own simulation must judge it.
    passes: bool,
    was_paid_earlier: Result<bool, String>,
}

async fn ask_in_chunks(viewer: &Viewer<'_>, items: &[&Known]) -> Vec<Listed> {
    let until = Instant::now() + SIMULATING_CHUNKS;
    let asked = items
        .chunks(CHUNK)
        .map(|chunk| ask_about(viewer, chunk, until));
    let answers = stream::iter(Vec::from_iter(asked)).buffered(AT_ONCE);
    answers.concat().await
}

async fn ask_about(viewer: &Viewer<'_>, chunk: &[&Known], until: Instant) -> Vec<Listed> {
    let chain = viewer.node.chain.as_ref();
    let values = Vec::from_iter(chunk.iter().map(|item| item.value.clone()));
    let passing = answer_by(until, SIMULATING_CHUNKS, chain.simulate_list(&values));
    let markers = Vec::from_iter(chunk.iter().map(|item| item.marker().clone()));
    let paid = async {
        let Some(account) = chain.parts().contract else {
            return Ok(Vec::new());
        };
        // Only an adopted Safe asks an endpoint, so any other answers even after the deadline.
        let paid = timeout_at(until, account.paid_earlier(&markers)).await;
        let paid = paid.map_err(|_| used_up(SIMULATING_CHUNKS))?;
        paid.map_err(|error| error.to_string())
    };
    let (passing, paid) = tokio::join!(passing, paid);
    let is_true = |all: &[bool], at: usize| all.get(at) == Some(&true);
    let passing = passing.unwrap_or_default();
    let listed = chunk.iter().enumerate().map(|(at, item)| Listed {
        passes: is_true(&passing, at) && viewer.rules.batch_rules(&item.value).is_none(),
        was_paid_earlier: match &paid {
            // A repetition shares the marker of the payment that it repeats, and has its own warning.
            _ if *item.marker() != item.tx_id => Ok(false),
            Ok(paid) => Ok(is_true(paid, at)),
            Err(why) => Err(why.clone()),
        },
    });
    listed.collect()
}

fn paid_earlier(item: &Known) -> Warning {
    Finding::PaidByEarlierCluster.warning(format!(
        "this Safe has already paid the id {}, before this cluster adopted it, so the payment would \
         fail. If it is the same invoice, leave it out. Otherwise choose another id",
        item.tx_id
    ))
}

/// Whether the caller wants to see what a contract call changes.
fn shows_effects(item: &Known, depth: Depth) -> bool {
    let is_call = item.call.as_ref().is_some_and(|it| it.transfer().is_none());
    is_call && depth == Depth::Effects
}

async fn simulate(
    viewer: &Viewer<'_>,
    item: &Known,
    depth: Depth,
    has_passed: bool,
    found: &mut Examined,
) -> Result<(), ChainError> {
    let (chain, is_batch) = (
        viewer.node.chain.as_ref(),
        viewer.rules.batch_rules(&item.value).is_some(),
    );
    if !is_batch && !has_passed {
        found
            .simulated
            .extend(chain.simulate(&item.value).await?.map(Warning::from));
    }
    if is_batch || shows_effects(item, depth) && found.simulated.is_empty() {
        let tokens = (depth == Depth::Effects)
            .then(|| Vec::from_iter(viewer.book.assets().filter_map(|it| it.token)));
        let calls = calls_of(item.attachment.as_deref());
        let simulated = chain
            .try_calls(&item.value, calls, tokens.as_deref())
            .await?;
        let doubts = simulated.failure.into_iter().chain(simulated.warnings);
        found.simulated.extend(doubts.map(Warning::from));
        let describe = |it| viewer.book.describe_change(&viewer.rules, it);
        found.effects = (!simulated.scope.is_empty()).then(|| Effects {
            changes: simulated.changes.into_iter().map(describe).collect(),
            scope: simulated.scope,
        });
    }
    Ok(())
}
