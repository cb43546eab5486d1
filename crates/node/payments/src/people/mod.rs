//! Knows a trustee's people: their passkeys, their sessions, and the challenges that they sign.
//!
//! A gateway only carries these between a browser and the node, so whoever runs it cannot approve
//! in a person's name.

pub mod challenges;
pub mod codes;
pub mod store;
pub mod webauthn;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::Event;
use quorate_engine::policy::{Policy, Verdict};
use quorate_node_common::context::NodeContext;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_node_common::shared::pages::PagesUrl;
use quorate_node_common::shared::status::ApiError;
use quorate_node_common::shared::ticks;
use quorate_protocol::wire::{CreateChallengeResponse, PasskeyAssertion, PasskeyCredential};

use self::challenges::{Action, Challenge, Challenges, Subject};
use self::codes::Codes;
use self::store::{Person, Store};

/// How often a node looks for people whom the node of another account has removed.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The trustee's people, as this node knows them.
pub struct People {
    /// The people, their passkeys and their sessions.
    pub store: Store,
    /// The challenges that their passkeys sign.
    pub challenges: Challenges,
    /// The signed approvals that wait for their confirmation codes.
    pub codes: Codes,
    /// The default address for invitations.
    pub url: Option<PagesUrl>,
    /// The engine, and the active passkeys that it knows.
    pub(crate) engine: tokio::sync::Mutex<(Mailbox, BTreeSet<u64>)>,
}

/// The error of a call that cannot be carried out, with its reason code.
pub fn not_possible(reason: &'static str, why: impl ToString) -> ApiError {
    let why = why.to_string();
    ApiError::NotPossible { reason, why }
}

/// The error for a passkey that was not accepted.
pub fn refused(why: impl std::fmt::Display) -> ApiError {
    let why = format!("this passkey was not accepted, because {why}");
    not_possible("BAD_PASSKEY", why)
}

impl People {
    /// Opens the trustee's people in `dir`, and returns them with the numbers of their active passkeys.
    ///
    /// # Errors
    /// Why the file cannot be used.
    pub fn open(
        node: &NodeContext,
        dir: &Path,
        url: Option<PagesUrl>,
    ) -> Result<(Self, BTreeSet<u64>), String> {
        let store = Store::open(dir, &node.data_dir)?;
        let active = store
            .active()
            .map_err(|error| tonic::Status::from(error).message().to_owned())?;
        let cluster_id = node.rules.get().cluster_id();
        let people = Self {
            store,
            challenges: Challenges::new(cluster_id.to_string(), node.node_id.to_string()),
            codes: Codes::default(),
            url,
            engine: (node.mailbox.clone(), active.clone()).into(),
        };
        Ok((people, active))
    }

    /// Tells the engine which passkeys are active now, so that it drops the approvals of the others.
    pub async fn catch_up(&self) -> Result<(), ApiError> {
        let (mailbox, known) = &mut *self.engine.lock().await;
        let active = self.store.active()?;
        if active != *known {
            // An engine that has stopped needs no news.
            let _ = mailbox.event(Event::Passkeys(active.clone())).await;
            *known = active;
        }
        Ok(())
    }

