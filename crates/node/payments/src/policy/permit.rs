//! Lets whoever may edit the policy allow one change of the rules, with a file beside the policy. The
//! node only reads that file.
//!
//! A permit becomes the policy's first rule. That rule matches one client, whose name is made of the
//! ballot and the digest. No TLS certificate can have that name, and the node gives it only to a
//! vote for exactly that digest in that ballot. The digest covers the preceding rules, so it fits
//! one epoch of one account.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_engine::Engine;
use quorate_engine::policy::{Kind, Rule, Verdict};
use quorate_protocol::{RulesDigest, TxId, Value};

/// While a permit lasts, the node does not abstain by itself from other changes. So it must end even
/// if nobody removes its file.
const LIFETIME_MS: u64 = 120_000;

const STICKY: u32 = 0o1000;

/// The permit's file, given that of the policy.
pub fn path(policy: &Path) -> PathBuf {
    let name = policy.file_name().unwrap_or_default().to_string_lossy();
    policy.with_file_name(quorate_files::PERMIT.with(&name))
}

/// The content of a permit that is written at this time.
pub fn text(tx_id: &TxId, digest: RulesDigest, now_ms: u64) -> String {
    format!("{tx_id} {digest} {}\n", now_ms + LIFETIME_MS)
}

fn name(tx_id: &TxId, digest: &[u8]) -> String {
    format!("permit:{tx_id}:{}", hex::encode(digest))
}

/// The rule for the permit beside a policy, if there is a valid one.
pub(super) fn rule(policy: &Path) -> Option<Rule> {
    let path = path(policy);
    let file = path.symlink_metadata().ok().filter(|it| it.is_file())?;
    // Whoever can create a file can also replace the policy, except in a directory like /tmp.
    let is_shared = path.with_file_name(".").metadata().ok()?.mode() & STICKY != 0;
    if is_shared && ![0, policy.metadata().ok()?.uid()].contains(&file.uid()) {
        return None;
    }
    let text = quorate_crypto::file::read_text(&path).ok()?;
    let [tx_id, digest, until_ms] = Vec::from_iter(text.split_whitespace())[..] else {
        return None;
    };
    Some(Rule {
        name: format!("--allow for {tx_id}, by user id {}", file.uid()),
        verdict: Verdict::Allow,
        kind: Some(Kind::Rules),
        clients: Some([name(&TxId::new(tx_id).ok()?, &hex::decode(digest).ok()?)].into()),
        until_ms: Some(until_ms.parse().ok()?),
        ..Rule::default()
    })
}

/// The client as which the policy judges a vote, if a permit covers the vote.
pub fn client(engine: &Engine, tx_id: &TxId, value: &Value, now_ms: u64) -> Option<String> {
    let Value::Data(digest) = value else {
        return None;
    };
    let first = engine.policy()?.rules.first();
    let rule = first.filter(|it| it.until_ms > Some(now_ms))?;
    rule.clients.as_ref()?.get(&name(tx_id, digest)).cloned()
}
