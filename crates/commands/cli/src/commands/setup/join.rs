//! `quorate setup join` creates a trustee's keys, TLS certificates, context and configuration.
//! Whatever exists already is kept, so the command also continues after a failure.

mod all;
mod create;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use quorate_crypto::file;
use quorate_http::Endpoint;
use quorate_protocol::ids::check_cluster_name;
use quorate_protocol::{Address, NodeId, command};
use quorate_signer::KeySource;
use quorate_tls::pki::{self, NodeFiles};
use serde_json::{Value, json};

use self::all::Given;
pub(super) use self::all::run;
use super::account;
use crate::config_file::{self, path, text};
use crate::contexts::Contexts;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::keys::{self, KeyArgs};
use crate::notices;
use crate::output::Out;
use crate::prompt::or_ask;
use crate::setup_dirs::Home;
use crate::setup_files::{Enrolment, Invitation, SetupFile as _};

const EXAMPLES: &str = "\
Examples:
  quorate setup join treasury.invitation --name bob --address bob.example.org:9000 \\
    --rpc-url https://sepolia.example.org/KEY
With the vote key and the chain key in a hardware security module, add:
    --pkcs11 'pkcs11:token=quorate?module-path=/usr/lib/hsm.so&pin-source=/etc/quorate/pin'
With several accounts, name the account of each endpoint. Further accounts get free ports:
    --rpc-url ethereum=https://sepolia.example.org/KEY --rpc-url base=https://base.example.org/KEY
Later, to move all your accounts to another host name:
  quorate setup join --address new.example.org:9000

A repeated command keeps your keys and your changes to the configuration. Repeat it to correct the
address or the endpoint.";

const HEADER: &str = "# `quorate run --print-default-config` explains every key.";

/// Step 2, for each trustee: create its keys and configuration, and the enrolment for the founder
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct JoinArgs {
    /// The invitation from the founder [default: the accounts that you have joined]
    #[arg(value_name = "FILE")]
    invitation: Option<PathBuf>,

    /// Join only this account of the invitation now, so that the flags for keys apply only to it
    #[arg(long, value_name = "NAME")]
    account: Option<String>,

    /// Your name, as it is in the invitation
    #[arg(long, value_name = "NAME")]
    name: Option<NodeId>,

    /// The address at which the other trustees reach your node
    #[arg(long, value_name = "[ACCOUNT=]HOST:PORT")]
    address: Vec<String>,

    /// The address that your node listens on [default: all interfaces, with the port of --address]
    #[arg(long, value_name = "[ACCOUNT=]IP:PORT")]
    listen_addr: Vec<String>,

    /// Your own endpoint of the cluster's chain. Trustees should use different providers
    #[arg(long, value_name = "[ACCOUNT=]URL")]
    rpc_url: Vec<String>,

    /// Bitcoin Core's cookie file, instead of a password in that URL
    #[arg(long, value_name = "[ACCOUNT=]FILE")]
    rpc_cookie_path: Vec<String>,

    #[command(flatten)]
    home: Home,

    /// The node's data directory [default: /var/lib/quorate with /etc/quorate, otherwise DIR/data]
    #[arg(long, value_name = "[ACCOUNT=]DIR")]
    data_dir: Vec<String>,

    /// The policy, without which the node then signs nothing. The file is created if it does not exist
    /// [default: policy.toml in the data directory. If the founder did not use --on, that needs
    /// /etc/quorate or a first account with a policy]
    #[arg(long, value_name = "[ACCOUNT=]FILE")]
    policy: Vec<String>,

    #[command(flatten)]
    keys: KeyArgs,

    /// The pkcs11: URI of the gas wallet, which is generated if it does not exist, or awskms:ARN
    /// or azurekv:URL
    #[arg(long, value_name = "[ACCOUNT=]URI")]
    wallet_key_uri: Vec<String>,
}

/// A join whose questions have been answered.
struct Joining<'a> {
    args: &'a Given<'a>,
    home: Home,
    invitation: &'a Invitation,
    name: NodeId,
    address: Address,
    listen: SocketAddr,
    /// The address for health and metrics of a new added account.
    health: Option<String>,
    files: NodeFiles,
}

