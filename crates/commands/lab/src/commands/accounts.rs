//! Starts and stops the accounts of `quorate dev`, each with its chain and its cluster.

use std::path::{Path, PathBuf};

use clap::ValueEnum as _;
use futures_util::future::join_all;
use quorate_chains::genesis::read_genesis;

use crate::contexts::Context;
use crate::failure::{Failure, Outcome};
use crate::local::{Cluster, Fork, Layout, LocalChain, Mode, Plan, Software, check_not_running};
use crate::playground::Playground;

/// The ports of each account are at least this far above those of the previous one.
const PORTS_APART: u16 = 200;

/// What is running. The first account comes first.
#[derive(Default)]
pub(super) struct Accounts {
    chains: Vec<LocalChain>,
    pub(super) playgrounds: Vec<Playground>,
}

/// The accounts of the cluster in `dir`, with the first account first.
pub(super) fn stored(dir: &Path) -> Vec<&'static str> {
    let first = Layout::new(dir.to_owned());
    let own = read_genesis(&first.genesis())
        .ok()
        .and_then(|it| Software::of(&it));
    let added = Software::value_variants().iter().copied();
    let added = added.filter(|it| first.added(it.flag()).genesis().exists());
    own.into_iter().chain(added).map(Software::flag).collect()
}

/// The files of an account of the cluster in `dir`.
pub(super) fn layout_of(dir: PathBuf, account: Option<&str>) -> Outcome<Layout> {
    let first = Layout::new(dir);
    let own = || Some(Software::of(&read_genesis(&first.genesis()).ok()?)?.flag());
    match account
        .filter(|it| Some(*it) != own())
        .map(|it| first.added(it))
    {
        None => Ok(first),
        Some(added) if added.genesis().exists() => Ok(added),
        Some(_) => Err(Failure::usage(format!(
            "the cluster in {} has no account {:?}",
            first.root().display(),
            account.unwrap_or_default()
        ))),
    }
}

impl Accounts {
    /// Starts one account for each chain, or one on the embedded ledger.
    pub(super) async fn start(
        &mut self,
        mut plan: Plan,
        (chains, fork): (&[Software], Option<Fork>),
        mode: Mode,
    ) -> Outcome {
        for at in 0..chains.len().max(1) {
            plan.software = chains.get(at).copied();
            if let Some(software) = plan.software {
                let layout = plan.layout();
                check_not_running(layout.root())?;
                let chain =
                    LocalChain::start(software, fork, &layout.root().join(software.name())).await?;
                plan.rpc_url = Some(chain.url().to_owned());
                self.chains.push(chain);
            }
            let playground = Playground::start(&plan, mode).await?;
            let rules = playground.cluster().rules();
            (plan.nodes, plan.threshold) = (Some(rules.total()), Some(rules.threshold()));
            if plan.base_port != 0 {
                plan.base_port = plan
                    .base_port
                    .saturating_add(PORTS_APART.max(2 * rules.total() as u16));
            }
            self.playgrounds.push(playground);
        }
        Ok(())
    }

    /// The accounts with their names, if there are several.
    pub(super) fn named(&self) -> impl Iterator<Item = (&'static str, &Cluster)> {
        let several = self
            .playgrounds
            .iter()
            .filter(|_| self.playgrounds.len() > 1)
            .map(Playground::cluster);
        several.filter_map(|it| Some((Software::of(it.rules())?.flag(), it)))
    }

    /// One context for each trustee, with all of its accounts.
    pub(super) fn contexts(&self) -> Vec<(String, Context)> {
        let mut all = Vec::from_iter(
            self.playgrounds
                .iter()
                .take(1)
                .flat_map(|it| it.cluster().contexts()),
        );
        for (name, cluster) in self.named() {
            for ((_, context), (_, own)) in all.iter_mut().zip(cluster.contexts()) {
                if context.account.get_or_insert(name.to_owned()) != name {
                    context.accounts.insert(name.to_owned(), own.as_account());
                }
            }
        }
        all
    }

    /// Stops the nodes, and then their chains.
    pub(super) async fn stop(self) {
        join_all(self.playgrounds.into_iter().map(Playground::stop)).await;
        join_all(self.chains.into_iter().map(LocalChain::stop)).await;
    }
}
