//! Finds out whether a scheduled backup is overdue, from the time that `quorate backup` records.

use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::conditions::{Condition, Finding};
use crate::shared::clock::millis;
use crate::shared::human;

/// The age at which a backup is overdue. The margin is for a job that starts late or runs long.
pub fn overdue_after(interval: Duration) -> Duration {
    interval + interval / 4
}

/// When this account was last saved, in milliseconds since the Unix epoch.
///
/// # Errors
/// Says why the record cannot be read.
pub fn last_backup_ms(data_dir: &Path) -> Result<Option<u64>, String> {
    let path = data_dir.join(quorate_files::LAST_BACKUP);
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
        Ok(text) => quorate_date::read_time(text.lines().next().unwrap_or_default())
            .map(Some)
            .ok_or(format!("{} does not hold a time", path.display())),
    }
}

/// When the node first started with this directory, if the file system records that.
fn first_start_ms(data_dir: &Path) -> Option<u64> {
    let journal = data_dir.join(quorate_files::JOURNAL).metadata().ok()?;
    Some(millis(
        journal.created().ok()?.duration_since(UNIX_EPOCH).ok()?,
    ))
}

/// Reports a backup that is overdue. A new node has one interval for its first backup.
pub fn overdue(data_dir: &Path, interval: Duration, now_ms: u64) -> Option<Finding> {
    // A time far in the future proves nothing.
    let is_recent = |at_ms: u64| at_ms.abs_diff(now_ms) < millis(overdue_after(interval));
    let found = match last_backup_ms(data_dir) {
        Ok(Some(at_ms)) if is_recent(at_ms) => return None,
        Ok(Some(at_ms)) => format!("the last backup is dated {}", human::utc(at_ms)),
        Ok(None) if first_start_ms(data_dir).is_some_and(is_recent) => return None,
        Ok(None) => "no backup is recorded".to_owned(),
        Err(why) => why,
    };
    let detail = format!(
        "{found}, although one is due every {}",
        human::duration(interval)
    );
    Some(Finding::new(Condition::BackupOverdue, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daily_backup_is_overdue_after_thirty_hours() {
        const HOUR_MS: u64 = 3_600_000;
        let dir = tempfile::tempdir().unwrap();
        let day = Duration::from_secs(86_400);
        let made_ms = quorate_date::read_time("2027-01-01T03:00:00Z").unwrap();
        let is_overdue = |now_ms| overdue(dir.path(), day, now_ms).is_some();
        assert!(is_overdue(made_ms));
        let record = dir.path().join(quorate_files::LAST_BACKUP);
        std::fs::write(&record, "2027-01-01T03:00:00Z\ndigests\n").unwrap();
        assert!(!is_overdue(made_ms + 30 * HOUR_MS - 1));
        assert!(is_overdue(made_ms + 30 * HOUR_MS));
        assert!(is_overdue(made_ms - 30 * HOUR_MS));
        std::fs::write(&record, "").unwrap();
        assert!(is_overdue(made_ms));
    }
}
