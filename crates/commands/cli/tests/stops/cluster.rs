//! Three independent trustees with two accounts on one chain, and the changes of their rules.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_testkit::devnet::Devnet;
use serde_json::Value;

use super::answers::Answers;
use super::network::Network;
use super::server::{ACCOUNTS, Account, Refusal, Server};
use crate::common::text;
use crate::providers::chain::Chain;

/// With these times, a quarantine lasts for 22 s.
const TERMS: &str = "--protocol latest --vote-timeout-ms 10000 --clock-skew-ms 3000";

pub(super) const PATIENCE: Duration = Duration::from_secs(180);

pub(super) struct Cluster {
    /// The founder, who requests and approves everything.
    pub(super) alice: Server,
    /// The trustee under test, whose people give the stops and who has the mishaps.
    pub(super) bob: Server,
    /// She approves no payment of the table, so that Bob decides.
    pub(super) carol: Server,
    /// Makes all endpoints refuse transactions.
    pub(super) outage: Refusal,
    pub(super) network: Network,
    pub(super) answers: Answers,
    records: PathBuf,
}

impl Cluster {
    /// Runs `quorate setup`, and starts no node yet.
    pub(super) fn set_up(network: Network, records: &Path, answers: &Answers) -> Self {
        let outage = Refusal::default();
        let [mut alice, bob, carol] = ["alice", "bob", "carol"]
            .map(|name| Server::new(name, &network, &outage, records, answers));
        alice.shares_claims = false;
        alice.run(&format!(
            "setup invite --cluster club --trustees alice,bob,carol --threshold 2 --yes {TERMS} \
             --on main={0} --on second={0} {1}",
            network.on,
            network.rpc_urls()
        ));
        for server in [&alice, &bob, &carol] {
            server.join(&alice, &network);
        }
        let finished = alice.run("setup finish alice.enrolment bob.enrolment carol.enrolment");
        for server in [&alice, &bob, &carol] {
            server.accept(&alice, &finished, &network);
        }
        Self {
            alice,
            bob,
            carol,
            outage,
            network,
            answers: answers.clone(),
            records: records.into(),
        }
    }

    /// Creates and funds both accounts, and starts the nodes.
    pub(super) fn open(&mut self) {
        for Account { dir, .. } in ACCOUNTS {
            let create = match self.network.chain() {
                Chain::Ethereum(_) => Some("safe create"),
                Chain::Devnet(Devnet::Solana(_)) => Some("chain create"),
                _ => None,
            };
            if let Some(create) = create {
                self.alice
                    .run(&format!("{create} --config {dir}/config.toml"));
            }
            let rules = self.alice.run(&format!("rules show {dir}/cluster.rules"));
            self.network.deposit_tokens(text(&rules["account"]));
            self.network.fund(text(&rules["account"]));
        }
        for server in [&mut self.alice, &mut self.bob, &mut self.carol] {
            server.start();
        }
        for account in ACCOUNTS {
            self.name_root(account);
        }
        for server in self.servers() {
            self.until_ready(server);
        }
    }

    fn name_root(&self, account: Account) {
        let Chain::Bitcoin(node, _) = self.network.chain() else {
            return;
        };
        let root = node.fund(&self.address(account), 1_000_000_000);
        node.mine(6);
        let on = format!("--account {}", account.name);
        self.until("the root coin", || {
            let proposed = self
                .alice
                .run(&format!("rules propose --no-handover --start {root} {on}"));
            let id = text(&proposed["tx_id"]);
            let mut state = Value::Null;
            self.until("the ballot on the root coin", || {
                for voter in [&self.alice, &self.carol] {
                    voter.try_run(&format!(
                        "rules vote {id} --yes --config {}/config.toml",
                        account.dir
                    ));
                }
                state = self.alice.status(account, id)["state"].take();
                state == "CONFIRMED" || state == "ABORTED_TIMEOUT"
            });
            state == "CONFIRMED"
        });
    }

