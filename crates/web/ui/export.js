// Exports records as a file.

import { get } from "./api.js";
import { Action } from "./dialog.js";
import { choice } from "./forms.js";
import { unavailableNote } from "./pages/reading.js";
import { readParameters } from "./pages/search.js";
import { bytes, count, counted, plain, sum } from "./text.js";
import { h } from "./vendor/preact.js";

const [JSON_LINES, CSV] = ["JSON Lines", "CSV"];
const [ALL, SHOWN] = ["All matching records", "Only the records shown"];
const PAGE_RECORDS = 1000;
/** A tab holds the whole export in memory. */
const MAX_BYTES = 128 * 1024 * 1024;
/** What a record takes in an export besides its key, value and headers. */
const RECORD_BYTES = 100;

/** As `consume --format json` prints them. @param {Schemas["Record"][]} records */
function toJson(records) {
  const lines = records.map((record) => {
    const fields = Object.entries(record).map(
      ([name, value]) => `"${name}":${typeof value === "bigint" ? value : JSON.stringify(value)}`,
    );
    return `{${fields.join(",")}}\n`;
  });
  return lines.join("");
}

/** For spreadsheets. @param {Schemas["Record"][]} records */
function toCsv(records) {
  const rows = records.map((record) => {
    const { topic, partition, offset, timestamp, key, value, headers } = record;
    const texts = [marked(key), marked(value), headers.length > 0 ? JSON.stringify(headers) : ""];
    return [cell(topic), partition, offset, timestamp, ...texts.map(cell)].join(",");
  });
  return ["\ufefftopic,partition,offset,timestamp,key,value,headers", ...rows, ""].join("\r\n");
}

/** @param {Schemas["Bytes"]} bytes */
const marked = (bytes) =>
  bytes && typeof bytes === "object" ? JSON.stringify(bytes) : plain(bytes);

/** An apostrophe keeps a spreadsheet from running the text as a formula. @param {string} text */
function cell(text) {
  const inert = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/.test(text) ? `'${text}` : text;
  return `"${inert.replaceAll('"', '""')}"`;
}

/** @param {string} name @param {string} text */
function save(name, text) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}

/**
 * Every record that a search matches, oldest first. It reads backward, so that it ends even if
 * records keep arriving.
 * @param {import("./pages/search.js").Search} search @param {import("./dialog.js").Step} step
 */
async function readAll(search, { note, progress, signal }) {
  const values = { ...readParameters(search, true), limit: PAGE_RECORDS };
  /** @type {Schemas["Record"][]} */
  const records = [];
  let size = 0;
  /** @type {string | undefined} */
  let cursor;
  for (;;) {
    const { data, notes } = await get("/topics/{topic}/records", { ...values, cursor }, signal);
    note(...notes);
    if (data.unavailable.length > 0) {
      throw new Error(
        `nothing was exported, because ${unavailableNote(data.unavailable)}. Try again, or name ` +
          'the other partitions in "Partitions"',
      );
    }
    for (const record of data.records) {
      records.push(record);
      const texts = [record.key, record.value, ...record.headers.map((it) => it.value)];
      size += RECORD_BYTES + sum(texts.map((it) => plain(it).length));
    }
    if (size > MAX_BYTES) {
      throw new Error(
        `nothing was exported, because the matches exceed ${bytes(MAX_BYTES)}. Narrow the ` +
          "search, or use `highwater consume`",
      );
    }
    if (data.is_complete) return records.reverse();
    cursor = data.cursor;
    progress(
      `${counted(records.length, "record")} found, ${count(data.offsets_left)} left to search…`,
    );
  }
}

/**
 * @param {import("./pages/search.js").Search} search
 * @param {Schemas["Record"][]} shown The records on the page, oldest first.
 * @param {string[]} obstacles Notes about records that no read returns.
 */
export function exportAction(search, shown, obstacles) {
  return h(Action, {
    title: "Export records",
    verb: "Export",
    onlyReads: true,
    fields: [
      choice("Records", "scope", [ALL, SHOWN]),
      choice("Format", "format", [JSON_LINES, CSV]),
    ],
    apply: async ({ scope, format }, step) => {
      step.note(...obstacles);
      const records = scope === ALL ? await readAll(search, step) : shown;
      const name = `${search.filter.topic}.${format === CSV ? "csv" : "jsonl"}`;
      save(name, format === CSV ? toCsv(records) : toJson(records));
      return `Exported ${counted(records.length, "record")} to ${name}.`;
    },
  });
}
