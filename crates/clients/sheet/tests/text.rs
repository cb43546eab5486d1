//! Tests CSV files, and what all files have in common.

use quorate_invoice::amount::Mark;
use quorate_protocol::wire::ItemError;
use quorate_sheet::{Options, read_contacts};

use crate::{amount, error, read, told, told_with};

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
    let located = read(file.as_bytes()).unwrap().locate(6, &refused);
    assert_eq!(located.to_string(), "row 6, column C (amount): wrong");
    for (file, expected) in [
        ("", "no header"),
        ("Who;What;Sum\nacme;rent;1,50", "Row 1 is"),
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
    assert_eq!(amount("id;payee;amount;asset\na;b;0.250;ETH"), "0.25");
    assert_eq!(amount("id,payee,amount,asset\na,b,1.250,ETH"), "1.25");
}

#[test]
fn an_amount_in_sat_is_not_misread() {
    assert_eq!(amount("id,payee,amount,asset\na,b,5000 sats,sat"), "5000");
    assert_eq!(amount("id,payee,amount,asset\na,b,600.000,sat"), "600.000");
    let options = Options {
        headings: vec![("amount", "amount (sat)".into())],
        ..Options::default()
    };
    for (asset, warns) in [("BTC", true), ("sats", false)] {
        let said = told_with(
            format!("id,payee,amount (sat),asset\na,b,30,{asset}"),
            &options,
        );
        assert_eq!(said.contains("FILE_DISAGREES"), warns, "{said}");
    }
}

#[track_caller]
fn check(header: &str, cases: &[(&str, &str)]) {
    for (rows, expected) in cases {
        let told = told(format!("{header}\n{rows}"));
        // A case without a warning must have none.
        let is_right = if expected.contains(':') {
            told.contains(expected)
        } else {
            told == *expected
        };
        assert!(is_right, "{rows:?} gave {told}");
    }
}

#[test]
fn a_file_has_one_number_format() {
    let german = "a,b,\"1.111,11\",USDC\nc,d,3.000,USDC";
    check(
        "id,payee,amount,asset",
        &[
            (german, "a=1111.11 c=3000 NUMBER_FORMAT: row 3"),
            ("a,b,12.50,ETH\nc,d,1.125,ETH", "a=12.5 c=1.125"),
            ("a,b,3.000,USDC", "a=3 AMBIGUOUS_AMOUNT: row 2"),
            ("a,b,\"3,000\",USDC", "error: row 2"),
            ("a,b,1.5,ETH\nc,d,\"2,5\",ETH", "error: row 3"),
            (
                "a,b,\"1,00,000.00\",USDC\nb,b,1E-05,ETH\nc,b,\"$1,250.50\",USDC",
                "a=100000 b=0.00001 c=1250.5",
            ),
            ("a,b,$100,ETH", "error: row 2"),
            ("a,b,100 USDT,USDC", "error: row 2"),
        ],
    );
    let options = Options {
        decimal_mark: Some(Mark::Comma),
        ..Options::default()
    };
    assert_eq!(
        told_with(format!("id,payee,amount,asset\n{german}"), &options),
        "a=1111.11 c=3000"
    );
}

#[test]
fn a_comma_without_quotes_never_changes_an_amount_silently() {
    check(
        "id,payee,asset,amount,memo",
        &[
            ("a,b,ETH,1,2345", "NUMBER_FORMAT: row 2"),
            ("a,b,ETH,1,2345,", "error: row 2"),
            ("a,b,USDC,1.250,50", "NUMBER_FORMAT: row 2"),
            ("a,b,USDC,1 250,50", "error: row 2"),
            ("a,b,USDC,$1,250.50", "error: row 2"),
            ("a,b,USDC,1,250.50 USDC", "error: row 2"),
            ("a,b,USDC,100.00,250\nc,b,USDC,7,12 chairs", "a=100 c=7"),
        ],
    );
    check(
        "payee,asset,amount,id,memo",
        &[
            ("b,ETH,1,250,a", "NUMBER_FORMAT: row 2"),
            ("b,ETH,1,250", "250=1"),
        ],
    );
    check("id,payee,amount,memo,asset", &[("a,b,1,250,ETH", "a=1")]);
}

