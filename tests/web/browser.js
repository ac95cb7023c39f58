// Chromium, and what every page of the console must pass.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import axe from "axe-core";
import { chromium } from "playwright-core";

export const WIDE = { width: 1360, height: 860 };
export const NARROW = { width: 360, height: 740 };

export function launch() {
  const found = execFileSync("sh", ["-c", 'command -v "$0"', process.env.CHROMIUM ?? "chromium"]);
  const args = [
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
  ];
  return chromium.launch({ executablePath: found.toString().trim(), args });
}

/** A tab that collects its exceptions and the violations of its policy in `faults`. */
export async function openTab(browser, timezoneId = "UTC") {
  const context = await browser.newContext({ viewport: WIDE, timezoneId });
  const page = await context.newPage();
  page.setDefaultTimeout(60_000);
  page.faults = [];
  page.on("pageerror", (error) => page.faults.push(error.stack));
  page.on("dialog", (dialog) => page.faults.push(dialog.message()));
  page.on("console", (message) => {
    const isFault =
      message.type() === "error" && !message.text().startsWith("Failed to load resource");
    if (isFault) page.faults.push(message.text());
  });
  return page;
}

export async function shows(page, text) {
  await page.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Checks the page wide in light, and narrow in dark. With SCREENSHOTS, it saves both there. */
export async function inspect(page, name) {
  await page.locator(".loading").first().waitFor({ state: "detached" });
  await page.evaluate(axe.source);
  for (const [size, colorScheme] of [
    [NARROW, "dark"],
    [WIDE, "light"],
  ]) {
    await page.setViewportSize(size);
    await page.emulateMedia({ colorScheme });
    if (process.env.SCREENSHOTS) {
      mkdirSync(process.env.SCREENSHOTS, { recursive: true });
      await page.screenshot({
        path: join(process.env.SCREENSHOTS, `${name}-${size.width}.png`),
        caret: "initial",
      });
    }
    const { violations } = await page.evaluate(() =>
      window.axe.run({ preload: false, resultTypes: ["violations"] }),
    );
    const found = violations.map(
      (it) => `${it.id}: ${it.nodes[0].html} ${it.nodes[0].failureSummary}`,
    );
    assert.deepEqual(found, [], `${name} at ${size.width}`);
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    assert.ok(width <= size.width, `${name} is ${width} px wide`);
  }
  assert.deepEqual(page.faults, [], name);
}
