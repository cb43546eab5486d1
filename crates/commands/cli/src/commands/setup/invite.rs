//! `quorate setup invite` creates the cluster CA and the invitation.

mod all;

use std::collections::BTreeSet;
use std::str::FromStr;

use clap::{ArgGroup, Args};
use quorate_chains::CHAINS;
use quorate_chains::genesis::{GenesisParams, make_genesis};
use quorate_crypto::member::make_ed25519_record;
use quorate_crypto::{Ed25519Verifier, EthereumKey, SigningKey, make_member_record};
use quorate_ethereum_commands::adopt::for_invitation;
use quorate_pbft::{MAX_MEMBERS, quorum};
use quorate_protocol::chain_key::Curve;
use quorate_protocol::rules::FIRST_PROTOCOL;
use quorate_protocol::words::weak_threshold;
use quorate_protocol::{NodeId, Rules, command};
use quorate_review::start_warning;
use quorate_tls::pki;
use serde_json::json;

use super::{account, in_force};
use crate::chains::{Chain, NetworkArgs, Place, confirm_threshold};
use crate::commands::rules;
use crate::commands::rules::init::{Dissent, PolicyArgs, Protocol, Silence};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::notices;
use crate::output::Out;
use crate::prompt::or_ask;
use crate::setup_dirs::Founder;
use crate::setup_files::{AccountNames, Envelope, Invitation, SetupFile as _, Terms, account_name};

const EXAMPLES: &str = "\
Examples:
  quorate setup invite --cluster treasury --trustees alice,bob,carol,dave,erin --threshold 4 \\
    --on ethereum:11155111 --rpc-url https://sepolia.example.org/KEY
  quorate setup invite --cluster vault --trustees alice,bob,carol,dave --threshold 3 \\
    --on bitcoin:signet --rpc-url bitcoin=https://signet.example.org/KEY \\
    --on hub=cosmos:cosmoshub --rpc-url hub=https://cosmos.example.org/KEY
  quorate setup invite --cluster treasury --trustees alice,bob,carol,dave --threshold 3 \\
    --chain-id 1 --rpc-url https://mainnet.example.org/KEY --safe 0xYOUR_SAFE
  quorate setup invite --cluster oracle --trustees a,b,c,d -t 3 --on none
Later:
  quorate setup invite --trustees frank         invite a trustee to the existing cluster
  quorate setup invite --on base=ethereum:8453 --rpc-url https://base.example.org/KEY
                                                add an account for the same trustees
  quorate setup invite --take-over              become the founder, with a new cluster CA";

/// Step 1, for the founder: write the invitation for the trustees
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("adds").args(["account", "on"]))]
pub(super) struct InviteArgs {
    /// The cluster's name: 1 to 63 characters from a-z 0-9 -
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,

    /// The names of the trustees, including your own
    #[arg(long, value_name = "NAME,…")]
    trustees: Option<Names>,

    /// How many trustees must agree
    #[arg(short, long, value_name = "T")]
    threshold: Option<u32>,

    /// An account, as in ethereum:1, bitcoin:signet, hub=cosmos:cosmoshub or none. Repeat the flag for
    /// each account. --chain-id and --network list the networks
    #[arg(long, value_name = "[NAME=]CHAIN:NETWORK", conflicts_with_all = ["chain", "chain_id", "network", "safe"])]
    on: Vec<all::On>,

    /// Become the founder of the cluster in which you are a trustee, with a new cluster CA
    #[arg(long, conflicts_with = "account")]
    take_over: bool,

    #[command(flatten)]
    policy: PolicyArgs,

    #[command(flatten)]
    founder: Founder,

    /// The name that the existing account gets when a second one is added [default: its chain's name, or main]
    #[arg(long, value_name = "NAME", requires = "adds", value_parser = account_name)]
    first_account: Option<String>,

    #[command(flatten)]
    network: NetworkArgs,

