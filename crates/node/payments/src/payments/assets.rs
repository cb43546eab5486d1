//! Lists this trustee's assets, and reads what an epoch's address holds of them.

use std::time::Duration;

use quorate_chain::{MovingAccount, known_tokens};
use quorate_protocol::Rules;
use quorate_protocol::payment::Token;

use super::book::Book;
use super::{Assessor, answer_within};

/// How long the endpoints may take for the balances at one address.
pub(super) const ANSWER: Duration = Duration::from_secs(8);

impl Assessor {
    /// The native asset, and then the known tokens. A token that the address book had earlier still
    /// counts, so that a damaged or emptied file hides no money.
    pub(super) fn known_assets(&self, book: &Book) -> Vec<Token> {
        let rules = self.rules.get();
        let tokens = known_tokens(&*book.format, self.book.tokens_seen(), rules.history());
        [None]
            .into_iter()
            .chain(tokens.into_iter().map(Some))
            .collect()
    }

    pub(super) fn moving_account(&self) -> Option<&dyn MovingAccount> {
        self.chain.parts().moving
    }

    pub(super) async fn held_at(&self, epoch: &Rules, token: Token) -> Result<u128, String> {
        let account = self.moving_account().ok_or("this node has no endpoint")?;
        answer_within(ANSWER, account.held_at(epoch, token)).await
    }
}

impl Book {
    /// Whether a person's text names this asset, which the book need not have.
    pub(super) fn names_asset(&self, text: &str, token: &Token) -> bool {
        match self.asset(text.trim()) {
            Some(asset) => asset.token == *token,
            None => token.is_some() && self.format.token(text).ok() == *token,
        }
    }
}
