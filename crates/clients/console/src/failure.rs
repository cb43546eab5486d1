//! Defines [`Failure`], the error of every command. A failure has a message, advice on what to do
//! next, and an exit code that scripts rely on. This module also turns gRPC errors into failures.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;

use quorate_protocol::command;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::connection::Trouble;
use crate::reasons;

/// The exit codes, as `quorate --help` documents them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The request was refused, or the outcome is not the one that was asked for.
    Failed = 1,
    /// The command line, an input file or a configuration is wrong.
    Usage = 2,
    /// A node or store is unreachable or temporarily unavailable. It is safe to repeat the command.
    Unavailable = 3,
    /// There is no such transaction.
    NotFound = 4,
    /// The wait timed out. A vote that was recorded stays recorded.
    Deadline = 5,
    /// The proof is self-consistent, but no cluster id was given to check it against.
    Unpinned = 6,
    /// The command was stopped with Ctrl-C. Shells show the same code when that signal ends a
    /// process, so a script sees one code whether or not the command has cleaned up first.
    Interrupted = 130,
}

/// The documentation of [`Exit`], shown by `quorate --help`.
pub const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  the request was refused, or it failed
  2  the command line, an input file or the configuration is not valid
  3  a node or store is unavailable; it is safe to repeat the command
  4  the transaction was not found
  5  the wait timed out; a vote that was recorded stays recorded
  6  verify: the proof is self-consistent, but no --cluster-id was given";

/// Why a command failed.
#[derive(Clone, Debug)]
pub struct Failure(Box<Inner>);

#[derive(Clone, Debug)]
struct Inner {
    exit: Exit,
    message: String,
    hint: Option<String>,
    code: Option<Code>,
    reason: Option<String>,
    metadata: BTreeMap<String, String>,
    retry_after: Option<std::time::Duration>,
    trouble: Option<Trouble>,
    is_for_another_account: bool,
    is_warning: bool,
}

