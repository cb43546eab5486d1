//! Finds a trustee's files, and decides which of them may be in a backup that is not encrypted.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result};
use quorate_console::configs;
use quorate_crypto::file;
use quorate_files::Backup;
use quorate_node::Config;
use quorate_node::config::{Explained, Origin, SettingLocation};
use quorate_tls::pki::{self, ISSUED_EXTENSION, ISSUED_GAP};

use super::named::{NamedFiles, is_public};
use super::{INCOMPLETE, MANIFEST, Manifest, Place, age, danger, key_digests, name_of};
use crate::contexts::Contexts;
use crate::output::clock_ms;
use crate::{config_file, files};

/// The size of the largest file, apart from the databases.
const MOST_BYTES: u64 = 64 << 20;

/// Two empty databases are larger than this, and a key that was encrypted with age is smaller.
const LEAST_BACKUP_BYTES: u64 = 32 << 10;

/// What is known about a file. If it is found in several ways, the last of these counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// Nothing names the file, so it may hold a secret.
    Unknown,
    Public,
    Secret,
}

impl Kind {
    fn secret_if(is_secret: bool) -> Self {
        if is_secret {
            Self::Secret
        } else {
            Self::Public
        }
    }

    /// The kind of the file that a key of the configuration or of the policy names.
    fn of_key(key: &str) -> Self {
        Self::secret_if(!is_public(key))
    }
}

/// Makes a path absolute and without `..`, which a name in an archive cannot have.
pub(crate) fn whole(path: &Path) -> PathBuf {
    let mut whole = PathBuf::new();
    for part in files::absolute(path).components() {
        if part == Component::ParentDir {
            whole = whole.canonicalize().unwrap_or(whole);
            whole.pop();
        } else {
            whole.push(part);
        }
    }
    whole
}

/// Whether a URL has a password, a query or a header.
fn has_credentials(url: &str) -> bool {
    url.contains("://") && url.contains(['@', '?', ' '])
}

#[derive(Default)]
struct Search {
    manifest: Manifest,
    found: BTreeMap<PathBuf, Kind>,
    /// What could not be read, with the cause.
    failed: BTreeMap<PathBuf, String>,
}

/// Returns the manifest, and the contents of the files by their names in the backup.
pub(crate) fn gather(
    config_path: &Path,
    explained: &Explained,
    more: &[PathBuf],
    with_secrets: bool,
) -> Result<(Manifest, BTreeMap<PathBuf, Vec<u8>>)> {
    let config = &explained.config;
    let manifest = Manifest {
        made_ms: Some(clock_ms()),
        keys: key_digests(config),
        named: Some(NamedFiles::new(
            |name| config.chain.settings.text(name),
            whole,
        )),
        ..describe(config_path, config)
    };
    let mut search = Search {
        manifest,
        ..Search::default()
    };
    search.configuration(explained);
    search.policy(&config.node.policy.path);
    search.optional(&config.node.address_book, Kind::Public);
    search.contexts(config);
    search.finish(more, with_secrets)
}

/// Like [`gather`], for a configuration that cannot be loaded. It takes the files that the plain TOML
/// names, because the keys are worth saving even if no node could start.
pub(crate) fn salvage(
    config_path: &Path,
    more: &[PathBuf],
    with_secrets: bool,
) -> Result<(Manifest, BTreeMap<PathBuf, Vec<u8>>)> {
    let text = |key| configs::setting(config_path, key);
    let resolve = |path: &Path| match path.exists() {
        true => whole(path),
        false => whole(&config_path.with_file_name("").join(path)),
    };
    let path = |key| text(key).map(|written| resolve(written.as_ref()));
    let data_dir = path("node.data_dir").unwrap_or(whole(&config_path.with_file_name("data")));
    let named = NamedFiles::in_toml(&fs::read(config_path).unwrap_or_default(), resolve);
    let mut search = Search {
        manifest: Manifest {
            made_ms: Some(clock_ms()),
            node_id: text("node.node_id").unwrap_or_default(),
            cluster_id: text("consensus.cluster_id").unwrap_or_default(),
            listen_addr: text("node.listen_addr").unwrap_or("0.0.0.0:9000".into()),
            config: whole(config_path),
            data_dir: data_dir.clone(),
            named: named.clone(),
            ..Manifest::default()
        },
        ..Search::default()
    };
    search.optional(config_path, Kind::Secret);
    for (key, path) in named.unwrap_or_default().paths {
        search.add(&path, Kind::of_key(&key));
    }
    search.policy(&path("node.policy").unwrap_or(data_dir.join(quorate_files::POLICY)));
    let book = path("node.address_book").unwrap_or(data_dir.join(quorate_files::ADDRESS_BOOK));
    search.optional(&book, Kind::Public);
    search.finish(more, with_secrets)
}

