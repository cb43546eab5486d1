//! Tests the dry run and `setup` at Polygon's prices, and behind Bor's limit on a transaction's fee.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_testkit::servers::{
    Anvil, AnvilOptions, Blocks, Complaint, Misbehaving, Profile, free_port,
};

use crate::common::terminal::Terminal;
use crate::common::test_chain::{ETHER, address};
use crate::common::{Home, Run, Running, has, run};

const GWEI: u128 = 1_000_000_000;

/// Chain 137 behind an imitation of Bor, and a home with a funded wallet.
struct Polygon {
    anvil: Anvil,
    bor: Misbehaving,
    home: Home,
    /// The base fee in gwei, or 0 when the test has ended.
    base_fee: AtomicU64,
}

/// Ends the making of blocks, also after a panic.
struct Halt<'a>(&'a AtomicU64);

impl Drop for Halt<'_> {
    fn drop(&mut self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

impl Polygon {
    fn with(base_fee: u64, test: impl FnOnce(&Self)) {
        let anvil = Anvil::start(&AnvilOptions {
            blocks: Blocks::OnDemand,
            slots_in_an_epoch: 1,
            chain_id: 137,
            ..AnvilOptions::default()
        });
        let (bor, home) = (Misbehaving::before(&anvil), Home::new());
        bor.set(|it| it.profile = Profile::POLYGON);
        let wallet = run(&home, "keygen --kind ethereum -o gas.key");
        anvil.set_balance(address(&wallet["address"]), 100 * ETHER);
        let polygon = Self {
            anvil,
            bor,
            home,
            base_fee: base_fee.into(),
        };
        (0..3).for_each(|_| polygon.make_block(base_fee));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while let gwei @ 1.. = polygon.base_fee.load(Ordering::Relaxed) {
                    polygon.make_block(gwei);
                    // This is the time between two blocks.
                    std::thread::sleep(Duration::from_millis(500));
                }
            });
            let _halt = Halt(&polygon.base_fee);
            test(&polygon);
        });
    }

    /// Empty blocks would lower the base fee, so it is set for each one.
    fn make_block(&self, gwei: u64) {
        self.anvil.set_next_base_fee(u128::from(gwei) * GWEI);
        self.anvil.mine(1);
    }

    /// Adds the endpoint, the wallet and the network to a command.
    fn words(&self, command: &str) -> String {
        let url = self.bor.endpoint();
        format!("{command} {url} gas.key --chain-id 137 --minutes 3")
    }

    fn run(&self, command: &str) -> Run {
        let words = self.words(command);
        self.home.run(&Vec::from_iter(words.split_whitespace()))
    }

    fn config(&self, dir: &str) -> String {
        let path = self.home.path().join(dir).join("137/alice.toml");
        std::fs::read_to_string(path).expect("a configuration")
    }
}

