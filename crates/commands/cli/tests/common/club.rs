//! Sets up a cluster with `quorate setup`, on any test chain.

use serde_json::Value;

use super::test_chain::TestChain;
use super::trustee::{Trustee, finish};
use super::{Running, until};

/// Trustees that share no file.
pub(crate) struct Club<C: TestChain> {
    pub(crate) nodes: Vec<Option<Running>>,
    pub(crate) trustees: Vec<Trustee>,
    pub(crate) endpoints: Vec<C::Endpoint>,
    pub(crate) chain: C,
}

impl<C: TestChain> Club<C> {
    /// Runs `quorate setup` with these flags for `invite`, and each trustee's flags for `join`.
    pub(crate) fn set_up(chain: C, members: Vec<(Trustee, String)>, flags: &str) -> Self {
        let (trustees, keys): (Vec<_>, Vec<_>) = members.into_iter().unzip();
        let names = Vec::from_iter(trustees.iter().map(|it| it.name)).join(",");
        let network = chain
            .network()
            .map(|(it, url)| format!("{it} --rpc-url {url}"));
        let (name, network) = (chain.name(), network.unwrap_or_default());
        trustees[0].run(&format!(
            "setup invite --cluster club --trustees {names} --chain {name} {network} {flags}"
        ));
        let join = |at: usize| {
            let (endpoint, flags) = chain.connect(at);
            trustees[at].join(&trustees[0], &format!("{flags} {}", keys[at]));
            endpoint
        };
        let endpoints = (0..trustees.len()).map(join).collect();
        let accepted = finish(&trustees);
        let wallets = accepted.iter().filter_map(|it| it["gas_wallet"].as_str());
        chain.fund_wallets(&Vec::from_iter(wallets));
        Self {
            nodes: Vec::new(),
            trustees,
            endpoints,
            chain,
        }
    }

    /// Creates and funds the account, and starts the nodes.
    pub(crate) fn open(mut self) -> Self {
        self.chain.create_account(&self.trustees[0]);
        self.nodes = self.trustees.iter().map(|it| Some(it.start())).collect();
        self.chain.open_account(&self.trustees);
        self.trustees.iter().for_each(Trustee::until_ready);
        self
    }

    /// A running cluster whose keys are files.
    pub(crate) fn found(chain: C, names: &[&'static str], flags: &str) -> Self {
        let members = Vec::from_iter(names.iter().map(|it| (chain.trustee(it), String::new())));
        Self::set_up(chain, members, flags).open()
    }

    /// The address of the current epoch.
    pub(crate) fn account(&self) -> String {
        self.trustees[0].account()
    }

    /// The first trustee requests a payment, and all approve it.
    pub(crate) fn order(&self, id: &str, flags: &str) {
        self.trustees[0].run(&format!("request {flags} --yes"));
        for it in &self.trustees {
            it.until(&format!("status {id}"), id);
            it.run(&format!("approve {id} --yes"));
        }
    }

    #[track_caller]
    pub(crate) fn until_state(&self, id: &str, state: &str) -> Value {
        until(&format!("{id} to be {state}"), || {
            Some(self.trustees[0].run(&format!("status {id}"))).filter(|it| it["state"] == state)
        })
    }
}
