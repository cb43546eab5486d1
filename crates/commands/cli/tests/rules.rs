//! Tests unusual rules and changes of the rules. The usual ones are tested by running
//! docs/operate/rules.md.

use prost::Message as _;
use quorate_engine::PROTOCOL_VERSION;
use quorate_node::policy::permit;
use quorate_wire::v1::{RulesChain, RulesDocument, RulesFile};

use crate::accounts::says;
use crate::common::chain::Chain;
use crate::common::terminal::Terminal;
use crate::common::{
    Dev, Home, Run, change_rules, has, metrics, refused, run, text, until, until_status,
};
use crate::policy::{data_dir, until_audit_has};

/// The words of the first command that an output quotes.
pub(crate) fn printed(said: &str) -> &str {
    said.split('`')
        .find_map(|it| it.strip_prefix("quorate "))
        .expect(said)
}

const NODE1: &str = "--config cluster/node1/config.toml";

#[test]
fn only_the_reviewed_change_gets_past_a_policy() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--nodes", "3", "--threshold", "2"]);
    crate::requests::until_requests_work(home, &["node1", "node2", "node3"]);
    let policy = data_dir(&dev).join("policy.toml");
    let cautious = a_draft_is_applied_only_if_it_is_valid(home, &policy);
    home.vote(&["vote", "first", "--value", "1"]);

    let change = "rules change --threshold 1 --yes";
    let allow = format!("{change} --allow {NODE1}");
    has(&says(home, 1, change), &["POLICY_REFUSED", "--allow"]);
    let other = NODE1.replace("--config ", "").replace("node1", "node2");
    says(
        home,
        2,
        &format!("rules change --threshold 1 --yes --allow --config {other}"),
    );
    for words in [&allow, &format!("policy apply draft.toml {NODE1}")] {
        let mut elsewhere = home.command();
        elsewhere
            .args(words.split(' '))
            .env("QUORATE_NODE_DATA_DIR", home.path());
        refused(
            Run::of(elsewhere.output().expect("a run")),
            2,
            "helm upgrade",
        );
    }
    says(home, 4, "rules change --threshold 1 --yes --abstain");
    has(&says(home, 0, "rules diff"), &["nothing is proposed"]);
    run(home, "pause");
    let paused = says(home, 1, &allow);
    let proposed = run(home, "rules diff");
    let digest = text(&proposed["proposals"][0]["rules"]["digest"]);
    let let_through = format!("rules let-through {digest}");
    has(&paused, &["PAUSED", "SUBMITTED", &let_through]);
    has(
        &says(
            home,
            2,
            &format!("rules let-through {digest} --let-pay typo"),
        ),
        &["typo"],
    );
    has(
        &says(home, 0, &let_through),
        &["stays paused", "t goes from 2 to 1"],
    );
    // The new fingerprint shows that the node has also seen the removal of the permit.
    crate::policy::install(home, &dev, &format!("{cautious}# without a permit"));
    has(&says(home, 1, change), &["POLICY_REFUSED"]);
    let everywhere = home.run(&["rules", "let-through", digest, "--all"]);
    has(
        &(everywhere.stdout + &everywhere.stderr),
        &["stays paused", "is not paused"],
    );
    // A new pause ends the exception.
    run(home, "pause");

    let vote = format!("vote rules:2:1 --data {digest}");
    let permit = |id: &str, digest: &str, until_ms: u64| {
        std::fs::write(permit::path(&policy), format!("{id} {digest} {until_ms}")).expect("a file");
        // The node reads both files together, so the new fingerprint shows that it has the permit.
        crate::policy::install(home, &dev, &format!("{cautious}# {id} {digest} {until_ms}"));
    };
    permit("rules:2:1", digest, u64::MAX);
    has(&says(home, 1, &vote), &["PAUSED"]);
    run(home, "resume");
    for (id, digest, until_ms) in [
        ("rules:2:2", digest, u64::MAX),
        ("rules:2:1", &"00".repeat(32), u64::MAX),
        ("rules:2:1", digest, 1),
    ] {
        permit(id, digest, until_ms);
        has(&says(home, 1, &vote), &["POLICY_REFUSED"]);
    }
    let ways = [
        vote,
        format!("rules vote --allow {NODE1}"),
        allow.replace("--yes", ""),
    ];
    let shown = ways.map(|it| Terminal::run(home, &it).answer("n"));
    has(
        &shown[0],
        &["t goes from 2 to 1", "[y/N]", "nothing was signed"],
    );
    assert_eq!([&shown[1], &shown[2]], [&shown[0]; 2]);

    run(home, "pause");
    run(home, &let_through);
    has(&says(home, 1, "rules vote"), &["POLICY_REFUSED"]);
    has(&says(home, 0, &allow), &["allowed"]);
    run(home, "resume");
    until_audit_has(
        home,
        "tx_id = 'rules:2:1' AND result = 'allow' AND rule LIKE '--allow for %'",
    );
    assert!(!permit::path(&policy).exists());
    until_status(home, "node2", "rules:2:1", |it| it["state"] == "COLLECTING");
    run(home, &format!("{change} --node node2"));
    let until_epoch = |node: &str, epoch: u64| {
        until("the epoch", || {
            (run(home, &format!("rules show -n {node}"))["epoch"] == epoch).then_some(())
        })
    };
    until_epoch("node3", 2);
    has(&says(home, 0, &format!("{change} --node node3")), &["done"]);
    let late = run(home, "status rules:2:1 --node node3").to_string();
    assert!(!late.contains("MISSING"), "{late}");
    until_epoch("node1", 2);
    has(
        &says(home, 1, "rules change --threshold 2 --yes"),
        &["POLICY_REFUSED"],
    );

    // The others decide first, and then each command finds the certificate that the policy names.
    change_rules(home, &["--dissent", "outvote"], "node2");
    until_epoch("node1", 3);
    has(
        &says(home, 0, &format!("rules vote rules:3:1 --allow {NODE1}")),
        &["your node abstains"],
    );
    let only = |name| {
        format!("rule = [{{ name = 'a', kind = 'rules', clients = ['{name}'], result = 'allow' }}]")
    };
    crate::policy::install(home, &dev, &only("operator"));
    change_rules(home, &["--threshold", "2"], "node1");
    crate::policy::install(home, &dev, &only("client"));
    run(home, change);
    until_status(home, "node2", "rules:5:1", |it| it["state"] == "COLLECTING");
    has(
        &says(home, 0, &format!("{change} --abstain -n node2")),
        &["abstained"],
    );

    assert_eq!(dev.terminate(), 0);
    assert_eq!(
        run(home, &format!("policy apply draft.toml {NODE1}"))["taken"],
        false
    );
}

