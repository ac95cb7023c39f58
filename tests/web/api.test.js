// The HTTP API at three brokers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Cluster, until } from "./cluster.js";

let cluster;
before(async () => {
  cluster = await Cluster.start();
});
after(() => cluster.stop());

const range = (count) => [...Array(count).keys()];
const produce = (topic, body, query = "") =>
  cluster.api(`POST /topics/${topic}/records${query}`, { body });
const values = (records) => records.map((it) => it.value);
const printed = async (line) => JSON.parse(await cluster.cli(`${line} --format json`));

/** Repeats a read until every partition has answered in time. */
const wholePage = (request, options) =>
  until("a page of all partitions", async () => {
    const page = await cluster.api(request, options);
    return page.unavailable.length === 0 && page;
  });

/** Follows the cursor to the end. */
async function readAll(topic, query) {
  const records = [];
  for (let page = { cursor: "" }; !page.is_complete; records.push(...page.records)) {
    page = await cluster.api(
      `GET /topics/${topic}/records?${query}${page.cursor && `&cursor=${page.cursor}`}`,
    );
  }
  return records;
}

test("records come back as `consume` prints them, through any broker", async () => {
  await cluster.create("forms");
  const body =
    '\ufeff{"key":"a","value":{"n":18446744073709551615}}\r\n{"key":"b","value":null,"headers":{"h":"1"}}\r\n' +
    '{"key":"c","value":{"base64":"/wA="},"timestamp":"2026-01-01T00:00:00Z"}';
  const { records: stored } = await produce("forms", body);
  assert.equal(stored.length, 3);
  const lines = (await cluster.cli("consume forms -e --format json")).trim().split("\n");
  assert.match(lines.join(), /18446744073709551615/);
  for (const at of [1, 2, 3]) {
    const { text, json } = await cluster.ask("GET /topics/forms/records", { at });
    for (const line of lines) assert.ok(text.includes(line), `${line} is not in ${text}`);
    const places = json.records.map(({ partition, offset }) => ({ partition, offset }));
    assert.deepEqual(new Set(places), new Set(stored));
  }
  await produce("forms", "one\ntwo\n", "?format=text&key=k");
  await produce("forms", [{ id: "k", n: 3 }], "?key_field=id");
  assert.deepEqual(values(await readAll("forms", "key=k")), ["one", "two", '{"id":"k","n":3}']);
});

test("a malformed body stores nothing, and a refused record is named", async () => {
  await cluster.create("refusals", 1, { config: { "max.message.bytes": 4096 } });
  const good = '{"value":"good"}\n'.repeat(20_000);
  for (const [body, query, status] of [
    [`${good}{"value":`, "", 400],
    [`${good}hello`, "", 400],
    [Buffer.from('{"value":"\xff"}', "latin1"), "", 400],
    ['[{"value":"a"},{"value":"b","partition":1}]', "?keep_partitions=true", 404],
    [good, "?format=xml", 400],
    [good, "?partition=0", 400],
  ]) {
    const answer = await cluster.ask(`POST /topics/refusals/records${query}`, { body });
    assert.deepEqual([answer.status, answer.json.no_effect], [status, true], answer.text);
  }
  assert.deepEqual(await readAll("refusals", ""), []);
  const body = [{ value: "a" }, { value: "x".repeat(9000) }, { value: "b" }];
  const { status, json } = await cluster.ask("POST /topics/refusals/records", { body });
  assert.deepEqual([status, json.reason, json.no_effect], [413, "MESSAGE_TOO_LARGE", false]);
  assert.deepEqual(
    json.done.records.map((it) => it.reason ?? it.offset),
    [0, "MESSAGE_TOO_LARGE", 1],
  );
  assert.equal((await cluster.ask("POST /topics/nowhere/records", { body })).status, 404);
});

