//! Declares and reads the settings for payments on Bitcoin.

use std::path::PathBuf;

use bitcoin::OutPoint;
use quorate_chain::history::Kept;
use quorate_chain::{ChainError, Remote};
use quorate_protocol::Rules;
use quorate_protocol::attempt::Ceilings;
use quorate_settings::{ConfigError, Key, Kind, Settings};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use crate::rpc::{Rpc, RpcError};

pub(crate) const KEYS: &[Key] = &Remote::keys_with::<22>(&[
    Key::text("chain.cookie_path"),
    Key::text("chain.max_fee"),
    Key::text("chain.max_daily_fees"),
    Key::new("chain.fee_rate", Kind::Number(2, 5_000)),
    Key::new("chain.gather_ms", Kind::Number(0, 3_600_000)).or("60000"),
    Key::new("chain.poll_ms", Kind::Number(50, 60_000)),
    Key::new("chain.scan_from", Kind::Number(0, u64::MAX)),
    Key::new("chain.coins", Kind::List),
]);

/// The settings of a node whose cluster pays on Bitcoin.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct BitcoinSettings {
    #[serde(skip)]
    pub(crate) remote: Remote,
    pub(crate) cookie_path: Option<PathBuf>,
    /// The operator's own rate, in sat/vB.
    pub(crate) fee_rate: Option<u64>,
    pub(crate) gather_ms: u64,
    pub(crate) poll_ms: Option<u64>,
    pub(crate) scan_from: Option<u64>,
    /// Deposits that the scan has missed.
    #[serde(default, deserialize_with = "coins")]
    pub(crate) coins: Vec<OutPoint>,
}

impl BitcoinSettings {
    pub(crate) fn read(settings: &Settings) -> Result<Self, ConfigError> {
        Ok(Self {
            remote: Remote::read(settings)?,
            ..settings.section(KEYS, "chain")?
        })
    }

    pub(crate) fn ceilings(&self, rules: &Rules) -> Result<Ceilings, ChainError> {
        Ok(self.remote.ceilings(rules, [5, 50])?)
    }

    pub(crate) fn rpc(&self, rules: &Rules) -> Result<Rpc, ChainError> {
        let (ca, cookie) = (self.remote.ca_path.as_deref(), self.cookie_path.as_deref());
        Rpc::new(&self.remote.endpoints, ca, cookie, &rules.chain().chain_id)
    }

    /// The operator's rate, or else the estimate, in satoshis for 1,000 vB.
    pub(crate) async fn rate(&self, rpc: &Rpc) -> Result<Kept<u64>, RpcError> {
        match self.fee_rate {
            Some(rate) => Ok(Ok(rate * 1_000)),
            None => rpc.estimate().await,
        }
    }

    /// The first block to read. The genesis block has no coin that can be spent.
    pub(crate) fn first_block(&self, rules: &Rules) -> u64 {
        self.scan_from.unwrap_or(rules.chain().first_block).max(1)
    }
}

fn coins<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<OutPoint>, D::Error> {
    let read = |it: String| {
        it.parse()
            .map_err(|_| D::Error::custom(format!("must list coins as TXID:VOUT, not {it:?}")))
    };
    Vec::deserialize(from)?.into_iter().map(read).collect()
}
