//! The commands for experiments and tests: `dev`, `demo`, `pbft`, `sim` and `test-byzantine`.
//!
//! Trustees run `quorate-node`, which is built without this module. That binary therefore contains
//! neither the liars nor the simulator's fake signatures.

mod byzantine;
mod commands;
mod demo;
mod local;
mod pbft;
mod playground;
mod requests;
mod simulator;
mod waiting;

use clap::Subcommand;

use self::commands::{dev, sim, test_byzantine};
use crate::failure::Outcome;
use crate::output::Out;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Demo(commands::demo::DemoArgs),
    Dev(dev::DevArgs),
    Pbft(pbft::PbftArgs),
    Sim(sim::SimArgs),
    TestByzantine(test_byzantine::TestByzantineArgs),
}

impl Command {
    pub(crate) async fn run(self, out: Out) -> Outcome {
        match self {
            Self::Demo(args) => commands::demo::run(args, out).await,
            Self::Dev(args) => dev::run(args, out).await,
            Self::Pbft(args) => pbft::run(args, out).await,
            Self::Sim(args) => sim::run(args, out).await,
            Self::TestByzantine(args) => test_byzantine::run(args, out).await,
        }
    }
}
