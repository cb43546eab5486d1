//! Tests that the log accepts a batch only as a request with its own, valid calls.

use quorate_ethereum_rules::{Batch, ChainAddress, SafeRules as _, keccak};
use quorate_protocol::proof::verify_decision_proof;
use quorate_protocol::request::MAX_ATTACHED_LEN;
use quorate_protocol::wire::{AttachedRequest, Attachment};
use quorate_testkit::FakeVerifier;

use super::*;

fn with_protocol(protocol: u32) -> Log {
    let mut log = Log::new(
        5,
        3,
        Options::default().ethereum().times(TIMEOUT_MS, 0, 30_000),
    );
    (0..5).for_each(|i| log.start(i, 1, Some(protocol)));
    log
}

fn call(to: ChainAddress, len: usize) -> Vec<u8> {
    Call {
        to,
        amount: Amount(5),
        data: vec![1; len],
        again: None,
    }
    .packed()
}

fn two() -> Vec<u8> {
    [
        call(ChainAddress([7; 20]), 0),
        call(ChainAddress([8; 20]), 4),
    ]
    .concat()
}

fn batch(calls: &[u8], again: Option<&str>) -> Value {
    data(
        &Batch {
            hash: keccak(&[calls]),
            gas: 200_000,
            again: again.map(tx),
        }
        .to_value(),
    )
}

fn attached(value: &Value, calls: &[u8], functions: &[&str]) -> RequestBody {
    let (calls, functions) = (
        calls.to_vec(),
        functions.iter().map(|it| (*it).to_owned()).collect(),
    );
    RequestBody {
        attachment: Some(Attachment { calls, functions }.into()),
        ..request_for(value)
    }
}

impl Log {
    /// Writes a request with its attachment, and returns why it is refused, if it is.
    fn attach(&mut self, i: usize, body: &RequestBody) -> Result<(), &'static str> {
        let taken = self.state.takes_request(&self.cluster.node_id(i), body);
        let said = Said::AttachedRequest(AttachedRequest {
            request: Some(self.cluster.say(i, body)),
            attachment: body.attachment.as_deref().cloned(),
        });
        assert_eq!(
            self.state.wants(&LogMessage {
                said: Some(said.clone())
            }),
            taken.is_ok()
        );
        assert_eq!(self.write([said]).is_empty(), taken.is_err());
        taken.map(drop).map_err(|it| it.reason())
    }
}

#[test]
fn a_mixed_cluster_skips_every_attachment_as_its_old_nodes_do() {
    let (mut log, value) = (with_protocol(8), batch(&two(), None));
    assert_eq!(
        log.attach(0, &attached(&value, &two(), &[])),
        Err("UPGRADE_PENDING")
    );
    assert_eq!(
        log.attach(0, &attached(&payment(None), &[], &["f()"])),
        Err("UPGRADE_PENDING")
    );
    assert_eq!(log.refuses(0, &request_for(&value)), "UPGRADE_PENDING");
    assert!(log.cast("a", 0..5, value).is_empty());
}

#[test]
fn only_matching_and_allowed_calls_are_accepted_and_never_by_direct_votes() {
    let (mut log, value) = (with_protocol(9), batch(&two(), None));
    let own = [two(), call(log.state.rules().safe().unwrap().account, 36)].concat();
    assert_eq!(log.refuses(0, &request_for(&value)), "NO_PAYLOAD");
    for (value, calls) in [
        (&value, &two()[..85]),
        (&batch(&own, None), &own),
        (&payment(None), &two()),
    ] {
        assert_eq!(
            log.attach(0, &attached(value, calls, &[])),
            Err("NO_PAYLOAD")
        );
    }
    for function in ["f()\n", "", &"f".repeat(8_193)] {
        assert_eq!(
            log.attach(0, &attached(&value, &two(), &[function])),
            Err("BAD_FUNCTION")
        );
    }
    assert_eq!(log.attach(0, &attached(&value, &two(), &["f()"])), Ok(()));
    assert!(log.cast("a", 0..5, value.clone()).is_empty() && log.cast("b", 0..5, value).is_empty());
}

#[test]
fn a_later_try_keeps_the_calls_for_its_certificate_and_for_the_history() {
    let (mut log, value, retried) = (
        with_protocol(9),
        batch(&two(), None),
        batch(&two(), Some("a")),
    );
    log.attach(0, &attached(&value, &two(), &[])).unwrap();
    log.answer(0..3, Approve, &value);
    log.split();
    assert_eq!(log.release().unwrap().value, retried);
    log.pay(SECOND, &retried, ChainOutcome::Confirmed);
    let proof = log
        .state
        .ballot(&tx(SECOND))
        .unwrap()
        .certificate
        .clone()
        .unwrap();
    assert_eq!(proof.calls, two());
    verify_decision_proof(&proof, log.state.rules(), &FakeVerifier).unwrap();
    log.pass(2 * RETENTION_MS);
    assert!(log.state.collected(&tx(SECOND)).is_some());
    for (id, value) in [("a", &value), (SECOND, &retried)] {
        assert_eq!(log.state.action(&tx(id), value).parts().len(), 2);
    }
}

#[test]
fn a_member_can_fill_only_its_own_share_and_gets_it_back() {
    let (mut log, calls) = (with_protocol(9), call(ChainAddress([7; 20]), 49_152 - 85));
    let numbered = |at: usize| RequestBody {
        tx_id: tx(&format!("b-{at}")),
        ..attached(&batch(&calls, None), &calls, &[])
    };
    let most = MAX_ATTACHED_LEN / 49_156;
    (0..most).for_each(|at| log.attach(0, &numbered(at)).unwrap());
    assert_eq!(log.attach(0, &numbered(most)), Err("TOO_MANY_REQUESTS"));
    assert_eq!(log.attach(1, &numbered(most)), Ok(()));
    log.pass(DEFAULT_LIFETIME_MS);
    assert_eq!(
        log.attach(
            0,
            &RequestBody {
                expires_ms: log.now + 1_000_000,
                ..numbered(0)
            }
        ),
        Ok(())
    );
}
