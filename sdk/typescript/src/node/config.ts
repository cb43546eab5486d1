import { homedir } from "node:os";
import { join } from "node:path";
import { env } from "node:process";
import { parse } from "smol-toml";
import { ConfigError } from "../errors.js";
import { parseFile } from "./files.js";

/** How to reach one node. */
export interface Config {
  /** `host:port`. Several addresses, separated by commas, are tried in turn. */
  endpoint: string;
  /** The file with the cluster CA's certificate. */
  cacert: string;
  /** The file with the client's TLS certificate. */
  cert: string;
  /** The file with that certificate's private key. */
  key: string;
}

/** Uses `QUORATE_ENDPOINT`, or else `QUORATE_CONTEXT`, or else the current context. */
export function configFromEnv(): Config {
  if (!env.QUORATE_ENDPOINT) return configFromContext(env.QUORATE_CONTEXT);
  const context = env.QUORATE_CONTEXT ? configFromContext(env.QUORATE_CONTEXT) : undefined;
  return collect((field) => {
    const variable = `QUORATE_${field.toUpperCase()}`;
    const value = env[variable] || context?.[field];
    if (!value) throw new ConfigError(`QUORATE_ENDPOINT also needs ${variable}`);
    return value;
  });
}

/** Reads a context. The defaults are the current context and the command line's file. */
export function configFromContext(name?: string, path: string = defaultPath()): Config {
  return parseFile(path, (text) => {
    const file = parse(text) as { current?: string; contexts?: Record<string, Partial<Config>> };
    const wanted = name || file.current;
    if (!wanted) throw new Error("it has no current context");
    const context = file.contexts?.[wanted];
    if (!context) throw new Error(`it has no context named "${wanted}"`);
    return collect((field) => {
      const value = context[field];
      if (typeof value !== "string") throw new Error(`the context "${wanted}" has no ${field}`);
      return value;
    });
  });
}

function defaultPath(): string {
  return (
    env.QUORATE_CONFIG ||
    join(env.XDG_CONFIG_HOME || join(homedir(), ".config"), "quorate", "contexts.toml")
  );
}

function collect(get: (field: keyof Config) => string): Config {
  return { endpoint: get("endpoint"), cacert: get("cacert"), cert: get("cert"), key: get("key") };
}
