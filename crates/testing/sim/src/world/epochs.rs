//! Simulates changes of the rules. The trustees propose and vote, and the machines get their new
//! keys when an epoch begins. Every removed key is treated as stolen, and a member writes the
//! thief's statements to the replicated log.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_engine::{Engine, Event, OperatorAct, PROTOCOL_VERSION};
use quorate_ethereum_rules::SafeRules as _;
use quorate_protocol::ballot::{Ballot, is_aborted};
use quorate_protocol::proof::rules_value;
use quorate_protocol::state::WITH_SETTINGS;
use quorate_protocol::wire::BallotState;
use quorate_protocol::{Choice, NodeId, Rules, TxId};
use quorate_testkit::{Cluster, FakeVerifier, ops};

use super::net::REDIAL_MS;
use super::operators::waiting;
use super::{Due, World};
use crate::calls::MINT;
use crate::plan::account::AccountAct;
use crate::plan::{Act, ChainKind, Disk, Handed};
use crate::tx::Tx;

/// How often the trustees look how far their change has come.
const LOOK_MS: u64 = 500;

#[derive(Default)]
pub(super) struct Epochs {
    /// Each an [`Act::Rules`]; the first is under way.
    wanted: VecDeque<Act>,
    /// A new starting point, which goes before those changes.
    pub(super) start: Option<String>,
    /// The rules that the trustees want now. They are kept, because deriving an account is slow.
    next: Option<Arc<Rules>>,
    /// The salt of the next account on Solana.
    salt: u64,
    looking: bool,
    /// Before this time nobody proposes, or votes on the same try, again.
    patient_until: u64,
    voted: Option<Tx>,
    /// When the latest epoch began, unless that is the first.
    began_ms: Option<u64>,
}

impl Epochs {
    /// A cancelled handover has frozen its marker. As with the real command, the next proposal
    /// therefore names another account.
    pub(super) fn change_salt(&mut self) {
        self.salt += 1;
        self.next = None;
    }
}

impl World {
    /// Whether the keys by which a ballot knows a member have left the rules.
    pub fn has_left(&self, tx_id: &str, name: &str) -> bool {
        let (then, now) = (self.rules_of(tx_id), self.rules());
        then != now && NodeId::new(name).is_ok_and(|name| then.member(&name) != now.member(&name))
    }

    /// Whether a ballot has lost members since it opened.
    pub fn has_lost_members(&self, ballot: &Ballot) -> bool {
        ballot.rules.members_not_in(self.rules()).next().is_some()
    }

    /// Whether the nodes may still be opening the streams that a new epoch has closed. On a slow
    /// network, reading the log and the four frames of a handshake outlast the shortest vote timeout.
    pub(super) fn is_reconnecting(&self) -> bool {
        let noise = &self.plan.noise;
        let takes_ms = noise.watch_ms.1 + REDIAL_MS + 4 * noise.frame_ms.1;
        let began_ms = self.epochs.began_ms;
        began_ms.is_some_and(|at| self.now < at + takes_ms)
    }

    /// The least t that there has been.
    pub fn least_threshold(&self) -> usize {
        self.cluster
            .rules()
            .history()
            .map(|rules| rules.threshold())
            .min()
            .unwrap_or(1)
    }

    /// Whether a trustee is a member now.
    pub fn is_member(&self, member: usize) -> bool {
        self.rules().epoch() == 1 || self.rules().is_member(&self.cluster.node_id(member))
    }

    /// Whether the trustees still want other rules.
    pub fn wants_rules(&self) -> bool {
        !self.epochs.wanted.is_empty() || self.epochs.start.is_some()
    }

    /// Whether these members are t of the rules in force, and of each ballot that lacks its proof.
    pub fn are_enough(&self, able: &[usize]) -> bool {
        let enough = |ballot: &Ballot| {
            let stays =
                |i: &&usize| !self.has_left(ballot.tx_id.as_str(), self.node_id(**i).as_str());
            ballot.is_proven()
                || ballot.closers.is_some()
                || able.iter().filter(stays).count() >= ballot.rules.threshold()
        };
        let mut ballots = self.store.views[0].state().ballots();
        able.len() >= self.rules().threshold()
            && !self.pbft_may_stall()
            // Assumption `progress`: no new attempt can spend an earlier address or an earlier root.
            && !self.multisig().is_some_and(|it| it.is_uprooted)
            && !self.has_ballots_after_a_handover()
            && self.plan.liars.len() < self.least_threshold()
            // Assumption `upgraded`: only former members could observe an old result that is undone.
            && (self.rules().epoch() == 1 || self.undone_ms.is_none() || self.is_upgraded())
            // With old rules a nonce that t falsely see taken ends the ballot.
            && (self.rules().epoch() == 1 || self.sees_clearly() && ballots.all(enough))
    }

