use quorate_protocol::evm::{Amount, Call, abi};

use super::*;

const ACME: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[test]
fn only_this_chains_prefix_is_accepted() {
    let read = |chain_id| {
        Book::read(
            &format!("payees.acme = 'base:{ACME}'"),
            Some(chain_id),
            &mut Seen::new(),
        )
    };
    assert!(read(1).unwrap_err().contains("pays on Ethereum mainnet"));
    let book = read(8453).unwrap();
    assert_eq!(
        book.payee(&format!("base:{ACME}")),
        Ok(ACME.parse().unwrap())
    );
    assert_eq!(
        book.payee(&format!("eth:{ACME}")).unwrap_err().reason,
        "BAD_ADDRESS"
    );
}

#[test]
fn only_an_exact_transfer_is_shown_as_a_payment() {
    let payee = ACME.parse().unwrap();
    let args = [abi::address(&payee), abi::number(5_u64)].map(abi::Arg::Word);
    let good = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(0),
        data: abi::call("transfer(address,uint256)", &args),
        again: None,
    };
    assert_eq!(
        Transfer::of(&good).map(|it| (it.payee, it.units)),
        Some((payee, 5))
    );
    let changes: [fn(&mut Call); 5] = [
        |call| call.amount = Amount(1),
        |call| call.data[0] ^= 1,
        |call| call.data[4] = 1,
        |call| call.data[36] = 1,
        |call| call.data.push(0),
    ];
    for change in changes {
        let mut call = good.clone();
        change(&mut call);
        assert_eq!(Transfer::of(&call), None, "{call}");
    }
}

#[test]
fn the_file_is_read_again_and_its_mistakes_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let book = AddressBook::new(dir.path().join("book.toml"), None, Seen::new());
    assert!(book.current().unwrap().payees().is_empty());
    let with = |text: String| {
        std::fs::write(book.path(), text).unwrap();
        book.current()
    };
    let saved = with(format!("\u{feff}[payees]\r\n\"Acme Ltd\" = \"{ACME}\"\r\n"));
    assert_eq!(
        saved.unwrap().payees(),
        [("Acme Ltd", ACME.parse().unwrap())]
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
