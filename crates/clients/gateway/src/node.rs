//! Makes gRPC calls to the node on behalf of one caller. Pages that refresh themselves share
//! their answers, so the node's load does not grow with the number of open pages.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use quorate_client::{Client, Error, older_nodes};
use quorate_protocol::wire::GetCallerResponse;
use quorate_review::Session;
use tokio::sync::{OnceCell, Semaphore};

use crate::error::Problem;

/// How long a call may take, a vote that waits for its ballot's end too.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// How long a page waits for an answer before it says that there is none.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);

/// An answer is shared for a second; longer where else the node would be asked more often than
/// this in a second.
const CALLS_PER_SEC: u32 = 20;

/// The most answers that are kept for sharing.
const MOST_SHARED: usize = 512;

/// The most streams of events: a node takes 1,024 watches on one connection.
pub(crate) const MOST_STREAMS: usize = 256;

/// A method, such as `VoteService/Status`, and its request.
type Question = (&'static str, Vec<u8>);

#[derive(Clone)]
struct Shared {
    asked: Instant,
    used: Instant,
    answer: Arc<OnceCell<Result<Bytes, Problem>>>,
}

/// Somebody who may call the gateway, with a node for each account of its trustee.
pub struct Caller {
    pub(crate) name: String,
    /// The node of the trustee's first account comes first.
    pub(crate) nodes: Vec<Arc<Node>>,
    me: Mutex<GetCallerResponse>,
}

impl Caller {
    /// `name` is for the log output. `is_operator` only says what pages offer, because the node
    /// decides by the clients' certificate.
    pub fn new(name: String, accounts: Vec<(String, Client)>, is_operator: bool) -> Arc<Self> {
        Self::with(name, &accounts, is_operator, None)
    }

    fn with(
        name: String,
        accounts: &[(String, Client)],
        is_operator: bool,
        person: Option<&GetCallerResponse>,
    ) -> Arc<Self> {
        let node = |(account, client): &(String, Client)| {
            Arc::new(Node {
                account: account.clone(),
                is_operator,
                person: person.cloned(),
                client: client.clone(),
                others: accounts
                    .iter()
                    .filter(|it| it.0 != *account)
                    .cloned()
                    .collect(),
                streams: Arc::new(Semaphore::new(MOST_STREAMS)),
                shared: Mutex::default(),
            })
        };
        Arc::new(Self {
            name,
            nodes: accounts.iter().map(node).collect(),
            me: Mutex::new(person.cloned().unwrap_or_default()),
        })
    }

    /// The caller that acts as the person of a session, through this caller's TLS certificate.
    pub(crate) async fn in_session(&self, session: &str) -> Result<Arc<Self>, Problem> {
        let ask = |client: &Client| {
            let client = client.in_session(session);
            async move { client.get_caller(Default::default()).await }
        };
        let person = self.ask_any(ask).await?;
        let accounts = Vec::from_iter(
            self.nodes
                .iter()
                .map(|it| (it.account.clone(), it.client.in_session(session))),
        );
        Ok(Self::with(
            person.name.clone(),
            &accounts,
            false,
            Some(&person),
        ))
    }

    /// Asks the first node that answers. The nodes of all accounts know the same people.
    pub(crate) async fn ask_any<A, F: Future<Output = Result<A, Error>>>(
        &self,
        ask: impl Fn(&Client) -> F,
    ) -> Result<A, Problem> {
        let mut last = Problem::internal("the caller has no account");
        for node in &self.nodes {
            let call = Box::pin(ask(&node.client));
            match within(PATIENCE, async { Ok(call.await?) }).await {
                Err(problem) if problem.status.is_server_error() => last = problem,
                answer => return answer,
            }
        }
        Err(last)
    }

    /// The name and the role that a node has last reported. They only decide what pages offer.
    pub(crate) fn me(&self) -> GetCallerResponse {
        self.me.lock().clone()
    }

    pub(crate) fn learn(&self, me: &GetCallerResponse) {
        // An older node reports nothing.
        if !me.role.is_empty() {
            self.me.lock().clone_from(me);
        }
    }

    /// The names of the accounts, if there are several.
    pub(crate) fn accounts(&self) -> Vec<String> {
        let several = self.nodes.iter().filter(|_| self.nodes.len() > 1);
        several.map(|it| it.account.clone()).collect()
    }
}

/// When a request came to the gateway's queue.
#[derive(Clone, Copy)]
pub(crate) struct Arrived(pub(crate) Instant);

/// A node, as one certificate reaches it.
pub(crate) struct Node {
    pub(crate) account: String,
    pub(crate) is_operator: bool,
    /// The person who has signed in with a passkey, if the client has a session.
    pub(crate) person: Option<GetCallerResponse>,
    pub(crate) client: Client,
    others: Vec<(String, Client)>,
    pub(crate) streams: Arc<Semaphore>,
    shared: Mutex<HashMap<Question, Shared>>,
}

impl Node {
    /// The calls for a list of requests.
    pub(crate) fn session(&self) -> Session<'_> {
        Session {
            client: &self.client,
            others: &self.others,
            progress: &|_, _| (),
        }
    }

    /// One call, bytes for bytes.
    pub(crate) async fn call(&self, method: &str, request: Vec<u8>) -> Result<Bytes, Problem> {
        Ok(self.client.call_encoded(method, request).await?)
    }

    /// A call for a page, and how old its answer is: unless it must be `fresh`, another page's
    /// may do.
    pub(crate) async fn look<A: Message + Default + 'static>(
        &self,
        method: &'static str,
        request: impl Message,
        fresh: bool,
    ) -> Result<(A, Duration), Problem> {
        let request = request.encode_to_vec();
        let shared = self.share((method, request.clone()), fresh, Instant::now());
        let call = || within(PATIENCE, self.call(method, request));
        let answer = shared.answer.get_or_init(call).await.clone()?;
        let answer = A::decode(answer).map_err(Problem::internal)?;
        Ok((older_nodes::completed(answer), shared.asked.elapsed()))
    }

    fn share(&self, question: Question, fresh: bool, now: Instant) -> Shared {
        let mut all = self.shared.lock();
        all.retain(|_, shared| now < shared.used + 2 * PATIENCE);
        let lasts = Duration::from_secs(all.len() as u64) / CALLS_PER_SEC;
        let lasts = lasts.max(Duration::from_secs(1));
        let new = Shared {
            asked: now,
            used: now,
            answer: Arc::default(),
        };
        if all.len() >= MOST_SHARED && !all.contains_key(&question) {
            return new;
        }
        let shared = all.entry(question).or_insert_with(|| new.clone());
        if fresh || now >= shared.asked + lasts {
            *shared = new;
        }
        shared.used = now;
        shared.clone()
    }
}

/// A node that stands still keeps its connections, and says nothing.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let answer = quorate_net::timeout_besides_lookups(limit, |_| true, call).await;
    answer.map_err(|_| Error::NoAnswer(limit))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_node_does_not_feel_how_many_pages_are_open() {
        // 200 pages, each once a second for 100 s: all alike, and all different.
        for (different, most) in [(1, 100), (200, 100 * CALLS_PER_SEC as usize)] {
            let channel =
                tonic::transport::Channel::from_static("http://127.0.0.1:1").connect_lazy();
            let caller = Caller::new(
                String::new(),
                vec![(String::new(), Client::new(channel, DEADLINE))],
                false,
            );
            let (node, began) = (&caller.nodes[0], Instant::now());
            let calls = (0..20_000).filter(|turn| {
                let now = began + Duration::from_millis(5 * turn);
                node.share(("", vec![(turn % different) as u8]), false, now)
                    .asked
                    == now
            });
            assert_eq!(calls.count(), most);
        }
    }
}
