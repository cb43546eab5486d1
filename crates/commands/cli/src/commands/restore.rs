//! `quorate restore` installs a backup. It checks the whole backup first, and replaces no file.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use quorate_console::configs;
use quorate_node::Config;
use quorate_protocol::command;
use serde_json::{Value, json};

use crate::archive::staged::{Destination, Staged};
use crate::archive::{INCOMPLETE, MANIFEST, Manifest, age, check, dir_of, summary};
use crate::contexts::Context;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, clock};

const EXAMPLES: &str = "\
Examples:
  quorate restore monday.age --identity backup.key
  quorate restore monday.age --identity backup.key --account bitcoin
  quorate restore monday.age --identity backup.key --dry-run    only check the backup
  quorate restore monday.age --identity backup.key --dir /srv/quorate    into another directory
  quorate restore /backups/monday --config config.toml          restore only the data directory

Without --dir, every file returns to its former path. Files that exist are kept. Make sure that the
old machine cannot start again, because two nodes with the same keys get the trustee banned.

A backup can revive a revoked TLS certificate or a looser policy. The trustee therefore stays paused
until you confirm both with `quorate resume`. docs/recover/data.md has the steps.";

/// Restore a trustee from a backup
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RestoreArgs {
    /// The file or directory that `quorate backup` has made
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,

    /// The file with the private key that opens an encrypted backup
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,

    /// Restore only the data directory, to where this configuration has it
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Restore everything into this directory, and correct the paths in the configuration, the
    /// policy and your contexts
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    dir: Option<PathBuf>,

    /// Restore only this account. The nodes of the others can keep running
    #[arg(long, value_name = "NAME")]
    account: Option<String>,

    /// Check that a node can start from the backup and list its files, but restore nothing
    #[arg(long)]
    dry_run: bool,
}

pub(crate) fn run(args: &RestoreArgs, out: Out) -> Outcome {
    let select = |it| configs::select(Some(it), args.account.as_deref());
    let mut reader = Reader {
        args,
        config: args.config.as_deref().map(select).transpose()?,
        chosen: Vec::new(),
        skipped: Vec::new(),
    };
    let rest = reader
        .read()
        .with_context(|| format!("{} was not restored", args.backup.display()))?;
    let Reader {
        mut chosen,
        skipped,
        ..
    } = reader;
    // Accounts that claim ids in different directories could each pay the same id.
    if !rest.is_empty() && chosen.iter().any(Staged::is_relocated) {
        let why = format!(
            "nothing was restored, because --dir would separate this account from {}, and both \
             could then pay the same id",
            rest.join(", ")
        );
        return Err(
            Failure::failed(why).hint("leave out --dir, or restore a backup of all accounts")
        );
    }
    let other_dirs = Vec::from_iter(skipped.into_iter().map(|it| it.data_dir));
    let mut pauses = Vec::new();
    for it in &mut chosen {
        let account = it.manifest.account.clone();
        let mut check = || {
            if !args.dry_run {
                it.check_shared(&other_dirs)?;
            }
            it.check()
        };
        let named = |why| Failure::from(why).on_account(account.as_deref());
        pauses.push(check().context("nothing was restored").map_err(named)?);
    }
    let headline = match args.dry_run {
        true => "the backup is not intact",
        false => "the files were restored, but the backup is not intact",
    };
    let failure = check::failure(headline, chosen.iter().map(|staged| &staged.manifest)).map(|failure| {
        failure.hint("keep your earlier backups, and follow \"When a backup is not intact\" in docs/operate/backups.md")
    });
    let failure = match failure {
        Some(failure) if args.dry_run => return Err(failure),
        other => other,
    };
    let needs_repair = chosen
        .iter()
        .any(|staged| staged.would_restore_a_fault(args.config.is_some()));
    let mut kept = vec![Vec::new(); chosen.len()];
    for (at, it) in chosen.iter().enumerate().filter(|_| !args.dry_run) {
        kept[at] = it.install().map_err(|error| {
            // With --dir, the accounts can be restored only together.
            if let Some(dir) = args.dir.as_ref().filter(|_| it.is_relocated()) {
                return Failure::from(error).hint(format!(
                    "keep the node stopped, and fix the cause. Then repeat the command with another \
                     --dir, and do not start a node from {}",
                    dir.display()
                ));
            }
            let left = chosen[at..]
                .iter()
                .filter_map(|it| it.manifest.account.as_ref());
            let left = left
                .filter(|_| at > 0)
                .map(|it| format!(", once with --account {it}"));
            let left = String::from_iter(left);
            Failure::from(error).hint(format!(
                "keep the node stopped, and fix the cause. Then move any journal.db and log.db out \
                 of {}, and repeat the command{left}",
                it.manifest.data_dir.display()
            ))
        })?;
    }
    let mut json = Vec::new();
    for ((it, kept), pause) in chosen.iter_mut().zip(kept).zip(pauses) {
        it.manifest
            .left_out
            .retain(|path, _| args.dry_run || !path.exists());
        json.push(report(&it.manifest, &kept, pause, !args.dry_run, out));
        if let Some(dir) = it.unrecorded_dir().filter(|_| !args.dry_run) {
            out.note(format!(
                "warning: before you start the node, set pbft.recorded_dir = {dir:?} in {}, so that \
                 it knows that its PBFT votes are lost",
                it.manifest.config.display()
            ));
        }
    }
    out.json_pretty(&summary(json));
    if !rest.is_empty() {
        out.note(format!(
            "note: this leaves out the trustee's other accounts: {}",
            rest.join(", ")
        ));
    }
    out.line(match args.dry_run {
        true => "The backup is intact. Nothing was restored.".to_owned(),
        false => next_steps(&chosen, rest.is_empty()),
    });
    match failure {
        Some(failure) if needs_repair => return Err(failure),
        Some(failure) => out.note(format!(
            "warning: {}\nThe node keeps this machine's own copies of those files.",
            failure.message()
        )),
        None => {}
    }
    Ok(())
}

