//! Reads raw settings from the TOML file, the environment and the flags. A later source
//! overrides an earlier one. Each setting keeps its location, so that an error can name it.

use std::collections::BTreeMap;

use serde_json::Value;
use toml::de::{DeTable, DeValue};

use crate::error::SettingLocation;
use crate::{ConfigError, Key, Kind, Settings};

impl Settings {
    /// Merges a file's name and text, the environment, and flags (pairs of `section.key` and text).
    ///
    /// # Errors
    /// [`ConfigError`] if a setting is not among `keys` or has the wrong type.
    pub fn merge(
        keys: &[Key],
        file: Option<(&str, &str)>,
        environment: &BTreeMap<String, String>,
        flags: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        let mut settings = Self::default();
        if let Some((path, text)) = file {
            settings.read_file(keys, path, text)?;
        }
        settings.read_environment(keys, environment)?;
        for (name, text) in flags {
            let place = SettingLocation::Flag(name.clone());
            let (section, field) = name.split_once('.').unwrap_or(("", name));
            let key = find(keys, section, field, place.clone())?;
            if key.is_secret {
                return Err(ConfigError::Exposed {
                    key: name.clone(),
                    variable: key.variable(),
                });
            }
            settings.set(key, key.kind.parse(text), place, &format!("{text:?}"))?;
        }
        // An empty text is how a file or an environment says "not set".
        settings
            .written
            .retain(|_, (value, _)| value.as_str() != Some(""));
        Ok(settings)
    }

    fn read_file(&mut self, keys: &[Key], path: &str, text: &str) -> Result<(), ConfigError> {
        let at = |offset| place_in(path, text, offset);
        let root = DeTable::parse(text).map_err(|error| ConfigError::Syntax {
            place: at(error.span().map_or(0, |s| s.start)),
            reason: error.message().to_owned(),
        })?;
        for (section, table) in root.get_ref() {
            let name: &str = section.get_ref();
            let (place, table) = (at(section.span().start), table.get_ref().as_table());
            if let (None, Some(key)) = (table, keys.iter().find(|it| it.field() == name)) {
                return Err(ConfigError::Unknown {
                    place,
                    name: format!("key {name} outside of a section"),
                    suggestion: format!(": put it under [{}]", key.section()),
                });
            }
            let Some(table) = table.filter(|_| keys.iter().any(|it| it.section() == name)) else {
                let meant =
                    nearest(name, keys.iter().map(Key::section)).map(|it| format!("[{it}]"));
                return Err(unknown(place, format!("section [{name}]"), meant));
            };
            for (field, value) in table {
                let key = find(keys, name, field.get_ref(), at(field.span().start))?;
                let (place, value) = (at(value.span().start), value.get_ref());
                self.set(key, from_toml(key.kind, value), place, value.type_str())?;
            }
        }
        Ok(())
    }

    /// A long variable name takes precedence over a short one. A variable that names a known
    /// section but no known key is an error, as it would be in the file.
    fn read_environment(
        &mut self,
        keys: &[Key],
        variables: &BTreeMap<String, String>,
    ) -> Result<(), ConfigError> {
        let at = |name: &str| SettingLocation::Environment(name.to_owned());
        for key in keys {
            let long = key.variable();
            for name in [key.short_variable, Some(&*long)].into_iter().flatten() {
                if let Some(text) = variables.get(name) {
                    self.set(key, key.kind.parse(text), at(name), &format!("{text:?}"))?;
                }
            }
        }
        for (name, text) in variables {
            // Other QUORATE_ names are the command line's (QUORATE_ENDPOINT and the like).
            if let Some(rest) = name.strip_prefix("QUORATE_").map(str::to_ascii_lowercase)
                && let Some((section, field)) = rest.split_once('_')
                && keys.iter().any(|it| it.section() == section)
                && !is_service_link(field, text)
            {
                find(keys, section, field, at(name))?;
            }
        }
        Ok(())
    }

    /// Stores a value. `None` means that what was `found` does not have the key's type.
    fn set(
        &mut self,
        key: &Key,
        value: Option<Value>,
        place: SettingLocation,
        found: &str,
    ) -> Result<(), ConfigError> {
        let value = value.ok_or_else(|| ConfigError::Value {
            place: place.clone(),
            key: key.name.to_owned(),
            reason: format!("must be {} (found {found})", key.kind.expected()),
        })?;
        self.written.insert(key.name, (value, place));
        Ok(())
    }
}

fn from_toml(kind: Kind, value: &DeValue<'_>) -> Option<Value> {
    match (kind, value) {
        (Kind::Text | Kind::Url, _) => value.as_str().map(Value::from),
        (Kind::List | Kind::Urls, _) => {
            let items = value.as_array()?.iter().map(|it| it.get_ref().as_str());
            Some(kind.list(items.collect::<Option<Vec<_>>>()?.into_iter()))
        }
        // Numbers and flags are also accepted in quotes.
        (_, DeValue::String(text)) => kind.parse(text),
        (_, DeValue::Integer(number)) => {
            let number = u64::from_str_radix(number.as_str(), number.radix()).ok()?;
            kind.parse(&number.to_string())
        }
        (Kind::Ratio, DeValue::Float(number)) => kind.parse(number.as_str()),
        (Kind::Flag, _) => value.as_bool().map(Value::from),
        _ => None,
    }
}

fn find<'a>(
    keys: &'a [Key],
    section: &str,
    field: &str,
    place: SettingLocation,
) -> Result<&'a Key, ConfigError> {
    let here = || keys.iter().filter(|it| it.section() == section);
    here().find(|it| it.field() == field).ok_or_else(|| {
        let elsewhere = keys.iter().find(|it| it.field() == field);
        let elsewhere = elsewhere.map(|it| format!("{field} in [{}]", it.section()));
        let meant = nearest(field, here().map(Key::field)).or(elsewhere);
        unknown(place, format!("key {field} in [{section}]"), meant)
    })
}

/// The name most like `name`, if one is like it at all.
fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    known
        .map(|k| (strsim::damerau_levenshtein(name, k), k))
        .filter(|(distance, k)| *distance <= 1 + k.len() / 4)
        .min()
        .map(|(_, k)| k.to_owned())
}

fn unknown(place: SettingLocation, name: String, meant: Option<String>) -> ConfigError {
    let suggestion = meant.map_or(String::new(), |it| format!(": did you mean {it}?"));
    ConfigError::Unknown {
        place,
        name,
        suggestion,
    }
}

fn place_in(path: &str, text: &str, offset: usize) -> SettingLocation {
    let before = text.get(..offset).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |at| at + 1);
    SettingLocation::File {
        path: path.to_owned(),
        line: 1 + before.matches('\n').count(),
        column: 1 + before[line_start..].chars().count(),
    }
}

/// Whether Kubernetes has set a variable, as it does for each Service in every container of
/// the namespace: `QUORATE_NODE_PORT=tcp://10.0.0.7:9000` for one called quorate-node.
fn is_service_link(key: &str, text: &str) -> bool {
    let parts = ["service_host", "service_port", "port_"];
    parts.iter().any(|part| key.contains(part)) || (key.ends_with("port") && text.contains("://"))
}
