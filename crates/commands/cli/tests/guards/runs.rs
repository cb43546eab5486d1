//! Takes payment runs from their files through corrections to the next month, in the terminal, in
//! scripts and on the pages.

use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{PaymentOrder, PaymentScope, RequestItem, RunId};

use super::files::signed_by;
use super::stage::{Stage, grpc};
use super::{relayed, repeats};
use crate::common::terminal::Terminal;
use crate::common::until;

pub(super) const PAYEES: [&str; 5] = ["acme", "globex", "initech", "umbrella", "müller"];

/// Two trustees on the development ledger, who allow every payment and know the same payees.
pub(super) fn start() -> Stage {
    let mut stage = Stage::start("--payments --nodes 2 --settle-window 0");
    for (at, name) in PAYEES.into_iter().enumerate() {
        stage.names.insert(
            name,
            format!("dev:{}", format!("{at}{}", 9 - at).repeat(16)),
        );
    }
    let book = PAYEES.map(|name| format!("payees.'{name}' = '{}'\n", stage.names[name]));
    for node in [1, 2] {
        stage.write(stage.data(node, "address-book.toml"), book.concat());
        stage.write(
            stage.data(node, "policy.toml"),
            "rule = [{ name = 'all', result = 'allow' }]",
        );
        until("the policy", || {
            let policy = grpc!(stage, node, get_policy, GetPolicyRequest {}).ok()?;
            policy.limits.is_empty().then_some(())
        });
    }
    stage.clear();
    stage
}

pub(super) fn order(tx_id: &str, payee: &str, amount: u32) -> RequestItem {
    RequestItem {
        tx_id: tx_id.to_owned(),
        what: Some(What::Order(PaymentOrder {
            payee: payee.to_owned(),
            amount: amount.to_string(),
            asset: "USD".into(),
            chain_memo: String::new(),
        })),
        memo: String::new(),
    }
}

#[track_caller]
pub(super) fn has(said: &str, all: &[&str]) {
    for words in all {
        assert!(said.contains(words), "{words:?} is not in: {said}");
    }
}

/// Writes rows that are separated by spaces, and pay USD.
pub(super) fn write(stage: &Stage, header: &str, rows: &str) -> String {
    let rows = rows.replace(' ', ",USD\n").replace('+', " ");
    let text = format!("{header},asset\n{rows},USD\n");
    stage.write("run.csv", &text);
    text
}

/// Runs a command, and checks what it says and for which ids it signs.
#[track_caller]
pub(super) fn says(stage: &Stage, line: &str, signs: &str, words: &[&str]) {
    let mut said = String::new();
    let signed = signed_by(stage, || {
        said = stage.says(line);
        stage.settle();
    });
    assert_eq!(signed, signs, "{said}");
    has(&said, words);
}

/// The open requests, each with its amount and the number of its approvals.
pub(super) fn open(stage: &Stage) -> String {
    let all = stage.list(PaymentScope::Open).into_iter();
    let mut all = Vec::from_iter(
        all.map(|row| format!("{}={}/{}", row.tx_id, row.amount, row.approved_by.len())),
    );
    all.sort();
    all.join(" ")
}

pub(super) fn run_of(stage: &Stage, id: &str) -> RunId {
    let request = stage
        .find(id)
        .payments
        .remove(0)
        .request
        .expect("a request");
    RunId {
        requested_by: request.requested_by,
        expires_ms: request.expires_ms,
    }
}

pub(super) fn pay(stage: &Stage, id: &str) {
    stage.pay(id);
    stage.until(id, |payment| {
        payment.request.iter().any(|request| request.closed)
    });
}

