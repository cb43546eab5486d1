//! The accounts, values, decisions and changes of rules of clusters that pay in bitcoin.

use prost::Message as _;
use quorate_chains::CHAINS;
use quorate_protocol::rules::name_account;
use quorate_protocol::wire::{
    BitcoinPayment, ChainKind, ChainOutcome, ChainTarget, DecisionStatement, LedgerAsset,
    MemberRecord, ObservationStatement, Payload, PayloadEncoding, RulesDocument, VoteStatement,
};
use quorate_protocol::{Choice, Domain, Rules, TxId, Value, proof};
use serde_json::json;

use crate::case::{Case, case};
use crate::cluster::{Cluster, coin, edit, member, target};
use crate::rules::bad;

pub(crate) const NETWORKS: [&str; 4] = ["bitcoin", "testnet4", "signet", "regtest"];
pub(crate) const MAX_MONEY: u64 = 21_000_000 * 100_000_000;

/// The hexadecimal prefix of an output script, the length of its hash or key, and its suffix.
type Form = (&'static str, usize, &'static str);

pub(crate) const SCRIPTS: [(&str, Form); 5] = [
    ("P2PKH", ("76a914", 20, "88ac")),
    ("P2SH", ("a914", 20, "87")),
    ("P2WPKH", ("0014", 20, "")),
    ("P2WSH", ("0020", 32, "")),
    ("P2TR", ("5120", 32, "")),
];

/// The address of `sized(2, 21)`, which a verifier without the limit of 20 members would derive.
const UNSPENDABLE: &str = "bcrt1qyk30p0qugjvge72eup0nlyyr7nxvhdacwf33zw59a6fz8ketc4zqhn6ug2";

pub(crate) fn cases() -> Vec<Case> {
    let first = cluster(|_| {});
    let mut all = [
        accounts(),
        settings(),
        values(&first),
        decisions(&first),
        changes(&first),
        forged_changes(&first),
    ]
    .concat();
    for it in &mut all {
        it.name.insert_str(0, "Bitcoin: ");
    }
    all
}

fn cluster(change: impl FnOnce(&mut RulesDocument)) -> Cluster {
    Cluster::new(ChainKind::Bitcoin, change)
}

fn on(network: &str) -> Cluster {
    cluster(|it| target(it).chain_id = network.into())
}

fn rootless() -> Cluster {
    cluster(|it| target(it).start.clear())
}

fn sized(threshold: u32, total: usize) -> Cluster {
    cluster(|it| {
        it.threshold = threshold;
        it.members
            .extend((3..total).map(|i| member(&format!("m{i:02}"), true, |_| {})));
    })
}

/// Changes a genesis without deriving its account again.
fn edited(cluster: &Cluster, change: impl FnOnce(&mut RulesDocument)) -> Cluster {
    let mut document = cluster.document().to_vec();
    edit(&mut document, change);
    Cluster::of(document)
}

pub(crate) fn replace_carol(document: &mut RulesDocument) {
    document.members[2] = member("dave", true, |_| {});
    name_account(document, CHAINS);
}

fn replace_carol_and_root(document: &mut RulesDocument) {
    target(document).start = coin("1");
    replace_carol(document);
}

pub(crate) fn script((prefix, length, suffix): Form, byte: u8) -> Vec<u8> {
    hex::decode([prefix, &hex::encode(vec![byte; length]), suffix].concat()).expect("hexadecimal")
}

fn payment_bytes(change: impl FnOnce(&mut BitcoinPayment)) -> Vec<u8> {
    let mut payment = BitcoinPayment {
        script: script(("0014", 20, ""), 0xab),
        satoshis: 5_000_000,
        network: "regtest".into(),
    };
    change(&mut payment);
    payment.encode_to_vec()
}

pub(crate) fn payment(change: impl FnOnce(&mut BitcoinPayment)) -> Value {
    Value::Data(payment_bytes(change).into())
}

/// Carol abstains and votes for a value. This takes no payload, and only one signer whatever t is.
fn double_vote(name: &str, intended: &str, cluster: &Cluster, value: Value) -> Case {
    let cluster = cluster.saying(Domain::Vote, |it: &mut VoteStatement| {
        if it.choice == Some((&Value::Number(42)).into()) {
            it.choice = Some((&Choice::Abstention).into());
        }
    });
    case(
        name,
        intended,
        cluster.double_vote("carol", &value.into(), 0),
    )
}

