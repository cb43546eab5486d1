//! Finds the ballots of a payment, so that a command never takes an aborted try for the payment.

use clap::Args;
use quorate_protocol::outcome::resolve;
use quorate_protocol::{ClusterId, TxId};
use quorate_wire::v1::{GetCertificateResponse, PaymentOutcome, ProspectKind};
use tonic::Code;

use crate::client::Client;
use crate::failure::{Failure, Outcome};

/// Selects one try of a payment.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct TryArg {
    /// Look only at this try of a request, from 1 on, even if another try has decided the payment
    #[arg(long = "try", value_name = "N", value_parser = parse_number)]
    number: Option<u32>,
}

fn parse_number(text: &str) -> Result<u32, &'static str> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or("tries are numbered 1, 2, 3 and so on")
}

/// What a command is asked about.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A payment with all its requests and tries.
    Payment(TxId),
    /// One ballot.
    Try(TxId),
}

impl TryArg {
    /// The id of a later try means that try, and any other id means its whole payment.
    ///
    /// # Errors
    /// When the id is not valid, or is too long to have later tries.
    pub fn subject(self, tx_id: &str) -> Outcome<Subject> {
        let tx_id = TxId::new(tx_id).map_err(Failure::usage)?;
        match self.number {
            None if tx_id.tried_for().is_none() => Ok(Subject::Payment(tx_id)),
            None => Ok(Subject::Try(tx_id)),
            Some(number) => {
                let ballot = tx_id.user_id().request_try(number);
                let too_long =
                    || Failure::usage(format!("{tx_id} is too long to have a try {number}"));
                ballot.map(Subject::Try).ok_or_else(too_long)
            }
        }
    }
}

impl Subject {
    /// The id of the payment or of the ballot.
    pub fn id(&self) -> &TxId {
        match self {
            Self::Payment(id) | Self::Try(id) => id,
        }
    }

    /// The ids that its ballots have or would have, oldest first.
    pub fn ballot_ids(&self) -> impl Iterator<Item = TxId> {
        let most = match self {
            Self::Payment(_) => u32::MAX,
            Self::Try(_) => 1,
        };
        (1..=most).map_while(|number| self.id().request_try(number))
    }

    /// The sentence that keeps a reader from taking a single try, or a declined request, for the end.
    pub fn caveat(&self, outcome: &PaymentOutcome) -> Option<String> {
        let PaymentOutcome { tx_id, status, .. } = outcome;
        let prospect = outcome.prospect.as_ref();
        let revivable = prospect.filter(|prospect| prospect.kind() == ProspectKind::NotNow);
        match (self, outcome.ended) {
            (Self::Payment(_), true) => revivable.map(|prospect| prospect.summary.clone()),
            (Self::Payment(_), false) => {
                Some(format!("{tx_id} has not ended, and can still be paid."))
            }
            (Self::Try(_), true) => Some(format!(
                "This is only one try. The payment {tx_id} is {status}."
            )),
            (Self::Try(_), false) => Some(format!(
                "This is only one try. The payment {tx_id} is {status}, and can still be paid."
            )),
        }
    }

    /// What has become of the whole payment, according to a node.
    ///
    /// # Errors
    /// When the node does not answer, or knows neither a request nor a ballot with this id.
    pub async fn outcome(&self, client: &Client) -> Outcome<Option<PaymentOutcome>> {
        let tx_id = &self.id().user_id();
        // `Status` is asked first, because it needs neither the chain nor the address book.
        match client.status_with_outcome(tx_id.as_str()).await {
            Ok(status) if status.outcome.is_some() => return Ok(status.outcome),
            Err(failure) if failure.code() != Some(Code::NotFound) => return Err(failure),
            _ => {}
        }
        let known = match client.get_payment(tx_id.as_str()).await {
            // The oldest nodes have no requests.
            Err(failure) if failure.code() == Some(Code::Unimplemented) => return Ok(None),
            known => known?,
        };
        if known.outcome.is_some() {
            return Ok(known.outcome);
        }
        // A node before release 0.3.0 does not resolve ids itself.
        let cluster_id = ClusterId::try_from(&*client.rules().await?.cluster_id);
        let requests = Vec::from_iter(
            known
                .payments
                .into_iter()
                .filter_map(|payment| payment.request),
        );
        Ok(resolve(
            cluster_id.map_err(Failure::failed)?,
            tx_id,
            &requests,
            &known.ballots,
        ))
    }

    /// Asks a node for the proofs. Old tries are in the audit store, whose outage must not hide the
    /// deciding proof, so their evidence is left out then, unless the caller `needs_evidence`.
    ///
    /// # Errors
    /// When the node does not answer, or has no ballot.
    pub async fn proofs(&self, client: &Client, needs_evidence: bool) -> Outcome<Proofs> {
        let outcome = self.outcome(client).await?;
        let mut tries = Vec::new();
        for ballot_id in self.ballot_ids() {
            let is_dispensable = outcome.as_ref().is_some_and(|outcome| {
                !needs_evidence
                    && matches!(self, Self::Payment(_))
                    && !outcome.ballot_id.is_empty()
                    && outcome.ballot_id != ballot_id.as_str()
            });
            match client.certificate(ballot_id.as_str()).await {
                Ok(proofs) => tries.push((ballot_id, proofs)),
                Err(failure) if failure.code() == Some(Code::NotFound) && !tries.is_empty() => {
                    break;
                }
                Err(failure) if is_dispensable && failure.reason() == Some("AUDIT_UNAVAILABLE") => {
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(Proofs::of(self, tries, outcome))
    }
}

/// The proof of the deciding try, and the evidence of the lies in all tries.
#[derive(Debug, Default)]
pub struct Proofs {
    /// The id of the deciding try. It is empty while a request waits for its next try.
    pub ballot_id: String,
    /// The proof and the evidence.
    pub all: GetCertificateResponse,
    /// What has become of the whole payment.
    pub outcome: Option<PaymentOutcome>,
}

impl Proofs {
    /// `tries` has the oldest first.
    pub fn of(
        subject: &Subject,
        tries: Vec<(TxId, GetCertificateResponse)>,
        outcome: Option<PaymentOutcome>,
    ) -> Self {
        let last = tries
            .last()
            .map(|(id, _)| id.to_string())
            .unwrap_or_default();
        // An abort proof of an earlier try says nothing about a request that is still open.
        let ballot_id = match (subject, &outcome) {
            (Subject::Payment(_), Some(outcome))
                if !outcome.ended || !outcome.ballot_id.is_empty() =>
            {
                outcome.ballot_id.clone()
            }
            _ => last,
        };
        let mut all = GetCertificateResponse::default();
        for (id, proofs) in tries {
            all.evidence.extend(proofs.evidence);
            if id.as_str() == ballot_id {
                all.proof = proofs.proof;
            }
        }
        Self {
            ballot_id,
            all,
            outcome,
        }
    }
}
