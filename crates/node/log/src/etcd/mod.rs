//! Stores the replicated log in etcd, for production use.
//!
//! | key, after the prefix | content |
//! |---|---|
//! | `segments/00000000000000000001`, … | the log |
//! | `rules/<epoch>` | the rules, which identify the cluster |
//! | `transaction_status/`, `banned/`, `config/` | information for operators, never read back |
//! | `votes/`, `log/`, `checkpoint` | the legacy log format from before segments |
//!
//! A segment is written by a transaction that succeeds only if its number is free and the previous
//! segment exists. Readers receive new segments through a watch.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::try_join_all;
use quorate_engine::Written;
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::{ClusterId, Rules, rules};
use quorate_tasks::{Handle, Task, spawn};
use tokio::sync::watch;

use crate::api::{Derived, LogStore, MemberStatus, StoreError};

mod client;
mod connection;
mod earlier;
mod follower;
mod members;

/// etcd's API, as far as it is spoken here.
#[allow(clippy::all, clippy::pedantic, missing_docs, unreachable_pub)]
mod wire {
    tonic::include_proto!("etcdserverpb");
}

use client::Client;
pub use client::LONGEST_ANSWER;
use connection::{Connection, Failure};
pub use connection::{Dial, Plain, User};
use follower::Recent;
use wire::compare::{CompareResult, CompareTarget, TargetUnion};
use wire::request_op::Request;
use wire::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// The log.
const SEGMENTS: &str = "segments/";

/// How many segments one answer holds, before the larger ones are left out.
const PAGE: i64 = 64;

/// A larger segment takes long to send on a slow link, so it is not sent in vain.
const SMALL_SEGMENT: usize = 8 * 1_024;

/// How long such a segment waits for the previous one to be sent.
const UPLOAD_WAIT: Duration = Duration::from_secs(2);

/// The number of informational keys written per transaction. etcd allows 128.
const SHOWN: usize = 64;

/// How many of those transactions are sent at once. etcd then writes them to its disk together.
const SHOWN_AT_ONCE: usize = 4;

/// How a handle works; the defaults fit a node.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where etcd's members are: `http://host:port` or `https://host:port`. They are
    /// tried in this order; the next one when one does not answer.
    pub endpoints: Vec<String>,
    /// What all keys begin with, with a slash at the end.
    pub prefix: String,
    /// The credentials to use if etcd requires authentication.
    pub user: Option<User>,
    /// How long one request may take, unless its answer is still arriving.
    pub request_timeout: Duration,
    /// How long opening may take.
    pub patience: Duration,
    /// Opens the store only for inspection, without writing anything.
    pub only_looks: bool,
}

impl Options {
    /// The defaults for these endpoints and the cluster of this name: 2 s a request, 10 s to
    /// open.
    pub fn new(endpoints: Vec<String>, cluster_name: &str) -> Self {
        Self {
            endpoints,
            prefix: format!("/quorate/{cluster_name}/"),
            user: None,
            request_timeout: Duration::from_secs(2),
            patience: Duration::from_secs(10),
            only_looks: false,
        }
    }
}

/// A handle on the log in etcd. Dropping it ends its task.
#[derive(Debug)]
pub struct Etcd {
    connection: Arc<Connection>,
    recent: Arc<Recent>,
    _follower: Handle,
    /// Held while a large segment is sent. The engine repeats an append that takes long.
    upload: tokio::sync::Mutex<()>,
    /// The number after this handle's last append, or 0 if that append has not succeeded.
    own_next: AtomicU64,
}

impl Etcd {
    /// Connects to etcd and checks that the log belongs to this cluster. `genesis` is the cluster's
    /// first rules document. `dial` opens connections; pass [`Plain`] for no TLS.
    ///
    /// # Errors
    /// [`StoreError::OtherCluster`] when another cluster of the same name lies under the
    /// prefix; [`StoreError::Unavailable`] when no member answers, or etcd refuses this user.
    pub async fn open(
        options: Options,
        genesis: &Rules,
        dial: Arc<dyn Dial>,
    ) -> Result<Self, StoreError> {
        let connection = Arc::new(Connection::new(&options, dial)?);
        let begun = Instant::now();
        let begun = match connection.look_up().await {
            Ok(()) => Instant::now(),
            // The name of a container appears only when it starts.
            Err(_) if begun.elapsed() < options.patience => begun,
            Err(error) => return Err(StoreError::Unavailable(error.to_string())),
        };
        let mut pause = follower::PAUSE.0;
        let owner = loop {
            match owner(&connection, genesis, options.only_looks).await {
                // Every member gets its chance. A refusal is final, because a later timeout would
                // hide its reason.
                Err(failure) if !failure.refused && begun.elapsed() < options.patience => {
                    tokio::time::sleep(pause).await;
                }
                answer => break answer?,
            }
            pause = (pause * 2).min(follower::PAUSE.1);
        };
        if let Some(found) = owner
            && found.0 != genesis.digest().0
        {
            let expected = genesis.cluster_id();
            return Err(StoreError::OtherCluster { found, expected });
        }
        let recent = Arc::new(Recent::default());
        let followed = recent.clone();
        let follower = Task::restarted(&connection, move |connection| {
            follower::follow(connection, followed.clone())
        });
        Ok(Self {
            connection,
            recent,
            _follower: spawn("etcd watch", follower).owned(),
            upload: tokio::sync::Mutex::default(),
            own_next: AtomicU64::new(0),
        })
    }

