//! One ceremony covers all accounts, and later ones follow the members, addresses and CA in force.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use quorate_testkit::servers::free_port;

use super::says;
use crate::common::trustee::{CONFIG, Trustee, accept_with, finish};
use crate::common::{Running, has, text, until};

const INVITE: &str = "setup invite --cluster club --trustees alice,bob -t 2";
const ACCEPT: &str = "setup accept club.cluster";
const ADDED: &str = "own/accounts/deeds/config.toml";

/// The first trustee finishes with the enrolments of all, and sends the file. Returns the flag with
/// the fingerprint.
fn send_cluster_file(all: &[Trustee], flags: &str) -> String {
    let files = Vec::from_iter(all.iter().map(|it| format!("{}.enrolment", it.name)));
    all.iter()
        .zip(&files)
        .for_each(|(it, file)| it.send(file, &all[0]));
    let finished = all[0].run(&format!("setup finish {} {flags}", files.join(" ")));
    accept_with(all, "club", |_| ());
    format!("--fingerprint {}", text(&finished["fingerprint"]))
}

fn conclude(all: &[Trustee], flags: &str) -> String {
    let agreed = send_cluster_file(all, flags);
    all.iter()
        .for_each(|it| drop(it.run(&format!("{ACCEPT} {agreed}"))));
    agreed
}

fn add_account(all: &[Trustee], name: &str, flags: &str) {
    all[0].run(&format!("setup invite --on {name}=none {flags}"));
    for it in all {
        it.join_with(&all[0], "club", || it.run("setup join club.invitation"));
    }
    send_cluster_file(all, flags);
    has(&says(&all[1].home, 2, ACCEPT), &["has a new account"]);
    conclude(all, flags);
}

fn exists(it: &Trustee, file: &str) -> bool {
    it.home.path().join(file).exists()
}

#[test]
fn one_fingerprint_covers_every_account_and_the_ca() {
    let all @ [alice, bob] = &["alice", "bob"].map(Trustee::new);
    for (flags, why) in [
        ("--on none --on none", "the same name"),
        ("--on ethereum:mainnet", "as in ethereum:1"),
        ("--on none --confirmations 1", "applies to 0"),
    ] {
        has(&says(&alice.home, 2, &format!("{INVITE} {flags}")), &[why]);
    }
    let invite = format!(
        "{INVITE} --on ethereum:1 --on deeds=ethereum:10 --rpc-url ethereum=none --rpc-url deeds=none"
    );
    alice.run(&invite);
    let url = format!("http://127.0.0.1:{}/S3CRET?a=b", free_port());
    let said = says(
        &alice.home,
        2,
        &format!("setup join club.invitation --rpc-url {url}"),
    );
    assert!(
        said.contains("ethereum, deeds") && !said.contains("S3CRET"),
        "{said}"
    );
    let first = alice.home.run(&[
        "setup",
        "join",
        "club.invitation",
        "--account",
        "ethereum",
        "--name",
        "alice",
        "--address",
        &alice.address,
        "--rpc-url",
        &url,
    ]);
    has(&first.expect(0).stdout, &["Next, join deeds"]);
    assert!(!exists(alice, "alice.enrolment"));
    for it in all {
        it.join(
            alice,
            &format!("--rpc-url ethereum={url} --rpc-url deeds={url}2"),
        );
    }
    assert_eq!(bob.read("own/accounts/deeds/rpc.urls"), format!("{url}2\n"));
    let agreed = send_cluster_file(all, "");
    alice.run(&invite);
    assert_eq!(send_cluster_file(all, ""), agreed);

    bob.run("certs init --cluster club --dir other");
    let real: toml::Value = toml::from_str(&alice.read("club.cluster")).expect("TOML");
    let [mut short, mut other, mut both, mut twice] = [(); 4].map(|()| real.clone());
    short["accounts"].as_array_mut().expect("a list").pop();
    other["ca"] = bob.read("other/ca.crt").into();
    both["ca"] = (alice.read("founder/ca.crt") + &bob.read("other/ca.crt")).into();
    twice["accounts"][1] = real["accounts"][0].clone();
    for (file, code, why) in [
        (&short, 1, "does not have the fingerprint"),
        (&other, 1, "does not have the fingerprint"),
        (&both, 2, "exactly one cluster CA"),
        (&twice, 2, "each account once"),
        (&real["accounts"][0], 1, "has no fingerprint"),
    ] {
        bob.write("bad.cluster", &toml::to_string(file).expect("TOML"));
        has(
            &says(
                &bob.home,
                code,
                &format!("setup accept bad.cluster {agreed}"),
            ),
            &[why],
        );
        assert!(!exists(bob, "own/ca.crt") && !exists(bob, "own/cluster.rules"));
    }

    bob.write("own/data/address-book.toml", "# mine\n");
    bob.write(
        "own/accounts/deeds/data/policy.toml",
        "[[rule]]\nname = \"mine\"\nkind = \"any\"\nresult = \"allow\"\n",
    );
    let fingerprint = agreed.trim_start_matches("--fingerprint ");
    let said = bob
        .home
        .run(&[
            "setup",
            "accept",
            "club.cluster",
            "--fingerprint",
            fingerprint,
        ])
        .expect(0)
        .stdout;
    has(
        &said,
        &[
            "ethereum: The starting policy",
            "deeds: The account has no limits",
        ],
    );
    let (_, later) = said.split_once("quorate backup").expect("a backup");
    assert_eq!(later.matches("send money to 0x").count(), 2, "{said}");
    assert_eq!(bob.read("own/data/address-book.toml"), "# mine\n");
    for config in [CONFIG, ADDED] {
        let policy = config.replace("config", "data/policy");
        bob.run(&format!("policy check {policy} --config {config}"));
    }
    std::fs::remove_file(bob.home.path().join("own/data/policy.toml")).expect("a policy");
    let said = says(&bob.home, 0, ACCEPT);
    assert!(!said.contains("send money"));
    has(&said, &["Take the address only from"]);
    assert!(!exists(bob, "own/data/policy.toml"));
}

