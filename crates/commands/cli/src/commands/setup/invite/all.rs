//! Makes one invitation to all accounts: those that exist, and those that `--on` adds.

use std::collections::BTreeSet;
use std::str::FromStr;

use clap::ValueEnum as _;
use quorate_protocol::Rules;

use super::{InviteArgs, Names, WHO, is_taken, to_existing_cluster, to_new_cluster};
use crate::chains::{Chain, Place};
use crate::commands::rules::{self, init::Protocol};
use crate::commands::setup::account::value_for;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::prompt::or_ask;
use crate::setup_files::{AccountNames, Envelope, Invitation, SetupFile as _, account_name};

/// The value of `--on`.
#[derive(Clone, Debug)]
pub(super) struct On {
    name: String,
    place: Place,
}

impl FromStr for On {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, place) = text
            .split_once('=')
            .map_or((None, text), |it| (Some(it.0), it.1));
        let (word, network) = place.split_once(':').unwrap_or((place, ""));
        let chain = Chain::from_str(word, false).ok().filter(|it| {
            it.profile().is_none() == network.is_empty()
                && (!it.takes("--chain-id") || network.parse::<u64>().is_ok())
        });
        let chain = chain.ok_or("give a chain and its network, as in ethereum:1, bitcoin:signet, cosmos:osmosis, solana:devnet or none")?;
        Ok(Self {
            name: account_name(name.unwrap_or(&word.replace("none", "main")))?,
            place: Place(chain, network.into()),
        })
    }
}

pub(super) fn members(rules: &Rules) -> BTreeSet<String> {
    rules.members().map(|it| it.node_id.to_string()).collect()
}

/// Completes the terms of new accounts from the rules in force, and returns the first account's name.
fn inherit(args: &mut InviteArgs) -> Outcome<String> {
    let first = args.founder.first();
    args.policy.protocol.get_or_insert(Protocol::Latest);
    if !first.rules().exists() {
        return args.on.first().map(|it| it.name.clone()).ok_or_else(|| {
            Failure::usage("there is no account yet").hint("name each account with --on")
        });
    }
    let (rules, known) = (rules::read(&first.rules())?, first.first_name());
    if args.cluster.get_or_insert(rules.cluster_name().into()) != rules.cluster_name()
        || args.on.is_empty() && args.threshold.is_some()
    {
        return Err(is_taken(&first, rules.cluster_name()));
    }
    args.trustees.get_or_insert(Names(members(&rules)));
    args.threshold.get_or_insert(rules.threshold() as u32);
    // The name is in no configuration until a second account exists.
    let is_fixed = first.each().iter().skip(1).any(|it| it.rules().exists());
    match (args.first_account.clone(), known) {
        (Some(given), Some(known)) if is_fixed && given != known => Err(Failure::usage(format!(
            "the existing account is named {known}"
        ))
        .hint("remove --first-account")),
        (Some(name), _) | (_, Some(name)) => Ok(name),
        _ => Ok(Invitation::read(&first.invitation())?.usual_name()),
    }
}

pub(super) async fn invite(given: InviteArgs, out: Out) -> Outcome<Envelope<Invitation>> {
    let names = Vec::from_iter(given.on.iter().map(|it| &*it.name));
    if BTreeSet::from_iter(&names).len() < names.len() {
        return Err(Failure::usage("two accounts have the same name")
            .hint("name each account, as in --on base=ethereum:8453"));
    }
    let mut args = given.clone();
    let first = inherit(&mut args)?;
    args.has_answers = args.lacks_terms();
    let Names(trustees) = or_ask(out, args.trustees.clone(), "--trustees", WHO)?;
    let (cluster, threshold) = args.ask_for_terms(trustees.len(), out)?;
    (args.cluster, args.threshold) = (Some(cluster), Some(threshold));

    let mut all = Vec::new();
    for founder in args
        .founder
        .each()
        .into_iter()
        .filter(|it| it.rules().exists())
    {
        let mut invited = members(&*rules::read(&founder.rules())?);
        invited.extend(given.trustees.iter().flat_map(|it| it.0.clone()));
        all.push(to_existing_cluster(
            &InviteArgs {
                founder,
                ..given.clone()
            },
            invited,
        )?);
    }
    let chains = Vec::from_iter(given.on.iter().map(|it| it.place.0));
    let paying = given.on.iter().filter(|it| it.place.0.profile().is_some());
    let paying = Vec::from_iter(paying.map(|it| &*it.name));
    for On { name, place } in &given.on {
        let added = Some(name).filter(|it| **it != first);
        let urls = if paying.is_empty() {
            &[]
        } else {
            &*given.rpc_url
        };
        let own = InviteArgs {
            founder: args.founder.of(added),
            network: args.network.for_account(place, &chains)?,
            rpc_url: Vec::from_iter(value_for::<String>(
                ("--rpc-url", urls),
                name,
                &names,
                &paying,
            )?),
            ..args.clone()
        };
        let account = added.map(|it| AccountNames {
            name: it.clone(),
            first: first.clone(),
        });
        let new = to_new_cluster(&own, trustees.clone(), account, out).await;
        let new = new.map_err(|it| it.on_account(Some(name)))?;
        match all.iter_mut().find(|it| it.account() == added) {
            Some(repeated) => *repeated = new,
            None => all.push(new),
        }
    }
    args.founder.write_list(&Vec::from_iter(
        all.iter().map(|it| it.account().unwrap_or(&first).clone()),
    ))?;
    Ok(Envelope::new(Some(first), all))
}
