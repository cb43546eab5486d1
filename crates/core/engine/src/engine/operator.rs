//! Handles the requests of this node's operator.
//!
//! A ban makes this node refuse the peer and accuse it. The cluster bans the peer once t members
//! accuse it.
//!
//! Lifting a ban needs t signed acts. Nodes exchange and keep the acts, and write them to the log
//! once they have t. Acts of banned trustees count too. No stream carries those, so the banned
//! node relays them with a call of their own, or an operator passes them on by hand.
//!
//! A direct message is acknowledged and shown, but not stored.

use std::collections::BTreeSet;

use quorate_protocol::detector::proof_digest;
use quorate_protocol::statement::{self, AccusationBody, OperatorActBody, Signed};
use quorate_protocol::wire::{
    self, AccusationKind, GoodbyeReason, OperatorActKind, SignedStatement, frame,
};
use quorate_protocol::{NodeId, command};

use super::peers::mesh::Worth;
use super::{Engine, Pending, Signing, Timer};
use crate::api::{Accepted, CallId, Effect, MAX_MESSAGE, Now, OperatorAct, Reject, StreamId};

/// When to retry if a peer is unreachable, in milliseconds.
const RETRY_MS: u64 = 1_000;

/// What is told of a refusal.
const REFUSED: &str = "refused by an operator";

fn away(why: String) -> Reject {
    Reject::Unavailable {
        reason: "PEER_AWAY",
        why,
        retry_ms: RETRY_MS,
    }
}

/// Identifies an operator's act by the member that it is about, and by the member that has signed it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ActKey {
    about: NodeId,
    by: NodeId,
}

impl Engine {
    /// Whether this node refuses connections with a peer, because the peer is banned or this node
    /// accused it.
    pub fn refuses(&self, node_id: &NodeId) -> bool {
        self.peers.refuses(node_id)
    }

    /// How many trustees are not banned.
    pub fn able_trustees(&self) -> usize {
        let members = self.state.rules().members();
        members
            .filter(|member| !self.state.is_banned(&member.node_id))
            .count()
    }

    /// Says why no ballot can reach the threshold, if so many trustees are banned.
    pub fn too_few_trustees(&self) -> Option<String> {
        let able = self.able_trustees();
        let t = self.state.rules().threshold();
        (able < t).then(|| {
            format!(
                "only {able} trustees are not banned, but {t} must agree, so no ballot can be \
                 opened. Lift a ban with {}",
                command!(on self.account_name(), "quorate unban NODE_ID")
            )
        })
    }

    /// The acts in hand that lift the ban in force of a member, by whom, ascending.
    pub fn unban_acts(&self, node_id: &NodeId) -> Vec<(NodeId, SignedStatement)> {
        let of_member = self.acts.iter().filter(|(key, _)| key.about == *node_id);
        of_member
            .filter(|(_, act)| self.state.lifts(&act.body))
            .map(|(key, act)| (key.by.clone(), act.signed.clone()))
            .collect()
    }

    pub(crate) fn operate(&mut self, now: Now, request: CallId, act: OperatorAct) {
        let done = match act {
            OperatorAct::Ban { node_id } => self.operator_ban(now, node_id),
            OperatorAct::Unban {
                node_id,
                pardoned,
                acts,
            } => self.operator_unban(now, node_id, pardoned, &acts),
            OperatorAct::KeepUnbans { acts } => self.keep_unbans(now, &acts),
            OperatorAct::GiveUp { tx_id } => self.operator_give_up(now, &[tx_id]),
            OperatorAct::GiveUpForGood { tx_id } => self.give_up_for_good(now, &tx_id),
            OperatorAct::OverruleGiveUp { tx_id } => self.overrule_give_up(now, &tx_id),
            OperatorAct::ResolveRelated {
                tx_id,
                give_up,
                let_pay,
            } => self.resolve_related(now, &tx_id, &give_up, &let_pay),
            OperatorAct::LetThrough { digest, let_pay } => self.let_through(now, digest, &let_pay),
            OperatorAct::Propose { document } => self.operator_propose(now, document),
            OperatorAct::Request(said, client) => {
                let result = self.client_says(now, said, client);
                return self.out.push(Effect::Operated { request, result });
            }
            OperatorAct::StopUnseen {
                tx_id,
                digest,
                stop,
            } => self.accept_stop(now, &tx_id, digest, stop),
            OperatorAct::ContinueAfterLoss { tx_id, digest } => {
                self.continue_after_loss(now, &tx_id, &digest)
            }
            OperatorAct::Note(data) => self
                .check_live()
                .map(|()| self.writer.backlog.put_note(now, &data)),
            OperatorAct::Pause(paused) => {
                self.set_paused(now, paused);
                Ok(())
            }
            OperatorAct::Move { store } => self.check_live().map(|()| {
                let wish = self.state.wish(&self.config.node_id, store, now.wall_ms);
                self.sign(
                    now,
                    |_| Pending::SignMove,
                    &self.state.rules().clone(),
                    &wish,
                );
            }),
            OperatorAct::Send { node_id, data } => {
                match self.send_message(request, &node_id, data) {
                    // Answered when it is acknowledged.
                    Ok(()) => return,
                    Err(reject) => Err(reject),
                }
            }
        };
        self.operated(request, done);
    }

