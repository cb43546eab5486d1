/** Is shared by the other packages, and is not part of the API. */
@NullMarked
package dev.quorate.internal;

import org.jspecify.annotations.NullMarked;
