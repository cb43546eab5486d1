//! Tests what waiting costs, and how soon a payment or a cancellation follows.

use quorate_protocol::attempt::Plan;
use quorate_protocol::sends::Sent;
use quorate_protocol::state::FREE_ATTEMPTS;

use super::*;

/// The priority fee at the price of [`view`], and the rest of the fee.
const USUAL: u64 = 600;
const FIXED: u64 = 20_009;

/// Member 0, whose proposals are signed at once and never land.
struct Node {
    work: Work,
    view: View,
    planner: Planner,
    ceilings: Ceilings,
    now_ms: u64,
}

impl Node {
    fn new() -> Self {
        Self {
            work: payment(),
            view: view(Vec::new()),
            planner: Planner::default(),
            ceilings: CEILINGS,
            now_ms: 0,
        }
    }

    fn plan(&mut self) -> Plan {
        self.planner
            .plan(&self.work, &self.view, &id(0), self.ceilings, self.now_ms)
    }

    /// Lets time pass with one answer to all sends. Returns the priority fees of new attempts.
    fn run(&mut self, seconds: u64, answer: Option<&Sent>) -> Vec<u64> {
        let mut fees = Vec::new();
        for _ in 0..seconds / 5 {
            self.now_ms += 5_000;
            self.view.blockhash.0[..8].copy_from_slice(&self.now_ms.to_le_bytes());
            let plan = self.plan();
            assert!(plan.send.len() <= 1);
            if let Some((&id, answer)) = plan.send.first().zip(answer) {
                let attempt = self.work.attempts.iter().find(|it| it.built.id == id);
                match *answer == Sent::Held && self.now_ms > attempt.unwrap().time_ms + 60_000 {
                    true => self.planner.rejected(id, "expired".into(), self.now_ms),
                    false => self.planner.sent(id, answer.clone(), self.now_ms),
                }
            }
            for draft in plan.propose {
                let parameters = SolanaAttempt::decode(&*draft.parameters).unwrap();
                add(&mut self.work, &parameters, 3).unwrap();
                Arc::make_mut(self.work.attempts.last_mut().unwrap()).time_ms = self.now_ms;
                fees.push(parameters.priority_fee);
            }
        }
        fees
    }

    fn accept(&mut self, seconds: u64) -> Vec<u64> {
        self.run(seconds, Some(&Sent::Held))
    }
}

#[test]
fn a_long_outage_is_named_throughout_and_costs_neither_fees_nor_time() {
    let (mut node, failed) = (Node::new(), Sent::Failed("HTTP 503".into()));
    let mut fees = node.run(10, Some(&failed));
    while node.now_ms < 8 * 3_600_000 {
        fees.extend(node.run(5, Some(&failed)));
        let wait = node.plan().waits.remove(0);
        assert!(
            wait.cause == Cause::Unsent && wait.detail.contains("HTTP 503"),
            "{wait:?}"
        );
        assert!(node.planner.refusal().unwrap().contains("HTTP 503"));
    }
    assert!(
        fees.len() as u64 <= FREE_ATTEMPTS / 2 && fees.iter().all(|it| *it == USUAL),
        "{fees:?}"
    );
    assert_eq!(node.accept(15), [USUAL]);
    assert_eq!(
        (node.plan().waits[0].cause, node.planner.refusal()),
        (Cause::Block, None)
    );
}

#[test]
fn neither_unsent_attempts_nor_those_of_others_raise_the_fee() {
    for proposer in [0, 3] {
        let mut node = Node::new();
        assert!(node.run(1_500, None).iter().all(|it| *it == USUAL));
        for it in &mut node.work.attempts {
            Arc::make_mut(it).by = id(proposer);
        }
        assert_eq!(node.accept(10), [USUAL]);
    }
}

