//! Tests `quorate setup` with repeated commands, mistakes and a dishonest founder. `make deploy-test`
//! follows the ordinary way through the manual.

use std::io::Write as _;
use std::process::Stdio;

use quorate_engine::PROTOCOL_VERSION;

use crate::common::club::Club;
use crate::common::test_chain::{Ethereum, TestChain as _, start_anvil};
use crate::common::trustee::{CONFIG, Trustee, finish};
use crate::common::{Home, Run, until};

const INVITE: &str =
    "setup invite --cluster club --trustees alice,bob --threshold 2 --chain-id none";

fn joined() -> [Trustee; 2] {
    let all = ["alice", "bob"].map(Trustee::new);
    all[0].run(INVITE);
    all.iter().for_each(|it| drop(it.join(&all[0], "")));
    all
}

#[track_caller]
fn is_refused(run: Run, why: &str) {
    assert!(
        matches!(run.code, 1 | 2) && run.stderr.contains(why),
        "{}{}",
        run.stdout,
        run.stderr
    );
}

#[test]
fn every_step_can_be_repeated_and_keeps_keys_and_edits() {
    let all = joined();
    let ([alice, bob], first) = (&all, finish(&all));
    bob.write(
        CONFIG,
        &(bob.read(CONFIG) + "\n[logging] # mine\nlevel = \"warn\"\n"),
    );
    let kept = || {
        [
            CONFIG,
            "own/bob-vote.key",
            "own/bob.key",
            "own/bob.crt",
            "own/clients/client.key",
            "bob.enrolment",
        ]
        .map(|it| bob.read(it))
    };
    let before = kept();
    alice.run(INVITE);
    bob.join(alice, "");
    bob.run("setup join club.invitation");
    assert_eq!((finish(&all), kept()), (first.clone(), before));
    bob.run(&format!("config check --config {CONFIG}"));

    bob.run("setup join club.invitation --address bob.example.org:9000");
    bob.send("bob.enrolment", alice);
    assert_eq!(finish(&all), first);
    assert!(
        bob.run("certs show own/bob.crt")["dns"]
            .to_string()
            .contains("bob.example.org")
    );
}

#[test]
fn a_first_start_is_recorded_only_for_a_new_node_key() {
    let [alice, bob] = &joined();
    assert_eq!(bob.read("own/data/pbft/first-start"), "0\n");
    let config: toml::Table = bob.read(CONFIG).parse().unwrap();
    assert_eq!(config["pbft"]["recorded_dir"], config["node"]["data_dir"]);

    let data_dir = std::path::Path::new(config["node"]["data_dir"].as_str().unwrap());
    std::fs::remove_dir_all(data_dir).unwrap();
    bob.join(alice, "");
    std::fs::remove_file(data_dir.with_file_name("config.toml")).unwrap();
    bob.join(alice, "");
    assert!(!data_dir.exists());
}

#[test]
fn mistakes_are_named() {
    let [alice, bob] = &joined();
    for (trustee, words, why) in [
        (bob, "setup invite --trustees a,b", "--cluster is missing"),
        (bob, "setup invite --trustees a,a", "named twice"),
        (bob, &INVITE.replace('2', "3"), "threshold"),
        (
            alice,
            &INVITE.replace("club", "other"),
            "belongs to the cluster club",
        ),
        (bob, "setup join bob.enrolment", "not a valid invitation"),
        (bob, "setup join club.invitation --name eve", "not for eve"),
        (
            bob,
            "setup join club.invitation --name alice",
            "another node.node_id",
        ),
        (
            bob,
            "setup join club.invitation --data-dir elsewhere",
            "another node.data_dir",
        ),
        (
            bob,
            "setup join club.invitation --rpc-url https://a",
            "no chain",
        ),
        (bob, "setup finish bob.enrolment", "--founder-dir"),
        (alice, "setup finish alice.enrolment", "no enrolment of bob"),
        (
            bob,
            "setup accept club.invitation",
            "not a valid cluster file",
        ),
    ] {
        is_refused(trustee.try_run(words), why);
    }
    assert!(!bob.home.path().join("founder").exists());
}

