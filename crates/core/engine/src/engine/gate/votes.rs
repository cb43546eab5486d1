//! Decides whether this node signs a vote for a value, and whether it sends that vote.
//!
//! | check | before the sign guard is written | at each sending, until the vote is recorded |
//! |---|---|---|
//! | the bars of every deed, such as a pause or a kept give-up | yes | yes |
//! | the stops, the approval, the policy and its limits | yes | yes |
//! | funds, screening, the forecast of new rules, a new account | yes | |
//! | the ids of the trustee's other accounts | yes | |
//!
//! A client's vote is not checked for funds or screened, unless it is for a released request and the
//! trustee enforces a policy.
//!
//! A stop only has to be stored. It holds back a vote wherever that vote waits.
//!
//! The reported checks are not repeated, because a node that has written its sign guard cannot
//! abstain any more. One failed reading would then make it silent.

use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::request::Release;
use quorate_protocol::statement::{VoteBody, parse, request_digest};
use quorate_protocol::wire::{Batch, LogBatch, PolicyRuling, SilencePolicy};
use quorate_protocol::{Choice, TxId, Value, reasons};

use super::{Deed, Permit, Statement};
use crate::api::{Consent, Now, Reject};
use crate::engine::requests::stops::refuse_for;
use crate::engine::votes::clients::unavailable;
use crate::engine::{Engine, Holder};
use crate::policy::Verdict;

/// Why this node does not vote for a released request yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holding {
    /// Fewer than t approvers are reachable, so the ballot would time out.
    Unreachable,
    /// Fewer than t members hold the log up to the release, so it may be on a fork.
    Unheld,
    /// The gate bars the vote. See [`Engine::bar_of`].
    Shut,
    /// A rolling limit has no room for the request yet.
    Limit,
    /// The account is not known to have the money, or the request would fail. See [`Engine::funding`].
    Funds,
}

/// A vote for a released request that this trustee has yet to cast.
#[derive(Clone, Copy, Debug)]
pub struct OwedVote<'a> {
    /// The release, which names the ballot of the current try.
    pub release: &'a Release,
    /// Why the node holds the vote back. It is `None` if the vote is due.
    pub holding: Option<Holding>,
}

/// Who wants a vote.
#[derive(Clone, Copy)]
pub(crate) enum Voter<'a> {
    /// The node itself, because its trustee approves a released request.
    Node,
    /// The client with this name.
    Client(&'a str),
    /// Whoever wanted the vote that is under way, which must be signed again under new rules.
    Earlier,
}

/// Why the gate has let a vote pass. Each sending of that vote checks that this still holds.
#[derive(Clone, Debug)]
pub(crate) struct Grounds {
    basis: Basis,
    /// How many pauses had begun. A vote from before a pause may have come from the stolen TLS
    /// certificate that was the reason for that pause, so it stays withheld afterwards.
    pauses: u64,
}

#[derive(Clone, Debug)]
enum Basis {
    /// The trustee approves the request with this digest.
    Approval([u8; 32]),
    Direct(DirectVote),
}

/// A vote that a client has cast without a request.
#[derive(Clone, Debug)]
struct DirectVote {
    client: String,
    /// The ids of the client's own earlier stops, which its vote passes. A later stop holds.
    passed_stops: Vec<u64>,
    /// [`Engine::changed_consents`] at the time of the vote. Reading the stops takes a query of the
    /// journal, which is left out while nobody has said anything since.
    changed_consents: u64,
}

/// A vote that has passed the gate.
pub(crate) struct PermittedVote {
    /// The statement, unless the client has signed its own.
    pub(crate) statement: Permit<Statement>,
    /// It is `None` for an abstention.
    pub(crate) grounds: Option<Grounds>,
}

/// The stops against a vote.
struct VoteStops {
    /// The digest of the request for the vote's value, whether or not that request exists.
    digest: [u8; 32],
    consent: Consent,
    /// Whether the ballot is a try of a request.
    is_try: bool,
}

fn not_due(why: &str) -> Reject {
    unavailable("VOTE_NOT_DUE", why)
}

