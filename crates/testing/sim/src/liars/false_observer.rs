//! This liar signs false observations of the chain (confirmed, reverted, cancelled, nonce taken,
//! undone) for the current, the previous and the next round. All false observers in a cluster
//! report the same thing.
//!
//! Expected result: fewer than t false observers cannot conclude a ballot (rows 11 to 13) or cause
//! a new reservation. The t honest members still agree on what the chain shows.

use std::collections::BTreeMap;

use quorate_protocol::TxId;
use quorate_protocol::statement::{ObservationBody, ReportBody};
use quorate_protocol::wire::{self, ChainOutcome, Reservation};
use quorate_protocol::wire::{BallotState, board_event::Event};
use quorate_testkit::ops;

use super::{Budget, Cue, Liar, Lie, Stage, batch, told};

const OUTCOMES: [ChainOutcome; 5] = [
    ChainOutcome::Confirmed,
    ChainOutcome::Reverted,
    ChainOutcome::Cancelled,
    ChainOutcome::Undone,
    ChainOutcome::NonceTaken,
];

/// The liar that signs false observations.
#[derive(Debug, Default)]
pub(super) struct FalseObserver {
    /// Reservation and round of each transaction.
    submitted: BTreeMap<TxId, (Reservation, u32)>,
    /// The time of its latest report.
    time_ms: u64,
    budget: Budget<600>,
}

impl Liar for FalseObserver {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let Cue::Entries(entries) = cue else {
            return Vec::new();
        };
        let (mut observations, mut reports) = (Vec::new(), Vec::new());
        let mut lies = Vec::new();
        for (tx_id, event) in told(entries) {
            match event {
                Event::Reserved(reserved) => {
                    let Some(reservation) = reserved.reservation.clone() else {
                        continue;
                    };
                    self.submitted
                        .entry(tx_id.clone())
                        .and_modify(|known| known.0 = reservation.clone())
                        .or_insert((reservation, 0));
                }
                Event::Concluded(_) => {
                    if let Some((_, round)) = self.submitted.get_mut(&tx_id) {
                        *round += 1;
                    }
                }
                // A certified transaction is sent next, so this is the time for an observation.
                Event::Certified(_) => {}
                Event::StateChanged(changed) if changed.to() == BallotState::Failed => {}
                _ => continue,
            }
            let Some((reservation, round)) = self.submitted.get(&tx_id) else {
                continue;
            };
            // Only a member's last observation in a round counts, so a random one is sent last.
            let first = stage.pick(OUTCOMES.len(), 1);
            let outcomes = OUTCOMES.iter().cycle().skip(first).take(OUTCOMES.len());
            for round in [round.saturating_sub(1), round + 1, *round] {
                for outcome in outcomes.clone() {
                    let seen = observation(&tx_id, reservation, *outcome, round);
                    reports.push(seen.clone());
                    let seen = stage.state(&seen);
                    lies.push(stage.propose(ops::conclude(
                        &tx_id,
                        vec![seen.clone(); stage.rules.threshold()],
                    )));
                    observations.push(seen);
                }
            }
        }
        // A few of the operations do: the log refuses each alike.
        lies.truncate(5);
        if !observations.is_empty() && !self.budget.is_spent() {
            let report = |chunk: &[ObservationBody]| {
                self.time_ms += 1;
                stage.state(&ReportBody {
                    time_ms: self.time_ms,
                    observations: chunk.to_vec(),
                })
            };
            // A report counts for each ballot with its first observation of the current round.
            let reports = reports.chunks(3 * OUTCOMES.len()).map(report).collect();
            lies.extend(stage.to_all(&batch(wire::Batch {
                observations,
                reports,
                ..wire::Batch::default()
            })));
        }
        self.budget.of(lies)
    }
}

fn observation(
    tx_id: &TxId,
    reservation: &Reservation,
    outcome: ChainOutcome,
    round: u32,
) -> ObservationBody {
    let hash = |what: &str| {
        let text = format!("{what}/{tx_id}/{}/{outcome:?}", reservation.nonce);
        blake3::hash(text.as_bytes()).as_bytes().to_vec()
    };
    ObservationBody {
        tx_id: tx_id.clone(),
        account: reservation.account.clone(),
        nonce: reservation.nonce,
        outcome,
        tx_hash: hash("tx"),
        block_number: 1,
        block_hash: hash("block"),
        round,
    }
}
