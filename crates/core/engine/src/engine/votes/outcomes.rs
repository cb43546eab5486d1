//! Signs this node's decisions, aborts and observations, and collects those of other members until
//! t matching statements form a proof.

use std::collections::BTreeMap;

use quorate_protocol::ballot::{Ballot, is_aborted, is_final};
use quorate_protocol::statement::{
    self, Abort, AbortBody, Decision, DecisionBody, Observation, ObservationBody,
};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{self, SignedStatement};
use quorate_protocol::{Domain, TxId};

use crate::api::{GuardedOutcome, Now, Record};
use crate::engine::gate::{Permit, Statement};
use crate::engine::local::{Journal, Local, OwnObservation, OwnOutcome};
use crate::engine::peers::mesh::Worth;
use crate::engine::votes::evaluate::Proof;
use crate::engine::{Engine, Pending};

/// How long to wait after signing failed, in milliseconds.
pub(crate) const RETRY_MS: u64 = 1_000;

/// BLAKE3-256 of a signed statement: statement, signature, and the approval beside it.
pub(crate) fn digest_of(signed: &SignedStatement) -> [u8; 32] {
    let len = |bytes: &[u8]| (bytes.len() as u64).to_be_bytes();
    let mut bytes = [
        &len(&signed.statement)[..],
        &signed.statement,
        &signed.signature,
    ]
    .concat();
    if !signed.approval.is_empty() {
        bytes.extend(len(&signed.signature));
        bytes.extend(&signed.approval);
    }
    *blake3::hash(&bytes).as_bytes()
}

/// The equal observations of t members.
pub(crate) struct AgreeingObservations<'a> {
    pub(crate) body: &'a ObservationBody,
    pub(crate) signed: Vec<&'a SignedStatement>,
}

impl Local {
    /// The journal was read, and no signed outcome is being signed.
    fn is_ready_to_say(&self) -> bool {
        self.journal == Journal::Known && !self.signing_outcome
    }

    /// Puts this node's own statements into a batch.
    pub(crate) fn add_own_statements(&self, batch: &mut wire::Batch) {
        match &self.own_outcome {
            Some(own) if own.domain == Domain::Decision => batch.decisions.push(own.signed.clone()),
            Some(own) => batch.aborts.push(own.signed.clone()),
            None => {}
        }
        let observation = self.own_observation.as_ref();
        batch
            .observations
            .extend(observation.and_then(|own| own.signed.clone()));
    }
}

