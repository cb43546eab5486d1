//! `quorate setup accept` checks the cluster file, and completes the trustee's configuration.
//! Nothing of the file is installed before all of it has been checked.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use clap::Args;
use quorate_bitcoin_commands::{descriptor, root_steps};
use quorate_chains::genesis::make_genesis;
use quorate_crypto::read_member;
use quorate_node::config::Explained;
use quorate_node::run::keys::open_keys;
use quorate_protocol::chain_key::ChainKey;
use quorate_protocol::rules::Member;
use quorate_protocol::{Address, ClusterId, NodeId, Rules};
use quorate_tls::pki::{self, NodeFiles, Verify};
use quorate_tls::{Identity, TlsMaterial, TlsPaths};
use serde_json::json;

use super::account;
use super::home::{Home, renew_crl};
use crate::chains::{creation_step, deposit_address, profile};
use crate::commands::rules;
use crate::config_file::{self, path, text};
use crate::contexts::Contexts;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::handover;
use crate::output::Out;
use crate::prompt::or_ask;
use crate::setup_files::{ClusterFile, Invitation, SetupFile as _};

const EXAMPLES: &str = "\
Example:
  quorate setup accept treasury.cluster --cluster-id <64 hex digits>

Every trustee must accept the same cluster id, so compare it with all of them over a channel that
you trust. Otherwise the founder could give you rules in which it holds the others' keys.

Repeat the command with a newer cluster file to install a renewed TLS certificate or revocation
list. A running node needs no restart for that.";

/// Step 4, for each trustee: check the cluster file, and complete the configuration
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct AcceptArgs {
    /// The cluster file from the founder
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The cluster id that all trustees have agreed on [default: the one accepted earlier]
    #[arg(long, value_name = "HEX")]
    cluster_id: Option<ClusterId>,

    #[command(flatten)]
    home: Home,
}

pub(super) fn run(args: AcceptArgs, out: Out) -> Outcome {
    let cluster = ClusterFile::read(&args.file)?;
    let home = &args.home.of(cluster.account.as_ref())?;
    let name: NodeId = home
        .setting("node.node_id")
        .and_then(|it| it.parse().ok())
        .ok_or_else(|| {
            Failure::usage(format!(
                "cannot read node.node_id from {}",
                home.config().display()
            ))
            .hint("run `quorate setup join` first, as the same user and with the same --dir")
        })?;
    let (invitation, files) = (
        Invitation::read(&home.invitation())?,
        NodeFiles::in_dir(&home.file(""), &name),
    );
    let (_, own) = read_member(&files.member).map_err(Failure::failed)?;
    let pinned: Option<ClusterId> = home
        .setting("consensus.cluster_id")
        .and_then(|it| it.parse().ok());
    let question =
        "Which cluster id have all trustees agreed on? Get it in another way than the file.";
    let agreed = or_ask(out, args.cluster_id.or(pinned), "--cluster-id", question)?;

    let refuse = |why: String| {
        Failure::failed(format!("{} was not accepted: {why}", args.file.display())).hint(
            "tell all other trustees, and send no money to this cluster until you know the reason",
        )
    };
    let scratch = tempfile::tempdir().map_err(Failure::failed)?;
    let staged = Staged::write(scratch.path(), &cluster, &name)?;
    let rules = quorate_chains::genesis::read_rules(&staged.rules).map_err(refuse)?;
    if let Some(other) = pinned
        .into_iter()
        .chain([agreed])
        .find(|it| *it != rules.cluster_id())
    {
        return Err(refuse(format!(
            "its rules do not have the cluster id {other}"
        )));
    }
    check_rules(&rules, &invitation, &own).map_err(refuse)?;
    let peers = peers(&cluster, &rules, &name).map_err(refuse)?;
    if home.added.is_none() {
        let identity = Identity::node(&invitation.cluster, name.clone());
        staged
            .check_certificate(home, &files, &identity)
            .map_err(refuse)?;
        files::write_atomically(&files.clients_ca_crl, &files::read(&staged.lists)?)?;
        renew_crl(
            files.clients_ca_cert,
            files.clients_ca_key,
            files.clients_ca_crl,
        )?;
        files::write_atomically(&files.cert, &files::read(&staged.certificate)?)?;
    }
    files::write_atomically(&home.file("cluster.rules"), &cluster.rules)?;
    let mut settings = Vec::new();
    let known = config_file::get(&home.config(), "network.bootstrap_peers");
    if pinned.is_none() || known.is_none_or(|it| it.as_array().is_some_and(Vec::is_empty)) {
        settings.push(("network.bootstrap_peers".into(), peers.into()));
    }
    // This comes first, so that an added account can never start without its claims.
    let added = invitation
        .account
        .as_ref()
        .map(|it| account::register(home, it, agreed));
    let first_restarts = added.transpose()?.unwrap_or(false);
    if pinned.is_none() {
        settings.push(text("consensus.cluster_id", agreed));
        settings.push(path("consensus.rules_path", &home.file("cluster.rules")));
    }
    if !settings.is_empty() {
        config_file::set(&home.config(), &settings)?;
    }
    pin_in_contexts(home, agreed)?;
    let explained = Explained::load(Some(&home.config()), &[]).map_err(Failure::usage)?;
    let read_by_node = explained.files().into_iter().map(|(_, path)| path);
    home.hand_over(
        &explained.config.node.data_dir,
        read_by_node.chain([home.config()]),
    )?;
    let keys = open_keys(&explained.config, &rules).map_err(Failure::usage)?;
    print(
        out,
        home,
        &rules,
        keys.wallet.map(|it| it.id()),
        first_restarts,
    );
    Ok(())
}

