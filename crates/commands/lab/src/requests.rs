//! Makes and answers requests on a local cluster, for the demo and for the examples with which
//! `quorate dev` starts.

use futures_util::future::try_join_all;
use quorate_client::Client;
use quorate_console::waiting::until_some;
use quorate_protocol::{NodeId, Value};
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{
    AnswerRequestsRequest, CreateRequestsResponse, CreateRunRequest, GetPaymentRequest, Payment,
    PaymentOrder, RequestAct, RequestItem, RequestName,
};

use super::local::{Cluster, Software};
use super::waiting::PATIENCE;
use crate::client::{explained, open};
use crate::failure::{Exit, Failure, Outcome};

/// The id of the first example request.
pub(crate) const EXAMPLE: &str = "inv-101";

/// The examples: the id, the memo, the payee and the amount of the native asset, and the number
/// that is requested on other chains. The last payee is in no address book, so it gets a warning.
const EXAMPLES: [(&str, &str, &str, &str, u64); 3] = [
    (EXAMPLE, "March hosting", "acme", "1.25", 1250),
    ("inv-102", "Security audit", "globex", "12", 12_000),
    ("inv-103", "Conference tickets", STRANGER, "0.4", 400),
];

/// The payee, the memo and the asset of monthly invoices, with a paid amount and an open one.
const MONTHLY: [(&str, &str, &str, [&str; 2]); 6] = [
    ("acme", "Backup storage", "USD", ["1184.20", "1206.75"]),
    ("globex", "Support contract", "USD", ["8400", "8650"]),
    ("initech", "Office supplies", "USD", ["312.48", "96.10"]),
    (
        "Harbour Legal",
        "Contract review",
        "USD",
        ["5275", "3920.50"],
    ),
    ("Lindqvist Design", "Annual report", "EUR", ["2890", "4150"]),
    ("Okafor Freight", "Shipping", "EUR", ["1037.64", "764.32"]),
];

/// Stands for the last of a chain's example payees.
const STRANGER: &str = "stranger";

/// A client of one node's `RequestService`.
pub(super) struct Requester {
    endpoint: String,
    inner: Client,
}

impl Requester {
    /// One client for each trustee, in the order of their ids.
    pub(super) fn all(cluster: &Cluster) -> Outcome<Vec<Self>> {
        let connect = |node_id: &NodeId| {
            let context = cluster.context(node_id);
            Ok(Self {
                inner: open(&context, PATIENCE)?,
                endpoint: context.endpoint,
            })
        };
        cluster.node_ids().iter().map(connect).collect()
    }

    /// Makes requests.
    pub(super) async fn create(&self, items: Vec<RequestItem>) -> Outcome<CreateRequestsResponse> {
        let request = CreateRunRequest {
            items,
            ..CreateRunRequest::default()
        };
        self.create_run(request).await
    }

    /// Makes the requests of a run. A cluster that has just started refuses them until the node has
    /// read the switch to protocol 5, so the call is repeated.
    pub(super) async fn create_run(
        &self,
        request: CreateRunRequest,
    ) -> Outcome<CreateRequestsResponse> {
        until_some("the cluster to accept requests", PATIENCE, async || {
            let answer = self.inner.create_run(request.clone()).await;
            match explained(&self.endpoint, answer) {
                Err(failure) if failure.reason() == Some("UPGRADE_PENDING") => Ok(None),
                Err(failure) if failure.exit() == Exit::Unavailable => Ok(None),
                answer => Ok(Some(answer?.requests.unwrap_or_default())),
            }
        })
        .await
    }

    /// Waits until the node shows the payment with this id as wanted.
    pub(super) async fn until(
        &self,
        tx_id: &str,
        what: &str,
        is_so: impl Fn(&Payment) -> bool,
    ) -> Outcome<Payment> {
        until_some(what, PATIENCE, async || {
            let tx_id = tx_id.to_owned();
            let answer = self
                .inner
                .get_payment(GetPaymentRequest {
                    compare: false,
                    tx_id,
                })
                .await;
            match explained(&self.endpoint, answer) {
                Ok(answer) => Ok(answer.payments.into_iter().find(&is_so)),
                Err(failure) if failure.exit() == Exit::NotFound => Ok(None),
                Err(failure) => Err(failure),
            }
        })
        .await
    }

