//! Mutates proofs at random.
//!
//! A change to a finished proof nearly always breaks a signature or a digest, and never reaches the
//! checks after those. A quarter of the mutations are therefore made before the members sign.

use fastrand::Rng;
use prost::encoding::{decode_varint, encode_varint};
use quorate_ethereum_rules::ChainAddress;
use quorate_protocol::wire::{BitcoinPayment, ChainKind, PbftPhase, Proof, RulesDocument};
use quorate_protocol::{Domain, Value};

use crate::attempts::{self, destination, handing_over, replace_carol, replace_carol_and};
use crate::case::Case;
use crate::cluster::{Cluster, member_on, payment, target};
use crate::{bitcoin, cosmos, solana};

/// The chains with attempts come last.
const KINDS: [ChainKind; 6] = [
    ChainKind::None,
    ChainKind::Ledger,
    ChainKind::Ethereum,
    ChainKind::Bitcoin,
    ChainKind::Cosmos,
    ChainKind::Solana,
];

pub(crate) fn cases(fixed: &[Case], rng: &mut Rng, count: usize) -> Vec<Case> {
    let valid: Vec<_> = fixed.iter().filter(|it| it.is_valid()).collect();
    let recorded: Vec<_> = fixed
        .iter()
        .filter(|it| it.name.contains("recorded"))
        .collect();
    let clusters = KINDS.map(|kind| Cluster::new(kind, |_| {}));
    let one = |i| {
        let mut case = match i % 20 {
            0 => Case::new("a genesis", &genesis(rng).abort()),
            1..5 => Case::new("statements before signing", &signed_lie(&clusters, rng)),
            turn => {
                let from = if turn < 12 { &recorded } else { &valid };
                let mut case = from[rng.usize(..from.len())].clone();
                mutate(&mut case.proof, rng);
                case
            }
        };
        case.name = format!("mutation {i} of {}", case.name);
        case
    };
    (0..count).map(one).collect()
}

pub(crate) fn bitcoin_values(rng: &mut Rng, count: usize) -> Vec<(String, Value)> {
    let one = |i: usize| {
        (
            format!("mutation {i}"),
            bitcoin_value(bitcoin::NETWORKS[i % 4], rng),
        )
    };
    (0..count).map(one).collect()
}

fn bitcoin_value(network: &str, rng: &mut Rng) -> Value {
    let payment = BitcoinPayment {
        script: bitcoin::script(bitcoin::SCRIPTS[rng.usize(..5)].1, rng.u8(..)),
        satoshis: [546, 5_000_000, bitcoin::MAX_MONEY][rng.usize(..3)],
        network: network.into(),
    };
    let mut bytes = prost::Message::encode_to_vec(&payment);
    mutate(&mut bytes, rng);
    Value::Data(bytes.into())
}

pub(crate) fn solana_values(rng: &mut Rng, count: usize) -> Vec<(String, Value)> {
    let one = |i| (format!("mutation {i}"), value(ChainKind::Solana, rng));
    (0..count).map(one).collect()
}

/// Mutates a value that a new cluster on a chain with attempts can pay.
fn value(kind: ChainKind, rng: &mut Rng) -> Value {
    let mut all = match kind {
        ChainKind::Cosmos => cosmos::edge_values(),
        ChainKind::Solana => solana::edge_values(),
        _ => return bitcoin_value("regtest", rng),
    };
    all.retain(|(_, is_payable, _)| *is_payable);
    let mut bytes = attempts::bytes_of(&all[rng.usize(..all.len())].2).to_vec();
    mutate(&mut bytes, rng);
    Value::Data(bytes.into())
}

fn genesis(rng: &mut Rng) -> Cluster {
    let kind = KINDS[rng.usize(..KINDS.len())];
    let cluster = Cluster::new(kind, |it| {
        it.members.truncate(1);
        it.threshold = 1;
        match rng.u8(..3) {
            0 => it.members[0] = member_on(kind, "alice", |it| mutate(it, rng)),
            1 => mutate_message(target(it), rng),
            _ => mutate_message::<RulesDocument>(it, rng),
        }
    });
    cluster.by(&["alice"])
}

