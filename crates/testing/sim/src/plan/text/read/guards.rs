//! Parses the steps that begin with `guard`.

use super::{Act, Problem, Reader, Words, unexpected};
use crate::plan::guards::{Check, GuardAct, Reply};

const ACTS: &str = "funds, screening, rules, account, claim, claims-away, give-up, \
                    give-up-for-good, overrule or refuse";

impl Reader {
    pub(super) fn guard(&self, words: &mut Words<'_>) -> Result<Act, Problem> {
        let node = self.member(words)?;
        let act = match words.next(ACTS)? {
            "claim" => GuardAct::Claim {
                tx: words.tx()?,
                for_ms: words.for_ms()?,
            },
            "claims-away" => GuardAct::ClaimsAway {
                for_ms: words.for_ms()?,
            },
            "give-up" => GuardAct::GiveUp(words.tx()?),
            "give-up-for-good" => GuardAct::GiveUpForGood(words.tx()?),
            "overrule" => GuardAct::Overrule(words.tx()?),
            "refuse" => GuardAct::Refuse,
            word => {
                let check = Check::ALL.iter().find(|check| check.name() == word);
                GuardAct::Answer {
                    check: *check.ok_or_else(|| unexpected(word, ACTS))?,
                    reply: reply(words)?,
                    for_ms: words.for_ms()?,
                }
            }
        };
        Ok(Act::Guard { node, act })
    }
}

fn reply(words: &mut Words<'_>) -> Result<Reply, Problem> {
    let right = "late, negative or never";
    match words.next(right)? {
        "late" => Ok(Reply::Late(words.ms()?)),
        "negative" => Ok(Reply::Negative),
        "never" => Ok(Reply::Never),
        found => Err(unexpected(found, right)),
    }
}
