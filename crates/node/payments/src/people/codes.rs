//! Keeps a signed approval until its person enters the code from the node's message about it.
//!
//! Everything is in memory, so a restart ends every pending approval. Times are those of the monotonic
//! clock. A code must never reach a response, an error or the log output, so it has no `Debug`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::reasons;
use quorate_protocol::wire::{PasskeyAssertion, RequestName};
use quorate_protocol::words::span;
use rand::RngExt as _;

use super::challenges::Approved;
use super::not_possible;
use super::store::Person;

/// These are not mistaken for each other in any font. Eight of them give 850 billion codes.
const ALPHABET: &[u8] = b"23456789ABCDEFGHJKMNPQRSTUVWXYZ";
const LENGTH: usize = 8;

const LIFETIME_MS: u64 = 300_000;
const MOST_WRONG: u8 = 3;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// How many messages one person may leave unconfirmed in each period. This also bounds the guesses of
/// a gateway that has a passkey. Confirmed messages do not count, because each of them has a reader.
const MOST_UNCONFIRMED: [(usize, u64); 2] = [(30, DAY_MS), (10, HOUR_MS)];

/// The same for the messages that the channel has failed to accept, and may still have shown. They
/// count apart, so that people can approve again soon after its repair.
const MOST_FAILED: [(usize, u64); 2] = [(20, HOUR_MS), (5, HOUR_MS / 12)];

/// A verified assertion, and what it approves.
pub struct Signed {
    /// Who has signed, and with which passkey.
    pub person: Person,
    /// The requests in its challenge.
    pub requests: Vec<Approved>,
    /// The assertion, for the audit record.
    pub assertion: PasskeyAssertion,
}

/// Identifies one pending approval while its message is written and posted.
pub struct Ticket {
    person: String,
    number: u64,
    code: String,
}

impl Ticket {
    /// The code as a person reads it.
    pub fn code(&self) -> String {
        let (first, second) = self.code.split_at(LENGTH / 2);
        format!("{first}-{second}")
    }
}

struct Pending {
    number: u64,
    made_ms: u64,
    /// Comparing hashes takes the same time whichever characters are right.
    hash: blake3::Hash,
    wrong: u8,
    is_posted: bool,
    signed: Signed,
}

/// When each person's messages of the last day were made, by their numbers.
#[derive(Default)]
struct Messages(BTreeMap<String, BTreeMap<u64, u64>>);

impl Messages {
    fn add(&mut self, person: &str, number: u64, made_ms: u64) {
        let own = self.0.entry(person.to_owned()).or_default();
        own.retain(|_, earlier_ms| made_ms < *earlier_ms + DAY_MS);
        own.insert(number, made_ms);
    }

    fn remove(&mut self, person: &str, number: u64) -> Option<u64> {
        self.0.get_mut(person)?.remove(&number)
    }

    /// How long a person must wait for the next message under these limits, if at all.
    fn wait(&self, person: &str, limits: [(usize, u64); 2], now_ms: u64) -> Option<String> {
        let own = self.0.get(person)?;
        let waits = limits.into_iter().filter_map(|(most, period_ms)| {
            let made_ms = own.values().nth_back(most - 1)?;
            (made_ms + period_ms).checked_sub(now_ms)
        });
        let wait_ms = waits.max().filter(|wait_ms| *wait_ms > 0)?;
        Some(span(wait_ms.next_multiple_of(60_000)))
    }
}

#[derive(Default)]
struct State {
    issued: u64,
    /// Each person's only pending approval.
    pending: BTreeMap<String, Pending>,
    unconfirmed: Messages,
    failed: Messages,
    trouble: Option<String>,
}

/// The pending approvals of one account.
#[derive(Default)]
pub struct Codes(Mutex<State>);

fn ended(why: &str) -> ApiError {
    not_possible(reasons::NO_PENDING_APPROVAL, why)
}

const ENDED: &str = "no approval waits for this code. A code works once and for five minutes, and ends \
                     with a later approval, a pause, a restart, or a decline of one of its payments";