fn a_draft_is_applied_only_if_it_is_valid(home: &Home, policy: &std::path::Path) -> String {
    let said = says(home, 0, &format!("policy init draft.toml {NODE1}"));
    let draft = home.path().join("draft.toml");
    let cautious = std::fs::read_to_string(&draft)
        .expect("a draft")
        .replace('\n', "\r\n");
    let apply = |text: &str, code| {
        let windows = Vec::from_iter(
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        );
        std::fs::write(&draft, windows).expect("a file");
        says(home, code, printed(&said))
    };
    std::os::unix::fs::symlink(&draft, policy).expect("a link");
    has(&apply(&cautious, 2), &["it is a link, so"]);
    std::fs::remove_file(policy).expect("a link");
    has(&apply(&cautious, 0), &["has taken it"]);
    for (old, new, why) in [
        ("kind", "kin", "draft.toml, line"),
        ("\n", "", "draft.toml, line"),
        ("id ", "id 0", "another account"),
    ] {
        has(&apply(&cautious.replace(old, new), 2), &[why]);
        assert_eq!(std::fs::read_to_string(policy).expect("a policy"), cautious);
    }
    apply(&cautious, 0);
    cautious
}

#[test]
fn a_node_that_missed_three_epochs_follows_and_one_is_left_alone() {
    let home = Home::new();
    let dev = Dev::start(&home, &["--nodes", "3", "--threshold", "2"]);
    for (flags, words) in [
        (["--remove", "node9"], "not a trustee"),
        (["--remove", "node1,node2"], "give a --threshold"),
        (["--threshold", "2"], "changes nothing"),
        (["--add", "nothing.member"], "nothing.member"),
    ] {
        let refused = home
            .run(&[&["rules", "propose"][..], &flags].concat())
            .expect(2);
        assert!(refused.stderr.contains(words), "{}", refused.stderr);
    }
    home.run(&["rules", "vote"]).expect(4);
    home.run(&["rules", "propose", "--threshold", "3"])
        .expect(0);
    home.vote(&["rules", "vote", "--abstain", "--node", "node1,node2"]);
    until_status(&home, "node1", "rules:2:1", |it| {
        it["state"] == "ABORTED_SPLIT"
    });
    home.run(&["rules", "propose", "--threshold", "1"])
        .expect(0);
    // Nobody votes unseen for what has taken the place of what was read.
    home.run(&["rules", "vote"]).expect(2);

    home.run(&["dev", "--data-dir", "cluster", "stop", "node3"])
        .expect(0);
    change_rules(&home, &["--threshold", "1"], "node1,node2");
    change_rules(&home, &["--threshold", "2"], "node1");
    run(&home, "rules propose --remove node2");
    home.vote(&[
        "rules",
        "vote",
        "--missing-key",
        "node3",
        "--node",
        "node1,node2",
    ]);
    until_status(&home, "node1", "rules:4:1", |ballot| {
        ballot["state"] == "CONFIRMED"
    });
    home.run(&["dev", "--data-dir", "cluster", "start", "node3"])
        .expect(0);
    change_rules(
        &home,
        &["--remove", "node1", "--threshold", "1"],
        "node1,node3",
    );
    let series = metrics(&dev.node(3));
    assert_eq!(series["quorate_rules_epoch"], 5.0);
    assert!(
        !series
            .keys()
            .any(|name| name.starts_with("quorate_peer_connected{")),
        "{series:?}"
    );

    assert_eq!(dev.terminate(), 0);
    let _dev = Dev::start(&home, &[]);
    home.vote(&["vote", "alone", "--value", "1", "--node", "node3"]);
    until_status(&home, "node3", "alone", |it| it["state"] == "CONFIRMED");
    let refused = home
        .run(&["vote", "other", "--value", "1", "--node", "node1", "--json"])
        .expect(1);
    assert_eq!(refused.error()["reason"], "NOT_A_MEMBER");
    the_rules_file_names_the_branch(&home);
}

