//! Runs the conformance suite against the embedded log.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_log::embedded::Options;
use quorate_log::{Embedded, LogStore};
use quorate_protocol::Rules;
use rusqlite::Connection;
use tempfile::TempDir;

use crate::conformance::{Builder, Store, run_all};

struct Files;

struct File {
    directory: TempDir,
    rules: Arc<Rules>,
}

#[async_trait]
impl Builder for Files {
    async fn store(&self, rules: Arc<Rules>) -> Box<dyn Store> {
        let directory = tempfile::tempdir().expect("a directory");
        Box::new(File { directory, rules })
    }
}

#[async_trait]
impl Store for File {
    async fn handle(&self) -> Arc<dyn LogStore> {
        let path = self.directory.path().join("board.db");
        let opened = Embedded::open(path, &self.rules.cluster_id(), Options::default());
        Arc::new(opened.expect("the log opens"))
    }

    async fn restart(&self) {
        // There is no server to stop; `tests/crash.rs` kills whole processes.
    }

    async fn lose(&self, number: u64) {
        let file = Connection::open(self.directory.path().join("board.db")).expect("the file");
        let sql = "DELETE FROM segments WHERE number = ?1";
        file.execute(sql, [number.cast_signed()]).expect("a row");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conformance() {
    run_all(&Files).await;
}
