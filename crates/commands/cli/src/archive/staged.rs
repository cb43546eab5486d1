//! Checks and installs the backup of one account. No file is replaced.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use quorate_console::configs;
use quorate_crypto::file;
use quorate_files::{DATABASES, JOURNAL, PBFT, REPLICA, RESTORE_UNCONFIRMED};
use quorate_node::Config;
use quorate_node::offline::backup::mark_as_restored;
use tempfile::{NamedTempFile, TempDir};

use super::check::Saved;
use super::gather::{describe, whole};
use super::relocation::Relocation;
use super::{Manifest, Place, danger, digest_of, name_of};
use crate::config_file;
use crate::contexts::Contexts;
use crate::failure::Outcome;
use crate::output::clock_ms;

/// Where the files of a backup go.
#[derive(Clone, Copy)]
pub(crate) enum Destination<'a> {
    /// Each file returns to its former path.
    FormerPaths,
    /// Only the data directory is restored, to where this configuration has it.
    DataDirOf(&'a Path),
    /// Everything goes into this directory.
    Dir(&'a Path),
}

/// A backup that is being read. The databases are in `scratch`, and all other files in memory.
pub(crate) struct Staged {
    /// Describes what is restored, and where.
    pub(crate) manifest: Manifest,
    /// Describes the whole backup, even if only its data directory is restored.
    original: Manifest,
    /// A backup without the keys does not count as the last backup.
    pub(crate) is_keyless: bool,
    /// The name in the backup of each file, by the path that it will have.
    names: BTreeMap<PathBuf, PathBuf>,
    contents: BTreeMap<PathBuf, Vec<u8>>,
    relocation: Option<Relocation>,
    scratch: TempDir,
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
        JOURNAL.name,
        &JOURNAL.write_ahead_log(),
        REPLICA.name,
        &REPLICA.write_ahead_log(),
        PBFT.name,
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
    pub(crate) fn begin(
        mut manifest: Manifest,
        destination: Destination<'_>,
        is_dry_run: bool,
    ) -> Result<Self> {
        ensure!(
            manifest.verdict.is_intact() || manifest.digests.contains_key(Path::new(JOURNAL.name)),
            "it is not intact, and has no journal: {}. Use an earlier backup. \
             docs/operate/backups.md says how to take single files out of this one",
            manifest.verdict.fault_lines().join("; ")
        );
        // An earlier release took such files if --include named them.
        let (files, journal) = (manifest.files.clone(), manifest.data_dir.join(JOURNAL));
        for path in files.keys() {
            if let Some(why) = danger(path, |it| it == journal || files.contains_key(it)) {
                manifest.files.remove(path);
                manifest.left_out.insert(path.clone(), why.into());
            }
        }
        manifest
            .dirs
            .retain(|it, _| !it.starts_with(journal.with_file_name(PBFT.name)));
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
        let mut original = manifest.clone();
        let mut relocation = None;
        if let Destination::Dir(dir) = destination {
            relocation = Some(Relocation::new(&manifest, dir)?);
            relocation.take_if(|relocation| relocation.moves_nothing());
        }
        if let Some(relocation) = &relocation {
            if !is_dry_run {
                relocation.check_is_abandoned()?;
            }
            manifest = relocation.manifest()?;
            let moved = names.into_iter();
            names = moved
                .map(|(old, name)| (relocation.place(&old), name))
                .collect();
        }
        if let Destination::DataDirOf(path) = destination {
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
            manifest.keys = old.keys;
            // The oldest backups have no manifest that could say whose they are.
            original.node_id.clone_from(&manifest.node_id);
            original.cluster_id.clone_from(&manifest.cluster_id);
        }
        let mut near = std::env::temp_dir();
        if !is_dry_run {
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
            original,
            is_keyless: false,
            names,
            contents: BTreeMap::new(),
            relocation,
            scratch: private.tempdir_in(near)?,
        })
    }

    /// The names of the entries that the backup must have.
    pub(crate) fn entries(&self) -> Vec<PathBuf> {
        let files = self.names.values().cloned();
        files.chain(DATABASES.map(PathBuf::from)).collect()
    }

    /// The names of the entries that are not restored, but that the check reads if it finds them.
    pub(crate) fn other_entries(&self) -> Vec<PathBuf> {
        let restored = self.entries();
        let all = self.original.files.keys().map(|path| name_of(path));
        all.filter(|name| !restored.contains(name)).collect()
    }

    /// The contents that the file with this new path gets.
    fn content(&self, path: &Path) -> Option<Cow<'_, [u8]>> {
        let name = self.names.get(path)?;
        let saved = self.contents.get(name)?;
        let rewritten = self.relocation.as_ref().and_then(|relocation| {
            let old = self
                .original
                .files
                .keys()
                .find(|old| name_of(old) == *name)?;
            relocation.rewrite(old, saved)
        });
        Some(rewritten.map_or(Cow::Borrowed(&saved[..]), Cow::Owned))
    }

    /// Whether the files go to another directory than they were in.
    pub(crate) fn is_relocated(&self) -> bool {
        self.relocation.is_some()
    }

    /// A setting of the configuration that the node will have.
    pub(crate) fn setting<T: serde::de::DeserializeOwned>(
        &self,
        section: &str,
        key: &str,
    ) -> Option<T> {
        let path = &self.manifest.config;
        let saved = || self.content(path).map(Cow::into_owned);
        let bytes = fs::read(path).ok().or_else(saved)?;
        let table: toml::Table = file::text(&bytes)?.parse().ok()?;
        table.get(section)?.get(key)?.clone().try_into().ok()
    }

    /// The value of `pbft.recorded_dir`, if the node needs it to know that its PBFT votes are lost.
    pub(crate) fn unrecorded_dir(&self) -> Option<String> {
        let is_pbft = self.setting::<String>("storage", "coordinator")? == "pbft";
        let dir = self.setting("node", "data_dir");
        (is_pbft && self.setting("pbft", "recorded_dir") != dir).then_some(dir?)
    }

    /// Refuses to give an old TLS certificate or revocation list to another account, which no
    /// restore has paused. `data_dirs` are those of the backup's accounts that are not restored.
    pub(crate) fn check_shared(&self, data_dirs: &[PathBuf]) -> Result<()> {
        let configured = configs::all(&self.manifest.config).into_iter();
        let configured = configured.filter_map(|it| configs::setting(&it.1, "node.data_dir"));
        let mut dirs = configured
            .map(PathBuf::from)
            .chain(data_dirs.iter().cloned());
        let is_used =
            dirs.any(|it| it.join(JOURNAL).exists() && !it.join(RESTORE_UNCONFIRMED).exists());
        for key in [
            "ca_cert_path",
            "clients_ca_path",
            "node_cert_path",
            "crl_path",
        ] {
            let path = whole(&self.setting::<PathBuf>("mtls", key).unwrap_or_default());
            ensure!(
                !is_used || path.exists() || !self.manifest.files.contains_key(&path),
                "{} is missing, and the other accounts would use the backup's old copy without a \
                 pause. Put the current file there. Otherwise stop all nodes, move their data \
                 directories away, and restore all accounts",
                path.display()
            );
        }
        Ok(())
    }

    pub(crate) fn take(&mut self, name: &Path, from: &mut dyn Read) -> io::Result<()> {
        if DATABASES.map(Path::new).contains(&name) {
            io::copy(from, &mut File::create_new(self.scratch.path().join(name))?)?;
        } else {
            from.read_to_end(self.contents.entry(name.to_owned()).or_default())?;
        }
        Ok(())
    }

    /// Checks every file, and pauses the staged journal. Returns the pause that the journal had.
    /// A file that was already unusable when it was saved is not an error, because the rest may be all
    /// that the trustee has left. It is a fault in the manifest's verdict.
    pub(crate) fn check(&mut self) -> Result<Option<String>> {
        let (manifest, dir) = (&self.manifest, self.scratch.path());
        // The backup of an earlier release has no digests.
        for name in self
            .entries()
            .iter()
            .filter(|_| !manifest.digests.is_empty())
        {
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
        let account = manifest.account.as_deref();
        let saved = Saved {
            manifest: &self.original,
            contents: &self.contents,
            has_secrets: !self.is_keyless,
        };
        let verdict = saved.check(Some(dir));
        let earlier = mark_as_restored(dir, &node_id, &cluster_id, account, clock_ms())?;
        self.manifest.verdict = verdict;
        Ok(earlier.map(|pauses| {
            let each = pauses.all();
            let each = each.map(|pause| format!("{} ({})", pause.client, pause.reason));
            Vec::from_iter(each).join(", and by ")
        }))
    }

    /// Whether the node would get a faulty file, or lack one. A file that exists is kept instead.
    pub(crate) fn would_restore_a_fault(&self, is_data_only: bool) -> bool {
        let mut faulty = self.manifest.verdict.faults.keys();
        match is_data_only {
            true => faulty.any(|path| path.starts_with(&self.original.data_dir)),
            false => faulty.any(|path| match &self.relocation {
                Some(relocation) => !relocation.follow(path).exists(),
                None => !path.exists(),
            }),
        }
    }

    /// Returns the existing files that differ from the backup. The configuration comes last, so
    /// that no node can start with old files but without the pause.
    pub(crate) fn install(&self) -> Result<Vec<PathBuf>> {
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
            let bytes = self.content(path).with_context(|| cannot(path))?;
            let bytes = &*bytes;
            if !path.exists() {
                let dir = (path == config).then(|| self.unrecorded_dir()).flatten();
                let edited = dir.and_then(|it| {
                    let setting = config_file::text("pbft.recorded_dir", it);
                    config_file::with(&file::text(bytes)?, &[setting]).ok()
                });
                let bytes = edited.as_ref().map_or(bytes, String::as_bytes);
                create(path, bytes, place).with_context(|| cannot(path))?;
            } else if fs::read(path).ok().as_deref() != Some(bytes) {
                kept.push(path.clone());
            }
            Ok(())
        };
        files
            .iter()
            .filter(|(path, _)| *path != config)
            .try_for_each(&mut put)?;
        if !self.is_keyless && self.manifest.verdict.is_intact() {
            self.manifest.record_time()?;
        }
        let private = Place::of(data_dir)?.with_mode(0o600);
        // A node needs this directory, which the release 0.1.0-p9 left out of its backups.
        let claims_dir = self.setting::<PathBuf>("accounts", "claims_dir");
        let dir = config.with_file_name("accounts");
        if claims_dir.is_some_and(|it| whole(&it) == dir) && !dir.exists() {
            fs::create_dir(&dir).with_context(|| cannot(&dir))?;
            private.with_mode(0o700).apply(&File::open(&dir)?)?;
        }
        if !data_dir.join(RESTORE_UNCONFIRMED).exists() {
            create(&data_dir.join(RESTORE_UNCONFIRMED), b"", &private)?;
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
            // An unchanged context would name files that are no longer there.
            if all.contexts.get(&name) == self.original.contexts.contexts.get(&name) {
                all.contexts.remove(&name);
            }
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
