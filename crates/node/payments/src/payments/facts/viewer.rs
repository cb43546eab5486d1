//! Looks payments up, and describes their [`Facts`] with this trustee's address book.

use std::sync::Arc;

use quorate_engine::{Engine, Funding, Holding};
use quorate_invoice::Finding;
use quorate_invoice::warning::rank;
use quorate_node_common::shared::status::{ApiError, in_time, shutting_down};
use quorate_node_driver::record::replica::history::closed_by;
use quorate_protocol::ballot::{is_final, state_name};
use quorate_protocol::message::{Fact, Message};
use quorate_protocol::outcome::stands_for;
use quorate_protocol::wire::{self, BallotState, Payment, RequestAct, RequestState};
use quorate_protocol::words::{duration, request_word};
use quorate_protocol::{NodeId, Rules, TxId, command, compose};

use super::{Facts, UnderId};
use crate::payments::Assessor;
use crate::payments::book::Book;
use crate::payments::wallets::add_stated_name;

/// How many payments are looked up in one query of the engine, so that votes are not delayed.
const LOOKED_UP: usize = 200;

/// Describes payments for one call.
pub struct Viewer<'a> {
    /// What the checks read.
    pub node: &'a Arc<Assessor>,
    /// The address book as it was when the call began.
    pub book: Arc<Book>,
    /// The rules as they were when the call began.
    pub rules: Arc<Rules>,
    /// The ended requests that are not in `log.db` yet, oldest first.
    pub unkept: Vec<wire::Request>,
}

impl<'a> Viewer<'a> {
    /// Fails while the address book has a mistake, because names and amounts could then be wrong.
    pub fn new(node: &'a Arc<Assessor>) -> Result<Self, ApiError> {
        Ok(Self::with(node, node.address_book()?))
    }

    /// Uses an empty address book if the file is broken, and then also returns the warning. A broken
    /// book must not keep a trustee from taking an approval back.
    pub fn lenient(node: &'a Arc<Assessor>) -> (Self, Option<wire::Warning>) {
        match node.book.current() {
            Ok(book) => (Self::with(node, book), None),
            Err(why) => {
                let why = format!("payees and tokens have no names, because of an error in {why}");
                (
                    Self::with(node, node.book.current_or_empty()),
                    Some(Finding::BadAddressBook.warning(why)),
                )
            }
        }
    }

    fn with(node: &'a Arc<Assessor>, book: Arc<Book>) -> Self {
        Self {
            node,
            book,
            rules: node.rules.get(),
            unkept: Vec::new(),
        }
    }

    /// The account's name, if the trustee runs several.
    pub fn account(&self) -> Option<&str> {
        self.node.account_name.as_deref()
    }

    /// Asks the engine about each item.
    pub async fn look_up<I: Clone + Send + 'static, T: Send + 'static>(
        &self,
        items: &[I],
        look: fn(&Engine, &I) -> T,
    ) -> Result<Vec<T>, ApiError> {
        let mut found = Vec::with_capacity(items.len());
        for some in items.chunks(LOOKED_UP).map(<[I]>::to_vec) {
            let all =
                move |engine: &Engine| some.iter().map(|it| look(engine, it)).collect::<Vec<_>>();
            found.extend(self.node.look(all).await?);
        }
        Ok(found)
    }

    /// Makes every request that has ended so far available to [`Self::closed`].
    pub async fn catch_up(&mut self) -> Result<(), ApiError> {
        let revision = self.node.look(|engine| engine.state().revision()).await?;
        let mut heads = self.node.feed.heads();
        let fed = in_time(async { heads.wait_for(|head| *head >= revision).await.is_ok() });
        if !fed.await? {
            return Err(shutting_down());
        }
        let entries = self.node.feed.unkept(usize::MAX);
        let events = entries.iter().flat_map(|(entry, _)| &entry.events);
        self.unkept = events.filter_map(closed_by).cloned().collect();
        Ok(())
    }

    /// The ended requests for an id, newest first.
    pub fn closed(&self, tx_id: &TxId) -> Vec<wire::Request> {
        let recent = self
            .unkept
            .iter()
            .rev()
            .filter(|it| it.tx_id == tx_id.as_str());
        let mut all: Vec<_> = recent.cloned().collect();
        let mut kept = self.node.kept.closed_requests(tx_id);
        kept.retain(|request| !all.contains(request));
        all.extend(kept);
        all
    }

