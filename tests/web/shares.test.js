// What one user can take of a web listener, and what is left for the others.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { basic, Cluster, until } from "./cluster.js";

const MIB = 1 << 20;
/** Six bytes as JSON. */
const CONTROL = "\u0001";

let cluster;
before(async () => {
  // The listener has 20 MiB, and one user 17.5.
  const settings = () => ({
    "requests.memory_bytes": 40 * MIB,
    "requests.max_produce_bytes": 8 * MIB,
    "fetch.max_bytes": 8 * MIB,
    "fetch.max_decompressed_bytes": 8 * MIB,
    "server.web.max_tails": 4,
    "server.web.stall_timeout_ms": 600_000,
  });
  cluster = await Cluster.start({ count: 2, logins: true, settings });
  await cluster.cli(`user create wild --new-password-file ${cluster.passwordFile}`);
  await cluster.cli(["grant", "wild", "all", "topic", "*"]);
  await cluster.create("t", 1);
});
after(() => cluster.stop());

/** Begins a request of `wild`, and neither ends it nor reads its answer. */
function begin(t, request, rest) {
  const socket = connect(cluster.brokers.get(1).web, "127.0.0.1").on("error", () => {});
  socket.write(`${request} HTTP/1.1\r\nauthorization: ${basic("wild")}\r\n${rest}`);
  t.after(() => socket.destroy());
  return socket;
}

const post = async (user, bytes) =>
  (await cluster.ask("POST /topics/t/records?format=text", { user, body: "x".repeat(bytes) }))
    .status;

/** Creates a topic with a record of each of these values. */
async function fill(topic, values) {
  await cluster.create(topic, 1, { config: { "max.message.bytes": 6 * MIB } });
  await cluster.cli(`produce ${topic}`, values.map((it) => `${it}\n`).join(""));
}

test("one user does not get all tails", async (t) => {
  for (const user of ["wild", "wild", "wild"]) {
    t.after((await cluster.tail("/topics/t/tail", { user })).close);
  }
  const fourth = await cluster.fetch("GET /topics/t/tail", { user: "wild" });
  await fourth.body.cancel();
  assert.equal(fourth.status, 429);
  (await cluster.tail("/topics/t/tail")).close();
});

test("one user does not get all memory", async (t) => {
  let refused = 0;
  const body = `content-length: ${2 * MIB}\r\n\r\n${"x".repeat(MIB)}`;
  for (let count = 0; count < 19; count += 1) {
    begin(t, "POST /api/v1/topics/t/records", body)
      .resume()
      .on("close", () => {
        refused += 1;
      });
  }
  await until("the end of the user's share", () => refused >= 2);
  await until("room for another user", async () => (await post("admin", MIB / 2)) === 200);
});

test("a tail pays for a record that waits to be read, and passes one that can never fit", async (t) => {
  await fill("large", [CONTROL.repeat(4 * MIB), "small", CONTROL.repeat(2.75 * MIB)]);
  await until("free memory", async () => (await post("wild", MIB / 2)) === 200);
  const tail = await cluster.tail("/topics/large/tail?from=start");
  t.after(tail.close);
  const { event, data } = await tail.next();
  assert.equal(event, "gap");
  assert.deepEqual(data, { partition: 0, from: 0, to: 1, reason: "MESSAGE_TOO_LARGE" });
  assert.equal((await tail.next()).data.value, "small");
  tail.close();

  const stalled = begin(t, "GET /api/v1/topics/large/tail?from=2", "\r\n");
  await once(stalled, "readable");
  await until("the tail's charge", async () => (await post("wild", MIB / 2)) === 429);
  stalled.destroy();
  await until("free memory", async () => (await post("wild", MIB / 2)) === 200);
});

test("pages miss no record of partitions that are too large to be kept side by side", async () => {
  await cluster.create("wide", 6);
  const value = `${CONTROL.repeat(MIB - 1000)}\n`;
  for (const at of [0, 1, 2, 3, 4, 5]) await cluster.cli(`produce wide -p ${at}`, value);
  for (const backward of [false, true]) {
    const found = [];
    for (let page; !page?.is_complete; ) {
      const cursor = page ? `&cursor=${page.cursor}` : "";
      page = await cluster.api(`GET /topics/wide/records?backward=${backward}${cursor}`);
      found.push(...page.records.map((it) => it.partition));
    }
    assert.deepEqual(found.sort(), [0, 1, 2, 3, 4, 5]);
  }
});

test("what an app has written takes bounded time and memory", { timeout: 120_000 }, async () => {
  const config = { owner: "app" };
  const write = async (topic, input, ...options) => {
    await cluster.cli(["produce", topic, "--override-owner", ...options], input);
  };
  for (const topic of ["app-plan", "app-dead"]) await cluster.create(topic, 1, { config });
  await write("app-dead", `${"x".repeat(100_000)}\n`);
  const stage = { name: "s", tasks: 2 ** 32 - 1, format: 1, inputs: [], steps: [], outputs: [] };
  await write("app-plan", JSON.stringify({ version: 1, stages: [stage], state: {} }), "-k", "plan");

  const { json, notes } = await cluster.ask("GET /apps/app/dead");
  assert.equal(json[0].value.length, 8192);
  assert.match(notes.join(), /long fields are cut/);
  assert.deepEqual((await cluster.api("GET /apps/app")).tasks, []);
  await write("app-plan", `[${"{},".repeat(100_000)}{}]`, "-k", "other");
  assert.equal((await cluster.ask("GET /apps/app")).json.reason, "LIMIT_EXCEEDED");
});

test("as many logins as are served at once can produce at another broker", async () => {
  await cluster.create("far", 2, { replicas: 1 });
  const { partitions } = await cluster.api("GET /topics/far");
  const { partition } = partitions.find((it) => it.leader === 2);
  const request = "POST /topics/far/records?keep_partitions=true";
  const body = JSON.stringify({ partition, value: "v" });
  for (let host = 1; host < 200; host += 1) {
    const { status } = await cluster.askFrom(`127.0.1.${host}`, request, basic("wild"), body);
    assert.equal(status, 200, `login ${host}`);
  }
});
