// The records that a search has found, and those that arrive live. The list says what it lacks.

import { Failure, url } from "../api.js";
import { exportAction } from "../export.js";
import { setQuery } from "../location.js";
import { badge, button, Command, card, empty, notice, problem, warnings } from "../parts.js";
import { cells, frame } from "../table.js";
import { commandLine, count, counted, time, ZONE } from "../text.js";
import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { DISPLAYS, displayed } from "./display.js";
import { unavailableNote, usePages, useTail } from "./reading.js";
import { content, details } from "./record.js";
import { readParameters, SEARCH_FIELDS } from "./search.js";

/** @param {Schemas["Record"]} record */
const idOf = (record) => `${record.partition}/${record.offset}`;

/**
 * `obstacles` are notes about records that no read returns.
 * @param {{search: import("./search.js").Search, asked: Record<string, string>, obstacles:
 *   string[],
 *   onRepeat: () => void, onRefused: (error: Error | undefined) => void}} props
 */
export function Results({ search, asked, obstacles, onRepeat, onRefused }) {
  const isBackward = asked.order !== "oldest";
  const canFollow = isBackward && !search.from && !search.to;
  const [isPaused, setPaused] = useState(false);
  const [open, setOpen] = useState("");
  const tail = useTail(search.filter, canFollow && !isPaused);
  const pages = usePages(
    readParameters(search, isBackward),
    pagingRound(tail, canFollow && !isPaused),
  );
  // Rows stand still while one is open.
  const still = useRef(tail);
  if (!open) still.current = tail;
  const live = still.current;
  const both = [...live.records, ...pages.records];
  const records = [...new Map(both.map((record) => [idOf(record), record])).values()];
  const hasOverflowed = live.received > live.records.length;

  const { error } = pages;
  const refusal = error instanceof Failure && error.status === 400 ? error : undefined;
  useEffect(() => {
    onRefused(refusal);
    return () => onRefused(undefined);
  }, [refusal?.message]);
  if (refusal) return null;

  const resume = () => {
    setPaused(false);
    setOpen("");
  };
  const actions = [
    canFollow &&
      (isPaused || open
        ? [badge("paused"), button("Resume", resume)]
        : [liveBadge(tail), button("Pause", () => setPaused(true))]),
    !canFollow && h("small", null, `Read at ${time(pages.beganAt).slice(11, 19)}`),
    displayChoice("Keys", "keys", asked.keys),
    displayChoice("Values", "values", asked.values),
    exportAction(search, isBackward ? records.toReversed() : records, obstacles),
  ];
  const unavailable = pages.last?.unavailable ?? [];
  const missing = [...obstacles, ...live.notes];
  if (unavailable.length > 0) missing.push(unavailableNote(unavailable));
  if (tail.error && !error) missing.push(`the live view is interrupted: ${tail.error.message}`);
  const displays = { key: asked.keys, value: asked.values };
  const gapAfter = hasOverflowed ? live.records.at(-1) : undefined;
  const isSearch = SEARCH_FIELDS.some((name) => asked[name]);
  return card(
    pages.last ? counted(records.length, "record") : "Records",
    actions,
    error && problem(error),
    warnings([...new Set([...missing, ...pages.notes])]),
    hasOverflowed &&
      notice(
        "warning",
        `Only the newest ${live.records.length} of the ${count(live.received)} records that ` +
          "arrived live are shown. ",
        button("Reload the list", onRepeat, "slight"),
      ),
    records.length > 0
      ? recordTable(records, { open, setOpen, displays, gapAfter })
      : nothing(pages, search, isSearch || missing.length > 0),
    pages.last &&
      (records.length > 0 || isSearch || !pages.last.is_complete) &&
      progress(pages, pages.last, hasOverflowed || missing.length > 0),
  );
}

/**
 * Pages are read once the tail has begun, so that no record falls between the two. If the tail
 * cannot begin, they are read without it, and again when it does.
 * @param {import("./reading.js").Live} tail @param {boolean} isFollowing
 */