    async fn begin_upload(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, StoreError> {
        let upload = tokio::time::timeout(UPLOAD_WAIT, self.upload.lock()).await;
        upload.map_err(|_| {
            StoreError::Unavailable("the previous segment is still being sent to etcd".to_owned())
        })
    }

    async fn last(&self) -> Result<u64, StoreError> {
        let known = self.recent.whole();
        let (last, _) = last(&self.connection, known.up_to).await?;
        self.recent.is_whole(known, last);
        self.recent.expect(last);
        Ok(last)
    }
}

/// The first key after all keys with a prefix.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    // A prefix of nothing: all keys.
    vec![0]
}

fn signed(revision: u64) -> i64 {
    i64::try_from(revision).unwrap_or(i64::MAX)
}

fn unsigned(revision: i64) -> u64 {
    u64::try_from(revision).unwrap_or(0)
}

impl Connection {
    fn segment(&self, number: u64) -> String {
        self.full(&format!("{SEGMENTS}{number:020}"))
    }

    /// The keys of these segments. They come in order; asked to sort, etcd would read all
    /// of them, whatever the limit.
    fn segments(&self, numbers: Range<u64>) -> RangeRequest {
        RangeRequest {
            key: self.segment(numbers.start).into(),
            range_end: self.segment(numbers.end).into(),
            ..RangeRequest::default()
        }
    }
}

