//! Dispatches each request to the ledger, the Safe or a multisig account, whichever the plan uses, so
//! that the rest of the world can treat all kinds of chain alike.

use quorate_engine::{ChainAnswer, ChainAsk, Effect};

use super::World;
use super::chain::Change;
use crate::tx::Tx;
use crate::world::happening::Happening;

pub(super) fn delivers(effect: &Effect) -> bool {
    matches!(
        effect,
        Effect::Chain {
            ask: ChainAsk::Deliver(_),
            ..
        }
    )
}

impl World {
    /// The chain goes on to this moment.
    pub(super) fn advance_chain(&mut self) {
        if self.safe.is_some() {
            return self.safe_advance();
        }
        for change in self.chain.advance(self.now) {
            self.tell_change(&change);
        }
    }

    pub(super) fn tell_change(&mut self, change: &Change) {
        match change {
            Change::Mined(mined) => self.judge(&Happening::Mined(mined)),
            Change::Undone(mined) => {
                self.undone_ms = Some(self.now);
                self.judge(&Happening::Undone(mined));
            }
        }
    }

    /// Answers an engine. Returns `None` if the answer is lost.
    pub(super) fn ask_chain(&mut self, place: usize, ask: ChainAsk) -> Option<ChainAnswer> {
        self.advance_chain();
        if self.safe.is_some() {
            return Some(self.safe_answer(place, ask));
        }
        let unavailable = |why: &str| Some(ChainAnswer::Unavailable(why.into()));
        if self.multisig.is_some() {
            return self
                .multisig_answer(place, ask)
                .or_else(|| unavailable("the endpoint or the key is unavailable"));
        }
        if self.faults.chain_away(self.places[place].member, self.now) {
            return unavailable("the endpoint is unavailable");
        }
        if let ChainAsk::Deliver(delivery) = &ask {
            // On the ledger, a node lets a payment wait for its audit row.
            if self.faults.audit_away(self.now) {
                return unavailable("the audit store is unavailable");
            }
            self.mark_reverts(&delivery.call);
        }
        let answer = self.chain.answer(ask);
        let is_lost = answer == ChainAnswer::Delivered && self.chance(self.plan.noise.chain_lost);
        (!is_lost).then_some(answer)
    }

    /// The ledger is told what it will revert, once the payload is known.
    fn mark_reverts(&mut self, payload: &[u8]) {
        let state = self.store.views[0].state();
        for tx_id in &self.faults.reverts {
            let reservation = state.ballot(tx_id).and_then(|b| b.reservation.as_ref());
            if reservation.is_some_and(|reservation| reservation.payload == payload) {
                self.chain.reverted.insert(payload.to_vec());
            }
        }
    }

    /// The nonce that the account's next transaction must have.
    pub(super) fn next_nonce(&self) -> u64 {
        let safe = self.safe.as_ref().map(|safe| safe.done().len() as u64);
        safe.unwrap_or_else(|| self.chain.next_nonce())
    }

    /// Somebody else uses the account's next nonce.
    pub(super) fn unexpected(&mut self) {
        self.advance_chain();
        if self.safe.is_some() {
            return self.safe_unexpected();
        }
        if let Some(multisig) = &mut self.multisig {
            multisig.chain.recover(self.cluster.rules(), u64::MAX);
            return;
        }
        let nonce = self.chain.next_nonce();
        let payload = format!("stranger {}", self.now);
        self.chain.transact(nonce, payload.into());
    }

    /// A holder of the ledger's key sends any transaction. Other chains have no such key.
    pub(super) fn transact(&mut self, place: usize, nonce: u64, payload: Vec<u8>) {
        if !self.has_owners() && self.places[place].member < self.plan.shape.submitters {
            self.advance_chain();
            self.chain.transact(nonce, payload);
        }
    }

    /// The chain drops its last blocks.
    pub(super) fn reorganise(&mut self, depth: u32, lost: bool) {
        self.advance_chain();
        let changes = match (&mut self.safe, &mut self.multisig) {
            (Some(safe), _) => safe.reorganise(depth, lost, self.now),
            (_, Some(multisig)) => multisig.reorganise(self.cluster.rules(), depth, lost, self.now),
            _ => self.chain.reorganise(depth, lost),
        };
        for change in changes {
            self.tell_change(&change);
        }
    }

    /// The chain forgets what waits for a block.
    pub(super) fn drop_waiting(&mut self) {
        self.advance_chain();
        match (&mut self.safe, &mut self.multisig) {
            (Some(safe), _) => safe.drop_waiting(),
            (_, Some(multisig)) => multisig.chain.drop_waiting(),
            _ => self.chain.drop_waiting(),
        }
    }

    /// Fees rise, unless `attempt` is 0. The ledger has no fees, and drops what waits instead.
    pub(super) fn set_fee(&mut self, attempt: u32) {
        self.advance_chain();
        match (&mut self.safe, &mut self.multisig) {
            (Some(safe), _) => safe.dear = attempt > 0,
            // The market's price stays when the faults end, so nodes must raise their fees.
            (_, Some(_)) if self.calm => {}
            (_, Some(multisig)) => multisig.set_fee(attempt),
            _ => self.chain.drop_waiting(),
        }
    }

    /// t operators give a submission up. Of a ledger they do so in the log, and one of them
    /// cancels it; elsewhere each does at its own node.
    pub(super) fn give_up(&mut self, tx: Tx) {
        match self.has_owners() {
            true => self.give_up_at_nodes(tx),
            false => self.ledger_give_up(tx),
        }
    }

    /// Once the faults end, operators fix the problems that nodes cannot fix themselves.
    pub(super) fn mend_chain(&mut self) {
        self.finish_upgrade();
        self.advance_chain();
        match self.safe {
            Some(_) => self.safe_repair(),
            None if self.multisig.is_some() => {}
            None => {
                self.cancel();
                self.ledger_repair();
            }
        }
    }

    /// An operator runs `quorate chain repair` if the ledger has lost a collected ballot.
    fn ledger_repair(&mut self) {
        let (state, nonce) = (self.store.views[0].state(), self.chain.next_nonce());
        if state
            .reserved_for(nonce)
            .is_some_and(|it| state.collected(it).is_some())
            && let Some(delivery) = state.ledger_repair(nonce)
        {
            match delivery.call.is_empty() {
                true => self.chain.transact(nonce, delivery.call),
                false => drop(self.chain.answer(ChainAsk::Deliver(delivery))),
            }
        }
    }
}
