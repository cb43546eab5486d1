//! What Alice's node of 0.3.0 remembers when `whole_upgrade.rs` replaces it: the name of a run that
//! still waits for its approvals, and her choice of that file's columns.

use quorate_protocol::state::WITH_ENDINGS;

use super::chain::Chain;
use crate::common::terminal::Terminal;
use crate::common::trustee::Trustee;
use crate::common::ui::Ui;
use crate::common::{has, text, until};

/// The invoice whose payee and amount the file has.
const INVOICE: u32 = 60;

const NAME: &str = "July-bonus";

fn request(chain: Chain<'_>) -> String {
    let (_, symbol, _) = chain.facts();
    format!("request --file team.csv --name {NAME} --asset {symbol} --account main")
}

/// Runs while all nodes have the earlier release.
pub(super) fn begin(chain: Chain<'_>, alice: &Trustee) {
    let payee = chain.payee(INVOICE);
    let row = format!("Sales,Upper,Lisbon,{payee},{}", chain.amount(INVOICE));
    let file = format!("Team,Floor,Site,Who,Net Salary\n{row}\n");
    alice.write("team.csv", &file);
    // No release would offer the site as the memo by itself.
    let turns = [
        ("Is that right?", "n"),
        ("\"Team\" hold?", "none"),
        ("\"Floor\" hold?", "none"),
        ("\"Site\" hold?", "memo"),
        ("\"Who\" hold?", "payee"),
        ("\"Net Salary\" hold?", "amount"),
        ("Is that right?", "y"),
        ("Create 1", "y"),
    ];
    let shown = Terminal::dialogue(&alice.home, &request(chain), &turns);
    has(&shown, &["--column memo=Site", "1 requested"]);
}

/// Runs when all nodes are upgraded.
pub(super) fn finish(chain: Chain<'_>, alice: &Trustee, carol: &Trustee) {
    let shown = Terminal::dialogue(&alice.home, &request(chain), &[("Is that right?", "y")]);
    has(&shown, &["--column memo=Site", "0 requested, 1 already"]);
    for trustee in [alice, carol] {
        let ui = Ui::start(&trustee.home);
        until("the run's name", || {
            ui.page("/runs").contains(NAME).then_some(())
        });
    }

    // Only protocol 10 can end the request of the earlier release for good.
    for account in ["main", "payroll"] {
        alice.until_json(&format!("info --account {account}"), |info| {
            info["nodes"][0]["answer"]["protocol"] == WITH_ENDINGS
        });
    }
    let inbox = alice.run("inbox --account main");
    let open = inbox["payments"].as_array().expect("payments").iter();
    let open = Vec::from_iter(
        open.filter(|payment| text(&payment["payee"]).eq_ignore_ascii_case(&chain.payee(INVOICE))),
    );
    let [only] = open[..] else {
        panic!("the file must have one request: {inbox:#}")
    };
    let id = text(&only["tx_id"]);
    for trustee in [alice, carol] {
        trustee.run(&format!("give-up {id} --for-good --account main"));
    }
    alice.until_json(&format!("status {id} --account main"), |status| {
        status["outcome"]["prospect"]["kind"] == "NEVER"
    });
}
