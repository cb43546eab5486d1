//! Reads the keys of `[chain]` that apply on every chain, and refuses keys that only belong to
//! another chain than the one that the rules name.

use std::cmp::Reverse;

use quorate_protocol::{Rules, Settlement};
use quorate_settings::{ConfigError, Key, Settings};
use serde::Deserialize;

use super::keys::KEYS;
use super::{EthereumSettings, LedgerSettings};

/// What the node knows about the settings of one chain.
pub(super) struct ChainKeys {
    pub(super) keys: &'static [Key],
    payer_keys: &'static [&'static str],
    purpose: &'static str,
    advice: Option<&'static str>,
}

const LEDGER: ChainKeys = ChainKeys {
    keys: LedgerSettings::KEYS,
    payer_keys: &LedgerSettings::PAYER_KEYS,
    purpose: LedgerSettings::PURPOSE,
    advice: None,
};

const ETHEREUM: ChainKeys = ChainKeys {
    keys: EthereumSettings::KEYS,
    payer_keys: &EthereumSettings::PAYER_KEYS,
    purpose: EthereumSettings::PURPOSE,
    advice: Some(EthereumSettings::ADVICE),
};

pub(super) fn chains() -> impl Iterator<Item = ChainKeys> {
    [LEDGER, ETHEREUM].into_iter()
}

/// `[chain]`: whether and when this node submits decided values.
#[derive(Clone, Debug, Deserialize)]
pub struct ChainSection {
    /// Whether this node submits decided values. Submitting needs a key.
    pub submit: bool,
    /// See [`ChainSection::audits_first`]. The default depends on the chain.
    audit_first: Option<bool>,
    /// All settings, from which the chain that the rules name reads its own keys.
    #[serde(skip)]
    pub settings: Settings,
}

impl ChainSection {
    pub(super) fn read(mut settings: Settings) -> Result<Self, ConfigError> {
        let can_pay = chains().any(|it| it.payer_keys.iter().any(|key| settings.is_set(key)));
        settings.set_default("chain.submit", can_pay);
        let read: Self = settings.section(KEYS, "chain")?;
        if read.submit && !can_pay {
            // The rules are not known yet, so the error is for the chain with the most keys set.
            let set = |keys: &[Key]| keys.iter().filter(|key| settings.is_set(key.name)).count();
            let meant = chains().min_by_key(|chain| Reverse(set(chain.keys)));
            if let Some(key) = meant.and_then(|chain| chain.payer_keys.first()) {
                return Err(ConfigError::missing(key));
            }
        }
        Ok(Self { settings, ..read })
    }

    /// Whether a payment waits until the audit store has its row.
    pub(crate) fn audits_first(&self, rules: &Rules) -> bool {
        self.audit_first.unwrap_or(match rules.settlement() {
            Settlement::Ledger => true,
            Settlement::Ethereum(_) | Settlement::Certificate => false,
        })
    }

    /// Fails if a chain's key is set that the chain of the rules does not own too.
    pub(super) fn check(&self, rules: &Rules) -> Result<(), ConfigError> {
        let ruled = match rules.settlement() {
            Settlement::Ledger => Some(LEDGER),
            Settlement::Ethereum(_) => Some(ETHEREUM),
            Settlement::Certificate => None,
        };
        let (own, advice) = ruled.map(|it| (it.keys, it.advice)).unwrap_or_default();
        let is_foreign = |name| self.settings.is_set(name) && own.iter().all(|it| it.name != name);
        for chain in chains() {
            if let Some(key) = chain.keys.iter().find(|key| is_foreign(key.name)) {
                let (purpose, place) = (chain.purpose, rules.settlement().place());
                let advice = advice.map(|it| format!(". {it}")).unwrap_or_default();
                let reason = format!("{purpose}, but the rules pay {place}: remove it{advice}");
                return Err(self.settings.invalid(key.name, reason));
            }
        }
        Ok(())
    }
}
