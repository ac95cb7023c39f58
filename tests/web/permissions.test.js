// The console for users whom ACLs restrict, and the beginning and end of their sessions.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import { PASSWORD } from "./cluster.js";
import { cluster, page, press, useConsole, visit } from "./fixture.js";

useConsole({ logins: true });

async function createUser(name, ...grants) {
  await cluster.cli(`user create ${name} --new-password-file ${cluster.passwordFile}`);
  for (const grant of grants) await cluster.cli(`grant ${name} ${grant}`);
}

async function logIn(user) {
  await page.goto(cluster.url("/ui/icon.svg"));
  await page.evaluate(() => sessionStorage.clear());
  await page.goto(cluster.url("/"));
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(PASSWORD);
  await press("Log in");
  await shows(page, "Log out");
}

test("a restricted user is told when the session ends", async () => {
  await cluster.create("orders", 1);
  await createUser("eve", "read topic orders");
  await logIn("eve");
  await visit("topics/orders");
  await shows(page, "No records yet");
  await cluster.cli("user block eve");
  await shows(page, "Your session has ended");
  await inspect(page, "session-ended");
});

test("a failed logout is an error, and can be repeated", async () => {
  await logIn("admin");
  const token = await page.evaluate(() => sessionStorage.getItem("highwater.token"));
  const headers = { authorization: `Bearer ${token}` };
  const status = async () => (await cluster.ask("GET /whoami", { headers })).status;
  await page.route("**/v1/session", (route) => route.abort(), { times: 1 });
  await press("Log out");
  await shows(page, "You are still logged in");
  await inspect(page, "logout-failed");
  assert.equal(await status(), 200);
  await press("Log out");
  await page.getByLabel("Password").waitFor();
  assert.equal(await status(), 401);
});
