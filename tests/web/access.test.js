// Who may do what over HTTP, at three brokers with logins.

import assert from "node:assert/strict";
import { createHash, generateKeyPairSync, sign, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { Agent, request as send } from "node:http";
import { connect } from "node:http2";
import { get } from "node:https";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { basic, Cluster, OPENAPI, until } from "./cluster.js";

const [OK, REFUSED, NOT_FOUND] = [200, 403, 404];
const RULE = { principal: "guest", operation: "read", resource: "topic", name: "t", dry_run: true };
/** A list that succeeds, and leaves out what the user may not see. */
const EMPTY = "empty";

/**
 * What a user without rights gets, one who may read the topic and the group, and an administrator.
 * Changes are dry runs, or are undone by a later row.
 */
const MATRIX = {
  "GET /session": [OK, OK, OK],
  "POST /session": [OK, OK, OK],
  "DELETE /session": [204, 204, 204],
  "GET /whoami": [OK, OK, OK],
  "GET /topics": [EMPTY, OK, OK],
  "POST /topics": [REFUSED, REFUSED, OK, { topic: "new", dry_run: true }],
  "GET /topics/{topic}": [REFUSED, OK, OK],
  "PATCH /topics/{topic}": [REFUSED, REFUSED, OK, { unset: ["retention.ms"], dry_run: true }],
  "DELETE /topics/{topic}?dry_run": [REFUSED, OK, OK],
  "GET /topics/{topic}/explain": [REFUSED, REFUSED, OK],
  "POST /topics/{topic}/partitions": [REFUSED, REFUSED, OK, { partitions: 9, dry_run: true }],
  "POST /topics/{topic}/trim": [REFUSED, REFUSED, OK, { before: "start" }],
  // This cluster has no bucket.
  "POST /topics/{topic}/restore": [REFUSED, REFUSED, 409, { dry_run: true }],
  "POST /topics/{topic}/records": [REFUSED, REFUSED, OK, { value: "more" }],
  "GET /topics/{topic}/records": [REFUSED, OK, OK],
  "GET /topics/{topic}/tail": [REFUSED, OK, OK],
  "GET /topics/{topic}/keys": [REFUSED, OK, OK],
  "GET /topics/{topic}/histogram": [REFUSED, OK, OK],
  "GET /topics/{topic}/readers": [REFUSED, OK, OK],
  "GET /groups": [EMPTY, OK, OK],
  "GET /groups/{group}": [REFUSED, OK, OK],
  "PATCH /groups/{group}": [REFUSED, REFUSED, OK, { unset: ["queue.order"], dry_run: true }],
  "DELETE /groups/{group}?dry_run": [REFUSED, OK, OK],
  "GET /groups/{group}/configs": [REFUSED, REFUSED, OK],
  "GET /groups/{group}/explain": [REFUSED, REFUSED, OK],
  "POST /groups/{group}/seek": [REFUSED, OK, OK, { to: "start" }],
  "DELETE /groups/{group}/topics/{topic}?dry_run": [REFUSED, OK, OK],
  "GET /cluster": [REFUSED, REFUSED, OK],
  "GET /cluster/health": [REFUSED, REFUSED, OK],
  "GET /cluster/brokers": [REFUSED, REFUSED, OK],
  "GET /cluster/config": [REFUSED, REFUSED, OK],
  "PATCH /cluster/config": [REFUSED, REFUSED, OK, { config: { "log.level": "info" } }],
  "DELETE /cluster/config/{key}": [REFUSED, REFUSED, OK],
  "GET /cluster/slowlog": [REFUSED, REFUSED, OK],
  "GET /cluster/clients": [REFUSED, REFUSED, OK],
  "GET /cluster/moves": [REFUSED, REFUSED, OK],
  "PUT /cluster/moves/{topic}/{partition}": [REFUSED, REFUSED, OK, { to: "1,2,3", dry_run: true }],
  "DELETE /cluster/moves/{topic}/{partition}": [REFUSED, REFUSED, 409],
  "GET /remote": [REFUSED, REFUSED, OK],
  "GET /transactions": [EMPTY, EMPTY, EMPTY],
  "GET /transactions/{owner}": [REFUSED, REFUSED, NOT_FOUND],
  "POST /transactions/{owner}/abort": [REFUSED, REFUSED, NOT_FOUND],
  "GET /apps": [EMPTY, EMPTY, EMPTY],
  "GET /apps/{app}": [NOT_FOUND, NOT_FOUND, NOT_FOUND],
  "GET /apps/{app}/late": [NOT_FOUND, NOT_FOUND, NOT_FOUND],
  "GET /apps/{app}/dead": [NOT_FOUND, NOT_FOUND, NOT_FOUND],
  "GET /schemas": [EMPTY, OK, OK],
  "GET /schemas/{subject}": [REFUSED, OK, OK],
  "GET /schemas/{subject}/diff?from=1": [REFUSED, OK, OK],
  "GET /users": [REFUSED, REFUSED, OK],
  "POST /users": [REFUSED, REFUSED, OK, { user: "guest" }],
  "POST /users/{user}/password": [REFUSED, REFUSED, OK],
  "POST /users/{user}/rotate": [REFUSED, REFUSED, OK],
  "POST /users/{user}/block": [REFUSED, REFUSED, OK],
  "POST /users/{user}/unblock": [REFUSED, REFUSED, OK],
  "POST /users/{user}/promote": [REFUSED, REFUSED, OK],
  "POST /users/{user}/demote": [REFUSED, REFUSED, OK],
  "DELETE /users/{user}": [REFUSED, REFUSED, OK],
  "GET /rules": [REFUSED, REFUSED, OK],
  "POST /rules": [REFUSED, REFUSED, OK, RULE],
  "DELETE /rules": [REFUSED, REFUSED, OK, RULE],
  "GET /rules/explain?principal=admin&operation=read&resource=topic&name=t": [REFUSED, REFUSED, OK],
  "GET /quotas": [REFUSED, REFUSED, OK],
  "PATCH /quotas": [REFUSED, REFUSED, OK, { user: "guest", requests: 5 }],
  "DELETE /quotas?user=guest": [REFUSED, REFUSED, OK],
};
const SEGMENTS = { key: "log.level", partition: "0", user: "guest" };
const requestOf = (row) => row.replaceAll(/{(\w+)}/g, (_, name) => SEGMENTS[name] ?? "secret");

let cluster;
const createUser = (name) =>
  cluster.cli(`user create ${name} --new-password-file ${cluster.passwordFile}`);

before(async () => {
  const settings = (id) => ({ "server.web.read_only": id === 3 });
  cluster = await Cluster.start({ logins: true, settings });
  for (const name of ["nobody", "reader"]) await createUser(name);
  await cluster.create("secret");
  for (const at of [0, 1, 2]) await cluster.cli(`produce secret -p ${at}`, "classified\n");
  await cluster.cli("group seek secret --to start --topics secret");
  for (const type of ["topic", "group"]) await cluster.cli(`grant reader read ${type} secret`);
  await cluster.cli("schema add secret - --type avro", '{"type":"string","doc":"classified"}');
  await cluster.cli("quota set nobody --produce 1MiB/s");
});
after(() => cluster.stop());

test("every route has a row in the matrix", () => {
  const routes = Object.entries(OPENAPI.paths).flatMap(([path, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`),
  );
  assert.deepEqual(
    Object.keys(MATRIX)
      .map((it) => it.split("?")[0])
      .sort(),
    routes.sort(),
  );
});

test("each user gets what the matrix says", async () => {
  const [found, expected] = [{}, {}];
  for (const [row, [stranger, reader, admin, body]] of Object.entries(MATRIX)) {
    const request = requestOf(row);
    expected[row] = [row === "GET /session" ? OK : 401, stranger, reader, admin];
    found[row] = [];
    for (const [column, user] of [false, "nobody", "reader", "admin"].entries()) {
      if (row.endsWith("/tail")) {
        const answer = await cluster.fetch(request, { user });
        found[row].push(answer.status);
        await answer.body.cancel();
        continue;
      }
      const { status, text } = await cluster.ask(request, { user, body });
      found[row].push(expected[row][column] === EMPTY && text.trim() === "[]" ? EMPTY : status);
      if (column < 2 && !row.includes("{")) assert.doesNotMatch(text, /secret|classified/, row);
    }
  }
  assert.deepEqual(found, expected);
});

test("users list their own rules and quotas, and no others", async () => {
  for (const query of ["GET /rules?principal=", "GET /quotas?user="]) {
    const status = async (name) => (await cluster.ask(query + name, { user: "reader" })).status;
    assert.deepEqual([await status("reader"), await status("admin")], [OK, REFUSED], query);
  }
});

test("a partition that a topic lacks is not worth a retry", async () => {
  const request = "GET /topics/secret/records?partitions=99";
  const { status, text } = await cluster.ask(request, { user: "reader" });
  assert.deepEqual([status, JSON.parse(text).retriable], [NOT_FOUND, false]);
});

const SCHEMA = { schema: '{"type":"string","doc":"classified"}' };
/** The same for the registry. The administrator's changes leave it as it is. */
const REGISTRY = [
  ["GET /subjects", EMPTY, OK, OK],
  ["GET /schemas", EMPTY, OK, OK],
  ["GET /schemas/types", OK, OK, OK],
  ["GET /contexts", OK, OK, OK],
  ["GET /associations/resources/-/secret", EMPTY, EMPTY, EMPTY],
  ["GET /subjects/secret/versions", REFUSED, OK, OK],
  ["GET /subjects/secret/versions/1", REFUSED, OK, OK],
  ["GET /subjects/secret/versions/latest/schema", REFUSED, OK, OK],
  ["GET /subjects/secret/versions/1/referencedby", REFUSED, EMPTY, EMPTY],
  ["GET /subjects/secret/metadata", REFUSED, OK, OK],
  ["GET /v1/metadata/id", OK, OK, OK],
  ["GET /v1/metadata/version", OK, OK, OK],
  ["GET /subjects/secret-key/versions", REFUSED, NOT_FOUND, NOT_FOUND],
  ["GET /schemas/ids/1", REFUSED, OK, OK],
  ["GET /schemas/ids/1/schema", REFUSED, OK, OK],
  ["GET /schemas/ids/1/subjects", REFUSED, OK, OK],
  ["GET /schemas/ids/1/versions", REFUSED, OK, OK],
  ["POST /subjects/secret", REFUSED, OK, OK, SCHEMA],
  ["POST /compatibility/subjects/secret/versions/1", REFUSED, OK, OK, SCHEMA],
  ["POST /subjects/secret/versions", REFUSED, REFUSED, OK, SCHEMA],
  ["DELETE /subjects/secret-key", REFUSED, REFUSED, NOT_FOUND],
  ["DELETE /subjects/secret/versions/2", REFUSED, REFUSED, NOT_FOUND],
  ...["config", "mode"].flatMap((kind) => {
    const body = { compatibility: "BACKWARD", mode: "READWRITE" };
    return [
      [`GET /${kind}`, OK, OK, OK],
      [`PUT /${kind}`, REFUSED, REFUSED, OK, body],
      [`DELETE /${kind}`, REFUSED, REFUSED, OK],
      [`PUT /${kind}/secret`, REFUSED, REFUSED, OK, body],
      [`GET /${kind}/secret`, REFUSED, OK, OK],
      [`DELETE /${kind}/secret`, REFUSED, REFUSED, OK],
    ];
  }),
];

test("each user gets what the registry's matrix says, and a read-only port no change", async () => {
  for (const [request, stranger, reader, admin, body] of REGISTRY) {
    const [expected, found] = [[401, stranger, reader, admin], []];
    for (const [column, user] of [false, "nobody", "reader", "admin"].entries()) {
      const { status, text } = await cluster.registry(request, { user, body });
      found.push(expected[column] === EMPTY && text.trim() === "[]" ? EMPTY : status);
      if (column < 2) assert.doesNotMatch(text, /classified/, request);
    }
    assert.deepEqual(found, expected, request);
    if (!/^(PUT|DELETE|POST \/subjects\/secret\/)/.test(request)) continue;
    assert.equal((await cluster.registry(request, { body, at: 3 })).status, REFUSED, request);
  }
});

test("a reference is readable through what uses it, and opens nothing else", async () => {
  await createUser("author");
  await cluster.cli("grant author all topic own");
  const record = (name, type) =>
    JSON.stringify({ type: "record", name, fields: [{ name: "a", type }] });
  const shared = { schema: record("Shared", "int") };
  const { id } = (await cluster.registry("POST /subjects/shared/versions", { body: shared })).json;
  const references = [{ name: "Shared", subject: "shared", version: 1 }];
  const body = { schema: record("Own", "Shared"), references };
  const statuses = async (...requests) => {
    const ask = (it) =>
      cluster.registry(it, { user: "author", body: it.startsWith("P") ? body : undefined });
    return (await Promise.all(requests.map(ask))).map((it) => it.status);
  };
  const reads = ["GET /subjects/shared/versions/1", `GET /schemas/ids/${id}`];
  const posts = [
    "POST /subjects/own-value/versions",
    "POST /compatibility/subjects/own-value/versions",
  ];
  assert.deepEqual(await statuses(...reads, ...posts), Array(4).fill(REFUSED));
  await cluster.registry(posts[0], { body });
  assert.deepEqual(await statuses(...reads, ...posts), Array(4).fill(OK));
  assert.deepEqual(await statuses("GET /subjects/shared/versions/latest"), [REFUSED]);
  const mode = { user: "author", body: { mode: "IMPORT" } };
  assert.equal((await cluster.registry("PUT /mode/own-key", mode)).status, REFUSED);
  const audit = readFileSync(join(cluster.folder, "audit-1"), "utf8");
  assert.equal(audit.match(/"schema_registered".*"own-value"/g).length, 1);
  const further = await cluster.registry("POST /subjects/own-key/versions", {
    user: "author",
    body,
  });
  assert.equal(further.status, REFUSED, "a new reference needs the right itself");
});

test("the subjects of a topic's records have its rules, and refusals are audited", async (t) => {
  const own = await Cluster.start({ count: 1, logins: true });
  t.after(() => own.stop());
  await own.cli(`user create a --new-password-file ${own.passwordFile}`);
  await own.cli("grant a all topic a-*");
  await own.cli("grant a write topic orders");
  await own.cli("grant a all topic a-secret --deny");
  const add = (subject, schema, user) =>
    own.registry(`POST /subjects/${subject}/versions`, { body: { schema }, user });
  const { id } = (await add("a-secret-com.acme.Salary", '"long"', "admin")).json;
  assert.equal((await add("orders-shop.Paid", '"int"', "a")).status, OK);
  const read = (path) => own.registry(`GET ${path}`, { user: "a" });
  assert.deepEqual((await read("/subjects")).json, ["orders-shop.Paid"]);
  const byId = await read(`/schemas/ids/${id}`);
  assert.equal(byId.status, REFUSED);
  assert.doesNotMatch(byId.text, /a-secret/);
  const audit = () => readFileSync(join(own.folder, "audit-1"), "utf8");
  await until("the audit line", () => /"refused".*a-secret/.test(audit()));
  assert.equal((await read("/subjects/a-secret-com.acme.Salary/versions/1")).status, REFUSED);
});

test("new schemas count against the produce quota, and those that are there do not", async (t) => {
  const own = await Cluster.start({ count: 1, logins: true });
  t.after(() => own.stop());
  await own.cli(`user create a --new-password-file ${own.passwordFile}`);
  await own.cli("grant a write topic a-*");
  await own.cli("quota set a --produce 10B/s");
  const body = { schema: JSON.stringify({ type: "int", note: "x".repeat(10_000) }) };
  const add = (subject) => own.registry(`POST /subjects/${subject}/versions`, { body, user: "a" });
  assert.equal((await add("a-1")).status, OK);
  assert.equal((await add("a-1")).status, OK);
  assert.equal((await add("a-2")).status, 429);
});

test("a finish of schemas counts from hidden subjects too, and every user sees its skip", async (t) => {
  const own = await Cluster.start({ count: 1, logins: true });
  t.after(() => own.stop());
  await own.cli(`user create op --new-password-file ${own.passwordFile}`);
  await own.cli("grant op alter cluster");
  await own.cli("schema config --mode import");
  const body = { schema: '"int"', id: 1_000_000_000 };
  assert.equal((await own.registry("POST /subjects/hidden/versions", { body })).status, OK);
  const login = `--brokers ${own.addresses} --user op --password-file ${own.passwordFile}`;
  const finish = own.spawn("highwater", `${login} schema import --finish --format json`.split(" "));
  const { skipped_to: id } = JSON.parse(Buffer.concat(await finish.stdout.toArray()));
  assert.ok(id >= body.id + 10_000, `${id}`);
  assert.equal((await own.registry("GET /mode")).json.mode, "READWRITE");
  const audit = readFileSync(join(own.folder, "audit-1"), "utf8");
  assert.match(audit, new RegExp(`"schema_import_finished".*${id}`));

  const seen = async (path) => (await own.registry(`GET ${path}`, { user: "op" })).json;
  const skips = "__highwater_skipped_ids";
  assert.deepEqual(await seen("/subjects?deleted=true"), [skips]);
  assert.equal((await seen(`/subjects/${skips}/versions/${id}?deleted=true`)).id, id);
  assert.equal((await seen("/config/__highwater_finished_import")).normalize, true);
  const purge = await own.registry(`DELETE /subjects/${skips}?permanent=true`, { user: "op" });
  assert.equal(purge.status, REFUSED);
});

test("a GUID with two ids is read by the one that the user may see", async (t) => {
  const own = await Cluster.start({ count: 1, logins: true });
  t.after(() => own.stop());
  await own.cli(`user create op --new-password-file ${own.passwordFile}`);
  await own.cli("grant op describe topic shown");
  await own.cli("schema config --mode import");
  const add = (subject, id) =>
    own.registry(`POST /subjects/${subject}/versions`, { body: { schema: '"int"', id } });
  const { guid } = (await add("hidden", 1)).json;
  const read = () => own.registry(`GET /schemas/guids/${guid}`, { user: "op" });
  assert.equal((await read()).status, REFUSED);
  await add("shown", 2);
  assert.equal((await read()).json.id, 2);
});

test("a reader deletes nothing, and one who may only describe reads nothing", async () => {
  for (const path of ["/topics/secret", "/groups/secret"]) {
    assert.equal((await cluster.ask(`DELETE ${path}`, { user: "reader" })).status, REFUSED);
  }
  await createUser("watcher");
  await cluster.cli("grant watcher describe topic secret");
  for (const path of ["records", "records?from=end", "keys", "tail", "tail?from=start"]) {
    assert.equal(
      (await cluster.ask(`GET /topics/secret/${path}`, { user: "watcher" })).status,
      REFUSED,
    );
  }
  await cluster.cli("group seek finished --queue --to end --topics secret");
  await cluster.cli("grant watcher read group finished");
  const login = ["--user", "watcher", "--password-file", cluster.passwordFile];
  for (const line of ["queue work finished secret -e -- true", "consume secret -o end -e"]) {
    const words = ["--brokers", cluster.addresses, ...login, ...line.split(" ")];
    const child = cluster.spawn("highwater", words);
    const [errors, [status]] = await Promise.all([child.stderr.toArray(), once(child, "exit")]);
    assert.equal(status, 1, line);
    assert.match(Buffer.concat(errors).toString(), /TOPIC_AUTHORIZATION_FAILED/);
  }
  await cluster.cli("group delete finished");
});

test("records that were read ahead go to no user who lacks the permission now", async () => {
  await cluster.create("paged", 1);
  await cluster.cli("produce paged", "classified\n".repeat(100));
  await createUser("pager");
  await cluster.cli("grant pager describe topic paged");
  await cluster.cli("grant pager read topic paged");
  const page = (user, cursor) =>
    cluster.ask(`GET /topics/paged/records?limit=1${cursor && `&cursor=${cursor}`}`, { user });
  const first = await page("pager", "");
  assert.equal(first.status, OK);
  assert.equal((await page("nobody", first.json.cursor)).status, REFUSED);
  await cluster.cli("revoke pager read topic paged");
  // A read from the end uses nothing that was kept, and shows that this broker knows the change.
  const atEnd = () => cluster.ask("GET /topics/paged/records?from=end", { user: "pager" });
  await until("the revocation", async () => (await atEnd()).status === REFUSED);
  assert.equal((await page("pager", first.json.cursor)).status, REFUSED);
  await cluster.cli("topic delete paged --yes");
});

test("a share group is described without its configs to one who may not see those", async () => {
  await cluster.cli("group seek jobs --queue --to start --topics secret");
  await cluster.cli("group alter jobs -c queue.order=key");
  await cluster.cli("grant reader describe group jobs");
  const { json, headers } = await cluster.ask("GET /groups/jobs", { user: "reader" });
  assert.deepEqual([json.queues.length, json.configs], [3, null]);
  assert.match(headers.get("highwater-notes"), /GROUP_AUTHORIZATION_FAILED/);
  await cluster.cli("group delete jobs");
});

test("other brokers judge and audit the user and its address, not the broker that relays", async () => {
  await createUser("remote");
  await cluster.cli("grant remote describe topic secret");
  await cluster.cli("grant remote read topic secret --host 10.0.0.0/8");
  const { partitions } = await cluster.api("GET /topics/secret");
  const { partition, leader } = partitions.find((it) => it.leader !== 1);
  const read = () =>
    cluster.ask(`GET /topics/secret/records?partitions=${partition}`, { user: "remote" });
  assert.equal((await read()).status, REFUSED);
  const audited = () =>
    readFileSync(join(cluster.folder, `audit-${leader}`), "utf8")
      .split("\n")
      .find((line) => line.includes('"refused"') && line.includes("User:remote"));
  const { from, listener } = JSON.parse(await until("the audit line", audited));
  assert.deepEqual([from, listener], ["127.0.0.1", "web"]);
  await cluster.cli("grant remote read topic secret --host 127.0.0.1");
  assert.ok((await read()).json.records.length > 0);
});

test("a session has the rights of the address that each request comes from", async (t) => {
  await createUser("traveller");
  await cluster.cli("grant traveller read topic secret --host 127.0.0.2");
  const opened = await cluster.askFrom("127.0.0.2", "POST /session", basic("traveller"));
  const authorization = `Bearer ${opened.json.token}`;
  const read = async (from) =>
    (await cluster.askFrom(from, "GET /topics/secret/records", authorization)).status;
  assert.deepEqual([await read("127.0.0.2"), await read("127.0.0.3")], [OK, REFUSED]);

  const grpc = connect(`http://127.0.0.1:${cluster.brokers.get(1).client}`);
  t.after(() => grpc.destroy());
  const call = grpc.request({
    ":method": "POST",
    ":path": "/highwater.v1.AuthService/WhoAmI",
    "content-type": "application/grpc",
    authorization,
  });
  const answer = Buffer.concat(await call.end(Buffer.alloc(5)).toArray());
  assert.match(answer.toString(), /User:traveller.*127\.0\.0\.1/s);
});

test("the token of a session changes no user over gRPC, and reads no keys", async (t) => {
  const { token } = await cluster.api("POST /session");
  const grpc = connect(`http://127.0.0.1:${cluster.brokers.get(1).client}`);
  t.after(() => grpc.destroy());
  const withKeys = [0x10, 1];
  for (const [method, message] of Object.entries({ AlterUser: [], DescribeUsers: withKeys })) {
    const call = grpc.request({
      ":method": "POST",
      ":path": `/highwater.v1.AccessService/${method}`,
      "content-type": "application/grpc",
      authorization: `Bearer ${token}`,
    });
    call.end(Buffer.from([0, 0, 0, 0, message.length, ...message]));
    const [headers] = await once(call, "response");
    assert.match(decodeURIComponent(headers["grpc-message"]), /changes no user/);
  }
});

test("neither a session token nor a read-only port changes a user", async () => {
  const { token } = await cluster.api("POST /session");
  const headers = { authorization: `Bearer ${token}` };
  const changes = Object.keys(MATRIX).filter((row) => /^(POST|DELETE) \/users/.test(row));
  assert.equal(changes.length, 8);
  for (const row of changes) {
    const byToken = await cluster.ask(requestOf(row), { headers });
    assert.deepEqual([byToken.status, byToken.json.no_effect], [REFUSED, true], row);
    assert.match(byToken.json.message, /session token cannot change users/);
    const readOnly = await cluster.ask(requestOf(row), { at: 3 });
    assert.match(readOnly.json.message, /server.web.read_only/);
  }
});

test("whoever replaces their own password gets the new one", async () => {
  await cluster.cli(`user create root --admin --new-password-file ${cluster.passwordFile}`);
  const { password } = await cluster.api("POST /users/root/password", { user: "root" });
  await cluster.api("GET /whoami", { headers: { authorization: basic("root", password) } });
  assert.equal((await cluster.ask("GET /whoami", { user: "root" })).status, 401);
});

test("a logout spares another token that was made on the same connection", async (t) => {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());
  const open = async () => {
    const options = { method: "POST", agent, headers: { authorization: basic("admin") } };
    const [answer] = await once(send(cluster.url("/api/v1/session"), options).end(), "response");
    const { token } = JSON.parse(Buffer.concat(await answer.toArray()));
    return { headers: { authorization: `Bearer ${token}` } };
  };
  const [first, second] = [await open(), await open()];
  await cluster.api("DELETE /session", first);
  assert.equal((await cluster.ask("GET /whoami", first)).status, 401);
  await cluster.api("GET /whoami", second);
});

test("a quota binds a user at the brokers that it is relayed to", async () => {
  await createUser("greedy");
  await cluster.cli("grant greedy all topic secret");
  await cluster.cli("quota set greedy --connections 1");
  const { partitions } = await cluster.api("GET /topics/secret");
  const { partition } = partitions.find((it) => it.leader === 3) ?? partitions[0];
  const read = (at) =>
    cluster.ask(`GET /topics/secret/records?partitions=${partition}`, { user: "greedy", at });
  assert.ok((await read(1)).json.records.length > 0);
  const second = await read(2);
  assert.ok(second.status === 429 || second.json.unavailable.length > 0, second.text);
});

test("a tail ends with its login", async () => {
  await createUser("leaver");
  await cluster.cli("grant leaver read topic secret");
  const other = cluster.write("other", "another password");
  const session = async () => {
    const { token } = await cluster.api("POST /session", { user: "leaver" });
    return { headers: { authorization: `Bearer ${token}` } };
  };
  for (const end of [
    (login) => cluster.api("DELETE /session", login),
    () => cluster.cli("user block leaver").then(() => cluster.cli("user unblock leaver")),
    () => cluster.cli(`user passwd leaver --new-password-file ${other}`),
  ]) {
    const login = await session();
    assert.equal((await cluster.api("GET /whoami", login)).principal, "User:leaver");
    assert.equal((await cluster.ask("GET /whoami", { ...login, at: 2 })).status, 401);
    const tail = await cluster.tail("/topics/secret/tail", login);
    await end(login);
    assert.equal((await tail.next()).event, "failure");
    assert.equal((await cluster.ask("GET /whoami", login)).status, 401);
  }
});

test("a user who is blocked is told why the tail ends", async () => {
  await createUser("blocked");
  await cluster.cli("grant blocked read topic secret");
  const tail = await cluster.tail("/topics/secret/tail", { user: "blocked" });
  await cluster.cli("user block blocked");
  assert.equal((await tail.next()).event, "failure");
  assert.equal((await cluster.ask("GET /whoami", { user: "blocked" })).status, 401);
});

test("a wrong password is refused, and a browser is not asked to remember one", async () => {
  const headers = { authorization: basic("admin", "wrong") };
  const challenge = async (more) => {
    const answer = await cluster.ask("GET /whoami", { headers: { ...headers, ...more } });
    assert.equal(answer.json.reason, "AUTHENTICATION_FAILED");
    return answer.headers.get("www-authenticate");
  };
  assert.match(await challenge(), /Basic/);
  assert.doesNotMatch(await challenge({ "user-agent": "Mozilla/5.0" }), /Basic/);
});

test("a read-only port refuses every change, also an administrator's", async () => {
  for (const [row, [, , , body]] of Object.entries(MATRIX)) {
    if (row.startsWith("GET") || row.endsWith("/session")) continue;
    const { json } = await cluster.ask(row.replace(/{\w+}/, "secret"), { body, at: 3 });
    assert.equal(json.reason, "POLICY_VIOLATION", row);
  }
  await cluster.api("GET /topics/secret/records", { at: 3 });
});

test("with TLS, a certificate logs in, and its user is relayed", async (t) => {
  const made = JSON.parse(
    await cluster.cli(
      `tls dev-ca ${cluster.folder}/tls --broker 1@localhost,2@localhost --format json`,
    ),
  );
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const keys = [{ ...publicKey.export({ format: "jwk" }), kid: "k" }];
  const settings = (id) => ({
    "auth.token.keys": cluster.write("keys.json", JSON.stringify({ keys })),
    "auth.token.issuer": "issuer",
    "auth.token.audience": "highwater",
    "server.web.tls": true,
    "server.peer.tls": true,
    "server.tls.certificate": made.brokers[id - 1].certificate,
    "server.tls.key": made.brokers[id - 1].key,
    "server.tls.peer_ca": made.ca,
    "server.tls.client_ca": made.ca,
    "auth.methods": "scram,certificate,token",
  });
  const secure = await Cluster.start({ count: 2, logins: true, settings });
  t.after(() => secure.stop());
  const [ca, cert, key] = [made.ca, made.client.certificate, made.client.key].map((it) =>
    readFileSync(it),
  );
  const ask = async (path, more) => {
    const address = secure.url(`/api/v1${path}`).replace("http:", "https:");
    const options = { ca, cert, key, servername: "localhost", ...more };
    const answer = await new Promise((done, fail) => get(address, options, done).on("error", fail));
    return JSON.parse(Buffer.concat(await answer.toArray()));
  };
  const { principal, method } = await ask("/whoami");
  assert.equal(method, "certificate");
  const thumbprint = createHash("sha256").update(new X509Certificate(cert).raw).digest("base64url");
  const claims = { iss: "issuer", aud: "highwater", sub: "client", exp: 4e9 };
  const signed = [
    { alg: "EdDSA", kid: "k" },
    { ...claims, cnf: { "x5t#S256": thumbprint } },
  ]
    .map((it) => Buffer.from(JSON.stringify(it)).toString("base64url"))
    .join(".");
  const bound = `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
  // Only a handshake finds out that a certificate is revoked, so a session is no way around one.
  for (const login of [{}, { authorization: `Bearer ${bound}` }]) {
    const { token } = await ask("/session", { method: "POST", headers: login });
    const headers = { authorization: `Bearer ${token}` };
    assert.equal((await ask("/whoami", { headers })).principal, principal);
    const without = await ask("/whoami", { headers, cert: undefined, key: undefined });
    assert.equal(without.reason, "AUTHENTICATION_FAILED");
  }
  await secure.cli("topic create both -p 2 -r 1");
  for (const partition of [0, 1]) await secure.cli(`produce both -p ${partition}`, "hello\n");
  assert.equal((await ask("/topics/both/records")).reason, "TOPIC_AUTHORIZATION_FAILED");
  await secure.cli(["grant", principal, "read", "topic", "both"]);
  // The other broker may learn of the rule a moment later.
  await until(
    "both records",
    async () => (await ask("/topics/both/records")).records?.length === 2,
  );
});
