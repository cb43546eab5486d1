//! Fetches segments from peers when the store does not provide them.
//!
//! The digest at the end of the missing range is known, either from the store's first
//! segment or from signed heads. Pages are therefore fetched from newest to oldest, and
//! each is verified when it arrives, so a dishonest peer can only waste its turn. The pages
//! wait in a temporary file until the oldest one has arrived.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use prost::Message as _;
use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_log::meter::Meter;
use quorate_node_common::config::PeerAddress;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::{ReadLogRequest, ReadLogResponse};

use crate::peers::dialler::Dialler;

/// How long a peer is listened to before it is the next one's turn. A turn ends only between two
/// pages, so that no page is fetched twice.
const SHORTEST_TURN: Duration = Duration::from_secs(5);
const LONGEST_TURN: Duration = Duration::from_secs(20);

/// Each so many bytes add a millisecond to a turn, so that fast peers get most of the time.
const FAST_BYTES_PER_MS: u64 = 1_000;

/// How long a page may take to begin, and how long it may keep arriving.
const PATIENCE: Duration = Duration::from_secs(10);
const LONGEST_PAGE: Duration = Duration::from_secs(60);

/// The longest that one peer can take, from the dial to the end of its last page.
pub(crate) const TURN: Duration = Duration::from_secs(100);

const TURN_IS_OVER: &str = "the peer did not send them all within its turn";
const STALLED: &str = "the peer has stopped sending, or sends less than 32 kbit/s";

/// Segments on their way from peers to the engine.
pub(crate) struct Download {
    /// The oldest segment that is wanted.
    first: u64,
    /// The newest that is still missing, and the digest that it must give.
    missing: Head,
    /// Has no name, so a crash leaves nothing behind.
    file: File,
    /// Where each page ends in it, the newest first.
    ends: Vec<u64>,
}

impl Download {
    /// Of the segments from `first` up to a head.
    pub(crate) fn new(data_dir: &Path, first: u64, missing: Head) -> io::Result<Self> {
        let file = tempfile::tempfile_in(data_dir)?;
        Ok(Self {
            first,
            missing,
            file,
            ends: Vec::new(),
        })
    }

    /// The head that precedes the segments fetched so far.
    pub(crate) fn begins(&self) -> Head {
        self.missing
    }

    /// How many segments are still missing.
    pub(crate) fn left(&self) -> u64 {
        (self.missing.number + 1).saturating_sub(self.first)
    }

    /// Fetches pages from one peer until its turn ends. An error says why some are still
    /// missing.
    pub(crate) async fn ask(
        &mut self,
        dialler: &Dialler,
        peer: &PeerAddress,
    ) -> Result<(), String> {
        let turn = async {
            let dialled = dialler.connect_once(peer).await?;
            let _hang_up = dialled.peer.cancel.clone().drop_guard();
            let request = ReadLogRequest {
                first: self.first,
                last: self.missing.number,
            };
            let said = |status: tonic::Status| format!("{:.200}", status.message());
            let meter = Meter::default();
            let mut client = VoteServiceClient::new(meter.channel(dialled.channel));
            let pages = tokio::time::timeout(PATIENCE, client.read_log(request)).await;
            let mut pages = pages.map_err(|_| STALLED)?.map_err(said)?.into_inner();
            let began = Instant::now();
            while self.left() > 0 {
                let earned = Duration::from_millis(meter.bytes() / FAST_BYTES_PER_MS);
                if began.elapsed() > LONGEST_TURN.min(SHORTEST_TURN + earned) {
                    return Err(TURN_IS_OVER.to_owned());
                }
                let page = meter.wait(PATIENCE, LONGEST_PAGE, pages.message()).await;
                let page = page.ok_or(STALLED)?.map_err(said)?;
                self.push(&page.ok_or("the peer has no more segments")?)?;
            }
            Ok(())
        };
        let turn = tokio::time::timeout(TURN, turn).await;
        turn.unwrap_or_else(|_| Err(TURN_IS_OVER.to_owned()))
    }

    /// Keeps a page if it leads to the head that is missing.
    fn push(&mut self, page: &ReadLogResponse) -> Result<(), String> {
        let count = page.segments.len() as u64;
        let digest = page.previous[..].try_into().ok();
        let digest = digest.filter(|_| (1..=self.left()).contains(&count));
        let before = digest.map(|digest| Head {
            number: self.missing.number - count,
            digest,
        });
        let next = |head: Head, segment: &Vec<u8>| head.next(segment);
        let before = before
            .filter(|before| page.segments.iter().fold(*before, next) == self.missing)
            .ok_or("the peer's segments do not match the expected digest")?;
        let (bytes, at) = (page.encode_to_vec(), self.end());
        let kept = self.file.write_all_at(&bytes, at);
        kept.map_err(|error| format!("cannot store the peer's segments in data_dir: {error}"))?;
        self.ends.push(at + bytes.len() as u64);
        self.missing = before;
        Ok(())
    }

    /// Takes the oldest page out.
    pub(crate) fn pop(&mut self) -> io::Result<Option<Vec<Vec<u8>>>> {
        let Some(end) = self.ends.pop() else {
            return Ok(None);
        };
        let mut bytes = vec![0; (end - self.end()) as usize];
        self.file.read_exact_at(&mut bytes, self.end())?;
        self.file.set_len(self.end())?;
        let page = ReadLogResponse::decode(&*bytes).map_err(io::Error::other)?;
        Ok(Some(page.segments))
    }

    /// The length of the verified pages.
    pub(crate) fn end(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::{Cluster, NOW};

    use super::*;

    #[test]
    fn only_what_leads_to_the_stores_segments_is_taken() {
        let cluster = Cluster::new(4, 3);
        let rules = cluster.rules();
        let (mut heads, mut log) = (vec![Head::first(rules.cluster_id())], Vec::new());
        for at in 0..6 {
            log.push(match at {
                3 => b"junk, which is part of the log".to_vec(),
                _ => cluster.segment(0, &heads[at], [], NOW),
            });
            heads.push(heads[at].next(&log[at]));
        }
        let page = |from: usize, to: usize| ReadLogResponse {
            previous: heads[from].digest.to_vec(),
            segments: log[from..to].to_vec(),
        };
        let dir = tempfile::tempdir().unwrap();
        let mut download = Download::new(dir.path(), 2, heads[6]).unwrap();
        let mut lies = vec![page(3, 6); 4];
        lies[0].segments[2] = cluster.segment(1, &heads[5], [], NOW);
        // A field that nobody reads.
        lies[1].segments[1].extend([0x78, 1]);
        lies[2].segments[0].push(0);
        lies[3].previous[0] ^= 1;
        lies.extend([page(3, 5), page(6, 6), page(0, 6)]);
        for (at, lie) in lies.iter().enumerate() {
            assert!(download.push(lie).is_err(), "{at}");
        }
        for (page, left) in [(page(3, 6), 2), (page(1, 3), 0)] {
            download.push(&page).unwrap();
            assert_eq!(download.left(), left);
        }
        let all = std::iter::from_fn(|| download.pop().unwrap());
        assert_eq!(all.flatten().collect::<Vec<_>>(), log[1..]);
    }
}
