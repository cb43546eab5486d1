//! Implements group commit. All requests that the engine makes of one store in one
//! iteration are sent and answered together. Ballots that share a segment therefore share
//! each commit on their way to the chain.

use quorate_engine::{ChainAnswer, ChainAsk, Event, Ticket};
use quorate_node_common::shared::mailbox::Message;
use quorate_protocol::TxId;
use quorate_tasks::{End, Task, spawn};
use tracing::Span;

use super::{Driver, Stopped, asked};

/// The requests of one iteration.
#[derive(Default)]
pub(super) struct Questions {
    pub(super) journal: Vec<(Ticket, TxId, Span)>,
    pub(super) head: Vec<Ticket>,
    pub(super) chain: Vec<(Ticket, ChainAsk)>,
}

fn recalled() -> ChainAnswer {
    ChainAnswer::Unavailable("the delivery was taken back".into())
}

impl Driver {
    /// Takes back every delivery: those of this iteration, those on their way to the chain's client,
    /// and those that the client holds. In this order, none can slip from one place to the next.
    pub(super) fn recall_sends(&mut self) {
        let asks = &mut self.questions.chain;
        for (ticket, _) in asks.extract_if(.., |(_, ask)| matches!(ask, ChainAsk::Deliver(_))) {
            self.traces.chain_answered(ticket, &recalled());
        }
        self.recall.end_leases();
        self.ports.chain.recall_sends();
    }

    /// Sends all collected requests.
    pub(super) fn ask_questions(&mut self) -> Result<(), Stopped> {
        let Questions {
            journal,
            head,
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
        // Only deliveries may wait for the audit store.
        let delivers = |(_, ask): &(Ticket, ChainAsk)| matches!(ask, ChainAsk::Deliver(_));
        let (deliveries, others): (Vec<_>, Vec<_>) = chain.into_iter().partition(delivers);
        self.ask_chain(deliveries);
        match self.engine.state().rules().settlement().is_immediate() {
            true => self.ask_chain(others),
            // One slow answer of an endpoint or a signer must not delay the others.
            false => others.into_iter().for_each(|ask| self.ask_chain(vec![ask])),
        }
        if journal.is_empty() {
            return Ok(());
        }
        // Reading a few rows by key takes less time than waking another thread.
        let tx_ids = Vec::from_iter(journal.iter().map(|(_, tx_id, _)| tx_id));
        let entries = self.journal.lock().lookup_all(&tx_ids);
        let entries = entries.map_err(|error| Stopped::Failed(error.to_string()))?;
        for ((ticket, _, span), entry) in journal.into_iter().zip(entries) {
            self.own.push_back((Event::Found { ticket, entry }, span));
        }
        Ok(())
    }

    fn ask_chain(&self, asks: Vec<(Ticket, ChainAsk)>) {
        if asks.is_empty() {
            return;
        }
        let (chain, audit) = (self.ports.chain.clone(), self.ports.audit.clone());
        let (tickets, asks): (Vec<_>, Vec<_>) = asks.into_iter().unzip();
        let reserved = asks.iter().filter_map(|ask| match ask {
            ChainAsk::Deliver(delivery) if self.ports.audits_first => {
                Some(self.engine.reserved_at(delivery.nonce))
            }
            _ => None,
        });
        let needed = reserved.max().and_then(|at| self.ports.feed.mark(at));
        let delivers = asks.iter().any(|ask| matches!(ask, ChainAsk::Deliver(_)));
        let lease = delivers.then(|| self.recall.lease());
        let answering = async move {
            let audited = match needed {
                Some(mark) => audit.reaches(mark).await,
                None => Ok(()),
            };
            match audited {
                Ok(()) => asked::answered(chain.as_ref(), asks).await,
                Err(why) => vec![ChainAnswer::Unavailable(why); asks.len()],
            }
        };
        self.ask_all(async move {
            let answers = match lease {
                Some(lease) => lease.run(answering).await,
                None => Some(answering.await),
            };
            let answers = answers.unwrap_or_else(|| vec![recalled(); tickets.len()]);
            let answers = tickets.into_iter().zip(answers);
            answers
                .map(|(ticket, answer)| Event::Chain { ticket, answer })
                .collect()
        });
    }

    fn ask_all(&self, questions: impl Future<Output = Vec<Event>> + Send + 'static) {
        let mailbox = self.mailbox.clone();
        let ask = async move {
            // A driver that is gone needs no answers.
            let _ = mailbox.send(Message::Answers(questions.await)).await;
            End::Done
        };
        // Decisions and attempts wait for these answers, and the engine does not always ask again.
        spawn("question of the engine", Task::vital(ask));
    }
}
