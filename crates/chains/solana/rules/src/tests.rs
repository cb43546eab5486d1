//! Tests what a node refuses to sign. The command's tests run the same code on Solana's runtime.

use std::sync::Arc;

use proptest::prelude::*;
use prost::Message as _;
use quorate_crypto::member::make_ed25519_record;
use quorate_crypto::{Ed25519Verifier, SigningKey};
use quorate_protocol::attempt::{Attempt, AttemptId, Cause, Ceilings, Draft, Item, Task, Work};
use quorate_protocol::multisig::{FIRST_START, SimulationKey, Wait};
use quorate_protocol::payment::{PaymentFormat as _, Transfer};
use quorate_protocol::rules::name_account;
use quorate_protocol::wire::{
    ChainKind, ChainTarget, DissentPolicy, PayloadEncoding, RulesDocument, SignedMemberRecord,
    SilencePolicy, SolanaAttempt, SolanaToken,
};
use quorate_protocol::{Chains, NodeId, Rules, TxId};

use super::*;

mod fees;

const CHAINS: Chains = &[&SolanaRules];
const WALLET: Pubkey = Pubkey([200; 32]);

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

/// Adds an attempt of member 0, which the first members have signed.
fn add(
    work: &mut Work,
    parameters: &impl prost::Message,
    signatures: usize,
) -> Result<AttemptId, String> {
    let draft = Draft {
        nonces: 0..1,
        parameters: parameters.encode_to_vec(),
    };
    let built = work
        .rules
        .settlement()
        .attempts()
        .unwrap()
        .build(&draft, work)?;
    let own = built.id;
    let cancels = work.items[&0].task == Task::Cancel;
    work.attempts.push(Arc::new(Attempt {
        draft,
        built,
        by: id(0),
        rules: work.rules.clone(),
        cancelled: cancels.then_some(0).into_iter().collect(),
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

fn chain_key(member: u8) -> SigningKey {
    SigningKey::from_seed([201 + member; 32])
}

fn rules_on(network: u8, n: u8, t: u32) -> Result<Arc<Rules>, String> {
    let record = |i: u8| {
        let [vote, node] = [1, 101].map(|it| SigningKey::from_seed([it + i; 32]));
        make_ed25519_record("test", &id(i.into()), [&vote, &node, &chain_key(i)]).unwrap()
    };
    let chain = ChainTarget {
        kind: ChainKind::Solana.into(),
        chain_id: Pubkey([network; 32]).to_string(),
        encoding: PayloadEncoding::SolanaPayment.into(),
        ..ChainTarget::default()
    };
    genesis((0..n).map(record).collect(), t, chain)
}

fn payment() -> Work {
    let rules = rules_on(1, 4, 3).unwrap();
    let value = Payments(rules.chain().chain_id.clone())
        .parse("1 SOL", &Pubkey([5; 32]).to_string())
        .unwrap();
    work_of(
        &rules,
        vec![(
            Task::Pay,
            rules
                .settlement()
                .payload(&rules, &TxId::new("inv-1").unwrap(), &value),
        )],
    )
}

/// A handover of tokens, of which the account has 100 each.
fn handover(rules: &Arc<Rules>, count: u8) -> (Work, Vec<SolanaToken>) {
    let tokens = Vec::from_iter((1..=count).map(|it| SolanaToken {
        mint: vec![it; 32],
        is_token_2022: true,
        decimals: 6,
        amount: 100,
    }));
    let mut assets = Vec::from_iter(
        (1..=count)
            .map(|it| Pubkey([it; 32]).to_string())
            .chain([SOL.into()]),
    );
    assets.sort();
    let payload = rules
        .settlement()
        .handover(&successor(rules, "2/7", &assets))
        .unwrap();
    (work_of(rules, vec![(Task::HandOver, payload)]), tokens)
}

fn view(tokens: Vec<SolanaToken>) -> View {
    View {
        price: 2_000,
        wallet: Some(FeePayer {
            address: WALLET,
            spendable: 1 << 40,
        }),
        prospects: [(
            SimulationKey::new(0, Task::Pay),
            Ok(Prospect { tokens, rent: 9 }),
        )]
        .into(),
        ..View::default()
    }
}

fn proposal(
    planner: &mut Planner,
    work: &Work,
    view: &View,
    (member, now_ms): (usize, u64),
) -> Option<SolanaAttempt> {
    let plan = planner.plan(work, view, &id(member), CEILINGS, now_ms);
    plan.propose
        .first()
        .map(|it| SolanaAttempt::decode(&*it.parameters).unwrap())
}

fn first(work: &Work, view: &View) -> SolanaAttempt {
    proposal(&mut Planner::default(), work, view, (0, 0)).unwrap()
}

#[test]
fn no_two_networks_or_epochs_share_a_multisig() {
    let (rules, account) = (rules_on(1, 3, 3).unwrap(), |it: &Rules| {
        it.chain().account.clone()
    });
    let (afresh, moved) = (
        successor(&rules, "2/0", &[]),
        successor(&rules, "2/0", &[SOL.into()]),
    );
    assert_ne!(account(&rules), account(&rules_on(2, 3, 3).unwrap()));
    assert_ne!(account(&rules), account(&afresh));
    // Only a handover takes the markers along.
    assert_eq!(
        [&moved, &afresh].map(|it| Account::marker_mint(it) == Account::marker_mint(&rules)),
        [true, false]
    );
    assert_eq!(
        SigningKey::from_seed(CREATOR_SECRET).public_key().bytes[..],
        CREATOR.0
    );
}

#[test]
fn the_largest_handover_fits_into_a_transaction() {
    assert!(rules_on(1, 12, 8).unwrap_err().contains("at most 11"));
    let (mut work, tokens) = handover(&rules_on(1, 11, 11).unwrap(), MAX_TOKENS as u8);
    let parameters = first(&work, &view(tokens));
    assert_eq!(add(&mut work, &parameters, 0).err(), None);
}

#[test]
fn a_proposer_can_name_neither_a_chain_key_as_payer_nor_other_tokens() {
    let work = payment();
    let good = first(&work, &view(Vec::new()));
    assert!(add(&mut work.clone(), &good, 0).is_ok());
    for bad in [
        SolanaAttempt {
            payer: chain_key(3).public_key().bytes.into(),
            ..good.clone()
        },
        SolanaAttempt {
            signers: [0, 1, 1].map(|it| id(it).to_string()).into(),
            ..good.clone()
        },
        SolanaAttempt {
            signers: good.signers[1..].into(),
            ..good.clone()
        },
        SolanaAttempt {
            tokens: handover(&work.rules, 1).1,
            ..good.clone()
        },
        SolanaAttempt {
            cancels: true,
            ..good
        },
    ] {
        assert!(add(&mut work.clone(), &bad, 0).is_err(), "{bad:?}");
    }
}

#[test]
fn only_a_strict_signature_of_a_named_signer_counts() {
    let mut work = payment();
    let parameters = first(&work, &view(Vec::new()));
    add(&mut work, &parameters, 0).unwrap();
    let (attempt, chain) = (
        &work.attempts[0],
        work.rules.settlement().attempts().unwrap(),
    );
    let verifies = |by: usize, key: u8| {
        chain.verifies(
            attempt,
            &id(by),
            &chain_key(key).sign_tagged(&attempt.built.transaction),
        )
    };
    assert_eq!(
        [verifies(1, 1), verifies(1, 2), verifies(3, 3)],
        [true, false, false]
    );
    // ZIP-215 accepts this signature of any message by the neutral element.
    let (mut neutral, mut signature) = (Pubkey::default(), [0; 64]);
    (neutral.0[0], signature[0]) = (1, 1);
    assert!(
        !Message::new(neutral, &[], WALLET, (0, 0))
            .unwrap()
            .verifies(neutral, &signature)
    );
}

#[test]
fn an_empty_wallet_is_named_as_the_cause() {
    let view = View {
        prospects: Default::default(),
        ..view(Vec::new())
    };
    let plan = Planner::default().plan(&payment(), &view, &id(0), CEILINGS, 0);
    assert!(plan.waits[0].detail.contains("gas wallet"));
}

#[test]
fn a_silent_signer_is_left_out_of_the_next_attempt() {
    let (mut work, view, mut planner) = (payment(), view(Vec::new()), Planner::default());
    let parameters = first(&work, &view);
    add(&mut work, &parameters, 2).unwrap();
    assert_eq!(proposal(&mut planner, &work, &view, (0, 0)), None);
    assert_eq!(
        proposal(&mut planner, &work, &view, (0, 10_000))
            .unwrap()
            .signers,
        ["m00", "m01", "m03"]
    );
}

#[test]
fn a_proposer_that_never_sends_holds_the_others_off_only_once() {
    let (mut work, view, mut planner) = (payment(), view(Vec::new()), Planner::default());
    let parameters = first(&work, &view);
    add(&mut work, &parameters, 3).unwrap();
    assert_eq!(proposal(&mut planner, &work, &view, (1, 0)), None);
    add(
        &mut work,
        &SolanaAttempt {
            blockhash: vec![1; 32],
            ..parameters
        },
        3,
    )
    .unwrap();
    assert!(proposal(&mut planner, &work, &view, (1, 30_000)).is_some());
}

#[test]
fn a_handover_with_other_amounts_and_a_failing_payment_are_not_signed() {
    let (work, tokens) = handover(&rules_on(1, 4, 3).unwrap(), 1);
    let (good, mut view) = (first(&work, &view(tokens.clone())), view(tokens));
    let signs = |amount, view: &View| {
        let (mut work, mut parameters) = (work.clone(), good.clone());
        parameters.tokens[0].amount = amount;
        let attempt = add(&mut work, &parameters, 1).unwrap();
        Planner::default()
            .plan(&work, view, &id(1), CEILINGS, 0)
            .sign
            == [attempt]
    };
    assert_eq!(
        [99, 100, 101].map(|it| signs(it, &view)),
        [false, true, false]
    );
    view.prospects.insert(
        SimulationKey::new(0, Task::Pay),
        Err(Wait::new(Cause::Failure, String::new())),
    );
    assert!(!signs(100, &view));
}

/// Whether member 1 signs an attempt of member 0.
fn is_signed(planner: &mut Planner, work: &Work, view: &View, parameters: &SolanaAttempt) -> bool {
    let mut work = work.clone();
    let attempt = add(&mut work, parameters, 1).unwrap();
    planner.plan(&work, view, &id(1), CEILINGS, 0).sign == [attempt]
}

#[test]
fn a_cancellation_needs_neither_the_tokens_nor_the_simulation_of_its_handover() {
    let (mut work, tokens) = handover(&rules_on(1, 4, 3).unwrap(), 2);
    let mut view = view(tokens);
    let mut planner = Planner::default();
    assert!(is_signed(&mut planner, &work, &view, &first(&work, &view)));

    work.items.get_mut(&0).unwrap().task = Task::Cancel;
    let frozen = Wait::new(Cause::Failure, "the issuer has frozen the tokens");
    view.prospects = [
        (SimulationKey::new(0, Task::HandOver), Err(frozen)),
        (SimulationKey::new(0, Task::Cancel), Ok(Prospect::default())),
    ]
    .into();
    let cancellation = first(&work, &view);
    assert!(cancellation.cancels && cancellation.tokens.is_empty());
    assert!(is_signed(&mut planner, &work, &view, &cancellation));
}

#[test]
fn a_handover_moves_its_first_balance_or_all_that_is_left() {
    let (work, tokens) = handover(&rules_on(1, 4, 3).unwrap(), 1);
    let holding = |amount| {
        let token = SolanaToken {
            amount,
            ..tokens[0].clone()
        };
        view(Vec::from_iter((amount > 0).then_some(token)))
    };
    let mut planner = Planner::default();
    let mut signs = |held, moved| {
        let parameters = first(&work, &holding(moved));
        is_signed(&mut planner, &work, &holding(held), &parameters)
    };
    assert!(signs(100, 100));
    assert!(signs(60, 60) && !signs(60, 59) && !signs(60, 100));
    assert!(signs(0, 0));
    // A low reading does not lower the floor for good, and a deposit does not raise it.
    assert!(signs(150, 100) && !signs(150, 99) && !signs(150, 0));
}

#[test]
fn a_handover_says_that_it_waits_for_earlier_payments() {
    let mut work = payment();
    let (alone, _) = handover(&work.rules, 1);
    let item = Item {
        is_ready: false,
        ..alone.items[&0].clone()
    };
    work.items.insert(1, item);
    let names_them = |work: &Work| {
        let plan = Planner::default().plan(work, &view(Vec::new()), &id(0), CEILINGS, 0);
        let wait = plan.waits.iter().find(|wait| wait.nonces.contains(&1));
        wait.unwrap().detail.contains("earlier payments")
    };
    assert!(names_them(&work));
    work.items.remove(&0);
    assert!(!names_them(&work));
}

#[test]
fn an_unknown_extension_of_a_token_is_noticed() {
    let with = |extension: u8| {
        let mut data = vec![0; 165];
        data[45] = 1;
        data.extend([1, extension, 0, 0, 0]);
        let stored = Stored {
            owner: TOKEN_2022,
            data,
            ..Stored::default()
        };
        stored.mint(WALLET).unwrap().unknown_extension
    };
    assert_eq!([18, 28, 29].map(with), [None, None, Some(29)]);
}

proptest! {
    #[test]
    fn a_payment_is_read_back_as_it_was_written(payee: [u8; 32], mint: Option<[u8; 32]>, units in 1..=u64::MAX) {
        let format = Payments("one".into());
        let address = |it| format.address(&Pubkey(it).to_string()).unwrap();
        let transfer = Transfer { payee: address(payee), token: mint.map(address), units: units.into(), memo: String::new() };
        let value = format.encode(&transfer).unwrap();
        prop_assert_eq!(format.decode(&value).unwrap().transfer(), Some(transfer));
        prop_assert!(Payments("two".into()).decode(&value).is_none());
    }

    #[test]
    fn no_account_data_is_read_out_of_bounds(mut data in prop::collection::vec(0..3_u8, 0..400), is_modern: bool) {
        data.iter_mut().skip(45).take(1).for_each(|it| *it = 1);
        let stored = Stored { owner: if is_modern { TOKEN_2022 } else { TOKEN }, data, ..Stored::default() };
        // Nothing is both a mint and a token account.
        prop_assert!(stored.mint(WALLET).is_err() || stored.units().is_none());
        prop_assert!(stored.marker().is_none() || stored.marker_mint().is_none() && stored.check_payee(WALLET).is_err());
    }
}
