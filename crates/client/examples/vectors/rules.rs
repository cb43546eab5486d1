//! Valid and invalid rules documents, and changes of rules.

use quorate_protocol::evm::ChainAddress;
use quorate_protocol::wire::{
    ChainKind, ChainOutcome, DecisionStatement, DissentPolicy, ObservationStatement, RulesDocument,
    SilencePolicy,
};
use quorate_protocol::{Domain, Value};

use crate::case::{Case, case};
use crate::cluster::{Cluster, edit, member, payment, target};

pub(crate) fn cases() -> Vec<Case> {
    [ledger(), ethereum()].concat()
}

fn bad(name: &str, cluster: Cluster) -> Case {
    case(name, "BAD_RULES", cluster.abort())
}

fn ledger() -> Vec<Case> {
    let genesis = |change: fn(&mut RulesDocument)| Cluster::new(ChainKind::Ledger, change);
    let change = |it: &mut RulesDocument| {
        it.members[1] = member("bruno", false, |_| {});
        (it.vote_timeout_ms, it.settle_window_ms, it.clock_skew_ms) = (5_000, 50, 200);
        it.set_dissent(DissentPolicy::Outvote);
        it.set_silence(SilencePolicy::Ban);
    };
    let first = genesis(|_| {});
    let second = first.amended(change).by(&["bruno", "carol"]);
    let [mut unjustified, mut swapped, mut justified] = [0; 3].map(|_| second.clone());
    unjustified.chain.links[1].justification = None;
    edit(
        &mut swapped.chain.links[1].document,
        |it: &mut RulesDocument| it.clock_skew_ms += 1,
    );
    justified.chain.links[0].justification = Some(Default::default());
    let number = Value::Number(7);
    let valid = case(
        "new members, timeouts and policies",
        "decided 2",
        second.certificate(&number),
    );
    vec![
        valid.but("exactly the minimum epoch", "decided 2", |it| {
            it.min_epoch = 2
        }),
        valid,
        case(
            "a double vote within the new lifetime",
            "lied 2",
            second.double_vote("carol", &number.into(), 5_400),
        ),
        case(
            "a removed member signs",
            "NOT_PROVEN",
            second.by(&["alice", "bob"]).abort(),
        ),
        bad("forged epoch: no justification", unjustified),
        bad("forged epoch: another document was decided", swapped),
        bad(
            "forged epoch: decided by its own members",
            first.by(&["bruno", "carol"]).amended(change),
        ),
        bad(
            "forged epoch: decided by t - 1",
            first.by(&["alice"]).amended(|it| it.threshold = 1),
        ),
        bad(
            "forged epoch: a number is skipped",
            first.amended(|it| it.epoch = 3),
        ),
        bad(
            "forged epoch: another predecessor",
            first.amended(|it| it.predecessor[0] ^= 1),
        ),
        bad(
            "another kind of chain",
            first.amended(|it| {
                target(it).set_kind(ChainKind::None);
                target(it).confirmations = 0;
            }),
        ),
        bad("a genesis with a justification", justified),
        bad("a genesis that claims epoch 2", genesis(|it| it.epoch = 2)),
        bad("a threshold of 0", genesis(|it| it.threshold = 0).by(&[])),
        bad("members out of order", genesis(|it| it.members.reverse())),
        bad(
            "no proof of possession",
            genesis(|it| it.members[2].vote_signature[0] ^= 1),
        ),
    ]
}

fn ethereum() -> Vec<Case> {
    let change = |it: &mut RulesDocument| {
        it.members[2] = member("dave", true, |_| {});
        target(it).call_gas = 250_000;
    };
    let first = Cluster::new(ChainKind::Ethereum, |_| {});
    let mut second = first.amended(change);
    let third = second.amended(|it| {
        it.members.remove(0);
        it.threshold = 1;
    });
    let value = payment(ChainAddress([0xab; 20]), None);
    let paid = second.certificate(&value);
    second.chain.links[1].observations.clear();
    let observed = |lie| {
        first
            .saying::<ObservationStatement>(Domain::Observation, lie)
            .amended(change)
    };
    let longer =
        |it: &mut DecisionStatement| it.reservation.get_or_insert_default().payload.push(0);
    let mut foreign = first.document().to_vec();
    edit(&mut foreign, |it: &mut RulesDocument| {
        target(it).account = ChainAddress([1; 20]).to_lower()
    });
    vec![
        case("a handover with new call gas", "decided 2", paid),
        case(
            "two handovers",
            "decided 3",
            third.by(&["dave"]).certificate(&value),
        ),
        bad("forged epoch: nobody saw the handover", second),
        bad(
            "forged epoch: the handover reverted",
            observed(|it| it.set_outcome(ChainOutcome::Reverted)),
        ),
        bad(
            "forged epoch: another nonce was seen",
            observed(|it| it.nonce += 1),
        ),
        bad(
            "forged epoch: the observations differ",
            observed(|it| it.round = it.node_id.len() as u32),
        ),
        bad(
            "forged epoch: another handover",
            first.saying(Domain::Decision, longer).amended(change),
        ),
        bad(
            "an account that is not derived from the genesis",
            Cluster::of(foreign),
        ),
    ]
}
