//! Sends a run again: in part, in another form, or in the next month.

use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{PaymentScope, ReviewResponse, ReviewRunRequest, RunLabel};

use super::runs::{has, open, order, pay, run_of, says, write};
use super::stage::{Stage, grpc};
use crate::common::terminal::Terminal;
use crate::common::until;

pub(super) fn a_paid_run_is_recognised_without_its_ids(stage: &Stage) {
    let request = "request --file run.csv --name Bonus --yes";
    write(stage, "ID,payee,amount", "G1,umbrella,91");
    stage.run(request);
    pay(stage, "G1");
    write(stage, "payee,amount", "umbrella,91");
    let doubt = ["DOUBTFUL_FILE", "as G1, so this row would pay it again"];
    says(stage, request, "", &doubt);
    says(stage, &format!("{request} --add-to-run"), "", &doubt);
    let turns = [("[replace/add]", "add"), ("[y/N]", "y")];
    let shown = Terminal::dialogue(&stage.home, "request --file run.csv --name Bonus", &turns);
    has(&shown, &["1 added, 1 dropped", "too late", "1 requested"]);

    // A further row is not a doubt, until it comes again with an id.
    write(stage, "payee,amount", "acme,92");
    says(stage, request, "Bonus-acme-usd", &["1 requested"]);
    write(stage, "ID,payee,amount", "G2,acme,92");
    says(stage, request, "", &["DOUBTFUL_FILE", "as Bonus-acme-usd"]);

    // The accepted doubt stays with its own row.
    let seen = stage.says("inbox --json");
    assert_eq!(seen.matches("\"ACCEPTED_DOUBT\"").count(), 1, "{seen}");
}

pub(super) fn a_second_spelling_with_another_amount_takes_no_due_row(stage: &Stage) {
    let request = "request --file run.csv --id-prefix due --yes";
    write(stage, "payee,amount", "acme,15");
    stage.run(request);
    let by_address = quorate_invoice::id::of_batch("due", &stage.names["acme"], "USD");
    stage.request(2, vec![order(&by_address, "acme", 17)]);
    pay(stage, &by_address);
    says(stage, request, "", &["1 already requested"]);
    let approve = "approve --file run.csv --id-prefix due --yes";
    says(stage, approve, "due-acme-usd", &["1 approved"]);
}

pub(super) fn a_part_with_an_expired_row_needs_no_flag(stage: &Stage) {
    let header = "payee,amount";
    let request = "request --file run.csv --id-prefix part --yes";
    write(stage, header, "acme,24 globex,25");
    stage.run(request);
    write(stage, header, "initech,26");
    // On a slow machine, the row may expire before the command has seen it open.
    stage.says(&format!("{request} --expires 5s"));
    stage.until("part-initech-usd", |row| row.status == "EXPIRED");
    write(stage, header, "acme,24 initech,27");
    says(stage, request, "", &["CORRECTED_FILE"]);
    write(stage, header, "acme,24 initech,26");
    has(&stage.says(request), &["1 requested, 1 already requested"]);
}

pub(super) fn a_name_beside_a_prefix_changes_no_id(stage: &Stage) {
    let header = "payee,amount";
    let request = |flags: &str| format!("request --file run.csv --yes {flags}");
    write(stage, header, "acme,34");
    says(
        stage,
        &request("--name Wages --id-prefix w1"),
        "w1-acme-usd",
        &["--id-prefix w1`"],
    );
    write(stage, header, "globex,35");
    stage.run(&request("--name Extra --id-prefix w1"));

    // A run with the same prefix is a part of this one, whatever its name is.
    write(stage, header, "acme,36");
    stage.run(&request("--name Wages --id-prefix w1 --replace-run"));
    assert_eq!(open(stage), "w1-acme-usd=36/0");

    // Each month may have the same name, and a prefix of its own.
    says(
        stage,
        &request("--name Wages --id-prefix w2"),
        "w2-acme-usd",
        &["compared with the run \"Wages\""],
    );
}

