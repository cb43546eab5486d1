//! Tests the choice of columns, the name of a run, and what an unknown heading means.

use quorate_protocol::wire::{Asset, GetAddressBookResponse, Payee};
use quorate_sheet::{Options, preview};

use crate::told_with;

const ADDRESS: &str = "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC";

fn named(name: &str) -> Options {
    Options {
        name: Some(name.into()),
        ..Options::default()
    }
}

fn book() -> GetAddressBookResponse {
    GetAddressBookResponse {
        payees: vec![Payee {
            name: "Acme".into(),
            ..Payee::default()
        }],
        assets: vec![Asset {
            symbol: "USDC".into(),
            ..Asset::default()
        }],
        ..GetAddressBookResponse::default()
    }
}

#[test]
fn the_likely_columns_follow_from_the_cells_and_read_the_file() {
    for (file, likely, read) in [
        (
            "Name,Wallet,Amount,Token\nAnn,@,10,USDC",
            "payee_name payee amount asset",
            "may-3c44cdddb6a9-usdc=10",
        ),
        (
            "Payroll\nNo.;Wer;Netto;Einheit\n1;acme;10,5;USDC\n2;acme;7;USDC\n3;acme;7;USDC",
            "- payee amount asset",
            "may-acme-usdc=10.5",
        ),
        (
            "Invoice No,Vendor,Invoice Amount,Currency\n17,acme,10,USDC",
            "invoice payee amount asset",
            "acme::17=10",
        ),
        (
            "Invoice Date,Invoice No,payee,amount,asset\n2027-01-31,17,acme,10,USDC",
            "- invoice payee amount asset",
            "acme::17=10",
        ),
    ] {
        let file = file.replace('@', ADDRESS);
        let shown = preview(file.as_bytes(), &named("may")).unwrap();
        assert!(!shown.is_certain, "{file}");
        let choice = shown.likely(&named("may"), &book());
        let names = Vec::from_iter(choice.iter().map(|name| name.unwrap_or("-")));
        assert_eq!(names.join(" "), likely);
        let told = told_with(&file, &shown.options(&choice, &named("may")).unwrap());
        assert!(
            told.starts_with(read) && !told.contains("DISAGREES"),
            "{told}"
        );
    }
}

/// The likely choice, and then the heading and the sum of each column that could be the amount.
fn offered(file: &str) -> String {
    let shown = preview(file.replace('@', ADDRESS).as_bytes(), &named("may")).unwrap();
    let choice = shown.likely(&named("may"), &book());
    let names = choice.iter().map(|name| name.unwrap_or("-").to_owned());
    let sums = shown.amount_candidates(&choice).into_iter().map(|figures| {
        let sum = figures.written(str::to_owned).unwrap_or("?".into());
        format!("{}={sum}", shown.headings[figures.column])
    });
    Vec::from_iter(names.chain(sums)).join(" ")
}

#[test]
fn no_amount_is_selected_while_several_columns_could_be_it() {
    let late = "Ann,@,1,\n".repeat(30);
    for (file, expected) in [
        (
            "Employee,Wallet,Gross,Tax,Net,YTD,Currency\nAnn,@,50,10,40,80,USDC\n\
             Ben,@,50.5,10,40.5,81,USDC\nTotal,,100.5,20,80.5,161,",
            "payee_name payee - - - - asset Gross=100.50 Tax=20 Net=80.50 YTD=161",
        ),
        (
            "ContactName,Wallet,InvoiceNumber,Quantity,UnitAmount,TaxAmount\nAnn,@,17,2,100,20",
            "payee_name payee invoice - - - Quantity=2 UnitAmount=100 TaxAmount=20",
        ),
        (
            "Wallet,Amount,Amount Due\n@,USD 100,$40",
            "payee - - Amount=100 Amount Due=40",
        ),
        (
            "Wallet,Invoice sum,VAT\n@,100,20",
            "payee - - Invoice sum=100 VAT=20",
        ),
        (
            "Wallet;Lohn;Bonus\n@;1.250,50;-\n@;3.000;-\n@;1;2.000",
            "payee - - Lohn=4251.50 Bonus=?",
        ),
        (
            &format!("Name,Wallet,Jan,Feb\n{late}Ben,@,1,9"),
            "memo payee - - Jan=31 Feb=9",
        ),
        (
            "First name,Last name,Wallet,Net\nHana,Sato,@,7",
            "memo - payee amount Net=7",
        ),
        (
            "Wallet,Net,Tax,Token\n@,100,20,USDC\n@,2,1,eth\n@,50,10,USDC",
            "payee - - asset Net=2 ETH and 150 USDC Tax=1 ETH and 30 USDC",
        ),
        // Dates, codes and zeros cannot be paid.
        (
            "Wallet,Date,Code,Tax,Net\n@,31.01.2027,E101,0.00,7",
            "payee - memo - amount Net=7",
        ),
        (
            "payee,amount,Tax\nacme,7,2",
            "payee amount - amount=7 Tax=2",
        ),
    ] {
        assert_eq!(offered(file), expected);
    }
}

