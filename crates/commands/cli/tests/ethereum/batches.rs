//! Tests contract calls and batches from the request to the chain, the proof and the export.

use std::time::Duration;

use quorate_ethereum_rules::abi::{self, Arg};
use quorate_ethereum_rules::{Call, ChainAddress};
use quorate_testkit::servers::Anvil;
use serde_json::{Value, json};

use super::team::{PAYEE, Team};
use crate::common::statement::{ALL, Statement};
use crate::common::terminal::Terminal;
use crate::common::test_chain::{ETHER, start_anvil};
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::ui::Ui;
use crate::common::{Running, has, until};

const THIEF: ChainAddress = ChainAddress([0x66; 20]);
const VAULT: ChainAddress = ChainAddress([0x71; 20]);
/// A token that shows a large balance, and answers every other call with `false`.
const LIAR: ChainAddress = ChainAddress([0x72; 20]);
const ANSWERS_FALSE: [u8; 13] = [
    0x36, 0x60, 36, 0x14, 0x60, 64, 0x1b, 0x5f, 0x52, 0x60, 32, 0x5f, 0xf3,
];
const ACCEPTS: [u8; 1] = [0x00];
const REVERTS: [u8; 3] = [0x5f, 0x5f, 0xfd];

/// Three running trustees with a Safe that has 1,000 TOK.
fn start(policy: Option<&str>) -> (Anvil, Team, [Running; 3]) {
    let chain = start_anvil(Duration::from_millis(250));
    let mut team = Team::with_safe(chain.endpoint(), 31337, &["1.4.1"]);
    team.set_up(|it| chain.set_balance(it, ETHER));
    team.execute(&team.accept("").1).expect("the handover");
    // The token keeps its decimals in slot 5, and begins with 18.
    chain.set_storage(team.token, &abi::number(5_u8), &abi::number(6_u8));
    chain.set_code(VAULT, &ACCEPTS);
    chain.set_code(LIAR, &ANSWERS_FALSE);
    let book = format!(
        "[payees]\nacme = {PAYEE:?}\n[tokens.TOK]\naddress = \"{}\"\ndecimals = 6\n",
        team.token
    );
    let vault = format!(
        "[contracts.vault]\naddress = \"{VAULT}\"\nfunctions = [\"deposit(uint256 assets, address receiver)\"]\n"
    );
    for it in &team.trustees {
        it.write(
            "own/data/address-book.toml",
            &(book.clone() + if it.name == "alice" { &vault } else { "" }),
        );
        policy.inspect(|text| it.write("own/data/policy.toml", text));
    }
    let nodes = team.trustees.each_ref().map(Trustee::start);
    team.trustees
        .iter()
        .for_each(|it| drop(it.until_ready_says(" 200 ")));
    (chain, team, nodes)
}

/// A call as the Transaction Builder saves it.
fn call(to: ChainAddress, name: &str, args: &[(&str, &str)]) -> Value {
    let inputs = Value::from_iter(
        args.iter()
            .enumerate()
            .map(|(at, (of, _))| json!({ "name": format!("a{at}"), "type": of })),
    );
    let values = Value::from_iter(
        args.iter()
            .enumerate()
            .map(|(at, (_, value))| (format!("a{at}"), *value)),
    );
    json!({ "to": to.to_string(), "value": "0", "data": null, "contractMethod": { "name": name, "inputs": inputs }, "contractInputsValues": values })
}

fn transfer(token: ChainAddress, to: impl ToString, whole: u64) -> Value {
    call(
        token,
        "transfer",
        &[
            ("address", &to.to_string()),
            ("uint256", &format!("{whole}000000")),
        ],
    )
}

fn save(who: &Trustee, calls: &[Value]) -> String {
    let file = json!({ "version": "1.0", "chainId": "31337", "meta": { "name": "<b>May" }, "transactions": calls })
        .to_string();
    who.write("batch.json", &file);
    file
}

fn tokens(chain: &Anvil, token: ChainAddress, of: ChainAddress) -> u128 {
    let input = abi::call("balanceOf(address)", &[Arg::Word(abi::address(&of))]);
    let word = chain.ask(
        "eth_call",
        json!([{ "to": token.to_lower(), "data": format!("0x{}", hex::encode(input)) }, "latest"]),
    );
    u128::from_str_radix(&word.as_str().expect("a word")[2..], 16).expect("a number") / 1_000_000
}

#[track_caller]
fn until_request(who: &Trustee, id: &str, is_it: impl Fn(&Value) -> bool) -> Value {
    until(&format!("the request {id} at {}", who.name), || {
        let found = who.try_run(&format!("status {id} --json"));
        (found.code == 0)
            .then(|| found.json()["requests"][0].clone())
            .filter(&is_it)
    })
}

