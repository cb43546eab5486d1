//! Tests against a real Ethereum node (anvil), with the published contracts and an account whose
//! owners have real keys.

use std::sync::Arc;

use quorate_chains::CHAINS;
use quorate_chains::genesis::{GenesisParams, make_genesis};
use quorate_crypto::{Ed25519Verifier, EthereumKey, SigningKey, make_member_record};
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, Sighting};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::{COURIER, FACTORY, MULTI_SEND};
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Safe, SafeTx, Word, abi, keccak};
use quorate_protocol::wire::{ChainKind, ChainOutcome, ChainTarget, PayloadEncoding, Reservation};
use quorate_protocol::{NodeId, Rules};
use quorate_testkit::servers::{Anvil, AnvilOptions, Blocks, Misbehaving};
use quorate_testkit::{data, tx};
use tempfile::TempDir;

use super::super::{Ethereum, Options, check_chain, check_network};
use super::follower::{EAGER, look, until};
use quorate_chain::{ChainError, Monitor as _, SigningChain as _, TroubleKind};

pub(super) fn owner(i: u8) -> EthereumKey {
    EthereumKey::from_bytes(&[i + 1; 32]).unwrap()
}

/// Five members, of whom three approve.
pub(super) fn rules(chain_id: u64, call_gas: u64) -> Arc<Rules> {
    let member = |i: u8| {
        let key = |purpose: u8| SigningKey::from_seed([10 * (i + 1) + purpose; 32]);
        let node_id = NodeId::new(&format!("node{}", i + 1)).unwrap();
        make_member_record("test", &node_id, &key(1), &key(2), Some(&owner(i))).unwrap()
    };
    let params = GenesisParams {
        chain: ChainTarget {
            kind: ChainKind::Ethereum.into(),
            chain_id: chain_id.to_string(),
            encoding: PayloadEncoding::EvmCall.into(),
            call_gas,
            ..ChainTarget::default()
        },
        ..GenesisParams::new("test", 3)
    };
    let document = make_genesis(&params, (0..5).map(member).collect()).unwrap();
    Arc::new(Rules::genesis(&document, CHAINS, &Ed25519Verifier).unwrap())
}

/// A node with blocks on demand, of which the third last is final.
struct Chained {
    anvil: Anvil,
    rules: Arc<Rules>,
    dir: TempDir,
}

