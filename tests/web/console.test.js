// The console in Chromium, against three brokers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { gzipSync } from "node:zlib";
import { inspect, launch, openTab, shows } from "./browser.js";
import { Cluster, PASSWORD, until } from "./cluster.js";
import { openShop, order } from "./shop.js";

const MARKUP = '<img src=x onerror=alert(1)><a href="//example.com">x</a>';

let cluster;
let browser;
let page;
before(async () => {
  browser = await launch();
  cluster = await Cluster.start();
  page = await openTab(browser);
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

const visit = (place) => page.goto(cluster.url(`/ui/#/${place}`));
const dialog = () => page.getByRole("dialog");
const press = (name, within = page) =>
  within.getByRole("button", { name, exact: true }).first().click();

test("every file of the console is served, and all are 150 KB at most when compressed", async () => {
  const folder = new URL("../../crates/web/ui/", import.meta.url);
  let bytes = 0;
  for (const name of readdirSync(folder, { recursive: true }).filter((it) =>
    /\.(js|css|html|svg)$/.test(it),
  )) {
    const served = await (await fetch(cluster.url(`/ui/${name}`))).text();
    assert.equal(served, readFileSync(new URL(name, folder), "utf8"), name);
    bytes += gzipSync(served).length;
  }
  assert.ok(bytes > 10_000 && bytes <= 150_000, `${bytes}`);
});

test("a newcomer creates a topic and sees a record come, by keyboard alone", async () => {
  const tabTo = async (name) => {
    await until(name, async () => {
      await page.keyboard.press("Tab");
      return (await page.evaluate(() => document.activeElement.textContent)) === name;
    });
    await page.keyboard.press("Enter");
  };
  await visit("schemas");
  await shows(page, "No schemas yet");
  await inspect(page, "no-schemas");
  await page.goto(cluster.url("/"));
  await shows(page, "Begin with a topic");
  await inspect(page, "empty");
  await tabTo("Create a topic");
  await dialog().waitFor();
  await inspect(page, "create");
  await page.keyboard.type("greetings\n");
  await shows(page, "No records yet");
  await inspect(page, "no-records");
  await tabTo("Produce");
  await dialog().waitFor();
  await page.keyboard.type("ada");
  await page.keyboard.press("Tab");
  await page.keyboard.type("hello");
  await tabTo("Produce");
  await page.getByRole("cell", { name: "hello", exact: true }).waitFor();
  await cluster.cli("produce greetings", "from a terminal\n");
  await shows(page, "from a terminal");
  await tabTo("1");
  await shows(page, "Send again");
});

test("each page shows real data, accessibly, on a phone and on a desk", async (t) => {
  await openShop(cluster);
  await once(cluster.example("iot", "--feed"), "exit");
  const app = cluster.example("iot");
  let number = 12_000;
  const feed = setInterval(() => {
    const body = [...Array(1 + (number % 5))].map(() => order(number++));
    cluster.fetch("POST /topics/orders/records", { body }).catch(() => {});
  }, 1500);
  t.after(() => {
    clearInterval(feed);
    app.kill();
  });
  const [{ app: name }] = await until("the app", async () => {
    const apps = await cluster.api("GET /apps");
    return apps[0]?.tasks > 0 && apps;
  });
  await page.reload();
  for (const [file, place, text] of [
    ["overview", "", "Group shipping"],
    ["topics", "topics", "4,000"],
    ["records", "topics/orders", "records over time"],
    [
      "search",
      "topics/orders?field=ship_to.city%3DOslo&key=customer-1003",
      /more records to read|End of the list/,
    ],
    ["partitions", "topics/orders/partitions", "(leader)"],
    ["keys", "topics/orders/keys", "a sample: the newest"],
    ["readers", "topics/orders/readers", "shipping"],
    ["configs", "topics/payments/configs", "set here"],
    ["groups", "groups", /^\d+ min$/],
    ["group", "groups/shipping", "and 5 more with this cause"],
    ["members", "groups/billing", "127.0.0.1"],
    ["subjects", "schemas", "JSON Schema"],
    ["schema", "schemas/payments-value", "upgrade consumers first"],
    ["changes", "schemas/payments-value/changes", "From version 1 to 2"],
    ["protobuf", "schemas/shipments-value", "message Shipment"],
    ["decoded", "topics/payments", '"currency":"EUR"'],
    ["apps", "apps", "running"],
    ["app", `apps/${name}`, /≥ \d{4}-/],
    ["late", `apps/${name}/late`, "Events that came too late"],
    ["dead", `apps/${name}/dead`, "None"],
    ["brokers", "cluster", "zone-c"],
    ["moves", "cluster/moves", "No partition is being moved"],
    ["backup", "cluster/backup", "highwater remote status"],
    ["clients", "cluster/clients", "billing"],
    ["transactions", "cluster/transactions", "highwater transaction list"],
    ["slow-log", "cluster/slow-log", "highwater cluster slowlog"],
    ["settings", "cluster/settings?search=web", "server.web.max_tails"],
  ]) {
    await visit(place);
    await shows(page, text);
    if (file === "records") await page.locator(".opener").nth(3).click();
    await inspect(page, file);
    if (file === "records" && process.env.UPDATE_SCREENSHOT) {
      await page.screenshot({ path: "../../docs/console.png", caret: "initial" });
    }
  }
});

test("markup stays text, numbers stay exact, and an export holds no formula", async () => {
  await cluster.create("hostile", 1);
  const record = {
    key: "=1+1",
    value: `{"${MARKUP.replaceAll('"', "'")}":18446744073709551615}`,
    headers: { [MARKUP]: MARKUP },
  };
  const body = [
    { ...record, timestamp: 1e12 },
    { key: "a\u202eb\u0007", value: " @cmd" },
  ];
  await cluster.api("POST /topics/hostile/records", { body });
  // Only Kafka's clients can store such a time.
  const distant = (text) => text.replace(":1000000000000}", ":9007199254740993}");
  await page.route("**/hostile/records?*", async (route) =>
    route.fulfill({ body: distant(await (await route.fetch()).text()) }),
  );
  cluster.begin(["consume", "hostile", "-g", MARKUP, "--client-id", MARKUP], { stdio: "ignore" });
  const isInert = async () =>
    assert.equal(await page.locator('main img, a:not([href^="#/"])').count(), 0);
  await visit("topics/hostile");
  await shows(page, "a\\u202eb\\u0007");
  await press("0");
  for (const text of [MARKUP, "18446744073709551615", "9007199254740993"]) await shows(page, text);
  await isInert();
  await inspect(page, "markup");
  const exported = async (format) => {
    await press("Export");
    await dialog().getByLabel("Format").selectOption(format);
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      press("Export", dialog()),
    ]);
    return readFileSync(await download.path(), "utf8");
  };
  assert.equal(
    await exported("JSON Lines"),
    distant(await cluster.cli("consume hostile -e --format json")),
  );
  assert.match(await exported("CSV"), /,9007199254740993,"'=1\+1",.*,"' @cmd",/s);
  await press("Send again");
  await press("Produce", dialog());
  await dialog().waitFor({ state: "detached" });
  const { records } = await cluster.api("GET /topics/hostile/records?key=%3D1%2B1");
  assert.deepEqual(
    records.map((it) => [it.value, it.headers]),
    Array(2).fill([record.value, [{ key: MARKUP, value: MARKUP }]]),
  );
  for (const place of [
    "groups",
    `groups/${encodeURIComponent(MARKUP)}`,
    "cluster/clients",
    `topics/${encodeURIComponent(MARKUP)}`,
  ]) {
    await visit(place);
    await shows(page, MARKUP);
    await isInert();
  }
  assert.deepEqual(page.faults, []);
});

