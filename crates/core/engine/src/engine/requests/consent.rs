//! Turns what this trustee's clients say about a request into the trustee's one answer.
//!
//! The journal remembers which clients approve. The policy is evaluated on that record whenever the
//! request, the record or the policy changes, and once more before the vote. So a stricter policy
//! also takes back the approvals that an earlier one has allowed.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use quorate_protocol::message::Message;
use quorate_protocol::request::{Request, Requested};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::{PolicyRuling, RequestAct};
use quorate_protocol::words::duration;
use quorate_protocol::{TxId, Value, compose};

use crate::api::{Approver, Consent, Consents, NODE_WITHDRAWAL, Now, Record, is_program};
use crate::engine::Engine;
use crate::engine::gate::Deed;
use crate::policy::{Action, Hold, Ruling, Verdict};

/// Whether the policy lets the trustee approve a request. A greater value is stricter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Grant {
    Yes,
    /// From this reading of the stopwatch on.
    From(u64),
    /// Not without a person, because of a finding or a failing simulation.
    Doubted,
    /// Not before more clients have approved.
    Wanting,
    /// Not for the clients that ask.
    No,
    /// Not for any client.
    Never,
}

/// What the policy says about a request, given the approvals that the request has so far.
pub(crate) struct Judgement {
    pub(crate) grant: Grant,
    /// The explanation that clients and the audit record see.
    pub(crate) ruling: PolicyRuling,
}

/// How far a held request has come.
struct HoldProgress {
    grant: Grant,
    /// The sentences that are appended to the ruling's message.
    words: String,
}

/// Whether a person's approval can count towards a hold.
pub(super) fn counts_people(hold: &Hold) -> bool {
    hold.approvers.is_empty() || !hold.approvers.iter().all(|name| is_program(name))
}

impl Consents {
    pub(crate) fn of(&mut self, digest: [u8; 32], expires_ms: u64) -> &mut Consent {
        let at = self
            .each
            .iter()
            .position(|consent| consent.digest == digest);
        let at = at.unwrap_or_else(|| {
            self.each.reserve_exact(1);
            self.each.push(Consent {
                digest: digest.to_vec(),
                ..Consent::default()
            });
            self.each.len() - 1
        });
        let consent = &mut self.each[at];
        // The same value was requested anew. Earlier approvals do not cover that, but a veto does.
        if consent.expires_ms != expires_ms {
            let ended = std::mem::take(consent);
            if let Some(veto) = ended.lasting_veto() {
                consent.inherit(veto);
            }
            consent.digest = ended.digest;
            consent.maker = ended.maker;
            consent.expires_ms = expires_ms;
        }
        consent
    }
}

impl Consent {
    /// Adds an approval. One with a passkey replaces one without, and so a delay starts only then.
    pub(super) fn add_approver(&mut self, new: Approver) {
        self.revoked.retain(|name| *name != new.name);
        let is_weaker =
            |old: &Approver| old.name == new.name && old.passkey == 0 && new.passkey != 0;
        self.approvers.retain(|old| !is_weaker(old));
        if self.approvers.iter().all(|old| old.name != new.name) {
            self.approvers.reserve_exact(1);
            self.approvers.push(new);
        }
    }

