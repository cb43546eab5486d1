//! Prints what `quorate dev` has started, which nodes are out of service, and commands to try.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use quorate_protocol::Rules;
use quorate_protocol::advice::{Command, shell_word};
use quorate_protocol::command;
use quorate_protocol::wire::ChainKind;

use super::dev::default_dir;
use crate::local::company::{SUPPLIERS, is_company};
use crate::local::{Cluster, Software, THIEF};
use crate::output::{Out, Tone};
use crate::requests::EXAMPLE;
use crate::ui::Ui;

/// Commands name no account in a cluster that has only one.
const ONLY_ACCOUNT: Option<&str> = None;

const SEED_WARNING: &str =
    "WARNING: these keys are derived from a seed, so never use them to protect anything of value";

/// The condition of one account after its start.
pub(super) struct Started<'a> {
    cluster: &'a Cluster,
    rules: Arc<Rules>,
    /// Up to t nodes that are in service, for the suggested commands.
    voters: Vec<String>,
    /// The nodes that are out of service, with their reasons.
    obstacles: BTreeMap<String, String>,
}

impl<'a> Started<'a> {
    pub(super) async fn of(cluster: &'a Cluster) -> Self {
        let (mut voters, mut obstacles) = (Vec::new(), BTreeMap::new());
        for node_id in cluster.node_ids() {
            match cluster.obstacle(&node_id).await {
                Some(why) => drop(obstacles.insert(node_id.to_string(), why)),
                None => voters.push(node_id.to_string()),
            }
        }
        let rules = cluster.latest_rules();
        voters.truncate(rules.threshold());
        Self {
            cluster,
            rules,
            voters,
            obstacles,
        }
    }

    fn name(&self) -> &'static str {
        Software::of(&self.rules).map_or("", Software::flag)
    }

    fn can_decide(&self) -> bool {
        self.voters.len() == self.rules.threshold()
    }

    /// The value of `--node` that a command needs if the current context's node may be out of service.
    fn node_flag(&self) -> Option<&String> {
        if self.obstacles.is_empty() {
            return None;
        }
        self.voters.first()
    }
}

fn show_link(ui: &Ui, out: Out) {
    out.line(format!(
        "\nOpen it in a browser (the link works once):\n  {}\n\
         Later, `quorate ui` opens the pages of a single trustee.",
        out.bold(&ui.link)
    ));
}

fn suggest(out: Out, command: &Command) {
    out.line(format!("  {}", command.line()));
}

/// Suggests a request for a small payment with the id `inv-17`, and its approvals.
fn suggest_payment(started: &Started, account: Option<&str>, payee: &str, out: Out) {
    let symbol = Software::of(&started.rules).map_or("", |software| software.chain().1);
    let request = command!(
        on account,
        "quorate request inv-17 --pay {} --amount {} --node {}",
        payee,
        format!("0.05 {symbol}"),
        started.node_flag()
    );
    suggest(out, &request);
    for node in &started.voters {
        suggest(
            out,
            &command!(on account, "quorate approve inv-17 --node {}", node),
        );
    }
}

pub(super) fn print(all: &[Started], contexts: &Path, ui: &Ui, out: Out) {
    match all {
        [one] if is_company(&one.rules) => print_company(one, ui, out),
        [one] => print_one(one, contexts, ui, out),
        _ => print_several(all, ui, out),
    }
    for it in all {
        let of = match all.len() {
            1 => String::new(),
            _ => format!(" of the account {}", it.name()),
        };
        for (node, why) in &it.obstacles {
            out.note(format!("{node}{of} is out of service: {why}"));
        }
        if !it.can_decide() {
            out.note(format!(
                "A decision needs {} nodes{of}, and fewer are in service here. A quarantine ends by \
                 itself, and `quorate unban --help` says how to lift a ban. To delete this cluster \
                 and create a new one, start with --clean.",
                it.rules.threshold()
            ));
        }
    }
    out.line("\nPress Ctrl-C to stop the cluster.");
}

