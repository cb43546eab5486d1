//! Carries PBFT messages between machines. They suffer the same faults as the engines' frames, but
//! they have streams of their own, which bans do not close.

use prost::Message as _;
use quorate_pbft::{Message, Query, To, retired_by, serve};
use quorate_protocol::Domain;
use quorate_protocol::segment::{Head, header_digest};
use quorate_protocol::statement::{KeyRole, PbftVoteBody, bytes_to_sign};
use quorate_protocol::wire::{PbftPrePrepare, Segment, SegmentHeader};

use super::Input;
use crate::liars::LiarKind;
use crate::plan::Disk;
use crate::world::World;
use crate::world::capacity::{Flow, Passage, Service};
use crate::world::faults::Route;

/// A node sees a large message arrive in TLS records of this size.
const RECORD: u64 = 16 * 1_024;

/// It tells its replica of them if the message takes longer than this.
const SLOW_MESSAGE_MS: u64 = 50;

impl World {
    /// Whether messages get from one machine to another now.
    pub(super) fn is_linked(&self, from: usize, to: usize) -> bool {
        self.may_connect(from, to)
            && !self
                .faults
                .blocked(self.places[from].member, self.places[to].member, self.now)
    }

    /// The handshake admits the members of the last two epochs, each with its latest key.
    fn may_connect(&self, from: usize, to: usize) -> bool {
        let (from, to) = (&self.places[from], &self.places[to]);
        let are_admitted = || {
            [from, to].iter().all(|machine| {
                let mut latest = self.cluster.rules().history().take(2);
                let rules = latest.find(|it| it.is_member(&machine.node_id));
                rules.is_some_and(|it| it.keeps(machine.keys.rules(), &machine.node_id))
            })
        };
        from.member != to.member
            && to.engine.is_some()
            && (self.rules().epoch() == 1 || are_admitted())
    }

    /// A node that its peers refuse still gets their rules in the handshake. If those rules make it
    /// report its removal, its operator stops it. That happens only at the end of a run, so that
    /// the node can do harm for as long as possible.
    pub(in crate::world) fn stop_removed_nodes(&mut self) {
        for place in 0..self.places.len() {
            let machine = &self.places[place];
            let tells = |peer: usize| {
                let engine = self.places[peer]
                    .engine()
                    .filter(|_| !self.is_linked(place, peer))?;
                retired_by(
                    engine.state().rules(),
                    machine.keys.rules(),
                    &machine.node_id,
                )
            };
            if self.has_pbft() && self.honest().any(|peer| tells(peer).is_some()) {
                self.die(place, Disk::Kept, 1);
            }
        }
    }

    /// Sends a replica's messages. Returns `None` if its process dies in the meantime.
    pub(super) fn send_messages(
        &mut self,
        place: usize,
        messages: Vec<(To, Message)>,
    ) -> Option<()> {
        for (to, message) in messages {
            let instance = self.places[place].pbft.instance.as_ref()?;
            let base = instance.base;
            let members = instance.members.clone().into_iter().enumerate();
            for (_, member) in members.filter(|(index, _)| to.includes(*index)) {
                self.survives(place).then_some(())?;
                let lie = self.equivocate(place, &message).map(Message::PrePrepare);
                self.transmit(place, member, base, lie.as_ref().unwrap_or(&message));
            }
        }
        Some(())
    }

    /// As the primary, a tamperer sometimes tells a member of a second valid segment for the same
    /// number, in which a batch appears twice.
    fn equivocate(&mut self, place: usize, message: &Message) -> Option<PbftPrePrepare> {
        let Message::PrePrepare(proposal) = message else {
            return None;
        };
        let machine = &self.places[place];
        if self.plan.liars.get(&machine.member) != Some(&LiarKind::Tamperer) || self.rng.u8(..3) > 0
        {
            return None;
        }
        let mut header = SegmentHeader::decode(&*proposal.header).ok()?;
        header.batches.push(header.batches.first()?.clone());
        let (header, mut vote) = (header.encode_to_vec(), proposal.vote.clone()?);
        let instance = machine.pbft.instance.as_ref()?;
        let body = PbftVoteBody {
            base: instance.base.digest,
            phase: vote.phase(),
            view: vote.view,
            number: vote.number,
            digest: header_digest(&header),
            lock_view: 0,
        };
        let statement = bytes_to_sign(&instance.rules, &machine.node_id, &body);
        let signed = machine
            .keys
            .sign(machine.member, KeyRole::Node, Domain::Pbft, statement);
        vote.digest = body.digest.to_vec().into();
        vote.signatures.first_mut()?.signature = signed.signature.into();
        Some(PbftPrePrepare {
            vote: Some(vote),
            header: header.into(),
        })
    }

