//! Runs the tests of Solana's test chain, which are written in JavaScript.

#[test]
#[ignore = "needs Solana"]
fn the_test_chain_serves_solanas_own_client() {
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tools/solana/check.test.mjs"
    );
    let status = quorate_testkit::servers::usual_command("node")
        .args(["--test", script])
        .status();
    assert!(status.expect("this test needs Node.js").success());
}
