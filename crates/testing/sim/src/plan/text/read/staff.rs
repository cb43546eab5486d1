//! Parses the steps that begin with `staff`.

use std::num::NonZeroUsize;

use super::{Act, Problem, Reader, Words, unexpected};
use crate::plan::staff::{CALLERS, Call, StaffAct, StaffRule, Verb};

impl Reader {
    pub(super) fn staff(&self, words: &mut Words<'_>) -> Result<Act, Problem> {
        let node = self.member(words)?;
        let act = match words.takes("rule") {
            true => StaffAct::Rule(rule(words)?),
            false if words.takes("let-through") => StaffAct::LetThrough,
            false => StaffAct::Call(Call {
                caller: words.one_of(CALLERS, |name| name)?,
                verb: words.one_of(Verb::ALL, Verb::name)?,
                tx: words.tx()?,
                awaits_signer: words.takes("while-signing"),
            }),
        };
        Ok(Act::Staff { node, act })
    }
}

fn rule(words: &mut Words<'_>) -> Result<StaffRule, Problem> {
    let right = "approve, allow or hold";
    match words.next(right)? {
        "approve" => Ok(StaffRule::Approve),
        "allow" => Ok(StaffRule::Allow),
        "hold" => Ok(StaffRule::Hold {
            needed: words.parse::<NonZeroUsize>("a number above 0")?.get(),
            delay_ms: words.word("delay").and_then(|()| words.ms())?,
        }),
        found => Err(unexpected(found, right)),
    }
}
