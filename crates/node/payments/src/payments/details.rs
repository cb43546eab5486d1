//! Provides the details of a payment that only the chain has: its transaction, the time of its block,
//! and what tokens have logged. Exports, statements and searches all get them here.
//!
//! A part is read from the chain only while it is not stored, and is stored only once an endpoint has
//! shown it. The module `keeper` reads the details of each payment soon after its confirmation.

mod asking;
pub(super) mod gone;
mod keeper;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_chain::history::Kept;
use quorate_chain::rpc::OverBudget;
use quorate_chain::{ChainError, ChainTransaction, TroubleKind};
use quorate_node_driver::record::journal::JournalError;
use quorate_node_driver::record::replica::Replica;
use quorate_node_driver::record::replica::details::{Carrier, Confirmed, Details, NewDetails};
use quorate_protocol::payment::{Action, Address, Asset, Transfer};
use quorate_protocol::wire::{Ballot, BallotState, Payment, Submission};
use quorate_protocol::{TxId, Value};
use serde::{Deserialize, Serialize};

use super::Assessor;
use super::facts::{Facts, Viewer};
use super::index::payments_of;

/// The confirmation of a ballot that is paid.
pub(super) fn confirmation_of_ballot(ballot: &Ballot) -> Option<Confirmed> {
    confirmation(&ballot.tx_id, ballot.state(), ballot.since_ms)
}

/// The confirmation of a payment that is paid.
pub(super) fn confirmation_of(payment: &Payment) -> Option<Confirmed> {
    confirmation(&payment.tx_id, payment.ballot_state(), payment.ended_ms)
}

fn confirmation(id: &str, state: BallotState, confirmed_ms: u64) -> Option<Confirmed> {
    if state != BallotState::Confirmed {
        return None;
    }
    let tx_id = TxId::new(id).ok()?.user_id();
    Some(Confirmed {
        confirmed_ms,
        tx_id,
    })
}

/// What a payment does.
pub fn action_of(viewer: &Viewer<'_>, payment: &Payment) -> Option<Action> {
    let value = Value::try_from(payment.value.as_ref()?).ok()?;
    viewer
        .rules
        .payment_with(&value, payment.attachment.as_ref())
}

/// Whether a payment has a call that is not a plain one, and so can move any token to anybody.
pub fn calls_contracts(payment: &Payment) -> bool {
    payment.calls.iter().any(|call| call.amount.is_empty())
}

/// Whether the chain's logs can differ from a payment's bytes.
pub fn has_logs(viewer: &Viewer<'_>, payment: &Payment) -> bool {
    let mut movements = payment.movements.iter();
    let pays_tokens = movements.any(|movement| !movement.token.is_empty());
    viewer.rules.settlement().batches().is_some() && (pays_tokens || calls_contracts(payment))
}

/// Where the trustees have seen a ballot end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observed {
    /// The account's own hash of the transaction, if they have seen one.
    hash: Option<[u8; 32]>,
    /// It is 0 if observations name no block.
    block: u64,
}

impl Observed {
    /// The observation of a payment's ballot.
    pub fn of(facts: &Facts) -> Self {
        let ballot = facts.ballot.as_ref();
        let submission = ballot.and_then(|ballot| ballot.submission.as_ref());
        submission.map(Self::of_submission).unwrap_or_default()
    }

    fn of_submission(submission: &Submission) -> Self {
        Self {
            hash: submission.tx_hash.as_slice().try_into().ok(),
            block: submission.block_number,
        }
    }

    fn bytes(self) -> Vec<u8> {
        let hash = self.hash.into_iter().flatten();
        hash.chain(self.block.to_be_bytes()).collect()
    }
}

/// What is asked about the logs of a payment.
struct LogQuestion {
    signed: Vec<Transfer>,
    /// The tokens whose logs count. Whoever approves a plain payment approves no movement of another
    /// token, so only a contract call has those of the address book here.
    counted: BTreeSet<Address>,
    /// The tokens of the address book. They are always asked for, so that the payments of a block
    /// share one query.
    listed: BTreeSet<Address>,
}

