//! Translates an entry of the replicated log into changes to the audit tables.
//!
//! This module does no I/O and is shared by all backends, so a backend only has to apply the
//! changes.

use prost::Message;
use quorate_protocol::detector::accused_vote;
use quorate_protocol::statement::{AbortBody, VoteBody, parse};
use quorate_protocol::wire::ban_proof::Kind as BanKind;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{
    self, AbortProof, BallotState, BoardEntry, BoardEvent, Certificate, ChainOutcome, Proof,
    Reservation, SignedStatement, ViolationType, proof,
};
use quorate_protocol::{Choice, NodeId, PeerId, TxId, Value};

use crate::error::AuditError;
use crate::lineage::Lineage;
use crate::rows::{AccusationRow, BanRow, ProofKind, SubmissionState, ViolationRow, VoteRow};
use crate::{evidence, time};

/// One change to the tables. A new row has its own time. For other changes, the time is passed
/// separately.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Change {
    /// Adds a row to `vote_history` and counts it in `node_reputation`. An existing vote is kept,
    /// unless its ballot expired.
    Vote(VoteRow),
    /// Marks the ballot's existing votes as expired.
    Expired { tx_id: TxId },
    /// `decisions` gets its row: t votes for the value.
    Threshold { tx_id: TxId, value: Value },
    /// The row in `decisions` goes: votes were struck.
    BelowThreshold { tx_id: TxId },
    /// Adds a row to `blockchain_submissions`, or gives the existing row a new reservation.
    Reserved {
        tx_id: TxId,
        value: Value,
        reservation: Reservation,
    },
    /// The row in `decisions` gets the certificate, or the abort proof: bytes of a
    /// `quorate.v1.Proof`.
    Certified { tx_id: TxId, proof: Vec<u8> },
    /// The row in `blockchain_submissions` gets what t members saw on the chain.
    Seen {
        tx_id: TxId,
        tx_hash: Vec<u8>,
        block_number: u64,
    },
    /// The submission reached a final state. Only a reorganisation of the chain can undo it.
    Ended { tx_id: TxId, state: SubmissionState },
    /// The end of a submission was undone by the chain.
    Undone { tx_id: TxId },
    /// The ballot was aborted: its one row in `blockchain_submissions`, and its row in
    /// `decisions`.
    Aborted {
        tx_id: TxId,
        state: SubmissionState,
        value: Option<Value>,
    },
    /// `byzantine_violations` gets a row, unless it has the same proven one. The page sets the
    /// row's `id` and `hash` when it adds the row.
    Violation(ViolationRow),
    /// `bans` gets a row, and `node_reputation` says so.
    Banned(BanRow),
    /// The ban is lifted.
    Unbanned { node_id: NodeId },
    /// `accusations` gets a row.
    Accused(AccusationRow),
    /// `node_reputation` gets a score, in thousandths.
    Reputation { node_id: NodeId, thousandths: u32 },
    /// The member was seen in the replicated log.
    Heard { node_id: NodeId },
    /// The ballot became FAILED before it had a nonce, so there is no submission.
    Superseded { tx_id: TxId, value: Option<Value> },
    /// A new vote key takes effect.
    Joined { node_id: NodeId, peer_id: PeerId },
}

impl Change {
    /// The transaction that it is about, if about one.
    pub(crate) fn tx_id(&self) -> Option<&TxId> {
        match self {
            Self::Vote(VoteRow { tx_id, .. })
            | Self::Expired { tx_id }
            | Self::Threshold { tx_id, .. }
            | Self::BelowThreshold { tx_id }
            | Self::Reserved { tx_id, .. }
            | Self::Certified { tx_id, .. }
            | Self::Seen { tx_id, .. }
            | Self::Ended { tx_id, .. }
            | Self::Superseded { tx_id, .. }
            | Self::Undone { tx_id }
            | Self::Aborted { tx_id, .. } => Some(tx_id),
            Self::Violation(row) => row.tx_id.as_ref(),
            Self::Accused(row) => row.tx_id.as_ref(),
            Self::Banned(_)
            | Self::Unbanned { .. }
            | Self::Reputation { .. }
            | Self::Joined { .. }
            | Self::Heard { .. } => None,
        }
    }
}