fn signed_lie([_, ledger, safe, multisigs @ ..]: &[Cluster; 6], rng: &mut Rng) -> Proof {
    let multisig = &multisigs[rng.usize(..multisigs.len())];
    let kind = attempts::kind_of(multisig);
    let (seed, everybody) = (rng.u64(..), rng.bool());
    let lying = |cluster: &Cluster, kind| {
        cluster.lying(move |domain, name, bytes| {
            if domain == kind && (everybody || name != "alice") {
                mutate(bytes, &mut Rng::with_seed(seed));
            }
        })
    };
    let either = if rng.bool() {
        Domain::Vote
    } else {
        Domain::Decision
    };
    let (number, call) = (
        Value::Number(43),
        payment(ChainAddress([0xab; 20]), Some("inv-0")),
    );
    match rng.u8(..56) {
        0 => lying(safe, Domain::Observation).amended(|_| {}).abort(),
        1 => lying(safe, either).amended(|_| {}).abort(),
        2 => lying(ledger, either).amended(|_| {}).abort(),
        3..8 => lying(safe, either).certificate(&call),
        8..14 => lying(ledger, either).certificate(&number),
        14..18 => lying(ledger, Domain::Abort).abort(),
        18..22 => lying(ledger, Domain::Accusation).accusation("carol"),
        22..26 => lying(ledger, Domain::Pbft).equivocation(PbftPhase::Prepare, [1, 2]),
        26..29 => lying(ledger, Domain::Vote).dissent("carol", &number.into()),
        29 => lying(multisig, Domain::Observation)
            .amended(replace_carol)
            .abort(),
        30 => lying(multisig, either).amended(replace_carol).abort(),
        31..34 => multisig
            .amended(|it| mutate_message(target(it), rng))
            .abort(),
        34..39 => {
            let change = replace_carol_and(|it| mutate_message(it, rng));
            handing_over(multisig, change, destination).abort()
        }
        39..43 => lying(multisig, either).certificate(&attempts::payment(kind)),
        43..53 => multisig.certificate(&value(kind, rng)),
        _ => lying(ledger, Domain::Vote).double_vote("carol", &number.into(), 1_200),
    }
}

/// Tries mutations until one gives a different message.
fn mutate_message<M: prost::Message + Default + PartialEq>(message: &mut M, rng: &mut Rng) {
    *message = loop {
        let mut bytes = message.encode_to_vec();
        mutate(&mut bytes, rng);
        match M::decode(&*bytes) {
            Ok(changed) if changed != *message => break changed,
            _ => {}
        }
    };
}

#[derive(Clone)]
enum Field {
    Varint(u64),
    Bytes(Vec<u8>),
}

/// Makes one change at a random depth of a protobuf message, and keeps the lengths around it right.
fn mutate(bytes: &mut Vec<u8>, rng: &mut Rng) {
    let Some(mut fields) = split(bytes).filter(|_| rng.u8(..25) > 0) else {
        return mutate_bytes(bytes, rng);
    };
    let at = rng.usize(..fields.len());
    match (rng.u8(..30), &mut fields[at].1) {
        (0 | 1, _) => drop(fields.remove(at)),
        (2, _) => fields.insert(at, fields[at].clone()),
        (3, _) if at > 0 => fields.swap(at - 1, at),
        (4, _) => fields.push((rng.u64(1..16) << 3, Field::Varint(rng.u64(..2)))),
        (_, Field::Bytes(inner)) => mutate(inner, rng),
        (_, Field::Varint(it)) => {
            let edges = [
                it.wrapping_add(1),
                it.wrapping_sub(1),
                !*it,
                *it ^ 1 << 31,
                *it ^ 1 << 32,
                *it ^ 1 << 63,
            ];
            *it = edges[rng.usize(..edges.len())];
        }
    }
    bytes.clear();
    for (tag, field) in fields {
        encode_varint(tag, bytes);
        match field {
            Field::Varint(number) => encode_varint(number, bytes),
            Field::Bytes(inner) => {
                encode_varint(inner.len() as u64, bytes);
                bytes.extend(inner);
            }
        }
    }
}

fn mutate_bytes(bytes: &mut Vec<u8>, rng: &mut Rng) {
    let at = rng.usize(..bytes.len().max(1));
    match rng.u8(..5) {
        0 if !bytes.is_empty() => bytes.truncate(at),
        1..4 if !bytes.is_empty() => bytes[at] ^= 1 << rng.u8(..8),
        _ => bytes.insert(at, rng.u8(..)),
    }
}

/// The fields with their tags, or `None` if the bytes are not a message.
fn split(mut bytes: &[u8]) -> Option<Vec<(u64, Field)>> {
    let mut fields = Vec::new();
    while fields.is_empty() || !bytes.is_empty() {
        let (tag, number) = (
            decode_varint(&mut bytes).ok()?,
            decode_varint(&mut bytes).ok()?,
        );
        let field = match tag & 7 {
            0 => Field::Varint(number),
            2 => Field::Bytes(bytes.split_off(..usize::try_from(number).ok()?)?.to_vec()),
            _ => return None,
        };
        fields.push((tag, field));
    }
    Some(fields)
}