/// The manifest of this node, without any file.
pub(crate) fn describe(config_path: &Path, config: &Config) -> Manifest {
    Manifest {
        node_id: config.node.node_id.to_string(),
        cluster_id: config.consensus.cluster_id.to_string(),
        account: configs::account_of(config_path),
        config: whole(config_path),
        data_dir: whole(&config.node.data_dir),
        listen_addr: config.node.listen_addr.to_string(),
        ..Manifest::default()
    }
}

impl Search {
    fn add(&mut self, path: &Path, kind: Kind) {
        let target = path.canonicalize().unwrap_or_default();
        if let Some(why) =
            danger(&whole(path), Path::exists).or_else(|| danger(&target, Path::exists))
        {
            // A backup that lacks a key must not succeed.
            self.failed
                .extend((kind == Kind::Secret).then(|| (whole(path), why.into())));
            return self.leave_out(whole(path), why);
        }
        let known = self.found.entry(whole(path)).or_insert(kind);
        *known = kind.max(*known);
    }

    fn optional(&mut self, path: &Path, kind: Kind) {
        if path.try_exists().unwrap_or(true) {
            self.add(path, kind);
        }
    }

    fn leave_out(&mut self, path: PathBuf, why: &str) {
        self.manifest.left_out.insert(path, why.to_owned());
    }

    fn configuration(&mut self, explained: &Explained) {
        let path = self.manifest.config.clone();
        let has_secret = explained.settings.iter().any(|it| {
            let text = config_file::get(&path, &format!("{}.{}", it.section, it.key));
            // A variable may override a secret that the file still has.
            let text = text.filter(|it| it.as_str() != Some(""));
            text.is_some_and(|text| it.secret || text.as_str().is_some_and(has_credentials))
        });
        self.add(&path, Kind::secret_if(has_secret));
        for setting in &explained.settings {
            if let Origin::Written(SettingLocation::Environment(name)) = &setting.origin {
                self.leave_out(format!("${name}").into(), "it is an environment variable");
            }
        }
        for (key, path) in explained.files() {
            self.add(&path, Kind::of_key(&key));
        }
    }

    /// Adds the data directory and the included paths, and reads everything.
    fn finish(
        mut self,
        more: &[PathBuf],
        with_secrets: bool,
    ) -> Result<(Manifest, BTreeMap<PathBuf, Vec<u8>>)> {
        self.companions();
        self.directory(&self.manifest.data_dir.clone(), false);
        for path in more {
            match path.is_dir() {
                true => self.directory(&whole(path), true),
                false => self.add(path, Kind::Unknown),
            }
        }
        // A node does not create the directory of the claims.
        let claims_dir = configs::setting(&self.manifest.config, "accounts.claims_dir");
        let claims_dir = claims_dir.map(|it| whole(it.as_ref()));
        self.read(with_secrets, claims_dir.filter(|it| it.is_dir()))
    }

