//! Says which requests a change of the rules would pay, and which ballots it would end.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::Engine;
use quorate_invoice::{listed, quoted};
use quorate_protocol::advice::Command;
use quorate_protocol::request::{Request, Requested};
use quorate_protocol::wire::{ConsequenceKind, RequestAct, RulesConsequence};
use quorate_protocol::{Rules, TxId, command};

use super::{Accepted, Answer, NAMED, flag};
use crate::payments::book::Book;

/// How many requests an answer describes.
const DESCRIBED: usize = 100;

/// A request that has enough approvals only under the new rules.
struct Released {
    /// All requests for the id, which are shared with the log's state, and this one's index.
    requested: Arc<Requested>,
    index: usize,
    /// Whether this node obeys a stop that the replicated log does not show yet.
    has_unpublished_stop: bool,
}

impl Released {
    fn request(&self) -> &Request {
        &self.requested.all[self.index]
    }

    /// Who has stopped it. A trustee that leaves counts too, although its answer leaves with it.
    fn stops(&self) -> impl Iterator<Item = String> {
        let published = self.request().answers.iter().filter_map(|(by, answer)| {
            let deed = match answer.act {
                RequestAct::Decline => "has declined it",
                RequestAct::Withdraw => "has withdrawn from it",
                _ => return None,
            };
            Some(match answer.reason.as_str() {
                "" => format!("{by} {deed}"),
                reason => format!("{by} {deed} with {}", quoted(reason)),
            })
        });
        published.chain(
            self.has_unpublished_stop
                .then(|| "this trustee has stopped it".to_owned()),
        )
    }

    fn holds_vote(&self, accepted: &Accepted) -> bool {
        self.stops().next().is_some() && !accepted.releases.contains(&self.request().digest)
    }
}

pub(super) struct Releases {
    now: Arc<Rules>,
    account: Option<String>,
    by_id: BTreeMap<TxId, Vec<Released>>,
    open_ballots: usize,
}

impl Releases {
    pub(super) fn of(engine: &Engine, next: &Rules) -> Self {
        let log = engine.state();
        let now = log.rules();
        let mut by_id = BTreeMap::<_, Vec<_>>::new();
        // A change adds no approvals, so only a lower threshold can release anything.
        if next.threshold() < now.threshold() {
            for (tx_id, requested) in log.requests() {
                for (index, request) in requested.all.iter().enumerate() {
                    let staying = log.approvers(request).filter(|id| next.keeps(now, id));
                    if log.approvers(request).count() < now.threshold()
                        && staying.count() >= next.threshold()
                        && !log.is_used(tx_id)
                    {
                        by_id.entry(tx_id.clone()).or_default().push(Released {
                            requested: requested.clone(),
                            index,
                            has_unpublished_stop: engine.has_unpublished_stop(tx_id, request),
                        });
                    }
                }
            }
        }
        let open = log
            .unfinished()
            .filter(|ballot| ballot.is_open() && !ballot.tx_id.is_rules());
        Self {
            now: now.clone(),
            account: engine.account_name().map(str::to_owned),
            by_id,
            open_ballots: open.count(),
        }
    }

    pub(super) fn accept(&self, name: &str, accepted: &mut Accepted) -> bool {
        let named = TxId::new(name)
            .ok()
            .and_then(|tx_id| self.by_id.get(&tx_id));
        let digests = named
            .into_iter()
            .flatten()
            .map(|released| released.request().digest);
        accepted.releases.extend(digests);
        named.is_some()
    }

    /// The ids of the stopped requests whose payment no operator has accepted.
    fn unaccepted(&self, accepted: &Accepted) -> Vec<&str> {
        let holds_vote =
            |all: &[Released]| all.iter().any(|released| released.holds_vote(accepted));
        let held = self.by_id.iter().filter(|(_, all)| holds_vote(all));
        held.map(|(tx_id, _)| tx_id.as_str()).collect()
    }

    fn withdraw(&self) -> Command {
        command!(on self.account.as_deref(), "quorate withdraw ID")
    }

    /// The warning for a change that this node can no longer hold up.
    pub(super) fn last_call(&self, change: &TxId, accepted: &Accepted) -> Option<String> {
        let ids = self.unaccepted(accepted);
        (!ids.is_empty()).then(|| {
            format!(
                "if {change} comes into force, it pays what a trustee has stopped: {}. To prevent that, \
                 have the approvers run {} now",
                listed(ids, NAMED),
                self.withdraw()
            )
        })
    }

    fn describe(&self, book: &Book, tx_id: &TxId, released: &Released) -> String {
        let request = released.request();
        let payment = book.describe(
            &self.now,
            tx_id,
            &request.value,
            request.attachment.as_deref(),
        );
        let approvals = request
            .answers
            .iter()
            .filter(|(_, answer)| answer.act == RequestAct::Approve);
        let approvers = listed(approvals.map(|(by, _)| by), NAMED);
        let approved = format!("{tx_id}: {}, approved by {approvers}", payment.description);
        match listed(released.stops(), NAMED).as_str() {
            "" => approved,
            stops => format!("{approved}, but {stops}"),
        }
    }

    fn warning(&self) -> Option<String> {
        let open = match self.open_ballots {
            _ if !self.now.settlement().has_owners() => return None,
            0 => return None,
            1 => "1 ballot is open".to_owned(),
            count => format!("{count} ballots are open"),
        };
        Some(format!(
            "{open}. A ballot that has no nonce when the change is decided ends FAILED. The nodes try \
             an approved request again by themselves. Repeat a direct vote as {} advises",
            command!(on self.account.as_deref(), "quorate status TX")
        ))
    }

    pub(super) fn answer(&self, book: &Book, accepted: &Accepted) -> Answer {
        let mut all = Vec::new();
        for (tx_id, rivals) in &self.by_id {
            all.extend(rivals.iter().map(|released| (tx_id, released)));
        }
        all.sort_by_cached_key(|(_, released)| !released.holds_vote(accepted));
        let mut summary = match all.len() {
            0 => "the change releases no request".to_owned(),
            1 => {
                "1 request would be paid at once, because its approvals would be enough".to_owned()
            }
            count => format!(
                "{count} requests would be paid at once, because their approvals would be enough"
            ),
        };
        if all.len() > DESCRIBED {
            summary += &format!(". Only {DESCRIBED} are listed, beginning with the stopped ones");
        }
        let consequences = all
            .iter()
            .take(DESCRIBED)
            .map(|(tx_id, released)| RulesConsequence {
                kind: ConsequenceKind::Release.into(),
                name: tx_id.to_string(),
                description: self.describe(book, tx_id, released),
                holds_vote: released.holds_vote(accepted),
                ..RulesConsequence::default()
            });
        let ids = self.unaccepted(accepted);
        let objection = (!ids.is_empty()).then(|| {
            format!(
                "The change would pay what a trustee has declined or withdrawn from: {}. To prevent that, \
                 first have the approvers run {}. To pay it anyway, vote with {}",
                listed(&ids, NAMED),
                self.withdraw(),
                flag("--release", ids.iter().copied().take(NAMED))
            )
        });
        Answer {
            summary,
            consequences: consequences.collect(),
            objection,
            warning: self.warning(),
        }
    }
}