/// Joins one account, and returns its enrolment and its part of the JSON result.
async fn join(args: &Given<'_>, invitation: &Invitation, out: Out) -> Outcome<(Enrolment, Value)> {
    let joining = Joining::ask(args, invitation, out)?;
    let Joining {
        home, name, files, ..
    } = &joining;
    let url = joining.ask_for_endpoint(out)?;
    let is_new = !home.config().exists();
    if !is_new {
        joining.check_is_repeated()?;
        joining.check_has_keys()?;
    }
    if home.added.is_some() {
        let data_dir = Some(home.default_data_dir())
            .filter(|it| home.is_system() && *it == joining.data_dir());
        for dir in [home.first().file("accounts"), home.file("")]
            .iter()
            .chain(&data_dir)
        {
            account::create_like_parent(dir.components().as_path())?;
        }
    }
    file::create_private_dir(&home.dir).map_err(|error| {
        Failure::failed(error).hint("run the command as root, or choose a directory with --dir")
    })?;
    let mut settings = vec![
        text("node.node_id", name),
        text("node.advertise_addr", &joining.address),
        text("node.listen_addr", joining.listen),
    ];
    settings.extend(
        args.rpc_cookie_path
            .iter()
            .map(|it| path("chain.cookie_path", it)),
    );
    settings.extend(joining.health.iter().map(|it| text("node.health_addr", it)));
    let has_moved = settings
        .iter()
        .any(|(key, it)| key.ends_with("_addr") && home.setting(key).as_deref() != it.as_str());
    let contexts = joining.contexts()?;
    let keys = if is_new {
        joining.create_keys(out).await?
    } else {
        Vec::new()
    };
    let enrolment = joining.create_certificates()?;
    if let Some(url) = url {
        if args.rpc_cookie_path.is_none() && home.setting("chain.cookie_path").is_some() {
            out.note(
                "warning: the node will send the cookie in chain.cookie_path to this endpoint. \
                 Remove that key from the configuration if the cookie belongs to another endpoint",
            );
        }
        file::write_atomic(
            &home.file("rpc.urls"),
            format!("{url}\n").as_bytes(),
            file::SECRET,
        )
        .map_err(Failure::failed)?;
    }
    // Only `accept` may change the CA of an account that has been accepted.
    if home.pinned().is_none() {
        invitation.write(&home.invitation())?;
    }
    if is_new {
        settings.extend(keys.into_iter().chain(joining.defaults()));
        settings.extend(joining.create_policy()?);
        for (key, value) in invitation.place().preset_settings() {
            out.note(format!(
                "note: the configuration sets {key} = {value}, which fits this network's prices"
            ));
            settings.push((key, value));
        }
        let config = config_file::edited(&home.config(), HEADER, &settings)?;
        files::write_atomically(&home.config(), config.as_bytes())?;
    } else {
        config_file::set(&home.config(), &settings)?;
    }
    contexts.save(&Contexts::path()?)?;
    if let Some(names) = &invitation.account {
        account::add_to_contexts(home, names, has_moved)?;
    }

    let (_, member) = enrolment.open(&invitation.cluster, &files.member)?;
    let chain_address = member.chain_key.map(|it| it.to_string());
    let json = json!({
        "config": home.config(), "context": joining.context_name(),
        "peer_id": member.peer_id.to_string(), "chain_address": chain_address,
    });
    out.line(format!("configuration  {}", home.config().display()));
    out.line(format!("context        {}", joining.context_name()));
    out.line(format!("peer id        {}", member.peer_id));
    if let Some(address) = chain_address {
        out.line(format!("chain address  {address}"));
    }
    if let Some(other) = contexts.current.filter(|it| *it != joining.context_name()) {
        out.note(format!(
            "warning: commands still use the context {other}. Switch with {}",
            command!("quorate config use-context {}", joining.context_name())
        ));
    }
    if home.added.is_some() && is_new && (!args.is_whole || home.first().pinned().is_some()) {
        out.note(
            "warning: every client certificate has its role on this account too. The account has its \
             own policy, limits, address book and notifications, and none of them is set yet",
        );
    }
    Ok((enrolment, json))
}

