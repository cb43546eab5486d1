//! `quorate pbft start` runs one PBFT node in the foreground.

use std::fs::File;
use std::io::{IsTerminal as _, Write as _};
use std::net::Ipv4Addr;
use std::sync::Arc;

use bytes::Bytes;
use clap::Args;
use prost::Message as _;
use quorate_crypto::{Ed25519Verifier, SigningKey};
use quorate_grpc::v1::note_service_server::{NoteService, NoteServiceServer};
use quorate_log::StoreError;
use quorate_log::pbft::{Options, Pbft};
use quorate_node::config::PeerAddress;
use quorate_node::peers::dialler::Dialler;
use quorate_node::peers::pbft::{Streams, Surroundings};
use quorate_protocol::Address;
use quorate_protocol::segment::{Head, MAX_BATCH_LEN, MAX_MESSAGES};
use quorate_protocol::wire::{
    AddNotesRequest, AddNotesResponse, GetReplicaRequest, GetReplicaResponse,
};
use quorate_telemetry::log::LogSettings;
use quorate_tls::{Listener, ListenerOptions, Registry};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::home::HomeArgs;
use super::{prompt, transcript};
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::signals;

/// The number of full batches that a node may have in flight. A partial batch takes more than half
/// of these permits, so that it keeps filling while another partial batch is in flight.
const UNDER_WAY: u32 = 8;

#[derive(Debug, Args)]
pub(super) struct StartArgs {
    /// Port to listen on; 0 picks a free port
    #[arg(short, long, default_value_t = 8000)]
    port: u16,

    /// Number of this node, counted from 0
    #[arg(short, long, default_value_t = 0)]
    index: usize,

    /// Address of another node, from which this node learns the remaining addresses
    #[arg(short, long, value_name = "HOST:PORT", value_delimiter = ',')]
    bootstrap: Vec<PeerAddress>,

    /// Stop when standard input closes, so that the node does not outlive its parent
    #[arg(long, hide = true)]
    until_stdin_ends: bool,

    /// Do not read and print the notes, because nobody sees this node's output
    #[arg(long, hide = true)]
    hide_notes: bool,

    #[command(flatten)]
    home: HomeArgs,
}

pub(super) async fn run(args: StartArgs, out: Out) -> Outcome {
    let home = args.home.make()?;
    let (own, told_to_stop) = (home.id(args.index)?, signals::until_told_to_stop());
    let level = if std::io::stdin().is_terminal() {
        "warn"
    } else {
        "info"
    };
    quorate_telemetry::init(&LogSettings {
        level: level.to_owned(),
        ..LogSettings::default()
    })
    .map_err(Failure::failed)?;
    let key = SigningKey::read(&home.files(own).node_key).map_err(Failure::failed)?;
    let pbft = Arc::new(Pbft::new(Options {
        dir: home.path(own, "data"),
        own: own.clone(),
        signer: Arc::new(move |domain, statement| Some(key.sign(domain, statement))),
        verifier: Arc::new(Ed25519Verifier),
        view_timeout_ms: 2_000,
        observer: Arc::new(|_, _| ()),
        has_room: Arc::new(|| true),
    }));
    let role = quorate_log::pbft::Role::Voter {
        known_end: 0,
        may_have_voted: false,
    };
    pbft.enter(&home.rules, Head::first(home.rules.cluster_id()), role)
        .map_err(Failure::failed)?;
    let socket = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, args.port)).await;
    let socket = socket.map_err(|error| {
        Failure::failed(format!("cannot listen on port {}: {error}", args.port))
            .hint("choose another --port")
    })?;
    let address = socket.local_addr().map_err(Failure::failed)?.to_string();
    let mut runs = File::create(home.path(own, "addr")).map_err(Failure::failed)?;
    runs.write_all(address.as_bytes())
        .and_then(|()| runs.lock())
        .map_err(Failure::failed)?;

    let (tls, registry, ending, rules) = (
        home.tls(own)?,
        Registry::new(),
        CancellationToken::new(),
        home.rules.clone(),
    );
    let surroundings = Surroundings {
        rules: tokio::sync::watch::channel(rules).1,
        address: Address::new(&address).ok(),
        dialler: Arc::new(Dialler::new(tls.client(), registry.clone())),
        addresses: Box::new(move || Some(args.bootstrap.clone())),
        network: None,
        ending: ending.clone(),
    };
    let (streams, (queue, queued)) = (
        Streams::start(pbft.clone(), surroundings),
        mpsc::channel(256),
    );
    tokio::spawn(collect(pbft.clone(), queued));
    let server = tonic::transport::Server::builder()
        .max_concurrent_streams(1_024)
        .add_service(streams.service())
        .add_service(NoteServiceServer::new(Notes { streams, queue }));
    tokio::spawn(server.serve_with_incoming(
        Listener::over(socket, tls, registry, ListenerOptions::default()).incoming(ending),
    ));
    out.note(format!("{own} is listening on {address}"));
    let quit = CancellationToken::new();
    let typed = async {
        if !prompt::run(&home, own, out).await.quit && !args.until_stdin_ends {
            std::future::pending::<()>().await;
        }
        quit.cancel();
    };
    // A program that reads JSON expects one line for each of its commands, and no others.
    let shows_notes = !args.hide_notes && !out.is_json();
    let shown = async {
        if shows_notes && let Err(error) = transcript::follow(&pbft, &quit, out).await {
            let failure = Failure::failed(format!("no further notes can be shown: {error}"));
            out.failure(&failure.hint("check the disk, and start this node again"));
        }
    };
    let terminal = Box::pin(futures_util::future::join(typed, shown));
    tokio::select! { _ = told_to_stop => {}, _ = terminal => {} }
    pbft.leave(None);
    Ok(())
}

