//! Separate trustees add an account, pay each id once, and take in a new member.

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{DevnetNode, free_port};

use super::says;
use crate::common::trustee::{CONFIG, Trustee, finish};
use crate::common::{Running, has, text, until};

const ADDED: &str = "own/accounts/hub/config.toml";
const ACCOUNTS: [&str; 2] = ["votes", "hub"];
const IDS: u32 = 20;

fn start_added(trustee: &Trustee) -> Running {
    trustee.start_at(ADDED, "none")
}

fn join_added(trustee: &Trustee, founder: &Trustee, chain: Devnet) {
    founder.send("club.hub.invitation", trustee);
    let join = format!("setup join club.hub.invitation --rpc-url {}", chain.url());
    trustee.run(&join);
    let port = |file| {
        trustee.read(file).parse::<toml::Table>().expect("TOML")["node"]["listen_addr"]
            .as_str()?
            .rsplit(':')
            .next()?
            .parse::<u16>()
            .ok()
    };
    assert!(port(ADDED) > port(CONFIG));
    has(
        &says(
            &trustee.home,
            2,
            &format!("{join} --address {}", trustee.address),
        ),
        &["already has the port"],
    );
    // Other tests could take the port before the node starts.
    let address = format!("127.0.0.1:{}", free_port());
    trustee.run(&format!(
        "{join} --address {address} --listen-addr {address}"
    ));
    trustee.send(&format!("{}.hub.enrolment", trustee.name), founder);
}

fn accept(trustee: &Trustee, founder: &Trustee, file: &str, finished: &serde_json::Value) {
    founder.send(file, trustee);
    trustee.run(&format!(
        "setup accept {file} --cluster-id {}",
        finished["cluster_id"].as_str().expect("an id")
    ));
}

/// The ids of the race that have been decided on each account.
fn decided(trustee: &Trustee) -> [Vec<String>; 2] {
    ACCOUNTS.map(|name| {
        let all = trustee.run(&format!("export --account {name}"))["payments"].take();
        let ids = all
            .as_array()
            .expect("a list")
            .iter()
            .filter_map(|it| it["tx_id"].as_str());
        ids.filter(|it| it.starts_with("race"))
            .map(str::to_owned)
            .collect()
    })
}

/// Every trustee approves the same ids on both accounts at once, in opposite orders.
fn race(all: &[Trustee], chain: Devnet) {
    let files = [
        ("id,value", "7".to_owned()),
        (
            "id,payee,amount,asset",
            format!("{},1,ATOM", chain.payee(1)),
        ),
    ];
    for ((header, row), name) in files.iter().zip(ACCOUNTS) {
        let mut rows = Vec::from_iter((0..IDS).map(|it| format!("race-{it},{row}\n")));
        rows.sort_by(|a, b| if name == "hub" { b.cmp(a) } else { a.cmp(b) });
        all.iter().for_each(|it| {
            it.write(
                &format!("{name}.csv"),
                &format!("{header}\n{}", rows.concat()),
            )
        });
        all[0].run(&format!("request --file {name}.csv --account {name} --yes"));
        for it in all {
            let inbox = || it.run(&format!("inbox --account {name}"))["payments"].take();
            let is_raced = |it: &&serde_json::Value| it["tx_id"].to_string().contains("race");
            until("the requests", || {
                (inbox().as_array()?.iter().filter(is_raced).count() == IDS as usize).then_some(())
            });
        }
    }
    std::thread::scope(|scope| {
        for (it, name) in all.iter().flat_map(|it| ACCOUNTS.map(|name| (it, name))) {
            let approve = move || {
                (it.try_run(&format!("approve --file {name}.csv --account {name} --yes"))
                    .code
                    < 3)
                .then_some(())
            };
            scope.spawn(move || until("the approvals", approve));
        }
    });
    // Of three trustees that each approve one account, two agree.
    let [votes, hub] = until("every id to be decided", || {
        Some(decided(&all[0])).filter(|it| it.concat().len() >= IDS as usize)
    });
    assert!(
        votes.iter().all(|it| !hub.contains(it)),
        "{votes:?} and {hub:?}"
    );
    assert_eq!(
        chain.balance(&chain.payee(1)).ok(),
        Some(hub.len() as u128 * 1_000_000)
    );
    for (name, lost) in [("hub", votes), ("votes", hub)] {
        for id in lost {
            let status = all[0]
                .try_run(&format!("status {id} --account {name}"))
                .stdout;
            assert!(
                status.contains("OPEN") && status.contains("more approval"),
                "{status}"
            );
        }
    }
}

