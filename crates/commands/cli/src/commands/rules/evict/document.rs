//! Finds the rules document that all operators should propose.
//!
//! On most chains, the members and the threshold determine it. On Cosmos and Solana, the proposer also
//! names a new account and the assets to move there, so the operators must converge on one proposal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_protocol::Rules;

use super::choice;
use super::view::View;
use crate::client::Client;
use crate::commands::rules::assets::{self, Handover};
use crate::commands::rules::change::{amended, with_new_start};
use crate::commands::rules::start::{self, Access};
use crate::failure::Outcome;

/// An endpoint that lags behind a colleague's also contradicts that colleague's new account.
const CHECK_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// What one run has learnt about the documents of an account.
pub(super) struct Documents<'a> {
    /// The assets that `--leave` names.
    leave: &'a [String],
    /// The assets that this trustee wants moved, once its node has been asked.
    handover: Option<Handover>,
    /// The document that was chosen last. On Solana, each new one costs the creation of an account.
    chosen: Option<Arc<Rules>>,
    /// When the chain last contradicted a document's new account, by the document's digest.
    refuted: BTreeMap<[u8; 32], Instant>,
}

impl<'a> Documents<'a> {
    pub(super) fn new(leave: &'a [String]) -> Self {
        Self {
            leave,
            handover: None,
            chosen: None,
            refuted: BTreeMap::new(),
        }
    }

    /// Makes the next choice ask the node again, because the account has got another asset.
    pub(super) fn forget_assets(&mut self) {
        self.handover = None;
    }

    pub(super) async fn choose(
        &mut self,
        view: &View,
        node: &Client,
        access: &Access,
    ) -> Outcome<Arc<Rules>> {
        let now = &view.now;
        let next = match &view.decided {
            Some(decided) => Arc::new(decided.next.clone()),
            None if start::is_numbered(now) => self.converge(view, node, access).await?,
            None => Arc::new(amended(now, view.terms.clone(), (&now.chain().start, &[]))?),
        };
        Ok(self.chosen.insert(next).clone())
    }

    /// Adopts the best proposal that moves this trustee's assets. Otherwise it makes a document with
    /// everybody's assets, which the others then adopt.
    async fn converge(
        &mut self,
        view: &View,
        node: &Client,
        access: &Access,
    ) -> Outcome<Arc<Rules>> {
        let mut handover = self.own_handover(view, node).await?;
        let candidates = view.candidates();
        for candidate in choice::by_preference(&candidates) {
            let next = &view.review_of(candidate)?.next;
            let moved = &next.chain().handover_assets;
            // Its proposer has not agreed to leave a token behind, which t others can still do.
            if moved.iter().any(|token| handover.leaves.contains(token)) || self.is_refuted(next) {
                continue;
            }
            if !handover.is_made_by(next) {
                handover.moves.extend(moved.iter().cloned());
            } else if self.is_on_chain(next, access).await? {
                return Ok(Arc::new(next.clone()));
            }
        }
        if let Some(chosen) = &self.chosen
            && chosen.epoch() == view.now.epoch() + 1
            && handover.is_made_by(chosen)
        {
            return Ok(chosen.clone());
        }
        let made = with_new_start(&view.now, view.terms.clone(), Some(&handover), node, access);
        made.await.map(Arc::new)
    }

    async fn own_handover(&mut self, view: &View, node: &Client) -> Outcome<Handover> {
        if let Some(known) = &self.handover {
            return Ok(known.clone());
        }
        let now = &view.now;
        let start = format!("{}/0", now.epoch() + 1);
        let draft = amended(now, view.terms.clone(), (&start, &[]))?;
        let mut handover = Handover {
            leaves: assets::tokens(node, now, "--leave", self.leave).await?,
            ..Handover::default()
        };
        handover.moves = handover.assets(node, &draft).await?.into_iter().collect();
        Ok(self.handover.insert(handover).clone())
    }

    fn is_refuted(&self, next: &Rules) -> bool {
        let refuted = self.refuted.get(&next.digest().0);
        refuted.is_some_and(|since| since.elapsed() < CHECK_AGAIN_AFTER)
    }

    /// Checks the new account of a proposal at this trustee's own endpoints.
    async fn is_on_chain(&mut self, next: &Rules, access: &Access) -> Outcome<bool> {
        if self
            .chosen
            .as_ref()
            .is_some_and(|chosen| chosen.digest() == next.digest())
        {
            return Ok(true);
        }
        match start::check(access, next).await {
            Err(failure) if failure.reason() == Some(start::BAD_ROOT) => {
                self.refuted.insert(next.digest().0, Instant::now());
                Ok(false)
            }
            checked => checked.map(|_| true),
        }
    }
}