type Queued = (Vec<Bytes>, oneshot::Sender<Result<u64, StoreError>>);

struct Notes {
    streams: Streams,
    queue: mpsc::Sender<Queued>,
}

fn fit<'a>(notes: impl Iterator<Item = &'a Bytes>, (count, len): &mut (usize, usize)) -> bool {
    notes.for_each(|note| (*count, *len) = (*count + 1, *len + note.len() + 8));
    *count <= MAX_MESSAGES && *len <= MAX_BATCH_LEN
}

/// A `LogMessage` that is a note, without a copy of its bytes.
#[derive(prost::Message)]
struct Note {
    #[prost(bytes = "bytes", optional, tag = "10")]
    note: Option<Bytes>,
}

/// `LogMessages` of such.
#[derive(prost::Message)]
struct Batch {
    #[prost(message, repeated, tag = "1")]
    messages: Vec<Note>,
}

async fn collect(pbft: Arc<Pbft>, mut queue: mpsc::Receiver<Queued>) {
    let (places, mut left) = (Arc::new(Semaphore::new(UNDER_WAY as usize)), None::<Queued>);
    loop {
        let (mut batch, mut answers, mut size) = (Batch::default(), Vec::new(), (0, 0));
        let place = loop {
            if let Some((notes, answer)) = left.take_if(|(notes, _)| fit(notes.iter(), &mut size)) {
                batch
                    .messages
                    .extend(notes.into_iter().map(|it| Note { note: Some(it) }));
                answers.push(answer);
            }
            let needs = if left.is_some() { 1 } else { UNDER_WAY / 2 + 1 };
            tokio::select! {
                biased;
                Some(next) = queue.recv(), if left.is_none() => left = Some(next),
                place = places.clone().acquire_many_owned(needs), if !answers.is_empty() => break place,
                else => return,
            }
        };
        let pbft = pbft.clone();
        tokio::spawn(async move {
            let (ordered, _place) = (pbft.order(batch.encode_to_vec()).await, place);
            answers
                .into_iter()
                .for_each(|answer| drop(answer.send(ordered.clone())));
        });
    }
}

#[tonic::async_trait]
impl NoteService for Notes {
    async fn add_notes(
        &self,
        request: Request<AddNotesRequest>,
    ) -> Result<Response<AddNotesResponse>, Status> {
        let (notes, (answer, answered)) = (request.into_inner().notes, oneshot::channel());
        if !fit(notes.iter(), &mut (0, 0)) {
            return Err(Status::invalid_argument(
                "a batch can hold at most 4,096 notes and 256 KiB",
            ));
        }
        let _ = self.queue.send((notes, answer)).await;
        let number =
            answered
                .await
                .unwrap_or(Err(StoreError::Closed))
                .map_err(|error| match error {
                    StoreError::Unavailable(why) => Status::unavailable(why),
                    error => Status::unavailable(error.to_string()),
                })?;
        Ok(Response::new(AddNotesResponse { number }))
    }

    async fn get_replica(
        &self,
        _: Request<GetReplicaRequest>,
    ) -> Result<Response<GetReplicaResponse>, Status> {
        Ok(Response::new(GetReplicaResponse {
            status: self.streams.status(),
            pid: std::process::id(),
        }))
    }
}
