//! Keeps this trustee from voting for a change of the rules before its own node has tried the change,
//! and while its operator has not accepted what the node has found.
//!
//! The forecast needs the chain's balances and the address book, so the node makes it, and reports the
//! result with [`crate::Event::RulesTried`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::ballot::Ballot;
use quorate_protocol::{RulesDigest, TxId, reasons};

use super::clients::unavailable;
use crate::api::{Now, Reject};
use crate::engine::Engine;

/// For so long, a forecast allows a vote.
const FRESH_MS: u64 = 60_000;

/// The last forecast of a proposal.
pub(crate) struct Forecast {
    digest: RulesDigest,
    objection: Option<String>,
    /// The digests of the stopped requests whose payment an operator has accepted.
    pub(crate) released: BTreeSet<[u8; 32]>,
    mono_ms: u64,
    /// Since when every forecast has had an objection, if this one has.
    objected_since_ms: u64,
}

/// By the id of the proposal's ballot.
pub(crate) type Forecasts = BTreeMap<TxId, Forecast>;

impl Engine {
    pub(crate) fn set_forecast(
        &mut self,
        now: Now,
        digest: RulesDigest,
        objection: Option<&str>,
        released: &BTreeSet<[u8; 32]>,
    ) {
        let forecasts = &mut self.gate.forecasts;
        // A ballot outlasts its proposal, and this node may still have to abstain in it.
        forecasts
            .retain(|id, _| self.state.proposal(id).is_some() || self.state.ballot(id).is_some());
        for (_, proposal) in self.state.proposals() {
            if proposal.rules.digest() == digest {
                let earlier = forecasts
                    .get(&proposal.tx_id)
                    .filter(|forecast| forecast.objection.is_some());
                let forecast = Forecast {
                    objected_since_ms: earlier
                        .map_or(now.mono_ms, |forecast| forecast.objected_since_ms),
                    digest,
                    objection: objection.map(str::to_owned),
                    released: released.clone(),
                    mono_ms: now.mono_ms,
                };
                forecasts.insert(proposal.tx_id.clone(), forecast);
                self.touched.insert(proposal.tx_id.clone());
            }
        }
    }

    /// Whether a consequence that no operator has accepted calls for an abstention. That is final, so
    /// one failed reading or a peer's restart is not enough while the vote can still matter.
    pub(crate) fn lacks_consent(&self, ballot: &Ballot) -> bool {
        let forecast = self.gate.forecasts.get(&ballot.tx_id);
        let Some(forecast) = forecast.filter(|forecast| forecast.objection.is_some()) else {
            return false;
        };
        let lasted_ms = forecast.mono_ms - forecast.objected_since_ms;
        !ballot.is_open() || lasted_ms >= ballot.rules.vote_timeout_ms() / 4
    }

    /// Refuses a vote for rules that were not tried, or that lack the operator's consent.
    pub(crate) fn check_consequences(&self, now: Now, tx_id: &TxId) -> Result<(), Reject> {
        let Some(proposal) = self.state.proposal(tx_id) else {
            return Ok(());
        };
        // A vote after the decision changes nothing. A vote in the sign guard has passed this check,
        // and holding it after a restart would make the node silent, because it cannot abstain.
        let is_decided = self.state.ballot(tx_id).is_some_and(Ballot::is_decided);
        if is_decided || self.first_choice(tx_id).is_some() {
            return Ok(());
        }
        let is_current = |forecast: &&Forecast| {
            forecast.digest == proposal.rules.digest() && now.mono_ms < forecast.mono_ms + FRESH_MS
        };
        let Some(forecast) = self.gate.forecasts.get(tx_id).filter(is_current) else {
            let why = "this node has not tried the new rules yet. Nothing was signed";
            return Err(unavailable("RULES_NOT_TRIED", why));
        };
        match &forecast.objection {
            Some(objection) => Err(Reject::Policy {
                reason: reasons::CONSENT_REQUIRED,
                why: format!("nothing was signed. {objection}"),
            }),
            None => Ok(()),
        }
    }
}
