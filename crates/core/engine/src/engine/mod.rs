//! The engine's state and its dispatch of events. The logic is in these modules:
//!
//! - [`setup`] builds the engine.
//! - [`gate`] decides whether this node may approve, vote, sign or send.
//! - [`votes`] accepts this trustee's votes, and signs decisions and aborts.
//! - [`requests`] signs approvals under the trustee's policy, and votes for released requests.
//! - [`settlement`] delivers, cancels and observes transactions on the chain.
//! - [`peers`] runs the peer protocol.
//! - [`log`] reads and writes the replicated log, and reacts to its events.
//! - [`operator`] handles operators' calls, and [`timers`] schedules wake-ups.
//!
//! The engine never blocks. Each request that it makes carries a [`Ticket`], and each transaction
//! has one [`Local`] with this node's own state. After every turn the affected transactions are
//! evaluated again from the log's state, so a lost reply or a restart needs no special handling.

mod clock;
mod decimals;
mod distance;
mod gate;
mod load;
mod loaded_policy;
mod local;
mod log;
mod operator;
mod pause;
mod peers;
mod requests;
mod settlement;
mod setup;
mod tickets;
mod timers;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::recency::Recency;
use quorate_protocol::state::{LogState, Snapshot};
use quorate_protocol::statement::{OperatorActBody, Signed};
use quorate_protocol::{Choice, NodeId, Rules, TxId, TxMap, Verifier};

use crate::api::{Alert, Answer, CallId, Durable, Effect, Event, Now, Record, Reject, Ticket};
pub use gate::{Holding, OwedVote};
pub use load::Load;
use local::Local;
use log::start::Phase;
use peers::duplicates::Duplicates;
use peers::streams::Stream;
pub use peers::versions::{PROTOCOL_MIN, PROTOCOL_VERSION};
pub use requests::accounts::{ClaimedIds, Holder};
pub use requests::funds::{Demands, SimulationRequest};
pub use requests::replacements;
pub use requests::screening::DoubtedRequest;
pub use requests::vetoes::StoredVetoes;
use settlement::watched::WatchedResults;
pub use setup::{Config, JournalContents, Setup};
use tickets::{Asked, Pending};
use timers::Timer;
use votes::clients::Call;

/// The least stagger between two ranks, in milliseconds.
const LEAST_STAGGER_MS: u64 = 250;

/// The longest that a transaction waits before it is evaluated again, in
/// milliseconds: a wall clock that jumped is noticed within it.
const LONGEST_NAP_MS: u64 = 60_000;

/// Confirmed transactions that are watched for a deeper reorganisation.
const WATCHED_AFTERWARDS: usize = 256;

/// A client that waits.
#[derive(Clone, Debug)]
struct Waiting {
    tx_id: TxId,
    choice: Choice,
    wait: crate::api::Wait,
    repeated: bool,
}

/// Whether this engine signs votes and outcomes.
#[derive(Clone, Debug, PartialEq)]
enum Signing {
    Open,
    /// Signing is paused until both clocks reach these times, because the sign guard was lost or is
    /// out of date. The wall clock alone could jump past the wait.
    Quarantined {
        wall_ms: u64,
        mono_ms: u64,
    },
    /// Signing has stopped for this reason until an operator fixes it.
    Stopped(String),
}

/// The state machine of one trustee. Call [`Engine::handle`] with each event, and carry out the
/// returned effects in order.
pub struct Engine {
    config: Config,
    durable: Durable,
    verifier: Arc<dyn Verifier>,
    addresses: peers::addresses::Addresses,
    admission: votes::admission::Admission,
    unspread: votes::spreading::Unspread,
    state: LogState,
    writer: log::writer::Writer,
    reports: settlement::reports::Reports,
    attempts: settlement::attempts::Attempts,
    approvals: requests::approvals::Approvals,
    gate: gate::Gate,
    passes: pause::Passes,
    clock: clock::Clock,
    phase: Phase,
    signing: Signing,
    /// No vote begins while the wall clock is before this time. A clock that is set back after a
    /// quarantine could otherwise date a second choice next to a forgotten one.
    votes_from_ms: u64,
    generation: u64,
    tickets: tickets::Tickets,
    /// The boot statements that this process signed.
    boots: Vec<Vec<u8>>,
    peers: peers::streams::Peers,
    /// To whom statements go; none in a cluster where everybody tells everybody.
    mesh: Option<peers::mesh::Statements>,
    presence: BTreeMap<NodeId, requests::presence::Heard>,
    accusations: peers::accusations::Accusations,
    /// What members' operators say.
    acts: BTreeMap<operator::ActKey, Signed<OperatorActBody>>,
    messages: peers::messages::Messages,
    locals: TxMap<Box<Local>>,
    afterwards: WatchedResults,
    /// The collected ballots that are always watched.
    last_collected: Vec<TxId>,
    duplicates: Duplicates,
    calls: BTreeMap<CallId, Waiting>,
    touched: BTreeSet<TxId>,
    /// How many evaluations all turns have made.
    evaluations: u64,
    timers: timers::Timers,
    out: gate::Outbox,
}

