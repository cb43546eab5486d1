//! Reads and writes files safely. A failed write leaves no partial file. A file with a secret is
//! restricted to its owner from the moment it is created. Text is accepted in the encodings that
//! common editors produce.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

/// Mode of a file that holds a secret.
pub const SECRET: u32 = 0o600;

/// Mode of a file that everybody may read (less what the umask takes away).
pub const PUBLIC: u32 = 0o644;

/// The most bytes a key, certificate, record or document file may have.
pub const MAX_LEN: u64 = 1024 * 1024;

/// What went wrong with a file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The operating system refused.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was tried: "read", "create", "write".
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// A file that must not be written over is there already.
    #[error(
        "{} exists already: remove it first, but only if you are sure that it is no longer needed",
        .0.display()
    )]
    Exists(PathBuf),
    /// A file with a secret that other users can access.
    #[error(
        "{} contains a secret, but other users can access it (mode {mode:04o}): in Kubernetes set \
         the volume's defaultMode to 0400, elsewhere run `chmod 600 {}`",
        path.display(),
        quoted(path)
    )]
    Exposed {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// More than [`MAX_LEN`] bytes.
    #[error(
        "{} is larger than 1 MiB, which is too large for this kind of file: check the path",
        .0.display()
    )]
    TooLarge(PathBuf),
    /// Neither UTF-8 nor UTF-16 with a byte-order mark.
    #[error("{} is not a text file: save it as UTF-8", .0.display())]
    Encoding(PathBuf),
    /// A PEM file that does not hold what it should, or more than is read of it.
    #[error("{} {reason}", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
}

impl FileError {
    fn io<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> Self + 'a {
        move |source| {
            let path = path.to_owned();
            match source.kind() {
                io::ErrorKind::AlreadyExists => Self::Exists(path),
                _ => Self::Io {
                    action,
                    path,
                    source,
                },
            }
        }
    }
}

/// Reads a file whole.
///
/// # Errors
/// [`FileError`] when it cannot be read or is larger than [`MAX_LEN`].
pub fn read(path: &Path) -> Result<Vec<u8>, FileError> {
    let file = File::open(path).map_err(FileError::io("read", path))?;
    let mut bytes = Vec::new();
    take(file, &mut bytes, path)?;
    Ok(bytes)
}

/// Reads a text file. One saved as UTF-16, as Windows PowerShell writes what is redirected
/// into a file, is read like any other; a byte-order mark is no part of the text.
///
/// # Errors
/// [`FileError::Encoding`]; otherwise as [`read`].
pub fn read_text(path: &Path) -> Result<String, FileError> {
    text(&read(path)?).ok_or_else(|| FileError::Encoding(path.to_owned()))
}

/// Reads a text file that holds a secret.
///
/// # Errors
/// As [`read_secret`] and [`read_text`].
pub fn read_secret_text(path: &Path) -> Result<Zeroizing<String>, FileError> {
    let text = text(&read_secret(path)?).map(Zeroizing::new);
    text.ok_or_else(|| FileError::Encoding(path.to_owned()))
}

