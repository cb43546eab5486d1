//! Tests what a reading proves if a provider's servers are at different slots.

use quorate_chain::Remote;
use quorate_testkit::{Cluster, Options};
use serde_json::{Value, json};

use super::*;

const MARKER: Pubkey = Pubkey([7; 32]);

/// Follows an endpoint that has no accounts, and whose state is at `state_slot`.
async fn follower(state_slot: Arc<Mutex<Option<u64>>>) -> Solana {
    let router = axum::Router::new().fallback(move |body: String| {
        let request: Value = serde_json::from_str(&body).unwrap();
        let params = &request["params"];
        let result = match request["method"].as_str().unwrap() {
            "getGenesisHash" => json!("genesis"),
            "getMinimumBalanceForRentExemption" => json!(890_880),
            "getMultipleAccounts" => {
                let slot = *state_slot.lock();
                assert!(slot.is_none() || slot >= params[1]["minContextSlot"].as_u64());
                let accounts = vec![Value::Null; params[0].as_array().unwrap().len()];
                json!({ "context": { "slot": slot }, "value": accounts })
            }
            other => panic!("the test does not serve {other}"),
        };
        std::future::ready(json!({ "result": result }).to_string())
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    let mut remote = Remote::default();
    remote.endpoints.push(url.parse().unwrap());
    Solana {
        node: Node::new(&remote, "genesis").unwrap().into(),
        own: NodeId::new("alice").unwrap(),
        ceilings: Ceilings::default(),
        wallet: None,
        is_command: false,
        began: Instant::now(),
        state: Mutex::default(),
        missing: Mutex::default(),
        rechecking: Semaphore::new(2),
        foreign: Mutex::default(),
    }
}

#[tokio::test]
async fn a_restarted_node_knows_the_successor_of_a_given_up_handover() {
    let cluster = Cluster::with(4, 3, Options::default().solana());
    let rules = cluster.rules().clone();
    let document = cluster.amended(&[], &[], 4);
    let next = rules
        .proposed(&document, &quorate_testkit::FakeVerifier)
        .unwrap();
    let mut work = Work::unknown(rules.clone());
    let given_up = Item {
        task: Task::Cancel,
        payload: next.handover().unwrap(),
        rules,
        is_ready: true,
        waited_ms: 0,
    };
    work.items.insert(0, given_up);
    let solana = follower(Arc::default()).await;
    solana.read_final(&work, 1_000).await.unwrap();
    let successor = Account::of(&next).unwrap().address;
    assert_eq!(solana.state.lock().successor, Some(successor));
}

#[tokio::test]
async fn attempts_expire_only_by_the_slot_at_which_their_marker_was_read() {
    let rules = Cluster::with(4, 3, Options::default().solana())
        .rules()
        .clone();
    let mut work = Work::unknown(rules.clone());
    let given_up = Item {
        task: Task::Cancel,
        payload: Vec::new(),
        rules,
        is_ready: true,
        waited_ms: 0,
    };
    work.items.insert(0, given_up);
    for names_slot in [true, false] {
        let state_slot = Arc::new(Mutex::new(names_slot.then_some(1_000)));
        let solana = follower(state_slot.clone()).await;
        solana.state.lock().addresses.insert(0, MARKER);
        solana.read_final(&work, 1_000).await.unwrap();
        solana.state.lock().fault.as_mut().unwrap().since -= Duration::from_secs(181);

        // One server reports a new slot, but another shows the old state. The poll still succeeds.
        solana.read_final(&work, 2_000).await.unwrap();
        assert!(!solana.state.lock().has_expired_unset(MARKER));

        // A state that is late enough counts, although it still lags.
        *state_slot.lock() = names_slot.then_some(2_000);
        solana.read_final(&work, 2_010).await.unwrap();
        assert!(solana.state.lock().has_expired_unset(MARKER));

        // A reading proves nothing about a marker for which it has not asked.
        assert!(!solana.state.lock().has_expired_unset(Pubkey([8; 32])));
    }
}