#[test]
fn a_single_account_grows_and_a_renewal_keeps_the_operators_changes() {
    let all @ [alice, bob] = &["alice", "bob"].map(Trustee::new);
    alice
        .home
        .run(&[
            "setup",
            "invite",
            "--cluster",
            "club",
            "--trustees",
            "alice,bob",
            "-t",
            "2",
            "--on",
            "wills=none",
        ])
        .expect(0);
    all.iter().for_each(|it| drop(it.join(alice, "")));
    has(&says(&bob.home, 2, "status"), &["setup accept"]);
    has(
        &says(&bob.home, 2, "setup accept club.invitation"),
        &["is for `setup join`"],
    );
    let agreed = send_cluster_file(all, "");
    bob.write("backup.key", "");
    for it in all {
        let said = it.try_run(&format!("{ACCEPT} {agreed}")).expect(0).stdout;
        for words in ["--include", "age-keygen -o"] {
            assert_eq!(said.contains(words), it.name == "alice", "{said}");
        }
        assert!(!said.contains("trial payments"), "{said}");
    }

    // Last year's file undoes no renewal.
    bob.write("old.cluster", &bob.read("club.cluster"));
    has(
        &alice.try_run("setup finish --renew").expect(0).stdout,
        &["does not change the fingerprint"],
    );
    alice.send("club.cluster", bob);
    let renewed = bob.try_run(ACCEPT).expect(0);
    has(&renewed.stdout, &["expires at", "certs renew"]);
    assert!(!renewed.stderr.contains("outdated"));
    has(
        &says(&bob.home, 0, "setup accept old.cluster"),
        &["is outdated"],
    );
    assert_eq!(bob.read("own/bob.crt"), alice.read("founder/nodes/bob.crt"));
    assert!(!says(&bob.home, 0, ACCEPT).contains("outdated"));

    assert!(exists(bob, "own/data/policy.toml") && !bob.read(CONFIG).contains("[accounts]"));
    let config = bob.home.path().join(CONFIG);
    std::fs::set_permissions(&config, Permissions::from_mode(0o660)).expect("a file");
    alice.run("setup invite --on deeds=none");
    alice.run("setup join club.invitation");
    has(
        &says(&alice.home, 0, "setup finish alice.enrolment"),
        &["deeds is left out"],
    );
    add_account(all, "deeds", "");
    assert_eq!(
        config.metadata().expect("a file").permissions().mode() & 0o777,
        0o660
    );
    has(&bob.read(ADDED), &[r#"["wills", "deeds"]"#]);

    let edited = bob
        .read(CONFIG)
        .replace(r#", "deeds"]"#, "]")
        .replace("alice@127.0.0.1", "alice@localhost");
    bob.write(CONFIG, &edited);
    has(
        &says(&bob.home, 0, ACCEPT),
        &["deeds is left out", "keeps alice@localhost"],
    );
    assert_eq!(bob.read(CONFIG), edited);

    // Bob has lost the added account, and can still renew the first.
    std::fs::remove_dir_all(bob.home.path().join("own/accounts")).expect("an account");
    send_cluster_file(all, "--renew");
    has(&says(&bob.home, 1, ACCEPT), &["account deeds"]);
    assert_eq!(bob.read("own/bob.crt"), alice.read("founder/nodes/bob.crt"));
    alice.run("setup invite --trustees bob --account deeds");
    alice.send("club.deeds.invitation", bob);
    bob.run("setup join club.deeds.invitation");
    has(&says(&bob.home, 1, ACCEPT), &["the file may be outdated"]);
    std::fs::remove_file(bob.home.path().join("own/accounts/deeds/bob-vote.key")).expect("a key");
    has(
        &says(&bob.home, 2, "setup join club.deeds.invitation"),
        &["bob-vote.key is missing", "Replace a lost key"],
    );
}

#[test]
fn single_files_are_followed_by_a_new_host_a_ca_by_hand_and_a_further_account() {
    let all @ [alice, bob] = &["alice", "bob"].map(Trustee::new);
    alice.run(&format!("{INVITE} --chain-id none"));
    let other = Trustee::new("bob");
    alice.send("club.invitation", &other);
    let words = format!(
        "setup join club.invitation --name bob --address {}",
        other.address
    );
    let words = Vec::from_iter(words.split(' ').chain(["--dir", "my keys"]));
    has(&other.home.run(&words).expect(0).stdout, &["my keys'"]);
    all.iter()
        .for_each(|it| drop(it.join(alice, "--policy limits.toml")));
    finish(all);
    alice.run("setup invite --account deeds --chain-id none");
    for it in all {
        alice.send("club.deeds.invitation", it);
        it.run("setup join club.deeds.invitation");
    }
    has(&bob.read(ADDED), &["deeds/data/policy.toml"]);
    has(
        &bob.read("own/accounts/deeds/data/policy.toml"),
        &["restricts nothing"],
    );
    bob.send("bob.deeds.enrolment", alice);
    let id =
        alice.run("setup finish alice.deeds.enrolment bob.deeds.enrolment")["cluster_id"].take();
    accept_with(all, "club.deeds", |it| {
        it.run(&format!(
            "setup accept club.deeds.cluster --cluster-id {}",
            text(&id)
        ))
    });
    // An account that is set up again after a loss gets the cautious policy.
    for lost in [ADDED, "own/accounts/deeds/data/policy.toml"] {
        std::fs::remove_file(bob.home.path().join(lost)).expect("a file");
    }
    bob.run("setup join club.deeds.invitation");
    let accept = format!("setup accept club.deeds.cluster --cluster-id {}", text(&id));
    has(&says(&bob.home, 0, &accept), &["has a starting policy"]);
    alice
        .home
        .run(&["setup", "invite", "--all-accounts", "--dir", "own"])
        .expect(0);
    alice
        .home
        .run(&[
            "setup",
            "finish",
            "--all-accounts",
            "--renew",
            "--dir",
            "own",
        ])
        .expect(0);

    alice.write("old.cluster", &alice.read("club.cluster"));
    let moved = bob.address.replace("127.0.0.1", "localhost");
    bob.run(&format!("setup join --address {moved}"));
    conclude(all, "");
    // An old file does not bring the old address back.
    alice.run("setup accept old.cluster");
    has(
        &says(&alice.home, 0, "setup accept club.deeds.cluster"),
        &["is outdated"],
    );
    for config in [CONFIG, ADDED] {
        has(&alice.read(config), &[r#"["bob@localhost:"#]);
    }

    alice.run("certs init --cluster club --dir new-ca");
    for it in all {
        alice.write("it.csr", &it.read(&format!("own/{}.csr", it.name)));
        alice.run(&format!(
            "certs sign --node-id {} --csr it.csr --dir new-ca",
            it.name
        ));
        it.write(
            "own/ca.crt",
            &(it.read("own/ca.crt") + &alice.read("new-ca/ca.crt")),
        );
    }
    alice.run("setup finish --renew --founder-dir new-ca");
    accept_with(all, "club", |it| it.run(ACCEPT));
    alice.run("certs verify own/alice.crt --ca new-ca/ca.crt");
    add_account(all, "bonds", "--founder-dir new-ca");
}

fn join(it: &Trustee, founder: &Trustee) {
    it.join(
        founder,
        &format!("--address deeds=127.0.0.1:{}", free_port()),
    );
}

fn start(it: &Trustee) -> [Running; 2] {
    [it.start(), it.start_at(ADDED, "none")]
}

#[test]
fn a_trustee_takes_over_and_replaces_the_founder_on_all_accounts() {
    let all @ [alice, bob, carol, dave] = &["alice", "bob", "carol", "dave"].map(Trustee::new);
    let (before, after) = (&all[..3], &all[1..]);
    alice.run("setup invite --cluster club --trustees alice,bob,carol -t 2 --on wills=none --on deeds=none");
    before.iter().for_each(|it| join(it, alice));
    let founded = std::time::Instant::now();
    let old = conclude(before, "");
    let mut nodes = Vec::from_iter(before.iter().map(start));
    before.iter().for_each(Trustee::until_ready);
    // Nobody accepts this account while Alice is a trustee.
    alice.run("setup invite --on late=none");
    for it in before {
        it.join_with(alice, "club", || it.run("setup join club.invitation"));
    }
    let (original, late) = (carol.read("club.cluster"), send_cluster_file(before, ""));

    has(
        &says(&alice.home, 2, "setup invite --take-over"),
        &["new --founder-dir"],
    );
    until("a CA to get a later date", || {
        (founded.elapsed().as_secs() > 0).then_some(())
    });
    bob.home
        .run(&["setup", "invite", "--take-over", "--trustees", "dave"])
        .expect(0);
    join(dave, bob);
    has(
        &says(&bob.home, 2, "setup finish dave.enrolment"),
        &["must accept these keys first", "only wait", "--remove"],
    );
    let on_each = |it: &Trustee, words: &str, wanted| {
        for name in ["wills", "deeds"] {
            it.until(&format!("{words} --account {name}"), wanted);
        }
    };
    let change = "rules change --remove alice --add dave.enrolment --allow --yes";
    // An enrolment may be for more accounts than a trustee has so far.
    let path = bob.home.contexts();
    let load = || quorate_console::contexts::Contexts::load(&path).expect("contexts");
    let (whole, mut fewer) = (load(), load());
    for it in fewer.contexts.values_mut() {
        it.accounts.clear();
    }
    fewer.save(&path).expect("saved");
    let said = says(&bob.home, 4, &format!("{change} --abstain"));
    has(&said, &["leaves out the account", "no open proposal"]);
    has(&said, &["does not reach"]);
    whole.save(&path).expect("saved");
    dave.send("dave.enrolment", alice);
    alice.run("rules propose --remove alice --add dave.enrolment --account wills");
    bob.until("rules diff --account wills", "proposed by alice");
    has(
        &bob.run(change).to_string(),
        &[
            "If you do not trust alice",
            "all accounts have changed",
            "Revoke nothing if",
        ],
    );
    on_each(carol, "rules diff", "voted");
    dave.send("dave.enrolment", carol);
    carol.run(change);
    for it in [bob, carol] {
        on_each(it, "rules show", "began at");
    }
    nodes.remove(0);
    has(
        &says(&carol.home, 1, &format!("{ACCEPT} {late}")),
        &["alice would own"],
    );
    assert!(!carol.read(CONFIG).contains(r#""late""#));
    carol.write("club.cluster", &original);

    // An old file neither restores a removed peer nor replaces newer rules.
    carol.run("rules export --account wills -o own/cluster.rules");
    has(&says(&carol.home, 0, ACCEPT), &["is outdated"]);
    assert_eq!(carol.run("rules show own/cluster.rules")["epoch"], 2);
    assert!(!carol.read(ADDED).contains("alice@"));

    alice.send("alice.enrolment", bob);
    send_cluster_file(after, "alice.enrolment");
    assert!(!exists(bob, "founder/nodes/alice.crt"));
    has(&says(&carol.home, 2, ACCEPT), &["replaces the cluster CA"]);
    says(&carol.home, 1, &format!("{ACCEPT} {old}"));
    assert_eq!(carol.read("own/ca.crt"), alice.read("founder/ca.crt"));
    conclude(after, "");
    assert_eq!(carol.read("own/ca.crt"), bob.read("founder/ca.crt"));
    has(
        &dave.try_run(ACCEPT).expect(0).stdout,
        &["rules show --account wills", "rules show --account deeds"],
    );
    nodes.push(start(dave));
    dave.until_ready();
    on_each(carol, "rules show", "dave");
    carol.write("club.cluster", &original);
    has(
        &says(&carol.home, 1, &format!("{ACCEPT} {old}")),
        &["outdated. Its rules"],
    );

    // Without any node, the rules on disk name the members.
    nodes.clear();
    alice.run("certs revoke founder/nodes/alice.crt --dir founder");
    alice.run("setup finish --renew");
    let mut former: toml::Value = toml::from_str(&bob.read("club.cluster")).expect("TOML");
    former["ca"] = alice.read("founder/ca.crt").into();
    carol.write("club.cluster", &toml::to_string(&former).expect("TOML"));
    has(
        &says(&carol.home, 1, &format!("{ACCEPT} {old}")),
        &["outdated. Its CA"],
    );
    let expiring = dave.read("own/dave.crt");
    bob.run("setup finish --renew");
    accept_with(after, "club", |it| it.run(ACCEPT));
    assert_ne!(dave.read("own/dave.crt"), expiring);
    add_account(after, "bonds", "");
}
