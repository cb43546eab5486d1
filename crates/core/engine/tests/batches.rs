//! Tests how a policy judges the calls of a batch.

use std::sync::Arc;

use quorate_engine::policy::{
    Action, Argument, Asset, Case, Function, Hold, Limit, Policy, Rule, Scope, Verdict,
};
use quorate_engine::{Accepted, OperatorAct};
use quorate_ethereum_rules::{Amount, Call, ChainAddress, abi};
use quorate_protocol::payment::Address;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::{Attachment, RequestAct};
use quorate_protocol::{Rules, Value};
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, NOW, Options, tx};

const TOKEN: ChainAddress = ChainAddress([0x70; 20]);

fn neutral(address: ChainAddress) -> Address {
    Address::canonical(&address.to_string())
}

fn cluster() -> Cluster {
    Cluster::with(
        3,
        2,
        Options::default().ethereum().times(10_000, 100, 1_000),
    )
}

fn ether(to: u8, wei: u128) -> Call {
    Call {
        to: ChainAddress([to; 20]),
        amount: Amount(wei),
        data: Vec::new(),
        again: None,
    }
}

fn of_token(function: &str, to: u8, units: u128) -> Call {
    let args = [abi::address(&ChainAddress([to; 20])), abi::number(units)].map(abi::Arg::Word);
    Call {
        to: TOKEN,
        data: abi::call(&format!("{function}(address,uint256)"), &args),
        ..ether(0, 0)
    }
}

fn batch(rules: &Rules, calls: &[Call]) -> (Value, Attachment) {
    // The simulator's chain expects the gas to tell the amount of a batch.
    let gas = 100_000 + calls.iter().map(|it| it.amount.0 % 1_000).sum::<u128>() as u64;
    let calls = Vec::from_iter(calls.iter().flat_map(Call::packed));
    let value = rules
        .settlement()
        .batches()
        .unwrap()
        .value(&calls, gas)
        .unwrap();
    (
        value,
        Attachment {
            calls,
            functions: Vec::new(),
        },
    )
}

fn action(calls: &[Call]) -> Action {
    let rules = cluster().rules().clone();
    let (value, attachment) = batch(&rules, calls);
    rules.payment_with(&value, Some(&attachment)).unwrap()
}

fn to(name: &str, payee: u8, verdict: Verdict) -> Rule {
    let payees = Some(vec![Arc::new([neutral(ChainAddress([payee; 20]))].into())]);
    Rule {
        name: name.into(),
        verdict,
        scope: Scope {
            payees,
            ..Scope::default()
        },
        ..Rule::default()
    }
}

fn result(policy: &Policy, action: &Action) -> String {
    let case = Case {
        action,
        clients: None,
        now_ms: 0,
        signals: &|_| Vec::new(),
    };
    policy.view(policy.rule(&case)).result
}

#[test]
fn a_split_gains_nothing_under_a_bound_on_the_amount_or_on_the_argument() {
    let scope = Scope {
        up_to: Some(100),
        ..Scope::default()
    };
    let amount = Argument {
        at: 1,
        mask: [0xff; 32],
        one_of: None,
        range: [0; 32]..=abi::number(100_u8),
    };
    let function = Function {
        selector: abi::selector("transfer(address,uint256)"),
        len: 64..=64,
        args: vec![amount],
    };
    for rule in [
        Rule {
            scope,
            ..Rule::default()
        },
        Rule {
            function: Some(function),
            ..Rule::default()
        },
    ] {
        let policy = Policy {
            rules: vec![Rule {
                verdict: Verdict::Approve,
                ..rule
            }],
            ..Policy::default()
        };
        let pay = |to, units| of_token("transfer", to, units);
        assert_eq!(
            result(&policy, &action(&[pay(1, 50), pay(2, 100), pay(1, 50)])),
            "approve"
        );
        assert_eq!(
            result(&policy, &action(&[pay(1, 50), pay(2, 100), pay(1, 51)])),
            "refuse"
        );
    }
}

#[test]
fn a_limit_adds_up_all_calls_and_counts_unknown_ones_as_too_much() {
    let scope = Scope {
        asset: Some(Asset::Money(Some(neutral(TOKEN)))),
        ..Scope::default()
    };
    let limit = Limit {
        name: "limit".into(),
        scope,
        most: 100,
        window_ms: 1,
    };
    let calls = [
        of_token("transfer", 1, 30),
        ether(1, 1_000),
        of_token("approve", 2, 40),
        of_token("transfer", 1, 5),
    ];
    assert_eq!(limit.counts(&action(&calls)), Some(75));
    assert_eq!(limit.counts(&action(&[ether(1, 1), ether(2, 1)])), None);
    assert_eq!(
        limit.counts(&action(&[ether(1, 1), of_token("increaseAllowance", 1, 1)])),
        Some(u128::MAX)
    );
    let mut unknown = action(&calls);
    unknown.batch.as_mut().unwrap().calls.clear();
    assert_eq!(limit.counts(&unknown), Some(u128::MAX));
    let policy = Policy {
        rules: vec![Rule {
            verdict: Verdict::Approve,
            ..Rule::default()
        }],
        ..Policy::default()
    };
    assert_eq!(
        (result(&policy, &action(&calls)), result(&policy, &unknown)),
        ("approve".into(), "refuse".into())
    );
}

#[test]
fn every_hold_of_a_batch_must_be_met() {
    let hold = |name: &str| {
        Verdict::Hold(Hold {
            approvers: [name.to_owned()].into(),
            needed: 1,
            delay_ms: 0,
            needs_passkeys: false,
        })
    };
    let rules = vec![
        to("free", 1, Verdict::Approve),
        to("legal", 2, hold("ann")),
        to("finance", 3, hold("ben")),
    ];
    let mut world = ByHand::new(cluster());
    (0..2).for_each(|i| {
        world.set_policy(
            i,
            Policy {
                rules: rules.clone(),
                ..Policy::default()
            },
        )
    });
    world.run(2_000);
    let (value, attachment) = batch(
        world.log().rules(),
        &[ether(1, 1), ether(2, 1), ether(3, 1)],
    );
    let say = |world: &mut ByHand, i, client: &str, act| {
        let attachment = (act == RequestAct::Request).then(|| attachment.clone().into());
        let said = RequestBody {
            attachment,
            ..RequestBody::new(act, tx("a"), value.clone(), NOW + 3_600_000)
        };
        let call = world.operate(i, OperatorAct::Request(said, client.into()));
        world.run(2_500);
        world.seen().operated[&call].clone()
    };
    say(&mut world, 2, "maker", RequestAct::Request).unwrap();
    say(&mut world, 2, "maker", RequestAct::Approve).unwrap();
    let held = |answer| match answer {
        Ok(Accepted::Held(hold)) => hold.message,
        other => panic!("{other:?}"),
    };
    let both = held(say(&mut world, 0, "eve", RequestAct::Approve));
    assert!(
        both.contains("call 2: the policy's rule \"legal\"")
            && both.contains("call 3: the policy's rule \"finance\""),
        "{both}"
    );
    assert!(held(say(&mut world, 0, "ann", RequestAct::Approve)).starts_with("call 3"));
    assert!(held(say(&mut world, 1, "ben", RequestAct::Approve)).starts_with("call 2"));
    assert_eq!(world.mined().count(), 0);
    say(&mut world, 0, "ben", RequestAct::Approve).unwrap();
    world.until(|world| world.mined().any(|it| it.succeeded));
}
