//! Simulates many payments in one request, each as if it were the only one.
//!
//! The request creates a contract whose constructor hands each payment to the Safe's
//! `simulateAndRevert`. So a payment is made by the Safe for an unused sender, as a real one is. It has
//! a gas limit of its own, and is undone before the next one begins. No state override is needed.

use quorate_chain::rpc::{Meaning, Server};
use quorate_ethereum_rules::abi::{self, Arg};
use quorate_ethereum_rules::{Call, Mark};
use serde_json::json;

use super::batch_simulation::{PROGRAM, RECORD_LEN, Record};
use super::courier;
use super::encoding::{Data, data, quantity};
use super::gas::{Simulator, unused};
use super::rpc::RpcError;
use super::simulation::signed_gas;
use super::tokens::is_standard;

/// The gas that the constructor keeps for its answer, which is priced as the code of a new contract.
const RESERVE_GAS: u64 = 1_000_000;

/// A request takes no further payment once it has this many bytes. EIP-3860 allows 49,152, and one
/// payment has under 1,500.
const FULL_LEN: usize = 46_000;

/// The constructor. Three words follow it: the Safe, the gas for each payment, and the gas that must be
/// left to begin one. Then come the code that creates [`PROGRAM`] and the Safe's input for each payment,
/// each after a word with its length.
///
/// | memory | holds |
/// |-|-|
/// | 0 | the Safe's answer: two words, the marker's record, and from 352 on the payment's record |
/// | 640 | one byte of [`Flags`] for each payment |
/// | 1,024 | what follows the constructor |
///
/// It returns the last payment's record, and the flags of all payments that it has begun.
#[rustfmt::skip]
const CONSTRUCTOR: [u8; LEN as usize] = [
    0x38, 0x60, LEN, 0x61, 0x04, 0x00, 0x39,                    // what follows goes to 1,024
    0x61, 0x04, 0x60, 0x51, 0x80, 0x61, 0x04, 0x80, 0x5f, 0xf0, // CREATE the program
    0x61, 0x02, 0x80, 0x91, 0x61, 0x04, 0x80, 0x01,             // where to write, and where to read
    0x5b, 0x80, 0x51, 0x15,                                     // NEXT: no payment is left,
    0x61, 0x04, 0x40, 0x51, 0x5a, 0x10, 0x17, 0x60, END, 0x57,  // or too little gas
    0x61, 0x02, 0x80, 0x5f, 0x5f, 0x37,                         // erase the previous answer
    0x81, 0x81, 0x60, 36, 0x01, 0x52,                           // the first argument is the program
    0x61, 0x02, 0x80, 0x5f, 0x82, 0x51, 0x83, 0x60, 32, 0x01,   // the places of output and input
    0x5f, 0x61, 0x04, 0x00, 0x51, 0x61, 0x04, 0x20, 0x51,       // no wei, the Safe, and the gas
    0xf1, 0x50,                                                 // CALL
    0x60, 32, 0x51, 0x61, 0x02, 0x40, 0x14,                     // bit 0: there are two records
    0x61, 0x01, 0x60, 0x51, 0x60, 1, 0x1b, 0x17,                // bit 1: the call has succeeded
    0x61, 0x01, 0xc0, 0x51, 0x15, 0x60, 2, 0x1b, 0x17,          // bit 2: the callee has no code
    0x61, 0x01, 0xe0, 0x51, 0x15,                               // bit 3: the output begins with zeros,
    0x60, 31, 0x61, 0x01, 0x80, 0x51, 0x11, 0x16,               // and has a whole word
    0x60, 3, 0x1b, 0x17,
    0x83, 0x53,                                                 // write the flags
    0x80, 0x51, 0x01, 0x60, 32, 0x01,                           // the next payment
    0x91, 0x60, 1, 0x01, 0x91, 0x60, NEXT, 0x56,                // the next byte
    0x5b, 0x61, 0x01, 0x60, 0x83, 0x03, 0x61, 0x01, 0x60, 0xf3, // END
];
const NEXT: u8 = 25;
const END: u8 = 129;
const LEN: u8 = 139;

/// What the constructor says about one payment.
#[derive(Clone, Copy)]
struct Flags(u8);

impl Flags {
    const HAS_RUN: u8 = 1;
    const HAS_SUCCEEDED: u8 = 2;
    const LACKS_CODE: u8 = 4;
    const RETURNS_ZERO: u8 = 8;

    fn has(self, flag: u8) -> bool {
        self.0 & flag != 0
    }

