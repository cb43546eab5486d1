//! Handles the votes that clients submit. It checks each vote against the sign guard, has it
//! signed, and answers the waiting clients.

use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::state::Refusal;
use quorate_protocol::statement::{self, Vote, VoteBody};
use quorate_protocol::wire::{self, BallotState};
use quorate_protocol::words::{duration, violation_word};
use quorate_protocol::{Choice, NodeId, TxId};

use crate::api::{Answer, CallId, Effect, GuardedVote, Handed, Now, Record, Reject, Submit, Wait};
use crate::engine::gate::{PermittedVote, Voter};
use crate::engine::local::{Journal, Local};
use crate::engine::{Engine, Pending, Signing, Waiting};

/// When a client should try again, in milliseconds.
pub(crate) const RETRY_MS: u64 = 1_000;

/// How a vote has reached the engine.
#[derive(Clone, Copy)]
pub(crate) enum Call {
    /// Its client waits, and it has not passed admission control yet.
    New(CallId),
    /// Its client waits, and its turn has come.
    Admitted(CallId),
    /// Its client no longer waits, and another trustee has opened the ballot since.
    Kept,
}

impl Call {
    fn request(self) -> Option<CallId> {
        match self {
            Self::New(request) | Self::Admitted(request) => Some(request),
            Self::Kept => None,
        }
    }
}

impl Engine {
    /// This node's local state for a transaction. The first call starts a lookup in the journal.
    pub(crate) fn local(&mut self, now: Now, tx_id: &TxId) -> &mut Local {
        let asked = self
            .locals
            .get(tx_id)
            .is_some_and(|local| local.journal != Journal::NotAsked);
        let ticket = (!asked).then(|| self.ask(now, Pending::Lookup(tx_id.clone())));
        let local = self.locals.get_or_insert_with(tx_id, Box::default);
        if let Some(ticket) = ticket {
            let tx_id = tx_id.clone();
            self.out.push(Effect::Lookup { ticket, tx_id });
            local.journal = Journal::Asked(ticket);
        }
        local
    }

    /// Checks and casts a vote. A client that no longer waits learns of a refusal when it retries.
    pub(crate) fn submit(&mut self, now: Now, call: Call, submit: Submit) {
        if let Err(reject) = self.try_submit(now, call, submit)
            && let Some(request) = call.request()
        {
            self.answer(request, Err(reject));
        }
    }

    fn try_submit(&mut self, now: Now, call: Call, submit: Submit) -> Result<(), Reject> {
        if let Some(why) = self.not_a_member()
            && !self.is_early()
        {
            return Err(Reject::NotAMember(why));
        }
        if !self.is_in_service() {
            if matches!(self.signing, Signing::Stopped(_))
                && let Some(stopped) = self.not_signing(now)
            {
                return Err(stopped);
            }
            return Err(unavailable("STARTING", "this node is still starting"));
        }
        // Verify the statement before any lookup, so that an invalid one leaves no state behind.
        let (choice, vote) = match &submit.handed {
            Handed::Choice(choice) => (choice.clone(), None),
            Handed::Statement(signed) => {
                let vote = self.open_own(submit.tx_id.as_ref(), signed)?;
                (vote.body.choice.clone(), Some(vote))
            }
        };
        let tx_id = match (&submit.tx_id, &vote) {
            (Some(tx_id), _) => tx_id.clone(),
            (None, Some(vote)) => vote.body.tx_id.clone(),
            (None, None) => {
                return Err(Reject::Invalid {
                    field: "tx_id",
                    detail: "is missing".into(),
                });
            }
        };
        // The latest call for a transaction replaces one that was turned away.
        self.admission.take_kept(&tx_id);
        let ballot = self.state.ballot(&tx_id);
        if let Some(ballot) = ballot.filter(|ballot| !self.takes_part(ballot)) {
            return Err(self.not_its_ballot(ballot));
        }
        let proposed = self.state.check_proposed(&tx_id, &choice);
        let requested = || self.state.check_requested(&tx_id, ballot, &choice);
        if let Err(Refusal::Malformed(detail)) = proposed.and_then(|()| requested()) {
            let field = "tx_id";
            return Err(Reject::Invalid { field, detail });
        }
        // Two signed choices are double voting, which bans this trustee, and they could help two
        // values to t votes.
        match self.first_choice(&tx_id) {
            Some(first) if first != choice => return Err(Reject::SecondChoice { tx_id, first }),
            Some(_) => {}
            None => self.may_start(now, &tx_id, vote.as_ref())?,
        }
        // A guard does not prove that the vote is in the log. It may have expired or never arrived.
        let repeated = self.own_recorded(&tx_id).is_some();
        let waiting = Waiting {
            tx_id: tx_id.clone(),
            choice: choice.clone(),
            wait: submit.wait,
            repeated,
        };
        // The journal may have a choice from before a restart, which this vote must not contradict.
        if self.local(now, &tx_id).journal != Journal::Known {
            if let Some(request) = call.request() {
                self.park(now, request, submit, waiting);
            }
            return Ok(());
        }
        if !repeated && let Some(ban) = self.own_ban() {
            return Err(ban);
        }
        let signing = self
            .locals
            .get(&tx_id)
            .is_some_and(|local| local.is_voting());
        if !repeated && !signing {
            // Votes on existing ballots are still accepted. They let those ballots finish, and keep
            // this trustee from being marked silent.
            if self.state.ballot(&tx_id).is_none() {
                if let Some(why) = self.back_pressure(now) {
                    return Err(unavailable("COORDINATOR_UNAVAILABLE", &why));
                }
                // A change of rules may be what ends the overload.
                let may_open =
                    tx_id.is_rules() || self.admission.is_free(self.state.rules().total());
                if !may_open && let Call::New(request) = call {
                    let client = submit.client.clone();
                    self.park(now, request, submit, waiting);
                    self.await_turn(now, tx_id, client, request);
                    return Ok(());
                }
            }
            self.begin_vote(now, &tx_id, choice, Voter::Client(&submit.client), vote)?;
        }
        if let Some(request) = call.request() {
            self.calls.insert(request, waiting);
            self.local(now, &tx_id).waiters.insert(request);
        }
        self.touch(&tx_id);
        Ok(())
    }

