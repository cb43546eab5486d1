//! Reads many payment markers in one request.
//!
//! The courier has no function that shows a marker, so a state override replaces its code with a
//! program that returns words of its storage. An endpoint without overrides is asked for each word.

use std::collections::VecDeque;

use parking_lot::Mutex;
use quorate_ethereum_rules::Word;
use quorate_ethereum_rules::contracts::COURIER;
use serde_json::json;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::encoding::{Data, data};
use super::rpc::{Endpoints, RpcError};

/// The most markers in one request.
const TOGETHER: usize = 100;

/// It takes storage slots, and returns what each holds.
#[rustfmt::skip]
const READER: [u8; 25] = [
    0x5f,                                           // where to read and to write
    0x5b, 0x36, 0x81, 0x10, 0x15, 0x60, END, 0x57,  // NEXT: no slot is left
    0x80, 0x35, 0x54, 0x81, 0x52,                   // SLOAD
    0x60, 32, 0x01, 0x60, NEXT, 0x56,
    0x5b, 0x50, 0x36, 0x5f, 0xf3,                   // END
];
const NEXT: u8 = 1;
const END: u8 = 20;

/// These words of the courier's storage at the latest block, unless no endpoint reads them together.
async fn together(endpoints: &Endpoints, slots: &[Word]) -> Option<Vec<Word>> {
    // One word takes one request anyway.
    if slots.len() < 2 {
        return None;
    }
    let courier = COURIER.address.to_lower();
    let call = json!({"to": courier, "data": data(slots.as_flattened())});
    let params = json!([call, "latest", {courier: {"code": data(&READER)}}]);
    let Data(returned) = endpoints.ask("eth_call", params).await.ok()?;
    // An endpoint that ignores the override runs the courier itself, which returns nothing.
    (returned.len() == 32 * slots.len()).then(|| returned.as_chunks().0.to_vec())
}

/// Whether each of these slots of the courier holds a marker at the latest block.
pub(super) async fn are_set(endpoints: &Endpoints, slots: &[Word]) -> Result<Vec<bool>, RpcError> {
    let mut words = Vec::new();
    for slots in slots.chunks(TOGETHER) {
        if let Some(read) = together(endpoints, slots).await {
            words.extend(read);
            continue;
        }
        for slot in slots {
            let latest = json!("latest");
            words.push(endpoints.storage(&COURIER.address, slot, &latest).await?);
        }
    }
    Ok(words.into_iter().map(|word| word != [0; 32]).collect())
}

/// Lets the tasks that each need one marker share requests. Those that arrive during one request are
/// served by the next, so none waits for a timer.
#[derive(Default)]
pub(super) struct SharedReads {
    waiting: Mutex<VecDeque<(Word, oneshot::Sender<Word>)>>,
    turn: tokio::sync::Mutex<()>,
}

impl SharedReads {
    /// A word of the courier's storage at the latest block, or `None` if the caller must read it itself.
    pub(super) async fn latest(&self, endpoints: &Endpoints, slot: Word) -> Option<Word> {
        let (sender, mut answer) = oneshot::channel();
        self.waiting.lock().push_back((slot, sender));
        // The tasks that were started together with this one get to join the queue.
        tokio::task::yield_now().await;
        let _turn = self.turn.lock().await;
        loop {
            match answer.try_recv() {
                Ok(word) => return Some(word),
                Err(TryRecvError::Closed) => return None,
                Err(TryRecvError::Empty) => self.serve_first(endpoints).await,
            }
        }
    }

    async fn serve_first(&self, endpoints: &Endpoints) {
        let (slots, senders): (Vec<_>, Vec<_>) = {
            let mut waiting = self.waiting.lock();
            let count = waiting.len().min(TOGETHER);
            waiting.drain(..count).unzip()
        };
        let words = together(endpoints, &slots).await.unwrap_or_default();
        for (sender, word) in senders.into_iter().zip(words) {
            // A task that has ended needs no answer.
            let _ = sender.send(word);
        }
    }
}
