//! Pays people by name for several months, from files with several columns of numbers.

use quorate_wire::v1::{RequestAct, RunLabel, UsedColumns};

use super::runs::{has, open, order, pay, run_of, says, start};
use super::stage::{Stage, grpc};
use crate::common::terminal::Terminal;
use crate::common::until;

const NAMES: &str = "--column payee_name=Name";

#[test]
fn a_payroll_never_guesses_its_amounts_or_its_wallets() {
    let stage = start();
    let steps: [fn(&Stage); 8] = [
        each_side_chooses_the_column_that_is_paid,
        a_choice_of_the_last_release_is_confirmed_once,
        a_row_of_zero_is_left_out_and_keeps_its_number,
        a_name_with_another_address_is_a_doubt,
        a_file_of_the_last_release_raises_no_new_question,
        an_earlier_run_of_a_series_is_a_doubt,
        no_rule_approves_a_name_with_another_address,
        no_rule_approves_while_the_runs_cannot_be_read,
    ];
    for step in steps {
        stage.step(step);
        stage.clear();
    }
    stage.finish();
}

fn wallet(digit: char) -> String {
    format!("dev:{}", String::from(digit).repeat(32))
}

/// Writes rows of a name, the digit of a wallet and an amount.
fn write_people(stage: &Stage, rows: &[(&str, char, u32)]) {
    let row = |(name, digit, amount): &(&str, char, u32)| {
        format!("{name},{},{amount},USD\n", wallet(*digit))
    };
    let rows = String::from_iter(rows.iter().map(row));
    stage.write("run.csv", format!("Name,payee,amount,asset\n{rows}"));
}

fn id_of(run: &str, digit: char) -> String {
    quorate_invoice::id::of_batch(run, &wallet(digit), "USD")
}

fn query_of(stage: &Stage, id: &str) -> String {
    format!("by=node1&expires={}", run_of(stage, id).expires_ms)
}

const QUESTION: &str = "Which column do you pay?";

fn each_side_chooses_the_column_that_is_paid(stage: &Stage) {
    let file = |march: &str| {
        let rows = format!("acme,10,21,{march}\nglobex,30,41,{march}\n");
        stage.write("run.csv", format!("Who,Jan,Feb,Mar\n{rows}"));
    };
    let command = |act: &str, name: &str| format!("{act} --file run.csv --asset USD --name {name}");
    let talk = |line: String, turns: &[(&str, &str)]| Terminal::dialogue(&stage.home, &line, turns);
    let used = |act: RequestAct| {
        let headings = Vec::from(["Who", "Jan", "Feb", "Mar"].map(String::from));
        let act = act.into();
        let found = grpc!(
            stage,
            1,
            get_used_columns,
            GetUsedColumnsRequest {
                headings: headings,
                act: act
            }
        );
        found
            .expect("an answer")
            .used
            .map(|used: UsedColumns| used.columns.join(","))
    };

    // A review alone teaches the node nothing.
    file("");
    let turns = [
        (QUESTION, "jan"),
        ("Is that right?", "y"),
        ("Create 2", "n"),
    ];
    talk(command("request", "feb"), &turns);
    assert_eq!(used(RequestAct::Request), None);

    let turns = [
        (QUESTION, "feb"),
        ("Is that right?", "y"),
        ("Create 2", "y"),
    ];
    let shown = talk(command("request", "feb"), &turns);
    has(&shown, &["40", "62", "2 requested"]);
    has(
        &shown,
        &["approve --file FILE --id-prefix feb --asset USD` with its own"],
    );
    assert_eq!(open(stage), "feb-acme-usd=21/0 feb-globex-usd=41/0");
    assert_eq!(used(RequestAct::Request).as_deref(), Some("payee,,amount,"));

    // An approver is asked although the trustee has a choice for requests.
    let turns = [
        (QUESTION, "Feb"),
        ("Is that right?", "y"),
        ("Approve 2", "y"),
    ];
    talk(command("approve", "feb"), &turns);
    assert_eq!(
        used(RequestAct::Approve),
        None,
        "it was the requester's own choice"
    );

    talk(command("approve", "feb -n node2"), &turns);
    stage.until("feb-acme-usd", |payment| payment.status == "CONFIRMED");

    let turns = [("Is that right?", "y"), ("Create 2", "y")];
    assert!(!talk(command("request", "feb2"), &turns).contains(QUESTION));
    stage.settle();
    let turns = [("Is that right?", "y"), ("Approve 2", "n")];
    assert!(!talk(command("approve", "feb2 -n node2"), &turns).contains(QUESTION));
    file("55");
    let turns = [
        (QUESTION, "Mar"),
        ("Is that right?", "y"),
        ("Create 2", "y"),
    ];
    talk(command("request", "mar"), &turns);
    has(&open(stage), &["mar-acme-usd=55/0"]);
}

