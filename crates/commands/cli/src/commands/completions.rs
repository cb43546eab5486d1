//! `quorate completions` prints a completion script for a shell.

use clap::Args;
use clap_complete::{Shell, generate};

use crate::failure::Outcome;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate completions bash > /etc/bash_completion.d/quorate
  quorate completions zsh > \"${fpath[1]}/_quorate\"
  quorate completions fish > ~/.config/fish/completions/quorate.fish
  quorate completions powershell >> $PROFILE";

/// Print a completion script for a shell
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CompletionsArgs {
    /// The shell to print the script for
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(args: CompletionsArgs, mut root: clap::Command, out: Out) -> Outcome {
    let mut script = Vec::new();
    generate(args.shell, &mut root, "quorate", &mut script);
    out.raw(&String::from_utf8_lossy(&script));
    Ok(())
}
