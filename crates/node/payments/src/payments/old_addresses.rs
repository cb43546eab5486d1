//! Watches the addresses of earlier epochs, and reports money there until it has moved or an operator
//! dismisses it. The findings are kept in a file, so that a restart during an outage hides nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_crypto::file;
use quorate_engine::Engine;
use quorate_invoice::quoted;
use quorate_node_common::shared::mailbox::{EngineStatus, Gone};
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_protocol::attempt::Exclusion;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::{Rules, command};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use super::Assessor;
use super::book::Book;

/// The pause between two readings of a balance grows with the age of its last change.
const SOONEST: Duration = Duration::from_secs(2);
const LATEST_WHILE_REPORTED: Duration = Duration::from_secs(60);
const LATEST: Duration = Duration::from_secs(3_600);

/// A balance that was never read is reported as unknown after so long.
const UNREAD: Duration = Duration::from_secs(600);

/// One asset at the address of an earlier epoch.
struct Place {
    epoch: Arc<Rules>,
    token: Token,
}

impl Place {
    fn key(&self) -> String {
        let token = self.token.as_ref().map_or("", Address::as_str);
        format!("{} {token}", self.epoch.chain().account)
    }
}

/// What was found at a [`Place`].
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct Holding {
    /// The last balance that was read.
    units: u128,
    /// Whether no reading has succeeded since the node started, which is long ago.
    is_unread: bool,
    is_dismissed: bool,
}

impl Holding {
    fn is_reported(self) -> bool {
        !self.is_dismissed && (self.units > 0 || self.is_unread)
    }

    /// A dismissal covers only the money that the operator has seen.
    fn with_balance(self, units: u128) -> Self {
        Self {
            units,
            is_unread: false,
            is_dismissed: self.is_dismissed && (1..=self.units).contains(&units),
        }
    }

    fn describe(self, book: &Book, place: &Place) -> String {
        let address = &place.epoch.chain().account;
        let at = format!(
            "at {address}, the old address of epoch {}",
            place.epoch.epoch()
        );
        match self.units {
            0 => format!(
                "the balance of {} cannot be read {at}",
                book.asset_of(&place.token).symbol
            ),
            units => format!("{} is {at}", book.sum(&place.token, units)),
        }
    }
}

/// When a balance is read.
struct Schedule {
    next: Instant,
    changed: Instant,
    was_read: bool,
}

type Holdings = BTreeMap<String, Holding>;

/// Watches the account's earlier addresses for money that has stayed behind.
pub struct OldAddresses {
    node: Arc<Assessor>,
    path: PathBuf,
    holdings: Mutex<Holdings>,
}

impl OldAddresses {
    /// A missing or damaged file loses only dismissals, because the balances are read again.
    pub(crate) fn open(node: Arc<Assessor>, data_dir: &Path) -> Self {
        let path = data_dir.join(quorate_files::OLD_ADDRESSES);
        let stored = std::fs::read(&path).unwrap_or_default();
        let holdings: Holdings = serde_json::from_slice(&stored).unwrap_or_default();
        let this = Self {
            node,
            path,
            holdings: Mutex::new(holdings.clone()),
        };
        this.publish(&holdings);
        this
    }

    /// The latest epoch of each address that the account no longer has.
    fn old_epochs(&self) -> Vec<Arc<Rules>> {
        let rules = self.node.rules.get();
        let mut seen = BTreeSet::from([&rules.chain().account]);
        let old = rules
            .history()
            .filter(|epoch| seen.insert(&epoch.chain().account));
        old.cloned().collect()
    }

    fn places(&self, book: &Book) -> Vec<Place> {
        let assets = self.node.known_assets(book);
        let mut all = Vec::new();
        for epoch in self.old_epochs() {
            all.extend(assets.iter().map(|token| Place {
                epoch: epoch.clone(),
                token: token.clone(),
            }));
        }
        all
    }

    fn publish(&self, holdings: &Holdings) {
        let book = self.node.book.current_or_empty();
        let account = self.node.account_name.as_deref();
        let reports = self.places(&book).into_iter().filter_map(|place| {
            let holding = holdings.get(&place.key()).filter(|holding| holding.is_reported())?;
            let epoch = place.epoch.epoch();
            let token = place.token.as_ref().map(Address::as_str);
            // Only there does a plan name its signers.
            let signers = (place.epoch.exclusion() == Some(Exclusion::Marker)).then_some("NAMES");
            let recover = command!(
                on account,
                "quorate chain recover plan --epoch {} --token {} --config FILE --to ADDRESS --signers {}",
                epoch,
                token,
                signers
            );
            let symbol = book.asset_of(&place.token).symbol;
            let dismiss = command!(on account, "quorate chain dismiss {} --epoch {}", symbol, epoch);
            let remedy = match holding.units {
                0 => "Check the endpoints".to_owned(),
                _ => format!("Move it with {recover}"),
            };
            Some(format!(
                "{}, from which the old keys can spend. {remedy}, or end this report with {dismiss}",
                holding.describe(&book, &place)
            ))
        });
        self.node.reports.left_behind(reports.collect());
    }

