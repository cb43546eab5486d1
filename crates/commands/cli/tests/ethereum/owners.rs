//! Tests the set-up of a cluster that pays on Ethereum, from creating the keys to accepting the
//! rules, and the mistakes that trustees can make in each step.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;

use crate::common::{Home, Run};
use quorate_crypto::EthereumKey;
use quorate_crypto::member::read_member;
use quorate_ethereum_rules::contracts::FACTORY;
use quorate_testkit::servers::{Anvil, AnvilOptions};
use serde_json::{Value, json};

const REQUEST: [&str; 4] = ["certs", "request", "--cluster", "bridge"];

const INIT: [&str; 8] = [
    "rules",
    "init",
    "--cluster",
    "bridge",
    "--threshold",
    "3",
    "--members",
    "certs",
];

/// Of the test vectors: whoever likes may have its money.
const KEY: &str = "e973e4cbdf8ef3c1a4eaa4b05d7d85fd69ad6dbd7ef64370c3013dd3f6f1e883";
const ADDRESS: &str = "0x5EE17b28e78315be67cD69Cd146b2c6f079564A8";

/// Puts a secret into a file.
fn put(home: &Home, file: &str, text: &str) {
    let path = home.path().join(file);
    std::fs::write(&path, text).expect("a file");
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).expect("a mode");
}

/// A trustee's request, with a chain key.
fn enrol(home: &Home, node: &str, more: &[&str]) -> Run {
    let names = ["--node-id", node, "--chain", "ethereum"];
    home.run(&[&REQUEST[..], &names, more].concat())
}

fn init(home: &Home, more: &[&str]) -> Run {
    home.run(&[&INIT[..], more].concat())
}

/// Whether nothing was left behind that a second try would stumble over.
fn is_empty(home: &Home, node: &str) -> bool {
    let certs = std::fs::read_dir(home.path().join("certs"));
    let names = certs.into_iter().flatten().flatten();
    !names
        .map(|entry| entry.file_name())
        .any(|name| name.to_string_lossy().starts_with(node))
}

#[test]
#[ignore = "needs anvil"]
fn five_trustees_become_the_owners_of_an_account() {
    let home = Home::new();
    put(&home, "pass", "correct horse\n");
    put(&home, "mine", &format!("0x{KEY}\r\n"));
    let wallet = [
        "keygen",
        "--kind",
        "ethereum",
        "-o",
        "wallet.json",
        "--password-file",
        "pass",
        "--json",
    ];
    let wallet = home.run(&wallet).expect(0).json();

    // A new key with a password and without one, and keys that are there already.
    let request = |node, more: &[&str]| {
        let args = [&REQUEST[..], &["--node-id", node, "--json"], more].concat();
        home.run(&args).expect(0).json()
    };
    let password = ["--chain-password-file", "pass"];
    let ethereum = ["--chain", "ethereum"];
    let made = request("node1", &[&ethereum[..], &password].concat());
    assert_eq!(made["chain_key"], "certs/node1-chain.json");
    let made = request("node2", &ethereum);
    assert_eq!(made["chain_key"], "certs/node2-chain.key");
    let made = request("node3", &["--chain", "ethereum", "--chain-key", "mine"]);
    assert_eq!(
        (&made["chain_key"], &made["chain_address"]),
        (&"mine".into(), &ADDRESS.into())
    );
    let theirs = [&ethereum[..], &["--chain-key", "wallet.json"], &password].concat();
    assert_eq!(
        request("node4", &theirs)["chain_address"],
        wallet["address"]
    );
    let told = enrol(&home, "node5", &[]).expect(0).stdout;
    assert!(told.contains("Back up certs/node5-chain.key"), "{told}");
    assert!(told.contains("--chain-id"), "{told}");

    let anvil = Anvil::start(&AnvilOptions::default());
    let endpoint = anvil.endpoint();
    let output = ["-o", "genesis.rules"];
    let on = |chain_id| {
        [
            &output[..],
            &["--chain-id", chain_id, "--endpoint", &endpoint],
        ]
        .concat()
    };
    let other = init(&home, &[&on("1")[..], &["--json"]].concat());
    let other = other.expect(2).error();
    assert_eq!(other["reason"], "WRONG_CHAIN");
    assert!(other["hint"].to_string().contains("--chain-id 31337"));
    let made = init(&home, &[&on("31337")[..], &["--json"]].concat());
    let made = made.expect(0).json();
    let account = made["account"].as_str().expect("an account");
    assert_eq!(made["chain"]["account"], account.to_lowercase());
    assert_eq!(made["chain"]["encoding"], "EVM_CALL");
    assert_eq!(made["members"][2]["chain_address"], ADDRESS);

    // Everybody reads the same, and hears what comes next.
    let shown = home.run(&["rules", "show", "genesis.rules"]).expect(0);
    for text in [account, ADDRESS, "chain id 31337", "payments and calls"] {
        assert!(shown.stdout.contains(text), "{text}: {}", shown.stdout);
    }
    put(&home, "node1.toml", "[consensus]\n");
    let cluster_id = made["cluster_id"].as_str().expect("an id");
    let accept = ["rules", "accept", "genesis.rules", "--config", "node1.toml"];
    let accepted = home.run(&[&accept[..], &["--cluster-id", cluster_id]].concat());
    let accepted = accepted.expect(0).stdout;
    for text in [account, "quorate safe create", "quorate chain check"] {
        assert!(accepted.contains(text), "{text}: {accepted}");
    }

    // Where no account can be made, money would be lost.
    anvil.set_code(FACTORY.address, &[]);
    let nowhere = init(&home, &on("31337")).expect(1).stderr;
    assert!(nowhere.contains(FACTORY.name), "{nowhere}");
}

