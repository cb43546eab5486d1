//! Parses a script into a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::str::{FromStr, SplitWhitespace};

use quorate_protocol::rules::Settings;
use quorate_protocol::wire::{DissentPolicy, RequestAct, SilencePolicy};
use quorate_protocol::{Choice, Value};

use super::{
    Act, ChainKind, Disk, Forgery, Handed, Noise, Plan, PlanTextError, Problem, Shape, TimedAct,
    Tx, Way,
};
use crate::calls;
use crate::liars::LiarKind;
use crate::plan::Pbft;

mod account;
mod guards;
mod noise;
mod staff;

/// The most nodes of a plan.
const MOST_NODES: usize = 100;

impl FromStr for Plan {
    type Err = PlanTextError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut reader = Reader::default();
        let mut last = 1;
        for (index, line) in text.lines().enumerate() {
            last = index + 1;
            let said = line.split('#').next().unwrap_or_default();
            let mut words = Words(said.split_whitespace());
            let Some(first) = words.0.next() else {
                continue;
            };
            let read = reader.line(first, &mut words);
            read.map_err(|problem| PlanTextError {
                line: last,
                problem,
            })?;
        }
        let plan = reader.plan().and_then(|plan| match plan.pbft {
            Some(_) if plan.has_lying_store() => Err(Problem::NoStore),
            _ => Ok(plan),
        });
        plan.map_err(|problem| PlanTextError {
            line: last,
            problem,
        })
    }
}

/// What is left of a line.
struct Words<'a>(SplitWhitespace<'a>);

fn unexpected(found: &str, right: &str) -> Problem {
    Problem::Unexpected {
        found: found.into(),
        right: right.into(),
    }
}

impl<'a> Words<'a> {
    fn next(&mut self, right: &str) -> Result<&'a str, Problem> {
        let missing = || Problem::Missing {
            right: right.into(),
        };
        self.0.next().ok_or_else(missing)
    }

    fn parse<T: FromStr>(&mut self, right: &str) -> Result<T, Problem> {
        let word = self.next(right)?;
        word.parse().map_err(|_| unexpected(word, right))
    }

    /// This word and no other.
    fn word(&mut self, right: &str) -> Result<(), Problem> {
        match self.next(right)? {
            word if word == right => Ok(()),
            word => Err(unexpected(word, right)),
        }
    }

    /// Takes the next word if it is this one.
    fn takes(&mut self, word: &str) -> bool {
        let mut ahead = self.0.clone();
        let there = ahead.next() == Some(word);
        if there {
            self.0 = ahead;
        }
        there
    }

    /// One of these by its name.
    fn one_of<T: Copy>(&mut self, all: &[T], name: fn(T) -> &'static str) -> Result<T, Problem> {
        let names: Vec<_> = all.iter().map(|one| name(*one)).collect();
        let right = names.join(" or ");
        let word = self.next(&right)?;
        let mut all = all.iter().copied();
        let found = all.find(|one| name(*one) == word);
        found.ok_or_else(|| unexpected(word, &right))
    }

    fn ms(&mut self) -> Result<u64, Problem> {
        self.parse("milliseconds")
    }

    fn for_ms(&mut self) -> Result<u64, Problem> {
        self.word("for")?;
        self.ms()
    }

    fn tx(&mut self) -> Result<Tx, Problem> {
        let right = "a ballot like tx-3";
        let word = self.next(right)?;
        tx(word).ok_or_else(|| unexpected(word, right))
    }

    fn choice(&mut self) -> Result<Choice, Problem> {
        let right = "a number, 42/tx-3 to pay that again, bytes like 0x00ff (1 to 1024 of them) \
                     or abstain";
        let word = self.next(right)?;
        if word == "abstain" {
            return Ok(Choice::Abstention);
        }
        let value = match (word.strip_prefix("0x"), word.split_once('/')) {
            (Some(hex), _) => bytes(hex).and_then(|bytes| Value::data(&bytes).ok()),
            (_, Some((amount, first))) => {
                let amount = amount.parse().ok();
                let both = amount.zip(tx(first));
                both.and_then(|(amount, first)| calls::pay_again(amount, first))
            }
            _ => word.parse().ok().map(Value::Number),
        };
        value
            .map(Choice::Value)
            .ok_or_else(|| unexpected(word, right))
    }

    fn span(&mut self) -> Result<(u64, u64), Problem> {
        let right = "a span like 1..20, in milliseconds";
        let word = self.next(right)?;
        let ends = word.split_once("..");
        let ends = ends.and_then(|(least, most)| Some((least.parse().ok()?, most.parse().ok()?)));
        ends.ok_or_else(|| unexpected(word, right))
    }

    /// The timeouts and policies that may follow a change of rules.
    fn settings(&mut self) -> Result<Option<Settings>, Problem> {
        if !self.takes("timeout") {
            return Ok(None);
        }
        let dissents = [DissentPolicy::Abort, DissentPolicy::Outvote];
        let silences = [SilencePolicy::Mark, SilencePolicy::Ban];
        Ok(Some(Settings {
            vote_timeout_ms: self.ms()?,
            settle_window_ms: self.word("settle").and_then(|()| self.ms())?,
            dissent: self
                .word("dissent")
                .and_then(|()| self.one_of(&dissents, super::dissent_name))?,
            silence: self
                .word("silence")
                .and_then(|()| self.one_of(&silences, super::silence_name))?,
            call_gas: self
                .word("gas")
                .and_then(|()| self.parse("an amount of gas"))?,
        }))
    }

    fn end(mut self) -> Result<(), Problem> {
        match self.0.next() {
            None => Ok(()),
            Some(found) => Err(Problem::Surplus {
                found: found.into(),
            }),
        }
    }
}

