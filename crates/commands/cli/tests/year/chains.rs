//! The chain of each account. The test deposits and reads balances here, without the product.

use std::time::Duration;

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Anvil, Bitcoin, DevnetNode};

use crate::common::test_chain::{ETHER, start_anvil};

pub(super) enum Chain {
    Ethereum(Anvil),
    Bitcoin(Bitcoin),
    Cosmos(DevnetNode),
}

pub(super) struct Account {
    pub(super) name: &'static str,
    pub(super) chain: Chain,
    pub(super) url: String,
    /// The value of `--on`.
    pub(super) on: String,
    pub(super) symbol: &'static str,
    /// The smallest units in one coin.
    pub(super) coin: u128,
}

impl Account {
    pub(super) fn start(name: &'static str) -> Self {
        let chain = match name {
            "bitcoin" => Chain::Bitcoin(Bitcoin::start()),
            "hub" => Chain::Cosmos(DevnetNode::start(Devnet::Cosmos, 1000, "")),
            _ => Chain::Ethereum(start_anvil(Duration::from_secs(1))),
        };
        let (url, network, symbol, coin) = match &chain {
            Chain::Ethereum(it) => (it.endpoint(), "ethereum:31337", "ETH", ETHER),
            Chain::Bitcoin(it) => (it.endpoint(), "bitcoin:regtest", "BTC", 100_000_000),
            Chain::Cosmos(it) => (it.chain.url(), "cosmos:local", "ATOM", 1_000_000),
        };
        let on = format!("{name}={network}");
        Self {
            name,
            chain,
            url,
            on,
            symbol,
            coin,
        }
    }

    pub(super) fn payee(&self, number: u32) -> String {
        match &self.chain {
            Chain::Ethereum(_) => format!("0x{}", number.to_string().repeat(40)),
            Chain::Bitcoin(_) => Bitcoin::payee(number),
            Chain::Cosmos(it) => it.chain.payee(number),
        }
    }

    /// Gives an empty address so many coins.
    pub(super) fn fund(&self, address: &str, coins: u128) {
        let units = coins * self.coin;
        match &self.chain {
            Chain::Ethereum(it) => it.set_balance(address.parse().expect("an address"), units),
            Chain::Bitcoin(it) => {
                it.fund(address, units.try_into().expect("an amount"));
                it.mine(6);
            }
            Chain::Cosmos(it) => it.chain.fund(&[(address.into(), units)]).expect("money"),
        }
    }

    pub(super) fn balance(&self, address: &str) -> u128 {
        match &self.chain {
            Chain::Ethereum(it) => it.balance(address.parse().expect("an address")),
            Chain::Bitcoin(it) => unspent(it, address).into(),
            Chain::Cosmos(it) => it.chain.balance(address).expect("a balance"),
        }
    }

    /// Makes Bitcoin's waiting transactions final. The other chains grow by themselves.
    pub(super) fn mine(&self) {
        if let Chain::Bitcoin(it) = &self.chain
            && !it.mempool().is_empty()
        {
            it.mine(6);
        }
    }
}

fn unspent(chain: &Bitcoin, address: &str) -> u64 {
    let address: bitcoin::Address<_> = address.parse().expect("an address");
    let (script, mut coins) = (address.assume_checked().script_pubkey(), Vec::new());
    for tx in chain.transactions() {
        coins.retain(|(coin, _)| tx.input.iter().all(|it| it.previous_output != *coin));
        for (vout, output) in (0..)
            .zip(&tx.output)
            .filter(|it| it.1.script_pubkey == script)
        {
            coins.push((
                bitcoin::OutPoint::new(tx.compute_txid(), vout),
                output.value.to_sat(),
            ));
        }
    }
    coins.iter().map(|it| it.1).sum()
}
