// The backup in object storage: its points, and the restores under way.

import { meter } from "../charts.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { badge, notice } from "../parts.js";
import { table } from "../table.js";
import { count, span, time } from "../text.js";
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

export function Backup() {
  const query = useGet("/remote");
  const { url, in_use: isInUse, hold, points, restores = [] } = query.data ?? {};
  const words = {
    title: url ? `Restore points in ${url}, newest first` : "Restore points",
    line: "highwater remote status",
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
