//! Wraps an authenticated TLS connection, incoming or outgoing, so that other tasks can close it,
//! for example after a ban.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_net::Watched;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tokio_rustls::TlsStream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::Connected;

use crate::registry::{PeerInfo, Registration};

/// The length of what every HTTP/2 client sends first: the preface and the header of its SETTINGS
/// frame. After these bytes, the server's pings detect a silent client.
const FIRST_WORDS: usize = 24 + 9;

/// How long a connection may be quiet before either end sends an HTTP/2 ping.
pub const PING_INTERVAL: Duration = Duration::from_secs(5);

/// How long the other end may give no sign of life.
pub const SILENCE: Duration = Duration::from_secs(15);

/// How long the answer to a ping may wait behind data on a slow link. [`SILENCE`] detects a dead link.
pub const PING_ANSWER: Duration = Duration::from_secs(120);

/// An authenticated TLS connection. It ends, with an error, when its
/// [`cancel`](PeerInfo::cancel) token is cancelled.
pub struct Connection {
    io: TlsStream<Watched>,
    /// Bytes that were read ahead, and how many of them were already returned to the reader.
    first: io::Cursor<Vec<u8>>,
    info: PeerInfo,
    cancelled: Pin<Box<WaitForCancellationFutureOwned>>,
    /// While the client's first bytes are outstanding: how many are missing, and the deadline.
    awaited: Option<(usize, Pin<Box<Sleep>>)>,
    /// Leaves the registry when dropped.
    _registration: Registration,
}

impl Connection {
    pub(crate) fn new(io: TlsStream<Watched>, first: Vec<u8>, registration: Registration) -> Self {
        let info = registration.info().clone();
        Self {
            io,
            first: io::Cursor::new(first),
            cancelled: Box::pin(info.cancel.clone().cancelled_owned()),
            awaited: None,
            info,
            _registration: registration,
        }
    }

    /// Wraps an incoming connection, which is closed unless the client starts HTTP/2 within
    /// `patience`.
    pub(crate) fn incoming(
        io: TlsStream<Watched>,
        registration: Registration,
        patience: Duration,
    ) -> Self {
        let deadline = Box::pin(tokio::time::sleep(patience));
        Self {
            awaited: Some((FIRST_WORDS, deadline)),
            ..Self::new(io, Vec::new(), registration)
        }
    }

    /// Makes the connection fail after this much silence. Its user must send pings.
    #[must_use]
    pub fn ending_after(mut self, silence: Duration) -> Self {
        self.io.get_mut().0.limit_silence(silence);
        self
    }

    /// Who is at the other end.
    pub fn peer(&self) -> &PeerInfo {
        &self.info
    }

    /// Registers this task to be woken on cancellation, too.
    fn poll_alive(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.cancelled.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "this node ended the connection",
            )),
            Poll::Pending => Ok(()),
        }
    }

    /// Counts the bytes that came, until there are enough; also registers this task to
    /// be woken when it is too late for them.
    fn poll_first_words(&mut self, cx: &mut Context<'_>, came: usize) -> io::Result<()> {
        let Some((missing, deadline)) = &mut self.awaited else {
            return Ok(());
        };
        *missing = missing.saturating_sub(came);
        if *missing == 0 {
            self.awaited = None;
            return Ok(());
        }
        match deadline.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the client did not start HTTP/2 in time",
            )),
            Poll::Pending => Ok(()),
        }
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Connection").field(&self.info).finish()
    }
}

impl Connected for Connection {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_alive(cx)?;
        if self.first.position() < self.first.get_ref().len() as u64 {
            return Pin::new(&mut self.first).poll_read(cx, buffer);
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buffer);
        self.poll_first_words(cx, buffer.filled().len() - before)?;
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_alive(cx)?;
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_alive(cx)?;
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_alive(cx)?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    /// Not refused after a cancellation: it is what ends the connection.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
