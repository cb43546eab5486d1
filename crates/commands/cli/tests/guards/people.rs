//! Checks on the embedded ledger that a person approves only what they saw, and that a decline lasts.

use prost::Message as _;
use quorate_review::exact;
use quorate_wire::v1::{RequestAct, RequestName, ShownWarnings};

use super::stage::{Stage, grpc, name};
use crate::common::terminal::Terminal;
use crate::common::{has, run, text, until};

#[test]
fn a_person_approves_what_they_saw_and_their_decline_lasts() {
    let mut it = Stage::start("--payments --nodes 3 --processes");
    it.policy = "rule = [{ name = 'all', result = 'RESULT' }, { name = 'rest', kind = 'any', result = 'allow' }]";
    it.install("allow", "");
    it.step(a_page_returns_only_the_rows_with_a_new_warning);
    it.step(a_terminal_leaves_out_the_rows_with_a_new_warning);
    it.step(a_second_decline_or_duplicate_outdates_a_review);
    it.step(a_broken_address_book_stops_no_withdrawal);
    super::stops::steps(&it);
    it.step(a_decline_and_a_withdrawal_outlast_the_request_and_kill_9);
    it.step(a_vote_for_rules_asks_only_in_a_terminal);
    it.step(a_decline_outlasts_a_lost_journal);
    it.finish();
}

fn request(it: &Stage, id: &str, dollars: u32) {
    it.run(&format!(
        "request {id} --pay acme --amount {dollars}USD -y -n node2"
    ));
}

fn a_page_returns_only_the_rows_with_a_new_warning(it: &Stage) {
    request(it, "stale", 11);
    request(it, "fresh", 12);
    let ids = ["stale", "fresh"];
    let page = it
        .ui
        .review(&ids.map(|id| it.find(id).payments.remove(0)).each_ref());
    request(it, "copy", 11);
    it.pay("copy");
    let page = it.ui.confirm(&page, "");
    has(
        &page,
        &[
            "Not approved, because something has changed",
            "Approved 1 of 2 payments",
            "also appears as copy",
        ],
    );
    assert_eq!(ids.map(|id| it.has_approved(id)), [false, true]);
    it.ui.confirm(&page, "");
    assert!(it.has_approved("stale"));
}

fn a_terminal_leaves_out_the_rows_with_a_new_warning(it: &Stage) {
    request(it, "doubted", 21);
    request(it, "clean", 22);
    let terminal = Terminal::run(&it.home, "approve doubted clean");
    it.run("decline doubted --reason forged -n node3");
    has(
        &terminal.answer("y"),
        &["doubted: it has a new warning", "forged", "1 approved"],
    );
    assert_eq!(
        ["doubted", "clean"].map(|id| it.has_approved(id)),
        [false, true]
    );
    Terminal::run(&it.home, "approve doubted").answer("y");
    assert!(it.has_approved("doubted"));
}

/// The table covers `--yes`, and the approvals that name no warnings.
fn a_second_decline_or_duplicate_outdates_a_review(it: &Stage) {
    let approve = |id, reasons| {
        let shown = Some(ShownWarnings { reasons });
        let requests = vec![RequestName {
            shown,
            ..name(&it.find(id).payments[0])
        }];
        let answer = grpc!(
            it,
            1,
            approve_unless_declined,
            ApproveUnlessDeclinedRequest { requests: requests }
        );
        let error = answer.expect("an answer").results.remove(0).error;
        (error.unwrap_or_default().reason, it.has_approved(id))
    };
    for (reason, dollars) in [("DECLINED", 31), ("LIKELY_DUPLICATE", 32)] {
        request(it, reason, dollars);
        for (seen, node) in ["node2", "node3"].into_iter().enumerate() {
            match reason {
                "DECLINED" => it.run(&format!("decline {reason} -n {node}")),
                _ => request(it, node, dollars),
            }
            assert_eq!(
                approve(reason, vec![reason.into(); seen]),
                ("REVIEW_OUTDATED".into(), false)
            );
        }
        assert_eq!(
            approve(reason, vec![reason.into(); 2]),
            (String::new(), true)
        );
    }
}

