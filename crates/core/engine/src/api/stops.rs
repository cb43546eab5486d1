//! What the journal keeps of declines and withdrawals.
//!
//! A *stop* is one caller's decline, withdrawal or cancellation. Only that caller or an overrule ends
//! it. A *veto* is wider: after any stop, and after a doubt of the node itself, the trustee approves
//! only while a person does.

use quorate_protocol::wire::{RequestAct, Stop};

use super::{Approver, Consent, is_program};

/// The memo of a withdrawal that no caller has asked for. After a lost disk, it tells the node that
/// no colleague has stopped the request. It is in replicated logs, so it must not change.
pub const NODE_WITHDRAWAL: &str = "by the node";

/// The id of a stop that a release before 0.3.0 has stored. Newer ids are greater.
const OLD_STOP_ID: u64 = 1;

/// A caller's stop.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct KeptStop {
    #[prost(message, required, tag = "1")]
    pub(crate) stop: Stop,
    /// The approval that has ended it. A pause or a revocation brings the stop back, because that
    /// approval may have come from a thief.
    #[prost(message, optional, tag = "2")]
    pub(crate) ended_by: Option<Approver>,
}

/// The veto of a request that has ended. The journal stores it in protobuf's encoding. The default
/// is a withdrawal by an unknown caller.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Veto {
    /// Who had declined. Only releases before 0.3.0 write it.
    #[prost(string, optional, tag = "1")]
    pub(crate) old_decliner: Option<String>,
    #[prost(string, tag = "2")]
    pub(crate) old_reason: String,
    #[prost(message, repeated, tag = "3")]
    pub(crate) stops: Vec<Stop>,
    #[prost(string, optional, tag = "4")]
    pub(crate) doubt: Option<String>,
}

/// The declines of a trustee's clients under one id, whatever the values. The journal stores them in
/// protobuf's encoding.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IdDeclines {
    /// Each caller's latest decline of each value.
    #[prost(message, repeated, tag = "1")]
    pub all: Vec<IdDecline>,
}

/// One client's decline of one value.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct IdDecline {
    /// The digest of the declined request.
    #[prost(bytes = "vec", tag = "1")]
    pub digest: Vec<u8>,
    /// The client's name. It is empty if the node has lost the name.
    #[prost(string, tag = "2")]
    pub caller: String,
    /// The client's reason.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// The name of the account, if it is another one.
    #[prost(string, tag = "4")]
    pub account: String,
}

impl IdDecline {
    /// Says who has declined, and why.
    pub fn words(&self) -> String {
        let who = match self.caller.as_str() {
            "" => "somebody at this trustee",
            caller => caller,
        };
        let what = match self.account.as_str() {
            "" => "another value under this id".to_owned(),
            account => format!("this id on the account {account}"),
        };
        match self.reason.as_str() {
            "" => format!("{who} has declined {what}"),
            reason => format!("{who} has declined {what} (\"{reason}\")"),
        }
    }
}

/// Whether a stop also covers later requests for the same id and value. A callback is asked about
/// each new request, and a cancellation only ends its own.
fn lasts(stop: &Stop) -> bool {
    !is_program(&stop.caller) && stop.act() != RequestAct::Cancel
}

/// The stop that a release before 0.3.0 has stored. It did not record who had withdrawn.
fn old_stop(decliner: Option<String>, reason: String) -> Stop {
    match decliner {
        Some(caller) => Stop {
            id: OLD_STOP_ID,
            caller,
            act: RequestAct::Decline.into(),
            reason,
        },
        None => Stop {
            id: OLD_STOP_ID,
            act: RequestAct::Withdraw.into(),
            ..Stop::default()
        },
    }
}

impl Consent {
    /// Converts the veto that a release before 0.3.0 has stored.
    pub(crate) fn upgrade(&mut self) {
        let decliner = self.old_decliner.take();
        let reason = std::mem::take(&mut self.old_reason);
        if !std::mem::take(&mut self.old_veto) {
            return;
        }
        if decliner.is_some() || self.doubt.is_none() {
            let mut approvers = self.approvers.iter();
            self.stops.push(KeptStop {
                stop: old_stop(decliner, reason),
                ended_by: approvers
                    .find(|approver| !is_program(&approver.name))
                    .cloned(),
            });
        }
    }

    /// Completes an old stop with the decline that the replicated log shows. Releases before 0.2.0
    /// stored no reason, and some did not store that the stop was a decline.
    pub(crate) fn complete_old_decline(&mut self, reason: &str) {
        if let [KeptStop { stop, .. }] = &mut self.stops[..]
            && stop.id == OLD_STOP_ID
            && stop.reason.is_empty()
        {
            stop.set_act(RequestAct::Decline);
            stop.reason = reason.to_owned();
        }
    }

    /// The stops that nobody has ended. While there is one, the request has no approvers.
    pub(crate) fn standing_stops(&self) -> impl DoubleEndedIterator<Item = &Stop> {
        let standing = self.stops.iter().filter(|kept| kept.ended_by.is_none());
        standing.map(|kept| &kept.stop)
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.standing_stops().next().is_some()
    }