    /// The ended request with this digest, and its ballot as it is now.
    pub async fn ended(&self, tx_id: &TxId, digest: &[u8]) -> Result<Option<Facts>, ApiError> {
        let tx_id = tx_id.clone();
        let found = self.node.look(move |it| UnderId::of(it, &tx_id, None));
        let is_it = |it: &Facts| it.request.iter().any(|it| it.closed && it.digest == digest);
        Ok(found.await?.payments(self).into_iter().find(is_it))
    }

    /// Adds the ended request that a ballot was for, if there is one.
    pub fn add_closed(&self, tx_id: &TxId, facts: &mut Facts) {
        if let (None, Some(ballot)) = (&facts.request, &facts.ballot) {
            let mut closed = self.closed(tx_id).into_iter();
            facts.request = closed.find(|request| stands_for(ballot, request));
        }
    }

    /// Describes a payment as clients see it.
    pub fn payment(&self, tx_id: &TxId, mut facts: Facts) -> Payment {
        facts.correct_request();
        let mut payment = match facts.value() {
            Some(value) => {
                self.book
                    .describe(&self.rules, tx_id, &value, facts.attachment.as_deref())
            }
            None => Payment {
                tx_id: tx_id.to_string(),
                description: "no value has a vote".to_owned(),
                states_facts: true,
                ..Payment::default()
            },
        };
        if let Some(ballot) = &facts.ballot {
            add_ballot(&mut payment, ballot);
            payment.set_failure(facts.failure);
            if ballot.state() == BallotState::Confirmed
                && let Some(doubt) = self.node.reports.doubt()
            {
                payment.advice = doubt.to_owned();
                payment.warnings.push(
                    Finding::FinalityBroken.warning("the chain may have undone this payment"),
                );
            }
        }
        if let Some(request) = &facts.request {
            let decides = facts.is_decided()
                || request.state() == RequestState::Released && !payment.waits_for.is_empty();
            if !decides {
                payment.status = request_word(request.state()).to_owned();
                payment.waits_for = self.waits_for(request);
            }
            payment.opened_ms = request.opened_ms;
            add_stated_name(&self.book, &mut payment, &request.memo);
            payment.approved_by.clone_from(&request.approved_by);
            // An approval that was withdrawn after its vote has still made the payment.
            if let Some(ballot) = facts.ballot.as_ref().filter(|_| facts.is_decided()) {
                let voters = ballot
                    .trustees
                    .iter()
                    .filter(|it| it.choice.is_some() && it.choice == ballot.value);
                payment
                    .approved_by
                    .extend(voters.map(|it| it.node_id.clone()));
                payment.approved_by.sort_unstable();
                payment.approved_by.dedup();
            }
            payment.set_own_answer(answer_of(request, &self.node.own));
        }
        if facts.is_decided() {
            if let Some(name) = self
                .former_name(&payment.payee)
                .filter(|_| payment.payee_name.is_empty())
            {
                payment.description += &format!(", a former address of {name}");
                payment.payee_name.clone_from(name);
            }
            let calls = payment
                .calls
                .iter_mut()
                .map(|it| (&it.payee, &mut it.payee_name));
            let movements = payment
                .movements
                .iter_mut()
                .map(|it| (&it.payee, &mut it.payee_name));
            for (payee, name) in calls.chain(movements).filter(|it| it.1.is_empty()) {
                *name = self.former_name(payee).cloned().unwrap_or_default();
            }
        } else if let Some(request) = facts.request.as_ref().filter(|it| !it.closed) {
            payment.warnings.extend(
                request
                    .declines
                    .iter()
                    .map(|it| Finding::Declined.warning(self.declined(it, "this request"))),
            );
            if facts.has_lost_its_requester {
                payment
                    .warnings
                    .push(Finding::RequesterLeft.warning(format!(
                        "{} has made this request, and has since been removed or has had its keys \
                     replaced during a pause. A thief may have made it",
                        request.requested_by
                    )));
            }
            payment
                .warnings
                .extend(facts.staff.revoked.iter().map(|name| {
                    let why = "the person was removed, or a TLS certificate or its CA was revoked";
                    Finding::ApprovalRevoked.warning(format!(
                        "the approval of {name} no longer counts, because {why}"
                    ))
                }));
        }
        if let Some(holding) = facts.holding {
            payment.waits_for = match holding {
                Holding::Unreachable => {
                    "it goes ahead once enough of the approving trustees can be reached"
                }
                Holding::Funds => {
                    "it goes ahead once the account can cover it and its simulation succeeds"
                }
                Holding::Shut => "your company's approvals are stopped",
                Holding::Limit => "it goes ahead once your rolling limits have room",
                Holding::Unheld => "it goes ahead once enough trustees have recorded it",
            }
            .to_owned();
        }
        if let Some(lack) = facts
            .funding
            .as_ref()
            .and_then(|it| self.node.reports.lack(|it| self.book.asset_of(it), it))
        {
            let lack = format!("it {lack}");
            let reason = match facts.funding {
                Some(Funding::Unknown(_)) => Finding::BalanceUnknown,
                Some(Funding::Fails(_)) => Finding::BatchHeld,
                _ => Finding::BalanceTooLow,
            };
            payment.warnings.push(reason.warning(&lack));
            if matches!(facts.holding, None | Some(Holding::Funds)) {
                payment.waits_for = lack;
            }
        }
        if !facts.unreachable.is_empty() && !facts.is_decided() {
            let names = quorate_invoice::listed(&facts.unreachable, 10);
            payment.waits_for += &format!(". Quorate cannot reach {names}");
        }
        if let Some(request) = &facts.request
            && let Some(reach) = reach_of_stops(&facts.staff, request.threshold)
        {
            payment.waits_for = reach;
            if facts.staff.is_unpublished && !self.node.disks.has_room() {
                payment.waits_for += ". The node's disk is full, so tell your operator now";
            }
        }
        if facts.is_given_up {
            if payment
                .request
                .as_ref()
                .is_some_and(|request| !request.closed)
            {
                payment.waits_for =
                    "your operator has given it up, so only the other trustees can pay it".into();
            }
            let overrule =
                command!(on self.account(), "quorate give-up {} --overrule", payment.tx_id);
            let why = compose!(
                "Your operator has given this payment up, so nobody at your trustee can approve \
                 it. The other trustees can still pay it if enough of them approve. If the \
                 payment is wanted after all, ",
                Message::run(&overrule)
            );
            payment.warnings.push(Finding::GivenUp.warning(why));
        }
        payment.stops = facts.staff.stops;
        payment.stop_unpublished = facts.staff.is_unpublished;
        payment.policy = facts.ruling;
        payment.approved_by_people = facts.staff.approvers;
        payment.requested_by_person = facts.staff.maker.unwrap_or_default();
        payment.declined_by_person = facts.staff.decliner.unwrap_or_default();
        payment.needed_people = facts.staff.needed as u32;
        payment.awaited_people = facts.staff.awaited;
        payment.needs_passkeys = facts.staff.needs_passkeys;
        payment.awaited_trustees = facts.awaited;
        payment
            .warnings
            .extend(facts.shut.map(|why| Finding::NotSigning.warning(why)));
        if facts.competing > 0 {
            let message =
                "another request has the same id and a different value, and only one can be paid";
            payment
                .warnings
                .push(Finding::CompetingRequest.warning(message));
        }
        (payment.request, payment.due_vote) = (facts.request, facts.due_vote);
        payment.warnings.sort_by_key(|it| rank(&it.reason));
        payment
    }