pub(super) fn a_run_without_a_label_is_paid_again_in_two_goes(stage: &Stage) {
    let rows = vec![
        order("oct-acme-usd", "acme", 44),
        order("bill-45", "globex", 45),
    ];
    stage.request(1, rows);
    pay(stage, "oct-acme-usd");
    pay(stage, "bill-45");
    let run = format!("by=node1&expires={}", run_of(stage, "bill-45").expires_ms);
    let form = stage.ui.page(&format!("/again?{run}"));
    has(&form, &["New number after bill-45"]);
    assert!(!form.contains("New number after oct"), "{form}");

    let submit = |fields: &str| stage.ui.submit("/again", &format!("{run}&{fields}"));
    let first = "pay..oct-acme-usd=on&amount..oct-acme-usd=44";
    let second = "pay..bill-45=on&amount..bill-45=45&number..bill-45=bill-46";
    // The repetition was interrupted after its first row.
    let label = Some(RunLabel {
        name: "nov".into(),
        repeats: Some(run_of(stage, "bill-45")),
        file_rows: 2,
        ..RunLabel::default()
    });
    let items = vec![order("nov-acme-usd", "acme", 44)];
    grpc!(
        stage,
        1,
        create_run,
        CreateRunRequest {
            items: items,
            label: label
        }
    )
    .expect("a run");
    assert_eq!(open(stage), "nov-acme-usd=44/0");
    stage
        .ui
        .confirm(&submit(&format!("name=nov&{first}&{second}")), "");
    assert_eq!(open(stage), "bill-46=45/0 nov-acme-usd=44/0");
    has(&submit(&format!("name=nov&{first}")), &["is taken"]);

    write(stage, "payee,amount", "initech,47");
    stage.run("request --file run.csv --name dec --yes");
    has(
        &submit(&format!("name=dec&{first}")),
        &["a name that no run has had"],
    );
}

pub(super) fn an_approver_is_told_the_flags_of_an_approval(stage: &Stage) {
    stage.request(2, vec![order("fees-9-acme-usd", "acme", 54)]);
    stage.write("run.csv", "Whom,Net Fee\nacme,54\n");
    let turns = [
        ("Is that right?", "y"),
        ("(--name)", "Fees 9"),
        ("Approve 1", "y"),
    ];
    let shown = Terminal::dialogue(&stage.home, "approve --file run.csv --asset USD", &turns);
    let flags = "quorate approve --file FILE --id-prefix fees-9 --asset USD --column payee=Whom";
    has(&shown, &[flags, "1 approved"]);
    assert!(!shown.contains("quorate request"), "{shown}");
}

pub(super) fn a_replacement_needs_a_run(stage: &Stage) {
    write(stage, "payee,amount", "acme,101");
    stage.run("request --file run.csv --name Leases --yes");
    let file = write(stage, "payee,amount", "globex,101");
    let replace = |flags: &str| format!("request --file run.csv --replace-run --yes {flags}");
    for flags in ["--name Laeses", "--name Leases -n node2"] {
        says(stage, &replace(flags), "", &["NO_RUN_TO_REPLACE"]);
    }
    let fields = [("act", "request"), ("mode", "replace"), ("name", "Laeses")];
    has(
        &stage.ui.upload("/upload", &fields, file.as_bytes()),
        &["nothing to replace"],
    );
    assert_eq!(open(stage), "Leases-acme-usd=101/0");

    let said = stage.says(&replace("--name Leases"));
    assert!(
        said.contains("1 cancelled") && !said.contains("stays open"),
        "{said}"
    );
    stage.run(&replace("--name Leases"));
    assert_eq!(open(stage), "Leases-globex-usd=101/0");
}