    /// The latest standing stop with this act.
    pub(crate) fn latest_stop(&self, act: RequestAct) -> Option<&Stop> {
        self.standing_stops().rfind(|stop| stop.act() == act)
    }

    pub(crate) fn is_vetoed(&self) -> bool {
        !self.stops.is_empty() || self.doubt.is_some()
    }

    pub(crate) fn has_person(&self) -> bool {
        self.approvers
            .iter()
            .any(|approver| !is_program(&approver.name))
    }

    pub(crate) fn has_watcher(&self) -> bool {
        self.approvers
            .iter()
            .any(|approver| approver.name.starts_with("watcher:"))
    }

    /// Whether there is a veto, and no person has approved since.
    pub(crate) fn needs_person(&self) -> bool {
        self.is_vetoed() && !self.has_person()
    }

    /// Adds a stop, which drops all approvals and replaces the same caller's earlier stop.
    pub(crate) fn add_stop(&mut self, mut stop: Stop) {
        // An overrule names ids, so a new id keeps a repeated overrule from ending a later stop.
        let last_id = self.stops.iter().map(|kept| kept.stop.id).max();
        stop.id = stop.id.max(last_id.unwrap_or(0).saturating_add(1));
        self.stops
            .retain(|kept| kept.stop.caller != stop.caller || lasts(&kept.stop) != lasts(&stop));
        self.stops.push(KeptStop {
            stop,
            ended_by: None,
        });
        self.approvers = Vec::new();
        self.overruled = false;
    }

    /// Lets an approval end the standing stops that `ends` selects.
    pub(crate) fn end_stops(&mut self, by: &Approver, ends: impl Fn(&Stop) -> bool) {
        for kept in self.stops.iter_mut().filter(|kept| ends(&kept.stop)) {
            kept.ended_by.get_or_insert_with(|| by.clone());
        }
    }

    /// Brings back the stops that were ended by an approval which `is_void` selects.
    pub(crate) fn revive_stops(&mut self, is_void: impl Fn(&Approver) -> bool) {
        for kept in &mut self.stops {
            kept.ended_by.take_if(|approver| is_void(approver));
        }
        if self.is_stopped() {
            self.approvers = Vec::new();
        }
    }

    /// Sets a veto that any person's approval ends.
    pub(crate) fn leave_to_person(&mut self, doubt: &str) {
        self.approvers = Vec::new();
        self.overruled = false;
        self.doubt = Some(doubt.to_owned());
    }

    /// Why the node has left the request to a person, until a person answers.
    pub(crate) fn open_doubt(&self) -> Option<&str> {
        if self.has_person() || self.is_stopped() {
            return None;
        }
        self.doubt.as_deref()
    }

    /// What outlasts the request. Nothing does if the trustee has approved since the veto.
    pub(crate) fn lasting_veto(&self) -> Option<Veto> {
        if self.overruled && self.has_person() {
            return None;
        }
        let stops = self.stops.iter().map(|kept| &kept.stop);
        let stops = Vec::from_iter(stops.filter(|stop| lasts(stop)).cloned());
        if stops.is_empty() && self.doubt.is_none() {
            return None;
        }
        Some(Veto {
            stops,
            doubt: self.doubt.clone(),
            ..Veto::default()
        })
    }

    /// Takes over the veto of an earlier request for the same id and value.
    pub(crate) fn inherit(&mut self, veto: Veto) {
        if let Some(doubt) = &veto.doubt {
            self.leave_to_person(doubt);
        } else if veto.stops.is_empty() {
            self.add_stop(old_stop(veto.old_decliner, veto.old_reason));
        }
        for stop in veto.stops {
            self.add_stop(stop);
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn standing(consent: &Consent) -> Vec<(&str, RequestAct, &str)> {
        consent
            .standing_stops()
            .map(|stop| (&*stop.caller, stop.act(), &*stop.reason))
            .collect()
    }

    fn upgraded(stored: &[u8]) -> Consent {
        let mut consent = Consent::decode(stored).unwrap();
        consent.upgrade();
        consent
    }

    #[test]
    fn the_vetoes_of_release_0_2_0_become_stops() {
        let decline = [("ann", RequestAct::Decline, "fraud")];
        assert_eq!(
            standing(&upgraded(b"\x28\x01\x3a\x03ann\x42\x05fraud")),
            decline
        );
        assert_eq!(
            standing(&upgraded(b"\x28\x01")),
            [("", RequestAct::Withdraw, "")]
        );

        let approved_since = upgraded(b"\x22\x05\x0a\x03ben\x28\x01\x3a\x03ann\x48\x01");
        assert!(!approved_since.is_stopped() && !approved_since.needs_person());
        let doubted = upgraded(b"\x28\x01\x52\x03why");
        assert!(!doubted.is_stopped() && doubted.needs_person());

        let mut repeated = Consent::default();
        repeated.inherit(Veto::decode(&b"\x0a\x03ann\x12\x05fraud"[..]).unwrap());
        assert_eq!(standing(&repeated), decline);
    }
}