fn accounts() -> Vec<Case> {
    let paid = NETWORKS.map(|network| {
        let value = payment(|it| it.network = network.into());
        case(
            &format!("a payment on {network}"),
            "decided 1",
            on(network).certificate(&value),
        )
    });
    // A script has opcodes for the numbers up to 16, and pushes larger ones as data.
    let sizes = [(16, 17), (17, 20)].map(|(t, n)| {
        double_vote(
            &format!("{t} of {n} members"),
            "lied 1",
            &sized(t, n),
            payment(|_| {}),
        )
    });
    let signet = on("signet");
    let misnamed = member("carol", true, |bytes| {
        edit(bytes, |it: &mut MemberRecord| it.chain_address[0] ^= 1);
    });
    let refused = [
        bad(
            "21 members",
            edited(&sized(2, 21), |it| target(it).account = UNSPENDABLE.into()),
        ),
        bad(
            "an unknown network",
            edited(&signet, |it| target(it).chain_id = "testnet".into()),
        ),
        bad(
            "the account of another network",
            edited(&signet, |it| target(it).chain_id = "bitcoin".into()),
        ),
        bad(
            "the account of another t",
            edited(&sized(1, 3), |it| it.threshold = 2),
        ),
        bad(
            "an account with a hidden key",
            edited(&sized(2, 4), |it| it.members.truncate(3)),
        ),
        bad(
            "an account in upper case",
            edited(&signet, |it| target(it).account.make_ascii_uppercase()),
        ),
        bad(
            "a member without a chain key",
            edited(&signet, |it| it.members[2] = member("carol", false, |_| {})),
        ),
        bad(
            "a record that names another chain key",
            cluster(|it| it.members[2] = misnamed),
        ),
    ];
    [&paid[..], &sizes, &refused].concat()
}

fn settings() -> Vec<Case> {
    let with = |intended| {
        move |name, change: fn(&mut ChainTarget)| {
            case(name, intended, cluster(|it| change(target(it))).abort())
        }
    };
    let [good, bad] = ["aborted 1", "BAD_RULES"].map(with);
    vec![
        good("the lowest settings", |it| {
            (it.confirmations, it.first_block, it.start) = (1, 0, String::new())
        }),
        good("the highest settings", |it| {
            (it.confirmations, it.first_block, it.start) = (100, u64::MAX, coin("4294967295"))
        }),
        bad("no confirmations", |it| it.confirmations = 0),
        bad("101 confirmations", |it| it.confirmations = 101),
        bad("another encoding", |it| {
            it.set_encoding(PayloadEncoding::QuorateV1)
        }),
        bad("a first nonce", |it| it.first_nonce = 1),
        bad("call gas", |it| it.call_gas = 100_000),
        bad("a destination", |it| it.destination = "x".into()),
        bad("a function", |it| it.function = "f(uint64)".into()),
        bad("assets", |it| {
            it.ledger_assets.push(LedgerAsset {
                symbol: "USD".into(),
                decimals: 2,
                balance: "1".into(),
            })
        }),
        bad("a root in upper case", |it| it.start.make_ascii_uppercase()),
        bad("a root with a long id", |it| it.start.insert_str(0, "ab")),
        bad("a root with a line end", |it| it.start.push('\n')),
        bad("a root without an output", |it| it.start = coin("")),
        bad("a root with a leading zero", |it| it.start = coin("01")),
        bad("a root with the output 2^32", |it| {
            it.start = coin("4294967296")
        }),
    ]
}

