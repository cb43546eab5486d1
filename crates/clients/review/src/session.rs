//! Reviews, requests and answers lists of any length, in as many calls as the node needs.

use quorate_client::{Client, Error};
use quorate_invoice::Status;
use quorate_invoice::warning::item_error;
use quorate_protocol::message::Message;
use quorate_protocol::reasons;
use quorate_protocol::statement::to_memo;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    AnswerRequestsRequest, AnswerResult, ApproveUnlessDeclinedRequest, ApproveWithPasskeyRequest,
    AttachedValue, CancelRequestsRequest, CreateChallengeRequest, CreateChallengeResponse,
    ItemError, Overrule, OverruleStopsRequest, PasskeyAssertion, Payment, PolicyRuling, RequestAct,
    RequestItem, RequestName, ReviewRequest, ReviewResponse, ReviewRunRequest, Submission,
};
use tonic::Code;

use crate::stops::is_declined;

/// The most items that the node takes in one call, and so the most that one use of a passkey approves.
pub const CHUNK: usize = 1_000;

/// Whether the payment has a request that still takes answers.
pub fn is_open(payment: &Payment) -> bool {
    payment.request.as_ref().is_some_and(|it| !it.closed)
}

/// Whether this very value has t votes or is paid. Until it is CONFIRMED, it can still fail.
pub fn has_threshold(payment: &Payment) -> bool {
    matches!(
        Status::of(payment),
        Status::ThresholdReached | Status::Submitted | Status::Confirmed
    )
}

/// Whether this very value is decided but not yet confirmed, so that it can still fail.
pub fn is_unconfirmed(payment: &Payment) -> bool {
    has_threshold(payment) && Status::of(payment) != Status::Confirmed
}

/// The hash that block explorers know, once the node has found it.
pub fn transaction_hash(submission: &Submission) -> Option<String> {
    match (&submission.transaction_hash, &submission.chain_tx_hash) {
        (_, bytes) if bytes.is_empty() => None,
        // An older node sends only the bytes.
        (text, bytes) if text.is_empty() => Some(
            bytes
                .iter()
                .fold("0x".to_owned(), |all, it| format!("{all}{it:02x}")),
        ),
        (text, _) => Some(text.clone()),
    }
}

/// The item for exactly the reviewed bytes, which no later change of the address book can alter.
pub fn exact(payment: &Payment, memo: &str) -> RequestItem {
    // The node has the attachment of a request that is open.
    let attachment = payment.attachment.clone().filter(|_| !is_open(payment));
    let value = payment.value.clone();
    RequestItem {
        tx_id: payment.tx_id.clone(),
        what: match attachment {
            None => value.map(What::Value),
            attachment => Some(What::Attached(AttachedValue { value, attachment })),
        },
        memo: memo.to_owned(),
    }
}

/// A request to answer.
pub struct Pick {
    /// Its id and its digest.
    pub name: RequestName,
    /// Whether the review has shown this trustee's decline. Only then may an approval replace it.
    pub replaces_decline: bool,
    /// The stops that a person has seen, and has chosen to overrule.
    pub stop_ids: Vec<u64>,
}

/// The call that carries an answer.
#[derive(PartialEq)]
enum Method {
    Answer,
    ApproveUnlessDeclined,
    Overrule,
    Cancel,
}

impl Pick {
    /// Makes the approval overrule the stops of a payment that a person has been shown.
    pub fn overrule(&mut self, shown: &Payment) {
        self.stop_ids = shown.stops.iter().map(|stop| stop.id).collect();
    }

    /// The request with the stops to overrule.
    pub fn to_overrule(&self) -> Overrule {
        Overrule {
            request: Some(self.name.clone()),
            stop_ids: self.stop_ids.clone(),
        }
    }

    fn method(&self, act: RequestAct) -> Method {
        match act {
            RequestAct::Cancel => Method::Cancel,
            RequestAct::Approve if !self.stop_ids.is_empty() => Method::Overrule,
            RequestAct::Approve if !self.replaces_decline => Method::ApproveUnlessDeclined,
            _ => Method::Answer,
        }
    }
}

impl From<&Payment> for Pick {
    fn from(payment: &Payment) -> Self {
        let (tx_id, digest) = (payment.tx_id.clone(), payment.digest.clone());
        Self {
            name: RequestName {
                tx_id,
                digest,
                shown: None,
            },
            replaces_decline: is_declined(payment),
            stop_ids: Vec::new(),
        }
    }
}

/// An item to which an act does not apply.
pub struct Skipped {
    /// Its id.
    pub tx_id: String,
    /// Its row, if it is from a file.
    pub row: Option<usize>,
    /// The payee's name in that row, if it has one.
    pub payee: String,
    /// Why the act does not apply.
    pub error: ItemError,
}

