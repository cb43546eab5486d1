//! The cases that all chains with attempts share: Bitcoin, Cosmos and Solana.

use prost::Message;
use quorate_chains::CHAINS;
use quorate_protocol::rules::{digest_of, name_account};
use quorate_protocol::wire::{
    ChainKind, ChainOutcome, ChainTarget, DecisionStatement, LedgerAsset, MemberRecord,
    ObservationStatement, Payload, PayloadEncoding, RulesDocument, VoteStatement,
};
use quorate_protocol::{Choice, Domain, TxId, Value, proof};
use serde_json::json;

use crate::case::{Case, case};
use crate::cluster::{Cluster, edit, member, member_on, target};
use crate::rules::bad;
use crate::{bitcoin, cosmos, solana};

/// Adds the shared cases to a chain's own, and puts the chain's name before each.
pub(crate) fn cases(name: &str, first: &Cluster, own: &[Vec<Case>]) -> Vec<Case> {
    let shared = [
        accounts(first),
        settings(kind_of(first)),
        decisions(first),
        changes(first),
    ];
    let mut all = [own.concat(), shared.concat()].concat();
    if kind_of(first) != ChainKind::Bitcoin {
        all.extend(unanchored(first));
    }
    for it in &mut all {
        it.name = format!("{name}: {}", it.name);
    }
    all
}

pub(crate) fn kind_of(cluster: &Cluster) -> ChainKind {
    cluster.rules().chain().kind()
}

pub(crate) fn data(message: &impl Message) -> Value {
    Value::Data(message.encode_to_vec().into())
}

pub(crate) fn bytes_of(value: &Value) -> &[u8] {
    match value {
        Value::Data(bytes) => bytes,
        Value::Number(_) => unreachable!("a payment is bytes"),
    }
}

/// A value that a new cluster on this chain can pay.
pub(crate) fn payment(kind: ChainKind) -> Value {
    match kind {
        ChainKind::Cosmos => cosmos::payment(|_| {}),
        ChainKind::Solana => solana::payment(|_| {}),
        _ => bitcoin::payment(|_| {}),
    }
}

/// A value with further bytes, which no canonical message has.
pub(crate) fn longer(value: &Value, tail: &[u8]) -> Value {
    Value::Data([bytes_of(value), tail].concat().into())
}

pub(crate) fn paid(name: &str, cluster: &Cluster) -> Case {
    paying(cluster, (name, true, payment(kind_of(cluster))))
}

pub(crate) fn paying(cluster: &Cluster, (name, is_payable, value): (&str, bool, Value)) -> Case {
    let intended = if is_payable { "decided" } else { "NOT_PROVEN" };
    case(name, intended, cluster.certificate(&value))
}

/// One case in a file of values, with what Rust reads from the value.
pub(crate) fn reading(name: &str, value: &Value, read: Option<String>) -> serde_json::Value {
    json!({
        "case": name,
        "expected": read.as_deref().unwrap_or("REFUSED"),
        "value": hex::encode(bytes_of(value)),
    })
}

pub(crate) fn sized(kind: ChainKind, threshold: u32, total: usize) -> Cluster {
    Cluster::new(kind, |it| {
        it.threshold = threshold;
        it.members
            .extend((3..total).map(|i| member_on(kind, &format!("m{i:02}"), |_| {})));
    })
}

/// A genesis with a changed chain target, from which its account is derived.
pub(crate) fn targeting(kind: ChainKind, change: impl FnOnce(&mut ChainTarget)) -> Cluster {
    Cluster::new(kind, |it| change(target(it)))
}

/// Changes a genesis without deriving its account again.
pub(crate) fn edited(cluster: &Cluster, change: impl FnOnce(&mut RulesDocument)) -> Cluster {
    let mut document = cluster.document().to_vec();
    edit(&mut document, change);
    Cluster::of(document)
}

