//! `quorate setup join` creates a trustee's keys, TLS certificates, context and configuration.
//! Whatever exists already is kept, so the command also continues after a failure.

mod create;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use clap::Args;
use quorate_crypto::file;
use quorate_http::Endpoint;
use quorate_protocol::ids::check_cluster_name;
use quorate_protocol::{Address, NodeId};
use quorate_signer::KeySource;
use quorate_tls::pki::{self, NodeFiles};
use serde_json::json;

use super::account;
use super::home::Home;
use crate::config_file::{self, path, text};
use crate::contexts::Contexts;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::keys::{self, KeyArgs};
use crate::output::Out;
use crate::prompt::or_ask;
use crate::setup_files::{Invitation, SetupFile as _, file_name};

const EXAMPLES: &str = "\
Examples:
  quorate setup join treasury.invitation --name bob --address bob.example.org:9000 \\
    --rpc-url https://sepolia.example.org/KEY
With the vote key and the chain key in a hardware security module, add:
    --pkcs11 'pkcs11:token=quorate?module-path=/usr/lib/hsm.so&pin-source=/etc/quorate/pin'
A further account takes your name and your TLS certificates from the first, and picks free ports:
  quorate setup join treasury.base.invitation --rpc-url https://base.example.org/KEY

A repeated command keeps your keys and your changes to the configuration. Repeat it to correct the
address or the endpoint.";

const HEADER: &str = "# `quorate run --print-default-config` explains every key.";

/// Step 2, for each trustee: create its keys and configuration, and the enrolment for the founder
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct JoinArgs {
    /// The invitation from the founder
    #[arg(value_name = "FILE")]
    invitation: PathBuf,

    /// Your name, as it is in the invitation
    #[arg(long, value_name = "NAME")]
    name: Option<NodeId>,

    /// The address at which the other trustees reach your node
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<Address>,

    /// The address that your node listens on [default: all interfaces, with the port of --address]
    #[arg(long, value_name = "IP:PORT")]
    listen_addr: Option<SocketAddr>,

    /// Your own endpoint of the cluster's chain. Trustees should use different providers
    #[arg(long, value_name = "URL")]
    rpc_url: Option<String>,

    /// Bitcoin Core's cookie file, instead of a password in that URL
    #[arg(long, value_name = "FILE")]
    rpc_cookie_path: Option<PathBuf>,

    #[command(flatten)]
    home: Home,

    /// The node's data directory [default: /var/lib/quorate with /etc/quorate, otherwise DIR/data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// The policy, without which the node then signs nothing. If the file does not exist, one that
    /// restricts nothing is created [default with /etc/quorate: policy.toml in the data directory]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,

    #[command(flatten)]
    keys: KeyArgs,

    /// The pkcs11: URI of the gas wallet, which is generated if it does not exist, or awskms:ARN
    /// or azurekv:URL
    #[arg(long, value_name = "URI")]
    wallet_key_uri: Option<String>,
}

/// A join whose questions have been answered.
struct Joining<'a> {
    args: &'a JoinArgs,
    home: Home,
    invitation: Invitation,
    name: NodeId,
    address: Address,
    listen: SocketAddr,
    /// The address for health and metrics of a new added account.
    health: Option<String>,
    files: NodeFiles,
}

