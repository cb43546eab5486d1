//! `quorate policy init` and `apply` write the policy and the address book of an account.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use quorate_chains::payment_format;
use quorate_console::configs;
use quorate_crypto::file;
use quorate_invoice::Finding;
use quorate_node::Config;
use quorate_node::policy::{
    Loaded, PolicyError, STARTING_BOOK, StartingPolicy, load_draft, starting_policy,
};
use quorate_protocol::Rules;
use quorate_protocol::command;
use quorate_wire::v1::GetPolicyRequest;
use serde_json::json;

use super::staff::Staff;
use super::{AccountArgs, EXAMPLES, warn};
use crate::client::Client;
use crate::commands::chain::configured;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, clock_ms};
use crate::remote::RemoteArgs;
use crate::waiting::until_some;

/// Two accounts can have the same assets and addresses, so a starting policy names its own. It does
/// so in a comment, because released nodes refuse unknown keys.
const WRITTEN_FOR: &str = "# Written for the cluster id ";

/// Check a draft against an account's rules and address book, and put it in force
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ApplyArgs {
    /// The draft
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The node's configuration [default: the one that `quorate setup` wrote for the account]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// Writes a file for the node atomically, with the owner and the mode of the file that it replaces.
/// It follows no link, because root writes here, in a directory that the node's user controls.
pub(crate) fn install(path: &Path, bytes: &[u8]) -> Outcome {
    let (old, shown) = (path.symlink_metadata().ok(), path.display());
    if old.as_ref().is_some_and(|it| !it.is_file()) {
        return Err(Failure::usage(format!(
            "{shown} is not a regular file, so it was not replaced"
        ))
        .hint("if it is a link, change the file at its source, such as the Helm chart's values"));
    }
    let write = || -> io::Result<()> {
        let dir = path.with_file_name(".");
        let mut new = tempfile::NamedTempFile::new_in(&dir)?;
        new.write_all(bytes)?;
        let mode = old.as_ref().map_or(file::PUBLIC, |it| it.mode() & 0o666);
        let given = old.map_or(Ok(()), |it| fchown(&new, Some(it.uid()), Some(it.gid())));
        // Only root can give a file away, and the node can read a public file of any owner.
        if mode & 0o004 == 0 {
            given?;
        }
        new.as_file()
            .set_permissions(Permissions::from_mode(mode))?;
        new.as_file().sync_all()?;
        new.persist(path)?;
        fs::File::open(dir)?.sync_all()
    };
    write().map_err(|why| {
        let advice = match why.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                "free space as docs/operate/server.md describes. Until then, you can still pause"
            }
            _ => "run the command on the node's machine, as a user who may replace its policy",
        };
        Failure::failed(format!("cannot write {shown}: {why}")).hint(advice)
    })
}

/// Reads the file if it exists, and never through a link, even one that appears meanwhile.
pub(crate) fn regular_file(path: &Path) -> Outcome<Option<Vec<u8>>> {
    let Ok(seen) = path.symlink_metadata() else {
        return Ok(None);
    };
    let read = || {
        let (file, mut bytes) = (fs::File::open(path)?, Vec::new());
        let opened = file.metadata()?;
        if (opened.dev(), opened.ino()) != (seen.dev(), seen.ino()) {
            return Err(io::Error::other(
                "it is a link, so change the file at its source",
            ));
        }
        (&file).read_to_end(&mut bytes).map(|_| Some(bytes))
    };
    read().map_err(|why| Failure::usage(format!("cannot replace {}: {why}", path.display())))
}

pub(crate) fn starting_text(rules: &Rules, policy: &StartingPolicy) -> String {
    let text = policy.text(rules.settlement().payments().as_deref());
    format!("{WRITTEN_FOR}{}\n{text}", rules.cluster_id())
}

/// Returns the path if the file was missing.
fn write_missing(path: &Path, text: &str) -> Outcome<Option<PathBuf>> {
    if path.symlink_metadata().is_ok() {
        return Ok(None);
    }
    file::create_private_dir(&files::absolute(path).with_file_name("")).map_err(Failure::failed)?;
    install(path, text.as_bytes()).map(|()| Some(path.to_owned()))
}

/// Writes a cautious policy and an address book where they are missing, and returns the new files.
pub(crate) fn write_starting_files(
    policy: &Path,
    book: &Path,
    rules: &Rules,
) -> Outcome<Vec<PathBuf>> {
    let book = write_missing(book, STARTING_BOOK)?;
    let policy = write_missing(
        policy,
        &starting_text(rules, &StartingPolicy::new(clock_ms())),
    )?;
    Ok(policy.into_iter().chain(book).collect())
}

