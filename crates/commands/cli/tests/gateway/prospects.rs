//! Checks that the pages and the HTTP API word the node's prospect, and offer what it allows.

use prost::Message as _;
use quorate_protocol::state::WITH_ENDINGS;
use quorate_wire::v1::RequestItem;
use serde_json::{Value, json};

use crate::common::terminal::Terminal;
use crate::common::ui::Ui;
use crate::common::{Dev, Home, change_rules, has, run, until};

/// More ether than a development account has, so that an approved payment waits without a nonce.
const TOO_MUCH: u32 = 900_000;

struct Site {
    ui: Ui,
    _dev: Dev,
    home: Home,
}

impl Site {
    fn start(flags: &str) -> Self {
        let home = Home::new();
        let dev = Dev::start(&home, &Vec::from_iter(flags.split(' ')));
        let site = Self {
            ui: Ui::start(&home),
            _dev: dev,
            home,
        };
        until("the protocol with endings", || {
            (site.get("/v1/rules")["protocol"].as_u64() >= Some(WITH_ENDINGS.into())).then_some(())
        });
        site
    }

    fn get(&self, path: &str) -> Value {
        serde_json::from_str(&self.ui.page(path)).expect("JSON")
    }

    fn run(&self, line: &str) -> String {
        let done = self.home.vote(&Vec::from_iter(line.split_whitespace()));
        done.stdout + &done.stderr
    }

    fn page(&self, tx_id: &str) -> String {
        self.ui.page(&format!("/payment?tx_id={tx_id}"))
    }

    fn until_page(&self, tx_id: &str, words: &str) -> String {
        until(&format!("{words} on the page of {tx_id}"), || {
            Some(self.page(tx_id)).filter(|page| page.contains(words))
        })
    }

    /// Presses a button on the pages of some payments, and returns the review.
    fn review(&self, act: &str, ids: &[&str]) -> String {
        let picks = ids.iter().map(|tx_id| {
            let page = self.page(tx_id);
            let (_, actions) = page.split_once("action=\"./review\"").expect("a form");
            let (_, field) = actions.split_once("value=\"").expect("a field");
            format!("pick={}&", field.split_once('"').expect("its end").0)
        });
        let form = format!("{}act={act}", String::from_iter(picks));
        self.ui.submit("/review", &form)
    }

    /// Has all three trustees approve requests that then wait for money.
    fn release(&self, ids: &[&str]) {
        for tx_id in ids {
            self.ui.confirm(&self.review("approve", &[tx_id]), "");
            for node in 2..=3 {
                let line = format!("approve {tx_id} -y -n node{node}");
                let words = Vec::from_iter(line.split(' '));
                until(&line, || (self.home.run(&words).code == 0).then_some(()));
            }
            until("three approvals", || {
                let found = self.get(&format!("/v1/payments/{tx_id}"));
                (found["outcome"]["prospect"]["approvedBy"][2] == "node3").then_some(())
            });
        }
    }

    fn request_too_much(&self, tx_id: &str, more: u32) {
        let amount = TOO_MUCH + more;
        self.run(&format!(
            "request {tx_id} --pay acme --amount {amount}ETH -y"
        ));
    }

    fn states(&self, tx_id: &str) -> Vec<String> {
        let found = self.get(&format!("/v1/payments/{tx_id}"));
        let all = found["payments"].as_array().expect("payments").iter();
        all.map(|payment| payment["status"].as_str().expect("a state").to_owned())
            .collect()
    }
}

fn prospect(kind: &str, refund: &str) -> String {
    format!("id=\"prospect\" data-kind=\"{kind}\" data-refund=\"{refund}\"")
}

#[test]
#[ignore = "needs anvil"]
fn a_waiting_payment_is_declined_cancelled_corrected_and_given_up() {
    let site = Site::start("--chain anvil --nodes 3 --threshold 2");
    the_overview_and_the_run_name_a_decline_and_a_shortage(&site);
    a_decline_that_is_not_enough_is_red(&site);
    a_released_request_is_cancelled_once(&site);
    a_corrected_run_cancels_released_and_declined_rows(&site);
    operators_end_an_id_for_good(&site);
}

