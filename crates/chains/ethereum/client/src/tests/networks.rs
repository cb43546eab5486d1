//! Tests against hosted providers, pruned nodes and Layer 2 networks, which a proxy in front of
//! anvil imitates.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_engine::{ChainAnswer, ChainAsk, Conclusion, LookHint, Sighting};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::{FACTORY, SAFE_L2};
use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_protocol::payment::{Address, Transfer};
use quorate_protocol::wire::ChainOutcome::{Confirmed, Reverted};
use quorate_protocol::wire::Reservation;
use quorate_testkit::servers::{
    Anvil, AnvilOptions, Blocks, Complaint, Misbehaving, Misbehaviour, Profile,
};
use serde_json::json;

use super::super::encoding::quantity;
use super::super::{Ethereum, Requests, check_chain, check_network};
use super::follower::{EAGER, look, until};
use super::rig::{ETHER, Rig, eventually, fresh, outcome, pay, wrong};
use quorate_chain::{
    Books as _, ChainError, ContractAccount as _, Monitor as _, PaymentChecks as _,
    SigningChain as _, TroubleKind,
};

/// A payee that always reverts.
const REVERTS: ChainAddress = ChainAddress([8; 20]);

const LACKS: Complaint = Complaint {
    status: 200,
    code: -32601,
    message: "not in your plan",
};

struct Net {
    anvil: Anvil,
    proxy: Misbehaving,
    profile: Profile,
    rig: Rig,
}

impl Net {
    /// A chain on which the account is final.
    fn start(profile: Profile, blocks: Blocks) -> Self {
        let options = AnvilOptions {
            blocks,
            slots_in_an_epoch: 1,
            ..AnvilOptions::default()
        };
        let (anvil, rig) = (Anvil::start(&options), Rig::new(31337, 100_000));
        let proxy = Misbehaving::before(&anvil);
        proxy.set(|it| it.profile = profile);
        let account = rig.rules.account().unwrap();
        anvil.set_balance(account.address(), ETHER);
        anvil.set_balance(rig.wallet.address(), 10 * ETHER);
        anvil.set_code(REVERTS, &[0x5f, 0x5f, 0xfd]);
        anvil
            .send(&Anvil::wallet(0), FACTORY.address, 0, &account.call())
            .unwrap();
        let net = Self {
            anvil,
            proxy,
            profile,
            rig,
        };
        net.finalize();
        net
    }

    /// Makes blocks that all have the same time, so that the chain's clock stays today's.
    fn mine(&self, blocks: u64) {
        for from in (0..blocks).step_by(25) {
            self.anvil.ask(
                "anvil_mine",
                json!([quantity((blocks - from).min(25)), "0x0"]),
            );
        }
    }

    /// Makes everything so far final.
    fn finalize(&self) {
        self.mine(self.profile.finality_lag.unwrap_or(2) + self.profile.finality_delay + 1);
    }

    async fn open(&self) -> Ethereum {
        self.rig.open(&self.proxy.endpoint()).await
    }

    async fn wrong(&self) -> Vec<String> {
        let findings = check_chain(&self.rig.options(&self.proxy.endpoint()))
            .await
            .unwrap();
        let bad: Vec<_> = findings.into_iter().filter(|it| !it.is_warning).collect();
        wrong(&bad)
    }

    /// Somebody else sends an approval. Returns its block.
    fn send(&self, reservation: &Reservation) -> u64 {
        let approval = self.rig.approve(&self.rig.safe().payment(reservation, &[]));
        self.anvil
            .send(
                &Anvil::wallet(0),
                self.rig.safe().account,
                0,
                &approval.call,
            )
            .unwrap();
        self.mine(1);
        self.anvil.height("latest")
    }
}

fn kinds(ethereum: &Ethereum) -> Vec<TroubleKind> {
    ethereum
        .report()
        .troubles
        .iter()
        .map(|it| it.kind)
        .collect()
}

