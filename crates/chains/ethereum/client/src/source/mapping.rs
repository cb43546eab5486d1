//! Derives a payment from an event. All trustees with the same settings derive the same bytes,
//! so their requests are one request.

use quorate_chain::contracts::{Parameter, Watch};
use quorate_ethereum_rules::erc20::MINT;
use quorate_ethereum_rules::{Call, ChainAddress, Word, abi};
use quorate_protocol::Value;
use quorate_protocol::payment::Transfer;

use super::RawEvent;

/// Which events are paid, and how.
pub(super) struct Mapping(pub(super) Watch);

fn word(event: &RawEvent, parameter: &Parameter) -> Option<Word> {
    let words = if parameter.is_indexed {
        &event.topics
    } else {
        event.data.as_chunks().0
    };
    words.get(parameter.at).copied()
}

impl Mapping {
    /// How many topics the event has, including the one that names it.
    fn topics(&self) -> usize {
        1 + self
            .0
            .event
            .params
            .iter()
            .filter(|it| it.is_indexed)
            .count()
    }

    /// Identifies the events that are read. A cursor is valid only for the same selection.
    pub(super) fn selection(&self) -> String {
        let only = self
            .0
            .only
            .iter()
            .map(|(it, word)| format!(" {}={}", it.name, hex::encode(word)));
        let (event, only) = (&self.0.event.canonical, only.collect::<String>());
        let topics = self.topics();
        format!(
            "{} {} {event}/{topics} from {}{only}",
            self.0.chain_id, self.0.contract, self.0.from_block
        )
    }

    /// Whether an event meets the conditions of `only`.
    pub(super) fn matches(&self, event: &RawEvent) -> bool {
        self.0
            .only
            .iter()
            .all(|(of, it)| word(event, of).is_none_or(|found| found == *it))
    }

    /// Whether an event has as many topics and as much data as its declaration says.
    pub(super) fn is_whole(&self, event: &RawEvent) -> bool {
        event.topics.len() == self.topics() && event.data.len() >= *self.0.event.len.start()
    }

    /// The value that pays an event, or why there is none.
    pub(super) fn value(&self, event: &RawEvent) -> Result<Value, String> {
        let is_whole = self.is_whole(event);
        let words = word(event, &self.0.payee).zip(word(event, &self.0.amount));
        let Some((payee, amount)) = words.filter(|(payee, _)| is_whole && payee[..12] == [0; 12])
        else {
            return Err("it does not have the form of the watcher's event. Check which parameters are indexed".into());
        };
        let units = abi::read_number(&amount);
        let scale = 10_u128.pow(self.0.decimals.abs_diff(self.0.asset.decimals));
        let units = match self.0.decimals > self.0.asset.decimals {
            true => units.map(|it| it / scale),
            false => units.and_then(|it| it.checked_mul(scale)),
        };
        let units = units
            .filter(|it| *it > 0)
            .ok_or("its amount is zero or too large")?;
        let payee = abi::read_address(&payee).filter(|it| *it != ChainAddress::ZERO);
        let payee = payee.ok_or("its payee is the zero address")?;
        let (payee, token) = (
            self.0.format.address(&payee.to_string())?,
            self.0.asset.token.clone(),
        );
        let value = self.0.format.encode(&Transfer {
            payee,
            token,
            units,
            memo: String::new(),
        })?;
        if !self.0.mints {
            return Ok(value);
        }
        let mut call = Call::read(&value).map_err(|error| error.to_string())?;
        call.data[..4].copy_from_slice(&MINT.selector);
        Value::data(&call.to_value()).map_err(|error| error.to_string())
    }
}
