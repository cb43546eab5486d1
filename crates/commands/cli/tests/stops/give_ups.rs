//! Keeps a signed payment or a handover from the chain, gives it up, and sees the give-up end.

use super::server::{Account, Server};
use super::stage::{Payment, Stage, Stuck};
use crate::common::text;

pub(super) fn block_payment(stage: &mut Stage, payment: Payment) {
    stage.cluster.refuse_sends(payment.account, true);
    stage.order(payment);
    until_stuck(stage, payment, payment.id);
}

/// Another threshold means other owners or another address on every chain. The row's payee is unused.
pub(super) fn block_handover(stage: &mut Stage, row: Payment) {
    let cluster = &stage.cluster;
    cluster.refuse_sends(row.account, true);
    let change = cluster.decide_change(row.account, "--threshold 3");
    until_stuck(stage, row, text(&change["proposal"]["tx_id"]));
}

fn until_stuck(stage: &mut Stage, row: Payment, id: &str) {
    let cluster = &stage.cluster;
    let account = row.account;
    cluster.until(&format!("a refused transaction for {id}"), || {
        cluster
            .servers()
            .iter()
            .any(|server| server.nodes[account.index].refused_sends() > 0)
    });
    cluster.until_state(&cluster.bob, account, id, &["SUBMITTED"]);
    stage.stuck.push(Stuck {
        account,
        id: id.into(),
        cell: row.id,
        is_given_up: false,
    });
}

fn command(stuck: &Stuck) -> String {
    format!("give-up {} --account {}", stuck.id, stuck.account.name)
}

/// The operators of Bob and Alice give up what is stuck on an account.
pub(super) fn give(stage: &mut Stage, account: Account) {
    // A change of keys has had to end the give-ups already.
    let Some(stuck) = stage
        .stuck
        .iter_mut()
        .find(|stuck| stuck.account == account)
    else {
        return;
    };
    stuck.is_given_up = true;
    let stuck = stuck.clone();
    stage.stop(stuck.cell, &command(&stuck));
    stage.cluster.alice.try_run(&command(&stuck));
}

/// Waits until no running node may send the transaction. The operators repeat their command only
/// after a loss, as the manual advises.
fn until_given_up(stage: &Stage, stuck: &Stuck) {
    let cluster = &stage.cluster;
    let running = Vec::from_iter(
        cluster
            .servers()
            .into_iter()
            .filter(|server| server.is_running()),
    );
    let knows = |server: &&Server| {
        let status = server.status(stuck.account, &stuck.id);
        status["submission"]["given_up"] == true || status["state"] == "CONFIRMED"
    };
    cluster.until(&format!("{} to be given up", stuck.id), || {
        if running.iter().all(knows) {
            return true;
        }
        if stuck.is_given_up && stage.resume_flags.is_none() {
            return false;
        }
        // Carol's operator acts only in place of a Bob who is down.
        for server in &running[..2] {
            server.try_run(&command(stuck));
        }
        false
    });
}

/// Lets the endpoints recover. Each give-up must then end, with no restart.
pub(super) fn end(stage: &mut Stage) {
    let all = std::mem::take(&mut stage.stuck);
    for stuck in &all {
        until_given_up(stage, stuck);
        stage.cluster.refuse_sends(stuck.account, false);
    }
    for Stuck {
        account, id, cell, ..
    } in all
    {
        let cluster = &stage.cluster;
        cluster.until_state(&cluster.alice, account, &id, &["FAILED", "CONFIRMED"]);
        if cluster.alice.status(account, &id)["state"] != "FAILED" {
            stage.fail(cell, "the chain has executed it");
        }
        // An approved handover may follow at once, and its epoch begins after the tokens have moved.
        let cluster = &stage.cluster;
        let network = &cluster.network;
        cluster.until(
            &format!("the account to have its tokens after {cell}"),
            || network.token.is_none() || network.tokens(&cluster.address(account)) > 0,
        );
    }
}

/// Alice asks for a cancelled payment again, under its id.
pub(super) fn request_again(stage: &mut Stage, payment: Payment) {
    let alice = &stage.cluster.alice;
    alice
        .trustee
        .write("run.csv", &stage.sheet(&[payment], true));
    alice.try_run("request --file run.csv --yes");
    alice.try_run("approve --file run.csv --yes");
}
