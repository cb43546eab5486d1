//! Translates the entries that an engine derives from its log into the arguments of `Apply` in
//! `spec/Quorate.tla`.

use quorate_protocol::ballot::state_name;
use quorate_protocol::proof::rules_value;
use quorate_protocol::rules::digest_of;
use quorate_protocol::statement::{
    Body, EndingBody, Header, OperatorActBody, RequestBody, VoteBody, parse,
};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{
    self, BallotState, BoardEntry, EndingAct, RequestChange, RequestState, SignedStatement,
    ban_proof, choice, misbehaviour,
};
use quorate_protocol::{NodeId, RulesDigest, TxId, Value};

use crate::Fallible;
use crate::module::list;
use crate::terms::{self, Terms};

pub(crate) fn parsed<B: Body>(signed: Option<&SignedStatement>) -> Fallible<(Header, B)> {
    Ok(parse(
        &signed.ok_or("an entry lacks its statement")?.statement,
    )?)
}

pub(crate) fn value_of(choice: Option<&wire::Choice>) -> Fallible<Value> {
    match choice.and_then(|it| it.kind.as_ref()) {
        Some(choice::Kind::Number(number)) => Ok(Value::Number(*number)),
        Some(choice::Kind::Data(data)) => Ok(Value::data(data)?),
        _ => Err("an event lacks its value".into()),
    }
}

fn id(tx_id: &str) -> Fallible<String> {
    Ok(format!("id |-> {}", terms::id(&TxId::new(tx_id)?)))
}

fn operators(terms: &mut Terms, acts: &[SignedStatement]) -> Fallible<String> {
    let signers = acts
        .iter()
        .map(|act| terms.signer(&parsed::<OperatorActBody>(Some(act))?.0));
    Ok(format!(
        "operators |-> {{{}}}",
        list(signers.collect::<Fallible<Vec<_>>>()?)
    ))
}

/// Translates one entry, and updates `rules` if the entry begins an epoch. Returns `None` for an
/// entry that changes nothing that the specification models.
pub(crate) fn translate(
    terms: &mut Terms,
    rules: &mut RulesDigest,
    entry: &BoardEntry,
) -> Fallible<Option<String>> {
    let op = entry.op.as_ref().and_then(|it| it.op.as_ref());
    let first = entry.events.first();
    let tx_id = first.map_or("", |it| &it.tx_id);
    let (op, fields) = match (
        op.ok_or("an entry lacks its operation")?,
        first.and_then(|it| it.event.as_ref()),
    ) {
        (Op::RecordVote(op), _) => {
            let (header, vote) = parsed(op.vote.as_ref())?;
            let (by, vote) = (terms.signer(&header)?, terms.vote(&header, &vote)?);
            ("vote", format!("by |-> {by}, vote |-> {vote}"))
        }
        (Op::Advance(_), Some(Event::StateChanged(changed))) => {
            let value = match changed.to() {
                BallotState::ThresholdReached => terms.value(&value_of(changed.value.as_ref())?)?,
                _ => "NoValue".into(),
            };
            let to = state_name(changed.to());
            (
                "advance",
                format!("{}, move |-> Move({to:?}, {value})", id(tx_id)?),
            )
        }
        (Op::Reserve(_), Some(Event::Reserved(it))) if it.anew => ("renew", id(tx_id)?),
        (Op::Reserve(_), _) => ("reserve", id(tx_id)?),
        (Op::Certify(_) | Op::ProveAbort(_), _) => ("prove", id(tx_id)?),
        (Op::Expire(_), _) => ("expire", id(tx_id)?),
        (Op::Supersede(op), _) => ("supersede", id(&op.tx_id)?),
        (Op::Conclude(_), Some(Event::Concluded(it))) => {
            let outcome = terms::outcome(it.outcome());
            (
                "conclude",
                format!("{}, outcome |-> {outcome:?}", id(tx_id)?),
            )
        }
        (Op::GiveUp(op), _) => ("give up", list([id(tx_id)?, operators(terms, &op.acts)?])),
        (Op::Ban(op), _) => ban(terms, *rules, op)?,
        (Op::Unban(op), _) => {
            let member = terms.trustee(*rules, &NodeId::new(&op.node_id)?)?;
            (
                "unban",
                format!("member |-> {member}, {}", operators(terms, &op.acts)?),
            )
        }
        (Op::Propose(op), _) => {
            let by = terms.signer(&parsed::<OperatorActBody>(op.act.as_ref())?.0)?;
            let value = terms.value(&rules_value(digest_of(&op.document)))?;
            (
                "propose",
                format!("by |-> {by}, {}, value |-> {value}", id(tx_id)?),
            )
        }
        (Op::Enact(_), _) => {
            for event in &entry.events {
                if let Some(Event::RulesChanged(changed)) = &event.event {
                    *rules = RulesDigest(changed.digest[..].try_into()?);
                }
            }
            ("enact", id(tx_id)?)
        }
        (Op::Request(signed), _) => request_statement(terms, signed)?,
        (Op::AttachedRequest(it), _) => {
            request_statement(terms, it.request.as_ref().ok_or("a request is missing")?)?
        }
        (Op::Ending(signed), _) => ending(terms, signed)?,
        (Op::AdvanceRequest(op), _) if follows_give_ups(entry) => {
            ("follow give-ups", format!("tx |-> \"{}\"", op.tx_id))
        }
        (Op::AdvanceRequest(_), Some(Event::RequestChanged(it))) => request_step(terms, it)?,
        (Op::AdvanceRequest(_), _) => ("end", id(tx_id)?),
        (Op::Advance(_) | Op::Conclude(_), _) => return Err("an entry lacks its event".into()),
        (
            Op::Accuse(_)
            | Op::MarkSilent(_)
            | Op::Boot(_)
            | Op::Lease(_)
            | Op::Release(_)
            | Op::Collect(_),
            _,
        ) => return Ok(None),
    };
    Ok(Some(format!("[op |-> {op:?}, {fields}]")))
}

