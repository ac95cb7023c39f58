// The dialogs that reset or delete the offsets of a group, and delete a group.

import { Action } from "../dialog.js";
import { choice, field, positionField } from "../forms.js";
import { href } from "../location.js";
import { notice } from "../parts.js";
import { table } from "../table.js";
import { count, counted, sum, ZONE } from "../text.js";
import { absolute } from "../times.js";
import { h } from "../vendor/preact.js";

/** @param {Schemas["OffsetChange"][]} changes */
export const offsetChanges = (changes) =>
  table(
    "Offsets",
    [
      { title: "Partition", kind: "grow", cell: (it) => `${it.topic}/${it.partition}` },
      { title: "From", kind: "number", cell: (it) => count(it.from) },
      { title: "To", kind: "number", cell: (it) => count(it.to) },
    ],
    changes,
  );

/** @param {Schemas["Group"]} described */
const stopMembers = ({ members }) =>
  members.length > 0 && notice("warning", "Stop the members of the group first.");

/** @param {Schemas["OffsetChange"][]} changes */
const skippedRecords = (changes) => sum(changes.map((it) => Number(it.skipped)));

/** Whether a position means another offset as time passes or records arrive. @param {string} to */
const isMoving = (to) => !/^(start|\d+|@\d{4}-.*|@[\d.]+)$/.test(to);

/** @param {Schemas["Group"]} described @param {() => void} reload */
export function resetOffsets(described, reload) {
  const { group, queues } = described;
  return h(Action, {
    title: `Reset the offsets of ${group}`,
    verb: "Reset offsets",
    fields: [
      stopMembers(described),
      positionField("Resume at", "to", {
        required: true,
        hint: `start, end, @-1h, @2026-01-01 10:00 (${ZONE}), -100 before the end, or an offset`,
      }),
      field("Topics", "topics", {
        placeholder: `all with ${queues ? "queues" : "committed offsets"}`,
      }),
      field("Partitions", "partitions", { placeholder: "all" }),
    ],
    plan: async (entered, { send }) => {
      const to = absolute(entered.to) ?? "";
      const topics = entered.topics?.replaceAll(" ", "") || null;
      const partitions = entered.partitions?.replaceAll(" ", "") || null;
      const body = { to, topics, partitions };
      const path = "/groups/{group}/seek";
      const { data } = await send("post", path, { group }, { ...body, dry_run: true });
      const skipped = skippedRecords(data);
      return {
        preview: [
          skipped > 0 && notice("warning", `The group will skip ${counted(skipped, "record")}.`),
          queues &&
            notice("warning", "The queues forget their locks, delivery counts and dead letters."),
          offsetChanges(data),
          isMoving(to) &&
            h("p", null, `The reset looks up "${to}" again, so it may set later offsets.`),
        ],
        apply: async ({ send }) => {
          const { data } = await send("post", path, { group }, body);
          reload();
          const changed = counted(data.length, "partition");
          const skips = counted(skippedRecords(data), "record");
          return `Reset the offsets of ${group} in ${changed}, which skipped ${skips}.`;
        },
      };
    },
  });
}

/** @param {Schemas["Group"]} described @param {() => void} reload */
export function deleteOffsets({ group, topics, queues }, reload) {
  const noun = queues ? "queue" : "committed offset";
  const path = "/groups/{group}/topics/{topic}";
  return h(Action, {
    title: `Delete the ${noun}s of ${group} in one topic`,
    verb: "Delete",
    label: "Remove a topic",
    fields: choice(
      "Topic",
      "topic",
      topics.map((it) => it.topic),
    ),
    plan: async ({ topic }, { send }) => {
      const { data } = await send("delete", path, { group, topic, dry_run: true });
      const lost = `${counted(data.length, noun)} in ${topic}`;
      return {
        preview: notice("warning", `This deletes ${lost}. It cannot be undone.`),
        confirm: group,
        apply: async ({ send }) => {
          const { data } = await send("delete", path, { group, topic });
          reload();
          return `Deleted ${counted(data.length, noun)} in ${topic}.`;
        },
      };
    },
  });
}

/** @param {Schemas["Group"]} described */
export function deleteGroup(described) {
  const { group } = described;
  return h(Action, {
    title: `Delete ${group}`,
    verb: "Delete",
    plan: async (_, { send }) => {
      const { data } = await send("delete", "/groups/{group}", { group, dry_run: true });
      const lost =
        data.queues === undefined
          ? counted(data.committed_partitions, "committed offset")
          : counted(data.queues, "queue");
      return {
        preview: [
          stopMembers(described),
          notice("warning", `This deletes ${lost}. It cannot be undone.`),
        ],
        confirm: group,
        apply: async ({ send }) => {
          await send("delete", "/groups/{group}", { group });
          location.assign(href(["groups"]));
          return `Deleted the group ${group}.`;
        },
      };
    },
  });
}