impl Engine {
    /// The try in which this trustee has yet to vote, and why it holds that vote back, if it does.
    pub fn owed_vote(&self, tx_id: &TxId) -> Option<OwedVote<'_>> {
        let requested = self.state.requested(tx_id)?;
        let release = requested.release.as_ref()?;
        let request = requested.of_digest(&release.digest)?;
        let ballot = self.state.ballot(&release.ballot);
        let is_over =
            ballot.is_some_and(|ballot| is_final(ballot.state) || !self.takes_part(ballot));
        if !self.approves(tx_id, request) || is_over || self.own_recorded(&release.ballot).is_some()
        {
            return None;
        }
        // The chain may have undone the failure since the approval.
        self.check_replacement(tx_id, &request.value).ok()?;
        let approvers = self.state.approvers(request);
        let reachable = approvers.filter(|approver| self.reaches(approver));
        let holding = if !self.may(Deed::Vote(&release.ballot, &release.value)) {
            Some(Holding::Shut)
        } else if !self.fits(release.segment, tx_id) {
            Some(Holding::Limit)
        } else if reachable.count() < self.state.rules().threshold()
            && !ballot.is_some_and(|ballot| ballot.is_started())
        {
            // The ballot would time out and use up a try. A ballot that has started has its
            // deadline already, so holding the vote back would save nothing there.
            Some(Holding::Unreachable)
        } else if self.awaits_funds(release) {
            Some(Holding::Funds)
        } else if self.committed() < release.segment {
            // A fork of the store could otherwise release a request with a withdrawn approval.
            Some(Holding::Unheld)
        } else {
            None
        };
        Some(OwedVote { release, holding })
    }

    /// Lets a vote pass, or says what bars it. An abstention is not checked.
    pub(crate) fn permit_vote(
        &mut self,
        now: Now,
        tx_id: &TxId,
        choice: &Choice,
        voter: Voter<'_>,
    ) -> Result<PermittedVote, Reject> {
        let grounds = match choice.value() {
            Some(value) => Some(self.check_vote(now, tx_id, value, voter)?),
            None => None,
        };
        let body = VoteBody {
            tx_id: tx_id.clone(),
            choice: choice.clone(),
            time_ms: now.wall_ms,
        };
        let statement = Permit(self.statement(&self.rules_of(tx_id), &body));
        Ok(PermittedVote { statement, grounds })
    }

    fn check_vote(
        &mut self,
        now: Now,
        tx_id: &TxId,
        value: &Value,
        voter: Voter<'_>,
    ) -> Result<Grounds, Reject> {
        let basis = match voter {
            Voter::Node => self.check_due(now, tx_id)?,
            Voter::Client(client) => self.check_client(now, tx_id, value, client)?,
            Voter::Earlier => {
                let grounds = self.grounds_of(tx_id, value)?;
                self.check_grounds(now, tx_id, value, &grounds)?;
                grounds.basis
            }
        };
        self.check_bars(Deed::Vote(tx_id, value))?;
        self.check_destination(now, tx_id)?;
        self.check_consequences(now, tx_id)?;
        // The claim comes last, because it is stored and keeps the id from the other accounts.
        self.claim(now, Holder::Ballot(tx_id), value)?;
        Ok(Grounds {
            basis,
            pauses: self.gate.pauses,
        })
    }

    /// Checks that the vote for a released request is due.
    fn check_due(&mut self, now: Now, ballot: &TxId) -> Result<Basis, Reject> {
        let refusal = || not_due("this request's vote is not due yet");
        let tx_id = ballot.user_id();
        let digest = match self.owed_vote(&tx_id) {
            Some(OwedVote {
                release,
                holding: None,
            }) if release.ballot == *ballot => release.digest,
            _ => return Err(refusal()),
        };
        let consent = self.open_consent(&tx_id, &digest).ok_or_else(refusal)?;
        // A pause brings overruled stops back, but keeps the approval of a decided payment.
        refuse_for(&tx_id, consent.standing_stops())?;
        // A new address book or policy has all payments screened again. Once the other trustees
        // have decided, the findings change nothing.
        if self.can_hold_back(ballot) {
            self.check_screening(&tx_id, &consent)?;
        }
        // The vote is the last step that the policy can withhold, so the audit record gets its
        // ruling. Since the approval, the policy may have become stricter, or an approver's TLS
        // certificate may have been revoked.
        if self.drop_revoked(&tx_id) || !self.rule_on(now, "vote", &tx_id, &digest) {
            self.approvals.changed.insert(tx_id);
            return Err(refusal());
        }
        Ok(Basis::Approval(digest))
    }

    fn open_consent(&self, tx_id: &TxId, digest: &[u8; 32]) -> Option<Consent> {
        let request = self.state.requested(tx_id)?.of_digest(digest)?;
        Some(self.consent(tx_id, request))
    }

    /// Checks a vote that a client submits, whether the node or the client signs it.
    fn check_client(
        &mut self,
        now: Now,
        ballot: &TxId,
        value: &Value,
        client: &str,
    ) -> Result<Basis, Reject> {
        // These two checks need no policy. A direct vote could otherwise get past the approval that
        // a replacement needs, or past a colleague's stop.
        self.check_replacing_vote(ballot)?;
        let VoteStops {
            digest,
            consent,
            is_try,
        } = self.stops_of_vote(ballot, value);
        // Clients retry the vote in a try by themselves, so it does not pass their own stops either.
        let (own, others): (Vec<_>, Vec<_>) = consent
            .standing_stops()
            .partition(|stop| !is_try && stop.is_by(client));
        refuse_for(&ballot.user_id(), others.into_iter())
            .inspect_err(|_| self.note_refused(ballot))?;
        self.check_bars(Deed::Vote(ballot, value))?;

        let owed = self.owed_vote(&ballot.user_id());
        if let Some(owed) = owed.filter(|owed| owed.release.ballot == *ballot) {
            let approval = Basis::Approval(owed.release.digest);
            if self.policy().is_none() {
                return Ok(approval);
            }
            // Under an enforced policy, the node accepts a client's vote for a request only when
            // its own vote would be due. The client could otherwise get past the limits and the
            // check of funds.
            let due = self.check_due(now, ballot);
            return if self.enforces() { due } else { Ok(approval) };
        }
        self.check_other_declines(&ballot.user_id(), &digest, &client.into())
            .inspect_err(|_| self.note_refused(ballot))?;
        if let Some(ruling) = self.rule_on_direct_vote(now, ballot, value, client) {
            let refusal = refusal_by(&ruling);
            self.report_ruling("vote", ballot, value, client.to_owned(), ruling.view);
            refusal.inspect_err(|_| self.note_refused(ballot))?;
        }
        Ok(Basis::Direct(DirectVote {
            client: client.to_owned(),
            passed_stops: own.iter().map(|stop| stop.id).collect(),
            changed_consents: self.gate.changed_consents,
        }))
    }

    fn stops_of_vote(&self, ballot: &TxId, value: &Value) -> VoteStops {
        let tx_id = ballot.user_id();
        let digest = match self.state.release_of(ballot) {
            // The value of a later try can differ from the requested value.
            Some(release) => release.digest,
            None => request_digest(self.state.rules().cluster_id(), &tx_id, value),
        };
        let requested = self.state.requested(&tx_id);
        let request = requested.and_then(|requested| requested.of_digest(&digest));
        VoteStops {
            digest,
            consent: self.vetoes_of(&tx_id, &digest),
            is_try: request.is_some_and(|request| request.tries.contains(ballot)),
        }
    }

    /// What the policy says about a client's direct vote. Returns `None` if there is no policy.
    fn rule_on_direct_vote(
        &self,
        now: Now,
        ballot: &TxId,
        value: &Value,
        client: &str,
    ) -> Option<DirectRuling> {
        let policy = self.policy()?;
        let action = self.state.action(ballot, value);
        let ruling = self.with_case(now.wall_ms, &action, Some(&[client]), |case| {
            policy.rule_direct(case)
        });
        Some(DirectRuling {
            is_refusal: *ruling.verdict == Verdict::Refuse,
            view: policy.view(ruling),
        })
    }

    /// The grounds of the vote that this process has under way for a value.
    fn grounds_of(&self, ballot: &TxId, value: &Value) -> Result<Grounds, Reject> {
        let local = self.locals.get(ballot);
        let grounds = local.and_then(|local| {
            let is_guarded = local.guard.as_ref()?.choice.value() == Some(value);
            if is_guarded {
                local.grounds.clone()
            } else {
                None
            }
        });
        grounds.ok_or_else(|| not_due("this node no longer has that vote under way"))
    }

    /// Checks that nothing has stopped a vote since the gate has let it pass.
    fn check_grounds(
        &mut self,
        now: Now,
        ballot: &TxId,
        value: &Value,
        grounds: &Grounds,
    ) -> Result<(), Reject> {
        let is_direct =
            matches!(grounds.basis, Basis::Direct(_)) && self.state.release_of(ballot).is_none();
        // The sign guard prevents an abstention, and eight silent ballots would get the trustee
        // banned. Only a pause then still withholds the decision.
        if is_direct && self.state.rules().silence() == SilencePolicy::Ban {
            return Ok(());
        }
        if grounds.pauses != self.gate.pauses {
            return Err(not_due("this trustee has paused since the vote was cast"));
        }
        let deed = Deed::Vote(ballot, value);
        // A late vote changes nothing, and only keeps this trustee from being marked silent.
        if is_direct && self.state.ballot(ballot).is_some_and(Ballot::is_decided) {
            return self.pause_bars(deed).map_or(Ok(()), Err);
        }
        self.check_bars(deed)?;
        match &grounds.basis {
            Basis::Approval(digest) => self.check_still_approved(now, ballot, digest),
            Basis::Direct(vote) => self.check_still_allowed(now, ballot, value, vote),
        }
    }

    fn check_still_approved(
        &mut self,
        now: Now,
        ballot: &TxId,
        digest: &[u8; 32],
    ) -> Result<(), Reject> {
        let tx_id = ballot.user_id();
        self.drop_revoked(&tx_id);
        let requested = self.state.requested(&tx_id);
        let request = requested.and_then(|requested| requested.of_digest(digest));
        let Some(request) = request.filter(|request| self.approves(&tx_id, request)) else {
            return Err(not_due("this trustee no longer approves the request"));
        };
        self.check_consent(now, &tx_id, request, &self.consent(&tx_id, request))?;
        let release = self.state.release_of(ballot);
        if release.is_some_and(|release| !self.fits(release.segment, &tx_id)) {
            return Err(not_due("a rolling limit has no room for the request"));
        }
        Ok(())
    }

    fn check_still_allowed(
        &mut self,
        now: Now,
        ballot: &TxId,
        value: &Value,
        vote: &DirectVote,
    ) -> Result<(), Reject> {
        if vote.changed_consents != self.gate.changed_consents {
            let consent = self.stops_of_vote(ballot, value).consent;
            let stops = consent.standing_stops();
            let later = stops
                .filter(|stop| !(stop.is_by(&vote.client) && vote.passed_stops.contains(&stop.id)));
            refuse_for(&ballot.user_id(), later)?;
        }
        let Some(ruling) = self.rule_on_direct_vote(now, ballot, value, &vote.client) else {
            return Ok(());
        };
        refusal_by(&ruling).inspect_err(|_| {
            self.report_ruling("vote", ballot, value, vote.client.clone(), ruling.view);
        })
    }

    /// Whether a vote of this trustee may leave the node now. If not, the node stops sending it.
    pub(crate) fn lets_vote_leave(&mut self, vote: &VoteBody) -> bool {
        let ballot = &vote.tx_id;
        let Some(value) = vote.choice.value() else {
            return true;
        };
        if self.own_recorded(ballot).is_some() {
            return true;
        }
        let now = self.clock.now;
        let checked = self
            .grounds_of(ballot, value)
            .and_then(|grounds| self.check_grounds(now, ballot, value, &grounds));
        if let Err(bar) = &checked {
            self.end_withheld_vote(vote, bar);
        }
        checked.is_ok()
    }

    /// Lets statements pass to the peers, without the votes of this trustee that are withheld.
    /// Returns `None` if nothing is left.
    pub(crate) fn permit_for_peers(&mut self, mut batch: Batch) -> Option<Permit<Batch>> {
        let count = batch.votes.len();
        batch.votes.retain(|traced| {
            let signed = traced.vote.as_ref();
            match signed.map(|signed| parse::<VoteBody>(&signed.statement)) {
                Some(Ok((header, vote))) if self.is_own(&header.node_id) => {
                    self.lets_vote_leave(&vote)
                }
                _ => true,
            }
        });
        let nothing = || Batch {
            direct: batch.direct,
            ..Batch::default()
        };
        if batch.votes.len() < count && batch == nothing() {
            return None;
        }
        Some(Permit(batch))
    }

    /// Lets a signed batch pass to the store, unless one of this trustee's votes in it is withheld.
    pub(crate) fn permit_for_store(
        &mut self,
        batch: LogBatch,
        own_votes: &[VoteBody],
    ) -> Option<Permit<LogBatch>> {
        // All votes are checked, so that the next batch lacks all that are withheld.
        let withheld = own_votes.iter().filter(|vote| !self.lets_vote_leave(vote));
        if withheld.count() > 0 {
            return None;
        }
        Some(Permit(batch))
    }
}

/// The policy's result for a direct vote.
struct DirectRuling {
    is_refusal: bool,
    view: PolicyRuling,
}

fn refusal_by(ruling: &DirectRuling) -> Result<(), Reject> {
    if ruling.is_refusal && ruling.view.enforced {
        return Err(Reject::Policy {
            reason: reasons::POLICY_REFUSED,
            why: ruling.view.message.clone(),
        });
    }
    Ok(())
}
