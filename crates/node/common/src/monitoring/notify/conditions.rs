//! Tells the notification channel when a condition begins to raise its alert, and when it ends.
//!
//! This task posts by itself, so it never delays an event of a payment. Each message is written from
//! the present state, so a channel that has been down gets no outdated news. A file keeps what was
//! told, because a node that keeps restarting would otherwise repeat itself.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_crypto::file;
use quorate_protocol::{NodeId, wire};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::message::{inert, rfc3339};
use super::{Format, Message, Sender, Webhook};
use crate::monitoring::alerts::Alerts;
use crate::monitoring::conditions::Condition;
use crate::monitoring::health::{HealthLimits, Readiness, condition_to_json, standing_to_json};
use crate::shared::clock::wall_ms;
use crate::shared::human;
use crate::shared::rules::InForce;

/// The beginning of one condition is told at most once in this time.
const HOUR_MS: u64 = 3_600_000;

/// The time between two looks. It leaves most of Slack's one message a second to payments.
const EVERY: Duration = Duration::from_secs(5);

/// The longest pause after a failure.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// An end is told after this time, so that a condition which comes and goes counts as one.
const SETTLING: Duration = Duration::from_secs(30);

/// A node that has started needs up to five minutes to find every condition again.
const REDISCOVERY: Duration = Duration::from_secs(360);

/// The most characters of a detail. Slack refuses a section of more than 3,000 characters, and
/// escaping can make a text five times as long.
const SLACK_TEXT: usize = 560;

/// Slack refuses a message of more than 50 sections. Further changes follow in the next message.
const MOST_CHANGES: usize = 12;

/// What the channel knows about one condition or event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Told {
    /// When its beginning was told, in milliseconds since the Unix epoch.
    began_ms: u64,
    /// Whether its end is still to be told.
    is_open: bool,
}

/// The name under which a condition is remembered. Each peer's trouble has its own, or one peer that
/// is away for long would hide another one's pause.
fn key_of(condition: &wire::Condition) -> String {
    match (Condition::named(&condition.name), &condition.trustees[..]) {
        (Some(Condition::PeerPause | Condition::PeerCannotSign), [peer]) => {
            format!("{}{OF}{peer}", condition.name)
        }
        _ => condition.name.clone(),
    }
}

const OF: &str = " of ";

/// One piece of news.
#[derive(Clone, Debug, PartialEq)]
enum Change {
    Began(wire::Condition),
    /// An event, such as a trustee's lie. It has no end.
    Happened(wire::Condition),
    Ended {
        name: String,
        /// Until then, a new beginning is not told.
        quiet_until_ms: u64,
    },
}

/// Decides what is news.
#[derive(Default)]
struct Memory {
    told: BTreeMap<String, Told>,
    /// How long after its start this process last found each condition.
    last_seen: BTreeMap<String, Duration>,
}

/// What the node reports at one moment.
struct Present {
    /// One entry for each condition that holds.
    conditions: Vec<wire::Condition>,
    events: Vec<wire::Condition>,
    uptime: Duration,
    now_ms: u64,
}

impl Memory {
    fn news(&mut self, present: &Present, limits: &HealthLimits) -> Vec<Change> {
        // A clock that was far ahead must not silence a condition until that time.
        let is_due = |name: &String| {
            let told = self.told.get(name);
            told.is_none_or(|told| {
                !told.is_open && present.now_ms.abs_diff(told.began_ms) >= HOUR_MS
            })
        };
        let mut changes = Vec::new();
        for condition in &present.conditions {
            self.last_seen.insert(key_of(condition), present.uptime);
            if !condition.alert.is_empty() && is_due(&key_of(condition)) {
                changes.push(Change::Began(condition.clone()));
            }
        }
        let mut named = BTreeSet::new();
        for event in &present.events {
            if is_due(&event.name) && named.insert(&event.name) {
                changes.push(Change::Happened(event.clone()));
            }
        }
        for (name, told) in self.told.iter().filter(|(_, told)| told.is_open) {
            let is_over = match self.last_seen.get(name) {
                Some(seen) => present.uptime > *seen + limits.hold(SETTLING),
                None => present.uptime > limits.hold(REDISCOVERY),
            };
            if is_over {
                changes.push(Change::Ended {
                    name: name.clone(),
                    quiet_until_ms: told.began_ms + HOUR_MS,
                });
            }
        }
        changes.truncate(MOST_CHANGES);
        changes
    }

