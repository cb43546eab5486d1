package dev.quorate;

import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ConfigTest {
  private static final String FILE =
      String.join(
          "\r\n",
          "current = 'a'",
          "contexts.a = { endpoint = 'é:1', cacert = 'ca', cert = 'crt', key = 'key' }",
          "contexts.b = { endpoint = 'b:1' }",
          "[contexts.m]",
          "endpoint = 'm:1'",
          "cacert = 'ca'",
          "cert = 'crt'",
          "key = 'key'",
          "account = 'main'",
          "cluster_id = '" + "a".repeat(64) + "'",
          "accounts.base = { endpoint = 'm:2', cluster_id = '" + "b".repeat(64) + "' }",
          "accounts.bare = { endpoint = 'm:3' }",
          "accounts.typo = { endpoint = 'm:4', cluster_id = '12' }");

  private final Map<String, String> env = new HashMap<>();
  private Path file;

  @BeforeEach
  void write(@TempDir Path directory) throws IOException {
    file = Files.writeString(directory.resolve("contexts.toml"), FILE);
    env.put("QUORATE_CONFIG", file.toString());
  }

  @Test
  void fileAsWindowsSavesIt() throws IOException {
    for (var encoding : List.of(UTF_8, UTF_16LE)) {
      Files.writeString(file, (char) 0xfeff + FILE, encoding);
      assertEquals("é:1", Config.fromEnv(env).getEndpoint());
    }
  }

  @Test
  void variablesOverrideNamedContext() {
    env.putAll(Map.of("QUORATE_ENDPOINT", "c:1", "QUORATE_KEY", "own"));
    assertRefused("QUORATE_CACERT");
    env.put("QUORATE_CONTEXT", "a");
    assertEquals(Path.of("own"), Config.fromEnv(env).getKey());
    assertEquals(Path.of("crt"), Config.fromEnv(env).getCert());
  }

  @Test
  void mistakeIsNamed() {
    env.put("QUORATE_CONTEXT", "b");
    assertRefused("no cacert");
    env.put("QUORATE_CONTEXT", "c");
    assertRefused("no context named c");
  }

  @Test
  void accountIsChosen() {
    assertEquals("a".repeat(64), Config.fromContext("m", file).getClusterId());
    assertEquals("m:1", Config.fromAccount("m", "main", file).getEndpoint());
    assertNull(Config.fromAccount("m", "bare", file).getClusterId());
    env.put("QUORATE_ACCOUNT", "base");
    assertRefused("none is named");
    env.put("QUORATE_CONTEXT", "m");
    assertEquals("m:2", Config.fromEnv(env).getEndpoint());
    assertEquals("b".repeat(64), Config.fromEnv(env).getClusterId());
    env.put("QUORATE_ACCOUNT", "x");
    assertRefused("main, bare, base, typo");
    env.put("QUORATE_ACCOUNT", "typo");
    assertRefused("64 hex");
  }

  @Test
  void clusterIdOfEndpoint() {
    env.putAll(Map.of("QUORATE_ENDPOINT", "c:1", "QUORATE_ACCOUNT", "base"));
    assertRefused("QUORATE_CONTEXT");
    env.putAll(Map.of("QUORATE_CONTEXT", "m", "QUORATE_CLUSTER_ID", "c".repeat(64)));
    assertEquals("b".repeat(64), Config.fromEnv(env).getClusterId());
    env.put("QUORATE_ACCOUNT", "bare");
    assertEquals("c".repeat(64), Config.fromEnv(env).getClusterId());
    env.put("QUORATE_CLUSTER_ID", "12");
    assertRefused("64 hex");
  }

  private void assertRefused(String cause) {
    String message = assertThrows(ConfigException.class, () -> Config.fromEnv(env)).getMessage();
    assertTrue(message.contains(cause), message);
  }
}
