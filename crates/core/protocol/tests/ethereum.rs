//! Compares what Quorate signs and sends on Ethereum with `proto/vectors/ethereum.json`. Those
//! vectors were made with ethers 5.4 and the Safe contracts, which also executed them.

use proptest::prelude::*;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{
    Amount, AmountError, Call, CallError, ChainAddress, ChainAddressError, Creation, Mark, Safe,
    Template,
};
use quorate_protocol::proof::{self, Fact, ProofError};
use quorate_protocol::rules::RulesError;
use quorate_protocol::statement::{DecisionBody, OperatorActBody, StatementError, VoteBody, open};
use quorate_protocol::wire::{self, OperatorActKind, PayloadEncoding, Reservation};
use quorate_protocol::{Rules, Value};
use quorate_testkit::CHAINS;
use quorate_testkit::{Cluster, FakeVerifier, NOW, Options, data, number, tx};
use serde_json::Value as Json;

fn vectors() -> Json {
    serde_json::from_str(include_str!("../../../../proto/vectors/ethereum.json")).unwrap()
}

fn bytes(json: &Json) -> Vec<u8> {
    let digits = &json.as_str().unwrap()[2..];
    let pairs = digits.as_bytes().chunks(2);
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    pairs.map(byte).collect()
}

fn address(json: &Json) -> ChainAddress {
    json.as_str().unwrap().parse().unwrap()
}

#[test]
fn the_account_and_what_it_is_told_are_as_the_safe_has_them() {
    let all = vectors();
    let owners: Vec<_> = all["owners"]
        .as_array()
        .unwrap()
        .iter()
        .map(address)
        .collect();
    let account = address(&all["account"]);
    let creation = Creation {
        owners,
        threshold: 3,
        salt: bytes(&all["salt"]).try_into().unwrap(),
    };
    assert_eq!(creation.address(), account);
    for payment in all["payments"].as_array().unwrap() {
        let safe = Safe {
            chain_id: 31337,
            account,
            call_gas: payment["call_gas"].as_u64().unwrap(),
            template: None,
            adopted_at: None,
        };
        let again = payment["again"].as_str().unwrap();
        let call = Call {
            to: address(&payment["to"]),
            amount: Amount(payment["amount"].as_str().unwrap().parse().unwrap()),
            data: bytes(&payment["data"]),
            again: (!again.is_empty()).then(|| tx(again)),
        };
        let value = data(&call.to_value());
        assert_eq!(safe.call(&value), Ok(call));
        let reservation = Reservation {
            account: account.to_lower(),
            nonce: payment["nonce"].as_u64().unwrap(),
            payload: safe
                .payload(&tx(payment["tx_id"].as_str().unwrap()), &value)
                .unwrap(),
        };
        let pays = safe.payment(&reservation, &[]);
        assert_eq!(pays.gas, payment["safe_tx_gas"].as_u64().unwrap());
        assert_eq!(safe.hash(&pays).to_vec(), bytes(&payment["hash"]));
        let approvals = bytes(&payment["approvals"]);
        assert_eq!(safe.execution(&pays, &approvals), bytes(&payment["call"]));
    }
    let safe = Safe {
        chain_id: 31337,
        account,
        call_gas: 100_000,
        template: None,
        adopted_at: None,
    };
    let cancels = safe.cancellation(5);
    assert_eq!(
        safe.hash(&cancels).to_vec(),
        bytes(&all["cancellation"]["hash"])
    );
}

#[test]
fn addresses_guard_themselves() {
    use ChainAddressError::{Checksum, Form};
    // From ERC-55.
    let good = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    let address: ChainAddress = good.parse().unwrap();
    assert_eq!(address.to_string(), good);
    for one_case in [good.to_lowercase(), good.to_uppercase()] {
        assert_eq!(one_case.parse(), Ok(address));
    }
    for (text, error) in [
        ("0x5aaeb6053F3E94C9b9A09f33669435E7Ef1BeAed", Checksum),
        ("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAe", Form),
        ("5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", Form),
        ("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAeg", Form),
        ("0x+aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", Form),
        ("0xé5aAeb6053F3E94C9b9A09f33669435E7Ef1BeA", Form),
        ("", Form),
    ] {
        assert_eq!(text.parse::<ChainAddress>(), Err(error), "{text}");
    }
}

