//! Checks a client's vote, passes it to the engine through the mailbox, and converts the answer.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_engine::{Answer, CallId, Event, Handed, Reject, Submit, Wait};
use quorate_node_common::shared::locks::{is_locked_out, repeats};
use quorate_node_common::shared::mailbox::{Gone, Mailbox, Message, VoteCall};
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::view::ballot_of;
use quorate_node_payments::policy::permit;
use quorate_protocol::statement::{self, VoteBody};
use quorate_protocol::wire::{SubmitRequest, SubmitResponse, WaitFor, submit_request};
use quorate_protocol::{Choice, TxId, Value};
use quorate_tasks::{Task, spawn};
use quorate_telemetry::TraceContext;
use quorate_tls::{Identity, PeerInfo};

use crate::service::{Api, exact_tx_id, name_of};

/// The most time before its deadline at which a vote that waits for its turn is turned away. An
/// overloaded engine may need that long to answer.
const FOR_THE_REFUSAL: Duration = Duration::from_secs(2);

/// Tells the engine that a request was abandoned, when its caller disconnects.
struct Abandon {
    request: CallId,
    mailbox: Option<Mailbox>,
}

impl Drop for Abandon {
    fn drop(&mut self) {
        let (request, Some(mailbox)) = (self.request, self.mailbox.take()) else {
            return;
        };
        // A drop cannot wait for room in the mailbox, and the threads may be ending.
        if tokio::runtime::Handle::try_current().is_ok() {
            let abandon = async move { mailbox.event(Event::Abandon { request }).await };
            spawn("end of a call", Task::job(abandon));
        }
    }
}

impl Api {
    /// Casts one vote, whether it came by `Submit` or on a `SubmitStream`.
    pub(super) async fn cast(
        &self,
        client: Option<&PeerInfo>,
        request: SubmitRequest,
        deadline: Duration,
        link: Option<TraceContext>,
    ) -> Result<SubmitResponse, ApiError> {
        let arrived = Instant::now();
        let mut submit = read_submit(request).inspect_err(|_| {
            self.node.meter.client_votes.of(["refused"]).inc();
        })?;
        submit.client = name_of(client);
        // The rows of a client that keeps retrying would use up the journal's reserve for stops.
        if let Some((client, tx_id)) = client.zip(named(&submit))
            && self.node.engine_status.borrow().room
        {
            self.storage
                .requests
                .note(client, tx_id, &submit.handed, self.node.clock.wall_ms());
        }
        let client = client.map(|peer| &peer.identity);
        let mut answer = self
            .submit_vote(client, submit, deadline, (arrived, link))
            .await?;
        if answer.ballot.failure != 0 || answer.ballot.undone_ms > 0 {
            let id = exact_tx_id(&answer.ballot.tx_id)?;
            let advised = self.look(move |engine| ballot_of(engine, &id, None)).await;
            answer.ballot = advised.ok().flatten().unwrap_or(answer.ballot);
        }
        self.services
            .assessor
            .add_transaction(&mut answer.ballot)
            .await;
        Ok(SubmitResponse {
            ballot: Some(answer.ballot),
            vote: Some(answer.vote),
            repeated: answer.repeated,
        })
    }

    async fn submit_vote(
        &self,
        client: Option<&Identity>,
        mut submit: Submit,
        deadline: Duration,
        (arrived, link): (Instant, Option<TraceContext>),
    ) -> Result<Answer, ApiError> {
        if let Some(why) = self.not_now() {
            self.node.meter.client_votes.of(["refused"]).inc();
            return Err(why);
        }
        let tx_id = named(&submit);
        if let Some(tx_id) = &tx_id {
            let checked = self
                .services
                .assessor
                .check_submit(tx_id, &submit.handed)
                .await;
            checked.inspect_err(|_| {
                self.node.meter.client_votes.of(["refused"]).inc();
            })?;
        }
        let entered = match client.zip(tx_id.as_ref()) {
            Some((client, tx_id)) => self.enter(client, tx_id).await?,
            None => None,
        };
        let request = CallId(self.node.next_request.fetch_add(1, Ordering::Relaxed));
        let span = self.span(tx_id.as_ref());
        let mut abandon = Abandon {
            request,
            mailbox: Some(self.node.mailbox.clone()),
        };
        let whole = async {
            if let Some(tx_id) = tx_id.clone().filter(TxId::is_rules)
                && submit.handed != Handed::Choice(Choice::Abstention)
            {
                self.services
                    .destinations
                    .before_vote(tx_id.clone())
                    .await?;
                self.services.forecasts.before_vote(&tx_id).await?;
                if let Handed::Choice(Choice::Value(value)) = submit.handed.clone() {
                    let now_ms = self.node.clock.wall_ms();
                    let look = self
                        .node
                        .mailbox
                        .look(move |it, _| permit::client(it, &tx_id, &value, now_ms));
                    if let Some(client) = look.await? {
                        submit.client = client;
                    }
                }
            }
            let message = |answer| {
                let call = VoteCall {
                    request,
                    submit: submit.clone(),
                    answer,
                    arrived,
                    link,
                };
                Message::Submit(Box::new(call), span.clone())
            };
            let mut pauses = repeats();
            loop {
                let answer = self.node.mailbox.ask(message).await?;
                match pauses.next().filter(|_| is_locked_out(&answer)) {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => return Ok(answer),
                }
            }
        };
        let outcome: Result<Result<Answer, Reject>, Gone> =
            match tokio::time::timeout(deadline, self.hurried(request, deadline, whole)).await {
                Ok(outcome) => outcome,
                Err(_) => {
                    self.node.meter.client_votes.of(["unanswered"]).inc();
                    return Err(ApiError::DeadlineExceeded);
                }
            };
        abandon.mailbox = None;
        let outcome = outcome?;
        match (&outcome, entered) {
            (Ok(answer), Some(entered)) if answer.ballot.started => entered.opened_none(),
            (Ok(_), Some(entered)) => entered.recorded(),
            // The vote may be recorded despite this error.
            (Err(Reject::Unavailable { .. }), _) => {}
            (Err(_), Some(entered)) => entered.opened_none(),
            (_, None) => {}
        }
        Ok(outcome?)
    }

