//! Publishes the give-ups that end an id before its nonce, and promises never to decide such an id.
//!
//! A node promises for any id that t members have given up, whether or not its own operator has. It
//! writes both statements to the replicated log itself, whenever the log lacks them.

use quorate_protocol::request::RequestError;
use quorate_protocol::statement::{EndingBody, check_ending_id, parse};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{EndingAct, EndingChanged, EndingStep, LogMessage, SignedStatement};
use quorate_protocol::{TxId, reasons};

use crate::api::{Now, Record, Reject};
use crate::engine::votes::outcomes::RETRY_MS;
use crate::engine::{Engine, Pending, Timer};

fn ending(tx_id: &TxId, act: EndingAct) -> EndingBody {
    EndingBody {
        tx_id: tx_id.clone(),
        act,
    }
}

impl Engine {
    /// Makes an operator's give-up of an id durable, whatever stage the id has reached.
    pub(crate) fn give_up_for_good(&mut self, now: Now, tx_id: &TxId) -> Result<(), Reject> {
        check_ending_id(tx_id).map_err(|why| Reject::Invalid {
            field: "tx_id",
            detail: why.to_owned(),
        })?;
        let tries = self.state.ballots_of(tx_id);
        let submitted = self.state.submitted().map(|ballot| &ballot.tx_id);
        let submitted = Vec::from_iter(submitted.filter(|id| tries.contains(id)).cloned());
        // An earlier try is SUBMITTED again if the chain has undone its failure.
        if self.state.is_given_up_for_good(tx_id) && submitted.is_empty() {
            return Ok(());
        }
        if self.state.is_used(tx_id) {
            if submitted.is_empty() || !self.state.rules().settlement().has_cancellations() {
                return Err(Reject::Policy {
                    reason: reasons::TOO_LATE,
                    why: format!(
                        "{tx_id} is already decided, and may be paid. Nothing was given up"
                    ),
                });
            }
            self.operator_give_up(now, &submitted)?;
            // If the ballot loses its nonce in a change of the rules, its request is tried again.
            self.keep_give_up_for_good(tx_id, true);
            return Ok(());
        }
        // A node that is starting has not read yet which version is in force. A banned trustee
        // publishes its give-up after the ban, and obeys it meanwhile.
        let said = ending(tx_id, EndingAct::GiveUp);
        match self.state.takes_ending(self.node_id(), &said) {
            Err(RequestError::NoEndings) if !self.is_live() => self.check_live()?,
            Ok(_) | Err(RequestError::Banned(_)) => {}
            Err(refusal) => return Err(refusal.into()),
        }
        self.keep_give_up(tx_id, true);
        self.keep_give_up_for_good(tx_id, true);
        self.spread_give_up(tx_id);
        self.drop_given_up_approvals(tx_id);
        self.revisit(now, tx_id);
        for ballot in &tries {
            self.touch(ballot);
        }
        Ok(())
    }

    pub(super) fn keep_give_up_for_good(&mut self, tx_id: &TxId, stands: bool) {
        let kept = &mut self.gate.kept.give_ups_for_good;
        let is_news = match stands {
            true => kept.insert(tx_id.clone()),
            false => kept.remove(tx_id),
        };
        if is_news {
            let tx_id = tx_id.clone();
            self.persist(Record::GiveUpForGood { tx_id, stands });
        }
    }

    /// Whether this node has signed a give-up for good that the other trustees have or may get.
    pub fn has_signed_give_up(&self, tx_id: &TxId) -> bool {
        self.approvals.endings.get(tx_id) == Some(&EndingAct::GiveUp)
            || self.state.giving_up(tx_id).any(|by| self.is_own(by))
    }

    /// Keeps an overruled give-up from being written, unless it is on its way to the store already.
    pub(super) fn withdraw_unwritten_give_up(&mut self, tx_id: &TxId) {
        if self.approvals.endings.remove(tx_id).is_none() {
            return;
        }
        let overruled = ending(tx_id, EndingAct::GiveUp);
        self.writer.withdraw_all_but(|message| match &message.said {
            Some(Said::Ending(signed)) => {
                !parse::<EndingBody>(&signed.statement).is_ok_and(|(_, said)| said == overruled)
            }
            _ => true,
        });
    }

    /// Takes over this trustee's published give-ups, because a lost journal may have had them.
    pub(crate) fn recover_give_ups(&mut self) {
        let published = Vec::from_iter(self.state.give_ups_of(&self.config.node_id).cloned());
        for tx_id in published {
            self.keep_give_up(&tx_id, true);
            self.keep_give_up_for_good(&tx_id, true);
            self.spread_give_up(&tx_id);
        }
    }

