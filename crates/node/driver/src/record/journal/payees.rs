//! Stores the payees that people have proposed, and their steps until the audit record has them.

use prost::Message;
use quorate_audit::rows::PayeeStep;
use quorate_node_common::shared::human::utc;
use quorate_protocol::wire::{PayeeProposal, PayeeState};
use rusqlite::{Connection, Params, params};

use super::policy::message;
use super::{Journal, JournalError};

/// What version 13 adds. The node has work to do for a proposal that `is_busy`, and `is_kept` ones
/// are pending or have been in the address book. No proposal is deleted, so that no stop is forgotten.
pub(super) const V13: &str = "
CREATE TABLE proposal (key TEXT UNIQUE, value BLOB NOT NULL, is_busy INTEGER, is_kept INTEGER, number INTEGER PRIMARY KEY);
CREATE TABLE payee_step (key INTEGER PRIMARY KEY, value BLOB NOT NULL);
";

/// A proposed payee.
#[derive(Clone, PartialEq, Message)]
pub struct Proposal {
    /// The proposal as clients see it.
    #[prost(message, required, tag = "1")]
    pub view: PayeeProposal,
    /// The numbers of the passkeys that have proposed and confirmed it.
    #[prost(fixed64, repeated, tag = "2")]
    pub passkeys: Vec<u64>,
    /// The delay that its announcement names.
    #[prost(uint64, tag = "3")]
    pub delay_ms: u64,
    /// For how long since the announcement the node has been there to accept a stop.
    #[prost(uint64, tag = "4")]
    pub waited_ms: u64,
    /// Whether the payee has ever been added, even if it has been stopped since.
    #[prost(bool, tag = "5")]
    pub was_added: bool,
    /// Whether the notification channel must still be told of its state.
    #[prost(bool, tag = "6")]
    pub is_untold: bool,
    /// For a stopped payee, since when the address book has its address all the same.
    #[prost(uint64, optional, tag = "7")]
    pub readmitted_ms: Option<u64>,
    /// Whether a pause or a restore has stopped it, together with all other pending payees.
    #[prost(bool, tag = "8")]
    pub was_stopped_with_all: bool,
}

impl Proposal {
    /// Whether the proposal has been stopped.
    pub fn is_stopped(&self) -> bool {
        self.view.state() == PayeeState::Stopped
    }

    /// Says when it was stopped, and by whom. The reason that a person has typed follows the first
    /// sentence of the detail. It is left out, because it could falsify an announcement.
    pub fn stop_words(&self) -> String {
        let cause = self.view.detail.split(". ").next().unwrap_or_default();
        format!(
            "stopped on {} as the payee {:?} ({})",
            utc(self.view.since_ms),
            self.view.name,
            cause.trim_end_matches('.')
        )
    }

    /// Whether the payee is neither added nor stopped yet.
    pub fn is_pending(&self) -> bool {
        !matches!(self.view.state(), PayeeState::Added | PayeeState::Stopped)
    }

    /// Changes the state, and returns the step for the audit record.
    pub fn enter(&mut self, state: PayeeState, detail: &str, now_ms: u64) -> PayeeStep {
        let view = &mut self.view;
        view.set_state(state);
        (view.since_ms, view.detail) = (now_ms, detail.to_owned());
        self.was_added |= state == PayeeState::Added;
        self.is_untold = !view.confirmed_by.is_empty()
            && matches!(state, PayeeState::Confirmed | PayeeState::Stopped);
        PayeeStep {
            id: view.id.clone(),
            step: state
                .as_str_name()
                .replace("PAYEE_STATE_", "")
                .to_lowercase(),
            name: view.name.clone(),
            address: view.address.clone(),
            detail: detail.to_owned(),
            time_ms: now_ms,
            ..PayeeStep::default()
        }
    }
}

fn select(
    file: &Connection,
    only: &str,
    values: impl Params,
) -> Result<Vec<Proposal>, JournalError> {
    let sql = format!("SELECT * FROM proposal WHERE {only} ORDER BY number DESC");
    let mut all = file.prepare_cached(&sql)?;
    Ok(all.query_map(values, message)?.collect::<Result<_, _>>()?)
}

