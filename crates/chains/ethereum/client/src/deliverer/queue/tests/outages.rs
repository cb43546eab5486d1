//! Checks that no outage makes gas dear, and that a rise of the price or a cancellation gets through
//! after it.

use proptest::sample::select;

use super::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The pool keeps transactions, but no block has them.
    Holds,
    /// The same, and the endpoint does not show them.
    Hides,
    /// The same as `Holds`, and its answers are lost.
    TimesOut,
    Loses,
    Fails,
    Restart,
    /// Another trustee's wallet delivers the payment, and a new one follows.
    Outrun,
}

/// One wallet and its endpoint's pool.
struct Scene {
    queue: Queue,
    head: Head,
    wallet: Standing,
    pool: Option<UnderWay>,
}

impl Scene {
    fn step(&mut self, fault: Fault) {
        self.head = head(
            self.head.number + 1,
            self.head.nonce + u64::from(fault == Fault::Outrun),
        );
        let Self {
            queue,
            head,
            wallet,
            pool,
        } = self;
        if fault == Fault::Restart {
            *queue = Queue::new(0);
        }
        if queue.free(head).next().is_none() {
            queue.take(approval(head.nonce, b"pay"));
        }
        queue.see(head);
        pool.take_if(|_| fault == Fault::Loses);
        let has = |it: &UnderWay| pool.as_ref().is_some_and(|held| held.signed == it.signed);
        let is_shown = queue.late(head).map(|it| has(it) && fault != Fault::Hides);
        if is_shown == Some(true) {
            queue.found();
        }
        let next = queue.next(head, wallet, CEILING, is_shown == Some(false));
        let sent = match next {
            Next::Repeat => queue.under_way().clone().unwrap(),
            Next::Send(fees) => {
                let raw = queue.free(head).next().unwrap().call.clone();
                let hash = quorate_ethereum_rules::keccak(&[&head.number.to_le_bytes()]);
                UnderWay::new(
                    0,
                    head.nonce..head.nonce + 1,
                    fees,
                    1,
                    Signed { raw, hash },
                    head.step,
                )
            }
            _ => return,
        };
        let outbids =
            |old: Fees| sent.fees.max * 10 >= old.max * 11 && sent.fees.tip * 10 >= old.tip * 11;
        let unavailable = RpcError::Unavailable("HTTP 503".into());
        let error = if fault == Fault::Fails {
            Some(unavailable)
        } else if has(&sent) {
            Some(refusal("already known"))
        } else if pool.as_ref().is_some_and(|it| !outbids(it.fees)) {
            Some(refusal("replacement transaction underpriced"))
        } else {
            *pool = Some(sent.clone());
            (fault == Fault::TimesOut).then_some(unavailable)
        };
        match (next, queue.under_way()) {
            (Next::Repeat, Some(it)) => it.repeated(head.step, error.as_ref()),
            _ => queue.sent(sent, error.as_ref()),
        }
    }

    fn after(base_fee: u128, faults: &[(Fault, usize)]) -> Self {
        let mut scene = Self {
            queue: Queue::new(0),
            head: head(0, 0),
            wallet: wallet(0, base_fee),
            pool: None,
        };
        for &(fault, steps) in faults {
            for _ in 0..steps {
                scene.step(fault);
                let offered = scene
                    .queue
                    .under_way()
                    .as_ref()
                    .map_or(0, |it| it.fees.max.min(base_fee + it.fees.tip));
                assert!(
                    2 * offered <= 5 * scene.wallet.price(),
                    "{offered} wei at a price of {}",
                    scene.wallet.price()
                );
            }
        }
        scene
    }
}

proptest! {
    #[test]
    fn no_outage_makes_gas_dear_and_a_higher_price_is_still_paid(
        base_fee in select(&[7, GWEI, 10 * GWEI, 45 * GWEI][..]),
        faults in {
            use Fault::*;
            let fault = select(&[Holds, Hides, TimesOut, Loses, Fails, Restart, Outrun][..]);
            proptest::collection::vec((fault, prop_oneof![1..4_usize, 1..60_usize]), 0..40)
        },
        (later, tip) in (0..=95_u128, 1..=5_u128),
    ) {
        let mut scene = Scene::after(base_fee, &faults);
        let (base_fee, tip) = (base_fee.max(later * GWEI), tip * GWEI);
        (scene.wallet.base_fee, scene.wallet.market) = (base_fee, Fees::market(base_fee, &[tip], 0));
        (0..100).for_each(|_| scene.step(Fault::Holds));
        let held = scene.pool.unwrap().fees;
        // A pool lets nothing replace a transaction whose fee cap is at the ceiling.
        let is_enough = held.max >= base_fee + tip && (held.tip >= tip || held.max == CEILING);
        prop_assert!(is_enough, "{held:?}");
    }
}

#[test]
fn waiting_leaves_room_for_a_cancellation() {
    for fault in [
        Fault::Holds,
        Fault::Hides,
        Fault::TimesOut,
        Fault::Loses,
        Fault::Fails,
    ] {
        let mut scene = Scene::after(30 * GWEI, &[(fault, 500)]);
        scene.queue.take(approval(0, b"cancel"));
        scene.step(Fault::Fails);
        scene.step(Fault::Holds);
        assert_eq!(scene.pool.unwrap().signed.raw, b"cancel", "{fault:?}");
    }
}

#[test]
fn failed_repetitions_are_counted_and_raise_no_fee() {
    let mut scene = Scene::after(GWEI, &[(Fault::Loses, 2), (Fault::Fails, 9)]);
    assert_eq!(scene.queue.refused().unwrap().times, 9);
    scene.step(Fault::Holds);
    assert_eq!(scene.pool.unwrap().fees, scene.wallet.market);
}

#[test]
fn a_transaction_from_before_a_restart_is_outbid_near_the_ceiling() {
    let mut scene = Scene::after(7, &[(Fault::Holds, 3), (Fault::Restart, 1)]);
    scene.wallet = wallet(0, 45 * GWEI);
    (0..3).for_each(|_| scene.step(Fault::Holds));
    assert_eq!(scene.pool.unwrap().fees.max, CEILING);
}
