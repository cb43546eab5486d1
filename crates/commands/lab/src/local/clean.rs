//! Implements `quorate dev --clean`, which deletes the files of a local cluster and leaves all
//! other files in its directory alone.

use std::fs;
use std::path::Path;

use super::build::check_not_running;
use super::company;
use super::layout::Layout;
use crate::failure::{Failure, Outcome};

/// What `quorate dev` makes in a cluster's directory beside the directories of nodes.
const OWN: [&str; 15] = [
    "accounts",
    "ca",
    "shared",
    "etcd",
    "anvil",
    "geth",
    "btcd",
    "cosmos-node",
    "solana-node",
    "chain.key",
    "genesis.rules",
    "seed",
    "ready.json",
    "control.sock",
    "lock",
];

/// Deletes a cluster's files, if there are any. Other files in the directory are kept.
///
/// # Errors
/// When the cluster runs, the directory is not one of a cluster, or a file cannot be
/// deleted.
pub(crate) fn clean(dir: &Path) -> Outcome {
    let cannot = |path: &Path, e: std::io::Error| {
        Failure::failed(format!("cannot delete {}: {e}", path.display()))
    };
    let entries = || -> std::io::Result<Vec<_>> {
        let entries = fs::read_dir(dir)?;
        entries.map(|entry| Ok(entry?.path())).collect()
    };
    match entries() {
        Ok(entries) if entries.is_empty() => return Ok(()),
        Ok(_) => {}
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(cannot(dir, e)),
    }
    let layout = Layout::new(dir.to_owned());
    // An earlier start may have been cut short before the genesis.
    if !layout.genesis().exists() && !layout.lock().exists() {
        return Err(Failure::usage(format!(
            "{} is not the directory of a local cluster: nothing was deleted",
            dir.display()
        ))
        .hint("give --data-dir a directory that `quorate dev` created, or an empty directory"));
    }
    check_not_running(dir)?;
    // List the directory again, because the check above may have created the lock file.
    let entries = entries().map_err(|e| cannot(dir, e))?;
    // A directory of the user's own may have a trustee's name, but it has no vote key.
    let trustees = company::trustees().into_iter().map(|id| layout.node(&id));
    let trustees = trustees.filter(|node| node.files.vote_key.exists());
    let trustees = Vec::from_iter(trustees.map(|node| node.dir));
    for path in entries
        .iter()
        .filter(|path| is_own(path) || trustees.contains(path))
    {
        let deleted = match path.is_dir() && !path.is_symlink() {
            true => fs::remove_dir_all(path),
            false => fs::remove_file(path),
        };
        deleted.map_err(|e| cannot(path, e))?;
    }
    Ok(())
}

fn is_own(path: &Path) -> bool {
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
        return false;
    };
    let number = name.strip_prefix("node").unwrap_or_default();
    let is_node = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
    OWN.contains(&name) || (is_node && path.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clusters_own_files_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for node in ["anna", "node1", "node02", "nodes", "shared"] {
            fs::create_dir(path(node)).unwrap();
        }
        for file in ["genesis.rules", "notes.txt", "node3", "control.sock"] {
            fs::write(path(file), "x").unwrap();
        }
        clean(dir.path()).unwrap();
        let mut left: Vec<_> = fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        left.sort();
        assert_eq!(left, ["anna", "node3", "nodes", "notes.txt"]);
    }

    #[test]
    fn another_directory_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("ca")).unwrap();
        let refused = clean(dir.path()).unwrap_err();
        assert!(refused.message().contains("nothing was deleted"));
        assert!(dir.path().join("ca").exists());
        clean(&dir.path().join("not-there")).unwrap();
    }
}
