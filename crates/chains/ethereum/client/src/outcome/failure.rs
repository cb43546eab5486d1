//! Remembers why an outcome could not be read, so that operators are told.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_chain::{Trouble, TroubleKind};

use super::LONGEST_OPEN_PAUSE;

/// How long a failure is reported if no later reading succeeds.
const REPORTED: Duration = Duration::from_secs(660);

struct Failure {
    at: Instant,
    /// The nonce of the open ballot that waits because of it.
    waiting: Option<u64>,
    why: String,
}

#[derive(Default)]
pub(super) struct LastFailure(Mutex<Option<Failure>>);

impl LastFailure {
    pub(super) fn note(&self, waiting: Option<u64>, why: String) {
        let at = Instant::now();
        *self.0.lock() = Some(Failure { at, waiting, why });
    }

    /// Ends the report after a nonce's outcome was read, unless another ballot may still be waiting.
    pub(super) fn succeeded(&self, nonce: u64) {
        self.0.lock().take_if(|failure| {
            failure.waiting.is_none_or(|waiting| waiting == nonce)
                || failure.at.elapsed() > 2 * LONGEST_OPEN_PAUSE
        });
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        let failure = self.0.lock();
        let Failure { at, why, .. } = failure.as_ref()?;
        (at.elapsed() < REPORTED).then(|| Trouble::new(TroubleKind::Refused, why))
    }
}