test("an object that could be a value or a record is refused, until the request says", async () => {
  await cluster.create("readings", 1);
  const body = { topic: "sports", offset: 7, value: 3 };
  const { status, json } = await cluster.ask("POST /topics/readings/records", { body });
  assert.deepEqual([status, json.no_effect], [400, true]);
  assert.match(json.message, /\?objects=values.*\?objects=records/);
  const headers = { "content-type": "application/vnd.kafka.json.v2+json" };
  const envelope = { body: { records: [{ value: 1 }] }, headers };
  assert.equal((await cluster.ask("POST /topics/readings/records", envelope)).status, 415);
  await produce("readings", body, "?objects=values");
  await produce("readings", body, "?objects=records");
  assert.deepEqual(values(await readAll("readings", "")), [JSON.stringify(body), "3"]);
});

const sendOnce = (topic, key, body, at) =>
  cluster.ask(`POST /topics/${topic}/records`, { body, at, headers: { "idempotency-key": key } });

test("a request with an Idempotency-Key is stored once, at any broker and all at once", async () => {
  await cluster.create("once");
  const body = range(30).map((n) => ({ key: n % 3 ? `${n}` : null, value: `${n}` }));
  const answers = await Promise.all(
    [1, 2, 3, 1, 2, 3].map((at) => sendOnce("once", "a", body, at)),
  );
  answers.push(await sendOnce("once", '"a"', body, 2));
  for (const { status, json } of answers) assert.deepEqual([status, json], [200, answers[0].json]);
  const stored = await readAll("once", "");
  assert.equal(stored.length, 30);
  for (const { partition, offset, value } of stored) {
    assert.deepEqual(answers[0].json.records[value], { partition, offset });
  }

  for (const value of ["b", "c", "d", "e"]) {
    const { status, json } = await sendOnce("once", "a", { value }, 3);
    assert.deepEqual([status, json.no_effect], [422, true]);
  }
  assert.equal((await sendOnce("once", "k".repeat(256), body)).status, 400);
  assert.equal((await sendOnce("once", "b", body)).status, 200);
  assert.equal((await readAll("once", "")).length, 60);
});

test("a request that was stored in part is completed when it is repeated", async () => {
  await cluster.create("partly", 1, { config: { "max.message.bytes": 4096 } });
  const body = range(40).map((n) => ({ value: `${n}`.padEnd(n === 25 ? 9000 : 500) }));
  const { status, json } = await sendOnce("partly", "a", body, 1);
  assert.deepEqual([status, json.no_effect], [413, false]);
  assert.equal((await readAll("partly", "")).length, 25);
  await cluster.cli("topic alter partly -c max.message.bytes=1MiB");
  await until("the new limit", async () => (await sendOnce("partly", "a", body, 2)).status === 200);
  assert.deepEqual(values(await readAll("partly", "")), values(body));
});

test("a compacted topic with records gets more partitions only by force", async () => {
  await cluster.create("rows", 1, { compact: true });
  await produce("rows", { key: "k", value: "v" });
  const add = (body) => cluster.ask("POST /topics/rows/partitions", { body });
  assert.equal((await add({ partitions: 2 })).json.reason, "POLICY_VIOLATION");
  assert.equal((await add({ partitions: 2, force: true })).json.to, 2);
});

test("a refused record fails no other request", async () => {
  await cluster.create("keyed", 1, { compact: true });
  const send = (n) =>
    cluster.ask("POST /topics/keyed/records", { body: { key: n % 5 ? `${n}` : null, value: "v" } });
  const answers = await Promise.all(range(100).map(send));
  assert.deepEqual(
    answers.map((it) => it.status),
    range(100).map((n) => (n % 5 ? 200 : 400)),
  );
  assert.equal((await readAll("keyed", "")).length, 80);
});

test("keys go to new partitions at once, as through every broker", async () => {
  await cluster.create("grown", 1);
  await cluster.api("GET /topics/grown/records");
  await cluster.api("POST /topics/grown/partitions", { body: { partitions: 4 } });
  const body = [..."abcdef"].map((key) => ({ key, value: "" }));
  const { records } = await produce("grown", body);
  assert.deepEqual(
    records.map((it) => it.partition),
    [0, 0, 2, 1, 2, 3],
  );
});

