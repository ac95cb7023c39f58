// A cluster in UTC and a tab in Berlin, which all tests of a file share.

import { readFileSync } from "node:fs";
import { after, before } from "node:test";
import { launch, openTab, shows } from "./browser.js";
import { Cluster, PASSWORD, until } from "./cluster.js";

export const MINUTE_MS = 60_000;
/** 13:00 in Berlin. */
export const NOON_UTC = Date.UTC(2013, 0, 2, 12);

export let cluster;
export let page;

/** Starts both before the file's tests. The options are those of `Cluster.start`. */
export function useConsole(options) {
  let browser;
  before(async () => {
    process.env.TZ = "UTC";
    browser = await launch();
    cluster = await Cluster.start({ count: 1, ...options });
    page = await openTab(browser, "Europe/Berlin");
    await page.clock.install();
  });
  after(() => Promise.all([browser?.close(), cluster?.stop()]));
}

/** Opens a view by way of an empty one, so that nothing of the previous view can satisfy a test. */
export async function visit(place) {
  await page.goto(cluster.url("/ui/#/nowhere"));
  await page.getByText("No such page").waitFor();
  await page.goto(cluster.url(`/ui/#/${place}`));
}

/** Advances the tab's clock, which keeps running, to save the wait for a refresh. */
export const skipSeconds = (seconds) => page.clock.fastForward(1000 * seconds);

export const dialog = () => page.getByRole("dialog");

export const press = (name, within = page) =>
  within.getByRole("button", { name, exact: true }).first().click();

export async function logIn(user) {
  await page.goto(cluster.url("/ui/icon.svg"));
  await page.evaluate(() => sessionStorage.clear());
  await page.goto(cluster.url("/"));
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(PASSWORD);
  await press("Log in");
  await shows(page, "Log out");
}

export async function preview(label, text) {
  await dialog().getByLabel(label).fill(text);
  await press("Preview");
}

/** Presses the dialog's last button, and returns the outcome that the page then reports. */
export async function apply(verb) {
  await press(verb, dialog());
  await dialog().waitFor({ state: "detached" });
  return page.locator(".outcome .notice").textContent();
}

/** Produces `count` records. `record` gives the fields of the record with a number. */
export const produce = (topic, count, record = () => ({})) =>
  cluster.api(`POST /topics/${topic}/records?keep_partitions`, {
    body: Array.from({ length: count }, (_, n) => ({ value: `v${n}`, ...record(n) })),
  });

/** A topic with one record a minute, from noon in UTC on. */
export async function createMinutes(topic) {
  await cluster.create(topic, 1);
  await produce(topic, 180, (n) => ({ timestamp: NOON_UTC + n * MINUTE_MS }));
}

/** Waits until the elements have exactly these texts. */
export const showsTexts = (locator, texts) =>
  until(`the texts ${texts}`, async () => {
    const shown = await locator.allTextContents();
    return shown.join() === texts.join();
  });

/** The lines of an export with the dialog's default choices, or with these. */
export async function exported(...choices) {
  await press("Export");
  for (const text of choices) {
    await dialog().locator("select", { hasText: text }).selectOption(text);
  }
  const [download] = await Promise.all([page.waitForEvent("download"), apply("Export")]);
  return readFileSync(await download.path(), "utf8")
    .trimEnd()
    .split("\n");
}