    /// Whether this node has accepted a give-up for good that the replicated log still lacks.
    pub fn owes_give_up_for_good(&self, tx_id: &TxId) -> bool {
        self.gate.kept.give_ups_for_good.contains(tx_id)
            && !self.state.is_used(tx_id)
            && !self.state.promising().contains_key(tx_id)
            && !self.state.giving_up(tx_id).any(|by| self.is_own(by))
    }

    /// Publishes this trustee's give-up of an id, or forgets it once the id has ended.
    pub(crate) fn publish_give_up(&mut self, now: Now, tx_id: &TxId) {
        if !self.keeps_give_up(tx_id) {
            return;
        }
        if self.gate.kept.give_ups_for_good.contains(tx_id) {
            self.say_ending(now, &ending(tx_id, EndingAct::GiveUp));
        }
        self.forget_finished_give_up(tx_id);
    }

    /// Signs the promises that are due, and wakes again while one has to wait.
    pub(crate) fn pursue_promises(&mut self, now: Now) {
        let own = &self.config.node_id;
        let all = self.state.promising().iter();
        let owed = all.filter(|(_, promising)| !promising.promised_by.contains(own));
        let owed = Vec::from_iter(owed.map(|(id, promising)| (id.clone(), promising.segment)));
        if owed.is_empty() {
            return;
        }
        self.timers.wake_by(Timer::Requests, now.mono_ms + RETRY_MS);
        // A node that has lost its journal may have decided a try. In a fork of the log, the next
        // members may be deciding one by now.
        if self.signing_stopped(now).is_some() || self.state.changing().is_some() {
            return;
        }
        for (tx_id, segment) in owed {
            // A promise on a losing branch would stop this node when the id is paid after all.
            if self.committed() < segment {
                self.approvals.awaits_heads = true;
            } else {
                self.promise(now, &tx_id);
            }
        }
    }

    fn promise(&mut self, now: Now, tx_id: &TxId) {
        let said = ending(tx_id, EndingAct::Promise);
        if !self.owes_ending(&said) {
            return;
        }
        let Some(decided) = self.decided_tries(tx_id) else {
            return;
        };
        // This log shows that its own tries cannot be paid, but it says nothing about a later one.
        let tries = self.state.ballots_of(tx_id);
        if let Some(later) = decided.iter().find(|ballot| !tries.contains(ballot)) {
            return self.stop_for_rollback(format!(
                "this node has signed a decision for {later}, but this replicated log has given \
                 {tx_id} up before that try"
            ));
        }
        // The promise is durable before it is signed, so that no crash lets the node break it.
        self.persist(Record::Promise {
            tx_id: tx_id.clone(),
        });
        for ballot in &tries {
            if let Some(local) = self.locals.get_mut(ballot) {
                local.has_promised = true;
            }
        }
        self.say_ending(now, &said);
    }

    fn owes_ending(&self, said: &EndingBody) -> bool {
        self.approvals.endings.get(&said.tx_id) != Some(&said.act)
            && self.state.takes_ending(self.node_id(), said) == Ok(true)
    }

    fn say_ending(&mut self, now: Now, said: &EndingBody) {
        if !self.owes_ending(said) {
            return;
        }
        let tx_id = said.tx_id.clone();
        self.approvals.endings.insert(tx_id.clone(), said.act);
        let rules = self.state.rules().clone();
        self.sign(now, |_| Pending::SignEnding(tx_id), &rules, said);
    }

    pub(crate) fn ending_signed(
        &mut self,
        now: Now,
        tx_id: TxId,
        result: Result<SignedStatement, String>,
    ) {
        let message = LogMessage {
            said: result.ok().map(Said::Ending),
        };
        // While the statement was being signed, the rules may have changed, or an operator may have
        // overruled it.
        if self.approvals.endings.contains_key(&tx_id)
            && self.state.wants(&message)
            && let Some(said) = message.said
        {
            return self.writer.backlog.put(now, said);
        }
        self.approvals.endings.remove(&tx_id);
        self.approvals.changed.insert(tx_id);
        self.timers.wake_by(Timer::Requests, now.mono_ms + RETRY_MS);
    }

    /// Reacts to a step towards the end of an id.
    pub(crate) fn ending_changed(&mut self, now: Now, tx_id: &TxId, changed: &EndingChanged) {
        let own = self.config.node_id.as_str();
        let is_own = changed.node_ids.iter().any(|by| by == own);
        if is_own || changed.step() == EndingStep::Ended {
            self.approvals.endings.remove(tx_id);
        }
        if changed.step() == EndingStep::Aborted {
            self.tell_head_soon();
            // Any trustee may refund the id now, so every node guards its other accounts. A node
            // that has lost its journal comes here again when it reads the replicated log.
            self.spread_give_up(tx_id);
        }
        self.revisit(now, tx_id);
    }
}
