//! `quorate pbft` runs PBFT on its own. It uses the same replica, files and streams as a trustee's
//! node, but it orders plain notes instead of votes.

mod bench;
mod home;
mod network;
mod node;
mod prompt;
mod transcript;

use clap::{Args, Subcommand};
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate pbft network                                     start four nodes on this machine
  quorate pbft network node 2                              open a prompt at node 2
  quorate pbft start -p 8000 -i 0 -n 4                     or start each in its own terminal
  quorate pbft start -p 8001 -i 1 -n 4 -b 127.0.0.1:8000
  quorate pbft keygen                                      generate another seed
  quorate pbft bench --rate 10000

All signing keys are derived from one seed, so these nodes listen only on the loopback interface.
For a real cluster, use `quorate run` with storage.coordinator = \"pbft\".";

/// Try PBFT on this machine, with nodes that agree on the order of text notes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PbftArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one node, with a prompt
    #[command(after_help = EXAMPLES)]
    Start(node::StartArgs),
    /// Start, inspect or stop nodes that run in the background
    #[command(after_help = EXAMPLES)]
    Network(network::NetworkArgs),
    /// Generate a seed for --seed, and show the public keys of its first four nodes
    #[command(after_help = EXAMPLES)]
    Keygen,
    /// Send notes to four new nodes at a fixed rate, and measure throughput and commit latency
    #[command(after_help = EXAMPLES)]
    Bench(bench::BenchArgs),
}

pub(crate) async fn run(args: PbftArgs, out: Out) -> Outcome {
    match args.command {
        Command::Start(args) => node::run(args, out).await,
        Command::Network(args) => network::run(args, out).await,
        Command::Bench(args) => bench::run(args, out).await,
        Command::Keygen => keygen(out),
    }
}

fn keygen(out: Out) -> Outcome {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(Failure::failed)?;
    let keys =
        [0, 1, 2, 3].map(|index| hex::encode(home::key(&seed, index, "node").public_key().bytes));
    out.json_pretty(&json!({ "seed": hex::encode(seed), "public_keys": keys }));
    out.line(format!("seed   {}", hex::encode(seed)));
    keys.iter()
        .enumerate()
        .for_each(|(index, key)| out.line(format!("node{index}  {key}")));
    Ok(())
}
