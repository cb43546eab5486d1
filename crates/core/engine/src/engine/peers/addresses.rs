//! Spreads the members' network addresses. Each node signs its own address with its node key, and
//! every node forwards new addresses. A node that knows one address therefore learns the others,
//! and a member that moves is found again.
//!
//! | event | action |
//! |---|---|
//! | The journal has a member's address. | Use it. |
//! | This node's boot generation is settled. | Sign this node's address and send it to all peers. |
//! | A stream is established, or a peer asks to resynchronise. | Send all known addresses. |
//! | A peer sends an address that is not newer than the known one. | Ignore it without verifying it. |
//! | A peer sends a newer address of a member. | Verify, store and forward it, and tell the driver. |
//! | A peer sends an invalid signature, or more addresses than there are members. | Accuse the sender. |
//!
//! Of two addresses by one member the one with the greater (generation, time) counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_protocol::statement::{self, AddressBody, SignedAddress};
use quorate_protocol::wire::{self, AccusationKind, SignedStatement, frame};
use quorate_protocol::{Address, NodeId, Rules};

use super::intake::Offence;
use crate::api::{Effect, Now, Record, StreamId};
use crate::engine::log::start::Phase;
use crate::engine::votes::outcomes::digest_of;
use crate::engine::{Engine, Pending, Timer};

/// The largest burst of new addresses that is accepted for one member.
const MOST_NEWS: u32 = 16;

/// After a burst, one more address is accepted in this many milliseconds. This keeps a member that
/// signs addresses continuously from loading the whole cluster.
const NEWS_EVERY_MS: u64 = 10_000;

/// New addresses are forwarded together, at most once in so many milliseconds for each member. One
/// frame for each address would make N³ frames when a cluster starts.
const FORWARD_MS_PER_MEMBER: u64 = 10;

/// How long to wait after signing failed, in milliseconds.
const SIGN_AGAIN_MS: u64 = 1_000;

/// What this engine knows of addresses.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// The boot generation for which the own address was signed, or is being signed.
    said_for: Option<u64>,
    /// When it may be signed again after it failed.
    again_mono: u64,
    own_signed: Option<SignedStatement>,
    known: BTreeMap<NodeId, Known>,
    /// The members whose addresses are still to be forwarded, with the streams that brought them.
    unforwarded: BTreeMap<NodeId, StreamId>,
    /// The earliest time for that.
    forward_mono: u64,
}

/// One member's address.
#[derive(Debug)]
struct Known {
    signed: SignedStatement,
    address: Address,
    order: (u64, u64),
    /// The rules under which the address was signed.
    rules: Arc<Rules>,
    /// A token bucket: how many more addresses are accepted, and when it was last refilled.
    news: u32,
    grown_mono: u64,
}

impl Addresses {
    /// Forgets the addresses that removed keys have signed, and schedules a new signature of this
    /// node's address.
    pub(crate) fn enter_epoch(&mut self, rules: &Rules) {
        // While the log is read again, the journal's addresses may be of a later epoch.
        self.known.retain(|node_id, known| {
            known.rules.epoch() > rules.epoch() || rules.keeps(&known.rules, node_id)
        });
        self.said_for = None;
        self.own_signed = None;
        self.unforwarded.clear();
    }
}

impl Engine {
    /// Loads the addresses from the journal, except those that are invalid under the current rules.
    /// The first effects report the loaded addresses to the driver.
    pub(crate) fn load_addresses(&mut self, kept: Vec<SignedStatement>) {
        let latest = self.config.rules.clone();
        for signed in kept {
            let open = |rules| {
                let opened = statement::open(&signed, Arc::as_ref(rules), self.verifier.as_ref());
                Some((rules, opened.ok()?))
            };
            if let Some((rules, opened)) = latest.history().find_map(open)
                && latest.keeps(rules, &opened.node_id)
                && !self.is_own(&opened.node_id)
                && self.is_newer(&opened.node_id, &opened.body)
            {
                self.know(opened, rules.clone());
            }
        }
    }

    /// Where members are reached, as far as this node has learned it from them,
    /// ascending by id.
    pub fn addresses(&self) -> impl Iterator<Item = (&NodeId, &Address)> {
        self.addresses
            .known
            .iter()
            .map(|(id, known)| (id, &known.address))
    }

    /// Signs the own address once the boot generation is settled, and again when the
    /// generation grows.
    pub(crate) fn announce(&mut self, now: Now) {
        let settled = matches!(self.phase, Phase::Booting | Phase::InService);
        let generation = self.generation;
        if !settled
            || self.addresses.said_for == Some(generation)
            || now.mono_ms < self.addresses.again_mono
        {
            return;
        }
        let Some(address) = self.config.advertises.clone() else {
            return;
        };
        self.addresses.said_for = Some(generation);
        let body = AddressBody {
            address,
            generation,
            time_ms: now.wall_ms,
        };
        let rules = self.state.rules().clone();
        self.sign(now, |_| Pending::SignAddress, &rules, &body);
    }

    pub(crate) fn address_signed(&mut self, now: Now, result: Result<SignedStatement, String>) {
        let Ok(signed) = result else {
            self.addresses.said_for = None;
            self.addresses.again_mono = now.mono_ms + SIGN_AGAIN_MS;
            return;
        };
        self.addresses.own_signed = Some(signed.clone());
        for id in self.peers.established() {
            self.pass_on(id, vec![signed.clone()]);
        }
    }

