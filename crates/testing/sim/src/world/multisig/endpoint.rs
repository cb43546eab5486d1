//! Answers an engine from the model, through an endpoint that may lag, lie, or lose or refuse sends.

use quorate_engine::{ChainAnswer, ChainAsk};
use quorate_protocol::attempt::Draft;
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::log_message::Said;

use super::STALLED_MS;
use super::model::{Asker, FLOOD, OUTSIDE};
use crate::liars::LiarKind;
use crate::plan::Way;
use crate::world::World;

/// How many blocks a lagging endpoint is behind.
const BEHIND: u64 = 3;

/// How often the spoilers of one schedule lie.
const MOST_LIES: usize = 40;

impl World {
    /// Answers an engine. Returns `None` if the endpoint or the key is unavailable.
    pub(in crate::world) fn multisig_answer(
        &mut self,
        place: usize,
        ask: ChainAsk,
    ) -> Option<ChainAnswer> {
        let member = self.places[place].member;
        match &ask {
            ChainAsk::Sign(_) if self.faults.keys_away(member, self.now) => return None,
            ChainAsk::Sign(attempt) => {
                return self.sign_attempt(place, attempt).map(ChainAnswer::Signed);
            }
            _ if self.faults.chain_away(member, self.now) => return None,
            ChainAsk::Plan(work) => {
                self.multisig.as_mut()?.works.insert(place, work.clone());
            }
            _ => {}
        }
        let price = self.estimate(member)?;
        let (own, machine) = (self.multisig.as_mut()?, &self.places[place]);
        let astray = |way| self.faults.astray(member, way, self.now);
        let asker = Asker {
            place,
            node_id: &machine.node_id,
            work: own.works.get(&place)?,
            now_ms: self.now,
            height: own
                .chain
                .height()
                .saturating_sub(BEHIND * u64::from(astray(Way::Lags))),
            lie: astray(Way::Lies).then_some(self.plan.seed ^ (self.now / 5_000)),
            is_spoiler: self.plan.liars.get(&member) == Some(&LiarKind::Spoiler),
            price,
            ceilings: own.trustees[member].ceilings,
            market: own.market,
        };
        match ask {
            ChainAsk::Look { reservation, hint } => own
                .chain
                .look(&asker, &reservation, hint.concluded.is_some())
                .map(ChainAnswer::Seen),
            ChainAsk::Deliver(delivery) => {
                let chain = asker.work.rules.settlement().attempts()?;
                let state = machine.engine()?.state();
                let attempt = state.attempts().iter().rfind(|it| {
                    (it.draft.nonces.start..=it.draft.nonces.end).contains(&delivery.nonce)
                        && it.is_complete()
                        && it.concerns(asker.node_id)
                        && chain.assemble(it).as_ref() == Some(&delivery.call)
                })?;
                let content = &own.candidates.get(&attempt.built.id)?.content;
                let has_hidden_rival = own.candidates.iter().any(|(id, it)| {
                    attempt
                        .cancelled
                        .iter()
                        .any(|nonce| it.attempt.pays(*nonce))
                        && it.attempt.slot() == attempt.slot()
                        && it.attempt.is_complete()
                        && state.attempt(id).is_none_or(|logged| !logged.is_complete())
                        && (content.fee < it.content.fee + content.fee_at(1_000)
                            || content.price() <= it.content.price())
                });
                let candidate = own.candidates.get_mut(&attempt.built.id)?;
                let (is_refused, is_lost) = (astray(Way::Refuses), astray(Way::Idles));
                let answer = match () {
                    () if is_refused => Sent::Failed("HTTP 503".into()),
                    () if is_lost || asker.is_spoiler => Sent::Held,
                    () if candidate.content.price() < own.trustees[member].minimum => {
                        Sent::TooCheap("below the endpoint's minimum".into())
                    }
                    () => own.chain.relay(own.market, candidate, &delivery.call),
                };
                candidate.is_public = true;
                candidate.was_held |= answer.is_in_mempool();
                let is_kept_out = has_hidden_rival && matches!(answer, Sent::RivalHeld(_));
                candidate.is_outbid |=
                    is_kept_out || matches!(&answer, Sent::RivalHeld(why) if why == OUTSIDE);
                let (trustee, is_cheap) = (
                    &mut own.trustees[member],
                    matches!(answer, Sent::TooCheap(_)),
                );
                if is_cheap {
                    trustee.refused_price = trustee.refused_price.max(candidate.content.price());
                }
                let is_stalled = self.now > candidate.signed_ms + STALLED_MS;
                let situations = [
                    ("sends are refused for 20 s", is_stalled && is_refused),
                    ("sends are lost for 20 s", is_stalled && is_lost),
                    (
                        "blocks are empty for 20 s",
                        is_stalled && own.market.is_empty,
                    ),
                    ("a cancellation meets a hidden rival", is_kept_out),
                    ("a send is too cheap", is_cheap),
                    ("a send meets a rival", matches!(answer, Sent::RivalHeld(_))),
                    (
                        "a send is no longer valid",
                        !is_refused && matches!(answer, Sent::Failed(_)),
                    ),
                ];
                own.chain.sent(&asker, attempt.built.id, answer);
                self.reach(situations);
                (!self.chance(self.plan.noise.chain_lost)).then_some(ChainAnswer::Delivered)
            }
            _ => {
                let mut plan = own.chain.plan(&asker);
                if asker.is_spoiler {
                    plan.sign.clear();
                    let honest = own.rng.choice(std::mem::take(&mut plan.propose));
                    // Some lies are kept for the end of a long schedule.
                    if own.spoiled < MOST_LIES.min(10 + self.now as usize / 2_000)
                        && let Some(drafts) = own.chain.spoil(&asker, &mut own.rng, honest)
                    {
                        own.spoiled += 1;
                        let first = own.spoiled as u64 * FLOOD;
                        self.propose_all(place, first, drafts);
                    }
                }
                Some(ChainAnswer::Planned(plan))
            }
        }
    }

    /// The price that a member's endpoint reports.
    fn estimate(&mut self, member: usize) -> Option<u64> {
        let (is_honest, own) = (!self.is_liar_member(member), self.multisig.as_mut()?);
        let (trustee, market) = (&mut own.trustees[member], own.market);
        // Assumption `progress`: estimates differ by less than twice, and the operator of a node that
        // never sends tells it what the mempools demand.
        let is_told = self.calm && self.plan.shape.submitters < self.plan.shape.nodes;
        let percent = if self.calm {
            trustee.percent.clamp(80, 150)
        } else {
            trustee.percent
        };
        let price = percent.saturating_mul(if is_told {
            market.demanded()
        } else {
            market.price
        }) / 100;
        trustee.highest_price = price.max(trustee.highest_price);
        trustee.has_guessed |= price == 0;
        own.highest_price = own
            .highest_price
            .max(market.demanded())
            .max(trustee.minimum)
            .max(price * u64::from(is_honest));
        Some(price)
    }

    fn propose_all(&mut self, place: usize, first: u64, drafts: Vec<Draft>) {
        let machine = &self.places[place];
        let cluster = &self.store.views[machine.view].branch.cluster;
        let said = (first..)
            .zip(drafts)
            .map(|(number, it)| Said::Attempt(cluster.attempt(machine.member, number, it)));
        self.log_compose(place, said.collect(), self.wall(place), 1);
    }
}
