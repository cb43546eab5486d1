//! Tests payments on Cosmos and Solana with the commands that users run.

mod bench;
mod cosmos;
mod faults;
mod setup;
mod solana;

use std::io::Write as _;
use std::process::{Command, Stdio};

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{DevnetNode, Relay};
use serde_json::Value;

use crate::common::trustee::{CONFIG, Trustee, finish};
use crate::common::ui::Ui;
use crate::common::{Dev, Home, Running, has, until, until_status};

/// Starts a chain with short blocks.
fn start(kind: fn(u16) -> Devnet) -> DevnetNode {
    DevnetNode::start(kind, 250, "")
}

/// The value of `--chain`, the native asset's symbol, and its decimals.
fn facts(chain: Devnet) -> (&'static str, &'static str, u32) {
    match chain {
        Devnet::Cosmos(_) => ("cosmos", "ATOM", 6),
        Devnet::Solana(_) => ("solana", "SOL", 9),
    }
}

/// Gives an address at least so many ATOM or SOL.
fn fund(chain: Devnet, address: &str, whole: u128) {
    chain
        .fund(&[(address.into(), whole * 10_u128.pow(facts(chain).2))])
        .expect("money");
}

fn text(value: &Value) -> &str {
    value
        .as_str()
        .unwrap_or_else(|| panic!("{value} is no text"))
}

/// Runs a script in `tools`, which answers each line with a line of JSON.
fn judge(script: &str, lines: impl Iterator<Item = String>) -> Vec<Value> {
    let mut command = Command::new("node");
    command.arg(format!(
        "{}/../../tools/{script}",
        env!("CARGO_MANIFEST_DIR")
    ));
    let mut input = tempfile::NamedTempFile::new().expect("a file");
    lines.for_each(|it| writeln!(input, "{it}").expect("a line"));
    let ended = command
        .stdin(input.reopen().expect("a file"))
        .stderr(Stdio::inherit())
        .output()
        .expect("node runs");
    let said = String::from_utf8(ended.stdout).expect("text");
    said.lines()
        .map(|it| serde_json::from_str(it).expect("JSON"))
        .collect()
}

/// Trustees that share no file. Each has its own endpoint.
struct Club {
    chain: Devnet,
    nodes: Vec<Option<Running>>,
    trustees: Vec<Trustee>,
    relays: Vec<Relay>,
}

impl Club {
    /// Runs `quorate setup` with these flags for `invite`, and each trustee's flags for `join`.
    fn set_up(chain: Devnet, members: Vec<(Trustee, String)>, flags: &str) -> Self {
        let (trustees, keys): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        let (names, name) = (
            Vec::from_iter(trustees.iter().map(|it| it.name)).join(","),
            facts(chain).0,
        );
        trustees[0].run(&format!("setup invite --cluster club --trustees {names} --chain {name} --network local --rpc-url {} {flags}", chain.url()));
        let relays = Vec::from_iter(trustees.iter().map(|_| Relay::before(chain.port())));
        for ((trustee, relay), keys) in trustees.iter().zip(&relays).zip(keys) {
            trustee.join(&trustees[0], &format!("--rpc-url {} {keys}", relay.url()));
        }
        let wallets = finish(&trustees)
            .into_iter()
            .filter_map(|it| Some((it["gas_wallet"].as_str()?.into(), 100_000_000_000)));
        chain.fund(&Vec::from_iter(wallets)).expect("money");
        Self {
            chain,
            nodes: Vec::new(),
            trustees,
            relays,
        }
    }