#[test]
fn a_run_is_corrected_and_no_row_is_skipped_or_paid_twice() {
    let stage = start();
    let steps: [fn(&Stage); 27] = [
        a_corrected_file_replaces_its_run,
        a_row_that_is_too_late_makes_every_added_row_a_doubt,
        a_cancellation_that_comes_too_late_requests_nothing,
        a_list_of_unpaid_invoices_needs_no_flag,
        another_trustees_id_skips_and_doubles_no_row,
        next_months_payroll_is_not_taken_for_paid,
        a_further_payment_can_be_corrected,
        a_replacement_spares_a_run_with_another_name,
        a_second_correction_sees_the_rows_that_the_first_has_kept,
        repeats::a_paid_run_is_recognised_without_its_ids,
        repeats::a_second_spelling_with_another_amount_takes_no_due_row,
        repeats::a_part_with_an_expired_row_needs_no_flag,
        repeats::a_name_beside_a_prefix_changes_no_id,
        repeats::a_run_without_a_label_is_paid_again_in_two_goes,
        repeats::an_approver_is_told_the_flags_of_an_approval,
        repeats::a_replacement_needs_a_run,
        repeats::a_row_that_was_corrected_too_late_is_marked_next_month,
        repeats::a_correction_without_new_rows_marks_its_late_rows,
        repeats::a_person_can_correct_a_run_of_numbered_invoices,
        repeats::a_new_month_under_the_old_name_skips_no_row,
        repeats::an_approver_is_told_what_is_wrong_with_their_file,
        relayed::an_id_that_an_old_node_changes_is_a_doubt,
        relayed::a_lagging_search_stops_a_correction_but_no_resumed_run,
        a_heading_with_another_ticker_stops_a_script,
        colleagues_see_an_accepted_doubt,
        a_terminal_asks_for_the_columns_and_a_script_remembers_none,
        a_file_is_compared_with_its_latest_runs,
    ];
    for step in steps {
        stage.step(step);
        stage.clear();
    }
    stage.finish();
}

fn a_corrected_file_replaces_its_run(stage: &Stage) {
    let header = "payee,amount";
    let request = "request --file run.csv --name March+pay --yes";
    write(stage, header, "umbrella,1 acme,38 globex,3 initech,4");
    let ids =
        "march-pay-acme-usd march-pay-globex-usd march-pay-initech-usd march-pay-umbrella-usd";
    says(
        stage,
        request,
        ids,
        &["4 requested", "--id-prefix march-pay"],
    );
    says(
        stage,
        "approve --file run.csv --name March+pay --yes",
        ids,
        &["4 approved"],
    );

    // A part of the file and a repetition need no flag.
    write(stage, header, "globex,3");
    let words = [
        "1 already requested",
        "stays open",
        "3 earlier requests can still be paid",
        "--replace-run",
    ];
    says(stage, request, "", &words);
    says(
        stage,
        &format!("{request} --json"),
        "",
        &["\"stays_open\": true"],
    );

    // One amount is corrected, one row is deleted, and one has another payee, with a decomposed letter.
    write(stage, header, "umbrella,1 mu\u{308}ller,4 acme,8");
    let named = [
        "CORRECTED_FILE",
        "changed: row 4, march-pay-acme-usd from 38 USD",
        "dropped: march-pay-globex-usd",
        "dropped: march-pay-initech-usd",
        "added: row 3",
    ];
    says(stage, request, "", &named);
    let replace = "request --file run.csv --name March+pay --replace-run --yes";
    let new = "march-pay-acme-usd march-pay-mu-ller-usd";
    says(stage, replace, new, &["3 cancelled", "2 requested"]);
    assert_eq!(
        open(stage),
        "march-pay-acme-usd=8/0 march-pay-mu-ller-usd=4/0 march-pay-umbrella-usd=1/1"
    );
    says(stage, request, "", &["3 already requested"]);

    // The run is still one, and the other trustee learns its name and its order.
    let run = run_of(stage, "march-pay-acme-usd");
    assert_eq!(run, run_of(stage, "march-pay-umbrella-usd"));
    let order = ["umbrella", "mu-ller", "acme"].map(|name| format!("march-pay-{name}-usd"));
    let label = until("the corrected label", || {
        let found = grpc!(
            stage,
            2,
            find_runs,
            FindRunsRequest {
                runs: vec![run.clone()],
                with_rows: true
            }
        );
        let label = found.expect("runs").runs.remove(0).label;
        label.filter(|label| label.tx_ids == order)
    });
    assert_eq!(label.name, "March pay");

    // Going back to a cancelled value needs a new run, and a composed letter is the same payee.
    write(stage, header, "umbrella,1 müller,4 acme,38");
    says(
        stage,
        replace,
        "march-pay-acme-usd",
        &["1 changed, 0 added, 0 dropped, 2 unchanged"],
    );
    write(stage, header, "umbrella,1 globex,5");
    let add = "request --file run.csv --name March+pay --add-to-run --yes";
    says(
        stage,
        add,
        "march-pay-globex-usd",
        &["1 requested", "\"March pay\" and 1 other run:"],
    );
    assert_eq!(open(stage).split(' ').count(), 4);
}

