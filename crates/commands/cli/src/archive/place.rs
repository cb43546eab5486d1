//! Records who may use a file. Owners are recorded by name, because the node's user has another
//! number on another machine.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

const USERS: &str = "/etc/passwd";
const GROUPS: &str = "/etc/group";

/// The columns of both files.
const NAME: usize = 0;
const NUMBER: usize = 2;

/// Translates between a name and a number. What the table lacks stays as it is.
fn translate(table: &str, value: &str, from: usize, to: usize) -> String {
    let text = fs::read_to_string(table).unwrap_or_default();
    let line = text
        .lines()
        .find(|it| it.split(':').nth(from) == Some(value));
    line.and_then(|it| it.split(':').nth(to))
        .unwrap_or(value)
        .to_owned()
}

/// The mode and the owners of a file or a directory.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) mode: u32,
    user: String,
    group: String,
}

impl Place {
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        let facts = path.metadata()?;
        Ok(Self {
            mode: facts.mode() & 0o777,
            user: translate(USERS, &facts.uid().to_string(), NUMBER, NAME),
            group: translate(GROUPS, &facts.gid().to_string(), NUMBER, NAME),
        })
    }

    pub(crate) fn with_mode(&self, mode: u32) -> Self {
        Self {
            mode,
            ..self.clone()
        }
    }

    /// The numbers of the owners on this machine. Only root can give files away.
    pub(crate) fn owners(&self) -> Result<Option<(u32, u32)>> {
        if !rustix::process::geteuid().is_root() {
            return Ok(None);
        }
        let number =
            |table, name: &str| {
                translate(table, name, NAME, NUMBER).parse().ok().with_context(|| {
                format!(
                    "files in the backup belong to {name}, who is not in {table}. Install the \
                     package first, or create that user and group"
                )
            })
            };
        Ok(Some((
            number(USERS, &self.user)?,
            number(GROUPS, &self.group)?,
        )))
    }

    /// Gives the file this mode and these owners, and makes it durable.
    pub(crate) fn apply(&self, file: &File) -> Result<()> {
        let (user, group) = self.owners()?.unzip();
        fchown(file, user, group)?;
        file.set_permissions(Permissions::from_mode(self.mode & 0o777))?;
        Ok(file.sync_all()?)
    }
}
