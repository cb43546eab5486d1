//! Keeps the facts of a human-readable message beside its text.
//!
//! The text is worded for a terminal. Each part that another reader needs in other words, such as a
//! flag or the name of a state, is marked with its [`Fact`] when the message is composed. Nothing
//! searches the text afterwards, so what a person has typed is never taken for such a part.
//!
//! A message that suits every reader is a plain string. Otherwise use [`compose!`](crate::compose).

use std::fmt::Display;

use crate::advice::Command;
use crate::command;
pub use crate::wire::mention::Fact;
use crate::wire::{InputOption, Mention, PaymentLookup};

/// Joins texts and messages, as in `compose!("Leave out ", Message::input(InputOption::Asset))`.
#[macro_export]
macro_rules! compose {
    ($($part:expr),+ $(,)?) => {{
        let mut message = $crate::message::Message::default();
        $(message.push($part);)+
        message
    }};
}

/// A text with the facts that it mentions. It has no `Display`, because `format!` would lose them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The wording for a terminal.
    pub text: String,
    /// The parts of the text that stand for facts.
    pub mentions: Vec<Mention>,
}

/// A piece of a message.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    /// Its wording for a terminal.
    pub text: &'a str,
    /// What it stands for. Without a fact, every reader gets the text unchanged.
    pub fact: Option<&'a Fact>,
}

impl<T: Display> From<T> for Message {
    fn from(text: T) -> Self {
        Self {
            text: text.to_string(),
            mentions: Vec::new(),
        }
    }
}

impl From<Part<'_>> for Message {
    fn from(part: Part<'_>) -> Self {
        match part.fact {
            Some(fact) => Self::mention(part.text, fact.clone()),
            None => part.text.into(),
        }
    }
}

impl Message {
    /// The message of a warning, an item's error or a ruling.
    pub fn new(text: &str, mentions: &[Mention]) -> Self {
        Self {
            text: text.to_owned(),
            mentions: mentions.to_vec(),
        }
    }

    /// A text that as a whole stands for a fact.
    pub fn mention(text: impl Display, fact: Fact) -> Self {
        let text = text.to_string();
        let mentions = vec![Mention {
            start: 0,
            end: text.len() as u32,
            fact: Some(fact),
        }];
        Self { text, mentions }
    }

    /// A message about one call of a batch.
    pub fn of_call(number: u32, message: impl Into<Self>) -> Self {
        compose!(
            Self::mention(format!("call {number}: "), Fact::Call(number)),
            message
        )
    }

    /// The id of the payment that the message is about, as the subject of a sentence.
    pub fn subject(tx_id: impl Display) -> Self {
        Self::mention(&tx_id, Fact::Subject(tx_id.to_string()))
    }

    /// The payment that the message is about, without its id.
    pub fn this_value() -> Self {
        Self::mention("this value", Fact::Subject(String::new()))
    }

    /// The name of a state, as in `Payment.status`.
    pub fn status(name: &str) -> Self {
        Self::mention(name, Fact::Status(name.to_owned()))
    }

    /// An address, to which an address book can add a name.
    pub fn address(address: impl Display) -> Self {
        Self::mention(&address, Fact::Address(address.to_string()))
    }

    /// Where a payment can be looked up. It follows a word such as "see".
    pub fn lookup(tx_id: impl Display, account: Option<&str>) -> Self {
        let tx_id = tx_id.to_string();
        let command = command!(on account, "quorate status {}", tx_id);
        let account = account.unwrap_or_default().to_owned();
        Self::mention(command, Fact::Lookup(PaymentLookup { tx_id, account }))
    }

    /// The instruction to run a command, with its verb.
    pub fn run(command: &Command) -> Self {
        Self::mention(
            format!("run {command}"),
            Fact::Command(command.line().to_owned()),
        )
    }

    /// A command with which an operator finds a cause. It precedes words such as "says why".
    pub fn diagnosis(command: &Command) -> Self {
        Self::mention(command, Fact::Diagnosis(command.line().to_owned()))
    }

