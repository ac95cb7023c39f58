// The schema registry's REST API, and schemas in the HTTP API, at three brokers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { Cluster, until } from "./cluster.js";

const SKIPS = "__highwater_skipped_ids";

const record = (name, ...fields) => JSON.stringify({ type: "record", name, fields });
const [ID, NOTE] = [
  { name: "id", type: "long" },
  { name: "note", type: "string", default: "" },
];

let cluster;
before(async () => {
  cluster = await Cluster.start();
});
after(() => cluster.stop());

/** The answer, or the code of the error. Each request goes to the next broker. */
let turn = 0;
async function ask(request, body, at = 1 + (turn++ % 3), of = cluster) {
  const { status, headers, json, text } = await of.registry(request, { body, at });
  assert.equal(headers.get("content-type"), "application/vnd.schemaregistry.v1+json");
  if (status === 200) return json === false ? text : json;
  assert.equal(`${json.error_code}`.slice(0, 3), `${status}`, text);
  assert.ok(json.message.length > 10);
  return json.error_code;
}

async function expect(rows) {
  for (const [request, expected, body] of rows) {
    assert.deepEqual(await ask(request, body), expected, request);
  }
}

test("an unused registry is empty, and asking it changes nothing", async () => {
  await expect([
    ["GET /subjects", []],
    ["GET /config", { compatibilityLevel: "BACKWARD" }],
    ["GET /mode/", { mode: "READWRITE" }],
    ["GET /schemas/types", ["AVRO", "JSON", "PROTOBUF"]],
    ["GET /schemas/ids/1", 40403],
    [
      "POST /compatibility/subjects/s/versions/latest",
      { is_compatible: true },
      { schema: '"int"' },
    ],
  ]);
  assert.deepEqual(await cluster.api("GET /topics"), []);
});

test("a subject lives through its versions, at any broker", async () => {
  const [first, second] = [record("Order", ID), record("Order", ID, NOTE)];
  const subject = "/subjects/shop%2Forder";
  const added = await ask(`POST ${subject}/versions?unknown=1`, { schema: first, more: 1, id: -1 });
  const { id, guid } = added;
  assert.deepEqual(added, { subject: "shop/order", version: 1, id, guid, schema: first });
  const needy = { schema: record("Order", ID, NOTE, { name: "needed", type: "int" }) };
  const { messages } = await ask(`POST /compatibility${subject}/versions?verbose=True`, needy);
  assert.match(messages[0], /version 1.*needed/);
  assert.equal((await ask(`POST ${subject}/versions`, { schema: second })).id, id + 1);
  await expect([
    [`POST ${subject}/versions`, 409, needy],
    [`POST ${subject}`, added, { schema: ` ${first}`, references: null, metadata: null }],
    [`POST ${subject}`, 40403, needy],
    [`GET ${subject}/versions`, [1, 2]],
    [`GET ${subject}/versions/1`, added],
    [`GET ${subject}/versions/-1/schema`, second],
    [`GET ${subject}/versions/3`, 40402],
    [`GET ${subject}/versions/0`, 42202],
    [`GET /schemas/guids/${guid}`, { id, guid, schema: first }],
    [`GET /schemas/ids/${id}/versions`, [{ subject: "shop/order", version: 1 }]],
    [`GET /schemas/ids/${id}/subjects`, ["shop/order"]],
    ["GET /schemas?subjectPrefix=shop&limit=1", [added]],
    ["GET /subjects?subjectPrefix=:*:sh", ["shop/order"]],
    ["GET /config/shop%2Forder", 40408],
    ["GET /config/shop%2Forder?defaultToGlobal=true", { compatibilityLevel: "BACKWARD" }],
    ["PUT /config/shop%2Forder", { compatibility: "FULL" }, { compatibility: "full" }],
    ["DELETE /config/shop%2Forder", { compatibilityLevel: "FULL" }],
    [`DELETE ${subject}/versions/latest`, 2],
    [`GET ${subject}/versions?deletedOnly=true`, [2]],
    [`DELETE ${subject}?permanent=true`, 40405],
    [`DELETE ${subject}`, [1]],
    ["GET /subjects", []],
    ["GET /subjects?deleted=true", ["shop/order"]],
    [`GET /schemas/ids/${id}/schema`, first],
    [`DELETE ${subject}?permanent=true`, [1, 2]],
    [`GET /schemas/ids/${id}/versions`, 40403],
  ]);
});