    fn note(&mut self, changes: &[Change], now_ms: u64) {
        for change in changes {
            let (name, is_open) = match change {
                Change::Began(condition) => (key_of(condition), true),
                Change::Happened(event) => (event.name.clone(), false),
                Change::Ended { name, .. } => {
                    self.told
                        .entry(name.clone())
                        .and_modify(|told| told.is_open = false);
                    continue;
                }
            };
            let told = Told {
                began_ms: now_ms,
                is_open,
            };
            self.told.insert(name, told);
        }
    }
}

impl Change {
    fn name(&self) -> &str {
        match self {
            Self::Began(condition) | Self::Happened(condition) => &condition.name,
            Self::Ended { name, .. } => name,
        }
    }

    fn lines(&self, now_ms: u64) -> Vec<String> {
        match self {
            // Its detail is the message's first line.
            Self::Began(found) if found.name == Condition::CannotPay.word() => vec![format!(
                "{} ({}): {} See {}.",
                found.name, found.severity, found.advice, found.manual
            )],
            Self::Began(found) | Self::Happened(found) => vec![
                format!(
                    "{} ({}): {:.SLACK_TEXT$}",
                    found.name, found.severity, found.detail
                ),
                format!("{} See {}.", found.advice, found.manual),
            ],
            Self::Ended {
                name,
                quiet_until_ms,
            } if *quiet_until_ms > now_ms => vec![format!(
                "{name} has ended. If it begins again, this channel is not told before {}.",
                human::utc(*quiet_until_ms)
            )],
            Self::Ended { name, .. } => vec![format!("{name} has ended.")],
        }
    }

    fn json(&self) -> Value {
        let (kind, mut fields) = match self {
            Self::Began(condition) => ("condition.began", condition_to_json(condition)),
            Self::Happened(event) => ("alert.raised", condition_to_json(event)),
            Self::Ended { name, .. } => {
                let mut parts = name.split(OF);
                let name = parts.next();
                (
                    "condition.ended",
                    json!({ "name": name, "trustees": Vec::from_iter(parts) }),
                )
            }
        };
        fields["type"] = kind.into();
        fields
    }
}

fn message(
    format: Format,
    sender: &Sender<'_>,
    standing: &wire::AccountStanding,
    changes: &[Change],
    now_ms: u64,
) -> Message {
    let body = match format {
        Format::Slack => {
            let first = format!("{}: {:.SLACK_TEXT$}", sender.place(), standing.summary);
            let lines = changes.iter().flat_map(|change| change.lines(now_ms));
            let section = |line: String| {
                let text = json!({"type": "plain_text", "text": inert(&line), "emoji": false});
                json!({"type": "section", "text": text})
            };
            let names = Vec::from_iter(changes.iter().map(Change::name)).join(", ");
            json!({
                "text": inert(&format!("{first} ({names})")),
                "blocks": Vec::from_iter([first].into_iter().chain(lines).map(section)),
                "unfurl_links": false,
                "unfurl_media": false,
            })
        }
        Format::Json => json!({
            "type": "conditions.changed",
            "timestamp": rfc3339(now_ms),
            "data": {
                "cluster": sender.cluster,
                "cluster_id": sender.cluster_id,
                "account": sender.account.unwrap_or_default(),
                "node_id": sender.node_id,
                "standing": standing_to_json(standing),
                "changes": Vec::from_iter(changes.iter().map(Change::json)),
            },
        }),
    };
    Message {
        id: format!(
            "msg_{:.16}_{}_conditions_{now_ms}",
            sender.cluster_id, sender.node_id
        ),
        body: body.to_string(),
    }
}

