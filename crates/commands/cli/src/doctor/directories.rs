//! Checks that a node's directories are writable, and that their disks have space.

use std::io::ErrorKind;
use std::path::PathBuf;

use quorate_node::{Config, DISK_ADVICE, Space};

use super::{Findings, Level, health};

/// The directories to which a node writes, by their keys in the configuration.
pub(crate) fn of(config: &Config) -> Vec<(&'static str, PathBuf)> {
    let mut dirs = vec![
        ("node.data_dir", config.node.data_dir.clone()),
        ("storage.embedded_dir", config.storage.embedded_dir.clone()),
    ];
    if let Some(accounts) = &config.accounts {
        dirs.push(("accounts.claims_dir", accounts.claims_dir.clone()));
    }
    dirs
}

pub(super) fn examine(config: &Config, findings: &mut Findings) {
    for (key, dir) in of(config) {
        let subject = format!("{key} {}", dir.display());
        if let Some(space) = Space::of(&dir).filter(|space| space.is_low()) {
            let (level, state) = match space.suffices() {
                true => (Level::Warn, "nearly full"),
                false => (Level::Bad, "full"),
            };
            let found = format!("the disk is {state}, with {space}");
            findings.add(level, "disk", (dir.display(), found), DISK_ADVICE);
            findings.caused_by(health::disk(config.node.node_id.as_str()));
            if level == Level::Bad {
                continue;
            }
        }
        // The node must be able to create files in the directory, so try to create one.
        match tempfile::tempfile_in(dir) {
            Ok(_) => findings.good("directories", subject, "is writable"),
            Err(error) if error.kind() == ErrorKind::NotFound => findings.good(
                "directories",
                subject,
                "does not exist yet, and the node creates it at its first start",
            ),
            Err(error) => findings.bad(
                "directories",
                (subject, error),
                "make the directory writable for the user that runs the node, and check the \
                 disk's quota",
            ),
        }
    }
}