#[test]
fn no_payment_is_left_out_silently() {
    let header = "id,payee,amount,asset,memo";
    check(
        header,
        &[
            (
                "a,b,1,ETH,\"x\nc,d,2,ETH,y\ne,f,3,ETH,z\"",
                "a=1 UNREAD_PAYMENT: row 2, column E",
            ),
            (
                "a,b,1,ETH,x c;d;2;ETH;y",
                "a=1 UNREAD_PAYMENT: row 2, column E",
            ),
            ("a,b,1,ETH,xc,d,2,ETH,y", "error: row 2"),
            ("a,b,1,ETH\nc;d;2;ETH;for March", "error: row 3"),
            ("a,b,1,ETH\nc d 2 ETH", "error: row 3"),
            ("a,b,1,ETH\nPrepared by Ann", "a=1 UNREAD_TEXT: row 3"),
            (
                "a,b,1,ETH\n\u{feff}id,payee,amount,asset,memo\nc,d,2,ETH",
                "a=1 c=2",
            ),
            ("a,b,1,ETH,\"Hosting, March, 2026\"", "a=1"),
        ],
    );
    check(
        &format!("c,d,2,XYZ\n{header}"),
        &[("a,b,1,ETH", "UNREAD_PAYMENT: row 1")],
    );
    check(
        &format!("{header}c,d,2,ETH,y"),
        &[("a,b,1,ETH", "UNREAD_PAYMENT: row 1")],
    );
    check(
        &format!("{header},status"),
        &[("a,b,1,ETH,,paid", "UNREAD_COLUMN: column F (\"status\")")],
    );
    check("c,2\nid,value", &[("a,1", "UNREAD_TEXT: row 1")]);
}

#[test]
fn a_total_is_checked_and_not_paid() {
    check(
        "id,payee,amount,asset\na,b,0.1,ETH\nb,b,0.2,ETH",
        &[
            ("Total,,0.3,", "a=0.1 b=0.2"),
            (
                "Total,,0.31,",
                "(amount): the total is 0.31, but the payments add up to 0.3.",
            ),
            (
                "c,b,5,USDC\n,Total ETH:,0.3,\nTotal,,5,USDC",
                "a=0.1 b=0.2 c=5",
            ),
            ("c,b,5,USDC\nTotal,,5.3,USDC", "error: row 5"),
            (
                "Subtotal,,0.3\nc,b,1,ETH\nSubtotal,,1\nGrand total,,1.3",
                "a=0.1 b=0.2 c=1",
            ),
            ("Total,b,0.3,ETH", "DOUBTFUL_ID: row 4"),
            (",,0.3,", "UNREAD_TEXT: row 4"),
            ("c,Total,0.3,ETH", "a=0.1 b=0.2 c=0.3"),
            ("c,,0.3,ETH", "error: row 4, column B"),
        ],
    );
}

#[test]
fn ids_come_from_invoice_numbers_and_own_headings() {
    let rows = "1001,Acme,1,ETH\n1001,globex,2,ETH";
    assert_eq!(
        told(format!("Invoice,payee,amount,asset\n{rows}")),
        "acme::1001=1 globex::1001=2"
    );
    assert!(
        error(format!("id,payee,amount,asset\n{rows}")).contains("rename the column to invoice")
    );
    assert!(
        told("invoice,id,payee,amount,asset\n7,INV/2026/01,b,1,ETH").starts_with("INV-2026-01=1")
    );
    assert!(error("invoice,payee,amount,asset\n2.02603E+11,b,1,ETH").contains("shortened"));
    assert!(
        told("id,payee,amount,currency,asset\na,b,100,USD,ETH")
            .contains("FILE_DISAGREES: column D")
    );
    let headings = [("id", "no."), ("payee", "Vendor"), ("amount", "Value")];
    let options = Options {
        headings: headings.map(|(name, it)| (name, it.into())).into(),
        ..Options::default()
    };
    let file = "No.,Vendor,Amount,Value,Asset\na,b,1,2,ETH";
    assert!(told_with(file, &options).starts_with("a=2 UNREAD_COLUMN: column C"));
    assert!(
        told_with(file.replace("Vendor", "Payee"), &options).contains("from a column \"Vendor\"")
    );
}

