//! The question whether a row of a file is an earlier payment, and a person's answer to it.

use quorate_invoice::{Finding, Status, quoted, status};
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::wire::Payment;

use crate::notices::{Notice, NoticeKind};

/// What a person says about a row that may be an earlier payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The row is that payment, and is not paid again.
    Same,
    /// The row is paid too, under an id of its own.
    Further,
}

/// A row that may be an earlier payment.
#[derive(Clone, Debug)]
pub struct Question {
    /// The row of the file.
    pub row: usize,
    /// What the row would pay, in one line.
    pub description: String,
    /// The row's note.
    pub memo: String,
    /// The earlier payment.
    pub earlier: Payment,
    /// The row's id as a further payment.
    pub further_id: String,
    /// What to do instead of answering, if the file's notes suggest that it is for a new period.
    pub advice: Option<&'static str>,
    /// The person's answer, once there is one.
    pub verdict: Option<Verdict>,
}

impl Question {
    /// The note of the earlier payment, as far as it is known.
    pub fn earlier_memo(&self) -> &str {
        let request = self.earlier.request.as_ref();
        request.map_or("", |request| &request.memo)
    }

    /// Describes the row and the earlier payment.
    pub fn message(&self) -> Message {
        let noted = |memo: &str| match memo {
            "" => String::new(),
            memo => format!(" as {}", quoted(memo)),
        };
        let earlier = &self.earlier;
        let other_value = match earlier.description == self.description {
            true => String::new(),
            false => format!(" ({})", earlier.description),
        };
        let standing = match Status::of(earlier) {
            Status::Confirmed => compose!("was paid on ", status::paid_time(earlier)),
            _ => compose!("is ", Message::status(&earlier.status)),
        };
        compose!(
            format!(
                "{}{} may be the same payment as {}{other_value}, which ",
                self.description,
                noted(&self.memo),
                earlier.tx_id
            ),
            standing,
            noted(self.earlier_memo())
        )
    }

    pub(crate) fn notice(&self) -> Notice {
        let (tx_id, outcome) = match self.verdict {
            None => (
                &self.earlier.tx_id,
                "It will not be paid now, unless a person says that it is a further payment",
            ),
            Some(Verdict::Same) => (&self.earlier.tx_id, "It is taken as the same payment"),
            Some(Verdict::Further) => (&self.further_id, "It is taken as a further payment"),
        };
        Notice {
            kind: NoticeKind::Doubt,
            row: Some(self.row),
            tx_id: tx_id.clone(),
            ..Notice::new(
                Finding::PossibleRepeat,
                compose!(self.message(), ". ", outcome),
            )
        }
    }
}
