//! Creates the files of a local cluster (keys, TLS certificates, genesis and configurations), or
//! reuses the files of an existing cluster.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use quorate_chain_ledger::ChainKey;
use quorate_chains::genesis::{GenesisParams, init_rules, read_genesis};
use quorate_crypto::member::{make_ed25519_record, write_member};
use quorate_crypto::{EthereumKey, SigningKey, file, make_member_record};
use quorate_protocol::{NodeId, Rules, command};
use quorate_telemetry::LogHandle;
use quorate_testkit::devnet::Devnet;
use quorate_tls::pki;

use super::btcd;
use super::certificates;
use super::chain::Software;
use super::company;
use super::ethereum;
use super::layout::{Layout, node_ids};
use super::payments;
use super::ports::{Claim, Ports, ports};
use crate::failure::{Failure, Outcome};
use crate::files::write_atomically;

/// The settings of a local cluster. A missing setting is taken from the existing cluster, or has a
/// default.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// Where it goes.
    pub(crate) dir: PathBuf,
    /// N; 5 for a new cluster.
    pub(crate) nodes: Option<usize>,
    /// t; two thirds of N, rounded up, for a new cluster.
    pub(crate) threshold: Option<usize>,
    /// The first node's port, the others follow, and those for health and metrics a
    /// hundred above; 0 for any that are free.
    pub(crate) base_port: u16,
    /// Milliseconds to vote; the protocol's default for a new cluster.
    pub(crate) vote_timeout_ms: Option<u64>,
    /// Milliseconds between threshold and reservation; likewise.
    pub(crate) settle_window_ms: Option<u64>,
    /// Makes a new cluster's signing keys reproducible, and therefore insecure.
    pub(crate) seed: Option<String>,
    /// The log of this process, which nodes inside share.
    pub(crate) log: Option<LogHandle>,
    /// What the nodes log.
    pub(crate) log_level: String,
    /// Where etcd is, if it keeps the log; else the log is a file.
    pub(crate) etcd: Option<Vec<String>>,
    /// Where its chain's node answers, if it pays there; else on the embedded ledger.
    pub(crate) rpc_url: Option<String>,
    /// The software that answers there.
    pub(crate) software: Option<Software>,
    /// Gives a new cluster assets on the embedded ledger, and sample files.
    pub(crate) payments: bool,
    /// Makes a new cluster the sample company's, with its trustees, assets and files.
    pub(crate) company: bool,
    /// The chains of all accounts, if the trustees run several. The first account is in `dir`.
    pub(crate) accounts: Vec<Software>,
}

impl Plan {
    /// Five trustees, four of whom decide, as the protocol's defaults have it.
    pub(crate) fn five(dir: PathBuf) -> Self {
        Self {
            dir,
            nodes: Some(5),
            threshold: Some(4),
            base_port: 0,
            vote_timeout_ms: None,
            settle_window_ms: None,
            seed: None,
            log: None,
            log_level: "error".into(),
            etcd: None,
            rpc_url: None,
            software: None,
            payments: false,
            company: false,
            accounts: Vec::new(),
        }
    }

    /// Where the files of this account are.
    pub(crate) fn layout(&self) -> Layout {
        let first = Layout::new(self.dir.clone());
        let added = self
            .software
            .filter(|it| self.accounts.first().is_some_and(|first| first != it));
        added.map_or(first.clone(), |it| first.added(it.flag()))
    }
}

/// A local cluster's files.
#[derive(Debug)]
pub(crate) struct Built {
    /// Where they are.
    pub(crate) layout: Layout,
    /// The genesis.
    pub(crate) rules: Rules,
    /// The trustees with the ports of their nodes.
    pub(crate) nodes: Vec<(NodeId, Ports)>,
    /// They were there already.
    pub(crate) continued: bool,
    /// Its keys come from a seed: everybody who knows it has them.
    pub(crate) seeded: bool,
    /// Where etcd is, if it keeps the log.
    pub(crate) etcd: Option<Vec<String>>,
    /// Where its chain's node answers, if it pays there.
    pub(crate) rpc_url: Option<String>,
    /// Stops another process from running this cluster at the same time.
    _lock: File,
    _claims: Vec<Claim>,
}

