//! A [`Request`] asks the trustees to approve a value at their own pace. [`Requested`] holds
//! everything that the replicated log says about the requests for one transaction id.

use std::sync::Arc;

use litemap::LiteMap;

use crate::choice::Value;
use crate::ids::{NodeId, TxId};
use crate::message::Message;
use crate::rules::settlement::UnusableValue;
use crate::wire::{Attachment, RequestAct};
use crate::{command, compose, reasons};

const DAY_MS: u64 = 24 * 3_600_000;

/// How long a request stays open unless its requester says otherwise.
pub const DEFAULT_LIFETIME_MS: u64 = 7 * DAY_MS;

/// The longest that a request may stay open.
pub const MAX_LIFETIME_MS: u64 = 90 * DAY_MS;

/// The most open requests of one member. A lying member can fill only its own share.
pub const MAX_OPEN_REQUESTS: usize = 20_000;

/// The most ids that one member can have given up while fewer than t members have.
pub const MAX_GIVE_UPS: usize = 20_000;

/// The most open requests of one member for one transaction id.
pub const MAX_COMPETING: usize = 8;

/// The most bytes that are attached to the open requests of one member.
pub const MAX_ATTACHED_LEN: usize = 4 << 20;

/// The most characters of all functions that one request claims to call.
pub const MAX_FUNCTIONS_LEN: usize = 8 << 10;

/// A trustee's latest answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Whether it approves, declines or has withdrawn.
    pub act: RequestAct,
    /// The reason of a decline.
    pub reason: String,
    /// Whether the trustee has ever approved. Only its first approval ends the wait for the next
    /// try, so that a liar cannot hurry the tries by approving again and again.
    pub has_approved: bool,
}

/// An open request. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// See [`crate::statement::request_digest`].
    pub digest: [u8; 32],
    /// The requested value.
    pub value: Value,
    /// What came with the request.
    pub attachment: Option<Arc<Attachment>>,
    /// The requester's description.
    pub memo: String,
    /// The member that made the request.
    pub by: NodeId,
    /// When it entered the log.
    pub opened_ms: u64,
    /// When it expires.
    pub expires_ms: u64,
    /// The answers of the current members.
    pub answers: LiteMap<NodeId, Answer>,
    /// Whether an approver cannot vote under the transaction id itself.
    pub needs_fresh_id: bool,
    /// The ballots that were started for it.
    pub tries: Vec<TxId>,
    /// How many tries have ended since the last new approver.
    pub lapses: u32,
    /// The next try does not start before this time.
    pub retry_ms: u64,
    /// Whether its requester has cancelled it during a try. It ends when that try has its abort proof.
    pub is_cancelled: bool,
    /// Whether it was DECLINED when the current rules changed the members or the threshold. The
    /// state does not act on this, and only tells the nodes what the change has erased.
    pub was_declined_at_change: bool,
}

impl Request {
    /// A trustee's latest answer, or `Unspecified` if it has given none.
    pub fn answer_of(&self, node_id: &NodeId) -> RequestAct {
        let answer = self.answers.get(node_id);
        answer.map_or(RequestAct::Unspecified, |answer| answer.act)
    }
}

/// The try that is under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The request that is released.
    pub digest: [u8; 32],
    /// The ballot in which the approvers vote.
    pub ballot: TxId,
    /// The only value that this ballot accepts.
    pub value: Value,
    /// The segment of the release. Nodes vote once t members hold it.
    pub segment: u64,
}

/// The open requests for one transaction id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requested {
    /// The requests, oldest first. They have different values.
    pub all: Vec<Request>,
    /// The counter of each member's latest answer.
    pub counters: LiteMap<NodeId, u64>,
    /// The try that is under way, if any.
    pub release: Option<Release>,
}

impl Requested {
    /// The request for a value.
    pub fn of_value(&self, value: &Value) -> Option<&Request> {
        self.all.iter().find(|request| request.value == *value)
    }

    /// The request with a digest.
    pub fn of_digest(&self, digest: &[u8]) -> Option<&Request> {
        self.all.iter().find(|request| request.digest == digest)
    }

    /// The request that a trustee approves. There is at most one.
    pub fn approved_by(&self, node_id: &NodeId) -> Option<&Request> {
        let approves = |request: &&Request| request.answer_of(node_id) == RequestAct::Approve;
        self.all.iter().find(approves)
    }

    /// The counter of a member's latest answer, or 0 if it has given none.
    pub fn counter_of(&self, node_id: &NodeId) -> u64 {
        self.counters.get(node_id).copied().unwrap_or(0)
    }
}

