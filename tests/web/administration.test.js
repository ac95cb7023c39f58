// Administration in the console, judged by what the API and the audit log say afterwards.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import { basic, PASSWORD, until } from "./cluster.js";
import {
  apply,
  cluster,
  dialog,
  logIn,
  page,
  press,
  produce,
  useConsole,
  visit,
} from "./fixture.js";

const MARKUP = "<img src=x onerror=alert(1)>";

useConsole({
  count: 3,
  logins: true,
  settings: (_, { folder }) => {
    mkdirSync(join(folder, "bucket"), { recursive: true });
    return { "remote.url": join(folder, "bucket"), "cluster.balancing": "off" };
  },
});

async function fill(values) {
  for (const [name, value] of Object.entries(values)) {
    const control = dialog().locator(`[name=${name}]`);
    const isMenu = await control.evaluate((element) => element.tagName === "SELECT");
    await (isMenu ? control.selectOption(value) : control.fill(value));
  }
}

const row = (text) => page.getByRole("row").filter({ hasText: text });
const confirm = (name) => page.getByLabel("To confirm").fill(name);
const passwordIn = (outcome) => outcome.split("shown only now: ")[1];

async function loginStatus(user, password) {
  const headers = { authorization: basic(user, password) };
  return (await cluster.ask("GET /whoami", { headers })).status;
}

/** Asserts that some broker has audited the event as the administrator's, through the console. */
const isAudited = (event) =>
  until(`the audit event ${event}`, () => {
    const logs = [1, 2, 3].map((id) => readFileSync(join(cluster.folder, `audit-${id}`), "utf8"));
    const events = logs
      .join("")
      .split("\n")
      .filter((line) => line.endsWith("}"))
      .map(JSON.parse);
    return events.some(
      (it) => it.event === event && it.principal === "User:admin" && it.listener === "web",
    );
  });

test("a user is created, changed and deleted, each time with the own password", async () => {
  await logIn("admin");
  await visit("access/users");
  await press("Create a user");
  await fill({ user: "ada", proof: "wrong" });
  await press("Create", dialog());
  await dialog().getByRole("alert").waitFor();
  await inspect(page, "create-user");
  await fill({ proof: PASSWORD });
  const first = passwordIn(await apply("Create"));
  assert.equal(await loginStatus("ada", first), 200);
  await inspect(page, "users");

  await press("New password", row("ada"));
  await fill({ proof: PASSWORD });
  const second = passwordIn(await apply("Generate"));
  assert.equal(await loginStatus("ada", first), 401);
  assert.equal(await loginStatus("ada", second), 200);

  for (const [verb, field, value] of [
    ["Block", "blocked", true],
    ["Unblock", "blocked", false],
    ["Promote", "admin", true],
    ["Demote", "admin", false],
  ]) {
    await press(verb, row("ada"));
    await fill({ proof: PASSWORD });
    await apply(verb);
    const [ada] = await cluster.api("GET /users?search=ada");
    assert.equal(ada[field], value, verb);
  }

  await cluster.cli("grant ada read topic a");
  await press("Delete", row("ada"));
  await fill({ proof: PASSWORD });
  await press("Preview");
  await confirm("ada");
  assert.equal(await apply("Delete"), "Deleted the user ada and 1 ACL.");
  assert.deepEqual(await cluster.api("GET /users?search=ada"), []);
  await isAudited("user_changed");
});

test("a row acts on its own user whatever the name, and nobody locks themselves out", async () => {
  const names = ["cy", "User:cy", ".."];
  for (const name of names) await cluster.cli(`user create User:${name} --no-password`);
  await visit("access/users");
  for (const name of ["User:cy", ".."]) {
    await press("Promote", row(name));
    await fill({ proof: PASSWORD });
    await apply("Promote");
  }
  const admins = (await cluster.api("GET /users")).filter((it) => it.admin);
  assert.deepEqual(admins.map((it) => it.name).sort(), ["..", "User:cy", "admin"]);
  const own = page.getByRole("row", { name: /^admin / });
  assert.deepEqual(await own.getByRole("button").allTextContents(), ["New password"]);
});