pub(super) fn init(draft: &Path, account: &AccountArgs, out: Out) -> Outcome {
    let only = || {
        configs::select(None, None)
            .ok()
            .filter(|it| configured(it).is_ok())
    };
    let named = account.named()?;
    let path = named.clone().or_else(only);
    let own = path.as_deref().map(configured).transpose()?;
    let text = match &own {
        Some((_, rules)) => starting_text(rules, &StartingPolicy::new(clock_ms())),
        None => starting_policy(Some(&*payment_format(None)), clock_ms()),
    };
    file::write_new(draft, text.as_bytes(), file::PUBLIC).map_err(Failure::usage)?;
    if let Some((config, _)) = &own {
        let book = &config.node.address_book;
        if named.is_some() {
            write_missing(book, STARTING_BOOK)?;
        }
        out.line(format!("Name your payees in {}.", book.display()));
    }
    out.json_pretty(&json!({ "path": draft }));
    let shown = draft.display();
    out.line(match path {
        Some(path) => format!(
            "Wrote {shown}. Edit it, and run {}.",
            command!("quorate policy apply {} --config {}", draft, path)
        ),
        None => format!(
            "Wrote {shown} for Ethereum, because neither --account nor --config names an account. \
             Edit it, and run {}.",
            command!("quorate policy check {}", draft)
        ),
    });
    Ok(())
}

/// The cluster ids for which a policy says that it was written.
pub(super) fn written_for(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\n', '\r'])
        .filter_map(|line| line.trim().strip_prefix(WRITTEN_FOR))
}

/// Reads a draft as this node would read it, and returns its text too.
pub(super) fn checked(draft: &Path, config: &Config, rules: &Rules) -> Outcome<(String, Loaded)> {
    let (text, node) = (files::read_text(draft)?, &config.node);
    let own = rules.cluster_id().to_string();
    if let Some(other) = written_for(&text).find(|it| !it.eq_ignore_ascii_case(&own)) {
        let why = format!(
            "{} was written for another account: its cluster id is {other}, and this one's is {own}",
            draft.display()
        );
        return Err(Failure::named("BAD_POLICY", why).hint(
            "choose the account with --account. To use the draft here too, delete its line with the cluster id",
        ));
    }
    let format = payment_format(Some(rules));
    let mut loaded = load_draft(&text, &node.policy.path, &node.address_book, format).map_err(|it| {
        let path = draft.to_owned();
        Failure::named("BAD_POLICY", PolicyError { path, ..it }).hint(format!(
            "the node's policy is unchanged. Its address book is {}, and docs/operate/policy.md describes every key",
            node.address_book.display()
        ))
    })?;
    let unannounced = loaded.without_channel().filter(|_| config.notify.is_none());
    loaded.warnings.extend(unannounced);
    loaded
        .warnings
        .extend(loaded.unworkable(Some(rules), clock_ms()));
    Ok((text, loaded))
}

/// What a running node says against the decimals with which a policy was read. Returns `None` if the
/// node does not answer, or has other tokens in its address book.
async fn wrong_decimals(remote: &RemoteArgs, loaded: &Loaded) -> Option<Vec<String>> {
    if loaded.decimals().is_empty() {
        return Some(Vec::new());
    }
    let client = Client::connect(&remote.target().ok()?).ok()?;
    let book = client.get_address_book().await.ok()?;
    let tokens = book
        .assets
        .into_iter()
        .filter(|asset| !asset.token.is_empty());
    if BTreeMap::from_iter(tokens.map(|asset| (asset.token, asset.decimals))) != loaded.decimals() {
        return None;
    }
    let consequence = "The policy permits nothing in that token until you correct the book";
    let mut warnings = Vec::new();
    for finding in book.findings {
        if finding.reason == Finding::WrongDecimals {
            warnings.push(format!("{}. {consequence}", finding.message));
        } else if finding.reason == Finding::PartlySimulated {
            warnings.push(finding.message);
        }
    }
    Some(warnings)
}

/// Adds the warnings about people and decimals, as far as the account and its node can tell.
pub(super) async fn check_with_node(
    account: &AccountArgs,
    loaded: &mut Loaded,
    out: Out,
) -> Outcome {
    let mut remote = RemoteArgs {
        nodes: Vec::new(),
        endpoint: None,
        context: std::env::var("QUORATE_CONTEXT").ok(),
        account: account.account.clone(),
        cluster_id: None,
        cacert: None,
        cert: None,
        key: None,
        timeout: 5,
        paired: None,
    };
    remote.pair(&mut account.named()?)?;
    if let Some(path) = account.named()? {
        let (config, rules) = configured(&path)?;
        let client = remote.target().and_then(|target| Client::connect(&target));
        let staff = Staff::find(&config, &rules, client.as_ref().ok()).await;
        loaded.warnings.extend(staff.warnings(loaded));
    }
    match wrong_decimals(&remote, loaded).await {
        Some(warnings) => loaded.warnings.extend(warnings),
        None => out.note(
            "note: the tokens' decimals were not compared with the chain, because no running node \
             with these tokens has answered",
        ),
    }
    Ok(())
}

