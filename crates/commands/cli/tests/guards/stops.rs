//! Checks that only somebody who has seen a colleague's stop overrules it, at every entrance.

use prost::Message as _;
use quorate_review::exact;
use quorate_wire::v1::Overrule;
use serde_json::{Value, json};

use super::stage::{Stage, grpc, name};
use crate::common::terminal::Terminal;
use crate::common::{has, run};

const ANN: &str = "--cert cluster/node1/ann.crt --key cluster/node1/ann.key";

fn request(stage: &Stage, id: &str, dollars: u32) {
    stage.run(&format!("request {id} --pay acme --amount {dollars}USD -y"));
}

fn callers(stage: &Stage, id: &str) -> Vec<String> {
    let stops = stage.find(id).payments.remove(0).stops;
    stops.into_iter().map(|stop| stop.caller).collect()
}

/// The form that a person sends by pressing Decline.
fn decline_form(stage: &Stage, id: &str) -> String {
    let item = exact(&stage.find(id).payments[0], "");
    format!("pick={}&act=decline", hex::encode(item.encode_to_vec()))
}

pub(super) fn steps(stage: &Stage) {
    run(
        &stage.home,
        "certs issue --name ann --role approver --node-id node1 --dir cluster/node1",
    );
    stage.step(a_repeated_job_overrules_nobody);
    stage.step(a_terminal_overrules_what_it_has_printed);
    stage.step(a_page_overrules_what_it_has_shown);
    stage.step(a_program_overrules_what_it_names);
    stage.step(a_stop_of_a_cancelled_request_is_sent);
    stage.step(neither_a_wrong_id_nor_a_reason_prevents_a_stop);
}

fn neither_a_wrong_id_nor_a_reason_prevents_a_stop(stage: &Stage) {
    request(stage, "known", 907);
    has(
        &stage.says("approve known mistyped -y"),
        &["nothing was changed"],
    );
    assert!(!stage.has_approved("known"));
    let reason = format!("two\r\nlines {}", "€".repeat(100));
    let decline = ["decline", "mistyped", "known", "--reason", reason.as_str()];
    has(
        &stage.home.run(&decline).expect(4).stderr,
        &["has stopped known, but not mistyped"],
    );
    has(&stage.says("status known"), &["two lines €"]);
}

fn a_repeated_job_overrules_nobody(stage: &Stage) {
    request(stage, "job", 901);
    stage.write("job.csv", "id,payee,amount,asset\njob,acme,901,USD\n");
    for (stop, words) in [
        ("decline job --reason fraud", "ann declined it: \"fraud\""),
        ("withdraw job", "ann withdrew approval"),
    ] {
        stage.run(&format!("approve job -y; {stop} {ANN}"));
        for job in ["approve job -y", "approve --file job.csv -y"] {
            has(&stage.says(job), &[words, "quorate approve job --overrule"]);
        }
        has(
            &stage.says("approve --file job.csv -y --overrule"),
            &["cannot be used with"],
        );
        has(
            &stage.says("approve job --overrule"),
            &[words, "NOT_CONFIRMED"],
        );
        for list in ["status job", "inbox --all"] {
            has(&stage.says(list), &[words]);
        }
        assert!(!stage.has_approved("job"));
        let report = run(&stage.home, "approve job --overrule -y");
        assert_eq!(report["reviewed_stops"][0]["caller"], "ann");
        assert!(stage.has_approved("job"));
    }
    stage.run("decline job; approve job -y; withdraw job; approve --file job.csv -y");
    assert!(stage.has_approved("job"));
}

fn a_terminal_overrules_what_it_has_printed(stage: &Stage) {
    request(stage, "asked", 902);
    stage.run(&format!("withdraw asked {ANN}"));
    Terminal::run(&stage.home, "approve asked").answer("y");
    assert!(!stage.has_approved("asked"));
    let terminal = Terminal::run(&stage.home, "approve asked --overrule");
    stage.run(&format!("withdraw asked {ANN}"));
    has(
        &terminal.answer("y"),
        &["Overrule any stops", "stays stopped"],
    );
    Terminal::run(&stage.home, "approve asked --overrule").answer("y");
    assert!(stage.has_approved("asked"));
}

