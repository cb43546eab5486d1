//! Decides in which order one request tries the endpoints of a pool. Nothing here depends on the
//! request's type, so it is compiled once.

use std::vec::IntoIter;

use super::{Pool, RpcError, Server};

/// The progress of one request. The first pass waits for no rate limit, unless there is only one
/// endpoint. The second pass waits for the endpoints that the first pass has found limited, and ends
/// with those that are out of step.
pub(super) struct Failover<'a> {
    /// The endpoints that this pass has not asked yet.
    remaining: IntoIter<Server<'a>>,
    /// Whether this pass leaves rate-limited endpoints for the next one.
    is_hasty: bool,
    limited: Vec<Server<'a>>,
    /// Their latest state is not the chain's, so they must not answer in place of a limited endpoint.
    out_of_step: Vec<Server<'a>>,
    errors: Vec<RpcError>,
}

impl<'a> Failover<'a> {
    pub(super) fn new(pool: &'a Pool) -> Self {
        let usable = pool.usable();
        let is_hasty = usable.len() > 1;
        let errors = if usable.is_empty() {
            pool.left_out()
        } else {
            Vec::new()
        };
        let (out_of_step, first_pass): (Vec<_>, Vec<_>) = usable
            .into_iter()
            .partition(|server| is_hasty && server.is_out_of_step());
        Self {
            remaining: first_pass.into_iter(),
            is_hasty,
            limited: Vec::new(),
            out_of_step,
            errors,
        }
    }

    /// The endpoint to ask next, or `None` if the request has failed.
    pub(super) fn next_server(&mut self) -> Option<Server<'a>> {
        if self.is_hasty {
            if let Some(server) = self.remaining.next() {
                return Some(server.hasty());
            }
            // A verdict is a fact about the request, so another answer is not worth a wait.
            if self.has_verdict() {
                return None;
            }
            self.is_hasty = false;
            self.limited
                .sort_by_cached_key(|server| server.paused_until());
            self.limited.append(&mut self.out_of_step);
            self.remaining = std::mem::take(&mut self.limited).into_iter();
        }
        let server = self.remaining.next()?;
        // A call that fails now may still succeed in an old state.
        if server.is_out_of_step() && self.has_verdict() {
            return None;
        }
        Some(server)
    }

    fn has_verdict(&self) -> bool {
        self.errors.iter().any(RpcError::is_verdict)
    }

    /// Records why an endpoint has given no answer.
    pub(super) fn failed(&mut self, server: Server<'a>, error: RpcError) {
        match error {
            RpcError::Unavailable(_) if self.is_hasty && server.paused_until().is_some() => {
                self.limited.push(server.patient());
            }
            error => self.errors.push(error),
        }
    }

    pub(super) fn into_errors(self) -> Vec<RpcError> {
        self.errors
    }
}
