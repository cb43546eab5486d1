//! Carries out the engines' effects on the simulated keys, journal, log and chain.

use quorate_engine::{Alert, ChainAnswer, Effect, Event};
use quorate_protocol::Domain;

use super::World;

/// A lost reply is noticed after so long.
pub(super) const REPLY_MS: u64 = 2_000;

impl World {
    pub(super) fn carry_out(&mut self, place: usize, effect: Effect, late_ms: u64) {
        let lag = self.lag(place) + late_ms;
        match effect {
            Effect::Persist(record) => self.places[place].unsynced.push(record),
            Effect::Lookup { ticket, tx_id } => {
                let entry = self.places[place].journal.lookup(&tx_id);
                let wait = self.span(self.plan.noise.answer_ms);
                self.post(wait + late_ms, place, Event::Found { ticket, entry });
            }
            Effect::Sign {
                ticket,
                key,
                domain,
                statement,
                approves,
            } => {
                if domain == Domain::Vote {
                    self.signer_gets_vote(place, &statement);
                }
                let member = self.places[place].member;
                let result = if self.faults.keys_away(member, self.now) {
                    Err("the key is unavailable".into())
                } else {
                    let mut signed = self.places[place].keys.sign(member, key, domain, statement);
                    if let Some(message) = approves {
                        self.safe_approved(member, (domain, &signed.statement), &message);
                        signed.approval = self.places[place].keys.approve(member, &message);
                    }
                    Ok(signed)
                };
                let wait = self.span(self.plan.noise.answer_ms) + lag;
                self.post(wait, place, Event::Signed { ticket, result });
            }
            Effect::Write {
                ticket,
                head,
                batch,
                time_ms,
            } => self.log_write(place, ticket, head, &batch, time_ms),
            // PBFT accepts a segment only from a quorum.
            Effect::PutBack { .. } if self.has_pbft() => {}
            Effect::PutBack { held } => self.log_put_back(place, held),
            Effect::Leave { after } => self.log_leave(place, after),
            Effect::RecallSends => self.recall_sends(place),
            Effect::ReadHead { ticket } => self.ask_head(place, ticket, lag),
            Effect::Chain { ticket, ask } => {
                let (answer, wait) = match self.ask_chain(place, ask) {
                    Some(answer) => (answer, self.span(self.plan.noise.answer_ms)),
                    None => (ChainAnswer::Unavailable("no answer came".into()), REPLY_MS),
                };
                self.post(wait + lag, place, Event::Chain { ticket, answer });
            }
            Effect::Send { stream, frame } => self.send(place, stream, frame),
            Effect::Close { stream, goodbye } => self.close(place, stream, goodbye),
            Effect::Admit { node_id, welcome } => self.admit(place, node_id, welcome),
            Effect::Answer { request, result } => self.answered(request, *result),
            // Only a test that drives the world by hand asks for these.
            Effect::Operated { .. }
            | Effect::Message { .. }
            | Effect::Note { .. }
            | Effect::Believed { .. }
            | Effect::Ruled(_)
            | Effect::Reach { .. } => {}
            Effect::Alert(alert) => {
                if matches!(alert, Alert::NewerSelf { .. }) {
                    self.pbft_retire(place);
                }
                self.places[place].alerts.push(alert);
            }
        }
    }
}
