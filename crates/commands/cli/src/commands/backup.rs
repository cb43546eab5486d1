//! `quorate backup` copies a trustee's files in a form that is safe to restore.

mod scheduled;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use quorate_console::configs::{self, ConfigFlags};
use quorate_crypto::file;
use quorate_files::{DATABASES, JOURNAL, REPLICA};
use quorate_node::config::Explained;
use quorate_node::offline::backup::{Backup, back_up};
use serde_json::{Value, json};

use crate::accounts::Results;
use crate::archive::age::AgeError;
use crate::archive::check::{self, Saved};
use crate::archive::gather::{gather, salvage, whole};
use crate::archive::{INCOMPLETE, MANIFEST, Manifest, age, digest_of, dir_of, summary};
use crate::doctor::upkeep::last_backup;
use crate::failure::{Exit, Failure, Outcome};
use crate::files;
use crate::output::{Out, clock_ms};

const EXAMPLES: &str = "\
Examples:
  quorate backup --config /etc/quorate/config.toml --encrypt-to age1… /backups/monday.age
  quorate backup --config /etc/quorate/config.toml /backups/monday
  quorate backup --account bitcoin --encrypt-to age1… /backups/bitcoin.age
  quorate backup --config /etc/quorate/config.toml --scheduled

With the first account's configuration, the backup has every account on this machine, or the command
fails. With --account, or with a further account's configuration, it has that account alone.

The nodes may keep running. The backup has the journal, the configuration, TLS certificates, your
contexts, the policy, the address book and all cursors. It has private keys and other secrets only
with --encrypt-to. The command lists what it leaves out, such as the audit store.

The command checks that a node can start from the backup. If none can, it saves what it could read as
PATH.incomplete and fails. Delete older backups only after it has succeeded.

`quorate restore` restores the backup. Never restore a plain file copy. Such a copy does not know
about votes cast since, so the node could vote twice and be banned.";

/// Back up a trustee: its accounts' data, its configuration and, if encrypted, its keys
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BackupArgs {
    /// The directory to create, or with --encrypt-to the file. It must not exist yet
    #[arg(value_name = "PATH", required_unless_present = "scheduled")]
    dir: Option<PathBuf>,

    /// Make the daily backup that `quorate setup` has configured, and delete those that are older
    /// than a week. The package's timer runs this
    #[arg(long, conflicts_with_all = ["dir", "encrypt_to", "include", "all_accounts", "account"])]
    scheduled: bool,

    #[command(flatten)]
    which: ConfigFlags,

    /// Include the secrets, and encrypt the backup to this public key from `age-keygen`. Repeat
    /// the flag for several keys. This needs the program `age`
    #[arg(long, value_name = "RECIPIENT", value_parser = recipient)]
    encrypt_to: Vec<String>,

    /// Also back up this file or directory, such as the founder's. The flag can be repeated
    #[arg(long, value_name = "PATH", requires = "encrypt_to")]
    include: Vec<PathBuf>,

    /// Make PATH a directory with a separate backup for each account
    #[arg(long, conflicts_with = "account")]
    all_accounts: bool,
}

/// An account's name and its configuration.
type Account = (Option<String>, PathBuf);

/// One account in a backup.
struct Part {
    manifest: Manifest,
    contents: BTreeMap<PathBuf, Vec<u8>>,
    /// Whether an earlier backup has the present keys.
    has_saved_keys: bool,
    has_valid_config: bool,
}

/// A backup that is on the disk.
struct Written {
    path: PathBuf,
    /// The databases of each account.
    copies: Vec<Backup>,
}

pub(crate) fn run(args: &BackupArgs, out: Out) -> Outcome {
    match &args.dir {
        Some(path) if !args.scheduled => make(args, path, out),
        _ => scheduled::run(args, out),
    }
}

fn make(args: &BackupArgs, path: &Path, out: Out) -> Outcome {
    if args
        .encrypt_to
        .iter()
        .any(|it| it.contains("AGE-SECRET-KEY"))
    {
        return Err(Failure::usage("--encrypt-to was given a private key")
            .hint("give the public key, which `age-keygen -y FILE` prints"));
    }
    let accounts = covered(args)?;
    let mut results = Results::new(args.all_accounts);
    if args.all_accounts {
        fs::DirBuilder::new()
            .mode(0o700)
            .create(path)
            .map_err(|why| {
                Failure::failed(format!("cannot create {}: {why}", path.display()))
                    .hint("give a path that does not exist yet")
            })?;
        let ending = if args.encrypt_to.is_empty() {
            ""
        } else {
            ".age"
        };
        for account in &accounts {
            let name = account.0.as_deref();
            let to = path.join(format!("{}{ending}", name.unwrap_or("account")));
            results.add(name, one(args, std::slice::from_ref(account), &to, out));
        }
    } else {
        results.add(None, one(args, &accounts, path, out));
    }
    results.end(out)
}

