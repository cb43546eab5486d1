// Starts a gateway behind nginx, with the configuration that docs/operate/proxy.md gives.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join, resolve } from "node:path";
import { setTimeout } from "node:timers/promises";

const MANUAL = readFileSync(new URL("../../docs/operate/proxy.md", import.meta.url), "utf8");

/** The text that the manual writes into a file. @param {string} file */
function written(file) {
  const [, text] = MANUAL.match(new RegExp(`^\\$ cat > ${file} <<.*\\n([^]*?)^> END`, "m"));
  return text.replaceAll(/^> /gm, "");
}

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

/**
 * Returns the address of the pages. nginx ends with the test.
 * @param {import("node:test").TestContext} t
 * @param {import("./kit.mjs").Home} home
 * @param {string} callers The sections of gateway.toml that say who may call.
 * @param {(conf: string) => string} change Edits the configuration of nginx.
 */
export async function behindNginx(t, home, callers, change = (conf) => conf) {
  const put = (name, text) => writeFileSync(join(home.dir, name), text);
  const request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout gateway.key -out gateway.crt";
  execFileSync("openssl", request.split(" "), { cwd: home.dir, stdio: "ignore" });
  put("gateway.toml", `listen_addr = "127.0.0.1:0"\ncert_path = "gateway.crt"\nkey_path = "gateway.key"\n${callers}`);
  const gateway = new URL((await home.start("gateway --config gateway.toml")).url);
  const ports = { 8001: await freePort(), 8443: gateway.port };
  put("quorate.conf", change(written("quorate.conf").replaceAll(/8001|8443/g, (it) => ports[it])));
  execFileSync("sh", ["-c", `cat > nginx.conf <<END\n${written("nginx.conf")}END`], { cwd: home.dir });
  const env = { PATH: `${resolve(process.argv[3], "bin")}:${process.env.PATH}` };
  const nginx = spawn("nginx", ["-p", home.dir, "-c", "nginx.conf", "-e", "stderr"], { env, stdio: "inherit" });
  t.after(() => nginx.kill("SIGKILL"));
  // nginx writes this file once it listens.
  while (!existsSync(join(home.dir, "nginx.pid"))) await setTimeout(50, null, { signal: t.signal });
  return `https://localhost:${ports[8001]}/quorate/`;
}
