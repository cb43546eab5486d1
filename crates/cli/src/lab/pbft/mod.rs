//! `quorate pbft`: PBFT by itself. The replica, its files and its streams are a trustee's; there
//! are no ballots, only notes.

mod bench;
mod home;
mod network;
mod node;
mod prompt;

use clap::{Args, Subcommand};
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate pbft network                                     four nodes on this machine
  quorate pbft network node 2                              a prompt at one of them
  quorate pbft start -p 8000 -i 0 -n 4                     or each by hand, in four terminals
  quorate pbft start -p 8001 -i 1 -n 4 -b 127.0.0.1:8000
  quorate pbft keygen                                      another seed
  quorate pbft bench --rate 10000

All keys follow from one seed, so these nodes listen on loopback only. A real cluster runs
`quorate run` with storage.coordinator = \"pbft\".";

/// Try PBFT on this machine: nodes that agree on the order of notes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PbftArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one node, with a prompt
    #[command(after_help = EXAMPLES)]
    Start(node::StartArgs),
    /// Start, look at or stop nodes in the background
    #[command(after_help = EXAMPLES)]
    Network(network::NetworkArgs),
    /// Make a seed for --seed, and show the public keys of its first four nodes
    #[command(after_help = EXAMPLES)]
    Keygen,
    /// Send notes to four new nodes at a fixed rate, and measure until they are in the log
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
