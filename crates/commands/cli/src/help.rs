//! Lays out the help of `quorate` itself. `-h` shows the everyday commands on one screen, and
//! `--help` groups all commands by who uses them, which clap cannot do by itself.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

const EVERYDAY: &str = "request inbox approve decline status export addresses ui doctor";

const MORE: &str = "\
`quorate --help` lists all commands, including those that set up a cluster.
`quorate COMMAND --help` explains one command, with examples.";

/// Each line names a group of readers and their commands.
const GROUPS: &str = "\
people who request and approve payments: \
    request inbox approve decline withdraw cancel status export addresses ui pause resume
operators who set up or change a cluster: \
    setup config policy rules certs keygen safe dry-run cluster
operators who run a node: run gateway people info peers monitor log-level send drain backup gc
operators in an incident: doctor chain give-up ban unban restore reconcile
auditors: certificate verify audit reputation violations
programs that vote, and their developers: vote watch list trace benchmark
everyone: completions man version help
trying Quorate on this machine: demo dev test-byzantine pbft sim";

/// Returns the help or the error to print for a command line that runs no command.
pub(crate) fn explain(root: Command, args: &[OsString]) -> Option<clap::Error> {
    let all = args.iter().any(|it| it == "--help" || it == "help");
    let template = template(root.clone(), all);
    let root = root.help_template(template);
    let mut error = root.try_get_matches_from(args).err()?;
    // clap suggests only commands with a similar spelling, which here are `ban` and `cancel`.
    let unknown = error.get(ContextKind::InvalidSubcommand);
    if unknown.is_some_and(|it| it.to_string().starts_with("balance")) {
        let meant = ContextValue::String("quorate addresses".into());
        error.insert(ContextKind::SuggestedSubcommand, meant);
    }
    Some(error)
}

fn template(mut root: Command, all: bool) -> String {
    // Building adds the command `help`.
    root.build();
    let style = *root.get_styles().get_header();
    let part = Command::new("part").max_term_width(if all { 100 } else { 80 });
    let list = |heading: &str, names: &str| {
        let commands = names.split(' ').filter_map(|it| root.find_subcommand(it));
        let commands = (commands.enumerate()).map(|(at, it)| it.clone().display_order(at));
        let group = part.clone().disable_help_subcommand(true);
        let mut group = group.subcommands(commands).help_template("{subcommands}");
        let rows = group.render_help();
        // A build without the lab has no commands in the last group.
        (group.has_subcommands()).then(|| format!("{style}{heading}:{style:#}\n{}\n", rows.ansi()))
    };
    let body = if all {
        let groups = GROUPS.lines().filter_map(|it| it.split_once(": "));
        let lists = groups.filter_map(|(who, names)| list(&format!("Commands for {who}"), names));
        lists.collect::<String>() + &format!("{style}Options:{style:#}\n{{options}}{{after-help}}")
    } else {
        list("Everyday commands", EVERYDAY).unwrap_or_default() + MORE
    };
    let about = root.get_about().cloned().unwrap_or_default();
    let about = part.about(about).help_template("{about}").render_help();
    format!("{about}\n{{usage-heading}} {{usage}}\n\n{body}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn built() -> Command {
        let mut root = crate::cli::Cli::command();
        root.build();
        root
    }

    fn groups() -> impl DoubleEndedIterator<Item = (&'static str, &'static str)> {
        GROUPS.lines().map(|it| it.split_once(": ").unwrap())
    }

    fn names_below(command: &Command) -> Vec<&str> {
        let shown = command.get_subcommands().filter(|it| !it.is_hide_set());
        shown.map(Command::get_name).collect()
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = built();
        let mut commands = names_below(&root);
        let groups = groups().rev().skip(usize::from(!cfg!(feature = "lab")));
        let mut listed: Vec<_> = groups.flat_map(|(_, names)| names.split(' ')).collect();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }

    #[test]
    fn a_build_without_the_lab_shows_all_everyday_commands_and_no_empty_group() {
        let (heading, lab) = groups().next_back().unwrap();
        let root = crate::cli::Cli::command();
        let kept = root.get_subcommands();
        let kept = kept.filter(|it| !lab.split(' ').any(|name| name == it.get_name()));
        let node = Command::new("quorate-node").subcommands(kept.cloned());
        assert!(!template(node.clone(), true).contains(heading));
        for name in EVERYDAY.split(' ') {
            assert!(node.find_subcommand(name).is_some(), "{name}");
        }
    }

    #[cfg(feature = "lab")]
    #[test]
    fn the_manual_lists_every_command() {
        let root = built();
        let row = |name: &str| {
            let command = root.find_subcommand(name).unwrap();
            let mut below = names_below(command);
            below.retain(|it| *it != "help");
            let below = match below.is_empty() {
                true => String::new(),
                false => format!(" (`{}`)", below.join("`, `")),
            };
            format!("| `{name}`{below} | {}. |\n", command.get_about().unwrap())
        };
        let headings: Vec<_> = groups().map(|(who, _)| format!("For {who}")).collect();
        let tables = groups().map(|(_, names)| {
            let rows = names.split(' ').filter(|it| *it != "help").map(row);
            "| Command | Purpose |\n|---|---|\n".to_owned() + &rows.collect::<String>()
        });
        let tables: Vec<_> = headings.iter().map(String::as_str).zip(tables).collect();
        quorate_testkit::manual::check_tables("docs/reference/commands.md", &tables).unwrap();
    }
}
