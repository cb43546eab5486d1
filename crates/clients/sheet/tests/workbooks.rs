//! Tests that a workbook is read as it is shown, and within the limits.

use std::io::{Cursor, Write as _};

use quorate_sheet::{MAX_FILE_LEN, MAX_ROWS, MAX_UNPACKED_LEN, Options};
use rust_xlsxwriter::{ConditionalFormatFormula, Format, Workbook, Worksheet, XlsxError};

use crate::{amount, error, read, told, told_with};

fn text(text: &str) -> String {
    format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#)
}

/// A workbook with one payment, whose amount is the given cell, and then the given rows.
fn xlsx(amount: &str, more: &str) -> Vec<u8> {
    styled(amount, more, 0)
}

/// The same with a style for the column of the amounts. Style N has the built-in number format N.
fn styled(amount: &str, more: &str, column_style: u32) -> Vec<u8> {
    let styles = String::from_iter((0..50).map(|id| format!(r#"<xf numFmtId="{id}"/>"#)));
    let header = ["ID", "Payee", "Asset", "Amount"].map(text).concat();
    let row = ["a", "acme", "ETH"].map(text).concat();
    let sheet = format!(
        r#"<worksheet><cols><col min="4" max="4" style="{column_style}"/></cols><sheetData><row r="2">{header}</row><row r="4">{row}{amount}</row>{more}</sheetData></worksheet>"#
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
        ("xl/styles.xml", format!("<cellXfs>{styles}</cellXfs>")),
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
fn xlsx_numbers_are_exact_or_refused() {
    let number = |number| xlsx(&format!("<c><v>{number}</v></c>"), "");
    assert_eq!(amount(number("1250.0999999999999")), "1250.1");
    assert_eq!(amount(number("0.30000000000000004")), "0.3");
    assert_eq!(amount(number("1.255")), "1.255");
    assert_eq!(amount(number("1E-7")), "0.0000001");
    for (file, expected) in [
        (number("1.23456789012345E+18"), "15 significant"),
        (number("0.12345678901234567"), "but holds"),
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

pub(crate) type Edited<'a> = Result<&'a mut Worksheet, XlsxError>;

/// A workbook with two payments, after an edit.
pub(crate) fn edited(edit: impl Fn(&mut Worksheet) -> Edited<'_>) -> Vec<u8> {
    let mut book = Workbook::new();
    let rows = [
        ["id", "payee", "amount", "asset"],
        ["a", "acme", "1", "USDC"],
        ["b", "acme", "2", "USDC"],
    ];
    edit(book.add_worksheet().write_row_matrix(0, 0, rows).unwrap()).unwrap();
    book.save_to_buffer().unwrap()
}

fn formatted(column: u16, number: f64, code: &str) -> Vec<u8> {
    edited(|it| it.write_with_format(1, column, number, &Format::new().set_num_format(code)))
}

#[test]
fn an_id_is_read_as_it_is_shown() {
    for (code, shown) in [
        ("000000", "000417"),
        ("\"INV/\"0000", "INV-0417"),
        ("00\\-00", "04-17"),
        ("0.00", "417.00"),
        ("\\A\\-General", "A-417"),
        ("[<100]000;[Red]00000", "00417"),
    ] {
        let row = read(&formatted(0, 417.0, code)).unwrap().rows.remove(0);
        assert_eq!(
            (&*row.item.tx_id, row.stored_id.as_deref()),
            (shown, Some("417"))
        );
    }
    let prefixed =
        edited(|it| it.write_with_format(1, 0, "a", &Format::new().set_num_format("\"X-\"@")));
    assert_eq!(told(prefixed), "X-a=1 b=2");
    assert!(told(formatted(0, 1417.0, "#,##0")).starts_with("1417=1 b=2 DOUBTFUL_ID: row 2"));
    assert!(error(formatted(0, 417.0, "d-mmm")).contains("a date"));
    assert!(error(formatted(0, 1234567890123456.0, "0")).contains("15 significant"));
}

#[test]
fn an_amount_must_be_what_its_cell_shows() {
    for (number, code) in [
        (
            1250.5,
            r#"_("$"* #,##0.00_);_("$"* \(#,##0.00\);_("$"* "-"??_);_(@_)"#,
        ),
        (1250.5, "#,##0.0# \"USDC\""),
        (1250.0, "[$$-409]#.##"),
        (0.000000000123456, "0.000000000000000000"),
        (0.5, "#.00"),
        (0.00001, "0.00E+00"),
        (1234567.0, r"[>=100000]##\,##\,##0;##,##0"),
    ] {
        assert_eq!(
            amount(formatted(2, number, code)),
            number.to_string(),
            "{code}"
        );
    }
    for (number, code, shown) in [
        (1327.0875, "0.00", "1327.09"),
        (12345678.904, "#,##0.00", "12,345,678.90"),
        (1.0000000005, "0.00", "1.00"),
        (0.4, "0", "0"),
        (1.5, "-0.00", "-1.50"),
        (3000.0, "0,", "3"),
        (0.5, "0%", "50%"),
        (7.0, ";;;", ""),
        (123456.0, "0.00E+00", "1.23E+05"),
        (100.0 / 3.0, "General", "33.33333333"),
    ] {
        let error = error(formatted(2, number, code));
        assert!(
            error.contains(&format!("shows {shown:?}, but holds {number}")),
            "{error}"
        );
    }
    assert!(error(formatted(2, 5.0, "0.00 [$€-407]")).contains("converts no"));
    assert!(error(formatted(2, -5.0, "0;0")).contains("negative"));
}

#[test]
fn sums_and_differences_of_prices_are_read_without_their_noise() {
    let mut random = fastrand::Rng::with_seed(44);
    for _ in 0..500 {
        let most = 10_u64.pow(random.u32(2..=8));
        let (one, other) = (random.u64(1..most), random.u64(1..most));
        let price = |cents| cents as f64 / 100.0;
        for (result, cents) in [
            (price(one) + price(other), one + other),
            (price(one + other) - price(other), one),
        ] {
            // Excel stores 17 digits, and LibreOffice 15.
            for stored in [result.to_string(), format!("{result:.14e}")] {
                let file = xlsx(&format!("<c><f>A1</f><v>{stored}</v></c>"), "");
                assert_eq!(amount(file), price(cents).to_string(), "{stored}");
            }
        }
    }
}

#[test]
fn what_a_person_does_not_see_is_named() {
    let (plain, struck) = (&Format::new(), &Format::new().set_font_strikethrough());
    let when_paid = &ConditionalFormatFormula::new()
        .set_rule("=$E2=1")
        .set_format(struck);
    let no_results = format!("<row>{}</row>", "<c><f>A1</f><v/></c>".repeat(4));
    for (file, expected) in [
        (edited(|it| it.set_row_hidden(1)), "b=2 HIDDEN_CELLS: row 2"),
        (
            edited(|it| it.set_row_height(1, 1)),
            "b=2 HIDDEN_CELLS: row 2",
        ),
        (
            edited(|it| it.write_with_format(1, 1, "acme", struck)),
            "b=2 HIDDEN_CELLS: row 2",
        ),
        (
            edited(|it| it.write_rich_string(1, 2, &[(struck, "5"), (plain, "6")])),
            "b=2 HIDDEN_CELLS: row 2",
        ),
        (
            edited(|it| it.set_column_hidden(2)),
            "a=1 b=2 HIDDEN_CELLS: column C",
        ),
        (
            edited(|it| it.merge_range(1, 2, 2, 2, "1", plain)?.write(2, 2, 9)),
            "a=1 b=9 HIDDEN_CELLS: column C",
        ),
        (
            edited(|it| it.add_conditional_format(1, 0, 2, 3, when_paid)),
            "a=1 b=2 HIDDEN_CELLS: a conditional format in \"A2:D3\"",
        ),
        (
            edited(|it| it.write(1, 702, "paid")),
            "a=1 b=2 UNREAD_COLUMN: column AAA",
        ),
        (
            xlsx(&text("1"), &no_results),
            "error: row 5, column A (id): the cell has a formula",
        ),
    ] {
        assert!(
            told(&file).starts_with(expected),
            "{expected}: {}",
            told(&file)
        );
    }
    assert_eq!(
        told(xlsx(
            &text("1"),
            r#"<row><c t="str"><f>A1</f><v/></c></row>"#
        )),
        "a=1"
    );
}

#[test]
fn another_worksheet_is_named_and_can_be_chosen() {
    let file = include_bytes!("files/pay-two-sheets.xlsx");
    assert!(told(file).starts_with("s-1=1 UNREAD_PAYMENT: the worksheet \"April\""));
    let mut options = Options {
        worksheet: Some("May".into()),
        ..Options::default()
    };
    assert!(told_with(file, &options).contains("\"March\", \"April\""));
    options.worksheet = Some("april".into());
    assert!(told_with(file, &options).contains("Invoice, Vendor, Amount, Currency"));
    options.headings = vec![("payee", "Vendor".into()), ("asset", "Currency".into())];
    assert!(told_with(file, &options).starts_with("globex::s-2=2 UNREAD_TEXT"));
}

#[test]
fn a_built_in_currency_format_is_not_paid_as_ether() {
    for id in (1..=8).chain(37..=44) {
        let own = xlsx(&format!(r#"<c s="{id}"><v>40</v></c>"#), "");
        for said in [own, styled("<c><v>40</v></c>", "", id)].map(told) {
            let is_doubt = said
                .starts_with("a=40 FILE_DISAGREES: the number format in column D names a currency");
            assert_eq!(is_doubt, matches!(id, 5..=8 | 42 | 44), "{id}: {said}");
        }
    }
}
