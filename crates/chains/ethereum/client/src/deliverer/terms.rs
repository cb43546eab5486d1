//! Holds a deliverer's settings (the paying account, the gas wallet and the fee ceiling), and
//! builds the warnings about high fees and a low balance.

use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Amount, Safe};
use quorate_protocol::advice::Command;
use quorate_protocol::{NodeId, command};
use tokio::sync::watch;

use crate::GWEI;
use crate::fees::words;
use crate::gas::least_for;
use crate::simulation::signed_gas;
use crate::wallet::{GasWallet, Standing};
use quorate_chain::Ownership;
use quorate_chain::{Trouble, TroubleKind, Wallet};

/// A wallet that is enough for fewer payments than this is low.
pub(super) const FEW: u64 = 50;

/// About what the Safe's own work takes. This figure and the next only forecast how long a wallet
/// lasts. No transaction's gas depends on them.
const SAFE_GAS: u64 = 40_000;

/// About what each signature adds.
const SIGNATURE_GAS: u64 = 7_100;

/// What a single payment to a new address was measured to cost.
#[derive(Clone, Copy, Default)]
pub(crate) struct PaymentCost {
    /// Its gas, without the Safe's own work.
    pub(crate) plain: u64,
    /// What a Layer 2 network charges for its data, in wei.
    pub(crate) l1_fee: u128,
}

/// The settings of a deliverer.
#[derive(Clone)]
pub(crate) struct Terms {
    /// The paying account.
    pub(crate) safe: Safe,
    pub(super) owners: watch::Receiver<Ownership>,
    /// This node's place among the members when it started, from 0.
    pub(super) place: u64,
    /// What pays for gas.
    pub(crate) wallet: GasWallet,
    /// The most that a unit of gas may cost, in wei.
    pub(crate) ceiling: u128,
    /// See [`crate::Options::account_name`].
    pub(super) account_name: Option<String>,
}

impl Terms {
    pub(crate) fn new(
        owners: watch::Receiver<Ownership>,
        node_id: &NodeId,
        safe: &Safe,
        wallet: GasWallet,
        max_fee_gwei: u64,
        account_name: Option<String>,
    ) -> Self {
        let rules = owners.borrow().rules.clone();
        let before = rules.members().filter(|member| member.node_id < *node_id);
        Self {
            safe: safe.clone(),
            owners,
            place: before.count() as u64,
            wallet,
            ceiling: u128::from(max_fee_gwei) * GWEI,
            account_name,
        }
    }

    /// The command that cancels a payment. A deliverer knows the payment's nonce, but not its id.
    pub(super) fn give_up_command(&self) -> Command {
        command!(on self.account_name.as_deref(), "quorate give-up TX")
    }

    /// The advice for a blocked nonce that `give-up` cannot free.
    pub(super) fn repair_advice(&self) -> String {
        let repair =
            command!(on self.account_name.as_deref(), "quorate chain repair --config FILE");
        format!("If the chain has undone final blocks, run {repair} instead")
    }

    pub(super) fn threshold(&self) -> u64 {
        self.owners.borrow().rules.threshold() as u64
    }

    /// The wallet's balance, and for how many single payments to new addresses it is enough.
    pub(crate) fn describe(&self, wallet: &Standing, measured: PaymentCost) -> Wallet {
        let PaymentCost { plain, l1_fee } = measured;
        let gas = plain.saturating_add(SAFE_GAS + SIGNATURE_GAS * self.threshold());
        let cost = wallet
            .price()
            .saturating_mul(gas.into())
            .saturating_add(l1_fee);
        // The wallet must hold the whole gas limit of the last one, although it uses far less.
        let signed = signed_gas(self.owners.borrow().rules.safe().unwrap_or(&self.safe));
        let limit = least_for(signed).saturating_add(gas);
        let last = wallet.market.up_to(self.ceiling).cost(limit);
        let rest = wallet.balance.checked_sub(last.saturating_add(l1_fee));
        let payments = rest.map_or(0, |rest| 1 + rest / cost.max(1));
        Wallet {
            address: self.wallet.address().to_string(),
            balance: wallet.balance,
            payments: u64::try_from(payments).unwrap_or(u64::MAX),
        }
    }

    /// Says that gas costs more than the ceiling.
    pub(crate) fn too_dear(&self, wallet: &Standing) -> Trouble {
        Trouble {
            kind: TroubleKind::FeeTooHigh,
            detail: format!(
                "payments wait: a unit of gas costs {} now, but chain.max_fee_gwei allows only \
                 {}. Raise the limit, or wait for lower fees",
                words(wallet.price()),
                words(self.ceiling)
            ),
        }
    }

    /// Says that the wallet cannot pay for the next transaction, which may take `needs` wei.
    pub(crate) fn too_poor(&self, wallet: &Standing, needs: u128) -> Trouble {
        Trouble {
            kind: TroubleKind::WalletLow,
            detail: format!(
                "payments wait for another node's wallet: {} has {}, but the next payment may \
                 cost up to {}. Send ether to this wallet",
                self.wallet.address(),
                Amount(wallet.balance),
                Amount(needs)
            ),
        }
    }
}

/// Says that a wallet will soon be empty, if that is so.
pub(crate) fn low(wallet: &Wallet) -> Option<Trouble> {
    (wallet.payments < FEW).then(|| Trouble {
        kind: TroubleKind::WalletLow,
        detail: format!(
            "the wallet {} has {} left, enough for {} payments at the current fee: send ether to \
             it",
            wallet.address,
            Amount(wallet.balance),
            wallet.payments
        ),
    })
}
