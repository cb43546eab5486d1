//! The columns of the table: what goes wrong at Bob, and the repair that the manual gives.

use super::network::Amount;
use super::server::{ACCOUNTS, MAIN, Server};
use super::stage::{Stage, items};
use super::{entrances, give_ups, limits, members, overload, repeats, theft, thresholds, waiting};
use crate::common::small_disk::SmallDisk;
use crate::common::trustee::CONFIG;
use crate::common::until;

type Step = fn(&mut Stage);

/// A mishap, as the steps that a round takes for it, in this order.
pub(super) struct Mishap {
    pub(super) name: &'static str,
    /// Runs before the nodes first start.
    pub(super) configure: Step,
    /// Runs while all is well, after Alice's first requests.
    pub(super) prepare: Step,
    /// May leave Bob's nodes down. The round then starts them.
    pub(super) strike: Step,
    /// Runs when Bob's nodes are up, and have read the replicated log.
    pub(super) strike_running: Step,
    pub(super) repair: Step,
    /// Runs when Bob's operator has resumed.
    pub(super) after_resume: Step,
    /// Whether a seed may pair it with any other mishap.
    pub(super) can_overlap: bool,
}

pub(super) const fn named(name: &'static str) -> Mishap {
    let nothing: Step = |_| ();
    Mishap {
        name,
        configure: nothing,
        prepare: nothing,
        strike: nothing,
        strike_running: nothing,
        repair: nothing,
        after_resume: nothing,
        can_overlap: true,
    }
}

const REPLACE_CAROL: &str = "--remove carol --add dave.enrolment";

/// Two mishaps overlap. They strike in this order, and are repaired in the opposite order.
pub(super) const MISHAPS: &[Mishap] = &[
    Mishap {
        strike_running: |stage| {
            stage.joining = Some(stage.cluster.enrol("dave"));
            stage.cluster.decide_change(MAIN, REPLACE_CAROL);
        },
        repair: replace_carol,
        ..named("new-member")
    },
    Mishap {
        configure: members::configure,
        prepare: members::two_decline,
        strike: members::replace,
        repair: members::dave_names_one,
        can_overlap: false,
        ..named("replaced-member")
    },
    // Carol's approvals must last, and Bob's declines must reach her.
    Mishap {
        configure: waiting::configure,
        prepare: waiting::all_approve,
        strike_running: waiting::decline_all,
        repair: waiting::end_the_causes,
        can_overlap: false,
        ..named("waiting")
    },
    // A loss of Bob's data would take Ann's name from her declines.
    Mishap {
        configure: repeats::configure,
        prepare: repeats::ann_declines,
        strike: repeats::repeat,
        after_resume: repeats::bobs_callers_approve,
        can_overlap: false,
        ..named("repeated-job")
    },
    Mishap {
        strike: abort_first_tries,
        ..named("aborted-try")
    },
    // The second kill follows the stops that were given during the mishap.
    Mishap {
        strike: |stage| stage.cluster.bob.kill(),
        repair: restart_bob,
        ..named("kill")
    },
    Mishap {
        prepare: |stage| {
            stage
                .cluster
                .bob
                .run(&format!("backup saved --config {CONFIG}"));
        },
        strike: |stage| {
            stage.cluster.bob.lose_data();
            stage.cluster.bob.run("restore saved");
            stage.write_bobs_files();
            stage.resume_flags =
                Some("--config own/config.toml --revocations-checked --policy-checked");
        },
        repair: outlast_quarantine,
        ..named("restore")
    },
    Mishap {
        strike: |stage| {
            stage.cluster.bob.lose_data();
            stage.write_bobs_files();
            stage.resume_flags = Some("");
        },
        repair: outlast_quarantine,
        ..named("empty-disk")
    },
    Mishap {
        strike: replace_keys,
        repair: outlast_quarantine,
        ..named("new-keys")
    },
    Mishap {
        strike: set_clock_ahead,
        strike_running: until_clock_is_doubted,
        repair: correct_clock,
        ..named("clock-ahead")
    },
    // This needs a payment during the mishap, which other mishaps prevent.
    Mishap {
        configure: limits::configure,
        strike: set_clock_ahead,
        strike_running: limits::pay_without_bob,
        repair: limits::correct_and_request,
        can_overlap: false,
        ..named("misdated-payment")
    },
    Mishap {
        strike: |stage| stage.cluster.bob.machine.set_clock(-120),
        strike_running: until_clock_is_doubted,
        repair: correct_clock,
        ..named("clock-behind")
    },
    Mishap {
        strike: |stage| {
            stage.book.has_syntax_error = true;
            stage.apply_bobs_book();
        },
        strike_running: |stage| until_bob_reports(stage, "address_book_invalid"),
        repair: repair_book_in_two_steps,
        ..named("broken-book")
    },
    Mishap {
        strike: |stage| stage.cluster.outage.set(true),
        repair: |stage| stage.cluster.outage.set(false),
        ..named("refused-sends")
    },
    Mishap {
        strike: drop_second_account_from_context,
        repair: |stage| stage.contexts = None,
        ..named("short-context")
    },
    // This needs a payment during the mishap, and nodes that run and reach each other.
    Mishap {
        configure: overload::configure,
        strike: overload::decline_a_kept_vote,
        can_overlap: false,
        ..named("overload")
    },
    // The other mishaps do not know the fourth trustee of these three.
    Mishap {
        strike: theft::admit_erin,
        strike_running: theft::evict_erin,
        can_overlap: false,
        ..named("stolen-key")
    },
    Mishap {
        strike: thresholds::raise,
        repair: thresholds::lower,
        can_overlap: false,
        ..named("raised-threshold")
    },
    Mishap {
        strike: thresholds::lower_past_a_decline,
        can_overlap: false,
        ..named("lowered-threshold")
    },
    Mishap {
        strike_running: cut_off,
        repair: reconnect,
        ..named("cut-off")
    },
    Mishap {
        strike: move_to_small_disk,
        strike_running: fill_disk,
        repair: crash_and_make_room,
        ..named("full-disk")
    },
    Mishap {
        strike: move_to_small_disk,
        strike_running: |stage| {
            fill_disk(stage);
            stage.cluster.bob.kill();
            fill_disk(stage);
        },
        repair: make_room,
        can_overlap: false,
        ..named("start-on-full-disk")
    },
    // This comes last, because the other repairs need nodes that their peers accept.
    Mishap {
        strike_running: ban_bob,
        repair: unban_bob,
        ..named("ban")
    },
];

