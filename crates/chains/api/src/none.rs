//! Stands in for the chain of a cluster that has none.

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk};

use crate::api::{Block, Chain, ChainError, Parts};

/// The chain of a cluster whose product is the decision certificate. An engine never asks it.
#[derive(Clone, Copy, Debug)]
pub struct NoChain;

#[async_trait]
impl Chain for NoChain {
    async fn ask(&self, _: ChainAsk) -> ChainAnswer {
        ChainAnswer::Unavailable("this cluster has no chain".into())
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
