// Real brokers on free ports, and requests to them that are checked against the OpenAPI file.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request as send } from "node:http";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import Ajv from "ajv/dist/2020.js";

export const OPENAPI = JSON.parse(
  readFileSync(new URL("../../crates/web/openapi.json", import.meta.url)),
);
export const PASSWORD = "a password with ü and :";
const PATIENCE_MS = 90_000;

// The file leaves room for later fields. Today's answers must have none that it does not name.
const ajv = new Ajv({ strict: false, validateFormats: false });
ajv.addSchema(
  JSON.parse(JSON.stringify(OPENAPI), (_, it) =>
    it?.properties ? { ...it, additionalProperties: false } : it,
  ),
  "api",
);

/** Asks until `look` returns something. */
export async function until(what, look) {
  const end = Date.now() + PATIENCE_MS;
  for (;;) {
    const found = await look();
    if (found) return found;
    assert.ok(Date.now() < end, `waited in vain for ${what}`);
    await delay(50);
  }
}

export const basic = (user, password = PASSWORD) =>
  `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;

const taken = new Set();

/**
 * A port below those that the system hands out, so that no connection takes it meanwhile. The
 * tests of Kafka clients, which may run at the same time, use the ports from 12,000 on.
 */
export async function freePort() {
  for (;;) {
    const port = 10_000 + Math.floor(Math.random() * 2_000);
    const server = createServer().listen(port, "127.0.0.1");
    const isFree = await once(server, "listening").catch(() => false);
    await new Promise((closed) => server.close(closed));
    // Browsers refuse port 10080.
    if (isFree && !taken.has(port) && port !== 10_080) return taken.add(port) && port;
  }
}

export class Cluster {
  folder = mkdtempSync(join(tmpdir(), "highwater-web-"));
  brokers = new Map();
  children = new Set();

  /** With `logins`, the administrator is `admin`. */
  static async start({ count = 3, logins = false, settings = () => ({}) } = {}) {
    const cluster = new Cluster();
    cluster.atExit = () => cluster.killAll();
    process.once("exit", cluster.atExit);
    cluster.logins = logins;
    cluster.passwordFile = cluster.write("password", PASSWORD);
    for (let id = 1; id <= count; id += 1) {
      cluster.brokers.set(id, {
        client: await freePort(),
        peer: await freePort(),
        web: await freePort(),
      });
    }
    const seeds = [...cluster.brokers].map(([id, it]) => `${id}@127.0.0.1:${it.peer}`).join();
    const auth = {
      "auth.methods": "scram,plain",
      "auth.first_admin_file": cluster.write("first-admin", `admin:${PASSWORD}`),
    };
    for (const [id, broker] of cluster.brokers) {
      broker.settings = {
        broker_id: id,
        data_dir: join(cluster.folder, `${id}`),
        rack: `zone-${"abc"[(id - 1) % 3]}`,
        "cluster.seeds": seeds,
        "server.client.address": `127.0.0.1:${broker.client}`,
        "server.peer.address": `127.0.0.1:${broker.peer}`,
        "server.web.address": `127.0.0.1:${broker.web}`,
        "server.http.address": "127.0.0.1:0",
        "audit.file": join(cluster.folder, `audit-${id}`),
        ...(logins && auth),
        ...settings(id, cluster),
      };
    }
    const booting = Promise.all([...cluster.brokers.keys()].map((id) => cluster.boot(id)));
    await booting.catch((error) => cluster.stop().then(() => Promise.reject(error)));
    return cluster;
  }

  write(name, text) {
    writeFileSync(join(this.folder, name), text, { mode: 0o600 });
    return join(this.folder, name);
  }

  spawn(program, words, options) {
    const env = { ...process.env, HIGHWATER_PROFILE: "", ...options?.env };
    const child = spawn(join(process.env.BINARIES, program), words, { ...options, env });
    this.children.add(child);
    child.once("exit", () => this.children.delete(child));
    return child;
  }

  async boot(id) {
    const broker = this.brokers.get(id);
    const words = Object.entries(broker.settings).map(([key, value]) => `--set=${key}=${value}`);
    const log = join(this.folder, `log-${id}`);
    broker.process = this.spawn("highwater-broker", words, {
      stdio: ["ignore", "pipe", openSync(log, "a")],
    });
    await Promise.race([once(broker.process.stdout, "data"), once(broker.process, "exit")]);
    assert.equal(broker.process.exitCode, null, readFileSync(log, "utf8"));
  }

  async kill(id, signal = "SIGKILL") {
    const { process } = this.brokers.get(id);
    process.kill(signal);
    return (await once(process, "exit"))[0];
  }

  killAll() {
    for (const child of this.children) child.kill("SIGKILL");
  }

  async stop() {
    const ending = [...this.children].map((child) => once(child, "exit"));
    this.killAll();
    await Promise.all(ending);
    process.off("exit", this.atExit);
    rmSync(this.folder, { recursive: true });
  }

  get addresses() {
    return [...this.brokers.values()].map((it) => `127.0.0.1:${it.client}`).join();
  }

  url(path, id = 1) {
    return `http://127.0.0.1:${this.brokers.get(id).web}${path}`;
  }

  /** Starts `highwater` as the administrator. */
  begin(words, options) {
    const login = this.logins ? ["--user", "admin", "--password-file", this.passwordFile] : [];
    return this.spawn("highwater", ["--brokers", this.addresses, ...login, ...words], options);
  }

  /** What `highwater` prints. */
  async cli(line, input = "") {
    const child = this.begin(Array.isArray(line) ? line : line.split(" "));
    child.stdin.end(input);
    const read = async (stream) => Buffer.concat(await stream.toArray()).toString();
    const [output, errors, [status]] = await Promise.all([
      read(child.stdout),
      read(child.stderr),
      once(child, "exit"),
    ]);
    assert.equal(status, 0, `${line}: ${errors}`);
    return output;
  }

  /** Runs an example of the streams library, in a cluster without logins. */
  example(name, ...words) {
    return this.spawn(`examples/${name}`, words, {
      stdio: "ignore",
      env: { HIGHWATER_BROKERS: this.addresses },
    });
  }

  /** Sends a request to the schema registry, such as `GET /subjects`. */
  async registry(request, options) {
    const answer = await this.fetch(request, { ...options, root: "" });
    const text = await answer.text();
    const isJson = !/\/schema$/.test(request) || !answer.ok;
    return {
      status: answer.status,
      headers: answer.headers,
      text,
      json: isJson && JSON.parse(text),
    };
  }

  /** Sends `request`, such as `GET /topics`. */
  fetch(request, options = {}) {
    const {
      body,
      at = 1,
      user = this.logins && "admin",
      headers,
      signal,
      root = "/api/v1",
    } = options;
    const [method, path] = request.split(" ");
    const isRaw = typeof body === "string" || body instanceof Uint8Array;
    return fetch(this.url(root + path, at), {
      method,
      signal,
      body: isRaw ? body : JSON.stringify(body),
      headers: { ...(user && { authorization: basic(user) }), ...headers },
    });
  }

  /** Sends `request` to the first broker from another address of this machine. */
  async askFrom(localAddress, request, authorization, body) {
    const [method, path] = request.split(" ");
    const options = { method, localAddress, agent: false, headers: { authorization } };
    const sent = send(this.url(`/api/v1${path}`), options).end(body);
    const [answer] = await once(sent, "response");
    return { status: answer.statusCode, json: JSON.parse(Buffer.concat(await answer.toArray())) };
  }

  /** As `fetch`, for an answer that must fit the OpenAPI file. */
  async ask(request, options) {
    const answer = await this.fetch(request, options);
    const [text, { status, headers }] = [await answer.text(), answer];
    const json = text === "" ? undefined : JSON.parse(text);
    const [method, path] = request.split(/[ ?]/);
    const fits = (known) => new RegExp(`^${known.replaceAll(/{\w+}/g, "[^/]+")}$`).test(path);
    const known = Object.keys(OPENAPI.paths).find(fits) ?? "";
    const operation = `paths/${encodeURIComponent(known.replaceAll("/", "~1"))}/${method.toLowerCase()}`;
    const place = answer.ok
      ? `${operation}/responses/200/content/application~1json/schema`
      : "components/schemas/Error";
    assert.ok(
      status === 204 || ajv.validate(`api#/${place}`, json),
      `${request}: ${ajv.errorsText()}: ${text}`,
    );
    return {
      status,
      headers,
      text,
      json,
      notes: JSON.parse(headers.get("highwater-notes") ?? "[]"),
    };
  }

  /** The JSON of a request that must succeed. */
  async api(request, options) {
    const { status, text, json } = await this.ask(request, options);
    assert.ok(status < 300, `${request}: ${status} ${text}`);
    return json;
  }

  /** Creates a topic that every broker holds. */
  create(topic, partitions = 3, more = {}) {
    return this.api("POST /topics", {
      body: { topic, partitions, replicas: this.brokers.size, ...more },
    });
  }

  /** Begins a tail. `next()` gives its next event, or nothing at its end. */
  async tail(path, options) {
    const control = new AbortController();
    const answer = await this.fetch(`GET ${path}`, { ...options, signal: control.signal });
    assert.equal(answer.status, 200);
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    const next = async () => {
      while (!text.includes("\n\n")) {
        const piece = await reader.read().catch(() => ({ done: true }));
        if (piece.done) return undefined;
        text += piece.value;
      }
      const lines = text.slice(0, text.indexOf("\n\n")).split("\n");
      text = text.slice(text.indexOf("\n\n") + 2);
      const { event, id, data } = Object.fromEntries(lines.map((line) => line.split(/: (.*)/s)));
      return data ? { event, id, data: JSON.parse(data) } : next();
    };
    const begin = await next();
    assert.equal(begin.event, "begin");
    return { next, id: begin.id, close: () => control.abort() };
  }
}
