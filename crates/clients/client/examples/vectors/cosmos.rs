//! The accounts, values and handovers of clusters that pay on a Cosmos SDK chain.

use quorate_protocol::Value;
use quorate_protocol::wire::{ChainKind, ChainTarget, CosmosNetwork, CosmosPayment};

use crate::attempts::{
    self, data, destination, handing_over, longer, moving, paying, replace_carol_and, sized,
    targeting,
};
use crate::case::{Case, case};
use crate::cluster::{Cluster, target};
use crate::rules::bad;

const KIND: ChainKind = ChainKind::Cosmos;
pub(crate) const CHAIN_ID: &str = "cosmoshub-4";
pub(crate) const IBC: &str = "ibc/27394FB092D2ECCD56123C74F36E4C1F926001CEADA9CA97EA622B25F41E5EB2";

/// Addresses in which every byte is 0xab, each with whether it can be paid.
const PAYEES: [(&str, bool, &str); 10] = [
    (
        "a payee of 20 bytes",
        true,
        "cosmos14w46h2at4w46h2at4w46h2at4w46h2atuw643a",
    ),
    (
        "a payee of 32 bytes",
        true,
        "cosmos14w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w4s4q96q7",
    ),
    (
        "a payee of 19 bytes",
        false,
        "cosmos14w46h2at4w46h2at4w46h2at4w46h2cqkm3xw",
    ),
    (
        "a payee of 21 bytes",
        false,
        "cosmos14w46h2at4w46h2at4w46h2at4w46h2at4v9nu2jn",
    ),
    (
        "a payee of 33 bytes",
        false,
        "cosmos14w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w46knmjydt",
    ),
    (
        "a payee whose padding is not zero",
        false,
        "cosmos14w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w43gk30av",
    ),
    (
        "a payee in Bech32m",
        false,
        "cosmos14w46h2at4w46h2at4w46h2at4w46h2atfj2e5l",
    ),
    (
        "a payee on another chain",
        false,
        "osmo14w46h2at4w46h2at4w46h2at4w46h2at54f980",
    ),
    (
        "a validator as the payee",
        false,
        "cosmosvaloper14w46h2at4w46h2at4w46h2at4w46h2ate6wqaw",
    ),
    ("a payee without data", false, "cosmos1550dq7"),
];

/// An address of 32 bytes with the longest prefix.
const LONGEST: &str =
    "zzzzzzzzzzzzzzzzzzzz14w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w46h2at4w4swas8rj";

pub(crate) fn cases() -> Vec<Case> {
    let first = Cluster::new(KIND, |_| {});
    let own = [
        accounts(&first),
        settings(),
        values(&first),
        changes(&first),
    ];
    attempts::cases("Cosmos", &first, &own)
}

pub(crate) fn network() -> CosmosNetwork {
    CosmosNetwork {
        prefix: "cosmos".into(),
        denom: "uatom".into(),
        symbol: "ATOM".into(),
        decimals: 6,
    }
}

fn network_of(chain: &mut ChainTarget) -> &mut CosmosNetwork {
    chain.cosmos.get_or_insert_default()
}

pub(crate) fn payment(change: impl FnOnce(&mut CosmosPayment)) -> Value {
    let mut payment = CosmosPayment {
        payee: PAYEES[0].2.into(),
        denom: "uatom".into(),
        amount: "1500000".into(),
        memo: String::new(),
        chain_id: CHAIN_ID.into(),
    };
    change(&mut payment);
    data(&payment)
}

fn accounts(first: &Cluster) -> Vec<Case> {
    let sizes = [
        (4, 7, "lied 1"),
        (3, 4, "lied 1"),
        (5, 8, "BAD_RULES"),
        (2, 4, "BAD_RULES"),
        (1, 3, "BAD_RULES"),
    ];
    let sizes = sizes.map(|(t, n, intended)| {
        let name = format!("{t} of {n} members");
        attempts::double_vote(&name, intended, &sized(KIND, t, n), payment(|_| {}))
    });
    let foreign = attempts::edited(first, |it| network_of(target(it)).prefix = "osmo".into());
    [&sizes[..], &[bad("the account of another prefix", foreign)]].concat()
}

fn settings() -> Vec<Case> {
    let bad = |name, change: fn(&mut ChainTarget)| bad(name, targeting(KIND, change));
    let on = |chain_id: &str, prefix: &str, denom: &str, symbol: &str, decimals| {
        let network = CosmosNetwork {
            prefix: prefix.into(),
            denom: denom.into(),
            symbol: symbol.into(),
            decimals,
        };
        targeting(KIND, |it| {
            (it.chain_id, it.cosmos) = (chain_id.into(), Some(network))
        })
    };
    // The network's own denomination need not have the form of an IBC hash.
    let (chain_id, denom) = (
        "aZ9._-".repeat(8) + "ab",
        format!("ibc/{}", "a".repeat(124)),
    );
    let highest = on(&chain_id, &"z".repeat(20), &denom, "TwelveLetter", 18);
    let value = payment(|it| (it.payee, it.denom, it.chain_id) = (LONGEST.into(), denom, chain_id));
    vec![
        case(
            "the lowest settings",
            "aborted 1",
            on("1", "a", "abc", "a", 0).abort(),
        ),
        case(
            "a prefix with digits and signs",
            "aborted 1",
            on("1", "1a:@_-", "abc", "a", 0).abort(),
        ),
        paying(&highest, ("the highest settings", true, value)),
        bad("no network", |it| it.cosmos = None),
        bad("no chain id", |it| it.chain_id.clear()),
        bad("a chain id of 51 characters", |it| {
            it.chain_id = "a".repeat(51)
        }),
        bad("a chain id with a slash", |it| it.chain_id.push('/')),
        bad("a prefix of 21 letters", |it| {
            network_of(it).prefix = "a".repeat(21)
        }),
        bad("a prefix with a point", |it| {
            network_of(it).prefix.push('.')
        }),
        bad("a prefix in upper case", |it| {
            network_of(it).prefix.make_ascii_uppercase()
        }),
        bad("a short native denomination", |it| {
            network_of(it).denom.truncate(2)
        }),
        bad("no symbol", |it| network_of(it).symbol.clear()),
        bad("a symbol of 13 letters", |it| {
            network_of(it).symbol = "A".repeat(13)
        }),
        bad("a symbol with a digit", |it| {
            network_of(it).symbol.push('2')
        }),
        bad("19 decimals", |it| network_of(it).decimals = 19),
        bad("2^31 decimals", |it| network_of(it).decimals = 1 << 31),
    ]
}

