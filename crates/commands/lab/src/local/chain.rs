//! Runs the chain of a local cluster. The chain is private and produces blocks by itself.
//! On Ethereum, it has the contracts that the paying account needs.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;
use quorate_chain_ethereum::encoding::{Quantity, quantity};
use quorate_chain_ethereum::{Endpoints, RpcError};
use quorate_ethereum_rules::{Amount, ChainAddress, SafeRules as _};
use quorate_protocol::Rules;
use quorate_testkit::devnet::Devnet;
use quorate_testkit::regtest::{self, BTCD_FLAGS, Regtest};
use quorate_wire::v1::ChainKind;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::btcd::{self, Miner};
use super::devnet::{COSMOS_PAYEES, SOLANA_PAYEES};
use super::tool::{Running, Tool, claim_port, find};
use crate::failure::{Failure, Outcome};

/// How long geth may take to put a transfer into a block.
const PATIENCE: Duration = Duration::from_secs(60);

/// The software of a local chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Software {
    /// Foundry's test node. A block is final after two seconds
    Anvil,
    /// go-ethereum in development mode. Every 32nd block finalises the blocks before it
    Geth,
    /// btcd on the regtest network. A payment is final after three blocks, which take a second each
    Bitcoin,
    /// A node made of the Cosmos SDK's modules, with a block each second
    Cosmos,
    /// Solana's runtime and token programs in LiteSVM. A slot is final after a second
    Solana,
}

/// The hard fork of a new geth chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Fork {
    /// Uses the gas prices from before Amsterdam
    Osaka,
    /// New storage slots and accounts cost several times as much gas as in Osaka
    Amsterdam,
}

impl Software {
    /// The name of the program and of its directory.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Anvil => "anvil",
            Self::Geth => "geth",
            Self::Bitcoin => "btcd",
            Self::Cosmos => "cosmos-node",
            Self::Solana => "solana-node",
        }
    }

    /// The value of `--chain`.
    pub(crate) fn flag(self) -> &'static str {
        match self {
            Self::Bitcoin => "bitcoin",
            _ => self.name().trim_end_matches("-node"),
        }
    }

    /// The chain's name, and the symbol of its native asset.
    pub(crate) fn chain(self) -> (&'static str, &'static str) {
        match self {
            Self::Anvil | Self::Geth => ("Ethereum", "ETH"),
            Self::Bitcoin => ("Bitcoin", "BTC"),
            Self::Cosmos => ("Cosmos", "ATOM"),
            Self::Solana => ("Solana", "SOL"),
        }
    }

    /// The kind of chain.
    pub(crate) fn kind(self) -> ChainKind {
        match self {
            Self::Anvil | Self::Geth => ChainKind::Ethereum,
            Self::Bitcoin => ChainKind::Bitcoin,
            Self::Cosmos => ChainKind::Cosmos,
            Self::Solana => ChainKind::Solana,
        }
    }

    /// The faucet of a Cosmos or Solana node at this URL.
    pub(super) fn devnet(self, url: &str) -> Option<Devnet> {
        let port = url.rsplit(':').next()?.parse().ok()?;
        match self {
            Self::Cosmos => Some(Devnet::Cosmos(port)),
            Self::Solana => Some(Devnet::Solana(port)),
            _ => None,
        }
    }

    /// The chain id that an Ethereum node uses by default.
    pub(super) fn chain_id(self) -> u64 {
        if self == Self::Geth { 1_337 } else { 31_337 }
    }

    /// The software that a local cluster was made for, or `None` on the embedded ledger.
    pub(crate) fn of(rules: &Rules) -> Option<Self> {
        match rules.safe() {
            Some(safe) if safe.chain_id == Self::Geth.chain_id() => Some(Self::Geth),
            Some(_) => Some(Self::Anvil),
            None => Self::value_variants()
                .iter()
                .copied()
                .find(|it| it.kind() == rules.chain().kind()),
        }
    }

    /// The example payees: acme, globex, and a stranger who is in no address book.
    pub(crate) fn payees(self) -> [&'static str; 3] {
        match self {
            Self::Bitcoin => btcd::PAYEES,
            Self::Cosmos => COSMOS_PAYEES,
            Self::Solana => SOLANA_PAYEES,
            // These are among anvil's default accounts.
            Self::Anvil | Self::Geth => [
                "0x70997970C51812dc3A010C7d01b50e0d17dc79C8",
                "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC",
                "0x90F79bf6EB2c4f870365E785982E1f101E93b906",
            ],
        }
    }

    /// A file that `tools/setup` installs for it.
    fn needs(self, file: &str) -> Outcome<PathBuf> {
        let part = if self == Self::Anvil {
            "chain"
        } else {
            self.flag()
        };
        find(file).ok_or_else(|| {
            let name = file.trim_start_matches("bin/");
            Failure::failed(format!("{name} is not installed on this machine")).hint(format!(
                "run `tools/setup {part}` in a checkout to install it. If this program was not built \
                 there, set QUORATE_TOOLS_DIR to the checkout's target/tools"
            ))
        })
    }
}

