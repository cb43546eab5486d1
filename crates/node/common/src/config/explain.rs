//! Lists the effective value of every configuration key and where the value comes from, for
//! `quorate config check`. Secrets are masked.

use std::path::{Path, PathBuf};

use quorate_http::Endpoint;
use quorate_settings::{Key, Kind, Settings};
use quorate_signer::KeySource;
use serde_json::Value;

use super::{Config, ConfigError, SettingLocation, keys};
use crate::config::peer_address::default_address;

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The value is set at this location.
    Written(SettingLocation),
    /// The key is not set, so its default applies.
    Default,
    /// The key is not set and has no default.
    Unset,
}

/// One configuration key with its effective value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its section.
    pub section: &'static str,
    /// The key.
    pub key: &'static str,
    /// The effective value as text. A secret is masked.
    pub value: Option<String>,
    /// Where that comes from.
    pub origin: Origin,
    /// It holds a secret.
    pub secret: bool,
    /// Its name in the environment.
    pub variable: String,
    /// A short name there, if it has one.
    pub short_variable: Option<&'static str>,
}

/// A configuration, together with the origin of each value.
#[derive(Clone, Debug)]
pub struct Explained {
    /// What the node would run with.
    pub config: Config,
    /// Every key there is, in the order of the documentation.
    pub settings: Vec<Setting>,
}

impl Explained {
    /// Reads what [`Config::load`] reads, and explains it.
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn load(path: Option<&Path>, flags: &[(String, String)]) -> Result<Self, ConfigError> {
        Config::load(path, flags).map(Self::of)
    }

    fn of(config: Config) -> Self {
        // The node chooses these defaults only when it starts.
        let mut settings = config.chain.settings.clone();
        if let Some(address) = default_address(config.node.listen_addr) {
            settings.set_default("node.advertise_addr", address.to_string());
        }
        if config.storage.etcd.is_ok() {
            settings.set_default("storage.etcd_prefix", "/quorate/<cluster name>/");
        }
        if let Ok(rules) = quorate_chains::genesis::read_rules(&config.consensus.rules_path) {
            settings.set_default("chain.submit", config.chain.submits(&rules));
        }
        let settings = keys().map(|key| explain(&key, &settings)).collect();
        Self { config, settings }
    }

    /// Returns the files that the configuration names, each with its key. Files that the node
    /// creates itself are not included, and neither is a cookie file, which belongs to an endpoint.
    pub fn files(&self) -> Vec<(String, PathBuf)> {
        let written = self.settings.iter().filter(|setting| {
            setting.key.ends_with("_path")
                && setting.key != "cookie_path"
                && matches!(setting.origin, Origin::Written(_))
        });
        let file = |setting: &Setting| {
            let path = setting.value.as_ref()?;
            Some((format!("{}.{}", setting.section, setting.key), path.into()))
        };
        let pin_file = |key: Key| {
            let uri = self.config.chain.settings.parse(key.name).ok()??;
            KeySource::Uri(uri).pin_file().map(Path::to_owned)
        };
        let uris = keys().filter(|key| key.name.ends_with("_key_uri"));
        let pins: std::collections::BTreeSet<_> = uris.filter_map(pin_file).collect();
        let pins = pins.into_iter().map(|it| ("pin-source".into(), it));
        written.filter_map(file).chain(pins).collect()
    }
}

fn explain(key: &Key, settings: &Settings) -> Setting {
    let value = settings.value(key).map(|value| shown(key, &value));
    Setting {
        section: key.section(),
        key: key.field(),
        origin: match settings.location(key.name) {
            SettingLocation::Missing(_) if value.is_some() => Origin::Default,
            SettingLocation::Missing(_) => Origin::Unset,
            place => Origin::Written(place),
        },
        value,
        secret: key.is_secret,
        variable: key.variable(),
        short_variable: key.short_variable,
    }
}

fn shown(key: &Key, value: &Value) -> String {
    match value {
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(|item| shown(key, item)).collect();
            items.join(", ")
        }
        Value::String(url) if matches!(key.kind, Kind::Url | Kind::Urls) => host_of(url),
        Value::String(text) if key.is_secret => masked(text),
        // Any other URL may have a password in it, too.
        Value::String(text) => without_password(text),
        other => other.to_string().trim_end_matches(".0").to_owned(),
    }
}

/// Reduces an endpoint to its host, because the path may contain an API key.
fn host_of(url: impl AsRef<str>) -> String {
    let endpoint = url.as_ref().parse::<Endpoint>();
    endpoint.map_or_else(|_| "***".to_owned(), |endpoint| endpoint.to_string())
}

/// Masks a secret: the password of a URL, or the whole of any other text.
fn masked(secret: &str) -> String {
    match secret.contains("://") {
        true => without_password(secret),
        false => "***".to_owned(),
    }
}

