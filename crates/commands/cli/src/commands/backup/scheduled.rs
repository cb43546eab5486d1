//! `quorate backup --scheduled` makes the daily backup, and deletes old ones.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_console::configs::{self, ConfigFlags};
use quorate_crypto::file;
use quorate_protocol::command;

use super::{BackupArgs, make, recipient};
use crate::archive::INCOMPLETE;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, clock_ms};
use crate::setup_answers::{BACKUP_KEY, BACKUP_SCHEDULE};
use crate::setup_dirs::{Home, founder_dir};

/// A backup is deleted only if it is this old, and also not among the newest [`LEAST_KEPT`]. Neither
/// a wrong clock nor many backups on one day can then remove the history.
const KEPT_MS: u64 = 7 * 86_400_000;
const LEAST_KEPT: usize = 7;

/// A failed backup is tried again every hour, and each try saves what it could read.
const FAILED_KEPT: usize = 2;

pub(super) fn run(args: &BackupArgs, out: Out) -> Outcome {
    let config = args.which.path()?;
    files::read(&config)?;
    let home = Home::beside(&config);
    let dir = scheduled_dir(&home)?;
    file::create_private_dir(&dir).map_err(Failure::failed)?;
    let backup = BackupArgs {
        dir: None,
        scheduled: false,
        encrypt_to: recipients(&home.file(BACKUP_KEY))?,
        include: Vec::from_iter(founder_dir(&config)),
        all_accounts: false,
        which: ConfigFlags {
            config: Some(config),
            account: None,
        },
    };
    // Several trustees can share a directory, and each deletes only its own files.
    let prefix = format!(
        "{}-{:.8}-",
        home.setting("node.node_id").unwrap_or_default(),
        home.setting("consensus.cluster_id").unwrap_or_default()
    );
    let now_ms = clock_ms();
    let made = make(&backup, &dir.join(name(&prefix, now_ms)), out);
    let mut names = Vec::from_iter(
        fs::read_dir(&dir)
            .into_iter()
            .flatten()
            .flatten()
            .flat_map(|entry| entry.file_name().into_string()),
    );
    names.sort();
    // Failed backups must not fill the disk, but only a good one makes an older good one needless.
    let failed = newest_first(&names, &prefix, INCOMPLETE);
    let mut old = Vec::from_iter(failed.skip(FAILED_KEPT));
    if made.is_ok() {
        old.extend(outdated(&names, &prefix, now_ms));
    }
    for path in old.iter().map(|name| dir.join(name)) {
        match fs::remove_file(&path) {
            Ok(()) => out.line(format!("deleted   {}", path.display())),
            Err(why) => out.note(format!("warning: cannot delete {}: {why}", path.display())),
        }
    }
    made
}

/// The directory that the schedule names.
fn scheduled_dir(home: &Home) -> Outcome<PathBuf> {
    let schedule = home.file(BACKUP_SCHEDULE);
    let name = schedule.display();
    if schedule.exists() {
        toml::from_str::<toml::Table>(&files::read_text(&schedule)?)
            .map_err(|why| Failure::usage(format!("{name} is not valid: {why}")))?;
    }
    match configs::setting(&schedule, "backup.dir") {
        Some(dir) if !dir.trim().is_empty() => Ok(home.file(&dir)),
        _ => Err(
            Failure::usage(format!("{name} does not set backup.dir")).hint(format!(
                "schedule the backups with {}",
                command!(
                    "quorate setup configure --backup-key KEY --dir {}",
                    home.dir_flag()
                )
            )),
        ),
    }
}

/// The public keys in a file, which has one on each line.
fn recipients(path: &Path) -> Outcome<Vec<String>> {
    let text = files::read_text(path)?;
    let lines = text.lines().map(str::trim);
    let keys = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let invalid = |why| Failure::usage(format!("{}: {why}", path.display()));
    let keys = keys
        .map(recipient)
        .collect::<Result<Vec<_>, _>>()
        .map_err(invalid)?;
    match keys.is_empty() {
        true => Err(invalid("it has no public key")),
        false => Ok(keys),
    }
}

/// The names sort by their times.
fn name(prefix: &str, at_ms: u64) -> String {
    let time = quorate_date::Style::Iso.format(at_ms).unwrap_or_default();
    format!("{prefix}{}.age", time.replace(':', ""))
}

/// Those of the sorted names that are this trustee's backups with this extension.
fn newest_first<'a>(
    names: &'a [String],
    prefix: &'a str,
    extension: &'a str,
) -> impl Iterator<Item = &'a String> {
    let is_time =
        |text: &str| text.ends_with('Z') && text.starts_with(|c: char| c.is_ascii_digit());
    names.iter().rev().filter(move |name| {
        let rest = name
            .strip_prefix(prefix)
            .and_then(|rest| rest.split_once(".age"));
        rest.is_some_and(|(time, _)| is_time(time))
            && Path::new(name)
                .extension()
                .is_some_and(|found| found == extension)
    })
}

/// The good backups that may be deleted.
fn outdated<'a>(
    names: &'a [String],
    prefix: &'a str,
    now_ms: u64,
) -> impl Iterator<Item = &'a String> {
    let limit = name(prefix, now_ms.saturating_sub(KEPT_MS));
    // A backup from a time when the clock was ahead must not take the place of a recent one.
    let now = name(prefix, now_ms);
    let past = newest_first(names, prefix, "age").filter(move |name| **name <= now);
    let older = past.skip(LEAST_KEPT);
    older.filter(move |name| **name < limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;
    const NOW_MS: u64 = 1_800_000_000_000;

    fn deleted(ages_ms: impl Iterator<Item = u64>) -> usize {
        let mut names = Vec::from_iter(ages_ms.map(|age_ms| name("bob-1-", NOW_MS - age_ms)));
        names.extend([
            name("ann-1-", 0),
            name("bob-1-", NOW_MS + 400 * DAY_MS),
            name("bob-1-", 0) + ".incomplete",
            name("bob-1-", 0) + ".copy",
            "bob-1-.keep.age".into(),
        ]);
        names.sort();
        outdated(&names, "bob-1-", NOW_MS).count()
    }

    #[test]
    fn a_week_and_seven_backups_are_kept_and_so_is_every_other_file() {
        assert_eq!(deleted((0..10).map(|days| days * DAY_MS)), 2);
        assert_eq!(deleted((0..30).map(|minutes| minutes * 60_000)), 0);
        assert_eq!(deleted((100..108).map(|days| days * DAY_MS)), 1);
    }
}
