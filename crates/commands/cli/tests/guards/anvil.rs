//! Runs the table on Ethereum, and checks what only calls and batches have.

use std::io::read_to_string;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_console::contexts::Contexts;
use quorate_ethereum_rules::ChainAddress;
use quorate_wire::v1::{FailureEvidence, PaymentScope, RequestAct};
use serde_json::{Value, json};

use super::files;
use super::sample::{Sample, builder_file};
use super::stage::Stage;
use crate::common::by_hand::Cluster;
use crate::common::chain::Chain;
use crate::common::source::{deposit_to, id, source, watcher};
use crate::common::statement::{ALL, Statement};
use crate::common::test_chain::{ETHER, start_anvil};
use crate::common::ui::Ui;
use crate::common::{Home, change_rules, has, http, metrics, run, text, until};
use crate::policy::ACME;

pub(super) const SCENES: [&str; 5] = ["no-overrides", "no-balance", "no-calls", "paused", "anvil"];

const POLICY: &str = "
limit = [
  { name = 'weekly', amount = '10 ETH', window = '7d', payees = ['limited'] },
  { name = 'used up', amount = '1 ETH', window = '1d', payees = ['capped'] },
]
rule = [
  { name = 'changes', kind = 'rules', result = 'allow' },
  { name = 'with ether', kind = 'call', asset = 'ETH', result = 'RESULT' },
  { name = 'all', kind = 'any', result = 'RESULT' },
]";

/// Shows a large balance and no valid decimals, and answers every other call with `true`.
const TOKEN: &str = "3660251160401b6001175f5260205ff3";
/// Code to put before a token's, so that it logs a `transfer`.
const LOGS_TRANSFERS: &str = "36604414156036576024355f52600435337fddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef60205fa35b";
const ANSWERS_FALSE: &str = "3660251160401b5f5260205ff3";
pub(super) const NINE_DECIMALS: &str = "3660241460401b6009175f5260205ff3";
const REVERTS: &str = "5f5ffd";

/// Each name, the byte that its address repeats, and its code.
const ADDRESSES: [(&str, u8, &str); 18] = [
    ("zero", 0, ""),
    ("globex", 0x11, ""),
    ("limited", 0x12, ""),
    ("capped", 0x13, ""),
    ("former", 0x14, ""),
    ("mover", 0x15, ""),
    ("stranger", 0x55, "00"),
    ("vault", 0x21, "00"),
    ("reverter", 0x22, REVERTS),
    ("closed", 0x23, REVERTS),
    // It reads far into its memory, which costs two million gas.
    ("burner", 0x24, "621000005100"),
    ("TOK", 0x31, TOKEN),
    ("MUTE", 0x32, TOKEN),
    ("unlisted", 0x33, TOKEN),
    ("LIAR", 0x34, TOKEN),
    // It shows a balance of one unit.
    ("POOR", 0x35, "3660041460401b6001175f5260205ff3"),
    ("GONE", 0x36, TOKEN),
    ("ODD", 0x37, NINE_DECIMALS),
];

pub(super) fn set_code(it: &Stage, name: &str, code: &str) {
    let params = json!([it.names[name], format!("0x{code}")]);
    let _: Value = Chain::of(&it.dev).ask("anvil_setCode", params);
}

/// Gives two nodes an endpoint that refuses what the current scene lacks. One would not be enough,
/// because a node that cannot check a payment follows the vote of one that can.
pub(super) fn flawed_endpoint(it: &Stage) -> Arc<Mutex<&'static str>> {
    let scene = Arc::new(Mutex::new(""));
    let host = text(&it.dev.ready()["chain"]["rpc_url"]).replace("http://", "");
    let listener = it
        .runtime
        .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
        .expect("a port");
    let (real, flawed) = (
        host.clone(),
        listener.local_addr().expect("an address").to_string(),
    );
    let (current, mute) = (scene.clone(), it.names["MUTE"].clone());
    let router = axum::Router::new().fallback(async move |body: String| {
        let question: Value = body.parse().expect("JSON");
        let params = &question["params"];
        let is_refused = match *current.lock().expect("a lock") {
            "no-overrides" => params[2].is_object(),
            "no-balance" => params[0]["to"] == mute && body.contains("0x70a08231"),
            "no-decimals" => body.contains("0x313ce567"),
            "no-calls" => body.contains(&ACME[2..].to_lowercase()),
            _ => false,
        };
        if is_refused {
            let error = json!({ "code": -32602, "message": "invalid params" });
            return json!({ "id": question["id"], "error": error }).to_string();
        }
        tokio::task::block_in_place(|| {
            let answer = http::send(
                &host,
                "POST /",
                "Content-Type: application/json\r\n",
                body.as_bytes(),
            );
            answer
                .and_then(|it| read_to_string(it.0))
                .unwrap_or_default()
        })
    });
    it.runtime
        .spawn(axum::serve(listener, router).into_future());
    for node in ["node1", "node2"] {
        run(&it.home, &format!("dev stop {node} --data-dir cluster"));
        it.edit(&format!("../../{node}/config.toml"), &real, &flawed);
        it.run(&format!("dev start {node} --data-dir cluster"));
    }
    // With an endpoint in its context, `quorate vote` would not use the node's simulation.
    let mut all = Contexts::load(&it.home.contexts()).expect("contexts");
    all.contexts.values_mut().for_each(|it| it.rpc_url = None);
    all.save(&it.home.contexts()).expect("contexts");
    scene
}

