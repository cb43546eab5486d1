//! Says where the collector is and how to reach it, from the node's own setting and from the variables
//! that [OpenTelemetry specifies](https://opentelemetry.io/docs/specs/otel/protocol/exporter/).

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use quorate_http::ClientCertificate;

/// The port on which collectors take OTLP over HTTP.
const HTTP_PORT: u16 = 4318;

/// How spans travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    HttpProtobuf,
}

/// A collector of spans.
#[derive(Clone, Debug)]
pub struct Collector {
    /// For HTTP, it includes the path.
    pub(super) uri: Uri,
    pub(super) protocol: Protocol,
    /// Their values are secrets.
    pub(super) headers: HeaderMap,
    pub(super) ca_path: Option<PathBuf>,
    pub(super) own: Option<ClientCertificate>,
    pub(super) timeout: Option<Duration>,
}

/// The collector's endpoint is not valid. The message is written to follow the name of the
/// configuration key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "is not valid ({reason}): use http://host:port or https://host:port, for example \
     http://127.0.0.1:4317"
)]
pub struct EndpointError {
    reason: &'static str,
}

/// Parses the node's own setting, which has the form `http://host:port` or `https://host:port`.
///
/// # Errors
/// [`EndpointError`] with what is wrong with it.
pub fn endpoint(text: &str) -> Result<Uri, EndpointError> {
    let uri = url(text)?;
    let reason = if uri.path() != "/" {
        "it must not have a path"
    } else if uri.port_u16().is_none() && uri.scheme_str() == Some("http") {
        "the port is missing"
    } else {
        return Ok(uri);
    };
    Err(EndpointError { reason })
}

fn url(text: &str) -> Result<Uri, EndpointError> {
    let wrong = |reason| EndpointError { reason };
    let uri: Uri = text.parse().map_err(|_| wrong("it is not a URL"))?;
    if !matches!(uri.scheme_str(), Some("http" | "https")) {
        return Err(wrong("it must begin with http:// or https://"));
    }
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    if authority.contains('@') {
        return Err(wrong("credentials belong in OTEL_EXPORTER_OTLP_HEADERS"));
    }
    match uri.host() {
        None | Some("") => Err(wrong("the host is missing")),
        Some(_) => Ok(uri),
    }
}

/// The variables of a process that begin with `OTEL_`.
#[derive(Clone, Default)]
pub struct Variables(BTreeMap<String, String>);

/// Shows only the names, because headers hold tokens.
impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

/// One variable that is set.
struct Variable<'a> {
    name: &'a str,
    value: &'a str,
}

impl Variables {
    /// Takes them from an environment. An empty variable counts as unset.
    pub fn of(environment: &BTreeMap<String, String>) -> Self {
        let set = environment
            .iter()
            .filter(|(name, value)| name.starts_with("OTEL_") && !value.trim().is_empty())
            .map(|(name, value)| (name.clone(), value.trim().to_owned()));
        Self(set.collect())
    }

