//! The mishap in which Bob's node is overloaded. It turns three of Ann's direct votes away, but keeps
//! them for 30 s. Ann declines one of the payments. Bob's operator gives another up, and overrules that
//! at once. Alice's votes then open all three ballots.

use std::ops::Range;

use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{self, choice, request_item, submit_stream_response};

use super::caller::{CALL_TIMEOUT, Caller};
use super::cluster::Cluster;
use super::give_ups;
use super::network::Amount;
use super::server::MAIN;
use super::stage::{Payment, Stage};

const DECLINED: Payment = Payment::stopped("kept-and-declined");
const GIVEN_UP: Payment = Payment::stopped("kept-and-given-up");
const CONTROL: Payment = Payment::due("kept");

/// A node admits 256 votes. It does not keep the order of those that arrive together, so this many go
/// before the payments, and as many after them.
const ABSTENTIONS: usize = 400;

/// A node turns a waiting vote away in the last quarter of its timeout. After 5 s without progress, it
/// would admit that vote instead. A slow node needs a longer timeout to answer in time, so the attempts
/// try each of these in turn.
const VOTE_TIMEOUTS_MS: [u32; 3] = [3_000, 6_000, 9_000];

pub(super) fn configure(stage: &mut Stage) {
    stage.payments.extend([DECLINED, GIVEN_UP, CONTROL]);
}

pub(super) fn decline_a_kept_vote(stage: &mut Stage) {
    give_ups::end(stage);
    let cluster = &stage.cluster;
    let ann = Caller::new(&cluster.bob, MAIN, Some("ann"));
    let alice = Caller::new(&cluster.alice, MAIN, None);

    // Alice never votes for the ids of a failed attempt, so they cannot be paid.
    let (mut attempt, mut kept) = (0, None);
    cluster.until("Bob's node to keep the votes", || {
        attempt += 1;
        kept = overload(cluster, &ann, attempt);
        kept.is_some()
    });
    let [declined, given_up, control] = kept.expect("three votes");
    cluster.until("Ann's decline", || ann.declines(&declined));
    for flags in ["--for-good --even-if-unknown", "--overrule"] {
        let words = format!("give-up {} {flags} --account main", given_up.tx_id);
        cluster.bob.run(&words);
    }
    for payment in [&declined, &given_up, &control] {
        cluster.until("Alice's vote", || alice.vote(payment).is_some());
    }
    cluster.until_caught_up(&cluster.bob);

    if stage.is_paused {
        // A pause stops the other kept vote too, and nobody repeats that vote later.
        for payment in &mut stage.payments {
            payment.is_due &= payment.id != CONTROL.id;
        }
    } else {
        // On a slow machine, the kept vote or Alice's vote can expire, so both clients repeat theirs.
        cluster.until("both votes for the control", || {
            alice.vote(&control).is_some()
                && ann
                    .vote(&control)
                    .is_some_and(|ballot| ballot.state() != v1::BallotState::Collecting)
        });
        cluster.until_state(&cluster.bob, MAIN, &control.tx_id, &["CONFIRMED"]);
    }

    // A ballot that is still open could be paid after the balances are read.
    cluster.until("the ballots with one vote to expire", || {
        let list = cluster.alice.ask("list --state collecting --account main");
        list["ballots"].as_array().is_some_and(Vec::is_empty)
    });
}

/// Ann sends her three votes among many abstentions, faster than Bob's node can record them.
/// Returns the payments if the node has kept all three votes.
fn overload(cluster: &Cluster, ann: &Caller, attempt: u32) -> Option<[v1::Payment; 3]> {
    let review = |payment| ann.review(payment, attempt, cluster.network.symbol());
    let payments = [review(DECLINED)?, review(GIVEN_UP)?, review(CONTROL)?];
    // Even a paused node accepts an abstention.
    let abstentions = (0..2 * ABSTENTIONS).map(|number| v1::SubmitRequest {
        tx_id: format!("abstention-{attempt}-{number}"),
        vote: Some(Vote::Abstention(v1::Abstention {})),
        ..Default::default()
    });
    let mut votes = Vec::from_iter(abstentions);
    votes.splice(ABSTENTIONS..ABSTENTIONS, payments.iter().map(vote_for));
    // On a fast machine, the load is enough only while the peers stand still. On a slow one, Bob's node
    // would miss them before it has read the last vote. The attempts therefore try both in turn.
    let stopped = match attempt % 2 {
        0 => Vec::new(),
        _ => vec![&cluster.alice, &cluster.carol],
    };
    let signal_peers = |name| {
        for peer in &stopped {
            peer.nodes[MAIN.index].signal(name);
        }
    };
    signal_peers("STOP");
    let timeout_ms = VOTE_TIMEOUTS_MS[(attempt as usize - 1) % VOTE_TIMEOUTS_MS.len()];
    let wanted = ABSTENTIONS..ABSTENTIONS + payments.len();
    let errors = ann.errors_of(votes, timeout_ms, wanted);
    signal_peers("CONT");
    cluster
        .bob
        .note(&format!("bob# Ann's votes, attempt {attempt}: {errors:?}"));
    // A client that has used up its quota gets the same reason, but its vote is not kept.
    let is_kept = |error: &v1::SubmitError| {
        error.reason == "OVERLOADED" && error.message.contains("keeps the vote")
    };
    errors?.iter().all(is_kept).then_some(payments)
}

