/** Builds payments and calls on Ethereum, byte for byte as the command line does. */
@NullMarked
package dev.quorate.evm;

import org.jspecify.annotations.NullMarked;