pub(super) fn a_row_that_was_corrected_too_late_is_marked_next_month(stage: &Stage) {
    let header = "id,payee,amount,memo";
    write(stage, header, "kept,acme,111,May wrong,globex,112,May");
    stage.run("request --file run.csv --yes");
    pay(stage, "kept");
    pay(stage, "wrong");
    write(stage, header, "kept,acme,111,May right,initech,112,May");
    Terminal::dialogue(
        &stage.home,
        "request --file run.csv --replace-run",
        &[("[y/N]", "y")],
    );
    stage.settle();
    pay(stage, "right");

    let run = |id| format!("by=node1&expires={}", run_of(stage, id).expires_ms);
    let page = |id| stage.ui.page(&format!("/run?{}&skip=0", run(id)));
    has(&page("right"), &["1 of the 2 payments of a run", "part 1"]);
    for start in ["kept", "right"] {
        let form = stage.ui.page(&format!("/again?{}", run(start)));
        has(
            &form,
            &[
                "pay..kept\" checked",
                "pay..right\" checked",
                "pay..wrong\">",
                "keeps its old note",
            ],
        );
        assert_eq!(form.matches("Corrected too late").count(), 1, "{form}");
    }
    let fields = "name=Next&pay..wrong=on&amount..wrong=112&number..wrong=still-wrong";
    let review = stage
        .ui
        .submit("/again", &format!("{}&{fields}", run("right")));
    stage.ui.confirm(&review, "");
    has(
        &page("still-wrong"),
        &[
            "1 repeated in spite of a correction",
            "2 left out, 0 the same",
        ],
    );
}

pub(super) fn a_correction_without_new_rows_marks_its_late_rows(stage: &Stage) {
    let header = "payee,amount";
    let request = "request --file run.csv --name Crew";
    write(stage, header, "acme,141 globex,142 initech,143");
    stage.run(&format!("{request} --yes"));
    for payee in ["acme", "globex", "initech"] {
        pay(stage, &format!("Crew-{payee}-usd"));
    }
    let expires_ms = run_of(stage, "Crew-acme-usd").expires_ms;
    let ticked = || {
        let form = stage
            .ui
            .page(&format!("/again?by=node1&expires={expires_ms}"));
        let payees = ["acme", "globex", "initech"].into_iter();
        let is_ticked = |payee: &&str| form.contains(&format!("pay..Crew-{payee}-usd\" checked"));
        Vec::from_iter(payees.filter(is_ticked)).join(" ")
    };

    // A part of the file is not a correction, unless its maker says so.
    write(stage, header, "acme,141 globex,142");
    stage.run(&format!("{request} --yes; {request} --add-to-run --yes"));
    assert_eq!(ticked(), "acme globex initech");
    let replace = format!("{request} --replace-run --yes");
    let said = stage.says(&replace);
    assert_eq!(ticked(), "acme globex", "{said}");
    has(&said, &["1 marked as corrected too late", "0 requested"]);
    let repeated = stage.says(&replace);
    assert!(!repeated.contains("marked"), "{repeated}");

    // A person is asked what the file means, although there is nothing to request or to cancel.
    let file = write(stage, header, "acme,141");
    let turns = [("[replace/add]", "add")];
    Terminal::dialogue(&stage.home, request, &turns);
    let fields = [("act", "request"), ("mode", "replace"), ("name", "Crew")];
    let review = stage.ui.upload("/upload", &fields, file.as_bytes());
    has(&review, &["Mark 2 payments as corrected too late?"]);
    assert_eq!(ticked(), "acme globex");
    has(&stage.ui.confirm(&review, ""), &["Marked 2 payments"]);
    assert_eq!(ticked(), "acme");

    until("both corrections to reach the other trustee", || {
        let found = grpc!(
            stage,
            2,
            find_runs,
            FindRunsRequest {
                requested_by: "node1".into(),
                continues_ms: expires_ms
            }
        );
        (found.expect("runs").runs.len() == 2).then_some(())
    });

    // The marks also count for a part that is added later.
    write(stage, header, "acme,141 globex,142 umbrella,144");
    stage.run(&format!("{request} --add-to-run --yes"));
    let added = run_of(stage, "Crew-umbrella-usd").expires_ms;
    let form = stage.ui.page(&format!("/again?by=node1&expires={added}"));
    assert_eq!(form.matches("Corrected too late").count(), 2, "{form}");
}

pub(super) fn a_person_can_correct_a_run_of_numbered_invoices(stage: &Stage) {
    let header = "id,payee,amount";
    write(stage, header, "rent-1,acme,161 rent-2,globex,162");
    stage.run("request --file run.csv --name Rents --yes");
    pay(stage, "rent-1");
    pay(stage, "rent-2");
    let request = "request --file run.csv --name Rents";
    write(stage, header, "rent-1,acme,161");
    let turns = [("[replace/add]", "replace"), ("[y/N]", "y")];
    let shown = Terminal::dialogue(&stage.home, request, &turns);
    has(&shown, &["1 marked as corrected too late"]);

    // This is the next list of unpaid invoices, so its only question is the confirmation.
    write(stage, header, "rent-3,acme,163");
    Terminal::dialogue(&stage.home, request, &[("[y/N]", "n")]);
}

