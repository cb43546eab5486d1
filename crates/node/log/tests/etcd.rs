//! Runs the conformance suite against real etcd servers. One run uses three members and repeatedly
//! kills and restarts the leader. Another uses a proxy that forwards a request but drops its reply,
//! once in each check.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use async_trait::async_trait;
use quorate_log::etcd::{Options, Plain};
use quorate_log::{Etcd, LogStore};
use quorate_protocol::Rules;
use quorate_testkit::servers::{self, Proxy};

use crate::conformance::{Builder, Store, run_all};

/// Stores on one cluster of servers, each under a prefix of its own.
struct Prefixes {
    servers: Arc<servers::Etcd>,
    endpoints: Vec<String>,
    trouble: Trouble,
    made: AtomicU64,
}

/// What happens in each check.
enum Trouble {
    /// Whoever hears of it kills the leading member.
    Kill(SyncSender<()>),
    /// The fourth segment is written, and the answer is lost.
    LoseReply(Arc<Proxy>),
}

struct Prefix {
    servers: Arc<servers::Etcd>,
    endpoints: Vec<String>,
    prefix: String,
    rules: Arc<Rules>,
}

#[async_trait]
impl Builder for Prefixes {
    async fn store(&self, rules: Arc<Rules>) -> Box<dyn Store> {
        let number = self.made.fetch_add(1, Ordering::Relaxed);
        match &self.trouble {
            // While the check runs on the new store, and only if it is not under way.
            Trouble::Kill(tell) => drop(tell.try_send(())),
            Trouble::LoseReply(proxy) => {
                let fourth = format!("/suite/{number}/segments/{:020}", 4);
                proxy.lose_next_reply(fourth.as_bytes());
            }
        }
        Box::new(Prefix {
            servers: Arc::clone(&self.servers),
            endpoints: self.endpoints.clone(),
            prefix: format!("/suite/{number}/"),
            rules,
        })
    }
}

#[async_trait]
impl Store for Prefix {
    async fn handle(&self) -> Arc<dyn LogStore> {
        let mut options = Options::new(self.endpoints.clone(), "test");
        options.prefix.clone_from(&self.prefix);
        // A killed leader takes a while to be replaced, on a slow machine longer.
        options.patience = std::time::Duration::from_secs(60);
        let opened = Etcd::open(options, &self.rules, Arc::new(Plain));
        Arc::new(opened.await.expect("etcd opens"))
    }

    async fn restart(&self) {
        let servers = Arc::clone(&self.servers);
        // The others are killed one after the other anyhow.
        let restarted = tokio::task::spawn_blocking(move || servers.wait_healthy());
        restarted.await.expect("etcd is well");
    }

    async fn lose(&self, number: u64) {
        let key = format!("{}segments/{number:020}", self.prefix);
        loop {
            let client = etcd_client::Client::connect(self.servers.endpoints(), None).await;
            if let Ok(mut client) = client
                && client.delete(key.as_str(), None).await.is_ok()
            {
                return;
            }
        }
    }
}

/// Kills the leading member and starts it again each time that it is told to, and is
/// not at it already.
fn troubler(servers: Arc<servers::Etcd>) -> (SyncSender<()>, JoinHandle<u32>) {
    let (tell, told) = sync_channel(1);
    let running = thread::spawn(move || {
        let mut kills = 0;
        while told.recv().is_ok() {
            let leader = servers.leader();
            servers.kill(leader);
            servers.restart(leader);
            servers.wait_healthy();
            kills += 1;
        }
        kills
    });
    (tell, running)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn conformance_while_the_leader_is_killed_again_and_again() {
    let servers = tokio::task::spawn_blocking(|| servers::Etcd::of(3)).await;
    let servers = Arc::new(servers.unwrap());
    println!("etcd {}, three members", servers.version());
    let (trouble, running) = troubler(Arc::clone(&servers));
    run_all(&Prefixes {
        endpoints: servers.endpoints(),
        servers,
        trouble: Trouble::Kill(trouble),
        made: AtomicU64::new(0),
    })
    .await;
    let kills = tokio::task::spawn_blocking(|| running.join()).await;
    let kills = kills.unwrap().expect("etcd was killed and started");
    println!("the leader was killed {kills} times");
    assert!(kills > 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn conformance_while_replies_are_lost() {
    let servers = tokio::task::spawn_blocking(|| servers::Etcd::of(1)).await;
    let servers = Arc::new(servers.unwrap());
    let proxy = Arc::new(Proxy::to(servers.port(0)));
    run_all(&Prefixes {
        endpoints: vec![proxy.endpoint()],
        servers,
        trouble: Trouble::LoseReply(Arc::clone(&proxy)),
        made: AtomicU64::new(0),
    })
    .await;
    println!("{} replies were lost", proxy.losses());
    assert!(proxy.losses() > 3);
}
