// The backup in object storage: its points, the restores under way, and restoring a topic.

import { meter } from "../charts.js";
import { Action } from "../dialog.js";
import { field } from "../forms.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { badge, notice, warnings } from "../parts.js";
import { table } from "../table.js";
import { count, counted, span, time } from "../text.js";
import { Fragment, h } from "../vendor/preact.js";

/** @type {Column<Schemas["Point"]>[]} */
const POINTS = [
  { title: "Restore point", kind: "number", cell: (it) => it.point },
  { title: "Time", cell: (it) => time(it.time_ms) },
  { title: "Age", kind: "number", cell: (it) => span(Math.max(0, Date.now() - it.time_ms) / 1000) },
  {
    title: "Consistent",
    kind: "grow",
    help:
      "The restore point has every record that was acknowledged before its time, and has each " +
      "transaction completely or not at all.",
    cell: (it) => (it.exact ? "yes" : badge("inconsistent", "warning")),
  },
];

/** @type {Column<Schemas["Restore"]>[]} */
const RESTORES = [
  { title: "Restored topic", kind: "grow", cell: (it) => it.topic },
  { title: "Restore point", kind: "number", cell: (it) => it.point },
  {
    title: "Ready",
    cell: ({ ready_partitions: ready, partitions }) => [
      meter(ready / partitions),
      `${count(ready)} of ${count(partitions)} partitions`,
    ],
  },
];

/** @param {() => void} reload */
function restoreTopic(reload) {
  const path = "/topics/{topic}/restore";
  return h(Action, {
    title: "Restore a topic",
    verb: "Restore",
    label: "Restore a topic",
    fields: [
      field("Topic", "topic", { required: true, hint: "It may have been deleted." }),
      field("Restore as", "as", { placeholder: "the same name" }),
      field("Restore point", "point", {
        type: "number",
        min: 1,
        placeholder: "the newest that has the topic",
      }),
    ],
    plan: async (entered, { send }) => {
      const named = { topic: entered.topic?.trim(), as: entered.as?.trim() };
      const { data } = await send("post", path, { ...named, point: entered.point, dry_run: true });
      const [restored] = data.topics;
      if (!restored) return { preview: notice("warning", "The restore point lacks the topic.") };
      const contents =
        `${restored.topic} gets ${counted(restored.records, "record")} in ` +
        `${counted(restored.partitions, "partition")}, as of ${time(data.time_ms)}.`;
      return {
        preview: [
          warnings([...data.flaws, ...data.notes]),
          !restored.backed_up && notice("warning", "The backup lacks records of this topic."),
          notice("plain", contents),
        ],
        apply: async ({ send }) => {
          await send("post", path, { ...named, point: data.point });
          reload();
          return `Started to restore ${restored.topic} from restore point ${data.point}.`;
        },
      };
    },
  });
}

export function Backup() {
  const query = useGet("/remote");
  const { url, in_use: isInUse, hold, points, restores = [] } = query.data ?? {};
  const words = {
    title: url ? `Restore points in ${url}, newest first` : "Restore points",
    line: "highwater remote status",
    aside: url && restoreTopic(query.reload),
    none: isInUse
      ? "No restore point has been taken yet"
      : "No topic is uploaded to object storage",
  };
  const running = restores.filter((it) => it.ready_partitions < it.partitions);
  return h(
    Fragment,
    null,
    hold && notice("warning", `Nothing is deleted from the bucket. Reason: ${hold}.`),
    listing({ ...query, data: points && [...points].reverse() }, words, (rows) => [
      running.length > 0 && table("Restores", RESTORES, running),
      table("Restore points", POINTS, rows),
    ]),
  );
}