/// The accounts that the command must back up.
fn covered(args: &BackupArgs) -> Outcome<Vec<Account>> {
    let config = args.which.path()?;
    let mut all = configs::all(&config);
    let added = all[0].1.with_file_name("accounts");
    // A container on Kubernetes has no directory of `quorate setup`, and only its own account.
    let is_whole = added.exists() || config.with_file_name("invitation.toml").exists();
    if !args.all_accounts && (args.which.account.is_some() || all[0].1 != config || !is_whole) {
        return Ok(vec![(configs::account_of(&config), config)]);
    }
    // An account that was taken out of `accounts.all` may still hold money.
    for entry in fs::read_dir(added).into_iter().flatten().flatten() {
        let name = entry.file_name().into_string().ok();
        let config = entry.path().join("config.toml");
        let data_dir = configs::setting(&config, "node.data_dir");
        let has_run = data_dir.is_some_and(|it| Path::new(&it).join(JOURNAL).exists());
        let id = |config: &Path| configs::setting(config, "consensus.cluster_id");
        if has_run
            && all
                .iter()
                .all(|it| it.0 != name && id(&it.1) != id(&config))
        {
            all.push((name, config));
        }
    }
    Ok(all)
}

/// Reads the files of all accounts, or names every account that cannot be read. The cursors are
/// read before the logs, so that none is ahead of its log.
fn read(args: &BackupArgs, accounts: &[Account], out: Out) -> Outcome<Vec<Part>> {
    let (mut parts, mut results) = (Vec::<Part>::new(), Results::new(false));
    for (name, config) in accounts {
        let read = || -> Outcome<Part> {
            let more = if parts.is_empty() {
                &args.include[..]
            } else {
                &[]
            };
            let mut part = read_account(args, config, more, accounts.len() == 1)?;
            let manifest = &mut part.manifest;
            if parts
                .iter()
                .any(|it| it.manifest.data_dir == manifest.data_dir)
            {
                return Err(Failure::usage(
                    "node.data_dir is that of another account. Unset any variable that overrides it",
                ));
            }
            manifest.account.clone_from(name);
            for (_, config) in accounts {
                manifest.left_out.remove(&whole(&config.with_file_name("")));
            }
            Ok(part)
        };
        match read() {
            Ok(part) => parts.push(part),
            Err(failure) if accounts.len() == 1 => return Err(failure),
            Err(failure) => results.fail(name.as_deref(), failure.hint(
"no backup was made. Until that is fixed, back up each of the others with --account",
            )),
        }
    }
    results.end(out).map(|()| parts)
}

fn read_account(
    args: &BackupArgs,
    config: &Path,
    more: &[PathBuf],
    is_alone: bool,
) -> Outcome<Part> {
    let has_secrets = !args.encrypt_to.is_empty();
    let loaded = Explained::load(Some(config), &[]);
    let gathered = match &loaded {
        Ok(explained) => gather(config, explained, more, has_secrets),
        Err(_) => salvage(config, more, has_secrets),
    };
    let (mut manifest, contents) = gathered.map_err(not_made)?;
    match &loaded {
        Ok(explained) => check::check_start(&explained.config, has_secrets, &mut manifest),
        // The path is probably wrong, because it leads to nothing else that could be saved.
        Err(error) if is_alone && manifest.files.keys().all(|path| *path == manifest.config) => {
            return Err(Failure::bad_config(error));
        }
        Err(error) => manifest.verdict.fault(&manifest.config, error),
    }
    Ok(Part {
        manifest,
        contents,
        has_valid_config: loaded.is_ok(),
        has_saved_keys: loaded
            .is_ok_and(|explained| matches!(last_backup(&explained.config), Ok(Some(_)))),
    })
}

fn not_made(error: anyhow::Error) -> Failure {
    let hint = match error.downcast_ref::<AgeError>() {
        // This message has its own advice.
        Some(AgeError::CannotRun) => return error.into(),
        Some(AgeError::Recipient(_)) => {
            "give --encrypt-to the public key that `age-keygen -y FILE` prints"
        }
        None => {
            "give a path that does not exist yet, in a directory that has free space, as a user \
             who can read the trustee's files"
        }
    };
    Failure::from(error).hint(hint)
}

