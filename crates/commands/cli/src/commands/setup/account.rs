//! The parts of `join` and `accept` that add an account to a trustee who is set up already.

use std::fmt::Display;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::Path;
use std::str::FromStr;

use quorate_crypto::read_member;
use quorate_node::Config;
use quorate_protocol::rules::Member;
use quorate_protocol::{Address, NodeId};
use quorate_tls::pki::NodeFiles;

use crate::config_file::{self, Setting, path, text};
use crate::contexts::{Account, Contexts};
use crate::failure::{Failure, Outcome};
use crate::setup_dirs::Home;
use crate::setup_files::{AccountNames, Invitation, SetupFile as _, account_name, share_a_key};

/// The ports of an added account are those of the first plus a multiple of this. Trustees who
/// share a machine for a test then do not pick each other's ports.
const PORTS_APART: u16 = 100;

/// Checks that the invitation fits this trustee's first account. With `is_whole`, the CA is left to
/// the fingerprint.
pub(super) fn check_invitation(
    first: &Home,
    invitation: &Invitation,
    names: &AccountNames,
    is_whole: bool,
) -> Outcome {
    let own = Invitation::read(&first.invitation()).ok();
    let why = if !own.is_some_and(|it| {
        it.cluster == invitation.cluster && (is_whole || first.trusts(&invitation.ca))
    }) {
        format!(
            "{} is not set up for the cluster {} and its CA",
            first.dir.display(),
            invitation.cluster
        )
    } else if names.name == names.first
        || first
            .setting("accounts.name")
            .is_some_and(|it| it != names.first)
    {
        format!(
            "the invitation calls your first account {}, which does not fit",
            names.first
        )
    } else {
        return account_name(&names.first).map(drop).map_err(Failure::usage);
    };
    Err(Failure::usage(why).hint(
        "an account is added to a trustee that has joined already, so give that trustee's --dir",
    ))
}

/// The directories of the trustee's other accounts, including those that are not accepted yet.
fn others(home: &Home) -> Vec<Home> {
    let mut all = home.each();
    all.retain(|it| it.dir != home.dir);
    all
}

/// The address with the same host and another port.
pub(super) fn with_port(address: &Address, port: u16) -> Option<Address> {
    format!("{}:{port}", address.to_string().rsplit_once(':')?.0)
        .parse()
        .ok()
}

/// The value for the account `own` of a flag that takes `[ACCOUNT=]VALUE`. A value without a name is
/// for the only account in `usual`. No error repeats a value, because it may hold a password.
pub(super) fn value_for<T: FromStr<Err: Display>>(
    (flag, values): (&str, &[String]),
    own: &str,
    all: &[&str],
    usual: &[&str],
) -> Outcome<Option<T>> {
    let mut found = None;
    for value in values {
        let named = value
            .split_once('=')
            .filter(|it| !all.is_empty() && account_name(it.0).is_ok());
        let (name, value) = match (named, usual) {
            (Some(named), _) if all.contains(&named.0) => named,
            (None, [only]) => (*only, &**value),
            _ => {
                return Err(Failure::usage(format!(
                    "{flag} must name one of the accounts {}",
                    all.join(", ")
                ))
                .hint(format!(
                    "give {flag} ACCOUNT=… for each account that needs it"
                )));
            }
        };
        if name == own && found.replace(value).is_some() {
            return Err(Failure::usage(format!(
                "{flag} is given twice for one account"
            )));
        }
    }
    found
        .map(str::parse)
        .transpose()
        .map_err(|why| Failure::usage(format!("{flag}: {why}")))
}

/// The addresses of an added account's node.
pub(super) struct Ports {
    pub(super) address: Address,
    pub(super) listen: SocketAddr,
    pub(super) health: String,
}

/// Picks ports that are free, and that no other account has in its configuration.
pub(super) fn free_ports(home: &Home) -> Outcome<Ports> {
    let socket = |home: &Home, key| home.setting(key)?.parse::<SocketAddr>().ok();
    // A new trustee joins all accounts before it accepts any, so these two keys may be missing.
    let unpinned = [
        ("consensus.cluster_id", "0".repeat(64)),
        ("consensus.rules_path", "-".into()),
    ]
    .map(|it| (it.0.to_owned(), it.1));
    let first = Config::load(Some(&home.first().config()), &unpinned)
        .map_err(Failure::bad_config)?
        .node;
    let address = first
        .advertise_addr
        .ok_or_else(|| Failure::usage("the first account has no node.advertise_addr"))?;
    let sockets = others(home)
        .into_iter()
        .flat_map(|it| ["node.listen_addr", "node.health_addr"].map(|key| socket(&it, key)));
    let used = Vec::from_iter(
        sockets
            .flatten()
            .chain(first.health_addr)
            .map(|it| it.port()),
    );
    let ports = |step: u16| {
        let free = |at: SocketAddr| {
            let at = SocketAddr::new(at.ip(), at.port().checked_add(step)?);
            (!used.contains(&at.port()) && TcpListener::bind(at).is_ok()).then_some(at)
        };
        Some(Ports {
            address: with_port(&address, address.port().checked_add(step)?)?,
            listen: free(first.listen_addr)?,
            health: match first.health_addr {
                Some(at) => free(at)?.to_string(),
                None => "none".into(),
            },
        })
    };
    let found = (1..=100).find_map(|it| ports(it * PORTS_APART));
    found.ok_or_else(|| {
        Failure::failed(format!("there is no free port above {}", first.listen_addr))
            .hint("run this command on the machine of your first account's node")
    })
}