test("an ACL is added, and removed without the same one for another host", async () => {
  await cluster.cli("user create bob --no-password");
  await cluster.cli(["grant", "bob", "read", "group", MARKUP, "--deny"]);
  await visit("access/acls?search=bob");
  await shows(page, MARKUP);
  for (const host of ["", "10.0.0.0/8"]) {
    await press("Add an ACL");
    await fill({ principal: "bob", operation: "write", name: "sales-*", host });
    await press("Preview");
    await shows(dialog(), 'Allow User:bob write on the topic "sales-*" (prefix)');
    await inspect(page, "add-acl");
    assert.match(await apply("Add"), /^Added 1 ACL\./);
  }
  await row("10.0.0.0/8").waitFor();
  for (const text of [MARKUP, "sales-*"]) {
    const removed = row(text).filter({ hasNotText: "10.0.0.0/8" });
    await press("Remove", removed);
    assert.match(await apply("Remove"), /^Removed 1 ACL\./);
    await removed.waitFor({ state: "detached" });
  }
  const left = await cluster.api("GET /rules?principal=bob");
  assert.deepEqual(
    left.map((it) => [it.name, it.host]),
    [["sales-*", "10.0.0.0/8"]],
  );
  await isAudited("rule_removed");
});

test("a quota is set, loses a limit that is cleared, and is deleted", async () => {
  const limits = async () => (await cluster.api("GET /quotas")).map((it) => it.limits);
  await visit("access/quotas");
  await press("Set a quota");
  await fill({ user: "bob", produce: "1MiB", requests: "50", mutations: "2", connections: "3" });
  await inspect(page, "set-quota");
  await apply("Set");
  const others = { controller_mutation_rate: 2, max_connections: 3, producer_byte_rate: 1 << 20 };
  assert.deepEqual(await limits(), [{ ...others, request_rate: 50 }]);
  await press("Change", row("bob"));
  await fill({ requests: "", consume: "2KiB/s" });
  await apply("Set");
  assert.deepEqual(await limits(), [{ ...others, consumer_byte_rate: 2048 }]);
  await inspect(page, "quotas");
  await press("Delete", row("bob"));
  await apply("Delete");
  assert.deepEqual(await limits(), []);
});

test("a live setting is changed for all brokers, and unset", async () => {
  const key = "cluster.moves_at_once";
  const hasSource = (source) =>
    until(`the source ${source}`, async () => {
      const all = (await cluster.api("GET /cluster/config")).filter((it) => it.key === key);
      return all.length === 3 && all.every((it) => it.source === source) && all[0].value;
    });
  await visit(`cluster/settings?search=${key}`);
  await press("Change");
  await fill({ to: "many" });
  await press("Change", dialog());
  await dialog().getByRole("alert").waitFor();
  await fill({ to: "7" });
  assert.equal(await apply("Change"), `Set ${key} to 7.`);
  assert.equal(await hasSource("cluster"), "7");
  await press("Change");
  await fill({ to: "" });
  await apply("Change");
  await hasSource("default");
});

test("any topic config is set by its name, with the same warning of a loss", async () => {
  await cluster.create("tuned", 1);
  await visit("topics/tuned/configs");
  await press("Set a config");
  await fill({ name: "cleanup.policy", to: "compact" });
  await press("Preview");
  await shows(dialog(), "deletes all but the last record of each key");
  await fill({ name: "search.index", to: "true" });
  await press("Preview");
  assert.equal(await apply("Set"), "Changed search.index to true.");
  const { configs } = await cluster.api("GET /topics/tuned");
  assert.equal(configs.find((it) => it.name === "search.index").value, "true");
});

test("a group's offsets are deleted in one topic only", async () => {
  for (const topic of ["old", "new"]) await cluster.create(topic, 2);
  await cluster.cli("group seek billing --to start --topics old,new");
  await visit("groups/billing");
  await press("Remove a topic");
  await fill({ topic: "old" });
  await press("Preview");
  await confirm("billing");
  assert.equal(await apply("Delete"), "Deleted 2 committed offsets in old.");
  const { topics } = await cluster.api("GET /groups/billing");
  assert.deepEqual(
    topics.map((it) => it.topic),
    ["new"],
  );
});

