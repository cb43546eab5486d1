//! Defines which accounts a command can concern.

use crate::failure::Failure;
use crate::reasons;

/// Which of a trustee's accounts a command concerns, unless its command line names one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The command needs `--account` or `--config`, because a guess could pay on the wrong chain.
    OneAccount,
    /// The command only reads, or it acts on the whole trustee.
    AllAccounts,
    /// The command concerns no account, or only that of the files that it is given.
    NoAccount,
}

impl Scope {
    /// The scope of a command that covers all accounts unless an argument ties it to one.
    pub(crate) fn all_unless(needs_one_account: bool) -> Self {
        if needs_one_account {
            Self::OneAccount
        } else {
            Self::AllAccounts
        }
    }

    /// Says why this command needs an account, although others work without one.
    pub(crate) fn explain(self, failure: Failure) -> Failure {
        if self != Self::OneAccount || failure.reason() != Some(reasons::ACCOUNT_REQUIRED) {
            return failure;
        }
        let hint = format!(
            "{}. This command never guesses which account you mean",
            failure.advice().unwrap_or_default()
        );
        failure.hint(hint)
    }
}
