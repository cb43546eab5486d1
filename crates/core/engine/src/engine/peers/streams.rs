//! The peer protocol: the hello handshake, batches of statements, resynchronisation, and blame for
//! invalid messages.
//!
//! | stream state | frame | action |
//! |---|---|---|
//! | greeting | challenge | Sign a hello over both TLS certificates and the challenge. |
//! | greeting | hello that answers our challenge | Establish the stream once our hello is sent too. It replaces any earlier stream to that peer. |
//! | greeting | anything else | Close the stream. Nobody is accused, because the peer is not authenticated yet. |
//! | established | batch | Verify and process each statement. Accuse the sender at the first invalid one. |
//! | established | announcement, request, graft, prune | Pass it to the mesh, if there is one. |
//! | established | addresses | See [`super::addresses`]. |
//! | established | ability | See [`super::ability`]. |
//! | established | resync | Resend all statements for unfinished ballots, at most once a second. |
//! | established | ping, pong, goodbye | Answer a ping, ignore a pong, and close on a goodbye. |
//! | established | direct message, acknowledgement | Show and acknowledge a message. Report an acknowledgement to the operator. |
//!
//! The two ends use the highest protocol version that both hellos name. If there is none, the
//! stream is closed and an alert is raised.
//!
//! A sender is responsible for every signature that it sends, including relayed ones, because
//! honest nodes verify before they relay and all use the same rules for verification. Only an
//! unknown rules digest is excused.

mod table;

use quorate_protocol::NodeId;
use quorate_protocol::ballot::is_final;
use quorate_protocol::statement::{self, AccusationBody, HelloBody, StatementError};
use quorate_protocol::wire::{self, AccusationKind, Frame, GoodbyeReason, frame};

use super::ability::DatedAbility;
use super::intake::Offence;
use super::versions::VersionRange;
use crate::api::{Effect, Now, StreamId};
use crate::engine::{Engine, Pending, Timer};
pub(crate) use table::Peers;

/// The most statements in one frame that this engine sends; the driver's limit on a
/// frame's bytes (1 MiB) is far above.
const MOST_IN_A_FRAME: usize = 256;

/// How long a hello is waited for, in milliseconds.
const GREETING_MS: u64 = 10_000;

/// The minimum time between two resynchronisations that a peer requests, in milliseconds. The
/// request is small, but the answer is large.
const RESYNC_MS: u64 = 1_000;

/// How far a stream has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Greeting {
    /// The other end's hello is awaited.
    Awaited,
    /// The peer is authenticated, but has not received this node's hello. It would close the stream
    /// on any other frame.
    Heard,
    /// Both are known to each other.
    Established,
}

/// One stream.
#[derive(Clone, Debug)]
pub(crate) struct Stream {
    pub(crate) peer: NodeId,
    own_certificate: [u8; 32],
    peer_certificate: [u8; 32],
    challenge: [u8; 32],
    answered_challenge: bool,
    said_hello: bool,
    /// The other end's, once its hello is heard.
    generation: u64,
    /// The protocol version that both ends speak; 0 until the hello was heard.
    pub(crate) version: u32,
    /// When everything was last sent because the peer asked, on the monotonic clock.
    resynced_mono: Option<u64>,
    greeting: Greeting,
    pub(crate) full: bool,
    missed: bool,
    /// What the peer has last said about itself on this stream.
    pub(super) ability: Option<DatedAbility>,
}

impl Stream {
    pub(crate) fn new(
        peer: NodeId,
        own_certificate: [u8; 32],
        peer_certificate: [u8; 32],
        challenge: [u8; 32],
    ) -> Self {
        Self {
            peer,
            own_certificate,
            peer_certificate,
            challenge,
            answered_challenge: false,
            said_hello: false,
            generation: 0,
            version: 0,
            resynced_mono: None,
            greeting: Greeting::Awaited,
            full: false,
            missed: false,
            ability: None,
        }
    }

    /// Whether a frame sent now would be lost. If so, notes that the peer needs a
    /// resynchronisation.
    fn misses(&mut self) -> bool {
        self.missed |= self.full;
        self.full
    }
}

