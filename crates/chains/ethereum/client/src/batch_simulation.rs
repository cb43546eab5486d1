//! Simulates the calls of a batch in order, and finds what they return and what they change.
//!
//! A state override puts a small program at an unused address, and the Safe's fallback handler runs
//! it as a delegate call, just as the Safe runs `MultiSendCallOnly`. Unlike that contract, the
//! program reports each call's result, and it reads balances and allowances before and after the
//! calls. It does not look at events, because any contract can emit any event.

use std::collections::BTreeSet;

use quorate_chain::rpc::Meaning;
use quorate_chain::{Change, Doubt, SimulationResult};
use quorate_ethereum_rules::abi::{self, Arg};
use quorate_ethereum_rules::batch::SPLIT_ADVICE;
use quorate_ethereum_rules::erc20::{STANDARD, TRANSFER};
use quorate_ethereum_rules::safe::signed_gas;
use quorate_ethereum_rules::{Amount, CALL_GAS, Call, ChainAddress, Mark, Word};
use quorate_invoice::Finding;
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::payment::{Address, Kind};
use quorate_protocol::wire::InputOption;
use serde_json::json;

use super::encoding::data;
use super::gas::{Simulator, unused};
use super::rpc::RpcError;
use super::tokens::{answers_false, calls_token};

/// The most balances and the most allowances that are compared. Each reading can burn 60,000 gas.
const COMPARED: usize = 48;

/// The program takes packed calls. An operation other than 0 is a static call with 60,000 gas. For
/// each call it returns four words, and then the first 160 bytes of what the call has returned.
#[rustfmt::skip]
pub(super) const PROGRAM: [u8; 115] = [
    0x5f, 0x5f,                                           // where to write, and where to read
    0x5b, 0x36, 0x81, 0x10, 0x15, 0x60, END, 0x57,        // NEXT: no call is left
    0x80, 0x60, 53, 0x01, 0x35,                           // the length of its data
    0x80, 0x82, 0x60, 85, 0x01, 0x84, 0x37,               // its data
    0x60, 160, 0x83, 0x60, 128, 0x01, 0x82, 0x85,         // the places of output and input
    0x85, 0x35, 0x60, 248, 0x1c, 0x60, READ, 0x57,
    0x85, 0x60, 21, 0x01, 0x35,                           // its wei
    0x86, 0x60, 1, 0x01, 0x35, 0x60, 96, 0x1c,            // its address
    0x5a, 0xf1, 0x60, DONE, 0x56,                         // CALL
    0x5b, 0x85, 0x60, 1, 0x01, 0x35, 0x60, 96, 0x1c,      // READ: its address
    0x61, 0xea, 0x60, 0xfa,                               // STATICCALL
    0x5b, 0x83, 0x52,                                     // DONE: word 1 is its success
    0x3d, 0x83, 0x60, 32, 0x01, 0x52,                     // word 2 is the length of its output
    0x47, 0x83, 0x60, 64, 0x01, 0x52,                     // word 3 is the account's ether
    0x81, 0x60, 1, 0x01, 0x35, 0x60, 96, 0x1c, 0x3b,      // word 4 is the size of the callee's code
    0x83, 0x60, 96, 0x01, 0x52,
    0x01, 0x60, 85, 0x01,                                 // the next call
    0x90, 0x61, 0x01, 0x20, 0x01, 0x90,                   // the next record
    0x60, NEXT, 0x56,
    0x5b, 0x50, 0x5f, 0xf3,                               // END
];
const NEXT: u8 = 2;
const READ: u8 = 56;
const DONE: u8 = 69;
const END: u8 = 111;
pub(super) const RECORD_LEN: usize = 288;

/// What the program says about one call.
pub(super) struct Record {
    pub(super) succeeded: bool,
    pub(super) output: Vec<u8>,
    ether: u128,
    pub(super) has_code: bool,
}

fn amount(word: &Word) -> u128 {
    abi::read_number(word).unwrap_or(u128::MAX)
}

impl Record {
    pub(super) fn read(record: &[u8; RECORD_LEN]) -> Self {
        let (words, output) = (record.as_chunks::<32>().0, &record[128..]);
        let len = amount(&words[1]).min(output.len() as u128) as usize;
        Self {
            succeeded: amount(&words[0]) == 1,
            output: output[..len].to_vec(),
            ether: amount(&words[2]),
            has_code: amount(&words[3]) > 0,
        }
    }