test("a schema gets a reference and a compatibility level, and is deleted", async () => {
  const record = (name, type) =>
    JSON.stringify({ type: "record", name, fields: [{ name: "a", type }] });
  const versions = async () => (await cluster.registry("GET /subjects/sale/versions")).json;
  await cluster.cli("schema add money - --type avro", record("Money", "long"));
  await visit("schemas");
  await press("Add a schema");
  await fill({ subject: "sale", schema: record("Sale", "Money"), references: "Money" });
  await press("Preview");
  await shows(dialog(), "must have the form NAME=SUBJECT:VERSION");
  await fill({ references: " Money = money:1\n" });
  await press("Preview");
  await apply("Add");
  await shows(page, "money:1");

  await press("Set compatibility");
  await fill({ level: "NONE" });
  await apply("Set");
  await shows(page, "nothing is checked");
  await cluster.cli("schema add sale - --type avro", record("Sale", "string"));

  await visit("schemas/money");
  await shows(page, "used by schema id");
  await inspect(page, "schema-actions");
  for (const label of ["Delete this version", "Delete permanently"]) {
    await visit("schemas/sale?version=1");
    await press(label);
    await confirm("sale");
    await apply("Delete");
    assert.deepEqual(await versions(), [2]);
  }
  assert.deepEqual((await cluster.registry("GET /subjects/sale/versions?deleted=true")).json, [2]);
  await visit("schemas/sale");
  await press("Delete the subject");
  await confirm("sale");
  assert.equal(await apply("Delete"), "Soft-deleted 1 version of sale.");
  assert.deepEqual((await cluster.registry("GET /subjects")).json, ["money"]);
});

test("a deleted topic is restored with its records", async () => {
  await cluster.create("lost", 1);
  await produce("lost", 12);
  await cluster.cli("remote backup");
  await cluster.cli("topic delete lost --yes");
  await visit("cluster/backup");
  await press("Restore a topic");
  await fill({ topic: "lost" });
  await press("Preview");
  await shows(dialog(), "lost gets 12 records in 1 partition");
  await inspect(page, "restore");
  assert.match(await apply("Restore"), /^Started to restore lost from restore point \d+\./);
  await until("the records", async () => {
    const { json } = await cluster.ask("GET /topics/lost/records?from=start");
    return json.records?.length === 12;
  });
});

// Last, because it kills a broker.
test("a move is started, another is cancelled, and a broker's page says that it is down", async () => {
  const replicas = async () => (await cluster.api("GET /topics/moving")).partitions[0].replicas;
  const startMove = async (to) => {
    await visit("topics/moving/partitions");
    await press("Move");
    await fill({ to });
    await press("Preview");
    return apply("Move");
  };
  await cluster.create("moving", 1, { replicas: 1 });
  await cluster.cli("cluster move moving 0 --to 2 --wait");
  assert.match(await startMove("1"), /^Started to move moving\/0 from brokers 2 to 1\./);
  await until("the move", async () => `${await replicas()}` === "1");

  await visit("cluster");
  await page.getByRole("link", { name: "Broker 3" }).click();
  await shows(page, "in rack zone-c");
  await inspect(page, "broker");
  await visit("cluster/brokers/3/settings?search=broker_id");
  await row("broker_id").getByRole("cell", { name: "3", exact: true }).first().waitFor();
  assert.equal(await row("broker_id").count(), 1);

  await cluster.kill(3);
  // The broker may have been the controller.
  await until("a move that cannot end", async () => {
    const { status } = await cluster.ask("PUT /cluster/moves/moving/0", { body: { to: [3] } });
    return status === 200;
  });
  await visit("cluster/brokers/3/moves");
  await press("Cancel the move");
  assert.match(await apply("Cancel the move"), /^Cancelled the move of moving\/0\./);
  await until("no move", async () => (await cluster.api("GET /cluster/moves")).length === 0);
  assert.deepEqual(await replicas(), [1]);
  await visit("cluster/brokers/3");
  await shows(page, "The broker's health is not known");
});