#[test]
#[ignore = "needs anvil"]
fn every_entrance_has_the_same_guards_on_ethereum() {
    let mut it = Stage::start("--chain anvil --nodes 3 --processes");
    for (name, byte, code) in ADDRESSES {
        it.names.insert(name, ChainAddress([byte; 20]).to_string());
        set_code(&it, name, code);
    }
    let lookalike: ChainAddress = format!("0x7099{:032}79c8", 0).parse().expect("an address");
    it.names.extend([
        ("acme", ACME.into()),
        ("lookalike", lookalike.to_string()),
        ("account", text(&it.dev.ready()["chain"]["account"]).into()),
    ]);
    it.write_books("acme globex limited capped mover TOK MUTE LIAR POOR GONE ODD");
    let flaw = flawed_endpoint(&it);
    it.policy = POLICY;
    it.install("allow", "");

    it.step(the_inbox_shows_duplicates_a_low_balance_and_a_failing_call);
    it.step(super::spellings::another_spelling_pays_nothing_twice);
    it.step(super::repeats::only_the_maker_skips_the_simulation_of_a_requested_row);
    it.step(files::the_command_line_the_pages_and_the_api_say_and_sign_the_same);
    it.step(a_batch_stays_in_the_reports_of_a_payee_that_has_moved);
    it.step(every_kind_of_movement_counts_in_the_totals);
    it.step(a_correction_never_changes_the_asset_or_drops_the_calls);
    it.step(a_batch_is_held_until_its_simulation_succeeds);
    it.step(a_proven_abort_does_not_hold_the_same_call);
    it.step(a_watcher_pursues_a_cancelled_deposit_but_not_a_declined_one);
    it.run("request paid --pay capped --amount 1ETH -y");
    it.pay("paid");
    // The row DISSENT checks that the warning names the ban under this setting too.
    change_rules(&it.home, &["--dissent", "outvote"], "node1,node2,node3");
    it.clear();
    it.step(|it| a_partial_simulation_does_not_erase_a_false_answer(it, &flaw));
    for scene in SCENES {
        it.check(scene, |begins| match scene {
            "anvil" => {
                set_code(&it, "LIAR", if begins { ANSWERS_FALSE } else { TOKEN });
                set_code(&it, "GONE", if begins { "" } else { TOKEN });
            }
            "paused" => it.run(if begins { "pause" } else { "resume" }),
            _ => *flaw.lock().expect("a lock") = if begins { scene } else { "" },
        });
    }
    it.step(files::a_long_list_hides_no_duplicate_and_no_limit);
    it.finish();
}

fn the_inbox_shows_duplicates_a_low_balance_and_a_failing_call(it: &Stage) {
    let all = [
        "pay acme 4.321 ETH",
        "pay acme 4.321 ETH",
        "pay acme 5000 ETH",
    ];
    it.request(
        2,
        all.map(|steps| Sample::new(it, steps, false).item()).into(),
    );
    until("a checked inbox", || {
        it.list(PaymentScope::Inbox)
            .iter()
            .all(|it| !it.unchecked)
            .then_some(())
    });
    has(&it.ui.page("/"), &["3 exceptions"]);
    has(&it.says("addresses"), &["ODD has 9 decimals on the chain"]);
    for shown in [it.says("inbox"), it.ui.page("/requests")] {
        assert_eq!(
            shown.matches("the same payment also appears").count(),
            2,
            "{shown}"
        );
        has(&shown, &["but this needs 5000 ETH", "it would fail"]);
    }
    it.clear();
}

