//! Posts notifications about requests to a trustee's webhook, and signs them as the Standard
//! Webhooks specification describes. `payments::notifier` decides what is sent and when.

mod codes;
mod conditions;
mod message;
mod notices;
mod outcome;
mod payees;

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue};
use quorate_crypto::file;
use quorate_http::{Answer as HttpAnswer, Endpoint, Http};

pub use codes::CodeNotice;
pub use conditions::Announcer;
pub use message::{Batch, Kind, Message, NewRun, Sender};
pub use notices::{Notice, Notices};
pub use payees::{Announcement, announcements};

/// How long the receiver may take to answer.
const ANSWER: Duration = Duration::from_secs(15);

/// The shortest signing key that the specification allows, in bytes.
const SHORTEST_KEY: usize = 24;

/// `[notify]`: where notifications about requests are sent.
#[derive(Clone, Debug)]
pub struct NotifySection {
    /// The webhook. Only its host is ever shown, because the rest of the URL is a secret.
    pub url: Endpoint,
    /// The file with the signing secret. Without it, messages are not signed.
    pub secret_path: Option<PathBuf>,
    /// The format of the messages.
    pub format: Format,
    /// Whether JSON has declines. A receiver that was written before them may refuse their type.
    pub json_declines: bool,
    /// Whether a JSON receiver is told about conditions, for the same reason.
    pub json_conditions: bool,
    /// Whether each approval with a passkey needs a code from this channel.
    pub confirm_approvals: bool,
    /// The CA certificates of the receiver, if the system does not trust them already.
    pub ca_path: Option<PathBuf>,
}

/// The format of a notification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Every event with all its fields, for a program.
    #[default]
    Json,
    /// A summary for one of Slack's incoming webhooks.
    Slack,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match &*text.to_ascii_lowercase() {
            "json" => Ok(Self::Json),
            "slack" => Ok(Self::Slack),
            _ => Err(format!("write \"json\" or \"slack\", not {text:?}")),
        }
    }
}

/// A webhook whose files have been read.
pub struct Webhook {
    url: Endpoint,
    key: Option<hmac::Key>,
    http: Http,
    /// Whether the receiver takes JSON events or Slack's messages.
    pub format: Format,
    /// Whether a JSON receiver is told about declines.
    pub json_declines: bool,
    /// Whether the receiver is told when a condition begins and ends.
    pub takes_conditions: bool,
    /// Whether each approval with a passkey needs a code from this channel.
    pub confirms_approvals: bool,
}

/// Why the receiver has not accepted a message.
pub struct Undelivered {
    /// A human-readable reason.
    pub why: String,
    /// How long the receiver asks the node to wait.
    pub retry_after: Option<Duration>,
    /// The status of the answer, if one came.
    pub status: Option<u16>,
}

impl Webhook {
    /// Reads the signing secret and the CA certificates. An error uses the names of their settings.
    pub fn open(section: &NotifySection, [secret, ca]: [&'static str; 2]) -> Result<Self, String> {
        let key = section.secret_path.as_deref().map(|path| {
            let text = file::read_secret_text(path).map_err(|error| error.to_string())?;
            key_of(&text).ok_or_else(|| {
                format!(
                    "{} must contain whsec_ and at least {SHORTEST_KEY} random bytes in base64. \
                     `echo whsec_$(openssl rand -base64 32)` prints such a secret",
                    path.display()
                )
            })
        });
        let key = key.transpose();
        let http = Http::trusting(section.ca_path.as_deref(), ca, ANSWER);
        Ok(Self {
            url: section.url.clone(),
            key: key.map_err(|why| format!("{secret}: {why}"))?,
            http: http.map_err(|error| error.to_string())?,
            format: section.format,
            json_declines: section.json_declines,
            takes_conditions: section.format == Format::Slack || section.json_conditions,
            confirms_approvals: section.confirm_approvals,
        })
    }

    /// Posts a question, and returns the body of the answer. The answer must be signed like a
    /// message, with the id and the timestamp of the question.
    pub async fn ask(&self, question: &Message, now_ms: u64) -> Result<bytes::Bytes, String> {
        let answer = self.post(question, now_ms).await.map_err(|it| it.why)?;
        let signed = [
            format!("{}.{}.", question.id, now_ms / 1_000).as_bytes(),
            &answer.body,
        ]
        .concat();
        let header = answer
            .headers
            .get("webhook-signature")
            .and_then(|it| it.to_str().ok());
        let mut tags = header
            .unwrap_or("")
            .split(' ')
            .filter_map(|it| STANDARD.decode(it.strip_prefix("v1,")?).ok());
        match self
            .key
            .as_ref()
            .is_some_and(|key| tags.any(|tag| hmac::verify(key, &signed, &tag).is_ok()))
        {
            true => Ok(answer.body),
            false => Err(format!(
                "the answer of {} has no valid webhook-signature header",
                self.url
            )),
        }
    }

    /// Makes one attempt to deliver a message.
    pub async fn post(&self, message: &Message, now_ms: u64) -> Result<HttpAnswer, Undelivered> {
        let failed = |why: String, answer: Option<&HttpAnswer>| Undelivered {
            why: format!("the webhook at {} failed: {why}", self.url),
            retry_after: answer.and_then(|it| it.retry_after),
            status: answer.map(|it| it.status.as_u16()),
        };
        let seconds = now_ms / 1_000;
        let signed = self
            .key
            .as_ref()
            .map(|key| signature(key, message, seconds));
        let mut headers = HeaderMap::new();
        headers.insert("webhook-timestamp", seconds.into());
        for (name, text) in [
            ("webhook-id", Some(&message.id)),
            ("webhook-signature", signed.as_ref()),
        ] {
            // Ids and signatures are ASCII, so they are valid in a header.
            if let Some(value) = text.and_then(|text| HeaderValue::from_str(text).ok()) {
                headers.insert(name, value);
            }
        }
        let posted = self
            .http
            .post_with(&self.url, headers, message.body.clone());
        let answer = posted.await.map_err(|why| failed(why, None))?;
        match answer.status {
            status if status.is_success() => Ok(answer),
            status => Err(failed(format!("it answered {status}"), Some(&answer))),
        }
    }
}

fn key_of(secret: &str) -> Option<hmac::Key> {
    // `openssl rand -base64` breaks long lines.
    let secret: String = secret.split_whitespace().collect();
    let bytes = STANDARD.decode(secret.strip_prefix("whsec_").unwrap_or(&secret));
    let bytes = bytes.ok().filter(|bytes| bytes.len() >= SHORTEST_KEY)?;
    Some(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

fn signature(key: &hmac::Key, message: &Message, seconds: u64) -> String {
    let signed = format!("{}.{seconds}.{}", message.id, message.body);
    format!("v1,{}", STANDARD.encode(hmac::sign(key, signed.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_matches_the_test_vector_of_standard_webhooks() {
        let key = key_of("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\r\n").unwrap();
        let message = Message {
            id: "msg_p5jXN8AQM9LWM0D4loKWxJek".into(),
            body: r#"{"test": 2432232314}"#.into(),
        };
        let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        assert_eq!(signature(&key, &message, 1_614_265_330), expected);
    }

    #[test]
    fn a_short_or_malformed_secret_is_refused() {
        for secret in ["", "whsec_", "whsec_c2hvcnQ=", "a password, and not a key!"] {
            assert!(key_of(secret).is_none(), "{secret}");
        }
    }
}
