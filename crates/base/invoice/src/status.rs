//! Reads `Payment.status`, which names the state of a ballot or of a request.

use quorate_date::Style;
use quorate_protocol::message::{Fact, Message};
use quorate_protocol::wire::Payment;

/// Where a payment stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Its request takes approvals.
    Open,
    /// Its request has t approvals.
    Released,
    /// Too many trustees have declined it.
    Declined,
    /// Its request has expired.
    Expired,
    /// Its requester has cancelled it.
    Cancelled,
    /// Its id was used for another value.
    Superseded,
    /// Its ballot takes votes.
    Collecting,
    /// It has t votes, and can still be aborted.
    ThresholdReached,
    /// It is decided, and waits for the chain.
    Submitted,
    /// It is paid.
    Confirmed,
    /// It has failed.
    Failed,
    /// A dissent has aborted its ballot.
    AbortedByzantine,
    /// No value could get t votes.
    AbortedSplit,
    /// Its ballot has timed out.
    AbortedTimeout,
    /// It is not requested yet, or the state comes from a later version.
    Unknown,
}

/// The time that dates a payment in lists and in the books. That of a paid payment is its block's,
/// unless the node has not read the block.
pub fn dated_ms(payment: &Payment) -> u64 {
    if payment.block_time_ms > 0 && Status::of(payment) == Status::Confirmed {
        payment.block_time_ms
    } else if payment.ended_ms > 0 {
        payment.ended_ms
    } else {
        payment.opened_ms
    }
}

/// Says where a payment stands and since when, such as "was paid on 2026-03-31 09:15 UTC".
pub fn standing(payment: &Payment) -> String {
    let time = |ms| Style::Plain.format(ms).unwrap_or_default();
    match Status::of(payment) {
        Status::Confirmed => format!("was paid on {:.16} UTC", time(dated_ms(payment))),
        _ => format!(
            "was requested on {:.16} UTC and is {}",
            time(payment.opened_ms),
            payment.status
        ),
    }
}

/// The time of a paid payment as a part of a message, which a page writes in its reader's time zone.
pub fn paid_time(payment: &Payment) -> Message {
    time(dated_ms(payment))
}

/// Any time as such a part.
pub(crate) fn time(time_ms: u64) -> Message {
    let text = Style::Plain.format(time_ms).unwrap_or_default();
    Message::mention(format!("{text:.16} UTC"), Fact::TimeMs(time_ms))
}

/// How commands and pages colour a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// It is under way.
    Open,
    /// It is paid.
    Good,
    /// It has stopped in an ordinary way, without a payment.
    Stopped,
    /// Something has gone wrong.
    Bad,
}

impl Status {
    /// The status of a payment.
    pub fn of(payment: &Payment) -> Self {
        Self::named(&payment.status)
    }

    /// The status with this name.
    pub fn named(name: &str) -> Self {
        match name {
            "OPEN" => Self::Open,
            "RELEASED" => Self::Released,
            "DECLINED" => Self::Declined,
            "EXPIRED" => Self::Expired,
            "CANCELLED" => Self::Cancelled,
            "SUPERSEDED" => Self::Superseded,
            "COLLECTING" => Self::Collecting,
            "THRESHOLD_REACHED" => Self::ThresholdReached,
            "SUBMITTED" => Self::Submitted,
            "CONFIRMED" => Self::Confirmed,
            "FAILED" => Self::Failed,
            "ABORTED_BYZANTINE" => Self::AbortedByzantine,
            "ABORTED_SPLIT" => Self::AbortedSplit,
            "ABORTED_TIMEOUT" => Self::AbortedTimeout,
            _ => Self::Unknown,
        }
    }

    /// How it is coloured.
    pub fn outlook(self) -> Outlook {
        match self {
            Self::Confirmed => Outlook::Good,
            Self::Failed | Self::AbortedByzantine => Outlook::Bad,
            Self::AbortedSplit
            | Self::AbortedTimeout
            | Self::Declined
            | Self::Expired
            | Self::Superseded
            | Self::Cancelled => Outlook::Stopped,
            Self::Open
            | Self::Released
            | Self::Collecting
            | Self::ThresholdReached
            | Self::Submitted
            | Self::Unknown => Outlook::Open,
        }
    }
}
