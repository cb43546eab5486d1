//! Says what each finding means, how grave it is, and what follows from it for each origin.

mod list;

use std::fmt;

use quorate_protocol::message::Message;
use quorate_protocol::wire::{ItemError, Warning};

pub use list::Finding;

/// How much attention a warning needs. The order of the values is the order of a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// It could change the decision. The number orders such warnings.
    Decisive(usize),
    /// It is neither decisive nor routine, or comes from a later version.
    Ordinary,
    /// It is common in ordinary business.
    Routine,
}

/// The way by which a payment reaches a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client makes a request.
    Request,
    /// A client approves a request.
    Approval,
    /// A rule, a watcher or a callback approves a request.
    Automatic,
    /// `quorate vote` builds a payment or a call.
    VoteCommand,
    /// A client submits a direct vote, for which the node asks no chain.
    Submit,
}

/// What follows from a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The check is not made.
    Skip,
    /// The finding is only reported.
    Warn,
    /// The approval counts, but the engine holds the vote back while the cause lasts.
    Delay,
    /// Nothing is signed until a person confirms it.
    Hold,
    /// Nothing is signed.
    Refuse,
    /// A batch is refused, and any other value is delayed.
    RefuseBatch,
}

struct Declared {
    reason: &'static str,
    rank: Rank,
    responses: list::Responses,
    meaning: &'static str,
}

impl Finding {
    /// Its stable name, such as `UNKNOWN_PAYEE`.
    pub fn reason(self) -> &'static str {
        self.declared().reason
    }

    /// How much attention it needs.
    pub fn rank(self) -> Rank {
        self.declared().rank
    }

    /// What the manual says about it, in Markdown.
    pub fn meaning(self) -> &'static str {
        self.declared().meaning
    }

    /// What follows from it.
    pub fn response(self, origin: Origin) -> Response {
        self.declared().responses[origin as usize]
    }

    /// Whether it holds or refuses a value.
    pub fn stops(self, origin: Origin, is_batch: bool) -> bool {
        match self.response(origin) {
            Response::Hold | Response::Refuse => true,
            Response::RefuseBatch => is_batch,
            Response::Skip | Response::Warn | Response::Delay => false,
        }
    }

    /// Whether it leaves doubt about what a file means. Only a person may accept such a file.
    pub fn is_doubt(self) -> bool {
        self == Self::SimilarId
            || self.is_doubt_without_file()
            || self.response(Origin::Request) == Response::Hold
    }

    /// Whether only a person may accept it, also in a request or an approval without a file. These
    /// findings are not decisive, because a node would then refuse the reviews of older clients.
    pub fn is_doubt_without_file(self) -> bool {
        matches!(self, Self::OtherAddress | Self::RepeatedRun)
    }

    /// The finding as a warning.
    pub fn warning(self, message: impl Into<Message>) -> Warning {
        warning(self.reason(), message)
    }

    /// The finding as the refusal of an item.
    pub fn refusal(self, message: impl Into<Message>) -> ItemError {
        let field = match self {
            Self::BadAddress | Self::UnpayablePayee => "payee",
            Self::UnpayableToken | Self::WrongDecimals => "asset",
            Self::ChainMemoRequired => "chain_memo",
            Self::NotFailed | Self::OtherAccount | Self::AccountBlocked | Self::SameInvoice => {
                "tx_id"
            }
            _ => "value",
        };
        item_error(field, self.reason(), message)
    }
}

/// A warning with any reason. [`Finding::warning`] is for the reasons that this version declares.
pub fn warning(reason: &str, message: impl Into<Message>) -> Warning {
    let Message { text, mentions } = message.into();
    Warning {
        reason: reason.to_owned(),
        message: text,
        mentions,
    }
}

/// The refusal of one item.
pub fn item_error(field: &str, reason: &str, message: impl Into<Message>) -> ItemError {
    let Message { text, mentions } = message.into();
    ItemError {
        field: field.to_owned(),
        reason: reason.to_owned(),
        message: text,
        mentions,
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reason().fmt(f)
    }
}

/// Compares a finding with the reason in a message.
impl PartialEq<Finding> for String {
    fn eq(&self, finding: &Finding) -> bool {
        self == finding.reason()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn word(response: Response) -> &'static str {
        match response {
            Response::Skip => "–",
            Response::Warn => "warns",
            Response::Delay => "delays",
            Response::Hold => "**holds**",
            Response::Refuse => "**refuses**",
            Response::RefuseBatch => "delays, but **refuses a batch**",
        }
    }

    #[test]
    fn the_manual_lists_every_finding() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../docs/reference/warnings.md"
        );
        let stored = std::fs::read_to_string(path).unwrap();
        let mut page = stored.split("\n## Decisive").next().unwrap().to_owned();
        let title = |it: &Finding| match it.rank() {
            Rank::Decisive(_) => "Decisive",
            Rank::Ordinary => "Ordinary",
            Rank::Routine => "Routine",
        };
        for group in Finding::ALL.chunk_by(|one, next| title(one) == title(next)) {
            page += &format!("\n## {} warnings\n\n", title(&group[0]));
            page += "| warning | meaning | request | approval | automatic | `vote` | `Submit` |\n";
            page += "|---|---|---|---|---|---|---|\n";
            for it in group {
                let responses = it.declared().responses.map(word).join(" | ");
                page += &format!("| `{it}` | {} | {responses} |\n", it.meaning());
            }
        }
        if std::env::var_os("QUORATE_REWRITE").is_some() {
            return std::fs::write(path, page).unwrap();
        }
        assert_eq!(stored, page, "run this test with QUORATE_REWRITE=1");
    }
}