#[test]
fn held_attempts_raise_the_fee_only_in_relation_to_the_price() {
    let mut node = Node::new();
    node.work.surcharges.dropped = u64::MAX;
    assert_eq!(node.accept(140), [USUAL, 1_200, 1_500, 1_500]);
    assert!(node.plan().waits[0].detail.contains("reached no block"));
    node.view.price *= 100;
    assert_eq!(node.accept(35), [100 * USUAL]);
    node.view.price /= 100;
    assert_eq!(node.accept(7_000).into_iter().max(), Some(1_500));
    assert!(node.work.attempts.len() as u64 <= FREE_ATTEMPTS);
}

#[test]
fn the_cheapest_rival_that_will_do_is_sent_unless_it_was_given_up() {
    let mut node = Node::new();
    node.accept(10);
    node.view.price *= 100;
    node.accept(5);
    assert_eq!(node.plan().send, [node.work.attempts[1].built.id]);
    node.view.price /= 100;
    assert_eq!(node.plan().send, [node.work.attempts[0].built.id]);
    node.work.items.get_mut(&0).unwrap().task = Task::Cancel;
    assert!(node.plan().send.is_empty());
}

#[test]
fn a_ceiling_or_a_wallet_lowers_the_priority_fee() {
    for (max_fee, wallet, fees, words) in [
        (FIXED + 400, 1 << 40, &[400, 400][..], "chain.max_fee"),
        (FIXED + 10, 1 << 40, &[10], "chain.max_fee"),
        (FIXED - 1, 1 << 40, &[], "chain.max_fee"),
        (1 << 40, FIXED + 400, &[400, 400], "send it SOL"),
    ] {
        let mut node = Node::new();
        (node.ceilings.max_fee, node.view.wallet) = (
            max_fee,
            Some(FeePayer {
                address: WALLET,
                spendable: wallet,
            }),
        );
        assert_eq!(node.accept(60), fees);
        assert!(node.plan().waits[0].detail.contains(words));
    }
}

#[test]
fn a_cancellation_needs_only_its_own_fee_even_during_a_pause() {
    for (pause, wallet) in [(None, FIXED + USUAL), (Some([].into()), 1 << 40)] {
        let mut node = Node::new();
        let item = Item {
            task: Task::Cancel,
            ..node.work.items[&0].clone()
        };
        node.work.items.insert(1, item);
        node.view
            .prospects
            .insert(SimulationKey::new(1, Task::Cancel), Ok(Prospect::default()));
        (node.work.pause, node.view.wallet) = (
            pause,
            Some(FeePayer {
                address: WALLET,
                spendable: wallet,
            }),
        );
        assert_eq!(
            Vec::from_iter(node.plan().propose.iter().map(|it| it.nonces.start)),
            [1]
        );
        node.work.submits = false;
        assert_eq!(node.plan().propose, []);
    }
}

#[test]
fn the_daily_ceiling_lowers_only_the_fee_of_a_payment() {
    let mut node = Node::new();
    node.ceilings.max_daily_fees = 9_000 + FIXED + 400;
    node.work.daily_fees.by_slot = [((0, None), FIXED), ((7, None), 5_000)].into();
    node.work.daily_fees.dropped = 4_000;
    assert_eq!(node.accept(60), [400, 400]);
    assert!(node.plan().waits[0].detail.contains("chain.max_daily_fees"));
    node.work.items.get_mut(&0).unwrap().task = Task::Cancel;
    node.view
        .prospects
        .insert(SimulationKey::new(0, Task::Cancel), Ok(Prospect::default()));
    assert_eq!(node.accept(5), [USUAL]);
}

#[test]
fn dropped_attempts_climb_to_the_small_fee_and_then_need_an_operator() {
    let mut node = Node::new();
    node.view.price = 50_000;
    assert_eq!(node.accept(105), [15_000, 30_000, 60_000]);
    assert_eq!(node.plan().waits[0].cause, Cause::Block);
    // Four signatures take the rest of the small fee.
    assert_eq!(node.accept(70), [80_000; 2]);
    let wait = node.plan().waits.remove(0);
    assert!(
        wait.cause == Cause::Stalled && wait.detail.contains("above 266666"),
        "{wait:?}"
    );
}
