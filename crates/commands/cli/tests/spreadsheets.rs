//! Tests the files that people import and export, with the commands that they run.

use std::io::Write as _;

use rust_xlsxwriter::{Format, Workbook};
use serde_json::json;

use crate::common::chain::Chain;
use crate::common::{Home, run};
use crate::policy::{ACME, alone, data_dir, request, until_request};

pub(crate) fn sample(name: &str) -> String {
    format!(
        "{}/../../clients/sheet/tests/files/{name}",
        env!("CARGO_MANIFEST_DIR")
    )
}

/// Saves a workbook that pays half an ether under a number with a number format.
pub(crate) fn save_workbook(home: &Home, name: &str, (number, code): (u32, &str), payee: &str) {
    let mut book = Workbook::new();
    let sheet = book.add_worksheet().write_row_matrix(
        0,
        0,
        [
            ["id", "payee", "amount", "asset"],
            ["", payee, "0.5", "ETH"],
        ],
    );
    sheet
        .and_then(|it| it.write_with_format(1, 0, number, &Format::new().set_num_format(code)))
        .expect("cells");
    book.save(home.path().join(name)).expect("a workbook");
}

#[test]
#[ignore = "needs anvil"]
fn ordinary_files_are_paid_once_and_exported_as_a_workbook() {
    let home = &Home::new();
    let dev = alone(home, &["--chain", "anvil"]);
    let write = |name: &str, text: &str| std::fs::write(home.path().join(name), text).expect(name);
    let (chain, new) = (Chain::of(&dev), format!("0x{}", "12".repeat(20)));

    let book = data_dir(&dev)
        .join("address-book.toml")
        .display()
        .to_string();
    write(
        "safe.csv",
        &format!(
            "address,name,chainId\n{new},\"Initech, Inc.\",31337\n{new},ACME,31337\n{new},far,10\n"
        ),
    );
    for added in [1, 0] {
        let done = home
            .run(&[
                "addresses",
                "--import",
                "safe.csv",
                "--into",
                &book,
                "--json",
            ])
            .expect(1)
            .json();
        assert_eq!([&done["added"], &done["other_chains"]], [added, 1]);
        assert!(done["skipped"][0].to_string().contains(ACME), "{done}");
    }
    let other = home
        .run(&["addresses", "--import", "safe.csv", "--chain-id", "10"])
        .expect(0);
    assert_eq!(other.stdout, format!("[payees]\nfar = \"{new}\"\n"));

    let pay = |file: &[&str], expected: &str| {
        let created = home
            .vote(&[&["request", "--yes", "--json", "--file"], file].concat())
            .json();
        assert_eq!(created["payments"][0]["tx_id"], expected, "{created}");
        home.vote(&[&["approve", "--yes", "--file"], file].concat());
        until_request(home, expected, "CONFIRMED");
    };
    write(
        "drop.csv",
        &format!(
            "token_type,token_address,receiver,amount,id\nnative,,eth:{new},1.123456789012345678,\n"
        ),
    );
    pay(
        &["drop.csv", "--id-prefix", "march"],
        "march-121212121212-eth",
    );
    let two = sample("pay-two-sheets.xlsx");
    // A flag that does not fit the file is refused, and never ignored.
    for (line, words) in [
        (
            ["request", "--sheet", "May", "--decimal-mark", "point"],
            "is missing, hidden or empty",
        ),
        (
            ["approve", "--sheet", "May", "--decimal-mark", "point"],
            "is missing, hidden or empty",
        ),
        (
            ["request", "--column", "id=id", "--asset", "ETH"],
            "Leave out --asset",
        ),
        (
            ["approve", "--column", "id=id", "--asset", "ETH"],
            "Leave out --asset",
        ),
        (
            ["request", "--column", "id=id", "--id-prefix", "march"],
            "its own ids",
        ),
        (
            ["approve", "--column", "id=id", "--id-prefix", "march"],
            "its own ids",
        ),
    ] {
        let said = home
            .run(&[&line[..], &["--file", &two]].concat())
            .expect(2)
            .stderr;
        assert!(said.contains(words), "{said}");
    }
    pay(
        &[
            &two,
            "--sheet",
            "April",
            "--column",
            "payee=Vendor",
            "--column",
            "asset=Currency",
        ],
        "globex::s-2",
    );

    // One invoice keeps one id, whether its payee is written as a name or as an address.
    home.vote(&[
        "request",
        "--invoice",
        "A/1",
        "--pay",
        "Initech, Inc.",
        "--amount",
        "1.125 ETH",
        "--memo",
        "=1+1",
    ]);
    write(
        "bills.csv",
        &format!("Invoice;Payee;Amount;Asset\nA/1;{new};1,125;ETH\nTotal;;1,125;\n"),
    );
    for _ in 0..2 {
        pay(
            &["bills.csv", "--decimal-mark", "comma"],
            "initech-inc::A-1",
        );
    }

    // An earlier release has read the first workbook's id as it is stored.
    request(home, "417", &new, "0.5 ETH");
    save_workbook(home, "old.xlsx", (417, "\"INV-\"0000"), &new);
    save_workbook(home, "new.xlsx", (418, "000000"), &new);
    for _ in 0..2 {
        pay(&["old.xlsx"], "417");
        pay(&["new.xlsx"], "000418");
    }
    assert_eq!(chain.balance(&new), 3_248_456_789_012_345_678);

    assert_eq!(
        run(home, "export --payee initech -o paid.xlsx")["exported"],
        4
    );
    let exported = std::fs::read(home.path().join("paid.xlsx")).expect("a file");
    let rows = quorate_sheet::read(&exported, &Default::default())
        .expect("a workbook")
        .rows;
    assert!(
        exported.starts_with(b"PK")
            && rows[0].item.tx_id == "000418"
            && rows[2].item.memo == "=1+1"
    );
    assert_eq!(
        run(home, "request --file paid.xlsx --yes")["already_paid"],
        json!(4)
    );
    home.run(&["export", "-o", "paid.ods"]).expect(2);

    // A payee's new address does not make its paid invoice a new one.
    let moved = format!("0x{}", "34".repeat(20));
    write(&book, &format!("payees.'Initech, Inc.' = '{moved}'"));
    write(
        "bills.csv",
        &format!("invoice,payee,amount,asset\nA/1,{moved},1.1250,ETH"),
    );
    let said = home
        .run(&["request", "--file", "bills.csv", "--yes"])
        .expect(2)
        .stderr;
    assert!(
        said.contains("initech-inc::A-1 is used up") && said.contains("CONFIRMED for 1.125 ETH"),
        "{said}"
    );
}

