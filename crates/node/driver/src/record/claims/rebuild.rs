//! Enters what an account's journal and replicated log show into the claims.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::Holder;
use quorate_node_common::shared::mailbox::EngineStatus;
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::{NodeId, TxId, Value};
use rusqlite::{Connection, params};
use tokio::sync::watch;

use super::{Claims, Failure, PATIENCE, Sql};
use crate::record::feed::Feed;
use crate::record::journal::{SharedJournal, column};

/// How many entries go into one transaction, during which the other nodes wait.
const PAGE: usize = 256;

/// The pause after a failure.
const AGAIN: Duration = Duration::from_secs(1);

/// What a node reads its claims from.
pub(crate) struct Sources {
    pub(crate) own: NodeId,
    pub(crate) journal: SharedJournal,
    pub(crate) feed: Arc<Feed>,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
}

impl Claims {
    /// Follows the log for as long as the node runs.
    pub(crate) async fn follow(self: Arc<Self>, mut from: Sources) {
        while from
            .engine_status
            .wait_for(|it| it.in_service)
            .await
            .is_ok()
        {
            let Err(error) = self.read_on(&from).await else {
                return;
            };
            self.report(Some(self.unusable(error)));
            tokio::time::sleep(AGAIN).await;
        }
    }

    fn report(&self, failure: Option<String>) {
        *self.failure.lock() = failure;
    }

    async fn change(
        self: &Arc<Self>,
        change: impl Fn(&Self, &Connection) -> Sql<()> + Send + 'static,
    ) -> Result<(), Failure> {
        let this = self.clone();
        Ok(
            tokio::task::spawn_blocking(move || this.write(PATIENCE, |db| change(&this, db)))
                .await??,
        )
    }

    async fn read_on(self: &Arc<Self>, from: &Sources) -> Result<(), Failure> {
        let sql = "SELECT revision FROM account WHERE number = ?1";
        let known: Option<i64> = self.file.run(PATIENCE, |db| {
            db.query_row(sql, [self.own], |row| row.get(0))
        })?;
        if known.is_none() {
            self.read_votes(&from.journal).await?;
        }
        self.read_own_declines(&from.journal).await?;
        let (mut heads, present) = (from.feed.heads(), from.engine_status.borrow().revision);
        // A cursor is ahead of the log if the log was restored from a backup.
        let mut cursor = known.map_or(0, i64::cast_unsigned).min(present);
        loop {
            let (entries, own) = (from.feed.read(cursor, PAGE).await?, from.own.clone());
            cursor = entries.last().map_or(cursor, |it| it.revision);
            let reached = (known.is_some() || cursor >= present).then_some(column(cursor));
            self.change(move |this, db| {
                entries.iter().try_for_each(|it| this.enter(db, &own, it))?;
                db.execute(
                    "UPDATE account SET revision = ?1 WHERE number = ?2",
                    params![reached, this.own],
                )
                .map(drop)
            })
            .await?;
            self.report(None);
            let has_ended = tokio::select! {
                grown = heads.wait_for(|head| *head > cursor) => grown.is_err(),
                () = self.wanted.notified() => false,
            };
            if has_ended {
                return Ok(());
            }
        }
    }

    /// A crash can come between a decline and its copy, so each start copies all of them again.
    async fn read_own_declines(self: &Arc<Self>, journal: &SharedJournal) -> Result<(), Failure> {
        let mut after = String::new();
        loop {
            let read = journal.run(move |journal| journal.id_declines_after(&after, PAGE));
            let page = read.await?;
            let Some((last, _)) = page.last_key_value() else {
                return Ok(());
            };
            after = last.to_string();
            self.change(move |this, db| {
                let mut all = page.iter();
                all.try_for_each(|(tx_id, declines)| this.set_declines(db, tx_id, declines))
            })
            .await?;
        }
    }

    /// A signed vote need not be in this node's branch of the log.
    async fn read_votes(self: &Arc<Self>, journal: &SharedJournal) -> Result<(), Failure> {
        let mut after = String::new();
        loop {
            let votes = journal.run(move |it| it.votes_after(&after, PAGE)).await?;
            let Some((last, _)) = votes.last() else {
                return Ok(());
            };
            after = last.to_string();
            self.change(move |this, db| {
                let mut votes = votes.iter().filter(|it| it.1.value().is_some());
                votes.try_for_each(|(tx_id, choice)| {
                    this.add(db, Holder::Ballot(tx_id), choice.value())
                })
            })
            .await?;
        }
    }

    pub(super) fn enter(&self, db: &Connection, own: &NodeId, entry: &BoardEntry) -> Sql<()> {
        for event in &entry.events {
            let Ok(tx_id) = TxId::new(&event.tx_id) else {
                continue;
            };
            let choice = match &event.event {
                Some(Event::VoteRecorded(it)) if it.node_id == own.as_str() && !it.late => {
                    &it.choice
                }
                Some(Event::Reserved(it)) => &it.value,
                Some(Event::AbortProven(_)) => {
                    self.remove(db, Holder::Ballot(&tx_id))?;
                    continue;
                }
                _ => continue,
            };
            if let Some(Ok(value)) = choice.as_ref().map(Value::try_from) {
                self.add(db, Holder::Ballot(&tx_id), Some(&value))?;
            }
        }
        Ok(())
    }
}
