// The console for users whom ACLs restrict, and the beginning and end of their sessions.

import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect, shows } from "./browser.js";
import {
  cluster,
  logIn,
  page,
  press,
  showsTexts,
  skipSeconds,
  useConsole,
  visit,
} from "./fixture.js";
import { openTransaction } from "./transaction.js";

useConsole({ logins: true });

async function createUser(name, ...grants) {
  await cluster.cli(`user create ${name} --new-password-file ${cluster.passwordFile}`);
  for (const grant of grants) await cluster.cli(`grant ${name} ${grant}`);
}

test("a restricted user lands on the topics, and is told when the session ends", async () => {
  await cluster.create("orders", 1);
  await createUser("eve", "read topic orders");
  await logIn("eve");
  await page.waitForURL(/#\/topics$/);
  await shows(page, "only the topics that your ACLs allow you to describe");
  await cluster.cli("user block eve");
  await skipSeconds(15);
  await shows(page, "Your session has ended");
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

test("a monitoring user is told that ACLs may hide transactions", async (t) => {
  await cluster.create("ledger", 1);
  await createUser("monitor", "describe cluster", "describe topic *", "describe group *");
  await openTransaction(t, cluster, "teller", "ledger");
  await logIn("monitor");
  await visit("cluster/transactions");
  await shows(page, "No transactions that you may see");
  await logIn("admin");
  await visit("cluster/transactions");
  await shows(page, "teller");
  assert.equal(await page.getByText("your ACLs").count(), 0);
});

test("each check of a permission asks the broker, and its headline has the caveats", async () => {
  await createUser("ada");
  await logIn("admin");
  await visit("access/check?principal=ada&operation=write&resource=topic&name=sales");
  await shows(page, "No: no ACL allows it");
  for (const [grant, headline] of [
    ["write topic sales", "Yes: this ACL allows it"],
    ["describe topic sales --deny", "Only in part"],
    ["write topic sales --deny --host 10.0.0.0/8", "depends on the client's address"],
    ["write topic sales --deny", "No: this ACL denies it"],
  ]) {
    await cluster.cli(`grant ada ${grant}`);
    await press("Check");
    await shows(page, headline);
  }
});

test("ACLs are found by any column, and a literal name differs from a prefix", async () => {
  await createUser("bob", "read topic a*", "write topic b*", "write topic b* --literal --deny");
  await logIn("admin");
  await visit("access/acls");
  const patterns = page.locator("tbody td:nth-child(6)");
  await page.getByLabel("Find an ACL").fill("bob deny");
  await showsTexts(patterns, ["literal"]);
  await page.getByLabel("Find an ACL").fill("bob allow write");
  await showsTexts(patterns, ["prefix"]);
});