/// The genesis of `tools/setup chain`, as far as it is read here.
#[derive(Deserialize)]
struct Genesis {
    alloc: BTreeMap<String, Contract>,
}

#[derive(Deserialize)]
struct Contract {
    #[serde(default)]
    code: String,
}

/// A running node of a chain.
pub(crate) struct LocalChain {
    url: String,
    running: Running,
    miner: Option<Miner>,
    /// Reserves its port.
    _claim: UdpSocket,
}

impl LocalChain {
    /// Starts a node that keeps its chain in `dir`. `fork` applies to geth.
    ///
    /// # Errors
    /// When the node or the contracts are missing on this machine, or it does not start.
    pub(crate) async fn start(software: Software, fork: Option<Fork>, dir: &Path) -> Outcome<Self> {
        let mut tool = Tool {
            name: software.name(),
            binary: software.needs(&format!("bin/{}", software.name()))?,
            args: Vec::new(),
            dir,
            // anvil and geth write their chain to disk when they are asked to end. btcd keeps
            // nothing, and never ends by itself once its directory has been deleted.
            end: if software == Software::Bitcoin {
                "-9"
            } else {
                "-TERM"
            },
            not_for_it: &format!("{}_", software.name().to_uppercase()),
        };
        let (port, claim) = claim_port().map_err(|e| tool.cannot(&e))?;
        let (flags, place, contracts) = match software {
            // Nodes ask for the state at the last final block, which may be before a restart.
            Software::Anvil => (
                format!(
                    "--host 127.0.0.1 --port {port} --block-time 1 --slots-in-an-epoch 1 --preserve-historical-states --quiet --state"
                ),
                dir.join("chain.json"),
                contracts()?,
            ),
            Software::Geth => (
                format!(
                    "--dev --dev.period 1 --http --http.addr 127.0.0.1 --http.port {port} --ipcdisable --nodiscover --maxpeers 0 --cache 256 --verbosity 2 --datadir"
                ),
                init_geth(&tool, fork).await?,
                BTreeMap::new(),
            ),
            Software::Bitcoin => (
                format!(
                    "{BTCD_FLAGS} --rpclisten=127.0.0.1:{port} --miningaddr={} --datadir",
                    regtest::faucet()
                ),
                dir.to_owned(),
                BTreeMap::new(),
            ),
            Software::Cosmos => (
                Devnet::Cosmos(port).flags(1_000),
                dir.to_owned(),
                BTreeMap::new(),
            ),
            Software::Solana => (
                Devnet::Solana(port).flags(400),
                dir.to_owned(),
                BTreeMap::new(),
            ),
        };
        tool.args = flags.split(' ').map(str::to_owned).collect();
        tool.args.push(place.display().to_string());
        if software == Software::Bitcoin {
            tool.args.push(format!("--logdir={}", dir.display()));
            return Ok(Self {
                url: Regtest(port).url(),
                running: tool.start(port).await?,
                miner: Some(Miner::start(Regtest(port), dir).await?),
                _claim: claim,
            });
        }
        let url = format!("http://127.0.0.1:{port}");
        let faucet = Faucet::at(&url)?;
        let running = tool.start(port).await?;
        for (address, Contract { code }) in contracts.iter().filter(|(_, it)| !it.code.is_empty()) {
            faucet
                .ask::<Value>("anvil_setCode", json!([address, code]))
                .await?;
        }
        Ok(Self {
            url,
            running,
            miner: None,
            _claim: claim,
        })
    }

    /// Where it answers.
    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Ends it, with its chain on disk.
    pub(crate) async fn stop(self) {
        if let Some(miner) = self.miner {
            miner.stop().await;
        }
        self.running.stop().await;
    }
}

