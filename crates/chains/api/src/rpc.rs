//! The JSON-RPC client of all chains: a pool of the endpoints of one network.
//!
//! | an endpoint | then |
//! |-|-|
//! | closes the connection, or says "not now" | the request is repeated |
//! | is unreachable or slow | the next one is asked, and this one comes last for a while |
//! | has a rate limit | the next one is asked; if there is none, the request waits, and later ones are paced |
//! | refuses the request, or lacks the block | the next one is asked |
//! | lags or runs ahead | the height of the majority counts: see [`Heights`] |
//! | serves another network | its answers are never used |
//!
//! Every request must be harmless when it is repeated. Errors name only an endpoint's host, because
//! its URL may hold a key.

mod failover;
mod heights;
mod meter;
mod reply;
mod server;
mod throttle;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_http::{Endpoint, Http};
use quorate_protocol::sends::Sent;
use serde_json::Value;
use tokio::sync::Semaphore;

use self::failover::Failover;
pub use self::heights::{Counted, Heights, reached_by_half};
pub use self::meter::{Forecast, HISTORY_PER_DAY, Meter, OverBudget};
pub use self::reply::{Class, Meaning, RpcError, mentions};
use self::server::Member;
pub use self::server::{REPEATS_MS, Server};
use self::throttle::Budget;
use crate::api::history::Kept;
use crate::api::{ChainError, Trouble, TroubleKind};
use crate::recall::Recall;

/// How long a command waits for an endpoint that answers nothing but a rate limit.
const PATIENCE: Duration = Duration::from_secs(20);

/// The same for a node, and for an endpoint that has answered before. It is more than a minute,
/// because some limits count by the minute.
pub const NODE_PATIENCE: Duration = Duration::from_secs(75);

/// An endpoint is not left out for a rate limit that ends within this time.
const BRIEF: Duration = Duration::from_secs(2);

/// The default of `chain.standstill_ms` for a height that rises every few seconds.
pub const SHORT_STANDSTILL: Duration = Duration::from_secs(60);

/// The same for a height that rises every few minutes.
pub const LONG_STANDSTILL: Duration = Duration::from_secs(20 * 60);

/// The most requests that are open at once.
const AT_ONCE: usize = 8;

/// What a pool must know about a chain.
#[derive(Clone, Copy)]
pub struct Dialect {
    /// The method and the parameters whose result names the network.
    pub identify: fn() -> (&'static str, Value),
    /// Reads the network's name from that result.
    pub network_in: fn(&Value) -> Option<String>,
    /// Recognises the code and the message of an error. Providers' usual errors need no entry.
    pub classify: fn(i64, &str) -> Option<Class>,
    /// The methods for which a result of `null` means that the state is pruned.
    pub null_is_gone: &'static [&'static str],
    /// The methods that endpoints refuse with the error code of a rate limit. For these, only an HTTP
    /// status or words show a real limit.
    pub refused_like_limits: &'static [&'static str],
    /// What to do about an HTTP status.
    pub advice: &'static [(u16, &'static str)],
    /// How long a method may take. The engine waits for 10 s.
    pub time: fn(&str) -> Duration,
    /// The most bytes in an answer.
    pub bytes: usize,
}

/// The endpoints of one network, in the order of preference.
pub struct Pool {
    /// Ends the sends that a client makes in the background.
    pub recall: Recall,
    /// The heights that say what is final.
    pub final_heights: Mutex<Heights>,
    /// The heights of the latest blocks, on a chain that reports those separately.
    pub latest_heights: Mutex<Heights>,
    dialect: Dialect,
    http: Http,
    members: Vec<Member>,
    network: Option<String>,
    cookie: Option<PathBuf>,
    turns: Semaphore,
    patience: Duration,
    budget: Option<Mutex<Budget>>,
    /// How many requests each endpoint may be sent in 24 hours under a [`Meter`].
    history_per_day: u64,
    requests: Mutex<BTreeMap<String, u64>>,
    /// The greatest height since all endpoints last answered.
    highest: Mutex<u64>,
    /// The two endpoints that last disagreed, and what they showed.
    dispute: Mutex<Option<([usize; 2], Trouble)>>,
}