test("what cannot be kept or is too large is refused with its code", async () => {
  const ruleSet = { domainRules: [{ type: "ENCRYPT" }] };
  const nested = `${"message A {".repeat(20_000)}${"}".repeat(20_000)}`;
  await expect([
    ...[
      "",
      "[]",
      { schema: 1 },
      { schema: "{" },
      { schema: '"int"', ruleSet },
      { schema: '"int"', schemaType: "XML" },
      { schema: '"int"', metadata: [] },
      { schema: '"A"', references: [{ name: "A", subject: "nothing", version: 1 }] },
      { schema: nested, schemaType: "PROTOBUF" },
      { schema: '{"$ref":"file:///etc/hostname"}', schemaType: "JSON" },
    ].map((body) => ["POST /subjects/bad/versions", 42201, body]),
    ["POST /subjects/bad/versions", 42209, { schema: " ".repeat(1_100_000) }],
    ["POST /subjects/:.other:bad/versions", 42208, { schema: '"int"' }],
    ["POST /subjects/bad/versions", 42205, { schema: '"int"', id: 77 }],
    ["PUT /config", 42203, { compatibility: "SIDEWAYS" }],
    ["PUT /config", 42205, { defaultRuleSet: ruleSet }],
    ["PUT /mode", 42204, {}],
    ["GET /mode/bad", 40409],
    ["GET /schemas/ids/x", 40403],
    ["PATCH /subjects/bad", 404],
    ["GET /subjects?deleted=true", []],
  ]);
  const headers = { origin: "http://localhost:1" };
  assert.equal((await cluster.registry("GET /subjects", { headers })).json.error_code, 40301);
});

test("JSON is produced through a schema, and searched and followed decoded", async () => {
  await cluster.create("orders", 1, { config: { "schema.validation.value": "id" } });
  const { id } = await ask("POST /subjects/orders-value/versions", {
    schema: record("O", ID, NOTE),
  });
  const produce = (query, body) =>
    cluster.ask(`POST /topics/orders/records?${query}`, { body, at: 2 });
  const tail = await cluster.tail("/topics/orders/tail?decode&contains=later");
  const body = '{"id":9007199254740993}\n{"id":2,"note":"later"}';
  assert.equal((await produce("", body)).json.reason, "INVALID_RECORD");
  assert.equal((await produce("schema=nothing", body)).status, 404);
  const unfit = await produce("schema=orders-value", `${body}\n{"id":"three"}`);
  assert.match(unfit.json.message, /line 3.*"id".*nothing was stored/);
  assert.equal((await produce("schema=orders-value:1", body)).json.records[0].offset, 0);
  const { records } = await cluster.api(
    "GET /topics/orders/records?decode&field=id%3D9007199254740993",
  );
  assert.deepEqual(
    records.map((it) => [it.value, it.value_schema]),
    [['{"id":9007199254740993,"note":""}', `${id}`]],
  );
  assert.equal((await tail.next()).data.value, '{"id":2,"note":"later"}');
  tail.close();
});

test("a filter finds what was produced, and tells of what it cannot decode", async (t) => {
  const own = await Cluster.start({ count: 1 });
  t.after(() => own.stop());
  await own.create("sums", 1, { replicas: 1 });
  const add = (name, schema) => ask(`POST /subjects/${name}/versions`, { schema }, 1, own);
  await add("k", '"string"');
  const { id } = await add("v", record("Sum", { name: "d", type: "double" }, NOTE));
  const cut = { value: { base64: Buffer.from([0, 0, 0, 0, id, 1]).toString("base64") } };
  await own.api("POST /topics/sums/records", { body: cut });
  const body = { key: '"ada"', value: '{"d":42,"note":"2.1.0"}' };
  await own.api("POST /topics/sums/records?key_schema=k&schema=v", { body });
  const tail = await own.tail("/topics/sums/tail?from=start&decode&key=ada&field=d%3D42");
  assert.match((await tail.next()).data.message, /offset 0 .* not decoded/);
  assert.equal((await tail.next()).data.offset, 1);
  tail.close();
  assert.deepEqual((await own.api("GET /topics/sums/records?decode&field=note%3D2.1")).records, []);
});