fn approve(all: [&Trustee; 2], id: &str) {
    for it in all {
        until_request(it, id, |_| true);
        it.run(&format!("approve {id} --yes"));
    }
}

#[test]
#[ignore = "make test-all"]
fn a_batch_is_reviewed_call_by_call_and_runs_whole_or_not_at_all() {
    let (chain, team, _nodes) = start(None);
    let ([alice, bob, carol], token, acme) = (&team.trustees, team.token, PAYEE.parse().unwrap());
    let (safe, vault) = (team.safe.to_string(), VAULT.to_string());
    let mut calls = vec![
        transfer(token, PAYEE, 100),
        call(
            token,
            "approve",
            &[("address", &vault), ("uint256", "25000000")],
        ),
        call(
            VAULT,
            "deposit",
            &[("uint256", "25000000"), ("address", &safe)],
        ),
        json!({ "to": PAYEE, "value": "17" }),
    ];
    let file = save(alice, &calls);
    let review = alice
        .try_run("request b-1 --batch batch.json --yes")
        .expect(0)
        .stdout;
    has(
        &review,
        &[
            "1. 100 TOK to acme",
            &format!("2. allow vault ({vault}) to take 25 TOK"),
            &format!(
                "3. call deposit(assets = 25000000, receiver = this account ({safe})) of vault"
            ),
            "the account loses 100 TOK (from 1000 to 900)",
            "the account loses 0.000000000000000017 ETH",
            &format!("vault ({vault}) may take 25 TOK afterwards (before: 0)"),
        ],
    );
    assert!(!review.contains("claims"), "{review}");
    assert_eq!(
        alice.run("request b-1 --batch batch.json --yes")["created"],
        0,
        "a repetition finds the request"
    );

    // Bob's own copy differs in one call. His book lacks the vault, so he sees only a claim.
    until_request(bob, "b-1", |_| true);
    calls[0] = transfer(token, PAYEE, 10);
    save(bob, &calls);
    let differs = bob
        .try_run("approve b-1 --batch batch.json --yes")
        .expect(1)
        .stdout;
    has(
        &differs,
        &[
            "call 1 differs",
            "expected:  10 TOK to acme",
            "requested: 100 TOK to acme",
        ],
    );
    has(
        &bob.try_run("approve b-1").stdout,
        &["claims (unverified): deposit(#1 = 25000000, #2 = this account"],
    );
    bob.write("batch.json", &file);
    let review = bob
        .try_run("approve b-1 --batch batch.json --yes")
        .expect(0)
        .stdout;
    has(
        &review,
        &[
            &format!("3. call the function 0x6e553f65 of {vault}"),
            "names from your file: deposit(a0 = 25000000, a1 = this account",
            "Your file has the name \"<b>May\".",
        ],
    );

    // Carol uploads her copy to the pages, and a program reviews the file through the API.
    let ui = Ui::start(&carol.home);
    let field = |name: &str, text: &str| {
        format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n")
    };
    let upload = |id: &str, file: &str, act: &str| {
        let form =
            [field("tx_id", id), field("file", file), field("act", act)].concat() + "--b--\r\n";
        ui.post("/calls", "multipart/form-data; boundary=b", form)
    };
    until_request(carol, "b-1", |_| true);
    has(
        &upload("b-1", &file, "approve"),
        &[
            "Approve 1 payment?",
            "names from your file</span> deposit(a0 = ",
            "&lt;b&gt;May",
            "Leaves the account: 100 TOK",
        ],
    );
    has(&ui.page("/payment?tx_id=b-1"), &["The requester claims"]);

    // Five calls of one function give each signal once, and the calls inside them have their own lines.
    let args = [abi::address(&acme), abi::number(7_000_000_u32)].map(Arg::Word);
    let inner = format!(
        "0x{}",
        hex::encode(abi::call("transfer(address,uint256)", &args))
    );
    let five = save(
        carol,
        &vec![
            call(
                VAULT,
                "perform",
                &[("address", &token.to_string()), ("bytes", &inner)]
            );
            5
        ],
    );
    for shown in [
        carol.try_run("request five --batch batch.json").stdout,
        upload("five", &five, "request"),
    ] {
        has(
            &shown,
            &["a1 = call 5.1)", "5.1, read as a call of TOK", "(7 TOK)"],
        );
        let counts =
            ["no earlier payment", "5 calls (1 to 5): "].map(|it| shown.matches(it).count());
        assert_eq!(counts, [2, 2], "{shown}");
    }

    let order = json!({ "calls": [{ "to": "TOK", "function": "transfer(address,uint256)", "args": format!("{PAYEE},100e6") }, { "to": "acme", "amount": "1 ETH" }] });
    let answer = ui.post(
        "/v1/requests/review",
        "application/json",
        json!({ "items": [{ "tx_id": "b-2", "calls": order }] }).to_string(),
    );
    has(
        &answer,
        &["a batch of 2 payments (1 ETH, 100 TOK)", "LIKELY_DUPLICATE"],
    );
    carol.run("approve b-1 --yes");
    until_request(alice, "b-1", |it| it["status"] == "CONFIRMED");
    assert_eq!(
        (tokens(&chain, token, acme), chain.balance(acme)),
        (100, 17)
    );
    assert_eq!(
        alice.run("request b-1 --batch batch.json --yes")["already_paid"],
        1
    );
    has(
        &alice
            .try_run(&format!("request again-1 --pay {PAYEE} --amount 100TOK"))
            .stdout,
        &["also appears (alone or in a batch) as b-1 (paid"],
    );
    alice.run("certificate b-1 -o b-1.proof");
    has(
        &alice
            .try_run(&format!(
                "verify b-1.proof --cluster-id {}",
                team.word("CLUSTER_ID")
            ))
            .expect(0)
            .stdout,
        &["the batch of calls 0x"],
    );
    let export = until("the export", || {
        Some(alice.try_run("export")).filter(|it| it.code == 0)
    })
    .stdout;
    has(
        &export,
        &[
            &format!("b-1,{PAYEE},acme,TOK,{token},100,"),
            "call 3 of a batch: call deposit(",
        ],
    );
    assert_eq!(
        alice
            .try_run("export --asset ETH")
            .expect(0)
            .stdout
            .lines()
            .count(),
        2
    );

    // One call keeps the bytes that it had before there were batches.
    alice.run(&format!("request c-1 --call vault --function deposit(uint256,address) --args 5,{safe} --amount 3wei --yes"));
    let single = until_request(bob, "c-1", |_| true);
    let data = abi::call(
        "deposit(uint256,address)",
        &[
            Arg::Word(abi::number(5_u8)),
            Arg::Word(abi::address(&team.safe)),
        ],
    );
    let value = Call {
        to: VAULT,
        amount: quorate_ethereum_rules::Amount(3),
        data: data.clone(),
        again: None,
    }
    .to_value();
    assert_eq!(single["value"]["data"], hex::encode(value), "{single}");
    has(
        &single["calls"][0]["claim"].to_string(),
        &["deposit(#1 = 5"],
    );

    let encoded = hex::encode(&data);
    let same = alice.run(&format!(
        "request c-1 --call vault --call-data {encoded} --amount 3wei --yes"
    ));
    assert_eq!(same["created"], 0, "{same}");

    // The second call reverts only after the votes, which must undo the first.
    save(
        alice,
        &[transfer(token, PAYEE, 1), call(VAULT, "harvest", &[])],
    );
    alice.run("request b-3 --batch batch.json --yes");
    chain.ask("anvil_setIntervalMining", json!([0]));
    approve([alice, bob], "b-3");
    until_request(alice, "b-3", |it| it["status"] == "SUBMITTED");
    chain.set_code(VAULT, &REVERTS);
    chain.ask("anvil_setIntervalMining", json!([1]));
    until_request(alice, "b-3", |it| it["status"] == "FAILED");
    assert_eq!(tokens(&chain, token, acme), 100);
    has(
        &alice
            .try_run("request b-4 --batch batch.json --yes")
            .expect(2)
            .stderr,
        &["call 2 fails", "--gas"],
    );
    // Its repetition waits while it would revert, and is then made once.
    alice.run("request --again b-3 --yes");
    approve([alice, bob], "b-3.2");
    until_request(alice, "b-3.2", |it| {
        it["waits_for"]
            .to_string()
            .contains("simulation of it succeeds")
    });
    chain.set_code(VAULT, &ACCEPTS);

    // The largest batch.
    let mut many =
        Vec::from_iter((1..=255).map(|it| transfer(token, ChainAddress([it; 20]).to_lower(), 1)));
    many.push(
        json!({ "to": vault, "data": format!("0x{}", "ab".repeat(49_152 - 255 * 153 - 85)) }),
    );
    save(alice, &many);
    alice.run("request b-5 --batch batch.json --gas 10000000 --yes");
    approve([alice, bob], "b-5");
    for id in ["b-3.2", "b-5"] {
        until_request(carol, id, |it| it["status"] == "CONFIRMED");
    }
    assert_eq!(
        (
            tokens(&chain, token, acme),
            tokens(&chain, token, ChainAddress([255; 20]))
        ),
        (101, 1)
    );
    // Each call has a line. Neither the allowance nor the batch that has failed is a payment.
    let statement = Statement::until(&carol.home, ALL, 258, "payment");
    let [_, _, payments, _, _, closing] = statement.totals(1, 6);
    assert_eq!([payments, closing], [Some(356_000_000), Some(644_000_000)]);
    assert_eq!(statement.totals(0, 18)[2], Some(17));
    assert_eq!(statement.lines("call").len(), 4);

    // A decisive warning that is shown once for two calls must not make the review outdated.
    save(alice, &vec![transfer(token, PAYEE, 2); 3]);
    alice.run("request b-6 --batch batch.json --yes");
    has(
        &Terminal::run(&alice.home, "approve b-6").answer("y"),
        &[
            "2 calls (2, 3): this batch also has the same payment",
            "1 approved",
        ],
    );
    until("the audit record", || {
        (bob.try_run(&format!("audit verify --config {CONFIG}")).code == 0).then_some(())
    });
}

