//! Implements `RequestService`, with which people request, review and approve payments.
//!
//! `create` makes requests, and `runs` keeps what is said about their files. `say` has the engine sign
//! requests and answers, `cancel` ends requests, and `list`, `inbox`, `history` and `search` find
//! payments. `overview` sums them up, and `statement` makes account statements. All checks of a payment
//! are in `quorate-node-payments`.

mod cancel;
mod create;
mod history;
pub(super) mod inbox;
mod list;
mod moved;
pub(super) mod overview;
mod runs;
pub(super) mod say;
pub(super) mod search;
mod statement;
mod stops;

use futures_util::{StreamExt as _, stream};
use quorate_grpc::v1::request_service_server::RequestService;
use quorate_invoice::amount;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_driver::record::runs::labels::MOST_ROWS;
use quorate_node_payments::payments::item::read_id;
use quorate_node_payments::payments::review::Reviewer;
use quorate_node_payments::payments::series;
use quorate_node_payments::payments::{AT_ONCE, MOST_ITEMS, prefix, review};
use quorate_protocol::wire::{
    self, AnswerRequestsRequest, AnswerRequestsResponse, ApproveUnlessDeclinedRequest,
    ApproveUnlessDeclinedResponse, CancelRequestsRequest, CancelRequestsResponse,
    CreateRequestsRequest, CreateRequestsResponse, GetAddressBookRequest, GetAddressBookResponse,
    GetPaymentRequest, GetPaymentResponse, ListPaymentsRequest, ListPaymentsResponse,
    ReviewRequest, ReviewResponse,
};
use quorate_tls::{PeerInfo, Role};
use tonic::{Request, Response, Status};

use super::sessions::SignedIn;
use super::{Api, tx_id};

pub(crate) use statement::MOST_STATEMENTS;

/// The largest request. It fits the most items with the largest values and memos.
pub(crate) const MAX_ITEMS_LEN: usize = 2 << 20;

/// The most bytes of the rows of a file, which `MatchRows` needs all at once.
pub(crate) const MAX_ROWS_LEN: usize = 8 << 20;

fn check_count(field: &'static str, count: usize) -> Result<(), ApiError> {
    match count {
        1..=MOST_ITEMS => Ok(()),
        _ => Err(invalid(
            field,
            format!("must be 1 to {MOST_ITEMS}, not {count}"),
        )),
    }
}

fn may_approve<T>(request: &Request<T>) -> bool {
    let peer = request.extensions().get::<PeerInfo>();
    let role = peer.map(|it| it.identity.role);
    matches!(role, Some(Role::Approver | Role::Client | Role::Operator))
}

#[tonic::async_trait]
impl RequestService for Api {
    async fn review(
        &self,
        request: Request<ReviewRequest>,
    ) -> Result<Response<ReviewResponse>, Status> {
        check_count("items", request.get_ref().items.len())?;
        let peer = request.extensions().get::<PeerInfo>();
        let approves = may_approve(&request);
        let approver = (approves && self.not_now().is_none()).then(|| quorate_engine::Caller {
            name: super::name_of(peer),
            passkey: (request.extensions().get()).map_or(0, |it: &SignedIn| it.person.id),
            ..Default::default()
        });
        let reviewed = review::review(
            &self.services.assessor,
            request.into_inner(),
            Reviewer::Anybody { approver },
        );
        Ok(Response::new(reviewed.await?))
    }

    async fn review_run(
        &self,
        request: Request<wire::ReviewRunRequest>,
    ) -> Result<Response<wire::ReviewRunResponse>, Status> {
        let wire::ReviewRunRequest { items, earlier } = request.into_inner();
        check_count("items", items.len())?;
        let request = ReviewRequest {
            items,
            earlier,
            for_vote: false,
        };
        let review = Some(review::review(&self.services.assessor, request, Reviewer::Maker).await?);
        Ok(Response::new(wire::ReviewRunResponse { review }))
    }

    async fn match_rows(
        &self,
        request: Request<wire::MatchRowsRequest>,
    ) -> Result<Response<wire::MatchRowsResponse>, Status> {
        let request = request.into_inner();
        if request.items.len() > MOST_ROWS {
            return Err(invalid("items", format!("must be at most {MOST_ROWS}")).into());
        }
        read_id(&request.id_prefix).map_err(|it| invalid("id_prefix", it.message))?;
        Ok(Response::new(
            prefix::find(&self.services.assessor, request).await?,
        ))
    }

    async fn create_requests(
        &self,
        request: Request<CreateRequestsRequest>,
    ) -> Result<Response<CreateRequestsResponse>, Status> {
        let call = say::Call::new(self, &request);
        Ok(Response::new(
            call.create(request.into_inner(), None, Default::default())
                .await?,
        ))
    }

