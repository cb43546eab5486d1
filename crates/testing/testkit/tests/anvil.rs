//! Checks that the test Ethereum node has the expected contracts, and mines and undoes blocks on
//! demand.

use quorate_ethereum_rules::{ChainAddress, contracts, keccak};
use quorate_testkit::servers::{Anvil, AnvilOptions, Blocks};
use serde_json::json;

const PAYEE: ChainAddress = ChainAddress([0xaa; 20]);

#[test]
#[ignore = "needs anvil"]
fn the_contracts_stand_where_an_account_looks_for_them() {
    let anvil = Anvil::shared();
    for contract in contracts::ALL {
        let at = contract.address.to_lower();
        let code = anvil.ask("eth_getCode", json!([at, "latest"]));
        let code = hex::decode(&code.as_str().unwrap()[2..]).unwrap();
        assert_eq!(keccak(&[&code]), contract.code_hash, "{}", contract.name);
    }
    anvil.set_code(PAYEE, &[0x5f, 0x5f, 0xfd]);
    let refused = anvil.send(&Anvil::wallet(0), PAYEE, 1, &[]);
    assert_eq!(refused.unwrap_err().code, 3, "it reverts");
}

#[test]
#[ignore = "needs anvil"]
fn blocks_come_and_go_on_demand() {
    let anvil = Anvil::start(&AnvilOptions {
        blocks: Blocks::OnDemand,
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    let payer = Anvil::wallet(9);
    let before = anvil.balance(payer.address);
    anvil.set_next_base_fee(7_000_000_000);
    anvil.send(&payer, PAYEE, 17, &[]).unwrap();
    assert_eq!(anvil.balance(PAYEE), 0);
    anvil.mine(1);
    assert_eq!(anvil.balance(PAYEE), 17);
    assert!(before - anvil.balance(payer.address) > 21_000 * 7_000_000_000);
    anvil.reorg(1);
    assert_eq!((anvil.balance(PAYEE), anvil.height("latest")), (0, 1));
    anvil.mine(9);
    assert_eq!((anvil.height("latest"), anvil.height("finalized")), (10, 8));

    anvil.set_balance(PAYEE, 5);
    anvil.set_storage(PAYEE, &[1; 32], &[2; 32]);
    assert_eq!(anvil.balance(PAYEE), 5);
    assert_eq!(anvil.storage(PAYEE, &[1; 32]), [2; 32]);
}
