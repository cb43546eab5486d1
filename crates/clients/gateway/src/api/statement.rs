//! `/v1/statement` serves an account statement as a file. CSV goes out line by line as the node
//! sends it, and a workbook once it is complete.

use std::future::ready;
use std::io;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::Query;
use axum::response::IntoResponse;
use futures_util::{StreamExt as _, stream};
use quorate_client::AccountStatement;
use quorate_export::{StatementWorkbook, Zone, statement_header, statement_row};
use quorate_protocol::wire::GetAccountStatementRequest;

use crate::api::download::{Download, off_thread, send_workbook};
use crate::api::{Pairs, describe, read};
use crate::error::Problem;
use crate::node::Node;

pub(super) const METHOD: &str = "RequestService/GetAccountStatement";

pub(super) async fn serve(
    Extension(node): Extension<Arc<Node>>,
    Query(mut query): Query<Pairs>,
) -> Result<impl IntoResponse, Problem> {
    let download = Download::take_from(&mut query)?;
    let period = read(&describe(METHOD)?.input(), query, &[])?;
    let period: GetAccountStatementRequest = period.transcode_to().map_err(Problem::internal)?;
    let headers = download
        .headers(&node, "statement", period.from_ms, period.until_ms)
        .await?;
    let statement = node.client.account_statement(period).await?;
    let body = match download.is_workbook {
        true => workbook(statement, download.zone).await?,
        false => csv(statement, download.zone),
    };
    Ok((headers, body))
}

fn csv(statement: AccountStatement, zone: Option<Zone>) -> Body {
    let header = statement_header(zone.as_ref());
    let rows = stream::try_unfold((statement, zone), async |(mut statement, zone)| {
        // An error breaks the connection, so that nobody takes a part for the whole file.
        let part = statement.next().await.map_err(|error| {
            tracing::warn!(%error, "gateway.export_failed");
            io::Error::other(error)
        })?;
        let mut rows = Vec::new();
        for line in &part.lines {
            rows.extend(statement_row(line, zone.as_ref()));
        }
        let is_last = part.summary.is_some();
        Ok::<_, io::Error>((!is_last).then_some((rows, (statement, zone))))
    });
    Body::from_stream(stream::once(ready(Ok(header))).chain(rows))
}

async fn workbook(mut statement: AccountStatement, zone: Option<Zone>) -> Result<Body, Problem> {
    let mut book = off_thread(|| StatementWorkbook::new(&std::env::temp_dir(), zone)).await?;
    loop {
        let part = statement.next().await?;
        let lines = part.lines;
        book = off_thread(move || {
            lines.iter().try_for_each(|line| book.add(line))?;
            Ok(book)
        })
        .await?;
        if let Some(summary) = part.summary {
            return send_workbook(move |file| book.save(&summary, file)).await;
        }
    }
}
