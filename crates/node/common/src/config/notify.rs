//! Reads the `[notify]` section, which says where notifications about requests are sent.

use quorate_http::{BadEndpoint, Endpoint};
use quorate_settings::{ConfigError, Settings};

use super::keys::KEYS;
use crate::monitoring::notify::{Format, NotifySection};

#[derive(serde::Deserialize)]
struct Flags {
    json_declines: bool,
    json_conditions: bool,
    confirm_approvals: bool,
}

/// Returns `None` if no URL is set.
pub(super) fn read(settings: &Settings) -> Result<Option<NotifySection>, ConfigError> {
    let format = settings.parse("notify.format")?.unwrap_or_default();
    let flags = settings.section::<Flags>(KEYS, "notify")?;
    let Some(url) = settings.secret("notify.url")? else {
        if flags.confirm_approvals {
            let reason = "needs notify.url or notify.url_path, because the codes are posted there";
            return Err(settings.invalid("notify.confirm_approvals", reason));
        }
        return Ok(None);
    };
    let wrong = |reason| match settings.is_set("notify.url") {
        true => settings.invalid("notify.url", reason),
        false => settings.invalid("notify.url_path", reason),
    };
    let url = match url.parse::<Endpoint>() {
        Ok(url) if url.is_private() => url,
        Ok(_) | Err(BadEndpoint::Plain) => {
            let reason = "must give an https:// URL. Plain HTTP is allowed only to this machine";
            return Err(wrong(reason));
        }
        Err(_) => return Err(wrong("must give one URL, such as https://host/path")),
    };
    let secret_path = settings.parse("notify.secret_path")?;
    if format == Format::Json && secret_path.is_none() {
        let reason = "needs notify.secret_path, so that the receiver can verify the messages. \
             For Slack, set notify.format = \"slack\" instead";
        return Err(wrong(reason));
    }
    Ok(Some(NotifySection {
        url,
        secret_path,
        format,
        json_declines: flags.json_declines,
        json_conditions: flags.json_conditions,
        confirm_approvals: flags.confirm_approvals,
        ca_path: settings.parse("notify.ca_path")?,
    }))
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
        let without_channel = with(&[("QUORATE_NOTIFY_CONFIRM_APPROVALS", "true")]);
        assert!(without_channel.unwrap_err().contains("needs notify.url"));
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
