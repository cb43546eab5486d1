//! Handles what one of this trustee's callers says about a request.

use quorate_protocol::reasons;
use quorate_protocol::statement::{RequestBody, request_digest};
use quorate_protocol::wire::{PolicyRuling, RequestAct, Stop};

use super::consent::{Grant, Judgement, counts_people};
use super::stops::refuse_for;
use crate::api::{Accepted, Approver, Caller, Consent, Now, Reject, is_program};
use crate::engine::Engine;
use crate::engine::gate::Deed;
use crate::policy::{Hold, Verdict};

/// A stop's id is its time, or a little later if stops came in the same millisecond.
const STOP_ID_SLACK_MS: u64 = 1_000;

/// Refuses an approval that its caller's own stop has overtaken in a queue. It would otherwise end
/// that stop, although the stop is the caller's last word.
fn check_not_overtaken(now: Now, consent: &Consent, client: &Caller) -> Result<(), Reject> {
    let Some(asked_ms) = client.asked_ms else {
        return Ok(());
    };
    // A stop from the future was made before the clock was set back, and must not block for good.
    let meanwhile = asked_ms + 1..=now.wall_ms + STOP_ID_SLACK_MS;
    let mut stops = consent.standing_stops();
    match stops.any(|stop| stop.is_by(&client.name) && meanwhile.contains(&stop.id)) {
        false => Ok(()),
        true => Err(Reject::Policy {
            reason: reasons::REVIEW_OUTDATED,
            why: "you stopped this payment while your approval was waiting, so it stays stopped. \
                  Approve it again only if you want it paid"
                .into(),
        }),
    }
}

impl Engine {
    /// Handles a client's request or answer.
    pub(crate) fn client_says(
        &mut self,
        now: Now,
        mut said: RequestBody,
        client: Caller,
    ) -> Result<Accepted, Reject> {
        let is_person = !is_program(&client.name);
        let is_stop = !matches!(said.act, RequestAct::Request | RequestAct::Approve);
        let digest = request_digest(self.state.rules().cluster_id(), &said.tx_id, &said.value);
        // A person's stop comes before the other checks. If a starting node refused the stop, the
        // node could vote for the payment a moment later.
        if is_person && is_stop {
            if said.act == RequestAct::Cancel {
                self.state.takes_request(&self.config.node_id, &said)?;
            }
            return self.client_stops(now, said, digest, client);
        }
        self.check_live()?;
        self.recall_vetoes(&said.tx_id);
        self.drop_revoked(&said.tx_id);
        said.counter = if said.is_answer() { u64::MAX } else { 0 };
        if !self.state.takes_request(&self.config.node_id, &said)? {
            return Ok(Accepted::Done);
        }
        if !is_stop {
            self.check_replacement(&said.tx_id, &said.value)?;
        }
        let mut consents = self.consents(&said.tx_id);
        let consent = consents.of(digest, said.expires_ms);
        match said.act {
            RequestAct::Request if !is_person && self.enforces() => {}
            // A program's answer can be on its way while the policy changes or a person declines.
            _ if !is_person && (consent.needs_person() || !self.enforces()) => {
                return Ok(Accepted::Done);
            }
            RequestAct::Request => drop(consent.maker.get_or_insert(client.name)),
            RequestAct::Approve => {
                self.check_bars(Deed::Approve(&said.tx_id, &said.value))?;
                check_not_overtaken(now, consent, &client)?;
                if is_person {
                    self.check_other_declines(&said.tx_id, &digest, &client)?;
                }
                if client.keeps_decline {
                    self.check_undeclined(&said, consent)?;
                }
                let approver = self.approver_for(now, &client);
                let had_own_stop = consent
                    .standing_stops()
                    .any(|stop| stop.is_by(&client.name));
                consent.end_stops(&approver, |stop| stop.is_by(&client.name));
                // An approval overrules only the stops that its caller has reviewed. A stop that
                // came after the review may have a reason that the caller does not know.
                let unseen = consent
                    .standing_stops()
                    .filter(|stop| !client.overrules.contains(&stop.id));
                if let Err(mut stopped) = refuse_for(&said.tx_id, unseen) {
                    // The caller's own stop has ended even so. Otherwise two callers who have both
                    // changed their minds would block each other.
                    self.keep_consents(&said.tx_id, Some(consents));
                    self.revisit(now, &said.tx_id);
                    if had_own_stop && let Reject::Policy { why, .. } = &mut stopped {
                        why.push_str(
                            ". Your own stop has ended, so repeat it if you still want it",
                        );
                    }
                    return Err(stopped);
                }
                if let Some(hold) = self.admit_approval(now, &said, consent, approver)? {
                    self.keep_consents(&said.tx_id, Some(consents));
                    self.revisit(now, &said.tx_id);
                    return Ok(Accepted::Held(Box::new(hold)));
                }
            }
            _ => return self.client_stops(now, said, digest, client),
        }
        let result = match is_person {
            true => self.say_request(now, said, consents),
            false => self.say_unattended(now, said, digest, consents),
        };
        result.map(|()| Accepted::Done)
    }