fn a_decline_that_is_not_enough_is_red(site: &Site) {
    site.request_too_much("wait-a", 1);
    site.request_too_much("wait-b", 2);
    has(&site.page("wait-a"), &[&prospect("OPEN", "UNSAFE")]);
    site.release(&["wait-a", "wait-b"]);
    has(
        &site.page("wait-a"),
        &[&prospect("UNDER_WAY", "UNSAFE"), "Do not refund it"],
    );

    let result = site
        .ui
        .confirm(&site.review("decline", &["wait-a", "wait-b"]), "");
    has(
        &result,
        &[
            "Declined 2 payments. 2 payments are still under way",
            "class=\"outcome notice bad\" data-kind=\"UNDER_WAY\"",
            "will still be paid unless node2 or node3 declines it too",
            "The same is true of 1 more payment",
        ],
    );
    assert!(!result.contains("notice good"), "{result}");
    let result = site.ui.confirm(&site.review("withdraw", &["wait-b"]), "");
    has(&result, &["1 payment is still under way"]);
    assert!(!result.contains("notice good"), "{result}");
}

fn a_released_request_is_cancelled_once(site: &Site) {
    has(&site.page("wait-a"), &["Cancel…"]);
    let review = site.review("cancel", &["wait-a"]);
    has(&review, &["Cancel 1 payment?", "may be sent first"]);
    site.ui.confirm(&review, "");
    has(
        &site.page("wait-a"),
        &[&prospect("NOT_NOW", "UNSAFE"), "Request a correction"],
    );

    let file = site.home.path().join("again.csv");
    let write = |amount: u32| {
        let rows = format!("id,payee,amount,asset\nwait-a,globex,{amount},ETH\n");
        std::fs::write(&file, rows).expect("a file");
    };
    write(TOO_MUCH + 3);
    site.run("request --file again.csv -y");
    site.release(&["wait-a"]);
    assert!(!site.page("wait-a").contains("Cancel…"));
    write(TOO_MUCH + 4);
    let said = site.run("request --file again.csv --replace-run -y");
    has(&said, &["too late", "0 requested"]);
    assert_eq!(site.states("wait-a"), ["RELEASED", "CANCELLED"]);
}

fn a_corrected_run_cancels_released_and_declined_rows(site: &Site) {
    let rows = |rows: &[(&str, u32)]| {
        let line = |(tx_id, more): &(&str, u32)| format!("{tx_id},acme,{},ETH\n", TOO_MUCH + more);
        let text = "id,payee,amount,asset\n".to_owned() + &String::from_iter(rows.iter().map(line));
        std::fs::write(site.home.path().join("run.csv"), &text).expect("a file");
        text
    };
    rows(&[("row-a", 11), ("row-b", 12), ("row-c", 13), ("row-d", 14)]);
    site.run("request --file run.csv --name May -y");
    site.release(&["row-a", "row-b", "row-c"]);
    for node in ["node2", "node3"] {
        site.home.run(&["decline", "row-b", "-n", node]);
    }
    site.until_page("row-b", &prospect("NOT_NOW", "UNSAFE"));

    rows(&[("row-a", 21), ("row-b", 22), ("row-c", 13), ("row-d", 14)]);
    let said = site.run("request --file run.csv --name May --replace-run -y");
    has(&said, &["2 cancelled", "2 requested"]);
    for tx_id in ["row-a", "row-b"] {
        assert_eq!(site.states(tx_id), ["OPEN", "CANCELLED"]);
    }

    // The old value of row-a needs a new run, because the log refuses it with the old expiry.
    let file = rows(&[("row-a", 11), ("row-b", 22), ("row-d", 14)]);
    let fields = [("act", "request"), ("mode", "replace"), ("name", "May")];
    let review = site.ui.upload("/upload", &fields, file.as_bytes());
    has(&review, &["Cancel 2 and request 1 payment?"]);
    assert!(!review.contains("Too late to cancel"), "{review}");
    has(
        &site.ui.confirm(&review, ""),
        &["Requested 1 payment", "row-c is not being paid now"],
    );
    assert_eq!(site.states("row-c"), ["CANCELLED"]);
    assert_eq!(site.states("row-a")[0], "OPEN");
}

