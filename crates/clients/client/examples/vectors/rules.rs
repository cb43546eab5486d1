//! Valid and invalid rules documents, and changes of rules.

use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{ChainAddress, Safe, abi};
use quorate_protocol::rules::digest_of;
use quorate_protocol::wire::{
    ChainKind, ChainOutcome, DecisionStatement, DissentPolicy, LedgerAsset, MemberRecord,
    ObservationStatement, PayloadEncoding, RulesDocument, SignedMemberRecord, SilencePolicy,
};
use quorate_protocol::{Domain, TxId, Value, proof};

use crate::case::{Case, case};
use crate::cluster::{Cluster, coin, edit, member, member_on, payment, target};

pub(crate) fn cases() -> Vec<Case> {
    [ledger(), ethereum(), settings(), ballots(), successors()].concat()
}

pub(crate) fn bad(name: &str, cluster: Cluster) -> Case {
    case(name, "BAD_RULES", cluster.abort())
}

fn ledger() -> Vec<Case> {
    let genesis = |change: fn(&mut RulesDocument)| Cluster::new(ChainKind::Ledger, change);
    let change = |it: &mut RulesDocument| {
        it.members[1] = member("bruno", false, |_| {});
        (it.vote_timeout_ms, it.settle_window_ms, it.clock_skew_ms) = (5_000, 50, 200);
        it.set_dissent(DissentPolicy::Outvote);
        it.set_silence(SilencePolicy::Ban);
    };
    let first = genesis(|_| {});
    let second = first.amended(change).by(&["bruno", "carol"]);
    let [mut unjustified, mut swapped, mut justified] = [0; 3].map(|_| second.clone());
    unjustified.chain.links[1].justification = None;
    edit(
        &mut swapped.chain.links[1].document,
        |it: &mut RulesDocument| it.clock_skew_ms += 1,
    );
    justified.chain.links[0].justification = Some(Default::default());
    let number = Value::Number(7);
    let valid = case(
        "new members, timeouts and policies",
        "decided 2",
        second.certificate(&number),
    );
    vec![
        valid.but("exactly the minimum epoch", "decided 2", |it| {
            it.min_epoch = 2
        }),
        valid,
        case(
            "an abort proof of a later epoch",
            "aborted 2 inv-1 bruno,carol",
            second.abort(),
        ),
        case(
            "a double vote within the new lifetime",
            "lied 2",
            second.double_vote("carol", &number.into(), 5_400),
        ),
        case(
            "a removed member signs",
            "NOT_PROVEN",
            second.by(&["alice", "bob"]).abort(),
        ),
        bad("forged epoch: no justification", unjustified),
        bad("forged epoch: another document was decided", swapped),
        bad(
            "forged epoch: decided by its own members",
            first.by(&["bruno", "carol"]).amended(change),
        ),
        bad(
            "forged epoch: decided by t - 1",
            first.by(&["alice"]).amended(|it| it.threshold = 1),
        ),
        bad(
            "forged epoch: a number is skipped",
            first.amended(|it| it.epoch = 3),
        ),
        bad(
            "forged epoch: another predecessor",
            first.amended(|it| it.predecessor[0] ^= 1),
        ),
        bad(
            "another kind of chain",
            first.amended(|it| {
                target(it).set_kind(ChainKind::None);
                target(it).confirmations = 0;
            }),
        ),
        bad("a genesis with a justification", justified),
        bad("a genesis that claims epoch 2", genesis(|it| it.epoch = 2)),
        bad("a threshold of 0", genesis(|it| it.threshold = 0).by(&[])),
        bad("members out of order", genesis(|it| it.members.reverse())),
        bad(
            "no proof of possession",
            genesis(|it| it.members[2].vote_signature[0] ^= 1),
        ),
    ]
}

