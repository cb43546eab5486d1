//! Prints the notes of the replicated log in their agreed order.
//!
//! The notes are read from the node's files, one page at a time and always from the first segment.
//! Every node therefore numbers them alike, and nothing queues up for a slow terminal.

use std::io::IsTerminal as _;

use prost::Message as _;
use quorate_log::LogStore as _;
use quorate_log::pbft::Pbft;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{LogBatch, LogMessages, Segment};
use tokio_util::sync::CancellationToken;

use crate::output::{Out, is_closed};

/// Prints notes as they are committed. After `quit`, it still prints those that the node has.
pub(super) async fn follow(pbft: &Pbft, quit: &CancellationToken, out: Out) -> anyhow::Result<()> {
    let (mut heads, mut next, mut count, mut last) = (pbft.watch(), 1, 0, None::<u64>);
    while !is_closed() && last.is_none_or(|last| next <= last) {
        if last.is_none() && quit.is_cancelled() {
            last = Some(pbft.status().unwrap_or_default().number);
        }
        let (first, page) = (next, pbft.read(next).await?);
        next += page.len() as u64;
        if !page.is_empty() {
            count = tokio::task::spawn_blocking(move || print(&page, first, count, out)).await??;
        } else if last.is_some() {
            break;
        } else {
            tokio::select! { _ = heads.changed() => {}, () = quit.cancelled() => {} }
        }
    }
    Ok(())
}

/// Prints the segments from number `first` on, which follow `count` notes. Returns the new count.
fn print(page: &[Vec<u8>], first: u64, mut count: u64, out: Out) -> anyhow::Result<u64> {
    let (erase, prompt) = match out.is_live() && std::io::stdin().is_terminal() {
        true => ("\r\x1b[K", "> "),
        false => ("", ""),
    };
    let show = |line: String| out.raw(&format!("{erase}{line}\n{prompt}"));
    for (number, segment) in (first..).zip(page) {
        for batch in Segment::decode(&segment[..])?.batches {
            let batch = LogBatch::decode(&batch[..]);
            let Ok(batch) = batch.and_then(|it| LogMessages::decode(&it.messages[..])) else {
                show(format!("segment {number} contains a malformed batch"));
                continue;
            };
            for message in batch.messages {
                if let Some(Said::Note(note)) = message.said {
                    count += 1;
                    show(format!("note {count} (segment {number}): {}", text(&note)));
                }
            }
        }
    }
    Ok(count)
}

/// Escapes whatever a terminal would obey or hide. Quotation marks stay as they are.
fn text(note: &[u8]) -> String {
    let mut text = String::new();
    for chunk in note.utf8_chunks() {
        text.extend(chunk.valid().escape_debug());
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text.replace("\\'", "'").replace("\\\"", "\"")
}
