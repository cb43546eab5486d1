//! Compares the decimals of the address book's tokens with the chain, and says which are held.
//!
//! | the chain | with an enforced policy | otherwise |
//! |---|---|---|
//! | has the same decimals, or states none | paid | paid |
//! | has other decimals | held | held |
//! | has no such token, or has not answered yet | held | paid |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_chain::Decimals;
use quorate_engine::HeldToken;
use quorate_protocol::payment::Address;
use quorate_tasks::{Task, joined, spawn};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::payments::Assessor;
use crate::payments::book::ListedToken;
use crate::payments::decimals::updated;
use crate::payments::{AT_ONCE, answer_within};

/// How long an endpoint may take.
const ANSWER: Duration = Duration::from_secs(10);

/// How long a start or a reload waits for the first answers, which spares clients a refusal.
const FIRST_ANSWERS: Duration = Duration::from_secs(2);

/// The pause between two questions about a token doubles from one second up to these bounds.
const WHILE_UNANSWERED: Duration = Duration::from_secs(8);
const WHILE_CONTRADICTED: Duration = Duration::from_secs(60);

/// A confirmed token is read again this often, because its contract can be upgraded.
const WHILE_CONFIRMED: Duration = Duration::from_secs(3_600);

/// What the chain has said about one token.
#[derive(Default)]
struct Reading {
    decimals: Option<Decimals>,
    /// Why the latest question has failed.
    error: Option<String>,
    is_asked: bool,
    /// When the latest question has ended, and how many have.
    ended: Option<Instant>,
    questions: u32,
}

struct Answer {
    token: Address,
    decimals: Result<Decimals, String>,
}

impl Reading {
    /// An endpoint that fails or lags erases nothing, so it neither begins nor ends a hold.
    fn note(&mut self, answer: Result<Decimals, String>) {
        self.is_asked = false;
        self.ended = Some(Instant::now());
        self.questions = self.questions.saturating_add(1);
        match answer {
            Ok(answer) => self.decimals = Some(updated(self.decimals, answer)),
            Err(why) => self.error = Some(why),
        }
    }

    fn is_due(&self, token: &ListedToken) -> bool {
        let growing = Duration::from_millis(500 << self.questions.min(10));
        let pause = match self.decimals {
            None => growing.min(WHILE_UNANSWERED),
            Some(Decimals::Unstated) => WHILE_CONFIRMED,
            Some(Decimals::Stated(real)) if real == token.decimals => WHILE_CONFIRMED,
            Some(_) => growing.min(WHILE_CONTRADICTED),
        };
        !self.is_asked && self.ended.is_none_or(|ended| ended.elapsed() >= pause)
    }

    /// Why a token is held, if it is. `is_current` says whether the book still has this entry.
    fn hold(&self, token: &ListedToken, is_current: bool, enforces: bool) -> Option<HeldToken> {
        let ListedToken {
            symbol,
            address,
            decimals,
            ..
        } = token;
        let stop = format!("This node approves and votes for nothing in {symbol}");
        let file = if is_current { "address book" } else { "policy" };
        let remedy = format!("{stop} until its operator has corrected the {file}");
        let why = match self.decimals {
            Some(Decimals::Unstated) => return None,
            Some(Decimals::Stated(real)) if real == *decimals => return None,
            Some(Decimals::Stated(real)) if is_current => {
                format!("{}. {remedy}", token.contradiction(real))
            }
            _ if !enforces => return None,
            Some(Decimals::Stated(real)) => format!(
                "{symbol} has {real} decimals on the chain, but the policy in force was read with \
                 {decimals}, and cannot be read with the changed address book. {remedy}"
            ),
            Some(Decimals::NoToken) => format!(
                "the chain has no token at {address}, so the decimals of {symbol} cannot be \
                 verified. {remedy}, or until the token exists"
            ),
            None => format!(
                "the decimals of {symbol} are not verified yet: {}. {stop} until an endpoint answers",
                self.error
                    .as_deref()
                    .unwrap_or("the node is asking the chain")
            ),
        };
        Some(HeldToken {
            address: address.clone(),
            functions: token.functions.clone(),
            awaits_chain: self.decimals.is_none(),
            why,
        })
    }
}