test("consoles and serializers get answers to their further requests", async (t) => {
  const own = await Cluster.start({ count: 1 });
  t.after(() => own.stop());
  const one = (request, body) => ask(request, body, 1, own);
  const add = (schema, properties) =>
    one("POST /subjects/base/versions", { schema, metadata: { properties } });
  const first = await add(record("Base"), { major: "1", team: "a" });
  const second = await add(record("Base", NOTE), { major: "2", team: "a" });
  const latest = (query) => one(`GET /subjects/base/metadata?${query}`);
  assert.deepEqual(await latest("key=team&value=a"), second);
  assert.deepEqual(await latest("key=team&key=major&value=a&value=1"), first);
  assert.equal(await latest("key=major&value=3"), 40403);

  const references = [{ name: "Base", subject: "base", version: 1 }];
  const user = (type) => record("User", { name: "a", type });
  const { id, guid } = await one("POST /subjects/user/versions", {
    schema: user("Base"),
    references,
  });
  for (const path of [`schemas/ids/${id}`, "subjects/user/versions/1"]) {
    const { schema } = await one(`GET /${path}?format=resolved`);
    assert.equal(schema, user(JSON.parse(record("Base"))));
  }
  assert.deepEqual(await one(`GET /schemas/guids/${guid}/ids`), [{ context: ".", id }]);
  assert.equal((await one("GET /schemas/ids/1?fetchMaxId=true")).maxId, id);
  assert.ok((await one("GET /v1/metadata/id")).scope.clusters["kafka-cluster"]);
  assert.match((await one("GET /v1/metadata/version")).version, /^\d+\.\d+/);
  for (const setting of [{ validateFields: true }, { compatibilityPolicy: "STRICT" }]) {
    assert.equal(await one("PUT /config/user", { compatibility: "FULL", ...setting }), 42205);
  }
});

test("a topic with several event types validates by the subjects of their names", async (t) => {
  const own = await Cluster.start({ count: 1 });
  t.after(() => own.stop());
  const add = (subject, name) => addAt(own, subject, record(name));
  const ids = [
    await add("orders-shop.Paid", "shop.Paid"),
    await add("orders-shop.Sent", "shop.Sent"),
    await add("shop.Lost", "shop.Lost"),
    await add("orders-eu-shop.Taxed", "shop.Taxed"),
    await add("orders-value", "shop.Order"),
  ];
  await own.create("orders", 1, { replicas: 1 });
  for (const [strategy, validation, expected] of [
    ["TopicRecordNameStrategy", "id", ids.slice(0, 2)],
    ["RecordNameStrategy", "full", [ids[2]]],
    ["TopicNameStrategy", "id", [ids[4]]],
  ]) {
    const name = `io.confluent.kafka.serializers.subject.${strategy}`;
    const configs = `-c confluent.value.subject.name.strategy=${name}`;
    await own.cli(`topic alter orders ${configs} -c schema.validation.value=${validation}`);
    const taken = [];
    for (const id of ids) {
      const body = { value: { base64: Buffer.from([0, 0, 0, 0, id]).toString("base64") } };
      const { status } = await own.ask("POST /topics/orders/records", { body });
      if (status === 200) taken.push(id);
    }
    assert.deepEqual(taken, expected, strategy);
  }
});

test("a record of Java's serializer is shown as the message that it is", async (t) => {
  const own = await Cluster.start({ count: 1 });
  t.after(() => own.stop());
  const schema = `syntax = "proto3"; message Event { map<string, string> tags = 1;
    message Paid { int64 cents = 1; } message Refunded { string reason = 2; } }`;
  const added = { schemaType: "PROTOBUF", schema };
  assert.equal((await ask("POST /subjects/t-value/versions", added, 1, own)).id, 1);
  await own.create("t", 1, { replicas: 1 });
  const base64 = Buffer.from("000000000104000212046c617465", "hex").toString("base64");
  await own.api("POST /topics/t/records", { body: { value: { base64 } } });
  const [shown] = (await own.api("GET /topics/t/records?decode")).records;
  assert.deepEqual([shown.value, shown.value_message], ['{"reason":"late"}', "Event.Refunded"]);
});