impl Pool {
    /// Prepares the client without contacting an endpoint. It trusts the CA certificates in a file,
    /// or those of the system.
    pub fn new(dialect: Dialect, all: &[Endpoint], ca: Option<&Path>) -> Result<Self, ChainError> {
        if all.is_empty() {
            let why = "no endpoint is given: set chain.endpoints or chain.endpoints_path";
            return Err(ChainError::Settings(why.into()));
        }
        let http = Http::trusting(ca, "chain.ca_path or --rpc-ca-path", PATIENCE);
        Ok(Self {
            recall: Recall::default(),
            final_heights: Mutex::default(),
            latest_heights: Mutex::default(),
            dialect,
            http: http.map_err(ChainError::Settings)?,
            members: all.iter().cloned().map(Member::new).collect(),
            network: None,
            cookie: None,
            turns: Semaphore::new(AT_ONCE),
            patience: PATIENCE,
            budget: None,
            history_per_day: HISTORY_PER_DAY,
            requests: Mutex::default(),
            highest: Mutex::default(),
            dispute: Mutex::default(),
        })
    }

    /// Uses only the endpoints that serve this network. Any network passes if the name is empty.
    #[must_use]
    pub fn of_network(self, name: &str) -> Self {
        let network = (!name.is_empty()).then(|| name.to_owned());
        Self { network, ..self }
    }

    /// Reads `user:password` from a file for each request. Only the first endpoint gets it, because
    /// the others may belong to somebody else.
    #[must_use]
    pub fn with_cookie(self, cookie: Option<PathBuf>) -> Self {
        Self { cookie, ..self }
    }

    /// Waits this long for an endpoint that answers nothing but a rate limit.
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Lets the lower of two heights count until it has stood still for this long.
    #[must_use]
    pub fn with_standstill(self, standstill: Duration) -> Self {
        Self {
            final_heights: Heights::new(standstill).into(),
            latest_heights: Heights::new(standstill.min(SHORT_STANDSTILL)).into(),
            ..self
        }
    }

    /// Sends one request at a time, which bounds the memory for large answers.
    #[must_use]
    pub fn one_at_a_time(self) -> Self {
        let turns = Semaphore::new(1);
        Self { turns, ..self }
    }

    /// Delays requests so that no more than this many are sent in any 24 hours.
    #[must_use]
    pub fn with_budget(self, per_day: Option<u64>) -> Self {
        let budget = per_day.map(|per_day| Mutex::new(Budget::new(per_day)));
        Self { budget, ..self }
    }

    /// Lets [`Meter`]s send each endpoint this many requests in any 24 hours.
    #[must_use]
    pub fn with_history_budget(self, history_per_day: u64) -> Self {
        Self {
            history_per_day,
            ..self
        }
    }

