//! Regularly compares a node's key files with the keys in its memory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_crypto::file;
use quorate_protocol::chain_key::ChainKey;

use super::conditions::{Condition, Finding};
use super::metrics::Meter;
use crate::shared::keys::KeyConditions;
use crate::shared::ticks;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Repeats the check for as long as the node runs.
pub async fn watch(keys: KeyConditions, data_dir: PathBuf, meter: Arc<Meter>) {
    loop {
        let keys = keys.clone();
        let record = data_dir.join(quorate_files::WALLET_ADDRESS);
        let checked = tokio::task::spawn_blocking(move || {
            record_wallet(&record, keys.wallet.as_ref());
            keys.files.check();
            keys.files.problems()
        });
        // This fails only when the node is stopping.
        let Ok(problems) = checked.await else { return };
        meter.key_files_changed.set(problems.len() as f64);
        tokio::time::sleep(ticks::until_next(CHECK_EVERY)).await;
    }
}

/// What the last check has found.
pub fn findings(keys: &KeyConditions) -> impl Iterator<Item = Finding> {
    let problems = keys.files.problems().into_iter();
    problems.map(|problem| Finding::new(Condition::KeyFileChanged, problem))
}

/// Ignores failures, because the next round tries again, and a failing disk has its own alert.
fn record_wallet(path: &Path, wallet: Option<&ChainKey>) {
    let Some(wallet) = wallet else {
        let _ = std::fs::remove_file(path);
        return;
    };
    let line = format!("{wallet}\n");
    if !file::read_text(path).is_ok_and(|recorded| recorded == line) {
        let _ = file::write_atomic(path, line.as_bytes(), file::PUBLIC);
    }
}
