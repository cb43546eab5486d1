//! Tests the settings, and endpoints that fail or serve unusual blocks.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use bitcoin::consensus::encode::serialize_hex;
use bitcoin::constants::genesis_block;
use bitcoin::{Amount, Block, Network, TxOut};
use quorate_chain::{ChainError, NetworkProvider as _, TroubleKind};
use quorate_testkit::{Cluster, coin};
use serde_json::{Value, json};

use super::rig::{ROOT, Rig, deliver, options, rules, settings, trouble, until};
use crate::chain::{Bitcoin, RESEND_SECONDS};
use crate::follower::scan_once;
use crate::scan::{MOST_COINS, Named, Scan, script_of};
use crate::settings::BitcoinSettings;

/// Serves regtest's genesis hash, and otherwise what `answer` returns for a method and its first
/// parameter. If that is null, the answer is an error that repeats the credentials.
async fn serve(answer: impl Fn(&str, &Value) -> Value + Send + Sync + 'static) -> BitcoinSettings {
    let answer = std::sync::Arc::new(answer);
    let router = axum::Router::new().fallback(move |headers: HeaderMap, body: String| {
        let request: Value = serde_json::from_str(&body).unwrap();
        let result = match &request["params"][0] {
            first if first == 0 => genesis_block(Network::Regtest)
                .block_hash()
                .to_string()
                .into(),
            first => answer(request["method"].as_str().unwrap(), first),
        };
        let message = format!("S3CRET {:?}", headers["authorization"]);
        let error = json!({ "error": { "code": -1, "message": message } });
        std::future::ready(match result {
            Value::Null => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
            _ => (StatusCode::OK, format!("{{\"result\":{result}}}")),
        })
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let text = format!(
        "chain.endpoints = ['http://me:S3CRET@{}']\nchain.scan_from = 1",
        listener.local_addr().unwrap()
    );
    tokio::spawn(axum::serve(listener, router).into_future());
    settings(&text).unwrap()
}

/// Serves a chain whose blocks all have the same transactions.
async fn repeat(block: Block, count: usize) -> BitcoinSettings {
    let (body, mut headers) = (serialize_hex(&block.txdata), vec![block.header; count + 1]);
    for at in 1..=count {
        headers[at].prev_blockhash = headers[at - 1].block_hash();
    }
    serve(move |method, first| {
        let hash = |at: usize| headers[at].block_hash().to_string();
        let header =
            || serialize_hex(&headers[(0..=count).find(|at| *first == hash(*at)).unwrap()]);
        match method {
            "getblockchaininfo" => json!({ "blocks": count, "bestblockhash": hash(count) }),
            "getblockhash" => hash(first.as_u64().unwrap() as usize).into(),
            "getblockheader" => header().into(),
            "getblock" => (header() + &body).into(),
            _ => Value::Null,
        }
    })
    .await
}

/// A block with one deposit of each amount, and a witness of so many bytes in each transaction.
fn deposits(amounts: std::ops::Range<u64>, per_transaction: usize, witness: usize) -> Block {
    let (mut block, script) = (
        genesis_block(Network::Regtest),
        script_of(&rules("")).unwrap(),
    );
    let outputs = Vec::from_iter(amounts.map(|it| TxOut {
        value: Amount::from_sat(it),
        script_pubkey: script.clone(),
    }));
    for outputs in outputs.chunks(per_transaction) {
        let mut tx = block.txdata[0].clone();
        tx.output = outputs.into();
        tx.input[0].witness.push(vec![0; witness]);
        block.txdata.push(tx);
    }
    block.header.merkle_root = block.compute_merkle_root().unwrap();
    block
}

#[test]
fn wrong_settings_are_named() {
    let read = settings("chain.max_daily_fees = '7000 sat'").unwrap();
    let rules = rules("");
    let ceilings = read.ceilings(&rules).unwrap();
    assert_eq!(
        (ceilings.max_fee, ceilings.max_daily_fees, read.gather_ms),
        (500_000, 7_000, 60_000)
    );
    for (key, value, words) in [
        ("chain.max_fee", "'0.005'", "with its unit"),
        ("chain.fee_rate", "9000", "2 to 5000"),
        ("chain.poll_ms", "1", "50"),
        ("chain.scan_from", "'soon'", "number"),
        ("chain.coins", "['abc:1']", "TXID:VOUT"),
        (
            "keys.chain_signer_url",
            "'http://127.0.0.1:9000'",
            "Web3Signer",
        ),
    ] {
        let why = settings(&format!("{key} = {value}"))
            .and_then(|it| it.check_complete(&rules))
            .unwrap_err()
            .to_string();
        assert!(why.contains(key) && why.contains(words), "{why}");
    }
}

#[test]
fn the_descriptor_gives_the_account() {
    for (n, t) in [(1, 1), (20, 17)] {
        let rules = Cluster::with(n, t, options("")).rules().clone();
        let read: miniscript::Descriptor<bitcoin::PublicKey> =
            crate::descriptor(&rules).unwrap().parse().unwrap();
        assert_eq!(Some(read.script_pubkey()), script_of(&rules));
    }
}

#[tokio::test]
#[ignore = "needs btcd"]
async fn a_node_outlasts_a_restart_of_its_endpoint_and_refuses_another_network() {
    let mut rig = Rig::new();
    let client = rig.open().await;
    rig.proxy.set_warming_up(true);
    trouble(&client, TroubleKind::Away, "(code -28)").await;
    std::fs::write(rig.proxy.cookie_path(), "__cookie__:old").unwrap();
    trouble(&client, TroubleKind::Away, "chain.cookie_path").await;
    rig.proxy.renew_cookie();
    rig.proxy.set_warming_up(false);
    until(&client, |it| it.troubles.is_empty()).await;
    drop(client);

    rig.settings
        .remote
        .endpoints
        .push(rig.chain.endpoint().parse().unwrap());
    let client = rig.open().await;
    rig.proxy.set_down(true);
    trouble(&client, TroubleKind::EndpointLeftOut, "503").await;
    let fee = rig.pay(&client).await.built.fee;
    rig.chain.mine(1);
    assert_eq!(rig.balance(&client).await, ROOT - 5_000 - fee);

    let mut mainnet = options("");
    mainnet.chain.chain_id = "bitcoin".into();
    rig.work.rules = Cluster::with(1, 1, mainnet).rules().clone();
    let opened = Bitcoin::open(&rig.settings, rig.setup()).await;
    assert!(matches!(opened, Err(ChainError::OtherChain { found, .. }) if found == "regtest"));
}

#[tokio::test]
#[ignore = "needs btcd"]
async fn a_refused_transaction_is_sent_again_before_the_next_block() {
    let mut rig = Rig::new();
    let mut client = rig.open().await;
    let attempt = rig.sign_payment(&client).await;
    assert_eq!(rig.plan(&client).await.resend_round, None);

    // A wrong signature makes the endpoint refuse the transaction, and leaves its id as it is.
    let mut damaged = attempt.clone();
    damaged.signatures.get_mut(&attempt.by).unwrap()[63] ^= 1;
    deliver(&client, &damaged).await;
    let refused = rig.plan(&client).await;
    client.opened -= Duration::from_secs(RESEND_SECONDS);
    let later = rig.plan(&client).await;
    assert!(later.resend_round.unwrap() > refused.resend_round.unwrap());
    assert_eq!(later.height, rig.chain.height());
    assert_eq!(later.send, [attempt.built.id]);

    deliver(&client, &attempt).await;
    assert_eq!(rig.plan(&client).await.resend_round, None);
}

#[tokio::test]
async fn answers_are_read_exactly_and_errors_show_no_credentials() {
    for (value, satoshis) in [
        (1e-8, 1),
        (0.29, 29_000_000),
        (20_999_999.976_900_01, 2_099_999_997_690_001),
    ] {
        let hash = "0".repeat(64);
        let served = serve(move |method, _| match method {
            "gettxout" => {
                json!({ "value": value, "scriptPubKey": { "hex": "51" }, "confirmations": 1, "bestblock": hash })
            }
            "getblockchaininfo" => {
                json!({ "blocks": 9, "bestblockhash": hash, "initialblockdownload": true })
            }
            _ => Value::Null,
        });
        let rpc = served.await.rpc(&rules("")).unwrap();
        assert_eq!(
            rpc.unspent(coin(1)).await.unwrap().unwrap().satoshis,
            satoshis
        );
        assert!(
            rpc.tip()
                .await
                .unwrap_err()
                .to_string()
                .contains("initial block download")
        );
        let why = rpc.send(&[1]).await.unwrap_err().to_string();
        assert!(
            why.ends_with("refuses sendrawtransaction with code -1: … \"Basic …\""),
            "{why}"
        );
    }
    let mut block = deposits(1_000..1_003, 1, 1);
    block.txdata.pop();
    let refused = scan_once(&repeat(block, 1).await, &rules(""))
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("is damaged"), "{refused}");
}

#[tokio::test]
async fn neither_a_flood_nor_history_makes_the_scan_grow() {
    let (rules, most) = (rules(""), MOST_COINS as u64);
    let view = scan_once(
        &repeat(deposits(600..700 + most, 1_000, 1), 1).await,
        &rules,
    )
    .await
    .unwrap();
    assert_eq!(
        (
            view.coins.len(),
            view.coins.values().map(|it| it.satoshis).min()
        ),
        (MOST_COINS, Some(700))
    );
    let mut scan = Scan {
        view,
        ..Scan::default()
    };
    scan.view
        .coins
        .values_mut()
        .for_each(|it| it.spent = Some((coin(1).txid, 2)));
    let (root, anchor) = (
        *scan.view.coins.keys().next().unwrap(),
        *scan.view.coins.keys().next_back().unwrap(),
    );
    let named = Named {
        coins: [root].into(),
        attempts: Some([(anchor, vec![])].into()),
    };
    for (height, count) in [(200, MOST_COINS), (300, 2)] {
        scan.view.height = height;
        scan.trim(&named);
        assert_eq!(scan.view.coins.len(), count);
    }
}

/// The peak includes the server, which runs in the same process.
#[tokio::test]
#[ignore = "make test-full"]
async fn a_scan_leaves_half_of_200_mb_to_the_node_at_full_size() {
    for (count, per_transaction, witness) in
        [(1, 1, 3_990_000), (6_000, 1, 107), (23_000, 23_000, 1)]
    {
        let served = repeat(deposits(600..600 + count, per_transaction, witness), 10).await;
        assert_eq!(scan_once(&served, &rules("")).await.unwrap().height, 10);
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status
        .split_whitespace()
        .skip_while(|it| *it != "VmHWM:")
        .nth(1)
        .unwrap();
    println!("the peak was {peak} kB");
    assert!(peak.parse::<u64>().unwrap() < 100_000);
}

#[test]
fn only_a_mempools_minimum_makes_a_fee_too_cheap() {
    for (message, kind) in [
        ("min relay fee not met, 100 < 141", "TooCheap"),
        ("mempool min fee not met, 282 < 1410", "TooCheap"),
        (
            "TX rejected: transaction 1f has 10 fees which is under the required amount of 141",
            "TooCheap",
        ),
        (
            "insufficient fee, rejecting replacement 1f, less fees than conflicting txs",
            "RivalHeld",
        ),
        (
            "TX rejected: 1f: replacement transaction has an insufficient absolute fee",
            "RivalHeld",
        ),
        ("Fee exceeds maximum configured by user", "Failed"),
        ("scriptpubkey", "Failed"),
    ] {
        let error = crate::rpc::RpcError::Refused {
            meaning: quorate_chain::rpc::Meaning::Verdict,
            what: String::new(),
            code: -26,
            message: message.into(),
            data: None,
        };
        assert!(
            format!("{:?}", crate::rpc::refusal(&error)).starts_with(kind),
            "{message}"
        );
    }
}

#[test]
fn a_blocks_rate_leaves_the_subsidy_out() {
    let rate = crate::follower::block_rate;
    assert_eq!(rate("bitcoin", 840_000, 332_500_000), 20_000);
    assert_eq!(rate("bitcoin", 839_999, 625_000_000), 0);
    assert_eq!(rate("regtest", 150, 2_501_000_000), 1_000);
}