/// Creates the cluster's files, or reuses the existing ones.
///
/// # Errors
/// When a file or port is unavailable, or the existing cluster does not match the plan.
pub(crate) fn build(plan: &Plan) -> Outcome<Built> {
    let layout = plan.layout();
    let lock = lock(&layout)?;
    let genesis = layout.genesis();
    let continued = genesis.exists();
    let rules = if continued {
        let rules = read_genesis(&genesis).map_err(Failure::usage)?;
        same_cluster(plan, &rules)?;
        same_seed(plan, &layout)?;
        same_state(plan, &layout, &rules)?;
        same_chain(plan, &rules)?;
        rules
    } else {
        create(plan, &layout)?
    };
    for member in rules.members() {
        certificates::certify_operator(&layout, &member.node_id)?;
        certificates::renew_expiring(&layout, &member.node_id);
        if let Some(software) = plan.software {
            payments::write_address_book(&layout.node(&member.node_id), software.payees())?;
        }
    }
    let (ports, claims) = ports(plan.base_port, rules.total())?;
    let ids = rules.members().map(|member| member.node_id.clone());
    let nodes: Vec<_> = ids.zip(ports).collect();
    for (node_id, ports) in &nodes {
        let text = config(plan, &layout, &rules, node_id, *ports, &nodes);
        write_atomically(&layout.node(node_id).config(), text.as_bytes())?;
    }
    Ok(Built {
        seeded: layout.seed().exists(),
        layout,
        rules,
        nodes,
        continued,
        etcd: plan.etcd.clone(),
        rpc_url: plan.rpc_url.clone(),
        _lock: lock,
        _claims: claims,
    })
}

/// Checks that no process is running the cluster in this directory.
///
/// # Errors
/// When somebody does.
pub(crate) fn check_not_running(dir: &Path) -> Outcome {
    lock(&Layout::new(dir.to_owned())).map(drop)
}

/// Locks the directory. Call this before writing, so that a running cluster's files stay intact.
fn lock(layout: &Layout) -> Outcome<File> {
    let (root, path) = (layout.root(), layout.lock());
    file::create_private_dir(root).map_err(Failure::failed)?;
    let cannot =
        |e: &dyn std::fmt::Display| Failure::failed(format!("cannot lock {}: {e}", path.display()));
    let lock = File::create(&path).map_err(|e| cannot(&e))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(Failure::failed(format!(
            "the cluster in {} is already running",
            root.display()
        ))
        .hint("stop it first, or start a second cluster with --data-dir DIR --base-port 9101")),
        Err(TryLockError::Error(e)) => Err(cannot(&e)),
    }
}

/// A cluster cannot change its rules by a flag.
fn same_cluster(plan: &Plan, rules: &Rules) -> Outcome {
    let lacks_payments = plan.payments && rules.chain().ledger_assets.is_empty();
    let lacks_company = plan.company && !company::is_company(rules);
    if lacks_payments || lacks_company {
        let flag = if lacks_company {
            "--company"
        } else {
            "--payments"
        };
        return Err(Failure::usage(format!(
            "the cluster in {} was created without {flag}; a flag cannot change its \
             signed rules",
            plan.dir.display()
        ))
        .hint(format!(
            "leave out {flag} to continue it, or use another --data-dir. To delete it and all \
             its decisions, add --clean to this command",
        )));
    }
    let count = |asked: Option<usize>| asked.map(|count| count as u64);
    let found = [
        ("nodes", rules.total() as u64, count(plan.nodes)),
        ("threshold", rules.threshold() as u64, count(plan.threshold)),
        (
            "vote-timeout (ms)",
            rules.vote_timeout_ms(),
            plan.vote_timeout_ms,
        ),
        (
            "settle-window (ms)",
            rules.settle_window_ms(),
            plan.settle_window_ms,
        ),
    ];
    for (flag, is, asked) in found {
        if let Some(asked) = asked.filter(|asked| *asked != is) {
            return Err(Failure::usage(format!(
                "the cluster in {} was created with --{flag} {is}, not {asked}; a flag \
                 cannot change its signed rules",
                plan.dir.display()
            ))
            .hint("remove the flag, use another --data-dir, or replace the cluster with --clean"));
        }
    }
    Ok(())
}

