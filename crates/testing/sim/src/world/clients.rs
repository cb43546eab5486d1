//! Simulated clients and operators. Each client submits one vote and retries until it gets a final
//! answer. Operators act in groups of t.

use quorate_engine::{Answer, CallId, Engine, Event, Handed, Reject, Submit, Wait};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{self, OperatorActKind, SignedStatement};
use quorate_protocol::{Choice, NodeId, TxId, Value};

use super::{Due, World};
use crate::tx::Tx;
use crate::world::happening::Happening;
use crate::{calls, plan};

/// After its node died a client waits so long before it asks again.
const AGAIN_MS: u64 = 500;

/// The longest that a client waits before it asks again.
const LONGEST_MS: u64 = 1_500;

/// A client that wants one vote recorded.
#[derive(Clone, Debug)]
pub struct Client {
    /// Whose.
    pub node: usize,
    /// On which ballot.
    pub tx: Tx,
    /// The vote.
    pub choice: Choice,
    /// Who signs it.
    pub handed: plan::Handed,
    /// When it asked first: milliseconds from the start.
    pub asked_ms: u64,
    /// The vote that it handed in, once it was signed elsewhere.
    pub signed: Option<SignedStatement>,
    /// The first good answer, and when it came.
    pub acknowledged: Option<(u64, Answer)>,
    /// The answer that no repetition changes, if it was a refusal.
    pub refused: Option<Reject>,
    /// The machine that it talks to, of a twin.
    place: usize,
    /// The last segment of the log when it asked first.
    log_end: u64,
    /// The request under way, and the life of the process that has it.
    request: Option<(u64, u64)>,
    /// When it looks after its question next; it has one alarm.
    due_at: Option<u64>,
}

impl Client {
    /// It asks no more.
    pub fn is_done(&self) -> bool {
        self.acknowledged.is_some() || self.refused.is_some()
    }
}

impl World {
    pub(super) fn client(&mut self, node: usize, tx: Tx, choice: Choice, handed: plan::Handed) {
        let choice = calls::choice(self.cluster.rules(), &tx.id(), choice);
        // The clients of a twin's two machines take turns.
        let machines: Vec<_> = (0..self.places.len())
            .filter(|place| self.places[*place].member == node)
            .collect();
        let place = machines[self.clients.len() % machines.len()];
        self.clients.push(Client {
            node,
            tx,
            choice,
            handed,
            asked_ms: self.now,
            signed: None,
            acknowledged: None,
            refused: None,
            place,
            log_end: self.store.views[0].stored(),
            request: None,
            due_at: None,
        });
        self.ask_again(self.clients.len() - 1);
        if self.places[place].runs_engine && self.places[place].liar.is_some() {
            // The engine answers; the liar beside it hears of it, too.
            let choice = self.clients[self.clients.len() - 1].choice.clone();
            self.cue_asked(place, tx.id(), &choice);
        }
    }

    /// Once everything has ended, the clients of all honest trustees vote for one value on one more
    /// ballot. Returns false if they have done so already, or if no such ballot is required.
    pub(super) fn vote_once_more(&mut self) -> bool {
        if !self.plan.once_more || self.once_more.is_some() || !self.is_live() {
            return false;
        }
        let state = self.store.views[0].state();
        // If enough wrong clocks have pushed the log's time ahead, give it a moment to recover.
        if state.time_ms() > self.wall(0) + self.plan.shape.clock_skew_ms
            && self.now < self.plan.calm_ms + 2_000
        {
            return true;
        }
        // The assumption `progress` excludes delays that outlast the vote timeout.
        if self.is_reconnecting() {
            return true;
        }
        let able = |member: &usize| {
            let place = &self.places[*member];
            let now = self.now_of(place);
            let signs =
                |engine: &Engine| engine.is_in_service() && engine.signing_stopped(now).is_none();
            place.engine().is_some_and(signs) && !state.is_banned(&place.node_id)
        };
        let able: Vec<usize> = self.honest().filter(able).collect();
        for member in &able {
            let choice = Value::Number(7).into();
            self.client(*member, Tx::LAST, choice, plan::Handed::Choice);
        }
        self.once_more = Some(able);
        true
    }

    /// Asks a machine's engine now, under a new number; gives that.
    pub(super) fn request(&mut self, place: usize, event: impl FnOnce(CallId) -> Event) -> u64 {
        self.requests += 1;
        self.post(0, place, event(CallId(self.requests)));
        self.requests
    }

    /// A client's alarm rings.
    pub(super) fn client_due(&mut self, index: usize, at: u64) {
        if self.clients[index].due_at == Some(at) {
            self.clients[index].due_at = None;
            self.ask_again(index);
        }
    }

    fn ask_in(&mut self, index: usize, in_ms: u64) {
        let at = self.now + in_ms;
        let alarm = &mut self.clients[index].due_at;
        if alarm.is_none_or(|due| due > at) {
            *alarm = Some(at);
            self.schedule(in_ms, Due::Client(index, at));
        }
    }

