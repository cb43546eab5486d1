//! Reads and writes `watcher-NAME.cursor`, which holds everything that a watcher must not forget.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_chain::source::{SourceBlock, SourcePlace};
use quorate_crypto::file;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Mutex;

use super::{Failure, Unfinished, Watcher};

/// With so many transactions set aside, the endpoints are at fault, and the cursor waits.
const MOST_ASIDE: usize = 5_000;

#[derive(Clone, Default, PartialEq)]
pub(super) struct Cursor {
    /// The last block whose events are all in the replicated log or set aside.
    pub(super) read: Option<SourceBlock>,
    /// The first block that has not been listed twice.
    pub(super) relist_from: u64,
    pub(super) aside: BTreeSet<SourcePlace>,
    /// Whether any event could be paid. It is `None` until an event is found.
    pub(super) payable: Option<bool>,
}

/// Earlier versions wrote only the first two fields.
#[derive(Deserialize)]
struct Stored {
    selection: String,
    block: Option<Block>,
    relist_from: Option<u64>,
    #[serde(default)]
    aside: Vec<(u64, Option<Hex<32>>)>,
    payable: Option<bool>,
}

#[derive(Deserialize)]
struct Block {
    number: Hex<8>,
    hash: Hex<32>,
}

/// `0x` and the hexadecimal digits of N bytes, which may lack their leading zeros.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Hex<const N: usize>([u8; N]);

impl<const N: usize> TryFrom<String> for Hex<N> {
    type Error = hex::FromHexError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let digits = format!("{:0>1$}", text.trim_start_matches("0x"), 2 * N);
        let mut bytes = [0; N];
        hex::decode_to_slice(digits, &mut bytes).map(|()| Self(bytes))
    }
}

fn data(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

/// The file is read for every use, so that an operator can delete it while the node runs.
pub(super) struct CursorFile {
    path: PathBuf,
    selection: String,
    writing: Mutex<()>,
}

impl CursorFile {
    pub(super) fn of(watcher: &Watcher, data_dir: &Path) -> Self {
        Self {
            path: data_dir
                .join(quorate_files::WATCHER_CURSOR.with(&watcher.name.replace(':', "-"))),
            selection: watcher.source.selection(),
            writing: Mutex::default(),
        }
    }

    pub(super) async fn read(&self) -> Result<Cursor, String> {
        let stored = match tokio::fs::read(&self.path).await {
            Ok(bytes) => serde_json::from_slice::<Stored>(&bytes).map_err(|it| it.to_string()),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Cursor::default()),
            Err(error) => Err(error.to_string()),
        };
        let stored = stored.map_err(|why| {
            format!(
                "{} cannot be read: {why}. If you delete it, the watcher reads all blocks again, \
                 and skips the events that are paid",
                self.path.display()
            )
        })?;
        if stored.selection != self.selection {
            return Ok(Cursor::default());
        }
        let read = stored.block.map(|it| SourceBlock {
            number: u64::from_be_bytes(it.number.0),
            hash: it.hash.0,
        });
        let next = read.map_or(0, |it| it.number.saturating_add(1));
        let aside = stored.aside.into_iter().map(|(block, hash)| SourcePlace {
            block,
            transaction: hash.map(|it| it.0),
        });
        Ok(Cursor {
            read,
            relist_from: stored.relist_from.unwrap_or(next).min(next),
            aside: aside.collect(),
            payable: stored.payable,
        })
    }

    pub(super) async fn set_aside(&self, unfinished: &Unfinished) -> Result<(), Failure> {
        if !unfinished.is_empty() && self.read().await?.aside.len() >= MOST_ASIDE {
            return Err(format!("it cannot set aside more than {MOST_ASIDE} transactions").into());
        }
        self.update(|it| it.aside.extend(unfinished.keys())).await
    }

    /// Makes a change durable.
    pub(super) async fn update(&self, change: impl FnOnce(&mut Cursor)) -> Result<(), Failure> {
        let _turn = self.writing.lock().await;
        let before = self.read().await?;
        let mut cursor = before.clone();
        change(&mut cursor);
        if cursor == before {
            return Ok(());
        }
        let aside: Vec<_> = cursor
            .aside
            .iter()
            .map(|it| (it.block, it.transaction.map(|it| data(&it))))
            .collect();
        let block = cursor
            .read
            .map(|it| json!({ "number": format!("{:#x}", it.number), "hash": data(&it.hash) }));
        let text = json!({
            "selection": self.selection,
            "block": block,
            "relist_from": cursor.relist_from,
            "aside": aside,
            "payable": cursor.payable,
        });
        let (path, text) = (self.path.clone(), format!("{text}\n"));
        let write = move || file::write_atomic(&path, text.as_bytes(), file::PUBLIC);
        Ok(tokio::task::spawn_blocking(write).await??)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nothing_more_is_set_aside_after_5000_transactions() {
        let dir = tempfile::tempdir().unwrap();
        let file = CursorFile {
            path: dir.path().join("cursor"),
            selection: String::new(),
            writing: Mutex::default(),
        };
        let add = async |blocks: std::ops::Range<u64>| {
            let transaction = None;
            let places = blocks.map(|block| (SourcePlace { block, transaction }, String::new()));
            file.set_aside(&places.collect()).await
        };
        add(0..4_999).await.unwrap();
        add(4_999..5_000).await.unwrap();
        let refused = add(5_000..5_001).await.unwrap_err().to_string();
        assert!(refused.contains("more than 5000"), "{refused}");
        assert_eq!(file.read().await.unwrap().aside.len(), 5_000);
        // Blocks without a failure still pass, and a successful retry makes room.
        file.set_aside(&Unfinished::new()).await.unwrap();
        file.update(|it| it.aside.retain(|it| it.block > 0))
            .await
            .unwrap();
        add(5_000..5_001).await.unwrap();
    }
}
