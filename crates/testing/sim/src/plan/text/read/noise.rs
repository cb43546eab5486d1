//! Reads the line of a script that begins with `noise`.

use super::{Noise, Problem, Words, unexpected};

pub(super) fn read(words: &mut Words<'_>) -> Result<Noise, Problem> {
    let mut noise = Noise::QUIET;
    let share = "a share of a thousand";
    while let Some(word) = words.0.next() {
        match word {
            "frame" => noise.frame_ms = words.span()?,
            "store" => noise.store_ms = words.span()?,
            "watch" => noise.watch_ms = words.span()?,
            "answer" => noise.answer_ms = words.span()?,
            "twice" => noise.twice = words.parse(share)?,
            "overtaken" => noise.overtaken = words.parse(share)?,
            "lost" => noise.lost = words.parse(share)?,
            "vanished" => noise.vanished = words.parse(share)?,
            "reply-lost" => noise.reply_lost = words.parse(share)?,
            "store-refuses" => noise.store_refuses = words.parse(share)?,
            "chain-lost" => noise.chain_lost = words.parse(share)?,
            "anybody" => noise.anybody = words.parse(share)?,
            "gathered" => noise.gathered = words.parse(share)?,
            "reset" => noise.reset_ms = words.ms()?,
            "clock-off" => noise.clock_off_ms = words.ms()?,
            found => {
                let right = "frame, store, watch, answer, twice, overtaken, lost, vanished, \
                             reply-lost, store-refuses, chain-lost, anybody, gathered, clock-off or \
                             reset";
                return Err(unexpected(found, right));
            }
        }
    }
    Ok(noise)
}
