//! Applies the operations on members: bans, unbans, accusations and boot statements.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use crate::detector::{self, Conviction, accused_vote, convict, proof_digest};
use crate::ids::{NodeId, TxId};
use crate::state::step::{Effect, OpContext, malformed, node_id, unproven};
use crate::state::votes::{is_noted, state_of};
use crate::state::{Ban, LogState, Refusal, SILENT_REPUTATION};
use crate::statement::{
    Accusation, AccusationBody, Boot, OperatorActBody, VoteBody, open_field, parse,
};
use crate::wire::ban_proof::Kind;
use crate::wire::board_event::Event;
use crate::wire::{
    AccusationKind, Accusations, AccuseOp, Accused, BanOp, BanProof, Banned, BootOp, Booted,
    Misbehaviour, OperatorActKind, SignedStatement, SilencePolicy, UnbanOp, Unbanned,
    ViolationType,
};

/// The reputation after a ban was lifted: thousandths.
const PARDONED_REPUTATION: u32 = 500;

/// What a ban is for.
enum Grounds {
    Lie(Conviction),
    Accused(ViolationType),
    Silent,
}

impl LogState {
    /// Whether a ban by this proof was pardoned.
    ///
    /// A pardon for a lie covers every form of evidence for that lie. A ban for silence is never
    /// pardoned in this sense, because an unban raises the member's reputation instead.
    pub fn is_pardoned(&self, proof: &BanProof) -> bool {
        match &proof.kind {
            None | Some(Kind::Silence(_)) => false,
            Some(Kind::Accusations(_)) => self.pardoned.contains(&proof_digest(proof)),
            Some(Kind::Misbehaviour(misbehaviour)) => {
                self.pardoned.contains(&proof_digest(proof))
                    || lie_in(misbehaviour).is_some_and(|lie| self.pardoned_lies.contains(&lie))
            }
        }
    }

    /// Whether a verified accusation of one member by another would still count: the
    /// accused is not banned, the accuser is not and has not accused it before, and
    /// this statement was not pardoned.
    pub fn wants_accusation(
        &self,
        accused: &NodeId,
        by: &NodeId,
        accusation: &SignedStatement,
    ) -> bool {
        let member = self.members.get(accused);
        let open = member
            .is_some_and(|member| member.ban.is_none() && !member.accusations.contains_key(by));
        open && by != accused
            && !self.is_banned(by)
            && !self.pardoned.contains(&digest_of(accusation))
    }

    /// Whether t such acts would lift the ban in force of the member that they name.
    pub fn lifts(&self, act: &OperatorActBody) -> bool {
        let member = NodeId::new(&act.subject).ok();
        let member = member.and_then(|node_id| self.members.get(&node_id));
        let ban = member.and_then(|member| member.ban.as_ref());
        // All bans for silence have the same proof, so the time keeps an old act from lifting a new
        // ban.
        act.kind == OperatorActKind::Unban
            && ban.is_some_and(|ban| {
                act.pardoned.contains(&proof_digest(&ban.proof))
                    && act.time_ms.saturating_add(self.rules.clock_skew_ms()) >= ban.since_ms
            })
    }

    pub(super) fn ban(&mut self, op: &BanOp, step: &mut OpContext<'_>) -> Result<Effect, Refusal> {
        let node_id = node_id(&op.node_id)?;
        let Some(proof) = &op.proof else {
            return malformed("the proof is missing");
        };
        let Some(kind) = &proof.kind else {
            return malformed("the proof is missing");
        };
        let Some(member) = self.members.get(&node_id) else {
            return Err(Refusal::UnknownMember(node_id));
        };
        if member.ban.is_some() {
            return Ok(Effect::None);
        }
        // Evidence stays valid for ever, so anybody could otherwise undo an unban by writing it
        // again.
        if self.is_pardoned(proof) {
            return unproven("this was pardoned");
        }
        let grounds = match kind {
            Kind::Misbehaviour(proof) => Grounds::Lie(self.check_lie(&node_id, proof, step)?),
            Kind::Accusations(proof) => {
                Grounds::Accused(self.check_accusations(&node_id, proof, step)?)
            }
            Kind::Silence(_) if self.rules.silence() != SilencePolicy::Ban => {
                return unproven("the rules do not ban for silence");
            }
            Kind::Silence(_) if member.reputation >= SILENT_REPUTATION => {
                return unproven(format!(
                    "its reputation is {}, not below {SILENT_REPUTATION} thousandths",
                    member.reputation
                ));
            }
            Kind::Silence(_) => Grounds::Silent,
        };

        let kind = match &grounds {
            Grounds::Lie(conviction) => conviction.kind,
            Grounds::Accused(kind) => *kind,
            Grounds::Silent => ViolationType::SilentFailure,
        };
        let member = state_of(&mut self.members, &node_id);
        match grounds {
            Grounds::Lie(conviction) => {
                let Some(Kind::Misbehaviour(evidence)) = &proof.kind else {
                    return Ok(Effect::None);
                };
                let tx_id = &conviction.tx_id;
                let is_equivocation = detector::is_equivocation(evidence);
                let evidence = Some(evidence.clone());
                let is_collected = self.ballots.collected(tx_id).is_some();
                match self.ballots.get_mut(tx_id).map(Arc::make_mut) {
                    _ if is_equivocation => step.violation(None, member, &node_id, kind, evidence),
                    Some(ballot) if is_noted(ballot, &node_id, kind) => {}
                    Some(ballot) => step.note(ballot, member, &node_id, kind, evidence),
                    // A collected ballot's lies were noted before.
                    None if is_collected => {}
                    None => step.violation(Some(tx_id), member, &node_id, kind, evidence),
                }
                step.reputation(None, member, &node_id, 0);
            }
            Grounds::Accused(_) => {
                step.violation(None, member, &node_id, kind, None);
                step.reputation(None, member, &node_id, 0);
            }
            Grounds::Silent => {}
        }
        member.ban = Some(Ban {
            kind,
            since_ms: step.now_ms,
            proof: proof.clone(),
        });
        let banned = Banned {
            node_id: node_id.to_string(),
            r#type: kind.into(),
            proof: Some(proof.clone()),
        };
        step.event(None, Event::Banned(banned));
        Ok(Effect::Changed)
    }

