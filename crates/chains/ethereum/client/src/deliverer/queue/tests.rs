//! Tests when the delivery queue sends, waits, repeats or replaces a transaction.

use proptest::prelude::*;

use super::*;
use crate::network::Network;

mod outages;

const GWEI: u128 = 1_000_000_000;
const CEILING: u128 = 100 * GWEI;

fn approval(nonce: u64, call: &[u8]) -> Delivery {
    let call = call.to_vec();
    Delivery {
        nonce,
        call,
        gas: 1,
        changes_owners: false,
        is_batch: false,
    }
}

fn head(number: u64, nonce: u64) -> Head {
    Head {
        number,
        step: number,
        network: Network::ETHEREUM,
        nonce,
        final_nonce: 0,
    }
}

fn wallet(nonce: u64, base_fee: u128) -> Standing {
    Standing {
        nonce,
        balance: u128::MAX,
        base_fee,
        market: Fees::market(base_fee, &[GWEI], 0),
    }
}

/// One node, told of heads by the test, and the error with which its endpoint refuses.
struct Node(Queue, Option<RpcError>);

fn refusal(message: &str) -> RpcError {
    let (code, message, data) = (-32000, message.to_owned(), None);
    RpcError::Refused {
        meaning: quorate_chain::rpc::Meaning::NotUnderstood,
        what: "refused".into(),
        code,
        message,
        data,
    }
}

impl Node {
    /// The first of the members, with these approvals.
    fn with(nonces: impl IntoIterator<Item = u64>) -> Self {
        let mut queue = Queue::new(0);
        for nonce in nonces {
            queue.take(approval(nonce, b"pay"));
        }
        Self(queue, None)
    }

    /// What it does at a head; what it wants to send is sent.
    fn at(&mut self, head: &Head, wallet: Standing, is_lost: bool) -> Next {
        self.0.see(head);
        self.0.settle(head, wallet.nonce);
        let next = self.0.next(head, &wallet, CEILING, is_lost);
        match next {
            Next::Send(fees) => {
                let until = head.nonce + self.0.bundle(head).count() as u64;
                let (raw, hash) = (Vec::new(), [head.number as u8; 32]);
                let signed = Signed { raw, hash };
                let carries = head.nonce..until;
                let sent = UnderWay::new(wallet.nonce, carries, fees, 1, signed, head.step);
                self.0.sent(sent, self.1.as_ref());
            }
            Next::Repeat => {
                let sent = self.0.under_way().as_mut().unwrap();
                sent.repeated(head.step, self.1.as_ref());
            }
            Next::Forget => *self.0.under_way() = None,
            Next::Wait | Next::TooDear | Next::Stuck(_) => {}
        }
        next
    }

    fn carries(&mut self) -> Option<(u64, u64)> {
        self.0
            .under_way()
            .as_ref()
            .map(|sent| (sent.carries.start, sent.carries.end))
    }
}

fn fees(max: u128, tip: u128) -> Fees {
    Fees { max, tip }
}

#[test]
fn a_cancellation_does_not_rest_because_its_payment_has_moved_nothing() {
    for is_given_up in [false, true] {
        let mut node = Node::with([0]);
        node.at(&head(9, 0), wallet(4, GWEI), false);
        if is_given_up {
            node.0.take(approval(0, b"cancel"));
        }
        let next = node.at(&head(10, 0), wallet(5, GWEI), false);
        assert_eq!(matches!(next, Next::Send(_)), is_given_up);
        assert_eq!(node.0.futile(&head(10, 0)).is_none(), is_given_up);
    }
}

#[test]
fn what_came_during_one_block_is_the_next_bundle() {
    let mut node = Node::with([0]);
    let first = fees(21 * GWEI, GWEI);
    assert_eq!(
        node.at(&head(9, 0), wallet(4, 10 * GWEI), false),
        Next::Send(first)
    );
    assert_eq!(node.carries(), Some((0, 1)));
    for nonce in [1, 2, 4] {
        node.0.take(approval(nonce, b"pay"));
    }
    assert_eq!(
        node.at(&head(9, 0), wallet(4, 10 * GWEI), false),
        Next::Wait
    );
    // Included; 4 waits for 3.
    let next = node.at(&head(10, 1), wallet(5, 20 * GWEI), false);
    assert_eq!(next, Next::Send(fees(41 * GWEI, GWEI)));
    assert_eq!(node.carries(), Some((1, 3)));
    let next = node.at(&head(11, 3), wallet(6, 10 * GWEI), false);
    assert_eq!((next, node.carries()), (Next::Wait, None));
    assert_eq!(node.0.gap(), Some(Gap { nonce: 3, since: 9 }));
    node.0.take(approval(3, b"pay"));
    let next = node.at(&head(11, 3), wallet(6, 10 * GWEI), false);
    assert_eq!((next, node.carries()), (Next::Send(first), Some((3, 5))));
    assert_eq!(node.0.gap(), None);
}

