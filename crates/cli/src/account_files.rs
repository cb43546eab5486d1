//! Finds the configuration files of a trustee's accounts.

use std::path::{Path, PathBuf};

use quorate_node::config::AccountsSection;

use crate::config_file;
use crate::failure::{Failure, Outcome};

/// The names in a configuration's `accounts.all`.
pub(crate) fn names(config: &Path) -> Vec<String> {
    config_file::get(config, "accounts.all")
        .and_then(|it| it.try_into().ok())
        .unwrap_or_default()
}

/// The name and the configuration of each account, given the configuration of the first. A single
/// account has no name.
pub(crate) fn configs(first: &Path) -> Outcome<Vec<(Option<String>, PathBuf)>> {
    let mut names = names(first).into_iter();
    let own = names.next();
    if config_file::get(first, "accounts.name")
        .as_ref()
        .and_then(|it| it.as_str())
        != own.as_deref()
    {
        return Err(Failure::usage(format!(
            "{} is not the configuration of the first account",
            first.display()
        ))
        .hint("give the first account's configuration, beside which the directory `accounts` is"));
    }
    let added = names.map(|name| {
        let dir = AccountsSection::dir_of(&first.with_file_name(""), &name);
        (Some(name), dir.join("config.toml"))
    });
    Ok([(own, first.to_owned())].into_iter().chain(added).collect())
}
