//! Tests policy files by what they do to values, including the payloads of known thefts.

use quorate_engine::policy::{Action, Case};
use quorate_engine::signals::{Habits, Known};
use quorate_ethereum_rules::abi::{self, Arg, address, number};
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Word};
use quorate_protocol::TxId;

use super::*;
use crate::policy::TEMPLATE;

const ACME: ChainAddress = ChainAddress([0x11; 20]);
const USDC: ChainAddress = ChainAddress([0x22; 20]);
const VAULT: ChainAddress = ChainAddress([0x33; 20]);
const OLD_VAULT: ChainAddress = ChainAddress([0x44; 20]);
const THIEF: ChainAddress = ChainAddress([0x66; 20]);
const ETHER: u128 = 10_u128.pow(18);

/// 2027-01-01 00:00 UTC.
const NOW: u64 = 1_798_761_600_000;

fn loaded(text: impl AsRef<[u8]>) -> Result<Loaded, PolicyError> {
    loaded_after(Seen::new(), text)
}

fn loaded_after(seen: Seen, text: impl AsRef<[u8]>) -> Result<Loaded, PolicyError> {
    let dir = tempfile::tempdir().unwrap();
    let book = format!(
        "[payees]\nacme = '{ACME}'\nvault = '{VAULT}'\n[tokens.USDC]\naddress = '{USDC}'\ndecimals = 6"
    );
    let (path, book_path) = (dir.path().join("policy.toml"), dir.path().join("book"));
    std::fs::write(&path, text).unwrap();
    std::fs::write(&book_path, book).unwrap();

    load_with(
        &path,
        AddressBook::new(book_path, quorate_chains::payment_format(None), seen).current(),
        None,
    )
}

fn ether(to: ChainAddress, wei: u128) -> Call {
    Call {
        to,
        amount: Amount(wei),
        data: Vec::new(),
        again: None,
    }
}

fn call(to: ChainAddress, function: &str, args: &[Word]) -> Call {
    let args: Vec<_> = args.iter().copied().map(Arg::Word).collect();
    Call {
        data: abi::call(function, &args),
        ..ether(to, 0)
    }
}

fn token(function: &str, to: ChainAddress, amount: Word) -> Call {
    call(
        USDC,
        &format!("{function}(address,uint256)"),
        &[address(&to), amount],
    )
}

fn dollars(whole: u64) -> Word {
    number(whole * 1_000_000)
}

/// The result and the rule for ann, after 30 payments of about a hundredth of an ether to acme.
fn ruling(text: &str, call: Call) -> String {
    ruling_of(loaded(text).unwrap(), call)
}

fn ruling_of(loaded: Loaded, call: Call) -> String {
    let mut habits = Habits::default();
    for at in 0..30 {
        habits.note(
            TxId::new("earlier").unwrap(),
            Action::from(ether(ACME, ETHER / 100 + at)),
        );
    }
    let (action, known) = (&Action::from(call), Known::from_iter(loaded.known));
    let case = Case {
        action,
        clients: Some(&["ann"]),
        now_ms: NOW,
        signals: &|it| habits.signals(it, &known),
    };
    let view = loaded.policy.view(loaded.policy.rule(&case));
    format!("{} {}", view.result, view.rule).trim().to_owned()
}

fn lookalike() -> ChainAddress {
    let mut address = ACME;
    address.0[2..18].fill(0x66);
    address
}

const TREASURY: &str = r#"
lists.suppliers = ["acme"]
limit = [{ name = "daily", amount = "5000 USDC", window = "24h" }]
rule = [
  { name = "ended", until = 2026-12-31, kind = "any", result = "approve" },
  { name = "ben", clients = ["ben"], result = "approve" },
  { name = "odd", signals = ["LOOKALIKE_PAYEE", "same_call"], result = "hold", delay = "1d" },
  { name = "small", payees = ["suppliers"], up_to = "1,000.00 USDC", until = "2027-01-01", result = "approve" },
  { name = "large", above = "1000 USDC", result = "hold", approvers = ["ann", "ben"] },
  { name = "router", kind = "allowance", payees = ["vault"], up_to = "100 USDC", result = "allow" },
  { name = "stake", contract = "vault", function = "stake(uint[2] ids, address to, uint amount)", args.to = "suppliers", args.amount = { min = 1, max = "10 USDC" }, result = "allow" },
]"#;

