//! A real Prometheus with the released rules, which scrapes one trustee's two nodes in one job.

use std::fs;
use std::path::Path;

use quorate_testkit::servers::{free_port, usual_command};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::server::Server;
use super::stage::items;
use crate::common::{Running, http, until};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

pub(super) struct Prometheus {
    process: Running,
    _dir: TempDir,
    address: String,
}

impl Prometheus {
    /// Returns when both nodes have been scraped.
    pub(super) fn watching(server: &Server) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let targets = server.nodes.each_ref().map(|node| &node.health);
        let config = json!({
            "global": { "scrape_interval": "5s", "evaluation_interval": "5s" },
            "rule_files": [format!("{ROOT}/docker/prometheus/alerts.yml")],
            "scrape_configs": [{ "job_name": "quorate", "static_configs": [{ "targets": targets }] }],
        });
        fs::write(dir.path().join("prometheus.yml"), config.to_string()).expect("a file");
        let address = format!("127.0.0.1:{}", free_port());
        let tools = std::env::var("QUORATE_TOOLS_DIR").unwrap_or(format!("{ROOT}/target/tools"));
        let process = usual_command(Path::new(&tools).join("bin/prometheus"))
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address={address}"))
            .current_dir(&dir)
            .stderr(server.record("prometheus.log"))
            .spawn()
            .expect("Prometheus, which `tools/setup scrape` installs");
        let mut prometheus = Self {
            process: Running(process),
            _dir: dir,
            address,
        };
        until("Prometheus to scrape both nodes", || {
            let exit = prometheus.process.0.try_wait().expect("a status");
            assert!(exit.is_none(), "Prometheus has exited: see prometheus.log");
            let scraped = prometheus.try_series("up == 1")?;
            (scraped.len() == targets.len()).then_some(())
        });
        prometheus
    }

    fn try_series(&self, query: &str) -> Option<Vec<Value>> {
        let encoded = String::from_iter(query.bytes().map(|byte| format!("%{byte:02x}")));
        let page = http::get(&self.address, &format!("/api/v1/query?query={encoded}")).ok()?;
        let answer = http_json(&page);
        let labels = items(&answer["data"]["result"]).map(|series| series["metric"].clone());
        (answer["status"] == "success").then(|| labels.collect())
    }

    /// The labels of each series in the answer to a query.
    pub(super) fn series(&self, query: &str) -> Vec<Value> {
        self.try_series(query).expect(query)
    }

    /// The labels of the alerts that match these selectors, and that have fired in this round.
    pub(super) fn have_fired(&self, selectors: &str) -> Vec<Value> {
        self.series(&format!(
            "max_over_time(ALERTS{{alertstate='firing',{selectors}}}[1h])"
        ))
    }

    pub(super) fn fires(&self, alert: &str, account: &str) -> bool {
        let selectors = format!("alertstate='firing',alertname='{alert}',account='{account}'");
        !self.series(&format!("ALERTS{{{selectors}}}")).is_empty()
    }
}

/// The JSON that follows the head of an HTTP answer, or null.
pub(super) fn http_json(page: &str) -> Value {
    let (_, body) = page.split_once("\r\n\r\n").unwrap_or_default();
    serde_json::from_str(body).unwrap_or_default()
}
