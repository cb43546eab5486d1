//! Reads the address book that Safe exports, whose header is `address,name,chainId`.

use crate::file::{check_rows, tables};
use crate::grid::Line;
use crate::header::column_of;
use crate::names::is_address;
use crate::note::Note;

/// One entry of an exported address book.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contact {
    /// The row's number.
    pub line: usize,
    /// The name.
    pub name: String,
    /// The address as it is written.
    pub address: String,
    /// The chain for which the address is meant, if the file has that column.
    pub chain_id: Option<u64>,
}

/// Reads an exported address book, with one result for each row that is not a header or a title.
///
/// # Errors
/// Fails if the file as a whole cannot be read.
pub fn read_contacts(bytes: &[u8]) -> Result<Vec<Result<Contact, Note>>, Note> {
    let is_header = |line: &Line| {
        column_of(line, "address")
            .and(column_of(line, "name"))
            .is_some()
    };
    let mut tables = tables(bytes, None, is_header)?;
    tables.retain(|it| !it.lines.is_empty());
    let lines = if let [only] = &tables[..] {
        &only.lines[..]
    } else {
        &[]
    };
    check_rows(lines)?;
    let header = lines.iter().find(|it| is_header(it)).ok_or_else(|| {
        Note::of_file("the file must have one table with the columns address, name and chainId")
    })?;
    let names_chain = |text: String| text.contains("chain") || text.contains("network");
    let chain = header
        .cells
        .iter()
        .find(|it| names_chain(it.text.to_lowercase()));
    let columns = [
        column_of(header, "name"),
        column_of(header, "address"),
        column_of(header, "chainId").or(chain.map(|it| it.column)),
    ];
    let contact = |line: &Line| {
        let [name, address, chain] = columns.map(|at| line.get(at?).map(|it| it.text.to_string()));
        let chain_id = chain.and_then(|it| it.trim_end_matches(".0").parse().ok());
        let is_plain = !line.is_hidden
            && line
                .cells
                .iter()
                .all(|it| !it.is_hidden && !it.is_struck && header.get(it.column).is_some());
        match name
            .zip(address)
            .filter(|_| is_plain && chain_id.is_some() == columns[2].is_some())
        {
            Some((name, address)) => Ok(Contact {
                line: line.number,
                name,
                address,
                chain_id,
            }),
            None => Err(Note::at(
                line.number,
                None,
                format!(
                    "{} must have exactly one visible address, name and chain id, which is a number",
                    line.excerpt()
                ),
            )),
        }
    };
    let is_title = |line: &Line| {
        line.number < header.number && !line.texts().any(|it| it.contains("0x") || is_address(it))
    };
    Ok(lines
        .iter()
        .filter(|it| !is_title(it) && !is_header(it))
        .map(contact)
        .collect())
}
