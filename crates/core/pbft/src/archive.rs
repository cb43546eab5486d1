//! Serves delivered segments to other members. It reads them from disk, so it works independently
//! of the replica and after the instance has ended.

use prost::bytes::Bytes;
use quorate_protocol::wire::{PbftFetch, PbftHeaders, PbftVotes};

use crate::parts::Header;
use crate::{Digest, Message};

/// The most headers under one certificate.
pub(crate) const PAGE: u64 = 64;

/// The delivered segments of an instance.
pub trait Archive {
    /// A segment's header.
    fn header(&mut self, number: u64) -> Option<Bytes>;
    /// One of its batches.
    fn batch(&mut self, number: u64, digest: &Digest) -> Option<Bytes>;
    /// The segment's COMMIT certificate, unless it was delivered under the certificate of a later
    /// segment.
    fn commits(&mut self, number: u64) -> Option<PbftVotes>;
}

/// The answer to a request: one page of headers, or one segment at most.
pub fn serve(archive: &mut impl Archive, fetch: &PbftFetch) -> Vec<Message> {
    if fetch.digests.is_empty() {
        return page(archive, fetch.number)
            .map(Message::Headers)
            .into_iter()
            .collect();
    }
    let Some(header) = archive
        .header(fetch.number)
        .and_then(|it| Header::read(&it))
    else {
        return Vec::new();
    };
    parts_of(&header, fetch, |digest| archive.batch(fetch.number, digest))
}

/// What a member's message needs from the archive.
pub struct Query {
    /// What to [`serve`].
    pub fetch: PbftFetch,
    only_certificate: bool,
}

impl Query {
    /// If the message's instance does not run here, its sender has not seen the end of that instance
    /// yet. A report of its progress is then answered with a later certificate.
    pub fn of(message: &Message, is_running: bool) -> Option<Self> {
        match message {
            Message::Fetch(fetch) => Some(Self {
                fetch: fetch.clone(),
                only_certificate: false,
            }),
            Message::Progress(progress) if !is_running => Some(Self {
                fetch: PbftFetch {
                    number: progress.number.saturating_add(1),
                    digests: Vec::new(),
                },
                only_certificate: true,
            }),
            _ => None,
        }
    }

    /// What to send for a served message. Whole pages from every member at every beat would fill a
    /// slow link.
    pub fn answer(&self, served: Message) -> Message {
        match served {
            Message::Headers(PbftHeaders { commits: Some(commits), .. })
                // A certificate with one signature would be read as a vote.
                if self.only_certificate && commits.signatures.len() > 1 => Message::Votes(commits),
            served => served,
        }
    }
}

/// The parts of one segment that a request asks for.
pub(crate) fn parts_of(
    header: &Header,
    fetch: &PbftFetch,
    batch: impl FnMut(&Digest) -> Option<Bytes>,
) -> Vec<Message> {
    let is_named = |digest: &Digest| {
        fetch
            .digests
            .iter()
            .take(header.batches.len())
            .any(|it| **it == *digest)
    };
    if is_named(&header.head.digest) {
        return vec![Message::Headers(PbftHeaders {
            headers: vec![header.bytes.clone()],
            commits: None,
        })];
    }
    let named = header.batches.iter().filter(|it| is_named(it));
    named.filter_map(batch).map(Message::Batch).collect()
}

fn page(archive: &mut impl Archive, from: u64) -> Option<PbftHeaders> {
    let numbers = from..from.saturating_add(PAGE);
    let mut headers: Vec<_> = numbers.map_while(|number| archive.header(number)).collect();
    let commits = (from..from + headers.len() as u64)
        .rev()
        .find_map(|number| archive.commits(number))?;
    headers.truncate((commits.number + 1 - from) as usize);
    Some(PbftHeaders {
        headers,
        commits: Some(commits),
    })
}
