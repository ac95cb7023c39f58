// The slowest operations of the last hour, each with its causes below it.

import { Columns, meter } from "../charts.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { table } from "../table.js";
import { count, time } from "../text.js";
import { h } from "../vendor/preact.js";

const BUCKETS = 60;
/** Times are rounded to milliseconds. */
const SLACK_MS = 1;
const BASIC = ["sync", "write", "write_back", "file", "pause"];
/** What can make each kind of operation slow. @type {Record<string, string[]>} */
const CAUSES = {
  queue: ["turn", "pause"],
  turn: BASIC,
  journal: BASIC,
  checkpoint: BASIC,
  journal_full: ["checkpoint"],
};

/** @typedef {Schemas["SlowOperation"] & {start: number, end: number, parent?: Nested}} Nested */

/** The operations in the order of a tree, the slowest root first. @param {Schemas["SlowOperation"][]} all */
function nest(all) {
  /** @type {Nested[]} */
  const timed = all.map((it) => ({
    ...it,
    start: Date.parse(it.started),
    end: Date.parse(it.started) + it.duration_ms,
  }));
  timed.sort((a, b) => b.duration_ms - a.duration_ms);
  for (const it of timed) {
    const isCausedBy = (/** @type {Nested} */ other) =>
      other.broker === it.broker &&
      CAUSES[other.kind]?.includes(it.kind) &&
      other.start - SLACK_MS <= it.start &&
      it.end <= other.end + SLACK_MS;
    it.parent = timed.findLast(isCausedBy);
  }
  /** @param {Nested | undefined} parent @returns {Nested[]} */
  const below = (parent) =>
    timed.filter((it) => it.parent === parent).flatMap((it) => [it, ...below(it)]);
  return below(undefined);
}

/** @param {Nested} it @returns {Nested[]} */
const ancestry = (it) => (it.parent ? [...ancestry(it.parent), it] : [it]);

/** @param {Nested[]} all */
function timeline(all) {
  const end = Math.max(Date.now(), ...all.map((it) => it.end));
  const start = Math.min(end - 60_000, ...all.map((it) => it.start));
  const width = (end - start + 1) / BUCKETS;
  const bars = [...Array(BUCKETS).keys()].map((index) => {
    const inside = all.filter((it) => Math.floor((it.start - start) / width) === index);
    const value = Math.max(0, ...inside.map((it) => it.duration_ms));
    return {
      value,
      title: `${count(value)} ms at ${time(Math.round(start + index * width)).slice(11, 19)}`,
    };
  });
  return h(Columns, {
    label: "longest operation",
    bars,
    ends: [time(start).slice(11, 19), time(end).slice(11, 19)],
  });
}

export function SlowLog() {
  /** @param {Schemas["SlowOperation"][]} operations */
  const show = (operations) => {
    const all = nest(operations);
    const longest = all[0]?.duration_ms || 1;
    /** @param {Nested} it */
    const bar = (it) =>
      meter(
        it.duration_ms / longest,
        Math.max(0, it.start - (ancestry(it)[0] ?? it).start) / longest,
      );
    /** @param {Nested} it */
    const kind = (it) =>
      it.parent ? `${"\u2003".repeat(ancestry(it).length - 2)}└ ${it.kind}` : h("b", null, it.kind);
    /** @type {Column<Nested>[]} */
    const columns = [
      { title: "Operation", cell: kind },
      { title: "Took", kind: "number", cell: (it) => `${count(it.duration_ms)} ms` },
      { title: "Timeline", kind: "wide", cell: bar },
      { title: "Broker", kind: "number", cell: (it) => it.broker },
      { title: "Started", kind: "mono quiet", cell: (it) => time(it.start).slice(11) },
      { title: "Detail", kind: "grow", cell: (it) => it.detail },
    ];
    return [timeline(all), table("Slow operations", columns, all)];
  };
  const words = {
    title: "Slowest operations of the last hour",
    line: "highwater cluster slowlog -n 200",
    none: "Nothing took 5 ms or longer",
  };
  return listing(useGet("/cluster/slowlog", { count: 200 }, 15_000), words, show);
}