test("a key is not decoded with a schema that only values have", async (t) => {
  const own = await Cluster.start({ count: 1 });
  t.after(() => own.stop());
  const schema = record("N", { name: "n", type: "long" });
  assert.equal(await addAt(own, "other-value", schema), 1);
  await own.create("t", 1, { replicas: 1 });
  const key = Buffer.from("0000000001808802", "hex").toString("base64");
  await own.api("POST /topics/t/records", { body: { key: { base64: key }, value: "v" } });
  const decoded = async () => (await own.api("GET /topics/t/records?decode")).records[0].key;
  assert.deepEqual(await decoded(), { base64: key });
  await addAt(own, "t-key", schema);
  assert.equal(await decoded(), '{"n":16896}');
});

test("a filter passes over no record while the registry does not respond", async (t) => {
  const own = await Cluster.start();
  t.after(() => own.stop());
  await own.create("orders", 1, { replicas: 1 });
  const [{ leader: at }] = (await own.api("GET /topics/orders")).partitions;
  const others = [1, 2, 3].filter((it) => it !== at);
  const signal = (name) => others.map((it) => own.brokers.get(it).process.kill(name));
  const { id } = await ask("POST /subjects/n/versions", { schema: '"int"' }, others[0], own);
  const seven = { base64: Buffer.from([0, 0, 0, 0, id, 14]).toString("base64") };
  const body = [{ value: seven }, { value: "plain 7" }];
  await own.api("POST /topics/orders/records", { body, at });
  signal("SIGSTOP");
  const query = "from=start&decode&contains=7";
  const tail = await own.tail(`/topics/orders/tail?${query}`, { at });
  const page = await own.api(`GET /topics/orders/records?${query}`, { at });
  signal("SIGCONT");
  assert.deepEqual([page.records, page.unavailable], [[], [0]]);
  const { event, data } = await tail.next();
  assert.ok(event === "failure" ? data.retriable : data.value === "7", JSON.stringify(data));
  tail.close();
});

/** Returns the id that it skips to. */
async function finish(site) {
  return JSON.parse(await site.cli("schema import --finish --format json")).skipped_to;
}

async function addAt(site, subject, schema) {
  return (await ask(`POST /subjects/${subject}/versions`, { schema }, 1, site)).id;
}

const getAt = (site, path) => ask(`GET ${path}`, undefined, 1, site);

