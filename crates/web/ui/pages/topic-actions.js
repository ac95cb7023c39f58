// The dialogs that create, extend, trim and delete a topic.

import { get } from "../api.js";
import { Action } from "../dialog.js";
import { check, field, positionField } from "../forms.js";
import { href } from "../location.js";
import { notice } from "../parts.js";
import { counted, sum, ZONE } from "../text.js";
import { absolute } from "../times.js";
import { h } from "../vendor/preact.js";
import { offsetChanges } from "./group-actions.js";

const MAX_NAMED_READERS = 10;

export function CreateTopic() {
  const placeholder = "the broker's default";
  const number = /** @type {const} */ ({ type: "number", min: 1, placeholder });
  return h(Action, {
    title: "Create a topic",
    verb: "Create",
    label: "Create a topic",
    kind: "primary",
    fields: [
      field("Name", "topic", { required: true, hint: "Letters, digits, . _ and -" }),
      field("Partitions", "partitions", number),
      field("Replicas", "replicas", number),
      field("Retention", "retention", {
        placeholder,
        hint: "Such as 7d or 12h, or -1 for no limit",
      }),
      check("Compact: keep the last record of each key", "compact"),
    ],
    apply: async ({ topic = "", partitions, replicas, retention = "", compact }, { send }) => {
      // The broker would take a bare number as milliseconds, which the label does not say.
      if (/^\s*\+?\d+\s*$/.test(retention)) {
        const number = retention.trim();
        throw new Error(`"Retention" needs a unit, such as ${number}d, ${number}h or ${number}ms`);
      }
      const counts = { partitions: partitions || null, replicas: replicas || null };
      const config = retention ? { "retention.ms": retention } : null;
      const body = { topic, ...counts, config, compact: Boolean(compact) };
      const { data } = await send("post", "/topics", {}, body);
      location.assign(href(["topics", topic]));
      return `Created the topic ${topic} with ${counted(data.partitions, "partition")}.`;
    },
  });
}

/** @param {Schemas["Topic"]} described @param {() => void} reload */
export function addPartitions({ topic, partitions }, reload) {
  return h(Action, {
    title: `Add partitions to ${topic}`,
    verb: "Add",
    label: "Add partitions",
    fields: field("Partitions in total", "partitions", {
      type: "number",
      min: partitions.length + 1,
      required: true,
      hint: "Keys then go to other partitions. Partitions cannot be removed.",
    }),
    apply: async (body, { send }) => {
      const { data } = await send("post", "/topics/{topic}/partitions", { topic }, body);
      reload();
      return `The topic ${topic} now has ${counted(data.to, "partition")}.`;
    },
  });
}

/** @param {Schemas["OffsetChange"][]} changes */
const trimmedRecords = (changes) =>
  counted(sum(changes.map((it) => Number(it.to) - Number(it.from))), "record");

/**
 * Trims to the offsets of the preview, even if `end` or `@-1h` mean other offsets by now.
 * @param {Schemas["Topic"]} described @param {Schemas["OffsetChange"][]} previewed
 * @param {import("../dialog.js").Step} step
 */
async function trimAsPreviewed({ topic, topic_id }, previewed, { send, progress }) {
  const current = await get("/topics/{topic}", { topic });
  if (current.data.topic_id !== topic_id) {
    throw new Error("nothing was trimmed, because the topic was deleted and created again");
  }
  const changes = previewed.filter(({ from, to }) => from !== to);
  const done = [];
  for (const [index, { partition, to }] of changes.entries()) {
    const state = `${index} of ${counted(changes.length, "partition")}`;
    progress(`Trimmed ${state}…`);
    const body = { before: `${to}`, partitions: `${partition}` };
    try {
      const { data } = await send("post", "/topics/{topic}/trim", { topic }, body);
      done.push(...data);
    } catch (error) {
      if (error instanceof Error)
        error.message = `the trim stopped after ${state}: ${error.message}`;
      throw error;
    }
  }
  return `Deleted ${trimmedRecords(done)} from ${counted(done.length, "partition")} of ${topic}.`;
}

/** @param {Schemas["Topic"]} described @param {() => void} reload */
export function trimTopic(described, reload) {
  const { topic } = described;
  return h(Action, {
    title: `Trim ${topic}`,
    verb: "Trim",
    fields: [
      positionField("Delete the records before", "before", {
        required: true,
        hint:
          `end for all, @-7d for what is older than a week, @2026-01-01 10:00 (${ZONE}), ` +
          "-1000 to keep 1,000 in each partition, or an offset",
      }),
      field("Partitions", "partitions", { placeholder: "all" }),
    ],
    plan: async ({ before, partitions }, { send }) => {
      const body = { before: absolute(before), partitions: partitions || null, dry_run: true };
      const { data } = await send("post", "/topics/{topic}/trim", { topic }, body);
      return {
        preview: [
          notice("warning", `This deletes ${trimmedRecords(data)}. It cannot be undone.`),
          offsetChanges(data),
        ],
        confirm: topic,
        apply: (step) => trimAsPreviewed(described, data, step).finally(reload),
      };
    },
  });
}

/**
 * Names the groups that read a topic.
 * @param {string} topic
 * @param {import("../dialog.js").Step} step
 */
async function readersOf(topic, { note, signal }) {
  try {
    const { data, notes } = await get("/topics/{topic}/readers", { topic }, signal);
    note(...notes);
    if (data.length === 0) return null;
    const names = data.slice(0, MAX_NAMED_READERS).map(({ group }) => group);
    if (data.length > names.length) names.push("…");
    return h("p", null, `It is read by ${counted(data.length, "group")}: ${names.join(", ")}`);
  } catch (error) {
    note(`the groups that read the topic are unknown: ${/** @type {Error} */ (error).message}`);
    return null;
  }
}

/** @param {string} topic */
export function deleteTopic(topic) {
  return h(Action, {
    title: `Delete ${topic}`,
    verb: "Delete",
    plan: async (_, step) => {
      const { data } = await step.send("delete", "/topics/{topic}", { topic, dry_run: true });
      const lost = `${counted(data.records, "record")} in ${counted(data.partitions, "partition")}`;
      const readers = await readersOf(topic, step);
      return {
        preview: notice("warning", `This deletes ${lost}. It cannot be undone.`, readers),
        confirm: topic,
        apply: async ({ send }) => {
          // The id spares another topic that has taken the name since the preview.
          await send("delete", "/topics/{topic}", { topic, topic_id: data.topic_id });
          location.assign(href(["topics"]));
          return `Deleted the topic ${topic}.`;
        },
      };
    },
  });
}
