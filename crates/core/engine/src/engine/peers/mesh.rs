//! Connects the engine to the gossip mesh, which pushes, announces and requests statements in a
//! large cluster. An author that has streams to nearly all members sends its statements directly
//! instead, and the mesh then only announces its votes. With up to [`FULL_MESH`] nodes there is
//! no mesh.
//!
//! | statement | handling |
//! |---|---|
//! | This node's own | It is pushed. |
//! | Another member's, new, verified and useful | It is relayed once, after the whole frame has been verified. |
//! | Verified but no longer useful | Its id is remembered, so that it is not requested. |
//! | For a ballot or rules that this node does not know yet | It is dropped, and requested again when a peer announces it. |
//!
//! A statement is useful if the engine accepts it. That covers a vote that is in the log or is held
//! for it, and a decision, abort, observation, accusation or operator's act that a proof may still
//! need. An author that signs endless statements therefore gets only as many relayed as one ballot
//! can use.
//!
//! This node announces its statements about an unfinished ballot repeatedly, so a node that has
//! lost its memory can fetch them from its neighbours.

use crate::gossip::{FULL_MESH, Mesh, MessageId, Output, Params, VerifiedMessage};
use quorate_protocol::batch::Said;
use quorate_protocol::wire::{self, AccusationKind, frame};
use quorate_protocol::{NodeId, Rules, TxId};

use super::intake::Offence;
use crate::api::Now;
use crate::engine::votes::outcomes::digest_of;
use crate::engine::{Engine, Timer};

/// Whether a peer's verified statement should be relayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Worth {
    /// The statement is useful and is relayed.
    New,
    /// Nobody needs it any more.
    Spent,
    /// Not known yet.
    Unclear,
}

/// What the engine has made of a peer's verified statement.
pub(crate) struct Taken {
    pub(crate) author: NodeId,
    pub(crate) worth: Worth,
}

/// A peer's statement that was verified, or that names unknown rules.
pub(crate) struct Heard {
    said: Said,
    /// The author, or `None` if the statement is not relayed.
    author: Option<NodeId>,
    worth: Worth,
}

impl Heard {
    /// `taken` is `None` if the statement was not opened.
    pub(crate) fn new(said: Said, taken: Option<Taken>) -> Self {
        Self {
            said,
            worth: taken.as_ref().map_or(Worth::Unclear, |taken| taken.worth),
            author: taken.map(|taken| taken.author),
        }
    }

    /// One that was dealt with a short while ago.
    pub(crate) fn dealt_with(said: Said) -> Self {
        Self {
            said,
            author: None,
            worth: Worth::Spent,
        }
    }
}

/// A mesh holds statements by their digest.
pub(crate) type Statements = Mesh<NodeId, Said>;

/// The mesh of a large cluster. The seed is not secret: see [`Engine::stir_mesh`].
pub(crate) fn mesh_for(rules: &Rules, node_id: &NodeId, generation: u64) -> Option<Statements> {
    if rules.total() <= FULL_MESH {
        return None;
    }
    let mut hasher = blake3::Hasher::new();
    hasher.update(node_id.as_str().as_bytes());
    hasher.update(&generation.to_be_bytes());
    Some(Mesh::new(
        Params::default(),
        first_u64(hasher.finalize().as_bytes()),
    ))
}

fn first_u64(bytes: &[u8; 32]) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&bytes[..8]);
    u64::from_be_bytes(first)
}

fn id_of(signed: &wire::SignedStatement) -> MessageId {
    MessageId(digest_of(signed))
}

fn len_of(signed: &wire::SignedStatement) -> usize {
    signed.statement.len() + signed.signature.len()
}

impl Engine {
    /// Mixes a new stream's challenge into the mesh's random state. The challenge is the only
    /// unpredictable input here, and it keeps others from knowing which peers this node will pick.
    pub(crate) fn stir_mesh(&mut self, challenge: &[u8; 32]) {
        if let Some(mesh) = &mut self.mesh {
            mesh.stir(first_u64(challenge));
        }
    }

    /// Pushes this node's own statements into the mesh. Evidence is not pushed, because its votes
    /// are relayed separately, and a node that sees both needs nothing more.
    pub(crate) fn push(mesh: &mut Statements, now: Now, own: &NodeId, batch: wire::Batch) {
        for said in Said::all_of(batch) {
            if let Some(signed) = said.signed() {
                let id = id_of(signed);
                let len = len_of(signed);
                mesh.accept(now.mono_ms, None, id, own.clone(), said, len);
            }
        }
    }

    /// Lets the mesh announce this node's own votes, which it sends directly.
    pub(crate) fn offer_votes(&mut self, now: Now, votes: &[wire::TracedVote]) {
        let Some(mesh) = &mut self.mesh else { return };
        for vote in votes {
            if let Some(signed) = &vote.vote {
                let verified = VerifiedMessage {
                    id: id_of(signed),
                    author: self.config.node_id.clone(),
                    message: Said::Vote(vote.clone()),
                    bytes: len_of(signed),
                };
                mesh.offer(now.mono_ms, None, verified);
            }
        }
    }