    /// Sets a call aside until the journal has answered, or until its turn has come.
    fn park(&mut self, now: Now, request: CallId, submit: Submit, waiting: Waiting) {
        let local = self.local(now, &waiting.tx_id);
        local.parked.insert(request, submit);
        self.calls.insert(request, waiting);
    }

    pub(crate) fn not_its_ballot(&self, ballot: &Ballot) -> Reject {
        Reject::NotAMember(format!(
            "the ballot {} uses the rules of epoch {}, which do not contain these keys of {}",
            ballot.tx_id,
            ballot.rules.epoch(),
            self.config.node_id
        ))
    }

    /// Opens a statement that a client signed, which must be this node's trustee's.
    fn open_own(
        &self,
        tx_id: Option<&TxId>,
        signed: &wire::SignedStatement,
    ) -> Result<Vote, Reject> {
        let (header, body) = statement::parse::<VoteBody>(&signed.statement)?;
        if header.node_id != self.config.node_id {
            return Err(Reject::OtherTrustee {
                own: self.config.node_id.clone(),
                found: header.node_id,
            });
        }
        if tx_id.is_some_and(|tx_id| *tx_id != body.tx_id) {
            return Err(Reject::Invalid {
                field: "tx_id",
                detail: format!(
                    "differs from the tx_id in the statement, which is {}",
                    body.tx_id
                ),
            });
        }
        let rules = self.rules_of(&body.tx_id);
        let verifier = self.verifier.as_ref();
        Ok(statement::open_parsed(
            signed, header, body, &rules, verifier,
        )?)
    }

    /// What this trustee has already chosen, as far as it is in memory.
    pub(crate) fn first_choice(&self, tx_id: &TxId) -> Option<Choice> {
        // A vote in the log takes precedence over a guard that was written before this node knew of
        // that vote.
        let recorded = self.own_recorded(tx_id).map(|vote| &vote.body.choice);
        let guard = self
            .locals
            .get(tx_id)
            .and_then(|local| local.guard.as_ref());
        recorded.or(guard.map(|guard| &guard.choice)).cloned()
    }

    /// This trustee's vote in the log.
    pub(crate) fn own_recorded(&self, tx_id: &TxId) -> Option<&Vote> {
        let ballot = self
            .state
            .ballot(tx_id)
            .filter(|ballot| self.takes_part(ballot))?;
        let recorded = ballot.votes.get(&self.config.node_id)?;
        Some(&recorded.vote)
    }

    pub(crate) fn own_ban(&self) -> Option<Reject> {
        let ban = self.state.member(&self.config.node_id)?.ban.as_ref()?;
        Some(Reject::Banned {
            node_id: self.config.node_id.clone(),
            reason: violation_word(ban.kind).to_owned(),
        })
    }

