//! Sends complete attempts in the order of their sequences, and tells the planner every answer.

use std::time::{Duration, Instant};

use quorate_chain::polled::SLICE;
use quorate_chain::rpc::{RpcError, Server};
use quorate_cosmos_rules::{next_nonce, sequence_of};
use quorate_protocol::attempt::{Task, Work};
use quorate_protocol::sends::Sent;

use crate::follower::{Cosmos, Outgoing, State};
use crate::rpc::{EARLY, broadcast};

/// A mempool can evict a transaction, so it is offered again after so many blocks.
const OFFER_BLOCKS: u64 = 5;

/// Nothing is sent on an older plan. No plans are made during an outage, and a payment may have been
/// given up meanwhile.
const PLAN_LASTS: Duration = Duration::from_secs(3);

/// Of several endpoints' answers, the one with the highest rank counts.
fn rank(answer: &Sent) -> u8 {
    match answer {
        Sent::Failed(_) => 0,
        Sent::TooCheap(_) => 1,
        Sent::RivalHeld(_) => 2,
        Sent::Held => 3,
    }
}

fn is_held(answer: &Sent) -> bool {
    matches!(answer, Sent::Held | Sent::RivalHeld(_))
}

impl State {
    /// The transactions to offer with their sequences, up to a gap or a payment that was given up.
    fn due(&self, work: &Work) -> Vec<(u64, Outgoing)> {
        let next = next_nonce(work, self.view.sequence);
        let next = next.filter(|_| self.planned.is_some_and(|at| at.elapsed() < PLAN_LASTS));
        let all = (next.unwrap_or(u64::MAX)..u64::MAX).map_while(|nonce| {
            let cancels = work.items.get(&nonce)?.task == Task::Cancel;
            let it = self
                .outbox
                .get(&nonce)
                .filter(|it| it.attempt.only_cancels() == cancels)?;
            Some((sequence_of(work, nonce)?, it.clone()))
        });
        all.filter(|(_, it)| {
            it.held
                .is_none_or(|at| at + OFFER_BLOCKS <= self.view.height)
        })
        .collect()
    }

    /// The outbox's entry, unless a plan has dropped it since it was due.
    fn entry(&mut self, due: &Outgoing) -> Option<&mut Outgoing> {
        let known = self.outbox.get_mut(&due.attempt.draft.nonces.start);
        known.filter(|it| it.attempt.built.id == due.attempt.built.id)
    }
}

impl Cosmos {
    /// Offers the outbox to every endpoint, because each mempool has a price of its own. Returns whether
    /// more is due.
    pub(crate) async fn send(&self, work: &Work) -> bool {
        let due = self.state.lock().due(work);
        let answers = self.node.endpoints.each(|it| self.offer(it, &due)).await;
        let failed = |why: RpcError| vec![Sent::Failed(why.to_string())];
        let answers = Vec::from_iter(answers.into_iter().map(|it| it.unwrap_or_else(failed)));
        // An endpoint that has only run out of time may still take what another one has refused.
        let unfinished = answers
            .iter()
            .filter(|it| it.iter().all(is_held))
            .map(Vec::len)
            .max();
        let state = &mut *self.state.lock();
        let (height, first) = (state.view.height, state.view.sequence);
        for (at, (sequence, it)) in due.iter().enumerate() {
            let best = answers
                .iter()
                .rev()
                .filter_map(|all| all.get(at))
                .max_by_key(|it| rank(it));
            let Some(best) = best.filter(|it| is_held(it) || unfinished != Some(at)) else {
                return true;
            };
            if matches!(best, Sent::Failed(why) if why == EARLY) {
                // An earlier transaction may have been evicted, so all are offered again.
                state.outbox.values_mut().for_each(|it| it.held = None);
                if *sequence > first + at as u64 {
                    return true;
                }
            }
            state
                .planner
                .sent(it.attempt.built.id, best.clone(), height);
            if let Some(entry) = state.entry(it) {
                entry.held = is_held(best).then_some(height);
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
        due: &[(u64, Outgoing)],
    ) -> Result<Vec<Sent>, RpcError> {
        let (began, mut answers) = (Instant::now(), Vec::new());
        for (sequence, it) in due {
            let goes_on = answers
                .last()
                .is_none_or(|last| is_held(last) && began.elapsed() < SLICE);
            if !goes_on || self.state.lock().entry(it).is_none() {
                break;
            }
            match broadcast(server, &it.raw, *sequence).await {
                Ok(answer) => answers.push(answer),
                Err(why @ RpcError::Refused { .. }) => answers.push(Sent::Failed(why.to_string())),
                Err(why) if answers.is_empty() => return Err(why),
                // This may be a rate limit. The next round begins here, and reports a lasting failure.
                Err(_) => break,
            }
        }
        Ok(answers)
    }
}
