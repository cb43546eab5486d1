//! Every way onto Noble says that its USDC is reported to end, and no other network is warned of. An
//! endpoint that only names its network stands in for the chain.

use quorate_testkit::servers::free_port;
use quorate_testkit::servers::provider::{Provider, Reply};
use serde_json::json;

use crate::common::trustee::{CONFIG, Trustee};
use crate::common::{Run, has, text, until};

const DATE: &str = "12 January 2027";

const SOURCE: &str = "Disperze";

const USDC_ON_OSMOSIS: &str =
    "ibc/498A0751C798A0D9A389AA3691123DADA57DAA4FE165D5C75894505B876BA6E4";

const TERMS: &str = "--cluster club --threshold 1 --yes";

/// An endpoint that answers only `status`.
fn endpoint(chain_id: &str) -> Provider {
    let status = json!({
        "node_info": {"network": chain_id},
        "sync_info": {"latest_block_height": "7", "latest_block_time": "2027-01-04T00:00:00Z"},
    });
    let provider = Provider::before(free_port());
    provider.script(move |call| match call.method.as_str() {
        "status" => Some(Reply::Result(status.clone())),
        _ => Some(Reply::Status(503)),
    });
    provider
}

/// How often a command has named the date.
fn warnings(run: &Run) -> usize {
    run.stdout.matches(DATE).count() + run.stderr.matches(DATE).count()
}

/// Sets a cluster of one trustee up, with each command that leads a team onto a network. All must
/// succeed, and print this number of warnings.
fn set_up(alice: &Trustee, network: &str, endpoint: &Provider, expected: usize) {
    let run = |words: &str| {
        let run = alice.try_run(words).expect(0);
        assert_eq!(warnings(&run), expected, "{words}: {}", run.stderr);
        assert!(
            expected == 0 || !run.stdout.contains("send money to"),
            "{}",
            run.stdout
        );
        run
    };
    let url = format!("http://127.0.0.1:{}", endpoint.port);
    let place = format!("--chain cosmos --network {network}");
    let address = &alice.address;
    run(&format!(
        "setup invite {TERMS} --trustees alice {place} --rpc-url {url}"
    ));
    run(&format!(
        "setup join club.invitation --name alice --address {address} --listen-addr {address} \
         --rpc-url {url}"
    ));
    let finished = run("setup finish alice.enrolment --json").json();
    let id = text(&finished["cluster_id"]);
    run(&format!("setup accept club.cluster --cluster-id {id}"));
    run("setup invite --trustees bob");
    run(&format!(
        "rules init {TERMS} --members own -o other.rules {place} --endpoint {url}"
    ));
    run(&format!("rules accept own/cluster.rules --cluster-id {id}"));
}

/// Checks how often the commands warn that read a stopped node's files.
fn check_files(alice: &Trustee, expected: usize) {
    // The notice is not a bad finding, so a script still starts the node.
    let doctor = alice.try_run(&format!("doctor --config {CONFIG}"));
    assert_eq!(warnings(&doctor), expected, "{}", doctor.stdout);
    doctor.expect(0);
    let check = alice.try_run(&format!("chain check --config {CONFIG}"));
    assert_eq!(warnings(&check), expected, "{}", check.stdout);
}

/// Starts the node, and checks how often `doctor` warns when it asks that node.
fn check_node(alice: &Trustee, expected: usize) {
    let _node = alice.start();
    until("the node to be in service", || {
        let info = alice.try_run("info --json").stdout;
        info.contains("\"in_service\": true").then_some(())
    });
    for words in ["doctor".into(), format!("doctor --all --config {CONFIG}")] {
        let doctor = alice.try_run(&words);
        assert_eq!(warnings(&doctor), expected, "{words}: {}", doctor.stdout);
    }
}

#[test]
fn the_preset_of_noble_is_refused_and_not_offered() {
    let alice = Trustee::new("alice");
    let endpoint = endpoint("noble-1");
    let url = format!("http://127.0.0.1:{}", endpoint.port);
    let place = "--chain cosmos --network noble";
    alice.run("certs request --cluster club --node-id alice --chain cosmos");
    for words in [
        format!("setup invite {TERMS} --trustees alice --on cosmos:noble"),
        format!("setup invite {TERMS} --trustees alice {place} --fee-asset USDC:6:uusdc"),
        format!("rules init {TERMS} --members certs -o genesis.rules {place} --endpoint {url}"),
        format!("dry-run {url} {place} --pay noble1payee"),
    ] {
        let error = alice.try_run(&format!("{words} --json")).expect(2).error();
        assert_eq!(error["reason"], "PRESET_WITHDRAWN", "{words}: {error}");
        has(text(&error["message"]), &[DATE, SOURCE]);
    }

    let init = format!("rules init {TERMS} --members certs -o genesis.rules --chain cosmos");
    for words in [
        "setup invite --help".into(),
        "setup invite --on cosmos".into(),
        format!("{init} --network juno-1 --endpoint {url}"),
        init,
    ] {
        let run = alice.try_run(&words);
        let said = run.stdout + &run.stderr;
        has(&said, &["osmosis"]);
        assert!(!said.to_lowercase().contains("noble"), "{said}");
    }
}

#[test]
fn a_cluster_on_noble_works_and_is_warned_at_every_step() {
    let alice = Trustee::new("alice");
    let endpoint = endpoint("noble-1");
    set_up(&alice, "noble-1", &endpoint, 1);
    check_files(&alice, 1);
    check_node(&alice, 1);
}

#[test]
fn a_cluster_on_osmosis_is_warned_only_of_usdc_from_noble() {
    let alice = Trustee::new("alice");
    let endpoint = endpoint("osmosis-1");
    set_up(&alice, "osmosis", &endpoint, 0);
    check_files(&alice, 0);
    check_node(&alice, 0);

    let book = format!("tokens.USDC = {{ address = '{USDC_ON_OSMOSIS}', decimals = 6 }}");
    alice.write("own/data/address-book.toml", &book);
    check_files(&alice, 1);
    check_node(&alice, 1);
}
