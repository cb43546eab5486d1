//! Waiting for something to become true: looked at often, given up after a while,
//! never slept for.

use std::time::{Duration, Instant};

use crate::failure::{Exit, Failure, Outcome};

/// How often a condition is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(25);

/// Looks until something is there.
///
/// # Errors
/// What looking gives, or, after `patience`, that it was not there.
pub(crate) async fn until_some<T>(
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
                format!("waited {waited} s for {what}"),
            ));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
