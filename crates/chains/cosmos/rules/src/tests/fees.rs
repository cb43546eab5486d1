//! Tests what waiting costs, and what holds up a cancellation.

use quorate_protocol::attempt::{Plan, Waiting};
use quorate_protocol::sends::Sent;

use super::*;

/// One node, whose proposals the others always sign. A usual fee is 750.
#[derive(Clone)]
struct Node {
    planner: Planner,
    work: Work,
    view: View,
    terms: Terms,
}

fn attempt(gas: u64, fee: u64) -> CosmosAttempt {
    CosmosAttempt {
        account_number: 9,
        gas,
        fee,
        ..CosmosAttempt::default()
    }
}

/// A mempool with this lowest price.
fn demanding(price: u64) -> impl Fn(&CosmosAttempt) -> Sent {
    move |it| match it.fee >= fee_for(it.gas, price) {
        true => Sent::Held,
        false => Sent::TooCheap("insufficient fee".into()),
    }
}

impl Node {
    /// Small fees have used up their tenth, so that only evidence raises a fee.
    fn new(amounts: &[&str]) -> Self {
        let mut node = Self::with_small_fees(amounts);
        node.work.surcharges.dropped = u64::MAX;
        node
    }

    /// The small fee is 100,000.
    fn with_small_fees(amounts: &[&str]) -> Self {
        Self {
            planner: Planner::default(),
            work: payments(amounts),
            view: view(),
            terms: TERMS,
        }
    }

    fn plan(&mut self) -> Plan {
        let wanted = self.planner.to_simulate(&self.work, &self.view);
        self.view.gas = wanted
            .iter()
            .map(|simulation| (simulation.key, Ok(100_000)))
            .collect();
        self.planner.plan(&self.work, &self.view, self.terms)
    }

    fn parameters(&self, id: &AttemptId) -> CosmosAttempt {
        let it = self
            .work
            .attempts
            .iter()
            .find(|it| it.built.id == *id)
            .unwrap();
        CosmosAttempt::decode(&*it.draft.parameters).unwrap()
    }

    /// Lets empty blocks pass, and returns the fees of what is sent afterwards.
    fn run(&mut self, blocks: u64, answer: impl Fn(&CosmosAttempt) -> Sent) -> Vec<u64> {
        for _ in 0..blocks {
            self.view.height += 1;
            let plan = self.plan();
            for draft in plan.propose {
                let it = CosmosAttempt::decode(&*draft.parameters).unwrap();
                if it.fee <= self.terms.ceilings.max_fee {
                    add_at(&mut self.work, draft.nonces.start, &it, 3).unwrap();
                }
            }
            for id in plan.send {
                let answer = answer(&self.parameters(&id));
                self.planner.sent(id, answer.clone(), self.view.height);
                if answer != Sent::Held {
                    break;
                }
            }
        }
        self.plan()
            .send
            .iter()
            .map(|it| self.parameters(it).fee)
            .collect()
    }

    fn signs(&self, gas: u64, fee: u64) -> bool {
        let mut copy = self.clone();
        let id = add(&mut copy.work, &attempt(gas, fee), 1).unwrap();
        copy.plan();
        copy.plan().sign.contains(&id)
    }

    fn wait(&mut self, nonce: u64) -> Waiting {
        self.plan()
            .waits
            .into_iter()
            .find(|it| it.nonces.contains(&nonce))
            .unwrap()
    }

    fn give_up(&mut self, nonce: u64) {
        self.work.items.get_mut(&nonce).unwrap().task = Task::Cancel;
    }
}

#[test]
fn a_failed_send_is_named_and_raises_no_fee() {
    let mut node = Node::new(&["1 ATOM"; 2]);
    node.run(10, demanding(0));
    assert_eq!(
        node.run(300, |_| Sent::Failed("mempool is full".into())),
        [750; 2]
    );
    assert!(!node.signs(150_000, 1_000));
    assert_eq!(
        [0, 1].map(|it| node.wait(it).cause),
        [Cause::Unsent, Cause::Turn]
    );
    assert!(node.planner.refusal().unwrap().contains("mempool is full"));
    assert_eq!(node.run(15, demanding(0)), [750; 2]);
    assert_eq!(node.planner.refusal(), None);
}

