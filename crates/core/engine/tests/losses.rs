//! Tests the one rule after a lost or restored journal.

use quorate_engine::policy::{Asset, Hold, Limit, Policy, Scope, Verdict};
use quorate_engine::{Effect, Engine, OperatorAct, Record, Reject};
use quorate_ethereum_rules::{Amount, Call, ChainAddress};
use quorate_protocol::Value;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::BallotState;
use quorate_protocol::wire::RequestAct::{
    self, Approve, Cancel, Decline, Request, Unspecified, Withdraw,
};
use quorate_sim::plan::{Act, Disk};
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, tx};

use crate::policy::{answer, only, pause, resume_after_loss};
use crate::vetoes::{overruling, repeat, requested, say};

/// Long enough for a start and its quarantine.
const RECOVERY_MS: u64 = 20_000;

fn restart_with(world: &mut ByHand, disk: Disk) {
    world.crash(0, disk);
    world.restart(0);
    resume_after_loss(world, 0);
}

fn recover(world: &mut ByHand, disk: Disk) {
    restart_with(world, disk);
    world.run(RECOVERY_MS);
}

/// Takes a copy of node 0's journal that the node will recognise as old.
fn back_up(world: &mut ByHand) {
    world.act(Act::Backup { node: 0 });
    restart_with(world, Disk::Kept);
}

fn by_requester(world: &mut ByHand, act: RequestAct) {
    say(world, 2, "mallory".into(), act).unwrap();
}

/// Node 2 requests another number than 7, for an hour.
fn request(world: &mut ByHand, of: u64) {
    let expires_ms = world.wall() + 3_600_000;
    let said = RequestBody::new(Request, tx(&of.to_string()), number(of), expires_ms);
    world.operate(2, OperatorAct::Request(said, "mallory".into()));
    world.run(2_500);
}

fn is_declined<T>(result: &Result<T, Reject>) -> bool {
    matches!(result, Err(Reject::Policy { reason, .. }) if *reason == "DECLINED")
}

#[test]
fn only_what_was_requested_before_the_mark_needs_a_person_whatever_the_clock_shows() {
    for disk in [Disk::Lost, Disk::Restored] {
        for by_ms in [0, -120_000, 30_000] {
            let world = &mut requested();
            request(world, 8);
            by_requester(world, Cancel);
            back_up(world);
            world.crash(0, disk);
            request(world, 9);
            world.act(Act::Clock {
                node: 0,
                by_ms,
                for_ms: 5_000,
            });
            restart_with(world, Disk::Kept);
            request(world, 10);
            world.run(180_000);
            by_requester(world, Request);
            let answers = [7, 8, 9, 10].map(|of| answer(world, 0, of));
            let expected = [Unspecified, Withdraw, Unspecified, Approve];
            assert_eq!(answers, expected, "{disk:?} {by_ms}");
            assert_eq!(repeat(world, true), Unspecified);
            say(world, 0, "ann".into(), Approve).unwrap();
            assert_eq!(repeat(world, true), Approve);
        }
    }
}

#[test]
fn a_stop_in_the_log_returns_until_somebody_overrules_it() {
    for disk in [Disk::Lost, Disk::Restored] {
        for act in [Decline, Withdraw] {
            let world = &mut requested();
            back_up(world);
            say(world, 0, "ann".into(), act).unwrap();
            by_requester(world, Cancel);
            recover(world, disk);
            by_requester(world, Request);
            assert!(is_declined(&say(world, 0, "payout".into(), Approve)));
            assert_eq!(repeat(world, true), act);
            say(world, 0, overruling(world, "ben"), Approve).unwrap();
            assert_eq!(repeat(world, true), Approve);

            // Neither the overruled stop nor the node's own withdrawal returns after further losses.
            restart_with(world, Disk::Lost);
            world.until(|world| answer(world, 0, 7) == Withdraw);
            recover(world, Disk::Lost);
            say(world, 0, "payout".into(), Approve).unwrap();
            assert_eq!(answer(world, 0, 7), Approve);
        }
    }
}

#[test]
fn a_second_loss_moves_the_mark_and_a_restart_does_not() {
    for (disk, expected) in [
        (Disk::Kept, Approve),
        (Disk::Restored, Unspecified),
        (Disk::Lost, Unspecified),
    ] {
        let world = &mut requested();
        restart_with(world, Disk::Lost);
        request(world, 8);
        back_up(world);
        recover(world, disk);
        assert_eq!(answer(world, 0, 8), expected, "{disk:?}");
    }
}

#[test]
fn a_request_that_comes_and_goes_while_the_node_is_down_stays_in_doubt() {
    let world = &mut requested();
    by_requester(world, Cancel);
    recover(world, Disk::Lost);
    world.kill(0);
    by_requester(world, Request);
    assert_eq!(repeat(world, true), Unspecified);
}

#[test]
fn a_crash_before_any_record_loses_neither_the_mark_nor_a_stop() {
    for crash_at in 1.. {
        let world = &mut requested();
        request(world, 8);
        say(world, 0, "ann".into(), Decline).unwrap();
        by_requester(world, Cancel);
        world.crash(0, Disk::Lost);
        let mut records = 0;
        world.meddle(move |node, effect| {
            let counts = node == 0
                && matches!(effect, Effect::Persist(record) if !matches!(record, Record::Stopwatch(_)));
            records += u32::from(counts);
            Fate::Dies.when(counts && records == crash_at)
        });
        world.restart(0);
        world.run(5_000);
        if world.runs(0) {
            assert!(crash_at > 10);
            break;
        }
        recover(world, Disk::Kept);
        by_requester(world, Request);
        let answers = [7, 8].map(|of| answer(world, 0, of));
        assert_eq!(answers, [Decline, Withdraw], "record {crash_at}");
    }
}

