//! Proofs of batches of calls, and of clusters that have adopted a Safe.

use prost::Message as _;
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{Amount, Batch, Call, ChainAddress, SafeRules as _, abi, keccak};
use quorate_protocol::wire::{self, ChainKind, PayloadEncoding, Proof, RulesDocument};
use quorate_protocol::{TxId, Value, proof};

use crate::case::{Case, case};
use crate::cluster::{Cluster, payment, target};
use crate::rules::bad;

const PAYEE: ChainAddress = ChainAddress([7; 20]);

fn call(to: ChainAddress, len: usize) -> Vec<u8> {
    let (amount, data, again) = (Amount(17), vec![0xab; len], None);
    Call {
        to,
        amount,
        data,
        again,
    }
    .packed()
}

fn value(calls: &[u8], change: impl FnOnce(&mut wire::EvmCall)) -> Value {
    let batch = Batch {
        hash: keccak(&[calls]),
        gas: 250_000,
        again: None,
    };
    let mut encoded = wire::EvmCall::decode(&*batch.to_value()).expect("a batch");
    change(&mut encoded);
    Value::data(&encoded.encode_to_vec()).expect("a short value")
}

/// A certificate whose signers have reserved `reserved`, and which carries `attached`.
fn certificate(cluster: &Cluster, value: &Value, reserved: &[u8], attached: &[u8]) -> Proof {
    let tx_id: TxId = "inv-1".parse().expect("a valid tx_id");
    let payload = cluster.rules().payload_with(&tx_id, value, reserved);
    let mut decided = cluster.decide(&tx_id, value, Some(payload));
    decided.calls = attached.to_vec();
    proof::certificate(cluster.chain.clone(), decided)
}

pub(crate) fn cases() -> Vec<Case> {
    let cluster = Cluster::new(ChainKind::Ethereum, |_| {});
    let account = cluster.rules().safe().expect("a Safe").account;
    let two = [call(PAYEE, 0), call(PAYEE, 68)].concat();
    let with_calls = |name, verdict, calls: &[u8]| {
        case(
            name,
            verdict,
            certificate(&cluster, &value(calls, |_| {}), calls, calls),
        )
    };
    let with_value = |name, verdict, change: fn(&mut wire::EvmCall)| {
        case(
            name,
            verdict,
            certificate(&cluster, &value(&two, change), &two, &two),
        )
    };
    let changed = |at: usize, byte: u8| {
        let mut calls = two.clone();
        calls[85 + at] = byte;
        calls
    };
    let (batch, other, single) = (value(&two, |_| {}), changed(1, 8), payment(PAYEE, None));
    let template = Cluster::new(ChainKind::Ethereum, |it| {
        target(it).set_encoding(PayloadEncoding::EvmTemplate);
        (target(it).destination, target(it).function) = (PAYEE.to_lower(), "f(uint64)".into());
    });
    let ledger = Cluster::new(ChainKind::Ledger, |_| {});
    let mut amended = cluster.amended(|it| it.vote_timeout_ms += 1);
    amended.chain.links[1]
        .justification
        .get_or_insert_default()
        .calls = two.clone();
    let (good, invalid) = ("decided", "NOT_PROVEN");
    vec![
        with_calls("a batch of two calls", good, &two),
        with_calls("a batch of one call", good, &call(PAYEE, 4)),
        with_calls("a batch of 256 calls", good, &call(PAYEE, 0).repeat(256)),
        with_calls("a batch of 257 calls", invalid, &call(PAYEE, 0).repeat(257)),
        with_calls("a batch of 48 KiB", good, &call(PAYEE, 49_152 - 85)),
        with_calls(
            "a batch of 48 KiB and a byte",
            invalid,
            &call(PAYEE, 49_153 - 85),
        ),
        with_calls("a batch of no calls", invalid, &[]),
        with_calls(
            "a batch whose last call is cut off",
            invalid,
            &two[..two.len() - 1],
        ),
        with_calls(
            "a batch with a byte after its calls",
            invalid,
            &[&two[..], &[0]].concat(),
        ),
        with_calls("a batch with a delegate call", invalid, &changed(0, 1)),
        with_calls("a batch that sends 2^128 wei", invalid, &changed(36, 1)),
        with_calls(
            "a batch with an enormous length of data",
            invalid,
            &changed(53, 1),
        ),
        with_calls(
            "a batch that calls the Safe",
            invalid,
            &[call(PAYEE, 0), call(account, 4)].concat(),
        ),
        with_calls(
            "a batch that calls the courier",
            invalid,
            &[call(PAYEE, 0), call(COURIER.address, 64)].concat(),
        ),
        with_calls(
            "a batch that calls the zero address",
            invalid,
            &[call(PAYEE, 0), call(ChainAddress::ZERO, 0)].concat(),
        ),
        with_value("a batch in the place of another", good, |it| {
            it.again = "inv-0".into()
        }),
        with_value("a batch in the place of a change of rules", invalid, |it| {
            it.again = "rules:2:1".into()
        }),
        with_value("a batch with the least gas", good, |it| it.gas = 100_000),
        with_value("a batch with the most gas", good, |it| it.gas = 10_000_000),
        with_value("a batch with too little gas", invalid, |it| it.gas = 99_999),
        with_value("a batch with too much gas", invalid, |it| {
            it.gas = 10_000_001
        }),
        with_value("a batch with a short hash", invalid, |it| {
            it.calls_hash.truncate(31)
        }),
        with_value("a batch with a payee", invalid, |it| it.to = PAYEE.0.into()),
        with_value("a batch with an amount", invalid, |it| it.amount = vec![1]),
        with_value("a batch with data", invalid, |it| it.data = vec![1]),
        with_value("a single call with gas", invalid, |it| {
            (it.to, it.calls_hash) = (PAYEE.0.into(), Vec::new())
        }),
        case(
            "a batch without its calls",
            invalid,
            certificate(&cluster, &batch, &two, &[]),
        ),
        case(
            "a batch with other calls",
            invalid,
            certificate(&cluster, &batch, &two, &other),
        ),
        case(
            "a batch that reserves other calls",
            invalid,
            certificate(&cluster, &batch, &other, &two),
        ),
        case(
            "a batch whose value names other calls",
            invalid,
            certificate(&cluster, &batch, &other, &other),
        ),
        case(
            "a single call with calls",
            invalid,
            certificate(&cluster, &single, &[], &two),
        ),
        case(
            "a number on the ledger with calls",
            invalid,
            certificate(&ledger, &Value::Number(1), &[], &two),
        ),
        case(
            "a batch under a template",
            invalid,
            certificate(&template, &batch, &two, &two),
        ),
        case("a change of rules with calls", "BAD_RULES", amended.abort()),
    ]
}

