//! Runs a single-member etcd that starts and stops with a local cluster.

use std::net::UdpSocket;
use std::path::Path;

use super::tool::{Running, Tool, claim_port, find};
use crate::failure::{Failure, Outcome};

/// A running etcd.
#[derive(Debug)]
pub(crate) struct LocalEtcd {
    endpoint: String,
    running: Running,
    /// Of its ports.
    _claims: [UdpSocket; 2],
}

impl LocalEtcd {
    /// Starts one that keeps its data in `dir`, and waits until it answers.
    ///
    /// # Errors
    /// When there is no etcd on this machine, or it does not start.
    pub(crate) async fn start(dir: &Path) -> Outcome<Self> {
        let binary = find("bin/etcd").ok_or_else(|| {
            Failure::failed("etcd is not installed on this machine").hint(
                "install it (Debian: etcd-server), use a running etcd with --etcd HOST:PORT, or run \
                 `tools/setup test` in a checkout and set QUORATE_TOOLS_DIR to its target/tools",
            )
        })?;
        let mut tool = Tool {
            name: "etcd",
            binary,
            args: Vec::new(),
            dir,
            // SIGKILL is safe, because etcd has every acknowledged write on disk.
            end: "-9",
            not_for_it: "ETCD_",
        };
        let (client, client_claim) = claim_port().map_err(|e| tool.cannot(&e))?;
        let (peer, peer_claim) = claim_port().map_err(|e| tool.cannot(&e))?;
        let here = format!("http://127.0.0.1:{client}");
        let others = format!("http://127.0.0.1:{peer}");
        let data = dir.join("data").display().to_string();
        let args = [
            ["--name", "dev"],
            ["--log-level", "warn"],
            ["--data-dir", &data],
            ["--listen-client-urls", &here],
            ["--advertise-client-urls", &here],
            ["--listen-peer-urls", &others],
            ["--initial-advertise-peer-urls", &others],
            ["--initial-cluster", &format!("dev={others}")],
        ];
        tool.args = args
            .as_flattened()
            .iter()
            .map(ToString::to_string)
            .collect();
        Ok(Self {
            running: tool.start(client).await?,
            endpoint: format!("127.0.0.1:{client}"),
            _claims: [client_claim, peer_claim],
        })
    }

    /// Where it answers: `host:port`.
    pub(crate) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Ends it.
    pub(crate) async fn stop(self) {
        self.running.stop().await;
    }
}