fn operators_end_an_id_for_good(site: &Site) {
    let give_up = "/act?do=give-up-for-good&tx_id=row-c";
    has(
        &site.page("row-c"),
        &["quorate give-up row-c --for-good", "Give up for good…"],
    );
    has(&site.ui.page(give_up), &["can never be used again"]);
    has(
        &site.ui.submit(give_up, ""),
        &[&prospect("NOT_NOW", "UNSAFE"), "besides node1"],
    );
    has(&site.page("row-c"), &["Overrule our give-up…"]);
    let overrule = "/act?do=overrule-give-up&tx_id=row-c";
    has(&site.ui.page(overrule), &["paid twice"]);
    has(
        &site.ui.submit(overrule, ""),
        &["is overruled", "still counts"],
    );
    let post = |ui: &Ui, act: &str| {
        let answer = ui.post(&format!("/v1/ballots/row-c/{act}"), "application/json", "");
        serde_json::from_str::<Value>(&answer).expect("JSON")
    };
    assert_eq!(post(&site.ui, "overrule-give-up")["overruled"], false);

    let colleague = Ui::start_with(&site.home, &["--context", "node2"]);
    let answer = post(&colleague, "give-up-for-good");
    let given_up_by = &answer["outcome"]["prospect"]["givenUpBy"];
    assert_eq!(*given_up_by, json!(["node1", "node2"]), "{answer}");
    let page = site.until_page("row-c", &prospect("NEVER", "SAFE"));
    has(&page, &["will never be paid", "It is safe to refund"]);
    for offer in [
        "Request a correction",
        "Give up for good…",
        "Another request",
    ] {
        assert!(!page.contains(offer), "{page}");
    }
}

#[test]
#[ignore = "needs anvil and btcd"]
fn a_refund_is_safe_only_if_every_account_was_checked() {
    let site = Site::start("--chain anvil,bitcoin --nodes 1 --threshold 1 --processes");
    site.run("request gone --pay acme --amount 1ETH -y --account anvil");
    let given_up = site.ui.submit("/act?do=give-up-for-good&tx_id=gone", "");
    has(&given_up, &[&prospect("NEVER", "SAFE")]);
    has(&site.page("gone"), &[&prospect("NEVER", "SAFE")]);
    // The API gives one node's answer, and that node has not asked the other account.
    let own = &site.get("/v1/payments/gone")["outcome"]["prospect"];
    assert_eq!(own["uncheckedAccounts"], json!(["bitcoin"]));

    site.run("request gone --pay acme --amount 0.01BTC -y --account bitcoin");
    has(
        &site.page("gone"),
        &[&prospect("NEVER", "UNSAFE"), "on the account bitcoin"],
    );
    // The job that has requested it there can do so again.
    site.run("cancel gone --account bitcoin");
    has(&site.page("gone"), &[&prospect("NEVER", "UNSAFE")]);
    site.run("give-up gone --for-good --account bitcoin");
    site.until_page("gone", &prospect("NEVER", "SAFE"));

    // A repetition is the same invoice as its original, which people can pay on another account.
    site.run("request twice --pay acme --amount 2ETH -y --account anvil");
    site.run("give-up twice --for-good --account anvil");
    site.run("request --again twice -y --account anvil");
    site.run("give-up twice.2 --for-good --account anvil");
    site.until_page("twice.2", &prospect("NEVER", "SAFE"));
    site.run("request twice --pay acme --amount 0.02BTC -y --account bitcoin");
    let approve = "approve twice --account bitcoin";
    Terminal::dialogue(&site.home, approve, &[("[y/N]", "y")]);
    site.until_page("twice.2", &prospect("NEVER", "UNSAFE"));
    run(
        &site.home,
        "dev stop node1 --account bitcoin --data-dir cluster",
    );
    has(
        &site.page("gone"),
        &[&prospect("NEVER", "AFTER_CHECKS"), ": bitcoin."],
    );
}

/// The part of a page from one text up to another.
fn between<'a>(page: &'a str, start: &str, end: &str) -> &'a str {
    let rest = page.split_once(start).map_or("", |(_, rest)| rest);
    rest.split_once(end).map_or(rest, |(part, _)| part)
}

