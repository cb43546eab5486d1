//! This liar sends fabricated evidence against honest trustees, to peers and to the replicated log.
//! It presents one vote twice, votes of two trustees or two transactions as a double vote,
//! majorities that are too small or repeat a voter, and a second vote that it signs itself.
//!
//! It also requests bans with real statements that do not justify them: against a dissenter before
//! the ballot has made its own move, and against a trustee whose two choices are so far apart that
//! it may have lost its disk in between.
//!
//! Expected result: no honest trustee is convicted. If all signatures are valid, the evidence
//! counts only as the votes in it. If the liar forged a signature, it is accused and banned
//! (INVALID_SIGNATURE). The log rejects every ban that is unproven or that would come before the
//! ballot's own move.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::statement::{VoteBody, parse};
use quorate_protocol::wire::{
    self, Misbehaviour, SignedStatement, board_event::Event, frame, misbehaviour::Kind,
};
use quorate_protocol::{Choice, NodeId, TxId, Value};
use quorate_testkit::ops;

use super::{Budget, Cue, Liar, Lie, Stage, another, batch, told};

/// Votes of others that it keeps to make evidence of.
const MOST_KEPT: usize = 256;

/// The liar that turns other trustees' votes into false evidence.
#[derive(Debug, Default)]
pub(super) struct FalseWitness {
    /// By transaction and voter, each the first.
    votes: BTreeMap<(TxId, NodeId), (Choice, SignedStatement)>,
    /// Another choice of a voter.
    others: BTreeMap<(TxId, NodeId), SignedStatement>,
    /// Its own trustee's votes.
    own: BTreeMap<TxId, (Choice, SignedStatement)>,
    /// Against whose dissent it has spoken.
    told_of: BTreeSet<(TxId, NodeId)>,
    budget: Budget<300>,
    /// For what is true.
    truths: Budget<100>,
}

impl Liar for FalseWitness {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let lies = match cue {
            // A forged signature gets its streams closed, so it forges only sometimes.
            Cue::Asked { tx_id, choice } if stage.pick(8, 1) == 0 => {
                let Some(victim) = stage.pick_other(2) else {
                    return Vec::new();
                };
                let first = forged(stage, victim, tx_id, choice.clone());
                let second = forged(stage, victim, tx_id, another(choice).into());
                charge(stage, victim, double(first, second))
            }
            Cue::Heard {
                body: frame::Body::Batch(heard),
                ..
            } => {
                let votes = heard.votes.iter().filter_map(|traced| traced.vote.as_ref());
                return self.hear(stage, votes);
            }
            Cue::Entries(entries) => {
                let votes = told(entries).filter_map(|(_, event)| match event {
                    Event::VoteRecorded(recorded) => recorded.vote.as_ref(),
                    _ => None,
                });
                let mut lies = self.hear(stage, votes);
                for (tx_id, event) in told(entries) {
                    // The log may refuse what it would have taken later.
                    if matches!(event, Event::StateChanged(_) | Event::Expired(_)) {
                        lies.extend(self.remind(stage, &tx_id));
                    }
                }
                return lies;
            }
            _ => Vec::new(),
        };
        self.budget.of(lies)
    }
}

