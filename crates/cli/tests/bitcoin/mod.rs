//! Tests payments on a real Bitcoin node with the commands that users run.

mod bench;
mod faults;
mod local;
mod network;
mod people;
mod recover;
mod setup;

use quorate_testkit::servers::{Bitcoin, BitcoinProxy};

use crate::common::trustee::{Trustee, change_rules, finish};
use crate::common::{Dev, Home, Running, until};

/// Starts `quorate dev` on a chain that mines by itself.
pub(crate) fn dev(home: &Home, args: &[&str]) -> (Dev, Bitcoin) {
    let dev = Dev::start(home, &[&["--chain", "bitcoin"], args].concat());
    let chain = Bitcoin::at(dev.ready()["chain"]["rpc_url"].as_str().expect("a URL"));
    (dev, chain)
}

/// Mines a block before each look.
#[track_caller]
pub(crate) fn mine_until<T>(chain: &Bitcoin, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    until(what, || {
        chain.mine(1);
        look()
    })
}

/// Running trustees that share no file. Each has its own endpoint, and every second endpoint has the
/// profile of Bitcoin Core.
pub(crate) struct Club {
    pub(crate) nodes: Vec<Option<Running>>,
    pub(crate) trustees: Vec<Trustee>,
    pub(crate) proxies: Vec<BitcoinProxy>,
}

impl Club {
    /// Sets up a cluster whose root has 10 BTC, and whose payments need two confirmations.
    pub(crate) fn found(chain: &Bitcoin, names: &[&'static str], threshold: usize) -> Self {
        Self::found_with(
            chain,
            names,
            &format!("--threshold {threshold} --confirmations 2"),
        )
    }

    /// The same with these flags for `setup invite`.
    fn found_with(chain: &Bitcoin, names: &[&'static str], flags: &str) -> Self {
        let trustees: Vec<_> = names.iter().copied().map(hasty).collect();
        trustees[0].run(&format!(
            "setup invite --cluster club --trustees {} --chain bitcoin --network regtest --rpc-url {} {flags}",
            names.join(","),
            chain.endpoint()
        ));
        let profiles = [BitcoinProxy::plain, BitcoinProxy::core]
            .into_iter()
            .cycle();
        let proxies: Vec<_> = profiles.take(names.len()).map(|it| it(chain)).collect();
        for (trustee, proxy) in trustees.iter().zip(&proxies) {
            let (mut flags, cookie) = (
                format!("--rpc-url {}", proxy.endpoint()),
                proxy.cookie_path(),
            );
            if cookie.exists() {
                flags += &format!(" --rpc-cookie-path {}", cookie.display());
            }
            trustee.join(&trustees[0], &flags);
        }
        finish(&trustees);
        let nodes = trustees.iter().map(|it| Some(it.start())).collect();
        let club = Self {
            nodes,
            trustees,
            proxies,
        };
        club.name_root(chain);
        club
    }

    /// Deposits 10 BTC, and makes that coin the root.
    fn name_root(&self, chain: &Bitcoin) {
        let root = chain.fund(&self.account(), 1_000_000_000);
        chain.mine(6);
        change_rules(
            &self.trustees,
            &format!("--no-handover --start {root}"),
            || (),
        );
        for it in &self.trustees {
            it.until_ready_says(r#""ready":true"#);
        }
    }

    /// The address of the current epoch.
    pub(crate) fn account(&self) -> String {
        let rules = self.trustees[0].run("rules show");
        rules["account"].as_str().expect("an address").into()
    }
}

/// A trustee whose node proposes transactions without much delay.
fn hasty(name: &'static str) -> Trustee {
    let mut trustee = Trustee::new(name);
    trustee.set("chain.gather_ms", "500");
    trustee
}