#[test]
fn each_node_leaves_five_blocks_to_those_before_it() {
    // Place, the account's nonce, whether its wallet moved it there, and after how many
    // blocks it sends.
    for (place, nonce, is_last, blocks) in [
        (0, 0, false, 0),
        (1, 0, false, 5),
        (4, 0, false, 20),
        (0, 7, false, 5),
        (1, 7, false, 10),
        (4, 7, true, 0),
    ] {
        let mut node = Node(Queue::new(place), None);
        if is_last {
            node.0.take(approval(nonce - 1, b"pay"));
            node.at(&head(0, nonce - 1), wallet(0, GWEI), false);
            node.at(&head(70, nonce - 1), wallet(0, GWEI), false);
            assert_eq!(node.carries(), Some((nonce - 1, nonce)));
        }
        node.0.take(approval(nonce, b"pay"));
        let after = (0..).find(|blocks| {
            let head = head(100 + blocks, nonce);
            node.at(&head, wallet(1, GWEI), false) != Next::Wait
        });
        assert_eq!(after, Some(blocks), "{place} {nonce} {is_last}");
    }
}

#[test]
fn whoever_is_outrun_waits_again() {
    let mut node = Node::with([0, 1, 2]);
    node.at(&head(9, 0), wallet(0, GWEI), false);
    assert_eq!(node.carries(), Some((0, 3)));
    // Another wallet delivered the first two, ours is in the next block.
    assert_eq!(node.at(&head(10, 2), wallet(0, GWEI), false), Next::Wait);
    node.0.take(approval(3, b"pay"));
    node.at(&head(11, 3), wallet(1, GWEI), false);
    assert_eq!(node.carries(), Some((3, 4)), "it was the last");
    // Its next one did nothing, as its receipt shows.
    node.0.take(approval(4, b"pay"));
    node.0.see(&head(12, 4));
    assert!(node.0.settle(&head(12, 4), 2).is_some());
    node.0.moved_nothing(&head(12, 4));
    assert_eq!(node.at(&head(16, 4), wallet(2, GWEI), false), Next::Wait);
    assert!(matches!(
        node.at(&head(17, 4), wallet(2, GWEI), false),
        Next::Send(_)
    ));
}

#[test]
fn what_is_late_pays_more_and_takes_along_what_has_come() {
    let mut node = Node::with([0]);
    let market = wallet(0, 10 * GWEI);
    node.at(&head(9, 0), market, false);
    node.0.take(approval(1, b"pay"));
    assert_eq!(node.at(&head(10, 0), market, false), Next::Wait);
    let more = fees(21 * GWEI * 9 / 8, GWEI * 9 / 8);
    assert_eq!(node.at(&head(11, 0), market, false), Next::Send(more));
    assert_eq!(node.carries(), Some((0, 2)));
    assert_eq!(node.0.under_way().as_ref().unwrap().before.len(), 1);
    // What an endpoint refuses does not wait for two blocks.
    node.0.under_way().as_mut().unwrap().refused =
        Some(Refused::after(None, &refusal("underpriced")));
    assert!(matches!(node.at(&head(12, 0), market, true), Next::Send(_)));
    // Waiting at most doubles the tip, and is then reported.
    for number in 13..100 {
        node.at(&head(number, 0), market, false);
    }
    let paid = node.0.lingering(&head(99, 0)).unwrap();
    assert!((GWEI * 16 / 9..=2 * GWEI).contains(&paid.tip), "{paid:?}");
    // Only the price leads up to the ceiling, where nothing can replace the transaction.
    let dear = wallet(0, 46 * GWEI);
    assert!(matches!(node.at(&head(100, 0), dear, false), Next::Send(it) if it.max == CEILING));
    node.0.take(approval(0, b"cancel"));
    assert!(matches!(
        node.at(&head(101, 0), dear, false),
        Next::Stuck(_)
    ));
}

#[test]
fn refusals_never_end_the_attempts_and_raise_the_fee_only_when_it_is_the_cause() {
    let market = wallet(0, 30 * GWEI);
    let limit = RpcError::Unavailable("limit exceeded".into());
    for (error, rises) in [
        (limit, false),
        (refusal("¿qué?"), false),
        (refusal("underpriced"), true),
    ] {
        let mut node = Node::with([0]);
        node.1 = Some(error);
        let offers: Vec<_> = (0..100)
            .map(
                |number| match node.at(&head(number, 0), market, number > 0) {
                    Next::Send(fees) => fees.max,
                    other => panic!("{other:?} in block {number}"),
                },
            )
            .collect();
        assert_eq!(offers.iter().any(|max| *max > market.market.max), rises);
        assert!(offers.iter().all(|max| *max <= CEILING));
        assert_eq!(node.0.refused().unwrap().times, 100);
    }
}

