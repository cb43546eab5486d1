//! Tests what a node refuses to sign. The command's tests run the same code on a real chain.

mod fees;

use std::sync::Arc;

use proptest::prelude::*;
use prost::Message as _;
use quorate_crypto::{Ed25519Verifier, EthereumKey, SigningKey, make_member_record};
use quorate_protocol::attempt::{Attempt, AttemptId, Cause, Ceilings, Draft, Item, Task, Work};
use quorate_protocol::multisig::FIRST_START;
use quorate_protocol::multisig::SimulationKey;
use quorate_protocol::payment::{PaymentFormat as _, Transfer};
use quorate_protocol::rules::name_account;
use quorate_protocol::wire::{
    ChainKind, ChainTarget, CosmosAttempt, CosmosNetwork, DissentPolicy, PayloadEncoding,
    RulesDocument, SignedMemberRecord, SilencePolicy,
};
use quorate_protocol::{Chains, NodeId, Rules, TxId};

use super::*;

const CHAINS: Chains = &[&CosmosRules];
const PAYEE: &str = "cosmos1sg4n8tv8c9y2pgs2twnu6h4u4f5dx6scgtnt78";

fn id(member: usize) -> NodeId {
    NodeId::new(&format!("m{member:02}")).unwrap()
}

fn work_of(rules: &Arc<Rules>, payloads: Vec<(Task, Vec<u8>)>) -> Work {
    let item = |(task, payload)| Item {
        task,
        payload,
        rules: rules.clone(),
        is_ready: true,
        waited_ms: 0,
    };
    Work {
        next_nonce: Some(payloads.len() as u64),
        items: (0..).zip(payloads.into_iter().map(item)).collect(),
        ..Work::unknown(rules.clone())
    }
}

/// Adds an attempt of member 0 for nonce 0, which the first members have signed.
fn add(
    work: &mut Work,
    parameters: &CosmosAttempt,
    signatures: usize,
) -> Result<AttemptId, String> {
    add_at(work, 0, parameters, signatures)
}

fn add_at(
    work: &mut Work,
    nonce: u64,
    parameters: &CosmosAttempt,
    signatures: usize,
) -> Result<AttemptId, String> {
    let draft = Draft {
        nonces: nonce..nonce + 1,
        parameters: parameters.encode_to_vec(),
    };
    let built = work
        .rules
        .settlement()
        .attempts()
        .unwrap()
        .build(&draft, work)?;
    let own = built.id;
    work.attempts.push(Arc::new(Attempt {
        draft,
        built,
        by: id(0),
        rules: work.rules.clone(),
        cancelled: parameters.cancels.then_some(nonce).into_iter().collect(),
        is_handover: false,
        segment: 0,
        time_ms: 0,
        signatures: (0..signatures).map(|it| (id(it), vec![0; 64])).collect(),
    }));
    Ok(own)
}

fn genesis(
    members: Vec<SignedMemberRecord>,
    threshold: u32,
    chain: ChainTarget,
) -> Result<Arc<Rules>, String> {
    let mut document = RulesDocument {
        cluster_name: "test".into(),
        epoch: 1,
        members,
        threshold,
        dissent: DissentPolicy::Abort.into(),
        silence: SilencePolicy::Mark.into(),
        vote_timeout_ms: 1_000,
        clock_skew_ms: 100,
        chain: Some(ChainTarget {
            confirmations: 1,
            start: FIRST_START.into(),
            ..chain
        }),
        ..RulesDocument::default()
    };
    name_account(&mut document, CHAINS);
    Rules::genesis(&document.encode_to_vec(), CHAINS, &Ed25519Verifier)
        .map(Arc::new)
        .map_err(|it| it.to_string())
}

/// The next epoch, in which all members must sign.
fn successor(rules: &Arc<Rules>, start: &str, assets: &[String]) -> Rules {
    let document = rules.amended_from(
        rules.records(),
        rules.total(),
        rules.settings(),
        (start, assets),
    );
    rules.proposed(&document, &Ed25519Verifier).unwrap()
}

const CEILINGS: Ceilings = Ceilings {
    max_fee: 10_000_000,
    max_daily_fees: u64::MAX,
};

fn rules(n: u8, t: u32) -> Result<Arc<Rules>, String> {
    let record = |i: u8| {
        let [vote, node] = [1, 101].map(|it| SigningKey::from_seed([it + i; 32]));
        make_member_record(
            "test",
            &id(i.into()),
            &vote,
            &node,
            EthereumKey::from_bytes(&[i + 1; 32]).as_ref(),
        )
        .unwrap()
    };
    let chain = ChainTarget {
        kind: ChainKind::Cosmos.into(),
        chain_id: "test-1".into(),
        encoding: PayloadEncoding::CosmosPayment.into(),
        cosmos: Some(CosmosNetwork {
            prefix: "cosmos".into(),
            denom: "uatom".into(),
            symbol: "ATOM".into(),
            decimals: 6,
        }),
        ..ChainTarget::default()
    };
    genesis((0..n).map(record).collect(), t, chain)
}

