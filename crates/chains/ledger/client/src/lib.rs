//! Implements the embedded ledger, a simple chain for development and tests.
//!
//! The ledger keeps hash-chained blocks in one SQLite file, which the processes of one machine can
//! share. Each account has an increasing nonce, as on Ethereum.
//!
//! A second payment for one `tx_id` uses up its nonce and fails, as it does on Ethereum. So does a
//! payment that exceeds the balance.
//!
//! A transaction goes into a block immediately if it has the account's next nonce, and waits
//! otherwise. To give transactions depth without a clock, [`LedgerOptions::auto_blocks`] empty
//! blocks follow each block with transactions.
//!
//! Readers trust the file. [`Ledger::verify_integrity`] detects edits, but cannot detect that
//! blocks were removed from the end.
//!
//! This crate delivers and observes what the trustees have decided. It must not choose a payment's
//! nonce or payload.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint};
use quorate_ledger_rules::Assets;
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::payment::Token;
use quorate_protocol::wire::{ChainTarget, Reservation};
use quorate_sqlite::{Durability, open_shared};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OptionalExtension, Transaction as Sql, TransactionBehavior, params};
use tokio::sync::Mutex;

use quorate_chain::history::{History, Kept};
use quorate_chain::{
    Block, Books, Chain, ChainError, ChainTransaction, Parts, SigningChain, no_attempts,
};

mod balances;
mod history;
mod integrity;
mod key;
mod settings;
mod store;
#[cfg(test)]
mod tests;
mod transaction;

pub use integrity::Head;
pub use key::ChainKey;
pub use quorate_ledger_rules::LEDGER_WITH_0X;
pub use settings::CLIENT;
use store::{Identity, Wide};
use transaction::Transaction;

/// So many looks take less time than waking another thread. Readers never wait for writers.
const FEW_LOOKS: usize = 16;

/// The ledger's properties, and the settings of one handle.
#[derive(Clone, Debug)]
pub struct LedgerOptions {
    /// The chain's name; all handles on one file must agree.
    pub chain_id: String,
    /// The account that deliveries are paid from.
    pub account: String,
    /// The nonce of every account's first transaction; all handles on one file must
    /// agree.
    pub first_nonce: u64,
    /// How many empty blocks follow a block with transactions. 0 leaves a transaction at
    /// depth 1.
    pub auto_blocks: u32,
    /// The assets of the account, with their opening balances.
    pub assets: Assets,
    /// The signing key. Without it, this handle can read but not submit. All handles on one file
    /// that have a key must have the same key.
    pub key: Option<ChainKey>,
    /// Shifts the time that this handle gives its payments, in milliseconds. No setting reaches it.
    pub clock_ahead_ms: i64,
}

impl LedgerOptions {
    /// For the chain that the rules name: enough empty blocks that each transaction is
    /// as deep as they ask.
    pub fn for_target(target: &ChainTarget, key: Option<ChainKey>) -> Self {
        Self {
            chain_id: target.chain_id.clone(),
            account: target.account.clone(),
            first_nonce: target.first_nonce,
            auto_blocks: target.confirmations.saturating_sub(1),
            assets: Assets::of(target),
            key,
            clock_ahead_ms: 0,
        }
    }
}

/// A handle on the embedded ledger.
#[derive(Clone)]
pub struct Ledger {
    connection: Arc<Mutex<Connection>>,
    identity: Arc<Identity>,
    account: String,
    auto_blocks: u32,
    key: Option<ChainKey>,
    path: PathBuf,
    /// A test hook that is called at each stage of a delivery.
    #[cfg(test)]
    step: Option<Arc<dyn Fn(SendStage) + Send + Sync>>,
}

/// The stages at which a test can stop a delivery.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SendStage {
    Enqueued,
    Mined,
    Committed,
}

impl Ledger {
    /// Opens the ledger at `path`, and makes it if there is none.
    ///
    /// Blocks on the disk: in async code, call it where blocking is allowed.
    ///
    /// # Errors
    /// [`ChainError::OtherChain`], [`ChainError::Key`] when the ledger was made with
    /// another key, or [`ChainError::Unavailable`].
    pub fn open(path: impl AsRef<Path>, options: LedgerOptions) -> Result<Self, ChainError> {
        let path = path.as_ref();
        let mut connection = connect(path).map_err(|error| {
            ChainError::Unavailable(format!("{} cannot be opened: {error}", path.display()))
        })?;
        let identity = Identity {
            chain_id: options.chain_id,
            first_nonce: options.first_nonce,
            assets: options.assets,
            clock_ahead_ms: options.clock_ahead_ms,
        };
        initialise(&mut connection, &identity, options.key.as_ref())
            .map_err(|error| in_file(path, error))?;
        Ok(Self {
            connection: Arc::new(Mutex::new(connection)),
            identity: Arc::new(identity),
            account: options.account,
            auto_blocks: options.auto_blocks,
            key: options.key,
            path: path.to_owned(),
            #[cfg(test)]
            step: None,
        })
    }

