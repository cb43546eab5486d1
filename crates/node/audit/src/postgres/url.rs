//! Reads `postgres_url` as libpq does, and gives each of its hosts a configuration of its own.

use std::net::IpAddr;

use tokio_postgres::Config;
use tokio_postgres::config::Host;

use crate::error::AuditError;

const DEFAULT_PORT: u16 = 5432;

/// The error for an invalid URL. It never includes the URL, which may contain a password.
const SHAPE: &str = "postgres_url is not a valid URL of the form \
    postgresql://user:password@host:5432/database (in a password, write @ as %40, : as %3A, / as \
    %2F and ? as %3F)";

/// URL parameters that libpq supports but this client does not.
const LIBPQ_ONLY: [&str; 10] = [
    "sslrootcert",
    "sslcert",
    "sslkey",
    "sslpassword",
    "sslcrl",
    "ssl_min_protocol_version",
    "gssencmode",
    "client_encoding",
    "passfile",
    "service",
];

/// The values of `sslmode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// A parsed `postgres_url`.
pub(super) struct Url {
    /// Everything but `sslmode`.
    pub(super) config: Config,
    pub(super) ssl_mode: SslMode,
}

fn invalid(why: &str) -> AuditError {
    AuditError::Settings(why.to_owned())
}

/// Replaces a parameter's value with one that `tokio_postgres` knows, and returns the old value. It
/// also works for libpq's other form, `host=db sslmode=require`.
fn replace_value(url: &mut String, name: &str, new: fn(&str) -> &'static str) -> Option<String> {
    let is_separator = |next: char| matches!(next, '?' | '&' | ' ');
    let (found, _) = url
        .rmatch_indices(&format!("{name}="))
        .find(|(at, _)| *at == 0 || url[..*at].ends_with(is_separator))?;
    let start = found + name.len() + 1;
    let value = url[start..].split(is_separator).next()?.to_owned();
    let old = value.trim_matches('\'');
    url.replace_range(start..start + value.len(), new(old));
    Some(old.to_owned())
}

impl Url {
    pub(super) fn read(text: &str) -> Result<Self, AuditError> {
        let mut url = text.to_owned();
        let ssl_mode = match replace_value(&mut url, "sslmode", |_| "prefer").as_deref() {
            Some("disable") => SslMode::Disable,
            Some("allow") => SslMode::Allow,
            Some("prefer") | None => SslMode::Prefer,
            Some("require") => SslMode::Require,
            Some("verify-ca") => SslMode::VerifyCa,
            Some("verify-full") => SslMode::VerifyFull,
            Some(_) => {
                return Err(invalid(
                    "postgres_url: sslmode must be disable, allow, prefer, require, verify-ca or verify-full",
                ));
            }
        };
        let wanted = replace_value(&mut url, "target_session_attrs", |wanted| match wanted {
            "read-write" | "primary" => "read-write",
            "read-only" | "standby" => "read-only",
            _ => "any",
        });
        let known = [
            "any",
            "read-write",
            "primary",
            "read-only",
            "standby",
            "prefer-standby",
        ];
        if wanted.is_some_and(|wanted| !known.contains(&&*wanted)) {
            let why = format!(
                "postgres_url: target_session_attrs must be one of {}",
                known.join(", ")
            );
            return Err(AuditError::Settings(why));
        }
        // Show only known parameter names, because any other part of the URL may belong to a password.
        let (_, parameters) = url.rsplit_once('?').unwrap_or_default();
        let mut names = parameters
            .split('&')
            .filter_map(|pair| pair.split('=').next());
        if let Some(name) = names.find(|name| LIBPQ_ONLY.contains(name)) {
            return Err(AuditError::Settings(format!(
                "postgres_url: remove the unsupported parameter {name}; to name the CA of the \
                 server's certificate, set postgres_ca_path"
            )));
        }
        let config: Config = url.parse().map_err(|_| invalid(SHAPE))?;
        let hosts = config.get_hosts().len();
        let fits = |count: usize| count == 0 || count == hosts;
        let ports = config.get_ports().len();
        if hosts == 0 || !fits(config.get_hostaddrs().len()) || !(ports == 1 || fits(ports)) {
            return Err(invalid(SHAPE));
        }
        Ok(Self { config, ssl_mode })
    }

