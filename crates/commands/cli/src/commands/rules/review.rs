//! Describes a proposed change of rules for the trustees who must vote on it: what changes, whether
//! t and N remain safe, and who must act next.

use std::sync::Arc;

use quorate_crypto::Ed25519Verifier;
use quorate_pbft::quorum;
use quorate_protocol::ballot::state_name;
use quorate_protocol::{Rules, TxId, command};
use quorate_review::rules_warnings;
use quorate_wire::v1::{BallotState, RulesProposal};
use serde_json::{Value, json};

use super::consequences::{Consent, Forecast};
use super::rules_json;
use super::start::Access;
use super::voter::Voter;
use crate::chains::confirm_threshold;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone};
use crate::prompt;
use crate::remote::Target;

/// What becomes of the ballots that a change ends.
fn how_to_repeat(account: Option<&str>) -> String {
    format!(
        "The nodes try an approved request again by themselves. Repeat a direct vote as {} advises",
        command!(on account, "quorate status TX")
    )
}

/// A proposal that was checked against the rules in force.
pub(super) struct Review {
    pub(super) proposal: RulesProposal,
    pub(super) next: Rules,
    now: Arc<Rules>,
    pub(super) warnings: Vec<String>,
    /// The account, if the trustee runs several.
    account: Option<String>,
    /// Whether this trustee's policy would refuse its vote.
    needs_allow: bool,
    forecast: Option<Forecast>,
}

/// Shows rules that nobody has proposed yet.
pub(super) fn preview(
    next: &Rules,
    protocol: u32,
    account: Option<&str>,
    about_root: Option<String>,
    forecast: &Forecast,
    out: Out,
) {
    let mut warnings = forecast.warnings();
    warnings.extend(rules_warnings(next, protocol, account));
    warnings.extend(about_root);
    out.json_pretty(&json!({
        "changes": next.changes_in_words(),
        "forecast": forecast.json(),
        "warnings": warnings,
        "rules": rules_json(next),
    }));
    out.line(format!(
        "Nothing was proposed. With these flags, {}.",
        next.changes_for_review()
    ));
    forecast.print(out);
    print_account(next, out);
    print_warnings(&warnings, out);
}

pub(super) fn print_account(next: &Rules, out: Out) {
    if next.settlement().attempts().is_some() {
        out.line(format!("  account  {}", next.chain().account));
    }
}

pub(super) fn print_warnings(warnings: &[String], out: Out) {
    for warning in warnings {
        out.line(out.paint(Tone::Warn, format!("  warning  {warning}")));
    }
}

impl Review {
    pub(super) fn new(
        client: &Client,
        now: &Arc<Rules>,
        protocol: u32,
        proposal: RulesProposal,
    ) -> Outcome<Self> {
        let next = now.proposed(&proposal.document, &Ed25519Verifier);
        let next = next.map_err(|error| Failure::failed(format!("{}: {error}", proposal.tx_id)))?;
        let mut warnings = rules_warnings(&next, protocol, client.account());
        let of_node = [&proposal.problem, &proposal.warning];
        warnings.extend(of_node.into_iter().filter(|it| !it.is_empty()).cloned());
        Ok(Self {
            warnings,
            proposal,
            next,
            now: now.clone(),
            account: client.account().map(str::to_owned),
            needs_allow: false,
            forecast: None,
        })
    }

    /// Checks a new starting point at the endpoint that the user has named. Without one, it is enough
    /// that the node makes the check, which older nodes do not.
    pub(super) async fn check_start(&self, access: &Access) -> Outcome<Option<String>> {
        let is_named =
            access.config.is_some() || access.rpc_url.as_ref().is_some_and(|it| it != "none");
        match self.proposal.checked_by_node && !is_named {
            true => Ok(None),
            false => super::start::check(access, &self.next).await,
        }
    }

    /// Has a node try the change, unless its ballot has failed.
    pub(super) async fn try_at(&mut self, node: &Client, assumed: &Consent) -> Outcome {
        if self.is_open() || self.is_decided() {
            let forecast = Forecast::of(node, &self.next, assumed).await?;
            self.warnings.splice(..0, forecast.warnings());
            self.forecast = Some(forecast);
        }
        Ok(())
    }