    fn operated(&mut self, request: CallId, result: Result<(), Reject>) {
        let result = result.map(|()| Accepted::Done);
        self.out.push(Effect::Operated { request, result });
    }

    fn check_member(&self, node_id: &NodeId) -> Result<(), Reject> {
        let rules = self.state.rules();
        if rules.is_member(node_id) {
            return Ok(());
        }
        let members: Vec<_> = rules
            .members()
            .map(|member| member.node_id.as_str())
            .collect();
        Err(Reject::Invalid {
            field: "node_id",
            detail: format!(
                "{node_id} is not a trustee: the trustees are {}",
                members.join(", ")
            ),
        })
    }

    fn check_other(&self, node_id: &NodeId, what: &str) -> Result<(), Reject> {
        self.check_member(node_id)?;
        if !self.is_own(node_id) {
            return Ok(());
        }
        Err(Reject::Invalid {
            field: "node_id",
            detail: format!("{node_id} is this node's own trustee: {what}"),
        })
    }

    /// Checks that this node is in service and has not stopped signing.
    pub(crate) fn check_live(&self) -> Result<(), Reject> {
        let (reason, why) = match &self.signing {
            Signing::Stopped(why) => ("SIGNING_STOPPED", why.clone()),
            _ if !self.is_in_service() => ("STARTING", "this node is still starting".to_owned()),
            _ => return Ok(()),
        };
        Err(Reject::Unavailable {
            reason,
            why,
            retry_ms: RETRY_MS,
        })
    }

    fn operator_ban(&mut self, now: Now, node_id: NodeId) -> Result<(), Reject> {
        self.check_other(&node_id, "a node cannot ban itself")?;
        self.check_live()?;
        if let Some(ban) = self.own_ban() {
            return Err(ban);
        }
        if self.state.is_banned(&node_id) {
            return Ok(());
        }
        self.refuse(&node_id, GoodbyeReason::Banned, REFUSED);
        let own = &self.config.node_id;
        let member = self.state.member(&node_id);
        if member.is_none_or(|member| !member.accusations.contains_key(own)) {
            let body = AccusationBody {
                subject_digest: *blake3::hash(node_id.as_str().as_bytes()).as_bytes(),
                accused: node_id,
                kind: AccusationKind::Operator,
                tx_id: None,
                time_ms: now.wall_ms,
            };
            self.accuse(now, body, REFUSED);
        }
        Ok(())
    }

    fn operator_unban(
        &mut self,
        now: Now,
        node_id: NodeId,
        mut pardoned: Vec<[u8; 32]>,
        acts: &[SignedStatement],
    ) -> Result<(), Reject> {
        self.check_member(&node_id)?;
        self.check_live()?;
        let Some(ban) = self
            .state
            .member(&node_id)
            .and_then(|member| member.ban.as_ref())
        else {
            return Ok(());
        };
        let digest = proof_digest(&ban.proof);
        pardoned.sort_unstable();
        pardoned.dedup();
        if pardoned.is_empty() {
            pardoned.push(digest);
        } else if !pardoned.contains(&digest) {
            return Err(Reject::Invalid {
                field: "pardoned",
                detail: format!(
                    "does not include the digest of the current ban's proof, {}",
                    wire_hex(&digest)
                ),
            });
        }
        let rules = self.state.rules().clone();
        self.keep_unbans(now, acts)?;
        let own = ActKey {
            about: node_id.clone(),
            by: self.config.node_id.clone(),
        };
        let said = self.acts.get(&own);
        if said.is_some_and(|act| self.state.lifts(&act.body) && act.body.pardoned == pardoned) {
            return Ok(());
        }
        let body = OperatorActBody {
            kind: OperatorActKind::Unban,
            subject: node_id.to_string(),
            pardoned,
            time_ms: now.wall_ms,
            nonce: 0,
        };
        self.sign(now, |_| Pending::SignAct, &rules, &body);
        Ok(())
    }

    /// Checks and keeps acts that did not come over a stream, because their signers are banned.
    fn keep_unbans(&mut self, now: Now, acts: &[SignedStatement]) -> Result<(), Reject> {
        let rules = self.state.rules().clone();
        let invalid = |detail| Reject::Invalid {
            field: "acts",
            detail,
        };
        for signed in acts {
            let opened = statement::open::<OperatorActBody>(signed, &rules, self.verifier.as_ref());
            let act = opened.map_err(|error| invalid(error.to_string()))?;
            if act.body.kind != OperatorActKind::Unban {
                return Err(invalid(format!(
                    "the act of {} does not lift a ban",
                    act.node_id
                )));
            }
            self.take_act(now, act);
        }
        Ok(())
    }

