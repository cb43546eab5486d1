//! A transaction id is paid at most once, however many tries its requests need. This needs the
//! assumptions `trustees` and `upgraded`. Under the assumption `progress`, a request that t honest
//! trustees approve does not expire unpaid.
//!
//! No request is released during a change of rules. On Solana, a liar or a node that offers too low a
//! fee can delay the handover and each payment before it. That time does not count, up to [`DELAY_MS`]
//! for each such node and transaction.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::ballot::is_final;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{Request, RequestState};
use quorate_protocol::{NodeId, TxId};

use super::is_binding;
use super::liveness::is_asked;
use crate::calls;
use crate::plan::account::AccountAct;
use crate::plan::{Act, ChainKind};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// How long after the faults an approved request may stay unpaid.
const PAID_WITHIN_MS: u64 = 50_000;

/// How long one node can delay a payment or a handover on Solana.
const DELAY_MS: u64 = 30_000;

/// From this try on, the wait before the next one can be longer than [`PAID_WITHIN_MS`].
const SLOW_TRY: usize = 3;

/// A request is paid once.
#[derive(Default)]
pub(super) struct Single {
    requested: BTreeSet<TxId>,
    /// The payloads that any branch has reserved for the tries of each id.
    payloads: BTreeMap<TxId, BTreeSet<Vec<u8>>>,
    /// When a change of rules last lowered the threshold or added a member, or was under way on Solana.
    /// A request may have been ready for its release only since then.
    ready_ms: u64,
    /// Until when nodes can delay the change that is under way on Solana.
    delayed_until_ms: Option<u64>,
}

impl Invariant for Single {
    fn name(&self) -> &'static str {
        "single"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Mined]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let entry = match what {
            Happening::Entry { entry, .. } => entry,
            Happening::Mined(_) => return self.ends(world),
            _ => return Ok(()),
        };
        if let Some(until_ms) = self.delayed_until_ms {
            self.ready_ms = self.ready_ms.max(world.now_ms().min(until_ms));
        }
        let is_changing = world.plan().chain == ChainKind::Solana
            && world.store().views()[0].state().changing().is_some();
        self.delayed_until_ms = is_changing.then(|| {
            self.delayed_until_ms
                .unwrap_or_else(|| delayed_until_ms(world))
        });
        for event in &entry.events {
            if let Some(Event::RulesChanged(_)) = &event.event
                && let Some(before) = world.rules().previous()
                && (before.threshold() > world.rules().threshold() || has_new_member(world))
            {
                self.ready_ms = world.now_ms();
            }
            if let Some(Event::Reserved(it)) = &event.event
                && let Ok(tx_id) = TxId::new(&event.tx_id)
            {
                let payload = it.reservation.iter().map(|it| it.payload.clone());
                self.payloads
                    .entry(tx_id.user_id())
                    .or_default()
                    .extend(payload);
            }
            if let Some(Event::RequestChanged(changed)) = &event.event {
                self.requested.extend(TxId::new(&event.tx_id));
                changed
                    .request
                    .iter()
                    .try_for_each(|it| in_time(world, it, self.ready_ms))?;
            }
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        if !is_binding(world) {
            return Ok(());
        }
        for (tx_id, payloads) in self
            .payloads
            .iter()
            .filter(|it| self.requested.contains(it.0))
        {
            let paid = world.mined().filter(|mined| match world.safe() {
                Some(_) => mined.payee == Some(calls::payee(tx_id)),
                None => mined.succeeded && payloads.contains(&mined.payload),
            });
            if let times @ 2.. = paid.count() {
                return Err(format!("{tx_id} is paid {times} times"));
            }
        }
        Ok(())
    }
}

fn has_new_member(world: &World) -> bool {
    let rules = world.rules();
    rules.previous().is_some_and(|before| {
        let mut members = rules.members();
        members.any(|member| before.member(&member.node_id).is_none())
    })
}

/// Until when nodes can delay a change that begins now. Only reserved payments come before it.
fn delayed_until_ms(world: &World) -> u64 {
    let ballots = world.store().views()[0].state().ballots();
    let payments = ballots
        .filter(|it| !it.tx_id.is_rules() && it.reservation.is_some() && !is_final(it.state));
    let mut nodes = BTreeSet::from_iter(world.plan().liars.keys().copied());
    for step in &world.plan().steps {
        if let Act::Account(AccountAct::Terms { node, percent, .. }) = step.act
            && percent < 100
        {
            nodes.insert(node);
        }
    }
    let delays = ((payments.count() + 1) * nodes.len()) as u64;
    world.now_ms().max(world.plan().calm_ms) + delays * DELAY_MS
}

/// Whether another value under the same id can have t approvals too, which needs 2t ≤ N. Only one of
/// the two is released, so a liar among its approvers can hold up both.
fn may_have_rival(world: &World, request: &Request) -> bool {
    let values = world.plan().steps.iter().filter_map(|step| match step.act {
        Act::Request { tx, of, .. } if tx.id().as_str() == request.tx_id => Some(of),
        _ => None,
    });
    2 * world.rules().threshold() <= world.rules().total()
        && values.collect::<BTreeSet<_>>().len() > 1
}

fn in_time(world: &World, request: &Request, ready_ms: u64) -> Result<(), String> {
    let is_honest = |name: &&String| NodeId::new(name).is_ok_and(|it| !world.is_liar_id(&it));
    let is_neglected = request.state() == RequestState::Expired
        && world.now_ms() > world.plan().calm_ms.max(ready_ms) + PAID_WITHIN_MS
        && request.tries.len() < SLOW_TRY
        && request.approved_by.iter().filter(is_honest).count() >= world.rules().threshold();
    match is_neglected && is_asked(world) && !may_have_rival(world, request) {
        true => Err(format!(
            "{} expires unpaid, although t honest trustees approve it",
            request.tx_id
        )),
        false => Ok(()),
    }
}