/// What a command returns.
pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    /// A failure with a message: lower-case, no full stop.
    pub fn new(exit: Exit, message: impl fmt::Display) -> Self {
        Self(Box::new(Inner {
            exit,
            message: message.to_string(),
            hint: None,
            code: None,
            reason: None,
            metadata: BTreeMap::new(),
            retry_after: None,
            trouble: None,
            is_for_another_account: false,
            is_warning: false,
        }))
    }

    /// A failure with exit code 1: the request was refused or has failed.
    pub fn failed(message: impl fmt::Display) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// The input is wrong.
    pub fn usage(message: impl fmt::Display) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// A node's configuration is not valid.
    pub fn bad_config(message: impl fmt::Display) -> Self {
        Self::usage(message).hint(
            "check the configuration. `quorate run --print-default-config` explains every key",
        )
    }

    /// The input is wrong, and the failure has a machine-readable reason.
    pub fn named(reason: &str, message: impl fmt::Display) -> Self {
        let mut failure = Self::usage(message);
        failure.0.reason = Some(reason.into());
        failure
    }

    /// The node obeys a stop that it could not publish. A script gets the same codes as for any
    /// answer that is not recorded, but a person must not read that the stop has failed.
    pub fn unpublished_stop(message: impl fmt::Display) -> Self {
        let mut failure = Self::named(reasons::NOT_RECORDED, message).ending(Exit::Unavailable);
        failure.0.code = Some(Code::Unavailable);
        failure.0.is_warning = true;
        failure
    }

    /// The word with which the terminal introduces the message.
    pub(crate) fn label(&self) -> &'static str {
        if self.0.is_warning {
            "warning"
        } else {
            "error"
        }
    }

    /// The same with another exit code.
    pub fn ending(mut self, exit: Exit) -> Self {
        self.0.exit = exit;
        self
    }

    /// Replaces the message, and keeps the reason and the exit code.
    pub fn reworded(mut self, message: String) -> Self {
        self.0.message = message;
        self
    }

    /// Names the account on which the failure has occurred, if the trustee runs several.
    pub fn on_account(mut self, account: Option<&str>) -> Self {
        if let Some(account) = account {
            self.0.message = format!("account {account}: {}", self.0.message);
            self.0.metadata.insert("account".into(), account.into());
        }
        self
    }

    /// Marks that this account lacks what the command asks about, and that another may have it.
    pub fn for_another_account(mut self) -> Self {
        self.0.is_for_another_account = true;
        self
    }

    /// Whether the account has answered that it lacks what the command asks about.
    pub fn is_absence(&self) -> bool {
        self.0.exit == Exit::NotFound || self.0.is_for_another_account
    }

    /// Whether nothing listens at the node's address.
    pub fn is_connection_refused(&self) -> bool {
        self.0.trouble == Some(Trouble::NothingListens)
    }

    /// Adds what to try next.
    pub fn hint(mut self, hint: impl fmt::Display) -> Self {
        self.0.hint = Some(hint.to_string());
        self
    }

    /// The failure for a deadline that passed locally before the node reported it. It looks the
    /// same as the node's own report.
    pub fn deadline() -> Self {
        let message = "the request timed out, and repeating it is safe. If it was a vote, the node \
             may have cast it or may still cast it, so do not pay in another way";
        let mut failure = Self::new(Exit::Deadline, message);
        failure.0.code = Some(Code::DeadlineExceeded);
        failure.0.reason = Some("DEADLINE_EXCEEDED".into());
        failure.0.hint = hint_of(Code::DeadlineExceeded, failure.reason(), None);
        failure
    }

    /// Converts a gRPC status, using its error details for the reason and the advice.
    pub fn from_status(status: &Status, endpoint: &str) -> Self {
        Self::from_status_on(status, endpoint, None)
    }

    /// The same for the node of an account, which the advice then names.
    pub fn from_status_on(status: &Status, endpoint: &str, account: Option<&str>) -> Self {
        if has_timed_out_here(status) {
            return Self::deadline();
        }
        let details = status.get_error_details();
        let info = details.error_info();
        let exit = exit_of(status.code());
        let mut failure = Self::new(exit, status.message());
        if status.message().is_empty() {
            failure.0.message = format!("{endpoint} answered {:?}", status.code());
        }
        failure.0.code = Some(status.code());
        failure.0.reason = info.map(|info| info.reason.clone());
        failure.0.metadata = info
            .map(|info| info.metadata.clone().into_iter().collect())
            .unwrap_or_default();
        if info.is_none() && is_connection_trouble(status.code()) {
            let cause = root_cause(status);
            failure.0.exit = Exit::Unavailable;
            failure.0.message = format!("cannot communicate with {endpoint}: {cause}");
            let trouble = Trouble::of(causes(status));
            failure.0.trouble = Some(trouble);
            failure.0.hint = Some(trouble.hint(endpoint));
            return failure;
        }
        failure.0.retry_after = details.retry_info().and_then(|retry| retry.retry_delay);
        let retry = failure.0.retry_after.map(|delay| {
            let ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
            format!(
                "repeat the same command in about {}",
                quorate_protocol::words::duration(ms)
            )
        });
        // Waiting alone does not end a ban, repair the replicated log or make room on a disk.
        let retry = retry.filter(|_| {
            !matches!(
                failure.reason(),
                Some(reasons::TOO_FEW_TRUSTEES | reasons::NOT_RECORDED | reasons::NO_ROOM)
            )
        });
        failure.0.hint = retry.or_else(|| hint_of(status.code(), failure.reason(), account));
        failure
    }

    /// How long the node has asked the client to wait before it repeats the call.
    pub fn retry_after(&self) -> Option<std::time::Duration> {
        self.0.retry_after
    }

    /// The stable reason that the node gave.
    pub fn reason(&self) -> Option<&str> {
        self.0.reason.as_deref()
    }

    /// The node's gRPC code, if a node answered.
    pub fn code(&self) -> Option<Code> {
        self.0.code
    }

    /// What went wrong.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// What to try next.
    pub fn advice(&self) -> Option<&str> {
        self.0.hint.as_deref()
    }

    /// The exit code.
    pub fn exit(&self) -> Exit {
        self.0.exit
    }

    /// The failure as JSON.
    pub fn to_json(&self) -> serde_json::Value {
        let inner = &self.0;
        serde_json::json!({
            "exit_code": inner.exit as u8,
            "code": inner.code.map(code_name),
            "reason": inner.reason,
            "message": inner.message,
            "hint": inner.hint,
            "metadata": inner.metadata,
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)?;
        match &self.0.reason {
            Some(reason) => write!(f, " ({reason})"),
            None => Ok(()),
        }
    }
}

