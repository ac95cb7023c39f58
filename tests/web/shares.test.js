// What one user can take of a web listener, and what is left for the others.

import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { basic, Cluster, freePort, until } from "./cluster.js";

const MIB = 1 << 20;
/** Six bytes as JSON. */
const CONTROL = "\u0001";

let cluster;
let metrics;
before(async () => {
  metrics = `127.0.0.1:${await freePort()}`;
  // The listener has 20 MiB, and one user 17.5.
  const settings = (id) => ({
    ...(id === 1 && { "server.http.address": metrics }),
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

/** Waits by the broker's metrics. A request would take memory, and get its rival refused. */
const untilHeld = (what, fits) =>
  until(what, async () => {
    const text = await (await fetch(`http://${metrics}/metrics`)).text();
    return fits(Number(text.match(/^highwater_request_memory_bytes\S* (\S+)/m)[1]) / MIB);
  });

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
    for (let page; !page?.is_complete;) {
      const cursor = page ? `&cursor=${page.cursor}` : "";
      page = await cluster.api(`GET /topics/wide/records?backward=${backward}${cursor}`);
      found.push(...page.records.map((it) => it.partition));
    }
    assert.deepEqual(found.sort(), [0, 1, 2, 3, 4, 5]);
  }
});

/** Creates a user who may read everything, at this rate. */
async function slowReader(user, rate) {
  await cluster.cli(`user create ${user} --new-password-file ${cluster.passwordFile}`);
  await cluster.cli(["grant", user, "read,describe-configs", "topic", "*"]);
  await cluster.cli(["grant", user, "describe", "group", "*"]);
  await cluster.cli(`quota set ${user} --consume ${rate}`);
}

test("pages get ahead under a quota that lets no window be read in time", async () => {
  await cluster.create("heavy", 1);
  for (let count = 0; count < 32; count += 1) {
    await cluster.api("POST /topics/heavy/records?format=text", { body: "x".repeat(MIB / 2) });
  }
  for (const backward of [true, false]) {
    const user = `slow-${backward}`;
    await slowReader(user, "256KiB/s");
    const request = `GET /topics/heavy/records?backward=${backward}&contains=y`;
    const page = await cluster.api(request, { user });
    assert.ok(page.offsets_left < 32, JSON.stringify(page));
  }
});

test("throttled users do not keep others from reading", async (t) => {
  const control = new AbortController();
  t.after(() => control.abort());
  // The commands for apps keep their turn for as long as a request may take.
  const config = { owner: "slow" };
  for (const topic of ["slow-plan", "slow-dead"]) await cluster.create(topic, 1, { config });
  const plan = JSON.stringify({ version: 1, stages: [], state: {}, padding: "x".repeat(MIB / 2) });
  await cluster.cli("produce slow-plan --override-owner -k plan", plan);
  const read = "GET /topics/slow-plan/records?limit=1";
  for (const user of ["slow-1", "slow-2"]) {
    await slowReader(user, "1KiB/s");
    await cluster.api(read, { user });
    for (const _ of [1, 2, 3]) {
      cluster.ask("GET /apps/slow/dead", { user, signal: control.signal }).catch(() => {});
    }
  }
  const isFull = async () => (await cluster.ask(read, { user: "slow-2" })).status === 429;
  await until("all turns to be taken", isFull);
  assert.equal((await cluster.api(read)).records.length, 1);
});

test("a tail pays for a batch that it has fetched ahead, or fetches it again", async (t) => {
  // As JSON the small records fill a connection, and as batches not the consumer's buffer.
  const [topic, count] = ["n".repeat(240), 30_000];
  await fill(topic, Array(count).fill("v"));
  await cluster.cli(`produce ${topic}`, `${"x".repeat(5.9 * MIB)}\n`);
  const path = `/topics/${topic}/tail?from=start`;
  // With memory for it, this is refused for its size.
  const isFree = async () => (await post("wild", 3.5 * MIB)) !== 429;
  await until("a tail's charge", async () => {
    await untilHeld("free memory", (mib) => mib < 0.5);
    const stalled = begin(t, `GET /api/v1${path}`, "\r\n");
    await untilHeld("the batch", (mib) => mib > 3.5 && mib < 5.9);
    // If the request comes before the charge, the tail gives way.
    return !(await isFree().finally(() => stalled.destroy()));
  });
  await untilHeld("free memory", (mib) => mib < 0.5);

  const body = `content-length: ${16 * MIB}\r\n\r\n${"x".repeat(15 * MIB)}`;
  const filling = begin(t, "POST /api/v1/topics/t/records", body);
  await untilHeld("the whole body", (mib) => mib >= 15);
  await until("full memory", async () => (await post("wild", 0.7 * MIB)) === 429);
  const tail = await cluster.tail(path, { user: "wild" });
  t.after(tail.close);
  await cluster.api(`GET /topics/${topic}/records?from=-1&contains=y`);
  filling.destroy();
  for (let offset = 0; offset <= count; offset += 1) {
    assert.equal((await tail.next()).data.offset, offset);
  }
  await until("the idle tail's memory", isFree);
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

test("one user does not get all logins", async (t) => {
  const settings = () => ({ "server.web.max_logins": 4 });
  const small = await Cluster.start({ count: 1, logins: true, settings });
  t.after(() => small.stop());
  await small.cli(`user create wild --new-password-file ${small.passwordFile}`);
  await small.cli("grant wild read topic t");
  await small.cli("topic create t");
  // A user has a login for each of its addresses, and a tail keeps that in use.
  const statuses = [];
  for (const host of [1, 2, 3, 4]) {
    const options = { localAddress: `127.0.1.${host}`, headers: { authorization: basic("wild") } };
    const [answer] = await once(get(small.url("/api/v1/topics/t/tail"), options), "response");
    answer.on("error", () => {});
    statuses.push(answer.statusCode);
  }
  assert.deepEqual(statuses, [200, 200, 200, 429]);
  await small.api("GET /whoami");
});

test("records for a partition that is down hold up no others of their login", async (t) => {
  const own = await Cluster.start();
  t.after(() => own.stop());
  await own.create("t", 3, { replicas: 1 });
  const { partitions } = await own.api("GET /topics/t");
  const produce = (leader, count) => {
    const { partition } = partitions.find((it) => it.leader === leader);
    return Array(count).fill({ partition, value: "x".repeat(MIB / 2) });
  };
  const send = (body) => own.ask("POST /topics/t/records?keep_partitions", { body });
  await own.kill(3);
  let isAnswered = false;
  const answered = () => {
    isAnswered = true;
  };
  send([...produce(3, 20), ...produce(1, 1)]).then(answered, answered);
  const [{ partition }] = produce(1, 1);
  const read = () => own.ask(`GET /topics/t/records?partitions=${partition}`);
  await until("the last record", async () => (await read()).json.records?.length);
  assert.equal((await send(produce(1, 1))).status, 200);
  assert.ok(!isAnswered);
});
