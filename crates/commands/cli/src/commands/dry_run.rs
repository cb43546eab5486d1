//! `quorate dry-run`: makes one test payment on a real network, with three trustees on
//! this machine. It runs the same commands that real trustees run, as child processes.

mod advice;
mod bitcoin;
mod files;

use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_bitcoin_commands::is_network;
use quorate_chain::Finding;
use quorate_crypto::file;
use quorate_http::Endpoint;
use quorate_protocol::Rules;
use quorate_protocol::command;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::chain::{check, configured, findings};
use super::rules;
use crate::chains::{Chain, EndpointFiles, Place, needs_verified_creation};
use crate::config_file::Setting;
use crate::failure::{Exit, Failure, Outcome};
use crate::files::absolute;
use crate::output::{Out, clock_ms};
use crate::signals;

const EXAMPLES: &str = "\
Examples:
  quorate dry-run https://sepolia.example.org/v3/KEY wallet.json --password-file wallet.pass
  quorate dry-run http://127.0.0.1:8545 wallet.key --chain-id 1337
  quorate dry-run https://polygon.example.org/KEY wallet.key --chain-id 137 --max-fee-gwei 3000
  quorate dry-run https://signet.example.org/KEY --network signet --pay tb1q…
  quorate dry-run https://cosmos.example.org --chain cosmos --network cosmoshub --pay cosmos1…
  quorate dry-run https://devnet.example.org wallet.json --chain solana --network devnet --pay 9xQe…

Three trustees on this machine create an account on the network, send a test payment of zero ether
to one of their own addresses, and wait until it is final. On Ethereum that takes about 35 minutes.

The wallet pays for all the gas, and can lose no more than it holds, so use one that is meant for
tests. `quorate keygen --kind ethereum -o wallet.key` makes one. The trustees' files stay in --dir,
and the next run continues with the same account. The exit code is 0 if the payment is CONFIRMED.

On Bitcoin the command needs no wallet. It shows an address, waits for your deposit, and pays 1,000
satoshis to --pay. It also shows how to get the rest back. On Cosmos it pays the smallest unit of the
fee asset in that way, and on Solana 0.001 SOL, with fees and rent from the wallet.

Each run writes the nodes' configurations anew, so change a setting with a flag, and not in a file. A
test payment that an earlier run has left waiting is then made too.";

const TRUSTEES: [&str; 3] = ["alice", "bob", "carol"];

/// The file with a context for each trustee.
const CONTEXTS: &str = "contexts.toml";

/// The interval at which the local nodes are polled.
const LOOK: Duration = Duration::from_secs(1);

/// Make one test payment on a real network
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DryRunArgs {
    /// A JSON-RPC endpoint of the network
    #[arg(value_name = "URL")]
    url: String,

    /// The key of the wallet that pays for gas: a keystore, 64 hexadecimal digits, or a Solana keypair
    #[arg(value_name = "WALLET", required_unless_present = "network")]
    wallet: Option<PathBuf>,

    /// The chain [default: bitcoin with --network, otherwise ethereum]
    #[arg(long, value_enum)]
    chain: Option<Chain>,

    /// The network of Bitcoin, Cosmos or Solana, as for `quorate rules init`
    #[arg(long, value_name = "NAME", requires = "pay")]
    #[arg(conflicts_with_all = ["password_file", "chain_id"])]
    network: Option<String>,

    /// On Cosmos, the asset in which fees are paid, if --network is a chain id
    #[arg(long, value_name = "SYMBOL:DECIMALS:DENOM", requires = "network")]
    fee_asset: Option<String>,

    /// On Solana, the priority fee in micro-lamports for a compute unit, as in `chain.priority_fee`
    #[arg(long, value_name = "PRICE")]
    priority_fee: Option<u32>,

    /// On Ethereum, the highest price of a unit of gas, as in `chain.max_fee_gwei` [default: 100, or
    /// 2000 on Polygon]
    #[arg(long, value_name = "GWEI", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    max_fee_gwei: Option<u32>,

    /// On Ethereum, the gas that the call is guaranteed to get, as for `quorate rules init` [default:
    /// 1000000, or 350000 on Polygon]
    #[arg(long, value_name = "GAS")]
    call_gas: Option<u64>,

    /// A further endpoint of the same network. Repeat the flag for more
    #[arg(long, value_name = "URL")]
    add_endpoint: Vec<String>,

    /// Set another key of the section `chain` on all nodes, such as chain.fee_rate=20. Repeat the flag
    /// for more keys
    #[arg(long, value_name = "chain.KEY=VALUE", value_parser = files::parse_setting)]
    set: Vec<Setting>,

    /// With --network, your own address, which gets the test payment
    #[arg(long, value_name = "ADDRESS")]
    pay: Option<String>,

    /// The file that holds the keystore's password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// The network's chain id. The default is Sepolia, so that a wrong URL costs no real money
    #[arg(long, value_name = "N", default_value_t = 11_155_111)]
    chain_id: u64,

    #[command(flatten)]
    files: EndpointFiles,

    /// How many minutes to wait for the account to become final, and again for the payment
    #[arg(long, value_name = "N", default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=10_080))]
    minutes: u64,

    /// Where the trustees' files are kept, in one directory for each chain id
    #[arg(long, value_name = "DIR", default_value = "quorate-dry-run")]
    dir: PathBuf,
}