#[test]
fn a_mark_whose_segment_is_discarded_is_set_again() {
    for (discarded, expected) in [(0, Approve), (1, Unspecified)] {
        let world = &mut requested();
        recover(world, Disk::Lost);
        let kept = world.engine(0).loss_mark().unwrap() - discarded;
        world.kill(0);
        request(world, 8);
        world.journal_mut(0).segments.truncate(kept as usize);
        recover(world, Disk::Kept);
        assert_eq!(answer(world, 0, 8), expected);
    }
}

#[test]
fn the_time_that_an_earlier_release_has_stored_keeps_protecting() {
    let world = &mut requested();
    world.kill(0);
    request(world, 8);
    world.journal_mut(0).policy.outdated_ms = Some(world.wall());
    world.run(5_000);
    request(world, 9);
    recover(world, Disk::Kept);
    let answers = [7, 8, 9].map(|of| answer(world, 0, of));
    assert_eq!(answers, [Approve, Unspecified, Approve]);
}

#[test]
fn a_loss_pauses_the_trustee_once() {
    let world = &mut requested();
    world.set_policy(0, only(Verdict::Allow));
    back_up(world);
    for disk in [
        Disk::Kept,
        Disk::Restored,
        Disk::Kept,
        Disk::Lost,
        Disk::Kept,
    ] {
        world.crash(0, disk);
        world.restart(0);
        world.until(|world| world.engine(0).is_in_service());
        let paused_by = world.engine(0).paused().map(|pause| pause.client.as_str());
        assert_eq!(paused_by, (disk != Disk::Kept).then_some(Engine::LOST_DISK));
        pause(world, 0, false);
    }
}

#[test]
fn continuing_ends_only_the_doubt_of_the_named_request() {
    let world = &mut requested();
    request(world, 8);
    request(world, 9);
    say(world, 0, "ann".into(), Withdraw).unwrap();
    recover(world, Disk::Lost);
    let hold = Hold {
        approvers: Default::default(),
        needed: 1,
        delay_ms: 0,
        needs_passkeys: false,
    };
    world.set_policy(0, only(Verdict::Hold(hold)));
    let refusals = [tx("7"), tx("8")].map(|tx_id| {
        let digest = world.log().requested(&tx_id).unwrap().all[0].digest;
        let call = world.operate(0, OperatorAct::ContinueAfterLoss { tx_id, digest });
        world.run(2_500);
        is_declined(&world.seen().operated[&call])
    });
    assert_eq!(refusals, [true, false]);
    assert_eq!(answer(world, 0, 8), Withdraw);
    restart_with(world, Disk::Kept);
    world.set_policy(0, only(Verdict::Approve));
    world.run(2_500);
    let answers = [7, 8, 9].map(|of| answer(world, 0, of));
    assert_eq!(answers, [Withdraw, Approve, Withdraw]);
}

/// Nodes 1 and 2 pay so many wei. The invariants tell payments apart by their payees.
fn pay(world: &mut ByHand, wei: u128) {
    let call = Call {
        to: ChainAddress([wei.to_le_bytes()[0]; 20]),
        amount: Amount(wei),
        data: Vec::new(),
        again: None,
    };
    let value = Value::Data(call.to_value().into());
    let tx_id = tx(&wei.to_string());
    let expires_ms = world.wall() + 3_600_000;
    for (node, act) in [(2, Request), (2, Approve), (1, Approve)] {
        let said = RequestBody::new(act, tx_id.clone(), value.clone(), expires_ms);
        world.operate(node, OperatorAct::Request(said, "ann".into()));
        world.run(2_500);
    }
    world.until(|world| world.state(&tx_id) == Some(BallotState::Confirmed));
    world.run(2_500);
}

#[test]
fn a_limit_counts_forgotten_payees_up_to_the_mark_although_the_clock_is_slow() {
    let options = Options::default().ethereum().times(10_000, 100, 1_000);
    let world = &mut ByHand::new(Cluster::with(3, 2, options));
    let limit = Limit {
        name: "a payee whose address the node does not know".into(),
        scope: Scope {
            asset: Some(Asset::Money(None)),
            payees: Some(Vec::new()),
            remembered: Some(Default::default()),
            ..Scope::default()
        },
        most: 1_000,
        window_ms: 86_400_000,
    };
    let policy = Policy {
        limits: vec![limit],
        ..Policy::default()
    };
    world.set_policy(0, policy);
    world.run(2_000);
    let counted = |world: &ByHand| world.engine(0).usages()[0].paid(world.wall());
    pay(world, 900);
    assert_eq!(counted(world), 0);
    world.crash(0, Disk::Lost);
    world.act(Act::Clock {
        node: 0,
        by_ms: -600_000,
        for_ms: 5_000,
    });
    recover(world, Disk::Kept);
    pay(world, 50);
    assert_eq!(counted(world), 900);
    recover(world, Disk::Kept);
    assert_eq!(counted(world), 900);
}
