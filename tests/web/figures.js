// Measures the console and the HTTP API at one broker. It is no test: run it on an idle machine.
//
//   BINARIES=target/release node tests/web/figures.js

import { readdirSync, readFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { setTimeout as delay } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { launch, openTab, shows } from "./browser.js";
import { Cluster } from "./cluster.js";
import { openShop } from "./shop.js";

const [ROUNDS, PRODUCE_SECONDS, WATCH_SECONDS] = [5, 3, 20];

const range = (count) => [...Array(count).keys()];
const spread = (values) => {
  const sorted = values.toSorted((a, b) => a - b).map((it) => Number(it.toPrecision(3)));
  return `${sorted[sorted.length >> 1]} (${sorted[0]}-${sorted.at(-1)})`;
};

/** Runs `work` for the numbers below `count`, `width` at a time. */
async function each(count, width, work) {
  const numbers = range(count).values();
  await Promise.all(
    range(width).map(async () => {
      for (const number of numbers) await work(number);
    }),
  );
}

function size() {
  const folder = new URL("../../crates/web/ui/", import.meta.url);
  const names = readdirSync(folder, { recursive: true }).filter((it) =>
    /\.(js|css|html|svg)$/.test(it),
  );
  const files = names.map((name) => readFileSync(new URL(name, folder)));
  const total = (all) => all.reduce((sum, it) => sum + it.length, 0);
  console.log(`size: ${total(files)} bytes, ${total(files.map((it) => gzipSync(it)))} with gzip`);
}

/** Opens a view in new tabs, whose caches are empty. */
async function opening(cluster, browser, place, text) {
  const [painted, usable] = [[], []];
  for (const _ of range(ROUNDS)) {
    const tab = await openTab(browser);
    await tab.addInitScript((wanted) => {
      const look = () => {
        if (document.body?.textContent.includes(wanted)) window.usableAt ??= performance.now();
      };
      new MutationObserver(look).observe(document, { childList: true, subtree: true });
    }, text);
    // A new tab takes a moment to start.
    await delay(500);
    await tab.goto(cluster.url(`/ui/#/${place}`));
    await tab.waitForFunction(() => window.usableAt && performance.getEntriesByType("paint")[1]);
    painted.push(await tab.evaluate(() => performance.getEntriesByType("paint")[1].startTime));
    usable.push(await tab.evaluate(() => window.usableAt));
    await tab.context().close();
  }
  console.log(`${place}: first paint ${spread(painted)} ms, "${text}" ${spread(usable)} ms`);
}

/** What an open view costs the browser and the broker, beside what the broker uses without it. */
async function watching(cluster, browser, places) {
  const session = await browser.newBrowserCDPSession();
  const used = async () => {
    const { processInfo } = await session.send("SystemInfo.getProcessInfo");
    const stat = readFileSync(`/proc/${cluster.brokers.get(1).process.pid}/stat`, "utf8").split(
      " ",
    );
    return [processInfo.reduce((sum, it) => sum + it.cpuTime, 0), (+stat[13] + +stat[14]) / 100];
  };
  for (const place of [null, ...places]) {
    const tab = await openTab(browser);
    if (place) await tab.goto(cluster.url(`/ui/#/${place}`)).then(() => shows(tab, "Light / dark"));
    await delay(4000);
    const before = await used();
    await delay(1000 * WATCH_SECONDS);
    const shares = (await used()).map((it, at) =>
      ((100 * (it - before[at])) / WATCH_SECONDS).toFixed(2),
    );
    console.log(`${place ?? "no page"}: browser ${shares[0]} %, broker ${shares[1]} % of a core`);
    await tab.context().close();
  }
}

/** Records a second, from four connections. */
async function overHttp(cluster) {
  const body = Buffer.from(`{"value":"${"x".repeat(1024)}"}\n`.repeat(1000));
  const agent = new Agent({ keepAlive: true });
  const post = () =>
    new Promise((done, fail) => {
      const take = (answer) => answer.resume().on("end", answer.statusCode === 200 ? done : fail);
      request(cluster.url("/api/v1/topics/http/records"), { method: "POST", agent }, take).end(
        body,
      );
    });
  await cluster.create("http", 1);
  const began = performance.now();
  let records = 0;
  await each(4, 4, async () => {
    while (performance.now() - began < 1000 * PRODUCE_SECONDS) {
      await post();
      records += 1000;
    }
  });
  const rate = (1000 * records) / (performance.now() - began);
  await cluster.api("DELETE /topics/http");
  agent.destroy();
  return rate;
}

async function producing(cluster) {
  const pairs = [];
  for (const _ of range(ROUNDS)) {
    const grpc = await cluster.cli(
      `bench produce --duration ${PRODUCE_SECONDS}s --warmup 0s --format json`,
    );
    pairs.push([await overHttp(cluster), JSON.parse(grpc).records_per_second]);
  }
  const [http, grpc] = [0, 1].map((side) => spread(pairs.map((pair) => pair[side])));
  console.log(
    `records/s: HTTP ${http}, gRPC ${grpc}, ratio ${spread(pairs.map(([a, b]) => a / b))}`,
  );
}

size();
const cluster = await Cluster.start({ count: 1 });
await producing(cluster);
await openShop(cluster);
const browser = await launch();
await opening(cluster, browser, "overview", "Brokers up");
await watching(cluster, browser, ["overview", "topics/orders", "groups/billing"]);
await cluster.cli(["topic", "create", ...range(4997).map((n) => `topic-${n}`)]);
const body = { to: "start", topics: ["topic-0"] };
await each(9998, 32, (n) => cluster.api(`POST /groups/group-${n}/seek`, { body }));
await opening(cluster, browser, "topics", "5,000 topics");
await opening(cluster, browser, "groups", "10,000 groups");
await Promise.all([browser.close(), cluster.stop()]);
