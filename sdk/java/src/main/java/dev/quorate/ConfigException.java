package dev.quorate;

import java.nio.file.Path;

/** A setting is missing, or a file cannot be used. */
public final class ConfigException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  ConfigException(String message) {
    super(message);
  }

  ConfigException(Path file, Exception cause) {
    super("cannot use " + file + ": " + cause, cause);
  }
}
