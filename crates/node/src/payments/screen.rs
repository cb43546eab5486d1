//! Applies the findings to what no person reviews: automatic approvals, and direct votes.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{Engine, Event, Handed, Screening};
use quorate_invoice::{Finding, Origin};
use quorate_protocol::TxId;
use quorate_protocol::statement::{self, VoteBody};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::assess::{Purpose, Row, assess};
use super::book::burnt;
use super::facts::Viewer;
use super::item::Item;
use super::{Assessor, MOST_ITEMS};
use crate::shared::mailbox::{Gone, Pulse};
use crate::shared::status::ApiError;

/// How often a request that has not passed is screened again, because the chain may have changed.
const AGAIN: Duration = Duration::from_secs(120);

fn doubted(engine: &Engine, with_held: bool) -> Vec<Item> {
    let all = engine
        .doubted()
        .filter(|(_, it)| with_held || **it == Screening::Unchecked);
    all.map(|((tx_id, it), _)| Item::of_request(tx_id, it))
        .collect()
}

impl Assessor {
    /// Screens what the engine is about to approve without a person, for as long as the node runs.
    pub(crate) async fn keep_screening(
        self: Arc<Self>,
        mut pulse: watch::Receiver<Pulse>,
    ) -> Result<(), Gone> {
        loop {
            let again = Instant::now() + AGAIN;
            while Instant::now() < again
                && timeout_at(again, pulse.wait_for(|it| it.awaits_screening))
                    .await
                    .is_ok()
            {
                self.screen(|engine| {
                    let all = engine.unscreened().take(MOST_ITEMS);
                    all.map(|(tx_id, it)| Item::of_request(tx_id, it)).collect()
                })
                .await?;
            }
            self.screen(|engine| doubted(engine, true)).await?;
        }
    }

    /// Repeats the screenings for which the chain did not answer.
    pub(crate) async fn screen_unchecked(self: &Arc<Self>) -> Result<(), Gone> {
        self.screen(|engine| doubted(engine, false)).await
    }

    async fn screen(self: &Arc<Self>, wanted: fn(&Engine) -> Vec<Item>) -> Result<(), Gone> {
        let items = self.mailbox.look(move |engine, _| wanted(engine)).await?;
        for items in items.chunks(MOST_ITEMS) {
            let viewer = Viewer::with(self, self.book.current_or_empty());
            let mut rows = Vec::from_iter(items.iter().map(|it| Row::new(&viewer, it.clone())));
            assess(&viewer, &mut rows, Purpose::Automatic, &[])
                .await
                .map_err(|_| Gone)?;
            let all = rows.into_iter().map(|row| {
                let found = match row.stop(Origin::Automatic) {
                    Some(it) => Screening::Held(format!("{} ({})", it.message, it.reason)),
                    None if row.payment.unchecked => Screening::Unchecked,
                    None => Screening::Passed,
                };
                (row.item.tx_id, row.payment.digest, found)
            });
            self.mailbox.event(Event::Screened(all.collect())).await?;
        }
        Ok(())
    }

    /// Refuses a direct vote. It reads neither the chain nor a file, so that `Submit` stays fast.
    pub(crate) async fn check_submit(&self, tx_id: &TxId, handed: &Handed) -> Result<(), ApiError> {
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
        // A ballot that others have opened still takes votes, so that nobody is marked silent.
        if let Some(why) = self.payments.blocked()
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
