//! Three trustees follow docs/start/pilot.md beside a real Safe, within the page's budgets.

use quorate_testkit::servers::free_port;
use serde_json::json;

use super::chains::Account;
use super::manual::{Steps, section};
use super::operators::Operators;
use super::{ACME, FOUNDERS, STRANGER, TERMS, after};
use crate::common::test_chain::ETHER;
use crate::common::{has, until};
use crate::ethereum::team::Team;
use crate::people::{code_on, registration};
use crate::providers::receiver::Receiver;

const PAGE: &str = "start/pilot.md";
const TITLE: &str = "Start with a pilot beside your Safe";
const POLICY: &str = "own/data/policy.toml";

/// The first block in this language.
fn block(text: &str, language: &str) -> String {
    let (_, rest) = text
        .split_once(&format!("```{language}\n"))
        .expect(language);
    rest.split("```").next().expect("a block").to_owned()
}

#[test]
#[ignore = "make test-all"]
fn three_trustees_run_a_pilot_beside_their_safe() {
    let text = section(PAGE, TITLE, "\n# ");
    let words = text.split_whitespace().count();
    assert!(words <= 3_500, "{words} words");
    let mut page = Steps::of(&text)
        .with("11155111", "31337")
        .with("https://pay.example.org/", "$PAGES")
        .adding("setup invite", TERMS);
    let mut all = Operators::new();
    all.accounts.push(Account::start("ethereum"));
    let url = all.accounts[0].url.clone();
    let team = Team::with_safe(url.clone(), 31_337, &["1.4.1"]);
    let safe = team.safe.to_string();
    all.accounts[0].fund(&safe, 10);
    let slack = Receiver::start();
    slack.open();
    all.tell("RPC_URL", &url);
    all.tell("SLACK_URL", &slack.url);
    FOUNDERS.into_iter().for_each(|who| all.add_server(who));

    all.follow(page.through("age-keygen"));
    FOUNDERS
        .into_iter()
        .for_each(|who| all.prepare_answers(who));
    all.follow(page.through("setup accept"));
    all.fund_gas_wallets();
    all.follow(page.through("systemctl"));
    let open = [
        "[ ] Invite ann",
        "[ ] Enter your payees",
        "[x] The pages are configured.",
    ];
    all.expect(
        "bob",
        "quorate status",
        &open.map(|item| format!("{item}…")).join("\n"),
    );

    // This is the only file that each trustee edits.
    let acme = all.accounts[0].payee(ACME);
    let book = block(&text, "toml")
        .replace("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", &acme)
        .replace("0x70997970C51812dc3A010C7d01b50e0d17dc79C8", &safe);
    let invite = page.through("people invite");
    let activate = page.through("people activate");
    for who in FOUNDERS {
        all.trustee(who).write("own/data/address-book.toml", &book);
        let said = all.follow(invite.clone().with("each#", &format!("{who}#")));
        let code = all.create_passkey(who, &said);
        all.tell("CODE", &code);
        all.follow(activate.clone().with("each#", &format!("{who}#")));
    }
    all.follow(page.through("quorate status"));

    let account = all.addresses().remove(0);
    let top_up = json!({ "to": account, "value": (ETHER / 2).to_string(), "data": "0x" });
    team.execute(&json!({ "transactions": [top_up] }))
        .expect("a top-up");
    for who in FOUNDERS {
        all.trustee(who).write("payouts.csv", &block(&text, "csv"));
        all.expect(who, "quorate status", "│ balances ┆ 0.5… ETH │");
    }
    all.follow(page.through("request --file"));
    all.expect("bob", "quorate inbox", "…inv-18…");
    all.follow(page.through("status inv-18"));
    let (commands, _) = all.count("to a first payment, with own limits, pages and backups");
    assert!(commands <= 33, "{commands} commands");
    all.expect("alice", "quorate status inv-17", "…CONFIRMED…");
    assert_eq!(all.accounts[0].balance(&acme), ETHER / 20);
    until("an empty checklist", || {
        let status = all.trustee("bob").run("status");
        let items = status["checklist"].as_array().expect("a list");
        (items.len() == 8 && items.iter().all(|item| item["done"] == true)).then_some(())
    });
    until("a message in Slack", || {
        slack.texts().concat().contains("ETH").then_some(())
    });
    all.check_the_limit_binds();

    all.tell("BALANCE", "0.45 ETH");
    all.follow(page.through("request way-back"));
    all.expect("bob", "quorate inbox", "…way-back…");
    all.follow(page);
    assert_eq!(all.accounts[0].balance(&account), 0);
    assert_eq!(all.accounts[0].balance(&safe), 10 * ETHER - ETHER / 20);

    all.change_the_answers(&book, &team.token.to_string());
    all.refuse_a_list();
}

impl Operators {
    /// Gives a trustee what the page lists under "Before you begin", and its backup key.
    fn prepare_answers(&mut self, who: &str) {
        let server = self.servers.get_mut(who).expect(who);
        let certificate = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
            -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout site.key -out site.crt";
        server.shell(certificate).expect(0);
        let key = server.shell("age-keygen -y backup.key").expect(0).stdout;
        server.trustee.home.env.extend([
            ("BACKUP_KEY".into(), key.trim().into()),
            (
                "PAGES".into(),
                format!("https://localhost:{}/", free_port()),
            ),
        ]);
    }

