//! Reacts to the events that the state derives from the replicated log, such as bans, recorded
//! votes and changes of a ballot's state.

use quorate_protocol::ballot::is_final;
use quorate_protocol::wire::board_event::Event as Happened;
use quorate_protocol::wire::{self, BoardEntry, BoardEvent};
use quorate_protocol::{NodeId, TxId};

use super::start::Phase;
use crate::api::{Alert, Effect, Now, Record};
use crate::engine::{Engine, Timer};

/// From a reservation to the first look at the ledger, unless there is a reason before.
const FIRST_LOOK_MS: u64 = 1_000;

impl Engine {
    pub(crate) fn happened(&mut self, now: Now, event: &BoardEvent, entry: &BoardEntry) {
        let tx_id = TxId::new(&event.tx_id).ok();
        match &event.event {
            Some(Happened::Booted(booted)) => {
                if booted.node_id == self.config.node_id.as_str()
                    && let Some(wire::BoardOp {
                        op: Some(wire::board_op::Op::Boot(op)),
                    }) = &entry.op
                    && let Some(boot) = &op.boot
                {
                    self.booted(now, booted.generation, &boot.statement);
                }
            }
            Some(Happened::Banned(banned)) => {
                if let Ok(node_id) = NodeId::new(&banned.node_id) {
                    if !matches!(
                        self.phase,
                        Phase::Kept | Phase::AskedHead | Phase::CatchingUp(_)
                    ) {
                        self.alert(Alert::Misbehaviour {
                            node_id: node_id.clone(),
                            kind: banned.r#type(),
                            detail: format!("{node_id} is banned"),
                        });
                    }
                    self.refuse(&node_id, wire::GoodbyeReason::Banned, "banned");
                    self.touch_open_ballots();
                    self.timers.wake_by(Timer::Members, now.mono_ms);
                }
            }
            Some(Happened::Unbanned(unbanned)) => {
                if let Ok(node_id) = NodeId::new(&unbanned.node_id) {
                    self.peers.readmit(&node_id);
                    self.accusations.withdraw(&node_id);
                    self.forget_acts(&node_id);
                    // The member's votes count as dissent again.
                    self.touch_open_ballots();
                    self.out.push(Effect::Admit {
                        node_id,
                        welcome: true,
                    });
                    if unbanned.node_id == self.config.node_id.as_str() {
                        // The ban has ended the answers that were on their way to the log.
                        self.review_requests(now);
                    } else {
                        self.revisit_requests(now);
                    }
                }
            }
            Some(Happened::Accused(accused)) => {
                if let Ok(node_id) = NodeId::new(&accused.node_id)
                    && let Ok(by) = NodeId::new(&accused.by)
                {
                    self.accusations.forget_heard(node_id, by, accused.kind);
                }
                self.timers.wake_by(Timer::Members, now.mono_ms);
            }
            Some(Happened::ReputationChanged(_)) => {
                self.timers.wake_by(Timer::Members, now.mono_ms)
            }
            Some(Happened::VoteRecorded(recorded)) => {
                if let Some(tx_id) = &tx_id {
                    self.vote_recorded(now, tx_id, recorded);
                }
            }
            Some(Happened::StateChanged(changed)) => {
                if let Some(tx_id) = &tx_id {
                    self.state_changed(now, tx_id, changed);
                    self.count_change(now, tx_id, changed);
                }
            }
            // From here on, the ballot waits for a public chain and not for the nodes.
            Some(Happened::Certified(_)) if !self.state.rules().settlement().is_immediate() => {
                if let Some(tx_id) = &tx_id {
                    self.admission.finish(now, tx_id);
                }
            }
            Some(Happened::RulesChanged(changed)) => {
                self.enter_epoch();
                self.remember_new_rules(tx_id.as_ref(), changed, entry.revision);
                if self.is_live() {
                    self.follow_ballots(now);
                }
                self.review_requests(now);
            }
            Some(Happened::RequestChanged(changed)) => {
                if let Some(tx_id) = &tx_id {
                    self.remember_change(changed, entry);
                    self.remember_declined_end(changed, entry.revision);
                    self.request_changed(now, tx_id, changed);
                }
            }
            Some(Happened::EndingChanged(changed)) => {
                if let Some(tx_id) = &tx_id {
                    self.ending_changed(now, &tx_id.user_id(), changed);
                }
            }
            Some(Happened::AbortProven(_)) if !self.state.promising().is_empty() => {
                self.timers.wake_by(Timer::Requests, now.mono_ms);
            }
            Some(Happened::Expired(_)) => {
                if let Some(tx_id) = &tx_id {
                    self.expired(tx_id);
                }
            }
            Some(Happened::Collected(collected)) => {
                if let Some(tx_id) = &tx_id {
                    self.collected(tx_id, collected.state());
                }
            }
            Some(Happened::Reserved(reserved)) => {
                if let Some(tx_id) = &tx_id {
                    // The log no longer wants a give-up that is on its way.
                    self.approvals.endings.remove(&tx_id.user_id());
                }
                if let Some(tx_id) = &tx_id
                    && reserved.anew
                {
                    self.reserved_anew(tx_id);
                    // The new nonce needs t holders of its own. Otherwise this node could sign a
                    // decision for a nonce that only a losing branch has reserved.
                    self.decided_here(tx_id);
                }
                if let Some(local) = tx_id.as_ref().and_then(|id| self.locals.get_mut(id)) {
                    local.handover.reserved_at = Some(entry.revision);
                }
            }
            _ => {}
        }
        if let Some(tx_id) = tx_id
            && self.is_live()
        {
            if self.state.ballot(&tx_id).is_some() {
                self.local(now, &tx_id);
            }
            self.touch(&tx_id);
        }
    }

