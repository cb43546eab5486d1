//! Restores a backup into another directory, and corrects the paths that its files name.
//!
//! The directory of the first account's configuration becomes the new directory. Whatever the
//! backup has from elsewhere goes below `outside` there, under its former path, so that no two
//! files can collide. A path that the backup does not have, such as a token's library, stays.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use quorate_crypto::file;
use quorate_files::JOURNAL;

use super::gather::whole;
use super::{Manifest, Place};
use crate::config_file;
use crate::setup_dirs::{FOUNDER_PATH, SYSTEM_DIR};

const OUTSIDE: &str = "outside";

/// The settings that name a file or a directory, besides those that end in `_path`.
const OTHER_PATHS: [&str; 6] = [
    "node.data_dir",
    "node.policy",
    "node.address_book",
    "accounts.claims_dir",
    "pbft.recorded_dir",
    "storage.embedded_dir",
];

/// The move of one account's files.
pub(crate) struct Relocation {
    /// The backup, with the former paths.
    saved: Manifest,
    from: PathBuf,
    to: PathBuf,
}

impl Relocation {
    pub(super) fn new(saved: &Manifest, to: &Path) -> Result<Self> {
        let own_dir = saved.config.parent().context("it names no configuration")?;
        let below_first = saved.account.as_deref().map(super::dir_of);
        let from = match below_first {
            Some(below) if own_dir.ends_with(&below) => own_dir.ancestors().nth(2),
            _ => None,
        };
        let from = from.unwrap_or(own_dir).to_owned();
        let to = whole(to);
        ensure!(
            to != Path::new(SYSTEM_DIR) || from == to,
            "the package's services keep their data in /var/lib, so they could not run a trustee \
             that is moved into {SYSTEM_DIR}. Choose another directory"
        );
        Ok(Self {
            saved: saved.clone(),
            from,
            to,
        })
    }

    /// Whether the backup is from this directory, so that every file can return to its place.
    pub(super) fn moves_nothing(&self) -> bool {
        self.from == self.to
    }

    /// Two directories with the same keys could run two nodes, which would get the trustee banned.
    pub(super) fn check_is_abandoned(&self) -> Result<()> {
        let data_dir = &self.saved.data_dir;
        ensure!(
            !data_dir.join(JOURNAL).exists(),
            "{} still holds the node's {JOURNAL}, so two nodes could run with the same keys. Only \
             if that data is damaged, stop the node and move the whole directory away",
            data_dir.display()
        );
        Ok(())
    }

    /// Where a file or a directory of the backup goes.
    pub(super) fn place(&self, old: &Path) -> PathBuf {
        let new = match old.strip_prefix(&self.from) {
            Ok(within) => self.to.join(within),
            Err(_) => self
                .to
                .join(OUTSIDE)
                .join(old.strip_prefix("/").unwrap_or(old)),
        };
        // This drops the slash that joining an empty path leaves.
        new.components().collect()
    }

    /// The new place of a path that belongs to the trustee. Any other path stays as it is.
    fn moved(&self, old: &Path) -> Option<PathBuf> {
        let saved = &self.saved;
        // Only a directory that `quorate setup` has made is known to belong to this trustee alone.
        let is_own_dir = saved
            .files
            .contains_key(&saved.config.with_file_name("invitation.toml"));
        let is_own = saved.files.contains_key(old)
            || old.starts_with(&saved.data_dir)
            || old.starts_with(&self.from) && (is_own_dir || saved.left_out.contains_key(old));
        is_own.then(|| self.place(old))
    }

    fn moved_dir(&self, old: &Path) -> Option<PathBuf> {
        self.saved.dirs.contains_key(old).then(|| self.place(old))
    }

