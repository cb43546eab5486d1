//! Restores segments that the store has lost, from this node's own replica of the log.

use std::collections::VecDeque;

use quorate_engine::Written;
use quorate_log::{LogStore, StoreError};

use crate::record::journal::{JournalError, SharedJournal};

/// The store or this node's replica has failed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// This node's journal has failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Makes the store match this node's segments. Differing segments are overwritten up to
/// `held`, and missing ones are appended. Returns how many segments were written.
pub async fn put_back(
    store: &dyn LogStore,
    journal: SharedJournal,
    held: u64,
) -> Result<usize, LogError> {
    let floor = journal.run(|journal| journal.floor()).await?;
    let (mut next, mut done) = (floor, 0);
    loop {
        let own = journal.run(move |journal| journal.segments(next)).await?;
        if own.is_empty() {
            return Ok(done);
        }
        let mut there = VecDeque::new();
        for segment in own {
            if there.is_empty() {
                there = match store.read(next).await {
                    // Another node's floor is higher.
                    Err(StoreError::Compacted { first }) => {
                        next = first;
                        break;
                    }
                    read => read?.into(),
                };
            }
            let begins = next == floor && floor > 1;
            match there.pop_front() {
                Some(there) if there == segment => {}
                // A gap, or the end, where others may be writing.
                None if !begins => match store.append(next, segment).await? {
                    Written::Here => done += 1,
                    _ => return Ok(done),
                },
                // The store has another branch, and it is not known yet which one is right.
                Some(_) if !begins && next > held => return Ok(done),
                _ => {
                    store.put_back(next, vec![segment]).await?;
                    done += 1;
                }
            }
            if begins {
                // An older copy may have a part of what lay before: that would be a gap.
                store.compact(floor).await?;
            }
            next += 1;
        }
    }
}