#[test]
fn a_founder_cannot_change_the_terms_or_a_key_unnoticed() {
    type Trick = fn(&Trustee);
    let tricks: [(Trick, _); 6] = [
        (
            |alice| drop(alice.run(&format!("{INVITE} --protocol latest"))),
            "differ from your invitation",
        ),
        (
            |alice| drop(alice.run(&INVITE.replace('2', "1"))),
            "differ from your invitation",
        ),
        (
            |alice| drop(alice.run(&format!("{INVITE} --silence ban"))),
            "differ from your invitation",
        ),
        (
            |alice| {
                alice.run(&INVITE.replace("alice", "eve"));
                Trustee::new("eve").join(alice, "");
                alice.write("alice.enrolment", &alice.read("eve.enrolment"));
            },
            "differ from your invitation",
        ),
        (
            |alice| drop(Trustee::new("bob").join(alice, "")),
            "do not have your keys",
        ),
        (
            |alice| {
                let real = alice.read("bob.enrolment");
                Trustee::new("bob").join(alice, "");
                let fake = alice.read("bob.enrolment");
                let csr = |text: &str| text.find("csr = ").expect("a request");
                alice.write(
                    "bob.enrolment",
                    &[&real[..csr(&real)], &fake[csr(&fake)..]].concat(),
                );
            },
            "TLS certificate",
        ),
    ];
    for (trick, why) in tricks {
        let [alice, bob] = &joined();
        let before = bob.read(CONFIG);
        trick(alice);
        let finished = alice.run("setup finish alice.enrolment bob.enrolment");
        alice.send("club.cluster", bob);
        let accept =
            |id: &str| bob.try_run(&format!("setup accept club.cluster --cluster-id {id}"));
        is_refused(accept(finished["cluster_id"].as_str().expect("an id")), why);
        is_refused(accept(&"ab".repeat(32)), "do not have the cluster id");
        assert_eq!(bob.read(CONFIG), before);
        assert!(!bob.home.path().join("own/bob.crt").exists());
    }
}

#[test]
fn revocations_take_effect_and_an_old_cluster_file_does_not_undo_them() {
    let all = joined();
    finish(&all);
    let [alice, bob] = &all;
    bob.write("old.cluster", &bob.read("club.cluster"));
    let _node = bob.start();
    bob.run("rules show");
    bob.run("certs revoke own/clients/client.crt --dir own");
    until("the client to be refused", || {
        (bob.try_run("rules show").code != 0).then_some(())
    });

    alice.run("certs revoke founder/nodes/alice.crt --dir founder");
    alice.run("setup finish alice.enrolment");
    is_refused(alice.try_run("setup accept club.cluster"), "revoked");
    alice.send("club.cluster", bob);
    bob.write("alice.crt", &alice.read("own/alice.crt"));
    for file in ["club.cluster", "old.cluster"] {
        bob.run(&format!("setup accept {file}"));
        for pair in [
            "alice.crt --ca own/ca.crt",
            "own/clients/client.crt --ca own/bob-clients-ca.crt",
        ] {
            is_refused(
                bob.try_run(&format!("certs verify {pair} --crl own/bob-clients-ca.crl")),
                "revoked",
            );
        }
    }
}

#[test]
fn the_flags_of_each_step_reach_the_rules_and_the_configuration() {
    let home = Home::new();
    home.run(&[
        "setup",
        "invite",
        "--cluster",
        "solo",
        "--trustees",
        "me",
        "--threshold",
        "1",
        "--chain-id",
        "1",
        "--rpc-url",
        "none",
        "--rpc-ca-path",
        "unused",
        "--call-gas",
        "300000",
        "--dissent",
        "outvote",
        "--silence",
        "ban",
        "--vote-timeout-ms",
        "7000",
        "--settle-window-ms",
        "8",
        "--clock-skew-ms",
        "900",
        "--protocol",
        "latest",
        "--founder-dir",
        "f",
    ])
    .expect(0);
    let key = crate::common::run(&home, "keygen --kind ethereum -o mine.key");
    home.run(&[
        "setup",
        "join",
        "solo.invitation",
        "--name",
        "me",
        "--address",
        "me.example:1",
        "--listen-addr",
        "127.0.0.1:2",
        "--rpc-url",
        "https://a.example/S3CRET",
        "--dir",
        "d",
        "--data-dir",
        "state",
        "--policy",
        "limits.toml",
        "--hybrid",
        "--chain-key",
        "mine.key",
        "--chain-password-file",
        "mine.key",
    ])
    .expect(0);
    let finished = home
        .run(&[
            "setup",
            "finish",
            "me.enrolment",
            "--founder-dir",
            "f",
            "--json",
        ])
        .expect(0)
        .json();
    home.run(&[
        "setup",
        "finish",
        "--founder-dir",
        "f",
        "--rules",
        "f/cluster.rules",
    ])
    .expect(0);
    let id = finished["cluster_id"].as_str().expect("an id");
    let accepted = home
        .run(&[
            "setup",
            "accept",
            "solo.cluster",
            "--dir",
            "d",
            "--cluster-id",
            id,
        ])
        .expect(0);
    let said = accepted.stdout
        + &crate::common::run(&home, "config check --config d/config.toml").to_string();
    for wanted in [
        "dissent: outvote, silence: ban",
        "7000 ms, settle window 8 ms, clock skew 900 ms",
        "300000 gas",
        &format!("starts with version {PROTOCOL_VERSION}"),
        "127.0.0.1:2",
        "/state",
        "/limits.toml",
        "pbft",
        key["address"].as_str().expect("an address"),
    ] {
        assert!(
            said.contains(wanted) && !said.contains("S3CRET"),
            "{wanted}: {said}"
        );
    }
}

