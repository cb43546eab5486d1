//! Turns a plan's votes into calls or payments. Each ballot pays its own payee, so the payments to a
//! payee show how often that ballot was paid.

use std::sync::Arc;

use bitcoin::bech32::{self, Bech32, Hrp};
use prost::Message as _;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Amount, Batch, Call, ChainAddress, keccak};
use quorate_protocol::multisig::read_value;
use quorate_protocol::wire::{Attachment, BitcoinPayment, ChainKind, CosmosPayment, SolanaPayment};
use quorate_protocol::{Choice, Rules, TxId, Value};
use quorate_solana_rules::Pubkey;

use crate::tx::Tx;

/// The one token on Solana.
pub(crate) const MINT: Pubkey = Pubkey([77; 32]);

/// On Solana, a vote for one of these numbers pays so many units of the token.
pub(crate) const IN_TOKENS: std::ops::Range<u64> = 5_000_000..6_000_000;

/// Whom a ballot pays.
pub(crate) fn payee(tx_id: &TxId) -> ChainAddress {
    let hash = blake3::hash(tx_id.as_str().as_bytes());
    let mut payee = ChainAddress::ZERO;
    payee.0.copy_from_slice(&hash.as_bytes()[..20]);
    payee
}

/// The choice that is voted for under these rules. If the rules vote on calls, a number becomes the
/// amount and bytes become the call data.
pub(crate) fn choice(rules: &Rules, tx_id: &TxId, choice: Choice) -> Choice {
    if rules.exclusion().is_some() && !tx_id.is_rules() {
        return as_payment(rules, tx_id, choice);
    }
    if rules.safe().is_none() || tx_id.is_rules() {
        return choice;
    }
    let (amount, data) = match &choice {
        Choice::Value(Value::Number(amount)) => (*amount, Vec::new()),
        Choice::Value(value @ Value::Data(data))
            if Call::read(value).is_err() && Batch::read(value).is_none() =>
        {
            (0, data.to_vec())
        }
        _ => return choice,
    };
    let call = Call {
        to: payee(tx_id),
        amount: Amount(amount.into()),
        data,
        again: None,
    };
    // One that is too long for a value stays what it is, and is refused.
    Value::data(&call.to_value()).map_or(choice, Choice::Value)
}

/// Added to a requested amount, this asks for a batch that pays the amount in two calls.
pub(crate) const BATCH: u64 = 1 << 40;

/// The least gas of a batch. The gas above it is the amount, so that a value alone tells its calls.
const BASE_GAS: u64 = 100_000;

/// The value that is requested for a number, and its attachment.
pub(crate) fn requested(
    rules: &Rules,
    tx_id: &TxId,
    of: u64,
) -> Option<(Value, Option<Arc<Attachment>>)> {
    let amount = of % BATCH;
    match rules.settlement().batches().filter(|_| of >= BATCH) {
        Some(batches) => {
            let (calls, functions) = (in_two(tx_id, amount), Vec::new());
            let value = batches.value(&calls, BASE_GAS + amount).ok()?;
            Some((value, Some(Attachment { calls, functions }.into())))
        }
        None => Some((
            choice(rules, tx_id, Value::Number(amount).into())
                .value()?
                .clone(),
            None,
        )),
    }
}

fn in_two(tx_id: &TxId, amount: u64) -> Vec<u8> {
    let call = |amount: u64| Call {
        to: payee(tx_id),
        amount: Amount(amount.into()),
        data: Vec::new(),
        again: None,
    };
    [
        call(amount / 2).packed(),
        call(amount - amount / 2).packed(),
    ]
    .concat()
}

/// What a batch of [`requested`] pays in all.
pub(crate) fn batch_amount(value: &Value) -> Option<u64> {
    Some(Batch::read(value)?.ok()?.gas - BASE_GAS)
}

/// The calls of such a batch. They are empty for any other value.
pub(crate) fn batch_calls(tx_id: &TxId, value: &Value) -> Vec<u8> {
    batch_amount(value)
        .map(|it| in_two(&tx_id.user_id(), it))
        .unwrap_or_default()
}

/// The payload that the log must have reserved for a batch which the chain has executed. It is
/// derived from the documented format, and not with the product's code.
pub(crate) fn batch_payload(marker: &[u8], amount: u64, multi_send: &[u8]) -> Vec<u8> {
    [
        marker,
        &[2],
        &(BASE_GAS + amount).to_be_bytes(),
        &keccak(&[multi_send]),
    ]
    .concat()
}

