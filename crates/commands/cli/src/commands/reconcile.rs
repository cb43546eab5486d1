//! `quorate reconcile` compares a stopped node's copy of the replicated log with the store, the
//! audit record and the chain. It restores what the store has lost, or moves the node to the
//! store's branch after a fork, so that the node can sign again after `STORE_ROLLBACK`.

use std::collections::BTreeSet;

use clap::Args;
use quorate_console::configs::ConfigFlags;
use quorate_node::offline::audit::ChainCheck;
use quorate_node::offline::reconcile::{
    Fate, Lost, Options, ReconcileError, Reconciliation, Reserved, reconcile,
};
use quorate_node::{Config, StartError};
use quorate_protocol::ballot::state_name;
use serde_json::{Value, json};

use super::audit;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, Tone};

const EXAMPLES: &str = "\
Examples:
  quorate reconcile --config node1.toml --dry-run
  quorate reconcile --config node1.toml

Use this command when the replicated log has forked and neither branch is held by t nodes. That
happens when the store was restored from an older copy and a node then wrote to it.
  1. Stop all nodes, and back up the nodes and the stores.
  2. Run the command with --dry-run for each node, and read the conflicts that it lists.
  3. Choose the right branch together. It is the one that explains every payment on the chain.
  4. If the store holds another branch, replace it. See \"Resolve a fork\" in docs/recover/data.md.
  5. Run the command without --dry-run for each node on the right branch.
  6. Run it with --accept-loss for each other node.
  7. Start the nodes.

The command compares the node's copy of the log with the store, the audit store and the chain.
If the store has only lost entries at its end, the command restores them, as running nodes do
automatically. The exit code is 1 if the node must not sign yet, or if the comparison finds a
difference.";

/// Shows this many lost entries; --json has them all.
const SHOWN: usize = 20;

/// Compare a node's replicated log with the stores and the chain after STORE_ROLLBACK, and restore
/// lost entries
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ReconcileArgs {
    #[command(flatten)]
    config: ConfigFlags,

    /// Change nothing, and show what would happen
    #[arg(long)]
    dry_run: bool,

    /// Give up this node's branch of the log and take the store's branch, although they conflict.
    /// Read the conflicts first, because a payment in the lost branch may still be made
    #[arg(long)]
    accept_loss: bool,
}

pub(crate) async fn run(args: ReconcileArgs, out: Out) -> Outcome {
    let config = Config::load(Some(&args.config.only(out)?), &[]).map_err(Failure::bad_config)?;
    let options = Options {
        dry_run: args.dry_run,
        accept_loss: args.accept_loss,
    };
    let done = reconcile(config, options)
        .await
        .map_err(|error| not_done(&error))?;
    out.json_pretty(&as_json(&done, args.dry_run));
    tell_log(&done, args.dry_run, out);
    tell_record(&done, out);
    tell_chain(&done.reserved, done.unexplained.as_ref(), out);
    verdict(&done, options, out)
}

fn tell_log(done: &Reconciliation, dry_run: bool, out: Out) {
    let Reconciliation {
        seen,
        kept,
        found,
        same,
        ..
    } = done;
    out.line(format!(
        "log     the store is at revision {found}; this node has seen {seen} and kept {kept}; \
         they agree up to {same}"
    ));
    let would = if dry_run { "would be " } else { "" };
    for lost in done.lost.iter().take(SHOWN) {
        let Lost { revision, what, .. } = lost;
        let fate = match &lost.fate {
            Fate::PutBack => format!("{would}restored"),
            Fate::Needless => {
                "not needed, because the store's log has the same effect without it".to_owned()
            }
            Fate::Refused(why) => out.paint(Tone::Bad, format!("{would}refused: {why}")),
        };
        out.line(format!("        {revision:>8}  {what}: {fate}"));
    }
    if done.lost.len() > SHOWN {
        let more = done.lost.len() - SHOWN;
        out.line(format!("        and {more} more (--json lists them all)"));
    }
    if done.others > 0 {
        let others = done.others;
        out.line(format!(
            "        the store has {others} other entries where this node had applied different \
             ones"
        ));
    }
    for conflict in &done.conflicts {
        let word = out.paint(Tone::Bad, "conflict");
        out.line(format!("        {word}  {conflict}"));
    }
}

fn tell_record(done: &Reconciliation, out: Out) {
    match &done.audit {
        Ok(revision) => out.line(format!("audit   revision {revision}")),
        Err(why) => out.line(format!("audit   not compared: {why}")),
    }
    for finding in &done.audit_findings {
        out.line(format!("        {}", audit::told(finding, out)));
    }
}

/// Prints how the chain compares with the reservations in the replicated log.
pub(crate) fn tell_chain(reserved: &[Reserved], unexplained: Option<&String>, out: Out) {
    let count = reserved.len();
    let odd: Vec<_> = reserved
        .iter()
        .filter(|r| !r.fits && r.is_compared)
        .collect();
    let skipped: Vec<_> = reserved.iter().filter(|r| !r.is_compared).collect();
    out.line(format!(
        "chain   {count} reservations, of which {} match the replicated log",
        count - odd.len() - skipped.len()
    ));
    for why in BTreeSet::from_iter(skipped.iter().map(|it| &it.shows)) {
        let count = skipped.iter().filter(|it| it.shows == *why).count();
        out.line(format!("        {count} of them: {why}"));
    }
    for Reserved {
        tx_id,
        state,
        nonce,
        shows,
        ..
    } in odd
    {
        let word = out.paint(Tone::Bad, "differs");
        let state = state_name(*state);
        out.line(format!(
            "        {word}  {tx_id}, {state}, nonce {nonce}: the chain shows {shows}"
        ));
    }
    if let Some(unexplained) = unexplained {
        let word = out.paint(Tone::Bad, "unexplained");
        out.line(format!("        {word}  {unexplained}"));
    }
}