    /// Adds the people who had made or approved requests that have ended. Only the journal has them.
    pub async fn add_people(&self, payments: &mut [Payment]) -> Result<(), ApiError> {
        let keys = Vec::from_iter(
            payments
                .iter()
                .flat_map(|it| &it.request)
                .map(|it| (it.digest.clone(), it.expires_ms)),
        );
        if keys.is_empty() {
            return Ok(());
        }
        let (own, journal) = (self.node.own.as_str(), &self.node.journal);
        let read = journal.run(move |all| keys.iter().map(|it| all.people(&it.0, it.1)).collect());
        let names: Vec<_> = read
            .await
            .map_err(|it| ApiError::Internal(it.to_string()))?;
        let requested = payments.iter_mut().filter(|it| it.request.is_some());
        for (it, (maker, approvers)) in requested.zip(names) {
            if it.approved_by_people.is_empty() && it.approved_by.iter().any(|it| it == own) {
                it.approved_by_people = approvers.lines().map(str::to_owned).collect();
            }
            if it.request.iter().any(|it| it.requested_by == own) {
                it.requested_by_person = maker;
            }
        }
        Ok(())
    }

    /// The name under which the address book had the payee's address earlier.
    pub fn former_name(&self, payee: &str) -> Option<&String> {
        let names = Some(self.book.former_names()).filter(|it| !it.is_empty())?;
        names.get(&self.book.format.address(payee).ok()?)
    }

