//! Follows the chain: one task, which asks for the latest block and, when that is another
//! one, for the last final block, the account's nonce at both, and whether the account is
//! as it must be.
//!
//! | the endpoints show | then |
//! |-|-|
//! | a final block above the believed one, which is still there | it is believed, once it is on disk |
//! | an older one than was shown before | that endpoint is passed over |
//! | another hash at the lowest of their final heights | nothing is observed until they agree |
//! | another hash at the believed height | nothing is observed until people have looked |
//! | no final block at all | that endpoint is passed over: without one, nothing is ever sure |

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use quorate_crypto::file::{self, PUBLIC};
use quorate_protocol::evm::Word;
use quorate_protocol::{Rules, evm::Safe};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::Head;
use super::account::{self, nonce_slot, number_in};
use super::blocks::{self, Header, LeftOut, away, trouble};
use super::encoding::{Bytes, Quantity, data};
use super::rpc::{Endpoints, RpcError};
use crate::Ownership;
use crate::api::{Trouble, TroubleKind};

/// The pause between two looks, beside half the time between two blocks.
const PAUSE: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(6));

/// Finality is late after twice as many blocks as it takes, and never before so many.
const LATE: u64 = 16;

/// How many moves of the final nonce are remembered.
const MOVES: usize = 64;

/// The file in a node's data directory that keeps the last final block it believed.
const FILE: &str = "final-block.json";

/// A final block that is believed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Final {
    pub(super) number: u64,
    #[serde(with = "hex::serde")]
    pub(super) hash: Word,
    /// In seconds since the Unix epoch.
    pub(super) timestamp: u64,
    /// The account's next nonce.
    pub(super) nonce: u64,
}

impl Final {
    /// For questions about the chain as it was then.
    pub(super) fn at(&self) -> Value {
        json!({"blockHash": data(&self.hash)})
    }
}

/// What this node knows of the chain.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    /// At least one look is done.
    pub(super) looked: bool,
    pub(super) latest: Option<Header>,
    /// The account's next nonce at the latest block.
    pub(super) nonce: u64,
    pub(super) last: Option<Final>,
    /// Final blocks, and the account's next nonce there, where it had moved; oldest first.
    pub(super) moves: Vec<(u64, u64)>,
    /// Why nothing is observed now.
    pub(super) unsure: Option<Trouble>,
    /// What is wrong with the account, once that is known.
    pub(super) account: Option<Result<(), String>>,
    pub(super) block_seconds: f64,
    pub(super) finality_seconds: f64,
    /// What is in the account at the latest block, in wei.
    pub(super) balance: Option<u128>,
    /// What else is wrong.
    pub(super) troubles: Vec<Trouble>,
}

pub(super) struct Follower {
    endpoints: Arc<Endpoints>,
    owners: watch::Receiver<Ownership>,
    safe: Safe,
    /// Where the last final block is kept.
    file: Option<PathBuf>,
    view: watch::Sender<View>,
    /// The highest final block that was shown before this look.
    highest: u64,
    /// How many blocks it takes until one is final.
    depth: u64,
    /// How far the last final block was back at most, in seconds and blocks, since it is
    /// that.
    age: (f64, u64),
    /// At which final block the account was looked at.
    checked: Option<u64>,
    heads: watch::Sender<Option<Head>>,
}

