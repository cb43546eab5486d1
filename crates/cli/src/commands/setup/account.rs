//! The parts of `join` and `accept` that add an account to a trustee who is set up already.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::Path;

use quorate_crypto::read_member;
use quorate_node::Config;
use quorate_protocol::rules::Member;
use quorate_protocol::{Address, ClusterId, NodeId};
use quorate_tls::pki::NodeFiles;

use super::home::Home;
use crate::account_files;
use crate::config_file::{self, Setting, path, text};
use crate::contexts::{Account, Contexts};
use crate::failure::{Failure, Outcome};
use crate::setup_files::{AccountNames, Invitation, SetupFile as _, account_name, share_a_key};

/// The ports of an added account are those of the first plus a multiple of this. Trustees who
/// share a machine for a test then do not pick each other's ports.
const PORTS_APART: u16 = 100;

/// Checks that the invitation is from the founder of this trustee's first account.
pub(super) fn check_invitation(
    first: &Home,
    invitation: &Invitation,
    names: &AccountNames,
) -> Outcome {
    let ca = |it: &Invitation| String::from_iter(it.ca.split_whitespace());
    let own = Invitation::read(&first.invitation()).ok();
    let why =
        if !own.is_some_and(|it| it.cluster == invitation.cluster && ca(&it) == ca(invitation)) {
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
    let (first, mut all) = (home.first(), vec![home.first()]);
    for entry in fs::read_dir(first.file("accounts"))
        .into_iter()
        .flatten()
        .flatten()
    {
        all.extend(first.of(Some(&entry.file_name().to_string_lossy().into())));
    }
    all.retain(|it| it.dir != home.dir && it.config().exists());
    all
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
        let host = address.to_string().rsplit_once(':')?.0.to_owned();
        Some(Ports {
            address: format!("{host}:{}", address.port().checked_add(step)?)
                .parse()
                .ok()?,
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
        .hint("every account needs keys of its own. Name new keys, or leave the key flags out")),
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

/// Enters an accepted account in the configurations of all accounts, and in the user's contexts.
/// Returns whether it is the second account, for which the first one's node must restart.
pub(super) fn register(home: &Home, names: &AccountNames, cluster_id: ClusterId) -> Outcome<bool> {
    let first = home.first();
    let mut all = account_files::names(&first.config());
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
            endpoint,
            cluster_id: Some(cluster_id.to_string()),
            rpc_url: None,
        };
        context.accounts.insert(names.name.clone(), account);
    }
    contexts.save(&file).map(|()| all.len() == 2)
}
