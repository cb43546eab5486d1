//! Groups the commands in `quorate --help` by who uses them, which clap cannot do by itself.

use clap::Command;

/// The headings, each with the names of its commands.
const GROUPS: [(&str, &str); 8] = [
    (
        "Commands for trying Quorate on this machine",
        "demo dev test-byzantine pbft sim",
    ),
    (
        "Commands for people who request and approve payments",
        "request inbox approve decline withdraw cancel status export addresses ui pause resume",
    ),
    (
        "Commands for programs that vote, and their developers",
        "vote watch list trace benchmark",
    ),
    (
        "Commands for auditors",
        "certificate verify audit reputation violations",
    ),
    (
        "Commands for operators who set up or change a cluster",
        "setup config policy rules certs keygen safe dry-run cluster",
    ),
    (
        "Commands for operators who run a node",
        "run gateway people info peers monitor log-level send drain backup gc",
    ),
    (
        "Commands for operators in an incident",
        "doctor chain give-up ban unban restore reconcile",
    ),
    ("Commands for everyone", "completions man version help"),
];

/// Replaces the single list of commands in the help with one list for each group.
pub(crate) fn grouped(root: Command) -> Command {
    // Building adds the command `help`.
    let mut built = root.clone();
    built.build();
    let style = *root.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in GROUPS {
        let commands = names.split(' ').filter_map(|it| built.find_subcommand(it));
        let mut group = Command::new("group")
            .subcommands(
                commands
                    .enumerate()
                    .map(|(at, it)| it.clone().display_order(at)),
            )
            .disable_help_subcommand(true)
            .max_term_width(100)
            .help_template("{subcommands}");
        // A build without the lab has no commands in the first group.
        if group.has_subcommands() {
            template += &format!(
                "{style}{heading}:{style:#}\n{}\n",
                group.render_help().ansi()
            );
        }
    }
    root.help_template(format!(
        "{template}{style}Options:{style:#}\n{{options}}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut root = crate::cli::Cli::command();
        root.build();
        let shown = root.get_subcommands().filter(|it| !it.is_hide_set());
        let mut commands: Vec<_> = shown.map(Command::get_name).collect();
        let groups = GROUPS.iter().skip(usize::from(!cfg!(feature = "lab")));
        let mut listed: Vec<_> = groups.flat_map(|(_, names)| names.split(' ')).collect();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }
}
