// A transaction that stays open until a test ends it, in a cluster of one broker.

import assert from "node:assert/strict";
import { basic } from "./cluster.js";
import { call, field, varint } from "./grpc.js";

const TIMEOUT_MS = 600_000;
const TRANSACTIONAL = 0x10;

function crc32c(bytes) {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc >>> 0;
}

/** The fields of a protobuf message that has only numbers, by their numbers. */
function numbersOf(message) {
  const fields = {};
  for (const [, tag, digits] of message.matchAll(/(.)([\x80-\xff]*[^\x80-\xff])/gs)) {
    const add = (sum, digit) => sum * 128n + BigInt(digit.charCodeAt(0) & 127);
    fields[tag.charCodeAt(0) >> 3] = [...digits].reduceRight(add, 0n);
  }
  return fields;
}

/** A producer's first batch, in Kafka's format. It has one record, with the value "t". */
function firstBatch(producerId, epoch) {
  const record = Buffer.from([14, 0, 0, 0, 1, 2, "t".charCodeAt(0), 0]);
  const batch = Buffer.concat([Buffer.alloc(61), record]);
  batch.writeInt32BE(batch.length - 12, 8);
  batch.writeInt8(2, 16);
  batch.writeInt16BE(TRANSACTIONAL, 21);
  const now = BigInt(Date.now());
  for (const timestampAt of [27, 35]) batch.writeBigInt64BE(now, timestampAt);
  batch.writeBigInt64BE(producerId, 43);
  batch.writeInt16BE(Number(epoch), 51);
  batch.writeInt32BE(1, 57);
  batch.writeUInt32BE(crc32c(batch.subarray(21)), 17);
  return batch.toString("latin1");
}

/**
 * Produces one record to partition 0 in a new transaction, and returns the function that commits
 * it.
 */
export async function openTransaction(t, cluster, id, topic) {
  const send = async (method, message) => {
    const headers = cluster.logins ? { authorization: basic("admin") } : {};
    const { status, text } = await call(t, cluster.brokers.get(1), method, message, headers);
    assert.equal(status, "0", method);
    assert.doesNotMatch(text, /[A-Z]{3,}_[A-Z]{3,}/);
    return text.slice(5);
  };
  const owner = field(1, id);
  const identity = await send("ProduceService/InitProducerId", `${owner}\x18${varint(TIMEOUT_MS)}`);
  const { 1: producerId = 0n, 2: epoch = 0n } = numbersOf(identity);
  const item = field(1, field(1, topic)) + field(3, firstBatch(producerId, epoch));
  await send("ProduceService/Produce", `\x08\x01${field(3, item)}${field(4, owner)}`);
  return () =>
    send("TransactionsService/EndTransaction", `${field(1, owner)}${field(2, identity)}\x18\x01`);
}
