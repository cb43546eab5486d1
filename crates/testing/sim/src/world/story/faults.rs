//! Describes the start and the end of each fault for the story.

use crate::plan::{Act, Forgery, Way};
use crate::world::World;
use crate::world::story::{Story, seconds};

impl Story {
    /// Tells a fault, and remembers its end.
    pub(super) fn fault(&mut self, world: &World, act: &Act) {
        let id = |member: usize| world.cluster().node_id(member);
        let ids = |side: &[usize]| match side {
            [] => "nobody".to_owned(),
            side => {
                let ids: Vec<_> = side.iter().map(|member| id(*member).to_string()).collect();
                ids.join(", ")
            }
        };
        let (begins, end) = match act {
            // Told where they happen; or known from the start.
            Act::Vote { .. } | Act::Sleep { .. } | Act::Crash { .. } | Act::Revert { .. } => return,
            Act::Pause { node, for_ms } => {
                let node = id(*node);
                (
                    format!("the process of {node} is paused"),
                    Some((*for_ms, format!("the process of {node} resumes"))),
                )
            }
            Act::Twin { node, copied } => {
                let disk = match copied {
                    true => "a copy of the first one's disk",
                    false => "an empty disk",
                };
                let node = id(*node);
                (
                    format!("a second machine of {node} starts, with {disk}"),
                    None,
                )
            }
            Act::Rules {
                remove,
                renew,
                threshold,
                ..
            } => (
                format!(
                    "the trustees want t = {threshold}, the removal of {}, and new keys for {}",
                    ids(remove),
                    ids(renew)
                ),
                None,
            ),
            Act::Upgrade { node } => (format!("{} is upgraded", id(*node)), None),
            Act::Backup { node } => (format!("{}'s disk is backed up", id(*node)), None),
            Act::Partition { side, for_ms } => {
                let side = ids(side);
                (
                    format!("the network is partitioned between {side} and the others"),
                    Some((*for_ms, format!("{side} and the others are joined again"))),
                )
            }
            Act::Bridge {
                bridge,
                side,
                for_ms,
            } => {
                let (bridge, side) = (id(*bridge), ids(side));
                (
                    format!(
                        "the network is partitioned between {side} and the others, except \
                         for {bridge}"
                    ),
                    Some((*for_ms, format!("{side} and the others are joined again"))),
                )
            }
            Act::OneWay { from, to, for_ms } => {
                let (from, to) = (id(*from), id(*to));
                (
                    format!("{to} does not hear {from}"),
                    Some((*for_ms, format!("{to} may hear {from} again"))),
                )
            }
            Act::Break { a, b } => {
                let (a, b) = (id(*a), id(*b));
                (format!("the streams of {a} and {b} break"), None)
            }
            Act::Full { node, for_ms } => {
                let node = id(*node);
                (
                    format!("the queues of {node} are full"),
                    Some((*for_ms, format!("the queues of {node} have room again"))),
                )
            }
            Act::Throttle {
                node,
                kbit_s,
                for_ms,
            } => {
                let node = id(*node);
                (
                    format!("the link of {node} carries {kbit_s} kbit/s"),
                    Some((*for_ms, format!("{node} is as fast as before"))),
                )
            }
            Act::Slow {
                node,
                by_ms,
                for_ms,
            } => {
                let (node, by) = (id(*node), seconds(*by_ms));
                (
                    format!("{node} is {by} s slower"),
                    Some((*for_ms, format!("{node} is as fast as before"))),
                )
            }
            Act::Clock {
                node,
                by_ms,
                for_ms,
            } => {
                let node = id(*node);
                let by = seconds(by_ms.unsigned_abs());
                let way = if *by_ms < 0 { "back" } else { "ahead" };
                (
                    format!("the clock of {node} jumps {way} by {by} s"),
                    Some((*for_ms, format!("the clock of {node} is corrected"))),
                )
            }
            Act::StoreAway { node, for_ms } => {
                let whom = whom(world, *node);
                (
                    format!("the store stops answering {whom}"),
                    Some((*for_ms, format!("the store answers {whom} again"))),
                )
            }
            Act::RepliesLost { for_ms } => (
                "all replies of the store are lost".into(),
                Some((*for_ms, "the store's replies arrive again".into())),
            ),
            Act::WatchLate { node, for_ms } => {
                let node = id(*node);
                (
                    format!("{node} receives no updates from the store"),
                    Some((
                        *for_ms,
                        format!("{node} receives updates from the store again"),
                    )),
                )
            }
            Act::ReRead { node } => {
                let node = id(*node);
                (format!("{node} must read the whole log again"), None)
            }
            Act::AuditAway { for_ms } => (
                "the audit store is unavailable".into(),
                Some((*for_ms, "the audit store is available again".into())),
            ),
            Act::ChainAway { node, for_ms } => {
                let whom = whom(world, *node);
                (
                    format!("the chain stops answering {whom}"),
                    Some((*for_ms, format!("the chain answers {whom} again"))),
                )
            }
            Act::Astray { node, way, for_ms } => {
                let node = id(*node);
                let (begins, ends) = match way {
                    Way::Lags => ("the endpoint of", "is behind"),
                    Way::Hides => ("the endpoint of", "shows no events"),
                    Way::Lies => ("the endpoint of", "returns false results"),
                    Way::Idles => ("the deliverer of", "does nothing"),
                    Way::Dawdles => ("the deliverer of", "sends late"),
                    Way::Shuffles => ("the deliverer of", "sends in any order"),
                    Way::Refuses => ("the endpoint of", "refuses sends"),
                };
                (
                    format!("{begins} {node} {ends}"),
                    Some((*for_ms, format!("{begins} {node} works normally again"))),
                )
            }
            Act::Poor { for_ms } => (
                "the account has no money".into(),
                Some((*for_ms, "the account has money again".into())),
            ),
            Act::KeysAway { node, for_ms } => {
                let node = id(*node);
                (
                    format!("the keys of {node} do not sign"),
                    Some((*for_ms, format!("the keys of {node} sign again"))),
                )
            }
            Act::Reorganise { depth, drop } => {
                let rest = match drop {
                    true => "; their transactions are lost",
                    false => "; their transactions are pending again",
                };
                let blocks = match depth {
                    1 => "its last block".into(),
                    depth => format!("its last {depth} blocks"),
                };
                (format!("the chain drops {blocks}{rest}"), None)
            }
            Act::DropWaiting => ("the chain drops all pending transactions".into(), None),
            Act::Account(act) => (super::account::act(world, *act), None),
            Act::Fee { attempt } => {
                let said = match attempt {
                    0 => "the chain takes the first fee again".into(),
                    attempt => {
                        format!("the chain takes nothing below the fee of attempt {attempt}")
                    }
                };
                (said, None)
            }
            Act::Unexpected => (
                "an unexpected transaction uses the account's next nonce".into(),
                None,
            ),
            Act::Request {
                node, act, tx, of, ..
            } => {
                let verb = crate::plan::text::request_verb(*act);
                let of = match of.checked_sub(crate::calls::BATCH) {
                    Some(amount) => format!("{amount} in a batch"),
                    None => of.to_string(),
                };
                (
                    format!("the trustee of {} wants to {verb} {of} on {tx}", id(*node)),
                    None,
                )
            }
            Act::Staff { node, act } => (format!("at {}: {act}", id(*node)), None),
            Act::Guard { node, act } => (format!("at {}: {act}", id(*node)), None),
            Act::Limit {
                node,
                most,
                window_ms,
            } => (
                format!("{} limits payments to {most} in {window_ms} ms", id(*node)),
                None,
            ),
            Act::GiveUp { tx } => {
                let t = world.cluster().t();
                (format!("{t} operators give {tx} up"), None)
            }
            Act::Impostor { liar, name, to } => {
                let (liar, name, to) = (id(*liar), id(*name), id(*to));
                (
                    format!("{liar} calls {to} with a certificate in the name of {name}"),
                    None,
                )
            }
            Act::Unban { node } => {
                let t = world.cluster().t();
                (format!("{t} operators lift the ban of {}", id(*node)), None)
            }
            Act::Collect { tx } => (format!("{tx} is to be collected"), None),
            Act::Forge { what } => (format!("the store shows {}", forged(*what)), None),
            Act::RollBack { entries } => {
                let said = format!("the store is rolled back by {entries} segments");
                (said, None)
            }
            Act::Fork { side } => {
                let said = format!("the store keeps a second log, for {}", ids(side));
                (said, None)
            }
        };
        if let Some((for_ms, said)) = end {
            let number = self.lines.len();
            self.ends.insert((world.now_ms() + for_ms, number), said);
        }
        self.line(world, "plan", &begins);
    }
}

fn whom(world: &World, node: Option<usize>) -> String {
    match node {
        Some(node) => world.cluster().node_id(node).to_string(),
        None => "everybody".into(),
    }
}

fn forged(what: Forgery) -> &'static str {
    match what {
        Forgery::Segment => "a segment that no member has written",
        Forgery::Bytes => "other bytes in the place of the last segment",
        Forgery::Deletion => "a log without its last segment",
    }
}
