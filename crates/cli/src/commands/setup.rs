//! `quorate setup` takes independent trustees from nothing to a configured cluster.
//!
//! | step | who | reads | writes |
//! |---|---|---|---|
//! | `invite` | the founder | | the invitation |
//! | `join` | each trustee | the invitation | its enrolment |
//! | `finish` | the founder | all enrolments | the cluster file |
//! | `accept` | each trustee | the cluster file | |
//!
//! Nobody has to trust the founder. Each trustee checks that the rules have the invitation's terms
//! and its own keys, and that all trustees have the same cluster id.

mod accept;
mod account;
mod finish;
mod home;
mod invite;
mod join;

use clap::{Args, Subcommand};

use crate::failure::Outcome;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples, in the order in which you set up a cluster:
  quorate setup invite                          the founder
  quorate setup join treasury.invitation        each trustee, including the founder
  quorate setup finish *.enrolment              the founder
  quorate setup accept treasury.cluster         each trustee

To add an account on another chain, the founder begins again with:
  quorate setup invite --account bitcoin

In a terminal, each command asks for what its flags do not say. Each command is safe to repeat.
The files that you send to each other contain no secrets.";

/// Set up a cluster of independent trustees, or add a trustee or an account to it
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SetupArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Invite(Box<invite::InviteArgs>),
    Join(Box<join::JoinArgs>),
    Finish(finish::FinishArgs),
    Accept(accept::AcceptArgs),
}

pub(crate) async fn run(args: SetupArgs, out: Out) -> Outcome {
    match args.command {
        Command::Invite(args) => invite::run(*args, out).await,
        Command::Join(args) => join::run(*args, out).await,
        Command::Finish(args) => finish::run(args, out),
        Command::Accept(args) => accept::run(args, out),
    }
}
