//! The flags and checks of `quorate` that exist only for Bitcoin.
//!
//! This crate must not hold a guard that a program needs too. Such a guard belongs in the node.

use std::path::Path;

pub use bitcoin::OutPoint;
use quorate_bitcoin_rules::{Account, network_of};
use quorate_chain::ChainError;
use quorate_chain_bitcoin::Rpc;
pub use quorate_chain_bitcoin::descriptor;
use quorate_http::Endpoint;
use quorate_protocol::{Rules, TxId, command};

/// Whether the rules can name this network.
pub fn is_network(name: &str) -> bool {
    network_of(name).is_some()
}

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
pub fn root_steps(rules: &Rules, config: &Path) -> Vec<String> {
    let chain = rules.chain();
    if Account::of(rules).is_none() || !chain.start.is_empty() {
        return Vec::new();
    }
    let propose = command!(
        "quorate rules propose --no-handover --start TXID:VOUT --config {}",
        config
    );
    // Without the id, a vote after the decision would be one on the next change.
    let tx_id = TxId::rules(rules.epoch() + 1, 1);
    let vote = command!("quorate rules vote {} --config {} --allow", tx_id, config);
    vec![
        format!(
            "No node is ready until the account has a root, which is the coin that its first \
             transaction spends. When all nodes run, one trustee sends a small deposit, such as \
             0.0005 BTC, to {}",
            chain.account
        ),
        format!(
            "When that coin has {} confirmations, the same trustee proposes it: {}",
            chain.confirmations,
            propose.line()
        ),
        format!("Every trustee votes for the root: {}", vote.line()),
    ]
}

/// Searches the blocks from `next` on for a deposit of at least so many satoshis, and advances `next`
/// past the blocks that have none.
pub async fn find_deposit(
    (endpoint, ca, cookie): (Endpoint, Option<&Path>, Option<&Path>),
    rules: &Rules,
    next: &mut u64,
    least: u64,
) -> Result<Option<OutPoint>, ChainError> {
    let rpc = Rpc::new(&[endpoint], ca, cookie, &rules.chain().chain_id)?;
    let elsewhere = || ChainError::Settings("this cluster does not pay on Bitcoin".into());
    let account = Account::of(rules).ok_or_else(elsewhere)?;
    for height in *next..=rpc.tip().await?.height {
        let script = account.address.script_pubkey();
        let hash = rpc.hash_at(height).await?;
        let read = rpc.fold_block(hash, None, move |found, tx| {
            for (vout, it) in (0..).zip(&tx.output) {
                if it.script_pubkey == script && it.value.to_sat() >= least {
                    *found = Some(OutPoint::new(tx.compute_txid(), vout));
                }
            }
        });
        match read.await?.1 {
            None => *next = height + 1,
            found => return Ok(found),
        }
    }
    Ok(None)
}
