//! Collects the payments that a review compares with each other.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::Engine;
use quorate_engine::replacements::predecessors;
use quorate_node_common::shared::human::mentioned_day;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::replica::history::{Key, call_keys, id_key, invoice_keys};
use quorate_protocol::ballot::is_final;
use quorate_protocol::message::Message;
use quorate_protocol::payment::{Action, Movement};
use quorate_protocol::statement::request_digest;
use quorate_protocol::wire::{Attachment, BallotState, FailureEvidence, RequestAct};
use quorate_protocol::{Rules, TxId, Value, compose};

use super::facts::Viewer;

/// How far a payment has come, and since when. A greater stage is more relevant to a review.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// It has failed or was aborted, but has no abort proof.
    Failed(u64),
    Paid(u64),
    Submitted(u64),
    /// It is requested or voted for, and can still be paid.
    Open(u64),
    /// It is being reviewed. It has an expiry if it is requested already.
    Listed {
        expires_ms: Option<u64>,
    },
}

impl Stage {
    fn of_ballot(state: BallotState, since_ms: u64) -> Self {
        match state {
            BallotState::Confirmed => Self::Paid(since_ms),
            BallotState::Submitted => Self::Submitted(since_ms),
            state if is_final(state) => Self::Failed(since_ms),
            _ => Self::Open(since_ms),
        }
    }
}

/// A value, and what came with its request.
type Attached = (Value, Option<Arc<Attachment>>);

/// What follows from an id and a value.
pub(super) struct Decoded {
    pub(super) tx_id: TxId,
    pub(super) value: Value,
    pub(super) digest: [u8; 32],
    pub(super) attachment: Option<Arc<Attachment>>,
    /// What the value does, in a cluster that decides payments.
    pub(super) call: Option<Action>,
    pub(super) movements: Vec<Movement>,
    id_key: Key,
    /// The first key is that of the whole value.
    pub(super) call_keys: Vec<Key>,
    pub(super) invoice_keys: Vec<Key>,
    /// The first of the failed payments that it replaces.
    replaces: Option<TxId>,
}

#[derive(Clone)]
pub(super) struct Known {
    decoded: Arc<Decoded>,
    pub(super) stage: Stage,
    /// Whether its money is spoken for, as far as this trustee is concerned.
    pub(super) is_committed: bool,
}

impl std::ops::Deref for Known {
    type Target = Decoded;

    fn deref(&self) -> &Decoded {
        &self.decoded
    }
}

impl Known {
    pub(super) fn new(
        rules: &Rules,
        tx_id: TxId,
        (value, attachment): Attached,
        stage: Stage,
    ) -> Self {
        let (call, id) = (
            rules.payment_with(&value, attachment.as_deref()),
            tx_id.as_str(),
        );
        let keys = rules
            .settlement()
            .payments()
            .zip(call.as_ref())
            .map(|(format, it)| (call_keys(&*format, it), invoice_keys(&*format, id, it)));
        let (call_keys, invoice_keys) = keys.unwrap_or_default();
        let decoded = Arc::new(Decoded {
            replaces: predecessors(rules, &tx_id).last(),
            digest: request_digest(rules.cluster_id(), &tx_id, &value),
            movements: call.iter().flat_map(|it| rules.movements(it)).collect(),
            id_key: id_key(id),
            call_keys,
            invoice_keys,
            tx_id,
            value,
            attachment,
            call,
        });
        Self {
            decoded,
            stage,
            is_committed: false,
        }
    }

    /// The keys under which its possible duplicates are found.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        let all = self.call_keys.iter().chain(&self.invoice_keys);
        all.chain([&self.id_key])
    }

    pub(super) fn is_batch(&self) -> bool {
        self.call.as_ref().is_some_and(|it| it.batch.is_some())
    }

    /// The id of its payment marker. Of the payments that share a marker, at most one is made.
    /// A replacement counts as sharing one, because it has a warning of its own.
    pub(super) fn marker(&self) -> &TxId {
        self.call
            .as_ref()
            .and_then(|it| it.again.as_ref())
            .or(self.replaces.as_ref())
            .unwrap_or(&self.tx_id)
    }

    /// Its id and where it stands, such as "inv-17 (paid on 2026-03-31)".
    pub(super) fn describe(&self, viewer: &Viewer<'_>) -> Message {
        let standing = match self.stage {
            Stage::Failed(ms) => compose!(
                "failed on ",
                mentioned_day(ms),
                ", with no proof that it is unpaid"
            ),
            Stage::Paid(ms) => {
                let paid_ms = viewer.node.kept.paid_ms(&self.tx_id, ms);
                compose!("paid on ", mentioned_day(paid_ms))
            }
            Stage::Submitted(ms) => compose!("being paid since ", mentioned_day(ms)),
            Stage::Open(ms) => compose!("open since ", mentioned_day(ms)),
            Stage::Listed { .. } => Message::from("in this list"),
        };
        compose!(&self.tx_id, " (", standing, ")")
    }
}

