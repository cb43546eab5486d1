//! Gets the operator's choice for each payment that the handover waits for.
//!
//! The command never chooses by itself. An id that the thief has requested may be a real invoice,
//! and a give-up cannot be withdrawn.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_console::args::parse_tx_id;
use quorate_protocol::{RulesDigest, TxId, command};
use quorate_wire::v1::{
    BallotState, GiveUpRequest, LetRulesThroughRequest, ListRequest, RelatedChoice,
};
use serde_json::{Value, json};

use super::EvictArgs;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::prompt;

const INTRODUCTION: &str = "The handover waits until each SUBMITTED payment is paid or given up, \
    so agree on each with the other operators. A give-up needs t operators, and nobody can withdraw \
    it. A payment that is already signed needs only one: your \"pay\" sends it even if others have \
    given it up, and the thief can send it until its cancellation is final.";

/// The choices that the node has not been told yet, by the id that users know.
///
/// Each is used once. A later pause makes the node forget it, and whoever has paused may know more.
pub(super) struct Choices {
    pending: BTreeMap<String, RelatedChoice>,
    /// The payments that the node lets pass now, and the document with which it does.
    passing: Vec<String>,
    digest: Option<RulesDigest>,
    /// The ballots that the handover has waited for, and whether this operator gave each up.
    awaited: BTreeMap<String, bool>,
    can_ask: bool,
}

/// The same for all tries of a payment.
pub(super) fn user_id(id: &str) -> String {
    parse_tx_id(id.trim()).map_or(id.to_owned(), |tx_id| tx_id.user_id().to_string())
}

pub(super) fn check_flags(args: &EvictArgs) -> Outcome {
    for id in args.let_pay.iter().chain(&args.give_up) {
        parse_tx_id(id.trim()).map_err(Failure::usage)?;
    }
    let is_given_up = |id: &&String| {
        args.give_up
            .iter()
            .any(|other| user_id(other) == user_id(id))
    };
    match args.let_pay.iter().find(is_given_up) {
        Some(id) => Err(Failure::usage(format!(
            "both --let-pay and --give-up name {id}"
        ))),
        None => Ok(()),
    }
}

/// Warns at once of a mistyped id, because the operator believes that the flag has an effect.
pub(super) async fn warn_of_unknown_ids(args: &EvictArgs, nodes: &[&Client], out: Out) {
    for id in args.let_pay.iter().chain(&args.give_up) {
        let id = user_id(id);
        let answers = join_all(nodes.iter().map(|node| node.get_payment(&id))).await;
        let is_unknown = |answer: &Outcome<_>| {
            let reason = answer.as_ref().err().and_then(Failure::reason);
            reason == Some("UNKNOWN_TRANSACTION")
        };
        if answers.iter().all(is_unknown) {
            out.note(format!(
                "warning: no payment has the id {id}, so naming it has no effect. Check its \
                 spelling and its capitals"
            ));
        }
    }
}

impl Choices {
    pub(super) fn new(args: &EvictArgs) -> Self {
        let paid = args
            .let_pay
            .iter()
            .map(|id| (user_id(id), RelatedChoice::LetPay));
        let given_up = args
            .give_up
            .iter()
            .map(|id| (user_id(id), RelatedChoice::GiveUp));
        Self {
            pending: paid.chain(given_up).collect(),
            passing: Vec::new(),
            digest: None,
            awaited: BTreeMap::new(),
            can_ask: !args.yes,
        }
    }

