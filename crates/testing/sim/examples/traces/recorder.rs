//! Turns what the honest engines and the chain do in one run into steps of `spec/Trace.tla`. The
//! liars' steps are left out, because the specification lets a liar sign anything.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::{ChainAsk, Delivery, Effect};
use quorate_ethereum_rules::SafeRules as _;
use quorate_protocol::statement::{OperatorActBody, VoteBody, parse};
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::{Domain, Rules, RulesDigest, TxId};
use quorate_sim::plan::{Disk, Handed};
use quorate_sim::world::happening::Happening;
use quorate_sim::world::{Client, World};
use quorate_testkit::FakeVerifier;

use crate::Fallible;
use crate::entries::{parsed, translate, value_of};
use crate::module::{Module, list};
use crate::terms::{Terms, boolean, id, time};

#[derive(Default)]
pub(crate) struct Recorder {
    terms: Terms,
    /// The fields of the cluster that the genesis determines.
    genesis: String,
    documents: Vec<String>,
    honest: BTreeSet<String>,
    liars: BTreeSet<String>,
    /// The trustee whose keys each machine has.
    trustees: BTreeMap<usize, String>,
    /// The machines that have lost their disk, and have not started since.
    lost: BTreeSet<usize>,
    /// The rules in force in each trustee's log, and the entries that it has read.
    logs: BTreeMap<String, (RulesDigest, Vec<usize>)>,
    /// The id and the value for which each payload was reserved.
    payloads: BTreeMap<Vec<u8>, String>,
    /// The votes whose signing is already recorded.
    votes: BTreeSet<Vec<u8>>,
}

impl Recorder {
    pub(crate) fn cluster(&self) -> String {
        format!(
            "[{}, honest |-> {{{}}}, liars |-> {{{}}}, documents |-> {}]",
            self.genesis,
            list(&self.honest),
            list(&self.liars),
            self.documents.join(" @@ ")
        )
    }

