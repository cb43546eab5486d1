//! Sends requests to one endpoint of a pool: it verifies the network, paces, repeats and splits.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use parking_lot::{Mutex, MutexGuard};
use quorate_http::{Answer, Endpoint};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::SemaphorePermit;
use tokio::time::{sleep, sleep_until};

use super::meter::Spent;
use super::reply::{Meaning, Miss, RpcError, WORDS, result_in};
use super::throttle::Throttle;
use super::{NODE_PATIENCE, Pool};

/// How long an endpoint that has failed is asked after the others.
const LAST: Duration = Duration::from_secs(30);

/// How often one request may be sent and meet a rate limit. Other requests may succeed meanwhile,
/// because some providers limit each method separately.
const TRIES: u32 = 7;

/// The pauses before a request is repeated after "not now", in milliseconds.
pub const REPEATS_MS: [u64; 2] = [100, 400];

/// The lengths of lists that providers' plans allow in one request.
const PARTS: [usize; 7] = [100, 50, 20, 10, 5, 2, 1];

/// After this time longer lists are tried again, because the plan may have changed.
const SPLIT: Duration = Duration::from_secs(3_600);

/// Parsing a larger answer would hold up the node's other tasks.
const LARGE_BYTES: usize = 128 << 10;

/// What a pool keeps for each endpoint.
pub(super) struct Member {
    endpoint: Endpoint,
    /// Requests wait here in order, so a caller that gives up uses no turn.
    queue: tokio::sync::Mutex<()>,
    standing: Mutex<Standing>,
    spent: Mutex<Spent>,
}

#[derive(Default)]
struct Standing {
    /// Its network was verified since it last failed.
    is_verified: bool,
    /// Until when it is asked after the others, and the failure that has caused that.
    last: Option<(Instant, Option<RpcError>)>,
    left_out: Option<RpcError>,
    /// Its height was above the one that counts.
    is_ahead: bool,
    /// Its latest block was far from that of the others, in either direction.
    is_out_of_step: bool,
    /// The longest list that it takes, and when that was found.
    part: Option<(usize, Instant)>,
    throttle: Throttle,
}

impl Member {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            queue: Default::default(),
            standing: Mutex::default(),
            spent: Mutex::default(),
        }
    }
}

/// A successful answer whose result has not been converted to the caller's type yet.
struct RawResult<'a> {
    answer: Answer,
    /// Where the result is in the answer's body. A copy would double the memory for a large block.
    range: Range<usize>,
    /// The request keeps its turn until the body is dropped, because the turns bound that memory.
    _turn: Option<SemaphorePermit<'a>>,
}

/// Runs `parse` once, and lets other tasks move to another thread if the answer is large.
fn run_parser(answer: &Answer, parse: &mut dyn FnMut()) {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread if answer.body.len() > LARGE_BYTES => {
            tokio::task::block_in_place(parse);
        }
        _ => parse(),
    }
}

/// One endpoint of a pool. It is displayed as its host.
#[derive(Clone, Copy)]
pub struct Server<'a> {
    pool: &'a Pool,
    index: usize,
    /// Whether a request waits for the end of a rate limit.
    waits: bool,
}

impl fmt::Display for Server<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.member().endpoint.fmt(f)
    }
}

impl<'a> Server<'a> {
    pub(super) fn new(pool: &'a Pool, index: usize) -> Self {
        Self {
            pool,
            index,
            waits: true,
        }
    }