    async fn save(&self, holdings: &Holdings) -> Result<(), String> {
        let path = self.path.clone();
        let bytes = serde_json::to_vec_pretty(holdings).map_err(|error| error.to_string())?;
        let write = move || file::write_atomic(&path, &bytes, file::PUBLIC);
        let written = tokio::task::spawn_blocking(write)
            .await
            .map_err(|error| error.to_string())?;
        written.map_err(|error| error.to_string())
    }

    /// Ends the report of an asset, and returns the description of what was dismissed.
    pub async fn dismiss(&self, epoch: u64, asset: &str) -> Result<String, ApiError> {
        let book = self.node.book.current_or_empty();
        let rules = self.node.rules.get();
        let named = rules.history().find(|rules| rules.epoch() == epoch);
        let named =
            named.ok_or_else(|| invalid("epoch", format!("must be 1 to {}", rules.epoch())))?;
        let is_named = |place: &Place| {
            place.epoch.chain().account == named.chain().account
                && book.names_asset(asset, &place.token)
        };
        let unreported = || {
            let why = format!(
                "this node reports no {} as left behind in epoch {epoch}. `quorate status` lists what it reports",
                quoted(asset)
            );
            invalid("asset", why)
        };
        let place = self
            .places(&book)
            .into_iter()
            .find(is_named)
            .ok_or_else(unreported)?;
        let mut holdings = self.holdings.lock().await;
        let mut changed = holdings.clone();
        let holding = changed.get_mut(&place.key()).ok_or_else(unreported)?;
        holding.is_dismissed = true;
        let description = holding.describe(&book, &place);
        if let Err(why) = self.save(&changed).await {
            return Err(unavailable(
                "NOT_SAVED",
                format!("nothing was dismissed: {why}"),
            ));
        }
        *holdings = changed;
        self.publish(&holdings);
        Ok(description)
    }

    /// Reads one balance, and sets the time of its next reading.
    async fn read(&self, place: &Place, schedule: &mut Schedule) {
        let balance = self.node.held_at(&place.epoch, place.token.clone()).await;
        let now = Instant::now();
        let mut holdings = self.holdings.lock().await;
        let before = holdings.get(&place.key()).copied().unwrap_or_default();
        let mut holding = before;
        if let Ok(units) = balance {
            schedule.was_read = true;
            holding = before.with_balance(units);
        } else {
            holding.is_unread |= !schedule.was_read && now - schedule.changed > UNREAD;
        }
        if holding != before {
            schedule.changed = now;
            holdings.insert(place.key(), holding);
            holdings.retain(|_, holding| *holding != Holding::default());
            if let Err(error) = self.save(&holdings).await {
                // Manual: The node could not write `old-addresses.json` in `data_dir`. It still reports
                // the money, and reads the balances again after a restart.
                tracing::warn!(%error, "account.old_addresses_not_saved");
            }
        }
        let is_free = self
            .node
            .moving_account()
            .is_some_and(|account| !account.asks_endpoints());
        let age = now - schedule.changed;
        schedule.next = now
            + if is_free {
                SOONEST
            } else if holding.is_reported() || balance.is_err() {
                age.clamp(SOONEST, LATEST_WHILE_REPORTED)
            } else {
                age.clamp(LATEST_WHILE_REPORTED, LATEST)
            };
    }

    pub(crate) async fn run(
        self: Arc<Self>,
        mut engine_status: watch::Receiver<EngineStatus>,
    ) -> Result<(), Gone> {
        let mut epochs = self.node.rules.watch();
        while self.old_epochs().is_empty() {
            epochs.changed().await.map_err(|_| Gone)?;
        }
        let mut schedules = BTreeMap::new();
        loop {
            engine_status
                .wait_for(|engine_status| engine_status.in_service)
                .await
                .map_err(|_| Gone)?;
            // A change can lead back to an earlier address, and its money arrives before its epoch.
            let look =
                |engine: &Engine, _| Some(engine.state().changing()?.rules.chain().account.clone());
            let next_address = self.node.mailbox.look(look).await?;
            for place in self.places(&self.node.book.current_or_empty()) {
                let now = Instant::now();
                let key = (place.epoch.epoch(), place.token.clone());
                let schedule = schedules.entry(key).or_insert(Schedule {
                    next: now,
                    changed: now,
                    was_read: false,
                });
                if schedule.next <= now
                    && next_address.as_ref() != Some(&place.epoch.chain().account)
                {
                    self.read(&place, schedule).await;
                }
            }
            self.publish(&*self.holdings.lock().await);
            sleep(SOONEST).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Holding;

    #[test]
    fn a_dismissal_ends_when_more_money_arrives() {
        let dismissed = Holding {
            units: 10,
            is_unread: false,
            is_dismissed: true,
        };
        let reports = |balances: &[u128]| {
            balances
                .iter()
                .copied()
                .fold(dismissed, Holding::with_balance)
                .is_reported()
        };
        assert!(!reports(&[10, 4, 4]));
        assert!(!reports(&[11, 0]));
        assert!(reports(&[11]));
        assert!(reports(&[4, 5]));
        assert!(reports(&[0, 1]));
    }
}
