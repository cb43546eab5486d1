//! Tests the JSON-RPC client against endpoints that fail in all the known ways.

use serde_json::json;

use super::super::encoding::{Bytes, Data, Quantity};
use super::super::{BadEndpoint, Endpoint, Endpoints, RpcError};
use super::node::{Fault, Node};

fn endpoints(nodes: &[&Node]) -> Endpoints {
    let all = nodes.iter().map(|node| node.endpoint()).collect();
    let endpoints = Endpoints::new(all, None).unwrap().of_chain(31337);
    Endpoints::of_pool(endpoints.pool.with_patience(std::time::Duration::ZERO))
}

async fn chain_id(endpoints: &Endpoints) -> Result<u64, RpcError> {
    let answer = endpoints.ask::<Quantity>("eth_chainId", json!([]));
    answer.await.map(|id| id.0)
}

#[tokio::test]
async fn the_next_endpoint_is_asked_when_one_fails() {
    for fault in [
        Fault::Hangs,
        Fault::Status(500, None),
        Fault::Status(429, Some(60)),
        Fault::Error(json!({"code": -32005, "message": "daily limit reached"})),
        Fault::Error(json!({"code": -32601, "message": "no such method"})),
        Fault::Body("<html>sign in</html>"),
        Fault::Body("{}"),
    ] {
        let (bad, good) = (Node::start().await, Node::start().await);
        bad.script().fault = Some(fault.clone());
        let both = endpoints(&[&bad, &good]);
        assert_eq!(chain_id(&both).await, Ok(31337), "{fault:?}");
        // From now on the good one is asked first, unless the other only gave no answer
        // to this question.
        let asked = bad.asked("eth_chainId");
        assert_eq!(chain_id(&both).await, Ok(31337), "{fault:?}");
        let again = bad.asked("eth_chainId") > asked;
        let is_refusal = matches!(&fault, Fault::Error(error) if error["code"] == -32601);
        assert_eq!(again, is_refusal, "{fault:?}");
        // With no other, it is asked again, unless it wants to be left alone.
        bad.script().fault = None;
        let alone = endpoints(&[&bad]);
        assert_eq!(chain_id(&alone).await, Ok(31337), "{fault:?}");
    }
    let nobody: Endpoint = "http://127.0.0.1:1".parse().unwrap();
    let good = Node::start().await;
    let both = Endpoints::new(vec![nobody, good.endpoint()], None).unwrap();
    assert_eq!(chain_id(&both).await, Ok(31337));
}

#[tokio::test]
async fn an_endpoint_that_wants_fewer_questions_is_left_alone() {
    for (fault, asked) in [
        (Fault::Status(429, Some(60)), 1),
        (Fault::Status(429, None), 1),
        (Fault::Status(402, None), 1),
        (Fault::Status(503, Some(60)), 1),
        (Fault::Status(503, None), 3),
    ] {
        let node = Node::start().await;
        node.script().fault = Some(fault.clone());
        let alone = endpoints(&[&node]);
        for _ in 0..3 {
            let answer = chain_id(&alone).await;
            assert!(
                matches!(answer, Err(RpcError::Unavailable(_))),
                "{answer:?}"
            );
        }
        assert_eq!(node.asked("eth_chainId"), asked, "{fault:?}");
    }
}

#[tokio::test]
async fn an_endpoint_of_another_chain_is_never_believed() {
    let (other, good) = (Node::start().await, Node::start().await);
    other.script().chain_id = 5;
    let both = endpoints(&[&other, &good]);
    let block = async || {
        let block = both.ask::<serde_json::Value>("eth_getBlockByNumber", json!(["latest", false]));
        block.await.unwrap();
    };
    block().await;
    assert_eq!(other.asked("eth_getBlockByNumber"), 0);
    let each = both.ask_each::<Quantity>("eth_chainId", json!([])).await;
    let [(host, Err(why)), (_, Ok(_))] = &*each else {
        panic!("{each:?}");
    };
    assert!(host.starts_with("127.0.0.1:"), "{host}");
    assert!(why.to_string().contains("chain 5, not 31337"), "{why}");
    // A good one that becomes another is found out when it is doubted.
    good.script().chain_id = 6;
    block().await;
    both.servers().for_each(|it| it.doubt());
    let block = both.ask::<serde_json::Value>("eth_getBlockByNumber", json!(["latest", false]));
    let why = block.await.unwrap_err().to_string();
    assert!(why.contains("chain 5") && why.contains("chain 6"), "{why}");
}