impl Engine {
    pub(crate) fn stream_up(&mut self, now: Now, id: StreamId, stream: Stream) {
        let peer = stream.peer.clone();
        if self.is_own(&peer) || !self.is_member() || !self.state.rules().is_member(&peer) {
            self.close(
                id,
                GoodbyeReason::NotAMember,
                "not a member under these rules",
            );
            return;
        }
        if self.state.is_banned(&peer) || self.peers.refuses(&peer) {
            self.close(id, GoodbyeReason::Banned, "banned");
            return;
        }
        self.stir_mesh(&stream.challenge);
        let nonce = stream.challenge.to_vec();
        self.peers.add(id, stream);
        self.timers
            .wake_at(Timer::Greeting(id), now.mono_ms + GREETING_MS);
        self.send(id, frame::Body::Challenge(wire::Challenge { nonce }));
    }

    /// The time for a hello is over.
    pub(crate) fn end_greeting(&mut self, id: StreamId) {
        let late = |stream: &Stream| stream.greeting != Greeting::Established;
        if self.peers.stream(id).is_some_and(late) {
            self.close(id, GoodbyeReason::Protocol, "no hello arrived in time");
        }
    }

    pub(crate) fn stream_down(&mut self, id: StreamId) {
        self.timers.unset(Timer::Greeting(id));
        self.timers.unset(Timer::Resync(id));
        self.messages_lost(id);
        if self.slack_ms() > 0 {
            self.writer.reconsider();
        }
        if let Some(peer) = self.peers.remove(id)
            && let Some(mesh) = &mut self.mesh
        {
            mesh.peer_down(&peer);
        }
    }

    pub(crate) fn queue_full(&mut self, id: StreamId) {
        if let Some(stream) = self.peers.stream_mut(id) {
            stream.full = true;
            stream.missed = true;
        }
    }

    pub(crate) fn drained(&mut self, id: StreamId) {
        let Some(stream) = self.peers.stream_mut(id) else {
            return;
        };
        stream.full = false;
        if std::mem::take(&mut stream.missed) && stream.greeting == Greeting::Established {
            let peer = stream.peer.clone();
            self.resend_everything(id);
            if let Some(mesh) = &mut self.mesh {
                mesh.catch_up(&peer);
            }
        }
    }

    pub(crate) fn bad_frame(
        &mut self,
        now: Now,
        id: StreamId,
        subject_digest: [u8; 32],
        why: String,
    ) {
        let offence = Offence {
            kind: AccusationKind::Malformed,
            tx_id: None,
            subject_digest,
            why,
        };
        self.offended(now, id, offence);
    }

    pub(crate) fn frame(&mut self, now: Now, id: StreamId, frame: Frame) {
        let Some(stream) = self.peers.stream(id) else {
            return;
        };
        let heard = stream.greeting != Greeting::Awaited;
        let established = stream.greeting == Greeting::Established;
        let peer = stream.peer.clone();
        if established {
            self.peers.note_frame(&peer, now.wall_ms);
        }
        match frame.body {
            Some(frame::Body::Challenge(challenge)) => self.challenged(now, id, &challenge.nonce),
            Some(frame::Body::Hello(hello)) if !heard => self.greeted(now, id, &hello),
            Some(frame::Body::Goodbye(goodbye)) => {
                if goodbye.reason() == GoodbyeReason::Version {
                    self.without_version(
                        &peer,
                        format!("the peer reports: {:.200}", goodbye.detail),
                    );
                }
                self.close(id, GoodbyeReason::Shutdown, "goodbye");
            }
            _ if !heard => {
                self.close(id, GoodbyeReason::Protocol, "a hello must come first");
            }
            Some(frame::Body::Batch(batch)) => {
                let direct = batch.direct;
                match self.batch(now, &peer, batch) {
                    Ok(heard) => self.relay(now, &peer, heard, direct),
                    Err(offence) => self.offended(now, id, *offence),
                }
            }
            Some(frame::Body::Addresses(addresses)) => {
                if let Err(offence) = self.heard_addresses(now, id, &addresses) {
                    self.offended(now, id, *offence);
                }
            }
            Some(frame::Body::Ability(ability)) => {
                if let Some(stream) = self.peers.stream_mut(id) {
                    stream.ability = Some(DatedAbility::new(now, ability));
                }
            }
            // A peer that asks before it has our hello gets everything once the stream is
            // established.
            Some(
                frame::Body::Ping(_)
                | frame::Body::Resync(_)
                | frame::Body::DirectMessage(_)
                | frame::Body::DirectAcknowledgement(_),
            ) if !established => {}
            Some(frame::Body::Ping(ping)) => {
                let token = ping.token;
                self.send(id, frame::Body::Pong(wire::Pong { token }));
            }
            Some(frame::Body::Resync(_)) => self.resync(now, id),
            Some(frame::Body::DirectMessage(message)) => self.message(id, message),
            Some(frame::Body::DirectAcknowledgement(known)) => self.acknowledged(id, known.token),
            Some(
                body @ (frame::Body::Announcement(_)
                | frame::Body::StatementRequest(_)
                | frame::Body::Graft(_)
                | frame::Body::Prune(_)),
            ) => {
                if let Err(offence) = self.mesh_frame(now, &peer, body) {
                    self.offended(now, id, *offence);
                }
            }
            // A second hello, a pong, or a body of a later version.
            Some(frame::Body::Hello(_) | frame::Body::Pong(_)) | None => {}
        }
    }

