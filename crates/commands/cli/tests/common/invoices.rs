//! The end-to-end test of every chain. Five trustees with separate files, of whom four
//! decide, pay invoices through every kind of fault.

use std::ops::Range;
use std::time::Instant;

use quorate_testkit::servers::Relay;
use serde_json::Value;

use super::trustee::{CONFIG, Trustee, change_rules};
use super::{Running, until};

pub(crate) const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

/// Flags for `setup invite`. A short vote timeout cuts the quarantine after a lost disk to 100 s,
/// but could end a ballot on a busy machine, so only a test that `awaits_quarantine` gets it.
pub(crate) fn rules(awaits_quarantine: bool) -> &'static str {
    match awaits_quarantine {
        true => "--threshold 4 --vote-timeout-ms 60000 --clock-skew-ms 10000",
        false => "--threshold 4",
    }
}

/// A chain that can keep transactions waiting.
pub(crate) trait Network {
    /// The key of the ceiling on fees, and two values. Only the second is enough during a fee spike.
    fn ceilings(&self) -> (&str, [&str; 2]);

    /// The payee, the amount and the asset of an invoice, separated by commas.
    fn row(&self, invoice: u32) -> String;

    /// The flags with which a newcomer runs `setup join`.
    fn join_flags(&self) -> String;

    /// Funds the gas wallet that `setup accept` has named, if there is one.
    fn welcome(&self, _accepted: &Value) {}

    /// Keeps transactions out of blocks until [`Self::advance`].
    fn hold(&self) {}

    /// The id of the account's transaction that waits for a block.
    fn pending(&self) -> Option<String>;

    /// Makes a block with the transactions that wait.
    fn advance(&self);

    /// Begins or ends a fee spike.
    fn set_spike(&self, is_on: bool);

    /// Waits until this command says that a payment waits for the ceiling.
    fn see_ceiling(&self, all: &[Trustee], status: &str) {
        all.iter()
            .for_each(|it| it.until(status, self.ceilings().0));
    }

    /// Waits until a transaction has been replaced, if blocks would still take it during a spike.
    /// Nodes get the higher ceiling in `raise`.
    fn outbid(&self, _cheap: &str, raise: impl FnOnce()) {
        raise();
    }

    /// Executes the pending transaction, lets this trustee see that, and undoes it before it is final.
    /// Nothing happens on a chain whose blocks are final at once.
    fn reorganise(&self, _witness: &Trustee) {}

    /// Reads the blocks, and checks that they pay each of these invoices once, and nobody else.
    fn assert_paid_once(&self, invoices: Range<u32>);
}

