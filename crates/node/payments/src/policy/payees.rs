//! Lets two people add payees with their passkeys.
//!
//! A passkey does not show what it signs, so a compromised gateway can have any address signed. The
//! guard against that is in `duties`: the node itself announces the address, and then waits. The
//! journal has the only copy of each proposal, and every change is made under the journal's lock.

mod check;
mod duties;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_audit::rows::PayeeStep;
use quorate_node_common::monitoring::conditions::Condition;
use quorate_node_common::monitoring::notify::Webhook;
use quorate_node_common::shared::status::{ApiError, shutting_down};
use quorate_node_driver::record::journal::{Journal, JournalError, Proposal};
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{
    ListPayeeProposalsResponse, PasskeyAssertion, PayeeProposal, PayeeState, ReviewPayeesResponse,
};
use quorate_tls::Role;
use tokio::sync::watch;

use self::check::Checker;
use super::program::ProgramContext;
use crate::people::store::Person;
use crate::people::{People, not_possible};

/// The most pending proposals. It fits a payroll, and bounds the announcements among which a forged
/// address could hide.
const MOST_PENDING: usize = 300;

/// The most payees in a review, which compares each of them with all others.
const MOST_REVIEWED: usize = 1_000;

/// The most proposals that the journal keeps.
const MOST: usize = 2_000;

/// The most proposals in a list that were stopped before they took effect.
const MOST_STOPPED_LISTED: usize = 100;

const PAUSED: &str = "No payee can be added while payments are paused.";

/// Lets the people that the policy names propose, confirm and stop payees.
pub struct Payees {
    pub(crate) context: ProgramContext,
    pub(crate) people: Arc<People>,
    pub(crate) webhook: Option<Arc<Webhook>>,
    /// The account's name, if the trustee runs several.
    pub(crate) account: Option<String>,
    /// Wakes the duties, which sleep while nothing is pending.
    pub(crate) changed: watch::Sender<()>,
    /// Lets one signature at a time be checked and stored, so that two cannot take one name.
    pub(crate) signing: parking_lot::Mutex<()>,
}

fn failed(error: JournalError) -> ApiError {
    not_possible("JOURNAL_FAILED", format!("{error}. Tell your operator now"))
}

fn refused(why: impl ToString) -> ApiError {
    not_possible("PAYEE_REFUSED", why.to_string())
}

fn changed() -> ApiError {
    refused(
        "no such payee waits for a confirmation. It may have been confirmed or stopped meanwhile",
    )
}

/// How many more payees people can propose.
fn room(all: &[Proposal]) -> usize {
    let pending = all.iter().filter(|proposal| proposal.is_pending()).count();
    MOST_PENDING
        .saturating_sub(pending)
        .min(MOST.saturating_sub(all.len()))
}

fn too_many() -> ApiError {
    refused(format!(
        "people can add {MOST_PENDING} payees at a time, and about {MOST} in all. Propose fewer, wait until the pending ones are added, or ask your operator"
    ))
}

/// The stored proposal that a person confirms, which must be exactly what they were shown.
fn to_confirm(person: &str, shown: &PayeeProposal, all: &[Proposal]) -> Result<Proposal, ApiError> {
    let is_meant = |Proposal { view, .. }: &&Proposal| {
        (&view.id, &view.name, &view.address) == (&shown.id, &shown.name, &shown.address)
            && view.state() == PayeeState::Proposed
    };
    let found = all.iter().find(is_meant).ok_or_else(changed)?;
    if found.view.proposed_by.eq_ignore_ascii_case(person) {
        return Err(refused(
            "you have proposed this payee, so a colleague must confirm it",
        ));
    }
    Ok(found.clone())
}

/// Says which payee of a list an error is about.
fn naming(payee: &PayeeProposal, error: ApiError) -> ApiError {
    let ApiError::NotPossible { reason, why } = error else {
        return error;
    };
    let name = quorate_invoice::quoted(&payee.name);
    not_possible(
        reason,
        format!("the list was not accepted because of {name}: {why}"),
    )
}