/// Epochs 1 and 3 have the t and N of node3's configuration, and the cluster is in epoch 5.
fn the_rules_file_names_the_branch(home: &Home) {
    let run = |words: &str| home.run(&Vec::from_iter(words.split(' ')));
    let exported = run("rules export --node node3 -o own.rules --json")
        .expect(0)
        .json();
    let bytes = std::fs::read(home.path().join("own.rules")).expect("a file");
    // Released nodes read the file as this message.
    assert_eq!(RulesChain::decode(&*bytes).expect("a chain").links.len(), 5);
    let whole = RulesFile::decode(&*bytes).expect("a rules file");
    std::fs::create_dir(home.path().join("saved")).expect("a directory");
    let write = |name, epoch, digest: Option<&[u8]>| {
        let mut file = whole.clone();
        file.links.truncate(epoch);
        file.handovers
            .retain(|it| it.epoch == 3 && digest.is_some());
        for handover in &mut file.handovers {
            handover.digest = digest.unwrap_or_default().to_vec();
        }
        std::fs::write(home.path().join(name), file.encode_to_vec()).expect("written");
    };
    let config = "--config cluster/node3/config.toml";
    let id = exported["cluster_id"].as_str().expect("an id");
    let accept = format!("rules accept own.rules --cluster-id {id} {config}");
    let check = format!("config check {config} --set node.data_dir=saved");
    let (own, other) = (Some(&[0xaa; 32][..]), Some(&[0xbb; 32][..]));

    write("own.rules", 3, Some(&[0xaa; 31]));
    assert!(run(&accept).expect(2).stderr.contains("32 bytes"));
    for digest in [None, own] {
        write("own.rules", 3, digest);
        for command in [&accept, &check, &format!("doctor {config} --json")] {
            let ended = run(command);
            let said = ended.stdout + &ended.stderr;
            assert_eq!(
                said.contains("do not name the segment"),
                digest.is_none(),
                "{said}"
            );
        }
    }
    for (epoch, saved, wanted) in [
        (3, None, "digest aaaa"),
        (3, other, "digest aaaa"),
        (5, other, "digest aaaa"),
        (5, own, "epoch 5"),
        (5, None, "epoch 5"),
    ] {
        write("saved/latest.rules", epoch, saved);
        let said = run(&check).expect(0).stdout;
        assert!(said.contains(wanted), "{epoch}, {saved:?}: {said}");
    }
}

