//! Parses the steps that begin with `bitcoin`.

use quorate_protocol::attempt::Ceilings;

use super::{Problem, Reader, Words, unexpected};
use crate::plan::bitcoin::BitcoinAct;

impl Reader {
    pub(super) fn bitcoin(&self, words: &mut Words<'_>) -> Result<BitcoinAct, Problem> {
        let named =
            |words: &mut Words<'_>, name| words.word(name).and_then(|()| words.parse("a number"));
        let right = "deposit, terms, pause or root";
        Ok(match words.next(right)? {
            "deposit" => BitcoinAct::Deposit {
                satoshis: words.parse("at most 4294967295 satoshis")?,
                times: words
                    .word("times")
                    .and_then(|()| words.parse("a number up to 255"))?,
            },
            "terms" => BitcoinAct::Terms {
                node: self.member(words)?,
                percent: named(words, "estimate")?,
                ceilings: Ceilings {
                    max_fee: named(words, "max-fee")?,
                    max_daily_fees: named(words, "daily")?,
                },
            },
            "pause" => BitcoinAct::Pause {
                node: self.member(words)?,
                for_ms: words.for_ms()?,
            },
            "root" => BitcoinAct::Root {
                is_mistyped: words.takes("mistyped"),
            },
            found => return Err(unexpected(found, right)),
        })
    }
}