impl LogQuestion {
    fn of(viewer: &Viewer<'_>, payment: &Payment) -> Option<Self> {
        if payment.ballot_state() != BallotState::Confirmed || !has_logs(viewer, payment) {
            return None;
        }
        let action = action_of(viewer, payment)?;
        let movements = viewer.rules.movements(&action).into_iter();
        let signed = Vec::from_iter(movements.map(|movement| movement.transfer));
        let listed = BTreeSet::from_iter(viewer.book.assets().filter_map(|asset| asset.token));
        let mut counted = BTreeSet::from_iter(signed.iter().filter_map(|own| own.token.clone()));
        if calls_contracts(payment) {
            counted.extend(listed.iter().cloned());
            counted.extend(action.parts().iter().filter_map(|part| match &part.asset {
                Some(Asset::Money(token)) => token.clone(),
                _ => None,
            }));
        }
        Some(Self {
            signed,
            counted,
            listed,
        })
    }
}

/// What tokens have logged as sent during a payment. It is stored as JSON.
#[derive(Serialize, Deserialize)]
struct StoredLogs {
    /// The tokens that were read. The address book may have gained others since.
    tokens: BTreeSet<String>,
    sent: Vec<StoredTransfer>,
    is_sure: bool,
}

#[derive(Serialize, Deserialize)]
struct StoredTransfer {
    token: String,
    payee: String,
    units: u128,
}

/// What the tokens that count have logged as sent during a payment.
pub struct Logged {
    /// The transfers, in their order.
    pub sent: Vec<Transfer>,
    /// It is false if the contract that delivered the transaction could have taken them itself.
    pub is_sure: bool,
}

/// The details of one payment, as far as they are known.
pub struct Inquiry {
    /// Only the details of a confirmed payment are stored.
    confirmed: Option<Confirmed>,
    observed: Observed,
    question: Option<LogQuestion>,
    details: Details,
    /// Why no endpoint shows a part.
    refusal: Option<String>,
    /// Why a part may still be read later.
    failure: Option<String>,
    /// Why the node has not asked for every part.
    over_budget: Option<OverBudget>,
}

impl Inquiry {
    /// Begins with what is stored, and asks no endpoint.
    pub fn new(viewer: &Viewer<'_>, payment: &Payment, observed: Observed) -> Self {
        let confirmed = confirmation_of(payment);
        let stored = confirmed
            .as_ref()
            .and_then(|payment| viewer.node.stored_details(payment, observed));
        let mut details = stored.unwrap_or_default();
        details.observed = observed.bytes();
        if observed.hash.is_none() {
            // There is nothing to ask for.
            details.carrier = Some(Carrier::default());
            details.block_ms = Some(0);
        }
        Self {
            confirmed,
            observed,
            question: observed.hash.and_then(|_| LogQuestion::of(viewer, payment)),
            details,
            refusal: None,
            failure: None,
            over_budget: None,
        }
    }

    /// Whether it is about this confirmation.
    pub(super) fn is_about(&self, payment: &Confirmed) -> bool {
        self.confirmed.as_ref() == Some(payment)
    }

    /// Whether nothing is left to read.
    pub fn is_complete(&self) -> bool {
        self.details.carrier.is_some() && self.details.block_ms.is_some() && !self.lacks_logs()
    }

    /// Whether the logs of a token that counts are not known.
    pub fn lacks_logs(&self) -> bool {
        let Some(question) = &self.question else {
            return false;
        };
        let Some(logs) = self.stored_logs() else {
            return true;
        };
        let mut counted = question.counted.iter();
        counted.any(|token| !logs.tokens.contains(token.as_str()))
    }