impl DryRunArgs {
    /// The endpoints, in order of preference.
    fn urls(&self) -> impl Iterator<Item = &str> {
        let added = self.add_endpoint.iter().map(String::as_str);
        std::iter::once(&*self.url).chain(added)
    }
}

pub(crate) async fn run(args: DryRunArgs, out: Out) -> Outcome {
    for url in args.urls() {
        let endpoint = url.parse::<Endpoint>();
        endpoint.map_err(|error| Failure::named("BAD_ENDPOINT", error))?;
    }
    let chain = args.chain.unwrap_or(if args.network.is_some() {
        Chain::Bitcoin
    } else {
        Chain::Ethereum
    });
    if chain.profile().is_none()
        || chain.has_wallets() != args.wallet.is_some()
        || chain.takes("--network") != args.network.is_some()
    {
        return Err(Failure::usage(
            "a dry run needs a wallet on Ethereum and Solana, and --network on Bitcoin, Cosmos and Solana",
        ));
    }
    chain.check_flags(&[
        ("--rpc-cookie-path", args.files.rpc_cookie_path.is_some()),
        ("--call-gas", args.call_gas.is_some()),
    ])?;
    if args.max_fee_gwei.is_some() && chain != Chain::Ethereum {
        return Err(
            Failure::usage("--max-fee-gwei applies only to --chain ethereum")
                .hint("on this chain, give the ceiling as --set chain.max_fee=AMOUNT"),
        );
    }
    if args.priority_fee.is_some() && chain != Chain::Solana {
        return Err(Failure::usage(
            "--priority-fee applies only to --chain solana",
        ));
    }
    let name = match (&args.network, &args.pay) {
        (Some(network), _) if chain == Chain::Bitcoin => {
            let why =
                format!("{network:?} is not a network of Bitcoin. For another chain, add --chain");
            is_network(network)
                .then(|| network.clone())
                .ok_or_else(|| Failure::usage(why))?
        }
        (Some(network), _) => format!("{}-{}", chain.flag(), network.replace(['/', ' '], "-")),
        (None, None) => args.chain_id.to_string(),
        _ => return Err(Failure::usage("--pay needs --network")),
    };
    let dir = absolute(&args.dir).join(name);
    // An earlier run may continue, because its account may still hold a deposit.
    if !dir.join("genesis.rules").exists() {
        Place(chain, args.network.clone().unwrap_or_default()).check_is_offered()?;
    }
    file::create_private_dir(&dir).map_err(Failure::usage)?;
    let run = Run {
        args,
        chain,
        dir,
        out,
        began: Instant::now(),
    };
    // The nodes are killed when this future is dropped.
    tokio::select! {
        ended = run.pay() => ended.map_err(|failure| run.advised(failure)),
        name = signals::until_told_to_stop() => Err(Failure::failed(format!("the dry run was stopped by {name}"))
            .hint("run the same command again to continue with the same account")),
    }
}

struct Run {
    args: DryRunArgs,
    chain: Chain,
    dir: PathBuf,
    out: Out,
    began: Instant,
}

