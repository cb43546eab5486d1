//! Sends the benchmark's votes to one node on one stream. If the node is too old for that, or the
//! stream breaks, the votes go by single calls instead. Repeating a vote is always safe.

use std::collections::HashMap;

use quorate_client::GRACE;
use quorate_wire::v1::submit_stream_response::Result as Outcome;
use quorate_wire::v1::{SubmitRequest, SubmitResponse, SubmitStreamRequest};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use crate::client::Client;
use crate::output::Out;

type Job = (SubmitRequest, oneshot::Sender<Outcome>);

/// Votes at one node.
pub(super) struct Voter {
    client: Client,
    jobs: mpsc::UnboundedSender<Job>,
}

impl Voter {
    pub(super) fn start(client: Client, node_id: String, out: Out) -> Self {
        let (jobs, queue) = mpsc::unbounded_channel();
        let streaming = client.clone();
        tokio::spawn(async move {
            if let Err(status) = carry(&streaming, queue).await {
                let why = status.code();
                out.note(format!(
                    "warning: {node_id} gets single calls, because its stream failed ({why:?})"
                ));
            }
        });
        Self { client, jobs }
    }

    /// Casts a vote. An error is its stable reason if it has one, and else its message.
    pub(super) async fn submit(&self, request: SubmitRequest) -> Result<SubmitResponse, String> {
        let (answer, answered) = oneshot::channel();
        // If the stream has ended, the sender is dropped with the job.
        let _ = self.jobs.send((request.clone(), answer));
        match tokio::time::timeout(self.client.timeout() + GRACE, answered).await {
            Ok(Ok(Outcome::Submitted(answer))) => Ok(answer),
            Ok(Ok(Outcome::Error(error))) => Err(error.reason),
            Ok(Err(_)) => {
                let answer = self.client.submit(request).await;
                answer.map_err(|why| why.reason().unwrap_or(why.message()).to_owned())
            }
            Err(_) => Err("DEADLINE_EXCEEDED".to_owned()),
        }
    }
}

/// Puts the jobs on a stream, and hands each result to the job that waits for it.
async fn carry(client: &Client, mut jobs: mpsc::UnboundedReceiver<Job>) -> Result<(), Status> {
    let (votes, mut outgoing) = mpsc::unbounded_channel();
    let outgoing = futures_util::stream::poll_fn(move |context| outgoing.poll_recv(context));
    let mut results = client.submit_stream(outgoing).await?;
    let timeout_ms = u32::try_from(client.timeout().as_millis()).unwrap_or(u32::MAX);
    let (mut waiting, mut id) = (HashMap::new(), 0);
    loop {
        tokio::select! {
            job = jobs.recv() => {
                let Some((submit, answer)) = job else { return Ok(()) };
                id += 1;
                waiting.insert(id, answer);
                let submit = Some(submit);
                // A stream that has ended shows in `results`.
                let _ = votes.send(SubmitStreamRequest { id, submit, timeout_ms });
            }
            result = results.message() => {
                if waiting.is_empty() && jobs.is_closed() {
                    // The benchmark is over, and its connections are closing.
                    return Ok(());
                }
                let result = result?.ok_or_else(|| Status::aborted("the stream ended"))?;
                if let Some((answer, outcome)) = waiting.remove(&result.id).zip(result.result) {
                    let _ = answer.send(outcome);
                }
            }
        }
    }
}
