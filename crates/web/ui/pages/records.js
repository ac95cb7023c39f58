// The records of a topic: the search form, the histogram and the results.

import { url } from "../api.js";
import { Columns } from "../charts.js";
import { staleClass } from "../freshness.js";
import { useGet } from "../load.js";
import { href } from "../location.js";
import { Command } from "../parts.js";
import { commandLine, count, counted, sum, time } from "../text.js";
import { useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Results } from "./results.js";
import { readParameters, SearchForm, searchOf } from "./search.js";

/** What a tail takes at once. */
const MAX_PARTITIONS = 256;
const EXPLAIN_MS = 15_000;

/** @param {{topic: Schemas["Topic"], asked: Record<string, string>}} props */
export function Records({ topic: { topic, partitions: all }, asked }) {
  const [round, setRound] = useState(0);
  const [refused, setRefused] = useState(/** @type {Error | undefined} */ (undefined));
  const onRepeat = () => setRound(round + 1);
  const isCut = !asked.partitions && all.length > MAX_PARTITIONS;
  const partitions = isCut ? [...Array(MAX_PARTITIONS).keys()].join() : asked.partitions;
  const { search, error = refused } = trySearch(topic, { ...asked, partitions });
  const values = search && readParameters(search, asked.order !== "oldest");
  const cutNote = `only the first ${MAX_PARTITIONS} partitions are read; name others above`;
  const obstacles = [...useOpenTransactions(topic, partitions), ...(isCut ? [cutNote] : [])];
  return h(
    Fragment,
    null,
    h(
      "section",
      { class: "card" },
      h(SearchForm, { topic, asked, error, onRepeat }),
      h(Histogram, { topic, partitions, asked }),
    ),
    search && [
      h(Results, {
        key: JSON.stringify([values, round]),
        search,
        asked,
        obstacles,
        onRepeat,
        onRefused: setRefused,
      }),
      h(Command, { line: commandLine("curl", url("/topics/{topic}/records", values ?? {})) }),
    ],
  );
}

/** @param {string} topic @param {Record<string, string | undefined>} asked */
function trySearch(topic, asked) {
  try {
    return { search: searchOf(topic, asked) };
  } catch (error) {
    return { error: /** @type {Error} */ (error) };
  }
}

/**
 * Notes about open transactions. A read ends before them, and does not say so itself.
 * @param {string} topic @param {string | undefined} partitions
 */
function useOpenTransactions(topic, partitions) {
  const lines = useGet("/topics/{topic}/explain", { topic }, EXPLAIN_MS).data ?? [];
  const wanted = partitions ? partitions.split(",").map(Number) : undefined;
  const held = lines.filter(
    ({ cause, partition }) =>
      cause === "open_transaction" && (!wanted || wanted.includes(Number(partition))),
  );
  const [first] = held;
  if (!first) return [];
  const where = held.map(({ partition }) => `${topic}/${partition}`).join(", ");
  return [`newer records of ${where} cannot be read yet: ${first.explanation}`];
}

/** @param {{topic: string, partitions?: string, asked: Record<string, string>}} props */
function Histogram({ topic, partitions, asked }) {
  const query = useGet("/topics/{topic}/histogram", { topic, partitions }, 60_000);
  const buckets = query.data ?? [];
  const [first, last] = [buckets[0], buckets.at(-1)];
  if (!first || !last || buckets.length < 8) return null;
  const bars = buckets.map(({ start_ms, offsets }) => {
    const from = `@${new Date(Math.min(Number(start_ms), 8e15)).toISOString()}`;
    const range = { from, to: "", order: "oldest" };
    return {
      value: offsets,
      title: `${count(offsets)} from ${time(start_ms)}`,
      onClick: () => location.assign(href(["topics", topic], { ...asked, ...range })),
    };
  });
  /** @type {[string, string]} */
  const ends = [time(first.start_ms).slice(0, 19), time(last.end_ms).slice(0, 19)];
  // The buckets miss records whose timestamps are out of order, so the label says what they hold.
  const label = `${counted(sum(buckets.map((it) => it.offsets)), "record")} over time`;
  return h("div", { class: staleClass(query) }, h(Columns, { label, bars, ends }));
}
