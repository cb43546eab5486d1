//! Reads the account's balances and simulates requests for the engine, and reports those that
//! wait. The chain is asked only while a released request is not known to be covered.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use quorate_chain::ChainError;
use quorate_engine::{Demands, Engine, Event, Funding};
use quorate_node_common::shared::mailbox::{EngineStatus, Gone};
use quorate_protocol::TxId;
use quorate_protocol::payment::Token;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::payments::simulations::{self, Simulations};
use crate::payments::{Assessor, answer_within};

/// The bounds of the pause between two readings for the same demands. It grows with their age.
const SOONEST: Duration = Duration::from_secs(1);
const LATEST: Duration = Duration::from_secs(30);

/// Requests that are released within this time share one reading.
const TOGETHER: Duration = Duration::from_millis(100);

/// How long an endpoint may take, and how many balances are read at once.
const ANSWER: Duration = Duration::from_secs(10);
const AT_ONCE: usize = 8;

/// One round starts simulations for so long, so that the first votes do not wait for the last.
const SIMULATING: Duration = Duration::from_secs(1);

/// The result of one round.
struct Allotment {
    /// It lacks the requests that still wait for their first simulation.
    funding: BTreeMap<TxId, Funding>,
    /// Whether further simulations are due at once.
    has_more: bool,
}

#[derive(Clone)]
pub(crate) struct Funds {
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    pub(crate) assessor: Arc<Assessor>,
}

impl Funds {
    pub(crate) async fn run(mut self) -> Result<(), Gone> {
        let (mut known, mut since, mut next) = (None, Instant::now(), Instant::now());
        let mut simulations = Simulations::default();
        loop {
            let next_nonce = self.assessor.chain.report().map_or(0, |it| it.next_nonce);
            let look = move |engine: &Engine, _| {
                let began = Instant::now();
                let released = engine
                    .state()
                    .requests()
                    .filter(|(_, it)| it.release.is_some());
                (
                    engine.demands(next_nonce),
                    released.count(),
                    began.elapsed(),
                )
            };
            let (demands, count, took) = self.assessor.mailbox.look(look).await?;
            if demands != known {
                (known, since, next) = (demands, Instant::now(), Instant::now());
            }
            match &known {
                None => {
                    simulations = Simulations::default();
                    self.report(&BTreeMap::new());
                }
                Some(demands) if next <= Instant::now() => {
                    let balances = self.balances(demands, count).await;
                    let Allotment {
                        mut funding,
                        has_more,
                    } = self.allot(demands, &balances, &mut simulations).await;
                    // A node whose endpoints answer nothing relies on another approver's checks.
                    if balances.values().filter(|it| it.is_err()).count() < demands.tokens().len() {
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
                    self.assessor.mailbox.event(Event::Funding(funding)).await?;
                    if !has_more {
                        next = Instant::now() + (since.elapsed() / 16).clamp(SOONEST, LATEST);
                    }
                }
                Some(_) => {}
            }
            // Thousands of open requests must not take much of the engine's time.
            sleep(TOGETHER.max(took * 20)).await;
            let _ = timeout(SOONEST, self.engine_status.changed()).await;
            if known.is_none() {
                let requested = self.engine_status.wait_for(|it| it.has_requests).await;
                requested.map_err(|_| Gone)?;
            }
        }
    }

    fn report(&self, funding: &BTreeMap<TxId, Funding>) {
        let book = LazyCell::new(|| self.assessor.book.current_or_empty());
        let is_blocked = self.assessor.account_refusal().is_some();
        let reports = &self.assessor.reports;
        reports.funded(|token| book.asset_of(token), funding, is_blocked);
    }

    /// Shares the balances out, and simulates the requests that get money. One that fails takes
    /// nothing, so a later one may get money in its place.
    async fn allot(
        &self,
        demands: &Demands,
        balances: &BTreeMap<Token, Result<u128, String>>,
        simulations: &mut Simulations,
    ) -> Allotment {
        let began = Instant::now();
        let rules = self.assessor.rules.get();
        simulations.keep(demands.simulations().map(|(_, request)| request));
        // These need no further simulation in this round.
        let resting = demands
            .simulations()
            .filter(|(_, request)| !simulations.is_due(request));
        let mut done = BTreeSet::from_iter(resting.map(|(ballot, _)| ballot));
        loop {
            let is_late = began.elapsed() >= SIMULATING;
            let mut doubts = BTreeMap::new();
            for (ballot, request) in demands.simulations() {
                if let Some(found) = simulations.found(request)
                    && (is_late || done.contains(ballot))
                {
                    doubts.insert(ballot.clone(), found.clone());
                }
            }
            let mut funding = demands.allot(balances, &doubts);
            let mut due = Vec::from_iter(demands.simulations().filter(|(ballot, _)| {
                matches!(funding[*ballot], Funding::Covered { .. })
                    && !done.contains(ballot)
                    && !doubts.contains_key(*ballot)
            }));
            if due.is_empty() || is_late {
                for (ballot, _) in due {
                    funding.remove(ballot);
                }
                return Allotment {
                    funding,
                    has_more: is_late,
                };
            }
            // New requests come first, so that those which keep failing cannot hold them up.
            due.sort_by_cached_key(|(_, request)| simulations.tried(request));
            let (ballots, requests): (Vec<_>, Vec<_>) =
                due.into_iter().take(simulations::TOGETHER).unzip();
            simulations
                .run(self.assessor.chain.as_ref(), &rules, &requests)
                .await;
            done.extend(ballots);
        }
    }

    /// A contract without `balanceOf` is left out, because no wait would make it readable.
    async fn balances(
        &self,
        demands: &Demands,
        count: usize,
    ) -> BTreeMap<Token, Result<u128, String>> {
        let read = stream::iter(demands.tokens()).map(|token| async move {
            if let Some(why) = self.assessor.account_refusal() {
                return Some((token, Err(why)));
            }
            // A payment that leaves too little for its fee would block all later nonces.
            let cost = self.assessor.chain.cost(count).filter(|_| token.is_none());
            let kept = cost.map_or(0, |it| it.fee + it.reserve);
            let question = async {
                match self.assessor.chain.balance(token.clone()).await {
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
