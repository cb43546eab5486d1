//! Builds and verifies the proofs that a third party can check offline with only the cluster id.
//!
//! Each proof has exactly one accepted encoding: canonical bytes, and exactly t statements of each
//! kind in ascending order of node_id. Every statement is verified. Changing any bit therefore
//! makes the proof invalid.
//!
//! | proof | under the last rules of its chain |
//! |---|---|
//! | rules chain | the genesis' digest is the cluster id; every later document was decided by the epoch before as `rules:<epoch>:<try>`, and on Ethereum seen confirmed by t |
//! | certificate | t votes for one value, t decisions for that value and one reservation, and the calls of a batch |
//! | abort proof | t abort statements for one transaction |
//! | evidence | what [`convict`] accepts |
//! | accusation proof | t members accuse one other member |

use std::sync::Arc;

use prost::Message;

use crate::choice::{Choice, Value};
use crate::detector::{Conviction, DetectorError, convict};
use crate::ids::{ClusterId, NodeId, RulesDigest, TxId};
use crate::rules::settlement::Chains;
use crate::rules::{Rules, RulesError, digest_of};
use crate::statement::{
    AbortBody, AccusationBody, Body, Decision, DecisionBody, ObservationBody, Signed,
    StatementError, Vote, VoteBody, open,
};
use crate::verifier::Verifier;
use crate::wire::{self, SignedStatement, proof::Kind};

/// Why a proof is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    /// Not a proof, or its bytes are not canonical.
    #[error("these bytes are not a valid proof: {0}")]
    Undecodable(String),
    /// A rules document is invalid.
    #[error("rules of epoch {epoch}: {error}")]
    Rules {
        /// Which epoch.
        epoch: u64,
        /// Why.
        error: RulesError,
    },
    /// A rules document was not decided by the members of the previous epoch.
    #[error("the rules of epoch {epoch} have no valid justification: {reason}")]
    Unjustified {
        /// Which epoch.
        epoch: u64,
        /// What is missing.
        reason: String,
    },
    /// The proof is from an epoch before the minimum that the caller asked for.
    #[error("the proof is from epoch {found}, but the minimum epoch is {least}")]
    OldEpoch {
        /// The epoch of the proof.
        found: u64,
        /// The minimum epoch.
        least: u64,
    },
    /// A statement is invalid.
    #[error("the proof contains an invalid statement: {0}")]
    Statement(#[from] StatementError),
    /// Evidence proves nothing.
    #[error(transparent)]
    Evidence(#[from] DetectorError),
    /// The statements are valid but do not form the proof.
    #[error("the statements do not form a proof: {0}")]
    Incomplete(String),
}

/// What a proof proves.
#[derive(Clone, Debug, PartialEq)]
pub enum Fact {
    /// The transaction was decided with this value and reservation.
    Decided {
        /// The transaction.
        tx_id: TxId,
        /// The value.
        value: Value,
        /// The reservation; none for a change of rules on the ledger.
        reservation: Option<wire::Reservation>,
        /// The members whose votes are in the proof.
        voters: Vec<NodeId>,
    },
    /// The transaction was aborted. No certificate for it can exist, as long as t is more than half
    /// of the members and fewer than 2t − N of them lie.
    Dead {
        /// The transaction.
        tx_id: TxId,
        /// The members that signed the abort, each with its reason.
        reasons: Vec<(NodeId, wire::AbortReason)>,
    },
    /// A trustee lied.
    Lied(Conviction),
    /// t members accuse one.
    Accused {
        /// The accused member.
        node_id: NodeId,
        /// The accusers.
        by: Vec<NodeId>,
    },
}

/// A verified proof.
#[derive(Clone, Debug, PartialEq)]
pub struct Verified {
    /// What it proves.
    pub fact: Fact,
    /// Under which rules.
    pub rules: Arc<Rules>,
}

/// A decision that was checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Decided {
    /// The transaction.
    pub tx_id: TxId,
    /// The value.
    pub value: Value,
    /// The reservation; none for a change of rules on the ledger.
    pub reservation: Option<wire::Reservation>,
    /// The members whose votes are in the proof, in ascending order.
    pub voters: Vec<NodeId>,
}