#[test]
fn huge_files_get_an_answer_within_256_mb() {
    let home = &Home::new();
    let with_part = |name: &str, xml: String| {
        let original = std::fs::File::open(sample("pay-formula.xlsx")).expect("a workbook");
        let mut original = zip::ZipArchive::new(original).expect("an archive");
        let mut copy = zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
        copy.start_file(
            name,
            zip::write::SimpleFileOptions::default().compression_level(Some(1)),
        )
        .expect("a part");
        copy.write_all(xml.as_bytes()).expect("a part");
        for index in 0..original.len() {
            let part = original.by_index(index).expect("a part");
            if part.name_raw() != name.as_bytes() {
                copy.raw_copy_file(part).expect("a copy");
            }
        }
        copy.finish().expect("an archive").into_inner()
    };
    let header: String = (0..4)
        .map(|at| format!("<c t='s'><v>{at}</v></c>"))
        .collect();
    let sheet = |rows: &str| {
        with_part(
            "xl/worksheets/sheet1.xml",
            format!("<worksheet><sheetData><row>{header}</row>{rows}</sheetData></worksheet>"),
        )
    };
    for (file, expected) in [
        (
            sheet("<row r='1048576'><c r='XFD1048576'><v>1</v></c></row>"),
            "row 1048576",
        ),
        (sheet(&" ".repeat(65 << 20)), "more than 64 MiB"),
        (sheet(&"<a>".repeat(1 << 20)), "nested too deeply"),
        (
            with_part(
                "xl/styles.xml",
                format!("<cellXfs>{}", "<xf/>".repeat(1 << 20)),
            ),
            "100000 styles",
        ),
        (
            format!(
                "id,value\n{}",
                ("abcdefghijklmn,".repeat(100) + "\n").repeat(10_001)
            )
            .into(),
            "1000000 cells",
        ),
        (
            format!("id,value\n{}1", ",".repeat(15 << 20)).into(),
            "beyond column XFD",
        ),
    ] {
        std::fs::write(home.path().join("file"), file).expect("a file");
        let mut capped = home.command_of("sh");
        // Each thread's stack counts as data, so their number must not depend on the machine.
        capped.env("TOKIO_WORKER_THREADS", "2");
        capped.args([
            "-c",
            "ulimit -d 250000 && ulimit -t 30 && exec \"$0\" request --file file --yes",
            env!("CARGO_BIN_EXE_quorate"),
        ]);
        let output = capped.output().expect("the binary runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(2) && said.contains(expected),
            "{expected}: {}: {said}",
            output.status
        );
    }
}
