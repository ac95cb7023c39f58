// What the console shows is true, and an action does what its dialog says.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import { until } from "./cluster.js";
import {
  cluster,
  createMinutes,
  dialog,
  exported,
  MINUTE_MS,
  NOON_UTC,
  page,
  press,
  preview,
  produce,
  skipSeconds,
  useConsole,
  visit,
} from "./fixture.js";

useConsole();

test("a trim reads a time in the browser's zone, and its preview shows that time", async () => {
  await createMinutes("trimmed");
  await visit("topics/trimmed/partitions");
  await press("Trim");
  const label = "Delete the records before";
  for (const [typed, expected] of [
    ["@2013-01-02T14:00Z", "This deletes 120 records"],
    ["@2013-01-02 14:30 +02:00", "This deletes 30 records"],
    [`@${NOON_UTC + 5 * MINUTE_MS}`, "This deletes 5 records"],
    ["@2013-01-03", "before 2013-01-03 00:00:00.000 (Europe/Berlin)"],
    ["@today", /before \S+ 00:00:00.000 \(Europe\/Berlin\)/],
    ["@00:01", /before \S+ 00:01:00.000 \(Europe\/Berlin\)/],
    ["@-1h30m", "This deletes 180 records"],
    ["@2013/01/02 14:00:00", "is not a time that the console can read"],
    ["@2013-03-31 02:30", "There is no 2013-03-31 02:30 in Europe/Berlin"],
    ["@2013-01-02T14:00", "This deletes 60 records"],
  ]) {
    await preview(label, typed);
    await shows(dialog(), expected);
  }
  await shows(dialog(), "before 2013-01-02 14:00:00.000 (Europe/Berlin)");
  await page.getByLabel("To confirm").fill("trimmed");
  await inspect(page, "trim-by-time");
  await press("Trim", dialog());
  await dialog().waitFor({ state: "detached" });
  assert.equal((await cluster.api("GET /topics/trimmed")).partitions[0].log_start_offset, 60);
});

test("a search and a seek find a record by the time that the page shows for it", async () => {
  await createMinutes("sought");
  await cluster.cli("group seek replay --to start --topics sought");
  await visit("topics/sought?from=10&order=oldest");
  const firstRow = page.locator("tr.pickable").first();
  const shown = await firstRow.getByRole("cell").nth(2).textContent();
  assert.equal(shown, "2013-01-02 13:10:00.000");

  await visit(`topics/sought?from=${encodeURIComponent(`@${shown}`)}&order=oldest`);
  assert.equal(await firstRow.locator(".opener").textContent(), "10");
  await inspect(page, "from-a-time");

  await visit("groups/replay");
  await press("Reset offsets");
  await preview("Resume at", `@${shown}`);
  await shows(dialog(), `from ${shown} (Europe/Berlin) on`);
  await press("Reset offsets", dialog());
  await dialog().waitFor({ state: "detached" });
  assert.equal((await cluster.api("GET /groups/replay")).partitions[0].committed, 10);
});

test("a search that is read to its end shows and exports every match", async () => {
  await cluster.create("flights", 3);
  await produce("flights", 4200, (n) => ({ value: { n, dest: n % 2 ? "SEA" : "MIA" } }));
  // Larger pages than the console asks for, to save clicks.
  await page.route("**/flights/records?*", (route) =>
    route.continue({ url: route.request().url().replace("limit=50", "limit=700") }),
  );
  await visit("topics/flights?field=dest%3DSEA&order=oldest");
  await shows(page, "more records to read");
  await until("the end of the search", async () => {
    await page.evaluate(() => document.querySelector("footer button")?.click());
    return page.locator("footer", { hasText: "End of the list" }).count();
  });
  await page.getByRole("heading", { name: "2,100 records" }).waitFor();
  const lines = await exported("Only the records shown");
  assert.equal(new Set(lines).size, 2100);
});

test("lag, advice and a seek cover the partitions in which a group has no commit", async () => {
  await cluster.create("orders", 3);
  await produce("orders", 300, (n) => ({ partition: n % 3 }));
  await cluster.cli("group seek billing --to-file -", "orders 0 100\n");
  const lag = async () => (await cluster.api("GET /groups/billing")).lag;
  assert.equal(await lag(), 200);

  const lines = await cluster.api("GET /groups/billing/explain");
  const [, advice] = lines.find((it) => it.partition === 1).explanation.split(": highwater ");
  assert.equal((await cluster.cli(advice)).trim().split("\n").length, 100);
  assert.equal(await lag(), 200);

  await visit("groups/billing");
  await shows(page, "orders/2");
  await inspect(page, "uncommitted");
  await press("Reset offsets");
  await preview("Resume at", "end");
  await shows(dialog(), "The group will skip 200 records");
  await press("Cancel");
});

test("an edited Protobuf record is sent again as the same message", async () => {
  await cluster.create("payments", 1);
  const schema = `syntax = "proto3"; package shop;
    message Paid { int32 cents = 1; } message Refunded { int32 cents = 1; }`;
  for (const part of ["key", "value"]) await cluster.cli(`schema add payments-${part} -`, schema);
  const encoding = "schema=payments-value&message=Refunded&key_schema=payments-key";
  await cluster.api(`POST /topics/payments/records?${encoding}&key_message=Refunded`, {
    body: { key: '{"cents":1}', value: '{"cents":5}' },
  });
  await visit("topics/payments");
  await press("0");
  await press("Send again");
  await dialog().locator("[name=key]").fill('{"cents":2}');
  await dialog().locator("[name=value]").fill('{"cents":7}');
  await inspect(page, "protobuf-again");
  await press("Produce", dialog());
  await dialog().waitFor({ state: "detached" });
  const { records } = await cluster.api("GET /topics/payments/records?decode");
  assert.deepEqual(
    [records[1].key, records[1].key_message, records[1].value, records[1].value_message],
    ['{"cents":2}', "shop.Refunded", '{"cents":7}', "shop.Refunded"],
  );

  // An export names the message of each record, and that holds unless the request names another.
  await cluster.create("copies", 1);
  const copy = "POST /topics/copies/records?schema=payments-value&key_schema=payments-key";
  await cluster.api(copy, { body: [records[1], { ...records[1], value_message: "Paid" }] });
  await cluster.api(`${copy}&message=Paid`, { body: records[1] });
  const copies = (await cluster.api("GET /topics/copies/records?decode")).records;
  assert.deepEqual(
    copies.map((it) => `${it.key_message} ${it.value_message}`),
    ["shop.Refunded shop.Refunded", "shop.Refunded shop.Paid", "shop.Refunded shop.Paid"],
  );
});

test("the preview of a lower retention counts from the append, not from timestamps", async () => {
  const lost = async (topic, retention) => {
    const body = { config: { "retention.ms": retention }, dry_run: true };
    const [change] = await cluster.api(`PATCH /topics/${topic}`, { body });
    assert.equal(change.may_lose_more, undefined);
    return change.records_lost;
  };
  await createMinutes("history");
  assert.equal(await lost("history", "1d"), 0);
  await cluster.create("ahead", 1);
  await produce("ahead", 20, () => ({ timestamp: Date.now() + 50 * MINUTE_MS }));
  assert.equal(await lost("ahead", "5s"), 20);
});

test("the settings follow a change while they are open", async () => {
  await visit("cluster/settings?search=compaction.bytes_per_second");
  await shows(page, "67108864");
  await cluster.cli("cluster config set compaction.bytes_per_second=1234567");
  await skipSeconds(15);
  await shows(page, "1234567");
});
