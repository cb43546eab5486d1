//! Names and adds up a new payment run for its one notification.

use quorate_node_common::monitoring::notify::NewRun;
use quorate_protocol::wire::{PaymentStage, RunId, RunLabel};
use quorate_protocol::{TxId, Value};

use super::Notifier;
use crate::payments::item::Item;
use crate::payments::sums::{self, Sums, UNSUMMED};

impl Notifier {
    /// A label that cannot be read must not hold a notification up.
    fn label(&self, run: &NewRun) -> Option<RunLabel> {
        let first = run.rows.first()?;
        let id = RunId {
            requested_by: first.requested_by.clone(),
            expires_ms: first.expires_ms,
        };
        let cluster_id = self.node.rules.get().cluster_id();
        self.node.runs.label(cluster_id, &id, false).ok()?
    }

    /// Whether the run's label promises more rows than have arrived.
    pub(super) fn lacks_rows(&self, run: &NewRun) -> bool {
        self.label(run)
            .is_some_and(|label| label.new_rows as usize > run.rows.len())
    }

    pub(super) async fn describe_run(&self, run: &mut NewRun) {
        let rules = self.node.rules.get();
        let book = self.node.book.current_or_empty();
        let mut sums = Sums::default();
        let mut unsummed = 0;
        for request in &run.rows {
            let value = request.value.as_ref().map(Value::try_from);
            let (Ok(tx_id), Some(Ok(value))) = (TxId::new(&request.tx_id), value) else {
                continue;
            };
            let text = sums::write(&rules, &Item::new(tx_id, value, None));
            let is_summed = sums::read(&book, &text)
                .all(|movement| sums.add(PaymentStage::Open.into(), movement));
            unsummed += usize::from(!is_summed || text.starts_with(UNSUMMED));
            tokio::task::coop::consume_budget().await;
        }
        if unsummed > 0 {
            run.totals.push(format!("{unsummed} not added up"));
        }
        for sum in sums.named(&book) {
            run.totals.push(format!("{} {}", sum.amount, sum.asset));
        }
        run.name = self.label(run).unwrap_or_default().name;
    }
}
