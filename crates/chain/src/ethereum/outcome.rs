//! What became of a reservation whose nonce is used at the last final block. That is final,
//! so it is read once.
//!
//! | the mark shows | observed |
//! |-|-|
//! | this payment, and its block | CONFIRMED |
//! | another payment for the same thing, and its block | REVERTED, without a hash |
//! | nothing; the account has an `ExecutionFailure` with our hash | REVERTED |
//! | nothing; an `ExecutionSuccess` with that of the cancellation | CANCELLED |
//! | nothing, and neither event: an unexpected transaction took the nonce | NONCE_TAKEN |

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_engine::Sighting;
use quorate_protocol::evm::contracts::COURIER;
use quorate_protocol::evm::{Mark, Safe, Word, keccak};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use serde::Deserialize;
use serde_json::json;

use super::blocks::Header;
use super::encoding::{Bytes, Quantity, data, quantity};
use super::follower::Final;
use super::rpc::{Endpoints, RpcError};

/// What nobody has asked for so long is forgotten. The engine asks every 15 s.
const KEPT: Duration = Duration::from_secs(600);

/// How many outcomes and block hashes there are before any is forgotten.
const MANY: usize = 1024;

/// How far back events are searched where it is not known since when a nonce is used: two
/// days of Ethereum's blocks.
const SEARCHED: u64 = 14_400;

/// The most questions in one search: some endpoints look at a few blocks at once only.
const QUESTIONS: usize = 64;

/// What is known for good.
#[derive(Default)]
pub(super) struct Outcomes {
    known: Mutex<HashMap<Word, Known>>,
    blocks: Mutex<HashMap<u64, Word>>,
}

struct Known {
    sighting: Sighting,
    /// The final block at which it was read.
    at: u64,
    asked: Instant,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    topics: Vec<Bytes<32>>,
    block_number: Quantity,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Outcomes {
    /// Looks at a reservation whose nonce is used at `last`. It was not used yet at block
    /// `since`, if that is known.
    pub(super) async fn of(
        &self,
        endpoints: &Endpoints,
        safe: &Safe,
        last: &Final,
        since: Option<u64>,
        reservation: &Reservation,
    ) -> Result<Sighting, RpcError> {
        let hash = safe.hash(&safe.payment(reservation));
        if let Some(known) = locked(&self.known).get_mut(&hash) {
            known.asked = Instant::now();
            // An event may have been left out when this was read.
            let taken = matches!(
                known.sighting,
                Sighting::Final {
                    outcome: ChainOutcome::NonceTaken,
                    ..
                }
            );
            if !taken || known.at == last.number {
                return Ok(known.sighting.clone());
            }
        }
        let paid = match Mark::of(&reservation.payload) {
            Some(mark) => {
                let slot = mark.slot(&safe.account);
                mark.read(
                    &endpoints
                        .storage(&COURIER.address, &slot, &last.at())
                        .await?,
                )
            }
            None => None,
        };
        let found = match paid {
            Some((block, true)) => Some((ChainOutcome::Confirmed, hash.to_vec(), block)),
            Some((block, false)) => Some((ChainOutcome::Reverted, Vec::new(), block)),
            None => {
                let from = since.map_or(last.number.saturating_sub(SEARCHED), |since| since + 1);
                let cancelled = safe.hash(&safe.cancellation(reservation.nonce));
                let found = event(endpoints, safe, (from, last.number), hash, cancelled).await?;
                found.map(|(outcome, hash, block)| (outcome, hash.to_vec(), block))
            }
        };
        let sighting = match found {
            Some((outcome, hash, block)) => Sighting::Final {
                outcome,
                tx_hash: hash,
                block_number: block,
                block_hash: self.block_hash(endpoints, block).await?.to_vec(),
            },
            None => Sighting::Final {
                outcome: ChainOutcome::NonceTaken,
                tx_hash: Vec::new(),
                block_number: 0,
                block_hash: Vec::new(),
            },
        };
        let now = Instant::now();
        let known = Known {
            sighting: sighting.clone(),
            at: last.number,
            asked: now,
        };
        let mut all = locked(&self.known);
        if all.len() >= MANY && all.len() == all.capacity() {
            all.retain(|_, known| now.duration_since(known.asked) < KEPT);
        }
        all.insert(hash, known);
        Ok(sighting)
    }

    /// The hash of a final block. Many payments are in one.
    async fn block_hash(&self, endpoints: &Endpoints, number: u64) -> Result<Word, RpcError> {
        if let Some(hash) = locked(&self.blocks).get(&number) {
            return Ok(*hash);
        }
        let params = json!([quantity(number), false]);
        let block: Header = endpoints.ask("eth_getBlockByNumber", params).await?;
        let mut blocks = locked(&self.blocks);
        if blocks.len() >= MANY {
            blocks.clear();
        }
        blocks.insert(number, block.hash.0);
        Ok(block.hash.0)
    }
}

/// Searches for the event that says what became of a payment that left no mark, in these
/// blocks, the latest first.
async fn event(
    endpoints: &Endpoints,
    safe: &Safe,
    (from, mut to): (u64, u64),
    payment: Word,
    cancelled: Word,
) -> Result<Option<(ChainOutcome, Word, u64)>, RpcError> {
    let failure = keccak(&[b"ExecutionFailure(bytes32,uint256)"]);
    let success = keccak(&[b"ExecutionSuccess(bytes32,uint256)"]);
    let topics = json!([
        [data(&failure), data(&success)],
        [data(&payment), data(&cancelled)]
    ]);
    let mut step = (to + 1).saturating_sub(from);
    for _ in 0..QUESTIONS {
        let since = from.max((to + 1).saturating_sub(step));
        let filter = json!([{
            "address": safe.account.to_lower(),
            "fromBlock": quantity(since),
            "toBlock": quantity(to),
            "topics": topics,
        }]);
        // Some leave events out without saying so.
        let answers = endpoints
            .ask_each::<Vec<Event>>("eth_getLogs", filter)
            .await;
        let mut why = None;
        let mut answered = false;
        for (_, answer) in answers {
            match answer {
                Ok(events) => {
                    answered = true;
                    let found = events.iter().find_map(|event| match &*event.topics {
                        [what, of] if (what.0, of.0) == (failure, payment) => {
                            Some((ChainOutcome::Reverted, payment, event.block_number.0))
                        }
                        [what, of] if (what.0, of.0) == (success, cancelled) => {
                            Some((ChainOutcome::Cancelled, cancelled, event.block_number.0))
                        }
                        _ => None,
                    });
                    if found.is_some() {
                        return Ok(found);
                    }
                }
                Err(error) => why = Some(error),
            }
        }
        match why {
            _ if answered && since == from => return Ok(None),
            _ if answered => to = since - 1,
            Some(RpcError::Refused { .. }) if step > 1 => step = step.div_ceil(8),
            Some(why) => return Err(why),
            None => break,
        }
    }
    Err(RpcError::Unavailable(format!(
        "no endpoint gives the events of blocks {from} to {to} in {QUESTIONS} questions: name one that does"
    )))
}