    /// Ann opens her link at the trustee's own gateway. Returns the code that she sees.
    fn create_passkey(&self, who: &str, invitation: &str) -> String {
        let link = after(invitation, "https://").next().expect(invitation);
        let link = format!("https://{}", link.trim());
        let (origin, _) = link.split_once("/join").expect("a link");
        let post = format!(
            "curl -sS --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused --cacert site.crt \
             -H 'Origin: {origin}' -d '{}' {origin}/join",
            registration(&link)
        );
        code_on(&self.servers[who].shell(&post).expect(0).stdout)
    }

    fn explain(&self, flags: &str) -> String {
        let line = format!("quorate policy explain {flags}");
        self.servers["carol"].shell(&line).expect(0).stdout
    }

    fn check_the_limit_binds(&self) {
        has(
            &self.explain("--pay acme --amount 0.5ETH"),
            &["small payments to known payees"],
        );
        has(&self.explain("--pay acme --amount 0.51ETH"), &["no rule"]);
        self.check_refused(0, "0.01");
    }

    /// Repeating the set-up changes nothing, and a new answer replaces only what the set-up wrote.
    fn change_the_answers(&self, book: &str, token: &str) {
        let server = &self.servers["carol"];
        let carol = &server.trustee;
        let files =
            || [POLICY, "own/config.toml", "own/gateway/gateway.toml"].map(|file| carol.read(file));
        let before = files();
        let same =
            "--pages-url $PAGES --person ann --backup-key $BACKUP_KEY --notify-url $SLACK_URL";
        for command in ["accept treasury.cluster", "configure"] {
            let line = format!("quorate setup {command} --daily-limit 0,50ETH {same}");
            let said = server.shell(&line).expect(0).stdout;
            assert!(!said.contains("will write"), "{said}");
        }
        for (flags, why) in [
            ("--daily-limit 1.000ETH", "without doubt"),
            ("--daily-limit 5", "its asset"),
            ("--daily-limit 5TOK", "address-book.toml"),
            ("--daily-limit 1ETH --backup-key age1wrong", "--backup-key"),
            (
                "--daily-limit 1ETH --notify-url http://example.org/",
                "https://",
            ),
            ("--pages-url https://10.0.0.1/", "host name"),
            (
                "--pages-cert site.crt --pages-key own/carol.key",
                "do not match",
            ),
            ("--person Zoë", "--person"),
        ] {
            let refused = server.shell(&format!("quorate setup configure {flags}"));
            has(&refused.expect(2).stderr, &[why]);
        }
        let tried =
            carol.run("setup configure --daily-limit 2ETH --backup-dir elsewhere --dry-run");
        assert_eq!(
            tried["changes"].as_array().map(Vec::len),
            Some(2),
            "{tried}"
        );
        assert_eq!(files(), before);

        let with_token = format!("{book}[tokens.TOK]\naddress = '{token}'\ndecimals = 6\n");
        carol.write("own/data/address-book.toml", &with_token);
        carol.run("setup configure --daily-limit 2ETH --daily-limit 300tok");
        has(
            &carol.read(POLICY),
            &[
                "amount = \"2 ETH\"",
                "up_to = \"1 ETH\"",
                "amount = \"300 TOK\"",
            ],
        );

        for (file, flags) in [
            (POLICY, "--daily-limit 3ETH"),
            (
                "own/gateway/gateway.toml",
                "--pages-url https://other.example/",
            ),
        ] {
            carol.write(file, &format!("{}# mine\n", carol.read(file)));
            let edited = files();
            let refused = server.shell(&format!("quorate setup configure {flags}"));
            has(&refused.expect(2).stderr, &["EDITED_BY_HAND"]);
            server
                .shell(&format!("quorate setup configure {same}"))
                .expect(0);
            assert_eq!(files(), edited);
        }
    }

    /// The recipe of docs/operate/policy.md, with 1,000 addresses, before a rule that allows all else.
    fn refuse_a_list(&self) {
        let recipe = block(
            &section("operate/policy.md", "Refuse a list of addresses", "\n##"),
            "toml",
        );
        let listed = self.accounts[0].payee(STRANGER);
        let others = String::from_iter((1..1_000).map(|number| format!("\"0x{number:040}\", ")));
        let recipe = recipe.replace(
            "\"0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC\"",
            &format!("{others}\"{listed}\""),
        );
        let carol = self.trustee("carol");
        carol.write("own/data/address-book.toml", "[payees]\n");
        carol.write(
            "draft.toml",
            &format!("{recipe}[[rule]]\nname = 'the rest'\nkind = 'any'\nresult = 'allow'\n"),
        );
        carol.run("policy apply draft.toml");
        let other = self.accounts[0].payee(ACME);
        let call = |contract: &str, function: &str| {
            format!("--call {contract} --function '{function}' --args {listed},1")
        };
        for (flags, rule) in [
            (
                format!("--pay {listed} --amount 1ETH"),
                "sanctioned addresses",
            ),
            (
                call(&other, "transfer(address,uint256)"),
                "sanctioned addresses",
            ),
            (
                call(&other, "approve(address,uint256)"),
                "sanctioned addresses",
            ),
            (
                call(&listed, "swap(address,uint256)"),
                "sanctioned addresses",
            ),
            (call(&other, "swap(address,uint256)"), "the rest"),
            (format!("--pay {other} --amount 1ETH"), "the rest"),
        ] {
            let ruling =
                self.servers["carol"].shell(&format!("quorate policy explain {flags} --json"));
            assert_eq!(
                ruling.expect(0).json()["values"][0]["direct_vote"]["rule"],
                rule,
                "{flags}"
            );
        }
    }
}
