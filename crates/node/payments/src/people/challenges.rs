//! Makes the challenges that passkeys sign, and accepts each of them once.
//!
//! Strangers can ask for challenges through a gateway, so the node stores none. It seals each one
//! with a key that only this process has, and remembers only those that a passkey has signed.

use std::collections::{BTreeSet, VecDeque};

use parking_lot::Mutex;
use quorate_protocol::wire::PasskeyChallenge;
use serde::{Deserialize, Serialize};

/// How long a challenge works.
const LIFETIME_MS: u64 = 300_000;

/// How many declines and withdrawals are remembered. A challenge from before them is void.
const MOST_VETOES: usize = 10_000;

const PURPOSE: &str = "quorate.passkey.v1";

/// What a challenge is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Beginning a session.
    SignIn,
    /// Approving requests.
    Approve,
    /// Proposing new payees.
    ProposePayee,
    /// Confirming colleagues' proposals.
    ConfirmPayee,
}

/// What a person wants to sign.
pub enum Subject {
    /// The beginning of a session.
    SignIn,
    /// The approval of exactly these requests.
    Approve(Vec<Approved>),
    /// The proposal of exactly these payees.
    Propose(Vec<SignedPayee>),
    /// The confirmation of exactly these payees.
    Confirm(Vec<SignedPayee>),
}

/// One payee that an assertion proposes or confirms.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SignedPayee {
    /// The id of the proposal.
    pub id: String,
    /// The payee's name.
    pub name: String,
    /// The payee's address.
    pub address: String,
}

/// One request that an assertion approves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Approved {
    /// The request's id.
    pub tx_id: String,
    /// In hexadecimal.
    pub digest: String,
    /// When the request expires, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// Whether the approval replaces this trustee's decline.
    pub overrules: bool,
    /// The ids of the colleagues' stops that the approval overrules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stop_ids: Vec<u64>,
    /// The decisive warnings that the person was shown, if the page has named them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shown: Option<Vec<String>>,
}

/// What a passkey signs. The audit record keeps it as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct Challenge {
    purpose: String,
    cluster_id: String,
    trustee: String,
    /// It is empty for signing in, because the person is not known yet.
    pub(crate) person: String,
    pub(crate) action: Action,
    time_ms: u64,
    nonce: String,
    /// The requests that it approves.
    pub requests: Vec<Approved>,
    /// The payees that it proposes or confirms.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub payees: Vec<SignedPayee>,
    /// The only one of those, if there is only one. Auditors' queries for release 0.3.0 read this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    payee: Option<SignedPayee>,
}

#[derive(Default)]
struct State {
    /// The number of declines, withdrawals and pauses so far. Each seal begins with it.
    vetoes: usize,
    /// The ids of the latest declines and withdrawals since the last pause, newest first.
    vetoed: VecDeque<String>,
    /// The time and the nonce of each challenge that has been used.
    used: BTreeSet<(u64, String)>,
    /// Earlier challenges are refused even if the clock goes back, because `used` has forgotten them.
    oldest_ms: u64,
}

/// Issues challenges, and accepts each of them once.
pub struct Challenges {
    cluster_id: String,
    trustee: String,
    key: [u8; 32],
    state: Mutex<State>,
}

impl Challenges {
    pub(crate) fn new(cluster_id: String, trustee: String) -> Self {
        Self {
            cluster_id,
            trustee,
            key: rand::random(),
            state: Mutex::default(),
        }
    }

    fn seal(&self, vetoes: &[u8], text: &str) -> blake3::Hash {
        blake3::keyed_hash(&self.key, &[vetoes, text.as_bytes()].concat())
    }

    pub(super) fn make(&self, person: &str, subject: Subject, now_ms: u64) -> PasskeyChallenge {
        let vetoes = self.state.lock().vetoes;
        let (action, vetoes, requests, payees) = match subject {
            // A stranger must not learn how many requests were declined.
            Subject::SignIn => (Action::SignIn, 0, Vec::new(), Vec::new()),
            Subject::Approve(all) => (Action::Approve, vetoes, all, Vec::new()),
            Subject::Propose(all) => (Action::ProposePayee, vetoes, Vec::new(), all),
            Subject::Confirm(all) => (Action::ConfirmPayee, vetoes, Vec::new(), all),
        };
        let challenge = Challenge {
            purpose: PURPOSE.to_owned(),
            cluster_id: self.cluster_id.clone(),
            trustee: self.trustee.clone(),
            person: person.to_owned(),
            action,
            time_ms: now_ms,
            nonce: hex::encode(rand::random::<[u8; 16]>()),
            requests,
            payee: payees.first().filter(|_| payees.len() == 1).cloned(),
            payees,
        };
        let text = serde_json::json!(challenge).to_string();
        let vetoes = vetoes.to_be_bytes();
        let seal = [&vetoes[..], self.seal(&vetoes, &text).as_bytes()].concat();
        PasskeyChallenge { text, seal }
    }

