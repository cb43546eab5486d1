//! Counts the bytes of gRPC messages while they arrive.
//!
//! gRPC hands over only whole messages, and a large one takes many seconds on a slow link. A fixed
//! timeout would abandon that message and request it again, which makes the link slower still.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::BodyExt as _;
use tokio::time::{Instant, timeout};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;
use tonic::transport::Channel;

/// Less than this (32 kbit/s) is a trickle. The limit is low, because a slow link is shared with
/// the streams of all peers, and because the bytes of an abandoned answer are lost.
const LEAST_BYTES_PER_MS: u64 = 4;

/// The longest time between two checks that bytes are still arriving.
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

/// How often an unfinished message is reported. On a fast link, it is complete before that.
const REPORT_EVERY: Duration = Duration::from_millis(50);

/// A count of received bytes. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct Meter(Arc<AtomicU64>);

impl Meter {
    /// The bytes so far.
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts the responses on a channel.
    pub fn channel(&self, channel: Channel) -> MeteredChannel {
        MeteredChannel {
            channel,
            meter: self.clone(),
        }
    }

    fn body(self, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            let len = frame.data_ref().map_or(0, |data| data.len());
            self.0.fetch_add(len as u64, Ordering::Relaxed);
            frame
        }))
    }

    /// Waits for `least`, and then for as long as bytes arrive faster than a trickle, up to `most`
    /// in all. Returns `None` if the answer is not complete by then.
    pub async fn wait<T>(
        &self,
        least: Duration,
        most: Duration,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let mut answer = pin!(answer);
        let began = Instant::now();
        let mut credit = least;
        while !credit.is_zero() {
            let before = self.bytes();
            if let Ok(answer) = timeout(credit, &mut answer).await {
                return Some(answer);
            }
            credit = Duration::from_millis((self.bytes() - before) / LEAST_BYTES_PER_MS)
                .min(LONGEST_PAUSE)
                .min(most.saturating_sub(began.elapsed()));
        }
        None
    }

    /// Waits for the next message of the counted stream, and reports its bytes if it is slow.
    pub async fn reporting<T>(&self, message: impl Future<Output = T>, report: impl Fn(u64)) -> T {
        let mut message = pin!(message);
        loop {
            let before = self.bytes();
            // Polling the message is what counts its bytes, so an idle stream needs no timer.
            let whole = poll_fn(|context| match message.as_mut().poll(context) {
                Poll::Pending if self.bytes() > before => Poll::Ready(None),
                polled => polled.map(Some),
            });
            if let Some(whole) = whole.await {
                return whole;
            }
            match timeout(REPORT_EVERY, &mut message).await {
                Ok(whole) => return whole,
                Err(_) => report(self.bytes() - before),
            }
        }
    }
}

/// A channel whose responses a [`Meter`] counts.
#[derive(Clone, Debug)]
pub struct MeteredChannel {
    channel: Channel,
    meter: Meter,
}

impl Service<Request<Body>> for MeteredChannel {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.channel.call(request);
        let meter = self.meter.clone();
        Box::pin(async move { Ok(response.await?.map(|body| meter.body(body))) })
    }
}

/// A service whose requests each have their own [`Meter`] among their extensions.
#[derive(Clone, Debug)]
pub struct MeteredService<S>(pub S);

impl<S: NamedService> NamedService for MeteredService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<Request<Body>>> Service<Request<Body>> for MeteredService<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let meter = Meter::default();
        request.extensions_mut().insert(meter.clone());
        self.0.call(request.map(|body| meter.body(body)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds after which an answer of a minute is given up, if it sends so much for so long.
    async fn given_up_after(bytes_per_s: u64, sends_s: u64, most_s: u64) -> Option<u64> {
        let meter = Meter::default();
        let answer = async {
            for tenth in 0..600 {
                tokio::time::sleep(Duration::from_millis(100)).await;
                if tenth < 10 * sends_s {
                    meter.0.fetch_add(bytes_per_s / 10, Ordering::Relaxed);
                }
            }
        };
        let began = Instant::now();
        let answer = meter
            .wait(Duration::from_secs(2), Duration::from_secs(most_s), answer)
            .await;
        answer.is_none().then(|| began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_answer_that_keeps_arriving_is_waited_for() {
        assert_eq!(given_up_after(64_000, 60, 100).await, None);
        assert_eq!(given_up_after(0, 60, 100).await, Some(2));
        assert_eq!(given_up_after(500, 60, 100).await, Some(2));
        assert_eq!(given_up_after(64_000, 9, 100).await, Some(14));
        assert_eq!(given_up_after(64_000, 60, 30).await, Some(30));
    }
}