    /// Says all known addresses on an established stream.
    pub(crate) fn say_addresses(&mut self, id: StreamId) {
        let known = self.addresses.known.values();
        let known = known
            .filter(|known| known.rules == *self.state.rules())
            .map(|known| &known.signed);
        let own = self.addresses.own_signed.iter();
        let addresses: Vec<_> = own.chain(known).cloned().collect();
        if !addresses.is_empty() {
            let all = wire::Addresses { addresses };
            self.send(id, frame::Body::Addresses(all));
        }
    }

    /// Takes in what a peer says of addresses.
    pub(crate) fn heard_addresses(
        &mut self,
        now: Now,
        from: StreamId,
        said: &wire::Addresses,
    ) -> Result<(), Box<Offence>> {
        let members = self.state.rules().total();
        // There is at least one member.
        if said.addresses.len() > members {
            return Err(Box::new(Offence {
                kind: AccusationKind::Malformed,
                tx_id: None,
                subject_digest: digest_of(&said.addresses[0]),
                why: format!(
                    "the peer sent {} addresses, but there are only {members} members",
                    said.addresses.len()
                ),
            }));
        }
        for signed in &said.addresses {
            // Every peer repeats the same addresses, so verify only the new ones.
            let news = statement::parse::<AddressBody>(&signed.statement)
                .ok()
                .is_none_or(|(header, body)| self.is_news(now, &header.node_id, &body));
            if !news {
                continue;
            }
            let Some(opened) = self.open_peer::<AddressBody>(signed)? else {
                continue;
            };
            // Only what is signed under the rules in force is a member's for sure.
            let current = self.state.rules().is_member(&opened.node_id);
            if current && !self.is_own(&opened.node_id) && !self.state.is_banned(&opened.node_id) {
                self.took_news(now, &opened.node_id);
                self.persist(Record::Address {
                    node_id: opened.node_id.clone(),
                    signed: signed.clone(),
                });
                self.addresses
                    .unforwarded
                    .insert(opened.node_id.clone(), from);
                let at = self.addresses.forward_mono.max(now.mono_ms);
                self.timers.wake_by(Timer::Addresses, at);
                self.know(opened, self.state.rules().clone());
            }
        }
        Ok(())
    }

    fn is_newer(&self, node_id: &NodeId, body: &AddressBody) -> bool {
        let known = self.addresses.known.get(node_id);
        known.is_none_or(|known| known.order < body.order())
    }

    /// Whether the address is newer and its member is within the rate limit.
    fn is_news(&self, now: Now, node_id: &NodeId, body: &AddressBody) -> bool {
        let known = self.addresses.known.get(node_id);
        self.is_newer(node_id, body) && known.is_none_or(|known| known.allowance(now) > 0)
    }

    fn took_news(&mut self, now: Now, node_id: &NodeId) {
        if let Some(known) = self.addresses.known.get_mut(node_id) {
            let left = known.allowance(now);
            // Keep the progress towards the next token.
            let grown = (now.mono_ms.saturating_sub(known.grown_mono)) / NEWS_EVERY_MS;
            known.grown_mono = match left {
                MOST_NEWS => now.mono_ms,
                _ => known.grown_mono + grown * NEWS_EVERY_MS,
            };
            known.news = left.saturating_sub(1);
        }
    }

    /// Stores a verified address and tells the driver.
    fn know(&mut self, opened: SignedAddress, rules: Arc<Rules>) {
        let order = opened.body.order();
        let address = opened.body.address;
        self.out.push(Effect::Reach {
            node_id: opened.node_id.clone(),
            address: address.clone(),
        });
        let before = self.addresses.known.get(&opened.node_id);
        let news = before.map_or(MOST_NEWS, |known| known.news);
        let grown_mono = before.map_or(0, |known| known.grown_mono);
        let known = Known {
            rules,
            signed: opened.signed,
            address,
            order,
            news,
            grown_mono,
        };
        self.addresses.known.insert(opened.node_id, known);
    }

    /// Sends each peer the new addresses that came from other peers.
    pub(crate) fn forward_addresses(&mut self, now: Now) {
        let members = self.state.rules().total() as u64;
        self.addresses.forward_mono = now.mono_ms + members * FORWARD_MS_PER_MEMBER;
        let news = std::mem::take(&mut self.addresses.unforwarded);
        for id in self.peers.established() {
            let foreign = news.iter().filter(|(_, from)| **from != id);
            let known = foreign.filter_map(|(member, _)| self.addresses.known.get(member));
            let addresses = known.map(|known| known.signed.clone()).collect();
            self.pass_on(id, addresses);
        }
    }

    fn pass_on(&mut self, id: StreamId, addresses: Vec<SignedStatement>) {
        if !addresses.is_empty() && self.peers.has_room(id) {
            self.send(id, frame::Body::Addresses(wire::Addresses { addresses }));
        }
    }
}

impl Known {
    fn allowance(&self, now: Now) -> u32 {
        let grown = now.mono_ms.saturating_sub(self.grown_mono) / NEWS_EVERY_MS;
        let grown = u32::try_from(grown).unwrap_or(MOST_NEWS);
        self.news.saturating_add(grown).min(MOST_NEWS)
    }
}
