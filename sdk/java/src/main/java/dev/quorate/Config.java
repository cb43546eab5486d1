package dev.quorate;

import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;
import org.tomlj.Toml;
import org.tomlj.TomlParseResult;

/** How to reach one node. A mistake throws a {@link ConfigException}. */
public final class Config {
  private final String endpoint;
  private final Path cacert;
  private final Path cert;
  private final Path key;

  /**
   * Uses explicit settings.
   *
   * @param endpoint {@code host:port}, or several addresses with commas, which are tried in turn
   * @param cacert the cluster CA's certificate
   * @param cert the client's TLS certificate
   * @param key that certificate's private key, in PKCS#8
   */
  public Config(String endpoint, Path cacert, Path cert, Path key) {
    this.endpoint = endpoint;
    this.cacert = cacert;
    this.cert = cert;
    this.key = key;
  }

  /**
   * Uses {@code QUORATE_ENDPOINT}, or else {@code QUORATE_CONTEXT}, or else the current context.
   */
  public static Config fromEnv() {
    return fromEnv(System.getenv());
  }

  static Config fromEnv(Map<String, String> env) {
    Optional<String> name = variable(env, "QUORATE_CONTEXT");
    if (!variable(env, "QUORATE_ENDPOINT").isPresent()) {
      return fromContext(name.orElse(null), defaultFile(env));
    }
    Optional<UnaryOperator<String>> context = name.map(it -> context(it, defaultFile(env)));
    return collect(
        field -> {
          String variable = "QUORATE_" + field.toUpperCase(Locale.ROOT);
          Optional<String> value = variable(env, variable);
          return (value.isPresent() ? value : context.map(it -> it.apply(field)))
              .orElseThrow(() -> new ConfigException("QUORATE_ENDPOINT also needs " + variable));
        });
  }

  /** Reads a context from the command line's contexts file. */
  public static Config fromContext(String name) {
    return fromContext(name, defaultFile(System.getenv()));
  }

  /** Reads a context from this file. A null name means the current context. */
  public static Config fromContext(@Nullable String name, Path file) {
    return collect(context(name, file));
  }

  public String getEndpoint() {
    return endpoint;
  }

  public Path getCacert() {
    return cacert;
  }

  public Path getCert() {
    return cert;
  }

  public Path getKey() {
    return key;
  }

  private static UnaryOperator<String> context(@Nullable String name, Path file) {
    TomlParseResult toml = Toml.parse(TextFiles.read(file));
    if (toml.hasErrors()) {
      throw new ConfigException(file, toml.errors().get(0));
    }
    if (name == null && !toml.isString("current")) {
      throw new ConfigException(file + " has no current context");
    }
    String wanted = name == null ? toml.getString("current") : name;
    List<String> path = Arrays.asList("contexts", wanted);
    if (!toml.isTable(path)) {
      throw new ConfigException(file + " has no context named " + wanted);
    }
    return field -> {
      if (!toml.getTable(path).isString(field)) {
        throw new ConfigException("the context " + wanted + " in " + file + " has no " + field);
      }
      return toml.getTable(path).getString(field);
    };
  }

  private static Config collect(UnaryOperator<String> field) {
    return new Config(
        field.apply("endpoint"),
        Paths.get(field.apply("cacert")),
        Paths.get(field.apply("cert")),
        Paths.get(field.apply("key")));
  }

  private static Path defaultFile(Map<String, String> env) {
    String home = variable(env, "HOME").orElse(System.getProperty("user.home"));
    String base = variable(env, "XDG_CONFIG_HOME").orElse(home + "/.config");
    return Paths.get(variable(env, "QUORATE_CONFIG").orElse(base + "/quorate/contexts.toml"));
  }

  private static Optional<String> variable(Map<String, String> env, String name) {
    return Optional.ofNullable(env.get(name)).filter(it -> !it.isEmpty());
  }
}
