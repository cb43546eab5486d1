//! A test chain with a token. The table deposits and reads balances here, without the product.

use std::time::Duration;

use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Anvil, Bitcoin, BitcoinProxy, DevnetNode};
use serde_json::json;

use crate::common::test_chain::{ETHER, fund, start_anvil};
use crate::common::text;
use crate::providers::chain::Chain;

pub(super) const CHAINS: [&str; 4] = ["ethereum", "bitcoin", "cosmos", "solana"];

pub(super) const TOKEN_DECIMALS: u32 = 6;

/// A million tokens, with which each account begins.
const TOKEN_DEPOSIT: u64 = 1_000_000_000_000;

const ERC20: ChainAddress = ChainAddress([0x70; 20]);

/// `balanceOf`, `decimals`, and a `transfer` that emits its event. An address is its balance's slot.
const ERC20_CODE: &str = concat!(
    "5f3560e01c806370a08231146025578063313ce5671460305763a9059cbb146039575f5ffd",
    "5b600435545f5260205ff3",
    "5b60065f5260205ff3",
    "5b6024353354033355602435600435540160043555",
    "6024355f5260043533",
    "7fddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef60205fa3",
    "60015f5260205ff3",
);

#[derive(Clone, Copy)]
pub(super) enum Amount {
    /// Thousandths of the native asset.
    Native(u128),
    /// Whole tokens.
    Tokens(u128),
}

/// More than an account has before [`Network::enrich`].
pub(super) const BEYOND_THE_BALANCE: Amount = Amount::Native(101_000);

enum Node {
    Ethereum(Anvil),
    Bitcoin(Bitcoin, [BitcoinProxy; 1]),
    Devnet(DevnetNode),
}

pub(super) struct Network {
    node: Node,
    /// The chain and its network, as `setup invite --on` takes them.
    pub(super) on: &'static str,
    /// The token's address. Bitcoin has none.
    pub(super) token: Option<String>,
}

impl Network {
    pub(super) fn start(chain: &str) -> Self {
        match chain {
            "ethereum" => {
                let anvil = start_anvil(Duration::from_secs(1));
                anvil.set_code(ERC20, &hex::decode(ERC20_CODE).expect("code"));
                Self {
                    node: Node::Ethereum(anvil),
                    on: "ethereum:31337",
                    token: Some(ERC20.to_string()),
                }
            }
            "bitcoin" => {
                let node = Bitcoin::start();
                let proxy = BitcoinProxy::plain(&node);
                proxy.set_estimate(Some(5));
                Self {
                    node: Node::Bitcoin(node, [proxy]),
                    on: "bitcoin:regtest",
                    token: None,
                }
            }
            "cosmos" => Self {
                node: Node::Devnet(DevnetNode::start(Devnet::Cosmos, 500, "")),
                on: "cosmos:local",
                token: Some("uusdc".into()),
            },
            "solana" => {
                let node = DevnetNode::start(Devnet::Solana, 250, "");
                let mint = node.chain.ask("test_createMint", json!([{}]));
                Self {
                    node: Node::Devnet(node),
                    on: "solana:local",
                    token: Some(text(&mint.expect("a mint")).into()),
                }
            }
            _ => panic!("{chain} is not one of {CHAINS:?}"),
        }
    }

