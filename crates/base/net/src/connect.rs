//! Races the addresses of a host, so that a silent one delays a connection only briefly.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};

use crate::liveness::tune;

/// How long an address is tried alone, as RFC 8305 recommends.
pub const HEAD_START: Duration = Duration::from_millis(250);

/// All attempts of a race begin within this time, however many there are.
const ALL_STARTED: Duration = Duration::from_millis(1500);

/// Why no address gave a connection. It describes the attempt that got furthest.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError<E> {
    /// No address accepted a TCP connection. The error names each address with its cause.
    #[error("{0}")]
    Unreachable(io::Error),
    /// This address accepted a TCP connection, but the handshake timed out.
    #[error("{0}: TCP connected, but the handshake did not finish in time")]
    Stalled(SocketAddr),
    /// The handshake with this address failed.
    #[error("{0}: {1}")]
    Handshake(SocketAddr, E),
}

/// Returns the first success, and drops the other attempts. Each attempt begins when the one before
/// it has had its head start, or when one has failed.
///
/// # Errors
/// The errors of all attempts, in the order in which they failed.
pub async fn race<T, E>(
    attempts: Vec<impl Future<Output = Result<T, E>>>,
    head_start: Duration,
) -> Result<T, Vec<E>> {
    let head_start = head_start.min(ALL_STARTED.div_f64(attempts.len().max(1) as f64));
    let mut waiting = attempts.into_iter();
    let (mut running, mut errors) = (FuturesUnordered::new(), Vec::new());
    loop {
        running.extend(waiting.next());
        tokio::select! {
            biased;
            ended = running.next() => match ended {
                Some(Ok(winner)) => return Ok(winner),
                Some(Err(error)) => errors.push(error),
                None => return Err(errors),
            },
            () = sleep(head_start), if waiting.len() > 0 => {}
        }
    }
}

/// Returns the first connection that passes `handshake`. Each address has `limit` for TCP and the
/// handshake together.
///
/// # Errors
/// [`ConnectError`].
pub async fn connect<T, E, F: Future<Output = Result<T, E>>>(
    addresses: &[SocketAddr],
    limit: Duration,
    handshake: impl Fn(TcpStream, SocketAddr) -> F,
) -> Result<T, ConnectError<E>> {
    let handshake = &handshake;
    let attempt = |address: SocketAddr| async move {
        let end = Instant::now() + limit;
        let opened = timeout_at(end, TcpStream::connect(address)).await;
        let opened = opened.unwrap_or_else(|_| {
            let why = format!("no answer to a TCP connection within {} s", limit.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, why))
        });
        let stream = opened.map_err(|error| {
            ConnectError::Unreachable(io::Error::new(
                error.kind(),
                format!("{error} at {address}"),
            ))
        })?;
        tune(&stream);
        match timeout_at(end, handshake(stream, address)).await {
            Ok(done) => done.map_err(|error| ConnectError::Handshake(address, error)),
            Err(_) => Err(ConnectError::Stalled(address)),
        }
    };
    let attempts = addresses.iter().copied().map(attempt).collect();
    race(attempts, HEAD_START).await.map_err(furthest)
}

fn furthest<E>(errors: Vec<ConnectError<E>>) -> ConnectError<E> {
    let (mut stalled, mut kind, mut causes) = (None, io::ErrorKind::NotFound, Vec::new());
    for error in errors {
        match error {
            ConnectError::Handshake(..) => return error,
            ConnectError::Stalled(_) => stalled = stalled.or(Some(error)),
            ConnectError::Unreachable(error) => {
                // A refusal shows that the host is up, which says more than silence does.
                if kind != io::ErrorKind::ConnectionRefused {
                    kind = error.kind();
                }
                causes.push(error.to_string());
            }
        }
    }
    stalled.unwrap_or_else(|| ConnectError::Unreachable(io::Error::new(kind, causes.join("; "))))
}