test("pages hold each record once, in the order of time, in both directions", async () => {
  await cluster.create("pages", 5);
  const at = (n) => ({ key: `k${n % 7 ? n % 11 : 0}`, value: `${n}`, timestamp: 1e12 + n });
  await produce("pages", range(3000).map(at));
  const all = range(3000).map(String);
  for (const limit of [97, 1000]) {
    assert.deepEqual(values(await readAll("pages", `limit=${limit}`)), all);
    assert.deepEqual(
      values(await readAll("pages", `limit=${limit}&backward=true`)),
      all.toReversed(),
    );
  }
  const from = `from=@${1e12 + 2990}`;
  assert.deepEqual(values(await readAll("pages", from)), all.slice(2990));
  const before = await cluster.api(`GET /topics/pages/records?${from}&backward=true&limit=2`);
  assert.deepEqual(values(before.records), ["2989", "2988"]);
  const last = await cluster.api("GET /topics/pages/records?key=k3&backward=true&limit=1");
  assert.deepEqual(values(last.records), [`${range(3000).findLast((n) => at(n).key === "k3")}`]);

  const buckets = await cluster.api("GET /topics/pages/histogram");
  assert.deepEqual(
    buckets.map((it) => it.offsets),
    Array(60).fill(50),
  );
  const sample = await cluster.api("GET /topics/pages/keys");
  const zeros = range(3000).filter((n) => at(n).key === "k0").length;
  assert.deepEqual(
    [sample.sampled_records, sample.distinct_keys, sample.is_complete],
    [3000, 11, true],
  );
  assert.deepEqual([sample.keys[0].key, sample.keys[0].records], ["k0", zeros]);
});

test("large records end a page early, and none is lost", async () => {
  await cluster.create("large", 2);
  for (const part of range(3)) {
    await produce(
      "large",
      range(10).map((n) => ({ key: `${10 * part + n}`, value: "x".repeat(700_000) })),
    );
  }
  for (const backward of [false, true]) {
    const first = await cluster.ask(`GET /topics/large/records?backward=${backward}`);
    assert.ok(first.text.length < 5 << 20 && !first.json.is_complete);
    const keys = (await readAll("large", `backward=${backward}`)).map((it) => Number(it.key));
    assert.deepEqual(
      keys.sort((a, b) => a - b),
      range(30),
    );
  }
});

test("a search looks at keys, values, headers and fields", async () => {
  await cluster.create("search");
  await produce(
    "search",
    range(5000).map((n) => ({ key: `k${n}`, value: { n } })),
  );
  const value = '{"user": {"ids": [1, 9007199254740993], "name": "Zoë"}}';
  await produce("search", { key: "needle", value, headers: { trace: "abc:d" } });
  for (const [query, found] of [
    ["key=needle", 1],
    ["key=need", 0],
    ["contains=need", 1],
    ["contains=Zo%C3%AB&backward=true", 1],
    ["contains=abc", 1],
    ["header=trace", 1],
    ["header=trace:abc:d", 1],
    ["header=trace:abc", 0],
    ["field=user.ids.1=9007199254740993", 1],
    ["field=user.ids.1=9007199254740992", 0],
    ["field=n=4999", 1],
    ["field=n=4999.0", 1],
    ["field=n=4999&key=needle", 0],
  ]) {
    assert.equal((await readAll("search", query)).length, found, query);
  }
});

test("a search refuses or reports what it cannot judge", async () => {
  await cluster.create("flights", 1);
  const fields = [{ name: "carrier", type: "string" }];
  const schema = JSON.stringify({ type: "record", name: "Flight", fields });
  await cluster.cli("schema add flights-value -", schema);
  await produce("flights", { carrier: "UA" }, "?schema=flights-value");
  const search = (query) => cluster.ask(`GET /topics/flights/records?${query}`);
  for (const test of ["delay>=15", "delay<=15", "delay!=15", "delay==15", "delay>15", "a = 1"]) {
    assert.equal((await search(`field=${encodeURIComponent(test)}`)).status, 400, test);
  }
  const { json } = await search("field=carrier=UA");
  assert.deepEqual([values(json.records), json.notes], [['{"carrier":"UA"}'], []]);
  const notes = async (query) => (await search(query)).json.notes.join();
  assert.match(await notes("field=carrier=UA&decode=false"), /add decode=true/);
  assert.match(await notes("contains=carrier"), /add decode=true/);
  assert.match(await notes("field=carier=UA"), /no scanned record has the field `carier`/);
  await produce("flights", "plain", "?format=text");
  assert.match(await notes("field=carrier=UA"), /not JSON/);
  await produce("flights", { delay: 15, crew: ["ada"] });
  assert.match(await notes("field=delay=%3E10"), /only tests for equality/);
  assert.match(await notes("field=crew=ada"), /an object or an array/);
});

