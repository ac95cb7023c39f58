// The list of records has what was produced, or says what it lacks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import {
  cluster,
  createMinutes,
  exported,
  MINUTE_MS,
  NOON_UTC,
  page,
  press,
  produce,
  showsTexts,
  useConsole,
  visit,
} from "./fixture.js";
import { openTransaction } from "./transaction.js";

useConsole();

const showsOffsets = (...offsets) => showsTexts(page.locator(".opener"), offsets);
const showsCount = (text) => page.getByRole("heading", { name: text, exact: true }).waitFor();
const cellsOf = (number) => page.locator(`tr.pickable td:nth-child(${number})`);

async function visitLive(topic) {
  await visit(`topics/${topic}`);
  await page.getByText("live", { exact: true }).waitFor();
  await page.locator(".loading").waitFor({ state: "detached" });
}

/** Pauses the live view, and waits until its connection is closed. */
const pause = () =>
  Promise.all([
    page.waitForEvent("requestfailed", (it) => it.url().includes("/tail")),
    press("Pause"),
  ]);

test("From is the older end and To the newer end, in both orders", async () => {
  await createMinutes("minutes");
  await produce("minutes", 1, () => ({ timestamp: Date.now() - MINUTE_MS }));
  await visit("topics/minutes?from=@-1h");
  await showsOffsets(180);

  await visit("topics/minutes");
  await press('Pick a time for "From"');
  await page.keyboard.press("Escape");
  const pickers = page.locator("[type=datetime-local]");
  await pickers.first().fill("2013-01-02T13:10");
  await pickers.last().fill("2013-01-02T13:13");
  assert.equal(await page.getByLabel("From").inputValue(), "@2013-01-02 13:10");
  await press("Search");
  await showsOffsets(12, 11, 10);
  await page.getByLabel("Order").selectOption("Oldest first");
  await press("Search");
  await showsOffsets(10, 11, 12);
  assert.deepEqual(
    (await exported()).map((line) => JSON.parse(line).offset),
    [10, 11, 12],
  );

  await visit("topics/minutes?from=7d");
  await shows(page.getByRole("alert"), '"From": for a time, write @7d');
});

test("an export has all matches, although the page shows only the first", async () => {
  await cluster.create("flights", 3);
  await produce("flights", 4200, (n) => ({ value: { n, dest: n % 2 ? "SEA" : "MIA" } }));
  await visit("topics/flights?field=dest%3DSEA");
  await showsCount("50 records");
  const numbers = (await exported()).map((line) => JSON.parse(JSON.parse(line).value).n);
  assert.deepEqual(
    numbers.toSorted((a, b) => a - b),
    Array.from({ length: 2100 }, (_, n) => 2 * n + 1),
  );
  await shows(page, "Exported 2,100 records to flights.jsonl");
  assert.equal((await exported("Only the records shown")).length, 50);
});

test("records that are deleted while the view is paused are reported", async () => {
  await cluster.create("trimmed", 1);
  await produce("trimmed", 51);
  await visitLive("trimmed");
  await pause();
  await produce("trimmed", 20);
  await cluster.api("POST /topics/trimmed/trim", { body: { before: "end" } });
  await produce("trimmed", 5);
  await press("Resume");
  await shows(page, "lacks offsets 51 to 70 of partition 0, which were deleted first");
  await showsCount("55 records");
});

test("after a burst the newest records are on top, and the loaded rows stay", async () => {
  await cluster.create("burst", 2);
  const now = Date.now();
  await produce("burst", 70, () => ({ partition: 0, timestamp: now - 2000 }));
  await visitLive("burst");
  await press("Show more");
  await showsCount("70 records");
  await pause();
  await produce("burst", 3000, () => ({ partition: 1, timestamp: now - 1000 }));
  await produce("burst", 5, (n) => ({ partition: 0, timestamp: now, value: `newest ${n}` }));
  await press("Resume");
  await shows(page, "Only the newest 100 of the 3,005 records that arrived live are shown");
  const values = await cellsOf(5).allTextContents();
  assert.deepEqual(values.slice(0, 6), [4, 3, 2, 1, 0].map((n) => `newest ${n}`).concat("v2999"));
  assert.equal(values.length, 170);
  await shows(page, "Records are left out here");
  await shows(page, "This list may be incomplete");
  await press("Reload the list");
  await showsCount("50 records");
});