/// Fails unless the node that a client reaches is the one that has this configuration.
pub(crate) async fn check_node(client: &Client, config: &Config, rules: &Rules) -> Outcome {
    let data_dir = &config.node.data_dir;
    if data_dir
        .join(quorate_files::JOURNAL)
        .try_exists()
        .is_ok_and(|it| !it)
    {
        let why = format!(
            "the node runs elsewhere, because {} has no journal",
            data_dir.display()
        );
        return Err(Failure::usage(why).hint("run the command on the node's machine. On Kubernetes, change the policy with `helm upgrade`"));
    }
    let (answer, own) = (client.rules().await?, &config.node.node_id);
    if answer.node_id == own.as_str() && answer.cluster_id == rules.cluster_id().0 {
        return Ok(());
    }
    let why = format!(
        "the configuration is that of {own} in the cluster {}, but the command has reached another node",
        rules.cluster_id()
    );
    Err(Failure::usage(why).hint("name the same node with --config and --node"))
}

pub(super) async fn apply(mut args: ApplyArgs, out: Out) -> Outcome {
    let called = || configs::of_context(&args.remote.target().ok()?.context);
    let given = args.config.clone().or_else(called);
    let is_guessed = given.is_none();
    let path = configs::select(given.as_deref(), args.remote.account.as_deref())?;
    let (config, rules) = configured(&path)?;
    let (text, mut loaded) = checked(&args.file, &config, &rules)?;
    args.remote.pair(&mut Some(path))?;
    let node = async {
        let client = Client::connect(&args.remote.target()?)?;
        let before = client.get_policy(GetPolicyRequest {}).await?;
        Ok((client, before))
    };
    let node: Outcome<_> = node.await;
    match &node {
        Ok((client, _)) => {
            check_node(client, &config, &rules).await?;
            let wrong = wrong_decimals(&args.remote, &loaded).await;
            loaded.warnings.extend(wrong.unwrap_or_default());
        }
        // The context may be that of a node on another machine.
        Err(why) if is_guessed => {
            return Err(Failure::usage(why).hint("name the node's configuration with --config"));
        }
        Err(_) => {}
    }
    let client = node.as_ref().ok().map(|(client, _)| client);
    let staff = Staff::find(&config, &rules, client).await;
    loaded.warnings.extend(staff.warnings(&loaded));
    let (policy, fingerprint) = (&config.node.policy.path, &loaded.fingerprint);
    let (old, shown) = (regular_file(policy)?, policy.display());
    install(policy, text.as_bytes())?;
    out.line(format!(
        "Installed {shown}. Its fingerprint is {fingerprint}."
    ));
    warn(out, &loaded);
    match &node {
        Ok((client, before)) => {
            if let Some(why) = refusal(client, fingerprint, &before.error).await? {
                // With this file, the node would refuse everything after its next start.
                match old {
                    Some(old) => install(policy, &old)?,
                    None => fs::remove_file(policy).map_err(Failure::failed)?,
                }
                // The next command must not meet the draft's error.
                let _ = refusal(client, &before.fingerprint, &why).await;
                let why = format!("the node cannot use the draft, so the change was undone: {why}");
                return Err(Failure::named("BAD_POLICY", why));
            }
            out.line(match loaded.policy.only_reports {
                true => "The running node has taken it. It restricts nothing, because its mode is \"report\".",
                false => "The running node has taken it, and enforces it.",
            });
        }
        Err(why) => out.note(format!(
            "warning: no running node has confirmed the policy. A stopped node reads it when it starts. The cause: {why}"
        )),
    }
    out.json_pretty(&json!({
        "path": policy,
        "fingerprint": fingerprint,
        "enforced": !loaded.policy.only_reports,
        "taken": node.is_ok(),
        "warnings": loaded.warnings,
    }));
    Ok(())
}

/// An error must last so long. The node reads its files twice a second, so a shorter one can be
/// about the previous policy, for example with an address book that has just been edited.
const LASTING_ERROR: Duration = Duration::from_secs(3);

/// Waits until the node has read the new file, and returns its error if that differs from `before`.
async fn refusal(client: &Client, fingerprint: &str, before: &str) -> Outcome<Option<String>> {
    let mut last_error = String::new();
    let mut since = Instant::now();
    let has_read = async || {
        let now = client.get_policy(GetPolicyRequest {}).await?;
        if now.error != last_error {
            last_error.clone_from(&now.error);
            since = Instant::now();
        }
        let is_lasting = since.elapsed() >= LASTING_ERROR.min(client.timeout() / 2);
        Ok(match now.error.is_empty() {
            true => (now.fingerprint == fingerprint).then_some(None),
            false => (now.error != before && is_lasting).then_some(Some(now.error)),
        })
    };
    let read = until_some("the node to take the policy", client.timeout(), has_read).await;
    let explain = command!(on client.account(), "quorate policy explain");
    let hint = format!("the file is installed. {explain} shows the node's file and its error");
    read.map_err(|failure| failure.hint(hint))
}