/// Starts Bob's nodes if they are down, and waits until they have read what Alice's nodes have.
pub(super) fn start_bob(stage: &mut Stage) {
    if stage.cluster.bob.is_running() {
        return;
    }
    stage.cluster.bob.start();
    stage.cluster.until_caught_up(&stage.cluster.bob);
}

fn restart_bob(stage: &mut Stage) {
    stage.cluster.bob.kill();
    start_bob(stage);
}

fn until_bob_reports(stage: &Stage, words: &str) {
    let node = &stage.cluster.bob.nodes[MAIN.index];
    stage
        .cluster
        .until(words, || node.readiness().contains(words));
}

fn outlast_quarantine(stage: &mut Stage) {
    for cause in ["not_in_service", "signing_stopped"] {
        stage.cluster.until_free_of(&stage.cluster.bob, cause);
    }
}

/// Alice releases all that Bob has approved while he is down, and then takes her approvals back.
fn abort_first_tries(stage: &mut Stage) {
    stage.cluster.bob.kill();
    stage.answer_all("approve --yes");
    stage.answer_all("withdraw");
    stage.cluster.until("the tries to abort", || {
        let list = stage
            .cluster
            .alice
            .run("list --state collecting --account main");
        items(&list["ballots"]).next().is_none()
    });
}

/// Bob loses his machine with its keys. A handover waits for all that is stuck.
fn replace_keys(stage: &mut Stage) {
    stage.cluster.bob.kill();
    stage.resume_flags = Some("");
    give_ups::end(stage);
    entrances::read_webhook(stage);
    stage.cluster.bob = stage.cluster.enrol("bob");
    stage
        .cluster
        .alice
        .run("certs revoke founder/nodes/bob.crt --dir founder");
    stage
        .cluster
        .admit(&stage.cluster.bob, "--replace-key bob.enrolment");
    stage.issue_certificates();
    stage.write_bobs_files();
}

/// Dave takes Carol's place. Her nodes keep running until his are ready.
pub(super) fn replace_carol(stage: &mut Stage) {
    give_ups::end(stage);
    let mut dave = stage.joining.take().expect("an enrolled trustee");
    stage.cluster.admit(&dave, REPLACE_CAROL);
    stage.equip_other(&dave);
    dave.start();
    stage.cluster.until_ready(&dave);
    stage.cluster.carol = dave;
}

/// This is longer than the delay, and than the windows of the limits.
fn set_clock_ahead(stage: &mut Stage) {
    stage.cluster.bob.machine.set_clock(13 * 3600);
}

pub(super) fn until_clock_is_doubted(stage: &mut Stage) {
    until_bob_reports(stage, "this node's clock is");
}

