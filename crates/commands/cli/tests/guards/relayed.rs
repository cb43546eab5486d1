//! Reviews files through a relay that makes a node seem old or slow. These are steps of [`super::runs`].

use axum::body::Bytes;
use prost::Message as _;
use quorate_client::Client;
use quorate_grpc::RawCodec;
use quorate_review::{Choices, FilePart, Mode, Session, plan_file};
use quorate_sheet::Options;
use quorate_wire::v1::{FindRunsResponse, RequestAct, RunLabel, SearchPaymentsResponse};
use tonic::codegen::BoxFuture;
use tonic::server::{Grpc, UnaryService};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status};

use super::runs::{order, pay};
use super::stage::{Stage, grpc};
use crate::common::PATIENCE;

/// Changes the node's answer to a method.
type Alter = fn(&str, Bytes) -> Result<Bytes, Status>;

#[derive(Clone)]
struct RelayedCall {
    node: Client,
    method: String,
    alter: Alter,
}

impl UnaryService<Bytes> for RelayedCall {
    type Response = Bytes;
    type Future = BoxFuture<Response<Bytes>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let Self {
            node,
            method,
            alter,
        } = self.clone();
        Box::pin(async move {
            let answer = node.call_encoded(&method, request.into_inner().to_vec());
            alter(&method, answer.await.expect("an answer")).map(Response::new)
        })
    }
}

/// A client of the first node, whose answers are altered.
fn relay(stage: &Stage, alter: Alter) -> Client {
    let _inside = stage.runtime.enter();
    let node = stage.clients[0].clone();
    let router = axum::Router::new().fallback(move |request: axum::extract::Request| async move {
        let method = request.uri().path().replace("/quorate.v1.", "");
        Grpc::new(RawCodec)
            .unary(
                RelayedCall {
                    node,
                    method,
                    alter,
                },
                request,
            )
            .await
    });
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let url = format!("http://{}", incoming.local_addr().expect("an address"));
    tokio::spawn(
        Server::builder()
            .add_routes(router.into())
            .serve_with_incoming(incoming),
    );
    Client::new(
        Channel::from_shared(url).expect("a URL").connect_lazy(),
        PATIENCE,
    )
}

/// The reasons of the doubts about a file of payees and amounts.
fn doubts(stage: &Stage, client: &Client, act: RequestAct, name: &str, rows: &str) -> String {
    doubts_beside(stage, client, None, act, name, rows)
}

/// `other` stands for an account on which the file has no rows.
fn doubts_beside(
    stage: &Stage,
    client: &Client,
    other: Option<&Client>,
    act: RequestAct,
    name: &str,
    rows: &str,
) -> String {
    let options = Options {
        name: Some(name.to_owned()),
        asset: Some("USD".to_owned()),
        ..Options::default()
    };
    let file = format!("payee,amount\n{}", rows.replace(' ', "\n"));
    let sheet = quorate_sheet::read(file.as_bytes(), &options).expect("a sheet");
    let no_rows = sheet.without_rows();
    let part = |client, sheet| FilePart {
        account: "",
        session: Session {
            client,
            others: &[],
            progress: &|_, _| (),
        },
        sheet,
    };
    let mut parts = vec![part(client, &sheet)];
    parts.extend(other.map(|other| part(other, &no_rows)));
    let choices = Choices {
        mode: Some(Mode::Replace),
        ..Choices::default()
    };
    let plans = stage.runtime.block_on(plan_file(&parts, act, &choices));
    let plans = plans.map_err(|failed| failed.error).expect("a plan");
    Vec::from_iter(plans[0].doubts.iter().map(|doubt| &*doubt.reason)).join(" ")
}

pub(super) fn an_id_that_an_old_node_changes_is_a_doubt(stage: &Stage) {
    use RequestAct::{Approve, Request};
    let old = &relay(stage, |method, answer| match method {
        "RequestService/FindRuns" | "RequestService/ReviewRun" => Err(Status::unimplemented("")),
        _ => Ok(answer),
    });
    stage.request(2, vec![order("old-acme-usd", "acme", 64)]);
    let respelt = &format!("{},64", stage.names["acme"]);
    assert_eq!(doubts(stage, old, Request, "old", "acme,64"), "");
    assert_eq!(
        doubts(stage, old, Request, "old", respelt),
        "POSSIBLE_REPEAT"
    );
    assert_eq!(doubts(stage, old, Approve, "old", respelt), "");
    pay(stage, "old-acme-usd");
    assert_eq!(
        doubts(stage, old, Approve, "old", respelt),
        "POSSIBLE_REPEAT"
    );
    assert_eq!(
        doubts(stage, &stage.clients[0], Approve, "old", respelt),
        ""
    );
}

pub(super) fn a_lagging_search_stops_a_correction_but_no_resumed_run(stage: &Stage) {
    let slow = &relay(stage, |method, answer| {
        Ok(match method {
            "RequestService/FindRuns" => {
                let mut found = FindRunsResponse::decode(answer).expect("runs");
                found.search_lags = true;
                found.encode_to_vec().into()
            }
            "RequestService/SearchPayments" => {
                SearchPaymentsResponse::default().encode_to_vec().into()
            }
            _ => answer,
        })
    });
    // The run was interrupted after its first row.
    let label = RunLabel {
        name: "lag".into(),
        id_prefix: "lag".into(),
        tx_ids: vec!["lag-acme-usd".into(), "lag-globex-usd".into()],
        ..RunLabel::default()
    };
    let items = vec![order("lag-acme-usd", "acme", 74)];
    grpc!(
        stage,
        1,
        create_run,
        CreateRunRequest {
            items: items,
            label: Some(label)
        }
    )
    .expect("a run");
    for (rows, expected) in [
        ("acme,74 globex,75", ""),
        ("acme,74", "UNSAFE_CORRECTION"),
        ("acme,76 globex,75", "UNSAFE_CORRECTION"),
        ("initech,74 globex,75", "UNSAFE_CORRECTION"),
    ] {
        assert_eq!(
            doubts(stage, slow, RequestAct::Request, "lag", rows),
            expected,
            "{rows}"
        );
    }
    let quick = &stage.clients[0];
    for (other, expected) in [(quick, ""), (slow, "UNSAFE_CORRECTION")] {
        let found = doubts_beside(
            stage,
            quick,
            Some(other),
            RequestAct::Request,
            "lag",
            "initech,74",
        );
        assert_eq!(found, expected);
    }
}
