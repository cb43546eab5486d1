//! Sets up the log output of a process, and changes its level while the process runs.
//!
//! A background thread writes the lines to standard error, so a reader that stalls cannot block
//! the process.

use std::fmt;
use std::io::{self, IsTerminal as _, Write as _};
use std::str::FromStr;

use parking_lot::Mutex;
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, Registry, reload};

/// The maximum number of lines that are queued for standard error. Further lines are dropped
/// and counted, because a reader that stalls must not block the process.
const WAITING_LINES: usize = 10_000;

/// The queue of log lines, and the guard of the thread that writes them.
static WRITER: Mutex<Option<(NonBlocking, WorkerGuard)>> = Mutex::new(None);

/// The format of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Human-readable text, with colours on a terminal.
    #[default]
    Human,
    /// One JSON object on each line.
    Json,
}

impl FromStr for Format {
    type Err = InitError;

    fn from_str(text: &str) -> Result<Self, InitError> {
        match text {
            "human" => Ok(Self::Human),
            "json" => Ok(Self::Json),
            _ => Err(InitError::Format(text.to_owned())),
        }
    }
}

/// The level and format of the log output. All log output goes to standard error, so that it
/// does not mix with a command's results on standard output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// A level (`error`, `warn`, `info`, `debug`, `trace`) or directives as in
    /// `info,quorate_node=debug`.
    pub level: String,
    /// The format of each line.
    pub format: Format,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self {
            level: "info".to_owned(),
            format: Format::Human,
        }
    }
}

/// Why the log output could not be started or changed.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The text is neither a level nor a valid list of directives.
    #[error(
        "log level {level:?} is not valid ({reason}): use error, warn, info, debug, trace, or \
         directives like info,quorate_node=debug"
    )]
    Level {
        /// The text that was given.
        level: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The text does not name a format.
    #[error("log format {0:?} is unknown: use \"human\" or \"json\"")]
    Format(String),
    /// The log output of this process has already been started.
    #[error("the log output has already been started, and a process can start it only once")]
    Twice,
}

impl LogSettings {
    /// Checks the directives without starting anything.
    ///
    /// # Errors
    /// [`InitError::Level`] if the level or a directive is not valid.
    pub fn check(&self) -> Result<(), InitError> {
        self.filter().map(|_| ())
    }

    fn filter(&self) -> Result<EnvFilter, InitError> {
        let wrong = |reason: String| InitError::Level {
            level: self.level.clone(),
            reason,
        };
        // The parser would treat a misspelt level as the name of a target, and then log nothing
        // at all. So a bare word must be a level.
        for word in self.level.split(',').map(str::trim) {
            let is_target = word.contains(['=', '[', ':']);
            let is_level =
                !word.is_empty() && tracing_subscriber::filter::LevelFilter::from_str(word).is_ok();
            if !is_target && !is_level {
                return Err(wrong(format!("{word:?} is not a level")));
            }
        }
        let trimmed: Vec<&str> = self.level.split(',').map(str::trim).collect();
        EnvFilter::try_new(trimmed.join(",")).map_err(|e| wrong(e.to_string()))
    }
}

/// A handle that changes the log level while the process runs.
#[derive(Clone)]
pub struct LogHandle(reload::Handle<EnvFilter, Registry>);

impl fmt::Debug for LogHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogHandle")
    }
}

impl LogHandle {
    /// Returns the current level, as directives.
    pub fn level(&self) -> String {
        self.0.with_current(ToString::to_string).unwrap_or_default()
    }

    /// Applies `settings.level`. The format does not change.
    ///
    /// # Errors
    /// [`InitError::Level`] if the level is not valid. The previous level then stays in force.
    pub fn set_level(&self, settings: &LogSettings) -> Result<(), InitError> {
        let changed = self.0.reload(settings.filter()?);
        changed.map_err(|error| InitError::Level {
            level: settings.level.clone(),
            reason: error.to_string(),
        })
    }
}

/// Starts the log output of this process.
///
/// # Errors
/// [`InitError`] if the level is not valid, or if the log output has already been started.
pub fn init(settings: &LogSettings) -> Result<LogHandle, InitError> {
    let (filter, handle) = reload::Layer::new(settings.filter()?);
    let writer = NonBlockingBuilder::default()
        .buffered_lines_limit(WAITING_LINES)
        .thread_name("log");
    // The thread flushes whenever no more lines are waiting.
    let (writer, worker) = writer.finish(io::BufWriter::new(io::stderr()));
    let lines = tracing_subscriber::fmt::layer().with_writer(writer.clone());
    let lines = match settings.format {
        Format::Human => lines
            .with_ansi(io::stderr().is_terminal() && wants_colours())
            .with_target(false)
            .boxed(),
        Format::Json => lines
            .json()
            .flatten_event(true)
            .with_current_span(true)
            .with_span_list(false)
            .boxed(),
    };
    let started = tracing_subscriber::registry()
        .with(filter)
        .with(lines)
        .try_init();
    started.map_err(|_| InitError::Twice)?;
    *WRITER.lock() = Some((writer, worker));
    Ok(LogHandle(handle))
}

/// Returns how many lines were dropped because the reader of standard error did not keep up.
pub fn lost_lines() -> u64 {
    let writer = WRITER.lock();
    let lost = writer
        .as_ref()
        .map(|(writer, _)| writer.error_counter().dropped_lines());
    u64::try_from(lost.unwrap_or(0)).unwrap_or(u64::MAX)
}

/// Whether the environment allows colours on a terminal.
pub fn wants_colours() -> bool {
    let is_refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !is_refused && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Writes text to standard error. If the log output has been started, the text is queued after
/// the pending log lines, and the call does not wait for the reader.
pub fn write(text: &str) {
    let mut writer = WRITER.lock();
    // A write error is ignored, because there is nowhere left to report it.
    let _ = match writer.as_mut() {
        Some((writer, _)) => writer.write_all(text.as_bytes()),
        None => io::stderr().write_all(text.as_bytes()),
    };
}

/// Flushes the queued lines, waiting at most one second, and ends the log output. A process
/// calls this just before it exits.
pub fn end() {
    let writer = WRITER.lock().take();
    drop(writer);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_level(level: &str) -> LogSettings {
        LogSettings {
            level: level.to_owned(),
            ..LogSettings::default()
        }
    }

    #[test]
    fn levels_and_directives_are_taken_and_misspelt_ones_refused() {
        for good in [
            "info",
            "DEBUG",
            "off",
            "info,quorate_node=debug",
            "warn, tonic=info",
        ] {
            assert!(with_level(good).check().is_ok(), "{good}");
        }
        for bad in ["", "inof", "info,debgu", "quorate_node=loud"] {
            assert!(with_level(bad).check().is_err(), "{bad}");
        }
    }

    #[test]
    fn formats_are_two() {
        assert_eq!("human".parse::<Format>().unwrap(), Format::Human);
        assert_eq!("json".parse::<Format>().unwrap(), Format::Json);
        assert!("xml".parse::<Format>().is_err());
    }
}