/// Why a statement about a request was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The cluster does not use protocol 5 yet.
    #[error(
        "requests need protocol version 5, which starts when every trustee has started a node \
         that supports it"
    )]
    NotUpgraded,
    /// The cluster does not use protocol 9 yet.
    #[error(
        "batches of calls need protocol version 9, which starts when every trustee has started a \
         node that supports it"
    )]
    NoBatches,
    /// The cluster does not use protocol 9 yet.
    #[error(
        "cancelling needs protocol version 9, which starts when every trustee has started a node \
         that supports it. Until then, ask the trustees to decline the request"
    )]
    NoCancellations,
    /// Another member has made the request.
    #[error("only {0} can cancel this request, because it has made it. You can decline it")]
    NotOwn(NodeId),
    /// The request has been released, and the cluster does not use protocol 10 yet.
    #[error(
        "{0} has had enough approvals, and may be paid. Cancelling it now needs protocol version \
         10, which starts when every trustee has started a node that supports it. Until then, ask \
         its approvers to decline it"
    )]
    Released(TxId),
    /// The request's ballot has its nonce.
    #[error("{0} has been decided, so it can no longer be cancelled and may be paid")]
    Decided(TxId),
    /// The member has used its one cancellation of a released request for this id.
    #[error(
        "this trustee has already cancelled a released request for {0}, which it can do only once. \
         The payment may be made, so ask its approvers to decline it"
    )]
    CancelledBefore(TxId),
    /// The cluster does not use protocol 10 yet.
    #[error(
        "ending an id for good needs protocol version 10, which starts when every trustee has \
         started a node that supports it. Until then, ask the trustees to decline the request. \
         That stops the payment, but does not make a refund safe"
    )]
    NoEndings,
    /// The id has been given up for good.
    #[error("the id {0} is used up, because the trustees have given it up for good")]
    GivenUp(TxId),
    /// The member has too many give-ups that no others have joined.
    #[error(
        "this trustee has given up {MAX_GIVE_UPS} ids that too few others have given up, which is \
         the limit: ask the other trustees to give those up too"
    )]
    TooManyGiveUps,
    /// This very request was cancelled.
    #[error("this request for {0} was cancelled: request it anew")]
    Cancelled(TxId),
    /// The claimed functions are too long, or are not plain text.
    #[error(
        "the functions of a request may have {MAX_FUNCTIONS_LEN} printable ASCII characters in \
         all, and no spaces"
    )]
    Functions,
    /// The member's open requests have too many attached bytes.
    #[error(
        "the calls of this trustee's open requests may take 4 MiB in all: wait until some are \
         paid or have expired"
    )]
    TooManyCalls,
    /// The chain cannot use the value.
    #[error(transparent)]
    Value(#[from] UnusableValue),
    /// The value leaves no room for the payment marker of a later try.
    #[error(
        "the call is too long for a request, because a later try must add the id to it: use a \
         shorter id or less call data"
    )]
    TooLarge,
    /// The expiry is in the past, or too far in the future.
    #[error("a request must expire in the future, and within 90 days")]
    Expiry,
    /// A ballot with this id has been decided.
    #[error("the id {0} is used up, because a payment with it was already approved")]
    IdUsed(TxId),
    /// The member has too many open requests.
    #[error(
        "this trustee may have {MAX_OPEN_REQUESTS} open requests, and {MAX_COMPETING} for one \
         id: wait until some are paid or have expired"
    )]
    TooMany,
    /// There is no such open request.
    #[error("{0} has no such open request. It may have ended")]
    Unknown(TxId),
    /// The trustee already approves another request for this id.
    #[error("this trustee approves another request for {0}: withdraw that approval first")]
    OtherApproval(TxId),
    /// The trustee is banned.
    #[error("{0} is banned, so it can only take an approval back")]
    Banned(NodeId),
}

impl RequestError {
    /// The error with what to do about it. The log's state cannot word that advice, because each
    /// trustee's configuration has the name of the account.
    pub fn with_advice(&self, account: Option<&str>) -> String {
        self.message(account).text
    }

    /// The same with its facts, for the error of an item.
    pub fn message(&self, account: Option<&str>) -> Message {
        match self {
            Self::Released(tx_id) | Self::Decided(tx_id) => compose!(
                self,
                ". If it is ",
                Message::status("SUBMITTED"),
                ", ",
                Message::run(&command!(on account, "quorate give-up {}", tx_id)),
                " at once. Neither is certain to stop it, so see ",
                Message::lookup(tx_id, account)
            ),
            Self::IdUsed(tx_id) | Self::GivenUp(tx_id) | Self::Unknown(tx_id) => {
                compose!(self, ": see ", Message::lookup(tx_id, account))
            }
            Self::NotUpgraded | Self::NoBatches => compose!(
                self,
                ": ",
                Message::diagnosis(&command!(on account, "quorate info")),
                " says which trustees have not"
            ),
            _ => self.into(),
        }
    }

    /// A stable, upper-case reason for machines.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NotUpgraded | Self::NoBatches | Self::NoCancellations | Self::NoEndings => {
                reasons::UPGRADE_PENDING
            }
            Self::NotOwn(_) => "NOT_OWN_REQUEST",
            Self::Released(_) | Self::Decided(_) | Self::CancelledBefore(_) => reasons::TOO_LATE,
            Self::TooManyGiveUps => "TOO_MANY_GIVE_UPS",
            Self::Cancelled(_) => "CANCELLED",
            Self::Functions => "BAD_FUNCTION",
            Self::Value(_) => "NO_PAYLOAD",
            Self::TooLarge => "CALL_TOO_LARGE",
            Self::Expiry => "BAD_EXPIRY",
            Self::IdUsed(_) | Self::GivenUp(_) => reasons::ID_USED,
            Self::TooMany | Self::TooManyCalls => "TOO_MANY_REQUESTS",
            Self::Unknown(_) => reasons::UNKNOWN_REQUEST,
            Self::OtherApproval(_) => "OTHER_APPROVAL",
            Self::Banned(_) => reasons::BANNED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_refusal_names_the_account() {
        let tx_id = TxId::new("rent").unwrap();
        let late = RequestError::Released(tx_id.clone()).with_advice(Some("sol"));
        assert!(late.contains("`quorate give-up rent --account sol`"));
        let used = RequestError::IdUsed(tx_id).with_advice(None);
        assert!(used.ends_with("was already approved: see `quorate status rent`"));
    }
}
