//! Upgrades trustees of e47e296 with two accounts on every chain, one node at a time, and then
//! restores a backup of that release. Every payment needs Alice, and the passkeys of Bob's two people.

#[allow(dead_code, unreachable_pub, reason = "the node's tests use all of it")]
#[path = "../../../node/tests/common/passkey.rs"]
mod passkey;

use std::ops::Range;
use std::time::Duration;

use quorate_client::Client;
use quorate_console::contexts::Contexts;
use quorate_review::{Answered, Pick, Session};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Bitcoin, BitcoinProxy, DevnetNode, free_port};
use quorate_wire::v1::{GetPaymentRequest, SignInRequest};
use tokio::runtime::Runtime;

use self::passkey::{Passkey, URL};
use super::chain::{Chain, Hosted};
use super::stage::{ALICE, BOB};
use crate::common::club::Club;
use crate::common::test_chain::start_anvil;
use crate::common::trustee::{CONFIG, Trustee, accept_with};
use crate::common::{PATIENCE, Run, Running, text, until, until_named_as_old};

/// The first account pays on the chain, and the second decides numbers.
const ACCOUNTS: [&str; 2] = ["main", "deeds"];

/// With these times, a restored node is in quarantine for 50 s.
const TERMS: &str = "--protocol latest --vote-timeout-ms 30000 --clock-skew-ms 5000";

const RULE: &str = "rule = [{ name = 'two', kind = 'any', result = 'hold', approvers = ['ann', 'ben'], passkey = true }]";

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

fn add_account(all: &[Trustee]) {
    all[ALICE].run(&format!(
        "setup invite --account deeds --first-account main --chain-id none {TERMS}"
    ));
    let mut finish = "setup finish --account deeds".to_owned();
    for it in all {
        let address = format!("127.0.0.1:{}", free_port());
        all[ALICE].send("club.deeds.invitation", it);
        it.run(&format!(
            "setup join club.deeds.invitation --address {address} --listen-addr {address}"
        ));
        it.send(&format!("{}.deeds.enrolment", it.name), &all[ALICE]);
        finish += &format!(" {}.deeds.enrolment", it.name);
    }
    let id = all[ALICE].run(&finish)["cluster_id"].take();
    let accept = format!("setup accept club.deeds.cluster --cluster-id {}", text(&id));
    accept_with(all, "club.deeds", |it| it.run(&accept));
}

fn start(trustee: &Trustee, account: usize) -> Option<Running> {
    Some(match account {
        0 => trustee.start(),
        _ => trustee.start_at("own/accounts/deeds/config.toml", "none"),
    })
}

fn request(chain: Chain<'_>, alice: &Trustee, id: &str, account: &str, invoice: u32) {
    let (payee, units) = (chain.payee(invoice), chain.units(invoice));
    let (symbol, width) = (chain.facts().1, chain.facts().2 as usize);
    let value = match account {
        "main" => format!("--pay {payee} --amount 0.{units:0width$}{symbol}"),
        _ => format!("--value {units}"),
    };
    alice.run(&format!("request {id} {value} --account {account} --yes"));
}

/// Brings an invoice on each account so far that only Ben's approval is missing.
fn order(chain: Chain<'_>, alice: &Trustee, ann: &Person, invoice: u32) {
    for account in ACCOUNTS {
        let id = format!("{account}-{invoice}");
        request(chain, alice, &id, account, invoice);
        alice.run(&format!("approve {id} --account {account} --yes"));
    }
    assert_eq!(ann.approve(invoice), [true; 2]);
}

fn confirm(chain: Chain<'_>, bob: &Trustee, invoices: Range<u32>) {
    for (invoice, account) in invoices.clone().flat_map(|it| ACCOUNTS.map(|on| (it, on))) {
        let status = format!("status {account}-{invoice} --account {account}");
        bob.until_json(&status, |it| {
            chain.advance();
            it["state"] == "CONFIRMED"
        });
    }
    assert_eq!(chain.not_paid_once(invoices), None);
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

fn run(chain: Chain<'_>) {
    let names = ["alice", "bob", "carol"];
    let members = names.map(|name| {
        let mut it = Trustee::new(name);
        it.home.release = Some(std::env::var("E47E296_QUORATE").expect("E47E296_QUORATE"));
        (it, String::new())
    });
    let flags = format!("--threshold 2 --yes {TERMS}");
    let mut club = Club::set_up(Hosted(chain, Default::default()), members.into(), &flags).open();
    let all = &mut club.trustees;
    add_account(all);
    club.nodes.clear();
    let symbol = chain.facts().1;
    let limit = format!("limit = [{{ name = 'daily', amount = '1 {symbol}', window = '24h' }}]");
    all[BOB].write("own/data/policy.toml", &format!("{limit}\n{RULE}"));
    std::fs::create_dir_all(all[BOB].home.path().join("own/accounts/deeds/data")).unwrap();
    all[BOB].write("own/accounts/deeds/data/policy.toml", RULE);
    let start_both = |it: &Trustee| [start(it, 0), start(it, 1)];
    let mut nodes = Vec::from_iter(all.iter().map(start_both));
    all.iter().for_each(Trustee::until_ready);
    let [ann, ben] = ["ann", "ben"].map(|it| Person::enrol(&all[BOB], it));
    for account in ACCOUNTS {
        request(chain, &all[ALICE], "twice", account, 99);
    }
    all[ALICE].run("approve twice --account main --yes");

    // Each node stops while one invoice is half approved, and the earlier ones are under way.
    for invoice in 0..6_u32 {
        order(chain, &all[ALICE], &ann, invoice);
        let (at, account) = (invoice as usize / 2, invoice as usize % 2);
        if (at, account) == (BOB, 0) {
            back_up(&all[BOB]);
        }
        nodes[at][account] = None;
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
            let run = all[ALICE].try_run("approve twice --account deeds --yes");
            assert_ne!(run.code, 0, "{}", run.stdout);
            let said = run.stdout + &run.stderr;
            said.contains("withdraw twice --account main").then_some(())
        });
        assert_eq!(ben.approve(invoice), [false; 2]);
    }
    let bob = &all[BOB];
    confirm(chain, bob, 0..6);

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
    order(chain, &all[ALICE], &ann, 6);
    assert_eq!(ben.approve(6), [false; 2]);
    confirm(chain, bob, 0..7);
    bob.until_json("policy explain --account main", |it| {
        text(&it["policy"]["limits"][0]["paid"]).starts_with("0.07")
    });
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_ethereum_after_the_upgrade() {
    run(Chain::Ethereum(&start_anvil(Duration::from_secs(1))));
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_bitcoin_after_the_upgrade() {
    let chain = Bitcoin::start();
    let nodes = [(); 3].map(|()| BitcoinProxy::plain(&chain));
    run(Chain::Bitcoin(&chain, &nodes));
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_cosmos_after_the_upgrade() {
    let node = DevnetNode::start(Devnet::Cosmos, 500, "");
    run(Chain::Devnet(node.chain));
}

#[test]
#[ignore = "make upgrade-test"]
fn people_and_a_backup_work_on_solana_after_the_upgrade() {
    let node = DevnetNode::start(Devnet::Solana, 250, "");
    run(Chain::Devnet(node.chain));
}