#[test]
fn amounts_name_their_unit() {
    for (text, wei) in [
        ("0.1ether", 100_000_000_000_000_000),
        ("1 ether", 1_000_000_000_000_000_000),
        ("25gwei", 25_000_000_000),
        ("17wei", 17),
        ("0.000000000000000001ether", 1),
        ("1.50ether", 1_500_000_000_000_000_000),
    ] {
        assert_eq!(text.parse(), Ok(Amount(wei)), "{text}");
    }
    for (text, error) in [
        ("1", AmountError::Unit),
        ("0.1", AmountError::Unit),
        ("", AmountError::Form),
        ("ether", AmountError::Form),
        ("-1ether", AmountError::Form),
        ("1,5ether", AmountError::Form),
        ("1e3wei", AmountError::Form),
        ("1 btc", AmountError::Form),
        (
            "0.5wei",
            AmountError::Decimals {
                unit: "wei",
                decimals: 0,
            },
        ),
        (
            "0.0000000000000000001ether",
            AmountError::Decimals {
                unit: "ether",
                decimals: 18,
            },
        ),
        ("999999999999999999999999ether", AmountError::TooLarge),
    ] {
        assert_eq!(text.parse::<Amount>(), Err(error), "{text}");
    }
    assert_eq!(Amount(1).to_string(), "0.000000000000000001 ether");
}

proptest! {
    #[test]
    fn an_amount_reads_as_it_is_shown(wei: u128) {
        prop_assert_eq!(Amount(wei).to_string().parse(), Ok(Amount(wei)));
    }

    #[test]
    fn no_bytes_are_two_calls(bytes in proptest::collection::vec(any::<u8>(), 1..80)) {
        if let Ok(call) = Call::read(&data(&bytes)) {
            prop_assert_eq!(call.to_value(), bytes);
        }
    }
}

fn pay(to: ChainAddress) -> Call {
    Call {
        to,
        amount: Amount(5),
        data: Vec::new(),
        again: None,
    }
}

fn payee() -> ChainAddress {
    ChainAddress([7; 20])
}

/// Four members, three of whom pay.
fn cluster() -> Cluster {
    Cluster::with(4, 3, Options::default().ethereum())
}

fn certificate(cluster: &Cluster, value: &Value) -> wire::DecisionProof {
    let (tx_id, rules) = (tx("invoice-17"), cluster.rules());
    let reservation = Reservation {
        account: rules.chain().account.clone(),
        nonce: 3,
        payload: rules.payload(&tx_id, value),
    };
    wire::DecisionProof {
        votes: cluster.of_threshold(|c, i| c.vote(i, &tx_id, value.clone(), NOW)),
        decisions: cluster.of_threshold(|c, i| c.decision(i, &tx_id, value, Some(&reservation))),
        calls: Vec::new(),
    }
}

#[test]
fn a_certificate_holds_only_with_every_approval() {
    let cluster = cluster();
    let rules = cluster.rules();
    let value = data(&pay(payee()).to_value());
    let good = certificate(&cluster, &value);
    let verify = |decisions: wire::DecisionProof| {
        let whole = proof::certificate(rules.proof(), decisions);
        let bytes = prost::Message::encode_to_vec(&whole);
        proof::verify(&bytes, &rules.cluster_id(), None, CHAINS, &FakeVerifier)
            .map(|verified| verified.fact)
    };
    let Ok(Fact::Decided { reservation, .. }) = verify(good.clone()) else {
        panic!("it holds");
    };
    assert!(Mark::of(&reservation.unwrap().payload).is_some());
    let approval = |change: fn(&mut Vec<u8>)| {
        let mut changed = good.clone();
        change(&mut changed.decisions[1].approval);
        verify(changed)
    };
    let bad = Err(ProofError::Statement(StatementError::BadApproval(
        cluster.node_id(1),
    )));
    assert_eq!(approval(Vec::clear), bad);
    assert_eq!(approval(|approval| approval[0] ^= 1), bad);
    assert_eq!(approval(|approval| approval.push(0)), bad);
    let mut others = good.clone();
    others.decisions[1].approval = good.decisions[0].approval.clone();
    assert_eq!(verify(others), bad);
    let mut votes = good.clone();
    votes.votes[0].approval = good.decisions[0].approval.clone();
    let on_a_vote = StatementError::BadApproval(cluster.node_id(0));
    assert_eq!(verify(votes), Err(ProofError::Statement(on_a_vote)));
    // Nor is there an approval where the chain needs none.
    let ledger = Cluster::new(4, 3);
    let mut decision = certificate(&ledger, &number(1)).decisions.remove(0);
    decision.approval = vec![27; 65];
    let opened = open::<DecisionBody>(&decision, ledger.rules(), &FakeVerifier);
    assert_eq!(opened, Err(StatementError::BadApproval(ledger.node_id(0))));
}

