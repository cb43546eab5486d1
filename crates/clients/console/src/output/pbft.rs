//! Describes the state of a PBFT replica.

use quorate_wire::v1::PbftStatus;

/// Describes a PBFT replica in four lines.
pub fn pbft_text(status: &PbftStatus) -> String {
    let PbftStatus {
        summary,
        number,
        checkpoint,
        reached,
        quorum,
        view_changes,
        finality_p50_ms,
        finality_p99_ms,
        ..
    } = status;
    let total = status.peers.len() as u32 + 1;
    let liars = match status.tolerated {
        0 => "no faulty node".to_owned(),
        1 => "1 faulty node".to_owned(),
        liars => format!("{liars} faulty nodes"),
    };
    let keys = match status.hybrid {
        0 => "ed25519".to_owned(),
        hybrid => format!("{hybrid} of {total} hybrid"),
    };
    format!(
        "{summary}\n\
         segment {number}; checkpoint {checkpoint}\n\
         {reached} of {total} reached, {quorum} needed; tolerates {liars}; {keys}\n\
         finality {finality_p50_ms} ms, p99 {finality_p99_ms} ms; view changes: {view_changes}"
    )
}
