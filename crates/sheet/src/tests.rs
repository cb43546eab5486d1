use std::io::{Cursor, Write as _};

use quorate_protocol::wire::{Payment, Request};

use super::*;

fn error(bytes: impl AsRef<[u8]>) -> String {
    read(bytes.as_ref()).unwrap_err()[0].to_string()
}

fn amount(bytes: impl AsRef<[u8]>) -> String {
    match read(bytes.as_ref()).unwrap().rows.remove(0).item.what {
        Some(What::Order(order)) => order.amount,
        other => panic!("{other:?}"),
    }
}

fn text(text: &str) -> String {
    format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#)
}

/// A workbook with one payment, whose amount is the given cell, and then the given rows.
fn xlsx(amount: &str, more: &str) -> Vec<u8> {
    let header = ["ID", "Payee", "Asset", "Amount"].map(text).concat();
    let row = ["a", "acme", "ETH"].map(text).concat();
    let sheet = format!(
        r#"<worksheet><sheetData><row r="2">{header}</row><row r="4">{row}{amount}</row>{more}</sheetData></worksheet>"#
    );
    let kinds = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |kind, target| {
        format!(
            r#"<Relationships><Relationship Id="r1" Type="{kinds}/{kind}" Target="{target}"/></Relationships>"#
        )
    };
    let book = format!(
        r#"<workbook xmlns:r="{kinds}"><sheets><sheet name="March" sheetId="1" r:id="r1"/></sheets></workbook>"#
    );
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in [
        ("_rels/.rels", link("officeDocument", "xl/workbook.xml")),
        ("xl/workbook.xml", book),
        (
            "xl/_rels/workbook.xml.rels",
            link("worksheet", "worksheets/sheet1.xml"),
        ),
        ("xl/worksheets/sheet1.xml", sheet),
    ] {
        let options = zip::write::SimpleFileOptions::default();
        zip.start_file(name, options).unwrap();
        zip.write_all(content.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

#[test]
fn a_file_is_read_however_it_was_saved() {
    let plain = "id,payee,amount,asset,memo\na,acme,1.5,ETH,Café €\n";
    let wide = |bytes: fn(u16) -> [u8; 2], text: &str| -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    };
    let files = [
        format!("\u{feff}{}", plain.replace('\n', "\r\n")).into(),
        plain.replace('\n', "\r").into(),
        plain.replace(',', ";").into(),
        format!("sep=|\n{}", plain.replace(',', "|")).into(),
        format!("March, 2026\n\n,,,\n{}", plain.replace('\n', ",,\n\n")).into(),
        "Memo, ASSET ,Note,Amount,Payee,Id\n\"Café\r\n€\",ETH,x, 1.5 ,acme,a".into(),
        encoding_rs::WINDOWS_1252.encode(plain).0.into(),
        wide(u16::to_le_bytes, &plain.replace(',', "\t")),
        wide(u16::to_be_bytes, &format!("\u{feff}{plain}")),
    ];
    let expected = &read(plain.as_bytes()).unwrap().rows[0].item;
    assert_eq!(expected.memo, "Café €");
    for file in files {
        let rows = read(&file).unwrap().rows;
        assert_eq!((rows.len(), &rows[0].item), (1, expected));
    }
}

#[test]
fn errors_name_the_row_and_the_column() {
    let file =
        "Title\r\n\r\nid,payee,amount,asset,memo\r\na,b,1,ETH,\"x\r\ny\"\r\n\r\nb,b,2,ETH\r\n";
    let refused = ItemError {
        field: "amount".into(),
        message: "wrong".into(),
        ..ItemError::default()
    };
    let located = read(file.as_bytes()).unwrap().locate(1, &refused);
    assert_eq!(located.to_string(), "row 6, column C (amount): wrong");
    for (file, expected) in [
        ("", "no header"),
        ("id,value\n", "no rows"),
        ("id,payee,amount\na,b,1", "no column named asset"),
        ("id,value,ID\na,1,b", "A and C are both named id"),
        ("id,value,amount\na,1,1", "Use either"),
        ("id,value\na,1\na,1", "row 3, column A (id)"),
        ("id,value\n,1", "the id is missing"),
        ("id,value\na,1.5", "not a valid value"),
        ("id,value,memo\na,1,\"x\nb,2,y", "row 2: a double quote"),
        ("id;payee;amount;asset\na;b;1.250;ETH", "ambiguous"),
        ("id,payee,asset,amount\na,b,ETH,1,250.50", "column E"),
        ("id,payee,asset,amount,memo\na,b,ETH,1,250.50", "split"),
    ] {
        assert!(error(file).contains(expected), "{file}: {}", error(file));
    }
    assert_eq!(amount("id;payee;amount;asset\na;b;0.250;ETH"), "0.250");
    assert_eq!(amount("id,payee,amount,asset\na,b,1.250,ETH"), "1.250");
    assert_eq!([25, 26, 702].map(letter), ["Z", "AA", "AAA"]);
}

#[test]
fn xlsx_numbers_are_exact_or_refused() {
    let number = |number| xlsx(&format!("<c><v>{number}</v></c>"), "");
    assert_eq!(amount(number("1250.0999999999999")), "1250.1");
    assert_eq!(amount(number("1.255")), "1.255");
    assert_eq!(amount(number("1E-7")), "0.0000001");
    for (file, expected) in [
        (number("1.23456789012345E+18"), "15 significant"),
        (number("0.30000000000000004"), "15 significant"),
        (xlsx(r#"<c t="e"><v>#REF!</v></c>"#, ""), "an error"),
        (xlsx(r#"<c t="d"><v>2026-03-01</v></c>"#, ""), "a date"),
        (xlsx(&text("1.250"), ""), "ambiguous"),
    ] {
        let error = error(file);
        assert!(error.starts_with("row 4, column D (amount)"), "{error}");
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn limits_are_enforced() {
    let rows = |count| (0..count).fold("id,value\n".to_owned(), |all, n| all + &format!("{n},1\n"));
    assert_eq!(
        read(rows(MAX_ROWS).as_bytes()).unwrap().rows.len(),
        MAX_ROWS
    );
    for count in [MAX_ROWS + 1, 2 * MAX_ROWS] {
        assert!(error(rows(count)).contains("more than 20000 rows"));
    }
    assert!(error(vec![b' '; MAX_FILE_LEN + 1]).contains("16 MiB"));
    let far = r#"<row r="1048576"><c r="XFD1048576"><v>1</v></c></row>"#;
    assert!(error(xlsx(&text("1"), far)).starts_with("row 1048576"));
    assert!(error(xlsx("", &" ".repeat(MAX_UNPACKED_LEN))).contains("64 MiB"));
    assert!(error(b"PK\x03\x04").contains("not a valid"));
}

#[test]
fn no_exported_cell_is_a_formula() {
    let payment = Payment {
        tx_id: "-1".into(),
        payee_name: "\t@x".into(),
        request: Some(Request {
            memo: "=A(\"b\",1);+2".into(),
            ..Request::default()
        }),
        approved_by: vec!["a".into(), "b".into()],
        block_time_ms: 1_700_000_000_000,
        ..Payment::default()
    };
    assert_eq!(
        String::from_utf8(export_row(&payment)).unwrap(),
        "'-1,, '@x,,,,\"'=A(\"\"b\"\",1);'+2\",a b,,,2023-11-14T22:13:20Z,\r\n"
    );
    assert_eq!(export_header().split(|byte| *byte == b',').count(), 12);
}
