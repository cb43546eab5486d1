//! Tests that `policy apply` and `policy check` warn of what cannot work, and of nothing else.

use crate::common::trustee::{CONFIG, Trustee, finish};

const BOOK: &str = "[payees]
acme = '0x1111111111111111111111111111111111111111'
vault = '0x3333333333333333333333333333333333333333'
[tokens.USDC]
address = '0x2222222222222222222222222222222222222222'
decimals = 6";

/// Writes a draft. `rules` are separated by `;`, and allow unless they have another result.
fn draft(me: &Trustee, rules: &str, rest: &str) {
    let tables = rules.split(';').enumerate().map(|(at, rule)| {
        let result = if rule.contains("result") {
            ""
        } else {
            ", result = 'allow'"
        };
        format!("{{ name = 'r{at}', {rule}{result} }},")
    });
    me.write(
        "draft.toml",
        &format!("rule = [{}]\n{rest}", String::from_iter(tables)),
    );
}

/// Checks that a warning has these words, or that there is none if they are empty.
#[track_caller]
fn warns(me: &Trustee, command: &str, wanted: &str) {
    let all = me.run(command)["warnings"].take();
    let all = all
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it.as_str().unwrap());
    let is_other_topic = |warning: &str| warning.contains("--allow") || warning.contains("drain");
    let found = String::from_iter(all.filter(|warning| !is_other_topic(warning)));
    assert!(
        found.contains(wanted) && found.is_empty() == wanted.is_empty(),
        "{}\nwanted: {wanted}\nfound: {found}",
        me.read("draft.toml")
    );
}

#[test]
fn rules_and_limits_that_cannot_work_are_named() {
    let me = &Trustee::new("me");
    me.write("address-book.toml", BOOK);
    let check = |rules, rest: &str, wanted| {
        draft(me, rules, rest);
        warns(me, "policy check draft.toml", wanted);
    };
    let limit = |amount, more| {
        format!("[[limit]]\nname = 'day'\nwindow = '24h'\namount = '{amount}'\n{more}")
    };
    for (rule, more, wanted) in [
        ("up_to = '50 ETH'", "", "goes up to 50 ETH, but the limit"),
        ("up_to = '5 ETH'", "", ""),
        ("above = '5 ETH'", "", "can permit nothing"),
        ("above = '4 ETH'", "", ""),
        ("up_to = '50 ETH'", "up_to = '1 ETH'", ""),
        ("up_to = '50 ETH'", "payees = ['acme']", ""),
        (
            "up_to = '50 ETH', payees = ['acme']",
            "payees = ['address-book']",
            "its 5 ETH",
        ),
        ("up_to = '50 USDC'", "", "no rule permits anything in ETH"),
    ] {
        check(rule, &limit("5 ETH", more), wanted);
    }
    let dollars = &limit("5 USDC", "");
    check(
        "contract = 'USDC', function = 'burn(uint256 n)'",
        dollars,
        "cannot count",
    );
    check(
        "contract = 'USDC', function = 'mint(address a, uint256 n)'",
        dollars,
        "",
    );
    let shadowed = "decided earlier";
    for (rules, wanted) in [
        (
            "asset = 'ETH'; above = '1 ETH', result = 'refuse'",
            shadowed,
        ),
        ("above = '1 ETH', result = 'refuse'; asset = 'ETH'", ""),
        ("above = '1 ETH'; up_to = '1 ETH'; asset = 'ETH'", shadowed),
        ("above = '2 ETH'; up_to = '1 ETH'; asset = 'ETH'", ""),
        ("payees = ['address-book']; payees = ['acme']", shadowed),
        ("payees = ['acme']; payees = ['address-book']", ""),
        ("payees = ['address-book']; payees = ['added-payees']", ""),
        ("clients = ['a', 'b']; clients = ['a']", shadowed),
        ("clients = ['a']; clients = ['a', 'b']", ""),
        (
            "function = 'f(uint8 n)'; function = 'f(uint8 n)', args.n = 1",
            shadowed,
        ),
        (
            "function = 'f(uint8 n)', args.n = 1; function = 'f(uint8 n)'",
            "",
        ),
        (
            "up_to = '2 ETH'; payees = ['acme'], result = 'refuse'",
            "does not stop",
        ),
        ("payees = ['acme'], result = 'refuse'; up_to = '2 ETH'", ""),
        ("until = 2999-01-01; asset = 'ETH'", ""),
        ("until = 2020-01-31", "its last day was 2020-01-31"),
        ("result = 'hold', delay = '7d'", "--expires"),
        ("result = 'hold', delay = '6d'", ""),
    ] {
        check(rules, "", wanted);
    }
    check("payees = ['none']", "lists.none = []", "is empty");

    crate::restore::shell(
        me,
        "umask 077; echo http://127.0.0.1:1 > urls; echo whsec_S3CRETS3CRETS3CRETS3CRETS3CRETS3 > secret",
    );
    let callback = "callback.books = { url = 'http://127.0.0.1:1', secret_path = 'secret' }";
    check("clients = ['books']", callback, "can approve nothing");
    check("clients = ['callback:books']", callback, "");
    let watcher = "[watcher.in]
        chain_id = 1\nendpoints_path = 'urls'\nagree = 1\nfrom_block = 1
        contract = '0x4444444444444444444444444444444444444444'
        event = 'Paid(address to, uint256 n)'
        payee = 'to'\namount = 'n'\ndecimals = 6\nasset = 'USDC'";
    check("asset = 'ETH'", watcher, "can pay no deposit");
    check("asset = 'USDC'", watcher, "");

    me.run("policy init first.toml");
    warns(me, "policy check first.toml", "");
}

