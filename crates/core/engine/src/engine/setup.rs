//! Builds an engine. There is one constructor, and no guard can be switched off, so the simulator
//! runs the same engine as a node.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_protocol::state::LogState;
use quorate_protocol::wire::SignedStatement;
use quorate_protocol::{Address, NodeId, Rules, TxId, TxMap, Verifier};

use super::gate::Gate;
use super::log::start::Phase;
use super::peers::addresses::Addresses;
use super::peers::mesh::mesh_for;
use super::requests::approvals::Approvals;
use super::requests::vetoes::Vetoes;
use super::settlement::watched::WatchedResults;
use super::{ClaimedIds, Engine, Signing, StoredVetoes};
use crate::api::{Approval, Consent, Durable, LoadedPolicy, PolicyRecords, Trust};

/// The configuration of an engine.
#[derive(Clone, Debug)]
pub struct Config {
    /// The trustee that it acts for.
    pub node_id: NodeId,
    /// Any rules that contain this node's keys. The log determines which rules are in force.
    pub rules: Arc<Rules>,
    /// The node holds the vote key; without it only statements signed elsewhere are
    /// taken.
    pub signs_votes: bool,
    /// The node holds the chain key and submits decided values.
    pub submits: bool,
    /// The account that this node serves, if its trustee has several. Only advice uses the name.
    pub account_name: Option<String>,
    /// The address that this node announces to its peers, if it has one.
    pub advertises: Option<Address>,
    /// The protocol versions that this engine speaks. Only tests use other versions than
    /// [`crate::PROTOCOL_MIN`] to [`crate::PROTOCOL_VERSION`].
    pub speaks: RangeInclusive<u32>,
}

/// What the journal holds at a start, apart from what the engine looks up later.
#[derive(Clone, Debug)]
pub struct JournalContents {
    /// The boot generations.
    pub durable: Durable,
    /// From [`crate::Record::Approval`].
    pub approvals: BTreeMap<TxId, Approval>,
    /// From [`crate::Record::Address`].
    pub addresses: Vec<SignedStatement>,
    /// The records of the policy and the stops.
    pub policy: PolicyRecords,
}

/// All inputs of an engine.
///
/// The driver must also answer the engine's four checks, because approvals and votes wait for them:
///
/// | the engine asks with | the driver answers with |
/// |---|---|
/// | [`Engine::demands`] | [`crate::Event::Funding`] |
/// | [`Engine::unscreened`] | [`crate::Event::Screened`] |
/// | the proposals in [`Engine::state`] | [`crate::Event::RulesTried`] |
/// | [`Engine::destinations`] | [`crate::Event::Destination`] |
pub struct Setup {
    /// The configuration.
    pub config: Config,
    /// Verifies signatures.
    pub verifier: Arc<dyn Verifier>,
    /// The state of any snapshot of this node, or else the state of an empty log.
    /// [`crate::Event::Kept`] supplies the later segments.
    pub state: LogState,
    /// What the journal holds.
    pub journal: JournalContents,
    /// Reads the stops of ended requests from the journal.
    pub vetoes: Arc<dyn StoredVetoes>,
    /// The trustee's policy and address book.
    pub loaded_policy: LoadedPolicy,
    /// The CAs of the trustee's clients, and their revocations.
    pub trust: Trust,
    /// The numbers of the active passkeys.
    pub passkeys: BTreeSet<u64>,
    /// The ids that the trustee's accounts have claimed, or `None` if it has only one account.
    pub claims: Option<Arc<dyn ClaimedIds>>,
}

impl Engine {
    /// An engine after a start. It waits for [`crate::Event::Kept`] and [`crate::Event::Start`].
    pub fn new(setup: Setup) -> Self {
        let Setup {
            config,
            verifier,
            state,
            journal,
            vetoes,
            loaded_policy,
            trust,
            passkeys,
            claims,
        } = setup;
        let mut kept = journal.policy;
        let consents = kept.consents.values_mut().flat_map(|all| &mut all.each);
        consents.for_each(Consent::upgrade);
        let gate = Gate {
            dates: Default::default(),
            loaded_policy,
            claimed: claims,
            destinations: BTreeMap::new(),
            forecasts: BTreeMap::new(),
            screenings: Default::default(),
            vetoes: Vetoes::new(vetoes),
            pauses: 0,
            has_found_loss: false,
            trust,
            passkeys,
            kept,
            changed_consents: 0,
            counted: None,
            habits: Default::default(),
            delays: BTreeSet::new(),
            refused: VecDeque::new(),
        };
        let generation = journal.durable.generation.saturating_add(1);
        let mut engine = Self {
            generation,
            mesh: mesh_for(state.rules(), &config.node_id, generation),
            durable: journal.durable,
            verifier,
            addresses: Addresses::default(),
            admission: Default::default(),
            unspread: Default::default(),
            state,
            writer: Default::default(),
            reports: Default::default(),
            attempts: Default::default(),
            approvals: Approvals::new(journal.approvals),
            gate,
            passes: Default::default(),
            clock: Default::default(),
            phase: Phase::Kept,
            signing: Signing::Open,
            votes_from_ms: 0,
            tickets: Default::default(),
            boots: Vec::new(),
            peers: Default::default(),
            presence: BTreeMap::new(),
            accusations: Default::default(),
            acts: BTreeMap::new(),
            messages: Default::default(),
            locals: TxMap::default(),
            afterwards: WatchedResults::default(),
            last_collected: Vec::new(),
            duplicates: Default::default(),
            calls: BTreeMap::new(),
            touched: BTreeSet::new(),
            evaluations: 0,
            timers: Default::default(),
            out: Default::default(),
            config,
        };
        engine.load_addresses(journal.addresses);
        engine
    }
}