/// An abort proof that was checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Aborted {
    /// The transaction.
    pub tx_id: TxId,
    /// The reason of each signer, as [`Fact::Dead`] lists them.
    pub reasons: Vec<(NodeId, wire::AbortReason)>,
}

/// An accusation proof that was checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Accused {
    /// The accused member.
    pub node_id: NodeId,
    /// The accusers, in ascending order.
    pub by: Vec<NodeId>,
}

/// Checks a proof, given as the bytes of a `quorate.v1.Proof`. Without
/// `least_epoch`, keys that were rotated out long ago could still have signed it.
///
/// # Errors
/// [`ProofError`], the first that applies.
pub fn verify(
    bytes: &[u8],
    cluster_id: &ClusterId,
    least_epoch: Option<u64>,
    chains: Chains,
    verifier: &dyn Verifier,
) -> Result<Verified, ProofError> {
    let kind = decode(bytes)?;
    let chain = match &kind {
        Kind::Certificate(proof) => &proof.rules,
        Kind::Abort(proof) => &proof.rules,
        Kind::Evidence(proof) => &proof.rules,
        Kind::Accusation(proof) => &proof.rules,
    };
    let Some(rules) = verify_rules(required(chain, "rules")?, cluster_id, chains, verifier)?.pop()
    else {
        return incomplete("it contains no rules document");
    };
    if let Some(least) = least_epoch.filter(|least| rules.epoch() < *least) {
        let found = rules.epoch();
        return Err(ProofError::OldEpoch { found, least });
    }
    let fact = match &kind {
        Kind::Certificate(certificate) => {
            let proof = required(&certificate.proof, "votes and decisions")?;
            let decided = verify_decision_proof(proof, &rules, verifier)?;
            Fact::Decided {
                tx_id: decided.tx_id,
                value: decided.value,
                reservation: decided.reservation,
                voters: decided.voters,
            }
        }
        Kind::Abort(proof) => {
            let Aborted { tx_id, reasons } = verify_aborts(&proof.aborts, &rules, verifier)?;
            Fact::Dead { tx_id, reasons }
        }
        Kind::Evidence(evidence) => {
            let misbehaviour = evidence.misbehaviour.as_ref();
            let misbehaviour = misbehaviour.ok_or(DetectorError::Missing)?;
            Fact::Lied(convict(misbehaviour, &rules, verifier)?)
        }
        Kind::Accusation(proof) => {
            let Accused { node_id, by } = verify_accusations(&proof.accusations, &rules, verifier)?;
            Fact::Accused { node_id, by }
        }
    };
    Ok(Verified { fact, rules })
}

/// Checks a chain of rules documents from the genesis on and gives them all,
/// oldest first.
///
/// # Errors
/// [`ProofError`] when the chain is empty, the genesis is not the cluster's, or a
/// later document is not a decision of the epoch before it.
pub fn verify_rules(
    chain: &wire::RulesChain,
    cluster_id: &ClusterId,
    chains: Chains,
    verifier: &dyn Verifier,
) -> Result<Vec<Arc<Rules>>, ProofError> {
    let Some((genesis, later)) = chain.links.split_first() else {
        return incomplete("it contains no rules document");
    };
    let mut last = Arc::new(verify_genesis(genesis, cluster_id, chains, verifier)?);
    let mut all = vec![last.clone()];
    for link in later {
        last = Arc::new(verify_successor(&last, link, verifier)?);
        all.push(last.clone());
    }
    Ok(all)
}

fn verify_genesis(
    link: &wire::RulesLink,
    cluster_id: &ClusterId,
    chains: Chains,
    verifier: &dyn Verifier,
) -> Result<Rules, ProofError> {
    // Compare the digest first, so that a document of another cluster is never parsed.
    let found = ClusterId(digest_of(&link.document).0);
    let genesis = if found == *cluster_id {
        Rules::genesis(&link.document, chains, verifier)
    } else {
        let pinned = *cluster_id;
        Err(RulesError::OtherCluster { found, pinned })
    };
    let genesis = genesis.map_err(|error| ProofError::Rules { epoch: 1, error })?;
    if link.justification.is_some() || !link.observations.is_empty() {
        return unjustified(
            1,
            "a genesis is identified by its digest and must not carry a justification",
        );
    }
    Ok(genesis)
}