/// Four trustees approve a spreadsheet, which is timed until the fifth has confirmed every row.
pub(crate) fn payments_a_minute(network: &impl Network, trustees: &[Trustee]) -> f64 {
    const PAYMENTS: u32 = 1_000;
    let began = Instant::now();
    approve(network, &trustees[..4], 0..PAYMENTS);
    for part in 1..=10 {
        until("a tenth of the payments", || {
            let confirmed = trustees[4].metric(r#"quorate_ballots{state="CONFIRMED"}"#);
            confirmed.filter(|it| *it >= f64::from(part * PAYMENTS / 10))
        });
    }
    let rate = f64::from(PAYMENTS) * 60.0 / began.elapsed().as_secs_f64();
    network.assert_paid_once(0..PAYMENTS);
    rate
}

/// The first trustee requests these invoices, and each trustee approves its own copy of the list.
pub(crate) fn approve(network: &impl Network, trustees: &[Trustee], invoices: Range<u32>) {
    let rows: String = invoices
        .map(|it| format!("inv-{it},{}\n", network.row(it)))
        .collect();
    for it in trustees {
        it.write("invoices.csv", &format!("id,payee,amount,asset\n{rows}"));
    }
    network.hold();
    trustees[0].run("request --file invoices.csv --yes");
    for it in trustees {
        // The command fails until all requests have reached this node.
        until("the approvals", || {
            (it.try_run("approve --file invoices.csv --yes").code == 0).then_some(())
        });
    }
}

/// Makes blocks until a trustee's export has this many payments.
#[track_caller]
pub(crate) fn confirm(network: &impl Network, trustee: &Trustee, count: u32) {
    until(&format!("{count} confirmed payments"), || {
        network.advance();
        (trustee.run("export")["payments"].as_array()?.len() == count as usize).then_some(())
    });
}

/// Kills all nodes, and starts them with this ceiling.
fn restart(all: &mut [Trustee], nodes: &mut [Option<Running>], key: &str, max_fee: &str) {
    nodes.fill_with(|| None);
    for (trustee, node) in all.iter_mut().zip(nodes) {
        trustee.set(key, max_fee);
        *node = Some(trustee.start());
    }
}

/// Pays a fifth of the invoices through each fault. The trustee that loses its disk is replaced,
/// unless the test `awaits_quarantine`. In that case it stays, and must sign again.
pub(crate) fn pay_through_faults(
    network: &impl Network,
    all: &mut [Trustee],
    nodes: &mut [Option<Running>],
    invoices: u32,
    awaits_quarantine: bool,
) {
    let part = |number: u32| (number - 1) * invoices / 5..number * invoices / 5;
    let (began, sent) = (Instant::now(), || {
        until("a transaction", || network.pending())
    });
    let check = |trustee: &Trustee, number, fault| {
        let paid = part(number).end;
        confirm(network, trustee, paid);
        network.assert_paid_once(0..paid);
        println!(
            "{:.0?}: {paid} invoices are paid once after {fault}",
            began.elapsed()
        );
    };

    let (key, [low, high]) = network.ceilings();
    let relay = put_relay_before(&all[2]);

    approve(network, &all[..4], part(1));
    nodes[1] = None;
    nodes[1] = Some(all[1].start());
    sent();
    restart(all, nodes, key, low);
    check(&all[0], 1, "kill -9");

    approve(network, &all[1..], part(2));
    let cheap = sent();
    network.set_spike(true);
    network.see_ceiling(all, &format!("status inv-{}", part(2).start));
    network.outbid(&cheap, || restart(all, nodes, key, high));
    check(&all[1], 2, "a fee spike");
    network.set_spike(false);

    approve(network, &all[..4], part(3));
    sent();
    network.reorganise(&all[2]);
    relay.set_lagging(true);
    confirm(network, &all[0], part(3).end);
    relay.set_lagging(false);
    check(&all[2], 3, "a reorganisation and a lagging endpoint");

    approve(network, &all[1..], part(4));
    for it in part(4) {
        all[0].until(&format!("status inv-{it}"), "SUBMITTED");
    }
    sent();
    nodes[4] = None;
    std::fs::remove_dir_all(all[4].home.path().join("own/data")).expect("the node's data");
    nodes[4] = Some(all[4].start());
    all[4].until("info", "signing_stopped");
    all[4].until_ready_says("paused");
    all[4].run("resume");
    check(&all[4], 4, "a lost disk");
    if awaits_quarantine {
        all[4].until_ready();
        all.swap(3, 4);
        nodes.swap(3, 4);
    }

    let frank = replace_the_last(network, all);
    nodes[4] = Some(frank.start());
    all[4] = frank;
    all[4].until_ready();
    // Without Alice, every transaction needs the newcomer's signature.
    nodes[0] = None;
    approve(network, &all[1..], part(5));
    check(&all[4], 5, "a change of members");
}

/// Puts a proxy before a trustee's endpoint, from its next start on.
fn put_relay_before(trustee: &Trustee) -> Relay {
    let url = trustee.read("own/rpc.urls");
    let (host, port) = url.trim().rsplit_once(':').expect("a URL");
    let relay = Relay::before(port.parse().expect("a port"));
    trustee.write("own/rpc.urls", &format!("{host}:{}", relay.port));
    relay
}

/// Replaces the last trustee with a newcomer, as docs/operate/rules.md describes.
fn replace_the_last(network: &impl Network, all: &[Trustee]) -> Trustee {
    let (alice, frank) = (&all[0], Trustee::new("frank"));
    alice.run("setup invite --trustees frank");
    frank.join(alice, &network.join_flags());
    let flags = format!(
        "--add frank.enrolment --remove {} --config {CONFIG}",
        all[4].name
    );
    change_rules(&all[..4], &flags, || network.advance());
    alice.run("rules export -o cluster.rules");
    let finished = alice.run("setup finish frank.enrolment --rules cluster.rules");
    alice.send("club.cluster", &frank);
    let id = finished["cluster_id"].as_str().expect("an id");
    network.welcome(&frank.run(&format!("setup accept club.cluster --cluster-id {id}")));
    frank
}