fn ethereum() -> Vec<Case> {
    let change = |it: &mut RulesDocument| {
        it.members[2] = member("dave", true, |_| {});
        target(it).call_gas = 250_000;
    };
    let first = Cluster::new(ChainKind::Ethereum, |_| {});
    let mut second = first.amended(change);
    let third = second.amended(|it| {
        it.members.remove(0);
        it.threshold = 1;
    });
    let value = payment(ChainAddress([0xab; 20]), None);
    let paid = second.certificate(&value);
    let aborted = second.by(&["alice", "dave"]).abort();
    second.chain.links[1].observations.clear();
    let observed = |lie| {
        first
            .saying::<ObservationStatement>(Domain::Observation, lie)
            .amended(change)
    };
    let longer =
        |it: &mut DecisionStatement| it.reservation.get_or_insert_default().payload.push(0);
    let mut foreign = first.document().to_vec();
    edit(&mut foreign, |it: &mut RulesDocument| {
        target(it).account = ChainAddress([1; 20]).to_lower()
    });
    vec![
        case("a handover with new call gas", "decided 2", paid),
        case(
            "an abort proof after a handover",
            "aborted 2 inv-1 alice,dave",
            aborted,
        ),
        case(
            "two handovers",
            "decided 3",
            third.by(&["dave"]).certificate(&value),
        ),
        bad("forged epoch: nobody saw the handover", second),
        bad(
            "forged epoch: the handover reverted",
            observed(|it| it.set_outcome(ChainOutcome::Reverted)),
        ),
        bad(
            "forged epoch: another nonce was seen",
            observed(|it| it.nonce += 1),
        ),
        bad(
            "forged epoch: the observations differ",
            observed(|it| it.round = it.node_id.len() as u32),
        ),
        bad(
            "forged epoch: another handover",
            first.saying(Domain::Decision, longer).amended(change),
        ),
        bad(
            "an account that is not derived from the genesis",
            Cluster::of(foreign),
        ),
    ]
}

/// Mistakes that mutations do not find, mostly because a valid document leaves the field out.
fn settings() -> Vec<Case> {
    let on =
        |kind| move |name, change: fn(&mut RulesDocument)| bad(name, Cluster::new(kind, change));
    let [ledger, safe, none] = [ChainKind::Ledger, ChainKind::Ethereum, ChainKind::None].map(on);
    vec![
        ledger("a long settle window", |it| it.settle_window_ms = 60_001),
        ledger("call gas on the ledger", |it| target(it).call_gas = 100_000),
        ledger("a destination of 130 bytes", |it| {
            target(it).destination = "é".repeat(65)
        }),
        ledger("a chain key on the ledger", |it| {
            it.members[2] = member("carol", true, |_| {})
        }),
        ledger("one key under two names", |it| {
            it.members[2] = recorded_as("bob", |record| record.node_id.push('2'))
        }),
        none("confirmations without a chain", |it| {
            target(it).confirmations = 1
        }),
        safe("a first nonce on Ethereum", |it| target(it).first_nonce = 1),
        safe("a function without a template", |it| {
            target(it).function = "f(uint64)".into()
        }),
        safe("a template with a wrong checksum", |it| {
            target(it).set_encoding(PayloadEncoding::EvmTemplate);
            target(it).destination = format!("0x{}", "aB".repeat(20));
            target(it).function = "f(uint64)".into();
        }),
        safe("a template with a small type", |it| {
            target(it).set_encoding(PayloadEncoding::EvmTemplate);
            target(it).destination = ChainAddress([1; 20]).to_lower();
            target(it).function = "f(uint8)".into();
        }),
    ]
}

fn recorded_as(name: &str, change: fn(&mut MemberRecord)) -> SignedMemberRecord {
    member(name, false, |bytes| edit(bytes, change))
}