    /// Creates the account, gives it 1,000 ATOM or SOL, and starts the nodes.
    fn open(mut self) -> Self {
        if matches!(self.chain, Devnet::Solana(_)) {
            self.trustees[0].run(&format!("chain create --config {CONFIG}"));
        }
        self.nodes = self.trustees.iter().map(|it| Some(it.start())).collect();
        fund(self.chain, &self.account(), 1_000);
        self.trustees
            .iter()
            .for_each(|it| drop(it.until_ready_says(r#""ready":true"#)));
        self
    }

    /// A running cluster whose keys are files.
    fn found(chain: Devnet, names: &[&'static str], flags: &str) -> Self {
        Self::set_up(
            chain,
            names
                .iter()
                .map(|it| (Trustee::new(it), String::new()))
                .collect(),
            flags,
        )
        .open()
    }

    /// The address of the current epoch.
    fn account(&self) -> String {
        text(&self.trustees[0].run("rules show")["account"]).into()
    }

    /// The first trustee requests a payment, and all approve it.
    fn order(&self, id: &str, flags: &str) {
        self.trustees[0].run(&format!("request {flags} --yes"));
        for it in &self.trustees {
            it.until(&format!("status {id}"), id);
            it.run(&format!("approve {id} --yes"));
        }
    }

    #[track_caller]
    fn until_state(&self, id: &str, state: &str) -> Value {
        until(&format!("{id} to be {state}"), || {
            Some(self.trustees[0].run(&format!("status {id}"))).filter(|it| it["state"] == state)
        })
    }
}

/// A cluster of `quorate dev` with one trustee, and its web pages.
struct People {
    ui: Ui,
    dev: Dev,
    chain: Devnet,
    home: Home,
}

impl People {
    fn start(home: Home, kind: fn(u16) -> Devnet) -> Self {
        let dev = Dev::start(&home, &["--chain", facts(kind(0)).0, "--nodes", "1"]);
        let port = text(&dev.ready()["chain"]["rpc_url"])
            .rsplit(':')
            .next()
            .and_then(|it| it.parse().ok());
        Self {
            ui: Ui::start(&home),
            chain: kind(port.expect("a port")),
            dev,
            home,
        }
    }

    fn account(&self) -> String {
        text(&self.dev.ready()["chain"]["account"]).into()
    }

    fn config(&self) -> String {
        format!("--config {}", text(&self.dev.node(1)["config"]))
    }

    /// Everything that a command prints, whether or not it succeeds. `_` stands for a space within an
    /// amount.
    fn says(&self, words: &str) -> String {
        let words = Vec::from_iter(words.split(' ').map(|it| {
            if it.starts_with(|it: char| it.is_ascii_digit()) {
                it.replace('_', " ")
            } else {
                it.into()
            }
        }));
        let run = self
            .home
            .run(&Vec::from_iter(words.iter().map(String::as_str)));
        run.stdout + &run.stderr
    }

    #[track_caller]
    fn until_says(&self, words: &str, part: &str) -> String {
        until(part, || {
            Some(self.says(words)).filter(|it| it.contains(part))
        })
    }

    #[track_caller]
    fn until_state(&self, id: &str, state: &str) -> Value {
        until_status(&self.home, "node1", id, |it| it["state"] == state)
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.home.path().join(file), text).expect(file);
    }

    fn write_book(&self, text: &str) {
        self.write("cluster/node1/data/address-book.toml", text);
    }

    /// A payment that the account cannot afford waits visibly, is given up, and is replaced after a
    /// deposit.
    fn give_up_and_replace(&self) {
        let (payee, (_, symbol, decimals)) = (self.chain.payee(90), facts(self.chain));
        has(
            &self.says(&format!(
                "vote big --pay {payee} --amount 2000{symbol} --yes"
            )),
            &[&format!("pay 2000 {symbol}")],
        );
        self.until_says("status big", "send a deposit");
        self.until_says("info --json", "QuorateSubmissionStuck");
        has(&self.says("doctor"), &["payment_stuck", "big"]);
        has(
            &self.says("request --replace big --yes --json"),
            &["NOT_FAILED"],
        );
        self.says("give-up big");
        self.until_state("big", "FAILED");
        has(
            &self.says("request --again big --yes --json"),
            &["NO_SHARED_MARKER"],
        );
        has(
            &self.says("request --replace big --yes"),
            &["pays it twice"],
        );
        self.says("approve replace:big --yes");
        fund(self.chain, &self.account(), 3_000);
        self.until_state("replace:big", "CONFIRMED");
        assert_eq!(
            self.chain.balance(&payee).expect("a balance"),
            2_000 * 10_u128.pow(decimals)
        );
    }
}
