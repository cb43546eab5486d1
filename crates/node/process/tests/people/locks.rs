//! Locks the files that a trustee's nodes share, as a node that hangs would.

use super::*;
use crate::common::scrape::{Samples, get};

/// A trustee with claims, and a function that locks one of its files until the result is dropped.
fn with_accounts() -> (Cluster, impl Fn(&str) -> rusqlite::Connection) {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let dir = cluster.home(0).join("accounts");
    cluster.settings = vec![
        ("accounts.name".into(), "a".into()),
        ("accounts.all".into(), "a".into()),
        ("accounts.claims_dir".into(), dir.display().to_string()),
    ];
    let lock = move |file: &str| {
        let other = rusqlite::Connection::open(dir.join(file)).unwrap();
        other.execute_batch("BEGIN EXCLUSIVE").unwrap();
        other
    };
    (cluster, lock)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_answers_and_keeps_approvals_while_claims_and_people_are_locked() {
    let (cluster, lock) = with_accounts();
    let (site, node, [ann, ben, _]) = Site::on(cluster).await;
    warned(&node, "ids_unchecked", false).await;
    let ready = async || get(node.health_addr().unwrap(), "/ready").await.0;

    // The approval that waits is made afterwards, unless somebody has withdrawn meanwhile.
    for (id, withdraws) in [("kept", false), ("withdrawn", true)] {
        let name = site.request(id).await;
        site.approve(&ann, &name).await;
        let (assertion, other) = (site.signed(&ben, &name).await, lock("claims.db"));
        let (approved, ()) = tokio::join!(site.send(&ben, &assertion), async {
            let warning = warned(&node, "ids_unchecked", true).await.unwrap();
            assert!(warning.contains("locked"), "{warning}");
            assert_eq!(ready().await, 200);
            assert!(site.payment(id).await.approved_by.is_empty());
            if withdraws {
                let withdrawal = ben.says(answer(RequestAct::Withdraw, &name));
                site.requests().answer_requests(withdrawal).await.unwrap();
            }
            drop(other);
        });
        if withdraws {
            refused(approved, Code::Unavailable, "IDS_UNCHECKED");
        } else {
            assert_eq!(approved.unwrap().error, None);
            ballot_in(&node, id, &[BallotState::Confirmed]).await;
        }
        warned(&node, "ids_unchecked", false).await;
    }

    let other = lock("people.db");
    let warning = warned(&node, "passkeys_missing", true).await.unwrap();
    assert!(warning.contains("locked"), "{warning}");
    let (caller, ()) = tokio::join!(site.caller(&ann), async {
        for _ in 0..20 {
            assert_eq!(ready().await, 200);
        }
        drop(other);
    });
    assert_eq!(caller.unwrap(), "ann");
    // Each warning has taken a wait of 5 s.
    let stall = Samples::of(&node).await.value("longest_stall_seconds");
    assert!(stall > 0.0 && stall < 4.8, "{stall}");

    // An automatic approval that meets another account's claim is left to a person.
    let name = site.request("both").await;
    let change = |sql: &str| lock("claims.db").execute_batch(sql).unwrap();
    change(
        "INSERT INTO account (number, cluster_id, name) VALUES (9, 'b', 'b');
         INSERT INTO claim VALUES ('both', 9, 0, 'both'); COMMIT",
    );
    let automatic = "rule = [{ name = 'all', kind = 'number', up_to = 100, result = 'approve' }]";
    std::fs::write(site.0.home(0).join("policy.toml"), automatic).unwrap();
    let warning = warned(&node, "approval_held", true).await.unwrap();
    assert!(warning.contains("another account"), "{warning}");
    change("DELETE FROM claim WHERE account = 9; COMMIT");
    assert_eq!(site.approve(&ann, &name).await.error, None);
    ballot_in(&node, "both", &[BallotState::Confirmed]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_direct_vote_waits_for_locked_claims() {
    let (mut cluster, lock) = with_accounts();
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    vote_at(&cluster, [0], "first", 1).await;
    let refusals = async || {
        Samples::of(&node)
            .await
            .value(r#"client_votes_total{result="refused"}"#)
    };
    let (before, other, mut client) = (refusals().await, lock("claims.db"), cluster.client(0));
    let unlock = async {
        while refusals().await == before {
            next_poll().await;
        }
        drop(other);
    };
    let (voted, ()) = tokio::join!(client.submit(number("second", 1)), soon("a try", unlock));
    voted.unwrap();
}
