//! Connects a world to the model of Bitcoin, Cosmos or Solana, and records what each mined transaction
//! means for the nonces. Every chain signature is public at once, and the liars add their own, so a
//! block may take an attempt that was replaced or that the replicated log never completed.
//!
//! `model` says what each chain must provide, and `endpoint` answers the engines.

mod bitcoin;
mod cosmos;
mod endpoint;
mod model;
mod solana;

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use quorate_ethereum_rules::ChainAddress;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Attempt, AttemptId, Ceilings, Work};
use quorate_protocol::wire::ChainKind;

use super::World;
use super::chain::{Change, Mined};
use crate::calls;
use crate::liars::LiarKind;
use crate::plan;
pub(crate) use model::{Candidate, Content};
use model::{Candidates, Market, Model};

/// A transaction that is still sent after this time counts as stalled.
const STALLED_MS: u64 = 20_000;

/// Ceilings that no honest attempt reaches.
pub(super) const GENEROUS: Ceilings = Ceilings {
    max_fee: 50_000_000,
    max_daily_fees: 500_000_000,
};

/// A member's settings, and what its endpoint has ever told it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Trustee {
    /// Its estimate, as a percentage of the market's price.
    pub(super) percent: u64,
    pub(crate) ceilings: Ceilings,
    /// The price that its endpoint demands, beside that of all mempools.
    pub(super) minimum: u64,
    pub(crate) highest_price: u64,
    /// Whether it has lacked an estimate.
    pub(crate) has_guessed: bool,
    /// The highest price that a mempool has refused as too cheap.
    pub(crate) refused_price: u64,
}

/// The chain, and all that the world knows about it.
pub(crate) struct Multisig {
    pub(crate) chain: Box<dyn Model>,
    pub(crate) candidates: Candidates,
    pub(crate) trustees: Vec<Trustee>,
    pub(super) market: Market,
    /// The highest price that blocks have demanded, or that an honest member's endpoint has reported.
    pub(crate) highest_price: u64,
    /// Until when blocks are empty, and until when no new account can be verified.
    pub(super) empty_ms: u64,
    pub(super) unverified_ms: u64,
    /// The nonces that the best chain has executed.
    pub(super) done: Vec<Mined>,
    /// When a final transaction was last undone.
    pub(super) broken_ms: Option<u64>,
    /// Whether a final root or handover was undone.
    pub(super) is_uprooted: bool,
    /// What each process last asked a plan for.
    works: BTreeMap<usize, Arc<Work>>,
    /// How often the spoilers have lied.
    spoiled: usize,
    rng: Rng,
}

impl Multisig {
    /// Returns `None` unless the rules pay through attempts.
    pub(super) fn new(rules: &Rules, seed: u64) -> Option<Self> {
        let chain: Box<dyn Model> = match rules.chain().kind() {
            ChainKind::Bitcoin => Box::new(bitcoin::Bitcoin::new(rules)?),
            ChainKind::Cosmos => Box::new(cosmos::Cosmos::new(rules)),
            ChainKind::Solana => Box::new(solana::Solana::new(rules)),
            _ => return None,
        };
        let trustee = Trustee {
            percent: 120,
            ceilings: GENEROUS,
            ..Trustee::default()
        };
        Some(Self {
            market: Market {
                price: chain.usual_price(),
                ..Market::default()
            },
            chain,
            candidates: BTreeMap::new(),
            trustees: vec![trustee; rules.total()],
            highest_price: 0,
            empty_ms: 0,
            unverified_ms: 0,
            done: Vec::new(),
            broken_ms: None,
            is_uprooted: false,
            works: BTreeMap::new(),
            spoiled: 0,
            rng: Rng::with_seed(seed ^ 0x0062_7463),
        })
    }

    /// The starting point from which an executed nonce descends.
    pub(crate) fn root_of(&self, mined: &Mined) -> Option<&str> {
        Some(
            &self
                .candidates
                .get(&*mined.tx_hash)?
                .attempt
                .rules
                .chain()
                .start,
        )
    }

    /// Whether a future block could take a signed attempt that pays this nonce.
    pub(crate) fn may_pay(&self, nonce: u64) -> bool {
        self.candidates
            .values()
            .any(|it| it.attempt.pays(nonce) && self.chain.may_execute(it, &self.candidates))
    }

    pub(super) fn reorganise(
        &mut self,
        rules: &Arc<Rules>,
        depth: u32,
        lost: bool,
        now: u64,
    ) -> Vec<Change> {
        let Some((from, finals)) = self.chain.reorganise(depth, lost) else {
            return Vec::new();
        };
        for id in finals {
            self.broken_ms = Some(now);
            self.is_uprooted |= self
                .candidates
                .get(&id)
                .is_some_and(|it| it.attempt.is_handover)
                || rules.history().any(|it| bitcoin::has_root_in(it, id));
        }
        let kept = self.done.partition_point(|it| it.block < from);
        self.done.drain(kept..).rev().map(Change::Undone).collect()
    }

