//! Reads the account's earlier balances. The ledger has neither deposits nor fees.

use std::ops::RangeInclusive;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::history::{History, Kept, Stretch};
use quorate_protocol::payment::Token;

use super::{Ledger, balances, store, unavailable};

pub(super) struct Past(pub(super) Ledger);

#[async_trait]
impl History for Past {
    async fn last_final(&mut self) -> Result<u64, ChainError> {
        let latest = self
            .0
            .run(|file| store::recent(file, 1).map_err(unavailable));
        Ok(latest.await?.first().map_or(0, |it| it.number))
    }

    /// A block without payments has the time of the payment before it.
    async fn time_ms(&mut self, block: u64) -> Result<Kept<u64>, ChainError> {
        let read = move |file: &mut _| balances::time_up_to(file, block).map_err(unavailable);
        self.0.run(read).await.map(Ok)
    }

    async fn balance(&mut self, token: &Token, block: u64) -> Result<Kept<u128>, ChainError> {
        let asset = self.0.identity.assets.find(token).cloned();
        let (asset, account) = (asset.map_err(ChainError::Settings)?, self.0.account.clone());
        let block = block.cast_signed();
        let read =
            move |file: &mut _| balances::after(file, &account, &asset, block).map_err(unavailable);
        self.0.run(read).await.map(Ok)
    }

    async fn movements(
        &mut self,
        _: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError> {
        Ok(Stretch::empty(*blocks.end()))
    }

    fn fee_note(&self) -> Option<&'static str> {
        None
    }

    fn lists_deposits(&self) -> bool {
        true
    }
}