/// Makes one backup of these accounts, of which there is at least one.
fn one(args: &BackupArgs, accounts: &[Account], to: &Path, out: Out) -> Outcome<Value> {
    let mut parts = read(args, accounts, out)?;
    parts[0].manifest.further = Vec::from_iter(accounts[1..].iter().filter_map(|it| it.0.clone()));
    let Written { path, copies } =
        write(args, &mut parts, &files::absolute(to), out).map_err(not_made)?;
    let headline = format!(
        "the backup is not intact, and does not count as the last backup. What could be read is saved as {}",
        path.display()
    );
    if let Some(mut failure) = check::failure(&headline, parts.iter().map(|part| &part.manifest)) {
        if parts.iter().any(|part| !part.has_valid_config) {
            failure = failure.ending(Exit::Usage);
        }
        return Err(failure.hint(
            "delete no earlier backup, and do not restart a running node. Follow \"When a backup is \
             not intact\" in docs/operate/backups.md",
        ));
    }
    let (to, mut json) = (to.display().to_string(), Vec::new());
    for (
        part,
        Backup {
            segments, bytes, ..
        },
    ) in parts.iter().zip(copies)
    {
        let (manifest, contents) = (&part.manifest, &part.contents);
        json.push(json!({
            "dir": to, "account": manifest.account, "segments": segments, "bytes": bytes,
            "encrypted": !args.encrypt_to.is_empty(),
            "files": Vec::from_iter(manifest.files.keys()), "left_out": manifest.lacks(),
            "keys_elsewhere": manifest.verdict.keys_elsewhere, "warnings": manifest.verdict.warnings,
        }));
        manifest.verdict.print(out);
        for line in manifest.lacks() {
            out.line(format!("left out  {line}"));
        }
        let of = manifest.account.iter().map(|it| format!(" of {it}"));
        out.line(format!(
            "{to}: backed up the replicated log{} up to segment {segments}, and {} other files, {:.1} MB in all",
            String::from_iter(of),
            manifest.files.len(),
            (bytes as f64 + contents.values().map(Vec::len).sum::<usize>() as f64) / 1e6,
        ));
        if args.encrypt_to.is_empty() && !part.has_saved_keys {
            out.note(
                "warning: no backup of this account's keys is recorded. Make one with --encrypt-to",
            );
        } else if let Err(why) = manifest.record_time() {
            out.note(format!(
                "warning: `quorate status` will not show this backup: {why:#}"
            ));
        }
    }
    let rest = configs::all(&accounts[0].1).into_iter();
    let rest = rest.filter(|it| !args.all_accounts && !accounts.contains(it));
    for name in rest.filter_map(|it| it.0) {
        out.note(format!(
            "warning: the account {name} is not in this backup, and needs one of its own"
        ));
    }
    Ok(summary(json))
}

/// Copies an account's databases into the new directory `to`, and checks all that the part holds.
fn copy_and_check(part: &mut Part, to: &Path, has_secrets: bool) -> Result<Backup> {
    let Part {
        manifest, contents, ..
    } = part;
    let copied = back_up(&manifest.data_dir, to)?;
    for (name, error) in &copied.failures {
        let path = manifest.data_dir.join(name);
        let why = match path.try_exists() {
            Ok(false) => format!(
                "{} does not exist. The node must have run once",
                path.display()
            ),
            _ => error.to_string(),
        };
        manifest.verdict.fault(&path, why);
    }
    if copied.failures.contains_key(REPLICA.name) {
        // A node rebuilds an empty file from the journal, so the journal can still be restored.
        File::create_new(to.join(REPLICA))?;
    }
    // The check migrates the databases, but the release that wrote them must still open the backup.
    let trial = tempfile::tempdir_in(to)?;
    let mut is_whole = !copied.failures.contains_key(JOURNAL.name);
    for name in DATABASES.into_iter().filter(|name| to.join(name).exists()) {
        manifest
            .digests
            .insert(name.into(), digest_of(&to.join(name))?);
        if let Err(why) = fs::copy(to.join(name), trial.path().join(name)) {
            let why = format!("{name} was not checked, because its trial copy failed: {why}");
            manifest.verdict.fault(&manifest.data_dir.join(name), why);
            is_whole = false;
        }
    }
    let saved = Saved {
        manifest,
        contents,
        has_secrets,
    };
    manifest.verdict = saved.check(is_whole.then(|| trial.path()));
    Ok(copied)
}