    /// Follows the changes that the nodes of other accounts make.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut was_read = true;
        loop {
            tokio::time::sleep(ticks::until_next(LOOK_EVERY)).await;
            let failure = self.catch_up().await.err();
            if let Some(error) = failure.as_ref().filter(|_| was_read) {
                // Manual: The node cannot read `people.db`, so nobody can sign in or approve with a
                // passkey.
                tracing::warn!(?error, "people.unreadable");
            }
            was_read = failure.is_none();
        }
    }

    /// Names the first hold that too few people can satisfy, or that spells a person's name otherwise.
    pub(crate) fn shortage(&self, policy: &Policy) -> Option<String> {
        let people = std::cell::LazyCell::new(|| self.store.all(0).map_err(tonic::Status::from));
        policy.rules.iter().find_map(|rule| {
            let (Verdict::Hold(hold), rule) = (&rule.verdict, &rule.name) else {
                return None;
            };
            let people = match &*people {
                Ok(people) => people,
                Err(error) => return hold.needs_passkeys.then(|| error.message().to_owned()),
            };
            for Person { name, .. } in people.iter().filter(|it| !hold.approvers.contains(&it.name)) {
                if let Some(other) = hold.approvers.iter().find(|it| it.eq_ignore_ascii_case(name)) {
                    return Some(format!(
                        "the rule {rule:?} names {other}, so the approvals of {name} do not count. Write the \
                         name with the same letter case"
                    ));
                }
            }
            let active = people.iter().filter(|it| it.is_active && it.role == "approver");
            let active = BTreeSet::from_iter(active.map(|it| it.name.clone()));
            let lacking = Vec::from_iter(hold.approvers.difference(&active));
            let (able, who) = match hold.approvers.len() {
                0 => (active.len(), "anybody".to_owned()),
                named => (named - lacking.len(), quorate_invoice::listed(lacking, 10)),
            };
            (hold.needs_passkeys && able < hold.needed).then(|| format!(
                "the rule {rule:?} holds every request that it matches, because there is no active passkey \
                 with the role approver for {who}. `quorate people list` shows the people"
            ))
        })
    }

    /// A person's active passkeys, as a browser needs them.
    pub fn credentials(&self, name: &str) -> Result<Vec<PasskeyCredential>, ApiError> {
        let all = self.store.named(name, 0)?.into_iter();
        let active = all.filter_map(|it| it.passkey.filter(|_| it.is_active));
        Ok(active.map(|it| it.credential()).collect())
    }

    /// What one of a person's passkeys must sign. The name is empty for signing in.
    pub fn challenge(
        &self,
        name: &str,
        subject: Subject,
        now_ms: u64,
    ) -> Result<CreateChallengeResponse, ApiError> {
        let challenge = self.challenges.make(name, subject, now_ms);
        let credentials = self.credentials(name)?;
        Ok(CreateChallengeResponse {
            hash: webauthn::sha256(challenge.text.as_bytes()),
            challenge: Some(challenge),
            credential_id: credentials.first().cloned().unwrap_or_default().id,
            credentials,
        })
    }

    /// Verifies an assertion and uses its challenge up. Returns who has signed what, and with which
    /// passkey. In a session, the passkey and the challenge must be those of the session's person.
    pub fn verify(
        &self,
        actions: &[Action],
        session: Option<&Person>,
        assertion: &PasskeyAssertion,
        now_ms: u64,
    ) -> Result<(Person, Challenge), ApiError> {
        let person = self
            .store
            .with_credential(&assertion.credential_id, now_ms)?;
        let Some((person, passkey)) = person
            .as_ref()
            .and_then(|it| Some((it, it.passkey.as_ref()?)))
        else {
            return Err(refused(
                "it is not registered or was removed. Choose another passkey, or ask your operator for an invitation",
            ));
        };
        let sealed = assertion.challenge.clone().unwrap_or_default();
        let used = passkey
            .verify(&person.url, &sealed.text, assertion)
            .map_err(refused)?;
        if !person.is_active {
            return Err(ApiError::NotPossible {
                reason: "NOT_ACTIVATED",
                why: format!(
                    "the passkey of {} is not activated yet. Tell your operator the code {}",
                    person.name,
                    passkey.code()
                ),
            });
        }
        let challenge = self.challenges.take(actions, &sealed, now_ms);
        let challenge = challenge.map_err(|why| {
            let why = format!("this use of your passkey does not count, because {why}");
            not_possible("STALE_CHALLENGE", why)
        })?;
        self.store.note_use(&used)?;
        let name = &person.name;
        if session.is_some_and(|it| it.name != *name || challenge.person != *name) {
            let why = format!("it belongs to {name}, and this step was not meant for them");
            return Err(refused(why));
        }
        Ok((person.clone(), challenge))
    }
}