test("Where and To narrow the records, and a wrong condition shows its position", async () => {
  await cluster.create("sums", 1);
  const body = [5, 200, 7, 300, 400].map((total) => ({ value: { total } }));
  await cluster.api("POST /topics/sums/records", { body });
  const search = async (where, end, order) => {
    const form = await page.getByRole("search").elementHandle();
    await page.getByLabel("Where").fill(where);
    await page.getByLabel("To", { exact: true }).fill(end);
    await page.getByLabel("Order").selectOption(order);
    await press("Search");
    // Each search replaces the form, and would discard what is typed into the old one.
    await form.waitForElementState("hidden");
  };
  const showsOffsets = (...offsets) =>
    until(`the offsets ${offsets}`, async () => {
      const shown = await page.locator(".opener").allTextContents();
      return shown.join() === offsets.join();
    });
  await visit("topics/sums");
  await shows(page, '{"total":400}');
  await search("total > 100", "", "Newest first");
  await showsOffsets(4, 3, 1);
  await search("total > 100", "4", "Newest first");
  await showsOffsets(3, 1);
  await search("total > 100", "4", "Oldest first");
  await showsOffsets(1, 3);
  await page.reload();
  await showsOffsets(1, 3);
  await inspect(page, "where");
  await search("totl > 100", "4", "Oldest first");
  await shows(page, /no scanned record has the field/i);
  await search("total >", "4", "Oldest first");
  await shows(page, "at character 8");
  await visit("schemas");
  await cluster.cli("topic delete sums");
  assert.deepEqual(page.faults, []);
});

