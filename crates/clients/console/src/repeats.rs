//! Follows the attempts at one payment, which are named `ID`, `ID.2`, `ID.3` and so on. They share
//! a payment marker, so the chain executes at most one of them.

use std::sync::Arc;

use quorate_invoice::Status;
use quorate_protocol::{Rules, TxId, Value, command, reasons};
use quorate_review::is_open;

use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{BallotState, Payment, RequestItem};

use crate::client::{Client, current};
use crate::failure::{Exit, Failure, Outcome};

/// A payment that has failed.
pub struct Failed {
    /// The id of the first attempt, which names the payment marker.
    pub first: TxId,
    rules: Arc<Rules>,
    /// The value of every later attempt.
    value: Value,
    memo: String,
}

fn value_of(payment: &Payment) -> Option<Value> {
    Value::try_from(payment.value.as_ref()?).ok()
}

/// The cluster's rules, if the attempts at a payment share a payment marker there.
pub async fn with_markers(client: &Client) -> Outcome<Option<Arc<Rules>>> {
    let rules = current(&client.rules().await?)?;
    Ok(rules.settlement().shares_markers().then_some(rules))
}

fn has_failed(payment: &Payment) -> bool {
    Status::of(payment) == Status::Failed
}

impl Failed {
    /// Returns `None` unless a call has failed under this id.
    pub async fn find(client: &Client, rules: &Arc<Rules>, tx_id: &TxId) -> Outcome<Option<Self>> {
        let payments = client.get_payment(tx_id.as_str()).await?.payments;
        Ok(payments.into_iter().find(has_failed).and_then(|payment| {
            let value = rules
                .settlement()
                .retried(&tx_id.user_id(), &value_of(&payment)?)?;
            let first = rules.payment(&value)?.again?;
            let memo = payment.request.unwrap_or_default().memo;
            Some(Self {
                first,
                rules: rules.clone(),
                value,
                memo,
            })
        }))
    }

    /// The id of the first attempt that has not failed, and that attempt's status if it is open or
    /// decided. All trustees find the same id.
    pub async fn next(&self, client: &Client) -> Outcome<(String, Option<String>)> {
        let (mut id, mut number) = (self.first.to_string(), 1);
        while TxId::new(&id).is_ok() {
            let payments = match client.get_payment(&id).await {
                Err(failure) if failure.exit() == Exit::NotFound => break,
                known => known?.payments,
            };
            let is_ours = |it: &&Payment| {
                let marker = value_of(it).and_then(|it| self.rules.payment(&it)?.again);
                number == 1 || marker.as_ref() == Some(&self.first)
            };
            let ours: Vec<_> = payments.iter().filter(is_ours).collect();
            let is_decided = |it: &Payment| {
                matches!(
                    it.ballot_state(),
                    BallotState::Submitted | BallotState::Confirmed
                )
            };
            if let Some(live) = ours.iter().find(|it| is_decided(it) || is_open(it)) {
                return Ok((id, Some(live.status.clone())));
            }
            // An attempt that has expired or was aborted leaves its id free.
            if number > 1
                && !ours.is_empty()
                && !payments.iter().any(|it| has_failed(it) || is_decided(it))
            {
                break;
            }
            number += 1;
            id = format!("{}.{number}", self.first);
        }
        Ok((id, None))
    }

    /// The other attempt that is open or decided, if there is one.
    pub async fn sequel(&self, client: &Client) -> Outcome<Option<Sequel>> {
        let (next, status) = self.next(client).await?;
        let look = command!(on client.account(), "quorate status {}", next);
        Ok(status.map(|status| Sequel {
            status: Status::named(&status),
            advice: format!("see {look}, which is the same payment and is {status}"),
        }))
    }
}

/// An attempt under another id that repeats a failed payment.
pub struct Sequel {
    /// Where it stands.
    pub status: Status,
    /// A sentence that names it.
    pub advice: String,
}

/// Completes the item that repeats a failed payment. Its id and its memo are kept if it has them.
pub async fn repeat(client: &Client, tx_id: &TxId, item: &mut RequestItem) -> Outcome {
    let command = |id: &str| command!(on client.account(), "quorate status {}", id);
    let own = command(tx_id.as_str());
    let Some(rules) = with_markers(client).await? else {
        let message = "--again needs a cluster that votes on Ethereum calls. In this cluster two \
                       attempts cannot share a payment marker, so both could be paid";
        return Err(Failure::named("NO_SHARED_MARKER", message).hint(format!(
            "{own} says whether and how the payment may be repeated"
        )));
    };
    let found = Failed::find(client, &rules, tx_id).await;
    let found = found.map_err(|failure| match failure.exit() {
        Exit::NotFound => failure.reworded(format!("there is no request with the id {tx_id}")),
        _ => failure,
    });
    let failed = found?.ok_or_else(|| {
        Failure::named(
            reasons::NOT_FAILED,
            format!("{tx_id} is not a payment that has FAILED"),
        )
        .hint(format!(
            "see {own}. A CONFIRMED request is already paid, unless its status warns that the chain \
             shows no transfer (see docs/pay/repeat.md). An open one is tried again by itself, and an expired one can be requested under the same id"
        ))
    })?;
    let (next, status) = failed.next(client).await?;
    if let Some(status) = status
        && (next == failed.first.as_str() || !item.tx_id.is_empty() && item.tx_id != next)
    {
        let message = format!("the same payment is {status} as {next}");
        return Err(
            Failure::named(reasons::NOT_FAILED, message).hint(format!("see {}", command(&next)))
        );
    }
    if item.tx_id.is_empty() {
        item.tx_id = next;
    }
    if item.memo.is_empty() {
        item.memo = failed.memo;
    }
    item.what = Some(What::Value((&failed.value).into()));
    Ok(())
}
