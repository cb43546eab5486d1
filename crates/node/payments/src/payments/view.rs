//! Adds to the view of a ballot what its payment waits for, and what to do after a failure.

use quorate_engine::Engine;
use quorate_node_common::monitoring::payments::attempts::wait_of;
use quorate_node_common::monitoring::payments::waits::Waits;
use quorate_protocol::TxId;
use quorate_protocol::attempt::{Cause, Exclusion};
use quorate_protocol::ballot::{self, is_final};
use quorate_protocol::wire::{self, Ballot};

use crate::payments::outcome::advice;

/// Names the trustees that have run `quorate give-up`, while they are too few.
fn asked_to_cancel(engine: &Engine, ballot: &ballot::Ballot) -> Option<String> {
    let acts = engine.give_up_acts(ballot);
    let names = Vec::from_iter(acts.iter().map(|(by, _)| by.as_str())).join(", ");
    let (count, threshold) = (acts.len(), ballot.rules.threshold());
    (count > 0 && !ballot.given_up && ballot.state == wire::BallotState::Submitted)
        .then(|| format!("{count} of {threshold} trustees have asked to cancel it: {names}"))
}

/// Says that a cancellation came too late, or names an earlier payment on which the operators differ.
fn after_giving_up(engine: &Engine, ballot: &ballot::Ballot) -> Option<String> {
    let nonce = |it: &ballot::Ballot| it.reservation.as_ref().map(|it| it.nonce);
    let is_ordered = ballot.rules.exclusion() != Some(Exclusion::Marker);
    match ballot.given_up.then_some(ballot.state)? {
        wire::BallotState::Confirmed => {
            Some("it was paid before its cancellation could take effect".into())
        }
        wire::BallotState::Submitted if is_ordered => {
            let mut earlier = engine
                .state()
                .submitted()
                .filter(|it| !it.given_up && nonce(it) < nonce(ballot));
            earlier.find_map(|it| {
                asked_to_cancel(engine, it)
                    .map(|asked| format!("{} comes before it, and only {asked}", it.tx_id))
            })
        }
        _ => None,
    }
}

/// Returns the view of a ballot of any age, with the reason why its payment waits.
pub fn ballot_of(engine: &Engine, tx_id: &TxId, waits: Option<&Waits>) -> Option<Ballot> {
    let state = engine.state();
    let mut view = engine
        .view(tx_id)
        .or_else(|| state.view_of_any_age(tx_id))?;
    if let Some(ballot) = state.ballot(tx_id) {
        let mut planned = wait_of(engine, ballot);
        let mut paused = engine.pause_wait(ballot, waits.map_or(0, Waits::next_nonce));
        if matches!(planned, Some((Cause::Pause, _))) && paused.is_some() {
            // Only the plan knows whether a payment before a cancellation can still be executed.
            match ballot.given_up {
                true => paused = None,
                false => planned = None,
            }
        }
        let planned = planned.map(|(_, detail)| detail);
        let unpublished = engine.owes_give_up(ballot).then(|| {
            "this trustee has given it up, but its node has not published that yet".to_owned()
        });
        for wait in waits
            .and_then(|it| it.of(ballot, state))
            .filter(|it| planned.as_ref().is_none_or(|all| !all.contains(it)))
            .into_iter()
            .chain(planned)
            .chain(paused)
            .chain(waits.and_then(|waits| waits.missing_for(ballot)))
            .chain(unpublished)
            .chain(engine.give_up_refusal(tx_id).map(|bar| bar.to_string()))
            .chain(asked_to_cancel(engine, ballot))
            .chain(after_giving_up(engine, ballot))
        {
            if !view.reason.contains(&wait) {
                view.reason = format!("{}; {wait}", view.reason);
            }
        }
    }
    if let Some(submission) = &mut view.submission
        && let Some(reserved) = &submission.reservation
    {
        let signed = state
            .attempts()
            .iter()
            .filter(|it| it.draft.nonces.contains(&reserved.nonce) && it.is_complete());
        submission.attempt_ids = signed.map(|it| it.built.id.to_vec()).collect();
    }
    // Somebody who sees only this ballot could otherwise pay a second time under a new id.
    if is_final(view.state()) && view.state() != wire::BallotState::Confirmed {
        let user_id = tx_id.user_id();
        if let Some(last) = state
            .ballots_of(&user_id)
            .pop()
            .filter(|last| last != tx_id)
        {
            view.reason = format!("{}; a request continues it as {last}", view.reason);
            view.continued_as = last.to_string();
        } else if state.requested(&user_id).is_some() {
            view.reason = format!("{}; an open request can still pay it", view.reason);
        }
    }
    let advice = advice(engine, tx_id, &view);
    view.advice = advice.message.text;
    view.replaceable = advice.offers_replacement;
    Some(view)
}