fn a_choice_of_the_last_release_is_confirmed_once(stage: &Stage) {
    stage.write("run.csv", "Whom,Net,YTD Net\nacme,7,14\n");
    let headings = Vec::from(["Whom", "Net", "YTD Net"].map(String::from));
    let columns = Vec::from(["payee", "", "amount"].map(String::from));
    grpc!(
        stage,
        1,
        save_column_choice,
        SaveColumnChoiceRequest {
            headings: headings,
            columns: columns
        }
    )
    .expect("a saved choice");
    let request = |name| format!("request --file run.csv --asset USD --name {name}");
    let turns = [
        (QUESTION, "Net"),
        ("Is that right?", "y"),
        ("Create 1", "y"),
    ];
    Terminal::dialogue(&stage.home, &request("old1"), &turns);
    Terminal::dialogue(&stage.home, &request("old2"), &turns[1..]);
    assert_eq!(open(stage), "old1-acme-usd=7/0 old2-acme-usd=7/0");
}

fn a_row_of_zero_is_left_out_and_keeps_its_number(stage: &Stage) {
    let file = |first: &str| {
        let rows = format!("initech,{first},USD\ninitech,13,USD\n");
        stage.write("run.csv", format!("payee,amount,asset\n{rows}"));
    };
    let request = "request --file run.csv --name zero";
    file("0.00");
    let doubt = ["DOUBTFUL_FILE", "row 2", "has the amount 0"];
    says(stage, &format!("{request} --yes"), "", &doubt);
    let shown = Terminal::dialogue(&stage.home, request, &[("Create 1", "y")]);
    has(&shown, &["doubt: row 2"]);
    assert_eq!(open(stage), "zero-initech-usd.2=13/0");
    pay(stage, "zero-initech-usd.2");
    file("12");
    let words = ["1 requested", "1 already paid"];
    says(
        stage,
        &format!("{request} --yes"),
        "zero-initech-usd",
        &words,
    );
}

