//! Turns an xlsx file (ECMA-376) into cells, with what decides how a spreadsheet program shows
//! them: number formats, hidden rows and columns, merged cells and struck-out text.

pub(crate) mod format;
mod styles;
mod worksheet;
mod xml;

use crate::grid::{Content, Table};
use crate::note::Note;
use styles::Shared;
use xml::{Package, Step};

const MAX_WORKSHEETS: usize = 1_000;

/// A relationship from one part to another.
struct Link {
    id: String,
    /// The last word of its type, such as `worksheet`.
    kind: String,
    path: String,
}

/// Reads the visible worksheets, or only the wanted one. The others are returned without rows.
pub(crate) fn read(bytes: &[u8], wanted: Option<&str>) -> Result<Vec<Table>, Note> {
    let mut package = Package::open(bytes)?;
    let path_of = |links: &[Link], kind: &str, usual: &str| {
        let link = links.iter().find(|it| it.kind == kind);
        link.map_or(usual, |it| &it.path).to_owned()
    };
    let book = path_of(
        &links(&mut package, "")?,
        "officeDocument",
        "xl/workbook.xml",
    );
    let links = links(&mut package, &book)?;
    let (mut sheets, mut active) = (Vec::new(), None);
    package.walk(&book, |step| {
        match step {
            Step::Open(_, "workbookView", it) => active = active.or(it.get("activeTab")),
            Step::Open("sheets", "sheet", it) => {
                let table = Table {
                    name: it.text("name"),
                    is_hidden: !matches!(&*it.text("state"), "" | "visible"),
                    is_active: active.unwrap_or(0) == sheets.len(),
                    ..Table::default()
                };
                sheets.push((it.text("id"), table));
            }
            _ => {}
        }
        check_count(sheets.len(), MAX_WORKSHEETS)
    })?;
    let strings = path_of(&links, "sharedStrings", "xl/sharedStrings.xml");
    let shared = Shared::read(
        &mut package,
        &strings,
        &path_of(&links, "styles", "xl/styles.xml"),
    )?;
    let (mut tables, mut content) = (Vec::new(), Content::default());
    for (id, mut table) in sheets {
        let link = links.iter().find(|it| it.id == id);
        let link = link.ok_or_else(|| Note::damaged("a worksheet is missing"))?;
        if link.kind != "worksheet" {
            continue;
        }
        let is_named = |name: &str| name.trim().to_lowercase() == table.name.trim().to_lowercase();
        if !table.is_hidden && wanted.is_none_or(is_named) {
            worksheet::read(&mut package, &link.path, &shared, &mut content, &mut table)?;
        }
        tables.push(table);
    }
    Ok(tables)
}

fn check_count(count: usize, most: usize) -> Result<(), Note> {
    match count <= most {
        true => Ok(()),
        false => Err(Note::of_file(format!(
            "the file has more than {MAX_WORKSHEETS} worksheets. Copy the payments into a new file"
        ))),
    }
}

/// The relationships of a part. The empty path stands for the whole package.
fn links(package: &mut Package<'_>, path: &str) -> Result<Vec<Link>, Note> {
    let (directory, name) = path.split_at(path.rfind('/').map_or(0, |at| at + 1));
    let mut links = Vec::new();
    package.walk(&format!("{directory}_rels/{name}.rels"), |step| {
        if let Step::Open(_, "Relationship", it) = step {
            let target = it.text("Target");
            links.push(Link {
                id: it.text("Id"),
                kind: it.text("Type").rsplit('/').take(1).collect(),
                path: match target.strip_prefix('/') {
                    Some(absolute) => absolute.to_owned(),
                    None => format!("{directory:.256}{}", target.trim_start_matches("./")),
                },
            });
        }
        check_count(links.len(), 10 * MAX_WORKSHEETS)
    })?;
    Ok(links)
}