pub(super) fn a_new_month_under_the_old_name_skips_no_row(stage: &Stage) {
    let request = "request --file run.csv --name Staff";
    let script = &format!("{request} --yes");
    let write_month = |month: &str, fee: &str| {
        let rows = format!("acme,121,{month} globex,122,Rent initech,123,{fee}");
        write(stage, "payee,amount,memo", &rows);
    };
    write_month("Jan", "Fee");
    stage.run(script);
    // One note never changes, and one changes only in February.
    for month in ["Feb", "Mar"] {
        for row in stage.list(PaymentScope::Open) {
            pay(stage, &row.tx_id);
        }
        says(stage, script, "", &["3 already paid"]);
        write_month(month, "Retainer");
        let words = [
            "DOUBTFUL_FILE",
            "as Staff-globex-usd",
            "as Staff-initech-usd",
            "a new name",
        ];
        says(stage, script, "", &words);
        let turns = [
            ("[same/further]", "all further"),
            ("Create 3 requests", "y"),
        ];
        has(
            &Terminal::dialogue(&stage.home, request, &turns),
            &["a new name"],
        );
        says(stage, script, "", &["3 already requested"]);
    }
    // January and February are paid, but paying one of them again pays each salary once.
    let january = run_of(stage, "Staff-acme-usd").expires_ms;
    let form = stage.ui.page(&format!("/again?by=node1&expires={january}"));
    assert_eq!(form.matches("name=\"pay..Staff").count(), 3, "{form}");
    has(
        &stage.says("approve --file run.csv --name Staff --yes"),
        &["3 approved"],
    );
}

pub(super) fn an_approver_is_told_what_is_wrong_with_their_file(stage: &Stage) {
    write(stage, "payee,amount", "acme,131 globex,132");
    stage.run("request --file run.csv --name Payroll --yes");
    stage.run("cancel Payroll-globex-usd --yes");
    let approve =
        |name: &str| stage.says(&format!("approve --file run.csv -y -n node2 --name {name}"));
    let said = approve("payroll");
    assert_eq!(said.matches("the run's name exactly").count(), 2, "{said}");
    assert!(!said.contains("further payment"), "{said}");
    has(
        &approve("Payroll"),
        &[
            "1 approved",
            "Payroll-globex-usd: the request was cancelled",
        ],
    );
    stage.run("withdraw Payroll-acme-usd --yes -n node2");
    let page = || stage.ui.page("/payment?tx_id=Payroll-acme-usd");
    let caveat = "can still be paid if trustees change their answers";
    assert!(!page().contains(caveat));
    stage.run("decline Payroll-acme-usd --yes");
    has(&page(), &[caveat]);
}

/// This step needs Ethereum, where the simulation of a payment beyond the balance fails.
pub(super) fn only_the_maker_skips_the_simulation_of_a_requested_row(stage: &Stage) {
    let mut items = vec![
        order("huge-old", "globex", 7_000_000),
        order("huge-new", "globex", 8_000_000),
    ];
    for item in &mut items {
        if let Some(What::Order(order)) = &mut item.what {
            order.asset = "ETH".into();
        }
    }
    stage.request(1, items[..1].to_vec());
    let would_fail = |reviewed: ReviewResponse| {
        let payments = reviewed
            .reviews
            .into_iter()
            .flat_map(|review| review.payment);
        Vec::from_iter(payments.map(|payment| {
            payment
                .warnings
                .iter()
                .any(|warning| warning.message.contains("it would fail"))
        }))
    };
    assert_eq!(would_fail(stage.review(1, items.clone())), [true, true]);
    let reviewed = stage
        .runtime
        .block_on(stage.clients[0].review_run(ReviewRunRequest {
            items,
            earlier: Vec::new(),
        }));
    assert_eq!(
        would_fail(reviewed.expect("an answer").review.expect("a review")),
        [false, true]
    );
    stage.run("cancel huge-old --operator");
}
