//! Saves a ballot's proof and its evidence as files that `quorate verify` reads.

use std::path::{Path, PathBuf};

use prost::Message;
use quorate_protocol::command;
use quorate_wire::v1::proof::Kind;
use quorate_wire::v1::{GetCertificateResponse, Proof};

use crate::failure::{Exit, Failure, Outcome};
use crate::files::write_atomically;

/// Returns the proof of how a ballot ended, or fails if there is none yet.
pub fn proof_of<'a>(
    tx_id: &str,
    answer: &'a GetCertificateResponse,
    account: Option<&str>,
) -> Outcome<&'a Proof> {
    answer.proof.as_ref().ok_or_else(|| {
        let message = format!("{tx_id} has no certificate and no abort proof yet");
        Failure::new(Exit::Failed, message).hint(format!(
            "t trustees must sign one first. {} says what the ballot waits for",
            command!(on account, "quorate status {}", tx_id)
        ))
    })
}

/// Saves the proof of how a ballot ended, and says what it is.
///
/// # Errors
/// When there is none yet, or the file cannot be written.
pub fn save_proof(
    tx_id: &str,
    answer: &GetCertificateResponse,
    file: &Path,
    account: Option<&str>,
) -> Outcome<&'static str> {
    let proof = proof_of(tx_id, answer, account)?;
    write_atomically(file, &proof.encode_to_vec())?;
    Ok(word(proof))
}

/// Saves each piece of evidence as a proof of its own.
///
/// # Errors
/// When a file cannot be written.
pub fn save_evidence(
    tx_id: &str,
    answer: &GetCertificateResponse,
    dir: &Path,
) -> Outcome<Vec<PathBuf>> {
    // A tx_id may hold characters that some file systems do not like.
    let stem = tx_id.replace(':', "_");
    let save = |(number, evidence): (usize, &quorate_wire::v1::Evidence)| {
        let file = dir.join(format!("{stem}.evidence-{}.proof", number + 1));
        let proof = Proof {
            kind: Some(Kind::Evidence(evidence.clone())),
        };
        write_atomically(&file, &proof.encode_to_vec())?;
        Ok(file)
    };
    answer.evidence.iter().enumerate().map(save).collect()
}

/// Names the kind of a proof.
pub fn word(proof: &Proof) -> &'static str {
    match &proof.kind {
        Some(Kind::Certificate(_)) => "certificate",
        Some(Kind::Abort(_)) => "abort proof",
        Some(Kind::Evidence(_)) => "evidence",
        Some(Kind::Accusation(_)) => "accusation proof",
        None => "empty proof",
    }
}
