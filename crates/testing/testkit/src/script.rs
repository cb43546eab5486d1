//! Builds a log state step by step.

use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Amount, Call, ChainAddress};
use quorate_protocol::state::{LogState, Outcome, RETENTION_MS};
use quorate_protocol::wire::{BallotState, BoardOp, ChainOutcome, Reservation};
use quorate_protocol::{TxId, Value};

use crate::{Cluster, FakeVerifier, NOW, Options, data, number, ops, tx};

/// A cluster of three with t = 2, whose steps panic if the state refuses them.
pub struct Script {
    /// The state after the steps so far.
    pub state: LogState,
    cluster: Cluster,
    now_ms: u64,
}

impl Script {
    /// Numbers are decided on the development ledger.
    pub fn on_ledger() -> Self {
        Self::with(Options::default())
    }

    /// Numbers are paid, in wei, from an account on Ethereum.
    pub fn paying() -> Self {
        Self::with(Options::default().ethereum())
    }

    fn with(options: Options) -> Self {
        let cluster = Cluster::with(3, 2, options);
        Self {
            state: LogState::new(cluster.rules().clone()),
            cluster,
            now_ms: NOW,
        }
    }

    fn value(&self, value: u64) -> Value {
        let call = Call {
            to: ChainAddress([7; 20]),
            amount: Amount(value.into()),
            data: Vec::new(),
            again: None,
        };
        match self.cluster.rules().safe() {
            Some(_) => data(&call.to_value()),
            None => number(value),
        }
    }

    fn does(&mut self, op: &BoardOp) {
        let done = self.state.apply(op, self.now_ms, &FakeVerifier);
        assert!(matches!(done, Ok(Outcome::Applied(_))), "{done:?}");
    }

    /// The reservation that the ballot has, or would get.
    pub fn reservation(&self, tx_id: &TxId) -> Reservation {
        let ballot = self.state.ballot(tx_id).unwrap();
        let made = ballot.reservation.clone();
        made.unwrap_or_else(|| self.state.next_reservation(ballot).unwrap())
    }

    /// SUBMITTED, with the nonce that comes next.
    pub fn submitted(&mut self, name: &str, value: u64) -> TxId {
        let tx_id = tx(name);
        let value = self.value(value);
        for i in 0..2 {
            let vote = self.cluster.vote(i, &tx_id, value.clone(), self.now_ms);
            self.does(&ops::record_vote(vote));
        }
        self.does(&ops::advance(&tx_id, BallotState::ThresholdReached));
        self.now_ms = self.state.ballot(&tx_id).unwrap().settled_ms().unwrap();
        let reservation = self.reservation(&tx_id);
        self.does(&ops::reserve(&tx_id, reservation.clone()));
        let decisions = self
            .cluster
            .of_threshold(|c, i| c.decision(i, &tx_id, &value, Some(&reservation)));
        self.does(&ops::certify(&tx_id, decisions));
        tx_id
    }

    /// SUBMITTED, and then what the chain was seen to have made of it.
    pub fn ended(&mut self, name: &str, value: u64, outcome: ChainOutcome) -> TxId {
        let tx_id = self.submitted(name, value);
        let reservation = self.reservation(&tx_id);
        let seen = self
            .cluster
            .of_threshold(|c, i| c.observation(i, &tx_id, &reservation, outcome));
        self.does(&ops::conclude(&tx_id, seen));
        tx_id
    }

    /// A day later it leaves the state.
    pub fn collect(&mut self, tx_id: &TxId) {
        self.now_ms += RETENTION_MS;
        self.does(&ops::collect(tx_id));
    }
}
