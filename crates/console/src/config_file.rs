//! Sets keys in a node's configuration file, and keeps everything else that its operator wrote.

use std::path::Path;

use quorate_crypto::file;
use toml::Value;

use crate::failure::{Failure, Outcome};
use crate::files;

/// A key as `section.key`, and its value.
pub type Setting = (String, Value);

/// Returns a setting whose value is a string.
pub fn text(key: &str, value: impl ToString) -> Setting {
    (key.into(), value.to_string().into())
}

/// The path is made absolute, because the node may start in another directory.
pub fn path(key: &str, path: &Path) -> Setting {
    text(key, files::absolute(path).display())
}

/// Reads one key of the file.
pub fn get(config: &Path, key: &str) -> Option<Value> {
    let table: toml::Table = file::read_text(config).ok()?.parse().ok()?;
    let (section, key) = key.split_once('.')?;
    table.get(section)?.get(key).cloned()
}

/// Changes the file.
///
/// # Errors
/// Fails without a change if the file cannot be read, or if the result would not be valid TOML.
pub fn set(config: &Path, settings: &[Setting]) -> Outcome {
    let text = with(&files::read_text(config)?, settings);
    text.parse::<toml::Table>().map_err(|error| {
        let lines: Vec<_> = settings
            .iter()
            .map(|(key, value)| format!("{key} = {value}"))
            .collect();
        Failure::usage(format!(
            "{} was not changed, because the result would not be valid TOML: {}",
            config.display(),
            error.message()
        ))
        .hint(format!("set these keys by hand: {}", lines.join(", ")))
    })?;
    files::write_atomically(config, text.as_bytes())
}

/// Returns a TOML text with these settings. Every other line stays as it is, comments included.
pub fn with(text: &str, settings: &[Setting]) -> String {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    for (name, value) in settings {
        let (section, key) = name.split_once('.').unwrap_or_default();
        let heading = format!("[{section}]");
        let is_heading =
            |line: &String| line.split('#').next().unwrap_or_default().trim() == heading;
        let start = lines.iter().position(is_heading).unwrap_or_else(|| {
            lines.extend([String::new(), heading]);
            lines.len() - 1
        }) + 1;
        let length = lines[start..]
            .iter()
            .take_while(|it| !it.trim_start().starts_with('['))
            .count();
        let body = &lines[start..start + length];
        let is_key = |line: &String| {
            line.split_once('=')
                .is_some_and(|(name, _)| name.trim() == key)
        };
        let end = body
            .iter()
            .rposition(|it| !it.trim().is_empty())
            .map_or(0, |last| last + 1);
        let line = format!("{key} = {value}");
        match body.iter().position(is_key) {
            Some(index) => lines[start + index] = line,
            None => lines.insert(start + end, line),
        }
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_replaced_or_added_and_other_lines_stay() {
        let before = "# mine\n[consensus] # who\ncluster_id = \"old\"\nthreshold = 4\n\n[chain]\ncluster_id = \"not this\"\n";
        let settings = [
            text("consensus.cluster_id", "new"),
            text("consensus.rules_path", "r"),
            text("node.node_id", "a"),
        ];
        assert_eq!(
            with(before, &settings),
            "# mine\n[consensus] # who\ncluster_id = \"new\"\nthreshold = 4\nrules_path = \"r\"\n\n\
             [chain]\ncluster_id = \"not this\"\n\n[node]\nnode_id = \"a\"\n"
        );
    }
}
