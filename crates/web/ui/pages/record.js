// One record, in a row and in full.

import { button } from "../parts.js";
import { indented, plain, time } from "../text.js";
import { h } from "../vendor/preact.js";
import { Produce } from "./produce.js";

/** Characters of a key or value in a row, and where a record is shown in full. */
const ROW_CHARS = 300;
const FULL_CHARS = 100_000;

/** @param {string} text */
const remark = (text) => h("i", { class: "quiet" }, text);

/** A key or value. @param {Schemas["Bytes"]} value @param {number} [most] */
export function content(value, most = ROW_CHARS) {
  const text = plain(value);
  if (text === "") return remark(value === null ? "null" : "empty");
  const rest = text.length > most && remark(" … the export has all of it");
  return [typeof value !== "string" && remark("base64 "), text.slice(0, most), rest];
}

/** JSON indented and in colours; nothing if it is not JSON. @param {string} json */
export const highlighted = (json) =>
  indented(json)?.map(([text, kind]) => (kind ? h("span", { class: kind }, text) : text));

/** @param {Schemas["Record"]} record */
export function details(record) {
  const value = typeof record.value === "string" ? highlighted(record.value) : undefined;
  /** @param {Children} name @param {Children} shown */
  const fact = (name, shown) => [h("dt", null, name), h("dd", null, shown)];
  return h(
    "div",
    { class: "record" },
    h("pre", null, value ?? content(record.value, FULL_CHARS)),
    h(
      "div",
      null,
      h(
        "dl",
        null,
        fact("Key", content(record.key, FULL_CHARS)),
        record.key_schema && fact("Key decoded by the schema", record.key_schema),
        record.value_schema && fact("Value decoded by the schema", record.value_schema),
        record.value_message && fact("Protobuf message", record.value_message),
        fact("Timestamp", `${time(record.timestamp)} (${record.timestamp})`),
        record.headers
          .slice(0, 200)
          .map((it) => fact(["Header ", it.key], content(it.value, 2000))),
      ),
      h(
        "div",
        { class: "actions" },
        h(Produce, { topic: record.topic, label: "Send again", like: record }),
        "clipboard" in navigator &&
          button("Copy the value", () => navigator.clipboard.writeText(plain(record.value))),
      ),
    ),
  );
}
