/** Answers the questions of a node's policy callback, in any web framework. */
@NullMarked
package dev.quorate.callback;

import org.jspecify.annotations.NullMarked;