    /// Returns the path of the ledger's file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Walks the ledger from its genesis, computes every hash anew, and with the key
    /// checks every transaction's tag; gives the latest block.
    ///
    /// # Errors
    /// [`ChainError::Tampered`] names the first bad block; [`ChainError::Unavailable`].
    pub async fn verify_integrity(&self) -> Result<Head, ChainError> {
        let (identity, key) = (Arc::clone(&self.identity), self.key.clone());
        self.run(move |connection| {
            // A transaction gives a consistent view while other processes append blocks.
            let all = connection.transaction().map_err(unavailable)?;
            integrity::verify(&all, &identity, key.as_ref())
        })
        .await
    }

    /// Runs `work` on a blocking thread. Work that has begun finishes even if the future is dropped.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection) -> Result<T, ChainError> + Send + 'static,
    ) -> Result<T, ChainError> {
        let mut connection = Arc::clone(&self.connection).lock_owned().await;
        let done = tokio::task::spawn_blocking(move || work(&mut connection)).await;
        let done = done.unwrap_or_else(|error| Err(ChainError::Unavailable(error.to_string())));
        done.map_err(|error| in_file(&self.path, error))
    }

    /// Changes the file in one transaction.
    #[cfg(test)]
    async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&Sql<'_>) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, ChainError> {
        self.run(move |connection| {
            let all = begin(connection)?;
            let made = change(&all).map_err(unavailable)?;
            all.commit().map_err(unavailable)?;
            Ok(made)
        })
        .await
    }

    /// Signs a delivery and lets it wait for a block. Every node with the key gets the same bytes.
    fn enqueue(&self, all: &Sql<'_>, delivery: &Delivery) -> rusqlite::Result<ChainAnswer> {
        let transaction = Transaction {
            chain_id: self.identity.chain_id.clone(),
            account: self.account.clone(),
            nonce: delivery.nonce,
            attempt: 0,
            payload: delivery.call.clone(),
        };
        let Some(key) = &self.key else {
            let why = "this node has no chain key, so a node that has the key must submit";
            return Ok(ChainAnswer::Unavailable(why.into()));
        };
        let Some(raw) = transaction.sign(key) else {
            let most = transaction::MAX_LEN;
            let why = format!("a transaction of more than {most} bytes is refused");
            return Ok(ChainAnswer::Unavailable(why));
        };
        store::enqueue(all, &self.identity, &transaction, &raw)?;
        Ok(ChainAnswer::Delivered)
    }

    /// Answers in one transaction: what is sent together goes into one block.
    fn answer(
        &self,
        connection: &mut Connection,
        asks: &[ChainAsk],
    ) -> Result<Vec<ChainAnswer>, ChainError> {
        let sends = asks.iter().any(|ask| matches!(ask, ChainAsk::Deliver(_)));
        #[cfg(test)]
        let told = |now| {
            self.step
                .iter()
                .filter(|_| sends)
                .for_each(|step| step(now))
        };
        let all = match sends {
            true => begin(connection)?,
            false => connection.transaction().map_err(unavailable)?,
        };
        let answers = asks.iter().map(|ask| match ask {
            ChainAsk::Look { reservation, .. } => {
                store::look(&all, &reservation.account, reservation.nonce).map(ChainAnswer::Seen)
            }
            ChainAsk::Deliver(delivery) => self.enqueue(&all, delivery),
            ChainAsk::Plan(_) | ChainAsk::Sign(_) => Ok(ChainAnswer::Unavailable(
                "this chain has no attempts".into(),
            )),
        });
        let answers: Vec<_> = answers.collect::<Result<_, _>>().map_err(unavailable)?;
        #[cfg(test)]
        told(SendStage::Enqueued);
        let taken = answers.contains(&ChainAnswer::Delivered);
        if taken && !is_held(&all).map_err(unavailable)? {
            mine_all(&all, &self.identity, self.auto_blocks).map_err(unavailable)?;
        }
        #[cfg(test)]
        told(SendStage::Mined);
        all.commit().map_err(unavailable)?;
        #[cfg(test)]
        told(SendStage::Committed);
        Ok(answers)
    }
}

fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let connection = open_shared(path, Durability::Full)?;
    // Else SQLite plans a statement anew for each value that is bound to it.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    connection.pragma_update(None, "foreign_keys", true)?;
    Ok(connection)
}

fn begin(connection: &mut Connection) -> Result<Sql<'_>, ChainError> {
    connection
        .transaction_with_behavior(TransactionBehavior::Immediate)
        .map_err(unavailable)
}

/// Initialises a new file, or checks that an existing file has this chain and this key.
fn initialise(
    connection: &mut Connection,
    own: &Identity,
    key: Option<&ChainKey>,
) -> Result<(), ChainError> {
    let all = begin(connection)?;
    let version: u32 = all
        .query_row("SELECT user_version FROM pragma_user_version", [], |row| {
            row.get(0)
        })
        .map_err(unavailable)?;
    match version {
        0 => all
            .execute_batch(store::SCHEMA)
            .and_then(|()| all.pragma_update(None, "user_version", store::VERSION))
            .map_err(unavailable)?,
        store::VERSION => {}
        newer => {
            return Err(ChainError::Unavailable(format!(
                "the ledger has format version {newer}, but this version of quorate supports only \
                 version {}: upgrade quorate",
                store::VERSION
            )));
        }
    }
    all.execute_batch(store::MARKERS).map_err(unavailable)?;
    all.execute_batch(balances::SCHEMA).map_err(unavailable)?;
    // The file stores this keyed hash, so that it can recognise the key without holding it.
    let check = key.map(|key| key.tag(b"quorate.ledger.key.v1\0").as_bytes().to_vec());
    let found = all
        .query_row(
            "SELECT chain_id, first_nonce, key_check FROM ledger",
            [],
            |row| {
                let Wide(first_nonce) = row.get(1)?;
                let chain_id = row.get(0)?;
                let identity = Identity {
                    chain_id,
                    first_nonce,
                    assets: Assets::default(),
                    clock_ahead_ms: 0,
                };
                Ok((identity, row.get::<_, Option<Vec<u8>>>(2)?))
            },
        )
        .optional()
        .map_err(unavailable)?;
    match found {
        None => {
            all.execute(
                "INSERT INTO ledger (only_row, chain_id, first_nonce) VALUES (1, ?1, ?2)",
                params![own.chain_id, Wide(own.first_nonce)],
            )
            .and_then(|_| store::write_genesis(&all, own))
            .map_err(unavailable)?;
        }
        Some((found, _))
            if (&found.chain_id, found.first_nonce) != (&own.chain_id, own.first_nonce) =>
        {
            let name = |it: &Identity| format!("{}, first nonce {}", it.chain_id, it.first_nonce);
            return Err(ChainError::OtherChain {
                found: name(&found),
                expected: name(own),
            });
        }
        Some((_, Some(other))) if check.as_ref().is_some_and(|check| *check != other) => {
            return Err(ChainError::Key(
                "the ledger was created with a different key".into(),
            ));
        }
        Some(_) => {}
    }
    if check.is_some() {
        all.execute("UPDATE ledger SET key_check = ?1", [check])
            .map_err(unavailable)?;
    }
    all.commit().map_err(unavailable)
}

fn is_held(all: &Sql<'_>) -> rusqlite::Result<bool> {
    all.query_row("SELECT held FROM ledger", [], |row| row.get(0))
}

/// Mines a block of the ready transactions, and then the empty blocks that follow it.
fn mine_all(all: &Sql<'_>, identity: &Identity, auto_blocks: u32) -> rusqlite::Result<()> {
    if store::mine(all, identity, false)? {
        for _ in 0..auto_blocks {
            store::mine(all, identity, true)?;
        }
    }
    Ok(())
}

/// Adds the file's path to an error.
fn in_file(path: &Path, error: ChainError) -> ChainError {
    match error {
        ChainError::Unavailable(why) => {
            ChainError::Unavailable(format!("{}: {why}", path.display()))
        }
        error => error,
    }
}

fn unavailable(error: rusqlite::Error) -> ChainError {
    quorate_sqlite::failed_writes::note("the development ledger", &error);
    ChainError::Unavailable(error.to_string())
}

impl Ledger {
    async fn ask_one(&self, ask: ChainAsk) -> ChainAnswer {
        let answer = self.ask_all(vec![ask]).await.pop();
        answer.unwrap_or_else(|| ChainAnswer::Unavailable("the ledger returned no answer".into()))
    }
}

#[async_trait]
impl Chain for Ledger {
    async fn look_up(&self, reservation: Reservation, hint: LookHint) -> ChainAnswer {
        self.ask_one(ChainAsk::Look { reservation, hint }).await
    }