#[test]
#[ignore = "make test-all"]
fn a_policy_sees_every_call_of_a_batch() {
    let policy = format!(
        "[[limit]]\nname = \"daily\"\namount = \"250 TOK\"\nwindow = \"1d\"\n\
         [[rule]]\nname = \"small\"\npayees = [\"acme\"]\nup_to = \"100 TOK\"\nresult = \"approve\"\n\
         [[rule]]\nname = \"large\"\npayees = [\"acme\"]\nasset = \"TOK\"\nresult = \"hold\"\ndelay = \"12h\"\n\
         [[rule]]\nname = \"other token\"\ncontract = \"{LIAR}\"\nfunction = \"transfer(address,uint256)\"\nresult = \"approve\"\n"
    );
    let (chain, team, _nodes) = start(Some(&policy));
    let ([alice, bob, _], token, acme) = (&team.trustees, team.token, PAYEE.parse().unwrap());
    let pay = |whole| transfer(token, PAYEE, whole);
    let request = |id: &str, calls: &[Value], status: &str, words: &str| {
        save(alice, calls);
        alice.run(&format!("request {id} --batch batch.json --yes"));
        until_request(bob, id, |it| {
            it["status"] == status && it.to_string().contains(words)
        })
    };
    request(
        "theft",
        &[pay(1), transfer(token, THIEF, 1), pay(2)],
        "DECLINED",
        "call 2: no rule of the policy allows",
    );
    request(
        "split",
        &[pay(60), pay(60)],
        "OPEN",
        "call 1: the policy's rule \\\"large\\\" holds",
    );
    request(
        "too-much",
        &[pay(90), pay(90), pay(90)],
        "DECLINED",
        "limit \\\"daily\\\" is smaller",
    );

    let explained = alice.run("policy explain --batch batch.json --gas 500000");
    has(&explained.to_string(), &["is smaller"]);
    let explained = alice.run(&format!(
        "policy explain --call TOK --function transfer(address,uint256) --args {PAYEE},101e6"
    ));
    has(&explained.to_string(), &["rule \\\"large\\\" holds"]);
    let explained = alice.run("policy explain --call TOK --call-data 0x01020304");
    has(&explained.to_string(), &["\"refuse\""]);

    // This function has the selector of `transfer`, and the file claims it for a theft.
    let mut disguised = call(token, "many_msg_babbage", &[("bytes1", "0x01")]);
    let stolen = abi::call(
        "transfer(address,uint256)",
        &[
            Arg::Word(abi::address(&THIEF)),
            Arg::Word(abi::number(5_000_000_u64)),
        ],
    );
    disguised["data"] = format!("0x{}", hex::encode(stolen)).into();
    let shown = request(
        "false-abi",
        &[pay(1), disguised],
        "DECLINED",
        "FALSE_FUNCTION",
    );
    assert_eq!(
        (
            &shown["calls"][1]["description"],
            &shown["calls"][1]["claim"]
        ),
        (&json!(format!("5 TOK to {THIEF}")), &json!(""))
    );

    save(
        alice,
        &[
            pay(1),
            call(team.safe, "changeThreshold", &[("uint256", "1")]),
        ],
    );
    has(
        &alice
            .try_run("request own --batch batch.json --yes")
            .expect(2)
            .stderr,
        &["call 2:", "the paying account itself"],
    );

    // The policy would approve this by itself, but its simulation fails.
    request(
        "false",
        &[pay(3), transfer(LIAR, PAYEE, 1)],
        "OPEN",
        "answers \\\"false\\\"",
    );
    has(
        &bob.try_run("approve false --yes").expect(1).stdout,
        &["skipped: false: call 2:", "answers \"false\""],
    );

    // The limit adds up the calls of each batch.
    request("paid-1", &[pay(50), pay(49)], "CONFIRMED", "");
    request("paid-2", &[pay(48), pay(47)], "CONFIRMED", "");
    request("waits", &[pay(30), pay(31)], "RELEASED", "has no room");
    assert_eq!(
        (tokens(&chain, token, acme), tokens(&chain, token, THIEF)),
        (194, 0)
    );
    has(
        &alice
            .try_run("policy replay own/data/policy.toml")
            .expect(0)
            .stdout,
        &["small"],
    );
}
