//! Implements `PolicyService`, which shows the trustee's policy and pauses the trustee.

use quorate_engine::Engine;
use quorate_engine::policy::Usage;
use quorate_grpc::v1::policy_service_server::PolicyService;
use quorate_invoice::amount;
use quorate_node_common::monitoring::traces::Arrived;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::book::Book;
use quorate_node_payments::payments::facts::Viewer;
use quorate_node_payments::payments::item::read_item;
use quorate_node_payments::payments::limits::{overcount, unit_of};
use quorate_node_payments::policy::permit;
use quorate_protocol::statement::to_memo;
use quorate_protocol::wire::{
    ContinueDepositsRequest, ContinueDepositsResponse, DescribePolicyRequest,
    DescribePolicyResponse, ExplainPolicyRequest, ExplainPolicyResponse, GetPolicyRequest,
    GetPolicyResponse, LimitUse, ListHeldDepositsRequest, ListHeldDepositsResponse, PauseRequest,
    PauseResponse, Paused, PolicyMode, ResumeRequest, ResumeResponse,
};
use tonic::{Request, Response, Status};

use crate::service::{Api, name_of};

fn limit_use(usage: &Usage, book: &Book, now_ms: u64) -> LimitUse {
    let (limit, paid) = (&usage.limit, usage.paid(now_ms));
    let (asset, decimals) = unit_of(limit, book);
    let write = |units| amount::write(units, decimals);
    LimitUse {
        name: limit.name.clone(),
        asset,
        amount: write(limit.most),
        window_ms: limit.window_ms,
        paid: write(paid),
        pending: write(usage.pending()),
        left: write(
            limit
                .most
                .saturating_sub(paid)
                .saturating_sub(usage.pending()),
        ),
    }
}

impl Api {
    async fn paused(&self) -> Result<Option<Paused>, ApiError> {
        self.look(|engine| engine.paused().cloned()).await
    }
}

#[tonic::async_trait]
impl PolicyService for Api {
    async fn get_policy(
        &self,
        _: Request<GetPolicyRequest>,
    ) -> Result<Response<GetPolicyResponse>, Status> {
        let (book, now_ms) = (
            self.services.assessor.book.current_or_empty(),
            self.node.clock.wall_ms(),
        );
        let mut view = self.services.oversight.view();
        view.standing = Some(self.readiness.borrow().account_standing());
        view.confirms_approvals = self.code_channel().is_some();
        view.account_names = Vec::from_iter(
            self.storage
                .claims
                .iter()
                .flat_map(|claims| claims.accounts()),
        );
        let look = move |engine: &Engine| {
            view.set_mode(match engine.policy() {
                Some(policy) if policy.only_reports => PolicyMode::Report,
                Some(_) => PolicyMode::Enforce,
                None if engine.lacks_policy() => PolicyMode::Unusable,
                None => PolicyMode::Unspecified,
            });
            view.paused = engine.paused().cloned();
            for usage in engine.usages() {
                view.warnings
                    .extend(overcount(usage, engine.outdated_ms(), now_ms));
            }
            view.limits = engine
                .usages()
                .iter()
                .map(|it| limit_use(it, &book, now_ms))
                .collect();
            view
        };
        Ok(Response::new(self.look(look).await?))
    }

    async fn list_held_deposits(
        &self,
        _: Request<ListHeldDepositsRequest>,
    ) -> Result<Response<ListHeldDepositsResponse>, Status> {
        Ok(Response::new(self.list_held().await?))
    }

    async fn continue_deposits(
        &self,
        request: Request<ContinueDepositsRequest>,
    ) -> Result<Response<ContinueDepositsResponse>, Status> {
        let client = name_of(request.extensions().get());
        let arrived = Arrived::now(request.metadata());
        let digests = request.into_inner().digests;
        Ok(Response::new(
            self.continue_held(&client, digests, arrived).await?,
        ))
    }

    async fn describe_policy(
        &self,
        _: Request<DescribePolicyRequest>,
    ) -> Result<Response<DescribePolicyResponse>, Status> {
        Ok(Response::new(self.services.oversight.sentences()))
    }

    async fn explain_policy(
        &self,
        request: Request<ExplainPolicyRequest>,
    ) -> Result<Response<ExplainPolicyResponse>, Status> {
        let (viewer, now_ms) = (
            Viewer::new(&self.services.assessor)?,
            self.node.clock.wall_ms(),
        );
        let caller = name_of(request.extensions().get());
        let ExplainPolicyRequest { item, client } = request.into_inner();
        let client = if client.is_empty() { caller } else { client };
        let item = read_item(&viewer, &item.unwrap_or_default()).await;
        let item = item.map_err(|it| invalid("item", it.message))?;
        let mut payment = viewer.book.describe(
            &viewer.rules,
            &item.tx_id,
            &item.value,
            item.attachment.as_deref(),
        );
        let book = viewer.book.clone();
        let look = move |engine: &Engine| {
            let client = permit::client(engine, &item.tx_id, &item.value, now_ms).unwrap_or(client);
            engine.with_case(
                now_ms,
                &item.action(engine.state().rules()),
                Some(&[&client]),
                |case| {
                    let mut answer = ExplainPolicyResponse::default();
                    if let Some(policy) = engine.policy() {
                        let limits = policy
                            .limits
                            .iter()
                            .filter(|it| it.counts(case.action).is_some());
                        answer.limits = limits.map(|it| it.name.clone()).collect();
                        answer.skipped = policy.skipped(case);
                        answer.direct_vote = Some(policy.view(policy.rule_direct(case)));
                        payment.policy = Some(policy.view(policy.rule(case)));
                    }
                    if let Some(held) = engine.held_ruling(case.action) {
                        answer.skipped.clear();
                        answer.direct_vote = Some(held.clone());
                        payment.policy = Some(held);
                    }
                    payment.signals = case
                        .all_signals()
                        .into_iter()
                        .map(|it| quorate_node_payments::payments::assess::signal(&book, it))
                        .collect();
                    ExplainPolicyResponse {
                        payment: Some(payment),
                        ..answer
                    }
                },
            )
        };
        Ok(Response::new(self.look(look).await?))
    }

    async fn pause(
        &self,
        request: Request<PauseRequest>,
    ) -> Result<Response<PauseResponse>, Status> {
        let paused = Paused {
            client: name_of(request.extensions().get()),
            reason: to_memo(&request.get_ref().reason),
            since_ms: self.node.clock.wall_ms(),
            later: Vec::new(),
        };
        self.begin_pause(paused.clone()).await?;
        let in_force = self.paused().await?;
        Ok(Response::new(PauseResponse {
            warning: self.pause_warning(&paused, in_force.as_ref()),
            paused: in_force,
        }))
    }

    async fn resume(
        &self,
        request: Request<ResumeRequest>,
    ) -> Result<Response<ResumeResponse>, Status> {
        let was_paused = self.paused().await?.is_some();
        if was_paused {
            self.set_paused(None).await?;
            // Manual: An operator ended the pause.
            tracing::warn!(
                client = name_of(request.extensions().get()),
                "policy.resumed"
            );
        }
        Ok(Response::new(ResumeResponse { was_paused }))
    }
}