pub(crate) fn adoptions() -> Vec<Case> {
    let with = |first_nonce| {
        Cluster::new(ChainKind::Ethereum, |it| {
            (target(it).adopted, target(it).first_nonce) = (true, first_nonce);
            target(it).account = ChainAddress([0x5a; 20]).to_lower();
        })
    };
    let (cluster, single) = (with(5), payment(PAYEE, None));
    let safe = cluster.rules().safe().expect("a Safe").clone();
    let threshold = [abi::call(
        "changeThreshold(uint256)",
        &[abi::Arg::Word(abi::number(2_u8))],
    )];
    let handing_over = |adopted_at, change: fn(&mut RulesDocument)| {
        let safe = quorate_ethereum_rules::Safe {
            adopted_at,
            ..safe.clone()
        };
        cluster.amended_with(change, |document, _| {
            Some(safe.handover(
                2,
                &quorate_protocol::rules::digest_of(document).0,
                &threshold,
            ))
        })
    };
    let later = handing_over(Some(5), |it| it.vote_timeout_ms += 1);
    vec![
        case(
            "a payment from an adopted Safe",
            "decided",
            cluster.certificate(&single),
        ),
        case(
            "a payment before an adopted Safe's first nonce",
            "NOT_PROVEN",
            with(6).certificate(&single),
        ),
        case(
            "an adopted Safe with the first nonce 2",
            "decided",
            with(2).certificate(&single),
        ),
        bad("an adopted Safe with the first nonce 1", with(1)),
        case(
            "an adopted Safe with the last first nonce",
            "aborted",
            with(u32::MAX.into()).abort(),
        ),
        bad("an adopted Safe with a first nonce of 2^32", with(1 << 32)),
        bad(
            "an adopted account on the ledger",
            Cluster::new(ChainKind::Ledger, |it| target(it).adopted = true),
        ),
        bad(
            "an adopted account on Bitcoin",
            Cluster::new(ChainKind::Bitcoin, |it| target(it).adopted = true),
        ),
        case(
            "a payment after an adopted Safe's handover",
            "decided",
            later.certificate(&single),
        ),
        case(
            "an adopted Safe's handover with the plain marker",
            "BAD_RULES",
            handing_over(None, |it| it.vote_timeout_ms += 1).abort(),
        ),
        bad(
            "an adopted Safe whose first nonce changes",
            handing_over(Some(5), |it| target(it).first_nonce = 4),
        ),
        bad(
            "a Safe that stops being adopted",
            handing_over(Some(5), |it| {
                (target(it).adopted, target(it).first_nonce) = (false, 0)
            }),
        ),
    ]
}
