//! Asks the chain for the details that are not stored.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_chain::history::Kept;
use quorate_chain::rpc::{Meter, OverBudget};
use quorate_chain::{Books, ChainError};
use quorate_node_driver::record::replica::details::Carrier;
use quorate_protocol::payment::Address;
use tokio::time::timeout;

use super::{Inquiry, StoredLogs, StoredTransfer};
use crate::payments::{AT_ONCE, Assessor};

/// On a chain whose observations name no block, an endpoint may lag behind a confirmation for so long.
const LAG_MS: u64 = 60_000;

/// How long an export or a search waits for room in `chain.max_requests_per_day`.
const SPARE_PATIENCE: Duration = Duration::from_secs(1);

/// Puts questions to the chain, until one fails for a reason that may pass.
struct Asker<'a> {
    books: &'a dyn Books,
    /// The later questions would each wait for the same failure.
    failure: OnceLock<String>,
}

impl Asker<'_> {
    async fn ask<T>(
        &self,
        question: impl Future<Output = Result<Kept<T>, ChainError>>,
    ) -> Result<Kept<T>, String> {
        if let Some(why) = self.failure.get() {
            return Err(why.clone());
        }
        question.await.map_err(|error| {
            let why = match error {
                ChainError::Unavailable(why) => why,
                other => other.to_string(),
            };
            self.failure.get_or_init(|| why.clone());
            why
        })
    }

    async fn find_carrier(&self, node: &Assessor, inquiry: &mut Inquiry) {
        let (None, Some(hash)) = (&inquiry.details.carrier, inquiry.observed.hash) else {
            return;
        };
        let asked = self.books.transaction(&hash, inquiry.observed.block);
        let answer = self.ask(asked).await;
        inquiry.details.carrier = inquiry.take(answer).map(|found| Carrier {
            hash_text: node.chain.hash_text(&found.chain_tx_hash),
            hash: found.chain_tx_hash,
            block_number: found.block_number,
        });
    }

    /// Asks once for each block.
    async fn find_times(&self, inquiries: &mut [&mut Inquiry]) {
        let mut by_block = BTreeMap::<u64, Vec<&mut Inquiry>>::new();
        for inquiry in inquiries {
            let is_placed = inquiry.details.carrier.is_some() || inquiry.observed.block > 0;
            if is_placed && inquiry.details.block_ms.is_none() {
                let block = inquiry.block_number();
                by_block.entry(block).or_default().push(inquiry);
            }
        }
        let mut tasks = Vec::new();
        for (block, inquiries) in by_block.into_iter().rev() {
            tasks.push(async move {
                let answer = self.ask(self.books.block_time_ms(block)).await;
                for inquiry in inquiries {
                    inquiry.details.block_ms = inquiry.take(answer.clone());
                }
            });
        }
        run_all(tasks).await;
    }

    async fn find_logs(&self, inquiry: &mut Inquiry) {
        // Each row would repeat the query that has not shown its transaction.
        if inquiry.details.carrier.is_none() || !inquiry.lacks_logs() {
            return;
        }
        let (Some(question), Some(hash)) = (&inquiry.question, inquiry.observed.hash) else {
            return;
        };
        // A token that has left the address book may come back when its logs are gone.
        let mut kept = inquiry
            .stored_logs()
            .map(|logs| logs.tokens)
            .unwrap_or_default();
        kept.extend(question.counted.iter().map(Address::to_string));
        let mut asked = question.listed.clone();
        asked.extend(kept.iter().map(|token| Address::canonical(token)));
        let asked = Vec::from_iter(asked.into_iter().map(Some));
        let block = inquiry.block_number();
        let answer = self
            .ask(self.books.sent(&hash, block, &asked, &question.signed))
            .await;
        let Some((sent, is_sure)) = inquiry.take(answer) else {
            return;
        };
        let sent = sent.into_iter().filter_map(|transfer| {
            Some(StoredTransfer {
                token: kept.get(transfer.token?.as_str())?.clone(),
                payee: transfer.payee.to_string(),
                units: transfer.units,
            })
        });
        let logs = StoredLogs {
            sent: sent.collect(),
            tokens: kept,
            is_sure,
        };
        inquiry.details.logged = serde_json::to_string(&logs).ok();
    }
}

async fn run_all(tasks: Vec<impl Future<Output = ()>>) {
    stream::iter(tasks).buffered(AT_ONCE).count().await;
}

