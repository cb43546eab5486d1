//! Payments and calls, with the bytes to vote for. A test of the `cli` crate checks that the command
//! line gives the same bytes.

use alloy_dyn_abi::DynSolType as Type;
use fastrand::Rng;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, abi};
use serde_json::{Value, json};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

/// Some valid calls, and mistakes that every builder must refuse.
pub(crate) fn fixed() -> Vec<Value> {
    let refused = |name: &str, field: &str, value: &str| {
        let mut case = json!({"again": "", "amount": "1wei", "args": [], "case": name, "expected": "REFUSED", "function": "", "to": PAYEE});
        case[field] = value.into();
        case
    };
    let call = |name, function, arg: Value| {
        let mut case = refused(name, "function", function);
        case["args"] = json!([arg]);
        case
    };
    let mut all = random(&mut Rng::with_seed(1), 24);
    all.extend([
        refused("no checksum", "to", &PAYEE.to_lowercase()),
        refused("a wrong checksum", "to", &PAYEE.replace("5a", "5A")),
        refused("a short address", "to", &PAYEE[..40]),
        refused("the zero address", "to", &ChainAddress::ZERO.to_string()),
        refused("no unit", "amount", "1"),
        refused("a negative amount", "amount", "-1wei"),
        refused("a decimal comma", "amount", "1,5 ether"),
        refused("a fraction of a wei", "amount", "0.0000000001gwei"),
        refused(
            "2^128 wei",
            "amount",
            "340282366920938463463374607431768211456wei",
        ),
        refused("a change of rules again", "again", "rules:2:1"),
        refused("an invalid id again", "again", "inv 1"),
        refused("no parameter list", "function", "f"),
        refused("a missing argument", "function", "f(bool)"),
        call("an argument too many", "f()", json!(true)),
        call("an alias of a type", "f(uint)", json!({"int": "1"})),
        call(
            "a type that does not exist",
            "f(uint7)",
            json!({"int": "1"}),
        ),
        call("a parameter name", "f(bool on)", json!(true)),
        call(
            "too large a number",
            "f(uint24)",
            json!({"int": "16777216"}),
        ),
        call(
            "too large a signed number",
            "f(int8)",
            json!({"int": "128"}),
        ),
        call("a negative number", "f(uint256)", json!({"int": "-1"})),
        call("too few bytes", "f(bytes4)", json!({"bytes": "0102"})),
        call("too few items", "f(bool[2])", json!([true])),
        call("a text as a bool", "f(bool)", json!("false")),
        call("a number as a text", "f(string)", json!({"int": "1"})),
        call(
            "an argument without a checksum",
            "f(address[])",
            json!([PAYEE.to_lowercase()]),
        ),
        call("more than 1,024 bytes", "f(string)", json!("x".repeat(929))),
    ]);
    all
}

pub(crate) fn random(rng: &mut Rng, count: usize) -> Vec<Value> {
    (0..).filter_map(|i| one(i, rng)).take(count).collect()
}

/// Returns `None` if the call is too large to vote for.
fn one(i: usize, rng: &mut Rng) -> Option<Value> {
    let types: Vec<_> = (0..rng.u8(..5)).map(|_| parameter(rng, 2)).collect();
    let (args, typed) = arguments(&types, rng);
    let (mut function, mut data) = (String::new(), Vec::new());
    if !types.is_empty() || rng.bool() {
        let tuple = Type::Tuple(types);
        function = format!("f{i}{tuple}").replace(",)", ")");
        let values = tuple
            .coerce_str(&format!("({typed})"))
            .expect("valid arguments");
        data = [&abi::selector(&function)[..], &values.abi_encode_params()].concat();
    }
    let wei = rng.u128(..).unbounded_shr(rng.u32(..150));
    let amount = match rng.u8(..3) {
        0 => format!("{wei}wei"),
        1 => format!("{}.{:09}0 Gwei", wei / 1_000_000_000, wei % 1_000_000_000),
        _ => Amount(wei).to_string(),
    };
    let again = if rng.bool() {
        format!("inv-{i}")
    } else {
        String::new()
    };
    let call = Call {
        to: address(rng),
        amount: Amount(wei),
        data,
        again: again.parse().ok(),
    };
    let value = call.to_value();
    (value.len() <= 1024).then(|| {
        json!({
            "again": again,
            "amount": amount,
            "args": args,
            "case": format!("call {i}"),
            "command_line_args": typed,
            "expected": hex::encode(value),
            "function": function,
            "to": call.to.to_string(),
        })
    })
}