fn ban(
    terms: &mut Terms,
    rules: RulesDigest,
    op: &wire::BanOp,
) -> Fallible<(&'static str, String)> {
    let member = format!(
        "member |-> {}",
        terms.trustee(rules, &NodeId::new(&op.node_id)?)?
    );
    let Some(ban_proof::Kind::Misbehaviour(lie)) =
        op.proof.as_ref().and_then(|it| it.kind.as_ref())
    else {
        return Ok(("exclude", member));
    };
    let vote = lie.kind.as_ref().and_then(|kind| match kind {
        misbehaviour::Kind::DoubleVote(proof) => proof.first.as_ref(),
        misbehaviour::Kind::MinorityVote(proof) => proof.dissent.as_ref(),
    });
    Ok((
        "ban",
        list([member, id(parsed::<VoteBody>(vote)?.1.tx_id.as_str())?]),
    ))
}

fn ending(terms: &mut Terms, signed: &SignedStatement) -> Fallible<(&'static str, String)> {
    let (header, said) = parsed::<EndingBody>(Some(signed))?;
    let op = match said.act {
        EndingAct::Promise => "promise",
        _ => "give up for good",
    };
    let by = terms.signer(&header)?;
    Ok((op, format!("by |-> {by}, tx |-> \"{}\"", said.tx_id)))
}

/// Whether a step aborts an id that was given up, or drops late give-ups, which causes no event.
fn follows_give_ups(entry: &BoardEntry) -> bool {
    let mut events = entry.events.iter().map(|it| &it.event);
    entry.events.is_empty() || events.any(|it| matches!(it, Some(Event::EndingChanged(_))))
}

fn request_statement(
    terms: &mut Terms,
    signed: &SignedStatement,
) -> Fallible<(&'static str, String)> {
    let (header, said) = parsed::<RequestBody>(Some(signed))?;
    // A request still belongs to its trustee after that trustee has replaced its keys.
    let name = format!("name |-> \"{}\"", header.node_id);
    if said.act == wire::RequestAct::Cancel {
        let request = terms.request(&said.tx_id, &said.value, said.expires_ms)?;
        return Ok(("cancel", format!("{name}, request |-> {request}")));
    }
    let (op, term) = match terms.answer(&said)? {
        Some(answer) => ("answer", answer),
        None => (
            "request",
            terms.request(&said.tx_id, &said.value, said.expires_ms)?,
        ),
    };
    Ok((
        op,
        format!("by |-> {}, {name}, {op} |-> {term}", terms.signer(&header)?),
    ))
}

fn request_step(
    terms: &mut Terms,
    changed: &wire::RequestChanged,
) -> Fallible<(&'static str, String)> {
    let view = changed
        .request
        .as_ref()
        .ok_or("an event lacks its request")?;
    let (tx_id, value) = (TxId::new(&view.tx_id)?, value_of(view.value.as_ref())?);
    let request = format!(
        "request |-> {}",
        terms.request(&tx_id, &value, view.expires_ms)?
    );
    match (changed.change(), view.tries.last()) {
        (RequestChange::Released, Some(ballot)) => Ok(("release", list([request, id(ballot)?]))),
        (RequestChange::Lapsed, _) => Ok(("lapse", request)),
        (RequestChange::Closed, _) if view.state() == RequestState::Cancelled => {
            Ok(("finish cancelling", request))
        }
        (RequestChange::Closed, _) => Ok(("close", request)),
        (other, _) => Err(format!("{other:?} is not a valid step of a request").into()),
    }
}