    fn member(self) -> &'a Member {
        &self.pool.members[self.index]
    }

    fn standing(self) -> MutexGuard<'a, Standing> {
        self.member().standing.lock()
    }

    /// What counts against its history budget.
    pub(super) fn spent(self) -> MutexGuard<'a, Spent> {
        self.member().spent.lock()
    }

    /// Its position in the configuration.
    pub fn index(self) -> usize {
        self.index
    }

    /// The same endpoint, for requests that fail at once on a rate limit.
    #[must_use]
    pub fn hasty(self) -> Self {
        Self {
            waits: false,
            ..self
        }
    }

    /// Undoes [`Self::hasty`].
    pub(super) fn patient(self) -> Self {
        Self::new(self.pool, self.index)
    }

    /// "Not now", from this endpoint.
    pub fn unavailable(self, why: impl fmt::Display) -> RpcError {
        RpcError::Unavailable(format!("endpoint {self}: {why}"))
    }

    /// A refusal that this endpoint has sent inside a result.
    pub fn refusal(self, meaning: Meaning, why: &str) -> RpcError {
        let (what, message) = (format!("endpoint {self}"), self.quoted(why));
        RpcError::Refused {
            meaning,
            what,
            code: 0,
            message,
            data: None,
        }
    }

    /// A text from this endpoint, without secrets and without control characters.
    pub fn quoted(self, text: &str) -> String {
        self.member().endpoint.hide(text, WORDS)
    }

    /// Asks it after the others for a while.
    pub fn put_last(self, failure: Option<RpcError>) {
        self.standing().last = Some((Instant::now() + LAST, failure));
    }

    /// Verifies its network again before its next answer is used.
    pub fn doubt(self) {
        self.standing().is_verified = false;
    }

    /// While it is out of step, it is asked after the others. Unlike [`Self::put_last`], this outlasts
    /// the long pauses of an idle node.
    pub fn set_out_of_step(self, is_out_of_step: bool) {
        self.standing().is_out_of_step = is_out_of_step;
    }

    pub(super) fn is_out_of_step(self) -> bool {
        self.standing().is_out_of_step
    }

    pub(super) fn set_ahead(self, is_ahead: bool) {
        self.standing().is_ahead = is_ahead;
    }

    pub(super) fn is_ahead(self) -> bool {
        self.standing().is_ahead
    }

    pub(super) fn is_last(self) -> bool {
        self.standing()
            .last
            .as_ref()
            .is_some_and(|it| it.0 > Instant::now())
    }

    pub(super) fn failure(self) -> Option<RpcError> {
        self.standing()
            .last
            .clone()
            .filter(|it| it.0 > Instant::now())?
            .1
    }

    pub(super) fn left_out(self) -> Option<RpcError> {
        self.standing().left_out.clone()
    }

    pub(super) fn leave_out(self, why: Option<RpcError>) {
        self.standing().left_out = why;
    }

    pub(super) fn paused_until(self) -> Option<Instant> {
        Some(self.standing().throttle.paused(Instant::now())?.0)
    }

    pub(super) fn complaint(self) -> Option<String> {
        self.standing()
            .throttle
            .complaint(Instant::now())
            .map(str::to_owned)
    }

    /// Fails unless the network that this endpoint has named is the pool's.
    pub fn check_network(self, found: &str) -> Result<(), RpcError> {
        let expected = self.pool.network.clone().filter(|it| it != found);
        self.standing().is_verified = expected.is_none();
        expected.map_or(Ok(()), |expected| {
            let (endpoint, found) = (self.to_string(), self.quoted(found));
            Err(RpcError::OtherNetwork {
                endpoint,
                found,
                expected,
            })
        })
    }

    /// The network that it serves.
    pub async fn network(self) -> Result<String, RpcError> {
        let (method, params) = (self.pool.dialect.identify)();
        let read = |it: Value| (self.pool.dialect.network_in)(&it);
        let raw = self.repeat(method, &params).await?;
        self.convert(method, raw, read)
    }

    pub(super) async fn verify(self) -> Result<(), RpcError> {
        if self.pool.network.is_none() || self.standing().is_verified {
            return Ok(());
        }
        // A refusal of this question says nothing about the request that waits for it.
        let found = self
            .network()
            .await
            .map_err(|it| RpcError::Unavailable(it.advised()))?;
        self.check_network(&found)
            .inspect_err(|why| self.put_last(Some(why.clone())))
    }

    /// Calls a method.
    pub async fn ask<T: DeserializeOwned>(
        self,
        method: &str,
        params: &Value,
    ) -> Result<T, RpcError> {
        let raw = self.request(method, params).await?;
        self.convert(method, raw, Some)
    }

    /// Calls a method, and converts its result with `read`.
    pub async fn call<T>(
        self,
        method: &str,
        params: Value,
        read: impl Fn(Value) -> Option<T>,
    ) -> Result<T, RpcError> {
        let raw = self.request(method, &params).await?;
        self.convert(method, raw, read)
    }

    /// Asks about a list in parts of the length that the endpoint takes.
    pub async fn in_parts<'l, I, T, F: Future<Output = Result<Vec<T>, RpcError>>>(
        self,
        mut list: &'l [I],
        ask: impl Fn(&'l [I]) -> F,
    ) -> Result<Vec<T>, RpcError> {
        let known = self.standing().part.filter(|it| it.1.elapsed() < SPLIT);
        let (mut most, mut is_cut, mut all) =
            (known.map_or(PARTS[0], |it| it.0), false, Vec::new());
        while !list.is_empty() {
            let (part, rest) = list.split_at(most.min(list.len()));
            match (
                ask(part).await,
                PARTS.into_iter().find(|it| *it < part.len()),
            ) {
                (Err(why), Some(shorter)) if why.meaning() == Some(Meaning::NotUnderstood) => {
                    (most, is_cut) = (shorter, true);
                }
                (answer, _) => {
                    all.extend(answer?);
                    list = rest;
                    if is_cut {
                        self.standing().part = Some((most, Instant::now()));
                    }
                }
            }
        }
        Ok(all)
    }

    /// Converts a result. This is the only step that is compiled once for each caller.
    fn convert<R: DeserializeOwned, T>(
        self,
        method: &str,
        raw: RawResult<'_>,
        read: impl Fn(R) -> Option<T>,
    ) -> Result<T, RpcError> {
        let json = &raw.answer.body[raw.range.clone()];
        let mut converted = None;
        run_parser(&raw.answer, &mut || {
            converted = serde_json::from_slice(json).ok().and_then(&read);
        });
        converted.ok_or_else(|| self.invalid_result(method, json))
    }

    fn invalid_result(self, method: &str, json: &[u8]) -> RpcError {
        if json == b"null" && self.pool.dialect.null_is_gone.contains(&method) {
            return self.refusal(
                Meaning::Gone,
                &format!("it has no state of that block for {method}"),
            );
        }
        self.unavailable(format!(
            "it returned no valid result for {method}. If that lasts, add another endpoint"
        ))
    }

    /// Verifies the network, and calls a method. The future is boxed so that the transport is
    /// compiled once in this crate, and not again in each caller's.
    #[inline(never)]
    fn request(
        self,
        method: &'a str,
        params: &'a Value,
    ) -> BoxFuture<'a, Result<RawResult<'a>, RpcError>> {
        Box::pin(async move {
            self.verify().await?;
            self.repeat(method, params).await
        })
    }

    /// Sends a request until it has a result, or until repeating it is of no use.
    async fn repeat(self, method: &str, params: &Value) -> Result<RawResult<'a>, RpcError> {
        let mut tries = 0;
        let mut pauses = REPEATS_MS.into_iter();
        let is_patient = !self.pool.patience.is_zero();
        loop {
            let paused = self.standing().throttle.paused(Instant::now());
            if let Some((until, said)) = paused {
                let since = self.standing().throttle.limited_since();
                let patience = match is_patient && self.standing().throttle.has_answered() {
                    true => NODE_PATIENCE,
                    false => self.pool.patience,
                };
                let end = since.unwrap_or_else(Instant::now) + patience;
                if !self.waits || tries >= TRIES || until > end {
                    return Err(self.unavailable(format!(
                        "its rate limit is reached ({said}). Wait, or add another endpoint"
                    )));
                }
                sleep_until(until.into()).await;
            }
            let result = match self.post(method, params).await {
                None => continue,
                Some(Err(Miss::Limited(said, wish))) => {
                    self.standing()
                        .throttle
                        .limited(Instant::now(), &said, wish);
                    self.put_last(None);
                    tries += 1;
                    continue;
                }
                Some(Err(Miss::NotNow(_) | Miss::Faltered(_)))
                    if is_patient && pauses.len() > 0 =>
                {
                    sleep(Duration::from_millis(pauses.next().unwrap_or(0))).await;
                    continue;
                }
                Some(Err(Miss::Faltered(why) | Miss::Failed(why))) => {
                    self.doubt();
                    self.put_last(Some(self.unavailable(&why)));
                    return Err(self.unavailable(why));
                }
                Some(Err(Miss::NotNow(why))) => Err(self.unavailable(why)),
                Some(Err(Miss::Refused(error))) => Err(error),
                Some(Ok(raw)) => Ok(raw),
            };
            let mut standing = self.standing();
            standing.throttle.answered(Instant::now());
            standing.last.take_if(|it| it.1.is_some());
            return result;
        }
    }

    /// Sends a request when its turn has come, unless a rate limit has begun by then.
    async fn post(self, method: &str, params: &Value) -> Option<Result<RawResult<'a>, Miss>> {
        let pool = self.pool;
        let Member {
            endpoint, queue, ..
        } = self.member();
        // This may wait, so it comes before the queue, in which payments would wait too.
        pool.meter(self, 1).await;
        let first = queue.lock().await;
        let due = self.standing().throttle.due(Instant::now());
        if let Some(due) = due {
            sleep_until(due.into()).await;
        }
        let turn = pool.turns.acquire().await.ok();
        if self.paused_until().is_some() {
            return None;
        }
        let take = || pool.budget.as_ref()?.lock().take(Instant::now()).err();
        while let Some(wait) = take() {
            sleep(wait).await;
        }
        self.standing().throttle.sent(Instant::now());
        drop(first);
        let sent = async {
            let cookie = self.cookie().await.map_err(Miss::Failed)?;
            let basic = cookie
                .as_ref()
                .and_then(|it| format!("Basic {it}").parse().ok());
            let headers = HeaderMap::from_iter(basic.map(|it| (AUTHORIZATION, it)));
            *pool.requests.lock().entry(method.to_owned()).or_default() += 1;
            let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
            let limits = (pool.dialect.bytes, (pool.dialect.time)(method));
            let posted = pool
                .http
                .post_repeatable(endpoint, headers, body.to_string(), limits);
            let answer = posted
                .await
                .map_err(|why| Miss::Failed(format!("{why}. Check its URL, and that it runs")))?;
            let hide = |text: &str, most| match &cookie {
                Some(cookie) => endpoint.hide(&text.replace(cookie, "…"), most),
                None => endpoint.hide(text, most),
            };
            let what = format!("endpoint {self} refuses {method}");
            let mut range = Ok(0..0);
            run_parser(&answer, &mut || {
                range = result_in(&answer, &pool.dialect, method, &what, hide).map(|result| {
                    // The result is a slice of the body.
                    let start = result.as_ptr().addr() - answer.body.as_ptr().addr();
                    start..start + result.len()
                });
            });
            Ok(RawResult {
                range: range?,
                answer,
                _turn: turn,
            })
        };
        Some(sent.await)
    }

    /// The server writes a new cookie whenever it starts, so the file is read for every request.
    async fn cookie(self) -> Result<Option<String>, String> {
        let Some(path) = &self.pool.cookie else {
            return Ok(None);
        };
        // The other endpoints may belong to somebody else.
        if self.index != 0 {
            return Ok(None);
        }
        let text = tokio::fs::read_to_string(path).await.map_err(|why| {
            let home = match ["/home", "/root", "/run/user"].iter().any(|it| path.starts_with(it)) {
                true => {
                    ". Quorate's systemd unit hides home directories (ProtectHome), so for a \
                     service, move the cookie with -rpccookiefile"
                }
                false => "",
            };
            format!(
                "cannot read the cookie file {}: {why}. Check that the endpoint runs, and that this \
                 user may read the file (see -rpccookieperms){home}",
                path.display()
            )
        })?;
        Ok(Some(STANDARD.encode(text.trim())))
    }
}
