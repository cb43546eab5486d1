//! `/v1/export` serves payments as a CSV or xlsx file. It holds one page at a time, so its memory
//! does not grow with the length of the history.

use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_export::{
    PaymentsWorkbook, RUN_COLUMN, Zone, export_entries, export_header, export_row, with_last_cell,
};
use quorate_protocol::wire::{ListPaymentsRequest, ListPaymentsResponse, Payment};

use crate::api::download::{Download, off_thread, send_workbook};
use crate::api::selection::{RunNames, Selection};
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
    Query(mut query): Query<Pairs>,
) -> Result<impl IntoResponse, Problem> {
    let download = Download::take_from(&mut query)?;
    let mut selection = Selection::take_from(&mut query)?;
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
    let contents = selection.contents(&node).await?;
    let headers = download
        .headers(&node, &contents, request.from_ms, request.until_ms)
        .await?;
    selection.search(&node, &mut request).await?;
    let source = Source { node, selection };
    let body = match download.is_workbook {
        true => workbook(&source, request, download.zone).await?,
        false => csv(source, request, download.zone).await?,
    };
    Ok((headers, body))
}

/// Where the payments come from.
struct Source {
    node: Arc<Node>,
    selection: Selection,
}

/// One page of payments.
struct Page {
    list: ListPaymentsResponse,
    /// It is absent if the file has no column for the run.
    runs: Option<RunNames>,
}

/// Asks the node for the next page only when the client has read the last one.
async fn csv(
    source: Source,
    request: ListPaymentsRequest,
    zone: Option<Zone>,
) -> Result<Body, Problem> {
    // The first page is fetched before the answer begins, so that its error has an HTTP status.
    let (first, next) = page(&source, request).await?;
    let mut header = export_header(false, zone.as_ref());
    if source.selection.names_runs {
        header = with_last_cell(header, RUN_COLUMN);
    }
    let first = [header, csv_rows(first, zone.as_ref())].concat();
    let rest = stream::try_unfold((source, next, zone), async |(source, request, zone)| {
        let Some(request) = request else {
            return Ok(None);
        };
        let (found, next) = page(&source, request).await?;
        Ok(Some((csv_rows(found, zone.as_ref()), (source, next, zone))))
    });
    // A later error breaks the connection, so that nobody takes a part for the whole file.
    let rest = rest.map_err(|problem: Problem| {
        // Manual: An export failed after its download had begun. The gateway broke the connection,
        // so that nobody takes the partial file for a complete one. Repeat the download.
        tracing::warn!(error = problem.message, "gateway.export_failed");
        io::Error::other(problem.message)
    });
    let body = stream::once(ready(Ok(first))).chain(rest);
    Ok(Body::from_stream(body))
}

fn csv_rows(Page { list, runs }: Page, zone: Option<&Zone>) -> Vec<u8> {
    let rows = export_entries(list).flat_map(|entry| {
        let row = export_row(&entry, None, zone);
        match &runs {
            Some(runs) => with_last_cell(row, runs.of(&entry)),
            None => row,
        }
    });
    rows.collect()
}

/// The answer begins only when the workbook is complete.
async fn workbook(
    source: &Source,
    request: ListPaymentsRequest,
    zone: Option<Zone>,
) -> Result<Body, Problem> {
    let has_runs = source.selection.names_runs;
    let begin = move || PaymentsWorkbook::new(&std::env::temp_dir(), false, has_runs, zone);
    let mut book = off_thread(begin).await?;
    let mut next = Some(request);
    while let Some(request) = next {
        let (Page { list, runs }, following) = page(source, request).await?;
        let run_name = move |payment: &Payment| Some(runs.as_ref()?.of(payment).to_owned());
        book = off_thread(move || book.add(list, None, run_name).map(|()| book)).await?;
        next = following;
    }
    send_workbook(move |file| book.save(file)).await
}

/// Returns one page, and the request for the next page if there is one.
async fn page(
    Source { node, selection }: &Source,
    mut request: ListPaymentsRequest,
) -> Result<(Page, Option<ListPaymentsRequest>), Problem> {
    let mut retries = 0;
    let mut list = loop {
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
    let next = Some(request).filter(|it| !it.page_token.is_empty());
    let runs = selection.apply(node, &mut list).await?;
    Ok((Page { list, runs }, next))
}