fn a_name_with_another_address_is_a_doubt(stage: &Stage) {
    let request = |run: &str| format!("request --file run.csv --name {run} {NAMES}");
    let passes = |run: &str, digit: char| {
        says(
            stage,
            &format!("{} --yes", request(run)),
            &id_of(run, digit),
            &[],
        );
    };
    let is_doubted = |run: &str, words: &str| {
        let line = format!("{} --yes", request(run));
        says(stage, &line, "", &["DOUBTFUL_FILE", words]);
    };
    write_people(stage, &[("Hana Sato", 'a', 53)]);
    passes("n1", 'a');
    let paid = stage.find(&id_of("n1", 'a')).payments.remove(0);
    assert_eq!(paid.stated_name, "Hana Sato");
    pay(stage, &paid.tx_id);
    write_people(stage, &[("SATO Hana", 'a', 54)]);
    passes("n2", 'a');

    // Neither trustee's book has her, so the last run decides.
    write_people(stage, &[("Hana Sato", 'b', 55)]);
    is_doubted("n3", "was last paid on");
    Terminal::dialogue(&stage.home, &request("n3"), &[("Create 1", "y")]);
    stage.settle();
    let id = id_of("n3", 'b');
    let said = stage.says(&format!("approve {id} --yes -n node2"));
    has(&said, &["a person must decide", &wallet('a')]);
    has(&stage.says("inbox --json -n node2"), &["OTHER_ADDRESS"]);
    for node in ["node1", "node2"] {
        let approve = format!("approve {id} -n {node}");
        Terminal::dialogue(&stage.home, &approve, &[("Approve 1", "y")]);
        stage.settle();
    }
    stage.until(&id, |payment| payment.status == "CONFIRMED");
    write_people(stage, &[("Hana Sato", 'b', 56)]);
    passes("n4", 'b');

    // A plain note proves nothing about her wallet.
    let mut bait = order("bait", &wallet('9'), 1);
    bait.memo = "Hana Sato".into();
    stage.request(2, vec![bait]);
    pay(stage, "bait");
    write_people(stage, &[("Hana Sato", '9', 59)]);
    is_doubted("n6", "was last paid on");

    // A person with two wallets raises no doubt while her run is half paid.
    write_people(stage, &[("Lena Berg", '1', 31), ("Lena Berg", '2', 32)]);
    stage.run(&format!("{} --yes", request("n7")));
    pay(stage, &id_of("n7", '1'));
    pay(stage, &id_of("n7", '2'));

    // A new name has a wallet that was copied from another row, or from last month.
    write_people(stage, &[("Pat New", '3', 33), ("Sam Other", '3', 34)]);
    is_doubted("n8", "also the address of");
    write_people(stage, &[("Tom Third", '1', 35)]);
    is_doubted("n8", "also the address of");
    write_people(stage, &[("Lena Maria Berg", '1', 36)]);
    passes("n8", '1');

    // Two wallets of the book have changed places.
    let [acme, globex] = ["acme", "globex"].map(|name| &stage.names[name]);
    let rows = format!("Acme,{globex},57,USD\nGlobex,{acme},58,USD\n");
    stage.write("run.csv", format!("Name,payee,amount,asset\n{rows}"));
    is_doubted("n5", "which belongs to \"globex\"");
    let line = "request --file run.csv --name n5 --yes";
    has(&stage.says(line), &["2 requested", "is not read"]);
}

fn a_file_of_the_last_release_raises_no_new_question(stage: &Stage) {
    let file = format!(
        "id,Name,payee,amount,asset\nE7,Ivo Petrov,{},61,USD\n",
        wallet('c')
    );
    stage.write("run.csv", file);
    stage.run("request --file run.csv --column memo=Name --yes");
    pay(stage, "E7");
    let again = format!("request --file run.csv {NAMES} --yes");
    says(stage, &again, "", &["1 already paid"]);

    // The note of that release still tells his wallet.
    write_people(stage, &[("Ivo Petrov", 'd', 62)]);
    let next = format!("request --file run.csv --name next {NAMES} --yes");
    says(stage, &next, "", &["DOUBTFUL_FILE", "was last paid on"]);
}