    async fn plan_for(&self, _: Arc<Work>) -> ChainAnswer {
        no_attempts()
    }

    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        self.run(move |connection| store::recent(connection, limit).map_err(unavailable))
            .await
    }

    fn parts(&self) -> Parts<'_> {
        Parts {
            books: Some(self),
            ..Parts::NONE
        }
    }

    fn kind(&self) -> &'static str {
        "ledger"
    }
}

#[async_trait]
impl SigningChain for Ledger {
    async fn sign_attempt(&self, _: Arc<Attempt>) -> ChainAnswer {
        no_attempts()
    }

    async fn send(&self, delivery: Delivery) -> ChainAnswer {
        self.ask_one(ChainAsk::Deliver(delivery)).await
    }

    /// The ledger executes a delivery within the request, so it keeps none.
    fn recall_sends(&self) {}

    async fn ask_all(&self, asks: Vec<ChainAsk>) -> Vec<ChainAnswer> {
        let (ledger, count) = (self.clone(), asks.len());
        let reads = asks.iter().all(|ask| matches!(ask, ChainAsk::Look { .. }));
        let is_quick = reads && count <= FEW_LOOKS;
        let answers = match is_quick.then(|| self.connection.try_lock()) {
            Some(Ok(mut file)) => self
                .answer(&mut file, &asks)
                .map_err(|it| in_file(&self.path, it)),
            _ => self.run(move |file| ledger.answer(file, &asks)).await,
        };
        answers.unwrap_or_else(|error| vec![ChainAnswer::Unavailable(error.to_string()); count])
    }
}

#[async_trait]
impl Books for Ledger {
    async fn balance(&self, token: Token) -> Result<u128, ChainError> {
        let asset = self.identity.assets.find(&token).cloned();
        let (asset, account) = (asset.map_err(ChainError::Settings)?, self.account.clone());
        self.run(move |file| balances::of(file, &account, &asset).map_err(unavailable))
            .await
    }

    async fn transaction(
        &self,
        hash: &[u8; 32],
        block: u64,
    ) -> Result<Kept<ChainTransaction>, ChainError> {
        Ok(Ok(ChainTransaction::direct(*hash, block)))
    }

    /// Only a block with payments has a time.
    async fn block_time_ms(&self, number: u64) -> Result<Kept<u64>, ChainError> {
        self.run(move |file| balances::time_ms(file, number).map_err(unavailable))
            .await
            .map(Ok)
    }

    async fn spare_turn(&self) {}

    async fn history(&self) -> Result<Box<dyn History>, ChainError> {
        Ok(Box::new(history::Past(self.clone())))
    }
}

#[cfg(test)]
#[async_trait]
impl quorate_chain::faults::Faults for Ledger {
    async fn hold(&self, hold: bool) -> Result<(), ChainError> {
        self.change(move |all| all.execute("UPDATE ledger SET held = ?1", [hold]).map(drop))
            .await
    }

    async fn mine(&self, blocks: u32) -> Result<(), ChainError> {
        let identity = Arc::clone(&self.identity);
        self.change(move |all| {
            for _ in 0..blocks {
                store::mine(all, &identity, true)?;
            }
            Ok(())
        })
        .await
    }

    async fn drop_waiting(&self) -> Result<(), ChainError> {
        self.change(|all| all.execute("DELETE FROM waiting", []).map(drop))
            .await
    }

    async fn reorganise(&self, depth: u32, keep: bool) -> Result<(), ChainError> {
        self.change(move |all| store::undo(all, depth, keep)).await
    }

    async fn take_nonce(
        &self,
        account: &str,
        nonce: u64,
        payload: &[u8],
    ) -> Result<(), ChainError> {
        let transaction = Transaction {
            chain_id: self.identity.chain_id.clone(),
            account: account.into(),
            nonce,
            // A third party pays whatever it takes.
            attempt: u32::MAX,
            payload: payload.to_vec(),
        };
        let raw = self.key.as_ref().and_then(|key| transaction.sign(key));
        let raw = raw.ok_or_else(|| ChainError::Key("there is no key".into()))?;
        let (identity, auto_blocks) = (Arc::clone(&self.identity), self.auto_blocks);
        self.change(move |all| {
            store::enqueue(all, &identity, &transaction, &raw)?;
            match is_held(all)? {
                true => Ok(()),
                false => mine_all(all, &identity, auto_blocks),
            }
        })
        .await
    }

    async fn revert_next(&self) -> Result<(), ChainError> {
        self.change(|all| {
            all.execute("UPDATE ledger SET revert_next = 1", [])
                .map(drop)
        })
        .await
    }
}
