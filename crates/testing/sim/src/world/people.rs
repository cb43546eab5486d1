//! Simulates the people who make requests and answer them. An honest trustee acts through its own
//! node, and repeats an act until that node's copy of the log shows it. A liar writes its statements
//! straight to the log, never votes for what it has approved, and replays old approvals and
//! cancelled requests of others.

use std::collections::BTreeMap;

use quorate_engine::policy::{Limit, Policy, Rule, Scope, Verdict};
use quorate_engine::{Caller, Event, LoadedPolicy, OperatorAct};
use quorate_protocol::statement::{RequestBody, parse};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{
    AttachedRequest, Attachment, BoardEntry, BoardOp, RequestAct, RequestState, SignedStatement,
};
use quorate_protocol::{NodeId, TxId};

use super::{Due, World};
use crate::calls;
use crate::plan::LIMITED;
use crate::tx::Tx;

/// How often people look whether their acts have arrived.
const LOOK_MS: u64 = 300;

/// How long after the faults people still repeat an act.
const PATIENCE_MS: u64 = 5_000;

/// How long people repeat one act at most. In a schedule that spans a day, a liar would otherwise
/// fill the log with a refused request.
const REPEATS_MS: u64 = 120_000;

struct Intention {
    member: usize,
    since_ms: u64,
    /// The expiry of an answer is filled in when its request is known.
    said: RequestBody,
}

#[derive(Default)]
pub(super) struct People {
    intentions: Vec<Intention>,
    looking: bool,
    /// The latest approval of each member for each transaction.
    approvals: BTreeMap<(NodeId, TxId), SignedStatement>,
    /// The statement of each request, by its transaction and its expiry.
    requests: BTreeMap<(TxId, u64), SignedStatement>,
    /// Approvals and requests that were taken back, and that a liar has yet to replay.
    stale: Vec<SignedStatement>,
}

impl World {
    pub(super) fn intend(
        &mut self,
        member: usize,
        act: RequestAct,
        tx: Tx,
        of: u64,
        lasts_ms: u64,
    ) {
        let tx_id = tx.id();
        let Some((value, attachment)) = calls::requested(self.rules(), &tx_id, of) else {
            return;
        };
        let said = RequestBody {
            attachment: attachment.filter(|_| act == RequestAct::Request),
            ..RequestBody::new(act, tx_id, value, self.true_wall() + lasts_ms)
        };
        // A person who changes their mind stops repeating the earlier answer or cancellation.
        self.people.intentions.retain(|it| {
            let are_answers = said.is_answer() && it.said.is_answer();
            let requests_again = act == RequestAct::Request && it.said.act == RequestAct::Cancel;
            let is_same = it.member == member && it.said.tx_id == said.tx_id;
            !(is_same && (are_answers || requests_again))
        });
        let intention = Intention {
            member,
            since_ms: self.now,
            said,
        };
        if !self.pursue(&intention) {
            self.people.intentions.push(intention);
        }
        self.look_again();
    }

    /// Gives a member's node a policy, which it keeps across crashes and lost disks.
    pub(super) fn set_policy(&mut self, member: usize, policy: Policy) {
        let loaded_policy = LoadedPolicy {
            policy: Ok(Some(policy.into())),
            ..LoadedPolicy::default()
        };
        self.places[member].loaded_policy = loaded_policy.clone();
        self.feed(member, Event::LoadedPolicy(loaded_policy));
    }

    /// Sets a policy that allows everything, within a rolling limit on the [`LIMITED`] amounts.
    pub(super) fn set_limit(&mut self, member: usize, most: u64, window_ms: u64) {
        let scope = Scope {
            above: Some((LIMITED.start - 1).into()),
            up_to: Some((LIMITED.end - 1).into()),
            ..Scope::default()
        };
        let policy = Policy {
            only_reports: false,
            rules: vec![Rule {
                name: "all".into(),
                verdict: Verdict::Allow,
                ..Rule::default()
            }],
            limits: vec![Limit {
                name: "limit".into(),
                scope,
                most: most.into(),
                window_ms,
            }],
        };
        self.set_policy(member, policy);
    }

    fn look_again(&mut self) {
        let has_work = !self.people.intentions.is_empty() || !self.people.stale.is_empty();
        if has_work && !std::mem::replace(&mut self.people.looking, true) {
            self.schedule(LOOK_MS, Due::People);
        }
    }

    pub(super) fn pursue_intentions(&mut self) {
        self.people.looking = false;
        let mut intentions = std::mem::take(&mut self.people.intentions);
        if self.now < self.plan.calm_ms + PATIENCE_MS {
            intentions.retain(|it| self.now < it.since_ms + REPEATS_MS && !self.pursue(it));
            self.people.intentions = intentions;
        }
        let liar = self
            .plan
            .liars
            .keys()
            .copied()
            .find(|it| self.is_member(*it));
        for approval in std::mem::take(&mut self.people.stale) {
            if let Some(liar) = liar {
                self.write_request(liar, approval, None);
            }
        }
        self.look_again();
    }