const where = (condition) => `where=${encodeURIComponent(condition)}`;
const numbers = (records) => records.map((it) => Number(it.key));
const START_MS = 1_700_000_000_000;

/** A record whose key, field `n` and timestamp all count up. */
const numbered = (n) => ({
  key: `${n}`,
  value: { n, to: { city: n % 3 ? "Oslo" : "Zürich" } },
  timestamp: START_MS + n,
});

test("`where` selects the records of pages, in both directions", async () => {
  await cluster.create("conditions");
  await produce("conditions", range(600).map(numbered));
  const query = where("to.city = 'Zürich' AND n NOT BETWEEN 100 AND 499");
  const matches = range(600).filter((n) => n % 3 === 0 && (n < 100 || n > 499));
  // A partition that answers late has its records on a later page.
  const sorted = async (query) => numbers(await readAll("conditions", query)).sort((a, b) => a - b);
  assert.deepEqual(await sorted(`${query}&limit=7`), matches);
  assert.deepEqual(await sorted(`${query}&limit=7&backward=true`), matches);
  assert.deepEqual(await sorted(`${query}&key=3`), [3]);
  assert.deepEqual(await sorted(`${query}&key=4`), []);
  const newest = await wholePage(`GET /topics/conditions/records?${query}&backward=true&limit=2`);
  assert.deepEqual(numbers(newest.records), [597, 594]);
  const misspelled = await wholePage(`GET /topics/conditions/records?${where("to.ctiy = 'Oslo'")}`);
  assert.deepEqual(misspelled.records, []);
  assert.deepEqual(misspelled.notes, ["no scanned record has the field `to.ctiy`"]);
  await cluster.api("DELETE /topics/conditions");
});

test("`where` selects the records of a tail, which tells what it cannot judge", async (t) => {
  await cluster.create("watched", 1);
  const tail = await cluster.tail(`/topics/watched/tail?${where("n IN (2, 5, 9)")}`);
  t.after(() => tail.close());
  await produce("watched", [...range(6).map(numbered), { value: "plain" }, numbered(9)]);
  assert.equal((await tail.next()).data.key, "2");
  assert.equal((await tail.next()).data.key, "5");
  const note = await tail.next();
  assert.equal(note.event, "note");
  assert.match(note.data.message, /not JSON/);
  assert.equal((await tail.next()).data.key, "9");
  await cluster.api("DELETE /topics/watched");
});

test("`where` decodes Avro, unless the request forbids it", async () => {
  await cluster.create("bookings", 1);
  const fields = [{ name: "id", type: "long" }];
  const schema = JSON.stringify({ type: "record", name: "Booking", fields });
  await cluster.cli("schema add bookings-value -", schema);
  const bookings = ['{"id":9007199254740992}', '{"id":9007199254740993}'];
  await produce("bookings", bookings.join("\n"), "?schema=bookings-value");
  const query = where("id = 9007199254740993");
  assert.deepEqual(values(await readAll("bookings", query)), [bookings[1]]);
  const undecoded = await wholePage(`GET /topics/bookings/records?${query}&decode=false`);
  assert.deepEqual(undecoded.records, []);
  assert.match(undecoded.notes.join(), /add decode=true/);
  await cluster.api("DELETE /topics/bookings");
});

test("a wrong `where` is refused with its position", async () => {
  await cluster.create("unasked", 1);
  for (const [condition, position] of [
    ["delay >", 8],
    ["city = '東京' AND delay + 1 > 2", 23],
    [`${"(".repeat(33)}a${")".repeat(33)}`, 34],
    [`a = '${"x".repeat(4096)}'`, 4097],
  ]) {
    for (const path of ["records", "tail"]) {
      const { status, json } = await cluster.ask(`GET /topics/unasked/${path}?${where(condition)}`);
      assert.equal(status, 400);
      assert.match(json.message, new RegExp(`\`where\` is invalid at character ${position}:`));
    }
  }
  await cluster.api("DELETE /topics/unasked");
});

