//! The checks before a direct vote for a payment, on any chain. A vote cannot be taken back, so
//! they run before anything is signed.

use std::io::{IsTerminal as _, stdin};
use std::sync::Arc;

use quorate_invoice::warning::{Rank, dissent, rank};
use quorate_invoice::{Finding, Origin, finding::Response};
use quorate_protocol::{Rules, TxId, Value};
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::simulate_request::Subject;
use quorate_wire::v1::{Ballot, Payment, RequestItem, ReviewRequest, Warning};
use tonic::Code;

use crate::client::{Client, current};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::remote::Target;

/// Scripts read the reason of the first warning that holds a vote, so these come first. Only the
/// first three hold a vote that comes after the decision.
const FIRST: [Finding; 6] = [
    Finding::PaidAlready,
    Finding::Dissent,
    Finding::SameCall,
    Finding::ChainMemoRequired,
    Finding::WouldFail,
    Finding::NoContract,
];

/// What a simulation at the user's own endpoint finds instead of the node's.
const SIMULATED: [Finding; 5] = [
    Finding::NoContract,
    Finding::WouldFail,
    Finding::AnswersFalse,
    Finding::GasTooSmall,
    Finding::NotSimulated,
];

/// A direct vote that is about to be cast.
pub struct Intended<'a> {
    /// Its ballot.
    pub tx_id: &'a TxId,
    /// Its value.
    pub value: &'a Value,
    /// What the command has found in its own arguments.
    pub doubt: Option<Warning>,
    /// The result of a simulation at the user's own endpoint, if there is one.
    pub simulated: Option<Option<Warning>>,
}

impl Intended<'_> {
    /// Shows what the node finds, and asks the user if one of the findings holds the vote.
    ///
    /// # Errors
    /// Fails if the user declines, or if there is a question and no terminal to ask on.
    pub async fn confirm(self, client: &Client, rules: &Rules, yes: bool, out: Out) -> Outcome {
        let ballot = match client.status(self.tx_id.as_str()).await {
            Err(failure) if failure.exit() == Exit::NotFound => Ballot::default(),
            ballot => ballot?,
        };
        let Payment {
            mut warnings,
            signals,
            ..
        } = self.review(client, out).await?;
        // An older node does not compare the vote with the others.
        warnings.retain(|it| it.reason != Finding::Dissent);
        warnings.extend(
            dissent(rules, &ballot, self.value, client.account())
                .into_iter()
                .chain(self.doubt),
        );
        let is_late = ballot.submission.is_some();
        // A late vote changes nothing, and its simulation would see the payment's own effects.
        if let Some(own) = ballot.submission.map(|_| None).or(self.simulated) {
            warnings.retain(|it| SIMULATED.iter().all(|kind| it.reason != *kind));
            warnings.extend(own);
        }
        let holds = |it: &Warning| {
            Finding::of(&it.reason).is_some_and(|it| {
                it.response(Origin::VoteCommand) == Response::Hold
                    && (!is_late || FIRST[..3].contains(&it))
            })
        };
        let (mut doubts, mut others): (Vec<_>, Vec<_>) = warnings.into_iter().partition(holds);
        let is_repeated = doubts.iter().any(|it| it.reason == Finding::SameCall);
        others.extend(signals);
        others.sort_by_key(|it| rank(&it.reason));
        for it in others.iter().filter(|it| rank(&it.reason) != Rank::Routine) {
            if !(is_repeated && it.reason == Finding::LikelyDuplicate) {
                out.note(format!("warning: {}", it.message));
            }
        }
        doubts.sort_by_key(|it| {
            FIRST
                .iter()
                .position(|kind| it.reason == *kind)
                .unwrap_or(FIRST.len())
        });
        ask(&doubts, yes, out)
    }

    async fn review(&self, client: &Client, out: Out) -> Outcome<Payment> {
        let item = RequestItem {
            tx_id: self.tx_id.to_string(),
            what: Some(What::Value(self.value.into())),
            memo: String::new(),
        };
        let request = ReviewRequest {
            items: vec![item],
            earlier: Vec::new(),
            for_vote: true,
        };
        let is_unknown = |it: &Failure| it.code() == Some(Code::Unimplemented);
        let mut answer = match client.review(request).await {
            Err(failure)
                if is_unknown(&failure)
                    || failure.reason() == Some(Finding::BadAddressBook.reason()) =>
            {
                out.note("warning: the node is too old to look for duplicates, so upgrade it");
                let warning = match client.simulate(Subject::Value(self.value.into())).await {
                    Ok(it) => Finding::of(&it.doubt).map(|kind| kind.warning(it.detail)),
                    Err(failure) if is_unknown(&failure) => {
                        out.note("warning: the call was not simulated. Upgrade the node, or give --rpc-url");
                        None
                    }
                    Err(failure) => Some(not_simulated(failure.message())),
                };
                return Ok(Payment {
                    warnings: Vec::from_iter(warning),
                    ..Payment::default()
                });
            }
            answer => answer?,
        };
        let review = answer.reviews.pop().unwrap_or_default();
        let mut payment = review.payment.unwrap_or_default();
        // An older node reports an unpayable payee only as the error.
        let error = review
            .error
            .filter(|error| payment.warnings.iter().all(|it| it.reason != error.reason));
        let error = error.and_then(|it| Some(Finding::of(&it.reason)?.warning(it.message)));
        payment
            .warnings
            .extend(error.into_iter().chain(answer.warnings));
        Ok(payment)
    }
}

/// The warning that a simulation has failed.
pub fn not_simulated(why: impl std::fmt::Display) -> Warning {
    Finding::NotSimulated.warning(format!("the call was not simulated: {why}"))
}

fn ask(doubts: &[Warning], yes: bool, out: Out) -> Outcome {
    let Some(first) = doubts.first().filter(|_| !yes) else {
        for doubt in doubts {
            out.note(format!("warning: {}", doubt.message));
        }
        return Ok(());
    };
    if !stdin().is_terminal() {
        let all: Vec<_> = doubts.iter().map(|doubt| &*doubt.message).collect();
        // An endpoint that is unavailable now may answer when the command is repeated.
        let exit = if first.reason == Finding::NotSimulated {
            Exit::Unavailable
        } else {
            Exit::Usage
        };
        return Err(Failure::named(&first.reason, all.join("; "))
            .ending(exit)
            .hint("check the call. Nothing was signed. To vote despite the warning, add --yes"));
    }
    for doubt in doubts {
        out.note(format!("  {}", doubt.message));
    }
    match crate::prompt::agrees(out, "Vote for it anyway?") {
        true => Ok(()),
        false => Err(Failure::failed(
            "the vote was cancelled, and nothing was signed",
        )),
    }
}

/// The current rules, from the first node that answers.
pub async fn first_rules(targets: &[Target]) -> Outcome<(Client, Arc<Rules>)> {
    let mut failed = Failure::usage("no node was named");
    for target in targets {
        let client = Client::connect(target)?;
        match client.rules().await {
            Ok(answer) => return Ok((client, current(&answer)?)),
            Err(failure) => failed = failure,
        }
    }
    Err(failed)
}