    /// Adds the files that no setting names, but that commands write beside the named ones.
    fn companions(&mut self) {
        let path = self.manifest.config.clone();
        let named = self.manifest.named.clone().unwrap_or_default();
        if let Some(own_ca) = named.path("mtls.clients_ca_path") {
            self.optional(&own_ca.with_extension("key"), Kind::Secret);
            for extension in ["crl", ISSUED_EXTENSION] {
                self.optional(&own_ca.with_extension(extension), Kind::Public);
            }
        }
        let record = format!("{}.member", self.manifest.node_id);
        for name in ["vote", "node", "chain"] {
            if let Some(key) = named.path(&format!("keys.{name}_key_path")) {
                self.optional(&key.with_file_name(&record), Kind::Public);
            }
        }
        self.optional(&path.with_file_name("environment"), Kind::Secret);
        // Only a directory that `quorate setup` has made is known to belong to this trustee alone.
        let invitation = path.with_file_name("invitation.toml");
        if let Some(dir) = path.parent().filter(|_| invitation.exists()) {
            self.add(&invitation, Kind::Public);
            self.directory(dir, true);
        }
        if let Some(dir) = crate::setup_dirs::founder_dir(&path) {
            let why = "it is the key of the cluster CA, so give its directory with --include";
            self.leave_out(whole(&pki::cluster_ca_key(&dir)), why);
        }
    }

    /// Reads the policy as plain TOML, so that a mistake in a rule does not hide its files.
    fn policy(&mut self, path: &Path) {
        let table = file::read_text(path)
            .ok()
            .and_then(|it| it.parse::<toml::Table>().ok());
        self.optional(path, Kind::secret_if(table.is_none()));
        if table.is_none() && path.exists() {
            let what = format!("the files that {} names", path.display());
            self.leave_out(what.into(), "the policy cannot be read as TOML");
        }
        let sections = table
            .iter()
            .flat_map(|it| it.values())
            .filter_map(|it| it.as_table());
        let programs = sections
            .flat_map(|it| it.values())
            .filter_map(|it| it.as_table());
        for (key, value) in programs.flatten() {
            match value.as_str() {
                Some(text) if key.ends_with("_path") => {
                    self.add(&path.with_file_name("").join(text), Kind::of_key(key));
                }
                Some(text) if has_credentials(text) => self.add(path, Kind::Secret),
                _ => {}
            }
        }
    }

    /// Takes the user's contexts for this trustee. Those of other trustees and clusters stay out.
    fn contexts(&mut self, config: &Config) {
        let all = Contexts::path().and_then(|it| Contexts::load(&it));
        let mut all = match all {
            Ok(all) => all,
            Err(why) => return self.leave_out("contexts".into(), why.message()),
        };
        let trustee = |cert: &Path| {
            let identity = pki::show(&file::read(cert).ok()?).ok()?.identity.ok()?;
            Some((identity.cluster, identity.node_id))
        };
        let own = trustee(&config.mtls.node_cert_path);
        all.contexts.retain(|_, it| {
            own.is_some()
                && trustee(&it.cert) == own
                && it.each_account().iter().any(|it| {
                    it.cluster_id
                        .as_ref()
                        .is_none_or(|id| *id == self.manifest.cluster_id)
                })
        });
        all.current.take_if(|it| !all.contexts.contains_key(it));
        if all.contexts.is_empty() {
            self.leave_out("contexts".into(), "this user has none for this trustee");
        }
        for it in all.contexts.values() {
            for cert in [&it.cacert, &it.cert].into_iter().chain(&it.operator_cert) {
                self.optional(cert, Kind::Public);
            }
            for key in it.operator_key.iter().chain([&it.key]) {
                self.optional(key, Kind::Secret);
            }
        }
        self.manifest.contexts = all;
    }

