//! Follows an account through deposits, payments, reorganisations, restarts and pruning.

use quorate_bitcoin_rules::{Parameters, root_of};
use quorate_chain::{
    Books as _, Monitor as _, NetworkProvider as _, PaymentChecks as _, Starts as _, TroubleKind,
};
use quorate_engine::{ChainAnswer, Sighting};
use quorate_protocol::attempt::{Draft, Task};
use quorate_protocol::wire::ChainOutcome;
use quorate_testkit::{Cluster, bitcoin_payment, coin};

use super::rig::{ROOT, Rig, deliver, look, options, rules, trouble, until};
use crate::chain::Bitcoin;

#[tokio::test]
#[ignore = "needs btcd"]
async fn a_payment_is_final_in_the_block_that_survives() {
    let mut rig = Rig::new();
    rig.proxy.set_estimate(Some(10));
    let client = rig.open().await;
    rig.chain.fund_many(&rig.account, &[70_000, 600, 400]);
    assert_eq!(rig.balance(&client).await, ROOT);
    rig.chain.mine(1);
    assert_eq!(rig.balance(&client).await, ROOT + 70_000);
    let own = rig
        .work
        .rules
        .settlement()
        .payments()
        .unwrap()
        .parse("5000 sat", &rig.account)
        .unwrap();
    for (value, reason) in [
        (bitcoin_payment(7, ROOT), None),
        (
            bitcoin_payment(7, ROOT + 69_000),
            Some("INSUFFICIENT_FUNDS"),
        ),
        (own, Some("OWN_ADDRESS")),
    ] {
        assert_eq!(
            client
                .simulate(&value)
                .await
                .unwrap()
                .map(|it| it.reason.to_string())
                .as_deref(),
            reason
        );
    }
    let attempt = rig.pay(&client).await;
    let (fee, sent) = (attempt.built.fee, rig.chain.mempool());
    assert_eq!((sent[0].input.len(), fee / sent[0].vsize() as u64), (2, 10));
    assert!((fee..fee + 200).contains(&(client.cost(1).unwrap().fee as u64)));
    rig.chain.mine(1);
    assert_eq!(rig.balance(&client).await, ROOT + 65_000 - fee);
    assert_eq!(client.report().next_nonce, 1);
    assert_eq!(
        look(&client, 0).await,
        ChainAnswer::Seen(Sighting::Unused {
            final_block: Some(105)
        })
    );
    rig.chain.reorganise(1);
    assert_eq!(rig.plan(&client).await.send, [attempt.built.id]);
    rig.chain.mine_with(&sent);
    rig.chain.mine(1);
    rig.plan(&client).await;
    let header = rig.chain.block(108).header;
    let paid = ChainAnswer::Seen(Sighting::Final {
        outcome: ChainOutcome::Confirmed,
        tx_hash: hex::decode(sent[0].compute_txid().to_string()).unwrap(),
        block_number: 108,
        block_hash: hex::decode(header.block_hash().to_string()).unwrap(),
    });
    assert_eq!(look(&client, 0).await, paid);
    assert_eq!(
        client.block_time_ms(108).await.unwrap().unwrap(),
        u64::from(header.time) * 1_000
    );
    assert!(client.unknown_spends().is_empty());

    // A restart reads no block again, and a command needs only the anchor.
    drop(client);
    let read = rig.proxy.calls("getblock");
    let client = rig.open().await;
    rig.plan(&client).await;
    assert_eq!(
        (&look(&client, 0).await, rig.proxy.calls("getblock")),
        (&paid, read)
    );
    rig.proxy.prune_below(109);
    rig.dir = None;
    assert_eq!(look(&rig.open().await, 0).await, paid);
}