#[test]
fn people_who_cannot_do_their_part_are_named() {
    let me = &Trustee::new("me");
    me.run("setup invite --cluster club --trustees me -t 1 --chain-id none");
    me.join(me, "");
    finish(std::slice::from_ref(me));
    for (name, role) in [("ann", "approver"), ("ben", "reader"), ("cleo", "approver")] {
        me.run(&format!(
            "certs issue --node-id me --name {name} --role {role} --dir own"
        ));
    }
    me.run("certs revoke own/cleo.crt --dir own");
    let node = me.start();
    me.until_ready();
    let check = &format!("policy check draft.toml --config {CONFIG}");
    let hold = |rest| format!("kind = 'number', result = 'hold', {rest}");
    for (rule, wanted) in [
        (&*hold("approvers = ['ann', 'operator']"), ""),
        (
            &hold("approvers = ['ann', 'zed'], needed = 1"),
            "who cannot approve: zed",
        ),
        (&hold("approvers = ['ben']"), "only the role reader"),
        (&hold("approvers = ['cleo']"), "cleo has neither"),
        (&hold("approvers = ['Ann']"), "must be written ann"),
        (
            &hold("approvers = ['ann'], passkey = true"),
            "ann has no active passkey",
        ),
        (&hold("passkey = true"), "no approver has an active one"),
        ("kind = 'rules', clients = ['ann']", "0 can vote"),
        ("kind = 'rules', clients = ['client']", ""),
        ("kind = 'call'", "only an account on Ethereum"),
        ("kind = 'payment'", "makes no payments"),
    ] {
        draft(me, rule, "");
        warns(me, check, wanted);
    }
    draft(me, "kind = 'number'", "add_payees.people = ['ann', 'ben']");
    warns(me, check, "[add_payees] cannot work");

    let limit = "limit = [{ name = 'day', amount = 5, window = '24h' }]";
    draft(me, &hold("approvers = ['ann', 'zed'], up_to = 50"), limit);
    let apply = &format!("policy apply draft.toml --config {CONFIG}");
    warns(me, apply, "needs 2 of its approvers and 1 can approve: zed");
    warns(me, apply, "goes up to 50");
    drop(node);
    warns(me, apply, "may overlook a passkey");
    std::fs::remove_file(me.home.path().join("own/me-clients-ca.issued")).unwrap();
    warns(me, apply, "may overlook a certificate");
}