/// Certificates for changes of rules.
fn ballots() -> Vec<Case> {
    let [ledger, safe] =
        [ChainKind::Ledger, ChainKind::Ethereum].map(|kind| Cluster::new(kind, |_| {}));
    let decided = |cluster: &Cluster, tx_id: &str, len, payload| {
        let (tx_id, value) = (
            tx_id.parse().expect("a valid tx_id"),
            Value::Data(vec![1; len].into()),
        );
        proof::certificate(
            cluster.chain.clone(),
            cluster.decide(&tx_id, &value, payload),
        )
    };
    let bad = |name, proof| case(name, "NOT_PROVEN", proof);
    vec![
        case(
            "a change of rules",
            "decided 1",
            decided(&ledger, "rules:2:1", 32, None),
        ),
        bad(
            "a change to a later epoch",
            decided(&ledger, "rules:3:1", 32, None),
        ),
        bad(
            "a try with a leading zero",
            decided(&ledger, "rules:2:01", 32, None),
        ),
        bad(
            "a change to a short digest",
            decided(&ledger, "rules:2:1", 31, None),
        ),
        bad(
            "a reservation for a change",
            decided(&ledger, "rules:2:1", 32, Some(vec![1])),
        ),
        bad(
            "a change without a handover",
            decided(&safe, "rules:2:1", 32, None),
        ),
        bad(
            "a handover without a marker",
            decided(&safe, "rules:2:1", 32, Some(vec![1])),
        ),
    ]
}

/// Documents for which t members have voted, and which still do not come into force.
fn successors() -> Vec<Case> {
    let first = Cluster::new(ChainKind::Ledger, |_| {});
    let [mut ordinary, mut observed] = [0; 2].map(|_| first.amended(|_| {}));
    let tx_id = TxId::new("inv-1").expect("a valid tx_id");
    let value = proof::rules_value(digest_of(ordinary.document()));
    let payload = first.rules().payload(&tx_id, &value);
    ordinary.chain.links[1].justification = Some(first.decide(&tx_id, &value, Some(payload)));
    observed.chain.links[1]
        .observations
        .push(Default::default());
    let renamed = first.amended(|it| {
        it.cluster_name.push('2');
        it.members = ["alice", "bob"]
            .map(|name| recorded_as(name, |it| it.cluster_name.push('2')))
            .into();
    });
    vec![
        bad("forged epoch: an ordinary ballot on the digest", ordinary),
        bad("observations without a handover", observed),
        bad("another cluster name", renamed),
        bad("another chain id", moved(|safe| safe.chain_id = 1)),
        bad(
            "another paying account",
            moved(|safe| safe.account.0[0] ^= 1),
        ),
    ]
}

/// Moves to another Safe, with a handover that would be right for that Safe.
fn moved(change: fn(&mut Safe)) -> Cluster {
    let first = Cluster::new(ChainKind::Ethereum, |_| {});
    let mut safe = first.rules().safe().expect("a Safe").clone();
    change(&mut safe);
    let mut next = first.amended(|_| {});
    let link = &mut next.chain.links[1];
    edit(&mut link.document, |it: &mut RulesDocument| {
        target(it).chain_id = safe.chain_id.to_string();
        target(it).account = safe.account.to_lower();
    });
    let digest = digest_of(&link.document);
    let calls = [abi::call(
        "changeThreshold(uint256)",
        &[abi::Arg::Word(abi::number(2_u8))],
    )];
    let payload = Some(safe.handover(2, &digest.0, &calls));
    link.justification =
        Some(first.decide(&TxId::rules(2, 1), &proof::rules_value(digest), payload));
    next
}

