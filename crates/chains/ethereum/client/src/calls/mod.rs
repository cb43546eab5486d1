//! Translates between contract calls as people write them and the bytes that trustees sign.
//!
//! `arguments` reads a function with its typed arguments, [`builder`] reads the files of Safe's
//! Transaction Builder, and `decode` reads the arguments of an encoded call.

mod arguments;
pub mod builder;
mod decode;
mod values;

use quorate_chain::contracts::Encoded;
use quorate_ethereum_rules::{Amount, Call, Safe};
use quorate_invoice::warning::item_error;
use quorate_protocol::Value;
use quorate_protocol::request::MAX_FUNCTIONS_LEN;
use quorate_protocol::wire::ItemError;
use quorate_protocol::wire::{CallOrder, CallsOrder};

pub use arguments::{Mistake, checksummed, encode_call};
pub(crate) use decode::arguments as decode;

/// The longest call that is requested as a single call. A later try adds an id to its value.
const LONGEST_SINGLE: usize = 896;

/// A call, and the signature of the function that its author names.
pub(crate) type Named = (Call, Option<String>);

pub(crate) fn encode(safe: &Safe, order: &CallsOrder) -> Result<Encoded, ItemError> {
    let mut encoded = Encoded::default();
    let named = match (&order.calls[..], &order.builder_file[..]) {
        ([], []) | ([_, ..], [_, ..]) => {
            let why = "give either calls or a Transaction Builder file that is not empty";
            return Err(item_error("value", "BAD_CALLS", why));
        }
        ([], file) => builder::read(file, safe, &mut encoded)?,
        ([only], _) => vec![typed(only)?],
        (calls, _) => {
            let numbered = (1..).zip(calls).map(|(number, call)| {
                typed(call).map_err(|it| {
                    item_error(
                        "value",
                        &it.reason,
                        format!("call {number}: {}", it.message),
                    )
                })
            });
            numbered.collect::<Result<_, _>>()?
        }
    };
    encoded.calls = named.iter().flat_map(|(call, _)| call.packed()).collect();
    safe.calls(&encoded.calls)
        .map_err(|why| item_error("value", "BAD_CALLS", why))?;
    if let ([(call, _)], [_], 0) = (&named[..], &order.calls[..], order.gas) {
        let value = Some(call.to_value()).filter(|it| it.len() <= LONGEST_SINGLE);
        encoded.single = value.and_then(|it| Value::data(&it).ok());
    }
    // A function that has no room is only shown without its name.
    let mut room = MAX_FUNCTIONS_LEN;
    for function in named.into_iter().filter_map(|(_, function)| function) {
        if function.len() <= room && !encoded.functions.contains(&function) {
            room -= function.len();
            encoded.functions.push(function);
        }
    }
    Ok(encoded)
}

fn typed(order: &CallOrder) -> Result<Named, ItemError> {
    let explain = |it: Mistake| {
        let hint = it.hint.map(|hint| format!(" ({hint})"));
        item_error("value", it.reason, it.message + &hint.unwrap_or_default())
    };
    let to = order
        .to
        .parse()
        .map_err(|why| item_error("value", "BAD_ADDRESS", why))?;
    let amount = match order.amount.trim() {
        "" => Amount(0),
        text => text.parse().map_err(|why| {
            item_error(
                "value",
                "BAD_AMOUNT",
                format!("the ether {text:.60} is not valid: {why}"),
            )
        })?,
    };
    let function = Some(order.function.trim()).filter(|it| !it.is_empty());
    let data = match (function, &order.data[..]) {
        (Some(function), []) => encode_call(function, &order.args).map_err(explain)?,
        _ if !order.args.is_empty() => {
            let why = "arguments need a function, and cannot be given together with call data";
            return Err(item_error("value", "BAD_ARGUMENT", why));
        }
        (None, []) if amount == Amount(0) => {
            let why = "the call does nothing: give a function, call data or an amount";
            return Err(item_error("value", "BAD_CALLS", why));
        }
        (_, data) => data.to_vec(),
    };
    let function = function.map(crate::signature::function).transpose();
    let function = function.map_err(|why| item_error("value", "BAD_FUNCTION", why))?;
    let again = None;
    Ok((
        Call {
            to,
            amount,
            data,
            again,
        },
        function.map(|it| it.canonical),
    ))
}
