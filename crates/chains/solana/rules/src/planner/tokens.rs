//! Judges the tokens that another member's attempt moves.

use quorate_protocol::attempt::Task;
use quorate_protocol::wire::SolanaToken;

use super::{Conditions, Planner};

/// The tokens when this node first considered a handover, which must move at least these. If it had
/// to move the current balances, anybody could block it with a stream of small deposits.
#[derive(Clone, Debug)]
pub(super) struct HandoverFloor {
    nonce: u64,
    tokens: Vec<SolanaToken>,
}

impl HandoverFloor {
    /// The part of the floor that the account still holds. An issuer can take tokens away, and no
    /// handover could then reach the whole floor.
    fn within(&self, current: &[SolanaToken]) -> Vec<SolanaToken> {
        let remaining = |held: &SolanaToken| {
            let first = self.tokens.iter().find(|first| first.mint == held.mint)?;
            Some(SolanaToken {
                amount: first.amount.min(held.amount),
                ..held.clone()
            })
        };
        current.iter().filter_map(remaining).collect()
    }
}

/// The tokens with which this node signs an attempt.
pub(super) struct TokenBounds<'a> {
    /// Less would leave money behind.
    least: Vec<SolanaToken>,
    /// More than this node has simulated could fail.
    most: &'a [SolanaToken],
}

impl TokenBounds<'_> {
    pub(super) fn allow(&self, proposed: &[SolanaToken]) -> bool {
        covers(self.most, proposed) && covers(proposed, &self.least)
    }
}

/// Whether every token of `less` is in `more`, with the same facts and at least its amount.
fn covers(more: &[SolanaToken], less: &[SolanaToken]) -> bool {
    less.iter().all(|token| {
        more.iter().any(|other| {
            other.amount >= token.amount
                && SolanaToken {
                    amount: token.amount,
                    ..other.clone()
                } == *token
        })
    })
}

impl Planner {
    /// The bounds for a nonce whose simulation has moved these tokens.
    pub(super) fn token_bounds<'a>(
        &mut self,
        next: &Conditions<'_>,
        simulated: &'a [SolanaToken],
    ) -> TokenBounds<'a> {
        let least = match next.item.task {
            // The cancellation of a handover has the same nonce, but moves nothing.
            Task::Pay | Task::Cancel => simulated.to_vec(),
            Task::HandOver => {
                self.floor.take_if(|floor| floor.nonce != next.nonce);
                let floor = self.floor.get_or_insert_with(|| HandoverFloor {
                    nonce: next.nonce,
                    tokens: simulated.to_vec(),
                });
                floor.within(simulated)
            }
        };
        TokenBounds {
            least,
            most: simulated,
        }
    }
}
