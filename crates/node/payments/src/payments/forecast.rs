//! Tries proposed rules on this node's present state, and tells the engine whether a consequence still
//! needs the operator's consent.
//!
//! | question | answered by | the vote is held if the change |
//! |---|---|---|
//! | Who can still sign? | `signers` | needs the keys of trustees that this node does not reach |
//! | Which requests would be paid? | `releases` | releases a request that somebody has stopped |
//! | Which money stays behind? | `money` | leaves a known asset at the old address |

mod money;
mod releases;
mod signers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_engine::{Engine, Event};
use quorate_invoice::quoted;
use quorate_node_common::shared::mailbox::{EngineStatus, Gone};
use quorate_node_driver::record::active_store::Switch;
use quorate_protocol::advice::flag_with_value;
use quorate_protocol::ballot::{is_aborted, is_final};
use quorate_protocol::payment::Token;
use quorate_protocol::state::StoreKind;
use quorate_protocol::wire::{BallotState, RulesConsent, RulesConsequence, RulesForecast};
use quorate_protocol::{NodeId, Rules, RulesDigest, TxId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::money::{Balances, Money};
use self::releases::Releases;
use self::signers::Signers;
use super::Assessor;
use super::book::Book;

const EVERY: Duration = Duration::from_secs(1);

/// A forecast reads all open requests. Until a proposal has a ballot, only reviews show its result.
const EVERY_WITHOUT_BALLOT: Duration = Duration::from_secs(10);

/// How long a review or a vote waits for a trustee that it needs.
const CONNECTING: Duration = Duration::from_secs(3);

/// How old a balance may be in the regular forecasts. A proposal without a ballot can stay for ever, and
/// must not use up an endpoint's quota.
const AGE_WITH_BALLOT: Duration = Duration::from_secs(20);
const AGE_WITHOUT_BALLOT: Duration = Duration::from_secs(3_600);

/// How many trustees, requests or assets one sentence names.
const NAMED: usize = 10;

/// The consequences that an operator has accepted.
#[derive(Clone, Default)]
struct Accepted {
    missing_keys: BTreeSet<NodeId>,
    /// By digest, so that the consent covers no other value that is later requested under that id.
    releases: BTreeSet<[u8; 32]>,
    leaves: BTreeSet<Token>,
}

/// The answer to one of the three questions.
#[derive(Default)]
struct Answer {
    summary: String,
    consequences: Vec<RulesConsequence>,
    objection: Option<String>,
    warning: Option<String>,
}

/// What a change would do.
struct Findings {
    book: Arc<Book>,
    signers: Signers,
    releases: Releases,
    money: Money,
}

impl Findings {
    /// Adds what the names stand for now. Returns a warning for each name that stands for nothing.
    fn accept(&self, consent: &RulesConsent, accepted: &mut Accepted) -> Vec<String> {
        let mut unused = Vec::new();
        let mut note = |flag: &str, name: &str, is_used: bool| {
            if !is_used && unused.len() < NAMED {
                unused.push(format!(
                    "{flag} {} names no consequence of this change",
                    quoted(name)
                ));
            }
        };
        for name in &consent.missing_keys {
            note(
                "--missing-key",
                name,
                self.signers.accept(name.trim(), accepted),
            );
        }
        for name in &consent.releases {
            note(
                "--release",
                name,
                self.releases.accept(name.trim(), accepted),
            );
        }
        for name in &consent.leaves {
            note(
                "--leave",
                name,
                self.money.accept(&self.book, name, accepted),
            );
        }
        unused
    }

    fn forecast(&self, accepted: &Accepted, warnings: Vec<String>) -> RulesForecast {
        let mut forecast = RulesForecast {
            warnings,
            ..RulesForecast::default()
        };
        let mut objections = Vec::new();
        for (summary, answer) in [
            (&mut forecast.signers, self.signers.answer(accepted)),
            (
                &mut forecast.payments,
                self.releases.answer(&self.book, accepted),
            ),
            (&mut forecast.money, self.money.answer(&self.book, accepted)),
        ] {
            *summary = answer.summary;
            forecast.consequences.extend(answer.consequences);
            forecast.warnings.extend(answer.warning);
            objections.extend(answer.objection);
        }
        forecast.objection = objections.join(". ");
        forecast
    }
}

/// A proposal, with the state of its ballot.
struct Proposed {
    tx_id: TxId,
    rules: Arc<Rules>,
    state: BallotState,
    has_own_answer: bool,
}

fn proposed(engine: &Engine) -> Vec<Proposed> {
    let log = engine.state();
    let all = log.proposals().map(|(_, proposal)| {
        let ballot = log.ballot(&proposal.tx_id);
        let state = ballot
            .map(|ballot| ballot.state)
            .or(log.collected(&proposal.tx_id));
        Proposed {
            tx_id: proposal.tx_id.clone(),
            rules: proposal.rules.clone(),
            state: state.unwrap_or_default(),
            has_own_answer: ballot
                .is_some_and(|ballot| ballot.votes.contains_key(engine.node_id())),
        }
    });
    all.collect()
}

/// What is kept for the rules of a live proposal.
struct Kept {
    accepted: Accepted,
    forecast: RulesForecast,
    tried_at: Instant,
}

/// Makes the forecasts, and keeps the operator's consent in memory.
pub struct Forecasts {
    assessor: Arc<Assessor>,
    switch: Arc<Switch>,
    balances: Balances,
    kept: Mutex<BTreeMap<RulesDigest, Kept>>,
}

impl Forecasts {
    pub(crate) fn new(assessor: Arc<Assessor>, switch: Arc<Switch>) -> Self {
        Self {
            assessor,
            switch,
            balances: Balances::default(),
            kept: Mutex::default(),
        }
    }

    async fn proposed(&self) -> Result<Vec<Proposed>, Gone> {
        self.assessor
            .mailbox
            .look(|engine, _| proposed(engine))
            .await
    }

    /// The proposals whose ballots have not ended.
    async fn live(&self) -> Result<Vec<Proposed>, Gone> {
        let mut all = self.proposed().await?;
        all.retain(|proposal| !is_final(proposal.state));
        Ok(all)
    }

    async fn find(&self, next: &Arc<Rules>, most_age: Duration) -> Result<Findings, Gone> {
        let book = self.assessor.book.current_or_empty();
        // The chain can be slow, so the log is read afterwards. A decline that came meanwhile counts.
        let money = self
            .balances
            .left_by(&self.assessor, &book, next, most_age)
            .await;
        let has_pbft = self.switch.kind() == StoreKind::Pbft;
        let next = next.clone();
        let look = move |engine: &Engine, time| Findings {
            signers: Signers::of(engine, time, &next, has_pbft),
            releases: Releases::of(engine, &next),
            book,
            money,
        };
        self.assessor.mailbox.look(look).await
    }

    /// Reads everything anew for a caller. A node that has just started is not missing, so it gets a
    /// moment to connect.
    async fn find_now(&self, next: &Arc<Rules>) -> Result<Findings, Gone> {
        let deadline = Instant::now() + CONNECTING;
        let mut findings = self.find(next, Duration::ZERO).await?;
        while findings.signers.lacks_keys() && Instant::now() < deadline {
            sleep(CONNECTING / 10).await;
            findings = self.find(next, AGE_WITH_BALLOT).await?;
        }
        Ok(findings)
    }

    fn accepted(&self, digest: RulesDigest) -> Accepted {
        let kept = self.kept.lock();
        kept.get(&digest)
            .map(|kept| kept.accepted.clone())
            .unwrap_or_default()
    }

    /// The result of the last forecast of a live proposal.
    pub fn last(&self, digest: RulesDigest) -> Option<RulesForecast> {
        Some(self.kept.lock().get(&digest)?.forecast.clone())
    }

    /// Tries rules as if this consent were given, and changes nothing.
    pub async fn preview(
        &self,
        next: &Arc<Rules>,
        assumed: &RulesConsent,
    ) -> Result<RulesForecast, Gone> {
        let findings = self.find_now(next).await?;
        let mut accepted = self.accepted(next.digest());
        let unused = findings.accept(assumed, &mut accepted);
        Ok(findings.forecast(&accepted, unused))
    }

    /// Adds a consent to the earlier ones, and tells the engine what is left.
    async fn report(
        &self,
        digest: RulesDigest,
        findings: &Findings,
        consent: &RulesConsent,
    ) -> Result<RulesForecast, Gone> {
        let mut accepted = self.accepted(digest);
        let unused = findings.accept(consent, &mut accepted);
        let forecast = findings.forecast(&accepted, unused);
        let released = accepted.releases.clone();
        let kept = Kept {
            accepted,
            forecast: forecast.clone(),
            tried_at: Instant::now(),
        };
        self.kept.lock().insert(digest, kept);
        let objects = !forecast.objection.is_empty() && !self.assessor.skips_destinations;
        let objection = objects.then(|| forecast.objection.clone());
        self.assessor
            .mailbox
            .event(Event::RulesTried {
                digest,
                objection,
                released,
            })
            .await?;
        Ok(forecast)
    }

    /// Takes an operator's consent. Returns `None` if no live proposal has this digest.
    pub async fn accept(
        &self,
        digest: RulesDigest,
        consent: &RulesConsent,
    ) -> Result<Option<RulesForecast>, Gone> {
        let all = self.live().await?;
        let Some(proposal) = all
            .iter()
            .find(|proposal| proposal.rules.digest() == digest)
        else {
            return Ok(None);
        };
        let findings = self.find(&proposal.rules, AGE_WITH_BALLOT).await?;
        self.report(digest, &findings, consent).await.map(Some)
    }

    /// Tries a proposal now, because a client is about to vote for it.
    pub async fn before_vote(&self, tx_id: &TxId) -> Result<(), Gone> {
        let all = self.proposed().await?;
        // An aborted ballot takes late votes. They need a forecast too, because they could count on
        // another branch of a forked log.
        if let Some(proposal) = all.iter().find(|proposal| proposal.tx_id == *tx_id)
            && (!is_final(proposal.state) || is_aborted(proposal.state))
        {
            let findings = self.find_now(&proposal.rules).await?;
            self.report(proposal.rules.digest(), &findings, &RulesConsent::default())
                .await?;
        }
        Ok(())
    }

    fn is_due(&self, proposal: &Proposed) -> bool {
        if proposal.state != BallotState::Unspecified {
            return true;
        }
        let kept = self.kept.lock();
        kept.get(&proposal.rules.digest())
            .is_none_or(|kept| kept.tried_at.elapsed() >= EVERY_WITHOUT_BALLOT)
    }

    /// Returns the warning for `/ready`, if the operator still has something to do.
    async fn try_again(
        &self,
        proposal: &Proposed,
        most_age: Duration,
    ) -> Result<Option<String>, Gone> {
        let Proposed { tx_id, rules, .. } = proposal;
        let findings = self.find(rules, most_age).await?;
        let forecast = self
            .report(rules.digest(), &findings, &RulesConsent::default())
            .await?;
        Ok(match proposal.state {
            _ if forecast.objection.is_empty() => None,
            BallotState::Unspecified => None,
            BallotState::Collecting if !proposal.has_own_answer => Some(format!(
                "this node holds its vote on {tx_id}, and abstains after half of the vote timeout. {}",
                forecast.objection
            )),
            // This node's vote no longer matters, but an approver can still stop a payment.
            _ => findings
                .releases
                .last_call(tx_id, &self.accepted(rules.digest())),
        })
    }

    /// Repeats the forecasts, so that the pages show them and the engine abstains in time.
    pub(crate) async fn run(
        self: Arc<Self>,
        mut engine_status: watch::Receiver<EngineStatus>,
    ) -> Result<(), Gone> {
        loop {
            engine_status
                .wait_for(|engine_status| engine_status.in_service)
                .await
                .map_err(|_| Gone)?;
            let all = self.live().await?;
            let digests = BTreeSet::from_iter(all.iter().map(|proposal| proposal.rules.digest()));
            self.kept
                .lock()
                .retain(|digest, _| digests.contains(digest));
            let due = all.iter().filter(|proposal| self.is_due(proposal));
            let forecasts = due.map(|proposal| match proposal.state {
                BallotState::Collecting => self.try_again(proposal, AGE_WITH_BALLOT),
                _ => self.try_again(proposal, AGE_WITHOUT_BALLOT),
            });
            let warning = join_all(forecasts)
                .await
                .into_iter()
                .flatten()
                .flatten()
                .next();
            self.assessor.reports.unaccepted(warning);
            sleep(EVERY).await;
            if all.is_empty() {
                engine_status.changed().await.map_err(|_| Gone)?;
            }
        }
    }
}

/// A flag with its values, as an operator can paste it into a shell.
fn flag<'a>(name: &str, values: impl Iterator<Item = &'a str>) -> String {
    flag_with_value(name, &Vec::from_iter(values).join(","))
}
