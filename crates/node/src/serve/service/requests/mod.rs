//! Implements `RequestService`, with which people request, review and approve payments.
//!
//! `facts` gathers what the replicated log says about a payment, `say` has the engine sign requests
//! and answers, `cancel` ends requests, and `list` and `history` list payments. `review` checks values with `duplicates`,
//! `limits` and `totals`, which compare them with the payments from `known`. `payable` finds those
//! that would not reach their payee, and `calls` encodes and simulates contract calls. `policy`
//! implements `PolicyService`, and `statement` makes account statements.

mod calls;
mod cancel;
mod duplicates;
mod facts;
mod history;
mod known;
mod limits;
mod list;
mod payable;
mod policy;
mod review;
pub(super) mod say;
mod simulated;
mod statement;
mod totals;
mod uses;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_grpc::v1::request_service_server::RequestService;
use quorate_invoice::{amount, id};
use quorate_protocol::payment::Token;
use quorate_protocol::wire::{
    self, AnswerRequestsRequest, AnswerRequestsResponse, ApproveUnlessDeclinedRequest,
    ApproveUnlessDeclinedResponse, CancelRequestsRequest, CancelRequestsResponse,
    CreateRequestsRequest, CreateRequestsResponse, GetAddressBookRequest, GetAddressBookResponse,
    GetPaymentRequest, GetPaymentResponse, ListPaymentsRequest, ListPaymentsResponse,
    ReviewRequest, ReviewResponse,
};
use tonic::{Request, Response, Status};

use super::{Api, tx_id};
use crate::shared::book::Book;
use crate::shared::status::{ApiError, invalid};

pub(crate) use statement::MOST_STATEMENTS;

/// The most items in one call.
const MOST_ITEMS: usize = 1_000;

/// The largest request. It fits the most items with the largest values and memos.
pub(crate) const MAX_ITEMS_LEN: usize = 2 << 20;

/// How many questions one call puts to the chain at once.
const AT_ONCE: usize = 8;

/// How long an answer waits for a balance.
const BALANCE: Duration = Duration::from_secs(3);

fn check_count(field: &'static str, count: usize) -> Result<(), ApiError> {
    match count {
        1..=MOST_ITEMS => Ok(()),
        _ => Err(invalid(
            field,
            format!("must be 1 to {MOST_ITEMS}, not {count}"),
        )),
    }
}

impl Api {
    fn address_book(&self) -> Result<Arc<Book>, ApiError> {
        self.book.current().map_err(|why| ApiError::NotPossible {
            reason: "BAD_ADDRESS_BOOK",
            why: format!("{why}. The node's operator must correct the file"),
        })
    }

    async fn balance(&self, token: Token) -> Result<u128, String> {
        match tokio::time::timeout(BALANCE, self.payments.chain().balance(token)).await {
            Ok(balance) => balance.map_err(|error| error.to_string()),
            Err(_) => Err(format!(
                "no endpoint answered within {} s",
                BALANCE.as_secs()
            )),
        }
    }
}

#[tonic::async_trait]
impl RequestService for Api {
    async fn review(
        &self,
        request: Request<ReviewRequest>,
    ) -> Result<Response<ReviewResponse>, Status> {
        Ok(Response::new(
            review::review(self, request.into_inner()).await?,
        ))
    }

    async fn create_requests(
        &self,
        request: Request<CreateRequestsRequest>,
    ) -> Result<Response<CreateRequestsResponse>, Status> {
        let call = say::Call::new(self, &request);
        Ok(Response::new(call.create(request.into_inner()).await?))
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

    async fn get_payment(
        &self,
        request: Request<GetPaymentRequest>,
    ) -> Result<Response<GetPaymentResponse>, Status> {
        let tx_id = tx_id(&id::typed(&request.get_ref().tx_id))?.user_id();
        Ok(Response::new(history::get(self, tx_id).await?))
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
        let (book, with_balances) = (self.address_book()?, request.get_ref().balances);
        let pays = self.rules.get().settlement().payments().is_some();
        let mut assets: Vec<_> = book.assets().filter(|_| pays).collect();
        // A second unit of one asset would look like more money.
        assets.dedup_by_key(|it| it.token.clone());
        let assets = stream::iter(assets).map(|asset| async move {
            let balance = match with_balances {
                true => self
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
        let assets = assets.buffered(AT_ONCE).collect().await;
        let payees = book
            .payees()
            .into_iter()
            .map(|(name, address)| wire::Payee {
                name: name.to_owned(),
                address: address.to_string(),
                former_addresses: book.former(name).iter().map(ToString::to_string).collect(),
            });
        Ok(Response::new(GetAddressBookResponse {
            payees: payees.collect(),
            assets,
            path: self.book.path().display().to_string(),
            warnings: self.oversight.about_book(),
        }))
    }
}