    fn challenged(&mut self, now: Now, id: StreamId, nonce: &[u8]) {
        let Ok(challenge) = <[u8; 32]>::try_from(nonce) else {
            self.close(id, GoodbyeReason::Protocol, "a challenge must be 32 bytes");
            return;
        };
        let versions = self.versions();
        let Some(stream) = self.peers.stream_mut(id) else {
            return;
        };
        if std::mem::replace(&mut stream.answered_challenge, true) {
            return;
        }
        let body = HelloBody {
            generation: self.generation,
            protocol_min: versions.least,
            protocol_max: versions.greatest,
            own_certificate: stream.own_certificate,
            peer_certificate: stream.peer_certificate,
            challenge,
        };
        let rules = self.state.rules().clone();
        let pending = |_| Pending::SignHello(id);
        self.sign(now, pending, &rules, &body);
    }

    pub(crate) fn hello_signed(&mut self, now: Now, id: StreamId, hello: wire::SignedStatement) {
        let Some(stream) = self.peers.stream_mut(id) else {
            return;
        };
        stream.said_hello = true;
        let hello = Some(hello);
        self.send(id, frame::Body::Hello(wire::Hello { hello }));
        self.establish(now, id);
    }

    fn greeted(&mut self, now: Now, id: StreamId, hello: &wire::Hello) {
        let rules = self.state.rules().clone();
        let opened =
            statement::open_field::<HelloBody>(&hello.hello, &rules, self.verifier.as_ref());
        let Some(stream) = self.peers.stream(id) else {
            return;
        };
        let refusal = match &opened {
            Err(StatementError::WrongRules { .. }) => Some((
                GoodbyeReason::OtherRules,
                format!(
                    "the nodes use different rules: {} is at epoch {}, and the node that is \
                     behind must catch up with the replicated log",
                    self.config.node_id,
                    rules.epoch()
                ),
            )),
            Err(error) => Some((GoodbyeReason::NotAMember, error.to_string())),
            Ok(hello) if hello.node_id != stream.peer => Some((
                GoodbyeReason::NotAMember,
                "the hello was not signed by the node that the TLS certificate names".to_owned(),
            )),
            Ok(hello)
                if hello.body.challenge != stream.challenge
                    || hello.body.own_certificate != stream.peer_certificate
                    || hello.body.peer_certificate != stream.own_certificate =>
            {
                Some((
                    GoodbyeReason::NotAMember,
                    "the hello was made for another connection".to_owned(),
                ))
            }
            Ok(hello) if self.common_version(&hello.body).is_none() => {
                let VersionRange { least, greatest } = self.versions();
                Some((
                    GoodbyeReason::Version,
                    format!(
                        "{} speaks protocol {least} to {greatest} and {} speaks {} to {}: upgrade the older of the two, one version at a time",
                        self.config.node_id,
                        hello.node_id,
                        hello.body.protocol_min,
                        hello.body.protocol_max
                    ),
                ))
            }
            Ok(_) => None,
        };
        if let Some((reason, detail)) = refusal {
            if reason == GoodbyeReason::Version {
                let peer = stream.peer.clone();
                self.without_version(&peer, detail.clone());
            }
            self.close(id, reason, &detail);
            return;
        }
        let Ok(hello) = opened else { return };
        let version = self.common_version(&hello.body);
        if let Some(stream) = self.peers.stream_mut(id) {
            stream.greeting = Greeting::Heard;
            stream.generation = hello.body.generation;
            stream.version = version.unwrap_or_default();
        }
        self.establish(now, id);
    }

