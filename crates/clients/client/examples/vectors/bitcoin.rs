//! The accounts, values, decisions and changes of rules of clusters that pay in bitcoin.

use quorate_protocol::Value;
use quorate_protocol::wire::{BitcoinPayment, ChainKind, ChainTarget, RulesDocument};

use crate::attempts::{
    self, data, destination, double_vote, edited, handing_over, reading, replace_carol, sized,
};
use crate::case::{Case, case};
use crate::cluster::{Cluster, coin, target};
use crate::rules::bad;

const KIND: ChainKind = ChainKind::Bitcoin;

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

/// The address of `sized(KIND, 2, 21)`, which a verifier without the limit of 20 members would derive.
const UNSPENDABLE: &str = "bcrt1qyk30p0qugjvge72eup0nlyyr7nxvhdacwf33zw59a6fz8ketc4zqhn6ug2";

pub(crate) fn cases() -> Vec<Case> {
    let first = cluster(|_| {});
    let own = [accounts(), settings(), values(&first), changes(&first)];
    attempts::cases("Bitcoin", &first, &own)
}

fn cluster(change: impl FnOnce(&mut RulesDocument)) -> Cluster {
    Cluster::new(KIND, change)
}

fn on(network: &str) -> Cluster {
    cluster(|it| target(it).chain_id = network.into())
}

fn rootless() -> Cluster {
    cluster(|it| target(it).start.clear())
}

fn replace_carol_and_root(document: &mut RulesDocument) {
    target(document).start = coin("1");
    replace_carol(document);
}

pub(crate) fn script((prefix, length, suffix): Form, byte: u8) -> Vec<u8> {
    hex::decode([prefix, &hex::encode(vec![byte; length]), suffix].concat()).expect("hexadecimal")
}

pub(crate) fn payment(change: impl FnOnce(&mut BitcoinPayment)) -> Value {
    let mut payment = BitcoinPayment {
        script: script(("0014", 20, ""), 0xab),
        satoshis: 5_000_000,
        network: "regtest".into(),
    };
    change(&mut payment);
    data(&payment)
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
            &sized(KIND, t, n),
            payment(|_| {}),
        )
    });
    let signet = on("signet");
    let refused = [
        bad(
            "21 members",
            edited(&sized(KIND, 2, 21), |it| {
                target(it).account = UNSPENDABLE.into()
            }),
        ),
        bad(
            "an unknown network",
            edited(&signet, |it| target(it).chain_id = "testnet".into()),
        ),
        bad(
            "the account of another network",
            edited(&signet, |it| target(it).chain_id = "bitcoin".into()),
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
        bad("a Cosmos network", |it| {
            it.cosmos = Some(Default::default())
        }),
        bad("101 confirmations", |it| it.confirmations = 101),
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
    vec![
        ("the least amount", true, of(546)),
        ("21 million bitcoin", true, of(MAX_MONEY)),
        ("dust", false, of(545)),
        ("more than 21 million bitcoin", false, of(MAX_MONEY + 1)),
        ("2^64 - 1 satoshis", false, of(u64::MAX)),
        (
            "a value with an unknown field",
            false,
            attempts::longer(&payment(|_| {}), &[0x78, 1]),
        ),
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
        let read = clusters.iter().map(Cluster::rules).find_map(|rules| {
            let (paid, network) = (rules.payment(value)?, &rules.chain().chain_id);
            Some(format!("{network} {} {}", paid.payee?, paid.units))
        });
        reading(name, value, read)
    };
    values.iter().map(one).collect()
}

fn values(first: &Cluster) -> Vec<Case> {
    let kinds = SCRIPTS.map(|(kind, form)| (kind, true, payment(|it| it.script = script(form, 2))));
    let foreign = payment(|it| it.network = "signet".into());
    let others = [("a value for another network", false, foreign)];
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
        .map(|it| attempts::paying(first, it))
        .chain(unusable)
        .collect()
}

fn changes(first: &Cluster) -> Vec<Case> {
    vec![
        attempts::paid(
            "new members with a new root",
            &first.amended(replace_carol_and_root),
        ),
        attempts::paid(
            "new members, and then the first root",
            &rootless()
                .amended(replace_carol)
                .amended(|it| target(it).start = coin("0")),
        ),
        bad(
            "another network with the same account",
            on("signet").amended(|it| target(it).chain_id = "testnet4".into()),
        ),
        bad(
            "a handover beside a new root",
            handing_over(first, replace_carol_and_root, destination),
        ),
        bad(
            "a handover without a root",
            handing_over(&rootless(), replace_carol, destination),
        ),
        bad(
            "the assets of a handover",
            first.amended(|it| {
                replace_carol_and_root(it);
                target(it).handover_assets = vec!["BTC".into()];
            }),
        ),
    ]
}