fn next_steps(chosen: &[Staged], is_whole: bool) -> String {
    let config = &chosen[0].manifest.config;
    let start = crate::shell::start(chosen.iter().map(|it| &*it.manifest.config));
    let resume = if chosen.len() > 1 {
        command!(
            "quorate resume --config {} --all-accounts --revocations-checked --policy-checked",
            config
        )
    } else {
        command!(
            "quorate resume --config {} --revocations-checked --policy-checked",
            config
        )
    };
    format!(
        "The {} is restored, and paused. Next, as docs/recover/data.md describes:\n  \
         1. Repeat every revocation, and every change of the rules file, the policy, the \
         address book and the gateway's tokens, since the backup.\n  \
         2. Add any secret that is listed as missing, and start with {start}. A restored node is \
         in quarantine, for 7 minutes by default. Do not restart it, because the wait would begin again. \
         If `quorate doctor` says that waiting does not help, follow its advice. If other trustees have \
         lost their disks too, read \"Restart PBFT after several lost disks\" on that page.\n  \
         3. Check `quorate addresses --proposed --all-accounts`, because payees that were removed \
         since the backup are back. Have your colleagues repeat each decline or withdrawal that \
         `quorate inbox --all` no longer shows, because a program could approve that payment. \
         Give-ups since the backup are lost too, so give those payments up again or decline them. \
         If `quorate status` shows that somebody has paused an account, \
         wait until their reason is gone, because this ends their pause too. Confirm: {}",
        if is_whole { "trustee" } else { "account" },
        resume.line(),
    )
}