#[test]
fn a_cluster_votes_for_numbers_that_a_contract_gets() {
    let home = Home::new();
    for node in ["node1", "node2", "node3"] {
        enrol(&home, node, &[]).expect(0);
    }
    let numbers = |contract, function, gas| {
        let args = [
            "rules",
            "init",
            "--cluster",
            "bridge",
            "--threshold",
            "3",
            "--members",
            "certs",
            "-o",
            "genesis.rules",
            "--chain-id",
            "31337",
            "--endpoint",
            "none",
            "--contract",
            contract,
            "--function",
            function,
            "--call-gas",
            gas,
            "--json",
        ];
        home.run(&args)
    };
    let update = "updatePrice(uint256)";
    let in_one_case = ADDRESS.to_lowercase();
    let refused = numbers(&in_one_case, update, "200000").expect(2);
    assert_eq!(refused.error()["reason"], "ADDRESS_CHECKSUM");
    for (function, gas, why) in [
        ("updatePrice(uint)", "200000", "(uint256)"),
        (update, "5", "100000"),
    ] {
        let refused = numbers(ADDRESS, function, gas).expect(2).error();
        assert!(refused["message"].to_string().contains(why), "{refused}");
    }
    let made = numbers(ADDRESS, update, "200000").expect(0);
    // Nobody was asked whether there will ever be such an account.
    assert!(made.stderr.contains("warning"), "{}", made.stderr);
    let chain = &made.json()["chain"];
    assert_eq!(chain["encoding"], "EVM_TEMPLATE");
    assert_eq!(
        (&chain["function"], &chain["call_gas"]),
        (&update.into(), &200_000.into())
    );
    let shown = home.run(&["rules", "show", "genesis.rules"]).expect(0);
    let said = format!("numbers, which are passed to {update} of {ADDRESS}");
    assert!(shown.stdout.contains(&said), "{}", shown.stdout);
}

#[test]
fn members_that_do_not_fit_together_make_no_rules() {
    let home = Home::new();
    put(&home, "mine", KEY);
    let refused = |more: &[&str]| {
        let run = init(&home, &[&["-o", "genesis.rules", "--json"], more].concat());
        assert!(!home.path().join("genesis.rules").exists());
        let error = run.expect(2).error();
        format!("{} {}", error["message"], error["hint"])
    };
    let ethereum = ["--chain-id", "31337", "--endpoint", "none"];
    enrol(&home, "node1", &["--chain-key", "mine"]).expect(0);
    enrol(&home, "node2", &[]).expect(0);
    let none = refused(&[]);
    assert!(none.contains("--chain-id"), "{none}");
    enrol(&home, "node3", &["--chain-key", "mine"]).expect(0);
    let twice = refused(&ethereum);
    assert!(
        twice.contains("node3 has the chain key of another"),
        "{twice}"
    );
    std::fs::remove_file(home.path().join("certs/node3.member")).expect("gone");
    // One of the ledger's kind.
    home.run(&[&REQUEST[..], &["--node-id", "node4"]].concat())
        .expect(0);
    let ledger = refused(&ethereum);
    assert!(ledger.contains("node4 has no chain key"), "{ledger}");
    assert!(ledger.contains("--chain ethereum"), "{ledger}");
}

