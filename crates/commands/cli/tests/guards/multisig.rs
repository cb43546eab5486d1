//! Runs the table on Cosmos and Solana.

use quorate_solana_rules::{CLOCK, CREATOR, Pubkey, TOKEN};
use quorate_testkit::devnet::Devnet;
use quorate_wire::v1::RequestAct;
use serde_json::json;

use super::stage::Stage;
use crate::common::{has, http, text, until};

fn start(name: &str, kind: fn(u16) -> Devnet) -> (Stage, Devnet) {
    let it = Stage::start(&format!("--chain {name} --nodes 2"));
    it.clear();
    let ready = it.dev.ready();
    let (_, port) = text(&ready["chain"]["rpc_url"])
        .rsplit_once(':')
        .expect("a URL");
    (it, kind(port.parse().expect("a port")))
}

#[test]
#[ignore = "needs Cosmos"]
fn every_entrance_has_the_same_guards_on_cosmos() {
    let (mut it, chain) = start("cosmos", Devnet::Cosmos);
    let module = "cosmos17xpfvakm2amg962yls6f84z3kell8c5lserqta".into();
    it.names.extend([
        ("acme", chain.payee(1)),
        ("exchange", chain.payee(2)),
        ("module", module),
    ]);
    it.write_books("acme exchange");
    let plain = format!("'{}'", it.names["exchange"]);
    it.edit(
        "address-book.toml",
        &plain,
        &format!("{{ address = {plain}, requires_chain_memo = true }}"),
    );
    it.install("allow", "");
    it.check("cosmos", |_| {});
    it.step(|it| the_customers_of_an_exchange_differ_by_their_chain_memos(it, chain));
    it.finish();
}

fn the_customers_of_an_exchange_differ_by_their_chain_memos(it: &Stage, chain: Devnet) {
    let request = |month: &str, amount: &str, [hana, ben]: [u32; 2]| {
        let address = chain.payee(3);
        let rows = format!(
            "id,Name,payee,chain_memo,amount,asset\n\
             {month}-hana,Hana Sato,{address},{hana},{amount}1,ATOM\n\
             {month}-ben,Ben Okafor,{address},{ben},{amount}2,ATOM\n"
        );
        it.write("people.csv", rows);
        let said = it.says("request --file people.csv --column payee_name=Name --yes");
        it.settle();
        said
    };
    has(&request("may", "0.5", [111, 111]), &["also the address of"]);
    has(&request("may", "0.5", [111, 222]), &["2 requested"]);
    it.pay("may-hana");
    it.pay("may-ben");
    has(
        &request("june", "0.6", [222, 111]),
        &["DOUBTFUL_FILE", "with the chain memo 111, but this payment"],
    );
    has(&request("june", "0.6", [111, 222]), &["2 requested"]);
}

const RIGHT: &str = "ODD = { decimals = 6";
const WRONG: &str = "ODD = { decimals = 9";

#[test]
#[ignore = "needs Solana"]
fn every_entrance_has_the_same_guards_on_solana() {
    let (mut it, chain) = start("solana", Devnet::Solana);
    let account = it.dev.ready()["chain"]["account"].take();
    let ask = |method, params| chain.ask(method, params).expect(method);
    for symbol in ["TOK", "ICE", "ODD"] {
        let mint = ask("test_createMint", json!([{}]));
        ask("test_mintTo", json!([mint, account, 100_000_000]));
        it.names.insert(symbol, text(&mint).into());
    }
    let mut lookalike = CREATOR;
    lookalike.0[31] ^= 1;
    let addresses = [
        ("acme", CREATOR),
        ("lookalike", lookalike),
        ("frozen", Pubkey([7; 32])),
        // A program owns the first of these, and the second is derived, so that it has no key.
        ("settings", CLOCK),
        ("vault", CLOCK.token_account(CLOCK, TOKEN)),
    ];
    it.names
        .extend(addresses.map(|(name, address)| (name, address.to_string())));
    it.write_books("acme frozen settings vault TOK ICE ODD");
    it.edit("address-book.toml", RIGHT, WRONG);
    it.install("allow", "");
    it.check("solana", |begins| {
        let method = if begins { "test_freeze" } else { "test_thaw" };
        ask(method, json!([it.names["TOK"], it.names["frozen"]]));
        ask(method, json!([it.names["ICE"], account]));
    });
    it.step(|it| a_vault_is_paid_and_a_wallet_gets_no_warning(it, chain));
    it.step(a_held_approval_is_named_and_goes_on_when_the_book_is_corrected);
    it.finish();
}

fn a_vault_is_paid_and_a_wallet_gets_no_warning(it: &Stage, chain: Devnet) {
    // Without --yes, the command refuses a request that has a warning.
    it.run("request wallet --pay acme --amount 2SOL; request vault --pay vault --amount 2SOL -y");
    it.pay("vault");
    assert_eq!(chain.balance(&it.names["vault"]).ok(), Some(2_000_000_000));
}

fn a_held_approval_is_named_and_goes_on_when_the_book_is_corrected(it: &Stage) {
    let ready = || http::get(text(&it.dev.node(1)["health"]), "/ready").expect("an answer");
    let words = "votes for nothing in ODD";
    it.install("approve", "");
    it.run("request misread --pay acme --amount 3ODD -y -n node2");
    let warning = until(words, || Some(ready()).filter(|it| it.contains(words)));
    has(&warning, &["policy_invalid"]);
    assert!(!it.has_approved("misread"));
    has(
        &it.says("approve misread"),
        &["really pay 3 ODD, and not 0.003 ODD"],
    );
    let wrong = "ODD has 6 decimals on the chain, but 9";
    for command in ["addresses", "doctor", "export"] {
        has(&it.says(command), &[wrong]);
    }
    has(&it.ui.page("/balances"), &[wrong]);
    it.edit("address-book.toml", WRONG, RIGHT);
    it.until("misread", |it| it.own_answer() == RequestAct::Approve);
    until("the warning to end", || {
        (!ready().contains(words)).then_some(())
    });
}