    /// The name of an option. A switch comes with its verb, because it is added or ticked.
    pub fn input(option: InputOption) -> Self {
        let flag = match option {
            InputOption::Unspecified => "an option",
            InputOption::ChainMemo => "--chain-memo",
            InputOption::Gas => "--gas",
            InputOption::Asset => "--asset",
            InputOption::IdPrefix => "--id-prefix",
            InputOption::Worksheet => "--sheet",
            InputOption::Headings => "--column",
            InputOption::DecimalMark => "--decimal-mark",
            InputOption::RoundDown => "add --round-down",
        };
        Self::mention(flag, Fact::Input(option.into()))
    }

    /// The option that reads a column of a spreadsheet under the file's own heading.
    pub fn heading(column: &str) -> Self {
        Self::mention(
            format!("--column {column}=HEADING"),
            Fact::Heading(column.to_owned()),
        )
    }

    /// Appends a text or a message.
    pub fn push(&mut self, next: impl Into<Self>) {
        next.into().append_to(&mut self.text, &mut self.mentions);
    }

    /// Appends this message to that of a warning, an item's error or a ruling.
    pub fn append_to(self, text: &mut String, mentions: &mut Vec<Mention>) {
        let offset = text.len() as u32;
        text.push_str(&self.text);
        mentions.extend(self.mentions.into_iter().map(|mention| Mention {
            start: mention.start.saturating_add(offset),
            end: mention.end.saturating_add(offset),
            fact: mention.fact,
        }));
    }

    /// The whole text in pieces. A mention that does not fit the text is ignored.
    pub fn parts(&self) -> Vec<Part<'_>> {
        let mut parts = Vec::new();
        let mut done = 0;
        for mention in &self.mentions {
            let start = mention.start as usize;
            let end = mention.end as usize;
            if let Some(before) = self.text.get(done..start)
                && let Some(text) = self.text.get(start..end)
            {
                parts.push(Part {
                    text: before,
                    fact: None,
                });
                parts.push(Part {
                    text,
                    fact: mention.fact.as_ref(),
                });
                done = end;
            }
        }
        parts.push(Part {
            text: &self.text[done..],
            fact: None,
        });
        parts.retain(|part| !part.text.is_empty());
        parts
    }

    /// The call of a batch that the whole message is about.
    pub fn call(&self) -> Option<u32> {
        match self.parts().first()?.fact? {
            Fact::Call(number) => Some(*number),
            _ => None,
        }
    }

    /// What the message says, whichever call it is about.
    #[must_use]
    pub fn without_call(&self) -> Self {
        let skipped = usize::from(self.call().is_some());
        let mut rest = Self::default();
        for part in self.parts().into_iter().skip(skipped) {
            rest.push(part);
        }
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fact_keeps_its_place_when_messages_are_joined() {
        let inner = compose!("Müller: see ", Message::lookup("a", Some("sol")), ".");
        let message = Message::of_call(3, inner.clone());
        assert_eq!(
            Vec::from_iter(message.parts().iter().map(|part| part.text)),
            [
                "call 3: ",
                "Müller: see ",
                "`quorate status a --account sol`",
                "."
            ]
        );
        assert_eq!(message.call(), Some(3));
        assert_eq!(message.without_call(), inner);
    }

    #[test]
    fn a_text_that_only_looks_like_a_fact_is_none() {
        assert_eq!(Message::from("call 3: me").call(), None);
    }

    #[test]
    fn a_mention_that_does_not_fit_loses_no_text() {
        for (start, end) in [(0, 1), (3, 2), (2, 99), (0, 2)] {
            let mention = Mention {
                start,
                end,
                fact: None,
            };
            let message = Message::new("über", &[mention.clone(), mention]);
            assert_eq!(
                String::from_iter(message.parts().iter().map(|part| part.text)),
                "über"
            );
        }
    }
}
