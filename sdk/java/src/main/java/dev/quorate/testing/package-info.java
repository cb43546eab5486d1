/** Runs a real cluster for tests. */
@NullMarked
package dev.quorate.testing;

import org.jspecify.annotations.NullMarked;