#[tokio::test]
#[ignore = "needs btcd"]
async fn an_unknown_transaction_is_reported_and_a_duplicate_is_not() {
    let mut rig = Rig::new();
    rig.settings.remote.endpoints = vec![rig.chain.endpoint().parse().unwrap()];
    rig.settings.fee_rate = Some(2);
    let client = rig.open().await;
    let attempt = rig.pay(&client).await;
    // One rival is too cheap to replace it, which is harmless. The other has an invalid signature.
    for (more, words, troubles) in [(1, "has not replaced", 0), (1_000, "was not accepted", 1)] {
        let mut parameters = quorate_bitcoin_rules::Parameters::read(&attempt.draft).unwrap();
        parameters.fee += more;
        let mut draft = attempt.draft.clone();
        draft.parameters = parameters.encode();
        let mut rival = rig.attempt(draft);
        rival.signatures = attempt.signatures.clone();
        deliver(&client, &rival).await;
        rig.work.attempts = vec![rival.into()];
        let waits = rig.plan(&client).await.waits;
        assert!(waits[0].detail.contains(words), "{waits:?}");
        assert_eq!(client.report().troubles.len(), troubles);
    }
    rig.work.attempts = vec![attempt.clone().into()];
    deliver(&client, &attempt).await;
    rig.plan(&client).await;
    assert_eq!(client.report().troubles, []);
    rig.chain.mine(2);
    deliver(&client, &attempt).await;
    assert_eq!(client.report().troubles, []);

    rig.work.attempts.clear();
    rig.work.items.get_mut(&0).unwrap().task = Task::Cancel;
    rig.plan(&client).await;
    trouble(&client, TroubleKind::AccountWrong, "has spent the anchor").await;
    assert_eq!(client.report().troubles.len(), 1);
    assert_eq!(client.unknown_spends(), [attempt.built.id]);
    let taken = Sighting::Final {
        outcome: ChainOutcome::NonceTaken,
        tx_hash: vec![],
        block_number: 0,
        block_hash: vec![],
    };
    assert_eq!(look(&client, 0).await, ChainAnswer::Seen(taken));
}

#[tokio::test]
#[ignore = "needs btcd"]
async fn a_replaced_final_block_stops_the_node_until_an_operator_has_looked() {
    let mut rig = Rig::new();
    rig.chain.fund(&rig.account, 70_000);
    rig.chain.mine(1);
    assert_eq!(rig.balance(&rig.open().await).await, ROOT + 70_000);
    let lagging = quorate_testkit::servers::Bitcoin::start();
    let own = std::mem::replace(
        &mut rig.settings.remote.endpoints,
        vec![lagging.endpoint().parse().unwrap()],
    );
    trouble(&rig.open().await, TroubleKind::Stale, "is at block 101").await;
    lagging.mine_empty(4);
    rig.settings.remote.endpoints.insert(0, own[0].clone());
    rig.chain.mine(1);
    trouble(
        &rig.open().await,
        TroubleKind::EndpointsDisagree,
        "height 104",
    )
    .await;

    rig.settings.remote.endpoints = own;
    rig.chain.reorganise(3);
    for _ in 0..2 {
        let client = rig.open().await;
        trouble(&client, TroubleKind::FinalityBroken, "block 104 was final").await;
        assert!(matches!(
            rig.ask(&client).await,
            ChainAnswer::Unavailable(_)
        ));
    }
    let dir = rig.dir.as_ref().unwrap().path();
    rig.settings.forget_final_block(dir).unwrap();
    assert_eq!(rig.balance(&rig.open().await).await, ROOT);

    let mut bytes = std::fs::read(dir.join(quorate_files::BITCOIN_SCAN)).unwrap();
    bytes[80] ^= 1;
    std::fs::write(dir.join(quorate_files::BITCOIN_SCAN), bytes).unwrap();
    let refused = Bitcoin::open(&rig.settings, rig.setup())
        .await
        .err()
        .unwrap();
    assert!(
        refused.to_string().contains("quorate reconcile"),
        "{refused}"
    );
    rig.settings.forget_final_block(dir).unwrap();
    assert_eq!(rig.balance(&rig.open().await).await, ROOT);
}

