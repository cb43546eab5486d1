//! Upgrades trustees with two accounts on every chain, one node at a time, and then restores a
//! backup of the earlier release. Every payment needs Alice, and the passkeys of Bob's two people.
//! The payments of `unfinished.rs` wait for Carol instead.

#[allow(dead_code, unreachable_pub, reason = "the node's tests use all of it")]
#[path = "../../../../node/process/tests/common/passkey.rs"]
mod passkey;

use std::time::Duration;

use quorate_client::Client;
use quorate_console::contexts::Contexts;
use quorate_review::{Answered, Pick, Session};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Anvil, Bitcoin, BitcoinProxy, DevnetNode, free_port};
use quorate_wire::v1::{GetPaymentRequest, SignInRequest};
use tokio::runtime::Runtime;

use self::passkey::{Passkey, URL};
use super::chain::{Chain, Hosted};
use super::receiver::Receiver;
use super::remembered;
use super::stage::{ALICE, BOB};
use super::unfinished::{self, Unfinished};
use crate::common::club::Club;
use crate::common::release::Release;
use crate::common::test_chain::{ETHER, address, start_anvil};
use crate::common::trustee::{CONFIG, Trustee, accept_with};
use crate::common::{PATIENCE, Run, Running, text, until, until_named_as_old};

/// The first account pays on the chain under test, and the second pays on Ethereum.
const ACCOUNTS: [&str; 2] = ["main", "payroll"];

const CAROL: usize = 2;

const SECOND_CONFIG: &str = "own/accounts/payroll/config.toml";

const BLOCK_TIME: Duration = Duration::from_secs(1);

/// With these times, a restored node is in quarantine for 50 s.
const TERMS: &str = "--protocol latest --vote-timeout-ms 30000 --clock-skew-ms 5000";

const RULE: &str = "rule = [{ name = 'two', kind = 'any', result = 'hold', approvers = ['ann', 'ben'], passkey = true }]";

/// An account, and where it pays.
#[derive(Clone, Copy)]
struct Account<'a> {
    name: &'static str,
    chain: Chain<'a>,
    /// The number of the first invoice's payee. The accounts have different payees, so that
    /// balances show which account has paid even if both use one chain.
    first_payee: u32,
}

/// One of Bob's people, with one session for both accounts.
struct Person(Passkey, [Client; 2], Runtime);

impl Person {
    fn enrol(bob: &Trustee, name: &str) -> Self {
        let contexts = Contexts::load(&bob.home.contexts()).unwrap().contexts;
        let context = contexts.values().next().unwrap();
        let runtime = Runtime::new().unwrap();
        let nodes = ACCOUNTS.map(|it| {
            let _inside = runtime.enter();
            quorate_console::client::open(&context.on(it).unwrap(), PATIENCE).unwrap()
        });
        let ([key, ..], node) = (Passkey::all(), &nodes[0]);
        let invited = bob.run(&format!("people invite {name} --url {URL} --account main"));
        let registered = node.register_passkey(key.registration(text(&invited["link"])));
        let code = runtime.block_on(registered).unwrap().code;
        bob.run(&format!(
            "people activate {name} --code {code} --account main"
        ));
        let made = runtime.block_on(node.create_challenge(Default::default()));
        let assertion = Some(key.sign(&made.unwrap().challenge.unwrap(), |_| ()));
        let signed_in = runtime.block_on(node.sign_in(SignInRequest { assertion }));
        let session = signed_in.unwrap().session;
        Self(key, nodes.map(|it| it.in_session(&session)), runtime)
    }

    async fn try_approve(&self, client: &Client, tx_id: String) -> anyhow::Result<Answered> {
        let request = GetPaymentRequest {
            tx_id,
            compare: false,
        };
        let picks = [Pick::from(&client.get_payment(request).await?.payments[0])];
        let session = Session {
            client,
            others: &[],
            progress: &|_, _| (),
        };
        let challenge = session.challenge(&picks).await?.challenge.unwrap();
        let assertion = self.0.sign(&challenge, |_| ());
        let answered = session.approve_signed(&picks, assertion).await?;
        match answered.skipped.first() {
            Some(it) => Err(anyhow::anyhow!("{:?}", it.error)),
            None => Ok(answered),
        }
    }

    /// Approves an invoice on both accounts, and returns whether each policy still holds it.
    fn approve(&self, invoice: u32) -> [bool; 2] {
        std::array::from_fn(|at| {
            let id = format!("{}-{invoice}", ACCOUNTS[at]);
            let answered = until("an approval with a passkey", || {
                let answer = self.2.block_on(self.try_approve(&self.1[at], id.clone()));
                answer.inspect_err(|why| println!("{id}: {why}")).ok()
            });
            !answered.held.is_empty()
        })
    }
}