test("`until` ends the pages at an offset, in both directions", async () => {
  await cluster.create("bounded", 1);
  await produce("bounded", range(20).map(numbered));
  for (const [query, expected] of [
    ["until=3", [0, 1, 2]],
    ["from=4&until=9", [4, 5, 6, 7, 8]],
    ["from=4&until=9&where=n>6", [7, 8]],
    ["from=17&until=1000", [17, 18, 19]],
    ["from=9&until=4", []],
    ["backward=true&until=17", [19, 18, 17]],
    ["backward=true&from=9&until=4", [8, 7, 6, 5, 4]],
    ["backward=true&from=4&until=9", []],
  ]) {
    assert.deepEqual(numbers(await readAll("bounded", `${query}&limit=2`)), expected, query);
  }
  assert.equal((await cluster.ask("GET /topics/bounded/records?until=soon")).status, 400);
  await cluster.api("DELETE /topics/bounded");
});

test("`until` ends each partition at a time, also if more was read ahead", async () => {
  await cluster.create("timed");
  await produce("timed", range(600).map(numbered));
  const [early, late] = [`@${START_MS + 100}`, `@${START_MS + 350}`];
  const sorted = (records) => numbers(records).sort((a, b) => a - b);
  for (const query of [
    `from=${early}&until=${late}`,
    `backward=true&from=${late}&until=${early}`,
  ]) {
    const records = await readAll("timed", `${query}&limit=40`);
    assert.deepEqual(sorted(records), range(350).slice(100), query);
  }
  const first = await wholePage("GET /topics/timed/records?limit=10");
  const rest = await wholePage(
    `GET /topics/timed/records?cursor=${first.cursor}&until=@${START_MS + 15}`,
  );
  assert.deepEqual(sorted([...first.records, ...rest.records]), range(15));
  await cluster.api("DELETE /topics/timed");
});

test("a cursor tells of deleted records, and fits no other topic", async () => {
  await cluster.create("trimmed", 1);
  await produce(
    "trimmed",
    range(10).map((n) => ({ value: `${n}` })),
  );
  const { cursor } = await cluster.api("GET /topics/trimmed/records?limit=2");
  await cluster.api("POST /topics/trimmed/trim", { body: { before: 8 } });
  const { json, notes } = await cluster.ask(`GET /topics/trimmed/records?cursor=${cursor}`);
  assert.deepEqual(
    [values(json.records), notes],
    [["8", "9"], ["partition 0: offsets 2 to 7 are deleted"]],
  );
  const tail = await cluster.tail("/topics/trimmed/tail", { headers: { "last-event-id": cursor } });
  assert.deepEqual((await tail.next()).data, {
    partition: 0,
    from: 2,
    to: 8,
    reason: "OFFSET_OUT_OF_RANGE",
  });
  assert.deepEqual([(await tail.next()).data.value, (await tail.next()).data.value], ["8", "9"]);
  await cluster.api("DELETE /topics/trimmed");
  assert.equal((await tail.next()).event, "failure");
  await cluster.create("trimmed", 1);
  assert.equal(
    (await cluster.ask(`GET /topics/trimmed/records?cursor=${cursor}`)).json.reason,
    "UNKNOWN_TOPIC_ID",
  );
});

