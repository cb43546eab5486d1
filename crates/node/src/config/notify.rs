//! Reads the `[notify]` section, which says where notifications about requests are sent.

use quorate_chain::ethereum::{BadEndpoint, Endpoint};

use super::ConfigError;
use super::reader::Reader;
use crate::watch::notify::{Format, NotifySection};

impl Reader {
    /// Returns `None` if no URL is set.
    pub(super) fn notify(&self) -> Result<Option<NotifySection>, ConfigError> {
        let format = self.text("notify", "format")?.unwrap_or_default();
        let Some(url) = self.secret("notify", "url", "url_path")? else {
            return Ok(None);
        };
        let wrong = |key, reason: &str| ConfigError::Value {
            place: self.place("notify", key),
            key: format!("notify.{key}"),
            reason: reason.to_owned(),
        };
        let given = match self.text::<String>("notify", "url")? {
            Some(_) => "url",
            None => "url_path",
        };
        let url = match url.expose().parse::<Endpoint>() {
            Ok(url) if url.is_private() => url,
            Ok(_) | Err(BadEndpoint::Plain) => {
                let reason =
                    "must give an https:// URL. Plain HTTP is allowed only to this machine";
                return Err(wrong(given, reason));
            }
            Err(_) => return Err(wrong(given, "must give one URL, such as https://host/path")),
        };
        let secret_path = self.text("notify", "secret_path")?;
        if format == Format::Json && secret_path.is_none() {
            let reason = "needs notify.secret_path, so that the receiver can verify the messages. \
                 For Slack, set notify.format = \"slack\" instead";
            return Err(wrong(given, reason));
        }
        Ok(Some(NotifySection {
            url,
            secret_path,
            format,
            ca_path: self.text("notify", "ca_path")?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::{Config, DEFAULT_TOML};
    use super::*;

    fn with(pairs: &[(&str, &str)]) -> Result<Config, String> {
        let environment = pairs.iter().map(|(k, v)| ((*k).into(), (*v).into()));
        Config::from_parts(Some(("n", DEFAULT_TOML)), &environment.collect(), &[])
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_webhook_needs_https_and_a_secret_and_its_url_is_never_shown() {
        assert!(with(&[]).unwrap().notify.is_none());
        for (url, format, expected) in [
            ("https://hooks.example/S3CRET", "Slack", Ok(())),
            ("http://localhost:1/S3CRET", "slack", Ok(())),
            ("http://hooks.example/S3CRET", "slack", Err("https://")),
            (
                "http+insecure://hooks.example/S3CRET",
                "slack",
                Err("https://"),
            ),
            ("hooks.example/S3CRET", "slack", Err("one URL")),
            (
                "https://hooks.example/S3CRET",
                "",
                Err("notify.secret_path"),
            ),
            ("https://hooks.example/S3CRET", "xml", Err("\"json\" or")),
        ] {
            let read = with(&[
                ("QUORATE_NOTIFY_URL", url),
                ("QUORATE_NOTIFY_FORMAT", format),
            ]);
            assert!(!format!("{read:?}").contains("S3CRET"), "{read:?}");
            match (read, expected) {
                (Ok(config), Ok(())) => assert_eq!(config.notify.unwrap().format, Format::Slack),
                (Err(error), Err(part)) => assert!(error.contains(part), "{error}"),
                (read, _) => panic!("{url} as {format}: {read:?}"),
            }
        }
    }

    #[test]
    fn the_address_book_is_in_the_data_directory_unless_it_is_named() {
        let book = |pairs| with(pairs).unwrap().node.address_book;
        let moved = book(&[("QUORATE_NODE_DATA_DIR", "d")]);
        assert_eq!(moved, Path::new("d/address-book.toml"));
        assert_eq!(book(&[("QUORATE_NODE_ADDRESS_BOOK", "b")]), Path::new("b"));
    }
}
