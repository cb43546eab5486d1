//! Sets keys in a configuration file or an address book, and keeps everything else in the file.

use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

use quorate_crypto::file;
use toml::Value;
use toml_edit::{DocumentMut, Item};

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

/// Changes the file. It keeps its owner and its mode, so that the node can still read it.
///
/// # Errors
/// Fails without a change if the file cannot be read or written, and as [`with`] does.
pub fn set(config: &Path, settings: &[Setting]) -> Outcome {
    let text = edited(config, &files::read_text(config)?, settings)?;
    let replace = || -> io::Result<()> {
        let (path, old) = (config.canonicalize()?, config.metadata()?);
        file::write_atomic(&path, text.as_bytes(), file::SECRET).map_err(io::Error::other)?;
        let new = File::open(&path)?;
        let (opened, named) = (new.metadata()?, path.symlink_metadata()?);
        // Root must follow no link that another user has put there meanwhile.
        if (opened.dev(), opened.ino()) != (named.dev(), named.ino()) {
            return Err(io::Error::other("another program has replaced it"));
        }
        new.set_permissions(old.permissions())?;
        match fchown(&new, Some(old.uid()), Some(old.gid())) {
            // Only root can give a file away, and a file that all can read needs no certain owner.
            Err(_) if old.mode() & 0o004 != 0 => Ok(()),
            result => result,
        }
    };
    replace().map_err(|why| Failure::failed(format!("cannot update {}: {why}", config.display())))
}

/// Like [`with`], for the text that was read from `path`. It restores a UTF-8 byte order mark.
///
/// # Errors
/// Fails as [`with`] does, and names the file and the settings.
pub fn edited(path: &Path, text: &str, settings: &[Setting]) -> Outcome<String> {
    let text = with(text, settings).map_err(|why| {
        let keys = Vec::from_iter(settings.iter().map(|(key, it)| format!("{key} = {it}")));
        Failure::usage(format!("{} was not changed: {why}", path.display()))
            .hint(format!("set these keys by hand: {}", keys.join(", ")))
    })?;
    let has_mark = file::read(path).is_ok_and(|it| it.starts_with("\u{feff}".as_bytes()));
    Ok(format!("{}{text}", if has_mark { "\u{feff}" } else { "" }))
}

/// Returns a TOML text with these settings, and keeps its comments, order and line endings.
///
/// # Errors
/// Fails if the text is not valid TOML, or if a setting's section is not a table.
pub fn with(text: &str, settings: &[Setting]) -> Result<String, String> {
    // The whole error would quote the line, which may hold a password.
    let invalid = |it: toml_edit::TomlError| format!("it is not valid TOML: {}", it.message());
    let mut all: DocumentMut = text.replace("\r\n", "\n").parse().map_err(invalid)?;
    for (name, value) in settings {
        let (section, key) = name.split_once('.').unwrap_or_default();
        if !all.contains_key(section) {
            // An inserted table would come before the comments that end the previous section.
            let longer = format!("{}\n\n[{section}]\n", all.to_string().trim_end());
            all = longer.trim_start().parse().map_err(invalid)?;
        }
        let table = all.get_mut(section).and_then(Item::as_table_like_mut);
        let table = table.ok_or_else(|| format!("{section} is not a table"))?;
        let mut new: toml_edit::Value = value.to_string().parse().map_err(invalid)?;
        if let Some(old) = table.get(key).and_then(Item::as_value) {
            *new.decor_mut() = old.decor().clone();
        }
        *table.entry(key).or_insert(Item::None) = new.into();
    }
    let ending = if text.contains("\r\n") { "\r\n" } else { "\n" };
    Ok(all.to_string().replace('\n', ending))
}

/// Returns a TOML text in which `replace` has changed string values, or `None` if the text is not
/// TOML or nothing has changed. `replace` gets each value with its dotted key.
pub fn with_replaced(
    text: &str,
    replace: &mut dyn FnMut(&str, &str) -> Option<String>,
) -> Option<String> {
    let mut all: DocumentMut = text.replace("\r\n", "\n").parse().ok()?;
    let before = all.to_string();
    replace_within(all.as_item_mut(), "", replace);
    let after = all.to_string();
    let ending = if text.contains("\r\n") { "\r\n" } else { "\n" };
    (after != before).then(|| after.replace('\n', ending))
}

fn replace_within(
    item: &mut Item,
    name: &str,
    replace: &mut dyn FnMut(&str, &str) -> Option<String>,
) {
    if let Some(table) = item.as_table_like_mut() {
        for (key, inner) in table.iter_mut() {
            let name = format!("{name}.{}", key.get());
            replace_within(inner, name.trim_start_matches('.'), replace);
        }
    } else if let Some(value) = item.as_value_mut()
        && let Some(new) = value.as_str().and_then(|old| replace(name, old))
    {
        let decor = value.decor().clone();
        *value = new.into();
        *value.decor_mut() = decor;
    }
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
            with(before, &settings).unwrap(),
            "# mine\n[consensus] # who\ncluster_id = \"new\"\nthreshold = 4\nrules_path = \"r\"\n\n\
             [chain]\ncluster_id = \"not this\"\n\n[node]\nnode_id = \"a\"\n"
        );
    }

    #[test]
    fn every_form_of_a_section_is_edited_in_place() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (before, after) in [
            ("a.threshold = 1\n", "a.threshold = 1\na.k = 2\n"),
            ("# above\na.k  = 1 # why\n", "# above\na.k  = 2 # why\n"),
            ("a = { k = 1, b = 1 }\n", "a = { k = 2, b = 1 }\n"),
            ("a = {b = 1}\n", "a = {b = 1, k = 2 }\n"),
            ("[ 'a' ]\n'k' = [\n[1],\n]\n", "[ 'a' ]\n'k' = 2\n"),
            ("[a.b]\nk = 1\n", "[a]\nk = 2\n[a.b]\nk = 1\n"),
            ("[b]\n# k = 1", "[b]\n# k = 1\n\n[a]\nk = 2\n"),
            ("b = '''\n[a]\n'''\n", "b = '''\n[a]\n'''\n\n[a]\nk = 2\n"),
        ] {
            for (mark, ending) in [("", "\n"), ("\u{feff}", "\r\n")] {
                let saved = |text: &str| mark.to_owned() + &text.replace('\n', ending);
                std::fs::write(file.path(), saved(before)).unwrap();
                set(file.path(), &[("a.k".into(), 2.into())]).unwrap();
                assert_eq!(std::fs::read_to_string(file.path()).unwrap(), saved(after));
            }
        }
        for wrong in ["a = 1", "[[a]]", "password = secret"] {
            std::fs::write(file.path(), wrong).unwrap();
            let failure = set(file.path(), &[text("a.k", "new")]).unwrap_err();
            assert!(!format!("{failure:?}").contains("secret"));
            assert_eq!(std::fs::read_to_string(file.path()).unwrap(), wrong);
        }
    }
}
