//! Decides what the relative paths in a configuration file are relative to.
//!
//! They count from the working directory. If none of them exists there but some exist beside the
//! configuration file, as when systemd starts the node from `/`, they all count from that file's
//! directory. The choice is made once for all paths. Otherwise a node could find its keys in one
//! place and start with an empty `data_dir` in another, which would stop it from voting.

use std::path::Path;

use quorate_settings::Settings;
use quorate_signer::KeyUri;

const DATA_DIR: &str = "node.data_dir";

fn is_relative_path(name: &str, text: &str) -> bool {
    let endings = ["_path", "_dir", ".address_book", ".policy"];
    let is_path = endings.iter().any(|it| name.ends_with(it)) && !KeyUri::is_meant(text);
    is_path && Path::new(text).is_relative()
}

/// Makes the relative paths count from the directory of `file`, if that is where they are. It also
/// sets the default of `node.data_dir`, which is one of those paths.
pub(super) fn anchor(file: &Path, settings: &mut Settings) {
    let dir = file.parent().unwrap_or(Path::new(""));
    let mut data_dir = "data".to_owned();
    let default = (!settings.is_set(DATA_DIR)).then_some((DATA_DIR, &mut data_dir));
    let mut paths: Vec<_> = settings.texts_of_file().chain(default).collect();
    paths.retain(|(name, text)| is_relative_path(name, text));
    // Files decide if there are any, because a directory such as /data can exist by chance.
    let has_files = paths.iter().any(|(name, _)| name.ends_with("_path"));
    let ending = if has_files { "_path" } else { "_dir" };
    let exist_in = |dir: &Path| {
        let mut deciding = paths.iter().filter(|(name, _)| name.ends_with(ending));
        deciding.any(|(_, text)| dir.join(text.as_str()).exists())
    };
    if !exist_in(Path::new("")) && exist_in(dir) {
        for (_, text) in paths {
            *text = dir.join(text.as_str()).display().to_string();
        }
    }
    settings.set_default(DATA_DIR, data_dir);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys::KEYS;

    /// The node key's path and the data directory that result from a file in `dir`.
    fn anchored(dir: &Path, lines: &str) -> [Option<String>; 2] {
        let file = Some(("node.toml", lines));
        let mut settings = Settings::merge(KEYS, file, &Default::default(), &[]).unwrap();
        anchor(&dir.join("node.toml"), &mut settings);
        ["keys.node_key_path", DATA_DIR].map(|name| settings.parse(name).unwrap())
    }

    #[test]
    fn all_relative_paths_move_together_or_none_does() {
        let dir = tempfile::tempdir().unwrap();
        let text = |path: &str| Some(path.to_owned());
        let beside = |name: &str| text(&dir.path().join(name).display().to_string());
        for name in ["node.key", "Cargo.toml"] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        let with = |key: &str, more: &str| {
            anchored(dir.path(), &format!("keys.node_key_path = {key:?}\n{more}"))
        };
        assert_eq!(with("node.key", ""), [beside("node.key"), beside("data")]);
        // Tests run in the crate's directory, which has `Cargo.toml` and `src`.
        assert_eq!(with("Cargo.toml", ""), [text("Cargo.toml"), text("data")]);
        assert_eq!(
            with("node.key", "node.data_dir = 'src'"),
            [beside("node.key"), beside("src")]
        );
        assert_eq!(with("missing.key", ""), [text("missing.key"), text("data")]);
        // A journal beside the file is not abandoned for an empty directory.
        assert_eq!(with("/node.key", ""), [text("/node.key"), text("data")]);
        std::fs::create_dir(dir.path().join("data")).unwrap();
        assert_eq!(with("/node.key", ""), [text("/node.key"), beside("data")]);
    }
}