/// Runs a command on a pseudo-terminal, and types these lines.
pub(crate) fn answer(trustee: &Trustee, words: &str, lines: &str) -> String {
    let mut command = trustee.home.command_of("python3");
    command.args([
        "-c",
        "import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)",
    ]);
    command
        .arg(env!("CARGO_BIN_EXE_quorate"))
        .args(words.split(' '));
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("Python");
    // Ctrl-D ends a command that asks more than expected.
    write!(child.stdin.take().expect("a pipe"), "{lines}\n\x04").expect("written");
    let output = child.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{said}");
    said
}

#[test]
#[ignore = "needs Python"]
fn a_terminal_is_asked_for_what_the_flags_do_not_say() {
    let me = &Trustee::new("me");
    let said = answer(me, "setup invite", "me\nclub\none\n1\nnone");
    assert!(
        said.contains("That is not valid") && said.contains("quorate setup join"),
        "{said}"
    );
    assert!(!said.contains("note:"), "{said}");
    let said = answer(me, "setup join club.invitation", "me\nme.example:9000");
    assert!(
        said.contains(&format!("protocol {PROTOCOL_VERSION}.")),
        "{said}"
    );
    let finished = me.run("setup finish me.enrolment");
    answer(
        me,
        "setup accept club.cluster",
        finished["cluster_id"].as_str().expect("an id"),
    );
    me.run(&format!("config check --config {CONFIG}"));
}

