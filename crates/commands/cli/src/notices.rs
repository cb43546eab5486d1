//! Warns that a cluster's network, or a token that it uses, is reported to end. Each chain's
//! [`Profile`](quorate_chain::Profile) knows those reports, so no endpoint is asked.

use quorate_chain::Notice;
use quorate_console::findings::Findings;
use quorate_node::Config;
use quorate_protocol::Rules;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::ChainTarget;

use crate::chains::{book_tokens, profile};
use crate::client::{Client, current};
use crate::failure::Outcome;
use crate::files;
use crate::output::Out;

/// Prints the warning for a command that sets up or joins a cluster on this network.
pub(crate) fn warn(out: Out, chain: &ChainTarget) {
    if let Some(notice) = find(chain, &[]) {
        out.note(format!("warning: {notice}"));
    }
}

/// Whether a command may advise to send money to an account on this network.
pub(crate) fn allows_funding(chain: &ChainTarget) -> bool {
    find(chain, &[]).is_none()
}

/// The notice for the network of these rules, or for a token in the node's address book. Other checks
/// report a book that cannot be read.
pub(crate) fn of_config(config: &Config, rules: &Rules) -> Option<Notice> {
    let text = files::read_text(&config.node.address_book).unwrap_or_default();
    let book = text.parse().unwrap_or_default();
    let format = quorate_chains::payment_format(Some(rules));
    let tokens = Vec::from_iter(book_tokens(&book, &*format).into_values());
    find(rules.chain(), &tokens)
}

/// The same for a running node, which may be of an earlier release.
pub(crate) async fn of_node(client: &Client) -> Outcome<Option<Notice>> {
    let rules = current(&client.rules().await?)?;
    // This call leaves the balances out, so the node does not ask the chain.
    let silent = |_, _| ();
    let node = client.session(&silent).client;
    let book = node.get_address_book(Default::default()).await;
    let assets = book.unwrap_or_default().assets;
    let tokens = Vec::from_iter(assets.iter().map(|asset| Address::canonical(&asset.token)));
    Ok(find(rules.chain(), &tokens))
}

/// Adds a notice to the findings of `quorate doctor`. It is only a warning, because the trustees need
/// their nodes to move the money out, and scripts start a node only if nothing is bad.
pub(crate) fn report(notice: Option<Notice>, findings: &mut Findings) {
    if let Some(notice) = notice {
        findings.warn("notice", ("chain", notice.report), &notice.advice);
    }
}

fn find(chain: &ChainTarget, tokens: &[Address]) -> Option<Notice> {
    (profile(chain.kind())?.notice)(chain, tokens)
}
