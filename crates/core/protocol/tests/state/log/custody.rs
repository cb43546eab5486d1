//! Tests the parts of the log that PBFT needs: several batches in one segment, moves to another
//! store, and evidence of conflicting PBFT votes.

use prost::Message as _;
use quorate_protocol::state::StoreKind::{self, Etcd, Pbft};
use quorate_protocol::statement::PbftVoteBody;
use quorate_protocol::wire::{DoubleVote, PbftPhase, Segment, SegmentHeader};

use super::*;

impl Log {
    fn wish(&self, i: usize, store: StoreKind) -> Said {
        Said::Move(self.cluster.say(
            i,
            &self.state.wish(&self.cluster.node_id(i), store, self.now),
        ))
    }

    fn batch(&self, said: Vec<Said>) -> Vec<u8> {
        let alone = self.cluster.segment(1, &self.state.head(), said, self.now);
        Segment::decode(&*alone).unwrap().batches.remove(0)
    }
}

#[test]
fn the_last_wishes_of_t_move_the_log_and_none_can_be_replayed() {
    let mut log = Log::new(4, 3, Options::default());
    let wishes = [0, 1, 2, 3].map(|i| log.wish(i, Pbft));
    log.write(wishes[..2].to_vec());
    log.write([log.wish(1, Etcd)]);
    log.write(wishes[..3].to_vec());
    assert_eq!(log.state.custody().store, None);
    log.write(wishes.clone());
    let custody = log.state.custody();
    assert_eq!(
        (custody.store, custody.base),
        (Some(Pbft), log.state.head())
    );
    log.write([0, 1, 2].map(|i| log.wish(i, Etcd)));
    log.write(wishes);
    assert_eq!(log.state.custody().store, Some(Etcd));
}

#[test]
fn each_batch_counts_by_itself_up_to_the_one_that_moves_the_log() {
    let mut log = Log::new(4, 3, Options::default());
    let wishes = (0..3).map(|i| log.wish(i, Etcd)).collect();
    let mut batches = [
        log.votes([0], 1),
        log.votes([1], 1),
        wishes,
        log.votes([2], 1),
    ]
    .map(|it| log.batch(it))
    .to_vec();
    batches.insert(1, b"a primary's junk".to_vec());
    let (head, digests) = (
        log.state.head(),
        batches.iter().map(|it| segment::batch_digest(it).to_vec()),
    );
    let header = SegmentHeader {
        number: head.number + 1,
        previous: head.digest.to_vec(),
        time_ms: 0,
        batches: digests.collect(),
    };
    let (digest, header) = (
        segment::header_digest(&header.encode_to_vec()),
        header.encode_to_vec(),
    );
    assert!(
        log.read(Segment { header, batches }.encode_to_vec())
            .void
            .is_some()
    );
    assert_eq!(log.state.custody().base.digest, digest);
    assert_eq!(log.state.ballot(&tx("a")).unwrap().votes.len(), 2);
}

#[test]
fn only_one_members_votes_for_two_segments_in_one_place_ban_it() {
    let mut log = Log::new(4, 3, Options::default());
    let one = PbftVoteBody {
        base: [0; 32],
        phase: PbftPhase::Prepare,
        view: 1,
        number: 1,
        digest: [1; 32],
        lock_view: 0,
    };
    let other = PbftVoteBody {
        digest: [2; 32],
        ..one
    };
    let of = |phase, body| PbftVoteBody { phase, ..body };
    let mut bans = |first, by, second| {
        let (first, second) = (
            Some(log.cluster.say(3, &first)),
            Some(log.cluster.say(by, &second)),
        );
        log.write([Said::Equivocation(DoubleVote { first, second })]);
        log.state.is_banned(&log.cluster.node_id(3))
    };
    for second in [
        one,
        of(PbftPhase::Commit, other),
        PbftVoteBody { view: 2, ..other },
        PbftVoteBody { number: 2, ..other },
        PbftVoteBody {
            base: [1; 32],
            ..other
        },
    ] {
        assert!(!bans(one, 3, second), "{second:?}");
    }
    // Anybody can have a member answer two challenges.
    assert!(!bans(
        of(PbftPhase::Welcome, one),
        3,
        of(PbftPhase::Welcome, other)
    ));
    assert!(!bans(one, 2, other));
    assert!(bans(one, 3, other));
}