    /// Establishes the stream once both hellos are exchanged. The peer's hello may arrive while
    /// ours is still being signed, and ours must be sent before any other frame.
    fn establish(&mut self, now: Now, id: StreamId) {
        let Some(stream) = self.peers.stream_mut(id) else {
            return;
        };
        if stream.greeting != Greeting::Heard || !stream.said_hello {
            return;
        }
        stream.greeting = Greeting::Established;
        let peer = stream.peer.clone();
        let generation = stream.generation;
        self.timers.unset(Timer::Greeting(id));
        if let Some(mesh) = &mut self.mesh {
            let is_new = self.peers.note_generation(&peer, generation);
            mesh.peer_up(now.mono_ms, peer.clone(), is_new);
        }
        if let Some(old) = self.peers.establish(peer, id) {
            self.close(
                old,
                GoodbyeReason::Replaced,
                "a newer stream replaced this one",
            );
        }
        self.resend_everything(id);
    }

    /// Handles a protocol violation by closing the stream. If the peer is authenticated, this also
    /// refuses it from now on, raises an alert and accuses it.
    fn offended(&mut self, now: Now, id: StreamId, offence: Offence) {
        let Some(stream) = self.peers.stream(id) else {
            return;
        };
        if stream.greeting == Greeting::Awaited {
            self.close(id, GoodbyeReason::Protocol, &offence.why);
            return;
        }
        let peer = stream.peer.clone();
        let body = AccusationBody {
            accused: peer.clone(),
            kind: offence.kind,
            tx_id: offence.tx_id,
            subject_digest: offence.subject_digest,
            time_ms: now.wall_ms,
        };
        self.refuse(&peer, GoodbyeReason::Protocol, &offence.why);
        self.accuse(now, body, &offence.why);
    }

    /// From now on this node neither speaks nor listens to a peer.
    pub(crate) fn refuse(&mut self, peer: &NodeId, reason: GoodbyeReason, detail: &str) {
        if self.is_own(peer) {
            let Some(reject) = self.own_ban() else {
                return;
            };
            let waiting: Vec<_> = self.locals.keys().cloned().collect();
            for tx_id in waiting {
                let recorded = self
                    .state
                    .ballot(&tx_id)
                    .is_some_and(|ballot| ballot.votes.contains_key(peer));
                if !recorded {
                    self.reject_waiters(&tx_id, &reject);
                }
            }
            return;
        }
        if self.peers.refuse(peer) {
            self.out.push(Effect::Admit {
                node_id: peer.clone(),
                welcome: false,
            });
        }
        for id in self.peers.streams_with(|other| other == peer) {
            self.close(id, reason, detail);
        }
    }

    pub(crate) fn close(&mut self, id: StreamId, reason: GoodbyeReason, detail: &str) {
        self.stream_down(id);
        self.out.push(Effect::Close {
            stream: id,
            goodbye: wire::Goodbye {
                reason: reason.into(),
                detail: detail.to_owned(),
            },
        });
    }

    pub(crate) fn send(&mut self, stream: StreamId, body: frame::Body) {
        if let frame::Body::Batch(batch) = body {
            if let Some(permit) = self.permit_for_peers(batch) {
                self.send_to_peer(stream, permit);
            }
            return;
        }
        let frame = Frame { body: Some(body) };
        self.out.push(Effect::Send { stream, frame });
    }

    /// Sends this node's own statements to every member. In a large cluster they go through the
    /// mesh if this node lacks streams to more members than the cluster tolerates. Relaying makes
    /// every node receive a statement about six times, so it is not used otherwise.
    pub(crate) fn broadcast(&mut self, now: Now, batch: wire::Batch) {
        match self.is_well_connected() {
            true => {
                if self.announces_votes() {
                    self.offer_votes(now, &batch.votes);
                }
                self.send_to_all(batch);
            }
            false => self.spread(now, batch),
        }
    }

    /// Whether this node lacks streams to no more members than the cluster tolerates.
    pub(crate) fn is_well_connected(&self) -> bool {
        let rules = self.state.rules();
        self.peers.missing(rules.total()) <= rules.tolerated()
    }

    /// Sends statements to those of these members to which this node has a stream.
    pub(crate) fn tell(&mut self, members: &[NodeId], mut batch: wire::Batch) {
        batch.direct = self.mesh.is_some();
        for member in members {
            self.send_to(member, frame::Body::Batch(batch.clone()));
        }
    }