/// Prints what one account's backup has, and returns the same as JSON.
fn report(
    manifest: &Manifest,
    kept: &[PathBuf],
    earlier_pause: Option<String>,
    is_restored: bool,
    out: Out,
) -> Value {
    let files = Vec::from_iter(manifest.files.keys().filter(|it| !kept.contains(it)));
    let json = json!({
        "node_id": manifest.node_id, "cluster_id": manifest.cluster_id, "made_ms": manifest.made_ms,
        "config": manifest.config, "data_dir": manifest.data_dir, "restored": is_restored,
        "files": files, "kept": kept, "missing": manifest.lacks(), "earlier_pause": earlier_pause,
        "account": manifest.account, "faults": manifest.verdict.fault_lines(),
        "keys_elsewhere": manifest.verdict.keys_elsewhere, "warnings": manifest.verdict.warnings,
    });
    if let Some(name) = &manifest.account {
        out.line(format!("account   {name}"));
    }
    out.line(format!(
        "trustee   {} of the cluster {}",
        manifest.node_id, manifest.cluster_id
    ));
    out.line(format!(
        "made      {}",
        manifest
            .made_ms
            .map_or("by an earlier release".into(), clock)
    ));
    out.line(format!("data      {}", manifest.data_dir.display()));
    for path in files {
        out.line(format!("file      {}", path.display()));
    }
    for path in kept {
        out.line(format!(
            "kept      {}, which differs from the backup",
            path.display()
        ));
    }
    for line in manifest.lacks() {
        out.line(format!("missing   {line}"));
    }
    manifest.verdict.print(out);
    if let Some(pause) = earlier_pause {
        out.line(format!(
            "warning: the trustee was already paused in this backup, by {pause}"
        ));
    }
    json
}

fn open(path: &Path) -> Result<File> {
    File::open(path).with_context(|| format!("cannot read {}", path.display()))
}

fn parse(from: impl Read) -> Result<Manifest> {
    serde_json::from_reader(io::BufReader::new(from)).context("its manifest is not valid")
}

/// Stages those accounts of a backup that the flags select.
struct Reader<'a> {
    args: &'a RestoreArgs,
    config: Option<PathBuf>,
    chosen: Vec<Staged>,
    skipped: Vec<Manifest>,
}