#[test]
#[ignore = "make test-all"]
fn trustees_add_an_account_and_pay_no_id_twice() {
    let (node, all) = (
        DevnetNode::start(Devnet::Cosmos, 250, ""),
        ["alice", "bob", "carol"].map(Trustee::new),
    );
    let chain = node.chain;
    all[0].run("setup invite --cluster club --trustees alice,bob,carol -t 2 --protocol latest --chain-id none");
    all.iter().for_each(|it| drop(it.join(&all[0], "")));
    finish(&all);
    let mut half = all[0].home.command();
    half.args(["config", "check", "--config", CONFIG]).envs([
        ("QUORATE_ACCOUNTS_NAME", "a"),
        ("QUORATE_ACCOUNTS_ALL", "a,b"),
    ]);
    has(
        &String::from_utf8_lossy(&half.output().expect("the binary runs").stderr),
        &["accounts.claims_dir"],
    );
    let mut first = Vec::from_iter(all.iter().map(Trustee::start));
    all[0].run("vote old --value 1");
    all[1].run("vote old --value 1 --wait confirmed");

    all[0].run(&format!("setup invite --account hub --first-account votes --chain cosmos --network local --rpc-url {} --yes", chain.url()));
    all.iter().for_each(|it| join_added(it, &all[0], chain));
    has(
        &says(
            &all[0].home,
            2,
            "setup finish alice.enrolment bob.hub.enrolment",
        ),
        &["different accounts"],
    );
    let finished = all[0].run(
        "setup finish --account hub alice.hub.enrolment bob.hub.enrolment carol.hub.enrolment",
    );
    all.iter()
        .for_each(|it| accept(it, &all[0], "club.hub.cluster", &finished));
    let mut added = Vec::from_iter(all.iter().map(start_added));
    let account = all[0].run("rules show own/accounts/hub/cluster.rules")["account"].take();
    chain
        .fund(&[(account.as_str().expect("an address").into(), 1_000_000_000)])
        .expect("money");

    all[0].run(&format!(
        "setup invite --account twin --chain cosmos --network local --rpc-url {} --yes",
        chain.url()
    ));
    let reuse = format!(
        "setup join club.twin.invitation --rpc-url {} --chain-key own/accounts/hub/alice-chain.key",
        chain.url()
    );
    has(&says(&all[0].home, 2, &reuse), &["KEY_REUSED"]);

    // The new account signs nothing before it knows what the first has paid.
    let pay = |id| {
        format!(
            "request {id} --pay {} --amount 1ATOM --account hub --yes",
            chain.payee(2)
        )
    };
    all[0].run(&pay("moved"));
    all[0].run(&pay("old"));
    has(
        &says(&all[0].home, 3, "approve moved --account hub --yes"),
        &["IDS_UNCHECKED", "the account votes"],
    );
    all[0].until("doctor", "ids_unchecked");
    first.clear();
    first.extend(all.iter().map(Trustee::start));
    let is_refused = |it: &Trustee| {
        it.until(
            "approve old --account hub --yes",
            "skipped: old: old is paid or may still be paid on the account votes",
        );
    };
    all.iter().for_each(is_refused);

    // An approval on the wrong account can be taken back.
    all[0].run("request moved --value 1 --account votes --yes");
    all[0].run("approve moved --account hub --yes");
    has(
        &says(&all[0].home, 1, "approve moved --account votes --yes"),
        &["quorate withdraw moved --account hub"],
    );
    has(
        &all[0].try_run("give-up moved --account hub").stderr,
        &[
            "knows no submitted payment with this id. Only the account hub",
            "quorate withdraw moved --account hub",
        ],
    );
    all[0].run("withdraw moved --account hub");
    all[0].run("approve moved --account votes --yes");
    race(&all, chain);

    let bob = &all[1];
    bob.run(&format!("doctor --config {CONFIG} --all-accounts"));
    bob.run(&format!("backup --config {CONFIG} --all-accounts saved"));
    assert_eq!(
        bob.run("restore saved/hub --dry-run")["cluster_id"],
        finished["cluster_id"]
    );
    let files = bob.run("restore saved/votes --dry-run")["files"].to_string();
    assert!(
        files.contains("own/config.toml") && !files.contains("accounts/hub"),
        "{files}"
    );
    // Bob loses his claims, and his nodes rebuild them.
    drop((first.remove(1), added.remove(1)));
    for ending in ["", "-wal", "-shm"] {
        std::fs::remove_file(
            bob.home
                .path()
                .join(format!("own/accounts/claims.db{ending}")),
        )
        .expect("the claims");
    }
    first.push(bob.start());
    added.push(start_added(bob));
    is_refused(bob);

    let dave = Trustee::new("dave");
    all[0].run("setup invite --trustees dave");
    all[0].run("setup invite --trustees dave --account hub");
    dave.join(&all[0], "");
    join_added(&dave, &all[0], chain);
    has(
        &says(&all[0].home, 2, "rules change --add dave.enrolment --yes"),
        &["account hub: an enrolment is missing"],
    );
    has(
        &says(
            &all[0].home,
            2,
            "rules propose --add dave.enrolment --account hub",
        ),
        &["is for the first account"],
    );
    has(
        &says(
            &all[0].home,
            2,
            "rules change --replace-key dave.enrolment --yes",
        ),
        &["dave is not a trustee"],
    );
    let replace = "rules change --yes --replace-key bob.enrolment";
    all[0].run(&format!("{replace} bob.hub.enrolment"));
    for (more, warning) in [
        ("", "lacks an enrolment for the account hub"),
        ("", "has had the keys in bob.enrolment since epoch 1"),
        (
            "bob.hub.enrolment --account hub",
            "only one of your accounts",
        ),
    ] {
        has(
            &says(&all[0].home, 0, &format!("{replace} {more}")),
            &[warning],
        );
    }
    for it in &all {
        ["dave.enrolment", "dave.hub.enrolment"]
            .iter()
            .for_each(|file| dave.send(file, it));
    }
    let change = |it: &Trustee| {
        it.run(&format!("rules change --add dave.enrolment dave.hub.enrolment --threshold 3 --config {CONFIG} --yes"))
    };
    change(&all[0]);
    ACCOUNTS
        .iter()
        .for_each(|name| bob.until(&format!("rules diff --account {name}"), "voted"));
    change(bob);
    until("both changes", || {
        (change(&all[0]).to_string().matches("\"done\"").count() == 2).then_some(())
    });
    for (name, middle) in ACCOUNTS.into_iter().zip(["", ".hub"]) {
        all[0].run(&format!("rules export --account {name} -o {name}.rules"));
        let finished = all[0].run(&format!(
            "setup finish dave{middle}.enrolment --rules {name}.rules"
        ));
        accept(&dave, &all[0], &format!("club{middle}.cluster"), &finished);
    }
    let _nodes = (dave.start(), start_added(&dave));
    is_refused(&dave);
    dave.until(
        "doctor --verbose",
        "3 of alice, bob, carol, dave on each account",
    );

    all[0].run("setup invite --trustees carol");
    Trustee::new("carol").join(&all[0], "");
    let said = all[0].try_run("rules propose --replace-key carol carol.enrolment --account votes");
    has(&said.stderr, &["only one of your accounts"]);

    // Bob still has the first cluster file, whose address is retired.
    bob.until_json("rules show --account hub", |it| it["epoch"] == 2);
    for running in [added, Vec::new()] {
        let said = says(&bob.home, 0, "setup accept club.hub.cluster");
        has(&said, &["epoch 2 or later"]);
        assert!(
            !said.contains("send money") && !said.contains(text(&account)),
            "{said}"
        );
        drop(running);
    }
}
