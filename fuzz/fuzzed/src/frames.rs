//! Fuzzes complete engines with bytes from a peer and from the store. The simulated world panics if
//! an engine overwrites a sign guard, signs both a decision and an abort for one transaction, or
//! answers a request twice.

use prost::Message;
use quorate_protocol::wire::{BoardOp, ExchangeRequest};
use quorate_sim::world::hand::ByHand;
use quorate_testkit::number;

use crate::resign;

/// The most steps of one script.
const MOST: usize = 24;

/// The input is a script. Each step is a kind, a length (two bytes, little-endian) and bytes.
///
/// | kind mod 6 | the bytes are |
/// |---|---|
/// | 0 | a message on a member's stream |
/// | 1 | the same, with valid signatures added |
/// | 2 | an operation of the log by another writer, with valid signatures added |
/// | 3 | not sent; they give the number of milliseconds that pass |
/// | 4 | a message on a stream without a handshake |
/// | 5 | not sent; this node's client votes |
pub fn frames(mut bytes: &[u8]) {
    let cluster = crate::cluster();
    // No invariant can hold when the input may be signed with every member's keys.
    let mut world = ByHand::watched_by(cluster, Vec::new());
    world.start(0);
    world.until(|world| world.engine(0).is_in_service());
    let mut member = world.tap_as_member(0, 1);
    let mut outsider = world.tap(0, 2);
    for _ in 0..MOST {
        let &[kind, low, high, ref rest @ ..] = bytes else {
            break;
        };
        let len = u16::from_le_bytes([low, high]);
        let (step, rest) = rest.split_at(usize::from(len).min(rest.len()));
        bytes = rest;
        match kind % 6 {
            kind @ (0 | 1 | 4) => {
                let Ok(request) = ExchangeRequest::decode(step) else {
                    continue;
                };
                let Some(mut body) = request.frame.and_then(|frame| frame.body) else {
                    continue;
                };
                if kind == 1 {
                    resign::frame(&world.cluster, &mut body);
                }
                let stream = if kind == 4 { outsider } else { member };
                world.say(0, stream, body);
                world.run(3);
                // A stream that was closed is opened again, as a liar would.
                if world.goodbye(member).is_some() {
                    member = world.tap_as_member(0, 1);
                }
                if world.goodbye(outsider).is_some() {
                    outsider = world.tap(0, 2);
                }
            }
            2 => {
                let Ok(mut op) = BoardOp::decode(step) else {
                    continue;
                };
                resign::operation(&world.cluster, &mut op);
                // Most have no effect, as the log's table says.
                if op.op.is_some() {
                    world.write(2, &op);
                }
                world.run(3);
            }
            3 => world.run(u64::from(len)),
            _ => {
                let tx = quorate_testkit::tx("tx");
                let choice = number(u64::from(len % 3));
                world.submit(0, &tx, choice, quorate_engine::Wait::Recorded);
                world.run(3);
            }
        }
    }
    world.run(1_000);
}
