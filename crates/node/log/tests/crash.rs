//! Kills processes while they write, and checks that no acknowledged segment is lost and that no
//! partial write remains.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Lines};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use quorate_engine::Written;
use quorate_log::embedded::Options;
use quorate_log::{Embedded, LogStore};
use quorate_protocol::ClusterId;

/// Tells a child which log to work on, and its name.
const LOG: &str = "QUORATE_TEST_CRASH_LOG";
const NAME: &str = "QUORATE_TEST_CRASH_NAME";

fn open(path: &Path) -> Embedded {
    let opened = Embedded::open(path, &ClusterId([7; 32]), Options::default());
    opened.expect("the log opens")
}

/// The child: not a test of its own. Writes until it is killed, and prints every answer.
#[tokio::test]
async fn child() {
    let (Ok(path), Ok(name)) = (std::env::var(LOG), std::env::var(NAME)) else {
        return;
    };
    let log = open(Path::new(&path));
    // Ends the line that the test harness began.
    println!();
    let mut number = log.last().await.expect("an answer") + 1;
    loop {
        let answer = log.append(number, format!("{name} {number}").into()).await;
        match answer.expect("an answer") {
            Written::Here => println!("ack {number}"),
            Written::Taken => {}
            Written::Short { last } => panic!("{number} does not follow {last}"),
        }
        number += 1;
    }
}

struct Worker {
    name: String,
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
    acknowledged: Vec<u64>,
}

impl Worker {
    fn start(path: &Path, name: String) -> Self {
        let mut process = Command::new(std::env::current_exe().expect("this test"))
            .args(["--exact", "crash::child", "--nocapture"])
            .env(LOG, path)
            .env(NAME, &name)
            .stdout(Stdio::piped())
            .spawn()
            .expect("a child");
        let stdout = process.stdout.take().expect("its output");
        Self {
            name,
            process,
            lines: BufReader::new(stdout).lines(),
            acknowledged: Vec::new(),
        }
    }

    /// Reads acknowledgements until there are `count`, or all that is left.
    fn read(&mut self, count: usize) {
        while self.acknowledged.len() < count
            && let Some(line) = self.lines.next()
        {
            // Lines are whole, for a kill does not divide a short write; the others
            // are the test harness's.
            let line = line.expect("text");
            let number = line.strip_prefix("ack ");
            let number = number.map(|number| number.parse::<u64>().expect("a number"));
            self.acknowledged.extend(number);
        }
    }

    /// SIGKILL; gives what was acknowledged.
    fn kill(mut self) -> BTreeMap<u64, Vec<u8>> {
        self.process.kill().expect("a kill");
        self.read(usize::MAX);
        self.process.wait().expect("its end");
        let name = &self.name;
        let numbers = self.acknowledged.into_iter();
        numbers
            .map(|number| (number, format!("{name} {number}").into_bytes()))
            .collect()
    }
}

/// All segments; none is missing.
async fn log(path: &Path) -> Vec<Vec<u8>> {
    let log = open(path);
    let last = log.last().await.expect("an answer");
    let mut all = Vec::new();
    while (all.len() as u64) < last {
        let more = log.read(all.len() as u64 + 1).await.expect("segments");
        assert!(!more.is_empty());
        all.extend(more);
    }
    all
}

fn are_in(log: &[Vec<u8>], acknowledged: &BTreeMap<u64, Vec<u8>>) {
    for (number, segment) in acknowledged {
        assert_eq!(log.get(*number as usize - 1), Some(segment), "{number}");
    }
}

#[tokio::test]
async fn what_a_killed_process_acknowledged_is_there() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("board.db");
    let mut acknowledged = BTreeMap::new();
    for round in 0..5 {
        let mut worker = Worker::start(&path, format!("round{round}"));
        worker.read(100 + 37 * round);
        acknowledged.extend(worker.kill());
        let log = log(&path).await;
        are_in(&log, &acknowledged);
        // At most what was on its way is there without having been acknowledged.
        assert!(log.len() - acknowledged.len() <= round + 1);
    }
}

#[tokio::test]
async fn processes_share_a_log_and_outlive_each_other() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("board.db");
    let mut acknowledged = BTreeMap::new();
    let mut stays = Worker::start(&path, "stays".into());
    for round in 0..4 {
        let mut falls = Worker::start(&path, format!("falls{round}"));
        falls.read(20);
        acknowledged.extend(falls.kill());
        // The other goes on: nothing that the dead one held is in its way.
        let more = stays.acknowledged.len() + 20;
        stays.read(more);
        assert!(stays.acknowledged.len() >= more, "it stopped too");
    }
    let own = stays.kill();
    let count = own.len() + acknowledged.len();
    acknowledged.extend(own);
    assert_eq!(acknowledged.len(), count, "a number was given to both");
    are_in(&log(&path).await, &acknowledged);
}