/// Its twenty payments are also the history that the row `UNUSUAL_AMOUNT` needs.
fn a_batch_stays_in_the_reports_of_a_payee_that_has_moved(it: &Stage) {
    let (old, new) = (&it.names["former"], &it.names["mover"]);
    it.edit("address-book.toml", new, old);
    let calls = (0..20).map(|_| Sample::new(it, "call TOK transfer former #", false).call());
    it.write("file", builder_file(calls).to_string());
    set_code(it, "TOK", &[LOGS_TRANSFERS, TOKEN].concat());
    it.run("request wages --batch file -y");
    it.pay("wages");
    set_code(it, "TOK", TOKEN);
    it.edit("address-book.toml", old, new);
    let export = it.says("export --payee mover");
    assert_eq!(export.matches(",mover,").count(), 20, "{export}");
    until("the batch in the statement", || {
        let statement = Statement::of(&it.home, ALL);
        let mut lines = statement.lines("payment");
        lines.retain(|it| it["tx_id"] == "wages");
        lines
            .iter()
            .for_each(|it| has(&it.to_string(), &["\"mover\""]));
        (lines.len() == 20).then_some(())
    });
}

fn every_kind_of_movement_counts_in_the_totals(it: &Stage) {
    for (steps, total) in [
        ("call TOK transferFrom account stranger 90000000", "90 TOK"),
        ("call TOK transfer stranger 90000000; trailing 00", "90 TOK"),
        ("call vault stake 1; wei 3000000000000000000", "3 ETH"),
        ("call TOK transferFrom stranger acme 90000000", ""),
    ] {
        let doubled = total.replace("90", "180").replace('3', "6");
        for (is_batch, total) in [(false, total), (true, &doubled)] {
            let item = Sample::new(it, &format!("{steps}; twice"), is_batch).item();
            let totals = it.review(1, vec![item]).totals;
            let found = String::from_iter(
                totals
                    .iter()
                    .map(|it| format!("{} {}", it.amount, it.asset)),
            );
            assert_eq!(found, total, "{steps}");
        }
    }
}

fn a_correction_never_changes_the_asset_or_drops_the_calls(it: &Stage) {
    let correct = |steps, is_batch| {
        let sample = Sample::new(it, steps, is_batch);
        it.answer(1, RequestAct::Cancel, &it.request(1, vec![sample.item()]));
        let page = it.ui.page(&format!("/payment?tx_id={}", sample.id));
        let (before, _) = page.split_once("\">Request a correction").expect(&page);
        let (_, link) = before.rsplit_once("href=\".").expect("a link");
        (it.ui.page(&link.replace("&amp;", "&")), page)
    };
    let (form, _) = correct("call unlisted transfer acme 250; id token", false);
    has(&form, &["selected>Choose an asset", &it.names["unlisted"]]);
    assert!(!form.contains("value=\"250\""), "{form}");
    let review = it
        .ui
        .submit("/new", "tx_id=token&payee=acme&amount=250&asset=ETH");
    has(
        &review,
        &[
            "The cancelled request token was for",
            &it.names["unlisted"],
            "Request 1 payment?",
        ],
    );

    let (form, page) = correct("pay globex 17 TOK", true);
    has(&page, &["17 TOK to globex"]);
    has(&form, &["17 TOK to globex", "id=\"batch\""]);
}

fn a_batch_is_held_until_its_simulation_succeeds(it: &Stage) {
    it.request(
        2,
        vec![Sample::new(it, "pay closed 1 ETH; id early", true).item()],
    );
    it.run("approve early -y; approve early -y -n node2");
    it.until("early", |it| {
        it.warnings.iter().any(|it| it.reason == "BATCH_HELD")
    });
    for shown in [it.says("status early"), it.ui.page("/payment?tx_id=early")] {
        has(&shown, &["simulation of it succeeds"]);
    }
    assert!(!it.has_voted("early"));
    set_code(it, "closed", "00");
    it.until("early", |it| it.status == "CONFIRMED");
}

fn a_partial_simulation_does_not_erase_a_false_answer(it: &Stage, flaw: &Mutex<&'static str>) {
    let item = Sample::new(it, "pay acme 0.1# LIAR; id partial", true).item();
    it.answer(2, RequestAct::Approve, &it.request(2, vec![item]));
    set_code(it, "LIAR", ANSWERS_FALSE);
    it.install("approve", "");
    let waits = |words: &str| {
        it.until("partial", |own| {
            let ruling = own.policy.as_ref();
            ruling.is_some_and(|ruling| ruling.message.contains(words)) || it.has_voted("partial")
        });
        !it.has_voted("partial")
    };
    let before = waits("would do nothing");
    *flaw.lock().expect("a lock") = "no-overrides";
    let after = waits("state overrides");
    set_code(it, "LIAR", TOKEN);
    *flaw.lock().expect("a lock") = "";
    it.until("partial", |it| it.status == "CONFIRMED");
    it.install("allow", "");
    assert_eq!([before, after], [true; 2]);
}

