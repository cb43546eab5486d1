//! Looks at a source chain without paying: whether a watcher can see a deposit, and which deposits
//! there are.

use std::ops::RangeInclusive;
use std::path::Path;

use quorate_chain::ethereum::{Source, SourceError, SourcePlace};
use quorate_protocol::evm::keccak;
use quorate_protocol::wire::Payment;
use quorate_protocol::{TxId, Value};

use super::cursor::CursorFile;
use super::{Failure, Mapping, Watcher};
use crate::shared::book::does_the_same;

/// What the source chain says about a watcher's settings, with the evidence.
#[derive(Clone, Debug)]
pub enum Sight {
    /// The settings fit the chain.
    Clear(&'static str),
    /// The settings look wrong, but a deposit can still prove them right.
    Doubtful(String),
    /// The watcher cannot pay any deposit.
    Blind(String),
}

/// An event that a watcher is meant to pay.
pub struct Deposit {
    /// Its block and its transaction.
    pub place: SourcePlace,
    /// Its id, which is unknown if its receipt cannot be read.
    pub tx_id: Option<TxId>,
    /// The value that pays it, or why there is none.
    pub value: Result<Value, String>,
}

impl Deposit {
    /// Whether a payment under this deposit's id does what the deposit asks for.
    pub fn matches(&self, payment: &Payment) -> bool {
        match (
            &self.tx_id,
            &self.value,
            payment.value.as_ref().map(Value::try_from),
        ) {
            (Some(tx_id), Ok(wanted), Some(Ok(found))) => does_the_same(tx_id, &found, wanted),
            _ => false,
        }
    }
}

impl Watcher {
    /// Compares the settings, and the cursor in `data_dir`, with the source chain.
    pub async fn examine(&mut self, data_dir: &Path) -> Vec<Sight> {
        let examined = async {
            let cursor = CursorFile::of(self, data_dir).read().await?;
            self.source.refresh(cursor.read).await?;
            Ok::<_, Failure>(sight(&self.source, &self.mapping, cursor.payable).await?)
        };
        let sight = examined
            .await
            .unwrap_or_else(|why| Sight::Blind(why.to_string()));
        absent(&self.source)
            .map(Sight::Doubtful)
            .chain([sight])
            .collect()
    }

    /// Narrows a range to the blocks that are final and that the watcher is meant to pay.
    ///
    /// # Errors
    /// [`SourceError`].
    pub async fn blocks(
        &mut self,
        wanted: RangeInclusive<u64>,
    ) -> Result<RangeInclusive<u64>, SourceError> {
        let last = self.source.refresh(None).await?;
        Ok(self.mapping.from_block.max(*wanted.start())..=last.min(*wanted.end()))
    }

    /// Reads the deposits in the first of these [blocks](Self::blocks), and takes those blocks out
    /// of the range.
    ///
    /// # Errors
    /// [`SourceError`].
    pub async fn deposits(
        &mut self,
        blocks: &mut RangeInclusive<u64>,
    ) -> Result<Vec<Deposit>, SourceError> {
        let (logs, last) = self.source.step(blocks.clone()).await?;
        *blocks = last.number.0.saturating_add(1)..=*blocks.end();
        let mut deposits = Vec::new();
        for place in logs.into_keys() {
            match self.source.read_patiently(place).await {
                Ok(events) => deposits.extend(events.iter().filter_map(|it| {
                    Some(Deposit {
                        place: SourcePlace {
                            transaction: Some(it.transaction),
                            ..place
                        },
                        tx_id: Some(self.mapping.id(it)?),
                        value: self.mapping.value(it),
                    })
                })),
                Err(why) => deposits.push(Deposit {
                    place,
                    tx_id: None,
                    value: Err(why.to_string()),
                }),
            }
        }
        Ok(deposits)
    }
}

pub(super) fn absent(source: &Source) -> impl Iterator<Item = String> {
    source
        .absent()
        .iter()
        .map(|why| format!("an endpoint is unusable: {why}"))
}

/// `payable` is what the cursor says about the events so far.
pub(super) async fn sight(
    source: &Source,
    mapping: &Mapping,
    payable: Option<bool>,
) -> Result<Sight, SourceError> {
    if payable == Some(true) {
        return Ok(Sight::Clear("it has seen a deposit"));
    }
    let Mapping {
        contract,
        chain_id,
        from_block,
        event,
        ..
    } = mapping;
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
    } else if sample.is_empty() && payable.is_none() && !code.windows(32).any(|it| it == topic) {
        Sight::Doubtful(format!(
            "neither the code of {contract} nor its recent logs have the event {}. Correct `event` \
             or `contract`. If the contract is a proxy, the next deposit ends this warning",
            event.canonical
        ))
    } else if *from_block > source.last().saturating_add(1) {
        Sight::Doubtful(format!(
            "`from_block` is {from_block}, but the last final block is {}. Deposits before \
             `from_block` are never paid",
            source.last()
        ))
    } else if matching.iter().any(|it| mapping.value(it).is_ok()) {
        Sight::Clear("a recent event of the contract fits its settings")
    } else if !matching.is_empty() || payable.is_some() {
        Sight::Doubtful(
            "none of the events that it has found can be paid. Check `payee`, `amount`, `decimals` \
             and which parameters of `event` are indexed".into(),
        )
    } else if !mapping.only.is_empty() {
        Sight::Doubtful(format!(
            "no event has matched `only` yet (recent events that do not match: {}). Correct `only`, \
             or make a small deposit to end this warning",
            sample.len()
        ))
    } else {
        Sight::Clear("the contract's code has the event, but no deposit has been seen yet")
    })
}