/// An unused name for a backup that has failed its check. `wanted` stays free for the next attempt.
fn incomplete_name(wanted: &Path) -> PathBuf {
    let mut path = wanted.with_added_extension(INCOMPLETE);
    let mut number = 1;
    while path.symlink_metadata().is_ok() {
        number += 1;
        path = wanted.with_added_extension(format!("{number}.{INCOMPLETE}"));
    }
    path
}

/// The backup gets the name `to` only when it is complete and intact.
fn write(args: &BackupArgs, parts: &mut [Part], to: &Path, out: Out) -> Result<Written> {
    ensure!(
        to.symlink_metadata().is_err(),
        "{} already exists",
        to.display()
    );
    let parent = to.parent().unwrap_or(Path::new("/"));
    // Other backups skip a name with this ending.
    let scratch = tempfile::TempDir::with_suffix_in(".tmp", parent)
        .with_context(|| format!("cannot create {}", to.display()))?;
    let dir = scratch.path().join("backup");
    // An entry without bytes is a database, which is in `dir`.
    let (mut copies, mut entries) = (Vec::new(), Vec::new());
    for part in &mut *parts {
        let further = part
            .manifest
            .account
            .as_deref()
            .filter(|_| !copies.is_empty());
        let within = further.map(dir_of).unwrap_or_default();
        let own = dir.join(&within);
        fs::create_dir_all(own.with_file_name(""))?;
        out.line(format!("copying {} …", part.manifest.data_dir.display()));
        copies.push(copy_and_check(part, &own, !args.encrypt_to.is_empty())?);
        let Part {
            manifest, contents, ..
        } = part;
        entries.push((
            within.join(MANIFEST),
            Some(serde_json::to_vec_pretty(&manifest)?),
        ));
        entries.extend(
            contents
                .iter()
                .map(|it| (within.join(it.0), Some(it.1.clone()))),
        );
        let databases = DATABASES.iter().filter(|name| own.join(name).exists());
        entries.extend(databases.map(|name| (within.join(name), None)));
    }
    let path = match parts.iter().all(|part| part.manifest.verdict.is_intact()) {
        true => to.to_owned(),
        false => incomplete_name(to),
    };
    if args.encrypt_to.is_empty() {
        for (path, bytes) in entries
            .into_iter()
            .filter_map(|it| Some((dir.join(it.0), it.1?)))
        {
            fs::create_dir_all(path.with_file_name(""))?;
            file::write_new(&path, &bytes, file::SECRET)?;
        }
        fs::rename(&dir, &path)?;
    } else {
        let sealed = tempfile::NamedTempFile::new_in(&dir)?;
        age::encrypt(&args.encrypt_to, sealed.reopen()?, |pipe| {
            let mut archive = tar::Builder::new(pipe);
            for (name, bytes) in entries {
                let Some(bytes) = bytes else {
                    archive.append_path_with_name(dir.join(&name), name)?;
                    continue;
                };
                let mut header = tar::Header::new_gnu();
                header.set_size(bytes.len() as u64);
                header.set_mode(file::SECRET);
                header.set_mtime(clock_ms() / 1000);
                archive.append_data(&mut header, name, &bytes[..])?;
            }
            Ok(archive.finish()?)
        })?;
        sealed.as_file().sync_all()?;
        sealed.persist_noclobber(&path)?;
    }
    File::open(parent)?.sync_all()?;
    Ok(Written { path, copies })
}

pub(crate) fn recipient(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    // `run` refuses a private key, because the error of clap would repeat it.
    (text.starts_with("age1") || text.starts_with("ssh-") || text.contains("AGE-SECRET-KEY"))
        .then(|| text.to_owned())
        .ok_or("the recipient must be the public key itself (age1…), which `age-keygen -y FILE` prints")
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::{AgeError, not_made};

    #[test]
    fn the_advice_follows_the_cause_and_not_its_wording() {
        let advice = |error| not_made(error).advice().unwrap_or_default().to_owned();
        assert_eq!(
            advice(anyhow!("not found").context(AgeError::CannotRun)),
            ""
        );
        assert!(advice(anyhow!(AgeError::Recipient("no".into()))).contains("--encrypt-to"));
        assert!(advice(anyhow!("age: recipient already exists")).contains("give a path"));
    }
}