/// Says how to try several accounts.
fn print_several(all: &[Started], ui: &Ui, out: Out) {
    for it in all {
        let (name, ready, rules) = (it.name(), it.cluster.ready(), &it.rules);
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
    if all.iter().any(|it| it.cluster.seeded()) {
        out.note(SEED_WARNING);
    }
    show_link(ui, out);
    out.line("\nTry these commands in another terminal:\n  quorate inbox --all-accounts");
    if let Some(started) = all.iter().rfind(|started| started.can_decide()) {
        suggest_payment(started, Some(started.name()), "acme", out);
    }
    out.line("  quorate export --all-accounts\n  quorate doctor");
}

/// Says how to try the sample company, whose visitors come for the pages.
fn print_company(started: &Started, ui: &Ui, out: Out) {
    let Started {
        cluster,
        rules,
        voters,
        ..
    } = started;
    let ready = cluster.ready();
    let nodes = ready.nodes.iter();
    let nodes = Vec::from_iter(nodes.map(|node| format!("{} at {}", node.node_id, node.endpoint)));
    out.line(format!(
        "a sample company with play money: {} of {} trustees approve each payment",
        rules.threshold(),
        rules.total()
    ));
    if cluster.seeded() {
        out.note(SEED_WARNING);
    }
    out.line(format!("trustees    {}", nodes.join(", ")));
    out.line(format!("cluster id  {}", rules.cluster_id()));
    out.line(format!("data        {}", cluster.layout().root().display()));
    show_link(ui, out);
    out.line("\nUnder \"New payment\", you can upload your own spreadsheet with 0x addresses.");
    if !started.can_decide() {
        return;
    }
    out.line("\nOr try these commands in another terminal:\n  quorate inbox");
    let request = command!(
        on ONLY_ACCOUNT,
        "quorate request inv-17 --pay {} --amount {} --node {}",
        SUPPLIERS[0].name,
        "120.50 USDC",
        started.node_flag()
    );
    suggest(out, &request);
    for node in voters {
        suggest(
            out,
            &command!(on ONLY_ACCOUNT, "quorate approve inv-17 --node {}", node),
        );
    }
    out.line("  quorate status inv-17\n  quorate export -o paid.csv");
}

fn print_one(started: &Started, contexts: &Path, ui: &Ui, out: Out) {
    let Started {
        cluster,
        rules,
        voters,
        obstacles,
    } = started;
    let ready = cluster.ready();
    out.line(format!(
        "{} cluster: N = {} trustees, t = {} equal votes decide, {} may be unavailable",
        if cluster.continued() {
            "continuing a"
        } else {
            "a new"
        },
        rules.total(),
        rules.threshold(),
        rules.total() - rules.threshold()
    ));
    if cluster.seeded() {
        out.note(
            "WARNING: these keys are derived from a seed. Anyone who knows the seed can \
             sign for every trustee, so never use them to protect anything of value",
        );
    }
    out.line(format!("cluster id  {}", out.bold(rules.cluster_id())));
    out.line(format!("data        {}", cluster.layout().root().display()));
    out.line(format!("contexts    {}", contexts.display()));
    if let Some(endpoints) = cluster.etcd() {
        out.line(format!(
            "log         in etcd at {}: etcdctl --endpoints {} get --prefix /quorate/{}/",
            endpoints.join(", "),
            endpoints.join(","),
            rules.cluster_name()
        ));
    }
    let software = Software::of(rules);
    if let Some((chain, (name, _))) = ready.chain.as_ref().zip(software.map(Software::chain)) {
        out.line(format!(
            "chain       {name} node at {}, paying account {}",
            chain.rpc_url, chain.account
        ));
    }
    let mut table = out.table(&[
        "node",
        "endpoint",
        "health and metrics",
        "client certificate and key",
    ]);
    for node in &ready.nodes {
        table.add_row([
            out.cell(Tone::Plain, &node.node_id),
            out.cell(Tone::Plain, &node.endpoint),
            out.cell(Tone::Plain, format!("http://{}", node.health)),
            out.cell(Tone::Faint, format!("{}, .key", node.cert.display())),
        ]);
    }
    out.line(table);
    show_link(ui, out);
    if !started.can_decide() {
        return;
    }
    if cluster.has_ledger_assets() {
        print_payment_steps(started, out);
    }
    out.line("\nTry these commands in another terminal:");
    out.line("  quorate inbox");
    if !cluster.continued() {
        suggest(
            out,
            &command!(on ONLY_ACCOUNT, "quorate approve {}", EXAMPLE),
        );
    }
    let nodes = voters.join(",");
    let tx_id = match software.map(|software| (software, software.payees())) {
        None => {
            let vote = command!(
                on ONLY_ACCOUNT,
                "quorate vote tx_001 --value 42 --node {} --wait confirmed",
                nodes
            );
            suggest(out, &vote);
            "tx_001"
        }
        Some((software, [acme, ..])) if software.kind() != ChainKind::Ethereum => {
            suggest_payment(started, ONLY_ACCOUNT, acme, out);
            "inv-17"
        }
        Some((_, [acme, ..])) => {
            let vote = command!(
                on ONLY_ACCOUNT,
                "quorate vote invoice-17 --call {} --amount 0.1ether --node {} --wait confirmed",
                acme,
                nodes
            );
            suggest(out, &vote);
            "invoice-17"
        }
    };
    let proof = format!("{tx_id}.proof");
    suggest(out, &command!(on ONLY_ACCOUNT, "quorate status {}", tx_id));
    suggest(
        out,
        &command!(on ONLY_ACCOUNT, "quorate certificate {} -o {}", tx_id, proof),
    );
    let verify = command!(
        "quorate verify {} --cluster-id {}",
        proof,
        rules.cluster_id()
    );
    suggest(out, &verify);
    out.line("  quorate watch --from 1");
    if let Some(node) = ready.nodes.first() {
        out.line(format!(
            "  curl -s http://{0}/ready; curl -s http://{0}/metrics",
            node.health
        ));
    }
    let root = cluster.layout().root();
    let usual = default_dir().is_ok_and(|dir| dir == root);
    let data_dir = (!usual).then_some(root);
    out.line("  quorate info --all\n  quorate peers\n  quorate reputation");
    out.line("  quorate monitor");
    if ready.chain.is_some() {
        // The liars and the grpcurl example vote for numbers, which these chains cannot pay.
        return;
    }
    // Another liar could leave too few trustees to decide.
    if obstacles.is_empty() {
        let test = command!(
            "quorate test-byzantine --test-type double-vote --data-dir {}",
            data_dir
        );
        suggest(out, &test);
        let liar = format!("node{}", ready.nodes.len());
        out.line(format!(
            "  {}    # then vote; see docs/start/playground.md",
            command!(
                "quorate dev lie {} double-vote --data-dir {}",
                liar,
                data_dir
            )
            .line()
        ));
    }
    if let Some(node) = ready.nodes.iter().find(|it| voters.contains(&it.node_id)) {
        out.line(format!(
            "\nThe same with grpcurl:\n  grpcurl -cacert {} \\\n    -cert {} \\\n    -key {} \\\n    \
             -d '{{\"tx_id\": \"tx_002\", \"number\": 42}}' {} quorate.v1.VoteService/Submit",
            quoted(&node.cacert),
            quoted(&node.cert),
            quoted(&node.key),
            node.endpoint
        ));
    }
}

fn print_payment_steps(started: &Started, out: Out) {
    let file = started.cluster.layout().invoices();
    let requester = started.node_flag();
    out.line("\nPay a spreadsheet of invoices from another terminal. Each trustee reviews it:");
    suggest(
        out,
        &command!(on ONLY_ACCOUNT, "quorate request --file {} --node {}", file, requester),
    );
    for node in &started.voters {
        suggest(
            out,
            &command!(on ONLY_ACCOUNT, "quorate approve --file {} --node {}", file, node),
        );
    }
    out.line("\nTry to steal. Each trustee's data/policy.toml refuses unknown payees:");
    let theft = command!(
        on ONLY_ACCOUNT,
        "quorate request urgent-1 --pay {} --amount {} --node {}",
        THIEF,
        "50000 USD",
        requester
    );
    suggest(out, &theft);
    out.line("  quorate status urgent-1");
    out.line("\nExport what was paid, and see the balances:");
    out.line("  quorate export -o paid.csv");
    out.line("  quorate addresses");
}

/// Quotes a path for a shell, if it needs quoting.
fn quoted(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_survive_a_shell() {
        assert_eq!(quoted(Path::new("/a/b-1.crt")), "/a/b-1.crt");
        assert_eq!(quoted(Path::new("/a b/it's")), "'/a b/it'\\''s'");
    }
}
