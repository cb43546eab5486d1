//! `quorate restore` installs a backup. It checks the whole backup first, and replaces no file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use quorate_node::Config;
use quorate_node::offline::backup::{DATABASES, UNCONFIRMED, mark_as_restored};
use serde_json::json;
use tempfile::{NamedTempFile, TempDir};

use crate::archive::gather::describe;
use crate::archive::{MANIFEST, Manifest, Place, age, digest_of, name_of};
use crate::contexts::Contexts;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, clock, clock_ms};

const EXAMPLES: &str = "\
Examples:
  quorate restore monday.age --identity backup.key
  quorate restore monday.age --identity backup.key --dry-run    only check the backup
  quorate restore /backups/monday --config config.toml          restore only the data directory

Every file returns to its former path, and files that exist are kept. Make sure that the old machine
cannot start again, because two nodes with the same keys get the trustee banned.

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

    /// Check the backup and list its files, but restore nothing
    #[arg(long)]
    dry_run: bool,
}

/// A backup that is being read. The databases are in `scratch`, and all other files in memory.
struct Staged {
    manifest: Manifest,
    /// The name in the backup of each file, by the path that it will have.
    names: BTreeMap<PathBuf, PathBuf>,
    contents: BTreeMap<PathBuf, Vec<u8>>,
    scratch: TempDir,
}

pub(crate) fn run(args: &RestoreArgs, out: Out) -> Outcome {
    let mut staged =
        read(args).with_context(|| format!("{} was not restored", args.backup.display()))?;
    let earlier_pause = staged.check().context("nothing was restored")?;
    let mut kept = Vec::new();
    if !args.dry_run {
        kept = staged.install().map_err(|error| {
            Failure::from(error)
                .hint("do not start the node. Fix the cause, and repeat the command")
        })?;
        staged.manifest.left_out.retain(|path, _| !path.exists());
    }
    let manifest = &staged.manifest;
    let files = Vec::from_iter(manifest.files.keys().filter(|it| !kept.contains(it)));
    out.json_pretty(&json!({
        "node_id": manifest.node_id, "cluster_id": manifest.cluster_id, "made_ms": manifest.made_ms,
        "config": manifest.config, "data_dir": manifest.data_dir, "restored": !args.dry_run,
        "files": files, "kept": kept, "missing": manifest.lacks(), "earlier_pause": earlier_pause,
    }));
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
    for path in &kept {
        out.line(format!(
            "kept      {}, which differs from the backup",
            path.display()
        ));
    }
    for line in manifest.lacks() {
        out.line(format!("missing   {line}"));
    }
    if let Some(pause) = earlier_pause {
        out.line(format!(
            "warning: the trustee was already paused in this backup, by {pause}"
        ));
    }
    out.line(match args.dry_run {
        true => "The backup is intact. Nothing was restored.".to_owned(),
        false => format!(
            "The trustee is restored, and paused. Next, as docs/recover/data.md describes:\n  \
             1. Repeat every revocation, and every change of the rules file, the policy and the \
             address book, since the backup.\n  \
             2. Put back any secret that is listed as missing. Run `quorate doctor --config {0}`, \
             and start the node.\n  \
             3. Confirm: quorate resume --config {0} --revocations-checked --policy-checked",
            manifest.config.display()
        ),
    });
    Ok(())
}

fn read(args: &RestoreArgs) -> Result<Staged> {
    let open =
        |path: &Path| File::open(path).with_context(|| format!("cannot read {}", path.display()));
    let parse = |from: &mut dyn Read| -> Result<Manifest> {
        serde_json::from_reader(io::BufReader::new(from)).context("its manifest is not valid")
    };
    if args.backup.is_dir() {
        ensure!(
            !args.backup.join("lock").exists(),
            "a node has run in it, so it is a plain file copy, from which the node could vote twice"
        );
        let path = args.backup.join(MANIFEST);
        let manifest = path
            .exists()
            .then(|| parse(&mut open(&path)?))
            .transpose()?;
        let mut staged = Staged::begin(args, manifest)?;
        let names = staged
            .names
            .values()
            .cloned()
            .chain(DATABASES.map(PathBuf::from));
        for name in Vec::from_iter(names) {
            staged.take(&name, &mut open(&args.backup.join(&name))?)?;
        }
        return Ok(staged);
    }
    let sealed = open(&args.backup)?;
    let identity = args
        .identity
        .as_ref()
        .context("an encrypted backup needs --identity FILE")?;
    age::decrypt(identity, sealed, |plain| {
        let mut archive = tar::Archive::new(plain);
        let mut entries = archive.entries()?;
        let first = entries.next().and_then(Result::ok);
        let manifest = parse(&mut first.context("`quorate backup` did not make it")?)?;
        let mut staged = Staged::begin(args, Some(manifest))?;
        for entry in entries {
            let mut entry = entry?;
            let name = entry.path()?.into_owned();
            staged.take(&name, &mut entry)?;
        }
        Ok(staged)
    })
}