/// Checks that the existing keys were derived from the given seed.
fn same_seed(plan: &Plan, layout: &Layout) -> Outcome {
    let Some(asked) = &plan.seed else {
        return Ok(());
    };
    let found = std::fs::read_to_string(layout.seed()).ok();
    if found.as_deref() == Some(asked) {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "the keys of the cluster in {} were not derived from seed {asked:?}",
        plan.dir.display()
    ))
    .hint("replace the cluster with --clean, or use another --data-dir"))
}

/// A key of a seed: one for each purpose.
fn seeded(plan: &Plan, seed: &str, purpose: &str) -> [u8; 32] {
    let mut material = seed.as_bytes().to_vec();
    material.push(0);
    material.extend_from_slice(purpose.as_bytes());
    material.extend_from_slice(plan.layout().added_name().unwrap_or_default().as_bytes());
    blake3::derive_key("quorate dev --seed, 2026: keys worth nothing", &material)
}

/// A key on the curve secp256k1.
fn ethereum_key(plan: &Plan, role: &str, node_id: &NodeId) -> Outcome<EthereumKey> {
    let Some(seed) = &plan.seed else {
        return EthereumKey::generate().map_err(Failure::failed);
    };
    let key = EthereumKey::from_bytes(&seeded(plan, seed, &format!("{role} {node_id}")));
    key.ok_or_else(|| {
        Failure::usage("this seed does not give a valid Ethereum key; choose another --seed")
    })
}

/// Refuses to move the replicated log between a file and etcd. To the nodes, the empty store would
/// look like a rollback to the beginning.
fn same_state(plan: &Plan, layout: &Layout, rules: &Rules) -> Outcome {
    let first = rules.members().next();
    let Some(config) = first.map(|member| layout.node(&member.node_id).config()) else {
        return Ok(());
    };
    let text = std::fs::read_to_string(config).unwrap_or_default();
    let in_etcd = text.lines().any(|line| line == IN_ETCD);
    if text.is_empty() || in_etcd == plan.etcd.is_some() {
        return Ok(());
    }
    let (is, how) = match in_etcd {
        true => ("in etcd", "start it with --etcd"),
        false => ("in a file", "start it without --etcd"),
    };
    Err(Failure::usage(format!(
        "the cluster in {} stores its replicated log {is}",
        plan.dir.display()
    ))
    .hint(format!(
        "{how}, or use another --data-dir for a new cluster"
    )))
}

/// Checks that the plan names the same chain as the cluster's rules.
fn same_chain(plan: &Plan, rules: &Rules) -> Outcome {
    let (is, how) = match Software::of(rules) {
        made if made == plan.software => return Ok(()),
        Some(made) => (
            rules.settlement().place(),
            format!("start it with --chain {}", made.flag()),
        ),
        None => ("on its embedded ledger", "start it without --chain".into()),
    };
    Err(
        Failure::usage(format!("the cluster in {} pays {is}", plan.dir.display())).hint(format!(
            "{how}, or use another --data-dir for a new cluster"
        )),
    )
}

/// The configuration line that selects etcd.
const IN_ETCD: &str = "coordinator = \"etcd\"";

