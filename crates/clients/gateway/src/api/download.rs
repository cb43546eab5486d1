//! What the downloads of the export and of the statement share: their options, the file's name,
//! and the sending of a workbook.

use std::fs::File;
use std::io::{self, Seek as _};

use axum::body::Body;
use axum::http::{HeaderName, header};
use futures_util::stream;
use prost::Message as _;
use quorate_export::{WorkbookError, Zone};
use quorate_protocol::wire::{GetRulesRequest, GetRulesResponse, RulesDocument};
use tokio::io::AsyncReadExt as _;

use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;

pub(super) const XLSX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

/// How much of a workbook is sent at once.
const CHUNK_LEN: usize = 64 << 10;

/// The parameters that the gateway reads itself. The node gets all others.
#[derive(Default)]
pub(super) struct Download {
    pub(super) zone: Option<Zone>,
    pub(super) is_workbook: bool,
}

impl Download {
    /// Takes its parameters out of a query.
    pub(super) fn take_from(query: &mut Pairs) -> Result<Self, Problem> {
        let mut download = Self::default();
        for (name, value) in std::mem::take(query) {
            match (name.as_str(), value.as_str()) {
                ("time_zone" | "timeZone", zone) => {
                    download.zone = Some(Zone::named(zone).map_err(Problem::invalid)?);
                }
                ("format", "csv") => download.is_workbook = false,
                ("format", "xlsx") => download.is_workbook = true,
                ("format", other) => {
                    let why = format!("there is no format {other:?}; there are: csv, xlsx");
                    return Err(Problem::invalid(why));
                }
                _ => query.push((name, value)),
            }
        }
        Ok(download)
    }

    /// The headers of a file that has the `contents` of a period.
    pub(super) async fn headers(
        &self,
        node: &Node,
        contents: &str,
        from_ms: u64,
        until_ms: u64,
    ) -> Result<[(HeaderName, String); 2], Problem> {
        let account = account_name(node).await?;
        let name = self.file_name(contents, &account, from_ms, until_ms);
        let kind = match self.is_workbook {
            true => XLSX,
            false => "text/csv; charset=utf-8",
        };
        let disposition = format!("attachment; filename=\"{name}\"");
        Ok([
            (header::CONTENT_TYPE, kind.to_owned()),
            (header::CONTENT_DISPOSITION, disposition),
        ])
    }

    fn file_name(&self, contents: &str, account: &str, from_ms: u64, until_ms: u64) -> String {
        let zone = self.zone.clone().unwrap_or_default();
        // The period leaves its end out, so its last day is that of the millisecond before.
        let period = match (zone.date(from_ms), zone.date(until_ms.saturating_sub(1))) {
            (Some(first), Some(last)) => format!("{first}-to-{last}"),
            (Some(first), None) => format!("from-{first}"),
            (None, Some(last)) => format!("to-{last}"),
            (None, None) => "all".to_owned(),
        };
        let account = account.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        let extension = if self.is_workbook { "xlsx" } else { "csv" };
        format!("{contents}-{account}-{period}.{extension}")
    }
}

/// A trustee's only account may have no name, and is then named after its cluster.
async fn account_name(node: &Node) -> Result<String, Problem> {
    if !node.account.is_empty() {
        return Ok(node.account.clone());
    }
    let (answer, _): (GetRulesResponse, _) = node
        .look("VoteService/GetRules", GetRulesRequest {}, true)
        .await?;
    let genesis = answer.rules.as_ref().and_then(|rules| rules.links.first());
    let genesis = genesis.ok_or_else(|| Problem::internal("the node has sent no rules"))?;
    let genesis = RulesDocument::decode(&*genesis.document).map_err(Problem::internal)?;
    Ok(genesis.cluster_name)
}

/// Works on a workbook on another thread, because that writes and compresses files.
pub(super) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, WorkbookError> + Send + 'static,
) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(Problem::internal)?
        .map_err(|error| match error {
            WorkbookError::Full => {
                Problem::invalid(format!("{error}. Choose a shorter period, or CSV"))
            }
            WorkbookError::Failed(_) => Problem::internal(error),
        })
}

/// Saves a workbook in a file without a name, and sends that file.
pub(super) async fn send_workbook(
    save: impl FnOnce(&mut File) -> Result<(), WorkbookError> + Send + 'static,
) -> Result<Body, Problem> {
    let file = off_thread(|| {
        let failed = |error: io::Error| WorkbookError::Failed(error.to_string());
        let mut file = tempfile::tempfile().map_err(failed)?;
        save(&mut file)?;
        file.rewind().map_err(failed)?;
        Ok(file)
    });
    let file = tokio::fs::File::from_std(file.await?);
    let chunks = stream::try_unfold(file, |mut file| async move {
        let mut chunk = Vec::with_capacity(CHUNK_LEN);
        let len = file.read_buf(&mut chunk).await?;
        Ok::<_, io::Error>((len > 0).then_some((chunk, file)))
    });
    Ok(Body::from_stream(chunks))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn download(query: &str) -> Result<Download, String> {
        let mut query = serde_urlencoded::from_str(query).unwrap();
        Download::take_from(&mut query).map_err(|problem| problem.message)
    }

    #[test]
    fn a_file_is_named_after_its_account_and_its_local_period() {
        let from_ms = quorate_date::read_time("2027-01-01T08:00:00Z").unwrap();
        let until_ms = quorate_date::read_time("2027-02-01T08:00:00Z").unwrap();
        let west = download("time_zone=America/Los_Angeles&format=xlsx").unwrap();
        assert_eq!(
            west.file_name("payments", "base", from_ms, until_ms),
            "payments-base-2027-01-01-to-2027-01-31.xlsx"
        );
        let utc = download("").unwrap();
        for (from_ms, until_ms, name) in [
            (from_ms, 0, "statement-a--b-from-2027-01-01.csv"),
            (0, until_ms, "statement-a--b-to-2027-02-01.csv"),
            (0, 0, "statement-a--b-all.csv"),
        ] {
            assert_eq!(utc.file_name("statement", "a\"/b", from_ms, until_ms), name);
        }
    }

    #[test]
    fn a_mistyped_option_is_refused() {
        for (query, words) in [("time_zone=Mars", "time zone"), ("format=ods", "csv, xlsx")] {
            assert!(download(query).is_err_and(|why| why.contains(words)));
        }
    }
}