/// Refuses a machine that has a trustee where this one would go.
fn check_is_vacant(manifest: &Manifest) -> Result<()> {
    let Manifest {
        data_dir,
        listen_addr,
        config,
        ..
    } = manifest;
    for name in [
        "journal.db",
        "journal.db-wal",
        "log.db",
        "log.db-wal",
        "pbft",
    ] {
        ensure!(
            !data_dir.join(name).exists(),
            "{} already holds a node's {name}. Only if that data is damaged, stop the node and \
             move the whole directory away",
            data_dir.display()
        );
    }
    let bound = TcpListener::bind(listen_addr.parse::<SocketAddr>()?);
    ensure!(
        !bound.is_err_and(|it| it.kind() == io::ErrorKind::AddrInUse),
        "{listen_addr} is in use, so the node may still be running. Stop it first"
    );
    if config.exists() && manifest.digests.get(&name_of(config)) != Some(&digest_of(config)?) {
        let advice = || format!("move {} away, or use it with --config", config.display());
        let there = describe(
            config,
            &Config::load(Some(config), &[]).with_context(advice)?,
        );
        ensure!(
            (&there.node_id, &there.cluster_id) == (&manifest.node_id, &manifest.cluster_id),
            "{} belongs to another trustee or cluster",
            config.display()
        );
        ensure!(
            there.data_dir == *data_dir,
            "node.data_dir has changed: {}",
            advice()
        );
    }
    Ok(())
}

impl Staged {
    fn begin(args: &RestoreArgs, manifest: Option<Manifest>) -> Result<Self> {
        ensure!(
            manifest.is_some() || args.config.is_some(),
            "it has no {MANIFEST}. If --all-accounts made it, name each backup in it, beginning with the first \
             account's. If an earlier release made it, restore the keys, TLS \
             certificates, policy and configuration from your own copies, and add --config FILE"
        );
        let mut manifest = manifest.unwrap_or_default();
        for path in manifest.files.keys().chain(manifest.dirs.keys()) {
            let is_plain =
                path.is_absolute() && path.components().all(|it| it != Component::ParentDir);
            ensure!(
                is_plain,
                "its manifest has the invalid path {}",
                path.display()
            );
        }
        let mut names: BTreeMap<_, _> = manifest
            .files
            .keys()
            .map(|it| (it.clone(), name_of(it)))
            .collect();
        if let Some(path) = &args.config {
            let config = Config::load(Some(path), &[])?;
            let old = std::mem::replace(&mut manifest, describe(path, &config));
            // Without a data directory, the node's user is the one that owns its TLS key.
            let owner = Place::of(&manifest.data_dir)
                .or_else(|_| Place::of(&config.mtls.node_key_path))
                .context("restore the node's keys first")?;
            names.clear();
            for (path, place) in &old.files {
                if let Ok(within) = path.strip_prefix(&old.data_dir) {
                    let to = manifest.data_dir.join(within);
                    names.insert(to.clone(), name_of(path));
                    manifest.files.insert(to, owner.with_mode(place.mode));
                }
            }
            let above = names.keys().flat_map(|it| it.ancestors().skip(1));
            let dirs = above.chain(manifest.data_dir.ancestors());
            manifest.dirs = dirs
                .map(|it| (it.to_owned(), owner.with_mode(0o700)))
                .collect();
            (manifest.made_ms, manifest.digests) = (old.made_ms, old.digests);
        }
        let mut near = std::env::temp_dir();
        if !args.dry_run {
            check_is_vacant(&manifest)?;
            let places = manifest.dirs.iter().chain(&manifest.files);
            for (_, place) in places.filter(|(path, _)| !path.exists()) {
                place.owners()?;
            }
            // The databases are linked into place, so they must be on the same file system.
            near = manifest
                .data_dir
                .ancestors()
                .find(|it| it.exists())
                .map_or(near, Path::to_owned);
        }
        let mut private = tempfile::Builder::new();
        private.permissions(fs::Permissions::from_mode(0o700));
        Ok(Self {
            manifest,
            names,
            contents: BTreeMap::new(),
            scratch: private.tempdir_in(near)?,
        })
    }

