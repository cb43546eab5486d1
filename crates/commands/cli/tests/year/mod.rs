//! Three independent trustees live through a year, by the manual's commands and by those that the
//! product prints. The commands and files of all trustees together must stay within their budgets.

mod chains;
mod manual;
mod operators;
mod pilot;
mod theft;
mod upkeep;

use serde_json::Value;

use self::chains::{Account, Chain};
use self::manual::{Steps, block_lines, section};
use self::operators::Operators;
use crate::common::small_disk::{can_mount, with_own_mounts};
use crate::common::trustee::Trustee;
use crate::common::{has, text};

const FOUNDERS: [&str; 3] = ["alice", "bob", "carol"];
const DEPLOY: &str = "operate/deploy.md";
const CERTIFICATES: &str = "operate/certificates.md";
const RPC_URL: &str = r#"--rpc-url "$RPC_URL""#;
/// Shorter timeouts shorten a restored node's quarantine.
const TERMS: &str = "--vote-timeout-ms 50000 --clock-skew-ms 3000";
const ALL_IS_WELL: &str = "Next: Nothing waits for you. …";
/// The coins with which each account begins.
const DEPOSIT: u128 = 40;
/// The numbers of the payees.
const STRANGER: u32 = 1;
const ACME: u32 = 2;
const VAULT: u32 = 3;

#[test]
#[ignore = "make test-all"]
fn trustees_live_through_a_year() {
    with_own_mounts(|| live(&["ethereum"], "hub"));
}

#[test]
#[ignore = "make test-full"]
fn trustees_live_through_a_year_at_full_size() {
    with_own_mounts(|| {
        assert!(can_mount(), "the full disk needs a mount namespace");
        live(&["ethereum", "bitcoin", "hub"], "base");
    });
}

