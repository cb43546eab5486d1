//! Finds out which requests would fail on the chain now, and when to try each of those again. Both
//! votes and automatic approvals wait for this.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use quorate_chain::{Chain, ChainError, SimulationResult};
use quorate_engine::{Funding, SimulationRequest};
use quorate_invoice::Finding;
use quorate_protocol::rules::batches::calls_of;
use quorate_protocol::{Rules, TxId, Value};

use super::{AT_ONCE, answer_within};

/// How many requests are simulated before their results are used.
pub(crate) const TOGETHER: usize = 32;

/// How long an endpoint may take.
const ANSWER: Duration = Duration::from_secs(10);

/// The bounds of the pause before a request is simulated again. It grows with the failure's age.
const SOONEST: Duration = Duration::from_secs(1);
const LATEST: Duration = Duration::from_secs(120);

/// The pause is at least this long for each request that fails, so that many of those do not use up
/// an endpoint's rate limit.
const FOR_EACH: Duration = Duration::from_secs(1);

/// Ends the reason of a request whose token has answered `false`.
const ANSWERS_FALSE: &str = " (ANSWERS_FALSE)";

/// A request that has not passed.
struct Failure {
    /// Either [`Funding::Fails`] or [`Funding::Unknown`].
    found: Funding,
    /// Only a complete simulation can then pass, because a partial one does not see a token's answer.
    has_answered_false: bool,
    since: Instant,
    tried: Instant,
}

/// Several values can be requested under one id.
type Key = (TxId, Value);

fn key_of(request: &SimulationRequest) -> Key {
    (request.tx_id.clone(), request.value.clone())
}

/// The requests whose last simulation has not passed.
#[derive(Default)]
pub(crate) struct Simulations(BTreeMap<Key, Failure>);

async fn simulate(
    chain: &dyn Chain,
    request: &SimulationRequest,
) -> Result<SimulationResult, ChainError> {
    if let Some(account) = chain.parts().contract {
        return account
            .try_calls(&request.value, calls_of(request.calls.as_deref()), None)
            .await;
    }
    let failures = [
        Finding::WouldFail,
        Finding::UnpayablePayee,
        Finding::UnpayableToken,
    ];
    let doubt = chain.simulate(&request.value).await?;
    Ok(SimulationResult {
        failure: doubt.filter(|doubt| failures.contains(&doubt.reason)),
        ..SimulationResult::default()
    })
}

impl Simulations {
    /// Forgets all but these requests.
    pub(crate) fn keep<'a>(&mut self, open: impl Iterator<Item = &'a SimulationRequest>) {
        if !self.0.is_empty() {
            let open = BTreeSet::from_iter(open.map(key_of));
            self.0.retain(|key, _| open.contains(key));
        }
    }

    /// Takes over the failure because of which an approval was withdrawn, so that a partial simulation
    /// does not overrule a complete one.
    pub(crate) fn inherit(&mut self, request: &SimulationRequest, why: &str) {
        let now = Instant::now();
        self.0.entry(key_of(request)).or_insert_with(|| Failure {
            found: Funding::Fails(why.to_owned()),
            has_answered_false: why.ends_with(ANSWERS_FALSE),
            since: now,
            tried: now,
        });
    }

    /// What the last simulation has found, unless it has passed or there was none.
    pub(crate) fn found(&self, request: &SimulationRequest) -> Option<&Funding> {
        Some(&self.0.get(&key_of(request))?.found)
    }

    /// When that simulation was made.
    pub(crate) fn tried(&self, request: &SimulationRequest) -> Option<Instant> {
        Some(self.0.get(&key_of(request))?.tried)
    }

    /// Whether a request may be simulated now.
    pub(crate) fn is_due(&self, request: &SimulationRequest) -> bool {
        self.0.get(&key_of(request)).is_none_or(|failure| {
            let mut pause = (failure.since.elapsed() / 16).clamp(SOONEST, LATEST);
            if matches!(failure.found, Funding::Fails(_)) {
                pause = pause.max(FOR_EACH * self.0.len() as u32);
            }
            failure.tried.elapsed() >= pause
        })
    }

    /// Simulates these requests as a list, and then each by itself that has not passed there.
    pub(crate) async fn run(
        &mut self,
        chain: &dyn Chain,
        rules: &Rules,
        all: &[&SimulationRequest],
    ) {
        // A request that has failed before will probably need its own simulation again.
        let (listed, mut single): (Vec<_>, Vec<_>) = all.iter().copied().partition(|request| {
            rules.batch_rules(&request.value).is_none()
                && !matches!(self.found(request), Some(Funding::Fails(_)))
        });
        if !listed.is_empty() {
            let values = Vec::from_iter(listed.iter().map(|request| request.value.clone()));
            // If the list gets no answer, each request's own simulation says why.
            let passing = answer_within(ANSWER, chain.simulate_list(&values)).await;
            let mut passing = passing.unwrap_or_default().into_iter();
            for request in listed {
                match passing.next() {
                    Some(true) => self.note(request, Ok(SimulationResult::default())),
                    _ => single.push(request),
                }
            }
        }
        let asked = Vec::from_iter(
            single
                .iter()
                .map(|request| answer_within(ANSWER, simulate(chain, request))),
        );
        let results: Vec<_> = stream::iter(asked).buffered(AT_ONCE).collect().await;
        for (request, simulated) in single.iter().zip(results) {
            self.note(request, simulated);
        }
    }

    fn note(&mut self, request: &SimulationRequest, simulated: Result<SimulationResult, String>) {
        let before = self.0.remove(&key_of(request));
        let mut has_answered_false = before
            .as_ref()
            .is_some_and(|failure| failure.has_answered_false);
        let found = match simulated {
            Ok(SimulationResult {
                failure, warnings, ..
            }) => {
                let partial = warnings
                    .into_iter()
                    .find(|doubt| has_answered_false && doubt.reason == Finding::PartlySimulated);
                let Some(doubt) = failure.or(partial) else {
                    return;
                };
                has_answered_false |= doubt.reason == Finding::AnswersFalse;
                Funding::Fails(match has_answered_false {
                    true => doubt.detail + ANSWERS_FALSE,
                    false => doubt.detail,
                })
            }
            Err(why) => Funding::Unknown(format!("the request was not simulated: {why}")),
        };
        let tried = Instant::now();
        let since = before.map_or(tried, |failure| failure.since);
        self.0.insert(
            key_of(request),
            Failure {
                found,
                has_answered_false,
                since,
                tried,
            },
        );
    }
}
