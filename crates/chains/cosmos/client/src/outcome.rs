//! Says what has used the sequence of a ballot.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_cosmos_rules::{is_cancellation, next_nonce, sequence_of, tag_of};
use quorate_engine::{LookHint, Sighting};
use quorate_protocol::attempt::{Task, Work};
use quorate_protocol::wire::{ChainOutcome, Reservation};

use crate::follower::{Cosmos, History};
use crate::results::{self, Found, Used};

/// How many results are remembered.
const REMEMBERED: usize = 4_096;

/// The pause before a search that has failed is repeated.
const SEARCH_AGAIN: Duration = Duration::from_secs(10);

impl History {
    fn get(&self, account: &str, sequence: u64) -> Option<Used> {
        self.used.get(&(account.to_owned(), sequence)).cloned()
    }

    fn add(&mut self, account: &str, found: Found) {
        if self.used.len() >= REMEMBERED {
            let mut heights = Vec::from_iter(self.used.values().map(|it| it.height));
            let middle = *heights.select_nth_unstable(REMEMBERED / 2).1;
            self.used.retain(|_, it| it.height > middle);
        }
        self.used.extend(
            found
                .into_iter()
                .map(|(sequence, it)| ((account.into(), sequence), it)),
        );
    }
}

impl Cosmos {
    /// Finds what has used a sequence of the current account.
    async fn search(
        self: &Arc<Self>,
        account: &str,
        nonce: u64,
        sequence: u64,
    ) -> Result<Used, String> {
        let known = || self.history.lock().get(account, sequence);
        if let Some(used) = known() {
            return Ok(used);
        }
        let turn = self.searching.clone().lock_owned().await;
        if let Some(used) = known() {
            return Ok(used);
        }
        if let Some((_, _, why)) = self
            .history
            .lock()
            .missing
            .as_ref()
            .filter(|it| it.0 == nonce && it.1.elapsed() < SEARCH_AGAIN)
        {
            return Err(why.clone());
        }
        let (own, account) = (self.clone(), account.to_owned());
        // Under a rate limit, a search can take longer than the engine waits.
        let search = tokio::spawn(async move {
            let (_turn, node, heights) = (turn, &own.node, (1, own.state.lock().view.height));
            let found = node
                .endpoints
                .first(|it| node.find(it, &account, sequence, heights))
                .await;
            let history = &mut *own.history.lock();
            match found {
                Ok(found) => history.add(&account, found),
                Err(why) => {
                    let what = "is used, but no endpoint shows by which transaction";
                    let why = format!("sequence {sequence} {what}: {}", why.advised());
                    history.missing = Some((nonce, Instant::now(), why.clone()));
                    return Err(why);
                }
            }
            Ok(())
        });
        search.await.map_err(|it| it.to_string())??;
        known().ok_or_else(|| format!("sequence {sequence} was not found"))
    }

    /// Reads the block in which t members have observed a result, once.
    async fn confirm(
        &self,
        account: &str,
        height: u64,
        is_it: impl Fn(u64, &Used) -> bool,
    ) -> Result<Option<Used>, String> {
        let _turn = self.searching.lock().await;
        let find = |history: &History| {
            let mut own = history
                .used
                .range((account.to_owned(), 0)..=(account.to_owned(), u64::MAX));
            own.rfind(|(key, it)| it.height == height && is_it(key.1, it))
                .map(|(_, it)| it.clone())
        };
        let is_known = {
            let history = self.history.lock();
            find(&history).is_some() || history.read.contains(&(height, account.into()))
        };
        if !is_known {
            let found = self
                .node
                .endpoints
                .shown(|it| results::in_block(it, account, height));
            let (found, history) = (found.await?.unwrap_or_default(), &mut *self.history.lock());
            history.add(account, found);
            if history.read.len() >= REMEMBERED {
                history.read.pop_first();
            }
            history.read.insert((height, account.into()));
        }
        Ok(find(&self.history.lock()))
    }

    pub(crate) async fn outcome(
        self: &Arc<Self>,
        work: &Work,
        reservation: Reservation,
        hint: LookHint,
    ) -> Result<Sighting, String> {
        let Reservation {
            account,
            nonce,
            payload,
        } = reservation;
        if work.next_nonce == u64::MAX || nonce >= work.next_nonce {
            return Err("the nonce is newer than the last plan".into());
        }
        let (height, next) = {
            let view = &self.state.lock().view;
            (view.height, view.sequence)
        };
        let is_given_up = work
            .items
            .get(&nonce)
            .is_some_and(|it| it.task == Task::Cancel);
        let (tags, sequence) = (
            [false, true].map(|it| tag_of(&payload, it)),
            sequence_of(work, nonce),
        );
        let known = sequence.and_then(|it| self.history.lock().get(&account, it));
        let used = match (sequence, hint.concluded) {
            // Otherwise a mistyped start would block every payment and change of rules for ever.
            (Some(_), None)
                if next_nonce(work, next).is_none()
                    && is_given_up
                    && !work.attempts.iter().any(|it| it.pays(nonce)) =>
            {
                return Ok(Sighting::Final {
                    outcome: ChainOutcome::NonceTaken,
                    tx_hash: Vec::new(),
                    block_number: 0,
                    block_hash: Vec::new(),
                });
            }
            (Some(sequence), _) if sequence >= next => {
                return Ok(Sighting::Unused {
                    final_block: height,
                });
            }
            _ if known.is_some() => known,
            (Some(sequence), None) => Some(self.search(&account, nonce, sequence).await?),
            (_, Some(height @ 1..)) => {
                self.confirm(&account, height, |at, it| {
                    Some(at) == sequence || tags.contains(&it.tag)
                })
                .await?
            }
            _ => None,
        };
        // No block is final before block 1, so this contradicts no result.
        let Some(used) = used else {
            return Ok(Sighting::Unused { final_block: 0 });
        };
        let outcome = match () {
            () if !tags.contains(&used.tag) => ChainOutcome::NonceTaken,
            () if is_cancellation(used.tag) => ChainOutcome::Cancelled,
            () if used.has_succeeded => ChainOutcome::Confirmed,
            () => ChainOutcome::Reverted,
        };
        if hint.concluded.is_none() {
            self.history
                .lock()
                .unrecorded
                .insert(used.hash, used.height);
            if outcome == ChainOutcome::NonceTaken {
                self.history.lock().foreign.insert(nonce, used.hash);
                let state = &mut *self.state.lock();
                state.view.foreign.get_or_insert(nonce);
                state.wrong_since.get_or_insert_with(Instant::now);
                // That transaction may have paid this ballot, so only operators may end it.
                if !is_given_up {
                    return Err("an unknown transaction has used the sequence".into());
                }
            }
        }
        // A block is final at once, so its height identifies it.
        Ok(Sighting::Final {
            outcome,
            tx_hash: used.hash.into(),
            block_number: used.height,
            block_hash: Vec::new(),
        })
    }
}