#[test]
fn time_in_a_mempool_doubles_only_the_next_fee_and_only_once() {
    let mut node = Node::new(&["1 ATOM"; 2]);
    assert_eq!(node.run(21, demanding(0)), [750; 2]);
    assert_eq!(node.run(300, demanding(0)), [1_500, 750]);
    node.view.sequence = 1;
    assert_eq!(node.run(19, demanding(0)), [750]);

    // A ceiling that forbids the replacement is not what the payment waits for.
    node.terms.ceilings.max_fee = 750;
    node.run(30, demanding(0));
    assert!(node.plan().propose.is_empty() && node.wait(1).cause == Cause::Block);
}

#[test]
fn fees_follow_the_known_price_up_and_down() {
    let mut node = Node::new(&["1 ATOM"; 2]);
    node.run(3, demanding(0));
    node.terms.price = 50_000;
    // A released node climbs from its own price.
    assert!(node.signs(150_000, 1_500) && !node.signs(300_001, 7_500));
    assert_eq!(node.run(5, demanding(50_000)), [9_375; 2]);
    node.terms.price = 5_000;
    assert_eq!(node.run(1, demanding(5_000)), [750; 2]);
}

#[test]
fn refusals_raise_the_fees_of_signed_payments_and_a_restart_adds_nothing() {
    let mut node = Node::new(&["1 ATOM"; 3]);
    let last = node.work.items.pop_last();
    assert_eq!(node.run(12, demanding(50_000)), [12_000; 2]);
    let count = node.work.attempts.len();
    node.planner = Planner::default();
    assert_eq!(node.run(300, demanding(50_000))[0], 12_000);
    assert_eq!(node.work.attempts.len(), count);
    node.work.items.extend(last);
    assert_eq!(node.run(2, demanding(5_000))[2], 750);
}

#[test]
fn margins_give_way_to_the_ceilings_and_to_the_balance() {
    let limits: [fn(&mut Node, u64); 3] = [
        |it, most| it.terms.ceilings.max_fee = most,
        |it, most| it.work.daily_fees.by_slot = [((7, None), u64::MAX - most)].into(),
        |it, most| it.view.balances = [("uatom".into(), 1_000_000 + u128::from(most))].into(),
    ];
    for (limit, most) in limits.iter().flat_map(|it| [(it, 7_500), (it, 6_750)]) {
        for known_price in [5_000, 50_000] {
            let mut node = Node::new(&["1 ATOM"]);
            limit(&mut node, most);
            node.run(1, demanding(0));
            node.terms.price = known_price;
            assert_eq!(node.run(60, demanding(50_000)), [most]);
            assert!(matches!(node.wait(0).cause, Cause::Block | Cause::Stalled));
        }
    }
}

#[test]
fn a_ceiling_takes_neither_money_nor_padding_from_a_handover() {
    let mut node = Node::new(&[]);
    let rules = node.work.rules.clone();
    let next = successor(&rules, "2/0", &["uatom".into(), "uusdc".into()]);
    node.work = work_of(
        &rules,
        vec![(Task::HandOver, rules.settlement().handover(&next).unwrap())],
    );
    node.terms.ceilings.max_fee = 70_000;
    assert_eq!(node.run(6, demanding(6_000)), [70_000]);
    let id = node.plan().send[0];
    let sent = node.parameters(&id);
    assert!(sent.gas > 10 << 20);
    assert_eq!(sent.coins, [coin("uatom", 9_930_000), coin("uusdc", 7)]);
}

#[test]
fn a_rival_from_a_spike_is_not_sent_after_the_spike() {
    let (mut node, fails) = (Node::new(&["1 ATOM"]), |_: &_| Sent::Failed("503".into()));
    node.run(2, fails);
    add(&mut node.work, &attempt(150_000, 45_000), 3).unwrap();
    node.terms.price = 5_200;
    assert_eq!(node.run(3, demanding(5_200)), [975]);
}

