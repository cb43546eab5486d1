//! Streams the XML parts of an xlsx file within fixed limits.

use std::io::{self, BufReader, Cursor, Read as _};

use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

use crate::grid::{MAX_CELL_LEN, MAX_UNPACKED_LEN, too_much_content};
use crate::note::Note;

const MAX_DEPTH: usize = 64;

/// The most bytes in one tag or text, which the parser holds in memory as a whole.
const MAX_TOKEN_LEN: u64 = 4 << 20;

/// A step through a part. Names have no namespace prefix.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    /// An element begins: its parent's name, its own name, and its attributes.
    Open(&'a str, &'a str, Attributes<'a>),
    /// An element ends: its parent's name, its own name, and its text.
    Close(&'a str, &'a str, &'a str),
}

#[derive(Clone, Copy)]
pub(super) struct Attributes<'a>(&'a BytesStart<'a>);

impl Attributes<'_> {
    pub(super) fn get<T: std::str::FromStr>(self, name: &str) -> Option<T> {
        let mut all = self.0.attributes();
        // The check for duplicates takes quadratic time.
        let mut all = all.with_checks(false).map_while(Result::ok);
        let found = all.find(|it| it.key.local_name().as_ref() == name)?;
        unescape(&found.value).ok()?.parse().ok()
    }

    pub(super) fn text(self, name: &str) -> String {
        self.get(name).unwrap_or_default()
    }

    pub(super) fn flag(self, name: &str) -> Option<bool> {
        self.get::<String>(name)
            .map(|it| !matches!(it.trim(), "0" | "false"))
    }
}

pub(super) struct Package<'a> {
    archive: zip::ZipArchive<Cursor<&'a [u8]>>,
    /// The name of each part in lower case. It is cleared when the part is read, so that many
    /// worksheets cannot refer to one large part.
    names: Vec<Option<String>>,
}

impl<'a> Package<'a> {
    /// Unpacks the archive without keeping it, because the sizes that it states may be false.
    pub(super) fn open(bytes: &'a [u8]) -> Result<Self, Note> {
        let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(Note::damaged)?;
        let (mut left, mut names) = (MAX_UNPACKED_LEN as u64, Vec::new());
        for index in 0..archive.len() {
            let part = archive.by_index(index).map_err(Note::damaged)?;
            let name = String::from_utf8_lossy(part.name_raw());
            names.push(Some(name.replace('\\', "/").to_lowercase()));
            let len = io::copy(&mut part.take(left + 1), &mut io::sink()).map_err(Note::damaged)?;
            left = left.checked_sub(len).ok_or_else(too_much_content)?;
        }
        Ok(Self { archive, names })
    }

    pub(super) fn find(&self, path: &str) -> Option<usize> {
        let path = Some(path.to_lowercase());
        self.names.iter().position(|it| *it == path)
    }

    pub(super) fn walk(
        &mut self,
        path: &str,
        mut visit: impl FnMut(Step<'_>) -> Result<(), Note>,
    ) -> Result<(), Note> {
        let damaged = |why: &str| Note::damaged(format!("its part {path} {why}"));
        let index = self.find(path).ok_or_else(|| damaged("is missing"))?;
        self.names[index] = None;
        let part = self.archive.by_index(index).map_err(Note::damaged)?;
        let mut reader = quick_xml::Reader::from_reader(BufReader::new(part).take(0));
        reader.config_mut().expand_empty_elements = true;
        let (mut buffer, mut text, mut open) = (Vec::new(), String::new(), Vec::<String>::new());
        loop {
            buffer.clear();
            reader.get_mut().set_limit(MAX_TOKEN_LEN);
            match reader.read_event_into(&mut buffer).map_err(Note::damaged)? {
                Event::Start(start) => {
                    let name = start.local_name().as_ref().to_owned();
                    visit(Step::Open(
                        open.last().map_or("", |it| it),
                        &name,
                        Attributes(&start),
                    ))?;
                    open.push(name);
                    text.clear();
                }
                Event::End(_) => {
                    let name = open.pop().unwrap_or_default();
                    visit(Step::Close(open.last().map_or("", |it| it), &name, &text))?;
                    text.clear();
                    if open.is_empty() {
                        return Ok(());
                    }
                }
                Event::Text(more) => text += &more.xml10_content(),
                Event::CData(more) => text += &more.xml10_content(),
                Event::GeneralRef(name) => {
                    text += &unescape(&format!("&{};", &*name)).map_err(Note::damaged)?;
                }
                Event::Eof => return Err(damaged("is cut off")),
                _ => {}
            }
            if open.len() > MAX_DEPTH || text.len() > MAX_CELL_LEN {
                return Err(damaged(
                    "is nested too deeply, or has a text of more than 128 KiB",
                ));
            }
        }
    }
}
