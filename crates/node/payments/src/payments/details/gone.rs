//! Remembers which payments the endpoints no longer show. Open pages repeat their lists every few
//! seconds, and would otherwise spend the whole history budget on the same refusals.

use std::collections::BTreeMap;

use quorate_node_driver::record::replica::details::Confirmed;

/// A refusal holds for as long as its payment is old, because only a recent payment is likely to
/// appear after all. It never holds for longer than this.
const LONGEST_MS: u64 = 86_400_000;

/// This is twice what the default budget can ask for in a day.
const MOST: usize = 10_000;

struct Refusal {
    until_ms: u64,
    why: String,
}

/// It is kept only in memory, because a node gets another endpoint only by a restart.
#[derive(Default)]
pub(in crate::payments) struct Gone(BTreeMap<Confirmed, Refusal>);

impl Gone {
    /// Why a payment need not be asked for now.
    pub(in crate::payments) fn why(&self, payment: &Confirmed, now_ms: u64) -> Option<&str> {
        let refusal = self.0.get(payment)?;
        (now_ms < refusal.until_ms).then_some(&refusal.why)
    }

    pub(super) fn note(&mut self, payment: Confirmed, why: String, now_ms: u64) {
        if self.why(&payment, now_ms).is_some() {
            return;
        }
        let age_ms = now_ms.saturating_sub(payment.confirmed_ms);
        let until_ms = now_ms + age_ms.min(LONGEST_MS);
        self.0.insert(payment, Refusal { until_ms, why });
        if self.0.len() > MOST {
            // Lists show the latest payments first.
            self.0.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::TxId;

    use super::*;

    fn confirmed_at(confirmed_ms: u64) -> Confirmed {
        let tx_id = TxId::new("inv").unwrap();
        Confirmed {
            confirmed_ms,
            tx_id,
        }
    }

    #[test]
    fn a_refusal_holds_for_the_age_of_its_payment_and_at_most_for_a_day() {
        let (mut gone, payment) = (Gone::default(), confirmed_at(0));
        gone.note(payment.clone(), "pruned".into(), 1_000);
        gone.note(payment.clone(), "pruned".into(), 1_999);
        assert_eq!(gone.why(&payment, 1_999), Some("pruned"));
        assert_eq!(gone.why(&payment, 2_000), None);

        gone.note(payment.clone(), "pruned".into(), 9 * LONGEST_MS);
        assert!(gone.why(&payment, 10 * LONGEST_MS - 1).is_some());
        assert!(gone.why(&payment, 10 * LONGEST_MS).is_none());
    }

    #[test]
    fn it_does_not_grow_with_the_history() {
        let mut gone = Gone::default();
        for confirmed_ms in 0..2 * MOST as u64 {
            gone.note(confirmed_at(confirmed_ms), String::new(), LONGEST_MS);
        }
        assert_eq!(gone.0.len(), MOST);
    }
}