fn a_row_that_is_too_late_makes_every_added_row_a_doubt(stage: &Stage) {
    let header = "id,payee,amount";
    write(
        stage,
        header,
        "late-a,acme,11 late-b,globex,12 late-c,initech,13",
    );
    stage.run("request --file run.csv --yes");
    pay(stage, "late-a");
    write(stage, header, "late-x,umbrella,11 late-b,globex,12");
    let replace = "request --file run.csv --replace-run --yes";
    says(
        stage,
        replace,
        "",
        &[
            "DOUBTFUL_FILE",
            "late-x",
            "dropped late-a",
            "too late to cancel",
        ],
    );
    assert_eq!(open(stage), "late-b=12/0 late-c=13/0");

    // A paid row that has changed is named and left out.
    write(stage, header, "late-a,acme,10 late-b,globex,14");
    says(
        stage,
        "request --file run.csv --yes",
        "",
        &["late-a is used up"],
    );
    let turns = [
        ("[replace/add]", "yes"),
        ("Type replace or add", "replace"),
        ("Cancel 2 requests, and then create 1", "y"),
    ];
    let shown = Terminal::dialogue(&stage.home, "request --file run.csv", &turns);
    has(&shown, &["late-a from 11 USD", "too late: it was paid on"]);
    assert_eq!(open(stage), "late-b=14/0");
}

fn a_cancellation_that_comes_too_late_requests_nothing(stage: &Stage) {
    let header = "id,payee,amount";
    write(stage, header, "race-a,acme,21 race-b,globex,22");
    stage.run("request --file run.csv --yes");
    let file = write(stage, header, "race-a,acme,21 race-c,initech,22");
    let upload = |mode| {
        stage.ui.upload(
            "/upload",
            &[("act", "request"), ("mode", mode)],
            file.as_bytes(),
        )
    };
    let undecided = upload("");
    has(
        &undecided,
        &[
            "Does this file correct the run?",
            "0 changed, 1 added, 1 dropped",
        ],
    );
    assert_eq!(
        signed_by(stage, || drop(stage.ui.confirm(&undecided, ""))),
        ""
    );
    let review = upload("replace");
    has(&review, &["Cancel 1 and request 1 payment?"]);
    pay(stage, "race-b");
    has(
        &stage.ui.confirm(&review, ""),
        &["Nothing was requested", "race-b"],
    );
    assert_eq!(open(stage), "race-a=21/0");
}

fn a_list_of_unpaid_invoices_needs_no_flag(stage: &Stage) {
    let header = "invoice,payee,amount";
    let request = "request --file run.csv --yes";
    write(stage, header, "701,acme,31 702,acme,32");
    stage.run(request);
    write(stage, header, "702,acme,32 703,acme,33");
    says(stage, request, "", &["CORRECTED_FILE"]);
    pay(stage, "acme::701");
    says(stage, request, "acme::703", &["1 requested"]);
}

fn another_trustees_id_skips_and_doubles_no_row(stage: &Stage) {
    let header = "payee,amount";
    stage.request(2, vec![order("may-acme-deposit", "acme", 50)]);
    pay(stage, "may-acme-deposit");
    write(stage, header, "acme,50");
    let doubt = "may be the same payment as may-acme-deposit";
    says(
        stage,
        "request --file run.csv --id-prefix may --yes",
        "",
        &["DOUBTFUL_FILE", doubt],
    );
    says(
        stage,
        "approve --file run.csv --id-prefix may --yes",
        "",
        &[doubt, "1 item could not"],
    );
    let ask = |turns: &[_]| {
        Terminal::dialogue(&stage.home, "request --file run.csv --id-prefix may", turns)
    };
    has(&ask(&[("[same/further]", "same")]), &["0 requested"]);
    has(
        &ask(&[("[same/further]", "further"), ("[y/N]", "y")]),
        &["1 requested"],
    );
    says(
        stage,
        "approve --file run.csv --id-prefix may --yes",
        "may-acme-usd",
        &["1 approved"],
    );

    stage.request(2, vec![order("june-initech-usd.9", "initech", 80)]);
    stage.run("cancel june-initech-usd.9 --operator -n node2");
    let request = "request --file run.csv --id-prefix june --yes";
    write(stage, header, "initech,80");
    says(stage, request, "june-initech-usd", &["1 requested"]);
    pay(stage, "june-initech-usd");
    write(stage, header, "initech,81");
    says(stage, request, "", &["june-initech-usd is used up"]);

    let request = "request --file run.csv --id-prefix rent --yes";
    write(stage, header, "globex,9 globex,9");
    stage.run(&format!("{request}; cancel rent-globex-usd"));
    pay(stage, "rent-globex-usd.2");
    write(stage, header, "globex,9");
    says(
        stage,
        request,
        "",
        &["DOUBTFUL_FILE", "the same payment as rent-globex-usd.2"],
    );
}

