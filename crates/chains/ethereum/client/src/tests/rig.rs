//! Provides a test account of five trustees, and helpers that work on any chain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_crypto::EthereumKey;
use quorate_engine::{ChainAsk, Delivery, Sighting};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Safe, SafeTx};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_protocol::{NodeId, Rules};
use quorate_testkit::{data, tx};
use tempfile::TempDir;

use super::super::gas::unused;
use super::super::{Ethereum, Finding, Options, Requests};
use super::anvil::{owner, rules};
use super::follower::look;
use quorate_chain::{Monitor as _, SigningChain as _};

pub(super) const ETHER: u128 = 10_u128.pow(18);

pub(super) struct Rig {
    pub(super) rules: Arc<Rules>,
    pub(super) wallet: quorate_signer::AccountKey,
    pub(super) requests: Requests,
    dir: TempDir,
}

pub(super) fn fresh() -> ChainAddress {
    ChainAddress(unused().unwrap())
}

/// A payment of 1 wei.
pub(super) fn pay(to: ChainAddress) -> Call {
    Call {
        to,
        amount: Amount(1),
        data: Vec::new(),
        again: None,
    }
}

/// The findings that are not good, as text.
pub(super) fn wrong(findings: &[Finding]) -> Vec<String> {
    let wrong = |it: &Finding| Some(format!("{}: {}", it.what, it.is.as_ref().err()?));
    findings.iter().filter_map(wrong).collect()
}

/// Does `step` until it returns something.
pub(super) async fn eventually<T>(
    ethereum: &Ethereum,
    mut step: impl AsyncFnMut() -> Option<T>,
) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = step().await {
            return found;
        }
        assert!(
            began.elapsed() < Duration::from_secs(180),
            "{:#?}",
            ethereum.report()
        );
        // The next look of the follower, or a moment if it is idle.
        let mut view = ethereum.view.clone();
        view.mark_unchanged();
        let _ = tokio::time::timeout(Duration::from_millis(500), view.changed()).await;
    }
}

impl Rig {
    pub(super) fn new(chain_id: u64, call_gas: u64) -> Self {
        Self {
            rules: rules(chain_id, call_gas),
            wallet: EthereumKey::generate().unwrap().into(),
            requests: Requests::default(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    pub(super) fn safe(&self) -> &Safe {
        self.rules.safe().unwrap()
    }

    pub(super) fn options(&self, url: &str) -> Options {
        Options {
            rules: self.rules.clone(),
            node_id: NodeId::new("node1").unwrap(),
            endpoints: vec![url.parse().unwrap()],
            ca_path: None,
            data_dir: Some(self.dir.path().to_owned()),
            approver: Some(owner(0).into()),
            wallet: Some(self.wallet.clone()),
            max_fee_gwei: 100,
            account_name: None,
            requests: self.requests,
        }
    }

    /// Starts a node that has read the replicated log, and waits until it approves.
    pub(super) async fn open(&self, url: &str) -> Ethereum {
        let ethereum = Ethereum::open(self.options(url)).await.unwrap();
        ethereum.expect_owners(self.rules.clone().into());
        eventually(&ethereum, async || ethereum.approve(b"pay").await.ok()).await;
        ethereum
    }

    pub(super) fn reserve(&self, nonce: u64, payload: Vec<u8>) -> Reservation {
        let account = self.safe().account.to_lower();
        Reservation {
            account,
            nonce,
            payload,
        }
    }

    pub(super) fn reservation(&self, nonce: u64, call: &Call) -> Reservation {
        let payload = self
            .safe()
            .payload(&tx(&format!("tx-{nonce}")), &data(&call.to_value()));
        self.reserve(nonce, payload.unwrap())
    }

    pub(super) fn approve(&self, tx: &SafeTx) -> Delivery {
        let mut owners: Vec<_> = (0..3).map(owner).collect();
        owners.sort_by_key(EthereumKey::address);
        let message = self.safe().message(tx);
        let approvals: Vec<_> = owners.iter().flat_map(|key| key.sign(&message)).collect();
        self.safe().approved(tx, &approvals)
    }

    pub(super) async fn deliver(&self, ethereum: &Ethereum, reservation: &Reservation) {
        let approval = self.approve(&self.safe().payment(reservation, &[]));
        ethereum.ask(ChainAsk::Deliver(approval)).await;
    }
}

/// Asks as the engine does, and calls `mine`, until a reservation has ended. Returns how, and
/// in which block.
pub(super) async fn outcome(
    ethereum: &Ethereum,
    reservation: &Reservation,
    mine: impl Fn(),
) -> (ChainOutcome, u64) {
    eventually(ethereum, async || match look(ethereum, reservation).await {
        Ok(Sighting::Final {
            outcome,
            block_number,
            ..
        }) => Some((outcome, block_number)),
        _ => {
            mine();
            None
        }
    })
    .await
}
