//! Sends each request to the current etcd member, and fails over to the next member when a request
//! fails.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::select_ok;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status, Streaming};

use super::Options;
use super::client::{Client, Member};
use super::members::Alarms;
use super::signed;
use super::wire::{RangeRequest, RangeResponse, WatchCreateRequest, WatchResponse};
use crate::api::StoreError;
use crate::meter::Meter;

/// How often a silent connection is asked whether it lives. Etcd ends one that asks more
/// often than every 5 s.
const KEEP_ALIVE: Duration = Duration::from_secs(6);

/// How long the answer may take. On a slow link it waits behind data.
const KEEP_ALIVE_ANSWER: Duration = Duration::from_secs(9);

/// How long each address of a member has to accept a connection without TLS.
const CONNECT: Duration = Duration::from_secs(2);

/// A name and a password.
#[derive(Clone)]
pub struct User {
    /// The name.
    pub name: String,
    /// The password.
    pub password: String,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Opens connections to members of etcd.
pub trait Dial: Send + Sync + 'static {
    /// A channel to this endpoint, which may connect later. `endpoint` comes with
    /// keep-alives set and with the scheme `http`; `tls` says whether
    /// `https` was asked for.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`], for an endpoint that can never be reached so.
    fn channel(&self, endpoint: Endpoint, tls: bool) -> Result<Channel, StoreError>;
}

/// Connections without TLS.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

impl Dial for Plain {
    fn channel(&self, endpoint: Endpoint, tls: bool) -> Result<Channel, StoreError> {
        match tls {
            false => Ok(endpoint.connect_with_connector_lazy(tower::service_fn(connect))),
            true => Err(StoreError::Unavailable(format!(
                "{} requires TLS, but no CA is configured: set storage.etcd_ca_path",
                endpoint.uri()
            ))),
        }
    }
}

async fn connect(uri: Uri) -> Result<TokioIo<TcpStream>, tower::BoxError> {
    let (host, port) = (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(80));
    let addresses = quorate_net::look_up(host, port).await?;
    let accept = |stream, _| std::future::ready(std::io::Result::Ok(TokioIo::new(stream)));
    Ok(quorate_net::connect(&addresses, CONNECT, accept).await?)
}

pub(super) struct Connection {
    hosts: Vec<String>,
    members: Vec<Member>,
    current: AtomicUsize,
    user: Option<User>,
    prefix: String,
    timeout: Duration,
    pub(super) alarms: Alarms,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints: Vec<_> = self.members.iter().map(|member| &member.at).collect();
        f.debug_struct("Connection")
            .field("endpoints", &endpoints)
            .field("prefix", &self.prefix)
            .finish_non_exhaustive()
    }
}

impl Connection {
    pub(super) fn new(options: &Options, dial: Arc<dyn Dial>) -> Result<Self, StoreError> {
        let (mut members, mut hosts) = (Vec::new(), Vec::new());
        for at in &options.endpoints {
            let (tls, host) = match at.split_once("://") {
                Some(("https", host)) => (true, host),
                Some((_, host)) => (false, host),
                None => (false, at.as_str()),
            };
            let endpoint = Endpoint::from_shared(format!("http://{host}")).map_err(|error| {
                StoreError::Unavailable(format!(
                    "etcd endpoint {at:?} is not a valid address: {error}"
                ))
            })?;
            hosts.push(endpoint.uri().host().unwrap_or_default().to_owned());
            let endpoint = endpoint
                .http2_keep_alive_interval(KEEP_ALIVE)
                .keep_alive_timeout(KEEP_ALIVE_ANSWER);
            members.push(Member::new(at.clone(), &dial.channel(endpoint, tls)?));
        }
        if members.is_empty() {
            return Err(StoreError::Unavailable(
                "no etcd endpoint is configured: set storage.etcd_endpoints".into(),
            ));
        }
        Ok(Self {
            hosts,
            members,
            current: AtomicUsize::new(0),
            user: options.user.clone(),
            prefix: options.prefix.clone(),
            timeout: options.request_timeout,
            alarms: Alarms::default(),
        })
    }

    /// Looks up the names of all members, and waits for the first answer. A request does not wait for
    /// a slow lookup, because another member may be reachable. Its answer serves a later request.
    pub(super) async fn look_up(&self) -> Result<(), quorate_net::LookupError> {
        let lookups = self
            .hosts
            .iter()
            .map(|host| Box::pin(quorate_net::look_up(host, 0)));
        select_ok(lookups).await.map(drop)
    }