fn a_proven_abort_does_not_hold_the_same_call(it: &Stage) {
    let vote = |id| format!("vote {id} --pay {ACME} --amount 0.77ETH --json");
    it.run(&vote("aborted"));
    has(&it.says(&vote("anew")), &["SAME_CALL"]);
    it.run("vote aborted --abstain -n node2,node3");
    it.until("aborted", |it| it.failure() == FailureEvidence::Proven);
    it.run(&vote("anew"));
    it.run("vote anew --abstain -n node2,node3");
}

fn a_watcher_pursues_a_cancelled_deposit_but_not_a_declined_one(it: &Stage) {
    let (source, payee) = (source(&[]), ChainAddress([0x41; 20]));
    let deposit = || id(&deposit_to(&source, 0, payee, ETHER));
    let request = |id| {
        it.run(&format!(
            "request {id} --pay {payee} --amount 1ETH -y -n node2"
        ))
    };
    let answered = |id: &str, act| it.until(id, |it| it.status == "OPEN" && it.own_answer() == act);
    let alert = || {
        let all = metrics(&it.dev.node(1));
        all.into_iter()
            .find(|(name, value)| name.contains("alert=\"event_unpaid\"") && *value > 0.0)
    };
    // The second trustee requests three equal deposits first, so it can cancel them.
    let all @ [running, killed, declined] = &[(); 3].map(|()| deposit());
    all.iter().for_each(request);
    source.mine(3);
    it.install("allow", &watcher(&source, &it.data(1, ""), "pursuer"));
    all.iter()
        .for_each(|id| drop(answered(id, RequestAct::Approve)));
    // After the second listing, the watcher never reads the block of the deposits again.
    until("the second listing", || {
        let cursor: Value = std::fs::read_to_string(it.data(1, "watcher-pursuer.cursor"))
            .ok()?
            .parse()
            .ok()?;
        (cursor["relist_from"].as_u64()? > source.height("finalized")).then_some(())
    });
    assert_eq!(alert(), None);
    it.run(&format!("cancel {running} -n node2"));
    answered(running, RequestAct::Approve);
    until("the alert", alert);

    it.run(&format!("decline {declined}"));
    run(&it.home, "dev kill node1 --data-dir cluster");
    it.home.vote(&["cancel", killed, declined, "-n", "node2"]);
    it.run("dev start node1 --data-dir cluster");
    answered(killed, RequestAct::Approve);
    until("the alert", alert);
    request(declined);
    answered(declined, RequestAct::Decline);

    let later = &deposit();
    source.mine(3);
    answered(later, RequestAct::Approve);
    it.settle();
    it.run(&format!(
        "approve {declined} {running} {killed} {later} -y -n node2"
    ));
    for id in [running, killed, later] {
        it.until(id, |it| it.status == "CONFIRMED");
    }
    assert_eq!(Chain::of(&it.dev).balance(&payee.to_string()), 3 * ETHER);
    assert!(!it.has_approved(declined));
    it.install("allow", "");
}

/// A cluster keeps its first protocol version until all members have started.
#[test]
#[ignore = "needs anvil"]
fn a_function_is_not_shared_before_the_upgrade() {
    let (home, anvil) = (Home::new(), start_anvil(Duration::from_secs(1)));
    let storage = format!("embedded_dir = {:?}", home.path().join("shared"));
    let cluster = Cluster::on_anvil(&home, &anvil, anvil.endpoint(), &storage);
    let _node = cluster.trustees[0].start();
    until("the node", || {
        (home.run(&["rules", "show", "-n", "alice"]).code == 0).then_some(())
    });
    let ui = Ui::start_with(&home, &["--node", "alice"]);
    let items = json!({ "items": [{ "txId": "a", "calls": { "calls": [{ "to": ACME, "function": "stake()" }] } }] });
    let review = until("a review", || {
        Some(ui.post("/v1/requests/review", "application/json", items.to_string()))
            .filter(|it| it.contains("\"reviews\""))
    });
    has(
        &review,
        &["FUNCTION_NOT_SHARED", "will not see the function"],
    );
}
