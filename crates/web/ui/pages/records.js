// The records of a topic: search, histogram, tail and export.

import { url } from "../api.js";
import { Columns } from "../charts.js";
import { save, toCsv, toJson } from "../export.js";
import { choice, field, submit } from "../forms.js";
import { useGet } from "../load.js";
import { href } from "../location.js";
import { badge, button, Command, card, empty, link, notice, problem } from "../parts.js";
import { cells, frame } from "../table.js";
import { commandLine, count, counted, sentence, time, ZONE } from "../text.js";
import { absolute } from "../times.js";
import { useRef, useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { MAX_LIVE, usePages, useTail } from "./reading.js";
import { content, details } from "./record.js";

const [NEWEST, OLDEST] = ["Newest first", "Oldest first"];
/** What a tail takes at once. */
const MAX_PARTITIONS = 256;

/** @param {Schemas["Record"]} record */
const idOf = (record) => `${record.partition}/${record.offset}`;

/** @param {{topic: Schemas["Topic"], asked: Record<string, string>}} props */
export function Records({ topic: { topic, partitions: all }, asked }) {
  const [round, setRound] = useState(0);
  const { text: contains, key, header, field: path, where, from, until, order } = asked;
  const isCut = !asked.partitions && all.length > MAX_PARTITIONS;
  const partitions = isCut ? [...Array(MAX_PARTITIONS).keys()].join() : asked.partitions;
  const filter = { topic, where, contains, key, header, field: path, partitions, decode: true };
  const range = readRange(from, until);
  const values = { ...filter, from: range.from, until: range.until, backward: order !== "oldest" };
  const entries = [where, contains, key, header, path, asked.partitions, from, until];
  const isFiltered = entries.some(Boolean);
  /** @param {Record<string, string>} entered */
  const onSearch = (entered) => {
    const next = href(["topics", topic], {
      ...entered,
      order: entered.order === OLDEST ? "oldest" : "",
    });
    if (next === location.hash) setRound(round + 1);
    location.assign(next);
  };
  const form = h(
    "form",
    { key: JSON.stringify(asked), class: "filters", role: "search", onSubmit: submit(onSearch) },
    field("Contains", "text", {
      type: "search",
      defaultValue: contains,
      placeholder: "any text  ( / )",
    }),
    field("Where", "where", { defaultValue: where, placeholder: "total > 100 AND region = 'EU'" }),
    field("Key", "key", { defaultValue: key }),
    field("JSON field", "field", { defaultValue: path, placeholder: "user.id=42" }),
    field("Header", "header", { defaultValue: header, placeholder: "name:value" }),
    field("Partitions", "partitions", { defaultValue: asked.partitions, placeholder: "all" }),
    field("From", "from", { defaultValue: from, placeholder: "@-1h, 100" }),
    field("Until", "until", { defaultValue: until, placeholder: "where to stop" }),
    choice("Order", "order", [NEWEST, OLDEST], order === "oldest" ? OLDEST : NEWEST),
    h(
      "div",
      { class: "actions" },
      h("button", null, "Search"),
      isFiltered && link(["topics", topic], "Clear"),
    ),
  );
  return h(
    Fragment,
    null,
    h("section", { class: "card" }, form, h(Histogram, { topic, partitions, asked })),
    isCut &&
      notice("warning", `These are the first ${MAX_PARTITIONS} partitions. Name others above.`),
    range.error
      ? problem(range.error)
      : [
          h(Found, { key: JSON.stringify([values, round]), filter, values, isFiltered }),
          h(Command, { line: commandLine("curl", url("/topics/{topic}/records", values)) }),
        ],
  );
}

/**
 * What the fields From and Until mean, or what is wrong with them.
 * @param {string | undefined} from @param {string | undefined} until
 */
function readRange(from, until) {
  try {
    return { from: absolute(from), until: absolute(until) };
  } catch (error) {
    return { error: /** @type {Error} */ (error) };
  }
}

/** @param {{topic: string, partitions?: string, asked: Record<string, string>}} props */
function Histogram({ topic, partitions, asked }) {
  const buckets = useGet("/topics/{topic}/histogram", { topic, partitions }, 60_000).data ?? [];
  const [first, last] = [buckets[0], buckets.at(-1)];
  if (!first || !last || buckets.length < 8) return null;
  const bars = buckets.map(({ start_ms, offsets }) => {
    const from = `@${new Date(Math.min(Number(start_ms), 8e15)).toISOString()}`;
    return {
      value: offsets,
      title: `${count(offsets)} from ${time(start_ms)}`,
      onClick: () => location.assign(href(["topics", topic], { ...asked, from, order: "oldest" })),
    };
  });
  /** @type {[string, string]} */
  const ends = [time(first.start_ms).slice(0, 19), time(last.end_ms).slice(0, 19)];
  return h(Columns, { label: "records over time", bars, ends });
}

/** @param {{filter: Values, values: Values, isFiltered: boolean}} props */
function Found({ filter, values, isFiltered }) {
  const canFollow = Boolean(values.backward) && !values.from && !values.until;
  const [isPaused, setPaused] = useState(false);
  const [open, setOpen] = useState("");
  // The tail begins first, so that no record falls between the two.
  const live = useTail(filter, canFollow && !isPaused);
  const pages = usePages(values, !canFollow || isPaused || live.hasAnswered);
  // Rows stand still while one is open.
  const still = useRef(live);
  if (!open) still.current = live;
  const hasOverflowed = still.current.received > MAX_LIVE;
  const both = [...still.current.records, ...(hasOverflowed ? [] : pages.records)];
  const records = [...new Map(both.map((record) => [idOf(record), record])).values()];
  const oldestFirst = values.backward ? records.toReversed() : records;
  const resume = () => {
    setPaused(false);
    setOpen("");
  };
  const state = live.error ? badge("not live", "warning") : badge("live", "good");
  const actions = [
    canFollow &&
      (isPaused || open
        ? [badge("paused"), button("Resume", resume)]
        : [state, button("Pause", () => setPaused(true))]),
    records.length > 0 && [
      button("JSON", () => save(`${values.topic}.jsonl`, toJson(oldestFirst))),
      button("CSV", () => save(`${values.topic}.csv`, toCsv(oldestFirst))),
    ],
  ];
  const silent = pages.last?.unavailable ?? [];
  const notes = [
    ...pages.notes,
    ...(silent.length > 0 ? [`no response from partitions ${silent.join(", ")}`] : []),
  ];
  const error = pages.error ?? live.error;
  return card(
    pages.last ? counted(records.length, "record") : "Records",
    actions,
    error && problem(error),
    notes.length > 0 && notice("warning", ...notes.map((note) => h("p", null, sentence(note)))),
    records.length > 0 ? recordTable(records, open, setOpen) : nothing(pages, isFiltered, values),
    hasOverflowed
      ? h(
          "footer",
          null,
          `The last ${MAX_LIVE} of ${count(still.current.received)} that have come. Search shows older ones.`,
        )
      : pages.last && (records.length > 0 || isFiltered) && progress(pages, pages.last),
  );
}

/** @param {ReturnType<typeof usePages>} pages @param {boolean} isFiltered @param {Values} values */
function nothing({ last, error }, isFiltered, { topic }) {
  if (!last) return !error && h("p", { class: "loading" }, "Loading…");
  if (isFiltered || !last.is_complete)
    return empty(last.is_complete ? "No record matches" : "None so far");
  const address = url("/topics/{topic}/records", { topic });
  return empty(
    "No records yet",
    h("p", null, "They appear here as they come. Use Produce above, or a terminal:"),
    h(Command, { line: `echo hello | ${commandLine("highwater", "produce", String(topic))}` }),
    h(Command, { line: commandLine("curl", address, "-d", '{"key":"a","value":"hello"}') }),
  );
}

/** How far it got. @param {ReturnType<typeof usePages>} pages @param {Schemas["Page"]} last */
function progress({ isBusy, readOn }, last) {
  const left =
    last.offsets_left > 0
      ? `${counted(last.offsets_left, "offset")} left to read.`
      : "Some partitions are left to read.";
  const state = last.is_complete ? "That is all." : `${left} An export has only the records shown.`;
  return h(
    "footer",
    null,
    h("span", { role: "status" }, state),
    !last.is_complete && button(isBusy ? "Reading…" : "Show more", () => isBusy || readOn()),
  );
}

/** @param {Schemas["Record"][]} records @param {string} open @param {(id: string) => void} setOpen */
function recordTable(records, open, setOpen) {
  /** @param {Schemas["Record"]} record */
  const opener = (record) =>
    h(
      "button",
      { type: "button", class: "opener", "aria-expanded": open === idOf(record) },
      String(record.offset),
    );
  /** @type {Column<Schemas["Record"]>[]} */
  const columns = [
    { title: "Offset", kind: "mono", cell: opener },
    { title: "Partition", kind: "mono wide", cell: (it) => it.partition },
    { title: `Time (${ZONE})`, kind: "mono wide quiet", cell: (it) => time(it.timestamp) },
    { title: "Key", kind: "mono cut", cell: (it) => content(it.key) },
    { title: "Value", kind: "mono cut grow", cell: (it) => content(it.value) },
  ];
  const rows = records.map((record) => {
    const id = idOf(record);
    return h(
      Fragment,
      { key: id },
      h(
        "tr",
        { class: "pickable", onClick: () => setOpen(open === id ? "" : id) },
        cells(columns, record),
      ),
      open === id &&
        h("tr", { class: "opened" }, h("td", { colSpan: columns.length }, details(record))),
    );
  });
  return frame("Records", columns, rows);
}
