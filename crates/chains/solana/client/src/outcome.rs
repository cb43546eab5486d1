//! Says what the payment marker of a ballot shows.

use std::time::{Duration, Instant, SystemTime};

use quorate_engine::{LookHint, Sighting};
use quorate_protocol::attempt::{Task, Work};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_solana_rules::{Account, CLOCK, Marker, Pubkey};

use crate::account::Fault;
use crate::follower::Solana;
use crate::rpc::Commitment;

/// A final state this much later than a ballot's end must have its marker, even if clocks differ.
const MISSING: Duration = Duration::from_secs(120);

/// No attempt is signed while the account is wrong, so after this time all have expired.
const EXPIRED: Duration = Duration::from_secs(180);

/// A blockhash lasts for 150 blocks, so nothing expires while the chain has halted.
const EXPIRED_SLOTS: u64 = 300;

impl Solana {
    /// Reads the marker of a ballot that has ended. An endpoint that lags does not have it yet, so its
    /// absence counts only in a state that is certainly later.
    async fn recheck(&self, address: Pubkey) -> Result<Option<Marker>, String> {
        let (unknown, known) = (
            "the endpoint does not show the payment marker yet",
            self.missing.lock().get(&address).copied(),
        );
        if known.is_some_and(|it| it.1.elapsed() < MISSING) {
            return Err(unknown.into());
        }
        // After a restart, hundreds of these must not get ahead of the polls.
        let _turn = self.rechecking.acquire().await;
        let [clock, marker] = self
            .node
            .these([CLOCK, address], Commitment::Finalized(0))
            .await?;
        let missing = &mut *self.missing.lock();
        missing.retain(|at, it| *at != address && it.1.elapsed() < 2 * MISSING);
        if let Some(marker) = marker.marker() {
            self.state.lock().remember(address, marker);
            return Ok(Some(marker));
        }
        let since = known.map_or_else(SystemTime::now, |it| it.0);
        missing.insert(address, (since, Instant::now()));
        let seen = SystemTime::UNIX_EPOCH
            + Duration::from_secs(clock.number(32).unwrap_or(0).min(u32::MAX.into()));
        match self.is_command || seen > since + MISSING {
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
            .find(|it| it.chain().account == account);
        let rules = rules
            .filter(|_| work.next_nonce < u64::MAX)
            .ok_or("the nonce is newer than the last plan")?;
        let cached = self.state.lock().addresses.get(&nonce).copied();
        let address = cached.unwrap_or_else(|| Account::marker(rules, &payload));
        let (known, fault, read) = {
            let state = self.state.lock();
            (
                state.markers.get(&address).copied(),
                state.fault,
                state
                    .slot
                    .filter(|it| it.0 > state.fault_slot + EXPIRED_SLOTS),
            )
        };
        let is_void = |since: Instant| {
            !work.attempts.iter().any(|it| it.pays(nonce))
                || known.is_none() && read.is_some_and(|it| it.1 > since + EXPIRED)
        };
        let is_open = hint.concluded.is_none();
        let is_given_up = work
            .items
            .get(&nonce)
            .is_some_and(|it| it.task == Task::Cancel);
        let marker = match known {
            None if !is_open => self.recheck(address).await?,
            known => known,
        };
        let (outcome, tx_hash) = match (marker, fault) {
            // Otherwise a missing account would block every change of the rules for ever.
            (_, Some((_, since))) if is_open && is_given_up && is_void(since) => {
                (ChainOutcome::NonceTaken, Vec::new())
            }
            // A marker that was set before any attempt proves nothing.
            (_, Some((fault @ Fault::Used, _))) if is_open => return Err(fault.advice()),
            (Some(Marker::Paid(paid)), _) => {
                self.foreign
                    .lock()
                    .extend((is_open && paid != nonce).then_some((nonce, address.0)));
                (ChainOutcome::Confirmed, address.0.into())
            }
            (Some(Marker::Cancelled), _) if is_given_up || !is_open => {
                (ChainOutcome::Cancelled, address.0.into())
            }
            _ => return Ok(Sighting::Unused { final_block: 0 }),
        };
        Ok(Sighting::Final {
            outcome,
            tx_hash,
            block_number: 0,
            block_hash: Vec::new(),
        })
    }
}
