//! One replicated log, and one node's view of a chain that mines what a test tells it to.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bitcoin::consensus::deserialize;
use bitcoin::hashes::Hash as _;
use bitcoin::{BlockHash, OutPoint, Transaction};
use quorate_bitcoin_rules::{Account, Coin, Mined, Parameters, Planner, Terms, View, txid_of};
use quorate_protocol::attempt::{Attempt, AttemptId, Ceilings, Draft, Plan};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::proof::rules_value;
use quorate_protocol::rules::digest_of;
use quorate_protocol::sends::Sent;
use quorate_protocol::state::LogState;
use quorate_protocol::statement::OperatorActBody;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{ChainOutcome, OperatorActKind};
use quorate_protocol::{TxId, Value};
use quorate_testkit::{Cluster, FakeVerifier, NOW, Options, bitcoin_payment, coin, tx};

pub(crate) const BTC: u64 = 100_000_000;

#[derive(Clone)]
pub(crate) struct Rig {
    pub(crate) cluster: Cluster,
    pub(crate) state: LogState,
    pub(crate) segments: Vec<Vec<u8>>,
    pub(crate) view: View,
    pub(crate) terms: Terms,
    pub(crate) now: u64,
    pub(crate) waited_ms: u64,
    pub(crate) submits: bool,
    pub(crate) pause: Option<BTreeSet<u64>>,
    /// At first, small fees have used up their tenth, so that only evidence raises a fee.
    pub(crate) surcharges: u64,
    pub(crate) signed_here: BTreeSet<AttemptId>,
    pub(crate) planner: Planner,
}

pub(crate) fn draft(nonces: Range<u64>, inputs: &[(OutPoint, u64)], fee: u64) -> Draft {
    let parameters = Parameters {
        inputs: inputs.to_vec(),
        fee,
    }
    .encode();
    Draft { nonces, parameters }
}

pub(crate) fn unsigned(attempt: &Attempt) -> Transaction {
    deserialize(&attempt.built.transaction).unwrap()
}

pub(crate) fn anchor_after(attempt: &Attempt) -> (OutPoint, u64) {
    (
        OutPoint::new(txid_of(attempt.built.id), 0),
        unsigned(attempt).output[0].value.to_sat(),
    )
}

impl Rig {
    /// A cluster of 3 of 4 whose root has this amount, at 10 sat/vB.
    pub(crate) fn new(root: u64) -> Self {
        let cluster = Cluster::with(4, 3, Options::default().bitcoin().times(300_000, 0, 30_000));
        let ceilings = Ceilings {
            max_fee: BTC,
            max_daily_fees: BTC,
        };
        let mut rig = Self {
            state: LogState::new(cluster.rules().clone()),
            cluster,
            segments: Vec::new(),
            view: View {
                is_complete: true,
                ..View::default()
            },
            terms: Terms {
                rate: Some(10_000),
                block_rate: 0,
                gather_ms: 0,
                ceilings,
            },
            now: NOW,
            waited_ms: 60_000,
            submits: true,
            pause: None,
            surcharges: u64::MAX,
            signed_here: BTreeSet::new(),
            planner: Planner::default(),
        };
        rig.pass(0);
        rig.deposit(root);
        rig
    }

    pub(crate) fn write(&mut self, said: impl IntoIterator<Item = Said>) {
        let segment = self.cluster.segment(0, &self.state.head(), said, self.now);
        assert_eq!(self.state.apply_segment(&segment, &FakeVerifier).void, None);
        self.segments.push(segment);
        if self.cluster.rules() != self.state.rules() {
            self.cluster = self.cluster.under(self.state.rules());
        }
    }

    fn quorum(&mut self, say: impl Fn(&Self, usize) -> Said) {
        self.write([0, 1, 2].map(|i| say(self, i)));
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        self.now += ms;
        self.quorum(|it, i| Said::Head(it.cluster.head(i, &it.state.head(), it.now)));
    }

    pub(crate) fn ballot(&self, nonce: u64) -> &Ballot {
        self.state
            .ballot(self.state.reserved_for(nonce).unwrap())
            .unwrap()
    }

    pub(crate) fn reserve(&mut self, id: &TxId, value: &Value) {
        self.quorum(|it, i| Said::Vote(it.cluster.vote(i, id, value.clone(), it.now)));
    }

    pub(crate) fn decide(&mut self, id: &TxId, value: &Value) {
        self.reserve(id, value);
        let reserved = self.state.ballot(id).unwrap().reservation.clone();
        self.quorum(|it, i| Said::Decision(it.cluster.decision(i, id, value, reserved.as_ref())));
    }

    pub(crate) fn pay(&mut self, satoshis: u64) {
        let id = tx(&format!("inv-{}", self.state.reservations()));
        self.decide(&id, &bitcoin_payment(7, satoshis));
    }

