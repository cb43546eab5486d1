//! Decides whether a backup is intact, which means that a node can start from it.
//!
//! [`Saved::check`] reads only what the backup holds, so it works on any machine and writes no secret
//! to a disk. [`check_start`] adds what needs the node's machine, and the manifest records its result.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_chains::genesis::parse_rules;
use quorate_node::Config;
use quorate_node::config::ConfigError;
use quorate_node::offline::backup::check_data;
use quorate_node::run::parts::StartError;
use quorate_node::run::rules::pinned_rules;
use quorate_node::run::start_check::check_start_without_keys;
use quorate_protocol::Rules;
use quorate_tls::{TlsError, pki};
use serde::{Deserialize, Serialize};

use super::named::{NamedFiles, is_public};
use super::{Manifest, keys, name_of};
use crate::failure::{Exit, Failure};
use crate::output::{Out, clock, clock_ms};

/// The result of checking one account's backup.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Verdict {
    /// Why the backup is not intact, by the file that is at fault.
    pub(crate) faults: BTreeMap<PathBuf, String>,
    /// What was not checked, or what an operator would have to do after a restore.
    pub(crate) warnings: BTreeSet<String>,
    /// The keys that this kind of backup does not hold, and where they are.
    pub(crate) keys_elsewhere: BTreeSet<String>,
}

impl Verdict {
    pub(crate) fn is_intact(&self) -> bool {
        self.faults.is_empty()
    }

    /// Keeps only the first fault of a file, because later ones follow from it.
    pub(crate) fn fault(&mut self, path: &Path, why: impl ToString) {
        self.faults
            .entry(path.to_owned())
            .or_insert(why.to_string());
    }

    /// One line for each fault.
    pub(crate) fn fault_lines(&self) -> Vec<String> {
        self.faults.values().cloned().collect()
    }

    /// Prints everything but the faults, which are in the command's error.
    pub(crate) fn print(&self, out: Out) {
        for line in &self.keys_elsewhere {
            out.line(format!("elsewhere {line}"));
        }
        for line in &self.warnings {
            out.note(format!("warning: {line}"));
        }
    }
}

/// The error that lists the faults of these accounts under a headline, if they have any.
pub(crate) fn failure<'a>(
    headline: &str,
    accounts: impl IntoIterator<Item = &'a Manifest>,
) -> Option<Failure> {
    let mut lines = String::new();
    for manifest in accounts {
        let account = manifest
            .account
            .as_ref()
            .map(|name| format!("account {name}: "));
        for why in manifest.verdict.faults.values() {
            lines += &format!("\n  {}{why}", account.as_deref().unwrap_or_default());
        }
    }
    let failure = Failure::named("BACKUP_NOT_INTACT", format!("{headline}:{lines}"));
    (!lines.is_empty()).then(|| failure.ending(Exit::Failed))
}

/// Makes the checks of `quorate config check`, apart from those of the signing keys. They read
/// secrets, so their failures are faults only of a backup that holds the secrets.
pub(crate) fn check_start(config: &Config, has_secrets: bool, manifest: &mut Manifest) {
    // The check of the saved files reports unusable rules.
    let Ok(rules) = pinned_rules(config) else {
        return;
    };
    let certificate = std::fs::read(&config.mtls.node_cert_path).unwrap_or_default();
    let errors = match config.check(&rules) {
        Ok(()) => check_start_without_keys(config, &rules),
        Err(error) => vec![("the configuration", Some(error.into()))],
    };
    for (part, error) in errors {
        let Some(error) = error else { continue };
        let is_fault = match &error {
            // A node starts with a faulty policy, and its service may have further variables.
            StartError::Policy(_) | StartError::Config(ConfigError::Missing { .. }) => false,
            // A pending enrolment explains this, and the check of the keys looks for one.
            StartError::Config(ConfigError::Mismatch {
                key: "node.node_id",
                ..
            }) => false,
            StartError::Config(_) => true,
            StartError::Tls(TlsError::OwnCertificate { .. }) if expiry(&certificate).is_some() => {
                continue;
            }
            _ => has_secrets,
        };
        let why = format!("{part}: {error}");
        if is_fault {
            manifest.verdict.fault(&manifest.config, why);
        } else {
            manifest.verdict.warnings.insert(why);
        }
    }
}

/// When a TLS certificate expired, if it has.
fn expiry(certificate: &[u8]) -> Option<u64> {
    let end_ms = pki::show(certificate).ok()?.not_after_ms;
    (end_ms <= clock_ms()).then_some(end_ms)
}

/// The files in one account's backup.
pub(crate) struct Saved<'a> {
    pub(crate) manifest: &'a Manifest,
    /// The contents by their names in the backup.
    pub(crate) contents: &'a BTreeMap<PathBuf, Vec<u8>>,
    pub(crate) has_secrets: bool,
}

