//! Writes the text of the cautious policy and of the address book with which an account starts.

use std::time::Duration;

use quorate_protocol::payment::PaymentFormat;

use super::TEMPLATE;

const TRIAL_MS: u64 = 30 * 86_400_000;

/// An address book without entries, which is valid on every chain.
pub const STARTING_BOOK: &str = r#"# This trustee's own address book. Confirm each address with its owner, and run
# `quorate addresses` after an edit. docs/operate/policy.md describes every key.

[payees]
# acme = "ADDRESS"

# On a chain that has tokens:
# [tokens.USDC]
# address = "ADDRESS"
# decimals = 6
"#;

const WITHOUT_PAYMENTS: &str = r#"# A value that matches no rule is refused, and so is a change of the cluster's rules.
# Narrow these rules with `clients`, and the first also with `above` and `up_to`.

[[rule]]
name = "numbers"
kind = "number"
result = "allow"

[[rule]]
name = "bytes"
kind = "bytes"
result = "allow"
"#;

/// The starting policy for an account that pays in this notation, or that makes no payments.
pub fn starting_policy(format: Option<&dyn PaymentFormat>, now_ms: u64) -> String {
    let Some(asset) = format.and_then(|it| it.assets().into_iter().next()) else {
        let head = TEMPLATE.split("# Rules can name").next();
        return head.unwrap_or_default().to_owned() + WITHOUT_PAYMENTS;
    };
    let amounts = match (&*asset.symbol, asset.decimals) {
        ("ETH", 18) => ["0.002", "0.02", "1", "5"],
        ("BTC", 8) => ["0.0002", "0.002", "0.03", "0.15"],
        ("SOL", 9) => ["0.02", "0.2", "20", "100"],
        _ => ["1", "10", "200", "1000"],
    };
    let [trial, trials, small, daily] = amounts.map(|it| format!("\"{it} {}\"", asset.symbol));
    let lasting = TEMPLATE
        .replace("\"1 ETH\"", &small)
        .replace("\"5 ETH\"", &daily);
    let end = quorate_date::rfc3339(Duration::from_millis(now_ms + TRIAL_MS)).unwrap_or_default();
    format!(
        r#"{lasting}
# For 30 days, you can try the account with tiny payments to addresses that are not in the
# address book. Delete the rest of this file when the first payment has arrived.

[[limit]]
name = "daily total of tiny payments"
up_to = {trial}
amount = {trials}
window = "24h"

[[rule]]
name = "trial payments to look-alikes"
up_to = {trial}
until = {end:.10}
signals = ["LOOKALIKE_PAYEE"]
result = "hold"
delay = "24h"

[[rule]]
name = "trial payments"
up_to = {trial}
until = {end:.10}
result = "allow"
"#
    )
}