    /// Sends the replicas a segment's batches that no engine has made, in a member's name.
    pub(in crate::world) fn pbft_inject(&mut self, place: usize, segment: &[u8]) {
        let base = self.latest_base();
        for batch in Segment::decode(segment).unwrap_or_default().batches {
            let instance = self.places[place].pbft.instance.as_mut();
            if let Some(it) = instance.filter(|it| it.base == base) {
                it.replica.submit(self.now - it.started_ms, batch.into());
                self.step_soon(place);
                continue;
            }
            let message = Message::Batch(batch.into());
            for member in 0..self.cluster.n() {
                self.transmit(place, member, base, &message);
            }
        }
    }

    fn transmit(&mut self, place: usize, to: usize, base: Head, message: &Message) {
        let from = self.places[place].member;
        let Route::Open { held_ms } = self.route(from, to) else {
            return;
        };
        for other in 0..self.places.len() {
            if self.places[other].member != to
                || !self.may_connect(place, other)
                || self.faults.full(from, self.now)
                || self.chance(self.plan.noise.lost)
            {
                continue;
            }
            let wait = self.span(self.plan.noise.frame_ms) + self.lag(place) + self.lag(other);
            let flow = Flow {
                from,
                to,
                service: Service::Pbft,
            };
            let passage = self.occupy(flow, message.encoded_len(), held_ms);
            self.post_records(from, other, message, &passage, wait);
            let leaves = self.now + passage.ends_ms;
            let last = self.places[place].pbft.arrivals.entry(other).or_default();
            *last = (leaves + wait).max(*last);
            let mut wait = *last - leaves;
            if self.chance(self.plan.noise.overtaken) {
                wait = 4 * wait + 5;
            }
            let input = || Input::Message(from, base, message.clone());
            if self.chance(self.plan.noise.twice) {
                self.pbft_post(passage.ends_ms + 2 * wait, other, input());
            }
            self.pbft_post(passage.ends_ms + wait, other, input());
        }
    }

    fn post_records(
        &mut self,
        from: usize,
        place: usize,
        message: &Message,
        passage: &Passage,
        delay_ms: u64,
    ) {
        let takes_ms = passage.ends_ms - passage.begins_ms;
        if takes_ms <= SLOW_MESSAGE_MS {
            return;
        }
        let len = message.encoded_len() as u64;
        for records in 1..=len / RECORD {
            let in_ms = delay_ms + passage.begins_ms + takes_ms * records * RECORD / len;
            self.pbft_post(in_ms, place, Input::Record(from));
        }
    }

    pub(super) fn take_record(&mut self, place: usize, from: usize) {
        if let Some(instance) = &mut self.places[place].pbft.instance
            && let Some(index) = instance.members.iter().position(|member| *member == from)
        {
            instance
                .replica
                .arriving(self.now - instance.started_ms, index, RECORD);
        }
    }

    pub(super) fn take_message(&mut self, place: usize, from: usize, base: Head, message: Message) {
        let instance = self.places[place].pbft.instance.as_mut();
        let instance = instance.filter(|instance| instance.base == base);
        let query = Query::of(&message, instance.is_some());
        if let Some(instance) = instance {
            let Some(index) = instance.members.iter().position(|it| *it == from) else {
                return;
            };
            instance
                .replica
                .receive(self.now - instance.started_ms, index, message);
            self.step_soon(place);
        }
        if let Some(query) = query
            && let Some(disk) = self.places[place].pbft.disks.get_mut(&base)
        {
            for message in serve(disk, &query.fetch) {
                self.transmit(place, from, base, &query.answer(message));
            }
        }
    }
}
