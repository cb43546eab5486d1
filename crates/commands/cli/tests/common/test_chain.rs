//! The chains on which [`super::club`] and [`super::by_hand`] set up clusters.

use std::time::Duration;

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Anvil, AnvilOptions, Bitcoin, BitcoinProxy, Blocks, Geth, Relay};
use serde_json::{Value, json};

use super::trustee::{Trustee, change_rules};
use super::{run, text, until};

pub(crate) const ETHER: u128 = 1_000_000_000_000_000_000;

/// What a set-up needs from a chain.
pub(crate) trait TestChain {
    /// The proxy through which one trustee reaches the chain.
    type Endpoint;

    /// The value of `--chain`.
    fn name(&self) -> &str;

    /// The flags that name the network, and the URL of its endpoint.
    fn network(&self) -> Option<(String, String)>;

    /// Starts the endpoint of the trustee with this index, and returns its flags for `setup join`.
    fn connect(&self, at: usize) -> (Self::Endpoint, String);

    /// A trustee whose timers suit this chain.
    fn trustee(&self, name: &'static str) -> Trustee {
        Trustee::new(name)
    }

    fn fund_wallets(&self, _wallets: &[&str]) {}

    /// Does what the account needs before the nodes start.
    fn create_account(&self, _founder: &Trustee) {}

    /// Does what the account needs once the nodes run.
    fn open_account(&self, _all: &[Trustee]) {}
}

/// A chain that needs no server: `ledger` or `none`.
pub(crate) struct Serverless(pub(crate) &'static str);

impl TestChain for Serverless {
    type Endpoint = ();

    fn name(&self) -> &str {
        self.0
    }

    fn network(&self) -> Option<(String, String)> {
        None
    }

    fn connect(&self, _: usize) -> ((), String) {
        ((), String::new())
    }
}

/// Starts a chain on which a block is final two blocks later.
pub(crate) fn start_anvil(block_time: Duration) -> Anvil {
    Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(block_time),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    })
}

#[track_caller]
pub(crate) fn address(json: &Value) -> ChainAddress {
    text(json).parse().expect("an address")
}

/// An Ethereum node, on which an account begins with 100 ether.
pub(crate) enum Ethereum<'a> {
    /// The trustees reach anvil at this URL, which may be that of a proxy.
    Anvil(&'a Anvil, String),
    Geth(&'a Geth),
}

impl Ethereum<'_> {
    fn fund(&self, to: &str) {
        let to = to.parse().expect("an address");
        match self {
            Self::Anvil(anvil, _) => anvil.set_balance(to, 100 * ETHER),
            Self::Geth(geth) => geth.send(to, 100 * ETHER, &[]),
        }
    }
}

impl TestChain for Ethereum<'_> {
    type Endpoint = ();

    fn name(&self) -> &str {
        "ethereum"
    }

    fn network(&self) -> Option<(String, String)> {
        Some(match self {
            Self::Anvil(_, url) => ("--chain-id 31337".into(), url.clone()),
            Self::Geth(geth) => (format!("--chain-id {}", Geth::CHAIN_ID), geth.endpoint()),
        })
    }

    fn connect(&self, _: usize) -> ((), String) {
        let (_, url) = self.network().expect("a network");
        ((), format!("--rpc-url {url}"))
    }

    fn fund_wallets(&self, wallets: &[&str]) {
        wallets.iter().for_each(|it| self.fund(it));
    }

    fn create_account(&self, founder: &Trustee) {
        let config = founder.config;
        let [first, again] =
            [(); 2].map(|()| run(&founder.home, &format!("safe create --config {config}")));
        assert_eq!([&first["made"], &again["made"]], [true, false]);
        self.fund(text(&first["account"]));
        match self {
            Self::Anvil(anvil, _) => anvil.mine(3),
            Self::Geth(geth) => until("the account to be final", || {
                let code = geth.try_ask("eth_getCode", json!([first["account"], "finalized"]));
                (code.ok()? != "0x").then_some(())
            }),
        }
        founder.until_json(&format!("chain check --config {config}"), |_| true);
    }
}

impl TestChain for &Bitcoin {
    type Endpoint = BitcoinProxy;

    fn name(&self) -> &str {
        "bitcoin"
    }

    fn network(&self) -> Option<(String, String)> {
        Some(("--network regtest".into(), self.endpoint()))
    }

    /// Every second endpoint has the profile of Bitcoin Core.
    fn connect(&self, at: usize) -> (BitcoinProxy, String) {
        let proxy = [BitcoinProxy::plain, BitcoinProxy::core][at % 2](self);
        let mut flags = format!("--rpc-url {}", proxy.endpoint());
        if proxy.cookie_path().exists() {
            flags += &format!(" --rpc-cookie-path {}", proxy.cookie_path().display());
        }
        (proxy, flags)
    }

    fn trustee(&self, name: &'static str) -> Trustee {
        let mut trustee = Trustee::new(name);
        trustee.set("chain.gather_ms", "500");
        trustee
    }

    /// Deposits 10 BTC, and makes that coin the root.
    fn open_account(&self, all: &[Trustee]) {
        let root = self.fund(&all[0].account(), 1_000_000_000);
        self.mine(6);
        change_rules(all, &format!("--no-handover --start {root}"), || ());
    }
}

/// The value of `--chain`, the native asset's symbol, and its decimals.
pub(crate) fn facts(chain: Devnet) -> (&'static str, &'static str, u32) {
    match chain {
        Devnet::Cosmos(_) => ("cosmos", "ATOM", 6),
        Devnet::Solana(_) => ("solana", "SOL", 9),
    }
}

/// Gives an address at least so many ATOM or SOL.
pub(crate) fn fund(chain: Devnet, address: &str, whole: u128) {
    chain
        .fund(&[(address.into(), whole * 10_u128.pow(facts(chain).2))])
        .expect("money");
}

impl TestChain for Devnet {
    type Endpoint = Relay;

    fn name(&self) -> &str {
        facts(*self).0
    }

    fn network(&self) -> Option<(String, String)> {
        Some(("--network local".into(), self.url()))
    }

    fn connect(&self, _: usize) -> (Relay, String) {
        let relay = Relay::before(self.port());
        let flags = format!("--rpc-url {}", relay.url());
        (relay, flags)
    }

    /// Its node polls once in each block, and every 15 s while it is idle.
    fn trustee(&self, name: &'static str) -> Trustee {
        let mut trustee = Trustee::new(name);
        trustee.set("chain.poll_ms", "250");
        trustee
    }

    fn fund_wallets(&self, wallets: &[&str]) {
        let amounts = wallets.iter().map(|&it| (it.into(), 100_000_000_000));
        self.fund(&Vec::from_iter(amounts)).expect("money");
    }

    fn create_account(&self, founder: &Trustee) {
        if matches!(self, Self::Solana(_)) {
            founder.run(&format!("chain create --config {}", founder.config));
        }
    }

    /// Gives the account 1,000 ATOM or SOL.
    fn open_account(&self, all: &[Trustee]) {
        fund(*self, &all[0].account(), 1_000);
    }
}