    pub(super) fn chain(&self) -> Chain<'_> {
        match &self.node {
            Node::Ethereum(anvil) => Chain::Ethereum(anvil),
            Node::Bitcoin(node, proxies) => Chain::Bitcoin(node, proxies),
            Node::Devnet(node) => Chain::Devnet(node.chain),
        }
    }

    /// The flags that give commands an endpoint which refuses nothing. On Solana, a proposal sends
    /// a transaction.
    pub(super) fn rpc_urls(&self) -> String {
        let url = match self.chain() {
            Chain::Ethereum(anvil) => anvil.endpoint(),
            Chain::Bitcoin(node, _) => node.endpoint(),
            Chain::Devnet(devnet) => devnet.url(),
        };
        format!(" --rpc-url main={url} --rpc-url second={url}")
    }

    pub(super) fn symbol(&self) -> &'static str {
        let (_, symbol, _) = self.chain().facts();
        symbol
    }

    /// Whether a node can learn the token's decimals from the chain.
    pub(super) fn knows_decimals(&self) -> bool {
        matches!(
            self.chain(),
            Chain::Ethereum(_) | Chain::Devnet(Devnet::Solana(_))
        )
    }

    /// Gives an address 100 of the native asset. On Bitcoin, an account's root coin does that.
    pub(super) fn fund(&self, address: &str) {
        match self.chain() {
            Chain::Ethereum(anvil) => {
                anvil.set_balance(address.parse().expect(address), 100 * ETHER)
            }
            Chain::Bitcoin(..) => {}
            Chain::Devnet(devnet) => fund(devnet, address, 100),
        }
    }

    /// Gives an account enough for three payments of [`BEYOND_THE_BALANCE`].
    pub(super) fn enrich(&self, address: &str) {
        match self.chain() {
            Chain::Ethereum(anvil) => {
                anvil.set_balance(address.parse().expect(address), 350 * ETHER);
            }
            // A coin of the faucet has 50 BTC.
            Chain::Bitcoin(node, _) => {
                for _ in 0..7 {
                    node.fund(address, 4_900_000_000);
                }
                node.mine(6);
            }
            Chain::Devnet(devnet) => fund(devnet, address, 350),
        }
    }

    pub(super) fn has_payees_with_code(&self) -> bool {
        matches!(self.node, Node::Ethereum(_))
    }

    /// Makes a payee on Ethereum revert every call, or accept ether again.
    pub(super) fn let_revert(&self, payee: &str, reverts: bool) {
        let Node::Ethereum(anvil) = &self.node else {
            panic!("a payee on {} has no code", self.on);
        };
        let code: &[u8] = if reverts { &[0x5f, 0x5f, 0xfd] } else { &[] };
        anvil.set_code(payee.parse().expect(payee), code);
    }

    pub(super) fn deposit_tokens(&self, address: &str) {
        match self.chain() {
            Chain::Ethereum(anvil) => {
                let slot = abi::address(&address.parse().expect(address));
                anvil.set_storage(ERC20, &slot, &abi::number(TOKEN_DEPOSIT));
                anvil.mine(3);
            }
            Chain::Bitcoin(..) => {}
            Chain::Devnet(devnet @ Devnet::Cosmos(_)) => {
                let order = json!({"Fund": address, "Coins": format!("{TOKEN_DEPOSIT}uusdc")});
                devnet.order(order).expect("tokens");
            }
            Chain::Devnet(devnet) => {
                let params = json!([self.token, address, TOKEN_DEPOSIT]);
                devnet.ask("test_mintTo", params).expect("tokens");
            }
        }
    }

    /// An amount in its asset's smallest unit.
    pub(super) fn units(&self, amount: Amount) -> u128 {
        let (_, _, decimals) = self.chain().facts();
        match amount {
            Amount::Native(thousandths) => thousandths * 10_u128.pow(decimals - 3),
            Amount::Tokens(whole) => whole * 10_u128.pow(TOKEN_DECIMALS),
        }
    }

    /// The smallest units of the token that an address has.
    pub(super) fn tokens(&self, address: &str) -> u128 {
        match self.chain() {
            Chain::Ethereum(anvil) => {
                let word = anvil.storage(ERC20, &abi::address(&address.parse().expect(address)));
                u128::from_str_radix(&hex::encode(word), 16).expect("a balance")
            }
            Chain::Bitcoin(..) => 0,
            Chain::Devnet(devnet @ Devnet::Cosmos(_)) => {
                devnet.coins(address, "uusdc").expect("a balance")
            }
            Chain::Devnet(devnet) => {
                // Minting nothing creates the token account if it is missing, and returns it.
                let account = devnet.ask("test_mintTo", json!([self.token, address, 0]));
                let params = json!([account.expect("an account")]);
                let balance = devnet
                    .ask("getTokenAccountBalance", params)
                    .expect("a balance");
                text(&balance["value"]["amount"]).parse().expect("a number")
            }
        }
    }

    /// Makes Bitcoin's waiting transactions final. The other chains grow by themselves.
    pub(super) fn advance(&self) {
        if let Chain::Bitcoin(node, _) = self.chain() {
            node.mine(if node.mempool().is_empty() { 1 } else { 6 });
        }
    }
}