#[test]
fn a_genesis_names_a_protocol_only_on_request() {
    let home = Home::enrolled();
    for (file, flags, named, notes) in [
        ("a", &[][..], 0, 1),
        ("b", &["--protocol", "compatible"], 0, 0),
        ("c", &["--protocol", "latest"], PROTOCOL_VERSION, 0),
        ("d", &["--asset", "1 USD"], 0, 0),
    ] {
        let solo = ["--cluster", "solo", "-t", "1", "--members", "certs"];
        let init = [&["rules", "init", "-o", file][..], &solo, flags].concat();
        let said = home.run(&init).expect(0).stderr;
        assert_eq!(said.matches("--protocol latest").count(), notes, "{said}");
        let bytes = std::fs::read(home.path().join(file)).expect("a file");
        let genesis = RulesDocument::decode(&*bytes).expect("a genesis");
        assert_eq!(genesis.first_protocol, named);
    }
}

#[test]
#[ignore = "needs anvil"]
fn nothing_is_paid_while_the_account_is_handed_over() {
    let home = Home::new();
    let dev = Dev::start(
        &home,
        &["--nodes", "2", "--threshold", "1", "--chain", "anvil"],
    );
    Chain::of(&dev).stand_still();
    home.run(&["rules", "propose", "--threshold", "2"])
        .expect(0);
    home.vote(&["rules", "vote", "--wait", "decided"]);
    let payee = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
    home.vote(&["vote", "rent", "--call", payee, "--amount", "1gwei"]);
    until_status(&home, "node1", "rent", |it| {
        it["reason"].to_string().contains("waits until rules:2:1")
    });

    // The chain goes on with the next start, and the one after that finds other owners.
    assert_eq!(dev.terminate(), 0);
    for _ in 0..2 {
        let dev = Dev::start(&home, &["--chain", "anvil"]);
        until_status(&home, "node1", "rent", |it| it["state"] == "FAILED");
        until("a node that is ready", || {
            (home.run(&["info", "--json"]).json()["nodes"][0]["answer"]["ready"] == true)
                .then_some(())
        });
        assert_eq!(dev.terminate(), 0);
    }
}

#[test]
fn a_long_vote_timeout_is_announced_as_a_long_quarantine() {
    let home = Home::enrolled();
    for (timeout_ms, is_announced) in [("86400000", true), ("300000", false)] {
        let init = format!(
            "rules init --cluster solo --threshold 1 --members certs -o {timeout_ms}.rules \
             --vote-timeout-ms {timeout_ms}"
        );
        let said = home
            .run(&init.split(' ').collect::<Vec<_>>())
            .expect(0)
            .stderr;
        assert_eq!(
            said.contains("loses its disk") && said.contains("24 h"),
            is_announced,
            "{said}"
        );
    }
}

#[test]
fn the_chain_must_fit_the_other_flags() {
    let home = Home::enrolled();
    let init = |output: &str, more: &[&str]| {
        let solo = ["--cluster", "solo", "-t", "1", "--members", "certs"];
        home.run(&[&["rules", "init", "-o", output][..], &solo, more].concat())
    };
    let ethereum = ["--chain-id", "31337", "--endpoint", "none"];
    for (chain, more, words) in [
        ("none", &ethereum[..], "only to --chain ethereum"),
        ("ledger", &ethereum[..], "only to --chain ethereum"),
        ("none", &["--confirmations", "3"][..], "--confirmations"),
        ("ethereum", &[][..], "--chain-id"),
    ] {
        let flags = [&["--chain", chain][..], more].concat();
        let said = init("refused.rules", &flags).expect(2).stderr;
        assert!(said.contains(words), "{flags:?}: {said}");
        assert!(!home.path().join("refused.rules").exists(), "{flags:?}");
    }
    let default = init("default.rules", &["--json"]).expect(0).json();
    let ledger = init("ledger.rules", &["--chain", "ledger", "--json"]);
    assert_eq!(ledger.expect(0).json(), default);
    let none = init("none.rules", &["--chain", "none", "--json"])
        .expect(0)
        .json();
    assert_eq!(default["chain"]["kind"], "LEDGER");
    assert_eq!(none["chain"]["kind"], "NONE");
}
