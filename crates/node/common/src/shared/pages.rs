//! The address at which people open a trustee's pages.

use std::str::FromStr;

use quorate_protocol::TxId;

/// An `http` or `https` URL that ends with a slash, in the spelling that browsers use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PagesUrl {
    origin: String,
    host: String,
    path: String,
}

impl FromStr for PagesUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let wrong = || {
            format!(
                "{text:.80} is not a valid address of the pages. Write it as https://pay.example.org/quorate/"
            )
        };
        // The address goes into links and Slack's markup, so it has no user, query or special character.
        let is_plain = text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || ":/.-_~%[]".contains(c));
        let uri = text
            .parse::<http::Uri>()
            .ok()
            .filter(|_| is_plain)
            .ok_or_else(wrong)?;
        let (scheme, usual) = match uri.scheme_str() {
            Some("https") => ("https", 443),
            Some("http") => ("http", 80),
            _ => return Err(wrong()),
        };
        let authority = uri.authority().ok_or_else(wrong)?;
        let host = authority.host().to_ascii_lowercase();
        let port = match authority.port_u16() {
            _ if host.is_empty() => return Err(wrong()),
            None if authority.as_str().len() > host.len() => return Err(wrong()),
            Some(port) if port != usual => format!(":{port}"),
            _ => String::new(),
        };
        Ok(Self {
            origin: format!("{scheme}://{host}{port}"),
            path: format!("{}/", uri.path().trim_end_matches('/')),
            host,
        })
    }
}

impl std::fmt::Display for PagesUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.origin, self.path)
    }
}

impl PagesUrl {
    /// The scheme, the host and the port.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// The host, which is WebAuthn's relying party.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Whether browsers offer passkeys here. They need a host name, and TLS except on localhost.
    pub fn takes_passkeys(&self) -> bool {
        let is_name =
            !self.host.starts_with('[') && self.host.parse::<std::net::Ipv4Addr>().is_err();
        is_name && (self.origin.starts_with("https:") || self.host == "localhost")
    }

    /// The pages of one of the trustee's accounts.
    pub fn of_account(mut self, name: Option<&str>) -> Self {
        self.path.extend(name.map(|it| format!("accounts/{it}/")));
        self
    }

    /// The page of a request. An id needs no escaping in a query.
    pub(crate) fn payment(&self, tx_id: &TxId) -> String {
        format!("{self}payment?tx_id={tx_id}")
    }

    /// The page of a payment run. A node id needs no escaping either.
    pub(crate) fn run(&self, requested_by: &str, expires_ms: u64) -> String {
        format!("{self}run?by={requested_by}&expires={expires_ms}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_gets_the_spelling_of_browsers_or_is_refused() {
        for (text, expected) in [
            (
                " HTTPS://Pay.Example.org:443 ",
                Some(("https://pay.example.org/", true)),
            ),
            (
                "https://example.org:8443/Quorate",
                Some(("https://example.org:8443/Quorate/", true)),
            ),
            (
                "http://localhost:8000/",
                Some(("http://localhost:8000/", true)),
            ),
            ("http://example.org", Some(("http://example.org/", false))),
            ("https://10.0.0.1", Some(("https://10.0.0.1/", false))),
            ("https://[::1]:1", Some(("https://[::1]:1/", false))),
            ("pay.example.org", None),
            ("https://example.org:99999", None),
            ("https://ann@example.org", None),
            ("https://example.org/?a", None),
            ("https://example.org/a|b", None),
        ] {
            let read = text
                .parse::<PagesUrl>()
                .ok()
                .map(|it| (it.to_string(), it.takes_passkeys()));
            assert_eq!(
                read,
                expected.map(|(url, takes)| (url.to_owned(), takes)),
                "{text}"
            );
        }
    }
}
