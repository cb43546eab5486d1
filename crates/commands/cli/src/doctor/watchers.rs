//! Asks the source chain of each watcher in a node's policy whether the watcher can see a deposit.

use quorate_node::Config;
use quorate_node::policy::{Sight, load};
use quorate_node::run::rules::pinned_rules;

use super::Findings;

const ADVICE: &str = "follow \"When a watcher stops\" in docs/build/bridge.md";

pub(super) async fn examine(config: &Config, findings: &mut Findings) {
    let (node, rules) = (&config.node, pinned_rules(config).ok());
    let format = quorate_chains::payment_format(rules.as_deref());
    let watchers = match load(&node.policy.path, &node.address_book, format, Vec::new()) {
        Ok(loaded) => loaded.watchers,
        Err(_) if !node.policy.path.exists() => return,
        Err(error) => {
            let advice = "correct the policy, so that any watchers in it can be checked";
            return findings.warn("watcher", ("node.policy", error), advice);
        }
    };
    for mut watcher in watchers {
        for sight in Box::pin(watcher.examine(&node.data_dir)).await {
            match sight {
                Sight::Clear(found) => findings.good("watcher", &watcher.name, found),
                Sight::Doubtful(why) => findings.warn("watcher", (&watcher.name, why), ADVICE),
                Sight::Blind(why) => findings.bad("watcher", (&watcher.name, why), ADVICE),
            }
        }
    }
}