#[test]
fn a_prefix_may_have_digits_and_signs() {
    let usual = rules(1, 1).unwrap();
    let with = |prefix: &str| {
        let mut chain = usual.chain().clone();
        chain.account.clear();
        chain.cosmos.as_mut().unwrap().prefix = prefix.into();
        genesis(usual.records().into_values().collect(), 1, chain)
    };
    for prefix in ["8ball", "l1", "did:com:", "lava@", "addr_safro"] {
        let rules = with(prefix).unwrap();
        let (format, payee) = (Payments::of(rules.chain()), &rules.chain().account);
        assert!(format.is_address(payee));
        let words = rules
            .settlement()
            .words(&format.parse("1 ATOM", payee).unwrap());
        assert_eq!(words, Some(format!("pay 1 ATOM to {payee}")));
    }
    for prefix in ["", "Cosmos", "a b", "a\"b"] {
        assert!(with(prefix).is_err(), "{prefix}");
    }
}

/// Payments of these amounts, under 3 of 4.
fn payments(amounts: &[&str]) -> Work {
    let rules = rules(4, 3).unwrap();
    let pay = |(at, amount): (usize, &&str)| {
        let value = Payments::of(rules.chain()).parse(amount, PAYEE).unwrap();
        (
            Task::Pay,
            rules
                .settlement()
                .payload(&rules, &TxId::new(&format!("inv-{at}")).unwrap(), &value),
        )
    };
    work_of(&rules, amounts.iter().enumerate().map(pay).collect())
}

/// The account has 10 ATOM, and each payment needs 100,000 gas.
fn view() -> View {
    View {
        number: Some(9),
        balances: [("uatom".into(), 10_000_000), ("uusdc".into(), 7)].into(),
        byte_gas: 10,
        gas: (0..3)
            .map(|nonce| (SimulationKey::new(nonce, Task::Pay), Ok(100_000)))
            .collect(),
        ..View::default()
    }
}

const TERMS: Terms = Terms {
    price: 5_000,
    least: 5_000,
    pads_all: false,
    ceilings: CEILINGS,
};

fn proposal(planner: &mut Planner, work: &Work, view: &View) -> CosmosAttempt {
    CosmosAttempt::decode(&*planner.plan(work, view, TERMS).propose[0].parameters).unwrap()
}

fn signs(work: &Work, parameters: &CosmosAttempt) -> bool {
    let mut work = work.clone();
    let attempt = add(&mut work, parameters, 1).unwrap();
    Planner::default().plan(&work, &view(), TERMS).sign == [attempt]
}

#[test]
fn an_account_that_could_lose_money_has_no_rules() {
    assert!(rules(7, 4).is_ok());
    assert!(rules(8, 5).unwrap_err().contains("at most 7"));
    assert!(rules(4, 2).unwrap_err().contains("more than half"));
}

#[test]
fn no_attempt_is_signed_that_would_fail_or_waste_money() {
    let work = payments(&["1 ATOM"]);
    let good = proposal(&mut Planner::default(), &work, &view());
    assert!((good.gas, good.fee) == (150_000, 750) && signs(&work, &good));
    for bad in [
        CosmosAttempt {
            gas: 124_000,
            ..good.clone()
        },
        CosmosAttempt {
            fee: 749,
            ..good.clone()
        },
        // This total is within twice the usual, but its price is not.
        CosmosAttempt {
            gas: 135_000,
            fee: 1_500,
            ..good.clone()
        },
        CosmosAttempt {
            fee: 1_501,
            ..good.clone()
        },
        CosmosAttempt {
            account_number: 8,
            ..good.clone()
        },
    ] {
        assert!(!signs(&work, &bad), "{bad:?}");
    }
    for invalid in [
        CosmosAttempt {
            cancels: true,
            ..good.clone()
        },
        CosmosAttempt {
            coins: vec![coin("uatom", 1)],
            ..good
        },
    ] {
        assert!(add(&mut work.clone(), &invalid, 0).is_err());
    }
}

#[test]
fn the_balance_must_cover_earlier_payments_and_all_fees() {
    let plan = Planner::default().plan(&payments(&["5 ATOM", "5 ATOM", "1 uatom"]), &view(), TERMS);
    assert_eq!(
        Vec::from_iter(plan.propose.iter().map(|it| it.nonces.start)),
        [0]
    );
    assert_eq!(
        plan.waits
            .iter()
            .find(|it| it.nonces.contains(&2))
            .unwrap()
            .cause,
        Cause::Funds
    );
}