/// `chain check` finds all good, and then one payment is made and one fails, each observed in
/// its real block.
async fn pays(profile: Profile) {
    let net = Net::start(profile, Blocks::OnDemand);
    assert_eq!(net.wrong().await, [""; 0]);
    let ethereum = net.open().await;
    let payee = fresh();
    let all = [
        net.rig.reservation(0, &pay(payee)),
        net.rig.reservation(1, &pay(REVERTS)),
    ];
    for reservation in &all {
        net.rig.deliver(&ethereum, reservation).await;
    }
    let mut paid_in = None;
    eventually(&ethereum, async || {
        let _ = look(&ethereum, &all[1]).await;
        net.mine(1);
        paid_in = paid_in.or((net.anvil.balance(payee) == 1).then(|| net.anvil.height("latest")));
        (ethereum.report().next_nonce == 2).then_some(())
    })
    .await;
    net.finalize();
    let block = paid_in.unwrap();
    assert_eq!(
        outcome(&ethereum, &all[0], || net.mine(1)).await,
        (Confirmed, block)
    );
    assert_eq!(
        outcome(&ethereum, &all[1], || net.mine(1)).await.0,
        Reverted
    );
    let hash = net.rig.safe().hash(&net.rig.safe().payment(&all[0], &[]));
    let real = eventually(&ethereum, async || {
        ethereum.transaction(&hash, block).await.ok()?.ok()
    })
    .await;
    assert!(
        net.proxy
            .sent()
            .iter()
            .any(|sent| real.chain_tx_hash == sent.hash)
    );
    assert_eq!(net.anvil.balance(payee), 1);
}