    fn check_lie(
        &self,
        node_id: &NodeId,
        misbehaviour: &Misbehaviour,
        step: &OpContext<'_>,
    ) -> Result<Conviction, Refusal> {
        let signed_under = accused_vote(misbehaviour)
            .and_then(|vote| parse::<VoteBody>(&vote.statement).ok())
            .and_then(|(header, body)| match self.ballots.get(&body.tx_id) {
                Some(ballot) if ballot.rules.digest() == header.rules_digest => Some(&ballot.rules),
                _ => self.rules_by_digest(&header.rules_digest),
            });
        let rules = signed_under.unwrap_or(&self.rules);
        let conviction = convict(misbehaviour, rules, step.verifier)?;
        if conviction.node_id != *node_id {
            return unproven(format!("the evidence is about {}", conviction.node_id));
        }
        if !detector::bans(conviction.kind, rules) {
            return unproven(
                "under these rules this misbehaviour is recorded but does not lead to a ban",
            );
        }
        if detector::is_equivocation(misbehaviour) {
            return Ok(conviction);
        }
        // The ballot must move before the ban. After the ban the member's dissent would no longer
        // count, and its second vote would be refused.
        let ballot = self.ballots.get(&conviction.tx_id);
        let noted = ballot.is_some_and(|ballot| is_noted(ballot, node_id, conviction.kind));
        if let Some(ballot) = ballot
            && ballot.is_open()
            && (!noted || self.move_of(ballot, step.now_ms).is_some())
        {
            return Err(Refusal::AdvanceFirst(conviction.tx_id));
        }
        // A trustee may vote alone, see the ballot expire, lose its disk, and then vote with the
        // others when the ballot opens again. Its old vote then differs from t votes, but it is not
        // dissent.
        if conviction.kind == ViolationType::MinorityVote && !noted {
            return unproven(
                "this dissenting vote is not on record in the ballot, so it does not count as \
                 dissent",
            );
        }
        Ok(conviction)
    }

    fn check_accusations(
        &self,
        accused: &NodeId,
        proof: &Accusations,
        step: &OpContext<'_>,
    ) -> Result<ViolationType, Refusal> {
        // An accusation proves nothing by itself. With fewer than t, liars could ban honest
        // members.
        let opened = step.open_threshold::<AccusationBody>(&proof.accusations, &self.rules)?;
        for accusation in &opened {
            let by = &accusation.node_id;
            if accusation.body.accused != *accused {
                return unproven(format!("the accusation of {by} is about another member"));
            }
            if by == accused {
                return unproven("a member cannot accuse itself");
            }
            if self.is_banned(by) {
                return unproven(format!("{by} is banned, so its accusation does not count"));
            }
            if self.pardoned.contains(&digest_of(&accusation.signed)) {
                return unproven(format!("the accusation of {by} was pardoned"));
            }
        }
        match opened.first() {
            Some(first) => Ok(violation_of(first.body.kind)),
            None => unproven("there is no accusation"),
        }
    }