#[tokio::test]
async fn of_several_refusals_the_one_with_a_reason_is_told() {
    let (one, two) = (Node::start().await, Node::start().await);
    let reverts = json!({"code": 3, "message": "execution reverted", "data": "0x08c379a0"});
    one.script().fault = Some(Fault::Error(json!({"code": -32005, "message": "limit"})));
    two.script().fault = Some(Fault::Error(reverts));
    let all = [one.endpoint(), two.endpoint()].to_vec();
    let both = Endpoints::new(all, None).unwrap();
    let Err(RpcError::Refused { code: 3, data, .. }) = chain_id(&both).await else {
        panic!("another error");
    };
    assert_eq!(data.as_deref(), Some("0x08c379a0"));
}

#[tokio::test]
async fn limits_and_lag_are_not_verdicts_on_a_call() {
    // The code, the message, whether it is a refusal, and whether it is a verdict.
    for (code, message, is_refusal, is_verdict) in [
        (-32005, "limit exceeded", false, false),
        (-32007, "15/second request limit reached", false, false),
        (-32016, "over rate limit", false, false),
        (-32600, "Monthly capacity limit exceeded.", false, false),
        (-32000, "header not found", false, false),
        (-32603, "Internal error", false, false),
        (-32000, "upstream failed, please try again", false, false),
        (
            -32005,
            "query returned more than 10000 results",
            true,
            false,
        ),
        (-32000, "missing trie node", true, false),
        (-32601, "the method eth_call does not exist", true, false),
        (
            3,
            "execution reverted: rate limit of the bridge",
            true,
            true,
        ),
        (-32015, "VM execution error.", true, true),
    ] {
        let node = Node::start().await;
        let alone = endpoints(&[&node]);
        alone.check_network().await.unwrap();
        node.script().fault = Some(Fault::Error(json!({"code": code, "message": message})));
        let error = chain_id(&alone).await.unwrap_err();
        let found = (
            matches!(error, RpcError::Refused { .. }),
            error.is_verdict(),
        );
        assert_eq!(found, (is_refusal, is_verdict), "{message}");
        assert!(error.to_string().contains(message), "{error}");
    }
}

#[tokio::test]
async fn requests_carry_a_user_agent_and_the_credentials_and_never_show_them() {
    // This endpoint repeats the headers in an error.
    let echo = async |headers: axum::http::HeaderMap| {
        let header = |name| {
            headers
                .get(name)
                .map_or("", |value| value.to_str().unwrap())
        };
        let is_known = ["Basic bWU6cEBzcw==", "Bearer sesame"].contains(&header("authorization"));
        let message = format!(
            "{} {is_known} {} p@ss",
            header("user-agent"),
            header("authorization")
        );
        json!({"id": 1, "error": {"code": 1, "message": message}}).to_string()
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(echo)).await });
    for (url, expected) in [
        (format!("http://me:p%40ss@{place}"), "true Basic … …"),
        (
            format!("http+insecure://{place}/ Authorization: Bearer sesame"),
            "true Bearer … p@ss",
        ),
    ] {
        let endpoint: Endpoint = url.parse().unwrap();
        assert_eq!(endpoint.to_string(), place.to_string());
        let error = chain_id(&Endpoints::new(vec![endpoint], None).unwrap()).await;
        let expected = format!("quorate/{} {expected}", env!("CARGO_PKG_VERSION"));
        assert_eq!(
            error.unwrap_err().to_string(),
            format!("endpoint {place} refuses eth_chainId with code 1: {expected}")
        );
    }
}

