//! Writes the text of the cautious policy and of the address book with which an account starts.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_invoice::amount;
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
    StartingPolicy::new(now_ms).text(format)
}

/// What varies between the starting policies of one account.
#[derive(Clone, Debug)]
pub struct StartingPolicy {
    /// The last day of the trial payments, as `2027-01-31`.
    trial_end: String,
    /// The daily limits that the operator has chosen, as decimal numbers by their assets' symbols.
    pub daily_limits: BTreeMap<String, String>,
    /// The people that the example of a rule for large payments names.
    pub people: Vec<String>,
}

impl StartingPolicy {
    /// The default, with a trial that begins now.
    pub fn new(now_ms: u64) -> Self {
        let end = quorate_date::rfc3339(Duration::from_millis(now_ms + TRIAL_MS));
        Self {
            trial_end: format!("{:.10}", end.unwrap_or_default()),
            daily_limits: BTreeMap::new(),
            people: Vec::new(),
        }
    }

    /// Takes the end of the trial from an earlier text, so that writing it again prolongs nothing.
    #[must_use]
    pub fn with_trial_of(mut self, text: &str) -> Self {
        if let Some(end) = text.lines().find_map(|line| line.strip_prefix("until = ")) {
            end.clone_into(&mut self.trial_end);
        }
        self
    }

    /// The policy for an account that pays in this notation, or that makes no payments.
    pub fn text(&self, format: Option<&dyn PaymentFormat>) -> String {
        let Some(asset) = format.and_then(|format| format.assets().into_iter().next()) else {
            let head = TEMPLATE.split("# Rules can name").next();
            return head.unwrap_or_default().to_owned() + WITHOUT_PAYMENTS;
        };
        let mut amounts = match (&*asset.symbol, asset.decimals) {
            ("ETH", 18) => ["0.002", "0.02", "1", "5"],
            ("BTC", 8) => ["0.0002", "0.002", "0.03", "0.15"],
            ("SOL", 9) => ["0.02", "0.2", "20", "100"],
            _ => ["1", "10", "200", "1000"],
        };
        if let Some(limit) = self.daily_limits.get(&asset.symbol) {
            // A higher limit raises only the total, and a lower one also caps each payment.
            let units = |number: &str| amount::read(number, &asset.symbol, asset.decimals).ok();
            for number in amounts
                .iter_mut()
                .filter(|number| units(number) > units(limit))
            {
                *number = limit;
            }
            amounts[3] = limit;
        }
        let [trial, trials, small, daily] =
            amounts.map(|number| format!("\"{number} {}\"", asset.symbol));
        // The total is replaced through its key, because it may equal the template's other amount.
        let mut lasting = TEMPLATE
            .replace("\"1 ETH\"", &small)
            .replace("amount = \"5 ETH\"", &format!("amount = {daily}"));
        if self.people.len() >= 2 {
            lasting = lasting.replace(r#"["ann", "ben", "cleo"]"#, &format!("{:?}", self.people));
        }
        for (symbol, number) in &self.daily_limits {
            if *symbol != asset.symbol {
                lasting += &token_rules(symbol, number);
            }
        }
        lasting + &trial_rules(&trial, &trials, &self.trial_end)
    }
}

fn token_rules(symbol: &str, number: &str) -> String {
    format!(
        r#"
[[limit]]
name = "daily total of {symbol}"
amount = "{number} {symbol}"
window = "24h"

[[rule]]
name = "unusual payments of {symbol}"
payees = ["address-book"]
up_to = "{number} {symbol}"
signals = ["LOOKALIKE_PAYEE", "UNUSUAL_AMOUNT"]
result = "hold"
delay = "24h"

[[rule]]
name = "payments of {symbol} to known payees"
payees = ["address-book"]
up_to = "{number} {symbol}"
result = "allow"
"#
    )
}

fn trial_rules(trial: &str, trials: &str, end: &str) -> String {
    format!(
        r#"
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
until = {end}
signals = ["LOOKALIKE_PAYEE"]
result = "hold"
delay = "24h"

[[rule]]
name = "trial payments"
up_to = {trial}
until = {end}
result = "allow"
"#
    )
}
