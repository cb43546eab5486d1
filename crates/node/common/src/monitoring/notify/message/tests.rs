//! Tests the size of messages, and which events come with a prospect.

use quorate_protocol::wire::{Prospect, ProspectKind};

use super::*;

#[test]
fn ten_thousand_events_with_the_longest_texts_fit_into_one_slack_message() {
    let request = Request {
        tx_id: "t".repeat(110),
        requested_by: "n".repeat(63),
        memo: "&".repeat(256),
        ..Request::default()
    };
    let describe = || Payment {
        description: "&".repeat(5_000),
        ..Payment::default()
    };
    let mut batch = Batch::new(Format::Slack);
    for n in 0..10_000 {
        let kind = match n {
            0..9_000 => Kind::VoteDue,
            _ => Kind::Closed(RequestState::Expired),
        };
        batch.add((n.to_string(), 0), kind, &request, describe);
    }
    assert!(!batch.is_full());
    let sender = Sender {
        cluster: "c",
        node_id: "n",
        ..Sender::default()
    };
    let body: Value = serde_json::from_str(&batch.message(&sender, None).unwrap().body).unwrap();
    let summary = "Requests in c at n: 9000 waiting for your vote, 1000 expired";
    assert_eq!(body["text"], summary);
    let blocks = body["blocks"].as_array().unwrap().iter();
    let texts: Vec<_> = blocks
        .map(|it| it["text"]["text"].as_str().unwrap())
        .collect();
    assert_eq!(texts.len(), SLACK_EVENTS + 2);
    assert!(texts.iter().all(|text| text.chars().count() <= 3_000));
    assert!(texts[SLACK_EVENTS + 1].contains("9990 more"));
    assert!(texts[SLACK_EVENTS + 1].contains("may still be paid"));
}

/// A batch with one event of this kind, whose id has this prospect.
fn told(format: Format, kind: Kind, prospect: ProspectKind) -> Value {
    let request = Request {
        tx_id: "inv".into(),
        ..Request::default()
    };
    let outcome = PaymentOutcome {
        tx_id: "inv".into(),
        prospect: Some(Prospect {
            kind: prospect.into(),
            summary: "The <summary>.".into(),
            refund_advice: "The refund.".into(),
            ..Prospect::default()
        }),
        ..PaymentOutcome::default()
    };
    let mut batch = Batch::new(format);
    batch.json_declines = true;
    batch.add(("1".into(), 0), kind, &request, Payment::default);
    batch.add_outcomes(&[outcome], 0);
    serde_json::from_str(&batch.message(&Sender::default(), None).unwrap().body).unwrap()
}

#[test]
fn every_decline_end_and_failure_comes_with_the_prospect() {
    for kind in [
        Kind::Undone,
        Kind::Reopened,
        Kind::Ended(BallotState::Failed),
        Kind::EndedForGood,
        Kind::Declined,
        Kind::Withdrawn,
        Kind::Closed(RequestState::Cancelled),
        Kind::Closed(RequestState::Confirmed),
    ] {
        let slack = told(Format::Slack, kind, ProspectKind::UnderWay);
        let text = &slack["blocks"][2]["text"]["text"];
        assert_eq!(text, "The &lt;summary&gt;. The refund.", "{kind:?}");
        if kind != Kind::Withdrawn {
            let json = told(Format::Json, kind, ProspectKind::UnderWay);
            let prospect = &json["data"]["events"][0]["outcome"]["prospect"];
            assert_eq!(prospect["kind"], "UNDER_WAY", "{kind:?}");
            assert_eq!(prospect["refund"], "UNSAFE", "{kind:?}");
        }
    }
    let paid = Kind::Closed(RequestState::Confirmed);
    assert!(told(Format::Slack, paid, ProspectKind::Paid)["blocks"][2].is_null());
    let new = told(Format::Json, Kind::Created, ProspectKind::Open);
    assert!(new["data"]["events"][0]["outcome"].is_null());
}

#[test]
fn a_full_slack_message_needs_few_outcomes_and_has_at_most_fifty_blocks() {
    let describe = || Payment {
        advice: "Advice.".into(),
        ..Payment::default()
    };
    let mut batch = Batch::new(Format::Slack);
    let mut outcomes = Vec::new();
    for n in 0..100 {
        let request = Request {
            tx_id: format!("inv-{n}"),
            ..Request::default()
        };
        let kind = Kind::Closed(RequestState::Failed);
        batch.add((n.to_string(), 0), kind, &request, describe);
        outcomes.push(PaymentOutcome {
            tx_id: request.tx_id,
            prospect: Some(Prospect::default()),
            ..PaymentOutcome::default()
        });
    }
    batch.add(
        ("pause".into(), 0),
        Kind::Paused,
        &Request::default(),
        describe,
    );
    assert_eq!(batch.outcomes_wanted().len(), SLACK_EVENTS);
    batch.add_outcomes(&outcomes, 0);
    let pages: PagesUrl = "https://pay.example.org".parse().unwrap();
    let body = batch.slack("Requests", Some(&pages));
    assert!(body["blocks"].as_array().unwrap().len() <= 50);
}
