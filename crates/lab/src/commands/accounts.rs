//! Starts and stops the accounts of `quorate dev`, each with its chain and its cluster.

use std::path::PathBuf;

use futures_util::future::join_all;
use quorate_chains::genesis::read_genesis;

use crate::contexts::Context;
use crate::failure::{Failure, Outcome};
use crate::local::{Cluster, Fork, Layout, LocalChain, Mode, Plan, Software, check_not_running};
use crate::output::Out;
use crate::playground::Playground;
use crate::ui::Ui;

/// The ports of each account are at least this far above those of the previous one.
const PORTS_APART: u16 = 200;

/// What is running. The first account comes first.
#[derive(Default)]
pub(super) struct Accounts {
    chains: Vec<LocalChain>,
    pub(super) playgrounds: Vec<Playground>,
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
            "the cluster in {} has no such account",
            first.root().display()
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

    /// Returns a sentence for each node that is out of service.
    pub(super) async fn out_of_service(&self) -> Vec<String> {
        let (mut all, mut names) = (Vec::new(), self.named());
        for cluster in self.playgrounds.iter().map(Playground::cluster) {
            let of = names
                .next()
                .map_or_else(String::new, |(name, _)| format!(" of the account {name}"));
            for node_id in cluster.node_ids() {
                let why = cluster.obstacle(&node_id).await;
                all.extend(why.map(|why| format!("{node_id}{of} is out of service: {why}")));
            }
        }
        all
    }

    /// Says how to try several accounts.
    pub(super) fn print(&self, ui: &Ui, out: Out) {
        for (name, cluster) in self.named() {
            let (ready, rules) = (cluster.ready(), cluster.rules());
            out.line(format!(
                "account {}: {} of {} trustees decide",
                out.bold(name),
                rules.threshold(),
                rules.total()
            ));
            out.line(format!("  cluster id  {}", ready.cluster_id));
            out.line(format!(
                "  nodes       {}",
                Vec::from_iter(ready.nodes.iter().map(|it| &*it.endpoint)).join(", ")
            ));
            if let Some(chain) = ready.chain {
                out.line(format!(
                    "  chain       node at {}, paying account {}",
                    chain.rpc_url, chain.account
                ));
            }
        }
        if self.named().any(|it| it.1.seeded()) {
            out.note("WARNING: these keys are derived from a seed, so never use them to protect anything of value");
        }
        out.line(format!(
            "\nOpen it in a browser (the link works once; `quorate ui` prints a new one):\n  {}",
            out.bold(&ui.link)
        ));
        out.line("\nTry these commands in another terminal:\n  quorate inbox --all-accounts");
        if let Some((name, cluster)) = self.named().last() {
            let symbol = Software::of(cluster.rules()).map_or("", |it| it.chain().1);
            out.line(format!(
                "  quorate request inv-17 --account {name} --pay acme --amount \"0.05 {symbol}\""
            ));
            for node in cluster.node_ids().iter().take(cluster.rules().threshold()) {
                out.line(format!(
                    "  quorate approve inv-17 --account {name} --node {node}"
                ));
            }
        }
        out.line("  quorate export --all-accounts\n  quorate doctor\n\nPress Ctrl-C to stop the cluster.");
    }

    /// Stops the nodes, and then their chains.
    pub(super) async fn stop(self) {
        join_all(self.playgrounds.into_iter().map(Playground::stop)).await;
        join_all(self.chains.into_iter().map(LocalChain::stop)).await;
    }
}
