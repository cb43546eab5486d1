//! Repeats a call for as long as a busy node asks for that.

use std::time::Duration;

use tokio::time::Instant;

use crate::failure::Outcome;

/// A rate limit names the time until the next single call, which many calls may be waiting for.
const LEAST_PAUSE: Duration = Duration::from_millis(100);

/// Repeats `call` after the pause that the node advises, while it fails for one of `reasons`. Each
/// attempt is given what is left of `timeout`.
///
/// # Errors
/// The last failure, if it has another reason or if its pause would end after the timeout.
pub async fn repeat<T, F: Future<Output = Outcome<T>>>(
    reasons: &[&str],
    timeout: Duration,
    mut call: impl FnMut(Duration) -> F,
) -> Outcome<T> {
    let (began, mut left) = (Instant::now(), timeout);
    loop {
        let failure = match call(left).await {
            Err(failure) if failure.reason().is_some_and(|it| reasons.contains(&it)) => failure,
            other => return other,
        };
        let Some(pause) = failure.retry_after().map(|it| it.max(LEAST_PAUSE)) else {
            return Err(failure);
        };
        left = timeout.saturating_sub(began.elapsed() + pause);
        if left.is_zero() {
            return Err(failure);
        }
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Status};
    use tonic_types::{ErrorDetails, StatusExt as _};

    use super::*;
    use crate::failure::Failure;

    /// The result, and the seconds that each attempt was given. The node asks for a pause of 2 s.
    async fn against(refusals: &[&str]) -> (Result<(), String>, Vec<u64>) {
        let (mut refusals, mut given) = (refusals.iter(), Vec::new());
        let call = |left: Duration| {
            given.push(left.as_secs());
            std::future::ready(refusals.next().map_or(Ok(()), |reason| {
                let mut details = ErrorDetails::with_error_info(*reason, "test", []);
                details.set_retry_info(Some(Duration::from_secs(2)));
                let status = Status::with_error_details(Code::Unavailable, "no", details);
                Err(Failure::from_status(&status, "the node"))
            }))
        };
        let result = repeat(&["BUSY"], Duration::from_secs(5), call).await;
        (result.map_err(|it| it.reason().unwrap().to_owned()), given)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_node_is_asked_again_and_only_until_the_timeout() {
        assert_eq!(against(&["BUSY"; 2]).await, (Ok(()), vec![5, 3, 1]));
        let busy = Err("BUSY".to_owned());
        assert_eq!(against(&["BUSY"; 9]).await, (busy, vec![5, 3, 1]));
        let paused = Err("PAUSED".to_owned());
        assert_eq!(against(&["BUSY", "PAUSED"]).await, (paused, vec![5, 3]));
    }
}