    /// Whether a first vote for this transaction may be begun now.
    fn may_start(&self, now: Now, tx_id: &TxId, vote: Option<&Vote>) -> Result<(), Reject> {
        if let Some(ban) = self.own_ban() {
            return Err(ban);
        }
        let ended = match self.state.ballot(tx_id) {
            // A first vote is accepted until the deadline, even if it is late, so that a slow
            // trustee is not marked silent.
            Some(ballot) => {
                let due = ballot.deadline_ms().is_some_and(|at| at <= now.wall_ms);
                Some(ballot.state).filter(|state| is_final(*state) && (ballot.roll_called || due))
            }
            None => self.state.collected(tx_id),
        };
        // Such a ballot would abort at once, and its tx_id could never be used again.
        if self.state.ballot(tx_id).is_none()
            && ended.is_none()
            && let Some(why) = self.too_few_trustees()
        {
            return Err(Reject::Unavailable {
                reason: "TOO_FEW_TRUSTEES",
                why,
                retry_ms: 60_000,
            });
        }
        if let Some(state) = ended {
            let tx_id = tx_id.clone();
            return Err(Reject::BallotClosed { tx_id, state });
        }
        if let Some(vote) = vote {
            // The log records no vote that is too far in the future or too old, and the sign guard
            // would keep the choice even so.
            let off_ms = i64::try_from(i128::from(vote.body.time_ms) - i128::from(now.wall_ms))
                .unwrap_or(i64::MAX);
            let limit_ms = self.state.rules().clock_skew_ms();
            if off_ms.unsigned_abs() > limit_ms {
                return Err(Reject::ClockOff { off_ms, limit_ms });
            }
        }
        self.not_signing(now).map_or(Ok(()), Err)?;
        if now.wall_ms < self.votes_from_ms {
            let why = format!(
                "this node's clock was set back to {} before the end of its quarantine, so a vote \
                 could count as double voting: correct the clock before you restart the node",
                duration(self.votes_from_ms - now.wall_ms)
            );
            return Err(unavailable("NODE_CLOCK_OFF", &why));
        }
        Ok(())
    }

    /// What a client is told while nothing is signed.
    pub(crate) fn not_signing(&self, now: Now) -> Option<Reject> {
        let why = self.signing_stopped(now)?;
        Some(Reject::Unavailable {
            reason: match self.signing {
                Signing::Stopped(_) => "SIGNING_STOPPED",
                _ => "QUARANTINE",
            },
            why,
            retry_ms: match self.signing {
                Signing::Quarantined { wall_ms, mono_ms } => wall_ms
                    .saturating_sub(now.wall_ms)
                    .max(mono_ms.saturating_sub(now.mono_ms)),
                _ => 60_000,
            },
        })
    }

    /// Asks the gate, makes the choice durable, and then signs it or takes the signature handed in.
    pub(crate) fn begin_vote(
        &mut self,
        now: Now,
        tx_id: &TxId,
        choice: Choice,
        voter: Voter<'_>,
        handed: Option<Vote>,
    ) -> Result<(), Reject> {
        // The guard may have come from the journal only now.
        if let Some(first) = self.first_choice(tx_id)
            && first != choice
        {
            let tx_id = tx_id.clone();
            return Err(Reject::SecondChoice { tx_id, first });
        }
        self.may_start(now, tx_id, handed.as_ref())?;
        if handed.is_none() && !self.config.signs_votes {
            return Err(Reject::Invalid {
                field: "vote",
                detail:
                    "this node does not have its trustee's vote key: submit a statement that is \
                     signed with that key"
                        .into(),
            });
        }
        let PermittedVote { statement, grounds } = self.permit_vote(now, tx_id, &choice, voter)?;
        self.admission.vote_began(now, tx_id);
        self.local(now, tx_id).grounds = grounds;
        if let Some(vote) = handed {
            self.guard(tx_id, choice, vote.signed.statement.clone());
            self.say_own_vote(now, tx_id, vote.signed);
            return Ok(());
        }
        self.guard(tx_id, choice, statement.bytes.clone());
        self.local(now, tx_id).signing_vote = true;
        let pending = Pending::SignVote(tx_id.clone(), statement.bytes.clone());
        self.sign_permitted(now, pending, statement);
        Ok(())
    }

