//! `quorate backup` copies a trustee's files in a form that is safe to restore.

use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use quorate_crypto::file;
use quorate_node::config::Explained;
use quorate_node::offline::backup::{Backup, DATABASES, back_up};
use serde_json::{Value, json};

use crate::account_files;
use crate::accounts::Results;
use crate::archive::gather::gather;
use crate::archive::{MANIFEST, Manifest, age, digest_of};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate backup --config /etc/quorate/config.toml --encrypt-to age1… /backups/monday.age
  quorate backup --config /etc/quorate/config.toml /backups/monday
  quorate backup --config /etc/quorate/config.toml --all-accounts --encrypt-to age1… /backups/monday

The node may keep running. The backup has the journal, the configuration, TLS certificates, your
contexts, the policy, the address book and all cursors. It has private keys and other secrets only
with --encrypt-to. The command lists what it leaves out, such as the audit store.

`quorate restore` restores the backup. Never restore a plain file copy. Such a copy does not know
about votes cast since, so the node could vote twice and be banned.";

/// Back up a trustee: its node's data, its configuration and, if encrypted, its keys
#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BackupArgs {
    /// The directory to create, or with --encrypt-to the file. It must not exist yet
    #[arg(value_name = "PATH")]
    dir: PathBuf,

    /// The node's configuration file
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// Include the secrets, and encrypt the backup to this public key from `age-keygen`. Repeat
    /// the flag for several keys. This needs the program `age`
    #[arg(long, value_name = "RECIPIENT", value_parser = recipient)]
    encrypt_to: Vec<String>,

    /// Also back up this file or directory, such as the founder's. The flag can be repeated
    #[arg(long, value_name = "PATH", requires = "encrypt_to")]
    include: Vec<PathBuf>,

    /// Back up every account of the trustee, given the first account's configuration. PATH becomes a
    /// directory with one backup for each account
    #[arg(long)]
    all_accounts: bool,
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
    let mut results = Results::new(args.all_accounts);
    if args.all_accounts {
        let configs = account_files::configs(&args.config)?;
        fs::DirBuilder::new()
            .mode(0o700)
            .create(&args.dir)
            .map_err(|why| {
                Failure::failed(format!("cannot create {}: {why}", args.dir.display()))
                    .hint("give a path that does not exist yet")
            })?;
        for (name, config) in configs {
            let ending = if args.encrypt_to.is_empty() {
                ""
            } else {
                ".age"
            };
            let dir = args
                .dir
                .join(format!("{}{ending}", name.as_deref().unwrap_or("account")));
            results.add(
                name.as_deref(),
                one(
                    &BackupArgs {
                        dir,
                        config,
                        ..args.clone()
                    },
                    out,
                ),
            );
        }
    } else {
        results.add(None, one(args, out));
        if account_files::names(&args.config).len() > 1 {
            out.note("warning: this trustee has further accounts, which only --all-accounts backs up too");
        }
    }
    results.end(out)
}

fn one(args: &BackupArgs, out: Out) -> Outcome<Value> {
    let explained = Explained::load(Some(&args.config), &[]).map_err(Failure::bad_config)?;
    let to = args.dir.display();
    out.line(format!(
        "copying {} …",
        explained.config.node.data_dir.display()
    ));
    let (manifest, Backup { segments, bytes }) = write(args, &explained).map_err(|error| {
        Failure::from(error).hint(
            "give a path that does not exist yet, in a directory that has free space, as a user \
             who can read the trustee's files. The node must have run at least once",
        )
    })?;
    let json = json!({
        "dir": to.to_string(), "segments": segments, "bytes": bytes,
        "encrypted": !args.encrypt_to.is_empty(),
        "files": Vec::from_iter(manifest.files.keys()), "left_out": manifest.lacks(),
    });
    for line in manifest.lacks() {
        out.line(format!("left out  {line}"));
    }
    out.line(format!(
        "{to}: backed up the replicated log up to segment {segments}, {:.1} MB, and {} other files",
        bytes as f64 / 1e6,
        manifest.files.len()
    ));
    Ok(json)
}

/// The backup gets its name only when it is complete.
fn write(args: &BackupArgs, explained: &Explained) -> Result<(Manifest, Backup)> {
    let (to, is_encrypted) = (files::absolute(&args.dir), !args.encrypt_to.is_empty());
    ensure!(
        to.symlink_metadata().is_err(),
        "{} already exists",
        to.display()
    );
    // The cursors are read before the log, so that none is ahead of it.
    let (mut manifest, contents) = gather(&args.config, explained, &args.include, is_encrypted)?;
    let parent = to.parent().unwrap_or(Path::new("/"));
    let scratch =
        tempfile::tempdir_in(parent).with_context(|| format!("cannot create {}", to.display()))?;
    let dir = scratch.path().join("backup");
    let backup = back_up(&manifest.data_dir, &dir)?;
    for name in DATABASES {
        manifest
            .digests
            .insert(name.into(), digest_of(&dir.join(name))?);
    }
    let first = (
        PathBuf::from(MANIFEST),
        serde_json::to_vec_pretty(&manifest)?,
    );
    let entries = [first].into_iter().chain(contents);
    if is_encrypted {
        let sealed = tempfile::NamedTempFile::new_in(&dir)?;
        age::encrypt(&args.encrypt_to, sealed.reopen()?, |pipe| {
            let mut archive = tar::Builder::new(pipe);
            for (name, bytes) in entries {
                let mut header = tar::Header::new_gnu();
                header.set_size(bytes.len() as u64);
                header.set_mode(file::SECRET);
                header.set_mtime(manifest.made_ms.unwrap_or(0) / 1000);
                archive.append_data(&mut header, name, &bytes[..])?;
            }
            for name in DATABASES {
                archive.append_path_with_name(dir.join(name), name)?;
            }
            Ok(archive.finish()?)
        })?;
        sealed.as_file().sync_all()?;
        sealed.persist_noclobber(&to)?;
    } else {
        for (name, bytes) in entries {
            let path = dir.join(name);
            fs::create_dir_all(path.with_file_name(""))?;
            file::write_new(&path, &bytes, file::SECRET)?;
        }
        fs::rename(&dir, &to)?;
    }
    File::open(parent)?.sync_all()?;
    Ok((manifest, backup))
}

fn recipient(text: &str) -> Result<String, &'static str> {
    (text.starts_with("age1") || text.starts_with("ssh-"))
        .then(|| text.to_owned())
        .ok_or("the recipient must be the public key itself (age1…), which `age-keygen -y FILE` prints")
}
