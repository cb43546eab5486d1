//! The accounts, values and handovers of clusters that pay on Solana.

use prost::Message as _;
use quorate_protocol::Value;
use quorate_protocol::payment::Asset;
use quorate_protocol::wire::{ChainKind, ChainTarget, RulesDocument, SolanaPayment};

use crate::attempts::{self, data, edited, longer, moving, paying, sized, targeting};
use crate::case::{Case, case};
use crate::cluster::{Cluster, key, member_with, target};
use crate::rules::bad;
use crate::{cosmos, signatures};

const KIND: ChainKind = ChainKind::Solana;
pub(crate) const DEVNET: &str = "EtWTRABZaYq6iMfeYKouRu166VU2xqa1wcaWoxPkrZBG";
pub(crate) const MAINNET: &str = "5eykt4UsFv8P8NJdTREpY1vzqKqZKvdpKuc147dw2N9d";

/// A mint that sorts after "SOL".
pub(crate) const MINT: &str = "mSoLzYCxHdYgdzU16g5QSh3i5K3z3KZK7ytfqcJm7So";

/// The mint of wrapped SOL, in Base58 and in hexadecimal.
const WRAPPED: (&str, &str) = (
    "So11111111111111111111111111111111111111112",
    "069b8857feab8184fb687f634618c035dac439dc1aeb3b5598a0f00000000001",
);

pub(crate) fn cases() -> Vec<Case> {
    let first = Cluster::new(KIND, |_| {});
    let values = edge_values().into_iter().map(|it| paying(&first, it));
    let own = [
        accounts(&first),
        settings(),
        values.collect(),
        changes(&first),
        signatures::chain_keys(),
    ];
    attempts::cases("Solana", &first, &own)
}

pub(crate) fn payment(change: impl FnOnce(&mut SolanaPayment)) -> Value {
    let mut payment = SolanaPayment {
        payee: vec![0xab; 32],
        mint: Vec::new(),
        amount: 1_500_000_000,
        chain_id: DEVNET.into(),
    };
    change(&mut payment);
    data(&payment)
}

fn accounts(first: &Cluster) -> Vec<Case> {
    let sizes =
        [(11, 11, "lied 1"), (1, 3, "lied 1"), (7, 12, "BAD_RULES")].map(|(t, n, intended)| {
            let name = format!("{t} of {n} members");
            attempts::double_vote(&name, intended, &sized(KIND, t, n), payment(|_| {}))
        });
    let stale = |name, change: fn(&mut RulesDocument)| bad(name, edited(first, change));
    let reused = |name, owner| {
        let carol = member_with("carol", &owner, |_| {});
        case(
            name,
            "aborted 1",
            Cluster::new(KIND, |it| it.members[2] = carol).abort(),
        )
    };
    let others = [
        stale("the account of another network", |it| {
            target(it).chain_id = MAINNET.into()
        }),
        stale("the account of another start", |it| {
            target(it).start = "1/1".into()
        }),
        reused("a vote key as the chain key", key("carol", "vote")),
        reused(
            "another member's node key as the chain key",
            key("bob", "node"),
        ),
    ];
    [&sizes[..], &others].concat()
}