    fn port(&self, index: usize) -> u16 {
        let ports = self.config.get_ports();
        *ports.get(index).or(ports.first()).unwrap_or(&DEFAULT_PORT)
    }

    /// A host with its port.
    pub(super) fn host_name(&self, index: usize) -> String {
        let port = self.port(index);
        match &self.config.get_hosts()[index] {
            Host::Tcp(name) => format!("{name}:{port}"),
            Host::Unix(path) => format!("{}:{port}", path.display()),
        }
    }

    /// The servers and the database, without user and password.
    pub(super) fn name(&self) -> String {
        let hosts = (0..self.config.get_hosts().len()).map(|index| self.host_name(index));
        let database = self.config.get_dbname().or(self.config.get_user());
        format!(
            "postgresql://{}/{}",
            Vec::from_iter(hosts).join(","),
            database.unwrap_or_default()
        )
    }

    pub(super) fn is_local(&self) -> bool {
        self.config.get_hosts().iter().all(|host| match host {
            Host::Unix(_) => true,
            Host::Tcp(name) => {
                name == "localhost"
                    || name
                        .parse()
                        .is_ok_and(|address: IpAddr| address.is_loopback())
            }
        })
    }

    /// The configuration for one of the hosts, without the timeouts. A host cannot be removed from a
    /// [`Config`], so the other settings are copied.
    pub(super) fn for_host(&self, index: usize) -> Config {
        let all = &self.config;
        let mut config = Config::new();
        match &all.get_hosts()[index] {
            Host::Tcp(name) => config.host(name),
            Host::Unix(path) => config.host_path(path),
        };
        if let Some(address) = all.get_hostaddrs().get(index) {
            config.hostaddr(*address);
        }
        if let Some(user) = all.get_user() {
            config.user(user);
        }
        if let Some(password) = all.get_password() {
            config.password(password);
        }
        if let Some(database) = all.get_dbname() {
            config.dbname(database);
        }
        if let Some(options) = all.get_options() {
            config.options(options);
        }
        if let Some(retries) = all.get_keepalives_retries() {
            config.keepalives_retries(retries);
        }
        config
            .port(self.port(index))
            .application_name(all.get_application_name().unwrap_or("quorate"))
            .keepalives(all.get_keepalives())
            .ssl_negotiation(all.get_ssl_negotiation())
            .channel_binding(all.get_channel_binding())
            .load_balance_hosts(all.get_load_balance_hosts())
            .target_session_attrs(all.get_target_session_attrs());
        config
    }
}

#[cfg(test)]
mod tests {
    use tokio_postgres::config::TargetSessionAttrs;

    use super::*;

    #[test]
    fn both_forms_take_the_values_that_libpq_knows() {
        for text in [
            "postgresql://ann:sslmode=x@one,two:6/audit?target_session_attrs=primary&sslmode=verify-ca",
            "sslmode='verify-ca' host=one,two port=5432,6 user=ann password=sslmode=x dbname=audit target_session_attrs=primary",
        ] {
            let url = Url::read(text).unwrap();
            assert_eq!(url.ssl_mode, SslMode::VerifyCa);
            assert_eq!(url.name(), "postgresql://one:5432,two:6/audit");
            let second = url.for_host(1);
            assert_eq!(second.get_ports(), [6]);
            assert_eq!(second.get_password(), Some(&b"sslmode=x"[..]));
            assert_eq!(
                second.get_target_session_attrs(),
                TargetSessionAttrs::ReadWrite
            );
        }
    }

    #[test]
    fn a_wrong_value_is_blamed_on_its_parameter() {
        for name in ["sslmode", "target_session_attrs"] {
            let error = Url::read(&format!("postgresql://db/audit?{name}=yes"))
                .err()
                .unwrap();
            assert!(
                error.to_string().contains(&format!("{name} must be")),
                "{error}"
            );
        }
    }
}