    /// Why a client's approval does not count towards a hold, if it does not.
    pub(crate) fn excludes(&self, hold: &Hold, client: &str) -> Option<&'static str> {
        let has_passkey = |approver: &Approver| approver.name == client && approver.passkey != 0;
        if self.maker.as_deref() == Some(client) {
            // Otherwise one caller could both make a payment and fulfil the hold on it.
            Some("who made the request")
        } else if !hold.approvers.is_empty() && !hold.approvers.contains(client) {
            Some("who is not one of these approvers")
        } else if hold.needs_passkeys && !self.approvers.iter().any(has_passkey) {
            // Whoever controls a gateway can use a person's session, but cannot forge a passkey.
            Some("who did not use a passkey")
        } else {
            None
        }
    }

    /// The clients that ask: those that approve, or else the one that made the request.
    pub(crate) fn clients(&self) -> Vec<&str> {
        match self.approvers.is_empty() {
            true => self.maker.as_deref().into_iter().collect(),
            false => self
                .approvers
                .iter()
                .map(|approver| &*approver.name)
                .collect(),
        }
    }

    /// How many approvals a hold needs. Any one person may be the maker that the journal has lost,
    /// unless a watcher approves, because a watcher makes its requests itself.
    pub(crate) fn needed(&self, hold: &Hold) -> usize {
        hold.needed + usize::from(self.lacks_maker && counts_people(hold) && !self.has_watcher())
    }

    fn held(&self, hold: &Hold, elapsed_ms: u64) -> HoldProgress {
        let counted: Vec<_> = self
            .approvers
            .iter()
            .filter(|approver| self.excludes(hold, &approver.name).is_none())
            .collect();
        let names: Vec<_> = counted.iter().map(|approver| &*approver.name).collect();
        let mut words = String::new();
        if !names.is_empty() {
            words += &format!(". It is approved by {}", names.join(", "));
        }
        for Approver { name, .. } in &self.approvers {
            if let Some(who) = self.excludes(hold, name) {
                words += &format!(". The approval of {name}, {who}, does not count");
            }
        }
        let needed = self.needed(hold);
        // The delay starts with the last needed approval, so that people have all of it to stop a
        // payment that is otherwise ready.
        let last = counted.get(needed.saturating_sub(1));
        if last.is_none() && needed > hold.needed {
            words += ". It needs one approval more than usual, because this node was restored and \
                      does not know who made the request. If too few people can approve, ask your \
                      operator to cancel it, and request it again with the same id";
        }
        match last.map(|last| last.began_ms().saturating_add(hold.delay_ms)) {
            None => HoldProgress {
                grant: Grant::Wanting,
                words,
            },
            Some(at_ms) if at_ms <= elapsed_ms || hold.delay_ms == 0 => HoldProgress {
                grant: Grant::Yes,
                words: words + ". The hold has ended",
            },
            Some(at_ms) => {
                let left = duration((at_ms - elapsed_ms).div_ceil(1_000).saturating_mul(1_000));
                HoldProgress {
                    grant: Grant::From(at_ms),
                    words: format!("{words}. The delay ends in {left}"),
                }
            }
        }
    }
}

impl Engine {
    /// The record for a transaction id. If the log has a later answer than the journal, the journal
    /// has lost who gave it, so a stop in the log counts as that of an unknown colleague.
    pub(crate) fn consents(&self, tx_id: &TxId) -> Consents {
        let mut consents = self
            .gate
            .kept
            .consents
            .get(tx_id)
            .cloned()
            .unwrap_or_default();
        let own = &self.config.node_id;
        let Some(requested) = self.state.requested(tx_id) else {
            return consents;
        };
        for consent in &mut consents.each {
            if let Some(request) = requested.of_digest(&consent.digest)
                && let Some(answer) = request.answers.get(own)
                && answer.act == RequestAct::Decline
            {
                consent.complete_old_decline(&answer.reason);
            }
        }
        if requested.counter_of(own) > consents.counter {
            consents.counter = requested.counter_of(own);
            for request in &requested.all {
                let Some(answer) = request.answers.get(own) else {
                    continue;
                };
                let consent = consents.of(request.digest, request.expires_ms);
                consent.recover_answer(requested.counter_of(own), answer.act, &answer.reason);
            }
        }
        consents
    }

    pub(crate) fn consent(&self, tx_id: &TxId, request: &Request) -> Consent {
        std::mem::take(self.consents(tx_id).of(request.digest, request.expires_ms))
    }

    pub(crate) fn keep_consents(&mut self, tx_id: &TxId, consents: Option<Consents>) {
        let before = match consents.clone() {
            Some(consents) => self.gate.kept.consents.insert(tx_id.clone(), consents),
            None => self.gate.kept.consents.remove(tx_id),
        };
        if before != consents {
            self.gate.changed_consents += 1;
            self.persist(Record::Consents {
                tx_id: tx_id.clone(),
                consents,
            });
        }
    }

