//! Decides what the relative paths in a configuration file are relative to.
//!
//! They count from the working directory. If none of them exists there but some exist beside the
//! configuration file, as when systemd starts the node from `/`, they all count from that file's
//! directory. The choice is made once for all paths. Otherwise a node could find its keys in one
//! place and start with an empty `data_dir` in another, which would stop it from voting.

use std::path::Path;

use quorate_signer::KeyUri;

use super::SettingLocation;
use super::source::{Raw, Settings};

const DATA_DIR: (&str, &str) = ("node", "data_dir");

/// The default of `node.data_dir`.
pub(super) const DATA: &str = "data";

/// The path of a setting, if it is a relative path and was written in the file.
fn relative<'a>(key: &str, (raw, place): &'a (Raw, SettingLocation)) -> Option<&'a Path> {
    let (Raw::Text(text), SettingLocation::File { .. }) = (raw, place) else {
        return None;
    };
    let names_a_path =
        key.ends_with("_path") || key.ends_with("_dir") || matches!(key, "address_book" | "policy");
    let is_path = names_a_path && !text.is_empty() && !KeyUri::is_meant(text);
    Some(Path::new(text)).filter(|path| is_path && path.is_relative())
}

/// Makes the relative paths count from the directory of `file`, if that is where they are.
pub(super) fn anchor(file: &Path, settings: &mut Settings) {
    let dir = file.parent().unwrap_or(Path::new(""));
    let of_kind = |ending| {
        let named = settings
            .iter()
            .filter(move |((_, key), _)| key.ends_with(ending));
        named.filter_map(|((_, key), setting)| relative(key, setting))
    };
    let has_data_dir =
        (settings.get(&DATA_DIR)).is_some_and(|(raw, _)| *raw != Raw::Text(String::new()));
    // Files decide if there are any, because a directory such as /data can exist by chance.
    let mut paths: Vec<_> = of_kind("_path").collect();
    if paths.is_empty() {
        paths.extend(of_kind("_dir").chain((!has_data_dir).then_some(Path::new(DATA))));
    }
    if paths.iter().any(|path| path.exists()) || !paths.iter().any(|path| dir.join(path).exists()) {
        return;
    }
    let anchored = |path: &Path| Raw::Text(dir.join(path).display().to_string());
    for ((_, key), setting) in settings.iter_mut() {
        if let Some(path) = relative(key, setting) {
            setting.0 = anchored(path);
        }
    }
    if !has_data_dir {
        let place = SettingLocation::Missing("node.data_dir".to_owned());
        settings.insert(DATA_DIR, (anchored(Path::new(DATA)), place));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The node key's path and the data directory that result from a file in `dir`.
    fn anchored(dir: &Path, lines: &str) -> [Option<Raw>; 2] {
        let (file, mut settings) = (dir.join("node.toml"), Settings::new());
        crate::config::source::read_file("node.toml", lines, &mut settings).unwrap();
        anchor(&file, &mut settings);
        [("keys", "node_key_path"), DATA_DIR].map(|key| Some(settings.get(&key)?.0.clone()))
    }

    #[test]
    fn all_relative_paths_move_together_or_none_does() {
        let dir = tempfile::tempdir().unwrap();
        let text = |path: &str| Some(Raw::Text(path.to_owned()));
        let beside = |name: &str| text(&dir.path().join(name).display().to_string());
        for name in ["node.key", "Cargo.toml"] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        let with = |key: &str, more: &str| {
            anchored(dir.path(), &format!("keys.node_key_path = {key:?}\n{more}"))
        };
        assert_eq!(with("node.key", ""), [beside("node.key"), beside("data")]);
        // Tests run in the crate's directory, which has `Cargo.toml` and `src`.
        assert_eq!(with("Cargo.toml", ""), [text("Cargo.toml"), None]);
        assert_eq!(
            with("node.key", "node.data_dir = 'src'"),
            [beside("node.key"), beside("src")]
        );
        assert_eq!(with("missing.key", ""), [text("missing.key"), None]);
        // A journal beside the file is not abandoned for an empty directory.
        assert_eq!(with("/node.key", ""), [text("/node.key"), None]);
        std::fs::create_dir(dir.path().join("data")).unwrap();
        assert_eq!(with("/node.key", ""), [text("/node.key"), beside("data")]);
    }
}
