//! Translates ids, values, keys and statements into the terms of `spec/Cluster.tla`.

use std::collections::BTreeMap;

use quorate_ethereum_rules::Call;
use quorate_protocol::ballot::{Ballot, state_name};
use quorate_protocol::proof::rules_value;
use quorate_protocol::statement::{
    AbortBody, DecisionBody, EndingBody, Header, ObservationBody, ReportBody, RequestBody,
    VoteBody, parse,
};
use quorate_protocol::wire::{ChainOutcome, DissentPolicy, EndingAct, RequestAct, Reservation};
use quorate_protocol::{Domain, NodeId, Rules, RulesDigest, TxId, Value};
use quorate_testkit::NOW;

use crate::Fallible;
use crate::module::{Table, list};

/// TLC has 32-bit integers, and the difference between two times must fit into one.
const FURTHEST_MS: i128 = 1_000_000_000;

pub(crate) fn time(time_ms: u64) -> i128 {
    (i128::from(time_ms) - i128::from(NOW)).clamp(-FURTHEST_MS, FURTHEST_MS)
}

pub(crate) fn boolean(it: bool) -> &'static str {
    if it { "TRUE" } else { "FALSE" }
}

pub(crate) fn outcome(it: ChainOutcome) -> &'static str {
    it.as_str_name().trim_start_matches("CHAIN_OUTCOME_")
}

pub(crate) fn id(tx_id: &TxId) -> String {
    if let Some((epoch, number)) = tx_id.rules_change() {
        return format!("ChangeId(\"rules:{epoch}\", {number})");
    }
    let number = tx_id.tried_for().and(tx_id.as_str().split(':').nth(1));
    format!("Id(\"{}\", {})", tx_id.user_id(), number.unwrap_or("1"))
}

/// The names that one run has given out.
#[derive(Default)]
pub(crate) struct Terms {
    values: Table,
    keys: BTreeMap<NodeId, Table>,
    pub(crate) documents: BTreeMap<RulesDigest, Rules>,
    pub(crate) first_nonce: u64,
}

impl Terms {
    fn name(&mut self, value: &Value) -> String {
        format!("\"v{}\"", self.values.index(format!("{value:?}")))
    }

    pub(crate) fn digest(&mut self, digest: RulesDigest) -> String {
        self.name(&rules_value(digest))
    }

    pub(crate) fn value(&mut self, value: &Value) -> Fallible<String> {
        if let Ok(mut call) = Call::read(value)
            && let Some(again) = call.again.take()
        {
            let what = self.name(&Value::data(&call.to_value())?);
            return Ok(format!("Value({what}, \"{again}\")"));
        }
        if let Some(Ok(mut batch)) = quorate_ethereum_rules::Batch::read(value)
            && let Some(again) = batch.again.take()
        {
            let what = self.name(&Value::data(&batch.to_value())?);
            return Ok(format!("Value({what}, \"{again}\")"));
        }
        Ok(format!("Value({}, \"\")", self.name(value)))
    }

    pub(crate) fn rules(&self, digest: RulesDigest) -> Fallible<&Rules> {
        Ok(self
            .documents
            .get(&digest)
            .ok_or("a statement names unknown rules")?)
    }

    /// A trustee with new keys is a new trustee, so the name ends with the number of its keys.
    pub(crate) fn trustee(&mut self, rules: RulesDigest, node_id: &NodeId) -> Fallible<String> {
        let member = self.rules(rules)?.member(node_id);
        let key = member
            .ok_or_else(|| format!("{node_id} is not a member"))?
            .peer_id
            .to_string();
        let number = self.keys.entry(node_id.clone()).or_default().index(key);
        Ok(format!("\"{node_id}.{number}\""))
    }

    pub(crate) fn signer(&mut self, header: &Header) -> Fallible<String> {
        self.trustee(header.rules_digest, &header.node_id)
    }

    pub(crate) fn document(&mut self, rules: &Rules, members: &[String]) -> String {
        format!(
            "{} :> [members |-> {{{}}}, t |-> {}, outvote |-> {}, lifetime |-> {}]",
            self.digest(rules.digest()),
            list(members),
            rules.threshold(),
            boolean(rules.dissent() == DissentPolicy::Outvote),
            rules.vote_lifetime_ms()
        )
    }

