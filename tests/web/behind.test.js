// Requests at a broker that has missed what the others have done.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { call, field } from "./grpc.js";
import { startWithNetwork } from "./network.js";

const PARTITION = field(1, field(1, "t"));
const NOT_LEADER = /NOT_LEADER_OR_FOLLOWER|LEADER_NOT_AVAILABLE/;

test("a leader that is cut off does not say where its partition ends", async (t) => {
  const cluster = await startWithNetwork(t);
  await cluster.create("t", 1);
  await cluster.api("POST /topics/t/records", { body: { value: "v" } });
  const { leader } = (await cluster.api("GET /topics/t")).partitions[0];
  const list = (spec) => {
    const item = field(1, PARTITION + field(2, spec));
    return call(t, cluster.brokers.get(leader), "OffsetsService/ListOffsets", item);
  };
  // The latest offset, that of a time, and the record at the end.
  const specs = [field(2, ""), "\x18\x01", "\x20\x01"];
  for (const spec of specs) {
    const { status, text } = await list(spec);
    assert.equal(status, "0");
    assert.doesNotMatch(text, /[A-Z]+_[A-Z]+/);
  }
  cluster.network.isolate(leader);
  for (const { text } of await Promise.all(specs.map(list))) assert.match(text, NOT_LEADER);
});

test("a leader that is cut off trims nothing by its old end", async (t) => {
  const cluster = await startWithNetwork(t);
  await cluster.create("t", 1);
  await cluster.api("GET /topics/t/records");
  const { leader } = (await cluster.api("GET /topics/t")).partitions[0];
  cluster.network.isolate(leader);
  const old = cluster.brokers.get(leader);
  const trim = (before) =>
    call(t, old, "AdminService/TrimPartitions", field(1, PARTITION + before));
  // All records, and those before offset 5.
  for (const { text } of await Promise.all(["", "\x10\x05"].map(trim)))
    assert.match(text, NOT_LEADER);
});

test("a leader that has been replaced moves no cursor and no consumer back", async (t) => {
  const cluster = await startWithNetwork(t);
  await cluster.create("t", 1);
  const produce = (at) => cluster.api("POST /topics/t/records", { body: { value: "v" }, at });
  for (const at of [1, 2, 3]) await produce(at);
  const { leader } = (await cluster.api("GET /topics/t")).partitions[0];
  const other = (leader % 3) + 1;
  const { cursor: old } = await cluster.api("GET /topics/t/records", { at: leader });
  // Where a page of the successor ends.
  const cursor = old.replace(/-3$/, "-5");

  cluster.network.isolate(leader);
  const atFive = `${field(1, `${PARTITION}\x10\x05`)}\x18\x7f`;
  const fetching = call(t, cluster.brokers.get(leader), "FetchService/Fetch", atFive);
  const paging = cluster.api(`GET /topics/t/records?cursor=${cursor}`, { at: leader });
  const tailing = cluster.tail(`/topics/t/tail?cursor=${cursor}`, { at: leader });
  await until("a successor", async () => {
    const { partitions } = await cluster.api("GET /topics/t", { at: other });
    return ![leader, null].includes(partitions[0].leader);
  });
  for (const _ of [3, 4, 5]) await produce(other);
  cluster.network.heal();
  assert.match((await fetching).text, NOT_LEADER);
  assert.match((await paging).cursor, /-[56]$/);
  const tail = await tailing;
  t.after(tail.close);
  assert.equal((await tail.next()).data.offset, 5);
});

test("a cursor beyond the end moves back, and that is told", async (t) => {
  const cluster = await startWithNetwork(t);
  await cluster.create("t", 1);
  await cluster.api("POST /topics/t/records", { body: { value: "v" } });
  const { cursor: end } = await cluster.api("GET /topics/t/records");
  const cursor = end.replace(/-1$/, "-5");
  const { json, notes } = await cluster.ask(`GET /topics/t/records?cursor=${cursor}`);
  assert.equal(json.cursor, end);
  assert.deepEqual(notes, ["partition 0: offset 5 is beyond the end; reading goes on at 1"]);
  const tail = await cluster.tail(`/topics/t/tail?cursor=${cursor}`);
  t.after(tail.close);
  const data = { partition: 0, from: 5, to: 1, reason: "OFFSET_OUT_OF_RANGE" };
  assert.deepEqual(await tail.next(), { event: "gap", id: end, data });
});

test("a coordinator that is cut off does not say that a group is gone", async (t) => {
  const cluster = await startWithNetwork(t);
  await cluster.create("t", 1);
  await cluster.cli("group seek other --to start --topics t");
  const remove = (id) =>
    call(t, cluster.brokers.get(id), "GroupsService/DeleteGroup", field(1, "g"), {
      "grpc-timeout": "3S",
    });
  const NOT_FOUND = "5";
  const coordinator = await until("the coordinator", async () => {
    for (const id of [1, 2, 3]) if ((await remove(id)).status === NOT_FOUND) return id;
  });
  cluster.network.isolate(coordinator);
  assert.notEqual((await remove(coordinator)).status, NOT_FOUND);
});

