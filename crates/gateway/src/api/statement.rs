//! `/v1/statement` serves an account statement as a CSV file, line by line as the node sends it.

use std::future::ready;
use std::io;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::Query;
use axum::http::header;
use axum::response::IntoResponse;
use futures_util::{StreamExt as _, stream};
use quorate_sheet::{statement_header, statement_row};

use crate::api::{Pairs, describe, read};
use crate::error::Problem;
use crate::node::Node;

pub(super) const METHOD: &str = "RequestService/GetAccountStatement";

pub(super) async fn serve(
    Extension(node): Extension<Arc<Node>>,
    Query(query): Query<Pairs>,
) -> Result<impl IntoResponse, Problem> {
    let period = read(&describe(METHOD)?.input(), query, &[])?;
    let period = period.transcode_to().map_err(Problem::internal)?;
    let statement = node.client.account_statement(period).await?;
    let rows = stream::try_unfold(statement, async |mut statement| {
        // An error breaks the connection, so that nobody takes a part for the whole file.
        let part = statement.next().await.map_err(|error| {
            tracing::warn!(%error, "gateway.export_failed");
            io::Error::other(error)
        })?;
        let rows = Vec::from_iter(part.lines.iter().flat_map(statement_row));
        let is_last = part.summary.is_some();
        Ok::<_, io::Error>((!is_last).then_some((rows, statement)))
    });
    let headers = [
        (header::CONTENT_TYPE, "text/csv; charset=utf-8"),
        (
            header::CONTENT_DISPOSITION,
            "attachment; filename=\"statement.csv\"",
        ),
    ];
    let body = stream::once(ready(Ok(statement_header()))).chain(rows);
    Ok((headers, Body::from_stream(body)))
}
