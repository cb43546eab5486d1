//! The invariants that every schedule must satisfy. Each has its own module, whose opening comment
//! states the rule.
//!
//! An invariant sees everything that happens in the simulated world, which is more than any member
//! knows, and it never influences the run. "Row N" refers to the table of ballot states in
//! `docs/design/protocol.md`. An invariant that needs an assumption names its row in `docs/design/security.md`.

use quorate_engine::Now;
use quorate_protocol::state::WITH_CURRENT_OBSERVERS;
use quorate_protocol::statement::{
    AbortBody, Body, KeyRole, ObservationBody, RequestBody, VoteBody,
};
use quorate_protocol::wire::{self, BoardEntry, ConcludeOp, SignedStatement};
use quorate_protocol::{Domain, NodeId, Rules, TxId, Verifier};
use quorate_testkit::FakeVerifier;

use crate::world::World;
use crate::world::happening::Invariant;
use parsed::parse;

mod gate;
mod ledger;
pub mod parsed;
mod passes;
mod reported;
mod reservations;

/// The store keeps one log and shows it as it is.
fn honest_store(world: &World) -> bool {
    world.store().is_honest()
}

/// Whether the assumptions `trustees` and `upgraded` hold, which guarantee agreement. With an honest
/// store, fewer than t members may lie. With a lying store, fewer than 2t − N members of each epoch
/// may lie or lose their disks, because nothing then remembers what they signed.
fn is_binding(world: &World) -> bool {
    if honest_store(world) {
        return world.plan().liars.len() < world.least_threshold();
    }
    let holds = |rules: &Rules| {
        let members = rules
            .members()
            .filter_map(|it| world.cluster().index(&it.node_id));
        let faulty = members.filter(|it| world.is_liar_member(*it) || world.has_forgotten(*it));
        faulty.count() + rules.total() < 2 * rules.threshold()
    };
    !world.has_unheld_change() && world.cluster().rules().history().all(|it| holds(it))
}

/// The rules under which an abort proof must verify. The current members sign for a ballot that
/// its own trustees can no longer decide.
fn aborters<'a>(world: &'a World, tx_id: &str, aborts: &[SignedStatement]) -> &'a Rules {
    let then = world.rules_of(tx_id);
    let staying = then.total() - then.members_not_in(world.rules()).count();
    let is_over = world.has_owners() || tx_id.starts_with("rules:") || staying < then.threshold();
    let first = aborts
        .first()
        .and_then(|it| parse::<AbortBody>(&it.statement).ok());
    match is_over && first.is_some_and(|(it, _)| it.rules_digest != then.digest()) {
        true => world.rules(),
        false => then,
    }
}

/// The signer and body of a statement, if its signature is valid. This does not use the product's
/// verification function, so that a bug there cannot hide itself.
fn verified<B: Body + Clone + 'static>(
    world: &World,
    signed: &SignedStatement,
) -> Result<(NodeId, B), String> {
    verified_under(signed, |body: &B| {
        body.ballot()
            .map_or(world.rules(), |tx_id| world.rules_of(tx_id.as_str()))
    })
}

/// The rules under which a conclusion's observations must verify. These are the current rules if
/// the observations name them and protocol 7 is in force, and otherwise the ballot's own.
fn observers<'a>(world: &'a World, op: &ConcludeOp) -> &'a Rules {
    let first = op.observations.first();
    let first = first.and_then(|it| parse::<ObservationBody>(&it.statement).ok());
    let is_current = first.is_some_and(|(it, _)| it.rules_digest == world.rules().digest());
    match is_current && world.protocol() >= WITH_CURRENT_OBSERVERS {
        true => world.rules(),
        false => world.rules_of(&op.tx_id),
    }
}

/// Like [`verified`], under the rules that the caller chooses.
fn verified_under<'a, B: Body + Clone + 'static>(
    signed: &SignedStatement,
    rules: impl FnOnce(&B) -> &'a Rules,
) -> Result<(NodeId, B), String> {
    let parsed = parse::<B>(&signed.statement);
    let (header, body) = parsed.map_err(|error| error.to_string())?;
    let rules = rules(&body);
    if header.cluster_id != rules.cluster_id() || header.rules_digest != rules.digest() {
        return Err(format!("{} signed under other rules", header.node_id));
    }
    let Some(member) = rules.member(&header.node_id) else {
        return Err(format!("{} is not a member", header.node_id));
    };
    let key = match B::KEY {
        KeyRole::Vote => &member.vote_key,
        KeyRole::Node => &member.node_key,
    };
    match FakeVerifier.verify(key, B::DOMAIN, &signed.statement, &signed.signature) {
        true => Ok((header.node_id, body)),
        false => Err(format!("the signature of {} is not valid", header.node_id)),
    }
}

/// The id that a statement supports, if the statement is an approval or a vote for a value.
fn supported_id(domain: Domain, statement: &[u8]) -> Option<TxId> {
    match domain {
        Domain::Vote => {
            let (_, vote) = parse::<VoteBody>(statement).ok()?;
            vote.choice.value().is_some().then_some(vote.tx_id)
        }
        Domain::Request => {
            let (_, said) = parse::<RequestBody>(statement).ok()?;
            (said.act == wire::RequestAct::Approve).then_some(said.tx_id)
        }
        _ => None,
    }
}

/// Whether the replicated log will tell a machine that it has lost its disk (assumption `store`).
fn can_notice_loss(world: &World, place: usize) -> bool {
    let own = world.store().views()[0]
        .state()
        .member(world.node_id(place));
    honest_store(world)
        && !world.plan().has_lying_store()
        && own.is_some_and(|member| member.generation > 0)
}

/// The two clocks of a machine.
fn clocks(world: &World, place: usize) -> Now {
    Now {
        wall_ms: world.wall(place),
        mono_ms: world.now_ms(),
    }
}

/// Whom an entry of the log bans.
fn banned_by(entry: &BoardEntry) -> impl Iterator<Item = &str> {
    entry.events.iter().filter_map(|event| match &event.event {
        Some(wire::board_event::Event::Banned(banned)) => Some(banned.node_id.as_str()),
        _ => None,
    })
}

macro_rules! invariants {
    ($($module:ident $type:ident,)*) => {
        $(mod $module;)*

        /// A fresh set of all invariants.
        pub fn all() -> Vec<Box<dyn Invariant>> {
            vec![$(Box::<$module::$type>::default()),*]
        }
    };
}

invariants! {
    cancelled Cancelled,
    afforded Afforded,
    agreement Agreement,
    threshold Threshold,
    once Once,
    innocent Innocent,
    guard Guard,
    verdicts Outcomes,
    committed Committed,
    finished Finished,
    stage Stage,
    eyes Eyes,
    table Table,
    silence Silence,
    reputation Reputation,
    proven_bans ProvenBans,
    pardoned Pardoned,
    rounds Rounds,
    paid Paid,
    never Never,
    ended Ended,
    recalled Recalled,
    revived Revived,
    approved Approved,
    obeyed Obeyed,
    paused Paused,
    withheld Withheld,
    funded Funded,
    screened Screened,
    tried Tried,
    claimed Claimed,
    unhurried Unhurried,
    single Single,
    limited Limited,
    signed Signed,
    steady Steady,
    thrifty Thrifty,
    small_fee SmallFee,
    spent Spent,
    rationed Rationed,
    drained Drained,
    lawful Lawful,
    welcome Welcome,
    caught Caught,
    acknowledged Acknowledged,
    burned Burned,
    order Order,
    bounded Bounded,
    epochs Epochs,
    held Held,
    ordered Ordered,
    liveness Liveness,
    snapshots Snapshots,
}