/// The open requests, and the ballots that are not archived yet. Programs make thousands of requests
/// one at a time, so `like` selects only those that can be for the same invoices.
pub(super) async fn in_memory(
    viewer: &Viewer<'_>,
    like: Option<&[Known]>,
) -> Result<Vec<Known>, ApiError> {
    let numbers = like.map(|it| BTreeSet::from_iter(it.iter().map(|it| last_digits(&it.tx_id))));
    let is_wanted = move |it: &TxId| {
        numbers
            .as_ref()
            .is_none_or(|all| all.contains(&last_digits(it)))
    };
    let look = move |engine: &Engine| {
        let (state, mut all) = (engine.state(), Vec::new());
        for (tx_id, requested) in state.requests().filter(|(tx_id, _)| is_wanted(tx_id)) {
            all.extend(requested.all.iter().map(|request| {
                let is_released = requested
                    .release
                    .as_ref()
                    .is_some_and(|it| it.digest == request.digest);
                let approves = request.answer_of(engine.node_id()) == RequestAct::Approve;
                (
                    tx_id.clone(),
                    (request.value.clone(), request.attachment.clone()),
                    Stage::Open(request.opened_ms),
                    is_released || approves,
                )
            }));
        }
        for ballot in state.ballots().filter(|it| {
            (it.is_open() || it.is_decided() || it.failure() == FailureEvidence::Unproven)
                && is_wanted(&it.tx_id)
        }) {
            let is_committed = ballot.state == BallotState::Submitted && ballot.requested.is_none();
            let stage = Stage::of_ballot(ballot.state, ballot.since_ms);
            let values = ballot.counts().into_keys();
            let values =
                values.filter(|it| !ballot.is_decided() || ballot.value.as_ref() == Some(it));
            all.extend(values.map(|it| {
                (
                    ballot.tx_id.user_id(),
                    (it.clone(), ballot.attachment.clone()),
                    stage,
                    is_committed,
                )
            }));
        }
        all
    };
    let all = viewer.node.look(look).await?;
    let cache = &mut viewer.node.recent.answers().decoded;
    let all = Vec::from_iter(all.into_iter().map(|(tx_id, value, stage, is_committed)| {
        let is_same = |it: &&Arc<Decoded>| {
            it.value == value.0 && it.attachment.is_some() == value.1.is_some()
        };
        let cached = cache
            .get(&tx_id)
            .and_then(|it| it.iter().find(is_same).cloned());
        let decoded = cached.unwrap_or_else(|| {
            let decoded = Known::new(&viewer.rules, tx_id.clone(), value, stage).decoded;
            if like.is_none() {
                cache.entry(tx_id).or_default().push(decoded.clone());
            }
            decoded
        });
        Known {
            decoded,
            stage,
            is_committed,
        }
    }));
    if like.is_none() {
        // A payment that only the cache still holds is no longer pending.
        cache.retain(|_, values| {
            values.retain(|it| Arc::strong_count(it) > 1);
            !values.is_empty()
        });
    }
    Ok(all)
}

/// What was or may have been decided under these ids, however long ago.
pub(super) async fn decided(viewer: &Viewer<'_>, ids: &[TxId]) -> Result<Vec<Known>, ApiError> {
    let found = viewer.look_up(ids, |engine, tx_id| {
        let ballots = engine.state().ballots_of(tx_id).into_iter();
        let views = ballots.filter_map(|it| engine.state().view_of_any_age(&it));
        let decided = views
            .filter(|it| it.submission.is_some() || it.failure() == FailureEvidence::Unproven)
            .filter_map(|it| {
                Some((
                    Stage::of_ballot(it.state(), it.since_ms),
                    Value::try_from(&it.value?).ok()?,
                ))
            });
        decided.max().map(|(stage, value)| {
            let attachment = engine.state().attachment(tx_id, &value).cloned();
            (tx_id.clone(), (value, attachment), stage)
        })
    });
    let found = found.await?.into_iter().flatten();
    Ok(found
        .map(|(tx_id, value, stage)| Known::new(&viewer.rules, tx_id, value, stage))
        .collect())
}

/// The number at the end of an id. All ids of one invoice have the same.
pub(super) fn last_digits(tx_id: &TxId) -> Option<u64> {
    let id = tx_id
        .as_str()
        .trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
    id.rsplit(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}