/// Returns the changes that an entry makes, in order.
///
/// # Errors
/// [`AuditError::Contradiction`] if the entry is malformed.
pub(crate) fn changes(entry: &BoardEntry, lineage: &Lineage) -> Result<Vec<Change>, AuditError> {
    let mut changes = Vec::new();
    for event in &entry.events {
        of_event(event, entry, lineage, &mut changes).map_err(|what| {
            let revision = entry.revision;
            AuditError::Contradiction(format!("an event of revision {revision} {what}"))
        })?;
    }
    Ok(changes)
}

/// What is wrong with an event.
type Wrong = &'static str;

fn of_event(
    event: &BoardEvent,
    entry: &BoardEntry,
    lineage: &Lineage,
    out: &mut Vec<Change>,
) -> Result<(), Wrong> {
    let at = entry.time_ms.min(time::LAST_MS);
    let tx_id = || TxId::new(&event.tx_id).map_err(|_| "has no valid tx_id");
    let some_tx = || match event.tx_id.as_str() {
        "" => Ok(None),
        _ => tx_id().map(Some),
    };
    match event.event.as_ref().ok_or("is empty")? {
        Event::VoteRecorded(recorded) => {
            let node_id = node(&recorded.node_id)?;
            let vote = recorded.vote.clone().ok_or("lacks its vote")?;
            let choice = recorded.choice.as_ref().ok_or("lacks its choice")?;
            let (peer_id, public_key) = key_of(&vote, &node_id, lineage).unzip();
            out.push(Change::Vote(VoteRow {
                tx_id: tx_id()?,
                peer_id,
                public_key,
                node_id,
                choice: Choice::try_from(choice).map_err(|_| "has an invalid choice")?,
                late: recorded.late,
                expired: false,
                received_at_ms: at,
                vote,
            }));
        }
        Event::StateChanged(changed) => {
            let value = changed.value.as_ref().map(value_of).transpose()?;
            moved(tx_id()?, changed.from(), changed.to(), value, out)?;
        }
        Event::Reserved(reserved) => out.push(Change::Reserved {
            tx_id: tx_id()?,
            value: value_of(reserved.value.as_ref().ok_or("lacks its value")?)?,
            reservation: reserved
                .reservation
                .clone()
                .ok_or("lacks its reservation")?,
        }),
        Event::Certified(certified) => {
            let proof = certified.proof.clone().ok_or("lacks its proof")?;
            let digest = proof
                .votes
                .first()
                .and_then(|vote| parse::<VoteBody>(&vote.statement).ok())
                .map(|(header, _)| header.rules_digest);
            let certificate = Certificate {
                rules: Some(lineage.chain_to(digest)),
                proof: Some(proof),
            };
            let kind = Some(proof::Kind::Certificate(certificate));
            out.push(Change::Certified {
                tx_id: tx_id()?,
                proof: Proof { kind }.encode_to_vec(),
            });
        }
        Event::AbortProven(proven) => {
            let digest = proven
                .aborts
                .first()
                .and_then(|abort| parse::<AbortBody>(&abort.statement).ok())
                .map(|(header, _)| header.rules_digest);
            let proof = AbortProof {
                rules: Some(lineage.chain_to(digest)),
                aborts: proven.aborts.clone(),
            };
            let kind = Some(proof::Kind::Abort(proof));
            out.push(Change::Certified {
                tx_id: tx_id()?,
                proof: Proof { kind }.encode_to_vec(),
            });
        }
        // The other outcomes are recorded through the state change that accompanies them.
        Event::Concluded(concluded) => match concluded.outcome() {
            ChainOutcome::Confirmed | ChainOutcome::Reverted | ChainOutcome::Cancelled => {
                out.push(Change::Seen {
                    tx_id: tx_id()?,
                    tx_hash: concluded.tx_hash.clone(),
                    block_number: concluded.block_number,
                });
            }
            ChainOutcome::Unspecified | ChainOutcome::Undone | ChainOutcome::NonceTaken => {}
        },
        Event::ViolationFound(found) => {
            let node_id = node(&found.node_id)?;
            let (proof_kind, evidence) = match &found.misbehaviour {
                Some(it) => (ProofKind::Proven, evidence::proven(it, lineage)),
                None if is_counted(found.r#type()) => {
                    (ProofKind::Counted, evidence::counted(found.r#type()))
                }
                // The accusations are in the ban that they make.
                None => {
                    let accusations = accusations_in(entry, &found.node_id);
                    let evidence = evidence::accused(accusations, lineage);
                    (ProofKind::Accused, evidence)
                }
            };
            out.push(Change::Violation(ViolationRow {
                id: 0,
                peer_id: culprit(found.misbehaviour.as_ref(), &node_id, lineage),
                node_id,
                tx_id: some_tx()?,
                violation_type: found.r#type(),
                proof_kind,
                evidence,
                detected_at_ms: at,
                hash: [0; 32],
            }));
        }
        Event::Banned(banned) => {
            let node_id = node(&banned.node_id)?;
            let proof = banned.proof.as_ref().ok_or("lacks its proof")?;
            let lie = match &proof.kind {
                Some(BanKind::Misbehaviour(it)) => Some(it),
                _ => None,
            };
            let peer_id = culprit(lie, &node_id, lineage);
            let proof_kind = match proof.kind.as_ref().ok_or("lacks its proof")? {
                BanKind::Misbehaviour(it) => {
                    // Usually the violation is already recorded, and is then not added again.
                    out.push(Change::Violation(ViolationRow {
                        id: 0,
                        peer_id,
                        node_id: node_id.clone(),
                        tx_id: evidence::tx_of(it),
                        violation_type: banned.r#type(),
                        proof_kind: ProofKind::Proven,
                        evidence: evidence::proven(it, lineage),
                        detected_at_ms: at,
                        hash: [0; 32],
                    }));
                    ProofKind::Proven
                }
                BanKind::Accusations(_) => ProofKind::Accused,
                BanKind::Silence(_) => ProofKind::Counted,
            };
            out.push(Change::Banned(BanRow {
                peer_id,
                node_id,
                violation_type: banned.r#type(),
                proof_kind,
                proof: proof.clone(),
                banned_at_ms: at,
                lifted_at_ms: None,
            }));
        }
        Event::Unbanned(unbanned) => out.push(Change::Unbanned {
            node_id: node(&unbanned.node_id)?,
        }),
        Event::Accused(accused) => out.push(Change::Accused(AccusationRow {
            accused: node(&accused.node_id)?,
            by: node(&accused.by)?,
            kind: accused.kind(),
            tx_id: some_tx()?,
            accusation: accused.accusation.clone().ok_or("lacks its accusation")?,
            at_ms: at,
        })),
        Event::ReputationChanged(changed) => out.push(Change::Reputation {
            node_id: node(&changed.node_id)?,
            thousandths: changed.thousandths,
        }),
        Event::Expired(_) => out.push(Change::Expired { tx_id: tx_id()? }),
        Event::Booted(booted) => out.push(Change::Heard {
            node_id: node(&booted.node_id)?,
        }),
        Event::RulesChanged(changed) => {
            let digest = changed.digest[..]
                .try_into()
                .map_err(|_| "has an invalid rules digest")?;
            for node_id in &changed.joined {
                let node_id = node(node_id)?;
                let peer_id = lineage
                    .member(&digest, &node_id)
                    .ok_or("names unknown rules")?
                    .peer_id;
                // A new key does not inherit the ban of the old key.
                out.push(Change::Unbanned {
                    node_id: node_id.clone(),
                });
                out.push(Change::Joined { node_id, peer_id });
            }
        }
        // These events change no row. Leases are only advisory, and giving up shows in the
        // submission's final state. The audit record keeps ballots that the log state has dropped.
        // Requests and endings are recorded with the outcomes, outside the projection.
        Event::GivenUp(_)
        | Event::LeaseChanged(_)
        | Event::Collected(_)
        | Event::RequestChanged(_)
        | Event::EndingChanged(_)
        | Event::RulesProposed(_) => {}
    }
    Ok(())
}

fn moved(
    tx_id: TxId,
    from: BallotState,
    to: BallotState,
    value: Option<Value>,
    out: &mut Vec<Change>,
) -> Result<(), Wrong> {
    match to {
        BallotState::Unspecified => return Err("moves a ballot to an unspecified state"),
        BallotState::Collecting if from == BallotState::ThresholdReached => {
            out.push(Change::BelowThreshold { tx_id });
        }
        BallotState::Collecting => {}
        BallotState::ThresholdReached => {
            let value = value.ok_or("lacks its value")?;
            out.push(Change::Threshold { tx_id, value });
        }
        // Out of THRESHOLD_REACHED the reservation says it all.
        BallotState::Submitted => match from {
            BallotState::Confirmed | BallotState::Failed => out.push(Change::Undone { tx_id }),
            _ => {}
        },
        BallotState::Failed if from != BallotState::Submitted => {
            out.push(Change::Superseded { tx_id, value })
        }
        BallotState::Confirmed | BallotState::Failed => {
            out.extend(SubmissionState::of(to).map(|state| Change::Ended { tx_id, state }));
        }
        BallotState::AbortedByzantine | BallotState::AbortedSplit | BallotState::AbortedTimeout => {
            out.extend(SubmissionState::of(to).map(|state| Change::Aborted {
                tx_id,
                state,
                value,
            }));
        }
    }
    Ok(())
}

fn is_counted(kind: ViolationType) -> bool {
    matches!(
        kind,
        ViolationType::SilentFailure | ViolationType::NonParticipation
    )
}

fn node(text: &str) -> Result<NodeId, Wrong> {
    NodeId::new(text).map_err(|_| "has no valid node_id")
}

fn value_of(choice: &wire::Choice) -> Result<Value, Wrong> {
    Value::try_from(choice).map_err(|_| "has an invalid value")
}

/// Returns the key that signed a vote, or `None` if the store does not know the vote's rules. The
/// vote itself is stored in either case.
fn key_of(
    vote: &SignedStatement,
    node_id: &NodeId,
    lineage: &Lineage,
) -> Option<(PeerId, Vec<u8>)> {
    let (header, _) = parse::<VoteBody>(&vote.statement).ok()?;
    let member = lineage.member(&header.rules_digest, node_id)?;
    Some((member.peer_id, member.vote_key.bytes.to_vec()))
}

/// Returns the key that signed the misbehaviour, or else the member's latest key.
fn culprit(
    lie: Option<&wire::Misbehaviour>,
    node_id: &NodeId,
    lineage: &Lineage,
) -> Option<PeerId> {
    let signed = lie
        .and_then(accused_vote)
        .and_then(|vote| key_of(vote, node_id, lineage));
    signed
        .map(|(peer_id, _)| peer_id)
        .or_else(|| Some(lineage.latest(node_id)?.peer_id))
}

/// The accusations by which an entry bans a member; none if it does not.
fn accusations_in<'a>(entry: &'a BoardEntry, node_id: &str) -> &'a [SignedStatement] {
    let mut events = entry.events.iter().filter_map(|event| event.event.as_ref());
    let found = events.find_map(|event| match event {
        Event::Banned(banned) if banned.node_id == node_id => {
            match banned.proof.as_ref()?.kind.as_ref()? {
                BanKind::Accusations(all) => Some(&*all.accusations),
                _ => None,
            }
        }
        _ => None,
    });
    found.unwrap_or_default()
}
