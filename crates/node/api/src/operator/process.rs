//! Implements `SetLogLevel` and `Drain`, which control the node's process.

use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_protocol::wire::{DrainResponse, SetLogLevelRequest, SetLogLevelResponse};
use quorate_telemetry::LogSettings;

use super::Operators;

/// The longest time from the start of a drain until the node has stopped.
const DRAIN_MS: u64 = 30_000;

pub(super) fn set_log_level(
    node: &Operators,
    by: &str,
    request: SetLogLevelRequest,
) -> Result<SetLogLevelResponse, ApiError> {
    let Some(log) = &node.log else {
        return Err(ApiError::NotPossible {
            reason: "NO_LOG",
            why: "the log level cannot be changed here, because the process that hosts this \
                 node controls the log output"
                .to_owned(),
        });
    };
    let previous = log.level();
    let settings = LogSettings {
        level: request.level,
        ..LogSettings::default()
    };
    log.set_level(&settings)
        .map_err(|error| invalid("level", error))?;
    let level = log.level();
    // Manual: An operator changed the log level. The event gives the new level and the previous
    // level.
    tracing::warn!(operator = by, level, previous, "operator.log_level");
    Ok(SetLogLevelResponse { level, previous })
}

pub(super) fn drain(node: &Operators, by: &str) -> DrainResponse {
    // Manual: An operator told the node to drain and shut down.
    tracing::warn!(operator = by, "operator.drain");
    node.drain.cancel();
    DrainResponse {
        within_ms: DRAIN_MS,
    }
}
