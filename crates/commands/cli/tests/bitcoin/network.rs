//! Bitcoin as the [`Network`] of the end-to-end test.

use std::ops::Range;

use bitcoin::TxOut;
use quorate_testkit::regtest::{faucet, output};
use quorate_testkit::servers::{Bitcoin, BitcoinProxy};

use crate::common::invoices::Network;
use crate::common::trustee::Trustee;
use crate::common::until;

/// A chain, and the trustees' endpoints.
pub(super) struct Net<'a>(pub(super) &'a Bitcoin, pub(super) &'a [BitcoinProxy]);

pub(super) fn satoshis(invoice: u32) -> u64 {
    100_000 + u64::from(invoice)
}

impl Network for Net<'_> {
    fn ceilings(&self) -> (&str, [&str; 2]) {
        ("chain.max_fee", ["0.0002 BTC", "0.01 BTC"])
    }

    fn row(&self, invoice: u32) -> String {
        format!("{},0.{:08},BTC", Bitcoin::payee(invoice), satoshis(invoice))
    }

    fn join_flags(&self) -> String {
        format!("--rpc-url {}", self.0.endpoint())
    }

    fn pending(&self) -> Option<String> {
        Some(self.0.mempool().first()?.compute_txid().to_string())
    }

    fn advance(&self) {
        self.0.mine(1);
    }

    fn set_spike(&self, is_on: bool) {
        for proxy in self.1 {
            proxy.set_estimate(Some(if is_on { 400 } else { 2 }));
        }
        self.0.mine_empty(1);
    }

    fn outbid(&self, cheap: &str, raise: impl FnOnce()) {
        assert_eq!(until("a transaction", || self.pending()), cheap);
        raise();
        until("a replacement", || self.pending().filter(|it| it != cheap));
    }

    /// The branch that loses has a replacement, and the branch that wins has the original.
    fn reorganise(&self, witness: &Trustee) {
        let original = self.0.mempool();
        let replacement = until(
            "a higher fee for a transaction that miners leave out",
            || {
                self.0.mine_empty(1);
                self.0.mempool().pop().filter(|it| !original.contains(it))
            },
        );
        self.0.mine_with(&[replacement]);
        self.0.mine_empty(2);
        witness.until_ready_says("has 3 of 6 confirmations");
        self.0.reorganise(3);
        self.0.mine_with(&original);
        self.1
            .iter()
            .filter(|it| it.cookie_path().exists())
            .for_each(BitcoinProxy::renew_cookie);
    }

    fn assert_paid_once(&self, invoices: Range<u32>) {
        let mut paid = Vec::new();
        for tx in self.0.transactions() {
            let script = tx.input[0].witness.witness_script().expect("a script");
            if script.to_p2wsh() != faucet().script_pubkey() {
                // Output 0 is the change.
                paid.extend(
                    tx.output
                        .into_iter()
                        .skip(1)
                        .filter(|it| it.value.to_sat() > 0),
                );
            }
        }
        paid.sort();
        let owed = invoices.map(|it| output(&Bitcoin::payee(it), satoshis(it)).expect("an output"));
        assert_eq!(paid, owed.collect::<Vec<TxOut>>());
    }
}