/// An approval that the trustee's policy holds.
pub struct Held {
    /// The request's id.
    pub tx_id: String,
    /// What the request waits for.
    pub ruling: PolicyRuling,
}

/// What became of the answers to some requests.
#[derive(Default)]
pub struct Answered {
    /// The requests whose answers are in the replicated log.
    pub recorded: Vec<Payment>,
    /// The requests whose stops the node obeys, although the other trustees have not heard of them.
    pub unpublished: Vec<Payment>,
    /// How many the other trustees had decided before this trustee could approve them.
    pub paid: usize,
    /// How many of those are not yet confirmed.
    pub unconfirmed: usize,
    /// The approvals that the trustee's policy holds.
    pub held: Vec<Held>,
    /// The answers that had no effect.
    pub skipped: Vec<Skipped>,
    /// Those of the skipped requests that have a new warning since their review.
    pub outdated: Vec<RequestItem>,
    /// After a stop, what will become of each id. A node before release 0.4.0 does not say.
    pub outcomes: Vec<quorate_protocol::wire::PaymentOutcome>,
}

impl Answered {
    fn add(&mut self, act: RequestAct, picks: &[Pick], results: Vec<AnswerResult>) {
        for (pick, result) in picks.iter().zip(results) {
            let tx_id = pick.name.tx_id.clone();
            self.outcomes.extend(result.outcome);
            let is_unpublished_stop = act != RequestAct::Approve
                && result
                    .payment
                    .as_ref()
                    .is_some_and(|payment| payment.stop_unpublished);
            match result.error {
                Some(error) if is_unpublished_stop && error.reason == reasons::NOT_RECORDED => {
                    self.unpublished.extend(result.payment);
                }
                None if result.hold.is_some() => self.held.push(Held {
                    tx_id,
                    ruling: result.hold.unwrap_or_default(),
                }),
                None => self.recorded.extend(result.payment),
                // The others were faster, and the outcome is the one that this trustee wants.
                Some(_)
                    if act == RequestAct::Approve
                        && result.payment.as_ref().is_some_and(has_threshold) =>
                {
                    self.paid += 1;
                    self.unconfirmed +=
                        usize::from(result.payment.as_ref().is_some_and(is_unconfirmed));
                }
                Some(error) => {
                    let outdated = result
                        .payment
                        .filter(|_| error.reason == reasons::REVIEW_OUTDATED);
                    self.outdated.extend(outdated.map(|it| exact(&it, "")));
                    self.skipped.push(Skipped {
                        tx_id,
                        row: None,
                        payee: String::new(),
                        error,
                    });
                }
            }
        }
    }
}

/// A call has failed. Repeating the whole list is safe.
pub struct Interrupted {
    /// How many items were recorded before that call.
    pub done: usize,
    /// The error of the call.
    pub error: Error,
}

/// The calls to one node.
#[derive(Clone, Copy)]
pub struct Session<'a> {
    /// The node.
    pub client: &'a Client,
    /// The trustee's other accounts, by their names.
    pub others: &'a [(String, Client)],
    /// Is told before each call how many items are done, and how many there are.
    pub progress: &'a (dyn Fn(usize, usize) + Sync),
}

