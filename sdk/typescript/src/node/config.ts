import { homedir } from "node:os";
import { join } from "node:path";
import { env } from "node:process";
import { parse } from "smol-toml";
import { ConfigError } from "../errors.js";
import { parseClusterId } from "../names.js";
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
  /** 64 hexadecimal digits. Every call names this id, so that another cluster refuses the call. */
  clusterId?: string;
}

type Field = Exclude<keyof Config, "clusterId">;

interface Context extends Partial<Record<Field | "cluster_id" | "account", string>> {
  accounts?: Record<string, Context>;
}

/**
 * Uses `QUORATE_ENDPOINT`, or else `QUORATE_CONTEXT`, or else the current context.
 * `QUORATE_ACCOUNT` chooses an account of the context. With `QUORATE_ENDPOINT`, the cluster id is
 * that of the named context, or else `QUORATE_CLUSTER_ID`.
 */
export function configFromEnv(): Config {
  const { QUORATE_CONTEXT: name, QUORATE_ACCOUNT: account } = env;
  if (!env.QUORATE_ENDPOINT) return configFromContext(name, undefined, account);
  if (account && !name) {
    throw new ConfigError("QUORATE_ACCOUNT with QUORATE_ENDPOINT also needs QUORATE_CONTEXT");
  }
  const context = name ? configFromContext(name, undefined, account) : undefined;
  return collect(context?.clusterId || env.QUORATE_CLUSTER_ID || undefined, (field) => {
    const variable = `QUORATE_${field.toUpperCase()}`;
    const value = env[variable] || context?.[field];
    if (!value) throw new ConfigError(`QUORATE_ENDPOINT also needs ${variable}`);
    return value;
  });
}

/**
 * Reads one account of a context. The defaults are the current context, the command line's file
 * and the first account.
 */
export function configFromContext(
  name?: string,
  path: string = defaultPath(),
  account?: string,
): Config {
  return parseFile(path, (text) => {
    const file = parse(text) as { current?: string; contexts?: Record<string, Context> };
    const wanted = name || file.current;
    if (!wanted) throw new Error("it has no current context");
    let context = file.contexts?.[wanted];
    if (!context) throw new Error(`it has no context named "${wanted}"`);
    if (account && account !== context.account) {
      const others = new Map(Object.entries(context.accounts ?? {}));
      const other = others.get(account);
      if (!other) {
        const names = [context.account, ...others.keys()].filter(Boolean).join(", ");
        throw new Error(
          `the context "${wanted}" has no account named "${account}" (its accounts: ${names || "none is named"})`,
        );
      }
      context = { ...context, endpoint: other.endpoint, cluster_id: other.cluster_id };
    }
    return collect(context.cluster_id, (field) => {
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

function collect(clusterId: string | undefined, get: (field: Field) => string): Config {
  checkClusterId(clusterId);
  return {
    endpoint: get("endpoint"),
    cacert: get("cacert"),
    cert: get("cert"),
    key: get("key"),
    ...(clusterId && { clusterId }),
  };
}

export function checkClusterId(clusterId: string | undefined): void {
  try {
    if (clusterId !== undefined) parseClusterId(clusterId);
  } catch (error) {
    throw new ConfigError((error as Error).message);
  }
}