test("records behind an open transaction are reported, and appear when it commits", async (t) => {
  await cluster.create("held", 1);
  await produce("held", 5);
  const commit = await openTransaction(t, cluster, "teller", "held");
  await produce("held", 20);
  await visitLive("held");
  await shows(page, /Newer records of held\/0 cannot be read yet: .*"teller"/);
  await shows(page, "This list may be incomplete");
  await showsCount("5 records");
  assert.equal((await exported()).length, 5);
  await shows(page.locator(".outcome"), "cannot be read yet");
  await commit();
  await showsCount("26 records");
});

test("the histogram says how many records it covers", async () => {
  await createMinutes("shuffled");
  await visit("topics/shuffled");
  await shows(page, "180 records over time");
  await produce("shuffled", 1, () => ({ timestamp: NOON_UTC + 60 * MINUTE_MS }));
  const buckets = await cluster.api("GET /topics/shuffled/histogram");
  await visit("topics/shuffled");
  await shows(page, `${buckets.reduce((sum, it) => sum + it.offsets, 0)} records over time`);
});

test("a search in a familiar spelling finds the record, or gets a hint", async () => {
  await cluster.create("visits", 1);
  await produce("visits", 2, (n) => ({
    value: { user: { id: 41 + n, name: "ada" } },
    headers: { source: n ? "web" : "app" },
  }));
  const search = (query) => visit(`topics/visits?${new URLSearchParams(query)}`);
  await search({ header: "source: web" });
  await showsOffsets(1);
  await search({ field: "user.id = 42" });
  await shows(page.getByRole("alert"), '"JSON field" only tests for equality');
  await search({ field: 'user.name="ada"' });
  await shows(page, "quotes are part of the text");
  await search({ where: "user.id >> 42" });
  await showsTexts(page.locator(".condition mark"), [">"]);
  await inspect(page, "wrong-condition");
  await page.getByLabel("Where").fill("user.id = 42");
  await press("Search");
  await showsOffsets(1);
  assert.equal(await page.getByRole("alert").count(), 0);
});

test("keys and values are displayed as numbers, UUIDs or hex on request", async () => {
  await cluster.create("binary", 1);
  const keys = ["000000000000002a", "ffdfffffffffffff", "3ff8000000000000", "ab".repeat(16)];
  const base64 = (hex) => Buffer.from(hex, "hex").toString("base64");
  await produce("binary", keys.length, (n) => ({ key: { base64: base64(keys[n]) }, value: "hi" }));
  await visit("topics/binary?order=oldest");
  for (const [display, row, text] of [
    ["integer", 0, "42"],
    ["integer", 1, "-9007199254740993"],
    ["float", 2, "1.5"],
    ["uuid", 3, "abababab-abab-abab-abab-abababababab"],
  ]) {
    await page.getByLabel("Display of keys").selectOption(display);
    await showsTexts(cellsOf(4).nth(row), [text]);
  }
  await page.getByLabel("Display of values").selectOption("hex");
  await showsTexts(cellsOf(5).first(), ["68 69"]);
});

test("a decoded record links to the subject and version of its schema", async () => {
  await cluster.create("names", 1);
  await cluster.cli("schema add names-value -", '"string"');
  await cluster.cli("produce names --schema names-value", '"ada"\n');
  await visit("topics/names");
  await press("0");
  await page.getByRole("link", { name: "names-value, version 1" }).click();
  await page.getByRole("heading", { name: "Version 1" }).waitFor();
});
