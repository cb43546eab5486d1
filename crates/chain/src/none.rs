//! Stands in for the chain of a cluster that has none.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk};

use crate::api::{Block, Chain, ChainError};
use crate::provider::{ChainProvider, KeySources, Setup};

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

    fn kind(&self) -> &'static str {
        "none"
    }
}

impl ChainProvider for NoChain {
    fn open(&self, _: Setup<'_>) -> Result<Arc<dyn Chain>, ChainError> {
        Ok(Arc::new(Self))
    }

    fn rehearse(&self, _: bool) -> Result<(), ChainError> {
        Ok(())
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources::default()
    }
}
