"""Verifies proofs offline. It follows `crates/core/protocol/src/proof.rs` of the node."""
