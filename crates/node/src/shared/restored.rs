//! Keeps a restored trustee paused until an operator has checked its revocations and its policy.
//!
//! The confirmation is the removal of a file on the node's machine. It is not a call, because the
//! backup may have revived a revoked operator's TLS certificate.

use std::path::Path;

use quorate_engine::{OperatorAct, Reject};

/// The file in `data_dir` that exists from a restore until its confirmation.
pub const UNCONFIRMED: &str = "restore-unconfirmed";

/// Why the trustee is paused, and how the pause ends.
pub(crate) const WHY: &str = "this trustee was restored from a backup, which can revive a revoked \
    TLS certificate, a gateway's old token, a looser policy or a removed payee (see `quorate \
    addresses --proposed`). Check these, and then run `quorate resume --config FILE \
    --revocations-checked --policy-checked` on the node's machine";

/// Whether the act would end the pause of an unconfirmed restore.
pub(crate) fn forbids(data_dir: &Path, act: &OperatorAct) -> bool {
    matches!(act, OperatorAct::Pause(None))
        && data_dir.join(UNCONFIRMED).try_exists().unwrap_or(true)
}

pub(crate) fn refusal() -> Reject {
    Reject::Policy {
        reason: "PAUSED",
        why: WHY.to_owned(),
    }
}