/// Bytes as text, in the encodings that [`read_text`] knows.
pub fn text(bytes: &[u8]) -> Option<String> {
    let (unit, rest): (fn([u8; 2]) -> u16, _) = match bytes {
        [0xff, 0xfe, rest @ ..] => (u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => (u16::from_be_bytes, rest),
        _ => {
            let text = std::str::from_utf8(bytes).ok()?;
            return Some(text.strip_prefix('\u{feff}').unwrap_or(text).to_owned());
        }
    };
    let (pairs, odd) = rest.as_chunks();
    let units = pairs.iter().map(|pair| unit(*pair));
    let text = char::decode_utf16(units).collect::<Result<_, _>>().ok()?;
    odd.is_empty().then_some(text)
}

/// Whether users other than this process's user can access a secret with this mode and owner. A
/// file that belongs to root may be readable by its group. Container platforms pass secrets to
/// non-root processes in this way, and PostgreSQL has the same rule for its keys.
fn is_exposed(mode: u32, owner: u32, user: u32) -> bool {
    let handed = owner == 0 && user != 0;
    mode & if handed { 0o037 } else { 0o077 } != 0
}

/// Reads a file that contains a secret, and refuses it if others may read, write or execute it. The
/// bytes are wiped from memory when dropped.
///
/// # Errors
/// [`FileError::Exposed`], whose text includes the command that fixes it. Otherwise as [`read`].
pub fn read_secret(path: &Path) -> Result<Zeroizing<Vec<u8>>, FileError> {
    let io = || FileError::io("read", path);
    let file = File::open(path).map_err(io())?;
    // Check the open file, so that the file cannot be swapped between the check and the read.
    let metadata = file.metadata().map_err(io())?;
    let mode = metadata.mode() & 0o7777;
    if is_exposed(mode, metadata.uid(), rustix::process::geteuid().as_raw()) {
        let path = path.to_owned();
        return Err(FileError::Exposed { path, mode });
    }
    // Allocate once, because a growing buffer leaves copies of the secret in memory.
    let room = metadata.len().min(MAX_LEN) as usize + 1;
    let mut bytes = Zeroizing::new(Vec::with_capacity(room));
    take(file, &mut bytes, path)?;
    Ok(bytes)
}

fn take(file: File, bytes: &mut Vec<u8>, path: &Path) -> Result<(), FileError> {
    file.take(MAX_LEN + 1)
        .read_to_end(bytes)
        .map_err(FileError::io("read", path))?;
    if bytes.len() as u64 > MAX_LEN {
        return Err(FileError::TooLarge(path.to_owned()));
    }
    Ok(())
}

/// Writes a file that must not exist yet, with this mode from its first moment, and
/// makes it durable. A file that could not be written whole is removed again.
///
/// # Errors
/// [`FileError::Exists`], or [`FileError::Io`].
pub fn write_new(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    let file = create_exclusively(path, mode).map_err(FileError::io("create", path))?;
    fill(file, bytes)
        .and_then(|()| sync_parent(path))
        .map_err(|error| {
            // Report the write error, even if the removal fails too.
            let _ = fs::remove_file(path);
            FileError::io("write", path)(error)
        })
}

/// Replaces the file at `path` with `bytes`. A reader, even one after a crash, sees the old file
/// or the new one, and never a part. The file has this mode from its first moment. A symbolic
/// link stays, and its target is replaced. A named pipe or a device is written to.
///
/// # Errors
/// [`FileError::Io`]; then the old file is untouched.
pub fn write_atomic(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    let write = || FileError::io("write", path);
    if fs::metadata(path).is_ok_and(|there| !there.is_file() && !there.is_dir()) {
        let opened = OpenOptions::new().write(true).open(path);
        return opened
            .and_then(|mut file| file.write_all(bytes))
            .map_err(write());
    }
    let path = &link_target(path).map_err(write())?;
    let mut suffix = [0; 8];
    getrandom::fill(&mut suffix)
        .map_err(io::Error::other)
        .map_err(write())?;
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{:016x}.tmp", u64::from_le_bytes(suffix)));
    let temporary = path.with_file_name(name);

    let file = create_exclusively(&temporary, mode).map_err(FileError::io("create", &temporary))?;
    fill(file, bytes)
        .and_then(|()| fs::rename(&temporary, path))
        .map_err(|error| {
            let _ = fs::remove_file(&temporary);
            write()(error)
        })?;
    sync_parent(path).map_err(write())
}

/// Follows symbolic links to the file that they name, which need not exist yet.
fn link_target(path: &Path) -> io::Result<PathBuf> {
    // Linux follows 40 links before it reports a loop.
    let mut path = path.to_owned();
    for _ in 0..40 {
        match fs::read_link(&path) {
            Ok(target) => path = path.parent().unwrap_or(Path::new("")).join(target),
            Err(_) => return Ok(path),
        }
    }
    Err(io::Error::other("its symbolic links form a loop"))
}

/// Makes a directory, and those above it, for its owner only. One that is there
/// already is left as it is.
///
/// # Errors
/// [`FileError::Io`].
pub fn create_private_dir(path: &Path) -> Result<(), FileError> {
    if path.is_dir() {
        return Ok(());
    }
    let create = || FileError::io("create", path);
    fs::create_dir_all(path).map_err(create())?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700)).map_err(create())
}

fn create_exclusively(path: &Path, mode: u32) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)
}

fn fill(mut file: File, bytes: &[u8]) -> io::Result<()> {
    file.write_all(bytes)?;
    file.sync_all()
}

/// A new name is durable only when its directory is.
fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Quotes the path for a shell, if necessary.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:@%".contains(c);
    if !text.is_empty() && text.chars().all(plain) && !text.starts_with('-') {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests;