impl Engine {
    /// A snapshot of its log; none before the first segment.
    pub fn snapshot(&self) -> Option<Snapshot> {
        if self.position() == 0 {
            return None;
        }
        // After a start, only the ballots in memory are watched for a reorganisation.
        Some(self.state.snapshot(WATCHED_AFTERWARDS))
    }

    /// Continues from the state of a snapshot that was just taken.
    pub fn resume(&mut self, state: LogState) {
        if std::mem::replace(&mut self.state, state).rules() != self.state.rules() {
            self.mesh =
                peers::mesh::mesh_for(self.state.rules(), &self.config.node_id, self.generation);
        }
    }

    /// See [`LogState::tidy`]; for after each turn.
    pub fn tidy(&mut self) {
        self.state.tidy();
    }

    /// Takes one event and gives what is to be done, in order.
    pub fn handle(&mut self, now: Now, event: Event) -> Vec<Effect> {
        self.take(now, event);
        self.finish(now)
    }

    /// Like [`Engine::handle`], for an event that others follow at once. [`Engine::finish`] evaluates
    /// each transaction that these events affect once, and writes and gossips their results together.
    pub fn handle_more(&mut self, now: Now, event: Event) -> Vec<Effect> {
        self.take(now, event);
        self.out.take()
    }

    /// Ends a series of calls to [`Engine::handle_more`].
    pub fn finish(&mut self, now: Now) -> Vec<Effect> {
        self.admit(now);
        while let Some(tx_id) = self.touched.pop_first() {
            self.evaluations += 1;
            self.evaluate(now, &tx_id);
        }
        self.announce(now);
        self.relay_heads(now);
        self.write_log(now);
        self.flush_mesh();
        self.gate.vetoes.forget_unstored();
        self.out.take()
    }

    fn take(&mut self, now: Now, event: Event) {
        self.advance_clock(now);
        match event {
            Event::Clocks(readings) => self.set_clock_readings(readings),
            Event::Ability(ability) => self.set_own_ability(now, ability),
            Event::Tick => self.tick(now),
            Event::Submit { request, submit } => self.submit(now, Call::New(request), submit),
            Event::DeadlineNear { request } => self.turn_away(now, request),
            Event::Abandon { request } => {
                self.abandon(now, request);
                self.messages.abandon(request);
            }
            Event::Operate { request, act } => self.operate(now, request, act),
            Event::LoadedPolicy(loaded_policy) => self.set_policy(now, loaded_policy),
            Event::Funding(funding) => self.set_funding(now, funding),
            Event::Destination(of, found) => self.set_verification(now, of, found),
            Event::RulesTried {
                digest,
                objection,
                released,
            } => self.set_forecast(now, digest, objection.as_deref(), &released),
            Event::Screened(all) => self.set_screened(now, all),
            Event::Trust(trust) => self.set_trust(now, trust),
            Event::Passkeys(active) => self.set_passkeys(now, active),
            Event::StreamUp {
                stream,
                peer,
                own_certificate,
                peer_certificate,
                challenge,
            } => self.stream_up(
                now,
                stream,
                Stream::new(peer, own_certificate, peer_certificate, challenge),
            ),
            Event::Frame { stream, frame } => self.frame(now, stream, frame),
            Event::BadFrame {
                stream,
                subject_digest,
                why,
            } => self.bad_frame(now, stream, subject_digest, why),
            Event::StreamDown { stream } => self.stream_down(stream),
            Event::QueueFull { stream } => self.queue_full(stream),
            Event::Drained { stream } => self.drained(stream),
            Event::Signed { ticket, result } => self.signed(now, ticket, result),
            Event::Kept { entries, segments } => self.kept(now, entries, &segments),
            Event::Start => self.start(now),
            Event::Segments { from, segments } => self.segments(now, from, segments),
            Event::Primary(primary) => self.set_primary(now, primary),
            Event::Written { ticket, result } => self.written(now, ticket, result),
            Event::Head { ticket, result } => self.head(now, ticket, result),
            Event::Found { ticket, entry } => self.found(now, ticket, entry),
            Event::Chain { ticket, answer } => self.chain_answered(now, ticket, answer),
        }
    }

    /// Whether this node is first in turn to write the log.
    pub fn writes(&self) -> bool {
        self.turn() == 0
    }

    /// How far it has read the log: the number of its last segment.
    pub fn position(&self) -> u64 {
        self.state.head().number
    }

    /// The state that this engine has derived from the replicated log.
    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// The trustee that this engine acts for.
    pub fn node_id(&self) -> &NodeId {
        &self.config.node_id
    }

    /// The boot generation in use.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// The account that advised commands must name, if the trustee has several.
    pub fn account_name(&self) -> Option<&str> {
        self.config.account_name.as_deref()
    }

    /// The peers with an established stream, ascending by id.
    pub fn connected(&self) -> impl Iterator<Item = &NodeId> + Clone {
        self.peers.connected()
    }