    /// Asks about the SUBMITTED payments. The node lists the exact set only once it has a proposal.
    pub(super) async fn ask_ahead(&mut self, node: &Client, out: Out) -> Outcome {
        let mut request = ListRequest {
            states: vec![BallotState::Submitted.into()],
            ..ListRequest::default()
        };
        let mut waiting = Vec::new();
        loop {
            let page = node.list(request.clone()).await?;
            waiting.extend(page.ballots);
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
        waiting.retain(|ballot| {
            let is_given_up = ballot.submission.as_ref().is_some_and(|sent| sent.given_up);
            !is_given_up && TxId::new(&ballot.tx_id).is_ok_and(|tx_id| !tx_id.is_rules())
        });
        if !waiting.is_empty() {
            out.note(INTRODUCTION);
        }
        for ballot in waiting.iter().rev() {
            self.ask(node, &ballot.tx_id, out).await?;
            let id = user_id(&ballot.tx_id);
            if !self.pending.contains_key(&id) {
                out.note(format!(
                    "{id} is SUBMITTED, and needs --let-pay or --give-up."
                ));
            }
        }
        Ok(())
    }

    async fn ask(&mut self, node: &Client, tx_id: &str, out: Out) -> Outcome {
        let id = user_id(tx_id);
        if self.pending.contains_key(&id) || !self.can_ask || !prompt::can_ask(out) {
            return Ok(());
        }
        // Other values can have been requested under the same id.
        let all = node.get_payment(&id).await?.payments;
        let Some(payment) = all.iter().find(|payment| payment.ballot_id == tx_id) else {
            return Ok(());
        };
        let requester = payment.request.as_ref();
        let requester = requester.map(|request| format!(", requested by {}", request.requested_by));
        let question = format!(
            "{id}: {}{}. Type pay, give-up or later.",
            payment.description,
            requester.unwrap_or_default()
        );
        let read = |answer: &str| match &*answer.to_lowercase() {
            "pay" => Some(RelatedChoice::LetPay),
            "give-up" | "give up" => Some(RelatedChoice::GiveUp),
            "later" => Some(RelatedChoice::Unspecified),
            _ => None,
        };
        let choice = prompt::until_valid(out, &question, "pay, give-up or later", read)?;
        self.pending.insert(id, choice);
        Ok(())
    }

    /// Lets the change through the pause, and carries out the choices. Returns the ids of the
    /// payments that have none.
    pub(super) async fn let_through(
        &mut self,
        node: &Client,
        digest: RulesDigest,
        out: Out,
    ) -> Outcome<Vec<String>> {
        let mut request = LetRulesThroughRequest {
            digest: digest.0.to_vec(),
            let_pay: Vec::new(),
        };
        let mut waiting = node.let_rules_through(request.clone()).await?.payments;
        for payment in &waiting {
            let is_given_up = payment.choice() == RelatedChoice::GiveUp;
            self.awaited.insert(payment.tx_id.clone(), is_given_up);
        }
        // Another document also ends the passes, but not because anybody has changed their mind.
        let passing = std::mem::take(&mut self.passing);
        if self.digest.replace(digest) != Some(digest) {
            self.pending
                .extend(passing.into_iter().map(|id| (id, RelatedChoice::LetPay)));
        }
        waiting.retain(|payment| payment.choice() != RelatedChoice::GiveUp);
        let mut undecided = Vec::new();
        for payment in &waiting {
            let has_choice = payment.choice() == RelatedChoice::LetPay;
            if !has_choice {
                self.ask(node, &payment.tx_id, out).await?;
            }
            let id = user_id(&payment.tx_id);
            match self.pending.get(&id) {
                // These come first, because paying one payment can clear the way for the next.
                Some(RelatedChoice::GiveUp) => {
                    let tx_id = payment.tx_id.clone();
                    node.give_up(GiveUpRequest { tx_id }).await?;
                    self.pending.remove(&id);
                    self.awaited.insert(payment.tx_id.clone(), true);
                    out.line(format!("  gave up  {id}: {}", payment.description));
                }
                Some(RelatedChoice::LetPay) => request.let_pay.push(payment.tx_id.clone()),
                _ if has_choice => self.passing.push(id),
                _ => undecided.push(id),
            }
        }
        if request.let_pay.is_empty() {
            return Ok(undecided);
        }
        node.let_rules_through(request.clone()).await?;
        for payment in waiting
            .iter()
            .filter(|payment| request.let_pay.contains(&payment.tx_id))
        {
            let id = user_id(&payment.tx_id);
            out.line(format!("  lets pay {id}: {}", payment.description));
            self.pending.remove(&id);
            self.passing.push(id);
        }
        Ok(undecided)
    }

    /// Prints what has become of the payments that the handover waited for, and returns that as JSON.
    pub(super) async fn report(&self, node: &Client, out: Out) -> Outcome<Value> {
        let mut all = Vec::new();
        for (tx_id, is_given_up) in &self.awaited {
            let id = user_id(tx_id);
            let state = node.status(tx_id).await?.state();
            match state {
                BallotState::Confirmed if *is_given_up => out.note(format!(
                    "warning: {id} was PAID, although you gave it up. It was already signed, and \
                     somebody sent it"
                )),
                BallotState::Confirmed => out.line(format!("  paid     {id}")),
                // Only the status knows whether another try could still pay the id.
                _ => out.line(format!(
                    "  not paid {id}, so far. See {}",
                    command!(on node.account(), "quorate status {}", id)
                )),
            }
            let is_paid = state == BallotState::Confirmed;
            all.push(json!({ "tx_id": id, "paid": is_paid, "given_up": is_given_up }));
        }
        Ok(all.into())
    }

    /// The ids whose give-up the operator wanted, but which were not waiting on this account.
    pub(super) fn unused_give_ups(&self) -> impl Iterator<Item = &String> {
        let all = self.pending.iter();
        all.filter_map(|(id, choice)| (*choice == RelatedChoice::GiveUp).then_some(id))
    }
}