#[test]
fn a_chain_key_that_cannot_be_read_leaves_nothing_behind() {
    let home = Home::new();
    put(&home, "right", "correct horse");
    put(&home, "wrong", "battery staple");
    put(&home, "open", KEY);
    std::fs::set_permissions(home.path().join("open"), PermissionsExt::from_mode(0o644))
        .expect("a mode");
    put(&home, "address", ADDRESS);
    let keygen = ["keygen", "--kind", "ethereum", "--password-file", "right"];
    home.run(&[&keygen[..], &["-o", "mine.json"]].concat())
        .expect(0);
    for (args, why) in [
        (
            &["mine.json", "--chain-password-file", "wrong"][..],
            "the password in wrong",
        ),
        (&["mine.json"], "--chain-password-file"),
        (&["open"], "chmod 600 open"),
        (&["address"], "contains an address"),
        (&[ADDRESS], "expected a file name"),
        (&[KEY], "expected a file name"),
        (&["nowhere"], "nowhere"),
    ] {
        let run = enrol(&home, "node1", &[&["--chain-key"], args].concat()).expect(2);
        assert!(run.stderr.contains(why), "{args:?}: {}", run.stderr);
        assert!(!run.stderr.contains(KEY) && !run.stderr.contains("staple"));
        assert!(is_empty(&home, "node1"), "{args:?}");
    }
    // A new key goes when the rest cannot be made, and is not written over when it is there.
    put(&home, "certs", "no directory");
    enrol(&home, "node1", &[]).expect(1);
    std::fs::remove_file(home.path().join("certs")).expect("gone");
    enrol(&home, "node1", &[]).expect(0);
    let key = home.path().join("certs/node1-chain.key");
    let before = std::fs::read(&key).expect("a key");
    let again = enrol(&home, "node1", &[]).expect(1).stderr;
    assert!(
        again.contains("--chain-key certs/node1-chain.key"),
        "{again}"
    );
    assert_eq!(std::fs::read(&key).expect("a key"), before);
    // The ledger knows no such keys.
    let args = [
        &REQUEST[..],
        &["--node-id", "node2", "--chain-key", "mine.json"],
    ]
    .concat();
    let refused = home.run(&args).expect(2).stderr;
    assert!(refused.contains("--chain ethereum"), "{refused}");
}

/// The point of the key whose secret is 0x0101…, as ethers gives it.
const POINT: &str = "0x1b84c5567b126440995d3ed5aaba0565d71e1834604819ff9c17f5e9d5dd078f\
                     70beaf8f588b541507fed6a642c5ab42dfdf8120a7f639de5122d47a69a8e8d1";

/// A Web3Signer with that key, as far as one question at a time goes.
fn web3signer() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    std::thread::spawn(move || listener.incoming().flatten().for_each(answer));
    format!("http://127.0.0.1:{port}")
}

fn answer(stream: TcpStream) {
    let mut reader = BufReader::new(&stream);
    let (mut first, mut length) = (String::new(), 0);
    reader.read_line(&mut first).expect("a line");
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).expect("a line");
        let line = line.to_lowercase();
        if let Some(found) = line.strip_prefix("content-length:") {
            length = found.trim().parse().expect("a length");
        }
        if line.trim().is_empty() {
            break;
        }
    }
    let body = match first.starts_with("GET") {
        true => json!([POINT]).to_string(),
        false => {
            let mut question = vec![0; length];
            reader.read_exact(&mut question).expect("a question");
            let question: Value = serde_json::from_slice(&question).expect("JSON");
            let data = question["data"].as_str().expect("data");
            let message = hex::decode(&data[2..]).expect("digits");
            let key = EthereumKey::from_bytes(&[1; 32]).expect("a key");
            format!("0x{}", hex::encode(key.sign(&message)))
        }
    };
    let head = format!(
        "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}",
        body.len()
    );
    write!(&stream, "{head}\r\n\r\n{body}").expect("written");
}

#[test]
fn a_chain_key_may_stay_with_its_signer() {
    let home = Home::new();
    let signer = web3signer();
    let request = |address: &str| {
        let more = ["--chain-signer", &signer, "--chain-address", address];
        enrol(&home, "node1", &more)
    };
    let other = request(ADDRESS).expect(1).stderr;
    assert!(other.contains(ADDRESS), "{other}");
    assert!(is_empty(&home, "node1"));
    let key = EthereumKey::from_bytes(&[1; 32]).expect("a key");
    let address = key.address().to_string();
    let made = request(&address).expect(0).stdout;
    assert!(made.contains("chain_signer_url"), "{made}");
    // Nobody takes a record whose chain key has not signed it.
    let (_, member) = read_member(&home.path().join("certs/node1.member")).expect("a record");
    assert_eq!(member.chain_address, Some(key.address()));
}
