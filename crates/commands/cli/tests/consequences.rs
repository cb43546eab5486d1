//! Tests that a node holds its vote for a change of the rules until its operator has named the
//! consequences. `multisig/left_behind.rs` does the same for money.

use serde_json::{Value, json};

use crate::accounts::says;
use crate::common::ui::Ui;
use crate::common::{Dev, Home, has, run, text, until, until_status};

const NODES: [&str; 4] = ["node1", "node2", "node3", "node4"];

struct Proposal {
    id: String,
    digest: String,
    forecast: Value,
}

impl Proposal {
    fn make(home: &Home, flags: &str, running: &[&str]) -> Self {
        let mut made = run(home, &format!("rules propose {flags}"));
        let id = text(&made["tx_id"]).to_owned();
        for node in running {
            until_says(home, &format!("rules diff -n {node}"), &id);
        }
        Self {
            id,
            digest: text(&made["rules"]["digest"]).to_owned(),
            forecast: made["forecast"].take(),
        }
    }

    fn page(&self) -> String {
        format!(
            "/act?do=vote&tx_id={}&kind=hex&value={}",
            self.id, self.digest
        )
    }

    /// Tries every entrance of node1.
    fn is_held(&self, home: &Home, ui: &Ui, why: &str) {
        let Self { id, digest, .. } = self;
        let bytes = hex::decode(digest).expect("a digest");
        let body =
            json!({ "data": base64::Engine::encode(&base64::prelude::BASE64_STANDARD, bytes) });
        for said in [
            says(home, 1, &format!("rules vote {id} --yes")),
            says(home, 1, &format!("vote {id} --data {digest} --yes")),
            ui.post(
                &format!("/v1/ballots/{id}/votes"),
                "application/json",
                body.to_string(),
            ),
        ] {
            has(&said, &["CONSENT_REQUIRED", why]);
        }
        has(&ui.submit(&self.page(), ""), &[why]);
    }
}

fn until_says(home: &Home, words: &str, wanted: &str) {
    let words = Vec::from_iter(words.split(' '));
    until(wanted, || {
        home.run(&words).stdout.contains(wanted).then_some(())
    });
}

fn request(home: &Home, id: &str, value: u32, answers: &[(&str, &str)]) {
    run(home, &format!("request {id} --value {value} --yes"));
    for (node, answer) in answers {
        until_says(home, &format!("inbox --all -n {node}"), id);
        run(home, &format!("{answer} {id} -n {node}"));
    }
}

#[test]
fn a_vote_waits_until_an_operator_has_named_each_consequence() {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--nodes", "4", "--threshold", "3"]);
    crate::requests::until_requests_work(home, &NODES);
    let ui = &Ui::start(home);
    a_lower_threshold_pays_only_the_named_requests(home, ui);
    a_node_that_missed_an_aborted_ballot_still_votes(home);
    a_higher_threshold_needs_the_missing_key(home, ui);
}

fn a_lower_threshold_pays_only_the_named_requests(home: &Home, ui: &Ui) {
    let approve = "approve --yes";
    let decline = "decline --reason <b>too-much";
    let two = [("node1", approve), ("node2", approve)];
    request(home, "lonely", 1, &[two[0], ("node3", decline)]);
    request(home, "slow", 2, &two);
    request(home, "disputed", 3, &[two[0], two[1], ("node3", decline)]);
    request(
        home,
        "wrong",
        30,
        &[two[0], two[1], ("node3", decline), ("node4", decline)],
    );
    until_says(home, "status wrong", "DECLINED");

    // The approvals of a trustee that leaves release nothing.
    let without = says(
        home,
        0,
        "rules propose --remove node2 --threshold 2 --dry-run",
    );
    has(&without, &["releases no request", "keeps its address"]);
    let change = "rules change --threshold 2 --yes";
    has(
        &says(home, 1, change),
        &[
            "3 requests would be paid",
            "node4 has declined it",
            "--release disputed,wrong",
        ],
    );
    has(&says(home, 0, "rules diff"), &["nothing is proposed"]);

    let proposal = Proposal::make(home, "--threshold 2", &NODES);
    let listed = proposal.forecast["consequences"]
        .as_array()
        .expect("a list");
    let listed = Vec::from_iter(
        listed
            .iter()
            .map(|one| (text(&one["name"]), one["holds_vote"] == true)),
    );
    assert_eq!(
        listed,
        [("disputed", true), ("wrong", true), ("slow", false)]
    );
    proposal.is_held(home, ui, "disputed, wrong");
    has(
        &ui.page(&proposal.page()),
        &[
            "Who can sign",
            "What gets paid",
            "What stays behind",
            "&lt;b&gt;too-much",
            "value=\"wrong\"",
        ],
    );
    has(
        &says(home, 1, &format!("{change} --release disputed,worng")),
        &["\"worng\" names no consequence", "--release wrong"],
    );
    // The page's consent reaches the node, and covers only its own request.
    let ticked = ui.submit(&proposal.page(), "CONSEQUENCE_KIND_RELEASE=disputed");
    has(&ticked, &["withdrawn from: wrong."]);

    run(home, "withdraw wrong");
    run(home, change);
    a_stop_after_the_vote_is_named(home);
    until_says(
        home,
        "doctor --json -n node4",
        "holds its vote on rules:2:1",
    );
    for node in ["node2", "node3"] {
        until_status(home, node, &proposal.id, |ballot| {
            ballot["state"] == "COLLECTING"
        });
        run(home, &format!("rules vote --release disputed -n {node}"));
    }
    for id in ["slow", "disputed"] {
        until_says(home, &format!("status {id}"), "CONFIRMED");
    }
    let unpaid = run(home, "inbox --all").to_string();
    has(&unpaid, &["wrong", "lonely"]);
    assert!(!run(home, "list").to_string().contains("wrong"));
    // Nobody has consented at node4, which must not count as silent.
    until_status(home, "node4", &proposal.id, |ballot| {
        ballot.to_string().contains("abstention")
    });
}