impl Engine {
    /// Signs the one outcome that the state justifies: a decision from
    /// SUBMITTED on, an abort once aborted, and never both for one transaction.
    pub(crate) fn give_outcome(&mut self, now: Now, ballot: &Ballot) {
        let tx_id = &ballot.tx_id;
        // A ballot with a proof needs no more statements. This check is cheaper than building one.
        if ballot.is_open() || ballot.is_proven() || !self.is_in_service() {
            return;
        }
        let Some(local) = self.locals.get(tx_id) else {
            return;
        };
        if self.withholds_decision(ballot) {
            return self.forget_own_decision(tx_id);
        }
        // Check what was already signed first, because building the statement costs more.
        if !local.is_ready_to_say() || self.has_said(local, ballot) {
            return;
        }
        let permit = match ballot.abort_reason() {
            Some(reason) => self.abort_for(now, ballot, reason),
            None => self.permit_decision(ballot),
        };
        let Some(permit) = permit else {
            return;
        };
        let domain = permit.domain;
        let statement = permit.bytes.clone();
        let Some(local) = self.locals.get(tx_id) else {
            return;
        };
        let said = local.own_outcome.as_ref();
        if said.is_some_and(|said| said.signed.statement == statement) {
            return;
        }
        // Users have been told that this id is never paid. The ballot is on another branch of the
        // log, or the chain has undone its failure.
        if local.has_promised && domain == Domain::Decision {
            if !self.state.is_given_up_for_good(&tx_id.user_id()) {
                self.stop_for_rollback(format!(
                    "this node has promised never to decide {}, but this replicated log has \
                     decided it",
                    tx_id.user_id()
                ));
            }
            return;
        }
        let nonce = ballot.reservation.as_ref().map(|reserved| reserved.nonce);
        // This node has signed that the ballot gets no further nonce. A decision for another nonce
        // could pay a ballot that counts as FAILED.
        let breaks_promise = local
            .last_nonce
            .zip(nonce)
            .is_some_and(|(last, new)| last != new);
        // A superseded ballot's abort is signed again under each new document.
        let may_replace = |said| ballot.closers.is_some() || self.is_of_this_log(tx_id, said);
        let contradicts = local.outcome.as_ref().is_some_and(|earlier| {
            earlier.statement != statement
                && !(earlier.domain == domain && may_replace(&earlier.statement))
        });
        if contradicts || breaks_promise {
            // The earlier outcome was right for the log that this node followed then. This log is a
            // fork, and a second outcome could lead to a second certificate.
            self.stop_for_rollback(format!(
                "this node has already signed an outcome for {tx_id} that differs from the \
                 outcome in this replicated log"
            ));
            return;
        }
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        // The outcome is durable before it is signed. After a crash, the node could otherwise sign
        // both a decision and an abort, and a ballot with an abort proof could be paid.
        if local
            .outcome
            .as_ref()
            .is_none_or(|earlier| earlier.statement != statement)
        {
            local.outcome = Some(GuardedOutcome {
                domain,
                statement: statement.clone(),
            });
            self.persist(Record::Outcome {
                tx_id: tx_id.clone(),
                domain,
                statement: statement.clone(),
            });
        }
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.signing_outcome = true;
        }
        let pending = Pending::SignOutcome(tx_id.clone(), statement);
        self.sign_permitted(now, pending, permit);
    }

    /// The abort of a ballot, unless this node could have signed a decision that it does not know of.
    fn abort_for(
        &mut self,
        now: Now,
        ballot: &Ballot,
        reason: wire::AbortReason,
    ) -> Option<Permit<Statement>> {
        // In a fork of the log the next members may be deciding this transaction by now.
        if self.signing_stopped(now).is_some() || self.state.changing().is_some() {
            return None;
        }
        // A store that forks the log could otherwise have one outcome signed on each branch.
        if !self.is_held(&ballot.tx_id, self.state.rules().threshold()) {
            return None;
        }
        let body = AbortBody {
            tx_id: ballot.tx_id.clone(),
            reason,
        };
        Some(self.permit_harmless(ballot.signers(), &body))
    }

    /// Whether this node's earlier decision was for a reservation that this log has, or had until
    /// an unexpected transaction took its nonce. Only then may the node sign a new decision.
    pub(crate) fn is_of_this_log(&self, tx_id: &TxId, decision: &[u8]) -> bool {
        let Ok((_, body)) = statement::parse::<DecisionBody>(decision) else {
            return false;
        };
        let value = self
            .state
            .ballot(tx_id)
            .and_then(|ballot| ballot.value.as_ref());
        let nonce = body.reservation.map(|reservation| reservation.nonce);
        value == Some(&body.value)
            && nonce.and_then(|nonce| self.state.reserved_for(nonce)) == Some(tx_id)
    }

    /// Whether the reserved nonce is permanently used, as far as this node knows. A decision then
    /// cannot cause a payment, and only completes the certificate.
    pub(crate) fn is_spent(&self, ballot: &Ballot) -> bool {
        let local = self.locals.get(&ballot.tx_id);
        let own = local.and_then(|local| local.own_observation.as_ref());
        is_final(ballot.state)
            || own.is_some_and(|own| {
                own.body.outcome == wire::ChainOutcome::Confirmed && ballot.is_in_round(&own.body)
            })
    }

    /// Discards this node's signature, so that the node neither resends it nor completes a
    /// certificate with it. The node can sign the same statement again later, as after a restart.
    fn forget_own_decision(&mut self, tx_id: &TxId) {
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        local
            .own_outcome
            .take_if(|own| own.domain == Domain::Decision);
        let Some(own) = local.decisions.remove(&self.config.node_id) else {
            return;
        };
        // A certificate with this signature may still wait for the store or for the disk.
        local
            .written
            .retain(|proof| !matches!(proof, Proof::Certificate(_)));
        let parts = Vec::from_iter(local.decisions.values().chain([&own]));
        self.writer.withdraw_all_but(|message| match &message.said {
            Some(Said::Decision(signed)) => parts.iter().all(|part| part.signed != *signed),
            _ => true,
        });
    }

    /// The signed outcome that this node has signed is the one that the ballot justifies.
    fn has_said(&self, local: &Local, ballot: &Ballot) -> bool {
        let own = &self.config.node_id;
        match &local.own_outcome {
            None => false,
            Some(said) if said.domain == Domain::Decision => {
                local.decisions.get(own).is_some_and(|decision| {
                    !is_aborted(ballot.state)
                        && decision.signed == said.signed
                        && is_decision_for(ballot, &decision.body)
                })
            }
            Some(said) => local.aborts.get(own).is_some_and(|abort| {
                abort.signed == said.signed && Some(abort.body.reason) == ballot.abort_reason()
            }),
        }
    }

    pub(crate) fn outcome_signed(
        &mut self,
        now: Now,
        tx_id: &TxId,
        statement: Vec<u8>,
        result: Result<SignedStatement, String>,
    ) {
        let rules = self
            .state
            .ballot(tx_id)
            .map_or(self.state.rules(), Ballot::signers)
            .clone();
        let verifier = self.verifier.clone();
        // Signing takes time, in which the trustee may have paused or the payment been given up.
        let ballot = self.state.ballot(tx_id);
        let is_withheld = ballot.is_some_and(|ballot| self.withholds_decision(ballot));
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        local.signing_outcome = false;
        if self.state.ballot(tx_id).is_none() {
            // It was forgotten meanwhile.
            self.touched.insert(tx_id.clone());
        }
        let domain = match &local.outcome {
            Some(current) if current.statement == statement && !is_withheld => current.domain,
            _ => return,
        };
        // Verify the signature before sending it, because peers accuse the sender of an invalid
        // signature.
        let mut batch = wire::Batch::default();
        let taken = result.ok().and_then(|signed| {
            match domain {
                Domain::Decision => {
                    let own = statement::open::<DecisionBody>(&signed, &rules, verifier.as_ref());
                    self.take_decision(now, own.ok()?);
                    batch.decisions.push(signed.clone());
                }
                _ => {
                    let own = statement::open::<AbortBody>(&signed, &rules, verifier.as_ref());
                    self.take_abort(now, own.ok()?);
                    batch.aborts.push(signed.clone());
                }
            }
            Some(signed)
        });
        let Some(signed) = taken else {
            // The key was unavailable. Try again later.
            let again = now.mono_ms + RETRY_MS;
            let alarm = self.locals.get(tx_id).and_then(|local| local.alarm);
            if alarm.is_none_or(|at| at > again) {
                self.nap(now, tx_id, Some(again));
            }
            return;
        };
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.own_outcome = Some(OwnOutcome { domain, signed });
            local.resend_mono = None;
        }
        self.tell_writer(now, batch);
    }

    pub(crate) fn take_decision(&mut self, now: Now, decision: Decision) -> Worth {
        let tx_id = decision.body.tx_id.clone();
        match self.state.ballot(&tx_id) {
            None => return self.worth_without_ballot(&tx_id),
            Some(ballot) if ballot.certificate.is_some() => return Worth::Spent,
            Some(_) => {}
        }
        // An earlier decision that somebody repeats, for a reservation that was
        // replaced, must not push out the one that counts.
        let held = self.locals.get(&tx_id);
        let known = held.and_then(|local| local.decisions.get(&decision.node_id));
        if known.is_some_and(|known| self.is_for_ballot(known)) {
            return Worth::Spent;
        }
        // A decision that does not match the ballot yet is relayed once for each member.
        let worth = match known.is_none() || self.is_for_ballot(&decision) {
            true => Worth::New,
            false => Worth::Unclear,
        };
        let local = self.local(now, &tx_id);
        local.decisions.insert(decision.node_id.clone(), decision);
        self.touch(&tx_id);
        worth
    }

    /// A ballot that the log does not show: it may come, or it is over.
    fn worth_without_ballot(&self, tx_id: &TxId) -> Worth {
        match self.state.collected(tx_id) {
            Some(_) => Worth::Spent,
            None => Worth::Unclear,
        }
    }

    pub(crate) fn take_abort(&mut self, now: Now, abort: Abort) -> Worth {
        let tx_id = abort.body.tx_id.clone();
        let reason = match self.state.ballot(&tx_id) {
            None => return self.worth_without_ballot(&tx_id),
            Some(ballot) if !ballot.aborts.is_empty() => return Worth::Spent,
            Some(ballot) => ballot.abort_reason(),
        };
        let local = self.local(now, &tx_id);
        let counts = Some(abort.body.reason) == reason;
        let known = local.aborts.insert(abort.node_id.clone(), abort);
        self.touch(&tx_id);
        match known {
            None => Worth::New,
            Some(known) if Some(known.body.reason) == reason => Worth::Spent,
            Some(_) if counts => Worth::New,
            Some(_) => Worth::Unclear,
        }
    }

    pub(crate) fn take_observation(&mut self, now: Now, observation: Observation) -> Worth {
        let tx_id = observation.body.tx_id.clone();
        let Some(ballot) = self.state.observable(&tx_id) else {
            return self.worth_without_ballot(&tx_id);
        };
        if ballot.reservation.is_none() {
            return Worth::Unclear;
        }
        let local = self.locals.get(&tx_id);
        // The log has moved on since this observation. If its replay made the node watch an old
        // result again, that result would take the place of a recent one.
        let ObservationBody { round, outcome, .. } = observation.body;
        if local.is_none() && round < ballot.round_for(outcome) {
            return Worth::Spent;
        }
        // An observation of the current reservation must not be replaced by a replayed one from an
        // earlier round, a replaced nonce or an abandoned fork.
        let known = local.and_then(|local| local.observations.get(&observation.node_id));
        let stale = known.is_some_and(|known| {
            let said = &observation.body;
            let before = &known.body;
            !ballot.is_in_round(said) && (ballot.is_in_round(before) || said.round < before.round)
        });
        // This node knows its own latest observation. If a replay replaced it, nobody would correct
        // that.
        let own = local.and_then(|local| local.own_observation.as_ref()?.signed.as_ref());
        let unsaid = self.is_own(&observation.node_id)
            && own.is_some_and(|said| *said != observation.signed);
        if stale || unsaid {
            return Worth::Spent;
        }
        let worth = match known {
            Some(known) if known.body == observation.body => Worth::Spent,
            _ => Worth::New,
        };
        let local = self.local(now, &tx_id);
        // The chain may have news. Each member's first observation triggers one lookup.
        if local.own_observation.is_none() && !local.observations.contains_key(&observation.node_id)
        {
            local.look_mono = None;
        }
        local
            .observations
            .insert(observation.node_id.clone(), observation);
        self.touch(&tx_id);
        worth
    }

    /// Whether a decision is for its ballot's value and reservation in force.
    fn is_for_ballot(&self, decision: &Decision) -> bool {
        let body = &decision.body;
        let ballot = self.state.ballot(&body.tx_id);
        ballot.is_some_and(|ballot| is_decision_for(ballot, body))
    }

    /// The decisions in hand for the ballot's value and reservation.
    fn agreeing_decisions<'a>(
        &'a self,
        ballot: &'a Ballot,
    ) -> impl Iterator<Item = &'a SignedStatement> {
        let local = self.locals.get(&ballot.tx_id);
        let decisions = local.into_iter().flat_map(|local| local.decisions.values());
        let agreeing = decisions.filter(|decision| is_decision_for(ballot, &decision.body));
        agreeing.map(|decision| &decision.signed)
    }

    /// Whether t decisions for the ballot's value and reservation are in hand.
    pub(crate) fn has_certificate(&self, ballot: &Ballot) -> bool {
        self.agreeing_decisions(ballot).count() >= ballot.rules.threshold()
    }

    /// t decisions for the ballot's value and reservation, if they are in hand.
    pub(crate) fn certificate_in_hand(&self, ballot: &Ballot) -> Option<Vec<SignedStatement>> {
        let t = ballot.rules.threshold();
        first_t(t, self.agreeing_decisions(ballot))
    }

    /// The abort statements in hand for the ballot's end.
    fn agreeing_aborts<'a>(
        &'a self,
        ballot: &'a Ballot,
    ) -> impl Iterator<Item = &'a SignedStatement> {
        let reason = ballot.abort_reason();
        let local = self.locals.get(&ballot.tx_id);
        let aborts = local.into_iter().flat_map(|local| local.aborts.values());
        let agreeing = aborts.filter(move |abort| Some(abort.body.reason) == reason);
        agreeing.map(|abort| &abort.signed)
    }

    /// t abort statements for the ballot's end, if they are in hand.
    pub(crate) fn abort_proof_in_hand(&self, ballot: &Ballot) -> Option<Vec<SignedStatement>> {
        first_t(ballot.signers().threshold(), self.agreeing_aborts(ballot))
    }

    /// t equal observations of the reservation in force, if they are in hand.
    pub(crate) fn observations_in_hand(&self, ballot: &Ballot) -> Option<AgreeingObservations<'_>> {
        let local = self.locals.get(&ballot.tx_id)?;
        // Fewer than t members may be liars, or use an endpoint that fakes a result.
        let t = self.state.observers(ballot).threshold();
        if local.observations.len() < t {
            return None;
        }
        let mut groups: BTreeMap<&ObservationBody, Vec<&SignedStatement>> = BTreeMap::new();
        for observation in local.observations.values() {
            let body = &observation.body;
            if ballot.is_in_round(body) {
                groups.entry(body).or_default().push(&observation.signed);
            }
        }
        let (body, mut signed) = groups.into_iter().find(|(_, signed)| signed.len() >= t)?;
        signed.truncate(t);
        Some(AgreeingObservations { body, signed })
    }

    /// Signs what this node saw on the chain, unless it said so already.
    pub(crate) fn observe(&mut self, now: Now, tx_id: &TxId, body: ObservationBody) {
        let rules = self.observers_of(tx_id);
        let ballot = self.state.ballot(tx_id);
        let reported = ballot.is_some_and(|ballot| self.state.takes_reports(ballot));
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        let own = local.own_observation.as_ref();
        if !reported && own.is_some_and(|own| own.body == body && !own.reported) {
            return;
        }
        local.own_observation = Some(OwnObservation {
            body: body.clone(),
            reported,
            signed: None,
        });
        if reported {
            return self.report(now, body);
        }
        let pending = |statement| Pending::SignObservation(tx_id.clone(), statement);
        self.sign(now, pending, &rules, &body);
    }

    pub(crate) fn observation_signed(
        &mut self,
        now: Now,
        tx_id: &TxId,
        statement: Vec<u8>,
        result: Result<SignedStatement, String>,
    ) {
        let rules = self.observers_of(tx_id);
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        let Some(own) = &mut local.own_observation else {
            return;
        };
        // The observation has changed in the meantime, and its signature is still to come.
        if statement::bytes_to_sign(&rules, &self.config.node_id, &own.body) != statement {
            return;
        }
        let opened = result.ok().and_then(|signed| {
            statement::open::<ObservationBody>(&signed, &rules, self.verifier.as_ref()).ok()
        });
        let Some(observation) = opened else {
            // The next look says it again.
            local.own_observation = None;
            return;
        };
        own.signed = Some(observation.signed.clone());
        local.resend_mono = None;
        self.broadcast(
            now,
            wire::Batch {
                observations: vec![observation.signed.clone()],
                ..wire::Batch::default()
            },
        );
        self.take_observation(now, observation);
    }
}

/// Whether a decision on a ballot is for its value and reservation in force.
fn is_decision_for(ballot: &Ballot, body: &DecisionBody) -> bool {
    Some(&body.value) == ballot.value.as_ref() && body.reservation == ballot.reservation
}

/// The first t of statements that ascend by node_id, if there are so many.
fn first_t<'a>(
    t: usize,
    signed: impl Iterator<Item = &'a SignedStatement>,
) -> Option<Vec<SignedStatement>> {
    let first: Vec<_> = signed.take(t).cloned().collect();
    if first.len() < t {
        return None;
    }
    Some(first)
}