test("a schema is added, tried and compared, and its markup stays text", async () => {
  const schema = (...fields) => JSON.stringify({ type: "record", name: "R", doc: MARKUP, fields });
  const subject = `a/b?${MARKUP}`;
  await visit("schemas");
  await press("Add a schema");
  await dialog().getByLabel("Subject").fill(subject);
  await dialog().locator("[name=schema]").fill(schema());
  await press("Preview");
  await press("Add", dialog());
  await page.getByRole("heading", { name: subject }).waitFor();
  await page.getByRole("link", { name: "Try a change" }).click();
  await page.getByLabel("A new version").fill(schema({ name: "needed", type: "int" }));
  await press("Check");
  await shows(page, "The schema is not compatible.");
  await inspect(page, "trial");
  await press("Add a version");
  await dialog()
    .locator("[name=schema]")
    .fill(schema({ name: "a", type: "string", default: MARKUP }));
  await press("Preview");
  await press("Add", dialog());
  await shows(page, "of 2 versions");
  await page.getByRole("link", { name: "Changes" }).click();
  await page.locator(".added", { hasText: "<img src=x" }).waitFor();
  assert.equal(await page.locator('main img, a:not([href^="#/"])').count(), 0);
  assert.deepEqual(page.faults, []);
});

test("a decoded record is sent again byte for byte, or encoded anew if it is edited", async () => {
  await cluster.create("notes", 1);
  const field = { name: "text", type: "string" };
  const note = (...fields) => JSON.stringify({ type: "record", name: "Note", fields });
  await cluster.cli("schema add notes-value -", note(field));
  await cluster.cli("produce notes --schema notes-value", '{"text":"first"}\n');
  await cluster.cli(
    "schema add notes-value -",
    note(field, { name: "n", type: "int", default: 7 }),
  );
  await visit("topics/notes");
  await press("0");
  for (const edit of [undefined, '{"text":"edited"}']) {
    await press("Send again");
    if (edit) await dialog().locator("[name=value]").fill(edit);
    await press("Produce", dialog());
    await dialog().waitFor({ state: "detached" });
  }
  assert.equal(
    await cluster.cli("consume notes -e --decode"),
    '{"text":"first"}\n{"text":"first"}\n{"text":"edited","n":7}\n',
  );
});

