//! Regularly compares a node's key files with the keys in its memory, and raises the alert.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_crypto::file;
use quorate_protocol::chain_key::ChainKey;

use super::alerts::{Alerts, Found, Lasting, Name};
use super::metrics::Meter;
use crate::shared::keys::KeyConditions;
use crate::shared::ticks;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Repeats the check for as long as the node runs.
pub async fn watch(keys: KeyConditions, data_dir: PathBuf, meter: Arc<Meter>, alerts: Arc<Alerts>) {
    let mut lasting = Lasting::new(alerts.clone());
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
        let alert = (!problems.is_empty()).then(|| Found {
            name: Name::KeyFileChanged,
            about: alerts.this_node(),
            detail: problems.join("; "),
            // A program that rewrites the file can leave it empty for a moment.
            after: CHECK_EVERY,
        });
        lasting.now(Instant::now(), Vec::from_iter(alert));
        tokio::time::sleep(ticks::until_next(CHECK_EVERY)).await;
    }
}

/// The warnings for `/ready`. The node stays ready, because it can still sign.
pub fn warnings(keys: &KeyConditions) -> impl Iterator<Item = (&'static str, String)> {
    let problems = keys.files.problems().into_iter();
    problems.map(|problem| (Name::KeyFileChanged.word(), problem))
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
