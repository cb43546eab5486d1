//! Keeps a restored trustee paused until an operator has checked its revocations and its policy.
//!
//! The confirmation is the removal of a file on the node's machine. It is not a call, because the
//! backup may have revived a revoked operator's TLS certificate.

use std::path::Path;

use quorate_engine::{Engine, OperatorAct, Reject};
use quorate_protocol::command;

/// What an operator must check.
fn risks(account: Option<&str>) -> String {
    format!(
        "this trustee was restored from a backup, which can revive a revoked TLS certificate, a \
         gateway's old token, a looser policy or a removed payee (see {})",
        command!(on account, "quorate addresses --proposed"),
    )
}

/// Why the trustee is paused, and how the pause ends.
pub fn why(account: Option<&str>) -> String {
    format!(
        "{}. Check these, and then run {} on the node's machine",
        risks(account),
        Engine::confirm_restore_command(account)
    )
}

/// Whether the act would end or loosen a stop before a restore is confirmed.
pub fn forbids(data_dir: &Path, act: &OperatorAct) -> bool {
    matches!(
        act,
        OperatorAct::Pause(None)
            | OperatorAct::LetThrough { .. }
            | OperatorAct::OverruleGiveUp { .. }
    ) && data_dir
        .join(quorate_files::RESTORE_UNCONFIRMED)
        .try_exists()
        .unwrap_or(true)
}

/// The refusal of an act that must wait until a restore is confirmed.
pub fn refusal(data_dir: &Path, account: Option<&str>, act: &OperatorAct) -> Reject {
    let marker = data_dir.join(quorate_files::RESTORE_UNCONFIRMED);
    let why = match marker.try_exists() {
        // This operator may be removing a stolen key, and must stay paused for that.
        Ok(_) if matches!(act, OperatorAct::LetThrough { .. }) => format!(
            "{}. Do not resume, because that would release all SUBMITTED payments. Check these, run \
             {}, delete {} on the node's machine, and then repeat this command",
            risks(account),
            command!(on account, "quorate pause"),
            marker.display()
        ),
        Ok(_) => why(account),
        Err(error) => format!(
            "nothing was done, because the node cannot check whether {} exists: {error}. Check the disk",
            marker.display()
        ),
    };
    Reject::Policy {
        reason: "PAUSED",
        why,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_lets_a_change_through_is_not_told_to_resume() {
        let act = OperatorAct::LetThrough {
            digest: quorate_protocol::RulesDigest([0; 32]),
            let_pay: Vec::new(),
        };
        let advice = refusal(".".as_ref(), None, &act).to_string();
        assert!(!advice.contains("quorate resume"), "{advice}");
        assert!(advice.contains("restore-unconfirmed"), "{advice}");
    }

    #[test]
    fn both_commands_after_a_restore_name_the_account() {
        let advice = refusal(".".as_ref(), Some("sol"), &OperatorAct::Pause(None)).to_string();
        assert!(advice.contains("--proposed --account sol`"), "{advice}");
        assert!(
            advice.contains("--policy-checked --account sol`"),
            "{advice}"
        );
    }
}