/// Forgets which final block a node in this directory believed, after people have looked at
/// why it was undone. The node must not run.
///
/// # Errors
/// When the file cannot be removed.
pub fn forget_final_block(data_dir: &Path) -> io::Result<()> {
    match fs::remove_file(data_dir.join(FILE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn read(file: &Path) -> Result<Option<Final>, String> {
    let damaged = |error| {
        let file = file.display();
        format!("{file} is damaged ({error}): stop the node and run `quorate reconcile`")
    };
    match fs::read(file) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(damaged).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{}: {error}", file.display())),
    }
}

impl Follower {
    /// Goes on where this node stopped.
    pub(super) fn new(
        endpoints: Arc<Endpoints>,
        owners: watch::Receiver<Ownership>,
        safe: Safe,
        data_dir: Option<&Path>,
    ) -> Result<Self, String> {
        let file = data_dir.map(|dir| dir.join(FILE));
        let last = file.as_deref().map(read).transpose()?.flatten();
        let view = View {
            last,
            moves: last.iter().map(|last| (last.number, last.nonce)).collect(),
            ..View::default()
        };
        Ok(Self {
            endpoints,
            owners,
            safe,
            file,
            view: watch::Sender::new(view),
            highest: last.map_or(0, |last| last.number),
            depth: 0,
            age: (0.0, 0),
            checked: None,
            heads: watch::Sender::new(None),
        })
    }

    pub(super) fn view(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    pub(super) fn heads(&self) -> watch::Receiver<Option<Head>> {
        self.heads.subscribe()
    }

    /// Looks for as long as it is let.
    pub(super) async fn run(mut self) {
        loop {
            let before = self.view.borrow().clone();
            let mut view = before.clone();
            self.look(&mut view).await;
            view.looked = true;
            before.tell_change(&view);
            let is_away = |unsure: &Trouble| unsure.kind == TroubleKind::Away;
            if !view.unsure.as_ref().is_some_and(is_away) {
                let head = view.head();
                self.heads
                    .send_if_modified(|known| std::mem::replace(known, head) != head);
            }
            let pause = Duration::try_from_secs_f64(view.block_seconds / 2.0);
            self.view.send_replace(view);
            tokio::time::sleep(pause.unwrap_or(PAUSE.1).clamp(PAUSE.0, PAUSE.1)).await;
        }
    }

    async fn look(&mut self, view: &mut View) {
        if self.owners.borrow_and_update().has_changed() {
            self.checked = None;
        }
        let mut left_out = BTreeMap::new();
        let unsure = match blocks::latest(&self.endpoints, &mut left_out).await {
            Ok((_, latest)) if view.unsure.is_none() && self.is_known(view, &latest) => return,
            Ok((of, latest)) => self.take(view, of, latest, &mut left_out).await.err(),
            Err(why) => Some(why),
        };
        if !view.is_broken() {
            view.unsure = unsure;
        }
        let left_out = left_out.into_iter().map(|(host, why)| {
            let detail = format!("{host} is left out: {why}");
            trouble(TroubleKind::EndpointLeftOut, detail)
        });
        view.troubles = left_out.chain(self.measure(view)).collect();
    }

    /// Whether all was read that there is.
    fn is_known(&self, view: &View, latest: &Header) -> bool {
        view.latest.is_some_and(|known| known.hash == latest.hash)
            && self.checked == view.last.map(|last| last.number)
    }

    /// Reads what belongs to a new block.
    async fn take(
        &mut self,
        view: &mut View,
        of: usize,
        latest: Header,
        left_out: &mut LeftOut,
    ) -> Result<(), Trouble> {
        // By the tag: behind one address may be several nodes, some a block behind.
        let params = json!([self.safe.account.to_lower(), data(&nonce_slot()), "latest"]);
        let nonce = self
            .endpoints
            .ask_one(of, "eth_getStorageAt", &params)
            .await;
        let nonce: Bytes<32> = nonce.map_err(away)?;
        view.nonce = number_in(&nonce.0).unwrap_or_default();
        view.latest = Some(latest);
        // For people only: no payment waits for it.
        let params = json!([self.safe.account.to_lower(), "latest"]);
        let balance = self.endpoints.ask_one(of, "eth_getBalance", &params).await;
        view.balance = balance.ok().map(|Quantity(wei)| wei);
        if view.is_broken() {
            return Ok(());
        }
        if let Some((of, block)) =
            blocks::last_final(&self.endpoints, &mut self.highest, left_out).await?
        {
            self.believe(view, of, &block).await?;
        }
        if let Some(last) = view.last.filter(|last| self.checked != Some(last.number)) {
            let check = async |at| self.check(&at).await;
            let found = match check(last.at()).await {
                // Endpoints forget old states, and finality may stand still.
                Err(RpcError::Refused { .. }) if latest.number.0 > last.number => {
                    check(json!("latest")).await
                }
                found => found,
            };
            view.account = found.map_err(away)?;
            self.checked = Some(last.number);
        }
        Ok(())
    }

    /// Whether the account is as it must be; none while this node's endpoints still show the
    /// owners of the epoch before, and their latest block those of this one.
    async fn check(&self, at: &serde_json::Value) -> Result<Option<Result<(), String>>, RpcError> {
        let Ownership { rules, next } = self.owners.borrow().clone();
        let Some(why) = self.wrong(&rules, at).await? else {
            return Ok(Some(Ok(())));
        };
        if let Some(next) = next
            && self.wrong(&next, at).await?.is_none()
        {
            return Ok(Some(Ok(())));
        }
        if let Some(before) = rules.previous()
            && self.wrong(before, at).await?.is_none()
            && self.wrong(&rules, &json!("latest")).await?.is_none()
        {
            return Ok(None);
        }
        Ok(Some(Err(why)))
    }

    async fn wrong(
        &self,
        rules: &Rules,
        at: &serde_json::Value,
    ) -> Result<Option<String>, RpcError> {
        Ok(account::wrong(
            &account::check(&self.endpoints, rules, at).await?,
        ))
    }

    /// Believes a final block, if the one before is still there.
    async fn believe(&mut self, view: &mut View, of: usize, block: &Header) -> Result<(), Trouble> {
        if let Some(last) = view.last {
            let there = match block.number.0 == last.number {
                true => *block,
                false => blocks::at(&self.endpoints, of, last.number)
                    .await
                    .map_err(away)?,
            };
            if there.hash.0 != last.hash {
                let why = format!(
                    "block {} was final, and is another one now: nothing is observed, approved or sent. Compare with another endpoint and ask who runs yours; then stop the node and run `quorate reconcile`",
                    last.number
                );
                return Err(trouble(TroubleKind::FinalityBroken, why));
            }
            if block.number.0 == last.number {
                return Ok(());
            }
        }
        let mut next = Final {
            number: block.number.0,
            hash: block.hash.0,
            timestamp: block.timestamp.0,
            nonce: 0,
        };
        let account = &self.safe.account;
        let nonce = self
            .endpoints
            .storage(account, &nonce_slot(), &next.at())
            .await;
        next.nonce = number_in(&nonce.map_err(away)?).unwrap_or_default();
        // Before anything is said that rests on it.
        self.keep(next)
            .await
            .map_err(|why| trouble(TroubleKind::Away, why))?;
        if view
            .moves
            .last()
            .is_none_or(|(_, nonce)| *nonce != next.nonce)
        {
            view.moves.push((next.number, next.nonce));
            let old = view.moves.len().saturating_sub(MOVES);
            view.moves.drain(..old);
        } else if let Some((number, _)) = view.moves.last_mut() {
            *number = next.number;
        }
        if view.last.is_some() {
            (view.finality_seconds, self.depth) = std::mem::take(&mut self.age);
        }
        view.last = Some(next);
        self.endpoints.doubt();
        Ok(())
    }

    async fn keep(&self, last: Final) -> Result<(), String> {
        let Some(file) = self.file.clone() else {
            return Ok(());
        };
        let written = tokio::task::spawn_blocking(move || {
            let json = serde_json::to_vec(&last).map_err(|error| error.to_string())?;
            file::write_atomic(&file, &json, PUBLIC).map_err(|error| error.to_string())
        });
        written.await.map_err(|error| error.to_string())?
    }

    /// Measures the chain's pace by its own time; says when finality is late.
    fn measure(&mut self, view: &mut View) -> Option<Trouble> {
        let (latest, last) = (view.latest?, view.last?);
        let seconds = latest.timestamp.0.saturating_sub(last.timestamp) as f64;
        let blocks = latest.number.0.saturating_sub(last.number);
        if blocks > 0 {
            view.block_seconds = seconds / blocks as f64;
        }
        self.age = (self.age.0.max(seconds), self.age.1.max(blocks));
        if self.depth == 0 {
            self.depth = blocks;
        }
        let late = blocks > LATE.max(2 * self.depth);
        late.then(|| {
            let detail = format!(
                "the last {blocks} blocks are not final, where {} are usual: payments go on, and end later",
                self.depth
            );
            trouble(TroubleKind::FinalityLate, detail)
        })
    }
}

impl View {
    /// At which final block a nonce was not used yet, if that is known.
    pub(super) fn since(&self, nonce: u64) -> Option<u64> {
        let before = self.moves.iter().rev().find(|(_, next)| *next <= nonce);
        before.map(|(number, _)| *number)
    }

    fn is_broken(&self) -> bool {
        let is_broken = |unsure: &Trouble| unsure.kind == TroubleKind::FinalityBroken;
        self.unsure.as_ref().is_some_and(is_broken)
    }

    /// What the deliverer needs; none while nothing may be sent.
    fn head(&self) -> Option<Head> {
        let (latest, last) = (self.latest?, self.last?);
        let may_send = self.unsure.is_none() && self.account == Some(Ok(()));
        may_send.then_some(Head {
            number: latest.number.0,
            timestamp: latest.timestamp.0,
            base_fee: latest.base_fee_per_gas.map_or(0, |fee| fee.0),
            nonce: self.nonce,
            final_number: last.number,
            final_nonce: last.nonce,
        })
    }

    fn tell_change(&self, now: &Self) {
        let kind = |view: &Self| view.unsure.as_ref().map(|unsure| unsure.kind);
        match &now.unsure {
            _ if kind(self) == kind(now) => {}
            Some(Trouble { kind, detail }) => {
                tracing::warn!(?kind, why = detail, "chain.unsure: nothing is observed");
            }
            None => tracing::info!("chain.sure: the chain is read again"),
        }
        match &now.account {
            Some(Err(why)) if self.account != now.account => {
                tracing::warn!(why, "chain.account_wrong: nothing is approved or sent");
            }
            Some(Ok(())) if self.account != now.account => {
                tracing::info!("chain.account_good: payments are approved");
            }
            _ => {}
        }
    }
}
