//! Sends alerts to version 2 of Alertmanager's API.
//!
//! A failed delivery is retried with exponential backoff, until Alertmanager rejects the
//! alert or the alert is too old. Meanwhile other alerts wait in the queue, and are dropped
//! if it is full.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode, Uri};
use quorate_http::Http;
use quorate_tasks::End;
use rand::RngExt as _;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use super::Raised;
use crate::monitoring::metrics::Meter;

/// The path of the API.
const PATH: &str = "/api/v2/alerts";

/// Where each alert is explained.
const RUNBOOK: &str = "docs/alerts.md";

/// The most alerts in one delivery.
const TOGETHER: usize = 64;

/// How long one delivery may take.
const ANSWER: Duration = Duration::from_secs(5);

/// The first pause after a failure, and the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// An alert that could not be delivered for so long is dropped.
const TOO_OLD: Duration = Duration::from_secs(15 * 60);

/// Where alerts go: an Alertmanager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Webhook(Uri);

/// The webhook is not an HTTP or HTTPS URL with a host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be the address of an Alertmanager, such as http://localhost:9093")]
pub struct BadWebhook;

impl FromStr for Webhook {
    type Err = BadWebhook;

    /// An address, with or without the path `/api/v2/alerts`.
    fn from_str(text: &str) -> Result<Self, BadWebhook> {
        let uri: Uri = text.parse().map_err(|_| BadWebhook)?;
        let Some(scheme @ ("http" | "https")) = uri.scheme_str() else {
            return Err(BadWebhook);
        };
        let authority = uri.authority().ok_or(BadWebhook)?;
        let base = uri.path().trim_end_matches('/');
        let base = base.strip_suffix(PATH).unwrap_or(base);
        let whole = format!("{scheme}://{authority}{base}{PATH}");
        whole.parse().map(Self).map_err(|_| BadWebhook)
    }
}

impl fmt::Display for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Who raises the alerts.
#[derive(Clone)]
pub(super) struct Identity {
    pub(super) cluster: String,
    pub(super) node_id: String,
    /// Without it, one account's node would end the same alert of another account.
    pub(super) account: Option<String>,
}

/// Sends what comes, until the node is gone.
pub(super) async fn send(
    webhook: Webhook,
    identity: Identity,
    waiting: Arc<tokio::sync::Mutex<mpsc::Receiver<Raised>>>,
    meter: Arc<Meter>,
) -> End {
    let mut waiting = waiting.lock().await;
    let sender = Sender {
        client: Http::trusting(None, "SSL_CERT_FILE", ANSWER),
        webhook,
        identity,
        meter,
    };
    loop {
        let mut together = Vec::with_capacity(TOGETHER);
        if waiting.recv_many(&mut together, TOGETHER).await == 0 {
            return End::Done;
        }
        let mut pause = FIRST_PAUSE;
        while let Err((mut left, why)) = sender.hand_over(together).await {
            if pause == FIRST_PAUSE {
                // Manual: The node could not deliver alerts to the webhook. It sends them again.
                tracing::warn!(webhook = %sender.webhook, %why, "alerts.not_delivered: retrying");
            }
            let old = left.extract_if(.., |alert| alert.detected.elapsed() >= TOO_OLD);
            sender.meter.alerts_dropped.inc_by(old.count() as u64);
            let jittered = pause.mul_f64(rand::rng().random_range(0.5..=1.0));
            tokio::time::sleep(jittered).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
            together = left;
        }
    }
}

/// Why alerts did not get through.
enum Failed {
    /// A retry may succeed.
    Away(String),
    /// The alerts were rejected, so a retry would fail too.
    Refused(String),
}

struct Sender {
    /// If the client could not be built, every delivery fails with the reason.
    client: Result<Http, String>,
    webhook: Webhook,
    identity: Identity,
    meter: Arc<Meter>,
}

impl Sender {
    /// Tries once; gives back what has to be tried again, and why.
    async fn hand_over(&self, alerts: Vec<Raised>) -> Result<(), (Vec<Raised>, String)> {
        if alerts.is_empty() {
            return Ok(());
        }
        let failed = match self.deliver(&alerts).await {
            Ok(()) => {
                for alert in &alerts {
                    let took = alert.detected.elapsed();
                    self.meter.alerts_delivered.inc();
                    self.meter.alert_delivery_duration.took(took);
                }
                return Ok(());
            }
            Err(failed) => failed,
        };
        self.meter.alert_failures.inc();
        match failed {
            Failed::Away(why) => Err((alerts, why)),
            Failed::Refused(why) if alerts.len() == 1 => {
                self.meter.alerts_dropped.inc();
                // Manual: Alertmanager rejected an alert. The node does not send that alert again.
                tracing::error!(webhook = %self.webhook, %why, "alerts.refused");
                Ok(())
            }
            // One alert is at fault. Send them one by one, so that the others get through.
            Failed::Refused(_) => {
                let (mut left, mut last) = (Vec::new(), None);
                for alert in alerts {
                    if let Err((alone, why)) = Box::pin(self.hand_over(vec![alert])).await {
                        left.extend(alone);
                        last = Some(why);
                    }
                }
                last.map_or(Ok(()), |why| Err((left, why)))
            }
        }
    }

