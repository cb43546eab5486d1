//! Encrypts and decrypts through a pipe to the `age` program, so that no secret is written to a
//! temporary file.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

/// The failures of `age` that need advice of their own.
#[derive(Debug)]
pub(crate) enum AgeError {
    CannotRun,
    /// The program has complained about a recipient, in these words.
    Recipient(String),
}

impl fmt::Display for AgeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CannotRun => {
                "cannot run the program `age`, which encrypted backups need. Install it, on Debian \
                 with `apt install age`"
            }
            Self::Recipient(complaint) => complaint,
        })
    }
}

fn start(command: &mut Command) -> Result<Child> {
    command
        .stderr(Stdio::piped())
        .spawn()
        .context(AgeError::CannotRun)
}

/// A complaint of age comes first, because it is the cause of a broken pipe or a short archive.
fn finish<T>(child: Child, result: Result<T>) -> Result<T> {
    let ended = child.wait_with_output()?;
    let said = String::from_utf8_lossy(&ended.stderr);
    let complaint = said.lines().find(|it| it.contains("error"));
    ensure!(
        !said.contains("payload chunk"),
        "it is damaged or incomplete, because age failed to decrypt a part of it. Copy it again, or use another backup"
    );
    if ended.status.success() {
        return result;
    }
    match complaint {
        Some(line) if line.contains("recipient") => bail!(AgeError::Recipient(line.to_owned())),
        Some(line) => bail!("{line}"),
        None => bail!("age has failed"),
    }
}

/// Whether the file begins as age's output does.
pub(super) fn has_made(path: &Path) -> bool {
    let mut start = [0; 19];
    let read = File::open(path).and_then(|mut it| it.read_exact(&mut start));
    read.is_ok() && &start == b"age-encryption.org/"
}

pub(crate) fn encrypt(
    recipients: &[String],
    to: File,
    write: impl FnOnce(&mut dyn Write) -> Result<()>,
) -> Result<()> {
    let flags = recipients.iter().flat_map(|it| ["-r", it]);
    let mut child = start(
        Command::new("age")
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(to),
    )?;
    let result = write(&mut child.stdin.take().context("age has no input")?);
    finish(child, result)
}

/// Succeeds only if the whole file is intact.
pub(crate) fn decrypt<T>(
    identity: &Path,
    from: File,
    read: impl FnOnce(&mut dyn Read) -> Result<T>,
) -> Result<T> {
    let mut command = Command::new("age");
    let mut child = start(
        command
            .args(["-d", "-i"])
            .arg(identity)
            .stdin(from)
            .stdout(Stdio::piped()),
    )?;
    let mut plain = child.stdout.take().context("age has no output")?;
    let result = read(&mut plain);
    io::copy(&mut plain, &mut io::sink())?;
    finish(child, result)
}