/// Texts that may be 32 bytes in Base58, each with whether it is.
fn hashes() -> [(&'static str, bool, String); 9] {
    [
        ("32 zeros", true, "1".repeat(32)),
        (
            "2^256 - 1",
            true,
            "JEKNVnkbo3jma5nREBBJCDoXFVeKkD56V3xKrvRmWxFG".into(),
        ),
        (
            "2^256",
            false,
            "JEKNVnkbo3jma5nREBBJCDoXFVeKkD56V3xKrvRmWxFH".into(),
        ),
        ("31 zeros", false, "1".repeat(31)),
        ("33 bytes with a leading zero", false, format!("1{MINT}")),
        ("31 bytes", false, MINT[..42].into()),
        ("a text with the digit 0", false, MINT.replace('7', "0")),
        ("a text before a space", false, format!("{MINT} ")),
        ("an empty text", false, String::new()),
    ]
}

fn settings() -> Vec<Case> {
    let ids = hashes().map(|(name, is_valid, text)| {
        let intended = if is_valid { "aborted 1" } else { "BAD_RULES" };
        let cluster = targeting(KIND, |it| it.chain_id = text);
        case(
            &format!("{name} as the chain id"),
            intended,
            cluster.abort(),
        )
    });
    let bad = |name, change: fn(&mut ChainTarget)| bad(name, targeting(KIND, change));
    let others = [
        bad("a Cosmos network", |it| it.cosmos = Some(cosmos::network())),
        bad("an empty Cosmos network", |it| {
            it.cosmos = Some(Default::default())
        }),
    ];
    [&ids[..], &others].concat()
}

/// Values at the limits of what can be paid on the devnet, each with whether it can.
pub(crate) fn edge_values() -> Vec<(&'static str, bool, Value)> {
    let to = |payee: &[u8]| payment(|it| it.payee = payee.into());
    let mint = |mint: &[u8]| payment(|it| it.mint = mint.into());
    let of = |amount| payment(|it| it.amount = amount);
    let wrapped = hex::decode(WRAPPED.1).expect("hexadecimal");
    vec![
        ("the least amount", true, of(1)),
        ("2^64 - 1 lamports", true, of(u64::MAX)),
        ("an amount of zero", false, of(0)),
        ("a payee of zeros", true, to(&[0; 32])),
        ("the mint of wrapped SOL as the payee", true, to(&wrapped)),
        ("no payee", false, to(&[])),
        ("a payee of 31 bytes", false, to(&[1; 31])),
        ("a payee of 33 bytes", false, to(&[1; 33])),
        ("a token", true, mint(&[0xff; 32])),
        ("a mint of zeros", true, mint(&[0; 32])),
        ("wrapped SOL", false, mint(&wrapped)),
        ("a mint of 31 bytes", false, mint(&[1; 31])),
        ("a mint of 33 bytes", false, mint(&[1; 33])),
        (
            "a value for another network",
            false,
            payment(|it| it.chain_id = MAINNET.into()),
        ),
        (
            "a value without a network",
            false,
            payment(|it| it.chain_id.clear()),
        ),
        (
            "a value with an unknown field",
            false,
            longer(&of(1), &[0x78, 1]),
        ),
        (
            "a value with an empty mint written out",
            false,
            longer(&of(1), &[0x12, 0]),
        ),
    ]
}

pub(crate) fn fixed_values() -> Vec<(String, Value)> {
    let all = edge_values().into_iter();
    all.map(|(name, _, value)| (name.into(), value)).collect()
}

/// What Rust reads from each value, in a cluster on the network that the value names.
pub(crate) fn readings(values: &[(String, Value)]) -> Vec<serde_json::Value> {
    let read = |value: &Value| {
        let network = SolanaPayment::decode(attempts::bytes_of(value))
            .ok()?
            .chain_id;
        let cluster = targeting(KIND, |it| it.chain_id.clone_from(&network));
        let paid = cluster.rules?.payment(value)?;
        let asset = match paid.asset? {
            Asset::Money(Some(mint)) => mint.to_string(),
            _ => "SOL".into(),
        };
        Some(format!("{network} {} {} {asset}", paid.payee?, paid.units))
    };
    let one = |(name, value): &(String, Value)| attempts::reading(name, value, read(value));
    values.iter().map(one).collect()
}

fn changes(first: &Cluster) -> Vec<Case> {
    let with = |other: &str| vec!["SOL".to_owned(), other.into()];
    let many = |count| {
        let mints = "abcdefghijkmn"
            .chars()
            .take(count)
            .map(|it| format!("{}{it}", &DEVNET[..43]));
        Vec::from_iter(mints.chain(["SOL".into()]))
    };
    let lists = [
        ("SOL alone", true, many(0)),
        ("12 mints", true, many(12)),
        ("13 mints", false, many(13)),
        ("a mint without SOL", false, vec![MINT.into()]),
        ("SOL in lower case", false, vec!["sol".into()]),
        ("wrapped SOL", false, with(WRAPPED.0)),
    ];
    let mints = hashes().map(|(name, is_valid, text)| (name, is_valid, with(&text)));
    lists
        .into_iter()
        .chain(mints)
        .map(|it| moving(first, it))
        .collect()
}