test("records that were read ahead are those of a fresh read", async () => {
  await cluster.create("paged", 3);
  const count = 3000;
  await produce(
    "paged",
    range(count).map((n) => ({ key: `${n}`, value: `${n}`, timestamp: 1_700_000_000_000 + n })),
  );
  const page = (cursor, at) =>
    wholePage(`GET /topics/paged/records?limit=50${cursor && `&cursor=${cursor}`}`, { at });
  const received = [];
  let cursor = "";
  let hasUsedReadAhead = false;
  while (received.length < count) {
    const next = await page(cursor, 1);
    // Another broker has kept nothing for this cursor, and neither has the first one by now.
    if (received.length % 1000 === 500) {
      for (const at of [1, 2]) assert.deepEqual((await page(cursor, at)).records, next.records);
    }
    assert.notEqual(next.records.length, 0);
    received.push(...values(next.records));
    cursor = next.cursor;
    hasUsedReadAhead ||= next.scanned_records === 0;
  }
  assert.deepEqual(received, range(count).map(String));
  assert.ok(hasUsedReadAhead, "every page scanned records");
  await produce("paged", [{ value: "later" }]);
  assert.deepEqual(values((await page(cursor, 1)).records), ["later"]);
  await cluster.api("DELETE /topics/paged");
});

test("a record that arrives between two pages is merged by its timestamp", async () => {
  await cluster.create("merged", 2);
  const send = (partition, timestamp, count) => {
    const records = range(count).map(() => ({ partition, timestamp, value: `${timestamp}` }));
    return produce("merged", records, "?keep_partitions=true");
  };
  const time = 1_700_000_000_000;
  await send(0, time, 1);
  await send(1, time, 10);
  const { cursor } = await wholePage("GET /topics/merged/records?limit=2");
  await send(0, time - 1000, 1);
  const { records } = await wholePage(`GET /topics/merged/records?limit=2&cursor=${cursor}`);
  assert.deepEqual(values(records), [`${time - 1000}`, `${time}`]);
  await cluster.api("DELETE /topics/merged");
});

test("many topics are described as each is alone", async () => {
  const names = range(4).map((n) => `many-${n}`);
  for (const [number, name] of names.entries()) {
    await cluster.create(name, 3);
    await produce(
      name,
      range(10 + number).map((n) => ({ key: `${n}`, value: "v" })),
    );
  }
  // The leaders, the replicas in sync and the sizes may change between two commands.
  const steady = ({ topic, topic_id, records, configs, partitions }) => {
    const ends = partitions.map((it) => it.high_watermark);
    return { topic, topic_id, records, configs, ends };
  };
  const together = (await printed(`topic describe ${names.join(" ")}`)).map(steady);
  assert.deepEqual(
    together.map((it) => it.records),
    [10, 11, 12, 13],
  );
  for (const [number, name] of names.entries()) {
    assert.deepEqual([together[number]], (await printed(`topic describe ${name}`)).map(steady));
    await cluster.api(`DELETE /topics/${name}`);
  }
});

test("a forward cursor misses no record of a partition that is added", async () => {
  await cluster.create("growing", 1);
  const { cursor } = await cluster.api("GET /topics/growing/records?from=end");
  await cluster.api("POST /topics/growing/partitions", { body: { partitions: 2 } });
  await cluster.cli("produce growing -p 1", "new\n");
  const { records } = await cluster.api(`GET /topics/growing/records?from=end&cursor=${cursor}`);
  assert.deepEqual(values(records), ["new"]);
  await cluster.api("DELETE /topics/growing");
});

test("a broker that is stopped answers the requests that it has begun", async (t) => {
  const alone = await Cluster.start({ count: 1 });
  t.after(() => alone.stop());
  await alone.create("busy", 1);
  const statuses = [];
  const write = async () => {
    for (;;) {
      const sending = alone.fetch("POST /topics/busy/records", { body: { value: "v" } });
      const response = await sending.catch(() => null);
      if (!response) return;
      statuses.push(response.status);
      await response.text();
    }
  };
  const writers = range(8).map(write);
  await until("some responses", () => statuses.length > 50);
  assert.equal(await alone.kill(1, "SIGTERM"), 0);
  await Promise.all(writers);
  assert.deepEqual(new Set(statuses), new Set([200]));
  assert.doesNotMatch(readFileSync(join(alone.folder, "log-1"), "utf8"), /are cut off/);
});

