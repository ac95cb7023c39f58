// A dialog does what it previewed, shows the broker's warnings, and reports how it ended.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { inspect, NARROW, shows, WIDE } from "./browser.js";
import { until } from "./cluster.js";
import {
  apply,
  cluster,
  dialog,
  page,
  press,
  preview,
  produce,
  skipSeconds,
  useConsole,
  visit,
} from "./fixture.js";
import { openTransaction } from "./transaction.js";

useConsole();

const BEFORE = "Delete the records before";
const isEnabled = (name) => dialog().getByRole("button", { name, exact: true }).isEnabled();
const confirm = (name) => page.getByLabel("To confirm").fill(name);
const startsOf = async (topic) =>
  (await cluster.api(`GET /topics/${topic}`)).partitions.map((it) => it.log_start_offset);
const changeConfig = (name) =>
  press("Change", page.getByRole("row", { name: new RegExp(`^${name} `) }));

test("a new preview needs a new confirmation, and takes the focus", async () => {
  await cluster.create("logs", 1);
  await produce("logs", 30);
  await visit("topics/logs/partitions");
  await press("Trim");
  await preview(BEFORE, "7d");
  await shows(dialog(), `Invalid value '7d' for "${BEFORE}"`);
  await preview(BEFORE, "+10");
  await shows(dialog(), "This deletes 10 records");
  await page.keyboard.type("logs");
  await until("the confirmation", () => isEnabled("Trim"));
  await preview(BEFORE, "end");
  await shows(dialog(), "This deletes 30 records");
  assert.equal(await page.getByLabel("To confirm").inputValue(), "");
  assert.equal(await isEnabled("Trim"), false);
  await confirm("logs");
  assert.equal(await apply("Trim"), "Deleted 30 records from 1 partition of logs.");
  await inspect(page, "outcome");
});

test("a running trim cannot be cancelled, and says how far it got if it fails", async (t) => {
  await cluster.create("wide", 3);
  await produce("wide", 30, (n) => ({ partition: n % 3 }));
  await visit("topics/wide/partitions");
  await press("Trim");
  await preview(BEFORE, "end");
  await confirm("wide");
  const second = Promise.withResolvers();
  t.after(() => page.unrouteAll());
  await page.route("**/trim", (route) =>
    route.request().postDataJSON().partitions === "1" ? second.resolve(route) : route.continue(),
  );
  await press("Trim", dialog());
  await shows(dialog(), "Trimmed 1 of 3 partitions");
  assert.equal(await isEnabled("Cancel"), false);
  await page.keyboard.press("Escape");
  await (await second.promise).abort();
  await shows(dialog(), "The trim stopped after 1 of 3 partitions");
  assert.deepEqual(await startsOf("wide"), [10, 0, 0]);
});

test("a trim spares a new topic of the same name", async () => {
  const create = () => cluster.create("twice", 1).then(() => produce("twice", 5));
  await create();
  await visit("topics/twice/partitions");
  await press("Trim");
  await preview(BEFORE, "end");
  await confirm("twice");
  await cluster.api("DELETE /topics/twice");
  await create();
  await press("Trim", dialog());
  await shows(dialog(), "Nothing was trimmed");
  assert.deepEqual(await startsOf("twice"), [0]);
});

test("retention needs a unit, and is shown exactly and with its size limit", async () => {
  await visit("topics");
  await press("Create a topic");
  await page.getByLabel("Name").fill("kept");
  await page.getByLabel("Retention").fill("7");
  await press("Create", dialog());
  await shows(dialog(), '"Retention" needs a unit');
  await page.getByLabel("Retention").fill("60h");
  assert.match(await apply("Create"), /^Created the topic kept/);
  await shows(page, "retention: 2 days 12 h");

  await cluster.cli("topic alter kept -c retention.ms=-1 -c retention.bytes=1MiB");
  await visit("topics/kept/configs");
  await shows(page, "retention: 1.0 MiB per partition");
  await changeConfig("retention.ms");
  await preview("Value", "5000");
  await shows(dialog(), "From no limit to 5 s.");
});

