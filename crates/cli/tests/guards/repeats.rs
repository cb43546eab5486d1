//! Sends a run again: in part, in another form, or in the next month.

use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{ReviewResponse, ReviewRunRequest};

use super::runs::{has, open, order, pay, run_of, says, write};
use super::stage::Stage;
use crate::common::terminal::Terminal;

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

    // A further row is no doubt, until it comes again with an id.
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
    let review = submit(&format!("name=nov&{first}"));
    has(&review, &["Request 1 payment?"]);
    stage.ui.confirm(&review, "");
    assert_eq!(open(stage), "nov-acme-usd=44/0");
    stage
        .ui
        .confirm(&submit(&format!("name=nov&{first}&{second}")), "");
    assert_eq!(open(stage), "bill-46=45/0 nov-acme-usd=44/0");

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