    /// Any attempt that has t signatures, and that the next block could take.
    fn any_complete(&mut self) -> Option<AttemptId> {
        let open = self
            .candidates
            .values()
            .filter(|it| it.is_public && it.attempt.is_complete() && self.chain.is_next(it));
        Some(self.rng.choice(Vec::from_iter(open))?.attempt.built.id)
    }

    /// A liar offers such an attempt to the mempool, where it can keep the nodes' own choice out.
    fn plant_rival(&mut self) -> Option<()> {
        let it = self
            .any_complete()
            .and_then(|id| self.candidates.get(&id))?;
        let bytes = it
            .attempt
            .rules
            .settlement()
            .attempts()?
            .assemble(&it.attempt)?;
        self.chain.relay(self.market, it, &bytes);
        Some(())
    }

    /// Each level triples the market's price.
    pub(super) fn set_fee(&mut self, level: u32) {
        self.market.price = self.chain.usual_price() * 3u64.pow(level.min(4));
    }

    pub(super) fn die(&mut self, place: usize) {
        self.works.remove(&place);
        self.chain.forget(place);
    }
}

impl World {
    /// Makes the next block.
    pub(super) fn mine(&mut self) -> Option<()> {
        let own = self.multisig.as_mut()?;
        own.market.is_empty = !self.calm && self.now < own.empty_ms;
        // Such a spoiler ends an outage of the honest endpoints, so only every second schedule has it.
        let is_spoiled =
            self.plan.seed % 2 == 1 && self.plan.liars.values().any(|it| *it == LiarKind::Spoiler);
        if is_spoiled && !self.calm && self.plan.chain != plan::ChainKind::Solana {
            own.plant_rival();
        }
        let has_private = own.rng.u32(0..1_000) < self.plan.noise.anybody && !self.calm;
        let private = has_private.then(|| own.any_complete()).flatten();
        let private = private.and_then(|it| own.candidates.get(&it));
        for (id, succeeded) in own.chain.mine(own.market, private, &own.candidates) {
            self.executed(id, succeeded);
        }
        Some(())
    }

    fn executed(&mut self, id: AttemptId, succeeded: bool) -> Option<()> {
        let is_halted = self.is_halted();
        let own = self.multisig.as_mut()?;
        let (it, block) = (own.candidates.get(&id)?, own.chain.height());
        let mined = |it: &Mined| Mined {
            block,
            succeeded,
            payee: it.payee.filter(|_| succeeded),
            ..it.clone()
        };
        let all = Vec::from_iter(it.effects.iter().map(mined));
        own.done.extend(all.clone());
        let logged = self.store.views[0].state().attempt(&id);
        let rivals = || {
            own.candidates.values().filter(|other| {
                other.attempt.slot() == it.attempt.slot() && other.attempt.is_complete()
            })
        };
        let is_cheaper =
            |other: &Candidate| other.content.price() * 11 / 10 < own.market.demanded();
        let has_stalled = rivals().any(|it| self.now > it.signed_ms + STALLED_MS);
        let moves_tokens = it
            .content
            .outputs
            .iter()
            .any(|(address, _)| calls::token_owner(address).is_some());
        let cancels_handover = it.attempt.cancelled.iter().any(|nonce| {
            let tx_id = self.store.views[0].state().reserved_for(*nonce);
            tx_id.is_some_and(|tx_id| tx_id.is_rules())
        });
        let has_tokens = own.chain.tokens(&it.attempt.rules).held > 0;
        let meets_hidden_price = own.market.landing > own.highest_price * 5 / 2
            && it.content.price() >= own.market.landing;
        let situations = [
            ("tokens are paid", moves_tokens && !it.attempt.is_handover),
            (
                "tokens are handed over",
                moves_tokens && it.attempt.is_handover,
            ),
            ("a handover is cancelled", cancels_handover),
            (
                "a handover with tokens is cancelled",
                cancels_handover && has_tokens,
            ),
            (
                "a cancellation is executed during a pause",
                is_halted && !it.attempt.cancelled.is_empty(),
            ),
            (
                "a stalled payment costs the usual fee",
                has_stalled && it.content.fee <= it.content.fee_at(own.highest_price),
            ),
            (
                "several payments are cancelled together",
                it.attempt.cancelled.len() > 1,
            ),
            ("a handover is executed", it.attempt.is_handover),
            (
                "a given-up payment is made",
                logged.is_some_and(|logged| !self.store.views[0].state().still_wants(logged)),
            ),
            ("a small fee meets a hidden price", meets_hidden_price),
            (
                "a later payment needs a small fee too",
                meets_hidden_price && it.attempt.draft.nonces.start > 0,
            ),
            (
                "a privately completed attempt is executed",
                logged.is_some_and(|it| !it.is_complete()),
            ),
            (
                "a replacement meets a higher price",
                !is_cheaper(it) && rivals().any(is_cheaper),
            ),
        ];
        self.reach(situations);
        all.into_iter()
            .for_each(|it| self.tell_change(&Change::Mined(it)));
        Some(())
    }

