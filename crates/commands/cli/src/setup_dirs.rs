//! Names the files in the founder's directory and in a trustee's directory.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use quorate_node::config::AccountsSection;
use quorate_protocol::ClusterId;
use quorate_tls::pki::{self, InitCa, LEAF_DAYS, Revoke, Validity};

use crate::config_file;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::setup_files::{Invitation, SetupFile as _, account_name};

/// The directories of the Debian package.
pub(crate) const SYSTEM_DIR: &str = "/etc/quorate";
const SYSTEM_DATA_DIR: &str = "/var/lib/quorate";
const SYSTEM_ACCOUNTS_DIR: &str = "/var/lib/quorate-accounts";

/// The file in which `setup finish` tells its own trustee where the founder's directory is.
pub(crate) const FOUNDER_PATH: &str = "founder.txt";

#[derive(Clone, Debug, Args)]
pub(crate) struct Founder {
    /// The founder's directory, which holds the cluster CA. Keep it private and back it up
    #[arg(long, value_name = "DIR", default_value = "founder")]
    pub(crate) founder_dir: PathBuf,

    /// Write a file for only this added account, as earlier releases need it
    #[arg(long, value_name = "NAME", value_parser = account_name)]
    pub(crate) account: Option<String>,

    /// Write one file for all accounts. This is the default once it or `setup invite --on` has been used
    #[arg(long, conflicts_with = "account")]
    pub(crate) all_accounts: bool,

    #[command(flatten)]
    pub(crate) home: Home,
}

impl Founder {
    /// The same founder's files of an added account, or of the first.
    pub(crate) fn of(&self, account: Option<&String>) -> Self {
        Self {
            account: account.cloned(),
            ..self.clone()
        }
    }

    /// The same founder's files of the first account.
    pub(crate) fn first(&self) -> Self {
        self.of(None)
    }

    /// The file that names the accounts of the latest invitation to all accounts, in their order.
    pub(crate) fn list(&self) -> PathBuf {
        self.founder_dir.join("accounts.txt")
    }

    fn listed(&self) -> Vec<String> {
        let text = files::read_text(&self.list()).unwrap_or_default();
        text.lines().flat_map(account_name).collect()
    }

    pub(crate) fn write_list(&self, names: &[String]) -> Outcome {
        files::write_atomically(&self.list(), (names.join("\n") + "\n").as_bytes())
    }

    /// Every account that is listed or finished, beginning with the first.
    pub(crate) fn each(&self) -> Vec<Self> {
        let (listed, mut others) = (self.listed(), added_names(&self.founder_dir));
        others.retain(|it| !listed.contains(it) && self.of(Some(it)).rules().exists());
        let added = listed.iter().skip(1).chain(&others).map(Some);
        [None]
            .into_iter()
            .chain(added)
            .map(|it| self.of(it))
            .collect()
    }

    /// The certificate of the cluster CA, which is created if there is none.
    pub(crate) fn ca(&self, cluster: &str) -> Outcome<String> {
        let ca = pki::cluster_ca_cert(&self.founder_dir);
        if !ca.exists() {
            let init = InitCa {
                dir: self.founder_dir.clone(),
                cluster_name: cluster.into(),
                validity: Validity::authority(),
            };
            pki::init_cluster_ca(&init).map_err(Failure::failed)?;
        }
        files::read_text(&ca)
    }

    /// The name of the first account, once another has been added. This account's own invitation
    /// counts only when its set-up is finished, so that the founder can still correct the name.
    pub(crate) fn first_name(&self) -> Option<String> {
        let all = added_names(&self.founder_dir);
        let named = all
            .iter()
            .map(|it| self.of(Some(it)))
            .filter(|it| it.account != self.account || self.rules().exists())
            .filter_map(|it| Some(Invitation::read(&it.invitation()).ok()?.account?.first));
        self.listed().into_iter().chain(named).next()
    }

    fn dir(&self) -> PathBuf {
        let added = self
            .account
            .as_ref()
            .map(|it| AccountsSection::dir_of(&self.founder_dir, it));
        added.unwrap_or_else(|| self.founder_dir.clone())
    }

    /// The invitation that the genesis is made from.
    pub(crate) fn invitation(&self) -> PathBuf {
        self.dir().join("invitation.toml")
    }