    /// Whether broken finality has replaced the cancellation of a handover with the handover, while
    /// ballots have later nonces of the old account. No attempt can pay or cancel those ballots.
    fn has_ballots_after_a_handover(&self) -> bool {
        let state = self.store.views[0].state();
        let change = state.changing().and_then(|it| state.ballot(&it.tx_id));
        let made = change.filter(|it| it.state == BallotState::Confirmed);
        let Some(handover) = made.and_then(|it| it.reservation.as_ref()) else {
            return false;
        };
        self.multisig().is_some_and(|it| it.broken_ms.is_some())
            && waiting(state).keys().any(|nonce| *nonce > handover.nonce)
    }

    /// Whether the latest protocol is in force. A trustee that never starts can prevent an upgrade.
    pub fn is_upgraded(&self) -> bool {
        self.store.views[0].state().protocol() == PROTOCOL_VERSION
    }

    /// The operators finish their upgrade, so that the current members observe old ballots.
    pub(super) fn finish_upgrade(&mut self) {
        if self.is_old(0) && (self.rules().epoch() > 1 || self.undone_ms.is_some()) {
            self.die(0, Disk::Kept, 1);
        }
    }

    pub(super) fn want_rules(&mut self, act: &Act) {
        self.epochs.wanted.push_back(act.clone());
        if !self.epochs.looking {
            self.pursue_rules();
        }
    }

    pub(super) fn want_start(&mut self, start: String) {
        (self.epochs.start, self.epochs.next) = (Some(start), None);
        if !self.epochs.looking {
            self.pursue_rules();
        }
    }

    fn wanted_document(&mut self, view: usize) -> Option<Vec<u8>> {
        if let Some(start) = &self.epochs.start {
            return Some(self.cluster.restarted(start));
        }
        let Some(Act::Rules {
            remove,
            renew,
            threshold,
            settings,
        }) = self.epochs.wanted.front_mut()
        else {
            return None;
        };
        // The trustees do not wait for a member that has never started its node.
        if self.store.views[view].state().protocol() < WITH_SETTINGS {
            *settings = None;
        }
        let rules = self.cluster.rules();
        let mut settings = settings.unwrap_or(rules.settings());
        settings.call_gas = rules.safe().map_or(0, |_| settings.call_gas);
        Some(
            self.cluster
                .amended_with(remove, renew, *threshold, settings),
        )
    }

    /// Completes a handover on Solana, and leaves any other change as it is.
    fn with_salt_and_token(&self, next: Rules) -> Option<Rules> {
        let mut assets = next.chain().handover_assets.clone();
        if self.plan.chain != ChainKind::Solana || next.handover().is_none() {
            return Some(next);
        }
        let mut steps = self.plan.steps.iter();
        if steps.any(|step| matches!(step.act, Act::Account(AccountAct::Tokens { .. }))) {
            assets.push(MINT.to_string());
            assets.sort();
        }
        let start = format!("{}/{}", next.epoch(), self.epochs.salt);
        let rules = self.cluster.rules();
        let document = rules.amended_from(
            next.records(),
            next.threshold(),
            next.settings(),
            (&start, &assets),
        );
        rules.proposed(&document, &FakeVerifier).ok()
    }

    fn wanted_rules(&mut self, view: usize) -> Option<Arc<Rules>> {
        if self.epochs.next.is_none() {
            let document = self.wanted_document(view)?;
            let next = self.cluster.rules().proposed(&document, &FakeVerifier);
            self.epochs.next = self.with_salt_and_token(next.ok()?).map(Arc::new);
        }
        self.epochs.next.clone()
    }

