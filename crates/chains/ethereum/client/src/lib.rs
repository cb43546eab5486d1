//! Pays decided ballots on Ethereum, from a Safe that the trustees own.
//!
//! This crate delivers and observes what the trustees have decided. It must not choose a payment's
//! nonce or payload.
//!
//! | module | job |
//! |-|-|
//! | `chain` | answer the node's requests |
//! | `rpc` | talk to Ethereum nodes, within their rate limits |
//! | `blocks`, `follower`, `account` | follow the final block, and check the account there |
//! | `balance`, `history` | read what the account holds, and what it held and received earlier |
//! | `tokens` | check that a token exists and has the expected decimals |
//! | `outcome`, `markers`, `events` | find out what became of a payment |
//! | `deliverer`, `courier`, `gas`, `fees`, `refusal`, `wallet` | send approved payments in bundles |
//! | `settings` | read the configuration, and open the chain with it |
//! | `network` | what differs between networks |
//! | `check`, `simulation`, `creation` | what commands do before a payment |
//! | `list_simulation` | simulate many payments in one request |
//! | `calls`, `batch_simulation` | encode, decode and simulate contract calls and batches |
//! | `adoption`, `survivors` | inspect a Safe that exists already, and simulate its adoption |
//! | `repair` | what the Safe's owners do after broken finality |
//! | `recovery` | empty the Safe without a node |
//! | `source`, `signature` | read the events of another chain for a watcher |

mod account;
pub mod adoption;
mod balance;
mod batch_simulation;
mod blocks;
pub mod calls;
mod chain;
mod check;
mod courier;
mod creation;
mod deliverer;
pub mod encoding;
mod events;
mod fees;
mod follower;
mod gas;
mod history;
mod list_simulation;
mod markers;
mod movements;
mod network;
mod outcome;
mod recovery;
mod refusal;
mod repair;
mod rpc;
mod settings;
mod signature;
mod simulation;
mod solidity;
mod source;
mod survivors;
#[cfg(test)]
mod tests;
mod tokens;
mod wallet;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_ethereum_rules::Safe;
use quorate_protocol::{NodeId, Rules};
use quorate_signer::AccountKey;

pub use blocks::prefer_current;
pub use chain::Ethereum;
pub use check::{check_chain, check_network};
pub use creation::{CreateError, Created, CreationOutcome, create_account, creation_calls};
pub use gas::GasError;
pub use quorate_chain::Finding;
pub use quorate_http::{BadEndpoint, Endpoint};
pub use repair::{read_safe, send_repair};
pub use rpc::{Endpoints, RpcError};
pub use settings::{CLIENT, EthereumSettings};
pub use simulation::{gas_to_send, simulate_call, unmeasured_gas};
pub use solidity::Solidity;

use self::network::Network;
use quorate_chain::ChainError;
use quorate_chain::rpc::{HISTORY_PER_DAY, LONG_STANDSTILL};

/// In wei.
const GWEI: u128 = 1_000_000_000;

fn invalid(error: impl ToString) -> ChainError {
    ChainError::Settings(error.to_string())
}

/// How many requests a node may make to all its endpoints together, and how long it waits for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requests {
    /// The most in any 24 hours. Further requests wait.
    pub max_per_day: Option<u64>,
    /// The most in a day without an open payment.
    pub idle_per_day: u64,
    /// The most for statements, exports and searches to each endpoint in any 24 hours.
    pub history_per_day: u64,
    /// How long the lower of two final heights counts although it stands still.
    pub standstill: Duration,
}

impl Default for Requests {
    /// No limit while payments are open, and otherwise one request in ten seconds.
    fn default() -> Self {
        Self {
            max_per_day: None,
            idle_per_day: 8_640,
            history_per_day: HISTORY_PER_DAY,
            standstill: LONG_STANDSTILL,
        }
    }
}

impl Requests {
    /// The time for each request of an idle node, which leaves half of a budget for payments.
    fn idle_gap(self) -> Duration {
        let per_day = self
            .idle_per_day
            .min(self.max_per_day.unwrap_or(u64::MAX) / 2);
        Duration::from_secs(86_400).div_f64(per_day.max(1) as f64)
    }
}

/// What a node needs to read the chain, to approve payments, and to deliver them.
pub struct Options {
    /// The cluster's rules: they name the chain, the account and its owners.
    pub rules: Arc<Rules>,
    /// This node.
    pub node_id: NodeId,
    /// The account's name in advised commands, if the trustee has several accounts.
    pub account_name: Option<String>,
    /// The endpoints, in order of preference. An `https` endpoint must support TLS 1.3.
    pub endpoints: Vec<Endpoint>,
    /// CA certificates of the endpoints; the system's without it.
    pub ca_path: Option<PathBuf>,
    /// Where the last accepted final block is stored. A command that only looks has none.
    pub data_dir: Option<PathBuf>,
    /// This trustee's chain key; without one nothing is approved.
    pub approver: Option<AccountKey>,
    /// What pays for gas; without one nothing is delivered.
    pub wallet: Option<AccountKey>,
    /// The most that a unit of gas may cost, in gwei.
    pub max_fee_gwei: u64,
    /// How many requests the node may make.
    pub requests: Requests,
}

impl Options {
    /// The endpoints for a command, which are used only if they serve the account's chain.
    ///
    /// # Errors
    /// [`ChainError::Settings`].
    pub fn connect(&self, safe: &Safe) -> Result<Endpoints, ChainError> {
        let endpoints = Endpoints::new(self.endpoints.clone(), self.ca_path.as_deref())?;
        Ok(endpoints.of_chain(safe.chain_id))
    }
}

/// The chain as the deliverer needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Head {
    /// The height of the latest block.
    number: u64,
    /// The clock that waits are counted by: see [`follower::pace`].
    step: u64,
    network: Network,
    /// The paying account's next nonce at the latest block.
    nonce: u64,
    /// Its next nonce at the last final block.
    final_nonce: u64,
}
