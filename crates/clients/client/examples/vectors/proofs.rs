//! Valid and invalid proofs of each kind, under the rules of a genesis.

use prost::Message as _;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{ChainAddress, contracts::COURIER};
use quorate_protocol::wire::{
    AbortStatement, ChainKind, DecisionStatement, PayloadEncoding, PbftPhase, PbftVoteStatement,
    Proof, VoteStatement,
};
use quorate_protocol::{Choice, Domain, Value};

use crate::case::{Case, case};
use crate::cluster::{Cluster, payment, target};

pub(crate) fn cases() -> Vec<Case> {
    let ledger = Cluster::new(ChainKind::Ledger, |_| {});
    [
        recorded(),
        certificates(&ledger),
        encodings(&ledger),
        ethereum(),
        others(&ledger),
        unrelated_pbft_votes(&ledger),
    ]
    .concat()
}

/// `quorate certificate` has saved these proofs from running clusters.
fn recorded() -> Vec<Case> {
    let read =
        |name, intended, bytes: &[u8]| case(name, intended, Proof::decode(bytes).expect("a proof"));
    vec![
        read(
            "a recorded certificate",
            "decided",
            include_bytes!("recorded/ledger.proof"),
        ),
        read(
            "a recorded payment",
            "decided",
            include_bytes!("recorded/ethereum.proof"),
        ),
        read(
            "a recorded abort proof",
            "aborted",
            include_bytes!("recorded/abort.proof"),
        ),
        read(
            "recorded evidence",
            "lied",
            include_bytes!("recorded/evidence.proof"),
        ),
    ]
}

fn certificates(ledger: &Cluster) -> Vec<Case> {
    let number = Value::Number(42);
    let valid = case(
        "a certificate",
        "decided 1 inv-1 42 5 alice,bob",
        ledger.certificate(&number),
    );
    let value = |name, intended, value| case(name, intended, ledger.certificate(&value));
    let bad = |name, cluster: Cluster| case(name, "NOT_PROVEN", cluster.certificate(&number));
    let votes = |name, lie| bad(name, ledger.saying::<VoteStatement>(Domain::Vote, lie));
    let decisions = |name, lie| {
        bad(
            name,
            ledger.saying::<DecisionStatement>(Domain::Decision, lie),
        )
    };
    let unchained = Cluster::new(ChainKind::None, |it| {
        target(it).destination = "\u{feff}é".into()
    });
    vec![
        valid.clone(),
        valid.but("a wrong cluster", "WRONG_CLUSTER", |it| {
            it.cluster_id.0[0] ^= 1
        }),
        valid.but("an epoch below the minimum", "OLD_EPOCH", |it| {
            it.min_epoch = 2
        }),
        case(
            "no chain, and a text that begins with U+FEFF",
            "decided",
            unchained.certificate(&number),
        ),
        value("the number 0", "decided", Value::Number(0)),
        value("the largest number", "decided", Value::Number(u64::MAX)),
        value(
            "no bytes as the value",
            "NOT_PROVEN",
            Value::Data([].into()),
        ),
        value(
            "1,025 bytes as the value",
            "NOT_PROVEN",
            Value::Data([1; 1025].into()),
        ),
        bad("t - 1 signatures", ledger.by(&["alice"])),
        bad("t + 1 signatures", ledger.by(&["alice", "bob", "carol"])),
        bad("one signer twice", ledger.by(&["alice", "alice"])),
        bad("signers out of order", ledger.by(&["bob", "alice"])),
        bad(
            "a signer that is not a member",
            ledger.by(&["alice", "mallory"]),
        ),
        votes("votes for another cluster", |it| it.cluster_id[0] ^= 1),
        votes("votes under other rules", |it| it.rules_digest[0] ^= 1),
        votes("votes on another transaction", |it| it.tx_id.push('0')),
        votes("votes for another value", |it| {
            it.choice = Some((&Value::Number(43)).into())
        }),
        decisions("no reservation", |it| it.reservation = None),
        decisions("a nonce below the first", |it| {
            it.reservation.get_or_insert_default().nonce = 4
        }),
        decisions("another account", |it| {
            it.reservation.get_or_insert_default().account.push('2')
        }),
        decisions("another payload", |it| {
            it.reservation.get_or_insert_default().payload.push(0)
        }),
        decisions("two different nonces", |it| {
            it.reservation.get_or_insert_default().nonce += it.node_id.len() as u64
        }),
    ]
}

fn encodings(ledger: &Cluster) -> Vec<Case> {
    let valid = Case::new("", &ledger.abort());
    let proof =
        |name, change: fn(&mut Vec<u8>)| valid.but(name, "MALFORMED", |it| change(&mut it.proof));
    let signed = |name, change: fn(&mut Vec<u8>)| {
        case(
            name,
            "NOT_PROVEN",
            ledger.lying(move |_, _, bytes| change(bytes)).abort(),
        )
    };
    vec![
        proof("an empty proof", Vec::clear),
        proof("a truncated proof", |it| it.truncate(500)),
        proof("non-canonical proof: an unknown field", |it| {
            it.extend([0x78, 1])
        }),
        proof("non-canonical proof: a field in two parts", |it| {
            it.extend([0x12, 0])
        }),
        signed("non-canonical statement: an unknown field", |it| {
            it.extend([0x78, 1])
        }),
        signed("non-canonical statement: a repeated field", |it| {
            it.extend([0x28, 3])
        }),
        signed("non-canonical statement: fields out of order", |it| {
            it.rotate_right(2)
        }),
        signed("non-canonical statement: a padded varint", |it| {
            drop(it.splice(1..2, [0xa0, 0]))
        }),
    ]
}

