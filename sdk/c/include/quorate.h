// cbindgen writes this file from crates/clients/ffi/src/lib.rs. Run `make sdk-generate` to update it.

#ifndef QUORATE_H
#define QUORATE_H

#include <stddef.h>
#include <stdint.h>

/**
 * The length of the longest proof that the library reads, in bytes.
 */
#define QUORATE_MAX_PROOF_LEN (64 << 20)

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * Verifies a serialised `quorate.v1.Proof` offline. Several threads may call it at once.
 *
 * `cluster_id` is the id that you trust, as 64 hexadecimal digits. Never take it from the sender
 * of the proof. Proofs from before `min_epoch` are refused, so 1 accepts every epoch.
 *
 * The result is a JSON object in UTF-8, and is never null. Release it with `quorate_free`.
 *
 * # Safety
 * `proof` must be null or point to `proof_len` bytes. `cluster_id` must be null or end with a
 * zero byte. Neither may change during the call.
 */
char *quorate_verify(const uint8_t *proof,
                     size_t proof_len,
                     const char *cluster_id,
                     uint64_t min_epoch);

/**
 * Releases a result of `quorate_verify`.
 *
 * # Safety
 * `json` must be null, or a result that has been neither changed nor released.
 */
void quorate_free(char *json);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* QUORATE_H */