/// Checks that these are the rules that the trustee was invited to.
fn check_rules(rules: &Arc<Rules>, invitation: &Invitation, own: &Member) -> Result<(), String> {
    if rules.member(&own.node_id) != Some(own) {
        return Err(format!(
            "its rules do not have your keys for {}",
            own.node_id
        ));
    }
    let genesis = rules.first();
    let is_as_invited = match &invitation.terms {
        None => {
            invitation.cluster_id == Some(rules.cluster_id().to_string())
                && invitation.is_on(rules.chain())
        }
        Some(terms) => {
            let params = terms.params(invitation);
            let expected = make_genesis(&params, genesis.records().into_values().collect());
            let names = genesis.members().map(|it| it.node_id.as_str());
            names.eq(&invitation.trustees) && expected.is_ok_and(|it| it == genesis.document())
        }
    };
    match is_as_invited {
        true => Ok(()),
        false => Err(
            "its trustees, threshold, chain, timeouts or first protocol differ from your \
             invitation. If the founder has sent a new invitation, read it and repeat `quorate \
             setup join`"
                .into(),
        ),
    }
}

/// The other members' addresses, as `network.bootstrap_peers` takes them.
fn peers(cluster: &ClusterFile, rules: &Rules, own: &NodeId) -> Result<Vec<String>, String> {
    let others = rules
        .members()
        .map(|it| &it.node_id)
        .filter(|it| *it != own);
    let known = others.filter_map(|name| Some((name, cluster.nodes.get(name.as_str())?)));
    known
        .map(|(name, node)| match Address::new(&node.address) {
            Ok(address) => Ok(format!("{name}@{address}")),
            Err(why) => Err(format!("the address of {name}: {why}")),
        })
        .collect()
}

/// The parts of a cluster file, as temporary files.
struct Staged {
    rules: PathBuf,
    certificate: PathBuf,
    crl: PathBuf,
    /// The trustee's revocation lists, together with the new one.
    lists: PathBuf,
}

impl Staged {
    fn write(dir: &Path, cluster: &ClusterFile, own: &NodeId) -> Outcome<Self> {
        let certificate = cluster
            .nodes
            .get(own.as_str())
            .map_or("", |it| &it.certificate);
        let stage =
            |name, bytes| files::write_atomically(&dir.join(name), bytes).map(|()| dir.join(name));
        Ok(Self {
            rules: stage("rules", &cluster.rules)?,
            certificate: stage("certificate", certificate.as_bytes())?,
            crl: stage("revocation-list", cluster.crl.as_bytes())?,
            lists: dir.join("revocation-lists"),
        })
    }

