package dev.quorate.testing;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.toList;

import com.google.gson.JsonParser;
import dev.quorate.Config;
import io.grpc.Deadline;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collections;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** A running {@code quorate dev}, whose nodes are named node1, node2 and so on. */
public final class DevCluster implements AutoCloseable {
  private static final long PATIENCE_SECONDS = 120;

  private final Path home = Files.createTempDirectory("quorate-");
  private @Nullable Process process;
  private String clusterId = "";

  private DevCluster() throws IOException {}

  /**
   * Starts a cluster with these flags, on free ports and in a temporary directory. The binary is
   * {@code $QUORATE_BIN}, or else {@code quorate} on the path. Your contexts file is not changed.
   */
  public static DevCluster start(String... flags) throws IOException, InterruptedException {
    var cluster = new DevCluster();
    try {
      cluster.launch(flags);
      return cluster;
    } catch (IOException | InterruptedException | RuntimeException e) {
      cluster.close();
      throw e;
    }
  }

  public String getClusterId() {
    return clusterId;
  }

  public Path getDirectory() {
    return home.resolve("dev");
  }

  /** Returns the settings for a client of this node. */
  public Config config(String node) {
    return Config.fromContext(node, home.resolve("contexts.toml"));
  }

  /** Returns the file with this trustee's vote key. */
  public Path voteKey(String node) {
    return getDirectory().resolve(node).resolve(node + "-vote.key");
  }

  /** Runs a subcommand of {@code quorate dev}, as in {@code control("kill", "node1")}. */
  public void control(String... args) throws IOException, InterruptedException {
    Process control = command(args).start();
    if (!control.waitFor(PATIENCE_SECONDS, TimeUnit.SECONDS) || control.exitValue() != 0) {
      control.destroyForcibly();
      throw new IOException("quorate dev " + String.join(" ", args) + " failed:\n" + read("log"));
    }
  }

  /** Stops the cluster, and deletes its files. */
  @Override
  public void close() throws IOException {
    if (process != null) {
      process.destroy();
      try {
        process.waitFor(PATIENCE_SECONDS, TimeUnit.SECONDS);
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
      process.destroyForcibly();
    }
    try (Stream<Path> files = Files.walk(home)) {
      for (Path file : files.sorted(Collections.reverseOrder()).collect(toList())) {
        Files.delete(file);
      }
    }
  }

  private void launch(String... flags) throws IOException, InterruptedException {
    Path ready = home.resolve("ready.json");
    ProcessBuilder dev = command("--base-port", "0", "--ready-file", ready.toString());
    Collections.addAll(dev.command(), flags);
    process = dev.start();
    Deadline deadline = Deadline.after(PATIENCE_SECONDS, TimeUnit.SECONDS);
    while (!Files.exists(ready)) {
      if (process.waitFor(50, TimeUnit.MILLISECONDS) || deadline.isExpired()) {
        throw new IOException("quorate dev did not start:\n" + read("log"));
      }
    }
    clusterId =
        JsonParser.parseString(read("ready.json"))
            .getAsJsonObject()
            .get("cluster_id")
            .getAsString();
  }

  private ProcessBuilder command(String... args) {
    var builder = new ProcessBuilder(System.getenv().getOrDefault("QUORATE_BIN", "quorate"), "dev");
    Collections.addAll(builder.command(), args);
    builder.environment().put("QUORATE_CONFIG", home.resolve("contexts.toml").toString());
    builder.environment().put("QUORATE_DEV_DIR", getDirectory().toString());
    return builder
        .redirectErrorStream(true)
        .redirectOutput(ProcessBuilder.Redirect.appendTo(home.resolve("log").toFile()));
  }

  private String read(String name) throws IOException {
    return new String(Files.readAllBytes(home.resolve(name)), UTF_8);
  }
}