fn contracts() -> Outcome<BTreeMap<String, Contract>> {
    let path = Software::Anvil.needs("safe-genesis.json")?;
    let genesis: Genesis =
        serde_json::from_slice(&crate::files::read(&path)?).map_err(|error| {
            Failure::failed(format!("{} is damaged: {error}", path.display()))
                .hint("delete it and run tools/setup chain")
        })?;
    Ok(genesis.alloc)
}

/// Writes the genesis of a new chain, and returns geth's data directory.
async fn init_geth(tool: &Tool<'_>, fork: Option<Fork>) -> Outcome<PathBuf> {
    let name = |fork| {
        if fork == Fork::Osaka {
            "osaka"
        } else {
            "amsterdam"
        }
    };
    let mut all = [Fork::Osaka, Fork::Amsterdam].into_iter();
    if let Some(made) = all.find(|made| tool.dir.join(name(*made)).exists()) {
        if fork.is_some_and(|fork| fork != made) {
            return Err(Failure::usage(format!(
                "the chain in {} was created with --fork {}",
                tool.dir.display(),
                name(made)
            ))
            .hint("remove --fork, or replace the cluster with --clean"));
        }
        return Ok(tool.dir.join(name(made)));
    }
    let name = name(fork.unwrap_or(Fork::Amsterdam));
    let genesis = Software::Geth.needs(&format!("geth-{name}.json"))?;
    // The directory gets its name only when it is complete.
    let (new, dir) = (tool.dir.join("new"), tool.dir.join(name));
    let mut init = tokio::process::Command::new(&tool.binary);
    init.arg("--datadir").arg(&new).arg("init").arg(genesis);
    let ended = init
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|e| tool.cannot(&e))?;
    if !ended.status.success() {
        let said = String::from_utf8_lossy(&ended.stderr);
        return Err(tool.cannot(&said.lines().last().unwrap_or("it printed no error")));
    }
    std::fs::rename(new, &dir).map_err(|e| tool.cannot(&e))?;
    Ok(dir)
}

/// Hands out money on a local Ethereum chain.
pub(super) struct Faucet(Endpoints);

impl Faucet {
    /// The faucet of the node at this URL.
    ///
    /// # Errors
    /// When that is not a valid URL.
    pub(super) fn at(url: &str) -> Outcome<Self> {
        let endpoint = url.parse().map_err(Failure::failed)?;
        let endpoints = Endpoints::new(vec![endpoint], None);
        Ok(Self(endpoints.map_err(Failure::failed)?))
    }

    /// Gives each address at least its amount.
    ///
    /// # Errors
    /// When the node does not do it.
    pub(super) async fn fund(&self, software: Software, all: &[(ChainAddress, Amount)]) -> Outcome {
        let mut waits = Vec::new();
        for (whom, least) in all {
            let lacks = least.0.saturating_sub(self.balance(whom).await?);
            match software {
                _ if lacks == 0 => continue,
                Software::Anvil => {
                    self.ask::<Value>(
                        "anvil_setBalance",
                        json!([whom.to_lower(), quantity(least.0)]),
                    )
                    .await?
                }
                _ => {
                    let [from]: [String; 1] = self.ask("eth_accounts", json!([])).await?;
                    let transfer =
                        json!({"from": from, "to": whom.to_lower(), "value": quantity(lacks)});
                    self.ask("eth_sendTransaction", json!([transfer])).await?
                }
            };
            waits.push((whom, least));
        }
        let began = Instant::now();
        for (whom, least) in waits {
            while self.balance(whom).await? < least.0 {
                if began.elapsed() > PATIENCE {
                    return Err(Failure::failed(format!(
                        "the local chain did not fund {whom} in time"
                    )));
                }
                sleep(Duration::from_millis(200)).await;
            }
        }
        Ok(())
    }

    async fn balance(&self, of: &ChainAddress) -> Outcome<u128> {
        let Quantity(wei) = self
            .ask("eth_getBalance", json!([of.to_lower(), "latest"]))
            .await?;
        Ok(wei)
    }

    async fn ask<T: DeserializeOwned>(&self, method: &str, params: Value) -> Outcome<T> {
        let failed = |error: RpcError| {
            Failure::failed(format!("{method} failed on the local chain: {error}"))
        };
        self.0.ask(method, params).await.map_err(failed)
    }
}