/// The tokens that must be verified, and the chain's answers.
pub(super) struct Verifier {
    assessor: Arc<Assessor>,
    /// The tokens of the address book with which the policy in force was read.
    pub(super) of_policy: Vec<ListedToken>,
    /// The tokens of the last readable address book, with which amounts are typed and shown.
    pub(super) of_book: Vec<ListedToken>,
    readings: BTreeMap<Address, Reading>,
    questions: JoinSet<Answer>,
}

impl Verifier {
    pub(super) fn new(assessor: Arc<Assessor>) -> Self {
        Self {
            assessor,
            of_policy: Vec::new(),
            of_book: Vec::new(),
            readings: BTreeMap::new(),
            questions: JoinSet::new(),
        }
    }

    /// Takes the answers that have come, and asks what is due. Returns whether any has come.
    pub(super) fn poll(&mut self) -> bool {
        let mut has_news = false;
        while let Some(answer) = self.questions.try_join_next().and_then(joined) {
            self.note(answer);
            has_news = true;
        }
        for listed in self.of_policy.iter().chain(&self.of_book) {
            let token = listed.address.clone();
            let reading = self.readings.entry(token.clone()).or_default();
            if self.questions.len() < AT_ONCE && reading.is_due(listed) {
                reading.is_asked = true;
                let chain = self.assessor.chain.clone();
                let address = token.clone();
                let ask = async move { answer_within(ANSWER, chain.decimals(&address)).await };
                self.questions.spawn(async move {
                    // A bug in reading one token must hold only that token, and not end the node.
                    let answer = spawn("decimals of a token", Task::job(ask)).owned().await;
                    let decimals =
                        answer.unwrap_or_else(|| Err("the reading was interrupted".into()));
                    Answer { token, decimals }
                });
            }
        }
        has_news
    }

    fn note(&mut self, answer: Answer) {
        if let Ok(decimals) = answer.decimals {
            self.assessor.decimals.note(&answer.token, decimals);
        }
        let reading = self.readings.entry(answer.token).or_default();
        reading.note(answer.decimals);
    }

    /// Gives the chain a moment to answer for the tokens that are new.
    pub(super) async fn await_first_answers(&mut self) {
        let until = Instant::now() + FIRST_ANSWERS;
        self.poll();
        while self
            .readings
            .values()
            .any(|reading| reading.ended.is_none())
            && let Ok(Some(result)) = timeout_at(until, self.questions.join_next()).await
            && let Some(answer) = joined(result)
        {
            self.note(answer);
            self.poll();
        }
    }

    /// The tokens in which the node must approve and vote for nothing.
    pub(super) fn held(&self, enforces: bool) -> Vec<HeldToken> {
        let unasked = Reading::default();
        let hold = |token: &ListedToken| {
            let is_current = self
                .of_book
                .iter()
                .any(|listed| listed.address == token.address && listed.decimals == token.decimals);
            let reading = self.readings.get(&token.address).unwrap_or(&unasked);
            reading.hold(token, is_current, enforces)
        };
        let all = self.of_policy.iter().chain(&self.of_book);
        all.filter_map(hold).collect()
    }
}

#[cfg(test)]
mod tests {
    use Decimals::{NoToken, Stated, Unstated};

    use super::*;

    /// Whether a token with 6 decimals in the book is held. `None` is a failed question.
    fn is_held(answers: &[Option<Decimals>], enforces: bool) -> bool {
        let token = ListedToken {
            symbol: "USDC".into(),
            address: Address::canonical("usdc"),
            decimals: 6,
            functions: Vec::new(),
        };
        let mut reading = Reading::default();
        for answer in answers {
            reading.note(answer.ok_or_else(String::new));
        }
        reading.hold(&token, true, enforces).is_some()
    }

    #[test]
    fn only_the_chains_answer_lets_a_token_pass_a_policy() {
        for unverified in [&[][..], &[None], &[Some(NoToken)]] {
            assert!(is_held(unverified, true));
            assert!(!is_held(unverified, false));
        }
        for good in [Stated(6), Unstated] {
            assert!(!is_held(
                &[Some(NoToken), Some(good), None, Some(NoToken)],
                true
            ));
            assert!(is_held(&[Some(good), Some(Stated(9))], true));
        }
        assert!(is_held(
            &[Some(Stated(9)), None, Some(Unstated), Some(NoToken)],
            false
        ));
        assert!(!is_held(&[Some(Stated(9)), Some(Stated(6))], true));
    }
}
