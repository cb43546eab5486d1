//! `config check` and `doctor` fail on every key that `run` would refuse.

use std::os::unix::fs::PermissionsExt as _;

use crate::common::by_hand::{Cluster, PBFT};
use crate::common::test_chain::start_anvil;
use crate::common::{Home, run};

#[test]
#[ignore = "needs anvil"]
fn a_key_that_a_start_refuses_fails_the_checks_too() {
    let anvil = start_anvil(std::time::Duration::from_secs(1));
    let home = Home::new();
    let _cluster = Cluster::on_anvil(&home, &anvil, anvil.endpoint(), PBFT);
    for password in ["right", "wrong"] {
        let file = home.path().join(password);
        std::fs::write(&file, password).expect("a file");
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o600)).expect("a mode");
    }
    run(
        &home,
        "keygen --kind ethereum -o gas.json --password-file right",
    );
    let check = |command: &[&str], settings: &str| {
        let mut args = [command, &["--config", "alice/node.toml"]].concat();
        args.extend(settings.split(' ').flat_map(|setting| ["--set", setting]));
        home.run(&args)
    };
    let keystore = "chain.wallet_key_path=gas.json chain.wallet_password_path=";
    check(&["config", "check"], &format!("{keystore}right")).expect(0);
    for (settings, file) in [
        (&*format!("{keystore}wrong"), "wrong"),
        (keystore, "gas.json"),
        (
            "keys.chain_key_path=bob/certs/bob-chain.key",
            "keys.chain_key_path",
        ),
        ("keys.vote_key_path=bob/certs/bob-vote.key", "vote key"),
        ("mtls.node_key_path=bob/certs/bob.key", "bob.key"),
        (
            "mtls.node_key_path=bob/certs/bob.key mtls.node_cert_path=bob/certs/bob.crt",
            "of bob",
        ),
    ] {
        let said = check(&["config", "check"], settings).expect(2).stdout;
        assert!(
            said.lines()
                .any(|it| it.starts_with("bad") && it.contains(file)),
            "{said}"
        );
        assert_ne!(check(&["run"], settings).code, 0);
    }
    let mut doctor = home.command();
    doctor.args(["doctor", "--config", "alice/node.toml"]);
    let doctor = doctor
        .env("QUORATE_CHAIN_WALLET_KEY_PATH", "gas.json")
        .output();
    let doctor = doctor.expect("the binary runs");
    assert!(
        !doctor.status.success() && String::from_utf8_lossy(&doctor.stdout).contains("gas.json")
    );
}
