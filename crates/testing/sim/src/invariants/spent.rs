//! Apart from fees, money leaves the account only as a payment that t trustees have voted for, or to the
//! account of decided rules. On Cosmos and Solana, every honest signer of a handover has verified that
//! account since the decision. On Bitcoin the address itself proves the keys.
//!
//! Under the assumption `endpoints`, a handover leaves only the tokens that arrive after its decision.
//!
//! This needs the assumption `owners`. `once` checks that no payment is made twice.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Effect, Event, Verification};
use quorate_ethereum_rules::Call;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{BallotState, BoardEvent, board_event};
use quorate_protocol::{NodeId, TxId, Value};

use crate::calls::{self, Output};
use crate::plan::ChainKind;
use crate::world::World;
use crate::world::chain::Mined;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Spent {
    /// The payments and the new accounts that any branch has decided.
    payments: BTreeSet<Output>,
    accounts: BTreeSet<Vec<u8>>,
    /// For the payload of each handover with tokens, what the old account had received at its decision.
    received: BTreeMap<Vec<u8>, u64>,
    /// Who has verified which account.
    verified: BTreeSet<(NodeId, Vec<u8>)>,
}

impl Invariant for Spent {
    fn name(&self) -> &'static str {
        "spent"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Believed, Sort::OtherEvent, Sort::Mined]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            _ if !world.has_owners() => {}
            Happening::Entry { view, entry } => {
                for event in &entry.events {
                    self.follow(world, Some(world.store().views()[*view].state()), event);
                }
            }
            // A lying store may show t nodes a different log from the one that it keeps.
            Happening::Effect {
                place,
                effect: Effect::Believed { entries, .. },
            } if !super::honest_store(world) => {
                for event in entries.iter().flat_map(|it| &it.events) {
                    self.follow(
                        world,
                        world.places()[*place].engine().map(|it| it.state()),
                        event,
                    );
                }
            }
            Happening::Event {
                place,
                event: Event::Destination(it, Verification::Right(_)),
            } if it.state == BallotState::Submitted => {
                let address = world.multisig().map(|own| own.chain.address(&it.rules));
                self.verified
                    .extend(address.map(|it| (world.node_id(*place).clone(), it)));
            }
            Happening::Mined(mined)
                if mined.succeeded && !(mined.foreign && world.safe().is_some()) =>
            {
                if let Some(left @ 1..) = self.tokens_left(world, mined) {
                    return Err(format!("the handover leaves {left} tokens behind"));
                }
                let mut others = mined
                    .outputs
                    .iter()
                    .filter(|it| !self.payments.contains(*it));
                if let Some((_, amount)) = others.find(|it| !self.is_successor(world, mined, &it.0))
                {
                    return Err(format!(
                        "nonce {} moves {amount}, but not as a decided payment or to a verified account",
                        mined.nonce
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Spent {
    fn follow(
        &mut self,
        world: &World,
        state: Option<&LogState>,
        event: &BoardEvent,
    ) -> Option<()> {
        let Some(board_event::Event::Reserved(reserved)) = &event.event else {
            return None;
        };
        let (tx_id, value) = (
            TxId::new(&event.tx_id).ok()?,
            Value::try_from(reserved.value.as_ref()?).ok()?,
        );
        if tx_id.is_rules() {
            let chain = &world.multisig()?.chain;
            let next = &state?.proposal(&tx_id)?.rules;
            self.accounts.insert(chain.address(next));
            if next
                .chain()
                .handover_assets
                .contains(&calls::MINT.to_string())
            {
                let received = chain.tokens(next.previous()?).received;
                self.received.entry(next.handover()?).or_insert(received);
            }
        } else if world.safe().is_none() {
            self.payments.insert(calls::output(&value)?);
        } else if let Ok(call) = Call::read(&value) {
            self.payments.insert((
                call.to.0.into(),
                call.amount.0.try_into().unwrap_or(u64::MAX),
            ));
        } else {
            self.payments.insert((
                calls::payee(&tx_id.user_id()).0.into(),
                calls::batch_amount(&value)?,
            ));
        }
        Some(())
    }

    /// What a handover has left of the tokens that it had to move.
    fn tokens_left(&self, world: &World, mined: &Mined) -> Option<u64> {
        let at_decision = self.received.get(&mined.payload)?;
        let own = world.multisig()?;
        let tokens = own
            .chain
            .tokens(&own.candidates.get(&*mined.tx_hash)?.attempt.rules);
        let late = tokens.received - at_decision;
        world
            .sees_clearly()
            .then_some(tokens.held.saturating_sub(late))
    }

    fn is_successor(&self, world: &World, mined: &Mined, address: &[u8]) -> bool {
        let address = calls::token_owner(address).unwrap_or(address);
        let signed = world
            .multisig()
            .and_then(|it| it.candidates.get(&*mined.tx_hash));
        let mut signers = signed
            .into_iter()
            .flat_map(|it| it.attempt.signatures.keys());
        self.accounts.contains(address)
            && (world.plan().chain == ChainKind::Bitcoin
                || signers.all(|it| {
                    world.is_liar_id(it) || self.verified.contains(&(it.clone(), address.into()))
                }))
    }
}
