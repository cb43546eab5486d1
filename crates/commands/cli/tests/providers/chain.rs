//! The four test chains as one type, on which each trustee has a provider of its own.

use std::cell::RefCell;
use std::ops::Range;

use bitcoin::Amount;
use quorate_testkit::devnet::Devnet;
use quorate_testkit::regtest::{Regtest, output};
use quorate_testkit::servers::provider::Provider;
use quorate_testkit::servers::{Anvil, Bitcoin, BitcoinProxy};
use serde_json::{Value, json};

use crate::common::test_chain::{ETHER, Ethereum, TestChain, address, facts};
use crate::common::text;
use crate::common::trustee::{CONFIG, Trustee};

#[derive(Clone, Copy)]
pub(crate) enum Chain<'a> {
    Ethereum(&'a Anvil),
    /// Each trustee's provider runs one of these proxies as its node.
    Bitcoin(&'a Bitcoin, &'a [BitcoinProxy]),
    Devnet(Devnet),
}

impl Chain<'_> {
    /// The value of `--chain`, the native asset's symbol, and its decimals.
    pub(crate) fn facts(self) -> (&'static str, &'static str, u32) {
        match self {
            Self::Ethereum(_) => ("ethereum", "ETH", 18),
            Self::Bitcoin(..) => ("bitcoin", "BTC", 8),
            Self::Devnet(it) => facts(it),
        }
    }

    /// Starts a provider for the trustee with this index.
    pub(crate) fn provider(self, at: usize) -> Provider {
        Provider::before(match self {
            Self::Ethereum(it) => it.port(),
            Self::Bitcoin(_, all) => Regtest::at(&all[at].endpoint()).expect("a URL").0,
            Self::Devnet(it) => it.port(),
        })
    }

    pub(crate) fn url(self, of: &Provider) -> String {
        match self {
            Self::Bitcoin(..) => Regtest(of.port).url(),
            _ => format!("http://127.0.0.1:{}", of.port),
        }
    }

    pub(crate) fn payee(self, invoice: u32) -> String {
        match self {
            Self::Ethereum(_) => format!("0x{:040}", 1_000_000 + invoice),
            Self::Bitcoin(..) => Bitcoin::payee(invoice),
            Self::Devnet(it) => it.payee(invoice),
        }
    }

    /// The amount of an invoice in the smallest unit.
    pub(super) fn units(self, invoice: u32) -> u128 {
        10_u128.pow(self.facts().2) / 100 + u128::from(invoice)
    }

    /// The amount of an invoice as people write it, without the asset.
    pub(super) fn amount(self, invoice: u32) -> String {
        let (_, _, decimals) = self.facts();
        format!("0.{:01$}", self.units(invoice), decimals as usize)
    }

    /// What an address has. On Bitcoin, this is all that it has received.
    pub(crate) fn balance(self, of: &str) -> u128 {
        match self {
            Self::Ethereum(it) => it.balance(of.parse().expect("an address")),
            Self::Bitcoin(it, _) => it.received(of).into_iter().map(u128::from).sum(),
            Self::Devnet(it) => it.balance(of).expect("a balance"),
        }
    }

    /// The first of these invoices whose payee has not received exactly its amount.
    pub(super) fn not_paid_once(self, mut invoices: Range<u32>) -> Option<u32> {
        let Self::Bitcoin(chain, _) = self else {
            return invoices.find(|it| self.balance(&self.payee(*it)) != self.units(*it));
        };
        // Reading all blocks for each invoice would take longer than paying it.
        let all = Vec::from_iter(chain.transactions().into_iter().flat_map(|it| it.output));
        invoices.find(|it| {
            let owed = output(&self.payee(*it), self.units(*it) as u64).expect("an output");
            all.iter()
                .filter(|it| it.script_pubkey == owed.script_pubkey)
                .ne([&owed])
        })
    }

    /// The price in the transaction that has paid an invoice: in wei for one gas, in satoshis for
    /// 1,000 vB, in uatom for a million gas, or Solana's priority fee in lamports.
    pub(super) fn price_paid(self, invoice: u32) -> u128 {
        let payee = self.payee(invoice);
        let list = |it: &Value| it.as_array().cloned().expect("a list");
        match self {
            Self::Ethereum(chain) => {
                let block =
                    |at| chain.ask("eth_getBlockByNumber", json!([format!("{at:#x}"), true]));
                let mut all = (0..=self.height())
                    .rev()
                    .flat_map(|at| list(&block(at)["transactions"]));
                let paid = all.find(|it| text(&it["input"]).contains(&payee[2..]));
                number(&paid.expect("a payment")["gasPrice"])
            }
            Self::Bitcoin(chain, _) => {
                let all = chain.transactions();
                let owed = output(&payee, self.units(invoice) as u64).expect("an output");
                let paid = all
                    .iter()
                    .find(|it| it.output.contains(&owed))
                    .expect("a payment");
                let coins = paid.input.iter().map(|it| it.previous_output).map(|coin| {
                    let parent = all.iter().find(|it| it.compute_txid() == coin.txid);
                    parent.expect("a parent").output[coin.vout as usize].value
                });
                let fee = coins.sum::<Amount>() - paid.output.iter().map(|it| it.value).sum();
                u128::from(fee.to_sat()) * 1_000 / paid.vsize() as u128
            }
            Self::Devnet(chain @ Devnet::Cosmos(_)) => {
                let query = json!({"query": format!("transfer.recipient='{payee}'")});
                let paid =
                    &chain.ask("tx_search", query).expect("a payment")["txs"][0]["tx_result"];
                let mut all = list(&paid["events"])
                    .into_iter()
                    .flat_map(|it| list(&it["attributes"]));
                let fee = all.find(|it| it["key"] == "fee").expect("a fee");
                number(&fee["value"]) * 1_000_000 / number(&paid["gas_wanted"])
            }
            Self::Devnet(chain) => {
                let found = list(
                    &chain
                        .ask("getSignaturesForAddress", json!([payee]))
                        .expect("a list"),
                );
                let paid = found
                    .iter()
                    .find(|it| it["err"].is_null())
                    .expect("a payment");
                let params = json!([paid["signature"], {"maxSupportedTransactionVersion": 1}]);
                let paid = chain.ask("getTransaction", params).expect("a transaction");
                number(&paid["meta"]["fee"])
                    - 5_000 * list(&paid["transaction"]["signatures"]).len() as u128
            }
        }
    }

    /// The number of the latest block.
    pub(super) fn height(self) -> u64 {
        match self {
            Self::Ethereum(it) => it.height("latest"),
            Self::Bitcoin(it, _) => it.height(),
            Self::Devnet(it @ Devnet::Cosmos(_)) => {
                let status = it.ask("status", json!({})).expect("a status");
                number(&status["sync_info"]["latest_block_height"]) as u64
            }
            Self::Devnet(it) => number(&it.ask("getSlot", json!([])).expect("a slot")) as u64,
        }
    }

    /// Makes a block on the chain that makes none by itself.
    pub(crate) fn advance(self) {
        if let Self::Bitcoin(it, _) = self {
            it.mine(1);
        }
    }
}