fn ethereum() -> Vec<Case> {
    let (safe, payee) = (
        Cluster::new(ChainKind::Ethereum, |_| {}),
        ChainAddress([0xab; 20]),
    );
    let template = Cluster::new(ChainKind::Ethereum, |it| {
        target(it).set_encoding(PayloadEncoding::EvmTemplate);
        target(it).destination = payee.to_string();
        target(it).function = "updatePrice(uint256)".into();
    });
    // Evidence has no payload, so only the check of the call itself can refuse these.
    let voted = |name, intended, value: Value| {
        let cluster = safe.saying(Domain::Vote, |it: &mut VoteStatement| {
            if it.choice == Some((&Value::Number(42)).into()) {
                it.choice = Some((&Choice::Abstention).into());
            }
        });
        case(
            name,
            intended,
            cluster.double_vote("carol", &value.into(), 0),
        )
    };
    let account = safe.rules().safe().expect("a Safe").account;
    let padded = [&[0x0a, 20][..], &payee.0, &[0x12, 2, 0, 1]].concat();
    vec![
        case(
            "a payment",
            "decided",
            safe.certificate(&payment(payee, None)),
        ),
        case(
            "a repeated payment",
            "decided",
            safe.certificate(&payment(payee, Some("inv-0"))),
        ),
        case(
            "a number for a template",
            "decided",
            template.certificate(&Value::Number(u64::MAX)),
        ),
        case(
            "a call for a template",
            "NOT_PROVEN",
            template.certificate(&payment(payee, None)),
        ),
        voted("a double vote on Ethereum", "lied", payment(payee, None)),
        voted("a number instead of a call", "NOT_PROVEN", Value::Number(1)),
        voted(
            "an amount with a leading zero",
            "NOT_PROVEN",
            Value::Data(padded.into()),
        ),
        voted(
            "a call of the zero address",
            "NOT_PROVEN",
            payment(ChainAddress::ZERO, None),
        ),
        voted(
            "a call of the account",
            "NOT_PROVEN",
            payment(account, None),
        ),
        voted(
            "a call of the courier",
            "NOT_PROVEN",
            payment(COURIER.address, None),
        ),
        voted(
            "a repeated change of rules",
            "NOT_PROVEN",
            payment(payee, Some("rules:2")),
        ),
    ]
}

/// The two votes have different digests, so each change puts them in different places.
fn unrelated_pbft_votes(ledger: &Cluster) -> Vec<Case> {
    let bad = |name, lie| {
        let cluster = ledger.saying::<PbftVoteStatement>(Domain::Pbft, lie);
        case(
            name,
            "NOT_PROVEN",
            cluster.equivocation(PbftPhase::Commit, [1, 2]),
        )
    };
    vec![
        bad("PBFT votes in two views", |it| {
            it.view = it.digest[0].into()
        }),
        bad("PBFT votes for two numbers", |it| {
            it.number = it.digest[0].into()
        }),
        bad("PBFT votes in two phases", |it| {
            it.phase = it.digest[0].into()
        }),
        bad("PBFT votes in two instances", |it| {
            it.base = it.digest.clone()
        }),
    ]
}

fn others(ledger: &Cluster) -> Vec<Case> {
    let [same, other] = [42, 43].map(|it| Choice::from(Value::Number(it)));
    let bad = |name, proof| case(name, "NOT_PROVEN", proof);
    let aborts = |name, lie| {
        bad(
            name,
            ledger.saying::<AbortStatement>(Domain::Abort, lie).abort(),
        )
    };
    vec![
        case(
            "an abort proof",
            "aborted 1 inv-1 alice,bob",
            ledger.abort(),
        ),
        bad("t - 1 aborts", ledger.by(&["bob"]).abort()),
        aborts("aborts of two transactions", |it| {
            it.tx_id = it.node_id.clone()
        }),
        aborts("a tx_id that ends with a line feed", |it| {
            it.tx_id.push('\n')
        }),
        aborts("an unknown abort reason", |it| it.reason = 4),
        case(
            "a double vote",
            "lied 1 inv-1 carol",
            ledger.double_vote("carol", &other, 1_200),
        ),
        bad(
            "votes more than a lifetime apart",
            ledger.double_vote("carol", &other, 1_201),
        ),
        bad(
            "votes almost 2^64 ms apart",
            ledger.double_vote("carol", &other, u64::MAX - 1_000),
        ),
        bad("the same vote twice", ledger.double_vote("carol", &same, 1)),
        bad(
            "votes of two trustees",
            ledger.double_vote("bob", &other, 1),
        ),
        case(
            "a minority vote",
            "lied 1 inv-1 carol",
            ledger.dissent("carol", &other),
        ),
        bad(
            "an abstention as dissent",
            ledger.dissent("carol", &Choice::Abstention),
        ),
        bad("agreement as dissent", ledger.dissent("carol", &same)),
        bad("a dissenter in the majority", ledger.dissent("bob", &other)),
        case(
            "two PBFT commits",
            "lied 1 pbft:3:",
            ledger.equivocation(PbftPhase::Commit, [1, 2]),
        ),
        bad(
            "the same PBFT commit twice",
            ledger.equivocation(PbftPhase::Commit, [1, 1]),
        ),
        bad(
            "two PBFT view changes",
            ledger.equivocation(PbftPhase::ViewChange, [1, 2]),
        ),
        case(
            "an accusation",
            "accused 1 carol alice,bob",
            ledger.accusation("carol"),
        ),
        bad("an accusation by the accused", ledger.accusation("bob")),
        bad("an accusation of a stranger", ledger.accusation("mallory")),
    ]
}