fn tx(word: &str) -> Option<Tx> {
    word.strip_prefix("tx-")?.parse().ok().map(Tx)
}

fn bytes(hex: &str) -> Option<Vec<u8>> {
    if !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) || !hex.len().is_multiple_of(2) {
        return None;
    }
    let pairs = (0..hex.len()).step_by(2).map(|at| &hex[at..at + 2]);
    pairs
        .map(|pair| u8::from_str_radix(pair, 16).ok())
        .collect()
}

/// What was read so far.
#[derive(Default)]
struct Reader {
    nodes: Option<usize>,
    said: BTreeSet<String>,
    seed: u64,
    chain: ChainKind,
    pbft: Option<Pbft>,
    threshold: Option<usize>,
    dissent: Option<DissentPolicy>,
    silence: Option<SilencePolicy>,
    timeout: Option<u64>,
    settle: Option<u64>,
    skew: Option<u64>,
    confirmations: Option<u32>,
    submitters: Option<usize>,
    liars: BTreeMap<usize, LiarKind>,
    noise: Option<Noise>,
    calm: Option<u64>,
    once_more: bool,
    is_latest: bool,
    steps: Vec<TimedAct>,
}

impl Reader {
    fn line(&mut self, first: &str, words: &mut Words<'_>) -> Result<(), Problem> {
        if first == "at" {
            self.nodes()?;
            let at_ms = words.ms()?;
            let act = self.act(words)?;
            self.steps.push(TimedAct { at_ms, act });
        } else {
            if !matches!(first, "liar") && !self.said.insert(first.into()) {
                return Err(Problem::Twice(first.into()));
            }
            self.header(first, words)?;
        }
        Words(words.0.clone()).end()
    }

