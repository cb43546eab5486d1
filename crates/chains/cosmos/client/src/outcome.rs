//! Says what has used the sequence of a ballot.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_cosmos_rules::{View, is_cancellation, next_nonce, sequence_of, tag_of};
use quorate_engine::{Conclusion, LookHint, Sighting};
use quorate_protocol::attempt::{Task, Work};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_tasks::spawn;

use crate::follower::{Cosmos, FailedSearch, History};
use crate::results::{self, BySequence, IncludedTx};

/// How many results are remembered.
const REMEMBERED: usize = 4_096;

/// The pause before a search that has failed is repeated.
const SEARCH_AGAIN: Duration = Duration::from_secs(10);

impl History {
    fn get(&self, account: &str, sequence: u64) -> Option<IncludedTx> {
        self.used.get(&(account.to_owned(), sequence)).cloned()
    }

    fn add(&mut self, account: &str, found: BySequence) {
        if self.used.len() >= REMEMBERED {
            let mut heights = Vec::from_iter(self.used.values().map(|used| used.height));
            let (_, &mut middle, _) = heights.select_nth_unstable(REMEMBERED / 2);
            self.used.retain(|_, used| used.height > middle);
        }
        self.used.extend(
            found
                .into_iter()
                .map(|(sequence, used)| ((account.into(), sequence), used)),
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
    ) -> Result<IncludedTx, String> {
        let known = || self.history.lock().get(account, sequence);
        if let Some(used) = known() {
            return Ok(used);
        }
        let turn = self.searching.clone().lock_owned().await;
        if let Some(used) = known() {
            return Ok(used);
        }
        if let Some(failed) = &self.history.lock().failed_search
            && failed.nonce == nonce
            && failed.at.elapsed() < SEARCH_AGAIN
        {
            return Err(failed.why.clone());
        }
        let own = self.clone();
        let account = account.to_owned();
        // Under a rate limit, a search can take longer than the engine waits.
        let search = async move {
            let _turn = turn;
            let node = &own.node;
            let height = own.state.lock().view.height;
            let found = node
                .endpoints
                .first(|server| node.find(server, &account, sequence, 1..=height))
                .await;
            let history = &mut *own.history.lock();
            match found {
                Ok(found) => history.add(&account, found),
                Err(why) => {
                    let what = "is used, but no endpoint shows by which transaction";
                    let why = format!("sequence {sequence} {what}: {}", why.advised());
                    history.failed_search = Some(FailedSearch {
                        nonce,
                        at: Instant::now(),
                        why: why.clone(),
                    });
                    return Err(why);
                }
            }
            Ok(())
        };
        let searched = spawn("transaction search", quorate_tasks::Task::job(search)).await;
        searched.ok_or_else(|| format!("the search for sequence {sequence} was interrupted"))??;
        known().ok_or_else(|| format!("sequence {sequence} was not found"))
    }

    /// Reads the block in which t members have observed a result, once.
    async fn confirm(
        &self,
        account: &str,
        height: u64,
        is_wanted: impl Fn(u64, &IncludedTx) -> bool,
    ) -> Result<Option<IncludedTx>, String> {
        let _turn = self.searching.lock().await;
        let find = |history: &History| {
            let mut own = history
                .used
                .range((account.to_owned(), 0)..=(account.to_owned(), u64::MAX));
            own.rfind(|((_, sequence), used)| used.height == height && is_wanted(*sequence, used))
                .map(|(_, used)| used.clone())
        };
        let is_known = {
            let history = self.history.lock();
            find(&history).is_some() || history.read.contains(&(height, account.into()))
        };
        if !is_known {
            let found = self
                .node
                .endpoints
                .shown(|server| results::in_block(server, account, height));
            let found = found.await?.unwrap_or_default();
            let history = &mut *self.history.lock();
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
        if work.next_nonce.is_none_or(|next| nonce >= next) {
            return Err("the nonce is newer than the last plan".into());
        }
        // Both are read under one lock, so that they belong to the same block.
        let View {
            height,
            sequence: next_sequence,
            ..
        } = self.state.lock().view;
        let is_given_up = work
            .items
            .get(&nonce)
            .is_some_and(|item| item.task == Task::Cancel);
        let tags = [false, true].map(|cancels| tag_of(&payload, cancels));
        let sequence = sequence_of(work, nonce);
        let known = sequence.and_then(|sequence| self.history.lock().get(&account, sequence));
        let used = match (sequence, hint.concluded) {
            // Otherwise a mistyped start would block every payment and change of rules for ever.
            // No attempt pays this nonce, so ending its ballot cannot lead to a second payment.
            (Some(_), None)
                if next_nonce(work, next_sequence).is_none()
                    && is_given_up
                    && !work.attempts.iter().any(|attempt| attempt.pays(nonce)) =>
            {
                return Ok(Sighting::Final {
                    outcome: ChainOutcome::NonceTaken,
                    tx_hash: Vec::new(),
                    block_number: 0,
                    block_hash: Vec::new(),
                });
            }
            // The chain has not reached this sequence.
            (Some(sequence), _) if sequence >= next_sequence => {
                return Ok(Sighting::Unused {
                    final_block: Some(height),
                });
            }
            _ if known.is_some() => known,
            (Some(sequence), None) => Some(self.search(&account, nonce, sequence).await?),
            // The ballot has ended, so only the block that t members have named is read. A nonce of
            // an earlier starting point has no sequence, and is recognised by its tag.
            (_, Some(Conclusion::InBlock(height))) => {
                self.confirm(&account, height, |at, used| {
                    Some(at) == sequence || tags.contains(&used.tag)
                })
                .await?
            }
            _ => None,
        };
        // Without a height, this contradicts no result that names a block.
        let Some(used) = used else {
            return Ok(Sighting::Unused { final_block: None });
        };
        let outcome = if !tags.contains(&used.tag) {
            ChainOutcome::NonceTaken
        } else if is_cancellation(used.tag) {
            // Even a cancellation that has failed has used up the sequence.
            ChainOutcome::Cancelled
        } else if used.has_succeeded {
            ChainOutcome::Confirmed
        } else {
            ChainOutcome::Reverted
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
