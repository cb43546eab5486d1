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