    /// An endpoint with which the network is checked. It is not stored or sent
    #[arg(
        long,
        value_name = "[ACCOUNT=]URL",
        env = "QUORATE_RPC_URL",
        hide_env_values = true
    )]
    rpc_url: Vec<String>,

    /// On Ethereum, adopt this existing Safe instead of creating one
    #[arg(long, value_name = "0xADDRESS", requires = "chain_id")]
    safe: Option<String>,

    /// The nonce with which the Safe's owners will hand it over [default: the Safe's next nonce]
    #[arg(long, value_name = "N", requires = "safe")]
    safe_nonce: Option<u32>,

    /// The terms that are common to all accounts came from questions, and not from flags.
    #[arg(skip)]
    has_answers: bool,
}

#[derive(Clone, Debug)]
struct Names(BTreeSet<String>);

impl FromStr for Names {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut names = BTreeSet::new();
        for name in text.split([',', ' ']).filter(|name| !name.is_empty()) {
            NodeId::new(name).map_err(|why| format!("{name:?}: {why}"))?;
            if name == "ca" {
                return Err("the name ca is taken by the files of the cluster CA".into());
            }
            if !names.insert(name.to_owned()) {
                return Err(format!("{name} is named twice"));
            }
        }
        match names.len() {
            1..=MAX_MEMBERS => Ok(Self(names)),
            _ => Err(format!("name 1 to {MAX_MEMBERS} trustees")),
        }
    }
}

impl InviteArgs {
    /// Whether the flags say where the cluster pays.
    fn names_place(&self) -> bool {
        matches!(self.network.place(), Ok(Some(it)) if it.lacks_network().is_none())
    }

    /// Whether a term has no flag, so that the founder is asked for it.
    fn lacks_terms(&self) -> bool {
        self.trustees.is_none() || self.cluster.is_none() || self.threshold.is_none()
    }

    /// The cluster's name, and the threshold for `n` trustees.
    fn ask_for_terms(&self, n: usize, out: Out) -> Outcome<(String, u32)> {
        let cluster = or_ask(
            out,
            self.cluster.clone(),
            "--cluster",
            "What is the cluster's name?",
        )?;
        let question = format!(
            "How many of the {n} trustees must agree? {} is recommended.",
            (2 * n).div_ceil(3)
        );
        Ok((
            cluster,
            or_ask(out, self.threshold, "--threshold", &question)?,
        ))
    }

    fn ask_for_place(&self, out: Out) -> Outcome<Place> {
        let question = "Which network does the cluster pay on? Give 1 for Ethereum mainnet, 11155111 \
                        for Sepolia, bitcoin, testnet4 or signet for Bitcoin, cosmos, solana, or none.";
        let mut place = or_ask(out, self.network.place()?, "--chain-id", question)?;
        if place.0 == Chain::Ledger {
            let why = "independent trustees cannot share the embedded ledger";
            return Err(Failure::usage(why).hint("try it with `quorate dev`"));
        }
        if let Some(it) = place.lacks_network() {
            let question = format!("Which network of {} is it? Give {}.", place.0, it.networks);
            place.1 = or_ask(out, None, it.network_flag, &question)?;
        }
        place.0.check_flags(&[("--safe", self.safe.is_some())])?;
        Ok(place)
    }
}