#[test]
fn a_node_that_sends_nothing_signs_a_doubled_fee_but_proposes_none() {
    let mut node = Node::new(&["1 ATOM"]);
    node.run(1, demanding(0));
    (node.work.submits, node.view.height) = (false, 500);
    assert!(node.signs(150_000, 1_875) && !node.signs(150_000, 1_900));
    add(&mut node.work, &attempt(150_000, 1_500), 1).unwrap();
    assert_eq!(node.plan().propose, []);
}

#[test]
fn a_given_up_amount_holds_up_later_payments_but_no_cancellation() {
    let mut node = Node::new(&["400 ATOM", "10 ATOM", "1 ATOM", "400 ATOM"]);
    for nonce in [0, 1, 3] {
        add_at(&mut node.work, nonce, &attempt(150_000, 750), 3).unwrap();
        node.give_up(nonce);
    }
    let proposed =
        |it: &mut Node| Vec::from_iter(it.plan().propose.iter().map(|it| it.nonces.start));
    assert_eq!(proposed(&mut node), [0, 1, 3]);
    // The advice to deposit more would let the old signatures pay.
    assert!(node.plan().send.is_empty() && node.wait(2).cause == Cause::Turn);
    node.view.sequence = 2;
    assert_eq!(proposed(&mut node), [2, 3]);
}

proptest! {
    /// Liars complete whatever this node signs, and its endpoint loses or refuses sends.
    #[test]
    fn liars_and_outages_never_push_a_fee_beyond_the_bound(
        steps in prop::collection::vec((130_000..320_000_u64, 300..4_000_u64, 0..25_u64, any::<bool>()), 1..12),
    ) {
        static FRESH: std::sync::LazyLock<Node> = std::sync::LazyLock::new(|| Node::new(&["1 ATOM"]));
        let mut node = FRESH.clone();
        node.terms.least = 2_500;
        add(&mut node.work, &attempt(150_000, 749), 3).unwrap();
        node.plan();
        node.planner.sent(node.work.attempts[0].built.id, Sent::TooCheap(String::new()), 0);
        for (gas, fee, blocks, fails) in steps {
            if node.signs(gas, fee) {
                add(&mut node.work, &attempt(gas, fee), 3).unwrap();
            }
            node.run(blocks, |it| if fails { Sent::Failed(String::new()) } else { demanding(5_000)(it) });
        }
        for it in node.work.attempts.iter().map(|it| node.parameters(&it.built.id)) {
            prop_assert!(2 * it.fee <= 5 * fee_for(it.gas, 5_000).min(750), "{it:?}");
        }
    }
}

#[test]
fn a_node_that_sends_nothing_does_not_count_on_a_rival_that_the_senders_find_too_dear() {
    let mut node = Node::new(&["1 ATOM"]);
    add(&mut node.work, &attempt(150_000, 750), 3).unwrap();
    add(&mut node.work, &attempt(150_000, 6_750), 3).unwrap();
    node.terms.price = 22_500;
    assert!(!node.signs(150_000, 3_500));
    node.work.submits = false;
    assert!(node.signs(150_000, 3_500));
}

#[test]
fn a_transaction_that_blocks_pass_over_climbs_to_the_small_fee_and_then_needs_an_operator() {
    let mut node = Node::with_small_fees(&["1 ATOM"; 2]);
    assert_eq!(node.run(50, demanding(0)), [3_000, 750]);
    assert_eq!(node.wait(0).cause, Cause::Block);
    assert_eq!(node.run(400, demanding(0)), [100_000, 750]);
    assert!(node.work.attempts.len() <= 10);
    let wait = node.wait(0);
    assert!(
        wait.cause == Cause::Stalled && wait.detail.contains("more than 0.666666 "),
        "{wait:?}"
    );
}