    /// Sends this node's own statements through the mesh if there is one, so that they also reach
    /// the members to which this node has no stream.
    pub(crate) fn spread(&mut self, now: Now, batch: wire::Batch) {
        match &mut self.mesh {
            Some(mesh) => Self::push(mesh, now, &self.config.node_id, batch),
            None => self.send_to_all(batch),
        }
    }

    /// A peer whose queue is full gets everything again when the queue has drained.
    pub(crate) fn send_to_all(&mut self, mut batch: wire::Batch) {
        batch.direct = self.mesh.is_some();
        let Some(permit) = self.permit_for_peers(batch) else {
            return;
        };
        for id in self.peers.established() {
            if self.peers.has_room(id) {
                self.send_to_peer(id, permit.clone());
            }
        }
    }

    /// Sends this node's own statements to the node that writes the log, which is the only one
    /// that needs them. If that node cannot be reached, they go to everybody.
    pub(crate) fn tell_writer(&mut self, now: Now, mut batch: wire::Batch) {
        if self.writes() {
            return;
        }
        let writer = self.writer.first.as_ref();
        match writer.and_then(|writer| self.peers.stream_to(writer)) {
            Some(id) if self.peers.has_room(id) => {
                batch.direct = self.mesh.is_some();
                self.send(id, frame::Body::Batch(batch));
            }
            _ => self.spread(now, batch),
        }
    }

    /// Sends a new writer what only the previous one has got, and has not written.
    pub(crate) fn writer_changed(&mut self, now: Now) {
        for batch in self.unspread.for_writer() {
            self.tell_writer(now, batch);
        }
        let mut batch = wire::Batch::default();
        for (tx_id, local) in self.locals.iter() {
            if self
                .state
                .ballot(tx_id)
                .is_some_and(|ballot| !ballot.is_proven())
            {
                local.add_own_statements(&mut batch);
            }
        }
        if batch != wire::Batch::default() {
            self.tell_writer(now, batch);
        }
    }

    /// Resends everything at the peer's request, subject to a rate limit.
    pub(crate) fn resync(&mut self, now: Now, id: StreamId) {
        let Some(stream) = self.peers.stream_mut(id) else {
            return;
        };
        match stream.resynced_mono.map(|last| last + RESYNC_MS) {
            Some(next) if next > now.mono_ms => self.timers.wake_by(Timer::Resync(id), next),
            _ => {
                stream.resynced_mono = Some(now.mono_ms);
                self.resend_everything(id);
            }
        }
    }

    /// Everything that this node has said about unfinished ballots, votes that the log lacks,
    /// and where members are reached, to one peer.
    fn resend_everything(&mut self, id: StreamId) {
        if let Some(stream) = self.peers.stream_mut(id).filter(|stream| stream.full) {
            // What is said now would be lost: all of it when there is room.
            stream.missed = true;
            return;
        }
        self.say_addresses(id);
        self.say_ability(id);
        let mut batch = wire::Batch::default();
        let mut batches = Vec::new();
        let unfinished = self.locals.iter().filter(|(tx_id, local)| {
            let ballot = self.state.ballot(tx_id);
            ballot.is_none_or(|ballot| {
                !is_final(ballot.state) || !ballot.is_proven() || local.says_undone(ballot)
            })
        });
        let mut count = 0;
        for (_, local) in unfinished {
            local.add_own_statements(&mut batch);
            count += 1;
            if count % (MOST_IN_A_FRAME / 4) == 0 {
                batches.push(std::mem::take(&mut batch));
            }
        }
        // In a large cluster, a node that reconnects would otherwise get each vote from every peer.
        let peer = self.peers.stream(id).map(|stream| &stream.peer);
        let of_peers = self.mesh.is_none() || peer == self.writer.first.as_ref();
        for vote in self.writer.backlog.held_votes(of_peers) {
            batch.votes.push(wire::TracedVote {
                vote: Some(vote.clone()),
                traceparent: String::new(),
            });
            if batch.votes.len() >= MOST_IN_A_FRAME {
                batches.push(std::mem::take(&mut batch));
            }
        }
        batch.accusations.extend(self.accusations.own_signed());
        batch.operator_acts.extend(self.acts_to_resend());
        batch.heads.extend(self.head_of(&self.config.node_id));
        batches.push(batch);
        for batch in batches {
            if batch != wire::Batch::default() {
                self.send(id, frame::Body::Batch(batch));
            }
        }
    }
}