fn next_months_payroll_is_not_taken_for_paid(stage: &Stage) {
    let header = "ID,payee,amount,memo";
    write(
        stage,
        header,
        "E101,acme,41,Salary+January E102,globex,42,Salary+January",
    );
    stage.run("request --file run.csv --yes");
    pay(stage, "E101");
    pay(stage, "E102");
    let february = "E101,acme,41,Salary+February E102,globex,43,Salary+February";
    let file = write(stage, header, february);
    let words = [
        "DOUBTFUL_FILE",
        "was paid on 20",
        "as \"Salary January\". It will not be paid now",
    ];
    says(stage, "request --file run.csv --yes", "", &words);
    says(
        stage,
        "approve --file run.csv --yes --json",
        "",
        &["POSSIBLE_REPEAT"],
    );
    let page = stage
        .ui
        .upload("/upload", &[("act", "request")], file.as_bytes());
    has(
        &page,
        &[
            "The same payment, or a further one?",
            "verdict.2.E101",
            "verdict.3.E102",
        ],
    );

    let turns = [
        ("[same/further]", "all further"),
        ("Create 2 requests", "y"),
    ];
    Terminal::dialogue(&stage.home, "request --file run.csv", &turns);
    let further = open(stage);
    has(&further, &["E101.n", "=41/0 E102.n", "=43/0"]);
    says(
        stage,
        "request --file run.csv --yes",
        "",
        &["2 already requested"],
    );
    has(&stage.says("approve --file run.csv --yes"), &["2 approved"]);

    write(stage, header, "E101,acme,41,Salary+March");
    let request = "request --file run.csv --ignore-column ID --name Salaries+3 --yes";
    let id = "salaries-3-acme-usd";
    says(
        stage,
        request,
        id,
        &["--id-prefix salaries-3 --ignore-column ID"],
    );
    let approve = "approve --file run.csv --ignore-column ID --name Salaries+3 --yes";
    says(stage, approve, id, &["1 approved"]);
}

fn a_further_payment_can_be_corrected(stage: &Stage) {
    let header = "ID,payee,amount,memo";
    write(stage, header, "F1,acme,71,June F2,globex,72,June");
    stage.run("request --file run.csv --yes");
    pay(stage, "F1");
    pay(stage, "F2");
    write(stage, header, "F1,acme,71,Jully F2,globex,72,Jully");
    let turns = [
        ("[same/further]", "all further"),
        ("Create 2 requests", "y"),
    ];
    Terminal::dialogue(&stage.home, "request --file run.csv", &turns);

    write(stage, header, "F1,acme,71,Jully F2,globex,73,Jully");
    let said = stage.says("request --file run.csv --replace-run --yes");
    has(
        &said,
        &[
            "1 changed, 0 added, 0 dropped",
            "1 cancelled",
            "1 requested",
        ],
    );

    write(stage, header, "F1,acme,71,July F2,globex,73,July");
    let words = ["DOUBTFUL_FILE", "the same payment as F1.n"];
    says(stage, "request --file run.csv --yes", "", &words);
}

fn a_replacement_spares_a_run_with_another_name(stage: &Stage) {
    let header = "id,payee,amount";
    write(stage, header, "bill-a,acme,81 bill-b,globex,82");
    stage.run("request --file run.csv --name Suppliers --yes");
    write(stage, header, "bill-b,globex,82 bill-z,initech,89");
    stage.run("request --file run.csv --name Urgent --add-to-run --yes");
    write(stage, header, "bill-a,acme,83 bill-b,globex,82");
    stage.run("request --file run.csv --name Suppliers --replace-run --yes");
    assert_eq!(open(stage), "bill-a=83/0 bill-b=82/0 bill-z=89/0");
}

