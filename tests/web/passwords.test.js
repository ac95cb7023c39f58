// Requests over Kafka's protocol that wait while their password ends.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { basic, Cluster, freePort, PASSWORD, until } from "./cluster.js";

const FRESH = "the fresh password";
/** Stands for a salt and for each key of another password. */
const KEY = Buffer.alloc(32, 1);

let cluster;
let kafkaPort;
before(async () => {
  kafkaPort = await freePort();
  const settings = () => ({ "server.kafka.address": `127.0.0.1:${kafkaPort}` });
  cluster = await Cluster.start({ count: 1, logins: true, settings });
  await cluster.create("large", 1);
  const body = Array(15).fill({ value: "x".repeat(900_000) });
  await cluster.api("POST /topics/large/records", { body });
});
after(() => cluster.stop());

const bytes = (...parts) => Buffer.concat(parts.map((it) => Buffer.from(it)));
const int = (size, value) =>
  bytes(new BigInt64Array([BigInt(value)]).buffer.slice(0, size)).reverse();
const sized = (size, text) => bytes(int(size, Buffer.byteLength(text)), text);
const user = (words, password) =>
  cluster.cli(`user ${words} --new-password-file ${cluster.write("new", password)}`);

/** Has an administrator set its password in a request that waits until `command` has ended it. */
async function setBehindUnreadAnswer(t, name, command) {
  await user(`create ${name} --admin`, PASSWORD);
  const socket = connect(kafkaPort, "127.0.0.1");
  t.after(() => socket.destroy());
  const send = (api, version, ...fields) =>
    socket.write(sized(4, bytes(int(2, api), int(2, version), int(4, 0), int(2, 0), ...fields)));
  const compact = (text) => bytes([text.length + 1], text);
  send(17, 1, sized(2, "PLAIN"));
  await once(socket, "data");
  send(36, 0, sized(4, `\0${name}\0${PASSWORD}`));
  await once(socket, "data");
  // A Fetch whose answer fills the socket, and then AlterUserScramCredentials.
  const limits = [-1, 0, 1, 5e7].map((it) => int(4, it));
  const partition = [int(4, 1), int(4, 0), int(8, 0), int(4, 5e7)];
  send(1, 4, ...limits, [0], int(4, 1), sized(2, "large"), ...partition);
  await once(socket, "readable");
  send(51, 0, [0, 1, 2], compact(name), [1], int(4, 4096), compact(KEY), compact(KEY), [0, 0]);
  await user(command, FRESH);
  const whoami = () => cluster.ask("GET /whoami", { user: name });
  await until("the end of the old password", async () => (await whoami()).status === 401);
  await socket.end().toArray();
  const headers = { authorization: basic(name, FRESH) };
  assert.equal((await cluster.ask("GET /whoami", { headers })).status, 200);
}

test("a request that has waited does not undo the reset of its password", (t) =>
  setBehindUnreadAnswer(t, "ops", "passwd ops"));

test("a request that has waited does not undo a rotation that has ended", (t) =>
  setBehindUnreadAnswer(t, "ada", "rotate ada --grace 1s"));
