//! The error reasons by which several programs decide, so that a misspelt one does not compile.
//!
//! Clients rely on these texts, so they never change. The crate `invoice` declares those of findings.

/// The address is not valid on this chain, or cannot be paid.
pub const BAD_ADDRESS: &str = "BAD_ADDRESS";
/// The invitation is unknown, used or expired.
pub const BAD_INVITATION: &str = "BAD_INVITATION";
/// The passkey is unknown, or its answer is not valid.
pub const BAD_PASSKEY: &str = "BAD_PASSKEY";
/// The name cannot be given to a payee.
pub const BAD_PAYEE_NAME: &str = "BAD_PAYEE_NAME";
/// This trustee is banned.
pub const BANNED: &str = "BANNED";
/// A passkey's approval waits for the code that the node has posted to its notification channel.
pub const CODE_REQUIRED: &str = "CODE_REQUIRED";
/// The notification channel has not taken the message with a confirmation code.
pub const CODE_UNDELIVERED: &str = "CODE_UNDELIVERED";
/// A change of the rules has a consequence that no operator of this trustee has accepted.
pub const CONSENT_REQUIRED: &str = "CONSENT_REQUIRED";
/// A form has reached the gateway from another site.
pub const CROSS_ORIGIN: &str = "CROSS_ORIGIN";
/// This trustee has declined the request.
pub const DECLINED: &str = "DECLINED";
/// A client of this trustee has declined another value under the same id.
pub const OTHER_VALUE_DECLINED: &str = "OTHER_VALUE_DECLINED";
/// An operator of this trustee has given the payment up.
pub const GIVEN_UP: &str = "GIVEN_UP";
/// A ballot with this id has been decided.
pub const ID_USED: &str = "ID_USED";
/// The node's version lacks the method.
pub const NODE_TOO_OLD: &str = "NODE_TOO_OLD";
/// The gateway gets no answer from the node.
pub const NODE_UNREACHABLE: &str = "NODE_UNREACHABLE";
/// The rules do not name this trustee.
pub const NOT_A_MEMBER: &str = "NOT_A_MEMBER";
/// The payment to repeat or replace has not failed.
pub const NOT_FAILED: &str = "NOT_FAILED";
/// The replicated log has not recorded the statement yet.
pub const NOT_RECORDED: &str = "NOT_RECORDED";
/// Somebody else has begun the payment run.
pub const NOT_YOUR_RUN: &str = "NOT_YOUR_RUN";
/// The approval that a confirmation code was for has ended.
pub const NO_PENDING_APPROVAL: &str = "NO_PENDING_APPROVAL";
/// The gateway has no such path.
pub const NO_SUCH_ROUTE: &str = "NO_SUCH_ROUTE";
/// Another account has claimed the id.
pub const OTHER_ACCOUNT: &str = "OTHER_ACCOUNT";
/// The client certificate belongs to another trustee's node.
pub const OTHER_NODES_CLIENT: &str = "OTHER_NODES_CLIENT";
/// The person must confirm the act with a passkey.
pub const PASSKEY_REQUIRED: &str = "PASSKEY_REQUIRED";
/// This trustee is paused.
pub const PAUSED: &str = "PAUSED";
/// The address book already has the payee.
pub const PAYEE_EXISTS: &str = "PAYEE_EXISTS";
/// This trustee's policy refuses the value.
pub const POLICY_REFUSED: &str = "POLICY_REFUSED";
/// The node needs a policy, and has no valid one.
pub const POLICY_UNUSABLE: &str = "POLICY_UNUSABLE";
/// Something has changed since the person's review.
pub const REVIEW_OUTDATED: &str = "REVIEW_OUTDATED";
/// This trustee has already voted for something else.
pub const SECOND_CHOICE: &str = "SECOND_CHOICE";
/// The person must sign in again.
pub const SESSION_ENDED: &str = "SESSION_ENDED";
/// What the passkey has signed is out of date.
pub const STALE_CHALLENGE: &str = "STALE_CHALLENGE";
/// The request has gone too far for the act to have an effect.
pub const TOO_LATE: &str = "TOO_LATE";
/// A person has left too many confirmation codes unused.
pub const TOO_MANY_CODES: &str = "TOO_MANY_CODES";
/// One message cannot describe all that a passkey has signed.
pub const TOO_MUCH_TO_CONFIRM: &str = "TOO_MUCH_TO_CONFIRM";
/// The trustee has no account with this name.
pub const UNKNOWN_ACCOUNT: &str = "UNKNOWN_ACCOUNT";
/// The account's address book has no such asset.
pub const UNKNOWN_ASSET: &str = "UNKNOWN_ASSET";
/// There is no such open request.
pub const UNKNOWN_REQUEST: &str = "UNKNOWN_REQUEST";
/// The account has no such id.
pub const UNKNOWN_TRANSACTION: &str = "UNKNOWN_TRANSACTION";
/// The cluster does not use the needed protocol version yet.
pub const UPGRADE_PENDING: &str = "UPGRADE_PENDING";
/// The client certificate's role does not allow the call.
pub const WRONG_ROLE: &str = "WRONG_ROLE";
/// The code is not that of the passkey or of the pending approval.
pub const WRONG_CODE: &str = "WRONG_CODE";