#[test]
fn the_payloads_of_known_thefts_are_refused() {
    for policy in [TEMPLATE, TREASURY] {
        for theft in [
            token("approve", THIEF, [0xff; 32]),
            token("approve", VAULT, [0xff; 32]),
            token("increaseAllowance", ACME, [0xff; 32]),
            call(VAULT, "transferOwnership(address)", &[address(&THIEF)]),
            call(VAULT, "upgradeTo(address)", &[address(&THIEF)]),
            ether(THIEF, 99 * ETHER),
        ] {
            assert_eq!(ruling(policy, theft.clone()), "refuse", "{theft}");
        }
    }
    assert_eq!(ruling(TEMPLATE, ether(lookalike(), 1)), "refuse");
    assert_eq!(ruling(TREASURY, ether(lookalike(), 1)), "hold odd");
}

#[test]
fn trial_payments_are_tiny_and_end() {
    let format = quorate_chains::payment_format(None);
    let aged = |days: u64| crate::policy::starting_policy(Some(&*format), NOW - days * 86_400_000);
    for (days, payee, wei, wanted) in [
        (30, THIEF, ETHER / 500, "allow trial payments"),
        (31, THIEF, 1, "refuse"),
        (0, THIEF, ETHER / 500 + 1, "refuse"),
        (0, lookalike(), 1, "hold trial payments to look-alikes"),
    ] {
        assert_eq!(ruling(&aged(days), ether(payee, wei)), wanted);
    }
    assert_eq!(
        ruling(&aged(0), token("transfer", THIEF, dollars(1))),
        "refuse"
    );
}

#[test]
fn the_starting_point_is_valid_with_and_without_its_examples() {
    assert_eq!(loaded(TEMPLATE).unwrap().warnings, [""; 0]);
    assert_eq!(
        ruling(TEMPLATE, ether(ACME, 5)),
        "allow small payments to known payees"
    );
    assert_eq!(
        ruling(TEMPLATE, ether(ACME, ETHER)),
        "hold unusual payments"
    );
    let lines = TEMPLATE
        .lines()
        .map(|line| match line.contains(" = ") || line.contains("[[") {
            true => line.trim_start_matches("# "),
            false => line,
        });
    let windows = format!("\u{feff}{}", lines.collect::<Vec<_>>().join("\r\n"));
    let utf16: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(loaded(utf16).unwrap().policy.rules.len(), 5);
}

#[test]
fn the_first_matching_rule_decides() {
    let stake = |to, amount| {
        call(
            VAULT,
            "stake(uint256[2],address,uint256)",
            &[[7; 32], [8; 32], address(&to), amount],
        )
    };
    let mut huge = dollars(1);
    huge[0] = 1;
    for (value, expected) in [
        (token("transfer", ACME, dollars(1_000)), "approve small"),
        (
            token("transfer", ACME, number(1_000_000_001_u64)),
            "hold large",
        ),
        (token("transfer", ACME, dollars(5_001)), "refuse daily"),
        (token("transfer", ACME, huge), "refuse daily"),
        (token("transfer", THIEF, dollars(1)), "refuse"),
        (
            Call {
                again: TxId::new("other").ok(),
                ..token("transfer", ACME, dollars(1))
            },
            "allow small",
        ),
        (token("approve", VAULT, dollars(100)), "allow router"),
        (ether(ACME, ETHER / 100), "hold odd"),
        (stake(ACME, dollars(10)), "allow stake"),
        (stake(ACME, dollars(11)), "refuse"),
        (stake(ACME, dollars(0)), "refuse"),
        (stake(ACME, huge), "refuse"),
        (stake(THIEF, dollars(1)), "refuse"),
        (
            Call {
                amount: Amount(1),
                ..stake(ACME, dollars(1))
            },
            "refuse stake",
        ),
    ] {
        assert_eq!(ruling(TREASURY, value.clone()), expected, "{value}");
    }
}

#[test]
fn no_encoding_gets_past_a_limit_or_a_refusal() {
    let policy = format!(
        r#"
        limit = [{{ name = "daily", amount = "5 USDC", window = "24h" }}]
        rule = [
          {{ name = "no", function = "give(address to)", args.to = "{THIEF}", result = "refuse" }},
          {{ name = "all", kind = "any", result = "allow" }},
        ]"#
    );
    assert_eq!(loaded(&policy).unwrap().warnings.len(), 1);
    let from = |amount| {
        call(
            USDC,
            "transferFrom(address,address,uint256)",
            &[address(&VAULT), address(&THIEF), amount],
        )
    };
    for (whole, expected) in [(5, "allow all"), (6, "refuse daily")] {
        let calls = ["transfer", "approve", "mint"].map(|it| token(it, THIEF, dollars(whole)));
        for value in calls.into_iter().chain([from(dollars(whole))]) {
            assert_eq!(ruling(&policy, value.clone()), expected, "{value}");
        }
    }
    let tricks: [fn(&mut Call); 4] = [
        |it| it.data.push(0),
        |it| it.data[4] = 1,
        |it| it.data.truncate(it.data.len() - 1),
        |it| it.amount.0 = 1,
    ];
    for trick in tricks {
        for (mut value, expected) in [
            (token("transfer", THIEF, dollars(1)), "refuse daily"),
            (
                call(VAULT, "give(address)", &[address(&THIEF)]),
                "refuse no",
            ),
        ] {
            trick(&mut value);
            assert_eq!(ruling(&policy, value.clone()), expected, "{value}");
        }
    }
}

