//! Says for every command what it does on a trustee that runs several accounts.

use super::{Cli, Command};
use crate::scope::Scope;

impl Cli {
    /// The match has no catch-all, so that the author of a new command must decide.
    pub(crate) fn scope(&self) -> Scope {
        match &self.command {
            Command::Request(_)
            | Command::Approve(_)
            | Command::Decline(_)
            | Command::Withdraw(_)
            | Command::Cancel(_)
            | Command::Vote(_)
            | Command::Ban(_)
            | Command::Unban(_)
            | Command::Send(_)
            | Command::Benchmark(_)
            | Command::LogLevel(_)
            | Command::Drain(_)
            | Command::Gc(_)
            | Command::Reconcile(_)
            | Command::Cluster(_) => Scope::OneAccount,

            Command::Status(_)
            | Command::Export(_)
            | Command::Trace(_)
            | Command::Info(_)
            | Command::Peers(_)
            | Command::Reputation(_)
            | Command::Violations(_)
            | Command::Monitor(_)
            | Command::Doctor(_)
            | Command::People(_)
            | Command::Pause(_)
            | Command::Ui(_)
            | Command::Gateway(_)
            | Command::Backup(_) => Scope::AllAccounts,

            Command::Setup(_)
            | Command::Run(_)
            | Command::DryRun(_)
            | Command::Verify(_)
            | Command::Restore(_)
            | Command::Certs(_)
            | Command::Safe(_)
            | Command::Keygen(_)
            | Command::Config(_)
            | Command::Completions(_)
            | Command::Man(_)
            | Command::Surface(_)
            | Command::Version(_) => Scope::NoAccount,
            #[cfg(feature = "lab")]
            Command::Lab(_) => Scope::NoAccount,

            Command::Addresses(args) => args.scope(),
            Command::Audit(args) => args.scope(),
            Command::Certificate(args) => args.scope(),
            Command::Chain(args) => args.scope(),
            Command::GiveUp(args) => args.scope(),
            Command::Inbox(args) => args.scope(),
            Command::List(args) => args.scope(),
            Command::Policy(args) => args.scope(),
            Command::Resume(args) => args.scope(),
            Command::Rules(args) => args.scope(),
            Command::Watch(args) => args.scope(),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn an_argument_can_decide_whether_an_account_is_needed() {
        let scope = |line: &str| Cli::parse_from(format!("q {line}").split(' ')).scope();
        for (all, one) in [
            ("give-up a --dry-run", "give-up a"),
            ("addresses --stop a", "addresses --import a"),
            ("resume --all-accounts", "resume"),
            ("list", "list --page-token a"),
            ("inbox", "inbox --page-token a"),
            ("watch --from 1", "watch --from 2"),
            ("chain check", "chain create --account a"),
        ] {
            assert_eq!(scope(all), Scope::AllAccounts, "{all}");
            assert_eq!(scope(one), Scope::OneAccount, "{one}");
        }
    }
}
