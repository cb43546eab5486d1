//! The commands for experiments and tests: `dev`, `demo`, `pbft`, `sim` and `test-byzantine`.
//!
//! Every command that runs a test cluster or lies belongs here. Trustees run the binary
//! `quorate-node`, which must not link this crate, so that it contains neither the liars nor the
//! simulator's fake signatures.
// The doc comments of arguments are the help text that clap prints, so <FILE> is not HTML there.
#![allow(rustdoc::invalid_html_tags, rustdoc::broken_intra_doc_links)]

mod byzantine;
mod commands;
mod demo;
mod history;
mod local;
mod network_line;
mod pbft;
mod playground;
mod requests;
mod simulator;
mod waiting;

use clap::Subcommand;
use quorate_console::{args, client, contexts, failure, files, output, proofs, remote, signals};
use quorate_ui as ui;

use self::commands::{dev, sim, test_byzantine};
pub use self::network_line::hurt_from_line;
use crate::failure::Outcome;
use crate::output::Out;

#[derive(Debug, Subcommand)]
#[allow(
    missing_docs,
    reason = "clap would print a comment here instead of the command's own help"
)]
pub enum Command {
    Demo(commands::demo::DemoArgs),
    Dev(dev::DevArgs),
    Pbft(pbft::PbftArgs),
    Sim(sim::SimArgs),
    TestByzantine(test_byzantine::TestByzantineArgs),
}

impl Command {
    /// Runs the command.
    pub async fn run(self, out: Out) -> Outcome {
        match self {
            Self::Demo(args) => Box::pin(commands::demo::run(args, out)).await,
            Self::Dev(args) => dev::run(args, out).await,
            Self::Pbft(args) => pbft::run(args, out).await,
            Self::Sim(args) => sim::run(args, out).await,
            Self::TestByzantine(args) => test_byzantine::run(args, out).await,
        }
    }
}
