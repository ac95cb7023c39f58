// Measures the console and the HTTP API at one broker. It is no test: run it on an idle machine.
//
//   BINARIES=target/release node tests/web/figures.js [validation]

import { randomBytes } from "node:crypto";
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

/** The processor time that the broker has used. */
function brokerSeconds(cluster) {
  const stat = readFileSync(`/proc/${cluster.brokers.get(1).process.pid}/stat`, "utf8").split(" ");
  return (+stat[13] + +stat[14]) / 100;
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
async function watching(cluster, browser, places, seconds = WATCH_SECONDS) {
  const session = await browser.newBrowserCDPSession();
  const used = async () => {
    const { processInfo } = await session.send("SystemInfo.getProcessInfo");
    return [processInfo.reduce((sum, it) => sum + it.cpuTime, 0), brokerSeconds(cluster)];
  };
  for (const place of [null, ...places]) {
    const tab = await openTab(browser);
    if (place) await tab.goto(cluster.url(`/ui/#/${place}`)).then(() => shows(tab, "Light / dark"));
    await delay(4000);
    const before = await used();
    await delay(1000 * seconds);
    const shares = (await used()).map((it, at) => ((100 * (it - before[at])) / seconds).toFixed(2));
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

/** The broker's processor time for the same file, with validation by id and without. */
async function validating(cluster) {
  await cluster.cli("schema add id-value -", '"bytes"');
  for (const [bytes, codec] of [
    [1024, "none"],
    [1024, "lz4"],
    [100, "none"],
    [100, "lz4"],
  ]) {
    const line = () =>
      `\0\0\0\0\x01${randomBytes(bytes / 4)
        .toString("hex")
        .padEnd(bytes - 5, "x")}\n`;
    const piece = range((4e6 / bytes) >> 0)
      .map(line)
      .join("");
    const file = cluster.write("records", piece.repeat(80));
    const cost = async (topic) => {
      const config = { "schema.validation.value": topic };
      await cluster.create(topic, 1, { config });
      const before = brokerSeconds(cluster);
      await cluster.cli(`produce ${topic} ${file} -z ${codec}`);
      const used = brokerSeconds(cluster) - before;
      await cluster.api(`DELETE /topics/${topic}`);
      return used;
    };
    const ratios = [];
    await cost("none");
    for (const round of range(3 * ROUNDS)) {
      const order = round % 2 ? ["id", "none"] : ["none", "id"];
      const used = { [order[0]]: await cost(order[0]), [order[1]]: await cost(order[1]) };
      ratios.push(used.id / used.none);
    }
    console.log(`validation by id, ${bytes} bytes, ${codec}: ${spread(ratios)}`);
  }
}

const cluster = await Cluster.start({ count: 1 });
if (process.argv[2] === "validation") {
  await validating(cluster).finally(() => cluster.stop());
  process.exit();
}
size();
await producing(cluster);
await openShop(cluster);
const browser = await launch();
await opening(cluster, browser, "overview", "Brokers up");
await watching(cluster, browser, ["overview", "topics/orders", "groups/billing"]);
const missing = 5000 - (await cluster.api("GET /topics")).length;
await cluster.cli(["topic", "create", ...range(missing).map((n) => `topic-${n}`)]);
const body = { to: "start", topics: ["topic-0"] };
await each(9998, 32, (n) => cluster.api(`POST /groups/group-${n}/seek`, { body }));
await opening(cluster, browser, "topics", "5,000 topics");
await opening(cluster, browser, "groups", "10,000 groups");
await watching(cluster, browser, ["overview"], 6 * WATCH_SECONDS);
await Promise.all([browser.close(), cluster.stop()]);
