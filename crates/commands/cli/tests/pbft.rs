//! Tests `quorate pbft` processes that are killed, are paused or fall behind.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, Stdio};

use quorate_grpc::v1::note_service_client::NoteServiceClient;
use quorate_tls::{ClientPaths, ClientTls, DialOptions, ExpectedPeer, connect};
use quorate_wire::v1::AddNotesRequest;
use serde_json::Value;

use crate::common::{Home, signal, until};

/// Starts a node with these words, and types at its prompt. It ends when its input closes.
fn terminal(home: &Home, words: &[&str], typed: &str) -> Child {
    let mut node = home
        .command()
        .args(words)
        .args(["--dir", ".", "--until-stdin-ends"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let input = node.stdin.as_mut().unwrap();
    input.write_all(typed.as_bytes()).unwrap();
    node
}

/// Ends a node, and returns the notes that it has printed.
fn notes(node: Child) -> Vec<String> {
    let said = String::from_utf8(node.wait_with_output().unwrap().stdout).unwrap();
    let notes = said.lines().filter(|it| it.starts_with("note "));
    notes.map(str::to_owned).collect()
}

/// Its nodes end with it.
struct Network(Home);

impl Drop for Network {
    fn drop(&mut self) {
        self.0.run(&["pbft", "network", "stop", "--dir", "."]);
    }
}

impl Network {
    fn start() -> Self {
        let network = Self(Home::new());
        network.run(&["start"]);
        network
    }

    fn run(&self, args: &[&str]) {
        self.0
            .run(&[&["pbft", "network", "--dir", "."], args].concat())
            .expect(0);
    }

    fn nodes(&self) -> Value {
        self.0
            .run(&["pbft", "network", "status", "--dir", ".", "--json"])
            .json()["nodes"]
            .take()
    }

    fn pid(&self, index: usize) -> u64 {
        until("a pid", || self.nodes()[index]["pid"].as_u64())
    }

    /// A process is gone before its last thread has let its files go.
    fn until_ended(&self, index: usize) {
        let runs =
            File::open(self.0.path().join(format!("quorate-pbft/node{index}.addr"))).unwrap();
        until("a node to end", || runs.try_lock_shared().ok());
    }

    /// A node's first file.
    fn wal(&self, index: usize) -> PathBuf {
        let within = |dir: PathBuf| dir.read_dir().unwrap().next().unwrap().unwrap().path();
        within(within(
            self.0.path().join(format!("quorate-pbft/node{index}.data")),
        ))
    }

    /// Hands a node one note after the other, while `goes_on` likes the last one's segment.
    #[tokio::main(flavor = "current_thread")]
    async fn submit(&self, index: usize, size: usize, mut goes_on: impl FnMut(u64) -> bool) {
        let path = |name: &str| self.0.path().join("quorate-pbft").join(name);
        let paths = ClientPaths {
            ca_cert: path("keys/ca.crt"),
            cert: path("keys/node0.crt"),
            key: path("keys/node0.key"),
        };
        let address = std::fs::read_to_string(path(&format!("node{index}.addr"))).unwrap();
        let channel = connect(
            &ClientTls::load(&paths).unwrap(),
            &address,
            ExpectedPeer::any(),
            DialOptions::default(),
        );
        let (mut client, mut refused) = (NoteServiceClient::new(channel.unwrap()), 0);
        // The write-ahead log is compressed, so only a random note takes its full size there.
        let mut note = vec![0; size];
        getrandom::fill(&mut note).unwrap();
        loop {
            let answer = client.add_notes(AddNotesRequest {
                notes: vec![note.clone().into()],
            });
            match tokio::time::timeout(std::time::Duration::from_secs(120), answer)
                .await
                .unwrap()
            {
                Ok(answer) if !goes_on(answer.get_ref().number) => return,
                Ok(_) => refused = 0,
                Err(status) => {
                    refused += 1;
                    assert!(refused < 60, "{status}");
                }
            }
        }
    }

    /// Waits until all four hold one log of at least this length, and none has had to doubt its disk.
    fn agree(&self, least: u64) {
        until("one log", || {
            let nodes = self.nodes();
            let all = [0, 1, 2, 3].map(|it| &nodes[it]["status"]);
            assert!(all.iter().all(|it| it["quiet"] != true), "{nodes}");
            (all[0]["number"].as_u64()? >= least
                && all.iter().all(|it| it["digest"] == all[0]["digest"]))
            .then_some(())
        });
    }
}

#[test]
fn nothing_acknowledged_is_lost_to_a_paused_primary_kills_or_the_end_of_all() {
    let network = Network::start();
    let primary = network.pid(0);
    signal(primary, "STOP");
    network.submit(3, 10, |_| false);
    signal(primary, "CONT");
    let kill = |index| {
        let pid = network.pid(index);
        signal(pid, "KILL");
        network.until_ended(index);
    };
    kill(1);
    network.submit(3, 10, |_| false);
    let mut last = 0;
    std::thread::scope(|scope| {
        let killer = scope.spawn(|| {
            for round in 0..15 {
                network.run(&["start"]);
                kill(round % 3);
            }
        });
        network.submit(3, 1_000, |number| {
            assert!(number > std::mem::replace(&mut last, number));
            !killer.is_finished()
        });
    });
    [0, 1, 3].into_iter().for_each(kill);
    network.run(&["start"]);
    network.agree(last);
    network.submit(0, 10, |_| false);
    network.agree(last + 1);
    network.run(&["wipe", "3"]);
    network.run(&["start"]);
    until("a lost disk to be noticed", || {
        (network.nodes()[3]["status"]["quiet"] == true).then_some(())
    });
}

/// Two segments and a view change, which node0 has missed. The keys follow from the default seed.
#[test]
fn files_of_format_1_open() {
    let network = Network::start();
    network.run(&["stop"]);
    let mut tar = std::process::Command::new("tar");
    tar.args([
        "-xzf",
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/pbft-v1.tar.gz"),
    ]);
    assert!(
        tar.current_dir(network.0.path().join("quorate-pbft"))
            .status()
            .unwrap()
            .success()
    );
    network.run(&["start"]);
    network.agree(2);
    assert_eq!(
        network.nodes()[0]["status"]["digest"],
        "8d7eaacda518f0ccb428a3a05dd4134712a1e30ee071fa2b0fa5a408ecfe611e"
    );
    network.submit(0, 10, |_| false);
    network.agree(3);
    terminals_show_the_same_notes(&network);
}

/// Node 3 catches up, and keeps ordering although nobody reads its output. Node 0 is restarted.
fn terminals_show_the_same_notes(network: &Network) {
    network.run(&["stop", "3"]);
    // These random bytes are not valid UTF-8, and their text is more than a pipe holds.
    network.submit(0, 50_000, |_| false);
    let peer = std::fs::read_to_string(network.0.path().join("quorate-pbft/node0.addr")).unwrap();
    let blocked = terminal(
        &network.0,
        &["pbft", "start", "-p", "0", "-i", "3", "-b", peer.trim()],
        "",
    );
    network.agree(4);
    network.submit(3, 10, |_| false);
    network.agree(5);
    let shown = notes(blocked);
    assert_eq!(shown.len(), 5);
    for (number, line) in (1..).zip(&shown) {
        assert!(line.starts_with(&format!("note {number} (segment {number}): ")));
        assert!(!line.contains(char::is_control));
    }
    assert!(shown[3].len() > 100_000 && shown[3].contains(r"\xff"));
    network.run(&["stop", "0"]);
    assert_eq!(
        notes(terminal(
            &network.0,
            &["pbft", "start", "-p", "0", "-i", "0"],
            ""
        )),
        shown
    );
}

/// The kernel ends a process that writes beyond its limit: so in each of a segment's writes in turn,
/// when all that followed from the one before is out.
#[test]
#[cfg(target_os = "linux")]
fn a_process_that_dies_at_every_write_keeps_its_word() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let network = Network::start();
    // The limit holds for its event log too.
    network.submit(3, 200_000, |_| false);
    let mut last = 1;
    for (index, more) in (0..2_400)
        .step_by(200)
        .flat_map(|more| [(0, more), (1, more)])
    {
        network.agree(last);
        let (pid, len) = (
            network.pid(index),
            network.wal(index).metadata().unwrap().len(),
        );
        for (resource, most) in [
            (Resource::Core, Some(0)),
            (Resource::Fsize, Some(len + more)),
        ] {
            prlimit(
                Pid::from_raw(pid as i32),
                resource,
                Rlimit {
                    current: most,
                    maximum: most,
                },
            )
            .unwrap();
        }
        std::thread::scope(|scope| {
            scope.spawn(|| {
                network.until_ended(index);
                network.run(&["start"]);
            });
            let until = last + 3;
            network.submit(3, 10, |number| {
                // Evidence against anybody would take a segment.
                assert_eq!(number, std::mem::replace(&mut last, number) + 1);
                number < until
            });
        });
    }
    network.agree(last);
}

#[test]
#[ignore = "make limits"]
fn a_member_comes_back_within_64_mib() {
    catches_up_within_64_mib(2_000, 40_000);
}

#[test]
#[ignore = "make test-full"]
fn ten_thousand_segments_are_fetched_within_64_mib_at_full_size() {
    catches_up_within_64_mib(10_000, 12_000);
}

/// The segments must add up to more than 64 MiB, so that a member that keeps them all fails.
fn catches_up_within_64_mib(segments: u64, size: usize) {
    let network = Network::start();
    network.run(&["stop", "3"]);
    network.submit(0, size, |number| number < segments);
    network.run(&["start"]);
    network.agree(segments);
    let status = std::fs::read_to_string(format!("/proc/{}/status", network.pid(3))).unwrap();
    let kib = |name| {
        status
            .split(name)
            .nth(1)
            .unwrap()
            .split_whitespace()
            .next()
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    // Without the pages of the program itself, which a debug build has many of.
    let most = (kib("VmHWM:") - kib("RssFile:")) / 1_024;
    println!("{most} MiB, and {} of the program", kib("RssFile:") / 1_024);
    assert!(most < 64);
}

#[test]
#[ignore = "make limits"]
fn ten_thousand_notes_a_second_are_ordered_within_half_a_second() {
    let is_in_time = |_| {
        let measured = Home::new()
            .run(&[
                "pbft",
                "bench",
                "--rate",
                "10000",
                "--size",
                "200",
                "--seconds",
                "5",
                "--json",
            ])
            .expect(0)
            .json();
        println!("{measured}");
        measured["failed"] == 0 && measured["p99_ms"].as_u64().unwrap() < 500
    };
    // Neighbours on a shared machine can only make it slower.
    assert!((0..3).any(is_in_time));
}

#[test]
fn hybrid_members_replace_a_killed_primary() {
    let measured = Home::new()
        .run(&[
            "pbft",
            "bench",
            "--rate",
            "10",
            "--seconds",
            "3",
            "--hybrid",
            "--fault",
            "kill-primary",
            "--json",
        ])
        .expect(0)
        .json();
    assert!(
        measured["failed"] == 0 && measured["p99_ms"].as_u64().unwrap() >= 1_000,
        "{measured}"
    );
}

#[test]
fn the_prompt_takes_short_forms_and_names_what_is_wrong() {
    let home = Home::new();
    let made = home.run(&["pbft", "keygen", "--json"]).json();
    let seed = made["seed"].as_str().unwrap();
    let flags = [
        "pbft", "start", "-p", "0", "-n", "1", "--hybrid", "-s", seed,
    ];
    let typed = format!(
        "\u{feff}h\r\ns same\ns same\ns\nnonsense\ns {}\nst\np\nq\ns never\n",
        "x".repeat(300_000)
    );
    let ended = terminal(&home, &flags, &typed).wait_with_output().unwrap();
    let said = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
    for words in [
        "quit ",
        "segment 2, ",
        "note 2 (segment 2): same",
        "submit needs a text",
        "no command \"nonsense\"",
        "256 KiB",
        "tolerates no faulty node; 1 of 1 hybrid",
    ] {
        assert!(
            said.contains(words) && !said.contains("segment 3"),
            "{words}: {said}"
        );
    }
    // A restarted node shows the earlier notes, and a new note appears while the node runs.
    let mut node = terminal(
        &home,
        &["pbft", "start", "-p", "0"],
        "s it's \"é\"\x1b[2J\r\u{202e}\\n\n",
    );
    let lines = BufReader::new(node.stdout.take().unwrap()).lines();
    let shown = lines
        .map(Result::unwrap)
        .filter(|it| it.starts_with("note "));
    assert_eq!(
        shown.take(3).collect::<Vec<_>>(),
        [
            "note 1 (segment 1): same",
            "note 2 (segment 2): same",
            r#"note 3 (segment 3): it's "é"\u{1b}[2J\r\u{202e}\\n"#,
        ]
    );
    assert!(node.wait().unwrap().success());
    for flag in ["--json", "--hide-notes"] {
        assert!(notes(terminal(&home, &["pbft", "start", "-p", "0", flag], "")).is_empty());
    }
    home.run(&["pbft", "start", "--dir", ".", "-i", "1"])
        .expect(2);
    home.run(&["pbft", "network", "--dir", ".", "--nodes", "4", "--hybrid"])
        .expect(2);
    home.run(&["pbft", "network", "--dir", ".", "--seed", &"00".repeat(32)])
        .expect(2);
}
