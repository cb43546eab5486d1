//! The flags and checks of `quorate` that exist only for Bitcoin.

mod access;
mod terms;

use std::fmt::Display;

pub use access::Access;
pub use bitcoin::OutPoint;
pub use quorate_chain_bitcoin::descriptor;
use quorate_protocol::Rules;
pub use terms::{BitcoinArgs, BitcoinTerms, Network};

/// Reads the value of a flag that names a coin.
pub fn parse_coin(text: &str) -> Result<OutPoint, &'static str> {
    let form = "write a coin as TXID:VOUT, which is the transaction's id in 64 hexadecimal digits \
                and the number of its output, counted from 0";
    text.trim().parse().map_err(|_| form)
}

/// The settings with which a recovery takes these coins, if any, instead of searching blocks.
pub fn only_these(coins: &[OutPoint]) -> Vec<(String, String)> {
    if coins.is_empty() {
        return Vec::new();
    }
    let list = Vec::from_iter(coins.iter().map(ToString::to_string));
    vec![
        ("chain.coins".into(), list.join(",")),
        ("chain.scan_from".into(), u32::MAX.to_string()),
    ]
}

/// The steps that give an account its first root, if it is on Bitcoin and has none.
pub fn root_steps(rules: &Rules, config: &dyn Display) -> Vec<String> {
    let chain = rules.chain();
    if BitcoinTerms::of(rules).is_none() || !chain.start.is_empty() {
        return Vec::new();
    }
    vec![
        format!(
            "No node is ready until the account has a root, which is the coin that its first \
             transaction spends. When all nodes run, one trustee sends a small deposit, such as \
             0.0005 BTC, to {}",
            chain.account
        ),
        format!(
            "When that coin has {} confirmations, the same trustee proposes it: quorate rules \
             propose --no-handover --start TXID:VOUT --config {config}",
            chain.confirmations
        ),
        format!("Check the root and vote for it: quorate rules vote --config {config}"),
    ]
}