impl Reader<'_> {
    /// Chooses at least one account, and returns the names of the trustee's other accounts.
    fn read(&mut self) -> Result<Vec<String>> {
        let args = self.args;
        // `backup --all-accounts` writes a directory with one backup for each account.
        let is_one = [MANIFEST, quorate_files::JOURNAL.name]
            .iter()
            .any(|it| args.backup.join(it).exists());
        let within = fs::read_dir(&args.backup).into_iter().flatten().flatten();
        let is_backup = |it: &PathBuf| {
            it.join(MANIFEST).exists()
                || it
                    .extension()
                    .is_some_and(|ending| ending == "age" || ending == INCOMPLETE)
        };
        let separate = Vec::from_iter(
            within
                .map(|it| it.path())
                .filter(|it| !is_one && is_backup(it)),
        );
        if separate.is_empty() {
            self.one(&args.backup, None)?;
        }
        for path in &separate {
            let name = path.file_stem().and_then(|it| it.to_str());
            self.one(path, name)
                .with_context(|| path.display().to_string())?;
        }
        let has = self.skipped.iter().map(|it| {
            let name = it.account.as_deref().unwrap_or("an account without a name");
            format!("{name} (cluster {})", it.cluster_id)
        });
        ensure!(
            !self.chosen.is_empty(),
            "it does not have the account that you have named, but only {}",
            Vec::from_iter(has).join(", ")
        );
        let configs = BTreeSet::from_iter(self.chosen.iter().map(|staged| &staged.manifest.config));
        ensure!(
            args.dir.is_none() || configs.len() == self.chosen.len(),
            "its accounts were in separate directories, which --dir cannot merge. Leave out --dir"
        );
        // The first account has the shortest path, and brings the files that all accounts share.
        self.chosen
            .sort_by_key(|it| it.manifest.config.iter().count());
        let mut rest: Vec<String> = self.chosen[0]
            .setting("accounts", "all")
            .unwrap_or_default();
        for it in &self.chosen {
            let own = it
                .setting::<String>("accounts", "name")
                .or(it.manifest.account.clone());
            rest.retain(|name| Some(name) != own.as_ref());
        }
        ensure!(
            separate.is_empty()
                || rest.is_empty()
                || args.account.is_some()
                || args.config.is_some(),
            "it has no backup of {}. Restore the accounts that it has one by one, with --account",
            rest.join(", ")
        );
        Ok(rest)
    }

    /// Reads one backup, with the further accounts in it.
    fn one(&mut self, path: &Path, name: Option<&str>) -> Result<()> {
        if path.is_dir() {
            ensure!(
                !path.join(quorate_files::LOCK).exists(),
                "a node has run in it, so it is a plain file copy, from which the node could vote twice"
            );
            let manifest = match path.join(MANIFEST) {
                file if file.exists() || name.is_some() => parse(open(&file)?)?,
                _ => self.config.as_ref().map(|_| Manifest::default()).context(
                    "it has no backup.json. If an earlier release made it, restore the keys, TLS \
                     certificates, policy and configuration from your own copies, and add --config FILE",
                )?,
            };
            let further = manifest.further.clone();
            if let Some(mut staged) = self.begin(manifest, name)? {
                staged.is_keyless = true;
                for name in staged.entries() {
                    staged.take(&name, &mut open(&path.join(&name))?)?;
                }
                for name in staged.other_entries() {
                    if let Ok(mut file) = open(&path.join(&name)) {
                        staged.take(&name, &mut file)?;
                    }
                }
                self.chosen.push(staged);
            }
            let mut further = further.iter().filter(|_| name.is_none());
            return further.try_for_each(|it| self.one(&path.join(dir_of(it)), Some(it)));
        }
        let (sealed, identity) = (open(path)?, self.args.identity.as_ref());
        let identity = identity.context("an encrypted backup needs --identity FILE")?;
        age::decrypt(identity, sealed, |plain| {
            let mut archive = tar::Archive::new(plain);
            let mut entries = archive.entries()?;
            let first = entries.next().and_then(Result::ok);
            let manifest = parse(first.context("the command `backup` did not make it")?)?;
            let mut further = manifest.further.clone().into_iter().peekable();
            let (mut staged, mut within) = (self.begin(manifest, name)?, PathBuf::new());
            for entry in entries {
                let mut entry = entry?;
                let path = entry.path()?.into_owned();
                if let Some(name) = further.next_if(|it| path == dir_of(it).join(MANIFEST)) {
                    self.chosen.extend(staged);
                    (staged, within) = (self.begin(parse(entry)?, None)?, dir_of(&name));
                } else if let Some(staged) = &mut staged {
                    staged.take(path.strip_prefix(&within)?, &mut entry)?;
                }
            }
            self.chosen.extend(staged);
            let lost = Vec::from_iter(further).join(", ");
            ensure!(lost.is_empty(), "it ends before {lost}. Use another backup");
            Ok(())
        })
    }

    /// Begins to stage an account, if the flags select it.
    fn begin(&mut self, mut manifest: Manifest, file_name: Option<&str>) -> Result<Option<Staged>> {
        // An earlier release has the account's name only in the contexts and in the file's name.
        let id = manifest.cluster_id.clone();
        let mut contexts = manifest
            .contexts
            .contexts
            .values()
            .flat_map(Context::each_account);
        let known = contexts.find(|it| it.cluster_id.as_ref() == Some(&id));
        let name = known.map_or(file_name.map(Into::into), |it| it.account);
        manifest.account = manifest.account.or(name);
        let is_wanted = match (&self.config, &self.args.account) {
            (Some(config), _) => {
                id.is_empty()
                    || Config::load(Some(config), &[])?
                        .consensus
                        .cluster_id
                        .to_string()
                        == id
            }
            (None, Some(name)) => manifest.account == Some(name.to_lowercase()),
            (None, None) => true,
        };
        if !is_wanted {
            self.skipped.push(manifest);
            return Ok(None);
        }
        ensure!(
            self.chosen.iter().all(|it| it.manifest.cluster_id != id),
            "another backup in the directory has the same account. Name the one to restore"
        );
        let is_one_of_all = self.config.is_none() && self.args.account.is_none();
        let name = manifest.account.clone().filter(|_| is_one_of_all);
        let destination = match (&self.config, &self.args.dir) {
            (Some(config), _) => Destination::DataDirOf(config),
            (None, Some(dir)) => Destination::Dir(dir),
            (None, None) => Destination::FormerPaths,
        };
        let staged = Staged::begin(manifest, destination, self.args.dry_run);
        staged.map(Some).map_err(|why| match name {
            Some(name) => anyhow::anyhow!(
                "account {name}: {why:#}. To restore only another account, add --account NAME"
            ),
            None => why,
        })
    }
}