#[test]
fn after_a_transaction_that_moved_nothing_the_wait_doubles() {
    let mut node = Node::with([0]);
    let mut sent_at = Vec::new();
    for number in 0..100 {
        // Each is in the next block, and the account's nonce stays 0.
        let next = node.at(&head(number, 0), wallet(sent_at.len() as u64, GWEI), false);
        sent_at.extend((next != Next::Wait).then_some(number));
    }
    assert_eq!(sent_at, [0, 6, 17, 38, 79]);
    // A cancellation is another transaction, and does not wait.
    node.0.take(approval(0, b"cancel"));
    assert!(matches!(
        node.at(&head(100, 0), wallet(5, GWEI), false),
        Next::Send(_)
    ));
}

#[test]
fn what_is_lost_is_sent_again_as_it_was_once() {
    let mut node = Node::with([0]);
    let market = wallet(0, 10 * GWEI);
    node.at(&head(9, 0), market, false);
    assert_eq!(node.at(&head(11, 0), market, true), Next::Repeat);
    assert_eq!(node.at(&head(12, 0), market, true), Next::Wait);
    // An endpoint that shows no transactions holds up nothing.
    assert!(matches!(node.at(&head(13, 0), market, true), Next::Send(_)));
    // Another one delivered it: there is nothing to send again.
    assert_eq!(node.at(&head(15, 1), market, false), Next::Wait);
    assert_eq!(node.at(&head(15, 1), market, true), Next::Forget);
    assert!(!node.0.is_busy(&head(15, 1)));
}

#[test]
fn above_the_ceiling_all_wait() {
    let mut node = Node::with([0]);
    let dear = wallet(0, CEILING);
    assert_eq!(node.at(&head(9, 0), dear, false), Next::TooDear);
    // It need not be twice the base fee.
    let next = node.at(&head(10, 0), wallet(0, CEILING - GWEI), false);
    assert_eq!(next, Next::Send(fees(CEILING, GWEI)));
    assert_eq!(node.at(&head(12, 0), dear, false), Next::TooDear);
}

#[test]
fn a_run_that_is_given_up_one_by_one_needs_few_replacements() {
    for (is_reversed, expected) in [(false, 2), (true, 3)] {
        let (mut node, mut now, mut replaced) = (Node::with(0..100), head(9, 0), 0);
        node.at(&now, wallet(0, GWEI), false);
        for at in 0..100 {
            let nonce = if is_reversed { 99 - at } else { at };
            node.0.take(approval(nonce, b"cancel"));
            // The number gives each transaction its own hash.
            now.number += 1;
            replaced += usize::from(node.at(&now, wallet(0, GWEI), false) != Next::Wait);
        }
        assert_eq!((replaced, node.carries()), (expected, Some((0, 1))));
        node.at(&head(110, 1), wallet(1, GWEI), false);
        assert_eq!(node.carries(), Some((1, 100)));
    }
}

#[test]
fn the_latest_approval_for_a_nonce_counts() {
    let mut node = Node::with([0, 1]);
    node.at(&head(9, 0), wallet(0, GWEI), false);
    node.0.take(approval(0, b"cancel"));
    assert!(matches!(
        node.at(&head(11, 0), wallet(0, GWEI), false),
        Next::Send(_)
    ));
    let calls: Vec<_> = node.0.free(&head(11, 0)).map(|d| d.call.clone()).collect();
    assert_eq!(calls, [b"cancel".to_vec(), b"pay".to_vec()]);
}

#[test]
fn what_was_undone_goes_again_and_what_is_final_is_forgotten() {
    let mut node = Node::with([0, 1]);
    node.at(&head(9, 0), wallet(0, GWEI), false);
    assert_eq!(node.at(&head(10, 2), wallet(1, GWEI), false), Next::Wait);
    assert_eq!(node.carries(), None);
    let next = node.at(&head(10, 0), wallet(0, GWEI), false);
    assert!(matches!(next, Next::Send(_)));
    assert_eq!(node.carries(), Some((0, 2)));
    // The wallet's transactions before this one are undone, too.
    let mut late = node;
    late.0.under_way().as_mut().unwrap().nonce = 3;
    late.at(&head(11, 0), wallet(2, GWEI), false);
    assert_eq!(late.0.under_way().as_ref().unwrap().nonce, 2);
    let last = Head {
        final_nonce: 2,
        ..head(90, 2)
    };
    late.at(&last, wallet(3, GWEI), false);
    assert_eq!(late.0.approvals.len(), 0);
}

/// A chain as far as wallets see it: who sends what when is decided by [`Queue`].
#[derive(Clone, Default)]
struct World {
    number: u64,
    account: u64,
    wallets: [u64; NODES],
}