test("the previews of a reset and a deletion show what the broker knows", async () => {
  await cluster.create("read", 1);
  await produce("read", 10);
  await cluster.cli("group seek reader --to start --topics read");
  await visit("groups/reader");
  await press("Reset offsets");
  await preview("Resume at", "1357128000000");
  await shows(dialog(), "1357128000000 is not between its start 0 and its end 10");
  await preview("Resume at", "4");
  assert.match(await apply("Reset offsets"), /in 1 partition, which skipped 4 records/);
  await visit("topics/read");
  await press("Delete");
  await shows(dialog(), "It is read by 1 group: reader");
});

test("a reset changes only the chosen partitions", async () => {
  await cluster.create("split", 3);
  await produce("split", 30, (n) => ({ partition: n % 3 }));
  await cluster.cli("group seek picky --to start --topics split");
  await visit("groups/picky");
  await press("Reset offsets");
  await dialog().getByLabel("Partitions").fill("0, 2");
  await preview("Resume at", "end");
  assert.match(await apply("Reset offsets"), /in 2 partitions, which skipped 20 records/);
  const { partitions } = await cluster.api("GET /groups/picky");
  const committed = partitions.map((it) => it.committed);
  assert.deepEqual(committed, [10, 0, 10]);
});

test("the group of a streams app is neither reset nor deleted", async () => {
  for (const word of ["--feed", "--to-end"]) await once(cluster.example("iot", word), "exit");
  await visit("groups/iot");
  await press("Reset offsets");
  await preview("Resume at", "start");
  await shows(dialog(), "highwater app reset iot");
  await press("Cancel");
  await press("Delete");
  await shows(dialog(), "highwater app reset iot");
});

test("an abort says that the transaction was committed, and spares a later one", async (t) => {
  await cluster.create("ledger", 1);
  const commit = await openTransaction(t, cluster, "teller", "ledger");
  await visit("cluster/transactions");
  await page.setViewportSize(NARROW);
  const abort = await page.getByRole("button", { name: "Abort" }).boundingBox();
  assert.ok(abort.x + abort.width <= NARROW.width);
  await page.setViewportSize(WIDE);
  await press("Abort");
  await confirm("teller");
  await commit();
  await skipSeconds(5);
  await shows(page, "No transaction is open");
  await press("Abort", dialog());
  await shows(dialog(), "the transaction is already committed");

  await openTransaction(t, cluster, "teller", "ledger");
  await press("Abort", dialog());
  await shows(dialog(), "has begun another");
  await press("Cancel");
  await press("Abort");
  await confirm("teller");
  assert.equal(await apply("Abort"), "Aborted the transaction of teller.");
  assert.equal(await cluster.cli("consume ledger -e"), "t\n");
});

test("a mistyped dead-letter topic gets the broker's warning", async () => {
  await cluster.create("jobs", 1);
  await cluster.cli("group seek workers --queue --to start --topics jobs");
  await visit("groups/workers");
  await changeConfig("errors.deadletterqueue.topic.name");
  await preview("Value", "jobs-daed");
  await shows(dialog(), 'Topic "jobs-daed" does not exist');
});

const note = (...fields) =>
  JSON.stringify({
    type: "record",
    name: "Note",
    fields: [{ name: "text", type: "string" }, ...fields],
  });

test("Produce encodes with the topic's schema, and reports the offset", async () => {
  await cluster.create("notes", 1);
  await produce("notes", 2);
  await cluster.cli("schema add notes-value -", note());
  await visit("topics/notes");
  await press("Produce");
  await dialog().locator("[name=value]").fill('{"text":"hi"}');
  assert.equal(await apply("Produce"), "Produced to notes, partition 0, offset 2.");
  const [record] = (await cluster.api("GET /topics/notes/records?from=2&decode")).records;
  assert.ok(record.value_schema);
});

test("an incompatible schema cannot be added, and the tabs keep the chosen version", async () => {
  const optional = ["a", "b"].map((name) => ({ name, type: "int", default: 0 }));
  for (const count of [0, 1, 2]) {
    await cluster.cli("schema add memos-value -", note(...optional.slice(0, count)));
  }
  await visit("schemas/memos-value?version=2");
  await page.getByRole("link", { name: "Changes" }).click();
  await shows(page, "From version 1 to 2");
  await press("Add a version");
  await preview("Schema", note({ name: "needed", type: "int" }));
  await shows(dialog(), "The schema is not compatible");
  assert.equal(await isEnabled("Add"), false);
});
