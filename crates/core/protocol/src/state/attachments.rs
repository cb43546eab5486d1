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
    request.attachment.as_ref().map_or(0, |it| it.encoded_len())
}

impl LogState {
    pub(super) fn record_attached(
        &mut self,
        op: &AttachedRequest,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let both = op.request.as_ref().zip(op.attachment.clone());
        let (signed, attachment) = both.ok_or(StatementError::Missing)?;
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
        self.rules.check_calls(&said.value, calls)?;
        let Some(attachment) = &said.attachment else {
            return Ok(());
        };
        let functions = &attachment.functions;
        let is_plain = |it: &String| !it.is_empty() && it.bytes().all(|it| it.is_ascii_graphic());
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
        let (id, settlement) = (tx_id.user_id(), self.rules.settlement());
        settlement.batches()?;
        let is_it = |wanted: &Value| {
            settlement.does_the_same(&id, value, wanted)
                || settlement.does_the_same(&id, wanted, value)
        };
        let open = self.requested(&id).into_iter().flat_map(|it| &it.all);
        let mut open = open.filter_map(|it| Some((&it.value, it.attachment.as_ref()?)));
        let found = open.find(|(value, _)| is_it(value)).or_else(|| {
            self.ballots_of(&id).iter().find_map(|ballot| {
                let ballot = self.observable(ballot)?;
                let attachment = ballot.attachment.as_ref()?;
                Some((
                    ballot.requested.as_ref().filter(|it| is_it(it))?,
                    attachment,
                ))
            })
        });
        found.map(|(_, attachment)| attachment)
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
