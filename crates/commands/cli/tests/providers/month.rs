//! A shortened month on each chain, behind providers that prune their history and have a monthly quota.

use std::time::Duration;

use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::regtest::output;
use quorate_testkit::servers::provider::{Pruning, Reply};
use quorate_testkit::servers::{Anvil, Bitcoin, BitcoinProxy, DevnetNode};
use serde_json::{Value, json};

use super::budget::{KEY, restart_with};
use super::chain::{Chain, number};
use super::stage::{ALICE, BOB, Stage, lacks};
use crate::common::statement::ALL;
use crate::common::test_chain::start_anvil;
use crate::common::ui::Ui;
use crate::common::{has, text};

const WEEKS: u32 = 4;
const INVOICES_A_WEEK: u32 = 2;

/// The requests that each provider allows in the month. The nodes' polls use most of them.
const QUOTA: usize = 50_000;

/// The rows of a run in a token that keeps a fee, so that only its logs have the amounts.
const TOKEN_ROWS: u32 = 30;
const TOKEN: ChainAddress = ChainAddress([0x70; 20]);

/// Where the chain itself has a payment.
#[derive(Debug, PartialEq)]
struct Place {
    hash: String,
    block: u64,
    time_ms: u64,
}

impl Place {
    fn of_row(row: &Value) -> Self {
        Self {
            hash: text(&row["transaction_hash"]).to_owned(),
            block: number(&row["block_number"]) as u64,
            time_ms: number(&row["block_time_ms"]) as u64,
        }
    }

    /// Asks the chain's own node, which has pruned nothing.
    fn of_invoice(chain: Chain<'_>, invoice: u32) -> Self {
        let payee = chain.payee(invoice);
        let mut heights = 0..=chain.height();
        let found = match chain {
            Chain::Ethereum(anvil) => heights.find_map(|block| {
                let at = format!("{block:#x}");
                let slot = format!("0x{:0>64}", &payee[2..]);
                let tokens = anvil.ask("eth_getStorageAt", json!([TOKEN.to_lower(), slot, at]));
                if number(&anvil.ask("eth_getBalance", json!([payee, at]))) + number(&tokens) == 0 {
                    return None;
                }
                let whole = anvil.ask("eth_getBlockByNumber", json!([at, true]));
                let mut all = whole["transactions"].as_array()?.iter();
                let paid = all.find(|sent| text(&sent["input"]).contains(&payee[2..]))?;
                Some(Self {
                    hash: text(&paid["hash"]).to_owned(),
                    block,
                    time_ms: number(&whole["timestamp"]) as u64 * 1_000,
                })
            }),
            Chain::Bitcoin(node, _) => heights.find_map(|block| {
                let owed = output(&payee, chain.units(invoice) as u64).ok()?;
                let whole = node.block(block);
                let paid = whole.txdata.iter().find(|it| it.output.contains(&owed))?;
                Some(Self {
                    hash: paid.compute_txid().to_string(),
                    block,
                    time_ms: u64::from(whole.header.time) * 1_000,
                })
            }),
            Chain::Devnet(node @ Devnet::Cosmos(_)) => {
                let query = json!({"query": format!("transfer.recipient='{payee}'")});
                let paid = &node.ask("tx_search", query).expect("a payment")["txs"][0];
                let header = node.ask("header", json!({"height": paid["height"]}));
                let time = &header.expect("a header")["header"]["time"];
                quorate_date::read_time(text(time)).map(|time_ms| Self {
                    hash: text(&paid["hash"]).to_owned(),
                    block: number(&paid["height"]) as u64,
                    // Nodes read whole seconds.
                    time_ms: time_ms - time_ms % 1_000,
                })
            }
            Chain::Devnet(node) => {
                let all = node.ask("getSignaturesForAddress", json!([payee]));
                let all = all.expect("a list");
                let mut all = all.as_array().into_iter().flatten();
                all.find(|it| it["err"].is_null()).map(|paid| {
                    let seconds = node.ask("getBlockTime", json!([paid["slot"]]));
                    Self {
                        hash: text(&paid["signature"]).to_owned(),
                        block: number(&paid["slot"]) as u64,
                        time_ms: number(&seconds.expect("a time")) as u64 * 1_000,
                    }
                })
            }
        };
        found.expect("a payment")
    }
}

