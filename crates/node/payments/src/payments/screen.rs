//! Applies the findings to what no person reviews: automatic approvals, and direct votes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{
    Engine, Event, Funding, Handed, ScreenedRequest, Screening, SimulationRequest,
};
use quorate_invoice::{Finding, Origin};
use quorate_node_common::shared::mailbox::{EngineStatus, Gone};
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::message::Message;
use quorate_protocol::payment::Token;
use quorate_protocol::statement::{self, VoteBody};
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{TxId, compose};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::assess::{Purpose, Row, assess};
use super::book::burnt;
use super::facts::{Viewer, answer_of};
use super::item::Item;
use super::simulations::{Simulations, TOGETHER};
use super::{Assessor, answer_within};

/// How often a request that has not passed is screened again, because the chain may have changed.
const AGAIN: Duration = Duration::from_secs(120);

/// How often the node looks for failing simulations that are due again, while there are requests.
const FAILING_AGAIN: Duration = Duration::from_secs(2);

/// How long an endpoint may take to read a balance.
const READING: Duration = Duration::from_secs(10);

fn simulation_of(item: &Item) -> SimulationRequest {
    SimulationRequest {
        tx_id: item.tx_id.clone(),
        value: item.value.clone(),
        calls: item.attachment.clone(),
    }
}

/// The requests whose approval waits for a simulation, each with the reason.
fn failing(engine: &Engine) -> Vec<(Item, String)> {
    let all = engine.doubted();
    all.filter_map(|doubted| match doubted.screening {
        Screening::Failing(why) => Some((
            Item::of_request(doubted.tx_id, doubted.request),
            why.clone(),
        )),
        _ => None,
    })
    .collect()
}

/// The requests with any other doubt.
fn doubted(engine: &Engine) -> Vec<Item> {
    let all = engine
        .doubted()
        .filter(|doubted| !matches!(doubted.screening, Screening::Failing(_)));
    all.map(|doubted| Item::of_request(doubted.tx_id, doubted.request))
        .collect()
}

/// The released requests for which the chain has not answered yet.
fn unchecked(engine: &Engine) -> Vec<Item> {
    let failed = engine
        .doubted()
        .filter(|doubted| *doubted.screening == Screening::Unchecked);
    let all = failed
        .map(|doubted| (doubted.tx_id, doubted.request))
        .chain(engine.unscreened());
    all.filter(|(tx_id, _)| engine.owed_vote(tx_id).is_some())
        .map(|(tx_id, it)| Item::of_request(tx_id, it))
        .collect()
}

/// Whether a request repeats one from before a loss that a release before 0.3.0 has found. That release
/// stored only a time, and did not record ended requests, so the engine cannot tell.
fn predates_old_loss(viewer: &Viewer<'_>, row: &Row, lost_ms: u64) -> bool {
    let all = viewer.closed(&row.item.tx_id);
    let mut same = all.iter().filter(|it| it.digest == row.payment.digest);
    let last = same.find_map(|it| match answer_of(it, &viewer.node.own) {
        RequestAct::Approve => Some(false),
        _ if it.opened_ms < lost_ms => Some(true),
        _ => None,
    });
    // Only the last hundred requests are read, and a trustee can make that many.
    last.unwrap_or(all.len() >= 100)
}

impl Assessor {
    /// Screens what the engine is about to approve without a person, for as long as the node runs.
    pub(crate) async fn keep_screening(
        self: Arc<Self>,
        mut engine_status: watch::Receiver<EngineStatus>,
    ) -> Result<(), Gone> {
        let mut simulations = Simulations::default();
        let mut all_again = Instant::now() + AGAIN;
        loop {
            engine_status
                .wait_for(|engine_status| {
                    engine_status.has_requests || engine_status.awaits_screening
                })
                .await
                .map_err(|_| Gone)?;
            let again = Instant::now() + FAILING_AGAIN;
            while Instant::now() < again
                && timeout_at(
                    again,
                    engine_status.wait_for(|engine_status| engine_status.awaits_screening),
                )
                .await
                .is_ok()
            {
                let new = self.mailbox.look(|engine, _| {
                    let all = engine.unscreened().take(TOGETHER);
                    Vec::from_iter(all.map(|(tx_id, request)| Item::of_request(tx_id, request)))
                });
                self.screen(&new.await?, &mut simulations).await?;
            }
            let mut due = Vec::new();
            for (item, why) in self.mailbox.look(|engine, _| failing(engine)).await? {
                simulations.inherit(&simulation_of(&item), &why);
                due.push(item);
            }
            simulations.keep(Vec::from_iter(due.iter().map(simulation_of)).iter());
            due.retain(|item| simulations.is_due(&simulation_of(item)));
            due.sort_by_cached_key(|item| simulations.tried(&simulation_of(item)));
            due.truncate(TOGETHER);
            if all_again <= Instant::now() {
                all_again = Instant::now() + AGAIN;
                due.extend(self.mailbox.look(|engine, _| doubted(engine)).await?);
            }
            self.screen(&due, &mut simulations).await?;
        }
    }

    /// Repeats some of the screenings that votes wait for, so that a rate limit does not hold up all
    /// votes. Returns the payments that must wait longer. If the endpoints fail, those are only the
    /// payments of tokens, because a token can report success without paying.
    pub(crate) async fn screen_unchecked(self: &Arc<Self>) -> Result<BTreeSet<TxId>, Gone> {
        let before = self.mailbox.look(|it, _| unchecked(it)).await?;
        self.screen(
            &before[..before.len().min(TOGETHER)],
            &mut Simulations::default(),
        )
        .await?;
        let left = self.mailbox.look(|it, _| unchecked(it)).await?;
        // A count would not show the progress, because more requests can be released meanwhile.
        let waiting = BTreeSet::from_iter(left.iter().map(|it| it.tx_id.clone()));
        let has_progressed = before.iter().any(|it| !waiting.contains(&it.tx_id));
        let rules = self.rules.get();
        let has_token = |it: &Item| {
            rules
                .movements(&it.action(&rules))
                .iter()
                .any(|it| it.transfer.token.is_some())
        };
        Ok(left
            .into_iter()
            .filter(|it| has_progressed || has_token(it))
            .map(|it| it.tx_id)
            .collect())
    }

