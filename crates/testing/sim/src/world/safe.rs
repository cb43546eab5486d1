//! A model of a chain on which the trustees own the paying account, a Safe. Anyone can send a
//! transaction that t trustees have approved. Each machine's deliverer sends what its engine hands
//! over, and third parties send any approved transaction that they could know, at any time.

mod account;
mod follower;

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, Event, OperatorAct};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::repair::Repair;
use quorate_ethereum_rules::{ChainAddress, SafeTx};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::{DecisionBody, OperatorActBody, parse};
use quorate_protocol::{Domain, Rules, TxId};
use quorate_testkit::{Cluster, fake_approval};

use super::blocks::{BLOCK_MS, Blocks};
use super::chain::{Change, Mined};
use super::faults::Faults;
use super::place::Machine;
use super::{Due, World};
use crate::calls;
use crate::plan::{Disk, Way};
use crate::tx::Tx;
use account::Account;
use follower::{Believed, Endpoint};

/// Blocks become final so many at a time.
const EPOCH: u64 = 4;

/// How much longer each deliverer waits than the one before it, in blocks.
const PATIENCE: u64 = 5;

/// How much longer than that one waits that takes its time.
const DAWDLES: u64 = 30;

/// For how many blocks nothing is mined after the pending transactions were dropped.
const DROPPED: u64 = 3;

/// How long an operator takes to reconcile a node after a final block was undone, in milliseconds.
const PEOPLE_MS: u64 = 2_000;

/// A call that a deliverer sends.
#[derive(Debug)]
struct Held {
    call: Arc<[u8]>,
    /// From which block on.
    from: u64,
}

/// What owners have approved, as far as anybody can know.
#[derive(Debug)]
struct Public {
    tx: SafeTx,
    approvals: BTreeMap<ChainAddress, Vec<u8>>,
}

/// The chain.
#[derive(Debug)]
pub struct SafeChain {
    pub(super) account: Account,
    blocks: Blocks,
    rng: Rng,
    /// By machine and nonce.
    deliverers: BTreeMap<usize, BTreeMap<u64, Held>>,
    /// By nonce and what was signed.
    public: BTreeMap<(u64, Vec<u8>), Public>,
    believed: BTreeMap<usize, Believed>,
    /// The fee is above what any deliverer pays.
    pub(super) dear: bool,
    /// Nothing that waits goes into a block up to this one.
    dropped: u64,
    /// When final blocks were last undone.
    broken_ms: Option<u64>,
}

/// The last final block under this head.
fn final_at(head: u64) -> u64 {
    (head / EPOCH).saturating_sub(2) * EPOCH
}

impl SafeChain {
    /// None where trustees own no account.
    pub(super) fn new(rules: &Rules, seed: u64) -> Option<Self> {
        Some(Self {
            account: Account::of(rules)?,
            blocks: Blocks::default(),
            rng: Rng::with_seed(seed ^ 0x7361_6665),
            deliverers: BTreeMap::new(),
            public: BTreeMap::new(),
            believed: BTreeMap::new(),
            dear: false,
            dropped: 0,
            broken_ms: None,
        })
    }

    /// What has used nonces up, in their order.
    pub fn done(&self) -> &[Mined] {
        &self.account.done
    }

    /// What a call has the account do at a nonce, if t members have approved just that.
    pub fn approved(&self, call: &[u8], nonce: u64, rules: &Rules) -> Option<SafeTx> {
        self.account
            .read(call, nonce, &account::owners_of(rules))
            .map(|(tx, _)| tx)
    }

    /// When final blocks were last undone: milliseconds from the start.
    pub fn broken_ms(&self) -> Option<u64> {
        self.broken_ms
    }