    fn number(&self) -> Option<u128> {
        self.output
            .first_chunk()
            .filter(|_| self.succeeded)
            .map(amount)
    }

    /// Why the call has failed. The text of a revert is the contract's, so it is escaped.
    pub(super) fn reason(&self, call: &Call) -> String {
        if call.amount.0 > self.ether {
            return "the account has too little ether".into();
        }
        match self.output.strip_prefix(&abi::selector("Error(string)")) {
            Some(rest) => {
                let text = String::from_utf8_lossy(rest.get(64..).unwrap_or_default());
                format!("it reverts with {:?}", text.trim_end_matches('\0'))
            }
            None if self.output.is_empty() => "it reverts without a reason".into(),
            None => format!("it reverts with 0x{}", hex::encode(&self.output)),
        }
    }
}

/// Runs packed calls. Returns `None` if the endpoint does not support state overrides.
async fn run(
    chain: &Simulator<'_>,
    packed: &[u8],
    count: usize,
) -> Result<Option<Vec<Record>>, RpcError> {
    let program = ChainAddress(unused()?);
    let chain = Simulator {
        overrides: Some(json!({ program.to_lower(): { "code": data(&PROGRAM) } })),
        ..*chain
    };
    let args = [Arg::Word(abi::address(&program)), Arg::Bytes(packed)];
    let input = abi::call("simulate(address,bytes)", &args);
    let returned = match chain
        .call((chain.safe.account, 0, &input), chain.network.max_gas)
        .await
    {
        Err(error) if error.meaning() == Some(Meaning::NotUnderstood) => return Ok(None),
        returned => returned?,
    };
    // The answer is an offset, a length, and the records.
    let records = returned.get(64..).unwrap_or_default().as_chunks().0;
    Ok((records.len() == count).then(|| records.iter().map(Record::read).collect()))
}

/// Simulates calls that get this much gas together.
pub(super) async fn try_calls(
    chain: &Simulator<'_>,
    (calls, gas): (&[Call], u64),
    tokens: Option<Vec<ChainAddress>>,
) -> Result<SimulationResult, RpcError> {
    let packed = Vec::from_iter(calls.iter().flat_map(Call::packed));
    let payload = [
        &Mark::named(&unused::<32>()?, unused()?).packed()[..],
        &packed,
    ]
    .concat();
    let (records, needs) = tokio::join!(
        run(chain, &packed, calls.len()),
        chain.payload_gas(&payload)
    );
    let reverts = |why: String| {
        let why = format!("if the calls were made now, all of them would be undone: {why}");
        Some(Doubt::new(Finding::WouldFail, why))
    };
    let mut simulated = SimulationResult::default();
    match needs {
        Ok(needs) => simulated.gas = Some(needs),
        Err(error) if error.is_verdict() => simulated.failure = reverts(error.to_string()),
        Err(error) => return Err(error),
    }
    if let Some(needs) = simulated.gas.filter(|it| *it > signed_gas(gas)) {
        let advice = match needs > *CALL_GAS.end() {
            true => format!("No batch can have that much. {SPLIT_ADVICE}").into(),
            false => compose!(
                "Request them again with ",
                Message::input(InputOption::Gas),
                " ",
                (needs + needs / 2).min(*CALL_GAS.end())
            ),
        };
        let why = compose!(
            format!("the calls take about {needs} gas, but get only {gas}. "),
            advice
        );
        simulated.failure = Some(Doubt::new(Finding::GasTooSmall, why));
    }
    let records = match records {
        Err(error) if error.is_verdict() => {
            simulated.failure = simulated.failure.or(reverts(error.to_string()));
            return Ok(simulated);
        }
        records => records?,
    };
    let Some(records) = records else {
        let why = "this node's endpoint does not support state overrides in eth_call, so it was only \
                   checked that no call reverts. It is not known what the calls change, or whether a \
                   token answers \"false\" instead of paying";
        simulated
            .warnings
            .push(Doubt::new(Finding::PartlySimulated, why));
        return Ok(simulated);
    };
    let is_doubted =
        |at: &usize| records[*at].succeeded && answers_false(&calls[*at], &records[*at].output);
    let doubted = Vec::from_iter((0..calls.len()).filter(is_doubted));
    let futile = first_without_effect(chain, calls, &doubted).await?;
    for (number, (call, record)) in (1_u32..).zip(calls.iter().zip(&records)) {
        let to = call.to;
        if !record.succeeded {
            let why = record.reason(call);
            simulated.failure = reverts(format!("call {number} fails, because {why}"));
            return Ok(simulated);
        } else if futile.is_some_and(|futile| futile.position == number as usize - 1) {
            let why = format!(
                "{to} answers \"false\", so this call would do nothing while the others take effect"
            );
            simulated.failure = Some(Doubt::new(
                Finding::AnswersFalse,
                Message::of_call(number, why),
            ));
            return Ok(simulated);
        } else if !record.has_code && !call.data.is_empty() {
            if calls_token(call) && simulated.failure.is_none() {
                let why = format!(
                    "the token {to} has no contract on this network, so nothing would be paid. Check \
                     whether its address belongs to another network"
                );
                let why = Message::of_call(number, why);
                simulated.failure = Some(Doubt::new(Finding::UnpayableToken, why));
            } else {
                let why = format!("there is no contract at {to}, so the call would do nothing");
                let why = Message::of_call(number, why);
                simulated
                    .warnings
                    .push(Doubt::new(Finding::NoContract, why));
            }
        }
    }
    if let Some(tokens) = tokens {
        (simulated.changes, simulated.scope) = match changes(chain, (calls, &packed), tokens).await
        {
            Ok(Some(found)) => found,
            _ => {
                let why =
                    "the calls succeed, but the balances before and after them could not be read";
                simulated
                    .warnings
                    .push(Doubt::new(Finding::PartlySimulated, why));
                Default::default()
            }
        };
    }
    Ok(simulated)
}

