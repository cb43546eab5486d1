use quorate_ethereum_rules::EvmPayments;

use super::*;

const ACME: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[test]
fn only_this_chains_prefix_is_accepted() {
    let read = |chain_id| {
        Book::read(
            &format!("payees.acme = 'base:{ACME}'"),
            Arc::new(EvmPayments {
                chain_id: Some(chain_id),
            }),
            &mut Seen::new(),
        )
    };
    assert!(read(1).unwrap_err().contains("pays on Ethereum mainnet"));
    let book = read(8453).unwrap();
    assert_eq!(
        book.payee(&format!("base:{ACME}")),
        Ok(Address::canonical(ACME))
    );
    assert_eq!(
        book.payee(&format!("eth:{ACME}")).unwrap_err().reason,
        "BAD_ADDRESS"
    );
}

#[test]
fn the_file_is_read_again_and_its_mistakes_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let book = AddressBook::new(
        dir.path().join("book.toml"),
        quorate_chains::payment_format(None),
        Seen::new(),
    );
    assert!(book.current().unwrap().payees().is_empty());
    let with = |text: String| {
        std::fs::write(book.path(), text).unwrap();
        book.current()
    };
    let saved = with(format!("\u{feff}[payees]\r\n\"Acme Ltd\" = \"{ACME}\"\r\n"));
    assert_eq!(
        saved.unwrap().payees(),
        [("Acme Ltd", Address::canonical(ACME))]
    );
    for (text, words) in [
        (
            format!("[payees]\na = \"{}\"", ACME.replace("5aA", "5AA")),
            "payees.a: the address has a typing error",
        ),
        (
            format!("[payees]\na = \"{ACME}\"\nA = \"{ACME}\""),
            "letter case",
        ),
        (
            format!("[tokens.eth]\naddress = \"{ACME}\"\ndecimals = 6"),
            "already taken",
        ),
        (
            format!("\n[tokens.X]\naddress = \"{ACME}\"\ndecimal = 6"),
            "line 4",
        ),
    ] {
        let why = with(text).unwrap_err();
        assert!(why.contains(words), "{why}");
    }
}

#[test]
fn the_spaces_in_a_payees_name_do_not_matter_unless_two_payees_differ_in_them() {
    let seen = &mut Seen::new();
    let mut read =
        |text: &str| Book::read(text, quorate_chains::payment_format(None), seen).unwrap();
    let (acme, other) = (Address::canonical(ACME), format!("0x{}", "1".repeat(40)));
    let spaces = [
        " ", "  ", "\u{a0}", " \u{a0}", "\u{1680}", "\u{2003}", "\u{202f}", "\u{3000}",
    ];
    for written in spaces {
        let book = read(&format!("payees.'Harbour{written}Légal' = '{ACME}'"));
        for typed in spaces {
            let name = format!("harbour{typed}Le\u{301}gal");
            assert_eq!(book.payee(&name).as_ref(), Ok(&acme));
            assert!(book.former(&format!("Harbour{typed}Légal")).is_empty());
        }
        for typed in [
            "",
            "\n",
            "\u{200b}",
            " \u{200b}",
            " \u{202e}",
            "\u{2028}",
            "\u{feff}",
        ] {
            book.payee(&format!("Harbour{typed}Légal")).unwrap_err();
        }
    }
    let moved = read(&format!("payees.'Harbour\u{2009}Légal' = '{other}'"));
    assert_eq!(moved.former("Harbour\u{2009}Légal"), [acme.clone()].into());

    let both = read(&format!(
        "payees = {{ 'A B' = '{ACME}', 'A  B' = '{other}' }}"
    ));
    assert_eq!(both.payee("A B"), Ok(acme));
    assert_eq!(both.payee("A  B").unwrap().as_str(), other);
    both.payee("A\u{a0}B").unwrap_err();
}