    /// Forgets which clients have approved, and brings back the stops that they have ended.
    pub(crate) fn drop_approvers(&mut self) {
        for tx_id in Vec::from_iter(self.gate.kept.consents.keys().cloned()) {
            self.drop_approvers_of(&tx_id);
        }
    }

    /// Does the same for the requests of one id.
    pub(crate) fn drop_approvers_of(&mut self, tx_id: &TxId) {
        let Some(mut consents) = self.gate.kept.consents.get(tx_id).cloned() else {
            return;
        };
        for consent in &mut consents.each {
            consent.approvers.clear();
            consent.revive_stops(|_| true);
        }
        self.keep_consents(tx_id, Some(consents));
    }

    /// Forgets the requests that have ended. One that is still on its way to the log is kept.
    pub(crate) fn tidy_consents(&mut self, tx_id: &TxId, requested: &Requested) {
        let Some(mut consents) = self.gate.kept.consents.get(tx_id).cloned() else {
            return;
        };
        let is_kept = |consent: &Consent| {
            let is_cancelled = |digest| self.state.is_cancelled(digest, consent.expires_ms);
            requested.of_digest(&consent.digest).is_some()
                || consent.expires_ms > self.state.time_ms()
                    && !self.state.is_used(tx_id)
                    && !consent.digest[..].try_into().is_ok_and(is_cancelled)
        };
        for ended in Vec::from_iter(consents.each.extract_if(.., |consent| !is_kept(consent))) {
            self.store_veto(tx_id, ended);
        }
        let is_needed = !consents.each.is_empty() || !requested.all.is_empty();
        self.keep_consents(tx_id, is_needed.then_some(consents));
    }

    /// Evaluates the policy for a request. Returns `None` if there is no policy.
    pub(crate) fn grant(
        &self,
        now_ms: u64,
        tx_id: &TxId,
        value: &Value,
        consent: &Consent,
    ) -> Option<Judgement> {
        self.policy()?;
        self.grant_for(now_ms, tx_id, &self.state.action(tx_id, value), consent)
    }

