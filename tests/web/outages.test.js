// The console while brokers are down or do not respond.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import { until } from "./cluster.js";
import {
  cluster,
  dialog,
  page,
  press,
  produce,
  skipSeconds,
  useConsole,
  visit,
} from "./fixture.js";

useConsole({ count: 3 });

const colourOf = (locator) => locator.evaluate((element) => getComputedStyle(element).color);

test("a page turns grey and shows its age while its broker hangs, and recovers", async (t) => {
  await cluster.create("orders", 1);
  await visit("topics/orders");
  await shows(page, /^Updated \d\d:\d\d:\d\d \(Europe\/Berlin\)$/);
  const [status, live] = [page.locator(".top .badge"), page.getByText("live", { exact: true })];
  await live.waitFor();
  const grey = await colourOf(page.locator(".updated"));
  assert.notEqual(await colourOf(live), grey);

  const broker = cluster.brokers.get(1).process;
  t.after(() => broker.kill("SIGCONT"));
  broker.kill("SIGSTOP");
  // To the next refresh, and then until its answer is overdue.
  await skipSeconds(5);
  await skipSeconds(15);
  await shows(page, /Out of date: last updated \d+ (s|min) ago/);
  for (const figure of [
    status,
    page.locator(".stats dd").first(),
    page.getByText(/^(not )?live$/),
  ]) {
    assert.equal(await colourOf(figure), grey);
  }
  await inspect(page, "stale");
  broker.kill("SIGCONT");
  await page.locator(".stale").first().waitFor({ state: "detached" });
});

test("records that arrive while a partition is offline are listed when it is back", async () => {
  await cluster.cli("cluster balance --pause");
  await cluster.create("split", 2, { replicas: 1 });
  await cluster.cli("cluster move split 0 --to 1 --wait");
  await cluster.cli("cluster move split 1 --to 3 --wait");
  await produce("split", 35, (n) => ({ partition: n % 2 }));
  await cluster.kill(3);
  await visit("topics/split");
  await shows(page, "Partition 1 did not respond");
  await shows(page, "Some partitions have not been read");
  await press("Export");
  await press("Export", dialog());
  await shows(dialog(), "Nothing was exported, because partition 1 did not respond");
  await press("Cancel");

  await produce("split", 5, () => ({ partition: 0 }));
  await cluster.boot(3);
  await until("all records", async () => {
    // The first page may have been read just before the partition had a leader.
    await page.evaluate(() => document.querySelector("footer button")?.click());
    return (await page.locator("tr.pickable").count()) === 40;
  });
  await shows(page, "End of the list");
});

test("the overview does not stay healthy when all brokers are gone", async () => {
  await visit("overview");
  await shows(page, /^\d of 3/);
  await page.locator(".loading").first().waitFor({ state: "detached" });
  await Promise.all([1, 2, 3].map((id) => cluster.kill(id)));
  await skipSeconds(10);
  await page.locator(".stale .stats").waitFor();
  await page.locator(".stale .findings").first().waitFor();
  await shows(page, "The broker does not respond");
});
