//! The steps in which a dry run on Bitcoin differs.

use std::time::Instant;

use quorate_bitcoin_commands::find_deposit;

use super::{LOOK, Run};
use crate::chains::failure;
use crate::commands::rules;
use crate::failure::{Failure, Outcome};

/// No other payment will come, so the nodes need not wait for one.
pub(super) const SETTINGS: [(&str, u32); 2] = [("chain.gather_ms", 0), ("chain.poll_ms", 3_000)];

/// This pays for the test payment and its fee at up to 80 sat/vB.
const LEAST_DEPOSIT: u64 = 20_000;

impl Run {
    /// Waits for a deposit, and writes a genesis with it as the root. Real trustees must agree on
    /// their root, but here one process holds all keys.
    pub(super) async fn found_on_bitcoin(&self) -> Outcome {
        let init = async |flags: &str| self.init(&format!("--confirmations 1 {flags}")).await;
        let files = &self.args.files;
        let (ca, cookie) = (
            files.rpc_ca_path.as_deref(),
            files.rpc_cookie_path.as_deref(),
        );
        if !self.dir.join("unfunded.rules").exists() {
            init("-o unfunded.rules").await?;
        }
        let rules = rules::read(&self.dir.join("unfunded.rules"))?;
        self.check_payee(&rules)?;
        let (account, first) = (&rules.chain().account, rules.chain().first_block);
        self.out.note(format!(
            "Waiting for a block with your deposit. Send at least {LEAST_DEPOSIT} sat to {account}"
        ));
        let (began, mut next) = (Instant::now(), first);
        while began.elapsed() < self.patience() {
            let found = self.at_any_endpoint(async |url| {
                let endpoint = (url.parse().map_err(Failure::usage)?, ca, cookie);
                let found = find_deposit(endpoint, &rules, &mut next, LEAST_DEPOSIT).await;
                found.map_err(failure)
            });
            if let Some(root) = found.await? {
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
