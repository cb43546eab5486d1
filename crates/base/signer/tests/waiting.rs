//! Tests the limits on waiting for a signer, in simulated time.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use quorate_crypto::{Ed25519Verifier, SigningKey};
use quorate_protocol::Domain;
use quorate_signer::{Condition, Identity, SignError, Signer, StatementKey};
use tokio::time::{Instant, sleep, timeout};

struct Slow(SigningKey, Duration);

#[async_trait::async_trait]
impl Signer for Slow {
    fn place(&self) -> String {
        "a slow place".into()
    }

    async fn identity(&self) -> Result<Identity, SignError> {
        self.0.identity().await
    }

    async fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        sleep(self.1).await;
        Signer::sign(&self.0, message).await
    }
}

fn taking(time: Duration) -> StatementKey {
    let key = SigningKey::from_seed([1; 32]);
    let public = key.public_key();
    StatementKey::new(Arc::new(Slow(key, time)), public)
}

#[tokio::test(start_paused = true)]
async fn a_pbft_vote_does_not_wait_behind_ballots_and_no_ballot_waits_for_ever() {
    let second = Duration::from_secs(1);
    let (key, began) = (taking(second), Instant::now());
    let sign = async |domain| {
        (
            key.sign(&Ed25519Verifier, domain, b"x").await.is_ok(),
            began.elapsed(),
        )
    };
    let (ballots, vote) = join(
        join_all((0..200).map(|_| sign(Domain::Decision))),
        sign(Domain::Pbft),
    )
    .await;
    assert_eq!(vote, (true, second));
    assert_eq!(
        [ballots[59], ballots[199]],
        [(true, 20 * second), (false, 30 * second)]
    );
    assert_eq!(key.key().condition(), Condition::Slow(second));
}

#[tokio::test(start_paused = true)]
async fn a_hanging_signer_is_noticed_although_nothing_needs_it() {
    let key = taking(Duration::from_secs(3_600));
    let _ = timeout(Duration::from_secs(13), key.key().clone().keep_checking()).await;
    let why = SignError::Unavailable("a slow place: no answer within 10 s".into());
    assert_eq!(key.key().condition(), Condition::Failing(why));
}