    async fn extend_run(
        &self,
        request: Request<wire::ExtendRunRequest>,
    ) -> Result<Response<wire::ExtendRunResponse>, Status> {
        let call = say::Call::new(self, &request);
        let wire::ExtendRunRequest { items, expires_ms } = request.into_inner();
        let rows = CreateRequestsRequest {
            items,
            lifetime_ms: 0,
        };
        let created = call.create(rows, Some(expires_ms), Default::default());
        let requests = Some(created.await?);
        Ok(Response::new(wire::ExtendRunResponse { requests }))
    }

    async fn create_run(
        &self,
        request: Request<wire::CreateRunRequest>,
    ) -> Result<Response<wire::CreateRunResponse>, Status> {
        let call = say::Call::new(self, &request);
        let request = request.into_inner();
        let description = runs::Description::read(request.label, request.doubts)?;
        if request.items.is_empty() && description.only_marks_late_rows() {
            call.mark_late_rows(description).await?;
            return Ok(Response::new(wire::CreateRunResponse::default()));
        }
        let run = Some(request.expires_ms).filter(|expires_ms| *expires_ms > 0);
        let rows = CreateRequestsRequest {
            items: request.items,
            lifetime_ms: request.lifetime_ms,
        };
        let requests = Some(call.create(rows, run, description).await?);
        Ok(Response::new(wire::CreateRunResponse { requests }))
    }

    async fn find_runs(
        &self,
        request: Request<wire::FindRunsRequest>,
    ) -> Result<Response<wire::FindRunsResponse>, Status> {
        Ok(Response::new(runs::find(self, request.into_inner()).await?))
    }

    async fn list_run_history(
        &self,
        request: Request<wire::ListRunHistoryRequest>,
    ) -> Result<Response<wire::ListRunHistoryResponse>, Status> {
        let wanted = request.into_inner();
        if wanted.text.len() > 1_024 {
            return Err(invalid("text", "is too long: search for a part of it").into());
        }
        let size = list::page_size(wanted.page_size)?;
        let found = series::history(&self.services.assessor, wanted, size);
        Ok(Response::new(found.await?))
    }

    async fn get_used_columns(
        &self,
        request: Request<wire::GetUsedColumnsRequest>,
    ) -> Result<Response<wire::GetUsedColumnsResponse>, Status> {
        let wanted = request.get_ref();
        runs::check_headings(&wanted.headings)?;
        let file = &self.storage.runs;
        let used = file.used_columns(&wanted.headings, wanted.act())?;
        Ok(Response::new(wire::GetUsedColumnsResponse { used }))
    }

    async fn save_used_columns(
        &self,
        request: Request<wire::SaveUsedColumnsRequest>,
    ) -> Result<Response<wire::SaveUsedColumnsResponse>, Status> {
        runs::save_used_columns(self, request.get_ref(), may_approve(&request))?;
        Ok(Response::new(wire::SaveUsedColumnsResponse {}))
    }

    async fn get_column_choice(
        &self,
        request: Request<wire::GetColumnChoiceRequest>,
    ) -> Result<Response<wire::GetColumnChoiceResponse>, Status> {
        let headings = &request.get_ref().headings;
        runs::check_headings(headings)?;
        let columns = self.storage.runs.column_choice(headings)?;
        Ok(Response::new(wire::GetColumnChoiceResponse { columns }))
    }

    async fn save_column_choice(
        &self,
        request: Request<wire::SaveColumnChoiceRequest>,
    ) -> Result<Response<wire::SaveColumnChoiceResponse>, Status> {
        runs::save_columns(self, request.get_ref())?;
        Ok(Response::new(wire::SaveColumnChoiceResponse {}))
    }

    async fn answer_requests(
        &self,
        request: Request<AnswerRequestsRequest>,
    ) -> Result<Response<AnswerRequestsResponse>, Status> {
        let call = say::Call::new(self, &request);
        Ok(Response::new(call.answer(request.into_inner()).await?))
    }

    async fn approve_unless_declined(
        &self,
        request: Request<ApproveUnlessDeclinedRequest>,
    ) -> Result<Response<ApproveUnlessDeclinedResponse>, Status> {
        let mut call = say::Call::new(self, &request);
        call.keeps_declines = true;
        let answer = call.answer(AnswerRequestsRequest {
            act: wire::RequestAct::Approve.into(),
            requests: request.into_inner().requests,
            reason: String::new(),
        });
        Ok(Response::new(ApproveUnlessDeclinedResponse {
            results: answer.await?.results,
        }))
    }