/// The task that announces conditions.
#[derive(Clone)]
pub struct Announcer {
    /// The trustee that it speaks for.
    pub node_id: NodeId,
    /// The account's name, if the trustee runs several.
    pub account_name: Option<String>,
    /// The rules, which name the cluster.
    pub rules: InForce,
    /// The directory in which it records what it has told.
    pub data_dir: PathBuf,
    /// The node's alerts, including those about events.
    pub alerts: Arc<Alerts>,
    /// The channel.
    pub webhook: Arc<Webhook>,
    /// The result of the latest health check.
    pub readiness: watch::Receiver<Readiness>,
    /// Shortens the times in tests.
    pub limits: HealthLimits,
}

impl Announcer {
    /// Announces for as long as the node runs.
    pub async fn run(self) {
        let started = Instant::now();
        let every = self.limits.hold(EVERY).max(self.limits.every);
        let mut pause = every;
        let mut memory = Memory {
            told: self.load().await,
            ..Memory::default()
        };
        loop {
            tokio::time::sleep(pause).await;
            let readiness = self.readiness.borrow().clone();
            // A node that is shutting down loses its peers and its stores, which is no news.
            if !readiness.looked || readiness.has(Condition::Stopping) {
                continue;
            }
            let present = self.present(&readiness, started.elapsed());
            let changes = memory.news(&present, &self.limits);
            if changes.is_empty() {
                pause = every;
                continue;
            }
            let rules = self.rules.get();
            let sender = Sender::of(&rules, &self.node_id, self.account_name.as_deref());
            let format = self.webhook.format;
            let message = message(
                format,
                &sender,
                &readiness.standing,
                &changes,
                present.now_ms,
            );
            match self.webhook.post(&message, present.now_ms).await {
                Ok(_) => {
                    memory.note(&changes, present.now_ms);
                    self.save(&memory.told).await;
                    pause = every;
                }
                Err(failure) => {
                    // Manual: The node could not tell its notification channel that a
                    // [condition](docs/build/notifications.md#conditions) has begun or ended. It keeps trying.
                    tracing::warn!(why = failure.why, "notify.condition_not_delivered");
                    pause = (pause * 2)
                        .max(failure.retry_after.unwrap_or_default())
                        .min(LONGEST_PAUSE);
                }
            }
        }
    }

    fn present(&self, readiness: &Readiness, uptime: Duration) -> Present {
        let mut named = BTreeSet::new();
        let findings = readiness.findings.iter();
        let distinct = findings.filter(|finding| named.insert((finding.condition, finding.peer())));
        let conditions = Vec::from_iter(distinct.map(|finding| readiness.describe(finding)));
        let events = self.alerts.events().into_iter();
        let events = events.map(|alert| wire::Condition {
            manual: format!("docs/alerts.md#{}", alert.name.to_lowercase()),
            advice: "Follow the entry of this alert.".to_owned(),
            name: alert.name.clone(),
            alert: alert.name,
            severity: alert.severity,
            detail: alert.detail,
            since_ms: alert.since_ms,
            trustees: Vec::new(),
        });
        Present {
            conditions,
            events: events.collect(),
            uptime,
            now_ms: wall_ms(),
        }
    }

    fn path(&self) -> PathBuf {
        self.data_dir.join(quorate_files::TOLD_CONDITIONS)
    }