pub(super) fn correct_clock(stage: &mut Stage) {
    stage.cluster.bob.machine.set_clock(0);
    stage
        .cluster
        .until_free_of(&stage.cluster.bob, "this node's clock is");
}

/// The first repair makes the file readable, but gets the token's decimals wrong.
fn repair_book_in_two_steps(stage: &mut Stage) {
    stage.book.has_syntax_error = false;
    if stage.cluster.network.knows_decimals() {
        stage.book.has_wrong_decimals = true;
        stage.apply_bobs_book();
        for payment in stage.pressed.clone() {
            if matches!(payment.amount, Amount::Tokens(_)) {
                stage.try_approve("service", payment);
            }
        }
        stage.barrier_during_mishap();
        stage.book.has_wrong_decimals = false;
    }
    stage.apply_bobs_book();
    stage
        .cluster
        .until_free_of(&stage.cluster.bob, "address_book_invalid");
}

fn drop_second_account_from_context(stage: &mut Stage) {
    let bob = &stage.cluster.bob;
    let complete = std::fs::read_to_string(bob.trustee.home.contexts()).expect("the contexts");
    let (short, _) = complete
        .split_once("[contexts.club-bob.accounts.second]")
        .expect(&complete);
    bob.trustee.write("short.toml", short);
    stage.contexts = Some(bob.path("short.toml"));
}

/// Bob's people and his endpoints still reach his nodes.
fn cut_off(stage: &mut Stage) {
    let ports = |server: &Server| server.nodes.each_ref().map(|node| node.port);
    let [alice, bob, carol] = stage.cluster.servers();
    bob.machine.cut(&[ports(alice), ports(carol)].concat());
    alice.machine.cut(&ports(bob));
    carol.machine.cut(&ports(bob));
    stage.cluster.until("Bob's streams to break", || {
        items(&bob.run("peers --account main")["peers"]).all(|peer| peer["connected"] == false)
    });
    stage.is_cut_off = true;
}

fn reconnect(stage: &mut Stage) {
    for server in stage.cluster.servers() {
        server.machine.cut(&[]);
    }
    stage.cluster.until_caught_up(&stage.cluster.bob);
    stage.is_cut_off = false;
}

fn ban_bob(stage: &mut Stage) {
    set_ban(stage, "ban", true);
}

fn unban_bob(stage: &mut Stage) {
    set_ban(stage, "unban", false);
    if !stage.is_bob_isolated() {
        stage.cluster.until_caught_up(&stage.cluster.bob);
    }
}

/// The operators of Alice and Carol run a command on both accounts, and wait for its effect.
fn set_ban(stage: &mut Stage, command: &str, is_banned: bool) {
    let cluster = &stage.cluster;
    for account in ACCOUNTS {
        let on = format!("--account {}", account.name);
        let operators = [&cluster.alice, &cluster.carol];
        for operator in operators {
            operator.run(&format!("{command} bob {on}"));
        }
        for operator in operators {
            cluster.until(&format!("the {command} of Bob"), || {
                let peers = operator.run(&format!("peers {on}"));
                items(&peers["peers"])
                    .any(|peer| peer["node_id"] == "bob" && peer["banned"] == is_banned)
            });
        }
    }
    stage.is_banned = is_banned;
}

fn move_to_small_disk(stage: &mut Stage) {
    let bob = &mut stage.cluster.bob;
    bob.kill();
    bob.disk = Some(SmallDisk::under(&bob.path(MAIN.dir)));
    start_bob(stage);
}

/// Leaves no byte free. A node that was writing at that moment exits, and is started again.
fn fill_disk(stage: &mut Stage) {
    let bob = &mut stage.cluster.bob;
    until("Bob's nodes to report the full disk", || {
        if !bob.is_running() || bob.has_exited() {
            bob.kill();
            bob.start();
        }
        let mut answers = bob.nodes.iter().map(|node| node.readiness());
        answers.all(|answer| !answer.is_empty()).then_some(())?;
        bob.disk.as_ref().expect("a small disk").fill();
        let mut answers = bob.nodes.iter().map(|node| node.readiness());
        answers
            .all(|answer| answer.contains("no_room"))
            .then_some(())
    });
    stage.is_cut_off = true;
}

/// Only stops that are on the disk outlast the crash. The nodes must start while it is still full.
fn crash_and_make_room(stage: &mut Stage) {
    stage.cluster.bob.kill();
    fill_disk(stage);
    make_room(stage);
}

fn make_room(stage: &mut Stage) {
    assert!(!stage.cluster.bob.has_exited(), "a node has exited");
    let bob = &stage.cluster.bob;
    bob.disk.as_ref().expect("a small disk").free();
    stage.cluster.until_free_of(bob, "no_room");
    reconnect(stage);
}