test("an import keeps ids, reports clashes before it writes, follows, and can be undone by an export", async (t) => {
  const other = await Cluster.start({ count: 1 });
  t.after(() => other.stop());
  const there = (request, body) => ask(request, body, 1, other);
  await there("PUT /mode", { mode: "IMPORT" });
  const references = [{ name: "Base", subject: "base", version: 3 }];
  await there("POST /subjects/base/versions", { schema: record("Base"), id: 120, version: 3 });
  const user = { schema: record("User", { name: "a", type: "Base" }), references, id: 110 };
  await there("POST /subjects/user/versions", { ...user, metadata: { properties: { a: "b" } } });
  await there("POST /subjects/user/versions", { schema: "not a schema", id: 130 });
  await there("DELETE /subjects/user/versions/2");
  await there("PUT /config/user", { compatibility: "FULL" });
  const { id } = await ask("GET /subjects/orders-value/versions/1");
  await there("POST /subjects/clash/versions", { schema: '"int"', id });
  const line = `schema import --from ${other.url("")} --format json`;
  await assert.rejects(cluster.cli(line), new RegExp(`nothing was copied.*the id ${id} `, "s"));
  assert.deepEqual(await ask("GET /subjects"), ["orders-value"]);
  await there("DELETE /subjects/clash");
  await there("DELETE /subjects/clash?permanent=true");
  await there("PUT /mode", { mode: "READWRITE" });

  assert.deepEqual(JSON.parse(await cluster.cli(line)), { versions: 3, deletions: 1, settings: 1 });
  assert.deepEqual(JSON.parse(await cluster.cli(line)), { versions: 0, deletions: 0, settings: 0 });
  const follower = cluster.begin(`${line} --follow`.split(" "));
  let told = "";
  follower.stderr.on("data", (piece) => {
    told += piece;
  });
  await until("the mode", async () => (await ask("GET /mode")).mode === "IMPORT");
  assert.equal(await ask("POST /subjects/own/versions", { schema: '"float"' }), 42205);
  await there("POST /subjects/brief/versions", { schema: '"double"' });
  await until("the copy", async () => (await ask("GET /subjects")).includes("brief"));
  await there("DELETE /subjects/brief");
  await there("DELETE /subjects/brief?permanent=true");
  await other.kill(1);
  await until("a retry", () => told.includes("trying again"));
  await other.boot(1);
  await there("POST /subjects/new/versions", { schema: '"bytes"' });
  follower.kill("SIGINT");
  assert.deepEqual(await once(follower, "exit"), [0, null]);
  assert.ok((await ask("POST /subjects/own/versions", { schema: '"float"' })).id >= 10_132);
  assert.equal(await ask("GET /subjects/brief/versions"), 40401);

  const empty = await Cluster.start({ count: 1 });
  t.after(() => empty.stop());
  await cluster.cli(`schema export --to ${empty.url("")}`);
  for (const request of [
    "GET /schemas?deleted=true",
    "GET /schemas",
    "GET /config/user",
    "GET /mode",
  ]) {
    assert.deepEqual(await ask(request, undefined, 1, empty), await ask(request), request);
  }
  assert.deepEqual(
    await ask("GET /schemas?subjectPrefix=user"),
    await there("GET /schemas?subjectPrefix=user"),
  );
});

test("a follower revives versions, unsets levels, takes a subject anew, and doubts an empty source", async (t) => {
  const [source, target] = [await Cluster.start({ count: 1 }), await Cluster.start({ count: 1 })];
  t.after(() => Promise.all([source.stop(), target.stop()]));
  const there = (request, body) => ask(request, body, 1, source);
  const here = (request) => ask(request, undefined, 1, target);
  await there("POST /subjects/a/versions", { schema: '"int"' });
  await there("POST /subjects/b/versions", { schema: '"long"' });
  await there("PUT /config/a", { compatibility: "NONE" });
  const line = `schema import --from ${source.url("")}`;
  await target.cli(line);
  await here("DELETE /subjects/b");
  let told = "";
  target.begin(`${line} --follow`.split(" ")).stderr.on("data", (piece) => {
    told += piece;
  });
  await until("the first round", () => told.includes("1 version copied"));
  assert.deepEqual(await here("GET /subjects"), ["a", "b"]);

  await there("DELETE /config/a");
  await until("the default level", async () => (await here("GET /config/a")) === 40408);
  await there("DELETE /subjects/b");
  await until("the deletion", () => told.includes("b:1 is deleted"));
  await there("DELETE /subjects/b?permanent=true");
  await there("POST /subjects/b/versions", { schema: '"string"' });
  await until("the new subject", async () => (await here("GET /subjects/b/versions/1")).id === 3);
  assert.equal((await here("GET /schemas/ids/2")).schema, '"long"');

  await source.kill(1);
  source.brokers.get(1).settings.data_dir += "-empty";
  await source.boot(1);
  await until("the doubt", () => told.includes("may be another registry"));
  assert.deepEqual(await here("GET /subjects"), ["a", "b"]);

  await source.kill(1);
  const skip = await finish(target);
  await until("the follower's end", () => told.includes("so the copy ends"));
  const { id } = await ask("POST /subjects/c/versions", { schema: '"bytes"' }, 1, target);
  assert.deepEqual(
    [id, await here("GET /subjects?deleted=true")],
    [skip + 1, [SKIPS, "a", "b", "c"]],
  );

  await source.boot(1);
  await assert.rejects(target.cli(`${line} --follow`), /was finished/);
  await assert.rejects(target.cli(line), /copy the other way first/);
  await target.cli(`${line} --resume`);
  await target.cli("schema config a --mode readwrite");
  told = "";
  const again = target.begin(`${line} --follow`.split(" "));
  again.stderr.on("data", (piece) => {
    told += piece;
  });
  await until("the next follower", () => told.includes("0 versions copied"));
  assert.equal(await ask("POST /subjects/a/versions", { schema: '"long"' }, 1, target), 42205);
  again.kill("SIGINT");
  await once(again, "exit");

  await target.cli("schema config --mode readonly");
  await assert.rejects(target.cli("schema import --finish"), /mode is READONLY/);
});