    /// Fails if the node would hold the vote. A wrong account is the graver fault, so the vote itself
    /// reports that.
    pub(super) fn check_consent(&self) -> Outcome {
        match &self.forecast {
            Some(forecast) if self.proposal.problem.is_empty() => forecast.check(),
            _ => Ok(()),
        }
    }

    /// Asks a node how it would take a vote for the proposal, and notes that for the review.
    pub(super) async fn voter(&mut self, target: &Target) -> Outcome<Voter> {
        let tx_id = TxId::new(&self.proposal.tx_id).map_err(Failure::failed)?;
        let voter = Voter::new(target, tx_id, self.next.digest()).await;
        self.needs_allow |= voter.refusal.is_some();
        Ok(voter)
    }

    /// Asks the questions before a vote. Without a terminal, only `is_script` lets a vote pass unasked.
    pub(super) fn confirm(&self, yes: bool, is_script: bool, out: Out) -> Outcome {
        confirm_threshold(&self.next, yes, out)?;
        let question = format!(
            "Vote for {}? A vote cannot be taken back.",
            self.proposal.tx_id
        );
        prompt::confirm(out, &question, yes || is_script && !prompt::can_ask(out))
    }

    /// Whether the proposal can still be accepted by votes.
    pub(super) fn is_open(&self) -> bool {
        matches!(
            self.proposal.state(),
            BallotState::Unspecified | BallotState::Collecting
        )
    }

    /// Whether t trustees have voted for the proposal, and its ballot has not failed.
    pub(super) fn is_decided(&self) -> bool {
        matches!(
            self.proposal.state(),
            BallotState::ThresholdReached | BallotState::Submitted | BallotState::Confirmed
        )
    }

    /// Who must do what.
    fn steps(&self) -> Vec<String> {
        let Self {
            proposal,
            next,
            now,
            ..
        } = self;
        let tx_id = &proposal.tx_id;
        let account = self.account.as_deref();
        let mut steps = vec![match proposal.state() {
            _ if self.is_open() => {
                let members = now.members().map(|member| member.node_id.to_string());
                let others: Vec<_> = members.filter(|id| !proposal.voters.contains(id)).collect();
                let vote = if self.needs_allow {
                    command!(on account, "quorate rules vote {} --allow", tx_id)
                } else {
                    command!(on account, "quorate rules vote {}", tx_id)
                };
                let digest = next.digest().to_string();
                let let_through = command!(on account, "quorate rules let-through {}", digest);
                // A node whose policy refuses the change abstains after half of the timeout.
                let share = if self.needs_allow { 2 } else { 1 };
                format!(
                    "each of {} runs {vote}, or declines with --abstain, \
                     within {} s of each other. The change needs {} of them, and a trustee that \
                     does neither counts as silent. Before anybody votes, each paused trustee that \
                     wants the change runs {let_through}",
                    others.join(", "),
                    now.vote_timeout_ms().div_ceil(1000 * share),
                    now.threshold().saturating_sub(proposal.voters.len()),
                )
            }
            _ if self.is_decided() => {
                format!(
                    "the change is decided, and {} shows what it is waiting for. Every other \
                     trustee still votes or abstains",
                    command!(on account, "quorate status {}", tx_id)
                )
            }
            state => {
                return vec![format!(
                    "the ballot ended as {}, so the rules are unchanged. Propose the change again",
                    state_name(state)
                )];
            }
        }];
        if now.settlement().attempts().is_some() {
            steps.push(
                match next.handover() {
                    Some(_) => {
                        "new payments pause until the earlier ones and then the handover are final"
                    }
                    None => {
                        "there is no handover, so the change waits only for the submitted payments"
                    }
                }
                .into(),
            );
        } else if now.settlement().has_owners() {
            steps.push(format!(
                "payments pause until the change of the account's owners is final. Ballots \
                 without a nonce then end FAILED. {}",
                how_to_repeat(account)
            ));
        }
        for member in next.members_not_in(now) {
            steps.push(format!(
                "then {} starts its node with the founder's new cluster file, or with the file \
                 from {}",
                member.node_id,
                command!(on account, "quorate rules export -o cluster.rules")
            ));
        }
        let (when, unless) = match self.account {
            Some(_) => (
                "when all accounts have changed,",
                ". Revoke nothing if that trustee is meant to keep its keys on another account, \
                 because its accounts use the same TLS certificates",
            ),
            None => ("then", ""),
        };
        for member in now.members_not_in(next) {
            steps.push(format!(
                "{when} revoke the old TLS certificates of {}, and its old access to the stores{unless}",
                member.node_id
            ));
        }
        steps
    }

