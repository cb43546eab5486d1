//! One trustee's client on a real node, with the test in the place of the engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_chain::{Books as _, Monitor as _, Report, Setup, SigningChain as _, TroubleKind};
use quorate_crypto::EthereumKey;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint};
use quorate_protocol::attempt::{Attempt, Draft, Item, Plan, Task, Work};
use quorate_protocol::wire::Reservation;
use quorate_protocol::{NodeId, Rules};
use quorate_settings::{ConfigError, Settings};
use quorate_testkit::servers::{self, BitcoinProxy};
use quorate_testkit::{Cluster, Options, bitcoin_payment, tx};
use tempfile::TempDir;

use crate::chain::Bitcoin;
use crate::settings::{BitcoinSettings, KEYS};

pub(super) const ROOT: u64 = 1_000_000;

pub(super) fn settings(text: &str) -> Result<BitcoinSettings, ConfigError> {
    BitcoinSettings::read(&Settings::merge(
        KEYS,
        Some(("node.toml", text)),
        &BTreeMap::new(),
        &[],
    )?)
}

pub(super) fn options(start: &str) -> Options {
    let mut it = Options::default().bitcoin();
    (it.chain.start, it.chain.first_block, it.chain.confirmations) = (start.into(), 101, 2);
    it
}

pub(super) fn rules(start: &str) -> Arc<Rules> {
    Cluster::with(1, 1, options(start)).rules().clone()
}

pub(super) async fn until(client: &Bitcoin, holds: impl Fn(&Report) -> bool) -> Report {
    let began = Instant::now();
    loop {
        let report = client.report();
        if holds(&report) {
            return report;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "{report:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(super) async fn trouble(client: &Bitcoin, kind: TroubleKind, words: &str) {
    until(client, |it| {
        it.troubles
            .iter()
            .any(|it| it.kind == kind && it.detail.contains(words))
    })
    .await;
}

pub(super) async fn look(client: &Bitcoin, nonce: u64) -> ChainAnswer {
    let (reservation, hint) = (
        Reservation {
            nonce,
            ..Reservation::default()
        },
        LookHint::default(),
    );
    client.ask(ChainAsk::Look { reservation, hint }).await
}

pub(super) async fn deliver(client: &Bitcoin, attempt: &Attempt) {
    let call = attempt
        .rules
        .settlement()
        .attempts()
        .unwrap()
        .assemble(attempt)
        .unwrap();
    let delivery = Delivery {
        nonce: 0,
        call,
        gas: 0,
        changes_owners: false,
        is_batch: false,
    };
    assert_eq!(
        client.ask(ChainAsk::Deliver(delivery)).await,
        ChainAnswer::Delivered
    );
}

pub(super) struct Rig {
    pub(super) chain: servers::Bitcoin,
    pub(super) proxy: BitcoinProxy,
    pub(super) settings: BitcoinSettings,
    pub(super) account: String,
    pub(super) work: Work,
    /// Without it, the client is that of a command.
    pub(super) dir: Option<TempDir>,
}

impl Rig {
    /// The root is in block 102, and final in block 103.
    pub(super) fn new() -> Self {
        let (chain, account) = (servers::Bitcoin::start(), rules("").chain().account.clone());
        let rules = rules(&chain.fund(&account, ROOT).to_string());
        chain.mine(1);
        let proxy = BitcoinProxy::core(&chain);
        let text = format!(
            "chain.endpoints = [{:?}]\nchain.cookie_path = {:?}\nchain.poll_ms = 50\nchain.gather_ms = 0",
            proxy.endpoint(),
            proxy.cookie_path()
        );
        let work = Work::unknown(rules);
        Self {
            chain,
            proxy,
            settings: settings(&text).unwrap(),
            account,
            work,
            dir: Some(TempDir::new().unwrap()),
        }
    }

    /// The testkit's records name a made-up address, so this skips the provider's check of the key.
    pub(super) fn setup(&self) -> Setup<'_> {
        let member = self.work.rules.members().next().unwrap();
        let secret = blake3::hash(&member.chain_address.unwrap().0);
        Setup {
            rules: &self.work.rules,
            node_id: &member.node_id,
            data_dir: self.dir.as_ref().map(TempDir::path),
            embedded_dir: "".as_ref(),
            submits: true,
            approver: EthereumKey::from_bytes(secret.as_bytes()).map(Into::into),
            wallet: None,
        }
    }

    pub(super) async fn open(&self) -> Bitcoin {
        let client = Bitcoin::open(&self.settings, self.setup()).await.unwrap();
        client.expect_owners(self.work.rules.clone().into());
        self.ask(&client).await;
        client
    }

    pub(super) async fn ask(&self, client: &Bitcoin) -> ChainAnswer {
        client.ask(ChainAsk::Plan(self.work.clone().into())).await
    }

    /// The plan at the latest block.
    pub(super) async fn plan(&self, client: &Bitcoin) -> Plan {
        let height = self.chain.height();
        self.ask(client).await;
        until(client, |it| {
            it.latest_block == height && it.balance.is_some()
        })
        .await;
        match self.ask(client).await {
            ChainAnswer::Planned(plan) => plan,
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn balance(&self, client: &Bitcoin) -> u64 {
        self.plan(client).await;
        client.balance(None).await.unwrap() as u64
    }

    /// Accepts a draft, as the replicated log would.
    pub(super) fn attempt(&self, draft: Draft) -> Attempt {
        let rules = self.work.rules.clone();
        let built = rules
            .settlement()
            .attempts()
            .unwrap()
            .build(&draft, &self.work)
            .unwrap();
        Attempt {
            draft,
            built,
            by: NodeId::new("node1").unwrap(),
            rules,
            cancelled: [].into(),
            is_handover: false,
            segment: 1,
            time_ms: 0,
            signatures: [].into(),
        }
    }

    /// Proposes, signs and sends a payment of 5,000 satoshis with nonce 0.
    pub(super) async fn pay(&mut self, client: &Bitcoin) -> Attempt {
        let attempt = self.sign_payment(client).await;
        deliver(client, &attempt).await;
        attempt
    }

    /// Proposes and signs that payment, but does not send it.
    pub(super) async fn sign_payment(&mut self, client: &Bitcoin) -> Attempt {
        let rules = self.work.rules.clone();
        let payload = rules.payload(&tx("invoice"), &bitcoin_payment(7, 5_000));
        self.work.items.insert(
            0,
            Item {
                task: Task::Pay,
                payload,
                rules,
                is_ready: true,
                waited_ms: 0,
            },
        );
        let mut attempt = self.attempt(self.plan(client).await.propose.remove(0));
        let ChainAnswer::Signed(signed) = client.ask(ChainAsk::Sign(attempt.clone().into())).await
        else {
            panic!("the key does not sign")
        };
        attempt.signatures.insert(attempt.by.clone(), signed);
        self.work.attempts.push(attempt.clone().into());
        assert_eq!(self.plan(client).await.send, [attempt.built.id]);
        attempt
    }
}