/// A static call for the program.
fn packed_reading(to: ChainAddress, data: Vec<u8>) -> Vec<u8> {
    let mut packed = Call {
        to,
        amount: Amount(0),
        data,
        again: None,
    }
    .packed();
    packed[0] = 1;
    packed
}

/// What shows whether a token has obeyed a call.
struct Evidence {
    /// It reads the payee's balance, or the spender's allowance.
    reading: Vec<u8>,
    /// What that allowance must become. A balance only has to rise, because a token may take a fee.
    allowance: Option<u128>,
}

impl Evidence {
    fn of(call: &Call, account: &ChainAddress) -> Option<Self> {
        let function = STANDARD
            .iter()
            .find(|function| call.data.starts_with(&function.selector))?;
        let (addresses, units) = function.arguments(&call.data)?;
        let payee = Arg::Word(*addresses.last()?);
        let allowance = (function.kind == Kind::Allowance).then(|| amount(units));
        let data = match allowance {
            Some(_) => abi::call(
                "allowance(address,address)",
                &[Arg::Word(abi::address(account)), payee],
            ),
            None => abi::call("balanceOf(address)", &[payee]),
        };
        Some(Self {
            reading: packed_reading(call.to, data),
            allowance,
        })
    }

    fn shows_effect(&self, before: &Record, after: &Record) -> bool {
        match self.allowance {
            Some(wanted) => after.number() == Some(wanted),
            None => before.number().is_some() && after.number() > before.number(),
        }
    }
}

/// A call whose token answers `false`, and that is not seen to take effect.
#[derive(Clone, Copy)]
pub(super) struct Futile {
    position: usize,
    /// This is false if the endpoint could not take the readings.
    pub(super) is_measured: bool,
}

