// The console while brokers are down or do not respond.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import { cluster, page, useConsole, visit } from "./fixture.js";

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

test("the overview does not stay healthy when all brokers are gone", async () => {
  await visit("overview");
  await shows(page, /^\d of 3/);
  await page.locator(".loading").first().waitFor({ state: "detached" });
  await Promise.all([1, 2, 3].map((id) => cluster.kill(id)));
  await page.locator(".stale .stats").waitFor();
  await page.locator(".stale .findings").first().waitFor();
  await shows(page, "The broker does not respond");
  await inspect(page, "all-gone");
});