fn a_second_correction_sees_the_rows_that_the_first_has_kept(stage: &Stage) {
    let header = "id,payee,amount";
    for (id, amount, first_name, later_name) in [
        ("bare", 151, "", ""),
        ("named", 152, "--name Draft", "--name Final"),
    ] {
        let paid = format!("{id}-paid,globex,{amount}");
        write(stage, header, &format!("{id}-old,acme,{amount} {paid}"));
        stage.run(&format!("request --file run.csv --yes {first_name}"));
        pay(stage, &format!("{id}-paid"));

        // The first run keeps no open row, so the new row gets a run of its own.
        let replace = format!("request --file run.csv --replace-run --yes {later_name}");
        let new = format!("{id}-new,initech,{amount}");
        write(stage, header, &format!("{new} {paid}"));
        stage.run(&replace);

        // This file has no id of the first run, whose paid row it gives to another payee.
        write(
            stage,
            header,
            &format!("{new} {id}-twice,umbrella,{amount}"),
        );
        let doubt = format!("the file has dropped {id}-paid");
        says(stage, &replace, "", &["DOUBTFUL_FILE", &doubt]);
    }
}

fn a_heading_with_another_ticker_stops_a_script(stage: &Stage) {
    for ticker in ["USDe", "cbBTC", "1INCH"] {
        stage.write(
            "run.csv",
            format!("id,payee,Amount {ticker}\nunit-a,acme,95\n"),
        );
        says(
            stage,
            "request --file run.csv --asset USD --yes",
            "",
            &[ticker],
        );
    }
}

fn colleagues_see_an_accepted_doubt(stage: &Stage) {
    let file = write(
        stage,
        "id,payee,amount,currency",
        "doubt-a,acme,51,EUR doubt-b,globex,52,EUR",
    );
    let page = stage.ui.upload(
        "/upload",
        &[("act", "request"), ("name", "In euros")],
        file.as_bytes(),
    );
    stage.ui.confirm(&page, "accepted=on");
    stage.settle();
    let seen = |node: &str| stage.says(&format!("inbox --json -n {node}"));
    has(
        &seen("node1"),
        &["ACCEPTED_DOUBT", "names the unit \\\"EUR"],
    );
    assert!(!seen("node2").contains("ACCEPTED_DOUBT"));
    has(&stage.ui.page("/"), &["In euros", "2 exceptions"]);
    let run = run_of(stage, "doubt-a");
    let page = stage
        .ui
        .page(&format!("/run?by=node1&expires={}", run.expires_ms));
    has(&page, &["The requester accepted a doubt", "names the unit"]);
}

fn a_terminal_asks_for_the_columns_and_a_script_remembers_none(stage: &Stage) {
    stage.write("run.csv", "Team,Who,Net Salary\nSales,acme,61\n");
    let turns = [
        ("Is that right?", "n"),
        ("\"Team\" hold? [memo]", "none"),
        ("\"Who\" hold? [payee]", ""),
        ("\"Net Salary\" hold? [amount]", ""),
        ("Is that right?", "y"),
        ("(--asset)", "USD"),
        ("(--name)", "july"),
        ("Create 1 request", "y"),
    ];
    let shown = Terminal::dialogue(&stage.home, "request --file run.csv", &turns);
    let flags = "--name july --asset USD --column payee=Who --column 'amount=Net Salary'";
    has(&shown, &[flags, "1 requested"]);
    let script = "request --file run.csv --name august --asset USD";
    says(stage, &format!("{script} --yes"), "", &["has no header"]);
    let shown = Terminal::dialogue(
        &stage.home,
        script,
        &[("Is that right?", "y"), ("Create 1", "y")],
    );
    has(
        &shown,
        &["has last read a file with this header", "1 requested"],
    );
    assert_eq!(open(stage), "august-acme-usd=61/0 july-acme-usd=61/0");
}

fn a_file_is_compared_with_its_latest_runs(stage: &Stage) {
    let rows = Vec::from_iter((1..=51).map(|number| {
        let items = vec![order(&format!("one-{number}"), "acme", number)];
        grpc!(
            stage,
            1,
            create_requests,
            CreateRequestsRequest { items: items }
        )
        .expect("a request");
        format!("one-{number},acme,{number}")
    }));
    write(stage, "id,payee,amount", &rows.join(" "));
    let words = ["RUN_UNCHECKED", "\"runs\": 50", "\"unchanged\": 50"];
    says(stage, "request --file run.csv --yes --json", "", &words);
}
