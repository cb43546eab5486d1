//! Reads a client's connection at the node's [`Pace`].

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use quorate_node_common::shared::pace::Pace;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;
use tonic::transport::server::Connected;

/// A connection that is left unread for one interval whenever all its data has been read.
pub(super) struct Paced<T> {
    io: T,
    pace: Pace,
    has_read: bool,
    rest: Option<Pin<Box<Sleep>>>,
}

impl<T> Paced<T> {
    pub(super) fn new(io: T, pace: Pace) -> Self {
        Self {
            io,
            pace,
            has_read: false,
            rest: None,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Paced<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(rest) = &mut self.rest {
            ready!(rest.as_mut().poll(cx));
            self.rest = None;
        }
        // If this is pending, the next data wakes the task, which then waits for the interval.
        let read = Pin::new(&mut self.io).poll_read(cx, buffer);
        if std::mem::replace(&mut self.has_read, read.is_ready()) && read.is_pending() {
            let interval = self.pace.interval();
            self.rest = interval.map(|it| Box::pin(tokio::time::sleep(it)));
        }
        read
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Paced<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

impl<T: Connected> Connected for Paced<T> {
    type ConnectInfo = T::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.io.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Sends a byte every 3 ms. Returns the time in milliseconds and the size of each read.
    async fn reads(ballots: usize, bytes: usize) -> Vec<(u128, usize)> {
        let (mut client, server) = tokio::io::duplex(64);
        let pace = Pace::default();
        pace.set(ballots);
        let (mut server, began) = (Paced::new(server, pace), Instant::now());
        tokio::spawn(async move {
            for _ in 0..bytes {
                client.write_all(&[0]).await.unwrap();
                sleep(Duration::from_millis(3)).await;
            }
        });
        let mut reads = Vec::new();
        while let len @ 1.. = server.read(&mut [0; 64]).await.unwrap() {
            reads.push((began.elapsed().as_millis(), len));
        }
        reads
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_node_reads_in_intervals() {
        assert_eq!(reads(15, 3).await, [(0, 1), (3, 1), (6, 1)]);
        assert_eq!(reads(20, 6).await, [(0, 1), (10, 3), (20, 2)]);
        assert_eq!(reads(5_000, 30).await, [(0, 1), (75, 24), (150, 5)]);
    }
}
