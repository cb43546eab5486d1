//! The commands and flags of `quorate` that exist only for Ethereum.
//!
//! This crate must not hold a guard that a program needs too. Such a guard belongs in the node.
// The doc comments of arguments are the help text that clap prints, so <FILE> is not HTML there.
#![allow(rustdoc::invalid_html_tags, rustdoc::broken_intra_doc_links)]

pub mod adopt;
pub mod calls;
pub mod init;
mod leave;
pub mod repair;
mod repair_file;
pub mod safe;
mod signatures;

use std::sync::Arc;

use quorate_chain_ethereum::{EthereumSettings, Options};
use quorate_console::failure::{Failure, Outcome};
use quorate_ethereum_rules::Safe;
use quorate_ethereum_rules::SafeRules as _;
use quorate_node::{Config, with_wallet};
use quorate_protocol::Rules;

/// The options with which a command reads the chain, and pays for gas from the node's wallet.
async fn options(config: &Config, rules: &Arc<Rules>) -> Outcome<Options> {
    let settings = EthereumSettings::read(&config.chain.settings).map_err(Failure::usage)?;
    Ok(settings.options(with_wallet(config, rules).await.map_err(Failure::usage)?))
}

fn safe_of(rules: &Rules) -> Outcome<&Safe> {
    let place = rules.settlement().place();
    let why = format!("this cluster pays {place}, and has no account on Ethereum");
    rules.safe().ok_or_else(|| Failure::usage(why))
}