    /// Acts once more, unless the act has arrived. Returns whether nothing more has to be done.
    fn pursue(&mut self, Intention { member, said, .. }: &Intention) -> bool {
        let (place, is_liar) = (&self.places[*member], self.is_liar_member(*member));
        let state = match place.engine() {
            _ if !self.is_member(*member) => return true,
            _ if is_liar => self.store.views[place.view].state(),
            Some(engine) => engine.state(),
            None => return false,
        };
        let known = state.requested(&said.tx_id);
        let mut said = said.clone();
        let mut caller = Caller::from("trustee");
        match (known.and_then(|it| it.of_value(&said.value)), said.act) {
            (Some(_), RequestAct::Request) => return true,
            (None, _) if state.is_given_up_for_good(&said.tx_id) && !is_liar => return true,
            (None, RequestAct::Request) if said.expires_ms > self.true_wall() => {}
            (None, RequestAct::Request) => return true,
            (None, _) => return false,
            (Some(request), RequestAct::Cancel) if request.by != place.node_id => return true,
            (Some(request), RequestAct::Cancel)
                if !request.tries.is_empty()
                    && state.takes_cancellation(&request.by, &said.tx_id, request) != Ok(true) =>
            {
                return true;
            }
            (Some(request), act) => {
                let is_answering = place
                    .engine()
                    .is_some_and(|it| it.is_answering(&said.tx_id));
                if is_answering && !is_liar {
                    return false;
                }
                if request.answer_of(&place.node_id) == act {
                    return true;
                }
                said.expires_ms = request.expires_ms;
                // After a lost disk, the node takes this person's earlier stop for a colleague's.
                if let Some(engine) = place.engine() {
                    caller.overrules = engine.stop_ids(&said.tx_id, request);
                    let others = engine.other_declines(&said.tx_id, &request.digest);
                    caller.seen_declines = others.len();
                }
            }
        }
        if is_liar {
            if said.is_answer() {
                said.counter = self.true_wall();
            }
            let signed = self.cluster.say(*member, &said);
            if let Some(honest) = said.attachment.as_deref() {
                // A liar first tries to get its request in without calls, and with other calls.
                let mut other = honest.clone();
                other.calls[1] ^= 1;
                self.write_request(*member, signed.clone(), None);
                self.write_request(*member, signed.clone(), Some(&other));
            }
            self.write_request(*member, signed, said.attachment.as_deref());
        } else {
            let act = OperatorAct::Request(said, caller);
            self.request(*member, |request| Event::Operate { request, act });
        }
        false
    }

    fn write_request(
        &mut self,
        writer: usize,
        signed: SignedStatement,
        attachment: Option<&Attachment>,
    ) {
        let op = Some(match attachment.cloned() {
            None => Op::Request(signed),
            attachment => Op::AttachedRequest(AttachedRequest {
                request: Some(signed),
                attachment,
            }),
        });
        let op = BoardOp { op };
        self.log_say(writer, &op, self.true_wall(), 1);
    }

    /// Remembers the requests and approvals in the log, so that a liar can replay those that are taken back.
    pub(super) fn follow_requests(&mut self, entry: &BoardEntry) {
        let Some(Op::Request(signed)) = entry.op.as_ref().and_then(|it| it.op.as_ref()) else {
            return;
        };
        let Ok((header, said)) = parse::<RequestBody>(&signed.statement) else {
            return;
        };
        let (people, key) = (&mut self.people, (header.node_id, said.tx_id));
        match said.act {
            RequestAct::Approve => drop(people.approvals.insert(key, signed.clone())),
            RequestAct::Request => drop(
                people
                    .requests
                    .insert((key.1, said.expires_ms), signed.clone()),
            ),
            RequestAct::Cancel => people
                .stale
                .extend(people.requests.remove(&(key.1, said.expires_ms))),
            _ => people.stale.extend(people.approvals.remove(&key)),
        }
        self.look_again();
    }

    /// Whether a person still acts, or a request can still be paid without one.
    pub(super) fn has_requests_under_way(&self) -> bool {
        let state = self.store.views[0].state();
        let mut all = state.requests().map(|(_, requested)| requested);
        !self.people.intentions.is_empty()
            || all.any(|requested| {
                requested.all.iter().any(|request| {
                    state.request_state(requested, request) == RequestState::Released
                        || state.approvers(request).count() >= state.rules().threshold()
                })
            })
    }
}