    /// The manifest with the new paths.
    pub(super) fn manifest(&self) -> Result<Manifest> {
        let saved = &self.saved;
        let mut new = saved.clone();
        new.config = self.place(&saved.config);
        new.data_dir = self.place(&saved.data_dir);
        let files = saved.files.iter();
        new.files = files
            .map(|(path, place)| (self.place(path), place.clone()))
            .collect();
        ensure!(
            new.files.len() == saved.files.len(),
            "two of its files would get the same path below {}",
            self.to.join(OUTSIDE).display()
        );
        new.dirs = self.dirs()?;
        let left_out = saved.left_out.iter();
        new.left_out = left_out
            .map(|(path, why)| (self.follow(path), why.clone()))
            .collect();
        for context in new.contexts.contexts.values_mut() {
            let required = [&mut context.cacert, &mut context.cert, &mut context.key];
            let optional = [&mut context.operator_cert, &mut context.operator_key];
            for path in required.into_iter().chain(optional.into_iter().flatten()) {
                *path = self.follow(path);
            }
        }
        Ok(new)
    }

    /// Where a path leads after the restore.
    pub(super) fn follow(&self, old: &Path) -> PathBuf {
        self.moved(old).unwrap_or(old.to_owned())
    }

    fn dirs(&self) -> Result<BTreeMap<PathBuf, Place>> {
        let own = self.saved.dirs.get(&self.from);
        let own = own.context("its manifest lacks the directory of the configuration")?;
        let mut dirs = BTreeMap::new();
        for (old, place) in &self.saved.dirs {
            let is_above = self.from.starts_with(old) && *old != self.from;
            if !is_above {
                dirs.insert(self.place(old), place.clone());
            }
        }
        let files = self.saved.files.keys().map(|path| self.place(path));
        for path in Vec::from_iter(dirs.keys().cloned().chain(files)) {
            for above in path.ancestors().skip(1) {
                // The node's user must be able to pass through them.
                dirs.entry(above.to_owned()).or_insert(own.with_mode(0o755));
            }
        }
        Ok(dirs)
    }

    /// The contents of a file with the new paths, or `None` if it names no path that has moved.
    pub(super) fn rewrite(&self, path: &Path, contents: &[u8]) -> Option<Vec<u8>> {
        let text = file::text(contents)?;
        let rewritten = if path == self.from.join(FOUNDER_PATH) {
            format!(
                "{}\n",
                self.moved_dir(Path::new(text.trim_end()))?.display()
            )
        } else if path == self.saved.config {
            self.rewrite_config(&text)?
        } else {
            let dir = path.parent()?;
            config_file::with_replaced(&text, &mut |key, value| self.in_file(dir, key, value))?
        };
        Some(rewritten.into_bytes())
    }

    fn rewrite_config(&self, text: &str) -> Option<String> {
        let replaced = config_file::with_replaced(text, &mut |key, value| {
            if key.ends_with("_key_uri") {
                return self.with_moved_pin(value);
            }
            let is_path = key.ends_with("_path") || OTHER_PATHS.contains(&key);
            if !is_path || value.is_empty() {
                return None;
            }
            // A relative path counted from the directory in which the node was started.
            let named = self.saved.named.as_ref().and_then(|named| named.path(key));
            let old = match named {
                _ if Path::new(value).is_absolute() => whole(value.as_ref()),
                Some(named) => named.to_owned(),
                None => self.saved.resolve(value.as_ref()),
            };
            let new = match key {
                "accounts.claims_dir" => self.moved_dir(&old).or_else(|| self.moved(&old)),
                _ => self.moved(&old),
            };
            Some(new?.display().to_string())
        });
        // The file may have left it to the default.
        let data_dir = config_file::path("node.data_dir", &self.place(&self.saved.data_dir));
        config_file::with(replaced.as_deref().unwrap_or(text), &[data_dir]).ok()
    }

    /// The new value of a key in a file whose relative paths count from its own directory.
    fn in_file(&self, dir: &Path, key: &str, value: &str) -> Option<String> {
        let written = Path::new(value);
        if written.is_relative() && !key.ends_with("_path") {
            return None;
        }
        let new = self.moved(&whole(&dir.join(written)))?;
        let still_works = whole(&self.place(dir).join(written)) == new;
        (!still_works).then(|| new.display().to_string())
    }