    fn directory(&mut self, dir: &Path, is_deep: bool) {
        let entries = fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let entries = entries.unwrap_or_else(|why| {
            self.failed.insert(dir.to_owned(), why.to_string());
            Vec::new()
        });
        let is_state = dir == self.manifest.data_dir;
        for entry in entries {
            let (path, name) = (entry.path(), entry.file_name());
            let name = &*name.to_string_lossy();
            let extension = name.rsplit('.').next().unwrap_or_default();
            let rule = quorate_files::backup_of(name);
            // These describe one process or one machine, or are copied in another way.
            let is_passing = matches!(rule, Some(Backup::Transient | Backup::Database))
                || name == MANIFEST
                || path == self.manifest.data_dir;
            let Some(facts) = entry.metadata().ok().filter(|_| !is_passing) else {
                continue;
            };
            if facts.is_dir() && dir == self.manifest.config.with_file_name("accounts") {
                // With only its keys and its configuration, an account would start without its policy.
                self.leave_out(path, "it belongs to another account");
            } else if let Some(why) = danger(&path, Path::exists) {
                self.leave_out(path, why);
            } else if path.join(MANIFEST).exists()
                || extension == INCOMPLETE
                || facts.is_file() && facts.len() >= LEAST_BACKUP_BYTES && age::has_made(&path)
            {
                self.leave_out(path, "it looks like an earlier backup");
            } else if facts.is_dir() && is_deep && !path.join(quorate_files::JOURNAL).exists() {
                self.directory(&path, true);
            } else if let Some(Backup::LeftOut(why)) = rule {
                self.leave_out(path, why);
            } else if extension == "db" {
                self.leave_out(path, quorate_files::FOREIGN_STORE);
            } else if !facts.is_file() || facts.len() > MOST_BYTES {
                self.leave_out(path, "it is not a regular file of at most 64 MiB");
            } else {
                let is_public =
                    ["crt", "crl", "csr", "member", "rules", ISSUED_EXTENSION].contains(&extension);
                let is_public = is_public
                    || match rule {
                        Some(Backup::Public) => true,
                        Some(Backup::Private) => is_state && facts.mode() & 0o004 != 0,
                        // A stray copy of a key is a secret, whoever may read it.
                        _ => false,
                    };
                self.add(
                    &path,
                    if is_public {
                        Kind::Public
                    } else {
                        Kind::Unknown
                    },
                );
            }
        }
    }

    fn read(
        mut self,
        with_secrets: bool,
        claims_dir: Option<PathBuf>,
    ) -> Result<(Manifest, BTreeMap<PathBuf, Vec<u8>>)> {
        let mut contents = BTreeMap::new();
        for (path, kind) in std::mem::take(&mut self.found) {
            let read = fs::read(&path);
            // A certificate's file can hold its key too.
            let has_key =
                |it: &Vec<u8>| file::text(it).is_some_and(|it| it.contains("PRIVATE KEY"));
            if !with_secrets && (kind != Kind::Public || read.as_ref().is_ok_and(has_key)) {
                self.leave_out(
                    path,
                    "it may hold a secret, and the backup is not encrypted",
                );
                continue;
            }
            match read.and_then(|bytes| Ok((bytes, Place::of(&path)?))) {
                Ok((mut bytes, place)) => {
                    if path.extension().is_some_and(|it| it == ISSUED_EXTENSION) {
                        bytes.extend(ISSUED_GAP.as_bytes());
                    }
                    let digest = blake3::hash(&bytes).to_string();
                    self.manifest.digests.insert(name_of(&path), digest);
                    contents.insert(name_of(&path), bytes);
                    self.manifest.left_out.remove(&path);
                    self.manifest.files.insert(path, place);
                }
                Err(why) => drop(self.failed.insert(path, why.to_string())),
            }
        }
        let Self {
            mut manifest,
            failed,
            ..
        } = self;
        let named = manifest.named.clone().unwrap_or_default().paths;
        for (path, why) in &failed {
            if with_secrets || named.values().any(|needed| needed == path) {
                manifest
                    .verdict
                    .fault(path, format!("cannot read {}: {why}", path.display()));
            }
        }
        manifest.left_out.extend(failed);
        let above = manifest.files.keys().flat_map(|it| it.ancestors().skip(1));
        let above = above.chain(claims_dir.iter().flat_map(|it| it.ancestors()));
        for dir in above.chain(manifest.data_dir.ancestors().filter(|dir| dir.exists())) {
            let place = Place::of(dir).with_context(|| format!("cannot read {}", dir.display()))?;
            manifest.dirs.insert(dir.to_owned(), place);
        }
        Ok((manifest, contents))
    }
}
