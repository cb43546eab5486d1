"""Verifies proofs offline. It follows `crates/protocol/src/proof.rs` of the node."""