fn verdict(done: &Reconciliation, options: Options, out: Out) -> Outcome {
    if !done.may_sign {
        let why = match (done.conflicts.is_empty(), done.seen > done.kept) {
            (false, _) => {
                "the replicated log in the store contradicts entries that this node has already \
                 applied"
            }
            (true, true) => "the store has lost entries, and this node has no copy of them",
            (true, false) => "some lost entries could not be restored",
        };
        return Err(
            Failure::failed(format!("this node must not sign: {why}")).hint(
                "restore a newer copy of the store if you have one. Otherwise reconcile the other \
             nodes first, because one of them may have kept more entries. Use --accept-loss only \
             if neither helps, and read the conflicts first: a payment in the lost branch may \
             still be made",
            ),
        );
    }
    let odd = !done.audit_findings.is_empty()
        || done.unexplained.is_some()
        || done.reserved.iter().any(|it| !it.fits && it.is_compared);
    if !odd && done.reserved.iter().any(|it| !it.fits) {
        let why = "some payments could not be compared with the chain (see the lines above)";
        return Err(Failure::failed(why).hint("repeat the command when the endpoint answers"));
    }
    if odd {
        return Err(Failure::failed(
            "the audit store or the chain does not match the replicated log (see the lines above)",
        )
        .hint(
            "find the cause of the difference before you start the node. If the chain has undone \
             final blocks, the difference is expected, and the started nodes send those payments \
             again. The replicated log itself does not prevent the node from signing",
        ));
    }
    if done.audit.is_err() && !is_of_what_was_lost(done, options) {
        return Err(Failure::failed(
            "the audit store could not be compared with the replicated log (see the lines above)",
        )
        .hint(
            "check that the database is running, reconcile the other nodes, which may have kept \
             more entries, and then repeat this command. The replicated log itself does not \
             prevent the node from signing",
        ));
    }
    let may = out.paint(Tone::Good, if options.dry_run { "could" } else { "may" });
    out.line(format!(
        "this node {may} sign again. Start it after all nodes have been reconciled"
    ));
    Ok(())
}

/// Whether the audit store is expected to differ from the log, because it contains entries that
/// were given up or that a dry run has not restored.
fn is_of_what_was_lost(done: &Reconciliation, options: Options) -> bool {
    options.accept_loss || !done.is_whole() || (options.dry_run && !done.lost.is_empty())
}

fn as_json(done: &Reconciliation, dry_run: bool) -> Value {
    let lost = done.lost.iter().map(|lost| {
        let (fate, why) = match &lost.fate {
            Fate::PutBack => ("put_back", None),
            Fate::Needless => ("needless", None),
            Fate::Refused(why) => ("refused", Some(why)),
        };
        json!({
            "revision": lost.revision,
            "time_ms": lost.time_ms,
            "what": lost.what,
            "fate": fate,
            "why": why,
        })
    });
    json!({
        "dry_run": dry_run,
        "may_sign": done.may_sign,
        "seen": done.seen,
        "kept": done.kept,
        "found": done.found,
        "same": done.same,
        "others": done.others,
        "lost": lost.collect::<Vec<_>>(),
        "conflicts": done.conflicts,
        "audit_revision": done.audit.as_ref().ok(),
        "audit_error": done.audit.as_ref().err(),
        "audit_findings": audit::findings_json(&done.audit_findings),
        "reserved": reserved_json(&done.reserved),
        "unexplained": done.unexplained,
    })
}

fn reserved_json(reserved: &[Reserved]) -> Value {
    let reserved = reserved.iter().map(|reserved| {
        json!({
            "tx_id": reserved.tx_id.to_string(),
            "state": state_name(reserved.state),
            "nonce": reserved.nonce,
            "chain": reserved.shows,
            "fits": reserved.fits,
            "compared": reserved.is_compared,
        })
    });
    reserved.collect()
}

/// The result of the chain check of `audit verify`, as JSON.
pub(crate) fn chain_json(chain: &ChainCheck) -> Value {
    json!({
        "reserved": reserved_json(&chain.reserved),
        "unexplained": chain.unexplained,
    })
}

fn not_done(error: &ReconcileError) -> Failure {
    match error {
        ReconcileError::Open(StartError::Rules { .. }) => Failure::usage(error),
        ReconcileError::Open(StartError::Journal(_)) => Failure::failed(error)
            .hint("stop the node first, because a running node cannot be reconciled"),
        ReconcileError::Open(StartError::Log(error)) if error.is_passing() => {
            Failure::new(Exit::Unavailable, error)
                .hint("check that the store is running. It is safe to repeat the command")
        }
        ReconcileError::PutBack(_) => Failure::new(Exit::Unavailable, error).hint(
            "repeat the command. That is safe, because entries that were already restored \
                 are not written twice",
        ),
        other => Failure::failed(other),
    }
}
