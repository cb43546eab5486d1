//! Tests what a paused node sends, what its operator can let through, and that a give-up is a stop.

use quorate_engine::policy::{Policy, Rule, Verdict};
use quorate_engine::{Accepted, Engine, OperatorAct, Reject, Wait};
use quorate_protocol::proof::rules_value;
use quorate_protocol::rules::digest_of;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::{BallotState, Paused, RequestAct};
use quorate_protocol::{Domain, RulesDigest, TxId};
use quorate_sim::plan::Disk;
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, tx};

use crate::approvals::{four, mine, payment};
use crate::policy::pause;
use crate::signs;

fn operate(world: &mut ByHand, node: usize, act: OperatorAct) -> Result<Accepted, Reject> {
    let call = world.operate(node, act);
    world.until(|world| world.seen().operated.contains_key(&call));
    world.seen().operated[&call].clone()
}

fn three_operate(world: &mut ByHand, act: &OperatorAct) {
    for node in 0..3 {
        operate(world, node, act.clone()).unwrap();
    }
}

fn submitted(world: &mut ByHand, name: &str) -> TxId {
    let id = tx(name);
    for node in 0..3 {
        world.submit(node, &id, payment(), Wait::Recorded);
    }
    world.until(|world| world.state(&id) == Some(BallotState::Submitted));
    world.run(2_000);
    id
}

fn fail_signatures(world: &mut ByHand, domain: Domain) {
    world.meddle(move |_, effect| Fate::Fails(1).when(signs(effect, domain)));
}

/// Pauses all nodes, and then repairs the chain and the keys.
fn pause_and_repair(world: &mut ByHand) {
    (0..4).for_each(|node| pause(world, node, true));
    world.meddle(|_, _| Fate::Done);
    mine(world);
}

#[track_caller]
fn assert_nothing_is_sent(world: &mut ByHand) {
    world.run(20_000);
    assert_eq!(world.mined().count(), 0);
}

fn until_state(world: &mut ByHand, id: &TxId, state: BallotState) {
    world.until(|world| world.state(id) == Some(state));
}

fn wait_of(world: &ByHand, id: &TxId) -> String {
    let engine = world.engine(0);
    engine
        .pause_wait(engine.state().ballot(id).unwrap(), 0)
        .unwrap()
}

fn propose(world: &mut ByHand, node: usize, threshold: usize) -> RulesDigest {
    let rules = world.log().rules().clone();
    let mut records = rules.records();
    records.pop_last();
    let document = rules.amended(records, threshold, rules.settings());
    let digest = digest_of(&document);
    operate(world, node, OperatorAct::Propose { document }).unwrap();
    world.run(2_000);
    digest
}

fn let_through(digest: RulesDigest, let_pay: &[&TxId]) -> OperatorAct {
    let let_pay = let_pay.iter().copied().cloned().collect();
    OperatorAct::LetThrough { digest, let_pay }
}

fn votes(world: &mut ByHand, node: usize, ballot: &str, digest: RulesDigest) -> bool {
    let call = world.submit(node, &tx(ballot), rules_value(digest), Wait::Recorded);
    world.run(2_000);
    world.answer(call).is_ok()
}

#[test]
fn a_signed_payment_is_not_sent_until_a_node_resumes() {
    let mut ledger = ByHand::new(Cluster::new(4, 3));
    ledger.meddle(|_, effect| {
        Fate::Fails(1).when(matches!(effect, quorate_engine::Effect::Chain { .. }))
    });
    for mut world in [four(), ledger] {
        let id = submitted(&mut world, "invoice");
        pause_and_repair(&mut world);
        world.restart(1);
        assert_nothing_is_sent(&mut world);
        assert!(wait_of(&world, &id).contains("Anybody who has the signatures"));
        pause(&mut world, 0, false);
        until_state(&mut world, &id, BallotState::Confirmed);
    }
}

#[test]
fn a_cancellation_waits_for_the_choice_and_releases_no_other_payment() {
    let mut world = four();
    let [before, unwanted, after] =
        ["before", "unwanted", "after"].map(|name| submitted(&mut world, name));
    fail_signatures(&mut world, Domain::Decision);
    let unsigned = submitted(&mut world, "unsigned");
    pause_and_repair(&mut world);
    let choice = |let_pay| OperatorAct::ResolveRelated {
        tx_id: unwanted.clone(),
        give_up: vec![unsigned.clone()],
        let_pay,
    };
    three_operate(&mut world, &choice(Vec::new()));
    assert_nothing_is_sent(&mut world);
    assert!(world.log().ballot(&unsigned).unwrap().given_up);
    assert!(wait_of(&world, &unwanted).contains("waits for before"));
    operate(&mut world, 0, choice(vec![before.clone()])).unwrap();
    until_state(&mut world, &unwanted, BallotState::Failed);
    world.run(20_000);
    assert_eq!(world.state(&before), Some(BallotState::Confirmed));
    assert_eq!(world.state(&after), Some(BallotState::Submitted));
}