    /// Proposes, or votes, or waits.
    pub(super) fn pursue_rules(&mut self) {
        self.epochs.looking = self.wants_rules();
        let view = self.largest_view();
        if !self.epochs.looking {
            return;
        }
        self.schedule(LOOK_MS, Due::Rules);
        // While all nodes are down for a day, new clients would pile up and poll without end.
        if self.places.iter().all(|it| it.engine().is_none()) {
            return;
        }
        let Some(next) = self.wanted_rules(view) else {
            self.epochs.wanted.pop_front();
            return;
        };
        let state = self.store.views[view].state();
        // A proposal stays in the state after its ballot has been collected.
        let is_lost = |tx_id: &TxId| {
            let reached = state.ballot(tx_id).map(|ballot| ballot.state);
            let reached = reached.or_else(|| state.collected(tx_id));
            reached.is_some_and(|it| is_aborted(it) || it == BallotState::Failed)
        };
        let tries = state.proposals().map(|(_, proposal)| &proposal.tx_id);
        let latest = tries
            .filter(|tx_id| !is_lost(tx_id))
            .filter_map(Tx::of_rules)
            .max();
        let is_new = latest.is_some() && latest != self.epochs.voted;
        let is_under_way = latest.is_some_and(|tx| state.ballot(&tx.id()).is_some());
        if !is_new && (is_under_way || self.now < self.epochs.patient_until) {
            return;
        }
        (self.epochs.patient_until, self.epochs.voted) = (self.now + 4 * LOOK_MS, latest);
        let members: Vec<_> = (0..self.cluster.n())
            .filter(|i| self.is_member(*i))
            .collect();
        if let Some(tx) = latest {
            // The wish for a new root may have come after the proposal.
            let proposed = state
                .proposals()
                .find(|(_, it)| self.multisig.is_some() && it.tx_id == tx.id());
            let digest = proposed.map_or(next.digest(), |(_, it)| it.rules.digest());
            for member in members {
                self.client(member, tx, rules_value(digest).into(), Handed::Choice);
            }
            return;
        }
        let serves = |i: &usize| self.places[*i].engine().is_some_and(Engine::is_in_service);
        let serving: Vec<_> = members.into_iter().filter(serves).collect();
        if let Some(place) = self.rng.choice(serving) {
            let act = OperatorAct::Propose {
                document: next.document().to_vec(),
            };
            self.request(place, |request| Event::Operate { request, act });
        }
    }

    /// The trustees learn of new rules from the first branch that enacts them.
    pub(super) fn adopt_rules(&mut self, cluster: Arc<Cluster>) {
        match cluster.rules().starts_afresh() && cluster.rules().handover().is_none() {
            true => self.epochs.start = None,
            false => drop(self.epochs.wanted.pop_front()),
        }
        (self.cluster, self.epochs.next) = (cluster, None);
        (self.epochs.patient_until, self.epochs.began_ms) = (0, Some(self.now));
        self.schedule(0, Due::Epoch);
    }

    /// Machines get their new keys, and thieves use the old ones.
    pub(super) fn begin_epoch(&mut self) {
        for place in 0..self.places.len() {
            let (keys, name) = (&self.places[place].keys, self.node_id(place));
            if self.rules().is_member(name) && !self.rules().keeps(keys.rules(), name) {
                let down_ms = self.rng.u64(1..200);
                self.die(place, Disk::Kept, down_ms);
                self.places[place].keys = self.cluster.clone();
            }
        }
        let Some(writer) = self.honest().next() else {
            return;
        };
        let (now_ms, mut votes) = (self.true_wall(), Vec::new());
        // Where a branch has not removed a key yet, its thief would be one more liar.
        let state = self.store.views[self.places[writer].view].state();
        for ballot in state.ballots() {
            let then = self.cluster.under(&ballot.rules);
            let stolen = ballot.rules.members_not_in(state.rules());
            let stolen = stolen.filter_map(|member| then.index(&member.node_id));
            votes.extend(stolen.map(|i| then.vote(i, &ballot.tx_id, Choice::Abstention, now_ms)));
        }
        self.rng.shuffle(&mut votes);
        for vote in votes.into_iter().take(4) {
            self.log_say(writer, &ops::record_vote(vote), now_ms, 0);
        }
    }
}
