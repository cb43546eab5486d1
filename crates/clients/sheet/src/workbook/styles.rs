//! Reads the styles and the texts that all worksheets of a workbook share.

use std::collections::HashMap;
use std::rc::Rc;

use super::format;
use super::xml::{Package, Step};
use crate::grid::{MAX_CELL_LEN, MAX_CELLS, too_much_content};
use crate::note::Note;

/// Excel allows 65,490 styles.
const MAX_STYLES: usize = 100_000;

#[derive(Clone, Default)]
pub(super) struct Style {
    pub(super) format: Option<Rc<String>>,
    pub(super) is_struck: bool,
}

#[derive(Default)]
pub(super) struct Shared {
    /// Each text, and whether any of it is struck out.
    pub(super) texts: Vec<(Rc<str>, bool)>,
    pub(super) styles: Vec<Style>,
    /// For each conditional style, whether it strikes a cell out or changes its number format.
    pub(super) disguises: Vec<bool>,
}

impl Shared {
    pub(super) fn read(package: &mut Package<'_>, texts: &str, styles: &str) -> Result<Self, Note> {
        let (mut shared, mut text) = (Self::default(), RichText::default());
        if package.find(texts).is_some() {
            package.walk(texts, |step| {
                match step {
                    Step::Close(_, "si", _) if shared.texts.len() >= MAX_CELLS => {
                        return Err(too_much_content());
                    }
                    Step::Close(_, "si", _) => shared.texts.push(text.take()),
                    _ => text.follow(step)?,
                }
                Ok(())
            })?;
        }
        if package.find(styles).is_some() {
            shared.read_styles(package, styles)?;
        }
        Ok(shared)
    }

    fn read_styles(&mut self, package: &mut Package<'_>, path: &str) -> Result<(), Note> {
        let (mut formats, mut fonts, mut styles) = (HashMap::new(), Vec::new(), Vec::new());
        // Whether the font or the conditional style that is being read changes what a cell means.
        let mut disguises = false;
        package.walk(path, |step| {
            match step {
                Step::Open("numFmts", "numFmt", it) => {
                    formats.insert(it.get::<u32>("numFmtId"), Rc::new(it.text("formatCode")));
                }
                Step::Open("fonts" | "dxfs", ..) => disguises = false,
                Step::Open("font", "strike", it) => disguises |= it.flag("val") != Some(false),
                Step::Open("dxf", "numFmt", it) => {
                    disguises |= !it.text("formatCode").eq_ignore_ascii_case("general");
                }
                Step::Close("fonts", ..) => fonts.push(disguises),
                Step::Close("dxfs", ..) => self.disguises.push(disguises),
                Step::Open("cellXfs", "xf", it) => {
                    styles.push((it.get("numFmtId"), it.get("fontId").unwrap_or(0)));
                }
                _ => {}
            }
            match formats.len().max(styles.len()) <= MAX_STYLES {
                true => Ok(()),
                false => Err(Note::damaged(format!(
                    "it has more than {MAX_STYLES} styles"
                ))),
            }
        })?;
        self.styles
            .extend(styles.into_iter().map(|(id, font): (_, usize)| {
                let built_in = || Some(Rc::new(format::built_in(id?).to_owned()));
                let format = formats.get(&id).cloned().or_else(built_in);
                Style {
                    format: format.filter(|it| {
                        !["", "@", "general"]
                            .iter()
                            .any(|plain| it.eq_ignore_ascii_case(plain))
                    }),
                    is_struck: fonts.get(font) == Some(&true),
                }
            }));
        Ok(())
    }
}

/// Collects the text of a cell, which can consist of runs with their own fonts.
#[derive(Default)]
pub(super) struct RichText {
    text: String,
    is_struck: bool,
}

impl RichText {
    pub(super) fn follow(&mut self, step: Step<'_>) -> Result<(), Note> {
        match step {
            Step::Close("si" | "is" | "r", "t", text) => self.text += text,
            Step::Open("rPr", "strike", it) => self.is_struck |= it.flag("val") != Some(false),
            _ => {}
        }
        match self.text.len() <= MAX_CELL_LEN {
            true => Ok(()),
            false => Err(Note::damaged("a cell has more than 128 KiB")),
        }
    }

    pub(super) fn take(&mut self) -> (Rc<str>, bool) {
        let Self { text, is_struck } = std::mem::take(self);
        (unescaped(&text), is_struck)
    }
}

/// Trims a text, and decodes the escapes such as `_x000D_` with which a workbook stores characters.
pub(super) fn unescaped(mut rest: &str) -> Rc<str> {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("_x") {
        let digits = after.get(..5).and_then(|it| it.strip_suffix('_'));
        text += before;
        rest = after;
        match digits.and_then(|it| char::from_u32(u32::from_str_radix(it, 16).ok()?)) {
            Some(code) => {
                text.push(code);
                rest = &after[5..];
            }
            None => text += "_x",
        }
    }
    (text + rest).trim().into()
}
