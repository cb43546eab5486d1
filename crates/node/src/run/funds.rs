//! Reads the account's balances and simulates batches for the engine, and reports the requests that
//! wait. The chain is asked only while a released request is not known to be covered.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use quorate_chain::ChainError;
use quorate_engine::{Claims, Engine, Event, Funding};
use quorate_invoice::Finding;
use quorate_protocol::TxId;
use quorate_protocol::payment::Token;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::monitoring::payments::Payments;
use crate::payments::{Assessor, answer_within};
use crate::shared::mailbox::{Gone, Mailbox, Pulse};

/// The bounds of the pause between two readings for the same claims. It grows with their age.
const SOONEST: Duration = Duration::from_secs(1);
const LATEST: Duration = Duration::from_secs(30);

/// Requests that are released within this time share one reading.
const TOGETHER: Duration = Duration::from_millis(100);

/// How long an endpoint may take, and how many balances are read at once.
const ANSWER: Duration = Duration::from_secs(10);
const AT_ONCE: usize = 8;

pub(crate) struct Funds {
    pub(crate) mailbox: Mailbox,
    pub(crate) pulse: watch::Receiver<Pulse>,
    pub(crate) payments: Arc<Payments>,
    pub(crate) assessor: Arc<Assessor>,
}

impl Funds {
    pub(crate) async fn run(mut self) -> Result<(), Gone> {
        let (mut known, mut since, mut next) = (None, Instant::now(), Instant::now());
        let mut answered_false = BTreeSet::new();
        loop {
            let next_nonce = self.payments.chain().report().map_or(0, |it| it.next_nonce);
            let look = move |engine: &Engine, _| {
                let began = Instant::now();
                let released = engine
                    .state()
                    .requests()
                    .filter(|(_, it)| it.release.is_some());
                (engine.claims(next_nonce), released.count(), began.elapsed())
            };
            let (claims, count, took) = self.mailbox.look(look).await?;
            if claims != known {
                (known, since, next) = (claims, Instant::now(), Instant::now());
            }
            match &known {
                None => self.report(&BTreeMap::new()),
                Some(claims) if next <= Instant::now() => {
                    let balances = self.balances(claims, count).await;
                    let doubts = self.doubts(claims, &mut answered_false).await;
                    let mut funding = claims.allot(&balances, &doubts);
                    // A node whose endpoints answer nothing relies on another approver's checks.
                    if balances.values().filter(|it| it.is_err()).count() < claims.tokens().len() {
                        let unchecked = self.assessor.screen_unchecked().await?;
                        for (_, it) in funding
                            .iter_mut()
                            .filter(|it| matches!(it.1, Funding::Covered { .. }))
                            .filter(|it| unchecked.contains(&it.0.user_id()))
                        {
                            *it = Funding::Unknown("no endpoint has checked the payment".into());
                        }
                    }
                    self.report(&funding);
                    self.mailbox.event(Event::Funding(funding)).await?;
                    next = Instant::now() + (since.elapsed() / 16).clamp(SOONEST, LATEST);
                }
                Some(_) => {}
            }
            // Thousands of open requests must not take much of the engine's time.
            sleep(TOGETHER.max(took * 20)).await;
            let _ = timeout(SOONEST, self.pulse.changed()).await;
            if known.is_none() {
                let requested = self.pulse.wait_for(|it| it.has_requests).await;
                requested.map_err(|_| Gone)?;
            }
        }
    }

    fn report(&self, funding: &BTreeMap<TxId, Funding>) {
        let book = LazyCell::new(|| self.assessor.book.current_or_empty());
        self.payments.funded(|it| book.asset_of(it), funding);
    }

    /// The batches that have not passed their simulation. `answered_false` has the ids that only a
    /// complete simulation can pass, because a partial one does not see a token's answer.
    async fn doubts(
        &self,
        claims: &Claims,
        answered_false: &mut BTreeSet<TxId>,
    ) -> BTreeMap<TxId, Funding> {
        let all = Vec::from_iter(
            claims
                .batches()
                .map(|(ballot, it)| (ballot.clone(), it.clone())),
        );
        let tried = stream::iter(all).map(|(ballot, (value, attachment))| async move {
            let chain = self.payments.chain();
            let trial = timeout(ANSWER, chain.try_calls(&value, &attachment.calls, None)).await;
            (ballot, trial)
        });
        let all: Vec<_> = tried.buffer_unordered(AT_ONCE).collect().await;
        let (before, mut doubts) = (std::mem::take(answered_false), BTreeMap::new());
        for (ballot, trial) in all {
            let mut is_false = before.contains(&ballot.user_id());
            let doubt = match trial {
                Ok(Ok(trial)) => {
                    let partial = (trial.warnings.into_iter())
                        .find(|it| is_false && it.reason == Finding::PartlySimulated);
                    let Some(failure) = trial.failure.or(partial) else {
                        continue;
                    };
                    is_false |= failure.reason == Finding::AnswersFalse;
                    Funding::Fails(failure.detail)
                }
                Ok(Err(error)) => Funding::Unknown(format!("the batch was not simulated: {error}")),
                Err(_) => Funding::Unknown(format!(
                    "the batch was not simulated within {} s",
                    ANSWER.as_secs()
                )),
            };
            answered_false.extend(is_false.then(|| ballot.user_id()));
            doubts.insert(ballot, doubt);
        }
        doubts
    }

    /// A contract without `balanceOf` is left out, because no wait would make it readable.
    async fn balances(
        &self,
        claims: &Claims,
        count: usize,
    ) -> BTreeMap<Token, Result<u128, String>> {
        let read = stream::iter(claims.tokens()).map(|token| async move {
            if let Some(why) = self.payments.blocked() {
                return Some((token, Err(why)));
            }
            // A payment that leaves too little for its fee would block all later nonces.
            let cost = self
                .payments
                .chain()
                .cost(count)
                .filter(|_| token.is_none());
            let kept = cost.map_or(0, |it| it.fee + it.reserve);
            let question = async {
                match self.payments.chain().balance(token.clone()).await {
                    Err(ChainError::Settings(_)) => Ok(None),
                    balance => balance.map(Some),
                }
            };
            let balance = answer_within(ANSWER, question).await.transpose()?;
            Some((token, balance.map(|it| it.saturating_sub(kept))))
        });
        let all: Vec<_> = read.buffer_unordered(AT_ONCE).collect().await;
        all.into_iter().flatten().collect()
    }
}