/// The number in a segment's key.
fn number_of(key: &[u8]) -> Option<u64> {
    let digits = key.rsplit(|byte| *byte == b'/').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// The segments from some number on.
struct Stretch {
    /// 0 when there is none.
    first: u64,
    count: u64,
    /// The store's revision at which it was so.
    at: u64,
}

async fn stretch(connection: &Connection, from: u64) -> Result<Stretch, StoreError> {
    let range = RangeRequest {
        limit: 1,
        keys_only: true,
        ..connection.segments(from..u64::MAX)
    };
    let answer = connection.run(range, Client::range).await?;
    let first = answer.kvs.first().map(|kv| {
        let key = String::from_utf8_lossy(&kv.key);
        let stray = || {
            StoreError::Corrupt(format!(
                "{key:?} is not a valid segment key: delete it from etcd"
            ))
        };
        number_of(&kv.key).ok_or_else(stray)
    });
    Ok(Stretch {
        first: first.transpose()?.unwrap_or(0),
        count: unsigned(answer.count),
        at: answer.header.map_or(0, |header| unsigned(header.revision)),
    })
}

/// See [`LogStore::last`]; and the store's revision at which it was so. Up to `known` none is
/// missing: counting costs etcd a step for each key.
async fn last(connection: &Connection, known: u64) -> Result<(u64, u64), StoreError> {
    let mut there = stretch(connection, known.max(1)).await?;
    if known > 1 && there.first != known {
        there = stretch(connection, 1).await?;
    }
    // Up to `whole` none is missing, and up to `lacks` one is.
    let (mut whole, mut lacks) = (there.first, there.first.saturating_add(there.count));
    let mut tried = lacks.saturating_sub(1);
    while whole + 1 < lacks {
        let range = RangeRequest {
            count_only: true,
            revision: signed(there.at),
            ..connection.segments(there.first..tried + 1)
        };
        let answer = connection.run(range, Client::range).await?;
        match unsigned(answer.count) <= tried - there.first {
            true => lacks = tried,
            false => whole = tried,
        }
        tried = whole + (lacks - whole) / 2;
    }
    Ok((whole, there.at))
}

/// Returns the cluster whose first rules are under the prefix. The first node to arrive writes them.
async fn owner(
    connection: &Connection,
    genesis: &Rules,
    only_looks: bool,
) -> Result<Option<ClusterId>, Failure> {
    let key = connection.full(&format!("rules/{}", genesis.epoch()));
    let range = RangeRequest {
        key: key.clone().into(),
        ..RangeRequest::default()
    };
    let mut answer = connection.run(range.clone(), Client::range).await?;
    // An etcd that is out of space refuses a put even if the comparison before it fails.
    if answer.kvs.is_empty() && !only_looks {
        let first = TxnRequest {
            compare: vec![created(&key, CompareResult::Equal)],
            success: vec![put(key, genesis.document().to_vec())],
        };
        connection.run(first, Client::txn).await?;
        answer = connection.run(range, Client::range).await?;
    }
    let stored = answer.kvs.first();
    Ok(stored.map(|kv| ClusterId(rules::digest_of(&kv.value).0)))
}

/// That a key was never created (equal to 0), or is there (greater).
fn created(key: &str, result: CompareResult) -> Compare {
    Compare {
        result: result.into(),
        target: CompareTarget::Create.into(),
        key: key.into(),
        range_end: Vec::new(),
        target_union: Some(TargetUnion::CreateRevision(0)),
    }
}

fn put(key: String, value: Vec<u8>) -> RequestOp {
    let put = PutRequest {
        key: key.into(),
        value,
    };
    RequestOp {
        request: Some(Request::RequestPut(put)),
    }
}

fn delete(key: String) -> RequestOp {
    let delete = DeleteRangeRequest {
        key: key.into(),
        ..DeleteRangeRequest::default()
    };
    RequestOp {
        request: Some(Request::RequestDeleteRange(delete)),
    }
}

#[async_trait]
impl LogStore for Etcd {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        let is_large = segment.len() > SMALL_SEGMENT;
        let _upload = match is_large {
            true => Some(self.begin_upload().await?),
            false => None,
        };
        // A node that is behind tries numbers that are taken. Its segments would fill a slow link,
        // so that it could never read on. The current writer is spared this request.
        let is_writer = self.own_next.swap(0, Ordering::Relaxed) == number;
        if is_large && !is_writer && self.last().await? >= number {
            return Ok(Written::Taken);
        }
        let own = self.connection.segment(number);
        let follows = match number {
            // Segment 1 requires an empty store, so that no node restarts a log that was compacted.
            0 | 1 => Compare {
                range_end: self.connection.segment(u64::MAX).into(),
                ..created(&own, CompareResult::Equal)
            },
            _ => created(&self.connection.segment(number - 1), CompareResult::Greater),
        };
        let compare = vec![created(&own, CompareResult::Equal), follows];
        let txn = TxnRequest {
            compare,
            success: vec![put(own, segment)],
        };
        if self.connection.run(txn, Client::txn).await?.succeeded {
            self.recent.expect(number);
            self.own_next
                .store(number.saturating_add(1), Ordering::Relaxed);
            return Ok(Written::Here);
        }
        let last = self.last().await?;
        Ok(match last < number {
            true => Written::Short { last },
            false => Written::Taken,
        })
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        // One at a time: a transaction may hold no more than 1.5 MiB.
        for (number, segment) in (from..).zip(segments) {
            let txn = TxnRequest {
                compare: Vec::new(),
                success: vec![put(self.connection.segment(number), segment)],
            };
            self.connection.run(txn, Client::txn).await?;
        }
        Ok(())
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        let older = DeleteRangeRequest {
            key: self.connection.segment(0).into(),
            range_end: self.connection.segment(first).into(),
        };
        let txn = TxnRequest {
            compare: vec![created(
                &self.connection.segment(first),
                CompareResult::Greater,
            )],
            success: vec![RequestOp {
                request: Some(Request::RequestDeleteRange(older)),
            }],
        };
        self.connection.run(txn, Client::txn).await?;
        Ok(())
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        let recent = self.recent.read(from);
        if !recent.is_empty() {
            return Ok(recent);
        }
        // The watch delivers the next segment anyway, so a request for it would bring a second copy.
        if from.checked_sub(1) == Some(*self.recent.last().borrow()) {
            let there = stretch(&self.connection, from).await?;
            if there.count == 0 {
                return Ok(Vec::new());
            }
            if there.first == from {
                let arrived = self.recent.read_arriving(from).await;
                if !arrived.is_empty() {
                    return Ok(arrived);
                }
            }
        }
        let range = self.connection.segments(from..u64::MAX);
        let answer = self.connection.pages(range, PAGE).await?;
        if answer.kvs.first().and_then(|kv| number_of(&kv.key)) > Some(from) {
            let Stretch { first, .. } = stretch(&self.connection, 1).await?;
            if from < first {
                return Err(StoreError::Compacted { first });
            }
        }
        let there = (from..).zip(answer.kvs);
        let next = there.take_while(|(number, kv)| number_of(&kv.key) == Some(*number));
        Ok(next.map(|(_, kv)| kv.value).collect())
    }

    async fn last(&self) -> Result<u64, StoreError> {
        let last = self.last().await?;
        // Somebody has written over a segment.
        Ok(match self.recent.take_doubt() {
            Some(doubted) => last.min(doubted.saturating_sub(1)),
            None => last,
        })
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.recent.last()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        earlier::read(&self.connection, derived).await
    }

    async fn show(&self, keys: Vec<(String, Option<String>)>) -> Result<(), StoreError> {
        let write = |some: &[(String, Option<String>)]| {
            let writes = some.iter().map(|(key, value)| {
                let key = self.connection.full(key);
                match value {
                    Some(value) => put(key, value.clone().into()),
                    None => delete(key),
                }
            });
            let txn = TxnRequest {
                compare: Vec::new(),
                success: writes.collect(),
            };
            self.connection.run(txn, Client::txn)
        };
        for together in keys.chunks(SHOWN * SHOWN_AT_ONCE) {
            try_join_all(together.chunks(SHOWN).map(write)).await?;
        }
        Ok(())
    }

    fn backend(&self) -> &'static str {
        "etcd"
    }

    async fn members(&self) -> Vec<MemberStatus> {
        self.connection.members().await
    }
}
