//! Presents a contract's events to a watcher as deposits.

use std::ops::RangeInclusive;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::contracts::Watch;
use quorate_chain::source::{
    DepositSource, Read, Sight, SourceBlock, SourceEvent, SourceLogs, SourcePlace,
};
use quorate_ethereum_rules::{Word, keccak};

use super::mapping::Mapping;
use super::{RawBlock, RawEvent, Source};
use crate::encoding::{Bytes, Quantity};

#[derive(Clone)]
pub(crate) struct Deposits {
    source: Source,
    mapping: Arc<Mapping>,
}

impl Deposits {
    pub(crate) fn new(watch: Watch) -> Result<Self, ChainError> {
        let mut topics = vec![Some(keccak(&[watch.event.canonical.as_bytes()]))];
        for (parameter, word) in watch.only.iter().filter(|(it, _)| it.is_indexed) {
            topics.resize(topics.len().max(parameter.at + 1), None);
            topics[parameter.at] = Some(*word);
        }
        Ok(Self {
            source: Source::new(&watch, topics)?,
            mapping: Arc::new(Mapping(watch)),
        })
    }

    fn events(&self, raw: Vec<RawEvent>) -> Vec<SourceEvent> {
        let event = |it: &RawEvent| SourceEvent {
            transaction: it.transaction,
            position: it.position,
            block: it.block,
            is_selected: self.mapping.matches(it),
            value: self.mapping.value(it),
        };
        raw.iter().map(event).collect()
    }
}

#[async_trait]
impl DepositSource for Deposits {
    fn snapshot(&self) -> Box<dyn DepositSource> {
        Box::new(self.clone())
    }

    fn selection(&self) -> String {
        self.mapping.selection()
    }

    fn prefix(&self) -> String {
        format!("evm:{}:0x", self.mapping.0.chain_id)
    }

    async fn refresh(&mut self, read: Option<SourceBlock>) -> Read<u64> {
        let read = read.map(|it| RawBlock {
            number: Quantity(it.number),
            hash: Bytes(it.hash),
        });
        self.source.refresh(read).await
    }

    fn last(&self) -> u64 {
        self.source.last
    }

    fn absent(&self) -> &[String] {
        &self.source.absent
    }

    async fn ping(&self) -> Read<()> {
        self.source.block(self.source.last).await.map(drop)
    }

    async fn step(&mut self, blocks: RangeInclusive<u64>) -> Read<(SourceLogs, SourceBlock)> {
        let (logs, last) = self.source.step(blocks).await?;
        let logs = logs.into_iter().map(|(at, raw)| (at, self.events(raw)));
        let (number, hash) = (last.number.0, last.hash.0);
        Ok((logs.collect(), SourceBlock { number, hash }))
    }

    async fn logs_at(&self, place: SourcePlace) -> Read<Vec<SourceEvent>> {
        Ok(self.events(self.source.logs_at(place).await?))
    }

    async fn read(&self, place: SourcePlace) -> Read<Vec<SourceEvent>> {
        Ok(self.events(self.source.read(place).await?))
    }

    async fn read_patiently(&self, place: SourcePlace) -> Read<Vec<SourceEvent>> {
        Ok(self.events(self.source.read_patiently(place).await?))
    }

    async fn events_of(&self, hash: Word, block: Option<u64>) -> Read<Vec<SourceEvent>> {
        let raw = self.source.events_of(hash, block).await?;
        Ok(self.events(raw.unwrap_or_default()))
    }

    async fn sight(&self, payable: Option<bool>) -> Read<Sight> {
        if payable == Some(true) {
            return Ok(Sight::Clear("it has seen a deposit"));
        }
        let (source, mapping) = (&self.source, &self.mapping);
        let Watch {
            contract,
            chain_id,
            from_block,
            event,
            ..
        } = &mapping.0;
        let code = source.code().await?;
        let sample: Vec<_> = source.sample().await?.into_values().flatten().collect();
        let matching: Vec<_> = sample.iter().filter(|it| mapping.matches(it)).collect();
        let topic = keccak(&[event.canonical.as_bytes()]);
        Ok(if code.is_empty() && sample.is_empty() {
            Sight::Blind(format!(
                "{contract} has no code on chain {chain_id}. Correct `contract` or `chain_id`"
            ))
        } else if let Some(found) = sample.first()
            && !sample.iter().any(|it| mapping.is_whole(it))
        {
            Sight::Blind(format!(
                "the contract's event in block {} has {} indexed parameters and {} bytes of data, which \
             does not fit `event`. Copy the declaration from the contract",
                found.block,
                found.topics.len().saturating_sub(1),
                found.data.len()
            ))
        } else if sample.is_empty() && payable.is_none() && !code.windows(32).any(|it| it == topic)
        {
            Sight::Doubtful(format!(
                "neither the code of {contract} nor its recent logs have the event {}. Correct `event` \
             or `contract`. If the contract is a proxy, the next deposit ends this warning",
                event.canonical
            ))
        } else if *from_block > source.last.saturating_add(1) {
            Sight::Doubtful(format!(
                "`from_block` is {from_block}, but the last final block is {}. Deposits before \
             `from_block` are never paid",
                source.last
            ))
        } else if matching.iter().any(|it| mapping.value(it).is_ok()) {
            Sight::Clear("a recent event of the contract fits its settings")
        } else if !matching.is_empty() || payable.is_some() {
            Sight::Doubtful(
            "none of the events that it has found can be paid. Check `payee`, `amount`, `decimals` \
             and which parameters of `event` are indexed".into(),
        )
        } else if !mapping.0.only.is_empty() {
            Sight::Doubtful(format!(
                "no event has matched `only` yet (recent events that do not match: {}). Correct `only`, \
             or make a small deposit to end this warning",
                sample.len()
            ))
        } else {
            Sight::Clear("the contract's code has the event, but no deposit has been seen yet")
        })
    }
}