impl<'a> Joining<'a> {
    fn ask(args: &'a Given<'a>, invitation: &'a Invitation, out: Out) -> Outcome<Self> {
        let home = args.home.of(invitation.account())?;
        if let Some(names) = &invitation.account {
            account::check_invitation(args.home, invitation, names, args.is_whole)?;
        }
        let invalid = |why: String| Failure::usage(format!("{}: {why}", args.invitation.display()));
        check_cluster_name(&invitation.cluster).map_err(|why| invalid(why.to_string()))?;
        pki::show(invitation.ca.as_bytes()).map_err(|why| invalid(format!("ca: {why}")))?;
        if home.pinned().is_none() {
            out.line(invitation.summary());
        }
        notices::warn(out, &invitation.target());
        let known = args
            .home
            .setting("node.node_id")
            .and_then(|it| it.parse().ok());
        let name = or_ask(
            out,
            args.name.clone().or(known.clone()),
            "--name",
            "Which of these trustees are you?",
        )?;
        if home.added.is_some() && known.as_ref() != Some(&name) {
            return Err(Failure::usage(format!(
                "{} is not set up for {name}",
                args.home.dir.display()
            ))
            .hint("leave out --name"));
        }
        let picked = (home.added.is_some() && !home.config().exists())
            .then(|| account::free_ports(&home))
            .transpose()?;
        if !invitation.trustees.contains(name.as_str()) {
            return Err(invalid(format!(
                "the invitation is for {}, not for {name}",
                invitation.names()
            )));
        }
        let earlier: Option<Address> = home
            .setting("node.advertise_addr")
            .and_then(|it| it.parse().ok())
            .or_else(|| Some(picked.as_ref()?.address.clone()));
        let shared = args
            .home
            .setting("node.advertise_addr")
            .filter(|_| home.added.is_some());
        // An added account follows the host of the first, whose TLS certificate it uses.
        let moved = || account::with_port(&shared?.parse().ok()?, earlier.as_ref()?.port());
        let earlier = moved().or(earlier);
        let question = "At which host and port will the other trustees reach your node? An \
             example is node.example.org:9000.";
        let address = or_ask(
            out,
            args.address.clone().or(earlier.clone()),
            "--address",
            question,
        )?;
        if let Some(known) = earlier
            .as_ref()
            .filter(|it| home.added.is_some() && it.host() != address.host())
        {
            return Err(Failure::usage(format!(
                "all accounts share one TLS certificate, which is for {}",
                known.host()
            ))
            .hint(format!(
                "give that host in --address, with any free port. To change the host, run {} \
                 without a file",
                command!(
                    "quorate setup join --address HOST:PORT --dir {}",
                    home.dir_flag()
                )
            )));
        }
        let all: IpAddr = match address.host().contains(':') {
            true => Ipv6Addr::UNSPECIFIED.into(),
            false => Ipv4Addr::UNSPECIFIED.into(),
        };
        let first = args
            .home
            .setting("node.listen_addr")
            .filter(|_| home.added.is_some());
        let all = first
            .and_then(|it| it.parse::<SocketAddr>().ok())
            .map_or(all, |it| it.ip());
        let keeps_port = earlier.is_some_and(|it| it.port() == address.port());
        let kept = home
            .setting("node.listen_addr")
            .or_else(|| Some(picked.as_ref()?.listen.to_string()))
            .filter(|_| keeps_port);
        let listen = args
            .listen_addr
            .or_else(|| kept?.parse().ok())
            .unwrap_or((all, address.port()).into());
        account::check_ports(&home, &address, listen)?;
        let files = NodeFiles::in_dir(&home.file(""), &name);
        Ok(Self {
            args,
            home,
            invitation,
            name,
            address,
            listen,
            health: picked.map(|it| it.health),
            files,
        })
    }

    fn pays(&self) -> bool {
        self.invitation.chain().profile().is_some()
    }

    /// The URL to store, if there is a new one.
    fn ask_for_endpoint(&self, out: Out) -> Outcome<Option<String>> {
        let given = self.args.rpc_url.clone();
        if !self.pays() && (given.is_some() || self.args.wallet_key_uri.is_some()) {
            return Err(Failure::usage("this cluster pays on no chain")
                .hint("remove --rpc-url and --wallet-key-uri"));
        }
        let chain = self.invitation.chain();
        if chain.signs_digests() {
            self.args.keys.check_signs_digests(&chain.to_string())?;
        }
        if !chain.has_wallets() && self.args.wallet_key_uri.is_some() {
            return Err(
                Failure::usage(format!("a {chain} account pays its own fees"))
                    .hint("remove --wallet-key-uri"),
            );
        }
        chain.check_flags(&[("--rpc-cookie-path", self.args.rpc_cookie_path.is_some())])?;
        if !self.pays() || given.is_none() && self.home.config().exists() {
            return Ok(None);
        }
        let url: String = or_ask(
            out,
            given,
            "--rpc-url",
            "What is the URL of your own endpoint of that network?",
        )?;
        url.parse::<Endpoint>()
            .map_err(|why| Failure::named("BAD_ENDPOINT", format!("--rpc-url: {why}")))?;
        Ok(Some(url))
    }