    fn stored_logs(&self) -> Option<StoredLogs> {
        serde_json::from_str(self.details.logged.as_ref()?).ok()
    }

    /// What the tokens have logged, if any of it is known.
    pub fn logged(&self) -> Option<Logged> {
        let counted = &self.question.as_ref()?.counted;
        let logs = self.stored_logs()?;
        let sent = logs.sent.into_iter().filter_map(|transfer| {
            let token = counted.get(&Address::canonical(&transfer.token))?;
            Some(Transfer {
                payee: Address::canonical(&transfer.payee),
                token: Some(token.clone()),
                units: transfer.units,
                memo: String::new(),
            })
        });
        Some(Logged {
            sent: sent.collect(),
            is_sure: logs.is_sure,
        })
    }

    fn block_number(&self) -> u64 {
        let carrier = self.details.carrier.as_ref();
        carrier.map_or(self.observed.block, |carrier| carrier.block_number)
    }

    /// Gives a payment its transaction's hash, its block and that block's time.
    pub fn describe(&self, payment: &mut Payment) {
        if self.observed.hash.is_none() {
            return;
        }
        let carrier = self.details.carrier.as_ref();
        let hash = carrier.map_or(&self.details.searched_hash, |carrier| &carrier.hash_text);
        payment.transaction_hash.clone_from(hash);
        payment.block_number = self.block_number();
        payment.block_time_ms = self.details.block_ms.unwrap_or(0);
    }

    /// What is still missing after [`Assessor::read_details`].
    ///
    /// # Errors
    /// [`ChainError::Unavailable`] if a part may be read later.
    pub fn result(&self) -> Result<Kept<()>, ChainError> {
        if self.is_complete() {
            return Ok(Ok(()));
        }
        let parts = self.missing_parts();
        match (&self.failure, &self.over_budget, &self.refusal) {
            (Some(why), ..) => Err(ChainError::Unavailable(why.clone())),
            (None, Some(over), _) => Ok(Err(format!(
                "this node has not read {parts}, because {over}"
            ))),
            (None, None, Some(why)) => Ok(Err(format!(
                "neither this node nor an endpoint has {parts} ({why})"
            ))),
            (None, None, None) => Err(ChainError::Unavailable("it was not asked".into())),
        }
    }

    fn missing_parts(&self) -> String {
        let mut parts = Vec::new();
        if self.details.carrier.is_none() {
            parts.push(match self.details.searched_hash.is_empty() {
                true => "its transaction hash",
                false => "its transaction",
            });
        }
        if self.details.block_ms.is_none() {
            parts.push("the time of its block");
        }
        if self.lacks_logs() {
            parts.push(match self.details.logged {
                Some(_) => "what it has moved of tokens that were added to the address book later",
                None => "what it has moved",
            });
        }
        parts.join(" or ")
    }

    /// Returns the fact in an answer, or notes why it has none.
    fn take<T>(&mut self, answer: Result<Kept<T>, String>) -> Option<T> {
        match answer {
            Ok(Ok(fact)) => return Some(fact),
            Ok(Err(why)) => self.refusal.get_or_insert(why),
            Err(why) => self.failure.get_or_insert(why),
        };
        None
    }
}

/// What these inquiries know now, to compare it with what they know later.
fn details_of(inquiries: &[Inquiry]) -> Vec<Details> {
    Vec::from_iter(inquiries.iter().map(|inquiry| inquiry.details.clone()))
}

impl Assessor {
    /// Completes these inquiries as far as the endpoints allow, and stores what they have shown.
    pub async fn read_details(&self, inquiries: &mut [Inquiry]) {
        let before = details_of(inquiries);
        self.ask_unless_gone(inquiries).await;
        self.store_changed(inquiries, before).await;
    }

    /// The same, but it stops where a budget of requests ends.
    pub async fn read_details_within_budget(&self, inquiries: &mut [Inquiry]) {
        let before = details_of(inquiries);
        self.ask_within_budget(inquiries).await;
        self.store_changed(inquiries, before).await;
    }

