//! Keeps what travels beside a request: the calls of a batch, and the functions that the requester
//! claims to call.
//!
//! The value of a batch names its calls only by their hash. The log accepts such a value only as a
//! request that brings matching and valid calls, so every node has them for every later step.

use std::sync::Arc;

use prost::Message as _;

use super::step::{Effect, OpContext};
use super::upgrade::WITH_ATTACHMENTS;
use super::{LogState, Refusal};
use crate::choice::Value;
use crate::ids::{NodeId, TxId};
use crate::payment::Action;
use crate::request::{MAX_ATTACHED_LEN, MAX_FUNCTIONS_LEN, Request, RequestError};
use crate::rules::batches::calls_of;
use crate::statement::{RequestBody, StatementError};
use crate::wire::{AttachedRequest, Attachment};

/// How much of its member's share a request takes.
pub(super) fn attached_len(request: &Request) -> usize {
    request
        .attachment
        .as_ref()
        .map_or(0, |attachment| attachment.encoded_len())
}

impl LogState {
    pub(super) fn record_attached(
        &mut self,
        op: &AttachedRequest,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let signed = op.request.as_ref().ok_or(StatementError::Missing)?;
        let attachment = op.attachment.clone().ok_or(StatementError::Missing)?;
        self.record_request(signed, Some(attachment.into()), step)
    }

    /// Checks that a new request has the attachment that its value needs, and that it has room.
    pub(super) fn check_attachment(
        &self,
        by: &NodeId,
        said: &RequestBody,
    ) -> Result<(), RequestError> {
        let calls = calls_of(said.attachment.as_deref());
        if self.rules.batch_rules(&said.value).is_some() && self.protocol < WITH_ATTACHMENTS {
            return Err(RequestError::NoBatches);
        }
        // Nobody signs the attachment. Only the hash in the value keeps a writer from swapping the
        // calls that trustees review.
        self.rules.check_calls(&said.value, calls)?;
        let Some(attachment) = &said.attachment else {
            return Ok(());
        };
        let functions = &attachment.functions;
        let is_plain = |function: &String| {
            !function.is_empty() && function.bytes().all(|byte| byte.is_ascii_graphic())
        };
        if functions.iter().map(String::len).sum::<usize>() > MAX_FUNCTIONS_LEN
            || !functions.iter().all(is_plain)
        {
            return Err(RequestError::Functions);
        }
        let used = self.requests.attached.get(by).copied().unwrap_or(0);
        match used + attachment.encoded_len() <= MAX_ATTACHED_LEN {
            true => Ok(()),
            false => Err(RequestError::TooManyCalls),
        }
    }

    /// What came with the request for a value under this id or one of its tries. It is known while
    /// the request is open, and for ever once a try has a result on the chain.
    pub fn attachment(&self, tx_id: &TxId, value: &Value) -> Option<&Arc<Attachment>> {
        let id = tx_id.user_id();
        let settlement = self.rules.settlement();
        settlement.batches()?;
        let is_same = |wanted: &Value| {
            settlement.does_the_same(&id, value, wanted)
                || settlement.does_the_same(&id, wanted, value)
        };
        let open = self
            .requested(&id)
            .into_iter()
            .flat_map(|requested| &requested.all);
        let mut open = open.filter(|request| request.attachment.is_some());
        if let Some(request) = open.find(|request| is_same(&request.value)) {
            return request.attachment.as_ref();
        }
        self.ballots_of(&id).iter().find_map(|ballot| {
            let ballot = self.observable(ballot)?;
            let attachment = ballot.attachment.as_ref()?;
            if !is_same(ballot.requested.as_ref()?) {
                return None;
            }
            Some(attachment)
        })
    }

    /// Decodes a value as a policy sees it, with the calls of a batch.
    pub fn action(&self, tx_id: &TxId, value: &Value) -> Action {
        let mut action = self.rules.action(tx_id, value);
        if action.batch.is_some() {
            let attachment = self.attachment(tx_id, value).map(Arc::as_ref);
            self.rules.add_calls(&mut action, attachment);
        }
        action
    }
}