    async fn deliver(&self, alerts: &[Raised]) -> Result<(), Failed> {
        let alerts = alerts.iter().map(|alert| body(&self.identity, alert));
        let request = Request::post(self.webhook.0.clone())
            .header(CONTENT_TYPE, "application/json")
            .body(Bytes::from(alerts.collect::<Value>().to_string()))
            .map_err(|error| Failed::Refused(error.to_string()))?;
        let client = self
            .client
            .as_ref()
            .map_err(|why| Failed::Away(why.clone()))?;
        let status = client.send(request).await.map_err(Failed::Away)?.status;
        let said = format!("the webhook answered {status}");
        match status {
            _ if status.is_success() => Ok(()),
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Err(Failed::Away(said)),
            _ if status.is_client_error() => Err(Failed::Refused(said)),
            _ => Err(Failed::Away(said)),
        }
    }
}

/// One alert as Alertmanager takes it.
fn body(identity: &Identity, alert: &Raised) -> Value {
    let mut labels = Map::new();
    let mut label = |name: &str, value: &str| labels.insert(name.to_owned(), value.into());
    label("alertname", alert.name.alertname());
    label("severity", alert.name.severity().as_str());
    label("cluster", &identity.cluster);
    if let Some(account) = &identity.account {
        label("account", account);
    }
    for (name, value) in &alert.about {
        label(name, value);
    }
    // A time after 1970 can be written.
    let time = |at: SystemTime| {
        let since_epoch = at.duration_since(SystemTime::UNIX_EPOCH);
        quorate_date::rfc3339(since_epoch.unwrap_or_default()).unwrap_or_default()
    };
    // Alertmanager sets the start time itself. It refuses alerts from the future, which this
    // node would send if its clock were ahead.
    let anchor = alert.name.alertname().to_ascii_lowercase();
    let mut body = json!({
        "labels": labels,
        "annotations": {
            "summary": alert.detail,
            "raised_by": identity.node_id,
            "runbook": format!("{RUNBOOK}#{anchor}"),
            "since": time(alert.at),
        },
    });
    if let Some(over) = alert.over {
        body["endsAt"] = time(over).into();
    }
    body
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::super::Name;
    use super::*;

    #[test]
    fn addresses_are_taken_with_and_without_path() {
        for (text, expected) in [
            (
                "http://localhost:9093",
                "http://localhost:9093/api/v2/alerts",
            ),
            ("https://a:1", "https://a:1/api/v2/alerts"),
            ("http://a:1/", "http://a:1/api/v2/alerts"),
            ("http://a:1/am/", "http://a:1/am/api/v2/alerts"),
            ("http://a/api/v2/alerts", "http://a/api/v2/alerts"),
        ] {
            let webhook: Webhook = text.parse().unwrap();
            assert_eq!(webhook.to_string(), expected);
        }
        for bad in ["", "localhost:9093", "ftp://a", "/api", "http://"] {
            let refused = bad.parse::<Webhook>().unwrap_err();
            assert_eq!(refused, BadWebhook, "{bad}");
        }
    }

    #[test]
    fn an_alert_says_what_whom_and_where_to_read_on() {
        let identity = Identity {
            cluster: "c".into(),
            node_id: "node1".into(),
            account: None,
        };
        let alert = Raised {
            name: Name::TransactionAborted,
            about: vec![("tx_id", "tx_1".into())],
            detail: "somebody lied".into(),
            at: SystemTime::UNIX_EPOCH + Duration::from_millis(1_500),
            over: Some(SystemTime::UNIX_EPOCH + Duration::from_millis(2_000)),
            detected: Instant::now(),
        };
        let body = body(&identity, &alert);
        assert_eq!(
            body["labels"],
            json!({
                "alertname": "QuorateTransactionAborted", "severity": "critical",
                "cluster": "c", "tx_id": "tx_1",
            })
        );
        assert_eq!(body["annotations"]["since"], "1970-01-01T00:00:01.5Z");
        assert_eq!(body.get("startsAt"), None);
        assert_eq!(body["endsAt"], "1970-01-01T00:00:02Z");
        let runbook = "docs/alerts.md#quoratetransactionaborted";
        assert_eq!(body["annotations"]["runbook"], runbook);
    }
}
