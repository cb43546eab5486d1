//! Keeps the generated tables of the manual up to date.

use std::io;
use std::path::Path;

/// Compares tables with a page, whose path counts from the repository's root. Each table comes with
/// the heading that it follows. With `QUORATE_REWRITE=1`, this replaces the page's tables instead.
///
/// # Errors
/// The page cannot be read or written, lacks one of the tables, or is stale.
pub fn check_tables(page: &str, tables: &[(&str, String)]) -> io::Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let stored = std::fs::read_to_string(root.join(page))?;
    let mut sections: Vec<_> = stored.split("\n#").map(str::to_owned).collect();
    for (heading, table) in tables {
        let missing = || io::Error::other(format!("{page} has no table under {heading:?}"));
        let title = format!("# {heading}\n");
        let section = sections.iter_mut().find(|it| it.starts_with(&title));
        let section = section.ok_or_else(missing)?;
        let start = section.find("\n|").ok_or_else(missing)? + 1;
        let end = section.rfind("|\n").ok_or_else(missing)? + 2;
        section.replace_range(start..end, table);
    }
    let fresh = sections.join("\n#");
    if fresh == stored {
        Ok(())
    } else if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(root.join(page), fresh)
    } else {
        Err(io::Error::other(format!(
            "{page} differs from the code; run this test with QUORATE_REWRITE=1"
        )))
    }
}