    fn guard(&mut self, tx_id: &TxId, choice: Choice, statement: Vec<u8>) {
        // A node that forgot its choice in a crash could sign another one afterwards.
        self.persist(Record::Guard {
            tx_id: tx_id.clone(),
            choice: choice.clone(),
            statement: statement.clone(),
        });
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.guard = Some(GuardedVote { choice, statement });
        }
    }

    /// Adopts an own vote that the log shows, where there is no guard.
    pub(crate) fn adopt_own_vote(&mut self, ballot: &Ballot) {
        if let Some(recorded) = ballot.votes.get(&self.config.node_id) {
            let vote = recorded.vote.clone();
            self.guard(&ballot.tx_id, vote.body.choice, vote.signed.statement);
        }
    }

    /// Answers whoever waits for what the ballot has reached.
    pub(crate) fn answer_waiters(&mut self, ballot: &Ballot) {
        let tx_id = &ballot.tx_id;
        let Some(local) = self.locals.get(tx_id) else {
            return;
        };
        // A vote that is only signed can still be lost, and its client would not repeat it.
        let Some(recorded) = ballot.votes.get(&self.config.node_id) else {
            return;
        };
        let vote = &recorded.vote;
        let first = &vote.body.choice;
        let state = ballot.state;
        let reached = |waiting: &Waiting| match waiting.wait {
            _ if waiting.choice != *first => true,
            Wait::Recorded => true,
            Wait::Decided => !matches!(
                state,
                BallotState::Collecting | BallotState::ThresholdReached
            ),
            // A client that waits for a change of rules expects the new rules afterwards.
            Wait::Confirmed => {
                is_final(state)
                    && self
                        .state
                        .changing()
                        .is_none_or(|change| change.tx_id != ballot.tx_id)
            }
        };
        let ready: Vec<_> = local
            .waiters
            .iter()
            .filter(|request| self.calls.get(request).is_none_or(reached))
            .copied()
            .collect();
        for request in ready {
            if let Some(local) = self.locals.get_mut(tx_id) {
                local.waiters.remove(&request);
            }
            let Some(waiting) = self.calls.remove(&request) else {
                continue;
            };
            let Some(view) = self.view(tx_id) else {
                continue;
            };
            let result = match waiting.choice == *first {
                true => Ok(Answer {
                    ballot: view,
                    vote: vote.signed.clone(),
                    repeated: waiting.repeated,
                }),
                // Another choice was signed elsewhere while this request waited.
                false => Err(Reject::SecondChoice {
                    tx_id: tx_id.clone(),
                    first: first.clone(),
                }),
            };
            self.answer(request, result);
        }
    }

    pub(crate) fn reject_waiters(&mut self, tx_id: &TxId, reject: &Reject) {
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        for request in std::mem::take(&mut local.waiters) {
            self.calls.remove(&request);
            self.answer(request, Err(reject.clone()));
        }
    }

    pub(crate) fn reject_closed(&mut self, request: CallId, tx_id: &TxId, state: BallotState) {
        let tx_id = tx_id.clone();
        self.answer(request, Err(Reject::BallotClosed { tx_id, state }));
    }

    /// The ballot never started and was removed; the guards remain.
    pub(crate) fn expired(&mut self, tx_id: &TxId) {
        let reject = Reject::Expired {
            tx_id: tx_id.clone(),
        };
        self.reject_waiters(tx_id, &reject);
        if let Some(local) = self.locals.get_mut(tx_id) {
            // It may open again under other rules.
            local.decisions.clear();
            local.aborts.clear();
        }
        // Keep the local state if requests are still waiting for the journal.
        let parked = self
            .locals
            .get(tx_id)
            .is_some_and(|local| !local.parked.is_empty());
        if self.is_live() && !parked {
            self.drop_local(tx_id);
        }
    }

    /// The log has collected a finished ballot, including this trustee's vote.
    pub(crate) fn collected(&mut self, tx_id: &TxId, state: BallotState) {
        self.reports.forget(tx_id);
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.own_vote = None;
        }
        let reject = Reject::BallotClosed {
            tx_id: tx_id.clone(),
            state,
        };
        self.reject_waiters(tx_id, &reject);
        self.unwatch(tx_id);
    }

    /// Stops answering a call. A vote that was still waiting is kept like one that was turned away.
    pub(crate) fn abandon(&mut self, now: Now, request: CallId) {
        self.admission.leave(request);
        if let Some(waiting) = self.calls.remove(&request) {
            if let Some(local) = self.locals.get_mut(&waiting.tx_id) {
                local.waiters.remove(&request);
                if let Some(submit) = local.parked.remove(&request) {
                    let tx_id = waiting.tx_id.clone();
                    self.admission.keep(now, tx_id, request, submit);
                }
            }
            self.touch(&waiting.tx_id);
        }
    }

    /// Whether `node_id` is this node's own trustee.
    pub(crate) fn is_own(&self, node_id: &NodeId) -> bool {
        *node_id == self.config.node_id
    }
}

pub(crate) fn unavailable(reason: &'static str, why: &str) -> Reject {
    Reject::Unavailable {
        reason,
        why: why.to_owned(),
        retry_ms: RETRY_MS,
    }
}