macro_rules! profiles {
    ($($(#[$attribute:meta])* $name:ident: $profile:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        $(#[$attribute])*
        async fn $name() {
            pays($profile).await;
        }
    )*};
}

profiles! {
    #[ignore = "needs anvil"]
    payments_work_on_mainnet_through_a_full_node: Profile::MAINNET;
    #[ignore = "needs anvil"]
    payments_work_through_infura: Profile::INFURA;
    #[ignore = "needs anvil"]
    payments_work_through_alchemy: Profile::ALCHEMY;
    #[ignore = "needs anvil"]
    payments_work_through_quicknode: Profile::QUICKNODE;
    #[ignore = "needs anvil"]
    payments_work_on_base_whose_final_state_is_pruned: Profile::BASE;
    #[ignore = "needs anvil"]
    payments_work_on_arbitrum: Profile { finality_lag: Some(340), ..Profile::ARBITRUM };
    #[ignore = "make test-full"]
    payments_work_on_arbitrum_at_full_size: Profile::ARBITRUM;
    #[ignore = "needs anvil"]
    payments_work_on_polygon: Profile::POLYGON;
    #[ignore = "needs anvil"]
    payments_work_on_a_pruned_arbitrum_node_with_logs_of_five_blocks: Profile {
        finality_lag: Some(300),
        keeps_states: Some(128),
        log_range: Profile::QUICKNODE.log_range,
        ..Profile::ARBITRUM
    };
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn providers_that_learn_of_finality_at_different_times_raise_nothing_and_pass_the_check() {
    let net = Net::start(Profile::BASE_LATE, Blocks::OnDemand);
    let early = Misbehaving::before(&net.anvil);
    early.set(|behaviour| behaviour.profile = Profile::BASE);
    let options = || {
        let mut options = net.rig.options(&net.proxy.endpoint());
        options.endpoints.push(early.endpoint().parse().unwrap());
        options.requests.idle_per_day = EAGER.idle_per_day;
        options
    };
    let ethereum = Ethereum::open(options()).await.unwrap();
    let mut times_apart = 0;
    // These are three periods, with two looks in each.
    for _ in 0..6 {
        net.mine(Profile::BASE.finality_step / 2);
        let latest = net.anvil.height("latest");
        let view = until(&ethereum, |view| {
            view.latest.is_some_and(|block| block.number.0 == latest)
        })
        .await;
        let lower = Profile::BASE_LATE.final_height(latest);
        assert_eq!(view.finalized.map(|block| block.number.0), lower);
        assert_eq!(kinds(&ethereum), []);

        let findings = check_chain(&options()).await.unwrap();
        let (warnings, others): (Vec<_>, Vec<_>) =
            findings.into_iter().partition(|finding| finding.is_warning);
        assert_eq!(wrong(&others), [""; 0]);
        let is_apart = lower != Profile::BASE.final_height(latest);
        let is_warned = warnings
            .iter()
            .any(|finding| finding.what.starts_with("endpoint "));
        assert_eq!(is_warned, is_apart, "{:?}", wrong(&warnings));
        times_apart += u32::from(is_apart);
    }
    assert_eq!(times_apart, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn failures_during_an_outage_are_found_with_logs_of_five_blocks_on_a_pruned_node() {
    let profile = Profile {
        log_range: Profile::QUICKNODE.log_range,
        finality_lag: Some(150),
        ..Profile::MAINNET
    };
    let net = Net::start(profile, Blocks::OnDemand);
    let ethereum = net.open().await;
    until(&ethereum, |view| view.last.is_some()).await;
    drop(ethereum);
    let all: Vec<_> = (0..3)
        .map(|nonce| net.rig.reservation(nonce, &pay(REVERTS)))
        .collect();
    net.mine(300);
    let blocks: Vec<_> = all
        .iter()
        .map(|reservation| net.send(reservation))
        .collect();
    net.mine(400);
    let ethereum = net.open().await;
    // The state at the final block is gone, so the node waits for the one that it has just read.
    let seen = look(&ethereum, &all[0]).await;
    assert!(matches!(seen, Ok(Sighting::Unused { .. })), "{seen:?}");
    net.finalize();
    let found = join_all(all.iter().map(|it| outcome(&ethereum, it, || {}))).await;
    assert_eq!(
        found,
        blocks
            .iter()
            .map(|block| (Reverted, *block))
            .collect::<Vec<_>>()
    );
    // No block is read twice, although three payments need the same ones.
    let asked = net.proxy.asked("eth_getLogs");
    assert!(asked <= 460 / 5 + 6, "{asked}");

    // `audit verify` and `reconcile` have no readings of their own, and do not wait for any.
    let mut options = net.rig.options(&net.proxy.endpoint());
    (options.data_dir, options.wallet) = (None, None);
    let command = Ethereum::open(options).await.unwrap();
    let seen = look(&command, &net.rig.reservation(3, &pay(REVERTS))).await;
    assert!(matches!(seen, Ok(Sighting::Unused { .. })), "{seen:?}");

    // After a restart the block that the trustees observed is read, and no other.
    drop(ethereum);
    let ethereum = net.open().await;
    let hint = LookHint {
        opened_ms: None,
        concluded: Some(Conclusion::InBlock(blocks[0])),
    };
    let reservation = all[0].clone();
    let seen = ethereum.ask(ChainAsk::Look { reservation, hint }).await;
    assert!(
        matches!(
            seen,
            ChainAnswer::Seen(Sighting::Final {
                outcome: Reverted,
                ..
            })
        ),
        "{seen:?}"
    );
    assert_eq!(net.proxy.asked("eth_getLogs"), asked + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn log_queries_that_keep_failing_are_named_and_then_continued() {
    let net = Net::start(Profile::LOCAL, Blocks::OnDemand);
    let late = Complaint {
        status: 200,
        code: -32000,
        message: "unknown block",
    };
    net.proxy
        .set(|it| it.refuses = [("eth_getLogs", late)].into());
    let reservation = net.rig.reservation(0, &pay(REVERTS));
    let block = net.send(&reservation);
    net.finalize();
    let ethereum = net.open().await;
    eventually(&ethereum, async || {
        assert!(look(&ethereum, &reservation).await.is_err());
        let mut troubles = ethereum.report().troubles.into_iter();
        troubles.find(|it| it.kind == TroubleKind::Refused && it.detail.contains("unknown block"))
    })
    .await;
    net.proxy.set(|it| it.refuses.clear());
    assert_eq!(
        outcome(&ethereum, &reservation, || {}).await,
        (Reverted, block)
    );
    eventually(&ethereum, async || {
        kinds(&ethereum).is_empty().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn a_strict_rate_limit_slows_the_account_check_and_is_named() {
    let limit = Complaint {
        status: 200,
        code: -32005,
        message: "slow down, please",
    };
    let net = Net::start(
        Profile {
            rate: Some((3, limit)),
            ..Profile::LOCAL
        },
        Blocks::OnDemand,
    );
    let ethereum = net.open().await;
    let troubles = ethereum.report().troubles;
    assert_eq!(kinds(&ethereum), [TroubleKind::RateLimited]);
    assert!(
        troubles[0].detail.contains("slow down, please"),
        "{troubles:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn a_rate_limit_on_sending_is_shown_and_does_not_stop_payments() {
    let net = Net::start(Profile::LOCAL, Blocks::Every(Duration::from_secs(1)));
    let limit = Complaint {
        status: 200,
        code: -32005,
        message: "limit exceeded",
    };
    net.proxy
        .set(|it| it.refuses = [("eth_sendRawTransaction", limit)].into());
    let ethereum = net.open().await;
    let reservation = net.rig.reservation(0, &pay(fresh()));
    net.rig.deliver(&ethereum, &reservation).await;
    eventually(&ethereum, async || {
        let _ = look(&ethereum, &reservation).await;
        let mut troubles = ethereum.report().troubles.into_iter();
        troubles.find(|it| it.kind == TroubleKind::Refused && it.detail.contains("limit exceeded"))
    })
    .await;
    net.proxy.set(|it| it.refuses.clear());
    assert_eq!(outcome(&ethereum, &reservation, || {}).await.0, Confirmed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn the_coin_of_polygon_is_not_taken_for_ether() {
    let options = AnvilOptions {
        chain_id: 137,
        ..AnvilOptions::default()
    };
    let (anvil, rig) = (Anvil::start(&options), Rig::new(137, 100_000));
    let options = rig.options(&anvil.endpoint());
    let said = wrong(&check_chain(&options).await.unwrap()).concat();
    assert!(said.contains("pays 1 POL"), "{said}");
    let transfer = Transfer {
        payee: Address::canonical(&fresh().to_string()),
        token: None,
        units: 1,
        memo: String::new(),
    };
    let ethereum = Ethereum::open(options).await.unwrap();
    let found = ethereum.inspect(&[transfer]).await.unwrap().remove(0);
    assert_eq!(found.doubt.unwrap().reason.reason(), "NOT_ETHER");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn a_missing_state_is_not_taken_for_a_lack_of_state_overrides() {
    let net = Net::start(Profile::LOCAL, Blocks::OnDemand);
    let ethereum = net.open().await;
    let value = quorate_testkit::data(&pay(fresh()).to_value());
    for (message, is_tried) in [("too many arguments", true), ("missing trie node", false)] {
        net.proxy
            .set(|it| it.refuses = [("eth_call", Complaint { message, ..LACKS })].into());
        let simulated = ethereum.try_calls(&value, &[], Some(&[])).await;
        assert_eq!(simulated.is_ok(), is_tried, "{simulated:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn chain_check_names_whatever_a_payment_would_lack() {
    let net = Net::start(Profile::LOCAL, Blocks::OnDemand);
    type Change = fn(&mut Misbehaviour);
    let faults: [(Change, &str); 6] = [
        (
            |it| it.old_by = Duration::from_secs(6 * 3_600 + 60),
            "latest block: the latest block that the endpoints show, 3, is 6 h old",
        ),
        (
            |it| it.refuses = [("eth_getLogs", LACKS)].into(),
            "log queries: no endpoint serves",
        ),
        (
            |it| it.refuses = [("eth_estimateGas", LACKS)].into(),
            "first payment: it could not be simulated",
        ),
        (
            |it| it.refuses = [("eth_sendRawTransaction", LACKS)].into(),
            "sending: the endpoint would not take",
        ),
        (
            |it| it.profile.most_bytes = 500,
            "sending: the endpoint would not take",
        ),
        (
            |it| it.profile.l1_numbers = true,
            "network: chain 31337 is not supported",
        ),
    ];
    for (fault, expected) in faults {
        net.proxy.set(|it| *it = Misbehaviour::default());
        net.proxy.set(fault);
        let wrong = net.wrong().await;
        assert!(
            wrong.len() == 1 && wrong[0].starts_with(expected),
            "{expected}: {wrong:?}"
        );
    }
    // The last of these is refused before any account is made.
    let refused = check_network(
        net.proxy.endpoint().parse().unwrap(),
        None,
        net.rig.safe(),
        3,
    )
    .await;
    assert!(
        matches!(&refused, Err(ChainError::Settings(why)) if why.contains("NUMBER")),
        "{refused:?}"
    );
    assert_eq!(
        net.anvil.height("latest"),
        3,
        "the checks send nothing to the chain"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn an_endpoint_that_has_stopped_following_the_chain_is_not_healthy() {
    let mut net = Net::start(Profile::LOCAL, Blocks::OnDemand);
    net.rig.requests = EAGER;
    let ethereum = net.open().await;
    assert_eq!(kinds(&ethereum), []);
    net.proxy
        .set(|it| it.old_by = Duration::from_secs(6 * 3_600));
    until(&ethereum, |view| !view.troubles.is_empty()).await;
    assert_eq!(kinds(&ethereum), [TroubleKind::Stale]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn an_idle_node_soon_sees_that_an_endpoint_has_caught_up_after_its_start() {
    let net = Net::start(Profile::LOCAL, Blocks::OnDemand);
    net.proxy
        .set(|it| it.old_by = Duration::from_secs(6 * 3_600));
    let ethereum = Ethereum::open(net.rig.options(&net.proxy.endpoint()))
        .await
        .unwrap();
    until(&ethereum, |view| !view.troubles.is_empty()).await;
    net.proxy.set(|it| it.old_by = Duration::ZERO);
    until(&ethereum, |view| view.troubles.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn an_account_that_was_migrated_to_safe_l2_keeps_paying() {
    let net = Net::start(Profile::LOCAL, Blocks::OnDemand);
    // This is the only word that the migration in the Safe's app writes.
    net.anvil.set_storage(
        net.rig.safe().account,
        &[0; 32],
        &abi::address(&SAFE_L2.address),
    );
    net.finalize();
    assert_eq!(net.wrong().await, [""; 0]);
    let ethereum = net.open().await;
    let reservation = net.rig.reservation(0, &pay(fresh()));
    net.rig.deliver(&ethereum, &reservation).await;
    assert_eq!(
        outcome(&ethereum, &reservation, || net.mine(1)).await.0,
        Confirmed
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn other_owners_raise_no_alert_before_the_node_has_read_the_log() {
    let net = Net::start(Profile::LOCAL, Blocks::OnDemand);
    // A change of rules has raised the threshold, and this node knows only the genesis.
    net.anvil.set_storage(
        net.rig.safe().account,
        &abi::number(4_u64),
        &abi::number(4_u64),
    );
    net.finalize();
    let ethereum = Ethereum::open(net.rig.options(&net.proxy.endpoint()))
        .await
        .unwrap();
    until(&ethereum, |view| view.looked.is_some()).await;
    assert_eq!(kinds(&ethereum), []);
    assert!(matches!(
        ethereum.approve(b"pay").await,
        Err(ChainError::Unavailable(_))
    ));
    ethereum.expect_owners(net.rig.rules.clone().into());
    let view = until(&ethereum, |view| view.account.is_some()).await;
    let fault = view.account.unwrap().unwrap_err();
    assert_eq!(fault.kind, crate::account::FaultKind::OtherOwners);
    assert!(
        fault.detail.contains("change nothing on the chain"),
        "{fault:?}"
    );
}

/// The requests a day of an idle node with the default allowance. The node runs `faster` times
/// as fast, and is measured over whole pauses of at least `time` in all.
async fn idle_requests(profile: Profile, faster: u32, time: Duration) -> f64 {
    let mut net = Net::start(profile, Blocks::Every(profile.block_time / faster.min(4)));
    net.rig.requests.idle_per_day = Requests::default().idle_per_day * u64::from(faster);
    let ethereum = Ethereum::open(net.rig.options(&net.proxy.endpoint()))
        .await
        .unwrap();
    let mut view = ethereum.view.clone();
    // The first look ends the start, and the second pays for the deliverer's first requests.
    view.changed().await.unwrap();
    view.changed().await.unwrap();
    let (began, before) = (Instant::now(), net.proxy.requests());
    while began.elapsed() < time {
        view.changed().await.unwrap();
    }
    assert_eq!(view.borrow().account, Some(Ok(())));
    let counted: u64 = ethereum.report().requests.values().sum();
    assert!(
        counted.abs_diff(net.proxy.requests() as u64) <= 5,
        "the metric counts every request"
    );
    (net.proxy.requests() - before) as f64 * 86_400.0
        / began.elapsed().as_secs_f64()
        / f64::from(faster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn an_idle_node_stays_below_ten_thousand_requests_a_day_on_the_fastest_network() {
    let profile = Profile {
        finality_lag: Some(200),
        ..Profile::ARBITRUM
    };
    let per_day = idle_requests(profile, 100, Duration::from_secs(20)).await;
    assert!((1_000.0..10_000.0).contains(&per_day), "{per_day}");
}

#[test]
#[ignore = "make bench ONLY=idle"]
fn idle_requests_of_every_profile() {
    std::thread::scope(|scope| {
        for profile in Profile::ALL {
            scope.spawn(move || {
                let runtime = tokio::runtime::Runtime::new().unwrap();
                let per_day = runtime.block_on(idle_requests(profile, 1, Duration::from_secs(600)));
                println!("{per_day:6.0} requests a day: {}", profile.name);
                assert!(per_day <= 10_000.0);
            });
        }
    });
}
