//! Declares a configuration key, and converts the text of a setting to the key's type.

use serde_json::Value;

use crate::lists;

/// What a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// A whole number from the first bound to the second, inclusive.
    Number(u64, u64),
    /// True or false.
    Flag,
    /// A number from 0 to 1.
    Ratio,
    /// A list of words.
    List,
    /// A URL that may contain an API key, so that only its host may be shown.
    Url,
    /// A list of such URLs.
    Urls,
}

/// A configuration key. Several owners may declare the same key if they agree on its type and
/// on whether it is secret. Their defaults and bounds may differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// The full name, as `section.key`.
    pub name: &'static str,
    /// What the key holds.
    pub kind: Kind,
    /// The value that applies if the key is not set.
    pub default: Option<&'static str>,
    /// An environment variable that is accepted in addition to [`Key::variable`].
    pub short_variable: Option<&'static str>,
    /// A secret cannot be set by a flag. Its owner also offers `<key>_path`, which names a file.
    pub is_secret: bool,
}

impl Key {
    /// Declares a key that has no default.
    pub const fn new(name: &'static str, kind: Kind) -> Self {
        Self {
            name,
            kind,
            default: None,
            short_variable: None,
            is_secret: false,
        }
    }

    /// Declares a key that holds a string.
    pub const fn text(name: &'static str) -> Self {
        Self::new(name, Kind::Text)
    }

    /// Sets the default.
    pub const fn or(mut self, default: &'static str) -> Self {
        self.default = Some(default);
        self
    }

    /// Sets the short environment variable.
    pub const fn short(mut self, variable: &'static str) -> Self {
        self.short_variable = Some(variable);
        self
    }

    /// Marks the key as a secret.
    pub const fn secret(mut self) -> Self {
        self.is_secret = true;
        self
    }

    /// The part of the name before the dot.
    pub fn section(&self) -> &'static str {
        self.name.split_once('.').unwrap_or_default().0
    }

    /// The part of the name after the dot.
    pub fn field(&self) -> &'static str {
        self.name.split_once('.').unwrap_or_default().1
    }

    /// The environment variable `QUORATE_<SECTION>_<KEY>`.
    pub fn variable(&self) -> String {
        format!("QUORATE_{}_{}", self.section(), self.field()).to_ascii_uppercase()
    }
}

impl Kind {
    /// Parses a setting from text. Surrounding white space is removed, because shells and
    /// secret stores often leave some.
    pub(crate) fn parse(self, text: &str) -> Option<Value> {
        let text = text.trim();
        Some(match self {
            Self::Text | Self::Url => text.into(),
            Self::Number(..) => text.parse::<u64>().ok()?.into(),
            Self::Flag => text.parse::<bool>().ok()?.into(),
            Self::Ratio => text
                .parse::<f64>()
                .ok()
                .filter(|it| (0.0..=1.0).contains(it))?
                .into(),
            // Here a comma always separates, so that an item that is not a URL is reported.
            Self::List | Self::Urls => self.list(text.split(',')),
        })
    }

    /// Builds a list from texts, each of which may hold several items.
    pub(crate) fn list<'a>(self, texts: impl Iterator<Item = &'a str>) -> Value {
        match self {
            Self::Urls => texts.flat_map(lists::endpoints).collect(),
            _ => texts.flat_map(lists::words).collect(),
        }
    }

    pub(crate) fn expected(self) -> &'static str {
        match self {
            Self::Text | Self::Url => "a string in quotes",
            Self::Number(..) => "a whole number, not negative",
            Self::Flag => "true or false",
            Self::Ratio => "a number from 0 to 1",
            Self::List | Self::Urls => "a list of strings",
        }
    }
}