#[test]
#[ignore = "needs Python"]
fn a_terminal_is_asked_about_limits_and_the_rest_and_none_ends_the_questions() {
    let me = &Trustee::new("me");
    me.run(
        "setup invite --cluster club --trustees me --threshold 1 --on coins=bitcoin:regtest --rpc-url coins=none --first-block 1 --yes",
    );
    me.join(me, "--rpc-url http://127.0.0.1:1");
    let finished = me.run("setup finish me.enrolment");
    let fingerprint = finished["fingerprint"].as_str().expect("a fingerprint");
    let lines = format!("{fingerprint}\nftp://x\nnone\n0.001\n\nnone\ny");
    let said = answer(me, "setup accept club.cluster", &lines);
    for words in [
        "That is not valid",
        "How many BTC",
        "at most 0.001 BTC in 24 hours",
        "--notify-url URL",
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert!(
        me.read("own/data/policy.toml")
            .contains("amount = \"0.001 BTC\"")
    );
    let said = answer(me, "setup configure", "none");
    assert!(
        said.contains("Slack")
            && !said.contains("(--pages-url)")
            && !said.contains("(--backup-key)"),
        "{said}"
    );
}

#[test]
fn accepting_adds_the_peers_even_after_the_rules_were_pinned() {
    let [alice, bob] = &joined();
    let finished = alice.run("setup finish alice.enrolment bob.enrolment");
    let id = finished["cluster_id"].as_str().expect("an id");
    alice.run(&format!(
        "rules accept founder/cluster.rules --cluster-id {id} --config {CONFIG}"
    ));
    alice.run("setup accept club.cluster");
    assert!(alice.read(CONFIG).contains(&format!("bob@{}", bob.address)));
}

#[test]
fn a_revocation_covers_the_whole_key_and_keeps_the_life_of_the_list() {
    let all = joined();
    finish(&all);
    let [alice, bob] = &all;
    let certs = |words: &str| bob.run(&format!("certs {words} --dir own"));
    let end = certs("crl --node-id bob")["lists"][0]["next_update_ms"].clone();
    bob.write("laptop.crt", &bob.read("own/clients/client.crt"));
    certs("renew own/clients/client.crt");
    let other = certs("renew own/clients/client.crt --new-key -o other.crt");
    let _node = bob.start();
    let laptop = "rules show --cert laptop.crt --key own/clients/client.key";
    bob.run(laptop);
    let revoked = certs("revoke own/clients/client.crt");
    until("the laptop to be refused", || {
        bob.try_run(laptop)
            .stderr
            .to_lowercase()
            .contains("revoked")
            .then_some(())
    });
    bob.run("rules show --cert other.crt --key other.key");
    let warnings = revoked["warnings"].to_string();
    assert!(warnings.contains(other["facts"]["serial"].as_str().expect("a serial")));
    assert!(!warnings.contains("may have other"), "{warnings}");
    assert_eq!(revoked["list"]["next_update_ms"], end);
    assert_eq!(
        certs("crl --renew --node-id bob")["lists"][0]["next_update_ms"],
        end
    );

    // A later certificate keeps working, and is named.
    let first = alice.run("certs show founder/nodes/bob.crt");
    let second = alice.run("certs renew founder/nodes/bob.crt --dir founder");
    let first = first["serial"].as_str().expect("a serial");
    let revoked = alice.run(&format!("certs revoke --serial {first} --dir founder"));
    let second = second["facts"]["serial"].as_str().expect("a serial");
    assert!(
        revoked["revoked"][1].is_null()
            && revoked["warnings"]
                .to_string()
                .contains(&format!("{second} for the SAME key"))
    );

    // Earlier releases kept no record.
    std::fs::remove_file(bob.home.path().join("own/bob-clients-ca.issued")).expect("a record");
    certs("renew own/clients/operator.crt");
    let revoked = certs("revoke own/clients/operator.crt");
    assert_eq!(revoked["revoked"].as_array().map(Vec::len), Some(2));
    assert!(revoked["warnings"].to_string().contains("earlier release"));
    certs("issue --node-id bob --name ann");
    assert_eq!(certs("revoke own/ann.crt")["warnings"].to_string(), "[]");
}

#[test]
#[ignore = "needs Python"]
fn an_invitation_names_a_protocol_only_on_request_and_only_one_that_the_trustee_speaks() {
    let alice = &Trustee::new("alice");
    let said = answer(alice, INVITE, "");
    assert_eq!(said.matches("--protocol latest").count(), 1, "{said}");
    let invitation = alice.read("club.invitation");
    assert!(!invitation.contains("protocol"), "{invitation}");
    answer(alice, "setup invite", "alice,bob\nclub\n2\nnone");
    assert_eq!(alice.read("club.invitation"), invitation);
    for version in [8, PROTOCOL_VERSION + 1] {
        alice.write(
            "club.invitation",
            &format!("{invitation}first_protocol = {version}\n"),
        );
        is_refused(alice.try_run("setup join club.invitation"), "same release");
    }
}

#[test]
#[ignore = "needs anvil"]
fn the_latest_protocol_pays_a_request_although_one_trustee_never_starts() {
    let anvil = start_anvil(std::time::Duration::from_secs(1));
    let all = ["alice", "bob", "carol", "dave"].map(|it| (Trustee::new(it), String::new()));
    let chain = Ethereum::Anvil(&anvil, anvil.endpoint());
    let club = Club::set_up(chain, all.into(), "-t 3 --protocol latest");
    let (alice, bob, running) = (&club.trustees[0], &club.trustees[1], &club.trustees[..3]);
    club.chain.create_account(alice);
    let _nodes = Vec::from_iter(running.iter().map(Trustee::start));
    for trustee in running {
        trustee.until_ready();
    }
    let payee = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    alice.run(&format!("request first --pay {payee} --amount 1ETH --yes"));
    for trustee in running {
        trustee.until("inbox", "first");
        trustee.run("approve first --yes");
    }
    alice.until("status first", "CONFIRMED");
    assert_eq!(
        anvil.balance(payee.parse().expect("an address")),
        10_u128.pow(18)
    );

    // Erin takes Dave's place, and learns the handover's segment from the cluster file.
    is_refused(
        alice.try_run("setup invite --trustees erin --protocol compatible"),
        "other terms",
    );
    alice.run("setup invite --trustees erin");
    let erin = Trustee::new("erin");
    erin.join(alice, &format!("--rpc-url {}", anvil.endpoint()));
    let warnings = &alice.run("rules propose --remove dave --add erin.enrolment")["warnings"];
    let text = warnings.to_string();
    assert!(
        text.contains("keys of dave") && !text.contains("forks"),
        "{text}"
    );
    for trustee in running {
        trustee.until("rules diff", "rolling limit");
        assert_eq!(&trustee.run("rules vote")["warnings"], warnings);
    }
    running
        .iter()
        .for_each(|it| it.until("rules show", "began at"));
    alice.run("rules export -o next.rules");
    alice.run("setup finish erin.enrolment --rules next.rules");
    alice.send("club.cluster", &erin);
    let shown = bob.run("rules show");
    let id = shown["cluster_id"].as_str().expect("an id");
    let accepted = erin.run(&format!("setup accept club.cluster --cluster-id {id}"));
    for rules in [accepted, erin.run("rules show own/cluster.rules")] {
        assert_eq!(rules["handover_segment"], shown["handover_segment"]);
    }
}