    fn header(&mut self, first: &str, words: &mut Words<'_>) -> Result<(), Problem> {
        let from_one_to_n = |reader: &Self, words: &mut Words<'_>| {
            let nodes = reader.nodes()?;
            let right = format!("a number from 1 to {nodes}");
            let number: usize = words.parse(&right)?;
            match (1..=nodes).contains(&number) {
                true => Ok(number),
                false => Err(unexpected(&number.to_string(), &right)),
            }
        };
        match first {
            "nodes" => {
                let right = "a number from 1 to 100";
                let nodes: usize = words.parse(right)?;
                if !(1..=MOST_NODES).contains(&nodes) {
                    return Err(unexpected(&nodes.to_string(), right));
                }
                self.nodes = Some(nodes);
            }
            "threshold" => self.threshold = Some(from_one_to_n(self, words)?),
            "submitters" => self.submitters = Some(from_one_to_n(self, words)?),
            "chain" => self.chain = words.one_of(ChainKind::ALL, ChainKind::name)?,
            "pbft" => {
                self.pbft = Some(Pbft {
                    view_timeout_ms: words.parse::<NonZeroU32>("a timeout above 0")?.get().into(),
                    is_bounded: !words.takes("unbounded"),
                    is_manual: words.takes("manual"),
                });
            }
            "dissent" => {
                let all = [DissentPolicy::Abort, DissentPolicy::Outvote];
                self.dissent = Some(words.one_of(&all, super::dissent_name)?);
            }
            "silence" => {
                let all = [SilencePolicy::Mark, SilencePolicy::Ban];
                self.silence = Some(words.one_of(&all, super::silence_name)?);
            }
            "timeout" => self.timeout = Some(words.ms()?),
            "settle" => self.settle = Some(words.ms()?),
            "skew" => self.skew = Some(words.ms()?),
            "confirmations" => self.confirmations = Some(words.parse("a number of blocks")?),
            "seed" => self.seed = words.parse("a number")?,
            "calm" => self.calm = Some(words.ms()?),
            "latest-protocol" => self.is_latest = true,
            "once-more" => self.once_more = true,
            // Scripts of earlier versions name one of two stores.
            "board" => drop(words.parse::<String>("the name of a store")?),
            "liar" => {
                let member = self.member(words)?;
                let kind = words.one_of(LiarKind::ALL, LiarKind::name)?;
                if self.liars.insert(member, kind).is_some() {
                    return Err(Problem::Twice("the liar".into()));
                }
            }
            "noise" => self.noise = Some(noise::read(words)?),
            _ => {
                let right = "at, nodes, chain, pbft, threshold, dissent, silence, timeout, settle, \
                             skew, confirmations, submitters, seed, liar, noise, calm, \
                             latest-protocol or once-more";
                return Err(unexpected(first, right));
            }
        }
        Ok(())
    }

    fn nodes(&self) -> Result<usize, Problem> {
        self.nodes.ok_or(Problem::NodesFirst)
    }

    fn member_of(&self, word: &str) -> Result<usize, Problem> {
        let nodes = self.nodes()?;
        let number = word.strip_prefix("node").and_then(|n| n.parse().ok());
        match number {
            Some(number) if (1..=nodes).contains(&number) => Ok(number - 1),
            _ => Err(unexpected(word, &format!("a member: node1 to node{nodes}"))),
        }
    }

    fn member(&self, words: &mut Words<'_>) -> Result<usize, Problem> {
        self.member_of(words.next("a member")?)
    }

    fn side(&self, words: &mut Words<'_>) -> Result<Vec<usize>, Problem> {
        match words.next("members like node1,node2, or nobody")? {
            "nobody" => Ok(Vec::new()),
            side => side.split(',').map(|word| self.member_of(word)).collect(),
        }
    }

    /// The member to which a service is unavailable, or `None` for all members.
    fn away(&self, words: &mut Words<'_>) -> Result<Option<usize>, Problem> {
        words.word("away")?;
        match words.takes("from") {
            true => self.member(words).map(Some),
            false => Ok(None),
        }
    }

    fn request(&self, act: RequestAct, words: &mut Words<'_>) -> Result<Act, Problem> {
        Ok(Act::Request {
            node: self.member(words)?,
            act,
            tx: words.tx()?,
            of: words.parse("a number")?,
            lasts_ms: match act {
                RequestAct::Request => words.for_ms()?,
                _ => 0,
            },
        })
    }

    fn act(&self, words: &mut Words<'_>) -> Result<Act, Problem> {
        let right = "vote, crash, upgrade, backup, pause, twin, sleep, partition, bridge, one-way, break, full, slow, throttle, \
                     clock, store, replies, watch, re-read, audit, chain, way, poor, keys, \
                     reorganise, drop, fee, stranger, revert, give, impostor, unban, collect, \
                     request, approve, decline, withdraw, cancel, limit, staff, guard, account, forge, roll or fork";
        Ok(match words.next(right)? {
            "vote" => Act::Vote {
                node: self.member(words)?,
                tx: words.tx()?,
                choice: words.choice()?,
                handed: match words.takes("signed") {
                    true => Handed::Signed(words.parse("milliseconds like +150 or -150")?),
                    false => Handed::Choice,
                },
            },
            "request" => self.request(RequestAct::Request, words)?,
            "approve" => self.request(RequestAct::Approve, words)?,
            "decline" => self.request(RequestAct::Decline, words)?,
            "withdraw" => self.request(RequestAct::Withdraw, words)?,
            "cancel" => self.request(RequestAct::Cancel, words)?,
            "limit" => Act::Limit {
                node: self.member(words)?,
                most: words.parse("a number")?,
                window_ms: words.for_ms()?,
            },
            "crash" => Act::Crash {
                node: self.member(words)?,
                effects: match words.takes("after") {
                    true => words.parse("a number of effects")?,
                    false => 0,
                },
                disk: words.one_of(Disk::ALL, Disk::name)?,
                down_ms: {
                    words.word("down")?;
                    words.ms()?
                },
            },
            "rules" => Act::Rules {
                threshold: words.parse("a threshold")?,
                remove: words.word("remove").and_then(|()| self.side(words))?,
                renew: words.word("renew").and_then(|()| self.side(words))?,
                settings: words.settings()?,
            },
            "upgrade" => Act::Upgrade {
                node: self.member(words)?,
            },
            "backup" => Act::Backup {
                node: self.member(words)?,
            },
            "pause" => Act::Pause {
                node: self.member(words)?,
                for_ms: words.for_ms()?,
            },
            "twin" => Act::Twin {
                node: self.member(words)?,
                copied: {
                    let disks = [true, false];
                    words.one_of(&disks, super::twins_disk)?
                },
            },
            "sleep" => Act::Sleep {
                for_ms: words.for_ms()?,
            },
            "partition" => Act::Partition {
                side: self.side(words)?,
                for_ms: words.for_ms()?,
            },
            "bridge" => Act::Bridge {
                bridge: self.member(words)?,
                side: {
                    words.word("side")?;
                    self.side(words)?
                },
                for_ms: words.for_ms()?,
            },
            "one-way" => Act::OneWay {
                from: self.member(words)?,
                to: {
                    words.word("to")?;
                    self.member(words)?
                },
                for_ms: words.for_ms()?,
            },
            "break" => Act::Break {
                a: self.member(words)?,
                b: self.member(words)?,
            },
            "full" => Act::Full {
                node: self.member(words)?,
                for_ms: words.for_ms()?,
            },
            "throttle" => Act::Throttle {
                node: self.member(words)?,
                kbit_s: words.parse("a capacity in kbit/s, from 1")?,
                for_ms: words.for_ms()?,
            },
            "slow" => Act::Slow {
                node: self.member(words)?,
                by_ms: {
                    words.word("by")?;
                    words.ms()?
                },
                for_ms: words.for_ms()?,
            },
            "clock" => Act::Clock {
                node: self.member(words)?,
                by_ms: {
                    words.word("by")?;
                    words.parse("milliseconds like +150 or -150")?
                },
                for_ms: words.for_ms()?,
            },
            "store" => Act::StoreAway {
                node: self.away(words)?,
                for_ms: words.for_ms()?,
            },
            "replies" => {
                words.word("lost")?;
                let for_ms = words.for_ms()?;
                Act::RepliesLost { for_ms }
            }
            "watch" => {
                words.word("late")?;
                Act::WatchLate {
                    node: self.member(words)?,
                    for_ms: words.for_ms()?,
                }
            }
            "re-read" => Act::ReRead {
                node: self.member(words)?,
            },
            "audit" => {
                words.word("away")?;
                let for_ms = words.for_ms()?;
                Act::AuditAway { for_ms }
            }
            "chain" => Act::ChainAway {
                node: self.away(words)?,
                for_ms: words.for_ms()?,
            },
            "way" => Act::Astray {
                node: self.member(words)?,
                way: words.one_of(Way::ALL, Way::name)?,
                for_ms: words.for_ms()?,
            },
            "poor" => Act::Poor {
                for_ms: words.for_ms()?,
            },
            "keys" => {
                words.word("away")?;
                words.word("from")?;
                Act::KeysAway {
                    node: self.member(words)?,
                    for_ms: words.for_ms()?,
                }
            }
            "reorganise" => Act::Reorganise {
                depth: words.parse("a number of blocks")?,
                drop: words.takes("lost"),
            },
            "drop" => {
                words.word("waiting")?;
                Act::DropWaiting
            }
            "fee" => Act::Fee {
                attempt: words.parse("a number")?,
            },
            "account" | "bitcoin" => Act::Account(self.account(words)?),
            "staff" => self.staff(words)?,
            "guard" => self.guard(words)?,
            "stranger" => Act::Unexpected,
            "revert" => Act::Revert { tx: words.tx()? },
            "give" => {
                words.word("up")?;
                Act::GiveUp { tx: words.tx()? }
            }
            "impostor" => Act::Impostor {
                liar: self.member(words)?,
                name: {
                    words.word("as")?;
                    self.member(words)?
                },
                to: {
                    words.word("to")?;
                    self.member(words)?
                },
            },
            "unban" => Act::Unban {
                node: self.member(words)?,
            },
            "collect" => Act::Collect { tx: words.tx()? },
            "forge" => Act::Forge {
                what: words.one_of(Forgery::ALL, Forgery::name)?,
            },
            "roll" => {
                words.word("back")?;
                let entries = words.parse("a number of entries")?;
                Act::RollBack { entries }
            }
            "fork" => Act::Fork {
                side: self.side(words)?,
            },
            found => return Err(unexpected(found, right)),
        })
    }

    fn plan(mut self) -> Result<Plan, Problem> {
        let nodes = self.nodes()?;
        self.steps.sort_by_key(|step| step.at_ms);
        let last = self.steps.last().map_or(0, |step| step.at_ms);
        Ok(Plan {
            seed: self.seed,
            chain: self.chain,
            pbft: self.pbft,
            shape: Shape {
                nodes,
                threshold: self.threshold.unwrap_or((2 * nodes).div_ceil(3)),
                dissent: self.dissent.unwrap_or(DissentPolicy::Abort),
                silence: self.silence.unwrap_or(SilencePolicy::Mark),
                vote_timeout_ms: self.timeout.unwrap_or(5_000),
                settle_window_ms: self.settle.unwrap_or(50),
                clock_skew_ms: self.skew.unwrap_or(200),
                confirmations: self.confirmations.unwrap_or(1),
                submitters: self.submitters.unwrap_or(nodes),
            },
            liars: self.liars,
            noise: self.noise.unwrap_or(Noise::QUIET),
            steps: self.steps,
            calm_ms: self.calm.unwrap_or(last + 500),
            once_more: self.once_more,
            is_latest: self.is_latest,
        })
    }
}
