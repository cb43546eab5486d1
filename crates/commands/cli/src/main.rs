//! The `quorate` command-line program. It runs a node, calls nodes as a client or an operator, and
//! verifies their proofs offline.
//!
//! `cli` defines the command line, and `commands` has one module for each command. With the feature
//! `lab`, the program also includes the tools for development and testing.
//!
//! This crate must not link a chain's rules or client directly. It reaches them through the
//! registry, and mounts the commands that only one chain has.
// The doc comments of arguments are the help text that clap prints, so <FILE> is not HTML there.
#![allow(rustdoc::invalid_html_tags, rustdoc::broken_intra_doc_links)]

#[cfg(all(test, feature = "lab"))]
mod advice_tests;
mod archive;
mod chains;
mod checklist;
mod cli;
mod commands;
mod doctor;
mod freshness;
mod handover;
mod help;
mod notices;
mod scope;
mod screen;
mod setup_answers;
mod setup_dirs;
mod setup_files;
mod shell;
mod systemd;

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser};
use quorate_console::{
    accounts, args, client, config_file, contexts, failure, files, keys, operator, output, prompt,
    reasons, remote, repeats, rounds, signals, waiting,
};

use crate::failure::{Exit, Failure};

/// Processing votes allocates and frees many small values, which jemalloc does quickly.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let args = remote::node_options_last(std::env::args_os());
    let cli = cli::Cli::try_parse_from(&args).unwrap_or_else(|error| {
        // clap reports --help as an error. Only then is it worth laying out the groups.
        let explained = help::explain(cli::Cli::command(), &args);
        explained.unwrap_or(error).exit()
    });
    let out = output::Out::new(cli.json);
    let scope = cli.scope();
    let done = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|e| Failure::new(Exit::Failed, format!("cannot start: {e}")))
        .and_then(|runtime| {
            let done = runtime.block_on(cli.run(out));
            // A task that is blocked on a terminal or on a DNS lookup must not delay the exit.
            runtime.shutdown_background();
            done.map_err(|failure| scope.explain(failure))
        });
    let code = match done.and_then(|()| output::all_written()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            out.failure(&failure);
            ExitCode::from(failure.exit() as u8)
        }
    };
    quorate_telemetry::log::end();
    code
}
