//! Connects one of the simulator's liars to real streams. Incoming frames become the liar's cues,
//! and the frames that it produces are sent. The liar has no access to the replicated log or the
//! chain here, so its requests to them are dropped.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, select_all};
use quorate_node::peers::exchange::{RawError, RawSession};
use quorate_protocol::wire::frame;
use quorate_protocol::{Choice, NodeId, Value};
use quorate_sim::liars::{self, Cue, LiarKind, Lie};

use super::Stage;
use crate::failure::{Failure, Outcome};
use crate::waiting::until_time;

/// The liar repeats a lie at this interval until the lie has had its effect.
const AGAIN: Duration = Duration::from_secs(3);

/// One liar, and its streams to all the others.
pub(crate) struct Player<'a> {
    stage: &'a Stage,
    liar: Box<dyn liars::Liar>,
    streams: Vec<(NodeId, RawSession)>,
    wake: Option<Instant>,
}

impl Stage {
    /// Connects the liar to every node, and lets it do whatever it does without being asked.
    ///
    /// # Errors
    /// When a node cannot be reached or refuses the liar.
    pub(crate) async fn enter(&self, kind: LiarKind) -> Outcome<Player<'_>> {
        let peers = self.honest.iter().map(|honest| honest.node_id.clone());
        let mut player = Player {
            stage: self,
            liar: kind.make(),
            streams: peers.zip(self.sessions().await?).collect(),
            wake: None,
        };
        player.cue(Cue::Start).await;
        for honest in &self.honest {
            let peer = &honest.node_id;
            player.cue(Cue::Met { peer }).await;
        }
        Ok(player)
    }

    /// Waits for the expected result of a lie, and repeats the lie meanwhile. The liar's own node
    /// is running too. When that node dials a peer, the peer closes the liar's stream and may miss
    /// the lie.
    ///
    /// # Errors
    /// Those of `outcome`.
    pub(super) async fn insist<T>(
        &self,
        kind: LiarKind,
        number: u64,
        outcome: impl Future<Output = Outcome<T>>,
    ) -> Outcome<T> {
        let insists = async {
            let mut on_stage = None;
            loop {
                tokio::time::sleep(AGAIN).await;
                // A node that refuses the liar has already seen the lie.
                let streams = self.honest.iter().map(async |honest| {
                    let session = self.liar.session(&honest.endpoint).await.ok()?;
                    Some((honest.node_id.clone(), session))
                });
                let streams = join_all(streams).await.into_iter().flatten().collect();
                let player: &mut Player<'_> = on_stage.insert(Player {
                    stage: self,
                    liar: kind.make(),
                    streams,
                    wake: None,
                });
                player.ask(number).await;
            }
        };
        tokio::select! {
            outcome = outcome => outcome,
            never = insists => never,
        }
    }
}

impl Player<'_> {
    /// Tells the liar that its client wants to vote for a number.
    pub(crate) async fn ask(&mut self, number: u64) {
        let tx_id = &self.stage.tx_id;
        let choice = &Choice::from(Value::Number(number));
        self.cue(Cue::Asked { tx_id, choice }).await;
    }

    /// Waits until every node has closed its stream to the liar.
    ///
    /// # Errors
    /// When one of them goes on listening.
    pub(crate) async fn until_hung_up(self) -> Outcome {
        for (peer, session) in self.streams {
            session.ended().await.map_err(|e| {
                Failure::failed(format!("{peer} did not close its stream to the liar: {e}"))
            })?;
        }
        Ok(())
    }

    /// Passes incoming frames to the liar and sends its lies, until this future is dropped.
    pub(crate) async fn listen(&mut self) -> Infallible {
        loop {
            tokio::select! {
                (place, heard) = next(&mut self.streams) => match heard {
                    Ok(body) => {
                        let peer = &self.streams[place].0.clone();
                        self.cue(Cue::Heard { peer, body: &body }).await;
                    }
                    Err(RawError::Ended(_)) => {
                        self.streams.remove(place);
                    }
                    Err(_) => {}
                },
                () = until_time(self.wake) => {
                    self.wake = None;
                    self.cue(Cue::Wake).await;
                }
            }
        }
    }

    async fn cue(&mut self, cue: Cue<'_>) {
        let lies = self.liar.cue(&self.stage.liar.view(), cue);
        for lie in lies {
            self.tell(lie).await;
        }
    }

    /// Sends a lie. Errors are ignored, because a node that closed its stream has seen enough.
    async fn tell(&mut self, lie: Lie) {
        let stream_to = |to: &NodeId| {
            let mut streams = self.streams.iter();
            streams
                .find(|(peer, _)| peer == to)
                .map(|(_, stream)| stream)
        };
        match lie {
            Lie::Say { to, body } => {
                if let Some(stream) = stream_to(&to) {
                    let _ = stream.send(body).await;
                }
            }
            Lie::Garble { to, bytes } => {
                if let Some(stream) = stream_to(&to) {
                    let _ = stream.send_bytes(bytes).await;
                }
            }
            Lie::Wake { in_ms } => {
                let at = Instant::now() + Duration::from_millis(in_ms);
                self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
            }
            // The node owns the store, and the chain key is not among a trustee's keys.
            Lie::Propose { .. } | Lie::Transact { .. } => {}
        }
    }
}

/// What comes next, and on which stream.
async fn next(streams: &mut [(NodeId, RawSession)]) -> (usize, Result<frame::Body, RawError>) {
    if streams.is_empty() {
        return std::future::pending().await;
    }
    let heard = streams
        .iter_mut()
        .map(|(_, stream)| Box::pin(stream.receive()));
    let (heard, place, _) = select_all(heard).await;
    (place, heard)
}