#[test]
fn the_files_of_safe_are_read() {
    let file = "token_type,token_address,receiver,amount,id\nnative,,eth:0xAB,1,\nerc20,0xcd,0xab,2,\nnative,,0xab,3,\n";
    let options = &Options {
        id_prefix: Some("m".into()),
        ..Options::default()
    };
    assert!(error(file).contains("--id-prefix"));
    assert_eq!(
        told_with(file, options),
        "m-ab-eth=1 m-ab-cd=2 m-ab-eth.2=3"
    );
    assert_eq!(
        told_with("token_address,receiver,value\n,0xab,1", options),
        "m-ab-eth=1"
    );
    let numbered =
        "token_type,token_address,receiver,amount,id\nerc20,0xcd,0xab,2,0\nnative,,0xab,3,1";
    assert!(told_with(numbered, options).starts_with("m-ab-cd=2 m-ab-eth=3 UNREAD_COLUMN"));
    let rows = quorate_sheet::read(numbered.as_bytes(), options)
        .unwrap()
        .rows;
    assert!(rows.iter().all(|it| it.stored_id.is_none()));
    assert!(told_with(numbered.replace("2,0", "2,000"), options).contains("split"));
    let own = Options {
        headings: vec![("id", "id".into())],
        ..Options::default()
    };
    assert_eq!(told_with(numbered, &own), "0=2 1=3");
    for row in [
        "nft,0xcd,0xab,1,7",
        "erc20,0xcd,0xab,1,7",
        ",0xcd,0xab,1.5,7",
        "erc20,0xcd,0xab,1,INV-7",
        "erc20,,0xab,1,",
        "native,0xcd,0xab,1,",
    ] {
        assert!(
            told_with(format!("{file}{row}"), options).starts_with("error: row 5"),
            "{row}"
        );
    }
    assert!(told_with("id,payee,amount,asset\na,b,1,ETH", options).contains("its own ids"));

    let told = told_with(
        "payee,amount,asset\na,2,ETH\nTotal Energies,2,ETH\nTotal,4,ETH",
        options,
    );
    assert!(
        told.starts_with("m-a-eth=2 m-total-energies-eth=2 UNREAD_TEXT: row 4"),
        "{told}"
    );

    let contacts =
        read_contacts(b"address,name,Chain Id\n0xab,\"Acme, Inc.\",10\n0xcd,Acme,1,1").unwrap();
    let first = contacts[0].as_ref().unwrap();
    assert_eq!(
        (&*first.name, &*first.address, first.chain_id),
        ("Acme, Inc.", "0xab", Some(10))
    );
    assert_eq!(contacts[1].as_ref().unwrap_err().line, Some(3));
}

#[test]
fn a_wallets_list_is_read_as_if_it_had_the_asset_column() {
    let payee = "bcrt1qpdrx3fmnl7uxw8azwqecgu5ngtz7p59w8f2hn5";
    let list = |file: &str, asset: Option<&str>, heading: Option<&str>| {
        let options = Options {
            id_prefix: Some("may".into()),
            asset: asset.map(Into::into),
            headings: Vec::from_iter(heading.map(|it| ("amount", it.into()))),
            ..Options::default()
        };
        told_with(file.replace('@', payee), &options)
    };
    let expected = list("payee,amount,asset\n@,0.02,BTC\n@,3,BTC", None, None);
    assert_eq!(
        expected,
        format!("may-{payee}-btc=0.02 may-{payee}-btc.2=3")
    );
    for file in [
        "@, 0.02\n@, 3",
        "@ 0.02\n@=3",
        "@,0.02\n@ 3",
        "@ 0,02\n@ 3,0",
        "@,0.02,Rent\n@,3",
        "@,0.02\n@,3,12 chairs",
        "payee,amount,unit\n@,0.02\n@,3",
        "@;0,02\n@;3",
        "amount,payee\n0.02,@\n3,@",
    ] {
        assert_eq!(list(file, Some("BTC"), None), expected, "{file}");
    }
    assert!(list("@,1,Rent", None, None).ends_with("Name the unit of its amounts with --asset"));
    assert!(
        list("payee,Amount (XYZ)\n@,1", Some("BTC"), Some("Amount (XYZ)"))
            .contains("FILE_DISAGREES")
    );
    for heading in ["Amount (sats)", "Satoshis", "amountSat", "value_in_sats"] {
        let said = |asset| list(&format!("payee,{heading}\n@,7"), Some(asset), Some(heading));
        assert!(
            said("BTC").contains("FILE_DISAGREES: the heading of column B"),
            "{heading}"
        );
        assert_eq!(said("sat"), format!("may-{payee}-sat=7"));
    }
    for (file, expected) in [
        ("Address,Amount (sats)\n@,7", "has no header"),
        ("In sats\npayee,amount\n@,7", "converts no amounts"),
        ("payee,amount\n@,7 sats", "converts no currencies"),
        ("payee,amount,unit\n@,7,sat", "FILE_DISAGREES"),
        ("payee,amount,token\n@,7,XYZ", "FILE_DISAGREES"),
        ("@,7,sats", "FILE_DISAGREES"),
        ("@,1,2345\n@,2,3456", "column without a name"),
        ("payee,amount,asset\n@,7,sat", "Leave out --asset"),
        ("@,1\n@,1,5", "column without a name"),
        ("@,1\n@ 2 3 x", "error: row 2"),
        ("@,1\npayee,amount\n@,2", "UNREAD_PAYMENT"),
    ] {
        let said = list(file, Some("BTC"), None);
        assert!(said.contains(expected), "{file}: {said}");
    }
}
