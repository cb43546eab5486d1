//! Tests four PBFT members with real threads and files, connected by channels instead of network
//! streams.

use std::sync::Arc;
use std::time::Duration;

use quorate_log::pbft::{Options, Pbft, Role};
use quorate_log::{LogStore, StoreError};
use quorate_pbft::Message;
use quorate_protocol::segment::Head;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::log_message::Said;
use quorate_testkit::{Cluster, FakeVerifier, NOW, fake_signature};

const BASE: Head = Head {
    number: 7,
    digest: [7; 32],
};
const PATIENCE: Duration = Duration::from_secs(120);

struct Members {
    cluster: Cluster,
    all: [Arc<Pbft>; 4],
    _dir: tempfile::TempDir,
}

impl Members {
    /// `passes` says whether a message reaches a member.
    fn new(passes: fn(usize, &Message) -> bool) -> Self {
        let (cluster, dir) = (Cluster::new(4, 3), tempfile::tempdir().unwrap());
        let all = [0, 1, 2, 3].map(|i| {
            let key = cluster.key(i, KeyRole::Node).clone();
            Arc::new(Pbft::new(Options {
                dir: dir.path().join(i.to_string()),
                own: cluster.node_id(i),
                signer: Arc::new(move |domain, statement| {
                    Some(fake_signature(&key, domain, statement))
                }),
                verifier: Arc::new(FakeVerifier),
                view_timeout_ms: 500,
                observer: Arc::new(|_, _| ()),
                has_room: Arc::new(|| true),
            }))
        });
        for (from, to) in (0..16)
            .map(|it| (it / 4, it % 4))
            .filter(|(from, to)| from != to)
        {
            let (mut outbox, other, from) = (
                all[from].connect(&cluster.node_id(to), quorate_log::pbft::Process::default()),
                all[to].clone(),
                cluster.node_id(from),
            );
            tokio::spawn(async move {
                while let Some(frame) = outbox.next().await {
                    if frame
                        .message
                        .iter()
                        .flat_map(|it| &it.kind)
                        .all(|it| passes(to, it))
                    {
                        other.receive(&from, frame).await;
                    }
                }
            });
        }
        Self {
            cluster,
            all,
            _dir: dir,
        }
    }

    fn enter(&self, i: usize) {
        self.all[i]
            .enter(
                self.cluster.rules(),
                BASE,
                Role::Voter {
                    known_end: BASE.number,
                    may_have_voted: false,
                },
            )
            .unwrap();
    }

    async fn append(&self, i: usize, note: Vec<u8>) {
        let segment = self.cluster.segment(i, &BASE, [Said::Note(note)], NOW);
        let tries = async { while self.all[i].append(0, segment.clone()).await.is_err() {} };
        tokio::time::timeout(PATIENCE, tries).await.unwrap();
    }

    /// The head of what a member reads, once that goes so far.
    async fn read(&self, i: usize, last: u64) -> Head {
        let (mut head, mut heads) = (BASE, self.all[i].watch());
        tokio::time::timeout(PATIENCE, heads.wait_for(|it| *it >= last))
            .await
            .unwrap()
            .unwrap();
        while head.number < last {
            head = head.next(&self.all[i].read(head.number + 1).await.unwrap()[0]);
        }
        head
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_read_one_log_and_an_instance_that_has_ended_is_still_served() {
    let members = Members::new(|_, _| true);
    members.enter(0);
    assert!(
        members.all[0]
            .last()
            .await
            .unwrap_err()
            .to_string()
            .contains("1 of 4 members reached")
    );
    (1..3).for_each(|i| members.enter(i));
    for round in 0..70 {
        members
            .append(0, vec![round; if round < 3 { 1 << 20 } else { 1 }])
            .await;
    }
    assert_eq!(members.all[0].last().await, Ok(77));
    assert_eq!(
        members.all[0].read(7).await,
        Err(StoreError::Compacted { first: 8 })
    );
    let head = members.read(0, 77).await;
    assert_eq!(*members.all[0].status().unwrap().digest, head.digest);
    (0..3).for_each(|i| members.all[i].leave(Some(head)));
    members.enter(3);
    assert_eq!(members.read(3, 77).await, head);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_primary_that_censors_one_member_is_replaced() {
    let members = Members::new(
        |to, it| !matches!(it, Message::Batch(batch) if to == 0 && batch.windows(8).any(|it| it == b"censored")),
    );
    (0..4).for_each(|i| members.enter(i));
    let others = async {
        for note in 0..u64::MAX {
            members.append(1, note.to_le_bytes().to_vec()).await;
        }
    };
    tokio::select! { () = others => {}, () = members.append(3, b"censored".to_vec()) => {} }
    let status = members.all[3].status().unwrap();
    // Not by the end of its turn.
    assert!(
        status.view > 0 && status.finality_p99_ms < 50_000,
        "{status:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_messages_of_one_moment_are_each_ordered() {
    let members = Members::new(|_, _| true);
    (0..4).for_each(|i| members.enter(i));
    members.append(0, Vec::new()).await;
    let order = || members.all[0].order(Vec::new());
    tokio::try_join!(order(), order(), order(), order()).unwrap();
}
