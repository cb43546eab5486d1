//! The error of a call.

use std::time::Duration;

use tonic::Status;
use tonic_types::StatusExt as _;

/// Why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The node refused the call, or the connection failed.
    #[error(transparent)]
    Status(#[from] Status),
    /// The node did not answer within this timeout. The call may still have taken effect.
    #[error("the node has not answered within {} s", .0.as_secs())]
    NoAnswer(Duration),
}

impl Error {
    /// The node's stable reason, such as `SECOND_CHOICE`, or `None` if the node did not answer.
    pub fn reason(&self) -> Option<String> {
        match self {
            Self::Status(status) => status.get_details_error_info().map(|info| info.reason),
            Self::NoAnswer(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;
    use tonic_types::ErrorDetails;

    use super::*;

    #[test]
    fn only_an_answer_of_the_node_has_a_reason() {
        let details = ErrorDetails::with_error_info("SECOND_CHOICE", "quorate.dev", []);
        let refusal = Status::with_error_details(Code::FailedPrecondition, "", details);
        assert_eq!(
            Error::from(refusal).reason().as_deref(),
            Some("SECOND_CHOICE")
        );
        assert_eq!(Error::from(Status::unavailable("")).reason(), None);
    }
}
