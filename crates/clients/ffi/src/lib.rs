//! The C interface of the verifier of proofs. Bytes go in, and JSON comes out.
//!
//! cbindgen writes `sdk/c/include/quorate.h` from this file, and `sdk/c/README.md` describes the
//! JSON.
//!
//! No other crate may use `unsafe`. This crate must not link network code, or let a panic reach its
//! caller.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

#[cfg(not(panic = "unwind"))]
compile_error!("build this library with panic = \"unwind\", or a panic would end its caller");

#[forbid(unsafe_code)]
mod verdict;

use std::ffi::{CStr, CString, c_char};
use std::panic::{UnwindSafe, catch_unwind};

/// The length of the longest proof that the library reads, in bytes.
pub const QUORATE_MAX_PROOF_LEN: usize = 64 << 20;

/// Verifies a serialised `quorate.v1.Proof` offline. Several threads may call it at once.
///
/// `cluster_id` is the id that you trust, as 64 hexadecimal digits. Never take it from the sender
/// of the proof. Proofs from before `min_epoch` are refused, so 1 accepts every epoch.
///
/// The result is a JSON object in UTF-8, and is never null. Release it with `quorate_free`.
///
/// # Safety
/// `proof` must be null or point to `proof_len` bytes. `cluster_id` must be null or end with a
/// zero byte. Neither may change during the call.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_verify(
    proof: *const u8,
    proof_len: usize,
    cluster_id: *const c_char,
    min_epoch: u64,
) -> *mut c_char {
    let invalid = |why: &str| verdict::refusal("INVALID_ARGUMENT", why);
    let json = guarded(|| {
        // SAFETY: The pointer is not null, and the caller promises the zero byte.
        let text = (!cluster_id.is_null()).then(|| unsafe { CStr::from_ptr(cluster_id) });
        let Some(cluster_id) = text.and_then(|it| it.to_str().ok()?.parse().ok()) else {
            return invalid("give the id of the cluster that you trust, as 64 hexadecimal digits");
        };
        let proof = match proof_len {
            // Many languages give an empty buffer a null pointer.
            0 => &[],
            _ if proof.is_null() => return invalid("the proof is null, but its length is not 0"),
            // SAFETY: The pointer is not null, the length fits an `isize`, and the caller promises
            // that many bytes.
            1..=QUORATE_MAX_PROOF_LEN => unsafe { std::slice::from_raw_parts(proof, proof_len) },
            _ => {
                return invalid(&format!(
                    "the proof has {proof_len} bytes, but the limit is {QUORATE_MAX_PROOF_LEN}"
                ));
            }
        };
        verdict::of(proof, &cluster_id, min_epoch)
    });
    json.into_raw()
}

/// Releases a result of `quorate_verify`.
///
/// # Safety
/// `json` must be null, or a result that has been neither changed nor released.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_free(json: *mut c_char) {
    if !json.is_null() {
        // SAFETY: The caller promises that the pointer comes from `CString::into_raw`.
        drop(unsafe { CString::from_raw(json) });
    }
}

/// Turns a panic into a refusal, because a panic that reaches C ends the caller's process.
fn guarded(work: impl FnOnce() -> serde_json::Value + UnwindSafe) -> CString {
    const BUG: &CStr = cr#"{"valid":false,"reason":"INTERNAL","message":"the verifier has failed because of a bug, so please report this proof"}"#;
    let json = catch_unwind(|| CString::new(work().to_string()).ok());
    json.ok().flatten().unwrap_or_else(|| BUG.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_in_the_verifier_does_not_reach_the_caller() {
        let (proof, id) = (verdict::PANICS, CString::new("0".repeat(64)).unwrap());
        // SAFETY: The arguments outlive the call, and the result is released once.
        let json: serde_json::Value = unsafe {
            let text = quorate_verify(proof.as_ptr(), proof.len(), id.as_ptr(), 1);
            let json = serde_json::from_slice(CStr::from_ptr(text).to_bytes());
            quorate_free(text);
            json.unwrap()
        };
        assert_eq!(json["valid"], false);
        assert_eq!(json["reason"], "INTERNAL");
    }
}