#[tokio::test]
async fn keys_in_a_url_are_never_shown() {
    let node = Node::start().await;
    let shown = format!("{0} {0:?}", node.endpoint());
    let echo = json!({"code": -32001, "message": "no project /v3/sesame-key?auth=open-up", "data": {"key": "sesame-key"}});
    let mut all = vec![shown];
    for fault in [
        Fault::Error(echo),
        Fault::Status(401, None),
        Fault::Body("no project sesame-key"),
        Fault::Hangs,
    ] {
        node.script().fault = Some(fault);
        let answer = chain_id(&endpoints(&[&node])).await.unwrap_err();
        all.push(format!("{answer} {answer:?}"));
    }
    let nobody: Endpoint = "http://127.0.0.1:1/sesame-key".parse().unwrap();
    let away = Endpoints::new(vec![nobody], None).unwrap();
    all.push(chain_id(&away).await.unwrap_err().to_string());
    for shown in all {
        assert!(
            shown.contains("127.0.0.1") || shown.contains("no project"),
            "{shown}"
        );
        assert!(
            !shown.contains("sesame") && !shown.contains("open-up"),
            "{shown}"
        );
    }
}

#[test]
fn endpoints_elsewhere_need_tls() {
    for good in [
        "https://eth.example/KEY",
        "http://localhost:8545",
        "http+insecure://geth:8545",
        "http://127.0.0.1:8545",
        "http://[::1]:8545/",
        " https://eth.example\n",
    ] {
        assert!(good.parse::<Endpoint>().is_ok(), "{good}");
    }
    for (bad, why) in [
        ("http://eth.example/KEY", BadEndpoint::Plain),
        ("http://10.0.0.1:8545", BadEndpoint::Plain),
        ("http://localhost.example", BadEndpoint::Plain),
        ("https://a.example https://b.example", BadEndpoint::Header),
        (
            "https://a.example/KEY,https://b.example",
            BadEndpoint::Header,
        ),
        ("https://a.example Bearer TOKEN", BadEndpoint::Header),
        ("wss://eth.example", BadEndpoint::Form),
        ("eth.example", BadEndpoint::Form),
        ("/KEY", BadEndpoint::Form),
        ("", BadEndpoint::Form),
    ] {
        assert_eq!(bad.parse::<Endpoint>(), Err(why), "{bad}");
    }
}

#[test]
fn numbers_and_bytes_have_one_form() {
    let number = |text: &str| {
        serde_json::from_value(json!(text))
            .ok()
            .map(|n: Quantity| n.0)
    };
    assert_eq!(number("0x0"), Some(0));
    assert_eq!(number("0x1f"), Some(31));
    assert_eq!(number("0xffffffffffffffff"), Some(u64::MAX));
    for bad in [
        "",
        "0x",
        "0x00",
        "0x01",
        "31",
        "1f",
        "0x+1",
        "0xg",
        "0x10000000000000000",
        "-0x1",
    ] {
        assert_eq!(number(bad), None, "{bad}");
    }
    assert!(serde_json::from_value::<Quantity>(json!(31)).is_err());
    let bytes = |text: &str| {
        serde_json::from_value(json!(text))
            .ok()
            .map(|b: Bytes<2>| b.0)
    };
    assert_eq!(bytes("0xAb01"), Some([0xab, 1]));
    for bad in ["0xab", "0xab010", "0xab0102", "ab01", "0xab0g"] {
        assert_eq!(bytes(bad), None, "{bad}");
    }
    let data: Data = serde_json::from_value(json!("0x")).unwrap();
    assert!(data.0.is_empty());
}

#[tokio::test]
async fn a_block_is_missing_only_if_every_endpoint_has_pruned_it() {
    let pruned = Fault::Error(json!({"code": 4444, "message": "pruned history unavailable"}));
    for (fault, is_missing) in [(pruned.clone(), true), (Fault::Status(503, None), false)] {
        let (one, other) = (Node::start().await, Node::start().await);
        let both = endpoints(&[&one, &other]);
        // Their network is verified while they still answer.
        both.ask_each::<Quantity>("eth_chainId", json!([])).await;
        (one.script().fault, other.script().fault) = (Some(pruned.clone()), Some(fault));
        let safe = super::rig::Rig::new(31337, 100_000).safe().clone();
        let header = crate::history::time_of(&both, 1)
            .await
            .map(|it| it.is_err());
        let outcomes = crate::outcome::Outcomes::new(both.into(), safe);
        let event = outcomes
            .events()
            .peek(&[0; 32], 1)
            .await
            .map(|it| it.is_err());
        assert_eq!([header.ok(), event.ok()], [is_missing.then_some(true); 2]);
    }
}
