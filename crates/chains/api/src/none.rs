//! Stands in for the chain of a cluster that has none.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, Delivery, LookHint};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::wire::Reservation;

use crate::api::{Block, Chain, ChainError, Parts, SigningChain};

/// The chain of a cluster whose product is the decision certificate. An engine never asks it.
#[derive(Clone, Copy, Debug)]
pub struct NoChain;

fn no_chain() -> ChainAnswer {
    ChainAnswer::Unavailable("this cluster has no chain".into())
}

#[async_trait]
impl Chain for NoChain {
    async fn look_up(&self, _: Reservation, _: LookHint) -> ChainAnswer {
        no_chain()
    }

    async fn plan_for(&self, _: Arc<Work>) -> ChainAnswer {
        no_chain()
    }

    async fn recent_blocks(&self, _: usize) -> Result<Vec<Block>, ChainError> {
        Ok(Vec::new())
    }

    fn parts(&self) -> Parts<'_> {
        Parts::NONE
    }

    fn kind(&self) -> &'static str {
        "none"
    }
}

#[async_trait]
impl SigningChain for NoChain {
    async fn sign_attempt(&self, _: Arc<Attempt>) -> ChainAnswer {
        no_chain()
    }

    async fn send(&self, _: Delivery) -> ChainAnswer {
        no_chain()
    }

    fn recall_sends(&self) {}
}
