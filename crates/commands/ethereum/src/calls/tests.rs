//! Tests the parsing of payments and calls, and the warnings that are given before a vote.

use quorate_ethereum_rules::{Amount, Call, ChainAddress};

use super::*;

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

/// The SDKs are tested against the same vectors. `tools/sdk` adds random ones in `QUORATE_VECTORS`.
#[test]
fn calls_have_the_bytes_of_the_conformance_vectors() {
    let fixed = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../proto/vectors").to_owned();
    for dir in std::env::var("QUORATE_VECTORS").into_iter().chain([fixed]) {
        let json = std::fs::read(format!("{dir}/calls.json")).unwrap();
        let mut all: Vec<serde_json::Value> = serde_json::from_slice(&json).unwrap();
        all.retain(|case| case["expected"] != "REFUSED");
        assert!(!all.is_empty());
        for case in all {
            let text = |name: &str| {
                case[name]
                    .as_str()
                    .filter(|it| !it.is_empty())
                    .map(String::from)
            };
            let args = CallArgs {
                call: text("to"),
                amount: text("amount"),
                function: text("function"),
                args: text("command_line_args"),
                ..CallArgs::default()
            };
            let typed = args.read().unwrap();
            let call = Call {
                to: typed.to.unwrap(),
                amount: typed.amount.unwrap(),
                data: typed.data.unwrap_or_default(),
                again: text("again").map(|it| it.parse().unwrap()),
            };
            assert_eq!(case["expected"], hex::encode(call.to_value()), "{case}");
        }
    }
}

/// Function, arguments as typed here, and the call as ethers 5.4 makes it.
#[test]
fn arguments_are_laid_out_as_ethers_does() {
    let all: Vec<[String; 3]> = serde_json::from_str(include_str!("vectors.json")).unwrap();
    for [function, args, expected] in all {
        let call = typed::call(&function, &args).unwrap();
        assert_eq!(
            format!("0x{}", hex::encode(call)),
            expected,
            "{function} {args}"
        );
    }
}

