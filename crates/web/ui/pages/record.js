// One record, in a row and in full.

import { registry } from "../api.js";
import { useLoaded } from "../load.js";
import { button, link } from "../parts.js";
import { indented, plain, time, ZONE } from "../text.js";
import { h } from "../vendor/preact.js";
import { displayed } from "./display.js";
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

/** The subjects and versions that have a schema, or else its id. @param {{id: string}} props */
function SchemaLinks({ id }) {
  const path = `schemas/${/^\d+$/.test(id) ? "ids" : "guids"}/${encodeURIComponent(id)}/versions`;
  /** @type {{subject: string, version: number}[]} */
  const versions = useLoaded(path, () => registry("GET", path), 0).data ?? [];
  const links = versions.map(({ subject, version }) => [
    link(["schemas", subject], `${subject}, version ${version}`, { version: String(version) }),
    " ",
  ]);
  return h("p", null, links, `(id ${id})`);
}

/** @param {Schemas["Record"]} record @param {import("./display.js").Displays} displays */
export function details(record, displays) {
  const value = displayed(record, "value", displays);
  const json = typeof value === "string" ? highlighted(value) : undefined;
  /** @param {Children} name @param {Children} shown */
  const fact = (name, shown) => [h("dt", null, name), h("dd", null, shown)];
  return h(
    "div",
    { class: "record" },
    h("pre", null, json ?? content(value, FULL_CHARS)),
    h(
      "div",
      null,
      h(
        "dl",
        null,
        fact("Key", content(displayed(record, "key", displays), FULL_CHARS)),
        record.key_schema && fact("Key schema", h(SchemaLinks, { id: record.key_schema })),
        record.value_schema && fact("Value schema", h(SchemaLinks, { id: record.value_schema })),
        record.value_message && fact("Protobuf message", record.value_message),
        fact("Timestamp", `${time(record.timestamp)} ${ZONE} (${record.timestamp})`),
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