function pagingRound({ hasBegun, error }, isFollowing) {
  if (hasBegun) return "with the tail";
  return error || !isFollowing ? "without the tail" : undefined;
}

/** @param {import("./reading.js").Live} tail */
function liveBadge({ hasBegun, error }) {
  if (error) return badge("not live", "warning");
  return hasBegun ? badge("live", "good") : badge("connecting");
}

/** @param {string} label @param {string} name Its name in the address. @param {string} [chosen] */
function displayChoice(label, name, chosen = "text") {
  const options = DISPLAYS.map((value) => h("option", { value }, `${label} as ${value}`));
  /** @param {{currentTarget: HTMLSelectElement}} event */
  const onChange = (event) => setQuery({ [name]: event.currentTarget.value });
  return h("select", { "aria-label": `Display of ${name}`, value: chosen, onChange }, options);
}

/**
 * @param {ReturnType<typeof usePages>} pages @param {import("./search.js").Search} search
 * @param {boolean} mayHaveRecords
 */
function nothing({ last, error }, { filter }, mayHaveRecords) {
  if (!last) return !error && h("p", { class: "loading" }, "Loading…");
  if (!last.is_complete) return empty("No record found so far");
  if (mayHaveRecords) {
    const texts = [filter.contains, filter.key, filter.field, filter.header];
    const hasQuotes = texts.some((text) => /["']/.test(String(text ?? "")));
    const hint =
      'Outside "Where", quotes are part of the text that is searched for. Try without them.';
    return empty("No record found", hasQuotes && h("p", null, hint));
  }
  const { topic } = filter;
  const address = url("/topics/{topic}/records", { topic });
  return empty(
    "No records yet",
    h("p", null, "They appear here as they come. Use Produce above, or a terminal:"),
    h(Command, { line: `echo hello | ${commandLine("highwater", "produce", String(topic))}` }),
    h(Command, { line: commandLine("curl", address, "-d", '{"key":"a","value":"hello"}') }),
  );
}

/** @param {Schemas["Page"]} last @param {boolean} mayLackRecords */
function progressText({ is_complete, offsets_left }, mayLackRecords) {
  if (offsets_left > 0) return `Up to ${counted(offsets_left, "more record")} to read.`;
  if (!is_complete) return "Some partitions have not been read.";
  return mayLackRecords
    ? "This list may be incomplete. See the notes above it."
    : "End of the list.";
}

/**
 * @param {ReturnType<typeof usePages>} pages @param {Schemas["Page"]} last
 * @param {boolean} mayLackRecords
 */
function progress({ isBusy, readOn }, last, mayLackRecords) {
  return h(
    "footer",
    null,
    h("span", { role: "status" }, progressText(last, mayLackRecords)),
    !last.is_complete && button(isBusy ? "Reading…" : "Show more", () => isBusy || readOn()),
  );
}

/**
 * @param {Schemas["Record"][]} records
 * @param {{open: string, setOpen: (id: string) => void, displays: import("./display.js").Displays,
 *   gapAfter?: Schemas["Record"]}} view `gapAfter` is the last row before records that are left
 *   out.
 */
function recordTable(records, { open, setOpen, displays, gapAfter }) {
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
    { title: "Key", kind: "mono cut", cell: (it) => content(displayed(it, "key", displays)) },
    {
      title: "Value",
      kind: "mono cut grow",
      cell: (it) => content(displayed(it, "value", displays)),
    },
  ];
  /** @param {string} kind @param {Children} content */
  const wideRow = (kind, content) =>
    h("tr", { class: kind }, h("td", { colSpan: columns.length }, content));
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
      open === id && wideRow("opened", details(record, displays)),
      gapAfter && idOf(gapAfter) === id && wideRow("gap", "Records are left out here."),
    );
  });
  return frame("Records", columns, rows);
}