impl Chained {
    fn start() -> Self {
        let options = AnvilOptions {
            blocks: Blocks::OnDemand,
            slots_in_an_epoch: 1,
            ..AnvilOptions::default()
        };
        let anvil = Anvil::start(&options);
        anvil.mine(3);
        Self {
            anvil,
            rules: rules(31337, 100_000),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn safe(&self) -> &Safe {
        self.rules.safe().unwrap()
    }

    fn options(&self, endpoints: &[String]) -> Options {
        Options {
            rules: self.rules.clone(),
            node_id: NodeId::new("node1").unwrap(),
            endpoints: endpoints.iter().map(|url| url.parse().unwrap()).collect(),
            ca_path: None,
            data_dir: Some(self.dir.path().to_owned()),
            approver: Some(owner(0).into()),
            wallet: None,
            max_fee_gwei: 100,
            account_name: None,
            requests: EAGER,
        }
    }

    async fn open(&self, endpoints: &[String]) -> Ethereum {
        let ethereum = Ethereum::open(self.options(endpoints)).await.unwrap();
        ethereum.expect_owners(self.rules.clone().into());
        ethereum
    }

    fn send(&self, to: ChainAddress, wei: u128, data: &[u8]) {
        self.anvil.send(&Anvil::wallet(0), to, wei, data).unwrap();
        self.anvil.mine(1);
    }

    /// Makes the account, with some money in it.
    fn make_account(&self) {
        let account = self.rules.account().unwrap();
        self.send(FACTORY.address, 0, &account.call());
        self.send(account.address(), 1_000, &[]);
    }

    /// What the account is called with when three owners have approved it.
    fn approved(&self, tx: &SafeTx) -> Vec<u8> {
        let mut owners: Vec<_> = (1..4).map(owner).collect();
        owners.sort_by_key(EthereumKey::address);
        let message = self.safe().message(tx);
        let approvals: Vec<_> = owners
            .iter()
            .flat_map(|owner| owner.sign(&message))
            .collect();
        self.safe().execution(tx, &approvals)
    }

    /// They approve it, and somebody sends that.
    fn carry_out(&self, tx: &SafeTx) {
        self.send(self.safe().account, 0, &self.approved(tx));
    }

    fn reservation(&self, tx_id: &str, nonce: u64, to: u8) -> Reservation {
        let call = Call {
            to: ChainAddress([to; 20]),
            amount: Amount(5),
            data: Vec::new(),
            again: None,
        };
        Reservation {
            account: self.safe().account.to_lower(),
            nonce,
            payload: self
                .safe()
                .payload(&tx(tx_id), &data(&call.to_value()))
                .unwrap(),
        }
    }

    /// Makes all that was done final, and waits until the node has read that.
    async fn settle(&self, ethereum: &Ethereum) {
        self.anvil.mine(3);
        let last = self.anvil.height("finalized");
        until(ethereum, |view| {
            view.unsure.is_none() && view.last.is_some_and(|known| known.number == last)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn payments_are_observed_as_they_ended() {
    let chained = Chained::start();
    let url = chained.anvil.endpoint();
    let warnings = check_network(url.parse().unwrap(), None, chained.safe(), 3).await;
    assert_eq!(warnings.unwrap(), [""; 0]);
    let ethereum = chained.open(std::slice::from_ref(&url)).await;
    let refused = ethereum.approve(b"pay").await.unwrap_err();
    assert!(matches!(refused, ChainError::Account(_)), "{refused}");
    assert!(
        refused.to_string().contains("quorate safe create"),
        "{refused}"
    );

    chained.make_account();
    let mut options = chained.options(std::slice::from_ref(&url));
    let findings = check_chain(&options).await.unwrap();
    let account = findings
        .iter()
        .find(|finding| finding.what == "account")
        .unwrap();
    assert!(
        account.is.as_ref().unwrap_err().contains("not final yet"),
        "{account:?}"
    );
    chained.settle(&ethereum).await;
    options.wallet = Some(
        EthereumKey::from_bytes(&Anvil::wallet(1).key)
            .unwrap()
            .into(),
    );
    let findings = check_chain(&options).await.unwrap();
    assert!(
        findings.iter().all(|finding| finding.is.is_ok()),
        "{findings:#?}"
    );
    // What a payment would wait for.
    let wallet = Anvil::wallet(1).address;
    let before = chained.anvil.balance(wallet);
    chained.anvil.set_balance(wallet, 0);
    options.max_fee_gwei = 0;
    let findings = check_chain(&options).await.unwrap();
    let wrong = findings.iter().filter(|finding| finding.is.is_err());
    let wrong: Vec<_> = wrong.map(|finding| &*finding.what).collect();
    assert_eq!(wrong, ["fee", "gas wallet"]);
    chained.anvil.set_balance(wallet, before);
    assert_eq!(
        ethereum.approve(b"pay").await.unwrap(),
        owner(0).sign(b"pay")
    );

    // One is paid, one reverts, one is given up, and one's nonce the owners use by hand.
    let safe = chained.safe();
    chained
        .anvil
        .set_code(ChainAddress([8; 20]), &[0x5f, 0x5f, 0xfd]);
    let paid = chained.reservation("paid", 0, 7);
    let reverts = chained.reservation("reverts", 1, 8);
    let given_up = chained.reservation("given-up", 2, 7);
    let taken = chained.reservation("taken", 3, 7);
    let by_hand = chained.reservation("by-hand", 3, 9);
    let all = [
        (&paid, safe.payment(&paid, &[]), ChainOutcome::Confirmed),
        (
            &reverts,
            safe.payment(&reverts, &[]),
            ChainOutcome::Reverted,
        ),
        (&given_up, safe.cancellation(2), ChainOutcome::Cancelled),
        (
            &taken,
            safe.payment(&by_hand, &[]),
            ChainOutcome::NonceTaken,
        ),
    ];
    let first = chained.anvil.height("latest") + 1;
    for (_, carried_out, _) in &all {
        chained.carry_out(carried_out);
    }
    let seen = look(&ethereum, &paid).await;
    assert!(
        matches!(seen, Ok(Sighting::Unused { .. })),
        "not final: {seen:?}"
    );
    chained.settle(&ethereum).await;
    for (block, (reservation, carried_out, outcome)) in (first..).zip(all) {
        let seen = look(&ethereum, reservation).await.unwrap();
        let Sighting::Final {
            outcome: found,
            tx_hash,
            block_number,
            ..
        } = seen
        else {
            panic!("{seen:?}");
        };
        let expected = match outcome {
            ChainOutcome::NonceTaken => (outcome, Vec::new(), 0),
            _ => (outcome, safe.hash(&carried_out).to_vec(), block),
        };
        assert_eq!((found, tx_hash, block_number), expected);
    }
    assert_eq!(chained.anvil.balance(ChainAddress([7; 20])), 5);
    let report = ethereum.report();
    assert_eq!((report.next_nonce, report.troubles), (4, Vec::new()));

    // The chain undoes what was final.
    chained.anvil.reorg(7);
    chained.anvil.mine(1);
    until(&ethereum, |view| view.unsure.is_some()).await;
    assert_eq!(
        ethereum.report().troubles[0].kind,
        TroubleKind::FinalityBroken
    );
    assert!(look(&ethereum, &paid).await.is_err());
    assert!(ethereum.approve(b"pay").await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn nothing_is_approved_while_the_account_is_not_as_it_must_be() {
    let chained = Chained::start();
    chained.make_account();
    let ethereum = chained.open(&[chained.anvil.endpoint()]).await;
    chained.settle(&ethereum).await;
    assert!(ethereum.approve(b"pay").await.is_ok());

    let account = chained.safe().account;
    let owned = |address: &ChainAddress| keccak(&[&abi::address(address), &abi::number(2_u64)]);
    let sentinel = ChainAddress::try_from(&abi::number(1_u64)[12..]).unwrap();
    let modules = keccak(&[&abi::address(&sentinel), &abi::number(1_u64)]);
    let someone = abi::address(&ChainAddress([0xbb; 20]));
    let slots: [(Word, Word, &str); 8] = [
        (abi::number(0_u64), someone, "account"),
        (abi::number(3_u64), abi::number(6_u64), "owners"),
        (owned(&owner(2).address()), [0; 32], "node3"),
        (abi::number(4_u64), abi::number(2_u64), "threshold"),
        (modules, someone, "modules"),
        (keccak(&[b"guard_manager.guard.address"]), someone, "guard"),
        (
            keccak(&[b"fallback_manager.handler.address"]),
            [0; 32],
            "fallback handler",
        ),
        (
            keccak(&[b"fallback_manager.handler.address"]),
            someone,
            "fallback handler",
        ),
    ];
    let wrong = async |what: &str| {
        chained.settle(&ethereum).await;
        let refused = ethereum.approve(b"pay").await.unwrap_err();
        let names_it =
            matches!(refused, ChainError::Account(_)) && refused.to_string().contains(what);
        assert!(names_it, "{what}: {refused}");
        let troubles = ethereum.report().troubles;
        assert_eq!(troubles[0].kind, TroubleKind::AccountWrong);
    };
    for (slot, word, what) in slots {
        let before = chained.anvil.storage(account, &slot);
        chained.anvil.set_storage(account, &slot, &word);
        wrong(what).await;
        chained.anvil.set_storage(account, &slot, &before);
    }
    for (contract, code) in [(MULTI_SEND, &[0][..]), (COURIER, &[])] {
        let before = chained.anvil.ask(
            "eth_getCode",
            serde_json::json!([contract.address.to_lower(), "latest"]),
        );
        chained.anvil.set_code(contract.address, code);
        wrong(contract.name).await;
        let before = hex::decode(&before.as_str().unwrap()[2..]).unwrap();
        chained.anvil.set_code(contract.address, &before);
    }
    chained.settle(&ethereum).await;
    assert!(ethereum.approve(b"pay").await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn a_rejection_by_the_owners_is_not_lost_behind_lagging_logs() {
    let chained = Chained::start();
    chained.make_account();
    let lagging = Misbehaving::before(&chained.anvil);
    lagging.set(|behaviour| behaviour.hides_logs = true);
    let ethereum = chained.open(&[lagging.endpoint()]).await;
    chained.settle(&ethereum).await;
    let rejected = chained.reservation("rejected", 0, 7);
    chained.carry_out(&chained.safe().cancellation(0));
    chained.settle(&ethereum).await;
    let why = look(&ethereum, &rejected).await.unwrap_err();
    assert!(why.contains("they lag or are incomplete"), "{why}");
    lagging.set(|behaviour| behaviour.hides_logs = false);
    let (outcome, _) = super::rig::outcome(&ethereum, &rejected, || {}).await;
    assert_eq!(outcome, ChainOutcome::Cancelled);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn one_endpoint_that_misbehaves_keeps_nothing_from_being_observed() {
    let chained = Chained::start();
    chained.make_account();
    let bad = Misbehaving::before(&chained.anvil);
    let ethereum = chained
        .open(&[bad.endpoint(), chained.anvil.endpoint()])
        .await;
    chained.settle(&ethereum).await;
    type Change = fn(&mut quorate_testkit::servers::Misbehaviour);
    let faults: [Change; 6] = [
        |it| it.behind = 5,
        |it| it.hides_logs = true,
        |it| it.chain_id = Some(5),
        |it| it.down = true,
        |it| it.last_final = Some(3),
        |it| it.busy = Some(1),
    ];
    chained
        .anvil
        .set_code(ChainAddress([8; 20]), &[0x5f, 0x5f, 0xfd]);
    for (nonce, fault) in (0..).zip(faults) {
        bad.set(fault);
        let reverts = chained.reservation(&format!("tx{nonce}"), nonce, 8);
        chained.carry_out(&chained.safe().payment(&reverts, &[]));
        chained.settle(&ethereum).await;
        let seen = look(&ethereum, &reverts).await;
        let reverted = matches!(
            seen,
            Ok(Sighting::Final {
                outcome: ChainOutcome::Reverted,
                ..
            })
        );
        assert!(reverted, "{nonce}: {seen:?}");
        bad.set(|it| *it = Default::default());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn a_node_with_a_wallet_pays_by_itself() {
    let chained = Chained::start();
    chained.make_account();
    let wallet = Anvil::wallet(1);
    let ethereum = Ethereum::open(Options {
        rules: chained.rules.clone(),
        node_id: NodeId::new("node1").unwrap(),
        endpoints: vec![chained.anvil.endpoint().parse().unwrap()],
        ca_path: None,
        data_dir: Some(chained.dir.path().to_owned()),
        approver: None,
        wallet: Some(EthereumKey::from_bytes(&wallet.key).unwrap().into()),
        max_fee_gwei: 100,
        account_name: None,
        requests: EAGER,
    });
    let ethereum = ethereum.await.unwrap();
    chained.settle(&ethereum).await;
    let reservation = chained.reservation("paid", 0, 7);
    let payment = chained.safe().payment(&reservation, &[]);
    let ask = ChainAsk::Deliver(Delivery {
        nonce: 0,
        call: chained.approved(&payment),
        gas: payment.gas,
        changes_owners: false,
        is_batch: false,
    });
    assert_eq!(ethereum.ask(ask).await, ChainAnswer::Delivered);
    while chained.anvil.balance(ChainAddress([7; 20])) == 0 {
        chained.settle(&ethereum).await;
    }
    chained.settle(&ethereum).await;
    let seen = look(&ethereum, &reservation).await;
    let outcome = ChainOutcome::Confirmed;
    assert!(matches!(seen, Ok(Sighting::Final { outcome: found, .. }) if found == outcome));
    let report = ethereum.report();
    assert_eq!(report.troubles, []);
    assert_eq!(report.wallet.unwrap().address, wallet.address.to_string());
}
