//! Remembers the nonces that any branch of the replicated log has reserved, to tell what the chain has paid.

use std::collections::BTreeMap;

use quorate_protocol::TxId;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BoardEntry, Reservation};

use crate::world::World;

/// The reservations of each ballot.
#[derive(Default)]
pub(super) struct Reservations(BTreeMap<TxId, Vec<Reservation>>);

impl Reservations {
    pub(super) fn follow(&mut self, entry: &BoardEntry) {
        for event in &entry.events {
            if let Some(Event::Reserved(reserved)) = &event.event
                && let Ok(ballot) = TxId::new(&event.tx_id)
            {
                let all = self.0.entry(ballot).or_default();
                all.extend(reserved.reservation.clone());
            }
        }
    }

    /// The first of the chosen ballots that the cluster has paid. What the holder of the ledger's key
    /// pays by itself does not count (assumption `owners`).
    pub(super) fn paid(&self, world: &World, is_chosen: impl Fn(&TxId) -> bool) -> Option<&TxId> {
        let is_paid = |reservation: &Reservation| {
            world.mined().any(|mined| {
                mined.succeeded
                    && !mined.foreign
                    && mined.nonce == reservation.nonce
                    && mined.payload == reservation.payload
            })
        };
        let mut chosen = self.0.iter().filter(|(ballot, _)| is_chosen(ballot));
        let (ballot, _) = chosen.find(|(_, all)| all.iter().any(is_paid))?;
        Some(ballot)
    }
}