    fn client_stops(
        &mut self,
        now: Now,
        said: RequestBody,
        digest: [u8; 32],
        client: Caller,
    ) -> Result<Accepted, Reject> {
        let stop = Stop {
            id: 0,
            caller: client.name,
            act: said.act.into(),
            reason: said.memo,
        };
        self.accept_stop(now, &said.tx_id, digest, stop)?;
        Ok(Accepted::Done)
    }

    /// The record of an approval that a client gives now.
    pub(super) fn approver_for(&self, now: Now, client: &Caller) -> Approver {
        Approver {
            name: client.name.clone(),
            time_ms: now.wall_ms,
            stopwatch_ms: Some(self.elapsed_ms()),
            serial: client.serial.clone(),
            authorities: self.gate.trust.authorities.clone(),
            passkey: client.passkey,
        }
    }

    /// Refuses an approval that must not replace a decline, not even that of its own caller.
    fn check_undeclined(&self, said: &RequestBody, consent: &Consent) -> Result<(), Reject> {
        let tx_id = &said.tx_id;
        let request = self
            .state
            .requested(tx_id)
            .and_then(|requested| requested.of_value(&said.value));
        let published = request.map(|request| request.answer_of(&self.config.node_id));
        if published != Some(RequestAct::Decline)
            && consent.latest_stop(RequestAct::Decline).is_none()
        {
            return Ok(());
        }
        Err(Reject::Policy {
            reason: reasons::DECLINED,
            why: format!(
                "this trustee has declined {tx_id}. To change that, review and approve it by its id"
            ),
        })
    }

    /// Whether a person's approval has no part in any rule that applies, because all are holds.
    fn ignores(&self, now_ms: u64, said: &RequestBody, consent: &Consent, client: &str) -> bool {
        // A program is asked until its approval is stored.
        if is_program(client) {
            return false;
        }
        let Some(policy) = self.policy() else {
            return false;
        };
        let action = self.state.action(&said.tx_id, &said.value);
        let clients = consent.clients();
        let rulings = self.with_case(now_ms, &action, Some(&clients), |case| policy.rulings(case));
        // Only a person can end a veto, even if the hold names only programs.
        let is_excluded = |hold: &Hold| {
            consent.excludes(hold, client).is_some()
                && (counts_people(hold) || !consent.is_vetoed())
        };
        rulings.iter().all(|ruling| {
            let rule = policy.rules.iter().find(|rule| rule.name == ruling.rule);
            rule.is_some_and(|rule| {
                matches!(&rule.verdict, Verdict::Hold(hold) if is_excluded(hold))
                    && !rule
                        .clients
                        .as_ref()
                        .is_some_and(|named| named.contains(client))
            })
        })
    }

    /// Adds an approval whose caller has seen all standing stops. Returns what the request still waits
    /// for, if the policy holds it. An approval that the policy refuses or ignores overrules nothing.
    fn admit_approval(
        &mut self,
        now: Now,
        said: &RequestBody,
        consent: &mut Consent,
        approver: Approver,
    ) -> Result<Option<PolicyRuling>, Reject> {
        let before = consent.clone();
        let client = approver.name.clone();
        self.store_stopwatch();
        consent.end_stops(&approver, |_| true);
        consent.add_approver(approver);
        let Some(Judgement { grant, ruling }) =
            self.grant(now.wall_ms, &said.tx_id, &said.value, consent)
        else {
            return Ok(None);
        };
        let is_enforced = ruling.enforced;
        // No person has looked at this payment, so the approval waits for the node's own findings.
        if grant == Grant::Yes && self.gate.screenings.awaits(&said.tx_id, consent) {
            return Ok(Some(PolicyRuling {
                result: "hold".into(),
                message: "this node is checking the payment".into(),
                enforced: true,
                ..PolicyRuling::default()
            }));
        }
        // A replacement or a finding needs a person even if the hold names only programs.
        if is_enforced
            && self.gate.screenings.hold(&said.tx_id, consent).is_none()
            && !self.is_replacement(&said.tx_id)
            && self.lacks_reviewer(&said.tx_id, &before).is_none()
            && self
                .repeated_give_up(&said.tx_id, &self.state.action(&said.tx_id, &said.value))
                .is_none()
            && self.ignores(now.wall_ms, said, consent, &client)
        {
            *consent = before;
        }
        self.report_ruling("approval", &said.tx_id, &said.value, client, ruling.clone());
        match grant {
            Grant::From(_) | Grant::Doubted | Grant::Wanting if is_enforced => Ok(Some(ruling)),
            Grant::No | Grant::Never if is_enforced => Err(Reject::Policy {
                reason: reasons::POLICY_REFUSED,
                why: ruling.message,
            }),
            _ => Ok(None),
        }
    }
}
