//! Tells operators what keeps a deliverer's payments from going.

use quorate_chain::{Trouble, TroubleKind};

use super::queue::{self, Gap, Refused};
use super::terms::low;
use super::{Shortfall, Status, Worker, blocked, refused};
use crate::Head;
use crate::fees::words;
use crate::refusal::Refusal;

impl Worker {
    /// Publishes what an operator should see to.
    pub(super) fn report(&self, head: &Head) {
        let mut troubles = Vec::new();
        // What passes by itself within one step is not worth telling.
        let waits = self.waits(head);
        let held = match &self.held {
            Some(held) if waits && held.since < head.step => Some(&held.trouble),
            _ => None,
        };
        troubles.extend(held.cloned());
        if waits
            && let Some(Refused { kind, words, times }) = self.queue.refused()
            && *times > 1
        {
            let mut detail = format!(
                "the endpoint has not taken this node's last {times} transactions: {words}. The \
                 node keeps trying, and other nodes deliver in their turn"
            );
            // The pool of endpoints gives the remedy for an endpoint that does not answer.
            if *kind != Refusal::Unanswered {
                detail += &format!(". {}", kind.advice());
            }
            troubles.push(refused(detail));
        }
        if let Some(fees) = self.queue.lingering(head)
            && waits
            && held.is_none()
        {
            troubles.push(blocked(format!(
                "the endpoint has accepted this node's transaction with a tip of {}, but no block \
                 includes it. The endpoint may not pass transactions on, so switch to another one. \
                 The transaction may still be executed",
                words(fees.tip)
            )));
        }
        if let Some(Gap { nonce, since }) = self.queue.gap()
            && head.step.saturating_sub(since) >= queue::PATIENCE
        {
            let t = self.terms.threshold();
            troubles.push(blocked(format!(
                "{} approved payments wait for the payment with nonce {nonce}, which {t} trustees \
                 have not approved yet, or which a pause withholds. They continue when {t} of the \
                 trustees' nodes run and let that payment go, or \
                 when {t} operators cancel that payment with {}. {}",
                self.queue.waiting(head),
                self.terms.give_up_command(),
                self.terms.repair_advice()
            )));
        }
        if let Some(futile) = self.queue.futile(head)
            && held.is_none()
        {
            troubles.push(blocked(format!(
                "this node's last transaction did not move the account's nonce {}, although it \
                 succeeded in the endpoint's simulation. The node tries again in {} blocks or \
                 more, with more gas. If this recurs, switch to another endpoint",
                head.nonce,
                futile.until.saturating_sub(head.step)
            )));
        } else if let Some(Shortfall { carried, executed }) = self.short
            && executed > 0
            && waits
        {
            troubles.push(blocked(format!(
                "the endpoint's estimate was too low, so the last transaction had gas for only \
                 {executed} of its {carried} payments. The next transaction gets more gas"
            )));
        }
        let is_empty = held.is_some_and(|trouble| trouble.kind == TroubleKind::WalletLow);
        if !is_empty {
            troubles.extend(self.wallet.as_ref().and_then(low));
        }
        if let Some(nonce) = self.books.unexpected(head) {
            let detail = format!(
                "something else sends from the wallet {}: this node did not send the transaction \
                 with nonce {nonce}. Give each node its own wallet",
                self.terms.wallet.address()
            );
            troubles.push(Trouble::new(TroubleKind::WalletShared, detail));
        }
        self.says.send_replace(Status {
            head: Some(*head),
            wallet: self.wallet.clone(),
            troubles,
        });
    }
}
