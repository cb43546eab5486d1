//! The founder's server is stolen, and the thief resists its eviction.

use super::ACME;
use super::manual::{Steps, section};
use super::operators::Operators;
use crate::common::theft::{Eviction, obstruct};
use crate::common::{has, until};

impl Operators {
    pub(super) fn evict_the_founder(&mut self) {
        let page = section("operate/rules.md", "Replace a stolen key", "\n## ");
        let mut page = Steps::of(&page).with("carol", "bob");
        let evict = page.through("rules evict").0.remove(0);
        let evict = format!("{} --yes", evict.trim_start_matches("each# "));
        let thief = self.servers.remove("bob").expect("a server");
        let harass = |all: &Self, round: usize| {
            for (at, account) in all.accounts.iter().enumerate() {
                let on = all.account_flag(at);
                let amount = format!(
                    "--amount 0.01{} --pay {}",
                    account.symbol,
                    account.payee(ACME)
                );
                let id = format!("loot-{at}-{}", round.min(2));
                thief.shell(&format!(
                    "quorate request {id} {amount} {on} --yes --timeout 5"
                ));
                obstruct(&thief.trustee.home, &on, ["--remove bob", "--remove carol"]);
                account.mine();
            }
        };
        let start = |all: &mut Self, who: &str| {
            all.commands += 1;
            Eviction::start(&mut all.servers[who].command(&evict))
        };

        // Dave pauses by hand, and comes so late that his node has abstained in Carol's ballot, which
        // the thief has opened.
        self.expect("dave", "quorate pause --reason doubt", "");
        let mut carols = start(self, "carol");
        until("Carol's proposals", || {
            assert!(!carols.is_done());
            (carols.said().matches("waiting for dave,").count() == self.accounts.len())
                .then_some(())
        });
        harass(self, 0);
        let first = self.account_flag(0);
        self.expect(
            "dave",
            &format!("quorate rules diff {first}"),
            "…proposed by carol…",
        );
        until("Dave's node to abstain", || {
            let list = self.trustee("dave").run(&format!("rules diff {first}"));
            let mut all = list["proposals"].as_array()?.iter();
            let of_carol = all.find(|proposal| proposal["proposed_by"] == "carol")?;
            let id = of_carol["tx_id"].as_str()?;
            // A ballot with nothing but abstentions is forgotten when it ends.
            let ballot = self
                .trustee("dave")
                .try_run(&format!("status {id} {first} --json"));
            if ballot.code == 4 {
                return Some(());
            }
            let ballot = ballot.json();
            let mut trustees = ballot["trustees"].as_array()?.iter();
            let has_answered =
                trustees.any(|own| own["node_id"] == "dave" && !own["choice"].is_null());
            (has_answered || ballot["state"] != "COLLECTING").then_some(())
        });
        let mut daves = start(self, "dave");
        let mut round = 0;
        until("the eviction", || {
            round += 1;
            harass(self, round);
            (carols.is_done() && daves.is_done()).then_some(())
        });
        println!("{}\n{}", carols.said(), daves.said());
        has(
            &daves.said(),
            &["loot-0-0", "bob is removed, and you stay paused"],
        );
        self.expect("dave", "quorate status", "…This trustee is paused…");

        self.follow(page);
        // A command that is repeated afterwards pauses nobody.
        self.expect("dave", &evict, "bob is removed, and you are not paused.");
        let refused = self.servers["dave"].shell("quorate rules evict carol --yes");
        has(
            &refused.expect(1).stderr,
            &["TOO_FEW_REMAIN", "the other trustees have only 1"],
        );
        self.expect("dave", "quorate status", "…the keys of carol are stolen…");
        self.expect("dave", "quorate resume --all-accounts", "");
    }
}
