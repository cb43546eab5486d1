//! Checks a node's `journal.db` for `quorate doctor --config`.

use std::path::Path;

use quorate_node::record::journal::Journal;

use super::Findings;

/// The cause of findings that a damaged journal explains.
pub(super) fn damage(data_dir: &Path) -> String {
    format!("journal in {}", data_dir.display())
}

/// Reports a journal that is damaged or was replaced, and returns whether it is damaged.
pub(super) fn examine(data_dir: &Path, findings: &mut Findings) -> bool {
    if data_dir.join(quorate_files::JOURNAL_REPLACED).exists() {
        findings.bad(
            "journal",
            (data_dir.display(), "the journal was deleted or replaced while the node ran"),
            "follow \"A deleted or replaced file\" in docs/operate/server.md before you start the node",
        );
    }
    let Some(why) = Journal::damage_in(data_dir) else {
        return false;
    };
    let file = data_dir.join(quorate_files::JOURNAL);
    findings.bad(
        "journal",
        (file.display(), format!("is damaged: {why}")),
        "follow \"Restore a node that lost its disk\" in docs/recover/data.md, for the case that \
         only data_dir is damaged. Do not repair the file or replace it with a plain copy, because \
         the node could then vote twice and be banned",
    );
    findings.caused_by(damage(data_dir));
    true
}

#[cfg(test)]
mod tests {
    use quorate_protocol::ClusterId;

    use super::*;

    #[test]
    fn only_a_damaged_journal_leads_to_the_restore() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("data");
        let mut findings = Findings::default();
        assert!(!examine(&dir, &mut findings));
        let journal = Journal::open(&dir, &"a".parse().unwrap(), &ClusterId([1; 32])).unwrap();
        assert!(!examine(&dir, &mut findings));
        drop(journal);

        let file = dir.join("journal.db");
        let mut bytes = std::fs::read(&file).unwrap();
        // First some tables are overwritten, and then the file's header too.
        for from in [bytes.len() / 2, 0] {
            bytes[from..].fill(0xff);
            std::fs::write(&file, &bytes).unwrap();
            assert!(examine(&dir, &mut findings));
            assert!(findings.0.remove(0).advice.contains("Restore a node"));
        }
    }
}
