//! Parses the address of an Ethereum node or a signer, and the credentials that go with it.
//!
//! | form | meaning |
//! |-|-|
//! | `https://host/KEY` | TLS 1.3 |
//! | `http://localhost:8545` | plain HTTP to this machine |
//! | `http+insecure://geth:8545` | plain HTTP to another machine, chosen on purpose |
//! | `https://user:password@host/` | HTTP basic authentication |
//! | `https://host/ Authorization: Bearer TOKEN` | one header that every request carries |

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;

/// Parts of a path that are shorter than this, such as `v3`, are not keys.
const SHORTEST_KEY: usize = 6;

/// Where an Ethereum node answers. Only its host is ever displayed, because the rest of it
/// may hold an API key or a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Endpoint {
    uri: Uri,
    headers: HeaderMap,
    /// Texts to remove from the endpoint's error messages before anybody sees them.
    secrets: Vec<String>,
}

/// Why a text is not a valid endpoint. The text is not repeated, because it may hold a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadEndpoint {
    /// It is not an HTTP URL with a host.
    #[error(
        "an endpoint must be a URL that begins with https:// or http://, such as https://rpc.example/KEY"
    )]
    Form,
    /// Others could read and change the requests and the answers.
    #[error(
        "an endpoint on another machine must begin with https://. If you trust the network \
         between the two machines, write http+insecure:// to use plain HTTP"
    )]
    Plain,
    /// Something other than a header follows the URL.
    #[error(
        "only one header may follow an endpoint's URL, as in \
         `https://ethereum.example Authorization: Bearer TOKEN`. Give each URL separately"
    )]
    Header,
    /// A password has a character that ends the host, so a part of it would be taken as the host.
    #[error(
        "an endpoint's password seems to contain a slash or a question mark: write %2F for / and \
         %3F for ?. If the URL has no password, write %40 for the @ in its path"
    )]
    Password,
}

impl FromStr for Endpoint {
    type Err = BadEndpoint;

    fn from_str(text: &str) -> Result<Self, BadEndpoint> {
        let text = text.trim();
        let (url, header) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let (scheme, rest) = url.split_once("://").ok_or(BadEndpoint::Form)?;
        if [",http", ";http"]
            .iter()
            .any(|second| rest.contains(second))
        {
            return Err(BadEndpoint::Header);
        }
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (user, place) = match authority.rsplit_once('@') {
            Some((user, place)) => (Some(user), place),
            None => (None, authority),
        };
        if authority.contains(':') && ends_in_a_password(place, path) {
            return Err(BadEndpoint::Password);
        }
        let scheme = scheme.to_ascii_lowercase();
        let spoken = match &*scheme {
            "https" => "https",
            "http" | "http+insecure" => "http",
            _ => return Err(BadEndpoint::Form),
        };
        let uri = format!("{spoken}://{place}{path}").parse::<Uri>();
        let uri = uri.map_err(|_| BadEndpoint::Form)?;
        let host = uri.host().filter(|host| !host.is_empty());
        let host = host.ok_or(BadEndpoint::Form)?;
        if scheme == "http" && !is_this_machine(host) {
            return Err(BadEndpoint::Plain);
        }
        let keys = path.split(['/', '?', '&', '=']);
        let keys = keys.filter(|part| part.len() >= SHORTEST_KEY);
        let mut endpoint = Self {
            uri,
            headers: HeaderMap::new(),
            secrets: keys.map(str::to_owned).collect(),
        };
        if let Some(user) = user {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            let decode = |text| percent_decode_str(text).collect::<Vec<u8>>();
            let basic = STANDARD.encode([decode(name), decode(password)].join(&b':'));
            endpoint.send(AUTHORIZATION, &format!("Basic {basic}"))?;
            let password = String::from_utf8_lossy(&decode(password)).into_owned();
            endpoint.secrets.push(password);
        }
        if !header.is_empty() {
            // The space after the colon tells a header from a second URL.
            let (name, value) = header.trim().split_once(": ").ok_or(BadEndpoint::Header)?;
            endpoint.send(name.parse().map_err(|_| BadEndpoint::Header)?, value.trim())?;
        }
        endpoint.secrets.retain(|secret| !secret.is_empty());
        Ok(endpoint)
    }
}

/// Whether an `@` in the path ends a password. Some webhooks have one in a real path, but they also
/// have a plausible host before it, and no port or IP address after it.
fn ends_in_a_password(place: &str, path: &str) -> bool {
    let Some((_, after)) = path.rsplit_once('@') else {
        return false;
    };
    let after = after.split(['/', '?']).next().unwrap_or_default();
    let host = match place.rsplit_once(':').filter(|_| !place.ends_with(']')) {
        Some((_, port)) if port.parse::<u16>().is_err() => return true,
        Some((host, _)) => host,
        None => place,
    };
    let is_plausible = host.contains(['.', '[']) || is_this_machine(host);
    !is_plausible || after.contains(':') || after.parse::<IpAddr>().is_ok()
}

pub(crate) fn is_this_machine(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || bare.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

impl Endpoint {
    /// Whether requests use TLS or stay on this machine.
    pub fn is_private(&self) -> bool {
        self.uri.scheme_str() == Some("https") || self.uri.host().is_some_and(is_this_machine)
    }

    /// The URL, with whatever key is in its path.
    pub fn uri(&self) -> &Uri {
        &self.uri
    }

    /// The headers that authenticate a request.
    pub fn headers(&self) -> &HeaderMap {
        &self.headers
    }

    /// The first `most` characters of the endpoint's message, without any of its secrets and
    /// without characters that a terminal would obey.
    pub fn hide(&self, words: &str, most: usize) -> String {
        let hide = |words: String, secret: &String| words.replace(secret, "…");
        let hidden = self.secrets.iter().fold(words.to_owned(), hide);
        let printable = hidden.chars().map(|c| if c.is_control() { ' ' } else { c });
        printable.take(most).collect()
    }

    fn send(&mut self, name: HeaderName, value: &str) -> Result<(), BadEndpoint> {
        // `from_str` would refuse a password that is not ASCII.
        let mut header =
            HeaderValue::from_bytes(value.as_bytes()).map_err(|_| BadEndpoint::Header)?;
        header.set_sensitive(true);
        self.headers.insert(name, header);
        let token = value.rsplit(' ').next().unwrap_or(value);
        self.secrets.push(token.to_owned());
        Ok(())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.uri.authority().map_or("", |place| place.as_str()))
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_password_becomes_the_host() {
        for scheme in ["http", "https", "http+insecure"] {
            for password in ["Ab3/xY+z=", "/x", "12/x", "a?b", "a@b/c"] {
                for host in ["127.0.0.1:8332", "rpc.example/KEY"] {
                    let url = format!("{scheme}://quorate:{password}@{host}");
                    assert_eq!(url.parse::<Endpoint>(), Err(BadEndpoint::Password), "{url}");
                }
            }
        }
        for (url, shown) in [
            ("http://quorate:Ab3%2FxY+z=@[::1]:8332", "[::1]:8332"),
            ("https://hook.example/a@b/c", "hook.example"),
            ("https://u:p@hook.example:8443/a@b.c", "hook.example:8443"),
        ] {
            assert_eq!(url.parse::<Endpoint>().unwrap().to_string(), shown);
        }
    }
}
