//! Names the files in the founder's directory and in a trustee's directory.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use quorate_tls::pki::{self, LEAF_DAYS, Revoke, Validity};

use crate::config_file;
use crate::failure::{Failure, Outcome};
use crate::files;

/// The directories of the Debian package.
const SYSTEM_DIR: &str = "/etc/quorate";
const SYSTEM_DATA_DIR: &str = "/var/lib/quorate";

#[derive(Debug, Args)]
pub(super) struct Founder {
    /// The founder's directory, which holds the cluster CA. Keep it private and back it up
    #[arg(long, value_name = "DIR", default_value = "founder")]
    pub(super) founder_dir: PathBuf,
}

impl Founder {
    /// The invitation that the genesis is made from.
    pub(super) fn invitation(&self) -> PathBuf {
        self.founder_dir.join("invitation.toml")
    }

    /// The latest rules that the founder has sent out.
    pub(super) fn rules(&self) -> PathBuf {
        self.founder_dir.join("cluster.rules")
    }

    /// The directory of the enrolments and the TLS certificates that were signed for them.
    pub(super) fn nodes(&self) -> PathBuf {
        self.founder_dir.join("nodes")
    }
}

#[derive(Debug, Args)]
pub(super) struct Home {
    /// The directory for this trustee's keys, TLS certificates and configuration
    #[arg(long, value_name = "DIR", env = "QUORATE_SETUP_DIR", default_value = SYSTEM_DIR)]
    pub(super) dir: PathBuf,
}

impl Home {
    pub(super) fn file(&self, name: &str) -> PathBuf {
        files::absolute(&self.dir.join(name))
    }

    pub(super) fn config(&self) -> PathBuf {
        self.file("config.toml")
    }

    /// The invitation that this trustee has agreed to.
    pub(super) fn invitation(&self) -> PathBuf {
        self.file("invitation.toml")
    }

    /// A text that the configuration file already has.
    pub(super) fn setting(&self, key: &str) -> Option<String> {
        Some(config_file::get(&self.config(), key)?.as_str()?.to_owned())
    }

    pub(super) fn is_system(&self) -> bool {
        self.dir == Path::new(SYSTEM_DIR)
    }

    pub(super) fn default_data_dir(&self) -> PathBuf {
        match self.is_system() {
            true => SYSTEM_DATA_DIR.into(),
            false => self.file("data"),
        }
    }

    /// When root sets up a node that runs as another user, gives that user the files in this
    /// directory that the node reads. The owner of the data directory is taken to be that user. The
    /// keys of the clients and of their CA stay with root, so that the node cannot use them.
    pub(super) fn hand_over(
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

/// Signs a CA's revocation list again, or creates an empty one. The list lasts as long as a new TLS
/// certificate, so that both are renewed together.
pub(super) fn renew_crl(ca_cert: PathBuf, ca_key: PathBuf, crl: PathBuf) -> Outcome {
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
