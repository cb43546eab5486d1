//! Measures the gas that a delivery needs, by simulation. Prices differ between networks and
//! change with forks: Amsterdam made a new storage slot five times as expensive.
//!
//! The trustees sign `safeTxGas`. The Safe refuses to run with less than that left (GS010),
//! and otherwise gives the payment all the gas that is left. The courier hands each approval
//! to the Safe with a *share* of gas, which is not signed and has three parts:
//!
//! | part | pays for | comes from |
//! |-|-|-|
//! | [`floor`] | the signed gas | the Safe's source code |
//! | overhead | the Safe's own work: signatures, nonce, events | simulating the first approval |
//! | headroom | the payment marker and a new account, which may cost more than was signed for them | simulating a plain payment |
//!
//! Gas that is not used costs nothing. The share is limited only because a payee can burn it.

use quorate_engine::Delivery;
use quorate_ethereum_rules::abi::{self, Arg};
use quorate_ethereum_rules::contracts::{COURIER, MULTI_SEND};
use quorate_ethereum_rules::safe::multi_send;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Safe, Word};
use quorate_protocol::{TxId, Value as Voted};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::courier::{self, Bundle};
use super::encoding::{Data, Quantity, data, quantity};
use super::network::Network;
use super::rpc::{Endpoints, RpcError};

/// The first overhead that is tried. It doubles until the simulation succeeds, so this figure
/// only decides how many simulations that takes.
const FIRST_OVERHEAD: u64 = 1 << 16;

/// The gas that the account's address must be called with for the Safe to see the signed gas,
/// if the Safe's own work were free.
pub(super) fn floor(signed: u64) -> u64 {
    // `execTransaction` in Safe.sol, version 1.4.1.
    let required = (signed * 64 / 63).max(signed + 2_500) + 500;
    // The account's own code passes the call on, and keeps a 64th of the gas (EIP-150).
    (required * 64).div_ceil(63)
}

/// Bytes that nobody can know beforehand. An address or a marker made of them is unused.
pub(super) fn unused<const N: usize>() -> Result<[u8; N], RpcError> {
    let mut bytes = [0; N];
    let filled = getrandom::fill(&mut bytes);
    filled.map_err(|error| RpcError::Unavailable(format!("no random bytes: {error}")))?;
    Ok(bytes)
}

/// The payload of a call, with a marker that was never left.
pub(super) fn payload_of(safe: &Safe, call: &Call) -> Result<Vec<u8>, RpcError> {
    let invalid = |why: String| RpcError::Unavailable(format!("the call is not valid: {why}"));
    let tx_id = TxId::new(&hex::encode(unused::<16>()?)).map_err(|e| invalid(e.to_string()))?;
    let safe = Safe {
        template: None,
        ..safe.clone()
    };
    let call = Call {
        again: None,
        ..call.clone()
    };
    let value = Voted::data(&call.to_value()).map_err(|e| invalid(e.to_string()))?;
    safe.payload(&tx_id, &value)
        .map_err(|e| invalid(e.to_string()))
}

/// The most expensive plain payment: 1 wei to an address that does not exist yet.
pub(super) fn plain_payment() -> Result<Call, RpcError> {
    Ok(Call {
        to: ChainAddress(unused()?),
        amount: Amount(1),
        data: Vec::new(),
        again: None,
    })
}

/// Why an approval cannot be delivered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GasError {
    /// The account refuses it, however much gas it gets.
    #[error("the account refuses it ({0})")]
    Refused(RpcError),
    /// It needs more gas than a transaction can have.
    #[error(
        "it needs more than the {max_gas} gas that one transaction can have on this network, \
         because {signed} gas were signed for it"
    )]
    TooLarge {
        /// Its signed gas.
        signed: u64,
        /// The network's limit.
        max_gas: u64,
    },
    /// The endpoint does not simulate it.
    #[error("it cannot be simulated: {0}")]
    Endpoint(#[from] RpcError),
}

/// The gas that approvals get beside their [`floor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shares {
    /// Overhead and headroom.
    pub(super) extra: u64,
    /// The most extra gas that the first approval can have in one transaction.
    pub(super) room: u64,
    /// The gas of a plain payment's own transaction, without the Safe.
    pub(super) plain: u64,
}

/// A bundle that has succeeded in a simulation, and the gas that it needs.
pub(super) struct FittedBundle {
    pub(super) bundle: Bundle,
    pub(super) gas: u64,
}

/// Simulates calls at the latest block.
pub(super) struct Simulator<'a> {
    pub(super) endpoints: &'a Endpoints,
    pub(super) network: Network,
    pub(super) safe: &'a Safe,
    /// Who sends. For [`Self::plain`], it must own at least 1 wei.
    pub(super) from: ChainAddress,
    /// Changes to the state, as the third parameter of `eth_call` has them. A node that
    /// delivers needs none, so that it works with endpoints that do not support them.
    pub(super) overrides: Option<Value>,
}