/// Values at the limits of what can be paid, each with whether it can.
fn edge_values() -> Vec<(&'static str, bool, Value)> {
    let to = |form| payment(|it| it.script = script(form, 2));
    let of = |satoshis| payment(|it| it.satoshis = satoshis);
    let longer = |tail: [u8; 2]| Value::Data([&payment_bytes(|_| {})[..], &tail].concat().into());
    vec![
        ("the least amount", true, of(546)),
        ("21 million bitcoin", true, of(MAX_MONEY)),
        ("dust", false, of(545)),
        ("more than 21 million bitcoin", false, of(MAX_MONEY + 1)),
        ("2^64 - 1 satoshis", false, of(u64::MAX)),
        ("a value with an unknown field", false, longer([0x78, 1])),
        (
            "a value without a network",
            false,
            payment(|it| it.network.clear()),
        ),
        (
            "a value for the network \"constructor\"",
            false,
            payment(|it| it.network = "constructor".into()),
        ),
        ("no script", false, to(("", 0, ""))),
        ("OP_RETURN", false, to(("6a14", 20, ""))),
        ("a bare public key", false, to(("21", 33, "ac"))),
        (
            "witness version 1 with 20 bytes",
            false,
            to(("5114", 20, "")),
        ),
        ("witness version 2", false, to(("5220", 32, ""))),
        (
            "a script with a further byte",
            false,
            to(("0014", 20, "0a")),
        ),
        (
            "P2SH with another last opcode",
            false,
            to(("a914", 20, "88")),
        ),
    ]
}

/// The edge values, and each kind of address on each network. Base58 treats leading zeros apart.
pub(crate) fn fixed_values() -> Vec<(String, Value)> {
    let mut all: Vec<_> = edge_values()
        .into_iter()
        .map(|(name, _, value)| (name.to_owned(), value))
        .collect();
    for network in NETWORKS {
        for (kind, form) in SCRIPTS {
            all.extend([0, 0xfe].map(|byte| {
                let value =
                    payment(|it| (it.script, it.network) = (script(form, byte), network.into()));
                (format!("{kind} of the byte {byte} on {network}"), value)
            }));
        }
    }
    all
}

/// The payee and the amount that Rust reads from each value.
pub(crate) fn readings(values: &[(String, Value)]) -> Vec<serde_json::Value> {
    let clusters = NETWORKS.map(on);
    let one = |(name, value): &(String, Value)| {
        let Value::Data(bytes) = value else {
            unreachable!("a payment is bytes")
        };
        let read = clusters.iter().map(Cluster::rules).find_map(|rules| {
            let (paid, network) = (rules.payment(value)?, &rules.chain().chain_id);
            Some(format!("{network} {} {}", paid.payee?, paid.units))
        });
        json!({
            "case": name,
            "expected": read.as_deref().unwrap_or("REFUSED"),
            "value": hex::encode(bytes),
        })
    };
    values.iter().map(one).collect()
}

fn values(first: &Cluster) -> Vec<Case> {
    let kinds = SCRIPTS.map(|(kind, form)| (kind, true, payment(|it| it.script = script(form, 2))));
    let others = [
        ("a number", false, Value::Number(5_000)),
        (
            "a value for another network",
            false,
            payment(|it| it.network = "signet".into()),
        ),
    ];
    let one = |(name, is_payable, value): (&str, bool, Value)| {
        let intended = if is_payable { "decided" } else { "NOT_PROVEN" };
        case(name, intended, first.certificate(&value))
    };
    let unusable = [
        double_vote(
            "a double vote with dust",
            "NOT_PROVEN",
            first,
            payment(|it| it.satoshis = 545),
        ),
        case(
            "a payment without a root",
            "NOT_PROVEN",
            rootless().certificate(&payment(|_| {})),
        ),
    ];
    kinds
        .into_iter()
        .chain(edge_values())
        .chain(others)
        .map(one)
        .chain(unusable)
        .collect()
}