/// The assets of the development ledger.
pub(crate) fn assets() -> Vec<Case> {
    let on = |kind, symbol: &str, decimals, balance: &str| {
        let asset = |(symbol, decimals, balance): (&str, u32, &str)| LedgerAsset {
            symbol: symbol.into(),
            decimals,
            balance: balance.into(),
        };
        let assets = [("USD", 2, "100000"), (symbol, decimals, balance)].map(asset);
        Cluster::new(kind, |it| target(it).ledger_assets = assets.to_vec())
    };
    let (ledger, most) = (ChainKind::Ledger, "9".repeat(36));
    let payment = Value::Data((*b"pay 120.50 USD to dev:acme").into());
    let paid = on(ledger, "EIGHTLET", 18, &most).certificate(&payment);
    vec![
        case("a payment on a ledger with assets", "decided 1", paid),
        bad("an asset that is named twice", on(ledger, "USD", 2, "0")),
        bad("a symbol with a line end", on(ledger, "EUR\n", 2, "0")),
        bad("an asset with 19 decimals", on(ledger, "EUR", 19, "0")),
        bad("a balance with a leading zero", on(ledger, "EUR", 2, "01")),
        bad(
            "a balance of 37 digits",
            on(ledger, "EUR", 2, &(most + "9")),
        ),
        bad("assets without a chain", on(ChainKind::None, "EUR", 2, "0")),
        bad("assets on Ethereum", on(ChainKind::Ethereum, "EUR", 2, "0")),
    ]
}

/// The protocol version that a genesis names. A verifier does not have to know that version.
pub(crate) fn protocols() -> Vec<Case> {
    let on = |kind, version| Cluster::new(kind, |it| it.first_protocol = version);
    let (ledger, safe) = (ChainKind::Ledger, on(ChainKind::Ethereum, 9));
    let good = |name, cluster: Cluster| case(name, "aborted", cluster.abort());
    let mut unnamed = safe.document().to_vec();
    edit(&mut unnamed, |it: &mut RulesDocument| it.first_protocol = 0);
    vec![
        good("first protocol 9", on(ledger, 9)),
        good("the highest first protocol", on(ledger, u32::MAX)),
        good("a first protocol and a handover", safe.amended(|_| {})),
        bad("first protocol 1", on(ledger, 1)),
        bad("first protocol 3", on(ledger, 3)),
        bad("first protocol 8", on(ledger, 8)),
        bad(
            "first protocol 8 in a later epoch",
            on(ledger, 9).amended(|it| it.first_protocol = 8),
        ),
        bad(
            "the account of another first protocol",
            Cluster::of(unnamed),
        ),
    ]
}

/// Kinds of chain that no verifier knows, and the fields of chains with attempts on other chains.
pub(crate) fn foreign() -> Vec<Case> {
    let on = |(kind, name): (ChainKind, &str)| {
        let with = |what: &str, change: fn(&mut RulesDocument)| {
            bad(&format!("{what} {name}"), Cluster::new(kind, change))
        };
        [
            with("a starting point", |it| target(it).start = coin("0")),
            with("a first block", |it| target(it).first_block = 1),
            with("the assets of a handover", |it| {
                target(it).handover_assets = vec!["SOL".into()]
            }),
            with("an empty Cosmos network", |it| {
                target(it).cosmos = Some(Default::default())
            }),
            with("an Ed25519 chain key", |it| {
                it.members[2] = member_on(ChainKind::Solana, "carol", |_| {})
            }),
            with("Bitcoin's encoding", |it| {
                target(it).set_encoding(PayloadEncoding::BitcoinPayment)
            }),
        ]
    };
    let unknown = |(like, kind): (ChainKind, i32)| {
        let mut document = Cluster::new(like, |_| {}).document().to_vec();
        edit(&mut document, |it: &mut RulesDocument| {
            target(it).kind = kind
        });
        bad(
            &format!("the unknown kind of chain {kind}"),
            Cluster::of(document),
        )
    };
    let chains = [
        (ChainKind::Ledger, "on the ledger"),
        (ChainKind::Ethereum, "on Ethereum"),
        (ChainKind::None, "without a chain"),
    ];
    let kinds = [
        (ChainKind::None, 0),
        (ChainKind::Ledger, -1),
        (ChainKind::Bitcoin, 99),
        (ChainKind::Solana, 7),
    ];
    chains
        .into_iter()
        .flat_map(on)
        .chain(kinds.map(unknown))
        .collect()
}
