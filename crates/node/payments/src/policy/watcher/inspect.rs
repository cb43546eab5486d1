//! Looks at a source chain without paying: whether a watcher can see a deposit, and which deposits
//! there are.

use std::ops::RangeInclusive;
use std::path::Path;

use quorate_chain::source::{Sight, SourceError, SourcePlace};

use quorate_protocol::wire::Payment;
use quorate_protocol::{Rules, TxId, Value};

use super::cursor::CursorFile;
use super::{Failure, Source, Watcher};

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
    pub fn matches(&self, rules: &Rules, payment: &Payment) -> bool {
        match (
            &self.tx_id,
            &self.value,
            payment.value.as_ref().map(Value::try_from),
        ) {
            (Some(tx_id), Ok(wanted), Some(Ok(found))) => {
                rules.settlement().does_the_same(tx_id, &found, wanted)
            }
            _ => false,
        }
    }
}

impl Watcher {
    /// What the ids of all deposits on the source chain begin with.
    pub fn id_prefix(&self) -> &str {
        &self.ids.prefix
    }

    /// The block in which a watcher's request says that its deposit is.
    pub fn claimed_block(payment: &Payment) -> Option<u64> {
        super::requests::block_in(&payment.request.as_ref()?.memo)
    }

    /// Compares the settings, and the cursor in `data_dir`, with the source chain.
    pub async fn examine(&mut self, data_dir: &Path) -> Vec<Sight> {
        let examined = async {
            let cursor = CursorFile::of(self, data_dir).read().await?;
            self.source.refresh(cursor.read).await?;
            Ok::<_, Failure>(self.source.sight(cursor.payable).await?)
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
        Ok(self.ids.from_block.max(*wanted.start())..=last.min(*wanted.end()))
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
        *blocks = last.number.saturating_add(1)..=*blocks.end();
        let mut deposits = Vec::new();
        for place in logs.into_keys() {
            match self.source.read_patiently(place).await {
                Ok(events) => deposits.extend(events.iter().filter_map(|it| {
                    Some(Deposit {
                        place: SourcePlace {
                            transaction: Some(it.transaction),
                            ..place
                        },
                        tx_id: Some(self.ids.id(it)?),
                        value: it.value.clone(),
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
