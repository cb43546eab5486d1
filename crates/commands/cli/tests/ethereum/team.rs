//! A team with an existing Safe, whose trustees type the commands of "Move from a Safe". Safe's own
//! SDK plays the owners.

use std::cell::RefCell;
use std::collections::BTreeSet;

use quorate_ethereum_rules::ChainAddress;
use serde_json::Value;

use crate::common::test_chain::address;
use crate::common::trustee::{CONFIG, Trustee, accept_with};
use crate::common::{Run, text, until};

const PAGE: &str = include_str!("../../../../../docs/operate/move-from-a-safe.md");
const NAMES: [&str; 3] = ["alice", "bob", "carol"];

pub(super) const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

/// The commands in the page's blocks.
pub(super) fn commands() -> BTreeSet<String> {
    let blocks = PAGE
        .split("```sh")
        .skip(1)
        .filter_map(|it| it.split("```").next());
    let text = String::from_iter(blocks).replace("\\\n", "");
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty());
    lines.map(str::to_owned).collect()
}

/// Runs `tools/safe-owners.mjs`, and returns its output or its errors.
fn owners(endpoint: &str, args: &[&str]) -> Result<String, String> {
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tools/safe-owners.mjs"
    );
    let ended = quorate_testkit::servers::usual_command("node")
        .arg(script)
        .args(args)
        .env("RPC_URL", endpoint)
        .output()
        .expect("node runs");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    match ended.status.success() {
        true => Ok(text(&ended.stdout)),
        false => Err(text(&ended.stderr)),
    }
}

/// Three trustees of whom two decide.
pub(crate) struct Team {
    pub(crate) trustees: [Trustee; 3],
    pub(crate) safe: ChainAddress,
    pub(crate) token: ChainAddress,
    pub(super) owners: Vec<String>,
    endpoint: String,
    words: Vec<(&'static str, String)>,
    /// The page's commands that have succeeded.
    pub(super) typed: RefCell<BTreeSet<String>>,
}

impl Team {
    /// Creates the Safe. `kind` has the arguments of the script's `create`.
    pub(crate) fn with_safe(endpoint: String, chain_id: u64, kind: &[&str]) -> Self {
        let made = owners(&endpoint, &[&["create"], kind].concat()).expect("a Safe");
        let made: Value = serde_json::from_str(&made).expect("JSON");
        let owners: Vec<String> = serde_json::from_value(made["owners"].clone()).expect("owners");
        let words = vec![
            ("TRUSTEES", NAMES.join(",")),
            ("THRESHOLD", "2".into()),
            ("CHAIN_ID", chain_id.to_string()),
            ("RPC_URL", endpoint.clone()),
            ("SAFE", address(&made["safe"]).to_string()),
            ("CONFIG", CONFIG.into()),
            ("PAYEE", PAYEE.into()),
            ("OWNERS", owners.join(",")),
            ("OWNERS_THRESHOLD", "2".into()),
        ];
        let (trustees, typed) = (NAMES.map(Trustee::new), RefCell::default());
        Self {
            trustees,
            safe: address(&made["safe"]),
            token: address(&made["token"]),
            owners,
            endpoint,
            words,
            typed,
        }
    }

    /// What the trustees type for one of the page's words.
    pub(super) fn word(&self, name: &str) -> &str {
        &self.words.iter().find(|it| it.0 == name).expect(name).1
    }

    /// The owners execute these calls, or the file that they are given.
    pub(crate) fn execute(&self, file: &Value) -> Result<String, String> {
        let alice = &self.trustees[0];
        alice.write("owners.json", &file.to_string());
        let path = alice.home.path().join("owners.json");
        owners(
            &self.endpoint,
            &["execute", &self.safe.to_string(), &path.to_string_lossy()],
        )
    }

    /// A trustee types the page's command that begins with these words, and adds some flags.
    pub(super) fn types(&self, who: &Trustee, words: &str, flags: &str) -> Run {
        let command = commands()
            .into_iter()
            .find(|it| it.starts_with(&format!("quorate {words}")))
            .expect(words);
        let mut shell = who.home.command_of("sh");
        shell
            .arg("-c")
            .arg(format!("\"$0\" {} {flags}", &command["quorate".len()..]));
        shell
            .arg(env!("CARGO_BIN_EXE_quorate"))
            .envs(self.words.clone());
        let run = Run::of(
            shell
                .env("NAME", who.name)
                .env("ADDRESS", &who.address)
                .output()
                .expect("sh runs"),
        );
        self.typed
            .borrow_mut()
            .extend((run.code == 0).then_some(command));
        run
    }

    /// Steps 2 to 5. `fund` sends ether to a gas wallet. Returns what the invitation has printed.
    pub(crate) fn set_up(&mut self, fund: impl Fn(ChainAddress)) -> Run {
        let founder = &self.trustees[0];
        let invited = self.types(founder, "setup invite", "").expect(0);
        for it in &self.trustees {
            let join = || self.types(it, "setup join", "--listen-addr \"$ADDRESS\"");
            it.join_with(founder, "treasury", || join().expect(0));
        }
        let finished = self
            .types(founder, "setup finish", "--json")
            .expect(0)
            .json();
        let id = text(&finished["cluster_id"]);
        self.words.push(("CLUSTER_ID", id.into()));
        accept_with(&self.trustees, "treasury", |it| {
            let accepted = self.types(it, "setup accept", "--json").expect(0).json();
            fund(address(&accepted["gas_wallet"]));
        });
        invited
    }

    /// Step 6. Returns the last trustee's answer, and the file for the owners.
    pub(super) fn accept(&self, flags: &str) -> (Value, Value) {
        let mut answer = Value::Null;
        for (at, it) in self.trustees.iter().enumerate() {
            if at > 0 {
                self.trustees[at - 1].send("adoption.json", it);
            }
            answer = self
                .types(it, "safe adopt", &format!("--yes --json {flags}"))
                .expect(0)
                .json();
            assert_eq!(answer["missing_signatures"], 2 - at, "{answer}");
        }
        (
            answer,
            serde_json::from_str(&self.trustees[2].read("hand-over-safe.json")).expect("JSON"),
        )
    }

    /// Step 8. `advance` brings finality nearer.
    pub(super) fn until_checked(&self, advance: impl Fn()) -> String {
        until("the check of the account", || {
            advance();
            Some(self.types(&self.trustees[0], "chain check", "")).filter(|it| it.code == 0)
        })
        .stdout
    }

    /// Two trustees hand the Safe back, and its owners then pay from it.
    pub(super) fn leave(&self) {
        let [alice, bob, _] = &self.trustees;
        let leave = |who| {
            self.types(who, "safe leave", "--yes --json")
                .expect(0)
                .json()
        };
        assert_eq!(leave(alice)["status"], "waiting");
        alice.send("leave.json", bob);
        let other = bob.try_run(&format!(
            "safe leave --config {CONFIG} --owners {PAYEE} -t 1 --yes"
        ));
        assert!(
            other.code == 2 && other.stderr.contains("differs from your command"),
            "{}",
            other.stderr
        );
        assert_eq!(leave(bob)["status"], "left");
        assert_eq!(leave(alice)["status"], "left", "it is safe to repeat");
        let payment = serde_json::json!({ "transactions": [{ "to": self.owners[2], "value": "1", "data": "0x" }] });
        self.execute(&payment).expect("the owners pay again");
    }
}