test("no id is given out twice in two failovers, and the way back keeps what stayed behind", async (t) => {
  const [east, west] = [await Cluster.start({ count: 1 }), await Cluster.start({ count: 1 })];
  t.after(() => Promise.all([east.stop(), west.stop()]));
  await addAt(east, "a", '"int"');
  await west.cli(`schema import --from ${east.url("")}`);
  await addAt(east, "a", '"long"');
  const first = await finish(west);
  await assert.rejects(east.cli(`schema export --to ${west.url("")} --follow`), /was finished/);

  await east.cli(`schema import --from ${west.url("")}`);
  await assert.rejects(east.cli(`schema export --to ${west.url("")} --follow`), /would close it/);
  const behind = [await addAt(west, "a", '"float"'), await addAt(west, "a", '"double"')];
  const second = await finish(east);
  assert.ok(second >= first + 10_000, `${first} ${second}`);
  assert.deepEqual(
    [...behind, await addAt(east, "b", '"bytes"')],
    [first + 1, first + 2, second + 1],
  );

  const wrongWay = east.cli(`schema import --resume --from ${west.url("")}`);
  await assert.rejects(wrongWay, new RegExp(`a:2 has the id ${behind[0]}, in the target 2`));
  await east.cli(`schema export --to ${west.url("")}`);
  assert.equal((await getAt(west, "/subjects/a/versions/latest")).id, 2);
  for (const id of behind) {
    assert.deepEqual(await getAt(west, `/schemas/ids/${id}/subjects?deleted=true`), ["a"]);
  }
  await east.cli(`schema import --from ${west.url("")}`);
  const all = "/schemas?deleted=true";
  assert.deepEqual(await getAt(west, all), await getAt(east, all));
});

test("an id that the way back could not see is not given out again", async (t) => {
  const [east, west] = [await Cluster.start({ count: 1 }), await Cluster.start({ count: 1 })];
  t.after(() => Promise.all([east.stop(), west.stop()]));
  await finish(west);
  const removed = await addAt(west, "a", '"int"');
  await west.cli("schema delete a --yes");
  await west.cli("schema delete a --permanent --yes");
  await west.cli(`schema export --to ${east.url("")}`);
  const id = await addAt(east, "b", '"long"');
  assert.ok(id > removed, `${id} ${removed}`);
  await west.cli(`schema import --from ${east.url("")}`);
  assert.equal((await getAt(west, `/schemas/ids/${id}`)).schema, '"long"');
});

test("schemas with references that both sides have registered keep both ids", async (t) => {
  const [east, west] = [await Cluster.start({ count: 1 }), await Cluster.start({ count: 1 })];
  t.after(() => Promise.all([east.stop(), west.stop()]));
  await finish(west);
  const references = [{ name: "Base", subject: "base", version: 1 }];
  const user = { schema: record("User", { name: "a", type: "Base" }), references };
  for (const site of [east, west]) {
    await addAt(site, "base", record("Base"));
    await ask("POST /subjects/user/versions", user, 1, site);
  }
  await addAt(east, "own", '"int"');
  const back = east.begin(["schema", "import", "--from", west.url("")]);
  const told = Buffer.concat(await back.stderr.toArray()).toString();
  assert.deepEqual(told.match(/(?<=only the target has )\w+:\d/g), ["own:1"]);
  await west.cli(`schema import --from ${east.url("")}`);
  const all = "/schemas?deleted=true";
  assert.deepEqual(await getAt(west, all), await getAt(east, all));
  assert.deepEqual((await getAt(west, "/schemas/ids/2")).references, references);
});