impl Payees {
    /// Runs `work` on a thread that may block, which all methods below need.
    pub async fn with<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let this = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&this)).await;
        done.map_err(|_| shutting_down())?
    }

    fn read<T>(
        &self,
        read: impl FnOnce(&Journal) -> Result<T, JournalError>,
    ) -> Result<T, ApiError> {
        read(&self.context.assessor.journal.lock()).map_err(failed)
    }

    fn save(
        &self,
        journal: &mut Journal,
        changes: &[(Proposal, Option<PayeeStep>)],
    ) -> Result<(), ApiError> {
        if changes.is_empty() {
            return Ok(());
        }
        journal.save_proposals(changes).map_err(failed)?;
        self.changed.send_replace(());
        let mut concerns_book = false;
        for (proposal, step) in changes {
            let Some(step) = step else { continue };
            // Manual: A [payee that people add](docs/operate/policy.md#let-people-add-payees) was
            // proposed, confirmed, announced, added or stopped.
            tracing::info!(
                id = step.id,
                step = step.step,
                address = step.address,
                "policy.payee_changed"
            );
            // The policy loader notes whether the address book has a stopped address.
            concerns_book |= proposal.was_added || proposal.is_stopped();
        }
        if concerns_book {
            self.context
                .assessor
                .book
                .follow(journal.proposals().map_err(failed)?);
        }
        Ok(())
    }

    /// Why no payee can be added now. The delays of pending ones do not run either.
    fn obstacle(&self) -> Result<Option<&'static str>, ApiError> {
        let context = &self.context;
        Ok(Some(
            if context.node.rules.get().settlement().payments().is_none() {
                "This account makes no payments."
            } else if context.oversight.has_error() || context.assessor.book.current().is_err() {
                "No payee can be added until your operator has corrected the policy or the address book."
            } else if context.oversight.adding().is_none() {
                "The policy names nobody who may add payees, so ask your operator to add one."
            } else if self.webhook.is_none() {
                "No payee can be added until your operator has set up a notification channel."
            } else {
                return Ok(self.read(Journal::is_paused)?.then_some(PAUSED));
            },
        ))
    }

    /// The proposals, with only the latest of those that were stopped.
    pub fn list(&self) -> Result<ListPayeeProposalsResponse, ApiError> {
        let mut all = self.read(Journal::proposals)?;
        let mut places = 0..MOST_STOPPED_LISTED;
        all.retain(|proposal| {
            proposal.is_pending() || proposal.was_added || places.next().is_some()
        });
        let obstacle = self.obstacle()?;
        let (oversight, book) = (
            &self.context.oversight,
            self.context.assessor.book.current(),
        );
        let show = |Proposal { mut view, .. }| {
            let address = Address::canonical(&view.address);
            view.detail = match (view.state(), obstacle) {
                (PayeeState::Added, _) if book.as_ref().is_ok_and(|it| !it.is_added(&address)) => {
                    view.set_state(PayeeState::Stopped);
                    "Your operator's own entry with this name or address has replaced it."
                }
                (PayeeState::Added | PayeeState::Stopped, _) => return view,
                (_, Some(obstacle)) => obstacle,
                (PayeeState::Proposed, _) => "A second person must confirm it.",
                (PayeeState::Confirmed, _) if oversight.warns_of(Condition::PayeeUnannounced) => {
                    "The announcement could not be delivered, so the delay has not begun. Tell your operator."
                }
                (PayeeState::Confirmed, _) => "It is being announced on your notification channel.",
                _ => "Check the address in the announcement on your notification channel.",
            }
            .to_owned();
            view
        };
        let adding = oversight.adding().unwrap_or_default();
        Ok(ListPayeeProposalsResponse {
            proposals: all.into_iter().map(show).collect(),
            people: adding.people.iter().cloned().collect(),
            delay_ms: adding.delay_ms,
            obstacle: obstacle.unwrap_or_default().to_owned(),
        })
    }

    /// Reads what new payees are compared with.
    fn checker(&self) -> Result<Checker, ApiError> {
        let book = self.context.assessor.address_book()?;
        let adding = self.context.oversight.adding().unwrap_or_default();
        let proposals = self.read(Journal::proposals)?;
        Ok(Checker::new(
            book,
            self.context.assessor.book.seen(),
            adding,
            proposals,
        ))
    }

    /// Says which of these could become payees, whether people or the operator add them.
    pub fn review(&self, payees: Vec<PayeeProposal>) -> Result<ReviewPayeesResponse, ApiError> {
        if payees.len() > MOST_REVIEWED {
            return Err(refused(format!(
                "a review can have at most {MOST_REVIEWED} payees"
            )));
        }
        let checker = self.checker()?.with_list(&payees);
        let each = payees.into_iter().enumerate();
        Ok(ReviewPayeesResponse {
            reviews: each
                .map(|(place, payee)| checker.review(payee, place))
                .collect(),
            room: u32::try_from(room(&checker.proposals)).unwrap_or_default(),
        })
    }

    /// Checks that a person may propose all of these payees, or may confirm them if they have ids.
    pub fn admit(
        &self,
        person: &str,
        payees: Vec<PayeeProposal>,
    ) -> Result<Vec<Proposal>, ApiError> {
        self.obstacle()?.map_or(Ok(()), |why| Err(refused(why)))?;
        let adding = self.context.oversight.adding().unwrap_or_default();
        if !adding.people.contains(person) {
            let named = quorate_invoice::listed(&adding.people, 10);
            return Err(refused(format!(
                "the policy lets only {named} add payees, and not {person}"
            )));
        }
        let count = payees.len();
        if count == 0 {
            return Err(refused("no payee was chosen. Tick at least one"));
        }
        if count > MOST_PENDING {
            return Err(too_many());
        }
        let ids = BTreeSet::from_iter(payees.iter().map(|payee| payee.id.as_str()));
        let are_new = ids.iter().all(|id| id.is_empty());
        if !are_new && (ids.len() < count || ids.contains("")) {
            return Err(refused(
                "a confirmation must name each proposal once, and no new payee",
            ));
        }
        let checker = self.checker()?.with_list(&payees);
        let admit_one = |payee: &mut PayeeProposal, place| -> Result<Proposal, ApiError> {
            checker.check(payee, Some(place))?;
            if are_new {
                let view = PayeeProposal {
                    proposed_by: person.to_owned(),
                    ..payee.clone()
                };
                return Ok(Proposal {
                    view,
                    ..Proposal::default()
                });
            }
            let mut found = to_confirm(person, payee, &checker.proposals)?;
            found.view.warnings.clone_from(&payee.warnings);
            found.delay_ms = adding.delay_ms;
            Ok(found)
        };
        let mut admitted = Vec::new();
        for (place, mut payee) in payees.into_iter().enumerate() {
            match admit_one(&mut payee, place) {
                Ok(proposal) => admitted.push(proposal),
                Err(error) if count == 1 => return Err(error),
                Err(error) => return Err(naming(&payee, error)),
            }
        }
        if are_new && count > room(&checker.proposals) {
            return Err(too_many());
        }
        Ok(admitted)
    }

    /// Stores all proposals or confirmations that a verified assertion is for, or none of them.
    pub fn sign(
        &self,
        signer: &Person,
        signed: Vec<PayeeProposal>,
        assertion: &PasskeyAssertion,
    ) -> Result<Vec<PayeeProposal>, ApiError> {
        let _alone = self.signing.lock();
        let admitted = self.admit(&signer.name, signed)?;
        let journal = &mut self.context.assessor.journal.lock();
        if journal.is_paused().map_err(failed)? {
            return Err(refused(PAUSED));
        }
        let now_ms = self.context.node.clock.wall_ms();
        let public_key = signer.passkey.as_ref().map(|passkey| &passkey.public_key);
        let mut changes = Vec::new();
        for mut proposal in admitted {
            let state = if proposal.view.id.is_empty() {
                proposal.view.id = hex::encode(rand::random::<[u8; 8]>());
                PayeeState::Proposed
            } else {
                let stored = journal.proposal(&proposal.view.id).map_err(failed)?;
                stored.filter(Proposal::is_pending).ok_or_else(changed)?;
                proposal.view.confirmed_by.clone_from(&signer.name);
                PayeeState::Confirmed
            };
            proposal.passkeys.push(signer.id);
            // Each step has the whole assertion, so that an auditor can verify it by itself.
            let step = PayeeStep {
                actor: signer.name.clone(),
                assertion: assertion.clone(),
                public_key: public_key.cloned().unwrap_or_default(),
                ..proposal.enter(state, "", now_ms)
            };
            changes.push((proposal, Some(step)));
        }
        self.save(journal, &changes)?;
        Ok(changes
            .into_iter()
            .map(|(proposal, _)| proposal.view)
            .collect())
    }

    /// Stops a pending payee, or removes an added one. It needs neither the policy nor the book.
    pub fn stop(
        &self,
        (actor, role): (String, Role),
        id: &str,
        reason: &str,
    ) -> Result<PayeeProposal, ApiError> {
        let journal = &mut self.context.assessor.journal.lock();
        let unknown = || {
            refused("this account has no proposed payee with that id. Check the id and the account")
        };
        let mut it = journal.proposal(id).map_err(failed)?.ok_or_else(unknown)?;
        let has_signed = [&it.view.proposed_by, &it.view.confirmed_by].contains(&&actor);
        let done = match (it.view.state(), role) {
            (PayeeState::Stopped, _) => return Ok(it.view),
            (PayeeState::Added, Role::Operator) => "removed",
            (PayeeState::Added, _) => {
                return Err(refused(
                    "this payee has already been added, and only your operator can remove it. If the address is wrong, pause payments now",
                ));
            }
            (_, Role::Requester) if actor.is_empty() || !has_signed => {
                return Err(refused(
                    "only an approver can stop a payee that a colleague has proposed",
                ));
            }
            _ => "stopped",
        };
        let detail = format!("{actor} has {done} it. {reason}");
        let step = it.enter(
            PayeeState::Stopped,
            detail.trim(),
            self.context.node.clock.wall_ms(),
        );
        self.save(journal, &[(it.clone(), Some(PayeeStep { actor, ..step }))])?;
        Ok(it.view)
    }
}
