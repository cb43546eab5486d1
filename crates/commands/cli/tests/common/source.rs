//! The source chain of the bridge in `examples/bridge`.

use std::path::Path;

use quorate_crypto::file;
use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_testkit::servers::{Anvil, AnvilOptions, Blocks};
use serde_json::json;

pub(crate) const POLICY: &str = include_str!("../../../../../examples/bridge/policy.toml");
pub(crate) const VAULT: &str = "0x000000000000000000000000000000000000b71d";

/// A chain on which a block is final two blocks later. Its contract emits the example's event for
/// every call and keeps the ether, so the event is the only one in a deposit's receipt.
pub(crate) fn source(arguments: &[&str]) -> Anvil {
    let arguments = arguments.iter().map(ToString::to_string).collect();
    let source = Anvil::start(&AnvilOptions {
        blocks: Blocks::OnDemand,
        slots_in_an_epoch: 1,
        chain_id: 900,
        arguments,
    });
    let code =
        "345f526004357fe1fffcc4923d04b559f4d29a8bfc6cda04eb5b0d3c460751c2402c5c5cc9109c60205fa200";
    source.set_code(
        VAULT.parse().expect("an address"),
        &hex::decode(code).expect("code"),
    );
    source.mine(3);
    source
}

/// Sends a deposit for the next block, and returns the transaction's hash.
pub(crate) fn deposit_to(source: &Anvil, wallet: usize, to: ChainAddress, wei: u128) -> String {
    let data = hex::encode(abi::call(
        "deposit(address)",
        &[abi::Arg::Word(abi::address(&to))],
    ));
    let from = Anvil::wallet(wallet).address.to_lower();
    let transaction = json!({"from": from, "to": VAULT, "value": format!("{wei:#x}"), "data": format!("0x{data}"), "gas": "0x6800"});
    source
        .ask("eth_sendTransaction", json!([transaction]))
        .as_str()
        .expect("a hash")
        .to_owned()
}

pub(crate) fn id(hash: &str) -> String {
    format!("evm:900:{hash}:0")
}

/// The example's watcher under another name, for a policy in `dir`. It has only one endpoint.
pub(crate) fn watcher(source: &Anvil, dir: &Path, name: &str) -> String {
    file::write_new(&dir.join(name), source.endpoint().as_bytes(), file::SECRET).expect("a file");
    let (table, _) = POLICY.split_once("[[limit]]").expect("a limit");
    table
        .replace("deposits", name)
        .replace("source-endpoints", name)
        .replace("agree = 2", "agree = 1")
}