test("a record that is sent again keeps its partition and the headers that are not edited", async () => {
  await cluster.create("replays", 6);
  const headers = [
    { key: "binary", value: { base64: "AAAAyA==" } },
    { key: "none", value: null },
    { key: "trace", value: "failed\r\n at a.b(C.java:7) " },
    { key: "x:retries", value: "3" },
    { key: "twice", value: { base64: "/w==" } },
    { key: "twice", value: "old" },
  ];
  const body = { key: "ada", value: "job", partition: 0, headers };
  await cluster.api("POST /topics/replays/records?keep_partitions", { body });
  await visit("topics/replays");
  await press("0");
  await press("Send again");
  const typed = dialog().locator("[name=headers]");
  /** The same edits for the text and for the JSON of the headers. */
  const edit = (text) => text.replace("3", "0").replace("/w==", "/g==").replace("old", "new");
  await typed.fill(edit(await typed.inputValue()));
  await press("Produce", dialog());
  await dialog().waitFor({ state: "detached" });
  const { records } = await cluster.api("GET /topics/replays/records?partitions=0");
  assert.deepEqual(records[1].headers, JSON.parse(edit(JSON.stringify(headers))));
});

test("a share group shows its queues, what holds them up, and its configs", async () => {
  await cluster.create("mails", 1);
  await cluster.cli("produce mails", "hello\n");
  await cluster.cli("group alter post -c queue.delay.ms=1h");
  await cluster.cli("group seek post --queue --to start --topics mails");
  await visit("groups/post");
  for (const text of ["Since the last reset", "Records wait for their back-off", "set here"]) {
    await shows(page, text);
  }
  await inspect(page, "queues");
  await press("Change", page.getByRole("row", { name: /^queue\.delay\.ms/ }));
  await page.getByLabel("Value").fill("");
  await press("Preview");
  await press("Change", dialog());
  const available = async () => (await cluster.api("GET /groups/post")).queues[0].state.available;
  await until("the record is due", async () => (await available()) === 1);
  await visit("schemas");
  await cluster.cli("group delete post");
  await cluster.cli("topic delete mails");
});