fn a_decline_and_a_withdrawal_outlast_the_request_and_kill_9(it: &Stage) {
    let approved = |id, dollars| {
        request(it, id, dollars);
        it.until(id, |it| {
            it.status == "OPEN" && it.own_answer() == RequestAct::Approve
        });
    };
    it.install("approve", "");
    approved("refused", 77);
    approved("withdrawn", 78);
    it.run("decline refused --reason forged; withdraw withdrawn");
    for (later, kills) in [("later", false), ("latest", true)] {
        it.run("cancel refused withdrawn -n node2");
        if kills {
            run(&it.home, "dev kill node1 --data-dir cluster");
            it.run("dev start node1 --data-dir cluster");
        }
        request(it, "refused", 77);
        request(it, "withdrawn", 78);
        // The rule has had its turn for both requests once it has approved a later one.
        approved(later, 79);
        assert!(!it.has_approved("refused") && !it.has_approved("withdrawn"));
        let again = it.until("refused", |it| {
            it.status == "OPEN" && it.own_answer() == RequestAct::Decline
        });
        assert_eq!(
            again.request.expect("a request").declines[0].reason,
            "forged"
        );
    }
    has(&it.says("status withdrawn"), &["withdrew approval"]);
    // A person can overrule the decline, and the withdrawal does not cover another value.
    it.pay("refused");
    it.run("cancel withdrawn -n node2");
    approved("withdrawn", 80);
}

fn a_vote_for_rules_asks_only_in_a_terminal(it: &Stage) {
    let proposed = run(&it.home, "rules propose --dissent outvote");
    let id = text(&proposed["tx_id"]);
    has(
        &Terminal::run(&it.home, "rules vote").answer("n"),
        &["outvote", "[y/N]", "nothing was signed"],
    );
    assert!(!it.has_voted(id));
    Terminal::run(&it.home, "rules vote").answer("y");
    assert!(it.has_voted(id));
    it.settle();
    it.run(&format!("rules vote {id} -n node2"));
}

/// It comes last, because the node casts no vote for a long time afterwards.
fn a_decline_outlasts_a_lost_journal(it: &Stage) {
    let all = [("forgotten", 91), ("taken-back", 92), ("unstopped", 93)];
    for (id, dollars) in all {
        request(it, id, dollars);
        it.until(id, |it| it.own_answer() == RequestAct::Approve);
    }
    it.run(
        "decline forgotten; withdraw taken-back; cancel forgotten taken-back unstopped -n node2",
    );
    run(&it.home, "dev kill node1 --data-dir cluster");
    for file in it.data(1, "").read_dir().expect("a directory").flatten() {
        if file.file_name().to_string_lossy().starts_with("journal") {
            std::fs::remove_file(file.path()).expect("a file");
        }
    }
    it.run("dev start node1 --data-dir cluster");
    let until_says =
        |line: &str, words| until(words, || it.says(line).contains(words).then_some(()));
    until_says("policy continue --dry-run", "No verified deposit");
    has(&it.says("resume"), &["a pause may have been lost"]);
    for (id, dollars) in all {
        request(it, id, dollars);
    }
    it.until("forgotten", |payment| {
        payment.own_answer() == RequestAct::Decline
    });
    it.until("taken-back", |payment| !payment.stops.is_empty());
    until_says("status unstopped", "before its node was restored");
    until_says("policy continue --yes", "unstopped, because no watcher");
    assert_eq!(all.map(|(id, _)| it.has_approved(id)), [false; 3]);
    until_says("doctor -n node1", "approval_held");
}

fn a_broken_address_book_stops_no_withdrawal(it: &Stage) {
    let ids = ["by-command", "by-page"];
    for id in ids {
        request(it, id, 41);
        it.run(&format!("approve {id} -y"));
    }
    has(&it.says("status by-page"), &["also appears as by-command"]);
    it.edit("address-book.toml", "[payees]", "[payees");
    has(&it.says("status by-page"), &["have no names"]);
    it.run("withdraw by-command");
    let pick = hex::encode(exact(&it.find("by-page").payments[0], "").encode_to_vec());
    let page = it.ui.submit("/review", &format!("pick={pick}&act=decline"));
    it.ui.confirm(&page, "reason=forged");
    for line in [
        "approve by-command -y",
        "request new --pay acme --amount 1USD -y",
        "inbox",
    ] {
        has(&it.says(line), &["BAD_ADDRESS_BOOK"]);
    }
    assert_eq!(ids.map(|id| it.has_approved(id)), [false; 2]);
    it.edit("address-book.toml", "[payees", "[payees]");
}