    /// A client asks, or asks again.
    pub(super) fn ask_again(&mut self, index: usize) {
        let (place, done) = (self.clients[index].place, self.clients[index].is_done());
        if done {
            return;
        }
        let life = self.places[place].life;
        if self.clients[index]
            .request
            .is_some_and(|(_, asked)| asked == life)
        {
            self.ask_in(index, 4 * AGAIN_MS);
            return;
        }
        if self.places[place].engine.is_none() {
            if self.places[place].runs_engine {
                self.ask_in(index, AGAIN_MS);
            } else {
                let client = self.clients[index].clone();
                self.cue_asked(place, client.tx.id(), &client.choice);
            }
            return;
        }
        let wall = self.wall(place);
        let cluster = self
            .cluster_of(self.clients[index].tx.id().as_str())
            .clone();
        let client = &mut self.clients[index];
        let tx_id = client.tx.id();
        let handed = match client.handed {
            plan::Handed::Choice => Handed::Choice(client.choice.clone()),
            plan::Handed::Signed(off_ms) => {
                let signed = client.signed.get_or_insert_with(|| {
                    let time_ms = wall.saturating_add_signed(off_ms);
                    let choice = client.choice.clone();
                    cluster.vote(client.node, &tx_id, choice, time_ms)
                });
                Handed::Statement(signed.clone())
            }
        };

        let submit = Submit {
            client: String::new(),
            tx_id: Some(tx_id),
            handed,
            wait: Wait::Recorded,
        };
        let request = self.request(place, |request| Event::Submit { request, submit });
        self.clients[index].request = Some((request, life));
        self.request_of.insert(request, index);
        // A node that crashes never answers, so check on the request later.
        self.ask_in(index, 4 * AGAIN_MS);
    }

    pub(super) fn answered(&mut self, request: CallId, result: Result<Answer, Reject>) {
        let Some(index) = self.request_of.remove(&request.0) else {
            let detail = format!("a second answer to request {}", request.0);
            self.fail("stage", detail);
            return;
        };
        self.judge(&Happening::Answered {
            client: index,
            result: &result,
        });
        let now = self.now;
        let client = &mut self.clients[index];
        // Trustees hear of a proposal when the first replica delivers it, often before their own.
        let engine = self.places[client.place].engine();
        let is_early = self.plan.pbft.is_some()
            && client.tx.id().is_rules()
            && engine.is_some_and(|it| it.position() < client.log_end);
        client.request = None;
        match result {
            Ok(answer) => client.acknowledged = Some((now, answer)),
            Err(Reject::Unavailable { retry_ms, .. }) => {
                self.ask_in(index, retry_ms.clamp(1, LONGEST_MS));
            }
            Err(Reject::Invalid { .. }) if is_early => self.ask_in(index, AGAIN_MS),
            Err(reject) => client.refused = Some(reject),
        }
    }

    /// t operators give a submission up; then one of them cancels it on the ledger.
    pub(super) fn ledger_give_up(&mut self, tx: Tx) {
        let tx_id = tx.id();
        let acts = self.acts(OperatorActKind::GiveUp, tx_id.as_str(), &[]);
        let op = wire::GiveUpOp {
            tx_id: tx_id.to_string(),
            acts,
        };
        self.operate(Op::GiveUp(op));
        self.cancel_if_given_up(&tx_id);
    }

    pub(super) fn cancel_if_given_up(&mut self, tx_id: &TxId) {
        let ballot = self.store.views[0].state().ballot(tx_id);
        let given_up = ballot.filter(|ballot| ballot.given_up);
        if let Some(reservation) = given_up.and_then(|ballot| ballot.reservation.clone()) {
            self.cancellations.push(reservation.nonce);
            self.cancel();
        }
    }

    /// Operators send the cancellations that the chain does not have, until it does.
    pub(super) fn cancel(&mut self) {
        self.advance_chain();
        for nonce in self.cancellations.clone() {
            self.chain.transact(nonce, Vec::new());
        }
    }

    /// t operators lift a ban, and pardon what it was for.
    pub(super) fn unban(&mut self, node: usize) {
        let node_id = self.cluster.node_id(node);
        let member = self.store.views[0].state().member(&node_id);
        let Some(ban) = member.and_then(|member| member.ban.clone()) else {
            return;
        };
        let pardoned = [quorate_protocol::detector::proof_digest(&ban.proof)];
        let acts = self.acts(OperatorActKind::Unban, node_id.as_str(), &pardoned);
        let op = wire::UnbanOp {
            node_id: node_id.to_string(),
            acts,
        };
        self.operate(Op::Unban(op));
    }

    /// A vote that a member's keys have signed.
    pub(super) fn vote_of(
        &self,
        member: usize,
        tx_id: &TxId,
        value: Value,
        time_ms: u64,
    ) -> SignedStatement {
        let choice = calls::choice(self.rules(), tx_id, value.into());
        self.cluster.vote(member, tx_id, choice, time_ms)
    }

    fn acts(
        &self,
        kind: OperatorActKind,
        subject: &str,
        pardoned: &[[u8; 32]],
    ) -> Vec<SignedStatement> {
        let state = self.store.views[0].state();
        // Banned members' acts count for lifting a ban, not for giving up.
        let may = |node_id: &NodeId| kind == OperatorActKind::Unban || !state.is_banned(node_id);
        (0..self.cluster.n())
            .filter(|i| self.is_member(*i) && may(&self.cluster.node_id(*i)))
            .take(self.cluster.t())
            .map(|i| {
                let wall = self.true_wall();
                self.cluster.act(i, kind, subject, pardoned.to_vec(), wall)
            })
            .collect()
    }

    /// An operator's own hand in the log.
    pub(super) fn operate(&mut self, op: Op) {
        let op = wire::BoardOp { op: Some(op) };
        let writer = (0..self.cluster.n()).find(|i| self.is_member(*i));
        self.log_say(writer.unwrap_or(0), &op, self.true_wall(), 0);
    }
}
