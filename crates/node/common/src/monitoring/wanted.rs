//! Alerts this trustee to ballots that others have opened and that wait for its vote.
//!
//! The first few ballots get one alert each, and a single alert covers the rest. A client
//! that opens ten thousand ballots must not page anybody ten thousand times.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::Engine;
use quorate_protocol::{Rules, TxId};

use crate::monitoring::alerts::{Alerts, Found, Lasting, Name};
use crate::monitoring::metrics::Meter;
use crate::shared::clock::wall_ms;
use crate::shared::mailbox::{Gone, Mailbox};

/// So many ballots have an alert of their own within this time.
const OWN: usize = 10;
const WITHIN: Duration = Duration::from_secs(600);

/// The alert is raised after this fraction of the vote timeout, but no later than
/// `LONGEST_MS`.
const PART: u64 = 10;
const LONGEST_MS: u64 = 60_000;

/// How long others' votes wait for this trustee's before it hears of them, in milliseconds.
pub(crate) fn patience_ms(rules: &Rules) -> u64 {
    (rules.vote_timeout_ms() / PART).min(LONGEST_MS)
}

/// Follows what waits for this trustee.
pub struct Wanted {
    meter: Arc<Meter>,
    mailbox: Mailbox,
    patience_ms: u64,
    lasting: Lasting,
    /// Ballots with an alert of their own, each with what it says.
    own: BTreeMap<TxId, String>,
    /// When the latest of them began, oldest first.
    began: VecDeque<Instant>,
}

impl Wanted {
    /// Begins with no vote that is waited for.
    pub fn new(meter: Arc<Meter>, mailbox: Mailbox, rules: &Rules, alerts: Arc<Alerts>) -> Self {
        Self {
            meter,
            mailbox,
            patience_ms: patience_ms(rules),
            lasting: Lasting::new(alerts),
            own: BTreeMap::new(),
            began: VecDeque::new(),
        }
    }

    /// Tells for as long as the node runs.
    pub async fn run(mut self) {
        let pause = Duration::from_millis(self.patience_ms / 4).max(Duration::from_millis(50));
        loop {
            let waiting = self.meter.wanted(wall_ms(), self.patience_ms);
            let Ok(found) = self.found(Instant::now(), waiting).await else {
                return;
            };
            self.lasting.now(Instant::now(), found);
            tokio::time::sleep(pause).await;
        }
    }

    /// What there is to tell of those that wait, the oldest first.
    async fn found(&mut self, now: Instant, waiting: Vec<TxId>) -> Result<Vec<Found>, Gone> {
        self.own.retain(|tx_id, _| waiting.contains(tx_id));
        while let Some(first) = self.began.front()
            && now.duration_since(*first) >= WITHIN
        {
            self.began.pop_front();
        }
        let room = OWN - self.began.len().min(OWN);
        let news = waiting.iter().filter(|id| !self.own.contains_key(*id));
        let news: Vec<_> = news.take(room).cloned().collect();
        if !news.is_empty() {
            let look = move |engine: &Engine| {
                let told = news
                    .into_iter()
                    .filter_map(|id| Some((told(engine, &id)?, id)));
                told.collect::<Vec<_>>()
            };
            for (told, tx_id) in self.mailbox.look(|engine, _| look(engine)).await? {
                self.began.push_back(now);
                self.own.insert(tx_id, told);
            }
        }
        let about = |about, detail: String| Found {
            name: Name::VoteWanted,
            about,
            detail,
            after: Duration::ZERO,
        };
        let own = self.own.iter();
        let own = own.map(|(id, told)| about(vec![("tx_id", id.to_string())], told.clone()));
        let mut found: Vec<_> = own.collect();
        let rest = waiting.len().saturating_sub(found.len());
        if rest > 0 {
            let detail = format!(
                "{rest} more ballots wait for this trustee's vote: list them with `quorate list \
                 --state collecting`"
            );
            found.push(about(Vec::new(), detail));
        }
        Ok(found)
    }
}

/// The text of the alert for one ballot.
fn told(engine: &Engine, tx_id: &TxId) -> Option<String> {
    let ballot = engine.state().ballot(tx_id)?;
    let voters = ballot.votes.len();
    let what = match ballot.leading() {
        Some(votes) => format!("{} for {}", votes.count, ballot.rules.words(votes.value)),
        None => "none for a value".to_owned(),
    };
    Some(format!(
        "{tx_id} waits for this trustee's vote: {voters} of {} have voted, {what}",
        ballot.rules.total()
    ))
}