fn create(plan: &Plan, layout: &Layout) -> Outcome<Rules> {
    let trustees = match plan.company {
        true => company::trustees(),
        false => node_ids(plan.nodes.unwrap_or(5)),
    };
    let count = trustees.len();
    let threshold = plan.threshold.unwrap_or((2 * count).div_ceil(3));
    if threshold > count {
        let message = format!("--threshold {threshold} is more than --nodes {count}");
        return Err(
            Failure::usage(message).hint("choose a threshold from 1 to the number of nodes")
        );
    }
    let cannot = |e: &dyn std::fmt::Display| {
        Failure::failed(format!(
            "cannot create a cluster in {}: {e}",
            plan.dir.display()
        ))
        .hint("if an earlier start was interrupted, delete the directory and start again")
    };
    let name = "dev".to_owned();
    file::create_private_dir(&layout.shared()).map_err(|e| cannot(&e))?;
    let is_first = layout.added_name().is_none();
    if is_first {
        certificates::create_ca(layout, &name).map_err(|e| cannot(&e))?;
    }
    let chain_key = match &plan.seed {
        Some(seed) => Ok(ChainKey::from_bytes(seeded(plan, seed, "chain"))),
        None => ChainKey::generate(),
    };
    chain_key
        .and_then(|key| key.write_new(&layout.chain_key()))
        .map_err(|e| cannot(&e))?;
    if let Some(seed) = &plan.seed {
        write_atomically(&layout.seed(), seed.as_bytes())?;
    }
    let mut members = Vec::new();
    for node_id in trustees.clone() {
        let node = layout.node(&node_id);
        let key = |role: &str| match &plan.seed {
            Some(seed) => Ok(SigningKey::from_seed(seeded(
                plan,
                seed,
                &format!("{role} {node_id}"),
            ))),
            None => SigningKey::generate().map_err(|e| cannot(&e)),
        };
        let (vote, own) = (key("vote")?, key("node")?);
        file::create_private_dir(&node.dir).map_err(|e| cannot(&e))?;
        let write_key = |role, path: PathBuf| -> Outcome<EthereumKey> {
            let key = ethereum_key(plan, role, &node_id)?;
            key.write_new(&path, None).map_err(|e| cannot(&e))?;
            Ok(key)
        };
        let member = if plan.software == Some(Software::Solana) {
            let (chain, wallet) = (key("chain")?, key("wallet")?);
            let written = chain.write_keypair(&node.chain_key());
            written
                .and_then(|()| wallet.write_keypair(&node.wallet_key()))
                .map_err(|e| cannot(&e))?;
            make_ed25519_record(&name, &node_id, [&vote, &own, &chain])
        } else {
            let approver = plan
                .software
                .map(|_| write_key("chain", node.chain_key()))
                .transpose()?;
            if matches!(plan.software, Some(Software::Anvil | Software::Geth)) {
                write_key("wallet", node.wallet_key())?;
            }
            make_member_record(&name, &node_id, &vote, &own, approver.as_ref())
        };
        let member = member.map_err(|e| cannot(&e))?;
        vote.write_new(&node.files.vote_key)
            .map_err(|e| cannot(&e))?;
        own.write_new(&node.files.node_key)
            .map_err(|e| cannot(&e))?;
        write_member(&node.dir, &node_id, &member).map_err(|e| cannot(&e))?;
        if is_first {
            certificates::certify_node(layout, &name, &node_id).map_err(|e| cannot(&e))?;
        }
        members.push(node.files.member);
    }
    let mut params = GenesisParams::new(name, u32::try_from(threshold).unwrap_or(u32::MAX));
    params.vote_timeout_ms = plan.vote_timeout_ms.unwrap_or(params.vote_timeout_ms);
    params.settle_window_ms = plan.settle_window_ms.unwrap_or(params.settle_window_ms);
    match plan.software.zip(plan.rpc_url.as_ref()) {
        Some((Software::Bitcoin, url)) => btcd::make_root(url, &mut params, &members)?,
        Some((software, url)) => {
            let target = software
                .devnet(url)
                .map(Devnet::target)
                .transpose()
                .map_err(|e| cannot(&e))?;
            params.chain = target.unwrap_or_else(|| ethereum::target(software));
        }
        None => {}
    }
    if plan.payments {
        params.chain.ledger_assets = payments::assets();
        payments::write_samples(layout, &trustees)?;
    }
    if plan.company {
        company::open_account(&mut params.chain);
        company::write_files(layout)?;
    }
    init_rules(&params, &members, &layout.genesis()).map_err(|e| cannot(&e))
}

