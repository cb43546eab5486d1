use proptest::prelude::*;
use quorate_chain::contracts::Encoded;
use quorate_protocol::wire::{CallOrder, CallsOrder};

use super::*;
use crate::calls::{decode, encode_call};

const ADDRESS: &str = "0x6252A66D2EBF0971284371750d4E330dA372f378";

fn safe() -> Safe {
    Safe {
        chain_id: 31337,
        account: ChainAddress([0x5a; 20]),
        call_gas: 100_000,
        template: None,
        adopted_at: None,
    }
}

fn order(builder_file: &[u8]) -> Result<Encoded, ItemError> {
    crate::calls::encode(
        &safe(),
        &CallsOrder {
            builder_file: builder_file.to_vec(),
            ..CallsOrder::default()
        },
    )
}

fn example(name: &str) -> Vec<u8> {
    std::fs::read(format!(
        "{}/src/calls/builder/examples/{name}.json",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
}

fn reasons(encoded: &Encoded) -> Vec<&str> {
    encoded
        .warnings
        .iter()
        .map(|it| it.reason.reason())
        .collect()
}

fn file_of(calls: Json) -> Json {
    json!({ "chainId": "31337", "transactions": calls })
}

/// Reads a file with one call of `f`, whose one argument has this type and value.
fn one(of: &str, value: Json) -> Result<Vec<u8>, ItemError> {
    let input = match of.strip_prefix('(').and_then(|it| it.rsplit_once(')')) {
        Some((inner, brackets)) => {
            let components = Json::from_iter(inner.split(',').map(|it| json!({ "type": it })));
            json!({ "name": "x", "type": format!("tuple{brackets}"), "components": components })
        }
        None => json!({ "name": "x", "type": of }),
    };
    let call = json!({ "to": ADDRESS, "value": "0", "contractMethod": { "name": "f", "inputs": [input] }, "contractInputsValues": { "x": value } });
    Ok(order(file_of(json!([call])).to_string().as_bytes())?.calls[85..].to_vec())
}

#[test]
fn the_examples_give_the_bytes_of_the_builder_however_they_are_saved() {
    for name in ["1-exported", "2-arrays", "3-tuples", "4-edited"] {
        let expected: Json = serde_json::from_slice(&example(&format!("{name}.expected"))).unwrap();
        let text = String::from_utf8(example(name))
            .unwrap()
            .replace('\n', "\r\n");
        let wide = |unit: fn(u16) -> [u8; 2]| {
            Vec::from_iter(
                [0xfeff]
                    .into_iter()
                    .chain(text.encode_utf16())
                    .flat_map(unit),
            )
        };
        for file in [
            example(name),
            format!("\u{feff}{text}").into_bytes(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ] {
            let read = order(&file).unwrap();
            assert_eq!(data(&read.calls), expected["packed"], "{name}");
            assert_eq!(
                reasons(&read) == ["EDITED_FILE"],
                expected["checksum"] == "wrong",
                "{name}"
            );
            assert!(read.single.is_none() && !read.functions.is_empty());
        }
    }
}

#[test]
fn what_the_builder_misreads_is_refused_with_each_call_and_argument() {
    let why = order(&example("5-misread")).unwrap_err().message;
    assert!(
        why.contains("call 1: argument \"terms\"") && why.contains("call 2: argument \"entry\""),
        "{why}"
    );
}

#[test]
fn arguments_are_read_as_the_builder_reads_them() {
    let lower = ADDRESS.to_lowercase();
    for (of, written, meant) in [
        ("uint256", " 0x10 ", "16"),
        ("uint256", "\"007\"", "7"),
        ("int8", "-128", "-128"),
        ("bool", " FALSE", "false"),
        ("bool", "1", "true"),
        ("bytes4", "0x12", "0x12000000"),
        ("string", " a, b ", "\" a, b \""),
        ("address", &lower, ADDRESS),
        ("uint256[]", "[ 1 ,\n '2',]", "[1,2]"),
        ("uint8[2][]", "[[1,2], [3,4]]", "[[1,2],[3,4]]"),
        ("bool[]", "[\"false\", 1]", "[false,true]"),
        ("string[]", "[\"a,b\", \"\"]", "[\"a,b\",\"\"]"),
        ("(int256,bool)", "[-5, 0]", "(-5,false)"),
        (
            "(uint256,bool)[]",
            "[[9007199254740990, \"true\"]]",
            "[(9007199254740990,true)]",
        ),
    ] {
        let meant = encode_call(&format!("f({of})"), meant).unwrap();
        assert_eq!(one(of, written.into()), Ok(meant), "{of} {written}");
    }
    for (of, written) in [
        ("uint256", json!("1e18")),
        ("uint256", json!("1.5")),
        ("uint256", json!("1 ether")),
        ("uint256", json!("1_000")),
        ("uint256", json!("-1")),
        ("uint256", json!("")),
        ("uint256", json!(5)),
        ("uint8", json!("256")),
        ("uint", json!("1")),
        ("bool", json!(false)),
        ("bool", json!("no")),
        ("bytes", json!("")),
        ("bytes", json!("0x123")),
        ("bytes1", json!("0x1234")),
        ("string", json!(null)),
        ("address", json!(ADDRESS.replace('A', "a"))),
        ("uint256[]", json!("[1 2]")),
        ("uint256[]", json!("[1,,2]")),
        ("uint256[]", json!("[ ]")),
        ("uint256[]", json!(["1"])),
        ("uint256[2]", json!("[1]")),
        ("string[]", json!("[a]")),
        ("(uint256)", json!("[9007199254740991]")),
        ("(uint256)", json!("[1000000000000000000000]")),
        ("(uint256,bool)", json!("[1, \"0\"]")),
        ("(uint256,bool)", json!("[1]")),
    ] {
        let why = one(of, written.clone())
            .expect_err(&format!("{of} {written}"))
            .message;
        assert!(
            why.contains("call 1: ") && (why.contains("\"x\"") || of == "uint"),
            "{why}"
        );
    }
}

#[test]
fn files_for_something_else_and_forbidden_calls_are_refused() {
    let (pay, own) = (
        json!({ "to": ADDRESS, "value": "1" }),
        safe().account.to_string(),
    );
    let with = |key: &str, value: Json| {
        let mut file = file_of(json!([pay]));
        file[key] = value;
        order(file.to_string().as_bytes())
    };
    assert_eq!(with("chainId", json!(1)).unwrap_err().reason, "WRONG_CHAIN");
    assert_eq!(
        with("meta", json!({ "createdFromSafeAddress": ADDRESS }))
            .unwrap_err()
            .reason,
        "WRONG_SAFE"
    );
    assert_eq!(
        reasons(&with("chainId", json!("mainnet")).unwrap()),
        ["FILE_WITHOUT_CHAIN"]
    );
    assert!(
        with("meta", json!({ "createdFromSafeAddress": own }))
            .unwrap()
            .warnings
            .is_empty()
    );
    let method = json!({ "name": "f", "inputs": [] });
    let overridden = json!([{ "to": ADDRESS, "data": "0x01", "contractMethod": method }]);
    assert_eq!(
        reasons(&with("transactions", overridden).unwrap()),
        ["DATA_OVERRIDES"]
    );
    let long = |len: usize| json!([{ "to": ADDRESS, "data": data(&vec![1; len - 85]) }]);
    assert!(
        with("transactions", long(49_152)).is_ok()
            && with("transactions", json!(vec![&pay; 256])).is_ok()
    );
    for (calls, words) in [
        (
            json!([pay, { "to": own, "data": "0x694e80c3" }]),
            "call 2: 0x5a5A",
        ),
        (json!([{ "to": ADDRESS, "operation": 1 }]), "delegate"),
        (
            json!([{ "to": ADDRESS, "data": "0x", "contractMethod": method }]),
            "would not call",
        ),
        (json!([{ "to": ADDRESS, "value": "0.1" }]), "call 1: value"),
        (json!([{ "to": ADDRESS, "value": 1e21 }]), "call 1: value"),
        (json!([7]), "\"to\" is missing"),
        (json!([]), "no list"),
        (json!(vec![&pay; 257]), "257 calls"),
        (
            long(49_153),
            "(48 KiB). Split it only where the calls do not depend",
        ),
    ] {
        let why = with("transactions", calls).unwrap_err().message;
        assert!(why.to_lowercase().contains(&words.to_lowercase()), "{why}");
    }
    for file in [
        &b"[1]"[..],
        b"null",
        b"id,payee\n",
        &[0xff; 9],
        &[b'['; 100_000],
        &vec![b' '; MAX_FILE_LEN + 1],
    ] {
        assert_eq!(order(file).unwrap_err().reason, "BAD_BATCH_FILE");
    }
}

#[test]
fn only_one_short_call_without_gas_keeps_the_value_of_a_single_call() {
    let is_single = |count: usize, len: usize, gas: u64| {
        let call = CallOrder {
            to: ADDRESS.into(),
            data: vec![1; len],
            ..CallOrder::default()
        };
        let order = CallsOrder {
            calls: vec![call; count],
            builder_file: Vec::new(),
            gas,
        };
        crate::calls::encode(&safe(), &order)
            .unwrap()
            .single
            .is_some()
    };
    assert!(is_single(1, 868, 0));
    assert!(!is_single(1, 2_000, 0) && !is_single(2, 4, 0) && !is_single(1, 4, 100_000));
}

const NESTED: &str = "f(address,(string,int8[2],bytes2)[],bool,bytes)";

fn shown(function: &str, data: &[u8]) -> Option<String> {
    decode(&crate::signature::function(function).unwrap(), data).map(|it| format!("{it:?}"))
}

fn nested() -> Vec<u8> {
    encode_call(
        NESTED,
        &format!("{ADDRESS},[(\"a\u{202e}\\\"\",[-1,2],0x0102)],true,0xff"),
    )
    .unwrap()
}

#[test]
fn enormous_types_cost_nothing() {
    assert!(shown(NESTED, &nested()).is_some());
    for function in [
        "f(uint256[9999999999999])",
        "f(uint256[][][][][][])",
        "f(string[9999999999999])",
    ] {
        let words = [abi::number(32_u8); 1_500];
        assert_eq!(
            shown(
                function,
                &[&abi::selector(function), words.as_flattened()].concat()
            ),
            None
        );
    }
}

proptest! {
    /// Otherwise a requester could hide bytes behind a harmless description.
    #[test]
    fn other_bytes_are_never_shown_as_the_same_arguments(at in 0..nested().len(), bits in 1..=255_u8) {
        let mut changed = nested();
        changed[at] ^= bits;
        prop_assert_ne!(shown(NESTED, &changed), shown(NESTED, &nested()));
        prop_assert_eq!(shown(NESTED, &[&nested()[..], &[bits]].concat()), None);
        prop_assert_eq!(shown(NESTED, &nested()[..at]), None);
    }
}
