//! Knows a trustee's people: their passkeys, their sessions, and the challenges that they sign.
//!
//! A gateway only carries these between a browser and the node, so whoever runs it cannot approve
//! in a person's name.

pub(crate) mod challenges;
pub(crate) mod store;
pub(crate) mod webauthn;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::Event;
use quorate_engine::policy::{Policy, Verdict};
use quorate_protocol::wire::PasskeyAssertion;

use self::challenges::{Action, Challenge, Challenges};
use self::store::{Person, Store};
use crate::shared::mailbox::Mailbox;
use crate::shared::pages::PagesUrl;
use crate::shared::status::ApiError;

/// How often a node looks for people whom the node of another account has removed.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(crate) struct People {
    pub(crate) store: Store,
    pub(crate) challenges: Challenges,
    /// The default address for invitations.
    pub(crate) url: Option<PagesUrl>,
    /// The engine, and the active passkeys that it knows.
    pub(crate) engine: tokio::sync::Mutex<(Mailbox, BTreeSet<u64>)>,
}

pub(crate) fn refused(why: impl std::fmt::Display) -> ApiError {
    ApiError::NotPossible {
        reason: "BAD_PASSKEY",
        why: format!("the node has not accepted this passkey, because {why}"),
    }
}

impl People {
    /// Tells the engine which passkeys are active now, so that it drops the approvals of the others.
    pub(crate) async fn catch_up(&self) -> Result<(), ApiError> {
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
            tokio::time::sleep(LOOK_EVERY).await;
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

    /// Verifies an assertion and uses its challenge up. Returns who has signed what.
    pub(crate) fn verify(
        &self,
        action: Action,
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
        let counter = passkey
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
        let challenge = self.challenges.take(action, &sealed, now_ms).map_err(|why| ApiError::NotPossible {
            reason: "STALE_CHALLENGE",
            why: format!("the passkey's signature does not count, because {why}. Load the page again, and repeat the step"),
        })?;
        self.store.count(person, counter)?;
        Ok((person.clone(), challenge))
    }
}