    fn grant_for(
        &self,
        now_ms: u64,
        tx_id: &TxId,
        action: &Action,
        consent: &Consent,
    ) -> Option<Judgement> {
        let policy = self.policy()?;
        // With wrong decimals, the policy's amounts in that token are wrong by a power of ten.
        if let Some(ruling) = self.held_ruling(action) {
            return Some(Judgement {
                grant: Grant::Wanting,
                ruling,
            });
        }
        let rule = |clients| self.with_case(now_ms, action, clients, |case| policy.rulings(case));
        let clients = consent.clients();
        let best = LazyCell::new(|| rule(None));
        let is_replacement = self.is_replacement(tx_id);
        let best = |call| best.iter().find(|ruling| ruling.call == call).copied();
        let judge = |mut ruling: Ruling<'_>| {
            if is_replacement && *ruling.verdict == Verdict::Approve {
                ruling.verdict = &Verdict::Allow;
            }
            let mut view = policy.view(ruling);
            let grant = match ruling.verdict {
                Verdict::Allow if consent.approvers.is_empty() => Grant::Wanting,
                Verdict::Approve | Verdict::Allow => Grant::Yes,
                Verdict::Hold(hold) => {
                    let HoldProgress { grant, words } = consent.held(hold, self.elapsed_ms());
                    view.message += &words;
                    let names = consent.approvers.iter().map(|approver| &approver.name);
                    let uncounted = names.filter(|name| consent.excludes(hold, name).is_some());
                    view.uncounted_people = uncounted.cloned().collect();
                    grant
                }
                Verdict::Refuse => match best(ruling.call).unwrap_or(ruling) {
                    best if *best.verdict == Verdict::Refuse => Grant::Never,
                    mut best if consent.approvers.is_empty() => {
                        if *best.verdict == Verdict::Approve {
                            best.verdict = &Verdict::Allow;
                        }
                        view = policy.view(best);
                        view.message += ", but not for every client";
                        Grant::Wanting
                    }
                    _ => Grant::No,
                },
            };
            Judgement {
                grant,
                ruling: view,
            }
        };
        // A batch has several rulings. The strictest decides, and every hold that remains is named.
        let mut all = Vec::from_iter(rule(Some(&clients)).into_iter().map(judge));
        all.sort_by_key(|Judgement { grant, ruling }| {
            (
                Reverse(*grant),
                ruling.result != "hold",
                ruling.result != "allow",
            )
        });
        let mut all = all.into_iter();
        let Judgement {
            grant,
            ruling: mut view,
        } = all.next()?;
        let is_refused = grant >= Grant::No;
        let mut named = BTreeSet::from([view.rule.clone()]);
        if !is_refused {
            for other in all {
                let ruling = other.ruling;
                if other.grant != Grant::Yes && ruling.result == "hold" && named.insert(ruling.rule)
                {
                    compose!(". Also, ", Message::new(&ruling.message, &ruling.mentions))
                        .append_to(&mut view.message, &mut view.mentions);
                    view.uncounted_people.extend(ruling.uncounted_people);
                }
            }
        }
        // A provider that the trustees share can fake a failure, and the replacement then pays
        // twice.
        if is_replacement && !consent.has_person() && !is_refused {
            view.message += ". It replaces a failed payment, so a person must approve it";
            return Some(Judgement {
                grant: Grant::Wanting,
                ruling: view,
            });
        }
        // Operators have stopped that payment on purpose, so no rule or program may bring it back.
        if !consent.has_person()
            && !is_refused
            && let Some(stopped) = self.repeated_give_up(tx_id, action)
        {
            view.message +=
                &format!(". It repeats {stopped}, which was given up, so a person must approve it");
            return Some(Judgement {
                grant: Grant::Wanting,
                ruling: view,
            });
        }
        if !is_refused
            && !consent.is_vetoed()
            && let Some(why) = self.lacks_reviewer(tx_id, consent)
        {
            view.result = "hold".into();
            view.message += &format!(". A person must approve it, because {why}");
            return Some(Judgement {
                grant: Grant::Wanting,
                ruling: view,
            });
        }
        if !is_refused && let Some(why) = consent.open_doubt() {
            view.result = "hold".into();
            view.message += &format!(". A person must approve it now, because {why}");
        } else if grant == Grant::Yes && consent.needs_person() {
            view.message += ", but after a decline or a withdrawal, only a person can approve it";
        } else if grant == Grant::Yes
            && !consent.has_person()
            && let Some(why) = self.gate.screenings.hold(tx_id, consent)
        {
            view.result = "hold".into();
            view.message += ", but this node does not approve it without a person: ";
            why.clone().append_to(&mut view.message, &mut view.mentions);
            return Some(Judgement {
                grant: Grant::Doubted,
                ruling: view,
            });
        } else if grant == Grant::Yes
            && !consent.has_person()
            && let Some(why) = self.gate.screenings.failure(tx_id, consent)
        {
            view.result = "hold".into();
            view.message +=
                &format!(", and this node approves it once its simulation succeeds: {why}");
            return Some(Judgement {
                grant: Grant::Doubted,
                ruling: view,
            });
        }
        Some(Judgement {
            grant,
            ruling: view,
        })
    }

    /// What the policy says about a value as a request, with the approvals that it has so far. The
    /// caller gives its action, because the log does not have the calls of a batch that is new.
    pub fn ruling(
        &self,
        now_ms: u64,
        tx_id: &TxId,
        value: &Value,
        action: &Action,
    ) -> Option<PolicyRuling> {
        self.policy()?;
        let request = self
            .state
            .requested(tx_id)
            .and_then(|requested| requested.of_value(value));
        let consent = request
            .map(|request| self.consent(tx_id, request))
            .unwrap_or_default();
        Some(self.grant_for(now_ms, tx_id, action, &consent)?.ruling)
    }

    /// Whether a request waits for the answer of a watcher or a callback.
    pub fn awaits(&self, program: &str, tx_id: &TxId, request: &Request) -> bool {
        let is_answered = matches!(
            request.answer_of(&self.config.node_id),
            RequestAct::Approve | RequestAct::Decline
        );
        if is_answered || self.is_answering(tx_id) || self.state.is_used(tx_id) {
            return false;
        }
        let consent = self.consent(tx_id, request);
        let has_approved = consent
            .approvers
            .iter()
            .any(|approver| approver.name == program);
        !consent.needs_person()
            && !has_approved
            && self.check_replacement(tx_id, &request.value).is_ok()
            && self.is_in_service()
            && self.may(Deed::Approve(tx_id, &request.value))
    }

    /// Evaluates the policy for an open request, and records the result. Returns whether the
    /// trustee may approve the request.
    pub(crate) fn rule_on(
        &mut self,
        now: Now,
        occasion: &'static str,
        tx_id: &TxId,
        digest: &[u8],
    ) -> bool {
        let requested = self.policy().and(self.state.requested(tx_id)).cloned();
        let Some(request) = requested
            .as_ref()
            .and_then(|requested| requested.of_digest(digest))
        else {
            return !self.enforces();
        };
        let consent = self.consent(tx_id, request);
        let Some(judgement) = self.grant(now.wall_ms, tx_id, &request.value, &consent) else {
            return true;
        };
        let clients = consent.clients().join(",");
        self.report_ruling(occasion, tx_id, &request.value, clients, judgement.ruling);
        judgement.grant == Grant::Yes || !self.enforces()
    }

    /// Gives the next answer that the policy calls for. Its arrival in the log leads here again.
    pub(crate) fn answer_by_policy(&mut self, now: Now, tx_id: &TxId, requested: &Requested) {
        if !self.enforces()
            || self.paused().is_some()
            || self.is_answering(tx_id)
            || self.state.is_used(tx_id)
        {
            return;
        }
        for request in &requested.all {
            // The answer stays as it is, so that the payment continues once the book is corrected.
            if self.wrong_decimals(tx_id, &request.value).is_some() {
                continue;
            }
            let consent = self.consent(tx_id, request);
            let Some(Judgement { grant, ruling }) =
                self.grant(now.wall_ms, tx_id, &request.value, &consent)
            else {
                return;
            };
            if let Grant::From(at_ms) = grant {
                self.gate.delays.insert((at_ms, tx_id.clone()));
            }
            if consent.is_vetoed()
                || consent.has_person()
                || !matches!(grant, Grant::Yes | Grant::Doubted)
            {
                self.gate.screenings.forget(tx_id, &consent);
            } else if grant == Grant::Yes && self.gate.screenings.awaits(tx_id, &consent) {
                continue;
            }
            let (act, memo) = match (grant, request.answer_of(&self.config.node_id)) {
                // A rule that has declined a request declines its repetition too.
                (Grant::Never, RequestAct::Unspecified) if consent.was_only_declined_before() => {
                    (RequestAct::Decline, ruling.message.clone())
                }
                // The answer of a person who has stopped the request stays as it is.
                _ if consent.needs_person() && !self.approves(tx_id, request) => continue,
                (Grant::Yes, RequestAct::Approve) | (Grant::Never, RequestAct::Decline) => continue,
                (Grant::Yes, _) => (RequestAct::Approve, String::new()),
                (Grant::Never, _) => (RequestAct::Decline, ruling.message.clone()),
                // The delay may have ended while the node was down. Only the vote waits until that is known.
                (Grant::From(_), RequestAct::Approve) if self.clock.lacks_downtime => continue,
                // A person's decline and its reason stay until enough people have overruled them.
                (_, RequestAct::Decline) if consent.is_vetoed() => continue,
                (_, RequestAct::Approve | RequestAct::Decline) => {
                    (RequestAct::Withdraw, NODE_WITHDRAWAL.to_owned())
                }
                _ => continue,
            };
            let said = RequestBody::new(
                act,
                tx_id.clone(),
                request.value.clone(),
                request.expires_ms,
            );
            let said = RequestBody { memo, ..said };
            let consents = self.consents(tx_id);
            if self
                .say_unattended(now, said, request.digest, consents)
                .is_ok()
            {
                let clients = consent.clients().join(",");
                return self.report_ruling("approval", tx_id, &request.value, clients, ruling);
            }
        }
    }
}
