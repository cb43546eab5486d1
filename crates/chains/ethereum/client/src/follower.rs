//! Follows the chain. One task reads the latest block and the last final block, the account's
//! nonce at both, and whether the account is as the rules require. [`pace`] says how often.
//!
//! | the endpoints show | then |
//! |-|-|
//! | a final block above the accepted one, which is still in the chain | it is accepted, once it is on disk |
//! | the same, but its state is pruned | the newest final block of the [`trail`] is accepted |
//! | different final heights | the one that a majority has reached counts |
//! | an older final block than the accepted one | the accepted one stays |
//! | different hashes at one final height | nothing is observed until they agree |
//! | another hash at the accepted height | nothing is observed until an operator has looked |
//! | no final block at all | that endpoint is skipped, because nothing is ever certain without one |

pub(super) mod pace;
pub(super) mod trail;
mod view;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use quorate_crypto::file::{self, PUBLIC};
use quorate_ethereum_rules::Safe;
use quorate_protocol::{Rules, command};
use serde_json::{Value, json};
use tokio::sync::watch;

use self::pace::{Demand, Steps};
use self::trail::{Reading, Stored};
pub(super) use self::view::View;
use super::Head;
use super::account::{self, AccountFault, FaultKind, nonce_slot, number_in};
use super::blocks::{self, Header, LeftOut, Shown, away, by_hash};
use super::encoding::{Bytes, Quantity, data};
use super::network::Network;
use super::rpc::{Endpoints, RpcError};
use quorate_chain::Ownership;
use quorate_chain::{Trouble, TroubleKind};

/// Finality is late after twice as many blocks as it usually takes, but never before this many
/// blocks and seconds.
const LATE: Lag = Lag {
    blocks: 16,
    seconds: 90.0,
};

/// An account can only change by a transaction that moves its nonce. It is checked without
/// such a transaction too, once in this many requests of the idle allowance: hourly by default.
const RECHECK: u32 = 360;

/// The pauses after the first looks that fail or find an old block, in seconds. One lost request,
/// or an endpoint that has just started, must not keep an idle node unready for minutes.
const RETRIES: [u64; 3] = [1, 2, 8];

pub(super) struct Follower {
    endpoints: Arc<Endpoints>,
    owners: watch::Receiver<Ownership>,
    safe: Safe,
    /// See [`crate::Options::account_name`].
    account_name: Option<String>,
    /// Where the last final block is stored.
    file: Option<PathBuf>,
    demand: Arc<Demand>,
    /// The time in which the idle allowance pays for one request.
    idle_gap: Duration,
    view: watch::Sender<View>,
    /// How many blocks it usually takes until one is final.
    depth: u64,
    /// The largest distance of the current final block from the latest.
    age: Lag,
    checked: Option<Checked>,
    /// An endpoint's final block was briefly apart from the one that counts, at the last comparison.
    finals_differ: bool,
    /// Since when the final block that counts has been older than the accepted one.
    behind_since: Option<Instant>,
    steps: Steps,
    heads: watch::Sender<Option<Head>>,
}

/// How far a final block is behind the latest block.
#[derive(Default)]
struct Lag {
    blocks: u64,
    seconds: f64,
}

/// The height of a block, and the account's nonce there.
struct Position {
    number: u64,
    nonce: u64,
}

/// When the account was last checked.
struct Checked {
    at: Instant,
    block: Position,
    /// The endpoints had no state of the final block, so the latest was checked instead.
    was_pruned: bool,
}