    /// The latest rules that the founder knows.
    pub(crate) fn rules(&self) -> PathBuf {
        self.dir().join("cluster.rules")
    }

    /// The directory of the enrolments and the TLS certificates that were signed for them.
    pub(crate) fn nodes(&self) -> PathBuf {
        self.dir().join("nodes")
    }
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Home {
    /// The directory for this trustee's keys, TLS certificates and configuration
    #[arg(long, value_name = "DIR", env = "QUORATE_SETUP_DIR", default_value = SYSTEM_DIR)]
    pub(crate) dir: PathBuf,

    /// The name of an added account, and the directory of the first.
    #[arg(skip)]
    pub(crate) added: Option<(String, PathBuf)>,
}

/// Where an account's node reads its policy and its address book.
pub(crate) struct PolicyFiles {
    pub(crate) policy: PathBuf,
    pub(crate) book: PathBuf,
}

impl Home {
    /// The first account's directory, given a file in it.
    pub(crate) fn beside(file: &Path) -> Self {
        let dir = file.with_file_name("");
        Self { dir, added: None }
    }

    /// The directory of an added account, or this one for the first account.
    pub(crate) fn of(&self, account: Option<&String>) -> Outcome<Self> {
        let Some(name) = account else {
            return Ok(self.clone());
        };
        let dir = AccountsSection::dir_of(&self.dir, &account_name(name).map_err(Failure::usage)?);
        Ok(Self {
            dir,
            added: Some((name.clone(), self.dir.clone())),
        })
    }

    /// The directory of the first account, which has the TLS certificates of all accounts.
    pub(crate) fn first(&self) -> Self {
        Self {
            dir: self.added.as_ref().map_or(&self.dir, |it| &it.1).clone(),
            added: None,
        }
    }

    /// The directory in which the nodes of all accounts claim ids.
    pub(crate) fn claims_dir(&self) -> PathBuf {
        match self.is_system() {
            true => SYSTEM_ACCOUNTS_DIR.into(),
            false => self.first().file("accounts"),
        }
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        files::absolute(&self.dir.join(name))
    }

    pub(crate) fn config(&self) -> PathBuf {
        self.file("config.toml")
    }

    /// The invitation that this trustee has agreed to.
    pub(crate) fn invitation(&self) -> PathBuf {
        self.file("invitation.toml")
    }

    /// A text that the configuration file already has.
    pub(crate) fn setting(&self, key: &str) -> Option<String> {
        Some(config_file::get(&self.config(), key)?.as_str()?.to_owned())
    }

    /// Returns `None` unless the configuration names a policy.
    pub(crate) fn policy_files(&self) -> Option<PolicyFiles> {
        let file = |key| self.setting(key).map(|name| self.file(&name));
        let usual_book = || Some(file("node.data_dir")?.join(quorate_files::ADDRESS_BOOK));
        Some(PolicyFiles {
            policy: file("node.policy")?,
            book: file("node.address_book").or_else(usual_book)?,
        })
    }

    /// The cluster id that this trustee has accepted.
    pub(crate) fn pinned(&self) -> Option<ClusterId> {
        self.setting("consensus.cluster_id")?.parse().ok()
    }

    /// A list that the configuration file already has.
    pub(crate) fn list(&self, key: &str) -> Vec<String> {
        let list = config_file::get(&self.config(), key);
        list.and_then(|it| it.try_into().ok()).unwrap_or_default()
    }

    /// Whether the operator has taken this added account out of `accounts.all`.
    pub(crate) fn is_retired(&self) -> bool {
        let all = self.first().list("accounts.all");
        let is_missing = self.added.as_ref().is_some_and(|it| !all.contains(&it.0));
        is_missing
            && !all.is_empty()
            && self.pinned().is_some()
            && self.setting("accounts.name").is_some()
    }

    /// Every account that the trustee has joined, beginning with the first.
    pub(crate) fn each(&self) -> Vec<Self> {
        let (first, names) = (self.first(), added_names(&self.first().dir));
        let all = [None].into_iter().chain(names.iter().map(Some));
        all.flat_map(|it| first.of(it))
            .filter(|it| it.config().exists())
            .collect()
    }

    /// The files in which the trustee's nodes remember the revocations that they have seen.
    pub(crate) fn revocation_memories(&self) -> Vec<PathBuf> {
        let memory = |account: Self| {
            let data_dir = account.file(&account.setting("node.data_dir")?);
            Some(data_dir.join(quorate_files::REVOKED_CERTIFICATES))
        };
        self.each().into_iter().filter_map(memory).collect()
    }