    /// Makes blocks up to this moment. Third parties send in `anybody` of a thousand.
    fn advance(
        &mut self,
        now: u64,
        anybody: u32,
        faults: &Faults,
        places: &[Machine],
    ) -> Vec<Mined> {
        let mut mined = Vec::new();
        let head = now / BLOCK_MS;
        while self.blocks.head < head {
            let next = self.account.next_nonce();
            let mut held = self.deliverers.values();
            let waits = held.any(|held| held.contains_key(&next))
                || anybody > 0 && self.public.range((next, Vec::new())..).next().is_some();
            if !waits {
                self.blocks.head = head;
                break;
            }
            self.blocks.head += 1;
            for (nonce, call) in self.sent(next, anybody, faults, places) {
                // At any other nonce its signatures are for something else.
                if nonce == self.account.next_nonce() {
                    let poor = faults.is_poor(self.blocks.head * BLOCK_MS);
                    mined.extend(self.account.take(&call, self.blocks.head, poor));
                }
            }
        }
        mined
    }

    /// What is sent for the next block, in the order in which the block has it.
    fn sent(
        &mut self,
        next: u64,
        anybody: u32,
        faults: &Faults,
        places: &[Machine],
    ) -> Vec<(u64, Arc<[u8]>)> {
        let block = self.blocks.head;
        let at = block * BLOCK_MS;
        let mut bundles = Vec::new();
        for (place, held) in &self.deliverers {
            let member = places[*place].member;
            if self.dear
                || block <= self.dropped
                || places[*place].paused.is_some()
                || faults.chain_away(member, at)
                || faults.astray(member, Way::Idles, at)
            {
                continue;
            }
            let ready = (next..).map_while(|nonce| Some((nonce, held.get(&nonce)?)));
            let ready = ready.take_while(|(_, held)| held.from <= block);
            let mut bundle: Vec<_> = ready.map(|(n, held)| (n, held.call.clone())).collect();
            if faults.astray(member, Way::Shuffles, at) {
                self.rng.shuffle(&mut bundle);
            }
            bundles.push(bundle);
        }
        if self.rng.u32(0..1000) < anybody {
            bundles.extend(self.any_public(next).map(|sent| vec![sent]));
        }
        self.rng.shuffle(&mut bundles);
        bundles.concat()
    }

    /// Anything that t owners have approved, from this nonce on.
    fn any_public(&mut self, next: u64) -> Option<(u64, Arc<[u8]>)> {
        let ready = self.public.range((next, Vec::new())..);
        let ready = ready.filter(|(_, public)| public.approvals.len() >= self.account.owners().1);
        let ready: Vec<_> = ready.map(|(_, public)| public).collect();
        let public = ready.get(self.rng.usize(0..ready.len().max(1)))?;
        let approvals: Vec<u8> = public.approvals.values().flatten().copied().collect();
        let call = self.account.safe.execution(&public.tx, &approvals);
        Some((public.tx.nonce, call.into()))
    }

    /// Makes these approvals known to third parties.
    fn publish(
        &mut self,
        tx: SafeTx,
        message: &[u8],
        approvals: impl IntoIterator<Item = (ChainAddress, Vec<u8>)>,
    ) {
        let key = (tx.nonce, message.to_vec());
        let public = self.public.entry(key).or_insert_with(|| Public {
            tx,
            approvals: BTreeMap::new(),
        });
        public.approvals.extend(approvals);
    }

    /// One of `among` deliverers is to see to it that a call arrives.
    fn deliver(&mut self, (place, among): (usize, usize), dawdles: bool, delivery: Delivery) {
        // They take turns; each goes on when the one before it does not.
        let turn = (place as u64 + delivery.nonce) % among as u64;
        let wait = PATIENCE * turn + if dawdles { DAWDLES } else { 0 };
        let held = Held {
            call: delivery.call.into(),
            from: self.blocks.head + 1 + wait,
        };
        let deliverer = self.deliverers.entry(place).or_default();
        deliverer.insert(delivery.nonce, held);
    }

    /// Deliverers drop the calls that their node has accepted as final.
    fn forget(&mut self) {
        for (place, held) in &mut self.deliverers {
            let last = self.believed.get(place).map(Believed::block);
            let done = &self.account.done;
            let used = done.partition_point(|mined| Some(mined.block) <= last);
            *held = held.split_off(&(used as u64));
        }
    }

