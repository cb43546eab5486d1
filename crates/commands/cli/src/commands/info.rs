//! `quorate info` shows a node's identity, health and queues.

use clap::Args;
use quorate_invoice::amount::ether;
use quorate_wire::v1::{ChainStatus, InfoRequest, InfoResponse};
use serde_json::json;

use crate::accounts::read_each_as_operator;
use crate::client::Client;
use crate::doctor::headline::tone_of;
use crate::doctor::health::first_line;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::{Out, Tone, ago, clock, clock_ms, pbft_text, short_hex, state_word};
use crate::remote::Target;
use crate::rounds::{Round, each};

const EXAMPLES: &str = "\
Examples:
  quorate info                     the node of the current context
  quorate info --all               every node that you have an operator certificate for
  quorate info --json | jq '.nodes[0].answer.queues'";

/// Show a node's version, rules, health and queues
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InfoArgs {
    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(args: InfoArgs, out: Out) -> Outcome {
    read_each_as_operator(&args.operator, out, async |operator| {
        show(operator, out).await
    })
    .await
}

async fn show(operator: &OperatorArgs, out: Out) -> Outcome {
    let ask = async |target: &Target| Client::connect(target)?.info(InfoRequest {}).await;
    let round = each(operator.targets()?, ask).await;
    out.json_pretty(&json!({ "nodes": round.json("InfoResponse") }));
    match round.answers.as_slice() {
        [(_, Ok(info))] => print(info, out),
        _ => print_all(&round, out),
    }
    round.end("answered")
}

fn print(info: &InfoResponse, out: Out) {
    let now = clock_ms();
    let (how, tone) = how_it_is(info);
    let rules = info.rules.clone().unwrap_or_default();
    let queues = info.queues.unwrap_or_default();
    let ballots = info.ballots.iter().map(|ballots| {
        let (state, _) = state_word(ballots.state());
        format!("{} {state}", ballots.count)
    });
    let ballots: Vec<_> = ballots.collect();
    let standing = info.standing.as_ref();
    let mut rows = vec![
        (
            "standing",
            tone_of(standing),
            first_line(standing).to_owned(),
        ),
        ("node", Tone::Plain, info.node_id.clone()),
        ("state", tone, how),
    ];
    for cause in &info.causes {
        let text = format!("{}: {}. {}", cause.cause, cause.detail, cause.advice);
        rows.push(("cause", Tone::Bad, text));
    }
    for warning in &info.warnings {
        rows.push((
            "warning",
            Tone::Bad,
            format!("{}: {}", warning.cause, warning.detail),
        ));
    }
    let cluster = format!("{}, {}", info.cluster_name, hex::encode(&info.cluster_id));
    let rules = format!(
        "epoch {}, N = {}, t = {}, digest {}",
        rules.epoch,
        rules.total_nodes,
        rules.threshold,
        short_hex(&rules.digest)
    );
    let time = clock(info.server_time_ms);
    let off = i128::from(info.server_time_ms) - i128::from(now);
    let started = ago(info.started_ms, info.server_time_ms);
    let generation = info.generation;
    let expiry = clock(info.certificate_not_after_ms);
    let log = format!("{}, revision {}", info.coordinator, info.board_revision);
    let audit = format!("{}, revision {}", info.audit_store, info.audit_revision);
    let waiting = format!(
        "{} messages, {} requests, {} own votes, {} held votes, {} questions",
        queues.mailbox, queues.requests, queues.own_votes, queues.held_votes, queues.questions
    );
    let facts = [
        ("version", version(info)),
        ("cluster", cluster),
        ("rules", rules),
        ("clock", format!("{time}, {off} ms from this machine's")),
        ("started", format!("{started}, generation {generation}")),
        ("listens at", listens(info)),
        ("certificate", format!("until {expiry}")),
        ("log", log),
        ("audit record", audit),
        ("chain", info.chain.clone()),
        ("ballots", or_dash(&ballots.join(", "))),
        ("waiting", waiting),
        ("logs", or_dash(&info.log_level)),
    ];
    rows.extend(facts.map(|(name, text)| (name, Tone::Plain, text)));
    if let Some(pbft) = &info.pbft {
        let tone = if pbft.active { Tone::Plain } else { Tone::Bad };
        rows.push(("pbft", tone, pbft_text(pbft)));
    }
    if let Some(chain) = &info.chain_status {
        rows.extend(chain_rows(chain));
    }
    out.line(out.pairs(rows));
}

/// The rows that describe a chain.
fn chain_rows(chain: &ChainStatus) -> Vec<(&'static str, Tone, String)> {
    let plain = |name, text| (name, Tone::Plain, text);
    let mut rows = vec![
        plain(
            "blocks",
            format!(
                "{} on chain {}, final up to {}; one block every {} ms, final after {} s",
                chain.latest_block,
                chain.chain_id,
                chain.final_block,
                chain.block_ms,
                chain.finality_ms / 1000
            ),
        ),
        plain(
            "account",
            format!("{}, next nonce {}", chain.account, chain.next_nonce),
        ),
    ];
    let known = [
        ("approves as", &chain.approver),
        ("balance", &chain.balance),
        ("fee", &chain.fee),
    ];
    rows.extend(
        known
            .into_iter()
            .filter(|(_, it)| !it.is_empty())
            .map(|(name, it)| plain(name, it.clone())),
    );
    if let Some(wallet) = &chain.wallet {
        let has = match &*wallet.balance {
            "" => ether(u128::from(wallet.balance_gwei) * 1_000_000_000),
            balance => balance.into(),
        };
        let text = format!(
            "{}, {has}: enough gas for {} payments",
            wallet.address, wallet.payments
        );
        rows.push(plain("gas wallet", text));
    }
    let troubles = chain.troubles.iter();
    rows.extend(troubles.map(|trouble| {
        let text = format!("{}: {}", trouble.trouble, trouble.detail);
        ("trouble", Tone::Bad, text)
    }));
    rows
}

fn print_all(round: &Round<InfoResponse>, out: Out) {
    let headings = [
        "node", "state", "version", "log", "record", "streams", "clock",
    ];
    let mut table = out.table(&headings);
    let now = clock_ms();
    for (name, answer) in &round.answers {
        match answer {
            Err(failure) => {
                table.add_row([out.cell(Tone::Plain, name), out.cell(Tone::Bad, failure)]);
            }
            Ok(info) => {
                let (how, tone) = how_it_is(info);
                let off = i128::from(info.server_time_ms) - i128::from(now);
                let streams = info.queues.map_or(0, |queues| queues.streams);
                table.add_row([
                    out.cell(Tone::Plain, &info.node_id),
                    out.cell(tone, how),
                    out.cell(Tone::Plain, &info.version),
                    out.cell(Tone::Plain, info.board_revision),
                    out.cell(Tone::Plain, info.audit_revision),
                    out.cell(Tone::Plain, streams),
                    out.cell(Tone::Faint, format!("{off} ms")),
                ]);
            }
        }
    }
    out.line(table);
}

/// A short description of the node's health, and its colour.
pub(crate) fn how_it_is(info: &InfoResponse) -> (String, Tone) {
    match (&*info.signing_stopped, info.in_service, info.ready) {
        ("", true, true) => ("in service and ready".into(), Tone::Good),
        ("", true, false) => ("in service, but not ready".into(), Tone::Warn),
        ("", false, _) => ("not in service".into(), Tone::Bad),
        (why, ..) => (format!("not signing: {why}"), Tone::Bad),
    }
}

fn version(info: &InfoResponse) -> String {
    let supports = format!(
        "{}, protocol {} to {}",
        info.version, info.protocol_min, info.protocol_max
    );
    match crate::output::held_back(info) {
        Some(why) => format!("{supports}; {why}"),
        None => supports,
    }
}

fn listens(info: &InfoResponse) -> String {
    match &*info.health_addr {
        "" => info.listen_addr.clone(),
        health => format!("{}, health at http://{health}", info.listen_addr),
    }
}

pub(super) fn or_dash(text: &str) -> String {
    match text {
        "" => "-".into(),
        text => text.into(),
    }
}
