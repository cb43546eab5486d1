//! Derives a payment from an event. All trustees with the same settings derive the same id and the
//! same bytes, so their requests are one request.

use quorate_chain::ethereum::{Parameter, Signature, SourceEvent};
use quorate_protocol::evm::{ChainAddress, Word, abi};
use quorate_protocol::{TxId, Value};

use crate::shared::book::{Asset, Transfer};

/// Which events are paid, and how.
pub(in crate::policy) struct Mapping {
    pub(in crate::policy) chain_id: u64,
    pub(in crate::policy) contract: ChainAddress,
    pub(in crate::policy) event: Signature,
    pub(in crate::policy) from_block: u64,
    /// The values that these parameters must have.
    pub(in crate::policy) only: Vec<(Parameter, Word)>,
    pub(in crate::policy) payee: Parameter,
    pub(in crate::policy) amount: Parameter,
    /// The decimals of the event's amount.
    pub(in crate::policy) decimals: u32,
    pub(in crate::policy) asset: Asset,
    pub(in crate::policy) mints: bool,
}

fn word(event: &SourceEvent, parameter: &Parameter) -> Option<Word> {
    let words = if parameter.is_indexed {
        &event.topics
    } else {
        event.data.as_chunks().0
    };
    words.get(parameter.at).copied()
}

impl Mapping {
    /// Identifies the events that are read. A cursor is valid only for the same selection.
    pub(super) fn selection(&self) -> String {
        let only = self
            .only
            .iter()
            .map(|(it, word)| format!(" {}={}", it.name, hex::encode(word)));
        let (event, only) = (&self.event.canonical, only.collect::<String>());
        let topics = self.event.topics();
        format!(
            "{} {} {event}/{topics} from {}{only}",
            self.chain_id, self.contract, self.from_block
        )
    }

    /// What the ids of all events of this chain begin with.
    pub(super) fn prefix(&self) -> String {
        format!("evm:{}:0x", self.chain_id)
    }

    /// The hash of the transaction that an id names.
    pub(super) fn transaction(&self, tx_id: &TxId) -> Option<Word> {
        let (digits, _) = tx_id
            .as_str()
            .strip_prefix(&self.prefix())?
            .split_once(':')?;
        hex::decode(digits).ok()?.try_into().ok()
    }

    /// Whether an event meets the conditions of `only`.
    pub(super) fn matches(&self, event: &SourceEvent) -> bool {
        self.only
            .iter()
            .all(|(of, it)| word(event, of).is_none_or(|found| found == *it))
    }

    /// The id of an event, unless the event is not one that is paid.
    pub(super) fn id(&self, event: &SourceEvent) -> Option<TxId> {
        let is_wanted = event.block >= self.from_block && self.matches(event);
        let id = format!(
            "{}{}:{}",
            self.prefix(),
            hex::encode(event.transaction),
            event.position
        );
        TxId::new(&id).ok().filter(|_| is_wanted)
    }

    /// Whether an event has as many topics and as much data as its declaration says.
    pub(super) fn is_whole(&self, event: &SourceEvent) -> bool {
        event.topics.len() == self.event.topics() && event.data.len() / 32 >= self.event.words()
    }

    /// The value that pays an event, or why there is none.
    pub(super) fn value(&self, event: &SourceEvent) -> Result<Value, String> {
        let is_whole = self.is_whole(event);
        let words = word(event, &self.payee).zip(word(event, &self.amount));
        let Some((payee, amount)) = words.filter(|(payee, _)| is_whole && payee[..12] == [0; 12])
        else {
            return Err("it does not have the form of the watcher's event. Check which parameters are indexed".into());
        };
        let units = amount
            .last_chunk()
            .filter(|_| amount[..16] == [0; 16])
            .map(|it| u128::from_be_bytes(*it));
        let scale = 10_u128.pow(self.decimals.abs_diff(self.asset.decimals));
        let units = match self.decimals > self.asset.decimals {
            true => units.map(|it| it / scale),
            false => units.and_then(|it| it.checked_mul(scale)),
        };
        let units = units
            .filter(|it| *it > 0)
            .ok_or("its amount is zero or too large")?;
        let payee = ChainAddress::try_from(&payee[12..])
            .ok()
            .filter(|it| *it != ChainAddress::ZERO);
        let payee = payee.ok_or("its payee is the zero address")?;
        let mut call = Transfer {
            payee,
            token: self.asset.token,
            units,
        }
        .call();
        if self.mints {
            call.data[..4].copy_from_slice(&abi::selector("mint(address,uint256)"));
        }
        Value::data(&call.to_value()).map_err(|error| error.to_string())
    }
}