    /// Whether the trustee's nodes trust this cluster CA now.
    pub(crate) fn trusts(&self, ca: &str) -> bool {
        let own = files::read_text(&self.first().file("ca.crt")).unwrap_or_default();
        let digest = |it: &str| Some(pki::show(it.as_bytes()).ok()?.digest);
        digest(ca).is_some_and(|ca| pem_blocks(&own).iter().any(|it| digest(it) == Some(ca)))
    }

    pub(crate) fn is_system(&self) -> bool {
        self.first().dir == Path::new(SYSTEM_DIR)
    }

    /// The value of `--dir` in an advised command, unless it is the default.
    pub(crate) fn dir_flag(&self) -> Option<PathBuf> {
        (!self.is_system()).then(|| self.first().dir)
    }

    pub(crate) fn default_data_dir(&self) -> PathBuf {
        match (self.is_system(), &self.added) {
            (true, None) => SYSTEM_DATA_DIR.into(),
            (true, Some((name, _))) => self.claims_dir().join(name),
            (false, _) => self.file("data"),
        }
    }

    /// When root sets up a node that runs as another user, gives that user the files in this
    /// directory that the node reads. The owner of the data directory is taken to be that user. The
    /// keys of the clients and of their CA stay with root, so that the node cannot use them.
    pub(crate) fn hand_over(
        &self,
        data_dir: &Path,
        files: impl Iterator<Item = PathBuf>,
    ) -> Outcome {
        let owner = data_dir.metadata().ok().filter(|it| it.uid() != 0);
        let Some(owner) = owner.filter(|_| rustix::process::geteuid().is_root()) else {
            return Ok(());
        };
        let dir = self.file("");
        for file in files.filter(|it| it.starts_with(&dir) && !it.is_symlink()) {
            let is_private = file
                .metadata()
                .is_ok_and(|it| it.permissions().mode() & 0o004 == 0);
            if is_private {
                lchown(&file, Some(owner.uid()), Some(owner.gid())).map_err(|e| {
                    Failure::failed(format!(
                        "cannot give {} to the node's user: {e}",
                        file.display()
                    ))
                })?;
            }
        }
        Ok(())
    }
}

/// The directory with the key of this configuration's cluster CA, if this trustee is the founder.
pub(crate) fn founder_dir(config: &Path) -> Option<PathBuf> {
    let home = Home::beside(config);
    let recorded = files::read_text(&home.file(FOUNDER_PATH)).unwrap_or("founder".into());
    let dir = files::absolute(Path::new(recorded.trim_end()));
    let ca = files::read_text(&pki::cluster_ca_cert(&dir)).ok()?;
    (home.trusts(&ca) && pki::cluster_ca_key(&dir).exists()).then_some(dir)
}

/// Whether `setup finish` has made a cluster from this directory.
pub(crate) fn is_founder_dir(dir: &Path) -> bool {
    dir.join("invitation.toml").exists() && dir.join("nodes").is_dir()
}

/// The added accounts that have a directory below that of a founder or a trustee.
fn added_names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir.join("accounts"))
        .into_iter()
        .flatten()
        .flatten();
    let mut names =
        Vec::from_iter(entries.flat_map(|it| account_name(&it.file_name().to_string_lossy())));
    names.sort();
    names
}

/// The certificates or revocation lists in a PEM text.
pub(crate) fn pem_blocks(text: &str) -> Vec<String> {
    let blocks = text.split("-----BEGIN").skip(1);
    blocks
        .map(|it| format!("-----BEGIN{}\n", it.trim_end()))
        .collect()
}

/// Signs a CA's revocation list again, or creates an empty one. The list lasts as long as a new TLS
/// certificate, so that both are renewed together.
pub(crate) fn renew_crl(ca_cert: PathBuf, ca_key: PathBuf, crl: PathBuf) -> Outcome {
    let validity = Validity::days(SystemTime::now(), LEAF_DAYS);
    let renewed = pki::revoke(&Revoke {
        ca_cert,
        ca_key,
        serials: Vec::new(),
        crl,
        validity,
    });
    renewed.map(drop).map_err(Failure::failed)
}
