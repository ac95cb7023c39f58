// The lag of groups and the dead letters of queues, compared with what the tests have left unread.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import { until } from "./cluster.js";
import { cluster, page, press, produce, showsTexts, useConsole, visit } from "./fixture.js";

useConsole({
  settings: () => ({ "compaction.check_ms": 100, "compaction.active_segment_ms": 100 }),
});

const seek = (group, to, topics) =>
  cluster.api(`POST /groups/${group}/seek`, { body: { to, topics } });
const column = (label, number) =>
  page.getByRole("group", { name: label, exact: true }).locator(`td:nth-child(${number})`);
const stat = (name) => page.locator(".stats > div", { hasText: name }).locator("dd");

test("a stopped group comes first among many, with its worst partition", async () => {
  await cluster.create("orders", 3);
  await produce("orders", 300, (n) => ({ partition: n % 3 }));
  for (let n = 0; n < 30; n += 1) await seek(`done-${n}`, "end", "orders");
  await cluster.cli("group seek stopped --to-file -", "orders 0 100\norders 1 100\norders 2 30\n");

  await visit("overview");
  const first = page.locator(".findings li", { hasText: "Group " }).first();
  assert.match(
    await first.textContent(),
    /stopped has a lag of 70In orders\/2, .* 70 records are left/,
  );
  await shows(page, "measured the lag of 31 of 31 groups, and diagnosed the 20 furthest behind");
  assert.equal(await page.locator(".findings li", { hasText: "Group done-" }).count(), 0);
  await visit("groups/stopped");
  await shows(page, "orders/2 (and 2 more with this cause)");
  await showsTexts(column("Partitions", 2), ["70", "0", "0"]);

  await visit("groups");
  await showsTexts(column("Groups", 1).first(), ["stopped"]);
  await showsTexts(column("Groups", 6).first(), ["70"]);
  await page.getByRole("button", { name: "Group", exact: true }).press("Enter");
  await showsTexts(column("Groups", 1).nth(2), ["done-2"]);
  await press("Group");
  await showsTexts(column("Groups", 1).nth(1), ["done-29"]);
});

test("the lag is shown for each topic, also among the readers of a topic", async () => {
  for (const [topic, records] of Object.entries({ few: 3, many: 40 })) {
    await cluster.create(topic, 1);
    await produce(topic, records);
  }
  await seek("both", "start", ["few", "many"]);
  await visit("groups/both");
  await showsTexts(column("Topics", 1), ["many", "few"]);
  await showsTexts(column("Topics", 2), ["40", "3"]);
  await visit("topics/few/readers");
  await showsTexts(column("Groups", 6), ["3"]);
});

test("the list says when it has not measured the lag of every group", async () => {
  await cluster.create("idle", 1);
  await Promise.all(Array.from({ length: 101 }, (_, n) => seek(`idle-${n}`, "end", "idle")));
  await visit("groups?search=idle");
  await shows(page, "Sorting by lag covers 100 of 101 groups");
});

test("the lag in a compacted topic is marked as an upper bound", async () => {
  await cluster.create("latest", 1, { compact: true });
  await produce("latest", 1000, (n) => ({ key: `k${n % 5}` }));
  await seek("mirror", "start", "latest");
  await until("the compaction", async () => (await cluster.api("GET /groups/mirror")).lag_accuracy);
  await visit("groups/mirror");
  await showsTexts(stat(/^Lag/), ["≤ 1,000records"]);
});

/** Rejects two jobs with the exit status 65, and accepts a third. */
async function rejectTwoJobs(group, topic) {
  await cluster.create(topic, 1);
  await cluster.cli(`produce ${topic}`, "65\n0\n65\n");
  const words = ["queue", "work", group, topic, "-e", "--", "sh", "-c", "exit $(cat)"];
  await once(cluster.begin(words, { stdio: "ignore" }), "exit");
}

test("dead letters that a queue keeps are counted, and the columns are explained", async () => {
  await rejectTwoJobs("mail", "mails");
  await visit("groups/mail");
  await showsTexts(stat("Jobs given up"), ["2since the last reset"]);
  await shows(page, "The queues keep 2 dead letters");
  await page.getByText("What the columns mean").first().press("Enter");
  await shows(page, "Jobs that wait for an earlier job with the same key");
});

test("dead letters in a dead-letter topic are listed with their reasons", async () => {
  await cluster.cli("topic create print-dead -c errors.deadletterqueue.group.enable=true");
  await cluster.cli("group alter print -c errors.deadletterqueue.topic.name=print-dead");
  await rejectTwoJobs("print", "prints");
  await until(
    "the copies",
    async () => (await cluster.api("GET /topics/print-dead")).records === 2,
  );
  await visit("groups/print");
  await showsTexts(column("Dead letters", 2), ["exit status: 65", "exit status: 65"]);
  await showsTexts(stat("Jobs given up"), ["2since the last reset"]);
  await inspect(page, "dead-letters-copied");
  await page.getByRole("link", { name: "prints/0@2" }).click();
  await showsTexts(page.locator(".opener"), ["2"]);
});