    /// Without the file, the conditions that hold are told once more, which is harmless.
    async fn load(&self) -> BTreeMap<String, Told> {
        let bytes = tokio::fs::read(self.path()).await.unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    /// Ignores a failure for the same reason. A full disk has a condition of its own.
    async fn save(&self, told: &BTreeMap<String, Told>) {
        let path = self.path();
        let text = json!(told).to_string();
        let write = move || file::write_atomic(&path, text.as_bytes(), file::PUBLIC);
        let _ = tokio::task::spawn_blocking(write).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether `cannot_pay` is absent, holds, or also raises its alert.
    #[derive(Clone, Copy, PartialEq)]
    enum Is {
        Absent,
        Young,
        Alerting,
    }

    /// What is told at this second of the day, in a process that started at `start`.
    fn told(memory: &mut Memory, start: u64, second: u64, is: Is) -> &'static str {
        let condition = wire::Condition {
            name: "cannot_pay".into(),
            alert: if is == Is::Alerting {
                "QuorateCannotPay"
            } else {
                ""
            }
            .into(),
            ..wire::Condition::default()
        };
        let present = Present {
            conditions: Vec::from_iter((is != Is::Absent).then_some(condition)),
            events: Vec::new(),
            uptime: Duration::from_secs(second - start),
            now_ms: 1_000 * second,
        };
        let changes = memory.news(&present, &HealthLimits::default());
        memory.note(&changes, present.now_ms);
        match changes[..] {
            [] => "",
            [Change::Began(_)] => "began",
            [Change::Ended { .. }] => "ended",
            _ => panic!("{changes:?}"),
        }
    }

    #[test]
    fn a_condition_that_comes_and_goes_is_told_once_an_hour() {
        let mut memory = Memory::default();
        for (second, is, expected) in [
            (0, Is::Young, ""),
            (180, Is::Alerting, "began"),
            (200, Is::Absent, ""),
            (205, Is::Young, ""),
            (240, Is::Absent, "ended"),
            (600, Is::Alerting, ""),
            (3_779, Is::Alerting, ""),
            (3_780, Is::Alerting, "began"),
            (9_000, Is::Alerting, ""),
        ] {
            assert_eq!(told(&mut memory, 0, second, is), expected, "at {second} s");
        }
    }

    #[test]
    fn a_restart_neither_repeats_a_condition_nor_ends_it() {
        let mut memory = Memory::default();
        assert_eq!(told(&mut memory, 0, 180, Is::Alerting), "began");
        memory.last_seen.clear();
        assert_eq!(told(&mut memory, 5_000, 5_100, Is::Absent), "");
        assert_eq!(told(&mut memory, 5_000, 5_300, Is::Alerting), "");
        memory.last_seen.clear();
        assert_eq!(told(&mut memory, 6_000, 6_360, Is::Absent), "");
        assert_eq!(told(&mut memory, 6_000, 6_361, Is::Absent), "ended");
    }

    #[test]
    fn one_peers_long_pause_does_not_hide_anothers() {
        let mut memory = Memory::default();
        let mut news = |peers: &[&str]| {
            let pause = |peer: &&str| wire::Condition {
                name: "peer_pause".into(),
                alert: "QuoratePeerPaused".into(),
                trustees: vec![(*peer).to_owned()],
                ..wire::Condition::default()
            };
            let present = Present {
                conditions: peers.iter().map(pause).collect(),
                events: Vec::new(),
                uptime: Duration::ZERO,
                now_ms: 0,
            };
            let changes = memory.news(&present, &HealthLimits::default());
            memory.note(&changes, 0);
            Vec::from_iter(
                changes
                    .iter()
                    .map(|change| change.json()["trustees"][0].clone()),
            )
        };
        assert_eq!(news(&["dave"]), ["dave"]);
        assert_eq!(news(&["carol", "dave"]), ["carol"]);
    }

    #[test]
    fn a_detail_stays_text_and_fits_into_slack() {
        let condition = wire::Condition {
            detail: "<!channel>&".repeat(1_000),
            ..wire::Condition::default()
        };
        let standing = wire::AccountStanding::default();
        let changes = [Change::Began(condition)];
        let message = message(Format::Slack, &Sender::default(), &standing, &changes, 0);
        assert!(!message.body.contains("<!"));
        let body: Value = serde_json::from_str(&message.body).unwrap();
        for section in body["blocks"].as_array().unwrap() {
            assert!(section["text"]["text"].as_str().unwrap().len() <= 3_000);
        }
    }
}
