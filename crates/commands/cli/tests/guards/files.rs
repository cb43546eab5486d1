//! Sends lists of payments through the command line, the web pages and the API, which must all say the
//! same and sign the same.

use quorate_wire::v1::{PaymentScope, RequestState};
use serde_json::{Value, json};

use super::stage::Stage;
use crate::common::ui::Ui;
use crate::spreadsheets::sample;

/// In all texts, `#` stands for a digit that differs between the clients.
#[derive(Clone, Copy)]
struct Case {
    /// Commands that run first. Their second word is an id.
    before: &'static [&'static str],
    act: &'static str,
    /// Rows of id, payee and amount of ether, or the name of a workbook.
    rows: &'static str,
    /// What the client must say, in this order.
    says: &'static [&'static str],
    /// The ids that the act applies to, when nobody is there to accept a doubt.
    signs: &'static str,
    /// The same for the API, which gets no file and leaves warnings to its caller.
    api_signs: Option<&'static str>,
}

const REQUEST: Case = Case {
    before: &[],
    act: "request",
    rows: "",
    says: &[],
    signs: "",
    api_signs: None,
};
const APPROVE: Case = Case {
    act: "approve",
    ..REQUEST
};

const CASES: &[Case] = &[
    Case {
        before: &[
            "request a# --pay acme --amount 1.1#ETH -y",
            "request b# --pay acme --amount 1.2#ETH -y",
            "decline a# --reason forged",
        ],
        rows: "a#,acme,1.1# b#,acme,1.2#",
        says: &["declined", "forged"],
        signs: "b#",
        ..APPROVE
    },
    Case {
        before: &[
            "request c# --pay acme --amount 1.3#ETH -y --node node3",
            "decline c# --reason paid-by-bank --node node3",
        ],
        rows: "c#,acme,1.3#",
        says: &["node3 has declined this request", "paid-by-bank"],
        signs: "c#",
        ..APPROVE
    },
    Case {
        before: &["request d# --pay globex --amount 1.4#ETH -y"],
        rows: "d#,acme,1.4#",
        says: &["1.4# ETH to globex"],
        ..APPROVE
    },
    Case {
        before: &[
            "request 41# --pay acme --amount 1.5#ETH -y",
            "approve 41# -y",
            "approve 41# -y --node node2",
        ],
        rows: "00041#,acme,1.5#",
        says: &["same invoice"],
        ..REQUEST
    },
    Case {
        rows: "00041#,acme,1.5#001",
        says: &["same invoice"],
        ..REQUEST
    },
    Case {
        rows: "INV-041#,acme,1.5#",
        says: &["41# (paid on 20", "same id or invoice number"],
        api_signs: Some("INV-041#"),
        ..REQUEST
    },
    Case {
        rows: "B#,acme,1.6#",
        says: &["b# (open since 20", "letter case"],
        api_signs: Some("B#"),
        ..REQUEST
    },
    Case {
        rows: "e#,acme,1.5# f#,acme,1.5#",
        says: &[
            "this list also has the same payment as f#",
            "41# (paid on 20",
        ],
        signs: "e# f#",
        ..REQUEST
    },
    Case {
        rows: "g#,limited,6 h#,limited,5 i#,limited,0.1",
        says: &[
            "behind g# until",
            "allows 10 ETH in 7 days",
            "behind h# until",
        ],
        signs: "g# h# i#",
        ..REQUEST
    },
    Case {
        before: &["approve g# -y"],
        rows: "h#,limited,5 i#,limited,0.1",
        says: &["6 ETH ahead", "expires before that", "behind h#"],
        signs: "h# i#",
        ..APPROVE
    },
    Case {
        before: &["withdraw g# h# i#"],
        rows: "j#,acme,3.00#",
        says: &["is read as 3.00#", "If you mean 300#"],
        signs: "j#",
        ..REQUEST
    },
    Case {
        rows: "INV/2026/#,eth:0x70997970C51812dc3A010C7d01b50e0d17dc79C8,#E-05",
        says: &["0.0000#", "acme"],
        signs: "INV-2026-#",
        ..REQUEST
    },
    Case {
        rows: "k#,acme,1.7# l#,base:0x70997970C51812dc3A010C7d01b50e0d17dc79C8,1",
        says: &["has the prefix"],
        ..REQUEST
    },
    Case {
        rows: "m#,acme,$100",
        says: &["converts no currencies"],
        ..REQUEST
    },
    Case {
        rows: "pay-formatted.xlsx",
        says: &["row 2, column C", "1327.09", "1327.0875"],
        ..REQUEST
    },
    Case {
        rows: "pay-filtered.xlsx",
        says: &["row 3", "paid by bank", "is hidden"],
        ..REQUEST
    },
    Case {
        before: &["request s-1 --pay acme --amount 1ETH -y"],
        rows: "pay-two-sheets.xlsx",
        says: &["April", "looks like a payment"],
        ..APPROVE
    },
];

fn upload(ui: &Ui, act: &str, file: &[u8]) -> String {
    ui.upload("/upload", &[("act", act)], file)
}

