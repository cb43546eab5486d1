//! Sends requests to a single etcd member, and authenticates this node to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use parking_lot::RwLock;
use tonic::metadata::{AsciiMetadataValue, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use super::User;
use super::wire::auth_client::AuthClient;
use super::wire::kv_client::KvClient;
use super::wire::maintenance_client::MaintenanceClient;
use super::wire::watch_client::WatchClient;
use super::wire::watch_request::RequestUnion;
use super::wire::{
    AuthenticateRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use crate::meter::{Meter, MeteredChannel};

/// The longest that an answer may keep arriving. A page of large segments needs minutes at 512 kbit/s.
pub const LONGEST_ANSWER: Duration = Duration::from_secs(600);

/// A large request gets the time to be sent at this rate (384 kbit/s), because its progress cannot be seen.
const SENT_BYTES_PER_MS: u64 = 48;

/// Answers with many keys or changes are larger than gRPC's default allows.
const MAX_MESSAGE: usize = 64 * 1024 * 1024;

type Line = InterceptedService<MeteredChannel, Caller>;

/// Adds the auth token to each request, and asks a member without a leader to fail the request.
#[derive(Clone, Debug, Default)]
pub(super) struct Caller(Arc<RwLock<Option<AsciiMetadataValue>>>);

impl Caller {
    fn token(&self) -> Option<AsciiMetadataValue> {
        self.0.read().clone()
    }
}

impl Interceptor for Caller {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert("hasleader", MetadataValue::from_static("true"));
        if let Some(token) = self.token() {
            metadata.insert("token", token);
        }
        Ok(request)
    }
}

/// Asks one member.
#[derive(Clone, Debug)]
pub(super) struct Client {
    kv: KvClient<Line>,
    watch: WatchClient<Line>,
    pub(super) maintenance: MaintenanceClient<Line>,
}

impl Client {
    fn new(channel: &MeteredChannel, caller: &Caller) -> Self {
        let line = || InterceptedService::new(channel.clone(), caller.clone());
        Self {
            kv: KvClient::new(line()).max_decoding_message_size(MAX_MESSAGE),
            watch: WatchClient::new(line()).max_decoding_message_size(MAX_MESSAGE),
            maintenance: MaintenanceClient::new(line()),
        }
    }

    pub(super) async fn range(mut self, range: RangeRequest) -> Result<RangeResponse, Status> {
        Ok(self.kv.range(range).await?.into_inner())
    }

    pub(super) async fn txn(mut self, txn: TxnRequest) -> Result<TxnResponse, Status> {
        Ok(self.kv.txn(txn).await?.into_inner())
    }

    pub(super) async fn watch(
        mut self,
        create: WatchCreateRequest,
    ) -> Result<Streaming<WatchResponse>, Status> {
        let create = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        // The watch ends when nothing can be asked for any more.
        let asked = stream::iter([create]).chain(stream::pending());
        Ok(self.watch.watch(asked).await?.into_inner())
    }
}

/// Keeps the bytes of a request in a sum, until the request ends or is dropped.
struct Counted<'a> {
    sum: &'a AtomicU64,
    bytes: u64,
}

impl<'a> Counted<'a> {
    fn new(sum: &'a AtomicU64, bytes: u64) -> Self {
        sum.fetch_add(bytes, Ordering::Relaxed);
        Self { sum, bytes }
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A member that is configured.
pub(super) struct Member {
    /// Where it is, as the configuration names it.
    pub(super) at: String,
    /// Counts all answers together, because a small one can wait behind a large one.
    pub(super) meter: Meter,
    /// The bytes of the unanswered requests, behind which a new request may have to wait.
    unanswered: AtomicU64,
    client: Client,
    auth: AuthClient<Channel>,
    caller: Caller,
    /// Whether it was asked for a token; held by whoever asks.
    asked: tokio::sync::Mutex<bool>,
}

impl Member {
    pub(super) fn new(at: String, channel: &Channel) -> Self {
        let caller = Caller::default();
        let meter = Meter::default();
        Self {
            at,
            client: Client::new(&meter.channel(channel.clone()), &caller),
            meter,
            unanswered: AtomicU64::new(0),
            auth: AuthClient::new(channel.clone()),
            caller,
            asked: tokio::sync::Mutex::default(),
        }
    }

    /// One request; sent once more with a new token when etcd does not take the old one.
    pub(super) async fn ask<M: Clone + prost::Message, T, F>(
        &self,
        user: Option<&User>,
        patience: Duration,
        message: M,
        request: impl Fn(Client, M) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let _counted = Counted::new(&self.unanswered, message.encoded_len() as u64);
        let sending_ms = self.unanswered.load(Ordering::Relaxed) / SENT_BYTES_PER_MS;
        let patience = patience + Duration::from_millis(sending_ms);
        let asked = async {
            let Some(user) = user else {
                return request(self.client.clone(), message).await;
            };
            self.log_in(user, None).await?;
            let token = self.caller.token();
            match request(self.client.clone(), message.clone()).await {
                Err(status) if wants_another_token(&status) => {
                    self.log_in(user, Some(token)).await?;
                    request(self.client.clone(), message).await
                }
                answer => answer,
            }
        };
        let answer = self.meter.wait(patience, LONGEST_ANSWER, asked).await;
        if answer.is_none() && user.is_some() {
            // etcd's default token names a Raft index. An etcd that was emptied or restored waits
            // for that index instead of refusing the token (etcd issue 11377).
            if let Ok(mut asked) = self.asked.try_lock() {
                *asked = false;
            }
        }
        answer.unwrap_or_else(|| {
            let why = format!("no answer within {patience:.0?}");
            Err(Status::deadline_exceeded(why))
        })
    }

    /// Asks for a token, at first and when this old one is taken no more. Of several that
    /// find theirs old at once, one asks and the others wait.
    async fn log_in(
        &self,
        user: &User,
        old: Option<Option<AsciiMetadataValue>>,
    ) -> Result<(), Status> {
        let mut asked = self.asked.lock().await;
        if *asked && old.is_none_or(|old| old != self.caller.token()) {
            return Ok(());
        }
        let request = AuthenticateRequest {
            name: user.name.clone(),
            password: user.password.clone(),
        };
        let token = match self.auth.clone().authenticate(request).await {
            Ok(answer) => {
                let token = answer.into_inner().token.parse();
                Some(token.map_err(|_| {
                    Status::internal("etcd returned an auth token that is not valid text")
                })?)
            }
            // Authentication is disabled in etcd.
            Err(status) if status.code() == Code::FailedPrecondition => {
                // Manual: `storage.etcd_user` is set, but etcd has authentication turned off.
                tracing::warn!(endpoint = self.at, "etcd.auth_is_off");
                None
            }
            Err(status) => return Err(status),
        };
        *self.caller.0.write() = token;
        *asked = true;
        Ok(())
    }
}

/// Returns whether a new token is needed. The token may have expired, it may be a JWT that was
/// issued before users or roles changed, or authentication may have just been enabled.
fn wants_another_token(status: &Status) -> bool {
    let says = |words| status.message().contains(words);
    match status.code() {
        Code::Unauthenticated => true,
        Code::InvalidArgument => {
            says("revision of auth store is old") || says("user name is empty")
        }
        _ => false,
    }
}
