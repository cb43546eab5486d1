//! Chooses and checks the starting point of proposed rules.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use quorate_console::configs;
use quorate_node::config::ChainSection;
use quorate_node::with_wallet;
use quorate_protocol::Rules;
use quorate_protocol::attempt::Exclusion;

use crate::chains::{EndpointFiles, failure, needs_verified_creation};
use crate::commands::chain::configured;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::Target;

/// The reason with which a command refuses a starting point that the chain contradicts.
pub(super) const BAD_ROOT: &str = "BAD_ROOT";

/// How a command reaches the chain.
#[derive(Clone, Debug, Default, Args)]
#[command(mut_arg("rpc_cookie_path", |it| it.requires("rpc_url").conflicts_with("config")))]
pub(super) struct Access {
    /// Check a new starting point, such as a root on Bitcoin, at the endpoints in this node's configuration
    #[arg(long, value_name = "FILE", conflicts_with = "rpc_url")]
    pub(super) config: Option<PathBuf>,

    /// Check a new starting point at this endpoint. `none` skips this check, but not your node's own
    #[arg(long, value_name = "URL|none")]
    pub(super) rpc_url: Option<String>,

    #[command(flatten)]
    pub(super) files: EndpointFiles,
}

impl Access {
    /// The access for one account, given the configuration of any of the trustee's accounts.
    pub(super) fn of_account(config: Option<&Path>, target: &Target) -> Self {
        let context = &target.context;
        let all = config.map(configs::all).unwrap_or_default();
        let own = all.into_iter().find(|(name, _)| {
            *name == context.account || name.is_none() && context.accounts.is_empty()
        });
        Self {
            config: own.map(|(_, path)| path),
            rpc_url: context.rpc_url.clone(),
            ..Self::default()
        }
    }

    /// Falls back to the node's configuration, if that is on this machine.
    pub(super) fn or_local(&self, target: &Target) -> Self {
        let mut access = self.clone();
        if access.config.is_none() && access.rpc_url.is_none() {
            access.config = configs::of_context(&target.context);
        }
        access
    }

    /// Falls back to the endpoint in the context of a development cluster.
    pub(super) fn or_of(&self, target: &Target) -> Self {
        let rpc_url = self.rpc_url.clone().or(target.context.rpc_url.clone());
        Self {
            rpc_url,
            ..self.clone()
        }
    }
}

/// Whether the proposer's endpoint gives the starting point, instead of the proposer naming it.
pub(super) fn is_numbered(rules: &Rules) -> bool {
    rules.exclusion().is_some_and(|it| it != Exclusion::Anchor)
}

fn section(access: &Access, rules: &Rules) -> Outcome<Option<ChainSection>> {
    if let Some(path) = &access.config
        && configured(path).is_ok_and(|(_, it)| it.chain().kind != rules.chain().kind)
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
        (None, url) => url.map(|it| access.files.at(Some(it))).transpose(),
    }
}

/// The number for the starting point of a draft.
pub(super) async fn number(access: &Access, draft: &Rules) -> Outcome<u64> {
    let section = section(access, draft)?.ok_or_else(|| {
        Failure::usage("this change needs a new starting point, which only an endpoint can give")
            .hint("add --config with your node's configuration")
    })?;
    let starts = section.provider(draft).starts().map_err(failure)?;
    starts.start_number(draft).await.map_err(failure)
}

/// Creates a new account on a chain where it must exist before trustees can verify it.
pub(super) async fn create(access: &Access, next: &Arc<Rules>, out: Out) -> Outcome {
    if !needs_verified_creation(next) || !next.starts_afresh() {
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
    let starts = config.chain.provider(next).starts().map_err(failure)?;
    starts
        .create(setup, &tokens)
        .await
        .map(drop)
        .map_err(failure)
}

/// Fails if these rules have a new starting point that the chain contradicts. Returns a warning if
/// that could not be checked in full.
pub(super) async fn check(access: &Access, next: &Rules) -> Outcome<Option<String>> {
    let (start, account) = (&next.chain().start, &next.chain().account);
    if start.is_empty() || next.epoch() > 1 && !next.starts_afresh() {
        return Ok(None);
    }
    let Some(section) = section(access, next)? else {
        if needs_verified_creation(next) && access.rpc_url.is_none() {
            let why = "the new account must be verified at your own endpoint";
            return Err(Failure::usage(why).hint("add --config with your node's configuration"));
        }
        let flags = match next.epoch() {
            1 => "--endpoint",
            // `rules change` gets here too, and has no --rpc-url.
            _ => "--config",
        };
        return Ok(Some(match is_numbered(next) {
            true => format!(
                "the starting point and the handover were not checked. Check them with {flags}"
            ),
            false => format!(
                "the root was not checked. Make sure that {start} is an unspent deposit to \
                 {account}, with {flags} or in a block explorer"
            ),
        }));
    };
    let starts = section.provider(next).starts().map_err(failure)?;
    let found = starts.check_start(next).await.map_err(failure)?;
    match found.is {
        Err(why) if !found.is_warning => {
            Err(Failure::named(BAD_ROOT, why).hint("nothing was signed"))
        }
        is => Ok(is.err()),
    }
}
