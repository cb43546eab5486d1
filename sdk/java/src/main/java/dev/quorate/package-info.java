/** Votes, makes requests and follows events through one trustee's node. */
@NullMarked
package dev.quorate;

import org.jspecify.annotations.NullMarked;
