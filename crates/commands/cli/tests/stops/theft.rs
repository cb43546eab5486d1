//! The mishap in which Erin joins, and her machine is stolen. The other three evict her while the
//! thief proposes, votes, and requests a payment that their rules would approve.

use std::time::Instant;

use super::network::Amount;
use super::server::ACCOUNTS;
use super::stage::{Payment, Stage};
use super::{give_ups, thresholds};
use crate::common::has;
use crate::common::theft::{Eviction, obstruct};

/// The policies of Alice and Carol approve such a small amount by themselves.
const LOOT: Payment = Payment::stopped("loot").of(Amount::Native(2));
const EVICT: &str = "rules evict erin --threshold 2 --yes";

pub(super) fn admit_erin(stage: &mut Stage) {
    give_ups::end(stage);
    thresholds::admit_erin(stage);
    stage.payments.push(LOOT);
}

pub(super) fn evict_erin(stage: &mut Stage) {
    let thief = stage.joining.take().expect("a fourth trustee");
    stage.all_paused_at = Some(Instant::now());
    let cluster = &stage.cluster;
    cluster.until_caught_up(&cluster.bob);
    let mut evictions = cluster.servers().map(|server| {
        server.note(&format!("{}# {EVICT}", server.trustee.name));
        let mut command = server.trustee.home.command();
        // Bob's command begins later, so that the thief has time to spoil the others' ballots.
        let is_late = server.trustee.name == "bob";
        (!is_late).then(|| Eviction::start(command.args(EVICT.split(' '))))
    });
    cluster.until("two operators to propose", || {
        let mut begun = evictions.iter().flatten();
        begun.all(|eviction| eviction.said().matches("proposed").count() >= ACCOUNTS.len())
    });
    thief.trustee.write("run.csv", &stage.sheet(&[LOOT], true));
    thief.run("request --file run.csv --yes");
    let harass = || {
        for account in ACCOUNTS {
            let on = format!("--account {}", account.name);
            let changes = ["--remove erin --threshold 2", "--remove bob --threshold 2"];
            obstruct(&thief.trustee.home, &on, changes);
        }
    };
    harass();
    let mut bobs = cluster.bob.trustee.home.command();
    evictions[1] = Some(Eviction::start(bobs.args(EVICT.split(' '))));
    cluster.until("the eviction", || {
        harass();
        evictions.iter_mut().flatten().all(Eviction::is_done)
    });
    for eviction in evictions.iter().flatten() {
        cluster.bob.note(&eviction.said());
        has(&eviction.said(), &[LOOT.id, "you stay paused"]);
    }
    for server in [&cluster.alice, &cluster.carol] {
        server.run("resume --all-accounts");
    }
    stage.resume_flags = Some("");
}
