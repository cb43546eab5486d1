//! Proposes changes of rules for this node's operator, and moves the engine into a new epoch. All
//! streams are closed when an epoch ends, so both ends of a stream always use the same rules.

use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::OperatorActBody;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{GoodbyeReason, OperatorActKind, SignedProposal, SignedStatement};
use quorate_protocol::{TxId, command};

use crate::api::{Alert, Effect, Now, Reject};
use crate::engine::peers::accusations::Accusations;
use crate::engine::peers::mesh::mesh_for;
use crate::engine::{Engine, Pending, Signing};

impl Engine {
    /// Whether the rules in force name this node's keys.
    pub fn is_member(&self) -> bool {
        self.state
            .rules()
            .keeps(&self.config.rules, &self.config.node_id)
    }

    /// Whether a ballot's rules name this node's keys.
    pub(crate) fn takes_part(&self, ballot: &Ballot) -> bool {
        ballot.rules.keeps(&self.config.rules, &self.config.node_id)
    }

    /// Whether the log has not come to the epoch in which this node joins.
    pub(crate) fn is_early(&self) -> bool {
        !self.is_member() && self.state.rules().epoch() < self.config.rules.epoch()
    }

    /// Whether the log is on the branch that the rules file names. A node with an empty journal has
    /// no other way to tell, and could otherwise give a losing branch its quorum. Returns false
    /// until the log has reached that segment.
    pub(crate) fn check_handover_segment(&mut self) -> bool {
        let has_empty_journal = self.durable.generation == 0;
        if !has_empty_journal {
            return true;
        }
        let known = &self.config.rules;
        let named = known
            .history()
            .find_map(|rules| Some((rules, rules.handover_segment()?)));
        let Some((rules, segment)) = named else {
            return true;
        };
        let found = self.state.rules().find(&rules.digest());
        if found.and_then(|found| found.handover_segment()) == Some(segment) {
            return true;
        }
        if (found.is_some() || self.position() >= segment.number) && !self.is_stopped() {
            let detail = format!(
                "the store shows a branch of the replicated log that lacks segment {}, with which \
                 epoch {} began according to the rules file: compare that file with other \
                 trustees, fix the store or the file, and start again with an empty data_dir",
                segment.number,
                rules.epoch()
            );
            self.signing = Signing::Stopped(detail.clone());
            self.alert(Alert::StoreTampering { detail });
        }
        false
    }

    /// Discards the aborts in hand, because the current members now sign for this ballot. After an
    /// upgrade, that can happen long after their epoch began.
    pub(crate) fn superseded(&mut self, now: Now, tx_id: &TxId) {
        if self.is_live()
            && self
                .state
                .ballot(tx_id)
                .is_some_and(|ballot| ballot.closers.is_some())
        {
            let local = self.local(now, tx_id);
            local.aborts = Default::default();
            local.own_outcome = None;
            local.written = Vec::new();
            self.touch(tx_id);
        }
    }

    /// Why this node's keys do not count, if they do not.
    pub(crate) fn not_a_member(&self) -> Option<String> {
        let own = &self.config.node_id;
        let known = &self.config.rules;
        let history = self.state.rules().history();
        let since = history
            .take_while(|rules| !rules.keeps(known, own))
            .last()?;
        let epoch = since.epoch();
        Some(if self.is_early() {
            format!(
                "this node has read the replicated log up to epoch {}, but the keys of {own} are \
                 from epoch {}, so it keeps reading. If this persists, check that it uses the \
                 same store as the other nodes",
                self.state.rules().epoch(),
                known.epoch()
            )
        } else if since.is_member(own) {
            format!(
                "{own} has had new keys since epoch {epoch}: start the node with those keys and \
                 with the rules from {}",
                command!(on self.account_name(), "quorate rules export -o cluster.rules")
            )
        } else {
            format!("the trustees removed {own} in epoch {epoch}: stop this node")
        })
    }

    /// Whether a change of the rules has removed this node's trustee, or has replaced its keys.
    pub fn has_left_rules(&self) -> bool {
        self.not_a_member().is_some() && !self.is_early()
    }

    /// Stops signing and writing if this node's keys were removed from the rules. The node keeps
    /// reading the log.
    pub(crate) fn stop_if_removed(&mut self) {
        if let Some(why) = self.not_a_member()
            && !self.is_early()
        {
            let reject = Reject::NotAMember(why.clone());
            self.signing = Signing::Stopped(why);
            self.writer.retire();
            for tx_id in self.locals.keys().cloned().collect::<Vec<_>>() {
                if let Some(ballot) = self.state.ballot_as_it_is(&tx_id) {
                    self.answer_waiters(&ballot);
                }
                self.reject_waiters(&tx_id, &reject);
            }
        }
    }

    pub(crate) fn operator_propose(&mut self, now: Now, document: Vec<u8>) -> Result<(), Reject> {
        self.check_live()?;
        let invalid = |detail| Reject::Invalid {
            field: "document",
            detail,
        };
        let rules = self.state.rules().clone();
        let own = &self.config.node_id;
        let next = rules.proposed(&document, self.verifier.as_ref());
        let next = next.map_err(|error| invalid(error.to_string()))?;
        // Date the proposal after the previous one, even if the clock has been set back.
        let last = self.state.proposals().find(|(by, _)| *by == own);
        let time_ms = now
            .wall_ms
            .max(last.map_or(0, |(_, last)| last.time_ms.saturating_add(1)));
        let allowed = self.state.may_propose(own, time_ms);
        let allowed = allowed.and_then(|()| self.state.check_understood(&next));
        allowed.map_err(|refusal| invalid(refusal.to_string()))?;
        let body = OperatorActBody {
            kind: OperatorActKind::Propose,
            subject: next.digest().to_string(),
            pardoned: Vec::new(),
            time_ms,
            nonce: 0,
        };
        self.sign(now, |_| Pending::SignProposal(document), &rules, &body);
        Ok(())
    }

    /// Queues the proposal for this node to write. The other nodes learn of it from the log.
    pub(crate) fn proposal_signed(&mut self, now: Now, document: Vec<u8>, act: SignedStatement) {
        let act = Some(act);
        self.writer
            .backlog
            .put(now, Said::Proposal(SignedProposal { document, act }));
    }

    /// The segment that was just read has begun the next epoch.
    pub(crate) fn enter_epoch(&mut self) {
        let rules = self.state.rules().clone();
        let Some(before) = rules.previous() else {
            return;
        };
        self.extend_quarantine(before);
        let detail = format!("epoch {} has begun", rules.epoch());
        for id in self.peers.streams_with(|_| true) {
            self.close(id, GoodbyeReason::OtherRules, &detail);
        }
        self.mesh = mesh_for(&rules, &self.config.node_id, self.generation);
        self.writer.enter_epoch();
        self.addresses.enter_epoch(&rules);
        self.accusations = Accusations::default();
        self.acts.clear();
        self.peers.enter_epoch(|peer| self.state.is_banned(peer));
        for member in before.members().chain(rules.members_not_in(before)) {
            let node_id = member.node_id.clone();
            let welcome = rules.is_member(&node_id) && !self.peers.refuses(&node_id);
            self.out.push(Effect::Admit { node_id, welcome });
        }
        // Proofs are assembled again from the statements of the remaining members.
        self.locals.change_each(|local| {
            local.decisions.retain(|by, _| rules.keeps(before, by));
            local.aborts.retain(|by, _| rules.keeps(before, by));
            local.own_vote_mono = 0;
        });
        self.observe_afresh();
        self.stop_if_removed();
    }
}