impl Simulator<'_> {
    async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        (to, wei, input): (ChainAddress, u128, &[u8]),
        gas: u64,
    ) -> Result<T, RpcError> {
        let call = json!({
            "from": self.from.to_lower(),
            "to": to.to_lower(),
            "value": quantity(wei),
            "gas": quantity(gas),
            "data": data(input),
        });
        let params = [call, json!("latest")]
            .into_iter()
            .chain(self.overrides.clone());
        self.endpoints.ask(method, params.collect()).await
    }

    /// What a call returns when it is given this much gas.
    pub(super) async fn call(
        &self,
        call: (ChainAddress, u128, &[u8]),
        gas: u64,
    ) -> Result<Vec<u8>, RpcError> {
        let Data(returned) = self.ask("eth_call", call, gas).await?;
        Ok(returned)
    }

    /// The gas that a transaction needs, if that is no more than `most`.
    pub(super) async fn estimate(
        &self,
        call: (ChainAddress, u128, &[u8]),
        most: u64,
    ) -> Result<u64, RpcError> {
        let Quantity(gas) = self.ask("eth_estimateGas", call, most).await?;
        Ok(gas)
    }

    /// The gas of a marker and a plain payment in a transaction of their own.
    pub(super) async fn plain(&self) -> Result<u64, RpcError> {
        let input = multi_send(&payload_of(self.safe, &plain_payment()?)?);
        self.estimate((MULTI_SEND.address, 1, &input), self.network.max_gas)
            .await
    }

    /// Whether the Safe, given this much gas, runs an approval and its calls succeed.
    pub(super) async fn succeeds(&self, approval: &Delivery, gas: u64) -> Result<bool, RpcError> {
        match self.call((self.safe.account, 0, &approval.call), gas).await {
            Ok(returned) => Ok(returned.last() == Some(&1)),
            Err(error) if error.is_verdict() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Measures the shares of a bundle that begins with this approval, which must be the
    /// account's next one.
    pub(super) async fn shares(&self, first: &Delivery) -> Result<Shares, GasError> {
        let account = self.safe.account;
        let max_gas = self.network.max_gas;
        let alone = |extra| Bundle::new(&account, [first], extra, self.network.max_len);
        let too_large = GasError::TooLarge {
            signed: first.gas,
            max_gas,
        };
        // The share is in the data too, where its four bytes cost up to 16 gas each.
        let room = max_gas.checked_sub(alone(0).least_gas() + 4 * 16);
        let room = room.ok_or_else(|| too_large.clone())?;
        let mut overhead = FIRST_OVERHEAD.min(room);
        let mut is_accepted = false;
        loop {
            let strict = alone(overhead).strict();
            match self.call((COURIER.address, 0, &strict), max_gas).await {
                Ok(_) => break,
                Err(error) if !error.is_verdict() => return Err(error.into()),
                Err(_) => {}
            }
            // The courier does not pass on the account's reason, so the account is asked.
            if !is_accepted {
                match self.call((account, 0, &first.call), max_gas).await {
                    Err(error) if error.is_verdict() => return Err(GasError::Refused(error)),
                    answer => is_accepted = answer.map(|_| true)?,
                }
            }
            if overhead == room {
                return Err(too_large);
            }
            overhead = (2 * overhead).min(room);
        }
        let plain = self.plain().await?;
        let mut extra = overhead.saturating_add(plain).min(room);
        // Each new owner fills a storage slot. No payee is called, so nobody can burn the gas.
        while first.changes_owners
            && extra < room
            && !self.succeeds(first, floor(first.gas) + extra).await?
        {
            extra = (2 * extra).min(room);
        }
        Ok(Shares { extra, room, plain })
    }

    /// The longest beginning of a bundle that `most` gas are enough for, and the gas that it
    /// needs. An error is the reason why not even the first approval fits.
    pub(super) async fn fit(&self, whole: &Bundle, most: u64) -> Result<FittedBundle, RpcError> {
        let mut good = 0;
        let mut bad = whole.len() + 1;
        let mut size = whole.len();
        let mut best = Err(RpcError::Unavailable(format!(
            "it needs more than {most} gas"
        )));
        // Each step of the bisection costs a request, so it stops within an eighth of the best length.
        while bad - good > 1 + good / 8 {
            let part = whole.first(size);
            let least = part.least_gas();
            let strict = part.strict();
            let estimate = self.estimate((COURIER.address, 0, &strict), most);
            match least <= most {
                false => bad = size,
                true => match estimate.await {
                    Ok(gas) => {
                        good = size;
                        best = Ok(FittedBundle {
                            bundle: part,
                            gas: gas.clamp(least, most),
                        });
                    }
                    // A slow endpoint may time out on a long bundle, and still estimate a short one.
                    Err(error) => {
                        bad = size;
                        best = best.or(Err(error));
                    }
                },
            }
            size = good.midpoint(bad);
        }
        best
    }

    /// The gas that a payload takes when the account runs it, to compare with the signed gas.
    pub(super) async fn payload_gas(&self, payload: &[u8]) -> Result<u64, RpcError> {
        // The account's fallback handler runs a delegate call without approvals, and reverts it.
        let estimate = async |input: Vec<u8>| {
            let args = [
                Arg::Word(abi::address(&MULTI_SEND.address)),
                Arg::Bytes(&input),
            ];
            let input = abi::call("simulate(address,bytes)", &args);
            self.estimate((self.safe.account, 0, &input), self.network.max_gas)
                .await
        };
        // The same bytes after an empty payload measure all that is not the payload itself.
        let nothing = [&multi_send(&[])[..], payload].concat();
        let (with, without) = tokio::try_join!(estimate(multi_send(payload)), estimate(nothing))?;
        // The handler is five calls deeper than a real payment, and each keeps back a 64th.
        Ok((0..5).fold(with.saturating_sub(without), |gas, _| gas - gas / 64))
    }
}

/// A state override that changes these words of a contract's storage.
pub(super) fn state_diff(words: &[(Word, Word)]) -> Value {
    let words = words.iter();
    let words = words.map(|(slot, word)| (format!("0x{}", hex::encode(slot)), data(word)));
    Value::Object(words.collect())
}

/// The least gas limit of a transaction that delivers one approval, before anything is measured.
pub(super) fn least_for(signed: u64) -> u64 {
    courier::least_gas(floor(signed))
}