impl Codes {
    /// Keeps an approval in place of its person's earlier one. Its code works once it is posted.
    ///
    /// # Errors
    /// If the person has left too many messages unconfirmed.
    pub fn begin(&self, signed: Signed, now_ms: u64) -> Result<Ticket, ApiError> {
        let state = &mut *self.0.lock();
        let person = signed.person.name.clone();
        let unconfirmed = state.unconfirmed.wait(&person, MOST_UNCONFIRMED, now_ms);
        let failed = state.failed.wait(&person, MOST_FAILED, now_ms);
        let limits = [(unconfirmed, "entered"), (failed, "delivered")];
        if let Some((wait, done)) = limits
            .into_iter()
            .find_map(|(wait, done)| Some((wait?, done)))
        {
            let why = format!(
                "nothing was approved, because too many codes for {person} have not been {done}. The \
                 next one can be sent in {wait}"
            );
            return Err(not_possible(reasons::TOO_MANY_CODES, why));
        }
        let draw = |_| char::from(ALPHABET[rand::rng().random_range(..ALPHABET.len())]);
        let code = String::from_iter((0..LENGTH).map(draw));
        state.issued += 1;
        let number = state.issued;
        state.unconfirmed.add(&person, number, now_ms);
        let pending = Pending {
            number,
            made_ms: now_ms,
            hash: blake3::hash(code.as_bytes()),
            wrong: 0,
            is_posted: false,
            signed,
        };
        state.pending.insert(person.clone(), pending);
        Ok(Ticket {
            person,
            number,
            code,
        })
    }

    /// Activates the code, for the requests that its message has described and no others.
    ///
    /// # Errors
    /// If the approval has ended meanwhile.
    pub fn posted(&self, ticket: &Ticket, described: &BTreeSet<String>) -> Result<(), ApiError> {
        let state = &mut *self.0.lock();
        state.trouble = None;
        let pending = state.pending.get_mut(&ticket.person);
        let pending = pending.filter(|pending| pending.number == ticket.number);
        let pending = pending.ok_or_else(|| ended(ENDED))?;
        pending.is_posted = true;
        for request in &mut pending.signed.requests {
            if !described.contains(&request.tx_id) {
                // No request has this expiry.
                request.expires_ms = 0;
            }
        }
        Ok(())
    }

    /// Ends an approval whose message was not posted. That does not count against its person.
    pub fn abandon(&self, ticket: &Ticket) {
        let state = &mut *self.0.lock();
        let pending = &mut state.pending;
        pending.retain(|_, pending| pending.number != ticket.number);
        state.unconfirmed.remove(&ticket.person, ticket.number);
    }

    /// Notes that the channel has not taken a message, and returns the error for its person.
    pub fn undelivered(&self, ticket: &Ticket, why: &str) -> ApiError {
        let state = &mut *self.0.lock();
        if let Some(made_ms) = state.unconfirmed.remove(&ticket.person, ticket.number) {
            state.failed.add(&ticket.person, ticket.number, made_ms);
        }
        state.trouble = Some(format!("a confirmation code was not delivered: {why}"));
        ApiError::Unavailable {
            reason: reasons::CODE_UNDELIVERED,
            why: format!(
                "nothing was approved, because the message with the code was not delivered: {why}"
            ),
            retry: Duration::from_secs(5),
        }
    }

    /// Why the last message was not delivered, if it was not.
    pub fn trouble(&self) -> Option<String> {
        self.0.lock().trouble.clone()
    }

    /// Ends the pending approvals that name one of these ids.
    pub fn stop(&self, tx_ids: impl IntoIterator<Item: ToString>) {
        let pending = &mut self.0.lock().pending;
        if pending.is_empty() {
            return;
        }
        let stopped = BTreeSet::from_iter(tx_ids.into_iter().map(|tx_id| tx_id.to_string()));
        pending.retain(|_, pending| {
            let mut requests = pending.signed.requests.iter();
            !requests.any(|request| stopped.contains(&request.tx_id))
        });
    }

    /// Ends all pending approvals.
    pub fn stop_all(&self) {
        self.0.lock().pending.clear();
    }

