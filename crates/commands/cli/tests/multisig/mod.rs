//! Tests payments on Cosmos and Solana with the commands that users run.

mod bench;
mod cosmos;
mod cosmos_market;
mod faults;
mod handover;
mod history;
mod left_behind;
mod noble;
mod recover;
mod setup;
mod solana;

use std::io::Write as _;
use std::process::Stdio;

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;
use serde_json::Value;

use crate::common::club::Club;
use crate::common::people::People;
use crate::common::test_chain::{facts, fund};
use crate::common::{Home, has, text};

/// Starts a chain with short blocks.
fn start(kind: fn(u16) -> Devnet) -> DevnetNode {
    DevnetNode::start(kind, 250, "")
}

/// Runs a script in `tools`, which answers each line with a line of JSON.
fn judge(script: &str, lines: impl Iterator<Item = String>) -> Vec<Value> {
    let mut command = quorate_testkit::servers::usual_command("node");
    command.arg(format!(
        "{}/../../../tools/{script}",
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

impl People<Devnet> {
    fn start(home: Home, kind: fn(u16) -> Devnet) -> Self {
        Self::on(home, facts(kind(0)).0, |url| {
            let (_, port) = url.rsplit_once(':').expect("a URL");
            kind(port.parse().expect("a port"))
        })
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