/// A number becomes the amount. A small number gets 1,000 units more, so that it is not dust.
fn as_payment(rules: &Rules, tx_id: &TxId, choice: Choice) -> Choice {
    let amount = match choice.value() {
        Some(Value::Number(small @ ..1_000)) => 1_000 + small,
        Some(Value::Number(amount)) => (*amount).min(u32::MAX.into()),
        Some(value @ Value::Data(data)) if output(value).is_none() => 2_000 + u64::from(data[0]),
        _ => return choice,
    };
    let (chain, payee) = (rules.chain(), &payee(tx_id).0[..]);
    let chain_id = chain.chain_id.clone();
    let bytes = match &chain.cosmos {
        Some(network) => CosmosPayment {
            payee: bech32::encode::<Bech32>(Hrp::parse_unchecked(&network.prefix), payee)
                .unwrap_or_default(),
            denom: network.denom.clone(),
            amount: amount.to_string(),
            memo: String::new(),
            chain_id,
        }
        .encode_to_vec(),
        None if chain.kind() == ChainKind::Solana => SolanaPayment {
            payee: [payee, &[0; 12]].concat(),
            mint: if IN_TOKENS.contains(&amount) {
                MINT.0.into()
            } else {
                Vec::new()
            },
            amount,
            chain_id,
        }
        .encode_to_vec(),
        None => BitcoinPayment {
            script: [&[0, 20], payee].concat(),
            satoshis: amount,
            network: chain_id,
        }
        .encode_to_vec(),
    };
    quorate_testkit::data(&bytes).into()
}

/// An address as a transaction names it, and the amount that it gets. A token account is written as
/// its owner followed by its mint, so that outputs in different assets are never equal.
pub(crate) type Output = (Vec<u8>, u64);

/// The owner of an output's address, if the output is in the token.
pub(crate) fn token_owner(address: &[u8]) -> Option<&[u8]> {
    address.strip_suffix(&MINT.0)
}

/// What a payment takes from the account.
#[derive(Clone, Copy, Default)]
pub(crate) struct Cost {
    pub(crate) native: u64,
    pub(crate) tokens: u64,
}

/// The cost of a value on Bitcoin, Cosmos or Solana, without fees.
pub(crate) fn cost(value: &Value) -> Cost {
    match output(value) {
        Some((address, tokens)) if token_owner(&address).is_some() => Cost { native: 0, tokens },
        Some((_, native)) => Cost { native, tokens: 0 },
        None => Cost::default(),
    }
}

/// What a payment on Bitcoin, Cosmos or Solana asks for, and the name of its unit.
fn payment(value: &Value) -> Option<(Output, &'static str)> {
    if let Some(it) = read_value::<BitcoinPayment>(value).filter(|it| it.network == "regtest") {
        Some(((it.script, it.satoshis), "sat"))
    } else if let Some(it) = read_value::<SolanaPayment>(value).filter(|it| it.amount > 0) {
        let unit = if it.mint.is_empty() {
            "lamports"
        } else {
            "tokens"
        };
        Some((([it.payee, it.mint].concat(), it.amount), unit))
    } else {
        let it: CosmosPayment = read_value(value)?;
        Some(((it.payee.into(), it.amount.parse().ok()?), "uatom"))
    }
}

/// The output of such a payment.
pub(crate) fn output(value: &Value) -> Option<Output> {
    Some(payment(value)?.0)
}

/// A choice that repeats another ballot's payment, with the same payment marker.
pub(crate) fn pay_again(amount: u64, first: Tx) -> Option<Value> {
    let first = first.id();
    let call = Call {
        to: payee(&first),
        amount: Amount(amount.into()),
        data: Vec::new(),
        again: Some(first),
    };
    Value::data(&call.to_value()).ok()
}

/// Reads what [`pay_again`] gives.
pub(crate) fn again(value: &Value) -> Option<(u64, Tx)> {
    let call = Call::read(value).ok()?;
    let first = call.again?.as_str().strip_prefix("tx-")?.parse().ok();
    let read = (u64::try_from(call.amount.0).ok()?, Tx(first?));
    (pay_again(read.0, read.1).as_ref() == Some(value)).then_some(read)
}

/// A value in few words.
pub(crate) fn words(value: &Value) -> String {
    if let Some(((_, amount), unit)) = payment(value) {
        return format!("{amount} {unit}");
    }
    if let Some(amount) = batch_amount(value) {
        return format!("{amount} in a batch");
    }
    let Ok(call) = Call::read(value) else {
        return value.to_string();
    };
    let mut words = call.amount.0.to_string();
    if let Ok(data) = Value::data(&call.data) {
        words += &format!(" and {data}");
    }
    if let Some(first) = call.again {
        words += &format!(" in the place of {first}");
    }
    words
}
