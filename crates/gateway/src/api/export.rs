//! `/v1/export` serves payments as a CSV file. It asks the node for the next page only when the
//! client has read the last one, so its memory does not grow with the length of the history.

use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::Query;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_protocol::wire::ListPaymentsRequest;

use crate::api::{Pairs, describe, read};
use crate::error::Problem;
use crate::node::Node;

pub(super) const METHOD: &str = "RequestService/ListPayments";

/// The node must be able to read the chain details of one page within the deadline of a call.
const PAGE_SIZE: u32 = 250;

/// How often a page is requested again while the node is busy.
const RETRIES: u32 = 5;

pub(super) async fn serve(
    Extension(node): Extension<Arc<Node>>,
    Query(query): Query<Pairs>,
) -> Result<impl IntoResponse, Problem> {
    let lacks = |names: [&str; 2]| {
        query
            .iter()
            .all(|(name, _)| !names.contains(&name.as_str()))
    };
    let details_by_default = lacks(["chain_details", "chainDetails"]);
    // The file has no column for the status, so by default every amount in it was paid.
    let confirmed_by_default = lacks(["confirmed_only", "confirmedOnly"]);
    let request = read(&describe(METHOD)?.input(), query, &[])?;
    let mut request: ListPaymentsRequest = request.transcode_to().map_err(Problem::internal)?;
    request.chain_details |= details_by_default;
    request.confirmed_only |= confirmed_by_default;
    if request.page_size == 0 {
        request.page_size = PAGE_SIZE;
    }
    // The first page is fetched before the answer begins, so that its error has an HTTP status.
    let (first, next) = page(&node, request).await?;
    let rest = stream::try_unfold((node, next), async |(node, request)| {
        let Some(request) = request else {
            return Ok(None);
        };
        let (rows, next) = page(&node, request).await?;
        Ok(Some((rows, (node, next))))
    });
    // A later error breaks the connection, so that nobody takes a part for the whole file.
    let rest = rest.map_err(|problem: Problem| {
        // Manual: An export failed after its download had begun. The gateway broke the connection,
        // so that nobody takes the partial file for a complete one. Repeat the download.
        tracing::warn!(error = problem.message, "gateway.export_failed");
        io::Error::other(problem.message)
    });
    let first = [quorate_sheet::export_header(false), first].concat();
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
        (
            header::CONTENT_DISPOSITION,
            "attachment; filename=\"payments.csv\"",
        ),
    ];
    let body = stream::once(ready(Ok(first))).chain(rest);
    Ok((headers, Body::from_stream(body)))
}

/// Returns the rows of one page, and the request for the next page if there is one.
async fn page(
    node: &Node,
    mut request: ListPaymentsRequest,
) -> Result<(Vec<u8>, Option<ListPaymentsRequest>), Problem> {
    let mut retries = 0;
    let list = loop {
        let answer = node.client.list_payments(request.clone()).await;
        match answer.map_err(Problem::from) {
            Err(it) if it.status == StatusCode::TOO_MANY_REQUESTS && retries < RETRIES => {
                retries += 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            answer => break answer?,
        }
    };
    request.page_token.clone_from(&list.next_page_token);
    let rows =
        quorate_sheet::export_entries(list).flat_map(|it| quorate_sheet::export_row(&it, None));
    let next = Some(request).filter(|it| !it.page_token.is_empty());
    Ok((rows.collect(), next))
}
