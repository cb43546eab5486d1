//! Sends the transactions of commands, and waits until they are final.

use std::time::Duration;

use quorate_chain::ChainError;
use quorate_chain::rpc::{Meaning, RpcError};
use quorate_crypto::SigningKey;
use quorate_signer::AccountKey;
use quorate_solana_rules::{CREATOR_SECRET, Instruction, Message};
use serde_json::{Value, json};

use crate::rpc::{MOST_UNITS, Node, Status, WOULD_FAIL, key_of, signature_of};

/// How many seconds a command waits for its transaction to become final.
const PATIENCE: u32 = 120;

/// A command follows an endpoint's estimate only up to this price, because no ceiling applies to it.
const HIGHEST_ESTIMATE: u64 = 1_000_000;

/// How the wait for a transaction that the endpoints have accepted has ended.
pub(crate) enum Finished {
    /// The transaction with this signature is final.
    Final(String),
    /// No block has included it in time. The text has the remedy.
    PassedOver(String),
}

impl Node {
    /// The price of a command's transaction, in lamports for a million compute units.
    pub(crate) async fn command_price(&self) -> Result<u64, RpcError> {
        let estimate = self.price(&[]).await?.price.min(HIGHEST_ESTIMATE);
        Ok(self.own_price.unwrap_or(estimate))
    }

    /// The status of a transaction, if it is in a block.
    pub(crate) async fn status(&self, signature: &str) -> Result<Option<Status>, RpcError> {
        let read = |result: Value| {
            Some(match result["value"].get(0)? {
                Value::Null => None,
                status if status["confirmationStatus"] != "finalized" => Some(Status::NotFinal),
                status if status["err"].is_null() => Some(Status::Succeeded),
                _ => Some(Status::Failed),
            })
        };
        let ask = |searches: bool| {
            let params = json!([[signature], { "searchTransactionHistory": searches }]);
            self.endpoints.fullest(
                move |server| server.call("getSignatureStatuses", params.clone(), read),
                Option::is_some,
            )
        };
        match ask(true).await {
            Ok(Ok(status)) => Ok(status),
            Err(why) if self.endpoints.left_out().is_empty() => Err(why),
            // An endpoint without history still knows recent transactions.
            _ => ask(false).await?.map_err(RpcError::Unavailable),
        }
    }

    /// Sends a signed transaction until it is final.
    pub(crate) async fn finish(&self, transaction: &[u8]) -> Result<Finished, RpcError> {
        let signature = signature_of(transaction);
        match self.send(transaction).await {
            // An endpoint can be a slot behind the blockhash.
            Err(why) if !why.to_string().contains("Blockhash not found") => return Err(why),
            _ => {}
        }
        for _ in 0..2 * PATIENCE {
            tokio::time::sleep(Duration::from_millis(500)).await;
            // A result that is not final may be on a fork, and a failed question may work next time.
            match self.status(&signature).await {
                Ok(Some(Status::Succeeded)) => return Ok(Finished::Final(signature)),
                Ok(Some(Status::Failed)) => {
                    return Err(RpcError::Refused {
                        meaning: Meaning::Verdict,
                        what: format!("transaction {signature}"),
                        code: WOULD_FAIL,
                        message: "it has failed".into(),
                        data: None,
                    });
                }
                Ok(None) => _ = self.send(transaction).await,
                Ok(Some(Status::NotFinal)) | Err(_) => {}
            }
        }
        let price = self.command_price().await?;
        Ok(Finished::PassedOver(format!(
            "transaction {signature} is not final after {PATIENCE} s. If a block explorer lacks it, its \
             priority fee may be too low: set chain.priority_fee above {price}, or give a dry run \
             --priority-fee. A recovery then needs a new plan"
        )))
    }

    /// Executes instructions that only the wallet and the public creator sign.
    pub(crate) async fn execute(
        &self,
        wallet: &AccountKey,
        steps: &[Instruction],
    ) -> Result<String, ChainError> {
        let payer = key_of(wallet);
        let priority_fee = self
            .command_price()
            .await?
            .saturating_mul(MOST_UNITS.into())
            / 1_000_000;
        let message = Message::new(
            payer,
            steps,
            self.blockhash().await?,
            (priority_fee, MOST_UNITS),
        )
        .map_err(ChainError::Settings)?;
        if let Err(why) = self.simulate(&message).await? {
            let why = format!(
                "the transaction would fail ({why}): check that the gas wallet {payer} has SOL for fees and rent"
            );
            return Err(ChainError::Settings(why));
        }
        let own = wallet
            .sign_ed25519(&message.0)
            .await
            .map_err(|error| ChainError::Key(error.to_string()))?;
        let creator = SigningKey::from_seed(CREATOR_SECRET).sign_tagged(&message.0);
        let signed = message.signed(|key| Some(if key == payer { &own } else { &creator }));
        match self.finish(&signed).await? {
            Finished::Final(signature) => Ok(signature),
            Finished::PassedOver(why) => Err(ChainError::PassedOver(why)),
        }
    }
}