#[test]
fn calls_can_be_typed_as_in_solidity_and_cast() {
    let transfer = typed::call("transfer(address,uint256)", &format!("{PAYEE},25000000")).unwrap();
    for function in [
        "transfer(address, uint256)",
        "transfer(address to, uint amount)",
        "function transfer(address to, uint256 amount) external returns (bool)",
    ] {
        assert_eq!(
            typed::call(function, &format!("{PAYEE}, 25e6")).unwrap(),
            transfer,
            "{function}"
        );
    }
    for (function, typed, plain) in [
        ("f(uint256)", "1.5 ETH", "1500000000000000000"),
        ("f(uint256)", "1.5ether", "1500000000000000000"),
        ("f(uint256)", "010", "10"),
        ("f(int256)", "-2.5e3", "-2500"),
        ("f(string[])", "['a,b','c']", r#"["a,b",c]"#),
        (
            "f(string[])",
            r#"["5\" disk","3\" disk"]"#,
            r#"['5" disk', '3" disk']"#,
        ),
        (
            "f(string,string)",
            "it's (so, 'tis [a,b]",
            r#""it's (so","'tis [a,b]""#,
        ),
    ] {
        assert_eq!(
            typed::call(function, typed).unwrap(),
            typed::call(function, plain).unwrap(),
            "{typed}"
        );
    }
    let disks = typed::call("f(string[2])", r#"["5\" disk","3\" disk"]"#).unwrap();
    assert!(disks.windows(7).any(|text| text == b"3\" disk"));
    // A tuple of static types is laid out like its parts, and one part has no comma after it.
    let flat = typed::call("f(uint8,bool,uint8)", "7,true,9").unwrap();
    let nested = typed::call("f((uint8 a, bool b), (uint8))", "(7, true), (9)").unwrap();
    let selector = quorate_ethereum_rules::abi::selector("f((uint8,bool),(uint8))");
    assert_eq!(nested, [&selector, &flat[4..]].concat());
    let amount = typed(|args| args.amount = Some("1.5 ETH".into()))
        .unwrap()
        .amount;
    assert_eq!(amount, Some(Amount(1_500_000_000_000_000_000)));
}

#[test]
fn arguments_that_do_not_fit_are_named() {
    let payee = PAYEE.to_lowercase();
    for (function, args, reason, part) in [
        (
            "transfer(address,uint256)",
            PAYEE,
            "BAD_ARGUMENT",
            "takes 2, not 1",
        ),
        ("f()", "1", "BAD_ARGUMENT", "takes 0, not 1"),
        ("f(address)", &payee, "ADDRESS_CHECKSUM", "one case"),
        ("f(address)", "bob", "BAD_ADDRESS", "40"),
        ("f(uint8)", "256", "BAD_ARGUMENT", "8 bits"),
        ("f(uint8)", "-1", "BAD_ARGUMENT", "negative"),
        ("f(uint8)", "1.5", "BAD_ARGUMENT", "whole number"),
        ("f(uint8)", "0x", "BAD_ARGUMENT", "whole number"),
        ("f(int8)", "128", "BAD_ARGUMENT", "8 bits"),
        ("f(int8)", "-129", "BAD_ARGUMENT", "8 bits"),
        ("f(bool)", "1", "BAD_ARGUMENT", "true or false"),
        ("f(bytes4)", "0x010203", "BAD_ARGUMENT", "4 bytes, not 3"),
        ("f(bytes)", "cafe", "BAD_ARGUMENT", "0x"),
        ("f(uint8[2])", "[1]", "BAD_ARGUMENT", "2 items"),
        ("f(uint8[])", "1", "BAD_ARGUMENT", "an array"),
        ("f(uint8[])", "[1", "BAD_ARGUMENT", "missing"),
        ("f(uint8)", "1]", "BAD_ARGUMENT", "too many"),
        ("f(uint256)", "0x1.5e2", "BAD_ARGUMENT", "whole number"),
        ("f(uint256)", "25e-1", "BAD_ARGUMENT", "whole number"),
        ("f(uint256)", "25 USDC", "BAD_ARGUMENT", "smallest unit"),
        ("f(uint256)", "1,000", "BAD_ARGUMENT", "takes 1, not 2"),
        (
            "f(string[])",
            r#"[5" disk,3" disk]"#,
            "BAD_ARGUMENT",
            "quote",
        ),
        ("f(string[])", r#"["a" "b"]"#, "BAD_ARGUMENT", "comma"),
        ("f((uint8,bool))", "1", "BAD_ARGUMENT", "a tuple"),
        ("f((uint8,bool))", "(1)", "BAD_ARGUMENT", "2 items"),
        (
            "f((address,bool))",
            &format!("({payee},true)"),
            "ADDRESS_CHECKSUM",
            "one case",
        ),
        ("f(uint7)", "1", "BAD_FUNCTION", "uint7"),
        ("f(bytes33)", "0x", "BAD_FUNCTION", "bytes33"),
        ("f", "", "BAD_FUNCTION", "not valid"),
        ("(bool)", "true", "BAD_FUNCTION", "not valid"),
        ("1f()", "", "BAD_FUNCTION", "not valid"),
    ] {
        let failure = typed::call(function, args).unwrap_err();
        assert_eq!(
            failure.reason(),
            Some(reason),
            "{function} {args}: {failure}"
        );
        assert!(
            failure.message().contains(part),
            "{function} {args}: {failure}"
        );
    }
    // One more than a word holds.
    let large = format!("0x1{}", "0".repeat(64));
    assert!(typed::call("f(uint256)", &large).is_err());
}

fn typed(change: impl FnOnce(&mut CallArgs)) -> Result<Typed, String> {
    let mut args = CallArgs {
        call: Some(PAYEE.into()),
        ..CallArgs::default()
    };
    change(&mut args);
    args.read()
        .map_err(|failure| failure.reason().unwrap_or_default().to_owned())
}

#[test]
fn what_is_typed_wrongly_has_a_name() {
    let call = |text: &str| typed(|args| args.call = Some(text.into()));
    assert!(call("0x1234567890123456789012345678901234567890").is_ok());
    assert_eq!(call(&PAYEE.to_lowercase()), Err("ADDRESS_CHECKSUM".into()));
    assert_eq!(
        call(&PAYEE.replace("5aA", "5aa")),
        Err("ADDRESS_CHECKSUM".into())
    );
    assert_eq!(call(&PAYEE[..41]), Err("BAD_ADDRESS".into()));
    for amount in ["1", "0.0000000000000000001ether", "ether", ""] {
        let read = typed(|args| args.amount = Some(amount.into()));
        assert_eq!(read, Err("BAD_AMOUNT".into()), "{amount}");
    }
    let data = typed(|args| args.call_data = Some("0xabc".into()));
    assert_eq!(data, Err("BAD_CALL_DATA".into()));
}

fn earlier(data: &[u8]) -> Earlier {
    Earlier {
        tx_id: TxId::new("rent").unwrap(),
        first: TxId::new("rent").unwrap(),
        call: Call {
            to: PAYEE.parse().unwrap(),
            amount: Amount(5),
            data: data.into(),
            again: None,
        },
        is_paid: false,
    }
}

#[test]
fn the_same_once_more_is_for_the_same_mark_and_can_be_changed() {
    let before = earlier(b"data");
    let same = call_of(Typed::default(), Some(&before)).unwrap();
    assert_eq!(same.again.as_ref(), Some(&before.first));
    assert_eq!(
        (same.to, same.amount, &*same.data),
        (before.call.to, Amount(5), &b"data"[..])
    );
    let changed = Typed {
        amount: Some(Amount(6)),
        ..Typed::default()
    };
    let changed = call_of(changed, Some(&before)).unwrap();
    assert_eq!((changed.amount, &*changed.data), (Amount(6), &b"data"[..]));
    // Alone, something has to be said.
    let only = |typed| {
        call_of(typed, None)
            .unwrap_err()
            .reason()
            .map(str::to_owned)
    };
    assert_eq!(only(Typed::default()), Some("NO_PAYEE".into()));
    let to = Some(ChainAddress([7; 20]));
    let payee = Typed {
        to,
        ..Typed::default()
    };
    assert_eq!(only(payee), Some("NO_AMOUNT".into()));
}

#[test]
fn the_account_makes_no_call_that_is_refused_or_too_long() {
    let account = ChainAddress([9; 20]);
    let safe = Safe {
        chain_id: 1,
        account,
        call_gas: 100_000,
        template: None,
        adopted_at: None,
    };
    let reason = |call: &Call| {
        value_of(call, &safe)
            .unwrap_err()
            .reason()
            .map(str::to_owned)
    };
    let mut call = earlier(&[]).call;
    assert!(value_of(&call, &safe).is_ok());
    call.data = vec![1; MAX_DATA_LEN];
    assert_eq!(reason(&call), Some("CALL_TOO_LARGE".into()));
    call.data.clear();
    call.to = account;
    assert_eq!(reason(&call), Some("NO_PAYLOAD".into()));
}
