//! The binary encoding of a state and its ballots in snapshots. Fields are written in order,
//! numbers and messages use the protobuf encoding, and a digest at the end detects damage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use litemap::LiteMap;
use prost::Message as _;
use prost::encoding::{decode_varint, encode_varint};

use super::attempts::{Attempts, Proposer};
use super::ballots::{Alarms, Ballots};
use super::clocks::{Clocks, HeadStamp};
use super::collected::Remains;
use super::custody::{Custody, StoreKind, Wish};
use super::endings::{Endings, Promising};
use super::holders::{HeldChange, Holders};
use super::requests::Requests;
use super::{Ban, LogState, MemberState, Proposal};
use crate::ballot::{Ballot, Lease, RecordedReport, RecordedVote, Violation, is_final};
use crate::chain_key::ChainAddress;
use crate::choice::Value;
use crate::ids::{NodeId, RulesDigest, TxId, TxMap};
use crate::proof::verify_rules;
use crate::request::{Answer, Release, Request, Requested};
use crate::rules::Rules;
use crate::rules::attempt::{Attempt, Built, Draft};
use crate::segment::Head;
use crate::statement::{Body, ObservationBody, Signed, parse};
use crate::verifier::{Domain, PublicKey, Verifier};
use crate::wire;

/// Change this tag whenever a list of fields below changes. No migration is needed, because a node
/// that cannot read its snapshot replays its segments.
const FORMAT: &[u8] = b"quorate.snapshot.v11\0";

fn digest(bytes: &[u8]) -> [u8; 32] {
    blake3::Hasher::new()
        .update(bytes)
        .update(FORMAT)
        .finalize()
        .into()
}

pub(super) fn seal(value: &impl Stored) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(4_096);
    value.put(&mut bytes);
    bytes.extend(digest(&bytes));
    bytes
}

pub(super) fn unseal<T: Stored>(sealed: &[u8], rules: &Arc<Rules>) -> Option<T> {
    let (bytes, found) = sealed.split_last_chunk()?;
    let rules = rules.clone();
    if *found != digest(bytes) {
        return None;
    }
    T::take(&mut Input { bytes, rules })
}

pub(super) struct Input<'a> {
    bytes: &'a [u8],
    rules: Arc<Rules>,
}

pub(super) trait Stored: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn take(input: &mut Input<'_>) -> Option<Self>;
}

impl Stored for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        encode_varint(*self, out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        decode_varint(&mut input.bytes).ok()
    }
}

impl Stored for Vec<u8> {
    fn put(&self, out: &mut Vec<u8>) {
        self.len().put(out);
        out.extend(self);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        let len = usize::take(input)?;
        input.bytes.split_off(..len).map(<[u8]>::to_vec)
    }
}

impl<A: Stored, B: Stored> Stored for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        let (first, second) = self;
        first.put(out);
        second.put(out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        Some((A::take(input)?, B::take(input)?))
    }
}

impl Stored for std::ops::Range<u64> {
    fn put(&self, out: &mut Vec<u8>) {
        self.start.put(out);
        self.end.put(out);
    }

    fn take(input: &mut Input<'_>) -> Option<Self> {
        let start = u64::take(input)?;
        let end = u64::take(input)?;
        Some(start..end)
    }
}

impl<T: Stored> Stored for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        match bool::take(input)? {
            true => T::take(input).map(Some),
            false => Some(None),
        }
    }
}