fn vote_for(payment: &v1::Payment) -> v1::SubmitRequest {
    let value = payment.value.clone().and_then(|value| value.kind);
    let Some(choice::Kind::Data(data)) = value else {
        panic!("{} has no encoded value", payment.tx_id);
    };
    v1::SubmitRequest {
        tx_id: payment.tx_id.clone(),
        vote: Some(Vote::Data(data)),
        ..Default::default()
    }
}

/// The commands are too slow to overload a node, and they cannot decline a payment that nobody has
/// requested.
impl Caller {
    /// Has the node encode a payment under the id of this attempt.
    fn review(&self, payment: Payment, attempt: u32, asset: &str) -> Option<v1::Payment> {
        let Amount::Native(thousandths) = payment.amount else {
            panic!("{} does not pay the native asset", payment.id);
        };
        let order = v1::PaymentOrder {
            payee: payment.id.into(),
            amount: format!("0.{thousandths:03}"),
            asset: asset.into(),
            ..Default::default()
        };
        let request = v1::ReviewRequest {
            items: vec![v1::RequestItem {
                tx_id: format!("{}-{attempt}", payment.id),
                what: Some(request_item::What::Order(order)),
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut answer = self.runtime.block_on(self.client.review(request)).ok()?;
        let review = answer.reviews.pop().expect("a review");
        assert!(review.payment.is_some(), "{review:?}");
        review.payment
    }

    /// Streams votes, and returns the errors of the wanted ones, unless one of those has succeeded.
    fn errors_of(
        &self,
        votes: Vec<v1::SubmitRequest>,
        timeout_ms: u32,
        wanted: Range<usize>,
    ) -> Option<Vec<v1::SubmitError>> {
        let numbered = (0..).zip(votes).map(|(id, vote)| v1::SubmitStreamRequest {
            id,
            submit: Some(vote),
            timeout_ms,
        });
        let stream = futures_util::stream::iter(Vec::from_iter(numbered));
        let read = async {
            let mut answers = self.client.submit_stream(stream).await.ok()?;
            let mut errors = Vec::new();
            while errors.len() < wanted.len() {
                let answer = answers.message().await.ok()??;
                if wanted.contains(&(answer.id as usize)) {
                    let submit_stream_response::Result::Error(error) = answer.result? else {
                        return None;
                    };
                    errors.push(error);
                }
            }
            Some(errors)
        };
        let _inside = self.runtime.enter();
        let bounded = tokio::time::timeout(CALL_TIMEOUT, Box::pin(read));
        self.runtime.block_on(bounded).ok()?
    }

    /// The node stores the stop, although its result says that it knows no such request.
    fn declines(&self, payment: &v1::Payment) -> bool {
        let request = v1::AnswerRequestsRequest {
            act: v1::RequestAct::Decline.into(),
            requests: vec![v1::RequestName {
                tx_id: payment.tx_id.clone(),
                digest: payment.digest.clone(),
                shown: None,
            }],
            reason: "fraud".into(),
        };
        let answer = self.client.answer_requests(request);
        self.runtime.block_on(answer).is_ok()
    }

    /// Returns the ballot if the vote is recorded.
    fn vote(&self, payment: &v1::Payment) -> Option<v1::Ballot> {
        let answer = self.client.submit(vote_for(payment));
        self.runtime.block_on(answer).ok()?.ballot
    }
}