/// Refuses a port that another account's node has.
pub(super) fn check_ports(home: &Home, address: &Address, listen: SocketAddr) -> Outcome {
    let wanted = [
        ("node.advertise_addr", address.port()),
        ("node.listen_addr", listen.port()),
        ("node.health_addr", listen.port()),
    ];
    for other in others(home) {
        if let Some((key, port)) = wanted.iter().find(|(key, port)| {
            other
                .setting(key)
                .is_some_and(|it| it.ends_with(&format!(":{port}")))
        }) {
            return Err(Failure::usage(format!(
                "{key} in {} already has the port {port}",
                other.config().display()
            ))
            .hint(
                "each account needs a port of its own. Give another one, or leave out --address",
            ));
        }
    }
    Ok(())
}

/// Refuses a key that another account has, because removing it from one would leave it valid in the other.
pub(super) fn check_keys_are_new(home: &Home, name: &NodeId, own: &Member) -> Outcome {
    let member = |it: &Home| {
        Some(
            read_member(&NodeFiles::in_dir(&it.dir, name).member)
                .ok()?
                .1,
        )
    };
    match others(home)
        .iter()
        .find(|it| member(it).is_some_and(|it| share_a_key(&it, own)))
    {
        None => Ok(()),
        Some(other) => Err(Failure::named(
            "KEY_REUSED",
            format!(
                "the account in {} already uses one of these keys",
                other.dir.display()
            ),
        )
        .hint("every account needs keys of its own. Name new keys, or leave the key flags out. With --account, the flags apply to one account of the invitation")),
    }
}

/// Creates a directory with the owner and the permissions of its parent, so that the node's user has
/// the same access to it.
pub(super) fn create_like_parent(dir: &Path) -> Outcome {
    let create = || -> std::io::Result<()> {
        // Root must follow no link that the node's user has left.
        if dir.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            return Ok(());
        }
        let parent = dir.with_file_name("").metadata()?;
        fs::DirBuilder::new().mode(0o700).create(dir)?;
        if parent.mode() & 0o077 != 0 {
            fs::set_permissions(dir, parent.permissions())?;
        }
        match rustix::process::geteuid().is_root() {
            true => lchown(dir, Some(parent.uid()), Some(parent.gid())),
            false => Ok(()),
        }
    };
    create().map_err(|why| Failure::failed(format!("cannot create {}: {why}", dir.display())))
}

/// Enters an accepted account in the configurations of all accounts.
pub(super) fn register(home: &Home, names: &AccountNames) -> Outcome {
    let first = home.first();
    let mut all = first.list("accounts.all");
    all.extend(all.is_empty().then(|| names.first.clone()));
    all.extend((!all.contains(&names.name)).then(|| names.name.clone()));
    let claims_dir = first
        .setting("accounts.claims_dir")
        .map_or(home.claims_dir(), Into::into);
    for name in all.iter().rev() {
        let settings: [Setting; 3] = [
            text("accounts.name", name),
            ("accounts.all".into(), all.clone().into()),
            path("accounts.claims_dir", &claims_dir),
        ];
        config_file::set(
            &first
                .of(Some(name).filter(|it| **it != names.first))?
                .config(),
            &settings,
        )?;
    }
    Ok(())
}

/// Enters an added account in the user's contexts. An existing entry stays, unless the node has moved.
pub(super) fn add_to_contexts(home: &Home, names: &AccountNames, has_moved: bool) -> Outcome {
    let first = home.first();
    let Some(cluster_id) = home.pinned().filter(|_| !home.is_retired()) else {
        return Ok(());
    };
    let (file, port) = (Contexts::path()?, |home: &Home, key| {
        Some(home.setting(key)?.rsplit(':').next()?.to_owned())
    });
    let moved = |endpoint: &str| {
        let (host, old) = endpoint.trim().rsplit_once(':')?;
        let is_advertised = port(&first, "node.advertise_addr")? == old && host != "localhost";
        Some(format!(
            "{host}:{}",
            port(
                home,
                if is_advertised {
                    "node.advertise_addr"
                } else {
                    "node.listen_addr"
                }
            )?
        ))
    };
    let mut contexts = Contexts::load(&file)?;
    for context in contexts
        .contexts
        .values_mut()
        .filter(|it| it.cacert == first.file("ca.crt"))
    {
        let endpoint = Vec::from_iter(context.endpoint.split(',').filter_map(moved)).join(",");
        context.account = Some(names.first.clone());
        let account = Account {
            endpoint: endpoint.clone(),
            cluster_id: Some(cluster_id.to_string()),
            rpc_url: None,
        };
        let entry = context
            .accounts
            .entry(names.name.clone())
            .or_insert(account);
        if has_moved {
            (entry.endpoint, entry.cluster_id) = (endpoint, Some(cluster_id.to_string()));
        }
    }
    contexts.save(&file)
}