test("a controller that is cut off takes no change for made", async (t) => {
  const cluster = await startWithNetwork(t);
  await cluster.create("t", 1);
  const { controller } = await cluster.api("GET /cluster");
  cluster.network.isolate(controller);
  // By its metadata this changes nothing, but a successor may have set the config.
  const [old, unset] = [cluster.brokers.get(controller), field(1, "t") + field(4, "retention.ms")];
  const { status } = await call(t, old, "AdminService/AlterTopic", unset, { "grpc-timeout": "3S" });
  assert.notEqual(status, "0");
});

test("a controller that is cut off leaves a change to its successor", async (t) => {
  const cluster = await startWithNetwork(t);
  await cluster.create("t", 1);
  const { controller } = await cluster.api("GET /cluster");
  const [old, at] = [cluster.brokers.get(controller), (controller % 3) + 1];
  cluster.network.isolate(controller);
  const set = field(1, "t") + field(3, field(1, "retention.ms") + field(2, "5000"));
  const altering = call(t, old, "AdminService/AlterTopic", set);
  await until("a successor", async () => {
    const body = { topic: "news", replicas: 1 };
    return [200, 409].includes((await cluster.ask("POST /topics", { body, at })).status);
  });
  cluster.network.heal();
  assert.equal((await altering).status, "0");
});

test("an app is not reset while the end of its dead topic is unknown", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  for (const word of ["--feed", "--to-end"]) await once(cluster.example("iot", word), "exit");
  await cluster.cli("topic create iot-dead -p 1 -r 1 -c owner=iot");
  const [holder] = (await cluster.api("GET /topics/iot-dead")).partitions[0].replicas;
  await cluster.kill(holder);
  const reset = "app reset iot --to earliest";
  const [status] = await once(cluster.begin(reset.split(" "), { stdio: "ignore" }), "exit");
  assert.equal(status, 1);
  await cluster.boot(holder);
  await cluster.cli(reset);
});

test("a deletion tells of records that it cannot count", async (t) => {
  const cluster = await Cluster.start();
  t.after(() => cluster.stop());
  await cluster.create("t", 1, { replicas: 1 });
  const [holder] = (await cluster.api("GET /topics/t")).partitions[0].replicas;
  await cluster.kill(holder);
  await until("a warning", async () => {
    const { notes } = await cluster.ask("DELETE /topics/t?dry_run=true", { at: (holder % 3) + 1 });
    return notes.some((note) => note.includes("may hold more records"));
  });
});

/** A cluster in which only broker 2 has the topic `t`, and `ada` may do everything with it. */
async function startWithUser(t, settings) {
  const cluster = await startWithNetwork(t, { logins: true, settings });
  await cluster.cli("cluster balance --pause");
  await cluster.create("t", 1, { replicas: 1 });
  await cluster.cli("cluster move t 0 --to 2 --wait");
  await cluster.cli(`user create ada --new-password-file ${cluster.passwordFile}`);
  await cluster.cli("grant ada all topic t");
  await cluster.api("POST /topics/t/records", { user: "ada", body: { value: "v" } });
  return cluster;
}

test("a tail ends when the rules of its broker are too old", async (t) => {
  const cluster = await startWithUser(t, () => ({ "auth.max_rule_age_ms": 5000 }));
  const tail = await cluster.tail("/topics/t/tail", { user: "ada" });
  t.after(tail.close);
  cluster.network.deafen(1);
  // Rules stay recent for as long as nothing changes.
  await until("a change", async () => {
    const body = { topic: "news", replicas: 1 };
    return [200, 409].includes((await cluster.ask("POST /topics", { body, at: 2 })).status);
  });
  const whoami = () => cluster.ask("GET /whoami", { user: "ada" });
  await until("old rules", async () => (await whoami()).status === 503);
  await cluster.api("POST /topics/t/records", { body: { value: "later" }, at: 2 });
  const { event, data } = await tail.next();
  assert.deepEqual([event, data.reason, data.retriable], ["failure", "BROKER_NOT_AVAILABLE", true]);
});

test("a broker that has missed a new password relays no administration for the old", async (t) => {
  const cluster = await startWithUser(t);
  cluster.network.deafen(1);
  const file = cluster.write("new", "another password");
  const words = ["--local", cluster.brokers.get(2).settings.data_dir, "--new-password-file", file];
  const passwd = () => cluster.spawn("highwater", ["user", "passwd", "ada", ...words]);
  await until("the new password", async () => (await once(passwd(), "exit"))[0] === 0);
  const trim = () => cluster.ask("POST /topics/t/trim", { user: "ada", body: { before: "end" } });
  const { status, json } = await trim();
  assert.deepEqual([status, json.no_effect], [503, true]);
  // Records go by the rules that the broker has.
  assert.equal((await cluster.api("GET /topics/t/records", { user: "ada" })).records.length, 1);
  cluster.network.heal();
  await until("the end of the login", async () => (await trim()).status === 401);
  assert.equal((await cluster.api("GET /topics/t/records")).records.length, 1);
});
