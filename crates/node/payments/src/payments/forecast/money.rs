//! Says which of the known assets a change of the rules would leave at the old address.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_invoice::listed;
use quorate_protocol::Rules;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::wire::{ConsequenceKind, RulesConsequence};
use tokio::time::Instant;

use super::{AGE_WITH_BALLOT, Accepted, Answer, NAMED, flag};
use crate::payments::assets::ANSWER;
use crate::payments::book::Book;
use crate::payments::{Assessor, answer_within};

/// An amount, or why it could not be read.
type Balance = Result<u128, String>;

#[derive(Clone)]
struct Reading {
    epoch: u64,
    at: Instant,
    balance: Balance,
}

/// The last reading of each asset, which all proposals share.
#[derive(Default)]
pub(super) struct Balances(Mutex<BTreeMap<Token, Reading>>);

impl Balances {
    async fn read(
        &self,
        node: &Assessor,
        now: &Rules,
        token: Token,
        most_age: Duration,
    ) -> Balance {
        let last = self.0.lock().get(&token).cloned();
        if let Some(last) = last
            && last.epoch == now.epoch()
            && last.at.elapsed() < most_age
            && (last.balance.is_ok() || last.at.elapsed() < AGE_WITH_BALLOT)
        {
            return last.balance;
        }
        let balance = node.held_at(now, token.clone()).await;
        let reading = Reading {
            epoch: now.epoch(),
            at: Instant::now(),
            balance: balance.clone(),
        };
        self.0.lock().insert(token, reading);
        balance
    }

    pub(super) async fn left_by(
        &self,
        node: &Assessor,
        book: &Book,
        next: &Rules,
        most_age: Duration,
    ) -> Money {
        let Some(now) = next
            .previous()
            .filter(|now| now.chain().account != next.chain().account)
        else {
            return Money::default();
        };
        let has_handover = next.handover().is_some();
        let is_moved = |token: &Token| match token {
            Some(token) => next.chain().handover_assets.contains(&token.to_string()),
            None => has_handover,
        };
        let (moved, unmoved): (Vec<_>, Vec<_>) =
            node.known_assets(book).into_iter().partition(is_moved);
        let balances = join_all(
            unmoved
                .iter()
                .map(|token| self.read(node, now, token.clone(), most_age)),
        )
        .await;
        let mut money = Money {
            account: node.account_name.clone(),
            old_address: Some(now.chain().account.clone()),
            moved,
            unmoved: unmoved.into_iter().zip(balances).collect(),
        };
        if has_handover && let Some(account) = node.moving_account() {
            let beyond = answer_within(ANSWER, account.beyond_handover()).await;
            money.unmoved.insert(None, beyond);
        }
        money
    }
}

#[derive(Default)]
pub(super) struct Money {
    /// The account's name, if the trustee runs several.
    account: Option<String>,
    /// It is `None` if the account keeps its address.
    old_address: Option<String>,
    /// The known assets in the handover. There are none without a handover.
    moved: Vec<Token>,
    unmoved: BTreeMap<Token, Balance>,
}

impl Money {
    /// Any balance can be accepted, so that neither a failing endpoint nor a deposit that a stranger
    /// makes just before the vote can block a change.
    pub(super) fn accept(&self, book: &Book, name: &str, accepted: &mut Accepted) -> bool {
        let named = self
            .unmoved
            .keys()
            .find(|token| book.names_asset(name, token));
        accepted.leaves.extend(named.cloned());
        named.is_some()
    }

    /// One symbol can name an asset on several accounts, so these flags need the account.
    fn flags<'a>(&self, name: &str, assets: impl Iterator<Item = &'a str>) -> String {
        let assets = flag(name, assets.take(NAMED));
        match &self.account {
            Some(account) => format!("{assets} --account {account}"),
            None => assets,
        }
    }

    fn remedy(&self, held: &[&RulesConsequence]) -> String {
        let tokens = Vec::from_iter(
            held.iter()
                .map(|left| &*left.token)
                .filter(|token| !token.is_empty()),
        );
        if held.iter().all(|left| left.unread) {
            "To learn the amount, fix the endpoint and repeat the command".to_owned()
        } else if self.moved.is_empty() {
            "To take it along, propose the change with a handover".to_owned()
        } else if tokens.is_empty() {
            "A handover takes only the largest final deposits, so wait until all deposits are final \
             and payments have gathered the small ones".to_owned()
        } else {
            format!(
                "To take it along, every trustee runs `rules change` with the further flags {}",
                self.flags("--move", tokens.into_iter())
            )
        }
    }

    pub(super) fn answer(&self, book: &Book, accepted: &Accepted) -> Answer {
        let Some(address) = &self.old_address else {
            return Answer {
                summary: "nothing stays behind, because the account keeps its address".into(),
                ..Answer::default()
            };
        };
        let left = self
            .unmoved
            .iter()
            .filter(|(_, balance)| **balance != Ok(0));
        let consequences = Vec::from_iter(left.map(|(token, balance)| {
            let name = book.asset_of(token).symbol;
            RulesConsequence {
                kind: ConsequenceKind::Leave.into(),
                description: match balance {
                    Ok(units) => book.sum(token, *units),
                    Err(why) => format!(
                        "an unknown amount of {name}, whose balance cannot be read ({why:.200})"
                    ),
                },
                name,
                unread: balance.is_err(),
                holds_vote: !accepted.leaves.contains(token),
                token: token.iter().map(Address::as_str).collect(),
            }
        }));
        let moves = match self.moved.is_empty() {
            true => "There is no handover".to_owned(),
            false => {
                let symbols = self.moved.iter().map(|token| book.asset_of(token).symbol);
                format!(
                    "Of your assets, the handover moves {}",
                    listed(symbols, usize::MAX)
                )
            }
        };
        let summary = if consequences.is_empty() {
            format!("nothing that this node knows of stays behind. {moves}")
        } else {
            format!("the money below stays at {address}, where the old keys can spend it. {moves}")
        };
        let held = Vec::from_iter(consequences.iter().filter(|left| left.holds_vote));
        let objection = (!held.is_empty()).then(|| {
            format!(
                "The change would leave money with the old keys: {}. {}. To leave it there, vote with {}",
                listed(held.iter().map(|left| &left.description), 3),
                self.remedy(&held),
                self.flags("--leave", held.iter().map(|left| &*left.name))
            )
        });
        Answer {
            summary,
            consequences,
            objection,
            warning: None,
        }
    }
}