    /// The key as etcd has it.
    pub(super) fn full(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// How many members are configured.
    pub(super) fn count(&self) -> usize {
        self.members.len()
    }

    /// Where a member is, as the configuration names it.
    pub(super) fn endpoint(&self, member: usize) -> &str {
        self.members.get(member).map_or("", |member| &member.at)
    }

    /// One request to a member, whichever that is.
    pub(super) async fn ask<M: Clone + prost::Message, T, F>(
        &self,
        member: usize,
        message: M,
        request: impl Fn(Client, M) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let Some(member) = self.members.get(member) else {
            return Err(Status::internal("there is no such member"));
        };
        let user = self.user.as_ref();
        member.ask(user, self.timeout, message, request).await
    }

    /// Switches to the next member after a failure, and returns the failure's description.
    fn failed(&self, member: usize, error: impl fmt::Display) -> String {
        let at = self.endpoint(member);
        // Manual: A request to a member of etcd failed. The node tries the next member.
        tracing::debug!(endpoint = at, %error, "etcd.trouble");
        let told = format!("{at}: {error}");
        // Many requests may fail at once, but only the first one switches.
        let next = (member + 1) % self.members.len();
        // If the exchange fails, another request has already switched.
        let _ = self
            .current
            .compare_exchange(member, next, Ordering::Relaxed, Ordering::Relaxed);
        told
    }

    /// Who is asked now.
    pub(super) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed) % self.members.len()
    }

    /// Counts what the current member sends.
    pub(super) fn meter(&self) -> Meter {
        self.members[self.current()].meter.clone()
    }

    /// Switches away from a member, if it is still the current one.
    pub(super) fn leave(&self, member: usize) {
        drop(self.failed(member, "is silent"));
    }

    /// Runs one request, and turns to the next member when it fails.
    pub(super) async fn run<M: Clone + prost::Message, T, F>(
        &self,
        message: M,
        request: impl Fn(Client, M) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let member = self.current();
        let status = match self.ask(member, message, request).await {
            Ok(answer) => return Ok(answer),
            Err(status) => status,
        };
        let refused = is_lasting(&status);
        let large = is_too_large(&status) || status.code() == Code::DeadlineExceeded;
        let why = match refused {
            true => words(&status),
            false => self.failed(member, words(&status)),
        };
        Err(Failure {
            refused,
            large,
            why,
        })
    }

    /// The first keys of a range, at most so many; fewer when those are too many to arrive.
    pub(super) async fn pages(
        &self,
        mut range: RangeRequest,
        page: i64,
    ) -> Result<RangeResponse, StoreError> {
        range.limit = page;
        loop {
            match self.run(range.clone(), Client::range).await {
                Err(failure) if failure.large && range.limit > 1 => {
                    range.limit = (range.limit / 8).max(1);
                }
                answer => return Ok(answer?),
            }
        }
    }

    /// The changes of these keys from a revision on.
    pub(super) async fn watch(
        &self,
        key: String,
        range_end: Vec<u8>,
        from: u64,
    ) -> Result<Streaming<WatchResponse>, StoreError> {
        let create = WatchCreateRequest {
            key: key.into(),
            range_end,
            start_revision: signed(from),
        };
        Ok(self.run(create, Client::watch).await?)
    }
}

pub(super) struct Failure {
    /// Every member would refuse this request too.
    pub(super) refused: bool,
    /// A smaller answer may arrive.
    large: bool,
    why: String,
}

impl From<Failure> for StoreError {
    fn from(failure: Failure) -> Self {
        Self::Unavailable(failure.why)
    }
}

/// Whether another member will say the same, and the request had no effect: no room,
/// no permission, or a request that etcd does not understand.
fn is_lasting(status: &Status) -> bool {
    match status.code() {
        Code::ResourceExhausted => !status.message().contains("too many requests"),
        Code::InvalidArgument | Code::PermissionDenied => true,
        _ => false,
    }
}

/// Whether the answer was larger than a client takes.
pub(super) fn is_too_large(status: &Status) -> bool {
    status.code() == Code::OutOfRange
}

/// What etcd says, or gRPC in its place.
pub(super) fn words(status: &Status) -> String {
    match status.message() {
        "" => status.code().to_string(),
        message => message.to_owned(),
    }
}
