//! The steps in which a dry run on Bitcoin differs.

use std::time::Instant;

use quorate_bitcoin_commands::{Access, Network};

use super::{LOOK, Run};
use crate::commands::rules;
use crate::failure::Outcome;
use crate::files::absolute;

/// No other payment will come, so the nodes need not wait for one.
pub(super) const SETTINGS: &str = "gather_ms = 0\npoll_ms = 3000\n";

/// This pays for the test payment and its fee at up to 80 sat/vB.
const LEAST_DEPOSIT: u64 = 20_000;

impl Run {
    /// Waits for a deposit, and writes a genesis with it as the root. Real trustees must agree on
    /// their root, but here one process holds all keys.
    pub(super) async fn found_on_bitcoin(&self, network: &Network) -> Outcome {
        let access = Access {
            rpc_url: Some(self.args.url.clone()),
            rpc_ca_path: self.args.rpc_ca_path.clone(),
            rpc_cookie_path: self.args.rpc_cookie_path.as_deref().map(absolute),
            config: None,
        };
        let init = async |flags: &str| {
            let cookie = access.rpc_cookie_path.iter();
            let more = cookie.map(|it| format!("--rpc-cookie-path={}", it.display()));
            self.init(
                &format!("--network {network} --confirmations 1 {flags}"),
                more.collect(),
            )
            .await
        };
        if !self.dir.join("unfunded.rules").exists() {
            init("-o unfunded.rules").await?;
        }
        let rules = rules::read(&self.dir.join("unfunded.rules"))?;
        let (account, first) = (&rules.chain().account, rules.chain().first_block);
        self.out.note(format!(
            "Waiting for a block with your deposit. Send at least {LEAST_DEPOSIT} sat to {account}"
        ));
        let (began, mut next) = (Instant::now(), first);
        while began.elapsed() < self.patience() {
            if let Some(root) = access
                .find_deposit(&rules, &mut next, LEAST_DEPOSIT)
                .await?
            {
                self.say(format!("the deposit {root} is the root"));
                return init(&format!(
                    "-o genesis.rules --first-block {first} --start {root}"
                ))
                .await;
            }
            tokio::time::sleep((began.elapsed() / 4).clamp(LOOK, 30 * LOOK)).await;
        }
        let failure = self.failed(format!("no block has a deposit to {account} yet"));
        Err(failure.hint("run the same command again to continue with the same account"))
    }
}
