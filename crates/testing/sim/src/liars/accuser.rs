//! This liar falsely accuses honest trustees, both to peers and in the replicated log, and requests
//! bans with only its own accusations. All accusers start with the same victim, so that their
//! accusations add up.
//!
//! Expected result: each accusation is recorded and counts once. Fewer than t accusers cannot ban a
//! trustee or lower its reputation, however often they repeat themselves.

use quorate_protocol::statement::AccusationBody;
use quorate_protocol::wire::{self, AccusationKind, SignedStatement};
use quorate_protocol::{NodeId, TxId};
use quorate_testkit::ops;

use super::{Budget, Cue, Liar, Lie, Stage, batch};

const KINDS: [AccusationKind; 3] = [
    AccusationKind::InvalidSignature,
    AccusationKind::Malformed,
    AccusationKind::Operator,
];

/// The liar that makes false accusations.
#[derive(Debug, Default)]
pub(super) struct Accuser {
    /// Accusations made so far.
    made: usize,
    budget: Budget<200>,
}

impl Liar for Accuser {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let lies = match cue {
            Cue::Start => self.accuse(stage, None),
            Cue::Asked { tx_id, .. } => self.accuse(stage, Some(tx_id)),
            // To its face.
            Cue::Met { peer } => vec![Lie::Say {
                to: peer.clone(),
                body: said(vec![accusation(stage, peer, KINDS[0], None)]),
            }],
            _ => Vec::new(),
        };
        self.budget.of(lies)
    }
}

impl Accuser {
    /// Accuses the next one of the next thing.
    fn accuse(&mut self, stage: &Stage<'_>, tx_id: Option<&TxId>) -> Vec<Lie> {
        let others: Vec<_> = stage.others().collect();
        if others.is_empty() {
            return Vec::new();
        }
        let (turn, place) = (self.made / others.len(), self.made % others.len());
        self.made += 1;
        let (victim, kind) = (others[place], KINDS[turn % KINDS.len()]);
        let own = accusation(stage, victim, kind, tx_id.cloned());
        let mut lies = stage.to_all(&said(vec![own.clone()]));
        lies.push(stage.propose(ops::accuse(own.clone())));
        // Its own accusation t times, and together with too few accusations by others.
        let t = stage.rules.threshold();
        lies.push(stage.propose(ops::ban_accused(victim, vec![own.clone(); t])));
        let member = stage.state.and_then(|state| state.member(victim));
        if let Some(member) = member {
            let mut all = member.accusations.clone();
            all.remove(stage.me);
            let mut all: Vec<_> = all
                .into_values()
                .map(|of| (of.node_id, of.signed))
                .collect();
            all.push((stage.me.clone(), own));
            all.sort_by(|a, b| a.0.cmp(&b.0));
            let all = all.into_iter().map(|(_, signed)| signed).collect();
            lies.push(stage.propose(ops::ban_accused(victim, all)));
        }
        lies
    }
}

fn accusation(
    stage: &Stage<'_>,
    accused: &NodeId,
    kind: AccusationKind,
    tx_id: Option<TxId>,
) -> SignedStatement {
    stage.state(&AccusationBody {
        accused: accused.clone(),
        kind,
        tx_id,
        subject_digest: *blake3::hash(accused.as_str().as_bytes()).as_bytes(),
        time_ms: stage.now_ms,
    })
}

fn said(accusations: Vec<SignedStatement>) -> wire::frame::Body {
    batch(wire::Batch {
        accusations,
        ..wire::Batch::default()
    })
}
