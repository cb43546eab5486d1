//! Finds the deposits in blocks that the endpoints had pruned before this node read them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bitcoin::OutPoint;
use futures_util::FutureExt as _;
use quorate_bitcoin_rules::DUST;
use quorate_chain::history::Kept;
use quorate_tasks::{Handle, Task, spawn};

use crate::rpc::{Rpc, RpcError};
use crate::scan::{MOST_COINS, Scan};

/// The pause before a search is repeated doubles from the first of these to the second. It is the
/// second after a refusal.
const AGAIN: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(3_600)];

type Coins = Vec<(OutPoint, u64)>;

/// What to do if no endpoint shows the deposits before a block.
pub(crate) fn remedy(from: u64) -> String {
    format!(
        "Add an endpoint that has those blocks or that allows scantxoutset. Or list their unspent \
         deposits in chain.coins, and set chain.scan_from to {from}. Then restart the node"
    )
}

/// A search among all unspent coins. It takes minutes, so it runs beside the polls.
#[derive(Default)]
pub(crate) struct Gap {
    /// The first block of the scan for which the other fields hold.
    from: u64,
    is_closed: bool,
    pause: Duration,
    search: Option<Handle<Result<Kept<Coins>, RpcError>>>,
    /// Why the last search has failed, and when the next one is due.
    failure: Option<(String, Instant)>,
}

impl Gap {
    /// The result of the search, once it has ended. One that has panicked is repeated later.
    fn take_result(&mut self) -> Option<Result<Kept<Coins>, RpcError>> {
        let result = self.search.as_mut()?.now_or_never()?;
        self.search = None;
        if result.is_none() {
            self.failure = Some(("it was interrupted".into(), Instant::now() + AGAIN[1]));
        }
        result
    }

    /// Gives the scan the coins to look up once they are found. Until then, it says what is not known.
    pub(crate) fn close(&mut self, rpc: &Arc<Rpc>, scan: &mut Scan, first: u64) -> Option<String> {
        if self.from != scan.from {
            *self = Self {
                from: scan.from,
                ..Self::default()
            };
        }
        match self.take_result() {
            Some(Ok(Ok(coins))) => {
                let largest = coins.into_iter().take(MOST_COINS).filter(|it| it.1 >= DUST);
                scan.doubted.extend(largest.map(|it| it.0));
                self.is_closed = true;
            }
            Some(Ok(Err(why))) => self.failure = Some((why, Instant::now() + AGAIN[1])),
            Some(Err(why)) => {
                self.pause = (self.pause * 2).clamp(AGAIN[0], AGAIN[1]);
                self.failure = Some((why.to_string(), Instant::now() + self.pause));
            }
            None => {}
        }
        if self.is_closed || scan.from <= first {
            return None;
        }
        if self.search.is_none()
            && self
                .failure
                .as_ref()
                .is_none_or(|it| it.1 <= Instant::now())
        {
            let (rpc, scripts) = (rpc.clone(), scan.scripts.clone());
            let search = Task::job(async move { rpc.coins(&scripts).await });
            self.search = Some(spawn("search for coins", search).owned());
        }
        let next = match &self.failure {
            Some((why, _)) => format!(
                "The search for them has failed ({why}). {}",
                remedy(scan.from)
            ),
            None => "The endpoint is searching for them, which takes minutes".into(),
        };
        Some(format!(
            "the blocks before {} are pruned, so the account may have deposits that this node does \
             not count. {next}",
            scan.from
        ))
    }
}
