//! Implements `Simulate`, which asks this node's endpoints what a payment would
//! do. Nothing is signed or sent.

use std::time::Duration;

use quorate_chain::Chain;
use quorate_engine::Delivery;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::book::Book;
use quorate_protocol::wire::simulate_request::Subject;
use quorate_protocol::wire::{SimulateRequest, SimulateResponse};
use quorate_protocol::{Settlement, Value};

/// The most gas that can be signed for one transaction of the account, with room to spare.
const MOST_SIGNED_GAS: u64 = 1 << 32;

pub(super) async fn simulate(
    chain: &dyn Chain,
    settlement: &dyn Settlement,
    book: &Book,
    request: SimulateRequest,
) -> Result<SimulateResponse, ApiError> {
    if settlement.account().is_none() && settlement.payments().is_none() {
        let why = format!(
            "this cluster pays {}, where nothing is simulated",
            settlement.place()
        );
        return Err(invalid("subject", why));
    }
    let unavailable = |error: quorate_chain::ChainError| ApiError::Unavailable {
        reason: "NOT_SIMULATED",
        why: error.to_string(),
        retry: Duration::from_secs(5),
    };
    let mut response = SimulateResponse::default();
    match request.subject {
        None => return Err(invalid("subject", "give a value or an execution")),
        Some(Subject::Value(choice)) => {
            let value = Value::try_from(&choice).map_err(|e| invalid("value", e))?;
            settlement.check(&value).map_err(|e| invalid("value", e))?;
            if settlement.batches().is_some_and(|it| it.is_batch(&value)) {
                return Err(invalid(
                    "value",
                    "a batch is simulated by RequestService.Review",
                ));
            }
            let transfer = book.format.decode(&value).and_then(|it| it.transfer());
            if let Some(error) = transfer.and_then(|it| book.missing_memo(&it)) {
                (response.doubt, response.detail) = (error.reason, error.message);
            } else if let Some(doubt) = chain.simulate(&value).await.map_err(unavailable)? {
                (response.doubt, response.detail) = (doubt.reason.to_string(), doubt.detail);
            }
        }
        Some(Subject::Execution(execution)) => {
            if execution.signed_gas > MOST_SIGNED_GAS || execution.data.len() > u16::MAX.into() {
                let detail = format!(
                    "may have at most {MOST_SIGNED_GAS} gas and {} bytes of data",
                    u16::MAX
                );
                return Err(invalid("execution", detail));
            }
            let approval = Delivery {
                nonce: execution.nonce,
                call: execution.data,
                gas: execution.signed_gas,
                changes_owners: execution.changes_owners,
                is_batch: false,
            };
            let account = chain.contract().map_err(unavailable)?;
            response.gas = account.gas_to_send(&approval).await.map_err(unavailable)?;
        }
    }
    Ok(response)
}
