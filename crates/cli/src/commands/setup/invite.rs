//! `quorate setup invite` creates the cluster CA and the invitation.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use quorate_chains::genesis::{GenesisParams, make_genesis};
use quorate_crypto::{EthereumKey, SigningKey, make_member_record};
use quorate_ethereum_commands::init::check_payments;
use quorate_pbft::{MAX_MEMBERS, quorum};
use quorate_protocol::NodeId;
use quorate_protocol::words::weak_threshold;
use quorate_tls::pki::{self, InitCa, Validity};
use serde_json::json;

use super::home::Founder;
use crate::commands::rules;
use crate::commands::rules::init::{Dissent, PolicyArgs, Protocol, Silence};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::Out;
use crate::prompt::or_ask;
use crate::setup_files::{Invitation, SetupFile as _, Terms};

const EXAMPLES: &str = "\
Examples:
  quorate setup invite --cluster treasury --trustees alice,bob,carol,dave,erin --threshold 4 \\
    --protocol latest --chain-id 11155111 --rpc-url https://sepolia.example.org/KEY
  quorate setup invite --cluster oracle --trustees a,b,c,d -t 3 --protocol latest --chain-id none
  quorate setup invite --trustees frank         later: invite a trustee to the existing cluster";

/// Step 1, for the founder: write the invitation for the trustees
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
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

    /// The network to pay on: 1 for Ethereum mainnet, 11155111 for Sepolia, or `none` for a cluster
    /// that only issues decision certificates
    #[arg(long, value_name = "N|none")]
    chain_id: Option<ChainId>,

    /// An endpoint of that network, for a simulated first payment. It is not stored or sent
    #[arg(
        long,
        value_name = "URL",
        env = "QUORATE_RPC_URL",
        hide_env_values = true
    )]
    rpc_url: Option<String>,

    /// CA certificates for that endpoint, if the system does not already trust its CA
    #[arg(long, value_name = "FILE", env = "QUORATE_RPC_CA_PATH")]
    rpc_ca_path: Option<PathBuf>,

    /// The gas that each call is guaranteed to get, from 100000 to 10000000
    #[arg(long, value_name = "GAS", default_value_t = 1_000_000)]
    call_gas: u64,

    #[command(flatten)]
    policy: PolicyArgs,

    #[command(flatten)]
    founder: Founder,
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

#[derive(Clone, Copy, Debug)]
struct ChainId(Option<u64>);

impl FromStr for ChainId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(id) => Ok(Self(Some(id))),
            Err(_) if text == "none" => Ok(Self(None)),
            Err(_) => Err("give a number, or none"),
        }
    }
}

pub(super) async fn run(args: InviteArgs, out: Out) -> Outcome {
    let question =
        "Which trustees do you invite? Give short lower-case names, separated by commas.";
    let Names(trustees) = or_ask(out, args.trustees.clone(), "--trustees", question)?;
    let invitation = match args.founder.rules().exists() && args.threshold.is_none() {
        true => to_existing_cluster(&args, trustees)?,
        false => to_new_cluster(&args, trustees, out).await?,
    };
    let file = format!("{}.invitation", invitation.cluster);
    invitation.write(file.as_ref())?;
    out.json_pretty(&json!({
        "invitation": file,
        "trustees": invitation.trustees,
        "first_protocol": invitation.terms.as_ref().map(Terms::starts_with),
    }));
    if invitation.terms.is_some() && invitation.named_protocol().is_none() {
        args.policy.note_old_protocol(out);
    }
    out.line(invitation.summary());
    out.line(format!(
        "The cluster CA is in {}. Keep that directory private, and back it up.\n\
         Next, send {file} to {}. Each of them runs this on its own server:\n  \
         quorate setup join {file}",
        files::absolute(&args.founder.founder_dir).display(),
        invitation.names()
    ));
    Ok(())
}

fn is_taken(founder: &Founder, cluster: &str) -> Failure {
    Failure::usage(format!(
        "{} belongs to the cluster {cluster}, which has other terms",
        founder.founder_dir.display()
    ))
    .hint(
        "to add a trustee, give only --trustees. To change that cluster, use `quorate rules \
         propose`. To found another cluster, give another --founder-dir",
    )
}

