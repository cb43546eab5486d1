//! Times the requests to the log's store, the audit store and the chain. A thin wrapper
//! around each of them measures all backends in the same way.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_audit::archive::{Archived, Horizon};
use quorate_audit::fork::{Divergence, Losses, LostFork};
use quorate_audit::rows::{
    AccusationRow, BanRow, DecisionRow, Filter, ReputationRow, SubmissionRow, SubmissionState,
    ViolationRow, VoteRow,
};
use quorate_audit::seal::Head;
use quorate_audit::{AuditError, AuditStore, Lineage, Mark, SubmissionCounts};
use quorate_chain::{
    Block, Chain, ChainError, ChainTransaction, ContractAccount, Decimals, Doubt, Inspection,
    Parts, PaymentChecks, SigningChain, SimulationResult,
};
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint, Written};
use quorate_log::{Derived, LogStore, MemberStatus, StoreError};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::payment::{Address, Transfer};
use quorate_protocol::wire::{BallotState, BoardEntry, Reservation};
use quorate_protocol::{NodeId, TxId, Value};
use quorate_telemetry::metrics::{Histogram, Many};
use tokio::sync::watch;

use super::{Meter, number};

/// A store whose requests are timed.
pub struct Timed<S: ?Sized> {
    inner: Arc<S>,
    meter: Arc<Meter>,
}

impl<S: ?Sized> Timed<S> {
    /// Wraps a store or a chain, so that the time of each call is measured.
    pub fn new(inner: Arc<S>, meter: Arc<Meter>) -> Self {
        Self { inner, meter }
    }
}

async fn timed<T>(
    family: &Many<Histogram, 2>,
    operation: &'static str,
    outcome: impl FnOnce(&T) -> &'static str,
    asked: impl Future<Output = T>,
) -> T {
    let began = Instant::now();
    let answer = asked.await;
    let outcome = outcome(&answer);
    family.of([operation, outcome]).took(began.elapsed());
    answer
}

fn of_writing(result: &Result<Written, StoreError>) -> &'static str {
    match result {
        Ok(Written::Here) => "ok",
        Ok(Written::Taken | Written::Short { .. }) => "refused",
        Err(error) if error.is_passing() => "unavailable",
        Err(_) => "error",
    }
}

fn of_reading<T>(result: &Result<T, StoreError>) -> &'static str {
    match result {
        Ok(_) => "ok",
        Err(error) if error.is_passing() => "unavailable",
        Err(_) => "error",
    }
}

fn of_audit<T>(result: &Result<T, AuditError>) -> &'static str {
    match result {
        Ok(_) => "ok",
        Err(AuditError::CursorMoved { .. }) => "refused",
        Err(AuditError::Unavailable(_)) => "unavailable",
        Err(_) => "error",
    }
}

#[tonic::async_trait]
impl<S: LogStore + ?Sized> LogStore for Timed<S> {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        let asked = self.inner.append(number, segment);
        let family = &self.meter.etcd_operation_duration;
        timed(family, "propose", of_writing, asked).await
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        self.inner.put_back(from, segments).await
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        self.inner.compact(first).await
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        let family = &self.meter.etcd_operation_duration;
        let read = timed(family, "entries", of_reading, self.inner.read(from)).await;
        if let Ok(segments) = &read
            && !segments.is_empty()
        {
            let size = number(segments.len());
            self.meter.batch_size.of(["entries"]).observe(size);
        }
        read
    }

    async fn last(&self) -> Result<u64, StoreError> {
        let family = &self.meter.etcd_operation_duration;
        timed(family, "head", of_reading, self.inner.last()).await
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.inner.watch()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        self.inner.earlier(derived).await
    }

    async fn show(&self, keys: Vec<(String, Option<String>)>) -> Result<(), StoreError> {
        self.inner.show(keys).await
    }

    fn backend(&self) -> &'static str {
        self.inner.backend()
    }

    async fn members(&self) -> Vec<MemberStatus> {
        self.inner.members().await
    }
}

/// What the chain was asked.
fn chain_operation(ask: &ChainAsk) -> &'static str {
    match ask {
        ChainAsk::Look { .. } => "look",
        ChainAsk::Deliver(_) => "deliver",
        ChainAsk::Plan(_) => "plan",
        ChainAsk::Sign(_) => "sign",
    }
}