#[test]
fn votes_are_for_what_the_account_can_do() {
    let cluster = cluster();
    let account = cluster.rules().safe().unwrap().account;
    let courier = quorate_ethereum_rules::contracts::COURIER.address;
    let refused = |value: Value| {
        let cause = cluster.rules().safe().unwrap().call(&value).unwrap_err();
        let vote = cluster.vote_unchecked(0, &tx("a"), value, NOW);
        match open::<VoteBody>(&vote, cluster.rules(), &FakeVerifier) {
            Err(StatementError::NoPayload(error)) if error.0 == cause.to_string() => cause,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(refused(number(1)), CallError::Number);
    assert!(matches!(refused(data(b"x")), CallError::Undecodable(_)));
    for to in [account, courier, ChainAddress::ZERO] {
        assert!(matches!(
            refused(data(&pay(to).to_value())),
            CallError::Forbidden(..)
        ));
    }
    let rules = Call {
        again: Some(tx("rules:2:1")),
        ..pay(payee())
    };
    assert!(matches!(
        refused(data(&rules.to_value())),
        CallError::Again(_)
    ));
    let mut zeros = pay(payee()).to_value();
    // The amount 5 with a zero before it.
    let at = zeros.len() - 2;
    zeros[at] = 2;
    zeros.insert(at + 1, 0);
    assert_eq!(refused(data(&zeros)), CallError::Amount);
}

#[test]
fn giving_up_approves_the_cancellation() {
    let cluster = cluster();
    let act = |nonce| OperatorActBody {
        kind: OperatorActKind::GiveUp,
        subject: "a".into(),
        pardoned: Vec::new(),
        time_ms: NOW,
        nonce,
    };
    let good = cluster.say(0, &act(5));
    let opened = open::<OperatorActBody>(&good, cluster.rules(), &FakeVerifier);
    assert_eq!(opened.unwrap().body, act(5));
    let mut other = good.clone();
    other.approval = cluster.say(0, &act(6)).approval;
    assert!(open::<OperatorActBody>(&other, cluster.rules(), &FakeVerifier).is_err());
}

#[test]
fn a_genesis_names_the_account_that_follows_from_it() {
    use prost::Message;
    let cluster = cluster();
    let mut document = wire::RulesDocument::decode(cluster.rules().document()).unwrap();
    let changed = |change: fn(&mut wire::RulesDocument)| {
        let mut document = document.clone();
        change(&mut document);
        Rules::genesis(&document.encode_to_vec(), CHAINS, &FakeVerifier)
    };
    assert!(changed(|_| ()).is_ok());
    let refused = |result: Result<Rules, RulesError>, field: &str| match result {
        Err(RulesError::Field { field: found, .. }) => assert!(found.contains(field), "{found}"),
        other => panic!("{other:?}"),
    };
    refused(changed(|d| d.settle_window_ms += 1), "chain.account");
    refused(changed(|d| d.threshold = 2), "chain.account");
    refused(
        changed(|d| chain(d).account = "0x".to_owned() + &"00".repeat(20)),
        "chain.account",
    );
    refused(
        changed(|d| chain(d).chain_id = "sepolia".into()),
        "chain.chain_id",
    );
    refused(
        changed(|d| chain(d).confirmations = 1),
        "chain.confirmations",
    );
    refused(changed(|d| chain(d).call_gas = 99_999), "chain.call_gas");
    refused(
        changed(|d| chain(d).set_encoding(PayloadEncoding::QuorateV1)),
        "chain.encoding",
    );
    let ledger = Cluster::new(4, 3);
    document.members = wire::RulesDocument::decode(ledger.rules().document())
        .unwrap()
        .members;
    refused(
        Rules::genesis(&document.encode_to_vec(), CHAINS, &FakeVerifier),
        "members",
    );
}

fn chain(document: &mut wire::RulesDocument) -> &mut wire::ChainTarget {
    document.chain.as_mut().unwrap()
}

#[test]
fn a_number_goes_into_one_function() {
    let contract = "0x1234567890123456789012345678901234567890";
    let template = Template::new(contract, "updatePrice(uint256)").unwrap();
    let call = template.call(&number(258)).unwrap();
    // As ethers gives it.
    assert_eq!(call.data[..4], [0x8d, 0x6c, 0xc5, 0x6d]);
    assert_eq!(call.data.len(), 36);
    assert_eq!(call.data[34..], [1, 2]);
    assert!(template.call(&data(b"x")).is_err());
    for function in [
        "updatePrice(uint)",
        "updatePrice(uint256 price)",
        "(uint256)",
        "1a(uint64)",
        "a b(uint64)",
        "f()",
    ] {
        assert!(Template::new(contract, function).is_err(), "{function}");
    }
}

#[test]
fn a_call_is_shown_whole() {
    let all = vectors();
    let transfer = Call {
        data: bytes(&all["payments"][2]["data"]),
        amount: Amount(0),
        ..pay(address(&all["payments"][2]["to"]))
    };
    assert_eq!(
        transfer.to_string(),
        "transfer(0x00000000000000000000000000000000DeaDBeef, 25000000) of the token 0x1234567890123456789012345678901234567890"
    );
    let again = Call {
        again: Some(tx("invoice-17")),
        ..pay(payee())
    };
    assert_eq!(
        again.to_string(),
        format!(
            "0.000000000000000005 ether to {}, in the place of invoice-17",
            payee()
        )
    );
    let unknown = Call {
        data: vec![1, 2, 3, 4, 5],
        ..pay(payee())
    };
    assert_eq!(
        unknown.to_string(),
        format!(
            "a call of {} with 0x0102030405, with 0.000000000000000005 ether",
            payee()
        )
    );
}
