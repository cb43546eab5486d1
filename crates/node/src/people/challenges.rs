//! Makes the challenges that passkeys sign, and accepts each of them once.
//!
//! Strangers can ask for challenges through a gateway, so the node stores none. It seals each one
//! with a key that only this process has, and remembers only those that a passkey has signed.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use quorate_protocol::wire::PasskeyChallenge;
use serde::{Deserialize, Serialize};

/// How long a challenge works.
const LIFETIME_MS: u64 = 300_000;

const PURPOSE: &str = "quorate.passkey.v1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    SignIn,
    Approve,
}

/// One request that an assertion approves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Approved {
    pub(crate) tx_id: String,
    /// In hexadecimal.
    pub(crate) digest: String,
    pub(crate) expires_ms: u64,
    /// Whether the approval replaces this trustee's decline.
    pub(crate) overrules: bool,
    /// The decisive warnings that the person was shown, if the page has named them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shown: Option<Vec<String>>,
}

/// What a passkey signs. The audit record keeps it as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Challenge {
    purpose: String,
    cluster_id: String,
    trustee: String,
    /// It is empty for signing in, because the person is not known yet.
    pub(crate) person: String,
    action: Action,
    time_ms: u64,
    nonce: String,
    pub(crate) requests: Vec<Approved>,
}

struct State {
    /// The key of the seals for each [`Action`].
    keys: [[u8; 32]; 2],
    /// The time and the nonce of each challenge that has been used.
    used: BTreeSet<(u64, String)>,
    /// Earlier challenges are refused even if the clock goes back, because `used` has forgotten them.
    oldest_ms: u64,
}

pub(crate) struct Challenges {
    cluster_id: String,
    trustee: String,
    state: Mutex<State>,
}

impl Challenges {
    pub(crate) fn new(cluster_id: String, trustee: String) -> Self {
        let state = State {
            keys: rand::random(),
            used: BTreeSet::new(),
            oldest_ms: 0,
        };
        Self {
            cluster_id,
            trustee,
            state: state.into(),
        }
    }

    fn seal(&self, action: Action, text: &str) -> blake3::Hash {
        blake3::keyed_hash(&self.state.lock().keys[action as usize], text.as_bytes())
    }

    pub(crate) fn make(
        &self,
        action: Action,
        person: &str,
        requests: Vec<Approved>,
        now_ms: u64,
    ) -> PasskeyChallenge {
        let challenge = Challenge {
            purpose: PURPOSE.to_owned(),
            cluster_id: self.cluster_id.clone(),
            trustee: self.trustee.clone(),
            person: person.to_owned(),
            action,
            time_ms: now_ms,
            nonce: hex::encode(rand::random::<[u8; 16]>()),
            requests,
        };
        let text = serde_json::json!(challenge).to_string();
        let seal = self.seal(action, &text).as_bytes().to_vec();
        PasskeyChallenge { text, seal }
    }

    /// Voids the challenges for approvals, so that a gateway cannot hold an assertion back and use
    /// it after a person has changed their mind.
    pub(crate) fn cancel_approvals(&self) {
        self.state.lock().keys[Action::Approve as usize] = rand::random();
    }

    /// Uses up a challenge that a passkey has signed. An error says why it does not count.
    pub(crate) fn take(
        &self,
        action: Action,
        sealed: &PasskeyChallenge,
        now_ms: u64,
    ) -> Result<Challenge, &'static str> {
        let is_own = self.seal(action, &sealed.text) == sealed.seal[..];
        let challenge = is_own.then(|| serde_json::from_str::<Challenge>(&sealed.text).ok());
        let challenge = challenge.flatten().ok_or(
            "this node did not ask for it, or has seen a restart, a decline, a withdrawal or a pause since",
        )?;
        let state = &mut *self.state.lock();
        let oldest_ms = now_ms.saturating_sub(LIFETIME_MS);
        while let Some((time_ms, _)) = state.used.first().filter(|it| it.0 < oldest_ms) {
            state.oldest_ms = state.oldest_ms.max(time_ms + 1);
            state.used.pop_first();
        }
        if challenge.time_ms < oldest_ms.max(state.oldest_ms) {
            return Err("it is more than five minutes old");
        }
        match state
            .used
            .insert((challenge.time_ms, challenge.nonce.clone()))
        {
            true => Ok(challenge),
            false => Err("it has been used already"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_works_once_for_five_minutes_even_if_the_clock_goes_back() {
        let all = Challenges::new("c".into(), "n".into());
        let make = |now_ms| all.make(Action::SignIn, "", Vec::new(), now_ms);
        let take = |it: &PasskeyChallenge, now_ms| all.take(Action::SignIn, it, now_ms).is_ok();
        let (first, second, late) = (make(1_000), make(1_000), make(400_000));
        assert!(take(&first, 301_000) && !take(&first, 301_000));
        assert!(!take(&second, 301_001));
        assert!(take(&late, 400_000) && !take(&first, 2_000));
    }
}
