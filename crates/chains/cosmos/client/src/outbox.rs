//! Sends complete attempts in the order of their sequences, and tells the planner every answer.

use std::time::{Duration, Instant};

use quorate_chain::polled::SLICE;
use quorate_chain::rpc::{RpcError, Server};
use quorate_cosmos_rules::{next_nonce, sequence_of};
use quorate_protocol::attempt::{Task, Work};
use quorate_protocol::sends::Sent;

use crate::follower::{Cosmos, Outgoing, State};
use crate::rpc::{MempoolAnswer, broadcast};

/// A mempool can evict a transaction, so it is offered again after so many blocks.
const OFFER_BLOCKS: u64 = 5;

/// Nothing is sent on an older plan. No plans are made during an outage, and a payment may have been
/// given up meanwhile.
const PLAN_LASTS: Duration = Duration::from_secs(3);

fn is_held(answer: &MempoolAnswer) -> bool {
    answer.sent.is_in_mempool()
}

fn failure(why: &RpcError) -> MempoolAnswer {
    Sent::Failed(why.to_string()).into()
}

/// A transaction that is to be offered in this round.
struct DueTransaction {
    sequence: u64,
    outgoing: Outgoing,
}

impl State {
    /// The transactions to offer, up to a gap or a payment that was given up.
    fn due(&self, work: &Work) -> Vec<DueTransaction> {
        if self.planned.is_none_or(|at| at.elapsed() >= PLAN_LASTS) {
            return Vec::new();
        }
        let Some(next) = next_nonce(work, self.view.sequence) else {
            return Vec::new();
        };
        let unbroken = (next..u64::MAX).map_while(|nonce| {
            let cancels = work.items.get(&nonce)?.task == Task::Cancel;
            let outgoing = self.outbox.get(&nonce)?;
            // The payment may have been given up since the last plan.
            if outgoing.attempt.only_cancels() != cancels {
                return None;
            }
            Some(DueTransaction {
                sequence: sequence_of(work, nonce)?,
                outgoing: outgoing.clone(),
            })
        });
        let is_old = |height| height + OFFER_BLOCKS <= self.view.height;
        unbroken
            .filter(|due| due.outgoing.held_height.is_none_or(is_old))
            .collect()
    }

    /// Replaces an answer from an endpoint's cache with that endpoint's earlier refusal. With
    /// `keep-invalid-txs-in-cache`, CometBFT refuses a transaction only once.
    fn resolve_cache(
        &mut self,
        due: &Outgoing,
        endpoint: usize,
        mut answer: MempoolAnswer,
    ) -> MempoolAnswer {
        let Some(Outgoing { too_cheap, .. }) = self.entry(due) else {
            return answer;
        };
        match &answer.sent {
            _ if answer.is_cached => {
                answer.sent = too_cheap.get(&endpoint).cloned().unwrap_or(Sent::Held)
            }
            Sent::TooCheap(_) => _ = too_cheap.insert(endpoint, answer.sent.clone()),
            Sent::Held => _ = too_cheap.remove(&endpoint),
            Sent::RivalHeld(_) | Sent::Failed(_) => {}
        }
        answer
    }

    /// The outbox's entry, unless a plan has dropped it since it was due.
    fn entry(&mut self, due: &Outgoing) -> Option<&mut Outgoing> {
        let known = self.outbox.get_mut(&due.attempt.draft.nonces.start);
        known.filter(|entry| entry.attempt.built.id == due.attempt.built.id)
    }
}

impl Cosmos {
    /// Offers the outbox to every endpoint, because each mempool has a price of its own. Returns whether
    /// more is due.
    pub(crate) async fn send(&self, work: &Work) -> bool {
        let due = self.state.lock().due(work);
        let answers = self
            .node
            .endpoints
            .each(|server| self.offer(server, &due))
            .await;
        let failed = |why: RpcError| vec![failure(&why)];
        let answers = Vec::from_iter(
            answers
                .into_iter()
                .map(|result| result.unwrap_or_else(failed)),
        );
        // An endpoint that has only run out of time may still take what another one has refused.
        let unfinished = answers
            .iter()
            .filter(|answers| answers.iter().all(is_held))
            .map(Vec::len)
            .max();
        let state = &mut *self.state.lock();
        let height = state.view.height;
        let first = state.view.sequence;
        for (at, DueTransaction { sequence, outgoing }) in due.iter().enumerate() {
            let given = Vec::from_iter(answers.iter().filter_map(|all| all.get(at)));
            let best = Sent::prevailing(&Vec::from_iter(given.iter().map(|answer| &answer.sent)))
                .map(|index| given[index]);
            let Some(best) = best.filter(|answer| is_held(answer) || unfinished != Some(at)) else {
                return true;
            };
            if best.follows_gap {
                // An earlier transaction may have been evicted, so all are offered again.
                for entry in state.outbox.values_mut() {
                    entry.held_height = None;
                }
                // If this round has skipped an earlier one, the refusal is not worth a report yet.
                if *sequence > first + at as u64 {
                    return true;
                }
            }
            state
                .planner
                .sent(outgoing.attempt.built.id, best.sent.clone(), height);
            if let Some(entry) = state.entry(outgoing) {
                entry.held_height = is_held(best).then_some(height);
            }
            if !is_held(best) {
                break;
            }
        }
        false
    }

    /// Offers transactions in order until one is not held, or until the time is up.
    async fn offer(
        &self,
        server: Server<'_>,
        due: &[DueTransaction],
    ) -> Result<Vec<MempoolAnswer>, RpcError> {
        let began = Instant::now();
        let mut answers = Vec::new();
        for DueTransaction { sequence, outgoing } in due {
            let goes_on = answers
                .last()
                .is_none_or(|last| is_held(last) && began.elapsed() < SLICE);
            if !goes_on || self.state.lock().entry(outgoing).is_none() {
                break;
            }
            match broadcast(server, &outgoing.raw, *sequence).await {
                Ok(answer) => answers.push(self.state.lock().resolve_cache(
                    outgoing,
                    server.index(),
                    answer,
                )),
                Err(why @ RpcError::Refused { .. }) => answers.push(failure(&why)),
                Err(why) if answers.is_empty() => return Err(why),
                // This may be a rate limit. The next round begins here, and reports a lasting failure.
                Err(_) => break,
            }
        }
        Ok(answers)
    }
}
