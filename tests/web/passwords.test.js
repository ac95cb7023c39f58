// Requests over gRPC and Kafka's protocol that wait while their password ends.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { connect as connectTcp } from "node:net";
import { after, before, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { basic, Cluster, freePort, PASSWORD } from "./cluster.js";

const FRESH = "the fresh password";
/** Stands for a salt and for each key of another password. */
const KEY = Buffer.alloc(32, 1);

let cluster;
let kafkaPort;
before(async () => {
  kafkaPort = await freePort();
  const settings = () => ({ "server.kafka.address": `127.0.0.1:${kafkaPort}` });
  cluster = await Cluster.start({ count: 1, logins: true, settings });
});
after(() => cluster.stop());

const bytes = (...parts) => Buffer.concat(parts.map((it) => Buffer.from(it)));
const int = (size, value) =>
  bytes(new BigInt64Array([BigInt(value)]).buffer.slice(0, size)).reverse();
const sized = (size, text) => bytes(int(size, Buffer.byteLength(text)), text);
const user = (words, password) =>
  cluster.cli(`user ${words} --new-password-file ${cluster.write("new", password)}`);

async function keepsFreshPassword(name) {
  const headers = { authorization: basic(name, FRESH) };
  assert.equal((await cluster.ask("GET /whoami", { headers })).status, 200);
}

test("a password sets no other just after its rotation has ended", async (t) => {
  const field = (number, value) => bytes([(number << 3) | 2], sized(1, value));
  const verifier = bytes([8, 1], field(2, KEY), [24, 0x80, 0x20], field(4, KEY), field(5, KEY));
  const request = bytes([0], sized(4, bytes(field(1, "ada"), field(3, field(1, verifier)))));
  await user("create ada", PASSWORD);
  await user("rotate ada --grace 3s", FRESH);
  const grpc = connect(`http://127.0.0.1:${cluster.brokers.get(1).client}`);
  t.after(() => grpc.destroy());
  const headers = {
    ":method": "POST",
    ":path": "/highwater.v1.AccessService/AlterUser",
    "content-type": "application/grpc",
    authorization: basic("ada"),
  };
  // All begin during the rotation, and their messages arrive around its end.
  const calls = [...Array(75).keys()].map(async (number) => {
    const call = grpc.request(headers);
    const sending = delay(2000 + 20 * number).then(() => call.end(request));
    await Promise.all([once(call, "response"), sending]);
  });
  await Promise.all(calls);
  await keepsFreshPassword("ada");
});

test("a request behind an unread answer does not undo the reset of its password", async (t) => {
  await user("create ops --admin", PASSWORD);
  await cluster.create("large", 1);
  const body = Array(15).fill({ value: "x".repeat(900_000) });
  await cluster.api("POST /topics/large/records", { body });
  const socket = connectTcp(kafkaPort, "127.0.0.1");
  t.after(() => socket.destroy());
  const send = (api, version, ...fields) =>
    socket.write(sized(4, bytes(int(2, api), int(2, version), int(4, 0), int(2, 0), ...fields)));
  const compact = (text) => bytes([text.length + 1], text);
  send(17, 1, sized(2, "PLAIN"));
  await once(socket, "data");
  send(36, 0, sized(4, `\0ops\0${PASSWORD}`));
  await once(socket, "data");
  // A Fetch whose answer fills the socket, and then AlterUserScramCredentials.
  const limits = [-1, 0, 1, 5e7].map((it) => int(4, it));
  const partition = [int(4, 1), int(4, 0), int(8, 0), int(4, 5e7)];
  send(1, 4, ...limits, [0], int(4, 1), sized(2, "large"), ...partition);
  await once(socket, "readable");
  send(51, 0, [0, 1, 2], compact("ops"), [1], int(4, 4096), compact(KEY), compact(KEY), [0, 0]);
  await user("passwd ops", FRESH);
  await socket.end().toArray();
  await keepsFreshPassword("ops");
});
