//! The members of a PBFT instance, the size of a quorum, and the signing and verification of votes
//! and certificates.

use prost::bytes::Bytes;
use quorate_protocol::Domain;
use quorate_protocol::rules::Member;
use quorate_protocol::segment::Head;
use quorate_protocol::statement::{PbftVoteBody, bytes_to_sign};
use quorate_protocol::wire::{PbftPhase, PbftSignature, PbftVotes, SignedStatement};

use crate::{Config, Digest};

/// The maximum number of members. Up to this size a NEW-VIEW with hybrid signatures fits in a
/// frame.
pub const MAX_MEMBERS: usize = 100;

/// f: how many of `n` members may lie.
pub const fn tolerated(n: usize) -> usize {
    n.saturating_sub(1) / 3
}

/// The quorum for `n` members: the smallest size at which any two sets share an honest member.
pub const fn quorum(n: usize) -> usize {
    (n + tolerated(n) + 1).div_ceil(2)
}

/// A segment in a view. The order is that of locks: by view, then by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Point {
    pub(crate) view: u64,
    pub(crate) head: Head,
}

impl Point {
    /// What votes are for.
    pub(crate) fn of(votes: &PbftVotes) -> Self {
        let head = Head {
            number: votes.number,
            digest: digest(&votes.digest),
        };
        Self {
            view: votes.view,
            head,
        }
    }

    /// The lock that a VIEW-CHANGE names.
    pub(crate) fn locked_by(change: &PbftVotes) -> Self {
        Self {
            view: change.lock_view,
            ..Self::of(change)
        }
    }

    pub(crate) fn unsigned(self, phase: PbftPhase) -> PbftVotes {
        PbftVotes {
            phase: phase.into(),
            view: self.view,
            number: self.head.number,
            digest: Bytes::copy_from_slice(&self.head.digest),
            ..PbftVotes::default()
        }
    }
}

/// Returns the all-zero digest, which matches nothing, if the length is wrong.
pub(crate) fn digest(bytes: &[u8]) -> Digest {
    bytes.try_into().unwrap_or_default()
}

/// Who is said to have signed a single vote.
pub(crate) fn voter(vote: &PbftVotes) -> Option<usize> {
    match &*vote.signatures {
        [only] => Some(only.member as usize),
        _ => None,
    }
}

pub(crate) struct Committee {
    pub(crate) config: Config,
    pub(crate) members: Vec<Member>,
    pub(crate) quorum: usize,
}

impl Committee {
    pub(crate) fn new(config: Config) -> Self {
        let members: Vec<_> = config.rules.members().cloned().collect();
        Self {
            quorum: quorum(members.len()),
            members,
            config,
        }
    }

    pub(crate) fn primary(&self, view: u64) -> usize {
        (view % self.members.len() as u64) as usize
    }

    /// The point that a certificate is for. `None` means the base.
    pub(crate) fn point(&self, certificate: Option<&PbftVotes>) -> Point {
        certificate.map_or(
            Point {
                view: 0,
                head: self.config.base,
            },
            Point::of,
        )
    }

    fn statement(&self, member: &Member, votes: &PbftVotes) -> Vec<u8> {
        let body = PbftVoteBody {
            base: self.config.base.digest,
            phase: votes.phase(),
            view: votes.view,
            number: votes.number,
            digest: digest(&votes.digest),
            lock_view: votes.lock_view,
        };
        bytes_to_sign(&self.config.rules, &member.node_id, &body)
    }

    pub(crate) fn sign(&self, mut vote: PbftVotes) -> PbftVotes {
        let statement = self.statement(&self.members[self.config.own], &vote);
        vote.signatures = vec![PbftSignature {
            member: self.config.own as u32,
            signature: (self.config.signer)(Domain::Pbft, &statement).into(),
        }];
        vote
    }

    fn verifies(&self, votes: &PbftVotes) -> bool {
        let is_good = |signed: &PbftSignature| {
            self.members
                .get(signed.member as usize)
                .is_some_and(|member| {
                    let statement = self.statement(member, votes);
                    self.config.verifier.verify(
                        &member.node_key,
                        Domain::Pbft,
                        &statement,
                        &signed.signature,
                    )
                })
        };
        votes.digest.len() == 32
            // Otherwise one faulty vote could make the certificate that includes it invalid.
            && (votes.lock_view == 0 || votes.phase() == PbftPhase::ViewChange)
            && votes.signatures.iter().all(is_good)
    }

    /// Whether this is a member's vote of a phase.
    pub(crate) fn is_vote(&self, vote: &PbftVotes, phase: PbftPhase, member: usize) -> bool {
        vote.phase() == phase && voter(vote) == Some(member) && self.verifies(vote)
    }

    /// Whether a quorum has prepared or committed this.
    pub(crate) fn is_certificate(&self, votes: &PbftVotes) -> bool {
        matches!(votes.phase(), PbftPhase::Prepare | PbftPhase::Commit)
            && votes.signatures.len() == self.quorum
            && votes.signatures.is_sorted_by(|a, b| a.member < b.member)
            && self.verifies(votes)
    }

    /// Whether a lock is proven.
    pub(crate) fn proves(&self, certificate: Option<&PbftVotes>, lock: Point) -> bool {
        self.point(certificate) == lock && certificate.is_none_or(|it| self.is_certificate(it))
    }

    /// Converts a vote to a signed statement that a third party can verify.
    pub(crate) fn spelled_out(&self, vote: &PbftVotes) -> Option<SignedStatement> {
        Some(SignedStatement {
            statement: self.statement(self.members.get(voter(vote)?)?, vote),
            signature: vote.signatures.first()?.signature.to_vec(),
            approval: Vec::new(),
        })
    }
}