fn save(file: &Connection, it: &Proposal, step: Option<PayeeStep>) -> Result<(), JournalError> {
    let (is_busy, is_kept) = (
        it.is_pending() || it.is_untold,
        it.is_pending() || it.was_added,
    );
    let row = params![it.view.id, it.encode_to_vec(), is_busy, is_kept];
    let Some(step) = step else {
        let sql = "UPDATE proposal SET value = ?2, is_busy = ?3, is_kept = ?4 WHERE key = ?1";
        return Ok(file.execute(sql, row).map(drop)?);
    };
    file.execute("REPLACE INTO proposal VALUES (?1, ?2, ?3, ?4, NULL)", row)?;
    file.execute(
        "INSERT INTO payee_step VALUES (NULL, ?1)",
        [step.encode_to_vec()],
    )?;
    Ok(())
}

/// Stops all pending proposals. It runs in the transaction that stores the cause, so that no crash
/// can separate the two.
pub(super) fn stop_all(
    file: &Connection,
    actor: &str,
    why: &str,
    now_ms: u64,
) -> Result<(), JournalError> {
    for mut it in select(file, "is_busy", [])?
        .into_iter()
        .filter(Proposal::is_pending)
    {
        let mut step = it.enter(PayeeState::Stopped, why, now_ms);
        step.actor = actor.to_owned();
        it.was_stopped_with_all = true;
        save(file, &it, Some(step))?;
    }
    Ok(())
}

impl Journal {
    /// All proposals, with the latest step first.
    pub fn proposals(&self) -> Result<Vec<Proposal>, JournalError> {
        select(&self.connection, "1", [])
    }

    /// The proposals that are pending or untold.
    pub fn busy_proposals(&self) -> Result<Vec<Proposal>, JournalError> {
        select(&self.connection, "is_busy", [])
    }

    /// The proposals that were stopped or removed.
    pub fn stopped_proposals(&self) -> Result<Vec<Proposal>, JournalError> {
        let mut all = self.proposals()?;
        all.retain(Proposal::is_stopped);
        Ok(all)
    }

    /// Brings [`Proposal::readmitted_ms`] up to date with the address book.
    pub fn note_readmissions(
        &self,
        is_listed: impl Fn(&str) -> bool,
        now_ms: u64,
    ) -> Result<(), JournalError> {
        for mut stopped in self.stopped_proposals()? {
            let is_back = is_listed(&stopped.view.address);
            if is_back != stopped.readmitted_ms.is_some() {
                stopped.readmitted_ms = is_back.then_some(now_ms.max(stopped.view.since_ms));
                save(&self.connection, &stopped, None)?;
            }
        }
        Ok(())
    }

    /// The proposal with this id.
    pub fn proposal(&self, id: &str) -> Result<Option<Proposal>, JournalError> {
        Ok(select(&self.connection, "key = ?1", [id])?.pop())
    }

    /// Stores all of these proposals or none, each with its step for the audit record.
    pub fn save_proposals(
        &mut self,
        changes: &[(Proposal, Option<PayeeStep>)],
    ) -> Result<(), JournalError> {
        let transaction = self.connection.transaction()?;
        for (proposal, step) in changes {
            save(&transaction, proposal, step.clone())?;
        }
        Ok(transaction.commit()?)
    }

    /// Whether the journal holds a pause.
    pub fn is_paused(&self) -> Result<bool, JournalError> {
        Ok(self.connection.prepare("SELECT 1 FROM pause")?.exists([])?)
    }

    /// The oldest steps that the audit record may lack.
    pub fn payee_steps(&self) -> Result<Vec<PayeeStep>, JournalError> {
        self.rows("payee_step ORDER BY key LIMIT 200", message)
    }

    /// Deletes the oldest `count` steps, once the audit record has them.
    pub fn forget_payee_steps(&self, count: usize) -> Result<(), JournalError> {
        Ok(self.connection.execute_batch(&format!(
            "DELETE FROM payee_step WHERE key IN (SELECT key FROM payee_step ORDER BY key LIMIT {count})"
        ))?)
    }
}