/// Names an added account, and gives it the trustees and the threshold of the first.
fn inherit(args: &mut InviteArgs) -> Outcome<Option<AccountNames>> {
    let known = args.founder.first_name();
    let is_founding = args.threshold.is_some() || args.trustees.is_none() || args.names_place();
    args.founder
        .account
        .take_if(|it| !is_founding && known.as_ref() == Some(it));
    let Some(name) = args.founder.account.clone() else {
        return Ok(None);
    };
    let rules = rules::read(&args.founder.first().rules()).map_err(|it| {
        it.hint("an account is added to trustees whose set-up is finished. Run this command where you ran `setup finish`, or leave out --account")
    })?;
    let usual = Invitation::read(&args.founder.first().invitation())?.usual_name();
    let first = args
        .first_account
        .clone()
        .or(known.clone())
        .unwrap_or(usual);
    if first == name || known.as_ref().is_some_and(|it| *it != first) {
        return Err(Failure::usage(format!("the existing account is named {}", known.unwrap_or(first)))
            .hint("choose another name with --account. The first account that you add can name the existing one with --first-account"));
    }
    if args.cluster.get_or_insert(rules.cluster_name().into()) != rules.cluster_name() {
        return Err(is_taken(&args.founder, rules.cluster_name()));
    }
    if is_founding || !args.founder.rules().exists() {
        args.trustees.get_or_insert(Names(all::members(&rules)));
        args.threshold.get_or_insert(rules.threshold() as u32);
        args.policy.protocol.get_or_insert(Protocol::Latest);
    }
    Ok(Some(AccountNames { name, first }))
}

const WHO: &str = "Which trustees do you invite? Give short lower-case names, separated by commas.";

/// An invitation that is a single document.
async fn to_one_account(args: &mut InviteArgs, out: Out) -> Outcome<Invitation> {
    let account = inherit(args)?;
    let Names(trustees) = or_ask(out, args.trustees.clone(), "--trustees", WHO)?;
    let (founder, is_finished) = (&args.founder, args.founder.rules().exists());
    if is_finished && args.threshold.is_none() {
        if founder.account.is_none() && founder.each().len() > 1 {
            out.note("warning: this invitation is only for the first account. For all, add --all-accounts");
        }
        return to_existing_cluster(args, trustees);
    }
    let invitation = to_new_cluster(args, trustees, account, out).await?;
    if !founder.first().rules().exists() && founder.list().exists() {
        std::fs::remove_file(founder.list()).map_err(Failure::failed)?;
    }
    Ok(invitation)
}

pub(super) async fn run(mut args: InviteArgs, out: Out) -> Outcome {
    let (founder, dir) = (&args.founder, args.founder.founder_dir.display());
    if args.take_over {
        let had_ca = pki::cluster_ca_cert(&founder.founder_dir).exists();
        in_force::take_over(founder)?;
        if had_ca {
            out.note(format!(
                "warning: the CA in {dir} was kept. For another CA, give a new --founder-dir"
            ));
        }
    }
    in_force::refresh(founder, out).await?;
    let is_finished = founder.first().rules().exists();
    if !is_finished && args.cluster.is_none() && founder.home.pinned().is_some() {
        out.note(format!(
            "warning: {dir} has no cluster, so this command begins a new one. For the cluster that \
             you have, give its --founder-dir, or --take-over if its founder has left"
        ));
    }
    let is_usual = is_finished
        && founder.list().exists()
        && founder.account.is_none()
        && args.threshold.is_none();
    let all = match is_usual || founder.all_accounts || args.take_over || !args.on.is_empty() {
        true => all::invite(args.clone(), out).await?,
        false => Envelope::new(None, vec![to_one_account(&mut args, out).await?]),
    };
    let invitation = &all.accounts[0];
    let file = all.save(&invitation.cluster, "invitation")?;
    out.json_pretty(&json!({
        "invitation": file,
        "trustees": invitation.trustees,
        "first_protocol": invitation.terms.as_ref().map(Terms::starts_with),
    }));
    if invitation.terms.is_some() && invitation.named_protocol().is_none() {
        args.policy.note_old_protocol(out);
    }
    for account in &all.accounts {
        out.line(account.summary());
        notices::warn(out, &account.target());
    }
    // Only a new account or a new CA needs the present trustees.
    let newcomers = args
        .trustees
        .filter(|_| all.is_whole() && args.on.is_empty() && !args.take_over);
    out.line(format!(
        "The cluster CA is in {}. Keep that directory private, and back it up.\n\
         Next, send {file} to {}. Each of them runs this on its own server:\n  {}",
        files::absolute(&args.founder.founder_dir).display(),
        newcomers.map_or(invitation.names(), |it| Vec::from_iter(it.0).join(", ")),
        command!("quorate setup join {}", file).line()
    ));
    Ok(())
}