    pub(super) fn json(&self) -> Value {
        let state = Some(self.proposal.state()).filter(|state| *state != BallotState::Unspecified);
        json!({
            "tx_id": self.proposal.tx_id,
            "proposed_by": self.proposal.node_id,
            "state": state.map(state_name),
            "voters": self.proposal.voters,
            "changes": self.next.changes_in_words(),
            "forecast": self.forecast.as_ref().map(Forecast::json),
            "warnings": self.warnings,
            "steps": self.steps(),
            "rules": rules_json(&self.next),
        })
    }

    pub(super) fn print(&self, out: Out) {
        self.print_with(out, self.steps());
        if self.is_open()
            && let Some(objection) = self.forecast.as_ref().and_then(Forecast::objection)
        {
            out.line(out.paint(
                Tone::Warn,
                format!("  held     your node would hold its vote. {objection}"),
            ));
        }
    }

    /// Prints the proposal for a trustee that is about to vote.
    pub(super) fn print_for_vote(&self, out: Out) {
        let mut steps = self.steps();
        if self.is_open() {
            steps[0] = "every trustee votes, or declines with --abstain. One that does neither counts as silent".into();
        }
        self.print_with(out, steps);
    }

    fn print_with(&self, out: Out, steps: Vec<String>) {
        let Self {
            proposal,
            next,
            now,
            ..
        } = self;
        out.line(format!(
            "{}, proposed by {}: {}",
            out.bold(&proposal.tx_id),
            proposal.node_id,
            next.changes_for_review()
        ));
        if let Some(forecast) = &self.forecast {
            forecast.print(out);
        }
        let (n, t) = (next.total(), next.threshold());
        out.line(format!(
            "  decides  {t} of {n} ({} may be unavailable, or {} with PBFT); now {} of {}",
            n - t,
            n - t.max(quorum(n)),
            now.threshold(),
            now.total()
        ));
        // The keys are not shortened, because users compare them with what their owner says.
        for member in next.members_not_in(now) {
            let address = member.chain_key.map(|it| format!(", chain key {it}"));
            out.line(format!(
                "  keys     {}: peer id {}{}",
                member.node_id,
                member.peer_id,
                address.unwrap_or_default()
            ));
        }
        print_account(next, out);
        out.line(format!("  digest   {}", next.digest()));
        if !proposal.voters.is_empty() {
            out.line(format!("  voted    {}", proposal.voters.join(", ")));
        }
        print_warnings(&self.warnings, out);
        for step in steps {
            out.line(format!("  next     {step}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::{Cluster, Options};

    use super::*;

    #[test]
    fn new_keys_and_a_lower_threshold_are_open_to_forks_below_protocol_8() {
        let now = Cluster::new(5, 4);
        for (n, t, is_open) in [(6, 5, true), (5, 3, true), (4, 4, false), (5, 5, false)] {
            let next = now.successor(n, t, Options::default());
            let warns = |protocol| {
                rules_warnings(next.rules(), protocol, None)
                    .concat()
                    .contains("forks")
            };
            assert_eq!(
                [0, 7, 8].map(warns),
                [is_open, is_open, false],
                "{t} of {n}"
            );
        }
    }

    #[test]
    fn rules_that_are_not_sensible_are_named() {
        let now = Cluster::new(5, 4);
        let told = |n, t| {
            rules_warnings(now.successor(n, t, Options::default()).rules(), 8, None).join("; ")
        };
        assert_eq!(told(6, 5), "");
        assert!(!told(5, 5).contains("rolling limit"));
        for (n, t) in [(6, 4), (4, 3)] {
            assert!(told(n, t).starts_with("a rolling limit"));
        }
        for (n, t, words) in [
            (1, 1, "nobody can decide"),
            (4, 4, "nobody can decide"),
            (2, 1, "alone"),
            (6, 4, "2 now and 3 after this change."),
            (5, 3, "2 now and 3 after this change."),
            (4, 3, "2 now and 2 after this change, and the present keys"),
            (6, 3, "two halves"),
            (5, 3, "two thirds"),
            (8, 6, "until nodes with the new keys run"),
        ] {
            assert!(told(n, t).contains(words), "{t} of {n}: {}", told(n, t));
        }
    }
}