    /// The exporter's option for traces, or else the one for all signals.
    fn option(&self, suffix: &str) -> Option<Variable<'_>> {
        ["TRACES_", ""].into_iter().find_map(|signal| {
            let name = format!("OTEL_EXPORTER_OTLP_{signal}{suffix}");
            let (name, value) = self.0.get_key_value(&name)?;
            Some(Variable { name, value })
        })
    }

    fn is(&self, name: &str, value: &str) -> bool {
        let found = self.0.get(name);
        found.is_some_and(|found| found.eq_ignore_ascii_case(value))
    }

    /// The collector that the node's own setting or these variables name, if there is one.
    ///
    /// A platform may set the variables for all its programs, so a wrong one must not keep a node from
    /// starting. The error is therefore a sentence for the node's warnings.
    pub fn collector(&self, configured: Option<&Uri>) -> Option<Result<Collector, String>> {
        let named = self
            .option("ENDPOINT")
            .map(|endpoint| self.named(&endpoint));
        let Some(configured) = configured else {
            let is_off =
                self.is("OTEL_SDK_DISABLED", "true") || self.is("OTEL_TRACES_EXPORTER", "none");
            return named.filter(|_| !is_off);
        };
        match named {
            None => Some(self.at(configured.clone(), Protocol::Grpc, true)),
            Some(Ok(named)) if named.uri.authority() == configured.authority() => Some(Ok(named)),
            // The variables are meant for another collector, whose token this one must not get.
            Some(_) => Self::default().collector(Some(configured)),
        }
    }

    fn named(&self, endpoint: &Variable<'_>) -> Result<Collector, String> {
        let is_insecure = self
            .option("INSECURE")
            .is_some_and(|insecure| insecure.value.eq_ignore_ascii_case("true"));
        let scheme = match (endpoint.value.contains("://"), is_insecure) {
            (true, _) => "",
            (false, true) => "http://",
            (false, false) => "https://",
        };
        let uri = url(&format!("{scheme}{}", endpoint.value))
            .map_err(|error| format!("{} {error}", endpoint.name))?;
        let likely = match uri.port_u16() == Some(HTTP_PORT) || uri.path() != "/" {
            true => Protocol::HttpProtobuf,
            false => Protocol::Grpc,
        };
        self.at(uri, likely, !endpoint.name.contains("TRACES"))
    }

    /// `is_base` says that the URL serves all signals, so that HTTP adds the path of traces to it.
    fn at(&self, mut uri: Uri, likely: Protocol, is_base: bool) -> Result<Collector, String> {
        let protocol = match self.option("PROTOCOL") {
            None => likely,
            Some(Variable { value: "grpc", .. }) => Protocol::Grpc,
            Some(Variable {
                value: "http/protobuf",
                ..
            }) => Protocol::HttpProtobuf,
            Some(Variable { name, value }) => {
                return Err(format!("{name} must be grpc or http/protobuf, not {value}"));
            }
        };
        if protocol == Protocol::HttpProtobuf && is_base {
            let base = uri.to_string();
            let whole = format!("{}/v1/traces", base.trim_end_matches('/')).parse();
            uri = whole.map_err(|_| "the collector's URL is too long")?;
        }
        let path = |suffix| self.option(suffix).map(|path| PathBuf::from(path.value));
        let own = match (path("CLIENT_CERTIFICATE"), path("CLIENT_KEY")) {
            (Some(cert), Some(key)) => Some(ClientCertificate { cert, key }),
            (None, None) => None,
            _ => {
                return Err("set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and \
                            OTEL_EXPORTER_OTLP_CLIENT_KEY, or neither"
                    .to_owned());
            }
        };
        let headers = self.option("HEADERS").map(|list| headers(&list));
        let timeout = self.option("TIMEOUT").map(|timeout| {
            let ms = timeout.value.parse::<u32>();
            ms.map_err(|_| format!("{} must be a number of milliseconds", timeout.name))
        });
        // 0 means no limit, but a collector that hangs must be noticed.
        let timeout_ms = timeout.transpose()?.filter(|ms| *ms > 0);
        Ok(Collector {
            uri,
            protocol,
            headers: headers.transpose()?.unwrap_or_default(),
            ca_path: path("CERTIFICATE"),
            own,
            timeout: timeout_ms.map(|ms| Duration::from_millis(ms.into())),
        })
    }
}

