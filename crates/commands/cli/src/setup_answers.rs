//! Keeps what the operator has told `quorate setup` about pages, people, limits, notifications and
//! backups.
//!
//! No node reads this file. It lets a later run tell its own writing from an operator's edit,
//! because a file is unedited only if these answers would produce it again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::failure::{Failure, Outcome};
use crate::files;
use crate::setup_dirs::Home;

const FILE: &str = "setup.toml";
const HEADING: &str =
    "# Your answers during the set-up. To change one, run `quorate setup configure`.\n";

/// The public key for backups, which the manual's commands read too.
pub(crate) const BACKUP_KEY: &str = "backup.pub";
/// Says where scheduled backups go. The package's timer runs only if this file exists.
pub(crate) const BACKUP_SCHEDULE: &str = "backup.toml";
pub(crate) const GATEWAY_CONFIG: &str = "gateway/gateway.toml";

/// A question that the operator can answer with `none`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Topic {
    Pages,
    People,
    DailyLimit,
    Notifications,
    Backups,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Answers {
    pub(crate) declined: BTreeSet<Topic>,
    pub(crate) pages_url: Option<String>,
    pub(crate) people: Vec<String>,
    /// The URL is a secret, so only its digest is here.
    pub(crate) notify_url_digest: Option<String>,
    pub(crate) backup_key: Option<String>,
    pub(crate) backup_dir: Option<PathBuf>,
    /// By the account's cluster id, which never changes.
    pub(crate) policies: BTreeMap<String, PolicyAnswers>,
}

/// What an account's starting policy was last written with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PolicyAnswers {
    pub(crate) people: Vec<String>,
    /// Decimal numbers by their assets' symbols.
    pub(crate) daily_limits: BTreeMap<String, String>,
}

impl Answers {
    /// Returns `None` for a trustee that an earlier release has set up.
    pub(crate) fn read(home: &Home) -> Outcome<Option<Self>> {
        let path = home.first().file(FILE);
        if !path.exists() {
            return Ok(None);
        }
        toml::from_str(&files::read_text(&path)?)
            .map(Some)
            .map_err(|error| {
                Failure::usage(format!(
                    "{} is not valid: {}",
                    path.display(),
                    error.message()
                ))
                .hint("delete the file. The set-up then treats your settings as your own edits")
            })
    }

    pub(crate) fn write(&self, home: &Home) -> Outcome {
        let text = toml::to_string(self).map_err(Failure::failed)?;
        files::write_atomically(
            &home.first().file(FILE),
            format!("{HEADING}{text}").as_bytes(),
        )
    }
}
