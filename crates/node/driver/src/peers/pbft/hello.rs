//! Implements the handshake of a PBFT stream, in which each peer proves that it has its
//! node key.
//!
//! PBFT votes are signed anyway. The handshake prevents somebody who has only a member's
//! TLS certificate from taking over that member's stream or reporting where the log has
//! moved.

use futures_util::stream::{self, StreamExt as _};
use prost::Message as _;
use quorate_log::pbft::{MAX_FRAME, Process};
use quorate_protocol::proof::verify_successor;
use quorate_protocol::wire::{PbftFrame, PbftHello};
use quorate_protocol::{Domain, Rules};
use quorate_tls::PeerInfo;
use std::sync::Arc;
use tokio::task::spawn_blocking;
use tonic::Streaming;

use super::{Error, Say, Streams};

async fn exchange(
    hello: PbftHello,
    incoming: &mut Streaming<PbftFrame>,
    say: &Say,
) -> Result<PbftHello, Error> {
    let _ = say.send(
        stream::iter([PbftFrame {
            hello: Some(hello),
            ..PbftFrame::default()
        }])
        .boxed(),
    );
    Ok(incoming
        .message()
        .await?
        .and_then(|it| it.hello)
        .ok_or("the peer did not send a hello")?)
}

impl Streams {
    /// Gives the rules under which the peer has shown its key, and which of its processes it is.
    pub(super) async fn greet(
        &self,
        info: &PeerInfo,
        incoming: &mut Streaming<PbftFrame>,
        say: &Say,
    ) -> Result<(Arc<Rules>, Process), Error> {
        let (peer, options, mut known) =
            (&info.identity.node_id, self.pbft.options(), self.rules());
        let (challenge, cluster) = (rand::random::<[u8; 32]>(), known.cluster_id().0);
        let (ours, theirs) = (info.local_certificate_digest, info.certificate_digest);
        let first = PbftHello {
            challenge: challenge.to_vec().into(),
            epoch: known.epoch(),
            process: self.process,
            accepts_compression: true,
            ..PbftHello::default()
        };
        let asked = exchange(first, incoming, say).await?;

        let (signer, own) = (
            options.signer.clone(),
            [cluster, ours, theirs, asked.challenge[..].try_into()?],
        );
        let signature = spawn_blocking(move || signer(Domain::PbftHello, own.as_flattened()));
        let signature = signature.await?.ok_or("the node key is unavailable")?;
        let mut second = PbftHello {
            signature: signature.into(),
            ..PbftHello::default()
        };
        // What does not fit comes with the next stream.
        for link in known.proof().links.into_iter().skip(asked.epoch as usize) {
            if second.encoded_len() < MAX_FRAME / 2 {
                second.rules.push(link);
            }
        }
        let answer = exchange(second, incoming, say).await?;

        for link in &answer.rules {
            known = verify_successor(&known, link, &*options.verifier)?.into();
        }
        if known.epoch() > self.rules().epoch() {
            self.proven.send_replace(known);
        }
        let signed = [cluster, theirs, ours, challenge];
        let has_signed = |rules: &Arc<Rules>| {
            rules.member(peer).is_some_and(|it| {
                options.verifier.verify(
                    &it.node_key,
                    Domain::PbftHello,
                    signed.as_flattened(),
                    &answer.signature,
                )
            })
        };
        let process = Process {
            id: asked.process,
            accepts_compression: asked.accepts_compression,
        };
        Ok(self
            .rules_of(peer)
            .filter(|it| self.admits(peer) && has_signed(it))
            .map(|rules| (rules, process))
            .ok_or("the peer did not prove that it has a member's node key")?)
    }
}
