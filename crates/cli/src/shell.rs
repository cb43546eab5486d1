//! Writes the command lines that several commands advise.

use std::path::Path;

use crate::output::clock_ms;
use crate::setup_dirs::founder_dir;

/// Quotes a value for a shell, if necessary.
pub(crate) fn word(text: impl AsRef<Path>) -> String {
    let text = text.as_ref().display().to_string();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/=".contains(c);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

/// Starts the nodes of these configurations, with systemd if they are where the package keeps them.
pub(crate) fn start<'a>(configs: impl Iterator<Item = &'a Path>) -> String {
    let command = |it: &Path| match it == Path::new("/etc/quorate/config.toml")
        || it.starts_with("/etc/quorate/accounts")
    {
        true => "`systemctl enable --now quorate.target`".to_owned(),
        false => format!("`quorate run --config {}`", word(it)),
    };
    let mut all = Vec::from_iter(configs.map(command));
    all.dedup();
    all.join(" and ")
}

/// Backs up a whole trustee to a new file. The line creates a key only if there is none.
pub(crate) fn backup(config: &Path) -> String {
    // The manual's daily backup reads this file too.
    let public = config.with_file_name("backup.pub");
    let key = word(&public);
    let derive = format!("age-keygen -y backup.key > {key} && ");
    let first = match public.metadata().is_ok_and(|it| it.len() > 0) {
        true => String::new(),
        false if Path::new("backup.key").exists() => derive,
        false => format!("age-keygen -o backup.key && {derive}"),
    };
    let founder = founder_dir(config).map(|it| format!(" --include {}", word(it)));
    let time = quorate_date::Style::Iso.format(clock_ms());
    format!(
        "{first}quorate backup --config {}{} --encrypt-to \"$(cat {key})\" backup-{}.age",
        word(config),
        founder.unwrap_or_default(),
        time.unwrap_or_default().replace(':', "")
    )
}