fn is_taken(founder: &Founder, cluster: &str) -> Failure {
    Failure::usage(format!(
        "{} belongs to the cluster {cluster}, which has other terms",
        founder.founder_dir.display()
    ))
    .hint(
        "to add a trustee, give only --trustees. To change that cluster, follow \
         docs/operate/rules.md. To pay on another chain too, give --on NAME=CHAIN:NETWORK with a \
         new name. To found another cluster, give another --founder-dir",
    )
}

/// Refuses flags that contradict the existing cluster.
fn check_terms(args: &InviteArgs, first: &Invitation) -> Outcome {
    let (flags, place, target) = (&args.network, first.place(), first.target());
    let is_elsewhere = |it: Place| it.0 != place.0 || !it.1.is_empty() && it != place;
    if args.cluster.as_ref().is_some_and(|it| *it != first.cluster)
        || flags.place()?.is_some_and(is_elsewhere)
        || args.safe.is_some()
        || flags
            .confirmations
            .is_some_and(|it| it != target.confirmations)
        || flags.first_block.is_some_and(|it| it != target.first_block)
        || args
            .policy
            .protocol
            .is_some_and(|it| it.named().is_some() != first.named_protocol().is_some())
    {
        return Err(is_taken(&args.founder, &first.cluster));
    }
    flags.check(place.0)
}

fn to_existing_cluster(args: &InviteArgs, trustees: BTreeSet<String>) -> Outcome<Invitation> {
    let first = Invitation::read(&args.founder.invitation())?;
    if args.on.is_empty() {
        check_terms(args, &first)?;
    }
    let cluster_id = Some(rules::read(&args.founder.rules())?.cluster_id().to_string());
    Ok(Invitation {
        trustees,
        cluster_id,
        terms: None,
        ca: files::read_text(&pki::cluster_ca_cert(&args.founder.founder_dir))?,
        ..first
    })
}

fn was_asked(args: &InviteArgs) -> bool {
    args.has_answers || args.lacks_terms() || !args.names_place()
}

/// The `call_gas` that replaces the default. As with [`named_protocol`], only a founder who was asked
/// gets one: that of its earlier invitation, or else the one that fits the network.
fn chosen_call_gas(args: &InviteArgs, place: &Place) -> Option<u64> {
    if !was_asked(args) {
        return None;
    }
    let preset = place.fee_preset()?;
    match Invitation::read(&args.founder.invitation()) {
        Ok(earlier) if earlier.place() == *place => earlier.terms?.call_gas,
        _ => Some(preset.call_gas),
    }
}

/// The version that the genesis will name. A command line that gives all terms always makes the
/// same genesis. A founder who was asked gets the latest version, or that of its earlier invitation,
/// with which trustees may have joined already.
fn named_protocol(args: &InviteArgs) -> Option<u32> {
    match args.policy.protocol {
        None if was_asked(args) => Invitation::read(&args.founder.invitation())
            .map_or(Protocol::Latest.named(), |it| it.named_protocol()),
        given => given?.named(),
    }
}