/// Forgets which final block the node in this directory accepted last. An operator does this
/// after finding out why that block was undone. The node must not be running.
///
/// # Errors
/// When the file cannot be removed.
pub(crate) fn forget_final_block(data_dir: &Path) -> io::Result<()> {
    match fs::remove_file(data_dir.join(quorate_files::FINAL_BLOCK)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn read(file: &Path, account_name: Option<&str>) -> Result<Option<Stored>, String> {
    let damaged = |error| {
        let file = file.display();
        let reconcile = command!(on account_name, "quorate reconcile --config FILE");
        format!("{file} is damaged ({error}): stop the node and run {reconcile}")
    };
    match fs::read(file) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(damaged).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{}: {error}", file.display())),
    }
}

impl Follower {
    /// Continues where this node stopped.
    pub(super) fn new(
        endpoints: Arc<Endpoints>,
        owners: watch::Receiver<Ownership>,
        safe: Safe,
        data_dir: Option<&Path>,
        demand: Arc<Demand>,
        idle_gap: Duration,
        account_name: Option<String>,
    ) -> Result<Self, String> {
        let file = data_dir.map(|dir| dir.join(quorate_files::FINAL_BLOCK));
        let stored = match &file {
            Some(file) => read(file, account_name.as_deref())?,
            None => None,
        };
        let mut view = View::default();
        if let Some(Stored { last, earlier }) = stored {
            for reading in earlier.into_iter().chain([last]) {
                view.finals.note(reading);
            }
            view.last = Some(last);
        }
        Ok(Self {
            endpoints,
            owners,
            safe,
            account_name,
            file,
            demand,
            idle_gap,
            view: watch::Sender::new(view),
            depth: 0,
            age: Lag::default(),
            checked: None,
            finals_differ: false,
            behind_since: None,
            steps: Steps::default(),
            heads: watch::Sender::new(None),
        })
    }

    pub(super) fn view(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    pub(super) fn heads(&self) -> watch::Receiver<Option<Head>> {
        self.heads.subscribe()
    }

    /// Follows the chain until the task is aborted.
    pub(super) async fn run(mut self) {
        // The requests that earlier pauses have paid for, the deliverer's among them.
        let mut paid = 0;
        let mut failures = 0_usize;
        loop {
            let before = self.view.borrow().clone();
            let mut view = before.clone();
            self.look(&mut view).await;
            view.looked = Some(Instant::now());
            before.tell_change(&view);
            if !view.is_away() {
                let head = self.head(&view);
                self.heads.send_replace(head);
            }
            if view.nonce != before.nonce || view.final_nonce() != before.final_nonce() {
                self.demand.hurry();
            }
            // The wait for a new account ends by itself, and its operator is watching.
            if let Some(Err(fault)) = &view.account
                && fault.kind == FaultKind::NotFinal
            {
                self.demand.want(None);
            }
            let is_stale = view
                .troubles
                .iter()
                .any(|trouble| trouble.kind == TroubleKind::Stale);
            failures = if view.is_away() || is_stale {
                failures + 1
            } else {
                0
            };
            let block_seconds = view.block_seconds;
            self.view.send_replace(view);
            if let Some(pause) = failures.checked_sub(1).and_then(|at| RETRIES.get(at)) {
                tokio::time::sleep(Duration::from_secs(*pause)).await;
                continue;
            }
            let sent: u64 = self.endpoints.requests().values().sum();
            let requests = u32::try_from(sent - paid).unwrap_or(u32::MAX).max(1);
            paid = sent;
            self.pause(block_seconds, self.idle_gap.saturating_mul(requests))
                .await;
        }
    }

    /// Waits until the next look is due, which a new payment or new rules bring forward.
    async fn pause(&mut self, block_seconds: f64, idle: Duration) {
        let began = Instant::now();
        loop {
            let until = began + self.demand.pause(Instant::now(), block_seconds, idle);
            tokio::select! {
                () = tokio::time::sleep_until(until.into()) => return,
                () = self.demand.changed.notified() => {}
                Ok(()) = self.owners.changed() => return self.owners.mark_changed(),
            }
        }
    }

    async fn look(&mut self, view: &mut View) {
        if self.owners.borrow_and_update().has_changed() {
            self.checked = None;
        }
        let mut left_out = BTreeMap::new();
        let unsure = match blocks::latest(&self.endpoints, &mut left_out).await {
            Ok(Shown { block: latest, .. })
                if view.unsure.is_none() && left_out.is_empty() && self.is_known(view, &latest) =>
            {
                view.troubles
                    .retain(|trouble| trouble.kind != TroubleKind::Stale);
                return view.troubles.extend(blocks::stale(&latest));
            }
            Ok(Shown { by, block }) => self.take(view, by, block, &mut left_out).await.err(),
            Err(why) => Some(why),
        };
        if !view.is_broken() {
            view.unsure = unsure;
        }
        let left_out = left_out.into_values().map(|why| {
            let detail = format!("an endpoint is left out: {why}");
            Trouble::new(TroubleKind::EndpointLeftOut, detail)
        });
        let stale = view.latest.as_ref().and_then(blocks::stale);
        let stale = if view.is_away() { None } else { stale };
        view.troubles = left_out.chain(stale).chain(self.measure(view)).collect();
    }

    /// Whether there is nothing new to read.
    fn is_known(&self, view: &View, latest: &Header) -> bool {
        // An endpoint can catch up or lose its vote between two blocks.
        let is_left_out = view
            .troubles
            .iter()
            .any(|trouble| trouble.kind == TroubleKind::EndpointLeftOut);
        let is_disputed = is_left_out || self.finals_differ || self.behind_since.is_some();
        view.latest.is_some_and(|known| known.hash == latest.hash)
            && self.checked.is_some()
            && !is_disputed
    }

    /// Reads what belongs to a new latest block.
    async fn take(
        &mut self,
        view: &mut View,
        of: usize,
        latest: Header,
        left_out: &mut LeftOut,
    ) -> Result<(), Trouble> {
        let account = self.safe.account.to_lower();
        let nonce = async |at: Value| {
            let params = json!([account, data(&nonce_slot()), at]);
            let word = self
                .endpoints
                .server(of)
                .ask("eth_getStorageAt", &params)
                .await;
            word.map(|Bytes(word)| number_in(&word).unwrap_or_default())
        };
        let of_any =
            async |at: Value| account::nonce(&self.endpoints, &self.safe.account, &at).await;
        let mut tip = nonce(by_hash(&latest.hash.0)).await;
        // An endpoint can have the latest header without its state.
        if tip.is_err() && self.endpoints.servers().len() > 1 {
            tip = of_any(by_hash(&latest.hash.0)).await;
        }
        let tip = tip.ok().map(|nonce| Reading::of(&latest, nonce));
        view.nonce = match tip {
            Some(tip) => tip.nonce,
            // One address may lead to several nodes, of which some are a block behind.
            None => of_any(json!("latest")).await.map_err(away)?,
        };
        tip.inspect(|tip| view.recent.note(*tip));
        if let Some(before) = view.latest.replace(latest) {
            view.block_seconds = block_seconds(&before, &latest).unwrap_or(view.block_seconds);
        }
        // The balance is only displayed, so no payment waits for it.
        let params = json!([account, "latest"]);
        let balance = self
            .endpoints
            .server(of)
            .ask("eth_getBalance", &params)
            .await;
        view.balance = balance.ok().map(|Quantity(wei)| wei);
        if view.is_broken() {
            return Ok(());
        }
        let last = blocks::last_final(&self.endpoints, left_out).await?;
        self.finals_differ = !last.briefly_apart.is_empty();
        let shown = last.shown;
        let block = shown.block;
        let accepted = view
            .finalized
            .map(|known| known.number.0)
            .or(view.last.map(|last| last.number));
        let behind = accepted.unwrap_or(0).saturating_sub(block.number.0);
        if behind > 0 {
            // One address may lead to several nodes, which learn of finality at different times.
            let now = Instant::now();
            let since = *self.behind_since.get_or_insert(now);
            if self.endpoints.final_heights.lock().has_lasted(since, now) {
                let server = self.endpoints.server(shown.by);
                left_out.insert(
                    server.to_string(),
                    format!("endpoint {server}: its last final block is {behind} blocks behind"),
                );
            }
        } else {
            self.behind_since = None;
            self.accept(view, shown, tip).await?;
            let before = view.finalized.replace(block);
            if before.is_some_and(|before| before.number != block.number) {
                let age = std::mem::take(&mut self.age);
                view.finality_seconds = age.seconds;
                self.depth = age.blocks;
            }
        }
        self.check_account(view, &latest).await.map_err(away)
    }

    /// Checks the account at the final block, if anything about it can have changed.
    async fn check_account(&mut self, view: &mut View, latest: &Header) -> Result<(), RpcError> {
        let Some(finalized) = view.finalized else {
            return Ok(());
        };
        let last = view.last.map_or(0, |last| last.nonce);
        let block = |is_pruned: bool| match is_pruned {
            true => Position {
                number: latest.number.0,
                nonce: view.nonce,
            },
            false => Position {
                number: finalized.number.0,
                nonce: last,
            },
        };
        let is_due = self.checked.as_ref().is_none_or(|checked| {
            let Position { number, nonce } = block(checked.was_pruned);
            let is_old = checked.at.elapsed() >= self.idle_gap.saturating_mul(RECHECK);
            let may_differ = nonce != checked.block.nonce || is_old || view.account != Some(Ok(()));
            number != checked.block.number && may_differ
        });
        if !is_due {
            return Ok(());
        }
        let (found, was_pruned) = match self.check(&by_hash(&finalized.hash.0)).await {
            Err(RpcError::Refused { .. }) if latest.number.0 > finalized.number.0 => {
                (self.check(&json!("latest")).await?, true)
            }
            found => (found?, false),
        };
        self.checked = Some(Checked {
            at: Instant::now(),
            block: block(was_pruned),
            was_pruned,
        });
        view.account = found;
        Ok(())
    }

    /// Whether the account is as the rules require. Returns `None` while the chain and this
    /// node's rules may simply be at different points of a change of owners.
    async fn check(&self, at: &Value) -> Result<Option<Result<(), AccountFault>>, RpcError> {
        let Ownership {
            rules,
            next,
            is_current,
        } = self.owners.borrow().clone();
        let Some(fault) = self.fault(&rules, at).await? else {
            return Ok(Some(Ok(())));
        };
        // A node that lost its disk knows only the genesis until it has read the log again.
        if !is_current && fault.kind == FaultKind::OtherOwners {
            return Ok(None);
        }
        if let Some(next) = next
            && self.fits(&next, at).await?
        {
            return Ok(Some(Ok(())));
        }
        if let Some(before) = rules.previous()
            && self.fits(before, at).await?
            && self.fits(&rules, &json!("latest")).await?
        {
            return Ok(None);
        }
        if rules.previous().is_some() && fault.kind == FaultKind::OtherOwners {
            let nonce = account::nonce(&self.endpoints, &self.safe.account, at).await?;
            if *rules.at_nonce(nonce) != rules {
                let rewound = AccountFault::rewound(self.account_name.as_deref());
                return Ok(Some(Err(rewound)));
            }
        }
        Ok(Some(Err(fault)))
    }

    async fn fits(&self, rules: &Rules, at: &Value) -> Result<bool, RpcError> {
        Ok(self.fault(rules, at).await?.is_none())
    }

    async fn fault(&self, rules: &Rules, at: &Value) -> Result<Option<AccountFault>, RpcError> {
        let account_name = self.account_name.as_deref();
        let checked = account::check(&self.endpoints, rules, account_name, at).await?;
        Ok(checked.fault())
    }

    /// Accepts a final block, if the one that was accepted before is still in the chain. `tip`
    /// is the reading of the latest block.
    async fn accept(
        &mut self,
        view: &mut View,
        shown: Shown,
        tip: Option<Reading>,
    ) -> Result<(), Trouble> {
        if let Some(last) = view.last {
            if !self.is_in_chain(shown, &last).await? {
                let account_name = self.account_name.as_deref();
                let reconcile = command!(on account_name, "quorate reconcile --config FILE");
                let why = format!(
                    "block {} was final, but has been replaced by a different block, so nothing \
                     is observed, approved or sent. Compare with another endpoint and ask your \
                     endpoint's operator what happened; then stop the node and run {reconcile}",
                    last.number
                );
                return Err(Trouble::new(TroubleKind::FinalityBroken, why));
            }
            if shown.block.number.0 == last.number {
                return Ok(());
            }
        }
        let Some(next) = self.read_final(view, shown, tip).await? else {
            return Ok(());
        };
        // The block must be on disk before anything is signed that depends on it.
        let kept = self.keep(view.finals.stored_with(next)).await;
        kept.map_err(|why| Trouble::new(TroubleKind::Away, why))?;
        view.finals.note(next);
        view.last = Some(next);
        self.endpoints.servers().for_each(|server| server.doubt());
        Ok(())
    }

    /// Whether a reading is of a final block, or of one of its ancestors.
    async fn is_in_chain(&self, shown: Shown, reading: &Reading) -> Result<bool, Trouble> {
        let there = match shown.block.number.0 == reading.number {
            true => shown.block,
            false => blocks::ancestor(&self.endpoints, shown, reading.number)
                .await
                .map_err(away)?,
        };
        Ok(there.hash.0 == reading.hash)
    }

    /// The newest final block whose nonce can be found out, if it is a new one.
    async fn read_final(
        &self,
        view: &mut View,
        shown: Shown,
        tip: Option<Reading>,
    ) -> Result<Option<Reading>, Trouble> {
        let block = &shown.block;
        // A nonce never falls. If it is the same before and after a block, it is the same there.
        let tip = tip.filter(|tip| tip.number >= block.number.0);
        let is_unchanged = |nonce: u64| tip.is_some_and(|tip| tip.nonce == nonce);
        let height = view.last.map_or(0, |last| last.number);
        let least = view.last.map_or(0, |last| last.nonce);
        if is_unchanged(least) {
            return Ok(Some(Reading::of(block, least)));
        }
        let at = by_hash(&block.hash.0);
        let error = match account::nonce(&self.endpoints, &self.safe.account, &at).await {
            // Some clients answer 0 for a state that they have pruned.
            Ok(nonce) if nonce < least => None,
            Ok(0) if !self.endpoints.has_state(&at).await => None,
            Ok(nonce) => return Ok(Some(Reading::of(block, nonce))),
            Err(error) => Some(error),
        };
        while let Some(reading) = view
            .recent
            .at_most(block.number.0)
            .filter(|reading| reading.number > height)
        {
            if self.is_in_chain(shown, &reading).await? {
                return Ok(Some(match is_unchanged(reading.nonce) {
                    true => Reading::of(block, reading.nonce),
                    false => reading,
                }));
            }
            view.recent.forget(&reading);
        }
        match error {
            Some(error) if error.meaning().is_none() => Err(away(error)),
            // The block that this look has read will be final within the usual time.
            _ => Ok(None),
        }
    }

    async fn keep(&self, stored: Stored) -> Result<(), String> {
        let Some(file) = self.file.clone() else {
            return Ok(());
        };
        let written = tokio::task::spawn_blocking(move || {
            let json = serde_json::to_vec(&stored).map_err(|error| error.to_string())?;
            file::write_atomic(&file, &json, PUBLIC).map_err(|error| error.to_string())
        });
        written.await.map_err(|error| error.to_string())?
    }

    /// Measures the chain's pace by its own timestamps, and says when finality is late.
    fn measure(&mut self, view: &mut View) -> Option<Trouble> {
        // The timestamp of a genesis is often 0, and says nothing about the pace.
        let last = view.finalized.filter(|block| block.number.0 > 0)?;
        let latest = view.latest?;
        let seconds = latest.timestamp.0.saturating_sub(last.timestamp.0) as f64;
        let blocks = latest.number.0.saturating_sub(last.number.0);
        view.block_seconds = block_seconds(&last, &latest).unwrap_or(view.block_seconds);
        self.age.seconds = self.age.seconds.max(seconds);
        self.age.blocks = self.age.blocks.max(blocks);
        if self.depth == 0 {
            self.depth = blocks;
        }
        let late = blocks > LATE.blocks.max(2 * self.depth) && seconds > LATE.seconds;
        late.then(|| {
            let detail = format!(
                "the last {blocks} blocks are not final, although the usual number is {}: \
                 payments continue, but take longer to be confirmed",
                self.depth
            );
            Trouble::new(TroubleKind::FinalityLate, detail)
        })
    }

    /// What the deliverer needs, or `None` while nothing may be sent.
    fn head(&mut self, view: &View) -> Option<Head> {
        let latest = view.latest?;
        let step = self.steps.at(Instant::now(), latest.number.0);
        // Removed keys own a rewound Safe, so its handover must be sent again quickly.
        let wrong = view.account.as_ref()?.as_ref().err();
        let may_send =
            view.unsure.is_none() && wrong.is_none_or(|fault| fault.kind == FaultKind::Rewound);
        may_send.then(|| Head {
            number: latest.number.0,
            step,
            network: Network::of(self.safe.chain_id, &latest),
            nonce: view.nonce,
            final_nonce: view.last.map_or(0, |last| last.nonce),
        })
    }
}

/// The mean time between the blocks from one header to a later one.
fn block_seconds(from: &Header, to: &Header) -> Option<f64> {
    let blocks = to.number.0.saturating_sub(from.number.0);
    let seconds = to.timestamp.0.saturating_sub(from.timestamp.0);
    (blocks > 0 && from.number.0 > 0).then(|| seconds as f64 / blocks as f64)
}
