package dev.quorate;

import dev.quorate.internal.Ids;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.TreeSet;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;
import org.tomlj.Toml;
import org.tomlj.TomlParseResult;
import org.tomlj.TomlTable;

/** How to reach one node. A mistake throws a {@link ConfigException}. */
public final class Config {
  /** The only field of a context that may be absent. */
  private static final String CLUSTER_ID = "cluster_id";

  private final String endpoint;
  private final Path cacert;
  private final Path cert;
  private final Path key;
  private final @Nullable String clusterId;

  /**
   * Uses explicit settings.
   *
   * @param endpoint {@code host:port}, or several addresses with commas, which are tried in turn
   * @param cacert the cluster CA's certificate
   * @param cert the client's TLS certificate
   * @param key that certificate's private key, in PKCS#8
   */
  public Config(String endpoint, Path cacert, Path cert, Path key) {
    this(endpoint, cacert, cert, key, null);
  }

  /**
   * Also takes a cluster id of 64 hexadecimal digits. Every call names this id, so that a node of
   * another cluster refuses the call.
   */
  public Config(String endpoint, Path cacert, Path cert, Path key, @Nullable String clusterId) {
    this.endpoint = endpoint;
    this.cacert = cacert;
    this.cert = cert;
    this.key = key;
    try {
      this.clusterId = clusterId == null ? null : Ids.hex(Ids.parseClusterId(clusterId));
    } catch (IllegalArgumentException e) {
      throw new ConfigException(e.getMessage());
    }
  }

  /**
   * Uses {@code QUORATE_ENDPOINT}, or else {@code QUORATE_CONTEXT}, or else the current context.
   * {@code QUORATE_ACCOUNT} chooses an account of the context. With {@code QUORATE_ENDPOINT}, the
   * cluster id is that of the named context, or else {@code QUORATE_CLUSTER_ID}.
   */
  public static Config fromEnv() {
    return fromEnv(System.getenv());
  }

  static Config fromEnv(Map<String, String> env) {
    Optional<String> name = variable(env, "QUORATE_CONTEXT");
    String account = variable(env, "QUORATE_ACCOUNT").orElse(null);
    if (!variable(env, "QUORATE_ENDPOINT").isPresent()) {
      return fromAccount(name.orElse(null), account, defaultFile(env));
    }
    if (account != null && !name.isPresent()) {
      throw new ConfigException("QUORATE_ACCOUNT with QUORATE_ENDPOINT also needs QUORATE_CONTEXT");
    }
    Optional<UnaryOperator<String>> context =
        name.map(it -> context(it, account, defaultFile(env)));
    return collect(field -> {
      if (field.equals(CLUSTER_ID)) {
        return context
            .map(it -> it.apply(field))
            .orElse(variable(env, "QUORATE_CLUSTER_ID").orElse(null));
      }
      String variable = "QUORATE_" + field.toUpperCase(Locale.ROOT);
      Optional<String> value = variable(env, variable);
      return (value.isPresent() ? value : context.map(it -> it.apply(field)))
          .orElseThrow(() -> new ConfigException("QUORATE_ENDPOINT also needs " + variable));
    });
  }

  /** Reads the first account of a context from the command line's contexts file. */
  public static Config fromContext(String name) {
    return fromContext(name, defaultFile(System.getenv()));
  }

  /** Reads the first account of a context from this file. A null name means the current context. */
  public static Config fromContext(@Nullable String name, Path file) {
    return fromAccount(name, null, file);
  }

  /** Reads one account of a context from the command line's contexts file. */
  public static Config fromAccount(@Nullable String name, String account) {
    return fromAccount(name, account, defaultFile(System.getenv()));
  }

  /** Reads one account of a context from this file. A null account means the first account. */
  public static Config fromAccount(@Nullable String name, @Nullable String account, Path file) {
    return collect(context(name, account, file));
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

  public @Nullable String getClusterId() {
    return clusterId;
  }

  private static UnaryOperator<String> context(
      @Nullable String name, @Nullable String account, Path file) {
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
    String lacks = "the context " + wanted + " in " + file + " has no ";
    TomlTable context = toml.getTable(path);
    TomlTable node = account(context, account, lacks);
    return field -> {
      boolean isId = field.equals(CLUSTER_ID);
      Object value = (isId || field.equals("endpoint") ? node : context).get(field);
      if (!isId && !(value instanceof String)) {
        throw new ConfigException(lacks + field);
      }
      return value == null ? null : value.toString();
    };
  }

  /** Returns the table that has the account's endpoint and cluster id. */
  private static TomlTable account(TomlTable context, @Nullable String name, String lacks) {
    if (name == null || name.equals(context.get("account"))) {
      return context;
    }
    List<String> names = new ArrayList<>();
    if (context.isString("account")) {
      names.add(context.getString("account"));
    }
    if (context.isTable("accounts")) {
      TomlTable others = context.getTable("accounts");
      if (others.isTable(Collections.singletonList(name))) {
        return others.getTable(Collections.singletonList(name));
      }
      names.addAll(new TreeSet<>(others.keySet()));
    }
    String known = names.isEmpty() ? "none is named" : String.join(", ", names);
    throw new ConfigException(lacks + "account named " + name + " (its accounts: " + known + ")");
  }

  private static Config collect(UnaryOperator<String> field) {
    return new Config(
        field.apply("endpoint"),
        Paths.get(field.apply("cacert")),
        Paths.get(field.apply("cert")),
        Paths.get(field.apply("key")),
        field.apply(CLUSTER_ID));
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