async fn to_new_cluster(
    args: &InviteArgs,
    trustees: BTreeSet<String>,
    account: Option<AccountNames>,
    out: Out,
) -> Outcome<Invitation> {
    let (founder, policy, n) = (&args.founder, &args.policy, trustees.len());
    let (cluster, threshold) = args.ask_for_terms(n, out)?;
    let place = args.ask_for_place(out)?;
    let (mut flags, mut url) = (args.network.clone(), String::new());
    // Trustees may have joined with the earlier invitation, so a repetition must not differ.
    if let Ok(earlier) = Invitation::read(&founder.invitation())
        && earlier.place() == place
        && place.0.takes("--first-block")
    {
        flags
            .first_block
            .get_or_insert(earlier.target().first_block);
    }
    if flags.call_gas.is_none()
        && let Some(call_gas) = chosen_call_gas(args, &place)
    {
        flags.call_gas = Some(call_gas);
        out.note(format!(
            "note: each call gets {call_gas} gas on this network. If your contract calls need more, \
             repeat the command with --call-gas"
        ));
    }
    let ask = || {
        let question = format!("What is the URL of an endpoint of {} {}?", place.0, place.1);
        let given = account::value_for(("--rpc-url", &args.rpc_url), "", &[], &[""])?;
        url = or_ask(out, given, "--rpc-url", &question)?;
        Ok(url.clone())
    };
    let target = flags.target(&place, (threshold, n), ask, out).await?;
    let mut invitation = Invitation {
        cluster,
        trustees,
        account,
        ..Invitation::on(place.0, &target)
    };
    let endpoint = (&*url, flags.files.rpc_ca_path.as_deref());
    let safe = match args.safe.as_ref().zip(invitation.chain_id) {
        Some((safe, id)) => Some(for_invitation((safe, args.safe_nonce), endpoint, id, out).await?),
        None => None,
    };
    let mut terms = Terms {
        threshold,
        dissent_aborts: policy.dissent == Dissent::Abort,
        silence_bans: policy.silence == Silence::Ban,
        vote_timeout_ms: policy.vote_timeout_ms,
        settle_window_ms: policy.settle_window_ms,
        clock_skew_ms: policy.clock_skew_ms,
        call_gas: place.0.takes("--call-gas").then_some(target.call_gas),
        first_protocol: named_protocol(args),
        safe,
    };
    let rules = rehearse(&terms.params(&invitation), &invitation)
        .map_err(|why| Failure::usage(format!("no cluster can have these terms: {why}")))?;
    let t = threshold as usize;
    // No release with an older protocol can read such a genesis anyway.
    if rules.settlement().implied_protocol() > FIRST_PROTOCOL {
        terms.first_protocol = Protocol::Latest.named();
    }
    let fragile = (t.max(quorum(n)) == n).then(|| {
        format!("with {t} of {n} trustees and PBFT, the cluster stops whenever one node is down")
    });
    let warnings = [weak_threshold(t, n), start_warning(&rules), fragile];
    for warning in warnings.into_iter().flatten() {
        out.note(format!("warning: {warning}"));
    }
    confirm_threshold(&rules, flags.yes, out)?;
    (invitation.ca, invitation.terms) = (founder.ca(&invitation.cluster)?, Some(terms));
    if founder.invitation().exists() {
        let earlier = Invitation::read(&founder.invitation())?;
        if earlier.cluster != invitation.cluster
            || founder.rules().exists() && earlier != invitation
        {
            return Err(is_taken(founder, &earlier.cluster));
        }
    }
    invitation.write(&founder.invitation())?;
    Ok(invitation)
}

/// Makes a genesis with throwaway keys, so that invalid terms fail before anybody has joined.
fn rehearse(params: &GenesisParams, invitation: &Invitation) -> anyhow::Result<Rules> {
    let (curve, mut records) = (invitation.chain().curve(), Vec::new());
    for name in &invitation.trustees {
        let (cluster, name) = (&params.cluster_name, &name.parse()?);
        let (vote, node) = (&SigningKey::generate()?, &SigningKey::generate()?);
        records.push(match curve {
            Some(Curve::Ed25519) => {
                make_ed25519_record(cluster, name, [vote, node, &SigningKey::generate()?])?
            }
            _ => make_member_record(
                cluster,
                name,
                vote,
                node,
                curve.and(Some(&EthereumKey::generate()?)),
            )?,
        });
    }
    let document = make_genesis(params, records)?;
    Ok(Rules::genesis(&document, CHAINS, &Ed25519Verifier)?)
}
