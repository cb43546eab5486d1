//! Encodes a node's simulated network faults as one line of JSON. `quorate dev --processes` sends
//! these lines to its nodes on their standard input.

use std::time::Duration;

use quorate_node::Hurt;
use quorate_protocol::NodeId;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    cut: Vec<String>,
    log_away: bool,
    delay_ms: u64,
}

/// Encodes the faults as one line.
pub(crate) fn line_of(hurt: &Hurt) -> String {
    let line = Line {
        cut: hurt.cut.iter().map(NodeId::to_string).collect(),
        log_away: hurt.log_away,
        delay_ms: u64::try_from(hurt.delay.as_millis()).unwrap_or(u64::MAX),
    };
    serde_json::to_string(&line).unwrap_or_default()
}

/// Decodes a line, or returns `None` if the line is not valid.
pub fn hurt_from_line(line: &str) -> Option<Hurt> {
    let line: Line = serde_json::from_str(line).ok()?;
    let cut = line.cut.iter().map(|name| NodeId::new(name).ok());
    Some(Hurt {
        cut: cut.collect::<Option<_>>()?,
        log_away: line.log_away,
        delay: Duration::from_millis(line.delay_ms),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_what_was_meant() {
        let hurt = Hurt {
            cut: [NodeId::new("node2").unwrap(), NodeId::new("node4").unwrap()].into(),
            log_away: true,
            delay: Duration::from_millis(200),
        };
        let line = line_of(&hurt);
        assert!(!line.contains('\n'));
        assert_eq!(hurt_from_line(&line), Some(hurt));
        assert_eq!(
            hurt_from_line(&line_of(&Hurt::default())),
            Some(Hurt::default())
        );
        assert_eq!(hurt_from_line("{}"), None);
        assert_eq!(hurt_from_line("drain"), None);
    }
}