/// Verifies the next epoch's document and the proof that the members of `rules` decided it.
///
/// # Errors
/// [`ProofError::Unjustified`] if they did not, or [`ProofError::Rules`] if the document itself is
/// invalid.
pub fn verify_successor(
    rules: &Rules,
    link: &wire::RulesLink,
    verifier: &dyn Verifier,
) -> Result<Rules, ProofError> {
    let epoch = rules.epoch() + 1;
    // Anybody can write a document that names its predecessor. Without a decision of the previous
    // members, that author could lower t or replace their keys.
    let Some(justification) = &link.justification else {
        return unjustified(epoch, "it is missing");
    };
    let decided = verify_decision_proof(justification, rules, verifier)
        .or_else(|error| unjustified(epoch, error.to_string()))?;
    // An ordinary ballot can decide any 32 bytes, so its voters have not agreed to new rules.
    if !decided.tx_id.is_rules() {
        return unjustified(epoch, format!("{} is not a change of rules", decided.tx_id));
    }
    if decided.value != rules_value(digest_of(&link.document)) {
        return unjustified(epoch, "the trustees decided on a different document");
    }
    let next = rules
        .successor(&link.document, verifier)
        .map_err(|error| ProofError::Rules { epoch, error })?;
    // The account and the rules must go to the same members, or others than the new members would
    // control the money.
    if decided
        .reservation
        .as_ref()
        .map(|reserved| &reserved.payload)
        != next.handover().as_ref()
    {
        return unjustified(
            epoch,
            "the decision hands the account to owners other than those in the document",
        );
    }
    check_handed_over(&decided, &link.observations, rules, verifier)
        .or_else(|error| unjustified(epoch, error.to_string()))?;
    Ok(next.enacted(link.justification.clone(), link.observations.clone()))
}

