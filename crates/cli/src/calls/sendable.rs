//! A certified payment as a transaction that anybody can send: the approvals are in it.

use quorate_protocol::evm::ChainAddress;
use quorate_protocol::proof::{Fact, Verified};
use quorate_protocol::statement::{DecisionBody, approvals};
use quorate_wire::v1::{Ballot, BallotState, Proof, proof::Kind};
use serde_json::{Value, json};

use crate::failure::{Failure, Outcome};
use crate::output::Out;

/// What a transaction costs before it does anything, and what a byte of it costs at most.
const TX_GAS: u64 = 21_000;
const BYTE_GAS: u64 = 16;

/// A transaction for any wallet.
pub(crate) struct Sendable {
    chain_id: u64,
    to: ChainAddress,
    data: Vec<u8>,
    gas: u64,
    nonce: u64,
}

impl Sendable {
    /// Makes it from a proof that was verified.
    ///
    /// # Errors
    /// When it is no certificate, or one of a cluster that pays otherwise.
    pub(crate) fn of(proof: &Proof, verified: &Verified) -> Outcome<Self> {
        let rules = &verified.rules;
        let no = |why: &str| Failure::failed(format!("there is nothing to send: {why}"));
        let safe = rules
            .safe()
            .ok_or_else(|| no("this cluster does not pay on Ethereum"))?;
        let (Some(Kind::Certificate(certificate)), Fact::Decided { reservation, .. }) =
            (&proof.kind, &verified.fact)
        else {
            return Err(no(
                "only a certificate pays, and this proves something else",
            ));
        };
        let (Some(decided), Some(reservation)) = (&certificate.proof, reservation) else {
            return Err(no("the certificate reserves no place on the chain"));
        };
        let payment = safe.payment(reservation);
        let signed = approvals::<DecisionBody>(&decided.decisions, rules);
        let data = safe.execution(&payment, &signed);
        let count = decided.decisions.len() as u64;
        Ok(Self {
            chain_id: safe.chain_id,
            to: safe.account,
            gas: TX_GAS + BYTE_GAS * data.len() as u64 + payment.share(count),
            data,
            nonce: reservation.nonce,
        })
    }

    /// Whether a ballot has a place on the chain before this one, and is not known to have
    /// used it.
    pub(crate) fn is_behind(&self, ballot: &Ballot) -> bool {
        let place = ballot
            .submission
            .as_ref()
            .and_then(|s| s.reservation.as_ref());
        ballot.state() == BallotState::Submitted
            && place.is_some_and(|place| place.nonce < self.nonce)
    }

    /// For machines; `before` are the transactions that must go first.
    pub(crate) fn json(&self, before: &[String]) -> Value {
        json!({
            "chain_id": self.chain_id,
            "to": self.to.to_string(),
            "value": "0",
            "data": format!("0x{}", hex::encode(&self.data)),
            "gas": self.gas,
            "account_nonce": self.nonce,
            "before": before,
        })
    }

    /// For people.
    pub(crate) fn print(&self, out: Out, before: &[String]) {
        out.line(format!("chain  {}", self.chain_id));
        out.line(format!("to     {}", self.to));
        out.line("value  0");
        out.line(format!("gas    {}", self.gas));
        out.line(format!("data   0x{}", hex::encode(&self.data)));
        out.line(format!(
            "\nAny wallet can send it, and pays for gas only. It pays when the account's own nonce \
             is {}: before that it fails and costs gas, after that it is too late.",
            self.nonce
        ));
        match before {
            [] => {}
            before => out.line(format!(
                "These have earlier nonces, and go first unless the chain has them: {}",
                before.join(", ")
            )),
        }
    }
}
