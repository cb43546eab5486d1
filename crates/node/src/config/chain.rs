//! Reads the keys of `[chain]` that apply on every chain, and refuses keys that only belong to
//! another chain than the one that the rules name.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use quorate_chain::{ChainClient, ChainProvider, NoChain};
use quorate_protocol::Rules;
use quorate_protocol::wire::ChainKind;
use quorate_settings::{ConfigError, Key, Settings};
use serde::Deserialize;

use super::keys::KEYS;

pub(super) fn chains() -> impl Iterator<Item = &'static ChainClient> {
    quorate_chains::clients().map(|(_, client)| client)
}

/// `[chain]`: whether and when this node submits decided values.
#[derive(Clone, Debug, Deserialize)]
pub struct ChainSection {
    /// Whether this node submits decided values. Submitting needs a key.
    pub submit: bool,
    /// See [`ChainSection::audits_first`]. The default depends on the chain.
    audit_first: Option<bool>,
    /// All settings, with their locations.
    #[serde(skip)]
    pub settings: Settings,
    /// What each chain has read from them. Only the rules say which chain applies.
    #[serde(skip)]
    pub providers: BTreeMap<ChainKind, Arc<dyn ChainProvider>>,
}

impl ChainSection {
    /// Like [`Config::load`](super::Config::load), but needs none of a node's other settings and
    /// files. `endpoints` replaces the configured endpoints, and may be empty.
    ///
    /// # Errors
    /// The first [`ConfigError`] that applies.
    pub fn load(
        path: Option<&Path>,
        endpoints: Option<String>,
        flags: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        let mut environment = super::environment();
        if let Some(endpoints) = endpoints {
            environment.insert("QUORATE_CHAIN_ENDPOINTS".into(), endpoints);
            environment.insert("QUORATE_CHAIN_ENDPOINTS_PATH".into(), String::new());
        }
        Self::read(super::load_settings(path, &environment, flags)?)
    }

    pub(super) fn read(mut settings: Settings) -> Result<Self, ConfigError> {
        let providers = quorate_chains::clients()
            .map(|(kind, it)| Ok((kind, (it.read)(&settings)?)))
            .collect::<Result<_, ConfigError>>()?;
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
        Ok(Self {
            settings,
            providers,
            ..read
        })
    }

    /// The settings of the chain that the rules name.
    pub fn provider(&self, rules: &Rules) -> &dyn ChainProvider {
        let found = self.providers.get(&rules.chain().kind());
        found.map_or(&NoChain, |it| &**it)
    }

    /// Whether a payment waits until the audit store has its row.
    pub(crate) fn audits_first(&self, rules: &Rules) -> bool {
        self.audit_first
            .unwrap_or(rules.settlement().is_immediate())
    }

    /// Fails if a chain's key is set that the chain of the rules does not own too, or if
    /// that chain lacks a key.
    pub(super) fn check(&self, rules: &Rules) -> Result<(), ConfigError> {
        let ruled = quorate_chains::clients().find(|(kind, _)| *kind == rules.chain().kind());
        let (own, advice) = ruled
            .map(|(_, it)| (it.keys, it.advice))
            .unwrap_or_default();
        let is_foreign = |name| self.settings.is_set(name) && own.iter().all(|it| it.name != name);
        for chain in chains() {
            if let Some(key) = chain.keys.iter().find(|key| is_foreign(key.name)) {
                let (purpose, place) = (chain.purpose, rules.settlement().place());
                let advice = advice.map(|it| format!(". {it}")).unwrap_or_default();
                let reason = format!("{purpose}, but the rules pay {place}: remove it{advice}");
                return Err(self.settings.invalid(key.name, reason));
            }
        }
        self.provider(rules).check_complete()
    }
}