    /// A full disk must not fail an export. The payments stay due, so they are stored later.
    async fn store_changed(&self, inquiries: &[Inquiry], before: Vec<Details>) {
        let mut changed = Vec::new();
        for (inquiry, before) in inquiries.iter().zip(before) {
            if inquiry.details != before {
                changed.push(inquiry);
            }
        }
        self.store_details(changed).await;
    }

    /// Whether the endpoints may be showing another branch than the one that the trustees observed.
    fn doubts_final_blocks(&self) -> bool {
        let mut troubles = self.chain.report().into_iter().flat_map(|it| it.troubles);
        troubles.any(|trouble| {
            matches!(
                trouble.kind,
                TroubleKind::FinalityBroken | TroubleKind::EndpointsDisagree
            )
        })
    }

    /// Stores what these inquiries know. Returns whether that has worked.
    pub(super) async fn store_details(&self, inquiries: Vec<&Inquiry>) -> bool {
        let mut added = Vec::new();
        for inquiry in inquiries {
            added.extend(inquiry.confirmed.clone().map(|payment| NewDetails {
                payment,
                details: inquiry.details.clone(),
                is_complete: inquiry.is_complete(),
            }));
        }
        if added.is_empty() {
            return true;
        }
        if self.doubts_final_blocks() {
            return false;
        }
        let is_stored = self.write(move |kept| kept.add_details(&added)).await;
        self.blocks.note_write();
        is_stored
    }

    /// Writes to `log.db` on another thread. The node reports a failing disk by itself.
    async fn write(
        &self,
        write: impl FnOnce(&Replica) -> Result<(), JournalError> + Send + 'static,
    ) -> bool {
        let kept = self.kept.clone();
        let written = tokio::task::spawn_blocking(move || write(&kept));
        matches!(written.await, Ok(Ok(())))
    }

    fn stored_details(&self, payment: &Confirmed, observed: Observed) -> Option<Details> {
        let stored = self.kept.details(payment)?;
        (stored.observed.is_empty() || stored.observed == observed.bytes()).then_some(stored)
    }

    /// The inquiries of the confirmations that the chain has not undone. Returns `None` if the node is
    /// busy or stopping.
    pub(super) async fn inquiries(
        self: &Arc<Self>,
        payments: &[Confirmed],
    ) -> Option<Vec<Inquiry>> {
        let ids = Vec::from_iter(payments.iter().map(|payment| payment.tx_id.clone()));
        let (mut viewer, _) = Viewer::lenient(self);
        let found = payments_of(&mut viewer, &ids).await.ok()?;
        let mut inquiries = Vec::new();
        for (wanted, all) in payments.iter().zip(found) {
            let is_wanted = |facts: &Facts| {
                let ballot = facts.ballot.as_ref();
                ballot.and_then(confirmation_of_ballot).as_ref() == Some(wanted)
            };
            if let Some(facts) = all.into_iter().find(is_wanted) {
                let observed = Observed::of(&facts);
                let payment = viewer.payment(&wanted.tx_id, facts);
                inquiries.push(Inquiry::new(&viewer, &payment, observed));
            }
            tokio::task::coop::consume_budget().await;
        }
        Some(inquiries)
    }

    /// Adds its transaction to a ballot, from the stored details if possible.
    pub async fn add_transaction(&self, ballot: &mut Ballot) {
        let stored = || {
            let observed = Observed::of_submission(ballot.submission.as_ref()?);
            let details = self.stored_details(&confirmation_of_ballot(ballot)?, observed)?;
            let carrier = details.carrier?;
            Some(ChainTransaction {
                tx_hash: observed.hash?,
                chain_tx_hash: carrier.hash,
                block_number: carrier.block_number,
            })
        };
        let stored = stored();
        self.reports.add_transaction(ballot, stored).await;
    }
}
