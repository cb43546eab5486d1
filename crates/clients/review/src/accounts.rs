//! Finds out which account pays, and looks for the reviewed ids on the trustee's other accounts.
//!
//! Nodes on one machine refuse to pay an id twice. This finds a second request before anybody has
//! approved it, and is the only check if the nodes run on different machines.

use std::time::Duration;

use prost::Message as _;
use quorate_client::Error;
use quorate_invoice::id::{folded, invoice_number};
use quorate_invoice::{Finding, Status};
use quorate_protocol::message::Message;
use quorate_protocol::wire::{
    GetAddressBookRequest, GetRulesResponse, Payment, RequestItem, RulesDocument,
};
use quorate_protocol::{TxId, command, compose};
use quorate_sheet::Payer;

use crate::notices::Notice;
use crate::session::Session;

/// How long a stalled account may delay the review of another.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);

/// Asks the node what it pays from. The accounts of the context count too, because a node knows
/// only those on its own machine, and an older node names none.
pub(crate) async fn payer(session: Session<'_>, rules: &GetRulesResponse) -> Result<Payer, Error> {
    let book = session
        .client
        .get_address_book(GetAddressBookRequest::default())
        .await?;
    let chain = rules.rules.as_ref().and_then(|it| {
        RulesDocument::decode(&*it.links.last()?.document)
            .ok()?
            .chain
    });
    let mut names = book.account_names.into_iter();
    Ok(Payer {
        chain: chain.ok_or_else(|| tonic::Status::data_loss("the node has not named its chain"))?,
        assets: book.assets,
        account: names.next().unwrap_or_default(),
        others: names
            .chain(session.others.iter().map(|it| it.0.clone()))
            .collect(),
    })
}

/// Adds a warning to each payment whose id or invoice another account has, and names the accounts
/// that failed.
pub(crate) async fn compare(session: Session<'_>, mut payments: Vec<&mut Payment>) -> Vec<Notice> {
    let id = |it: &&mut Payment| RequestItem {
        tx_id: it.tx_id.trim_start_matches(TxId::REPLACES).to_owned(),
        // With this memo, the node finds the invoice under any spelling of its payee.
        memo: match invoice_number(&it.tx_id) {
            Some(_) => format!("{} {}", it.payee, it.payee_name),
            None => String::new(),
        },
        ..RequestItem::default()
    };
    let (ids, mut unchecked) = (Vec::from_iter(payments.iter().map(id)), Vec::new());
    for (name, client) in session.others {
        let client = &client.within(PATIENCE);
        let other = Session { client, ..session };
        let Ok(found) = other.review(&ids).await else {
            let why =
                "did not answer, so it is not known whether the same payments were also made there";
            unchecked.push(unchecked_account(name, why));
            continue;
        };
        for (payment, review) in payments.iter_mut().zip(found.reviews) {
            for other in &review.others {
                warn_of(other, name, payment);
            }
        }
    }
    unchecked
}

/// The notice that the account `name` was not searched. `why` continues a sentence about it.
pub(crate) fn unchecked_account(name: &str, why: &str) -> Notice {
    let doctor = command!(on Some(name), "quorate doctor");
    let message = compose!(
        format!("the account {name} {why}. To find the cause, "),
        Message::run(&doctor)
    );
    Notice::new(Finding::AccountUnchecked, message)
}

/// Warns of a payment on the account `name`. A decided one is named even after another such warning.
fn warn_of(other: &Payment, name: &str, payment: &mut Payment) {
    let id = &other.tx_id;
    let standing = compose!(
        Message::status(&other.status),
        format!(" on the account {name} ({})", other.description)
    );
    let own = payment.tx_id.trim_start_matches(TxId::REPLACES);
    if own != id {
        let how = match folded(own) == folded(id) {
            true => "the id differs only in leading zeros or letter case from",
            false => "the payee and the invoice number are the same as in",
        };
        payment.warnings.push(Finding::SimilarId.warning(compose!(
            format!("{how} {id}, which is "),
            standing,
            ". If they are one invoice, this would pay it twice"
        )));
    } else if matches!(Status::of(other), Status::Submitted | Status::Confirmed)
        || payment
            .warnings
            .iter()
            .all(|it| it.reason != Finding::OtherAccount)
    {
        payment
            .warnings
            .push(Finding::OtherAccount.warning(compose!(
                "this id is also ",
                standing,
                ". An invoice must be paid on one account only"
            )));
    }
}
