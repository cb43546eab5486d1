//! Reads an account statement, so that no caller can take a part of it for the whole.

use std::time::Duration;

use quorate_protocol::wire::GetAccountStatementResponse;
use tonic::{Status, Streaming};

use crate::error::Error;

/// An account statement that the node is sending. Dropping it ends the node's work.
#[derive(Debug)]
pub struct AccountStatement {
    pub(crate) parts: Streaming<GetAccountStatementResponse>,
    pub(crate) timeout: Duration,
}

impl AccountStatement {
    /// The next part. The part with the summary is the last, and any earlier end is an error.
    pub async fn next(&mut self) -> Result<GetAccountStatementResponse, Error> {
        let part = tokio::time::timeout(self.timeout, self.parts.message()).await;
        let part = part.map_err(|_| Error::NoAnswer(self.timeout))??;
        Ok(part.ok_or_else(|| Status::unavailable("the statement has ended before its summary"))?)
    }
}