impl Stored for Arc<Ballot> {
    fn put(&self, out: &mut Vec<u8>) {
        Ballot::put(self, out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        Ballot::take(input).map(Arc::new)
    }
}

impl Stored for Arc<Requested> {
    fn put(&self, out: &mut Vec<u8>) {
        Requested::put(self, out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        Requested::take(input).map(Arc::new)
    }
}

impl Stored for Alarms {
    fn put(&self, out: &mut Vec<u8>) {
        self.of.put(out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        let mut alarms = Self::default();
        for (tx_id, at_ms) in BTreeMap::<TxId, u64>::take(input)? {
            alarms.set(&tx_id, Some(at_ms));
        }
        Some(alarms)
    }
}

impl Stored for Arc<Rules> {
    fn put(&self, out: &mut Vec<u8>) {
        self.digest().0.put(out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        let digest = RulesDigest(Stored::take(input)?);
        input.rules.find(&digest).cloned()
    }
}

/// Accepts every signature. It is used only for data that was verified before it was stored.
struct Verified;

impl Verifier for Verified {
    fn verify(&self, _: &PublicKey, _: Domain, _: &[u8], _: &[u8]) -> bool {
        true
    }
    fn is_sound_key(&self, _: &PublicKey) -> bool {
        true
    }
    fn approves(&self, _: &ChainAddress, _: &[u8], _: &[u8]) -> bool {
        true
    }
}

/// A state preceded by its rules documents, to which all other fields refer by digest.
pub(super) struct WithRules(pub(super) LogState);

impl Stored for WithRules {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.rules.file().put(out);
        self.0.put(out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        let wire::RulesFile { links, handovers } = Stored::take(input)?;
        input.rules = verify_rules(
            &wire::RulesChain { links },
            &input.rules.cluster_id(),
            input.rules.chains(),
            &Verified,
        )
        .ok()?
        .pop()?
        .with_handovers(&handovers)?;
        LogState::take(input).map(Self)
    }
}

impl Stored for Proposal {
    fn put(&self, out: &mut Vec<u8>) {
        self.rules.link().document.put(out);
        self.tx_id.put(out);
        self.time_ms.put(out);
        self.observations.put(out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        let document = Vec::<u8>::take(input)?;
        Some(Self {
            rules: Arc::new(input.rules.successor(&document, &Verified).ok()?),
            tx_id: Stored::take(input)?,
            time_ms: Stored::take(input)?,
            observations: Stored::take(input)?,
        })
    }
}

/// It was verified before it was stored.
impl<B: Body> Stored for Signed<B> {
    fn put(&self, out: &mut Vec<u8>) {
        self.signed.put(out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        let signed = wire::SignedStatement::take(input)?;
        let (header, body) = parse(&signed.statement).ok()?;
        Some(Self {
            node_id: header.node_id,
            body,
            signed,
        })
    }
}

/// Valid only right after a snapshot, when the other fields have moved to the archive.
impl Stored for Ballots {
    fn put(&self, out: &mut Vec<u8>) {
        self.resident.put(out);
        self.archived.put(out);
        self.alarms.put(out);
    }
    fn take(input: &mut Input<'_>) -> Option<Self> {
        let mut ballots = Self::default();
        ballots.resident = Stored::take(input)?;
        ballots.archived = Stored::take(input)?;
        ballots.alarms = Stored::take(input)?;
        let unfinished = ballots
            .resident
            .values()
            .filter(|ballot| !is_final(ballot.state));
        ballots.unfinished = unfinished.map(|ballot| ballot.tx_id.clone()).collect();
        Some(ballots)
    }
}

/// Implements `Stored` for types that are converted to and from another type.
macro_rules! converted {
    ($($($type:ty),+ => $other:ty: |$value:ident| $there:expr, $back:expr;)+) => {$($(
        impl Stored for $type {
            fn put(&self, out: &mut Vec<u8>) {
                let $value = self;
                <$other>::put(&$there, out);
            }
            fn take(input: &mut Input<'_>) -> Option<Self> {
                let $value = <$other>::take(input)?;
                $back
            }
        }
    )+)+};
}

converted! {
    StoreKind => String: |store| store.to_string(), store.parse().ok();
    Arc<Attempt> => Attempt: |value| value, Some(Arc::new(value));
    Arc<wire::Attachment> => wire::Attachment: |value| value, Some(Arc::new(value));
    bool => u64: |flag| u64::from(*flag), Some(flag != 0);
    u32, usize => u64: |number| *number as u64, number.try_into().ok();
    [u8; 32] => Vec<u8>: |digest| digest.to_vec(), digest.try_into().ok();
    Value => wire::Choice: |value| value.into(), Self::try_from(&value).ok();
    wire::AccusationKind, wire::BallotState, wire::ChainOutcome, wire::RequestAct,
    wire::ViolationType
        => u32: |number| *number as u32, number.cast_signed().try_into().ok();
}

/// Implements `Stored` for types that are stored as length-delimited bytes, without copying them
/// first.
macro_rules! delimited {
    ($($($type:ty),+: |$value:ident, $out:ident| $there:expr, $back:expr;)+) => {$($(
        impl Stored for $type {
            fn put(&self, $out: &mut Vec<u8>) {
                let $value = self;
                $there;
            }
            fn take(input: &mut Input<'_>) -> Option<Self> {
                let $value = Vec::<u8>::take(input)?;
                $back
            }
        }
    )+)+};
}

fn put_text(text: &str, out: &mut Vec<u8>) {
    text.len().put(out);
    out.extend(text.as_bytes());
}

delimited! {
    String: |text, out| put_text(text, out), Self::from_utf8(text).ok();
    NodeId, TxId: |id, out| put_text(id.as_str(), out), Self::new(str::from_utf8(&id).ok()?).ok();
    wire::Attachment, wire::Ballot, wire::BanProof, wire::Choice, wire::DecisionProof,
    wire::Misbehaviour, wire::Reservation, wire::RulesFile, wire::SignedStatement, wire::StatePassed:
        |message, out| { message.encoded_len().put(out); message.encode_raw(out) },
        Self::decode(&*message).ok();
}

/// Collections: their length, then the parts of each item.
macro_rules! collections {
    ($([$($bounds:tt)+] $type:ty, $of:ty: $item:pat => $($part:ident),+;)+) => {$(
        impl<$($bounds)+> Stored for $type {
            fn put(&self, out: &mut Vec<u8>) {
                self.len().put(out);
                for $item in self.iter() {
                    $($part.put(out);)+
                }
            }
            fn take(input: &mut Input<'_>) -> Option<Self> {
                (0..usize::take(input)?).map(|_| <$of>::take(input)).collect()
            }
        }
    )+};
}

collections! {
    [T: Stored] Vec<T>, T: item => item;
    [T: Stored + Ord] BTreeSet<T>, T: item => item;
    [K: Stored + Ord, V: Stored] BTreeMap<K, V>, (K, V): (key, value) => key, value;
    [V: Stored] TxMap<V>, (TxId, V): (key, value) => key, value;
    [K: Stored + Ord, V: Stored] LiteMap<K, V>, (K, V): (key, value) => key, value;
}

/// Structures: the compiler refuses a list that lacks a field.
macro_rules! structures {
    ($($type:ident: $($field:ident),+;)+) => {$(
        impl Stored for $type {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)+
            }
            fn take(input: &mut Input<'_>) -> Option<Self> {
                Some(Self { $($field: Stored::take(input)?),+ })
            }
        }
    )+};
}

structures! {
    LogState: rules, revision, time_ms, ballots, members, reservations, pardoned, pardoned_lies,
        head, clocks, ahead, proposals, changing, holders, custody, wishes, protocol, requests,
        last_collected, attempts, endings;
    Endings: give_ups, counts, promising;
    Promising: ballot, segment, promised_by;
    Attempts: all, proposers, start_nonce, lost_nonce, spent, lowest_paid;
    Proposer: number, used, last_ms;
    Attempt: draft, built, by, rules, cancelled, is_handover, segment, time_ms, signatures;
    Draft: nonces, parameters;
    Built: id, parent, fee, transaction;
    Requests: by_id, alarms, counts, attached, cancelled;
    Requested: all, counters, release;
    Request: digest, value, memo, by, opened_ms, expires_ms, answers, needs_fresh_id, tries, lapses,
        retry_ms, attachment, is_cancelled, was_declined_at_change;
    Answer: act, reason, has_approved;
    Release: digest, ballot, value, segment;
    Custody: store, base;
    Wish: time_ms, store;
    Remains: view, ballot;
    Head: number, digest;
    Holders: subject, recent, members;
    HeldChange: tx_id, reservations;
    Clocks: heads, moved;
    HeadStamp: number, time_ms;
    MemberState: ban, reputation, generation, total_votes, latest_vote_ms, violations, absences,
        unstarted, accusations, further_accusations, boot, protocol;
    Ban: kind, since_ms, proof;
    Ballot: tx_id, rules, state, since_ms, opened_ms, revision, reason, path, votes, second_votes,
        struck, value, reservation, certificate, aborts, observed, round, reports, given_up,
        cancellation, superseded, lease, roll_called, silent, violations, requested, closers,
        has_last_nonce, attachment, given_up_by, promised_by, cancelled_by;
    RecordedVote: vote, time_ms, late;
    RecordedReport: time_ms, seen;
    Violation: node_id, kind, detected_ms, misbehaviour;
    Lease: holder, until_ms;
    ObservationBody: tx_id, account, nonce, outcome, tx_hash, block_number, block_hash, round;
}