fn live(first: &[&'static str], further: &'static str) {
    let mut all = Operators::new();
    all.accounts.push(Account::start(first[0]));
    all.rehearse();
    all.count("a rehearsal, and starting over");
    all.accounts
        .extend(first[1..].iter().copied().map(Account::start));
    all.set_up();
    let (commands, files) = all.count("from nothing to a payment under a policy");
    assert!(
        commands <= 45 && files <= 6,
        "{commands} commands and {files} files"
    );

    for at in 0..first.len() {
        all.apply_policies(at, &FOUNDERS);
    }
    all.count("own policies");
    all.pay_acme(1, "alice,bob");
    all.add_account(further);
    all.count("a further account");
    all.apply_policies(first.len(), &FOUNDERS);
    let daily_backup = Steps::under("operate/backups.md", "Back up").after("age-keygen -y");
    all.follow(daily_backup.clone());
    all.count("its policies, and a daily backup");
    // The backups do not know these payments.
    all.pay_acme(2, "alice,carol");

    all.restore_carol();
    let (commands, _) = all.count("restore a lost trustee");
    assert!(commands <= 6, "{commands} commands");

    let before = all.addresses();
    all.replace_the_founder();
    let (commands, _) = all.count("replace the founder and its CA");
    assert!(commands <= 18, "{commands} commands");

    for at in 0..=first.len() {
        all.apply_policies(at, &["dave"]);
    }
    all.follow(daily_backup.with("each#", "dave#"));
    all.count("the new trustee's policies and daily backup");
    all.change_the_providers_key();
    all.count("a provider's new key");
    all.move_dave();
    all.count("a move to another server");
    let carol = all.see_carol_off();
    all.renew(&before);
    all.welcome_back(carol);
    all.count("the yearly renewal, and a long absence");
    all.fill_daves_disk();
    all.count("a full disk");
    all.pay_acme(3, "carol,dave");
    all.evict_the_founder();
    let (commands, _) = all.count("remove a stolen key, and resume");
    assert!(commands <= 6, "{commands} commands");
    all.recover(&before);
    all.count("recover all money");
}

/// The rest of each line that has these words.
fn after<'a>(output: &'a str, words: &'a str) -> impl Iterator<Item = &'a str> {
    output
        .lines()
        .filter_map(move |it| Some(it.split_once(words)?.1))
}

impl Operators {
    fn trustee(&self, who: &str) -> &Trustee {
        &self.servers[who].trustee
    }

    /// Each account's address, as the last trustee's `quorate status` shows it.
    fn addresses(&self) -> Vec<String> {
        let last = self.servers.keys().next_back().expect("a trustee");
        let status = self.trustee(last).run("status");
        let all = status["accounts"].as_array().expect("a list");
        assert_eq!(all.len(), self.accounts.len());
        let address = |account: &Account| {
            let is_it = |it: &&Value| all.len() == 1 || it["account"] == account.name;
            text(&all.iter().find(is_it).expect(account.name)["address"]).to_owned()
        };
        self.accounts.iter().map(address).collect()
    }

    fn account_flag(&self, at: usize) -> String {
        match self.accounts.len() {
            1 => String::new(),
            _ => format!("--account {}", self.accounts[at].name),
        }
    }

    /// What follows these words in the step that `setup accept` has printed for an account.
    fn advice(&self, who: &str, at: usize, words: &str) -> Option<String> {
        let label = match self.accounts.len() {
            1 => ". ".to_owned(),
            _ => format!(". {}: ", self.accounts[at].name),
        };
        after(&self.servers[who].advice, &label)
            .find_map(|it| after(it, words).next())
            .map(str::to_owned)
    }

    fn fund_gas_wallets(&self) {
        for (at, account) in self.accounts.iter().enumerate() {
            let wallets = self
                .servers
                .keys()
                .filter_map(|who| self.advice(who, at, "your gas wallet, "));
            wallets.for_each(|it| account.fund(&it, 1));
        }
    }

    fn deposit(&self, at: usize) {
        let (account, address) = (&self.accounts[at], &self.addresses()[at]);
        assert_eq!(
            self.advice("alice", at, "send money to ").as_ref(),
            Some(address)
        );
        account.fund(address, DEPOSIT);
        for who in self.servers.keys() {
            let status = format!("quorate status {}", self.account_flag(at));
            self.expect(
                who,
                &status,
                &format!("│ balances ┆ {DEPOSIT}… {} │", account.symbol),
            );
        }
    }

    fn back_up_as_advised(&mut self, who: &str) {
        let advice = self.servers[who].advice.clone();
        self.enter(
            who,
            after(&advice, "off this server: ").next().expect(&advice),
            "",
        );
    }

    /// The page on deployment, for these trustees and accounts.
    fn deployment(&mut self) -> Steps {
        let mut page = Steps::of(&section(
            DEPLOY,
            "1. Install the package",
            "## Before the account",
        ))
        .with("carol,dave,erin --threshold 4", "carol --threshold 2")
        .with(
            "4 of alice, bob, carol, dave, erin",
            "2 of alice, bob, carol",
        )
        .with("alice,bob,carol,dave#", "alice,bob#")
        .adding("setup invite", TERMS);
        if self.accounts.len() > 1 {
            let flags = block_lines(&section(DEPLOY, "With several accounts", "\n##"));
            page = page
                .with("--on ethereum:11155111", &flags[0].1)
                .with(RPC_URL, &flags[1].1)
                .with("signet", "regtest")
                .with("cosmoshub", "local --yes");
        }
        page = page.with("11155111", "31337");
        for (at, name) in (0..self.accounts.len()).zip(["RPC_URL", "BITCOIN_URL", "HUB_URL"]) {
            self.tell(name, &self.accounts[at].url.clone());
        }
        page
    }

    fn set_up(&mut self) {
        let mut page = self.deployment();
        self.follow(page.through("setup accept"));
        self.fund_gas_wallets();
        self.follow(page.through("quorate backup"));
        (0..self.accounts.len()).for_each(|at| self.name_the_root(at));
        self.follow(page.through("chain check"));
        (0..self.accounts.len()).for_each(|at| self.deposit(at));

        let payee = self.accounts[0].payee(STRANGER);
        self.tell("PAYEE", &payee);
        self.follow(page.adding("quorate", &self.account_flag(0)));
        assert_eq!(
            self.accounts[0].balance(&payee),
            self.accounts[0].coin / 1000
        );
        (0..self.accounts.len()).for_each(|at| self.check_refused(at, "2"));
    }

    fn name_the_root(&mut self, at: usize) {
        let Chain::Bitcoin(chain) = &self.accounts[at].chain else {
            return;
        };
        let root = chain.fund(
            &self.advice("alice", at, "BTC, to ").expect("an address"),
            50_000,
        );
        chain.mine(6);
        let propose = self
            .advice("alice", at, "proposes it: ")
            .expect("a command");
        self.enter(
            "alice",
            &propose.replace("TXID:VOUT", &root.to_string()),
            "",
        );
        // People are slower than the replicated log.
        for who in self.servers.keys() {
            self.expect(who, "quorate rules diff --account bitcoin", "rules:2:1…");
        }
        for who in FOUNDERS {
            self.enter(
                who,
                &self
                    .advice(who, at, "votes for the root: ")
                    .expect("a command"),
                "",
            );
        }
    }

    /// No trustee's node votes for paying this amount to somebody who is not in its address book.
    fn check_refused(&self, at: usize, amount: &str) {
        let (account, on) = (&self.accounts[at], self.account_flag(at));
        let (payee, symbol) = (account.payee(STRANGER), account.symbol);
        for server in self.servers.values() {
            let run = server.shell(&format!(
                "quorate vote theft --pay {payee} --amount {amount}{symbol} {on} --json"
            ));
            assert_eq!(run.error()["reason"], "POLICY_REFUSED", "{}", run.stderr);
            has(&run.stderr, &["no rule"]);
        }
    }

    /// Each of these trustees enters Acme in its address book, and ends the trial payments.
    fn apply_policies(&mut self, at: usize, trustees: &[&str]) {
        let acme = format!("[payees]\nacme = \"{}\"", self.accounts[at].payee(ACME));
        let draft = format!("{}.toml", self.accounts[at].name);
        for who in trustees {
            let mut page = Steps::under("operate/policy.md", "Put a policy in force")
                .with("each#", &format!("{who}#"))
                .with("draft.toml", &draft)
                .with(
                    "1250.50 USDC",
                    &format!("0.01 {}", self.accounts[at].symbol),
                )
                .adding("quorate", &self.account_flag(at));
            let said = self.follow(page.through("policy init"));
            let book = after(&said, "Name your payees in ")
                .next()
                .expect(&said)
                .trim_end_matches('.');
            let trustee = self.trustee(who);
            trustee.write(book, &trustee.read(book).replace("[payees]", &acme));
            trustee.write(
                &draft,
                trustee
                    .read(&draft)
                    .split_once("# For 30 days")
                    .expect("a trial")
                    .0,
            );
            self.follow(page);
        }
        self.check_refused(at, "0.0001");
    }

    /// Pays so many hundredths of a coin from every account.
    fn pay_acme(&mut self, hundredths: u128, approvers: &str) {
        let mut waiting = Vec::new();
        for at in 0..self.accounts.len() {
            let account @ Account {
                name, symbol, coin, ..
            } = &self.accounts[at];
            let due = account.balance(&account.payee(ACME)) + hundredths * coin / 100;
            let mut page = Steps::under(DEPLOY, "7. Make the first payment")
                .with("alice,bob,carol,dave#", &format!("{approvers}#"))
                .with("alice#", "bob#")
                .with("first", &format!("{name}-{hundredths}"))
                .with("$PAYEE", "acme")
                .with("0.001 ETH", &format!("0.0{hundredths} {symbol}"))
                .adding("quorate", &self.account_flag(at));
            self.follow(page.through("approve"));
            waiting.push((at, page, due));
        }
        for (at, page, due) in waiting {
            self.follow(page);
            let account = &self.accounts[at];
            assert_eq!(
                account.balance(&account.payee(ACME)),
                due,
                "{}",
                account.name
            );
        }
        self.count("a payment from every account");
    }

    fn add_account(&mut self, name: &'static str) {
        let (at, account) = (self.accounts.len(), Account::start(name));
        let mut page = Steps::of(&section(
            "operate/accounts.md",
            "Add an account",
            "Other people",
        ))
        .with(
            "base=ethereum:8453",
            &format!("{} {TERMS} --yes", account.on),
        );
        self.tell("BASE_URL", &account.url);
        self.accounts.push(account);
        self.follow(page.through("setup accept"));
        self.fund_gas_wallets();
        if let Some(create) = self.advice("alice", at, "creates the account: ") {
            self.enter("alice", &create, "");
        }
        self.follow(page);
        for who in FOUNDERS {
            self.back_up_as_advised(who);
            self.enter(who, "quorate doctor", "0 bad, …");
            self.enter(
                who,
                &self
                    .advice(who, at, "Check the account: ")
                    .expect("a command"),
                "0 bad, …",
            );
        }
        self.deposit(at);
    }

    fn restore_carol(&mut self) {
        self.servers
            .get_mut("carol")
            .expect("a server")
            .lose_all_but(&["monday.age", "backup.key"]);
        let mut page = Steps::under("recover/data.md", "Restore a node that lost its disk")
            .with("each#", "carol#");
        self.follow(page.through("quorate status"));
        let own = self.trustee("carol").home.path().join("own");
        let resume = page.0[0]
            .replace("carol# ", "")
            .replace("/etc/quorate", &own.to_string_lossy());
        self.expect("carol", "quorate status", &resume);
        self.follow(page);
        // Alice may leave only when these nodes vote in PBFT again.
        for Account { name, .. } in &self.accounts {
            self.expect(
                "carol",
                &format!("quorate info --account {name}"),
                "…active in view…",
            );
        }
    }

    /// Alice vanishes with the CA, so the change needs the vote of the restored Carol.
    fn replace_the_founder(&mut self) {
        self.servers.remove("alice");
        self.mail.remove("alice.enrolment");
        self.add_server("dave");
        let urls = self
            .accounts
            .iter()
            .map(|it| format!(" --rpc-url {}={}", it.name, it.url));
        let mut member = Steps::under("operate/rules.md", "Add a trustee")
            .with("frank", "dave")
            .with("each#", "bob,carol#")
            .with("alice#", "bob#")
            .with(RPC_URL, &String::from_iter(urls))
            .adding("rules change", "--remove alice");
        let mut founder = Steps::under(CERTIFICATES, "Take over from the founder")
            .adding("setup invite", "--trustees dave");
        self.follow(founder.through("setup join").with("each#", "bob,carol#"));
        self.follow(member.through("setup join").after("setup invite"));
        let change = member.through("rules change");
        self.follow(change.clone());
        // With several accounts, the page says to repeat the command until all are done.
        for at in 0..self.accounts.len() {
            for who in ["bob", "carol"] {
                self.expect(
                    who,
                    &format!("quorate rules show {}", self.account_flag(at)),
                    "…dave…",
                );
            }
        }
        let said = self.follow(change.with("bob,carol#", "bob#"));
        assert_eq!(
            after(&said, "  done ").count(),
            self.accounts.len(),
            "{said}"
        );
        self.follow(founder);
        let [bob, carol, dave] = ["bob", "carol", "dave"]
            .map(|it| Vec::from_iter(after(&self.servers[it].advice, "began at    ")));
        assert!(
            dave.len() == self.accounts.len() && dave == bob && dave == carol,
            "{bob:?} {carol:?} {dave:?}"
        );
        self.fund_gas_wallets();
        self.follow(member.through("systemctl").after("setup accept"));
        self.back_up_as_advised("dave");
        self.enter("dave", "quorate status", ALL_IS_WELL);
    }

    fn renew(&mut self, earlier_addresses: &[String]) {
        let certificates = |all: &Self| {
            Vec::from_iter(all.servers.iter().flat_map(|(name, it)| {
                [name, "clients/client", "clients/operator"]
                    .map(|file| it.trustee.read(&format!("own/{file}.crt")))
            }))
        };
        let before = certificates(self);
        let page = section(
            CERTIFICATES,
            "Renew the TLS certificates every year",
            "[set up by hand]",
        );
        self.follow(Steps::of(&page).with("alice#", "bob#"));
        assert!(certificates(self).iter().all(|it| !before.contains(it)));
        for ((account, old), new) in self
            .accounts
            .iter()
            .zip(earlier_addresses)
            .zip(self.addresses())
        {
            let has_moved = *old != new;
            assert_eq!(has_moved, !matches!(account.chain, Chain::Ethereum(_)));
            for advice in self.servers.values().map(|it| &it.advice) {
                assert!(
                    !has_moved || !advice.contains(old),
                    "{old} is retired: {advice}"
                );
            }
        }
    }

    /// The restored and the new trustee empty every account.
    fn recover(&mut self, earlier_addresses: &[String]) {
        let addresses = self.addresses();
        let page = section("recover/money.md", "1. Stop the nodes", "## On Bitcoin");
        let stop = page.split('`').nth(1).expect("a command");
        self.follow(Steps(vec![format!("each# {stop}")]));
        for (at, (address, earlier)) in addresses.iter().zip(earlier_addresses).enumerate() {
            self.tell("RECIPIENT", &self.accounts[at].payee(VAULT));
            let steps = Steps::of(&page)
                .without_output()
                .with(" --token $TOKEN", "")
                .with("alice,bob,carol#", "carol,dave#")
                .with("alice.plan bob.plan", "dave.plan")
                .with("alice#", "dave#")
                .adding("recover sign", "--yes")
                .adding("quorate", &self.account_flag(at));
            self.follow(steps);
            self.mail.clear();
            for server in self.servers.values() {
                server.shell("rm -f *.plan").expect(0);
            }

            let account @ Account { name, coin, .. } = &self.accounts[at];
            assert_eq!(
                [address, earlier].map(|it| account.balance(it)),
                [0, 0],
                "{name}"
            );
            let [stranger, acme, vault] =
                [STRANGER, ACME, VAULT].map(|it| account.balance(&account.payee(it)));
            let hundredths = if at + 1 == addresses.len() {
                2 + 3
            } else {
                1 + 2 + 3
            };
            assert_eq!(acme, hundredths * coin / 100, "{name}");
            let (root, most_fees) = match account.chain {
                Chain::Ethereum(_) => (0, 0),
                Chain::Bitcoin(_) => (50_000, 10_000),
                Chain::Cosmos(_) => (0, *coin),
            };
            let fees = DEPOSIT * coin + root - stranger - acme - vault;
            println!("== {name}: recovered {vault}, and paid {fees} in fees");
            assert!(fees <= most_fees, "{name}");
        }
    }
}