    fn take(&mut self, name: &Path, from: &mut dyn Read) -> io::Result<()> {
        if DATABASES.map(Path::new).contains(&name) {
            io::copy(from, &mut File::create_new(self.scratch.path().join(name))?)?;
        } else {
            from.read_to_end(self.contents.entry(name.to_owned()).or_default())?;
        }
        Ok(())
    }

    /// Checks every file, and pauses the staged journal. Returns the pause that the journal had.
    fn check(&self) -> Result<Option<String>> {
        let (manifest, dir) = (&self.manifest, self.scratch.path());
        let names = self
            .names
            .values()
            .map(PathBuf::as_path)
            .chain(DATABASES.map(Path::new));
        // The backup of an earlier release has no digests.
        for name in names.filter(|_| !manifest.digests.is_empty()) {
            let digest = match self.contents.get(name) {
                Some(bytes) => blake3::hash(bytes).to_string(),
                None => digest_of(&dir.join(name)).unwrap_or_default(),
            };
            ensure!(
                manifest.digests.get(name) == Some(&digest),
                "{} is damaged in the backup. Use another backup",
                name.display()
            );
        }
        let (node_id, cluster_id) = (manifest.node_id.parse()?, manifest.cluster_id.parse()?);
        let earlier = mark_as_restored(dir, &node_id, &cluster_id, clock_ms())?;
        Ok(earlier.map(|it| format!("{} ({})", it.client, it.reason)))
    }

    /// Returns the existing files that differ from the backup. The configuration comes last, so
    /// that no node can start with old files but without the pause.
    fn install(&self) -> Result<Vec<PathBuf>> {
        let Manifest {
            dirs,
            files,
            data_dir,
            config,
            ..
        } = &self.manifest;
        let cannot = |path: &Path| format!("cannot create {}", path.display());
        for (dir, place) in dirs.iter().filter(|(dir, _)| !dir.exists()) {
            fs::create_dir(dir).with_context(|| cannot(dir))?;
            place.apply(&File::open(dir)?)?;
        }
        let mut kept = Vec::from_iter(self.add_contexts()?);
        let mut put = |(path, place): (&PathBuf, &Place)| -> Result<()> {
            let bytes = self
                .contents
                .get(&self.names[path])
                .with_context(|| cannot(path))?;
            if !path.exists() {
                create(path, bytes, place).with_context(|| cannot(path))?;
            } else if fs::read(path).ok().as_ref() != Some(bytes) {
                kept.push(path.clone());
            }
            Ok(())
        };
        files
            .iter()
            .filter(|(path, _)| *path != config)
            .try_for_each(&mut put)?;
        let private = Place::of(data_dir)?.with_mode(0o600);
        if !data_dir.join(UNCONFIRMED).exists() {
            create(&data_dir.join(UNCONFIRMED), b"", &private)?;
        }
        for name in DATABASES {
            let (from, to) = (self.scratch.path().join(name), data_dir.join(name));
            private.apply(&File::open(&from)?)?;
            // Unlike a rename, this fails if a node has started meanwhile.
            fs::hard_link(from, &to).with_context(|| cannot(&to))?;
        }
        File::open(data_dir)?.sync_all()?;
        files.get_key_value(config).into_iter().try_for_each(put)?;
        Ok(kept)
    }

    /// Adds the contexts that this user lacks. Returns the file if it has one that differs.
    fn add_contexts(&self) -> Outcome<Option<PathBuf>> {
        let Contexts { current, contexts } = self.manifest.contexts.clone();
        if contexts.is_empty() {
            return Ok(None);
        }
        let path = Contexts::path()?;
        let (mut all, mut differs) = (Contexts::load(&path)?, false);
        all.current = all.current.or(current).or(contexts.keys().next().cloned());
        for (name, context) in contexts {
            differs |= *all.contexts.entry(name).or_insert(context.clone()) != context;
        }
        all.save(&path)?;
        Ok(differs.then_some(path))
    }
}

/// Creates a file that is whole and has its owner from its first moment.
fn create(path: &Path, bytes: &[u8], place: &Place) -> Result<()> {
    let dir = path.with_file_name("");
    let mut file = NamedTempFile::new_in(&dir)?;
    file.write_all(bytes)?;
    place.apply(file.as_file())?;
    file.persist_noclobber(path)?;
    Ok(File::open(dir)?.sync_all()?)
}
