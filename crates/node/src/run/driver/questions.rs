//! Implements group commit. All requests that the engine makes of one store in one
//! iteration are sent and answered together. Ballots that share a segment therefore share
//! each commit on their way to the chain.

use quorate_engine::{AuditAsk, ChainAsk, Event, Ticket};
use quorate_protocol::TxId;
use tracing::Span;

use super::{Driver, Stopped, asked};
use crate::shared::mailbox::Message;

/// The requests of one iteration.
#[derive(Default)]
pub(super) struct Questions {
    pub(super) journal: Vec<(Ticket, TxId, Span)>,
    pub(super) head: Vec<Ticket>,
    pub(super) audit: Vec<(Ticket, AuditAsk)>,
    pub(super) chain: Vec<(Ticket, ChainAsk)>,
}

impl Driver {
    /// Sends all collected requests.
    pub(super) fn ask_questions(&mut self) -> Result<(), Stopped> {
        let Questions {
            journal,
            head,
            audit,
            chain,
        } = std::mem::take(&mut self.questions);
        if !head.is_empty() {
            let store = self.ports.store.clone();
            self.ask_all(async move {
                let result = store.last().await.map_err(|error| error.to_string());
                let answer = |ticket| Event::Head {
                    ticket,
                    result: result.clone(),
                };
                head.into_iter().map(answer).collect()
            });
        }
        if !audit.is_empty() {
            let store = self.ports.audit.clone();
            let (tickets, asks): (Vec<_>, _) = audit.into_iter().unzip();
            self.ask_all(async move {
                let answers = tickets.into_iter().zip(store.ask_all(asks).await);
                answers
                    .map(|(ticket, answer)| Event::Audit { ticket, answer })
                    .collect()
            });
        }
        if self.engine.state().rules().safe().is_some() {
            // Ethereum requests share no commit, and one slow answer must not delay the others.
            chain.into_iter().for_each(|ask| self.ask_chain(vec![ask]));
        } else if !chain.is_empty() {
            self.ask_chain(chain);
        }
        for (ticket, tx_id, span) in journal {
            // Reading three rows by key takes less time than waking another thread.
            let entry = self.journal.lock().lookup(&tx_id);
            let entry = entry.map_err(|error| Stopped::Failed(error.to_string()))?;
            self.own.push_back((Event::Found { ticket, entry }, span));
        }
        Ok(())
    }

    fn ask_chain(&self, asks: Vec<(Ticket, ChainAsk)>) {
        let chain = self.ports.chain.clone();
        let (tickets, asks): (Vec<_>, _) = asks.into_iter().unzip();
        self.ask_all(async move {
            let answers = asked::answered(chain.as_ref(), asks).await;
            let answers = tickets.into_iter().zip(answers);
            answers
                .map(|(ticket, answer)| Event::Chain { ticket, answer })
                .collect()
        });
    }

    fn ask_all(&self, questions: impl Future<Output = Vec<Event>> + Send + 'static) {
        let mailbox = self.mailbox.clone();
        tokio::spawn(async move {
            // A driver that is gone needs no answers.
            let _ = mailbox.send(Message::Answers(questions.await)).await;
        });
    }
}