fn a_page_overrules_what_it_has_shown(stage: &Stage) {
    request(stage, "paged", 903);
    let review = || stage.ui.review(&[&stage.find("paged").payments[0]]);
    for _ in 0..2 {
        let outdated = review();
        stage.run(&format!("withdraw paged {ANN}"));
        has(
            &stage.ui.confirm(&outdated, ""),
            &["because it was stopped"],
        );
    }
    let open = stage
        .find("paged")
        .payments
        .remove(0)
        .request
        .expect("a request");
    let run_page = stage
        .ui
        .page(&format!("/run?by=node1&expires={}&skip=0", open.expires_ms));
    has(&run_page, &["left out (1)", "withdrew approval"]);
    assert!(!run_page.contains("name=\"overrule\""));

    stage.run(&format!("decline paged {ANN}"));
    has(&stage.ui.page("/payment?tx_id=paged"), &["Decline…"]);
    let decline = stage.ui.submit("/review", &decline_form(stage, "paged"));
    stage.ui.confirm(&decline, "");
    assert_eq!(callers(stage, "paged").len(), 2);
    let page = review();
    has(
        &page,
        &["You overrule the stop by <bdi>ann<", "your own stop"],
    );
    stage.ui.confirm(&page, "");
    assert!(stage.has_approved("paged"));
}

fn a_program_overrules_what_it_names(stage: &Stage) {
    request(stage, "called", 904);
    stage.run(&format!("decline called {ANN}"));
    let found: Value = serde_json::from_str(&stage.ui.page("/v1/payments/called")).expect("JSON");
    let seen = &found["payments"][0];
    let named = json!({ "txId": "called", "digest": seen["digest"] });
    let post = |path: &str, body: &Value| stage.ui.post(path, "application/json", body.to_string());
    let approval = json!({ "requests": [named] });
    has(
        &post("/v1/requests/answers?act=approve", &approval),
        &["stays stopped"],
    );
    let overrule =
        json!({ "overrules": [{ "request": named, "stopIds": [seen["stops"][0]["id"]] }] });
    post("/v1/requests/overrules", &overrule);
    assert!(stage.has_approved("called"));
    stage.run(&format!("decline called {ANN}"));
    has(
        &post("/v1/requests/overrules", &overrule),
        &["stays stopped"],
    );

    let payment = stage.find("called").payments.remove(0);
    let overrules = vec![Overrule {
        request: Some(name(&payment)),
        stop_ids: vec![payment.stops[0].id],
    }];
    let answer = grpc!(
        stage,
        1,
        overrule_stops,
        OverruleStopsRequest {
            overrules: overrules
        }
    );
    assert_eq!(answer.expect("an answer").results[0].error, None);
    assert!(stage.has_approved("called"));
}

fn a_stop_of_a_cancelled_request_is_sent(stage: &Stage) {
    request(stage, "evasive", 905);
    let form = decline_form(stage, "evasive");
    stage.run("cancel evasive");
    has(
        &stage.says(&format!("decline evasive {ANN}")),
        &["has kept the stop"],
    );
    let page = stage.ui.submit("/review", &form);
    has(&stage.ui.confirm(&page, ""), &["has kept the stop"]);
    request(stage, "evasive", 905);
    assert_eq!(callers(stage, "evasive").len(), 2);
    has(
        &stage.says("decline unheard-of"),
        &["nothing was stopped", "inbox --all", "quorate pause"],
    );
}

#[test]
fn an_unpublished_stop_is_reported_and_shown() {
    let stage = &Stage::start("--payments --nodes 3");
    request(stage, "cut-off", 906);
    stage.run("approve cut-off -y");
    run(&stage.home, "dev partition node1 --data-dir cluster");
    let withdrawn = stage.home.run(&["withdraw", "cut-off", "--json"]).expect(3);
    assert_eq!(withdrawn.json()["stop_unpublished"], true);
    assert_eq!(withdrawn.error()["reason"], "NOT_RECORDED");
    let review = stage.ui.submit("/review", &decline_form(stage, "cut-off"));
    for said in [
        stage.says("decline cut-off"),
        stage.says("status cut-off"),
        stage.says("inbox --all"),
        stage.ui.confirm(&review, ""),
        stage.ui.page("/payment?tx_id=cut-off"),
        stage.ui.page("/payments?stage=open"),
    ] {
        has(
            &said,
            &["node obeys", "have not heard", "2 of them can still pay"],
        );
        assert!(!said.contains("error:"), "{said}");
    }
    assert!(
        !stage
            .ui
            .page("/payment?tx_id=cut-off")
            .contains("more colleague")
    );
}