/// Adds the second account, and creates and funds its Safe.
fn add_account(all: &[Trustee], anvil: &Anvil) {
    let url = anvil.endpoint();
    all[ALICE].run(&format!(
        "setup invite --account payroll --first-account main \
         --chain-id 31337 --rpc-url {url} --yes {TERMS}"
    ));
    let mut finish = "setup finish --account payroll".to_owned();
    for it in all {
        let address = format!("127.0.0.1:{}", free_port());
        all[ALICE].send("club.payroll.invitation", it);
        it.run(&format!(
            "setup join club.payroll.invitation --address {address} --listen-addr {address} \
             --rpc-url {url}"
        ));
        it.send(&format!("{}.payroll.enrolment", it.name), &all[ALICE]);
        finish += &format!(" {}.payroll.enrolment", it.name);
    }
    let id = all[ALICE].run(&finish)["cluster_id"].take();
    let accept = format!(
        "setup accept club.payroll.cluster --cluster-id {}",
        text(&id)
    );
    for accepted in accept_with(all, "club.payroll", |trustee| trustee.run(&accept)) {
        anvil.set_balance(address(&accepted["gas_wallet"]), 100 * ETHER);
    }
    let created = all[ALICE].run(&format!("safe create --config {SECOND_CONFIG}"));
    let safe = address(&created["account"]);
    anvil
        .send(&Anvil::wallet(0), safe, 100 * ETHER, &[])
        .expect("a deposit");
    anvil.mine(3);
}

fn start(trustee: &Trustee, account: usize) -> Option<Running> {
    Some(match account {
        0 => trustee.start(),
        _ => trustee.start_at(SECOND_CONFIG, "none"),
    })
}

/// Bob's policy, with a limit in the chain's native asset.
fn policy(chain: Chain<'_>) -> String {
    let (_, symbol, _) = chain.facts();
    format!("limit = [{{ name = 'daily', amount = '1 {symbol}', window = '24h' }}]\n{RULE}")
}

fn request(account: Account<'_>, alice: &Trustee, id: &str, invoice: u32) {
    let Account {
        name,
        chain,
        first_payee,
    } = account;
    let payee = chain.payee(first_payee + invoice);
    let amount = chain.amount(first_payee + invoice);
    let (_, symbol, _) = chain.facts();
    alice.run(&format!(
        "request {id} --pay {payee} --amount {amount}{symbol} --account {name} --yes"
    ));
}

