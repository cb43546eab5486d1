//! This liar votes early on transaction ids that it can guess, to use them up or to start their
//! deadlines (rows 1 and 7).
//!
//! Expected result: fewer than N − t + 1 early voters cannot start a ballot, so no deadline runs.
//! The ballots expire when their votes are too old, and can be opened again. A trustee that votes
//! before then finds an open ballot, in which the liar's vote counts like any other.

use quorate_protocol::wire::SignedStatement;
use quorate_protocol::{Choice, TxId, Value};
use quorate_testkit::ops;

use super::{Cue, Liar, Lie, Stage, votes};

/// The transactions `tx-0` to `tx-31`.
const GUESSES: u32 = 32;

/// How often it begins anew, when its votes are too old to be recorded.
const MOST_TURNS: u32 = 3;

/// The liar that votes before any client asks.
#[derive(Debug, Default)]
pub(super) struct Squatter {
    early: Vec<SignedStatement>,
    turns: u32,
}

impl Liar for Squatter {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        match cue {
            Cue::Start | Cue::Wake => self.squat(stage),
            Cue::Met { peer } => vec![Lie::Say {
                to: peer.clone(),
                body: votes(self.early.iter().cloned()),
            }],
            // What its client wants does not matter: it has voted.
            _ => Vec::new(),
        }
    }
}

impl Squatter {
    fn squat(&mut self, stage: &Stage<'_>) -> Vec<Lie> {
        let again = self.turns > 0;
        // The same value each time, or it would be an equivocator.
        let vote = |number: u32| {
            let tx_id = TxId::new(&format!("tx-{number}")).ok()?;
            let value = Value::Number(u64::from(number % 3));
            Some(stage.vote(&tx_id, Choice::from(value)))
        };
        self.early = (0..GUESSES).filter_map(vote).collect();
        self.turns += 1;
        let mut lies = match stage.pick(2, 1) {
            0 => {
                let record = |vote: &SignedStatement| stage.propose(ops::record_vote(vote.clone()));
                self.early.iter().map(record).collect()
            }
            _ if again => stage.to_all(&votes(self.early.iter().cloned())),
            _ => Vec::new(),
        };
        if self.turns < MOST_TURNS {
            let in_ms = stage.rules.vote_lifetime_ms() + 1_000;
            lies.push(Lie::Wake { in_ms });
        }
        lies
    }
}