/// Reads `name=value,name=value`, whose values are percent-encoded. An error never repeats the text.
fn headers(list: &Variable<'_>) -> Result<HeaderMap, String> {
    let header = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let value: Vec<u8> = percent_decode_str(value.trim()).collect();
        let mut value = HeaderValue::from_bytes(&value).ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse::<HeaderName>().ok()?, value))
    };
    let pairs = list.value.split(',').filter(|pair| !pair.trim().is_empty());
    pairs.map(header).collect::<Option<_>>().ok_or_else(|| {
        format!(
            "{} must have the form name=value,name=value, such as authorization=Bearer%20TOKEN",
            list.name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each variable is `SUFFIX=value`, or has its whole name.
    fn read(configured: Option<&str>, variables: &[&str]) -> Option<Result<Collector, String>> {
        let pairs = variables.iter().map(|variable| {
            let (name, value) = variable.split_once('=').unwrap();
            let prefix = if name.starts_with("OTEL_") {
                ""
            } else {
                "OTEL_EXPORTER_OTLP_"
            };
            (format!("{prefix}{name}"), value.to_owned())
        });
        let configured = configured.map(|text| endpoint(text).unwrap());
        Variables::of(&pairs.collect()).collector(configured.as_ref())
    }

    fn place(variables: &[&str]) -> String {
        let collector = read(None, variables).unwrap().unwrap();
        format!("{:?} {}", collector.protocol, collector.uri)
    }

    #[test]
    fn the_variables_choose_the_url_and_the_protocol() {
        for (variables, expected) in [
            (
                &["ENDPOINT=https://c.example"][..],
                "Grpc https://c.example/",
            ),
            (&["ENDPOINT=c:4317"], "Grpc https://c:4317/"),
            (&["ENDPOINT=c:4317", "INSECURE=TRUE"], "Grpc http://c:4317/"),
            (
                &["ENDPOINT=http://c:4318"],
                "HttpProtobuf http://c:4318/v1/traces",
            ),
            (
                &["ENDPOINT=https://c/otlp/ "],
                "HttpProtobuf https://c/otlp/v1/traces",
            ),
            (
                &["ENDPOINT=https://c", "PROTOCOL=http/protobuf"],
                "HttpProtobuf https://c/v1/traces",
            ),
            (
                &["ENDPOINT=http://a:1", "TRACES_ENDPOINT=http://b/spans"],
                "HttpProtobuf http://b/spans",
            ),
            (
                &["ENDPOINT=http://a:1", "TRACES_ENDPOINT="],
                "Grpc http://a:1/",
            ),
        ] {
            assert_eq!(place(variables), expected, "{variables:?}");
        }
        assert!(read(None, &["HEADERS=a=b"]).is_none());
        for off in ["OTEL_SDK_DISABLED=true", "OTEL_TRACES_EXPORTER=none"] {
            assert!(read(None, &["ENDPOINT=http://c:1", off]).is_none());
        }
    }

    #[test]
    fn a_token_goes_only_to_its_own_collector_and_is_never_shown() {
        let token = "HEADERS=Authorization=Basic%20S3CRET==, x-team = ops,";
        let own = read(Some("https://own:4317"), &[token]).unwrap().unwrap();
        assert_eq!(own.headers["authorization"], "Basic S3CRET==");
        assert_eq!(own.headers["x-team"], "ops");
        assert!(!format!("{own:?}").contains("S3CRET"));
        let other = read(Some("http://own:4317"), &[token, "ENDPOINT=https://other"]);
        let other = other.unwrap().unwrap();
        assert_eq!(other.uri, "http://own:4317/");
        assert!(other.headers.is_empty());
    }

    #[test]
    fn a_wrong_variable_is_named() {
        for (wrong, named) in [
            (
                "TRACES_ENDPOINT=ftp://c",
                "OTLP_TRACES_ENDPOINT is not valid",
            ),
            ("TRACES_ENDPOINT=https://me:S3CRET@c", "OTLP_HEADERS"),
            ("HEADERS=Authorization: Bearer S3CRET", "OTLP_HEADERS must"),
            ("PROTOCOL=http/json", "OTLP_PROTOCOL must"),
            ("TIMEOUT=10s", "OTLP_TIMEOUT must"),
            ("CLIENT_KEY=k.pem", "OTLP_CLIENT_CERTIFICATE"),
        ] {
            let error = read(None, &["ENDPOINT=https://c", wrong])
                .unwrap()
                .unwrap_err();
            assert!(
                error.contains(named) && !error.contains("S3CRET"),
                "{error}"
            );
        }
    }

    #[test]
    fn the_setting_is_a_host_and_a_port() {
        for good in ["http://127.0.0.1:4317", "http://jaeger:4317/", "https://c"] {
            assert!(endpoint(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "127.0.0.1:4317",
            "http://jaeger",
            "http://jaeger:4317/v1/traces",
            "http://:",
        ] {
            let error = endpoint(bad).unwrap_err().to_string();
            assert!(error.contains("http://127.0.0.1:4317"), "{bad}: {error}");
        }
    }
}