#[tokio::test]
#[ignore = "needs btcd"]
async fn coins_in_pruned_blocks_are_found_once_something_names_them() {
    let mut rig = Rig::new();
    let known = rig.chain.fund(&rig.account, 10_000);
    rig.plan(&rig.open().await).await;
    let missed = rig.chain.fund_many(&rig.account, &[20_000, 40_000, 80_000]);
    rig.chain.mine(3);
    rig.proxy.prune_below(107);
    rig.settings.coins = vec![missed[0]];
    let client = rig.open().await;
    assert_eq!(rig.balance(&client).await, ROOT + 30_000);

    let (root, asked) = (
        (root_of(&rig.work.rules).unwrap(), ROOT),
        rig.proxy.calls("gettxout"),
    );
    for deposits in [
        Vec::from_iter((1..50).map(|it| (coin(it), 9_000))),
        vec![(known, 10_000), (missed[1], 40_000)],
    ] {
        let parameters = Parameters {
            inputs: [vec![root], deposits].concat(),
            fee: 900,
        }
        .encode();
        rig.work.attempts.push(
            rig.attempt(Draft {
                nonces: 0..0,
                parameters,
            })
            .into(),
        );
    }
    rig.plan(&client).await;
    until(&client, |it| it.balance == Some((ROOT + 70_000).into())).await;
    rig.chain.mine(1);
    rig.plan(&client).await;
    assert_eq!(
        rig.proxy.calls("gettxout"),
        asked + 2,
        "invented coins cost one call"
    );
    rig.proxy.prune_below(0);
    until(&client, |it| it.balance == Some((ROOT + 150_000).into())).await;
}

#[tokio::test]
#[ignore = "needs btcd"]
async fn a_deposit_can_precede_the_rules_that_name_its_address() {
    let mut rig = Rig::new();
    let first = Cluster::with(1, 1, options(&rig.work.rules.chain().start));
    let next = |start: &str| first.successor(2, 2, options(start)).rules().clone();
    let coins = rig
        .chain
        .fund_many(&next("").chain().account, &[30_000, 40_000]);
    rig.chain.mine(2);
    let client = Bitcoin::open(&rig.settings, rig.setup()).await.unwrap();
    trouble(
        &client,
        TroubleKind::Away,
        "caught up with the replicated log",
    )
    .await;
    client.expect_owners(rig.work.rules.clone().into());
    assert_eq!(rig.balance(&client).await, ROOT);
    rig.work.rules = next(&coins[0].to_string());
    assert_eq!(rig.balance(&client).await, 70_000);
    let moving = quorate_chain::Chain::parts(&client).moving.unwrap();
    assert_eq!(
        moving.held_at(first.rules(), None).await.unwrap(),
        u128::from(ROOT)
    );
    assert_eq!(moving.beyond_handover().await.unwrap(), 0);

    // A handover takes the 49 largest deposits. A stranger's dust does not count as left behind.
    let deposits = [vec![50_000; 49], vec![5_000]].concat();
    rig.chain
        .fund_many(&rig.work.rules.chain().account, &deposits);
    rig.chain.mine(2);
    assert_eq!(rig.balance(&client).await, 2_525_000);
    assert_eq!(moving.beyond_handover().await.unwrap(), 40_000);
}

#[tokio::test]
#[ignore = "needs btcd"]
async fn checks_name_what_is_wrong() {
    let mut rig = Rig::new();
    let foreign = rig
        .chain
        .fund(&quorate_testkit::servers::Bitcoin::payee(1), ROOT);
    let fresh = rig.chain.fund_many(&rig.account, &[ROOT, 400]);
    assert!(
        rig.settings
            .check_start(&rig.work.rules)
            .await
            .unwrap()
            .is
            .is_ok()
    );
    for (root, words) in [
        (coin(1), "in no block"),
        (foreign, "does not pay"),
        (fresh[0], "1 of 2"),
        (fresh[1], "dust"),
    ] {
        let why = rig
            .settings
            .check_start(&rules(&root.to_string()))
            .await
            .unwrap()
            .is
            .unwrap_err();
        assert!(why.contains(words), "{why}");
    }
    rig.proxy.prune_below(103);
    (rig.settings.fee_rate, rig.settings.coins) = (Some(5_000), vec![foreign]);
    let all = rig.settings.check(rig.setup()).await.unwrap();
    let wrong = Vec::from_iter(
        all.iter()
            .filter(|it| it.is.is_err())
            .map(|it| (&*it.what, it.is_warning)),
    );
    assert_eq!(
        wrong,
        [
            ("history", true),
            ("money", true),
            ("chain.coins", true),
            ("fee ceilings", false),
            ("chain key", false)
        ]
    );
    assert!(
        format!("{all:?}").contains("not known, because the blocks before 103"),
        "{all:?}"
    );
    rig.proxy.set_scanning(true);
    let all = rig.settings.check(rig.setup()).await.unwrap();
    assert!(format!("{all:?}").contains("0.02 BTC at"), "{all:?}");
}
