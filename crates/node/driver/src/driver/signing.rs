//! Makes the signatures that the engine asks for. Keys in memory sign at once. Every other key
//! signs in a task, so that the engine never waits for a signer.

use std::sync::Arc;

use quorate_chain::SigningChain;
use quorate_engine::{Event, Ticket};
use quorate_node_common::monitoring::payments::PaymentReports;
use quorate_protocol::Domain;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::SignedStatement;
use tracing::Span;

use super::{Driver, asked};

type Signed = Result<SignedStatement, String>;

const DAMAGED: &str = "the key made an invalid signature: check this machine's memory";

/// A statement that is durable and waits for its signature.
pub(super) struct Unsigned {
    pub(super) ticket: Ticket,
    pub(super) key: KeyRole,
    pub(super) domain: Domain,
    pub(super) statement: Vec<u8>,
    /// What the chain key signs in addition.
    pub(super) approves: Option<Vec<u8>>,
    pub(super) span: Span,
}

impl Unsigned {
    fn with(&mut self, signature: Vec<u8>) -> SignedStatement {
        SignedStatement {
            statement: std::mem::take(&mut self.statement),
            signature,
            approval: Vec::new(),
        }
    }

    /// Adds the chain key's signature if one is wanted. The chain checks the account first.
    async fn approve(
        self,
        mut result: Signed,
        chain: Arc<dyn SigningChain>,
        reports: Arc<PaymentReports>,
    ) -> Event {
        if let (Some(message), Ok(signed)) = (self.approves, &mut result) {
            let approved = asked::approved(chain.as_ref(), &message, std::mem::take(signed)).await;
            reports.approved(&approved);
            result = approved.map_err(|error| error.to_string());
        }
        Event::Signed {
            ticket: self.ticket,
            result,
        }
    }
}

impl Driver {
    /// Signs the statements of one batch of effects.
    pub(super) fn sign_all(&mut self) {
        for mut it in std::mem::take(&mut self.unsigned) {
            let key = match it.key {
                KeyRole::Vote => self.ports.keys.vote.as_ref(),
                KeyRole::Node => Some(&self.ports.keys.node),
            };
            let Some(key) = key else {
                self.signed(it, Err("this node does not hold the vote key".into()));
                continue;
            };
            if let Some(private) = key.in_memory() {
                let signature = self.ports.verifier.sign(private, it.domain, &it.statement);
                let result = signature.map(|signature| it.with(signature));
                self.signed(it, result.ok_or_else(|| DAMAGED.to_owned()));
                continue;
            }
            let (key, verifier) = (key.clone(), self.ports.verifier.clone());
            let (chain, reports) = (self.ports.chain.clone(), self.ports.reports.clone());
            self.ask(it.span.clone(), async move {
                let signature = key.sign(&*verifier, it.domain, &it.statement).await;
                let result = signature.map(|signature| it.with(signature));
                it.approve(result.map_err(|e| e.to_string()), chain, reports)
                    .await
            });
        }
    }

    fn signed(&mut self, it: Unsigned, result: Signed) {
        if it.approves.is_some() {
            let (chain, reports) = (self.ports.chain.clone(), self.ports.reports.clone());
            self.ask(it.span.clone(), it.approve(result, chain, reports));
        } else {
            self.own.push_back((
                Event::Signed {
                    ticket: it.ticket,
                    result,
                },
                it.span,
            ));
        }
    }
}