#[test]
fn a_trustee_is_removed_during_a_pause_once_the_earlier_payments_have_ended() {
    let mut world = four();
    fail_signatures(&mut world, Domain::Decision);
    let [wanted, loot] = ["wanted", "loot"].map(|name| submitted(&mut world, name));
    pause_and_repair(&mut world);
    let digest = propose(&mut world, 0, 3);
    three_operate(&mut world, &let_through(digest, &[]));
    assert_eq!(world.engine(0).payments_before_change().len(), 2);
    assert!(votes(&mut world, 0, "rules:2:1", digest));
    // Half of the vote timeout passes, after which a paused node would otherwise abstain.
    assert!(votes(&mut world, 1, "rules:2:1", digest));
    world.run(35_000);
    assert!(votes(&mut world, 2, "rules:2:1", digest));
    assert_nothing_is_sent(&mut world);
    assert!(wait_of(&world, &tx("rules:2:1")).contains("waits for wanted"));
    three_operate(
        &mut world,
        &OperatorAct::GiveUp {
            tx_id: loot.clone(),
        },
    );
    assert!(operate(&mut world, 0, let_through(digest, &[&loot])).is_err());
    three_operate(&mut world, &let_through(digest, &[&wanted]));
    world.until(|world| world.log().rules().epoch() == 2);
    until_state(&mut world, &wanted, BallotState::Confirmed);
    until_state(&mut world, &loot, BallotState::Failed);
    assert!(world.engine(0).paused().is_some());
    world.until(|world| world.engine(0).state().rules().epoch() == 2);
    let late = operate(&mut world, 0, let_through(digest, &[]));
    assert!(format!("{late:?}").contains("already in force"));
}

#[test]
fn only_the_named_change_passes_and_only_through_this_pause() {
    let mut world = four();
    let digest = propose(&mut world, 0, 3);
    let other = propose(&mut world, 1, 2);
    let act = let_through(digest, &[]);
    assert!(operate(&mut world, 0, act.clone()).is_err(), "not paused");
    let restored = Paused {
        client: Engine::RESTORER.into(),
        ..Paused::default()
    };
    operate(&mut world, 2, OperatorAct::Pause(Some(restored))).unwrap();
    assert!(operate(&mut world, 2, act.clone()).is_err(), "restored");
    pause(&mut world, 0, true);
    assert!(operate(&mut world, 0, let_through(RulesDigest([7; 32]), &[])).is_err());
    operate(&mut world, 0, act.clone()).unwrap();
    assert!(!votes(&mut world, 0, "rules:2:2", other));
    pause(&mut world, 0, true);
    assert!(!votes(&mut world, 0, "rules:2:1", digest));
    operate(&mut world, 0, act).unwrap();
    assert!(votes(&mut world, 0, "rules:2:1", digest));
}

fn pause_as(world: &mut ByHand, client: &str, reason: &str) {
    let paused = Paused {
        client: client.into(),
        reason: reason.into(),
        ..Paused::default()
    };
    operate(world, 0, OperatorAct::Pause(Some(paused))).unwrap();
}

fn pauses(world: &ByHand) -> Vec<String> {
    let all = world.engine(0).paused().into_iter().flat_map(Paused::all);
    all.map(|pause| format!("{}: {}", pause.client, pause.reason))
        .collect()
}

#[test]
fn each_callers_pause_is_kept_with_its_reason_until_the_resume() {
    let mut world = four();
    pause_as(&mut world, Engine::RESTORER, "routine");
    for _ in 0..2 {
        pause_as(&mut world, "ben", "upgrade");
        pause_as(&mut world, "ann", "fraud");
        pause_as(&mut world, "ann", "upgrade");
    }
    world.restart(0);
    assert_eq!(
        pauses(&world),
        ["ben: upgrade", "ann: fraud", "ann: upgrade"]
    );
    let refusal = world.engine(0).pause_refusal().unwrap().to_string();
    assert!(!refusal.contains("upgrade") && !refusal.contains("fraud"));

    pause(&mut world, 0, false);
    pause_as(&mut world, "ben", "holiday");
    assert_eq!(pauses(&world), ["ben: holiday"]);
}

#[test]
fn a_lost_disk_is_still_named_after_a_colleague_has_paused() {
    let mut world = four();
    world.crash(0, Disk::Lost);
    world.restart(0);
    world.until(|world| world.engine(0).paused().is_some());
    pause_as(&mut world, "ben", "upgrade");
    let all = pauses(&world);
    assert_eq!(all.len(), 2, "{all:?}");
    assert_eq!(all[0], "ben: upgrade");
    assert!(all[1].contains("a pause may have been"), "{all:?}");
}

