// The dialog that produces a record, or sends one again.

import { get } from "../api.js";
import { Action } from "../dialog.js";
import { check, field, labelled } from "../forms.js";
import { notice } from "../parts.js";
import { plain } from "../text.js";
import { h } from "../vendor/preact.js";

/** A decoded record as it is stored. @param {Schemas["Record"]} record */
async function stored(record) {
  const { topic, partition, offset } = record;
  if (!record.key_schema && !record.value_schema) return record;
  const place = { topic, partitions: partition, from: offset, limit: 1 };
  const [found] = (await get("/topics/{topic}/records", place)).data.records;
  if (found?.offset !== offset) throw new Error("the record is gone");
  return found;
}

/** A header on one line. @param {Schemas["Record"]["headers"][number]} header */
const headerLine = ({ key, value }) => `${key}: ${plain(value)}`.replace(/\r\n?|\n/g, "\u21b5");

/** What is typed in the place of `old`. @param {string} text @param {Schemas["Bytes"]} [old] */
const edited = (text, old) => (old && typeof old === "object" ? { base64: text } : text);

/**
 * The headers of a text. A line that still shows one of `originals` stands for exactly that one.
 * @param {string} text @param {Schemas["Record"]["headers"]} originals
 */
function typedHeaders(text, originals) {
  const unused = [...originals];
  const lines = text.split(/\r?\n/).filter((line) => line.trim());
  /** @param {number} at */
  const take = (at) => (at < 0 ? undefined : unused.splice(at, 1)[0]);
  const kept = lines.map((line) => take(unused.findIndex((it) => headerLine(it) === line)));
  return lines.map((line, number) => {
    if (kept[number]) return kept[number];
    const old = take(unused.findIndex((it) => line.startsWith(`${it.key}: `)));
    const name = old?.key ?? line.split(":")[0] ?? "";
    const value = line.slice(name.length + 1).trim();
    const key = old?.key ?? name.trim();
    return { key, value: edited(old ? value.replaceAll("\u21b5", "\n") : value, old?.value) };
  });
}

/** Producing must not wait long for a registry that is down. */
const SUBJECTS_TIMEOUT_MS = 5000;

/** The registry's subjects for a topic; undefined if they are unknown. @param {string} topic */
async function subjectsOf(topic) {
  const timeout = AbortSignal.timeout(SUBJECTS_TIMEOUT_MS);
  const answer = await get("/schemas", { search: `${topic}-` }, timeout).catch(() => undefined);
  return answer?.data.map(({ subject }) => subject);
}

/**
 * A button that produces a record. What is not edited is sent as `like` has it, byte for byte.
 * @param {{topic: string, label: string, kind?: string, like?: Schemas["Record"],
 *   onDone?: () => void}} props
 */
export function Produce({ topic, label, kind, like, onDone }) {
  const headers = like?.headers.map(headerLine).join("\n") ?? "";
  const [key, value] = [plain(like?.key ?? null), plain(like?.value ?? null)];
  /** Fields change line ends. @param {string} a @param {string} b */
  const isSame = (a, b) => like && a.replace(/\r\n?/g, "\n") === b.replace(/\r\n?/g, "\n");
  /** @param {string} name @param {string} defaultValue @param {number} rows */
  const area = (name, defaultValue, rows) =>
    h("textarea", { name, defaultValue, rows, spellcheck: false });
  /** @param {"key" | "value"} part @param {boolean} isEncoded */
  const schema = (part, isEncoded) => [
    field(`Schema of the ${part}`, `${part}_schema`, {
      defaultValue: isEncoded ? `${topic}-${part}` : "",
      placeholder: "none: it is sent as it is",
      hint: "A subject, or SUBJECT:VERSION, that encodes what you type as JSON.",
    }),
    like?.[`${part}_message`] &&
      field(`Protobuf message of the ${part}`, `${part}_message`, {
        defaultValue: like[`${part}_message`],
        placeholder: "the first of the schema",
      }),
  ];
  const loadFields = async () => {
    const subjects = like ? [] : await subjectsOf(topic);
    /** @param {"key" | "value"} part */
    const isEncoded = (part) =>
      Boolean(like?.[`${part}_schema`] || subjects?.includes(`${topic}-${part}`));
    return [
      !subjects && notice("warning", "Could not find out whether this topic has a schema."),
      like && field("Topic", "to", { defaultValue: topic, required: true }),
      labelled(
        "Key",
        area("key", key, 1),
        "Chooses the partition, as in Kafka's Java client. Empty: none.",
      ),
      labelled("Value", area("value", value, 6)),
      isEncoded("key") && schema("key", true),
      schema("value", isEncoded("value")),
      labelled("Headers", area("headers", headers, 2), "One on each line, as name: value"),
      field("Partition", "partition", {
        type: "number",
        min: 0,
        placeholder: like ? `${like.partition}, unless the key or topic changes` : "by the key",
      }),
      check("Send null as the value, which deletes the key in a compacted topic", "tombstone"),
    ];
  };
  return h(Action, {
    title: like ? "Send a record again" : `Produce to ${topic}`,
    verb: "Produce",
    label,
    kind,
    loadFields,
    apply: async ({ to = topic, tombstone, partition, ...entered }, { send }) => {
      const [newKey = "", newValue = "", newHeaders = ""] = [
        entered.key,
        entered.value,
        entered.headers,
      ];
      const old = like && (await stored(like));
      const [keepsKey, keepsValue] = [isSame(newKey, key), isSame(newValue, value)];
      const schemas = {
        key_schema: keepsKey && like?.key_schema ? "" : entered.key_schema,
        schema: keepsValue && like?.value_schema ? "" : entered.value_schema,
      };
      const messages = {
        key_message: schemas.key_schema && entered.key_message,
        message: schemas.schema && entered.value_message,
      };
      // A header that names a schema would contradict the id in front of a new encoding.
      const outdated = [
        schemas.key_schema && "__key_schema_id",
        schemas.schema && "__value_schema_id",
      ];
      const all = typedHeaders(newHeaders, old?.headers ?? []);
      // Its producer may have placed the key in another way.
      const ownPartition = keepsKey && to === topic ? like?.partition : undefined;
      const record = {
        partition: partition ? Number(partition) : ownPartition,
        key: keepsKey ? old?.key : edited(newKey, like?.key) || null,
        value: keepsValue ? old?.value : edited(newValue, like?.value),
        headers: all.filter((it) => !it.key || !outdated.includes(it.key)),
      };
      const { data } = await send(
        "post",
        "/topics/{topic}/records",
        { topic: to, objects: "records", keep_partitions: true, ...schemas, ...messages },
        tombstone ? { ...record, value: null } : record,
      );
      onDone?.();
      const [produced] = data.records;
      return `Produced to ${to}, partition ${produced?.partition}, offset ${produced?.offset}.`;
    },
  });
}
