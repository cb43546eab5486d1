//! Reads from a node how far the removal has come on its account.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_protocol::{Rules, TxId, command};
use quorate_wire::v1::ReputationRequest;

use super::EvictArgs;
use super::choice::Candidate;
use crate::client::{Client, current};
use crate::commands::rules::change::{Terms, has_terms};
use crate::commands::rules::review::Review;
use crate::failure::{Exit, Failure, Outcome};

/// Whether the stolen keys still count.
pub(super) enum Found {
    Member(Box<View>),
    /// They count for nothing since this epoch.
    Removed(u64),
}

/// What the node shows while the keys are still valid.
pub(super) struct View {
    pub(super) now: Arc<Rules>,
    pub(super) own: String,
    pub(super) protocol: u32,
    /// The members and the threshold after the removal.
    pub(super) terms: Terms,
    /// The remaining trustees that are not banned.
    pub(super) able: Vec<String>,
    /// Their proposals of the removal.
    pub(super) proposals: Vec<Review>,
    /// The proposal of the removal that has t votes, whoever has made it.
    pub(super) decided: Option<Review>,
}

pub(super) async fn read(node: &Client, args: &EvictArgs) -> Outcome<Found> {
    let answer = node.rules().await?;
    let now = current(&answer)?;
    if let Some(epoch) = removed_in(&now, &answer.node_id, args)? {
        return Ok(Found::Removed(epoch));
    }
    let mut records = now.records();
    records.remove(&args.trustee);
    let mut trustees = node
        .reputation(ReputationRequest::default())
        .await?
        .trustees;
    trustees.retain(|trustee| trustee.banned);
    let names = records.keys().map(ToString::to_string);
    let (banned, able): (Vec<_>, Vec<_>) =
        names.partition(|name| trustees.iter().any(|ban| ban.node_id == *name));
    let threshold = args.threshold.unwrap_or(now.threshold());
    let mut view = View {
        terms: (records, threshold, now.settings()),
        able,
        own: answer.node_id,
        protocol: answer.protocol,
        proposals: Vec::new(),
        decided: None,
        now,
    };
    for proposal in answer.proposals {
        let review = Review::new(node, &view.now, view.protocol, proposal)?;
        let is_wanted = has_terms(&view.now, &view.terms, &review.next);
        match (review.is_decided(), is_wanted) {
            (true, true) => view.decided = Some(review),
            (true, false) => return Err(blocked_by(&review, node.account())),
            // The thief can replace its own proposal at any moment.
            (false, true) if view.able.contains(&review.proposal.node_id) => {
                view.proposals.push(review);
            }
            (false, _) => {}
        }
    }
    if view.decided.is_none() && view.able.len() < view.now.threshold() {
        return Err(too_few(&view, &banned, args));
    }
    Ok(Found::Member(Box::new(view)))
}

/// Refuses a name that cannot be meant. Returns an epoch if the trustee has already left.
pub(super) fn removed_in(now: &Arc<Rules>, own: &str, args: &EvictArgs) -> Outcome<Option<u64>> {
    let trustee = &args.trustee;
    if trustee.as_str() == own {
        let why = format!("{trustee} is your own trustee, which only the others can evict");
        return Err(Failure::usage(why).hint(format!(
            "run {} now, and ask the other operators to run this command",
            command!("quorate pause")
        )));
    }
    match now.history().find(|rules| rules.is_member(trustee)) {
        Some(last) if last.epoch() == now.epoch() => Ok(None),
        Some(last) => Ok(Some(last.epoch() + 1)),
        None => {
            let names = Vec::from_iter(now.members().map(|member| member.node_id.as_str()));
            Err(Failure::usage(format!(
                "{trustee} has never been a trustee, so this account was not paused. The trustees are {}",
                names.join(", ")
            )))
        }
    }
}

fn too_few(view: &View, banned: &[String], args: &EvictArgs) -> Failure {
    let trustee = &args.trustee;
    let mut why = format!(
        "the keys of {trustee} cannot be removed, because a change of the rules needs {} votes, and \
         the other trustees have only {}",
        view.now.threshold(),
        view.able.len()
    );
    if !banned.is_empty() {
        why += &format!(", since {} cannot vote during a ban", banned.join(" and "));
    }
    let advice = match view.able.len() + banned.len() >= view.now.threshold() {
        true => "If a banned trustee's keys are safe, lift the ban as docs/recover/bans.md \
                 describes, and repeat this command"
            .to_owned(),
        false => format!(
            "If {trustee} still has a copy of its chain key, move the money as \
             docs/recover/money.md describes"
        ),
    };
    Failure::named("TOO_FEW_REMAIN", why)
        .ending(Exit::Failed)
        .hint(format!("stay paused. {advice}"))
}

/// Only one change can be decided at a time.
fn blocked_by(other: &Review, account: Option<&str>) -> Failure {
    let tx_id = &other.proposal.tx_id;
    let digest = other.next.digest().to_string();
    Failure::failed(format!(
        "another change is decided, and must end first. With {tx_id}, {}",
        other.next.changes_for_review()
    ))
    .hint(format!(
        "if you want that change, run {}. Otherwise t operators run {}. Then repeat this command",
        command!(on account, "quorate rules let-through {}", digest),
        command!(on account, "quorate give-up {}", tx_id)
    ))
}

impl View {
    /// One candidate for each of the proposals, in the same order.
    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let candidate = |review: &Review| {
            let tx_id = TxId::new(&review.proposal.tx_id).ok();
            let change = tx_id.and_then(|tx_id| tx_id.rules_change());
            Candidate {
                proposer: review.proposal.node_id.clone(),
                number: change.map_or(u64::MAX, |(_, number)| number),
                digest: review.next.digest(),
                assets: review.next.chain().handover_assets.len(),
                is_open: review.is_open(),
                abstainers: BTreeSet::new(),
            }
        };
        self.proposals.iter().map(candidate).collect()
    }

    pub(super) fn review_of(&self, candidate: &Candidate) -> Outcome<&Review> {
        let mut all = self.proposals.iter();
        all.find(|review| review.proposal.node_id == candidate.proposer)
            .ok_or_else(|| Failure::failed("the proposal is no longer listed"))
    }
}
