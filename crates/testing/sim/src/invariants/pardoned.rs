//! Lifting a ban pardons the evidence for it, so the same evidence never causes another ban.
//!
//! This is checked under the assumption `store`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::statement::VoteBody;
use quorate_protocol::wire::ban_proof::Kind;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BanProof, misbehaviour};

use super::honest_store;
use super::parsed::parse;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// What was pardoned bans nobody again.
#[derive(Default)]
pub(super) struct Pardoned {
    /// What each member was banned for last.
    bans: BTreeMap<String, BanProof>,
    /// Lies, by who and about what, and accusations, by their bytes.
    pardoned: BTreeSet<Vec<u8>>,
}

impl Invariant for Pardoned {
    fn name(&self) -> &'static str {
        "pardoned"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Happening::Entry { entry, .. } = what else {
            return Ok(());
        };
        if !honest_store(world) {
            return Ok(());
        }
        for event in &entry.events {
            match &event.event {
                Some(Event::Banned(banned)) => {
                    let proof = banned.proof.clone().unwrap_or_default();
                    if grounds(&proof).any(|ground| self.pardoned.contains(&ground)) {
                        let name = &banned.node_id;
                        return Err(format!("{name} is banned again for what was pardoned"));
                    }
                    self.bans.insert(banned.node_id.clone(), proof);
                }
                Some(Event::Unbanned(unbanned)) => {
                    if let Some(proof) = self.bans.remove(&unbanned.node_id) {
                        self.pardoned.extend(grounds(&proof));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The grounds of a ban, in a form that does not depend on how the evidence was assembled.
fn grounds(proof: &BanProof) -> impl Iterator<Item = Vec<u8>> {
    let (lie, accusations) = match &proof.kind {
        Some(Kind::Misbehaviour(lie)) => (lie.kind.as_ref(), Vec::new()),
        Some(Kind::Accusations(list)) => (None, list.accusations.clone()),
        // Silence has no evidence to pardon. Lifting the ban restores reputation instead.
        Some(Kind::Silence(_)) | None => (None, Vec::new()),
    };
    let vote = lie.and_then(|lie| match lie {
        misbehaviour::Kind::DoubleVote(double) => double.first.as_ref(),
        misbehaviour::Kind::MinorityVote(minority) => minority.dissent.as_ref(),
    });
    let lie = vote.and_then(|vote| {
        let (header, body) = parse::<VoteBody>(&vote.statement).ok()?;
        Some(format!("{} about {}", header.node_id, body.tx_id).into_bytes())
    });
    let accusations = accusations.into_iter().map(|signed| signed.statement);
    lie.into_iter().chain(accusations)
}