    pub(crate) fn record(
        &mut self,
        world: &World,
        what: &Happening<'_>,
        out: &mut Module,
    ) -> Fallible<()> {
        let rules = world.rules();
        if self.documents.is_empty() {
            let (digest, safe) = (self.terms.digest(rules.digest()), rules.safe().is_some());
            self.genesis = format!("genesis |-> {digest}, ethereum |-> {}", boolean(safe));
            self.terms.first_nonce = rules.chain().first_nonce;
            self.learn_rules(world, rules)?;
        }
        match *what {
            Happening::Entry { entry, .. } => self.learn_entry(world, entry, out)?,
            Happening::Started { place } => self.start(world, place, out)?,
            Happening::Effect { place, effect } if !world.is_liar(place) => {
                self.effect(world, place, effect, out)?
            }
            Happening::Died {
                place,
                disk: Disk::Lost | Disk::Restored,
            } if !world.is_liar(place) => {
                self.lost.insert(place);
            }
            Happening::Mined(mined) => {
                let tx = match mined.foreign {
                    true if mined.payload.is_empty() => "Cancellation".into(),
                    // A repair calls the Safe itself. Every other foreign transaction calls a stranger.
                    true if rules
                        .safe()
                        .is_some_and(|it| mined.payload[1..].starts_with(&it.account.0)) =>
                    {
                        format!("Repair({})", self.terms.digest(rules.digest()))
                    }
                    true => "Foreign".into(),
                    false => self.transaction(&mined.payload, mined.succeeded),
                };
                let nonce = self.terms.nonce(mined.nonce);
                out.step("execute", &format!("nonce |-> {nonce}, tx |-> {tx}"));
            }
            Happening::Undone(mined) => {
                out.step(
                    "reorganise",
                    &format!("nonce |-> {}", self.terms.nonce(mined.nonce)),
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn start(&mut self, world: &World, place: usize, out: &mut Module) -> Fallible<()> {
        if self.lost.remove(&place) {
            let kept = world.places()[place].journal().approvals.iter();
            let kept =
                list(kept.map(|(tx_id, it)| format!("<<\"{tx_id}\", {}>>", time(it.counter))));
            let node = &self.trustees[&place];
            out.step(
                "lose disk",
                &format!("node |-> {node}, kept |-> {{{kept}}}"),
            );
        }
        let (rules, node_id) = (world.rules(), world.node_id(place));
        if rules.is_member(node_id) {
            self.trustees
                .insert(place, self.terms.trustee(rules.digest(), node_id)?);
        }
        Ok(())
    }

    fn learn_rules(&mut self, world: &World, rules: &Rules) -> Fallible<()> {
        if self
            .terms
            .documents
            .insert(rules.digest(), rules.clone())
            .is_some()
        {
            return Ok(());
        }
        let mut members = Vec::new();
        for member in rules.members() {
            let trustee = self.terms.trustee(rules.digest(), &member.node_id)?;
            match world.is_liar_id(&member.node_id) {
                true => self.liars.insert(trustee.clone()),
                false => self.honest.insert(trustee.clone()),
            };
            members.push(trustee);
        }
        self.documents.push(self.terms.document(rules, &members));
        Ok(())
    }

    /// Notes the documents, the payloads and the clients' own signatures in an entry.
    fn learn_entry(&mut self, world: &World, entry: &BoardEntry, out: &mut Module) -> Fallible<()> {
        match entry.op.as_ref().and_then(|it| it.op.as_ref()) {
            Some(Op::Propose(op)) => {
                let (header, _) = parsed::<OperatorActBody>(op.act.as_ref())?;
                let before = Arc::new(self.terms.rules(header.rules_digest)?.clone());
                self.learn_rules(world, &before.proposed(&op.document, &FakeVerifier)?)?;
            }
            // No engine signs a vote that a client has signed, so that vote first appears here.
            Some(Op::RecordVote(op)) => {
                let (header, vote) = parsed::<VoteBody>(op.vote.as_ref())?;
                let mut clients = clients(world, world.cluster().index(&header.node_id), &vote);
                if let Some(signed) = &op.vote
                    && !self.votes.contains(&signed.statement)
                    && !world.is_liar_id(&header.node_id)
                    && clients.any(|it| !matches!(it.handed, Handed::Choice))
                {
                    self.vote(world, &signed.statement, out)?;
                }
            }
            _ => {}
        }
        for event in &entry.events {
            if let Some(Event::Reserved(reserved)) = &event.event
                && let Some(reservation) = &reserved.reservation
            {
                let value = self.terms.value(&value_of(reserved.value.as_ref())?)?;
                let payment = list([id(&TxId::new(&event.tx_id)?), value]);
                self.payloads.insert(reservation.payload.clone(), payment);
            }
        }
        Ok(())
    }

    fn effect(
        &mut self,
        world: &World,
        place: usize,
        effect: &Effect,
        out: &mut Module,
    ) -> Fallible<()> {
        let node = &self.trustees[&place];
        match effect {
            Effect::Believed { entries, .. } => self.read(world, place, entries, out)?,
            Effect::Sign {
                domain: Domain::Vote,
                statement,
                ..
            } => self.vote(world, statement, out)?,
            Effect::Sign {
                domain, statement, ..
            } => {
                for term in self.terms.statements(*domain, statement)? {
                    let index = out.statements.index(term);
                    out.step("sign", &format!("node |-> {node}, statement |-> {index}"));
                }
            }
            Effect::Chain {
                ask: ChainAsk::Deliver(delivery),
                ..
            } => {
                let (nonce, tx) = (self.terms.nonce(delivery.nonce), self.delivered(delivery));
                out.step(
                    "deliver",
                    &format!("node |-> {node}, nonce |-> {nonce}, tx |-> {tx}"),
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn vote(&mut self, world: &World, bytes: &[u8], out: &mut Module) -> Fallible<()> {
        let (header, vote) = parse::<VoteBody>(bytes)?;
        self.votes.insert(bytes.to_vec());
        let act = match clients(world, world.cluster().index(&header.node_id), &vote).next() {
            Some(_) => "sign",
            None => "vote unasked",
        };
        let node = self.terms.signer(&header)?;
        let index = out.statements.index(self.terms.vote(&header, &vote)?);
        out.step(act, &format!("node |-> {node}, statement |-> {index}"));
        Ok(())
    }

    fn read(
        &mut self,
        world: &World,
        place: usize,
        entries: &[BoardEntry],
        out: &mut Module,
    ) -> Fallible<()> {
        let engine = world.places()[place].engine();
        let state = engine.ok_or("a stopped node reads the log")?.state();
        let (node, genesis) = (
            self.trustees[&place].clone(),
            state.rules().first().digest(),
        );
        let (mut rules, mut known) = self.logs.remove(&node).unwrap_or((genesis, Vec::new()));
        let restarts = entries.first().is_some_and(|entry| entry.revision == 1);
        if restarts {
            rules = genesis;
        }
        let (mut read, mut views) = (Vec::new(), BTreeSet::new());
        for entry in entries {
            self.learn_entry(world, entry, out)?;
            let term = translate(&mut self.terms, &mut rules, entry)?;
            read.extend(term.map(|term| out.entries.index(term)));
            let ballots = entry
                .events
                .iter()
                .filter_map(|it| state.ballot(&TxId::new(&it.tx_id).ok()?));
            views.extend(ballots.map(|ballot| out.views.index(self.terms.view(ballot))));
        }
        // A node that restarts with all its entries is in the same state as before.
        if restarts && read.starts_with(&known) {
            read.drain(..known.len());
        } else if restarts {
            known.clear();
            out.step("rewind", &format!("node |-> {node}"));
        }
        if !read.is_empty() {
            let (entries, views) = (list(&read), list(views));
            out.step(
                "read",
                &format!("node |-> {node}, entries |-> <<{entries}>>, views |-> {{{views}}}"),
            );
        }
        known.extend(read);
        self.logs.insert(node, (rules, known));
        Ok(())
    }

    /// A payload that no log has reserved gets an id that nobody has signed, so TLC refuses it.
    fn transaction(&self, payload: &[u8], succeeded: bool) -> String {
        let payment = self.payloads.get(payload);
        let payment = payment.map_or("Id(\"not reserved\", 1), NoValue", String::as_str);
        format!("Transaction({payment}, {})", boolean(succeeded))
    }

    /// The call of a payment contains its payload, and that of a cancellation contains none. The
    /// payload of a batch ends with a tag, the gas and a hash, which its call does not contain.
    fn delivered(&self, delivery: &Delivery) -> String {
        let mut payloads = self.payloads.keys().filter(|it| !it.is_empty());
        let unsent = if delivery.is_batch { 1 + 8 + 32 } else { 0 };
        let is_sent = |payload: &&Vec<u8>| {
            let sent = &payload[..payload.len() - unsent];
            delivery.call.windows(sent.len()).any(|part| part == sent)
        };
        match payloads.find(is_sent) {
            Some(payload) => self.transaction(payload, true),
            None => "Cancellation".into(),
        }
    }
}

/// The clients that have asked this member's node for a vote in the same ballot.
fn clients<'a>(
    world: &'a World,
    member: Option<usize>,
    vote: &'a VoteBody,
) -> impl Iterator<Item = &'a Client> {
    let all = world.clients().iter();
    all.filter(move |it| Some(it.node) == member && it.tx.id() == vote.tx_id)
}