test("a change is previewed, and a loss must be confirmed by name", async () => {
  await visit("groups/shipping");
  await press("Reset offsets");
  await page.getByLabel("Resume at").fill("start");
  await press("Preview");
  await dialog().getByText("orders/5").waitFor();
  await inspect(page, "seek");
  const committed = async () => (await cluster.api("GET /groups/shipping")).partitions[0].committed;
  assert.ok((await committed()) > 0);
  await press("Reset offsets", dialog());
  await until("the seek", async () => (await committed()) === 0);

  await visit("topics/payments/configs");
  await press("Change", page.getByRole("row", { name: /^retention\.ms/ }));
  await page.getByLabel("Value").fill("soon");
  await press("Preview");
  await dialog().getByRole("alert").waitFor();
  await page.getByLabel("Value").fill("1");
  await press("Preview");
  await shows(page, "To confirm, type payments");
  await page.getByLabel("Value").fill("60d");
  await press("Preview");
  await press("Change", dialog());
  await page.getByRole("cell", { name: "5184000000 60 days", exact: true }).waitFor();

  await press("Delete");
  await shows(page, "This deletes 4,000 records in 3 partitions");
  assert.ok(await dialog().getByRole("button", { name: "Delete" }).isDisabled());
  await page.getByLabel("To confirm").fill("payments");
  await inspect(page, "delete");
  await press("Delete", dialog());
  await page.waitForURL(/#\/topics$/);
  assert.equal((await cluster.ask("GET /topics/payments")).status, 404);
});

test("a trim spares the records that came after its preview", async () => {
  await cluster.create("growing", 2);
  const produce = (...partitions) =>
    cluster.api("POST /topics/growing/records?keep_partitions=true", {
      body: partitions.map((partition) => ({ partition, value: "v" })),
    });
  await produce(0, 0, 1);
  await visit("topics/growing/partitions");
  await press("Trim");
  await page.getByLabel("Delete the records before").fill("end");
  await press("Preview");
  await shows(page, "This deletes 3 records");
  await produce(0, 1);
  await page.getByLabel("To confirm").fill("growing");
  await press("Trim", dialog());
  await dialog().waitFor({ state: "detached" });
  const { records } = await cluster.api("GET /topics/growing/records");
  assert.deepEqual(records.map((it) => `${it.partition}/${it.offset}`).sort(), ["0/2", "1/1"]);
});

test("a page on another port can neither read nor change anything", async (t) => {
  const foreign = createServer((_, answer) => answer.end("<!doctype html><title>foreign</title>"));
  await once(foreign.listen(0, "127.0.0.1"), "listening");
  const tab = await openTab(browser);
  t.after(() => tab.close().then(() => foreign.close()));
  await tab.goto(`http://127.0.0.1:${foreign.address().port}/`);
  const read = await tab.evaluate(async (base) => {
    const body = '{"topic":"forged"}';
    await fetch(`${base}/api/v1/topics`, { method: "POST", mode: "no-cors", body }).catch(() => {});
    await fetch(`${base}/api/v1/topics/greetings`, { method: "DELETE" }).catch(() => {});
    const frame = Object.assign(document.createElement("iframe"), { src: `${base}/ui/` });
    await new Promise((loaded) => document.body.append(Object.assign(frame, { onload: loaded })));
    return fetch(`${base}/api/v1/topics`).then(
      (it) => it.text(),
      () => null,
    );
  }, cluster.url(""));
  assert.equal(read, null);
  assert.equal(await tab.frames()[1].locator("#console").count(), 0);
  const names = (await cluster.api("GET /topics")).map((it) => it.topic);
  assert.ok(names.includes("greetings") && !names.includes("forged"));
});

test("a hidden page asks nothing", async () => {
  const tab = await openTab(browser);
  await tab.clock.install();
  await tab.goto(cluster.url("/ui/#/cluster/moves"));
  await shows(tab, "No partition is being moved");
  await shows(tab, "Brokers up");
  const hide = (hidden) =>
    tab.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
  await hide(true);
  let requests = 0;
  await tab.exposeFunction("count", () => ++requests);
  await tab.evaluate(() => {
    const real = window.fetch;
    window.fetch = (...all) => window.count().then(() => real(...all));
  });
  await tab.clock.runFor(600_000);
  assert.equal(await tab.evaluate(() => window.count()), 1);
  await hide(false);
  await until("a request", () => requests > 1);
  await tab.close();
});

test("the overview names an outage, and the rest works without a controller", async () => {
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  await visit("overview");
  await shows(page, "NO_CONTROLLER");
  await shows(page, "1 of 3");
  await inspect(page, "outage");
  await visit("topics");
  await shows(page, "out of date");
  await shows(page, "greetings");
});

test("a user logs in, sees what the rules allow, and logs out", async (t) => {
  const secure = await Cluster.start({ logins: true });
  const tab = await openTab(browser);
  t.after(() => tab.close().then(() => secure.stop()));
  await secure.cli(["user", "create", "ada", "--new-password-file", secure.passwordFile]);
  await secure.cli(["grant", "ada", "read", "group", MARKUP]);
  await secure.cli("grant ada read topic orders");
  await secure.cli("quota set ada --consume 10MiB/s");
  for (const topic of ["orders", "salaries"]) await secure.create(topic);
  const logIn = async (user, password) => {
    await tab.getByLabel("User").fill(user);
    await tab.getByLabel("Password").fill(password);
    await press("Log in", tab);
  };
  await tab.goto(secure.url("/ui/#/topics"));
  await logIn("ada", "wrong");
  await tab.getByRole("alert").waitFor();
  await inspect(tab, "login");
  await logIn("ada", PASSWORD);
  await shows(tab, "1 topic");
  assert.doesNotMatch(
    await tab.evaluate(() => JSON.stringify([sessionStorage, localStorage, document.cookie])),
    /password/,
  );
  await tab.goto(secure.url("/ui/#/overview"));
  await shows(tab, "has no describe permission");
  await inspect(tab, "refused");
  await press("Log out", tab);
  await logIn("admin", PASSWORD);
  await shows(tab, "Log out");
  for (const [file, place, text] of [
    ["check", "check?principal=ada&operation=write&resource=topic&name=orders", "no ACL allows it"],
    ["users", "users", "administrator"],
    ["acls", "acls", MARKUP],
    ["quotas", "quotas", "10.0 MiB/s"],
  ]) {
    await tab.goto(secure.url(`/ui/#/access/${place}`));
    await shows(tab, text);
    await inspect(tab, file);
  }
});