fn of_chain(answer: &ChainAnswer) -> &'static str {
    match answer {
        ChainAnswer::Seen(_)
        | ChainAnswer::Delivered
        | ChainAnswer::Planned(_)
        | ChainAnswer::Signed(_) => "ok",
        ChainAnswer::Unavailable(_) => "unavailable",
    }
}

fn of_asking<T>(result: &Result<T, ChainError>) -> &'static str {
    match result {
        Ok(_) => "ok",
        Err(ChainError::Unavailable(_)) => "unavailable",
        Err(_) => "error",
    }
}

impl Timed<dyn SigningChain> {
    fn reader(&self) -> &dyn Chain {
        &*self.inner
    }
}

#[tonic::async_trait]
impl Chain for Timed<dyn SigningChain> {
    async fn look_up(&self, reservation: Reservation, hint: LookHint) -> ChainAnswer {
        let family = &self.meter.chain_operation_duration;
        timed(
            family,
            "look",
            of_chain,
            self.inner.look_up(reservation, hint),
        )
        .await
    }

    async fn plan_for(&self, work: Arc<Work>) -> ChainAnswer {
        let family = &self.meter.chain_operation_duration;
        timed(family, "plan", of_chain, self.inner.plan_for(work)).await
    }

    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        let family = &self.meter.chain_operation_duration;
        let asked = self.inner.recent_blocks(limit);
        timed(family, "recent_blocks", of_asking, asked).await
    }

    fn parts(&self) -> Parts<'_> {
        let inner = self.inner.parts();
        Parts {
            payment_checks: inner.payment_checks.and(Some(self as _)),
            contract: inner.contract.and(Some(self as _)),
            ..inner
        }
    }

    fn kind(&self) -> &'static str {
        self.inner.kind()
    }
}

#[tonic::async_trait]
impl SigningChain for Timed<dyn SigningChain> {
    async fn sign_attempt(&self, attempt: Arc<Attempt>) -> ChainAnswer {
        let family = &self.meter.chain_operation_duration;
        timed(family, "sign", of_chain, self.inner.sign_attempt(attempt)).await
    }

    async fn send(&self, delivery: Delivery) -> ChainAnswer {
        let family = &self.meter.chain_operation_duration;
        timed(family, "deliver", of_chain, self.inner.send(delivery)).await
    }

    fn recall_sends(&self) {
        self.inner.recall_sends();
    }

    async fn approve(&self, message: &[u8]) -> Result<Vec<u8>, ChainError> {
        let family = &self.meter.chain_operation_duration;
        timed(family, "approve", of_asking, self.inner.approve(message)).await
    }

    async fn ask_all(&self, asks: Vec<ChainAsk>) -> Vec<ChainAnswer> {
        let operations: Vec<_> = asks.iter().map(chain_operation).collect();
        let family = &self.meter.chain_operation_duration;
        let began = Instant::now();
        let answers = self.inner.ask_all(asks).await;
        // Each of several questions has waited as long as all.
        let took = began.elapsed();
        for (operation, answer) in operations.into_iter().zip(&answers) {
            family.of([operation, of_chain(answer)]).took(took);
        }
        answers
    }
}

#[tonic::async_trait]
impl PaymentChecks for Timed<dyn SigningChain> {
    async fn decimals(&self, token: &Address) -> Result<Decimals, ChainError> {
        self.reader().decimals(token).await
    }

    async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        self.reader().inspect(transfers).await
    }

    async fn simulate(&self, value: &Value) -> Result<Option<Doubt>, ChainError> {
        let family = &self.meter.chain_operation_duration;
        timed(family, "simulate", of_asking, self.reader().simulate(value)).await
    }

    async fn simulate_list(&self, values: &[Value]) -> Result<Vec<bool>, ChainError> {
        let family = &self.meter.chain_operation_duration;
        let simulated = self.reader().simulate_list(values);
        timed(family, "simulate", of_asking, simulated).await
    }
}

#[tonic::async_trait]
impl ContractAccount for Timed<dyn SigningChain> {
    async fn try_calls(
        &self,
        value: &Value,
        calls: &[u8],
        tokens: Option<&[Address]>,
    ) -> Result<SimulationResult, ChainError> {
        let family = &self.meter.chain_operation_duration;
        timed(
            family,
            "simulate",
            of_asking,
            self.reader().contract()?.try_calls(value, calls, tokens),
        )
        .await
    }