fn to_existing_cluster(args: &InviteArgs, trustees: BTreeSet<String>) -> Outcome<Invitation> {
    let first = Invitation::read(&args.founder.invitation())?;
    if args.cluster.as_ref().is_some_and(|it| *it != first.cluster)
        || args.chain_id.is_some_and(|it| it.0 != first.chain_id)
        || args
            .policy
            .protocol
            .is_some_and(|it| it.named().is_some() != first.named_protocol().is_some())
    {
        return Err(is_taken(&args.founder, &first.cluster));
    }
    let cluster_id = Some(rules::read(&args.founder.rules())?.cluster_id().to_string());
    Ok(Invitation {
        trustees,
        cluster_id,
        terms: None,
        ..first
    })
}

/// The version that the genesis will name. A command line that gives all terms always makes the
/// same genesis. A founder who was asked gets the latest version, or that of its earlier invitation,
/// with which trustees may have joined already.
fn named_protocol(args: &InviteArgs) -> Option<u32> {
    let was_asked = args.trustees.is_none()
        || args.cluster.is_none()
        || args.threshold.is_none()
        || args.chain_id.is_none();
    match args.policy.protocol {
        None if was_asked => Invitation::read(&args.founder.invitation())
            .map_or(Protocol::Latest.named(), |it| it.named_protocol()),
        given => given?.named(),
    }
}

async fn to_new_cluster(
    args: &InviteArgs,
    trustees: BTreeSet<String>,
    out: Out,
) -> Outcome<Invitation> {
    let (founder, policy, n) = (&args.founder, &args.policy, trustees.len());
    let cluster = or_ask(
        out,
        args.cluster.clone(),
        "--cluster",
        "What is the cluster's name?",
    )?;
    let question = format!(
        "How many of the {n} trustees must agree? {} is recommended.",
        (2 * n).div_ceil(3)
    );
    let threshold = or_ask(out, args.threshold, "--threshold", &question)?;
    let question = "Which network does the cluster pay on? Give 1 for Ethereum mainnet, 11155111 \
         for Sepolia, or none.";
    let ChainId(chain_id) = or_ask(out, args.chain_id, "--chain-id", question)?;
    let terms = Terms {
        threshold,
        dissent_aborts: policy.dissent == Dissent::Abort,
        silence_bans: policy.silence == Silence::Ban,
        vote_timeout_ms: policy.vote_timeout_ms,
        settle_window_ms: policy.settle_window_ms,
        clock_skew_ms: policy.clock_skew_ms,
        call_gas: chain_id.map(|_| args.call_gas),
        first_protocol: named_protocol(args),
    };
    rehearse(
        &terms.params(&cluster, chain_id),
        &trustees,
        chain_id.is_some(),
    )
    .map_err(|why| Failure::usage(format!("no cluster can have these terms: {why}")))?;
    let t = threshold as usize;
    if let Some(chain_id) = chain_id {
        let url = or_ask(
            out,
            args.rpc_url.clone(),
            "--rpc-url",
            "What is the URL of an endpoint of that network?",
        )?;
        check_payments(
            (&url, args.rpc_ca_path.as_deref()),
            chain_id,
            args.call_gas,
            t,
            out,
        )
        .await?;
    }
    let fragile = (t.max(quorum(n)) == n).then(|| {
        format!("with {t} of {n} trustees and PBFT, the cluster stops whenever one node is down")
    });
    for warning in weak_threshold(t, n).into_iter().chain(fragile) {
        out.note(format!("warning: {warning}"));
    }
    let ca = pki::cluster_ca_cert(&founder.founder_dir);
    if !ca.exists() {
        let init = InitCa {
            dir: founder.founder_dir.clone(),
            cluster_name: cluster.clone(),
            validity: Validity::authority(),
        };
        pki::init_cluster_ca(&init).map_err(Failure::failed)?;
    }
    let invitation = Invitation {
        cluster,
        trustees,
        chain_id,
        cluster_id: None,
        ca: files::read_text(&ca)?,
        terms: Some(terms),
    };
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
fn rehearse(
    params: &GenesisParams,
    trustees: &BTreeSet<String>,
    on_ethereum: bool,
) -> anyhow::Result<()> {
    let mut records = Vec::new();
    for name in trustees {
        let (vote, node) = (SigningKey::generate()?, SigningKey::generate()?);
        let chain = on_ethereum.then(EthereumKey::generate).transpose()?;
        records.push(make_member_record(
            &params.cluster_name,
            &name.parse()?,
            &vote,
            &node,
            chain.as_ref(),
        )?);
    }
    make_genesis(params, records)?;
    Ok(())
}