impl Error for Failure {}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::failed(format!("{error:#}"))
    }
}

/// A gRPC code as the specification spells it.
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

fn exit_of(code: Code) -> Exit {
    match code {
        Code::InvalidArgument | Code::OutOfRange => Exit::Usage,
        Code::Unavailable | Code::ResourceExhausted => Exit::Unavailable,
        Code::NotFound => Exit::NotFound,
        Code::DeadlineExceeded => Exit::Deadline,
        _ => Exit::Failed,
    }
}

/// Whether the client itself gave up when the deadline passed. The transport reports this as a
/// cancellation.
fn has_timed_out_here(status: &Status) -> bool {
    causes(status).any(|cause| cause.is::<tonic::TimeoutExpired>())
}

/// What led to it, the nearest first.
fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |&cause| cause.source())
}

/// In TLS 1.3, a client learns only at its first call that it was refused, with any of these codes.
fn is_connection_trouble(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown | Code::Unavailable | Code::Cancelled | Code::Internal
    )
}

fn root_cause(status: &Status) -> String {
    let root = causes(status).last();
    root.map_or_else(|| status.message().to_owned(), ToString::to_string)
}

fn hint_of(code: Code, reason: Option<&str>, account: Option<&str>) -> Option<String> {
    let hint: &str = match (code, reason) {
        (Code::FailedPrecondition, Some(reasons::SECOND_CHOICE)) => {
            "see the first vote with `quorate status ID`. A vote cannot be changed. The command \
             `test-byzantine` shows what happens to a trustee that signs two different votes"
        }
        (Code::FailedPrecondition, Some(reasons::BALLOT_CLOSED)) => {
            "check the ballot with `quorate status ID`. If it is SUBMITTED or CONFIRMED, its \
             payment or change has been made or may still be made, so never vote for it again. \
             Otherwise that command says whether it may be repeated"
        }
        (Code::FailedPrecondition, Some(reasons::WRONG_CLUSTER)) => {
            "see the context's ports with `quorate config get-contexts`, and compare the cluster ids \
             with the other trustees before you change one"
        }
        (_, Some(reasons::OTHER_ACCOUNT)) => &format!(
            "check on which account the invoice is to be paid. If other trustees have voted on it \
             here, abstain with {}, so that you are not marked silent",
            command!(on account, "quorate vote ID --abstain")
        ),
        (_, Some(reasons::TOO_FEW_TRUSTEES)) => {
            "see who is banned with `quorate reputation`. After a ban has been lifted, repeat \
             this vote with the same tx_id"
        }
        (_, Some(reasons::NOT_RECORDED)) => {
            "run `quorate doctor` and fix what it names. Then check with `quorate status`, or \
             repeat the command"
        }
        (_, Some(reasons::NO_ROOM)) => {
            "ask the node's operator to make room on the disk that `quorate doctor` names, and \
             then repeat the same command"
        }
        (Code::NotFound, _) => {
            "`quorate list` shows the known ballots, and `quorate inbox --all` the open requests"
        }
        (_, Some(reasons::BANNED)) => &format!(
            "see the reason for the ban with `quorate violations`. To lift it, t trustees must \
             run {}",
            command!(on account, "quorate unban NODE_ID")
        ),
        (_, Some(reasons::NOT_A_MEMBER)) => {
            "see how the trustees have changed with `quorate rules show --history`"
        }
        (_, Some(reasons::WRONG_ROLE)) => {
            "use a certificate with the role that the message names. Create an operator \
             certificate with `quorate certs issue --role operator --node-id ID --name NAME --dir \
             DIR`, and add it to a context with `quorate config set-context NAME \
             --operator-cert FILE --operator-key FILE`"
        }
        (Code::PermissionDenied | Code::Unauthenticated, _) => {
            "use a client certificate from this node's own trustee. `quorate certs show FILE` \
             shows a certificate's role, and `quorate config get-contexts` lists the configured \
             certificates"
        }
        (Code::DeadlineExceeded, _) => {
            "follow the ballot with `quorate watch`, or repeat the same command with a longer \
             --timeout"
        }
        (Code::Unavailable | Code::ResourceExhausted, _) => {
            "repeat the same command, which is always safe"
        }
        (Code::Internal, _) => {
            "search the node's log output for the id in this message to find the details"
        }
        _ => return None,
    };
    Some(hint.into())
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    #[test]
    fn a_refusal_keeps_reason_and_code() {
        let mut details = ErrorDetails::new();
        details.set_error_info(
            "SECOND_CHOICE",
            "quorate.dev",
            [("first".into(), "1".into())],
        );
        let status = Status::with_error_details(Code::FailedPrecondition, "chose 1", details);
        let failure = Failure::from_status(&status, "node:1");
        assert_eq!(failure.exit(), Exit::Failed);
        assert_eq!(failure.reason(), Some("SECOND_CHOICE"));
        assert!(failure.advice().unwrap().contains("test-byzantine"));
        let json = failure.to_json();
        assert_eq!(json["code"], "FAILED_PRECONDITION");
        assert_eq!(json["metadata"]["first"], "1");
    }

    /// A trustee that votes late on a decided ballot must not be advised to pay it again.
    #[test]
    fn nobody_is_told_to_pay_again_what_is_paid() {
        let hint = hint_of(Code::FailedPrecondition, Some("BALLOT_CLOSED"), None).unwrap();
        assert!(hint.contains("CONFIRMED") && hint.contains("never vote"));
    }

    #[test]
    fn waiting_is_not_the_advice_for_a_full_disk() {
        for (reason, words) in [("NO_ROOM", "make room"), ("STARTING", "in about")] {
            let mut details = ErrorDetails::new();
            details.set_error_info(reason, "quorate.dev", std::collections::HashMap::new());
            details.set_retry_info(Some(std::time::Duration::from_secs(1)));
            let status = Status::with_error_details(Code::Unavailable, "refused", details);
            let failure = Failure::from_status(&status, "node:1");
            assert!(failure.advice().unwrap().contains(words), "{reason}");
        }
    }

    #[test]
    fn codes_become_exit_codes() {
        for (code, exit) in [
            (Code::InvalidArgument, Exit::Usage),
            (Code::NotFound, Exit::NotFound),
            (Code::DeadlineExceeded, Exit::Deadline),
            (Code::ResourceExhausted, Exit::Unavailable),
            (Code::Unavailable, Exit::Unavailable),
            (Code::PermissionDenied, Exit::Failed),
        ] {
            let failure = Failure::from_status(&Status::new(code, "x"), "node:1");
            assert_eq!(failure.exit(), exit, "{code:?}");
        }
    }

    #[test]
    fn a_deadline_is_the_same_whoever_sees_it_pass_first() {
        let here = Status::from_error(Box::new(tonic::TimeoutExpired(())));
        let failure = Failure::from_status(&here, "node:1");
        assert_eq!(failure.exit(), Exit::Deadline, "{failure}");
        assert_eq!(failure.code(), Some(Code::DeadlineExceeded));
        assert_eq!(failure.reason(), Some("DEADLINE_EXCEEDED"));
        assert!(failure.advice().unwrap().contains("--timeout"));
        assert!(failure.to_string().contains("do not pay in another way"));
    }

    #[test]
    fn advice_that_changes_something_names_the_account() {
        for reason in [reasons::BANNED, reasons::OTHER_ACCOUNT] {
            let hint = hint_of(Code::FailedPrecondition, Some(reason), Some("sol")).unwrap();
            assert!(hint.contains(" --account sol`"), "{hint}");
        }
    }

    #[test]
    fn every_exit_code_is_documented() {
        for exit in [
            Exit::Failed,
            Exit::Usage,
            Exit::Unavailable,
            Exit::NotFound,
            Exit::Deadline,
            Exit::Unpinned,
        ] {
            assert!(EXIT_CODES.contains(&format!("\n  {}  ", exit as u8)));
        }
    }
}