    /// Drops the last `depth` blocks.
    pub(super) fn reorganise(&mut self, depth: u32, lost: bool, now: u64) -> Vec<Change> {
        self.forget();
        let from = self.blocks.last(depth);
        if from <= final_at(self.blocks.head) {
            self.broken_ms = Some(now);
        }
        self.blocks.undo(from);
        if lost {
            self.drop_waiting();
        }
        let undone = self.account.undo(from);
        undone.into_iter().map(Change::Undone).collect()
    }

    /// The chain forgets what waits: deliverers send it again.
    pub(super) fn drop_waiting(&mut self) {
        self.dropped = self.blocks.head + DROPPED;
    }

    /// A machine's process is gone, and with it what it held in memory.
    pub(super) fn die(&mut self, place: usize, disk: Disk) {
        self.deliverers.remove(&place);
        if matches!(disk, Disk::Lost | Disk::Restored) {
            self.believed.remove(&place);
        }
    }
}

impl World {
    /// Empties a node's deliverer. On the other chains, the model sends at once and keeps nothing.
    pub(super) fn recall_sends(&mut self, place: usize) {
        if let Some(safe) = &mut self.safe {
            safe.deliverers.remove(&place);
        }
    }

    /// The chain goes on to this moment.
    pub(super) fn safe_advance(&mut self) {
        let anybody = if self.calm {
            0
        } else {
            self.plan.noise.anybody
        };
        let Some(safe) = &mut self.safe else { return };
        for mined in safe.advance(self.now, anybody, &self.faults, &self.places) {
            self.tell_change(&Change::Mined(mined));
        }
    }

    /// Answers an engine.
    pub(super) fn safe_answer(&mut self, place: usize, ask: ChainAsk) -> ChainAnswer {
        let member = self.places[place].member;
        let lost = self.chance(self.plan.noise.chain_lost);
        let astray = |way| self.faults.astray(member, way, self.now);
        let Some(safe) = &mut self.safe else {
            return ChainAnswer::Unavailable("there is no such account".into());
        };
        match ask {
            ChainAsk::Look { .. } if self.faults.chain_away(member, self.now) => {
                ChainAnswer::Unavailable("the endpoint is unavailable".into())
            }
            ChainAsk::Look { reservation, .. } => {
                let endpoint = Endpoint {
                    lags: astray(Way::Lags),
                    hides: astray(Way::Hides),
                    lies: astray(Way::Lies),
                };
                let then = self.cluster.rules().at_nonce(reservation.nonce).safe();
                let payment =
                    then.map(|it| quorate_ethereum_rules::keccak(&[&it.approval(&reservation)]));
                let answer =
                    safe.look((place, endpoint), &reservation, payment.unwrap_or_default());
                if let Some(believed) = safe.believed.get_mut(&place)
                    && believed.is_broken
                    && !std::mem::replace(&mut believed.is_told, true)
                {
                    self.schedule(PEOPLE_MS, Due::Reconcile(place));
                }
                answer
            }
            ChainAsk::Plan(_) | ChainAsk::Sign(_) => {
                ChainAnswer::Unavailable("this chain has no attempts".into())
            }
            ChainAsk::Deliver(_) if lost => {
                ChainAnswer::Unavailable("the deliverer is starting".into())
            }
            ChainAsk::Deliver(delivery) => {
                let turns = (place, self.places.len());
                safe.deliver(turns, astray(Way::Dawdles), delivery);
                ChainAnswer::Delivered
            }
        }
    }

    /// A member has signed an approval. Third parties learn of it at once, and the liars add their
    /// own approvals. Anyone may then send a transaction that has t approvals.
    pub(super) fn safe_approved(
        &mut self,
        member: usize,
        (domain, statement): (Domain, &[u8]),
        message: &[u8],
    ) {
        let Some(safe) = &mut self.safe else { return };
        let tx = match domain {
            Domain::Decision => parse::<DecisionBody>(statement).ok().and_then(|(_, body)| {
                let reservation = body.reservation?;
                let then = self.cluster.rules().at_nonce(reservation.nonce).safe()?;
                Some(then.payment(&reservation, &calls::batch_calls(&body.tx_id, &body.value)))
            }),
            _ => parse::<OperatorActBody>(statement)
                .ok()
                .map(|(_, body)| safe.account.safe.cancellation(body.nonce)),
        };
        let Some(tx) = tx else { return };
        let by = self.plan.liars.keys().copied().chain([member]);
        safe.publish(tx, message, approvals(&self.cluster, by, message));
    }

