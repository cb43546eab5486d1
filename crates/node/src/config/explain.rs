//! Lists the effective value of every configuration key and where the value comes from, for
//! `quorate config check`. Secrets are masked.

use std::path::{Path, PathBuf};

use quorate_chain::ethereum::Endpoint;

use super::reader::{Reader, settings, surroundings};
use super::source::{KEYS, Key, Raw, Settings, is_secret, long_name};
use super::{Config, ConfigError, SettingLocation};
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
        let (file, environment) = surroundings(path)?;
        let file = file.as_ref().map(|(p, t)| (p.as_str(), t.as_str()));
        let written = settings(file, &environment, flags)?;
        let config = Reader(written.clone()).config()?;
        let settings = KEYS.iter().map(|key| explain(key, &written, &config));
        Ok(Self {
            settings: settings.collect(),
            config,
        })
    }

    /// Returns the files that the configuration names, each with its key. Files that the node
    /// creates itself are not included.
    pub fn files(&self) -> Vec<(String, PathBuf)> {
        let written = self.settings.iter().filter(|setting| {
            setting.key.ends_with("_path") && matches!(setting.origin, Origin::Written(_))
        });
        let file = |setting: &Setting| {
            let path = setting.value.as_ref()?;
            Some((format!("{}.{}", setting.section, setting.key), path.into()))
        };
        let (keys, wallet) = (&self.config.keys, &self.config.chain.wallet);
        let sources = keys
            .vote
            .iter()
            .chain([&keys.node])
            .chain(&keys.chain)
            .chain(wallet);
        let pins: std::collections::BTreeSet<_> = sources.filter_map(|it| it.pin_file()).collect();
        let pins = pins
            .into_iter()
            .map(|it| ("pin-source".into(), it.to_owned()));
        written.filter_map(file).chain(pins).collect()
    }
}

fn explain(key: &Key, written: &Settings, config: &Config) -> Setting {
    let (section, name, _, short) = *key;
    let found = written.get(&(section, name));
    // An empty text is how a file or an environment says "not set".
    let found = found.filter(|(raw, _)| !matches!(raw, Raw::Text(text) if text.is_empty()));
    let secret = is_secret(section, name);
    let is_endpoint = matches!(name, "endpoints" | "url") || name.ends_with("signer_url");
    let (value, origin) = match found {
        Some((raw, place)) => {
            let value = match raw {
                Raw::List(urls) if is_endpoint => Raw::List(urls.iter().map(host_of).collect()),
                Raw::Text(url) if is_endpoint => Raw::Text(host_of(url)),
                raw => raw.clone(),
            };
            (Some(text_of(&value)), Origin::Written(place.clone()))
        }
        None => match default_of(section, name, config) {
            Some(value) => (Some(value), Origin::Default),
            None => (None, Origin::Unset),
        },
    };
    Setting {
        section,
        key: name,
        value: value.map(|value| match secret {
            _ if is_endpoint => value,
            true => masked(&value),
            // An address of the web may have a password in it, too.
            false if value.contains("://") => without_password(&value),
            false => value,
        }),
        origin,
        secret,
        variable: long_name(section, name),
        short_variable: short,
    }
}

fn text_of(raw: &Raw) -> String {
    match raw {
        Raw::Text(text) => text.clone(),
        Raw::Number(number) => number.to_string(),
        Raw::Flag(flag) => flag.to_string(),
        Raw::Ratio(ratio) => ratio.to_string(),
        Raw::List(items) => items.join(", "),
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

/// The value that applies when the key is not set.
fn default_of(section: &str, key: &str, config: &Config) -> Option<String> {
    let network = &config.network;
    Some(match (section, key) {
        ("node", "listen_addr") => config.node.listen_addr.to_string(),
        ("node", "advertise_addr") => default_address(config.node.listen_addr)?.to_string(),
        ("node", "health_addr") => config.node.health_addr?.to_string(),
        ("node", "data_dir") => config.node.data_dir.display().to_string(),
        ("node", "address_book") => config.node.address_book.display().to_string(),
        ("node", "policy") => config.node.policy.path.display().to_string(),
        ("notify", "format") => "json".to_owned(),
        ("mtls", "tls_version") => "1.3".to_owned(),
        ("network", "rate_limit_votes_per_sec") => network.rate_limit_votes_per_sec.to_string(),
        ("network", "rate_limit_burst") => network.rate_limit_burst.to_string(),
        ("network", "rate_limit_frames_per_sec") => network.rate_limit_frames_per_sec.to_string(),
        ("network", "max_unstarted_per_client") => network.max_unstarted_per_client.to_string(),
        ("storage", "coordinator") => config.storage.coordinator.to_string(),
        ("storage", "etcd_prefix") if config.storage.etcd.is_ok() => {
            "/quorate/<cluster name>/".to_owned()
        }
        ("pbft", "view_timeout_ms") => config.storage.pbft.view_timeout_ms.to_string(),
        ("storage", "embedded_dir") => config.storage.embedded_dir.display().to_string(),
        ("chain", "max_fee_gwei") => config.chain.max_fee_gwei.to_string(),
        ("chain", "idle_requests_per_day") => config.chain.requests.idle_per_day.to_string(),
        ("chain", "submit") => config.chain.submit.to_string(),
        ("logging", "level") => config.logging.level.clone(),
        ("logging", "format") => "human".to_owned(),
        ("telemetry", "sample_ratio") => config.telemetry.sample_ratio.to_string(),
        ("telemetry", "trace_values") => config.telemetry.trace_values.to_string(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// What the manual says about each key.
    fn told() -> BTreeMap<String, String> {
        let page = include_str!("../../../../docs/reference/configuration.md");
        let rows = page.lines().filter(|line| line.starts_with("| `"));
        let cells = rows.filter_map(|row| {
            let mut cells = row.split(" | ");
            Some((cells.next()?.to_owned(), cells.next()?.trim().to_owned()))
        });
        cells
            .flat_map(|(keys, default)| {
                let keys = keys.split('`').skip(1).step_by(2).map(str::to_owned);
                keys.map(move |key| (key, default.clone()))
                    .collect::<Vec<_>>()
            })
            .filter(|(key, _)| key.contains('.'))
            .collect()
    }

    #[test]
    fn the_manual_lists_every_key_and_its_default() {
        let told = told();
        let written = settings(
            Some(("n", super::super::DEFAULT_TOML)),
            &BTreeMap::new(),
            &[],
        );
        let written = written.unwrap();
        let config = Reader(written.clone()).config().unwrap();
        for key in KEYS {
            let name = format!("{}.{}", key.0, key.1);
            let default = told
                .get(&name)
                .unwrap_or_else(|| panic!("{name} is not in docs/reference/configuration.md"));
            // A default in words is explained there, and not compared.
            let plain = default.trim_matches('`');
            let is_value = default.starts_with('`') || default.parse::<f64>().is_ok();
            if !is_value || key.1 == "etcd_prefix" || default.contains("data_dir") {
                continue;
            }
            let setting = explain(key, &Settings::new(), &config);
            let shown = setting.value.unwrap_or_default();
            let number = |text: &str| text.parse::<f64>().ok();
            let equal = number(&shown).is_some_and(|shown| number(plain) == Some(shown));
            let same = shown == plain || equal;
            assert!(
                same && setting.origin == Origin::Default,
                "{name}: {shown} is not {default}"
            );
        }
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
        let written = settings(file, &environment, &[]).unwrap();
        let config = Reader(written.clone()).config().unwrap();
        let all = KEYS.iter().map(|key| explain(key, &written, &config));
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
