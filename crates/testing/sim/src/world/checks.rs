//! Answers the four checks of each engine, as a node's background tasks do: funds, screening, new rules
//! and new accounts. A check passes at once, unless the plan says that it is late, fails or never ends.

use std::collections::BTreeMap;

use quorate_engine::{Demands, Engine, Event, Funding, ScreenedRequest, Screening, Verification};
use quorate_protocol::ballot::is_final;
use quorate_protocol::wire::BallotState;

use super::{Due, World};
use crate::plan::guards::{Check, Reply};

/// How long after an event a node looks at its engine's questions.
const PROMPT_MS: u64 = 2;

/// The least time between two looks, so that a busy node does not look after every event.
const BETWEEN_MS: u64 = 50;

/// How often a node repeats an answer that has not changed.
const REPEAT_MS: u64 = 1_000;

/// How long an operator takes to end the pause that a lost disk has caused.
const RESUME_MS: u64 = 250;

/// What one process remembers about its checks.
#[derive(Default)]
pub(super) struct Checks {
    is_scheduled: bool,
    looked_ms: u64,
    last: BTreeMap<Check, Answered>,
    /// Since when the process has seen its trustee paused.
    paused_ms: Option<u64>,
}

struct Answered {
    events: Vec<Event>,
    /// When they arrive. Like a node's task, a check has only one answer under way.
    at_ms: u64,
}

fn has_questions(engine: &Engine) -> bool {
    let state = engine.state();
    state.requests().next().is_some()
        || state.proposals().next().is_some()
        || engine.paused().is_some()
}

impl World {
    /// Has a machine look at its engine's questions soon.
    pub(super) fn check_soon(&mut self, place: usize) {
        let machine = &mut self.places[place];
        if machine.checks.is_scheduled || !machine.engine().is_some_and(has_questions) {
            return;
        }
        machine.checks.is_scheduled = true;
        let next_ms = machine.checks.looked_ms + BETWEEN_MS;
        let due = Due::Checks(place, machine.life);
        self.schedule(next_ms.saturating_sub(self.now).max(PROMPT_MS), due);
    }

    pub(super) fn run_checks(&mut self, place: usize) {
        let checks = &mut self.places[place].checks;
        checks.is_scheduled = false;
        checks.looked_ms = self.now;
        let mut is_waiting = self.follow_loss_pause(place);
        for check in Check::ALL {
            is_waiting |= self.run_check(place, *check);
        }
        if is_waiting {
            self.places[place].checks.looked_ms = self.now + 4 * BETWEEN_MS;
            self.check_soon(place);
        }
    }

    /// Lets the operator end a pause that no plan and no test controls. Returns whether there is one.
    fn follow_loss_pause(&mut self, place: usize) -> bool {
        if self.hand.is_some() || !self.is_paused_by_loss(place) {
            self.places[place].checks.paused_ms = None;
            return false;
        }
        let since_ms = *self.places[place].checks.paused_ms.get_or_insert(self.now);
        if self.now >= since_ms + RESUME_MS {
            self.resume_after_loss(place);
        }
        true
    }

    /// Answers one check if that is due. Returns whether a fault keeps the engine waiting.
    fn run_check(&mut self, place: usize, check: Check) -> bool {
        let machine = &self.places[place];
        let reply = self.faults.reply(machine.member, check, self.now);
        let events = self.answers(place, check, reply == Some(Reply::Negative));
        if events.is_empty() {
            return false;
        }
        let late_ms = match reply {
            Some(Reply::Never) => return true,
            Some(Reply::Late(by_ms)) => by_ms,
            Some(Reply::Negative) | None => 0,
        };
        let last = machine.checks.last.get(&check);
        let is_due = last.is_none_or(|last| {
            // An engine asks for a screening again after it has forgotten the same answer.
            let is_repetition = last.events == events && check != Check::Screening;
            self.now > last.at_ms + if is_repetition { REPEAT_MS } else { 0 }
        });
        if is_due {
            for event in &events {
                self.post(late_ms, place, event.clone());
            }
            let at_ms = self.now + late_ms;
            let answered = Answered { events, at_ms };
            self.places[place].checks.last.insert(check, answered);
        }
        reply.is_some()
    }

