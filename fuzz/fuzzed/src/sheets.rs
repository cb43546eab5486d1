//! Fuzzes the reader of spreadsheets.

use std::collections::BTreeSet;
use std::io::{Cursor, Write as _};

use quorate_protocol::wire::ItemReview;
use quorate_sheet::{Options, Payer};
use zip::write::SimpleFileOptions;

const FRAME: [(&str, &[u8]); 3] = [
    ("_rels/.rels", b"<Relationships/>"),
    (
        "xl/workbook.xml",
        br#"<sheets><sheet name="a" id="1"/></sheets>"#,
    ),
    (
        "xl/_rels/workbook.xml.rels",
        br#"<Relationship Id="1" Type="worksheet" Target="a.xml"/>"#,
    ),
];

/// Reads the bytes as a file. A fuzzer cannot get past the checksums of an archive, so bytes that
/// begin with `<` are packed first. Their three lines are a worksheet, its styles and its texts.
pub fn sheets(bytes: &[u8]) {
    let packed = bytes
        .starts_with(b"<")
        .then(|| pack(bytes).expect("an archive in memory"));
    let file = packed.as_deref().unwrap_or(bytes);
    let _ = quorate_sheet::read_contacts(file);
    for id_prefix in [None, Some("batch".to_owned())] {
        match quorate_sheet::read(
            file,
            &Options {
                id_prefix,
                ..Options::default()
            },
        ) {
            Err(errors) => assert!(!errors.is_empty()),
            Ok(mut sheet) => {
                let mut reviews = vec![ItemReview::default(); sheet.rows.len()];
                sheet.compare(&Payer::default(), &mut reviews);
                let ids: BTreeSet<_> = sheet.rows.iter().map(|it| &it.item.tx_id).collect();
                assert!(!ids.is_empty() && ids.len() == sheet.rows.len());
                assert!(sheet.rows.is_sorted_by(|one, next| one.line < next.line));
            }
        }
    }
}

fn pack(bytes: &[u8]) -> zip::result::ZipResult<Vec<u8>> {
    let names = ["xl/a.xml", "xl/styles.xml", "xl/sharedStrings.xml"];
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, part) in names
        .into_iter()
        .zip(bytes.split(|it| *it == b'\n'))
        .chain(FRAME)
    {
        archive.start_file(
            name,
            SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored),
        )?;
        archive.write_all(part)?;
    }
    Ok(archive.finish()?.into_inner())
}
