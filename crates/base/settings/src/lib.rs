//! Merges settings from a TOML file, the environment and flags, and reads them with serde.
//!
//! Each owner of settings declares its [`Key`]s, and reads them from the merged [`Settings`] into
//! a type of its own. Every [`ConfigError`] names the line, variable or flag that caused it.
//!
//! This crate must not know the keys of a node or of a chain.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod de;
mod error;
mod key;
pub mod lists;
mod source;

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::Path;
use std::str::FromStr;

use quorate_crypto::file::read_secret_text;
use serde::de::value::MapDeserializer;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::Value;

pub use error::{ConfigError, SettingLocation};
pub use key::{Key, Kind};

/// The merged settings, each with its location. Methods name a key as `section.key`.
#[derive(Clone, Default)]
pub struct Settings {
    written: BTreeMap<&'static str, (Value, SettingLocation)>,
    defaults: BTreeMap<&'static str, Value>,
}

/// Shows only the names of the keys that are set, because values can be secrets.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.written.keys()).finish()
    }
}

impl Settings {
    /// Reads those of `keys` that are in `section` into the fields of the same names.
    ///
    /// # Errors
    /// [`ConfigError::Missing`] for a required field, or [`ConfigError::Value`].
    pub fn section<T: DeserializeOwned>(
        &self,
        keys: &[Key],
        section: &str,
    ) -> Result<T, ConfigError> {
        let keys = || keys.iter().filter(|key| key.section() == section);
        keys().try_for_each(|key| self.check_bounds(key))?;
        // Serde stops at the first invalid value, so an error is about the key that it took last.
        let mut last = "";
        let fields = keys().filter_map(|key| {
            last = key.name;
            Some((key.field(), self.value(key)?))
        });
        let read = T::deserialize(MapDeserializer::<_, serde_json::Error>::new(fields));
        read.map_err(|error| {
            let missing = |key: &Key| serde_json::Error::missing_field(key.field()).to_string();
            match keys().find(|key| missing(key) == error.to_string()) {
                Some(key) => ConfigError::missing(key.name),
                None => self.invalid(last, error),
            }
        })
    }

    fn check_bounds(&self, key: &Key) -> Result<(), ConfigError> {
        let reason = match (key.kind, self.value(key).and_then(|it| it.as_u64())) {
            (Kind::Number(min, u64::MAX), Some(n)) if n < min => {
                format!("must be {min} or more, not {n}")
            }
            (Kind::Number(min, max), Some(n)) if n < min || n > max => {
                format!("must be {min} to {max}, not {n}")
            }
            _ => return Ok(()),
        };
        Err(self.invalid(key.name, reason))
    }

    /// Returns the value that is set, or else the default.
    pub fn value(&self, key: &Key) -> Option<Value> {
        let value = self.get(key.name).cloned();
        value.or_else(|| key.kind.parse(key.default?))
    }

    /// Returns the value that is set, or else the one given to [`Settings::set_default`].
    pub fn get(&self, name: &str) -> Option<&Value> {
        let written = self.written.get(name).map(|(value, _)| value);
        written.or(self.defaults.get(name))
    }

    /// Like [`Settings::get`], for a string.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// Like [`Settings::text`], but parses the string and fails if it is not valid.
    pub fn parse<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, ConfigError> {
        let parsed = self.text(name).map(de::parse).transpose();
        parsed.map_err(|why| self.invalid(name, why))
    }

    /// Reads a secret from the key, or from the file that `<key>_path` names.
    ///
    /// # Errors
    /// [`ConfigError::Value`] if both keys are set, or if the file is unreadable or not private.
    pub fn secret(&self, name: &str) -> Result<Option<String>, ConfigError> {
        let path_key = format!("{name}_path");
        self.not_both(name, &path_key)?;
        let Some(path) = self.text(&path_key) else {
            return Ok(self.text(name).map(str::to_owned));
        };
        let text = read_secret_text(Path::new(path)).map_err(|why| self.invalid(&path_key, why))?;
        Ok(Some(text.trim_ascii().to_owned()))
    }

    /// Sets a default that depends on other settings.
    pub fn set_default(&mut self, name: &'static str, value: impl Into<Value>) {
        self.defaults.insert(name, value.into());
    }

    /// Returns the strings that were written in the file, so that paths can be resolved.
    pub fn texts_of_file(&mut self) -> impl Iterator<Item = (&'static str, &mut String)> {
        self.written.iter_mut().filter_map(|(name, it)| match it {
            (Value::String(text), SettingLocation::File { .. }) => Some((*name, text)),
            _ => None,
        })
    }

    /// Whether the key is set to something other than an empty list.
    pub fn is_set(&self, name: &str) -> bool {
        let written = self.written.get(name);
        written.is_some_and(|(value, _)| !value.as_array().is_some_and(Vec::is_empty))
    }

    /// Returns where the key is set.
    pub fn location(&self, name: &str) -> SettingLocation {
        match self.written.get(name) {
            Some((_, place)) => place.clone(),
            None => SettingLocation::Missing(name.to_owned()),
        }
    }

    /// Builds the error for a key's value. The reason continues a sentence after the key's name.
    pub fn invalid(&self, name: &str, reason: impl Display) -> ConfigError {
        ConfigError::Value {
            place: self.location(name),
            key: name.to_owned(),
            reason: reason.to_string(),
        }
    }

    /// Fails if both of two alternative keys are set.
    pub fn not_both(&self, one: &str, other: &str) -> Result<(), ConfigError> {
        if self.is_set(one) && self.is_set(other) {
            let reason = format!("cannot be set together with {one}: keep one of the two");
            return Err(self.invalid(other, reason));
        }
        Ok(())
    }

    /// Reads two keys that only work together, and fails if just one of them is set.
    pub fn pair<T: FromStr<Err: Display>>(
        &self,
        one: &'static str,
        other: &'static str,
    ) -> Result<Option<(T, T)>, ConfigError> {
        match (self.parse(one)?, self.parse(other)?) {
            (None, Some(_)) => Err(ConfigError::missing(one)),
            (Some(_), None) => Err(ConfigError::missing(other)),
            (one, other) => Ok(one.zip(other)),
        }
    }
}