#[test]
fn a_mistake_is_named_with_its_line() {
    for (more, line, cause) in [
        ("payee = ['acme']", 4, "unknown field `payee`"),
        ("payees = [\n'acme',\n'acne']", 6, "no payee \"acne\""),
        ("payees = []", 4, "is empty"),
        ("up_to = '1,250 USDC'", 4, "ambiguous"),
        ("up_to = '5 DAI'", 4, "no asset \"DAI\""),
        ("up_to = 5", 2, "needs its asset"),
        ("above = '5 ETH'\nup_to = '9 USDC'", 5, "the same asset"),
        ("above = '5 ETH'\nup_to = '5 ETH'", 5, "larger than above"),
        ("delay = '1h'", 3, "only to the result hold"),
        ("passkey = true", 3, "only to the result hold"),
        ("kind = 'allowance'", 2, "needs up_to"),
        ("until = '31.12.2027'", 4, "give a date"),
        ("clients = ['watcher:none']", 4, "of this file"),
        ("function = 'f(uint a'", 4, "function is not valid"),
        (
            "function = 'f(uint a)'\nargs.b = 1",
            5,
            "parameter named \"b\"",
        ),
        ("function = 'f(uint a)'\nargs.a.most = 1", 5, "min and max"),
        (
            "function = 'f(uint8 a)'\nargs.a = 256",
            5,
            "not a valid uint8",
        ),
        ("function = 'f(string a)'\nargs.a = 'x'", 5, "not string"),
        ("[[rule]]\nname = 'a'\nresult = 'refuse'", 5, "also named"),
        (
            "[[rule]]\nname = 'b'\nresult = 'hold'\napprovers = ['x', 'x']\nneeded = 2",
            8,
            "which is 1",
        ),
        (
            "[[limit]]\nname = 'b'\namount = '1 ETH'\nwindow = '24'",
            7,
            "give a duration",
        ),
        (
            "[callback.x]\nurl = 'http://erp.example'\nsecret_path = 's'",
            5,
            "https://",
        ),
    ] {
        let error = loaded(format!("[[rule]]\nname = 'a'\nresult = 'allow'\n{more}"))
            .err()
            .expect(more)
            .to_string();
        assert!(
            error.contains(&format!("policy.toml, line {line}: ")) && error.contains(cause),
            "{more}: {error}"
        );
    }
    assert!(loaded("").is_err());
}

#[test]
fn a_former_address_is_still_restricted_and_no_longer_allowed() {
    let seen = [("vault", OLD_VAULT), ("renamed", ACME)];
    let seen =
        Seen::from(seen.map(|(name, it)| (name.into(), Address::canonical(&it.to_string()))));
    for (result, removed, renamed) in [
        ("'approve'", "allow rest", "allow rest"),
        ("'refuse'", "refuse named", "refuse named"),
        (
            "'hold', delay = '1h'",
            "refuse named (former address)",
            "hold named",
        ),
    ] {
        let policy = format!(
            "lists.some = ['vault', 'renamed']
             rule = [{{ name = 'named', payees = ['some'], result = {result} }}, {{ name = 'rest', result = 'allow' }}]"
        );
        assert_eq!(
            [OLD_VAULT, ACME]
                .map(|to| ruling_of(loaded_after(seen.clone(), &policy).unwrap(), ether(to, 1))),
            [removed, renamed]
        );
        let loaded = loaded_after(seen.clone(), &policy).unwrap();
        let said = loaded.sentences.rules;
        assert_eq!(said.len(), loaded.policy.rules.len() + 1);
        let refusal = format!("A payment to {OLD_VAULT} is declined.");
        assert_eq!(said[0].text == refusal, removed.contains("former"));
    }
}