impl Assessor {
    /// Asks for a few inquiries at a time, while payments leave room for that. Returns why a budget has
    /// cut it short.
    pub(in crate::payments) async fn ask_within_budget(
        &self,
        inquiries: &mut [Inquiry],
    ) -> Option<OverBudget> {
        let mut open = self.still_to_ask(inquiries);
        let meter = Meter::default();
        let mut over_budget = None;
        let mut failure = None::<String>;
        for some in open.chunks_mut(AT_ONCE) {
            quorate_tasks::turn::end();
            if over_budget.is_none() && failure.is_none() {
                over_budget = match timeout(SPARE_PATIENCE, self.spare_turn()).await {
                    Ok(()) => meter.run(self.ask_and_note_gone(some)).await.err(),
                    Err(_) => Some(OverBudget::Total),
                };
                // The later inquiries would each wait for the same failure.
                failure = some.iter().find_map(|inquiry| inquiry.failure.clone());
            } else {
                for inquiry in some.iter_mut() {
                    inquiry.failure.clone_from(&failure);
                }
            }
            for inquiry in some {
                inquiry.over_budget.clone_from(&over_budget);
            }
        }
        over_budget
    }

    /// Waits until `chain.max_requests_per_day` has room that payments do not need.
    pub async fn spare_turn(&self) {
        if let Ok(books) = self.chain.books() {
            books.spare_turn().await;
        }
    }

    /// Asks for what these inquiries lack, unless the endpoints have refused that lately.
    pub(super) async fn ask_unless_gone(&self, inquiries: &mut [Inquiry]) {
        quorate_tasks::turn::end();
        let mut open = self.still_to_ask(inquiries);
        self.ask_and_note_gone(&mut open).await;
    }

    /// Returns the incomplete inquiries, except those that get a refusal which still holds.
    fn still_to_ask<'a>(&self, inquiries: &'a mut [Inquiry]) -> Vec<&'a mut Inquiry> {
        let (gone, now_ms) = (self.blocks.gone.lock(), self.clock.wall_ms());
        let mut open = Vec::new();
        for inquiry in inquiries.iter_mut().filter(|it| !it.is_complete()) {
            let confirmed = inquiry.confirmed.as_ref();
            match confirmed.and_then(|payment| gone.why(payment, now_ms)) {
                Some(why) => {
                    let again = "The node asks again within a day, or when it restarts";
                    inquiry.refusal = Some(format!("{why}. {again}"));
                }
                None => open.push(inquiry),
            }
        }
        open
    }

    async fn ask_and_note_gone(&self, open: &mut [&mut Inquiry]) {
        self.ask_for_details(open).await;
        let (mut gone, now_ms) = (self.blocks.gone.lock(), self.clock.wall_ms());
        for inquiry in open {
            if let (Some(payment), Some(why), None) =
                (&inquiry.confirmed, &inquiry.refusal, &inquiry.failure)
            {
                gone.note(payment.clone(), why.clone(), now_ms);
            }
        }
    }

    /// Asks for the parts that these inquiries lack. Every request for details is made here.
    pub(super) async fn ask_for_details(&self, open: &mut [&mut Inquiry]) {
        let books = match self.chain.books() {
            Ok(books) => books,
            Err(error) => {
                for inquiry in open {
                    inquiry.failure = Some(error.to_string());
                }
                return;
            }
        };
        // The chain's client remembers only its last few blocks. The latest come first, and each part
        // has an asker of its own, so that an old block that always fails holds nothing else back.
        open.sort_by_key(|inquiry| Reverse(inquiry.observed.block));
        let [carriers, times, logs] = [(); 3].map(|()| Asker {
            books,
            failure: OnceLock::new(),
        });
        let mut tasks = Vec::new();
        for inquiry in open.iter_mut() {
            tasks.push(carriers.find_carrier(self, inquiry));
        }
        run_all(tasks).await;
        times.find_times(open).await;
        let mut tasks = Vec::new();
        for inquiry in open.iter_mut() {
            tasks.push(logs.find_logs(inquiry));
        }
        run_all(tasks).await;
        for inquiry in open {
            if let Some(why) = &inquiry.refusal
                && self.may_lag_behind(inquiry)
            {
                let why = format!("this node's endpoints may not have reached its block ({why})");
                inquiry.failure.get_or_insert(why);
            }
        }
    }

    /// Whether the endpoints may lack a payment's details because other trustees are ahead of them.
    fn may_lag_behind(&self, inquiry: &Inquiry) -> bool {
        let Some(report) = self.chain.report() else {
            return false;
        };
        match (inquiry.observed.block, &inquiry.confirmed) {
            (0, Some(payment)) => self.clock.wall_ms() < payment.confirmed_ms + LAG_MS,
            (block, _) => block > report.final_block,
        }
    }
}