    fn answers(&self, place: usize, check: Check, fails: bool) -> Vec<Event> {
        let Some(engine) = self.places[place].engine() else {
            return Vec::new();
        };
        // The way in which a check fails changes from time to time.
        let variant = (self.now / 2_000).wrapping_add(self.plan.seed) % 3;
        let failure = fails.then_some(variant);
        match check {
            Check::Funds => {
                let demands = engine.demands(0);
                Vec::from_iter(demands.map(|demands| funding(&demands, failure)))
            }
            Check::Screening => Vec::from_iter(screenings(engine, failure)),
            Check::Rules => forecasts(engine, fails),
            Check::Account => self.verifications(engine, failure),
        }
    }

    fn verifications(&self, engine: &Engine, failure: Option<u64>) -> Vec<Event> {
        let multisig = self.multisig();
        let doubts_handovers =
            !self.calm && multisig.is_some_and(|chain| self.now < chain.unverified_ms);
        let wrong = || Verification::Wrong("the account has other keys".into());
        let all = engine.destinations().into_iter();
        all.map(|destination| {
            let found = match failure {
                Some(0) => Verification::Unknown("the endpoint is unavailable".into()),
                Some(_) => wrong(),
                None if doubts_handovers && destination.state == BallotState::Submitted => wrong(),
                None => Verification::Right(None),
            };
            Event::Destination(destination, found)
        })
        .collect()
    }
}

/// Shares out a balance that covers everything, that covers nothing, or that cannot be read.
fn funding(demands: &Demands, failure: Option<u64>) -> Event {
    let balance = match failure {
        Some(0) => Ok(0),
        Some(1) => Err("the endpoint is unavailable".to_owned()),
        _ => Ok(u128::MAX),
    };
    let tokens = demands.tokens().into_iter();
    let balances = tokens.map(|token| (token, balance.clone())).collect();
    let mut doubts = BTreeMap::new();
    if failure == Some(2) {
        for (ballot, _) in demands.simulations() {
            doubts.insert(ballot.clone(), Funding::Fails("the payee reverts".into()));
        }
    }
    Event::Funding(demands.allot(&balances, &doubts))
}

/// Screens the new requests, and those whose result has changed.
fn screenings(engine: &Engine, failure: Option<u64>) -> Option<Event> {
    let found = match failure {
        None => Screening::Passed,
        Some(0) => Screening::Failing("the payee reverts".into()),
        Some(1) => Screening::Held("the payee is new".into()),
        Some(_) => Screening::Unchecked,
    };
    let changed = engine
        .doubted()
        .filter(|doubted| *doubted.screening != found)
        .map(|doubted| (doubted.tx_id, doubted.request));
    let all = engine.unscreened().chain(changed);
    let all = Vec::from_iter(all.map(|(tx_id, request)| ScreenedRequest {
        tx_id: tx_id.clone(),
        digest: request.digest.to_vec(),
        screening: found.clone(),
    }));
    (!all.is_empty()).then_some(Event::Screened(all))
}

/// Tries the proposals whose ballots may still need a vote.
fn forecasts(engine: &Engine, fails: bool) -> Vec<Event> {
    let state = engine.state();
    let proposals = state.proposals().map(|(_, proposal)| proposal);
    let open = proposals.filter(|proposal| match state.ballot(&proposal.tx_id) {
        Some(ballot) => !(ballot.is_decided() || is_final(ballot.state) && ballot.roll_called),
        None => state.collected(&proposal.tx_id).is_none(),
    });
    open.map(|proposal| Event::RulesTried {
        digest: proposal.rules.digest(),
        objection: fails.then(|| "the change leaves money behind".to_owned()),
        released: Default::default(),
    })
    .collect()
}