    /// Waits for the engine's answer, and tells the engine when the call's deadline is near.
    async fn hurried<T>(
        &self,
        request: CallId,
        deadline: Duration,
        answer: impl Future<Output = Result<T, Gone>>,
    ) -> Result<T, Gone> {
        let patience = deadline - (deadline / 4).min(FOR_THE_REFUSAL);
        let mut answer = std::pin::pin!(answer);
        if let Ok(answer) = tokio::time::timeout(patience, &mut answer).await {
            return answer;
        }
        // The answer may itself be waiting for room in the mailbox, so it must stay polled.
        let near = self.node.mailbox.event(Event::DeadlineNear { request });
        tokio::select! {
            answer = &mut answer => answer,
            sent = near => {
                sent?;
                answer.await
            }
        }
    }

    /// The span that a vote goes through the node in, under its transaction's trace.
    fn span(&self, tx_id: Option<&TxId>) -> tracing::Span {
        match tx_id {
            None => tracing::Span::current(),
            Some(tx_id) => {
                let context = TraceContext::decision(&self.node.rules.get().cluster_id(), tx_id);
                tracing::info_span!("vote.receive", %tx_id, trace_id = %context.trace_id)
            }
        }
    }
}

/// The transaction that a vote is for, if it names one.
fn named(submit: &Submit) -> Option<TxId> {
    match (&submit.tx_id, &submit.handed) {
        (Some(tx_id), _) => Some(tx_id.clone()),
        (None, Handed::Statement(signed)) => statement::parse::<VoteBody>(&signed.statement)
            .ok()
            .map(|(_, body)| body.tx_id),
        (None, Handed::Choice(_)) => None,
    }
}

fn read_submit(request: SubmitRequest) -> Result<Submit, ApiError> {
    let wait = match WaitFor::try_from(request.wait) {
        Ok(WaitFor::Unspecified | WaitFor::Recorded) => Wait::Recorded,
        Ok(WaitFor::Decided) => Wait::Decided,
        Ok(WaitFor::Confirmed) => Wait::Confirmed,
        Err(_) => {
            let detail = format!(
                "{} is not a WaitFor value that this node knows",
                request.wait
            );
            return Err(invalid("wait", detail));
        }
    };
    let handed = match request.vote {
        None => {
            let detail = "must be a number, data, an abstention, or a statement";
            return Err(invalid("vote", detail));
        }
        Some(submit_request::Vote::Number(number)) => Handed::Choice(Value::Number(number).into()),
        Some(submit_request::Vote::Data(data)) => {
            let value = Value::data(&data).map_err(|e| invalid("data", e))?;
            Handed::Choice(value.into())
        }
        Some(submit_request::Vote::Abstention(_)) => Handed::Choice(Choice::Abstention),
        Some(submit_request::Vote::Statement(statement)) => Handed::Statement(statement),
    };
    let tx_id = match (&handed, &*request.tx_id) {
        (Handed::Statement(_), "") => None,
        (_, text) => Some(exact_tx_id(text)?),
    };
    Ok(Submit {
        tx_id,
        handed,
        wait,
        client: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire;

    use super::*;

    fn field_of(error: ApiError) -> String {
        match error {
            ApiError::Invalid { field, .. } => field.to_owned(),
            other => panic!("{other:?}"),
        }
    }

    fn request(tx_id: &str, vote: Option<submit_request::Vote>) -> SubmitRequest {
        SubmitRequest {
            tx_id: tx_id.to_owned(),
            vote,
            wait: 0,
        }
    }

    #[test]
    fn submit_names_the_field_that_is_wrong() {
        use submit_request::Vote;
        let number = || Some(Vote::Number(1));
        for (request, field) in [
            (request("tx", None), "vote"),
            (request("", number()), "tx_id"),
            (request("a b", number()), "tx_id"),
            (request(&"a".repeat(129), number()), "tx_id"),
            (request("tx", Some(Vote::Data(Vec::new()))), "data"),
            (request("tx", Some(Vote::Data(vec![0; 1025]))), "data"),
            (
                SubmitRequest {
                    wait: 77,
                    ..request("tx", number())
                },
                "wait",
            ),
        ] {
            assert_eq!(field_of(read_submit(request).unwrap_err()), field);
        }
        let statement = Some(Vote::Statement(wire::SignedStatement::default()));
        assert!(
            read_submit(request("", statement.clone()))
                .unwrap()
                .tx_id
                .is_none()
        );
        assert!(
            read_submit(request("tx", statement))
                .unwrap()
                .tx_id
                .is_some()
        );
        let max = read_submit(request("tx", Some(Vote::Data(vec![0; 1024])))).unwrap();
        assert_eq!(max.wait, Wait::Recorded);
    }
}