fn an_earlier_run_of_a_series_is_a_doubt(stage: &Stage) {
    write_people(stage, &[("Jo Berg", 'e', 71)]);
    stage.run(&format!("request --file run.csv --name jan {NAMES} --yes"));
    let january = id_of("jan", 'e');
    pay(stage, &january);
    let repeat = |id: &str, fields: &str| {
        let row = format!("pay..{id}=on&amount..{id}=72");
        let fields = format!("{}&{row}&{fields}", query_of(stage, id));
        stage.ui.submit("/again", &fields)
    };
    let newcomer = format!("added.name.0=Kofi&added.address.0={}", wallet('f'));
    let fields = format!("name=febr&note=Wage&{newcomer}&added.amount.0=73&added.asset.0=USD");
    let review = repeat(&january, &fields);
    assert!(!review.contains("REPEATED_RUN"), "{review}");
    stage.ui.confirm(&review, "");
    let february = id_of("febr", 'e');
    let memo = stage
        .find(&february)
        .payments
        .remove(0)
        .request
        .expect("a request")
        .memo;
    assert_eq!(memo, "[Payee] Jo Berg | Wage");
    pay(stage, &february);
    pay(stage, &id_of("febr", 'f'));

    let page = stage
        .ui
        .page(&format!("/run?{}&skip=0", query_of(stage, &january)));
    has(&page, &["was already repeated", "febr"]);
    let review = repeat(&january, "name=twice");
    has(&review, &["REPEATED_RUN", "the next run &quot;febr&quot;"]);
    stage.ui.confirm(&review, "accepted=on");
    let approve = format!("approve {} --yes -n node2", id_of("twice", 'e'));
    stage.until_says("inbox --json -n node2", "REPEATED_RUN");
    has(&stage.says(&approve), &["a person must decide", "\"febr\""]);

    // A cancelled repetition pays nobody, so the latest paid run can be repeated.
    stage.clear();
    let label = Some(RunLabel {
        name: "march".into(),
        repeats: Some(run_of(stage, &february)),
        ..RunLabel::default()
    });
    let items = vec![order("march-1", "acme", 74)];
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
    let names = until("the series at the other trustee", || {
        let series_of = Some(run_of(stage, &january));
        let found = grpc!(
            stage,
            2,
            list_run_history,
            ListRunHistoryRequest {
                series_of: series_of
            }
        );
        let runs = found.expect("the series").runs.into_iter();
        let names = Vec::from_iter(runs.flat_map(|run| Some((run.label?.name, run.is_later))));
        (names.len() == 4).then_some(names)
    });
    let later = Vec::from_iter(names.iter().filter(|run| run.1).map(|run| &*run.0));
    assert_eq!(later, ["march", "febr"]);
    says(stage, "approve march-1 --yes", "march-1", &[]);

    has(
        &stage.ui.page("/runs?q=FEBR"),
        &["febr", "2 payments", "145.00"],
    );
    let export = |query: &str| stage.ui.page(&format!("/v1/export?run_names=true&{query}"));
    let run = format!("run=node1:{}", run_of(stage, &february).expires_ms);
    for (query, rows) in [(&*run, 2), ("search=kofi", 1), ("search=nobody", 0)] {
        let file = export(query);
        assert_eq!(file.matches(",febr\r\n").count(), rows, "{file}");
        assert_eq!(file.lines().count(), rows + 1, "{file}");
    }
    has(
        &stage.ui.page(&format!("/receipt?tx_id={february}")),
        &["Jo Berg", "Paid on", "febr"],
    );
    has(&stage.ui.page("/receipt?tx_id=march-1"), &["is not paid"]);
}

fn no_rule_approves_a_name_with_another_address(stage: &Stage) {
    let request = |id: &str, name: &str| {
        let mut item = order(id, "umbrella", 81);
        item.memo = format!("[Payee] {name}");
        stage.request(2, vec![item]);
    };
    stage.write(
        stage.data(1, "policy.toml"),
        "rule = [{ name = 'all', result = 'approve' }]",
    );
    request("auto-wrong", "Acme");
    // The rule looks at these two new people apart, while the first is not paid yet.
    let request_new = |id: &str, name: &str| {
        let mut item = order(id, &wallet('9'), 82);
        item.memo = format!("[Payee] {name}");
        stage.request(2, vec![item]);
    };
    request_new("auto-pat", "Pat Quinn");
    stage.until("auto-pat", |payment| payment.approved_by == ["node1"]);
    request_new("auto-sam", "Sam Reyes");
    request("auto-right", "Umbrella");
    stage.until("auto-right", |payment| payment.approved_by == ["node1"]);
    stage.until_says("inbox --json", "OTHER_ADDRESS");
    assert!(!stage.has_approved("auto-wrong"));
    assert!(!stage.has_approved("auto-sam"));
}

/// The rule of the previous step is still in force.
fn no_rule_approves_while_the_runs_cannot_be_read(stage: &Stage) {
    let file = rusqlite::Connection::open(stage.data(1, "runs.db")).expect("runs.db");
    let rename = |from, to| file.execute_batch(&format!("ALTER TABLE {from} RENAME TO {to}"));
    rename("label", "hidden").expect("a table");
    stage.request(2, vec![order("unread", "umbrella", 83)]);
    stage.until("unread", |payment| {
        let mut rulings = payment.policy.iter();
        rulings.any(|ruling| ruling.message.contains("RUN_UNCHECKED"))
    });
    assert!(!stage.has_approved("unread"));
    rename("hidden", "label").expect("a table");
    stage.request(2, vec![order("read", "umbrella", 84)]);
    stage.until("read", |payment| payment.approved_by == ["node1"]);
}