    /// t owners use the next nonce by hand: for something else, or to reject what has it.
    pub(super) fn safe_unexpected(&mut self) {
        let nonce = self.next_nonce();
        let has_it = self.has(nonce).is_some();
        let Some(safe) = &mut self.safe else { return };
        let mut tx = safe.account.safe.cancellation(nonce);
        if !has_it || safe.rng.u32(0..3) > 0 {
            tx.to = calls::payee(&quorate_testkit::tx("stranger"));
            tx.data = format!("stranger {}", self.now).into();
        }
        self.safe_send(tx);
    }

    /// t owners approve this by hand, and send it.
    pub(super) fn safe_send(&mut self, tx: SafeTx) {
        let Some(safe) = &mut self.safe else { return };
        let message = safe.account.safe.message(&tx);
        let (owners, threshold) = safe.account.owners();
        let by = owners
            .iter()
            .take(*threshold)
            .map(|it| (*it, fake_approval(it, &message).to_vec()));
        let signed: BTreeMap<_, _> = by.collect();
        let bytes: Vec<u8> = signed.values().flatten().copied().collect();
        let call = safe.account.safe.execution(&tx, &bytes);
        safe.publish(tx, &message, signed);
        if let Some(mined) = safe.account.take(&call, safe.blocks.head, false) {
            self.tell_change(&Change::Mined(mined));
        }
    }

    /// The ballot for which a nonce is reserved.
    fn has(&self, nonce: u64) -> Option<&Ballot> {
        let mut ballots = self.store.views[0].state().ballots();
        ballots.find(|ballot| {
            let reservation = ballot.reservation.as_ref();
            reservation.is_some_and(|reservation| reservation.nonce == nonce)
        })
    }

    /// After broken finality, the Safe's present owners run `quorate chain repair`.
    pub(super) fn safe_repair(&mut self) {
        let state = self.store.views[0].state();
        let Some(safe) = self.safe.as_ref().filter(|it| it.broken_ms.is_some()) else {
            return;
        };
        let found = safe.account.state(state.rules());
        let Some(repair) = Repair::needed(state, &found) else {
            return;
        };
        for tx in repair.transactions(&found.owners, state.rules()) {
            self.safe_send(tx);
        }
    }

    /// An operator has found out why a final block changed. The node forgets the final block that
    /// it had accepted, and restarts.
    pub(super) fn reconcile(&mut self, place: usize) {
        if let Some(safe) = &mut self.safe {
            safe.believed.remove(&place);
        }
        self.die(place, Disk::Kept, 1);
    }

    /// t operators give a submission up, each at its own node.
    pub(super) fn give_up_at_nodes(&mut self, tx: Tx) {
        let state = self.store.views[0].state();
        let runs = |place: &&usize| {
            let place = &self.places[**place];
            place.engine.is_some() && !state.is_banned(&place.node_id)
        };
        let members: Vec<usize> = (0..self.cluster.n())
            .filter(|i| self.is_member(*i))
            .collect();
        let able: Vec<usize> = members.iter().filter(runs).copied().collect();
        for place in able.into_iter().take(self.cluster.t()) {
            let act = OperatorAct::GiveUp { tx_id: tx.id() };
            self.request(place, |request| Event::Operate { request, act });
        }
    }

    /// This transaction's payee takes nothing.
    pub(super) fn safe_refuses(&mut self, tx_id: &TxId) {
        if let Some(safe) = &mut self.safe {
            safe.account.refusing.insert(calls::payee(tx_id));
        }
    }
}

/// What these members' chain keys say of a message.
fn approvals<'a>(
    cluster: &'a Cluster,
    by: impl Iterator<Item = usize> + 'a,
    message: &'a [u8],
) -> impl Iterator<Item = (ChainAddress, Vec<u8>)> + 'a {
    by.filter_map(|member| {
        let owner = cluster.rules().member(&cluster.node_id(member))?;
        Some((owner.chain_address?, cluster.approve(member, message)))
    })
}