fn the_overview_and_the_run_name_a_decline_and_a_shortage(site: &Site) {
    let ids = ["bonus-a", "bonus-b", "bonus-c"];
    let items = ids.iter().zip(["0.11", "0.12", "800000"]).map(|(id, amount)| {
        json!({ "txId": id, "order": { "payee": "acme", "amount": amount, "asset": "ETH" } })
    });
    let run = json!({ "items": Vec::from_iter(items), "label": { "name": "Bonus", "txIds": ids } });
    site.ui
        .post("/v1/requests/runs", "application/json", run.to_string());
    for tx_id in ids {
        site.ui.confirm(&site.review("approve", &[tx_id]), "");
    }
    for line in [
        "approve bonus-c -y -n node2",
        "decline bonus-b --reason <b>late -n node3",
    ] {
        let words = Vec::from_iter(line.split(' '));
        until(line, || (site.home.run(&words).code == 0).then_some(()));
    }
    let declined = "node3 declined it: <q><bdi>&lt;b&gt;late</bdi></q>";
    let page = until("a decline and a shortage in the overview", || {
        let page = site.ui.page("/");
        let is_whole = [declined, "Deposit", "committed"].map(|text| page.contains(text));
        (is_whole == [true; 3]).then_some(page)
    });
    let attention = between(&page, "id=\"attention\"", "</section>");
    has(attention, &["Short of money", "Bonus", "Waiting for node2"]);
    assert!(!attention.contains("bonus-a"), "{attention}");
    let own = between(&page, "id=\"own\"", "</section>");
    has(own, &["bonus-a", "Waiting for node2 or node3."]);

    let found = site.get("/v1/payments/bonus-a");
    let expires = found["payments"][0]["request"]["expiresMs"].as_str();
    let url = format!("/run?by=node1&expires={}", expires.expect("an expiry"));
    let run = site.ui.page(&url);
    let deposit = between(attention, "Deposit", "</strong>");
    let worst = between(&run, "</p><p class=\"standing ", "</p>");
    assert!(worst.starts_with("bad") && worst.contains(deposit), "{run}");
    has(&run, &[declined]);
    assert!(!run.contains("standing good"), "{run}");
    has(&site.ui.page("/payments?q=bonus"), &["Waiting for money"]);

    let payment = site.page("bonus-b");
    assert_eq!(payment.matches("late</bdi>").count(), 1, "{payment}");
    site.ui.confirm(&site.review("decline", &["bonus-a"]), "");
    let payment = site.page("bonus-a");
    has(&payment, &["You declined it", "class=\"quiet\">Approve<"]);
    for repetition in ["Declined by", "You declined.", "data-reason=\"DECLINED\""] {
        assert!(!payment.contains(repetition), "{payment}");
    }

    site.ui.confirm(&site.review("cancel", &ids), "");
    until("an overview in which nothing needs attention", || {
        (!site.ui.page("/").contains("bonus-c")).then_some(())
    });
}

#[test]
fn a_review_shows_what_needs_a_person_and_then_suffices() {
    let site = Site::start("--payments --nodes 3 --threshold 2");
    site.run("request fx --pay acme --amount 901USD -y");
    for name in ["ann", "ben"] {
        let issue = format!(
            "certs issue --name {name} --role approver --node-id node1 --dir cluster/node1"
        );
        run(&site.home, &issue);
        let cert = format!("--cert cluster/node1/{name}.crt --key cluster/node1/{name}.key");
        site.run(&format!("decline fx --reason fraud {cert}"));
    }
    site.run("cancel fx");
    site.run("request fx --pay acme --amount 902USD -y");
    site.run("request stolen --pay acme --amount 5USD -y -n node3");
    site.until_page("stolen", "id=\"prospect\"");
    change_rules(&site.home, &["--remove", "node3"], "node1,node2");

    until("both findings in the inbox", || {
        let inbox = site.ui.page("/");
        let findings = ["Reference declined by a colleague", "Requester was removed"];
        findings
            .iter()
            .all(|title| inbox.contains(title))
            .then_some(())
    });
    has(&site.ui.page("/"), &["</bdi> at node1<", ">by node3<"]);

    let review = site.review("approve", &["fx"]);
    has(
        &review,
        &["data-reason=\"OTHER_VALUE_DECLINED\"", "ann", "ben"],
    );
    assert!(!review.contains("overrule"), "{review}");
    site.ui.confirm(&review, "");
    let found = site.get("/v1/payments/fx");
    assert_eq!(found["payments"][0]["approvedBy"], json!(["node1"]));
}

