//! Ends connections whose other end has vanished.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// Makes the kernel end a connection, idle or not, after 30 s without an acknowledgement. By default
/// it repeats data for a quarter of an hour, and keeps an idle connection for ever.
pub fn tune(stream: &TcpStream) {
    let probes = TcpKeepalive::new()
        .with_time(Duration::from_secs(15))
        .with_interval(Duration::from_secs(3))
        .with_retries(5);
    // A sandbox may lack an option, and the connection works without each of them.
    let socket = SockRef::from(stream);
    let _ = socket.set_tcp_nodelay(true);
    let _ = socket.set_tcp_keepalive(&probes);
    #[cfg(target_os = "linux")]
    {
        let _ = socket.set_tcp_user_timeout(Some(Duration::from_secs(30)));
        // Megabytes of unsent data would delay pings, and hide a slow link's progress from `Watched`.
        let _ = socket.set_tcp_notsent_lowat(32 << 10);
    }
}

/// A stream that fails when the other end gives no sign of life, also if only its process is frozen.
///
/// The protocol above must send pings. A deadline for their answers would break a slow link, on which
/// a ping waits behind data. So every byte that arrives is a sign of life, and so is new room in a
/// full send buffer. One task must do both the reading and the writing.
#[derive(Debug)]
pub struct Watched<S = TcpStream> {
    stream: S,
    alive_at: Instant,
    was_full: bool,
    limit: Option<(Duration, Pin<Box<Sleep>>)>,
}

impl<S> Watched<S> {
    /// Wraps a stream, at first without a limit.
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            alive_at: Instant::now(),
            was_full: false,
            limit: None,
        }
    }

    /// Sets how long the other end may be silent.
    pub fn limit_silence(&mut self, limit: Duration) {
        self.limit = Some((limit, Box::pin(sleep(limit))));
    }

    fn poll_silence<T>(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        let Some((limit, timer)) = &mut self.limit else {
            return Poll::Pending;
        };
        // The timer moves only when it fires, which is cheaper than moving it for every read.
        loop {
            ready!(timer.as_mut().poll(cx));
            if self.alive_at.elapsed() >= *limit {
                let why = format!("the other end has been silent for {} s", limit.as_secs());
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)));
            }
            timer.as_mut().reset(self.alive_at + *limit);
        }
    }

    fn after_write(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_pending() {
            // Tokio also holds up a task that has run for long, which says nothing of the buffer.
            self.was_full |= tokio::task::coop::has_budget_remaining();
            return self.poll_silence(cx);
        }
        if std::mem::take(&mut self.was_full) {
            self.alive_at = Instant::now();
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if read.is_pending() {
            return self.poll_silence(cx);
        }
        self.alive_at = Instant::now();
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.after_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.after_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