impl Session<'_> {
    /// Has the node review items. The response has one review for each.
    pub async fn review(self, items: &[RequestItem]) -> Result<ReviewResponse, Error> {
        self.review_for(RequestAct::Unspecified, items).await
    }

    async fn review_part(
        self,
        act: RequestAct,
        request: ReviewRequest,
    ) -> Result<ReviewResponse, Error> {
        if act == RequestAct::Request {
            let ReviewRequest { items, earlier, .. } = request.clone();
            match self
                .client
                .review_run(ReviewRunRequest { items, earlier })
                .await
            {
                Err(error) if is_unknown_method(&error) => {}
                answer => return Ok(answer?.review.unwrap_or_default()),
            }
        }
        self.client.review(request).await
    }

    /// Has the node review the rows of a file. A request leaves out those that are already requested, so the
    /// node need not ask the chain about them.
    pub(crate) async fn review_for(
        self,
        act: RequestAct,
        items: &[RequestItem],
    ) -> Result<ReviewResponse, Error> {
        let mut all = ReviewResponse::default();
        for chunk in items.chunks(CHUNK) {
            (self.progress)(all.reviews.len(), items.len());
            let (items, earlier) = (chunk.to_vec(), all.totals);
            let request = ReviewRequest {
                items,
                earlier,
                for_vote: false,
            };
            let part = self.review_part(act, request).await?;
            if part.reviews.len() != chunk.len()
                || part
                    .reviews
                    .iter()
                    .any(|it| it.payment.is_none() && it.error.is_none())
            {
                return Err(
                    tonic::Status::data_loss("the node has not reviewed every item").into(),
                );
            }
            if part.protocol == 0
                && chunk
                    .iter()
                    .any(|it| matches!(it.what, Some(What::Calls(_))))
            {
                let why = "this node is too old to encode contract calls and batches: upgrade it";
                return Err(tonic::Status::failed_precondition(why).into());
            }
            all.reviews.extend(part.reviews);
            // The totals and their warnings already include the earlier parts.
            all = ReviewResponse {
                reviews: all.reviews,
                ..part
            };
        }
        Ok(all)
    }

    /// Approves, declines, withdraws or cancels.
    pub async fn answer(
        self,
        act: RequestAct,
        reason: &str,
        picks: &[Pick],
    ) -> Result<Answered, Interrupted> {
        let (mut all, mut sent) = (Answered::default(), 0);
        let mut unrecorded = None;
        let alike = picks.chunk_by(|one, next| one.method(act) == next.method(act));
        let chunks: Vec<_> = alike.flat_map(|same| same.chunks(CHUNK)).collect();
        for chunk in chunks {
            (self.progress)(sent, picks.len());
            sent += chunk.len();
            let done = all.recorded.len();
            match self.send(act, reason, chunk).await {
                Ok(results) => all.add(act, chunk, results),
                // An older node that cannot publish fails the whole call, but it obeys the stops.
                Err(error)
                    if act != RequestAct::Approve
                        && error.reason().as_deref() == Some(reasons::NOT_RECORDED) =>
                {
                    unrecorded.get_or_insert(Interrupted { done, error });
                }
                Err(error) => return Err(unrecorded.unwrap_or(Interrupted { done, error })),
            }
        }
        unrecorded.map_or(Ok(all), Err)
    }

    /// Asks what a passkey must sign in order to approve these requests. The node adds the stops that
    /// are in force now, so the caller must compare them with those that the person has seen.
    pub async fn challenge(self, picks: &[Pick]) -> Result<CreateChallengeResponse, Error> {
        let overruled = picks
            .iter()
            .filter(|pick| pick.replaces_decline || !pick.stop_ids.is_empty());
        let request = CreateChallengeRequest {
            requests: picks.iter().map(|it| it.name.clone()).collect(),
            overruled: overruled.map(|it| it.name.tx_id.clone()).collect(),
        };
        self.client.create_challenge(request).await
    }

    /// Approves with a passkey's assertion over the challenge for these same requests.
    pub async fn approve_signed(
        self,
        picks: &[Pick],
        assertion: PasskeyAssertion,
    ) -> Result<Answered, Error> {
        let (assertion, mut all) = (Some(assertion), Answered::default());
        let answer = self
            .client
            .approve_with_passkey(ApproveWithPasskeyRequest { assertion });
        all.add(RequestAct::Approve, picks, answer.await?.results);
        Ok(all)
    }

    /// Completes the signed approval of these same requests with its confirmation code.
    pub async fn confirm_signed(self, picks: &[Pick], code: &str) -> Result<Answered, Error> {
        let request = quorate_protocol::wire::ConfirmApprovalRequest {
            code: code.to_owned(),
            requests: picks.iter().map(|pick| pick.name.clone()).collect(),
        };
        let results = self.client.confirm_approval(request).await?.results;
        let mut all = Answered::default();
        all.add(RequestAct::Approve, picks, results);
        Ok(all)
    }

    /// Sends picks that all need the same call.
    async fn send(
        self,
        act: RequestAct,
        reason: &str,
        picks: &[Pick],
    ) -> Result<Vec<AnswerResult>, Error> {
        let requests = Vec::from_iter(picks.iter().map(|pick| pick.name.clone()));
        match picks[0].method(act) {
            Method::Cancel => {
                let request = CancelRequestsRequest { requests };
                return Ok(self.client.cancel_requests(request).await?.results);
            }
            Method::Overrule => {
                let overrules = picks.iter().map(Pick::to_overrule).collect();
                let request = OverruleStopsRequest { overrules };
                return Ok(self.client.overrule_stops(request).await?.results);
            }
            Method::ApproveUnlessDeclined => {
                let request = ApproveUnlessDeclinedRequest {
                    requests: requests.clone(),
                };
                match self.client.approve_unless_declined(request).await {
                    Err(error) if is_unknown_method(&error) => {}
                    answer => return Ok(answer?.results),
                }
            }
            Method::Answer => {}
        }
        let request = AnswerRequestsRequest {
            act: act.into(),
            requests,
            reason: to_memo(reason),
        };
        Ok(self.client.answer_requests(request).await?.results)
    }
}

/// Whether an older node lacks the method. It denies unknown methods to approvers.
pub(crate) fn is_unknown_method(error: &Error) -> bool {
    matches!(error, Error::Status(it) if matches!(it.code(), Code::Unimplemented | Code::PermissionDenied))
}

pub(crate) fn refusal(reason: &str, message: impl Into<Message>) -> ItemError {
    item_error("tx_id", reason, message)
}