    /// Says who has declined a request, and why.
    pub(crate) fn declined(&self, decline: &wire::Decline, what: impl Into<Message>) -> Message {
        let who = match &decline.node_id {
            own if own == self.node.own.as_str() => "your company".to_owned(),
            other => other.clone(),
        };
        let declined = compose!(who, " has declined ", what);
        match decline.reason.as_str() {
            "" => compose!(declined, " without a reason"),
            // The pages may refer to this trustee's policy instead of quoting a mentioned reason.
            // Another trustee's reason never comes from that policy, even if it has the same words.
            reason if decline.node_id != self.node.own.as_str() => {
                compose!(declined, format!(": \"{reason}\""))
            }
            reason => compose!(
                declined,
                Message::mention(
                    format!(": \"{reason}\""),
                    Fact::DeclineReason(reason.to_owned())
                )
            ),
        }
    }

    fn waits_for(&self, request: &wire::Request) -> String {
        let missing = (request.threshold as usize).saturating_sub(request.approved_by.len());
        let wait_ms = request.retry_ms.saturating_sub(self.node.clock.wall_ms());
        match request.state() {
            _ if request.closed => String::new(),
            RequestState::Declined => "too many trustees have declined it".to_owned(),
            RequestState::Released if missing > 0 => "it has lost an approval since its release, and opens again unless enough nodes still vote".to_owned(),
            RequestState::Released => "it waits for the approving trustees".to_owned(),
            _ if missing == 1 => "it needs 1 more approval".to_owned(),
            _ if missing > 1 => format!("it needs {missing} more approvals"),
            _ if wait_ms > 0 => format!(
                "its last try has failed, and the next starts in {} or when another trustee approves",
                duration(wait_ms)
            ),
            _ => "it waits until another ballot with this id, or a change of rules, has ended"
                .to_owned(),
        }
    }
}

/// Says why this trustee's stops protect a request less than usual, if they do.
fn reach_of_stops(staff: &quorate_engine::Staff, threshold: u32) -> Option<String> {
    if !staff.is_unpublished && !staff.has_voted {
        return None;
    }
    let mut text = "it is stopped here, and your node obeys that".to_owned();
    if staff.is_unpublished {
        text += &format!(
            ". The other trustees have not heard of it yet, and {threshold} of them can still pay, \
             so tell them yourself. Your node publishes the stop as soon as it can, and what it \
             shows may be out of date until then"
        );
    }
    if staff.has_voted {
        text += ". Your node had already voted for the payment, and that vote may still count. If \
                 it must not be paid, pause, and ask the other trustees to pause too";
    }
    Some(text)
}

/// What the trustee `own` has said about a request.
pub fn answer_of(request: &wire::Request, own: &NodeId) -> RequestAct {
    if request.approved_by.iter().any(|it| it == own.as_str()) {
        RequestAct::Approve
    } else if request.declines.iter().any(|it| it.node_id == own.as_str()) {
        RequestAct::Decline
    } else {
        RequestAct::Unspecified
    }
}

fn add_ballot(payment: &mut Payment, ballot: &wire::Ballot) {
    let voters = ballot.trustees.iter();
    let voters = voters.filter(|it| it.choice.is_some() && it.choice == payment.value);
    payment.approved_by = voters.map(|it| it.node_id.clone()).collect();
    payment.ballot_id.clone_from(&ballot.tx_id);
    payment.ballot_state = ballot.state;
    payment.undone_ms = ballot.undone_ms;
    payment.advice.clone_from(&ballot.advice);
    payment.replaceable = ballot.replaceable;
    payment.status = state_name(ballot.state()).to_owned();
    payment.opened_ms = ballot.opened_ms;
    match is_final(ballot.state()) {
        true => payment.ended_ms = ballot.since_ms,
        false => payment.waits_for.clone_from(&ballot.reason),
    }
    payment.block_number = ballot.submission.as_ref().map_or(0, |it| it.block_number);
    if ballot.tally.len() > 1 && !is_final(ballot.state()) {
        let message = "trustees have voted for different values, and a vote against t others gets its trustee banned";
        payment.warnings.push(Finding::Dissent.warning(message));
    }
}