impl FalseWitness {
    /// Keeps the votes, tells what is true of the last new one, and makes something up.
    fn hear<'a>(
        &mut self,
        stage: &Stage<'_>,
        votes: impl Iterator<Item = &'a SignedStatement>,
    ) -> Vec<Lie> {
        let mut last = None;
        let mut truths = Vec::new();
        for vote in votes {
            let Ok((header, body)) = parse::<VoteBody>(&vote.statement) else {
                continue;
            };
            let key = (body.tx_id, header.node_id);
            if key.1 == *stage.me {
                // One of the t that others are said to stand against.
                if self.own.len() < MOST_KEPT {
                    self.own.insert(key.0, (body.choice, vote.clone()));
                }
                continue;
            }
            match self.votes.get(&key) {
                Some((choice, _)) if *choice == body.choice => {}
                Some((_, first)) if !self.others.contains_key(&key) => {
                    let kind = double(first.clone(), vote.clone());
                    truths.extend(charge(stage, &key.1, kind));
                    self.others.insert(key, vote.clone());
                }
                None if self.votes.len() < MOST_KEPT => {
                    self.votes.insert(key.clone(), (body.choice, vote.clone()));
                    for (by, kind) in self.dissents(stage, &key.0) {
                        if self.told_of.insert((key.0.clone(), by.clone())) {
                            truths.extend(charge(stage, &by, kind));
                        }
                    }
                    last = Some((key, vote));
                }
                _ => {}
            }
        }
        let mut lies = self.truths.of(truths);
        if let Some(((tx_id, victim), vote)) = last
            && !self.budget.is_spent()
        {
            let made_up = self.make_up(stage, &victim, &tx_id, vote);
            lies.extend(self.budget.of(charge(stage, &victim, made_up)));
        }
        lies
    }

    /// The trustees that voted against t others, judged by all votes that the liar has. These
    /// include votes on an earlier, expired ballot of the transaction, which are not real dissent.
    fn dissents(&self, stage: &Stage<'_>, tx_id: &TxId) -> Vec<(NodeId, Kind)> {
        let kept = self.votes.iter().filter(|((of, _), _)| of == tx_id);
        let kept = kept.map(|((_, by), (choice, signed))| (by, choice.clone(), signed));
        let others = self.others.iter().filter(|((of, _), _)| of == tx_id);
        let others = others.filter_map(|((_, by), signed)| {
            let (_, body) = parse::<VoteBody>(&signed.statement).ok()?;
            Some((by, body.choice, signed))
        });
        let own = self.own.get(tx_id).into_iter();
        let own = own.map(|(choice, signed)| (stage.me, choice.clone(), signed));
        let mut values: BTreeMap<Value, BTreeMap<&NodeId, &SignedStatement>> = BTreeMap::new();
        for (by, choice, signed) in kept.chain(others).chain(own) {
            if let Choice::Value(value) = choice {
                values.entry(value).or_default().insert(by, signed);
            }
        }
        let t = stage.rules.threshold();
        let mut found = Vec::new();
        for (value, with) in &values {
            let against = values.iter().filter(|(other, _)| *other != value);
            let against = against.flat_map(|(_, votes)| votes);
            for (by, signed) in against.filter(|(by, _)| **by != stage.me) {
                let majority = with.iter().filter(|(one, _)| *one != by).take(t);
                let majority: Vec<_> = majority.map(|(_, vote)| (*vote).clone()).collect();
                if majority.len() == t {
                    found.push(((*by).clone(), minority(signed, majority)));
                }
            }
        }
        found
    }

    /// Tells once more who made two choices, and who dissents.
    fn remind(&mut self, stage: &Stage<'_>, tx_id: &TxId) -> Vec<Lie> {
        let mut lies = Vec::new();
        for (key, second) in self.others.iter().filter(|((of, _), _)| of == tx_id) {
            if let Some((_, first)) = self.votes.get(key) {
                let kind = double(first.clone(), second.clone());
                lies.extend(charge(stage, &key.1, kind));
            }
        }
        for (by, kind) in self.dissents(stage, tx_id) {
            lies.extend(charge(stage, &by, kind));
        }
        self.truths.of(lies)
    }

    /// Builds evidence that proves nothing from votes with valid signatures.
    fn make_up(
        &self,
        stage: &Stage<'_>,
        victim: &NodeId,
        tx_id: &TxId,
        vote: &SignedStatement,
    ) -> Kind {
        let of_others = |(on, of): &(TxId, NodeId)| of != victim && on == tx_id;
        let others = self.votes.iter().filter(|(key, _)| of_others(key));
        let mut others = others.map(|(_, (_, signed))| signed);
        let t = stage.rules.threshold();
        match stage.pick(5, 1) {
            // One vote twice.
            0 => double(vote.clone(), vote.clone()),
            // Two trustees' votes.
            1 => match others.next() {
                Some(other) => double(vote.clone(), other.clone()),
                None => double(vote.clone(), vote.clone()),
            },
            // Votes for two transactions.
            2 => {
                let elsewhere = |(on, of): &(TxId, NodeId)| of == victim && on != tx_id;
                let mut elsewhere = self.votes.iter().filter(|(key, _)| elsewhere(key));
                let other = elsewhere.next().map_or(vote, |(_, (_, other))| other);
                double(other.clone(), vote.clone())
            }
            // A majority of one, many times.
            3 => {
                let one = others.next().unwrap_or(vote);
                minority(vote, vec![one.clone(); t])
            }
            // The victim itself among the t, or too few.
            _ => {
                let few: Vec<_> = others.take(t - 1).cloned().collect();
                let own = few.len() + 1 == t;
                minority(
                    vote,
                    few.into_iter().chain(own.then(|| vote.clone())).collect(),
                )
            }
        }
    }
}

fn double(first: SignedStatement, second: SignedStatement) -> Kind {
    Kind::DoubleVote(wire::DoubleVote {
        first: Some(first),
        second: Some(second),
    })
}

fn minority(dissent: &SignedStatement, majority: Vec<SignedStatement>) -> Kind {
    Kind::MinorityVote(wire::MinorityVote {
        dissent: Some(dissent.clone()),
        majority,
    })
}

fn forged(stage: &Stage<'_>, victim: &NodeId, tx_id: &TxId, choice: Choice) -> SignedStatement {
    let body = VoteBody {
        tx_id: tx_id.clone(),
        choice,
        time_ms: stage.now_ms,
    };
    stage.state_as(victim, &body)
}

/// Tells everybody, and asks the log for a ban.
fn charge(stage: &Stage<'_>, victim: &NodeId, kind: Kind) -> Vec<Lie> {
    let misbehaviour = Misbehaviour { kind: Some(kind) };
    let mut lies = vec![stage.propose(ops::ban_for(victim, misbehaviour.clone()))];
    lies.extend(stage.to_all(&batch(wire::Batch {
        evidence: vec![misbehaviour],
        ..wire::Batch::default()
    })));
    lies
}
