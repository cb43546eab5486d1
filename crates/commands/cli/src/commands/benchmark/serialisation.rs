//! Compares a signed vote as protobuf and as JSON: its size, and the time to encode and decode it.

use std::hint::black_box;
use std::time::Instant;

use prost::Message as _;
use quorate_protocol::{Choice, Value};
use quorate_wire::v1::{SignedStatement, VoteStatement};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::Out;

/// The fields of a vote. The bytes are already hexadecimal text, so that conversion is not timed.
#[derive(Serialize, Deserialize)]
struct JsonVote {
    cluster_id: String,
    rules_digest: String,
    tx_id: String,
    node_id: String,
    value: u64,
    time_ms: u64,
    signature: String,
}

#[derive(Serialize)]
struct Cost {
    bytes: usize,
    encode_ns: u128,
    decode_ns: u128,
}

fn measure<T>(
    iterations: u32,
    encode: impl Fn() -> Vec<u8>,
    decode: impl Fn(&[u8]) -> Option<T>,
) -> Outcome<Cost> {
    let bytes = encode();
    decode(&bytes).ok_or_else(|| Failure::failed("the encoded vote cannot be decoded"))?;
    let each = |once: &dyn Fn()| {
        let began = Instant::now();
        (0..iterations).for_each(|_| once());
        (began.elapsed() / iterations).as_nanos()
    };
    Ok(Cost {
        bytes: bytes.len(),
        encode_ns: each(&|| drop(black_box(encode()))),
        decode_ns: each(&|| drop(black_box(decode(black_box(&bytes))))),
    })
}

pub(super) fn run(iterations: u32, out: Out) -> Outcome {
    let (value, signature) = (42, [3; 64]);
    let vote = VoteStatement {
        cluster_id: vec![1; 32],
        rules_digest: vec![2; 32],
        tx_id: "invoice-000017".to_owned(),
        node_id: "node1".to_owned(),
        choice: Some((&Choice::Value(Value::Number(value))).into()),
        time_ms: 1_800_000_000_000,
    };
    let signed = || SignedStatement {
        statement: black_box(&vote).encode_to_vec(),
        signature: signature.to_vec(),
        approval: Vec::new(),
    };
    let protobuf = measure(
        iterations,
        || signed().encode_to_vec(),
        |bytes| VoteStatement::decode(&*SignedStatement::decode(bytes).ok()?.statement).ok(),
    )?;
    let vote = JsonVote {
        cluster_id: hex::encode(vote.cluster_id),
        rules_digest: hex::encode(vote.rules_digest),
        tx_id: vote.tx_id,
        node_id: vote.node_id,
        value,
        time_ms: vote.time_ms,
        signature: hex::encode(signature),
    };
    let json = measure(
        iterations,
        || serde_json::to_vec(black_box(&vote)).unwrap_or_default(),
        |bytes| serde_json::from_slice::<JsonVote>(bytes).ok(),
    )?;
    out.json_pretty(&json!({ "iterations": iterations, "protobuf": protobuf, "json": json }));
    let mut table = out.table(&["a signed vote as", "bytes", "encode", "decode"]);
    for (name, cost) in [("protobuf", protobuf), ("JSON", json)] {
        let [encode, decode] = [cost.encode_ns, cost.decode_ns].map(|ns| format!("{ns} ns"));
        table.add_row([name.to_owned(), cost.bytes.to_string(), encode, decode]);
    }
    out.line(table);
    Ok(())
}
