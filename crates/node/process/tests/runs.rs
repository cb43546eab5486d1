//! Tests that a payment run belongs to the caller that has begun it.

use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_protocol::{Value, wire};

use crate::common::{Cluster, reason};
use crate::notify::create;

#[tokio::test(flavor = "multi_thread")]
async fn only_its_maker_adds_to_a_run() {
    let mut cluster = Cluster::new(1, 1);
    let _nodes = cluster.start_all().await;
    let at = |name| RequestServiceClient::new(cluster.channel(0, &cluster.person(0, name)));
    let items = |id: &str| {
        vec![wire::RequestItem {
            tx_id: id.into(),
            what: Some(wire::request_item::What::Value((&Value::Number(1)).into())),
            memo: String::new(),
        }]
    };
    create(at("client"), &["ready"], "").await.unwrap();
    let begin = async |id: String| {
        let request = wire::CreateRequestsRequest {
            items: items(&id),
            lifetime_ms: 0,
        };
        at("client")
            .create_requests(request)
            .await
            .unwrap()
            .into_inner()
            .run
    };
    let runs = futures_util::future::join_all((0..8).map(|it| begin(format!("row-{it}")))).await;
    let mut expiries =
        std::collections::BTreeSet::from_iter(runs.iter().flatten().map(|it| it.expires_ms));
    assert_eq!(expiries.len(), 8, "each call makes a run of its own");
    assert_eq!(begin("row-0".into()).await, None);

    let expires_ms = expiries.pop_last().unwrap();
    let more = |expires_ms| wire::ExtendRunRequest {
        items: items("more"),
        expires_ms,
    };
    for (name, expires_ms) in [("operator", expires_ms), ("client", expires_ms + 1)] {
        let refused = at(name).extend_run(more(expires_ms)).await.unwrap_err();
        assert_eq!(reason(&refused), "NOT_YOUR_RUN");
    }
    let added = at("client").extend_run(more(expires_ms)).await.unwrap();
    let added = added.into_inner().requests.unwrap();
    assert_eq!(added.created, 1);
    assert_eq!(
        added.payments[0].request.as_ref().unwrap().expires_ms,
        expires_ms
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_said_about_a_file_is_checked_and_kept() {
    let mut cluster = Cluster::new(1, 1);
    let _nodes = cluster.start_all().await;
    let client = || RequestServiceClient::new(cluster.channel(0, &cluster.person(0, "client")));
    create(client(), &["ready"], "").await.unwrap();
    let run = |name: &str, id: &str, doubt: &str| wire::CreateRunRequest {
        items: vec![wire::RequestItem {
            tx_id: "row".into(),
            what: Some(wire::request_item::What::Value((&Value::Number(1)).into())),
            memo: String::new(),
        }],
        label: Some(wire::RunLabel {
            name: name.into(),
            tx_ids: vec![id.into()],
            ..Default::default()
        }),
        doubts: vec![wire::AcceptedDoubt {
            tx_id: String::new(),
            message: doubt.into(),
        }],
        ..Default::default()
    };
    for wrong in [
        run("a\nb", "row", "x"),
        run("May", "a b", "x"),
        run("May", "row", "\u{1b}[2J"),
        wire::CreateRunRequest {
            items: Vec::new(),
            ..run("May", "row", "x")
        },
    ] {
        let refused = client().create_run(wrong).await.unwrap_err();
        assert_eq!(reason(&refused), "FIELD_INVALID");
    }
    let right = run("May", "row", "row 3 is hidden");
    client().create_run(right.clone()).await.unwrap();
    let file = |rows: usize| wire::ReviewRunRequest {
        items: vec![right.items[0].clone(); rows],
        earlier: Vec::new(),
    };
    let reviewed = client().review_run(file(1)).await.unwrap().into_inner();
    let row = reviewed.review.unwrap().reviews.remove(0).payment.unwrap();
    assert_eq!(row.status, "OPEN");
    let refused = client().review_run(file(1_001)).await.unwrap_err();
    assert_eq!(reason(&refused), "FIELD_INVALID");
    for (name, tx_id, count) in [("MAY", "", 1), ("", "row", 1), ("June", "ready", 0)] {
        let wanted = wire::FindRunsRequest {
            name: name.into(),
            tx_ids: vec![tx_id.into()],
            with_rows: true,
            await_search: true,
            ..Default::default()
        };
        let found = client().find_runs(wanted).await.unwrap().into_inner();
        assert_eq!((found.runs.len(), found.search_lags), (count, false));
        for run in found.runs {
            assert_eq!((&run.label, &run.doubts), (&right.label, &right.doubts));
        }
    }

    let texts = |all: &[&str]| Vec::from_iter(all.iter().map(|text| (*text).to_owned()));
    let choice = |columns: &[&str]| wire::SaveColumnChoiceRequest {
        headings: texts(&["Who", "Net  Salary"]),
        columns: texts(columns),
    };
    for wrong in [&["payee"][..], &["payee", "a,b"]] {
        let refused = client()
            .save_column_choice(choice(wrong))
            .await
            .unwrap_err();
        assert_eq!(reason(&refused), "FIELD_INVALID");
    }
    client()
        .save_column_choice(choice(&["", "amount"]))
        .await
        .unwrap();
    for (last, columns) in [("net salary", &["", "amount"][..]), ("Gross", &[])] {
        let headings = texts(&["WHO", last]);
        let found = client()
            .get_column_choice(wire::GetColumnChoiceRequest { headings })
            .await;
        assert_eq!(found.unwrap().into_inner().columns, texts(columns));
    }

    // What a request has used is never offered to an approver.
    let used = Some(wire::UsedColumns {
        columns: texts(&["payee", "amount"]),
        with_numbers: vec![1],
    });
    let headings = texts(&["Who", "Net"]);
    let saving = |act: wire::RequestAct| wire::SaveUsedColumnsRequest {
        headings: headings.clone(),
        act: act.into(),
        used: used.clone(),
    };
    let refused = client()
        .save_used_columns(saving(wire::RequestAct::Decline))
        .await;
    assert_eq!(reason(&refused.unwrap_err()), "FIELD_INVALID");
    client()
        .save_used_columns(saving(wire::RequestAct::Request))
        .await
        .unwrap();
    for (act, expected) in [
        (wire::RequestAct::Request, used.clone()),
        (wire::RequestAct::Approve, None),
    ] {
        let wanted = wire::GetUsedColumnsRequest {
            headings: headings.clone(),
            act: act.into(),
        };
        let found = client().get_used_columns(wanted).await.unwrap();
        assert_eq!(found.into_inner().used, expected);
    }

    for (text, open) in [("ma", &[1][..]), ("june", &[])] {
        let wanted = wire::ListRunHistoryRequest {
            text: text.into(),
            ..Default::default()
        };
        let runs = client()
            .list_run_history(wanted)
            .await
            .unwrap()
            .into_inner()
            .runs;
        assert_eq!(Vec::from_iter(runs.iter().map(|run| run.open)), open);
    }
}
