//! Configuration errors. Each one names where the faulty setting is and what to write
//! instead.

use std::fmt;

use quorate_crypto::FileError;

use crate::Key;

/// Why the configuration could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot load the configuration: {0}")]
    Unreadable(#[from] FileError),
    /// The file is not valid TOML.
    #[error("{place}: {reason}")]
    Syntax {
        /// Where the error is.
        place: SettingLocation,
        /// What the parser says.
        reason: String,
    },
    /// A section or key that does not exist.
    #[error("{place}: there is no {name}{suggestion}")]
    Unknown {
        /// Where the name is written.
        place: SettingLocation,
        /// The unknown section or key.
        name: String,
        /// A hint at what was probably meant. Empty if no known name is similar.
        suggestion: String,
    },
    /// A required key is missing.
    #[error("{section}.{key} is missing: set it in the file under [{section}] or as {variable}")]
    Missing {
        /// Its section.
        section: &'static str,
        /// The key.
        key: &'static str,
        /// Its name in the environment.
        variable: String,
    },
    /// A value is invalid.
    #[error("{place}: {key} {reason}")]
    Value {
        /// Where the value is set.
        place: SettingLocation,
        /// Section and key.
        key: String,
        /// What is wrong with it.
        reason: String,
    },
    /// A secret was given on the command line, which every user of the machine can read.
    #[error(
        "{key} is a secret, and everybody on this machine can read a command line: set it in the file or as {variable}, or name a file with {key}_path"
    )]
    Exposed {
        /// Section and key.
        key: String,
        /// Its name in the environment.
        variable: String,
    },
    /// The configuration contradicts the rules document.
    #[error(
        "{place}: {key} is {configured}, but the rules document says {ruled}. Correct the \
         configuration, or pin the intended rules. If the rules have changed, ask a trustee for \
         the current ones, which `quorate rules export -o FILE` writes"
    )]
    Mismatch {
        /// Where the value is set.
        place: SettingLocation,
        /// Section and key.
        key: &'static str,
        /// The configured value.
        configured: String,
        /// What the rules say.
        ruled: String,
    },
}

impl ConfigError {
    /// The error for the required key `name`, which is written as `section.key`.
    pub fn missing(name: &'static str) -> Self {
        let key = Key::text(name);
        Self::Missing {
            section: key.section(),
            key: key.field(),
            variable: key.variable(),
        }
    }
}

/// Where a setting was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingLocation {
    /// In a file, at this line and column, both from 1.
    File {
        /// The file's path.
        path: String,
        /// The line.
        line: usize,
        /// The column, in characters.
        column: usize,
    },
    /// In an environment variable of this name.
    Environment(String),
    /// On the command line.
    Flag(String),
    /// Nowhere: it is missing.
    Missing(String),
}

impl fmt::Display for SettingLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line, column } => write!(f, "{path}:{line}:{column}"),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::Flag(name) => write!(f, "flag for {name}"),
            Self::Missing(name) => write!(f, "{name}"),
        }
    }
}