#[test]
fn a_thousand_stops_are_one_notice_and_the_api_describes_the_prospect() {
    let site = Site::start("--nodes 1 --threshold 1");
    let ids = Vec::from_iter((0..1_000).map(|number| format!("many-{number}")));
    let items = ids
        .iter()
        .map(|id| json!({ "txId": id, "value": { "number": 7 } }));
    let body = json!({ "items": Vec::from_iter(items) }).to_string();
    site.ui.post("/v1/requests", "application/json", body);
    let picks = ids.iter().map(|tx_id| {
        let value = (&quorate_protocol::Value::Number(7)).into();
        let item = RequestItem {
            tx_id: tx_id.clone(),
            what: Some(quorate_wire::v1::request_item::What::Value(value)),
            memo: String::new(),
        };
        format!("pick={}&", hex::encode(item.encode_to_vec()))
    });
    let review = site
        .ui
        .submit("/review", &(String::from_iter(picks) + "act=decline"));
    let result = site.ui.confirm(&review, "");
    has(
        &result,
        &[
            "Declined 1000 payments",
            "Not being paid now.",
            "The same is true of 999 more payments",
        ],
    );
    assert_eq!(result.matches("class=\"outcome").count(), 1);

    let found = site.get("/v1/payments/many-7");
    let name = json!({ "txId": "many-7", "digest": found["payments"][0]["digest"] });
    let body = json!({ "requests": [name] }).to_string();
    let cancelled = site
        .ui
        .post("/v1/requests/cancellations", "application/json", body);
    let cancelled: Value = serde_json::from_str(&cancelled).expect("JSON");
    for outcome in [&found["outcome"], &cancelled["results"][0]["outcome"]] {
        assert_eq!(outcome["prospect"]["kind"], "PROSPECT_KIND_NOT_NOW");
        assert_eq!(outcome["prospect"]["refund"], "REFUND_UNSAFE");
    }
    let schemas = &site.get("/v1/openapi.json")["components"]["schemas"];
    let field = &schemas["PaymentOutcome"]["properties"]["prospect"];
    assert_eq!(field["$ref"], "#/components/schemas/Prospect");
    has(
        &schemas["ProspectKind"]["description"].to_string(),
        &["`PROSPECT_KIND_NEVER`: The id has ended unpaid"],
    );
}

#[test]
fn a_repeated_approval_over_http_leaves_a_later_decline_in_force() {
    let site = Site::start("--payments --nodes 2");
    site.run("request overtaken --pay acme --amount 5USD -y");
    let digest = site.get("/v1/payments/overtaken")["payments"][0]["digest"].take();
    let answer = |act: &str, waited_ms: u32| {
        let headers = format!(
            "{}Content-Type: application/json\r\nquorate-queued-ms: {waited_ms}\r\n",
            site.ui.bearer()
        );
        let names = json!([{ "txId": "overtaken", "digest": digest }]);
        let body = json!({ "act": act, "requests": names }).to_string();
        let sent = site
            .ui
            .send("POST", "/v1/requests/answers", &headers, body.as_bytes());
        let said: Value = serde_json::from_reader(sent.0).expect("JSON");
        said["results"][0].clone()
    };
    assert_eq!(answer("REQUEST_ACT_DECLINE", 0)["error"], Value::Null);
    let repeated = answer("REQUEST_ACT_APPROVE", 3_600_000);
    assert_eq!(repeated["error"]["reason"], "REVIEW_OUTDATED");
    let fresh = answer("REQUEST_ACT_APPROVE", 0);
    assert_eq!(fresh["payment"]["approvedBy"], json!(["node1"]), "{fresh}");
}
