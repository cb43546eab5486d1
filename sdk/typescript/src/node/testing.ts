/** Runs a real cluster for tests. */

import { execFile, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { ConfigError } from "../errors.js";
import { type Config, configFromContext } from "./config.js";

const PATIENCE_MS = 120_000;

/** A running `quorate dev`, whose nodes are named node1, node2 and so on. */
export interface DevCluster {
  readonly clusterId: string;
  readonly directory: string;
  /** The cluster's own contexts file, for `QUORATE_CONFIG`. */
  readonly contexts: string;
  config(node: string): Config;
  /** Returns the file with this trustee's vote key. */
  voteKey(node: string): string;
  /** Runs a subcommand of `quorate dev`, as in `control("kill", "node1")`. */
  control(...args: string[]): Promise<void>;
  /** Stops the cluster, and deletes its files. */
  stop(): Promise<void>;
}

/**
 * Starts `quorate dev` with these flags, on free ports and in a temporary directory. The binary is
 * `$QUORATE_BIN`, or else `quorate` on the path. Your contexts file is not changed.
 */
export async function startDevCluster(...flags: string[]): Promise<DevCluster> {
  const binary = process.env.QUORATE_BIN || "quorate";
  const home = await mkdtemp(join(tmpdir(), "quorate-"));
  const directory = join(home, "dev");
  const contexts = join(home, "contexts.toml");
  const readyFile = join(home, "ready.json");
  const env = { ...process.env, QUORATE_CONFIG: contexts, QUORATE_DEV_DIR: directory };

  const args = ["dev", "--base-port", "0", "--ready-file", readyFile, ...flags];
  const child = spawn(binary, args, { env, stdio: ["ignore", "ignore", "pipe"] });
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (log += text));
  child.on("error", (error) => (log += `${error.message}: install it or set QUORATE_BIN`));
  const ended = new Promise<true>((resolve) => child.on("close", () => resolve(true)));
  const stop = async () => {
    child.kill();
    await Promise.race([ended, setTimeout(PATIENCE_MS, false, { ref: false })]);
    child.kill("SIGKILL");
    await rm(home, { recursive: true, force: true });
  };

  const deadline = performance.now() + PATIENCE_MS;
  while (!existsSync(readyFile)) {
    if ((await Promise.race([ended, setTimeout(50, false)])) || performance.now() > deadline) {
      await stop();
      throw new ConfigError(`quorate dev did not start:\n${log}`);
    }
  }
  const ready = JSON.parse(await readFile(readyFile, "utf8")) as { cluster_id: string };
  return {
    clusterId: ready.cluster_id,
    directory,
    contexts,
    config: (node) => configFromContext(node, contexts),
    voteKey: (node) => join(directory, node, `${node}-vote.key`),
    async control(...words) {
      await promisify(execFile)(binary, ["dev", ...words], { env, timeout: PATIENCE_MS });
    },
    stop,
  };
}
