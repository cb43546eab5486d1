//! This liar holds the ledger's chain key and sends transactions without a decision. It sends
//! either before any vote, with the account's next nonce, or as soon as it sees a reservation and
//! before the decision certificate exists.
//!
//! Expected result: other trustees cannot stop a holder of the chain key, but their own nodes never
//! send early. If the liar uses a nonce that is reserved for another transaction, t nodes observe
//! NONCE_TAKEN and the ballot gets a new nonce. If it sends the reserved payload early, the ballot
//! is confirmed only once the certificate is in the log, and the payload is not sent twice.

use quorate_protocol::wire::board_event::Event;

use super::{Budget, Cue, Liar, Lie, Stage, told};

/// The liar that does not wait for t decisions.
#[derive(Debug, Default)]
pub(super) struct Greedy {
    /// Reservations that the log has shown.
    reserved: u64,
    budget: Budget<16>,
}

impl Liar for Greedy {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let lies = match cue {
            // Not every time: each one takes a nonce away from a decided ballot.
            Cue::Asked { tx_id, choice } if stage.pick(3, 1) == 0 => match choice.value() {
                Some(value) => vec![Lie::Transact {
                    nonce: stage.rules.chain().first_nonce + self.reserved,
                    payload: stage.rules.payload(tx_id, value),
                }],
                None => Vec::new(),
            },
            Cue::Entries(entries) => {
                let mut lies = Vec::new();
                for (_, event) in told(entries) {
                    let Event::Reserved(reserved) = event else {
                        continue;
                    };
                    self.reserved += 1;
                    if let Some(reservation) = &reserved.reservation {
                        lies.push(Lie::Transact {
                            nonce: reservation.nonce,
                            payload: reservation.payload.clone(),
                        });
                    }
                }
                lies
            }
            _ => Vec::new(),
        };
        self.budget.of(lies)
    }
}