    /// Checks that the invitation's CA has certified this node's TLS key, and has not revoked it.
    fn check_certificate(
        &self,
        home: &Home,
        files: &NodeFiles,
        own: &Identity,
    ) -> Result<(), String> {
        let checked = || -> anyhow::Result<()> {
            let (ca, crl) = (home.file("ca.crt"), Some(self.lists.clone()));
            std::fs::copy(&files.clients_ca_crl, &self.lists)?;
            pki::adopt_crl(&self.crl, &ca, &self.lists)?;
            let facts = pki::verify(&Verify {
                cert: self.certificate.clone(),
                ca: ca.clone(),
                crl,
                now: SystemTime::now(),
            })?;
            anyhow::ensure!(facts.identity? == *own, "the certificate is not for {own}");
            let paths = TlsPaths {
                ca_cert: ca,
                clients_ca: None,
                node_cert: self.certificate.clone(),
                node_key: files.key.clone(),
                crl: None,
            };
            TlsMaterial::load(paths)?;
            Ok(())
        };
        checked().map_err(|why| {
            format!("your node's TLS certificate or the revocation list is unusable: {why}")
        })
    }
}

fn pin_in_contexts(home: &Home, cluster_id: ClusterId) -> Outcome {
    let path = Contexts::path()?;
    let mut all = Contexts::load(&path)?;
    for context in all
        .contexts
        .values_mut()
        .filter(|it| it.cacert == home.file("ca.crt"))
    {
        context.cluster_id = Some(cluster_id.to_string());
    }
    all.save(&path)
}

fn print(out: Out, home: &Home, rules: &Rules, wallet: Option<ChainKey>, first_restarts: bool) {
    let (config, account) = (home.config(), rules.settlement().account());
    let account = account.as_deref();
    out.json_pretty(&json!({
        "cluster_id": rules.cluster_id().to_string(), "config": config,
        "handover_segment": handover::json(rules),
        "account": account, "gas_wallet": wallet.map(|it| it.to_string()),
    }));
    rules::print_text(out, rules);
    let config = config.display();
    let mut steps =
        vec!["Tell all other trustees that you have accepted this cluster id.".to_owned()];
    steps.extend(rules.handover_segment().map(|_| handover::COMPARE.into()));
    let gas = profile(rules.chain().kind()).and_then(|it| it.gas_money.zip(wallet));
    steps.extend(gas.map(|(money, it)| format!("Send {money} to your gas wallet, {it}")));
    steps.extend(
        creation_step(rules, &config).map(|it| format!("One trustee creates the account: {it}")),
    );
    steps.extend(descriptor(rules).map(|_| {
        "Keep the descriptor with the backup of your chain key, because spending needs the public \
         keys of all trustees."
            .into()
    }));
    steps.extend(first_restarts.then(|| {
        "When it is your turn, restart the node of your first account, so that the two nodes pay no id twice.".into()
    }));
    steps.push(match (home.is_system(), &home.added) {
        (true, None) => "Start your node: systemctl enable --now quorate".into(),
        (true, Some((name, _))) => {
            format!("Start this account's node: systemctl enable --now quorate@{name}")
        }
        (false, _) => format!("Start your node: quorate run --config {config}"),
    });
    steps.extend(home.added.as_ref().map(|(name, _)| {
        let address = home.setting("node.advertise_addr").unwrap_or_default();
        format!(
            "Let the other trustees reach {address}. From now on commands need --account or \
             QUORATE_ACCOUNT, so change your scripts. Write a policy and an address book for this account, which has no limits until then. Commands reach it with --account {name}"
        )
    }));
    steps.extend((rules.chain().adopted && rules.epoch() == 1).then(|| {
        format!(
            "One after the other, all trustees accept the Safe: quorate safe adopt --config {config}. Its \
             owners execute the last trustee's file when all nodes run"
        )
    }));
    steps.extend(root_steps(rules, &config));
    steps.push("When the other nodes run too, check your node: quorate doctor".into());
    steps.extend(
        account.map(|_| format!("Check the account: quorate chain check --config {config}")),
    );
    steps.extend(
        deposit_address(rules)
            .filter(|_| !rules.chain().adopted)
            .map(|it| format!("Only when every trustee has come this far, send money to {it}")),
    );
    out.line("The rules have your keys and match your invitation. Next:");
    for (number, step) in (1..).zip(steps) {
        out.line(format!("  {number}. {step}"));
    }
}
