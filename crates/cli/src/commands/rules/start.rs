//! Chooses and checks the starting point and the handover of proposed rules.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_bitcoin_commands::Access;
use quorate_node::config::ChainSection;
use quorate_node::with_wallet;
use quorate_protocol::Rules;
use quorate_protocol::attempt::Exclusion;

use crate::chains::{at_endpoint, failure};
use crate::client::Client;
use crate::commands::chain::configured;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::Target;

/// Whether the proposer's endpoint gives the starting point, instead of the proposer naming it.
pub(super) fn is_numbered(rules: &Rules) -> bool {
    rules.exclusion().is_some_and(|it| it != Exclusion::Anchor)
}

fn section(access: &Access, rules: &Rules) -> Outcome<Option<ChainSection>> {
    if let Some(path) = &access.config
        && configured(path).is_ok_and(|(_, it)| it.exclusion() != rules.exclusion())
    {
        return Err(Failure::usage(format!(
            "{} is the configuration of an account on another chain",
            path.display()
        ))
        .hint("give --config with the configuration of this account's node"));
    }
    match (
        &access.config,
        access.rpc_url.as_ref().filter(|it| *it != "none"),
    ) {
        (Some(path), _) => ChainSection::load(Some(path), None, &[])
            .map(Some)
            .map_err(Failure::bad_config),
        (None, url) => url
            .map(|it| at_endpoint(it, access.rpc_ca_path.as_deref()))
            .transpose(),
    }
}

/// The number for the starting point of a draft.
pub(super) async fn number(access: &Access, draft: &Rules) -> Outcome<u64> {
    let section = section(access, draft)?.ok_or_else(|| {
        Failure::usage("this change needs a new starting point, which only an endpoint can give")
            .hint("add --config with your node's configuration")
    })?;
    section
        .provider(draft)
        .start_number(draft)
        .await
        .map_err(failure)
}

/// What a handover moves: the native asset, and the named tokens or else those of the address book
/// that the account may hold.
pub(super) async fn assets(now: &Rules, named: &[String], target: &Target) -> Outcome<Vec<String>> {
    let format = quorate_chains::payment_format(Some(now));
    let (natives, tokens): (Vec<_>, Vec<_>) = Client::connect(target)?
        .get_address_book()
        .await?
        .assets
        .into_iter()
        .partition(|it| it.token.is_empty());
    let native = now
        .chain()
        .cosmos
        .as_ref()
        .map(|it| &it.denom)
        .or(natives.first().map(|it| &it.symbol));
    let mut all = BTreeSet::from_iter(native.cloned());
    if named.is_empty() {
        all.extend(
            tokens
                .iter()
                .filter(|it| it.balance != "0")
                .map(|it| it.token.clone()),
        );
    }
    for name in named.iter().filter(|it| {
        Some(*it) != native
            && !natives
                .iter()
                .any(|own| own.symbol.eq_ignore_ascii_case(it))
    }) {
        let listed = tokens
            .iter()
            .find(|it| it.symbol.eq_ignore_ascii_case(name));
        let token = format.token(listed.map_or(name, |it| &it.token));
        all.insert(
            token
                .map_err(|why| Failure::usage(format!("--move {name:?}: {why}")))?
                .to_string(),
        );
    }
    Ok(Vec::from_iter(all))
}

/// Creates a new account on a chain where it must exist before trustees can verify it.
pub(super) async fn create(access: &Access, next: &Arc<Rules>, out: Out) -> Outcome {
    if next.exclusion() != Some(Exclusion::Marker) || !next.starts_afresh() {
        return Ok(());
    }
    let path = access.config.as_ref().ok_or_else(|| {
        Failure::usage("a gas wallet must pay for the new account")
            .hint("add --config with your node's configuration")
    })?;
    let (config, format) = (
        configured(path)?.0,
        quorate_chains::payment_format(Some(next)),
    );
    let tokens = Vec::from_iter(
        next.chain()
            .handover_assets
            .iter()
            .filter_map(|it| format.token(it).ok()),
    );
    let setup = with_wallet(&config, next).await.map_err(Failure::usage)?;
    out.note("Creating the new account, and waiting until it is final.");
    config
        .chain
        .provider(next)
        .create(setup, &tokens)
        .await
        .map(drop)
        .map_err(failure)
}

/// Fails if these rules have a new starting point that the chain contradicts. Returns a warning if
/// that could not be checked in full.
pub(super) async fn check(access: &Access, next: &Rules) -> Outcome<Option<String>> {
    if !is_numbered(next) || !next.starts_afresh() {
        return access.check_root(next).await;
    }
    let Some(section) = section(access, next)? else {
        // Whoever creates a multisig can keep the power to take its money.
        return match next.exclusion() == Some(Exclusion::Marker) && access.rpc_url.is_none() {
            true => Err(Failure::usage("the new account must be verified at your own endpoint").hint("add --config with your node's configuration")),
            false => Ok(Some("the starting point and the handover were not checked. Check them with --config or --rpc-url".into())),
        };
    };
    let found = section
        .provider(next)
        .check_start(next)
        .await
        .map_err(failure)?;
    match found.is {
        Err(why) if !found.is_warning => {
            Err(Failure::named("BAD_ROOT", why).hint("nothing was signed"))
        }
        is => Ok(is.err()),
    }
}