fn decisions(first: &Cluster) -> Vec<Case> {
    let lying = |lie| first.saying::<DecisionStatement>(Domain::Decision, lie);
    let paid =
        |name, cluster: &Cluster| case(name, "NOT_PROVEN", cluster.certificate(&payment(|_| {})));
    let (tx_id, digest) = (TxId::rules(2, 1), Value::Data([1; 32].into()));
    let change = |name, intended, cluster: &Cluster, payload| {
        let decided = cluster.decide(&tx_id, &digest, payload);
        case(
            name,
            intended,
            proof::certificate(cluster.chain.clone(), decided),
        )
    };
    let elsewhere = lying(|it| it.reservation.get_or_insert_default().account.push('q'));
    let empty = lying(|it| it.reservation = Some(Default::default()));
    let addressed = lying(|it| {
        let payload = &mut it.reservation.get_or_insert_default().payload;
        edit(payload, |it: &mut Payload| it.destination.push('q'));
    });
    let mut approved = first.decide(&tx_id, &digest, Some(vec![1; 32]));
    approved.decisions[0].approval = vec![27; 65];
    vec![
        paid("no reservation", &lying(|it| it.reservation = None)),
        paid("a payment from another account", &elsewhere),
        paid("a payload with a destination", &addressed),
        case(
            "a decision with an approval",
            "NOT_PROVEN",
            proof::certificate(first.chain.clone(), approved),
        ),
        change("a change without a reservation", "decided 1", first, None),
        change(
            "a change whose payload ends with its digest",
            "decided 1",
            first,
            Some([&[2][..], &[1; 32]].concat()),
        ),
        change(
            "a change whose payload only begins with its digest",
            "NOT_PROVEN",
            first,
            Some([&[1; 32][..], &[2]].concat()),
        ),
        change(
            "a change with a short payload",
            "NOT_PROVEN",
            first,
            Some(vec![1; 16]),
        ),
        change(
            "a change with an empty reservation",
            "NOT_PROVEN",
            &empty,
            None,
        ),
        change(
            "a change from another account",
            "NOT_PROVEN",
            &elsewhere,
            Some(vec![1; 32]),
        ),
    ]
}

fn changes(first: &Cluster) -> Vec<Case> {
    let paid =
        |name, cluster: Cluster| case(name, "decided", cluster.certificate(&payment(|_| {})));
    let second = first.amended(replace_carol).by(&["alice", "dave"]);
    let third = second.amended(|it| {
        it.threshold = 1;
        name_account(it, CHAINS);
    });
    vec![
        paid(
            "new settings for the same account",
            first.amended(|it| it.vote_timeout_ms += 1),
        ),
        paid("a handover to new members", second),
        paid("a second handover, to another t", third.by(&["dave"])),
        paid(
            "new members with a new root",
            first.amended(replace_carol_and_root),
        ),
        paid(
            "new members, and then the first root",
            rootless()
                .amended(replace_carol)
                .amended(|it| target(it).start = coin("0")),
        ),
    ]
}

/// The payload that would hand the coins to these rules, whether or not they need a handover.
fn handover(next: &Rules) -> Option<Vec<u8>> {
    handover_to(&next.chain().account, next)
}

fn handover_to(account: &str, next: &Rules) -> Option<Vec<u8>> {
    let payload = Payload {
        cluster_id: next.cluster_id().0.into(),
        tx_id: String::new(),
        destination: account.into(),
        value: Some((&proof::rules_value(next.digest())).into()),
    };
    Some(payload.encode_to_vec())
}

fn forged_changes(first: &Cluster) -> Vec<Case> {
    let unseen = |mut cluster: Cluster| {
        cluster.chain.links[1].observations.clear();
        cluster
    };
    let mut observed = first.amended(|_| {});
    observed.chain.links[1].observations = first
        .amended(replace_carol)
        .chain
        .links
        .remove(1)
        .observations;
    let reverted = first.saying(Domain::Observation, |it: &mut ObservationStatement| {
        it.set_outcome(ChainOutcome::Reverted)
    });
    let old = &first.rules().chain().account;
    vec![
        bad(
            "new members with the old account",
            first.amended(|it| it.members.truncate(2)),
        ),
        bad(
            "another network with the same account",
            on("signet").amended(|it| target(it).chain_id = "testnet4".into()),
        ),
        bad(
            "a missing handover",
            first.amended_with(replace_carol, |_| None),
        ),
        bad(
            "a handover to another address",
            first.amended_with(replace_carol, |next| handover_to(old, next)),
        ),
        bad(
            "a handover that nobody saw",
            unseen(first.amended(replace_carol)),
        ),
        bad("a handover that failed", reverted.amended(replace_carol)),
        bad(
            "a handover to the same account",
            first.amended_with(|_| {}, handover),
        ),
        bad(
            "a needless handover that nobody saw",
            unseen(first.amended_with(|_| {}, handover)),
        ),
        bad(
            "a handover beside a new root",
            first.amended_with(replace_carol_and_root, handover),
        ),
        bad(
            "a handover without a root",
            rootless().amended_with(replace_carol, handover),
        ),
        bad("observations without a handover", observed),
    ]
}