    /// An endpoint by its index.
    pub fn server(&self, index: usize) -> Server<'_> {
        Server::new(self, index)
    }

    /// All endpoints.
    pub fn servers(&self) -> impl ExactSizeIterator<Item = Server<'_>> {
        (0..self.members.len()).map(|index| self.server(index))
    }

    /// The endpoints that are not left out. Those whose height is off, or that have just failed, come last.
    fn usable(&self) -> Vec<Server<'_>> {
        let mut all = Vec::from_iter(self.servers().filter(|it| it.left_out().is_none()));
        all.sort_by_cached_key(|server| {
            let is_off = server.is_ahead() || server.is_out_of_step();
            (is_off, server.is_last())
        });
        all
    }

    /// Fails if an endpoint serves another network. It waits for no rate limit, and an unavailable
    /// endpoint is checked before its first use.
    pub async fn check_network(&self) -> Result<(), RpcError> {
        let checks = Vec::from_iter(self.servers().map(|it| it.hasty().verify()));
        for checked in join_all(checks).await {
            match checked {
                Err(error @ RpcError::OtherNetwork { .. }) => return Err(error),
                Err(why) => {
                    // Manual: An Ethereum endpoint did not answer when the node started. The node
                    // asks it again.
                    tracing::warn!(%why, "chain.endpoint_away: the endpoint is unavailable and will be retried");
                }
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Asks one endpoint after another, and waits for a rate limit only if no other one answers.
    pub async fn in_order<'a, T, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        ask: impl Fn(Server<'a>) -> F,
    ) -> Result<T, Vec<RpcError>> {
        let mut failover = Failover::new(self);
        while let Some(server) = failover.next_server() {
            match ask(server).await {
                Ok(answer) => return Ok(answer),
                Err(error) => failover.failed(server, error),
            }
        }
        Err(failover.into_errors())
    }

    /// The answer of the first endpoint that has one.
    pub async fn first<'a, T, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        ask: impl Fn(Server<'a>) -> F,
    ) -> Result<T, RpcError> {
        self.in_order(ask).await.map_err(RpcError::combined)
    }

    /// Like [`Self::first`], for a fact that the caller can report as missing. It is missing only if
    /// every endpoint refuses it, and none says "not now".
    pub async fn shown<'a, T, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        ask: impl Fn(Server<'a>) -> F,
    ) -> Result<Kept<T>, RpcError> {
        let mut all = match self.in_order(ask).await {
            Ok(fact) => return Ok(Ok(fact)),
            Err(all) => all,
        };
        // An endpoint that is left out for the moment may have it.
        let away = self
            .left_out()
            .into_iter()
            .filter(|it| matches!(it, RpcError::Unavailable(_)) && !all.contains(it));
        all.extend(Vec::from_iter(away));
        match &all[..] {
            _ if all.iter().all(|it| it.meaning().is_some()) && !self.usable().is_empty() => {
                Ok(Err(RpcError::joined(&all)))
            }
            [only] => Err(only.clone()),
            _ => Err(RpcError::Unavailable(RpcError::joined(&all))),
        }
    }

    /// Like [`Self::shown`], for records that an endpoint can leave out without saying so. It asks all
    /// endpoints that work, and returns the answer of the greatest size.
    pub async fn fullest<'a, T, S: Ord, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        ask: impl Fn(Server<'a>) -> F,
        size: impl Fn(&T) -> S,
    ) -> Result<Kept<T>, RpcError> {
        let mut working = self.usable();
        working.retain(|server| server.failure().is_none());
        if working.len() > 1 {
            let answers = join_all(Vec::from_iter(working.into_iter().map(&ask))).await;
            if let Some(fullest) = answers.into_iter().flatten().rev().max_by_key(size) {
                return Ok(Ok(fullest));
            }
        }
        self.shown(ask).await
    }

    /// Asks all endpoints at once, and returns the answers in their order. While one of them works,
    /// it neither asks one that has just failed, nor waits for a rate limit.
    pub async fn each<'a, T, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        ask: impl Fn(Server<'a>) -> F,
    ) -> Vec<Result<T, RpcError>> {
        let (ask, none_works) = (&ask, self.usable().iter().all(|it| it.failure().is_some()));
        let asked = self.servers().map(|server| async move {
            match server.failure().filter(|_| !none_works) {
                Some(why) => Err(why),
                None if self.members.len() == 1 => ask(server).await,
                None => ask(server.hasty()).await,
            }
        });
        let mut answers = join_all(Vec::from_iter(asked)).await;
        let limited = self.servers().filter(|it| it.paused_until().is_some());
        if let Some(server) = limited.min_by_key(|it| it.paused_until())
            && answers.len() > 1
            && answers.iter().all(Result::is_err)
        {
            answers[server.index()] = ask(server).await;
        }
        answers
    }

    /// Sends a transaction to every endpoint, and returns the answer that [`Sent::prevailing`] selects.
    /// If most endpoints give a verdict against the transaction, that counts instead.
    pub async fn broadcast<'a, F: Future<Output = Result<(), RpcError>>>(
        &'a self,
        meaning: fn(&RpcError) -> Sent,
        is_verdict: fn(&RpcError) -> bool,
        send: impl Fn(Server<'a>) -> F,
    ) -> Result<(), RpcError> {
        let mut results = self.each(send).await;
        let answers = Vec::from_iter(
            results
                .iter()
                .map(|result| result.as_ref().err().map_or(Sent::Held, meaning)),
        );
        let verdicts = results.iter().zip(&answers).filter(|(result, answer)| {
            matches!(answer, Sent::Failed(_)) && result.as_ref().is_err_and(is_verdict)
        });
        let is_rejected = verdicts.count() > results.len() / 2;
        let is_accepted = results.iter().any(Result::is_ok);
        match Sent::prevailing(&Vec::from_iter(&answers)) {
            // Endpoints can share a mempool, and a slower one then answers "already known".
            Some(at) if !is_rejected && is_accepted && answers[at] == Sent::Held => Ok(()),
            Some(at) if !is_rejected && !matches!(answers[at], Sent::Failed(_)) => {
                results.swap_remove(at)
            }
            _ => Err(RpcError::combined(
                results.into_iter().filter_map(Result::err).collect(),
            )),
        }
    }

    /// Asks every endpoint for its height. Those that fail, or are more than `lag` from the height
    /// that counts, are left out until they pass. Returns the others' answers in the order of
    /// preference, and never none.
    pub async fn choose<'a, T, F: Future<Output = Result<(u64, T), RpcError>>>(
        &'a self,
        lag: u64,
        probe: impl Fn(Server<'a>) -> F,
    ) -> Result<Vec<(u64, T)>, RpcError> {
        let (mut answers, mut passed) = (self.each(&probe).await, Vec::new());
        for server in self.usable() {
            let is_brief = server
                .paused_until()
                .is_some_and(|it| it < Instant::now() + BRIEF);
            if is_brief
                && answers[server.index()].is_err()
                && let Ok(answer) = tokio::time::timeout(2 * BRIEF, probe(server)).await
            {
                answers[server.index()] = answer;
            }
        }
        let best = answers.iter().flatten().fold(0, |best, it| it.0.max(best));
        let heights = answers
            .iter()
            .enumerate()
            .filter_map(|(index, answer)| Some((index, answer.as_ref().ok()?.0)));
        let counted = self
            .final_heights
            .lock()
            .count(&heights.collect(), lag, Instant::now());
        let mut highest = self.highest.lock();
        *highest = if answers.iter().all(Result::is_ok) {
            best
        } else {
            best.max(*highest)
        };
        for (server, answer) in self.servers().zip(answers) {
            // While the others lag, an endpoint that has failed is asked again in the next poll.
            if answer.is_err() && best.saturating_add(lag) < *highest {
                server.put_last(None);
            }
            let mut objection = None;
            let mut is_ahead = false;
            if let (Ok((height, _)), Some(counted)) = (&answer, &counted) {
                is_ahead = *height > counted.height;
                objection = self.objection(server, *height, counted, lag);
            }
            server.set_ahead(is_ahead);
            server.leave_out(match objection {
                Some(why) => Some(server.unavailable(why)),
                None => answer
                    .map(|shown| passed.push(((is_ahead, server.is_last()), shown)))
                    .err(),
            });
        }
        passed.sort_by_key(|it| it.0);
        match passed.is_empty() {
            true => Err(RpcError::combined(self.left_out())),
            false => Ok(passed.into_iter().map(|it| it.1).collect()),
        }
    }

    /// Why an endpoint's height does not count, if it is more than `tolerance` from the one that does.
    pub fn objection(
        &self,
        server: Server<'_>,
        height: u64,
        counted: &Counted,
        tolerance: u64,
    ) -> Option<String> {
        let others = Vec::from_iter(
            self.servers()
                .filter(|other| other.index() != server.index()),
        );
        let valid = counted.height;
        if counted.standing_still.contains(&server.index()) {
            Some(format!(
                "it stands still at block {height}, but another endpoint is at {valid}"
            ))
        } else if height.abs_diff(valid) <= tolerance {
            None
        } else if height < valid {
            Some(format!(
                "it is at block {height}, but another endpoint is at {valid}"
            ))
        } else if let [other] = others[..] {
            Some(format!(
                "it is at block {height}, but {other} is only at {valid}. The lower height counts, so \
                 payments take longer. Compare both with a block explorer, and replace the wrong \
                 endpoint or add a third"
            ))
        } else {
            Some(format!(
                "it is at block {height}, but a majority of the endpoints that answer has reached only {valid}"
            ))
        }
    }

    /// An endpoint that is left out for being ahead of the only other one. The other one may lag, so
    /// this one is better for what must be recent but need not be final.
    pub fn ahead_of_the_other(&self) -> Option<Server<'_>> {
        let is_wanted = |server: &Server<'_>| {
            server.is_ahead() && server.left_out().is_some() && self.usable().len() == 1
        };
        self.servers().find(is_wanted)
    }

    /// Asks several endpoints for the hash of a final block, and fails unless they [`Self::agree`].
    pub async fn compare<'a, T: PartialEq, F: Future<Output = Result<T, RpcError>>>(
        &'a self,
        height: u64,
        hash: impl Fn(Server<'a>) -> F,
    ) -> Result<(), Trouble> {
        // An endpoint that is ahead may be on another branch, and that may be the right one.
        let mut all = Vec::from_iter(
            self.servers()
                .filter(|server| server.left_out().is_none() || server.is_ahead()),
        );
        if all.len() == 1 {
            all.clear();
        }
        let hashes = join_all(Vec::from_iter(all.iter().map(|it| hash(it.hasty())))).await;
        self.agree(
            height,
            all.into_iter()
                .zip(hashes)
                .filter_map(|(by, it)| Some((by, it.ok()?))),
        )
    }

    /// Fails if two endpoints show different hashes for a final block. It then fails until those two
    /// agree, because the one that falls silent may be the honest one.
    pub fn agree<'a, T: PartialEq>(
        &self,
        height: u64,
        hashes: impl IntoIterator<Item = (Server<'a>, T)>,
    ) -> Result<(), Trouble> {
        let (all, mut dispute) = (Vec::from_iter(hashes), self.dispute.lock());
        dispute.take_if(|(both, _)| {
            both.iter()
                .all(|at| all.iter().any(|it| it.0.index() == *at))
        });
        if let Some((one, hash)) = all.first()
            && let Some((other, _)) = all.iter().find(|it| it.1 != *hash)
        {
            let why = format!(
                "{one} and {other} show different blocks at height {height}, and both report their \
                 block as final: compare them with a block explorer, and remove the wrong endpoint"
            );
            *dispute = Some((
                [one.index(), other.index()],
                Trouble::new(TroubleKind::EndpointsDisagree, why),
            ));
        }
        dispute.clone().map_or(Ok(()), |it| Err(it.1))
    }

    /// Waits until the budget has room for a request that is less urgent than a payment.
    pub async fn spare_turn(&self) {
        let wait = || Some(self.budget.as_ref()?.lock().until_spare(Instant::now()));
        while let Some(wait) = wait().filter(|it| !it.is_zero()) {
            tokio::time::sleep(wait).await;
        }
    }

    /// How many requests were sent so far, by method.
    pub fn requests(&self) -> BTreeMap<String, u64> {
        self.requests.lock().clone()
    }

    /// Why [`Self::choose`] has left some endpoints out.
    pub fn left_out(&self) -> Vec<RpcError> {
        self.servers().filter_map(Server::left_out).collect()
    }

    /// The part of [`Self::left_out`] that is a fault. It lacks the endpoints whose height has been
    /// off only briefly, which happens to sound providers too.
    pub fn faults(&self) -> Vec<RpcError> {
        self.servers()
            .filter(|server| !self.is_briefly_apart(*server))
            .filter_map(Server::left_out)
            .collect()
    }

    /// The rest of [`Self::left_out`].
    pub fn brief_distances(&self) -> Vec<RpcError> {
        self.servers()
            .filter(|server| self.is_briefly_apart(*server))
            .filter_map(Server::left_out)
            .collect()
    }

    /// See [`Heights::is_briefly_apart`].
    pub fn is_briefly_apart(&self, server: Server<'_>) -> bool {
        self.final_heights.lock().is_briefly_apart(server.index())
    }

    /// The rate limits that have delayed requests lately, and what to do about each.
    pub fn limits(&self) -> Vec<String> {
        let limits = self.servers().filter_map(|server| {
            Some(format!(
                "{server} limits this node's requests: {}. Payments are slower while this lasts. Add \
                 another endpoint, or move to a larger plan",
                server.complaint()?
            ))
        });
        let budget = self.budget.as_ref().map(Mutex::lock);
        let budget = budget.filter(|it| it.is_used_up(Instant::now())).map(|it| {
            format!(
                "chain.max_requests_per_day ({}) is used up, so requests wait and payments are \
                 slower. Raise it if your provider's plan allows more",
                it.per_day
            )
        });
        limits.chain(budget).collect()
    }

    /// The rate limits, and the endpoints that have a fault while another one works.
    pub fn troubles(&self) -> Vec<Trouble> {
        let left_out = self
            .faults()
            .into_iter()
            .filter(|_| !self.usable().is_empty());
        let left_out = left_out.map(|why| Trouble::new(TroubleKind::EndpointLeftOut, why));
        let limits = self.limits().into_iter();
        limits
            .map(|why| Trouble::new(TroubleKind::RateLimited, why))
            .chain(left_out)
            .collect()
    }
}
