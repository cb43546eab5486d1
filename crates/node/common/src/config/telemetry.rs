//! Holds the `[telemetry]` section, which says where traces and alerts are sent and which
//! share of transactions is traced.

use quorate_protocol::{NodeId, Rules};
use quorate_settings::de;
use quorate_telemetry::{Exporter, Pace, Resource, otlp};
use serde::{Deserialize, Deserializer};
use tonic::transport::Uri;

use crate::monitoring::alerts::Webhook;
use crate::monitoring::traces::Settings;

/// `[telemetry]`: where traces go, and how many of them.
#[derive(Clone, Debug, Deserialize)]
pub struct TelemetrySection {
    /// The collector. Without one, traces are exported only if the variables name a collector.
    #[serde(default, deserialize_with = "collector")]
    pub otlp_endpoint: Option<Uri>,
    /// OpenTelemetry's own variables.
    #[serde(skip)]
    pub variables: otlp::Variables,
    /// The share of transactions whose traces are exported, from 0 to 1. Aborted transactions
    /// and those with misbehaviour are always exported.
    pub sample_ratio: f64,
    /// Whether traces show the values that were voted for. Values that prove misbehaviour are
    /// always shown.
    pub trace_values: bool,
    /// Where alerts are sent at once.
    #[serde(default, deserialize_with = "de::optional")]
    pub alert_webhook: Option<Webhook>,
    /// The timing of the exporter. It cannot be configured.
    #[serde(skip)]
    pub pace: Pace,
}

fn collector<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Uri>, D::Error> {
    de::checked(from, otlp::endpoint).map(Some)
}

impl Default for TelemetrySection {
    fn default() -> Self {
        Self {
            otlp_endpoint: None,
            variables: otlp::Variables::default(),
            sample_ratio: 1.0,
            trace_values: false,
            alert_webhook: None,
            pace: Pace::default(),
        }
    }
}

impl TelemetrySection {
    /// The settings for building traces. `None` if no traces are exported.
    pub fn traces(&self) -> Option<Settings> {
        let collector = self.variables.collector(self.otlp_endpoint.as_ref());
        collector.map(|_| Settings {
            ratio: self.sample_ratio,
            values: self.trace_values,
        })
    }

    /// Starts the span exporter on the current runtime.
    pub fn exporter(&self, node_id: &NodeId, rules: &Rules) -> Option<Exporter> {
        let collector = self.variables.collector(self.otlp_endpoint.as_ref())?;
        let resource = Resource {
            cluster: rules.cluster_name().to_owned(),
            node_id: node_id.to_string(),
        };
        Some(Exporter::start(collector, resource, self.pace))
    }
}