/// A node's configuration file. Paths are absolute, so that it can be started from
/// anywhere.
fn config(
    plan: &Plan,
    layout: &Layout,
    rules: &Rules,
    node_id: &NodeId,
    ports: Ports,
    nodes: &[(NodeId, Ports)],
) -> String {
    let Ports { grpc: port, health } = ports;
    let node = layout.node(node_id);
    let path = |path: PathBuf| toml::Value::String(path.display().to_string());
    // Two bootstrap peers are enough, even if one is down. The node learns the rest from them.
    let peers: Vec<_> = nodes
        .iter()
        .filter(|(peer, _)| peer != node_id)
        .take(2)
        .map(|(peer, ports)| format!("\"{peer}@127.0.0.1:{}\"", ports.grpc))
        .collect();
    let log_store = match &plan.etcd {
        None => "coordinator = \"embedded\"".to_owned(),
        Some(endpoints) => format!("{IN_ETCD}\netcd_endpoints = {endpoints:?}"),
    };
    let (keys, chain) = match &plan.rpc_url {
        None => (
            String::new(),
            format!("key_path = {}", path(layout.chain_key())),
        ),
        Some(url) => (
            format!("chain_key_path = {}\n", path(node.chain_key())),
            match plan.software {
                Some(Software::Bitcoin) => {
                    format!("endpoints = [{url:?}]\npoll_ms = 500\ngather_ms = 1000")
                }
                Some(Software::Cosmos) => format!("endpoints = [{url:?}]"),
                _ => format!(
                    "endpoints = [{url:?}]\nwallet_key_path = {}",
                    path(node.wallet_key())
                ),
            },
        ),
    };
    // A cluster that an earlier version created has no revocation list.
    let crl = Some(layout.ca_dir().join("ca.crl")).filter(|file| file.exists());
    let crl = crl.map_or_else(String::new, |file| format!("crl_path = {}\n", path(file)));
    let accounts = match plan.software.filter(|_| !plan.accounts.is_empty()) {
        Some(own) => format!(
            "\n[accounts]\nname = {:?}\nall = {:?}\nclaims_dir = {}\n",
            own.flag(),
            Vec::from_iter(plan.accounts.iter().map(|it| it.flag())),
            path(layout.claims_dir(node_id))
        ),
        None => String::new(),
    };
    format!(
        "# Written by `quorate dev`. Start this node alone with\n\
         #   {}\n\n\
         [node]\nnode_id = \"{node_id}\"\nlisten_addr = \"127.0.0.1:{port}\"\n\
         advertise_addr = \"127.0.0.1:{port}\"\nhealth_addr = \"127.0.0.1:{health}\"\ndata_dir = {}\n\n\
         [keys]\nvote_key_path = {}\nnode_key_path = {}\n{keys}\n\
         [mtls]\nca_cert_path = {}\nclients_ca_path = {}\nnode_cert_path = {}\n\
         node_key_path = {}\n{crl}\n\
         [network]\nbootstrap_peers = [{}]\n\n\
         [storage]\n{log_store}\nembedded_dir = {}\n\n\
         [consensus]\ncluster_id = \"{}\"\nrules_path = {}\ntotal_nodes = {}\nthreshold = {}\n\n\
         [chain]\n{chain}\n\n\
         [logging]\nlevel = {}\n{accounts}",
        command!("quorate run --config {}", node.config()).line(),
        path(node.data()),
        path(node.files.vote_key),
        path(node.files.node_key),
        path(pki::cluster_ca_cert(&layout.ca_dir())),
        path(node.files.clients_ca_cert),
        path(node.files.cert),
        path(node.files.key),
        peers.join(", "),
        path(layout.shared()),
        rules.cluster_id(),
        path(layout.genesis()),
        rules.total(),
        rules.threshold(),
        toml::Value::String(plan.log_level.clone()),
    )
}
