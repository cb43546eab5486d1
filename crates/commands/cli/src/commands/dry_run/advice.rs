//! Says how to follow the advice of nodes and of other commands in a dry run. That advice is written
//! for operators who edit a configuration, whereas a dry run writes its own.

use std::path::Path;

use quorate_node::config::keys;

/// The configuration keys that a dry run sets from an argument of its own.
const ARGUMENTS: [(&str, &str); 8] = [
    ("chain.max_fee_gwei", "--max-fee-gwei GWEI"),
    ("chain.priority_fee", "--priority-fee PRICE"),
    ("chain.ca_path", "--rpc-ca-path FILE"),
    ("chain.cookie_path", "--rpc-cookie-path FILE"),
    ("chain.wallet_password_path", "--password-file FILE"),
    ("chain.wallet_key_path", "the argument WALLET"),
    ("chain.endpoints", "--add-endpoint URL"),
    ("chain.endpoints_path", "--add-endpoint URL"),
];

/// Words with which a message asks for another endpoint.
const ENDPOINT_WORDS: [&str; 7] = [
    "another endpoint",
    "an endpoint that",
    "an endpoint with",
    "an archive endpoint",
    "another one",
    "add a third",
    "the wrong endpoint",
];

/// The argument that sets a key, unless `--set` does.
pub(super) fn argument_for(key: &str) -> Option<&'static str> {
    let found = ARGUMENTS.iter().find(|(name, _)| *name == key);
    found.map(|(_, argument)| *argument)
}

/// Whether a text has this key, and not only a longer one that begins with it.
fn names(text: &str, key: &str) -> bool {
    let goes_on = |rest: &str| rest.starts_with(|it: char| it == '_' || it.is_ascii_lowercase());
    text.match_indices(key)
        .any(|(at, _)| !goes_on(&text[at + key.len()..]))
}

/// How to do what a message advises, if that differs in a dry run. Its files are in `dir`.
pub(super) fn for_message(message: &str, dir: &Path) -> Option<String> {
    let mut changes = Vec::new();
    for key in keys().filter(|key| key.section() == "chain" && names(message, key.name)) {
        let name = key.name;
        changes.push(match argument_for(name) {
            Some(argument) => format!("{argument} for {name}"),
            None => format!("--set {name}=VALUE"),
        });
    }
    if message.contains("call_gas") || message.contains("--call-gas") {
        changes.push("--call-gas GAS and a new --dir for other rules".into());
    }
    if ENDPOINT_WORDS.iter().any(|words| message.contains(words)) {
        changes.push("another URL, or --add-endpoint URL".into());
    }
    let mut sentences = Vec::new();
    if !changes.is_empty() {
        sentences.push(format!(
            "In a dry run, stop the command and repeat it with {}.",
            changes.join("; or with ")
        ));
    }
    if message.contains("restart") {
        sentences.push("Repeating the dry run restarts all its nodes.".into());
    }
    if message.contains("`quorate ") {
        sentences.push(format!(
            "Run other commands in {}, with alice.toml as the configuration. While the dry run \
             waits for its payment, QUORATE_CONFIG={} and --node alice, bob or carol reach its nodes.",
            dir.display(),
            super::CONTEXTS
        ));
    }
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice(message: &str) -> String {
        for_message(message, Path::new("run")).unwrap_or_default()
    }

    #[test]
    fn every_setting_of_a_chain_can_be_given_to_a_dry_run() {
        for key in keys().filter(|key| key.section() == "chain") {
            let said = advice(&format!("raise {}, or wait", key.name));
            assert_eq!(said.matches("chain.").count(), 1, "{said}");
        }
        for (name, _) in ARGUMENTS {
            assert!(keys().any(|key| key.name == name), "{name}");
        }
    }

    #[test]
    fn each_kind_of_advice_names_its_flag() {
        for (message, flag) in [
            ("chain.max_fee_gwei allows only 100 gwei", "--max-fee-gwei"),
            ("raise chain.max_fee to 1 BTC", "--set chain.max_fee=VALUE"),
            ("set the same chain.fee_rate", "--set chain.fee_rate=VALUE"),
            ("set chain.gas_price", "--set chain.gas_price=VALUE"),
            ("set chain.priority_fee above 5", "--priority-fee"),
            (
                "the rules' call_gas is too high",
                "--call-gas GAS and a new",
            ),
            ("If that lasts, add another endpoint", "--add-endpoint"),
            ("2 operators run `quorate give-up TX`", "contexts.toml"),
        ] {
            assert!(advice(message).contains(flag), "{message}");
        }
        assert_eq!(advice("send ether to the wallet"), "");
    }
}