    pub(super) fn servers(&self) -> [&Server; 3] {
        [&self.alice, &self.bob, &self.carol]
    }

    pub(super) fn address(&self, account: Account) -> String {
        let rules = self
            .alice
            .run(&format!("rules show --account {}", account.name));
        text(&rules["account"]).into()
    }

    /// Makes all endpoints of one account refuse or accept transactions.
    pub(super) fn refuse_sends(&self, account: Account, refuses: bool) {
        for server in self.servers() {
            server.nodes[account.index].refusal.set(refuses);
        }
    }

    /// Lets the chain grow until a condition holds. A look usually starts a process, so the pause
    /// between two looks grows with the wait.
    #[track_caller]
    pub(super) fn until(&self, what: &str, mut is_so: impl FnMut() -> bool) {
        let began = Instant::now();
        while !is_so() {
            assert!(began.elapsed() < PATIENCE, "waited in vain for {what}");
            std::thread::sleep(Duration::from_millis(700) + began.elapsed() / 5);
            self.network.advance();
        }
    }

    #[track_caller]
    pub(super) fn until_state(&self, server: &Server, account: Account, id: &str, states: &[&str]) {
        self.until(
            &format!("{id} to be {states:?} at {}", server.trustee.name),
            || {
                let status = server.status(account, id);
                states.iter().any(|state| status["state"] == *state)
            },
        );
    }

    #[track_caller]
    pub(super) fn until_ready(&self, server: &Server) {
        self.until_free_of(server, r#""ready":false"#);
    }

    /// Waits until a server's nodes have read all that Alice's nodes have read now.
    pub(super) fn until_caught_up(&self, server: &Server) {
        for account in ACCOUNTS {
            let info = format!("info --account {}", account.name);
            let revision = |server: &Server| {
                server.ask(&info)["nodes"][0]["answer"]["board_revision"].as_u64()
            };
            let head = revision(&self.alice).expect("a revision");
            self.until("a node to catch up", || revision(server) >= Some(head));
        }
    }

    /// Waits until both nodes answer `/ready` without these words.
    #[track_caller]
    pub(super) fn until_free_of(&self, server: &Server, words: &str) {
        for node in &server.nodes {
            self.until(
                &format!("the end of {words} at {}", server.trustee.name),
                || {
                    let answer = node.readiness();
                    answer.contains(r#""ready":"#) && !answer.contains(words)
                },
            );
        }
    }

    /// Alice and Carol decide a change of one account's rules. Returns what the command said last.
    pub(super) fn decide_change(&self, account: Account, flags: &str) -> Value {
        let command = format!("rules change {flags} --account {} --yes", account.name);
        let mut change = Value::Null;
        self.until(&command, || {
            [&self.alice, &self.carol].iter().any(|voter| {
                change = voter.ask(&command)["accounts"][0].take();
                change["stage"] == "handover" || change["stage"] == "done"
            })
        });
        change
    }

    /// A new server with new keys answers an invitation, and sends its enrolment to the voters.
    pub(super) fn enrol(&self, name: &'static str) -> Server {
        let server = Server::new(
            name,
            &self.network,
            &self.outage,
            &self.records,
            &self.answers,
        );
        self.alice
            .run(&format!("setup invite --trustees {name} --all-accounts"));
        server.join(&self.alice, &self.network);
        server
            .trustee
            .send(&format!("{name}.enrolment"), &self.carol.trustee);
        server
    }

    /// Makes a change on both accounts, and gives the enrolled server its cluster file.
    pub(super) fn admit(&self, server: &Server, flags: &str) {
        self.until("the handovers", || {
            let changes = ACCOUNTS.map(|account| self.decide_change(account, flags));
            changes.iter().all(|change| change["stage"] == "done")
        });
        let finished = self
            .alice
            .run(&format!("setup finish {}.enrolment", server.trustee.name));
        for server in [&self.alice, server] {
            server.accept(&self.alice, &finished, &self.network);
        }
    }
}