impl Run {
    async fn pay(&self) -> Outcome {
        if !self.dir.join("genesis.rules").exists() {
            self.set_up().await?;
        }
        self.check_call_gas()?;
        let rules = self.quorate("rules show genesis.rules", &[]).await?;
        let ports = self.configure(text(&rules["cluster_id"])).await?;
        let account = text(&rules["account"]);
        let payment = match &self.args.pay {
            Some(payee) => self.prepare_multisig(payee.trim()).await?,
            None => {
                let made = self.quorate("safe create --config alice.toml", &[]).await?;
                self.say(match made["made"] == true {
                    true => format!("the account {account} was created"),
                    false => format!("the account {account} exists"),
                });
                self.until_the_account_is_final().await?;
                let payee = text(&rules["members"][0]["chain_address"]);
                format!("--call {payee} --amount 0wei")
            }
        };
        let _nodes = TRUSTEES
            .iter()
            .map(|name| self.start(name))
            .collect::<Outcome<Vec<_>>>()?;

        let tx_id = format!("dry-run-{}", clock_ms() / 1000);
        let client = |i: usize| {
            let (name, port) = (TRUSTEES[i], ports[i]);
            format!(
                "--endpoint 127.0.0.1:{port} --cacert ca.crt --cert {name}-app.crt --key {name}-app.key"
            )
        };
        for (i, name) in TRUSTEES.iter().enumerate().take(2) {
            let vote = format!("vote {tx_id} {payment} --yes {}", client(i));
            self.when_started(&vote).await?;
            self.say(format!("{name} has voted for {tx_id}"));
        }
        let ballot = self
            .until_it_ends(&format!("status {tx_id} {}", client(0)))
            .await?;
        let (state, submission) = (text(&ballot["state"]), &ballot["submission"]);
        let (hash, block) = (
            text(&submission["chain_tx_hash"]),
            &submission["block_number"],
        );
        self.out.json_pretty(&json!({
            "account": account,
            "chain_id": self.args.network.as_ref().map_or(json!(self.args.chain_id), |it| json!(it)),
            "tx_id": tx_id,
            "state": state,
            "chain_tx_hash": hash,
            "block_number": block,
        }));
        if state != "CONFIRMED" {
            let why = format!("{tx_id} is {state}: {}", text(&ballot["reason"]));
            return Err(match is_open(&ballot) {
                true => self.timed_out(why),
                false => self.failed(why),
            });
        }
        let block = block
            .as_str()
            .map_or_else(|| block.to_string(), str::to_owned);
        let hash = text(&submission["transaction_hash"]);
        self.say(format!(
            "{tx_id} is CONFIRMED: transaction {hash} in block {block}"
        ));
        Ok(())
    }

    /// Makes keys, certificates and rules.
    async fn set_up(&self) -> Outcome {
        // An earlier run may have stopped halfway, for example at a wrong URL.
        let lacks = |file: &str| !self.dir.join(file).exists();
        if lacks("ca.crt") {
            self.quorate("certs init --cluster dry-run --dir .", &[])
                .await?;
        }
        let chain = self.chain.flag();
        for name in TRUSTEES {
            let steps = [
                (
                    format!("{name}-chain.key"),
                    format!("request --cluster dry-run --chain {chain}"),
                ),
                (format!("{name}.crt"), "sign".into()),
                (
                    format!("{name}-app.crt"),
                    format!("issue --name {name}-app"),
                ),
            ];
            for (_, step) in steps.iter().filter(|(file, _)| lacks(file)) {
                self.quorate(&format!("certs {step} --node-id {name} --dir ."), &[])
                    .await?;
            }
        }
        match self.chain {
            Chain::Bitcoin => self.found_on_bitcoin().await,
            _ => self.init("-o genesis.rules").await,
        }
    }

    /// Fails if an earlier run has made rules with another `call_gas` than the flag names.
    fn check_call_gas(&self) -> Outcome {
        let signed = rules::read(&self.dir.join("genesis.rules"))?
            .chain()
            .call_gas;
        if self.args.call_gas.is_none_or(|given| given == signed) {
            return Ok(());
        }
        let why = format!(
            "the rules in {} are from an earlier run, and guarantee each call {signed} gas",
            self.dir.display()
        );
        Err(Failure::usage(why).hint("give a new --dir, in which a new account is created"))
    }

    /// Takes a step that knows only one endpoint, at the first one that is available.
    async fn at_any_endpoint<T>(
        &self,
        mut step: impl AsyncFnMut(&str) -> Outcome<T>,
    ) -> Outcome<T> {
        let mut ended = step(&self.args.url).await;
        for url in &self.args.add_endpoint {
            if ended
                .as_ref()
                .is_err_and(|it| it.exit() == Exit::Unavailable)
            {
                ended = step(url).await;
            }
        }
        ended
    }

    /// Runs `rules init` with the network, an endpoint and these flags.
    async fn init(&self, flags: &str) -> Outcome {
        self.at_any_endpoint(async |url| self.init_at(url, flags).await)
            .await
    }