pub(super) async fn run(args: JoinArgs, out: Out) -> Outcome {
    let joining = Joining::ask(&args, out)?;
    let Joining {
        home,
        invitation,
        name,
        files,
        ..
    } = &joining;
    let url = joining.ask_for_endpoint(out)?;
    let is_new = !home.config().exists();
    if !is_new {
        joining.check_is_repeated()?;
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
    invitation.write(&home.invitation())?;
    if is_new {
        settings.extend(keys.into_iter().chain(joining.defaults()));
        settings.extend(joining.create_policy()?);
        let config = config_file::edited(&home.config(), HEADER, &settings)?;
        files::write_atomically(&home.config(), config.as_bytes())?;
    } else {
        config_file::set(&home.config(), &settings)?;
    }
    contexts.save(&Contexts::path()?)?;
    let file = file_name(name.as_str(), invitation.account(), "enrolment");
    enrolment.write(file.as_ref())?;

    let (_, member) = enrolment.open(&invitation.cluster, &files.member)?;
    let chain_address = member.chain_key.map(|it| it.to_string());
    out.json_pretty(&json!({
        "enrolment": file, "config": home.config(), "context": joining.context_name(),
        "peer_id": member.peer_id.to_string(), "chain_address": chain_address,
    }));
    out.line(format!("configuration  {}", home.config().display()));
    out.line(format!("context        {}", joining.context_name()));
    out.line(format!("peer id        {}", member.peer_id));
    if let Some(address) = chain_address {
        out.line(format!("chain address  {address}"));
    }
    if let Some(other) = contexts.current.filter(|it| *it != joining.context_name()) {
        out.note(format!(
            "warning: commands still use the context {other}. Switch with \
             `quorate config use-context {}`",
            joining.context_name()
        ));
    }
    if home.added.is_some() && is_new {
        out.note(
            "warning: every client certificate has its role on this account too. The account has its \
             own policy, limits, address book and notifications, and none of them is set yet",
        );
    }
    let who = match (&invitation.terms, &home.added) {
        (Some(_), _) => format!("who runs `quorate setup finish {file} …`"),
        (None, None) => format!("who runs `quorate rules propose --add {file}`"),
        (None, Some(_)) => format!("who runs `quorate rules change --add {file} …`"),
    };
    out.line(format!(
        "Next, send {file} to the founder, {who}.\nYou will get {0} back. Then run:\n  \
         quorate setup accept {0}{1}",
        file_name(&invitation.cluster, invitation.account(), "cluster"),
        if home.is_system() {
            String::new()
        } else {
            format!(" --dir {}", home.first().dir.display())
        }
    ));
    Ok(())
}

impl<'a> Joining<'a> {
    fn ask(args: &'a JoinArgs, out: Out) -> Outcome<Self> {
        let invitation = Invitation::read(&args.invitation)?;
        let home = args.home.of(invitation.account())?;
        if let Some(names) = &invitation.account {
            account::check_invitation(&args.home, &invitation, names)?;
        }
        let invalid = |why: String| Failure::usage(format!("{}: {why}", args.invitation.display()));
        check_cluster_name(&invitation.cluster).map_err(|why| invalid(why.to_string()))?;
        pki::show(invitation.ca.as_bytes()).map_err(|why| invalid(format!("ca: {why}")))?;
        out.line(invitation.summary());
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
        let earlier = home
            .setting("node.advertise_addr")
            .and_then(|it| it.parse().ok())
            .or_else(|| Some(picked.as_ref()?.address.clone()));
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
            .hint("give that host in --address, with any free port"));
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

    /// Checks that the directory holds the result of the same command, and not another node.
    fn check_is_repeated(&self) -> Outcome {
        let (home, now) = (&self.home, &self.invitation);
        let refuse = |what: &str| {
            Err(Failure::usage(format!(
                "{} is already set up with {what}, so nothing was changed",
                home.dir.display()
            ))
            .hint(
                "use another --dir. Do not delete this one if its \
                 keys are in the rules of a cluster",
            ))
        };
        let earlier = Invitation::read(&home.invitation()).ok();
        let ca = |it: &Invitation| String::from_iter(it.ca.split_whitespace());
        if !earlier.is_some_and(|it| {
            (&it.cluster, ca(&it), it.place(), &it.network)
                == (&now.cluster, ca(now), now.place(), &now.network)
        }) {
            return refuse("another cluster");
        }
        let mut asked = vec![text("node.node_id", &self.name)];
        if self.args.keys != KeyArgs::default() {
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