    /// Notes the situations that have occurred.
    pub(super) fn reach<const N: usize>(&mut self, situations: [(&'static str, bool); N]) {
        self.reached.extend(
            situations
                .into_iter()
                .filter_map(|(name, holds)| holds.then_some(name)),
        );
    }

    /// A machine's chain key signs an attempt.
    fn sign_attempt(&mut self, place: usize, attempt: &Attempt) -> Option<Vec<u8>> {
        let id = attempt.built.id;
        if !self.multisig()?.candidates.contains_key(&id) {
            let candidate = self.candidate(place, attempt.clone())?;
            self.multisig.as_mut()?.candidates.insert(id, candidate);
        }
        let is_paused = self.is_paused(place);
        self.reach([
            (
                "a liar's attempt is signed",
                self.is_liar_id(&attempt.by) && !self.is_liar(place),
            ),
            (
                "a paused node signs a cancellation",
                is_paused && !attempt.cancelled.is_empty(),
            ),
            (
                "a paused node signs a chosen payment",
                is_paused && !attempt.only_cancels(),
            ),
        ]);
        let machine = &self.places[place];
        let signatures = machine.keys.sign_attempt(machine.member, attempt);
        if attempt.rules.keeps(machine.keys.rules(), &machine.node_id) {
            let known = &mut self.multisig.as_mut()?.candidates.get_mut(&id)?.attempt;
            known
                .signatures
                .insert(machine.node_id.clone(), signatures.clone());
        }
        Some(signatures)
    }

    fn candidate(&self, place: usize, mut attempt: Attempt) -> Option<Candidate> {
        let (state, then) = (
            self.places[place].engine()?.state(),
            self.cluster.under(&attempt.rules),
        );
        for liar in self.plan.liars.keys().copied() {
            let (name, signatures) = (then.node_id(liar), then.sign_attempt(liar, &attempt));
            // On Solana, only the members that a transaction names can sign it.
            if attempt.rules.is_member(&name)
                && (!attempt.is_paid_by_proposer()
                    || attempt.rules.settlement().attempts()?.verifies(
                        &attempt,
                        &name,
                        &signatures,
                    ))
            {
                attempt.signatures.insert(name, signatures);
            }
        }
        let content = self.multisig()?.chain.read(&attempt)?;
        let mut outputs = content.outputs.clone();
        // One transaction can make payments and also cancel a handover. Only an output beside those
        // payments moves the account.
        let payments = Vec::from_iter(attempt.draft.nonces.clone().filter_map(|nonce| {
            calls::output(
                state
                    .observable(state.reserved_for(nonce)?)?
                    .value
                    .as_ref()?,
            )
        }));
        let hands_over = content
            .outputs
            .iter()
            .any(|output| !payments.contains(output));
        let effect = |nonce| {
            let ballot = state.observable(state.reserved_for(nonce)?)?;
            let paid =
                calls::output(ballot.value.as_ref()?).filter(|it| content.outputs.contains(it));
            let cancels = paid.is_none() && !(ballot.tx_id.is_rules() && hands_over);
            Some(Mined {
                nonce,
                payload: if cancels {
                    Vec::new()
                } else {
                    ballot.reservation.as_ref()?.payload.clone()
                },
                tx_hash: attempt.built.id.into(),
                succeeded: true,
                block: 0,
                foreign: cancels,
                payee: paid.and_then(|it| {
                    ChainAddress::try_from(&blake3::hash(&it.0).as_bytes()[..20]).ok()
                }),
                outputs: std::mem::take(&mut outputs),
            })
        };
        Some(Candidate {
            effects: attempt
                .draft
                .nonces
                .clone()
                .map(effect)
                .collect::<Option<_>>()?,
            is_public: !attempt.is_paid_by_proposer() || self.is_liar_id(&attempt.by),
            is_outbid: false,
            was_held: false,
            signed_ms: self.now,
            attempt,
            content,
        })
    }
}
