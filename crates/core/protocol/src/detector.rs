//! Finds and verifies evidence of misbehaviour (double voting and minority votes), and decides
//! whether that evidence leads to a ban.

use std::collections::BTreeMap;

use prost::Message;

use crate::ballot::Ballot;
use crate::choice::Value;
use crate::ids::NodeId;
use crate::rules::Rules;
use crate::statement::{
    Header, PbftVoteBody, StatementError, Vote, VoteBody, open, open_field, parse,
};
use crate::verifier::Verifier;
use crate::wire::misbehaviour::Kind;
use crate::wire::{self, Misbehaviour, SignedStatement, ViolationType};

/// Why evidence of misbehaviour was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DetectorError {
    /// No kind of misbehaviour is set.
    #[error("the evidence does not name a kind of misbehaviour")]
    Missing,
    /// One of its statements is invalid.
    #[error("the evidence contains an invalid statement: {0}")]
    Statement(#[from] StatementError),
    /// The statements are valid but do not prove misbehaviour.
    #[error("the statements do not prove misbehaviour: {0}")]
    ProvesNothing(&'static str),
}

/// Misbehaviour whose evidence has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conviction {
    /// The member that misbehaved.
    pub node_id: NodeId,
    /// The kind of misbehaviour.
    pub kind: ViolationType,
    /// The ballot in which it happened. For a PBFT vote this is `pbft:<view>:<segment>`.
    pub tx_id: crate::TxId,
}

/// Misbehaviour that a ballot's recorded votes prove.
#[derive(Clone, Debug, PartialEq)]
pub struct Lie {
    /// The member that misbehaved.
    pub node_id: NodeId,
    /// The kind of misbehaviour.
    pub kind: ViolationType,
    /// The votes that prove the misbehaviour.
    pub misbehaviour: Misbehaviour,
}

/// What evidence claims to be about. Nothing in it is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvidenceSubject {
    /// The header of the accused vote.
    pub header: Header,
    /// The vote's ballot, or its position in PBFT.
    pub tx_id: crate::TxId,
}

