//! Reads the keys of `[chain]` that apply on every chain, and refuses keys that only belong to
//! another chain than the one that the rules name.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use quorate_chain::{ChainClient, ChainProvider, NoChain, Payer};
use quorate_protocol::Rules;
use quorate_protocol::wire::ChainKind;
use quorate_settings::{ConfigError, Key, Settings};
use serde::Deserialize;

use super::keys::KEYS;

pub(super) fn chains() -> impl Iterator<Item = &'static ChainClient> {
    quorate_chains::clients().map(|(_, client)| client)
}

fn client(rules: &Rules) -> Option<&'static ChainClient> {
    quorate_chains::client(rules.chain().kind())
}

/// `[chain]`: whether and when this node submits decided values.
#[derive(Clone, Debug, Deserialize)]
pub struct ChainSection {
    /// See [`ChainSection::submits`]. The default depends on the chain.
    pub(super) submit: bool,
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

    /// The settings of a command that has at most one endpoint, and no configuration.
    ///
    /// # Errors
    /// The first [`ConfigError`] that applies.
    pub fn at(url: Option<&str>, flags: &[(String, String)]) -> Result<Self, ConfigError> {
        // A node's variables, such as its cookie file, are not meant for this endpoint.
        let mut environment = super::environment();
        environment.retain(|name, _| name == "QUORATE_CHAIN_CA_PATH");
        // In a flag or a variable, a comma in the password would end the URL.
        let text = url.map(|it| format!("chain.endpoints = {}", serde_json::json!([it])));
        let file = text.as_deref().map(|it| ("the command line", it));
        Self::read(super::merge_settings(file, &environment, flags)?)
    }

    pub(super) fn read(mut settings: Settings) -> Result<Self, ConfigError> {
        let providers: BTreeMap<_, _> = quorate_chains::clients()
            .map(|(kind, it)| Ok((kind, (it.read)(&settings)?)))
            .collect::<Result<_, ConfigError>>()?;
        let can_pay = chains().any(|it| it.payer.keys().iter().any(|key| settings.is_set(key)));
        settings.set_default("chain.submit", can_pay);
        let read: Self = settings.section(KEYS, "chain")?;
        let may_need_no_payer = quorate_chains::clients().any(|(kind, it)| {
            it.payer == Payer::Account && providers[&kind].keys().approver.is_some()
        });
        if read.submit && !can_pay && !may_need_no_payer {
            // The rules are not known yet, so the error is for the chain with the most keys set.
            let set = |keys: &[Key]| keys.iter().filter(|key| settings.is_set(key.name)).count();
            let meant = chains().min_by_key(|chain| Reverse(set(chain.keys)));
            if let Some(key) = meant.and_then(|chain| chain.payer.keys().first()) {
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
        self.provider_of(rules.chain().kind())
    }

    /// [`Self::provider`] for a task that outlives the configuration.
    pub fn shared_provider(&self, rules: &Rules) -> Arc<dyn ChainProvider> {
        let found = self.providers.get(&rules.chain().kind()).cloned();
        found.unwrap_or_else(|| Arc::new(NoChain))
    }

    /// The settings of a chain for which there are no rules yet.
    pub fn provider_of(&self, kind: ChainKind) -> &dyn ChainProvider {
        self.providers.get(&kind).map_or(&NoChain, |it| &**it)
    }

    /// Whether this node submits decided values. By default it does if it can pay the fees.
    pub fn submits(&self, rules: &Rules) -> bool {
        let needs_no_payer = client(rules).is_some_and(|it| it.payer == Payer::Account);
        self.submit || needs_no_payer && !self.settings.is_set("chain.submit")
    }

    /// Whether a payment waits until the audit store has its row.
    pub fn audits_first(&self, rules: &Rules) -> bool {
        self.audit_first
            .unwrap_or(rules.settlement().is_immediate())
    }

    /// Fails if a chain's key is set that the chain of the rules does not own too, or if
    /// that chain lacks a key.
    pub(super) fn check(&self, rules: &Rules) -> Result<(), ConfigError> {
        let (own, payers, advice) = client(rules)
            .map(|it| (it.keys, it.payer.keys(), it.advice))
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
        if let Some(key) = payers.first()
            && self.submit
            && !payers.iter().any(|it| self.settings.is_set(it))
        {
            return Err(ConfigError::missing(key));
        }
        let network = self.provider(rules).network();
        network.map_or(Ok(()), |it| it.check_complete(rules))
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::{Cluster, Options};

    use super::*;

    #[test]
    fn a_node_submits_without_a_wallet_only_if_the_account_pays_its_fees() {
        let submits = |line: &str, options| {
            let text = format!(
                "keys.chain_key_path = 'k'\nchain.endpoints = ['http://127.0.0.1:1']\n{line}"
            );
            let keys = Vec::from_iter(super::super::keys());
            let settings = Settings::merge(&keys, Some(("n", &text)), &BTreeMap::new(), &[]);
            let (section, cluster) = (
                ChainSection::read(settings.unwrap()).unwrap(),
                Cluster::with(1, 1, options),
            );
            section
                .check(cluster.rules())
                .ok()
                .map(|()| section.submits(cluster.rules()))
        };
        for (line, on_bitcoin, on_ethereum) in [
            ("", Some(true), Some(false)),
            ("chain.submit = false", Some(false), Some(false)),
            ("chain.submit = true", Some(true), None),
            ("chain.wallet_key_path = 'w'", None, Some(true)),
            ("chain.gather_ms = 0", Some(true), None),
        ] {
            assert_eq!(
                submits(line, Options::default().bitcoin()),
                on_bitcoin,
                "{line}"
            );
            assert_eq!(
                submits(line, Options::default().ethereum()),
                on_ethereum,
                "{line}"
            );
        }
    }
}