/// Brings an invoice on each account so far that only Ben's approval is missing.
fn order(accounts: [Account<'_>; 2], alice: &Trustee, ann: &Person, invoice: u32) {
    for account in accounts {
        let id = format!("{}-{invoice}", account.name);
        request(account, alice, &id, invoice);
        alice.run(&format!("approve {id} --account {} --yes", account.name));
    }
    assert_eq!(ann.approve(invoice), [true; 2]);
}

/// Waits until so many invoices of each account are CONFIRMED, and checks that each was paid once.
fn confirm(accounts: [Account<'_>; 2], bob: &Trustee, invoices: u32) {
    for account in accounts {
        for invoice in 0..invoices {
            let command = format!("status {0}-{invoice} --account {0}", account.name);
            bob.until_json(&command, |status| {
                account.chain.advance();
                status["state"] == "CONFIRMED"
            });
        }
        let payees = account.first_payee..account.first_payee + invoices;
        assert_eq!(account.chain.not_paid_once(payees), None);
    }
}

fn back_up(bob: &Trustee) {
    let keygen = |flag: &str| {
        let mut command = bob.home.command_of("age-keygen");
        Run::of(command.args([flag, "key"]).output().unwrap()).expect(0)
    };
    keygen("-o");
    let public = keygen("-y").stdout;
    bob.run(&format!(
        "backup saved --config {CONFIG} --all-accounts --encrypt-to {public}"
    ));
}

fn run(release: Release, chain: Chain<'_>, anvil: &Anvil) {
    let main = Account {
        name: ACCOUNTS[0],
        chain,
        first_payee: 0,
    };
    let payroll = Account {
        name: ACCOUNTS[1],
        chain: Chain::Ethereum(anvil),
        first_payee: 100,
    };
    let accounts = [main, payroll];
    let names = ["alice", "bob", "carol"];
    let members = names.map(|name| {
        let mut it = Trustee::new(name);
        it.home.release = Some(release.program());
        (it, String::new())
    });
    let flags = format!("--threshold 2 --yes {TERMS}");
    let mut club = Club::set_up(Hosted(chain, Default::default()), members.into(), &flags).open();
    let all = &mut club.trustees;
    add_account(all, anvil);
    club.nodes.clear();
    all[BOB].write("own/data/policy.toml", &policy(main.chain));
    std::fs::create_dir_all(all[BOB].home.path().join("own/accounts/payroll/data")).unwrap();
    all[BOB].write(
        "own/accounts/payroll/data/policy.toml",
        &policy(payroll.chain),
    );
    all[CAROL].write("own/data/policy.toml", &unfinished::carols_policy(chain));
    let receiver = &Receiver::start();
    unfinished::notify(&mut all[BOB], receiver);
    let start_both = |it: &Trustee| [start(it, 0), start(it, 1)];
    let mut nodes = Vec::from_iter(all.iter().map(start_both));
    all.iter().for_each(Trustee::until_ready);
    let [ann, ben] = ["ann", "ben"].map(|it| Person::enrol(&all[BOB], it));
    for account in accounts {
        request(account, &all[ALICE], "twice", 99);
    }
    all[ALICE].run("approve twice --account main --yes");
    let unfinished = Unfinished { chain, receiver };
    unfinished.begin(&all[ALICE], &all[CAROL]);
    let has_named_runs = release == Release::V0_3_0;
    if has_named_runs {
        remembered::begin(chain, &all[ALICE]);
    }

    // Each node stops while one invoice is half approved, and the earlier ones are under way.
    for invoice in 0..6_u32 {
        order(accounts, &all[ALICE], &ann, invoice);
        let (at, account) = (invoice as usize / 2, invoice as usize % 2);
        if (at, account) == (BOB, 0) {
            back_up(&all[BOB]);
        }
        nodes[at][account] = None;
        if (at, account) == (BOB, 0) {
            receiver.open();
        }
        all[at].home.release = None;
        nodes[at][account] = start(&all[at], account);
        all[at].until_ready();
        let home = &all[at].home;
        until_named_as_old(home, &["--account", ACCOUNTS[account]], &names[at + 1..]);
        if invoice == 0 {
            // Alice's own node of the second account is still old too.
            until_named_as_old(home, &["--account", ACCOUNTS[1]], &names);
        }
        until("the claim of the other account", || {
            let run = all[ALICE].try_run("approve twice --account payroll --yes");
            assert_ne!(run.code, 0, "{}", run.stdout);
            let said = run.stdout + &run.stderr;
            said.contains("withdraw twice --account main").then_some(())
        });
        assert_eq!(ben.approve(invoice), [false; 2]);
    }
    let bob = &all[BOB];
    confirm(accounts, bob, 6);
    unfinished.finish(&all[ALICE], &all[CAROL]);
    if has_named_runs {
        remembered::finish(chain, &all[ALICE], &all[CAROL]);
    }

    // Bob loses his disk. The backup has his keys and his policies, but not his people.
    nodes[BOB] = [None, None];
    std::fs::remove_dir_all(bob.home.path().join("own")).unwrap();
    std::fs::remove_file(bob.home.contexts()).unwrap();
    bob.run("restore saved --identity key");
    nodes[BOB] = start_both(bob);
    for it in ACCOUNTS {
        bob.until(&format!("policy explain --account {it}"), "quorate restore");
    }
    bob.run(&format!(
        "resume --config {CONFIG} --all-accounts --revocations-checked --policy-checked"
    ));
    bob.until_ready();
    let [ann, ben] = ["ann", "ben"].map(|it| Person::enrol(bob, it));
    order(accounts, &all[ALICE], &ann, 6);
    assert_eq!(ben.approve(6), [false; 2]);
    confirm(accounts, bob, 7);
    unfinished.judge();
    // Each invoice is a little more than 0.01, and the limit of `main` also counts the run.
    for (name, paid) in ACCOUNTS.into_iter().zip(["0.10", "0.07"]) {
        bob.until_json(&format!("policy explain --account {name}"), |explained| {
            text(&explained["policy"]["limits"][0]["paid"]).starts_with(paid)
        });
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_ethereum_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let anvil = start_anvil(BLOCK_TIME);
        run(release, Chain::Ethereum(&anvil), &anvil);
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_bitcoin_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let chain = Bitcoin::start();
        let nodes = [(); 3].map(|()| BitcoinProxy::plain(&chain));
        run(
            release,
            Chain::Bitcoin(&chain, &nodes),
            &start_anvil(BLOCK_TIME),
        );
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_cosmos_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let node = DevnetNode::start(Devnet::Cosmos, 500, "");
        run(release, Chain::Devnet(node.chain), &start_anvil(BLOCK_TIME));
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_solana_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P9) {
        let node = DevnetNode::start(Devnet::Solana, 250, "");
        run(release, Chain::Devnet(node.chain), &start_anvil(BLOCK_TIME));
    }
}