    /// Voids the challenges that name one of these ids, so that a gateway cannot hold an assertion
    /// back and use it after a person has changed their mind.
    pub fn cancel(&self, tx_ids: impl IntoIterator<Item: ToString>) {
        let state = &mut *self.state.lock();
        for tx_id in tx_ids {
            state.vetoes += 1;
            state.vetoed.push_front(tx_id.to_string());
        }
        state.vetoed.truncate(MOST_VETOES);
    }

    /// Voids all challenges except those for signing in.
    pub fn cancel_all(&self) {
        let state = &mut *self.state.lock();
        state.vetoes += 1;
        state.vetoed.clear();
    }

    /// Uses up a challenge that a passkey has signed. An error says why it does not count.
    pub(super) fn take(
        &self,
        actions: &[Action],
        sealed: &PasskeyChallenge,
        now_ms: u64,
    ) -> Result<Challenge, String> {
        let foreign = "Quorate did not ask for it, or has restarted since";
        let own = sealed.seal.split_first_chunk();
        let own = own.filter(|(vetoes, seal)| self.seal(*vetoes, &sealed.text) == **seal);
        let vetoes = usize::from_be_bytes(*own.ok_or(foreign)?.0);
        let challenge = serde_json::from_str::<Challenge>(&sealed.text).ok();
        let challenge = challenge
            .filter(|it| actions.contains(&it.action))
            .ok_or(foreign)?;
        let state = &mut *self.state.lock();
        if challenge.action != Action::SignIn {
            let since = state.vetoes - vetoes;
            if since > state.vetoed.len() {
                return Err("a pause or very many declines came in between".into());
            }
            let named = BTreeSet::from_iter(challenge.requests.iter().map(|it| &it.tx_id));
            if let Some(id) = state.vetoed.range(..since).find(|it| named.contains(it)) {
                return Err(format!(
                    "somebody has meanwhile declined {id} or taken its approval back"
                ));
            }
        }
        let oldest_ms = now_ms.saturating_sub(LIFETIME_MS);
        while let Some((time_ms, _)) = state.used.first().filter(|it| it.0 < oldest_ms) {
            state.oldest_ms = state.oldest_ms.max(time_ms + 1);
            state.used.pop_first();
        }
        if challenge.time_ms < oldest_ms.max(state.oldest_ms) {
            return Err("it is more than five minutes old".into());
        }
        match state
            .used
            .insert((challenge.time_ms, challenge.nonce.clone()))
        {
            true => Ok(challenge),
            false => Err("it has been used already".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_veto_voids_the_earlier_challenges_for_its_id_even_after_it_is_forgotten() {
        let all = Challenges::new("c".into(), "n".into());
        let make = |id: &str| {
            let request = Approved {
                tx_id: id.into(),
                digest: String::new(),
                expires_ms: 0,
                overrules: false,
                stop_ids: Vec::new(),
                shown: None,
            };
            all.make("ann", Subject::Approve(vec![request]), 0)
        };
        let take =
            |it: &PasskeyChallenge| all.take(&[Action::Approve, Action::SignIn], it, 0).is_ok();
        let (vetoed, other, entry) = (make("a"), make("b"), all.make("", Subject::SignIn, 0));
        assert!(!vetoed.text.contains("payee"));
        all.cancel(["a", "c"]);
        let (later, mut renumbered) = (make("a"), vetoed.clone());
        renumbered.seal[..8].copy_from_slice(&later.seal[..8]);
        assert!(!take(&vetoed) && !take(&renumbered) && take(&other));
        all.cancel(0..MOST_VETOES);
        assert!(!take(&vetoed) && take(&later));
        let paused = make("b");
        all.cancel_all();
        all.cancel(["c", "d"]);
        assert!(!take(&paused) && take(&entry) && take(&make("b")));
    }

    #[test]
    fn a_challenge_works_once_for_five_minutes_even_if_the_clock_goes_back() {
        let all = Challenges::new("c".into(), "n".into());
        let make = |now_ms| all.make("", Subject::SignIn, now_ms);
        let take = |it: &PasskeyChallenge, now_ms| all.take(&[Action::SignIn], it, now_ms).is_ok();
        let (first, second, late) = (make(1_000), make(1_000), make(400_000));
        assert!(take(&first, 301_000) && !take(&first, 301_000));
        assert!(!take(&second, 301_001));
        assert!(take(&late, 400_000) && !take(&first, 2_000));
    }
}