/// Checks that t members saw the handover confirmed. A certificate is not enough, because a change
/// that failed on the chain also has one, and its keys never became valid.
fn check_handed_over(
    decided: &Decided,
    observations: &[SignedStatement],
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<(), ProofError> {
    let nonce = decided.reservation.as_ref().map(|reserved| reserved.nonce);
    if nonce.is_none() && observations.is_empty() {
        return Ok(());
    }
    let all = exactly_t::<ObservationBody>("observations", observations, rules, verifier)?;
    let seen = one_of_all("outcome", &all, |seen| seen)?;
    if seen.tx_id != decided.tx_id
        || Some(seen.nonce) != nonce
        || seen.outcome != wire::ChainOutcome::Confirmed
    {
        return incomplete("the observations do not say that the change was confirmed");
    }
    Ok(())
}

/// Verifies t votes and t decisions under the ballot's rules. All must be valid and for the same
/// transaction and value, and the reservation must be the one that the rules define.
///
/// # Errors
/// [`ProofError::Statement`] or [`ProofError::Incomplete`].
pub fn verify_decision_proof(
    proof: &wire::DecisionProof,
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Decided, ProofError> {
    let votes: Vec<Vote> = exactly_t::<VoteBody>("votes", &proof.votes, rules, verifier)?;
    let decisions: Vec<Decision> =
        exactly_t::<DecisionBody>("decisions", &proof.decisions, rules, verifier)?;
    let Some(Signed { body: decided, .. }) = decisions.first() else {
        return incomplete("it contains no decision");
    };
    if decisions.iter().any(|decision| decision.body != *decided) {
        return incomplete("the decisions differ in transaction, value or reservation");
    }
    let choice = Choice::Value(decided.value.clone());
    for vote in &votes {
        if vote.body.tx_id != decided.tx_id {
            return incomplete(format!(
                "the vote of {} is for another transaction",
                vote.node_id
            ));
        }
        if vote.body.choice != choice {
            let node_id = &vote.node_id;
            let found = &vote.body.choice;
            return incomplete(format!(
                "{node_id} voted {found}, but the decisions are for {choice}"
            ));
        }
    }
    check_reservation(decided, &proof.calls, rules)?;
    Ok(Decided {
        tx_id: decided.tx_id.clone(),
        value: decided.value.clone(),
        reservation: decided.reservation.clone(),
        voters: votes.into_iter().map(|vote| vote.node_id).collect(),
    })
}

fn check_reservation(
    decided: &DecisionBody,
    calls: &[u8],
    rules: &Rules,
) -> Result<(), ProofError> {
    let DecisionBody {
        tx_id,
        value,
        reservation,
    } = decided;
    if tx_id.is_rules() {
        let next = rules.epoch() + 1;
        if !calls.is_empty() {
            return incomplete("a change of rules cannot have the calls of a batch");
        }
        if tx_id.rules_change().is_none_or(|(epoch, _)| epoch != next) {
            return incomplete(format!(
                "{tx_id} cannot be decided in epoch {}: a change of rules must be named \
                 rules:{next}:<try>",
                rules.epoch()
            ));
        }
        let Some(digest) = rules_digest(value) else {
            return incomplete("the value of a change of rules must be the digest of a document");
        };
        return rules
            .settlement()
            .check_handover(next, &digest, reservation.as_ref())
            .or_else(incomplete);
    }
    let Some(reservation) = reservation else {
        return incomplete("the decisions name no reservation");
    };
    if reservation.account != rules.chain().account {
        return incomplete("the reservation is for a different account than the rules name");
    }
    if reservation.nonce < rules.chain().first_nonce {
        return incomplete("the reservation's nonce is below the first nonce in the rules");
    }
    rules
        .check_calls(value, calls)
        .or_else(|why| incomplete(why.0))?;
    // The votes cover only the id and the value, but the chain executes the payload. Another
    // payload could pay what nobody has voted for.
    if reservation.payload != rules.payload_with(tx_id, value, calls) {
        return incomplete("the reservation's payload is not what the rules give for the value");
    }
    Ok(())
}

/// Verifies t abort statements for one transaction. Returns the transaction and each signer's
/// reason.
///
/// # Errors
/// [`ProofError::Statement`] or [`ProofError::Incomplete`].
pub fn verify_aborts(
    aborts: &[SignedStatement],
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Aborted, ProofError> {
    let aborts = exactly_t::<AbortBody>("abort statements", aborts, rules, verifier)?;
    let tx_id = one_of_all("transaction", &aborts, |abort| &abort.tx_id)?;
    let reasons = aborts
        .into_iter()
        .map(|abort| (abort.node_id, abort.body.reason));
    Ok(Aborted {
        tx_id,
        reasons: reasons.collect(),
    })
}

/// Verifies that t members accuse the same other member, and returns that member and its accusers.
/// The accusations may be of different kinds.
///
/// # Errors
/// [`ProofError::Statement`] or [`ProofError::Incomplete`].
pub fn verify_accusations(
    accusations: &[SignedStatement],
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Accused, ProofError> {
    let accusations = exactly_t::<AccusationBody>("accusations", accusations, rules, verifier)?;
    let accused = one_of_all("accused", &accusations, |accusation| &accusation.accused)?;
    if !rules.is_member(&accused) {
        return incomplete(format!("{accused} is not a member under these rules"));
    }
    let by: Vec<_> = accusations
        .into_iter()
        .map(|accusation| accusation.node_id)
        .collect();
    if by.contains(&accused) {
        return incomplete(format!("{accused} cannot accuse itself"));
    }
    Ok(Accused {
        node_id: accused,
        by,
    })
}

/// The value that trustees vote for to adopt a rules document, which is its digest.
pub fn rules_value(document: RulesDigest) -> Value {
    Value::Data(Box::new(document.0))
}

fn rules_digest(value: &Value) -> Option<RulesDigest> {
    match value {
        Value::Data(digest) => RulesDigest::try_from(&**digest).ok(),
        Value::Number(_) => None,
    }
}

/// A certificate to hand out; `rules` goes up to the epoch of the ballot.
pub fn certificate(rules: wire::RulesChain, proof: wire::DecisionProof) -> wire::Proof {
    wrap(Kind::Certificate(wire::Certificate {
        rules: Some(rules),
        proof: Some(proof),
    }))
}

/// An abort proof to hand out; `rules` goes up to the epoch of the ballot.
pub fn abort_proof(rules: wire::RulesChain, aborts: Vec<SignedStatement>) -> wire::Proof {
    let rules = Some(rules);
    wrap(Kind::Abort(wire::AbortProof { rules, aborts }))
}

/// Evidence to hand out; `rules` goes up to the epoch of its votes.
pub fn evidence(rules: wire::RulesChain, misbehaviour: wire::Misbehaviour) -> wire::Proof {
    wrap(Kind::Evidence(wire::Evidence {
        rules: Some(rules),
        misbehaviour: Some(misbehaviour),
    }))
}

/// An accusation proof to hand out; `rules` goes up to the epoch of the accusations.
pub fn accusation_proof(rules: wire::RulesChain, accusations: Vec<SignedStatement>) -> wire::Proof {
    let rules = Some(rules);
    wrap(Kind::Accusation(wire::AccusationProof {
        rules,
        accusations,
    }))
}

fn wrap(kind: Kind) -> wire::Proof {
    wire::Proof { kind: Some(kind) }
}

fn decode(bytes: &[u8]) -> Result<Kind, ProofError> {
    let proof = wire::Proof::decode(bytes).map_err(|e| ProofError::Undecodable(e.to_string()))?;
    // Encoding again drops unknown fields at any depth, so the comparison detects them.
    if proof.encoded_len() != bytes.len() || proof.encode_to_vec() != bytes {
        let reason = "they are not canonical, or something was added to them";
        return Err(ProofError::Undecodable(reason.into()));
    }
    let kind = proof.kind;
    kind.ok_or_else(|| ProofError::Undecodable("the kind of proof is missing or unknown".into()))
}

/// Opens every statement of a list that must hold exactly t of them, by members
/// strictly ascending.
fn exactly_t<B: Body>(
    what: &'static str,
    list: &[SignedStatement],
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Vec<Signed<B>>, ProofError> {
    let found = list.len();
    let needed = rules.threshold();
    if found != needed {
        return incomplete(format!(
            "found {found} {what}, but exactly {needed} are needed"
        ));
    }
    let mut opened: Vec<Signed<B>> = Vec::with_capacity(found);
    for signed in list {
        let next = open::<B>(signed, rules, verifier)?;
        // Without a strict order, one member could fill the list with copies of its own statement.
        if let Some(last) = opened.last().filter(|last| last.node_id >= next.node_id) {
            let before = &last.node_id;
            let after = &next.node_id;
            return incomplete(format!(
                "the {what} must be in ascending order of node_id without repetition, but {after} \
                 follows {before}"
            ));
        }
        opened.push(next);
    }
    Ok(opened)
}

/// The value that all statements have in common. Fails if they differ.
fn one_of_all<B, T: Clone + PartialEq>(
    what: &'static str,
    statements: &[Signed<B>],
    of: impl Fn(&B) -> &T,
) -> Result<T, ProofError> {
    let mut all = statements.iter().map(|signed| of(&signed.body));
    match all.next() {
        Some(first) if all.all(|other| other == first) => Ok(first.clone()),
        _ => incomplete(format!("the statements name more than one {what}")),
    }
}

fn required<'a, T>(part: &'a Option<T>, what: &str) -> Result<&'a T, ProofError> {
    match part {
        Some(part) => Ok(part),
        None => incomplete(format!("it contains no {what}")),
    }
}

fn incomplete<T>(reason: impl Into<String>) -> Result<T, ProofError> {
    Err(ProofError::Incomplete(reason.into()))
}

fn unjustified<T>(epoch: u64, reason: impl Into<String>) -> Result<T, ProofError> {
    let reason = reason.into();
    Err(ProofError::Unjustified { epoch, reason })
}
