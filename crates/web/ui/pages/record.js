// One record: in full, and the dialog that produces one.

import { change } from "../api.js";
import { Action, check, field, labelled } from "../forms.js";
import { button } from "../parts.js";
import { indented, plain, time } from "../text.js";
import { h } from "../vendor/preact.js";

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

/** @param {Schemas["Record"]} record */
export function details(record) {
  const pieces = typeof record.value === "string" ? indented(record.value) : undefined;
  const value = pieces?.map(([text, kind]) => (kind ? h("span", { class: kind }, text) : text));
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

/**
 * A button that produces a record. What is not edited is sent as `like` has it, byte for byte.
 * @param {{topic: string, label: string, kind?: string, like?: Schemas["Record"],
 *   onDone?: () => void}} props
 */
export function Produce({ topic, label, kind, like, onDone }) {
  const headers = like?.headers.map((it) => `${it.key}: ${plain(it.value)}`).join("\n") ?? "";
  const [key, value] = [plain(like?.key ?? null), plain(like?.value ?? null)];
  /** Fields change line ends. @param {string} a @param {string} b */
  const isSame = (a, b) => like && a.replace(/\r\n?/g, "\n") === b.replace(/\r\n?/g, "\n");
  /** @param {string} text @param {Schemas["Bytes"] | undefined} old */
  const edited = (text, old) => (old && typeof old === "object" ? { base64: text } : text);
  /** @param {string} line */
  const header = (line) => {
    const [name = "", ...rest] = line.split(":");
    return { key: name.trim(), value: rest.join(":").trim() };
  };
  /** @param {string} name @param {string} defaultValue @param {number} rows */
  const area = (name, defaultValue, rows) =>
    h("textarea", { name, defaultValue, rows, spellcheck: false });
  return h(Action, {
    title: "Produce a record",
    verb: "Produce",
    label,
    kind,
    fields: [
      like && field("Topic", "to", { defaultValue: topic, required: true }),
      labelled("Key", area("key", key, 1), "Records with one key share a partition. Empty: none."),
      labelled("Value", area("value", value, 6)),
      labelled("Headers", area("headers", headers, 2), "One on each line, as name: value"),
      field("Partition", "partition", { type: "number", min: 0, placeholder: "by the key" }),
      check("Send null as the value, which deletes the key in a compacted topic", "tombstone"),
    ],
    apply: async ({ to = topic, tombstone, partition, ...entered }) => {
      const [newKey = "", newValue = "", newHeaders = ""] = [
        entered.key,
        entered.value,
        entered.headers,
      ];
      const record = {
        partition: partition ? Number(partition) : undefined,
        key: isSame(newKey, key) ? like?.key : edited(newKey, like?.key) || null,
        value: isSame(newValue, value) ? like?.value : edited(newValue, like?.value),
        headers: isSame(newHeaders, headers)
          ? like?.headers
          : newHeaders
              .split("\n")
              .filter((line) => line.trim())
              .map(header),
      };
      await change(
        "post",
        "/topics/{topic}/records",
        { topic: to, keep_partitions: true },
        tombstone ? { ...record, value: null } : record,
      );
      onDone?.();
    },
  });
}
