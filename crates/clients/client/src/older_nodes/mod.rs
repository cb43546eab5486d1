//! Fills in the typed fields that nodes of earlier releases do not send.
//!
//! This is the only code that recognises Quorate's own sentences. They are those of past releases,
//! so they never change. All other code reads the fields.

mod health;
mod payments;
mod peers;

use std::any::Any;

use quorate_protocol::wire::{self, AnswerResult, Payment};

pub use health::complete_info;

/// Completes a response of any type, and leaves that of a current node as it is.
///
/// [`Client`](crate::Client) does this itself, except for the bytes that `call_encoded` returns.
pub fn completed<A: Any>(mut response: A) -> A {
    complete(&mut response);
    response
}

fn complete(response: &mut dyn Any) {
    if let Some(info) = response.downcast_mut::<wire::InfoResponse>() {
        complete_info(info);
    } else if let Some(list) = response.downcast_mut::<wire::PeersResponse>() {
        list.peers.iter_mut().for_each(peers::complete);
    } else if let Some(book) = response.downcast_mut::<wire::GetAddressBookResponse>() {
        payments::complete_book(book);
    } else if let Some(found) = response.downcast_mut::<wire::GetPaymentResponse>() {
        complete_payments(&mut found.payments);
    } else if let Some(list) = response.downcast_mut::<wire::ListPaymentsResponse>() {
        complete_payments(&mut list.payments);
        complete_payments(&mut list.undone);
    } else if let Some(created) = response.downcast_mut::<wire::CreateRequestsResponse>() {
        complete_payments(&mut created.payments);
    } else if let Some(extended) = response.downcast_mut::<wire::ExtendRunResponse>() {
        if let Some(created) = &mut extended.requests {
            complete_payments(&mut created.payments);
        }
    } else if let Some(explained) = response.downcast_mut::<wire::ExplainPolicyResponse>() {
        complete_payments(&mut explained.payment);
    } else if let Some(cancelled) = response.downcast_mut::<wire::CancelRequestsResponse>() {
        complete_results(&mut cancelled.results);
    } else if let Some(found) = response.downcast_mut::<wire::SearchPaymentsResponse>() {
        complete_payments(&mut found.payments);
    } else if let Some(list) = response.downcast_mut::<wire::ListRunsResponse>() {
        complete_payments(list.runs.iter_mut().flat_map(|run| &mut run.first));
    } else if let Some(reviewed) = response.downcast_mut::<wire::ReviewResponse>() {
        for review in &mut reviewed.reviews {
            complete_payments(review.payment.iter_mut().chain(&mut review.others));
        }
    } else if let Some(answered) = response.downcast_mut::<wire::AnswerRequestsResponse>() {
        complete_results(&mut answered.results);
    } else if let Some(answered) = response.downcast_mut::<wire::ApproveUnlessDeclinedResponse>() {
        complete_results(&mut answered.results);
    } else if let Some(answered) = response.downcast_mut::<wire::ApproveWithPasskeyResponse>() {
        complete_results(&mut answered.results);
    }
}

fn complete_payments<'a>(all: impl IntoIterator<Item = &'a mut Payment>) {
    all.into_iter().for_each(payments::complete);
}

fn complete_results(results: &mut [AnswerResult]) {
    results.iter_mut().for_each(payments::complete_result);
}