#[test]
fn many_pauses_crowd_out_neither_a_colleague_nor_the_node() {
    let mut world = four();
    for number in 0..20 {
        pause_as(&mut world, "thief", &number.to_string());
    }
    pause_as(&mut world, "ann", "fraud");
    assert_eq!(pauses(&world)[7..], ["thief: 7", "ann: fraud"]);
    for number in 0..100 {
        pause_as(&mut world, &format!("caller-{number}"), "");
    }
    pause_as(&mut world, Engine::THE_NODE, "a lost stop");
    assert_eq!(
        pauses(&world)[99..],
        ["caller-90: ", "the node itself: a lost stop"]
    );
}

#[test]
fn a_give_up_is_kept_without_a_key_before_the_start_and_in_a_quarantine() {
    let mut world = four();
    let id = submitted(&mut world, "invoice");
    let act = OperatorAct::GiveUp { tx_id: id.clone() };
    fail_signatures(&mut world, Domain::Act);
    operate(&mut world, 0, act.clone()).unwrap();
    world.run(100);
    world.restart(0);
    world.store_away(true);
    world.crash(1, Disk::Lost);
    world.start(1);
    assert!(!world.engine(1).is_in_service());
    operate(&mut world, 1, act.clone()).unwrap();
    operate(&mut world, 2, act).unwrap();
    world.store_away(false);
    world.run(10_000);
    world.connect_all();
    assert!(!world.log().ballot(&id).unwrap().given_up);
    world.meddle(|_, _| Fate::Done);
    world.until(|world| world.log().ballot(&id).unwrap().given_up);
    assert!(world.engine(1).is_quarantined(world.now(1)));
    mine(&mut world);
    until_state(&mut world, &id, BallotState::Failed);
    world.run(5_000);
    assert!(world.journal_mut(0).policy.give_ups.is_empty());
}

#[test]
fn one_give_up_does_not_keep_a_node_from_signing_and_sending() {
    let mut world = four();
    fail_signatures(&mut world, Domain::Decision);
    let id = submitted(&mut world, "invoice");
    world.kill(3);
    operate(&mut world, 0, OperatorAct::GiveUp { tx_id: id.clone() }).unwrap();
    world.meddle(|_, _| Fate::Done);
    world.until(|world| world.seen().delivered.len() == 3);
}

#[test]
fn a_pause_keeps_back_a_decision_that_waits_for_the_store() {
    let world = &mut ByHand::new(Cluster::with(1, 1, Default::default()));
    let mut has_decided = false;
    world.meddle(move |_, effect| {
        has_decided |= signs(effect, Domain::Decision);
        Fate::Fails(1).when(has_decided && matches!(effect, quorate_engine::Effect::Write { .. }))
    });
    let id = tx("a");
    world.submit(0, &id, quorate_testkit::number(7), Wait::Recorded);
    until_state(world, &id, BallotState::Submitted);
    world.run(2_000);
    pause(world, 0, true);
    world.meddle(|_, _| Fate::Done);
    world.run(20_000);
    assert!(world.log().ballot(&id).unwrap().certificate.is_none());
    pause(world, 0, false);
    until_state(world, &id, BallotState::Confirmed);
}

#[test]
fn a_pause_with_many_votes_at_the_signer_does_not_get_the_trustee_banned() {
    let options = quorate_testkit::Options::default().times(10_000, 100, 1_000);
    let world = &mut ByHand::new(Cluster::with(3, 2, options.ban_silence()));
    world.meddle(|node, effect| Fate::Late(3_000).when(node == 0 && signs(effect, Domain::Vote)));
    for node in [2, 1, 0] {
        for value in 1..=8 {
            let id = tx(&format!("invoice-{value}"));
            world.submit(node, &id, quorate_testkit::number(value), Wait::Recorded);
        }
        world.run(500);
    }
    pause(world, 0, true);
    world.run(30_000);
    assert!(!world.log().is_banned(&world.cluster.node_id(0)));
}

#[test]
fn only_a_person_approves_the_repetition_of_a_given_up_payment() {
    let world = &mut four();
    fail_signatures(world, Domain::Decision);
    let id = submitted(world, "invoice");
    three_operate(world, &OperatorAct::GiveUp { tx_id: id.clone() });
    mine(world);
    until_state(world, &id, BallotState::Failed);
    let rules = vec![Rule {
        verdict: Verdict::Allow,
        ..Rule::default()
    }];
    world.set_policy(
        0,
        Policy {
            rules,
            ..Policy::default()
        },
    );
    let repetition = world
        .log()
        .rules()
        .settlement()
        .retried(&id, &payment())
        .unwrap();
    let expires_ms = world.wall() + 60_000;
    for (act, caller, is_held) in [
        (RequestAct::Request, "ann", false),
        (RequestAct::Approve, "callback:erp", true),
        (RequestAct::Approve, "ben", false),
    ] {
        let said = RequestBody::new(act, tx("invoice.2"), repetition.clone(), expires_ms);
        let accepted = operate(world, 0, OperatorAct::Request(said, caller.into())).unwrap();
        assert_eq!(
            accepted != Accepted::Done,
            is_held,
            "{caller}: {accepted:?}"
        );
        world.run(2_000);
    }
}