test("what a drill has left is named, and keeps no other schema from a standby", async (t) => {
  const [east, west] = [await Cluster.start({ count: 1 }), await Cluster.start({ count: 1 })];
  t.after(() => Promise.all([east.stop(), west.stop()]));
  const line = `schema import --from ${east.url("")}`;
  await addAt(east, "first", '"int"');
  await finish(west);
  await addAt(west, "a", '"long"');
  await west.cli(`${line} --resume`);
  let told = "";
  const follower = west.begin(`${line} --follow`.split(" "));
  follower.stderr.on("data", (piece) => {
    told += piece;
  });
  await until("the first round", () => told.includes("versions copied"));
  assert.match(told, /only the target has a:1\./);
  const ids = [await addAt(east, "a", '"float"'), await addAt(east, "b", '"bytes"')];
  const has = async (id) => (await getAt(west, `/schemas/ids/${id}`)) !== 40403;
  await until("the other subject", () => has(ids[1]));
  await until("the conflict", () => told.includes("a:1 has the id 2"));
  follower.kill("SIGKILL");
  await once(follower, "exit");
  const later = await addAt(east, "c", '"double"');
  west.begin(`${line} --follow`.split(" ")).stderr.resume();
  await until("the next follower", () => has(later));
  await west.cli("schema delete a --yes");
  await until("its end", () => has(ids[0]));
});

test("a subject that the target refuses keeps no other from being copied", async (t) => {
  const settings = () => ({ "schemas.max_versions": 1 });
  const east = await Cluster.start({ count: 1 });
  const west = await Cluster.start({ count: 1, settings });
  t.after(() => Promise.all([east.stop(), west.stop()]));
  await addAt(east, "a", record("Order", ID));
  await addAt(east, "a", record("Order", ID, NOTE));
  await addAt(east, "b", '"int"');
  await assert.rejects(west.cli(`schema import --from ${east.url("")}`), /cannot copy a:2/);
  assert.deepEqual(await getAt(west, "/subjects"), ["a", "b"]);
});

test("two registries that have both finished give out different ids, and can be merged", async (t) => {
  const [east, west] = [await Cluster.start({ count: 1 }), await Cluster.start({ count: 1 })];
  t.after(() => Promise.all([east.stop(), west.stop()]));
  const copy = (from, to) => to.cli(`schema import --resume --from ${from.url("")}`);
  await addAt(east, "a", '"int"');
  await copy(east, west);
  await Promise.all([finish(west), finish(east)]);
  const [left, kept] = [await addAt(west, "a", '"long"'), await addAt(east, "a", '"float"')];
  await assert.rejects(copy(east, west), /1 conflict;.*a:2 has the id/s);
  await assert.rejects(copy(west, east), /1 conflict;.*a:2 has the id/s);
  await ask("DELETE /subjects/a/versions/2", undefined, 1, west);
  await copy(east, west);
  await copy(west, east);
  for (const site of [east, west]) {
    assert.equal((await getAt(site, "/subjects/a/versions/latest")).id, kept);
    assert.equal((await getAt(site, `/schemas/ids/${left}`)).schema, '"long"');
  }
});

test("an import names the settings that it cannot copy", async (t) => {
  const answers = { "/config": { defaultMetadata: {}, alias: null } };
  const other = createServer(({ url }, answer) => answer.end(JSON.stringify(answers[url] ?? [])));
  t.after(() => other.close());
  await once(other.listen(0, "127.0.0.1"), "listening");
  const line = `schema import --dry-run --from http://127.0.0.1:${other.address().port}`;
  const told = Buffer.concat(await cluster.begin(line.split(" ")).stderr.toArray()).toString();
  assert.deepEqual(told.match(/\w+(?= of the registry is not copied)/g), ["defaultMetadata"]);
});

test("without a leader, known ids are served, and nothing is called missing", async () => {
  await ask("GET /subjects", undefined, 1);
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  assert.equal((await ask("GET /schemas/ids/120", undefined, 1)).schema, record("Base"));
  const unknown = ["GET /schemas/ids/999", "GET /subjects/base/versions/latest"];
  assert.deepEqual(await Promise.all(unknown.map((it) => ask(it, undefined, 1))), [50301, 50301]);
});