    /// Answers the request with this id, as soon as the request has reached the node.
    pub(super) async fn answer(&self, tx_id: &str, act: RequestAct, reason: &str) -> Outcome {
        let has_arrived = |payment: &Payment| payment.request.is_some();
        let Payment { tx_id, digest, .. } = self.until(tx_id, "the request", has_arrived).await?;
        let request = AnswerRequestsRequest {
            act: act.into(),
            requests: vec![RequestName {
                tx_id,
                digest,
                shown: None,
            }],
            reason: reason.to_owned(),
        };
        let answer = self.inner.answer_requests(request).await;
        let answer = explained(&self.endpoint, answer)?;
        match answer.results.into_iter().find_map(|result| result.error) {
            Some(error) => Err(Failure::failed(error.message)),
            None => Ok(()),
        }
    }
}

/// A request for a number.
pub(super) fn number_item(tx_id: &str, number: u64, memo: &str) -> RequestItem {
    RequestItem {
        tx_id: tx_id.to_owned(),
        what: Some(What::Value((&Value::Number(number)).into())),
        memo: memo.to_owned(),
    }
}

pub(super) fn order(payee: &str, amount: &str, asset: &str) -> Option<What> {
    Some(What::Order(PaymentOrder {
        payee: payee.to_owned(),
        amount: amount.to_owned(),
        asset: asset.to_owned(),
        chain_memo: String::new(),
    }))
}

/// Pays one run of the monthly invoices, and leaves the next one waiting for the first trustee.
async fn make_history(trustees: &[Requester], threshold: usize) -> Outcome {
    for month in 0..2 {
        let item = |(at, (payee, memo, asset, amounts)): (usize, (&str, &str, &str, [&str; 2]))| {
            RequestItem {
                tx_id: format!("bill-{}{at}", 41 + month),
                what: order(payee, amounts[month], asset),
                memo: memo.to_owned(),
            }
        };
        let items = Vec::from_iter(MONTHLY.into_iter().enumerate().map(item));
        trustees[trustees.len() - 1].create(items.clone()).await?;
        let approvers = trustees.iter().take(threshold).skip(month);
        let approvals = approvers.flat_map(|by| {
            items
                .iter()
                .map(|it| by.answer(&it.tx_id, RequestAct::Approve, ""))
        });
        try_join_all(approvals).await?;
    }
    Ok(())
}

/// Fills the inbox of a new cluster. No example gets enough approvals to open a ballot.
///
/// # Errors
/// When a node refuses a request or does not answer.
pub(crate) async fn make_examples(cluster: &Cluster, with_history: bool) -> Outcome {
    let trustees = Requester::all(cluster)?;
    let Some(requester) = trustees.get(1).or(trustees.first()) else {
        return Ok(());
    };
    if with_history {
        make_history(&trustees, cluster.rules().threshold()).await?;
    }
    // An id must not be requested on two accounts.
    let prefix = cluster
        .layout()
        .added_name()
        .map(|it| format!("{it}-"))
        .unwrap_or_default();
    let items = EXAMPLES.map(|(tx_id, memo, payee, coins, number)| {
        let mut item = number_item(&format!("{prefix}{tx_id}"), number, memo);
        if let Some(software) = Software::of(cluster.rules()) {
            let [.., stranger] = software.payees();
            let payee = if payee == STRANGER { stranger } else { payee };
            item.what = order(payee, coins, software.chain().1);
        } else if cluster.has_ledger_assets() {
            // The sample policy would decline a stranger, and the examples should stay open.
            let payee = if payee == STRANGER { "initech" } else { payee };
            item.what = order(payee, &number.to_string(), "USD");
        }
        item
    });
    // One call for all would make them one payment run.
    for item in items {
        requester.create(vec![item]).await?;
    }
    if cluster.rules().threshold() > 2 && prefix.is_empty() {
        requester.answer(EXAMPLE, RequestAct::Approve, "").await?;
    }
    Ok(())
}