    async fn init_at(&self, url: &str, flags: &str) -> Outcome {
        let preset = self.place().fee_preset().map(|preset| preset.call_gas);
        let call_gas = self.args.call_gas.or(preset);
        // One process holds all keys, so the threshold protects nothing here.
        let init = format!("rules init --cluster dry-run --threshold 2 --yes --members . {flags}");
        let (args, path) = (&self.args, |it| absolute(it).display().to_string());
        let more = [
            ("chain", Some(self.chain.flag())),
            (
                "chain-id",
                args.network.is_none().then(|| args.chain_id.to_string()),
            ),
            ("network", args.network.clone()),
            ("fee-asset", args.fee_asset.clone()),
            ("call-gas", call_gas.map(|gas| gas.to_string())),
            ("endpoint", Some(url.to_owned())),
            ("rpc-ca-path", args.files.rpc_ca_path.as_deref().map(path)),
            (
                "rpc-cookie-path",
                args.files.rpc_cookie_path.as_deref().map(path),
            ),
        ];
        let more = more.map(|(flag, value)| Some(format!("--{flag}={}", value?)));
        let more = Vec::from_iter(more.into_iter().flatten());
        self.quorate(&init, &more).await.map(drop)
    }

    /// Fails unless the address in `--pay` can be paid.
    fn check_payee(&self, rules: &Rules) -> Outcome {
        let payee = self.args.pay.as_deref().unwrap_or_default().trim();
        let read = quorate_chains::payment_format(Some(rules)).address(payee);
        read.map(drop)
            .map_err(|why| Failure::named("BAD_ADDRESS", format!("--pay {payee:?}: {why}")))
    }

    /// Checks the chain, says which deposit is needed, and returns the flags of the vote.
    async fn prepare_multisig(&self, payee: &str) -> Outcome<String> {
        let (config, rules) = configured(&self.dir.join("alice.toml"))?;
        self.check_payee(&rules)?;
        let units = self.chain.profile().map_or(0, |it| it.test_units);
        let assets = quorate_chains::payment_format(Some(&rules)).assets();
        let amount = String::from_iter(assets.first().map(|it| it.write(units).replace(' ', "")));
        if needs_verified_creation(&rules) {
            self.quorate("chain create --config alice.toml", &[])
                .await?;
        }
        let signers = (self.chain == Chain::Solana).then_some("alice,bob");
        self.show(check(&config, &rules).await?);
        // On Bitcoin, the root was the deposit.
        if self.chain != Chain::Bitcoin && crate::notices::allows_funding(rules.chain()) {
            self.out.note(format!(
                "The payment waits until the account has money. Send a small deposit to {}",
                rules.chain().account
            ));
        }
        let plan = command!(
            "quorate chain recover plan --config alice.toml --to {} --signers {}",
            payee,
            signers
        );
        self.out.line(format!(
            "To get the rest of your deposit back after this run, run these commands in {}:\n  \
             {}\n  \
             quorate chain recover sign recovery.plan --config alice.toml\n  \
             quorate chain recover sign recovery.plan --config bob.toml\n  \
             quorate chain recover send recovery.plan --config alice.toml",
            self.dir.display(),
            plan.line()
        ));
        Ok(format!("--pay {payee} --amount {amount}"))
    }

    /// Repeats `chain check` until it finds the account, and shows what it found.
    async fn until_the_account_is_final(&self) -> Outcome {
        let (config, rules) = configured(&self.dir.join("alice.toml"))?;
        let began = Instant::now();
        loop {
            let found = check(&config, &rules).await?;
            let is_final = |it: &Finding| it.what == "account" && it.is.is_ok();
            let is_final = found.iter().any(is_final);
            if is_final || began.elapsed() > self.patience() {
                // The payment is the real test, so it is tried even if something looks wrong.
                self.show(found);
                if !is_final {
                    return Err(self.timed_out(format!(
                        "the account is not final after {} minutes",
                        self.args.minutes
                    )));
                }
                self.say("the account is final".into());
                return Ok(());
            }
            if began.elapsed() < 2 * LOOK {
                self.say("waiting until the account is final".into());
            }
            // One check takes about 50 requests, which a provider charges for.
            tokio::time::sleep((began.elapsed() / 4).clamp(2 * LOOK, 120 * LOOK)).await;
        }
    }