    pub(crate) fn nonce(&self, nonce: u64) -> i128 {
        i128::from(nonce) - i128::from(self.first_nonce)
    }

    fn reserved(&self, reservation: Option<&Reservation>) -> i128 {
        reservation.map_or(-1, |it| self.nonce(it.nonce))
    }

    /// The fields of an engine's ballot that are compared with those of the specification.
    pub(crate) fn view(&self, ballot: &Ballot) -> String {
        let ending = match ballot.promised_by.is_empty() {
            false => "ENDED",
            true if ballot.awaits_promises() => "ABORTED",
            true => "",
        };
        format!(
            "[id |-> {}, state |-> {:?}, nonce |-> {}, round |-> {}, ending |-> {ending:?}]",
            id(&ballot.tx_id),
            state_name(ballot.state),
            self.reserved(ballot.reservation.as_ref()),
            ballot.round
        )
    }

    pub(crate) fn vote(&mut self, header: &Header, vote: &VoteBody) -> Fallible<String> {
        let choice = match vote.choice.value() {
            Some(value) => self.value(value)?,
            None => "Abstention".into(),
        };
        let (id, rules) = (id(&vote.tx_id), self.digest(header.rules_digest));
        Ok(format!(
            "Vote({id}, {rules}, {choice}, {})",
            time(vote.time_ms)
        ))
    }

    pub(crate) fn request(
        &mut self,
        tx_id: &TxId,
        value: &Value,
        expires_ms: u64,
    ) -> Fallible<String> {
        Ok(format!(
            "Request(\"{tx_id}\", {}, {})",
            self.value(value)?,
            time(expires_ms)
        ))
    }

    /// Returns `None` if the statement makes or cancels a request instead of answering one.
    pub(crate) fn answer(&mut self, said: &RequestBody) -> Fallible<Option<String>> {
        let request = self.request(&said.tx_id, &said.value, said.expires_ms)?;
        let approves = boolean(said.act == RequestAct::Approve);
        let answer = format!("Answer({request}, {approves}, {})", time(said.counter));
        Ok(said.is_answer().then_some(answer))
    }

    fn observation(&self, seen: &ObservationBody) -> String {
        let (id, nonce) = (id(&seen.tx_id), self.nonce(seen.nonce));
        format!(
            "Observation({id}, {nonce}, {}, {:?})",
            seen.round,
            outcome(seen.outcome)
        )
    }

    /// The decisions, aborts, observations, answers and promises in the bytes that a node signs.
    pub(crate) fn statements(&mut self, domain: Domain, bytes: &[u8]) -> Fallible<Vec<String>> {
        Ok(match domain {
            Domain::Decision => {
                let (header, it) = parse::<DecisionBody>(bytes)?;
                let (rules, value) = (self.digest(header.rules_digest), self.value(&it.value)?);
                let nonce = self.reserved(it.reservation.as_ref());
                vec![format!(
                    "Decision({}, {rules}, {value}, {nonce})",
                    id(&it.tx_id)
                )]
            }
            Domain::Abort => {
                let (header, it) = parse::<AbortBody>(bytes)?;
                let rules = self.digest(header.rules_digest);
                let state = it.reason.as_str_name().replace("ABORT_REASON", "ABORTED");
                vec![format!("Abort({}, {rules}, {state:?})", id(&it.tx_id))]
            }
            Domain::Observation => vec![self.observation(&parse(bytes)?.1)],
            Domain::Report => {
                let all = parse::<ReportBody>(bytes)?.1.observations;
                all.iter().map(|seen| self.observation(seen)).collect()
            }
            Domain::Request => Vec::from_iter(self.answer(&parse(bytes)?.1)?),
            Domain::Ending => {
                let (header, it) = parse::<EndingBody>(bytes)?;
                let rules = self.digest(header.rules_digest);
                let promise = format!("Promise(\"{}\", {rules})", it.tx_id);
                Vec::from_iter((it.act == EndingAct::Promise).then_some(promise))
            }
            _ => Vec::new(),
        })
    }
}
