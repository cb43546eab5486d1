//! What watchers and callbacks have in common: they find the requests that wait for them, and
//! answer through the engine under their own names.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{Accepted, OperatorAct, Reject};
use quorate_node_common::context::NodeContext;
use quorate_node_common::shared::mailbox::Gone;
use quorate_protocol::TxId;
use quorate_protocol::request::Request;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct;
use tokio::time::Instant;

use super::oversight::Oversight;
use crate::payments::Assessor;

/// A program's access to its node.
#[derive(Clone)]
pub(crate) struct ProgramContext {
    pub(crate) node: NodeContext,
    pub(crate) assessor: Arc<Assessor>,
    pub(crate) oversight: Arc<Oversight>,
}

/// A request and its id.
pub(super) type Waiting = (TxId, Request);

impl ProgramContext {
    /// The requests whose ids begin with `prefix`, and that wait for the program's answer.
    pub(super) async fn awaited(
        &self,
        program: &str,
        prefix: String,
    ) -> Result<Vec<Waiting>, Gone> {
        let program = program.to_owned();
        let all = self.node.mailbox.look(move |engine, _| {
            let named = engine
                .state()
                .requests()
                .filter(|(tx_id, _)| tx_id.as_str().starts_with(&prefix));
            let all = named.flat_map(|(tx_id, it)| it.all.iter().map(move |it| (tx_id, it)));
            let awaited = all.filter(|(tx_id, it)| engine.awaits(&program, tx_id, it));
            awaited
                .map(|(tx_id, it)| (tx_id.clone(), it.clone()))
                .collect()
        });
        all.await
    }

    pub(super) async fn say(
        &self,
        program: &str,
        all: Vec<RequestBody>,
    ) -> Result<Vec<Result<Accepted, Reject>>, Gone> {
        let acts = all
            .into_iter()
            .map(|said| OperatorAct::Request(said, program.into()));
        self.node
            .mailbox
            .operate(&self.node.next_request, acts.collect())
            .await
    }
}

pub(super) fn answer(act: RequestAct, (tx_id, request): &Waiting) -> RequestBody {
    RequestBody::new(
        act,
        tx_id.clone(),
        request.value.clone(),
        request.expires_ms,
    )
}

/// When each waiting request is looked at again, and how often it was looked at before.
#[derive(Default)]
pub(super) struct Later(HashMap<[u8; 32], (Instant, u32)>);

impl Later {
    /// Returns the requests that are due, new ones first, and forgets those that no longer wait.
    pub(super) fn due(&mut self, mut waiting: Vec<Waiting>) -> Vec<Waiting> {
        let known = waiting
            .iter()
            .filter_map(|(_, it)| self.0.remove_entry(&it.digest));
        self.0 = known.collect();
        let (now, at) = (Instant::now(), |(_, it): &Waiting| {
            self.0.get(&it.digest).map(|(at, _)| *at)
        });
        waiting.retain(|it| at(it) <= Some(now));
        waiting.sort_by_cached_key(|it| (at(it), it.1.opened_ms));
        waiting
    }

    /// Looks again after `first`, and after twice as long each time, up to `longest`.
    pub(super) fn defer(&mut self, request: &Request, first: Duration, longest: Duration) {
        let looks = self.0.get(&request.digest).map_or(0, |(_, looks)| *looks);
        let wait = first.saturating_mul(1 << looks).min(longest);
        self.0
            .insert(request.digest, (Instant::now() + wait, (looks + 1).min(20)));
    }
}