/// Checks misbehaviour under the rules that its votes were signed under.
///
/// # Errors
/// [`DetectorError`] when it proves nothing.
pub fn convict(
    misbehaviour: &Misbehaviour,
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Conviction, DetectorError> {
    match &misbehaviour.kind {
        None => Err(DetectorError::Missing),
        Some(Kind::DoubleVote(proof)) => convict_double_vote(proof, rules, verifier),
        Some(Kind::MinorityVote(proof)) => convict_minority_vote(proof, rules, verifier),
    }
}

fn proves_nothing<T>(why: &'static str) -> Result<T, DetectorError> {
    Err(DetectorError::ProvesNothing(why))
}

fn convict_double_vote(
    proof: &wire::DoubleVote,
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Conviction, DetectorError> {
    if let Some(EvidenceSubject { tx_id, .. }) = proof.first.as_ref().and_then(place_in_pbft) {
        let first = open_field::<PbftVoteBody>(&proof.first, rules, verifier)?;
        let second = open_field::<PbftVoteBody>(&proof.second, rules, verifier)?;
        if first.node_id != second.node_id || !first.body.contradicts(&second.body) {
            return proves_nothing("they are not conflicting PBFT votes of one member");
        }
        return Ok(Conviction {
            node_id: first.node_id,
            kind: ViolationType::DoubleVoting,
            tx_id,
        });
    }
    let first: Vote = open_field(&proof.first, rules, verifier)?;
    let second: Vote = open_field(&proof.second, rules, verifier)?;
    if first.node_id != second.node_id {
        return proves_nothing("the two votes are from different trustees");
    }
    if first.body.tx_id != second.body.tx_id {
        return proves_nothing("the two votes are for different transactions");
    }
    if !contradict(&first.body, &second.body, rules) {
        return proves_nothing(
            "the two votes are for the same choice, or were signed so far apart that the trustee \
             may have lost its disk between them",
        );
    }
    Ok(Conviction {
        node_id: first.node_id,
        kind: ViolationType::DoubleVoting,
        tx_id: first.body.tx_id,
    })
}

/// Whether two votes of one trustee for one transaction prove DOUBLE_VOTING. They do if the choices
/// differ and were signed within [`Rules::vote_lifetime_ms`] of each other. Further apart, the
/// trustee may simply have lost its disk.
pub fn contradict(a: &VoteBody, b: &VoteBody, rules: &Rules) -> bool {
    a.choice != b.choice && a.time_ms.abs_diff(b.time_ms) <= rules.vote_lifetime_ms()
}

fn convict_minority_vote(
    proof: &wire::MinorityVote,
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Conviction, DetectorError> {
    let dissent: Vote = open_field(&proof.dissent, rules, verifier)?;
    let Some(own) = dissent.body.choice.value() else {
        return proves_nothing("an abstention does not count as dissent");
    };
    if proof.majority.len() != rules.threshold() {
        return proves_nothing("there must be exactly t votes for the other value");
    }
    let mut majority: Option<Vote> = None;
    for signed in &proof.majority {
        let vote: Vote = open(signed, rules, verifier)?;
        if vote.body.tx_id != dissent.body.tx_id {
            return proves_nothing("a vote is for another transaction");
        }
        if vote.node_id == dissent.node_id {
            return proves_nothing("the dissenter's own vote is among the t votes");
        }
        match (vote.body.choice.value(), &majority) {
            (None, _) => return proves_nothing("an abstention is among the t votes"),
            (Some(value), _) if value == own => {
                return proves_nothing("the dissent is a vote for the same value");
            }
            (Some(value), Some(last)) if last.body.choice.value() != Some(value) => {
                return proves_nothing("the t votes are not all for the same value");
            }
            // Without a strict order, copies of one vote could pass for t votes and get an honest
            // trustee banned.
            (_, Some(last)) if last.node_id >= vote.node_id => {
                return proves_nothing("the t votes must be in ascending order of node_id");
            }
            _ => majority = Some(vote),
        }
    }
    Ok(Conviction {
        node_id: dissent.node_id,
        kind: ViolationType::MinorityVote,
        tx_id: dissent.body.tx_id,
    })
}

/// All misbehaviour that a ballot's recorded votes prove, in ascending order of member.
///
/// Late votes and second votes are included. The result therefore depends only on what was signed,
/// and not on the order of arrival, which a faulty member can influence.
pub fn misbehaviour_in(ballot: &Ballot) -> Vec<Lie> {
    misbehaviour_but(ballot, &|_, _| false)
}

/// Like [`misbehaviour_in`], but skips the misbehaviour for which `known` returns true.
pub(crate) fn misbehaviour_but(
    ballot: &Ballot,
    known: &dyn Fn(&NodeId, ViolationType) -> bool,
) -> Vec<Lie> {
    let mut found = Vec::new();
    if ballot.second_votes.is_empty() && is_of_one_mind(ballot) {
        return found;
    }
    let majorities = majorities(ballot);
    for (node_id, recorded) in &ballot.votes {
        let second = ballot.second_votes.get(node_id);
        let mut add = |violation, kind| {
            let misbehaviour = Misbehaviour { kind: Some(kind) };
            found.push(Lie {
                node_id: node_id.clone(),
                kind: violation,
                misbehaviour,
            });
        };
        if let Some(second) = second
            && !known(node_id, ViolationType::DoubleVoting)
        {
            let proof = wire::DoubleVote {
                first: Some(recorded.vote.signed.clone()),
                second: Some(second.signed.clone()),
            };
            add(ViolationType::DoubleVoting, Kind::DoubleVote(proof));
        }
        if majorities.is_empty() || known(node_id, ViolationType::MinorityVote) {
            continue;
        }
        let proof = [Some(&recorded.vote), second]
            .into_iter()
            .flatten()
            .find_map(|vote| dissent(vote, &majorities, ballot.rules.threshold()));
        if let Some(proof) = proof {
            add(ViolationType::MinorityVote, Kind::MinorityVote(proof));
        }
    }
    found
}

/// Whether all recorded votes, apart from abstentions, are for the same value.
fn is_of_one_mind(ballot: &Ballot) -> bool {
    let votes = ballot.votes.values();
    let mut values = votes.filter_map(|recorded| recorded.vote.body.choice.value());
    let first = values.next();
    values.all(|value| Some(value) == first)
}

type Supporters<'a> = BTreeMap<&'a NodeId, &'a SignedStatement>;

/// A value that at least t trustees have signed.
struct Majority<'a> {
    value: &'a Value,
    supporters: Supporters<'a>,
}

/// Values that t trustees signed, most supporters first, the smallest value first
/// among equals.
fn majorities(ballot: &Ballot) -> Vec<Majority<'_>> {
    let mut supporters: BTreeMap<&Value, Supporters<'_>> = BTreeMap::new();
    let first = ballot.votes.values().map(|recorded| &recorded.vote);
    for vote in first.chain(ballot.second_votes.values()) {
        if let Some(value) = vote.body.choice.value() {
            let of_value = supporters.entry(value).or_default();
            of_value.insert(&vote.node_id, &vote.signed);
        }
    }
    let mut majorities: Vec<_> = supporters
        .into_iter()
        .filter(|(_, of_value)| of_value.len() >= ballot.rules.threshold())
        .map(|(value, supporters)| Majority { value, supporters })
        .collect();
    majorities.sort_by_key(|majority| std::cmp::Reverse(majority.supporters.len()));
    majorities
}

fn dissent(
    vote: &Vote,
    majorities: &[Majority<'_>],
    threshold: usize,
) -> Option<wire::MinorityVote> {
    let own = vote.body.choice.value()?;
    majorities
        .iter()
        .filter(|majority| majority.value != own)
        .find_map(|Majority { supporters, .. }| {
            let majority: Vec<SignedStatement> = supporters
                .iter()
                .filter(|(node_id, _)| **node_id != &vote.node_id)
                .take(threshold)
                .map(|(_, signed)| (*signed).clone())
                .collect();
            if majority.len() != threshold {
                return None;
            }
            Some(wire::MinorityVote {
                dissent: Some(vote.signed.clone()),
                majority,
            })
        })
}

/// Whether proven misbehaviour of this kind leads to a ban. DOUBLE_VOTING always does.
/// MINORITY_VOTE does only if 2t > N, because otherwise t votes need not be a majority.
pub fn bans(kind: ViolationType, rules: &Rules) -> bool {
    match kind {
        ViolationType::DoubleVoting => true,
        ViolationType::MinorityVote => 2 * rules.threshold() > rules.total(),
        _ => false,
    }
}

/// BLAKE3-256 of a ban proof's canonical bytes. A pardon identifies the proof by this digest.
pub fn proof_digest(proof: &wire::BanProof) -> [u8; 32] {
    *blake3::hash(&proof.encode_to_vec()).as_bytes()
}

/// The vote that misbehaviour is about: the dissent, or the first of two. Nothing
/// is verified.
pub fn accused_vote(misbehaviour: &Misbehaviour) -> Option<&SignedStatement> {
    match misbehaviour.kind.as_ref()? {
        Kind::DoubleVote(proof) => proof.first.as_ref(),
        Kind::MinorityVote(proof) => proof.dissent.as_ref(),
    }
}

/// The header of the accused vote, and its ballot or PBFT position. Nothing is verified.
pub fn subject(misbehaviour: &Misbehaviour) -> Option<EvidenceSubject> {
    let vote = accused_vote(misbehaviour)?;
    match parse::<VoteBody>(&vote.statement) {
        Ok((header, body)) => Some(EvidenceSubject {
            header,
            tx_id: body.tx_id,
        }),
        Err(_) => place_in_pbft(vote),
    }
}

/// Whether the evidence is about PBFT votes, which order the log, rather than about a ballot.
pub fn is_equivocation(misbehaviour: &Misbehaviour) -> bool {
    accused_vote(misbehaviour).and_then(place_in_pbft).is_some()
}

fn place_in_pbft(vote: &SignedStatement) -> Option<EvidenceSubject> {
    let (header, body) = parse::<PbftVoteBody>(&vote.statement).ok()?;
    let place = crate::TxId::new(&format!("pbft:{}:{}", body.view, body.number));
    Some(EvidenceSubject {
        header,
        tx_id: place.ok()?,
    })
}
