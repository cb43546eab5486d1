//! Plans the daily backups.

use std::path::{Path, PathBuf};

use quorate_console::configs;
use quorate_crypto::file;

use super::plan::{Plan, edited};
use super::{Accepted, Wishes};
use crate::archive::age;
use crate::archive::gather::whole;
use crate::commands::backup::recipient;
use crate::config_file;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::setup_answers::{BACKUP_KEY, BACKUP_SCHEDULE, Topic};

const SYSTEM_BACKUP_DIR: &str = "/var/backups/quorate";
const SCHEDULE: &str = "# A week of scheduled backups is kept in this directory.\n[backup]\n";

pub(super) fn plan(plan: &mut Plan, wishes: &Wishes, accounts: &[Accepted]) -> Outcome {
    let key = plan.wanted(Topic::Backups, wishes.backup_key.as_deref());
    if let Some(key) = key {
        plan_key(plan, key)?;
    }
    if plan.answers.backup_key.is_none() {
        return match wishes.backup_dir {
            Some(_) => Err(Failure::usage("--backup-dir needs --backup-key")),
            None => Ok(()),
        };
    }
    let is_given = key.is_some() || wishes.backup_dir.is_some();
    if is_given {
        let dir = wishes.backup_dir.as_deref();
        let dir = dir.map(|dir| checked_dir(dir, accounts)).transpose()?;
        plan_dir(plan, dir)?;
    } else if !plan.home.file(BACKUP_SCHEDULE).exists() {
        return Ok(());
    }
    // An operator's own interval stays, because it describes the job that the operator runs.
    const INTERVAL: &str = "node.backup_interval_hours";
    for account in accounts {
        if config_file::get(&account.home.config(), INTERVAL).is_none() {
            let flag = is_given.then_some("--backup-key");
            plan.set(
                std::slice::from_ref(account),
                flag,
                &(INTERVAL.into(), 24.into()),
                None,
            )?;
        }
    }
    Ok(())
}

/// Tries the key, so that a typing error does not show only when the first backup fails.
pub(super) fn check_key(key: &str) -> Outcome {
    if key.contains("AGE-SECRET-KEY") {
        return Err(Failure::usage("--backup-key was given a private key")
            .hint("give the public key, which `age-keygen -y FILE` prints"));
    }
    let key = recipient(key).map_err(|why| Failure::usage(format!("--backup-key: {why}")))?;
    let sealed = tempfile::tempfile().map_err(Failure::failed)?;
    age::encrypt(&[key], sealed, |pipe| Ok(pipe.flush()?))
        .map_err(|why| Failure::usage(format!("--backup-key: {why:#}")))
}

fn plan_key(plan: &mut Plan, key: &str) -> Outcome {
    check_key(key)?;
    let path = plan.home.file(BACKUP_KEY);
    let present = files::read_text(&path).unwrap_or_default();
    let is_there = present.lines().any(|line| line.trim() == key);
    let is_own =
        present.trim().is_empty() || Some(present.trim()) == plan.earlier.backup_key.as_deref();
    if !is_there && !is_own {
        return Err(edited(path.display(), "--backup-key"));
    }
    if !is_there {
        let what = format!("the key to which backups are encrypted, {key}");
        plan.write(path, &what, format!("{key}\n").as_bytes(), file::PUBLIC);
    }
    plan.answers.backup_key = Some(key.to_owned());
    Ok(())
}

/// Refuses a directory in which the first backup would fail, or where nobody would look for it.
fn checked_dir(given: &Path, accounts: &[Accepted]) -> Outcome<PathBuf> {
    let invalid = |why: &str| Failure::usage(format!("--backup-dir {}: {why}", given.display()));
    if given.starts_with("~") {
        return Err(invalid(
            "your shell has not replaced the ~, so give the whole path",
        ));
    }
    let dir = whole(given);
    if let Some(found) = dir.ancestors().find(|path| path.exists())
        && !found.is_dir()
    {
        return Err(invalid(&format!("{} is not a directory", found.display())));
    }
    for account in accounts {
        let home = &account.home;
        let data_dir = home.setting("node.data_dir").map(|name| home.file(&name));
        if dir.starts_with(data_dir.unwrap_or_else(|| home.default_data_dir())) {
            return Err(invalid(
                "it is in a node's data directory, so the backups would be lost with the data",
            ));
        }
    }
    Ok(dir)
}

fn plan_dir(plan: &mut Plan, given: Option<PathBuf>) -> Outcome {
    let path = plan.home.file(BACKUP_SCHEDULE);
    let present = configs::setting(&path, "backup.dir").filter(|dir| !dir.trim().is_empty());
    let present = present.map(PathBuf::from);
    let dir = match given {
        Some(given) => given,
        None if present.is_some() => return Ok(()),
        None if plan.home.is_system() => SYSTEM_BACKUP_DIR.into(),
        None => plan.home.file("backups"),
    };
    if present.as_ref().is_some_and(|present| *present != dir) && present != plan.earlier.backup_dir
    {
        return Err(edited(
            format!("backup.dir in {}", path.display()),
            "--backup-dir",
        ));
    }
    let text = files::read_text(&path).unwrap_or(SCHEDULE.into());
    let text = config_file::edited(&path, &text, &[config_file::path("backup.dir", &dir)])?;
    let what = format!(
        "a daily backup into {}, which keeps a week of them",
        dir.display()
    );
    plan.write(path, &what, text.as_bytes(), file::PUBLIC);
    plan.answers.backup_dir = Some(dir);
    Ok(())
}
