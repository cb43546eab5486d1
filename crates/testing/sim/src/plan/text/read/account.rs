//! Parses the steps that begin with `account`.

use quorate_protocol::attempt::Ceilings;

use super::{Problem, Reader, Words, unexpected};
use crate::plan::account::{AccountAct, Related};

impl Reader {
    pub(super) fn account(&self, words: &mut Words<'_>) -> Result<AccountAct, Problem> {
        let named =
            |words: &mut Words<'_>, name| words.word(name).and_then(|()| words.parse("a number"));
        let right = "deposit, tokens, seize, terms, pause, root, give-up, drain, minimum, \
                     landing, endpoint, empty or unverified";
        Ok(match words.next(right)? {
            "deposit" => AccountAct::Deposit {
                units: words.parse("at most 4294967295 units")?,
                times: words
                    .word("times")
                    .and_then(|()| words.parse("a number up to 255"))?,
            },
            "terms" => AccountAct::Terms {
                node: self.member(words)?,
                percent: named(words, "estimate")?,
                ceilings: Ceilings {
                    max_fee: named(words, "max-fee")?,
                    max_daily_fees: named(words, "daily")?,
                },
            },
            "pause" => AccountAct::Pause {
                node: self.member(words)?,
                for_ms: words.for_ms()?,
            },
            "root" => AccountAct::Root {
                is_mistyped: words.takes("mistyped"),
            },
            "tokens" => AccountAct::Tokens {
                units: words.parse("at most 4294967295 units")?,
            },
            "seize" => AccountAct::Seize {
                left: named(words, "to")?,
            },
            "give-up" if words.takes("handover") => AccountAct::GiveUpHandover,
            "give-up" => AccountAct::GiveUp {
                tx: words.tx()?,
                related: words
                    .word("related")
                    .and_then(|()| words.one_of(Related::ALL, Related::name))?,
            },
            "drain" => AccountAct::Drain {
                left: named(words, "to")?,
            },
            "minimum" => AccountAct::Minimum {
                percent: words.parse("a percentage up to 65535")?,
            },
            "landing" => AccountAct::Landing {
                percent: words.parse("a percentage up to 65535")?,
            },
            "endpoint" => AccountAct::Endpoint {
                node: self.member(words)?,
                percent: words
                    .word("minimum")
                    .and_then(|()| words.parse("a percentage up to 65535"))?,
            },
            "empty" => AccountAct::Empty {
                for_ms: words.for_ms()?,
            },
            "unverified" => AccountAct::Unverified {
                for_ms: words.for_ms()?,
            },
            found => return Err(unexpected(found, right)),
        })
    }
}
