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
            "memo payee amount asset",
            "may-3c44cdddb6a9-usdc=10",
        ),
        (
            "Payroll\nNo.;Wer;Netto;Einheit\n1;acme;10,5;USDC",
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