    fn passes(self, call: &Call) -> bool {
        let does_nothing = self.has(Self::LACKS_CODE) && !call.data.is_empty();
        let answers_false = self.has(Self::RETURNS_ZERO) && is_standard(call);
        self.has(Self::HAS_RUN) && self.has(Self::HAS_SUCCEEDED) && !does_nothing && !answers_false
    }
}

/// The gas of the payments in one request.
#[derive(Clone, Copy)]
struct Allowance {
    each: u64,
    /// With less than this left, the request ends, so that no payment fails for an earlier one's greed.
    to_begin: u64,
}

/// What one request has shown.
struct Answer {
    /// One for each of the first payments, and at least one.
    flags: Vec<Flags>,
    last: Record,
}

/// Simulates the first of these calls, as many as one request has room and gas for.
async fn ask(
    chain: &Simulator<'_>,
    server: Server<'_>,
    calls: &[Call],
    gas: Allowance,
) -> Result<Answer, RpcError> {
    let with_length = |bytes: &[u8]| [&abi::number(bytes.len() as u64)[..], bytes].concat();
    let mut code = [
        &CONSTRUCTOR[..],
        &abi::address(&chain.safe.account),
        &abi::number(gas.each),
        &abi::number(gas.to_begin),
        &with_length(&courier::creating(&PROGRAM)),
    ]
    .concat();
    // The marker takes its part of the gas. Each payment is undone, so all can have the same one.
    let marker = Mark::named(&unused::<32>()?, unused()?).packed();
    let mut sent = 0;
    for call in calls {
        if code.len() >= FULL_LEN {
            break;
        }
        let payload = [&marker[..], &call.packed()].concat();
        let args = [Arg::Word([0; 32]), Arg::Bytes(&payload)];
        let input = abi::call("simulateAndRevert(address,bytes)", &args);
        code.extend(with_length(&input));
        sent += 1;
    }
    let creation = json!({
        "from": chain.from.to_lower(),
        "gas": quantity(chain.network.max_gas),
        "data": data(&code),
    });
    let Data(returned) = match server.ask("eth_call", &json!([creation, "latest"])).await {
        // No payment can make the constructor fail, so this says nothing about any of them.
        Err(RpcError::Refused {
            meaning: Meaning::Verdict,
            message,
            ..
        }) => return Err(server.refusal(Meaning::NotUnderstood, &message)),
        returned => returned?,
    };
    match returned.split_first_chunk::<RECORD_LEN>() {
        Some((last, flags)) if (1..=sent).contains(&flags.len()) => Ok(Answer {
            flags: flags.iter().copied().map(Flags).collect(),
            last: Record::read(last),
        }),
        Some((_, [])) => Err(server.unavailable("it gives a simulation too little gas")),
        _ => Err(server.unavailable("it returned no valid result for a simulation")),
    }
}

/// Whether each call succeeds and takes effect with no more than the signed gas. A call that does not
/// pass here may still be fine, because a delivery adds gas, and some tokens pay but answer `false`.
pub(super) async fn passing(chain: &Simulator<'_>, calls: &[Call]) -> Result<Vec<bool>, RpcError> {
    let each = signed_gas(chain.safe);
    let gas = Allowance {
        each,
        // A call keeps a 64th of the gas back.
        to_begin: each + each / 63 + RESERVE_GAS,
    };
    let whole_part = |server, part| async move {
        let part: &[Call] = part;
        let mut passed = Vec::new();
        while passed.len() < part.len() {
            let rest = &part[passed.len()..];
            let flags = ask(chain, server, rest, gas).await?.flags.into_iter();
            passed.extend(flags.zip(rest).map(|(flags, call)| flags.passes(call)));
        }
        Ok(passed)
    };
    let in_parts = |server| Server::in_parts(server, calls, move |part| whole_part(server, part));
    chain.endpoints.first(in_parts).await
}

/// What one call does when it gets all the gas that a transaction can have.
pub(super) async fn alone(chain: &Simulator<'_>, call: &Call) -> Result<Record, RpcError> {
    let gas = Allowance {
        each: chain.network.max_gas.saturating_sub(RESERVE_GAS),
        to_begin: 0,
    };
    let asked = |server| async move {
        let answer = ask(chain, server, std::slice::from_ref(call), gas).await?;
        if answer.flags.iter().all(|flags| flags.has(Flags::HAS_RUN)) {
            return Ok(answer.last);
        }
        let account = chain.safe.account;
        let why = format!(
            "it shows no Safe at {account} that could make the call. If the Safe is not created yet, \
             `quorate chain check` says what is missing"
        );
        Err(Server::unavailable(server, why))
    };
    chain.endpoints.first(asked).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_labels_are_jump_destinations() {
        assert_eq!([NEXT, END].map(|at| CONSTRUCTOR[at as usize]), [0x5b; 2]);
    }
}