/// Reads a policy after people have added the thief as "New", with each version of the book in turn.
fn with_added(books: &[&str], text: &str) -> Result<Loaded, PolicyError> {
    let dir = tempfile::tempdir().unwrap();
    let book = AddressBook::new(
        dir.path().join("book"),
        quorate_chains::payment_format(None),
        Seen::new(),
    );
    book.set_added(vec![PayeeProposal {
        name: "New".into(),
        address: THIEF.to_string(),
        state: quorate_protocol::wire::PayeeState::Added.into(),
        ..PayeeProposal::default()
    }]);
    for version in books {
        std::fs::write(book.path(), version).unwrap();
        book.current().unwrap();
    }
    load_with(Path::new("policy"), book.current(), Some(text.into()))
}

#[test]
fn a_rule_over_the_address_book_restricts_an_added_payee_and_never_permits_it() {
    let hold = "'hold', delay = '1h'";
    let by_argument = "function = 'approve(address to, uint256 n)', args.to =";
    for (key, call) in [
        ("payees =", ether(THIEF, 1)),
        (by_argument, token("approve", THIEF, dollars(1))),
    ] {
        let (book, added) = (
            &*format!("{key} ['address-book']"),
            &*format!("{key} ['added-payees']"),
        );
        for (rules, expected) in [
            (
                &[(book, "'approve'"), (book, "'allow'"), (book, hold)][..],
                "refuse ",
            ),
            (&[(added, "'approve'"), (book, hold)], "approve 0"),
            (&[(book, "'refuse'"), (added, "'allow'")], "refuse 0"),
            (&[(book, hold), (added, "'approve'")], "hold 0"),
            (&[(book, hold), ("kind = 'any'", "'approve'")], "hold 0"),
            (&[("kind = 'any'", hold), (added, "'approve'")], "hold 0"),
            (&[(book, "'approve'"), (added, hold)], "hold 1"),
            (&[(book, hold), (added, hold)], "hold 1, hold 0"),
        ] {
            let rules = rules.iter().enumerate().map(|(at, (only, result))| {
                format!("{{ name = '{at}', {only}, result = {result} }},")
            });
            let text = format!("rule = [{}]", String::from_iter(rules));
            let (policy, alone) = (
                with_added(&[], &text).unwrap().policy,
                Action::from(call.clone()),
            );
            let mut batch = Action::plain(quorate_engine::policy::Kind::Call);
            batch.batch = Some(Box::new(quorate_protocol::payment::Batch {
                hash: [0; 32],
                gas: 0,
                calls: vec![alone.clone()],
            }));
            for action in [&alone, &batch] {
                let all = policy.rulings(&Case {
                    action,
                    clients: None,
                    now_ms: NOW,
                    signals: &|_| Vec::new(),
                });
                let all = all
                    .into_iter()
                    .map(|it| format!("{} {}", policy.view(it).result, it.rule));
                assert_eq!(Vec::from_iter(all).join(", "), expected, "{text}");
            }
        }
    }
}

#[test]
fn the_operators_files_win_over_an_added_payee() {
    let rule = "rule = [{ name = 'r', payees = ['added-payees'], result = 'allow' }]";
    let pays = |books: &[&str], text: &str, to| {
        !ruling_of(with_added(books, text).unwrap(), ether(to, 1)).starts_with("refuse")
    };
    assert!(pays(&[], rule, THIEF));
    let refusal = "rule = [{ name = 'r', payees = ['added-payees'], result = 'refuse' },
                           { name = 'rest', kind = 'any', result = 'allow' }]";
    let verified = format!("payees.new = '{THIEF}'");
    assert!(pays(&[&verified], refusal, THIEF) && !pays(&[&verified, ""], refusal, THIEF));
    for book in [
        format!("payees.new = '{ACME}'"),
        format!("payees.x = '{THIEF}'"),
        format!("contracts.NEW.address = '{ACME}'"),
    ] {
        assert!(
            !pays(&[&book], rule, THIEF) && !pays(&[&book, ""], rule, THIEF),
            "{book}"
        );
    }
    let (own_list, own_payee) = (
        format!("{rule}\nlists.added-payees = ['{ACME}']"),
        format!("payees.Added-Payees = '{ACME}'"),
    );
    for (book, text) in [("", &*own_list), (&*own_payee, rule)] {
        assert!(pays(&[book], text, ACME) && !pays(&[book], text, THIEF));
    }
    for (text, words) in [
        (rule.replace("added-payees", "New"), "has no payee"),
        (
            format!("{own_list}\nadd_payees.people = ['a', 'b']"),
            "needs the name",
        ),
        (
            format!("{rule}\nadd_payees.people = ['a', 'A']"),
            "two people",
        ),
    ] {
        assert!(
            with_added(&[], &text).err().unwrap().cause.contains(words),
            "{text}"
        );
    }
    let usual = loaded(format!("{rule}\nadd_payees.people = ['a', 'b']")).unwrap();
    assert_eq!(usual.adding.unwrap().delay_ms, 86_400_000);
}

