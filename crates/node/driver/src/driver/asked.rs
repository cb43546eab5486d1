//! Puts a timeout on requests to the chain and to the chain key's signer. Every request
//! must get an answer, even if that is only "unavailable", because the engine keeps an
//! entry for each open request and asks the chain repeatedly.

use std::time::Duration;

use quorate_chain::{ChainError, SigningChain};
use quorate_engine::{ChainAnswer, ChainAsk};
use quorate_protocol::wire::SignedStatement;
use tokio::time::timeout;

/// How long an endpoint of the chain may take.
const ANSWER: Duration = Duration::from_secs(10);

/// Returns the chain's answers.
pub(super) async fn answered(chain: &dyn SigningChain, asks: Vec<ChainAsk>) -> Vec<ChainAnswer> {
    let count = asks.len();
    let answers = timeout(ANSWER, chain.ask_all(asks)).await;
    answers.unwrap_or_else(|_| {
        let why = format!("no answer within {} s", ANSWER.as_secs());
        vec![ChainAnswer::Unavailable(why); count]
    })
}

/// Adds the chain key's approval to a signed statement.
pub(super) async fn approved(
    chain: &dyn SigningChain,
    message: &[u8],
    signed: SignedStatement,
) -> Result<SignedStatement, ChainError> {
    let approval = timeout(ANSWER, chain.approve(message)).await;
    let approval = approval.unwrap_or_else(|_| {
        let why = format!(
            "the chain key's signer did not answer within {} s",
            ANSWER.as_secs()
        );
        Err(ChainError::Unavailable(why))
    });
    match approval {
        Ok(approval) => Ok(SignedStatement { approval, ..signed }),
        Err(error) => {
            // Manual: The node withheld its Safe signature for a payment. The event gives the
            // reason. The node tries again.
            tracing::warn!(%error, "approval.withheld: the node retries");
            Err(error)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_chain::{Block, Chain};
    use quorate_engine::{Delivery, LookHint};
    use quorate_protocol::attempt::{Attempt, Work};
    use quorate_protocol::wire::Reservation;

    use super::*;

    /// An endpoint that takes questions and answers none.
    struct Hangs;

    #[tonic::async_trait]
    impl Chain for Hangs {
        async fn look_up(&self, _: Reservation, _: LookHint) -> ChainAnswer {
            std::future::pending().await
        }

        async fn plan_for(&self, _: Arc<Work>) -> ChainAnswer {
            std::future::pending().await
        }

        async fn recent_blocks(&self, _: usize) -> Result<Vec<Block>, ChainError> {
            std::future::pending().await
        }

        fn parts(&self) -> quorate_chain::Parts<'_> {
            quorate_chain::Parts::NONE
        }

        fn kind(&self) -> &'static str {
            "hangs"
        }
    }

    #[tonic::async_trait]
    impl SigningChain for Hangs {
        async fn sign_attempt(&self, _: Arc<Attempt>) -> ChainAnswer {
            std::future::pending().await
        }

        async fn send(&self, _: Delivery) -> ChainAnswer {
            std::future::pending().await
        }

        fn recall_sends(&self) {}
    }

    #[tokio::test(start_paused = true)]
    async fn an_endpoint_that_hangs_is_one_that_is_away() {
        let reservation = Reservation::default();
        let look = ChainAsk::Look {
            reservation,
            hint: Default::default(),
        };
        let answers = answered(&Hangs, vec![look.clone(), look]).await;
        let silence = ChainAnswer::Unavailable("no answer within 10 s".into());
        assert_eq!(answers, [silence.clone(), silence]);
    }
}