fn address(rng: &mut Rng) -> ChainAddress {
    ChainAddress(std::array::from_fn(|_| rng.u8(..)))
}

fn parameter(rng: &mut Rng, depth: u8) -> Type {
    match rng.u8(..if depth == 0 { 7 } else { 11 }) {
        0 => Type::Address,
        1 => Type::Bool,
        2 => Type::Uint(8 * rng.usize(1..=32)),
        3 => Type::Int(8 * rng.usize(1..=32)),
        4 => Type::FixedBytes(rng.usize(1..=32)),
        5 => Type::Bytes,
        6 => Type::String,
        7 | 8 => Type::Array(parameter(rng, depth - 1).into()),
        9 => Type::FixedArray(parameter(rng, depth - 1).into(), rng.usize(1..4)),
        _ => Type::Tuple(
            (0..rng.u8(1..4))
                .map(|_| parameter(rng, depth - 1))
                .collect(),
        ),
    }
}

/// Random values, both as JSON and as they are typed on the command line.
fn arguments(types: &[Type], rng: &mut Rng) -> (Value, String) {
    let (json, typed): (Vec<_>, Vec<_>) = types.iter().map(|it| argument(it, rng)).unzip();
    (json.into(), typed.join(","))
}

fn argument(of: &Type, rng: &mut Rng) -> (Value, String) {
    match of {
        Type::Address => {
            let text = address(rng).to_string();
            (json!(text), text)
        }
        Type::Bool => {
            let value = rng.bool();
            (json!(value), value.to_string())
        }
        Type::Uint(bits) | Type::Int(bits) => {
            // An ABI word with an extreme or a random value, which alloy turns into decimal digits.
            let (mut word, top) = ([0; 32], 32 - bits / 8);
            match rng.u8(..5) {
                0 => {}
                1 => word[top] = 0x80,
                2 => word[top..].fill(0xff),
                _ => rng.fill(&mut word[top..]),
            }
            if matches!(of, Type::Int(_)) && word[top] >= 0x80 {
                word[..top].fill(0xff);
            }
            let value = of.abi_decode(&word).expect("a number");
            let unsigned = value.as_uint().map(|it| it.0.to_string());
            let text = unsigned
                .or(value.as_int().map(|it| it.0.to_string()))
                .expect("a number");
            (json!({"int": text}), text)
        }
        Type::FixedBytes(len) => {
            let digits = hex::encode((0..*len).map(|_| rng.u8(..)).collect::<Vec<_>>());
            (json!({"bytes": digits}), format!("0x{digits}"))
        }
        Type::Bytes => argument(&Type::FixedBytes(rng.usize(..70)), rng),
        Type::FixedArray(item, len) => {
            let (json, typed) = arguments(&vec![(**item).clone(); *len], rng);
            (json, format!("[{typed}]"))
        }
        Type::Array(item) => argument(&Type::FixedArray(item.clone(), rng.usize(..4)), rng),
        Type::Tuple(types) => {
            let (json, typed) = arguments(types, rng);
            (json, format!("({typed})"))
        }
        _ => {
            let parts = ["a", "0x", "1", " ", ",", "é", "€", "𝄞"];
            let text: String = (0..rng.u8(..20))
                .filter_map(|_| rng.choice(parts))
                .collect();
            (json!(text), format!("\"{text}\""))
        }
    }
}