/// node1 has voted for a threshold of 2, so only a withdrawal can still stop this request.
fn a_stop_after_the_vote_is_named(home: &Home) {
    let answers = [
        ("node1", "approve --yes"),
        ("node2", "approve --yes"),
        ("node3", "decline --reason no"),
    ];
    request(home, "late", 4, &answers);
    let doctor = "doctor --json -n node1";
    until_says(home, doctor, "it pays what a trustee has stopped: late.");
    run(home, "withdraw late");
    until("the warning to end", || {
        let said = home.run(&Vec::from_iter(doctor.split(' '))).stdout;
        (!said.contains("what a trustee has stopped")).then_some(())
    });
    for node in ["node2", "node3"] {
        let preview = format!("rules propose --threshold 2 --dry-run -n {node}");
        until_says(home, &preview, "2 requests would be paid");
    }
}

/// Without that late vote, the ballot would mark the trustee as silent.
fn a_node_that_missed_an_aborted_ballot_still_votes(home: &Home) {
    says(home, 0, "dev --data-dir cluster stop node4");
    let Proposal { id, .. } = Proposal::make(home, "--dissent outvote", &NODES[..3]);
    for node in &NODES[..3] {
        home.vote(&["rules", "vote", &id, "--abstain", "-n", node]);
    }
    let is_aborted = |ballot: &Value| ballot["state"] == "ABORTED_SPLIT";
    until_status(home, "node1", &id, is_aborted);
    home.vote(&["dev", "--data-dir", "cluster", "start", "node4"]);
    until_status(home, "node4", &id, is_aborted);
    home.vote(&["rules", "vote", &id, "--yes", "-n", "node4"]);
}

fn a_higher_threshold_needs_the_missing_key(home: &Home, ui: &Ui) {
    says(home, 0, "dev --data-dir cluster stop node4");
    until_says(
        home,
        "rules propose --threshold 3 --dry-run",
        "Unreachable or banned (1): node4",
    );
    assert_eq!(
        run(home, "rules propose --threshold 3 --dry-run")["forecast"]["objection"],
        ""
    );
    let proposal = Proposal::make(home, "--threshold 4", &NODES[1..2]);
    proposal.is_held(home, ui, "Unreachable or banned: node4");
    for node in &NODES[..2] {
        let said = says(
            home,
            0,
            &format!("rules change --threshold 4 --missing-key node4 --yes -n {node}"),
        );
        has(&said, &["payments will stop"]);
    }
    until_status(home, "node1", &proposal.id, |ballot| {
        ballot["state"] == "CONFIRMED"
    });
}

#[test]
fn a_held_vote_becomes_an_abstention_before_the_timeout() {
    let home = &Home::new();
    let _dev = Dev::start(
        home,
        &["--nodes", "2", "--threshold", "2", "--vote-timeout", "30"],
    );
    crate::requests::until_requests_work(home, &NODES[..2]);
    request(
        home,
        "wrong",
        30,
        &[("node1", "approve --yes"), ("node2", "decline --reason no")],
    );
    until_says(home, "status wrong", "DECLINED");
    run(home, "rules change --threshold 1 --release wrong --yes");
    let ended = until_status(home, "node1", "rules:2:1", |ballot| {
        ballot["state"] != "COLLECTING"
    });
    assert_eq!(ended["state"], "ABORTED_SPLIT");
    has(&ended.to_string(), &["abstention"]);
    has(&says(home, 0, "status wrong"), &["DECLINED"]);
}
