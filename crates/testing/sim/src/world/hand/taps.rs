//! Taps are streams to a node whose other end the test controls. A test uses them to send its own
//! frames and to inspect the node's replies.

use quorate_engine::{Event, StreamId};
use quorate_protocol::statement::HelloBody;
use quorate_protocol::wire::{self, Frame, GoodbyeReason, SignedStatement, frame};

use super::ByHand;
use crate::world::net::{WRONG_CERTIFICATE, certificate, challenge, hello_to};

impl ByHand {
    /// A stream to node `i` in the name of member `peer`.
    pub fn tap(&mut self, i: usize, peer: usize) -> StreamId {
        let stream = self.world.net.next_stream();
        self.open(stream, (i, peer), WRONG_CERTIFICATE, challenge(stream.0))
    }

    /// The same under the certificates and the challenge of a stream that was recorded
    /// between two nodes.
    pub fn tap_as_recorded(&mut self, i: usize, peer: usize, challenge: [u8; 32]) -> StreamId {
        let stream = self.world.net.next_stream();
        self.open(stream, (i, peer), certificate(peer), challenge)
    }

    fn open(
        &mut self,
        stream: StreamId,
        (i, peer): (usize, usize),
        peer_certificate: [u8; 32],
        challenge: [u8; 32],
    ) -> StreamId {
        self.hand().seen.tapped.insert(stream.0, Vec::new());
        let event = Event::StreamUp {
            stream,
            peer: self.cluster.node_id(peer),
            own_certificate: certificate(i),
            peer_certificate,
            challenge,
        };
        self.world.post(1, i, event);
        self.run(5);
        stream
    }

    /// A tapped stream on which the hello was said as member `peer`.
    pub fn tap_as_member(&mut self, i: usize, peer: usize) -> StreamId {
        let stream = self.tap(i, peer);
        self.greet(i, peer, stream);
        self.run(5);
        stream
    }

    /// Says all that a greeting needs on a tapped stream, in one go.
    pub fn greet(&mut self, i: usize, peer: usize, stream: StreamId) {
        let nonce = vec![7; 32];
        self.say(i, stream, frame::Body::Challenge(wire::Challenge { nonce }));
        let hello = self.hello(i, peer, stream);
        self.say(i, stream, frame::Body::Hello(hello));
    }

    /// The hello that answers node `i`'s challenge on a tapped stream.
    pub fn hello(&self, i: usize, peer: usize, stream: StreamId) -> wire::Hello {
        let body = HelloBody {
            protocol_min: self.tap_speaks.0,
            protocol_max: self.tap_speaks.1,
            ..hello_to(i, WRONG_CERTIFICATE, challenge(stream.0))
        };
        let hello = Some(self.cluster.say(peer, &body));
        wire::Hello { hello }
    }

    /// Puts a frame into node `i` on a tapped stream.
    pub fn say(&mut self, i: usize, stream: StreamId, body: frame::Body) {
        let frame = Frame { body: Some(body) };
        self.world.post(1, i, Event::Frame { stream, frame });
    }

    /// Puts votes into node `i` on a tapped stream.
    pub fn say_votes(&mut self, i: usize, stream: StreamId, votes: Vec<SignedStatement>) {
        self.say(i, stream, crate::liars::votes(votes));
    }

    /// Why a tapped stream was closed, if it was.
    pub fn goodbye(&self, stream: StreamId) -> Option<GoodbyeReason> {
        let mut frames = self.seen().tapped[&stream.0].iter();
        frames.find_map(|frame| match &frame.body {
            Some(frame::Body::Goodbye(goodbye)) => Some(goodbye.reason()),
            _ => None,
        })
    }
}