    pub(super) fn unban(
        &mut self,
        op: &UnbanOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let node_id = node_id(&op.node_id)?;
        let Some(member) = self.members.get(&node_id) else {
            return Err(Refusal::UnknownMember(node_id));
        };
        let Some(ban) = &member.ban else {
            return Ok(Effect::None);
        };
        let rules = &self.rules;
        // The acts of banned members count too, because a cluster with too many bans could
        // otherwise never recover.
        let acts = step.open_list::<OperatorActBody>(&op.acts, rules.threshold(), rules)?;
        let digest = proof_digest(&ban.proof);
        for act in &acts {
            let body = &act.body;
            let by = &act.node_id;
            if body.kind != OperatorActKind::Unban || body.subject != node_id.as_str() {
                return unproven(format!("the act of {by} is not an unban of this member"));
            }
            if !body.pardoned.contains(&digest) {
                return unproven(format!("the act of {by} does not pardon this ban"));
            }
            // All bans for silence have the same proof, so the time keeps an old act from lifting a
            // new ban.
            if body.time_ms.saturating_add(rules.clock_skew_ms()) < ban.since_ms {
                return unproven(format!("the act of {by} is older than the ban"));
            }
        }

        let ban = ban.proof.clone();
        let member = state_of(&mut self.members, &node_id);
        member.ban = None;
        let accusations = std::mem::take(&mut member.accusations).into_values();
        let further = std::mem::take(&mut member.further_accusations).into_values();
        let accusations = accusations
            .chain(further)
            .map(|accusation| digest_of(&accusation.signed));
        self.pardoned.extend(accusations);
        match &ban.kind {
            Some(Kind::Accusations(proof)) => {
                self.pardoned
                    .extend(proof.accusations.iter().map(digest_of));
            }
            Some(Kind::Misbehaviour(misbehaviour)) => {
                self.pardoned_lies.extend(lie_in(misbehaviour));
            }
            Some(Kind::Silence(_)) | None => {}
        }
        for act in &acts {
            self.pardoned.extend(&act.body.pardoned);
        }
        let unbanned = Unbanned {
            node_id: node_id.to_string(),
        };
        step.event(None, Event::Unbanned(unbanned));
        step.reputation(None, member, &node_id, PARDONED_REPUTATION);
        Ok(Effect::Changed)
    }

    pub(super) fn accuse(
        &mut self,
        op: &AccuseOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let accusation: Accusation = open_field(&op.accusation, &self.rules, step.verifier)?;
        let by = accusation.node_id.clone();
        let accused = accusation.body.accused.clone();
        if by == accused {
            return malformed("a member cannot accuse itself");
        }
        let Some(member) = self.members.get(&accused) else {
            return Err(Refusal::UnknownMember(accused));
        };
        let kind = accusation.body.kind;
        let key = (by.clone(), kind);
        let first = member.accusations.get(&by);
        if first.is_some_and(|first| first.body.kind == kind)
            || member.further_accusations.contains_key(&key)
            || self.pardoned.contains(&digest_of(&accusation.signed))
        {
            return Ok(Effect::None);
        }
        if self.is_banned(&by) {
            return Err(Refusal::Banned(by));
        }
        let event = Accused {
            node_id: accused.to_string(),
            by: by.to_string(),
            kind: kind.into(),
            accusation: Some(accusation.signed.clone()),
        };
        let about = accusation.body.tx_id.clone();
        let member = state_of(&mut self.members, &accused);
        match member.accusations.entry(by) {
            Entry::Vacant(entry) => {
                entry.insert(accusation);
            }
            Entry::Occupied(_) => {
                member.further_accusations.insert(key, accusation);
            }
        }
        step.event(about.as_ref(), Event::Accused(event));
        Ok(Effect::Changed)
    }

    pub(super) fn boot(
        &mut self,
        op: &BootOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let boot: Boot = open_field(&op.boot, &self.rules, step.verifier)?;
        let member = state_of(&mut self.members, &boot.node_id);
        if member.boot.as_ref() == Some(&boot.signed) {
            return Ok(Effect::None);
        }
        let current = member.generation;
        let found = boot.body.generation;
        if found <= current {
            return Err(Refusal::StaleGeneration { current, found });
        }
        member.generation = found;
        // The node may have been downgraded. If not, it announces its version again.
        member.protocol = super::FIRST_PROTOCOL;
        member.boot = Some(boot.signed);
        let booted = Booted {
            node_id: boot.node_id.to_string(),
            generation: found,
        };
        step.event(None, Event::Booted(booted));
        Ok(Effect::Changed)
    }
}

fn violation_of(kind: AccusationKind) -> ViolationType {
    match kind {
        AccusationKind::Unspecified => ViolationType::Unspecified,
        AccusationKind::InvalidSignature => ViolationType::InvalidSignature,
        AccusationKind::Malformed => ViolationType::Malformed,
        AccusationKind::Operator => ViolationType::Operator,
    }
}

/// Who lied, and about which transaction; nothing is verified.
fn lie_in(misbehaviour: &Misbehaviour) -> Option<(NodeId, TxId)> {
    detector::subject(misbehaviour).map(|subject| (subject.header.node_id, subject.tx_id))
}

fn digest_of(signed: &SignedStatement) -> [u8; 32] {
    *blake3::hash(&signed.statement).as_bytes()
}