#[test]
fn a_person_without_a_wallet_is_no_total_and_a_dash_is_zero() {
    let options = Options {
        headings: vec![("payee_name", "Name".into())],
        ..named("may")
    };
    let told = |row: &str| {
        told_with(
            format!("Name,payee,amount,asset\nAnn,acme,15,USDC\n{row}"),
            &options,
        )
    };
    assert!(told("Bob,,15,USDC").contains("the payee is missing"));
    assert!(told("Total,,15,USDC").starts_with("may-acme-usdc=15"));
    assert!(told("Bob,globex,$ -,USDC").starts_with("may-acme-usdc=15 ZERO_AMOUNT"));
}

#[test]
fn an_email_address_is_never_offered_as_the_note() {
    let file = "recipientEmail,Wallet,Net\nann#example.org,@,7".replace('@', ADDRESS);
    let shown = preview(file.replace('#', "@").as_bytes(), &named("may")).unwrap();
    let choice = shown.likely(&named("may"), &book());
    assert_eq!(choice, [None, Some("payee"), Some("amount")]);
}

#[test]
fn a_name_is_read_only_on_request_and_changes_no_id() {
    let file = format!("payee_name,payee,amount,asset,memo\nHana\u{a0}Sato,{ADDRESS},7,USDC,May");
    let row = |options: &Options| {
        let mut rows = quorate_sheet::read(file.as_bytes(), options).unwrap().rows;
        rows.remove(0).item
    };
    let with_names = Options {
        headings: vec![("payee_name", "payee_name".into())],
        ..named("may")
    };
    assert_eq!(row(&named("may")).memo, "May");
    assert_eq!(row(&with_names).memo, "[Payee] Hana Sato | May");
    assert_eq!(row(&with_names).tx_id, row(&named("may")).tx_id);
}

#[test]
fn an_unread_column_without_invoice_numbers_raises_no_question() {
    let file = "Invoice Date,Invoice Status,payee,amount,asset\n2027-01-31,due,acme,10,USDC";
    assert!(preview(file.as_bytes(), &named("may")).unwrap().is_certain);
}

#[test]
fn a_payment_is_never_offered_as_the_header() {
    for file in [
        "Ann,@,10\nBen,@,11",
        "@,10\n@,11",
        "acme,10,USDC\nacme,11,USDC",
    ] {
        let file = file.replace('@', ADDRESS);
        assert!(preview(file.as_bytes(), &named("may")).is_none(), "{file}");
    }
}

#[test]
fn a_name_changes_no_id_and_a_column_of_employees_can_be_left_out() {
    let file = "ID,invoice,payee,amount,asset\nE101,7,acme,10,USDC";
    assert!(told_with(file, &named("May 2027")).starts_with("E101=10"));
    let shown = preview(file.as_bytes(), &named("May 2027")).unwrap();
    assert!(shown.is_certain);
    let choose = |first, second| {
        let choice = vec![first, second, Some("payee"), Some("amount"), Some("asset")];
        shown.options(&choice, &named("May 2027"))
    };
    let unread = choose(None, None).unwrap();
    assert!(told_with(file, &unread).starts_with("may-2027-acme-usdc=10"));
    let rows = quorate_sheet::read(file.as_bytes(), &unread).unwrap().rows;
    assert_eq!(rows[0].stored_id, None, "last month's id is not adopted");
    assert!(told_with(file, &choose(None, Some("invoice")).unwrap()).starts_with("acme::7=10"));
    assert!(choose(Some("id"), Some("invoice")).is_err());

    let misspelt = Options {
        ignored: vec!["IDs".into()],
        ..named("May")
    };
    assert!(told_with(file, &misspelt).contains("cannot be left out"));
}

#[test]
fn an_unknown_word_is_a_unit_only_where_a_unit_would_be() {
    let options = |heading: Option<&str>| Options {
        asset: Some("USDC".into()),
        headings: Vec::from_iter(heading.map(|heading| ("amount", heading.into()))),
        ..named("may")
    };
    for (header, is_doubt) in [
        ("payee,Net Salary", false),
        ("payee,Invoice Amount", false),
        ("payee,Balance Due", false),
        ("PAYEE,NET SALARY", false),
        ("payee,Salary (Cedi)", true),
        ("payee,Salary in cedis", true),
        ("payee,Salary TEC", true),
        ("payee,Salary EUR", true),
    ] {
        let heading = header.split(',').nth(1);
        let told = told_with(format!("{header}\nacme,7"), &options(heading));
        assert!(told.starts_with("may-acme-usdc=7"), "{told}");
        assert_eq!(told.contains("FILE_DISAGREES"), is_doubt, "{told}");
    }
    for (label, doubts) in [("TEC", 1), ("EUR", 1), ("USDC", 0), ("Rent", 0)] {
        let told = told_with(format!("{ADDRESS},7,{label}"), &options(None));
        assert_eq!(told.matches("FILE_DISAGREES").count(), doubts, "{told}");
    }
}

#[test]
fn a_column_of_bookkeeping_accounts_is_not_read_once_the_account_is_named() {
    let file = "id,payee,amount,asset,Account\na,acme,1,ETH,6100\nb,acme,2,ETH,#";
    let told = |second: &str, is_account_chosen| {
        let options = Options {
            accounts: vec!["ops".into(), "cold-reserve".into()],
            is_account_chosen,
            ..Options::default()
        };
        told_with(file.replace('#', second), &options)
    };
    assert!(told("6200", true).starts_with("a=1 b=2 UNREAD_COLUMN"));
    assert!(told("6200", false).contains("is not one of your accounts"));
    assert!(told("ops", true).contains("is not one of your accounts"));
}