fn call_api(ui: &Ui, act: &str, rows: &str) -> String {
    let item = |row: &str| {
        let cells: Vec<_> = row.split(',').collect();
        json!({ "txId": cells[0], "order": { "payee": cells[1], "amount": cells[2], "asset": "ETH" } })
    };
    let post = |path, body: &Value| ui.post(path, "application/json", body.to_string());
    let items = &json!({ "items": rows.split(' ').map(item).collect::<Value>() });
    let review = post("/v1/requests/review", items);
    let parsed: Value = serde_json::from_str(&review).expect("JSON");
    let names = parsed["reviews"]
        .as_array()
        .expect("reviews")
        .iter()
        .map(|it| json!({ "txId": it["payment"]["txId"], "digest": it["payment"]["digest"] }));
    review
        + &match act {
            "request" => post("/v1/requests", items),
            _ => post(
                "/v1/requests/approvals",
                &json!({ "requests": names.collect::<Value>() }),
            ),
        }
}

/// The ids for which `step` has made a request or changed the first trustee's answer.
pub(super) fn signed_by(stage: &Stage, step: impl FnOnce()) -> String {
    let open = || {
        stage
            .list(PaymentScope::Open)
            .into_iter()
            .map(|it| (it.tx_id, it.digest, it.own_answer))
    };
    let before = Vec::from_iter(open());
    step();
    let mut ids = Vec::from_iter(open().filter(|it| !before.contains(it)).map(|it| it.0));
    ids.sort();
    ids.join(" ")
}

/// Runs a command, and waits for the payment that it may have released.
fn prepare(stage: &Stage, command: &str) {
    stage.run(command);
    let id = command.split(' ').nth(1).expect("an id");
    stage.until(id, |it| {
        it.request
            .iter()
            .any(|it| it.state() != RequestState::Released)
    });
}

pub(super) fn the_command_line_the_pages_and_the_api_say_and_sign_the_same(stage: &Stage) {
    let Stage { home, ui, .. } = stage;
    for (digit, client) in [("1", "command"), ("2", "pages"), ("3", "api")] {
        let own = |text: &str| text.replace('#', digit);
        for case in CASES {
            let rows = own(case.rows);
            let file = match rows.ends_with(".xlsx") {
                true if client == "api" => continue,
                true => std::fs::read(sample(&rows)).expect("a workbook"),
                false => {
                    format!("id,payee,amount,asset\n{},ETH", rows.replace(' ', ",ETH\n")).into()
                }
            };
            case.before.iter().for_each(|it| prepare(stage, &own(it)));
            let mut said = String::new();
            let signed = signed_by(stage, || match client {
                "command" => {
                    std::fs::write(home.path().join("file"), &file).expect("a file");
                    let done = home.run(&[case.act, "--file", "file", "--yes"]);
                    said = done.stdout + &done.stderr;
                }
                "pages" => {
                    said = upload(ui, case.act, &file);
                    ui.confirm(&said, "");
                }
                _ => said = call_api(ui, case.act, &rows),
            });
            // The pages begin a date with its day, and not with its year.
            let worded = |words: &str| match words.strip_suffix(" 20") {
                Some(before_date) if client == "pages" => own(before_date),
                _ => own(words),
            };
            let rest = case.says.iter().try_fold(&*said, |rest, words| {
                Some(rest.split_once(&worded(words))?.1)
            });
            assert!(rest.is_some(), "{client}, {rows}: {said}");
            let expected = case
                .api_signs
                .filter(|_| client == "api")
                .unwrap_or(case.signs);
            assert_eq!(signed, own(expected), "{client}, {rows}: {said}");
        }
    }

    for command in [
        &["inbox", "--node", "node2"][..],
        &["approve", "c1", "--node", "node2"],
    ] {
        let said = home.run(command).stdout;
        let (top, _) = said.split_once("memo (unverified)").expect("a table");
        assert!(
            top.contains("c1: node3 has declined this request: \"paid-by-bank\""),
            "{said}"
        );
    }

    // A person can accept a doubt, and the hidden row is still left out.
    let page = upload(
        ui,
        "request",
        &std::fs::read(sample("pay-filtered.xlsx")).expect("a workbook"),
    );
    assert_eq!(
        signed_by(stage, || drop(ui.confirm(&page, "accepted=on"))),
        "f-1 f-3"
    );

    // The node keeps a decline that arrives while the review is open.
    let page = upload(ui, "approve", b"id,payee,amount,asset\nf-1,acme,1,ETH");
    prepare(stage, "decline f-1");
    assert_eq!(
        signed_by(stage, || assert!(
            ui.confirm(&page, "").contains("your company has declined")
        )),
        ""
    );
    assert_eq!(signed_by(stage, || prepare(stage, "approve f-1 -y")), "f-1");
}

/// Neither a month of routine warnings nor the end of a call hides a duplicate or a limit.
pub(super) fn a_long_list_hides_no_duplicate_and_no_limit(Stage { home, .. }: &Stage) {
    let payroll = |month: &str, last: u32, yes: &[&str]| {
        let rows = (1..=1000)
            .chain([last])
            .zip(2..)
            .map(|(pay, row)| format!("{month}-{row},limited,0.0099999{pay:04},ETH\n"));
        std::fs::write(
            home.path().join("file"),
            format!("id,payee,amount,asset\n{}", rows.collect::<String>()),
        )
        .expect("a file");
        home.run(&[&["request", "--file", "file"], yes].concat())
            .stdout
    };
    payroll("may", 1001, &["--yes"]);
    let said = payroll("june", 60, &[]);
    assert!(
        said.starts_with(
            "warning: row 61, june-61: this list also has the same payment as june-1002"
        ),
        "{said:.2000}"
    );
    assert!(
        said.contains("june-1002: it would wait behind june-1001"),
        "{said:.2000}"
    );
}