    /// A PKCS#11 URI whose `pin-source` names the restored file (RFC 7512).
    fn with_moved_pin(&self, uri: &str) -> Option<String> {
        let source = quorate_signer::KeySource::Uri(uri.parse().ok()?);
        let new = self.moved(source.pin_file()?)?;
        let (before, rest) = uri.split_once("pin-source=")?;
        let after = rest.find('&').map_or("", |at| &rest[at..]);
        let new = new.to_string_lossy();
        let parts = new.split('/').map(|part| {
            percent_encoding::utf8_percent_encode(part, percent_encoding::NON_ALPHANUMERIC)
                .to_string()
        });
        Some(format!(
            "{before}pin-source={}{after}",
            Vec::from_iter(parts).join("/")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backup of the package's layout, which is moved to `/srv/new home`.
    fn relocation(config: &str, account: &str) -> Relocation {
        let place = Place::of(Path::new("/")).unwrap();
        let mut saved = Manifest {
            account: Some(account.into()),
            config: config.into(),
            data_dir: "/var/lib/quorate".into(),
            ..Manifest::default()
        };
        let files = [
            config,
            "/etc/quorate/invitation.toml",
            "/etc/quorate/pin",
            "/etc/quorate/erp.secret",
            "/root/founder/ca.key",
            "/var/lib/quorate/policy.toml",
            "/var/lib/quorate-accounts/note",
        ];
        for path in files.map(Path::new) {
            saved.files.insert(path.into(), place.clone());
            let dirs = path.ancestors().skip(1);
            saved
                .dirs
                .extend(dirs.map(|dir| (dir.into(), place.clone())));
        }
        Relocation::new(&saved, Path::new("/srv/new home")).unwrap()
    }

    #[test]
    fn every_path_that_the_backup_has_is_corrected_and_no_other() {
        let relocation = relocation("/etc/quorate/config.toml", "main");
        let rewritten = |path: &str, text: &str| {
            let bytes = relocation.rewrite(path.as_ref(), text.as_bytes())?;
            String::from_utf8(bytes).ok()
        };
        let config = r#"[node]
policy = "policy.toml" # mine
[keys]
vote_key_uri = "pkcs11:token=T;object=K?pin-source=file:/etc/quorate/pin&module-path=/usr/lib/m.so"
[chain]
cookie_path = "/var/lib/bitcoind/.cookie"
[accounts]
claims_dir = "/var/lib/quorate-accounts"
"#;
        let expected = r#"[node]
policy = "/srv/new home/outside/var/lib/quorate/policy.toml" # mine
data_dir = "/srv/new home/outside/var/lib/quorate"
[keys]
vote_key_uri = "pkcs11:token=T;object=K?pin-source=/srv/new%20home/pin&module-path=/usr/lib/m.so"
[chain]
cookie_path = "/var/lib/bitcoind/.cookie"
[accounts]
claims_dir = "/srv/new home/outside/var/lib/quorate-accounts"
"#;
        assert_eq!(
            rewritten("/etc/quorate/config.toml", config).unwrap(),
            expected
        );

        let policy = "/var/lib/quorate/policy.toml";
        for secret in ["/etc/quorate/erp.secret", "../../../etc/quorate/erp.secret"] {
            let text = rewritten(
                policy,
                &format!("[callback.erp]\nsecret_path = '{secret}'\n"),
            );
            assert!(
                text.unwrap().contains("\"/srv/new home/erp.secret\""),
                "{secret}"
            );
        }
        assert_eq!(
            rewritten(policy, "[watcher.w]\nurl_path = 'beside.url'\n"),
            None
        );
        assert_eq!(
            rewritten("/etc/quorate/founder.txt", "/root/founder\n").unwrap(),
            "/srv/new home/outside/root/founder\n"
        );
    }

    #[test]
    fn an_added_account_stays_below_the_first() {
        let moved = relocation("/etc/quorate/accounts/hub/config.toml", "hub")
            .manifest()
            .unwrap();
        assert_eq!(
            moved.config,
            Path::new("/srv/new home/accounts/hub/config.toml")
        );
        assert!(
            moved
                .dirs
                .contains_key(Path::new("/srv/new home/outside/var"))
        );
        assert!(
            !moved
                .dirs
                .contains_key(Path::new("/srv/new home/outside/etc"))
        );
    }
}
