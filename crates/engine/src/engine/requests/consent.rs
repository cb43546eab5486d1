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
use quorate_protocol::statement::{RequestBody, request_digest};
use quorate_protocol::wire::{PolicyRuling, RequestAct};
use quorate_protocol::words::duration;
use quorate_protocol::{TxId, Value, compose, reasons};

use crate::api::{Accepted, Approver, Caller, Consent, Consents, Now, Record, Reject};
use crate::engine::Engine;
use crate::policy::{Action, Hold, Ruling, Verdict};

/// Whether the policy lets the trustee approve a request. A greater value is stricter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Grant {
    Yes,
    /// From this wall-clock time on.
    From(u64),
    /// Not without a person, because of a finding.
    Doubted,
    /// Not before more clients have approved.
    Wanting,
    /// Not for the clients that ask.
    No,
    /// Not for any client.
    Never,
}

/// Watchers and callbacks have a colon in their names, which no TLS certificate's name has.
pub(crate) fn is_program(client: &str) -> bool {
    client.contains(':')
}

/// Whether a person's approval can count towards a hold.
fn counts_people(hold: &Hold) -> bool {
    hold.approvers.is_empty() || !hold.approvers.iter().all(|it| is_program(it))
}

impl Consents {
    pub(crate) fn of(&mut self, digest: [u8; 32], expires_ms: u64) -> &mut Consent {
        let at = self.each.iter().position(|it| it.digest == digest);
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
        if std::mem::replace(&mut consent.expires_ms, expires_ms) != expires_ms {
            if !consent.has_lasting_veto() {
                (consent.vetoed, consent.decliner) = (false, None);
            }
            (consent.approvers, consent.revoked, consent.overruled) =
                (Vec::new(), Vec::new(), false);
            consent.lacks_maker = false;
        }
        consent
    }
}

impl Consent {
    /// Whether somebody has declined or withdrawn, and no person has approved since.
    pub(crate) fn needs_person(&self) -> bool {
        self.vetoed && !self.has_person()
    }

    pub(crate) fn has_person(&self) -> bool {
        self.approvers.iter().any(|it| !is_program(&it.name))
    }

    /// Why a client's approval does not count towards a hold, if it does not.
    pub(crate) fn excludes(&self, hold: &Hold, client: &str) -> Option<&'static str> {
        let has_passkey = |it: &Approver| it.name == client && it.passkey != 0;
        if self.maker.as_deref() == Some(client) {
            Some("who made the request")
        } else if !hold.approvers.is_empty() && !hold.approvers.contains(client) {
            Some("who is not one of these approvers")
        } else {
            (hold.needs_passkeys && !self.approvers.iter().any(has_passkey))
                .then_some("who did not use a passkey")
        }
    }

    /// The clients that ask: those that approve, or else the one that made the request.
    pub(crate) fn clients(&self) -> Vec<&str> {
        match self.approvers.is_empty() {
            true => self.maker.as_deref().into_iter().collect(),
            false => self.approvers.iter().map(|it| &*it.name).collect(),
        }
    }

    /// How many approvals a hold needs. Any one person may be the maker that the journal has lost,
    /// unless a watcher approves, because a watcher makes its requests itself.
    pub(crate) fn needed(&self, hold: &Hold) -> usize {
        let is_watched = self
            .approvers
            .iter()
            .any(|it| it.name.starts_with("watcher:"));
        hold.needed + usize::from(self.lacks_maker && counts_people(hold) && !is_watched)
    }

    /// How far a held request has come, and the same in words.
    fn held(&self, hold: &Hold, now_ms: u64) -> (Grant, String) {
        let counted: Vec<_> = self
            .approvers
            .iter()
            .filter(|it| self.excludes(hold, &it.name).is_none())
            .collect();
        let names: Vec<_> = counted.iter().map(|it| &*it.name).collect();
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
        let last = counted.get(needed.saturating_sub(1));
        if last.is_none() && needed > hold.needed {
            words += ". It needs one approval more than usual, because this node was restored and \
                      does not know who made the request. If too few people can approve, ask your \
                      operator to cancel it, and request it again with the same id";
        }
        match last.map(|last| last.time_ms.saturating_add(hold.delay_ms)) {
            None => (Grant::Wanting, words),
            Some(at_ms) if at_ms <= now_ms || hold.delay_ms == 0 => {
                (Grant::Yes, words + ". The hold has ended")
            }
            Some(at_ms) => {
                let left = duration(at_ms - now_ms);
                (
                    Grant::From(at_ms),
                    format!("{words}. The delay ends in {left}"),
                )
            }
        }
    }
}