#[test]
#[ignore = "needs anvil"]
fn the_dry_run_passes_at_polygons_prices_and_its_advice_can_be_followed() {
    Polygon::with(250, |polygon| {
        // The pool wants its least tip even if the endpoint does not suggest it.
        let complaint = Complaint {
            status: 200,
            code: -32_601,
            message: "the method does not exist",
        };
        let refuses = [("eth_maxPriorityFeePerGas", complaint)];
        polygon.bor.set(|it| it.refuses.extend(refuses));
        let refused = polygon.run("dry-run --dir a --max-fee-gwei 100").expect(1);
        has(&refused.stderr, &["raise the limit", "--max-fee-gwei GWEI"]);
        has(
            &polygon.run("dry-run --dir a").expect(0).stdout,
            &["is CONFIRMED"],
        );
        has(&polygon.config("a"), &["max_fee_gwei = 2000"]);

        // Anvil's next base fee is an eighth below that of an empty block.
        polygon.base_fee.store(650 * 8 / 7, Ordering::Relaxed);
        let mut command = polygon.home.command();
        command.args(
            polygon
                .words("dry-run --dir b --call-gas 1000000")
                .split(' '),
        );
        let mut waiting = Running(command.stdout(Stdio::piped()).spawn().expect("it runs"));
        let mut lines = BufReader::new(waiting.0.stdout.take().expect("a pipe")).lines();
        let mut until_line = |words: &str| {
            let mut all = lines.by_ref().map_while(Result::ok);
            let found = all.find(|line| {
                println!("{line}");
                line.contains(words)
            });
            found.expect(words)
        };
        has(
            &until_line("chain: sending"),
            &["configured cap", "call_gas"],
        );
        has(&until_line("hint: "), &["--call-gas GAS and a new --dir"]);
        has(&until_line("configured cap"), &["SUBMITTED", "call_gas"]);

        // Advice can name an operator's command, which must reach the nodes.
        let mut pause = polygon.home.command();
        pause.current_dir(polygon.home.path().join("b/137"));
        pause.env("QUORATE_CONFIG", "contexts.toml");
        pause.args(["pause", "--node", "carol"]);
        Run::of(pause.output().expect("it runs")).expect(0);
        crate::common::signal(waiting.0.id().into(), "TERM");
        waiting.0.wait().expect("it ends");

        let refused = polygon.run("dry-run --dir b --call-gas 350000").expect(2);
        has(&refused.stderr, &["give a new --dir"]);
        let said = polygon.run("dry-run --dir c --set chain.idle_requests_per_day=9000");
        let said = said.expect(0).stdout;
        has(&said, &["is CONFIRMED", "good  chain: sending"]);
        // The price is the next base fee and the least tip of 25 gwei. Between the two calls of
        // `make_block`, the next base fee is the one that was just set.
        let prices = ["a unit of gas costs 67", "a unit of gas costs 767 gwei"];
        assert!(prices.iter().any(|price| said.contains(price)), "{said}");
        has(&polygon.config("c"), &["idle_requests_per_day = \"9000\""]);
    });
}

#[test]
#[ignore = "make test-all"]
fn a_dry_run_goes_on_at_an_added_endpoint() {
    Polygon::with(100, |polygon| {
        let dead = format!("http://127.0.0.1:{}", free_port());
        let words = ["dry-run", &dead, "gas.key", "--chain-id", "137"];
        has(&polygon.home.run(&words).stderr, &["--add-endpoint URL"]);
        let added = ["--add-endpoint", &polygon.bor.endpoint()];
        let said = polygon.home.run(&[&words[..], &added].concat()).expect(0);
        has(&said.stdout, &["is CONFIRMED"]);
    });
}

#[test]
fn a_dry_run_refuses_settings_that_it_could_not_apply() {
    let home = Home::new();
    for (flags, why) in [
        ("--set node.node_id=x", "not a key of the section chain"),
        ("--set chain.max_fee_gwei=5", "with --max-fee-gwei"),
        ("--add-endpoint ftp://example", "http"),
    ] {
        let words = format!("dry-run http://127.0.0.1:1 gas.key {flags}");
        let refused = home.run(&Vec::from_iter(words.split(' '))).expect(2);
        has(&refused.stderr, &[why]);
    }
}

#[test]
fn setup_fits_polygon_unless_a_script_or_a_configuration_has_decided() {
    let read =
        |home: &Home, file: &str| std::fs::read_to_string(home.path().join(file)).expect(file);
    let invite = "setup invite --cluster solo --trustees me --rpc-url none --founder-dir f";
    for network in ["--chain-id 137", "--on ethereum:137"] {
        let script = Home::new();
        let words = format!("{invite} {network} --threshold 1");
        // A terminal alone does not make a script interactive.
        let said = Terminal::dialogue(&script, &words, &[]);
        has(&said, &["--call-gas 350000"]);
        has(&read(&script, "solo.invitation"), &["call_gas = 1000000"]);

        let (person, words) = (Home::new(), format!("{invite} {network}"));
        for (home, call_gas) in [(&person, "350000"), (&script, "1000000")] {
            Terminal::dialogue(home, &words, &[("must agree", "1")]);
            let expected = format!("call_gas = {call_gas}");
            has(&read(home, "solo.invitation"), &[&expected]);
        }

        let join = "setup join solo.invitation --name me --address me.example:1 --dir d \
                    --rpc-url https://polygon.example";
        run(&person, join);
        let config = read(&person, "d/config.toml");
        has(&config, &["max_fee_gwei = 2000"]);
        let earlier = config.replace("max_fee_gwei = 2000", "");
        std::fs::write(person.path().join("d/config.toml"), earlier).expect("a file");
        run(&person, join);
        assert!(!read(&person, "d/config.toml").contains("max_fee_gwei"));
    }
}
