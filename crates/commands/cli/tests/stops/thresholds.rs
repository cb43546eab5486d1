//! The mishaps in which t changes. Erin joins, so that three of four decide, and leaves again. Neither
//! change needs Bob, and each payment of the table depends on him before and after.

use super::give_ups;
use super::mishaps::start_bob;
use super::server::{ACCOUNTS, MAIN, Server};
use super::stage::{Payment, Stage};

const RAISE: &str = "--add erin.enrolment --threshold 3";
const LOWER: &str = "--remove erin --threshold 2";

/// Two trustees approve this payment and the other two decline it, so a lower t would release it.
const DECLINED: Payment = Payment::stopped("declined-by-two");

/// Three of three would need the key of a Bob who is down. Three of four does not.
pub(super) fn raise(stage: &mut Stage) {
    give_ups::end(stage);
    stage.cluster.bob.kill();
    let cluster = &stage.cluster;
    for voter in [&cluster.alice, &cluster.carol] {
        cluster.until("Bob to be missed", || {
            voter.nodes[MAIN.index]
                .readiness()
                .contains("no_node_to_spare")
        });
        check_held(voter, "--threshold 3", "--missing-key");
    }
    start_bob(stage);
    admit_erin(stage);
}

pub(super) fn admit_erin(stage: &mut Stage) {
    let mut erin = stage.cluster.enrol("erin");
    stage.cluster.admit(&erin, RAISE);
    stage.equip_other(&erin);
    erin.start();
    stage.cluster.until_ready(&erin);
    stage.joining = Some(erin);
}

fn voters(stage: &Stage) -> [&Server; 3] {
    let erin = stage.joining.as_ref().expect("a fourth trustee");
    [&stage.cluster.alice, &stage.cluster.carol, erin]
}

pub(super) fn lower(stage: &mut Stage) {
    for account in ACCOUNTS {
        let command = format!("rules change {LOWER} --account {} --yes", account.name);
        stage.cluster.until(&command, || {
            voters(stage)
                .iter()
                .any(|voter| voter.ask(&command)["accounts"][0]["stage"] == "done")
        });
    }
    stage.cluster.until_caught_up(&stage.cluster.bob);
    stage.joining = None;
}

/// No node votes for the lower t until Carol has withdrawn her approval of the declined payment.
pub(super) fn lower_past_a_decline(stage: &mut Stage) {
    give_ups::end(stage);
    admit_erin(stage);
    stage.payments.push(DECLINED);
    let id = DECLINED.id;
    let [alice, carol, erin] = voters(stage);
    // No address book has this payee.
    alice
        .trustee
        .write("run.csv", &stage.sheet(&[DECLINED], true));
    alice.run("request --file run.csv --yes");
    for (trustee, answer) in [
        (alice, "approve --yes"),
        (carol, "approve --yes"),
        (erin, "decline --reason fraud"),
        (&stage.cluster.bob, "decline --reason fraud"),
    ] {
        stage.cluster.until_caught_up(trustee);
        trustee.run(&format!("{answer} {id} --account main"));
    }
    for voter in voters(stage) {
        stage.cluster.until("the declines", || {
            voter.status(MAIN, id)["requests"][0]["status"] == "DECLINED"
        });
        check_held(voter, LOWER, &format!("--release {id}"));
    }
    carol.run(&format!("withdraw {id} --account main"));
    lower(stage);
}

/// A voter's node must hold its vote under `--yes`, and name the flag that would consent.
fn check_held(voter: &Server, change: &str, consent: &str) {
    let run = voter.try_run(&format!("rules change {change} --account main --yes"));
    let said = run.stdout + &run.stderr;
    assert!(
        run.code != 0 && said.contains("CONSENT_REQUIRED") && said.contains(consent),
        "{} was not asked for {consent}: {said}",
        voter.trustee.name
    );
}
