//! Turns a generated plan into one in which the members order the log by PBFT.

use std::collections::{BTreeMap, BTreeSet};

use quorate_pbft::tolerated;

use super::Draw;
use crate::liars::LiarKind;
use crate::plan::{Act, Disk, Noise, Pbft, Shape, TimedAct};

/// As with the default settings, a ballot outlasts two view changes at the longest timeout, which is
/// 32 times the configured one. Otherwise the last ballot could rightly time out.
const VOTE_TIMEOUT_MS: u64 = 15_000;
const VIEW_TIMEOUTS_MS: [u64; 2] = [100, 200];

impl Draw {
    /// Chooses the settings. Only an unbounded plan has more faults than PBFT tolerates.
    pub(super) fn pbft(
        &mut self,
        shape: &mut Shape,
        liars: &mut BTreeMap<usize, LiarKind>,
        noise: &mut Noise,
    ) -> Pbft {
        shape.vote_timeout_ms = VOTE_TIMEOUT_MS;
        // A segment takes four hops and four writes, where another store needs one round trip.
        noise.frame_ms.1 = noise.frame_ms.1.min(100);
        noise.store_ms.1 = noise.store_ms.1.min(30);
        let (is_bounded, is_manual) = self.pick(&[(true, false), (true, true), (false, false)]);
        while is_bounded && liars.len() > tolerated(shape.nodes) {
            liars.pop_last();
        }
        for kind in liars.values_mut() {
            // The replicas of these two kinds equivocate.
            *kind = self.pick(&[*kind, *kind, LiarKind::Tamperer, LiarKind::Twin]);
        }
        Pbft {
            view_timeout_ms: self.pick(&VIEW_TIMEOUTS_MS),
            is_bounded,
            is_manual,
        }
    }

    /// Kills the first primaries in turn, and takes disks away.
    pub(super) fn pbft_faults(
        &mut self,
        pbft: Pbft,
        shape: &Shape,
        span_ms: u64,
        steps: &mut Vec<TimedAct>,
    ) {
        let primaries = (0..shape.nodes.min(2)).map(|node| (node, Disk::Unsynced));
        let loss = (self.node(shape), self.pick(&[Disk::Lost, Disk::Restored]));
        let mut at_ms = 0;
        for (node, disk) in primaries.chain([loss]) {
            at_ms += self.rng.u64(0..span_ms / 2);
            let down_ms = match disk {
                Disk::Restored => 2_000,
                _ => self.pick(&[1, 500, 2_000]),
            };
            let act = Act::Crash {
                node,
                effects: self.rng.u32(0..60),
                disk,
                down_ms,
            };
            steps.push(TimedAct { at_ms, act });
        }
        if !pbft.is_bounded && self.rng.bool() {
            for node in 0..self.rng.usize(1..=shape.nodes) {
                let act = Act::Crash {
                    node,
                    effects: self.rng.u32(0..60),
                    disk: Disk::Lost,
                    down_ms: 500,
                };
                steps.push(TimedAct { at_ms, act });
            }
        }
    }
}

/// Trims the changes of the rules, so that each committee tolerates its liars.
pub(super) fn trim_changes(
    nodes: usize,
    liars: &BTreeMap<usize, LiarKind>,
    steps: &mut [TimedAct],
) {
    let mut members: BTreeSet<_> = (0..nodes).collect();
    for step in steps {
        let Act::Rules {
            remove,
            renew,
            threshold,
            settings,
        } = &mut step.act
        else {
            continue;
        };
        renew.retain(|it| members.contains(it) || !liars.contains_key(it));
        members.extend(renew.iter());
        let staying = members.iter().filter(|it| !remove.contains(it));
        let lying = staying.clone().filter(|it| liars.contains_key(it));
        if lying.count() > tolerated(staying.count()) {
            remove.clear();
        }
        members.retain(|it| !remove.contains(it));
        *threshold = members.len().min(*threshold);
        if let Some(settings) = settings {
            settings.vote_timeout_ms += VOTE_TIMEOUT_MS;
        }
    }
}
