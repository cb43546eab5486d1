//! Compares the accounts that a client reaches with those that the trustee's nodes know.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join, join_all};
use quorate_protocol::wire::{GetAddressBookRequest, GetPolicyRequest};

use crate::client::Client;

/// How long a stalled node may delay the comparison.
const PATIENCE: Duration = Duration::from_secs(5);

/// Names the accounts that these clients of one trustee leave out, or returns `None` if no node
/// answers. The names are the nodes' own, because a context can use others.
///
/// A node that is silent or too old may serve any one account. The list is empty if such nodes can
/// explain all of it, and otherwise includes their accounts.
pub async fn missed_accounts(clients: Vec<Client>) -> Option<Vec<String>> {
    let answers = join_all(clients.into_iter().map(account_names)).await;
    let mut missed = BTreeSet::from_iter(answers.iter().flatten().flatten().cloned());
    let mut unnamed = answers.len();
    for own in answers.iter().flatten().filter_map(|it| it.first()) {
        missed.remove(own);
        unnamed -= 1;
    }
    if missed.len() <= unnamed {
        missed.clear();
    }
    let is_known = answers.iter().any(Option::is_some);
    is_known.then(|| Vec::from_iter(missed))
}

/// The node names its own account first. It asks no chain, because no balances are wanted.
async fn account_names(client: Client) -> Option<Vec<String>> {
    let client = client.within(PATIENCE.min(client.timeout()));
    let book = client.get_address_book(GetAddressBookRequest::default());
    let policy = client.get_policy(GetPolicyRequest::default());
    // Only the book has the names before release 0.3.0, and only the policy if the book is broken.
    match join(book, policy).await {
        (Ok(book), _) => Some(book.account_names),
        (_, Ok(policy)) if !policy.account_names.is_empty() => Some(policy.account_names),
        _ => None,
    }
}
