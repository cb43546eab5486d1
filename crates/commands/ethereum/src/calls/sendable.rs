//! Turns a decision certificate into an Ethereum transaction that any wallet can send. The
//! transaction contains the trustees' approvals, so the sender only pays for gas.

use quorate_chain_ethereum::{Endpoints, gas_to_send, unmeasured_gas};
use quorate_engine::Delivery;
use quorate_ethereum_rules::Safe;
use quorate_ethereum_rules::SafeRules as _;
use quorate_protocol::proof::{Fact, Verified};
use quorate_protocol::statement::{DecisionBody, approvals};
use quorate_wire::v1::simulate_request::Subject;
use quorate_wire::v1::{Ballot, BallotState, Execution, Proof, proof::Kind};
use serde_json::{Value, json};

use quorate_console::client::Client;
use quorate_console::failure::{Failure, Outcome};
use quorate_console::output::Out;

/// A transaction for any wallet.
pub struct Sendable {
    safe: Safe,
    approval: Delivery,
    /// The gas limit, if a simulation has measured it.
    measured: Option<u64>,
}

impl Sendable {
    /// Builds the transaction from a verified proof.
    ///
    /// # Errors
    /// Fails if the proof is not a decision certificate, or if the cluster does not pay on
    /// Ethereum.
    pub fn of(proof: &Proof, verified: &Verified) -> Outcome<Self> {
        let rules = &verified.rules;
        let no = |why: &str| Failure::failed(format!("there is nothing to send: {why}"));
        if rules.settlement().attempts().is_some() {
            let place = rules.settlement().place();
            return Err(no(&format!("a decision certificate holds no transaction {place}"))
                .hint("the nodes sign and send the transaction later. Without nodes, follow docs/recover/money.md"));
        }
        let safe = rules
            .safe()
            .ok_or_else(|| no("this cluster does not pay on Ethereum"))?;
        let (Some(Kind::Certificate(certificate)), Fact::Decided { reservation, .. }) =
            (&proof.kind, &verified.fact)
        else {
            return Err(no(
                "this proof is not a decision certificate, and only a decision certificate \
                 approves a payment",
            ));
        };
        let (Some(decided), Some(reservation)) = (&certificate.proof, reservation) else {
            return Err(no(
                "the decision certificate does not reserve a nonce on the chain",
            ));
        };
        let signed = approvals::<DecisionBody>(&decided.decisions, rules);
        Ok(Self {
            approval: safe.approved_payment(reservation, &decided.calls, &signed),
            safe: safe.clone(),
            measured: None,
        })
    }

    /// Measures the gas at `endpoint` if there is one, and otherwise through a node. Prints a
    /// warning if the gas cannot be measured.
    pub async fn measure(&mut self, endpoint: Option<Endpoints>, node: Option<&Client>, out: Out) {
        let approval = &self.approval;
        let measured = match (super::rpc::of_chain(endpoint, &self.safe), node) {
            (Some(endpoint), _) => gas_to_send(&endpoint, &self.safe, approval)
                .await
                .map_err(|e| e.to_string()),
            (None, Some(node)) => {
                let execution = Execution {
                    data: approval.call.clone(),
                    nonce: approval.nonce,
                    signed_gas: approval.gas,
                    changes_owners: approval.changes_owners,
                };
                let answer = node.simulate(Subject::Execution(execution)).await;
                answer
                    .map(|answer| answer.gas)
                    .map_err(|failure| failure.message().to_owned())
            }
            (None, None) => Err("no endpoint was named".into()),
        };
        match measured {
            Ok(gas) => self.measured = Some(gas),
            Err(why) => out.note(format!(
                "warning: the gas was not measured ({why}), so the gas limit is a generous upper \
                 bound. Unused gas costs nothing. To measure the gas, give --rpc-url"
            )),
        }
    }

    fn gas(&self) -> u64 {
        self.measured
            .unwrap_or_else(|| unmeasured_gas(&self.approval))
    }

    /// Whether `ballot` has an earlier nonce than this transaction and is not known to have used
    /// it.
    pub fn is_behind(&self, ballot: &Ballot) -> bool {
        let place = ballot
            .submission
            .as_ref()
            .and_then(|s| s.reservation.as_ref());
        ballot.state() == BallotState::Submitted
            && place.is_some_and(|place| place.nonce < self.approval.nonce)
    }

    /// The transaction as JSON. `before` lists the transactions that must be sent first.
    pub fn json(&self, before: &[String]) -> Value {
        json!({
            "chain_id": self.safe.chain_id,
            "to": self.safe.account.to_string(),
            "value": "0",
            "data": format!("0x{}", hex::encode(&self.approval.call)),
            "gas": self.gas(),
            "gas_measured": self.measured.is_some(),
            "account_nonce": self.approval.nonce,
            "before": before,
        })
    }

    /// Prints the transaction in human-readable form.
    pub fn print(&self, out: Out, before: &[String]) {
        out.line(format!("chain  {}", self.safe.chain_id));
        out.line(format!("to     {}", self.safe.account));
        out.line("value  0");
        out.line(format!("gas    {}", self.gas()));
        out.line(format!("data   0x{}", hex::encode(&self.approval.call)));
        out.line(format!(
            "\n\
             Any wallet can send this transaction, and that wallet pays only for gas. The \
             payment succeeds only while the account's own nonce is {}. At any other nonce the \
             transaction fails and still costs gas. Keep this gas limit, because a wallet's own \
             estimate may be enough to use up the nonce but too little to make the payment.",
            self.approval.nonce
        ));
        match before {
            [] => {}
            before => out.line(format!(
                "These payments have earlier nonces. Send them first, unless they are already on \
                 the chain: {}",
                before.join(", ")
            )),
        }
    }
}