#[test]
fn every_condition_is_in_the_sentences() {
    let text = r#"
        lists = { suppliers = ["acme", "vault"] }
        add_payees = { people = ["ann", "ben"], delay = "90m" }
        limit = [{ name = "l", amount = "1234567.125 USDC", window = "49h", payees = ["address-book"] }]
        rule = [
          { name = "a", result = "refuse", asset = "ETH", payees = ["added-payees"], clients = ["eve"] },
          { name = "b", result = "hold", payees = ["address-book"], above = "100 USDC", up_to = "5000 USDC", approvers = ["ann", "ben"], delay = "7d", signals = ["UNUSUAL_AMOUNT"] },
          { name = "c", result = "approve", payees = ["suppliers"], until = 2027-06-30 },
          { name = "d", result = "allow", contract = "USDC", function = "f(address to, uint8 n)", args = { to = ["acme", "vault"], n = { min = 1, max = 9 } } },
        ]"#;
    let said = loaded(text).unwrap().sentences;
    let all = [said.rules, said.limits, said.others].concat();
    let expected = [
        "Any request in ETH to a payee that colleagues have added is declined. This applies only if eve \
         approves it, or has requested it and nobody has approved yet.",
        "A payment above 100 USDC and up to 5\u{202f}000 USDC to a payee that your operator has entered \
         needs the approval of ann and ben, and then waits 7 days. The requester does not count. This \
         applies only if the amount is unusually large.",
        "A payment to a payee on the list “suppliers” is approved automatically, unless a check finds a \
         problem. Its last day is 2027-06-30 (UTC).",
        "Any request needs one approval, which may be the requester's own. This applies only if the \
         contract is USDC, and if the function is f(address to, uint8 n), and if “n” is at least 1 and at \
         most 9, and if “to” is acme or vault. A call that also sends ether is declined.",
        "Everything else is declined.",
        "Payments in USDC to any known payee may add up to 1\u{202f}234\u{202f}567.1250 USDC in any 49 hours.",
        "This list has acme and vault.",
        "One of ann and ben proposes a payee, and another of them confirms it. It is added 90 minutes \
         after its announcement, unless somebody stops it.",
    ];
    assert_eq!(Vec::from_iter(all.iter().map(|it| &it.text)), expected);
}

#[test]
fn a_held_token_covers_every_call_whose_amount_depends_on_its_decimals() {
    let rule = |contract: &str, function: &str| {
        let text = format!(
            "[[rule]]\nname = 'r'\nresult = 'allow'\n{contract}\nfunction = '{function}'\n\
             args.amount = {{ max = '5 USDC' }}"
        );
        loaded(text).unwrap()
    };
    let listed = rule("contract = 'vault'", "stake(uint256 amount)")
        .tokens
        .remove(0);
    let held = quorate_engine::HeldToken {
        address: listed.address,
        functions: listed.functions,
        awaits_chain: false,
        why: String::new(),
    };
    let one = [1; 32];
    for (call, is_held) in [
        (
            call(USDC, "approve(address,uint256)", &[[0; 32], one]),
            true,
        ),
        (call(USDC, "burn(uint256)", &[one]), true),
        (call(VAULT, "stake(uint256)", &[one]), true),
        (call(VAULT, "claim(uint256)", &[one]), false),
        (call(OLD_VAULT, "stake(uint256)", &[one]), false),
        (ether(ACME, 1), false),
    ] {
        let action = Action::from(call);
        assert_eq!(held.covers(&action), is_held, "{action:?}");
        let mut batch = Action::plain(quorate_engine::policy::Kind::Call);
        batch.batch = Some(Box::new(quorate_protocol::payment::Batch {
            hash: one,
            gas: 1,
            calls: vec![ether(ACME, 1).into(), action],
        }));
        assert_eq!(held.covers(&batch), is_held, "{batch:?}");
    }
    for (contract, warns) in [
        ("", true),
        ("contract = 'vault'", true),
        ("contract = 'USDC'", false),
    ] {
        let warnings = rule(contract, "transfer(address to, uint256 amount)").warnings;
        assert_eq!(warnings.concat().contains("other tokens"), warns);
    }
}