    /// Whether the engine has caught up with the log once, so that further events are new.
    pub fn is_live(&self) -> bool {
        matches!(self.phase, Phase::Booting | Phase::InService)
    }

    fn state_changed(&mut self, now: Now, tx_id: &TxId, changed: &wire::StateChanged) {
        let state = changed.to();
        // What was kept is in the journal by now.
        if is_final(state) && self.phase != Phase::Kept {
            let done = self
                .locals
                .get(tx_id)
                .is_some_and(|local| local.end_persisted);
            if !done || self.is_live() {
                // The journal remembers the end for good, so that this node never votes under this
                // id again, even if its log no longer shows the ballot.
                self.persist(Record::Final {
                    tx_id: tx_id.clone(),
                    state,
                });
            }
            if let Some(local) = self.locals.get_mut(tx_id) {
                local.end_persisted = true;
            }
        }
        if self.is_live() {
            self.note_progress(now, tx_id, state);
        }
        if tx_id.is_rules() {
            // Aborts may have waited for its end.
            self.touched.extend(self.locals.keys().cloned());
        }
        if Self::is_signed_for(state) || changed.row == 16 {
            self.decided_here(tx_id);
        }
        self.reports.forget(tx_id);
        let undone = state == wire::BallotState::Submitted && is_final(changed.from());
        let first_look_ms = FIRST_LOOK_MS + 2 * self.slack_ms();
        if let Some(local) = self.locals.get_mut(tx_id) {
            // Discard a pending lookup. Its stale answer could undo a concluded transaction, or
            // confirm one that is gone.
            local.looking = None;
            if undone {
                // Looked at seldom since it was concluded.
                local.look_mono = None;
                local.look_after_ms = 0;
                // Its next result is watched as a recent one.
                local.afterwards = false;
            } else if state == wire::BallotState::Submitted
                && self.state.rules().settlement().is_immediate()
            {
                // The submitter checks the chain at once, and its observation makes the others
                // check.
                local.look_mono = Some(now.mono_ms + first_look_ms);
            }
        }
        if undone && self.is_live() {
            self.watch_neighbours(now, tx_id);
        }
        if (state == wire::BallotState::Failed || undone) && self.is_live() {
            self.alert(Alert::Submission {
                tx_id: tx_id.clone(),
                detail: quorate_protocol::words::shown_reason(&changed.reason),
            });
        }
    }

    fn touch_open_ballots(&mut self) {
        // A ban, or its end, changes who may still vote and who dissents, so every open ballot is looked at again.
        if self.is_live() {
            let open: Vec<_> = self
                .locals
                .keys()
                .filter(|tx_id| {
                    self.state
                        .ballot(tx_id)
                        .is_some_and(|ballot| ballot.is_open())
                })
                .cloned()
                .collect();
            self.touched.extend(open);
        }
    }
}
