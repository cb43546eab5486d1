//! Tests the time zones and the downloads of exports, and the pages that only `quorate dev` has.

use std::io::{Cursor, Read as _, read_to_string};

use quorate_export::Zone;
use serde_json::Value;

use crate::common::http;
use crate::common::ui::Ui;
use crate::common::{Dev, Home, has, refused, run, text, until};

const FORM: &str = "Content-Type: application/x-www-form-urlencoded\r\n";

/// The XML of a workbook's first worksheet.
fn first_worksheet(workbook: Vec<u8>) -> String {
    let mut archive = zip::ZipArchive::new(Cursor::new(workbook)).expect("an archive");
    let part = archive.by_name("xl/worksheets/sheet1.xml");
    read_to_string(part.expect("a worksheet")).expect("XML")
}

/// The head and the body of a download.
fn download(ui: &Ui, path: &str) -> (String, Vec<u8>) {
    let (mut answer, head) = ui.get(path, &ui.bearer());
    let mut body = Vec::new();
    answer.read_to_end(&mut body).expect("a body");
    (head, body)
}

#[test]
fn the_command_and_the_gateway_write_the_same_files_for_a_time_zone() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--nodes", "1", "--payments"]);
    run(home, "approve inv-101 --yes");
    let paid = until("the payment", || {
        run(home, "export")["payments"].get(0).cloned()
    });
    assert!(paid.get("local_date").is_none(), "{paid}");
    let block_ms = paid["block_time_ms"].as_u64().expect("a time");

    // These zones are 25 hours apart, so they never have the same date.
    let east = Zone::named("Pacific/Kiritimati").expect("a zone");
    let west = Zone::named("Pacific/Pago_Pago").expect("a zone");
    let day = west.date(block_ms).expect("a date");
    let period = |zone: &Zone| format!("--from {day} --to {day} --time-zone {}", zone.name());
    let in_the_east = run(home, &format!("export {}", period(&east)));
    assert_eq!(in_the_east["payments"], Value::Array(Vec::new()));
    let in_the_west = run(home, &format!("export {}", period(&west)));
    assert_eq!(in_the_west["payments"][0]["local_date"], *day);
    let mistyped = home.run(&["export", "--time-zone", "Pacific"]);
    refused(mistyped, 2, "not a known time zone");

    let ui = Ui::start(home);
    let from_ms = west.start_of(quorate_date::read_day(&day).expect("a day"));
    let until_ms = from_ms + quorate_export::DAY_MS;
    let query = format!("from_ms={from_ms}&until_ms={until_ms}&time_zone=Pacific/Pago_Pago");
    for (command, route, contents) in [
        ("export", "export", "payments"),
        ("export --statement", "statement", "statement"),
    ] {
        for format in ["csv", "xlsx"] {
            run(home, &format!("{command} {} -o it.{format}", period(&west)));
            let written = std::fs::read(home.path().join(format!("it.{format}"))).expect("a file");
            let (head, sent) = download(&ui, &format!("/v1/{route}?{query}&format={format}"));
            let name = format!("filename=\"{contents}-dev-{day}-to-{day}.{format}\"");
            has(&head, &[&name]);
            let files = [written, sent].map(|file| match format {
                "csv" => String::from_utf8(file).expect("a text"),
                _ => first_worksheet(file),
            });
            // A statement ends at the latest final block, so only the payments' rows stay the same.
            let rows = files.each_ref().map(|file| {
                has(file, &["local_date", "time_zone"]);
                let mut rows = file.split("<row ").flat_map(str::lines);
                rows.find(|row| row.contains("inv-101")).expect("a row")
            });
            assert_eq!(rows[0], rows[1]);
            let date = match format {
                "csv" => format!(",{day},"),
                _ => format!("<v>{}</v>", 25_569 + from_ms / quorate_export::DAY_MS),
            };
            has(rows[0], &[&date, "Pacific/Pago_Pago"]);
        }
    }

    // The statement opens on the last month, because the search has a payment from before this one.
    let config = std::path::PathBuf::from(text(&dev.node(1)["config"]));
    let old_row = "INSERT INTO search VALUES (1, 'old', 0, 2, 0, '', '', '', 1, 1, '')";
    until("a search index", || {
        ui.page("/payments").contains("inv-101").then_some(())
    });
    let log = rusqlite::Connection::open(config.with_file_name("data").join("log.db"));
    log.expect("log.db").execute(old_row, []).expect("a row");
    has(
        &ui.page("/statement"),
        &["aria-current=\"true\">Last month"],
    );
}

#[test]
fn only_the_pages_of_dev_act_as_another_trustee() {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--nodes", "2", "--threshold", "2", "--json"]);
    let ready = until("the link to the pages", || {
        let log = std::fs::read_to_string(home.path().join("dev.log")).ok()?;
        let mut events = log.lines().flat_map(serde_json::from_str::<Value>);
        events.find(|event| event["event"] == "ready")
    });
    let address = text(&ready["ui"]["url"]).trim_start_matches("http://");
    let send = |line: &str, headers: &str, body: &str| {
        let answer = http::send(address, line, &format!("{headers}{FORM}"), body.as_bytes());
        let (body, head) = answer.expect("an answer");
        head + &read_to_string(body).expect("a body")
    };
    let bearer = format!("Authorization: Bearer {}\r\n", text(&ready["ui"]["token"]));
    has(&send("GET /", &bearer, ""), &["Act as node2"]);
    let switched = send("POST /act-as", &bearer, "trustee=node2&next=/payments");
    has(&switched, &[" 303 ", "location: ./payments"]);
    let (_, cookie) = switched.split_once("set-cookie: ").expect("a cookie");
    let (cookie, _) = cookie.split_once(';').expect("its attributes");
    let cookie = format!("Cookie: {cookie}\r\n");
    let rules = send("GET /v1/rules", &cookie, "");
    has(&rules, &["\"nodeId\":\"node2\""]);
    has(&send("GET /", &cookie, ""), &["Act as node1"]);

    let other_site = format!("{cookie}Origin: https://other.example\r\n");
    for (headers, body, status) in [
        ("", "trustee=node2", " 401 "),
        (&other_site, "trustee=node1", " 403 "),
        (&bearer, "trustee=node3", " 404 "),
    ] {
        let answer = send("POST /act-as", headers, body);
        assert!(answer.contains(status), "{answer}");
        assert!(!answer.contains("set-cookie"), "{answer}");
    }

    // This gateway's contexts have the certificates of both trustees too.
    let ui = Ui::start(home);
    let inbox = ui.page("/");
    assert!(
        inbox.contains("<h1>") && !inbox.contains("act-as"),
        "{inbox}"
    );
    for body in ["trustee=node1", "trustee=node2"] {
        let (_, head) = ui.send("POST", "/act-as", &(ui.bearer() + FORM), body.as_bytes());
        assert!(
            head.contains(" 404 ") && !head.contains("set-cookie"),
            "{head}"
        );
    }
}