impl Engine {
    /// The record for a transaction id. If the log has a later answer than the journal, that answer
    /// may have been a person's withdrawal, so only a person may approve again.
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
        self.note_losses(requested, &mut consents);
        if requested.counter_of(own) > consents.counter {
            consents.counter = requested.counter_of(own);
            for request in requested
                .all
                .iter()
                .filter(|it| it.answers.contains_key(own))
            {
                let consent = consents.of(request.digest, request.expires_ms);
                consent.leave_to_person(None);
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

    /// Forgets which clients have approved. `is_outdated` says that the journal may lack answers.
    pub(crate) fn drop_approvers(&mut self, is_outdated: bool) {
        for (tx_id, mut consents) in self.gate.kept.consents.clone() {
            consents.each.iter_mut().for_each(|it| it.approvers.clear());
            consents.counter = if is_outdated { 0 } else { consents.counter };
            self.keep_consents(&tx_id, Some(consents));
        }
    }

    /// Forgets the requests that have ended. One that is still on its way to the log is kept.
    pub(crate) fn tidy_consents(&mut self, tx_id: &TxId, requested: &Requested) {
        let Some(mut consents) = self.gate.kept.consents.get(tx_id).cloned() else {
            return;
        };
        let is_kept = |it: &Consent| {
            let is_cancelled = |digest| self.state.is_cancelled(digest, it.expires_ms);
            requested.of_digest(&it.digest).is_some()
                || it.expires_ms > self.state.time_ms()
                    && !self.state.is_used(tx_id)
                    && !it.digest[..].try_into().is_ok_and(is_cancelled)
        };
        for ended in Vec::from_iter(consents.each.extract_if(.., |it| !is_kept(it))) {
            self.store_veto(tx_id, ended);
        }
        let is_needed = !consents.each.is_empty() || !requested.all.is_empty();
        self.keep_consents(tx_id, is_needed.then_some(consents));
    }

    /// Evaluates the policy for a request. Returns `None` if there is no policy.
    pub(super) fn grant(
        &self,
        now_ms: u64,
        (tx_id, value): (&TxId, &Value),
        consent: &Consent,
    ) -> Option<(Grant, PolicyRuling)> {
        self.policy()?;
        self.grant_for(now_ms, (tx_id, &self.state.action(tx_id, value)), consent)
    }

    fn grant_for(
        &self,
        now_ms: u64,
        (tx_id, action): (&TxId, &Action),
        consent: &Consent,
    ) -> Option<(Grant, PolicyRuling)> {
        let policy = self.policy()?;
        let rule = |clients| self.with_case(now_ms, action, clients, |case| policy.rulings(case));
        let (clients, best) = (consent.clients(), LazyCell::new(|| rule(None)));
        let is_replacement = self.is_replacement(tx_id);
        let best = |call| best.iter().find(|it| it.call == call).copied();
        let judge = |mut ruling: Ruling<'_>| {
            if is_replacement && *ruling.verdict == Verdict::Approve {
                ruling.verdict = &Verdict::Allow;
            }
            let mut view = policy.view(ruling);
            let grant = match ruling.verdict {
                Verdict::Allow if consent.approvers.is_empty() => Grant::Wanting,
                Verdict::Approve | Verdict::Allow => Grant::Yes,
                Verdict::Hold(hold) => {
                    let (grant, words) = consent.held(hold, now_ms);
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
            (grant, view)
        };
        // A batch has several rulings. The strictest decides, and every hold that remains is named.
        let mut all = Vec::from_iter(rule(Some(&clients)).into_iter().map(judge));
        all.sort_by_key(|(grant, it)| (Reverse(*grant), it.result != "hold", it.result != "allow"));
        let mut all = all.into_iter();
        let (grant, mut view) = all.next()?;
        let mut named = BTreeSet::from([view.rule.clone()]);
        for (other, it) in all.filter(|_| grant < Grant::No) {
            if other != Grant::Yes && it.result == "hold" && named.insert(it.rule) {
                compose!(". Also, ", Message::new(&it.message, &it.mentions))
                    .append_to(&mut view.message, &mut view.mentions);
                view.uncounted_people.extend(it.uncounted_people);
            }
        }
        if is_replacement && !consent.has_person() && grant < Grant::No {
            view.message += ". It replaces a failed payment, so a person must approve it";
            return Some((Grant::Wanting, view));
        }
        if let Some(why) = consent.open_doubt().filter(|_| grant < Grant::No) {
            view.result = "hold".into();
            view.message += &format!(". A person must approve it now, because {why}");
        } else if grant == Grant::Yes && consent.needs_person() {
            view.message += ", but after a decline, a withdrawal or a restore of this node, \
                 only a person can approve it";
        } else if grant == Grant::Yes
            && !consent.has_person()
            && let Some(why) = self.gate.screenings.hold(tx_id, consent)
        {
            view.result = "hold".into();
            view.message += ", but this node does not approve it without a person: ";
            why.clone().append_to(&mut view.message, &mut view.mentions);
            return Some((Grant::Doubted, view));
        }
        Some((grant, view))
    }

    /// What the policy says about a value as a request, with the approvals that it has so far. The
    /// caller gives its action, because the log does not have the calls of a batch that is new.
    pub fn ruling(
        &self,
        now_ms: u64,
        tx_id: &TxId,
        (value, action): (&Value, &Action),
    ) -> Option<PolicyRuling> {
        self.policy()?;
        let request = self
            .state
            .requested(tx_id)
            .and_then(|it| it.of_value(value));
        let consent = request
            .map(|it| self.consent(tx_id, it))
            .unwrap_or_default();
        Some(self.grant_for(now_ms, (tx_id, action), &consent)?.1)
    }

    /// Whether a request waits for the answer of a watcher or a callback.
    pub fn awaits(&self, now: Now, program: &str, tx_id: &TxId, request: &Request) -> bool {
        let is_answered = matches!(
            request.answer_of(&self.config.node_id),
            RequestAct::Approve | RequestAct::Decline
        );
        if is_answered || self.is_shut() || self.is_answering(tx_id) || self.state.is_used(tx_id) {
            return false;
        }
        let consent = self.consent(tx_id, request);
        let has_approved = consent.approvers.iter().any(|it| it.name == program);
        !consent.needs_person()
            && !has_approved
            && self.check_replacement(tx_id, &request.value).is_ok()
            && self.is_in_service()
            && self.signing_stopped(now).is_none()
    }

    /// Handles a client's request or answer.
    pub(crate) fn client_says(
        &mut self,
        now: Now,
        mut said: RequestBody,
        client: Caller,
    ) -> Result<Accepted, Reject> {
        self.check_live()?;
        self.recall_vetoes(&said.tx_id);
        self.drop_revoked(&said.tx_id);
        said.counter = if said.is_answer() { u64::MAX } else { 0 };
        if !self.state.takes_request(&self.config.node_id, &said)? {
            return Ok(Accepted::Done);
        }
        if matches!(said.act, RequestAct::Request | RequestAct::Approve) {
            self.check_replacement(&said.tx_id, &said.value)?;
        }
        let digest = request_digest(self.state.rules().cluster_id(), &said.tx_id, &said.value);
        let mut consents = self.consents(&said.tx_id);
        let consent = consents.of(digest, said.expires_ms);
        let is_attended = !is_program(&client.name);
        match said.act {
            RequestAct::Request if is_program(&client.name) && self.enforces() => {}
            // A program's answer can be on its way while the policy changes or a person declines.
            _ if is_program(&client.name) && (consent.needs_person() || !self.enforces()) => {
                return Ok(Accepted::Done);
            }
            RequestAct::Cancel => {}
            RequestAct::Request => drop(consent.maker.get_or_insert(client.name)),
            RequestAct::Approve if client.keeps_decline && self.has_declined(&said, consent) => {
                let id = &said.tx_id;
                let why = format!(
                    "this trustee has declined {id}. To change that, review and approve it by its id"
                );
                return Err(Reject::Policy {
                    reason: reasons::DECLINED,
                    why,
                });
            }
            RequestAct::Approve => {
                if let Some(hold) = self.admit_approval(now, &said, consent, client)? {
                    self.keep_consents(&said.tx_id, Some(consents));
                    self.revisit(now, &said.tx_id);
                    return Ok(Accepted::Held(Box::new(hold)));
                }
            }
            _ => consent.veto(&said, client.name),
        }
        let result = match is_attended {
            true => self.say_request(now, said, consents),
            false => self.say_unattended(now, said, digest, consents),
        };
        result.map(|()| Accepted::Done)
    }

    /// Whether this trustee's decline is in the replicated log, or may be on its way there.
    fn has_declined(&self, said: &RequestBody, consent: &Consent) -> bool {
        let request = self
            .state
            .requested(&said.tx_id)
            .and_then(|it| it.of_value(&said.value));
        request.is_some_and(|it| it.answer_of(&self.config.node_id) == RequestAct::Decline)
            || consent.needs_person() && self.is_answering(&said.tx_id)
            || consent.has_lasting_veto()
                && consent.decliner.is_some()
                && request.is_some_and(|it| !it.answers.contains_key(&self.config.node_id))
    }

    /// Whether a person's approval has no part in any rule that applies, because all are holds.
    fn ignores(&self, now_ms: u64, said: &RequestBody, consent: &Consent, client: &str) -> bool {
        // A program is asked until its approval is stored.
        let Some(policy) = self.policy().filter(|_| !is_program(client)) else {
            return false;
        };
        let (action, clients) = (
            self.state.action(&said.tx_id, &said.value),
            consent.clients(),
        );
        let rulings = self.with_case(now_ms, &action, Some(&clients), |it| policy.rulings(it));
        // Only a person can end a veto, even if the hold names only programs.
        let is_excluded = |hold: &Hold| {
            consent.excludes(hold, client).is_some() && (counts_people(hold) || !consent.vetoed)
        };
        rulings.iter().all(|ruling| {
            let rule = policy.rules.iter().find(|it| it.name == ruling.rule);
            rule.is_some_and(|rule| {
                matches!(&rule.verdict, Verdict::Hold(hold) if is_excluded(hold))
                    && !rule.clients.as_ref().is_some_and(|it| it.contains(client))
            })
        })
    }

    /// Adds a client's approval. Returns what the request still waits for, if the policy holds it.
    fn admit_approval(
        &mut self,
        now: Now,
        said: &RequestBody,
        consent: &mut Consent,
        Caller {
            name: client,
            serial,
            passkey,
            ..
        }: Caller,
    ) -> Result<Option<PolicyRuling>, Reject> {
        self.shut()
            .or_else(|| self.not_signing(now))
            .map_or(Ok(()), Err)?;
        let before = consent.clone();
        consent.revoked.retain(|it| *it != client);
        // An approval with a passkey replaces one without, and so a delay starts only now.
        let is_weaker = |it: &Approver| it.name == client && it.passkey == 0 && passkey != 0;
        consent.approvers.retain(|it| !is_weaker(it));
        if !consent.approvers.iter().any(|it| it.name == client) {
            consent.approvers.reserve_exact(1);
            consent.approvers.push(Approver {
                name: client.clone(),
                time_ms: now.wall_ms,
                serial,
                authorities: self.gate.trust.authorities.clone(),
                passkey,
            });
        }
        let asked = (&said.tx_id, &said.value);
        let Some((grant, ruling)) = self.grant(now.wall_ms, asked, consent) else {
            return Ok(None);
        };
        let is_enforced = ruling.enforced;
        if grant == Grant::Yes && self.gate.screenings.awaits(&said.tx_id, consent) {
            return Ok(Some(PolicyRuling {
                result: "hold".into(),
                message: "this node is checking the payment".into(),
                enforced: true,
                ..PolicyRuling::default()
            }));
        }
        // A replacement or a finding needs a person even if the hold names only programs.
        if is_enforced
            && self.gate.screenings.hold(&said.tx_id, consent).is_none()
            && !self.is_replacement(&said.tx_id)
            && self.ignores(now.wall_ms, said, consent, &client)
        {
            *consent = before;
        }
        self.report_ruling("approval", asked, client, ruling.clone());
        match grant {
            Grant::From(_) | Grant::Doubted | Grant::Wanting if is_enforced => Ok(Some(ruling)),
            Grant::No | Grant::Never if is_enforced => Err(Reject::Policy {
                reason: reasons::POLICY_REFUSED,
                why: ruling.message,
            }),
            _ => Ok(None),
        }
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
        let Some(request) = requested.as_ref().and_then(|it| it.of_digest(digest)) else {
            return !self.enforces();
        };
        let (consent, asked) = (self.consent(tx_id, request), (tx_id, &request.value));
        self.grant(now.wall_ms, asked, &consent)
            .is_none_or(|(grant, ruling)| {
                self.report_ruling(occasion, asked, consent.clients().join(","), ruling);
                grant == Grant::Yes || !self.enforces()
            })
    }

    /// Whether the policy allows the vote for a released request at this moment.
    pub(crate) fn still_grants(&mut self, now: Now, tx_id: &TxId) -> bool {
        let release = self
            .state
            .requested(tx_id)
            .and_then(|it| it.release.as_ref());
        let digest = release.map(|it| it.digest).unwrap_or_default();
        let grants = !self.drop_revoked(tx_id) && self.rule_on(now, "vote", tx_id, &digest);
        if !grants {
            self.approvals.changed.insert(tx_id.clone());
        }
        grants
    }

    /// Gives the next answer that the policy calls for. Its arrival in the log leads here again.
    pub(crate) fn answer_by_policy(&mut self, now: Now, tx_id: &TxId, requested: &Requested) {
        if !self.enforces()
            || self.is_shut()
            || self.is_answering(tx_id)
            || self.state.is_used(tx_id)
        {
            return;
        }
        for request in &requested.all {
            let (consent, asked) = (self.consent(tx_id, request), (tx_id, &request.value));
            let Some((grant, ruling)) = self.grant(now.wall_ms, asked, &consent) else {
                return;
            };
            if let Grant::From(at_ms) = grant {
                self.gate.delays.insert((at_ms, tx_id.clone()));
            }
            if consent.vetoed
                || consent.has_person()
                || !matches!(grant, Grant::Yes | Grant::Doubted)
            {
                self.gate.screenings.forget(tx_id, &consent);
            } else if grant == Grant::Yes && self.gate.screenings.awaits(tx_id, &consent) {
                continue;
            }
            let (act, memo) = match (grant, request.answer_of(&self.config.node_id)) {
                _ if consent.needs_person() && !self.approves(tx_id, request) => continue,
                (Grant::Yes, RequestAct::Approve) | (Grant::Never, RequestAct::Decline) => continue,
                (Grant::Yes, _) => (RequestAct::Approve, String::new()),
                (Grant::Never, _) => (RequestAct::Decline, ruling.message.clone()),
                // A person's decline and its reason stay until enough people have overruled them.
                (_, RequestAct::Decline) if consent.vetoed => continue,
                (_, RequestAct::Approve | RequestAct::Decline) => {
                    (RequestAct::Withdraw, String::new())
                }
                _ => continue,
            };
            let said = RequestBody::new(
                act,
                tx_id.clone(),
                request.value.clone(),
                request.expires_ms,
            );
            let (said, consents) = (RequestBody { memo, ..said }, self.consents(tx_id));
            if self
                .say_unattended(now, said, request.digest, consents)
                .is_ok()
            {
                return self.report_ruling("approval", asked, consent.clients().join(","), ruling);
            }
        }
    }
}
