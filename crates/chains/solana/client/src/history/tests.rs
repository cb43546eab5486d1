//! Tests earlier balances of a token account to which somebody has sent a little SOL.

use quorate_chain::Remote;

use super::*;

const ADDRESS: &str = "holder";

/// A transaction of the token account. Its signature is its slot.
#[derive(Clone, Copy)]
struct Listed {
    slot: u64,
    lamports: [u64; 2],
    /// The tokens before and after it. A transfer of SOL names no token program, so Agave records none.
    units: Option<[u64; 2]>,
}

const DEPOSIT: Listed = Listed {
    slot: 10,
    lamports: [0, 100],
    units: Some([0, 500]),
};
const GIFT: Listed = Listed {
    slot: 20,
    lamports: [100, 101],
    units: None,
};
const PAYMENT: Listed = Listed {
    slot: 30,
    lamports: [101, 101],
    units: Some([500, 200]),
};

impl Listed {
    fn entry(&self) -> Value {
        json!({ "slot": self.slot, "signature": self.slot.to_string() })
    }

    fn transaction(&self) -> Value {
        let mut keys = vec![ADDRESS.to_owned()];
        keys.extend(self.units.map(|_| TOKEN.to_string()));
        let tokens = |at: usize| match self.units {
            Some(units) => {
                json!([{ "accountIndex": 0, "uiTokenAmount": { "amount": units[at].to_string() } }])
            }
            None => json!([]),
        };
        json!({
            "transaction": { "message": { "accountKeys": keys } },
            "meta": {
                "preBalances": [self.lamports[0]],
                "postBalances": [self.lamports[1]],
                "preTokenBalances": tokens(0),
                "postTokenBalances": tokens(1),
            },
        })
    }
}

/// What the account held after a slot, if an endpoint lists these transactions, newest first, and the
/// account has so many tokens now.
async fn held_after(slot: u64, listed: Vec<Listed>, units: u64) -> Option<Held> {
    let mut data = vec![0; 165];
    data[64..72].copy_from_slice(&units.to_le_bytes());
    let now = Stored {
        lamports: listed[0].lamports[1],
        owner: TOKEN,
        is_program: false,
        data,
    };
    held_after_with(slot, listed, now).await
}

/// The same with any present state of the account.
async fn held_after_with(slot: u64, listed: Vec<Listed>, now: Stored) -> Option<Held> {
    let router = axum::Router::new().fallback(move |body: String| {
        let request: Value = serde_json::from_str(&body).unwrap();
        let params = &request["params"];
        let result = match request["method"].as_str().unwrap() {
            "getGenesisHash" => json!("genesis"),
            "getSignaturesForAddress" => Value::Array(listed.iter().map(Listed::entry).collect()),
            "getTransaction" => {
                let slot: u64 = params[0].as_str().unwrap().parse().unwrap();
                let found = listed.iter().find(|tx| tx.slot == slot);
                found.unwrap().transaction()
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
    let node = Node::new(&remote, "genesis").unwrap();
    let shown = node
        .endpoints
        .shown(|server| held_at(server, (ADDRESS, &now), slot))
        .await;
    shown.unwrap().ok().map(|reading| reading.held)
}

#[tokio::test]
async fn a_gift_of_sol_after_a_period_hides_no_tokens() {
    let held = held_after(15, vec![PAYMENT, GIFT, DEPOSIT], 200).await;
    assert_eq!(held, Some((100, Some(500))));
    let held = held_after(15, vec![GIFT, DEPOSIT], 500).await;
    assert_eq!(held, Some((100, Some(500))));
}

#[tokio::test]
async fn a_gift_of_sol_is_not_taken_for_a_lagging_list() {
    let held = held_after(25, vec![GIFT, DEPOSIT], 500).await;
    assert_eq!(held, Some((101, Some(500))));
    // This list lacks a later payment.
    assert_eq!(held_after(25, vec![DEPOSIT], 200).await, None);
}

#[tokio::test]
async fn a_gift_of_sol_does_not_hide_a_lagging_list() {
    // This list lacks the payment. The gift is after the first slot, and before the second.
    for slot in [15, 25] {
        assert_eq!(held_after(slot, vec![GIFT, DEPOSIT], 200).await, None);
    }
}

#[tokio::test]
async fn a_gift_of_sol_hides_no_tokens_of_an_account_that_was_closed_later() {
    let closing = Listed {
        slot: 30,
        lamports: [101, 0],
        units: Some([500, 0]),
    };
    let listed = vec![closing, GIFT, DEPOSIT];
    let held = held_after_with(15, listed.clone(), Stored::default()).await;
    assert_eq!(held, Some((100, Some(500))));
    let held = held_after_with(35, listed, Stored::default()).await;
    assert_eq!(held, Some((0, Some(0))));
}