    /// Uses a code up, and returns its approval.
    ///
    /// # Errors
    /// If the code is wrong, or if this person has no pending approval of exactly these requests.
    pub fn confirm(
        &self,
        person: &str,
        requests: &[RequestName],
        typed: &str,
        now_ms: u64,
    ) -> Result<Signed, ApiError> {
        let state = &mut *self.0.lock();
        let all = &mut state.pending;
        all.retain(|_, pending| now_ms < pending.made_ms + LIFETIME_MS);
        let is_meant = |pending: &&mut Pending| {
            let signed = pending.signed.requests.iter();
            let signed = signed.map(|request| (&request.tx_id, request.digest.clone()));
            let named = requests.iter();
            let named = named.map(|name| (&name.tx_id, hex::encode(&name.digest)));
            pending.is_posted && signed.eq(named)
        };
        let pending = all.get_mut(person).filter(is_meant);
        let pending = pending.ok_or_else(|| ended(ENDED))?;
        if typed.is_empty() {
            all.remove(person);
            return Err(ended("this approval has ended at your wish"));
        }
        let letters = typed.chars().filter(|letter| letter.is_alphanumeric());
        let code = String::from_iter(letters).to_uppercase();
        if code.chars().count() != LENGTH {
            let why = format!("a code has {LENGTH} letters and digits");
            return Err(not_possible(reasons::WRONG_CODE, why));
        }
        if blake3::hash(code.as_bytes()) != pending.hash {
            pending.wrong += 1;
            let left = MOST_WRONG - pending.wrong;
            if left == 0 {
                all.remove(person);
                return Err(ended("this approval has ended after three wrong codes"));
            }
            let tries = if left == 1 { "try" } else { "tries" };
            let why = format!(
                "that is not the code of your latest message. You have {left} more {tries}"
            );
            return Err(not_possible(reasons::WRONG_CODE, why));
        }
        let pending = all.remove(person).ok_or_else(|| ended(ENDED))?;
        state.unconfirmed.remove(person, pending.number);
        Ok(pending.signed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;
    use crate::people::store::Store;

    static PERSON: LazyLock<Person> = LazyLock::new(|| {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), dir.path()).unwrap();
        let url = "https://pay.example.org/".parse().unwrap();
        store.invite("ann", "approver", &url, 0).unwrap();
        store.named("ann", 0).unwrap().remove(0)
    });

    fn begin(codes: &Codes, name: &str, now_ms: u64) -> Result<Ticket, ApiError> {
        let mut person = PERSON.clone();
        person.name = name.into();
        let signed = Signed {
            person,
            requests: Vec::new(),
            assertion: PasskeyAssertion::default(),
        };
        codes.begin(signed, now_ms)
    }

    fn post(codes: &Codes, now_ms: u64) -> String {
        let ticket = begin(codes, "ann", now_ms).unwrap();
        codes.posted(&ticket, &BTreeSet::new()).unwrap();
        ticket.code()
    }

    #[test]
    fn a_code_works_for_five_minutes_and_only_once_it_is_posted() {
        let codes = Codes::default();
        let works = |code: &str, now_ms| codes.confirm("ann", &[], code, now_ms).is_ok();
        assert!(!works(&begin(&codes, "ann", 0).unwrap().code(), 0));
        assert!(works(&post(&codes, 0), LIFETIME_MS - 1));
        assert!(!works(&post(&codes, 0), LIFETIME_MS));
    }

    #[test]
    fn only_unconfirmed_messages_are_limited_by_the_hour_and_by_the_day() {
        let codes = Codes::default();
        for _ in 0..100 {
            assert!(codes.confirm("ann", &[], &post(&codes, 0), 0).is_ok());
            codes.abandon(&begin(&codes, "ann", 0).unwrap());
        }
        let sent = |from_ms: u64, until_ms| {
            let minutes = (from_ms..until_ms).step_by(60_000);
            minutes
                .filter(|at| begin(&codes, "ann", *at).is_ok())
                .count()
        };
        assert_eq!(sent(0, HOUR_MS), 10);
        assert_eq!(sent(HOUR_MS, DAY_MS), 20);
        assert!(begin(&codes, "ben", DAY_MS - 1).is_ok());
        assert_eq!(sent(DAY_MS, 2 * DAY_MS), 30);
    }

    #[test]
    fn a_failing_channel_gets_few_messages_and_locks_nobody_out_for_long() {
        let codes = Codes::default();
        let seconds = (0..HOUR_MS).step_by(1_000);
        let tickets = seconds.filter_map(|now_ms| begin(&codes, "ann", now_ms).ok());
        let failures = tickets.map(|ticket| codes.undelivered(&ticket, "it is slow"));
        assert_eq!(failures.count(), 20);
        assert!(begin(&codes, "ann", HOUR_MS).is_ok());
    }
}