    /// Relays the new statements of a frame after the whole frame has been verified. Of statements
    /// that were sent `direct`, only the votes are passed on, and only by announcements.
    pub(crate) fn relay(&mut self, now: Now, from: &NodeId, heard: Vec<Heard>, direct: bool) {
        // A busy author sends its votes to the writer alone, which may not be busy yet.
        let announces = self.announces_votes() && !self.writes() || self.knows_a_fork();
        let Some(mesh) = &mut self.mesh else { return };
        for heard in heard {
            if direct && !matches!(heard.said, Said::Vote(_)) {
                continue;
            }
            let Some(signed) = heard.said.signed() else {
                continue;
            };
            let id = id_of(signed);
            let len = len_of(signed);
            if mesh.arrived(from, &id) {
                continue;
            }
            let is_plain = matches!(heard.said, Said::Vote(_)) && (direct || mesh.wants(&id));
            match (heard.worth, heard.author) {
                (Worth::New, _) if is_plain && !announces => mesh.remember(now.mono_ms, from, id),
                (Worth::New, Some(author)) if direct => {
                    let verified = VerifiedMessage {
                        id,
                        author,
                        message: heard.said,
                        bytes: len,
                    };
                    mesh.offer(now.mono_ms, Some(from), verified);
                }
                (Worth::New, Some(author)) => {
                    mesh.accept(now.mono_ms, Some(from), id, author, heard.said, len);
                }
                (Worth::Spent, _) => mesh.remember(now.mono_ms, from, id),
                (Worth::Unclear | Worth::New, _) => mesh.postpone(&id),
            }
        }
    }

    /// Announces again the statements that this node holds for an unfinished ballot, including its
    /// own. Returns false if there is no mesh.
    pub(crate) fn remind(&mut self, now: Now, tx_id: &TxId) -> bool {
        let Some(mesh) = &mut self.mesh else {
            return false;
        };
        let Some(local) = self.locals.get(tx_id) else {
            return true;
        };
        let mut held = Vec::new();
        let mut hold = |author: &NodeId, said: Said| {
            if let Some(signed) = said.signed() {
                held.push(VerifiedMessage {
                    id: id_of(signed),
                    author: author.clone(),
                    message: said.clone(),
                    bytes: len_of(signed),
                });
            }
        };
        let ballot = self.state.ballot(tx_id);
        if ballot.is_some_and(|ballot| ballot.certificate.is_none()) {
            for (author, decision) in &local.decisions {
                hold(author, Said::Decision(decision.signed.clone()));
            }
        }
        if ballot.is_some_and(|ballot| ballot.aborts.is_empty()) {
            for (author, abort) in &local.aborts {
                hold(author, Said::Abort(abort.signed.clone()));
            }
        }
        for (author, observation) in &local.observations {
            hold(author, Said::Observation(observation.signed.clone()));
        }
        mesh.remind(now.mono_ms, held);
        true
    }

    /// A frame that only a large cluster knows.
    pub(crate) fn mesh_frame(
        &mut self,
        now: Now,
        from: &NodeId,
        body: frame::Body,
    ) -> Result<(), Box<Offence>> {
        let Some(mesh) = &mut self.mesh else {
            return Ok(());
        };
        match body {
            frame::Body::Announcement(announcement) => {
                mesh.announced(now.mono_ms, from, &ids(&announcement.ids)?);
            }
            frame::Body::StatementRequest(request) => {
                mesh.requested(from, &ids(&request.ids)?);
            }
            frame::Body::Graft(_) => mesh.grafted(now.mono_ms, from),
            frame::Body::Prune(prune) => mesh.pruned(now.mono_ms, from, prune.backoff_ms),
            _ => {}
        }
        Ok(())
    }

    /// Lets the mesh do what is due.
    pub(crate) fn tick_mesh(&mut self, now: Now) {
        if let Some(mesh) = &mut self.mesh {
            mesh.tick(now.mono_ms);
        }
    }

    /// Sends what the mesh has to say, and sets its alarm.
    pub(crate) fn flush_mesh(&mut self) {
        let Some(mesh) = &mut self.mesh else { return };
        let outputs = mesh.take_outputs();
        let wake = mesh.next_wake();
        match wake {
            Some(at) => self.timers.wake_at(Timer::Mesh, at),
            None => self.timers.unset(Timer::Mesh),
        }
        for output in outputs {
            let (to, body) = match output {
                Output::Send { to, messages } => {
                    (to, frame::Body::Batch(messages.into_iter().collect()))
                }
                Output::Announce { to, ids } => {
                    let ids = ids.into_iter().map(|id| id.0.to_vec()).collect();
                    let announcement = wire::Announcement { ids };
                    (to, frame::Body::Announcement(announcement))
                }
                Output::Request { to, ids } => {
                    let ids = ids.into_iter().map(|id| id.0.to_vec()).collect();
                    let request = wire::StatementRequest { ids };
                    (to, frame::Body::StatementRequest(request))
                }
                Output::Graft { to } => (to, frame::Body::Graft(wire::Graft {})),
                Output::Prune { to, backoff_ms } => {
                    (to, frame::Body::Prune(wire::Prune { backoff_ms }))
                }
            };
            self.send_to(&to, body);
        }
    }

    /// Sends a frame to a peer, unless its queue is full: then the peer is told what
    /// there is when it has drained.
    pub(super) fn send_to(&mut self, to: &NodeId, body: frame::Body) {
        if let Some(id) = self.peers.stream_to(to)
            && self.peers.has_room(id)
        {
            self.send(id, body);
        }
    }
}

/// Parses statement ids. An id of the wrong length is an offence.
fn ids(ids: &[Vec<u8>]) -> Result<Vec<MessageId>, Box<Offence>> {
    let most = Params::default().ids_in_frame;
    let read = |id: &Vec<u8>| {
        let id = <[u8; 32]>::try_from(id.as_slice()).map(MessageId);
        id.map_err(|_| {
            Box::new(Offence {
                kind: AccusationKind::Malformed,
                tx_id: None,
                subject_digest: *blake3::hash(&ids.concat()).as_bytes(),
                why: "a statement's id must be 32 bytes".to_owned(),
            })
        })
    };
    ids.iter().take(most).map(read).collect()
}
