//! Resolves host names with the system's resolver, which waits 5 s for each silent name server.
//!
//! A lookup cannot be cancelled. It therefore has a thread of its own, which does not delay the end
//! of the process, and all callers share it. A slow answer is kept for a while, so a caller that gave
//! up finds it on its next attempt. A quick answer is never kept, so a move is noticed at once.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{timeout, timeout_at};

/// How long callers wait for a lookup. It allows for two silent name servers.
const LIMIT: Duration = Duration::from_secs(11);

/// The result of a lookup that took this long is kept.
const SLOW: Duration = Duration::from_secs(1);

/// How long addresses are kept, and how long a failure is.
const KEPT: Duration = Duration::from_secs(30);
const FAILURE_KEPT: Duration = Duration::from_secs(2);

static LOOKUPS: Mutex<BTreeMap<String, Lookup>> = Mutex::new(BTreeMap::new());

/// A host name gave no address.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the lookup of {host} failed: {reason}")]
pub struct LookupError {
    host: String,
    reason: String,
}

#[derive(Clone)]
struct Lookup {
    began: Instant,
    answer: watch::Receiver<Option<Answer>>,
}

struct Answer {
    at: Instant,
    found: Result<Vec<SocketAddr>, String>,
}

type Resolver = fn(&str) -> io::Result<Vec<SocketAddr>>;

impl Lookup {
    fn join_or_start(host: &str, resolve: Resolver) -> io::Result<Self> {
        let mut lookups = LOOKUPS.lock();
        lookups.retain(|_, lookup| lookup.is_current());
        if let Some(lookup) = lookups.get(host) {
            return Ok(lookup.clone());
        }
        let (sender, answer) = watch::channel(None);
        let (began, name) = (Instant::now(), host.to_owned());
        std::thread::Builder::new()
            .name("lookup".into())
            .spawn(move || {
                let found = resolve(&name).map_err(|error| error.to_string());
                let at = Instant::now();
                sender.send_replace(Some(Answer { at, found }));
            })?;
        let lookup = Self { began, answer };
        lookups.insert(host.to_owned(), lookup.clone());
        Ok(lookup)
    }

    fn is_current(&self) -> bool {
        self.answer.borrow().as_ref().is_none_or(|answer| {
            let kept = if answer.found.is_ok() {
                KEPT
            } else {
                FAILURE_KEPT
            };
            answer.at - self.began >= SLOW && answer.at.elapsed() < kept
        })
    }

    /// How long this lookup can have held up a caller since `start`.
    fn delay_since(&self, start: Instant) -> Duration {
        let ended = self
            .answer
            .borrow()
            .as_ref()
            .map_or_else(Instant::now, |it| it.at);
        ended
            .min(self.began + LIMIT)
            .saturating_duration_since(start.max(self.began))
    }
}

/// Returns the addresses of a host name or an IP address, with IPv6 and IPv4 taking turns.
///
/// # Errors
/// [`LookupError`], after 11 s at the latest.
pub async fn look_up(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    look_up_with(host, port, |host| {
        Ok((host, 0).to_socket_addrs()?.collect())
    })
    .await
}

/// Like [`look_up`], with another resolver than the system's.
///
/// # Errors
/// [`LookupError`].
pub async fn look_up_with(
    host: &str,
    port: u16,
    resolve: Resolver,
) -> Result<Vec<SocketAddr>, LookupError> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if let Ok(address) = host.parse() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let failed = |reason| LookupError {
        host: host.to_owned(),
        reason,
    };
    let mut lookup = Lookup::join_or_start(host, resolve).map_err(|it| failed(it.to_string()))?;
    let left = LIMIT.saturating_sub(lookup.began.elapsed());
    drop(timeout(left, lookup.answer.wait_for(Option::is_some)).await);
    let found = match &*lookup.answer.borrow() {
        Some(answer) => answer.found.clone(),
        None => Err(format!(
            "no name server answered within {} s",
            LIMIT.as_secs()
        )),
    };
    let mut found = found.map_err(failed)?;
    if found.is_empty() {
        return Err(failed("the name has no address".to_owned()));
    }
    found.iter_mut().for_each(|address| address.set_port(port));
    Ok(alternate_families(found))
}

fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut counts = [0, 0];
    let mut ranked = Vec::from_iter(addresses.into_iter().map(|address| {
        let count = &mut counts[usize::from(address.is_ipv6())];
        *count += 1;
        (*count, address)
    }));
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

/// A timeout for `work` that may have to connect first. It grows by the time of the slowest lookup
/// among the hosts that the work `needs`, so by at most 11 s.
///
/// # Errors
/// [`Elapsed`].
pub fn timeout_besides_lookups<T>(
    limit: Duration,
    needs: impl Fn(&str) -> bool,
    work: impl Future<Output = T>,
) -> impl Future<Output = Result<T, Elapsed>> {
    // An `async fn` would hold a large future twice.
    let mut work = Box::pin(work);
    async move {
        let (start, end) = (Instant::now(), tokio::time::Instant::now() + limit);
        let mut granted = Duration::ZERO;
        loop {
            let elapsed = match timeout_at(end + granted, &mut work).await {
                Ok(done) => return Ok(done),
                Err(elapsed) => elapsed,
            };
            let lookups = LOOKUPS.lock();
            let needed = lookups.iter().filter(|(host, _)| needs(host));
            match needed.map(|(_, lookup)| lookup.delay_since(start)).max() {
                Some(delay) if delay > granted => granted = delay,
                _ => return Err(elapsed),
            }
        }
    }
}