    async fn overrule_stops(
        &self,
        request: Request<wire::OverruleStopsRequest>,
    ) -> Result<Response<wire::OverruleStopsResponse>, Status> {
        let call = say::Call::new(self, &request);
        let results = call.overrule(request.into_inner().overrules).await?;
        Ok(Response::new(wire::OverruleStopsResponse { results }))
    }

    async fn cancel_requests(
        &self,
        request: Request<CancelRequestsRequest>,
    ) -> Result<Response<CancelRequestsResponse>, Status> {
        let call = say::Call::new(self, &request);
        let results = call.cancel(&request.get_ref().requests).await?;
        Ok(Response::new(CancelRequestsResponse { results }))
    }

    async fn list_payments(
        &self,
        request: Request<ListPaymentsRequest>,
    ) -> Result<Response<ListPaymentsResponse>, Status> {
        let caller = super::name_of(request.extensions().get());
        Ok(Response::new(
            list::list(self, caller, request.into_inner()).await?,
        ))
    }

    async fn search_payments(
        &self,
        request: Request<wire::SearchPaymentsRequest>,
    ) -> Result<Response<wire::SearchPaymentsResponse>, Status> {
        let page = search::search(self, request.into_inner()).await?;
        Ok(Response::new(page))
    }

    async fn list_runs(
        &self,
        request: Request<wire::ListRunsRequest>,
    ) -> Result<Response<wire::ListRunsResponse>, Status> {
        let caller = super::name_of(request.extensions().get());
        let page = inbox::list(self, caller, request.into_inner()).await?;
        Ok(Response::new(page))
    }

    async fn get_overview(
        &self,
        request: Request<wire::GetOverviewRequest>,
    ) -> Result<Response<wire::GetOverviewResponse>, Status> {
        let caller = super::name_of(request.extensions().get());
        let overview = overview::get(self, caller, request.into_inner()).await?;
        Ok(Response::new(overview))
    }

    async fn get_payment(
        &self,
        request: Request<GetPaymentRequest>,
    ) -> Result<Response<GetPaymentResponse>, Status> {
        let tx_id = tx_id(&request.get_ref().tx_id)?.user_id();
        Ok(Response::new(
            history::get(self, tx_id, request.get_ref().compare).await?,
        ))
    }

    type GetAccountStatementStream = statement::Parts;

    async fn get_account_statement(
        &self,
        request: Request<wire::GetAccountStatementRequest>,
    ) -> Result<Response<statement::Parts>, Status> {
        Ok(Response::new(statement::start(self, request.into_inner())?))
    }

    async fn get_address_book(
        &self,
        request: Request<GetAddressBookRequest>,
    ) -> Result<Response<GetAddressBookResponse>, Status> {
        let (book, with_balances) = (
            self.services.assessor.address_book()?,
            request.get_ref().balances,
        );
        let pays = self.node.rules.get().settlement().payments().is_some();
        let mut assets: Vec<_> = book.assets().filter(|_| pays).collect();
        // A second unit of one asset would look like more money.
        assets.dedup_by_key(|it| it.token.clone());
        let assets = stream::iter(assets).map(|asset| async move {
            let balance = match with_balances {
                true => self
                    .services
                    .assessor
                    .balance(asset.token.clone())
                    .await
                    .map(|it| amount::write(it, asset.decimals)),
                false => Ok(String::new()),
            };
            wire::Asset {
                symbol: asset.symbol,
                token: asset.token.map(|it| it.to_string()).unwrap_or_default(),
                decimals: asset.decimals,
                balance_error: balance.clone().err().unwrap_or_default(),
                balance: balance.unwrap_or_default(),
            }
        });
        let decimals = async {
            match with_balances {
                true => self.services.assessor.check_decimals(&book).await,
                false => Vec::new(),
            }
        };
        let (assets, decimals) =
            tokio::join!(assets.buffered(AT_ONCE).collect::<Vec<_>>(), decimals);
        let payees = book
            .payees()
            .into_iter()
            .map(|(name, address)| wire::Payee {
                name: name.to_owned(),
                address: address.to_string(),
                added: book.is_added(&address),
                former_addresses: book.former(name).iter().map(ToString::to_string).collect(),
            });
        let sentences = decimals.iter().map(|warning| warning.message.clone());
        Ok(Response::new(GetAddressBookResponse {
            payees: payees.collect(),
            assets,
            path: self.services.assessor.book.path().display().to_string(),
            warnings: sentences
                .chain(self.services.oversight.about_book())
                .collect(),
            findings: decimals,
            account_names: Vec::from_iter(
                self.services
                    .assessor
                    .claims
                    .iter()
                    .flat_map(|it| it.accounts()),
            ),
        }))
    }
}
