//! Starts clusters that pay on a real Ethereum node, each from its own account.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_crypto::EthereumKey;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::FACTORY;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, keccak};
use quorate_protocol::wire::{SubmitRequest, WaitFor, submit_request};
use quorate_testkit::servers::{Anvil, AnvilOptions, Blocks, Misbehaving};

use super::Cluster;

/// In wei.
pub const ETHER: u128 = 1_000_000_000_000_000_000;

/// A chain with a block each second, final two blocks later.
pub fn chain() -> Anvil {
    Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(Duration::from_secs(1)),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    })
}

/// Where the key of a node's wallet lies.
pub fn wallet_key(home: &Path) -> PathBuf {
    home.join("wallet.key")
}

/// Makes the cluster's account, with 100 ether, and a wallet for each node; gives what they
/// ask by.
pub fn open(cluster: &mut Cluster, anvil: &Anvil) -> Misbehaving {
    let endpoint = Misbehaving::before(anvil);
    cluster.endpoint = endpoint.endpoint();
    for i in 0..cluster.ids.len() {
        let wallet = EthereumKey::generate().unwrap();
        wallet
            .write_new(&wallet_key(&cluster.home(i)), None)
            .unwrap();
        anvil.set_balance(wallet.address(), ETHER);
    }
    let creation = cluster.rules.account().unwrap();
    let maker = Anvil::wallet(9);
    anvil
        .send(&maker, FACTORY.address, 0, &creation.call())
        .unwrap();
    // Until it is final.
    anvil.mine(4);
    anvil.set_balance(cluster.rules.safe().unwrap().account, 100 * ETHER);
    endpoint
}

/// A vote to pay somebody.
pub fn payment(tx_id: &str, to: ChainAddress, wei: u128) -> SubmitRequest {
    let call = Call {
        to,
        amount: Amount(wei),
        data: Vec::new(),
        again: None,
    };
    SubmitRequest {
        tx_id: tx_id.to_owned(),
        vote: Some(submit_request::Vote::Data(call.to_value())),
        wait: WaitFor::Confirmed.into(),
    }
}

/// A payee that only payments under this name go to.
pub fn payee(name: &str) -> ChainAddress {
    ChainAddress::try_from(&keccak(&[name.as_bytes()])[12..]).unwrap()
}
