//! Serves `/health`, `/ready` and `/metrics` over plain HTTP. The server reveals no secrets
//! and changes nothing. By default it listens on the loopback address.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use quorate_node_common::monitoring::health::Readiness;
use quorate_protocol::{ClusterId, NodeId};
use quorate_tasks::{Task, spawn};
use quorate_telemetry::metrics;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use crate::probes::sample::Sampler;

/// The most concurrent connections. Further connections wait, so that callers of this port
/// cannot use up the file descriptors that the node needs for its peers.
const MOST_CONNECTIONS: usize = 64;

/// How long one connection may last.
const CONNECTION_TIME: Duration = Duration::from_secs(30);

/// The pause after a connection that could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The HTTP server for health and metrics, with the state that its handlers share.
pub(crate) struct Server {
    pub(crate) node_id: NodeId,
    pub(crate) cluster_id: ClusterId,
    pub(crate) readiness: watch::Receiver<Readiness>,
    pub(crate) sampler: Sampler,
}

impl Server {
    /// Starts to serve on a bound socket, and returns its address.
    ///
    /// # Errors
    /// Any error of the operating system.
    pub(crate) fn start(self, socket: std::net::TcpListener) -> std::io::Result<SocketAddr> {
        socket.set_nonblocking(true)?;
        let listener = TcpListener::from_std(socket)?;
        let addr = listener.local_addr()?;
        let listener = Arc::new(listener);
        let serve = move |server: Arc<Self>| server.serve(listener.clone());
        spawn("health server", Task::restarted(&Arc::new(self), serve));
        Ok(addr)
    }

    /// Answers for as long as the node's threads run: also while it drains.
    async fn serve(self: Arc<Self>, listener: Arc<TcpListener>) {
        let routes = Router::new()
            .route("/health", get(health))
            .route("/ready", get(ready))
            .route("/metrics", get(export))
            .fallback(elsewhere)
            .with_state(self);
        let service = TowerToHyperService::new(routes);
        // axum's own server takes any number of connections, and waits for each for ever.
        let server = Arc::new(Builder::new(TokioExecutor::new()).http1_only());
        let places = Arc::new(Semaphore::new(MOST_CONNECTIONS));
        while let Ok(place) = places.clone().acquire_owned().await {
            let stream = match listener.accept().await {
                Ok((stream, _)) => TokioIo::new(stream),
                Err(error) => {
                    // Manual: The node could not accept a connection on the port for health checks
                    // and metrics.
                    tracing::debug!(%error, "health.not_accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let (server, service) = (Arc::clone(&server), service.clone());
            let answer = async move {
                let served = server.serve_connection(stream, service);
                // A client that is cut off reconnects.
                let _ = tokio::time::timeout(CONNECTION_TIME, served).await;
                drop(place);
            };
            spawn("health request", Task::job(answer));
        }
    }
}

fn answer(status: StatusCode, body: &serde_json::Value) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-store"),
    ];
    (status, headers, format!("{body}\n")).into_response()
}

/// Always succeeds, because a process that can answer is alive.
async fn health(State(shared): State<Arc<Server>>) -> Response {
    let body = json!({
        "alive": true,
        "node_id": shared.node_id.as_str(),
        "version": env!("CARGO_PKG_VERSION"),
    });
    answer(StatusCode::OK, &body)
}

async fn ready(State(shared): State<Arc<Server>>) -> Response {
    let readiness = shared.readiness.borrow().clone();
    let status = match readiness.is_ready() {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let mut body = readiness.json(shared.node_id.as_str());
    // The nodes of a trustee's accounts have one node id, so only this tells them apart.
    body["cluster_id"] = shared.cluster_id.to_string().into();
    answer(status, &body)
}

async fn export(State(shared): State<Arc<Server>>) -> Response {
    let text = shared.sampler.export().await;
    ([(CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response()
}

async fn elsewhere() -> Response {
    let body = json!({ "error": "unknown path: use /health, /ready or /metrics" });
    answer(StatusCode::NOT_FOUND, &body)
}
