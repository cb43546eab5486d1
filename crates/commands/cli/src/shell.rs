//! Writes the command lines that several commands advise.

use std::path::Path;

use quorate_protocol::advice::{Command, shell_word};
use quorate_protocol::command;

use crate::output::clock_ms;
use crate::setup_answers::BACKUP_SCHEDULE;
use crate::setup_dirs::{Home, founder_dir};

/// Starts the nodes of these configurations, with systemd if they are where the package keeps them.
pub(crate) fn start<'a>(configs: impl Iterator<Item = &'a Path>) -> String {
    let command = |config: &Path| {
        if config == Path::new("/etc/quorate/config.toml")
            || config.starts_with("/etc/quorate/accounts")
        {
            "`systemctl enable --now quorate.target`".to_owned()
        } else {
            command!("quorate run --config {}", config).to_string()
        }
    };
    let mut all = Vec::from_iter(configs.map(command));
    all.dedup();
    all.join(" and ")
}

/// Accepts a cluster file. All accounts share the cluster CA's certificate, which lies in the
/// trustee's directory.
pub(crate) fn accept(cluster_ca: &Path) -> Command {
    let home = Home::beside(&crate::files::absolute(cluster_ca));
    command!("quorate setup accept FILE --dir {}", home.dir_flag())
}

/// Backs up a whole trustee to a new file. The line creates a key only if there is none.
pub(crate) fn backup(config: &Path) -> String {
    if config.with_file_name(BACKUP_SCHEDULE).exists() {
        return command!("quorate backup --scheduled --config {}", config)
            .line()
            .to_owned();
    }
    // The manual's daily backup reads this file too.
    let public = config.with_file_name("backup.pub");
    let key = shell_word(&public.to_string_lossy());
    let derive = format!("age-keygen -y backup.key > {key} && ");
    let first = match public.metadata().is_ok_and(|it| it.len() > 0) {
        true => String::new(),
        false if Path::new("backup.key").exists() => derive,
        false => format!("age-keygen -o backup.key && {derive}"),
    };
    let time = quorate_date::Style::Iso.format(clock_ms());
    let file = format!("backup-{}.age", time.unwrap_or_default().replace(':', ""));
    let backup = command!("quorate backup {} --config {}", file, config);
    // The key may not exist before this line runs, so the shell has to read it, which a template
    // cannot express. `--include` is valid only together with that key.
    let founder =
        founder_dir(config).map(|dir| format!(" --include {}", shell_word(&dir.to_string_lossy())));
    format!(
        "{first}{}{} --encrypt-to \"$(cat {key})\"",
        backup.line(),
        founder.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use clap::Parser as _;

    use crate::cli::Cli;

    #[test]
    fn accepting_names_any_directory_but_the_default() {
        let accept = |ca: &str| super::accept(std::path::Path::new(ca));
        assert!(accept("/srv/own/ca.crt").line().contains("--dir /srv/own"));
        assert!(accept("/etc/quorate/ca.crt").line().ends_with("FILE"));
    }

    #[test]
    fn the_advised_backup_runs_in_a_directory_that_needs_quotes() {
        let dir = tempfile::TempDir::with_prefix("Bob's $files ").unwrap();
        let config = dir.path().join("config.toml");
        std::fs::write(dir.path().join("backup.pub"), "age1key\n").unwrap();
        // The function replaces `cat`, so that the test needs no program but the shell.
        let script = format!(
            r#"cat() {{ read -r key <"$1"; echo "$key"; }}; printf '%s\n' {}"#,
            super::backup(&config)
        );
        let output = Command::new("/bin/sh")
            .args(["-c", &script])
            .output()
            .unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        let words = Vec::from_iter(printed.lines());
        assert_eq!(
            words[3..],
            [
                "--config",
                config.to_str().unwrap(),
                "--encrypt-to",
                "age1key"
            ]
        );
        Cli::try_parse_from(words).unwrap();
    }
}