    /// When a peer's last frame came: milliseconds since the Unix epoch.
    pub fn last_heard_ms(&self, node_id: &NodeId) -> Option<u64> {
        self.peers.last_heard_ms(node_id)
    }

    /// The log was read up to its head and the boot generation is on it: the node
    /// is in service.
    pub fn is_in_service(&self) -> bool {
        self.phase == Phase::InService
    }

    /// The log's time, if it is more than the skew ahead of this node's clock. No deadline passes
    /// until the clocks reach that time or t members move it back.
    pub fn log_is_ahead(&self, now: Now) -> Option<u64> {
        let time_ms = self.state.time_ms();
        (time_ms > now.wall_ms + self.state.rules().clock_skew_ms()).then_some(time_ms)
    }

    /// Whether signing has stopped until an operator fixes what [`Self::signing_stopped`] reports.
    /// This is false in a quarantine, which ends by itself.
    pub fn is_stopped(&self) -> bool {
        matches!(self.signing, Signing::Stopped(_))
    }

    /// Whether [`Self::signing_stopped`] reports a quarantine, which ends by itself.
    pub fn is_quarantined(&self, now: Now) -> bool {
        matches!(self.signing, Signing::Quarantined { .. }) && self.signing_stopped(now).is_some()
    }

    /// Why the engine signs no votes and outcomes at this time, if it does not.
    pub fn signing_stopped(&self, now: Now) -> Option<String> {
        match &self.signing {
            Signing::Open => self.not_a_member(),
            Signing::Quarantined { wall_ms, mono_ms } => {
                let wall = wall_ms.saturating_sub(now.wall_ms);
                let left_ms = wall.max(mono_ms.saturating_sub(now.mono_ms));
                (left_ms > 0).then(|| {
                    format!(
                        "this node will not vote for another {}, because its journal was lost or \
                         is out of date (quarantine)",
                        quorate_protocol::words::duration(left_ms)
                    )
                })
            }
            Signing::Stopped(why) => Some(why.clone()),
        }
    }

    fn ask(&mut self, now: Now, what: Pending) -> Ticket {
        let asked = Asked {
            what,
            mono_ms: now.mono_ms,
            position: self.position(),
        };
        self.tickets
            .issue(self.durable.generation.saturating_add(1), asked)
    }

    fn persist(&mut self, record: Record) {
        self.out.push(Effect::Persist(record));
    }

    fn alert(&mut self, alert: Alert) {
        self.out.push(Effect::Alert(alert));
    }

    fn answer(&mut self, request: CallId, result: Result<Answer, Reject>) {
        self.out.push(Effect::Answer {
            request,
            result: Box::new(result),
        });
    }

    fn touch(&mut self, tx_id: &TxId) {
        self.touched.insert(tx_id.clone());
    }

    fn rules_of(&self, tx_id: &TxId) -> Arc<Rules> {
        match self.state.ballot(tx_id) {
            Some(ballot) => ballot.rules.clone(),
            None => self.state.rules().clone(),
        }
    }

    /// The delay between two nodes' turns, in milliseconds. It is at least four times the store's
    /// latency, so that a slow store is not flooded with competing writes.
    fn stagger_ms(&self) -> u64 {
        LEAST_STAGGER_MS.max(self.writer.latency.times(4))
    }

    /// Forgets what this node alone knows about a ballot that needs nothing more.
    fn retire(&mut self, tx_id: &TxId, ballot: Option<&Ballot>) {
        if ballot.is_some_and(|ballot| !is_final(ballot.state) || !ballot.is_proven()) {
            return;
        }
        let Some(local) = self.locals.get(tx_id).filter(|local| local.is_idle()) else {
            return;
        };
        let Some(ballot) = ballot else {
            self.drop_local(tx_id);
            return;
        };
        // The chain can still undo a result. If no node kept watching, that ballot would count as
        // paid although it is not.
        if ballot.reservation.is_none() || !ballot.rules.settlement().is_observed() {
            self.drop_local(tx_id);
        } else if !local.afterwards {
            if let Some(local) = self.locals.get_mut(tx_id) {
                local.afterwards = true;
            }
            let mut recency = Recency::of(ballot);
            // A collected result is old, even if clocks that were ahead dated it in the future.
            if self.state.ballot(tx_id).is_none() {
                recency.concluded_ms = 0;
            }
            if let Some(oldest) = self.afterwards.add(tx_id.clone(), recency) {
                let rests = self
                    .state
                    .ballot(&oldest)
                    .is_none_or(|ballot| is_final(ballot.state))
                    && !self.last_collected.contains(&oldest);
                match self.locals.get_mut(&oldest) {
                    // It still needs attention, and is added again when it is next evaluated.
                    Some(local) if !rests || !local.is_idle() || local.may_be_undone => {
                        local.afterwards = false;
                    }
                    _ => self.drop_local(&oldest),
                }
            }
        }
    }

    fn drop_local(&mut self, tx_id: &TxId) {
        if let Some(at) = self.locals.remove(tx_id).and_then(|local| local.alarm) {
            self.timers
                .reschedule(Timer::Transaction(tx_id.clone()), Some(at), None);
        }
    }
}
