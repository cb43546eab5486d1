/** Verifies proofs offline. It follows {@code crates/core/protocol/src/proof.rs} of the node. */
@NullMarked
package dev.quorate.proof;

import org.jspecify.annotations.NullMarked;
