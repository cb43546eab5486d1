//! Tests that a mistyped payment or call is refused with a specific reason, before any node is
//! asked and before anything is signed.

use crate::common::{Dev, Home};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[track_caller]
fn refused(home: &Home, args: &[&str], reason: &str, part: &str) {
    let run = home.run(&[&["vote", "invoice-17", "--json"][..], args].concat());
    let error = run.expect(2).error();
    assert_eq!(error["reason"], reason, "{args:?}: {error}");
    let message = error["message"].as_str().expect("a message");
    assert!(message.contains(part), "{args:?}: {message}");
}

#[test]
fn typing_errors_have_names() {
    // Nobody can be asked here: there is no context.
    let home = Home::new();
    let lower = PAYEE.to_lowercase();
    let wrong = PAYEE.replace("BeAed", "BeAec");
    refused(
        &home,
        &["--call", &lower],
        "ADDRESS_CHECKSUM",
        "in one case",
    );
    refused(
        &home,
        &["--call", &wrong],
        "ADDRESS_CHECKSUM",
        "typing error",
    );
    refused(&home, &["--call", "bob"], "BAD_ADDRESS", "40 hexadecimal");
    let pay = |amount| ["--call", PAYEE, "--amount", amount];
    refused(&home, &pay("0.1"), "BAD_AMOUNT", "needs a unit");
    let parts = "0.0000000000000000001ether";
    refused(&home, &pay(parts), "BAD_AMOUNT", "18 decimals");
    let token = ["--call", PAYEE, "--function", "transfer(address,uint256)"];
    let with = |args| [&token[..], &["--args", args]].concat();
    refused(&home, &with(PAYEE), "BAD_ARGUMENT", "takes 2, not 1");
    let negative = format!("{PAYEE},-1");
    refused(&home, &with(&negative), "BAD_ARGUMENT", "negative");
    let uint = ["--call", PAYEE, "--function", "f(uint7)", "--args", "1"];
    refused(&home, &uint, "BAD_FUNCTION", "uint7");
    let data = ["--call", PAYEE, "--call-data", "0xabc"];
    refused(&home, &data, "BAD_CALL_DATA", "not hexadecimal");
    // Two ways to say what is voted for, or none.
    for args in [&["--call", PAYEE, "--value", "1"][..], &[]] {
        home.run(&[&["vote", "invoice-17"][..], args].concat())
            .expect(2);
    }
}

#[test]
fn a_cluster_without_ethereum_takes_no_calls() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--nodes", "1", "--threshold", "1"]);
    let pay = ["--call", PAYEE, "--amount", "0.1ether"];
    refused(
        &home,
        &pay,
        "NO_CALLS_HERE",
        "cannot make Ethereum payments or calls",
    );
    // A key in an endpoint's URL is in no error.
    let url = "http://ethereum.example/SECRET";
    let pay = [&pay[..], &["--rpc-url", url]].concat();
    refused(&home, &pay, "BAD_ENDPOINT", "https://");
    let said = home.run(&[&["vote", "invoice-17"][..], &pay].concat());
    assert!(!said.expect(2).stderr.contains("SECRET"));
    let status = home.run(&["status", "invoice-17"]);
    status.expect(4);
}