    /// Verifies an act that this node has signed.
    pub(crate) fn own_act(
        &self,
        result: Result<SignedStatement, String>,
    ) -> Option<Signed<OperatorActBody>> {
        self.open_peer::<OperatorActBody>(&result.ok()?).ok()?
    }

    /// Counts this node's own acts, and sends them to its peers in one batch.
    pub(crate) fn publish_acts(&mut self, now: Now, acts: Vec<Signed<OperatorActBody>>) {
        let operator_acts = Vec::from_iter(acts.iter().map(|act| act.signed.clone()));
        for act in acts {
            self.take_act(now, act);
        }
        let batch = wire::Batch {
            operator_acts,
            ..wire::Batch::default()
        };
        self.broadcast(now, batch);
    }

    /// Keeps each member's latest act about each ban until that ban is lifted. This includes bans
    /// that this node has not read in the log yet.
    pub(crate) fn take_act(&mut self, now: Now, act: Signed<OperatorActBody>) -> Worth {
        if act.body.kind == OperatorActKind::GiveUp {
            return self.take_give_up(act);
        }
        let Ok(subject) = NodeId::new(&act.body.subject) else {
            return Worth::Spent;
        };
        if act.body.kind != OperatorActKind::Unban || !self.state.rules().is_member(&subject) {
            return Worth::Spent;
        }
        let key = ActKey {
            about: subject,
            by: act.node_id.clone(),
        };
        let newer = |known: &Signed<OperatorActBody>| known.body.time_ms >= act.body.time_ms;
        if self.acts.get(&key).is_some_and(newer) {
            return Worth::Spent;
        }
        self.acts.insert(key, act);
        self.timers.wake_by(Timer::Members, now.mono_ms);
        Worth::New
    }

    /// A ban was lifted: its acts have done their work.
    pub(crate) fn forget_acts(&mut self, subject: &NodeId) {
        self.acts.retain(|key, _| key.about != *subject);
    }

    /// The acts that lift bans, of those for which t are in hand.
    pub(crate) fn unbans_in_hand(&self) -> Vec<SignedStatement> {
        let t = self.state.rules().threshold();
        let subjects: BTreeSet<_> = self.acts.keys().map(|key| &key.about).collect();
        let acts = subjects.into_iter().map(|of| self.unban_acts(of));
        let enough = acts.filter(|acts| acts.len() >= t);
        let first = enough.flat_map(|acts| acts.into_iter().take(t));
        first.map(|(_, signed)| signed).collect()
    }

    /// The acts in hand, for a peer that may not have heard them.
    pub(crate) fn acts_to_resend(&self) -> impl Iterator<Item = SignedStatement> {
        let unbans = self.acts.values().map(|act| act.signed.clone());
        unbans.chain(self.give_ups_to_resend())
    }

    fn send_message(
        &mut self,
        request: CallId,
        node_id: &NodeId,
        data: Vec<u8>,
    ) -> Result<(), Reject> {
        self.check_other(node_id, "a node cannot send a message to itself")?;
        if data.is_empty() || data.len() > MAX_MESSAGE {
            return Err(Reject::Invalid {
                field: "data",
                detail: format!("must have 1 to {MAX_MESSAGE} bytes, not {}", data.len()),
            });
        }
        let Some(stream) = self.peers.stream_to(node_id) else {
            return Err(away(format!("this node is not connected to {node_id}")));
        };
        if self.peers.stream(stream).is_none_or(|stream| stream.full) {
            return Err(away(format!("the send queue to {node_id} is full")));
        }
        let token = self.messages.add(stream, request);
        let message = wire::DirectMessage { token, data };
        self.send(stream, frame::Body::DirectMessage(message));
        Ok(())
    }

    /// A direct message came on an established stream.
    pub(crate) fn message(&mut self, id: StreamId, message: wire::DirectMessage) {
        let Some(from) = self.peers.stream(id).map(|stream| stream.peer.clone()) else {
            return;
        };
        let wire::DirectMessage { token, data } = message;
        if data.is_empty() || data.len() > MAX_MESSAGE {
            self.close(
                id,
                GoodbyeReason::Protocol,
                "a direct message must have 1 to 65,536 bytes",
            );
            return;
        }
        self.out.push(Effect::Message { from, data });
        let acknowledgement = wire::DirectAcknowledgement { token };
        self.send(id, frame::Body::DirectAcknowledgement(acknowledgement));
    }

    pub(crate) fn acknowledged(&mut self, id: StreamId, token: u64) {
        if let Some(request) = self.messages.acknowledge(id, token) {
            self.operated(request, Ok(()));
        }
    }

    /// Fails the direct messages on a closed stream. They may or may not have arrived.
    pub(crate) fn messages_lost(&mut self, id: StreamId) {
        for request in self.messages.lose(id) {
            let why = "the stream ended before the message was acknowledged";
            self.operated(request, Err(away(why.to_owned())));
        }
    }
}

fn wire_hex(digest: &[u8; 32]) -> String {
    blake3::Hash::from_bytes(*digest).to_hex().to_string()
}
