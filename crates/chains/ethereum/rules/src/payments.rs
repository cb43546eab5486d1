//! Translates between Ethereum's calls and neutral payments.

use quorate_protocol::Value;
use quorate_protocol::payment::{
    self, Action, Address, Asset, ContractCall, Denomination, Kind, PaymentFormat, Transfer,
};

use crate::batch::unpack;
use crate::erc20::{MINT, STANDARD, TRANSFER, TRANSFER_FROM};
use crate::network::{address_prefix, network_name};
use crate::{Amount, Batch, Call, ChainAddress, Word, abi};

/// Payments in ether and in ERC-20 tokens.
#[derive(Clone, Copy, Debug)]
pub struct EvmPayments {
    /// The network. If it is not known, an address may have the prefix of any network.
    pub chain_id: Option<u64>,
}

fn neutral(address: ChainAddress) -> Address {
    Address::canonical(&address.to_string())
}

fn parsed<T: std::str::FromStr<Err: ToString>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: T::Err| error.to_string())
}

fn value(to: ChainAddress, amount: Amount, data: Vec<u8>) -> Result<Value, String> {
    let again = None;
    let call = Call {
        to,
        amount,
        data,
        again,
    };
    Value::data(&call.to_value()).map_err(|error| error.to_string())
}

impl PaymentFormat for EvmPayments {
    fn assets(&self) -> Vec<Denomination> {
        vec![Denomination {
            symbol: "ETH".into(),
            alias: Some("ether"),
            token: None,
            decimals: 18,
        }]
    }

    fn has_checksums(&self) -> bool {
        true
    }

    fn is_address(&self, text: &str) -> bool {
        text.to_lowercase().starts_with("0x") || text.contains(":0x")
    }

    fn address(&self, text: &str) -> Result<Address, String> {
        let (prefix, address) = text.trim().split_once(':').unzip();
        if let Some((prefix, chain_id)) = prefix.zip(self.chain_id)
            && !address_prefix(chain_id).is_some_and(|own| own.eq_ignore_ascii_case(prefix))
        {
            return Err(format!(
                "the address has the prefix {:?}, but this cluster pays on {}. Ask its owner for an \
                 address on that network, because money sent on the wrong one can be lost",
                String::from_iter(prefix.chars().take(60)),
                network_name(chain_id)
            ));
        }
        parsed(address.unwrap_or(text.trim())).map(neutral)
    }

    fn encode(&self, transfer: &Transfer) -> Result<Value, String> {
        match (parsed(transfer.payee.as_str())?, &transfer.token) {
            (ChainAddress::ZERO, _) => Err("the zero address cannot be paid".into()),
            (payee, None) => value(payee, Amount(transfer.units), Vec::new()),
            (payee, Some(token)) => {
                let args = [abi::address(&payee), abi::number(transfer.units)];
                let data = [&TRANSFER.selector, args.as_flattened()].concat();
                value(parsed(token.as_str())?, Amount(0), data)
            }
        }
    }

    fn parse(&self, amount: &str, payee: &str) -> Result<Value, String> {
        let amount = parsed(amount)?;
        value(parsed(payee)?, amount, Vec::new())
    }

    fn decode(&self, value: &Value) -> Option<Action> {
        let Some(batch) = Batch::read(value) else {
            return Call::read(value).ok().map(Action::from);
        };
        let Batch { hash, gas, again } = batch.ok()?;
        let calls = Vec::new();
        Some(Action {
            again,
            batch: Some(Box::new(payment::Batch { hash, gas, calls })),
            ..Action::plain(Kind::Call)
        })
    }

    fn debits(&self, call: &Action, account: Option<&str>) -> Vec<Transfer> {
        let Some(ContractCall { to, data }) = &call.call else {
            return Vec::new();
        };
        let ether =
            (call.asset == Some(Asset::Money(None))).then(|| (to.clone(), None, call.units));
        let tokens =
            token_debit(data, account).map(|(payee, units)| (payee, Some(to.clone()), units));
        let transfer = |(payee, token, units)| Transfer {
            payee,
            token,
            units,
            memo: String::new(),
        };
        ether.into_iter().chain(tokens).map(transfer).collect()
    }

    fn decode_calls(&self, calls: &[u8]) -> Vec<Action> {
        let calls = unpack(calls).unwrap_or_default();
        calls.into_iter().map(Action::from).collect()
    }
}

impl From<Call> for Action {
    /// A token function counts as one only if it is encoded exactly.
    fn from(call: Call) -> Self {
        let (to, Amount(wei), data) = (neutral(call.to), call.amount, call.data);
        let (kind, token, payee, units) = match spending(&data) {
            Some((kind, payee, units)) if wei == 0 => (kind, Some(Some(to.clone())), payee, units),
            _ if data.is_empty() => (Kind::Payment, Some(None), to.clone(), wei),
            _ => (Kind::Call, (wei > 0).then_some(None), to.clone(), wei),
        };
        Self {
            kind,
            asset: token.map(Asset::Money),
            payee: Some(payee),
            units,
            memo: String::new(),
            call: Some(ContractCall { to, data }),
            again: call.again,
            batch: None,
        }
    }
}

/// The payee and the amount as a token reads them. Tokens ignore bytes after the arguments, and older
/// ones also ignore the padding of an address, so neither may hide a payment.
fn token_debit(data: &[u8], account: Option<&str>) -> Option<(Address, u128)> {
    let address = |word: &Word| word.last_chunk().copied().map(ChainAddress).map(neutral);
    let is_own =
        |word| account.is_none_or(|own| address(word).is_some_and(|it| it.as_str() == own));
    let (selector, arguments) = data.split_first_chunk()?;
    let (payee, amount) = match arguments.as_chunks().0 {
        [payee, amount, ..] if *selector == TRANSFER.selector => (payee, amount),
        [from, payee, amount, ..] if *selector == TRANSFER_FROM.selector && is_own(from) => {
            (payee, amount)
        }
        _ => return None,
    };
    Some((
        address(payee)?,
        abi::read_number(amount).unwrap_or(u128::MAX),
    ))
}

fn spending(data: &[u8]) -> Option<(Kind, Address, u128)> {
    let mut functions = STANDARD.iter().chain([&MINT]);
    let (kind, (addresses, amount)) =
        functions.find_map(|it| Some((it.kind, it.arguments(data)?)))?;
    let addresses: Option<Vec<_>> = addresses.iter().map(abi::read_address).collect();
    let units = abi::read_number(amount).unwrap_or(u128::MAX);
    Some((kind, neutral(addresses?.pop()?), units))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exact_transfer_is_shown_as_a_payment() {
        let payee = ChainAddress([9; 20]);
        let args = [abi::address(&payee), abi::number(5_u64)].map(abi::Arg::Word);
        let good = Call {
            to: ChainAddress([7; 20]),
            amount: Amount(0),
            data: abi::call("transfer(address,uint256)", &args),
            again: None,
        };
        assert_eq!(
            Action::from(good.clone())
                .transfer()
                .map(|it| (it.payee, it.units)),
            Some((neutral(payee), 5))
        );
        let changes: [fn(&mut Call); 5] = [
            |call| call.amount = Amount(1),
            |call| call.data[0] ^= 1,
            |call| call.data[4] = 1,
            |call| call.data[36] = 1,
            |call| call.data.push(0),
        ];
        for change in changes {
            let mut call = good.clone();
            change(&mut call);
            assert_eq!(Action::from(call.clone()).transfer(), None, "{call}");
        }
    }
}