test("an empty list does not stand for all", async () => {
  await cluster.create("spared", 1);
  await produce("spared", [{ value: "v" }]);
  await cluster.api("POST /groups/spared/seek", { body: { to: "start", topics: ["spared"] } });
  for (const [request, body] of [
    ["POST /topics/spared/trim", { before: "end", partitions: [] }],
    ["POST /groups/spared/seek", { to: "end", topics: [] }],
    ["DELETE /topics/spared", { topic_id: [] }],
  ]) {
    const { status, json } = await cluster.ask(request, { body });
    assert.deepEqual([status, /is empty/.test(json.message)], [400, true], request);
  }
  await cluster.api("DELETE /groups/spared");
  assert.equal((await cluster.api("DELETE /topics/spared")).records, 1);
});

test("a share group is founded, configured, described and deleted", async () => {
  await cluster.create("jobs", 1);
  await produce("jobs", [{ value: "a" }, { value: "b" }]);
  const body = { to: "start", topics: ["jobs"], queue: true };
  await cluster.api("POST /groups/workers/seek", { body });
  const config = { "queue.order": "key" };
  assert.deepEqual(await cluster.api("PATCH /groups/workers", { body: { config } }), [
    { group: "workers", config: "queue.order", from: "none", to: "key" },
  ]);
  const all = await cluster.api("GET /groups/workers/configs");
  const { kind, lag, queues, configs } = await cluster.api("GET /groups/workers");
  assert.deepEqual([kind, lag, queues[0].state.available], ["share", 2, 2]);
  assert.deepEqual(
    configs,
    all.filter((it) => it.name === "queue.order"),
  );
  assert.equal((await cluster.api("GET /groups/workers?no_configs=true")).configs, null);
  const [reader] = await cluster.api("GET /topics/jobs/readers");
  assert.deepEqual([reader.group, reader.queues], ["workers", 1]);
  assert.equal((await cluster.api("DELETE /groups/workers")).queues, 1);
  await cluster.api("DELETE /topics/jobs");
});

test("topics and groups are what the commands print", async () => {
  const dry = await cluster.create("orders", 2, { dry_run: true });
  assert.equal(dry.topic_id, null);
  await cluster.create("orders", 2, { config: { "retention.ms": "1h" } });
  assert.equal((await cluster.ask("POST /topics", { body: { topic: "orders" } })).status, 409);
  await cluster.api("POST /topics/orders/partitions", { body: { partitions: "+1" } });
  const changes = await cluster.api("PATCH /topics/orders", { body: { unset: ["retention.ms"] } });
  assert.deepEqual(changes, [
    { topic: "orders", config: "retention.ms", from: "3600000", to: null, records_lost: 0 },
  ]);
  const group = "--help/a b?ü";
  const path = `/groups/${encodeURIComponent(group)}`;
  await cluster.api(`POST ${path}/seek`, { body: { to: "start", topics: ["orders"] } });
  const isSame = async (request, line, pick = (it) => it) =>
    JSON.stringify(await cluster.api(request)) === JSON.stringify(pick(await printed(line)));
  await until("the same topic", () =>
    isSame("GET /topics/orders", "topic describe orders", (it) => it[0]),
  );
  assert.ok(await isSame("GET /topics", "topic list"));
  assert.ok(await isSame("GET /groups", "group list"));
  assert.ok(await isSame("GET /topics/orders/readers", "group list"));
  assert.equal((await cluster.api(`GET ${path}`)).group, group);
  const explained = await cluster.api(`GET ${path}/explain`);
  assert.equal(explained.length, 3);
  assert.deepEqual([explained[0].group, explained[0].cause], [group, "no_member"]);

  await cluster.create("orders-2");
  const page = await cluster.ask("GET /topics?search=ORD&offset=1&limit=5");
  assert.deepEqual(
    [page.json.map((it) => it.topic), page.headers.get("highwater-total")],
    [["orders-2"], "2"],
  );
  assert.equal(
    (await cluster.ask(`DELETE /topics/orders?topic_id=${page.json[0].topic_id}`)).status,
    404,
  );
  for (const doomed of [path, "/topics/orders"]) {
    await cluster.api(`DELETE ${doomed}?dry_run=true`);
    await cluster.api(`DELETE ${doomed}`);
    assert.equal((await cluster.ask(`GET ${doomed}`)).status, 404);
  }
  const wrong = await cluster.ask("PUT /topics");
  assert.deepEqual([wrong.status, wrong.headers.get("allow")], [405, "GET, POST"]);
});