fn without_password(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    // An unencoded password may contain delimiters, so it is taken to end at the last @.
    let host = rest.rfind('@').unwrap_or(0);
    let end = rest[host..].find(['/', '?', '#']);
    let (authority, path) = rest.split_at(end.map_or(rest.len(), |end| host + end));
    // Drop the query string, which may contain `password=`.
    let path = path.split(['?', '#']).next().unwrap_or_default();
    match authority.rsplit_once('@') {
        None => format!("{scheme}://{authority}{path}"),
        Some((user, host)) => {
            let name = user.split(':').next().unwrap_or_default();
            format!("{scheme}://{name}:***@{host}{path}")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The manual's heading for each section of default.toml.
    const HEADINGS: [(&str, &str); 12] = [
        ("node", "Node"),
        ("keys", "Keys"),
        ("mtls", "TLS"),
        ("network", "Network"),
        ("storage", "Storage"),
        ("pbft", "PBFT"),
        ("consensus", "Cluster id and rules"),
        ("chain", "Chain"),
        ("notify", "Notifications"),
        ("accounts", "Accounts"),
        ("logging", "Logging"),
        ("telemetry", "Telemetry"),
    ];

    /// Turns a word into a link if it is the path of a page.
    fn linked(word: &str) -> String {
        let Some(rest) = word.strip_prefix("docs/") else {
            return word.to_owned();
        };
        let (path, stop) = rest.split_at(rest.trim_end_matches(['.', ',']).len());
        let name = path.trim_end_matches(".md").rsplit(['/', '#']).next();
        format!("[{}](../{path}){stop}", name.unwrap())
    }

    /// Turns a paragraph of default.toml into a row, and removes its keys from `left`. The default
    /// comes from the code, unless the paragraph describes it in a line `# Default:`.
    fn row(section: &str, paragraph: &str, left: &mut Vec<Setting>) -> String {
        let (mut names, mut words, mut default) = (Vec::new(), Vec::new(), None);
        for line in paragraph.lines() {
            let text = line.trim_start_matches("# ");
            if let Some(described) = text.strip_prefix("Default: ") {
                default = Some(described.to_owned());
            } else if let Some((key, example)) = text.split_once(" = ") {
                let at = left
                    .iter()
                    .position(|it| (it.section, it.key) == (section, key));
                let setting = left.remove(at.expect(line));
                names.push(format!("`{section}.{key}`"));
                default.get_or_insert_with(|| match (setting.origin, setting.value) {
                    (Origin::Written(_), _) => "required".to_owned(),
                    (_, Some(value)) if !value.is_empty() => {
                        let example = example.trim_matches('"').trim_end_matches(".0");
                        assert_eq!(example, value, "{line} does not show the default");
                        format!("`{value}`")
                    }
                    _ => "–".to_owned(),
                });
            } else {
                words.extend(text.split(' ').map(linked));
            }
        }
        assert!(!words.is_empty(), "{paragraph} has no description");
        let cells = [names.join(", "), default.expect(paragraph), words.join(" ")];
        format!("| {} |\n", cells.join(" | "))
    }

    #[test]
    fn the_manual_lists_every_key_and_its_default() {
        let file = super::super::DEFAULT_TOML;
        let config = Config::from_parts(Some(("n", file)), &BTreeMap::new(), &[]).unwrap();
        let mut left = Explained::of(config).settings;
        let tables = HEADINGS.map(|(section, heading)| {
            let (_, rest) = file.split_once(&format!("\n[{section}]\n")).unwrap();
            let paragraphs = rest.split("\n\n").take_while(|it| !it.starts_with('['));
            let rows: String = paragraphs.map(|it| row(section, it, &mut left)).collect();
            (
                heading,
                format!("| Key | Default | Meaning |\n|---|---|---|\n{rows}"),
            )
        });
        assert!(left.is_empty(), "the manual would lack {left:?}");
        quorate_testkit::manual::check_tables("docs/reference/configuration.md", &tables).unwrap();
    }

    #[test]
    fn endpoints_are_shown_by_their_hosts() {
        let variable = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let environment = BTreeMap::from([
            variable(
                "QUORATE_CHAIN_ENDPOINTS",
                "https://a.example/KEY,https://b:1/?k=KEY",
            ),
            variable("QUORATE_KEYS_CHAIN_SIGNER_URL", "https://signer:9000/KEY"),
            variable("QUORATE_NOTIFY_URL", "https://hooks.example/services/KEY"),
            variable("QUORATE_NOTIFY_FORMAT", "slack"),
        ]);
        let file = Some(("n", super::super::DEFAULT_TOML));
        let config = Config::from_parts(file, &environment, &[]).unwrap();
        let all = Explained::of(config).settings.into_iter();
        let shown: Vec<_> = all.filter_map(|setting| setting.value).collect();
        assert!(
            !shown.iter().any(|value| value.contains("KEY")),
            "{shown:?}"
        );
        for hosts in ["a.example, b:1", "signer:9000", "hooks.example"] {
            assert!(shown.iter().any(|value| value == hosts), "{shown:?}");
        }
    }

    #[test]
    fn no_password_is_shown() {
        for (secret, shown) in [
            ("hunter2", "***"),
            (
                "postgresql://quorate:s3cret@db:5432/quorate",
                "postgresql://quorate:***@db:5432/quorate",
            ),
            (
                "postgresql://db/quorate?password=s3cret",
                "postgresql://db/quorate",
            ),
            ("postgresql://u:p@ss@db/q", "postgresql://u:***@db/q"),
            ("postgresql://u:S3c/ret@db/q", "postgresql://u:***@db/q"),
            ("postgresql://u:S3c?r#e/t@db/q", "postgresql://u:***@db/q"),
        ] {
            assert_eq!(masked(secret), shown);
        }
        assert_eq!(
            without_password("http://localhost:9093"),
            "http://localhost:9093"
        );
    }
}