    /// Whether the account lacks what a request pays. Its simulation then says nothing, and the
    /// request must be approved, so that operators are told that it waits for money.
    async fn lacks_money(&self, item: &Item, balances: &mut BTreeMap<Token, Option<u128>>) -> bool {
        let rules = self.rules.get();
        let mut needs = BTreeMap::<Token, u128>::new();
        for transfer in item.action(&rules).transfers().into_iter().flatten() {
            let sum = needs.entry(transfer.token).or_default();
            *sum = sum.saturating_add(transfer.units);
        }
        for (token, units) in needs {
            if !balances.contains_key(&token) {
                let read = answer_within(READING, self.chain.balance(token.clone())).await;
                balances.insert(token.clone(), read.ok());
            }
            if balances[&token].is_some_and(|balance| balance < units) {
                return true;
            }
        }
        false
    }

    async fn screen(
        self: &Arc<Self>,
        items: &[Item],
        simulations: &mut Simulations,
    ) -> Result<(), Gone> {
        for items in items.chunks(TOGETHER) {
            let lost_ms = self.mailbox.look(|engine, _| engine.old_loss_ms()).await?;
            let mut viewer = Viewer::lenient(self).0;
            if lost_ms.is_some() && viewer.catch_up().await.is_err() {
                continue;
            }
            let mut rows = Vec::from_iter(items.iter().map(|it| Row::new(&viewer, it.clone())));
            assess(&viewer, &mut rows, Purpose::Automatic, &[])
                .await
                .map_err(|_| Gone)?;
            let stopped = super::stopped::holds(&mut viewer, &rows).await;
            let all = rows.into_iter().map(|row| {
                let found = match row.stop(Origin::Automatic) {
                    Some(stop) => Screening::Held(compose!(
                        Message::new(&stop.message, &stop.mentions),
                        format!(" ({})", stop.reason)
                    )),
                    None if lost_ms.is_some_and(|lost_ms| predates_old_loss(&viewer, &row, lost_ms)) => {
                        Screening::Held(
                            "this trustee may have declined or withdrawn from the same payment before its node was restored or replaced"
                                .into(),
                        )
                    }
                    None if stopped.contains_key(&row.payment.digest) => {
                        Screening::Held(stopped[&row.payment.digest].as_str().into())
                    }
                    None if row.payment.unchecked => Screening::Unchecked,
                    None => Screening::Passed,
                };
                ScreenedRequest {
                    tx_id: row.item.tx_id,
                    digest: row.payment.digest,
                    screening: found,
                }
            });
            let mut all = Vec::from_iter(all);
            let screened = all
                .iter_mut()
                .map(|request| &mut request.screening)
                .zip(items);
            let passed = Vec::from_iter(screened.filter(|(found, item)| {
                **found == Screening::Passed
                    && viewer.rules.settlement().words(&item.value).is_some()
                    && !item.tx_id.is_rules()
            }));
            let requests = Vec::from_iter(passed.iter().map(|(_, item)| simulation_of(item)));
            simulations
                .run(
                    self.chain.as_ref(),
                    &viewer.rules,
                    &Vec::from_iter(&requests),
                )
                .await;
            let mut balances = BTreeMap::new();
            for ((found, item), request) in passed.into_iter().zip(&requests) {
                match simulations.found(request) {
                    Some(Funding::Fails(why)) if !self.lacks_money(item, &mut balances).await => {
                        *found = Screening::Failing(why.clone())
                    }
                    Some(Funding::Unknown(_)) => *found = Screening::Unchecked,
                    _ => {}
                }
            }
            self.mailbox.event(Event::Screened(all)).await?;
        }
        Ok(())
    }

    /// Refuses a direct vote. It reads neither the chain nor a file, so that `Submit` stays fast.
    pub async fn check_submit(&self, tx_id: &TxId, handed: &Handed) -> Result<(), ApiError> {
        let rules = self.rules.get();
        if tx_id.is_rules() || rules.settlement().payments().is_none() {
            return Ok(());
        }
        let action = match handed {
            Handed::Choice(choice) => choice.value().map(|it| rules.action(tx_id, it)),
            Handed::Statement(it) => statement::parse::<VoteBody>(&it.statement)
                .ok()
                .and_then(|(_, it)| Some(rules.action(tx_id, it.choice.value()?))),
        };
        let mut movements = action.iter().flat_map(|it| rules.movements(it));
        let mut found = Vec::from_iter(movements.find_map(|it| burnt(&rules, &it.transfer)));
        for it in &mut found {
            it.message +=
                ". If others have voted for it, abstain so that you do not count as silent";
        }
        // A ballot that others have opened still takes votes, so that nobody is marked silent.
        if let Some(why) = self.account_refusal()
            && let id = tx_id.clone()
            && self
                .look(move |it| it.state().view_of_any_age(&id).is_none())
                .await?
        {
            found.push(Finding::AccountBlocked.warning(why));
        }
        let refusal = found.into_iter().find_map(|it| {
            let finding = Finding::of(&it.reason).filter(|it| it.stops(Origin::Submit, false))?;
            Some(ApiError::NotPossible {
                reason: finding.reason(),
                why: it.message,
            })
        });
        refusal.map_or(Ok(()), Err)
    }
}