impl Saved<'_> {
    /// Adds to the manifest's verdict. `databases` is a directory with copies that may be changed.
    pub(crate) fn check(&self, databases: Option<&Path>) -> Verdict {
        let manifest = self.manifest;
        let mut verdict = manifest.verdict.clone();
        let named = self.named();
        verdict
            .keys_elsewhere
            .extend(named.elsewhere.iter().cloned());
        self.check_presence(&named, &mut verdict);
        self.check_tls(&named, &mut verdict);
        let rules = self.rules(&named, &mut verdict);
        if !self.has_secrets {
            let line = "the private keys are not in this backup, because it is not encrypted";
            verdict.keys_elsewhere.insert(line.into());
        } else if let Some(rules) = &rules {
            keys::check(self, &named, rules, &mut verdict);
        } else if verdict.is_intact() {
            let why = "the keys were not checked, because the saved configuration names no rules";
            verdict.warnings.insert(why.into());
        }
        if let Some(dir) = databases
            && let Err(why) = self.check_data(dir, rules.as_ref())
        {
            let why = format!(
                "a node cannot read the saved data of {}: {why}",
                manifest.data_dir.display()
            );
            verdict.fault(&manifest.data_dir.join(quorate_files::JOURNAL), why);
        }
        verdict
    }

    /// The contents of the file with this absolute path.
    pub(super) fn file(&self, path: &Path) -> Option<&[u8]> {
        self.contents.get(&name_of(path)).map(Vec::as_slice)
    }

    fn named(&self) -> NamedFiles {
        let resolve = |written: &Path| self.manifest.resolve(written);
        let from_file = || {
            let mut named = NamedFiles::in_toml(self.file(&self.manifest.config)?, resolve)?;
            // Nor did it record the value of a variable that overrode the file.
            for key in quorate_node::config::keys() {
                if self
                    .manifest
                    .left_out
                    .contains_key(Path::new(&format!("${}", key.variable())))
                {
                    named.paths.remove(key.name);
                }
            }
            Some(named)
        };
        self.manifest
            .named
            .clone()
            .or_else(from_file)
            .unwrap_or_default()
    }

    fn check_presence(&self, named: &NamedFiles, verdict: &mut Verdict) {
        for (setting, path) in &named.paths {
            let mode = self.manifest.files.get(path).map_or(0, |place| place.mode);
            let problem = match self.file(path) {
                None if self.has_secrets => "is not in the backup",
                Some([]) if setting.ends_with("key_path") || is_public(setting) => "is empty",
                // A restore keeps the mode. A group may read the files of a Kubernetes Secret.
                Some(_) if setting.ends_with("key_path") && mode & 0o037 != 0 => {
                    "is open to other users, so a node refuses it. Give it the mode 600"
                }
                _ => continue,
            };
            verdict.fault(path, format!("{} ({setting}) {problem}", path.display()));
        }
    }

    fn rules(&self, named: &NamedFiles, verdict: &mut Verdict) -> Option<Arc<Rules>> {
        let path = named.path("consensus.rules_path")?;
        let why = match parse_rules(self.file(path)?) {
            Ok(rules) if rules.cluster_id().to_string() == self.manifest.cluster_id => {
                return Some(rules);
            }
            Ok(rules) => format!(
                "these are the rules of another cluster, {}",
                rules.cluster_id()
            ),
            Err(why) => why,
        };
        verdict.fault(path, format!("{}: {why}", path.display()));
        None
    }

    fn check_tls(&self, named: &NamedFiles, verdict: &mut Verdict) {
        for (setting, certificate) in &named.paths {
            let key = match setting.strip_suffix("cert_path") {
                Some(prefix) => named.path(&format!("{prefix}key_path")).map(Path::to_owned),
                None if setting == "mtls.clients_ca_path" => {
                    Some(certificate.with_extension("key"))
                }
                None => continue,
            };
            let Some(contents) = self.file(certificate) else {
                continue;
            };
            let shown = certificate.display();
            if !pki::has_certificates(contents) {
                verdict.fault(
                    certificate,
                    format!("{shown} ({setting}) is not a valid TLS certificate"),
                );
                continue;
            }
            // Every backup reaches this age, and a renewal needs only what the backup has.
            if setting == "mtls.node_cert_path"
                && let Some(end_ms) = expiry(contents)
            {
                verdict.warnings.insert(format!(
                    "{shown} expired at {}, so renew it before the node starts, as \
                     docs/operate/certificates.md describes",
                    clock(end_ms)
                ));
            }
            let Some(key) = key else { continue };
            if let Some(why) = self.mismatch(&key, certificate) {
                verdict.fault(&key, why);
            } else if setting == "mtls.clients_ca_path"
                && self.has_secrets
                && self.file(&key).is_none()
            {
                verdict
                    .keys_elsewhere
                    .insert(format!("the key of your own CA is not beside {shown}"));
            }
        }
        for key in self.manifest.files.keys() {
            if *key == pki::cluster_ca_key(&key.with_file_name(""))
                && let Some(why) = self.mismatch(key, &key.with_extension("crt"))
            {
                verdict.fault(key, why);
            }
        }
        // The trustee's CA can issue these again.
        for context in self.manifest.contexts.contexts.values() {
            let operator = context.operator_key.iter().zip(&context.operator_cert);
            for (key, certificate) in operator.chain([(&context.key, &context.cert)]) {
                verdict.warnings.extend(self.mismatch(key, certificate));
            }
        }
    }

    /// Says so if the backup has both files, and they do not belong together.
    fn mismatch(&self, key: &Path, certificate: &Path) -> Option<String> {
        let contents = self.file(key)?;
        // An operator may keep a CA's key under a passphrase, which no check can know.
        let is_locked = contents.starts_with(b"-----BEGIN ENCRYPTED");
        if is_locked || pki::is_key_of(contents, self.file(certificate)?) {
            return None;
        }
        Some(format!(
            "{} is not the key of the TLS certificate {}",
            key.display(),
            certificate.display()
        ))
    }

    fn check_data(&self, dir: &Path, rules: Option<&Arc<Rules>>) -> anyhow::Result<()> {
        let node_id = self.manifest.node_id.parse()?;
        let cluster_id = self.manifest.cluster_id.parse()?;
        Ok(check_data(dir, &node_id, &cluster_id, rules)?)
    }
}