/// Carol abstains and votes for a value. This takes no payload, and only one signer whatever t is.
pub(crate) fn double_vote(name: &str, intended: &str, cluster: &Cluster, value: Value) -> Case {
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

/// Derives the account again, and asks for a handover to it.
fn move_account(document: &mut RulesDocument) {
    let (epoch, chain) = (document.epoch, target(document));
    let assets = match chain.kind() {
        ChainKind::Cosmos => Some([cosmos::IBC, "uatom"]),
        ChainKind::Solana => Some(["SOL", solana::MINT]),
        _ => None,
    };
    if let Some(assets) = assets {
        (chain.start, chain.handover_assets) =
            (format!("{epoch}/0"), assets.map(Into::into).into());
    }
    name_account(document, CHAINS);
}

pub(crate) fn replace_carol(document: &mut RulesDocument) {
    document.members[2] = member_on(target(document).kind(), "dave", |_| {});
    move_account(document);
}

/// Replaces Carol, changes the chain target, and derives the account from the result.
pub(crate) fn replace_carol_and(
    change: impl FnOnce(&mut ChainTarget),
) -> impl FnOnce(&mut RulesDocument) {
    |document| {
        replace_carol(document);
        change(target(document));
        name_account(document, CHAINS);
    }
}

/// The destination of a handover to this chain target.
pub(crate) fn destination(chain: &ChainTarget) -> String {
    [std::slice::from_ref(&chain.account), &chain.handover_assets]
        .concat()
        .join(" ")
}

/// Decides a document with a handover, whether or not the document is valid or needs one.
pub(crate) fn handing_over(
    first: &Cluster,
    change: impl FnOnce(&mut RulesDocument),
    to: impl FnOnce(&ChainTarget) -> String,
) -> Cluster {
    first.amended_with(change, |document, _| {
        let payload = Payload {
            cluster_id: first.rules().cluster_id().0.into(),
            tx_id: String::new(),
            destination: to(&RulesDocument::decode(document).ok()?.chain?),
            value: Some((&proof::rules_value(digest_of(document))).into()),
        };
        Some(payload.encode_to_vec())
    })
}

/// A handover of these assets, which are sorted first.
pub(crate) fn moving(
    first: &Cluster,
    (name, is_valid, mut assets): (&str, bool, Vec<String>),
) -> Case {
    assets.sort();
    let next = handing_over(
        first,
        replace_carol_and(|it| it.handover_assets = assets),
        destination,
    );
    let intended = if is_valid { "aborted 2" } else { "BAD_RULES" };
    case(&format!("a handover of {name}"), intended, next.abort())
}

fn accounts(first: &Cluster) -> Vec<Case> {
    let kind = kind_of(first);
    let carol = |record| Cluster::new(kind, |it| it.members[2] = record);
    let naming =
        |change: &dyn Fn(&mut MemberRecord)| member_on(kind, "carol", |it| edit(it, change));
    let other_curve = match kind {
        ChainKind::Solana => ChainKind::Cosmos,
        _ => ChainKind::Solana,
    };
    let mut unsigned = member_on(kind, "carol", |_| {});
    unsigned.chain_signature = member_on(kind, "bob", |_| {}).chain_signature;
    // Bob's chain key signs a record with Carol's name and her other keys.
    let mut shared = member_on(kind, "bob", |bytes| {
        let own = MemberRecord::decode(&*unsigned.record).expect("a valid record");
        edit(bytes, |it: &mut MemberRecord| {
            (it.node_id, it.vote_key, it.node_key) = (own.node_id, own.vote_key, own.node_key);
        });
    });
    let own = member("carol", false, |bytes| bytes.clone_from(&shared.record));
    (shared.vote_signature, shared.node_signature) = (own.vote_signature, own.node_signature);
    vec![
        bad(
            "the account of another t",
            edited(&sized(kind, 3, 3), |it| it.threshold = 2),
        ),
        bad(
            "an account with a hidden key",
            edited(&sized(kind, 3, 4), |it| it.members.truncate(3)).by(&["alice", "bob", "carol"]),
        ),
        bad(
            "an account in upper case",
            edited(first, |it| target(it).account.make_ascii_uppercase()),
        ),
        bad(
            "a member without a chain key",
            carol(member("carol", false, |_| {})),
        ),
        bad(
            "a record that names another chain key",
            carol(naming(&|it| it.chain_address[0] ^= 1)),
        ),
        bad(
            "a chain key with a further byte",
            carol(naming(&|it| it.chain_address.push(0))),
        ),
        bad(
            "a chain key on another curve",
            carol(member_on(other_curve, "carol", |_| {})),
        ),
        bad("a chain key that has not signed", carol(unsigned)),
        bad("the chain key of another member", carol(shared)),
    ]
}

fn settings(kind: ChainKind) -> Vec<Case> {
    let bad = |name, change: fn(&mut ChainTarget)| bad(name, targeting(kind, change));
    vec![
        bad("no confirmations", |it| it.confirmations = 0),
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
    ]
}

fn decisions(first: &Cluster) -> Vec<Case> {
    let lying = |lie| first.saying::<DecisionStatement>(Domain::Decision, lie);
    let paid = |name, cluster: &Cluster| {
        case(
            name,
            "NOT_PROVEN",
            cluster.certificate(&payment(kind_of(first))),
        )
    };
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
        paying(first, ("a number", false, Value::Number(5_000))),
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
    let second = first.amended(replace_carol).by(&["alice", "dave"]);
    let signers: &[&str] = match kind_of(first) {
        ChainKind::Cosmos => &["alice", "bob", "dave"],
        _ => &["dave"],
    };
    let third = second.amended(|it| {
        it.threshold = signers.len() as u32;
        move_account(it);
    });
    let unseen = |mut cluster: Cluster| {
        cluster.chain.links[1].observations.clear();
        cluster
    };
    let mut observed = first.amended(|_| {});
    observed.chain.links[1].observations = second.chain.links[1].observations.clone();
    let reverted = first.saying(Domain::Observation, |it: &mut ObservationStatement| {
        it.set_outcome(ChainOutcome::Reverted)
    });
    let needless = handing_over(first, |_| {}, destination);
    let old = &first.rules().chain().account;
    let to_old = |it: &ChainTarget| destination(it).replace(&it.account, old);
    vec![
        paid(
            "new settings for the same account",
            &first.amended(|it| it.vote_timeout_ms += 1),
        ),
        paid("a handover to new members", &second),
        paid("a second handover, to another t", &third.by(signers)),
        bad(
            "new members with the old account",
            first.amended(|it| it.members.truncate(2)),
        ),
        bad(
            "a missing handover",
            first.amended_with(replace_carol, |_, _| None),
        ),
        bad(
            "a handover to another address",
            handing_over(first, replace_carol, to_old),
        ),
        bad(
            "a handover that nobody saw",
            unseen(first.amended(replace_carol)),
        ),
        bad("a handover that failed", reverted.amended(replace_carol)),
        bad("a handover to the same account", needless.clone()),
        bad("a needless handover that nobody saw", unseen(needless)),
        bad("observations without a handover", observed),
    ]
}

/// On Cosmos and Solana, `start` is two numbers and the document lists what a handover moves.
fn unanchored(first: &Cluster) -> Vec<Case> {
    let kind = kind_of(first);
    let starts = [
        ("0/0", true),
        ("18446744073709551615/18446744073709551615", true),
        ("", false),
        ("1", false),
        ("1/", false),
        ("01/0", false),
        ("1/00", false),
        ("1/+1", false),
        ("1/0/0", false),
        ("1/0\n", false),
        ("1/1\u{661}", false),
        ("18446744073709551616/0", false),
        ("1/18446744073709551616", false),
    ]
    .map(|(start, is_valid)| {
        let intended = if is_valid { "aborted 1" } else { "BAD_RULES" };
        let cluster = targeting(kind, |it| it.start = start.into());
        case(&format!("the start {start:?}"), intended, cluster.abort())
    });
    let assets = first
        .amended(replace_carol)
        .rules()
        .chain()
        .handover_assets
        .clone();
    let listing = |it: &mut RulesDocument| target(it).handover_assets.clone_from(&assets);
    let handed =
        |change: fn(&mut ChainTarget)| handing_over(first, replace_carol_and(change), destination);
    let bare = || replace_carol_and(|it| it.handover_assets.clear());
    let fewer = |it: &ChainTarget| format!("{} {}", it.account, it.handover_assets[0]);
    let others = [
        paid("a payment", first),
        paid("new members without a handover", &first.amended(bare())),
        paid(
            "a new start for the same members",
            &first.amended(|it| {
                target(it).start = "2/7".into();
                name_account(it, CHAINS);
            }),
        ),
        paid(
            "new settings after a handover",
            &first
                .amended(replace_carol)
                .amended(|it| target(it).handover_assets.clear()),
        ),
        bad(
            "2 confirmations",
            targeting(kind, |it| it.confirmations = 2),
        ),
        bad("a first block", targeting(kind, |it| it.first_block = 1)),
        bad(
            "Bitcoin's encoding",
            targeting(kind, |it| it.set_encoding(PayloadEncoding::BitcoinPayment)),
        ),
        bad("a genesis that lists assets", Cluster::new(kind, listing)),
        bad("assets for the same account", first.amended(listing)),
        bad(
            "a handover of assets to the same account",
            handing_over(first, listing, destination),
        ),
        bad(
            "a handover with the old start",
            handed(|it| it.start = "1/0".into()),
        ),
        bad(
            "new members with the old start",
            first.amended(replace_carol_and(|it| {
                (it.start, it.handover_assets) = ("1/0".into(), Vec::new());
            })),
        ),
        bad(
            "a handover to another network",
            handed(|it| it.chain_id = solana::MAINNET.into()),
        ),
        bad(
            "assets out of order",
            handed(|it| it.handover_assets.reverse()),
        ),
        bad(
            "an asset that is listed twice",
            handed(|it| it.handover_assets.insert(0, it.handover_assets[0].clone())),
        ),
        bad(
            "a handover that the document does not list",
            handing_over(first, bare(), destination),
        ),
        bad(
            "a handover that names no assets",
            handing_over(first, replace_carol, |it| it.account.clone()),
        ),
        bad(
            "a handover that leaves out an asset",
            handing_over(first, replace_carol, fewer),
        ),
    ];
    [&starts[..], &others].concat()
}