    pub(crate) fn change(&mut self, document: &[u8]) {
        self.write([Said::Proposal(self.cluster.proposal(0, document, self.now))]);
        let id = self.state.proposals().next().unwrap().1.tx_id.clone();
        self.decide(&id, &rules_value(digest_of(document)));
        self.pass(1);
    }

    pub(crate) fn give_up(&mut self, nonce: u64) {
        let act = OperatorActBody {
            kind: OperatorActKind::GiveUp,
            subject: self.ballot(nonce).tx_id.to_string(),
            pardoned: Vec::new(),
            time_ms: self.now,
            nonce,
        };
        self.quorum(|it, i| Said::Act(it.cluster.say(i, &act)));
    }

    pub(crate) fn observe(&mut self, nonce: u64, outcome: ChainOutcome) {
        self.quorum(|it, i| {
            let ballot = it.ballot(nonce);
            let (reserved, round) = (
                ballot.reservation.as_ref().unwrap(),
                ballot.round_for(outcome),
            );
            Said::Observation(it.cluster.observation_in_round(
                i,
                &ballot.tx_id,
                reserved,
                outcome,
                round,
            ))
        });
        self.pass(1);
    }

    /// Returns the attempt if the log has accepted it.
    pub(crate) fn propose(&mut self, draft: Draft) -> Option<Arc<Attempt>> {
        self.write([Said::Attempt(self.cluster.attempt(
            0,
            self.segments.len() as u64,
            draft,
        ))]);
        self.state
            .attempts()
            .last()
            .filter(|it| it.segment == self.state.head().number)
            .cloned()
    }

    /// The plan of a node that has seen every waiting ballot for a minute.
    pub(crate) fn plan(&mut self) -> Plan {
        let mut work = self.state.work();
        work.items
            .values_mut()
            .for_each(|it| it.waited_ms = self.waited_ms);
        (work.submits, work.pause) = (self.submits, self.pause.clone());
        work.surcharges.dropped = self.surcharges;
        work.signed_here.clone_from(&self.signed_here);
        self.planner.plan(&work, &self.view, self.terms)
    }

    pub(crate) fn would_sign(&mut self, draft: Draft) -> bool {
        let id = self.propose(draft).unwrap().built.id;
        self.plan().sign.contains(&id)
    }

    /// Proposes and signs what the planner suggests.
    pub(crate) fn send(&mut self) -> Arc<Attempt> {
        let plan = self.plan();
        assert_eq!(plan.propose.len(), 1, "{plan:?}");
        assert!(self.would_sign(plan.propose[0].clone()));
        let attempt = self.state.attempts().last().unwrap().clone();
        self.quorum(|it, i| Said::AttemptSignature(it.cluster.attempt_signature(i, &attempt)));
        assert_eq!(self.plan().send, [attempt.built.id]);
        self.state.attempt(&attempt.built.id).unwrap().clone()
    }

    /// Has an attempt signed without asking the planner, as nodes of an earlier release may do.
    pub(crate) fn complete(&mut self, draft: Draft) -> Arc<Attempt> {
        let attempt = self.propose(draft).unwrap();
        self.quorum(|it, i| Said::AttemptSignature(it.cluster.attempt_signature(i, &attempt)));
        attempt
    }

    /// Follows the plans through empty blocks, and returns the last fee that was sent.
    pub(crate) fn run(&mut self, blocks: u64, answer: impl Fn(u64) -> Sent) -> u64 {
        let mut fee = 0;
        for _ in 0..blocks {
            self.view.height += 1;
            if !self.plan().propose.is_empty() {
                self.send();
            }
            let id = self.plan().send[0];
            fee = self.state.attempt(&id).unwrap().built.fee;
            self.planner.sent(id, answer(fee), self.view.height);
        }
        fee
    }

    fn next_block(&mut self) -> Mined {
        self.view.height += 1;
        Mined {
            height: self.view.height,
            hash: BlockHash::all_zeros(),
        }
    }

    /// Mines a deposit in a block of its own.
    pub(crate) fn deposit(&mut self, satoshis: u64) -> (OutPoint, u64) {
        let (at, mined) = (coin(self.view.height), self.next_block());
        let script = Account::of(self.state.rules())
            .unwrap()
            .address
            .script_pubkey();
        self.view.coins.insert(
            at,
            Coin {
                satoshis,
                script,
                mined,
                is_coinbase: false,
                spent: None,
            },
        );
        (at, satoshis)
    }

    pub(crate) fn mine(&mut self, tx: &Transaction) -> Mined {
        let mined = self.next_block();
        self.view.read(tx, mined, &[]);
        mined
    }
}
