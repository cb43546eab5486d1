//! Tracks the alerts that are currently firing, so that operators without an Alertmanager
//! can ask the node for them.

use std::cmp::Reverse;
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;
use quorate_protocol::wire::FiringAlert;

use super::Raised;

/// An alert that is not repeated ends after this time, as it does in Alertmanager.
const LASTS: Duration = Duration::from_secs(300);

/// How many alerts are kept. The most severe are preferred, and then the latest.
const MOST: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Firing(Mutex<Vec<Raised>>);

impl Firing {
    pub(super) fn note(&self, raised: &Raised) {
        let mut all = self.0.lock();
        all.retain(|it| {
            raised.detected < it.detected + LASTS
                && (it.name, &it.about) != (raised.name, &raised.about)
        });
        all.extend(raised.over.is_none().then(|| raised.clone()));
        all.sort_by_key(|it| (it.name.severity() as u8, Reverse(it.at)));
        all.truncate(MOST);
    }

    pub(super) fn at(&self, now: Instant) -> Vec<FiringAlert> {
        let all = self.0.lock();
        let firing = all.iter().filter(|it| now < it.detected + LASTS).map(|it| {
            let unsaid = it
                .about
                .iter()
                .map(|(_, value)| &**value)
                .filter(|value| !it.detail.contains(value));
            FiringAlert {
                name: it.name.alertname().to_owned(),
                severity: it.name.severity().as_str().to_owned(),
                detail: unsaid.chain([&*it.detail]).collect::<Vec<_>>().join(": "),
                since_ms: it
                    .at
                    .duration_since(UNIX_EPOCH)
                    .map_or(0, |since| since.as_millis() as u64),
            }
        });
        firing.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::alerts::Name;

    #[test]
    fn an_alert_fires_until_it_is_over_or_old_and_lesser_ones_do_not_push_it_out() {
        let (firing, now) = (Firing::default(), Instant::now());
        let note = |name, tx_id: usize, over| {
            let about = vec![("tx_id", tx_id.to_string())];
            firing.note(&Raised {
                name,
                about,
                detail: "so".into(),
                at: UNIX_EPOCH,
                over,
                detected: now,
            });
        };
        (0..2 * MOST).for_each(|tx_id| note(Name::VoteWanted, tx_id, None));
        note(Name::SubmissionStuck, 7, None);
        assert_eq!(
            (firing.at(now).len(), &*firing.at(now)[0].detail),
            (MOST, "7: so")
        );
        note(Name::SubmissionStuck, 7, Some(UNIX_EPOCH));
        assert_eq!(firing.at(now)[0].severity, "info");
        assert_eq!(firing.at(now + LASTS), []);
    }
}
