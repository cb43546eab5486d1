//! Polls a condition until it holds or a timeout passes, so that no command sleeps for a fixed
//! time.

use std::time::{Duration, Instant};

use crate::failure::{Exit, Failure, Outcome};

/// The polling interval.
const LOOK_EVERY: Duration = Duration::from_millis(25);

/// Calls `look` until it returns a value.
///
/// # Errors
/// Fails with the error of `look`, or with a timeout after `patience`.
pub async fn until_some<T>(
    what: &str,
    patience: Duration,
    mut look: impl AsyncFnMut() -> Outcome<Option<T>>,
) -> Outcome<T> {
    let deadline = Instant::now() + patience;
    loop {
        if let Some(found) = look().await? {
            return Ok(found);
        }
        if Instant::now() >= deadline {
            let waited = patience.as_secs();
            return Err(Failure::new(
                Exit::Deadline,
                format!("timed out after waiting {waited} s for {what}"),
            ));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