/// Reads a number in any of the forms that the chains use.
#[track_caller]
pub(super) fn number(json: &Value) -> u128 {
    let digits = json.to_string().replace('"', "").replace("uatom", "");
    match digits.strip_prefix("0x") {
        Some(it) => u128::from_str_radix(it, 16),
        None => digits.parse(),
    }
    .expect(&digits)
}

/// A chain for a set-up, and the gas wallets that it has funded.
pub(super) struct Hosted<'a>(pub(super) Chain<'a>, pub(super) RefCell<Vec<String>>);

impl TestChain for Hosted<'_> {
    type Endpoint = Provider;

    fn name(&self) -> &str {
        self.0.facts().0
    }

    fn network(&self) -> Option<(String, String)> {
        match self.0 {
            Chain::Ethereum(it) => Ethereum::Anvil(it, it.endpoint()).network(),
            Chain::Bitcoin(it, _) => it.network(),
            Chain::Devnet(it) => it.network(),
        }
    }

    fn connect(&self, at: usize) -> (Provider, String) {
        let provider = self.0.provider(at);
        let flags = format!("--rpc-url {}", self.0.url(&provider));
        (provider, flags)
    }

    fn fund_wallets(&self, wallets: &[&str]) {
        self.1
            .replace(wallets.iter().map(|&it| it.into()).collect());
        match self.0 {
            Chain::Ethereum(it) => Ethereum::Anvil(it, it.endpoint()).fund_wallets(wallets),
            Chain::Bitcoin(..) => {}
            Chain::Devnet(it) => it.fund_wallets(wallets),
        }
    }

    fn create_account(&self, founder: &Trustee) {
        match self.0 {
            // A statement explains only ether that has come with a transaction.
            Chain::Ethereum(it) => {
                let account =
                    address(&founder.run(&format!("safe create --config {CONFIG}"))["account"]);
                it.send(&Anvil::wallet(0), account, 100 * ETHER, &[])
                    .expect("a deposit");
                it.mine(3);
            }
            Chain::Bitcoin(..) => {}
            Chain::Devnet(it) => it.create_account(founder),
        }
    }

    fn open_account(&self, all: &[Trustee]) {
        match self.0 {
            Chain::Ethereum(_) => {}
            Chain::Bitcoin(it, _) => it.open_account(all),
            Chain::Devnet(it) => it.open_account(all),
        }
    }
}
