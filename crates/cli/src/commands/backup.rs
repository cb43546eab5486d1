//! `quorate backup` copies a trustee's files in a form that is safe to restore.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use quorate_console::configs::{self, ConfigFlags};
use quorate_crypto::file;
use quorate_node::config::Explained;
use quorate_node::offline::backup::{Backup, DATABASES, back_up};
use serde_json::{Value, json};

use crate::accounts::Results;
use crate::archive::age::AgeError;
use crate::archive::gather::{gather, whole};
use crate::archive::{MANIFEST, Manifest, age, digest_of, dir_of, summary};
use crate::doctor::upkeep::last_backup;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, clock_ms};

const EXAMPLES: &str = "\
Examples:
  quorate backup --config /etc/quorate/config.toml --encrypt-to age1… /backups/monday.age
  quorate backup --config /etc/quorate/config.toml /backups/monday
  quorate backup --account bitcoin --encrypt-to age1… /backups/bitcoin.age

With the first account's configuration, the backup has every account on this machine, or the command
fails. With --account, or with a further account's configuration, it has that account alone.

The nodes may keep running. The backup has the journal, the configuration, TLS certificates, your
contexts, the policy, the address book and all cursors. It has private keys and other secrets only
with --encrypt-to. The command lists what it leaves out, such as the audit store.

`quorate restore` restores the backup. Never restore a plain file copy. Such a copy does not know
about votes cast since, so the node could vote twice and be banned.";

/// Back up a trustee: its accounts' data, its configuration and, if encrypted, its keys
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BackupArgs {
    /// The directory to create, or with --encrypt-to the file. It must not exist yet
    #[arg(value_name = "PATH")]
    dir: PathBuf,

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
}

pub(crate) fn run(args: &BackupArgs, out: Out) -> Outcome {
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
            .create(&args.dir)
            .map_err(|why| {
                Failure::failed(format!("cannot create {}: {why}", args.dir.display()))
                    .hint("give a path that does not exist yet")
            })?;
        let ending = if args.encrypt_to.is_empty() {
            ""
        } else {
            ".age"
        };
        for account in &accounts {
            let name = account.0.as_deref();
            let to = args
                .dir
                .join(format!("{}{ending}", name.unwrap_or("account")));
            results.add(name, one(args, std::slice::from_ref(account), &to, out));
        }
    } else {
        results.add(None, one(args, &accounts, &args.dir, out));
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
        let has_run = data_dir.is_some_and(|it| Path::new(&it).join("journal.db").exists());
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
            let explained = Explained::load(Some(config), &[]).map_err(Failure::bad_config)?;
            let data_dir = whole(&explained.config.node.data_dir);
            if parts.iter().any(|it| it.manifest.data_dir == data_dir) {
                return Err(Failure::usage(
                    "node.data_dir is that of another account. Unset any variable that overrides it",
                ));
            }
            let journal = data_dir.join("journal.db");
            let seen = journal
                .metadata()
                .with_context(|| format!("cannot read {}", journal.display()));
            seen.map_err(not_made)?;
            let more = if parts.is_empty() {
                &args.include[..]
            } else {
                &[]
            };
            let (mut manifest, contents) =
                gather(config, &explained, more, !args.encrypt_to.is_empty()).map_err(not_made)?;
            manifest.account.clone_from(name);
            for (_, config) in accounts {
                manifest.left_out.remove(&whole(&config.with_file_name("")));
            }
            Ok(Part {
                manifest,
                contents,
                has_saved_keys: matches!(last_backup(&explained.config), Ok(Some(_))),
            })
        };
        match read() {
            Ok(part) => parts.push(part),
            Err(failure) if accounts.len() == 1 => return Err(failure),
            Err(failure) => results.fail(name.as_deref(), failure.hint(
                "no backup was made. Each account's node must have run once, and you must be able \
                 to read its files. Until then, back up each of the others with --account",
            )),
        }
    }
    results.end(out).map(|()| parts)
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
             who can read the trustee's files. The node must have run at least once"
        }
    };
    Failure::from(error).hint(hint)
}

/// Makes one backup of these accounts, of which there is at least one.
fn one(args: &BackupArgs, accounts: &[Account], to: &Path, out: Out) -> Outcome<Value> {
    let mut parts = read(args, accounts, out)?;
    parts[0].manifest.further = Vec::from_iter(accounts[1..].iter().filter_map(|it| it.0.clone()));
    let copies = write(args, &mut parts, &files::absolute(to), out).map_err(not_made)?;
    let (to, mut json) = (to.display().to_string(), Vec::new());
    for (part, Backup { segments, bytes }) in parts.iter().zip(copies) {
        let (manifest, contents) = (&part.manifest, &part.contents);
        json.push(json!({
            "dir": to, "account": manifest.account, "segments": segments, "bytes": bytes,
            "encrypted": !args.encrypt_to.is_empty(),
            "files": Vec::from_iter(manifest.files.keys()), "left_out": manifest.lacks(),
        }));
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

/// The backup gets its name only when it is complete.
fn write(args: &BackupArgs, parts: &mut [Part], to: &Path, out: Out) -> Result<Vec<Backup>> {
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
    for Part {
        manifest, contents, ..
    } in parts
    {
        let further = manifest.account.as_deref().filter(|_| !copies.is_empty());
        let within = further.map(dir_of).unwrap_or_default();
        let own = dir.join(&within);
        fs::create_dir_all(own.with_file_name(""))?;
        out.line(format!("copying {} …", manifest.data_dir.display()));
        copies.push(back_up(&manifest.data_dir, &own)?);
        for name in DATABASES {
            manifest
                .digests
                .insert(name.into(), digest_of(&own.join(name))?);
        }
        entries.push((
            within.join(MANIFEST),
            Some(serde_json::to_vec_pretty(&manifest)?),
        ));
        entries.extend(
            contents
                .iter()
                .map(|it| (within.join(it.0), Some(it.1.clone()))),
        );
        entries.extend(DATABASES.map(|it| (within.join(it), None)));
    }
    if args.encrypt_to.is_empty() {
        for (path, bytes) in entries
            .into_iter()
            .filter_map(|it| Some((dir.join(it.0), it.1?)))
        {
            fs::create_dir_all(path.with_file_name(""))?;
            file::write_new(&path, &bytes, file::SECRET)?;
        }
        fs::rename(&dir, to)?;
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
        sealed.persist_noclobber(to)?;
    }
    File::open(parent)?.sync_all()?;
    Ok(copies)
}

fn recipient(text: &str) -> Result<String, &'static str> {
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