/// Lets every provider drop the blocks before this one. Bob's does not say that it has dropped logs.
fn prune_below(stage: &Stage<'_>, first_block: u64) {
    for at in [ALICE, BOB] {
        match stage.chain {
            Chain::Bitcoin(_, nodes) => nodes[at].prune_below(first_block),
            _ => stage.provider(at).prune(Pruning {
                first_block,
                is_silent: at == BOB,
            }),
        }
    }
}

/// Real providers prune after hours, so here they wait until both nodes have stored these payments. An
/// export or a status would make a node read them, so this looks into its file.
fn end_the_week(stage: &Stage<'_>, payments: u32) {
    for at in [ALICE, BOB] {
        stage.until("the details to be stored", || {
            stage.chain.advance();
            stage.trustee(at).stored_details() == payments
        });
    }
    let first_kept = stage.chain.height() + 1;
    // No provider prunes the blocks that are not final yet.
    stage.until_height(first_kept + 8);
    prune_below(stage, first_kept);
}

/// Pays a run of a token that keeps 1 of each payment of 100.
fn pay_tokens(stage: &Stage<'_>, anvil: &Anvil, first: u32) {
    let account = stage.club.account().parse().expect("an address");
    let code = hex::decode(crate::ethereum::books::TOKEN).expect("code");
    anvil.set_code(TOKEN, &code);
    anvil.set_storage(TOKEN, &[0; 32], &abi::number(1_u8));
    anvil.set_storage(TOKEN, &abi::address(&account), &abi::number(1_000_000_u64));
    let book = format!("tokens.FEE = {{ address = '{TOKEN}', decimals = 0 }}");
    let mut rows = "id,payee,amount,asset\n".to_owned();
    for invoice in first..first + TOKEN_ROWS {
        rows += &format!("inv-{invoice},{},100,FEE\n", stage.chain.payee(invoice));
    }
    for trustee in &stage.club.trustees {
        trustee.write("own/data/address-book.toml", &book);
        trustee.until("addresses", "FEE");
    }
    stage.order_rows(&rows);
    stage.until("the confirmations", || {
        let alice = stage.trustee(ALICE);
        alice.metric(r#"quorate_ballots{state="CONFIRMED"}"#) == Some((first + TOKEN_ROWS).into())
    });
}

/// The requests with which a node reads a payment's logs on Ethereum.
fn requests_for_logs(stage: &Stage<'_>) -> usize {
    let mut methods = stage.provider(ALICE).counts().methods;
    methods.retain(|method, _| method == "eth_getLogs" || method.ends_with("NumberAndIndex"));
    methods.values().sum()
}

/// Asserts that a trustee's export has each payment as the chain has it, and no warning.
#[track_caller]
fn assert_export_agrees(stage: &Stage<'_>, at: usize, places: &[Place]) {
    let said = stage.trustee(at).try_run("export --json").expect(0);
    lacks(&said.stderr, &["warning"]);
    let export = said.json();
    let rows = export["payments"].as_array().expect("payments");
    assert_eq!(rows.len(), places.len());
    for (invoice, place) in (0..).zip(places) {
        let row = rows
            .iter()
            .find(|it| it["tx_id"] == format!("inv-{invoice}"));
        let row = row.expect("a row");
        assert_eq!(Place::of_row(row), *place, "{row}");
        let movements = row["movements"].as_array().expect("movements");
        let payee = stage.chain.payee(invoice);
        assert!(text(&movements[0]["payee"]).eq_ignore_ascii_case(&payee));
        let amounts = Vec::from_iter(movements.iter().map(|it| text(&it["amount"])));
        if invoice < WEEKS * INVOICES_A_WEEK {
            let amount = stage.chain.amount(invoice);
            let written = amounts.concat();
            assert_eq!(written.trim_end_matches('0'), amount.trim_end_matches('0'));
        } else {
            assert_eq!(amounts, ["99", "1"], "{row}");
        }
    }
}

fn list_everything_twice(stage: &Stage<'_>, at: usize) {
    if matches!(stage.chain, Chain::Bitcoin(..)) {
        return;
    }
    stage.provider(at).rewrite(|call, result| {
        let list = match &*call.method {
            "eth_getLogs" => result.as_array_mut(),
            "tx_search" => result["txs"].as_array_mut(),
            _ => None,
        };
        if let Some(list) = list {
            list.extend_from_within(..);
        }
    });
}

/// The receipts still have all logs of the token.
fn lose_a_log_of_each_answer(stage: &Stage<'_>, at: usize) {
    stage.provider(at).rewrite(|call, result| {
        if call.method == "eth_getLogs"
            && let Some(logs) = result.as_array_mut()
            && let Some(first) = logs
                .iter()
                .position(|log| log["address"] == TOKEN.to_lower())
        {
            logs.remove(first);
        }
    });
}

fn live_through_a_month(mut stage: Stage<'_>) {
    for at in [ALICE, BOB] {
        stage.provider(at).set_quota(Some(QUOTA));
    }
    list_everything_twice(&stage, ALICE);
    let mut payments = 0;
    for week in 0..WEEKS {
        stage.order(INVOICES_A_WEEK);
        stage.confirm();
        payments += INVOICES_A_WEEK;
        end_the_week(&stage, payments);
        if week == 1 {
            stage.restart(ALICE);
        }
    }
    let before = requests_for_logs(&stage);
    if let Chain::Ethereum(anvil) = stage.chain {
        lose_a_log_of_each_answer(&stage, BOB);
        pay_tokens(&stage, anvil, payments);
        payments += TOKEN_ROWS;
        end_the_week(&stage, payments);
        stage.provider(BOB).rewrite(|_, _| {});
    }
    let places = Vec::from_iter((0..payments).map(|at| Place::of_invoice(stage.chain, at)));
    let mut blocks = Vec::from_iter(places.iter().map(|place| place.block));
    blocks.drain(..(WEEKS * INVOICES_A_WEEK) as usize);
    blocks.sort_unstable();
    blocks.dedup();
    let asked = requests_for_logs(&stage) - before;
    let counts = stage.provider(ALICE).counts();
    println!("{asked} requests for the logs of {} blocks", blocks.len());
    println!("the month has taken {}: {counts:?}", counts.total());
    assert!(asked <= 6 * blocks.len() && counts.refused == 0);

    // A restart empties what a node remembers of the chain.
    for at in [ALICE, BOB] {
        stage.restart(at);
    }
    let statement = stage.statement();
    for (invoice, place) in places.iter().enumerate() {
        let lines = statement.lines("payment");
        let line = lines
            .iter()
            .find(|it| it["tx_id"] == format!("inv-{invoice}"));
        let line = line.expect("a line");
        assert_eq!(line["transaction_hash"], *place.hash);
        assert_eq!(line["time_ms"], place.time_ms);
    }
    if matches!(stage.chain, Chain::Ethereum(_)) {
        // Bob's endpoint shows the old balances, and hides the deposit's log without saying so.
        stage
            .provider(BOB)
            .script(|call| (call.method == "eth_getLogs").then(|| Reply::Result(json!([]))));
        prune_below(&stage, 0);
        let bob = stage.trustee(BOB);
        let said = bob.try_run(&format!("export --statement {ALL}")).expect(0);
        has(&said.stdout, &["show the logs of only 0 of"]);
        lacks(&(said.stdout + &said.stderr), &["differs"]);
        // Usually such an endpoint has also pruned the old nonce, which would reveal the gap.
        let is_old = {
            let first_paid = places[0].block as u128;
            move |block: &Value| text(block).starts_with("0x") && number(block) < first_paid
        };
        stage.provider(BOB).script(move |call| match &*call.method {
            "eth_getLogs" => Some(Reply::Result(json!([]))),
            "eth_getStorageAt" if call.params[2].is_string() && is_old(&call.params[2]) => {
                Some(Reply::Error(200, -32_000, "missing trie node"))
            }
            _ => None,
        });
        let said = bob.try_run(&format!("export --statement {ALL}")).expect(0);
        has(&said.stdout, &["show no log of the account there"]);
        stage.provider(BOB).script(|_| None);
        prune_below(&stage, stage.chain.height() - 7);
    }
    // The books are complete even if the quota is used up.
    for at in [ALICE, BOB] {
        stage.provider(at).set_quota(Some(0));
        assert_export_agrees(&stage, at, &places);
        let status = stage.trustee(at).run("status inv-0").to_string();
        has(&status, &[&places[0].hash]);
    }
    let ui = Ui::start(&stage.trustee(ALICE).home);
    let wanted = json!({ "text": places[0].hash }).to_string();
    let found = ui.post("/v1/search", "application/json", &wanted);
    has(&found, &["inv-0"]);
    lacks(&found, &["has not shown"]);
    stage.provider(ALICE).set_quota(None);
    stage.provider(BOB).set_quota(None);

    a_node_that_has_lost_its_file_says_what_it_cannot_know(&mut stage, &places);
    exports_and_searches_end_with_the_budget(&mut stage, &places);
}

fn exports_and_searches_end_with_the_budget(stage: &mut Stage<'_>, places: &[Place]) {
    // This is the file of a node that has given up on old payments, so it reads none by itself.
    stage.club.nodes[ALICE] = None;
    let file = stage.trustee(ALICE).home.path().join("own/data/log.db");
    let file = rusqlite::Connection::open(file).expect("log.db");
    let forget =
        "REPLACE INTO details (confirmed_ms, tx_id) SELECT confirmed_ms, tx_id FROM details;
                  UPDATE search SET block_ms = NULL, transaction_hash = NULL";
    file.execute_batch(forget).expect("the tables");
    drop(file);
    restart_with(stage, Some(2));
    let alice = stage.trustee(ALICE);
    let advice = format!("operator can raise {KEY}");
    for _ in 0..2 {
        let said = alice.try_run("export").expect(0);
        has(
            &said.stderr,
            &["details are missing", "all 2 requests", &advice],
        );
        has(&said.stdout, &["INCOMPLETE: this node has not read"]);
    }
    let ui = Ui::start(&alice.home);
    let wanted = json!({ "text": places[0].hash }).to_string();
    let found = ui.post("/v1/search", "application/json", &wanted);
    has(&found, &["has not read their blocks", &advice]);
    drop(ui);

    restart_with(stage, None);
    assert_export_agrees(stage, ALICE, places);
}

/// Erigon refuses the logs of a pruned block as it does those of a block that it lacks so far.
fn assert_erigons_words_mean_gone(stage: &mut Stage<'_>, places: &[Place]) {
    let blocks = Vec::from_iter(places.iter().map(|it| json!(format!("{:#x}", it.block))));
    stage.provider(BOB).script(move |call| match &*call.method {
        "eth_getLogs" if blocks.contains(&call.params[0]["fromBlock"]) => {
            Some(Reply::Error(200, -32_000, "block not found 7"))
        }
        "eth_getBlockByNumber" if blocks.contains(&call.params[0]) => {
            Some(Reply::Result(Value::Null))
        }
        // Only an old block can be taken for a pruned one.
        "eth_blockNumber" => Some(Reply::Result(json!("0xfffff"))),
        _ => None,
    });
    stage.restart(BOB);
    let said = stage.trustee(BOB).try_run("export").expect(0);
    has(&said.stderr, &["details are missing", "block not found"]);
    stage.provider(BOB).script(|_| None);
}

/// The payment's block may lie before the end of a period, although its confirmation is later.
fn assert_no_period_loses_a_payment_without_its_time(stage: &Stage<'_>) {
    let bob = stage.trustee(BOB);
    let export = bob.run("export");
    let row = &export["payments"][0];
    let ui = Ui::start(&bob.home);
    let until = |time: &str| ui.page(&format!("/v1/export?until_ms={}", number(&row[time])));
    has(
        &until("ended_ms"),
        &[text(&row["tx_id"]), "count it only once"],
    );
    lacks(&until("opened_ms"), &[text(&row["tx_id"])]);
}

fn a_node_that_has_lost_its_file_says_what_it_cannot_know(stage: &mut Stage<'_>, places: &[Place]) {
    stage.club.nodes[BOB] = None;
    let home = stage.trustee(BOB).home.path().to_owned();
    for name in ["log.db", "log.db-wal", "log.db-shm"] {
        drop(std::fs::remove_file(home.join("own/data").join(name)));
    }
    stage.restart(BOB);
    let bob = stage.trustee(BOB);
    // A pruned Bitcoin node keeps every header, which is all that an export needs there.
    if !matches!(stage.chain, Chain::Bitcoin(..)) {
        // On Solana, a node allows its endpoint a minute to show a new payment.
        stage.until("an export", || bob.try_run("export -o gone.csv").code == 0);
        let said = bob.try_run("export -o gone.csv").expect(0);
        let warning = format!("details are missing for {} payments", places.len());
        has(
            &said.stderr,
            &[&warning, "neither this node nor an endpoint"],
        );
        let file = bob.read("gone.csv");
        assert_eq!(file.matches("INCOMPLETE: ").count(), places.len(), "{file}");
        lacks(&file, &["NOT COUNTED"]);
        has(&bob.run("export").to_string(), &["DETAILS_MISSING"]);
        let statement = bob.try_run(&format!("export --statement {ALL}")).expect(0);
        has(&statement.stdout, &["counted as they were approved"]);
        assert_eq!(bob.stored_details(), 0);
        if matches!(stage.chain, Chain::Devnet(_)) {
            assert_no_period_loses_a_payment_without_its_time(stage);
        }

        // Open pages repeat their lists, which must not spend the budget on the same refusals.
        stage.club.trustees[BOB].set(KEY, "200");
        stage.restart(BOB);
        for _ in 0..30 {
            let said = stage.trustee(BOB).try_run("export").expect(0);
            lacks(&said.stderr, &[KEY]);
        }

        if matches!(stage.chain, Chain::Ethereum(_)) {
            assert_erigons_words_mean_gone(stage, places);
        }

        // An endpoint that fails may still have the details. A restart forgets its refusals.
        stage.restart(BOB);
        let bob = stage.trustee(BOB);
        stage.provider(BOB).script(|_| Some(Reply::Status(503)));
        stage.until("a failed export", || {
            drop(std::fs::remove_file(home.join("later.csv")));
            let said = bob.try_run("export -o later.csv");
            said.code != 0 && said.stderr.contains("cannot read the details")
        });
        assert!(!home.join("later.csv").exists());
        stage.provider(BOB).script(|_| None);
    }

    // Nothing was stored as gone, so an endpoint with the full history completes the books.
    prune_below(stage, 0);
    stage.restart(BOB);
    assert_export_agrees(stage, BOB, places);
    assert_eq!(stage.trustee(BOB).stored_details() as usize, places.len());
}

#[test]
#[ignore = "make test-all"]
fn the_books_of_ethereum_need_no_archive() {
    let anvil = start_anvil(Duration::from_secs(1));
    let settings = [("chain.idle_requests_per_day", "300000")];
    live_through_a_month(Stage::open(Chain::Ethereum(&anvil), 2, &settings));
}

#[test]
#[ignore = "make test-all"]
fn the_books_of_bitcoin_need_no_archive() {
    let chain = Bitcoin::start();
    let nodes = [(); 2].map(|()| BitcoinProxy::plain(&chain));
    nodes.iter().for_each(|node| node.set_estimate(Some(5)));
    let settings = [("chain.gather_ms", "500"), ("chain.poll_ms", "500")];
    live_through_a_month(Stage::open(Chain::Bitcoin(&chain, &nodes), 2, &settings));
}

#[test]
#[ignore = "make test-all"]
fn the_books_of_cosmos_need_no_archive() {
    let node = DevnetNode::start(Devnet::Cosmos, 500, "");
    let settings = [("chain.poll_ms", "250")];
    live_through_a_month(Stage::open(Chain::Devnet(node.chain), 2, &settings));
}

#[test]
#[ignore = "make test-all"]
fn the_books_of_solana_need_no_archive() {
    let node = DevnetNode::start(Devnet::Solana, 250, "");
    let settings = [("chain.poll_ms", "250")];
    live_through_a_month(Stage::open(Chain::Devnet(node.chain), 2, &settings));
}