    fn keys(&self) -> Outcome<keys::TrusteeKeys<'_>> {
        self.args.keys.locate(
            &self.home.file(""),
            (&self.invitation.cluster, &self.name),
            self.invitation.account().map(|it| &**it),
            self.invitation.chain().curve(),
        )
    }

    fn given_wallet(&self) -> Outcome<Option<KeySource>> {
        keys::uri("--wallet-key-uri", self.args.wallet_key_uri.as_ref())
    }

    /// Refuses to answer an invitation with lost keys, which the others would take for new keys.
    /// The trustee's own copy of its invitation only serves to change an address or a context.
    fn check_has_keys(&self) -> Outcome {
        let home = &self.home;
        let is_own_copy = files::absolute(&self.args.invitation) == home.first().invitation();
        let file = |key: &str| home.setting(key).map(|it| home.file(&it));
        let lost = ["vote", "node", "chain"]
            .iter()
            .filter_map(|it| file(&format!("keys.{it}_key_path")))
            .find(|it| matches!(it.try_exists(), Ok(false)));
        let Some(lost) = lost.filter(|_| !is_own_copy && !home.is_retired()) else {
            return Ok(());
        };
        let why = format!(
            "the key {} is missing, and this command replaces no key",
            lost.display()
        );
        Err(Failure::usage(why).hint(format!(
            "restore the key from a backup. If you have none, stop the nodes that use {}, move the \
             contents of that directory and of their data directories to a safe place, and follow \
             \"Replace a lost key\" in docs/operate/rules.md",
            home.dir.display()
        )))
    }

    /// Checks that the directory holds the result of the same command, and not another node.
    fn check_is_repeated(&self) -> Outcome {
        let (home, now) = (&self.home, self.invitation);
        let refuse = |what: &str| {
            Err(Failure::usage(format!(
                "{} is already set up with {what}, so nothing was changed",
                home.dir.display()
            ))
            .hint(how_to_start_over(home)))
        };
        let earlier = Invitation::read(&home.invitation()).ok();
        let ca = |it: &Invitation| String::from_iter(it.ca.split_whitespace());
        let is_same = |it: Invitation| {
            let id = home
                .pinned()
                .map(|it| it.to_string())
                .or(it.cluster_id.clone());
            (&it.cluster, it.place(), &it.network) == (&now.cluster, now.place(), &now.network)
                && match id.as_ref().zip(now.cluster_id.as_ref()) {
                    Some((own, named)) => own == named,
                    // An account that was never accepted can be offered again by a new founder.
                    None => {
                        ca(&it) == ca(now)
                            || home.trusts(&now.ca)
                            || self.args.is_whole && home.added.is_some()
                    }
                }
        };
        if !earlier.is_some_and(is_same) {
            return refuse("another cluster");
        }
        let mut asked = vec![text("node.node_id", &self.name)];
        if *self.args.keys != KeyArgs::default() {
            asked.extend(self.keys()?.settings());
        }
        if let Some(wallet) = self.given_wallet()? {
            asked.extend(keys::settings_of("chain.wallet", &wallet));
        }
        if let Some(dir) = &self.args.data_dir {
            asked.push(path("node.data_dir", dir));
        }
        asked.extend(self.args.policy.iter().map(|it| path("node.policy", it)));
        match asked
            .iter()
            .find(|(key, value)| home.setting(key).as_deref() != value.as_str())
        {
            Some((key, _)) => refuse(&format!("another {key}")),
            None => Ok(()),
        }
    }
}

/// What to do when the directory belongs to another node.
fn how_to_start_over(home: &Home) -> &'static str {
    // The package's services would never start a node from another directory.
    if home.is_system() {
        "check the invitation and the flags. To replace a rehearsal, follow \"From the rehearsal \
         to production\" in docs/operate/deploy.md. Do not delete this directory if its keys are \
         in the rules of a cluster"
    } else {
        "use another --dir. Do not delete this one if its keys are in the rules of a cluster"
    }
}
