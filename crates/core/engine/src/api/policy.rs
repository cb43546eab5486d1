//! What the engine is told about its trustee's policy, and what it stores and reports for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::message::Message;
use quorate_protocol::payment::Token;
use quorate_protocol::wire::{Paused, PolicyRuling, Stop};
use quorate_protocol::{TxId, Value};

use super::{HeldToken, KeptStop, Loss, Stopwatch, Surcharge};
use crate::policy::Policy;
use crate::signals::Known;

/// What the node has read from its trustee's files.
#[derive(Clone, Debug, PartialEq)]
pub struct LoadedPolicy {
    /// The policy, if there is one. An error means that the node needs a policy and has no valid
    /// one, so that it must refuse everything.
    pub policy: Result<Option<Arc<Policy>>, String>,
    /// The addresses in those files.
    pub known: Arc<Known>,
    /// The tokens in which the node must approve and vote for nothing.
    pub held_tokens: Vec<HeldToken>,
}

impl Default for LoadedPolicy {
    fn default() -> Self {
        Self {
            policy: Ok(None),
            known: Arc::default(),
            held_tokens: Vec::new(),
        }
    }
}

/// Which TLS certificates of the trustee's clients are still good.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trust {
    /// A fingerprint of the key of each CA that certifies the clients.
    pub authorities: Vec<u64>,
    /// The serial numbers that those CAs have revoked, each with the time of its revocation.
    pub revoked: BTreeMap<Vec<u8>, u64>,
}

/// Whether the account can pay a released request. Amounts are in the asset's smallest unit.
#[derive(Clone, Debug, PartialEq)]
pub enum Funding {
    /// It can.
    Covered {
        /// Whether this node was about to vote. Otherwise the balance is read again when it is.
        is_due: bool,
    },
    /// It has too little.
    Short {
        /// The asset.
        token: Token,
        /// What the request needs.
        units: u128,
        /// What the account has.
        balance: u128,
        /// What earlier payments need.
        taken: u128,
    },
    /// The balance could not be read, or a batch could not be simulated, for this reason.
    Unknown(String),
    /// The simulation of a batch speaks against it, for this reason.
    Fails(String),
}

/// A client that makes or answers a request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Caller {
    /// The name in its TLS certificate, or the name of a watcher or a callback.
    pub name: String,
    /// The serial number of its TLS certificate, if it has one.
    pub serial: Vec<u8>,
    /// Whether its approval must be refused if this trustee has declined the request.
    pub keeps_decline: bool,
    /// The ids of the colleagues' stops that it has seen, and that its approval overrules.
    pub overrules: Vec<u64>,
    /// How many declines of other values under the same id a person has read in the review.
    pub seen_declines: usize,
    /// The number of the passkey whose assertion the node has verified for this approval, or 0.
    pub passkey: u64,
    /// When its call began to wait, on the node's wall clock. It is `None` if the call cannot wait.
    pub asked_ms: Option<u64>,
}

impl From<&str> for Caller {
    fn from(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }
}

/// What the journal holds for the policy.
#[derive(Clone, Debug, Default)]
pub struct PolicyRecords {
    /// From [`super::Record::Pause`].
    pub paused: Option<Paused>,
    /// From [`super::Record::Stopwatch`].
    pub stopwatch: Option<Stopwatch>,
    /// From [`super::Record::Consents`].
    pub consents: BTreeMap<TxId, Consents>,
    /// From [`super::Record::GiveUp`].
    pub give_ups: BTreeSet<TxId>,
    /// From [`super::Record::GiveUpForGood`].
    pub give_ups_for_good: BTreeSet<TxId>,
    /// From [`super::Record::Learned`].
    pub learned: BTreeMap<u64, u64>,
    /// From [`super::Record::Surcharge`].
    pub surcharges: BTreeMap<Vec<u8>, Surcharge>,
    /// From [`super::Record::Loss`].
    pub loss: Option<Loss>,
    /// From [`super::Record::Quarantine`].
    pub quarantine: Option<u64>,
    /// When a release before 0.3.0 last found the journal lost or out of date.
    pub outdated_ms: Option<u64>,
}

/// What a node's findings mean for an approval without a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Screening {
    /// No finding holds it.
    Passed,
    /// No finding holds it, but the chain has not answered. The node asks again before it votes.
    Unchecked,
    /// This finding holds it.
    Held(Message),
    /// Its simulation fails for this reason. It is approved once the simulation passes.
    Failing(String),
}

/// The node's assessment of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScreenedRequest {
    /// The request's id.
    pub tx_id: TxId,
    /// The request's digest.
    pub digest: Vec<u8>,
    /// What the findings mean.
    pub screening: Screening,
}

/// The person who has made a request through this node.
#[derive(Clone, Copy, Debug)]
pub struct RequestMaker<'a> {
    /// The request's digest.
    pub digest: &'a [u8],
    /// When the request expires, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// The person's name.
    pub name: &'a str,
}

/// The clients of this trustee that approve a request.
#[derive(Clone, Debug)]
pub struct RequestApprovers<'a> {
    /// The request's digest.
    pub digest: &'a [u8],
    /// When the request expires, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// The names of the clients, oldest approval first.
    pub names: Vec<&'a str>,
}

/// What this trustee's own clients have said about the requests for one transaction id. The
/// journal stores it in protobuf's encoding.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Consents {
    /// The counter of this node's latest answer. A higher counter in the replicated log shows that
    /// this record is out of date.
    #[prost(uint64, tag = "1")]
    pub(crate) counter: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) each: Vec<Consent>,
}