test("an app and its transactions are described", async () => {
  for (const word of ["--feed", "--to-end"]) await once(cluster.example("iot", word), "exit");
  const [{ app }] = await cluster.api("GET /apps");
  assert.deepEqual(await cluster.api(`GET /apps/${app}`), await printed(`app describe ${app}`));
  assert.deepEqual(await cluster.api(`GET /apps/${app}/late`), await printed(`app late ${app}`));
  const [{ owner }] = await cluster.api("GET /transactions?all=true");
  assert.equal((await cluster.api(`GET /transactions/${encodeURIComponent(owner)}`)).owner, owner);
});

test("a tail misses and repeats nothing when a leader is killed, and when its own broker is", async () => {
  await cluster.create("tailed");
  const tail = await cluster.tail("/topics/tailed/tail");
  const send = async (round, at) => {
    const body = range(100).map((n) => ({ key: `${n}`, value: `${100 * round + n}` }));
    await cluster.api("POST /topics/tailed/records", { body, at });
  };
  const seen = [];
  const take = async (from, count) => {
    for (const _ of range(count)) seen.push(await from.next());
  };
  await send(0, 2);
  const { partitions } = await cluster.api("GET /topics/tailed");
  const victim = partitions.find((it) => it.leader !== 1).leader;
  await cluster.kill(victim);
  await send(1, 1);
  await take(tail, 150);
  await cluster.boot(victim);
  await cluster.kill(1);
  await send(2, 3);
  const resumed = await cluster.tail("/topics/tailed/tail", {
    at: 2,
    headers: { "last-event-id": seen.at(-1).id },
  });
  await take(resumed, 150);
  assert.deepEqual(
    seen.map((it) => Number(it.data.value)).sort((a, b) => a - b),
    range(300),
  );
  await cluster.boot(1);
  assert.equal(await cluster.kill(2, "SIGTERM"), 0);
  assert.equal(await resumed.next(), undefined);
  await cluster.boot(2);
});

test("a compressed body is refused", async () => {
  await cluster.create("packed", 1);
  const request = { body: "bytes", headers: { "content-encoding": "GZip" } };
  assert.equal((await cluster.ask("POST /topics/packed/records?format=text", request)).status, 415);
});

test("a lower retention does not pass for harmless while a partition is down", async () => {
  await cluster.create("partial", 3, { replicas: 1 });
  await cluster.kill(3);
  const body = { config: { "retention.ms": "7" }, dry_run: true };
  const [change] = await until("a controller", async () => {
    const { status, json } = await cluster.ask("PATCH /topics/partial", { body });
    return status === 200 && json;
  });
  await cluster.boot(3);
  assert.equal(change.may_lose_more, true);
});

test("without a majority, what is known is shown, and what is missing is said", async () => {
  await cluster.create("single", 3, { replicas: 1 });
  await produce(
    "single",
    range(30).map((n) => ({ key: `${n}`, value: `${n}` })),
  );
  const { partitions } = await cluster.api("GET /topics/single");
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  await until(
    "the finding",
    async () => (await cluster.api("GET /cluster/health")).health === "critical",
  );
  const listed = await cluster.ask("GET /topics?search=single");
  assert.equal(listed.json.length, 1);
  assert.match(listed.notes.join(), /out of date/);
  const page = await cluster.api("GET /topics/single/records");
  const lost = partitions.filter((it) => it.leader !== 1).map((it) => it.partition);
  assert.deepEqual([page.unavailable, page.is_complete], [lost, false]);
  assert.equal((await cluster.ask("GET /topics/single/records?from=end")).status, 503);
  await Promise.all([cluster.boot(2), cluster.boot(3)]);
  let [records, cursor] = [page.records, page.cursor];
  await until("the other partitions", async () => {
    const next = await cluster.api(`GET /topics/single/records?cursor=${cursor}`);
    [records, cursor] = [[...records, ...next.records], next.cursor];
    return next.is_complete;
  });
  assert.equal(new Set(values(records)).size, 30);
  assert.equal(records.length, 30);
});
