//! Takes events from receipts. A depositor chooses the size of a receipt, and Ethereum nodes answer
//! `null` for a transaction that is outside their index.

use quorate_ethereum_rules::Word;
use serde::Deserialize;
use serde_json::json;

use super::{RawEvent, Source, SourceError, SourcePlace};
use crate::encoding::{Bytes, Data, Quantity, data, quantity};

const BY_HASH: &str = "eth_getTransactionReceipt";
const BY_BLOCK: &str = "eth_getBlockReceipts";

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Receipt {
    transaction_hash: Bytes<32>,
    status: Quantity,
    block_number: Quantity,
    block_hash: Bytes<32>,
    logs: Vec<Log>,
}

#[derive(PartialEq, Deserialize)]
struct Log {
    address: Bytes<20>,
    topics: Vec<Bytes<32>>,
    data: Data,
}

impl Source {
    /// The events of a listed transaction, within the time and size of an ordinary answer.
    pub(super) async fn read(&self, place: SourcePlace) -> Result<Vec<RawEvent>, SourceError> {
        let Some(hash) = place.transaction else {
            return Err(SourceError::TooFew(
                "they cannot list the logs of this block".into(),
            ));
        };
        let (answers, errors) = self.receipts(hash).await;
        self.listed_events(place, self.enough(BY_HASH, answers, &errors)?)
    }

    /// The events at a listed place, however large its receipts are. An endpoint that does not find
    /// the transaction is asked for all receipts of the block.
    pub(super) async fn read_patiently(
        &self,
        place: SourcePlace,
    ) -> Result<Vec<RawEvent>, SourceError> {
        let (mut patient, block) = (self.patiently(), json!([quantity(place.block)]));
        let Some(hash) = place.transaction else {
            // The logs may have been only too large or too slow for an ordinary answer.
            if let Ok(logs) = patient.logs(place.block..=place.block, &self.topics).await {
                let mut events = Vec::new();
                for place in logs.into_keys() {
                    events.extend(Box::pin(self.read_patiently(place)).await?);
                }
                return Ok(events);
            }
            let mut answers: Vec<(usize, Vec<Receipt>)> = patient.ask(BY_BLOCK, block).await?;
            // A node that has pruned the receipts may answer with an empty list.
            answers.retain(|(_, all)| {
                all.first()
                    .is_some_and(|it| it.block_number.0 == place.block)
            });
            let answers = self.enough(
                BY_BLOCK,
                answers,
                &["an endpoint that has no receipts".into()],
            )?;
            let events = |all: Vec<Receipt>| all.iter().flat_map(|it| self.events(it)).collect();
            return self.agreed(&format!("the receipts of {place}"), answers, events);
        };
        let (mut answers, mut errors) = patient.receipts(hash).await;
        if answers.len() < self.agree {
            patient
                .witnesses
                .retain(|of| answers.iter().all(|(has, _)| has != of));
            let (blocks, more) = patient.ask_each::<Vec<Receipt>>(BY_BLOCK, block).await;
            errors.extend(more);
            answers.extend(blocks.into_iter().filter_map(|(of, all)| {
                Some((
                    of,
                    all.into_iter().find(|it| it.transaction_hash.0 == hash)?,
                ))
            }));
        }
        self.listed_events(
            place,
            self.enough(&format!("{BY_HASH} and {BY_BLOCK}"), answers, &errors)?,
        )
    }

    /// The events of a transaction that somebody claims to exist, perhaps in a claimed block.
    /// Returns `None` if it is not found in a final block.
    pub(super) async fn events_of(
        &self,
        hash: Word,
        claimed: Option<u64>,
    ) -> Result<Option<Vec<RawEvent>>, SourceError> {
        let params = json!([data(&hash)]);
        let mut answers: Vec<(usize, Option<Receipt>)> =
            match self.ask(BY_HASH, params.clone()).await {
                Ok(answers) => answers,
                Err(_) => self.patiently().ask(BY_HASH, params).await?,
            };
        for (_, receipt) in &mut answers {
            receipt.take_if(|it| it.block_number.0 > self.last || it.transaction_hash.0 != hash);
        }
        if answers.iter().any(|(_, it)| it.is_none()) {
            // Here `null` may mean that the transaction is invented, so all logs must show it.
            let block = answers
                .iter()
                .find_map(|(_, it)| Some(it.as_ref()?.block_number.0));
            let Some(block) = block.or(claimed).filter(|it| *it <= self.last) else {
                return Ok(None);
            };
            let place = SourcePlace {
                block,
                transaction: Some(hash),
            };
            if self.logs_at(place).await?.is_empty() {
                return Ok(None);
            }
            return self.read_patiently(place).await.map(Some);
        }
        let what = format!("the receipt of 0x{}", hex::encode(hash));
        let Some(receipt) = self.agreed(&what, answers, |it| it)? else {
            return Ok(None);
        };
        // Some nodes keep the receipts of blocks that a reorganisation has dropped.
        let is_canonical = self.block(receipt.block_number.0).await?.hash == receipt.block_hash;
        Ok(is_canonical.then(|| self.events(&receipt)))
    }

    fn patiently(&self) -> Self {
        Self {
            endpoints: self.patient.clone(),
            ..self.clone()
        }
    }

    /// The receipts that the witnesses have of a transaction, and why the others have none.
    async fn receipts(&self, hash: Word) -> (Vec<(usize, Receipt)>, Vec<String>) {
        let (all, mut errors) = self
            .ask_each::<Option<Receipt>>(BY_HASH, json!([data(&hash)]))
            .await;
        let mut answers = Vec::new();
        for (of, receipt) in all {
            match receipt.filter(|it| it.transaction_hash.0 == hash) {
                Some(receipt) => answers.push((of, receipt)),
                None => errors.push(format!("{}: it has no receipt", self.endpoints.server(of))),
            }
        }
        (answers, errors)
    }

    fn listed_events(
        &self,
        place: SourcePlace,
        answers: Vec<(usize, Receipt)>,
    ) -> Result<Vec<RawEvent>, SourceError> {
        let receipt = self.agreed(&format!("the receipt of {place}"), answers, |it| it)?;
        let events = self.events(&receipt);
        if events.is_empty() || receipt.block_number.0 != place.block {
            return Err(SourceError::Differ(format!(
                "{place}, whose receipt lacks the event that their logs show"
            )));
        }
        Ok(events)
    }

    fn events(&self, receipt: &Receipt) -> Vec<RawEvent> {
        let is_wanted = |log: &Log| {
            let mut wanted = self.topics.iter().enumerate();
            receipt.status.0 == 1
                && log.address.0 == self.contract.0
                && wanted.all(|(at, it)| it.is_none_or(|it| log.topics.get(at) == Some(&Bytes(it))))
        };
        let logs = receipt
            .logs
            .iter()
            .enumerate()
            .filter(|(_, log)| is_wanted(log));
        let events = logs.map(|(position, log)| RawEvent {
            transaction: receipt.transaction_hash.0,
            position,
            block: receipt.block_number.0,
            topics: log.topics.iter().map(|topic| topic.0).collect(),
            data: log.data.0.clone(),
        });
        events.collect()
    }
}