/// Values at the limits of what can be paid, each with whether it can.
pub(crate) fn edge_values() -> Vec<(&'static str, bool, Value)> {
    let to = |payee: &str| payment(|it| it.payee = payee.into());
    let of = |amount: &str| payment(|it| it.amount = amount.into());
    let denom = |denom: &str| payment(|it| it.denom = denom.into());
    let memo = |memo: &str| payment(|it| it.memo = memo.into());
    let payee = PAYEES[0].2;
    let mut all = vec![
        ("a payee in upper case", false, to(&payee.to_uppercase())),
        (
            "a payee with a typing error",
            false,
            to(&payee.replacen('4', "5", 1)),
        ),
        ("a payee after a space", false, to(&format!(" {payee}"))),
        ("no payee", false, to("")),
        ("the least amount", true, of("1")),
        ("an amount of 38 digits", true, of(&"9".repeat(38))),
        ("an amount of 39 digits", false, of(&"1".repeat(39))),
        ("an amount of zero", false, of("0")),
        ("an amount with a leading zero", false, of("01")),
        ("an amount with a sign", false, of("+1")),
        ("an amount with a line end", false, of("1\n")),
        ("an amount with an Arabic digit", false, of("1\u{661}")),
        ("an IBC denomination", true, denom(IBC)),
        (
            "a denomination with every sign",
            true,
            denom("Factory/a:b.c_d-9"),
        ),
        (
            "a denomination that begins with IBC/",
            true,
            denom("IBC/ab"),
        ),
        ("a denomination of 3 characters", true, denom("abc")),
        (
            "a denomination of 128 characters",
            true,
            denom(&"a".repeat(128)),
        ),
        ("a denomination of 2 characters", false, denom("ab")),
        (
            "a denomination of 129 characters",
            false,
            denom(&"a".repeat(129)),
        ),
        (
            "a denomination that begins with a digit",
            false,
            denom("1inch"),
        ),
        ("a denomination before a space", false, denom("uusdc ")),
        (
            "an IBC hash in lower case",
            false,
            denom(&IBC.to_lowercase()),
        ),
        ("a short IBC hash", false, denom(&IBC[..67])),
        ("a long IBC hash", false, denom(&format!("{IBC}0"))),
        (
            "a memo with every character",
            true,
            memo(&String::from_iter((' '..='~').rev().chain(['x']))),
        ),
        ("a memo of 256 characters", true, memo(&"7".repeat(256))),
        ("a memo of 257 characters", false, memo(&"7".repeat(257))),
        ("a memo after a space", false, memo(" 7")),
        ("a memo before a space", false, memo("7 ")),
        ("a memo with a line end", false, memo("7\n")),
        ("a memo with DEL", false, memo("7\x7f")),
        ("a memo that is not ASCII", false, memo("é")),
        ("a memo after a byte order mark", false, memo("\u{feff}7")),
        (
            "a value for another network",
            false,
            payment(|it| it.chain_id.push('4')),
        ),
        (
            "a value with an unknown field",
            false,
            longer(&of("1"), &[0x78, 1]),
        ),
        (
            "a value with an empty memo written out",
            false,
            longer(&of("1"), &[0x22, 0]),
        ),
    ];
    all.extend(PAYEES.map(|(name, is_payable, payee)| (name, is_payable, to(payee))));
    all
}

fn values(first: &Cluster) -> Vec<Case> {
    edge_values()
        .into_iter()
        .map(|it| paying(first, it))
        .collect()
}

fn changes(first: &Cluster) -> Vec<Case> {
    let with = |other: &str| vec!["uatom".to_owned(), other.into()];
    let many = |count| {
        Vec::from_iter(
            (1..count)
                .map(|i| format!("token{i}"))
                .chain(["uatom".into()]),
        )
    };
    let lists = [
        ("the native asset alone", true, many(1)),
        ("32 denominations", true, many(32)),
        ("denominations in both cases", true, with("Zinc")),
        ("an IBC hash in lower case", true, with(&IBC.to_lowercase())),
        ("33 denominations", false, many(33)),
        ("a token without the native asset", false, vec![IBC.into()]),
        ("a denomination with a space", false, with("one two")),
    ];
    let changed = |name, change: fn(&mut CosmosNetwork)| {
        bad(name, first.amended(|it| change(network_of(target(it)))))
    };
    let prefix = replace_carol_and(|it| network_of(it).prefix = "osmo".into());
    let others = [
        changed("another native denomination", |it| {
            it.denom = "stake".into()
        }),
        changed("another symbol", |it| it.symbol = "MUON".into()),
        changed("other decimals", |it| it.decimals = 0),
        bad("another prefix", handing_over(first, prefix, destination)),
        bad(
            "another chain id",
            first.amended(|it| target(it).chain_id.push('4')),
        ),
    ];
    [&lists.map(|it| moving(first, it))[..], &others].concat()
}