#[test]
fn a_node_without_evidence_signs_a_small_fee_only_after_a_wait_and_proposes_none() {
    let fails = |_: &_| Sent::Failed("503".into());
    let mut node = Node::with_small_fees(&["1 ATOM"]);
    assert!(!node.signs(150_000, 3_750));
    node.run(2, fails);
    assert!(!node.signs(150_000, 3_750));
    assert_eq!(node.run(100, fails), [750]);
    assert!(node.signs(150_000, 100_000) && !node.signs(150_000, 100_001));
    assert!(!node.signs(134_000, 100_000));
}

#[test]
fn one_plan_signs_small_fees_for_at_most_a_tenth_of_the_daily_ceiling() {
    let mut node = Node::with_small_fees(&["1 ATOM"; 3]);
    node.terms.ceilings.max_daily_fees = 2_500_000;
    node.run(10, demanding(0));
    for nonce in 0..3 {
        add_at(&mut node.work, nonce, &attempt(150_000, 100_000), 1).unwrap();
    }
    assert_eq!(node.plan().sign.len(), 2);
}

#[test]
fn a_node_does_not_send_what_it_would_refuse_as_too_cheap() {
    let mut node = Node::new(&["1 ATOM"]);
    node.run(3, demanding(0));
    node.planner = Planner::default();
    node.terms.price = 30_000;
    assert_eq!(node.plan().send.len(), 1);
    node.terms.least = 15_000;
    assert!(node.plan().send.is_empty());
    assert_eq!(node.run(2, demanding(25_000)), [5_625]);
}

#[test]
fn only_a_fall_of_the_price_erases_a_refusal() {
    let mut node = Node::new(&["1 ATOM"]);
    node.run(2, demanding(50_000));
    let id = node.work.attempts[0].built.id;
    for answer in [Sent::Held, Sent::Failed(String::new())] {
        node.view.height += 200;
        node.planner.sent(id, answer, node.view.height);
        assert_eq!(node.plan().propose.len(), 1);
    }
    node.terms.price = 4_000;
    assert_eq!(node.plan().propose, []);
}

#[test]
fn an_empty_account_is_told_a_real_fee() {
    let plan = Planner::default().plan(&payments(&["1 uatom"]), &View::default(), TERMS);
    let wait = plan
        .waits
        .iter()
        .find(|wait| wait.cause == Cause::Funds)
        .unwrap();
    assert!(wait.detail.contains("0.001126 ATOM"), "{wait:?}");
}

#[test]
fn a_queue_climbs_only_once_while_blocks_demand_more_than_the_reported_price() {
    let mut node = Node::with_small_fees(&["1 ATOM"; 4]);
    assert_eq!(node.run(70, demanding(0)), [6_000, 750, 750, 750]);
    for (sequence, behind) in [(1, 2), (2, 1)] {
        node.view.sequence = sequence;
        assert_eq!(node.run(2, demanding(0))[0], 750);
        let fees = node.run(4, demanding(0));
        assert_eq!((fees[0], &fees[1..]), (6_000, &[750; 2][..behind]));
    }
}

#[test]
fn a_climb_is_forgotten_when_a_block_takes_the_usual_price() {
    let mut node = Node::with_small_fees(&["1 ATOM"; 3]);
    assert_eq!(node.run(70, demanding(0)), [6_000, 750, 750]);
    let mut in_one_block = node.clone();
    node.view.sequence = 1;
    node.run(2, demanding(0));
    for node in [&mut node, &mut in_one_block] {
        node.view.sequence = 2;
        assert_eq!(node.run(19, demanding(0)), [750]);
    }
}

#[test]
fn the_price_of_an_earlier_climb_is_offered_only_up_to_the_small_fee() {
    let mut node = Node::with_small_fees(&["1 ATOM"; 2]);
    assert_eq!(node.run(70, demanding(0)), [6_000, 750]);
    node.terms.ceilings.max_fee = 300_000;
    node.view.sequence = 1;
    assert_eq!(node.run(19, demanding(0)), [3_000]);
}