#[test]
fn a_handover_moves_everything_and_survives_padding() {
    let rules = rules(4, 3).unwrap();
    let next = successor(&rules, "2/0", &["uatom".into(), "uusdc".into()]);
    let work = work_of(
        &rules,
        vec![(Task::HandOver, rules.settlement().handover(&next).unwrap())],
    );
    let good = proposal(&mut Planner::default(), &work, &view());
    assert_eq!(
        good.coins,
        [
            coin("uatom", 10_000_000 - u128::from(good.fee)),
            coin("uusdc", 7)
        ]
    );
    assert!(signs(&work, &good));
    assert!(!signs(
        &work,
        &CosmosAttempt {
            gas: 10_000_000,
            ..good.clone()
        }
    ));
    for units in [6, 8] {
        assert!(!signs(
            &work,
            &CosmosAttempt {
                coins: vec![good.coins[0].clone(), coin("uusdc", units)],
                ..good.clone()
            }
        ));
    }
}

#[test]
fn neither_a_handover_nor_its_cancellation_waits_for_tokens_that_are_gone() {
    let rules = rules(4, 3).unwrap();
    let next = successor(&rules, "2/0", &["uatom".into(), "uusdc".into()]);
    let payload = rules.settlement().handover(&next).unwrap();
    let handover = work_of(&rules, vec![(Task::HandOver, payload.clone())]);
    let cancellation = work_of(&rules, vec![(Task::Cancel, payload)]);
    assert_eq!(Planner::denoms(&handover, &view()), ["uatom", "uusdc"]);
    assert_eq!(Planner::denoms(&cancellation, &view()), ["uatom"]);

    let holding = |units: u128| {
        let mut view = view();
        view.balances.insert("uusdc".into(), units);
        view.gas
            .insert(SimulationKey::new(0, Task::Cancel), Ok(100_000));
        view
    };
    let mut planner = Planner::default();
    let mut signs = |work: &Work, held, moved| {
        let parameters = proposal(&mut Planner::default(), work, &holding(moved));
        let mut work = work.clone();
        let attempt = add(&mut work, &parameters, 1).unwrap();
        planner.plan(&work, &holding(held), TERMS).sign == [attempt]
    };
    assert!(signs(&handover, 7, 7));
    assert!(signs(&handover, 5, 5) && !signs(&handover, 5, 4));
    // A low reading does not lower the floor for good, and a deposit does not raise it.
    assert!(signs(&handover, 9, 7) && !signs(&handover, 9, 6));
    assert!(signs(&cancellation, 9, 0));
}

#[test]
fn an_unexplained_sequence_stops_all_payments() {
    let work = payments(&["1 ATOM", "1 ATOM"]);
    assert_eq!(
        account_trouble(
            &work,
            &View {
                sequence: 2,
                ..view()
            }
        ),
        None
    );
    for view in [
        View {
            sequence: 3,
            ..view()
        },
        View {
            sequence: 1,
            foreign: Some(0),
            ..view()
        },
    ] {
        let plan = Planner::default().plan(&work, &view, TERMS);
        assert!(plan.propose.is_empty() && plan.waits[0].cause == Cause::Account);
    }
}

#[test]
fn equal_payments_and_their_cancellations_have_different_tags() {
    let work = payments(&["1 ATOM", "1 ATOM"]);
    let tags = work
        .items
        .values()
        .flat_map(|it| [false, true].map(|cancels| tag_of(&it.payload, cancels)));
    let tags = std::collections::BTreeSet::from_iter(tags);
    assert!(tags.len() == 4 && tags.iter().all(|it| (1 << 52..1 << 53).contains(it)));
}

proptest! {
    #[test]
    fn a_payment_is_read_back_as_it_was_written(units in 1..10_u128.pow(38), memo in "([!-~]([ -~]{0,254}[!-~])?)?", denom in "u[a-z]{5,20}") {
        let network = CosmosNetwork { prefix: "cosmos".into(), denom: "uatom".into(), ..CosmosNetwork::default() };
        let format = Payments { chain_id: "test-1".into(), network };
        let transfer = Transfer { payee: format.address(&PAYEE.to_uppercase()).unwrap(), token: Some(format.token(&denom).unwrap()), units, memo };
        let value = format.encode(&transfer).unwrap();
        prop_assert_eq!(format.transfer(&value), Ok(transfer));
        let other = Payments { chain_id: "test-2".into(), ..format };
        prop_assert!(other.transfer(&value).is_err());
    }
}
