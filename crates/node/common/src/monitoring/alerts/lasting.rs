//! Raises alerts for conditions that persist. An alert is sent once its condition has
//! lasted for a while. It is repeated before Alertmanager would resolve it by timeout, and
//! is sent a last time when the condition ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use super::{About, Alerts, Name, Severity};

/// How often an alert is repeated. Alertmanager resolves it after 5 minutes without a
/// repeat (`resolve_timeout`).
const AGAIN: Duration = Duration::from_secs(120);

/// A condition that currently holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The alert that it raises.
    pub name: Name,
    /// The labels that identify the alert, together with its name.
    pub about: About,
    /// A human-readable description.
    pub detail: String,
    /// How long the condition must last before the alert is raised.
    pub after: Duration,
}

#[derive(Debug)]
struct Since {
    began: Instant,
    at: SystemTime,
    /// When it was told last.
    told: Option<Instant>,
    seen: bool,
}

/// Tracks persistent conditions and sends their alerts.
#[derive(Debug)]
pub struct Lasting {
    alerts: Arc<Alerts>,
    known: BTreeMap<(Name, About), Since>,
}

impl Lasting {
    /// Begins with no known condition.
    pub fn new(alerts: Arc<Alerts>) -> Self {
        let known = BTreeMap::new();
        Self { alerts, known }
    }

    /// Takes all conditions that hold now. Any known condition that is not among them has
    /// ended.
    pub fn now(&mut self, now: Instant, found: Vec<Found>) {
        self.known.values_mut().for_each(|since| since.seen = false);
        for found in found {
            let key = (found.name, found.about.clone());
            let since = self.known.entry(key).or_insert_with(|| Since {
                began: now,
                at: SystemTime::now(),
                told: None,
                seen: true,
            });
            since.seen = true;
            let due = match since.told {
                None => now.duration_since(since.began) >= found.after,
                Some(told) => now.duration_since(told) >= AGAIN,
            };
            if !due {
                continue;
            }
            if since.told.replace(now).is_none() {
                begins(&found);
                self.alerts.count(found.name);
            }
            self.alerts
                .send(found.name, found.about, found.detail, since.at, None);
        }
        let over = self.known.extract_if(.., |_, since| !since.seen);
        for ((name, about), since) in over {
            if since.told.is_some() {
                // Manual: The condition that `alert.lasting` reported has ended.
                tracing::info!(alert = name.word(), ?about, "alert.over");
                let over = Some(SystemTime::now());
                let detail = "the condition has ended".to_owned();
                self.alerts.send(name, about, detail, since.at, over);
            }
        }
    }
}

fn begins(found: &Found) {
    let (alert, about, detail) = (found.name.word(), &found.about, &found.detail);
    match found.name.severity() {
        // Manual: A condition that raises an alert has begun and still holds. The field `alert`
        // names the [alert](docs/alerts.md), and the level follows its severity.
        Severity::Critical => tracing::error!(alert, ?about, %detail, "alert.lasting"),
        Severity::Warning => tracing::warn!(alert, ?about, %detail, "alert.lasting"),
        Severity::Info => tracing::info!(alert, ?about, %detail, "alert.lasting"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::listened_to;
    use super::*;

    fn low(detail: &str) -> Found {
        Found {
            name: Name::WalletLow,
            about: vec![("node_id", "node1".to_owned())],
            detail: detail.to_owned(),
            after: Duration::from_secs(5),
        }
    }

    #[tokio::test]
    async fn what_lasts_is_told_once_kept_alive_and_ended() {
        let (alerts, mut sent) = listened_to(16);
        let mut lasting = Lasting::new(alerts.clone());
        let began = Instant::now();
        let mut at = |seconds, found: &[Found]| {
            lasting.now(began + Duration::from_secs(seconds), found.to_vec());
            let mut details = Vec::new();
            while let Ok(raised) = sent.try_recv() {
                details.push((raised.detail, raised.over.is_some()));
            }
            details
        };
        // It was over before anybody had to hear of it.
        assert!(at(0, &[low("a")]).is_empty());
        assert!(at(4, &[]).is_empty());
        assert!(at(6, &[low("b")]).is_empty());
        assert_eq!(at(11, &[low("c")]), [("c".to_owned(), false)]);
        assert!(at(12, &[low("d")]).is_empty());
        assert_eq!(at(131, &[low("e")]), [("e".to_owned(), false)]);
        assert_eq!(at(132, &[]), [("the condition has ended".to_owned(), true)]);
        assert!(at(133, &[]).is_empty());
        assert_eq!(alerts.meter.alerts.of(["wallet_low"]).get(), 1);
    }
}