const NODES: usize = 3;
const PAYMENTS: u64 = 12;

#[derive(Clone, Copy, Debug)]
enum Event {
    /// A block, with the transactions of those wallets that are named.
    Block([bool; NODES]),
    /// A node's transaction is dropped by all.
    Drop(usize),
    /// A node hears of the next approval.
    Hear(usize),
    /// A node is started anew.
    Restart(usize),
    /// So many blocks are undone.
    Undo(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        6 => any::<[bool; NODES]>().prop_map(Event::Block),
        1 => (0..NODES).prop_map(Event::Drop),
        6 => (0..NODES).prop_map(Event::Hear),
        1 => (0..NODES).prop_map(Event::Restart),
        1 => (1..4_usize).prop_map(Event::Undo),
    ]
}

/// A wallet's nonce, what is carried, and the price.
type Offer = (u64, (u64, u64), Fees);

struct Net {
    past: Vec<World>,
    nodes: Vec<Node>,
    heard: [u64; NODES],
    /// What each wallet has in the mempool.
    pool: [Option<Offer>; NODES],
    sent: usize,
}

impl Net {
    fn new() -> Self {
        Self {
            past: vec![World::default()],
            nodes: (0..NODES)
                .map(|i| Node(Queue::new(i as u64), None))
                .collect(),
            heard: [0; NODES],
            pool: [None; NODES],
            sent: 0,
        }
    }

    fn now(&self) -> World {
        self.past.last().unwrap().clone()
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Block(included) => {
                let mut world = self.now();
                world.number += 1;
                for (i, _) in included.iter().enumerate().filter(|(_, is)| **is) {
                    let Some((nonce, (from, until), _)) = self.pool[i] else {
                        continue;
                    };
                    if nonce == world.wallets[i] {
                        world.wallets[i] += 1;
                        if (from..until).contains(&world.account) {
                            world.account = until;
                        }
                        self.pool[i] = None;
                    }
                }
                self.past.push(world);
            }
            Event::Drop(i) => self.pool[i] = None,
            Event::Hear(i) if self.heard[i] < PAYMENTS => {
                self.nodes[i].0.take(approval(self.heard[i], b"pay"));
                self.heard[i] += 1;
            }
            Event::Hear(_) => {}
            Event::Restart(i) => {
                self.nodes[i] = Node::with(0..self.heard[i]);
                self.nodes[i].0.place = i as u64;
            }
            Event::Undo(blocks) => {
                let keep = self.past.len().saturating_sub(blocks).max(1);
                let number = self.now().number;
                self.past.truncate(keep);
                // What replaces them is as long.
                let world = World {
                    number,
                    ..self.now()
                };
                self.past.push(world);
            }
        }
        let world = self.now();
        for i in 0..NODES {
            let (head, wallet) = (
                head(world.number, world.account),
                wallet(world.wallets[i], GWEI),
            );
            let is_lost = self.pool[i].is_none();
            let next = self.nodes[i].at(&head, wallet, is_lost);
            if !matches!(next, Next::Send(_) | Next::Repeat) {
                continue;
            }
            let sent = self.nodes[i].0.under_way().as_mut().unwrap();
            let offer = (
                sent.nonce,
                (sent.carries.start, sent.carries.end),
                sent.fees,
            );
            assert_eq!(
                sent.nonce, wallet.nonce,
                "one transaction, at the next nonce"
            );
            // Nodes want a tenth more in both fields.
            let is_taken = self.pool[i].is_none_or(|(nonce, _, old)| {
                nonce != offer.0
                    || (offer.2.max * 10 >= old.max * 11 && offer.2.tip * 10 >= old.tip * 11)
            });
            let refused = Refused::after(None, &refusal("replacement transaction underpriced"));
            sent.refused = (!is_taken && next != Next::Repeat).then_some(refused);
            if is_taken {
                self.pool[i] = Some(offer);
            }
            self.sent += 1;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn everything_arrives_when_the_faults_stop(
        events in proptest::collection::vec(event(), 0..150),
        alive in 0..NODES,
    ) {
        let mut net = Net::new();
        for event in events {
            net.apply(event);
        }
        for _ in 0..PAYMENTS {
            net.apply(Event::Hear(alive));
        }
        // One wallet that reaches the chain is enough, whatever it had in the pool before.
        let mut included = [false; NODES];
        included[alive] = true;
        let patience = PATIENCE * (NODES as u64 + 1) + 60;
        for _ in 0..patience {
            net.apply(Event::Block(included));
        }
        prop_assert_eq!(net.now().account, PAYMENTS);
        let sent = net.sent;
        for _ in 0..50 {
            net.apply(Event::Block([true; NODES]));
        }
        // Then it is quiet, but for what others still had in the pool.
        prop_assert!(net.sent <= sent + NODES, "{} after {sent}", net.sent);
    }
}
