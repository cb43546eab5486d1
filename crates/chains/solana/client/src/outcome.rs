//! Says what the payment marker of a ballot shows.

use std::time::{Duration, Instant, SystemTime};

use quorate_engine::{LookHint, Sighting};
use quorate_protocol::attempt::{Task, Work};
use quorate_protocol::multisig::has_read_log;
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_solana_rules::{Account, CLOCK, Marker, Pubkey};

use crate::account::Fault;
use crate::follower::{MissingMarker, Solana, State};
use crate::rpc::Commitment;

/// A final state this much later than a ballot's end must have its marker, even if clocks differ.
const CLOCK_MARGIN: Duration = Duration::from_secs(120);

/// No attempt is signed while the account is wrong, so after this time all have expired.
const EXPIRY_TIME: Duration = Duration::from_secs(180);

/// A blockhash lasts for 150 blocks, so nothing expires while the chain has halted.
const EXPIRY_SLOTS: u64 = 300;

impl State {
    /// Whether a marker was still not set in a final state in which every attempt from before the
    /// account's fault had expired. Such an attempt is either in that state, or can never land.
    pub(crate) fn has_expired_unset(&self, marker: Pubkey) -> bool {
        match (self.fault, self.last_read, self.unset_at.get(&marker)) {
            (Some(fault), Some(read), Some(&slot)) => {
                slot > fault.since_slot + EXPIRY_SLOTS && read.at > fault.since + EXPIRY_TIME
            }
            _ => false,
        }
    }
}

/// A marker does not say which transaction has set it, so its address takes the place of a hash.
fn final_sighting(outcome: ChainOutcome, marker: Option<Pubkey>) -> Sighting {
    Sighting::Final {
        outcome,
        tx_hash: marker.map_or_else(Vec::new, |address| address.0.into()),
        block_number: 0,
        block_hash: Vec::new(),
    }
}

impl Solana {
    /// Reads the marker of a ballot that has ended. An endpoint that lags does not have it yet, so its
    /// absence counts only in a state that is certainly later.
    async fn recheck(&self, address: Pubkey) -> Result<Option<Marker>, String> {
        let unknown = "the endpoint does not show the payment marker yet";
        let known = self.missing.lock().get(&address).copied();
        if known.is_some_and(|entry| entry.checked_at.elapsed() < CLOCK_MARGIN) {
            return Err(unknown.into());
        }
        // After a restart, hundreds of these must not get ahead of the polls.
        let _turn = self.rechecking.acquire().await;
        let [clock, marker] = self
            .node
            .these([CLOCK, address], Commitment::Finalized(0))
            .await?;
        let missing = &mut *self.missing.lock();
        missing.retain(|other, entry| {
            *other != address && entry.checked_at.elapsed() < 2 * CLOCK_MARGIN
        });
        if let Some(marker) = marker.marker() {
            self.state.lock().remember(address, marker);
            return Ok(Some(marker));
        }
        let since = known.map_or_else(SystemTime::now, |entry| entry.since);
        missing.insert(
            address,
            MissingMarker {
                since,
                checked_at: Instant::now(),
            },
        );
        // The limit keeps an absurd time from overflowing.
        let chain_time = SystemTime::UNIX_EPOCH
            + Duration::from_secs(clock.clock_seconds().min(u32::MAX.into()));
        // A command does not run for long enough to ask again, so a recent state must do.
        match self.is_command && chain_time + CLOCK_MARGIN > since
            || chain_time > since + CLOCK_MARGIN
        {
            true => Ok(None),
            false => Err(unknown.into()),
        }
    }

    pub(crate) async fn outcome(
        &self,
        work: &Work,
        reservation: Reservation,
        hint: LookHint,
    ) -> Result<Sighting, String> {
        let Reservation {
            account,
            nonce,
            payload,
        } = reservation;
        let rules = work
            .rules
            .history()
            .find(|rules| rules.chain().account == account);
        let rules = match rules {
            Some(rules) if has_read_log(work) => rules,
            _ => return Err("the nonce is newer than the last plan".into()),
        };
        let cached = self.state.lock().addresses.get(&nonce).copied();
        let address = cached.unwrap_or_else(|| Account::marker(rules, &payload));
        // These are read under one lock, so that the marker's absence belongs to that final state.
        let known;
        let fault;
        let has_expired;
        {
            let state = self.state.lock();
            known = state.markers.get(&address).copied();
            fault = state.fault;
            has_expired = state.has_expired_unset(address);
        }
        let is_open = hint.concluded.is_none();
        let is_given_up = work
            .items
            .get(&nonce)
            .is_some_and(|item| item.task == Task::Cancel);
        let marker = match known {
            None if !is_open => self.recheck(address).await?,
            known => known,
        };
        if is_open && let Some(fault) = fault {
            // A wrong account cannot cancel, so its ballots would block every change of the rules
            // for ever. A given-up ballot therefore ends as soon as nothing can pay it.
            let has_attempt = work.attempts.iter().any(|attempt| attempt.pays(nonce));
            let has_expired_unpaid = marker.is_none() && has_expired;
            if is_given_up && (!has_attempt || has_expired_unpaid) {
                return Ok(final_sighting(ChainOutcome::NonceTaken, None));
            }
            // A marker that was set before any attempt proves nothing.
            if fault.kind == Fault::Used {
                return Err(fault.kind.advice(self.node.account_name.as_deref()));
            }
        }
        Ok(match marker {
            Some(Marker::Paid(paid_nonce)) => {
                // The id is paid in any case. If another nonce has paid it, operators are told.
                if is_open && paid_nonce != nonce {
                    self.foreign.lock().insert(nonce, address.0);
                }
                final_sighting(ChainOutcome::Confirmed, Some(address))
            }
            // If nobody has given the ballot up, the log does not explain this cancellation. The
            // ballot then stays open, and the planner asks the operators to give it up.
            Some(Marker::Cancelled) if is_given_up || !is_open => {
                final_sighting(ChainOutcome::Cancelled, Some(address))
            }
            _ => Sighting::Unused { final_block: None },
        })
    }
}