    /// Follows a ballot, and says whenever its reason changes.
    async fn until_it_ends(&self, status: &str) -> Outcome<Value> {
        let (began, mut told) = (Instant::now(), String::new());
        loop {
            let ballot = self.when_started(status).await?;
            if !is_open(&ballot) || began.elapsed() > self.patience() {
                return Ok(ballot);
            }
            let now = format!("{}: {}", text(&ballot["state"]), text(&ballot["reason"]));
            if now != told {
                self.say(now.clone());
                self.advise(&now);
                told = now;
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Runs a command that needs a node, which may still be starting.
    async fn when_started(&self, words: &str) -> Outcome<Value> {
        let began = Instant::now();
        loop {
            match self.quorate(words, &[]).await {
                Err(failure)
                    if failure.exit() == Exit::Unavailable && began.elapsed() < 120 * LOOK =>
                {
                    tokio::time::sleep(LOOK).await;
                }
                ended => return ended,
            }
        }
    }

    fn command(&self) -> Outcome<Command> {
        let mut command = Command::new(std::env::current_exe().map_err(Failure::failed)?);
        // Variables that are meant for a real node would override these trustees' files.
        let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in names.filter(|name| {
            name.starts_with("QUORATE_")
                || quorate_node::config::keys().any(|key| key.short_variable == Some(name))
        }) {
            command.env_remove(name);
        }
        command
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .kill_on_drop(true);
        Ok(command)
    }

    fn start(&self, name: &str) -> Outcome<Child> {
        let log = File::create(self.dir.join(format!("{name}.log"))).map_err(Failure::failed)?;
        let mut command = self.command()?;
        command.args(["run", "--config", &format!("{name}.toml")]);
        command
            .stdout(log.try_clone().map_err(Failure::failed)?)
            .stderr(log);
        command.spawn().map_err(Failure::failed)
    }

    /// Runs one of this program's commands, and returns its JSON output.
    async fn quorate(&self, words: &str, more: &[String]) -> Outcome<Value> {
        let mut command = self.command()?;
        command.args(words.split(' ')).args(more).arg("--json");
        let ended = command.output().await.map_err(Failure::failed)?;
        if ended.status.success() {
            return serde_json::from_slice(&ended.stdout).map_err(Failure::failed);
        }
        let said = String::from_utf8_lossy(&ended.stderr);
        let error: Value = said
            .lines()
            .rev()
            .find_map(|line| serde_json::from_str(line).ok())
            .unwrap_or_default();
        let why = error["error"]["message"].as_str().unwrap_or(said.trim());
        let name: Vec<_> = words.split(' ').take(2).collect();
        let mut message = format!("`{}` failed: {why}", name.join(" "));
        let report: Value = serde_json::from_slice(&ended.stdout).unwrap_or_default();
        let found = report["findings"].as_array().into_iter().flatten();
        for it in found.filter(|it| it["level"] != "good") {
            message += &format!("\n  {}: {}", text(&it["subject"]), text(&it["found"]));
        }
        let exit = match ended.status.code() == Some(Exit::Unavailable as i32) {
            true => Exit::Unavailable,
            false => Exit::Failed,
        };
        let hint = error["error"]["hint"]
            .as_str()
            .map_or_else(|| self.hint(), str::to_owned);
        Err(Failure::new(exit, message).hint(hint))
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(60 * self.args.minutes)
    }

    fn hint(&self) -> String {
        format!(
            "the trustees' files and their nodes' log output are in {}",
            self.dir.display()
        )
    }

    fn failed(&self, message: String) -> Failure {
        Failure::failed(message).hint(self.hint())
    }

    fn timed_out(&self, message: String) -> Failure {
        let hint = format!("{}. To wait for longer, give more --minutes", self.hint());
        Failure::failed(message).hint(hint)
    }

    /// Adds to a failure how its advice is followed in a dry run.
    fn advised(&self, failure: Failure) -> Failure {
        let hint = failure.advice().map_or_else(|| self.hint(), str::to_owned);
        let said = format!("{} {hint}", failure.message());
        match advice::for_message(&said, &self.dir) {
            Some(advice) => failure.hint(format!("{hint}. {advice}")),
            None => failure,
        }
    }

    /// Says how the advice in a message is followed in a dry run.
    fn advise(&self, message: &str) {
        if let Some(advice) = advice::for_message(message, &self.dir) {
            self.out.line(format!("hint: {advice}"));
        }
    }

    /// Prints the findings of `chain check`.
    fn show(&self, found: Vec<Finding>) {
        let faults = Vec::from_iter(found.iter().filter_map(|it| it.is.clone().err()));
        findings(found).print(self.out, true);
        self.advise(&faults.join("\n"));
    }

    fn say(&self, what: String) {
        self.out
            .line(format!("{:7} s  {what}", self.began.elapsed().as_secs()));
    }
}

fn is_open(ballot: &Value) -> bool {
    ["COLLECTING", "THRESHOLD_REACHED", "SUBMITTED"].contains(&text(&ballot["state"]))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