    async fn paid_earlier(&self, markers: &[TxId]) -> Result<Vec<bool>, ChainError> {
        self.reader().contract()?.paid_earlier(markers).await
    }

    async fn gas_to_send(&self, approval: &Delivery) -> Result<u64, ChainError> {
        let family = &self.meter.chain_operation_duration;
        timed(
            family,
            "simulate",
            of_asking,
            self.reader().contract()?.gas_to_send(approval),
        )
        .await
    }
}

/// Methods that are handed through, timed under their own name.
macro_rules! audit_methods {
    ($(fn $name:ident(&self $(, $arg:ident: $type:ty)*) -> $value:ty;)*) => {
        #[tonic::async_trait]
        impl<S: AuditStore + ?Sized> AuditStore for Timed<S> {
            async fn project(
                &self,
                from: Mark,
                entries: &[Arc<BoardEntry>],
                keep: quorate_audit::Keep,
            ) -> Result<u64, AuditError> {
                let family = &self.meter.audit_operation_duration;
                let asked = self.inner.project(from, entries, keep);
                let reached = timed(family, "project", of_audit, asked).await;
                if reached.is_ok() {
                    let size = number(entries.len());
                    self.meter.batch_size.of(["projection"]).observe(size);
                }
                reached
            }

            fn backend(&self) -> &'static str {
                self.inner.backend()
            }

            fn lineage(&self) -> &Lineage {
                self.inner.lineage()
            }

            $(async fn $name(&self $(, $arg: $type)*) -> Result<$value, AuditError> {
                let family = &self.meter.audit_operation_duration;
                let asked = self.inner.$name($($arg),*);
                timed(family, stringify!($name), of_audit, asked).await
            })*
        }
    };
}

audit_methods! {
    fn mark(&self) -> Mark;
    fn digests(&self, after: u64, limit: u32) -> Vec<(u64, [u8; 32])>;
    fn log(&self, after: u64, limit: u32) -> Vec<BoardEntry>;
    fn quarantine(&self, parting: Arc<Divergence>) -> LostFork;
    fn exclude_older(&self) -> ();
    fn losses(&self) -> Losses;
    fn record_transactions(&self, found: &[ChainTransaction]) -> ();
    fn record_vote_requests(&self, rows: &[quorate_audit::rows::VoteRequest]) -> ();
    fn record_passkey_approvals(&self, rows: &[quorate_audit::rows::PasskeyApproval]) -> ();
    fn record_payee_steps(&self, rows: &[quorate_audit::rows::PayeeStep]) -> ();
    fn record_policy_results(&self, rows: &[quorate_audit::rows::PolicyResult]) -> ();
    fn record_outcomes(&self, step: &quorate_audit::rows::OutcomesStep) -> ();
    fn outcomes_cursor(&self) -> Option<quorate_audit::rows::OutcomesCursor>;
    fn prospects_position(&self) -> quorate_audit::rows::ProspectsPosition;
    fn outcome(&self, tx_id: &TxId) -> Option<quorate_protocol::wire::PaymentOutcome>;
    fn lease(&self, holder: &NodeId, ttl: Duration) -> bool;
    fn archivable(&self, horizon: Horizon) -> Archived;
    fn archive(&self, horizon: Horizon, limit: u32) -> Archived;
    fn submission(&self, tx_id: &TxId) -> Option<SubmissionRow>;
    fn submissions(&self, state: Option<SubmissionState>, limit: u32) -> Vec<SubmissionRow>;
    fn submission_counts(&self) -> SubmissionCounts;
    fn head(&self) -> Head;
    fn violations(&self, filter: &Filter) -> Vec<ViolationRow>;
    fn votes(&self, filter: &Filter) -> Vec<VoteRow>;
    fn accusations(&self, filter: &Filter) -> Vec<AccusationRow>;
    fn bans(&self, node_id: Option<&NodeId>) -> Vec<BanRow>;
    fn decision(&self, tx_id: &TxId) -> Option<DecisionRow>;
    fn reputations(&self) -> Vec<ReputationRow>;
    fn final_state(&self, tx_id: &TxId) -> Option<BallotState>;
    fn final_states(&self, after: Option<&TxId>, limit: u32) -> Vec<(TxId, BallotState)>;
}
