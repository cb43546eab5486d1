use quorate_protocol::evm::{Amount, Call, abi};

use super::*;

const ACME: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[test]
fn amounts_are_read_as_people_write_them() {
    for text in [
        "1250.50",
        "1250,5",
        "1,250.50",
        "1.250,50",
        "1 250,50",
        "1'250.500",
        " 1250.5000000 ",
    ] {
        assert_eq!(amount::read(text, 6), Ok(1_250_500_000), "{text}");
    }
    for (text, units) in [
        ("1,250,000", 1_250_000_000),
        ("0,125", 125),
        ("1.250", 1_250),
        ("7", 7_000),
    ] {
        assert_eq!(amount::read(text, 3), Ok(units), "{text}");
    }
    let large = "9".repeat(40);
    for (text, words) in [
        ("1,250", "ambiguous"),
        ("0.1234567", "7 decimals"),
        (&*large, "too large"),
    ] {
        assert!(amount::read(text, 6).unwrap_err().contains(words), "{text}");
    }
    for text in [
        "",
        "-1",
        "+1",
        "1e6",
        "$5",
        "1,25.0",
        "1.2.3",
        ".5",
        "5.",
        "1 2",
        "١",
        "1,250 000.5",
    ] {
        assert!(amount::read(text, 6).is_err(), "{text}");
    }
}

#[test]
fn every_written_amount_is_read_back() {
    for decimals in [0, 1, 3, 6, 18, MOST_DECIMALS] {
        for units in (0..128)
            .flat_map(|shift| [1 << shift, u128::MAX >> shift])
            .chain([0, 1_250])
        {
            assert_eq!(
                amount::read(&amount::write(units, decimals), decimals),
                Ok(units)
            );
        }
    }
    assert_eq!(amount::write(1_250_500_000, 6), "1250.50");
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
    let book = AddressBook::new(dir.path().join("book.toml"));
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