impl Consents {
    /// The maker of each request that was made through this node.
    pub fn makers(&self) -> impl Iterator<Item = RequestMaker<'_>> {
        self.each.iter().filter_map(|consent| {
            Some(RequestMaker {
                digest: &consent.digest,
                expires_ms: consent.expires_ms,
                name: consent.maker.as_deref()?,
            })
        })
    }

    /// The approvers of each request. A request is left out if the absence of approvers says
    /// nothing, as after a pause.
    pub fn approvers(&self) -> impl Iterator<Item = RequestApprovers<'_>> {
        let is_known = |consent: &&Consent| {
            !consent.approvers.is_empty() || consent.is_vetoed() || !consent.revoked.is_empty()
        };
        let known = self.each.iter().filter(is_known);
        known.map(|consent| RequestApprovers {
            digest: &consent.digest,
            expires_ms: consent.expires_ms,
            names: consent
                .approvers
                .iter()
                .map(|approver| &*approver.name)
                .collect(),
        })
    }
}

/// What this trustee's own people have said about an open request, and who is still missing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Staff {
    /// The person who made the request through this node.
    pub maker: Option<String>,
    /// The clients that approve, oldest first.
    pub approvers: Vec<String>,
    /// The client whose decline is in force.
    pub decliner: Option<String>,
    /// The stops that are in force, oldest first.
    pub stops: Vec<Stop>,
    /// Whether the replicated log does not show those stops yet.
    pub is_unpublished: bool,
    /// Whether the node had voted in the current try before those stops.
    pub has_voted: bool,
    /// How many more approvals the strictest hold needs.
    pub needed: usize,
    /// The named approvers of that hold whose approvals would count.
    pub awaited: Vec<String>,
    /// Whether that hold needs passkeys.
    pub needs_passkeys: bool,
    /// The clients whose approvals no longer count.
    pub revoked: Vec<String>,
}

/// The part of [`Consents`] for one request.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Consent {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) digest: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(crate) expires_ms: u64,
    /// The person who made the request through this node.
    #[prost(string, optional, tag = "3")]
    pub(crate) maker: Option<String>,
    /// The clients that approve, oldest first.
    #[prost(message, repeated, tag = "4")]
    pub(crate) approvers: Vec<Approver>,
    /// Whether a client had declined or withdrawn. Only releases before 0.3.0 write it.
    #[prost(bool, tag = "5")]
    pub(crate) old_veto: bool,
    /// The clients whose approvals were dropped, because their TLS certificates were revoked or
    /// their passkeys were removed.
    #[prost(string, repeated, tag = "6")]
    pub(crate) revoked: Vec<String>,
    /// With `old_veto`, the client that had declined. It is absent for a withdrawal.
    #[prost(string, optional, tag = "7")]
    pub(crate) old_decliner: Option<String>,
    /// The reason for that decline.
    #[prost(string, tag = "8")]
    pub(crate) old_reason: String,
    /// The trustee has approved since the veto. The veto returns if its people's approvals are dropped.
    #[prost(bool, tag = "9")]
    pub(crate) overruled: bool,
    /// Why the node itself has left the request to a person. That is not a colleague's stop.
    #[prost(string, optional, tag = "10")]
    pub(crate) doubt: Option<String>,
    /// The request was made through this node, but the journal has lost its maker.
    #[prost(bool, tag = "11")]
    pub(crate) lacks_maker: bool,
    /// The latest stop of each caller, oldest first.
    #[prost(message, repeated, tag = "12")]
    pub(crate) stops: Vec<KeptStop>,
    /// Whether the requester was removed, or its keys were replaced while this trustee was paused.
    #[prost(bool, tag = "13")]
    pub(crate) requester_left: bool,
    /// The revision of the [`super::Record::Declined`] that this record already takes into account.
    #[prost(uint64, tag = "14")]
    pub(crate) declined_revision: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Approver {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(uint64, tag = "2")]
    pub(crate) time_ms: u64,
    /// See [`Caller::serial`]. Releases before protocol 9 did not store it.
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) serial: Vec<u8>,
    /// [`Trust::authorities`] at the time of the approval. One of them has certified the client.
    #[prost(fixed64, repeated, tag = "4")]
    pub(crate) authorities: Vec<u64>,
    /// See [`Caller::passkey`].
    #[prost(fixed64, tag = "5")]
    pub(crate) passkey: u64,
    /// What the [`Stopwatch`] showed at the approval. Releases before 0.3.0 did not store it.
    #[prost(uint64, optional, tag = "6")]
    pub(crate) stopwatch_ms: Option<u64>,
}

impl Approver {
    /// The stopwatch's reading from which a delay counts.
    pub(crate) fn began_ms(&self) -> u64 {
        self.stopwatch_ms.unwrap_or(self.time_ms)
    }
}

/// Watchers and callbacks have a colon in their names, which no TLS certificate's name has.
pub(crate) fn is_program(client: &str) -> bool {
    client.contains(':')
}

/// One result of the policy, for the audit record.
#[derive(Clone, Debug, PartialEq)]
pub struct Ruled {
    /// The transaction.
    pub tx_id: TxId,
    /// The value.
    pub value: Value,
    /// What was asked: `request`, `approval` or `vote`.
    pub occasion: &'static str,
    /// The names of the clients that asked, with commas between them.
    pub client: String,
    /// The result.
    pub ruling: PolicyRuling,
}