/// Judges the calls at the positions in `doubted`, whose tokens answer `false`. Returns the first that
/// is not seen to take effect.
pub(super) async fn first_without_effect(
    chain: &Simulator<'_>,
    calls: &[Call],
    doubted: &[usize],
) -> Result<Option<Futile>, RpcError> {
    let Some(&first) = doubted.first() else {
        return Ok(None);
    };
    let futile = |position, is_measured| {
        Ok(Some(Futile {
            position,
            is_measured,
        }))
    };
    let mut packed = Vec::new();
    let mut all = Vec::new();
    for (at, call) in calls.iter().enumerate() {
        if !doubted.contains(&at) {
            packed.extend(call.packed());
            continue;
        }
        let Some(evidence) = Evidence::of(call, &chain.safe.account) else {
            return futile(at, true);
        };
        packed.extend([&evidence.reading[..], &call.packed(), &evidence.reading].concat());
        all.push(evidence);
    }
    let records = match run(chain, &packed, calls.len() + 2 * doubted.len()).await {
        Ok(Some(records)) => records,
        Err(error) if !error.is_verdict() => return Err(error),
        Ok(None) | Err(_) => return futile(first, false),
    };
    for (earlier, (&at, evidence)) in doubted.iter().zip(&all).enumerate() {
        // Each doubted call lies between its two readings.
        let before = at + 2 * earlier;
        if !evidence.shows_effect(&records[before], &records[before + 2]) {
            return futile(at, true);
        }
    }
    Ok(None)
}

/// Reads balances and allowances before and after the calls. Also says which were compared.
async fn changes(
    chain: &Simulator<'_>,
    (calls, packed): (&[Call], &[u8]),
    known: Vec<ChainAddress>,
) -> Result<Option<(Vec<Change>, String)>, RpcError> {
    let called = || calls.iter().filter(|it| !it.data.is_empty());
    // Functions such as increaseAllowance also name the spender first.
    let spender = |call: &Call| {
        let first = call
            .data
            .get(4..)
            .filter(|_| !call.data.starts_with(&TRANSFER.selector))?;
        Some((call.to, Some(abi::read_address(first.first_chunk()?)?)))
    };
    let (mut seen, mut is_cut) = (BTreeSet::new(), false);
    let mut limited = |mut all: Vec<(ChainAddress, Option<ChainAddress>)>| {
        all.retain(|it| seen.insert(*it));
        is_cut |= all.len() > COMPARED;
        all.into_iter().take(COMPARED)
    };
    let balances = limited(
        called()
            .map(|it| it.to)
            .chain(known)
            .map(|it| (it, None))
            .collect(),
    );
    let asked = Vec::from_iter(balances.chain(limited(called().filter_map(spender).collect())));
    let word = |it: &ChainAddress| Arg::Word(abi::address(it));
    let reading = |(to, spender): &(ChainAddress, Option<ChainAddress>)| {
        let owner = word(&chain.safe.account);
        let data = match spender {
            None => abi::call("balanceOf(address)", &[owner]),
            Some(spender) => abi::call("allowance(address,address)", &[owner, word(spender)]),
        };
        packed_reading(*to, data)
    };
    // The first reading asks nobody, and only shows the account's ether.
    let all = [&(ChainAddress::ZERO, None)].into_iter().chain(&asked);
    let (readings, count) = (Vec::from_iter(all.flat_map(reading)), asked.len() + 1);
    let input = [&readings, packed, &readings].concat();
    let records = run(chain, &input, 2 * count + calls.len()).await?;
    let Some(records) =
        records.filter(|it| it[count..][..calls.len()].iter().all(|it| it.succeeded))
    else {
        return Ok(None);
    };
    let (before, after) = (&records[..count], &records[count + calls.len()..]);
    let neutral = |it: ChainAddress| Address::canonical(&it.to_string());
    let ether = Change {
        token: None,
        spender: None,
        before: before[0].ether,
        after: after[0].ether,
    };
    let tokens = asked
        .iter()
        .zip(before.iter().zip(after).skip(1))
        .filter_map(|((token, spender), (before, after))| {
            let after = after.number();
            Some(Change {
                token: Some(neutral(*token)),
                spender: spender.map(neutral),
                // A token that the calls create has no balance before them, and one that they break has none after.
                before: before.number().or(after.map(|_| 0))?,
                after: after.unwrap_or(0),
            })
        });
    let mut scope = "Quorate has compared the account's ether, its balances of the called contracts and of \
        the tokens in your address book, and the allowances that the calls name. Nothing else was compared, and \
        a contract can act differently later".to_owned();
    if is_cut {
        scope +=
            &format!(". Only the first {COMPARED} balances and {COMPARED} allowances were read");
    }
    let changed = [ether]
        .into_iter()
        .chain(tokens)
        .filter(|it| it.before != it.after);
    Ok(Some((changed.collect(), scope)))
}
