//! Tests that `quorate trace` tells who has held a payment back, and whether it will be paid.

use serde_json::json;

use crate::common::{Dev, Home, until};

#[test]
fn a_trace_shows_declines_and_give_ups_and_ends_with_the_prospect() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--payments"]);
    let once_known = |args: &[&str]| {
        until("the node to take the command", || {
            (home.run(args).code == 0).then_some(())
        });
    };
    let until_told = |id: &str, wanted: &str| {
        until(wanted, || {
            let text = home.run(&["trace", id]).stdout;
            text.contains(wanted).then_some(text)
        })
    };
    let ends_with_prospect = |id: &str, text: &str| {
        let story = home.run(&["trace", id, "--json"]).expect(0).json();
        let summary = story["outcome"]["prospect"]["summary"].as_str();
        let (_, end) = text.rsplit_once(" ms ").expect("a timeline");
        assert!(end.contains(summary.expect("a prospect")), "{text}");
        story
    };
    for id in ["inv-30", "inv-31"] {
        once_known(&[
            "request",
            id,
            "--pay",
            "acme",
            "--amount",
            &format!("1{}.50 USD", &id[4..]),
            "--yes",
        ]);
    }

    once_known(&[
        "decline", "inv-30", "--node", "node5", "--reason", "not ours",
    ]);
    for node in ["node1", "node2", "node3", "node4"] {
        once_known(&["approve", "inv-30", "--node", node, "--yes"]);
    }
    let text = until_told("inv-30", "inv-30  CONFIRMED");
    assert!(text.contains("\ndeclined node5: \"not ours\"\n"), "{text}");
    assert!(text.contains("node5 declined: \"not ours\""), "{text}");
    assert!(!text.contains("missing"), "{text}");
    let story = ends_with_prospect("inv-30", &text);
    let decline = json!({"node_id": "node5", "reason": "not ours"});
    assert_eq!(story["declines"], json!([decline]));
    assert_eq!(story["missing"], json!(["node5"]), "as released");
    let one_try = home.run(&["trace", "inv-30", "--try", "1"]).expect(0);
    assert!(!one_try.stdout.contains("missing"), "{}", one_try.stdout);

    once_known(&["give-up", "inv-31", "--for-good", "--node", "node1"]);
    until_told("inv-31", "\ngave up  node1\n");
    for node in ["node2", "node3", "node4"] {
        once_known(&["give-up", "inv-31", "--for-good", "--node", node]);
    }
    let text = until_told("inv-31", "the request is FAILED");
    assert!(text.contains("node4 has given the id up"), "{text}");
    assert!(!text.contains("missing"), "{text}");
    ends_with_prospect("inv-31", &text);
}
